//! Checks a history by two independent methods.
//!
//! `check_zxid_order` trusts the zxids as the order of all events, and checks this order against
//! real time and every version and value that was read. `porcupine` ignores zxids: it searches for
//! any order of each register's requests that agrees with real time and the replies.
//!
//! In the linearizability workload, clients share four znodes, each checked independently. They set
//! data with and without a version, create sequential children, compete to delete the oldest, and
//! combine these in `multi`s. Porcupine checks all writes, and reads after `sync` unless ZooKeeper
//! can lead. The replay also checks plain reads and zxids.
//!
//! A write without a response may or may not have taken effect. To settle this, its client retries
//! a write to another znode, the fence, until that succeeds. A session's writes are ordered, so the
//! uncertain write must not take effect after the fence. Each client thus has at most one uncertain
//! write, which bounds Porcupine's search.
//!
//! Porcupine's memory grows with the square of a znode's history. It runs without a timeout, and
//! the test fails if it exits without a verdict.
//!
//! ZooKeeper followers, and the observers of one observer master, can reorder a session's writes,
//! which Porcupine also reports. On a violation, the test prints the end of the longest valid order
//! and the next requests. `compat-tests/src/checkers/consistency/tests.rs` proves that the
//! checks reject lost and duplicated writes, stale reads and partial `multi`s.

pub mod porcupine;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::loads::recorded_load::{Action, Event, History, Op, Outcome, Stat};

/// What a read after a sync must return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncGuarantee {
    /// Everything that was acknowledged before the read was sent.
    Linearizable,
    /// No more than a plain read, as in Java: a replaced leader that has not noticed it may answer.
    AsJava,
}

/// Describes every violation, up to 50.
pub fn find_violations(history: &History, syncs: SyncGuarantee) -> Vec<String> {
    let mut violations: Vec<String> =
        history.summaries.iter().flat_map(|summary| summary.violations.clone()).collect();
    for summary in &history.summaries {
        violations.extend(
            summary
                .expired
                .iter()
                .map(|session| format!("client {}: session {session:#x} expired", summary.client)),
        );
    }
    violations.extend(check_zxid_order(history, syncs));
    violations.extend(porcupine::check(history, syncs));
    violations.truncate(50);
    violations
}

/// An acknowledged write.
struct AppliedWrite<'a> {
    zxid: i64,
    version: i32,
    value: u64,
    event: &'a Event,
}

/// Checks that the order of zxids explains all replies.
pub fn check_zxid_order(history: &History, syncs: SyncGuarantee) -> Vec<String> {
    let mut violations = real_time(history);
    for register in 0..history.registers {
        violations.extend(register_by_zxid(history, register, syncs));
    }
    violations
}

/// Checks that no two writes share a zxid, and that a write has a higher zxid than those
/// acknowledged before it began.
fn real_time(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    let zxid_of = |event: &Event| match event.outcome {
        Outcome::Written { zxid, .. } | Outcome::Refused { zxid, .. } => Some(zxid),
        _ => None,
    };
    let mut seen = BTreeSet::new();
    let mut by_end: Vec<(Duration, i64)> = Vec::new();
    for event in &history.events {
        // A refused write is a transaction too, but Java answers some without one.
        if let Some(zxid) = zxid_of(event)
            && !matches!(event.outcome, Outcome::Refused { .. })
        {
            by_end.push((event.ended, zxid));
            if !seen.insert(zxid) {
                violations.push(format!("zxid {zxid:#x} was given to two writes: {event:?}"));
            }
        }
    }
    by_end.sort();
    let mut highest = 0;
    let mut ended = by_end.into_iter().peekable();
    // `events` is sorted by start time.
    for event in &history.events {
        while let Some((_, zxid)) = ended.next_if(|(end, _)| *end < event.started) {
            highest = highest.max(zxid);
        }
        if let Some(zxid) = zxid_of(event)
            && zxid < highest
        {
            violations
                .push(format!("zxid {highest:#x} was acknowledged before this began: {event:?}"));
        }
    }
    violations
}

