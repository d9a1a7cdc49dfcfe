//! The changes that are proposed but not yet applied, like ZooKeeper's `outstandingChanges`. The
//! leader validates each write against the tree with this overlay on top.
//!
//! The changes form a queue, oldest first, and have consecutive numbers. A hash table finds the
//! newest change of a znode. Each of its *chains* links change numbers from newer to older. An
//! applied change leaves the queue at the front. A search stops at any number before the front, so
//! the chains need no update.

use crate::execution::rejections::RejectionReason;
use oxkeeper_auth::PermissionCache;
use oxkeeper_proto::collections::{HashMap, SeededState};
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_proto::{AclList, SessionId, Zxid, acl, path};
use oxkeeper_tree::{ChildKey, NodeDigest, NodeId, ParentCache, Plan, PlannedOp, Tree};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, Hasher};

/// A write that exceeds a quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverQuota {
    /// Node that is written.
    pub name: String,
    /// Node that has the quota.
    pub root: String,
    /// Whether the limit is one of bytes, not of nodes.
    pub is_byte_quota: bool,
    /// Whether the limit refuses the write.
    pub is_hard: bool,
    /// Usage including this write.
    pub usage: i64,
    /// The limit.
    pub limit: i64,
}

/// Java's text, which monitoring looks for.
impl fmt::Display for OverQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, kind) = if self.is_byte_quota { ("bytes", "Byte") } else { ("count", "Count") };
        let strength = if self.is_hard { "hard" } else { "soft" };
        write!(
            f,
            "Quota exceeded: {} [current {unit}={}, {strength}{kind}Limit={}]",
            self.root, self.usage, self.limit
        )
    }
}

/// A node after all pending changes.
#[derive(Clone, Debug)]
pub struct Record {
    /// Its Stat as snapshots store it.
    pub stat: StatPersisted,
    /// Number of its children.
    pub child_count: i32,
    /// The suffix of the next sequential child. It normally equals the Stat's `cversion`. Once
    /// `cversion` has reached its maximum it stays there, while this field keeps counting within
    /// the current transaction, as in ZooKeeper.
    pub next_child: i32,
    /// The node's ACL if a pending change sets it. Otherwise the tree has it, see [`Record::acl`].
    pub new_acl: Option<AclList>,
    /// Its share in the tree's digest.
    pub digest: NodeDigest,
    /// Length of its data; 0 for null.
    pub data_length: usize,
    /// The node's id in the tree. `None` if its creation is still pending.
    pub node: Option<NodeId>,
}

impl Record {
    /// Returns the record of a new node, which has no children.
    pub fn for_new_node(
        stat: StatPersisted,
        acl: AclList,
        digest: NodeDigest,
        data_length: usize,
    ) -> Self {
        Self {
            stat,
            child_count: 0,
            next_child: 0,
            new_acl: Some(acl),
            digest,
            data_length,
            node: None,
        }
    }

    /// Returns the ACL.
    #[inline]
    pub fn acl<'a>(&'a self, tree: &'a Tree) -> &'a AclList {
        match (&self.new_acl, self.node) {
            (Some(acl), _) => acl,
            (None, Some(node)) => tree.acl_of(node),
            (None, None) => unreachable!("a new node has a new ACL"),
        }
    }

    /// Returns true if the ACL is known to be `OPEN_ACL_UNSAFE`. `false` is inconclusive.
    #[inline(always)]
    pub fn is_open(&self, tree: &Tree) -> bool {
        match (&self.new_acl, self.node) {
            (Some(acl), _) => acl::is_open(acl),
            (None, Some(node)) => tree.is_open(node),
            (None, None) => false,
        }
    }

    /// Returns what [`Overlay::set`] needs of a record that is about to be changed.
    #[inline]
    pub fn previous_state(&self) -> PreviousState {
        PreviousState { node: self.node, digest: self.digest }
    }
}

