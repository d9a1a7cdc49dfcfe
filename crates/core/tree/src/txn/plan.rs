//! The leader's fast path for applying a transaction, which reuses the work of preparing it.
//!
//! To check a write, a leader finds the node and computes its new digest. [`Plan`] carries both to
//! the tree, so that [`Tree::apply_planned`] does neither again. Learners, log replay, and one in
//! every [`FULL_APPLY_INTERVAL`] transactions on the leader use [`Tree::apply`], which repeats the
//! lookups and computes the digest from the tree.
//!
//! A *part* is one operation of a multi, or the only operation of any other transaction.

use crate::tree::Tree;
use crate::tree::mismatches::DigestMismatch;
use crate::tree::node::NodeId;
use crate::txn::apply::{NewChild, NewData, NodePath, TxnStamp};
use crate::txn::change::ChangeSink;
use crate::znode::digest::NodeDigest;
use crate::znode::owners::OwnerKind;
use crate::znode::slots::NONE;
use oxkeeper_proto::owner::{CONTAINER_OWNER, ttl_owner};
use oxkeeper_proto::records::{Stat, TxnDigest, TxnHeader};
use oxkeeper_proto::txn::{Creation, DIGEST_LENGTH, Effect, OpSummaries, OpSummary};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, Record, Zxid, path};
use std::slice;
use std::sync::atomic::{AtomicBool, Ordering};

/// One in this many transactions is applied without its plan, to check the digest. With a plan, the
/// tree's new digest and the digest in the transaction come from the same computation, so comparing
/// them proves nothing. Without a plan, the digests of the changed nodes are computed from the
/// tree.
const FULL_APPLY_INTERVAL: i64 = 1024;

/// Whether each plan is checked against the tree. See [`enable_plan_verification`].
static VERIFIES_PLANS: AtomicBool = AtomicBool::new(cfg!(debug_assertions));

/// Compares each plan with the tree from now on, as builds with debug assertions always do. A
/// difference panics.
pub fn enable_plan_verification() {
    VERIFIES_PLANS.store(true, Ordering::Relaxed);
}

/// Identifies a child of a node, which need not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChildKey {
    /// Hash of the parent's slot and the name.
    pub(crate) hash: u64,
    /// The slot of the parent.
    parent: u32,
    /// Position of the last slash in the path.
    pub(crate) slash: u32,
}

/// The lookups and digests that the leader has computed for one operation of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedOp {
    /// For a create whose parent is in `slot`, this field and `slash` are those of the child's
    /// [`ChildKey`]. Otherwise both are 0.
    hash: u64,
    slash: u32,
    /// Slot of the node, or of the parent for a create. `NONE` if that node did not exist when the
    /// plan was made, so that it must be looked up by its path.
    slot: u32,
    /// Digest of the node after this part.
    digest: NodeDigest,
    /// Digest of the parent after this part, if the node is created or deleted.
    parent_digest: NodeDigest,
}

impl PlannedOp {
    /// Creates the plan of a `setData`. `node` is `None` if the node is not in the tree yet,
    /// because the transaction that creates it has not been applied. `digest` is the node's digest
    /// afterwards.
    #[inline]
    pub fn set(node: Option<NodeId>, digest: NodeDigest) -> Self {
        Self {
            hash: 0,
            slash: 0,
            slot: node.map_or(NONE, |node| node.0),
            digest,
            parent_digest: NodeDigest::default(),
        }
    }

    /// Creates the plan of a create. `key` is `None` if the parent is not in the tree yet, because
    /// the transaction that creates it has not been applied.
    #[inline]
    pub fn create(key: Option<ChildKey>, digest: NodeDigest, parent_digest: NodeDigest) -> Self {
        let ChildKey { hash, parent, slash } =
            key.unwrap_or(ChildKey { hash: 0, parent: NONE, slash: 0 });
        Self { hash, slash, slot: parent, digest, parent_digest }
    }

    /// Creates the plan of a delete. `node` is `None` if the node is not in the tree yet.
    pub fn delete(node: Option<NodeId>, parent_digest: NodeDigest) -> Self {
        Self { parent_digest, ..Self::set(node, NodeDigest::default()) }
    }

    /// Creates the plan of a `check`, which changes no node.
    pub fn check() -> Self {
        Self::set(None, NodeDigest::default())
    }
}

