//! The first stage of loading a snapshot: decodes the records, and computes their digests.

use super::LoadError;
use super::piece::{DecodedNode, Parent, Piece, RareFields};
use super::source::{NodeBytes, Source, TAIL_BYTES};
use crate::memory::blocks::PrefaultRange;
use crate::options::TreeOptions;
use crate::tree::outliers::{self, OutlierKind};
use crate::tree::{ROOT, charset, utf16_length};
use crate::znode::contents::{Contents, NO_ADDRESS, NewContent};
use crate::znode::digest::{self, NodeDigest};
use crate::znode::owners::{NO_OWNER, OwnerKind};
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_proto::snapshot_body::{BodyReader as _, LengthField};
use oxkeeper_proto::{AclEntry, Reader, Record as _, java_string, path};
use std::io;

/// A piece is full when it has this many bytes of node records.
const PIECE_BYTES: usize = 128 << 10;

/// The placeholder for the owner's number in a content. The builder assigns the real number, and
/// overwrites this one.
const UNNUMBERED: u32 = u32::MAX;

/// Decodes the body of a snapshot into batches of nodes, called [`Piece`]s. `A` is the type of the
/// `prefault` callback of [`Decoder::new`].
pub struct Decoder<A> {
    pub(super) options: TreeOptions,
    /// If false, only the data of nodes whose path begins with `/zookeeper` is stored.
    pub(super) keeps_data: bool,
    /// Whether the sessions and ACLs have been read.
    has_begun: bool,
    /// Whether the terminator has been read.
    has_ended: bool,
    /// An error after the nodes of the last piece. The next call returns it, so that the builder
    /// can first report an earlier error among those nodes.
    failure: Option<LoadError>,
    /// The number of nodes decoded so far. Nodes are numbered from 0 in the order of the snapshot,
    /// so this is also the number of the next node.
    nodes: u32,
    /// The data of all decoded nodes. It is handed to the builder with the last piece.
    contents: Contents,
    /// Receives the ranges of memory that the decoder will write soon.
    prefault: A,
    /// Path of the last node.
    last_path: String,
    /// The last node and its known ancestors, from the root down: the length of each one's path,
    /// and how a child refers to it. The parent of the next node is usually one of them.
    branch: Vec<(usize, Parent)>,
}

impl<A: FnMut(PrefaultRange)> Decoder<A> {
    /// Creates a decoder. For a large tree, it calls `prefault` with each range of memory that it
    /// will write soon, so that another thread can fault the pages in.
    pub fn new(options: TreeOptions, prefault: A) -> Self {
        Self {
            options,
            keeps_data: true,
            has_begun: false,
            has_ended: false,
            failure: None,
            nodes: 0,
            contents: Contents::default(),
            prefault,
            last_path: String::new(),
            branch: Vec::new(),
        }
    }

    /// Overwrites `piece` with the next part of the body, and returns true. Returns false if the
    /// previous piece was the last one.
    ///
    /// # Errors
    /// As [`load`](super::load).
    pub fn next_piece(
        &mut self,
        reader: &mut impl io::BufRead,
        piece: &mut Piece,
    ) -> Result<bool, LoadError> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        if self.has_ended {
            return Ok(false);
        }

        piece.clear();
        let mut source = Source { reader };
        if !self.has_begun {
            self.has_begun = true;
            source.sessions(|id, timeout_ms| piece.sessions.push((id, timeout_ms)))?;
            let add_acl = |id, entries: Vec<AclEntry>| {
                piece.acls.push((id, entries.into()));
                Ok(())
            };
            source.acls(|_| true, add_acl)?;
        }
        if let Err(failure) = self.decode_nodes(&mut source, piece) {
            self.failure = Some(failure);
            return Ok(true);
        }

