//! The first stage of loading a snapshot: decodes the records, and computes their digests.

use super::LoadError;
use super::piece::{Decoded, Parent, Piece, RareFields};
use super::source::{NodeBytes, Source, TAIL};
use crate::memory::blocks::PrefaultRange;
use crate::options::TreeOptions;
use crate::tree::outliers::{self, OutlierKind};
use crate::tree::{ROOT, charset, parent_cache, utf16_length};
use crate::znode::contents::{Contents, NO_ADDRESS, NewContent};
use crate::znode::digest::{self, NodeDigest};
use crate::znode::owners::{NO_OWNER, OwnerKind};
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_proto::{Reader, Record as _, java_string};
use std::io;

/// Bytes of nodes from which a piece takes no further ones.
const PIECE_BYTES: usize = 128 << 10;

/// Number of an owner until the builder has numbered it.
const UNNUMBERED: u32 = u32::MAX;

/// Decodes a body, piece by piece.
pub struct Decoder<A> {
    pub(super) options: TreeOptions,
    pub(super) keeps_data: bool,
    has_begun: bool,
    has_ended: bool,
    /// An error after the nodes of the last piece. The next call returns it, so that the builder
    /// can first report an earlier error among those nodes.
    failure: Option<LoadError>,
    nodes: u32,
    contents: Contents,
    prefault: A,
    /// Path of the last node.
    last_path: String,
    /// Length of the path of the last node and its ancestors, among which the parent of the next
    /// node usually is.
    branch: Vec<(usize, Parent)>,
}

impl<A: FnMut(PrefaultRange)> Decoder<A> {
    /// Begins a body. `prefault` is told which memory a large tree uses next.
    pub fn new(options: TreeOptions, prefault: A) -> Self {
        let (last_path, branch) = (String::new(), Vec::new());
        let contents = Contents::default();
        Self {
            options,
            keeps_data: true,
            has_begun: false,
            has_ended: false,
            failure: None,
            nodes: 0,
            contents,
            prefault,
            last_path,
            branch,
        }
    }

    /// Replaces a piece by the next one. Returns false after the last one, when the terminator has
    /// been read.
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
        let mut source = Source { reader, scratch: Vec::new() };
        if !self.has_begun {
            self.has_begun = true;
            source.sessions_and_acls(piece)?;
        }
        if let Err(failure) = self.nodes(&mut source, piece) {
            self.failure = Some(failure);
            return Ok(true);
        }
        self.contents.set_block_allocation(!self.has_ended).for_each(&mut self.prefault);
        if self.has_ended {
            piece.contents = Some(std::mem::take(&mut self.contents));
        }
        Ok(true)
    }

    fn nodes(
        &mut self,
        source: &mut Source<'_, impl io::BufRead>,
        piece: &mut Piece,
    ) -> Result<(), LoadError> {
        let mut bytes = 0;
        while bytes < PIECE_BYTES {
            // Most records are complete in the reader's buffer, and are read from there.
            let buffer = source.reader.fill_buf();
            let taken = match buffer {
                Ok(bytes) => match NodeBytes::whole(bytes) {
                    Some((node, length)) => {
                        self.node(&node, piece)?;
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
            let path_length = source.length("path")?.ok_or(LoadError::Length("path", -1))?;
            let path = source.bytes(path_length)?.to_vec();
            if path == b"/" {
                self.has_ended = true;
                return if self.nodes == 0 { Err(LoadError::NoRoot) } else { Ok(()) };
            }
            let data_length = source.length("data")?;
            let data = match data_length {
                Some(length) => Some(source.bytes(length)?.to_vec()),
                None => None,
            };
            let tail: [u8; TAIL] = source.array()?;
            self.node(&NodeBytes { path: &path, data: data.as_deref(), tail: &tail }, piece)?;
            bytes += path_length + data_length.unwrap_or(0) + TAIL;
        }
        Ok(())
    }

    fn node(&mut self, node: &NodeBytes<'_>, piece: &mut Piece) -> Result<(), LoadError> {
        let path = java_string::decode(node.path);
        let mut r = Reader::new(node.tail);
        let (Ok(acl), Ok(stat)) = (r.long(), StatPersisted::read(&mut r)) else {
            unreachable!("the tail has the length of both")
        };
        let owner_kind = OwnerKind::of(stat.ephemeral_owner, self.options);
        let (above, name) = match (self.nodes, parent_cache::split(&path)) {
            (0, _) if path.is_empty() => ("", ""),
            (0, _) => return Err(LoadError::NoRoot),
            (_, None) => return Err(LoadError::BadPath(path.into_owned())),
            (_, Some(parts)) => parts,
        };
        let parent = if self.nodes == 0 { Parent::Nothing } else { self.parent(above) };
        let digest = if self.options.digest_enabled {
            digest::node_digest(&path, node.data, &stat)
        } else {
            NodeDigest::default()
        };
        piece.digest = piece.digest.wrapping_add(u64::from(digest.0));
        let data_length = node.data.map_or(0, <[u8]>::len) as i64;
        let path_length = utf16_length(&path);
        piece.non_ascii_paths += usize::from(charset::affects_digest(path.as_bytes(), path_length));
        // Java counts the root under both of its names.
        piece.data_size +=
            path_length + data_length + if path.is_empty() { 1 + data_length } else { 0 };
        let StatPersisted {
            czxid, ctime, pzxid, cversion, aversion, ephemeral_owner: owner, ..
        } = stat;
        let data = node.data.filter(|_| self.keeps_data || path.starts_with("/zookeeper"));
        let content = self.contents.put(
            NO_ADDRESS,
            &NewContent::of(data, &stat, if owner == 0 { NO_OWNER } else { UNNUMBERED }),
        );
        if data_length as usize >= self.options.large_data_bytes {
            piece.outliers.push((OutlierKind::Data, self.nodes));
        }
        if outliers::is_near_overflow(stat.version) {
            piece.outliers.push((OutlierKind::Version, self.nodes));
        }
        let has_rare_fields = pzxid != czxid || cversion != 0 || aversion != 0 || owner != 0;
        if has_rare_fields {
            let path_bytes = path.len();
            piece.rare.push(RareFields {
                pzxid,
                cversion,
                aversion,
                owner,
                owner_kind,
                path_bytes,
            });
        }
        piece.names.push_str(if matches!(parent, Parent::Unknown(_)) { &path } else { name });
        piece.nodes.push(Decoded {
            czxid,
            ctime,
            acl,
            parent,
            name_length: name.len() as u32,
            data_length: data_length as u32,
            content,
            digest,
            has_rare_fields,
        });
        self.last_path.truncate(above.len());
        self.last_path.push_str(&path[above.len()..]);
        self.branch.push((path.len(), Parent::Node(self.nodes)));
        self.nodes += 1;
        Ok(())
    }

    /// Returns what is known of a parent, and truncates `branch` and `last_path` to it.
    fn parent(&mut self, path: &str) -> Parent {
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
        self.branch.clear();
        self.branch.extend([(0, Parent::Node(ROOT)), (path.len(), Parent::OfNode(self.nodes))]);
        self.last_path.clear();
        self.last_path.push_str(path);
        Parent::Unknown(path.len() as u32)
    }
}
