//! The compact in-memory layout of znodes: fixed-size records, addressed by slot number.
//!
//! A node has 40 bytes here, its data in [`Contents`], and its name only in the list of its
//! parent's children. Fields that most nodes do not need (children, a changed ACL, a `pzxid` of its
//! own) are in a second table, whose entries are called *extras* ([`ExtraFields`]).

use crate::memory::slab::{SEGMENT, Slab};
use crate::tables::free_slots::FreeSlots;
use crate::znode::children::ChildNames;
use crate::znode::contents::{Content, Contents, ModifiedStat, NO_ADDRESS, NewContent};
use crate::znode::digest::NodeDigest;

/// Stands for "no slot" or "no extra fields", for example as the parent of the root.
pub(crate) const NONE: u32 = u32::MAX;

/// A node in its slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record {
    pub czxid: i64,
    pub ctime: i64,
    /// Address in [`Contents`]. `NO_ADDRESS` marks an empty slot.
    pub content: u32,
    /// The slot of the parent; `NONE` for the root.
    pub parent: u32,
    /// Position of the name in [`ExtraFields::children`] of the parent.
    pub name: u32,
    /// The node's share in the digest of the tree; 0 if digests are disabled or do not cover the
    /// node.
    pub digest: NodeDigest,
    /// Number of the ACL in [`crate::znode::acls::Acls`].
    pub acl: u32,
    /// Number of the [`ExtraFields`], or `NONE`.
    pub extra: u32,
}

/// An empty slot.
const VACANT: Record = Record {
    czxid: 0,
    ctime: 0,
    content: NO_ADDRESS,
    parent: NONE,
    name: 0,
    digest: NodeDigest(0),
    acl: 0,
    extra: NONE,
};

impl Record {
    #[inline]
    pub(crate) fn is_vacant(&self) -> bool {
        self.content == NO_ADDRESS
    }

    /// Returns the fields of a node whose data was never set.
    #[inline]
    pub(crate) fn initial_modified_stat(&self) -> ModifiedStat {
        ModifiedStat { mzxid: self.czxid, mtime: self.ctime, version: 0 }
    }
}

/// Fields that most nodes do not need.
#[derive(Clone, Debug)]
pub(crate) struct ExtraFields {
    pub pzxid: i64,
    pub cversion: i32,
    pub aversion: i32,
    pub children: ChildNames,
    /// The number of the parent's [`ExtraFields`], through which a write reaches the totals of all
    /// ancestors. `NONE` for the root, and `FREE` in an unused entry.
    parent_extra: u32,
    /// The number of all descendants. Each write updates this field and the next in all ancestors
    /// of the written node, so that neither `getAllChildrenNumber` nor a new quota has to walk a
    /// subtree.
    pub descendants: u32,
    /// The total length of the descendants' data.
    pub descendant_bytes: u64,
}

/// The `parent_extra` of an unused [`ExtraFields`].
const FREE: u32 = NONE - 1;

impl ExtraFields {
    fn free() -> Self {
        Self {
            pzxid: 0,
            cversion: 0,
            aversion: 0,
            children: ChildNames::default(),
            parent_extra: FREE,
            descendants: 0,
            descendant_bytes: 0,
        }
    }
}

/// All nodes.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    records: Slab<Record>,
    contents: Contents,
    extras: Slab<ExtraFields>,
    /// The numbers of the unused entries in `extras`.
    free_extras: Vec<u32>,
    /// The vacant slots in `records`.
    free: FreeSlots,
}

impl Slots {
    /// Returns the number of slots, free ones included.
    pub(crate) fn len(&self) -> u32 {
        self.records.len()
    }

    /// Returns the record in a slot. The slots of a segment that shrinking has freed read as
    /// vacant.
    #[inline]
    pub(crate) fn get(&self, slot: u32) -> &Record {
        self.records.try_get(slot).unwrap_or(&VACANT)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, slot: u32) -> &mut Record {
        self.records.get_mut(slot)
    }

