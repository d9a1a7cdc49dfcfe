//! Copies removed files back from descriptors that were kept open. The history stays exactly what
//! it was, so unlike a snapshot this needs no knowledge of what is committed.

use super::{Corruption, Defect, Part};
use crate::disk::kept_file::KeptFile;
use crate::store::Store;
use std::io;

impl Store {
    /// Copies back removed files, and stops at the first corruption that a copy cannot repair. The
    /// caller must have rolled the log, because a log that is open for appending cannot be replaced
    /// by a copy.
    pub(super) fn copy_back(&mut self) -> io::Result<()> {
        // `check` lists the logs from the oldest on, and the snapshot after them. Copying in this
        // order ensures that startup still detects the remaining loss after a crash.
        for Corruption { path, defect, part } in self.check()? {
            match (defect, part) {
                (Defect::Missing, Part::Log(first)) => {
                    let mut log = self.inventory.logs.find(first).unwrap_or_default();
                    let Some(kept_file) = log.kept_file.take() else { break };
                    if log.is_open() {
                        break;
                    }

                    kept_file.copy_to(&self.disk, &path, log.end)?;
                    log.kept_file = KeptFile::open(&self.disk, &path).or(Some(kept_file));
                    self.inventory.logs.update(log);
                }
                (Defect::Missing, Part::Snapshot(_)) => {
                    let Some(base) = &mut self.inventory.base else { break };
                    let Some(kept_file) = base.kept_file.clone() else { break };

                    kept_file.copy_to(&self.disk, &path, None)?;
                    base.kept_file = KeptFile::open(&self.disk, &path).or(Some(kept_file));
                    self.inventory.record_snapshot(path);
                }
                _ => break,
            }
        }
        Ok(())
    }
}
