//! Prepares space for the transaction log on a helper thread.
//!
//! An fdatasync is cheapest when it changes no metadata. Writing into a hole, or into space
//! reserved with fallocate, makes each fsync commit the file system's journal. So the log writes
//! into space that was filled with zeros before. The writer fills only a small first chunk itself,
//! so that a new server's first write is quick. [`ZeroAhead::run`] fills the rest on another
//! thread. The file has the length that ZooKeeper would give it, and the part after the zeros is a
//! hole.
//!
//! While a long log is written, the next file is prepared under a temporary name. Otherwise the
//! first batches after a roll would each wait for space.
//!
//! No zeros are written if the records are large, or if the log is *saturated*, which means that
//! its batches are large. The module `load` decides both.

use super::{TxnLog, initial_size, lock, sync_failure};
use crate::disk::write_back::{Pace, WriteBack};
use crate::disk::{DiskRef, FileRef, OpenMode};
use crate::format::log::FILE_HEADER;
use crate::names;
use crate::txn_log::DurableEnd;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

/// The size of one write of zeros. The helper holds the lock of [`FillState`] during that write, so
/// an append may have to wait for it.
const ZERO_CHUNK_BYTES: usize = 64 << 10;
/// The space that is filled ahead of the log: more than a fast client can use while the helper
/// sleeps (100 MB/s for 80 ms).
const ZERO_AHEAD_BYTES: u64 = 8 << 20;
/// Extra zeros beyond the offset at which the log is expected to roll. The helper fills again only
/// when half of them are used up.
const ZERO_SPARE_BYTES: u64 = 512 << 10;
/// How many of the newest bytes of a saturated log stay in the page cache.
const CACHED_BYTES: u64 = 8 << 20;
/// The older part of a saturated log is evicted from the page cache in steps of this size.
const EVICTION_STEP_BYTES: u64 = 2 << 20;
/// The steps in which a log is written back without `force_sync`.
const WRITE_BACK_BYTES: u64 = 2 << 20;
/// The helper updates `oxkeeper.clean` whenever the fsynced part of the log has grown by this much.
/// That bounds how much of the log a start after a crash must rewrite.
const MAX_UNRECORDED_BYTES: u64 = 32 << 20;

/// The next file is prepared once the current one has used `1 / PREPARE_NEXT_DIVISOR` of its size.
/// A log of few transactions needs none.
const PREPARE_NEXT_DIVISOR: u64 = 16;

/// The file that is prepared for the records after the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum NextFile {
    #[default]
    Missing,
    /// A task to create the file has been handed to the helper.
    Begun,
    /// It could not be created.
    Failed,
    /// The file exists and has the length `size`. It holds the log header, and zeros up to the
    /// offset `filled`.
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
    /// Drops the records before the offset `until` from the page cache.
    Evict { file: FileRef, until: u64 },
    /// Starts writing the records before the offset `until` to the disk, without waiting.
    WriteBack { file: FileRef, until: u64 },
    /// Stores in `oxkeeper.clean` how far the log is fsynced.
    Record(Arc<DurableEnd>),
}

impl ZeroAhead {
    /// Runs the task. If an fsync of the open log fails here, the log refuses all further writes.
    /// Other errors cost only speed: the log then writes into a hole, and notices a full disk in
    /// its own writes.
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

        // Write the log header now, because the file is renamed to `log.<zxid>` before its first
        // records are written. After a crash in between, ZooKeeper can start on a log without
        // records, but not on one that has zeros in place of its header.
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
    /// Returns a task for the helper thread if one is due. Call this after each append; it is cheap
    /// when there is nothing to do.
    pub fn preallocate(&mut self) -> Option<ZeroAhead> {
        self.preallocate_for(u64::MAX)
    }

    /// Works like [`TxnLog::preallocate`], for a caller that will roll the log after `txns` more
    /// transactions. It avoids writing zeros far beyond that point, where no record would use them.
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

    /// Returns a task that drops old records of a saturated log from the page cache. The kernel can
    /// then reuse those pages for new records. That is faster than using fresh pages, especially in
    /// a virtual machine whose host has to provide them first.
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
        // No file is prepared for a short or staged log, nor a second time.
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

        // Open the file before the rename, so that nothing can fail after the rename. If something
        // did, the writer would continue in the old log, while this empty file already had the name
        // of a later log. Recovery would then skip the further records in the old log.
        let prepared = self.directory.join(names::NEXT_LOG);
        let file = self.disk.open(&prepared, OpenMode::ReadWrite).ok()?;
        // The first `sync` makes this name durable, before anything is acknowledged. A crash until
        // then can leave a log without records, which a start removes.
        self.disk.rename(&prepared, path).ok()?;
        Some((file, filled))
    }
}
