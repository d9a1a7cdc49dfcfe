//! The in-memory data tree (ZooKeeper's `DataTree`): znode storage and lookups.
//!
//! Each znode occupies a numbered *slot* (see `znode::slots`). A hash table maps the parent's slot
//! and the child's name to the child's slot. The tree's digest is the sum of a checksum for each
//! node, which is called that node's *share*.
//!
//! The slot of a child is always greater than that of its parent. A scan of the slots therefore
//! reaches parents first, as a snapshot requires. Transactions are applied in `txn`.

pub(crate) mod charset;
pub(crate) mod group_lookup;
pub(crate) mod mismatches;
pub(crate) mod node;
pub(crate) mod outliers;
pub(crate) mod owned;
pub(crate) mod parent_cache;
mod placeholder;
pub mod quota;
pub(crate) mod reports;
pub(crate) mod shrinking;
pub(crate) mod views;

use self::charset::CharsetEvidence;
use self::node::{Node, NodeId};
use self::outliers::{CHILD_LIST_OVERHEAD_BYTES, OutlierKind, OutlierSlots};
use self::parent_cache::ParentCache;
use self::quota::QuotaRoots;
use self::views::ActiveView;
use crate::memory::shared::Shared;
use crate::options::{LONG_REPLY_BYTES, TreeOptions};
use crate::tables::id_table::{IdTable, Vacancy};
use crate::znode::acls::{self, Acls};
use crate::znode::contents::NewContent;
use crate::znode::digest::{self, NodeDigest};
use crate::znode::owners::{OwnerKind, Owners, TtlChanges};
use crate::znode::slots::{ExtraFields, NONE, Record, Slots};
use oxkeeper_proto::collections::SeededState;
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_proto::{AclList, SessionId, Zxid, java_string};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, Hasher};

/// Slot of the root.
pub(crate) const ROOT: u32 = 0;

/// The parts of a new node.
pub(crate) struct NewNode<'a> {
    /// The slot of the parent; `NONE` for the root.
    pub parent: u32,
    /// The place that the node gets in the hash table. `None` if it is not entered there: the root
    /// never is, and most nodes of a snapshot are entered only at the end of loading.
    pub vacancy: Option<Vacancy>,
    pub name: &'a [u8],
    /// Length of the whole path.
    pub path_bytes: usize,
    pub data: Option<&'a [u8]>,
    pub digest: NodeDigest,
    /// The index of the node's ACL in the ACL table. The caller has already counted this use.
    pub acl: u32,
    pub owner_kind: OwnerKind,
    pub stat: StatPersisted,
}

