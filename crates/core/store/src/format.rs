//! The formats of the data files: encoding, parsing and checksums.

pub mod backup_record;
pub(crate) mod clean_marker;
pub mod epoch_record;
pub mod log;
pub mod log_bytes;
pub mod snapshot;

pub(crate) use crate::disk::stored::checksum;

/// A corrupt history, and what its owner can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason} {remedy}")]
pub struct Corrupt {
    /// What is corrupt, with file, offset and zxid.
    pub reason: String,
    /// What the operator can do about it.
    pub remedy: String,
}
