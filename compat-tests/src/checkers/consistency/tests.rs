//! Shows which histories Porcupine and the check of zxids accept and reject.

use std::ops::Range;
use std::time::Duration;

use super::{SyncGuarantee, check_zxid_order, find_violations};
use crate::checkers::consistency::porcupine;
use crate::loads::recorded_load::{
    Action, BAD_VERSION, Event, History, LoadOptions, NO_NODE, Op, Outcome, RecordedLoad, Stat,
    lost_writes_on_server,
};
use crate::servers::ensemble::{Ensemble, Plan, server_under_test};

const SET: Op = Op::SetData { version: None };
const DELETE: Op = Op::Delete { sequence: 0 };
const MULTI: &[Op] = &[Op::Create, SET];

fn event(time: Range<u64>, action: Action, outcome: Outcome) -> Event {
    let started = Duration::from_millis(time.start);
    let ended = Duration::from_millis(time.end);
    Event { client: time.start as usize, register: 0, started, ended, action, outcome }
}

/// In these histories a write's value is also its zxid.
fn stat(value: u64, version: i32, children: i32) -> Stat {
    Stat { mzxid: value as i64, version, cversion: children, num_children: children }
}

fn write(time: Range<u64>, value: u64, ops: &[Op], outcome: Outcome) -> Event {
    event(time, Action::Write { value, ops: ops.to_vec() }, outcome)
}

fn written(value: u64, stat: Option<Stat>, sequence: Option<i32>) -> Outcome {
    Outcome::Written { zxid: value as i64, stat, sequence }
}

fn set(time: Range<u64>, value: u64, version: i32) -> Event {
    write(time, value, &[SET], written(value, Some(stat(value, version, 0)), None))
}

fn create(time: Range<u64>, value: u64, sequence: i32) -> Event {
    write(time, value, &[Op::Create], written(value, None, Some(sequence)))
}

fn delete(time: Range<u64>, value: u64) -> Event {
    write(time, value, &[DELETE], written(value, None, None))
}

fn unknown(time: Range<u64>, value: u64, ops: &[Op]) -> Event {
    write(time, value, ops, Outcome::Unknown)
}

fn refused(time: Range<u64>, value: u64, ops: &[Op], error: i32) -> Event {
    write(time, value, ops, Outcome::Refused { zxid: value as i64, error })
}

fn read(time: Range<u64>, value: u64, version: i32, children: i32) -> Event {
    let stat = stat(value, version, children);
    event(time, Action::Read { is_synced: true }, Outcome::Seen { value, stat })
}

fn history(before: &[Event], last: Event) -> History {
    History { events: [before, &[last]].concat(), registers: 1, ..History::default() }
}

/// A name, the start of a history, a valid last event, and an invalid one.
type Case<'a> = (&'a str, &'a [Event], Event, Event);
type Checker = fn(&History, SyncGuarantee) -> Vec<String>;

fn assert_detected(checkers: &[Checker], cases: &[Case]) {
    for (name, before, valid, invalid) in cases {
        let wrong = find_violations(&history(before, valid.clone()), SyncGuarantee::Linearizable);
        assert!(wrong.is_empty(), "{name}: {wrong:?}");
        for (index, check) in checkers.iter().enumerate() {
            let wrong = check(&history(before, invalid.clone()), SyncGuarantee::Linearizable);
            assert!(!wrong.is_empty(), "checker {index} accepts: {name}");
        }
    }
}

#[test]
fn both_checkers_reject_lost_writes_and_stale_reads() {
    let one = &[set(0..1, 1, 1)];
    let overlapping = &[set(0..9, 2, 2), set(1..9, 1, 1), read(2..3, 2, 2, 0)];
    let set_if = |version| {
        let ops = [Op::SetData { version: Some(version) }];
        write(2..3, 2, &ops, set(2..3, 2, 2).outcome)
    };
    let cases: &[Case] = &[
        ("lost write", one, set(2..3, 2, 2), set(2..3, 2, 1)),
        ("doubled write", one, set(2..3, 2, 2), set(2..3, 2, 3)),
        ("doubled unknown write", &[unknown(0..1, 1, &[SET])], set(2..3, 2, 2), set(2..3, 2, 3)),
        ("ignored condition", one, set_if(1), set_if(0)),
        ("stale read after sync", one, read(2..3, 1, 1, 0), read(2..3, 0, 0, 0)),
        ("invented value", one, read(2..3, 1, 1, 0), read(2..3, 7, 1, 0)),
        ("reads go backwards", overlapping, read(4..5, 2, 2, 0), read(4..5, 1, 1, 0)),
    ];
    assert_detected(&[porcupine::check, check_zxid_order], cases);
}

