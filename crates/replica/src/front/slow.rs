//! Notes slow requests for the log: whose they are, and what they have waited for.

use super::{Front, forecast};
use core::net::SocketAddr;
use oxkeeper_proto::{OpCode, SessionId};

/// Longer paths are cut off.
const LONGEST_PATH_CHARS: usize = 256;

/// What a request has waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    /// Its turn: for earlier requests of its connection, or for other connections.
    #[default]
    Turn,
    /// A commit: its own, or that of an earlier write of its session.
    Commit,
    /// A rate limit.
    RateLimit,
    /// Room in the budget for unsent bytes.
    Room,
    /// Nothing: most of the time was needed to answer it.
    Nothing,
}

/// The slowest request since the metrics were last updated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowRequest {
    /// The operation.
    pub op: OpCode,
    /// Its path, or the first one of a multi. Empty if it has none.
    pub path: String,
    /// Session of the client.
    pub session: SessionId,
    /// Address of the client.
    pub peer: SocketAddr,
    /// From its arrival to its reply, milliseconds.
    pub latency_ms: u64,
    /// What it has waited for.
    pub wait: Wait,
    /// Number of other slow requests.
    pub others: u64,
}

impl Front {
    /// Notes requests that take longer than this in [`FrontStats::slowest`](super::FrontStats).
    pub fn note_slower_than(&mut self, latency_ms: u64) {
        self.slow_above_ms = latency_ms;
    }

    /// Returns whether the bodies of submitted requests are kept, for the sake of their paths.
    #[inline]
    pub(super) fn notes_slow(&self) -> bool {
        self.slow_above_ms != u64::MAX
    }

    #[cold]
    pub(super) fn note_slow(
        &mut self,
        slot: u32,
        op: OpCode,
        request: &[u8],
        latency_ms: u64,
        wait: Wait,
    ) {
        let mut others = 0;
        if let Some(slowest) = &mut self.stats.slowest {
            slowest.others += 1;
            if slowest.latency_ms >= latency_ms {
                return;
            }
            others = slowest.others;
        }
        let mut path = String::new();
        forecast::operations(op, request, |_, part| {
            if path.is_empty() {
                // The path is unchecked, and a line break in it would forge a line of the log.
                let shown = |c: char| if c.is_control() { '?' } else { c };
                path = part.chars().take(LONGEST_PATH_CHARS).map(shown).collect();
            }
        });
        let connection = &self.connections[slot as usize];
        let (session, peer) = (connection.session, connection.peer);
        self.stats.slowest =
            Some(SlowRequest { op, path, session, peer, latency_ms, wait, others });
    }
}
