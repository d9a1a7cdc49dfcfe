//! Removes snapshots and logs that are no longer needed (`autopurge`). The caller decides when.
//!
//! [`oldest_retained`] and [`obsolete_logs`] are the rule. The purge tool and backups apply it too,
//! without a [`Store`].

use crate::disk::{DiskRef, Entry, is_temporary, is_unreachable, list_by_zxid};
use crate::names;
use crate::snapshot;
use crate::store::Store;
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::{Path, PathBuf};

/// The fewest snapshots that are retained, as in Java.
pub const MIN_RETAINED: usize = 3;

/// A snapshot that was not verified yet.
pub struct UnverifiedSnapshot {
    /// Where it is.
    pub path: PathBuf,
    /// Its file name and length, under which the store records the result.
    key: (String, u64),
}

/// The files that a purge removes.
#[derive(Default)]
pub struct ObsoleteFiles {
    /// The files, in the order in which to remove them.
    pub files: Vec<PathBuf>,
    /// The verified snapshot that makes them obsolete.
    retained: PathBuf,
}

/// Returns the zxid of the oldest snapshot that a purge retains; `None` if no snapshot is intact.
/// All snapshots before that zxid are obsolete. Only intact snapshots with standard names count
/// towards `retain`.
///
/// # Errors
/// The first error of `is_intact`.
pub fn oldest_retained<'a, File: 'a, E>(
    newest_first: impl Iterator<Item = &'a (Zxid, File)>,
    name_of: fn(&File) -> &str,
    retain: usize,
    mut is_intact: impl FnMut(&File) -> Result<bool, E>,
) -> Result<Option<Zxid>, E> {
    let mut retained = Vec::new();
    for (zxid, file) in newest_first {
        if retained.len() == retain {
            break;
        }
        if names::is_standard_snapshot_name(name_of(file)) && is_intact(file)? {
            retained.push(*zxid);
        }
    }
    Ok(retained.last().copied())
}

/// Returns the logs that only snapshots before `oldest_retained` need, oldest first.
///
/// # Errors
/// When the directory cannot be read.
pub fn obsolete_logs(
    disk: &DiskRef,
    directory: &Path,
    oldest_retained: Zxid,
) -> io::Result<Vec<PathBuf>> {
    let mut logs = list_by_zxid(disk, directory, names::log_zxid)?;

    // The newest log that begins at or before the snapshot may contain transactions after it.
    let needed = logs.iter().map(|(zxid, _)| *zxid).filter(|zxid| *zxid <= oldest_retained).max();
    logs.retain(|(zxid, _)| *zxid < oldest_retained && Some(*zxid) != needed);
    Ok(logs.iter().map(|(_, name)| directory.join(name)).collect())
}

impl Store {
    /// Notes that a snapshot is intact, because it was just written and read back.
    pub fn mark_verified(&mut self, file: &snapshot::SnapshotFile) {
        self.verified_snapshots.insert((file.name.clone(), file.size_bytes), Some(true));
        self.own_snapshots.insert((file.name.clone(), file.size_bytes));
        self.written_snapshot = Some(file.zxid);
        self.set_base_snapshot(&file.name);
    }

    /// Returns the next snapshot that [`Store::purge`] would have to verify. Verification is slow,
    /// so the caller can do it without holding the store's lock, and then pass the result to
    /// [`Store::record_verification`].
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn next_unverified_snapshot(
        &mut self,
        retain: usize,
    ) -> io::Result<Option<UnverifiedSnapshot>> {
        let found = self.snapshots()?;
        Ok(self.oldest_retained(&found, retain).err())
    }

    /// Notes the outcome of verifying a snapshot that [`Store::next_unverified_snapshot`] has
    /// returned.
    pub fn record_verification(&mut self, unverified: UnverifiedSnapshot, outcome: io::Result<()>) {
        if let Err(error) = &outcome {
            log::warn!("invalid snapshot {}: {error}", unverified.path.display());
        }
        let is_unknown = outcome.as_ref().is_err_and(|it| is_temporary(it) || is_unreachable(it));
        self.verified_snapshots.insert(unverified.key, (!is_unknown).then_some(outcome.is_ok()));
    }

    /// Returns all snapshots, the newest first.
    fn snapshots(&mut self) -> io::Result<Vec<(Zxid, Entry)>> {
        let entries = self.disk.list(&self.directories.snapshots())?;
        self.verified_snapshots.retain(|(name, size), _| {
            entries.iter().any(|entry| entry.name == *name && entry.size == *size)
        });

        let mut found: Vec<(Zxid, Entry)> = entries
            .into_iter()
            .filter_map(|entry| Some((names::snapshot_zxid(&entry.name)?, entry)))
            .collect();
        found.sort_by_key(|(zxid, entry)| (std::cmp::Reverse(*zxid), entry.name.clone()));
        Ok(found)
    }

