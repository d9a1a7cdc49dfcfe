//! Appending to the transaction log.
//!
//! The logging thread owns a [`TxnLog`]. It appends batches and fsyncs them, and only the return of
//! [`TxnLog::sync`] proves that they are durable. After an error that leaves this in doubt nothing
//! more is written.
//!
//! A helper thread prepares the space that the log writes into ([`ZeroAhead`]).
//!
//! The log is *in doubt* after such an error: it is unknown which records are on the disk. A
//! *staged* log follows a leader's snapshot, and has temporary file names until that history is
//! adopted.

mod batch;
mod closing;
mod free_space;
mod load;
mod zero_ahead;

pub use closing::LogFlush;
pub use zero_ahead::ZeroAhead;

use super::known::KnownLog;
use super::{DurableEnd, LogPrefix};
use crate::disk::{
    DiskRef, FileId, FileRef, OpenMode, is_missing, is_no_space, is_temporary, together,
};
use crate::format::clean_marker::ContentHash;
use crate::format::log::{
    ERROR_TYPE, FILE_HEADER, MAX_BATCH_BYTES, PIECE_BYTES, RECORD_OVERHEAD_BYTES, follows, type_of,
    zxid_of,
};
use crate::names;
use crate::txn_log::directory::{LogDirectory, LogState};
use crate::txn_log::index::{IndexEntry, LogIndex};
use batch::BatchWriter;
use load::WriteLoad;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::zxid::Zxid;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use zero_ahead::{FillState, NextFile};

/// A new file is filled with zeros up to a multiple of this size, in the same write as its first
/// records.
const FIRST_CHUNK_BYTES: u64 = 64 << 10;

/// The options of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// `preAllocSize` in bytes; 0 or less for no padding.
    pub pre_alloc_bytes: i64,
    /// `txnLogSizeLimitInKb` in bytes. If the file is longer after an fsync, padding included, the
    /// next append begins a new file.
    pub size_limit_bytes: Option<u64>,
    /// `forceSync`: whether [`TxnLog::sync`] fsyncs. A roll always does.
    pub force_sync: bool,
    /// The size of the reserve file, which a repair or an operator can remove to free space on a
    /// full disk; 0 for none.
    pub reserve_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            pre_alloc_bytes: 64 << 20,
            size_limit_bytes: None,
            force_sync: true,
            reserve_bytes: 4 << 20,
        }
    }
}

/// The reason why a batch was not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The disk is full. Nothing of the batch is in the log, what was appended before is intact,
    /// and the batch may be tried again.
    #[error("no space left for the transaction log")]
    NoSpace,
    /// No file is open, and none can be created for this reason. The batch may be tried again.
    #[error("{0}")]
    NoFile(String),
    /// The log is in doubt. The process must exit without writing anything more.
    #[error("{0}")]
    Fatal(String),
}

/// The reason why an fsync has failed. The process must exit without writing anything more: a
/// second fsync would succeed and prove nothing, since the system has forgotten the pages that it
/// could not write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SyncError(pub String);

impl From<SyncError> for AppendError {
    fn from(error: SyncError) -> Self {
        Self::Fatal(error.0)
    }
}

/// The result of an fsync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Synced {
    /// The last durable zxid (without `force_sync`: the last one given to the system).
    pub through: Option<Zxid>,
    /// The length of the file, padding included.
    pub file_bytes: u64,
}

impl Synced {
    /// Returns Java's warning about a slow fsync, which tools search for, if this one took longer
    /// than the threshold.
    pub fn warning(
        &self,
        thread_name: &str,
        elapsed: Duration,
        threshold_ms: i64,
    ) -> Option<String> {
        let elapsed_ms = elapsed.as_millis();
        let is_slow =
            i128::try_from(elapsed_ms).is_ok_and(|elapsed| elapsed > i128::from(threshold_ms));

        is_slow.then(|| {
            format!(
                "fsync-ing the write ahead log in {thread_name} took {elapsed_ms}ms which will \
                 adversely effect operation latency.File size is {} bytes. See the ZooKeeper \
                 troubleshooting guide",
                self.file_bytes
            )
        })
    }
}

/// Returns the length that Java gives to a padded log before it writes at `position`.
pub fn padded_size(position: u64, size: u64, pre_alloc_bytes: i64) -> u64 {
    /// Java extends the file when the position comes this close to its end.
    const MARGIN_BYTES: u64 = 4096;

    let Ok(step @ 1..) = u64::try_from(pre_alloc_bytes) else { return size };
    if position + MARGIN_BYTES < size {
        size
    } else if position > size {
        let size = position + step;
        size - size % step
    } else {
        size + step
    }
}

