//! The second stage of loading a snapshot: puts the decoded nodes into a tree.
//!
//! While loading, the tree's hash table is a *provisional index*, which contains only the nodes
//! that may be looked up as parents. The header of the parent module explains why.

use super::LoadError;
use super::piece::{DecodedNode, Parent, Piece, RareFields};
use crate::options::TreeOptions;
use crate::tables::id_table::TableBuilder;
use crate::tree::{NewNode, ROOT, Tree};
use crate::znode::acls;
use crate::znode::slots::NONE;
use oxkeeper_proto::AclList;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::records::StatPersisted;

/// The number of entries in [`Builder::parents`].
const CACHED_PARENTS: usize = 1024;

/// Builds a tree from the pieces of a body.
#[derive(Debug)]
pub struct Builder {
    tree: Tree,
    /// Maps an ACL's id in the snapshot to its index in the tree's ACL table.
    acls: HashMap<i64, u32>,
    /// The id and index of the ACL that was looked up last.
    last_acl: (i64, u32),
    /// A cache of the paths and slots of recent parents, by a hash of the path.
    parents: Vec<(String, u32)>,
    /// Collects the hash and slot of every node. `finish` builds the complete index from them, and
    /// replaces the provisional index with it.
    index: TableBuilder,
    /// All nodes in lower slots are in the provisional index. This starts at 1, because the root in
    /// slot 0 is never in an index.
    indexed_until: u32,
    /// For each node with an `ephemeralOwner`: the address of its content, and the number of its
    /// owner. That number belongs into the content. But the decoder stores the contents, and hands
    /// them over only with the last piece, so the numbers wait here until then.
    pending_owners: Vec<(u32, u32)>,
}

/// Guesses from its Stat whether a node has children: creating a child changes the parent's `pzxid`
/// and `cversion`. Nodes with czxid 0, such as `/zookeeper`, always count as parents, because they
/// get children without a change of their Stat. In a fuzzy snapshot, the guess misses a parent
/// whose first child was created after the parent was written. A wrong guess only costs time,
/// because [`Builder::find`] then indexes all nodes.
fn is_likely_parent(stat: &StatPersisted) -> bool {
    stat.czxid == 0 || stat.pzxid != stat.czxid || stat.cversion != 0
}

impl Builder {
    /// Begins a tree.
    pub fn new(options: TreeOptions) -> Self {
        Self {
            tree: Tree::empty(options),
            acls: HashMap::default(),
            last_acl: (acls::OPEN_ID, acls::OPEN),
            parents: vec![(String::new(), ROOT); CACHED_PARENTS],
            index: TableBuilder::default(),
            indexed_until: 1,
            pending_owners: Vec::new(),
        }
    }

    /// Adds the next piece.
    ///
    /// # Errors
    /// A parent is missing, or a path occurs twice.
    pub fn add(&mut self, piece: &mut Piece) -> Result<(), LoadError> {
        self.tree.sessions.extend(piece.sessions.drain(..));
        for (id, list) in piece.acls.drain(..) {
            self.add_acl(id, list);
        }

        self.tree.digest = self.tree.digest.wrapping_add(piece.digest);
        self.tree.data_size += piece.data_size;
        self.tree.charset.paths += piece.non_ascii_paths;

        self.add_nodes(piece)?;
        for (kind, slot) in piece.outliers.drain(..) {
            self.tree.record_outlier(kind, slot);
        }

        if let Some(mut contents) = piece.contents.take() {
            for (content, owner) in self.pending_owners.drain(..) {
                contents.set_owner(content, owner);
            }
            self.tree.slots.set_contents(contents);
        }
        Ok(())
    }

    /// Builds the index, and returns the tree. For a large tree, `run_on_threads` receives a
    /// function that builds the index. It must call that function at least once, and may call it on
    /// several threads at the same time.
    ///
    /// # Errors
    /// There is no node, or a path occurs twice.
    pub fn finish(
        mut self,
        run_on_threads: impl FnOnce(&(dyn Fn() + Sync)),
    ) -> Result<Tree, LoadError> {
        if self.tree.slots.len() == 0 {
            return Err(LoadError::NoRoot);
        }

        let tree = &self.tree;
        let slots = &tree.slots;
        let have_same_path =
            |a, b| slots.get(a).parent == slots.get(b).parent && slots.name(a) == slots.name(b);
        let hash_of = |slot| tree.hash(slots.get(slot).parent, slots.name(slot));
        self.tree.table = match self.index.build(have_same_path, hash_of, run_on_threads) {
            Ok(table) => table,
            Err(duplicate) => return Err(LoadError::BadPath(tree.path_of(duplicate))),
        };

        self.tree.is_loading = false;
        self.tree.slots.propagate_totals();
        self.tree.load_quotas();
        self.tree.acls.purge_unused();
        Ok(self.tree)
    }