/// The id and digest of a node before a change. The old digest must be subtracted from the tree's
/// digest.
#[derive(Clone, Copy, Debug)]
pub struct PreviousState {
    node: Option<NodeId>,
    digest: NodeDigest,
}

/// The result of a lookup that found no node at a path. It holds what is needed to create the node
/// without a second lookup.
#[derive(Clone, Copy, Debug)]
pub struct Vacancy {
    /// Hash of the path.
    hash: u32,
    /// The new node's key in the tree; `None` if the parent is not in the tree yet.
    pub key: Option<ChildKey>,
}

/// The node that a change concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Key {
    /// A node that is in the tree and stays there.
    Node(NodeId),
    /// A node that is created or deleted, identified by its path. The path is stored in
    /// [`Overlay::names`], at the offset `at` minus `names_start`.
    Path { at: u64, length: u32 },
}

/// A pending change.
struct Change {
    zxid: Zxid,
    key: Key,
    hash: u32,
    /// The number of the previous head of this change's chain. A rollback restores it.
    before: u64,
    /// The number of the next change to look at in a search. It equals `before`, unless `before` is
    /// an older change of the same node, which is then skipped.
    next: u64,
    /// `None` if the node is deleted.
    record: Option<Record>,
}

/// The owner that a pending change gives to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingOwner {
    /// No change is pending: the tree knows the owner.
    Unchanged,
    /// The node will be deleted.
    Deleted,
    /// The session, or the special value, in `ephemeralOwner`.
    Session(SessionId),
}

/// All pending changes, and the digest that the tree will have after them.
pub struct Overlay {
    /// Caches the ACL checks of the multi that is being prepared; `None` outside a multi.
    pub(crate) permissions: Option<PermissionCache>,
    /// The changes, oldest first. They are numbered from 1 on.
    changes: VecDeque<Change>,
    /// Number of the first change in the queue.
    first: u64,
    /// The hash table: for each chain, the number of its newest change. A number below `first`
    /// means that the chain is empty.
    heads: Vec<u64>,
    hasher: SeededState,
    /// Number of changes with a [`Key::Path`].
    path_key_count: usize,
    /// The paths of the changes with a [`Key::Path`], concatenated.
    names: String,
    /// Total length of the paths that were removed from the front of `names`.
    names_start: u64,
    /// For each `ephemeralOwner`, the numbers of the changes that create its nodes, oldest first.
    /// Closing a session needs them, and a scan of the queue would be slow when many sessions close
    /// at once.
    owned: HashMap<i64, VecDeque<u64>>,
    /// An index of pending creates: the hash of the parent's path, and the number of the change.
    /// Few writes need it, so [`Overlay::index_children`] fills it on demand.
    /// Entries may refer to changes that were applied or rolled back since.
    children: BTreeSet<(u32, u64)>,
    /// [`Overlay::children`] covers all changes with a lower number than this.
    indexed: u64,
    digest: u64,
    /// Digest before the current transaction.
    digest_before: u64,
    /// The current transaction.
    zxid: Zxid,
    /// Number of the current transaction's first change.
    begin: u64,
    /// The cached lookups and digests of the current transaction, for [`Tree::apply_planned`].
    pub planned_ops: Vec<PlannedOp>,
    /// Counters of changes added, and of changes applied or rolled back.
    pub queued: u64,
    pub removed: u64,
    /// Nodes that recursive removals have visited since the core last took this count.
    pub visited_nodes: u64,
    /// Writes that have exceeded a quota and are not reported yet.
    pub over_quota: Vec<OverQuota>,
    /// Why the current write was refused, if ZooKeeper would have executed it.
    pub(crate) refusal: Option<RejectionReason>,
    /// Ephemeral nodes of other sessions that the current transaction deletes: the session, and the
    /// bytes that its budget regains.
    pub ephemeral_refunds: Vec<(SessionId, usize)>,
    /// Speeds up successive lookups below the same parent.
    parent_cache: RefCell<ParentCache>,
}