    #[inline]
    pub(crate) fn content(&self, record: &Record) -> Content<'_> {
        self.contents.get(record.content)
    }

    #[inline]
    pub(crate) fn extra(&self, slot: u32) -> Option<&ExtraFields> {
        self.extra_of(self.get(slot))
    }

    #[inline]
    pub(crate) fn extra_of(&self, record: &Record) -> Option<&ExtraFields> {
        if record.extra == NONE { None } else { Some(self.extras.get(record.extra)) }
    }

    /// Returns the extra fields of a node, and creates them if necessary.
    #[inline]
    pub(crate) fn extra_mut(&mut self, slot: u32) -> &mut ExtraFields {
        let number = match self.get(slot).extra {
            NONE => self.add_extra(slot),
            number => number,
        };
        self.extras.get_mut(number)
    }

    fn add_extra(&mut self, slot: u32) -> u32 {
        let parent = self.get(slot).parent;
        let parent_extra = if parent == NONE { NONE } else { self.get(parent).extra };
        let record = self.records.get_mut(slot);
        let new = ExtraFields { pzxid: record.czxid, parent_extra, ..ExtraFields::free() };

        record.extra = match self.free_extras.pop() {
            Some(number) => {
                self.extras.put(number, new, ExtraFields::free);
                number
            }
            None => self.extras.push(new),
        };
        record.extra
    }

    /// Adds to the numbers of descendants and of their bytes, in a parent and in all its ancestors.
    #[inline]
    pub(crate) fn add_to_ancestor_totals(&mut self, parent: u32, nodes: i32, bytes: i64) {
        let mut number = if parent == NONE { NONE } else { self.get(parent).extra };
        while number != NONE {
            let extra = self.extras.get_mut(number);
            extra.descendants = extra.descendants.wrapping_add_signed(nodes);
            extra.descendant_bytes = extra.descendant_bytes.wrapping_add_signed(bytes);
            number = extra.parent_extra;
        }
    }

    /// Adds a loaded node to the totals of its parent only. [`Slots::propagate_totals`] updates the
    /// other ancestors when loading is complete.
    #[inline]
    pub(crate) fn add_to_parent_totals(&mut self, parent: u32, bytes: u32) {
        let extra = self.extra_mut(parent);
        extra.descendants += 1;
        extra.descendant_bytes += u64::from(bytes);
    }

    /// Adds the totals of each loaded node to its ancestors. While loading, no extra is freed and
    /// reused, so a parent's extra has a lower number than those of its children. One pass from the
    /// highest number down therefore completes each total before adding it to the parent.
    pub(crate) fn propagate_totals(&mut self) {
        for number in (0..self.extras.len()).rev() {
            let &ExtraFields { parent_extra, descendants, descendant_bytes, .. } =
                self.extras.get(number);
            if parent_extra != NONE {
                let parent = self.extras.get_mut(parent_extra);
                parent.descendants += descendants;
                parent.descendant_bytes += descendant_bytes;
            }
        }
    }

    /// Returns whether a node is the child with this name. `names` are those of the parent's
    /// children.
    #[inline(always)]
    pub(crate) fn is_child(&self, slot: u32, parent: u32, names: &ChildNames, name: &[u8]) -> bool {
        let record = self.get(slot);
        record.parent == parent && names.name(record.name) == name
    }

    /// Returns the name of a node, which is empty for the root.
    pub(crate) fn name(&self, slot: u32) -> &[u8] {
        let record = self.get(slot);
        if record.parent == NONE {
            return &[];
        }
        self.extra(record.parent).expect("a parent has a list of names").children.name(record.name)
    }

    /// Takes the slot for a new node: the first free one after its parent's, or else the one past
    /// the end. A child's slot must be greater than its parent's, because a snapshot writes the
    /// slots in order, and must have parents before their children.
    pub(crate) fn next_slot(&mut self, parent: u32) -> u32 {
        let free = if parent == NONE { None } else { self.free.take_next_after(parent) };
        free.unwrap_or(self.records.len())
    }

    /// Stores the content of a new node. Returns its address.
    pub(crate) fn add_content(&mut self, content: &NewContent<'_>) -> u32 {
        self.contents.put(NO_ADDRESS, content)
    }

    /// Installs the contents that the snapshot decoder has stored. The records of the loaded nodes
    /// already hold addresses in them.
    pub(crate) fn set_contents(&mut self, contents: Contents) {
        self.contents = contents;
    }

    /// Puts a new node into its slot.
    pub(crate) fn put(&mut self, slot: u32, record: Record) {
        if slot == self.records.len() {
            self.records.push(record);
        } else {
            self.records.put(slot, record, || VACANT);
        }
    }

    /// Replaces the content of a node and its share in the digest. Returns the old share.
    #[inline]
    pub(crate) fn set_content(
        &mut self,
        slot: u32,
        new: &NewContent<'_>,
        digest: NodeDigest,
    ) -> NodeDigest {
        let record = self.records.get_mut(slot);
        record.content = self.contents.put(record.content, new);
        std::mem::replace(&mut record.digest, digest)
    }

    /// Frees the slot of a node without children.
    pub(crate) fn free(&mut self, slot: u32) {
        let record = self.records.get_mut(slot);
        self.contents.free(std::mem::replace(&mut record.content, NO_ADDRESS));
        let extra = std::mem::replace(&mut record.extra, NONE);
        if extra != NONE {
            *self.extras.get_mut(extra) = ExtraFields::free();
            self.free_extras.push(extra);
        }
        self.free.insert(slot);
    }
}

/// Steps that free memory ([`crate::ShrinkCursor`]). Each returns false if its segment or block
/// number is beyond the last one.
impl Slots {
    /// Moves the contents of a segment's nodes out of sparse pages, and frees the segment if it has
    /// no node.
    pub(crate) fn shrink_records(&mut self, segment: usize) -> bool {
        let first = segment * SEGMENT;
        let length = self.len() as usize;
        if first >= length {
            return false;
        }

        for slot in first as u32..length.min(first + SEGMENT) as u32 {
            if !self.get(slot).is_vacant() {
                let record = self.records.get_mut(slot);
                record.content = self.contents.compact_cell(record.content);
            }
        }
        self.records.release(segment, Record::is_vacant);
        true
    }

    /// Frees a segment of extras if none is in use.
    pub(crate) fn shrink_extras(&mut self, segment: usize) -> bool {
        let exists = segment * SEGMENT < self.extras.len() as usize;
        if exists {
            self.extras.release(segment, |extra| extra.parent_extra == FREE);
        }
        exists
    }

    /// See [`Contents::compact_block`].
    pub(crate) fn shrink_block(&mut self, block: usize) -> bool {
        self.contents.compact_block(block)
    }
}
