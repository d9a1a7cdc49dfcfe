//! Compares the watch tables with a simple model, and checks which events each kind of watch
//! receives.

use oxkeeper_proto::records::{CreateTxn, DeleteTxn, SetDataTxn, SetWatches2, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{EventType, Zxid, acl};
use oxkeeper_tree::watches::{
    FiredEvent, MissedEvent, Mode, Table, WatchIndex, WatcherType, Watches,
};
use oxkeeper_tree::{Change, NoopSink, Tree, TreeOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};

type Event = (EventType, String, Vec<u32>);

/// Maps (is child table, path, watcher) to modes: standard, persistent, recursive.
#[derive(Default)]
struct Model(BTreeMap<(bool, String, u32), BTreeSet<u8>>);

impl Model {
    fn look_up(&mut self, is_child: bool, path: &str) -> BTreeSet<u32> {
        let mut watchers = BTreeSet::new();
        let mut above = path.to_string();
        loop {
            for ((child, at, watcher), modes) in &mut self.0 {
                if *child != is_child || *at != above {
                    continue;
                }
                if above == path {
                    watchers.insert(*watcher);
                    modes.remove(&0);
                } else if modes.contains(&2) {
                    watchers.insert(*watcher);
                }
            }
            if above == "/" {
                break;
            }
            above.truncate(above.rfind('/').unwrap().max(1));
        }
        self.0.retain(|_, modes| !modes.is_empty());
        watchers
    }

    fn fire(&mut self, kind: EventType, path: &str) -> Vec<Event> {
        let above = &path[..path.rfind('/').unwrap().max(1)];
        let mut events = vec![];
        let data = self.look_up(false, path);
        events.push((kind, path.to_string(), data.clone()));
        if kind == NodeDeleted {
            let child = self.look_up(true, path);
            events.push((kind, path.to_string(), &child - &data));
        }
        if kind != NodeDataChanged {
            events.push((NodeChildrenChanged, above.to_string(), self.look_up(true, above)));
        }
        events.retain(|(_, _, w)| !w.is_empty());
        events.into_iter().map(|(k, p, w)| (k, p, w.into_iter().collect())).collect()
    }

    fn matching(
        &self,
        path: &str,
        watcher: u32,
        kind: WatcherType,
        is_check: bool,
    ) -> Vec<((bool, String, u32), u8)> {
        let wanted: &[(bool, u8)] = match kind {
            WatcherType::Children => &[(true, 0)],
            WatcherType::Data => &[(false, 0)],
            WatcherType::Any => &[(true, 0), (true, 1), (false, 0), (false, 1), (false, 2)],
            WatcherType::Persistent if is_check => &[(false, 1)],
            WatcherType::Persistent => &[(true, 1), (false, 1)],
            WatcherType::PersistentRecursive => &[(false, 2)],
        };
        let key = |is_child| (is_child, path.to_string(), watcher);
        wanted
            .iter()
            .filter(|(c, mode)| self.0.get(&key(*c)).is_some_and(|m| m.contains(mode)))
            .map(|(c, mode)| (key(*c), *mode))
            .collect()
    }
}

fn fire(watches: &mut Watches, kind: EventType, path: &str) -> Vec<Event> {
    let (acl, parent_acl) = (acl::open(), acl::read_only());
    let change = match kind {
        NodeCreated => Change::Created { path, acl: &acl, parent_acl: &parent_acl },
        NodeDeleted => Change::Deleted { path, acl: &acl, parent_acl: &parent_acl },
        _ => Change::DataChanged { path, acl: &acl },
    };
    let mut events = vec![];
    watches.fire(&change, &mut |fired: FiredEvent<'_>| {
        let expected = if fired.kind == NodeChildrenChanged { &parent_acl } else { &acl };
        assert_eq!(fired.acl, expected);
        events.push((fired.kind, fired.path.to_string(), fired.watchers.to_vec()));
    });
    events
}

