//! Validates ClickHouse Keeper writes and turns them into ordinary multi transactions that any
//! ZooKeeper can read. Each create and delete goes through the standard checks.
//!
//! A *part* is an operation of the client's request, and an *entry* is an operation of the logged
//! multi. A recursive removal is one part with many entries.

use super::subtree::RemovalBudget;
use super::{ANY_VERSION, PrepareContext, deletable_parent, valid_path};
use crate::execution::rejections::RejectionReason;
use crate::wire::request::{KeeperWrite, NO_EFFECT, Part, WriteRequest, create_flags};
use oxkeeper_auth::PermissionCache;
use oxkeeper_proto::clickhouse::RemoveRecursiveRequest;
use oxkeeper_proto::records::{CheckVersionRequest, CheckVersionTxn, DeleteRequest};
use oxkeeper_proto::{ErrorCode, OpCode, Record as _, Write as _, perms, txn};

impl PrepareContext<'_> {
    /// Writes the body of the multi that a request becomes.
    #[inline(never)]
    pub(super) fn keeper_write(&mut self, request: &KeeperWrite<'_>) -> Result<(), ErrorCode> {
        if !request.has_paths() {
            return Err(ErrorCode::MARSHALLING_ERROR);
        }

        let start = self.out.len();
        let budget_before = *self.ephemeral_budget;
        self.overlay.permissions = Some(PermissionCache::default());
        let prepared = self.keeper_parts(&request.parts);
        self.overlay.permissions = None;
        // Drop the plan, so that the transaction goes through `apply_in_full`, which builds the
        // reply to a Keeper write.
        self.overlay.planned_ops.clear();

        let Err((failed, error)) = prepared else { return Ok(()) };
        self.overlay.roll_back();
        *self.ephemeral_budget = budget_before;

        // If one part of a multi failed, log a transaction with an error entry for each part. Any
        // other failure is an error of the whole request.
        let failed = match failed {
            Some(index) if request.is_multi => index,
            _ => return Err(error),
        };
        self.out.truncate(start);
        self.out.int(request.parts.len() as i32);
        for at in 0..request.parts.len() {
            let error = match at.cmp(&failed) {
                std::cmp::Ordering::Less => ErrorCode::OK,
                std::cmp::Ordering::Equal => error,
                std::cmp::Ordering::Greater => ErrorCode::RUNTIME_INCONSISTENCY,
            };
            self.entry(OpCode::ERROR, |this| {
                this.out.int(error.0);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Writes the number of entries, and the entries of all parts. An error comes with the index of
    /// the failed part. The index is `None` for the errors that also fail a plain multi as a whole:
    /// a marshalling error, or a transaction that is too long.
    fn keeper_parts(&mut self, parts: &[Part<'_>]) -> Result<(), (Option<usize>, ErrorCode)> {
        let start = self.out.len();
        let max_length_bytes = self.schemes.max_length_bytes();
        let mut budget = RemovalBudget::new(max_length_bytes);

        // The count is filled in at the end, since a removal has any number of entries.
        let mut count = 0_i32;
        self.out.int(0);
        for (at, part) in parts.iter().enumerate() {
            let entries = match part {
                Part::Plain(write) => self.plain_entry(write).map(|()| 1),
                Part::CheckNotExists(request) => self.check_not_exists(request).map(|()| 1),
                Part::CreateIfNotExists(create) => self.create_if_not_exists(create).map(|()| 1),
                Part::RemoveRecursive(request) => self.remove_recursive(request, &mut budget),
            };

            let with_position =
                |error| ((error != ErrorCode::MARSHALLING_ERROR).then_some(at), error);
            count += entries.map_err(with_position)? as i32;
            if self.out.len() > max_length_bytes {
                return Err((None, self.refuse(RejectionReason::Transaction)));
            }
        }

        self.out[start..start + 4].copy_from_slice(&count.to_be_bytes());
        Ok(())
    }

    fn check_not_exists(&mut self, request: &CheckVersionRequest<'_>) -> Result<(), ErrorCode> {
        let name = valid_path(request.path.as_deref())?;
        if let Some(node) = self.overlay.get(self.tree, name) {
            // Without READ permission a client may learn that a znode exists, but not its version.
            // So only a check of a specific version needs the permission.
            if request.version != ANY_VERSION {
                self.check_permission(&node, perms::READ)?;
            }
            if request.version == ANY_VERSION || request.version == node.stat.version {
                return Err(ErrorCode::NODE_EXISTS);
            }
        }
        self.no_effect(name)
    }

    fn create_if_not_exists(&mut self, create: &WriteRequest<'_>) -> Result<(), ErrorCode> {
        if matches!(create, WriteRequest::Create { request, .. }
            if create_flags::is_sequential(request.flags))
        {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }

        let path = create.path().unwrap_or_default();
        match self.plain_entry(create) {
            // The create returns NodeExists before it changes anything or checks a quota, so there
            // is nothing to undo.
            Err(ErrorCode::NODE_EXISTS) => self.no_effect(path),
            // ClickHouse sends this operation for all ancestors of its znodes, even where it has no
            // CREATE permission. Without the extensions it skips existing ancestors, so an existing
            // znode must succeed here too.
            Err(ErrorCode::NO_AUTH)
                if valid_path(Some(path)).is_ok()
                    && self.overlay.get(self.tree, path).is_some() =>
            {
                self.no_effect(path)
            }
            created => created,
        }
    }

    /// Writes a delete for each znode of the subtree, and returns the number of entries. As for a
    /// delete, the parent's ACL is checked even if the znode is missing, so that a client without
    /// permission cannot learn whether it exists.
    fn remove_recursive(
        &mut self,
        request: &RemoveRecursiveRequest<'_>,
        budget: &mut RemovalBudget,
    ) -> Result<usize, ErrorCode> {
        let root = request.path.as_deref().ok_or(ErrorCode::MARSHALLING_ERROR)?;
        if let Some(parent) = self.overlay.get(self.tree, deletable_parent(root)?) {
            self.check_permission(&parent, perms::DELETE)?;
        }

        let paths = self.subtree(root, request.limit as usize, budget)?;
        if paths.is_empty() {
            return self.no_effect(root).map(|()| 1);
        }

        // `paths` lists parents first, so the reverse order deletes children before their parents.
        for path in paths.iter().rev() {
            let delete = DeleteRequest { path: Some(path.into()), version: ANY_VERSION };
            self.plain_entry(&WriteRequest::Delete(delete))?;
        }
        Ok(paths.len())
    }

    fn plain_entry(&mut self, write: &WriteRequest<'_>) -> Result<(), ErrorCode> {
        self.entry(write.txn_type(), |this| this.write(write))
    }

    /// Writes the entry of a part that succeeds and changes nothing.
    fn no_effect(&mut self, path: &str) -> Result<(), ErrorCode> {
        self.entry(OpCode::CHECK, |this| {
            CheckVersionTxn { path: Some(path.into()), version: NO_EFFECT }.write(this.out);
            Ok(())
        })
    }

    /// Writes an entry of the multi with the body that `fill` writes, or nothing if that fails.
    fn entry(
        &mut self,
        op: OpCode,
        fill: impl FnOnce(&mut Self) -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let start = self.out.len();
        txn::begin_part(self.out, op);
        let filled = fill(self);
        match filled {
            Ok(()) => txn::end_part(self.out, start),
            Err(_) => self.out.truncate(start),
        }
        filled
    }
}