/// The replicated state of an ensemble: nodes, ACLs and sessions at one zxid.
pub struct Tree {
    pub(crate) options: TreeOptions,
    pub(crate) slots: Slots,
    /// Finds the slot of a node by its parent's slot and its name.
    pub(crate) table: IdTable,
    hasher: SeededState,
    pub(crate) acls: Acls,
    pub(crate) owners: Owners,
    /// The timeout of each session in milliseconds, by session id.
    pub(crate) sessions: BTreeMap<i64, i32>,
    pub(crate) last_zxid: Zxid,
    pub(crate) digest: u64,
    /// Whether each change of a node updates `digest`. False if digests are disabled. Also false
    /// while a [`crate::Plan`] is applied, because the plan already contains the resulting digest.
    pub(crate) updates_digest: bool,
    /// Number of nodes, with the root counted once.
    pub(crate) nodes: usize,
    /// The total length of all paths and data. See [`Tree::approximate_data_size`].
    pub(crate) data_size: i64,
    /// Recent zxids, each with the digest after that transaction. See [`Tree::digest_history`].
    pub(crate) history: VecDeque<(Zxid, u64)>,
    /// While transactions are replayed over a fuzzy snapshot: the last zxid that the snapshot may
    /// contain, and the digest expected there. See [`Tree::expect_digest_at`].
    pub(crate) fuzzy_until: Option<(Zxid, Option<u64>)>,
    /// The facts that decide whether a JVM's charset may explain a digest mismatch.
    pub(crate) charset: CharsetEvidence,
    pub(crate) mismatches: mismatches::Mismatches,
    pub(crate) quotas: QuotaRoots,
    /// The state of each snapshot that is being written.
    pub(crate) views: Vec<ActiveView>,
    /// Identifies this tree within the process, so that no plan is applied to another one.
    pub(crate) number: u64,
    /// A [`ParentCache`] is valid only if it was filled under this value. The value changes
    /// whenever a node that may be in a cache is deleted.
    pub(crate) generation: u64,
    /// The parent of the node that was changed last.
    pub(crate) parent_cache: ParentCache,
    /// The nodes near a limit, by [`OutlierKind`].
    pub(crate) outliers: [OutlierSlots; OutlierKind::ALL.len()],
    /// Whether a snapshot is being loaded. The data of the nodes cannot be read until loading is
    /// complete, because the decoder still holds it.
    pub(crate) is_loading: bool,
    /// How often the znode with ClickHouse Keeper's feature flags was created or deleted.
    pub(crate) keeper_flags_changes: u32,
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tree")
            .field("last_zxid", &self.last_zxid)
            .field("digest", &self.digest)
            .field("nodes", &self.nodes)
            .finish_non_exhaustive()
    }
}

/// Construction.
impl Tree {
    /// Creates a tree with `/`, `/zookeeper`, `/zookeeper/quota` and `/zookeeper/config`.
    pub fn new(options: TreeOptions) -> Self {
        let mut tree = Self::empty(options);
        let stat = StatPersisted::default();
        tree.add_root(Some(b""), acls::OPEN, OwnerKind::Void, &stat);
        tree.digest = u64::from(tree.slots.get(ROOT).digest.0);

        tree.add_built_in(ROOT, "/zookeeper");
        let zookeeper = tree.find("/zookeeper").expect("just added");
        tree.add_built_in(zookeeper, "/zookeeper/quota");
        tree.ensure_config_node();

        tree.is_loading = false;
        tree
    }

    /// Creates a tree without any node, for the loader.
    pub(crate) fn empty(options: TreeOptions) -> Self {
        let number = parent_cache::next_generation();
        Self {
            options,
            slots: Slots::default(),
            table: IdTable::default(),
            hasher: SeededState::default(),
            acls: Acls::default(),
            owners: Owners::default(),
            sessions: BTreeMap::new(),
            last_zxid: Zxid::ZERO,
            digest: 0,
            updates_digest: options.digest_enabled,
            nodes: 0,
            data_size: 0,
            history: VecDeque::new(),
            fuzzy_until: None,
            charset: CharsetEvidence::default(),
            mismatches: mismatches::Mismatches::default(),
            quotas: QuotaRoots::default(),
            views: Vec::new(),
            number,
            generation: number,
            parent_cache: ParentCache::default(),
            outliers: Default::default(),
            is_loading: true,
            keeper_flags_changes: 0,
        }
    }

    /// Adds one of the `/zookeeper` nodes without a transaction, with empty data, the open ACL and
    /// a Stat of zeros. Returns its slot.
    fn add_built_in(&mut self, parent: u32, path: &str) -> u32 {
        let name = &path.as_bytes()[path.rfind('/').map_or(0, |at| at + 1)..];
        self.data_size += path.len() as i64;
        let vacancy = Some(self.vacancy(parent, name).expect("the node is missing"));

        let data = Some(&b""[..]);
        let stat = StatPersisted::default();
        let digest = self.digest_of(path, data, &stat);
        self.insert(&NewNode {
            parent,
            vacancy,
            name,
            path_bytes: path.len(),
            data,
            digest,
            acl: acls::OPEN,
            owner_kind: OwnerKind::Void,
            stat,
        })
    }

