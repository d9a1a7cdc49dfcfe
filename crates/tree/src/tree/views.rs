//! Copy on write for the snapshots that are being written.
//!
//! Before a transaction changes a slot or a session that a [view](crate::View) has not reached, the
//! tree saves its old state for that view.

use crate::memory::heap::{Buffer, Heap};
use crate::tree::Tree;
use crate::znode::contents::MAX_CELL;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::{Record as _, Write as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU32, Ordering};

/// Sections of the body, in order.
pub(crate) const SESSIONS: u8 = 0;
pub(crate) const ACLS: u8 = 1;
pub(crate) const NODES: u8 = 2;
pub(crate) const DONE: u8 = 3;

/// The tree's part of a view: the progress of the scan, and the saved bytes. The progress is
/// atomic because the scan holds only the tree's read lock.
#[derive(Debug)]
pub(crate) struct ActiveView {
    /// Shared with the [`View`](crate::View). Unlike a number, it matches no view of another tree.
    pub identity: Arc<()>,
    pub section: AtomicU8,
    /// Sessions up to this id are written.
    pub session: AtomicI64,
    /// ACLs below this index are written.
    pub acl: AtomicU32,
    /// Slots below this one are written.
    pub slot: AtomicU32,
    // These four are as they were at the beginning of the view.
    pub session_count: usize,
    pub acl_count: u32,
    pub acls_end: u32,
    pub slots_end: u32,
    /// Timeouts of changed sessions at the beginning of the view; `None` for a session that did not
    /// exist.
    pub sessions_before: BTreeMap<i64, Option<i32>>,
    pub nodes_before: SavedNodes,
}

/// Number of slots in a part of [`SavedNodes`].
const PART: u32 = 4096;
/// Number of written records that are freed when another one is saved.
const FREE_BATCH: usize = 4;
/// Length of a node's record without path and data: their lengths, the ACL's id and the Stat.
const FIXED_RECORD_BYTES: usize = 4 + 4 + 8 + 60;

/// Records of changed slots at the beginning of the view; empty for a slot without a node. Each
/// part of the slots has its own table, because growing a single large one would stall writes.
#[derive(Debug, Default)]
pub(crate) struct SavedNodes {
    /// The length of all records that were inserted.
    pub bytes: usize,
    /// Holds the large records. In the tree's own heap, they would leave holes between its values.
    heap: Heap,
    parts: Vec<HashMap<u32, Buffer>>,
    /// Parts below this one are written and removed.
    removed: usize,
    /// What is left of the part that was removed last.
    freed: std::collections::hash_map::IntoIter<u32, Buffer>,
}

impl SavedNodes {
    pub(crate) fn get(&self, slot: u32) -> Option<&[u8]> {
        self.parts.get((slot / PART) as usize)?.get(&slot).map(|record| &**record)
    }

    fn insert(&mut self, slot: u32, record: Vec<u8>) {
        let part = (slot / PART) as usize;
        if part >= self.parts.len() {
            self.parts.resize_with(part + 1, HashMap::default);
        }
        self.bytes += record.len();
        let record = if record.len() > MAX_CELL { self.heap.copy(&record) } else { record.into() };
        self.parts[part].insert(slot, record);
    }

    /// Frees some of the records below the slot `written`.
    fn free(&mut self, written: u32) {
        for _ in 0..FREE_BATCH {
            if self.freed.next().is_none() {
                if self.removed >= self.parts.len().min((written / PART) as usize) {
                    return;
                }
                self.freed = std::mem::take(&mut self.parts[self.removed]).into_iter();
                self.removed += 1;
            }
        }
    }
}

impl Tree {
    /// Saves a slot for all views. Call this before a change of its node, and before a new node.
    #[inline]
    pub(crate) fn preserve(&mut self, slot: u32) {
        for index in 0..self.views.len() {
            self.save_for_view(index, slot);
        }
    }

    fn save_for_view(&mut self, index: usize, slot: u32) {
        let view = &mut self.views[index];
        let written = *view.slot.get_mut();
        view.nodes_before.free(written);
        if slot < written || slot >= view.slots_end || view.nodes_before.get(slot).is_some() {
            return;
        }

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
            let written = view.session.load(Ordering::Relaxed);
            if *view.section.get_mut() == SESSIONS && (id > written || written == i64::MIN) {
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
