//! Validates a write against the tree and the outstanding changes, and serializes its transaction,
//! like ZooKeeper's `PrepRequestProcessor`. The order of the checks is part of the protocol, since
//! it decides which error a client gets.
//!
//! The *overlay* holds the outstanding changes. A `name` in this file is the full path of a znode.

mod clickhouse;
mod quota;
mod sequence;
mod subtree;

pub use crate::execution::overlay::OverQuota;

use self::quota::{QUOTA_LIMITS_OF_THE_ROOT, is_quota_usage};
use self::sequence::sequential_name;
use crate::execution::overlay::{Overlay, PendingOwner, Record};
use crate::execution::rejections::RejectionReason;
use crate::wire::request::{
    CreateFields, CreateKind, Part, SetDataFields, WriteRequest, create_flags,
};
use oxkeeper_auth::{Identity, PermissionCache, Schemes};
use oxkeeper_proto::acl;
use oxkeeper_proto::owner::{CONTAINER_OWNER, ttl_owner};
use oxkeeper_proto::records::{
    Acl, CheckVersionRequest, CheckVersionTxn, CloseSessionTxn, DeleteRequest, DeleteTxn,
    ReconfigRequest, SetAclRequest, SetDataTxn, StatPersisted,
};
use oxkeeper_proto::txn;
use oxkeeper_proto::{
    ErrorCode, OpCode, OpKind, Reader, Record as _, SessionId, Write as _, WriteKind, Zxid, mutant,
    path, perms,
};
use oxkeeper_tree::Tree;
use oxkeeper_tree::{NodeDigest, OwnerKind, PlannedOp, StatsTrack, TreeOptions};
use oxkeeper_zab::{Change, Peer, Refusal};
use std::borrow::Cow;

/// Data version of the node `/zookeeper/config`. The version of the configuration is in its text.
pub const CONFIG_VERSION: i32 = -1;

/// The expected version that matches any version.
const ANY_VERSION: i32 = -1;

/// Options of the checks.
#[derive(Clone, Debug, Default)]
pub struct PrepareOptions {
    /// Whether TTL nodes may be created (`zookeeper.extendedTypesEnabled`).
    pub extended_types: bool,
    /// Whether TTL nodes are recognised by the encoding of 3.5.3 (`zookeeper.emulate353TTLNodes`).
    pub emulate_353_ttl: bool,
    /// Whether hard quotas refuse writes (`zookeeper.enforceQuota`).
    pub enforce_quota: bool,
    /// Whether an ensemble allows `reconfig` (`reconfigEnabled`).
    pub reconfig_enabled: bool,
}

impl PrepareOptions {
    /// Returns the options that decide what the `ephemeralOwner` of a node means.
    pub(crate) fn owner_options(&self) -> TreeOptions {
        TreeOptions {
            extended_types: self.extended_types,
            emulate_353_ttl: self.emulate_353_ttl,
            ..TreeOptions::default()
        }
    }
}

/// Everything that the check of one write needs.
pub struct PrepareContext<'a> {
    /// Committed state.
    pub tree: &'a Tree,
    /// Pending changes. The transaction adds its own.
    pub overlay: &'a mut Overlay,
    /// Authentication schemes, which evaluate ACLs.
    pub schemes: &'a Schemes,
    /// Options of the server.
    pub options: &'a PrepareOptions,
    /// The peer, which plans reconfigurations.
    pub peer: &'a Peer,
    /// zxid of the transaction.
    pub zxid: Zxid,
    /// Time of the transaction, milliseconds since 1970.
    pub time_ms: i64,
    /// Session that writes.
    pub session: SessionId,
    /// Identities of its connection.
    pub identities: &'a [Identity],
    /// Bytes of ephemeral paths that the session may still add, so that the transaction which
    /// closes it does not become too long (ZOOKEEPER-4306).
    pub ephemeral_budget: &'a mut usize,
    /// The error for a create of an ephemeral znode. It is set if the session is not global,
    /// because only a global session may own ephemerals.
    pub ephemeral_create_error: Option<ErrorCode>,
    /// The buffer to which the body of the transaction is appended. After an error it may hold an
    /// incomplete body.
    pub out: &'a mut Vec<u8>,
}

