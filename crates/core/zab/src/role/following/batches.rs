//! Applies a long synchronisation in batches, so that the learner does not hold all of it in memory
//! until UPTODATE.
//!
//! Each batch waits for a disk barrier. By then it is durable, and the tree that a TRUNC or SNAP
//! loads is in place. An interrupted synchronisation thus leaves a state that a restart could
//! produce, too.

use crate::role::shared::Shared;
use oxkeeper_proto::Zxid;
use std::collections::VecDeque;

/// The memory of a queued transaction, without its payload.
const TXN_OVERHEAD_BYTES: usize = 128;
/// A batch is full when it exceeds the size of the commit cache (`cache_bytes`) divided by this
/// number. The transactions of an applied batch move into that cache.
const BATCHES_PER_CACHE: usize = 4;

/// The transactions that the upstream has committed, and the tree does not have yet.
#[derive(Default)]
pub(super) struct Batches {
    /// The last zxid of the batch that is being filled.
    through: Zxid,
    /// The memory that this batch takes.
    bytes: usize,
    /// The barrier number and the last zxid of each full batch. The server limits their number: it
    /// stops reading from the leader while its log is behind.
    full: VecDeque<(u64, Zxid)>,
}

impl Batches {
    /// Adds the transactions up to `committed`, and requests a barrier if the batch is full.
    pub(super) fn extend(&mut self, shared: &mut Shared, committed: Zxid) {
        let added =
            shared.history.tail_after(self.through).take_while(|(zxid, _)| *zxid <= committed);
        self.bytes += added.map(|(_, payload)| payload.len() + TXN_OVERHEAD_BYTES).sum::<usize>();
        self.through = committed;

        if self.bytes > shared.options.cache_bytes / BATCHES_PER_CACHE {
            self.bytes = 0;
            self.full.push_back((shared.barrier(), committed));
        }
    }

    /// Removes the batches before a completed barrier, and returns their last zxid.
    pub(super) fn take_durable(&mut self, step: u64) -> Option<Zxid> {
        let count = self.full.partition_point(|(barrier, _)| *barrier <= step);
        self.full.drain(..count).next_back().map(|(_, through)| through)
    }
}
