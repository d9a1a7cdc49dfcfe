//! Verifies a snapshot and the logs after it without loading the tree.
//!
//! Within an epoch, checksums and consecutive zxids show that nothing is missing. They do not show
//! that an epoch is complete, or that the logs belong to the snapshot. So the digest is verified at
//! each boundary: the first transaction after the snapshot, and the first of each later epoch.
//!
//! An export verifies its last digest instead, as a restore does. For that it tracks every znode
//! that the logs change.

mod partial_tree;

use crate::walk::walk;
use crate::{OnProgress, snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_store::walk::{DataFile, Files, Gap, Step};
use oxkeeper_tree::digest::node_digest;
use partial_tree::PartialTree;
use std::ops::ControlFlow;

/// A snapshot and the logs after it, which a restore tries first.
pub(crate) struct Chain<'a> {
    pub files: &'a Files,
    pub snapshot: &'a DataFile,
    /// The zxid at which an export ends; `None` to verify the boundaries up to the end.
    pub until: Option<Zxid>,
}

/// How far a chain can be restored.
pub(crate) struct Reach {
    pub last: Zxid,
    /// The gap that follows `last`.
    pub gap: Option<Gap>,
    /// Whether any transaction has a digest.
    pub has_digest: bool,
}

impl Chain<'_> {
    /// Returns `None` if only a restore can tell whether the files are usable.
    pub(crate) fn verify(&self, progress: OnProgress<'_>) -> Option<Reach> {
        let mut tree = PartialTree::default();
        let mut last_tracked = None;
        let reach = self.visit_transactions(self.until, progress, |previous, logged| {
            if self.until.is_some() || self.is_boundary(previous, logged) {
                tree.track(&logged.header, &logged.txn);
                last_tracked = Some(Zxid(logged.header.zxid));
            }
        })?;

        let (exact, digest) = self.read_snapshot(&mut tree, progress)?;
        // The logs must reach the latest change in a fuzzy snapshot.
        let is_intact = exact <= reach.last
            && match (last_tracked, self.until) {
                (None, _) => true,
                (Some(_), Some(_)) => self.last_digest_matches(tree, digest),
                (Some(until), None) => self.digests_match(tree, digest, exact, until),
            };
        is_intact.then_some(reach)
    }

    fn is_boundary(&self, previous: Zxid, logged: &LoggedTxn<'_>) -> bool {
        previous == self.snapshot.zxid || previous.epoch() != Zxid(logged.header.zxid).epoch()
    }

    /// Loads the tracked znodes from the snapshot. Returns the zxid of the latest change in it,
    /// which is above its name if the snapshot is fuzzy, and the digest computed from all its znodes.
    /// Returns `None` if the snapshot is corrupt, or if its stored digest differs.
    fn read_snapshot(
        &self,
        tree: &mut PartialTree,
        progress: OnProgress<'_>,
    ) -> Option<(Zxid, u64)> {
        let mut digest = 0_u64;
        let base = self.snapshot.zxid;
        let mut exact = base;
        let file = self.files.snapshot_path(self.snapshot);
        let reader = snapshot::visit_nodes(&self.files.disk, &file, |path, data, stat| {
            digest = digest.wrapping_add(node_digest(path, Some(data), &stat).0.into());
            let (last_change, _) = snapshot::last_change(path, &stat);
            exact = exact.max(last_change);
            tree.load(path, Some(data), stat);
        });
        let end = reader.ok()?.finish().ok()?;
        progress(file.metadata().ok()?.len());

        exact = exact.max(end.last_zxid.max(end.digest.map(|it| it.zxid)).unwrap_or_default());
        // A server that has applied no transaction writes a digest of zeros.
        let is_comparable = exact == base && exact > Zxid::ZERO;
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
            digest = announced_digest(logged);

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

    /// Replays the logs on a `tree` that tracks all their changes, and returns whether the last
    /// logged digest is right. `initial` is the snapshot's digest.
    fn last_digest_matches(&self, mut tree: PartialTree, initial: u64) -> bool {
        let untracked = initial.wrapping_sub(tree.digest());
        let mut digest = None;
        let replayed = self.visit_transactions(self.until, &|_| {}, |_, logged| {
            tree.apply(&logged.header, &logged.txn);
            digest = announced_digest(logged).or(digest);
        });
        replayed.is_some() && digest.is_none_or(|it| it == untracked.wrapping_add(tree.digest()))
    }

    /// Passes each transaction after the snapshot to `visit`, with the zxid before it, and stops
    /// after `until` or at a gap. Returns `None` if a log or a record cannot be read.
    fn visit_transactions(
        &self,
        until: Option<Zxid>,
        progress: OnProgress<'_>,
        mut visit: impl FnMut(Zxid, &LoggedTxn<'_>),
    ) -> Option<Reach> {
        let mut reach = Reach { last: self.snapshot.zxid, gap: None, has_digest: false };
        let mut is_decodable = true;
        let walked = walk(self.files, reach.last, &mut |step| {
            match step {
                _ if until.is_some_and(|until| reach.last >= until) => {
                    return ControlFlow::Break(());
                }
                Step::Record(at, record) => {
                    let Ok(logged) = LoggedTxn::read(record.payload) else {
                        is_decodable = false;
                        return ControlFlow::Break(());
                    };
                    visit(reach.last, &logged);
                    progress(record.payload.len() as u64);
                    reach.last = at.zxid;
                    reach.has_digest |= announced_digest(&logged).is_some();
                }
                Step::Gap(gap) => {
                    reach.gap = Some(gap);
                    return ControlFlow::Break(());
                }
                _ => {}
            }
            ControlFlow::Continue(())
        });
        (walked.is_ok() && is_decodable).then_some(reach)
    }
}

fn announced_digest(logged: &LoggedTxn<'_>) -> Option<u64> {
    logged.digest.filter(|it| it.version == DIGEST_VERSION).map(|it| it.tree_digest as u64)
}