/// Bytes that an ephemeral node takes in the transaction which closes its session.
pub fn ephemeral_cost(path: &str) -> usize {
    path.len() + LENGTH_BYTES
}

/// Bytes of the length before each path in that transaction.
pub(crate) const LENGTH_BYTES: usize = 4;

impl PrepareContext<'_> {
    /// Writes the transaction of a request.
    ///
    /// # Errors
    /// The error code that the client gets.
    pub fn write(&mut self, request: &WriteRequest<'_>) -> Result<(), ErrorCode> {
        match request {
            WriteRequest::Create { op, request } => self.create(*op, request),
            WriteRequest::Delete(request) => self.delete(request),
            WriteRequest::SetData(request) => self.set_data(request),
            WriteRequest::SetAcl(request) => self.set_acl(request),
            WriteRequest::Check(request) => self.check(request),
            WriteRequest::Reconfig(request) => self.reconfig(request),
            WriteRequest::Multi(requests) => {
                self.overlay.permissions = Some(PermissionCache::default());
                let prepared = self.multi(requests);
                self.overlay.permissions = None;
                prepared
            }
            WriteRequest::Keeper(request) => self.keeper_write(request),
        }
    }

    fn create(&mut self, op: CreateKind, request: &CreateFields<'_>) -> Result<(), ErrorCode> {
        let CreateFields { ref path, data, encoded, ref acl, flags, ttl } = *request;
        self.check_create_mode(op, flags, ttl)?;

        let name = path.as_deref().ok_or(ErrorCode::MARSHALLING_ERROR)?;
        // ZooKeeper rejects a path with a null character or without a slash first, and other
        // invalid paths only after the ACL checks. A valid path has no null character, so only an
        // invalid one is searched.
        let is_valid = path::validate(name).is_ok();
        let slash = path::last_slash(name.as_bytes()).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        if !is_valid && name.contains('\0') {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let parent_path = &name[..slash];
        let acl = self.fix_acl(acl.as_deref(), RejectionReason::AclOfCreate)?;

        // The record is large, so it is modified inside the `Option` instead of being moved out.
        let mut found = self.overlay.get_parent(self.tree, parent_path);
        let Some(parent) = &mut found else { return Err(ErrorCode::NO_NODE) };
        self.check_permission(parent, perms::CREATE)?;

        let (name, is_valid): (Cow<'_, str>, bool) = if create_flags::is_sequential(flags) {
            let name = sequential_name(name, parent.next_child);
            let is_valid = path::validate(&name).is_ok();
            (name.into(), is_valid)
        } else {
            (name.into(), is_valid)
        };
        if !is_valid {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }

        let vacancy = self
            .overlay
            .vacancy(self.tree, &name, slash, parent.node)
            .ok_or(ErrorCode::NODE_EXISTS)?;
        // The counter stops at its limit, so only there can a number be issued again.
        if parent.stat.cversion == i32::MAX && create_flags::is_sequential(flags) {
            self.check_sequence_number(parent_path, parent.next_child)?;
        }
        if matches!(self.owner_kind(parent.stat.ephemeral_owner), OwnerKind::Ephemeral(_)) {
            return Err(ErrorCode::NO_CHILDREN_FOR_EPHEMERALS);
        }

        let data_length = data.map_or(0, <[u8]>::len);
        self.check_quota(&name, data_length as i64, 1)?;
        if *name == *QUOTA_LIMITS_OF_THE_ROOT {
            return Err(self.refuse(RejectionReason::QuotaOfRoot));
        }

        let ephemeral = create_flags::is_ephemeral(flags)
            && matches!(op, CreateKind::Create | CreateKind::Create2);
        if ephemeral {
            self.charge_ephemeral(&name)?;
        }
        let stat = self.initial_stat(op, ephemeral, ttl)?;

        let before = parent.previous_state();
        let parent_c_version = self.count_child(parent_path, parent);
        let digest = self.tree.digest_of(&name, data, &stat);
        self.overlay.planned_ops.push(PlannedOp::create(vacancy.key, digest, parent.digest));
        self.overlay.set(parent_path, before, found);

        // The fields of `CreateTxn`, `CreateContainerTxn` and `CreateTtlTxn`.
        match name {
            Cow::Borrowed(name) => self.copy_encoded(encoded, name, data),
            Cow::Owned(_) => {
                self.out.ustring(Some(&name));
                self.out.buffer(data);
            }
        }
        acl::write(self.out, &acl);
        if matches!(op, CreateKind::Create | CreateKind::Create2) {
            self.out.boolean(ephemeral);
        }
        self.out.int(parent_c_version);
        if op == CreateKind::Ttl {
            self.out.long(ttl);
        }

        self.overlay.create(&name, &vacancy, Record::for_new_node(stat, acl, digest, data_length));
        Ok(())
    }

    /// Checks that the flags and the TTL of a create are valid, and that the session may use them.
    #[inline(always)]
    fn check_create_mode(&mut self, op: CreateKind, flags: i32, ttl: i64) -> Result<(), ErrorCode> {
        if !(0..=create_flags::LAST).contains(&flags) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        self.check_ttl(op, flags, ttl)?;

        if create_flags::is_ephemeral(flags)
            && let Some(refusal) = self.ephemeral_create_error
        {
            // In ZooKeeper, `createContainer` and `createTTL` with an ephemeral flag do not upgrade
            // a local session, and fail with SessionExpired.
            return Err(if matches!(op, CreateKind::Create | CreateKind::Create2) {
                refusal
            } else {
                ErrorCode::SESSION_EXPIRED
            });
        }
        Ok(())
    }

    /// Returns the Stat of a new node.
    #[inline(always)]
    fn initial_stat(
        &self,
        op: CreateKind,
        ephemeral: bool,
        ttl: i64,
    ) -> Result<StatPersisted, ErrorCode> {
        // The operation decides the kind of node, as it does when the transaction is applied. Java
        // computes its digest from the flag, which is wrong where the two differ.
        let ephemeral_owner = match op {
            CreateKind::Container => CONTAINER_OWNER,
            CreateKind::Ttl => ttl_owner(ttl).ok_or(ErrorCode::BAD_ARGUMENTS)?,
            CreateKind::Create | CreateKind::Create2 if ephemeral => self.session.0,
            CreateKind::Create | CreateKind::Create2 => 0,
        };

        Ok(StatPersisted {
            czxid: self.zxid.0,
            mzxid: self.zxid.0,
            ctime: self.time_ms,
            mtime: self.time_ms,
            pzxid: self.zxid.0,
            ephemeral_owner,
            ..StatPersisted::default()
        })
    }

    /// Checks that the session may own another ephemeral node, and charges it to its budget.
    #[inline]
    fn charge_ephemeral(&mut self, name: &str) -> Result<(), ErrorCode> {
        // `ephemeralOwner` also encodes container and TTL nodes, and a session id can look like
        // such a value. The node would then outlive its session, or be unreadable for ZooKeeper
        // servers.
        if !matches!(self.owner_kind(self.session.0), OwnerKind::Ephemeral(_)) {
            return Err(self.refuse(RejectionReason::SessionLikeOwner));
        }

        // ZooKeeper does not limit a session's ephemeral paths, and then cannot read its own
        // closeSession transaction if that is too long.
        let left = self.ephemeral_budget.checked_sub(ephemeral_cost(name));
        *self.ephemeral_budget = left.ok_or_else(|| self.refuse(RejectionReason::Ephemerals))?;
        Ok(())
    }

    /// Validates an ACL and expands its `auth` entries. `too_long` is the rejection reason if the
    /// result does not fit into a transaction.
    #[inline]
    fn fix_acl(
        &mut self,
        acl: Option<&[Acl<'_>]>,
        too_long: RejectionReason,
    ) -> Result<acl::AclList, ErrorCode> {
        match self.schemes.fix_acl(acl, self.identities) {
            Err(ErrorCode::BAD_ARGUMENTS) => Err(self.refuse(too_long)),
            fixed => fixed,
        }
    }

    /// Records a rejection that ZooKeeper would not make, and returns its error code.
    #[cold]
    fn refuse(&mut self, reason: RejectionReason) -> ErrorCode {
        self.overlay.refusal = Some(reason);
        match reason {
            RejectionReason::Ephemerals => ErrorCode::QUOTA_EXCEEDED,
            RejectionReason::Removal => ErrorCode::NOT_EMPTY,
            RejectionReason::SequenceNumber => ErrorCode::NODE_EXISTS,
            _ => ErrorCode::BAD_ARGUMENTS,
        }
    }

    /// Updates the parent of a new node. Returns the `parentCVersion` for the transaction.
    #[inline]
    fn count_child(&self, parent_path: &str, parent: &mut Record) -> i32 {
        let stat = parent.stat;
        let counter = parent.next_child.wrapping_add(1);
        parent.child_count += 1;
        parent.next_child = counter;

        // The tree never decreases `cversion`. If the counter has wrapped around, the Stat stays
        // unchanged here too.
        if counter > parent.stat.cversion {
            parent.stat.cversion = counter;
            parent.stat.pzxid = self.zxid.0;
            parent.digest =
                self.tree.digest_after_stat_change(parent_path, parent.digest, &stat, &parent.stat);
        }
        counter
    }

    fn check_ttl(&mut self, op: CreateKind, flags: i32, ttl: i64) -> Result<(), ErrorCode> {
        if create_flags::is_ttl(flags) {
            if !self.options.extended_types {
                return Err(ErrorCode::UNIMPLEMENTED);
            }
            return ttl_owner(ttl).map(|_| ()).ok_or(ErrorCode::BAD_ARGUMENTS);
        }

        // Without a TTL flag, the request must not have a TTL. A negative value stands for none.
        if ttl >= 0 {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }

        // A createTTL without a TTL flag crashes a Java server, and again whenever it reads its
        // log.
        if op == CreateKind::Ttl {
            Err(self.refuse(RejectionReason::TtlWithoutFlag))
        } else {
            Ok(())
        }
    }

    fn delete(&mut self, request: &DeleteRequest<'_>) -> Result<(), ErrorCode> {
        let name = request.path.as_deref().ok_or(ErrorCode::MARSHALLING_ERROR)?;
        let parent_path = deletable_parent(name)?;
        let parent = self.record(parent_path)?;
        self.check_permission(&parent, perms::DELETE)?;
        let node = self.record(name)?;

        check_version(node.stat.version, request.version)?;
        if node.child_count > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }

        let parent_digest = self.remove(parent_path, parent, name, &node);
        self.overlay.planned_ops.push(PlannedOp::delete(node.node, parent_digest));
        DeleteTxn { path: Some(name.into()) }.write(self.out);
        Ok(())
    }

    /// Writes the transaction that deletes a container or TTL node which is due. Only the server
    /// itself asks for it.
    ///
    /// # Errors
    /// The node is gone, has children, is of another kind, or is no longer due. A write that is
    /// still pending may be the reason.
    pub fn reap(&mut self, name: &str, max_never_used_ms: i64) -> Result<(), ErrorCode> {
        let parent_path = deletable_parent(name)?;
        let node = self.record(name)?;
        if node.child_count > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }

        let idle_ms = self.time_ms.saturating_sub(node.stat.mtime);
        let kind = self.owner_kind(node.stat.ephemeral_owner);
        // The node was found due in the committed tree. A write that was proposed since may have
        // changed it, or replaced it with a new one, so check again with the pending changes.
        let is_due = kind.is_reapable(node.stat.cversion, idle_ms, max_never_used_ms)
            || (mutant!(DueNotAskedAgain)
                && matches!(kind, OwnerKind::Ttl(_) | OwnerKind::Container));
        if !is_due {
            return Err(ErrorCode::BAD_VERSION);
        }

        let parent = self.record(parent_path)?;
        self.remove(parent_path, parent, name, &node);
        DeleteTxn { path: Some(name.into()) }.write(self.out);
        Ok(())
    }

    /// Deletes a node. Returns the digest of its parent.
    fn remove(
        &mut self,
        parent_path: &str,
        mut parent: Record,
        name: &str,
        node: &Record,
    ) -> NodeDigest {
        let before = parent.previous_state();
        let stat = parent.stat;
        parent.child_count -= 1;
        parent.stat.pzxid = self.zxid.0;
        parent.digest =
            self.tree.digest_after_stat_change(parent_path, parent.digest, &stat, &parent.stat);
        let digest = parent.digest;

        self.overlay.set(parent_path, before, Some(parent));
        self.overlay.set(name, node.previous_state(), None);

        // A deleted ephemeral no longer needs room in its owner's closeSession transaction, so the
        // owner's budget gets those bytes back.
        if node.stat.ephemeral_owner == self.session.0 {
            *self.ephemeral_budget = self.ephemeral_budget.saturating_add(ephemeral_cost(name));
        } else if let OwnerKind::Ephemeral(owner) = self.owner_kind(node.stat.ephemeral_owner) {
            self.overlay.ephemeral_refunds.push((owner, ephemeral_cost(name)));
        }
        digest
    }

    #[inline]
    fn set_data(&mut self, request: &SetDataFields<'_>) -> Result<(), ErrorCode> {
        let name = valid_path(request.path.as_deref())?;
        // The record is large, so it is modified inside the `Option` instead of being moved out.
        let mut found = self.overlay.get(self.tree, name);
        let Some(node) = &mut found else { return Err(ErrorCode::NO_NODE) };
        self.check_permission(node, perms::WRITE)?;

        let data_length = request.data.map_or(0, <[u8]>::len);
        self.check_quota(name, data_length as i64 - node.data_length as i64, 0)?;
        let version = check_version(node.stat.version, request.version)?;
        // A Java server crashes when it updates unparsable quota stats, and again on every restart.
        if is_quota_usage(name) && StatsTrack::from_data(request.data).is_err() {
            return Err(self.refuse(RejectionReason::QuotaUsage));
        }

        let id = node.node;
        let before = node.previous_state();
        let digest = self.change_data(name, node, request.data, version);
        self.overlay.set(name, before, found);
        self.overlay.planned_ops.push(PlannedOp::set(id, digest));

        // The fields of `SetDataTxn`.
        self.copy_encoded(request.encoded, name, request.data);
        self.out.int(version);
        Ok(())
    }

    fn set_acl(&mut self, request: &SetAclRequest<'_>) -> Result<(), ErrorCode> {
        let name = valid_path(request.path.as_deref())?;
        let acl = self.fix_acl(request.acl.as_deref(), RejectionReason::AclOfSetAcl)?;
        let mut node = self.record(name)?;
        self.check_permission(&node, perms::ADMIN)?;
        let version = check_version(node.stat.aversion, request.version)?;

        let before = node.previous_state();
        let stat = node.stat;
        node.stat.aversion = version;
        node.digest = self.tree.digest_after_stat_change(name, node.digest, &stat, &node.stat);

        // The fields of `SetAclTxn`.
        self.out.ustring(Some(name));
        acl::write(self.out, &acl);
        self.out.int(version);

        node.new_acl = Some(acl);
        self.overlay.set(name, before, Some(node));
        Ok(())
    }

    fn check(&mut self, request: &CheckVersionRequest<'_>) -> Result<(), ErrorCode> {
        let name = valid_path(request.path.as_deref())?;
        let node = self.record(name)?;
        self.check_permission(&node, perms::READ)?;
        let version = check_version(node.stat.version, request.version)?;
        self.overlay.planned_ops.push(PlannedOp::check());
        CheckVersionTxn { path: Some(name.into()), version }.write(self.out);
        Ok(())
    }

    /// Plans a reconfiguration, whose transaction writes its text into `/zookeeper/config`. As in
    /// Java, the ACL is checked last, after the change itself.
    fn reconfig(&mut self, request: &ReconfigRequest<'_>) -> Result<(), ErrorCode> {
        if !self.options.reconfig_enabled {
            return Err(ErrorCode::RECONFIG_DISABLED);
        }

        let change = Change {
            joining: request.joining_servers.as_deref(),
            leaving: request.leaving_servers.as_deref(),
            members: request.new_members.as_deref(),
            from_version: request.cur_config_id,
        };
        let config =
            self.peer.plan_reconfig(&change, self.zxid).map_err(|refusal| match refusal {
                Refusal::Standalone => ErrorCode::UNIMPLEMENTED,
                Refusal::InProgress => ErrorCode::RECONFIG_IN_PROGRESS,
                Refusal::OtherVersion => ErrorCode::BAD_VERSION,
                Refusal::BadArguments => ErrorCode::BAD_ARGUMENTS,
                Refusal::Unreadable => ErrorCode::MARSHALLING_ERROR,
                Refusal::NoQuorum => ErrorCode::NEW_CONFIG_NO_QUORUM,
            })?;

        let mut node = self.record(path::CONFIG)?;
        self.check_permission(&node, perms::WRITE)?;

        let text = config.to_text();
        let before = node.previous_state();
        self.change_data(path::CONFIG, &mut node, Some(text.as_bytes()), CONFIG_VERSION);
        self.overlay.set(path::CONFIG, before, Some(node));

        SetDataTxn {
            path: Some(path::CONFIG.into()),
            data: Some(text.as_bytes()),
            version: CONFIG_VERSION,
        }
        .write(self.out);
        Ok(())
    }

    /// Appends the path and data to the transaction by copying their bytes from the request. A
    /// valid path has only one encoding, so the result is the same as encoding them again. `name`
    /// and `data` are used only to assert this in debug builds.
    #[inline]
    fn copy_encoded(&mut self, encoded: &[u8], name: &str, data: Option<&[u8]>) {
        let start = self.out.len();
        self.out.extend_from_slice(encoded);
        if cfg!(debug_assertions) {
            let mut expected = Vec::new();
            expected.ustring(Some(name));
            expected.buffer(data);
            assert_eq!(self.out[start..], expected, "{name:?} has another encoding");
        }
    }

    /// Sets the data of a node. Returns its digest.
    #[inline]
    fn change_data(
        &self,
        name: &str,
        node: &mut Record,
        data: Option<&[u8]>,
        version: i32,
    ) -> NodeDigest {
        node.stat.version = version;
        node.stat.mtime = self.time_ms;
        node.stat.mzxid = self.zxid.0;
        let digest = self.tree.digest_of(name, data, &node.stat);
        node.digest = digest;
        node.data_length = data.map_or(0, <[u8]>::len);
        digest
    }

    /// Writes one transaction for several writes. After a failed part it contains only errors, and
    /// changes nothing. A null path or unreadable limits of a quota fail the whole request, as in
    /// Java, where they raise an exception.
    fn multi(&mut self, requests: &[WriteRequest<'_>]) -> Result<(), ErrorCode> {
        if requests.iter().any(|request| !request.has_path()) {
            return Err(ErrorCode::MARSHALLING_ERROR);
        }

        let mut failed = false;
        let budget_before = *self.ephemeral_budget;
        self.overlay.planned_ops.reserve_exact(requests.len());
        self.out.int(requests.len() as i32);

        for request in requests {
            let start = self.out.len();
            txn::begin_part(self.out, request.txn_type());
            let prepared =
                if failed { Err(ErrorCode::RUNTIME_INCONSISTENCY) } else { self.write(request) };

            match prepared {
                Err(ErrorCode::MARSHALLING_ERROR) => {
                    *self.ephemeral_budget = budget_before;
                    return Err(ErrorCode::MARSHALLING_ERROR);
                }
                Err(error) => {
                    failed = true;
                    self.out.truncate(start);
                    txn::begin_part(self.out, OpCode::ERROR);
                    self.out.int(error.0);
                }
                Ok(()) => {}
            }
            txn::end_part(self.out, start);

            // Each part may expand `auth` to the length of a whole transaction, so the size is
            // checked after each.
            if self.out.len() > self.schemes.max_length_bytes() {
                *self.ephemeral_budget = budget_before;
                return Err(self.refuse(RejectionReason::Transaction));
            }
        }

        if failed {
            self.overlay.roll_back();
            *self.ephemeral_budget = budget_before;
        }
        Ok(())
    }

    /// Writes the transaction that closes a session and deletes its ephemeral nodes, also those
    /// that are not applied yet. It lists as many paths as fit into `list_bytes`. With `None` it
    /// writes no list, as older servers expect.
    pub fn close_session(&mut self, session: SessionId, list_bytes: Option<usize>) {
        let paths = self.ephemerals(session);
        for name in &paths {
            let Some((parent_path, _)) = path::split(name) else { continue };
            let node = self.overlay.get(self.tree, name);
            let parent = self.overlay.get(self.tree, parent_path);
            // In data written by other software, an ephemeral node may have children. Deleting the
            // parent has already removed those, so they are skipped.
            let (Some(node), Some(parent)) = (node, parent) else { continue };
            self.remove(parent_path, parent, name, &node);
        }

        let Some(mut left_bytes) = list_bytes else { return };
        // The paths may not all fit if the session created its nodes under another leader or other
        // options. No server could read a transaction with all of them, so the list is truncated.
        // Every server still deletes the unlisted nodes; the list matters only for a replay over a
        // fuzzy snapshot.
        let listed = paths.into_iter().map_while(|path| {
            left_bytes = left_bytes.checked_sub(ephemeral_cost(&path))?;
            Some(Some(Cow::Owned(path)))
        });
        CloseSessionTxn { paths2_delete: Some(listed.collect()) }.write(self.out);
    }

    /// Returns the ephemeral nodes that a session has once all proposals are applied.
    fn ephemerals(&self, session: SessionId) -> Vec<String> {
        let committed = self.tree.ephemerals(session);
        if mutant!(PendingEphemeralsOverlooked) {
            return committed.collect();
        }

        // Include pending creates, or their nodes would outlive the session. Exclude nodes with a
        // pending delete, since another session may have created the same path by the time this
        // transaction is applied.
        let is_still_owned = |path: &String| match self.overlay.owner(path) {
            PendingOwner::Unchanged => true,
            PendingOwner::Deleted => false,
            PendingOwner::Session(owner) => owner == session,
        };
        let mut all: Vec<String> = committed.filter(is_still_owned).collect();
        all.extend(self.overlay.owned_by(session).map(str::to_owned));
        all.sort_unstable();
        all.dedup();
        all
    }

    #[inline]
    fn record(&self, path: &str) -> Result<Record, ErrorCode> {
        self.overlay.get(self.tree, path).ok_or(ErrorCode::NO_NODE)
    }

    #[inline(always)]
    fn check_permission(&mut self, record: &Record, perm: i32) -> Result<(), ErrorCode> {
        if record.is_open(self.tree) { Ok(()) } else { self.check_acl(record, perm) }
    }

    #[inline(never)]
    fn check_acl(&mut self, record: &Record, perm: i32) -> Result<(), ErrorCode> {
        let is_permitted = match &mut self.overlay.permissions {
            Some(permissions) => {
                permissions.permits(self.schemes, record.acl(self.tree), perm, self.identities)
            }
            None => self.schemes.permits(record.acl(self.tree), perm, self.identities),
        };
        if is_permitted { Ok(()) } else { Err(ErrorCode::NO_AUTH) }
    }

    fn owner_kind(&self, ephemeral_owner: i64) -> OwnerKind {
        OwnerKind::of(ephemeral_owner, self.options.owner_options())
    }
}