/// Initial number of hash chains.
const MIN_HEADS: usize = 64;
/// Nodes with consecutive ids are hashed in groups of this size, so that a group's chains are
/// adjacent in `heads`.
const NEIGHBOURS: u32 = 64;
/// `names` is compacted only when it is longer than this, because removing the paths of applied
/// changes moves all remaining paths in memory.
const MAX_UNUSED_BYTES: usize = 64 << 10;

impl Overlay {
    /// Creates an empty overlay on a tree.
    pub fn new(tree: &Tree) -> Self {
        let digest = tree.digest();
        Self {
            permissions: None,
            changes: VecDeque::new(),
            first: 1,
            heads: vec![0; MIN_HEADS],
            hasher: SeededState::default(),
            path_key_count: 0,
            names: String::new(),
            names_start: 0,
            owned: HashMap::default(),
            children: BTreeSet::new(),
            indexed: 0,
            digest,
            digest_before: digest,
            zxid: Zxid::ZERO,
            begin: 1,
            planned_ops: Vec::new(),
            queued: 0,
            removed: 0,
            visited_nodes: 0,
            over_quota: Vec::new(),
            refusal: None,
            ephemeral_refunds: Vec::new(),
            parent_cache: RefCell::default(),
        }
    }

    /// Returns the digest of the tree after all pending changes.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the plan of the current transaction, if all its parts are in
    /// [`Overlay::planned_ops`].
    pub fn take_plan(&mut self, tree: &Tree, is_multi: bool) -> Option<Plan> {
        let change = self.digest.wrapping_sub(self.digest_before);
        if !is_multi {
            return self.planned_ops.pop().map(|op| Plan::new(tree, change, op));
        }
        (!self.planned_ops.is_empty())
            .then(|| Plan::for_multi(tree, change, std::mem::take(&mut self.planned_ops)))
    }

    /// Begins a transaction. [`Overlay::roll_back`] can undo it until the next one begins.
    pub fn begin(&mut self, zxid: Zxid) {
        self.ephemeral_refunds.clear();
        self.planned_ops.clear();
        self.digest_before = self.digest;
        self.zxid = zxid;
        self.begin = self.end();
    }

    /// Undoes all changes since [`Overlay::begin`].
    pub fn roll_back(&mut self) {
        self.ephemeral_refunds.clear();
        self.planned_ops.clear();

        while self.end() > self.begin.max(self.first) {
            let change = self.changes.pop_back().expect("the queue has changes of the transaction");
            let chain = self.chain(change.hash);
            self.heads[chain] = change.before;
            if let Key::Path { at, .. } = change.key {
                self.names.truncate((at - self.names_start) as usize);
                self.path_key_count -= 1;
            }
            if let Some(owner) = change.created_for() {
                self.remove_owned(owner, VecDeque::pop_back);
            }
            self.removed += 1;
        }

        self.indexed = self.indexed.min(self.end());
        self.digest = self.digest_before;
    }

    /// Returns the node after all pending changes.
    #[inline]
    pub fn get(&self, tree: &Tree, path: &str) -> Option<Record> {
        self.get_by(tree, path, Tree::id_cached)
    }

    /// Like [`Self::get`], but faster for the parent of several new nodes.
    pub fn get_parent(&self, tree: &Tree, path: &str) -> Option<Record> {
        self.get_by(tree, path, Tree::parent_id_cached)
    }

    #[inline(always)]
    fn get_by(
        &self,
        tree: &Tree,
        path: &str,
        find: impl Fn(&Tree, &str, &mut ParentCache) -> Option<NodeId>,
    ) -> Option<Record> {
        if let Some(change) = self.find_path(path) {
            return self.record(change);
        }

        let id = find(tree, path, &mut self.parent_cache.borrow_mut())?;
        if let Some(change) = self.find(self.hash_of_node(id), |key| key == Key::Node(id)) {
            return self.record(change);
        }

        let node = tree.get_by_id(id);
        let stat = node.persisted();
        Some(Record {
            next_child: stat.cversion,
            stat,
            child_count: node.child_count() as i32,
            new_acl: None,
            digest: node.digest(),
            data_length: node.data().map_or(0, <[u8]>::len),
            node: Some(id),
        })
    }

