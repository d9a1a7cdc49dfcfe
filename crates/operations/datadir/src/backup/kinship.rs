//! Decides whether a source that shares no log file with its backup has lost its data.
//!
//! Two states are *kin* if they have a common past: the same epoch mark, the same transaction, or a
//! znode that the same transaction has created. A purge, a synchronisation with a leader and a
//! restore all leave such evidence. Zxids alone prove nothing, because a new history repeats them.

use crate::walk::walk;
use crate::{Failure, loss, snapshot};
use oxkeeper_proto::owner::Kind;
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_proto::txn::LoggedTxn;
use oxkeeper_proto::znode_change::{ZnodeChange, for_each_change};
use oxkeeper_proto::{Mark, Milestone, Zxid};
use oxkeeper_store::walk::{Files, Step};
use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::ControlFlow;

/// Returns whether the backup has persistent znodes, and is no kin of the source.
pub(super) fn has_lost_data(backup: &Files, source: &Files) -> Result<bool, Failure> {
    if shares_epoch_mark(backup, source)? {
        return Ok(false);
    }

    let Some(known) = transactions_behind(backup)? else { return Ok(false) };
    let mut is_kin = false;
    visit_newest_snapshot(source, |path, stat| {
        is_kin |= loss::origin(path, &stat).is_some_and(|origin| known.contains(&origin));
    });

    walk(source, source.base_zxid(), &mut |step| {
        if let Step::Record(at, _) = step {
            is_kin |= known.contains(&(at.zxid.0, at.time_ms));
        }
        if is_kin { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(!is_kin)
}

/// Returns whether both have recorded the same first transaction of an epoch. ZooKeeper does not
/// update that record, so after a rollback it can outlast the data that it describes.
fn shares_epoch_mark(backup: &Files, source: &Files) -> Result<bool, Failure> {
    let starts = source.record.epoch_starts.list();
    let is_shared = |start: &Milestone| {
        start.zxid > Zxid::ZERO && start.mark != Mark::UNKNOWN && starts.contains(start)
    };
    if source.has_zookeeper_run || !backup.record.epoch_starts.list().iter().any(is_shared) {
        return Ok(false);
    }

    // A standalone ZooKeeper writes no epoch files, but it repeats the first zxid after a loss.
    let mut is_contradicted = false;
    walk(source, source.base_zxid(), &mut |step| {
        let Step::Record(at, record) = step else { return ControlFlow::Continue(()) };
        let mark = Mark::of(record.payload);
        is_contradicted = starts.iter().any(|it| it.zxid == at.zxid && it.mark.differs(mark));
        ControlFlow::Break(())
    })?;
    Ok(!is_contradicted)
}

/// Returns the zxid and time of the latest transactions, and of those that have created the znodes
/// of the newest state. Returns `None` if that state has no persistent znode to lose.
fn transactions_behind(files: &Files) -> Result<Option<HashSet<(i64, i64)>>, Failure> {
    // A backup may share the server's memory limit, so it keeps only the hashes of paths.
    let hasher = RandomState::new();
    let mut persistent = HashSet::new();
    let mut known = HashSet::new();
    let base = visit_newest_snapshot(files, |path, stat| {
        let Some(origin) = loss::origin(path, &stat) else { return };
        known.insert(origin);
        if stat.ephemeral_owner == 0 {
            persistent.insert(hasher.hash_one(path));
        }
    });

    let last_log = files.logs.last().map_or(base, |log| Zxid(log.zxid.0 - 1));
    walk(files, base.min(last_log), &mut |step| {
        let Step::Record(at, record) = step else { return ControlFlow::Continue(()) };
        known.insert((at.zxid.0, at.time_ms));

        if let Ok(logged) = LoggedTxn::read(record.payload) {
            let stat = StatPersisted { czxid: at.zxid.0, ..StatPersisted::default() };
            for_each_change(&logged.header, &logged.txn, &mut |path, change| match change {
                ZnodeChange::Create(new)
                    if new.kind == Kind::Persistent && loss::origin(path, &stat).is_some() =>
                {
                    persistent.insert(hasher.hash_one(path));
                }
                ZnodeChange::Delete(_) => {
                    persistent.remove(&hasher.hash_one(path));
                }
                _ => {}
            });
        }
        ControlFlow::Continue(())
    })?;
    Ok((!persistent.is_empty()).then_some(known))
}

/// Visits the znodes of the newest snapshot that can be read, and returns its zxid.
fn visit_newest_snapshot(files: &Files, mut visit: impl FnMut(&str, StatPersisted)) -> Zxid {
    let readable = files.snapshots.iter().rfind(|file| {
        let path = files.snapshot_path(file);
        snapshot::visit_nodes(&files.disk, &path, |path, _, stat| visit(path, stat)).is_ok()
    });
    readable.map_or(Zxid::ZERO, |file| file.zxid)
}
