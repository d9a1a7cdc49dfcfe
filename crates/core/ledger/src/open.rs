//! Opens a data directory and loads its tree.
//!
//! A snapshot is *suspect* if its digest does not match the log, and *foreign* if it turns out to
//! belong to another history. Foreign snapshots are skipped.

use crate::replay::set_snapshot_zxid;
use log::warn;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::LoggedTxn;
use oxkeeper_store::recovery::evidence::Evidence;
use oxkeeper_store::{Directories, DiskRef, LogHandoff, OpenError, OpenOptions, Opened, Store};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};

/// The most older snapshots that are loaded to check a suspect snapshot with a non-ASCII path. The
/// search needs a limit: under a leader with another charset, every snapshot is suspect, and all of
/// them would be loaded.
const MAX_OLDER_SNAPSHOTS: usize = 3;

/// Opens a directory. Leaves out a snapshot of another history, which a mistaken copy may have put
/// there, if the other files can restore the state without that snapshot.
///
/// # Errors
/// As [`Store::open`].
pub fn open(
    disk: &DiskRef,
    directories: &Directories,
    options: &OpenOptions,
    tree: TreeOptions,
) -> Result<Opened<Tree>, OpenError> {
    open_after_reload(disk, directories, options, tree, &LogHandoff::default())
}