    #[inline]
    fn record(&self, change: &Change) -> Option<Record> {
        let mut record = change.record.clone()?;
        // `next_child` may differ from `cversion` only within one transaction.
        if change.zxid != self.zxid {
            record.next_child = record.stat.cversion;
        }
        Some(record)
    }

    /// Returns where a new node belongs, or `None` if its path has a node after all pending
    /// changes. `slash` is the position of the last slash in the path, and `parent` the place of
    /// the parent in the tree, if it is there.
    pub fn vacancy(
        &self,
        tree: &Tree,
        path: &str,
        slash: usize,
        parent: Option<NodeId>,
    ) -> Option<Vacancy> {
        // Use the general lookup if the parent is not in the tree yet, or if the path ends with its
        // slash. The latter is "/", which is the root and not a child with an empty name.
        let Some(parent) = parent.filter(|_| slash + 1 < path.len()) else {
            return if self.get(tree, path).is_some() {
                None
            } else {
                Some(Vacancy { hash: self.hash_of_path(path), key: None })
            };
        };

        let hash = self.hash_of_path(path);
        let key = tree.child_key(parent, path, slash);
        let change = if self.path_key_count == 0 {
            None
        } else {
            self.find(hash, |key| self.name(key) == Some(path))
        };

        let exists =
            change.map_or_else(|| tree.has_child(key, path), |change| change.record.is_some());
        if exists { None } else { Some(Vacancy { hash, key: Some(key) }) }
    }

    /// Adds a node.
    #[inline]
    pub fn create(&mut self, path: &str, vacancy: &Vacancy, record: Record) {
        self.digest = self.digest.wrapping_add(u64::from(record.digest.0));
        let key = self.add_name(path);
        self.push(key, vacancy.hash, Some(record));
        self.queued += 1;
    }

    #[inline]
    fn add_name(&mut self, path: &str) -> Key {
        let at = self.names_start + self.names.len() as u64;
        self.names.push_str(path);
        self.path_key_count += 1;
        Key::Path { at, length: path.len() as u32 }
    }

    /// Replaces a node, or deletes it with `None`.
    #[inline]
    pub fn set(&mut self, path: &str, before: PreviousState, record: Option<Record>) {
        let new = record.as_ref().map_or(0, |record| u64::from(record.digest.0));
        self.digest = self.digest.wrapping_sub(u64::from(before.digest.0)).wrapping_add(new);
        let (key, hash) = match before.node {
            Some(id) if record.is_some() => (Key::Node(id), self.hash_of_node(id)),
            _ => (self.add_name(path), self.hash_of_path(path)),
        };
        self.push(key, hash, record);
        self.queued += 1;
    }

    /// Removes the changes that the tree contains by now.
    pub fn applied(&mut self, through: Zxid) {
        let mut count = 0;
        while let Some(change) = self.changes.get(count).filter(|change| change.zxid <= through) {
            if let Key::Path { .. } = change.key {
                self.path_key_count -= 1;
            }
            if let Some(owner) = change.created_for() {
                self.remove_owned(owner, VecDeque::pop_front);
            }
            count += 1;
        }

        // Drain them in one call, which drops them in place instead of moving each one out.
        self.changes.drain(..count);
        self.first += count as u64;
        self.removed += count as u64;

        if self.path_key_count == 0 {
            self.names_start += self.names.len() as u64;
            self.names.clear();
        } else if self.names.len() > MAX_UNUSED_BYTES {
            self.drop_unused_names();
        }
    }

    /// Removes all changes, since they were withdrawn.
    pub fn reset(&mut self, tree: &Tree) {
        let queued = self.queued;
        let removed = self.removed + self.changes.len() as u64;
        *self = Self { queued, removed, ..Self::new(tree) };
    }