/// Returns the paths of a watcher in the data table, read in the smallest slices.
fn paths_of(watches: &Watches, watcher: u32) -> Vec<String> {
    let (mut paths, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next {
        next = watches.visit_paths_of(watcher, from, &mut 1, |path| paths.push(path.to_owned()));
    }
    paths.sort();
    paths
}

const MODES: [Mode; 3] = [Mode::Standard, Mode::Persistent, Mode::PersistentRecursive];
const TYPES: [WatcherType; 5] = [
    WatcherType::Children,
    WatcherType::Data,
    WatcherType::Any,
    WatcherType::Persistent,
    WatcherType::PersistentRecursive,
];

#[test]
fn random_watches_fire_as_in_the_model() {
    for seed in 1..20u64 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut below = |n: u64| rng.u64(..n);
        let mut model = Model::default();
        let mut watches = Watches::new();
        let (mut fired, mut removed) = (0, 0);
        let mut listed = BTreeSet::new();
        // Another front watches one of the same paths and one of its own.
        let others: &[&str] = if seed % 3 == 0 { &[] } else { &["/a/b", "/other"] };
        let (index, mut other) = (Arc::new(WatchIndex::default()), Watches::new());
        if !others.is_empty() {
            watches.join(index.clone(), 0);
            other.join(index, 1);
        }
        for path in others {
            other.add(path, 0, Mode::Standard, Table::Data);
        }
        for step in 0..3000 {
            let path = ["/", "/a", "/a/b", "/a/b/c", "/a/d", "/e"][below(6) as usize];
            let watcher = below(12) as u32;
            match below(10) {
                0..=4 => {
                    let mode = below(if seed % 2 == 0 { 2 } else { 3 }) as usize;
                    let is_child = below(2) == 1 && mode != 2;
                    let table = if is_child { Table::Child } else { Table::Data };
                    let is_new = model
                        .0
                        .entry((is_child, path.to_string(), watcher))
                        .or_default()
                        .insert(mode as u8);
                    assert_eq!(watches.add(path, watcher, MODES[mode], table), is_new);
                    listed.extend((!is_child).then_some(watcher));
                }
                5..=6 if path != "/" => {
                    let kind = [NodeCreated, NodeDeleted, NodeDataChanged][below(3) as usize];
                    let expected = model.fire(kind, path);
                    fired += expected.len();
                    assert_eq!(fire(&mut watches, kind, path), expected);
                }
                7 => {
                    let kind = TYPES[below(5) as usize];
                    assert_eq!(
                        watches.contains(path, watcher, kind),
                        !model.matching(path, watcher, kind, true).is_empty()
                    );
                    let gone = model.matching(path, watcher, kind, false);
                    removed += gone.len();
                    assert_eq!(watches.remove(path, watcher, kind), !gone.is_empty());
                    let is_of_data = gone.iter().any(|((is_child, ..), _)| !is_child);
                    for (key, mode) in gone {
                        model.0.get_mut(&key).unwrap().remove(&mode);
                    }
                    model.0.retain(|_, modes| !modes.is_empty());
                    if is_of_data && !model.0.keys().any(|k| !k.0 && k.2 == watcher) {
                        listed.remove(&watcher);
                    }
                }
                8 if below(4) == 0 => {
                    while !watches.remove_batch(watcher, 2) {}
                    listed.remove(&watcher);
                    model.0.retain(|(_, _, w), _| *w != watcher);
                }
                _ => {}
            }
            assert_eq!(watches.watch_count(), model.0.len());
            assert_eq!(watches.is_empty(), model.0.is_empty());
            // A wrong count stays wrong, so the reports need not be compared after each step.
            if step % 5 != 0 {
                continue;
            }
            let data: Vec<_> = model.0.keys().filter(|(is_child, ..)| !is_child).collect();
            let summary = watches.summary();
            assert_eq!(summary.watches, data.len());
            let paths: BTreeSet<&str> = data.iter().map(|k| &*k.1).chain(others.to_vec()).collect();
            assert_eq!(summary.paths, paths.len());
            assert_eq!(summary.connections, listed.len());
            assert_eq!(watches.is_listed(watcher), listed.contains(&watcher));
            let own = || model.0.keys().filter(|k| k.2 == watcher);
            assert_eq!(watches.watch_count_of(watcher), own().count());
            let data_paths: Vec<&str> = own().filter(|k| !k.0).map(|k| &*k.1).collect();
            assert_eq!(paths_of(&watches, watcher), data_paths);
            assert_eq!(
                watches.sample_paths_of(watcher, 100).collect::<BTreeSet<_>>(),
                own().map(|k| &*k.1).collect()
            );
            let of_path = || model.0.iter().filter(|(k, _)| !k.0 && k.1 == path);
            let persistent: BTreeSet<u32> =
                of_path().filter(|(_, modes)| modes.contains(&1)).map(|(k, _)| k.2).collect();
            let (count, watchers) = watches.watchers_of(path, Table::Data, Mode::Persistent);
            assert_eq!((count, watchers.collect()), (persistent.len(), persistent));
            let (mut pairs, mut next) = (0, Some(0));
            while let Some(from) = next {
                next = watches.visit_paths(from, &mut 2, |_, watchers| pairs += watchers.len());
            }
            assert_eq!(pairs, data.len());

            // The console's reports cover both tables.
            let all_paths: BTreeSet<&str> =
                model.0.keys().map(|k| &*k.1).chain(others.to_vec()).collect();
            assert_eq!(watches.path_count(), all_paths.len());
            let all_pairs: BTreeSet<(&str, u32)> = model.0.keys().map(|k| (&*k.1, k.2)).collect();
            let watcher_count = all_pairs.iter().filter(|pair| pair.0 == path).count();
            assert_eq!(watches.watcher_counts(path).any, watcher_count);
            let mut visited = 0;
            let mut next = Some(0);
            while let Some(from) = next {
                next = watches.visit_all_paths(from, &mut 2, |_, count| visited += count);
            }
            assert_eq!(visited, all_pairs.len());
        }
        assert!(fired > 300 && removed > 50, "{fired} events, {removed} removals");
    }
}

