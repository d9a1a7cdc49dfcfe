//! Searches and exports on directories that a model of a server has written. The model shares no
//! code with the search, and writes what a real server does only by chance: fuzzy snapshots, holes
//! and uncommitted tails. `compat-tests/tests/tools/history.rs` has the real servers.

mod edge_cases;
mod server;

use oxkeeper_history::{
    Bound, Budget, Data, Detail, Entry, Error, Event, History, Point, Query, Scope, Value,
};
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_testkit::{Rng, seed};
use server::Server;
use std::ops::ControlFlow;

fn query(scope: Scope, detail: Detail) -> Query {
    Query { scope, session: None, since: None, until: None, detail, with_clients: true }
}

fn search(history: &History<'_>, query: &Query) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut collect = |entry| {
        entries.push(entry);
        ControlFlow::Continue(())
    };
    history.search(query, &mut collect).unwrap();
    entries
}

fn events(entries: &[Entry]) -> impl Iterator<Item = &Event> {
    entries
        .iter()
        .filter_map(|entry| if let Entry::Event(event) = entry { Some(event) } else { None })
}

fn is_below(root: &str, path: &str) -> bool {
    root == "/" || path == root || path.starts_with(&format!("{root}/"))
}

/// Every state that the files have is exported as it was, and no other. Returns their number.
fn check_exports(server: &Server, history: &History<'_>, root: &str) -> usize {
    let mut count = 0;
    for (zxid, state) in &server.states {
        let wanted = state.iter().filter(|(path, _)| is_below(root, path));
        let wanted: Vec<_> = wanted.map(|(path, node)| (path.clone(), node.exported())).collect();
        match (history.export(root, Point::Zxid(*zxid)), server.has_state(*zxid)) {
            (Ok(export), true) => {
                assert_eq!((export.zxid, export.inconsistent_zxid), (*zxid, None));
                assert_eq!(Vec::from_iter(export.nodes), wanted, "{root} at {zxid}");
                count += 1;
            }
            (Err(Error::NoNode(..)), true) => assert_eq!(wanted, [], "{root} at {zxid}"),
            (Err(Error::NoSnapshot { .. } | Error::InGap(_)), false) => {}
            (found, has_state) => panic!("{root} at {zxid}, known: {has_state}: {found:?}"),
        }
    }
    count
}

/// Each logged change is listed with its old value and ACL. These may be unknown only where the
/// files do not have the state before it, and are never wrong.
fn check_changes(server: &Server, entries: &[Entry], root: &str, session: Option<SessionId>) {
    let matches_model = |found: &Option<Value>, wanted: &Option<Value>| match (found, wanted) {
        (Some(found), Some(wanted)) => {
            (found.data == Data::Unknown || found.data == wanted.data)
                && (found.acl.is_none() || found.acl == wanted.acl)
        }
        (found, _) => found.is_none(),
    };
    for (before, zxid) in server.states.keys().zip(server.states.keys().skip(1)) {
        let is_wanted = |change: &&server::Change| {
            is_below(root, &change.path) && session.is_none_or(|id| id == change.session)
        };
        let wanted = server.changes.get(zxid).into_iter().flatten().filter(is_wanted);
        let wanted: Vec<_> = wanted.filter(|_| server.is_logged(*zxid)).collect();
        let found = events(entries).filter(|event| event.zxid == *zxid && !event.path.is_empty());
        let found: Vec<_> = found.collect();
        if server.has_state(*before) {
            let found = found.iter().map(|e| (&e.path, e.action.name(), &e.before, &e.after));
            let wanted = wanted.iter().map(|c| (&c.path, c.name, &c.before, &c.after));
            assert_eq!(Vec::from_iter(found), Vec::from_iter(wanted), "at {zxid}");
        } else {
            for event in found {
                let fits = |change: &&server::Change| {
                    change.path == event.path
                        && matches_model(&event.before, &change.before)
                        && matches_model(&event.after, &change.after)
                };
                assert!(wanted.iter().any(fits), "{event:?}");
            }
        }
    }
}

/// There is a gap wherever a transaction between two logged ones is missing, and nowhere else.
fn check_gaps(server: &Server, entries: &[Entry]) {
    let gaps =
        entries.iter().filter_map(|e| if let Entry::Gap(gap) = e { Some(gap) } else { None });
    let gaps: Vec<_> =
        gaps.map(|gap| gap.after.next()..gap.before.unwrap_or(Zxid(i64::MAX))).collect();
    let since_first = server.states.keys().skip_while(|zxid| !server.is_logged(**zxid));
    for zxid in since_first {
        let is_in_gap = gaps.iter().any(|gap| gap.contains(zxid));
        assert_eq!(is_in_gap, !server.is_logged(*zxid), "{zxid} and {gaps:?}");
    }
    assert!(gaps.iter().all(|gap| server.states.range(gap.clone()).next().is_some()), "{gaps:?}");
}

fn pages(history: &History<'_>, mut query: Query) -> Vec<Entry> {
    let mut entries = Vec::new();
    loop {
        let page = history.latest(&query, 25).unwrap();
        assert!(page.entries.len() <= 25);
        entries.extend(page.entries);
        let Some(older) = page.older else { break };
        query.until = Some(Bound::Zxid(older));
    }
    entries.reverse();
    entries
}

fn check(server: &Server, random: &mut Rng) -> usize {
    let history = History::open(&server.source(), Budget::UNLIMITED).unwrap();
    let root = ["/", "/a", "/a/b", "/ab"][random.usize(..4)];
    let all = query(Scope::subtree(root), Detail::Differences);
    let entries = search(&history, &all);
    for entries in [&entries, &pages(&history, all.clone())] {
        check_changes(server, entries, root, None);
        check_gaps(server, entries);
    }
    let session = Some(SessionId(random.i64(1..=server.sessions)));
    let session_entries = search(&history, &Query { session, ..all.clone() });
    check_changes(server, &session_entries, root, session);

    // Without values the same events are found.
    let known = |entries: &[Entry]| -> Vec<_> {
        let follows_state = |event: &&Event| {
            let before = server.states.range(..event.zxid).next_back();
            before.is_some_and(|(zxid, _)| server.has_state(*zxid))
        };
        let events = events(entries).filter(follows_state);
        events.map(|event| (event.zxid, event.path.clone(), event.action.clone())).collect()
    };
    for (session, entries) in [(None, &entries), (session, &session_entries)] {
        let plain = Query { session, detail: Detail::Changes, ..all.clone() };
        assert_eq!(known(&search(&history, &plain)), known(entries));
    }
    check_exports(server, &history, root)
}

#[test]
fn searches_and_exports_match_a_model_server() {
    let mut exports = 0;
    for seed in seed()..seed() + if oxkeeper_testkit::is_soak() { 2000 } else { 12 } {
        println!("OXKEEPER_SEED={seed}");
        let (mut random, mut server) = (Rng::with_seed(seed), Server::new());
        for round in 1..=12 {
            (0..random.usize(1..12)).for_each(|_| server.write(&mut random));
            match random.usize(..12) {
                0..=2 => server.snapshot(&mut random, 0),
                3..=5 => server.snapshot(&mut random, 10),
                6 => server.elect(&mut random),
                7 => server.repeat_last_record(),
                8 | 9 => server.get_snapshot_from_leader(&mut random),
                10 => server.purge(),
                _ => server.restore(&mut random),
            }
            if round % 6 == 0 {
                exports += check(&server, &mut random);
            }
        }
    }
    assert!(exports > 200, "{exports} exports were compared");
}
