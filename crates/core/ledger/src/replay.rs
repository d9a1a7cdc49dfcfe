//! Loads a tree from a snapshot and the log, and writes a snapshot of a whole tree.
//!
//! After a reload, the replay may end at a *stop*: the last transaction that the previous process
//! had applied. The logged transactions after the stop are the *tail*.

use crate::ledger::LedgerError;
use crate::read_ahead::for_each_record;
use crate::replayed_digests::ReplayedDigests;
use crate::running_tree::trim_interval_bytes;
use bytes::Bytes;
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_proto::{Mark, Milestone, Zxid};
use oxkeeper_store::Store;
use oxkeeper_store::recovery::Replay;
use oxkeeper_store::recovery::verdict::last_zxid;
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, SnapshotFile, SnapshotWriter};
use oxkeeper_tree::{DigestMismatch, NoopSink, Tree};
use oxkeeper_zab::Tail;
use std::io::{self, Write as _};

/// Sets the last zxid of a tree that was loaded from a snapshot. Java's snapshots are fuzzy: the
/// digests in transactions must not be compared up to the zxid of the snapshot's own digest.
pub fn set_snapshot_zxid(tree: &mut Tree, zxid: Zxid, digest: Option<SnapshotDigest>) {
    tree.set_last_zxid(zxid);
    if let Some(digest) =
        digest.filter(|digest| digest.version == DIGEST_VERSION && digest.zxid >= zxid)
    {
        tree.expect_digest_at(digest.zxid, Some(digest.digest));
    }
}

/// Applies the log after a snapshot. Calls `record` before each transaction is applied, and
/// `mismatch` for each digest that differs. Returns whether the last digest in the log matches. If
/// so, the tree is right, even if earlier digests differed. A mismatch that a ZooKeeper server with
/// another charset could explain (an *excusable* one) does not affect the result.
///
/// # Errors
/// When a record is not a transaction.
pub fn replay(
    tree: &mut Tree,
    log: &Replay,
    record: impl FnMut(Zxid, &[u8]),
    mismatch: impl FnMut(DigestMismatch),
) -> Result<bool, LedgerError> {
    replay_until(tree, log, None, false, record, mismatch).map(|reached| reached.digests_match)
}

/// The point at which the replay after a reload stops, so that the new process has the same tree as
/// the previous one.
#[derive(Clone, Copy, Debug)]
pub struct ReplayTarget {
    /// The last transaction that the previous process had applied.
    pub at: Milestone,
    /// Whether the log may have transactions after `at`, which stay unapplied. This is true only
    /// for an ensemble member, whose leader decides later whether they are committed.
    pub may_have_tail: bool,
}

/// The outcome of [`replay_to`].
#[derive(Debug)]
pub struct ReplayOutcome {
    /// The result of [`replay`], for the transactions that were applied.
    pub digests_match: bool,
    /// The transactions after the stop, which were not applied. `None` if there was no stop or
    /// the files do not hold it, so that the whole log was applied.
    pub tail: Option<Tail>,
    /// The digests of the transactions that were applied.
    pub digests: ReplayedDigests,
}

/// Does the same as [`replay`], but leaves the tree at `stop` if the files hold that transaction
/// (`resume-needs-same-tree`). Records after it are reported, too.
///
/// A fuzzy snapshot needs no care here. A server serves only when it has applied everything that
/// its snapshot may contain, so a stop never lies inside that range.
///
/// # Errors
/// Those of [`replay`].
pub fn replay_to(
    tree: &mut Tree,
    store: &Store,
    log: &Replay,
    stop: Option<ReplayTarget>,
    record: impl FnMut(Zxid, &[u8]),
    mismatch: impl FnMut(DigestMismatch),
) -> Result<ReplayOutcome, LedgerError> {
    let last = store.log_summary().last;
    let mark_at = |zxid| if zxid == last.zxid { last.mark } else { store.mark_at(zxid) };

    // Tell the tree in which epoch digests are known to use UTF-8. Otherwise the digest mismatch
    // that a missing log causes could be excused as a different charset. The member would then keep
    // its vote, and as leader overwrite the intact members.
    tree.set_recorded_utf8_epoch(store.evidence().utf8_epoch());

    // If no tail is allowed, the stop is usable only if it is the end of the log.
    let at =
        stop.filter(|stop| stop.may_have_tail || stop.at.zxid == last.zxid).map(|stop| stop.at);
    // Check whether the snapshot itself ends at the stop. The first comparison excludes a directory
    // that may have lost its data: its last zxid is -1, and it must not pass
    // for the empty history.
    let is_at_stop = last_zxid(store.evidence(), store.overrides()) == last.zxid
        && at.is_some_and(|at| at.zxid == tree.last_zxid() && !at.mark.differs(mark_at(at.zxid)));
    replay_until(tree, log, at, is_at_stop, record, mismatch)
}

/// Applies the records up to `stop`, and collects the later ones as the tail. `is_at_stop` means
/// that the snapshot itself ends at the stop, so that no record is applied.
fn replay_until(
    tree: &mut Tree,
    log: &Replay,
    stop: Option<Milestone>,
    is_at_stop: bool,
    mut record: impl FnMut(Zxid, &[u8]),
    mut mismatch: impl FnMut(DigestMismatch),
) -> Result<ReplayOutcome, LedgerError> {
    let mut digests_match = true;
    let mut tail = is_at_stop.then(Tail::new);
    let trim_interval = trim_interval_bytes(tree);
    let mut untrimmed_bytes = 0;
    let mut digests = ReplayedDigests::default();

    for_each_record(log, |zxid, payload| {
        let txn = LoggedTxn::read(payload).map_err(|e| LedgerError {
            reason: format!("cannot decode transaction {zxid} in the log: {e}"),
        })?;
        record(zxid, payload);
        if let Some(tail) = &mut tail {
            tail.push((zxid, Bytes::copy_from_slice(payload)));
            return Ok(());
        }

        untrimmed_bytes += payload.len() as u64;
        if untrimmed_bytes >= trim_interval {
            untrimmed_bytes = 0;
            oxkeeper_kernel::return_freed_memory();
        }

        let digest_mismatch = tree.apply(&txn, &mut NoopSink).digest_mismatch;
        if txn.digest.is_some() && !digest_mismatch.is_some_and(|it| it.is_excusable) {
            digests_match = digest_mismatch.is_none();
        }
        digests.add(&txn, digest_mismatch);
        if let Some(digest_mismatch) = digest_mismatch {
            mismatch(digest_mismatch);
        }

        if stop.is_some_and(|stop| stop.zxid == zxid && !stop.mark.differs(Mark::of(payload))) {
            tail = Some(Tail::new());
        }
        Ok(())
    })?;
    Ok(ReplayOutcome { digests_match, tail, digests })
}

/// Writes a snapshot of the whole tree in one go.
///
/// # Errors
/// When it cannot be written.
pub fn write_tree_snapshot(
    tree: &mut Tree,
    mut writer: SnapshotWriter,
    end: SnapshotEnd,
) -> io::Result<SnapshotFile> {
    const CHUNK_BYTES: usize = 1 << 20;

    let mut view = tree.begin_view();
    let mut chunk = Vec::new();
    loop {
        chunk.clear();
        let done = view.next_chunk(tree, &mut chunk, CHUNK_BYTES);
        writer.write_all(&chunk)?;
        if done {
            break;
        }
    }

    tree.end_view(view);
    writer.finish(end)
}
