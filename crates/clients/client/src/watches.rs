//! The watches of a client: which watchers an event concerns, and what a new connection has to
//! register again. Paths include the chroot.

use crate::operation::{TableKind, WatchesToRemove, begin_frame, finish_frame};
use crate::output::WatcherId;
use oxkeeper_proto::collections::{HashMap, HashSet};
use oxkeeper_proto::{ErrorCode, EventType, OpCode, Write};

/// One table for each [`TableKind`].
#[derive(Debug, Default)]
pub(crate) struct Watches {
    data: Table,
    exist: Table,
    child: Table,
    persistent: Table,
    recursive: Table,
}

type Table = HashMap<Box<[u8]>, Watchers>;

/// Watchers of a path, without an allocation for the usual single one.
#[derive(Debug)]
enum Watchers {
    One(WatcherId),
    Many(Vec<WatcherId>),
}

impl Watchers {
    fn as_slice(&self) -> &[WatcherId] {
        match self {
            Self::One(watcher) => std::slice::from_ref(watcher),
            Self::Many(watchers) => watchers,
        }
    }

    /// Adds a watcher at the end, unless it is there already.
    fn add(&mut self, watcher: WatcherId) {
        match self {
            Self::One(one) if *one == watcher => {}
            Self::One(one) => *self = Self::Many(vec![*one, watcher]),
            Self::Many(many) if many.contains(&watcher) => {}
            Self::Many(many) => many.push(watcher),
        }
    }

    /// Removes a watcher. Returns true if none is left.
    fn remove(&mut self, watcher: WatcherId) -> bool {
        match self {
            Self::One(one) => *one == watcher,
            Self::Many(many) => {
                many.retain(|other| *other != watcher);
                many.is_empty()
            }
        }
    }
}

/// Bytes of paths after which a SetWatches ends and another one begins, as in Java. The C client
/// sends all paths in one frame, which a server refuses if it exceeds `jute.maxbuffer`.
const SET_WATCHES_BYTES: usize = 128 * 1024;

/// Number of watchers up to which [`Seen`] searches a list.
const MAX_LIST_SEARCH: usize = 16;

impl Watches {
    /// Registers the watch that a request has set, if its reply has this effect. An exists sets a
    /// data watch on an existing znode, and an exist watch on a missing one.
    pub(crate) fn register(
        &mut self,
        rule: TableKind,
        error: ErrorCode,
        path: &[u8],
        watcher: WatcherId,
    ) {
        let table = match (rule, error) {
            (TableKind::Data | TableKind::Exist, ErrorCode::OK) => &mut self.data,
            (TableKind::Exist, ErrorCode::NO_NODE) => &mut self.exist,
            (TableKind::Child, ErrorCode::OK) => &mut self.child,
            (TableKind::Persistent, ErrorCode::OK) => &mut self.persistent,
            (TableKind::PersistentRecursive, ErrorCode::OK) => &mut self.recursive,
            _ => return,
        };

        match table.get_mut(path) {
            Some(watchers) => watchers.add(watcher),
            None => {
                table.insert(path.into(), Watchers::One(watcher));
            }
        }
    }

    /// Returns whether there is such a watch. Always true without a watcher: as in C, the server
    /// decides then.
    pub(crate) fn contains(
        &self,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
    ) -> bool {
        let Some(watcher) = watcher else { return true };
        let all = [&self.child, &self.data, &self.exist, &self.persistent, &self.recursive];
        all.iter().zip(chosen(which)).any(|(table, is_chosen)| {
            is_chosen && table.get(path).is_some_and(|w| w.as_slice().contains(&watcher))
        })
    }

    /// Returns the kinds of watches that a path has.
    pub(crate) fn tables(&self, path: &[u8]) -> Vec<TableKind> {
        let all = [
            (TableKind::Child, &self.child),
            (TableKind::Data, &self.data),
            (TableKind::Exist, &self.exist),
            (TableKind::Persistent, &self.persistent),
            (TableKind::PersistentRecursive, &self.recursive),
        ];
        all.into_iter()
            .filter(|(_, table)| table.contains_key(path))
            .map(|(kind, _)| kind)
            .collect()
    }

    /// Removes watches of a path: one watcher's, or all with `None`.
    pub(crate) fn unregister(
        &mut self,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
    ) {
        let all = [
            &mut self.child,
            &mut self.data,
            &mut self.exist,
            &mut self.persistent,
            &mut self.recursive,
        ];

        for (table, is_chosen) in all.into_iter().zip(chosen(which)) {
            if !is_chosen {
                continue;
            }

            let is_empty = match (table.get_mut(path), watcher) {
                (None, _) => false,
                (Some(_), None) => true,
                (Some(watchers), Some(watcher)) => watchers.remove(watcher),
            };
            if is_empty {
                table.remove(path);
            }
        }
    }

