//! Caches the parent of the last znode looked up. Most requests of a client concern siblings, so a
//! lookup can start there and skip the earlier path components. Other lookups start at the nearest
//! common ancestor.

use crate::tree::node::{Node, NodeId};
use crate::tree::{ROOT, Tree};
use crate::znode::slots::NONE;
use oxkeeper_proto::path;
use std::sync::atomic::{AtomicU64, Ordering};

/// Remembers the parent of the node that was looked up last. Each thread has its own cache. The
/// cache is ignored unless its *generation* equals the tree's. No two trees ever have the same
/// generation, so a cache may be used with any tree.
#[derive(Clone, Debug, Default)]
pub struct ParentCache {
    /// The parent's path, without a trailing slash.
    path: String,
    /// The parent's slot.
    slot: u32,
    /// The parent and its ancestors, from the top down and without the root. Each entry is the
    /// length of that node's path, and its slot.
    ancestors: Vec<(u32, u32)>,
    /// The slots are valid while the tree has this generation.
    generation: u64,
}

impl ParentCache {
    /// Returns the path length and the slot of the last cached ancestor, or of the root.
    #[inline]
    fn deepest_ancestor(&self) -> (usize, u32) {
        self.ancestors.last().map_or((0, ROOT), |(end, slot)| (*end as usize, *slot))
    }
}

/// Returns a number that no tree has had as its generation. A tree takes a new generation when it
/// is created, and whenever it deletes a node that may be in a cache. That invalidates all caches.
pub(crate) fn next_generation() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(0);
    LAST.fetch_add(1, Ordering::Relaxed) + 1
}

/// Returns the length of the common prefix. It compares eight bytes at a time, and then single
/// bytes.
pub(crate) fn common_prefix_length(a: &[u8], b: &[u8]) -> usize {
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0);
    let at = 8 * words.take_while(|(a, b)| a == b).count();
    at + a[at..].iter().zip(&b[at..]).take_while(|(a, b)| a == b).count()
}

