//! Reads the body of a snapshot: sessions, ACLs, nodes and a terminator. `view` writes it; `store`
//! handles the header before it and the checksums after it.
//!
//! A [`Decoder`] does what needs no tree: it decodes, checks and sums up, and stores the contents.
//! A [`Builder`] puts the nodes into the tree. They may run on two threads. [`load`] runs them in
//! turns.
//!
//! The index that finds a node by parent and name (the tree's hash table) is built last, in
//! [`Builder::finish`]. Inserting nodes as they come would touch a random bucket for each, which is
//! a cache miss in a large tree, and would split the table again and again as it grows. At the end
//! its size is known, and it is filled one cache-sized part at a time, on several threads.
//!
//! Until then a node's parent is found without the full index, in the first of these ways that
//! works:
//!
//! 1. It is an ancestor of the previous node, as always in Java's depth-first order
//!    (`Decoder::parent`).
//! 2. It is in a small cache of recent parents (`Builder::parent`).
//! 3. It is in a provisional index of the nodes whose Stat shows children (`is_likely_parent`).
//! 4. All nodes so far are added to the provisional index (`Builder::find`).
//!
//! So a duplicate path may go unnoticed until the index is built.

pub mod body_scanner;
pub(crate) mod view;

use crate::memory::blocks::PrefaultRange;
use crate::options::TreeOptions;
use crate::tables::id_table::TableBuilder;
use crate::tree::charset;
use crate::tree::outliers::{self, OutlierKind};
use crate::tree::parent_cache;
use crate::tree::{NewNode, ROOT, Tree, utf16_length};
use crate::znode::acls;
use crate::znode::contents::{Contents, NO_ADDRESS, NewContent};
use crate::znode::digest::{self, NodeDigest};
use crate::znode::owners::{NO_OWNER, OwnerKind};
use crate::znode::slots::NONE;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::records::StatPersisted;
use oxkeeper_proto::{AclEntry, AclList, Reader, Record as _, java_string};
use std::io;

/// Why a body cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The source has failed, or ended too early.
    #[error("{0}")]
    Io(io::Error),
    /// A length or count is invalid: what it is of, and its value.
    #[error("invalid length or count for {0}: {1}")]
    Length(&'static str, i32),
    /// The first node is not the root.
    #[error("the first znode is not the root")]
    NoRoot,
    /// A path is invalid or occurs twice.
    #[error("invalid or duplicate path {0:?}")]
    BadPath(String),
    /// A node comes before its parent.
    #[error("Invalid Datatree, unable to find parent of path {0}")]
    NoParent(String),
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> Self {
        LoadError::Io(error)
    }
}

/// Reads a body including its terminator. The zxid of the state is not in it: see
/// [`Tree::set_last_zxid`]. Lengths in the body are not trusted with memory before the bytes are
/// there. A reader with a buffer of a few hundred KiB is fastest.
///
/// # Errors
/// The source fails, or the body is corrupt.
pub fn load(reader: &mut impl io::BufRead, options: TreeOptions) -> Result<Tree, LoadError> {
    build(reader, Decoder::new(options, |_| {}))
}

/// Works like [`load`], but keeps no znode data outside `/zookeeper`. The result has the digest and
/// the counts of the whole tree, and is only good for checking a snapshot.
///
/// # Errors
/// As [`load`].
pub fn load_without_data(
    reader: &mut impl io::BufRead,
    options: TreeOptions,
) -> Result<Tree, LoadError> {
    build(reader, Decoder { keeps_data: false, ..Decoder::new(options, |_| {}) })
}

fn build(
    reader: &mut impl io::BufRead,
    mut decoder: Decoder<impl FnMut(PrefaultRange)>,
) -> Result<Tree, LoadError> {
    let mut builder = Builder::new(decoder.options);
    let mut piece = Piece::default();
    while decoder.next_piece(reader, &mut piece)? {
        builder.add(&mut piece)?;
    }
    builder.finish(|work| work())
}

/// Bytes of nodes from which a piece takes no further ones.
const PIECE_BYTES: usize = 128 << 10;