    /// Collects the watchers of an event in the order to call them, each once, and removes one-shot
    /// watches. As in C, those of child watches come first, then exist, then data, then persistent
    /// ones, the oldest first within each.
    pub(crate) fn fire(&mut self, kind: i32, path: &[u8], fired: &mut Vec<WatcherId>) {
        fired.clear();
        let is_change =
            kind == EventType::NodeCreated as i32 || kind == EventType::NodeDataChanged as i32;
        let is_delete = kind == EventType::NodeDeleted as i32;
        let is_child = kind == EventType::NodeChildrenChanged as i32;

        let data = if is_change || is_delete { self.data.remove(path) } else { None };
        let exist = if is_change || is_delete { self.exist.remove(path) } else { None };
        let child = if is_child || is_delete { self.child.remove(path) } else { None };

        let count = |watchers: &'_ Option<Watchers>| {
            watchers.as_ref().map_or(0, |watchers| watchers.as_slice().len())
        };
        if count(&data) + count(&exist) + count(&child) == 1 {
            // A single watcher needs no search for duplicates, which would allocate.
            let one = data.or(exist).or(child).expect("one of them has it");
            fired.extend_from_slice(one.as_slice());
        } else {
            let mut seen = Seen::default();
            for group in [data, exist, child].into_iter().flatten() {
                // The call order is child, exist, data. A watcher that is in several groups is
                // called with the last of them. So visit the groups in reverse order, which keeps
                // that occurrence, and reverse the whole list at the end. Each group is also
                // reversed here, so that its own order is preserved.
                let at = fired.len();
                fired.extend(group.as_slice().iter().filter(|watcher| seen.insert(**watcher)));
                fired[at..].reverse();
            }
            fired.reverse();
        }

        let has_persistent = !self.persistent.is_empty() || !self.recursive.is_empty();
        if has_persistent && (is_change || is_delete || is_child) {
            self.collect_persistent(path, is_child, fired);
        }
    }

    /// Appends the persistent and recursive watchers of an event that are not in `fired` yet.
    fn collect_persistent(&self, path: &[u8], is_child: bool, fired: &mut Vec<WatcherId>) {
        let mut seen = Seen::default();
        for watcher in fired.iter() {
            seen.insert(*watcher);
        }

        let on_path = self.persistent.get(path).into_iter();
        // Recursive watches get no `NodeChildrenChanged` events, because they get the `NodeCreated`
        // and `NodeDeleted` events of the children.
        let above =
            if is_child || self.recursive.is_empty() { None } else { Some(with_ancestors(path)) };
        let above = above.into_iter().flatten().filter_map(|path| self.recursive.get(path));
        for watchers in on_path.chain(above) {
            fired.extend(watchers.as_slice().iter().filter(|watcher| seen.insert(**watcher)));
        }
    }

    /// Collects all watchers, each once, with `last` at the end.
    pub(crate) fn all(&self, last: WatcherId, all: &mut Vec<WatcherId>) {
        all.clear();
        let mut seen = Seen::default();
        seen.insert(last);

        for table in [&self.child, &self.exist, &self.data, &self.persistent, &self.recursive] {
            for watchers in table.values() {
                all.extend(watchers.as_slice().iter().filter(|watcher| seen.insert(**watcher)));
            }
        }
        all.push(last);
    }

    /// Appends the frames that register all watches with a new server. Frames without persistent
    /// watches are setWatches, which older servers know, too.
    pub(crate) fn push_set_watches(&self, last_zxid: i64, xid: i32, out: &mut Vec<u8>) {
        let tables = [&self.data, &self.exist, &self.child, &self.persistent, &self.recursive];
        let mut paths = tables
            .iter()
            .enumerate()
            .flat_map(|(number, table)| table.keys().map(move |path| (number, path)))
            .peekable();

        while paths.peek().is_some() {
            let mut lists: [PathList; 5] = Default::default();
            let mut bytes = 0;
            while bytes < SET_WATCHES_BYTES {
                let Some((number, path)) = paths.next() else { break };
                bytes += path.len();
                lists[number].count += 1;
                lists[number].encoded.buffer(Some(path));
            }
            push_set_watches_frame(&lists, last_zxid, xid, out);
        }
    }
}

