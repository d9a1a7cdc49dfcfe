//! Writes the state at one zxid as the body of a snapshot, while transactions continue.
//!
//! A *view* is the state of the tree at the moment when a snapshot begins. It scans the slots of
//! the tree, parents before their children. Before a transaction changes a slot that the scan has
//! not reached, the old bytes are saved and written later (copy on write). No step under the tree's
//! lock takes longer than writing or saving these bytes.
//!
//! Views are independent of each other, so a slow reader delays no other snapshot.

use crate::tree::views::{
    ACLS, ActiveView, DONE, NO_SESSION_SCANNED, NODES, SESSIONS, SavedNodes, write_after_path,
};
use crate::tree::{ROOT, Tree};
use oxkeeper_proto::{Record as _, Write as _, Zxid, acl};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU32, Ordering};

/// The old records that the tree had saved for a view that has now ended. Freeing them can take
/// long, so drop this value after releasing the tree's lock.
#[derive(Debug)]
pub struct SavedBytes {
    _view: Option<ActiveView>,
}

/// The snapshot writer's handle to a view. The tree holds the view's progress and its saved
/// records.
#[derive(Debug)]
pub struct View {
    /// Identifies the view's state in the tree, which holds a clone of this pointer.
    identity: Arc<()>,
    zxid: Zxid,
    digest: u64,
    /// Whether the number of sessions, with which the body begins, has been written.
    has_begun: bool,
    /// A cache of recent parents, each as its slot and its path, indexed by the slot modulo
    /// [`CACHED_PATHS`]. An unused entry has the slot `u32::MAX`.
    paths: Vec<(u32, String)>,
}

/// The number of entries in [`View::paths`].
const CACHED_PATHS: usize = 64;
/// Skipping vacant slots writes no bytes, so `max_bytes` alone would not limit how long
/// [`View::next_chunk`] holds the tree's lock. One call therefore skips at most as many vacant
/// slots as it may write bytes. This constant is the lower bound of that limit, so that a call with
/// a small `max_bytes` still makes progress.
const MIN_SKIPPED_VACANT_SLOTS: usize = 4096;

impl View {
    /// Returns the zxid of the state.
    pub fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns the digest of the state.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns how many bytes of old records the tree has saved for this view so far. Returns
    /// `None` if the view does not belong to `tree`.
    pub fn saved_bytes(&self, tree: &Tree) -> Option<usize> {
        self.index_in(tree).map(|index| tree.views[index].nodes_before.bytes)
    }

    /// Returns the position of this view's state in `tree.views`.
    fn index_in(&self, tree: &Tree) -> Option<usize> {
        tree.views.iter().position(|active| Arc::ptr_eq(&active.identity, &self.identity))
    }

    /// Appends the next bytes of the body to `out`: about `max_bytes`, because it always completes
    /// the last record. It may append fewer bytes, or none, where many slots are vacant. Returns
    /// true at the end of the body.
    ///
    /// `tree` must be the tree of this view. A read lock during each call is enough.
    pub fn next_chunk(&mut self, tree: &Tree, out: &mut Vec<u8>, max_bytes: usize) -> bool {
        let active = &tree.views[self.index_in(tree).expect("the view belongs to this tree")];
        let end = out.len().saturating_add(max_bytes);

        if !self.has_begun {
            self.has_begun = true;
            out.int(active.session_count as i32);
        }
        if active.section.load(Ordering::Relaxed) == SESSIONS
            && active.write_sessions(tree, out, end)
        {
            out.int(active.acl_count as i32);
            active.section.store(ACLS, Ordering::Relaxed);
        }
        if active.section.load(Ordering::Relaxed) == ACLS && active.write_acls(tree, out, end) {
            active.section.store(NODES, Ordering::Relaxed);
        }
        if active.section.load(Ordering::Relaxed) == NODES
            && self.write_nodes(active, tree, out, end)
        {
            // The path "/" terminates the body. The root itself is written as "".
            out.ustring(Some("/"));
            active.section.store(DONE, Ordering::Relaxed);
        }

        active.section.load(Ordering::Relaxed) == DONE
    }

    /// Appends records until `out` has the length `end`. Returns true after the last one.
    fn write_nodes(
        &mut self,
        active: &ActiveView,
        tree: &Tree,
        out: &mut Vec<u8>,
        end: usize,
    ) -> bool {
        let mut slot = active.next_slot.load(Ordering::Relaxed);
        // Vacant slots add no bytes, and there may be millions in a row after a mass deletion.
        let mut vacant_left = end.saturating_sub(out.len()).max(MIN_SKIPPED_VACANT_SLOTS);

        while slot < active.slots_end && out.len() < end && vacant_left > 0 {
            match active.nodes_before.get(slot) {
                Some(bytes) => out.extend_from_slice(bytes),
                None if tree.slots.get(slot).is_vacant() => vacant_left -= 1,
                None => self.write_node(tree, slot, out),
            }
            slot += 1;
            active.next_slot.store(slot, Ordering::Relaxed);
        }
        slot == active.slots_end
    }

