//! Verifies a snapshot and the logs after it without loading the tree.
//!
//! Within an epoch, checksums and consecutive zxids show that nothing is missing. They do not show
//! that an epoch is complete, or that the logs belong to the snapshot. So the digest is verified at
//! each boundary: the first transaction after the snapshot, and the first of each later epoch.

use super::partial_tree::PartialTree;
use crate::{OnProgress, snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_store::RealDisk;
use oxkeeper_store::disk::{Disk as _, OpenMode};
use oxkeeper_store::format::log::{LogEnd, follows, scan_while};
use oxkeeper_store::txn_log::reader::LogWindow;
use oxkeeper_tree::digest::node_digest;
use std::path::Path;

/// The newest snapshot of a backup and the logs after it, which a restore tries first.
pub(super) struct Chain<'a> {
    pub snapshot: &'a Path,
    /// The zxid in the snapshot's name.
    pub base: Zxid,
    pub logs: Vec<&'a Path>,
}

impl Chain<'_> {
    /// Returns the last zxid, or `None` if only a restore can tell whether the files are usable.
    pub(super) fn verify(&self, progress: OnProgress<'_>) -> Option<Zxid> {
        let mut tree = PartialTree::default();
        let mut last_boundary = None;
        let last = self.visit_transactions(None, progress, |previous, logged| {
            if self.is_boundary(previous, logged) {
                tree.track(&logged.header, &logged.txn);
                last_boundary = Some(Zxid(logged.header.zxid));
            }
        })?;

        let (exact, digest) = self.read_snapshot(&mut tree, progress)?;
        // The logs must reach the latest change in a fuzzy snapshot.
        let is_intact = exact <= last
            && last_boundary.is_none_or(|until| self.digests_match(tree, digest, exact, until));
        is_intact.then_some(last)
    }

    fn is_boundary(&self, previous: Zxid, logged: &LoggedTxn<'_>) -> bool {
        previous == self.base || previous.epoch() != Zxid(logged.header.zxid).epoch()
    }

    /// Loads the tracked znodes from the snapshot. Returns the zxid of the latest change in it,
    /// which is above `base` if the snapshot is fuzzy, and the digest computed from all its znodes.
    /// Returns `None` if the snapshot is corrupt, or if its stored digest differs.
    fn read_snapshot(
        &self,
        tree: &mut PartialTree,
        progress: OnProgress<'_>,
    ) -> Option<(Zxid, u64)> {
        let mut digest = 0_u64;
        let mut exact = self.base;
        let reader =
            snapshot::visit_nodes(&RealDisk::shared(), self.snapshot, |path, data, stat| {
                digest = digest.wrapping_add(node_digest(path, Some(data), &stat).0.into());
                let (last_change, _) = snapshot::last_change(path, &stat);
                exact = exact.max(last_change);
                tree.load(path, Some(data), stat);
            });
        let end = reader.ok()?.finish().ok()?;
        progress(self.snapshot.metadata().ok()?.len());

        exact = exact.max(end.last_zxid.max(end.digest.map(|it| it.zxid)).unwrap_or_default());
        // A server that has applied no transaction writes a digest of zeros.
        let is_comparable = exact == self.base && exact > Zxid::ZERO;
        let stored = end
            .digest
            .filter(|it| is_comparable && it.version == DIGEST_VERSION && it.zxid == exact);
        stored.is_none_or(|stored| stored.digest == digest).then_some((exact, digest))
    }

    /// Replays the logs on `tree` up to `until`, and returns whether the logged digest is right at
    /// each boundary. `initial` is the snapshot's digest, and `exact` its latest change.
    ///
    /// The digest is a sum over all znodes, and a boundary transaction changes only tracked znodes.
    /// So the share of the untracked znodes must be the same before and after it.
    fn digests_match(&self, mut tree: PartialTree, initial: u64, exact: Zxid, until: Zxid) -> bool {
        let mut digest = Some(initial);
        let mut all_match = true;

        let replayed = self.visit_transactions(Some(until), &|_| {}, |previous, logged| {
            let zxid = Zxid(logged.header.zxid);
            let before = if self.is_boundary(previous, logged) { digest } else { None };
            let untracked = before.map(|before| before.wrapping_sub(tree.digest()));

            tree.apply(&logged.header, &logged.txn);
            let announced = logged.digest.filter(|it| it.version == DIGEST_VERSION);
            digest = announced.map(|it| it.tree_digest as u64);

            // Two cases cannot be checked. ZooKeeper 3.5 logs no digests. And a fuzzy snapshot
            // already contains later changes, so its digest is not the one before the first
            // transaction.
            let is_fuzzy_start = zxid <= exact && zxid == previous.next();
            if !is_fuzzy_start && let (Some(untracked), Some(after)) = (untracked, digest) {
                all_match &= untracked.wrapping_add(tree.digest()) == after;
            }
        });
        all_match && replayed.is_some()
    }

    /// Passes each transaction after the snapshot to `visit`, with the zxid before it, and stops
    /// after `until`. Returns the last zxid, or `None` if a record is invalid or missing.
    fn visit_transactions(
        &self,
        until: Option<Zxid>,
        progress: OnProgress<'_>,
        mut visit: impl FnMut(Zxid, &LoggedTxn<'_>),
    ) -> Option<Zxid> {
        let mut last = self.base;
        for log in &self.logs {
            let mut bytes = RealDisk.open(log, OpenMode::Read).and_then(LogWindow::of).ok()?;
            let scanned = scan_while(&mut bytes, |record| {
                if record.zxid <= last {
                    return true;
                }
                match LoggedTxn::read(record.payload) {
                    Ok(logged) if follows(last, record.zxid) => visit(last, &logged),
                    _ => return false,
                }

                progress(record.payload.len() as u64);
                last = record.zxid;
                until != Some(last)
            });

            if until == Some(last) {
                break;
            }
            if scanned.ok()??.end != LogEnd::Clean {
                return None;
            }
        }
        Some(last)
    }
}