/// The lookups and digests that the leader has computed for a transaction.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The `number` of the tree for which the plan was made. The slots are valid only in that tree.
    tree: u64,
    /// By how much the digest of the tree grows, modulo 2^64.
    digest_change: u64,
    parts: Parts,
}

#[derive(Clone, Debug)]
enum Parts {
    One(PlannedOp),
    /// The parts of a multi.
    Many(Vec<PlannedOp>),
}

impl Plan {
    /// Makes the plan of a transaction that is not a multi.
    pub fn new(tree: &Tree, digest_change: u64, part: PlannedOp) -> Self {
        Self { tree: tree.number, digest_change, parts: Parts::One(part) }
    }

    /// Makes the plan of a multi.
    pub fn for_multi(tree: &Tree, digest_change: u64, parts: Vec<PlannedOp>) -> Self {
        Self { tree: tree.number, digest_change, parts: Parts::Many(parts) }
    }
}

impl Tree {
    /// Returns the key of a child by the path of the child. `slash` is the position of the last
    /// slash in it.
    #[inline]
    pub fn child_key(&self, parent: NodeId, path: &str, slash: usize) -> ChildKey {
        ChildKey {
            hash: self.hash(parent.0, &path.as_bytes()[slash + 1..]),
            parent: parent.0,
            slash: slash as u32,
        }
    }

    /// Returns whether the tree has the child with this key and path.
    #[inline]
    pub fn has_child(&self, key: ChildKey, path: &str) -> bool {
        self.has_child_at(key.hash, key.parent, &path.as_bytes()[key.slash as usize + 1..])
    }

    /// Returns whether a transaction can be executed as planned. If not, the caller must use
    /// [`Tree::apply`]. That is the case if the plan was made for another tree, and for one in
    /// every 1,024 transactions, to check the digest.
    #[inline]
    pub fn can_apply_plan(&self, plan: &Plan, zxid: Zxid) -> bool {
        plan.tree == self.number && zxid.0 % FULL_APPLY_INTERVAL != 0
    }