    /// Frees the spare capacity that a large transaction has left, if nothing is pending.
    pub fn shrink(&mut self) {
        if self.changes.is_empty() {
            self.changes = VecDeque::new();
            self.heads = vec![0; MIN_HEADS];
            self.names.shrink_to_fit();
            self.children.clear();
        }
    }

    /// Returns the number of pending creations of nodes for this session.
    pub fn pending_create_count(&self, session: SessionId) -> usize {
        self.owned.get(&session.0).map_or(0, VecDeque::len)
    }

    /// Returns the nodes that this session owns and whose creation is pending.
    pub fn owned_by(&self, session: SessionId) -> impl Iterator<Item = &str> {
        let creations = self.owned.get(&session.0).into_iter().flatten();
        creations.filter_map(move |number| {
            let path = self.name(self.changes[(number - self.first) as usize].key)?;
            (self.owner(path) == PendingOwner::Session(session)).then_some(path)
        })
    }

    /// Builds the index for [`Overlay::pending_children`], in amortised constant time per change.
    pub fn index_children(&mut self) {
        // Most entries refer to changes that have left the queue, so rebuild the index.
        if self.children.len() > 2 * self.changes.len() {
            self.children.clear();
            self.indexed = 0;
        }

        for number in self.indexed.max(self.first)..self.end() {
            if let Some((parent, _)) = self.creation(number) {
                let hash = self.hash_of_path(parent);
                self.children.insert((hash, number));
            }
        }
        self.indexed = self.end();
    }

    /// Returns the names of the children of `parent` whose creation is pending, newest first. A
    /// name may appear twice, or belong to a child that a later change deletes.
    pub fn pending_children(&self, parent: &str) -> impl Iterator<Item = &str> {
        let hash = self.hash_of_path(parent);
        let numbers = self.children.range((hash, self.first)..(hash, self.end())).rev();
        numbers.filter_map(move |(_, number)| {
            self.creation(*number).filter(|(above, _)| *above == parent).map(|(_, name)| name)
        })
    }

    /// Returns the parent's path and the name of the node if this change may have created it.
    fn creation(&self, number: u64) -> Option<(&str, &str)> {
        let change = &self.changes[(number - self.first) as usize];
        let StatPersisted { czxid, version, cversion, .. } = change.record.as_ref()?.stat;
        let is_new = czxid == change.zxid.0 && version == 0 && cversion == 0;
        self.name(change.key).filter(|_| is_new).and_then(path::split)
    }

    /// Returns the owner that a pending change gives to a node.
    pub fn owner(&self, path: &str) -> PendingOwner {
        match self.find_path(path) {
            None => PendingOwner::Unchanged,
            Some(Change { record: None, .. }) => PendingOwner::Deleted,
            Some(Change { record: Some(record), .. }) => {
                PendingOwner::Session(SessionId(record.stat.ephemeral_owner))
            }
        }
    }
}

impl Change {
    /// Returns the owner of the node if the change creates one.
    #[inline]
    fn created_for(&self) -> Option<i64> {
        creation_owner(self.zxid, self.key, self.record.as_ref())
    }
}

/// Returns the `ephemeralOwner` if a change of the transaction `zxid` concerns a node that the same
/// transaction creates, and that node has an owner.
#[inline]
fn creation_owner(zxid: Zxid, key: Key, record: Option<&Record>) -> Option<i64> {
    let stat = &record?.stat;
    (stat.ephemeral_owner != 0 && stat.czxid == zxid.0 && matches!(key, Key::Path { .. }))
        .then_some(stat.ephemeral_owner)
}

/// The queue and its chains.
impl Overlay {
    /// Returns the number of the next change.
    fn end(&self) -> u64 {
        self.first + self.changes.len() as u64
    }

    #[inline]
    fn hash_of_node(&self, id: NodeId) -> u32 {
        // Neighbours in the tree, which are often written together, get chains in the same cache
        // lines.
        let group = id.number() / NEIGHBOURS;
        let place = id.number() % NEIGHBOURS;
        self.hasher.hash_one(group) as u32 ^ place
    }

