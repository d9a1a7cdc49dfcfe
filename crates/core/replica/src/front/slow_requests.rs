//! Records the slowest recent request for the slow request log, with its client, path and the
//! reason for the delay.

use super::Front;
use crate::limits::flow::{Wait, cost};
use core::net::SocketAddr;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_proto::{OpCode, SessionId};

/// Longer paths are truncated.
const MAX_PATH_CHARS: usize = 256;

/// The slowest request since the metrics were last updated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowRequest {
    /// The operation.
    pub op: OpCode,
    /// The request's path, or the first path of a multi. Empty if there is none.
    pub path: String,
    /// Session of the client.
    pub session: SessionId,
    /// Address of the client.
    pub peer: SocketAddr,
    /// Time from the arrival of the request to its reply, milliseconds.
    pub latency_ms: u64,
    /// What the request waited for; `None` if building the reply took most of the time.
    pub wait: Option<Wait>,
    /// The number of other requests that exceeded the threshold in the same period.
    pub others: u64,
}

impl Front {
    /// Records requests that take longer than this in [`FrontStats::slowest`](super::FrontStats).
    pub fn set_slow_request_threshold(&mut self, latency_ms: u64) {
        self.logs.slow_threshold_ms = latency_ms;
    }

    /// Returns whether slow requests are logged. The front then keeps the bodies of submitted
    /// requests, so that it can log their paths.
    #[inline]
    pub(super) fn logs_slow_requests(&self) -> bool {
        self.logs.slow_threshold_ms != u64::MAX
    }

    #[cold]
    pub(super) fn record_slow_request(
        &mut self,
        slot: u32,
        op: OpCode,
        request: &[u8],
        latency_ms: u64,
        wait: Option<Wait>,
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
        cost::for_each_operation(op, request, |_, part| {
            if path.is_empty() {
                // The path is unchecked, and a line break in it would forge a line of the log.
                let start: String = part.chars().take(MAX_PATH_CHARS).collect();
                path = Escaped::new(start, Notation::Placeholder('?')).to_string();
            }
        });

        let connection = &self.connections[slot as usize];
        let session = connection.session;
        let peer = connection.peer;
        self.stats.slowest =
            Some(SlowRequest { op, path, session, peer, latency_ms, wait, others });
    }
}