/// Returns the padded length of a new log. Like Java, computes it with the header in place.
fn initial_size(pre_alloc_bytes: i64) -> u64 {
    let header_bytes = FILE_HEADER.len() as u64;
    padded_size(header_bytes, header_bytes, pre_alloc_bytes)
}

/// The transaction log of a server.
pub struct TxnLog {
    disk: DiskRef,
    directory: PathBuf,
    options: LogOptions,
    current: Option<OpenLog>,
    /// The last zxid, appended or found at the start.
    last: Option<Zxid>,
    /// The last durable zxid.
    last_durable: Option<Zxid>,
    /// The length of all logs but the current one.
    earlier_bytes: u64,
    /// The reusable buffer in which a batch is encoded.
    buffer: Vec<u8>,
    /// Why the log is in doubt. The helper thread sets it, too.
    failed: Arc<OnceLock<String>>,
    /// Whether the reserve file, `oxkeeper.reserve`, is known to exist.
    has_reserve: bool,
    index: LogIndex,
    /// The prefix of the log's file names. It is empty except for a staged log.
    prefix: &'static str,
    /// The state of the file that the helper thread prepares for the next roll.
    next: Arc<Mutex<NextFile>>,
    /// The recent batch sizes, which decide whether zeros are written ahead.
    load: WriteLoad,
    /// `oxkeeper.logdir`, if the logs have a directory of their own.
    log_directory: Option<LogDirectory>,
    /// The first zxid of the file that this log has put into `oxkeeper.logdir`.
    recorded: Option<Zxid>,
    durable_end: Arc<DurableEnd>,
}

/// The log file to which records are currently appended.
struct OpenLog {
    file: FileRef,
    path: PathBuf,
    /// The file's id, for the proof in `oxkeeper.clean`. `None` for a staged log, or if the file
    /// system has no birth times.
    id: Option<FileId>,
    /// The hash of the records before `position`.
    hash: ContentHash,
    /// The zxid in its name.
    first: Zxid,
    /// The offset of the last record in the index.
    indexed_offset: u64,
    /// The offset of the next record.
    position: u64,
    /// The end of the records that [`TxnLog::sync`] has reported.
    durable_position: u64,
    /// The end of the records that are really fsynced. Without `force_sync`, this can be behind
    /// `durable_position`.
    fsynced_position: u64,
    /// Without `force_sync`, write-back was requested for the records before this position.
    written_back_until: u64,
    /// The number of records before `position`.
    records: u64,
    /// The length of the file.
    size: u64,
    fill_state: Arc<Mutex<FillState>>,
    /// Before this position [`TxnLog::preallocate`] has nothing to do.
    prepared_until: u64,
    /// The records before this position have been dropped from the page cache.
    evicted_until: u64,
    /// Whether the directory entry of the file is durable.
    is_name_durable: bool,
    /// Whether the next [`TxnLog::sync`] is to put the file into `oxkeeper.logdir`.
    is_to_be_recorded: bool,
    /// Whether the next append tries to begin another file.
    is_due_to_roll: bool,
    /// Whether a roll has failed and was logged.
    has_failed_to_roll: bool,
}

impl OpenLog {
    /// Describes all records that were appended to this file. `last` is the zxid of the last one.
    fn prefix(&self, last: Option<Zxid>) -> LogPrefix {
        LogPrefix {
            log: self.first,
            last: last.unwrap_or(self.first),
            end: self.position,
            identity: self.id.map(|id| (id, self.hash)),
        }
    }

    /// Removes the written part of a refused batch and the space filled ahead, so that the next
    /// attempt begins at the same offset over zeros.
    fn discard_partial_batch(&mut self) -> io::Result<()> {
        let mut fill_state = lock(&self.fill_state);

        // The truncation must be durable. The zxids of these records will be given out again
        // (`full-disk-withdraws`), and a power cut must not bring the refused ones back.
        let truncated = self
            .file
            .set_size(self.position)
            .and_then(|()| self.file.set_size(self.size))
            .and_then(|()| self.file.sync_data());

        fill_state.written = self.position;
        fill_state.zeroed = self.position;
        self.prepared_until = 0;
        truncated
    }