#[test]
fn each_kind_of_watch_receives_its_events() {
    let created = |at: &str| (NodeCreated, at.to_string());
    let deleted = |at: &str| (NodeDeleted, at.to_string());
    let changed = |at: &str| (NodeDataChanged, at.to_string());
    let children = |at: &str| (NodeChildrenChanged, at.to_string());
    type Add = fn(&mut Watches);
    type Row = (&'static str, Add, [Vec<(EventType, String)>; 3]);
    let rows: [Row; 8] = [
        (
            "data",
            |w| {
                w.add("/p/c", 1, Mode::Standard, Table::Data);
            },
            [vec![created("/p/c")], vec![changed("/p/c")], vec![deleted("/p/c")]],
        ),
        (
            "child",
            |w| {
                w.add("/p/c", 1, Mode::Standard, Table::Child);
            },
            [vec![], vec![], vec![deleted("/p/c")]],
        ),
        (
            "child of parent",
            |w| {
                w.add("/p", 1, Mode::Standard, Table::Child);
            },
            [vec![children("/p")], vec![], vec![children("/p")]],
        ),
        (
            "both tables: deleted once",
            |w| {
                w.add("/p/c", 1, Mode::Standard, Table::Data);
                w.add("/p/c", 1, Mode::Standard, Table::Child);
            },
            [vec![created("/p/c")], vec![changed("/p/c")], vec![deleted("/p/c")]],
        ),
        (
            "persistent",
            |w| w.add_persistent("/p/c", 1, false),
            [vec![created("/p/c")], vec![changed("/p/c")], vec![deleted("/p/c")]],
        ),
        (
            "persistent on parent",
            |w| w.add_persistent("/p", 1, false),
            [vec![children("/p")], vec![], vec![children("/p")]],
        ),
        (
            "recursive at root: no children events",
            |w| w.add_persistent("/", 1, true),
            [vec![created("/p/c")], vec![changed("/p/c")], vec![deleted("/p/c")]],
        ),
        (
            "data of parent",
            |w| {
                w.add("/p", 1, Mode::Standard, Table::Data);
            },
            [vec![], vec![], vec![]],
        ),
    ];
    for (name, add, expected_events) in rows {
        for (kind, expected) in
            [NodeCreated, NodeDataChanged, NodeDeleted].into_iter().zip(expected_events)
        {
            let mut watches = Watches::new();
            add(&mut watches);
            let count = watches.watch_count();
            let events: Vec<_> = fire(&mut watches, kind, "/p/c")
                .into_iter()
                .map(|(kind, path, _)| (kind, path))
                .collect();
            assert_eq!(events, expected, "{name}, {kind:?}");
            let is_persistent = name.starts_with("persistent") || name.starts_with("recursive");
            if is_persistent || expected.is_empty() {
                assert_eq!(watches.watch_count(), count, "{name}, {kind:?}");
            } else if kind == NodeDeleted {
                assert!(watches.is_empty(), "{name}");
            }
        }
    }
}

#[test]
fn set_watches_reports_missed_events() {
    let mut tree = Tree::new(TreeOptions::default());
    let mut zxid = 0;
    let mut apply = |tree: &mut Tree, txn| {
        zxid += 1;
        tree.apply(
            &LoggedTxn { header: TxnHeader { zxid, ..TxnHeader::default() }, txn, digest: None },
            &mut NoopSink,
        );
    };
    let create = |path: &'static str| {
        Txn::Create(CreateTxn {
            path: Some(path.into()),
            parent_c_version: -1,
            ..CreateTxn::default()
        })
    };
    apply(&mut tree, create("/old"));
    apply(&mut tree, create("/set"));
    apply(&mut tree, create("/parent"));
    apply(&mut tree, create("/gone"));
    // The client has seen all changes up to here.
    let seen = Zxid(4);
    apply(
        &mut tree,
        Txn::SetData(SetDataTxn { path: Some("/set".into()), data: None, version: 1 }),
    );
    apply(&mut tree, create("/parent/new"));
    apply(&mut tree, Txn::Delete(DeleteTxn { path: Some("/gone".into()) }));
    let all: &[&str] = &["/old", "/set", "/parent", "/gone", "/never"];
    let paths = || Some(all.iter().map(|p| Some((*p).into())).collect());
    let none = || Some(vec![]);
    let request = |data, exist, child, persistent, recursive| SetWatches2 {
        relative_zxid: seen.0,
        data_watches: data,
        exist_watches: exist,
        child_watches: child,
        persistent_watches: persistent,
        persistent_recursive_watches: recursive,
    };
    type Row<'a> = (SetWatches2<'a>, &'a [(EventType, &'a str)], &'a [(&'a str, WatcherType)]);
    let rows: [Row<'_>; 4] = [
        (
            request(paths(), none(), none(), none(), none()),
            &[(NodeDataChanged, "/set"), (NodeDeleted, "/gone"), (NodeDeleted, "/never")],
            &[("/old", WatcherType::Data), ("/parent", WatcherType::Data)],
        ),
        (
            request(none(), paths(), none(), none(), none()),
            &[(NodeCreated, "/old"), (NodeCreated, "/set"), (NodeCreated, "/parent")],
            &[("/gone", WatcherType::Data), ("/never", WatcherType::Data)],
        ),
        (
            request(none(), none(), paths(), none(), None),
            &[(NodeChildrenChanged, "/parent"), (NodeDeleted, "/gone"), (NodeDeleted, "/never")],
            &[("/old", WatcherType::Children), ("/set", WatcherType::Children)],
        ),
        (
            request(
                none(),
                none(),
                none(),
                Some(vec![Some("/never".into())]),
                Some(vec![Some("/old".into())]),
            ),
            &[],
            &[("/never", WatcherType::Persistent), ("/old", WatcherType::PersistentRecursive)],
        ),
    ];
    for (request, expected, registered) in rows {
        let mut watches = Watches::new();
        let missed = watches.set_watches(&tree, &request, 5, seen);
        let expected: Vec<MissedEvent<'_>> =
            expected.iter().map(|(kind, path)| MissedEvent { kind: *kind, path }).collect();
        assert_eq!(missed, expected);
        for path in all {
            for kind in TYPES.into_iter().filter(|t| *t != WatcherType::Any) {
                assert_eq!(
                    watches.contains(path, 5, kind),
                    registered.contains(&(path, kind)),
                    "{path} {kind:?}"
                );
            }
        }
    }
}

