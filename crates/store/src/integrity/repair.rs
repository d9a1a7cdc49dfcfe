//! The steps before and after the snapshot that replaces lost or corrupt files. None of them
//! deletes a file.

use super::inventory::Place;
use super::{Damage, Part};
use crate::atomic_file::write_atomically;
use crate::disk::{Entry, OpenMode};
use crate::log_directory::Logs;
use crate::names::{self, Compression};
use crate::snapshot::SnapshotWriter;
use crate::store::{Store, lock};
use oxkeeper_proto::Zxid;
use std::io;
use std::path::Path;

/// The label of a log that was given up. The zxid of the snapshot that covers it follows.
const LOST: &str = ".lost-";

/// A log that is no longer in the history. Any epoch may follow any zxid, so the remaining logs
/// need not show that. The name of the log that was set aside does, also after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Gap {
    pub covered_by: Zxid,
    pub log: Zxid,
}

impl Gap {
    pub fn parse(name: &str) -> Option<Self> {
        let (log, zxid) = name.strip_prefix(names::ASIDE_PREFIX)?.split_once(LOST)?;
        let covered_by = Zxid(i64::from_str_radix(zxid, 16).ok()?);
        Some(Self { covered_by, log: names::log_zxid(log)? })
    }

    fn name(self) -> String {
        format!("{}{}{LOST}{:x}", names::ASIDE_PREFIX, names::log_name(self.log), self.covered_by)
    }
}

impl Store {
    /// Checks that this server may write into its directories. Creates and locks them again if
    /// they were removed.
    ///
    /// # Errors
    /// They are on another file system now, hold somebody else's files, or cannot be written.
    pub fn reclaim_directories(&mut self) -> io::Result<()> {
        self.inventory.places.keys().try_for_each(|path| self.ensure_directory(path))?;
        self.refuse_later_files()?;
        self.refuse_restored_files()?;
        for (path, place) in &mut self.inventory.places {
            if Place::of(&self.disk, path)?.lock != place.lock {
                self.locks.push(lock(&self.disk, path).map_err(io::Error::other)?);
            }
            *place = Place::of(&self.disk, path)?;
            // The process would exit if it could not create the next log.
            let probe = path.join(format!("{}probe", names::TEMPORARY_PREFIX));
            self.disk.open(&probe, OpenMode::Create)?;
            self.disk.remove(&probe)?;
        }
        Ok(())
    }

    /// Fails unless a `version-2` directory is on its original file system. Creates a removed one.
    fn ensure_directory(&self, path: &Path) -> io::Result<()> {
        let (known, parent) = (self.inventory.places[path], path.parent().unwrap_or(path));
        let exists = self.disk.exists(path)?;
        // An unmounted volume leaves an empty mount point, whose files the next mount hides.
        let is_original = match exists {
            true => self.disk.identity(path)?.device == known.directory.device,
            false => (self.disk.identity(parent))
                .is_ok_and(|found| found == known.parent && found.device == known.directory.device),
        };
        if !is_original {
            let parent = parent.display();
            return Err(io::Error::other(format!("{parent} was removed or unmounted")));
        }
        if !exists {
            self.disk.create_directories(path)?;
            self.disk.sync_directory(parent)?;
        }
        Ok(())
    }

    fn is_replaced(&self, directory: &Path) -> bool {
        let known = self.inventory.places[directory].directory;
        self.disk.identity(directory).is_ok_and(|found| found != known)
    }

    /// Returns whether a directory with another history has taken the place of the snapshots'.
    pub fn is_displaced(&self) -> bool {
        self.is_replaced(&self.directories.snapshots())
            && self.check().is_ok_and(|damage| !damage.is_empty())
            && self.refuse_restored_files().is_err()
    }

    /// Begins a snapshot that no start loads and no purge removes.
    ///
    /// # Errors
    /// The original file system is gone, or cannot be written.
    pub fn rescue_writer(&self, zxid: Zxid) -> io::Result<SnapshotWriter> {
        let (directory, plain) = (self.directories.snapshots(), Compression::None);
        self.ensure_directory(&directory)?;
        let name = format!("{}{}", names::RESCUE_PREFIX, names::snapshot_name(zxid, plain));
        SnapshotWriter::create_as(&self.disk, &directory, zxid, name, plain)
    }

