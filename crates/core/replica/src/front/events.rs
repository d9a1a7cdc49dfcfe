//! Delivers watch events to client connections, sharing their encoding between watchers.
//!
//! Persistent watches let each change of a large multi reach the same many connections. Events with
//! the same watchers are therefore collected in a batch, which is encoded once. No connection is in
//! two open batches, and its batch ends before anything else is sent to it, so each client sees its
//! frames in order.
//!
//! Slow watchers of the same znodes have the same backlog, even on different reactors. To store it
//! once, it is cut into chunks, and the hash of an event decides whether a chunk ends after it
//! (content-defined chunking). The boundaries then do not depend on how the events were batched, so
//! all watchers get equal chunks, which are interned.

use super::statistics::Sizes;
use super::{ConnectionOutputs, Front, LENGTH_BYTES, Stage};
use crate::wire::frame::{self, MIN_SHARED_BYTES};
use oxkeeper_auth::PermissionCache;
use oxkeeper_proto::collections::{HashMap, SeededState};
use oxkeeper_proto::{AclList, EventType, perms};
use std::hash::BuildHasher as _;
use std::sync::Arc;

/// Maximum number of open batches. One change can need two: for the watchers of the znode, and for
/// those of its parent.
const MAX_OPEN: usize = 4;
/// A batch ends at this length. Its buffer is freed only as a whole, so a longer batch would make a
/// slow client retain many bytes that it has already received.
const MAX_BATCH_BYTES: usize = 256 << 10;
/// The mean and the minimum length of a chunk.
const CHUNK_BYTES: usize = 8 << 10;
const MIN_CHUNK_BYTES: usize = 1 << 10;
/// A batch with more watchers than this uses longer chunks, because every watcher holds a reference
/// to every chunk.
const MANY_WATCHERS: usize = 64;
const MANY_WATCHERS_CHUNK_BYTES: usize = 128 << 10;

/// Frames of events for the same watchers and under the same ACL.
struct EventBatch {
    watchers: Arc<[u32]>,
    acl: AclList,
    frames: Vec<u8>,
    count: u64,
    sizes: Sizes,
    /// Whether one of its events ends a chunk.
    has_chunk_boundary: bool,
}

/// The events of one [`Front::drain`] that are not sent yet.
#[derive(Default)]
pub(super) struct EventBatches {
    open: Vec<EventBatch>,
    /// Reusable buffer for the frames of the next batch.
    spare: Vec<u8>,
    /// Cached ACL checks, by slot. One multi can cause thousands of events for a znode with a long
    /// ACL.
    permissions: HashMap<u32, PermissionCache>,
    /// Whether the current drain has had an event.
    pub has_events: bool,
}

impl Front {
    /// Adds an event to the batch of its watchers.
    pub(super) fn add_event(
        &mut self,
        kind: EventType,
        path: &str,
        zxid: i64,
        acl: AclList,
        watchers: Arc<[u32]>,
        outputs: &mut impl ConnectionOutputs,
    ) {
        self.event_batches.has_events = true;
        let has_same_recipients = |batch: &EventBatch| {
            Arc::ptr_eq(&batch.acl, &acl)
                && (Arc::ptr_eq(&batch.watchers, &watchers) || batch.watchers == watchers)
        };
        let at = match self.event_batches.open.iter().position(has_same_recipients) {
            Some(at) => at,
            None => self.open_batch(acl, watchers, outputs),
        };

        let batch = &mut self.event_batches.open[at];
        let start = batch.frames.len();
        frame::notification(&mut batch.frames, zxid, kind, path);
        let bytes = batch.frames.len() - start - LENGTH_BYTES;
        batch.sizes =
            Sizes { last: bytes, min: batch.sizes.min.min(bytes), max: batch.sizes.max.max(bytes) };
        batch.count += 1;

        // An event ends a chunk with a probability of its size divided by the mean chunk size.
        let hash = SeededState::default().hash_one((zxid, path)) as usize;
        let is_full = batch.frames.len() >= MAX_BATCH_BYTES;
        if is_full || hash % CHUNK_BYTES < bytes {
            batch.has_chunk_boundary = true;
            // A batch with many watchers is sent only at the rarer boundaries of the longer chunks.
            if is_full
                || batch.watchers.len() <= MANY_WATCHERS
                || hash % MANY_WATCHERS_CHUNK_BYTES < bytes
            {
                self.flush_batch(at, outputs);
            }
        }
    }