/// Collects the acknowledged writes of a register by zxid, and the values whose writes got no
/// reply.
fn writes_of<'a>(
    history: &'a History,
    register: u32,
    violations: &mut Vec<String>,
) -> (Vec<AppliedWrite<'a>>, BTreeSet<u64>) {
    let mut effects = Vec::new();
    // Writes without a reply: each may have taken effect once.
    let mut unknown = BTreeSet::new();
    for event in history.of(register).filter(|event| event.action.sets_data()) {
        match (&event.action, &event.outcome) {
            (Action::Write { value, ops }, Outcome::Written { zxid, stat: Some(stat), .. }) => {
                let allowed = [None, Some(stat.version - 1)].map(|version| Op::SetData { version });
                if !ops.iter().any(|op| allowed.contains(op)) {
                    violations
                        .push(format!("a conditional write returned another version: {event:?}"));
                }
                effects.push(AppliedWrite {
                    zxid: *zxid,
                    version: stat.version,
                    value: *value,
                    event,
                });
            }
            (Action::Write { value, .. }, Outcome::Unknown) => {
                unknown.insert(*value);
            }
            _ => {}
        }
    }
    effects.sort_by_key(|effect| effect.zxid);
    (effects, unknown)
}

/// Checks the versions, values and reads of one register.
fn register_by_zxid(history: &History, register: u32, syncs: SyncGuarantee) -> Vec<String> {
    let mut violations = Vec::new();
    let (effects, unknown) = writes_of(history, register, &mut violations);
    // Each write increments the version, so a gap stands for writes without a reply.
    let mut version = 0;
    let mut unexplained = unknown.len() as i32;
    for effect in &effects {
        let between = effect.version - version - 1;
        unexplained -= between;
        if between < 0 || unexplained < 0 {
            violations.push(format!(
                "register {register}: unexplained change from version {version}: {:?}",
                effect.event
            ));
        }
        version = effect.version;
    }
    // Value and version of each zxid. A read must return them together.
    let mut values: BTreeMap<i64, (u64, i32)> =
        effects.iter().map(|effect| (effect.zxid, (effect.value, effect.version))).collect();
    let mut last_of_client: BTreeMap<usize, i64> = BTreeMap::new();
    // Zxids that clients have seen, by time.
    let mut observed: Vec<(Duration, i64)> =
        effects.iter().map(|effect| (effect.event.ended, effect.zxid)).collect();
    let mut reads = Vec::new();
    for event in history.of(register) {
        match (&event.action, &event.outcome) {
            (Action::Read { is_synced }, Outcome::Seen { value, stat }) => {
                let Stat { mzxid, version, .. } = stat;
                if *value == 0 {
                    if *version != 0 {
                        violations
                            .push(format!("the initial value has another version: {event:?}"));
                    }
                } else {
                    let known = values.entry(*mzxid).or_insert_with(|| {
                        if !unknown.contains(value) {
                            violations.push(format!("no write has this value and zxid: {event:?}"));
                        }
                        (*value, *version)
                    });
                    if *known != (*value, *version) {
                        violations.push(format!(
                            "value and version of {mzxid:#x} were {known:?}: {event:?}"
                        ));
                    }
                }
                let mzxid = if *value == 0 { 0 } else { *mzxid };
                let last = last_of_client.entry(event.client).or_insert(0);
                if mzxid < *last {
                    violations.push(format!(
                        "client {} had seen or written {last:#x}: {event:?}",
                        event.client
                    ));
                }
                *last = mzxid.max(*last);
                observed.push((event.ended, mzxid));
                if *is_synced && syncs == SyncGuarantee::Linearizable {
                    reads.push((event, mzxid));
                }
            }
            (_, Outcome::Written { zxid, stat: Some(_), .. }) => {
                last_of_client.insert(event.client, *zxid);
            }
            _ => {}
        }
    }
    observed.sort();
    let mut observed = observed.into_iter().peekable();
    let mut highest = 0;
    for (event, mzxid) in reads {
        while let Some((_, zxid)) = observed.next_if(|(at, _)| *at < event.started) {
            highest = highest.max(zxid);
        }
        if mzxid < highest {
            violations.push(format!(
                "{highest:#x} was seen before this read with a sync began: {event:?}"
            ));
        }
    }
    // A value with two zxids was written twice.
    let mut zxids: BTreeMap<u64, i64> = BTreeMap::new();
    for (zxid, (value, _)) in values {
        if let Some(other) = zxids.insert(value, zxid) {
            violations.push(format!(
                "register {register}: value {value} was written with {other:#x} and again with \
                 {zxid:#x}"
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests;
