//! Copies the last transaction log in the background while startup loads the snapshot, if
//! [`crate::recovery::log_tail`] will probably have to rewrite that log. This shortens recovery
//! after a crash.

use crate::disk::DiskRef;
use crate::disk::atomic_file::{rename_into_place, write_durably};
use crate::format::clean_marker::{CleanMarker, SyncProof};
use crate::names;
use crate::recovery::log_copy::copy_records;
use crate::txn_log::reader::LogFile;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle};

/// A smaller log is copied so quickly that a thread is not worth it.
const MIN_LOG_BYTES: u64 = 4 << 20;

/// The copy of a log, and the thread that makes it.
pub(crate) struct BackgroundCopy {
    disk: DiskRef,
    /// The directory of the logs.
    logs: PathBuf,
    /// The name of the log that is copied.
    name: String,
    temporary: PathBuf,
    /// Tells the thread to stop copying.
    is_unwanted: Arc<AtomicBool>,
    /// The copying thread, whose result is the offset after the last record that it has copied.
    /// `None` once the thread was joined.
    thread: Option<JoinHandle<io::Result<usize>>>,
}

impl BackgroundCopy {
    /// Begins to copy the last log if it is large, and no part of it is known to be durable.
    pub(crate) fn begin(disk: &DiskRef, logs: &Path) -> Option<Self> {
        let entries = disk.list(logs).ok()?;
        let standard = entries.iter().filter(|entry| names::is_standard_log_name(&entry.name));
        let name = &standard.max_by_key(|entry| names::log_zxid(&entry.name))?.name;
        if CleanMarker::read(disk, logs).is_some_and(|marker| marker.log == *name) {
            return None;
        }

        let file = LogFile::open(disk, logs, name).ok()?.with_proof(SyncProof::read(disk, logs));
        if file.proof.is_some() || file.length() < MIN_LOG_BYTES {
            return None;
        }
        Self::spawn(disk, logs, file)
    }

    fn spawn(disk: &DiskRef, logs: &Path, file: LogFile) -> Option<Self> {
        let name = file.name.clone();
        let temporary = logs.join(format!("{}ahead.{name}", names::TEMPORARY_PREFIX));
        let is_unwanted = Arc::new(AtomicBool::new(false));

        let copy = {
            let disk = disk.clone();
            let temporary = temporary.clone();
            let is_unwanted = is_unwanted.clone();
            move || {
                let mut end = 0;
                write_durably(&disk, &temporary, |to| {
                    end = copy_records(&file, file.length() as usize, to, || {
                        !is_unwanted.load(Ordering::Relaxed)
                    })?;
                    Ok(())
                })?;
                Ok(end)
            }
        };
        let thread = Builder::new().name("log-copy".to_owned()).spawn(copy).ok()?;

        Some(Self {
            disk: disk.clone(),
            logs: logs.to_owned(),
            name,
            temporary,
            is_unwanted,
            thread: Some(thread),
        })
    }

    /// Waits for the copy, and renames it over the log `name`. Returns false without renaming if
    /// another log was copied, if copying has failed, or if the copy does not end at the offset
    /// `end`.
    ///
    /// # Errors
    /// The file cannot be renamed.
    pub(crate) fn replace(mut self, name: &str, end: usize) -> io::Result<bool> {
        let copied = if self.name == name {
            self.thread.take().and_then(|thread| thread.join().ok()?.ok())
        } else {
            None
        };
        if copied != Some(end) {
            return Ok(false);
        }

        rename_into_place(&self.disk, &self.logs, &self.temporary, name)?;
        Ok(true)
    }
}

impl Drop for BackgroundCopy {
    fn drop(&mut self) {
        self.is_unwanted.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        // The temporary file no longer exists if the copy has replaced the log, or has failed.
        let _ = self.disk.remove(&self.temporary);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::format::log::decode_log;
    use crate::txn_log::{LogOptions, TxnLog};

    const RECORDS: usize = 5000;
    const DATA_BYTES: usize = 1000;

    /// Writes a log of more than [`MIN_LOG_BYTES`], which is not closed. Returns the end of its
    /// records.
    fn write_log(disk: &DiskRef, logs: &Path) -> usize {
        disk.create_directories(logs).unwrap();
        let payloads = (1..=RECORDS as i64).map(|zxid| {
            let mut payload = vec![7; 32 + DATA_BYTES];
            payload[12..20].copy_from_slice(&zxid.to_be_bytes());
            payload
        });
        let mut log = TxnLog::new(disk, logs, LogOptions::default(), None, 0);
        log.append(&payloads.collect::<Vec<_>>()).unwrap();
        log.sync().unwrap();
        16 + RECORDS * (12 + 32 + DATA_BYTES + 1)
    }

    #[test]
    fn the_background_copy_replaces_the_log_with_identical_records() {
        let (disk, logs): (DiskRef, _) = (Arc::new(SimDisk::new()), Path::new("/logs"));
        let end = write_log(&disk, logs);
        let begin = || BackgroundCopy::begin(&disk, logs).expect("a large log that was not closed");
        for (name, end) in [("log.1", end - 1), ("log.2", end)] {
            assert!(!begin().replace(name, end).unwrap(), "{name} {end}");
        }
        drop(begin());
        let is_temporary = |name: &str| name.starts_with(names::TEMPORARY_PREFIX);
        assert!(!disk.list(logs).unwrap().iter().any(|entry| is_temporary(&entry.name)));
        assert!(begin().replace("log.1", end).unwrap());
        let bytes = disk.read(&logs.join("log.1")).unwrap();
        assert_eq!((bytes.len(), decode_log(&bytes).0.len()), (end, RECORDS));
    }

    #[test]
    fn a_closed_or_small_log_is_not_copied() {
        let (disk, logs): (DiskRef, _) = (Arc::new(SimDisk::new()), Path::new("/logs"));
        assert!(BackgroundCopy::begin(&disk, logs).is_none());
        let end = write_log(&disk, logs);
        let mark = CleanMarker {
            log: "log.1".to_owned(),
            end: end as u64,
            last: oxkeeper_proto::Zxid(RECORDS as i64),
        };
        crate::disk::atomic_file::write_atomically(
            &disk,
            logs,
            names::CLEAN_MARKER,
            mark.text().as_bytes(),
        )
        .unwrap();
        assert!(BackgroundCopy::begin(&disk, logs).is_none());
        disk.open(&logs.join("log.1388"), crate::disk::OpenMode::Create).unwrap();
        assert!(BackgroundCopy::begin(&disk, logs).is_none());
    }
}