#[test]
fn porcupine_rejects_wrong_creates_deletes_and_multis() {
    let created = &[create(0..1, 1, 0)];
    let deleted = &[create(0..1, 1, 0), delete(2..9, 2)];
    let no_node = || refused(4..5, 3, &[DELETE], NO_NODE);
    let multi = &[write(0..9, 1, MULTI, written(1, Some(stat(1, 1, 1)), Some(0)))];
    let undecided = &[unknown(0..1, 1, MULTI)];
    let failed = &[refused(0..1, 1, &[Op::Create, Op::SetData { version: Some(7) }], BAD_VERSION)];
    let cases: &[Case] = &[
        ("repeated sequence number", created, create(2..3, 2, 1), create(2..3, 2, 0)),
        ("skipped sequence number", created, create(2..3, 2, 1), create(2..3, 2, 2)),
        ("lost create", created, delete(4..5, 3), no_node()),
        ("delete without a create", &[], no_node(), delete(4..5, 3)),
        ("two deletes succeed", deleted, no_node(), delete(4..5, 3)),
        ("lost delete", deleted, read(3..4, 0, 0, 1), read(10..11, 0, 0, 1)),
        ("multi seen halfway", multi, read(2..3, 1, 1, 1), read(2..3, 0, 0, 1)),
        ("first half of a multi", undecided, read(2..3, 0, 0, 0), read(2..3, 0, 0, 1)),
        ("second half of a multi", undecided, read(2..3, 1, 1, 1), read(2..3, 1, 1, 0)),
        ("multi not rolled back", failed, create(2..3, 2, 0), create(2..3, 2, 1)),
    ];
    assert_detected(&[porcupine::check], cases);
}

#[test]
fn an_unacknowledged_write_cannot_apply_after_a_later_write() {
    for (fence, violations) in [(1, 1), (5, 0), (u64::MAX, 0)] {
        let late = history(&[unknown(0..fence, 2, &[SET]), set(2..3, 1, 1)], read(6..7, 2, 2, 0));
        assert_eq!(
            find_violations(&late, SyncGuarantee::Linearizable).len(),
            violations,
            "{fence}"
        );
    }
}

#[test]
fn a_read_may_be_stale_without_a_sync_or_on_java() {
    for (is_synced, syncs) in [(false, SyncGuarantee::Linearizable), (true, SyncGuarantee::AsJava)]
    {
        let stale = Event { action: Action::Read { is_synced }, ..read(2..3, 0, 0, 0) };
        assert_eq!(find_violations(&history(&[set(0..1, 1, 1)], stale), syncs), [""; 0]);
    }
}

#[test]
fn only_the_zxid_checker_detects_wrong_zxids() {
    let one = &[set(0..1, 5, 1)];
    let stale =
        |client| Event { client, action: Action::Read { is_synced: false }, ..read(2..3, 0, 0, 0) };
    let cases: &[Case] = &[
        ("zxids contradict real time", one, create(2..3, 6, 0), create(2..3, 4, 0)),
        ("repeated zxid", one, create(0..3, 6, 0), create(0..3, 5, 0)),
        ("a client misses its own write", one, stale(1), stale(0)),
    ];
    assert_detected(&[check_zxid_order], cases);
}

/// To reject the last write, Porcupine must exhaust every order of all that precedes it.
#[test]
fn porcupine_finishes_despite_many_unacknowledged_writes() {
    let mut events = Vec::new();
    let mut version = 0;
    for outage in 0..50 {
        let at = outage * 10;
        let kinds = [&[SET], &[SET], &[SET], &[Op::Create], &[DELETE], MULTI];
        events.extend((at + 1..).zip(kinds).map(|(value, ops)| unknown(at..at + 5, value, ops)));
        version += 1 + outage as i32 % 4;
        events.push(set(at + 6..at + 7, at + 7, version));
    }
    let last = |version| set(500..501, 500, version);
    let case = ("lost write", &events[..], last(version + 1), last(version));
    assert_detected(&[porcupine::check], &[case]);
}

#[test]
fn a_lost_write_is_found_in_a_recorded_history() {
    let mut ensemble =
        Ensemble::new("recorded history", &Plan::new(&[server_under_test(); 3], &[]));
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &LoadOptions::default());
    load.wait_for(500, "all members serve");
    let recorded = load.end();
    assert_eq!(find_violations(&recorded, SyncGuarantee::AsJava), [""; 0]);
    assert_eq!(lost_writes_on_server(ensemble.address(0), &recorded), [""; 0]);
    let kinds: [fn(&[Op]) -> bool; 4] = [
        |ops| ops == [SET],
        |ops| ops == [Op::Create],
        |ops| matches!(ops, [Op::Delete { .. }]),
        |ops| ops.len() > 1,
    ];
    for is_kind in kinds {
        let found = recorded.events.iter().position(|event| {
            is_kind(event.action.ops()) && matches!(event.outcome, Outcome::Written { .. })
        });
        let at = found.expect("the load has an acknowledged write of each kind");
        // One more write is acknowledged, of which the servers have no trace.
        let mut history = recorded.clone();
        history.events.insert(at, recorded.events[at].clone());
        let wrong = porcupine::check(&history, SyncGuarantee::AsJava);
        let line = format!("remaining: {:?}", recorded.events[at]);
        assert!(matches!(&wrong[..], [report] if report.contains(&line)), "{wrong:?}");
    }
    // No later request reveals the loss of a last write, but the tree does.
    let mut history = recorded;
    history.events.push(create(0..1, 1, i32::MAX));
    assert_eq!(lost_writes_on_server(ensemble.address(0), &history).len(), 1);
}