    /// Fsyncs the file and, the first time, its directory. After a failure, the log must never be
    /// written again; see [`SyncError`].
    fn make_durable(
        &mut self,
        disk: &DiskRef,
        directory: &Path,
        failed: &OnceLock<String>,
    ) -> Result<(), SyncError> {
        // The fsync of a file does not make its name durable. Without the fsync of the directory a
        // power cut could lose a new log with all its acknowledged records.
        let sync_file = || self.file.sync_data();
        let outcome = if self.is_name_durable {
            sync_file()
        } else {
            let sync_name = || disk.sync_directory(directory);
            let (content, name) = together::join(self.file.is_simulated(), sync_file, sync_name);
            content.and(name)
        };
        if let Err(error) = outcome {
            let _ = failed.set(sync_failure(&self.path, &error));
        }

        // An fsync of the helper may have failed meanwhile.
        if let Some(reason) = failed.get() {
            return Err(SyncError(reason.clone()));
        }
        self.is_name_durable = true;
        self.fsynced_position = self.position;
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    unpoisoned(mutex.lock())
}

impl TxnLog {
    /// Returns a log that continues after `last` in `directory` (`version-2`). Like Java, it never
    /// continues an existing file, and makes a new one with the first append. `earlier_bytes` is
    /// the length of the existing ones.
    pub fn new(
        disk: &DiskRef,
        directory: &Path,
        options: LogOptions,
        last: Option<Zxid>,
        earlier_bytes: u64,
    ) -> Self {
        Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            options,
            current: None,
            last,
            last_durable: last,
            earlier_bytes,
            buffer: Vec::new(),
            failed: Arc::default(),
            has_reserve: false,
            index: LogIndex::default(),
            prefix: "",
            next: Arc::default(),
            load: WriteLoad::default(),
            log_directory: None,
            recorded: None,
            durable_end: DurableEnd::new(disk, directory),
        }
    }

    /// Notes the offsets of some records in this index.
    pub(crate) fn with_index(self, index: LogIndex) -> Self {
        Self { index, ..self }
    }

    /// Reports each fsync to `durable_end`.
    pub(crate) fn with_durable_end(self, durable_end: Arc<DurableEnd>) -> Self {
        Self { durable_end, ..self }
    }

    /// Keeps `oxkeeper.logdir` up to date.
    pub(crate) fn with_log_directory(self, log_directory: LogDirectory) -> Self {
        Self { log_directory: log_directory.is_separate().then_some(log_directory), ..self }
    }

    /// Makes this the log of a staged history.
    pub(crate) fn staged(self) -> Self {
        Self { prefix: names::STAGED_PREFIX, ..self }
    }

    /// Appends transactions (header, body, digest; in order of their zxids), usually with one
    /// write. They are durable when [`TxnLog::sync`] has returned. Fsyncs by itself when more than
    /// [`MAX_BATCH_BYTES`] are not durable.
    ///
    /// # Panics
    /// If a payload is shorter than a transaction header.
    pub fn append<P: AsRef<[u8]>>(&mut self, payloads: &[P]) -> Result<(), AppendError> {
        self.check_not_failed()?;
        let Some(first) = payloads.first() else { return Ok(()) };
        let first = zxid_of(first.as_ref()).expect("a transaction has a header");
        let bytes: usize =
            payloads.iter().map(|payload| payload.as_ref().len() + RECORD_OVERHEAD_BYTES).sum();

        // Recovery accepts lost sectors only in the last `MAX_BATCH_BYTES` of a log. With more
        // than that in flight, a power cut could leave something that looks like corruption.
        let dirty_bytes =
            self.current.as_ref().map_or(0, |current| current.position - current.durable_position);
        if dirty_bytes > 0 && dirty_bytes + bytes as u64 > MAX_BATCH_BYTES as u64 {
            self.sync()?;
        }

        let last = self.check_zxids(payloads)?;
        if !self.try_new_file(first, payloads, bytes as u64)? {
            self.append_to_current(first, payloads, bytes as u64)?;
        }
        self.last = last;
        self.load.record_batch(payloads[0].as_ref().len() + RECORD_OVERHEAD_BYTES, bytes);

        // An unusually long record must not keep its memory.
        self.buffer.clear();
        self.buffer.shrink_to(PIECE_BYTES);
        Ok(())
    }