/// The paths of one table in a SetWatches request.
#[derive(Default)]
struct PathList {
    count: i32,
    encoded: Vec<u8>,
}

/// `lists` are in the order of the protocol: data, exist, child, persistent, recursive.
fn push_set_watches_frame(lists: &[PathList; 5], last_zxid: i64, xid: i32, out: &mut Vec<u8>) {
    let (one_shot, persistent) = lists.split_at(3);
    let (op, lists) = if persistent.iter().all(|list| list.count == 0) {
        (OpCode::SET_WATCHES, one_shot)
    } else {
        (OpCode::SET_WATCHES2, &lists[..])
    };

    let at = begin_frame(out);
    out.int(xid);
    out.int(op.0);
    out.long(last_zxid);
    for list in lists {
        out.int(list.count);
        out.extend_from_slice(&list.encoded);
    }
    finish_frame(out, at).expect("a path is shorter than 2 GiB");
}

/// Returns which tables `which` selects, in the order child, data, exist, persistent, recursive.
fn chosen(which: WatchesToRemove) -> [bool; 5] {
    match which {
        WatchesToRemove::Children => [true, false, false, false, false],
        WatchesToRemove::Data => [false, true, true, false, false],
        WatchesToRemove::Any => [true; 5],
        WatchesToRemove::Persistent => [false, false, false, true, false],
        WatchesToRemove::PersistentRecursive => [false, false, false, false, true],
    }
}

/// Returns a path and its ancestors, the root last.
fn with_ancestors(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Some(path), |path| {
        if *path == b"/" {
            return None;
        }
        match path.iter().rposition(|byte| *byte == b'/') {
            None => None,
            Some(0) => Some(&path[..1]),
            Some(slash) => Some(&path[..slash]),
        }
    })
}

/// Watchers that were seen: a list while there are few, then a set.
#[derive(Default)]
struct Seen {
    few: Vec<WatcherId>,
    many: HashSet<WatcherId>,
}

