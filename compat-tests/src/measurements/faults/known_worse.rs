//! The results in which Oxkeeper is known to be worse than ZooKeeper, by cause.
//! `docs/internals/fault-matrix.md` says what may be listed, and `docs/reference/failover.md`
//! summarises the list for users.
//!
//! A result is listed only if the previous release shares it. Its ceiling is at most the worst
//! run of the release that was current when it was listed, plus the tolerance. The list never
//! excuses a difference from the previous release.

use std::collections::BTreeMap;

use super::measures::Measure::{self, Disconnects, Expiries, OutageMs, ReleaseMs};
use super::sample::Key;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A leader is replaced during a fault that ZooKeeper waits out, and the new leader restarts
    /// all session timeouts.
    EarlyElection,
    /// A server without a lease disconnects a client before its session can expire elsewhere.
    LapsedLease,
    /// A leader that regains its quorum restarts the timeouts of the sessions that the outage may
    /// have disconnected (`no-expiry-without-quorum`).
    LostQuorum,
    /// A leader that was paused extends all session deadlines by its pause.
    ProcessPause,
    /// A client resumes a session that ZooKeeper expires, and its next write hangs too.
    ResumedSession,
    /// The leader waits out the lease of a failed follower for a dead client whose connection was
    /// still open, because the follower may have been answering it.
    SilentHolder,
    /// A lease is at least one round trip old, and covers only a third of the session timeout.
    SuddenDelay,
    /// Each leadership transfer restarts all session timeouts.
    Transfers,
}

#[derive(Clone, Copy, Debug)]
pub struct KnownWorse {
    /// The highest rate that does not fail: events per run, or the mean in milliseconds.
    pub ceiling: f64,
    pub cause: Cause,
}

/// The scenario, the measure, the session timeout in seconds, and the ceiling.
type Row = (&'static str, Measure, Option<u64>, f64);

const LIST: &[(Cause, &[Row])] = &[
    (
        Cause::EarlyElection,
        &[
            ("early-death-pause-leader", ReleaseMs, Some(30), 59_203.0),
            ("forgotten-election-link-then-pause-leader", ReleaseMs, Some(4), 11_726.0),
            ("forgotten-election-link-then-pause-leader", ReleaseMs, Some(12), 19_736.0),
            ("fsync-400ms-pause-leader-3s", Disconnects, Some(10), 1.33),
            ("fsync-400ms-pause-leader-3s", Expiries, Some(4), 1.33),
            ("fsync-400ms-pause-leader-3s", OutageMs, None, 4_513.0),
            ("fsync-400ms-pause-leader-3s", OutageMs, Some(4), 6_421.0),
            ("fsync-400ms-pause-leader-3s", OutageMs, Some(10), 6_705.0),
            ("fsync-400ms-pause-leader-3s", OutageMs, Some(30), 7_790.0),
            ("fsync-400ms-pause-leader-3s", OutageMs, Some(120), 7_629.0),
            ("fsync-400ms-pause-leader-3s", ReleaseMs, Some(4), 12_898.0),
            ("fsync-400ms-pause-leader-3s", ReleaseMs, Some(12), 20_756.0),
            ("long-pauses-then-offline-leader", ReleaseMs, Some(12), 41_108.0),
            ("recurring-pause-leader-5s", ReleaseMs, Some(12), 32_972.0),
        ],
    ),
    (
        Cause::LapsedLease,
        &[
            ("election-port-then-silence-leader", Disconnects, Some(4), 2.0),
            ("idle-silence-all-3s", Disconnects, Some(4), 3.33),
            ("idle-silence-all-5s", Disconnects, Some(4), 3.33),
        ],
    ),
    (
        Cause::LostQuorum,
        &[
            ("election-port-then-silence-leader", ReleaseMs, Some(4), 11_047.0),
            ("idle-silence-all-5s", ReleaseMs, Some(4), 13_661.0),
            ("one-down-silence-all-5s", ReleaseMs, Some(4), 13_667.0),
            ("recurring-silence-all-1s", ReleaseMs, Some(4), 9_487.0),
            ("silence-all-2s", ReleaseMs, Some(4), 10_518.0),
            ("silence-all-3s", ReleaseMs, Some(4), 11_478.0),
            ("silence-all-5s", ReleaseMs, Some(4), 13_258.0),
            ("silence-then-offline-leader", ReleaseMs, Some(4), 13_152.0),
            ("wan-delay-all-20s", ReleaseMs, Some(4), 19_146.0),
            ("wan-delay-all-20s", ReleaseMs, Some(12), 20_491.0),
            ("wan-delay-all-2s", ReleaseMs, Some(4), 11_145.0),
        ],
    ),
    (
        Cause::ProcessPause,
        &[
            ("pauses-then-kill-leader", ReleaseMs, Some(12), 18_746.0),
            ("pauses-then-offline-leader", ReleaseMs, Some(12), 18_197.0),
        ],
    ),
    (
        Cause::ResumedSession,
        &[
            ("quorum-port-leader-15s", Disconnects, Some(4), 5.33),
            ("quorum-port-leader-permanent", Disconnects, Some(4), 5.33),
        ],
    ),
    (
        Cause::SilentHolder,
        &[("silent-holder-kill-follower-permanent", ReleaseMs, Some(30), 38_000.0)],
    ),
    (
        Cause::SuddenDelay,
        &[
            ("wan-delay-all-20s", Disconnects, Some(4), 3.33),
            ("wan-delay-all-20s", Disconnects, Some(10), 2.33),
            ("wan-delay-all-20s", Expiries, Some(4), 3.33),
            ("wan-delay-all-20s", OutageMs, None, 3_363.0),
            ("wan-delay-all-20s", OutageMs, Some(4), 23_235.0),
            ("wan-delay-all-20s", OutageMs, Some(10), 10_139.0),
            ("wan-delay-all-2s", Disconnects, Some(4), 3.33),
        ],
    ),
    (
        Cause::Transfers,
        &[
            ("one-down-transfers", ReleaseMs, Some(4), 53_029.0),
            ("one-down-transfers", ReleaseMs, Some(12), 60_971.0),
        ],
    ),
];

pub fn of_scenario(name: &str) -> BTreeMap<Key, KnownWorse> {
    let mut known = BTreeMap::new();
    for &(cause, rows) in LIST {
        for &(scenario, measure, timeout_s, ceiling) in rows {
            if scenario == name {
                known.insert(Key { measure, timeout_s }, KnownWorse { ceiling, cause });
            }
        }
    }
    known
}

#[cfg(test)]
mod tests {
    use crate::measurements::faults::scenarios;

    #[test]
    fn each_row_is_unique_and_names_a_scenario() {
        let scenarios = scenarios::all();
        let mut seen = std::collections::BTreeSet::new();
        for &(name, measure, timeout_s, _) in super::LIST.iter().flat_map(|(_, rows)| *rows) {
            assert!(scenarios.iter().any(|it| it.name == name), "{name}");
            assert!(seen.insert((name, measure, timeout_s)), "{name} {measure:?}");
        }
    }
}
