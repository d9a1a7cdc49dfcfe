//! Cases that the random runs do not reach: corruption, clock jumps, budgets, the session log, and
//! files that are deleted during a search.

use crate::server::{Server, Write};
use crate::{events, query, search};
use oxkeeper_history::{
    Action, Bound, Budget, Cause, Client, CloseReason, Detail, Entry, Error, Gap, History, Kind,
    Point, Query, Scope, SessionActivity, SessionLogEntry, Source,
};
use oxkeeper_proto::lineage::{EpochStarts, Milestone};
use oxkeeper_proto::{ErrorCode, SessionId, Zxid};
use oxkeeper_store::format::epoch_record::EpochRecord;
use oxkeeper_store::format::log::decode_log;
use oxkeeper_store::names;
use oxkeeper_testkit::Rng;
use std::cell::Cell;
use std::fs;

fn set(server: &mut Server, data: &[u8]) -> Zxid {
    server.commit(1, &[Write::Set("/".to_owned(), Some(data.to_vec()))], false)
}

/// Returns a server with the logs 1, 4 and 7, which set `/` three times each, at 1000 ms times the
/// zxid. A snapshot follows the first two.
fn three_logs(bytes: usize) -> Server {
    let mut server = Server::new();
    for number in 1..=9 {
        set(&mut server, &vec![number; bytes]);
        if matches!(number, 3 | 6) {
            server.snapshot(&mut Rng::with_seed(0), 0);
        }
    }
    server
}

fn open(server: &Server) -> History<'static> {
    History::open(&server.source(), Budget::UNLIMITED).unwrap()
}

fn root() -> Query {
    query(Scope::node("/"), Detail::Differences)
}

/// Returns the zxids of the events, and the gaps.
fn outline(entries: &[Entry]) -> (Vec<i64>, Vec<&Gap>) {
    let gaps =
        entries.iter().filter_map(|e| if let Entry::Gap(gap) = e { Some(gap) } else { None });
    (events(entries).map(|event| event.zxid.0).collect(), gaps.collect())
}

fn exported(server: &Server, point: Point) -> Result<i64, String> {
    open(server).export("/", point).map(|export| export.zxid.0).map_err(|error| error.to_string())
}

