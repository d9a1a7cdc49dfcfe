//! Selects one page of a znode's children for the console, in the order of their names. The memory
//! and the time under the tree lock are bounded, however many children there are.

use crate::dispatch::dispatcher::Dispatcher;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

const NAMES_PER_PAGE: usize = 200;
/// Chunks of a child list to scan per acquisition of the tree lock: some ten thousand names, in
/// less than a millisecond.
const CHUNKS_PER_SLICE: usize = 32;

/// A substring filter and pagination cursors for child names. An empty string means unset.
pub(super) struct PageRequest<'a> {
    pub filter: &'a str,
    pub after: &'a str,
    pub before: &'a str,
}

/// Children in the order of their names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Page {
    pub names: Vec<String>,
    /// Number of all children with the text in their names.
    pub matching: usize,
    /// Number of those that come before this page.
    pub first: usize,
}

impl PageRequest<'_> {
    /// Selects the page in one pass over the children of a node. Transactions continue meanwhile.
    pub(super) fn page(&self, dispatcher: &Dispatcher, path: &str, czxid: i64) -> Page {
        let mut page = Page::default();
        let mut chunk = 0;
        'all: loop {
            let tree = dispatcher.tree();
            let Some(node) = tree.get(path).filter(|node| node.stat().czxid == czxid) else {
                break;
            };
            for _ in 0..CHUNKS_PER_SLICE {
                let Some(names) = node.children_page(chunk) else { break 'all };
                self.add(&mut page, names);
                chunk += 1;
            }
        }
        self.finish(page)
    }

    /// Adds some of the children. The page holds no more names than it shows, whatever their
    /// number.
    fn add<'a>(&self, page: &mut Page, children: impl Iterator<Item = &'a str>) {
        let is_backwards = !self.before.is_empty();

        // The names closest to the cursor. The farthest is on top of the heap and is evicted first.
        let mut next = BinaryHeap::new();
        let mut previous = BinaryHeap::new();
        for name in children.filter(|name| self.filter.is_empty() || name.contains(self.filter)) {
            page.matching += 1;
            if is_backwards && name < self.before {
                page.first += 1;
                keep_nearest(&mut previous, Reverse(name));
            } else if !is_backwards && name > self.after {
                keep_nearest(&mut next, name);
            } else if !is_backwards {
                page.first += 1;
            }
        }

        page.names.extend(
            next.into_iter()
                .chain(previous.into_iter().map(|Reverse(name)| name))
                .map(str::to_owned),
        );
        page.names.sort_unstable();
        let too_many = page.names.len().saturating_sub(NAMES_PER_PAGE);
        if is_backwards {
            page.names.drain(..too_many);
        } else {
            page.names.truncate(NAMES_PER_PAGE);
        }
    }

    /// Corrects `first`, which includes the page's own names when paging backwards.
    fn finish(&self, page: Page) -> Page {
        let own = if self.before.is_empty() { 0 } else { page.names.len() };
        Page { first: page.first - own, ..page }
    }
}

fn keep_nearest<T: Ord>(nearest: &mut BinaryHeap<T>, name: T) {
    if nearest.len() < NAMES_PER_PAGE {
        nearest.push(name);
    } else if nearest.peek().is_some_and(|farthest| name < *farthest) {
        nearest.pop();
        nearest.push(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(
        filter: &str,
        after: &str,
        before: &str,
        names: &[String],
    ) -> (usize, usize, Option<String>, Option<String>) {
        let page_request = PageRequest { filter, after, before };
        let mut page = Page::default();
        for chunk in names.chunks(70) {
            page_request.add(&mut page, chunk.iter().map(String::as_str));
        }
        let page = page_request.finish(page);
        assert!(page.names.len() <= NAMES_PER_PAGE && page.names.is_sorted());
        (page.matching, page.first, page.names.first().cloned(), page.names.last().cloned())
    }

    #[test]
    fn children_are_paginated_forwards_and_backwards() {
        // An order that is not that of the names.
        let names: Vec<String> =
            (0..1000).map(|number| format!("n{:03}", number * 7 % 1000)).collect();
        let name = |number: usize| Some(format!("n{number:03}"));
        assert_eq!(page("", "", "", &names), (1000, 0, name(0), name(199)));
        assert_eq!(page("", "n199", "", &names), (1000, 200, name(200), name(399)));
        assert_eq!(page("", "", "n400", &names), (1000, 200, name(200), name(399)));
        assert_eq!(page("", "", "n100", &names), (1000, 0, name(0), name(99)));
        assert_eq!(page("", "n999", "", &names), (1000, 1000, None, None));
        assert_eq!(page("99", "n500", "", &names), (19, 5, name(599), name(999)));
        assert_eq!(page("none", "", "", &names), (0, 0, None, None));
    }
}
