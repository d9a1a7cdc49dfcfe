//! Prepares space for the transaction log on a helper thread.
//!
//! An fdatasync is cheapest when it changes no metadata, so the log writes into space that was
//! filled with zeros before. A hole, or space reserved with fallocate, costs a commit of the file
//! system's journal in each fsync. The first chunk is small, so that a new server's first write is
//! quick; [`ZeroAhead::run`] fills the others on another thread. The file has the length that Java
//! would give it, and its rest is a hole. The next file is prepared in the same way while a long
//! one is written, under a temporary name. Otherwise the batches that come when it begins would
//! wait for space one after the other. Large batches and large records get no zeros (`load`).

use super::{TxnLog, initial_size, lock, sync_failure};
use crate::disk::write_back::{Pace, WriteBack};
use crate::disk::{DiskRef, FileRef, OpenMode};
use crate::format::log::FILE_HEADER;
use crate::names;
use crate::txn_log::DurableEnd;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

/// The size of one write of the helper that fills space ahead. The log may have to wait for one.
const ZERO_CHUNK_BYTES: usize = 64 << 10;
/// The space that is filled ahead of the log: more than a fast client can use while the helper
/// sleeps (100 MB/s for 80 ms).
const ZERO_AHEAD_BYTES: u64 = 8 << 20;
/// The space that is filled beyond the expected end of a file. Half of it must be used up before
/// more is filled.
const ZERO_SPARE_BYTES: u64 = 512 << 10;
/// The end of a saturated log that stays in the page cache.
const CACHED_BYTES: u64 = 8 << 20;
/// The older part of a saturated log is evicted from the page cache in steps of this size.
const EVICTION_STEP_BYTES: u64 = 2 << 20;
/// The steps in which a log is written back without `force_sync`.
const WRITE_BACK_BYTES: u64 = 2 << 20;
/// The helper records the durable end after this much log, which bounds what a start rewrites.
const MAX_UNRECORDED_BYTES: u64 = 32 << 20;

/// The next file is prepared once the current one has used `1 / PREPARE_NEXT_DIVISOR` of its size.
/// A log of few transactions needs none.
const PREPARE_NEXT_DIVISOR: u64 = 16;

/// The file that is prepared for the records after the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum NextFile {
    #[default]
    Missing,
    /// A helper is to create it.
    Begun,
    /// It could not be created.
    Failed,
    /// It has this length, and is filled with its header and zeros up to here.
    Ready { size: u64, filled: u64 },
}

/// The state shared with the helper, which must never write zeros over a record.
#[derive(Debug)]
pub(super) struct FillState {
    /// The end of what the log has written or is about to write.
    pub(super) written: u64,
    /// The end of the space that is filled with zeros.
    pub(super) zeroed: u64,
    /// Whether a helper is running.
    pub(super) is_busy: bool,
}

/// Prepares space for a log, on a thread that may wait for the disk.
pub struct ZeroAhead(Task);

/// The work for the helper thread.
enum Task {
    /// Writes zeros ahead of the records in the current file.
    Fill(FillTask),
    /// Prepares the next file.
    Create(CreateTask),
    Evict {
        file: FileRef,
        until: u64,
    },
    WriteBack {
        file: FileRef,
        until: u64,
    },
    /// Stores in `oxkeeper.clean` how far the log is fsynced.
    Record(Arc<DurableEnd>),
}

impl ZeroAhead {
    /// Prepares the space. A failed fsync of the open log is final: the log refuses all further
    /// writes. Other errors cost only speed, since the log then writes into a hole and finds a full
    /// disk itself.
    pub fn run(self) -> io::Result<()> {
        match self.0 {
            Task::Fill(task) => task.run(),
            Task::Create(task) => task.run(),
            Task::Evict { file, until } => file.evict_range(0..until),
            // A call that does not wait leaves any write error for the log's own fsync to report.
            Task::WriteBack { file, until } => file.write_back(0..until, false),
            Task::Record(durable_end) => {
                durable_end.record(MAX_UNRECORDED_BYTES);
                Ok(())
            }
        }
    }
}

/// Makes the next file.
struct CreateTask {
    disk: DiskRef,
    path: PathBuf,
    size: u64,
    next: Arc<Mutex<NextFile>>,
}

