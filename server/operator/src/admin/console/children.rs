//! Selects one page of a znode's children for the console, and marks its parents and ephemerals.
//! The memory and the time under the tree lock are bounded, however many children there are.

use crate::client_admin::child_path;
use crate::slices;
use oxkeeper_admin_api::console::ChildMarks;
use oxkeeper_auth::Identity;
use oxkeeper_proto::perms;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_tree::{OwnerKind, path_visit_cost};
use std::collections::BTreeSet;

const NAMES_PER_PAGE: usize = 200;
/// The limit on the total length of a page's names, unless there is only one.
const BYTES_PER_PAGE: usize = 1 << 20;
/// Chunks of a child list to copy per acquisition of the tree lock: some thousand names.
const CHUNKS_PER_SLICE: usize = 8;
/// A slice ends early after this many bytes, because a long name fills a larger chunk.
const BYTES_PER_SLICE: usize = 64 << 10;
/// Ends each name in the copy of a slice. No name contains it.
const NAME_TERMINATOR: char = '/';

/// An order of names. Both are total, so a name is a cursor even after its znode is deleted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    /// By their UTF-8 bytes: `1`, `10`, `2`.
    Bytes,
    /// Likewise, but runs of ASCII digits compare as numbers: `1`, `2`, `10`. Names that differ
    /// only in leading zeros are ordered by their bytes.
    Natural,
}

/// An order, a substring filter and pagination cursors for child names. An empty string means
/// unset.
pub(super) struct PageRequest<'a> {
    pub order: Order,
    pub filter: &'a str,
    pub after: &'a str,
    pub before: &'a str,
}

/// Children in the requested order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Page {
    pub names: Vec<String>,
    /// Number of children whose names contain the filter.
    pub matching: usize,
    /// Number of matching children that come before this page.
    pub first: usize,
}

impl PageRequest<'_> {
    /// Selects the page in one pass over the children of a node. Transactions continue meanwhile.
    pub(super) fn page(&self, dispatcher: &Dispatcher, path: &str, czxid: i64) -> Page {
        let mut builder = PageBuilder::new(self);
        let mut names = String::new();
        let mut next_chunk = Some(0);

        // Comparing names costs more than copying them, so it is done without the lock.
        while let Some(first_chunk) = next_chunk {
            names.clear();
            next_chunk = copy_slice(dispatcher, path, czxid, first_chunk, &mut names);
            for name in names.split_terminator(NAME_TERMINATOR) {
                builder.add(name);
            }
            dispatcher.yield_to_waiters();
        }
        builder.finish()
    }
}

/// Appends the names in some chunks of the child list. Returns the next chunk, if there is one.
fn copy_slice(
    dispatcher: &Dispatcher,
    path: &str,
    czxid: i64,
    first_chunk: usize,
    names: &mut String,
) -> Option<usize> {
    let tree = dispatcher.tree();
    let node = tree.get(path).filter(|node| node.stat().czxid == czxid)?;

    let mut chunk = first_chunk;
    while chunk < first_chunk + CHUNKS_PER_SLICE && names.len() < BYTES_PER_SLICE {
        for name in node.children_page(chunk)? {
            names.push_str(name);
            names.push(NAME_TERMINATOR);
        }
        chunk += 1;
    }
    Some(chunk)
}

/// Returns the marks of these children. A child whose Stat the caller may not read looks like a
/// persistent znode without children.
pub(super) fn marks(
    dispatcher: &Dispatcher,
    ids: &[Identity],
    parent: &str,
    names: &[String],
) -> Vec<ChildMarks> {
    if names.is_empty() {
        return Vec::new();
    }

    let schemes = &dispatcher.services.schemes;
    let mut marks = vec![ChildMarks::default(); names.len()];

    slices::walk(0, |first, budget| {
        let tree = dispatcher.tree();
        for (at, name) in (first..).zip(&names[first..]) {
            if *budget == 0 {
                return Some(at);
            }
            let path = child_path(parent, name);
            *budget = budget.saturating_sub(path_visit_cost(&path));

            // The child may have been deleted since it was listed.
            let Some(child) = tree.get(&path) else { continue };
            let acl = child.acl();
            *budget = budget.saturating_sub(acl.len());
            if schemes.permits(acl, perms::READ, ids) || schemes.permits(acl, perms::ADMIN, ids) {
                marks[at] = ChildMarks {
                    has_children: child.child_count() > 0,
                    is_ephemeral: matches!(child.owner_kind(), OwnerKind::Ephemeral(_)),
                };
            }
        }
        None
    });
    marks
}