    /// Refuses a batch that recovery would reject (`zxids-are-consecutive`). Returns its last zxid.
    fn check_zxids<P: AsRef<[u8]>>(&mut self, payloads: &[P]) -> Result<Option<Zxid>, AppendError> {
        let mut last = self.last;
        for payload in payloads {
            let zxid = zxid_of(payload.as_ref()).expect("a transaction has a header");
            // Java may repeat a zxid in an error record.
            if let Some(last) = last
                && !follows(last, zxid)
                && (zxid, type_of(payload.as_ref())) != (last, Some(ERROR_TYPE))
            {
                return Err(self.fail(format!(
                    "cannot log zxid {zxid} after {last}: zxids must be consecutive"
                )));
            }
            last = Some(zxid);
        }
        Ok(last)
    }

    /// Writes the records to a new file if one is due. Returns false if they go into the open one.
    fn try_new_file<P: AsRef<[u8]>>(
        &mut self,
        first: Zxid,
        payloads: &[P],
        bytes: u64,
    ) -> Result<bool, AppendError> {
        if self.current.as_ref().is_some_and(|current| !current.is_due_to_roll) {
            return Ok(false);
        }
        self.fsync_before_roll()?;

        let error = match self.begin_file(first, payloads, bytes) {
            Ok(()) => return Ok(true),
            Err(error @ AppendError::Fatal(_)) => return Err(error),
            Err(error) => error,
        };

        // The new file could not be created. Continue in the open one, unless it was deleted.
        let Some(current) = self.current.as_mut().filter(|it| !it.file.is_unlinked()) else {
            self.leave_file();
            return Err(error);
        };
        current.is_due_to_roll = false;
        self.durable_end.cancel_announcement();
        // Warn only once per file, because above the size limit every batch tries to roll again.
        if !current.has_failed_to_roll {
            current.has_failed_to_roll = true;
            log::warn!("Log roll failed: {error}. Continuing in {}", current.path.display());
        }
        Ok(false)
    }

    /// Begins a new file with these records.
    fn begin_file<P: AsRef<[u8]>>(
        &mut self,
        first: Zxid,
        payloads: &[P],
        bytes: u64,
    ) -> Result<(), AppendError> {
        let path = self.directory.join(format!("{}{}", self.prefix, names::log_name(first)));
        let records_end = FILE_HEADER.len() as u64 + bytes;
        let size = initial_size(self.options.pre_alloc_bytes);
        // The offset up to which the file holds records or zeros. The rest is a hole.
        let mut filled = if size > records_end {
            size.min(records_end.next_multiple_of(FIRST_CHUNK_BYTES))
        } else {
            records_end
        };

        // A staged log is not part of the history yet.
        if self.prefix.is_empty() {
            self.durable_end.announce_log(first);
        }

        self.index.announce(first);
        let prepared = self.take_prepared_file(&path, size, records_end);
        let is_new = prepared.is_none();
        let file = match prepared {
            Some((file, zeroed)) => {
                filled = zeroed;
                file
            }
            None => self.create_file(&path)?,
        };

        let mut hash = ContentHash::default();
        self.buffer.clear();
        self.buffer.extend_from_slice(&FILE_HEADER);
        let batch = BatchWriter {
            file: &*file,
            buffer: &mut self.buffer,
            at: 0,
            window_start: 0,
            force_sync: self.options.force_sync,
            hash: &mut hash,
        };
        let padding = is_new.then_some(Padding { filled, size });
        if let Err(error) = write_first_batch(batch, payloads, padding) {
            // While the file is open, its removal would free no space.
            drop(file);
            return Err(self.discard_new_file(&path, &error));
        }

        log::info!("Creating new log file: {}", names::log_name(first));
        self.index.begin_log(KnownLog::created(&self.disk, &path, first, &file));
        self.leave_file();
        let fill_state = FillState { written: records_end, zeroed: filled, is_busy: false };
        self.current = Some(OpenLog {
            // A staged log is not part of the history yet.
            id: if self.prefix.is_empty() { file.id() } else { None },
            hash,
            file,
            path,
            first,
            indexed_offset: 0,
            position: records_end,
            durable_position: 0,
            fsynced_position: 0,
            written_back_until: 0,
            records: payloads.len() as u64,
            size: size.max(filled),
            fill_state: Arc::new(Mutex::new(fill_state)),
            prepared_until: 0,
            evicted_until: 0,
            is_name_durable: false,
            is_to_be_recorded: self.log_directory.is_some() && self.recorded.is_none(),
            is_due_to_roll: false,
            has_failed_to_roll: false,
        });
        Ok(())
    }