/// A decoded part of a body.
#[derive(Debug, Default)]
pub struct Piece {
    sessions: Vec<(i64, i32)>,
    acls: Vec<(i64, AclList)>,
    nodes: Vec<Decoded>,
    /// One entry for each node with `has_rare_fields`, in the same order.
    rare: Vec<RareFields>,
    /// Names of the nodes, one behind the other. Before the name is the path of the parent, unless
    /// the parent is known.
    names: String,
    /// The contents of all nodes, in the last piece.
    contents: Option<Contents>,
    /// What these nodes add to the tree's digest.
    digest: u64,
    /// What these nodes add to [`Tree::approximate_data_size`].
    data_size: i64,
    /// How many of them count for [`Tree::has_non_ascii_path`].
    non_ascii_paths: usize,
    /// The numbers of those nodes whose data or version is near its limit.
    outliers: Vec<(OutlierKind, u32)>,
}

impl Piece {
    /// Empties the piece without freeing its memory.
    fn clear(&mut self) {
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
        (*contents, *digest, *data_size) = (None, 0, 0);
        *non_ascii_paths = 0;
    }
}

/// A node in a [`Piece`]. It is small, since each of its cache lines has to move to the processor
/// that builds the tree.
#[derive(Debug)]
struct Decoded {
    czxid: i64,
    ctime: i64,
    acl: i64,
    parent: Parent,
    name_length: u32,
    data_length: u32,
    /// Address in [`Piece::contents`].
    content: u32,
    digest: NodeDigest,
    has_rare_fields: bool,
}

/// Fields that have their default in a persistent node without children or ACL changes, as most
/// nodes are. They are stored apart so that [`Decoded`] stays small.
#[derive(Clone, Copy, Debug)]
struct RareFields {
    pzxid: i64,
    cversion: i32,
    aversion: i32,
    owner: i64,
    owner_kind: OwnerKind,
    path_bytes: usize,
}

/// What a decoder knows of a node's parent. Nodes are numbered from the root on, and these numbers
/// become their slots.
#[derive(Clone, Copy, Debug)]
enum Parent {
    /// The node is the root.
    Nothing,
    /// The node with this number.
    Node(u32),
    /// The same parent as that of the node with this number.
    OfNode(u32),
    /// The builder must look it up. Its path has this length, and is in [`Piece::names`].
    Unknown(u32),
}

