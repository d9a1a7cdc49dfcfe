//! Lets a running server detect and undo the loss of a log or snapshot. A [`Fingerprint`]
//! recognises the file without reading all of it. A [`KeptFile`] is an open descriptor from which
//! the file can be copied back after it was deleted.

use super::atomic_file::replace_with;
use super::{DiskFile, DiskRef, FileRef, OpenMode, end_of_data, read_full};
use crate::names;
use std::path::Path;
use std::{fmt, io};

const PIECE_BYTES: usize = 1 << 20;
/// The length of a fingerprint's sample. The first 60 bytes of a log include the checksum and the
/// transaction header of its first record. The last 60 bytes of a snapshot include its checksums.
const SAMPLE_BYTES: usize = 60;

/// The length of a file and a sample of its bytes: the start of a log, or the end of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    pub size: u64,
    pub sample: [u8; SAMPLE_BYTES],
}

impl Fingerprint {
    pub(crate) fn of_log(file: &dyn DiskFile) -> io::Result<Self> {
        Self::at(file, 0)
    }

    pub(crate) fn of_snapshot(disk: &DiskRef, path: &Path) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Read)?;
        Self::at(&*file, file.size()?.saturating_sub(SAMPLE_BYTES as u64))
    }

    fn at(file: &dyn DiskFile, offset: u64) -> io::Result<Self> {
        let mut sample = [0; SAMPLE_BYTES];
        read_full(file, &mut sample, offset)?;
        Ok(Self { size: file.size()?, sample })
    }
}

/// A read-only descriptor of a log or snapshot that the next startup needs. It keeps the content
/// readable after the file is deleted.
#[derive(Clone)]
pub(crate) struct KeptFile(pub FileRef);

impl fmt::Debug for KeptFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeptFile")
    }
}

impl KeptFile {
    pub(crate) fn open(disk: &DiskRef, path: &Path) -> Option<Self> {
        disk.open(path, OpenMode::Read).ok().map(Self)
    }

    /// Writes a durable copy of the same length to `path`. Only the bytes before `end` are copied,
    /// and the rest is a hole. Without `end`, the copy extends to the end of the file's data.
    pub(crate) fn copy_to(&self, disk: &DiskRef, path: &Path, end: Option<u64>) -> io::Result<()> {
        let directory = path.parent().unwrap_or(path);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let temporary = directory.join(format!("{}copy-back", names::TEMPORARY_PREFIX));
        let end = end.map_or_else(|| end_of_data(&*self.0), Ok)?;

        replace_with(disk, directory, &temporary, &name, |copy| {
            let mut buffer = vec![0; PIECE_BYTES];
            for offset in (0..end).step_by(PIECE_BYTES) {
                let wanted = (end - offset).min(PIECE_BYTES as u64) as usize;
                let length = read_full(&*self.0, &mut buffer[..wanted], offset)?;
                copy.write_all_at(&buffer[..length], offset)?;
            }
            copy.set_size(self.0.size()?)
        })?;

        log::warn!("Restored the removed file {} from an open file descriptor", path.display());
        Ok(())
    }
}
