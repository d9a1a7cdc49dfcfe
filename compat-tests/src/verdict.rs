//! Checks a history by two independent methods.
//!
//! `by_zxid` trusts the zxids as the order of all events, and checks this order against real time
//! and every version and value that was read. `linearizable` ignores zxids: it searches (the
//! algorithm of Wing and Gong, with Lowe's cache of states) for any order of each register's
//! requests that agrees with real time and the replies.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use crate::chronicle::{Action, Event, History, Outcome};

/// What a read after a sync must return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syncs {
    /// Everything that was acknowledged before the read was sent.
    Linearizable,
    /// No more than a plain read, as in Java: a replaced leader that has not noticed it may answer.
    AsJava,
}

/// Describes every violation, up to 50.
pub fn find_violations(history: &History, syncs: Syncs) -> Vec<String> {
    let mut wrong: Vec<String> =
        history.summaries.iter().flat_map(|summary| summary.violations.clone()).collect();
    for summary in &history.summaries {
        wrong.extend(
            summary
                .expired
                .iter()
                .map(|session| format!("client {}: session {session:#x} expired", summary.client)),
        );
    }
    wrong.extend(by_zxid(history, syncs));
    wrong.extend(linearizable(history, syncs));
    wrong.truncate(50);
    wrong
}

/// An acknowledged write.
struct Effect<'a> {
    zxid: i64,
    version: i32,
    value: u64,
    event: &'a Event,
}

/// Checks that the order of zxids explains all replies.
pub fn by_zxid(history: &History, syncs: Syncs) -> Vec<String> {
    let mut wrong = real_time(history);
    for register in 0..history.registers {
        wrong.extend(register_by_zxid(history, register, syncs));
    }
    wrong
}

/// Checks that no two writes share a zxid, and that a write has a higher zxid than those
/// acknowledged before it began.
fn real_time(history: &History) -> Vec<String> {
    let mut wrong = Vec::new();
    let zxid_of = |event: &Event| match event.outcome {
        Outcome::Written { zxid, .. } | Outcome::Created { zxid } | Outcome::Refused { zxid } => {
            Some(zxid)
        }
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
                wrong.push(format!("zxid {zxid:#x} was given to two writes: {event:?}"));
            }
        }
    }
    by_end.sort();
    let mut highest = 0;
    let mut ended = by_end.into_iter().peekable();
    // `events` is sorted by start time.
    for event in &history.events {
        while let Some((_, zxid)) = ended.next_if(|(end, _)| *end < event.begun) {
            highest = highest.max(zxid);
        }
        if let Some(zxid) = zxid_of(event)
            && zxid < highest
        {
            wrong.push(format!("zxid {highest:#x} was acknowledged before this began: {event:?}"));
        }
    }
    wrong
}

