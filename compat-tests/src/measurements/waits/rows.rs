//! Lists which operation is measured on which ensemble, and through which server.

use std::fmt;
use std::time::Duration;

use super::count::Delays;
use super::recovery::{FAILOVER, LEADER_REJOIN, REJOIN, TRANSFER};
use super::requests::OPERATIONS;
use super::testbed::Testbed;

/// Far above the scheduling noise of a busy machine, and below Oxkeeper's heartbeat timeout.
const REQUEST_DELAYS: Delays = Delays {
    round_trip: Duration::from_millis(200),
    fsync: Duration::from_millis(200),
    long: Some(Duration::from_millis(500)),
    max_baseline: Duration::from_millis(600),
};

/// A restarted JVM is slow and varies more. Longer round trips would change the election, because
/// votes would arrive after its wait of 200 ms.
const RECOVERY_DELAYS: Delays = Delays {
    round_trip: Duration::from_millis(300),
    fsync: Duration::from_millis(600),
    long: None,
    max_baseline: Duration::from_millis(1500),
};

/// The role of the client's server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Observer,
}

impl Role {
    pub(super) const ALL: &[Role] = &[Role::Leader, Role::Follower, Role::Observer];
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Observer => "observer",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    ObserverMaster,
    LocalSessions,
    /// Quorum TLS and SASL.
    QuorumSecurity,
    /// A separate `dataLogDir`.
    LogDirectory,
}

/// The configuration of an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    pub name: &'static str,
    pub(super) voters: usize,
    pub(super) feature: Option<Feature>,
    pub(super) delays: Delays,
}

impl Setup {
    /// Whether its operations restart servers.
    pub fn is_for_recovery(&self) -> bool {
        self.delays == RECOVERY_DELAYS
    }
}

#[derive(Clone, Copy)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    /// Takes one sample.
    pub(super) time: fn(&mut Testbed, Role) -> Duration,
}

impl Operation {
    pub(super) const fn new(
        name: &'static str,
        time: fn(&mut Testbed, Role) -> Duration,
    ) -> Operation {
        Operation { name, time }
    }
}

#[derive(Clone, Copy)]
pub struct Row {
    pub setup: Setup,
    pub(super) operation: Operation,
    pub(super) role: Role,
}

/// The name that filters match.
impl fmt::Display for Row {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}/{}", self.setup.name, self.operation.name, self.role)
    }
}

/// Returns all rows. Those with the same setup are adjacent, and share an ensemble.
pub fn all() -> Vec<Row> {
    let mut rows = Vec::new();
    let mut add = |setup, operations: &[Operation], roles: &[Role]| {
        for &operation in operations {
            rows.extend(roles.iter().map(|&role| Row { setup, operation, role }));
        }
    };
    let containing = |words: &[&str]| -> Vec<Operation> {
        let is_wanted = |it: &Operation| words.iter().any(|word| it.name.contains(word));
        OPERATIONS.iter().copied().filter(is_wanted).collect()
    };

    let three = Setup { name: "3 voters", voters: 3, feature: None, delays: REQUEST_DELAYS };
    let five = Setup { name: "5 voters", voters: 5, ..three };
    add(three, OPERATIONS, Role::ALL);
    add(five, OPERATIONS, Role::ALL);

    let relayed =
        Setup { name: "observer master", feature: Some(Feature::ObserverMaster), ..three };
    add(relayed, &containing(&["sync", "session", "watch", "200 writes"]), &[Role::Observer]);

    let local = Setup { name: "local sessions", feature: Some(Feature::LocalSessions), ..three };
    add(local, &containing(&["open a session", "close a session"]), Role::ALL);

    let three = Setup { delays: RECOVERY_DELAYS, ..three };
    add(three, &[FAILOVER], &[Role::Follower, Role::Observer]);
    add(three, &[TRANSFER, REJOIN], &[Role::Follower]);

    let five = Setup { name: five.name, voters: five.voters, ..three };
    add(five, &[FAILOVER, TRANSFER, REJOIN], &[Role::Follower]);

    let secure = Setup { name: "TLS and SASL", feature: Some(Feature::QuorumSecurity), ..three };
    add(secure, &[FAILOVER, TRANSFER], &[Role::Follower]);

    let separate = Setup { name: "dataLogDir", feature: Some(Feature::LogDirectory), ..three };
    add(separate, &[LEADER_REJOIN], &[Role::Leader]);
    rows
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::measurements::waits::count::Unit;
    use crate::servers::subject::oxkeeper_binary;

    /// Results are stored by name.
    #[test]
    fn names_are_unique() {
        let names: BTreeSet<String> = all().iter().map(Row::to_string).collect();
        assert_eq!(names.len(), all().len());
    }

    /// Operations assert their replies, and the testbed that its emulators work.
    #[test]
    fn each_operation_succeeds_on_oxkeeper() {
        let mut testbed = Testbed::start(&all()[0].setup, Some(&oxkeeper_binary()));
        testbed.slow = Some((Unit::RoundTrips, Duration::from_millis(2)));
        for operation in OPERATIONS.iter().chain(&[FAILOVER, TRANSFER, REJOIN]) {
            (operation.time)(&mut testbed, Role::Follower);
        }
    }

    #[test]
    fn a_leader_rejoins_with_its_log_directory() {
        let row = *all().last().unwrap();
        assert_eq!(row.to_string(), "dataLogDir/rejoin/leader");
        let mut testbed = Testbed::start(&row.setup, Some(&oxkeeper_binary()));
        testbed.slow = Some((Unit::RoundTrips, Duration::from_millis(2)));
        let old_leader = testbed.member(Role::Leader);

        (row.operation.time)(&mut testbed, row.role);

        assert_ne!(testbed.member(Role::Leader), old_leader);
        let directory = &testbed.ensemble.members[old_leader].server.directory;
        assert!(directory.join("logs/version-2").is_dir());
    }
}
