//! Applies transactions to the tree, and reports the changes to watchers.
//!
//! Java's snapshots are fuzzy: they may already contain effects of the transactions that are
//! replayed after them. So a create may find its node, and a delete may find none. Both are handled
//! as in Java.
//!
//! A node's *slot* is its number in the tree, and its *share* is its checksum in the tree's digest.
//! A *plan* holds the lookups and digests that the leader computed while it prepared a transaction
//! (see `txn::plan`). Each change is preceded by `preserve`, which saves the old state for the
//! snapshots that are being written.

use crate::tree::charset;
use crate::tree::mismatches::DigestMismatch;
use crate::tree::node::stat_of;
use crate::tree::outliers::{self, OutlierKind};
use crate::tree::quota;
use crate::tree::{NewNode, ROOT, Tree, utf16_length};
use crate::txn::change::{Change, ChangeSink, NoopSink};
use crate::txn::plan::ChildKey;
use crate::znode::contents::{ModifiedStat, NewContent};
use crate::znode::digest::NodeDigest;
use crate::znode::owners::OwnerKind;
use crate::znode::slots::ExtraFields;
use oxkeeper_proto::owner::{CONTAINER_OWNER, ttl_owner};
use oxkeeper_proto::records::{Acl, Stat, StatPersisted};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn, Txn};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId, Zxid, clickhouse, java_string, path};
use std::borrow::Cow;

/// As in ZooKeeper, [`Tree::digest_history`] records the digest after each zxid that is a multiple
/// of this number.
const DIGEST_HISTORY_INTERVAL: i64 = 128;
const MAX_DIGEST_HISTORY: usize = 1024;

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// OK, or the code that an error transaction carries. During a replay over a fuzzy snapshot, it
    /// can also say why the transaction had no effect, such as `NODE_EXISTS`.
    pub err: ErrorCode,
    /// The values that the reply to the client needs from the tree.
    pub result: OpResult,
    /// Set if the tree's digest differs from that in the transaction.
    pub digest_mismatch: Option<DigestMismatch>,
}

/// The part of a reply that is not in the transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// Nothing, for deletes, checks, sessions and errors.
    Nothing,
    /// Stat of the node after a create, setData, setACL or reconfig.
    Stat(Stat),
    /// A result for each operation of a multi.
    Multi(Vec<SubResult>),
}

/// The result of one operation in a multi.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubResult {
    /// Type of the operation. ERROR for all operations of a failed multi.
    pub op: OpCode,
    /// OK, or the error.
    pub err: ErrorCode,
    /// Stat of the node after a create or setData.
    pub stat: Option<Stat>,
}

/// Splits a path into the parent's path and the name. The parent of a top-level node is "/".
fn split(path: &str) -> Option<(&str, &str)> {
    let (parent, name) = path::split(path)?;
    Some((if parent.is_empty() { "/" } else { parent }, name))
}

/// The path of a node in a transaction. It is decoded to a string only where that is needed.
#[derive(Clone, Copy)]
pub(crate) struct NodePath<'a> {
    bytes: &'a [u8],
    /// The same path as a string, if the caller had already decoded it.
    text: Option<&'a str>,
}

impl<'a> NodePath<'a> {
    pub(crate) fn of(text: &'a str) -> Self {
        Self { bytes: text.as_bytes(), text: Some(text) }
    }

    /// Wraps the undecoded bytes of a valid path.
    pub(crate) fn encoded(bytes: &'a [u8]) -> Self {
        Self { bytes, text: None }
    }

    pub(crate) fn text(self) -> Cow<'a, str> {
        self.text.map_or_else(|| java_string::decode(self.bytes), Cow::Borrowed)
    }

    /// Splits the path at its last slash.
    fn split(self) -> (&'a [u8], &'a [u8]) {
        self.split_at(path::last_slash(self.bytes).unwrap_or(0))
    }

    #[inline]
    fn split_at(self, slash: usize) -> (&'a [u8], &'a [u8]) {
        (&self.bytes[..slash], self.bytes.get(slash + 1..).unwrap_or_default())
    }

    /// Returns the length as Java counts it.
    fn length(self) -> i64 {
        if java_string::is_ascii(self.bytes) {
            self.bytes.len() as i64
        } else {
            utf16_length(&self.text())
        }
    }
}

