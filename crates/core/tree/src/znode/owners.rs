//! The owners of nodes: what `ephemeralOwner` means, and which nodes an owner has.
//!
//! An *owner* is a distinct value of `ephemeralOwner`: a session, a time to live, or the container
//! marker. A node stores the owner's 4-byte *number*, which is its index in [`Owners`], instead of
//! the 8-byte value.

use crate::options::TreeOptions;
use crate::tables::id_set::IdSet;
use oxkeeper_proto::SessionId;
use oxkeeper_proto::owner::{CONTAINER_OWNER, TTL_FLAG, TTL_MASK};
use std::collections::BTreeMap;

/// The meaning of `ephemeralOwner`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OwnerKind {
    /// A persistent node.
    Void,
    /// A container, deleted when it has no children any more.
    Container,
    /// A node with a time to live in milliseconds, deleted when it has no children and was not set
    /// for that long.
    Ttl(i64),
    /// A node that is deleted with its session.
    Ephemeral(SessionId),
}

impl OwnerKind {
    /// Interprets an `ephemeralOwner`.
    pub fn of(raw: i64, options: TreeOptions) -> OwnerKind {
        if options.extended_types {
            // ZooKeeper 3.5.3 marked a TTL node with the sign bit alone.
            if options.emulate_353_ttl && raw < 0 && raw != CONTAINER_OWNER {
                return OwnerKind::Ttl(raw & TTL_MASK);
            }
            // All bits above the time to live are compared, not only the top byte, because a
            // session id can begin with 0xff too. Since 2022, all session ids of ZooKeeper 3.4.5 do
            // (ZOOKEEPER-1622).
            if raw & !TTL_MASK == TTL_FLAG {
                return OwnerKind::Ttl(raw & TTL_MASK);
            }
        }

        match raw {
            0 => OwnerKind::Void,
            CONTAINER_OWNER => OwnerKind::Container,
            session => OwnerKind::Ephemeral(SessionId(session)),
        }
    }

    /// Returns whether a node without children is due for deletion. `idle_ms` is the time since the
    /// node's `mtime`. A container is due if it has ever had a child, which `cversion` shows, or if
    /// it has been idle for longer than `max_never_used_ms` (0 means no limit). A TTL node is due
    /// if it has been idle for longer than its time to live.
    pub fn is_reapable(self, cversion: i32, idle_ms: i64, max_never_used_ms: i64) -> bool {
        match self {
            OwnerKind::Container => {
                cversion > 0 || (max_never_used_ms != 0 && idle_ms > max_never_used_ms)
            }
            OwnerKind::Ttl(ttl_ms) => ttl_ms != 0 && idle_ms > ttl_ms,
            OwnerKind::Void | OwnerKind::Ephemeral(_) => false,
        }
    }
}

/// Owner number of a persistent node.
pub(crate) const NO_OWNER: u32 = 0;

#[derive(Clone, Debug)]
pub(crate) struct Owner {
    /// The `ephemeralOwner` of its nodes.
    pub raw: i64,
    pub kind: OwnerKind,
    /// Slots of its nodes. Empty for [`NO_OWNER`].
    pub nodes: IdSet,
    /// Total length of their paths.
    pub path_bytes: usize,
}

/// Counts created and deleted TTL nodes. The TTL nodes loaded from a snapshot count as created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TtlChanges {
    /// Number of created nodes.
    pub created: u64,
    /// Number of deleted nodes.
    pub deleted: u64,
}

/// All owners of nodes.
#[derive(Clone, Debug)]
pub(crate) struct Owners {
    /// The owners by number.
    slots: Vec<Owner>,
    /// The numbers of unused entries.
    free: Vec<u32>,
    /// Maps an `ephemeralOwner` to the owner's number.
    by_raw: BTreeMap<i64, u32>,
    /// The number of ephemeral nodes of all sessions.
    ephemerals: usize,
    pub ttl_changes: TtlChanges,
}

impl Default for Owners {
    fn default() -> Self {
        let nobody =
            Owner { raw: 0, kind: OwnerKind::Void, nodes: IdSet::default(), path_bytes: 0 };
        Self {
            slots: vec![nobody],
            free: Vec::new(),
            by_raw: BTreeMap::new(),
            ephemerals: 0,
            ttl_changes: TtlChanges::default(),
        }
    }
}

impl Owners {
    #[inline]
    pub(crate) fn get(&self, owner: u32) -> &Owner {
        &self.slots[owner as usize]
    }

    /// Adds a node to its owner, and returns the owner's number.
    pub(crate) fn add(&mut self, raw: i64, kind: OwnerKind, node: u32, path_bytes: usize) -> u32 {
        if raw == 0 {
            return NO_OWNER;
        }

        let owner = *self.by_raw.entry(raw).or_insert_with(|| {
            let new = Owner { raw, kind, nodes: IdSet::default(), path_bytes: 0 };
            match self.free.pop() {
                Some(slot) => {
                    self.slots[slot as usize] = new;
                    slot
                }
                None => {
                    self.slots.push(new);
                    self.slots.len() as u32 - 1
                }
            }
        });

        let entry = &mut self.slots[owner as usize];
        entry.nodes.insert(node);
        entry.path_bytes += path_bytes;
        self.ephemerals += usize::from(matches!(kind, OwnerKind::Ephemeral(_)));
        self.ttl_changes.created += u64::from(matches!(kind, OwnerKind::Ttl(_)));
        owner
    }

    /// Removes a node from its owner.
    pub(crate) fn remove(&mut self, owner: u32, node: u32, path_bytes: usize) {
        if owner == NO_OWNER {
            return;
        }

        let Owner { raw, kind, nodes, path_bytes: all_bytes } = &mut self.slots[owner as usize];
        nodes.remove(node);
        // The subtraction saturates, because the length may differ from the one that was added: a
        // path with characters beyond U+FFFF, which only another program can have logged, has
        // different lengths in UTF-8 and in ZooKeeper's encoding.
        *all_bytes = all_bytes.saturating_sub(path_bytes);
        self.ephemerals -= usize::from(matches!(kind, OwnerKind::Ephemeral(_)));
        self.ttl_changes.deleted += u64::from(matches!(kind, OwnerKind::Ttl(_)));

        if nodes.is_empty() {
            self.by_raw.remove(raw);
            self.free.push(owner);
        }
    }

    pub(crate) fn ephemeral_count(&self) -> usize {
        self.ephemerals
    }

    /// Returns the owners whose `ephemeralOwner` is negative and at least `raw`, in ascending
    /// order. These include all containers and TTL nodes. They also include sessions with a
    /// negative id, which the caller must skip.
    pub(crate) fn containers_and_ttls_from(&self, raw: i64) -> impl Iterator<Item = &Owner> {
        self.by_raw.range(raw..0).map(|(_, owner)| self.get(*owner))
    }

    /// Returns the entry of a session, if it has nodes.
    pub(crate) fn of_session(&self, session: SessionId) -> Option<&Owner> {
        let owner = self.get(*self.by_raw.get(&session.0)?);
        matches!(owner.kind, OwnerKind::Ephemeral(_)).then_some(owner)
    }

    /// Returns the owners from this `ephemeralOwner` on.
    pub(crate) fn iter_from(&self, raw: i64) -> impl Iterator<Item = &Owner> {
        self.by_raw.range(raw..).map(|(_, owner)| self.get(*owner))
    }

    /// Returns all owners by their `ephemeralOwner`.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Owner> {
        self.by_raw.values().map(|owner| self.get(*owner))
    }
}