    /// Adds `/zookeeper/config`, readable by everybody, if it is missing. Snapshots of releases
    /// before 3.5 lack this node.
    pub fn ensure_config_node(&mut self) {
        let Some(parent) = self.find("/zookeeper") else { return };
        if self.find("/zookeeper/config").is_some() {
            return;
        }

        self.preserve(parent);
        let slot = self.add_built_in(parent, "/zookeeper/config");
        self.slots.get_mut(slot).acl = self.acls.acquire_list(oxkeeper_proto::acl::read_only());
        // ZooKeeper gives this node the ACL version -1, too.
        self.slots.extra_mut(slot).aversion = -1;
    }

    /// Adds the root, which must be the first node. The caller updates the digest and `data_size`.
    pub(crate) fn add_root(
        &mut self,
        data: Option<&[u8]>,
        acl: u32,
        owner_kind: OwnerKind,
        stat: &StatPersisted,
    ) {
        assert!(self.slots.len() == 0, "the root is the first node");
        // ZooKeeper stores the root under both "" and "/". This adds the path and data for "/".
        self.data_size += 1 + data.map_or(0, <[u8]>::len) as i64;

        let digest = self.digest_of("", data, stat);
        self.insert_without_digest(&NewNode {
            parent: NONE,
            vacancy: None,
            name: b"",
            path_bytes: 0,
            data,
            digest,
            acl,
            owner_kind,
            stat: *stat,
        });
    }
}

/// Facts about the whole tree.
impl Tree {
    /// Options of the tree.
    pub fn options(&self) -> TreeOptions {
        self.options
    }

    /// Returns the zxid of the last applied transaction.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Sets the zxid of the state, after loading a snapshot or at the beginning of an epoch.
    pub fn set_last_zxid(&mut self, zxid: Zxid) {
        self.last_zxid = zxid;
    }

    /// Returns the digest of the state; 0 if digests are disabled.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns whether the digest covers a non-ASCII path. ZooKeeper's digest of the same tree then
    /// depends on the JVM's default charset.
    pub fn has_non_ascii_path(&self) -> bool {
        self.charset.paths > 0
    }

    /// Returns the last epoch whose leader is known to hash paths in UTF-8, as Oxkeeper does. The
    /// proof is a transaction of that epoch whose digest matched while a non-ASCII path existed.
    pub fn utf8_epoch(&self) -> Option<u32> {
        self.charset.utf8_epoch
    }

    /// Sets the [`Tree::utf8_epoch`] that the server saved before its last restart. A digest
    /// mismatch in a transaction of that epoch is then never attributed to a JVM's charset.
    pub fn set_recorded_utf8_epoch(&mut self, epoch: Option<u32>) {
        self.charset.recorded_utf8_epoch = epoch;
    }

    /// Returns the first zxid of the earliest epoch that has begun since a transaction's digest
    /// last matched, if there is such an epoch. A new epoch may follow any zxid, so only a matching
    /// digest proves that no transaction is missing before this zxid.
    pub fn unverified_epoch_start(&self) -> Option<Zxid> {
        self.charset.unverified_epoch_start
    }

    /// Returns every 128th zxid with the tree's digest after it, oldest first. Only the last 1024
    /// of them are kept.
    pub fn digest_history(&self) -> impl ExactSizeIterator<Item = (Zxid, u64)> {
        self.history.iter().copied()
    }

    /// Announces that the loaded snapshot is fuzzy, and may contain effects of transactions up to
    /// `zxid`. The digests of earlier transactions are then not compared. After the transaction
    /// `zxid`, the tree's digest is compared with `digest`, if that is given.
    pub fn expect_digest_at(&mut self, zxid: Zxid, digest: Option<u64>) {
        self.fuzzy_until = (zxid > self.last_zxid).then_some((zxid, digest));
    }

    /// Returns whether a snapshot is being written from a [view](crate::View). The tree then saves
    /// the old state of nodes before it changes them.
    pub fn has_view(&self) -> bool {
        !self.views.is_empty()
    }