/// The fields that all kinds of create transactions have in common.
struct Create<'a> {
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: Option<&'a [Acl<'a>]>,
    /// The parent's `cversion` after this create.
    parent_cversion: i32,
    /// The node's `ephemeralOwner`: 0, a session id, or the marker of a container or TTL node.
    owner: i64,
}

/// A create whose parent and ACL have been looked up.
pub(crate) struct NewChild<'a> {
    pub parent: u32,
    pub path: NodePath<'a>,
    /// The child's precomputed hash, if a plan has established that the node does not exist. With
    /// `None`, the tree checks for an existing node.
    pub key: Option<ChildKey>,
    pub data: Option<&'a [u8]>,
    /// The node's new share in the digest, from a plan; `None` if it has to be computed.
    pub digest: Option<NodeDigest>,
    /// The index of the node's ACL in the ACL table. The caller has already counted this use.
    pub acl: u32,
    /// The node's `ephemeralOwner`.
    pub owner: i64,
    pub owner_kind: OwnerKind,
    /// The parent's `cversion` after this create.
    pub parent_cversion: i32,
}

/// New data of a node.
pub(crate) struct NewData<'a> {
    pub path: NodePath<'a>,
    pub data: Option<&'a [u8]>,
    /// The node's new share in the digest, from a plan; `None` if it has to be computed.
    pub digest: Option<NodeDigest>,
    pub version: i32,
}

/// zxid and time of a transaction.
#[derive(Clone, Copy)]
pub(crate) struct TxnStamp {
    pub zxid: i64,
    pub time: i64,
}

impl Tree {
    /// Applies a transaction, and passes each change to `sink`.
    pub fn apply(&mut self, txn: &LoggedTxn<'_>, sink: &mut impl ChangeSink) -> Applied {
        let header = &txn.header;
        let zxid = Zxid(header.zxid);
        let announced = txn
            .digest
            .filter(|digest| digest.version == DIGEST_VERSION)
            .map(|digest| digest.tree_digest as u64);
        // A new epoch may follow any zxid, so only the digest of its first transaction can reveal
        // that transactions before it are missing (see `tree::charset`).
        let first_digest =
            if announced.is_some() && self.begins_epoch(zxid) { announced } else { None };
        if first_digest.is_some() {
            self.charset.unverified_epoch_start.get_or_insert(zxid);
        }

        let stamp = TxnStamp { zxid: header.zxid, time: header.time };
        let session = SessionId(header.client_id);
        let (err, result) = match &txn.txn {
            Txn::Multi(txns) => {
                let (err, results) = self.apply_multi(txns, session, stamp, sink);
                (err, OpResult::Multi(results))
            }
            Txn::SetAcl(t) => match self.set_acl(text(&t.path), t.acl.as_deref(), t.version) {
                Ok(stat) => (ErrorCode::OK, OpResult::Stat(stat)),
                Err(err) => (err, OpResult::Nothing),
            },
            Txn::CreateSession(t) => {
                self.preserve_session(header.client_id);
                self.sessions.insert(header.client_id, t.time_out);
                (ErrorCode::OK, OpResult::Nothing)
            }
            Txn::CloseSession(t) => {
                let listed =
                    t.as_ref().and_then(|t| t.paths2_delete.as_deref()).unwrap_or_default();
                self.close_session(session, listed, header.zxid, sink);
                (ErrorCode::OK, OpResult::Nothing)
            }
            single => match self.apply_one(single, session, stamp, sink) {
                (err, Some(stat)) => (err, OpResult::Stat(stat)),
                (err, None) => (err, OpResult::Nothing),
            },
        };

        if let Some(first_digest) = first_digest {
            self.charset.record_first_difference(&txn.txn, first_digest.abs_diff(self.digest));
        }
        let digest_mismatch = self.finish(zxid, announced);
        Applied { err, result, digest_mismatch }
    }

    /// Returns whether a transaction is the first of its epoch. Returns false up to the last zxid
    /// that a fuzzy snapshot may contain, because the digests of those transactions cannot be
    /// compared.
    fn begins_epoch(&self, zxid: Zxid) -> bool {
        zxid.epoch() > self.last_zxid.epoch()
            && self.fuzzy_until.is_none_or(|(target, _)| target < zxid)
    }

