//! Where in the logs a transaction is, to a few megabytes: a learner that lacks the end of a long
//! log does not cost a look at all of it. The writer of the log and the start, which reads all,
//! note places; nothing is believed that only looks like a record.
//!
//! The logs themselves are noted, too: one that somebody removes between two others would leave a
//! hole that no zxid shows.

use crate::recovery::needed_from;
use oxkeeper_proto::zxid::Zxid;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// One place in so many bytes of a log is noted.
const STEP_BYTES: u64 = 4 << 20;
/// 16 GiB of log.
const MOST_PLACES: usize = 4096;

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
    /// The zxids in the names of the logs.
    logs: VecDeque<Zxid>,
}

/// Places and logs; clones share them.
#[derive(Clone, Debug, Default)]
pub struct LogIndex(Arc<Mutex<Notes>>);

impl LogIndex {
    fn lock(&self) -> MutexGuard<'_, Notes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a record at this offset is worth a place, if the last one of its log is there.
    pub fn is_due(last_offset: u64, offset: u64) -> bool {
        offset >= last_offset + STEP_BYTES
    }

    /// Notes a place behind all others; the oldest goes if there are too many.
    pub fn note(&self, place: Waypoint) {
        push(&mut self.lock().places, place);
    }

    /// Notes a log behind all others.
    pub fn begin_log(&self, log: Zxid) {
        let logs = &mut self.lock().logs;
        if logs.back() != Some(&log) {
            push(logs, log);
        }
    }

    /// The logs from the one on that holds what follows `base`, as far as they are known.
    pub fn logs_behind(&self, base: Zxid) -> Vec<Zxid> {
        let logs = &self.lock().logs;
        let from = needed_from(logs.iter().copied(), base);
        logs.range(from..).copied().collect()
    }

    /// Forgets what lies behind a zxid.
    pub fn cut(&self, zxid: Zxid) {
        let notes = &mut *self.lock();
        notes.places.retain(|place| place.zxid <= zxid);
        notes.logs.retain(|log| *log <= zxid);
    }

    /// Forgets everything: other logs take the place of these.
    pub fn clear(&self) {
        *self.lock() = Notes::default();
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
    if notes.len() >= MOST_PLACES {
        notes.pop_front();
    }
    notes.push_back(note);
}
