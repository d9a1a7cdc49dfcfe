//! Looks up several paths at once. In a large tree, each level of a lookup waits for a series of
//! cache misses. This takes each step for a whole group of paths, so that their misses overlap.

use crate::tree::Tree;
use crate::tree::node::Node;
use crate::tree::parent_cache::{self, ParentCache};
use crate::znode::children::ChildNames;
use crate::znode::slots::NONE;
use oxkeeper_kernel::prefetch;
use std::hint::black_box;

/// The number of paths in a group, enough to fill the time that a cache miss takes.
pub(crate) const GROUP: usize = 32;

/// The progress of one path.
#[derive(Clone, Copy, Default)]
struct Lookup<'p> {
    /// The node that has been reached, or `NONE` if it is missing.
    slot: u32,
    /// The names below that node, without a leading slash; `None` at the end of the path.
    rest: Option<&'p [u8]>,
    /// The children of that node.
    names: Option<&'p ChildNames>,
    /// The name of the current level, its hash, and the first slot with the tag of that hash.
    name: &'p [u8],
    hash: u64,
    candidate: Option<u32>,
}

impl Tree {
    /// Returns what [`Tree::get`] returns for each path.
    pub fn get_each<'t>(
        &'t self,
        paths: &[&str],
        parent_cache: &mut ParentCache,
    ) -> Vec<Option<Node<'t>>> {
        let mut nodes = Vec::with_capacity(paths.len());
        for group in paths.chunks(GROUP) {
            let mut lookups = [Lookup::default(); GROUP];
            let lookups = &mut lookups[..group.len()];
            self.start_at_common_ancestor(group, lookups, parent_cache);
            while lookups.iter().any(|lookup| lookup.rest.is_some()) {
                self.descend_one_level(lookups);
            }
            for lookup in lookups.iter().filter(|lookup| lookup.slot != NONE) {
                black_box(self.slots.content(self.slots.get(lookup.slot)).data_length());
            }
            nodes.extend(lookups.iter().map(|it| (it.slot != NONE).then(|| self.node(it.slot))));
        }
        nodes
    }

    fn start_at_common_ancestor<'p>(
        &self,
        paths: &[&'p str],
        lookups: &mut [Lookup<'p>],
        parent_cache: &mut ParentCache,
    ) {
        let first = paths[0].as_bytes();
        let common_bytes = paths.iter().fold(first.len(), |length, path| {
            parent_cache::common_prefix_length(&first[..length], path.as_bytes())
        });
        let slash = oxkeeper_proto::path::last_slash(&first[..common_bytes]);

        for (lookup, path) in lookups.iter_mut().zip(paths) {
            // The root's names, and invalid paths such as "a" or "//a", have no ordinary ancestor.
            let Some(slash) = slash.filter(|slash| *slash != 1 && path.len() > 1) else {
                lookup.slot = self.find_cached(path, parent_cache).unwrap_or(NONE);
                continue;
            };
            lookup.slot = self.find_parent(&path[..slash], parent_cache).unwrap_or(NONE);
            lookup.rest = (lookup.slot != NONE).then(|| &path.as_bytes()[slash + 1..]);
        }
    }

    /// Each loop starts the loads whose results the next one needs. Where the address is not at
    /// hand, a short loop reads the value, and `black_box` keeps the compiler from removing that.
    fn descend_one_level<'p>(&'p self, lookups: &mut [Lookup<'p>]) {
        for lookup in lookups.iter_mut() {
            let Some(rest) = lookup.rest else { continue };
            lookup.name = rest.split(|byte| *byte == b'/').next().unwrap_or_default();
            lookup.hash = self.hash(lookup.slot, lookup.name);
            self.table.touch(lookup.hash);
            lookup.names = self.slots.extra(lookup.slot).map(|extra| &extra.children);
            if let Some(names) = lookup.names {
                prefetch(names);
            }
        }

        for lookup in lookups.iter_mut().filter(|lookup| lookup.rest.is_some()) {
            lookup.candidate = self.table.find(lookup.hash, |_| true);
            if let Some(slot) = lookup.candidate {
                // A record may span two cache lines.
                let record = self.slots.get(slot);
                prefetch(&record.czxid);
                prefetch(&record.extra);
            }
        }

        for lookup in lookups.iter().filter(|lookup| lookup.rest.is_some()) {
            if let Some((names, slot)) = lookup.names.zip(lookup.candidate)
                && let record = self.slots.get(slot)
                && record.parent == lookup.slot
            {
                black_box(names.name(record.name).len());
            }
        }

        for lookup in lookups.iter_mut() {
            let Some(rest) = lookup.rest else { continue };
            let child = lookup.names.zip(lookup.candidate).and_then(|(names, candidate)| {
                if self.slots.is_child(candidate, lookup.slot, names, lookup.name) {
                    Some(candidate)
                } else {
                    self.find_child(lookup.slot, lookup.name)
                }
            });

            lookup.slot = child.unwrap_or(NONE);
            lookup.rest = rest.get(lookup.name.len() + 1..).filter(|_| child.is_some());
        }
    }
}