    /// Completes a transaction: advances the last zxid, and compares the tree's digest with
    /// `announced`, the digest in the transaction. Returns the mismatch if they differ.
    pub(crate) fn finish(&mut self, zxid: Zxid, announced: Option<u64>) -> Option<DigestMismatch> {
        self.last_zxid = self.last_zxid.max(zxid);
        let actual = self.digest;

        // A fuzzy snapshot may already contain the effects of transactions up to `target`, so the
        // digests of earlier transactions cannot be compared. At `target`, the digest that the
        // snapshot recorded is compared instead.
        if let Some((target, expected)) = self.fuzzy_until {
            if zxid < target {
                return None;
            }
            self.fuzzy_until = None;
            if zxid == target {
                if !self.options.digest_enabled {
                    return None;
                }
                let announced = expected?;
                if announced == actual {
                    return None;
                }
                let is_excusable = self.charset.may_explain_snapshot_mismatch(zxid);
                let mismatch = DigestMismatch { zxid, announced, actual, is_excusable };
                self.mismatches.record(mismatch);
                return Some(mismatch);
            }
        }

        if zxid.0 % DIGEST_HISTORY_INTERVAL == 0 {
            if self.history.len() == MAX_DIGEST_HISTORY {
                self.history.pop_front();
            }
            self.history.push_back((zxid, actual));
        }

        if !self.options.digest_enabled {
            return None;
        }
        let announced = announced?;
        if announced == actual {
            self.charset.record_match(zxid);
            self.mismatches.record_match(zxid);
            return None;
        }

        let is_excusable = self.charset.may_explain_txn_mismatch(zxid);
        let mismatch = DigestMismatch { zxid, announced, actual, is_excusable };
        self.mismatches.record(mismatch);
        Some(mismatch)
    }