    fn add_nodes(&mut self, piece: &Piece) -> Result<(), LoadError> {
        let mut names = &*piece.names;
        let mut rare = piece.rare.iter();
        for node in &piece.nodes {
            let parent = match node.parent {
                Parent::Nothing => NONE,
                Parent::Node(slot) => slot,
                Parent::OfNode(slot) => self.tree.slots.get(slot).parent,
                Parent::Unknown(length) => {
                    // For such a node, `names` has the whole path: the parent's path, a slash, and
                    // the name. Skip to the name.
                    let path = &names[..length as usize + 1 + node.name_length as usize];
                    names = &names[length as usize + 1..];
                    self.find_parent(&path[..length as usize])?
                        .ok_or_else(|| LoadError::NoParent(path.to_owned()))?
                }
            };

            let (name, rest) = names.split_at(node.name_length as usize);
            names = rest;
            let rare = if node.has_rare_fields { rare.next() } else { None };
            self.insert(node, rare, name, parent)?;
        }
        Ok(())
    }

    fn add_acl(&mut self, id: i64, list: AclList) {
        // This id means the open ACL, even if the snapshot's table has another list for it.
        if id != acls::OPEN_ID {
            let index = self.tree.acls.load(id, list);
            self.acls.insert(id, index);
        }
    }

    /// Counts one more node that uses the ACL with this snapshot id, and returns the ACL's index in
    /// the tree's table. An id that the snapshot does not define gets an ACL that allows nothing.
    fn acquire_acl(&mut self, id: i64) -> u32 {
        if id == acls::OPEN_ID {
            return acls::OPEN;
        }

        let tree = &mut self.tree;
        let (last_id, _) = self.last_acl;
        if last_id != id {
            self.last_acl =
                (id, *self.acls.entry(id).or_insert_with(|| tree.acls.load_unknown(id)));
        }
        let (_, index) = self.last_acl;
        tree.acls.retain(index);
        index
    }

    /// Works like [`Builder::find`], with a cache.
    fn find_parent(&mut self, path: &str) -> Result<Option<u32>, LoadError> {
        let entry = self.tree.hash(0, path.as_bytes()) as usize % CACHED_PARENTS;
        let (cached_path, cached_slot) = &self.parents[entry];
        if cached_path == path {
            return Ok(Some(*cached_slot));
        }

        let Some(slot) = self.find(path)? else { return Ok(None) };
        self.parents[entry] = (path.to_owned(), slot);
        Ok(Some(slot))
    }

    /// Returns the slot of an already loaded node, and extends the provisional index if necessary.
    fn find(&mut self, path: &str) -> Result<Option<u32>, LoadError> {
        // In a snapshot only "" is the root.
        if path == "/" {
            return Ok(None);
        }
        let found = self.tree.find(path);
        if found.is_some() {
            return Ok(found);
        }

        // The parent is missing, or its Stat did not show its children. Index all nodes so far.
        for slot in self.indexed_until..self.tree.slots.len() {
            let parent = self.tree.slots.get(slot).parent;
            let name = self.tree.slots.name(slot).to_vec();
            match self.tree.vacancy(parent, &name) {
                Ok(vacancy) => self.tree.table.fill(vacancy, slot),
                // This node is already indexed, because it was a likely parent.
                Err(earlier) if earlier == slot => {}
                Err(_) => return Err(LoadError::BadPath(self.tree.path_of(slot))),
            }
        }
        self.indexed_until = self.tree.slots.len();
        Ok(self.tree.find(path))
    }

    fn insert(
        &mut self,
        node: &DecodedNode,
        rare: Option<&RareFields>,
        name: &str,
        parent: u32,
    ) -> Result<(), LoadError> {
        let &DecodedNode { czxid, ctime, content, digest, .. } = node;
        let defaults = RareFields::defaults(czxid);
        let &RareFields { pzxid, cversion, aversion, owner, owner_kind, path_bytes } =
            rare.unwrap_or(&defaults);
        let stat = StatPersisted {
            czxid,
            ctime,
            pzxid,
            cversion,
            aversion,
            ephemeral_owner: owner,
            ..StatPersisted::default()
        };

        // Only likely parents enter the provisional index. The root is never indexed.
        let vacancy = if parent != NONE && is_likely_parent(&stat) {
            let vacancy = self.tree.vacancy(parent, name.as_bytes());
            Some(vacancy.map_err(|_| LoadError::BadPath(self.tree.path_of(parent) + "/" + name))?)
        } else {
            None
        };
        let acl = self.acquire_acl(node.acl);
        let slot = self.tree.slots.next_slot(parent);
        if owner != 0 {
            self.pending_owners
                .push((content, self.tree.owners.add(owner, owner_kind, slot, path_bytes)));
        }

        let new = NewNode {
            parent,
            vacancy,
            name: name.as_bytes(),
            path_bytes,
            data: None,
            digest,
            acl,
            owner_kind,
            stat,
        };
        self.tree.insert_at(slot, &new, content);

        if parent != NONE {
            self.tree.slots.add_to_parent_totals(parent, node.data_length);
            self.index.push(self.tree.hash(parent, name.as_bytes()), slot);
        }
        Ok(())
    }
}