    /// Returns the number of nodes. The root counts twice, because ZooKeeper stores it under both
    /// "" and "/".
    pub fn node_count(&self) -> usize {
        self.nodes + 1
    }

    /// Returns the length of all paths (in UTF-16 units) and all data (in bytes).
    pub fn approximate_data_size(&self) -> i64 {
        self.data_size
    }

    /// Returns the number of ephemeral nodes.
    pub fn ephemeral_count(&self) -> usize {
        self.owners.ephemeral_count()
    }

    /// Returns how many TTL nodes have been created and deleted in this tree.
    pub fn ttl_changes(&self) -> TtlChanges {
        self.owners.ttl_changes
    }

    /// Returns a number that changes when a transaction creates or deletes the node at
    /// [`oxkeeper_proto::clickhouse::FLAGS_PATH`]. Comparing it is cheaper than looking the node
    /// up.
    #[inline]
    pub fn keeper_flags_changes(&self) -> u32 {
        self.keeper_flags_changes
    }

    /// Returns the sessions by id, with their timeouts in milliseconds.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.sessions.iter().map(|(id, timeout_ms)| (SessionId(*id), *timeout_ms))
    }

    /// Returns the timeout of a session, milliseconds.
    pub fn session_timeout_ms(&self, session: SessionId) -> Option<i32> {
        self.sessions.get(&session.0).copied()
    }

    /// Returns the number of sessions.
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// Returns each session that owns ephemeral nodes, with the number of its nodes. This includes
    /// the owners that are missing from the session table ([`Tree::orphaned_owners`]).
    pub fn ephemeral_owners(&self) -> impl Iterator<Item = (SessionId, usize)> {
        self.owners.iter().filter_map(|owner| match owner.kind {
            OwnerKind::Ephemeral(session) => Some((session, owner.nodes.len())),
            _ => None,
        })
    }

    /// Returns the owners of ephemeral nodes that are not known sessions.
    pub fn orphaned_owners(&self) -> Vec<SessionId> {
        self.ephemeral_owners()
            .map(|(session, _)| session)
            .filter(|s| !self.sessions.contains_key(&s.0))
            .collect()
    }

    /// Returns the digest that members compare in a poll. It also covers the orphaned owners, so
    /// that a tree differs if it has lost a session with ephemeral nodes.
    pub fn poll_digest(&self) -> u64 {
        let owners = self.orphaned_owners().into_iter();
        owners.fold(self.digest(), |sum, owner| sum.wrapping_add(owner.0.cast_unsigned()))
    }

    /// Returns the number of a node's descendants.
    pub fn all_children_number(&self, path: &str) -> usize {
        match self.find(path) {
            // Java counts its second name of the root, "/", as a descendant of "".
            Some(slot) => self.node(slot).descendant_count() + usize::from(path.is_empty()),
            None => 0,
        }
    }

    /// Visits a node and its descendants, parents first.
    pub(crate) fn walk(&self, slot: u32, mut visit: impl FnMut(u32)) {
        // No recursion, since a path may have half a million components.
        let mut stack = vec![slot];
        while let Some(slot) = stack.pop() {
            visit(slot);
            if let Some(extra) = self.slots.extra(slot) {
                stack.extend(
                    extra.children.iter().filter_map(|name| self.find_child(slot, name.as_bytes())),
                );
            }
        }
    }
}

