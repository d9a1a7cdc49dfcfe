//! Decides whether Oxkeeper waits more often than ZooKeeper, and lists where a guarantee needs it.

use super::count::{Unit, Waits};
use super::rows::{Role, Row};

/// Less than one message, which is half a round trip.
const MIN_TOLERANCE: f64 = 0.4;
/// Long operations collect more noise.
const RELATIVE_TOLERANCE: f64 = 0.15;

/// Operations that may wait more often than on ZooKeeper.
struct Exception {
    operations: &'static [&'static str],
    applies_to: fn(&Row) -> bool,
    /// Keeps the exception from hiding a regression.
    limit: Limit,
    guarantee: &'static str,
}

enum Limit {
    RoundTrips(f64),
    Fsyncs(f64),
    /// As long as this many single writes.
    Commits(f64),
}

impl Limit {
    /// Returns `None` for a unit that the exception does not cover.
    fn get(&self, unit: Unit, role: Role) -> Option<f64> {
        match (self, unit) {
            // A learner first forwards the write.
            (Limit::Commits(commits), Unit::RoundTrips) if role != Role::Leader => {
                Some(commits * 2.0)
            }
            (Limit::Commits(waits), _)
            | (Limit::RoundTrips(waits), Unit::RoundTrips)
            | (Limit::Fsyncs(waits), Unit::Fsyncs) => Some(*waits),
            _ => None,
        }
    }
}

const SYNCS: &[&str] = &["sync", "sync behind a sync", "10 x (sync, read)"];

/// A pipeline's limit is the commits that it needs, plus one for a batch that an fsync splits.
const EXCEPTIONS: &[Exception] = &[
    Exception {
        operations: SYNCS,
        applies_to: |row| row.role == Role::Leader,
        limit: Limit::RoundTrips(1.0),
        guarantee: "a quorum confirms the leader",
    },
    Exception {
        operations: SYNCS,
        // Of three voters, the leader and a forwarding follower are a quorum already.
        applies_to: |row| {
            row.role == Role::Observer || (row.role == Role::Follower && row.setup.voters > 3)
        },
        limit: Limit::RoundTrips(2.0),
        guarantee: "a quorum confirms the leader",
    },
    Exception {
        operations: &["sync behind a write"],
        applies_to: |row| row.role == Role::Leader,
        limit: Limit::Commits(1.0),
        guarantee: "sync waits for all earlier proposals",
    },
    Exception {
        operations: &["200 x (write, read)"],
        applies_to: |_| true,
        limit: Limit::Commits(3.0),
        guarantee: "bounded lock holds: 128 reads between writes",
    },
    Exception {
        operations: &["leader killed", "leader stopped"],
        applies_to: |_| true,
        // Three for the epoch and one for the write. ZooKeeper's observers can wait for fewer.
        limit: Limit::Fsyncs(4.0),
        guarantee: "epochs survive a power cut, and their corruption is detected",
    },
    Exception {
        operations: &["rejoin"],
        applies_to: |_| true,
        // One each for the existing files, the rewritten log, the new log and the write. Two more
        // if the start must update `oxkeeper.epochs`.
        limit: Limit::Fsyncs(6.0),
        guarantee: "a server votes and acknowledges only with durable files",
    },
    Exception {
        operations: &["rejoin"],
        applies_to: |row| row.role == Role::Leader,
        // To the usual four, `oxkeeper.logdir` adds one, and the new epoch five.
        limit: Limit::Fsyncs(10.0),
        guarantee: "as for a follower; a missing log disk and corrupt epochs are detected",
    },
];

/// From best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    NoWorse,
    /// Oxkeeper waits more often, for this guarantee.
    Guarantee(&'static str),
    Worse,
    NotMeasured,
}

impl Verdict {
    pub fn is_failure(self) -> bool {
        self >= Verdict::Worse
    }
}

/// The results of a row. A failed measurement is `None`.
pub struct Comparison {
    pub row: Row,
    pub zookeeper: Option<Waits>,
    pub ours: Option<Waits>,
}

impl Comparison {
    pub fn verdict(&self) -> Verdict {
        self.verdict_in(Unit::RoundTrips).max(self.verdict_in(Unit::Fsyncs))
    }