impl Seen {
    /// Adds a watcher. Returns false if it was there.
    fn insert(&mut self, watcher: WatcherId) -> bool {
        if self.many.is_empty() {
            if self.few.contains(&watcher) {
                return false;
            }
            self.few.push(watcher);
            if self.few.len() > MAX_LIST_SEARCH {
                self.many.extend(self.few.drain(..));
            }
            return true;
        }
        self.many.insert(watcher)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA: i32 = EventType::NodeDataChanged as i32;
    const DELETED: i32 = EventType::NodeDeleted as i32;
    const CHILDREN: i32 = EventType::NodeChildrenChanged as i32;

    fn armed(list: &[(TableKind, ErrorCode, &str, u128)]) -> Watches {
        let mut watches = Watches::default();
        for (rule, error, path, watcher) in list {
            watches.register(*rule, *error, path.as_bytes(), WatcherId(*watcher));
        }
        watches
    }

    fn fired(watches: &mut Watches, kind: i32, path: &str) -> Vec<u128> {
        let mut fired = Vec::new();
        watches.fire(kind, path.as_bytes(), &mut fired);
        fired.iter().map(|watcher| watcher.0).collect()
    }

    #[test]
    fn watchers_are_called_once_in_the_c_clients_order() {
        use TableKind::{Child, Data, Exist};
        let mut watches = armed(&[
            (Data, ErrorCode::OK, "/a", 1),
            (Data, ErrorCode::OK, "/a", 2),
            (Data, ErrorCode::OK, "/a", 1),
            (Exist, ErrorCode::NO_NODE, "/a", 3),
            (Exist, ErrorCode::OK, "/a", 4),
            (Exist, ErrorCode::NO_NODE, "/a", 2),
            (Child, ErrorCode::OK, "/a", 5),
            (Child, ErrorCode::OK, "/a", 6),
            (Child, ErrorCode::OK, "/a", 1),
            (Child, ErrorCode::NO_NODE, "/a", 7),
        ]);
        assert_eq!(fired(&mut watches, DELETED, "/a"), [5, 6, 3, 1, 2, 4]);
        assert_eq!(fired(&mut watches, DELETED, "/a"), []);
    }

    #[test]
    fn an_event_consumes_only_watches_of_matching_types() {
        use TableKind::{Child, Data};
        let mut watches = armed(&[
            (Data, ErrorCode::OK, "/a", 1),
            (Child, ErrorCode::OK, "/a", 2),
            (Data, ErrorCode::NO_NODE, "/a", 3),
        ]);
        assert_eq!(fired(&mut watches, CHILDREN, "/a"), [2]);
        assert_eq!(fired(&mut watches, 99, "/a"), []);
        assert_eq!(fired(&mut watches, DATA, "/b"), []);
        assert_eq!(fired(&mut watches, DATA, "/a"), [1]);
    }

    #[test]
    fn persistent_watches_survive_events_and_recursive_ones_cover_descendants() {
        use TableKind::{Data, Persistent, PersistentRecursive};
        let mut watches = armed(&[
            (Persistent, ErrorCode::OK, "/a/b", 1),
            (PersistentRecursive, ErrorCode::OK, "/a", 2),
            (PersistentRecursive, ErrorCode::OK, "/", 3),
            (Data, ErrorCode::OK, "/a/b", 3),
        ]);
        assert_eq!(fired(&mut watches, DATA, "/a/b"), [3, 1, 2]);
        assert_eq!(fired(&mut watches, DATA, "/a/b"), [1, 2, 3]);
        assert_eq!(fired(&mut watches, CHILDREN, "/a/b"), [1]);
        assert_eq!(fired(&mut watches, DELETED, "/ab"), [3]);
        watches.unregister(b"/a", WatchesToRemove::PersistentRecursive, None);
        watches.unregister(b"/a/b", WatchesToRemove::Persistent, Some(WatcherId(9)));
        assert_eq!(fired(&mut watches, DATA, "/a/b"), [1, 3]);
    }

    #[test]
    fn session_events_reach_each_watcher_once_and_the_default_watcher_last() {
        use TableKind::{Child, Data, PersistentRecursive};
        let mut list =
            vec![(Child, ErrorCode::OK, "/a", 7), (PersistentRecursive, ErrorCode::OK, "/a", 8)];
        list.extend((0..100).map(|number| (Data, ErrorCode::OK, "/a", number % 50)));
        let watches = armed(&list);
        let mut all = Vec::new();
        watches.all(WatcherId(7), &mut all);
        assert_eq!(all.last(), Some(&WatcherId(7)));
        all.sort();
        assert_eq!(all, (0..50).map(WatcherId).collect::<Vec<_>>());
    }

    #[test]
    fn watches_are_identified_by_watcher_and_type() {
        let watches = armed(&[(TableKind::Exist, ErrorCode::NO_NODE, "/a", 1)]);
        assert!(watches.contains(b"/a", WatchesToRemove::Data, Some(WatcherId(1))));
        assert!(watches.contains(b"/a", WatchesToRemove::Any, Some(WatcherId(1))));
        assert!(!watches.contains(b"/a", WatchesToRemove::Children, Some(WatcherId(1))));
        assert!(!watches.contains(b"/a", WatchesToRemove::Any, Some(WatcherId(2))));
        assert!(watches.contains(b"/b", WatchesToRemove::Any, None));
    }

    #[test]
    fn set_watches_is_split_by_size_and_version() {
        let mut watches = Watches::default();
        let mut out = Vec::new();
        watches.push_set_watches(5, -8, &mut out);
        assert!(out.is_empty());
        for number in 0..300 {
            watches.register(
                TableKind::Data,
                ErrorCode::OK,
                format!("/{number:01000}").as_bytes(),
                WatcherId(1),
            );
        }
        watches.register(TableKind::Persistent, ErrorCode::OK, b"/p", WatcherId(1));
        watches.push_set_watches(5, -8, &mut out);
        let mut kinds = Vec::new();
        let mut count = 0;
        let mut rest = &out[..];
        while !rest.is_empty() {
            let length = u32::from_be_bytes(*rest.first_chunk().unwrap()) as usize;
            let frame = &rest[4..4 + length];
            assert!(length < SET_WATCHES_BYTES + 4096);
            assert_eq!(&frame[..4], (-8i32).to_be_bytes());
            let kind = OpCode(i32::from_be_bytes(*frame[4..].first_chunk().unwrap()));
            kinds.push(kind);
            let mut r = oxkeeper_proto::Reader::new(&frame[8..]);
            assert_eq!(r.long(), Ok(5));
            for _ in 0..if kind == OpCode::SET_WATCHES { 3 } else { 5 } {
                count += r.vector(|r| r.buffer()).unwrap().unwrap().len();
            }
            assert!(r.rest().is_empty());
            rest = &rest[4 + length..];
        }
        assert_eq!(kinds, [OpCode::SET_WATCHES, OpCode::SET_WATCHES, OpCode::SET_WATCHES2]);
        assert_eq!(count, 301);
    }
}
