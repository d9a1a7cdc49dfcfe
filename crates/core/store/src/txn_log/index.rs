//! A sparse in-memory index from zxid to log offset, accurate to a few megabytes, so that syncing a
//! learner need not scan a whole log. Offsets come only from the log writer and from recovery,
//! because znode data can look like a record boundary.
//!
//! The index also lists the log files. Removing one between two others could leave a gap that the
//! zxids do not reveal.

use super::known::KnownLog;
use crate::disk::kept_file::KeptFile;
use crate::names::first_needed_log_index;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::zxid::Zxid;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

/// The distance between two indexed records of a log.
const STEP_BYTES: u64 = 4 << 20;
/// The most index entries, which is enough for 16 GiB of log. The lists of logs and of epoch ends
/// have the same limit.
const MAX_ENTRIES: usize = 4096;
/// Only this many of the newest logs keep an open descriptor, from which they can be copied back if
/// they are deleted.
const MAX_KEPT_LOGS: usize = 16;

/// The beginning of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    /// The zxid in the log's name.
    pub log: Zxid,
    /// The record's zxid.
    pub zxid: Zxid,
    /// Where it begins.
    pub offset: u64,
}

/// The state that the clones of a [`LogIndex`] share. All lists are in the order of zxids.
#[derive(Debug, Default)]
struct IndexState {
    index_entries: VecDeque<IndexEntry>,
    logs: VecDeque<KnownLog>,
    /// The last synced zxid of the history, which may be in a snapshot only.
    last: Option<Zxid>,
    /// The last zxid of each earlier epoch that was replayed or logged.
    epoch_ends: VecDeque<Zxid>,
    /// The log that is being created.
    announced: Option<Zxid>,
    /// See [`LogIndex::request_logdir_update`].
    is_logdir_update_requested: bool,
}

/// The index of records and the list of logs. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogIndex(Arc<Mutex<IndexState>>);

