//! Finds nodes by their owner: the ephemerals of a session, and the containers and TTL nodes that
//! are due for deletion.

use crate::tree::Tree;
use crate::znode::owners::OwnerKind;
use crate::znode::slots::NONE;
use oxkeeper_proto::java_string::is_ascii;
use oxkeeper_proto::{SessionId, Write as _};

/// [`Tree::search_reapable`] limits its work by counting visited nodes. Building a long path also
/// takes time, so each this many bytes of a path count as one more node.
const PATH_BYTES_PER_NODE: usize = 16;

/// The position of a search for containers and TTL nodes. The tree may change between two steps: a
/// node that exists throughout is visited once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReapCursor {
    /// The `ephemeralOwner` at which the search continues.
    owner: i64,
    /// The first slot to visit among the nodes of that owner.
    slot: u32,
}

impl ReapCursor {
    /// The beginning of a search.
    pub const FIRST: Self = Self { owner: i64::MIN, slot: 0 };
}

/// Builds a path from the parent's path, which ends with a slash, and a name.
fn joined(parent_path: &str, name: &[u8]) -> String {
    [parent_path, std::str::from_utf8(name).expect("names are UTF-8")].concat()
}

impl Tree {
    /// Returns the number of a session's ephemeral nodes, and the length of their paths in bytes.
    pub fn ephemeral_count_and_bytes(&self, session: SessionId) -> (usize, usize) {
        self.owners.of_session(session).map_or((0, 0), |o| (o.nodes.len(), o.path_bytes))
    }

    /// Returns the paths of a session's ephemeral nodes, in any order.
    pub fn ephemerals(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.ephemerals_with_prefix(session, "").into_iter()
    }

    /// Returns those of a session's ephemeral nodes whose path begins with `prefix`, which may end
    /// within a name. A prefix that is empty or "/", apart from whitespace, selects all of them.
    pub fn ephemerals_with_prefix(&self, session: SessionId, prefix: &str) -> Vec<String> {
        let mut paths = Vec::new();
        self.visit_ephemerals(session, prefix, |parent_path, name| {
            paths.push(joined(parent_path, name))
        });
        paths
    }

    /// Appends what [`Tree::ephemerals_with_prefix`] returns as a list of strings.
    pub fn write_ephemerals(&self, session: SessionId, prefix: &str, out: &mut Vec<u8>) {
        // The count is filled in at the end.
        let start = out.len();
        out.int(0);

        let mut count = 0_i32;
        self.visit_ephemerals(session, prefix, |parent_path, name| {
            if is_ascii(parent_path.as_bytes()) && is_ascii(name) {
                out.int((parent_path.len() + name.len()) as i32);
                out.extend_from_slice(parent_path.as_bytes());
                out.extend_from_slice(name);
            } else {
                out.ustring(Some(&joined(parent_path, name)));
            }
            count += 1;
        });

        out[start..start + 4].copy_from_slice(&count.to_be_bytes());
    }

    /// Calls `visit` for each ephemeral node of a session whose path begins with `prefix`. The
    /// arguments are the parent's path with a trailing slash, and the node's name.
    fn visit_ephemerals(
        &self,
        session: SessionId,
        prefix: &str,
        mut visit: impl FnMut(&str, &[u8]),
    ) {
        let Some(owner) = self.owners.of_session(session) else { return };
        // Like Java's `trim`, which removes control characters, too.
        let is_blank = matches!(prefix.trim_matches(|c| c <= ' '), "" | "/");
        let prefix = if is_blank { "" } else { prefix };

        // Most ephemerals have the same parent as the one before, whose path is then reused.
        let mut parent = NONE;
        let mut parent_path = String::new();
        // The parent's child list, and the prefix that a child's name must have. `None` if no child
        // of this parent can match `prefix`.
        let mut wanted = None;
        for slot in owner.nodes.iter() {
            let record = self.slots.get(slot);
            if record.parent == NONE {
                // Only a faulty snapshot gives the root an owner.
                continue;
            }

            if record.parent != parent {
                parent = record.parent;
                parent_path.clear();
                self.append_path(parent, &mut parent_path);
                parent_path.push('/');

                let names = &self.slots.extra(parent).expect("a parent has names").children;
                // If the parent's path already covers the prefix, all children match. If the prefix
                // continues beyond the parent's path, names must begin with its remainder.
                let name_prefix = if parent_path.starts_with(prefix) {
                    Some("")
                } else {
                    prefix.strip_prefix(&parent_path)
                };
                wanted = name_prefix.map(|name_prefix| (names, name_prefix.as_bytes()));
            }

            if let Some((names, name_prefix)) = wanted {
                let name = names.name(record.name);
                if name_prefix.is_empty() || name.starts_with(name_prefix) {
                    visit(&parent_path, name);
                }
            }
        }
    }

    /// Returns the path of one container or TTL node, if there is any.
    pub fn any_container_or_ttl_node(&self) -> Option<String> {
        let mut owners = self.owners.containers_and_ttls_from(i64::MIN);
        let owner = owners.find(|owner| !matches!(owner.kind, OwnerKind::Ephemeral(_)))?;
        owner.nodes.iter().next().map(|slot| self.path_of(slot))
    }

    /// Searches for containers and TTL nodes that are due for deletion
    /// ([`OwnerKind::is_reapable`]), and appends their paths to `due`. One call starts at `from`,
    /// and examines at most `limit` nodes. Returns the cursor for the next call, or `None` if the
    /// search is complete. `now_ms` is the wall-clock time. `max_never_used_ms` is how long a
    /// container that never had a child is kept, with 0 for no limit.
    pub fn search_reapable(
        &self,
        from: ReapCursor,
        limit: usize,
        (now_ms, max_never_used_ms): (i64, i64),
        due: &mut Vec<String>,
    ) -> Option<ReapCursor> {
        let mut work = 0;
        for owner in self.owners.containers_and_ttls_from(from.owner) {
            let first = if owner.raw == from.owner { from.slot } else { 0 };
            for slot in owner.nodes.ascending_from(first) {
                if work >= limit {
                    return Some(ReapCursor { owner: owner.raw, slot });
                }
                work += 1;

                // The search covers all negative `ephemeralOwner` values. The top byte of a session
                // id is the server id, so sessions of servers with an id of 128 or more are
                // negative too. Their nodes are skipped.
                if matches!(owner.kind, OwnerKind::Ephemeral(_)) {
                    break;
                }

                let node = self.node(slot);
                let idle_ms = now_ms.saturating_sub(node.modified_stat().mtime);
                if node.child_count() == 0
                    && owner.kind.is_reapable(node.cversion(), idle_ms, max_never_used_ms)
                {
                    let path = self.path_of(slot);
                    work += path.len() / PATH_BYTES_PER_NODE;
                    due.push(path);
                }
            }
        }
        None
    }
}
