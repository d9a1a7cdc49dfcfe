//! Loads a tree from a snapshot and the log, and writes a snapshot of a whole tree.

use crate::ledger::LedgerError;
use crate::read_ahead::each_record;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_store::recovery::Replay;
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, SnapshotFile, SnapshotWriter};
use oxkeeper_tree::{DigestMismatch, NoopSink, Tree};
use std::io::{self, Write as _};

/// Sets the last zxid of a tree that was loaded from a snapshot. Java's snapshots are fuzzy: the
/// digests in transactions must not be compared up to the zxid of the snapshot's own digest.
pub fn place(tree: &mut Tree, zxid: Zxid, digest: Option<SnapshotDigest>) {
    tree.set_last_zxid(zxid);
    if let Some(digest) =
        digest.filter(|digest| digest.version == DIGEST_VERSION && digest.zxid >= zxid)
    {
        tree.expect_digest_at(digest.zxid, Some(digest.digest));
    }
}

/// Applies the log behind a snapshot, and reports each record before it is applied and each digest
/// that differs. Returns whether the last digest in the log matches. If so, the tree is right,
/// even if earlier digests differed.
///
/// # Errors
/// When a record is not a transaction.
pub fn replay(
    tree: &mut Tree,
    log: &Replay,
    mut record: impl FnMut(Zxid, &[u8]),
    mut mismatch: impl FnMut(DigestMismatch),
) -> Result<bool, LedgerError> {
    let mut is_right = true;
    each_record(log, |zxid, payload| {
        let txn = LoggedTxn::read(payload).map_err(|e| LedgerError {
            reason: format!("transaction {zxid} in the log cannot be read: {e}"),
        })?;
        record(zxid, payload);
        let wrong = tree.apply(&txn, &mut NoopSink).digest_mismatch;
        if txn.digest.is_some() {
            is_right = wrong.is_none();
        }
        if let Some(wrong) = wrong {
            mismatch(wrong);
        }
        Ok(())
    })?;
    Ok(is_right)
}

/// Writes a snapshot of the whole tree in one go.
///
/// # Errors
/// When it cannot be written, or another snapshot of the tree is being written.
pub fn write_whole(
    tree: &mut Tree,
    mut writer: SnapshotWriter,
    end: SnapshotEnd,
) -> io::Result<SnapshotFile> {
    const CHUNK_BYTES: usize = 1 << 20;
    let mut view = tree
        .begin_view()
        .map_err(|_| io::Error::other("the tree is being read for another snapshot"))?;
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