    fn apply_multi(
        &mut self,
        txns: &[Txn<'_>],
        session: SessionId,
        stamp: TxnStamp,
        sink: &mut impl ChangeSink,
    ) -> (ErrorCode, Vec<SubResult>) {
        let has_failed = txns.iter().any(|t| matches!(t, Txn::Error(_)));
        let mut first_error = ErrorCode::OK;
        let mut is_past_error = false;
        let mut results = Vec::with_capacity(txns.len());

        for txn in txns {
            let result = match txn {
                Txn::Error(error) => {
                    is_past_error = true;
                    SubResult { op: OpCode::ERROR, err: ErrorCode(error.err), stat: None }
                }
                // As in ZooKeeper, a failed multi applies nothing. The operations before the failed
                // one report OK, and those after it `RUNTIME_INCONSISTENCY`.
                _ if has_failed => {
                    let err = if is_past_error {
                        ErrorCode::RUNTIME_INCONSISTENCY
                    } else {
                        ErrorCode::OK
                    };
                    SubResult { op: OpCode::ERROR, err, stat: None }
                }
                txn => {
                    let (err, stat) = self.apply_one(txn, session, stamp, sink);
                    SubResult { op: txn.op(), err, stat }
                }
            };

            if first_error == ErrorCode::OK {
                first_error = result.err;
            }
            results.push(result);
        }
        (first_error, results)
    }

    /// Applies a transaction that may also be a part of a multi.
    fn apply_one(
        &mut self,
        txn: &Txn<'_>,
        session: SessionId,
        stamp: TxnStamp,
        sink: &mut impl ChangeSink,
    ) -> (ErrorCode, Option<Stat>) {
        let result = match txn {
            Txn::Create(t) | Txn::Create2(t) => {
                let new = Create {
                    path: text(&t.path),
                    data: t.data,
                    acl: t.acl.as_deref(),
                    parent_cversion: t.parent_c_version,
                    owner: if t.ephemeral { session.0 } else { 0 },
                };
                let result = self.create(&new, stamp, sink);
                // A fuzzy snapshot may contain the node without its effect on the parent. ZooKeeper
                // repairs that only for a plain `create`.
                if matches!((txn, &result), (Txn::Create(_), Err(ErrorCode::NODE_EXISTS))) {
                    self.count_replayed_creation(new.path, new.parent_cversion, stamp.zxid);
                }
                result.map(Some)
            }
            Txn::CreateTtl(t) => match ttl_owner(t.ttl) {
                Some(owner) => {
                    let new = Create {
                        path: text(&t.path),
                        data: t.data,
                        acl: t.acl.as_deref(),
                        parent_cversion: t.parent_c_version,
                        owner,
                    };
                    self.create(&new, stamp, sink).map(Some)
                }
                // Oxkeeper never writes such a transaction, and ZooKeeper exits on reading one.
                None => Err(ErrorCode::BAD_ARGUMENTS),
            },
            Txn::CreateContainer(t) => {
                let new = Create {
                    path: text(&t.path),
                    data: t.data,
                    acl: t.acl.as_deref(),
                    parent_cversion: t.parent_c_version,
                    owner: CONTAINER_OWNER,
                };
                self.create(&new, stamp, sink).map(Some)
            }
            Txn::Delete(t) | Txn::DeleteContainer(t) => {
                self.delete(text(&t.path), stamp.zxid, sink).map(|()| None)
            }
            Txn::SetData(t) | Txn::Reconfig(t) => {
                self.set_data(text(&t.path), t.data, t.version, stamp, sink).map(Some)
            }
            Txn::Check(_) => Ok(None),
            Txn::Error(t) => Err(ErrorCode(t.err)),
            // These cannot be parts of a multi, and `apply` handles single ones.
            Txn::SetAcl(_) | Txn::CreateSession(_) | Txn::CloseSession(_) | Txn::Multi(_) => {
                Err(ErrorCode::UNIMPLEMENTED)
            }
        };

        match result {
            Ok(stat) => (ErrorCode::OK, stat),
            Err(err) => (err, None),
        }
    }

    fn create(
        &mut self,
        new: &Create<'_>,
        stamp: TxnStamp,
        sink: &mut impl ChangeSink,
    ) -> Result<Stat, ErrorCode> {
        let path = new.path;
        let (parent_path, name) = split(path).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        // Reject paths with an empty name, which only a faulty leader sends. In a snapshot, a child
        // of the root with an empty name would have the path "/", which is the terminator.
        let has_trailing_slash = name.is_empty() && path.len() > 1;
        if path.starts_with("//") || has_trailing_slash {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }

        let owner_kind = OwnerKind::of(new.owner, self.options);
        let child = NewChild {
            parent: self.find_parent_for_write(parent_path).ok_or(ErrorCode::NO_NODE)?,
            path: NodePath::of(path),
            key: None,
            data: new.data,
            digest: None,
            acl: self.acls.acquire(new.acl),
            owner: new.owner,
            owner_kind,
            parent_cversion: new.parent_cversion,
        };
        self.create_child(&child, stamp, sink)
    }

    /// Creates a node below an existing parent, and updates the parent, the totals and the quotas.
    /// Returns the new node's Stat, or `NODE_EXISTS`.
    pub(crate) fn create_child(
        &mut self,
        new: &NewChild<'_>,
        stamp: TxnStamp,
        sink: &mut impl ChangeSink,
    ) -> Result<Stat, ErrorCode> {
        let NewChild { parent, path, data, .. } = *new;
        // `vacancy` is the new node's place in the hash table. If the node exists already, it is an
        // error with that node's slot.
        let ((parent_path, name), vacancy) = match new.key {
            Some(key) => (path.split_at(key.slash as usize), Ok(self.vacancy_for_new(key.hash))),
            // "/" is the root, not a child without a name.
            None if path.bytes.len() == 1 => (path.split(), Err(ROOT)),
            None => (path.split(), self.vacancy(parent, path.split().1)),
        };
        let vacancy = match vacancy {
            Ok(vacancy) => Some(vacancy),
            Err(existing) => {
                // A create that is replayed over an existing node still sets that node's ACL.
                self.preserve(existing);
                let old = std::mem::replace(&mut self.slots.get_mut(existing).acl, new.acl);
                self.acls.release(old);
                return Err(ErrorCode::NODE_EXISTS);
            }
        };

        self.preserve(parent);
        self.count_creation(parent, parent_path, new.parent_cversion, stamp.zxid);

        let stat = StatPersisted {
            czxid: stamp.zxid,
            mzxid: stamp.zxid,
            ctime: stamp.time,
            mtime: stamp.time,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: new.owner,
            pzxid: stamp.zxid,
        };
        let digest = new.digest.unwrap_or_else(|| self.digest_of(&path.text(), data, &stat));
        let NewChild { acl, owner_kind, .. } = *new;
        self.insert(&NewNode {
            parent,
            vacancy,
            name,
            path_bytes: path.bytes.len(),
            data,
            digest,
            acl,
            owner_kind,
            stat,
        });

        let data_length = data.map_or(0, <[u8]>::len) as i64;
        let path_length = path.length();
        self.data_size += path_length + data_length;
        self.charset.paths += usize::from(charset::affects_digest(path.bytes, path_length));
        self.track_keeper_flags(path);

        // The reply has the Stat as created, even if this is a quota node that is rewritten below.
        let created = stat_of(&stat, data_length as usize, 0, owner_kind);
        if parent_path.starts_with(quota::QUOTAS.as_bytes()) {
            let text = path.text();
            let (parent_path, name) = split(&text).expect("the path has a slash");
            self.quota_created(parent_path, name);
        }
        if self.quotas.has_any() {
            self.quota_changed(&path.text(), data_length, 1);
        }

        if !sink.is_idle() {
            let acl = self.acls.list(acl);
            let parent_acl = self.node(parent).acl();
            sink.change(Zxid(stamp.zxid), &Change::Created { path: &path.text(), acl, parent_acl });
        }
        Ok(created)
    }

    /// Updates a parent's `cversion` and `pzxid` for a new child. A `cversion` of -1, which logs
    /// from before ZooKeeper 3.4 give, stands for the parent's current value plus one.
    fn count_creation(&mut self, parent: u32, parent_path: &[u8], cversion: i32, zxid: i64) {
        let updates_digest = self.updates_digest;
        let extra = self.slots.extra_mut(parent);
        let cversion = if cversion == -1 { extra.cversion.wrapping_add(1) } else { cversion };
        self.charset.record_version(extra.cversion, cversion);

        // After a fuzzy snapshot, the parent may be ahead of this transaction.
        if cversion > extra.cversion {
            let change = |extra: &mut ExtraFields| {
                extra.cversion = cversion;
                extra.pzxid = zxid;
            };
            if updates_digest {
                self.change_stat(parent, parent_path, change)
            } else {
                change(extra)
            }
            if outliers::is_near_overflow(cversion) {
                self.record_outlier(OutlierKind::Sequence, parent);
            }
        }
    }

    /// Updates the parent's `cversion` and `pzxid` for a replayed `create` whose node already
    /// exists.
    fn count_replayed_creation(&mut self, path: &str, cversion: i32, zxid: i64) {
        let Some((parent_path, _)) = split(path) else { return };
        let Some(parent) = self.find(parent_path) else { return };
        self.preserve(parent);
        self.count_creation(parent, parent_path.as_bytes(), cversion, zxid);
    }

    fn delete(
        &mut self,
        path: &str,
        zxid: i64,
        sink: &mut impl ChangeSink,
    ) -> Result<(), ErrorCode> {
        let (parent_path, name) = split(path).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let parent = self.find_parent_for_write(parent_path).ok_or(ErrorCode::NO_NODE)?;

        // Update the parent even if the node does not exist: a fuzzy snapshot may contain the
        // deletion without its effect on the parent.
        self.count_deletion(parent, parent_path.as_bytes(), zxid);

        let slot = self.find_child(parent, name.as_bytes()).ok_or(ErrorCode::NO_NODE)?;
        self.delete_child(slot, NodePath::of(path), zxid, sink);
        Ok(())
    }

    /// Updates a parent's `pzxid` for a deleted child.
    fn count_deletion(&mut self, parent: u32, parent_path: &[u8], zxid: i64) {
        let pzxid =
            self.slots.extra(parent).map_or(self.slots.get(parent).czxid, |extra| extra.pzxid);
        if zxid > pzxid {
            self.preserve(parent);
            self.change_stat(parent, parent_path, |extra| extra.pzxid = zxid);
        }
    }

    /// Deletes a node, and updates its parent's `pzxid`.
    pub(crate) fn delete_and_update_parent(
        &mut self,
        slot: u32,
        path: NodePath<'_>,
        zxid: i64,
        sink: &mut impl ChangeSink,
    ) {
        let parent = self.slots.get(slot).parent;
        let (parent_path, _) = path.split();
        self.count_deletion(parent, parent_path, zxid);
        self.delete_child(slot, path, zxid, sink);
    }

    fn delete_child(
        &mut self,
        slot: u32,
        path: NodePath<'_>,
        zxid: i64,
        sink: &mut impl ChangeSink,
    ) {
        let parent = self.slots.get(slot).parent;
        self.preserve(parent);
        if self.node(slot).child_count() != 0 {
            self.delete_descendants(slot);
        }

        // The change is reported with the node's ACL, so clone the ACL before the node is removed.
        let acl = (!sink.is_idle()).then(|| self.node(slot).acl().clone());
        let data_length = self.remove_and_update_totals(slot, path);
        if self.quotas.has_any() {
            let text = path.text();
            let (parent_path, name) = split(&text).expect("the path has a slash");
            self.quota_deleted(parent_path, name);
            self.quota_changed(&text, -data_length, -1);
        }

        if let Some(acl) = acl {
            sink.change(
                Zxid(zxid),
                &Change::Deleted {
                    path: &path.text(),
                    acl: &acl,
                    parent_acl: self.node(parent).acl(),
                },
            );
        }
    }

    /// Removes a node without children, and updates the tree's counters. Returns the length of the
    /// node's data.
    fn remove_and_update_totals(&mut self, slot: u32, path: NodePath<'_>) -> i64 {
        let data_length = self.node(slot).data().map_or(0, <[u8]>::len) as i64;
        let path_length = path.length();
        self.data_size -= path_length + data_length;
        self.charset.paths -= usize::from(charset::affects_digest(path.bytes, path_length));
        self.remove(slot, path.bytes.len());
        self.track_keeper_flags(path);
        data_length
    }

    /// Counts the creation or deletion of the node at `path` if it is the znode with ClickHouse
    /// Keeper's feature flags. See [`Tree::keeper_flags_changes`].
    #[inline]
    fn track_keeper_flags(&mut self, path: NodePath<'_>) {
        if path.bytes == clickhouse::FLAGS_PATH.as_bytes() {
            self.keeper_flags_changes = self.keeper_flags_changes.wrapping_add(1);
        }
    }

    /// Deletes the descendants of a node that is about to be deleted. A deleted node has children
    /// only during a replay over a fuzzy snapshot. In that case the path was created again later,
    /// and the snapshot already contains the children of that later node. The transactions that
    /// follow create these children again. (ZooKeeper instead keeps them without a parent.)
    fn delete_descendants(&mut self, slot: u32) {
        let mut subtree = Vec::new();
        self.walk(slot, |child| subtree.push(child));

        // Children before their parents, and without the node itself.
        for child in subtree[1..].iter().rev() {
            let path = self.path_of(*child);
            let parent = self.slots.get(*child).parent;
            self.preserve(parent);
            let data_length = self.remove_and_update_totals(*child, NodePath::of(&path));
            let (parent_path, name) = split(&path).expect("a path of a node");
            self.quota_deleted(parent_path, name);
            self.quota_changed(&path, -data_length, -1);
        }
    }

    /// Writes the configuration into `/zookeeper/config` without a transaction, as ZooKeeper's
    /// members do at startup. `version` becomes the node's `mzxid`, and the wall-clock time
    /// `time_ms` its `mtime`. The text may differ between servers, which is harmless because
    /// digests do not cover this node.
    pub fn set_config_node(&mut self, config: &str, version: Zxid, time_ms: i64) {
        self.write_config(config, version, time_ms, &mut NoopSink);
    }

    /// Works like [`Tree::set_config_node`], but notifies watchers, and does nothing if the node
    /// shows this configuration or a later one.
    pub fn set_config_node_if_newer(
        &mut self,
        config: &str,
        version: Zxid,
        time_ms: i64,
        sink: &mut impl ChangeSink,
    ) {
        let is_shown = self.get(path::CONFIG).is_some_and(|node| {
            node.data().is_some_and(|data| !data.is_empty()) && node.stat().mzxid >= version.0
        });
        if !is_shown {
            self.write_config(config, version, time_ms, sink);
        }
    }

    fn write_config(
        &mut self,
        config: &str,
        version: Zxid,
        time_ms: i64,
        sink: &mut impl ChangeSink,
    ) {
        self.ensure_config_node();
        let stamp = TxnStamp { zxid: version.0, time: time_ms };
        // This fails only if the tree, which may have come from another server, has no
        // `/zookeeper`. The configuration is then not published.
        let _ = self.set_data(path::CONFIG, Some(config.as_bytes()), -1, stamp, sink);
    }

    fn set_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        stamp: TxnStamp,
        sink: &mut impl ChangeSink,
    ) -> Result<Stat, ErrorCode> {
        let slot = self.find_for_write(path).ok_or(ErrorCode::NO_NODE)?;
        // While no digest has matched in a new epoch, a skipped version is evidence of missing
        // transactions (see `tree::charset`). `/zookeeper/config` is left out, because it is also
        // written without transactions.
        if self.charset.unverified_epoch_start.is_some() && path != path::CONFIG {
            let before = self.node(slot).stat().version;
            self.charset.record_version(before, version);
        }

        let new = NewData { path: NodePath::of(path), data, digest: None, version };
        Ok(self.set_data_at(slot, &new, stamp, sink))
    }

