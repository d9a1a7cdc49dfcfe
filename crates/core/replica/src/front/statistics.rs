//! Statistics of the connections, for the four-letter commands and the metrics.

use super::{ClientAhead, Front, LENGTH_BYTES, LargeFrame, SlowRequest, Wait};
use crate::execution::inbox::AnsweredRequest;
use crate::limits::meter::ReadMetrics;
use crate::wire::request::{ConnId, Identities, Now};
use core::net::SocketAddr;
use oxkeeper_proto::{OpCode, SessionId};
use oxkeeper_tree::LONG_REPLY_BYTES;
use std::ops::Range;

/// Statistics of one connection, for `cons` and `stat`.
#[derive(Clone, Debug)]
pub struct ConnectionStats {
    /// Number of received frames.
    pub received: u64,
    /// Number of sent frames.
    pub sent: u64,
    /// Operation of the last answered request.
    pub last_op: Option<OpCode>,
    /// xid of the last answered request; -1 before the first.
    pub last_cxid: i64,
    /// zxid of the last reply; -1 before the first.
    pub last_zxid: i64,
    /// When the last request was answered, in monotonic milliseconds.
    pub last_response_ms: u64,
    /// Latency of the last request, milliseconds.
    pub last_latency_ms: u64,
    /// Latencies of all requests.
    pub latency: Latency,
    /// Time that the reactor has spent on this connection, nanoseconds: reading, answering,
    /// validating its writes, and sending.
    pub cpu_ns: u64,
    /// Size of the received frames with their length fields.
    pub received_bytes: u64,
    /// Bytes that the socket has taken, before any encryption.
    pub sent_bytes: u64,
    /// Time for which rate limits have delayed its requests, milliseconds.
    pub delayed_ms: u64,
}

impl Default for ConnectionStats {
    fn default() -> Self {
        Self {
            received: 0,
            sent: 0,
            last_op: None,
            last_cxid: -1,
            last_zxid: -1,
            last_response_ms: 0,
            last_latency_ms: 0,
            latency: Latency::default(),
            cpu_ns: 0,
            received_bytes: 0,
            sent_bytes: 0,
            delayed_ms: 0,
        }
    }
}

/// Minimum, maximum and sum of latencies.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    /// Number of latencies.
    pub count: u64,
    /// Their sum, milliseconds.
    pub total_ms: u64,
    /// The lowest, milliseconds; 0 if there is none.
    pub min_ms: u64,
    /// The highest, milliseconds.
    pub max_ms: u64,
}

impl Latency {
    fn add(&mut self, ms: u64) {
        self.min_ms = if self.count == 0 { ms } else { self.min_ms.min(ms) };
        self.max_ms = self.max_ms.max(ms);
        self.count += 1;
        self.total_ms += ms;
    }
}

/// Statistics of one front. The server resets those fields that it adds to its metrics.
#[derive(Clone, Debug, Default)]
pub struct FrontStats {
    /// Number of received frames.
    pub received: u64,
    /// Number of sent frames.
    pub sent: u64,
    /// Size of the received frames with their length fields.
    pub received_bytes: u64,
    /// Size of the replies to requests without length fields.
    pub response_bytes: u64,
    /// Size of the notifications without length fields.
    pub watch_bytes: u64,
    /// Sizes of replies and notifications since the metrics were last updated.
    pub sizes: Option<Sizes>,
    /// Number of connect requests.
    pub connects: u64,
    /// Number of connect requests that resume a session.
    pub revalidations: u64,
    /// Number of replies whose connection had closed.
    pub stale_replies: u64,
    /// Number of operations that an ACL has denied.
    pub denied: u64,
    /// Reads since the metrics were last updated.
    pub reads: ReadMetrics,
    /// Answered requests since the metrics were last updated.
    pub answered: Vec<AnsweredRun>,
    /// Number of connect requests that the throttle rejected.
    pub throttled_connects: u64,
    /// Number of connections closed for exceeding the budget of large requests.
    pub large_rejected: u64,
    /// Tokens missing from the throttle at each connect request since the metrics were last
    /// updated.
    pub token_deficits: Vec<u64>,
    /// Clients that were refused for their zxid, since the metrics were last updated.
    pub clients_ahead: Vec<ClientAhead>,
    /// Frames that were nearly too long, since the metrics were last updated.
    pub large_frames: Vec<LargeFrame>,
    /// Clients that tried SASL although the server has no JAAS section, since the metrics were
    /// last updated.
    pub unconfigured_sasl: Vec<SocketAddr>,
    /// See [`Front::set_slow_request_threshold`].
    pub slowest: Option<SlowRequest>,
}

/// Consecutive answered requests that had the same operation and latency, stored as one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnsweredRun {
    /// The operation.
    pub op: OpCode,
    /// The latency, milliseconds.
    pub latency_ms: u64,
    /// Number of the requests.
    pub count: u64,
}