impl Tree {
    /// Does the same as [`Tree::get`], and is faster if `parent_cache` was used for another child
    /// of the same parent.
    #[inline(always)]
    pub fn get_cached(&self, path: &str, parent_cache: &mut ParentCache) -> Option<Node<'_>> {
        self.find_cached(path, parent_cache).map(|slot| self.node(slot))
    }

    /// Returns the id of the node that [`Tree::get_cached`] returns.
    #[inline]
    pub fn id_cached(&self, path: &str, parent_cache: &mut ParentCache) -> Option<NodeId> {
        self.find_cached(path, parent_cache).map(NodeId)
    }

    /// Works like [`Tree::id_cached`], but caches the node itself instead of its parent. Use it if
    /// the node's children are looked up next.
    #[inline]
    pub fn parent_id_cached(&self, path: &str, parent_cache: &mut ParentCache) -> Option<NodeId> {
        self.find_parent(path, parent_cache).map(NodeId)
    }

    pub(crate) fn find_cached(&self, path: &str, parent_cache: &mut ParentCache) -> Option<u32> {
        if path.len() <= 1 {
            return self.find(path);
        }

        if parent_cache.generation == self.generation
            && let Some(rest) = path.as_bytes().strip_prefix(parent_cache.path.as_bytes())
        {
            // If no slash follows the cached path, `path` is either the cached parent itself, which
            // creates and deletes look up, or has a longer name, such as "/ab" after "/a".
            let Some((b'/', name)) = rest.split_first() else {
                return if rest.is_empty() {
                    Some(parent_cache.slot)
                } else {
                    self.find_on_cache_miss(path, parent_cache)
                };
            };

            let found = self.find_child(parent_cache.slot, name);
            // `name` may still contain slashes, if the path is deeper below the cached parent. No
            // child has such a name, so the search for a slash is needed only after a miss.
            if found.is_some() || path::last_slash(name).is_none() {
                return found;
            }
        }
        self.find_on_cache_miss(path, parent_cache)
    }

    fn find_on_cache_miss(&self, path: &str, parent_cache: &mut ParentCache) -> Option<u32> {
        let (parent_path, name) = path::split(path)?;
        // The parent's path is "/" only for a path such as "//a", which is invalid. It must not be
        // resolved to a child of the root.
        if parent_path == "/" {
            return None;
        }
        let parent = self.descend(parent_path, parent_cache)?;
        self.find_child(parent, name.as_bytes())
    }

    /// Does the same as [`Tree::find`], and caches the node as a parent.
    pub(crate) fn find_parent(&self, path: &str, parent_cache: &mut ParentCache) -> Option<u32> {
        if path.len() <= 1 {
            return self.find(path);
        }
        if parent_cache.generation == self.generation && parent_cache.path == path {
            return Some(parent_cache.slot);
        }
        self.descend(path, parent_cache)
    }

    /// Finds a node starting at the nearest cached ancestor, and caches the nodes on the way.
    fn descend(&self, path: &str, parent_cache: &mut ParentCache) -> Option<u32> {
        let bytes = path.as_bytes();
        let shared = if parent_cache.generation == self.generation {
            common_prefix_length(bytes, parent_cache.path.as_bytes())
        } else {
            0
        };
        let is_ancestor = |end: usize| end <= shared && bytes.get(end).is_none_or(|b| *b == b'/');
        // Discard the cached nodes that are not on the way to `path`. A node is on the way if its
        // path lies within the common prefix and ends at a component boundary of `path`.
        while parent_cache.ancestors.pop_if(|(end, _)| !is_ancestor(*end as usize)).is_some() {}

        let (start, mut slot) = parent_cache.deepest_ancestor();
        let mut names = bytes[start..].split(|byte| *byte == b'/');
        let mut end = start;
        // The rest of the path must be empty or begin with a slash, so its first component must be
        // empty. `all` then walks down one name at a time, and stops at the first missing node.
        let is_found = names.next() == Some(&[])
            && names.all(|name| {
                let Some(child) = self.find_child(slot, name) else { return false };
                slot = child;
                end += 1 + name.len();
                // Cache only nodes with extra fields. Deleting any other node does not change the
                // generation, so its cached slot would not be invalidated.
                if self.slots.get(child).extra != NONE {
                    parent_cache.ancestors.push((end as u32, child));
                }
                true
            });

        let (end, parent) = parent_cache.deepest_ancestor();
        parent_cache.slot = parent;
        parent_cache.generation = self.generation;
        parent_cache.path.truncate(start);
        parent_cache.path.push_str(&path[start..end]);
        is_found.then_some(slot)
    }

    /// Works like [`Tree::find_cached`], with the tree's own cache.
    pub(crate) fn find_for_write(&mut self, path: &str) -> Option<u32> {
        let mut parent_cache = std::mem::take(&mut self.parent_cache);
        let found = self.find_cached(path, &mut parent_cache);
        self.parent_cache = parent_cache;
        found
    }

    /// Works like [`Tree::find_parent`], with the tree's own cache.
    pub(crate) fn find_parent_for_write(&mut self, path: &str) -> Option<u32> {
        let mut parent_cache = std::mem::take(&mut self.parent_cache);
        let found = self.find_parent(path, &mut parent_cache);
        self.parent_cache = parent_cache;
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NoopSink, TreeOptions};
    use oxkeeper_proto::records::{CreateTxn, DeleteTxn, TxnHeader};
    use oxkeeper_proto::txn::{LoggedTxn, Txn};

    fn apply(tree: &mut Tree, txn: Txn<'_>) {
        let header = TxnHeader { zxid: tree.last_zxid().0 + 1, ..TxnHeader::default() };
        assert_eq!(
            tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink).err,
            oxkeeper_proto::ErrorCode::OK
        );
    }

    fn create(tree: &mut Tree, path: &str) {
        apply(
            tree,
            Txn::Create(CreateTxn {
                path: Some(path.into()),
                parent_c_version: -1,
                ..CreateTxn::default()
            }),
        );
    }

    #[test]
    fn deleting_a_cached_parent_invalidates_the_cache() {
        let mut parent_cache = ParentCache::default();
        let mut tree = Tree::new(TreeOptions::default());
        for path in ["/a", "/a/b", "/a/b/c"] {
            create(&mut tree, path);
        }
        assert!(
            tree.get_cached("/a/b/c", &mut parent_cache).is_some()
                && tree.get_cached("/a/b/d", &mut parent_cache).is_none()
        );
        for path in ["/a/b/c", "/a/b"] {
            apply(&mut tree, Txn::Delete(DeleteTxn { path: Some(path.into()) }));
        }
        // This takes the slot of /a/b.
        create(&mut tree, "/a/x");
        create(&mut tree, "/a/x/c");
        assert!(tree.get_cached("/a/b/c", &mut parent_cache).is_none());
        assert!(tree.get_cached("/a/x/c", &mut parent_cache).is_some());
        let other = Tree::new(TreeOptions::default());
        assert!(other.get_cached("/a/x/c", &mut parent_cache).is_none());
    }

    #[test]
    fn cached_and_uncached_path_lookups_agree() {
        let mut tree = Tree::new(TreeOptions::default());
        create(&mut tree, "/a");
        let deep =
            ["/a/b", "/a/bb", "/a/b/çççç", "/a/b/çççç/d", "/a/bb/d", "/a/b/çççé", "/a/b/çççé/e"];
        for path in deep {
            create(&mut tree, path);
        }
        let paths = [
            "/a/b/çççç/d",
            "/a/b/çççç/d/e",
            "/a/b/çççé/d",
            "/a/b/çççé/e",
            "/a/bb/d",
            "/a/bbb/d",
            "",
            "/",
            "//",
            "///",
            "a",
            "a/b",
            "/a",
            "/a/",
            "//a",
            "/a/b",
            "/a//b",
            "/a/b/",
            "/b",
            "/zookeeper/quota",
            "\0",
            "/\0",
        ];
        let get_each = |paths: &[&str]| -> Vec<_> {
            let nodes = tree.get_each(paths, &mut ParentCache::default());
            nodes.iter().map(|node| node.map(|node| node.id().0)).collect()
        };
        assert_eq!(get_each(&paths), paths.map(|path| tree.find(path)));

        for before in paths {
            for path in paths {
                let pair = [before, path];
                assert_eq!(get_each(&pair), pair.map(|path| tree.find(path)), "{pair:?}");

                let mut parent_cache = ParentCache::default();
                let _ = tree.get_cached(before, &mut parent_cache);
                assert_eq!(
                    tree.find_cached(path, &mut parent_cache),
                    tree.find(path),
                    "{path:?} after {before:?}"
                );
                assert_eq!(
                    tree.find_parent(before, &mut parent_cache),
                    tree.find(before),
                    "{path:?}"
                );
                assert_eq!(
                    tree.find_cached(path, &mut parent_cache),
                    tree.find(path),
                    "{before:?}"
                );
            }
        }
    }
}
