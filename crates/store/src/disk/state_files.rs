//! The *state files*: the small files that a server needs at startup besides a snapshot and its
//! logs. A running server remembers their content, so that it can restore them if they are lost.

use super::Directories;
use crate::names;
use std::path::PathBuf;

/// A small file whose content a running server remembers. A repair writes them in this order.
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

    pub(crate) fn is_needed_standalone(self) -> bool {
        matches!(self, Self::LogDirectory | Self::EpochRecord)
    }

    /// Whether the file tells a start that the snapshot and logs beside it are complete.
    pub(crate) fn declares_data_complete(self) -> bool {
        matches!(self, Self::AcceptedEpoch | Self::CurrentEpoch)
    }

    /// Compares the content `found` on the disk with the `remembered` one, ignoring a final
    /// newline.
    pub(crate) fn compare(self, remembered: &[u8], found: &[u8]) -> Content {
        let found = found.strip_suffix(b"\n").unwrap_or(found);
        if found == remembered.strip_suffix(b"\n").unwrap_or(remembered) {
            return Content::Usable;
        }

        match self {
            _ if found.is_empty() => Content::Corrupt,
            // An operator may prepare another id for the next start.
            Self::MyId => Content::Usable,
            Self::AcceptedEpoch | Self::CurrentEpoch if found.iter().all(u8::is_ascii_digit) => {
                Content::Foreign
            }
            Self::AcceptedEpoch | Self::CurrentEpoch => Content::Corrupt,
            // The file was truncated.
            _ if remembered.starts_with(found) => Content::Corrupt,
            Self::Members => Content::Foreign,
            // Startup verifies the checksums of these two files, and treats a corrupt one as
            // missing.
            Self::LogDirectory | Self::EpochRecord => Content::Usable,
        }
    }
}
