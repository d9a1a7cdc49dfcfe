//! Copies removed files back from descriptors that were kept open. The history stays exactly what
//! it was, so unlike a snapshot this needs no knowledge of what is committed.

use super::{Damage, Defect, Part};
use crate::atomic_file::replace_with;
use crate::disk::{DiskRef, FileRef, OpenMode, end_of_data, read_full};
use crate::log_format::PIECE_BYTES;
use crate::names;
use crate::store::Store;
use std::path::Path;
use std::{fmt, io};

/// A read-only descriptor of a file that a start needs.
#[derive(Clone)]
pub(crate) struct KeptFile(pub(super) FileRef);

impl fmt::Debug for KeptFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeptFile")
    }
}

impl KeptFile {
    pub(super) fn open(disk: &DiskRef, path: &Path) -> Option<Self> {
        disk.open(path, OpenMode::Read).ok().map(Self)
    }

    /// Writes a durable copy, in which everything after `end` is padding.
    fn copy_to(&self, disk: &DiskRef, path: &Path, end: Option<u64>) -> io::Result<()> {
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

impl Store {
    /// Copies back removed files, up to the first damage that a copy cannot repair. The log must
    /// have been rolled.
    ///
    /// # Errors
    /// As [`Store::reclaim_directories`], or when the disk fails.
    pub fn copy_back(&mut self) -> io::Result<()> {
        self.reclaim_directories()?;
        // The oldest log comes first and the snapshot last, so a crash hides no loss from a start.
        for Damage { path, defect, part } in self.check()? {
            match (defect, part) {
                (Defect::Missing, Part::Log(first)) => {
                    let mut log = self.index.find(first).unwrap_or_default();
                    let Some(kept) = log.kept.take().filter(|_| !log.is_open()) else { break };
                    kept.copy_to(&self.disk, &path, log.end)?;
                    log.identity = self.disk.identity(&path).ok();
                    log.kept = KeptFile::open(&self.disk, &path).or(Some(kept));
                    self.index.update(log);
                }
                (Defect::Missing, Part::Snapshot(_)) => {
                    let Some(base) = &mut self.inventory.base else { break };
                    let Some(kept) = base.kept.clone() else { break };
                    kept.copy_to(&self.disk, &path, None)?;
                    base.identity = self.disk.identity(&path).ok();
                    base.kept = KeptFile::open(&self.disk, &path).or(Some(kept));
                }
                _ => break,
            }
        }
        Ok(())
    }
}