    /// Applies a transaction as planned, and passes each change and each part to `sink`. `header`
    /// and `parts` must have been read from `payload`.
    ///
    /// # Panics
    /// The tree is not the one of the plan.
    #[inline(always)]
    pub fn apply_planned(
        &mut self,
        payload: &[u8],
        (header, parts): (&TxnHeader, OpSummaries<'_>),
        plan: &Plan,
        sink: &mut impl ChangeSink,
    ) -> Option<DigestMismatch> {
        let planned_digest = self.digest.wrapping_add(plan.digest_change);
        let verifies = VERIFIES_PLANS.load(Ordering::Relaxed);
        // The plan contains the new digest. The tree therefore computes the digest itself only if
        // it has to verify the plan.
        self.updates_digest = self.options.digest_enabled && verifies;

        let stamp = TxnStamp { zxid: header.zxid, time: header.time };
        let planned_ops = match &plan.parts {
            Parts::One(planned) => slice::from_ref(planned),
            Parts::Many(planned_ops) => planned_ops,
        };
        for (planned, part) in planned_ops.iter().zip(parts) {
            let part = part.as_ref().expect("a planned transaction is readable");
            if verifies {
                self.verify_slot(planned, part);
            }

            let stat = self.apply_planned_op(planned, part, (header.client_id, stamp), sink);
            let stat = stat.as_ref().unwrap_or_else(|err| {
                panic!("{} is planned and fails: {err:?}", Zxid(header.zxid))
            });

            if verifies {
                self.verify_digests(part);
            }
            sink.part_applied(part, stat.as_ref());
        }

        self.updates_digest = self.options.digest_enabled;
        let mut announced = None;
        if self.options.digest_enabled {
            assert!(
                !verifies || self.digest == planned_digest,
                "the digest of {} was planned wrongly",
                Zxid(header.zxid)
            );
            self.digest = planned_digest;
            // The digest is the last field of a serialised transaction.
            let digest = payload
                .last_chunk::<DIGEST_LENGTH>()
                .and_then(|bytes| TxnDigest::read(&mut Reader::new(bytes)).ok());
            announced = digest.map(|digest| digest.tree_digest as u64);
        }
        self.finish(Zxid(header.zxid), announced)
    }

    #[inline]
    fn apply_planned_op(
        &mut self,
        &PlannedOp { hash, slash, slot, digest, parent_digest }: &PlannedOp,
        part: &OpSummary<'_>,
        (session, stamp): (i64, TxnStamp),
        sink: &mut impl ChangeSink,
    ) -> Result<Option<Stat>, ErrorCode> {
        let path = NodePath::encoded(part.path);
        let data = part.data;

        match part.effect {
            Effect::SetData => {
                let slot = self.slot_of(slot, path)?;
                let version = part.version().map_err(|_| ErrorCode::MARSHALLING_ERROR)?;
                let new = NewData { path, data, digest: Some(digest), version };
                Ok(Some(self.set_data_at(slot, &new, stamp, sink)))
            }
            Effect::Create => {
                let Creation { acl, ephemeral, parent_c_version, ttl } =
                    part.creation().map_err(|_| ErrorCode::MARSHALLING_ERROR)?;
                let owner = match part.op {
                    OpCode::CREATE_CONTAINER => CONTAINER_OWNER,
                    OpCode::CREATE_TTL => ttl_owner(ttl).ok_or(ErrorCode::BAD_ARGUMENTS)?,
                    _ if ephemeral => session,
                    _ => 0,
                };

                let (parent, key) = match slot {
                    NONE => (self.find_parent_of(path)?, None),
                    parent => (parent, Some(ChildKey { hash, parent, slash })),
                };
                let owner_kind = OwnerKind::of(owner, self.options);
                let acl = self.acls.acquire(acl.as_deref());
                let new = NewChild {
                    parent,
                    path,
                    key,
                    data,
                    digest: Some(digest),
                    acl,
                    owner,
                    owner_kind,
                    parent_cversion: parent_c_version,
                };

                let stat = self.create_child(&new, stamp, sink)?;
                self.set_digest(parent, parent_digest);
                Ok(Some(stat))
            }
            Effect::Delete => {
                let slot = self.slot_of(slot, path)?;
                let parent = self.slots.get(slot).parent;
                self.delete_and_update_parent(slot, path, stamp.zxid, sink);
                self.set_digest(parent, parent_digest);
                Ok(None)
            }
            Effect::Other => Ok(None),
            Effect::Reconfig | Effect::SetAcl => unreachable!("such a transaction has no plan"),
        }
    }

    /// Returns the planned slot, or looks the node up if it did not exist at planning time.
    #[inline]
    fn slot_of(&mut self, slot: u32, path: NodePath<'_>) -> Result<u32, ErrorCode> {
        if slot == NONE {
            self.find_for_write(&path.text()).ok_or(ErrorCode::NO_NODE)
        } else {
            Ok(slot)
        }
    }

    fn find_parent_of(&mut self, path: NodePath<'_>) -> Result<u32, ErrorCode> {
        let path = path.text();
        let (parent, _) = path::split(&path).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        self.find_parent_for_write(parent).ok_or(ErrorCode::NO_NODE)
    }

    /// Compares the slot of a node with the one that [`Tree::apply`] would find.
    fn verify_slot(&self, known: &PlannedOp, part: &OpSummary<'_>) {
        let text = NodePath::encoded(part.path).text();
        let path = match part.effect {
            Effect::Create => path::split(&text).expect("a valid path").0,
            _ => &text,
        };

        let is_found = part.effect == Effect::Other
            || known.slot == NONE
            || self.find(path) == Some(known.slot);
        assert!(is_found, "the plan has another place: {known:?} for {part:?}");

        if part.effect == Effect::Create && known.slot != NONE {
            let key = self.child_key(NodeId(known.slot), &text, path.len());
            assert!(
                key.hash == known.hash && key.slash == known.slash,
                "the plan has another key: {known:?} for {part:?}"
            );
            assert!(self.find(&text).is_none(), "the plan creates a node that exists: {part:?}");
        }
    }

    /// Asserts that the stored digests of a node and its parent equal those computed from their
    /// data and Stat.
    fn verify_digests(&self, part: &OpSummary<'_>) {
        let text = NodePath::encoded(part.path).text();
        let parent = path::split(&text).map(|(parent, _)| parent);
        for path in parent.into_iter().chain([&*text]) {
            let Some(node) = self.get(path) else { continue };
            let expected = self.digest_of(path, node.data(), &node.persisted());
            assert_eq!(
                node.digest(),
                expected,
                "the digest of {path:?} was planned wrongly for {part:?}"
            );
        }
    }
}