/// Checks a write against the ACLs of the committed tree before it is ordered, and returns the
/// error if they refuse it. Parts of a multi, missing nodes and malformed requests pass.
pub fn check_acl_eagerly(
    tree: &Tree,
    schemes: &Schemes,
    op: OpCode,
    body: &mut Reader<'_>,
    identities: &[Identity],
) -> Option<ErrorCode> {
    match op.kind() {
        Some(OpKind::Write(
            WriteKind::Create
            | WriteKind::Create2
            | WriteKind::Delete
            | WriteKind::SetData
            | WriteKind::SetAcl
            | WriteKind::RemoveRecursive,
        )) => {}
        Some(
            OpKind::Write(
                WriteKind::CreateContainer
                | WriteKind::CreateTtl
                | WriteKind::Multi
                | WriteKind::Reconfig
                | WriteKind::KeeperMulti
                | WriteKind::CheckNotExists
                | WriteKind::CreateIfNotExists,
            )
            | OpKind::Read(_)
            | OpKind::Control(_)
            | OpKind::Internal(_),
        )
        | None => return None,
    }

    let parent = |name: &str| Some(path::split(name)?.0.to_owned());
    let is_invalid =
        |acl: Option<&[Acl<'_>]>| schemes.fix_acl(acl, identities) == Err(ErrorCode::INVALID_ACL);
    let request = match WriteRequest::read(op, body).ok()? {
        // A recursive removal needs the permissions of a delete, whether or not the node exists.
        WriteRequest::Keeper(mut write) => match write.parts.pop()? {
            Part::RemoveRecursive(request) => {
                WriteRequest::Delete(DeleteRequest { path: request.path, version: ANY_VERSION })
            }
            Part::Plain(_) | Part::CheckNotExists(_) | Part::CreateIfNotExists(_) => return None,
        },
        request => request,
    };

    let (acl_path, perm) = match request {
        WriteRequest::Create { request, .. } => {
            let acl_path = parent(&request.path?)?;
            if is_invalid(request.acl.as_deref()) {
                return Some(ErrorCode::INVALID_ACL);
            }
            (acl_path, perms::CREATE)
        }
        WriteRequest::Delete(request) => (parent(&request.path?)?, perms::DELETE),
        WriteRequest::SetData(request) => (request.path?.into_owned(), perms::WRITE),
        WriteRequest::SetAcl(request) => {
            if is_invalid(request.acl.as_deref()) {
                return Some(ErrorCode::INVALID_ACL);
            }
            (request.path?.into_owned(), perms::ADMIN)
        }
        WriteRequest::Check(_)
        | WriteRequest::Reconfig(_)
        | WriteRequest::Multi(_)
        | WriteRequest::Keeper(_) => return None,
    };

    let node = tree.get(&acl_path)?;
    (!schemes.permits(node.acl(), perm, identities)).then_some(ErrorCode::NO_AUTH)
}

fn valid_path(path: Option<&str>) -> Result<&str, ErrorCode> {
    // As in Java, null is a bad argument here, not a bad encoding.
    let path = path.ok_or(ErrorCode::BAD_ARGUMENTS)?;
    path::validate(path).map_err(|_| ErrorCode::BAD_ARGUMENTS)?;
    Ok(path)
}

/// Returns the parent of a path. The root and the system nodes cannot be deleted.
fn deletable_parent(name: &str) -> Result<&str, ErrorCode> {
    let special = matches!(name, "/" | path::SYSTEM | path::QUOTA | path::CONFIG);
    let (parent, _) = path::split(name).ok_or(ErrorCode::BAD_ARGUMENTS)?;
    if special || name.contains('\0') {
        return Err(ErrorCode::BAD_ARGUMENTS);
    }
    Ok(parent)
}

/// Checks that the current version is the expected one, and returns the next version. After the
/// counter has wrapped around, the version after -2 is 0. The value -1 is skipped, because in a
/// request it means "any version".
fn check_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != ANY_VERSION && expected != current {
        return Err(ErrorCode::BAD_VERSION);
    }
    Ok(if current == -2 { 0 } else { current.wrapping_add(1) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn znode_versions_wrap_around_and_skip_minus_one() {
        for (current, next) in [(0, 1), (i32::MAX, i32::MIN), (-3, -2), (-2, 0), (-1, 0)] {
            assert_eq!(check_version(current, current), Ok(next));
            assert_eq!(check_version(current, -1), Ok(next));
        }
        assert_eq!(check_version(-2, 0), Err(ErrorCode::BAD_VERSION));
    }
}
