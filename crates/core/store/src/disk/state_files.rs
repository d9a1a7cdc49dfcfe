//! The *state files*: the small files that a server needs at startup besides a snapshot and its
//! logs. A running server remembers their content, so that it can restore them if they are lost.

use super::Directories;
use super::stored::checked_text;
use crate::names;
use std::path::PathBuf;

/// A small file whose content a running server remembers. A repair restores the files in the order
/// of these variants. The module `names` describes each file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StateFile {
    Members,
    MyId,
    LogDirectory,
    EpochRecord,
    AcceptedEpoch,
    CurrentEpoch,
}

/// How a state file compares with what the server remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The file is unchanged, or differs in a way that needs no repair.
    Usable,
    /// The file is empty, truncated or unparsable. A repair replaces it.
    Corrupt,
    /// Somebody has written something else, perhaps on purpose. It is never overwritten.
    Foreign,
}

impl StateFile {
    pub(crate) const ALL: [Self; 6] = [
        Self::Members,
        Self::MyId,
        Self::LogDirectory,
        Self::EpochRecord,
        Self::AcceptedEpoch,
        Self::CurrentEpoch,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Members => names::MEMBERS,
            Self::MyId => names::MY_ID,
            Self::LogDirectory => names::LOG_DIRECTORY,
            Self::EpochRecord => names::EPOCH_RECORD,
            Self::AcceptedEpoch => names::ACCEPTED_EPOCH,
            Self::CurrentEpoch => names::CURRENT_EPOCH,
        }
    }

    pub(crate) fn directory(self, directories: &Directories) -> PathBuf {
        if self == Self::MyId { directories.data.clone() } else { directories.snapshots() }
    }

    pub(crate) fn path(self, directories: &Directories) -> PathBuf {
        self.directory(directories).join(self.name())
    }

    /// Whether a standalone server needs the file too, and not only an ensemble member.
    pub(crate) fn is_needed_standalone(self) -> bool {
        matches!(self, Self::LogDirectory | Self::EpochRecord)
    }

    /// Whether startup takes the existence of this file as a sign that the snapshot and logs beside
    /// it are complete. A repair must therefore restore such a file only after the snapshot and
    /// logs.
    pub(crate) fn declares_data_complete(self) -> bool {
        matches!(self, Self::AcceptedEpoch | Self::CurrentEpoch)
    }

    /// Whether the file ends with a checksum that the store can verify.
    pub(crate) fn has_checksum(self) -> bool {
        matches!(self, Self::LogDirectory | Self::EpochRecord)
    }

    /// Compares the content `found` on the disk with the `remembered` one. In a file without a
    /// checksum, a final newline is ignored.
    pub(crate) fn compare(self, remembered: &[u8], found: &[u8]) -> Content {
        if self.has_checksum() {
            // Another valid record may belong to a backup that an operator is copying in.
            let is_usable = found == remembered || checked_text(found).is_some();
            return if is_usable { Content::Usable } else { Content::Corrupt };
        }

        let found = found.strip_suffix(b"\n").unwrap_or(found);
        if found == remembered.strip_suffix(b"\n").unwrap_or(remembered) {
            return Content::Usable;
        }

        match self {
            _ if found.is_empty() => Content::Corrupt,
            // A different `myid` is not corruption: an operator may have changed it for the next
            // start.
            Self::MyId => Content::Usable,
            // Another valid number was written by somebody else. Anything else is corrupt.
            Self::AcceptedEpoch | Self::CurrentEpoch if found.iter().all(u8::is_ascii_digit) => {
                Content::Foreign
            }
            Self::AcceptedEpoch | Self::CurrentEpoch => Content::Corrupt,
            // The file has only the beginning of the remembered content, so it was truncated.
            _ if remembered.starts_with(found) => Content::Corrupt,
            _ => Content::Foreign,
        }
    }
}
