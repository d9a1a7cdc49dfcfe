//! Copy on write for the snapshots that are being written.
//!
//! A [view](crate::View) writes the state at one zxid while transactions continue. It scans the
//! sessions, the ACLs and the slots (znodes), in this order. Before a transaction changes a slot or
//! a session that the scan has not reached, the tree saves the old state for that view. The scan
//! then writes the saved state instead of the current one.
//!
//! This file does the saving, and `snapshot::view` does the scan. A *record* is a znode encoded as
//! in a snapshot.

use crate::memory::heap::{Buffer, Heap};
use crate::tree::Tree;
use crate::znode::contents::MAX_CELL;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::{Record as _, Write as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU32, Ordering};

/// The values of [`ActiveView::section`]: the sections of a snapshot's body, in order.
pub(crate) const SESSIONS: u8 = 0;
pub(crate) const ACLS: u8 = 1;
pub(crate) const NODES: u8 = 2;
pub(crate) const DONE: u8 = 3;

/// The value of [`ActiveView::last_session`] before the scan has passed any session.
pub(crate) const NO_SESSION_SCANNED: i64 = i64::MIN;

/// The state of a view that the tree holds: the progress of the scan, and the saved sessions and
/// records. The progress fields are atomic because the scan updates them while it holds only the
/// tree's read lock.
#[derive(Debug)]
pub(crate) struct ActiveView {
    /// Identifies the view: the [`View`](crate::View) holds a clone, and the pointers are compared.
    /// Unlike a number, a pointer cannot match a view of another tree.
    pub identity: Arc<()>,
    /// The section that the scan is writing.
    pub section: AtomicU8,
    /// The id of the last session that the scan has passed, or [`NO_SESSION_SCANNED`].
    pub last_session: AtomicI64,
    /// The index of the next ACL to write.
    pub next_acl: AtomicU32,
    /// The next slot to write. Changes to lower slots need not be saved.
    pub next_slot: AtomicU32,
    /// The number of sessions when the view began.
    pub session_count: usize,
    /// The number of ACLs that the snapshot contains.
    pub acl_count: u32,
    /// The length of the ACL table when the view began. Later entries are not in the snapshot.
    pub acls_end: u32,
    /// The number of slots when the view began. Later slots are not in the snapshot.
    pub slots_end: u32,
    /// For each session that has changed before the scan reached it: its timeout when the view
    /// began, or `None` if it did not exist then.
    pub sessions_before: BTreeMap<i64, Option<i32>>,
    /// The old records of the slots that have changed before the scan reached them.
    pub nodes_before: SavedNodes,
}

/// The number of consecutive slots that share one hash table (a *shard*) in [`SavedNodes`].
const SLOTS_PER_SHARD: u32 = 4096;
/// The most saved records that are freed before each change of a slot. A saved record is no longer
/// needed once the scan has written it.
const FREE_BATCH: usize = 4;
/// Length of a node's record without path and data: their lengths, the ACL's id and the Stat.
const FIXED_RECORD_BYTES: usize = 4 + 4 + 8 + 60;

/// The records that changed slots had when the view began. The record of a slot that was vacant is
/// empty.
///
/// The records are divided into shards by slot number, because a single large hash table would
/// stall writes each time it grows.
#[derive(Debug, Default)]
pub(crate) struct SavedNodes {
    /// The total length of all records that were ever saved, including those already freed.
    pub bytes: usize,
    /// A separate allocator for the large records. In the tree's own heap, freeing them would leave
    /// holes between the tree's values.
    heap: Heap,
    /// The records by slot. Slot `n` is in shard `n / SLOTS_PER_SHARD`.
    shards: Vec<HashMap<u32, Buffer>>,
    /// The number of shards, counted from the first, whose records the scan has written and that
    /// have since been emptied.
    emptied_shards: usize,
    /// The records of the last emptied shard that have not been freed yet. They are dropped a few
    /// at a time, so that no single write pays for a whole shard.
    records_to_free: std::collections::hash_map::IntoIter<u32, Buffer>,
}

impl SavedNodes {
    pub(crate) fn get(&self, slot: u32) -> Option<&[u8]> {
        self.shards.get((slot / SLOTS_PER_SHARD) as usize)?.get(&slot).map(|record| &**record)
    }

    fn insert(&mut self, slot: u32, record: Vec<u8>) {
        let shard = (slot / SLOTS_PER_SHARD) as usize;
        if shard >= self.shards.len() {
            self.shards.resize_with(shard + 1, HashMap::default);
        }
        self.bytes += record.len();
        let record = if record.len() > MAX_CELL { self.heap.copy(&record) } else { record.into() };
        self.shards[shard].insert(slot, record);
    }

    /// Frees up to [`FREE_BATCH`] records that the scan no longer needs: those in shards that lie
    /// entirely below `next_slot`.
    fn free_obsolete(&mut self, next_slot: u32) {
        for _ in 0..FREE_BATCH {
            // Taking a record from the iterator drops it. If none is left, empty the next shard.
            if self.records_to_free.next().is_none() {
                let scanned_shards = self.shards.len().min((next_slot / SLOTS_PER_SHARD) as usize);
                if self.emptied_shards >= scanned_shards {
                    return;
                }
                self.records_to_free =
                    std::mem::take(&mut self.shards[self.emptied_shards]).into_iter();
                self.emptied_shards += 1;
            }
        }
    }
}

impl Tree {
    /// Saves a slot for all views. Call this before changing or deleting the slot's node, and
    /// before putting a new node into the slot.
    #[inline]
    pub(crate) fn preserve(&mut self, slot: u32) {
        for index in 0..self.views.len() {
            self.save_for_view(index, slot);
        }
    }

    fn save_for_view(&mut self, index: usize, slot: u32) {
        let view = &mut self.views[index];
        let next_slot = *view.next_slot.get_mut();
        view.nodes_before.free_obsolete(next_slot);

        // Only the first change is saved, because the view needs the state at its beginning.
        let is_still_to_scan = (next_slot..view.slots_end).contains(&slot);
        if !is_still_to_scan || view.nodes_before.get(slot).is_some() {
            return;
        }

        // A vacant slot is saved as an empty record, so that the scan omits the node that is about
        // to be created there.
        let mut bytes = Vec::new();
        if !self.slots.get(slot).is_vacant() {
            let path = self.path_of(slot);
            let data_length = self.node(slot).data().map_or(0, <[u8]>::len);
            bytes.reserve_exact(path.len() + data_length + FIXED_RECORD_BYTES);
            bytes.ustring(Some(&path));
            write_after_path(self, slot, &mut bytes);
        }
        self.views[index].nodes_before.insert(slot, bytes);
    }

    /// Saves a session for all views. Call this before each change of it.
    pub(crate) fn preserve_session(&mut self, id: i64) {
        for view in &mut self.views {
            let last_session = view.last_session.load(Ordering::Relaxed);
            let is_still_to_scan = id > last_session || last_session == NO_SESSION_SCANNED;
            if *view.section.get_mut() == SESSIONS && is_still_to_scan {
                view.sessions_before.entry(id).or_insert_with(|| self.sessions.get(&id).copied());
            }
        }
    }
}

/// Writes the record of a node, except for its path.
pub(crate) fn write_after_path(tree: &Tree, slot: u32, out: &mut Vec<u8>) {
    let node = tree.node(slot);
    out.buffer(node.data());
    out.long(tree.acls.entry(tree.slots.get(slot).acl).id);
    node.persisted().write(out);
}