    /// Writes a member's `myid` again if it is missing.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn restore_my_id(&self, id: i64) -> io::Result<()> {
        let data = &self.directories.data;
        if !self.disk.exists(&data.join("myid"))? {
            write_atomically(&self.disk, data, "myid", format!("{id}\n").as_bytes())?;
            log::warn!("Restored the removed file {}/myid", data.display());
        }
        Ok(())
    }

    /// Fails if a start would continue our history with a file that we do not know.
    pub(super) fn refuse_later_files(&self) -> io::Result<()> {
        let is_later = |zxid: &Zxid| *zxid > self.inventory.base_zxid();
        self.refuse_files(|_, Entry { name, .. }| {
            let snapshot = names::snapshot_zxid(name).filter(is_later);
            snapshot.is_some_and(|zxid| !self.inventory.later_snapshots().contains(&zxid))
                || names::log_zxid(name).filter(is_later).is_some_and(|it| !self.index.may_own(it))
        })
    }

    /// Fails if a start would read a log or snapshot that somebody else has put there. A restored
    /// backup has names that we have used, so only the identity of a file tells.
    fn refuse_restored_files(&self) -> io::Result<()> {
        let Some(base) = &self.inventory.base else { return Ok(()) };
        let loaded = self.newest_snapshot_file(|_| true).ok().flatten().map(|(zxid, _)| zxid);
        let logs = self.logs()?.into_iter().map(|(first, _)| first);
        let first_read = logs.filter(|first| Some(*first) <= loaded).max();
        self.refuse_files(|path, Entry { name, size, .. }| {
            let known = match (names::log_zxid(name), names::snapshot_zxid(name)) {
                (Some(log), _) if names::is_plain_log(name) && Some(log) >= first_read => {
                    match self.index.find(log) {
                        None if self.index.may_own(log) => return false,
                        known => known.and_then(|known| known.identity),
                    }
                }
                _ if path == base.path => base.identity,
                // Later ones are ours or refused, and the base has another name once compressed.
                (_, Some(zxid)) if zxid >= base.zxid => return false,
                (_, zxid) if names::is_plain_snapshot(name) && zxid >= loaded => None,
                _ => return false,
            };
            let is_moved_in = path.parent().is_some_and(|directory| self.is_replaced(directory));
            *size > 0
                && self.disk.identity(path).is_ok_and(|found| match known {
                    _ if is_moved_in => known != Some(found),
                    Some(known) => known.created != found.created,
                    None => found.created > Some(base.noted_at),
                })
        })
    }

    fn refuse_files(&self, is_foreign: impl Fn(&Path, &Entry) -> bool) -> io::Result<()> {
        for directory in self.inventory.places.keys() {
            for entry in self.disk.list(directory)? {
                let path = directory.join(&entry.name);
                if is_foreign(&path, &entry) {
                    let path = path.display();
                    return Err(io::Error::other(format!("this server did not write {path}")));
                }
            }
        }
        Ok(())
    }

    /// Returns the zxid that a snapshot must reach to cover all closed logs.
    pub fn last_synced(&self) -> Option<Zxid> {
        let logs = self.index.needed(self.inventory.base_zxid());
        logs.iter().filter_map(|log| log.last).max()
    }

    /// Prepares for a snapshot of a tree that has reached `applied`.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn prepare_repair(&mut self, damage: &[Damage], applied: Zxid) -> io::Result<()> {
        for Damage { path, part, .. } in damage {
            let Part::Snapshot(zxid) = *part else { continue };
            // Neither a purge nor a learner may rely on it.
            self.read_back.retain(|(name, _), _| !path.ends_with(name));
            self.own.retain(|(name, _)| !path.ends_with(name));
            // The new snapshot could get its name.
            if zxid == applied {
                self.set_aside_corrupt(path)?;
            }
        }
        Ok(())
    }

    /// Takes the damaged logs out of the history, and restores the epoch files. If the history
    /// was damaged, a snapshot must have been written since: an epoch vouches for the history.
    ///
    /// # Errors
    /// When the disk fails. The call can be repeated.
    pub fn finish_repair(&mut self, damage: &[Damage]) -> io::Result<()> {
        let (covered_by, directory) = (self.inventory.base_zxid(), self.directories.logs());
        for Damage { path, part, .. } in damage {
            let Part::Log(log) = *part else { continue };
            if self.index.find(log).is_some_and(|it| it.is_open() || it.last > Some(covered_by)) {
                continue;
            }
            // A start reads the last log before its snapshot, and would fail on a corrupt one.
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
            self.index.forget_through(log);
        }
        // The recorded log may be among the lost files. One that is set aside counts as present.
        let logs = self.index.needed(covered_by);
        let synced = logs.iter().find(|log| log.last.is_some()).map(|log| log.first);
        let present = self.log_directory().logs()?.into_iter().rfind(|log| *log <= covered_by);
        let recorded = synced.or(present).or(self.inventory.gap.map(|gap| gap.log));
        self.log_directory().retract(recorded.map_or(Logs::None, Logs::Open))?;
        self.epochs().restore(|path| self.set_aside_corrupt(path))
    }

    fn set_aside_corrupt(&self, path: &Path) -> io::Result<()> {
        let name = path.file_name().unwrap_or_default().display();
        let mut copies = 0;
        while self.disk.exists(path)? {
            copies += 1;
            let aside = format!("{}{name}.corrupt-{copies}", names::ASIDE_PREFIX);
            if !self.disk.exists(&path.with_file_name(&aside))? {
                self.disk.rename(path, &path.with_file_name(aside))?;
            }
        }
        Ok(())
    }
}
