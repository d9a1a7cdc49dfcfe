//! The formats of the data files: encoding, parsing and checksums.

pub(crate) mod clean_marker;
pub mod epoch_record;
pub mod log;
pub mod log_bytes;
pub mod snapshot;

/// A corrupt history, and what its owner can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason} {remedy}")]
pub struct Corrupt {
    /// What is corrupt, with file, offset and zxid.
    pub reason: String,
    /// What the operator can do about it.
    pub remedy: String,
}

/// Returns the Adler-32 of `text` in hexadecimal, as Oxkeeper's text files store it.
pub(crate) fn checksum(text: &str) -> String {
    format!("{:08x}", simd_adler32::adler32(&text.as_bytes()))
}
