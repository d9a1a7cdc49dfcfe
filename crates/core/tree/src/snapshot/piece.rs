//! The batches of decoded records that the first stage of loading a snapshot (the decoder) passes
//! to the second (the builder).

use crate::tree::outliers::OutlierKind;
use crate::znode::contents::Contents;
use crate::znode::digest::NodeDigest;
use crate::znode::owners::OwnerKind;
use oxkeeper_proto::AclList;
use oxkeeper_proto::records::StatPersisted;

/// A decoded part of a body.
#[derive(Debug, Default)]
pub struct Piece {
    /// The id of each session, and its timeout in milliseconds. Only in the first piece.
    pub(super) sessions: Vec<(i64, i32)>,
    /// The snapshot's ACL table: each id with its list. Only in the first piece.
    pub(super) acls: Vec<(i64, AclList)>,
    pub(super) nodes: Vec<DecodedNode>,
    /// One entry for each node with `has_rare_fields`, in the same order.
    pub(super) rare: Vec<RareFields>,
    /// The concatenated names of the nodes. A node with [`Parent::Unknown`] has its whole path.
    pub(super) names: String,
    /// The contents of all nodes, in the last piece.
    pub(super) contents: Option<Contents>,
    /// What these nodes add to the tree's digest.
    pub(super) digest: u64,
    /// What these nodes add to [`crate::Tree::approximate_data_size`].
    pub(super) data_size: i64,
    /// How many of these nodes count for [`crate::Tree::has_non_ascii_path`].
    pub(super) non_ascii_paths: usize,
    /// The nodes whose data length or version is near its limit: which of the two it is, and the
    /// node's number.
    pub(super) outliers: Vec<(OutlierKind, u32)>,
}

impl Piece {
    /// Empties the piece without freeing its memory.
    pub(super) fn clear(&mut self) {
        let Self {
            sessions,
            acls,
            nodes,
            rare,
            names,
            contents,
            digest,
            data_size,
            non_ascii_paths,
            outliers,
        } = self;

        outliers.clear();
        sessions.clear();
        acls.clear();
        nodes.clear();
        rare.clear();
        names.clear();
        *contents = None;
        *digest = 0;
        *data_size = 0;
        *non_ascii_paths = 0;
    }
}

/// A node in a [`Piece`]. It is kept small, because the builder may run on another CPU, to which
/// each cache line of the piece must be transferred.
#[derive(Debug)]
pub(super) struct DecodedNode {
    pub czxid: i64,
    pub ctime: i64,
    /// The ACL's id in the snapshot.
    pub acl: i64,
    pub parent: Parent,
    pub name_length: u32,
    pub data_length: u32,
    /// Address in [`Piece::contents`].
    pub content: u32,
    pub digest: NodeDigest,
    /// Whether the node has an entry in [`Piece::rare`].
    pub has_rare_fields: bool,
}

/// Fields that have their default in a persistent node without children or ACL changes, as most
/// nodes are. They are stored apart so that [`DecodedNode`] stays small.
#[derive(Clone, Copy, Debug)]
pub(super) struct RareFields {
    pub pzxid: i64,
    pub cversion: i32,
    pub aversion: i32,
    /// The node's `ephemeralOwner`.
    pub owner: i64,
    pub owner_kind: OwnerKind,
    /// The length of the node's path. The tree keeps the total length of each owner's paths.
    pub path_bytes: usize,
}

impl RareFields {
    /// Returns the fields of a node unless all have their default.
    #[inline]
    pub(super) fn of(
        stat: &StatPersisted,
        owner_kind: OwnerKind,
        path_bytes: usize,
    ) -> Option<Self> {
        let StatPersisted { czxid, pzxid, cversion, aversion, ephemeral_owner: owner, .. } = *stat;
        let is_rare = pzxid != czxid || cversion != 0 || aversion != 0 || owner != 0;
        is_rare.then_some(Self { pzxid, cversion, aversion, owner, owner_kind, path_bytes })
    }

    /// Returns the fields of a node for which [`RareFields::of`] returned `None`.
    #[inline]
    pub(super) fn defaults(czxid: i64) -> Self {
        Self {
            pzxid: czxid,
            cversion: 0,
            aversion: 0,
            owner: 0,
            owner_kind: OwnerKind::Void,
            path_bytes: 0,
        }
    }
}

/// What a decoder knows of a node's parent. Nodes are numbered from the root on, and these numbers
/// become their slots.
#[derive(Clone, Copy, Debug)]
pub(super) enum Parent {
    /// The node is the root.
    Nothing,
    /// The node with this number.
    Node(u32),
    /// The same parent as that of the node with this number.
    OfNode(u32),
    /// The builder must look the parent up by its path. The number is the length of that path,
    /// which is the beginning of the node's path in [`Piece::names`].
    Unknown(u32),
}
