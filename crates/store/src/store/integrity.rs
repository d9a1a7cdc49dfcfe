//! Checks whether the files of a running server can rebuild its state.
//!
//! [`Store::check`] opens only the files that a start needs, by name, and reads a few bytes of
//! each. [`verify`] also verifies their checksums. [`Store::prepare_repair`] and
//! [`Store::finish_repair`] surround the snapshot that replaces lost files.

mod copy_back;
mod foreign;
mod inventory;
mod repair;
mod verify;

pub(crate) use inventory::Inventory;
pub use repair::Gap;
pub use verify::{verify, verify_unopened};

use crate::names;
use crate::store::Store;
use crate::txn_log::known::KnownLog;
use oxkeeper_proto::Zxid;
use rustix::io::Errno;
use std::path::PathBuf;
use std::{fmt, io};

/// A file that a start needs and could not use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file or directory.
    pub path: PathBuf,
    /// What is wrong with it.
    pub defect: Defect,
    part: Part,
}

impl Damage {
    /// Returns whether transactions may be lost with the file. An epoch file holds none.
    pub fn affects_history(&self) -> bool {
        self.part != Part::Epoch
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Directory,
    Snapshot(Zxid),
    Log(Zxid),
    Epoch,
}

/// What is wrong with a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Defect {
    /// It does not exist.
    Missing,
    /// It is truncated, overwritten or replaced.
    Changed,
    /// It cannot be read or fails verification, for this reason.
    Invalid(String),
}

impl Defect {
    /// Interprets the outcome of comparing a file with what we know of it.
    fn of(is_intact: io::Result<bool>) -> io::Result<Option<Self>> {
        let error = match is_intact {
            Ok(is_intact) => return Ok((!is_intact).then_some(Self::Changed)),
            Err(error) => error,
        };
        match Errno::from_io_error(&error) {
            // A lack of resources says nothing about the file.
            Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Err(error),
            _ if error.kind() == io::ErrorKind::NotFound => Ok(Some(Self::Missing)),
            _ => Ok(Some(Self::Invalid(error.to_string()))),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match &self.defect {
            Defect::Missing => write!(f, "{path} is missing"),
            Defect::Changed => write!(f, "{path} was truncated, overwritten or replaced"),
            Defect::Invalid(reason) => write!(f, "{path} cannot be loaded ({reason})"),
        }
    }
}

impl Store {
    /// Returns the needed files that are not as this process wrote or loaded them, and those that
    /// the last [`verify`] rejected.
    ///
    /// # Errors
    /// The process is out of descriptors or memory, so the state of the files is unknown.
    pub fn check(&self) -> io::Result<Vec<Damage>> {
        let mut found = Vec::new();
        let mut note = |part, path, defect: Option<Defect>| {
            found.extend(defect.map(|defect| Damage { path, defect, part }));
        };
        for path in self.inventory.places.keys() {
            let exists = self.disk.identity(path).map(|_| true);
            note(Part::Directory, path.clone(), Defect::of(exists)?);
        }
        for log in self.index.needed(self.inventory.base_zxid()) {
            note(Part::Log(log.first), self.log_path(log.first), self.log_defect(&log)?);
        }
        if let Some(base) = &self.inventory.base {
            let defect = Defect::of(base.is_intact(&self.disk))?;
            note(Part::Snapshot(base.zxid), base.path.clone(), defect);
        }
        for (path, is_intact) in self.epochs().compare() {
            note(Part::Epoch, path, Defect::of(is_intact)?);
        }
        found.extend_from_slice(&self.inventory.corrupt);
        Ok(found)
    }

    /// Returns whether a log is open for appending, and is still the file that has its name.
    pub fn has_intact_open_log(&self) -> bool {
        self.index.newest().is_some_and(|log| {
            log.is_open() && self.log_defect(&log).is_ok_and(|defect| defect.is_none())
        })
    }

    /// Returns whether this damage includes the log that is open for appending.
    pub fn affects_open_log(&self, damage: &[Damage]) -> bool {
        let open = self.index.newest().filter(KnownLog::is_open);
        open.is_some_and(|log| damage.iter().any(|it| it.part == Part::Log(log.first)))
    }

    /// Returns the first zxid of a log that a start would need, and that was removed or changed
    /// after this process wrote or found it.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn lost_log(&self) -> io::Result<Option<Zxid>> {
        let base = match &self.inventory.base {
            Some(base) if self.disk.exists(&base.path)? => base.zxid,
            // A start would fall back to an older snapshot, and need more logs.
            _ => self.newest_snapshot_file(|_| true)?.map_or(Zxid::ZERO, |(zxid, _)| zxid),
        };
        for log in self.index.needed(base) {
            if let Some(Defect::Missing | Defect::Changed) = self.log_defect(&log)? {
                return Ok(Some(log.first));
            }
        }
        Ok(self.inventory.gap_after(base))
    }

    fn log_defect(&self, log: &KnownLog) -> io::Result<Option<Defect>> {
        Defect::of(log.is_intact(&self.disk, &self.log_path(log.first)))
    }

    pub(crate) fn log_path(&self, first: Zxid) -> PathBuf {
        self.directories.logs().join(names::log_name(first))
    }
}
