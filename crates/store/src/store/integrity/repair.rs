//! The steps before and after the snapshot that replaces lost or corrupt files. None of them
//! deletes data.

use super::inventory::{Place, ancestors};
use super::{Damage, Part};
use crate::disk::OpenMode;
use crate::disk::atomic_file::write_atomically;
use crate::names::{self, Compression};
use crate::snapshot::SnapshotWriter;
use crate::store::{Store, lock};
use crate::txn_log::directory::Logs;
use oxkeeper_proto::Zxid;
use std::io;
use std::path::{Path, PathBuf};

/// The label of a log that was given up. The zxid of the snapshot that covers it follows.
const LOST: &str = ".lost-";

/// A log that is no longer in the history. Any epoch may follow any zxid, so the remaining logs
/// need not show that. The name of the log that was set aside does, also after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// The snapshot that has replaced the log.
    pub covered_by: Zxid,
    /// The zxid in the log's name.
    pub log: Zxid,
}

impl Gap {
    /// Parses the name of a log that a repair has set aside.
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
        self.ensure_directories(&self.inventory.places.keys().collect::<Vec<_>>())?;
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

    /// Creates the `version-2` directories that were removed, and their removed ancestors.
    fn ensure_directories(&self, paths: &[&PathBuf]) -> io::Result<()> {
        // All are checked first, because they may share an ancestor that is created here.
        let removed = paths.iter().map(|path| self.removed_directories(path));
        for directory in removed.collect::<io::Result<Vec<_>>>()?.concat() {
            self.disk.create_directories(directory)?;
            self.disk.sync_directory(ancestors(directory).nth(1).unwrap_or(directory))?;
        }
        Ok(())
    }

    /// Returns the removed part of a path from the top down. Fails unless the rest is on the
    /// original file system.
    fn removed_directories<'a>(&self, path: &'a Path) -> io::Result<Vec<&'a Path>> {
        let (known, mut removed) = (&self.inventory.places[path], Vec::new());
        for (directory, original) in ancestors(path).zip(&known.ancestors) {
            if !self.disk.exists(directory)? {
                removed.insert(0, directory);
                continue;
            }
            // An unmounted volume leaves an empty mount point, whose files the next mount hides.
            // A directory that was created since cannot be that mount point.
            let found = self.disk.identity(directory)?;
            let is_new = found.created > Some(known.noted_at);
            if found.device == known.directory.device
                && (removed.is_empty() || is_new || Some(found) == *original)
            {
                return Ok(removed);
            }
            break;
        }
        let parent = path.parent().unwrap_or(path).display();
        Err(io::Error::other(format!("{parent} was removed or unmounted")))
    }

    /// Frees the reserve, and the removed files that only our descriptors keep. These cannot be
    /// copied back afterwards.
    pub fn release_space(&mut self) {
        let _ = self.disk.remove(&self.directories.logs().join(names::RESERVE));
        for Damage { part, .. } in self.check().unwrap_or_default() {
            match (part, &mut self.inventory.base) {
                (Part::Log(first), _) => drop(self.index.take_kept(first)),
                (Part::Snapshot(_), Some(base)) => base.kept = None,
                _ => {}
            }
        }
    }

    /// Begins a snapshot that no start loads and no purge removes.
    ///
    /// # Errors
    /// The original file system is gone, or cannot be written.
    pub fn rescue_writer(&self, zxid: Zxid) -> io::Result<SnapshotWriter> {
        let (directory, plain) = (self.directories.snapshots(), Compression::None);
        self.ensure_directories(&[&directory])?;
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

    /// Takes the corrupt logs out of the history, and restores the epoch files. If the history was
    /// damaged, a snapshot must have been written since: an epoch vouches for the history.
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
        // The recorded log may be among the lost files. One that the snapshot covers must not take
        // its place: its removal would go unnoticed, and stop a start after a crash.
        let logs = self.index.needed(covered_by);
        let recorded = logs.iter().find(|log| log.last.is_some()).map(|log| log.first);
        self.log_directory().retract(recorded.map_or(Logs::None, Logs::Open))?;
        self.index.request_record();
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
