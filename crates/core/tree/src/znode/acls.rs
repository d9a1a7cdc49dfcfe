//! The table of ACLs. Each is stored once, with the id that it has in snapshots.
//!
//! Nodes refer to an ACL by its index in the table.
//!
//! Entries are reference-counted by the nodes that use them. While a view (a snapshot in progress)
//! is open, the table is *frozen*: existing entries are neither freed nor reused, because the view
//! still has to write them. The end of the last view *thaws* the table.

use crate::tables::id_table::IdTable;
use oxkeeper_proto::collections::SeededState;
use oxkeeper_proto::{AclEntry, AclList, acl};
use std::hash::BuildHasher;
use std::sync::Arc;

/// The table index of the open ACL, which allows everything to everybody.
pub(crate) const OPEN: u32 = 0;
/// The id of the open ACL in snapshots.
pub(crate) const OPEN_ID: i64 = -1;
/// The most unused entries that [`Acls::thaw`] frees at once, which bounds its duration. The others
/// are freed later, one with each further ACL that loses its last use.
const FREED_AT_THAW: usize = 4096;

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The id by which nodes refer to this ACL in a snapshot.
    pub id: i64,
    pub list: AclList,
    /// False if a node in a snapshot refers to this id, but the snapshot's table does not contain
    /// it.
    pub is_known: bool,
    /// The number of nodes that have this ACL. It is not maintained for the open ACL.
    uses: u32,
}

/// The ACLs of a tree.
#[derive(Clone, Debug)]
pub(crate) struct Acls {
    /// `None` marks a free entry.
    entries: Vec<Option<Entry>>,
    /// The indexes of the free entries.
    free: Vec<u32>,
    /// Finds the index of an entry by the hash of its list. Each node may have an ACL of its own,
    /// so this table can be as large as the tree, and must grow without rehashing everything at
    /// once.
    by_list: IdTable,
    hasher: SeededState,
    /// The index that [`Acls::acquire`] returned last. Most new nodes have the same ACL as the
    /// previous one, so comparing with this entry first usually saves a lookup.
    recent: u32,
    /// The highest snapshot id so far. A new ACL gets the next one.
    last_id: i64,
    /// Number of entries with `is_known`, without the open ACL.
    known: u32,
    /// While a view is open: the length of `entries` when the latest view began. The entries below
    /// that index must not change. `None` if the table is not frozen.
    frozen: Option<u32>,
    /// Entries that have lost their last use during a view, and are not freed yet.
    unused: Vec<u32>,
}

impl Default for Acls {
    fn default() -> Self {
        let open = Entry { id: OPEN_ID, list: acl::open(), is_known: true, uses: 1 };
        Self {
            entries: vec![Some(open)],
            free: Vec::new(),
            by_list: IdTable::default(),
            hasher: SeededState::default(),
            recent: OPEN,
            last_id: 0,
            known: 0,
            frozen: None,
            unused: Vec::new(),
        }
    }
}

impl Acls {
    #[inline]
    pub(crate) fn list(&self, index: u32) -> &AclList {
        &self.entry(index).list
    }

    #[inline]
    pub(crate) fn entry(&self, index: u32) -> &Entry {
        self.entries[index as usize].as_ref().expect("the ACL of a node is in the table")
    }