/// Access to single nodes.
impl Tree {
    /// Returns the node at a path. Both "" and "/" name the root.
    #[inline]
    pub fn get(&self, path: &str) -> Option<Node<'_>> {
        self.find(path).map(|slot| self.node(slot))
    }

    /// Returns the ACL of a node, which must still exist.
    #[inline]
    pub fn acl_of(&self, node: NodeId) -> &AclList {
        self.acls.list(self.slots.get(node.0).acl)
    }

    /// Returns whether a node, which must still exist, has the ACL that allows everything to
    /// everybody.
    #[inline]
    pub fn is_open(&self, node: NodeId) -> bool {
        self.slots.get(node.0).acl == acls::OPEN
    }

    /// Returns a node, which must still exist.
    #[inline]
    pub fn get_by_id(&self, node: NodeId) -> Node<'_> {
        self.node(node.0)
    }

    /// Returns, in constant time, how many bytes the names of a node's children take in a reply.
    /// The result is too small by two bytes for each character beyond U+FFFF, which a reply encodes
    /// as a surrogate pair.
    pub fn child_list_bytes_of(&self, node: NodeId) -> usize {
        self.slots.extra(node.0).map_or(0, |extra| extra.children.bytes())
    }

    /// Returns the bytes that [`Node::write_children`] would append, or `None` if the list is too
    /// short to be cached. All callers get the same allocation, as long as one of them still holds
    /// it and the children have not changed.
    pub fn shared_children(&self, node: NodeId) -> Option<Shared> {
        self.slots.extra(node.0)?.children.shared()
    }

    /// Returns the slot of the node at a path.
    pub(crate) fn find(&self, path: &str) -> Option<u32> {
        if path.len() <= 1 {
            return (path.is_empty() || path == "/").then_some(ROOT);
        }
        self.find_below(ROOT, path)
    }

    /// Returns the slot of a descendant. `path` is empty, or has a slash before each name.
    pub(crate) fn find_below(&self, ancestor: u32, path: &str) -> Option<u32> {
        let mut names = path.as_bytes().split(|byte| *byte == b'/');
        names.next().filter(|before_slash| before_slash.is_empty())?;
        names.try_fold(ancestor, |slot, name| self.find_child(slot, name))
    }

    pub(crate) fn find_child(&self, parent: u32, name: &[u8]) -> Option<u32> {
        let names = &self.slots.extra(parent)?.children;
        self.table
            .find(self.hash(parent, name), |slot| self.slots.is_child(slot, parent, names, name))
    }

    /// Returns whether a node has a child with this name. `hash` must be [`Tree::hash`] of `parent`
    /// and `name`.
    pub(crate) fn has_child_at(&self, hash: u64, parent: u32, name: &[u8]) -> bool {
        let Some(ExtraFields { children: names, .. }) = self.slots.extra(parent) else {
            return false;
        };
        self.table.find(hash, |slot| self.slots.is_child(slot, parent, names, name)).is_some()
    }

    #[inline]
    pub(crate) fn hash(&self, parent: u32, name: &[u8]) -> u64 {
        hash(&self.hasher, parent, name)
    }

    /// Returns the place in the table for a new child. If the child exists already, returns its
    /// slot as the error.
    pub(crate) fn vacancy(&mut self, parent: u32, name: &[u8]) -> Result<Vacancy, u32> {
        let slots = &self.slots;
        let hasher = &self.hasher;
        let names = slots.extra(parent).map(|extra| &extra.children);
        let is_match = |slot| names.is_some_and(|names| slots.is_child(slot, parent, names, name));
        self.table.vacancy(hash(hasher, parent, name), is_match, hash_of_slot(slots, hasher))
    }

    /// Returns the place in the table for a child that does not exist.
    #[inline]
    pub(crate) fn vacancy_for_new(&mut self, hash: u64) -> Vacancy {
        self.table.vacancy_for_new(hash, hash_of_slot(&self.slots, &self.hasher))
    }

    /// Returns the path of a node, which is "" for the root.
    pub(crate) fn path_of(&self, slot: u32) -> String {
        let mut path = String::new();
        self.append_path(slot, &mut path);
        path
    }

    pub(crate) fn append_path(&self, slot: u32, path: &mut String) {
        let mut slots = Vec::with_capacity(8);
        let mut at = slot;
        while at != ROOT {
            slots.push(at);
            at = self.slots.get(at).parent;
        }

        for slot in slots.iter().rev() {
            path.push('/');
            path.push_str(std::str::from_utf8(self.slots.name(*slot)).expect("names are UTF-8"));
        }
    }

    #[inline]
    pub(crate) fn persisted(&self, slot: u32) -> StatPersisted {
        self.node(slot).persisted()
    }
}