/// Decodes a body, piece by piece.
pub struct Decoder<A> {
    options: TreeOptions,
    keeps_data: bool,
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
    /// As [`load`].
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

/// Number of an owner until the [`Builder`] has numbered it.
const UNNUMBERED: u32 = u32::MAX;

/// Number of parents that a [`Builder`] remembers.
const PARENTS: usize = 1024;

/// Builds a tree from the pieces of a body.
#[derive(Debug)]
pub struct Builder {
    tree: Tree,
    /// Places of the ACLs by their ids.
    acls: HashMap<i64, u32>,
    /// The id and place of the ACL that was looked up last.
    last_acl: (i64, u32),
    /// A cache of the paths and slots of recent parents, by a hash of the path.
    parents: Vec<(String, u32)>,
    /// Collects all nodes for the final index. Until `finish` the tree has the provisional one.
    index: TableBuilder,
    /// All nodes before this slot are in the provisional index.
    indexed_until: u32,
    /// Addresses of contents with their owners' numbers, to be set when the contents arrive with
    /// the last piece.
    owned: Vec<(u32, u32)>,
}

/// Guesses from its Stat whether a node has children. A wrong guess only costs time. It misses the
/// parent in a fuzzy snapshot whose child was created after the parent was written. Nodes with
/// czxid 0, such as `/zookeeper`, get children without a change of their Stat.
fn is_likely_parent(stat: &StatPersisted) -> bool {
    stat.czxid == 0 || stat.pzxid != stat.czxid || stat.cversion != 0
}

impl Builder {
    /// Begins a tree.
    pub fn new(options: TreeOptions) -> Self {
        let parents = vec![(String::new(), ROOT); PARENTS];
        let (tree, acls, index) =
            (Tree::empty(options), HashMap::default(), TableBuilder::default());
        Self {
            tree,
            acls,
            last_acl: (-1, acls::OPEN),
            parents,
            index,
            indexed_until: 1,
            owned: Vec::new(),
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
        let (mut names, mut rare) = (&*piece.names, piece.rare.iter());
        for node in &piece.nodes {
            let parent = match node.parent {
                Parent::Nothing => NONE,
                Parent::Node(slot) => slot,
                Parent::OfNode(slot) => self.tree.slots.get(slot).parent,
                Parent::Unknown(length) => {
                    let path = &names[..length as usize + 1 + node.name_length as usize];
                    names = &names[length as usize + 1..];
                    self.parent(&path[..length as usize])?
                        .ok_or_else(|| LoadError::NoParent(path.to_owned()))?
                }
            };
            let name;
            (name, names) = names.split_at(node.name_length as usize);
            let rare = if node.has_rare_fields { rare.next() } else { None };
            self.insert(node, rare, name, parent)?;
        }
        for (measure, slot) in piece.outliers.drain(..) {
            self.tree.record_outlier(measure, slot);
        }
        if let Some(mut contents) = piece.contents.take() {
            self.owned.drain(..).for_each(|(content, owner)| contents.set_owner(content, owner));
            self.tree.slots.set_contents(contents);
        }
        Ok(())
    }

    /// Builds the index, and returns the tree. For a large tree `run_on_threads` gets the work. It
    /// must call it at least once, and may call it on several threads at the same time.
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
        let (tree, slots) = (&self.tree, &self.tree.slots);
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

    fn add_acl(&mut self, id: i64, list: AclList) {
        // -1 is the open ACL, even if the table has another one.
        if id != -1 {
            let place = self.tree.acls.load(id, list);
            self.acls.insert(id, place);
        }
    }

    fn acl(&mut self, id: i64) -> u32 {
        if id == -1 {
            return acls::OPEN;
        }
        let tree = &mut self.tree;
        if self.last_acl.0 != id {
            self.last_acl =
                (id, *self.acls.entry(id).or_insert_with(|| tree.acls.load_unknown(id)));
        }
        tree.acls.retain(self.last_acl.1);
        self.last_acl.1
    }

    /// Finds the parent with this path.
    fn parent(&mut self, path: &str) -> Result<Option<u32>, LoadError> {
        let place = self.tree.hash(0, path.as_bytes()) as usize % PARENTS;
        if self.parents[place].0 != path {
            let Some(slot) = self.find(path)? else { return Ok(None) };
            self.parents[place] = (path.to_owned(), slot);
        }
        Ok(Some(self.parents[place].1))
    }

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
            let (parent, name) =
                (self.tree.slots.get(slot).parent, self.tree.slots.name(slot).to_vec());
            match self.tree.vacancy(parent, &name) {
                Ok(vacancy) => self.tree.table.fill(vacancy, slot),
                Err(earlier) if earlier == slot => {}
                Err(_) => return Err(LoadError::BadPath(self.tree.path_of(slot))),
            }
        }
        self.indexed_until = self.tree.slots.len();
        Ok(self.tree.find(path))
    }

    fn insert(
        &mut self,
        node: &Decoded,
        rare: Option<&RareFields>,
        name: &str,
        parent: u32,
    ) -> Result<(), LoadError> {
        let &Decoded { czxid, ctime, content, digest, .. } = node;
        let defaults = RareFields {
            pzxid: czxid,
            cversion: 0,
            aversion: 0,
            owner: 0,
            owner_kind: OwnerKind::Void,
            path_bytes: 0,
        };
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
        let vacancy = if parent != NONE && is_likely_parent(&stat) {
            let vacancy = self.tree.vacancy(parent, name.as_bytes());
            Some(vacancy.map_err(|_| LoadError::BadPath(self.tree.path_of(parent) + "/" + name))?)
        } else {
            None
        };
        let acl = self.acl(node.acl);
        let slot = self.tree.slots.next_slot(parent);
        if owner != 0 {
            self.owned.push((content, self.tree.owners.add(owner, owner_kind, slot, path_bytes)));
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

/// Length of a node's record behind the data: the id of its ACL, and the Stat.
const TAIL: usize = 8 + 60;

/// The parts of a node's record, not decoded.
struct NodeBytes<'a> {
    path: &'a [u8],
    data: Option<&'a [u8]>,
    tail: &'a [u8; TAIL],
}

impl<'a> NodeBytes<'a> {
    /// Returns the record at the beginning of `bytes` and its length. `None` if it is incomplete,
    /// the terminator, or corrupt: the slow path handles these.
    fn whole(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (path, rest) =
            rest.split_at_checked(usize::try_from(i32::from_be_bytes(*length)).ok()?)?;
        let (length, rest) = rest.split_first_chunk::<4>()?;
        let (data, rest) = match i32::from_be_bytes(*length) {
            -1 => (None, rest),
            length => {
                let (data, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
                (Some(data), rest)
            }
        };
        let (tail, rest) = rest.split_first_chunk::<TAIL>()?;
        (path != b"/").then_some((Self { path, data, tail }, bytes.len() - rest.len()))
    }
}

/// The slow path: reads fields that may span several fillings of the reader's buffer.
struct Source<'r, R> {
    reader: &'r mut R,
    scratch: Vec<u8>,
}

impl<R: io::BufRead> Source<'_, R> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], LoadError> {
        let mut array = [0; N];
        self.reader.read_exact(&mut array)?;
        Ok(array)
    }

