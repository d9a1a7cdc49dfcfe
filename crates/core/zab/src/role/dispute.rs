//! What a member knows about the correctness of its own tree (`quorum-decides-digest`).
//!
//! A digest mismatch shows that two trees differ, but not which one is right. The member's tree is
//! *disputed* until a digest matches again, a quorum confirms the tree, or a snapshot replaces it.

use oxkeeper_proto::{MismatchRun, Zxid, mutant};

/// The pause before the same leader may replace a tree for the second time.
const FIRST_REPAIR_PAUSE_MS: u64 = 10 * 60 * 1000;

/// The state of a member's dispute. It outlasts roles, because a wrong member keeps its vote.
#[derive(Default)]
pub(crate) struct Dispute {
    /// The tree's open run of mismatches.
    pub mismatch: Option<MismatchRun>,
    /// The last epoch that ZooKeeper is known to have led.
    pub zookeeper_epoch: Option<u32>,
    /// See [`crate::Peer::set_copy`].
    pub is_copy: bool,
    /// The last zxid at which a quorum had this tree's digest.
    confirmed: Option<Zxid>,
    /// The zxid at which a quorum had another digest. The tree may have no mismatch then: a
    /// leader's transactions carry its own digests.
    outvoted: Option<Zxid>,
    repair: Repair,
    /// If a snapshot does not help, each further one only disconnects clients and takes disk space.
    repairs: Backoff,
    /// If the successor of an outvoted leader cannot lead, that leader wins the next election
    /// again, and each attempt interrupts the service.
    transfers: Backoff,
}

/// The replacement of the tree after a mismatch. It is tied to an epoch, because only the digest of
/// that epoch's leader was confirmed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Repair {
    #[default]
    None,
    Due {
        epoch: i64,
    },
    Done {
        epoch: i64,
    },
}

/// Spaces out attempts that may keep failing.
#[derive(Clone, Copy, Default)]
struct Backoff {
    pause_ms: u64,
    next_ms: u64,
}

impl Backoff {
    /// Begins a pause that is twice as long as the one before, and at least `first_pause_ms`.
    fn pause(&mut self, now_ms: u64, first_pause_ms: u64) {
        self.pause_ms = first_pause_ms.max(self.pause_ms.saturating_mul(2));
        self.next_ms = now_ms.saturating_add(self.pause_ms);
    }
}

impl Dispute {
    pub(crate) fn new(zookeeper_epoch: Option<u32>, is_copy: bool) -> Self {
        Self { zookeeper_epoch, is_copy, ..Self::default() }
    }

    /// Returns whether the last digest of a run is from a ZooKeeper leader, or precedes one.
    pub(crate) fn is_from_zookeeper(&self, run: MismatchRun) -> bool {
        Some(run.last.epoch()) <= self.zookeeper_epoch
    }

    /// See [`crate::Peer::withholds_digests`].
    #[inline]
    pub(crate) fn withholds_digests(&self) -> bool {
        self.unconfirmed_mismatch().is_some_and(|run| {
            // ZooKeeper leaders occasionally send wrong digests.
            let is_real = run.is_persistent || !self.is_from_zookeeper(run);
            is_real && !run.is_excusable && !mutant!(LeaderClearsOwnMismatch)
        })
    }

    /// Returns the open run of mismatches, unless a quorum has confirmed the tree since.
    #[inline]
    pub(crate) fn unconfirmed_mismatch(&self) -> Option<MismatchRun> {
        self.mismatch.filter(|run| Some(run.last) > self.confirmed)
    }

    pub(crate) fn outvoted(&self) -> Option<Zxid> {
        self.outvoted
    }

    pub(crate) fn is_open(&self) -> bool {
        self.unconfirmed_mismatch().is_some() || self.outvoted.is_some()
    }

    /// Records that a quorum had this tree's digest at a zxid.
    pub(crate) fn record_confirmed(&mut self, zxid: Zxid) {
        self.confirmed = Some(zxid);
        self.outvoted = None;
        self.transfers = Backoff::default();
    }

    /// Records that a quorum had another digest at a zxid.
    pub(crate) fn record_outvoted(&mut self, zxid: Zxid) {
        self.outvoted = Some(zxid);
    }

    /// Plans to take a snapshot from the leader of an epoch. Returns false if that leader has
    /// replaced the tree after a mismatch too recently.
    pub(crate) fn plan_repair(&mut self, now_ms: u64, epoch: i64) -> bool {
        if self.repair != (Repair::Done { epoch }) && !self.is_repair_due(epoch) {
            self.repairs = Backoff::default();
        }
        if now_ms < self.repairs.next_ms {
            return false;
        }
        self.repair = Repair::Due { epoch };
        true
    }

    /// Returns whether the leader of an epoch is to be asked for a snapshot.
    pub(crate) fn is_repair_due(&self, epoch: i64) -> bool {
        self.repair == Repair::Due { epoch }
    }

    /// Records that the leader of an epoch has replaced the tree.
    pub(crate) fn record_replaced(&mut self, now_ms: u64, epoch: i64) {
        if self.is_repair_due(epoch) {
            self.repair = Repair::Done { epoch };
            self.repairs.pause(now_ms, FIRST_REPAIR_PAUSE_MS);
        }
        self.confirmed = None;
        self.outvoted = None;
        self.transfers = Backoff::default();
    }

    /// Returns whether an outvoted leader may try to transfer leadership now. Each attempt doubles
    /// the pause before the next, beginning with `first_pause_ms`.
    pub(crate) fn begin_transfer_attempt(&mut self, now_ms: u64, first_pause_ms: u64) -> bool {
        let is_due = now_ms >= self.transfers.next_ms;
        if is_due {
            self.transfers.pause(now_ms, first_pause_ms);
        }
        is_due
    }
}
