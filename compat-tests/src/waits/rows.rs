//! Lists which operation is measured on which ensemble, and through which server.

use std::fmt;
use std::time::Duration;

use super::recovery::{FAILOVER, REJOIN, TRANSFER};
use super::requests::OPERATIONS;
use super::testbed::Testbed;

/// Far above the scheduling noise of a busy machine. All delays are below Oxkeeper's heartbeat
/// timeout.
const REQUEST_DELAY: Duration = Duration::from_millis(200);
const LONG_REQUEST_DELAY: Duration = Duration::from_millis(500);
/// Elections run code that the JVM has not compiled yet, so they vary more.
const RECOVERY_DELAY: Duration = Duration::from_millis(300);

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
}

/// The configuration of an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    pub name: &'static str,
    pub(super) voters: usize,
    pub(super) feature: Option<Feature>,
    /// The length of a slow round trip or fsync.
    pub(super) delay: Duration,
    /// A second length, for operations that take much CPU time. Recovery has none, because other
    /// timers would expire.
    pub(super) long_delay: Option<Duration>,
}

impl Setup {
    /// Whether its operations restart servers.
    pub fn is_for_recovery(&self) -> bool {
        self.delay == RECOVERY_DELAY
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

    let three = Setup {
        name: "3 voters",
        voters: 3,
        feature: None,
        delay: REQUEST_DELAY,
        long_delay: Some(LONG_REQUEST_DELAY),
    };
    let five = Setup { name: "5 voters", voters: 5, ..three };
    add(three, OPERATIONS, Role::ALL);
    add(five, OPERATIONS, Role::ALL);

    let relayed =
        Setup { name: "observer master", feature: Some(Feature::ObserverMaster), ..three };
    add(relayed, &containing(&["sync", "session", "watch", "200 writes"]), &[Role::Observer]);

    let local = Setup { name: "local sessions", feature: Some(Feature::LocalSessions), ..three };
    add(local, &containing(&["open a session", "close a session"]), Role::ALL);

    let three = Setup { delay: RECOVERY_DELAY, long_delay: None, ..three };
    add(three, &[FAILOVER], &[Role::Follower, Role::Observer]);
    add(three, &[TRANSFER, REJOIN], &[Role::Follower]);

    let five = Setup { name: five.name, voters: five.voters, ..three };
    add(five, &[FAILOVER, TRANSFER, REJOIN], &[Role::Follower]);

    let secure = Setup { name: "TLS and SASL", feature: Some(Feature::QuorumSecurity), ..three };
    add(secure, &[FAILOVER, TRANSFER], &[Role::Follower]);
    rows
}
