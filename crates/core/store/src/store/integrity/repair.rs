//! Writes lost or corrupt files again, from memory or from open descriptors. No step deletes data.
//! The server and the simulator both run [`repair`].

use super::{Corruption, Gap, Part};
use crate::disk::atomic_file::set_aside;
use crate::disk::state_files::StateFile;
use crate::disk::{OpenMode, is_no_space};
use crate::names;
use crate::store::Store;
use crate::txn_log::directory::LogState;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use std::io;
use std::sync::Mutex;

/// What a repair needs from the server. The store is not locked during these calls.
pub trait RepairHooks {
    /// Suspends or resumes appending to the log.
    fn hold_writes(&mut self, is_held: bool);
    /// Closes the open log, so that the next append begins another.
    fn roll_log(&mut self) -> io::Result<()>;
    /// Updates `oxkeeper.epochs` with the last committed zxid and [`Store::lost_log`].
    fn record_committed(&mut self);
    /// Waits until the tree of a serving server has applied [`Store::last_synced`], and returns the
    /// tree's state. A server without a quorum does not wait. It keeps its log and tree unchanged
    /// for the rest of the repair instead.
    fn wait_for_tree(&mut self) -> io::Result<TreeState>;
    /// Writes a snapshot of the tree, which must still be in this state.
    fn take_snapshot(&mut self, state: TreeState) -> io::Result<()>;
}

/// Whether the in-memory tree can replace lost files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeState {
    /// The server has a quorum, and has applied this zxid.
    Serving(Zxid),
    /// There is no quorum, but the tree ends at this committed zxid.
    Committed(Zxid),
    /// The tree may hold transactions that were never committed.
    Uncommitted,
}

/// Repairs what [`Store::check`] finds. Files that are lost meanwhile need another call.
///
/// # Errors
/// The files are still missing or corrupt. Writes stay suspended if the log could not make them
/// durable.
pub fn repair(store: &Mutex<Store>, server: &mut impl RepairHooks) -> io::Result<()> {
    let lock = || unpoisoned(store.lock());
    let corruption = lock().check()?;
    if lock().affects_open_log(&corruption) {
        server.hold_writes(true);
        server.roll_log()?;
    }

    let has_lost_history = corruption.iter().any(Corruption::affects_history);
    let reclaimed = lock().reclaim_directories();
    // If the directories cannot be repaired, writes continue only if no history is lost, or if the
    // open log is intact.
    let must_hold = reclaimed.is_err() && has_lost_history && !lock().can_log();
    server.hold_writes(must_hold);
    reclaimed?;

    if has_lost_history {
        // Restore the state files before the snapshot, so that after a crash during the snapshot
        // the server knows its ensemble, and that a log is lost. An error is ignored, because it
        // must not prevent the snapshot. The second attempt, at the end of this function, reports
        // it.
        let _ = lock().restore_state_files(|file| !file.declares_data_complete());
        server.record_committed();

        let state = server.wait_for_tree()?;
        let replaced = replace_history(store, server, state);
        // On a full disk, free space and try again. That closes the descriptors of deleted files,
        // so it is allowed only if a snapshot of the tree can replace those files. Otherwise the
        // descriptors are the only way to get them back.
        if replaced.as_ref().is_err_and(is_no_space) && lock().snapshot_zxid(state).is_some() {
            lock().release_space();
            replace_history(store, server, state)?;
        } else {
            replaced?;
        }
        server.record_committed();
    }

    // The epoch files declare the data complete, so they are restored only if it is.
    let mut store = lock();
    let is_complete = !store.check()?.iter().any(Corruption::affects_history);
    let is_due = |file: StateFile| is_complete || !file.declares_data_complete();
    match store.restore_state_files(is_due) {
        Err(error) if is_no_space(&error) && is_complete => {
            store.release_space();
            store.restore_state_files(is_due)
        }
        restored => restored,
    }
}

/// Replaces the lost snapshot and logs.
fn replace_history(
    store: &Mutex<Store>,
    server: &mut impl RepairHooks,
    state: TreeState,
) -> io::Result<()> {
    let mut locked = unpoisoned(store.lock());
    // A serving server replaces lost files with a new snapshot. Without a quorum that may be
    // impossible, so first copy the files back from their open descriptors.
    if !matches!(state, TreeState::Serving(_)) {
        locked.copy_back()?;
    }

    let corruption = locked.check()?;
    if corruption.iter().any(Corruption::affects_history) {
        let zxid = locked.snapshot_zxid(state);
        let zxid =
            zxid.ok_or_else(|| io::Error::other("cannot take a snapshot without a quorum"))?;
        locked.distrust_snapshot(&corruption, zxid)?;

        drop(locked);
        server.take_snapshot(state)?;
        locked = unpoisoned(store.lock());
    }

    locked.set_aside_logs(&corruption)
}