/// Changes.
impl Tree {
    /// Adds a node. The caller updates the parent's Stat and `data_size`.
    pub(crate) fn insert(&mut self, new: &NewNode<'_>) -> u32 {
        self.update_digest(NodeDigest::default(), new.digest);
        self.insert_without_digest(new)
    }

    /// Adds a node like [`Tree::insert`], but does not add the node's share to the tree's digest.
    pub(crate) fn insert_without_digest(&mut self, new: &NewNode<'_>) -> u32 {
        let slot = self.slots.next_slot(new.parent);
        self.preserve(slot);
        let owner = self.owners.add(new.stat.ephemeral_owner, new.owner_kind, slot, new.path_bytes);
        let content = self.slots.add_content(&NewContent::of(new.data, &new.stat, owner));
        self.insert_at(slot, new, content);

        let data_length = new.data.map_or(0, <[u8]>::len);
        self.slots.add_to_ancestor_totals(new.parent, 1, data_length as i64);
        if new.data.is_some() && data_length >= self.options.large_data_bytes {
            self.record_outlier(OutlierKind::Data, slot);
        }
        slot
    }

    /// Puts a node into an empty slot. The caller has added it to its owner, and has stored its
    /// content at the address `content`.
    pub(crate) fn insert_at(&mut self, slot: u32, new: &NewNode<'_>, content: u32) {
        let stat = &new.stat;
        // A record stores its name as a position in the parent's list of children. The root has no
        // name, so its position is unused.
        let name = if new.parent == NONE {
            0
        } else {
            let names = &mut self.slots.extra_mut(new.parent).children;
            let name = names.insert(new.name);
            if names.bytes() >= LONG_REPLY_BYTES - CHILD_LIST_OVERHEAD_BYTES {
                self.record_outlier(OutlierKind::ChildList, new.parent);
            }
            name
        };

        let record = Record {
            czxid: stat.czxid,
            ctime: stat.ctime,
            content,
            parent: new.parent,
            name,
            digest: new.digest,
            acl: new.acl,
            extra: NONE,
        };
        self.slots.put(slot, record);

        // Without extra fields, a node has `pzxid == czxid`, and 0 as `cversion` and `aversion`.
        // The extra fields are allocated only for other values.
        if stat.pzxid != stat.czxid || stat.cversion != 0 || stat.aversion != 0 {
            let extra = self.slots.extra_mut(slot);
            extra.pzxid = stat.pzxid;
            extra.cversion = stat.cversion;
            extra.aversion = stat.aversion;
            if outliers::is_near_overflow(stat.cversion) {
                self.record_outlier(OutlierKind::Sequence, slot);
            }
            if outliers::is_near_overflow(stat.aversion) {
                self.record_outlier(OutlierKind::Version, slot);
            }
        }

        if let Some(vacancy) = new.vacancy {
            self.table.fill(vacancy, slot);
        }
        self.nodes += 1;
    }

    /// Removes a node without children. The caller updates the parent's Stat and `data_size`.
    pub(crate) fn remove(&mut self, slot: u32, path_bytes: usize) {
        self.preserve(slot);
        let record = *self.slots.get(slot);
        self.update_digest(record.digest, NodeDigest::default());

        let content = self.slots.content(&record);
        let owner = content.owner();
        let data_length = content.data_length();
        self.slots.add_to_ancestor_totals(record.parent, -1, -(data_length as i64));

        self.table.remove(hash(&self.hasher, record.parent, self.slots.name(slot)), slot);
        if let Some(chunk) = self.slots.extra_mut(record.parent).children.remove(record.name) {
            self.compact_names(record.parent, chunk);
        }

        self.acls.release(record.acl);
        self.owners.remove(owner, slot, path_bytes);
        // A parent cache may hold this slot, which is about to be reused for another node. A new
        // generation invalidates all caches. Caches hold only nodes with extra fields, so deleting
        // any other node can keep the generation.
        if record.extra != NONE {
            self.generation = parent_cache::next_generation();
        }
        self.slots.free(slot);
        self.nodes -= 1;
    }