fn corrupt_file(server: &Server, prefix: &str, from_end: usize) {
    let entries = fs::read_dir(server.path("")).unwrap().map(|entry| entry.unwrap());
    let mut entries =
        entries.filter(|entry| entry.file_name().to_str().unwrap().starts_with(prefix));
    let path = entries.next().unwrap().path();
    let mut bytes = fs::read(&path).unwrap();
    let at = bytes.len() - from_end;
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_corrupt_log_is_a_gap_but_a_torn_tail_is_not() {
    let server = three_logs(10);
    corrupt_file(&server, "log.4", 80);
    let last = fs::read(server.path("log.7")).unwrap();
    fs::write(server.path("log.7"), &last[..last.len() - 20]).unwrap();
    let entries = search(&open(&server), &root());
    let (zxids, gaps) = outline(&entries);
    assert_eq!(zxids, [1, 2, 3, 4, 7, 8]);
    let [Gap { after: Zxid(4), before: Some(Zxid(7)), cause: Cause::Corrupt { log, .. }, .. }] =
        gaps[..]
    else {
        panic!("{gaps:?}");
    };
    assert_eq!(log, "log.4");
    for point in [Point::Zxid(Zxid(5)), Point::Time(4500)] {
        assert!(exported(&server, point).unwrap_err().contains("log.4 is corrupt"));
    }
    let points = [Point::Zxid(Zxid(4)), Point::Before(Zxid(7)), Point::End];
    assert_eq!(points.map(|point| exported(&server, point)), [Ok(4), Ok(6), Ok(8)]);
    let range = Query { since: Some(Bound::Time(7001)), ..root() };
    assert_eq!(outline(&search(&open(&server), &range)), (vec![8], vec![]));
}

#[test]
fn an_older_snapshot_is_used_if_the_newer_one_is_corrupt() {
    let server = three_logs(10);
    corrupt_file(&server, "snapshot.6", 30);
    assert_eq!(exported(&server, Point::Zxid(Zxid(8))), Ok(8));
    corrupt_file(&server, "snapshot.3", 30);
    corrupt_file(&server, "snapshot.0", 30);
    assert!(exported(&server, Point::End).unwrap_err().contains("snapshot.3"));
    assert_eq!(outline(&search(&open(&server), &root())).0.len(), 9);
}

#[test]
fn a_log_that_is_purged_during_a_search_is_a_gap() {
    let server = three_logs(10);
    let history = open(&server);
    fs::remove_file(server.path("log.4")).unwrap();
    let entries = search(&history, &root());
    let (zxids, gaps) = outline(&entries);
    assert_eq!((zxids, &gaps[0].cause), (vec![1, 2, 3, 7, 8, 9], &Cause::Purged("log.4".into())));
}

#[test]
fn logs_of_diverged_histories_are_reported_as_a_fork() {
    let (server, mut other) = (three_logs(10), Server::new());
    other.clock_ms = 100_000;
    (0..7).for_each(|_| _ = set(&mut other, b"other"));
    other.snapshot(&mut Rng::with_seed(0), 0);
    set(&mut other, b"other");
    fs::copy(other.path("log.8"), server.path("log.8")).unwrap();
    let entries = search(&open(&server), &root());
    let (zxids, gaps) = outline(&entries);
    assert_eq!((&zxids[7..], &gaps[0].cause), (&[8, 9, 8][..], &Cause::Fork("log.8".into())));
}

/// No snapshot and no zxid shows that the log of a whole epoch is gone.
#[test]
fn the_epoch_record_reveals_a_missing_epoch_and_the_committed_zxid() {
    let (mut server, mut epoch_starts) = (Server::new(), Vec::new());
    for _ in 0..3 {
        server.elect(&mut Rng::with_seed(0));
        server.roll();
        let zxid = set(&mut server, b"first");
        let log = fs::read(server.path(&names::log_name(zxid))).unwrap();
        epoch_starts.push(Milestone::of(zxid, decode_log(&log).0[0].payload));
    }
    let tail = set(&mut server, b"proposed");
    fs::remove_file(server.path(&names::log_name(epoch_starts[1].zxid))).unwrap();
    let (last_committed, committed) = (Some(epoch_starts[2]), epoch_starts[2].zxid);
    let record = EpochRecord {
        last_committed,
        epoch_starts: EpochStarts::new(epoch_starts),
        ..EpochRecord::default()
    };
    fs::write(server.path(names::EPOCH_RECORD), record.to_text()).unwrap();
    let history = open(&server);
    assert_eq!(outline(&search(&history, &root())).1[0].before, Some(committed));
    assert_eq!(
        [committed, tail].map(|zxid| history.files.is_committed(zxid, &|_| None)),
        [true, false]
    );
}

#[test]
fn an_export_point_selects_exactly_one_state_or_fails() {
    let mut server = three_logs(10);
    server.clock_ms = 6500;
    set(&mut server, b"at 7500");
    server.elect(&mut Rng::with_seed(0));
    server.clock_ms = 20_000;
    let first = set(&mut server, b"at 21000");
    server.clock_ms -= 1010;
    set(&mut server, b"at 20990");
    for (point, expected) in [
        (Point::Time(999), Err("before the history")),
        (Point::Time(1000), Ok(1)),
        (Point::Time(6999), Ok(6)),
        (Point::Time(8000), Err("both after zxid 0x8 and after zxid 0xa")),
        (Point::Time(15_000), Ok(10)),
        (Point::Time(20_995), Ok(first.0 + 1)),
        (Point::Before(first), Ok(10)),
        (Point::Zxid(Zxid(first.0 - 1)), Ok(10)),
        (Point::Before(Zxid(1)), Ok(0)),
        (Point::Before(Zxid(0)), Err("before the history")),
        (Point::Before(Zxid(11)), Err("no transaction 0xb: zxid 0xa is followed by")),
        (Point::Zxid(Zxid(11)), Err("no transaction 0xb")),
        (Point::Zxid(Zxid::new(9, 0)), Err("the last zxid is")),
        (Point::Zxid(Zxid(i64::MAX)), Err("the last zxid is")),
    ] {
        match (exported(&server, point), expected) {
            (Ok(zxid), Ok(expected)) => assert_eq!(zxid, expected, "{point:?}"),
            (Err(error), Err(cause)) => assert!(error.contains(cause), "{point:?}: {error}"),
            (found, _) => panic!("{point:?}: {found:?}"),
        }
    }
    let range = Query { since: Some(Bound::Time(7000)), until: Some(Bound::Time(8000)), ..root() };
    assert_eq!(outline(&search(&open(&server), &range)).0, [7, 8, 10]);
}

#[test]
fn a_search_that_exceeds_its_budget_continues_on_the_next_page() {
    let server = three_logs(500_000);
    let left = Cell::new(0);
    let proceed = || left.replace(left.get() - 1) > 0;
    let within = |memory_bytes, calls, until: i64| {
        left.set(calls);
        let history = History::open(&server.source(), Budget { memory_bytes, proceed: &proceed });
        let query = Query { until: Some(Bound::Zxid(Zxid(until))), ..root() };
        let page = history.unwrap().latest(&query, 100)?;
        Ok::<_, Error>((outline(&page.entries).0, page.older.map(|zxid| zxid.0)))
    };
    assert_eq!(within(1 << 30, 100, 8).unwrap(), (vec![8, 7, 6, 5, 4, 3, 2, 1], None));
    assert!(matches!(within(1 << 30, 0, 9), Err(Error::Stopped)));
    assert_eq!(within(1 << 30, 3, 9).unwrap(), (vec![9, 8, 7], Some(6)));
    assert_eq!(within(5 << 20, 100, 9).unwrap(), (vec![9, 8], Some(7)));
    assert!(matches!(within(1 << 20, 100, 9), Err(Error::TooLarge)));
}

#[test]
fn a_history_that_a_restore_has_set_aside_can_be_read() {
    let mut server = three_logs(10);
    server.restore(&mut Rng::with_seed(1));
    let aside = open(&server).aside_labels().next();
    let history = History::open(&Source { aside, ..server.source() }, Budget::UNLIMITED).unwrap();
    assert_eq!(outline(&search(&history, &root())), ((1..=9).collect(), vec![]));
    assert_eq!(history.export("/", Point::End).unwrap().zxid, Zxid(9));
}

#[test]
fn a_lost_log_is_not_offered_as_a_history() {
    let server = three_logs(10);
    std::fs::write(server.path("oxkeeper.aside.log.1.lost-3"), "").unwrap();
    assert_eq!(open(&server).aside_labels().count(), 0);
}

#[test]
fn a_session_search_lists_connections_failed_writes_and_the_close() {
    let (mut server, session) = (Server::new(), SessionId(1));
    let ephemeral = Write::Create("/e".to_owned(), None, 0, Kind::Ephemeral(session));
    server.commit(1, &[ephemeral], false);
    server.commit(1, &[Write::Delete("/e".to_owned())], true);
    server.replace_session(0, false);
    server.replace_session(7, true);
    let session_events = |server: &Server, session, with_clients| -> Vec<_> {
        let all = query(Scope::subtree("/"), Detail::Changes);
        let query = Query { session: Some(SessionId(session)), with_clients, ..all };
        let line = |entry| match entry {
            Entry::Event(event) => Ok((event.action, event.client.map(|c| c.address.port()))),
            other => Err(Box::new(other)),
        };
        search(&open(server), &query).into_iter().map(line).collect()
    };
    let actions = |ending: CloseReason| {
        let (create, refused) = (Kind::Ephemeral(session), ErrorCode::NO_NODE);
        let gone = Action::DeleteWithSession(ending.clone());
        [Action::Create(create), Action::Refused(refused), gone, Action::End(ending)]
    };
    let without_notes = actions(CloseReason::Expired).map(|action| Ok((action, None)));
    assert_eq!(session_events(&server, 1, true), without_notes);
    assert_eq!(session_events(&server, 2, true), [Ok((Action::End(CloseReason::Closed), None))]);

    let client = |port| Client { address: ([10, 0, 0, 7], port).into(), identities: Vec::new() };
    let notes = [
        (900, SessionActivity::Connected(client(1))),
        (1500, SessionActivity::Connected(client(2))),
        (2900, SessionActivity::Ended { by: "digest:root".to_owned() }),
    ]
    .map(|(time_ms, activity)| SessionLogEntry { session, time_ms, activity });
    let mut file = Vec::new();
    for note in &notes {
        note.encode(&mut file);
    }
    fs::write(server.path(names::SESSIONS), file).unwrap();
    let [create, refused, gone, end] = actions(CloseReason::Operator("digest:root".to_owned()));
    let [first, second, _] = notes.map(|note| Err(Box::new(Entry::SessionLogEntry(note))));
    let later = [refused, gone, end].map(|action| Ok((action, Some(2))));
    let expected = [first, Ok((create, Some(1))), second].into_iter().chain(later);
    assert_eq!(session_events(&server, 1, true), Vec::from_iter(expected));
    assert_eq!(session_events(&server, 1, false), without_notes);

    // Only the member that received `endsession` has a note.
    server.replace_session(i32::MIN + 1, true);
    let unattributed = Action::End(CloseReason::ClosedAfterResume);
    assert_eq!(session_events(&server, 3, true).pop(), Some(Ok((unattributed, None))));
}
