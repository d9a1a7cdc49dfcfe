//! The results in which Oxkeeper is known to be worse than ZooKeeper, by cause.
//! `docs/internals/fault-matrix.md` says what may be listed, and `docs/reference/failover.md`
//! summarises the list for users.

use super::measures::Measure;
use super::sample::Key;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A server without a lease disconnects a client before its session can expire elsewhere.
    LapsedLease,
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

const LIST: &[(Cause, &[Row])] = &[];

pub fn all() -> Vec<KnownWorse> {
    let mut all = Vec::new();
    for &(cause, rows) in LIST {
        for &(scenario, measure, timeout_s, ceiling) in rows {
            all.push(KnownWorse { scenario, key: Key { measure, timeout_s }, ceiling, cause });
        }
    }
    all
}