impl CreateTask {
    fn run(self) -> io::Result<()> {
        let filled = self.size.min(ZERO_AHEAD_BYTES);
        let created = self.make(filled);
        if created.is_err() {
            let _ = self.disk.remove(&self.path);
        }

        *lock(&self.next) = if created.is_ok() {
            NextFile::Ready { size: self.size, filled }
        } else {
            NextFile::Failed
        };
        created
    }

    fn make(&self, filled: u64) -> io::Result<()> {
        // Create a new file rather than truncate an old one, which a helper may still have open.
        let _ = self.disk.remove(&self.path);
        let file = self.disk.open(&self.path, OpenMode::Create)?;

        // The file gets the name of a log before its first records. After a crash in between, Java
        // starts on a log without records, but not on one that has zeros in place of its header.
        let mut chunk = vec![0; ZERO_CHUNK_BYTES];
        chunk[..FILE_HEADER.len()].copy_from_slice(&FILE_HEADER);
        let mut write_back = WriteBack::starting_at(0);
        for start in (0..filled).step_by(ZERO_CHUNK_BYTES) {
            let n = (filled - start).min(ZERO_CHUNK_BYTES as u64);
            file.write_all_at(&chunk[..n as usize], start)?;
            chunk[..FILE_HEADER.len()].fill(0);
            write_back.advance(&*file, start + n, Pace::Background)?;
        }

        file.set_size(self.size)?;
        file.sync_data()
    }
}

/// Fills space of the current file with zeros.
struct FillTask {
    disk: DiskRef,
    path: PathBuf,
    fill_state: Arc<Mutex<FillState>>,
    until: u64,
    failed: Arc<OnceLock<String>>,
}

impl FillTask {
    fn run(self) -> io::Result<()> {
        // The helper opens the file again, because Linux reports a write error only once to each
        // open file. Through the log's own one, the helper's fsync could consume the error, and the
        // log would acknowledge records that were never written (`fsync-is-never-retried`).
        let file = self.disk.open(&self.path, OpenMode::ReadWrite)?;
        let zeros = vec![0; ZERO_CHUNK_BYTES];
        let fail = |error: &io::Error| {
            let _ = self.failed.set(sync_failure(&self.path, error));
        };

        let mut write_back = None;
        let mut last_end = None;
        loop {
            let mut fill_state = lock(&self.fill_state);
            let start = fill_state.zeroed.max(fill_state.written);
            // Stop at the target, or if `start` has moved backwards. The log moves both offsets
            // back when the disk is full, and further zeros would use the space that it needs.
            if start >= self.until || last_end > Some(start) {
                break;
            }

            let end = self.until.min(start + ZERO_CHUNK_BYTES as u64);
            file.write_all_at(&zeros[..(end - start) as usize], start)?;
            fill_state.zeroed = end;
            drop(fill_state);

            last_end = Some(end);
            let write_back = write_back.get_or_insert_with(|| WriteBack::starting_at(start));
            write_back.advance(&*file, end, Pace::Background).inspect_err(fail)?;
        }

        if last_end.is_some() { file.sync_data().inspect_err(fail) } else { Ok(()) }
    }
}

impl Drop for FillTask {
    fn drop(&mut self) {
        lock(&self.fill_state).is_busy = false;
    }
}

impl TxnLog {
    /// Returns work for a helper thread if more space should be prepared. To be called after each
    /// append; costs nothing otherwise.
    pub fn preallocate(&mut self) -> Option<ZeroAhead> {
        self.preallocate_for(u64::MAX)
    }