    /// Removes a new file whose first batch could not be written, and returns the error to report.
    fn discard_new_file(&mut self, path: &Path, error: &io::Error) -> AppendError {
        // Some of the records may be in the file. They are refused, and their zxids will be given
        // out again (`full-disk-withdraws`), so the removal must be durable. Otherwise a power cut
        // could bring them back as part of the history.
        let removed =
            self.disk.remove(path).and_then(|()| self.disk.sync_directory(&self.directory));

        let reason = format!("cannot create the transaction log {}: {error}", path.display());
        match removed {
            Err(cause) if cause.kind() != io::ErrorKind::NotFound => {
                self.fail(format!("{reason}; removing it also failed: {cause}"))
            }
            _ if is_no_space(error) => AppendError::NoSpace,
            _ => self.fail(reason),
        }
    }

    fn create_file(&mut self, path: &Path) -> Result<FileRef, AppendError> {
        self.disk.open(path, OpenMode::Create).map_err(|error| {
            let reason = format!("cannot create the transaction log {}: {error}", path.display());
            if is_no_space(&error) {
                AppendError::NoSpace
            } else if is_temporary(&error) || is_missing(&error) {
                AppendError::NoFile(reason)
            } else {
                self.fail(reason)
            }
        })
    }

    /// Writes records after the last one.
    fn append_to_current<P: AsRef<[u8]>>(
        &mut self,
        first: Zxid,
        payloads: &[P],
        bytes: u64,
    ) -> Result<(), AppendError> {
        let current = self.current.as_mut().expect("a file is open");
        let size = padded_size(current.position, current.size, self.options.pre_alloc_bytes);
        let end = current.position + bytes;

        // Claim the range before writing, so that the helper cannot put zeros over these records.
        lock(&current.fill_state).written = end;

        let mut hash = current.hash;
        let mut write = || -> io::Result<()> {
            if size > current.size {
                current.file.set_size(size)?;
                current.size = size;
            }

            self.buffer.clear();
            let mut batch = BatchWriter {
                file: &*current.file,
                buffer: &mut self.buffer,
                at: current.position,
                window_start: current.position,
                force_sync: self.options.force_sync,
                hash: &mut hash,
            };
            for payload in payloads {
                batch.record(payload.as_ref())?;
            }
            batch.write()
        };
        if let Err(error) = write() {
            return Err(self.handle_write_error(&error));
        }

        // Do not index an error record that repeats the last zxid. A search for that zxid would
        // start at the error record, and miss the real transaction before it.
        if LogIndex::is_due(current.indexed_offset, current.position) && Some(first) != self.last {
            let entry = IndexEntry { log: current.first, zxid: first, offset: current.position };
            self.index.add_entry(entry);
            current.indexed_offset = current.position;
        }

        current.position = end;
        current.hash = hash;
        current.records += payloads.len() as u64;
        current.size = current.size.max(end);
        Ok(())
    }

    /// Undoes a write to the current file if the disk is full. Any other error is fatal.
    fn handle_write_error(&mut self, error: &io::Error) -> AppendError {
        let current = self.current.as_mut().expect("a file is open");
        let reason =
            format!("cannot write to the transaction log {}: {error}", current.path.display());
        if !is_no_space(error) {
            return self.fail(reason);
        }

        match current.discard_partial_batch() {
            Ok(()) => AppendError::NoSpace,
            Err(cause) => {
                self.fail(format!("{reason}; truncating the partial write also failed: {cause}"))
            }
        }
    }

