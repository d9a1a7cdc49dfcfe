//! Read access to one znode: its data, Stat, ACL and children.

use crate::memory::shared::Shared;
use crate::tree::{ROOT, Tree};
use crate::znode::contents::{Content, ModifiedStat};
use crate::znode::digest::NodeDigest;
use crate::znode::owners::OwnerKind;
use crate::znode::slots::{ExtraFields, Record};
use oxkeeper_proto::AclList;
use oxkeeper_proto::records::{Stat, StatPersisted};

/// Identifies a node in its tree by its slot. It is valid until the node is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NodeId(pub(crate) u32);

impl NodeId {
    /// Returns the number of the slot. Nodes that are created one after the other usually get
    /// consecutive ones.
    #[inline]
    pub fn number(self) -> u32 {
        self.0
    }
}

/// A reference to a node.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    tree: &'a Tree,
    record: &'a Record,
    slot: u32,
    content: Content<'a>,
}

impl Tree {
    #[inline(always)]
    pub(crate) fn node(&self, slot: u32) -> Node<'_> {
        let record = self.slots.get(slot);
        Node { tree: self, record, slot, content: self.slots.content(record) }
    }
}

impl<'a> Node<'a> {
    /// Returns the Stat that clients see.
    #[inline]
    pub fn stat(&self) -> Stat {
        stat_of(
            &self.persisted(),
            self.content.data_length(),
            self.child_count(),
            self.owner_kind(),
        )
    }

    /// Returns the Stat that snapshots and digests contain. Its `cversion` counts only the creates
    /// of children, whereas the one in [`Node::stat`] also counts deletes.
    #[inline]
    pub fn persisted(&self) -> StatPersisted {
        self.persisted_after(self.modified_stat())
    }

    /// Returns the persisted Stat that the node would have with this `mzxid`, `mtime` and
    /// `version`.
    #[inline]
    pub(crate) fn persisted_after(
        &self,
        ModifiedStat { mzxid, mtime, version }: ModifiedStat,
    ) -> StatPersisted {
        let (pzxid, cversion, aversion) = match self.extra() {
            Some(extra) => (extra.pzxid, extra.cversion, extra.aversion),
            None => (self.record.czxid, 0, 0),
        };
        StatPersisted {
            czxid: self.record.czxid,
            mzxid,
            ctime: self.record.ctime,
            mtime,
            version,
            cversion,
            aversion,
            ephemeral_owner: self.tree.owners.get(self.content.owner()).raw,
            pzxid,
        }
    }

    #[inline]
    pub(crate) fn content(&self) -> &Content<'a> {
        &self.content
    }

    /// Returns `mzxid`, `mtime` and `version`. They are stored only once they differ from the
    /// values of a new node.
    #[inline]
    pub(crate) fn modified_stat(&self) -> ModifiedStat {
        self.content.modified_stat().unwrap_or(self.record.initial_modified_stat())
    }

    #[inline]
    fn extra(&self) -> Option<&'a ExtraFields> {
        self.tree.slots.extra_of(self.record)
    }

    /// Returns the data. Null and empty data differ.
    #[inline]
    pub fn data(&self) -> Option<&'a [u8]> {
        self.content.data()
    }

    /// Returns the data without a copy, if it is long enough to have an allocation of its own.
    /// Later changes of the node leave these bytes as they are.
    pub fn shared_data(&self) -> Option<Shared> {
        self.content.shared_data()
    }

    /// Returns an id that finds the node again without a lookup.
    #[inline]
    pub fn id(&self) -> NodeId {
        NodeId(self.slot)
    }

    /// Returns the ACL.
    #[inline]
    pub fn acl(&self) -> &'a AclList {
        self.tree.acls.list(self.record.acl)
    }

    /// Returns the number of children.
    #[inline]
    pub fn child_count(&self) -> usize {
        self.extra().map_or(0, |extra| extra.children.count() as usize)
    }

    /// Returns the number of all descendants.
    pub fn descendant_count(&self) -> usize {
        self.extra().map_or(0, |extra| extra.descendants as usize)
    }

    /// Returns the length of the data of the node and all its descendants.
    pub fn subtree_data_bytes(&self) -> u64 {
        self.content.data_length() as u64 + self.extra().map_or(0, |extra| extra.descendant_bytes)
    }

    /// Returns the bytes that the names of the children take in a reply, with their lengths.
    pub(crate) fn child_list_bytes(&self) -> usize {
        self.extra().map_or(0, |extra| extra.children.bytes())
    }

    /// Returns the names of the children, in any order.
    pub fn children(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.extra().into_iter().flat_map(|extra| extra.children.iter())
    }

    /// Returns the children with their names, in any order.
    pub fn child_nodes(&self) -> impl Iterator<Item = (&'a str, Node<'a>)> + use<'a> {
        let tree = self.tree;
        let slot = self.slot;
        self.children().filter_map(move |name| {
            Some((name, tree.node(tree.find_child(slot, name.as_bytes())?)))
        })
    }

    /// Returns one page of the children's names, which has a few hundred names. Pages are numbered
    /// from 0, and `None` means that `number` is past the last page. A child never moves to another
    /// page, so a caller that reads all pages sees it once, even if the tree changes between the
    /// calls.
    pub fn children_page(&self, number: usize) -> Option<impl Iterator<Item = &'a str> + use<'a>> {
        self.extra()?.children.part(number)
    }

    /// Appends the names of the children as a Jute list of strings. Up to 1024 names are in the
    /// order in which ZooKeeper lists them.
    pub fn write_children(&self, out: &mut Vec<u8>) {
        match self.extra() {
            Some(extra) => extra.children.write(out),
            None => out.extend_from_slice(&0i32.to_be_bytes()),
        }
    }

    /// Returns whether the node is persistent, ephemeral, a container or a TTL node.
    #[inline]
    pub fn owner_kind(&self) -> OwnerKind {
        self.tree.owners.get(self.content.owner()).kind
    }

    /// Returns the node's checksum. The tree's digest is the sum of these checksums.
    #[inline]
    pub fn digest(&self) -> NodeDigest {
        self.record.digest
    }

    /// Returns the number of children created so far, which is the next number of a sequential
    /// child.
    pub fn cversion(&self) -> i32 {
        self.extra().map_or(0, |extra| extra.cversion)
    }

    /// Builds the path of the node, which is "/" for the root.
    pub fn path(&self) -> String {
        if self.slot == ROOT { "/".to_string() } else { self.tree.path_of(self.slot) }
    }
}

/// Returns the Stat that clients see of a node with these fields.
#[inline(always)]
pub(crate) fn stat_of(
    persisted: &StatPersisted,
    data_length: usize,
    child_count: usize,
    owner_kind: OwnerKind,
) -> Stat {
    let num_children = child_count as i32;
    Stat {
        czxid: persisted.czxid,
        mzxid: persisted.mzxid,
        ctime: persisted.ctime,
        mtime: persisted.mtime,
        version: persisted.version,
        // The stored counter counts creates only, while clients see creates plus deletes. The
        // number of deletes is the number of creates minus the current children.
        cversion: persisted.cversion.wrapping_mul(2).wrapping_sub(num_children),
        aversion: persisted.aversion,
        ephemeral_owner: match owner_kind {
            OwnerKind::Ephemeral(session) => session.0,
            OwnerKind::Void | OwnerKind::Container | OwnerKind::Ttl(_) => 0,
        },
        data_length: data_length as i32,
        num_children,
        pzxid: persisted.pzxid,
    }
}