    /// Shrinks the hash table by merging the segment with this number, if it is sparse. See
    /// [`IdTable::merge`].
    pub(crate) fn merge_segment(&mut self, number: usize) {
        self.table.merge(number, hash_of_slot(&self.slots, &self.hasher));
    }

    /// Compacts one chunk of a parent's list of child names. That moves the remaining names, so the
    /// record of each of these children gets the new position of its name.
    fn compact_names(&mut self, parent: u32, chunk: u32) {
        let names = &self.slots.extra(parent).expect("a parent has a list of names").children;
        let children: Vec<u32> =
            names.names_in_chunk(chunk).filter_map(|name| self.find_child(parent, name)).collect();
        let positions = self.slots.extra_mut(parent).children.compact(chunk);
        assert_eq!(children.len(), positions.len(), "each name in the list is that of a child");
        for (child, name) in children.into_iter().zip(positions) {
            self.slots.get_mut(child).name = name;
        }
    }

    /// Computes the share of a node in the digest; 0 if digests are disabled or do not cover the
    /// node.
    #[inline]
    pub fn digest_of(&self, path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> NodeDigest {
        if self.options.digest_enabled {
            digest::node_digest(path, data, stat)
        } else {
            NodeDigest::default()
        }
    }

    /// Computes the share of a node in the digest after a change of its Stat alone.
    #[inline]
    pub fn digest_after_stat_change(
        &self,
        path: &str,
        digest: NodeDigest,
        before: &StatPersisted,
        after: &StatPersisted,
    ) -> NodeDigest {
        if self.options.digest_enabled {
            digest.after_stat_change(path.as_bytes(), before, after)
        } else {
            digest
        }
    }

    /// Replaces the share of a node in the digest.
    pub(crate) fn set_digest(&mut self, slot: u32, digest: NodeDigest) {
        let before = std::mem::replace(&mut self.slots.get_mut(slot).digest, digest);
        self.update_digest(before, digest);
    }

    /// Replaces the share `before` with `after` in the tree's digest.
    #[inline]
    pub(crate) fn update_digest(&mut self, before: NodeDigest, after: NodeDigest) {
        if self.updates_digest {
            self.digest =
                self.digest.wrapping_sub(u64::from(before.0)).wrapping_add(u64::from(after.0));
        }
    }

    /// Lets `change` modify a node's `pzxid`, `cversion` or `aversion`, and updates the digest.
    pub(crate) fn change_stat(
        &mut self,
        slot: u32,
        path: &[u8],
        change: impl FnOnce(&mut ExtraFields),
    ) {
        let before = self.updates_digest.then(|| self.persisted(slot));
        change(self.slots.extra_mut(slot));
        if let Some(before) = before {
            let digest =
                self.slots.get(slot).digest.after_stat_change(path, &before, &self.persisted(slot));
            self.set_digest(slot, digest);
        }
    }
}

/// Returns a function that hashes the parent and the name of a node.
#[inline]
fn hash_of_slot(slots: &Slots, hasher: &SeededState) -> impl Fn(u32) -> u64 {
    |slot| hash(hasher, slots.get(slot).parent, slots.name(slot))
}

/// Hashes a slot and a name, word by word.
#[inline(always)]
fn hash(hasher: &SeededState, parent: u32, name: &[u8]) -> u64 {
    let mut state = hasher.build_hasher();
    state.write_u64(u64::from(parent) | (name.len() as u64) << 32);

    let (words, rest) = name.as_chunks::<8>();
    for word in words {
        state.write_u64(u64::from_le_bytes(*word));
    }

    // The rest is read with overlapping loads of a fixed size, which need no loop.
    let word = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes));
    // Hash the last 1 to 7 bytes without a loop, with loads of a fixed size that may overlap. The
    // arms are: nothing remains; the name has more than 8 bytes; 4 to 7; 2 or 3; 1.
    match (rest, name.last_chunk::<8>(), name.first_chunk::<4>(), name.last_chunk::<4>()) {
        ([], ..) => {}
        (_, Some(last), ..) => state.write_u64(u64::from_le_bytes(*last)),
        (_, None, Some(first), Some(last)) => state.write_u64(word(first) | word(last) << 32),
        ([first, .., last], ..) => {
            state.write_u64(u64::from(*first) | u64::from(name[1]) << 8 | u64::from(*last) << 16)
        }
        ([only], ..) => state.write_u64(u64::from(*only)),
    }
    state.finish()
}