/// The place of a name in an [`Order`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    /// Empty in [`Order::Bytes`].
    natural: Vec<u8>,
    name: String,
}

impl SortKey {
    fn new(order: Order, name: &str) -> Self {
        let natural = match order {
            Order::Bytes => Vec::new(),
            Order::Natural => natural_key(name),
        };
        Self { natural, name: name.to_owned() }
    }
}

/// Rewrites the numbers in a name, so that comparing bytes compares their values.
fn natural_key(name: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(2 * name.len());
    for run in name.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit()) {
        if !run[0].is_ascii_digit() {
            key.extend_from_slice(run);
            continue;
        }

        // Among other characters, a number sorts like a digit. Among numbers, the longer one is
        // the larger one, so none has to be parsed and none can overflow.
        let zero_count = run.iter().take_while(|digit| **digit == b'0').count();
        let digits = &run[zero_count..];
        key.push(b'0');
        key.extend_from_slice(&(digits.len() as u32).to_be_bytes());
        key.extend_from_slice(digits);
    }
    key
}

/// Collects a page from names that arrive in any order. It keeps no more names than a page shows.
struct PageBuilder<'a> {
    request: &'a PageRequest<'a>,
    is_backwards: bool,
    cursor: SortKey,
    /// The names nearest to the cursor. A child that is recreated during the pass may arrive twice.
    nearest: BTreeSet<SortKey>,
    nearest_bytes: usize,
    /// The nearest name that did not fit. A shorter name beyond it might fit, but would leave a
    /// hole in the page.
    excluded: Option<SortKey>,
    matching: usize,
    /// The matching names before the cursor, and the cursor itself when paging forwards.
    preceding: usize,
}

impl<'a> PageBuilder<'a> {
    fn new(request: &'a PageRequest<'a>) -> Self {
        let is_backwards = !request.before.is_empty();
        let cursor = if is_backwards { request.before } else { request.after };
        Self {
            request,
            is_backwards,
            cursor: SortKey::new(request.order, cursor),
            nearest: BTreeSet::new(),
            nearest_bytes: 0,
            excluded: None,
            matching: 0,
            preceding: 0,
        }
    }

    fn add(&mut self, name: &str) {
        if !name.contains(self.request.filter) {
            return;
        }
        self.matching += 1;

        let key = SortKey::new(self.request.order, name);
        if self.is_backwards {
            if key < self.cursor {
                self.preceding += 1;
                self.keep_if_near(key);
            }
        } else if key <= self.cursor {
            self.preceding += 1;
        } else {
            self.keep_if_near(key);
        }
    }

    fn keep_if_near(&mut self, key: SortKey) {
        let is_too_far = |excluded: &SortKey| {
            if self.is_backwards { key <= *excluded } else { key >= *excluded }
        };
        if self.excluded.as_ref().is_some_and(is_too_far) {
            return;
        }

        let bytes = key.name.len();
        if self.nearest.insert(key) {
            self.nearest_bytes += bytes;
        }

        while self.nearest.len() > NAMES_PER_PAGE
            || (self.nearest_bytes > BYTES_PER_PAGE && self.nearest.len() > 1)
        {
            self.excluded =
                if self.is_backwards { self.nearest.pop_first() } else { self.nearest.pop_last() };
            self.nearest_bytes -= self.excluded.as_ref().map_or(0, |key| key.name.len());
        }
    }

