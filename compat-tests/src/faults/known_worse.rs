//! The results in which Oxkeeper is known to be worse than ZooKeeper, by cause.
//! `docs/internals/fault-matrix.md` says what may be listed, and `docs/reference/failover.md`
//! summarises the list for users.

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
    /// A lease is at least one round trip old, and covers only a third of the session timeout.
    SuddenDelay,
    /// Each leadership transfer restarts all session timeouts.
    Transfers,
}

pub struct KnownWorse {
    pub scenario: &'static str,
    pub key: Key,
    /// The highest value that does not fail: a sum of counts, or a mean in milliseconds.
    pub ceiling: u64,
    pub cause: Cause,
}

/// The scenario, the measure, the session timeout in seconds, and the ceiling.
type Row = (&'static str, Measure, Option<u64>, u64);

const LIST: &[(Cause, &[Row])] = &[
    (
        Cause::EarlyElection,
        &[
            ("early-death-pause-leader", ReleaseMs, Some(30), 59_203),
            ("forgotten-election-link-then-pause-leader", ReleaseMs, Some(4), 11_726),
            ("forgotten-election-link-then-pause-leader", ReleaseMs, Some(12), 19_736),
            ("long-pauses-then-offline-leader", ReleaseMs, Some(12), 41_108),
            ("recurring-pause-leader-5s", ReleaseMs, Some(12), 32_972),
        ],
    ),
    (
        Cause::LapsedLease,
        &[
            ("idle-silence-all-3s", Disconnects, Some(4), 10),
            ("idle-silence-all-5s", Disconnects, Some(4), 10),
        ],
    ),
    (
        Cause::LostQuorum,
        &[
            ("election-port-then-silence-leader", ReleaseMs, Some(4), 11_047),
            ("idle-silence-all-5s", ReleaseMs, Some(4), 13_661),
            ("one-down-silence-all-5s", ReleaseMs, Some(4), 13_667),
            ("silence-all-2s", ReleaseMs, Some(4), 10_518),
            ("silence-all-3s", ReleaseMs, Some(4), 11_478),
            ("silence-all-5s", ReleaseMs, Some(4), 13_258),
            ("silence-then-offline-leader", ReleaseMs, Some(4), 13_152),
            ("wan-delay-all-20s", ReleaseMs, Some(4), 19_146),
            ("wan-delay-all-2s", ReleaseMs, Some(4), 11_145),
        ],
    ),
    (Cause::ProcessPause, &[("pauses-then-kill-leader", ReleaseMs, Some(12), 18_746)]),
    (
        Cause::ResumedSession,
        &[
            ("quorum-port-leader-15s", Disconnects, Some(4), 16),
            ("quorum-port-leader-permanent", Disconnects, Some(4), 16),
        ],
    ),
    (
        Cause::SuddenDelay,
        &[
            ("wan-delay-all-20s", Disconnects, Some(10), 7),
            ("wan-delay-all-20s", Expiries, Some(4), 10),
            ("wan-delay-all-20s", OutageMs, Some(4), 23_235),
            ("wan-delay-all-20s", OutageMs, Some(10), 10_139),
        ],
    ),
    (
        Cause::Transfers,
        &[
            ("one-down-transfers", ReleaseMs, Some(4), 47_848),
            ("one-down-transfers", ReleaseMs, Some(12), 55_842),
        ],
    ),
];

pub fn all() -> Vec<KnownWorse> {
    let mut all = Vec::new();
    for &(cause, rows) in LIST {
        for &(scenario, measure, timeout_s, ceiling) in rows {
            all.push(KnownWorse { scenario, key: Key { measure, timeout_s }, ceiling, cause });
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use crate::faults::scenarios;

    #[test]
    fn each_row_is_unique_and_names_a_scenario() {
        let scenarios = scenarios::all();
        let mut seen = std::collections::BTreeSet::new();
        for row in super::all() {
            assert!(scenarios.iter().any(|it| it.name == row.scenario), "{}", row.scenario);
            assert!(seen.insert((row.scenario, row.key)), "{} {}", row.scenario, row.key);
        }
    }
}
