//! The steps before and after the snapshot that replaces lost or corrupt files. None of them
//! deletes a file.

use super::{Damage, Part};
use crate::disk::{Entry, OpenMode};
use crate::log_directory::Logs;
use crate::names;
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
        for (path, (device, parent_identity)) in &self.inventory.devices {
            let parent = path.parent().unwrap_or(path);
            let exists = self.disk.exists(path)?;
            // An unmounted volume leaves an empty mount point, whose files the next mount hides.
            let is_original = match exists {
                true => self.disk.identity(path)?.device == *device,
                false => (self.disk.identity(parent))
                    .is_ok_and(|found| found == *parent_identity && found.device == *device),
            };
            if !is_original {
                let parent = parent.display();
                return Err(io::Error::other(format!("{parent} was removed or unmounted")));
            }
            if !exists {
                self.disk.create_directories(path)?;
                self.disk.sync_directory(parent)?;
            }
        }
        self.refuse_later_files()?;
        self.refuse_files(|path, entry| self.is_copied_in(path, entry))?;
        for path in self.inventory.devices.keys() {
            if !self.disk.exists(&path.join(names::LOCK))? {
                self.locks.push(lock(&self.disk, path).map_err(io::Error::other)?);
            }
            // The process would exit if it could not create the next log.
            let probe = path.join(format!("{}probe", names::TEMPORARY_PREFIX));
            self.disk.open(&probe, OpenMode::Create)?;
            self.disk.remove(&probe)?;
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

    /// Returns whether somebody else has created this log or snapshot. A restored backup has names
    /// that we have used, so only the time of creation tells.
    fn is_copied_in(&self, path: &Path, Entry { name, size, .. }: &Entry) -> bool {
        let Some(base) = &self.inventory.base else { return false };
        if *size == 0 || !(names::is_plain_log(name) || names::is_plain_snapshot(name)) {
            return false;
        }
        let Ok(found) = self.disk.identity(path) else { return false };
        let is_ours = || match names::log_zxid(name) {
            Some(log) => self.index.find(log).map_or(self.index.may_own(log), |known| {
                known.identity.is_some_and(|known| known.created == found.created)
            }),
            None => names::snapshot_zxid(name)
                .is_some_and(|zxid| self.inventory.later_snapshots().contains(&zxid)),
        };
        found.created > Some(base.noted_at) && !is_ours()
    }

    fn refuse_files(&self, is_foreign: impl Fn(&Path, &Entry) -> bool) -> io::Result<()> {
        for directory in self.inventory.devices.keys() {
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

    /// Takes the damaged logs out of the history, and restores the epoch files. A snapshot must
    /// have been written since the damage was found: an epoch vouches for the history.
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