impl LogIndex {
    fn lock(&self) -> MutexGuard<'_, IndexState> {
        unpoisoned(self.0.lock())
    }

    /// Whether a record at `offset` needs an entry, if its log's last entry is at `last_offset`.
    pub(crate) fn is_due(last_offset: u64, offset: u64) -> bool {
        offset >= last_offset + STEP_BYTES
    }

    /// Adds an entry, and drops the oldest if there are too many.
    pub(crate) fn add_entry(&self, entry: IndexEntry) {
        let entries = &mut self.lock().index_entries;
        if let Err(at) = entries.binary_search_by_key(&entry.zxid, |entry| entry.zxid) {
            entries.insert(at, entry);
        }
        if entries.len() > MAX_ENTRIES {
            entries.pop_front();
        }
    }

    pub(crate) fn entries(&self) -> Vec<IndexEntry> {
        self.lock().index_entries.iter().copied().collect()
    }

    /// Notes the last zxid of an epoch that recovery has found before the newest one.
    pub(crate) fn add_epoch_end(&self, zxid: Zxid) {
        push_bounded(&mut self.lock().epoch_ends, zxid);
    }

    /// Counts the synced transactions after a zxid.
    pub(crate) fn count_after(&self, base: Zxid) -> u64 {
        let state = self.lock();
        let ends = state.epoch_ends.iter().chain(&state.last).filter(|end| **end > base);
        // Zxids are consecutive within an epoch. So each epoch contributes the distance to its last
        // zxid from `base` or from the epoch's start, whichever is later.
        ends.map(|end| end.0.abs_diff(base.max(Zxid::new(end.epoch(), 0)).0)).sum()
    }

    /// Registers a log before its file is created, so that a concurrent integrity check does not
    /// take the file for a foreign one.
    pub(crate) fn announce(&self, log: Zxid) {
        self.lock().announced = Some(log);
    }

    /// Adds a log as the newest one. It replaces the previous newest if that has the same name.
    pub(crate) fn begin_log(&self, log: KnownLog) {
        let state = &mut *self.lock();
        if state.logs.back().is_some_and(|newest| newest.first == log.first) {
            state.logs.pop_back();
        }
        push_bounded(&mut state.logs, log);
        state.announced = None;
        if let Some(old) = state.logs.iter_mut().nth_back(MAX_KEPT_LOGS) {
            old.kept_file = None;
        }
    }

    /// Replaces what is known of a log.
    pub(crate) fn update(&self, log: KnownLog) {
        if let Some(known) = self.lock().logs.iter_mut().rfind(|known| known.first == log.first) {
            *known = log;
        }
    }

    /// Takes the descriptor from which a log could be copied back.
    pub(crate) fn take_kept_file(&self, first: Zxid) -> Option<KeptFile> {
        self.lock().logs.iter_mut().rfind(|log| log.first == first)?.kept_file.take()
    }

    /// Asks the writer to put the log that it syncs next into `oxkeeper.logdir`.
    pub(crate) fn request_logdir_update(&self) {
        self.lock().is_logdir_update_requested = true;
    }

    /// Returns and clears the request of [`Self::request_logdir_update`].
    pub(crate) fn take_logdir_request(&self) -> bool {
        std::mem::take(&mut self.lock().is_logdir_update_requested)
    }

    /// Closes the logs that a snapshot covers, so that a purge frees their space.
    pub(crate) fn close_unneeded(&self, base: Zxid) {
        let mut state = self.lock();
        let from = first_needed_log_index(state.logs.iter().map(|log| log.first), base);
        let needed = state.logs.get(from).map(|log| log.first);
        let is_unneeded = |log: &KnownLog| Some(log.first) < needed || log.is_covered_by(base);
        let unneeded = state.logs.iter_mut().filter(|log| is_unneeded(log));
        let files: Vec<_> = unneeded.filter_map(|log| log.kept_file.take()).collect();

        // Release the lock before closing the files. Closing a deleted file frees its blocks, which
        // can be slow, and the log writer needs the lock.
        drop(state);
        drop(files);
    }

    /// Notes where the newest log ends; see [`KnownLog::set_end`].
    pub(crate) fn set_end(&self, last: Option<Zxid>, end: u64, size: u64) {
        let mut state = self.lock();
        if let (Some(previous), Some(last)) = (state.last, last)
            && previous.epoch() < last.epoch()
        {
            push_bounded(&mut state.epoch_ends, previous);
        }

        state.last = last;
        if let Some(log) = state.logs.back_mut() {
            log.set_end(last, end, size);
        }
    }

    /// Returns the zxid after which a new log continues.
    pub(crate) fn last(&self) -> Option<Zxid> {
        self.lock().last
    }

    /// Returns the known logs that may hold transactions after `base`.
    pub(crate) fn needed_after(&self, base: Zxid) -> Vec<KnownLog> {
        let logs = &self.lock().logs;
        let from = first_needed_log_index(logs.iter().map(|log| log.first), base);
        logs.range(from..).filter(|log| !log.is_covered_by(base)).cloned().collect()
    }

    /// Returns the logs that a start from a snapshot at `base` opens. Startup selects them by name,
    /// so unlike [`Self::needed_after`] this includes logs that the snapshot covers entirely.
    pub(crate) fn opened_after(&self, base: Zxid) -> Vec<KnownLog> {
        let logs = &self.lock().logs;
        let from = first_needed_log_index(logs.iter().map(|log| log.first), base);
        logs.range(from..).cloned().collect()
    }

    pub(crate) fn newest(&self) -> Option<KnownLog> {
        self.lock().logs.back().cloned()
    }

    pub(crate) fn find(&self, first: Zxid) -> Option<KnownLog> {
        self.lock().logs.iter().rfind(|log| log.first == first).cloned()
    }

    /// Returns whether the log with this first zxid may be this server's own: it is in the list, is
    /// being created, or is older than everything in a full list.
    pub(crate) fn may_own(&self, first: Zxid) -> bool {
        let IndexState { logs, announced, .. } = &*self.lock();
        *announced == Some(first)
            || logs.iter().any(|log| log.first == first)
            || (logs.len() == MAX_ENTRIES && first < logs[0].first)
    }

    /// Forgets a log and all earlier ones.
    pub(crate) fn forget_through(&self, first: Zxid) {
        self.lock().logs.retain(|log| log.first > first);
    }

    /// Forgets what lies after a zxid.
    pub(crate) fn truncate_after(&self, zxid: Zxid) {
        let state = &mut *self.lock();
        state.last = Some(zxid);
        state.epoch_ends.retain(|end| end.epoch() < zxid.epoch());
        state.index_entries.retain(|entry| entry.zxid <= zxid);
        state.logs.retain(|log| log.first <= zxid);
    }

    /// Starts again with a history that ends at `last`.
    pub(crate) fn reset(&self, last: Zxid) {
        *self.lock() = IndexState { last: Some(last), ..IndexState::default() };
    }

    /// Returns the offset of the last indexed record of a log that is not after `zxid`. Without
    /// one, the log must be read from its beginning.
    pub(crate) fn offset(&self, log: Zxid, zxid: Zxid) -> Option<u64> {
        self.lock()
            .index_entries
            .iter()
            .rev()
            .find(|entry| entry.log == log && entry.zxid <= zxid)
            .map(|entry| entry.offset)
    }
}

/// Appends an item, and drops the oldest if there are too many.
fn push_bounded<T>(items: &mut VecDeque<T>, item: T) {
    if items.len() >= MAX_ENTRIES {
        items.pop_front();
    }
    items.push_back(item);
}
