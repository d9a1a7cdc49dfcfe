//! Opens a data directory and loads its tree.

use crate::replay::set_snapshot_zxid;
use log::warn;
use oxkeeper_proto::txn::LoggedTxn;
use oxkeeper_store::{Directories, DiskRef, LogHandoff, OpenError, OpenOptions, Opened, Store};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};

/// Opens a directory. Leaves out a snapshot of another history, which a mistaken copy may have put
/// there, if the other files prove the state without it.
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
pub fn open_after_reload(
    disk: &DiskRef,
    directories: &Directories,
    options: &OpenOptions,
    tree: TreeOptions,
    handoff: &LogHandoff,
) -> Result<Opened<Tree>, OpenError> {
    let open = |foreign: &[String]| {
        Store::open_excluding(disk, directories, options, foreign, handoff, |reader| {
            crate::load(reader, tree)
        })
    };
    let mut foreign = Vec::new();
    loop {
        let opened = open(&foreign)?;
        if !is_suspect(&opened) {
            return Ok(opened);
        }
        // `is_foreign` consumes the tree and releases the lock, so each outcome below opens the
        // directory again. That is slow, but rare.
        let name =
            opened.snapshot.as_ref().map(|snapshot| snapshot.name.clone()).unwrap_or_default();
        if !is_foreign(opened)? {
            return open(&foreign);
        }
        let before = foreign.clone();
        foreign.push(name);
        match open(&foreign) {
            Ok(opened) if !is_suspect(&opened) => return Ok(opened),
            Ok(_) => {}
            Err(OpenError::Corrupt(corrupt)) => {
                warn!(
                    "{} does not match the transaction log, but is used because recovery without \
                     it failed: {corrupt}",
                    foreign[foreign.len() - 1]
                );
                return open(&before);
            }
            Err(error) => return Err(error),
        }
    }
}

/// The digest in the log is the leader's, and that in the snapshot this member's. With a non-ASCII
/// path they differ whenever their charsets do.
fn is_suspect(opened: &Opened<Tree>) -> bool {
    opened.is_snapshot_suspect
        && opened.snapshot.as_ref().is_some_and(|snapshot| !snapshot.state.has_non_ascii_path())
}

/// Returns whether a snapshot belongs to another history: its digest is neither the one in the log
/// at its zxid, nor the one before the next transaction. (A start may have removed ephemerals from
/// the tree, and then the next one fits.)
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