impl Store {
    /// Checks that this server may write into its directories. Creates and locks a deleted
    /// `version-2` again.
    fn reclaim_directories(&mut self) -> io::Result<()> {
        self.inventory.directories.recreate_deleted()?;
        self.inventory.directories.check_permissions()?;
        self.refuse_foreign_files()?;
        self.locks.renew(&self.disk).map_err(io::Error::other)
    }

    /// Returns whether appends are durable although the files cannot be repaired.
    fn can_log(&self) -> bool {
        self.has_intact_open_log() && self.inventory.directories.check_present().is_ok()
    }

    /// Returns the zxid of the tree if a snapshot of it would cover the lost logs.
    fn snapshot_zxid(&self, state: TreeState) -> Option<Zxid> {
        match state {
            TreeState::Serving(zxid) => Some(zxid),
            TreeState::Committed(zxid) => Some(zxid).filter(|it| Some(*it) >= self.last_synced()),
            TreeState::Uncommitted => None,
        }
    }

    fn restore_state_files(&self, is_due: impl Fn(StateFile) -> bool) -> io::Result<()> {
        for corruption in self.check()? {
            match corruption.part {
                Part::State(file) if is_due(file) => self.inventory.directories.restore(file)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Frees disk space: removes the reserve file, and closes our descriptors of deleted files,
    /// which keep their blocks allocated. Those files cannot be copied back afterwards.
    pub(super) fn release_space(&mut self) {
        let _ = self.disk.remove(&self.directories.logs().join(names::RESERVE));
        for Corruption { part, .. } in self.check().unwrap_or_default() {
            match (part, &mut self.inventory.base) {
                (Part::Log(first), _) => drop(self.inventory.logs.take_kept_file(first)),
                (Part::Snapshot(_), Some(base)) => base.kept_file = None,
                _ => {}
            }
        }
    }

    /// Returns the zxid that a snapshot must reach to cover all closed logs.
    pub fn last_synced(&self) -> Option<Zxid> {
        let logs = self.inventory.logs.needed_after(self.inventory.base_zxid());
        logs.iter().filter_map(|log| log.last).max()
    }

    /// Stops using the corrupt snapshots, before a new snapshot at `applied` replaces them.
    fn distrust_snapshot(&mut self, corruption: &[Corruption], applied: Zxid) -> io::Result<()> {
        for Corruption { path, part, .. } in corruption {
            let Part::Snapshot(zxid) = *part else { continue };
            // Neither a purge nor a learner may rely on it.
            self.verified_snapshots.retain(|(name, _), _| !path.ends_with(name));
            self.own_snapshots.retain(|(name, _)| !path.ends_with(name));
            // The new snapshot could get the same name, and would replace the corrupt file.
            if zxid == applied {
                set_aside(&self.disk, path, "corrupt")?;
            }
        }
        Ok(())
    }

    /// Takes the lost logs that the newest snapshot covers out of the history.
    fn set_aside_logs(&mut self, corruption: &[Corruption]) -> io::Result<()> {
        let covered_by = self.inventory.base_zxid();
        let directory = self.directories.logs();

        for Corruption { path, part, .. } in corruption {
            let Part::Log(log) = *part else { continue };
            let known = self.inventory.logs.find(log);
            if known.is_some_and(|it| it.is_open() || it.last > Some(covered_by)) {
                continue;
            }

            // Rename a corrupt log, because startup also reads the last log before its snapshot,
            // and would fail on it. For a deleted log, create an empty file instead. In both cases
            // the new name records the gap.
            let gap = Gap { covered_by, log };
            let aside = directory.join(gap.name());
            if self.disk.exists(path)? {
                self.disk.rename(path, &aside)?;
            } else if !self.disk.exists(&aside)? {
                self.disk.open(&aside, OpenMode::Create)?;
            }
            self.disk.sync_directory(&directory)?;

            self.inventory.gap = self.inventory.gap.max(Some(gap));
            self.inventory.corrupt.retain(|known| known.part != *part);
            self.inventory.logs.forget_through(log);
        }

        // The log that `oxkeeper.logdir` names may be among the lost files, so record a log that
        // startup needs. It must not be a log that the snapshot covers: such a log is no longer
        // checked, so its removal would go unnoticed, and then stop the next start after a crash.
        let logs = self.inventory.logs.needed_after(covered_by);
        let recorded = logs.iter().find(|log| log.last.is_some()).map(|log| log.first);
        self.log_directory()
            .record_removed_logs(recorded.map_or(LogState::None, LogState::Open))?;
        self.inventory.logs.request_logdir_update();
        Ok(())
    }
}