/// As [`open`], with what the previous process knew of the logs.
///
/// # Errors
/// As [`Store::open`].
pub(crate) fn open_after_reload(
    disk: &DiskRef,
    directories: &Directories,
    options: &OpenOptions,
    tree: TreeOptions,
    handoff: &LogHandoff,
) -> Result<Opened<Tree>, OpenError> {
    let open = |foreign: &[String]| {
        let load = |reader: &mut _| crate::load(reader, tree);
        let mut opened = Store::open_excluding(disk, directories, options, foreign, handoff, load)?;

        // A snapshot from a recorded run of mismatches is expected to differ from the log.
        if let Some(snapshot) = opened.snapshot.as_mut().filter(|_| options.role.is_member())
            && resume_recorded_mismatch(&mut snapshot.state, opened.store.evidence(), snapshot.zxid)
        {
            opened.is_snapshot_suspect = false;
        }
        Ok(opened)
    };

    let mut foreign = Vec::new();
    loop {
        let opened = open(&foreign)?;
        let Some(suspect) = opened.snapshot.as_ref().filter(|_| opened.is_snapshot_suspect) else {
            return Ok(opened);
        };
        let name = suspect.name.clone();
        let zxid = suspect.zxid;
        let has_non_ascii_path = suspect.state.has_non_ascii_path();
        let unrecorded =
            unrecorded_at(opened.store.evidence(), zxid).filter(|_| options.role.is_member());

        // `is_foreign` consumes the tree and releases the lock, so each outcome below opens the
        // directory again. That is slow, but rare.
        if !is_foreign(opened)? {
            return open(&foreign);
        }
        let previously_skipped = foreign.clone();
        foreign.push(name);

        // The leader computed the digest in the log, and this member the digest in the snapshot.
        // With a non-ASCII path, different charsets are enough to make them differ. So is a
        // mismatch at run time that ZooKeeper or a crash has left unrecorded. The snapshot is then
        // skipped only if an older snapshot and the log reproduce the leader's digest.
        if has_non_ascii_path || unrecorded.is_some() {
            if let Some(skipped) = prove_foreign(open, foreign, zxid)? {
                return open(&skipped);
            }

            let mut opened = open(&previously_skipped)?;
            if let Some(first) = unrecorded.filter(|_| !has_non_ascii_path)
                && let Some(snapshot) = &mut opened.snapshot
            {
                snapshot.state.resume_mismatch(first);
            }
            return Ok(opened);
        }

        match open(&foreign) {
            Ok(opened) if !opened.is_snapshot_suspect => return Ok(opened),
            // The older snapshot is suspect too. The next iteration examines it.
            Ok(_) => {}
            Err(OpenError::Corrupt(corrupt)) => {
                warn!(
                    "{} does not match the transaction log, but is used because recovery without \
                     it failed: {corrupt}",
                    foreign[foreign.len() - 1]
                );
                return open(&previously_skipped);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Continues the recorded mismatch in a tree that was just loaded, if its snapshot lies in that
/// run (`mismatch-survives-restart`). The log may have no transaction after the snapshot that would
/// show it. Returns whether it does.
pub(crate) fn resume_recorded_mismatch(
    tree: &mut Tree,
    evidence: &Evidence,
    snapshot: Zxid,
) -> bool {
    let recorded = evidence.recorded_mismatch().filter(|range| range.contains(snapshot));
    if let Some(range) = recorded {
        tree.resume_mismatch(range.first);
    }
    recorded.is_some()
}

/// Returns the first zxid of a run of mismatches that may include a snapshot without being recorded.
fn unrecorded_at(evidence: &Evidence, snapshot: Zxid) -> Option<Zxid> {
    if evidence.is_written_by_zookeeper() {
        return Some(snapshot);
    }
    evidence.unrecorded_from().filter(|from| *from <= snapshot)
}

/// Tries to prove that the suspect snapshot at `zxid` is foreign. The proof is an older snapshot
/// that, with the log replayed up to `zxid`, gives the digest that the log has there. Returns the
/// names of the snapshots to skip, or `None` if there is no proof.
fn prove_foreign(
    open: impl Fn(&[String]) -> Result<Opened<Tree>, OpenError>,
    mut skipped: Vec<String>,
    zxid: Zxid,
) -> Result<Option<Vec<String>>, OpenError> {
    for _ in 0..MAX_OLDER_SNAPSHOTS {
        let older = match open(&skipped) {
            Err(OpenError::Corrupt(_)) => break,
            older => older?,
        };
        match &older.snapshot {
            Some(snapshot) if older.is_snapshot_suspect => skipped.push(snapshot.name.clone()),
            _ => return Ok(matches_log_at(older, zxid)?.then_some(skipped)),
        }
    }
    Ok(None)
}

/// Returns whether a replay up to `zxid` results in the digest of that transaction.
fn matches_log_at(opened: Opened<Tree>, zxid: Zxid) -> Result<bool, OpenError> {
    let Some(snapshot) = opened.snapshot else { return Ok(false) };
    let mut tree = snapshot.state;
    set_snapshot_zxid(&mut tree, snapshot.zxid, snapshot.digest);

    let mut records = opened.log.records();
    while let Some(record) = records.read_next()? {
        let Ok(txn) = LoggedTxn::read(record.payload) else { break };
        tree.apply(&txn, &mut NoopSink);
        if tree.last_zxid() >= zxid {
            return Ok(txn.digest.is_some_and(|it| it.tree_digest as u64 == tree.digest()));
        }
    }
    Ok(false)
}

/// Returns whether a suspect snapshot belongs to another history. A snapshot can also be suspect
/// because a start has removed ephemeral znodes without a transaction. To tell these cases apart,
/// the log is applied up to the next transaction with a digest. The snapshot is foreign if that
/// digest does not match either, or if there is none.
fn is_foreign(opened: Opened<Tree>) -> Result<bool, OpenError> {
    let Some(snapshot) = opened.snapshot else { return Ok(false) };
    let mut tree = snapshot.state;
    set_snapshot_zxid(&mut tree, snapshot.zxid, snapshot.digest);
    let mut records = opened.log.records();
    while let Some(record) = records.read_next()? {
        let Ok(txn) = LoggedTxn::read(record.payload) else { break };
        let has_digest = txn.digest.is_some();
        let digest_mismatch = tree.apply(&txn, &mut NoopSink).digest_mismatch;
        if has_digest {
            return Ok(digest_mismatch.is_some());
        }
    }
    Ok(true)
}
