//! Schedules one extra snapshot when `oxkeeper.compatibleWith` is set, so that a rollback to an
//! older ZooKeeper works.
//!
//! That version may be unable to parse files written before the option was set. It loads the newest
//! snapshot, then decodes the whole log file that contains the snapshot's zxid. Every startup
//! begins a new log file, so a snapshot at or after that file's first transaction ensures that no
//! earlier file is read.

use oxkeeper_proto::Zxid;

/// The state of the one extra snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RollbackSnapshot {
    /// The option is not set, or the snapshot has begun.
    NotNeeded,
    /// This process has logged nothing yet.
    AwaitingWrite,
    /// The snapshot is due once the tree has applied this zxid, the first that this process has
    /// logged.
    AwaitingApply(Zxid),
}

impl RollbackSnapshot {
    pub(super) fn new(is_needed: bool) -> Self {
        if is_needed { Self::AwaitingWrite } else { Self::NotNeeded }
    }

    #[inline]
    pub(super) fn record_written(&mut self, zxid: Zxid) {
        if *self == Self::AwaitingWrite {
            *self = Self::AwaitingApply(zxid);
        }
    }

    #[inline]
    pub(super) fn is_due(self, applied: impl FnOnce() -> Zxid) -> bool {
        matches!(self, Self::AwaitingApply(first) if applied() >= first)
    }
}