/// Collects the acknowledged writes of a register by zxid, and the values whose writes got no
/// reply.
fn writes_of<'a>(
    history: &'a History,
    register: u32,
    wrong: &mut Vec<String>,
) -> (Vec<Effect<'a>>, BTreeSet<u64>) {
    let mut effects = Vec::new();
    // Writes without a reply: each may have taken effect once.
    let mut unknown = BTreeSet::new();
    for event in &history.events {
        match (&event.action, &event.outcome) {
            (Action::Write { register: at, value, version }, outcome) if *at == register => {
                match outcome {
                    Outcome::Written { zxid, version: written } => {
                        if version.is_some_and(|version| version + 1 != *written) {
                            wrong.push(format!(
                                "a conditional write returned another version: {event:?}"
                            ));
                        }
                        effects.push(Effect {
                            zxid: *zxid,
                            version: *written,
                            value: *value,
                            event,
                        });
                    }
                    Outcome::Unknown => {
                        unknown.insert(*value);
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }
    effects.sort_by_key(|effect| effect.zxid);
    (effects, unknown)
}

/// Checks the versions, values and reads of one register.
fn register_by_zxid(history: &History, register: u32, syncs: Syncs) -> Vec<String> {
    let mut wrong = Vec::new();
    let (effects, unknown) = writes_of(history, register, &mut wrong);
    // Each write increments the version, so a gap stands for writes without a reply.
    let (mut version, mut unexplained) = (0, unknown.len() as i32);
    for effect in &effects {
        let between = effect.version - version - 1;
        unexplained -= between;
        if between < 0 || unexplained < 0 {
            wrong.push(format!(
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
    let mut shown: Vec<(Duration, i64)> =
        effects.iter().map(|effect| (effect.event.ended, effect.zxid)).collect();
    let mut reads = Vec::new();
    for event in &history.events {
        match (&event.action, &event.outcome) {
            (Action::Read { register: at, is_synced }, Outcome::Seen { value, mzxid, version })
                if *at == register =>
            {
                if *value == 0 {
                    if *version != 0 {
                        wrong.push(format!("the initial value has another version: {event:?}"));
                    }
                } else {
                    let known = values.entry(*mzxid).or_insert_with(|| {
                        if !unknown.contains(value) {
                            wrong.push(format!("no write has this value and zxid: {event:?}"));
                        }
                        (*value, *version)
                    });
                    if *known != (*value, *version) {
                        wrong.push(format!(
                            "value and version of {mzxid:#x} were {known:?}: {event:?}"
                        ));
                    }
                }
                let mzxid = if *value == 0 { 0 } else { *mzxid };
                let last = last_of_client.entry(event.client).or_insert(0);
                if mzxid < *last {
                    wrong.push(format!(
                        "client {} had seen or written {last:#x}: {event:?}",
                        event.client
                    ));
                }
                *last = mzxid.max(*last);
                shown.push((event.ended, mzxid));
                if *is_synced && syncs == Syncs::Linearizable {
                    reads.push((event, mzxid));
                }
            }
            (Action::Write { register: at, .. }, Outcome::Written { zxid, .. })
                if *at == register =>
            {
                last_of_client.insert(event.client, *zxid);
            }
            _ => {}
        }
    }
    shown.sort();
    let mut shown = shown.into_iter().peekable();
    let mut highest = 0;
    for (event, mzxid) in reads {
        while let Some((_, zxid)) = shown.next_if(|(at, _)| *at < event.begun) {
            highest = highest.max(zxid);
        }
        if mzxid < highest {
            wrong.push(format!(
                "{highest:#x} was seen before this read with a sync began: {event:?}"
            ));
        }
    }
    // A value with two zxids was written twice.
    let mut zxids: BTreeMap<u64, i64> = BTreeMap::new();
    for (zxid, (value, _)) in values {
        if let Some(other) = zxids.insert(value, zxid) {
            wrong.push(format!(
                "register {register}: value {value} was written with {other:#x} and again with \
                 {zxid:#x}"
            ));
        }
    }
    wrong
}

/// A request on one register, for the search.
#[derive(Clone, Copy, Debug)]
struct Step {
    begun: Duration,
    /// `Duration::MAX` if there was no reply.
    ended: Duration,
    kind: Kind,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// `acknowledged` is the version in the reply, `expected` the condition.
    Write {
        value: u64,
        acknowledged: Option<i32>,
        expected: Option<i32>,
    },
    Refused {
        expected: i32,
    },
    Read {
        value: u64,
        version: i32,
    },
}

/// A register: its value and version.
type State = (u64, i32);

fn apply(state: State, kind: Kind) -> Option<State> {
    match kind {
        Kind::Write { value, acknowledged, expected } => {
            let next = (value, state.1 + 1);
            let is_allowed = expected.is_none_or(|expected| expected == state.1)
                && acknowledged.is_none_or(|version| version == next.1);
            is_allowed.then_some(next)
        }
        Kind::Refused { expected } => (expected != state.1).then_some(state),
        Kind::Read { value, version } => (state == (value, version)).then_some(state),
    }
}

/// Checks that some order of each register's requests explains all replies.
pub fn linearizable(history: &History, syncs: Syncs) -> Vec<String> {
    let mut wrong = Vec::new();
    for register in 0..history.registers {
        let steps: Vec<Step> =
            history.events.iter().filter_map(|event| step_of(event, register, syncs)).collect();
        if let Err(stuck) = search(&steps) {
            wrong.push(format!(
                "register {register} is not linearizable: no order of its {} requests gets past \
                 {stuck}",
                steps.len()
            ));
        }
    }
    wrong
}

fn step_of(event: &Event, register: u32, syncs: Syncs) -> Option<Step> {
    let answered = |kind| Some(Step { begun: event.begun, ended: event.ended, kind });
    match (&event.action, &event.outcome) {
        (Action::Write { register: at, value, version: expected }, outcome) if *at == register => {
            match outcome {
                Outcome::Written { version, .. } => answered(Kind::Write {
                    value: *value,
                    acknowledged: Some(*version),
                    expected: *expected,
                }),
                Outcome::Refused { .. } => answered(Kind::Refused { expected: (*expected)? }),
                Outcome::Unknown => {
                    let kind =
                        Kind::Write { value: *value, acknowledged: None, expected: *expected };
                    Some(Step { begun: event.begun, ended: Duration::MAX, kind })
                }
                _ => None,
            }
        }
        (Action::Read { register: at, is_synced: true }, Outcome::Seen { value, version, .. })
            if *at == register && syncs == Syncs::Linearizable =>
        {
            answered(Kind::Read { value: *value, version: *version })
        }
        _ => None,
    }
}

/// A state of the search: the requests applied so far, and the register after them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Position {
    /// All answered requests before this one are applied.
    low: usize,
    /// Applied requests after `low`, ascending. There are few, since they must overlap.
    ahead: Vec<usize>,
    /// Applied requests without a reply, ascending. The others may never have taken effect.
    unanswered: Vec<usize>,
    state: State,
}

/// Searches depth first. The next request may be any that began before the first remaining reply;
/// states that led nowhere are cached.
fn search(steps: &[Step]) -> Result<(), String> {
    let (mut unanswered, mut answered): (Vec<Step>, Vec<Step>) =
        steps.iter().partition(|step| step.ended == Duration::MAX);
    answered.sort_by_key(|step| step.begun);
    unanswered.sort_by_key(|step| step.begun);
    // A read shows the version of a write without a reply.
    for step in &mut unanswered {
        if let Kind::Write { value, acknowledged, .. } = &mut step.kind {
            *acknowledged = answered.iter().find_map(|other| match other.kind {
                Kind::Read { value: seen, version } if seen == *value => Some(version),
                _ => None,
            });
        }
    }
    let mut position =
        Position { low: 0, ahead: Vec::new(), unanswered: Vec::new(), state: (0, 0) };
    let mut tried: HashSet<Position> = HashSet::new();
    // States to return to, each with the first candidate to try there.
    let mut way: Vec<(Position, usize)> = Vec::new();
    let mut from = 0;
    let mut furthest = (0, String::from("the beginning"));
    while position.low < answered.len() {
        match next_position(&answered, &unanswered, &position, from, &mut tried) {
            Some((candidate, next)) => {
                way.push((std::mem::replace(&mut position, next), candidate + 1));
                from = 0;
                if position.low > furthest.0 {
                    furthest = (
                        position.low,
                        format!("{:?}, state {:?}", answered[position.low - 1], position.state),
                    );
                }
            }
            None => (position, from) = way.pop().ok_or(furthest.1.clone())?,
        }
    }
    Ok(())
}

/// Finds the first candidate from `from` on that leads to a new state. Answered requests are
/// numbered first, then the others.
fn next_position(
    answered: &[Step],
    unanswered: &[Step],
    position: &Position,
    from: usize,
    tried: &mut HashSet<Position>,
) -> Option<(usize, Position)> {
    // A request that began after this time follows the one that ended then.
    let mut horizon = Duration::MAX;
    let mut candidates = Vec::new();
    for (at, step) in answered.iter().enumerate().skip(position.low) {
        if step.begun > horizon {
            break;
        }
        if position.ahead.binary_search(&at).is_err() {
            horizon = horizon.min(step.ended);
            candidates.push(at);
        }
    }
    candidates.retain(|at| answered[*at].begun <= horizon);
    let others = unanswered.iter().enumerate().take_while(|(_, step)| step.begun <= horizon);
    let others = others.filter(|(at, _)| position.unanswered.binary_search(at).is_err());
    candidates.extend(others.map(|(at, _)| answered.len() + at));
    for candidate in candidates.into_iter().filter(|candidate| *candidate >= from) {
        let is_answered = candidate < answered.len();
        let kind = if is_answered {
            answered[candidate].kind
        } else {
            unanswered[candidate - answered.len()].kind
        };
        let Some(state) = apply(position.state, kind) else { continue };
        let mut next = Position { state, ..position.clone() };
        let (set, member) = if is_answered {
            (&mut next.ahead, candidate)
        } else {
            (&mut next.unanswered, candidate - answered.len())
        };
        let place = set.binary_search(&member).unwrap_err();
        set.insert(place, member);
        while next.ahead.first() == Some(&next.low) {
            next.ahead.remove(0);
            next.low += 1;
        }
        if tried.insert(next.clone()) {
            return Some((candidate, next));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Syncs, by_zxid, linearizable};
    use crate::chronicle::{Action, Event, History, Outcome};

    fn event(client: usize, begun: u64, ended: u64, action: Action, outcome: Outcome) -> Event {
        Event {
            client,
            begun: Duration::from_millis(begun),
            ended: Duration::from_millis(ended),
            action,
            outcome,
        }
    }

    fn write(client: usize, begun: u64, ended: u64, value: u64, zxid: i64, version: i32) -> Event {
        event(
            client,
            begun,
            ended,
            Action::Write { register: 0, value, version: None },
            Outcome::Written { zxid, version },
        )
    }

    fn lost(client: usize, begun: u64, ended: u64, value: u64) -> Event {
        event(
            client,
            begun,
            ended,
            Action::Write { register: 0, value, version: None },
            Outcome::Unknown,
        )
    }

    fn read(client: usize, begun: u64, ended: u64, value: u64, mzxid: i64, version: i32) -> Event {
        event(
            client,
            begun,
            ended,
            Action::Read { register: 0, is_synced: true },
            Outcome::Seen { value, mzxid, version },
        )
    }

    /// Whether the history passes each of the two methods.
    fn verdicts(events: Vec<Event>) -> (bool, bool) {
        let mut history = History { events, summaries: Vec::new(), registers: 1 };
        history.events.sort_by_key(|event| event.begun);
        (
            by_zxid(&history, Syncs::Linearizable).is_empty(),
            linearizable(&history, Syncs::Linearizable).is_empty(),
        )
    }

    #[test]
    fn valid_histories_pass_both() {
        assert_eq!(verdicts(vec![]), (true, true));
        let overlapping = vec![
            write(0, 0, 10, 1, 5, 2),
            write(1, 0, 10, 2, 4, 1),
            read(2, 5, 12, 2, 4, 1),
            read(2, 13, 14, 1, 5, 2),
        ];
        assert_eq!(verdicts(overlapping), (true, true));
        // A write without a reply takes effect late, another never does.
        let unknown = vec![
            lost(0, 0, 3, 1),
            lost(1, 0, 3, 2),
            write(2, 5, 6, 3, 4, 1),
            read(2, 7, 8, 1, 9, 2),
            write(2, 9, 10, 4, 11, 3),
        ];
        assert_eq!(verdicts(unknown), (true, true));
        // A write takes effect unread; the next version shows it.
        assert_eq!(verdicts(vec![lost(0, 0, 3, 1), write(2, 5, 6, 3, 4, 2)]), (true, true));
        let refused = event(
            1,
            3,
            4,
            Action::Write { register: 0, value: 9, version: Some(7) },
            Outcome::Refused { zxid: 6 },
        );
        assert_eq!(verdicts(vec![write(0, 0, 1, 1, 5, 1), refused]), (true, true));
    }

    #[test]
    fn violations_fail_both() {
        // A lost write: the next one gets the same version.
        assert_eq!(
            verdicts(vec![write(0, 0, 1, 1, 5, 1), write(0, 2, 3, 2, 6, 1)]),
            (false, false)
        );
        // A read after a sync misses a write.
        assert_eq!(verdicts(vec![write(0, 0, 1, 1, 5, 1), read(1, 2, 3, 0, 0, 0)]), (false, false));
        // A read returns an older value than the one before.
        let back = vec![
            write(0, 0, 9, 1, 5, 1),
            write(2, 0, 9, 2, 6, 2),
            read(1, 2, 3, 2, 6, 2),
            read(1, 4, 5, 1, 5, 1),
        ];
        assert_eq!(verdicts(back), (false, false));
        // A value that was never written.
        assert_eq!(verdicts(vec![write(0, 0, 1, 1, 5, 1), read(1, 2, 3, 7, 6, 2)]), (false, false));
        // A write that was applied twice.
        assert_eq!(
            verdicts(vec![write(0, 0, 1, 1, 5, 1), write(0, 2, 3, 2, 6, 3)]),
            (false, false)
        );
    }

    #[test]
    fn some_violations_need_zxids() {
        // Zxids contradict real time, on one register and between two nodes.
        assert!(!verdicts(vec![write(0, 0, 1, 1, 5, 1), write(0, 2, 3, 2, 4, 2)]).0);
        let elsewhere = event(1, 2, 3, Action::Create { number: 1 }, Outcome::Created { zxid: 4 });
        assert!(!verdicts(vec![write(0, 0, 1, 1, 5, 1), elsewhere]).0);
        let same = event(1, 0, 3, Action::Create { number: 1 }, Outcome::Created { zxid: 5 });
        assert!(!verdicts(vec![write(0, 0, 1, 1, 5, 1), same]).0);
    }

    #[test]
    fn long_histories_with_many_lost_writes_are_checked_quickly() {
        let mut events = Vec::new();
        let mut version = 0;
        for at in 0..3000u64 {
            if at % 50 == 0 {
                events.push(lost((at % 5) as usize, at * 10, at * 10 + 5, 100_000 + at));
                // Every other one takes effect.
                version += i32::from(at % 100 == 0);
            }
            version += 1;
            events.push(write(
                1,
                at * 10 + 6,
                at * 10 + 9,
                at + 1,
                2 * i64::from(version),
                version,
            ));
        }
        assert_eq!(verdicts(events), (true, true));
    }
}
