//! The time of transactions, which clients see as `ctime` and `mtime`.
//!
//! It must lie between a request and its reply. A thread's own time does not: the thread takes it
//! before it reads requests, and may derive it from the monotonic clock. So the wall clock is read
//! under the core's lock, once for each batch that may contain a request.

use oxkeeper_replica::core::Input;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_zab::PacketKind;

pub(super) struct TxnClock {
    /// The last reading. A request that waits in the core gets this one or a later one.
    wall_ms: i64,
    /// Whether it was taken in the current batch.
    is_fresh: bool,
}

impl TxnClock {
    pub(super) fn new() -> Self {
        Self { wall_ms: clock::wall_ms(), is_fresh: false }
    }

    pub(super) fn begin_batch(&mut self) {
        self.is_fresh = false;
    }

    /// Returns the time for the transactions that the core creates when it handles `input`.
    #[inline]
    pub(super) fn time_for(&mut self, input: &Input) -> i64 {
        if !self.is_fresh && !only_replicates(input) {
            self.wall_ms = clock::wall_ms();
            self.is_fresh = true;
        }
        self.wall_ms
    }

    /// Returns the reading of the current batch, if it has needed one.
    pub(super) fn batch_time(&self) -> Option<i64> {
        self.is_fresh.then_some(self.wall_ms)
    }
}

/// Returns whether an input is a step of a write that already has its time.
fn only_replicates(input: &Input) -> bool {
    match input {
        Input::LogSynced { .. } | Input::Applied { .. } | Input::FsyncTimed { .. } => true,
        Input::Packet { packet, .. } => matches!(
            packet.kind,
            PacketKind::PROPOSAL | PacketKind::ACK | PacketKind::COMMIT | PacketKind::INFORM
        ),
        _ => false,
    }
}