    /// Makes everything appended durable: the file, and with its first records also its directory
    /// entry (`fsync-is-never-retried`).
    pub fn sync(&mut self) -> Result<Synced, SyncError> {
        self.check_not_failed()?;
        let Some(current) = &mut self.current else {
            return Ok(Synced { through: self.last_durable, file_bytes: 0 });
        };

        current.is_to_be_recorded |=
            self.log_directory.is_some() && self.index.take_logdir_request();
        // A file that `oxkeeper.logdir` names must survive a power cut, also without `forceSync`.
        let must_sync = self.options.force_sync || current.is_to_be_recorded;
        if must_sync && current.durable_position < current.position {
            // `oxkeeper.logdir` is written before the first acknowledgement, so that a start after
            // any crash knows that there are logs. Later files are not recorded: that would make
            // each roll wait for the disk of the snapshots.
            if std::mem::take(&mut current.is_to_be_recorded)
                && let Some(log_directory) = &self.log_directory
            {
                let first = current.first;
                let (synced, prepared) = together::join(
                    current.file.is_simulated(),
                    || current.make_durable(&self.disk, &self.directory, &self.failed),
                    || log_directory.prepare(LogState::Open(first)),
                );

                // The record must not name a log that a power cut could still take away.
                synced?;
                if log_directory.record_prepared(prepared) {
                    self.recorded = Some(first);
                }
            } else {
                current.make_durable(&self.disk, &self.directory, &self.failed)?;
            }
        }
        debug_assert!(
            current.is_name_durable || !self.options.force_sync,
            "fsync-is-never-retried: records count only in a file whose name is durable"
        );

        current.durable_position = current.position;
        if self.options.force_sync {
            self.durable_end.advance(current.prefix(self.last));
        }
        self.last_durable = self.last;
        self.index.set_end(self.last, current.position, current.size);

        let synced = Synced { through: self.last_durable, file_bytes: current.size };
        if self.options.size_limit_bytes.is_some_and(|limit| current.size > limit) {
            current.is_due_to_roll = true;
        }
        Ok(synced)
    }

    /// Fsyncs and closes the current file. The next append begins another.
    pub fn roll(&mut self) -> Result<Synced, SyncError> {
        let synced = self.sync()?;
        self.fsync_before_roll()?;
        self.leave_file();
        Ok(synced)
    }

    /// Like [`TxnLog::roll`], but continues the current file if the next cannot be created.
    pub fn roll_if_possible(&mut self) -> Result<(), SyncError> {
        self.sync()?;
        self.fsync_before_roll()?;
        if let Some(current) = &mut self.current {
            current.is_due_to_roll = true;
        }
        Ok(())
    }

    /// Makes the current file durable before the next one exists, also without `force_sync`.
    /// Otherwise a power cut could leave a gap between them, which recovery refuses.
    fn fsync_before_roll(&mut self) -> Result<(), SyncError> {
        let Some(current) = &mut self.current else { return Ok(()) };
        if current.fsynced_position < current.position {
            current.make_durable(&self.disk, &self.directory, &self.failed)?;
        }
        if !self.options.force_sync {
            self.durable_end.advance(current.prefix(self.last));
        }
        Ok(())
    }

    /// Closes the current file, if there is one, without an fsync.
    fn leave_file(&mut self) {
        if let Some(current) = self.current.take() {
            self.earlier_bytes += current.size;
        }
    }

    /// The length of the current file, padding included (0 without one).
    pub fn current_bytes(&self) -> u64 {
        self.current.as_ref().map_or(0, |current| current.size)
    }

    /// The length of all logs, padding included.
    pub fn total_bytes(&self) -> u64 {
        self.earlier_bytes + self.current_bytes()
    }

    /// The last zxid, appended or found at the start.
    pub fn last_appended(&self) -> Option<Zxid> {
        self.last
    }

    /// Whether everything appended is durable (without `force_sync`: was given to the system).
    pub fn is_durable(&self) -> bool {
        self.last_durable == self.last
    }

    /// Fails if an earlier error has left the log in doubt.
    fn check_not_failed(&self) -> Result<(), SyncError> {
        match self.failed.get() {
            Some(reason) => Err(SyncError(reason.clone())),
            None => Ok(()),
        }
    }

    /// Marks the log as in doubt, so that all further writes fail. Returns the first such reason.
    fn fail(&mut self, reason: String) -> AppendError {
        AppendError::Fatal(self.failed.get_or_init(|| reason).clone())
    }
}

/// The space that a new file gets after its first records.
struct Padding {
    /// The end of the zeros that are written together with the records.
    filled: u64,
    /// The length of the file, whose rest is a hole.
    size: u64,
}

/// Writes the first records of a file. A prepared file needs no `padding`.
fn write_first_batch<P: AsRef<[u8]>>(
    mut batch: BatchWriter<'_>,
    payloads: &[P],
    padding: Option<Padding>,
) -> io::Result<()> {
    for payload in payloads {
        batch.record(payload.as_ref())?;
    }
    let Some(Padding { filled, size }) = padding else { return batch.write() };

    batch.buffer.resize((filled - batch.at) as usize, 0);
    batch.write()?;
    if size > filled {
        batch.file.set_size(size)?;
    }
    Ok(())
}

fn sync_failure(path: &Path, error: &io::Error) -> String {
    format!("cannot fsync the transaction log {}: {error}", path.display())
}