    /// Returns the zxid of the oldest snapshot that the purge retains. `found` lists the snapshots,
    /// the newest first. The error is a snapshot that must be verified before that can be decided.
    fn oldest_retained(
        &self,
        found: &[(Zxid, Entry)],
        retain: usize,
    ) -> Result<Option<Zxid>, UnverifiedSnapshot> {
        let is_intact = |entry: &Entry| {
            let key = (entry.name.clone(), entry.size);
            match self.verified_snapshots.get(&key) {
                // A corrupt or unreadable snapshot does not count towards `retain`.
                Some(outcome) => Ok(*outcome == Some(true)),
                None => Err(UnverifiedSnapshot {
                    path: self.directories.snapshots().join(&entry.name),
                    key,
                }),
            }
        };

        oldest_retained(found.iter(), |entry| &entry.name, retain.max(MIN_RETAINED), is_intact)
    }

    /// Removes all but the newest `retain` snapshots (at least three), and the logs that only older
    /// ones need. Returns the removed files. Only intact snapshots count towards `retain`. A
    /// corrupt one is kept if it is newer than the oldest retained snapshot. Files that were set
    /// aside for a leader's snapshot are removed once every retained snapshot is newer than that
    /// replacement.
    pub fn purge(&mut self, retain: usize) -> io::Result<Vec<PathBuf>> {
        let obsolete = self.obsolete(retain)?;
        for path in &obsolete.files {
            self.remove_obsolete(&obsolete, path)?;
        }
        Ok(obsolete.files)
    }

    /// Returns the files that [`Store::purge`] would remove. To avoid a long lock, remove them one
    /// at a time with [`Store::remove_obsolete`].
    pub fn obsolete(&mut self, retain: usize) -> io::Result<ObsoleteFiles> {
        while let Some(unverified) = self.next_unverified_snapshot(retain)? {
            let outcome =
                snapshot::read_back(&self.disk, &unverified.path, &mut || Ok(())).map(drop);
            self.record_verification(unverified, outcome);
        }

        let snapshots = self.directories.snapshots();
        let found = self.snapshots()?;
        let oldest_retained = self.oldest_retained(&found, retain);
        // Forget the verifications that a temporary error has prevented, so that the next purge
        // repeats them.
        self.verified_snapshots.retain(|_, is_intact| is_intact.is_some());
        let Ok(Some(oldest_retained)) = oldest_retained else {
            return Ok(ObsoleteFiles::default());
        };

        let is_verified = |entry: &Entry| {
            self.verified_snapshots.get(&(entry.name.clone(), entry.size)) == Some(&Some(true))
        };
        let retained = found
            .iter()
            .find(|(zxid, entry)| *zxid == oldest_retained && is_verified(entry))
            .map(|(_, entry)| snapshots.join(&entry.name))
            .expect("read-back-before-purge: the oldest retained snapshot was verified");

        // Snapshots go before logs, and both oldest first. If the process exits in between, no
        // snapshot is left without the logs after it. One fsync at the end is enough: whatever a
        // power cut brings back is older than the retained snapshots, from which a start begins.
        let mut files = Vec::new();
        for (_, entry) in found.iter().rev().filter(|(zxid, _)| *zxid < oldest_retained) {
            files.push(snapshots.join(&entry.name));
        }
        files.extend(obsolete_logs(&self.disk, &self.directories.logs(), oldest_retained)?);
        files.extend(self.replaced_before(oldest_retained)?);

        self.own_snapshots.retain(|(name, _)| names::snapshot_zxid(name) >= Some(oldest_retained));
        Ok(ObsoleteFiles { files, retained })
    }

    /// Removes one of the obsolete files. After the last one, makes the removals durable.
    ///
    /// # Errors
    /// When the disk fails, or the history was truncated or replaced since the files were listed.
    pub fn remove_obsolete(&mut self, obsolete: &ObsoleteFiles, path: &Path) -> io::Result<()> {
        if !self.disk.exists(&obsolete.retained)? {
            let retained = obsolete.retained.display();
            return Err(io::Error::other(format!("the retained snapshot {retained} is missing")));
        }

        self.disk.remove(path)?;
        self.inventory.snapshots.remove(path);
        if obsolete.files.last().is_some_and(|last| last == path) {
            self.disk.sync_directory(&self.directories.snapshots())?;
            self.disk.sync_directory(&self.directories.logs())?;
        }
        Ok(())
    }
}
