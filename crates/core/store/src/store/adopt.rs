//! Replaces the history of a server by a leader's snapshot or by a restored one, through an
//! [adoption].
//!
//! Old files become `oxkeeper.aside.<name>.<label>`, with one label for each history. The purge
//! removes them only if the new history reaches at least as far (`replaced-data-is-kept`).

use crate::adoption::{self, GIVEN_UP, adopt, finish_adopting};
use crate::disk::DiskRef;
use crate::disk::atomic_file::replacement_path;
use crate::disk::state_files::StateFile;
use crate::names::{self, aside_name};
use crate::recovery::epochs::{EpochFiles, mark_as_new_member};
use crate::recovery::log_replacement;
use crate::store::{Directories, Store};
use crate::txn_log::directory::LogState;
use oxkeeper_proto::zxid::Zxid;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The label prefix for an old history that ends no later than the new one. The last zxid of the
/// new history follows the prefix. The purge may remove such files.
const REPLACED: &str = "replaced-";
/// Replaces [`REPLACED`] if the old history had a digest mismatch. The purge keeps the first and
/// the latest such history: the first is from before any repair, and may be the only right one.
const MISMATCH: &str = "mismatch-";

impl Store {
    /// Replaces the history by a leader's staged one, which must be complete and durable, with a
    /// closed log that ends with `last`. After a crash the next start finishes the replacement.
    /// Returns the new names of the old files, the oldest first.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_staged(&mut self, last: Zxid) -> io::Result<Vec<String>> {
        self.adopt_from_leader(last, REPLACED)
    }

    /// Does the same as [`Store::adopt_staged`] if the old history has a digest mismatch.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_after_mismatch(&mut self, last: Zxid) -> io::Result<Vec<String>> {
        self.adopt_from_leader(last, MISMATCH)
    }

    fn adopt_from_leader(&mut self, last: Zxid, label_prefix: &str) -> io::Result<Vec<String>> {
        let old_ends_later = adoption::history_end(&self.disk, &self.directories)? > Some(last);
        self.epochs().clear_restore_point()?;
        self.adopt(last, if old_ends_later { GIVEN_UP } else { label_prefix })
    }

    /// Does the same as [`Store::adopt_staged`] for a state that an operator has chosen. The old
    /// files stay until an operator removes them.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_restored(&mut self, last: Zxid) -> io::Result<Vec<String>> {
        // Reset `oxkeeper.epochs` first. After a crash in the other order it would name a last
        // committed transaction that the restored history lacks, and startup would report a gap.
        self.epochs().reset()?;
        let set_aside = self.adopt(last, GIVEN_UP)?;
        self.epochs().record_other_quorum(Some(false), || Ok(set_aside))
    }

    fn adopt(&mut self, last: Zxid, label_prefix: &str) -> io::Result<Vec<String>> {
        self.durable_end.withdraw();
        let set_aside = adopt(&self.disk, &self.directories, last, label_prefix)?;
        self.inventory.logs.reset(last);
        self.evidence.corrupt_snapshot = None;
        self.verified_snapshots.clear();

        // The old snapshots are set aside, and the new one was received and loaded.
        let entries = self.disk.list(&self.directories.snapshots())?.into_iter();
        self.own_snapshots = entries
            .filter(|entry| names::is_standard_snapshot_name(&entry.name))
            .map(|entry| (entry.name, entry.size))
            .collect();
        let base = self.own_snapshots.first().map(|(name, _)| name.clone());
        self.written_snapshot = base.as_deref().and_then(names::snapshot_zxid);
        self.take_inventory(base.as_deref())?;

        let newest = self.logs()?.pop().map(|(first, _)| first);
        self.log_directory().record_added_logs(LogState::closed(newest, last));
        Ok(set_aside)
    }

    /// Returns the files of replaced histories that the purge may remove: even the oldest snapshot
    /// that it retains was taken after the replacement.
    pub(crate) fn replaced_before(&self, oldest_retained: Zxid) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for directory in BTreeSet::from([self.directories.snapshots(), self.directories.logs()]) {
            for entry in self.disk.list(&directory)? {
                files.push((directory.join(&entry.name), entry.name));
            }
        }

        let mismatches: BTreeSet<_> =
            files.iter().filter_map(|(_, name)| replaced_at(name, MISMATCH)).collect();
        let is_between = |at: &_| Some(at) != mismatches.first() && Some(at) != mismatches.last();
        files.retain(|(_, name)| {
            let replaced =
                replaced_at(name, REPLACED).or(replaced_at(name, MISMATCH).filter(is_between));
            replaced.is_some_and(|(zxid, _)| zxid < oldest_retained)
        });
        Ok(files.into_iter().map(|(path, _)| path).collect())
    }
}

/// Makes a complete snapshot the only history of directories that are not open and may be corrupt.
/// Sets the old files aside like [`Store::adopt_restored`]. `snapshot` lies on the same file
/// system, and the caller holds the locks.
///
/// # Errors
/// When the disk fails. The next start continues.
pub fn replace_history(
    disk: &DiskRef,
    directories: &Directories,
    snapshot: &Path,
    zxid: Zxid,
) -> io::Result<()> {
    // The copy of a log must be set aside with the old history, or the next start would install it.
    log_replacement::finish(disk, directories)?;

    // An interrupted replacement is finished first, or its plan would be applied to our snapshot.
    // Whatever is still staged after that is left from an unfinished catch-up, and would be adopted
    // together with our snapshot.
    finish_adopting(disk, directories)?;
    adoption::remove_staged(disk, directories)?;

    // The staged snapshot must be durable before the plan is. After a power cut a plan without it
    // would be dropped as complete, and the old history would stay.
    let staged = names::staged_snapshot_name(zxid);
    disk.rename(snapshot, &directories.snapshots().join(staged))?;
    disk.sync_directory(&directories.snapshots())?;

    // `oxkeeper.epochs` is reset before the plan is written. After a crash in the other order it
    // would name a last committed transaction that the restored history lacks, and the start would
    // report a gap.
    mark_as_new_member(disk, &directories.snapshots())?;
    adopt(disk, directories, zxid, GIVEN_UP)?;
    let epochs = EpochFiles::new(disk, &directories.snapshots(), None);
    epochs.record_other_quorum(Some(false), || Ok(()))?;

    // A new member needs no state file that a failed rename has deleted.
    for file in StateFile::ALL {
        let _ = disk.remove(&replacement_path(&directories.snapshots(), file.name()));
    }
    Ok(())
}

/// Returns the zxid and the number in a name like `oxkeeper.aside.log.1.replaced-2a-2`, which give
/// the order of the replacements. The number makes the label unique, and is 1 if omitted.
fn replaced_at(name: &str, label_prefix: &str) -> Option<(Zxid, u32)> {
    let (_, label) = name.strip_prefix(names::ASIDE_PREFIX)?.rsplit_once('.')?;
    let suffix = label.strip_prefix(label_prefix)?;
    let (digits, number) = suffix.split_once('-').unwrap_or((suffix, "1"));
    Some((Zxid(i64::from_str_radix(digits, 16).ok()?), number.parse().ok()?))
}

/// Returns the name of a snapshot that a truncation sets aside.
pub(crate) fn truncated_snapshot_name(name: &str, zxid: Zxid) -> String {
    aside_name(name, &format!("{REPLACED}{zxid:x}"))
}