    pub(super) fn verdict_in(&self, unit: Unit) -> Verdict {
        let (Some(zookeeper), Some(ours)) = (self.zookeeper, self.ours) else {
            return Verdict::NotMeasured;
        };

        let reference = zookeeper.get(unit);
        if ours.get(unit) <= reference + MIN_TOLERANCE.max(reference * RELATIVE_TOLERANCE) {
            return Verdict::NoWorse;
        }

        // A limit is exact, and a relative tolerance would let one more fsync pass.
        let is_within = |limit: f64| ours.get(unit) <= limit + MIN_TOLERANCE;
        let exception = EXCEPTIONS.iter().find(|it| {
            it.operations.contains(&self.row.operation.name)
                && (it.applies_to)(&self.row)
                && it.limit.get(unit, self.row.role).is_some_and(is_within)
        });
        exception.map_or(Verdict::Worse, |it| Verdict::Guarantee(it.guarantee))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurements::waits::rows;

    /// The arrays have round trips and fsyncs.
    fn compare(name: &str, zookeeper: [f64; 2], ours: [f64; 2]) -> Comparison {
        let row = rows::all().into_iter().find(|row| row.to_string() == name).expect(name);
        let waits = |[round_trips, fsyncs]: [f64; 2]| Some(Waits { round_trips, fsyncs });
        Comparison { row, zookeeper: waits(zookeeper), ours: waits(ours) }
    }

    #[test]
    fn one_more_message_or_fsync_is_worse_and_noise_is_not() {
        let verdict = |ours| compare("3 voters/write/follower", [2.0, 1.0], ours).verdict();
        assert_eq!(verdict([2.3, 1.3]), Verdict::NoWorse);
        assert_eq!(verdict([2.5, 1.0]), Verdict::Worse);
        assert_eq!(verdict([1.0, 2.0]), Verdict::Worse);
    }

    #[test]
    fn the_tolerance_grows_with_the_count() {
        let verdict = |ours| compare("3 voters/rejoin/follower", [10.0, 1.0], ours).verdict();
        assert_eq!(verdict([11.4, 1.0]), Verdict::NoWorse);
        assert_eq!(verdict([11.6, 1.0]), Verdict::Worse);
    }

    #[test]
    fn an_exception_covers_only_its_operation_role_unit_and_limit() {
        let verdict = |name, ours| compare(name, [0.0, 0.0], ours).verdict();
        let confirmed = verdict("5 voters/sync/leader", [1.1, 0.0]);
        assert_eq!(confirmed, Verdict::Guarantee("a quorum confirms the leader"));
        assert!(!confirmed.is_failure());

        assert!(verdict("5 voters/read/leader", [1.0, 0.0]).is_failure());
        assert!(verdict("3 voters/sync/follower", [1.0, 0.0]).is_failure());
        assert!(verdict("5 voters/sync/leader", [1.0, 1.0]).is_failure());
        assert!(verdict("5 voters/sync/leader", [2.0, 0.0]).is_failure());
    }

    #[test]
    fn one_more_fsync_in_an_election_is_worse() {
        let name = "3 voters/leader stopped/follower";
        assert!(!compare(name, [9.0, 3.2], [9.0, 4.2]).verdict().is_failure());
        assert!(compare(name, [9.0, 4.0], [9.0, 5.0]).verdict().is_failure());
    }

    #[test]
    fn only_a_rejoining_leader_may_need_the_fsyncs_of_a_new_epoch() {
        let fails = |name, ours| compare(name, [9.0, 4.0], ours).verdict().is_failure();
        assert!(!fails("dataLogDir/rejoin/leader", [9.0, 10.0]));
        assert!(fails("dataLogDir/rejoin/leader", [9.0, 11.0]));
        assert!(fails("3 voters/rejoin/follower", [9.0, 7.0]));
    }

    #[test]
    fn a_commit_takes_two_round_trips_only_through_a_learner() {
        let fails = |role: &str, ours| {
            let name = format!("3 voters/200 x (write, read)/{role}");
            compare(&name, [1.0, 1.0], ours).verdict().is_failure()
        };
        assert!(!fails("observer", [6.0, 3.0]));
        assert!(fails("observer", [6.0, 4.0]));
        assert!(fails("leader", [6.0, 3.0]));
    }

    #[test]
    fn a_failed_measurement_of_either_server_is_a_failure() {
        let measured = || compare("3 voters/read/leader", [0.0, 0.0], [0.0, 0.0]);
        assert!(Comparison { zookeeper: None, ..measured() }.verdict().is_failure());
        assert!(Comparison { ours: None, ..measured() }.verdict().is_failure());
    }

    #[test]
    fn each_exception_names_existing_operations() {
        let rows = rows::all();
        for name in EXCEPTIONS.iter().flat_map(|it| it.operations) {
            assert!(rows.iter().any(|row| row.operation.name == *name), "{name}");
        }
    }
}
