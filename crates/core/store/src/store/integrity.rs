//! Checks whether the files of a running server can rebuild its state.
//!
//! [`Store::check`] opens only the files that a start needs, by name, and reads a few bytes of
//! each. [`verify`] also verifies their checksums. [`repair()`] writes lost files again.
//!
//! A file is intact if the original directory, wherever it is now, contains it complete under its
//! name. After a permission error, or while a network file system is unreachable, its state is
//! unknown, and nothing is repaired.

mod copy_back;
mod foreign;
mod gap;
mod inventory;
mod repair;
mod rescue;
mod verify;

pub use gap::Gap;
pub(crate) use inventory::Inventory;
pub use repair::{RepairHooks, TreeState, repair};
pub use rescue::find_rescue_snapshots;
pub use verify::{verify, verify_closed};

use crate::disk::state_files::StateFile;
use crate::disk::{
    DirectoryWarning, is_missing, is_out_of_resources, is_permission_denied, is_unreachable,
};
use crate::names;
use crate::store::Store;
use crate::txn_log::known::KnownLog;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use std::path::PathBuf;
use std::{fmt, io};

/// A file that a start needs and could not use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// The file or directory.
    pub path: PathBuf,
    /// What is wrong with it.
    pub defect: Defect,
    part: Part,
}

impl Corruption {
    /// Returns whether transactions may be lost with the file. A state file holds none.
    pub fn affects_history(&self) -> bool {
        !matches!(self.part, Part::State(_))
    }
}

/// The role of a file that startup needs. For a snapshot or log, the field is the zxid in its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Directory,
    Snapshot(Zxid),
    Log(Zxid),
    State(StateFile),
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
    /// Interprets the outcome of comparing a file with what we know of it. Returns `None` if the
    /// file is intact, or if a permission error leaves that unknown. Fails if the process is out of
    /// descriptors or memory, or the file system is unreachable.
    fn of(is_intact: io::Result<bool>) -> io::Result<Option<Self>> {
        match is_intact {
            Ok(is_intact) => Ok((!is_intact).then_some(Self::Changed)),
            Err(error) if is_out_of_resources(&error) || is_unreachable(&error) => Err(error),
            Err(error) if is_permission_denied(&error) => Ok(None),
            Err(error) if is_missing(&error) => Ok(Some(Self::Missing)),
            Err(error) => Ok(Some(Self::Invalid(error.to_string()))),
        }
    }
}

fn leaves_state_unknown(error: &io::Error) -> bool {
    is_permission_denied(error) || is_unreachable(error)
}

impl fmt::Display for Corruption {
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
    pub fn check(&self) -> io::Result<Vec<Corruption>> {
        let mut found = Vec::new();
        for (part, path, is_intact) in self.inventory.needed_files() {
            let defect = self.defect(part, is_intact)?;
            found.extend(defect.map(|defect| Corruption { path, defect, part }));
        }

        unpoisoned(self.inventory.last_found.lock()).clone_from(&found);
        found.extend_from_slice(&self.inventory.corrupt);
        Ok(found)
    }

    /// Works like [`Defect::of`]. If the file's state is unknown, returns what the previous check
    /// found for it, so that the error does not hide a loss that is already known.
    fn defect(&self, part: Part, is_intact: io::Result<bool>) -> io::Result<Option<Defect>> {
        if !is_intact.as_ref().is_err_and(leaves_state_unknown) {
            return Defect::of(is_intact);
        }
        let earlier = unpoisoned(self.inventory.last_found.lock());
        Ok(earlier.iter().find(|it| it.part == part).map(|it| it.defect.clone()))
    }

    /// Returns a directory that was moved, or a directory or needed file that cannot be accessed.
    pub fn warning(&self) -> Option<DirectoryWarning> {
        self.inventory.directories.warning().or_else(|| {
            self.inventory.needed_files().into_iter().find_map(|(_, path, is_intact)| {
                let error = is_intact.err().filter(leaves_state_unknown)?;
                Some(DirectoryWarning::of_error(path, &error))
            })
        })
    }

    /// Fails if permissions keep this process from reading or replacing its history.
    pub fn check_permissions(&self) -> io::Result<()> {
        self.inventory.directories.check_permissions()?;
        let files = self.inventory.needed_files().into_iter();
        let mut history = files.filter(|(part, ..)| !matches!(part, Part::State(_)));
        history
            .find_map(|(.., is_intact)| is_intact.err().filter(is_permission_denied))
            .map_or(Ok(()), Err)
    }

    /// Returns whether a log is open for appending, and is not known to be lost.
    pub fn has_intact_open_log(&self) -> bool {
        self.inventory.logs.newest().is_some_and(|log| {
            log.is_open() && self.log_defect(&log).is_ok_and(|defect| defect.is_none())
        })
    }

    /// Returns whether this corruption includes the log that is open for appending.
    fn affects_open_log(&self, corruption: &[Corruption]) -> bool {
        let open = self.inventory.logs.newest().filter(KnownLog::is_open);
        open.is_some_and(|log| corruption.iter().any(|it| it.part == Part::Log(log.first)))
    }

    /// Returns the first zxid of a log that a start would need, and that was removed or changed
    /// after this process wrote or found it.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn lost_log(&self) -> io::Result<Option<Zxid>> {
        let base = match &self.inventory.base {
            Some(base) if self.disk.exists(&base.path).unwrap_or(true) => base.zxid,
            // A start would fall back to an older snapshot, and need more logs.
            _ => self.newest_snapshot_file(|_| true)?.map_or(Zxid::ZERO, |(zxid, _)| zxid),
        };

        for log in self.inventory.logs.needed_after(base) {
            if let Some(Defect::Missing | Defect::Changed) = self.log_defect(&log)? {
                return Ok(Some(log.first));
            }
        }
        Ok(self.inventory.gap_after(base))
    }

    fn log_defect(&self, log: &KnownLog) -> io::Result<Option<Defect>> {
        self.defect(Part::Log(log.first), log.is_intact(&self.disk, &self.log_path(log.first)))
    }

    pub(crate) fn log_path(&self, first: Zxid) -> PathBuf {
        self.directories.logs().join(names::log_name(first))
    }
}