#[test]
fn closing_connections_removes_their_watches() {
    let mut watches = Watches::new();
    for watcher in 0..3000 {
        for path in 0..20 {
            watches.add(&format!("/service/{path}"), watcher, Mode::Standard, Table::Data);
        }
    }
    assert_eq!(watches.watch_count(), 60_000);
    let events = fire(&mut watches, NodeDataChanged, "/service/7");
    assert_eq!(
        events,
        [(NodeDataChanged, "/service/7".to_string(), (0..3000).collect::<Vec<_>>())]
    );
    assert!(fire(&mut watches, NodeDataChanged, "/service/7").is_empty());
    assert_eq!((watches.watch_count(), watches.summary().paths), (57_000, 19));
    for watcher in 0..3000 {
        assert_eq!(paths_of(&watches, watcher).len(), 19);
        watches.close(watcher, 0);
    }
    assert!(watches.is_empty());
    assert_eq!((watches.summary().paths, watches.summary().connections), (0, 0));
}

/// Paths without a watch are occasionally removed from the watcher's own set.
#[test]
fn a_watcher_of_many_paths_keeps_its_active_watches() {
    let mut watches = Watches::new();
    for round in 0..500u32 {
        let one_shot = format!("/fleeting/{round}");
        watches.add(&one_shot, 1, Mode::Standard, Table::Data);
        watches.add(&format!("/standing/{round}"), 1, Mode::Standard, Table::Child);
        watches.add(&format!("/standing/{round}"), 1, Mode::Standard, Table::Data);
        watches.add(&one_shot, 2, Mode::Standard, Table::Data);
        assert_eq!(
            fire(&mut watches, NodeCreated, &one_shot),
            [(NodeCreated, one_shot.clone(), vec![1, 2])]
        );
        assert_eq!(paths_of(&watches, 1).len(), round as usize + 1);
        assert_eq!(paths_of(&watches, 2).len(), 0);
    }
    watches.close(2, 0);
    assert_eq!(watches.watch_count(), 1000);
    watches.close(1, 0);
    assert!(watches.is_empty());
    assert_eq!(watches.summary().paths, 0);
}