    /// As [`TxnLog::preallocate`], for a caller that will roll the log after so many further
    /// transactions. Zeros after them would take the disk's time and space for nothing.
    pub fn preallocate_for(&mut self, txns: u64) -> Option<ZeroAhead> {
        if self.durable_end.unrecorded_bytes() > MAX_UNRECORDED_BYTES {
            return Some(ZeroAhead(Task::Record(self.durable_end.clone())));
        }
        if !self.options.force_sync
            && let Some(task) = self.write_back_task()
        {
            return Some(task);
        }
        if self.load.is_saturated() {
            return self.eviction_task();
        }
        if self.load.has_mostly_large_records() {
            return None;
        }

        let current = self.current.as_mut()?;
        if current.position < current.prepared_until || current.is_due_to_roll {
            return None;
        }
        let mut fill_state = lock(&current.fill_state);
        if self.failed.get().is_some() || fill_state.is_busy {
            return None;
        }

        // Estimate the bytes until the roll from the average record length. Fill `ahead` bytes, but
        // only once fewer than `min_ahead` are left, so that each task has enough work.
        let expected = txns.saturating_mul(current.position.div_ceil(current.records));
        let ahead = expected.saturating_add(ZERO_SPARE_BYTES).min(ZERO_AHEAD_BYTES);
        let min_ahead = (ahead - ZERO_SPARE_BYTES / 2).min(ZERO_AHEAD_BYTES / 2);
        let until = (current.position + ahead).min(current.size);

        // Fill nothing if there are enough zeros. Also fill nothing on a system that reports a
        // write error only to the first fsync (Linux before 4.13). The helper's fsync could consume
        // the error there, and the writer could acknowledge lost records before it hears of it.
        if !current.file.reports_errors_per_handle()
            || fill_state.zeroed >= until
            || fill_state.zeroed >= current.position + min_ahead
        {
            let enough_until = fill_state.zeroed.saturating_sub(min_ahead);
            drop(fill_state);
            return self.next_file_task(enough_until);
        }

        fill_state.is_busy = true;
        Some(ZeroAhead(Task::Fill(FillTask {
            disk: self.disk.clone(),
            path: current.path.clone(),
            fill_state: current.fill_state.clone(),
            until,
            failed: self.failed.clone(),
        })))
    }

    /// Returns a task that writes unsynced records back, so that the fsync at the next roll has
    /// little to wait for.
    fn write_back_task(&mut self) -> Option<ZeroAhead> {
        let current = self.current.as_mut()?;
        let until = current.position / WRITE_BACK_BYTES * WRITE_BACK_BYTES;
        let previous = std::mem::replace(&mut current.written_back_until, until);
        (previous < until).then(|| ZeroAhead(Task::WriteBack { file: current.file.clone(), until }))
    }

    /// Returns a task that drops old records of a saturated log from the page cache. The next ones
    /// then get the same pages, which is faster than new ones, and much faster in a virtual machine
    /// whose host has to provide them first.
    fn eviction_task(&mut self) -> Option<ZeroAhead> {
        let current = self.current.as_mut()?;
        let evictable = current.durable_position.saturating_sub(CACHED_BYTES);
        let until = evictable / EVICTION_STEP_BYTES * EVICTION_STEP_BYTES;
        let previous = std::mem::replace(&mut current.evicted_until, until);
        (previous < until).then(|| ZeroAhead(Task::Evict { file: current.file.clone(), until }))
    }

    /// Returns a task that creates the next file, if that is due. The current one has enough zeros
    /// until its position reaches `enough_until`.
    fn next_file_task(&mut self, enough_until: u64) -> Option<ZeroAhead> {
        let current = self.current.as_mut()?;
        let size = initial_size(self.options.pre_alloc_bytes);
        let long_from = size / PREPARE_NEXT_DIVISOR;
        let is_long = size > FILE_HEADER.len() as u64 && current.position >= long_from;

        let mut next = lock(&self.next);
        if !is_long || *next != NextFile::Missing || !self.prefix.is_empty() {
            // Check again when the zeros run low, or earlier if the current file reaches
            // `long_from` before that.
            current.prepared_until =
                if is_long { enough_until } else { enough_until.min(long_from) };
            return None;
        }

        *next = NextFile::Begun;
        let path = self.directory.join(names::NEXT_LOG);
        Some(ZeroAhead(Task::Create(CreateTask {
            disk: self.disk.clone(),
            path,
            size,
            next: self.next.clone(),
        })))
    }

    /// Renames the prepared file to `path` if its length is `wanted` and its zeros reach
    /// `records_end`. Returns the file, and the offset at which its zeros end.
    pub(super) fn take_prepared_file(
        &mut self,
        path: &Path,
        wanted: u64,
        records_end: u64,
    ) -> Option<(FileRef, u64)> {
        let mut next = lock(&self.next);
        let NextFile::Ready { size, filled } = *next else { return None };
        if size != wanted || filled < records_end {
            return None;
        }
        *next = NextFile::Missing;

        // Open the file before the rename, so that nothing can fail afterwards. After a failure the
        // writer would continue in the old log, and recovery would skip those records because this
        // empty log has a later name.
        let prepared = self.directory.join(names::NEXT_LOG);
        let file = self.disk.open(&prepared, OpenMode::ReadWrite).ok()?;
        // The first `sync` makes this name durable, before anything is acknowledged. A crash until
        // then can leave a log without records, which a start removes.
        self.disk.rename(&prepared, path).ok()?;
        Some((file, filled))
    }
}