    /// Adds a use of an ACL and returns its index. As in Java, null stands for the open ACL.
    pub(crate) fn acquire(&mut self, list: Option<&[oxkeeper_proto::records::Acl<'_>]>) -> u32 {
        let Some(list) = list else { return OPEN };
        if self.recent != OPEN
            && let Some(recent) = &self.entries[self.recent as usize]
            && acl::is_same(&recent.list, list)
        {
            self.retain(self.recent);
            return self.recent;
        }

        self.recent = self.acquire_list(acl::from_records(list));
        self.recent
    }

    /// Works like [`Acls::acquire`], for a shared list.
    pub(crate) fn acquire_list(&mut self, list: AclList) -> u32 {
        let hash = self.hasher.hash_one(&list);
        if let Some(index) = self.find(hash, &list) {
            self.retain(index);
            return index;
        }

        self.last_id = self.last_id.wrapping_add(1);
        let index = self.put(Entry { id: self.last_id, list, is_known: true, uses: 1 });
        self.add_to_lookup(hash, index);
        index
    }

    fn find(&self, hash: u64, list: &AclList) -> Option<u32> {
        self.by_list.find(hash, |index| self.list(index) == list)
    }

    /// Adds an entry to `by_list`, which must not have its list yet.
    fn add_to_lookup(&mut self, hash: u64, index: u32) {
        let Self { by_list, entries, hasher, .. } = self;
        let hash_of = |index: u32| {
            hasher.hash_one(&entries[index as usize].as_ref().expect("it is in the table").list)
        };
        let vacancy = by_list.vacancy_for_new(hash, hash_of);
        by_list.fill(vacancy, index);
    }

    /// Adds a use of the ACL at `index`.
    pub(crate) fn retain(&mut self, index: u32) {
        if index != OPEN {
            self.entries[index as usize].as_mut().expect("a used ACL is in the table").uses += 1;
        }
    }

    /// Removes a use of an ACL, and frees the entry after the last one.
    pub(crate) fn release(&mut self, index: u32) {
        if index == OPEN {
            return;
        }

        let entry = self.entries[index as usize].as_mut().expect("a used ACL is in the table");
        entry.uses -= 1;
        if entry.uses == 0 {
            // A view may still have to write an entry below the frozen index, so such an entry is
            // only queued. Without a view, also free one entry that `thaw` has left in the queue.
            match self.frozen {
                Some(below) if index < below => self.unused.push(index),
                Some(_) => self.drop_unused(index),
                None => {
                    self.drop_unused(index);
                    self.drop_some_unused(1);
                }
            }
        }
    }

    fn put(&mut self, entry: Entry) -> u32 {
        self.known += u32::from(entry.is_known);

        // Free entries are not reused while the table is frozen. A view has already counted the
        // ACLs below the frozen index, and must write exactly that many.
        let free = if self.frozen.is_none() { self.free.pop() } else { None };
        match free {
            Some(index) => {
                self.entries[index as usize] = Some(entry);
                index
            }
            None => {
                self.entries.push(Some(entry));
                self.entries.len() as u32 - 1
            }
        }
    }

    /// Frees the entry at `index`, unless it is in use or already free.
    fn drop_unused(&mut self, index: u32) {
        let Some(entry) = self.entries[index as usize].take_if(|entry| entry.uses == 0) else {
            return;
        };
        if self.recent == index {
            self.recent = OPEN;
        }
        self.known -= u32::from(entry.is_known);

        // `by_list` lacks unknown entries, and those whose list was loaded again with another id.
        let hash = self.hasher.hash_one(&entry.list);
        if self.by_list.find(hash, |other| other == index).is_some() {
            self.by_list.remove(hash, index);
        }
        self.free.push(index);
    }

    /// Returns all ACLs, each with its index and the number of nodes that have it.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &AclList, u32)> {
        let entries = (0..).zip(&self.entries);
        entries.filter_map(|(index, entry)| entry.as_ref().map(|it| (index, &it.list, it.uses)))
    }

    /// Returns the number of ACLs that a snapshot taken now would contain.
    pub(crate) fn known_count(&self) -> u32 {
        self.known
    }

    /// Keeps all present ACLs at their indexes until [`Acls::thaw`]. Returns the current length of
    /// the table, up to which the new view must write it.
    pub(crate) fn freeze(&mut self) -> u32 {
        let below = self.entries.len() as u32;
        self.frozen = Some(below);
        below
    }

    /// Ends the freeze, and frees up to [`FREED_AT_THAW`] of the entries that became unused
    /// meanwhile.
    pub(crate) fn thaw(&mut self) {
        self.frozen = None;
        self.drop_some_unused(FREED_AT_THAW);
    }

    fn drop_some_unused(&mut self, limit: usize) {
        for _ in 0..limit {
            let Some(index) = self.unused.pop() else { return };
            self.drop_unused(index);
        }
    }

    /// Returns the entry at an index if it belongs in the table of a snapshot.
    pub(crate) fn snapshot_entry(&self, index: u32) -> Option<&Entry> {
        self.entries[index as usize].as_ref().filter(|e| e.is_known && e.id != OPEN_ID)
    }

    /// Adds an entry from the ACL table of a snapshot, and returns its index. No node uses it yet.
    /// A snapshot may have the same list under two ids. Both entries are then kept, but `by_list`
    /// finds only the later one.
    pub(crate) fn load(&mut self, id: i64, list: AclList) -> u32 {
        self.last_id = self.last_id.max(id);
        let hash = self.hasher.hash_one(&list);
        if let Some(earlier) = self.find(hash, &list) {
            self.by_list.remove(hash, earlier);
        }
        let index = self.put(Entry { id, list, is_known: true, uses: 0 });
        self.add_to_lookup(hash, index);
        self.recent = OPEN;
        index
    }

    /// Adds an entry for an id that is missing in the table of the snapshot. It allows nothing,
    /// except to a superuser. (Java fails when a client accesses such a node.)
    pub(crate) fn load_unknown(&mut self, id: i64) -> u32 {
        // Reserve the id. The node keeps it in later snapshots, so if a new ACL got the same id,
        // that ACL would apply to the node after the next restart.
        self.last_id = self.last_id.max(id);

        let nothing: AclList =
            Arc::new([AclEntry { perms: 0, scheme: "world".into(), id: "anyone".into() }]);
        self.put(Entry { id, list: nothing, is_known: false, uses: 0 })
    }

    /// Removes all entries that no node uses.
    pub(crate) fn purge_unused(&mut self) {
        for index in 1..self.entries.len() as u32 {
            self.drop_unused(index);
        }
    }
}