    // Always inlined: otherwise the Stat is returned through memory, and the CPU stalls when the
    // caller copies it right after it was stored.
    #[inline(always)]
    pub(crate) fn set_data_at(
        &mut self,
        slot: u32,
        new: &NewData<'_>,
        stamp: TxnStamp,
        sink: &mut impl ChangeSink,
    ) -> Stat {
        let NewData { path, data, .. } = *new;
        self.preserve(slot);

        let node = self.node(slot);
        let old_length = node.content().data_length();
        let owner = node.content().owner();
        let modified = ModifiedStat { mzxid: stamp.zxid, mtime: stamp.time, version: new.version };
        let after = node.persisted_after(modified);
        let stat =
            stat_of(&after, data.map_or(0, <[u8]>::len), node.child_count(), node.owner_kind());
        let digest = new.digest.unwrap_or_else(|| self.digest_of(&path.text(), data, &after));
        let difference = data.map_or(0, <[u8]>::len) as i64 - old_length as i64;

        let before = self.slots.set_content(
            slot,
            &NewContent { data, modified: Some(modified), owner },
            digest,
        );
        self.update_digest(before, digest);
        if difference != 0 {
            self.data_size += difference;
            self.slots.add_to_ancestor_totals(self.slots.get(slot).parent, 0, difference);
        }

        if data.is_some_and(|data| data.len() >= self.options.large_data_bytes) {
            self.record_outlier(OutlierKind::Data, slot);
        }
        if outliers::is_near_overflow(new.version) {
            self.record_outlier(OutlierKind::Version, slot);
        }
        if self.quotas.has_any() {
            self.quota_changed(&path.text(), difference, 0);
        }

        if !sink.is_idle() {
            sink.change(
                Zxid(stamp.zxid),
                &Change::DataChanged { path: &path.text(), acl: self.node(slot).acl() },
            );
        }
        stat
    }