    /// Opens an empty batch, and returns its position. No connection may be in two open batches, so
    /// those that share a watcher with it are sent first.
    fn open_batch(
        &mut self,
        acl: AclList,
        watchers: Arc<[u32]>,
        outputs: &mut impl ConnectionOutputs,
    ) -> usize {
        self.flush_batches(|others| intersects(others, &watchers), outputs);
        if self.event_batches.open.len() == MAX_OPEN {
            self.flush_batch(0, outputs);
        }

        self.event_batches.open.push(EventBatch {
            watchers,
            acl,
            frames: std::mem::take(&mut self.event_batches.spare),
            count: 0,
            sizes: Sizes { last: 0, min: usize::MAX, max: 0 },
            has_chunk_boundary: false,
        });
        self.event_batches.open.len() - 1
    }

    /// Sends the events that a connection has to get before its next frame.
    #[inline(never)]
    pub(super) fn send_events_of(&mut self, slot: u32, outputs: &mut impl ConnectionOutputs) {
        self.flush_batches(|watchers| watchers.binary_search(&slot).is_ok(), outputs);
    }

    /// Sends all events.
    #[inline(never)]
    pub(super) fn send_events(&mut self, outputs: &mut impl ConnectionOutputs) {
        self.flush_batches(|_| true, outputs);
        self.event_batches.permissions = HashMap::default();
        self.event_batches.has_events = false;
    }

    fn flush_batches(
        &mut self,
        is_chosen: impl Fn(&[u32]) -> bool,
        outputs: &mut impl ConnectionOutputs,
    ) {
        while let Some(at) =
            self.event_batches.open.iter().position(|batch| is_chosen(&batch.watchers))
        {
            self.flush_batch(at, outputs);
        }
    }

    /// Sends a batch to those of its watchers that may read its nodes.
    fn flush_batch(&mut self, at: usize, outputs: &mut impl ConnectionOutputs) {
        let EventBatch { watchers, acl, mut frames, count, sizes, has_chunk_boundary } =
            self.event_batches.open.remove(at);
        let budget = &self.options.limits.unsent;
        let is_costly_to_copy = watchers.len() > MANY_WATCHERS && frames.len() >= MIN_SHARED_BYTES;

        let mut shared = None;
        let mut notified = 0;
        for &slot in &*watchers {
            let connection = &mut self.connections[slot as usize];
            let ids = &connection.identities;
            let mut may_read = || {
                if PermissionCache::is_cheap(&acl, ids) {
                    self.schemes.permits(&acl, perms::READ, ids)
                } else {
                    let permissions = self.event_batches.permissions.entry(slot).or_default();
                    permissions.permits(&self.schemes, &acl, perms::READ, ids)
                }
            };
            // A closed connection gets no events, because after a role change they may come from an
            // older tree that is catching up.
            if connection.stage == Stage::Free || connection.is_closed_by_server {
                continue;
            }
            if !may_read() {
                if let Some(hidden_events) = &mut connection.hidden_events {
                    hidden_events.add_fired(&frames, &acl);
                }
                continue;
            }

            connection.stats.sent += count;
            notified += 1;
            self.flow.add_events(slot, frames.len());

            let out = outputs.out(slot);
            let ends_chunk = has_chunk_boundary && out.len() + frames.len() >= MIN_CHUNK_BYTES;
            // If the batch is costly to copy or forms a whole chunk by itself, all watchers share
            // one copy of it. Otherwise it is appended to the connection's buffer, and at a chunk
            // boundary that whole buffer becomes a chunk.
            let chunk = if is_costly_to_copy || (ends_chunk && out.is_empty()) {
                shared.get_or_insert_with(|| budget.intern(&frames)).clone()
            } else {
                out.extend_from_slice(&frames);
                if !ends_chunk {
                    continue;
                }
                budget.intern(out.drain(..).as_slice())
            };
            self.scratch.shared_parts.push((out.len(), chunk));
            outputs.splice(slot, &mut self.scratch.shared_parts);
        }

        if notified > 0 {
            self.stats.sent += notified * count;
            self.stats.watch_bytes +=
                notified * (frames.len() as u64 - count * LENGTH_BYTES as u64);
            // The statistics keep only the smallest, largest and last size, so these three stand
            // for all events of the batch.
            for bytes in [sizes.min, sizes.max, sizes.last] {
                self.stats.add_size(bytes);
            }
        }

        frames.clear();
        self.event_batches.spare = frames;
    }
}

/// Returns whether two ascending lists have a slot in common.
fn intersects(one: &[u32], other: &[u32]) -> bool {
    let (short, long) = if one.len() < other.len() { (one, other) } else { (other, one) };
    short.iter().any(|slot| long.binary_search(slot).is_ok())
}