#[test]
fn many_watches_are_listed_and_removed_in_slices() {
    let mut watches = Watches::new();
    watches.join(Arc::default(), 0);
    let long = "x".repeat(6400);
    for number in 0..20_000 {
        let name = if number % 10 == 0 { &long } else { "" };
        watches.add(&format!("/{number}{name}"), 3, Mode::Standard, Table::Data);
    }
    assert_eq!((watches.summary().paths, watches.watch_count_of(3)), (20_000, 20_000));
    for by_path in [false, true] {
        let (mut seen, mut next) = (0, Some(0));
        while let Some(from) = next {
            let mut bytes = 0;
            let mut visit = |path: &str| (seen, bytes) = (seen + 1, bytes + path.len());
            next = match by_path {
                true => watches.visit_paths(from, &mut 500, |path, _| visit(path)),
                false => watches.visit_paths_of(3, from, &mut 500, visit),
            };
            assert!(bytes <= 500 * 64 + long.len(), "{bytes} bytes in one slice");
        }
        assert_eq!(seen, 20_000);
    }
    watches.mark_closed(3, 7);
    assert!(watches.is_closed(3, 7) && !watches.is_closed(3, 8));
    for left in (0..20).rev() {
        assert_eq!(watches.remove_batch(3, 1000), left == 0);
        assert_eq!((watches.watch_count(), watches.summary().paths), (left * 1000, left * 1000));
    }
}

#[test]
fn the_watch_index_returns_exactly_the_fronts_with_matching_watches() {
    let (index, acl) = (Arc::new(WatchIndex::default()), &acl::open());
    let mut rng = fastrand::Rng::with_seed(1);
    let mut fronts = [0, 1, 40, 63].map(|number| {
        let mut watches = Watches::new();
        watches.join(index.clone(), number);
        (number, watches)
    });
    let mut seen = BTreeSet::new();
    for _ in 0..20_000 {
        let path = ["/", "/a", "/a/b", "/a/b/c", "/a/d", "/e"][rng.usize(..6)];
        let (watches, watcher) = (&mut fronts[rng.usize(..4)].1, rng.u32(..2));
        match rng.u8(..7) {
            0 | 1 => _ = watches.add(path, watcher, MODES[rng.usize(..3)], Table::Data),
            2 => _ = watches.add(path, watcher, MODES[rng.usize(..2)], Table::Child),
            3 => _ = watches.remove(path, watcher, TYPES[rng.usize(..5)]),
            4 => _ = watches.remove_batch(watcher, 3),
            _ => {
                let change = match rng.u8(..3) {
                    0 => Change::Created { path, acl, parent_acl: acl },
                    1 => Change::Deleted { path, acl, parent_acl: acl },
                    _ => Change::DataChanged { path: path.trim_end_matches('/'), acl },
                };
                let (named, mut fired) = (index.fronts_for(&change), 0);
                for (number, watches) in &mut fronts {
                    watches.fire(&change, &mut |_| fired |= 1 << *number);
                }
                assert_eq!(named, fired, "{path}");
                seen.insert(named);
            }
        }
        let watching = fronts.iter().map(|(at, watches)| u64::from(!watches.is_empty()) << at);
        assert_eq!(index.watching_fronts(), watching.sum::<u64>());
    }
    assert_eq!(seen.len(), 16, "every set of fronts occurs");
}