    fn write_node(&mut self, tree: &Tree, slot: u32, out: &mut Vec<u8>) {
        if slot == ROOT {
            out.ustring(Some(""));
        } else {
            let parent = tree.slots.get(slot).parent;
            let (cached_parent, path) = &mut self.paths[parent as usize % CACHED_PATHS];
            if *cached_parent != parent {
                *cached_parent = parent;
                path.clear();
                tree.append_path(parent, path);
            }

            let name = std::str::from_utf8(tree.slots.name(slot)).expect("names are UTF-8");
            // Extend the parent's cached path to this node's path, write it, and restore it.
            let parent_length = path.len();
            path.push('/');
            path.push_str(name);
            out.ustring(Some(path));
            path.truncate(parent_length);
        }
        write_after_path(tree, slot, out);
    }
}

impl ActiveView {
    /// Appends sessions until `out` has the length `end`. Returns true after the last one.
    fn write_sessions(&self, tree: &Tree, out: &mut Vec<u8>, end: usize) -> bool {
        let last_session = self.last_session.load(Ordering::Relaxed);
        let after = if last_session == NO_SESSION_SCANNED {
            Bound::Included(i64::MIN)
        } else {
            Bound::Excluded(last_session)
        };

        // Walk the current sessions and the saved ones together, in the order of their ids. A saved
        // entry takes precedence, because it is the state at the beginning of the view. A saved
        // `None` means that the session was created later, and is left out.
        let mut now = tree.sessions.range((after, Bound::Unbounded)).peekable();
        let mut before = self.sessions_before.range((after, Bound::Unbounded)).peekable();
        while out.len() < end {
            let id = match (now.peek(), before.peek()) {
                (None, None) => return true,
                (Some((id, _)), None) | (None, Some((id, _))) => **id,
                (Some((a, _)), Some((b, _))) => **a.min(b),
            };
            let current = now.next_if(|(i, _)| **i == id).map(|(_, timeout_ms)| *timeout_ms);
            let timeout_ms =
                before.next_if(|(i, _)| **i == id).map_or(current, |(_, timeout_ms)| *timeout_ms);

            if let Some(timeout_ms) = timeout_ms {
                out.long(id);
                out.int(timeout_ms);
            }
            self.last_session.store(id, Ordering::Relaxed);
        }
        now.peek().is_none() && before.peek().is_none()
    }

    /// Appends ACLs until `out` has the length `end`. Returns true after the last one.
    fn write_acls(&self, tree: &Tree, out: &mut Vec<u8>, end: usize) -> bool {
        let mut index = self.next_acl.load(Ordering::Relaxed);
        while index < self.acls_end && out.len() < end {
            if let Some(entry) = tree.acls.snapshot_entry(index) {
                out.long(entry.id);
                out.vector(Some(&acl::to_records(&entry.list)), |out, acl| acl.write(out));
            }
            index += 1;
        }
        self.next_acl.store(index, Ordering::Relaxed);
        index == self.acls_end
    }
}

impl Tree {
    /// Begins a view of the current state, in constant time.
    pub fn begin_view(&mut self) -> View {
        let identity = Arc::new(());
        let acl_count = self.acls.known_count();
        self.views.push(ActiveView {
            identity: identity.clone(),
            section: AtomicU8::new(SESSIONS),
            last_session: AtomicI64::new(NO_SESSION_SCANNED),
            next_acl: AtomicU32::new(0),
            next_slot: AtomicU32::new(0),
            session_count: self.sessions.len(),
            acl_count,
            acls_end: self.acls.freeze(),
            slots_end: self.slots.len(),
            sessions_before: BTreeMap::new(),
            nodes_before: SavedNodes::default(),
        });

        View {
            identity,
            zxid: self.last_zxid,
            digest: self.digest,
            has_begun: false,
            paths: vec![(u32::MAX, String::new()); CACHED_PATHS],
        }
    }

    /// Ends the view, complete or not, and returns the bytes that it has saved.
    pub fn end_view(&mut self, view: View) -> SavedBytes {
        let active = view.index_in(self).map(|index| self.views.swap_remove(index));
        if self.views.is_empty() {
            // No view needs the old ACLs any more, so unused ones may be freed again.
            self.acls.thaw();
        }
        SavedBytes { _view: active }
    }
}