    fn set_acl(
        &mut self,
        path: &str,
        acl: Option<&[Acl<'_>]>,
        version: i32,
    ) -> Result<Stat, ErrorCode> {
        let slot = self.find_for_write(path).ok_or(ErrorCode::NO_NODE)?;
        self.preserve(slot);
        let acl = self.acls.acquire(acl);
        let old = std::mem::replace(&mut self.slots.get_mut(slot).acl, acl);
        self.acls.release(old);

        // A node without extra fields has the `aversion` 0. Setting that value changes nothing, and
        // would only allocate the extra fields.
        if version != 0 || self.slots.extra(slot).is_some() {
            self.change_stat(slot, path.as_bytes(), |extra| extra.aversion = version);
        }
        if outliers::is_near_overflow(version) {
            self.record_outlier(OutlierKind::Version, slot);
        }
        Ok(self.node(slot).stat())
    }

    /// Removes a session. First deletes the nodes that the transaction has `listed`, whoever owns
    /// them, and then all remaining ephemerals of the session. Listed nodes that do not exist are
    /// ignored.
    fn close_session(
        &mut self,
        session: SessionId,
        listed: &[Option<Cow<'_, str>>],
        zxid: i64,
        sink: &mut impl ChangeSink,
    ) {
        self.preserve_session(session.0);
        self.sessions.remove(&session.0);

        for path in listed {
            let _ = self.delete(text(path), zxid, sink);
        }
        let remaining: Vec<String> = self.ephemerals(session).collect();
        for path in remaining {
            let _ = self.delete(&path, zxid, sink);
        }
    }

    /// Removes a session and its ephemeral nodes without a transaction, as a server does after
    /// loading for sessions that do not exist. `zxid` becomes the parents' `pzxid`.
    pub fn kill_session(&mut self, session: SessionId, zxid: Zxid, sink: &mut impl ChangeSink) {
        self.close_session(session, &[], zxid.0, sink);
    }
}

/// Returns the path of a transaction. Leaders never write a null path. If one occurs, it becomes
/// "\0", which no node has.
fn text<'a>(path: &'a Option<Cow<'a, str>>) -> &'a str {
    path.as_deref().unwrap_or("\0")
}