    fn finish(self) -> Page {
        let names: Vec<String> = self.nearest.into_iter().map(|key| key.name).collect();

        // When paging backwards, the page's own names precede the cursor too.
        let first = if self.is_backwards { self.preceding - names.len() } else { self.preceding };
        Page { names, matching: self.matching, first }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NATURAL: PageRequest<'static> =
        PageRequest { order: Order::Natural, filter: "", after: "", before: "" };

    fn select(request: &PageRequest<'_>, names: &[impl AsRef<str>]) -> Page {
        let mut builder = PageBuilder::new(request);
        for name in names {
            builder.add(name.as_ref());
        }
        builder.finish()
    }

    #[test]
    fn children_are_paginated_forwards_and_backwards() {
        // An order that is not that of the names.
        let names: Vec<String> =
            (0..1000).map(|number| format!("n{:03}", number * 7 % 1000)).collect();
        let name = |number: usize| Some(format!("n{number:03}"));

        for order in [Order::Bytes, Order::Natural] {
            let page = |filter, after, before| {
                let page = select(&PageRequest { order, filter, after, before }, &names);
                assert!(page.names.len() <= NAMES_PER_PAGE && page.names.is_sorted());
                (page.matching, page.first, page.names.first().cloned(), page.names.last().cloned())
            };
            assert_eq!(page("", "", ""), (1000, 0, name(0), name(199)));
            assert_eq!(page("", "n199", ""), (1000, 200, name(200), name(399)));
            assert_eq!(page("", "", "n400"), (1000, 200, name(200), name(399)));
            assert_eq!(page("", "", "n100"), (1000, 0, name(0), name(99)));
            assert_eq!(page("", "n999", ""), (1000, 1000, None, None));
            assert_eq!(page("99", "n500", ""), (19, 5, name(599), name(999)));
            assert_eq!(page("none", "", ""), (0, 0, None, None));
        }
    }

    #[test]
    fn natural_order_is_total_and_every_name_is_a_cursor() {
        let sorted = "-1 0 00 001 01 1 1-2 01-10 1a 2 10 18446744073709551615 18446744073709551616 \
                      100000000000000000000 A a a-1 a2 a10 a10b9 a10b10 aa é2 é10 ٢ 😀";
        let sorted: Vec<&str> = sorted.split(' ').collect();
        let reversed: Vec<&str> = sorted.iter().rev().copied().collect();
        assert_eq!(select(&NATURAL, &reversed).names, sorted);

        for (at, name) in sorted.iter().enumerate() {
            let next = select(&PageRequest { after: name, ..NATURAL }, &reversed);
            let previous = select(&PageRequest { before: name, ..NATURAL }, &reversed);
            assert_eq!(next.names, sorted[at + 1..]);
            assert_eq!(previous.names, sorted[..at]);
        }
    }

    #[test]
    fn paging_neither_skips_nor_repeats_while_children_come_and_go() {
        for filter in ["", "1"] {
            let mut names: Vec<String> = (0..2000).map(|number| number.to_string()).collect();
            let expected: Vec<String> =
                names.iter().filter(|name| name.contains(filter)).cloned().collect();

            let mut seen: Vec<String> = Vec::new();
            loop {
                let after = seen.last().cloned().unwrap_or_default();
                let page = select(&PageRequest { filter, after: &after, ..NATURAL }, &names);
                let Some(last) = page.names.last() else { break };

                // The cursor is deleted, and a child appears just before it.
                names.retain(|name| name != last);
                names.push(format!("0{last}"));
                seen.extend(page.names);
            }
            assert_eq!(seen, expected);
        }
    }

    #[test]
    fn child_that_is_recreated_during_the_pass_is_listed_once() {
        assert_eq!(select(&NATURAL, &["2", "1", "2"]).names, ["1", "2"]);
    }

    #[test]
    fn pages_of_long_names_are_limited_by_bytes_and_have_no_holes() {
        let lengths = [600_000, 1, 600_000, 1, 2_000_000, 1, 300_000, 300_000];
        let sorted: Vec<String> =
            lengths.iter().enumerate().map(|(at, it)| format!("{at}{}", "x".repeat(*it))).collect();
        let ids = |page: Page| page.names.iter().map(|name| &name[..1]).collect::<String>();

        for step in [1, 3, 5, 7] {
            let names: Vec<&String> = (0..8).map(|at| &sorted[at * step % 8]).collect();
            let bytes = PageRequest { order: Order::Bytes, ..NATURAL };
            let after = |after| ids(select(&PageRequest { after, ..bytes }, &names));
            let before = |before| ids(select(&PageRequest { before, ..bytes }, &names));
            assert_eq!(["", "2", "4", "5"].map(after), ["01", "23", "4", "567"]);
            assert_eq!(["9", "5", "4", "1"].map(before), ["567", "4", "123", "0"]);
        }
    }
}
