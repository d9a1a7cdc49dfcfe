//! Looks up several paths at once. In a large tree, each level of a lookup waits for a series of
//! cache misses. This takes each step for a whole group of paths, so that their misses overlap.

use crate::tree::Tree;
use crate::tree::node::Node;
use crate::tree::parent_cache::{self, ParentCache};
use crate::znode::slots::NONE;
use std::hint::black_box;

/// The number of paths in a group, which is about how many misses a CPU can have outstanding.
const GROUP: usize = 16;

/// The progress of one path.
#[derive(Clone, Copy, Default)]
struct Lookup<'p> {
    /// The node that has been reached, or `NONE` if it is missing.
    slot: u32,
    /// The names below that node, without a leading slash; `None` at the end of the path.
    rest: Option<&'p [u8]>,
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

    /// Each loop starts the loads whose results the next one needs. `black_box` keeps the compiler
    /// from removing them.
    fn descend_one_level(&self, lookups: &mut [Lookup<'_>]) {
        for lookup in lookups.iter_mut() {
            let Some(rest) = lookup.rest else { continue };
            lookup.name = rest.split(|byte| *byte == b'/').next().unwrap_or_default();
            lookup.hash = self.hash(lookup.slot, lookup.name);
            self.table.touch(lookup.hash);
        }

        for lookup in lookups.iter_mut().filter(|lookup| lookup.rest.is_some()) {
            lookup.candidate = self.table.find(lookup.hash, |_| true);
            black_box(lookup.candidate.map(|slot| self.slots.get(slot).extra));
        }

        for lookup in lookups.iter_mut() {
            let Some(rest) = lookup.rest else { continue };
            let names = self.slots.extra(lookup.slot).map(|extra| &extra.children);
            let child = names.zip(lookup.candidate).and_then(|(names, candidate)| {
                if self.slots.is_child(candidate, lookup.slot, names, lookup.name) {
                    Some(candidate)
                } else {
                    self.find_child(lookup.slot, lookup.name)
                }
            });

            lookup.slot = child.unwrap_or(NONE);
            lookup.rest = rest.get(lookup.name.len() + 1..).filter(|_| child.is_some());
            if let Some(slot) = child {
                black_box(match lookup.rest {
                    Some(_) => self.slots.extra(slot).map_or(0, |extra| extra.children.bytes()),
                    None => self.slots.content(self.slots.get(slot)).data_length(),
                });
            }
        }
    }
}
