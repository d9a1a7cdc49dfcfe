//! A sparse in-memory index from zxid to log offset, accurate to a few megabytes, so that syncing a
//! learner need not scan a whole log. Offsets come only from the log writer and from recovery,
//! because znode data can look like a record boundary.
//!
//! The index also lists the log files. Removing one between two others could leave a gap that the
//! zxids do not reveal.

use super::known::KnownLog;
use crate::disk::kept_file::KeptFile;
use crate::names::needed_from;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::zxid::Zxid;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

/// One place in so many bytes of a log is noted.
const STEP_BYTES: u64 = 4 << 20;
/// 16 GiB of log.
const MAX_WAYPOINTS: usize = 4096;
/// Bounds the descriptors from which removed logs can be copied back.
const MAX_KEPT_LOGS: usize = 16;

/// The beginning of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waypoint {
    /// The zxid in the log's name.
    pub log: Zxid,
    /// The record's zxid.
    pub zxid: Zxid,
    /// Where it begins.
    pub offset: u64,
}

/// What is noted, in order of zxids.
#[derive(Debug, Default)]
struct Notes {
    places: VecDeque<Waypoint>,
    logs: VecDeque<KnownLog>,
    /// The last synced zxid of the history, which may be in a snapshot only.
    last: Option<Zxid>,
    /// The log that is being created.
    announced: Option<Zxid>,
    /// See [`LogIndex::request_record`].
    is_record_requested: bool,
}

/// Places and logs; clones share them.
#[derive(Clone, Debug, Default)]
pub struct LogIndex(Arc<Mutex<Notes>>);

impl LogIndex {
    fn lock(&self) -> MutexGuard<'_, Notes> {
        unpoisoned(self.0.lock())
    }

    /// Whether a record at this offset is worth a place, if the last one of its log is there.
    pub fn is_due(last_offset: u64, offset: u64) -> bool {
        offset >= last_offset + STEP_BYTES
    }

    /// Notes a place behind all others; the oldest goes if there are too many.
    pub fn note(&self, place: Waypoint) {
        push(&mut self.lock().places, place);
    }

    /// Notes a log before its file exists, so that the file is never taken for somebody else's.
    pub fn announce(&self, log: Zxid) {
        self.lock().announced = Some(log);
    }

    /// Notes a log behind all others.
    pub(crate) fn begin_log(&self, log: KnownLog) {
        let notes = &mut *self.lock();
        if notes.logs.back().is_some_and(|newest| newest.first == log.first) {
            notes.logs.pop_back();
        }
        push(&mut notes.logs, log);
        notes.announced = None;
        if let Some(old) = notes.logs.iter_mut().nth_back(MAX_KEPT_LOGS) {
            old.kept = None;
        }
    }

    /// Replaces what is known of a log.
    pub(crate) fn update(&self, log: KnownLog) {
        if let Some(known) = self.lock().logs.iter_mut().rfind(|known| known.first == log.first) {
            *known = log;
        }
    }

    /// Takes the descriptor from which a log could be copied back.
    pub(crate) fn take_kept(&self, first: Zxid) -> Option<KeptFile> {
        self.lock().logs.iter_mut().rfind(|log| log.first == first)?.kept.take()
    }

    /// Asks the writer to put the log that it syncs next into `oxkeeper.logdir`.
    pub(crate) fn request_record(&self) {
        self.lock().is_record_requested = true;
    }

    pub(crate) fn take_record_request(&self) -> bool {
        std::mem::take(&mut self.lock().is_record_requested)
    }

    /// Closes the logs that a snapshot covers, so that a purge frees their space.
    pub(crate) fn close_unneeded(&self, base: Zxid) {
        let mut notes = self.lock();
        let from = needed_from(notes.logs.iter().map(|log| log.first), base);
        let needed = notes.logs.get(from).map(|log| log.first);
        let is_unneeded = |log: &KnownLog| Some(log.first) < needed || log.is_covered_by(base);
        let unneeded = notes.logs.iter_mut().filter(|log| is_unneeded(log));
        let files: Vec<_> = unneeded.filter_map(|log| log.kept.take()).collect();
        // Closing a removed file frees its space, for which the log writer must not wait.
        drop(notes);
        drop(files);
    }

    /// Notes where the newest log ends; see [`KnownLog::set_end`].
    pub fn set_end(&self, last: Option<Zxid>, end: u64, size: u64) {
        let mut notes = self.lock();
        notes.last = last;
        if let Some(log) = notes.logs.back_mut() {
            log.set_end(last, end, size);
        }
    }

    /// Returns the zxid after which a new log continues.
    pub fn last(&self) -> Option<Zxid> {
        self.lock().last
    }

    /// Returns the known logs that may hold transactions after `base`.
    pub(crate) fn needed(&self, base: Zxid) -> Vec<KnownLog> {
        let logs = &self.lock().logs;
        let from = needed_from(logs.iter().map(|log| log.first), base);
        logs.range(from..).filter(|log| !log.is_covered_by(base)).cloned().collect()
    }

    pub(crate) fn newest(&self) -> Option<KnownLog> {
        self.lock().logs.back().cloned()
    }

    pub(crate) fn find(&self, first: Zxid) -> Option<KnownLog> {
        self.lock().logs.iter().rfind(|log| log.first == first).cloned()
    }

    /// Returns whether a log is known, is being created, or is too old to be remembered.
    pub fn may_own(&self, first: Zxid) -> bool {
        let Notes { logs, announced, .. } = &*self.lock();
        *announced == Some(first)
            || logs.iter().any(|log| log.first == first)
            || (logs.len() == MAX_WAYPOINTS && first < logs[0].first)
    }

    /// Forgets a log and all earlier ones.
    pub fn forget_through(&self, first: Zxid) {
        self.lock().logs.retain(|log| log.first > first);
    }

    /// Forgets what lies behind a zxid.
    pub fn cut(&self, zxid: Zxid) {
        let notes = &mut *self.lock();
        notes.last = Some(zxid);
        notes.places.retain(|place| place.zxid <= zxid);
        notes.logs.retain(|log| log.first <= zxid);
    }

    /// Starts again with a history that ends at `last`.
    pub fn reset(&self, last: Zxid) {
        *self.lock() = Notes { last: Some(last), ..Notes::default() };
    }

    /// Where to begin in a log if nothing up to this zxid is wanted but the transaction itself;
    /// `None`: at its beginning.
    pub fn offset(&self, log: Zxid, zxid: Zxid) -> Option<u64> {
        self.lock()
            .places
            .iter()
            .rev()
            .find(|place| place.log == log && place.zxid <= zxid)
            .map(|place| place.offset)
    }
}

/// Adds to the end; the oldest goes if there are too many.
fn push<T>(notes: &mut VecDeque<T>, note: T) {
    if notes.len() >= MAX_WAYPOINTS {
        notes.pop_front();
    }
    notes.push_back(note);
}