    fn count(&mut self, what: &'static str) -> Result<u32, LoadError> {
        let count = i32::from_be_bytes(self.array()?);
        u32::try_from(count).map_err(|_| LoadError::Length(what, count))
    }

    /// Reads a length; -1 stands for null.
    fn length(&mut self, what: &'static str) -> Result<Option<usize>, LoadError> {
        match i32::from_be_bytes(self.array()?) {
            -1 => Ok(None),
            length => {
                usize::try_from(length).map(Some).map_err(|_| LoadError::Length(what, length))
            }
        }
    }

    /// Reads this many bytes. Memory is allocated as they arrive.
    fn bytes(&mut self, length: usize) -> Result<&[u8], LoadError> {
        self.scratch.clear();
        while self.scratch.len() < length {
            let bytes = match self.reader.fill_buf() {
                Ok([]) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Ok(bytes) => bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            let taken = bytes.len().min(length - self.scratch.len());
            self.scratch.extend_from_slice(&bytes[..taken]);
            self.reader.consume(taken);
        }
        Ok(&self.scratch)
    }

    fn sessions_and_acls(&mut self, piece: &mut Piece) -> Result<(), LoadError> {
        for _ in 0..self.count("number of sessions")? {
            piece
                .sessions
                .push((i64::from_be_bytes(self.array()?), i32::from_be_bytes(self.array()?)));
        }
        for _ in 0..self.count("number of ACLs")? {
            piece.acls.push((i64::from_be_bytes(self.array()?), self.acl()?));
        }
        Ok(())
    }

    fn text(&mut self) -> Result<Box<str>, LoadError> {
        match self.length("string")? {
            Some(length) => Ok(java_string::decode(self.bytes(length)?).into()),
            None => Ok("".into()),
        }
    }

    fn acl(&mut self) -> Result<AclList, LoadError> {
        let mut list = Vec::new();
        for _ in 0..self.count("number of ACL entries")? {
            let perms = i32::from_be_bytes(self.array()?);
            list.push(AclEntry { perms, scheme: self.text()?, id: self.text()? });
        }
        Ok(list.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Write as _;

    /// Writes a body without sessions and ACLs. The Stat of a node says nothing of its children.
    fn body(paths: &[&str]) -> Vec<u8> {
        let mut body = Vec::new();
        body.int(0);
        body.int(0);
        for (number, path) in paths.iter().enumerate() {
            body.ustring(Some(path));
            body.buffer(Some(b"data"));
            body.long(-1);
            let zxid = number as i64 + 1;
            StatPersisted { czxid: zxid, mzxid: zxid, pzxid: zxid, ..StatPersisted::default() }
                .write(&mut body);
        }
        body.ustring(Some("/"));
        body
    }

    #[test]
    fn loading_finds_a_parent_whose_stat_shows_no_children() {
        let paths = ["", "/a", "/b", "/b/c", "/a/d", "/b/c/e", "/a/d/f"];
        let tree = load(&mut &*body(&paths), TreeOptions::default()).expect("each parent is there");
        for path in paths {
            assert_eq!(
                tree.get(path).map(|node| node.data()),
                Some(Some(&b"data"[..])),
                "{path:?}"
            );
        }
        assert!(
            matches!(load(&mut &*body(&["", "/a", "/b", "/c/d"]), TreeOptions::default()), Err(LoadError::NoParent(path)) if path == "/c/d")
        );
    }

    #[test]
    fn a_snapshot_with_duplicate_paths_is_rejected() {
        for paths in [
            &["", "/a", "/a"][..],
            &["", "/a", "/b", "/a", "/b/c"],
            &["", "/a", "/b", "/a/c", "/b/c", "/a/c"],
        ] {
            let loaded = load(&mut &*body(paths), TreeOptions::default());
            assert!(
                matches!(loaded, Err(LoadError::BadPath(path)) if path.starts_with("/a")),
                "{paths:?}"
            );
        }
    }
}
