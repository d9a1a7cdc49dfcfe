//! The one reader of the state files, such as `oxkeeper.epochs`.
//!
//! A missing state file is normal: the directory is new, or comes from ZooKeeper. A corrupt or
//! unreadable one may have been the only sign of lost data. [`Stored`] has no conversion to an
//! `Option`, so that each caller decides all three cases.

use super::Disk;
use std::io;
use std::path::Path;

/// The outcome of reading a state file.
#[derive(Debug)]
#[must_use]
pub enum Stored<T> {
    /// The file has this content.
    Valid(T),
    /// The file does not exist.
    Missing,
    /// The file was read, and its content is invalid.
    Corrupt,
    /// The file may be intact, and a later read may succeed. The error does not name the file; see
    /// [`read_error`].
    Unreadable(io::Error),
}

impl<T> Stored<T> {
    /// Reads a small file. `parse` returns `None` for invalid content.
    pub fn read(disk: &dyn Disk, path: &Path, parse: impl FnOnce(&[u8]) -> Option<T>) -> Self {
        match disk.read(path) {
            Ok(bytes) => parse(&bytes).map_or(Self::Corrupt, Self::Valid),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::Missing,
            // The file is longer than any state file.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Self::Corrupt,
            Err(error) => Self::Unreadable(error),
        }
    }
}

/// Adds the path to the error of [`Stored::Unreadable`].
pub fn read_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
}

/// Returns the Adler-32 of `text` in hexadecimal, as Oxkeeper's text files store it.
pub(crate) fn checksum(text: &str) -> String {
    format!("{:08x}", simd_adler32::adler32(&text.as_bytes()))
}

/// Returns the text before the checksum that ends a file; `None` if that checksum does not match.
pub(crate) fn checked_text(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
    let (body, sum) = text.rsplit_once([' ', '\n'])?;
    (sum == checksum(body)).then_some(body)
}
