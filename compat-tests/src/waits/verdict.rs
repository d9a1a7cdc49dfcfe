//! Decides whether Oxkeeper waits more often than ZooKeeper, and lists where a guarantee needs it.

use super::count::{Unit, Waits};
use super::rows::{Role, Row};

/// Less than one message, which is half a round trip.
const MIN_TOLERANCE: f64 = 0.4;
/// Long operations collect more noise.
const RELATIVE_TOLERANCE: f64 = 0.15;

/// Waits that a guarantee needs.
struct Exception {
    operations: &'static [&'static str],
    roles: &'static [Role],
    unit: Unit,
    /// How many more than ZooKeeper's. The limit keeps an exception from hiding a regression.
    max_extra: f64,
    guarantee: &'static str,
}

const EXCEPTIONS: &[Exception] = &[Exception {
    operations: &["sync", "sync behind a sync", "10 x (sync, read)"],
    roles: &[Role::Leader],
    unit: Unit::RoundTrips,
    max_extra: 1.0,
    guarantee: "a quorum confirms the leader",
}];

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

        let tolerance = MIN_TOLERANCE.max(zookeeper.get(unit) * RELATIVE_TOLERANCE);
        let extra = ours.get(unit) - zookeeper.get(unit) - tolerance;
        if extra <= 0.0 {
            return Verdict::NoWorse;
        }

        let exception = EXCEPTIONS.iter().find(|it| {
            it.operations.contains(&self.row.operation.name)
                && it.roles.contains(&self.row.role)
                && it.unit == unit
                && extra <= it.max_extra
        });
        exception.map_or(Verdict::Worse, |it| Verdict::Guarantee(it.guarantee))
    }
}
