//! Tracks how far the newest log is durable, and stores that in `oxkeeper.clean`.
//!
//! After an fsync, the log writer only updates the value in memory. Other threads write the file
//! later, so it may name an earlier offset. That is safe, because startup rewrites all records
//! after the offset in the file.
//!
//! The file holds a *proof* while the log is open, and a *clean marker* once it is closed.
//! `format/clean_marker.rs` defines both.

use crate::disk::atomic_file::{write_atomically, write_durably};
use crate::disk::{DiskRef, FileId, OpenMode};
use crate::format::clean_marker::{self, CleanMarker, ContentHash, SyncProof};
use crate::names;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::Zxid;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The records of a log up to an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogPrefix {
    /// The zxid in the log's name.
    pub log: Zxid,
    /// The zxid of the last record, which ends at the offset `end`.
    pub last: Zxid,
    pub end: u64,
    /// The file's id and the hash of these records, which a proof needs. `None` if either is
    /// unknown.
    pub identity: Option<(FileId, ContentHash)>,
}

/// The end of the records that are known to be fsynced.
pub struct DurableEnd {
    disk: DiskRef,
    directory: PathBuf,
    /// The durable part of the newest log. Never locked during I/O, so the log writer does not wait
    /// for other threads' writes.
    prefix: Mutex<Option<LogPrefix>>,
    /// How far the durable part has grown since the last attempt to write `oxkeeper.clean`.
    unrecorded_bytes: AtomicU64,
    /// Locked while the file changes, so that a late proof cannot replace the clean marker.
    file: Mutex<()>,
    /// The log that was begun last. Locked while `oxkeeper.clean` gets a name, and never during an
    /// fsync, so that a late proof cannot name an older log.
    newest_log: Mutex<Option<Zxid>>,
}

impl DurableEnd {
    pub(crate) fn new(disk: &DiskRef, directory: &Path) -> Arc<Self> {
        Arc::new(Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            prefix: Mutex::default(),
            unrecorded_bytes: AtomicU64::new(0),
            file: Mutex::default(),
            newest_log: Mutex::default(),
        })
    }

    /// Notes that these records, and the directory entry of their file, are durable.
    pub(crate) fn advance(&self, prefix: LogPrefix) {
        let previous = unpoisoned(self.prefix.lock()).replace(prefix);
        let previous_end = previous.filter(|it| it.log == prefix.log).map_or(0, |it| it.end);
        self.unrecorded_bytes.fetch_add(prefix.end.saturating_sub(previous_end), Ordering::Relaxed);
    }

    pub(crate) fn unrecorded_bytes(&self) -> u64 {
        self.unrecorded_bytes.load(Ordering::Relaxed)
    }

    /// Stores the proof if the log has grown by more than `tolerated_bytes` since the last attempt.
    /// A failure only makes the next start slower.
    pub fn record(&self, tolerated_bytes: u64) {
        let _file = unpoisoned(self.file.lock());
        if self.unrecorded_bytes() <= tolerated_bytes {
            return;
        }
        self.unrecorded_bytes.store(0, Ordering::Relaxed);

        let Some(LogPrefix { log, end, identity: Some((file, hash)), .. }) = self.prefix() else {
            return;
        };
        let text = SyncProof { log, file, end, hash }.text();
        let temporary =
            self.directory.join(format!("{}{}", names::TEMPORARY_PREFIX, names::CLEAN_MARKER));

        // The directory needs no fsync. If a power cut undoes the rename, the previous proof comes
        // back, which is still true.
        let written =
            write_durably(&self.disk, &temporary, |to| to.write_all_at(text.as_bytes(), 0))
                .and_then(|()| {
                    let newest_log = unpoisoned(self.newest_log.lock());
                    if *newest_log > Some(log) {
                        return self.disk.remove(&temporary);
                    }
                    self.disk.rename(&temporary, &self.directory.join(names::CLEAN_MARKER))
                });
        if let Err(error) = written {
            log::debug!("Cannot write {}: {error}", names::CLEAN_MARKER);
        }
    }

    /// Stores the clean marker. Nothing may be appended to that log afterwards.
    pub(crate) fn record_closed(&self) {
        let _file = unpoisoned(self.file.lock());
        self.unrecorded_bytes.store(0, Ordering::Relaxed);
        let Some(marker) = self.clean_marker() else { return };

        // The log was deleted. Leave no marker, because it would declare durable any file that an
        // operator later puts in the log's place.
        if matches!(self.disk.exists(&self.directory.join(&marker.log)), Ok(false)) {
            clean_marker::discard(&self.disk, &self.directory);
            return;
        }

        if CleanMarker::read(&self.disk, &self.directory).as_ref() == Some(&marker) {
            return;
        }
        let text = marker.text();
        if let Err(error) =
            write_atomically(&self.disk, &self.directory, names::CLEAN_MARKER, text.as_bytes())
        {
            log::warn!("Cannot write the clean shutdown marker for the transaction log: {error}");
        }
    }

    /// Names a log in `oxkeeper.clean`, before it is created. A later log than the named one then
    /// shows that ZooKeeper has run since.
    ///
    /// The new log's directory fsync makes the removal of the old content durable. The new content
    /// proves nothing, so it may be lost.
    pub(crate) fn announce_log(&self, log: Zxid) {
        let mut newest_log = unpoisoned(self.newest_log.lock());
        *newest_log = Some(log);

        clean_marker::discard(&self.disk, &self.directory);
        let path = self.directory.join(names::CLEAN_MARKER);
        let text = SyncProof::of_nothing(log).text();
        let created = self.disk.open(&path, OpenMode::Create);
        if let Err(error) = created.and_then(|file| file.write_all_at(text.as_bytes(), 0)) {
            log::debug!("Cannot write {}: {error}", names::CLEAN_MARKER);
        }
    }

    /// Admits the proofs of older logs again, because the announced log does not exist.
    pub(crate) fn cancel_announcement(&self) {
        *unpoisoned(self.newest_log.lock()) = None;
    }

    pub(crate) fn clean_marker(&self) -> Option<CleanMarker> {
        let LogPrefix { log, end, last, .. } = self.prefix()?;
        Some(CleanMarker { log: names::log_name(log), end, last })
    }

    /// Removes `oxkeeper.clean`, and forgets and returns the durable prefix. Call this before logs
    /// are truncated or replaced: a later log may get the same name and records, and the old file
    /// would then wrongly declare it durable.
    pub(crate) fn withdraw(&self) -> Option<LogPrefix> {
        let _file = unpoisoned(self.file.lock());
        clean_marker::discard(&self.disk, &self.directory);
        self.cancel_announcement();
        unpoisoned(self.prefix.lock()).take()
    }

    fn prefix(&self) -> Option<LogPrefix> {
        *unpoisoned(self.prefix.lock())
    }
}