    fn hash_of_path(&self, path: &str) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        let Some(last) = path.as_bytes().last_chunk::<8>() else {
            hasher.write(path.as_bytes());
            return hasher.finish() as u32;
        };

        let (words, _) = path.as_bytes().as_chunks::<8>();
        for word in words {
            hasher.write_u64(u64::from_le_bytes(*word));
        }
        // The last eight bytes cover the remainder of the path, and may overlap the previous word.
        hasher.write_u64(u64::from_le_bytes(*last) ^ (path.len() as u64) << 56);
        hasher.finish() as u32
    }

    #[inline]
    fn chain(&self, hash: u32) -> usize {
        hash as usize & (self.heads.len() - 1)
    }

    fn name(&self, key: Key) -> Option<&str> {
        let Key::Path { at, length } = key else { return None };
        let at = (at - self.names_start) as usize;
        Some(&self.names[at..at + length as usize])
    }

    #[inline]
    fn find(&self, hash: u32, is_match: impl Fn(Key) -> bool) -> Option<&Change> {
        let mut number = self.heads[self.chain(hash)];
        while number >= self.first {
            let change = &self.changes[(number - self.first) as usize];
            if change.hash == hash && is_match(change.key) {
                return Some(change);
            }
            number = change.next;
        }
        None
    }

    #[inline]
    fn find_path(&self, path: &str) -> Option<&Change> {
        if self.path_key_count == 0 {
            return None;
        }
        self.find(self.hash_of_path(path), |key| self.name(key) == Some(path))
    }

    #[inline]
    fn push(&mut self, key: Key, hash: u32, record: Option<Record>) {
        if self.changes.len() >= self.heads.len() / 2 {
            self.grow();
        }

        let number = self.end();
        let (before, next) = self.link(key, hash, number);
        if let Some(owner) = creation_owner(self.zxid, key, record.as_ref()) {
            self.owned.entry(owner).or_default().push_back(number);
        }
        self.changes.push_back(Change { zxid: self.zxid, key, hash, before, next, record });
    }

    /// Makes a change the first of its chain. Returns the previous one, and where a search
    /// continues behind the new one.
    fn link(&mut self, key: Key, hash: u32, number: u64) -> (u64, u64) {
        let chain = self.chain(hash);
        let before = std::mem::replace(&mut self.heads[chain], number);
        if before < self.first {
            return (before, before);
        }

        let newest = &self.changes[(before - self.first) as usize];
        // If the previous head is a change of the same node, searches skip it. Otherwise a node
        // that changes often, such as the parent of many new nodes, would make its chain long.
        let is_same = newest.hash == hash
            && (newest.key == key
                || self.name(key).is_some_and(|name| self.name(newest.key) == Some(name)));
        (before, if is_same { newest.next } else { before })
    }

    /// Doubles the number of chains.
    fn grow(&mut self) {
        self.heads = vec![0; self.heads.len() * 2];
        for at in 0..self.changes.len() {
            let Change { key, hash, .. } = self.changes[at];
            let (before, next) = self.link(key, hash, self.first + at as u64);
            let change = &mut self.changes[at];
            change.before = before;
            change.next = next;
        }
    }

    fn remove_owned(&mut self, owner: i64, remove: impl Fn(&mut VecDeque<u64>) -> Option<u64>) {
        if let Some(creations) = self.owned.get_mut(&owner) {
            remove(creations);
            if creations.is_empty() {
                self.owned.remove(&owner);
            }
        }
    }

    /// Removes the paths of applied changes if they are more than half of the text.
    fn drop_unused_names(&mut self) {
        let first = self.changes.iter().find_map(|change| match change.key {
            Key::Path { at, .. } => Some(at),
            Key::Node(_) => None,
        });
        let unused = first.map_or(0, |at| (at - self.names_start) as usize);
        if unused > self.names.len() / 2 {
            self.names.drain(..unused);
            self.names_start += unused as u64;
        }
    }
}