/// Sizes of sent frames in bytes, without length fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The last size.
    pub last: usize,
    /// The smallest size.
    pub min: usize,
    /// The largest size.
    pub max: usize,
}

impl FrontStats {
    #[inline]
    pub(super) fn add_size(&mut self, bytes: usize) {
        self.sizes = Some(match self.sizes {
            Some(Sizes { min, max, .. }) => {
                Sizes { last: bytes, min: min.min(bytes), max: max.max(bytes) }
            }
            None => Sizes { last: bytes, min: bytes, max: bytes },
        });
    }
}

/// A connection as `cons`, `stat` and `dump` show it.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// Distinguishes the connection from earlier and later ones in its slot.
    pub id: ConnId,
    /// Its slot in the front, which identifies its watches.
    pub slot: u32,
    /// Address of the client.
    pub peer: SocketAddr,
    /// Its session; [`SessionId::NONE`] before it has one.
    pub session: SessionId,
    /// Negotiated timeout, milliseconds.
    pub timeout_ms: i32,
    /// When the connection was accepted, milliseconds since 1970.
    pub established_ms: i64,
    /// Number of unanswered requests.
    pub queued: usize,
    /// Whether back-pressure allows reading from it.
    pub reading: bool,
    /// Whether it has connected to the secure client port.
    pub uses_secure_port: bool,
    /// Size of the replies and events that the socket has not taken yet.
    pub unsent_bytes: usize,
    /// Its `ip` identity and those that it has authenticated with.
    pub identities: Identities,
    /// Its statistics.
    pub stats: ConnectionStats,
}

impl Front {
    /// Resets the statistics of the connections in these slots (`crst`).
    pub fn reset_connection_stats(&mut self, slots: Range<u32>) {
        for connection in self.connections.iter_mut().skip(slots.start as usize).take(slots.len()) {
            connection.stats = ConnectionStats::default();
        }
    }

    /// Counts a frame of `bytes`, including its length field. The reactor calls this for
    /// four-letter commands.
    #[inline]
    pub fn count_received(&mut self, slot: u32, bytes: usize) {
        let stats = &mut self.connections[slot as usize].stats;
        stats.received += 1;
        stats.received_bytes += bytes as u64;
        self.stats.received += 1;
        self.stats.received_bytes += bytes as u64;
    }

    /// Counts time that the reactor has worked for a connection.
    #[inline]
    pub fn add_cpu_time(&mut self, slot: u32, us: u64) {
        self.connections[slot as usize].stats.cpu_ns += us * 1000;
    }

    /// Counts a sent frame that answers no request.
    #[inline]
    pub(super) fn count_sent(&mut self, slot: u32) {
        self.connections[slot as usize].stats.sent += 1;
        self.stats.sent += 1;
    }

    /// Counts a reply of `bytes`, including its length field. `request` is the body of its request,
    /// or empty.
    #[inline]
    pub(super) fn count_reply(
        &mut self,
        slot: u32,
        now: Now,
        answered: AnsweredRequest,
        request: &[u8],
        bytes: usize,
        wait: Option<Wait>,
    ) {
        let bytes = bytes.saturating_sub(LENGTH_BYTES);
        // Warn only for ordinary clients: ClickHouse does not have the Java client's limit on
        // replies.
        if bytes >= LONG_REPLY_BYTES && self.keeper_features(slot).is_empty() {
            self.record_large_reply(slot, answered.op, request, bytes);
        }
        self.stats.response_bytes += bytes as u64;
        self.stats.add_size(bytes);
        self.count_answered(slot, now, answered, request, wait);
    }

    /// Counts an answered request and its latency.
    #[inline(always)]
    pub(super) fn count_answered(
        &mut self,
        slot: u32,
        now: Now,
        answered: AnsweredRequest,
        request: &[u8],
        wait: Option<Wait>,
    ) {
        let now_ms = now.mono_ms.max(self.time_slice.now_ms());
        let latency_ms = now_ms.saturating_sub(answered.received_ms);
        if latency_ms > self.logs.slow_threshold_ms {
            self.record_slow_request(slot, answered.op, request, latency_ms, wait);
        }

        let stats = &mut self.connections[slot as usize].stats;
        stats.sent += 1;
        stats.last_op = Some(answered.op);
        // Negative xids belong to pings and SetWatches, which the client library sends by itself.
        if answered.xid >= 0 {
            stats.last_cxid = i64::from(answered.xid);
        }
        stats.last_zxid = answered.zxid;
        stats.last_response_ms = now_ms;
        stats.last_latency_ms = latency_ms;
        stats.latency.add(latency_ms);

        self.stats.sent += 1;
        match self.stats.answered.last_mut() {
            Some(run) if run.op == answered.op && run.latency_ms == latency_ms => run.count += 1,
            _ => self.stats.answered.push(AnsweredRun { op: answered.op, latency_ms, count: 1 }),
        }
    }
}