/// Returns the length of a string in UTF-16 units, like Java's `String.length`.
#[inline]
pub(crate) fn utf16_length(path: &str) -> i64 {
    if java_string::is_ascii(path.as_bytes()) {
        path.len() as i64
    } else {
        path.encode_utf16().count() as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NoopSink;
    use oxkeeper_proto::records::Stat;
    use oxkeeper_proto::txn::LoggedTxn;

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits
            .chunks(2)
            .map(|p| u8::from_str_radix(std::str::from_utf8(p).unwrap(), 16).unwrap())
            .collect()
    }

    #[test]
    fn the_statistics_of_a_new_tree_match_java() {
        let tree = Tree::new(TreeOptions::default());
        assert_eq!(
            (tree.node_count(), tree.approximate_data_size(), tree.digest()),
            (5, 44, 1_371_985_504)
        );
        for (path, cversion, children, aversion) in [
            ("/", -1, 1, 0),
            ("", -1, 1, 0),
            ("/zookeeper", -2, 2, 0),
            ("/zookeeper/config", 0, 0, -1),
            ("/zookeeper/quota", 0, 0, 0),
        ] {
            let stat = tree.get(path).unwrap().stat();
            let expected = Stat { cversion, num_children: children, aversion, ..Stat::default() };
            assert_eq!(stat, expected, "{path:?}");
            assert_eq!(tree.get(path).unwrap().data(), Some(&b""[..]));
        }
        for none in ["/zookeeper/", "//", "zookeeper", "/zookeeper/con", "//zookeeper", "\0"] {
            assert!(tree.get(none).is_none(), "{none:?}");
        }
        assert_eq!(
            **tree.get("/zookeeper/config").unwrap().acl(),
            *oxkeeper_proto::acl::read_only()
        );
        assert_eq!(**tree.get("/").unwrap().acl(), *oxkeeper_proto::acl::open());
    }

    /// Applies the first transactions of a log that Java has written. Each contains the digest
    /// after it.
    #[test]
    fn tree_digests_match_those_logged_by_java() {
        let mut tree = Tree::new(TreeOptions::default());
        for payload in [
            "010000126cb80000 00000000 0000000000000001 000001a2015bf1c5 fffffff6 00002710 \
             00000002 0000000051c6d660",
            "010000126cb80000 00000001 0000000000000002 000001a2015bf1e5 00000001 00000002 2f61 \
             00000005 68656c6c6f 00000001 0000001f 00000005 776f726c64 00000006 616e796f6e65 00 \
             00000001 00000002 00000000caa3a7a5",
        ] {
            let payload = hex(payload);
            let applied = tree.apply(&LoggedTxn::read(&payload).unwrap(), &mut NoopSink);
            assert_eq!(
                (applied.err, applied.digest_mismatch),
                (oxkeeper_proto::ErrorCode::OK, None)
            );
        }
        assert_eq!(tree.digest(), 0xcaa3_a7a5);
        assert_eq!(tree.session_timeout_ms(SessionId(0x0100_0012_6cb8_0000)), Some(10_000));
        assert_eq!(tree.last_zxid(), Zxid(2));
    }
}