        for range in self.contents.set_block_allocation(!self.has_ended) {
            (self.prefault)(range);
        }
        if self.has_ended {
            piece.contents = Some(std::mem::take(&mut self.contents));
        }
        Ok(true)
    }

    fn decode_nodes(
        &mut self,
        source: &mut Source<'_, impl io::BufRead>,
        piece: &mut Piece,
    ) -> Result<(), LoadError> {
        let mut bytes = 0;
        while bytes < PIECE_BYTES {
            // Most records are complete in the reader's buffer, and are read from there.
            let buffer = source.reader.fill_buf();
            let taken = match buffer {
                Ok(bytes) => match NodeBytes::parse(bytes) {
                    Some((node, length)) => {
                        self.decode_node(&node, piece)?;
                        length
                    }
                    None => 0,
                },
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            if taken != 0 {
                source.reader.consume(taken);
                bytes += taken;
                continue;
            }

            // The record spans a refill of the buffer, is the terminator, or is corrupt.
            let mut path = Vec::new();
            if !source.next_path(&mut path)? {
                self.has_ended = true;
                return if self.nodes == 0 { Err(LoadError::NoRoot) } else { Ok(()) };
            }

            let data_length = source.length(LengthField::Data)?;
            let mut data = Vec::new();
            source.bytes(data_length.unwrap_or(0), Some(&mut data))?;
            let tail: [u8; TAIL_BYTES] = source.array()?;

            let node = NodeBytes { path: &path, data: data_length.map(|_| &data[..]), tail: &tail };
            self.decode_node(&node, piece)?;
            bytes += path.len() + data.len() + TAIL_BYTES;
        }
        Ok(())
    }

    fn decode_node(&mut self, node: &NodeBytes<'_>, piece: &mut Piece) -> Result<(), LoadError> {
        let path = java_string::decode(node.path);
        let mut tail = Reader::new(node.tail);
        let (Ok(acl), Ok(stat)) = (tail.long(), StatPersisted::read(&mut tail)) else {
            unreachable!("the tail has the length of both")
        };
        let owner_kind = OwnerKind::of(stat.ephemeral_owner, self.options);

        // The first node must be the root, whose path is "". All later paths must contain a slash.
        let (parent_path, name) = match (self.nodes, path::split(&path)) {
            (0, _) if path.is_empty() => ("", ""),
            (0, _) => return Err(LoadError::NoRoot),
            (_, None) => return Err(LoadError::BadPath(path.into_owned())),
            (_, Some(parts)) => parts,
        };
        let parent = if self.nodes == 0 { Parent::Nothing } else { self.find_parent(parent_path) };

        let digest = if self.options.digest_enabled {
            digest::node_digest(&path, node.data, &stat)
        } else {
            NodeDigest::default()
        };
        let data_length = node.data.map_or(0, <[u8]>::len);
        add_to_totals(piece, &path, data_length as i64, digest);

        let keeps_data = self.keeps_data || path.starts_with("/zookeeper");
        let data = if keeps_data { node.data } else { None };
        let owner = if stat.ephemeral_owner == 0 { NO_OWNER } else { UNNUMBERED };
        let content = self.contents.put(NO_ADDRESS, &NewContent::of(data, &stat, owner));

        if data_length >= self.options.large_data_bytes {
            piece.outliers.push((OutlierKind::Data, self.nodes));
        }
        if outliers::is_near_overflow(stat.version) {
            piece.outliers.push((OutlierKind::Version, self.nodes));
        }

        let rare = RareFields::of(&stat, owner_kind, path.len());
        if let Some(rare) = rare {
            piece.rare.push(rare);
        }
        piece.names.push_str(if matches!(parent, Parent::Unknown(_)) { &path } else { name });
        piece.nodes.push(DecodedNode {
            czxid: stat.czxid,
            ctime: stat.ctime,
            acl,
            parent,
            name_length: name.len() as u32,
            data_length: data_length as u32,
            content,
            digest,
            has_rare_fields: rare.is_some(),
        });

        self.last_path.truncate(parent_path.len());
        self.last_path.push_str(&path[parent_path.len()..]);
        self.branch.push((path.len(), Parent::Node(self.nodes)));
        self.nodes += 1;
        Ok(())
    }

    /// Identifies the parent with this path, if it is in `branch`, and removes the deeper entries
    /// from `branch`. Otherwise restarts `branch` and `last_path` at this parent, and returns
    /// [`Parent::Unknown`].
    fn find_parent(&mut self, path: &str) -> Parent {
        if self.last_path.starts_with(path) {
            while let Some((length, parent)) = self.branch.last().copied() {
                if length == path.len() {
                    return parent;
                }
                if length < path.len() {
                    break;
                }
                self.branch.pop();
            }
        }

        // The parent is not an ancestor of the previous node, so the builder must look it up by
        // path. To avoid a lookup for each following sibling, record the parent as "the parent of
        // the current node".
        self.branch.clear();
        self.branch.extend([(0, Parent::Node(ROOT)), (path.len(), Parent::OfNode(self.nodes))]);
        self.last_path.clear();
        self.last_path.push_str(path);
        Parent::Unknown(path.len() as u32)
    }
}

/// Adds a node to what its piece contributes to the tree's digest and counts.
#[inline(always)]
fn add_to_totals(piece: &mut Piece, path: &str, data_length: i64, digest: NodeDigest) {
    piece.digest = piece.digest.wrapping_add(u64::from(digest.0));

    let path_length = utf16_length(path);
    piece.non_ascii_paths += usize::from(charset::affects_digest(path.as_bytes(), path_length));
    // ZooKeeper stores the root under both "" and "/", and counts its path and data for each.
    piece.data_size +=
        path_length + data_length + if path.is_empty() { 1 + data_length } else { 0 };
}
