//! The extra snapshot after a start with `oxkeeper.compatibleWith`.
//!
//! Files from before the option was set may be unreadable for the older ZooKeeper. It loads the
//! newest snapshot, and then decodes the whole log file that contains that snapshot's zxid. A
//! start begins a new log file, so a snapshot at or after the first transaction in that file puts
//! all earlier files out of its reach.

use oxkeeper_proto::Zxid;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RollbackSnapshot {
    /// The option is not set, or the snapshot has begun.
    NotNeeded,
    /// This process has logged nothing yet.
    AwaitingWrite,
    /// Due when the tree has applied this transaction.
    AwaitingApply(Zxid),
}

impl RollbackSnapshot {
    pub fn new(is_needed: bool) -> Self {
        if is_needed { Self::AwaitingWrite } else { Self::NotNeeded }
    }

    #[inline]
    pub fn note_written(&mut self, zxid: Zxid) {
        if *self == Self::AwaitingWrite {
            *self = Self::AwaitingApply(zxid);
        }
    }

    #[inline]
    pub fn is_due(self, applied: impl FnOnce() -> Zxid) -> bool {
        matches!(self, Self::AwaitingApply(first) if applied() >= first)
    }
}
