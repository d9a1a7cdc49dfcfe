//! Reads the body of a snapshot: sessions, ACLs, nodes and a terminator. `view` writes it; `store`
//! handles the header before it and the checksums after it.
//!
//! Loading has two stages. A [`Decoder`] does the work that needs no tree: it decodes and validates
//! the records, computes their digests, and stores their data. It passes batches of nodes, called
//! [`Piece`]s, to a [`Builder`], which inserts them into the tree. The stages may run on two
//! threads. [`load`] alternates between them on one thread.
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
//!    (`Decoder::find_parent`).
//! 2. It is in a small cache of recent parents (`Builder::find_parent`).
//! 3. It is in a provisional index of the nodes whose Stat shows children (`is_likely_parent`).
//! 4. All nodes so far are added to the provisional index (`Builder::find`).
//!
//! So a duplicate path may go unnoticed until the index is built.

pub mod body_scanner;
mod builder;
mod decoder;
mod piece;
mod source;
pub(crate) mod view;

pub use builder::Builder;
pub use decoder::Decoder;
pub use piece::Piece;

use crate::memory::blocks::PrefaultRange;
use crate::options::TreeOptions;
use crate::tree::Tree;
use std::io;

/// Why a body cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The source has failed, or ended too early.
    #[error("{0}")]
    Io(io::Error),
    /// A length or count is invalid: the name of the field, and its value.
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

/// Reads the body of a snapshot, including its terminator, and returns the tree. The body does not
/// contain the zxid of the state, so the caller must set it with [`Tree::set_last_zxid`]. Memory is
/// allocated only as bytes arrive, but a corrupt length can make it buffer the rest of the source.
/// A reader with a buffer of a few hundred KiB is fastest.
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
    let mut decoder = Decoder::new(options, |_| {});
    decoder.keeps_data = false;
    build(reader, decoder)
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

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::records::StatPersisted;
    use oxkeeper_proto::{Record as _, Write as _};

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
