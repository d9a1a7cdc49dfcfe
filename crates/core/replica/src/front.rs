//! The client-facing state machine. Each I/O thread (*reactor*) has one [`Front`], which owns its
//! connections, answers reads from the tree, submits writes to the core, and keeps each
//! connection's replies in request order.
//!
//! A front performs no I/O. The reactor calls it as follows:
//!
//! 1. [`Front::accept`] for a new connection.
//! 2. [`Front::drain`] after taking the tree for reading. It delivers what the core has put into
//!    the inbox.
//! 3. [`Front::frame`] for each received frame, while the tree is still locked, if
//!    [`Front::may_read`] and until [`Front::is_slice_over`]. The returned [`Flow`] decides what
//!    happens next.
//! 4. Move [`Front::submissions`] to the core, in order.
//! 5. Send the bytes in [`ConnectionOutputs::out`], unless [`Front::is_held`]. If
//!    [`Front::is_lease_check_due`], [`Front::drain`] comes first.
//! 6. [`Front::run_backlog`] once they are sent, if [`Front::has_backlog`].
//! 7. [`Front::review`] when it is due.
//! 8. [`Front::closed`] for a connection that is gone.
//!
//! [`crate::limits::flow`] decides what has to wait.
//!
//! A *slot* is a connection's index in its front. A *slice* is the CPU time that one connection
//! gets before the next is served. A *shared part* is a large piece of a reply that is sent by
//! reference instead of being copied.

mod admin;
mod authentication;
mod backlog;
mod clickhouse;
mod connect_queue;
mod connections;
mod denials;
mod events;
mod handshake;
mod hidden_events;
mod large_frames;
mod lease;
mod liveness;
mod reloading;
mod replies;
mod requests;
mod sending;
pub mod session_listener;
mod slow_requests;
mod statistics;

pub use admin::{AdminRequest, is_operator_identity, operator_identity};
pub use authentication::SaslStep;
pub use handshake::ClientAhead;
pub use large_frames::LargeFrame;
pub use slow_requests::SlowRequest;
pub use statistics::{AnsweredRun, ConnectionInfo, ConnectionStats, FrontStats, Latency, Sizes};

use crate::core::Input;
use crate::core::sessions::SessionReportCounter;
use crate::execution::audit::Auditor;
use crate::execution::inbox::{FrontShared, Inbox, Service};
use crate::limits::Limits;
use crate::limits::flow::time_slice::{self, TimeSlice};
use crate::limits::flow::{FlowControl, Retained, Wait};
use crate::wire::frame::{self, SharedPart};
use crate::wire::request::{ConnId, Now};
use authentication::SaslExchanges;
use connect_queue::ConnectQueue;
use connections::{Connection, Connections, Stage};
use core::net::SocketAddr;
use events::EventBatches;
use lease::LeaseView;
use oxkeeper_auth::Schemes;
use oxkeeper_base::log_limiter::LogLimiter;
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_tree::{ParentCache, Tree};
use oxkeeper_zab::BumpAllocator;
use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// Size of the length field of a frame.
const LENGTH_BYTES: usize = 4;
/// Size of the header of a reply: xid, zxid and error.
const HEADER_BYTES: usize = 16;

/// Configuration of a front.
#[derive(Clone, Debug)]
pub struct FrontOptions {
    /// Width of the expiry buckets, milliseconds.
    pub tick_ms: u64,
    /// Lowest session timeout, milliseconds.
    pub min_session_timeout_ms: i32,
    /// Highest session timeout, milliseconds.
    pub max_session_timeout_ms: i32,
    /// Maximum size of a string or buffer in a request, bytes.
    pub max_length: i32,
    /// Number of unanswered writes on the whole server above which connections with unanswered
    /// requests are not read (`zookeeper.globalOutstandingLimit`).
    pub outstanding_limit: usize,
    /// The server-wide limits: the connection throttle, the memory budgets and the rate limits.
    pub limits: Arc<Limits>,
    /// The number of session reports that the core has sent to the leader. After each report, the
    /// front must touch active sessions again.
    pub reports: Arc<SessionReportCounter>,
    /// Whether clients are served from the start. A member of an ensemble waits for
    /// [`Item::Serve`](crate::execution::inbox::Item::Serve).
    pub serves: bool,
    /// Whether new sessions are local. A server without a leader can only open and close local
    /// ones.
    pub local_sessions: bool,
}

/// The reactor's side of the connections.
pub trait ConnectionOutputs {
    /// Returns the send buffer of a connection. The call also tells the reactor to look at the
    /// connection, for output or for a backlog.
    fn out(&mut self, slot: u32) -> &mut Vec<u8>;
    /// Closes the connection once its buffer is sent.
    fn close(&mut self, slot: u32);
    /// Resumes reading from the connection.
    fn resume(&mut self, slot: u32);

    /// Takes the shared parts that belong at these positions of [`ConnectionOutputs::out`]. Unless
    /// the implementation can send them as they are, they are copied there.
    fn splice(&mut self, slot: u32, shared_parts: &mut Vec<SharedPart>) {
        frame::inline_shared_parts(self.out(slot), shared_parts);
    }

    /// Returns the size of the connection's output, shared parts included.
    fn pending_bytes(&mut self, slot: u32) -> usize {
        self.out(slot).len()
    }

    /// Returns the memory that the connection's output retains, for the budget of unsent bytes.
    fn retained(&mut self, slot: u32) -> Retained {
        let bytes = self.pending_bytes(slot);
        Retained { total_bytes: bytes, share_bytes: bytes }
    }
}

/// What to do with a connection after a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Read the next frame.
    Continue,
    /// Read nothing until [`ConnectionOutputs::resume`].
    Pause,
    /// Close the connection at once.
    Drop,
    /// Close the connection once its buffer is sent.
    Close,
}

/// The connections of one reactor. The module documentation explains which methods to call when.
pub struct Front {
    index: u16,
    shared: Arc<FrontShared>,
    schemes: Arc<Schemes>,
    options: FrontOptions,
    connections: Connections,
    service: Service,
    connect_queue: ConnectQueue,
    lease: LeaseView,
    flow: FlowControl,
    time_slice: TimeSlice,
    /// Inputs for the core that the reactor has not taken yet, in order.
    submissions: Vec<Input>,
    event_batches: EventBatches,
    sasl_exchanges: SaslExchanges,
    keeper: clickhouse::KeeperState,
    admin: admin::AdminState,
    stats: FrontStats,
    logs: Logs,
    log_limiters: LogLimiters,
    scratch: Scratch,
}

/// The optional logs of what clients do.
struct Logs {
    audit: Option<Auditor>,
    session_listener: Option<Arc<dyn session_listener::SessionListener>>,
    /// Requests with a higher latency than this are logged. `u64::MAX` disables the slow request
    /// log.
    slow_threshold_ms: u64,
    denials: denials::DenialLimiter,
}

/// Memory that is reused between requests.
#[derive(Default)]
struct Scratch {
    /// Allocates the copies of write bodies that go to the core.
    bodies: BumpAllocator,
    /// An empty inbox, which `drain` swaps with the shared one.
    spare: Inbox,
    /// The shared parts of the current reply.
    shared_parts: Vec<SharedPart>,
    /// The parent of the znode that was read last.
    parent_cache: RefCell<ParentCache>,
}

/// Rate limiters for the log messages about rejections that ZooKeeper would not make.
#[derive(Default)]
struct LogLimiters {
    multi_read: LogLimiter,
    frame: LogLimiter,
    identities: LogLimiter,
    ensemble_name: LogLimiter,
    no_quorum_contact: LogLimiter,
    later_zxid: LogLimiter,
    doubtful_password: LogLimiter,
    lease: LogLimiter,
    eviction: LogLimiter,
}

/// What the handler of a request needs besides the front.
struct Context<'a> {
    now: Now,
    tree: &'a Tree,
    slot: u32,
    out: &'a mut Vec<u8>,
    /// When the request arrived, in monotonic milliseconds.
    arrived_ms: u64,
    /// What the request has waited for since it arrived.
    wait: Wait,
}

impl Front {
    /// Creates a front without connections. `in_flight` counts the unanswered writes of all fronts.
    pub fn new(
        index: u16,
        shared: Arc<FrontShared>,
        schemes: Arc<Schemes>,
        options: FrontOptions,
        in_flight: Arc<AtomicUsize>,
    ) -> Self {
        let service = if options.serves { Service::Full { epoch: 0 } } else { Service::None };
        Self {
            index,
            shared,
            schemes,
            flow: FlowControl::new(
                options.limits.clone(),
                in_flight,
                options.outstanding_limit,
                options.min_session_timeout_ms.unsigned_abs().into(),
            ),
            options,
            connections: Connections::default(),
            service,
            connect_queue: ConnectQueue::default(),
            lease: LeaseView::default(),
            time_slice: TimeSlice::default(),
            submissions: Vec::new(),
            event_batches: EventBatches::default(),
            sasl_exchanges: SaslExchanges::default(),
            keeper: Default::default(),
            admin: Default::default(),
            stats: FrontStats::default(),
            logs: Logs {
                audit: None,
                session_listener: None,
                slow_threshold_ms: u64::MAX,
                denials: Default::default(),
            },
            log_limiters: LogLimiters::default(),
            scratch: Scratch::default(),
        }
    }

    /// Returns the inputs for the core, which the caller takes in order.
    #[inline]
    pub fn submissions(&mut self) -> &mut Vec<Input> {
        &mut self.submissions
    }

    /// Returns the statistics. The caller resets those that it has recorded.
    #[inline]
    pub fn stats(&mut self) -> &mut FrontStats {
        &mut self.stats
    }

    /// Returns the large payloads of the reply that [`Front::frame_with_shared_parts`] has just
    /// written, each with the offset in the send buffer at which it belongs.
    #[inline]
    pub fn shared_parts(&mut self) -> &mut Vec<SharedPart> {
        &mut self.scratch.shared_parts
    }

    /// Enables the audit log.
    pub fn enable_audit(&mut self) {
        self.logs.audit = Some(Auditor::default());
    }

    /// Returns the audit log, if it is enabled.
    #[inline]
    pub fn audit(&mut self) -> Option<&mut Auditor> {
        self.logs.audit.as_mut()
    }

    /// Returns the state of flow control.
    #[inline]
    pub fn flow(&self) -> &FlowControl {
        &self.flow
    }

    /// Returns whether a connection with this much pending output may be read.
    #[inline]
    pub fn may_read(&self, slot: u32, pending_bytes: usize) -> bool {
        matches!(self.connections[slot as usize].stage, Stage::Connect | Stage::Open)
            && self.flow.read_wait_reason(slot, pending_bytes).is_none()
    }

    /// Returns whether flow control forbids reading the connection even without pending output.
    #[inline]
    pub fn is_paused(&self, slot: u32) -> bool {
        self.flow.read_wait_reason(slot, 0).is_some()
    }

    /// Gives the front the monotonic clock in microseconds, so that it works in slices. The caller
    /// must then serve [`Front::has_backlog`].
    pub fn set_clock(&mut self, clock: fn() -> u64) {
        self.time_slice = TimeSlice::new(clock);
    }

    /// Begins the slice of a connection.
    #[inline]
    pub fn begin_slice(&mut self, now_us: u64) {
        self.time_slice.begin(now_us);
    }

    /// Returns whether the connection has used up its slice.
    #[inline]
    pub fn is_slice_over(&self) -> bool {
        self.time_slice.is_over()
    }

    /// Adds a connection and returns its slot.
    pub fn accept(&mut self, now: Now, peer: SocketAddr) -> u32 {
        let slot = self.connections.insert(now, peer);
        self.flow.open(slot);
        slot
    }

    /// Handles a received frame. The caller must hold the tree's read lock, and must have called
    /// [`Front::drain`] after taking that lock, so that the client gets each watch event before a
    /// reply that shows its change.
    pub fn frame(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Flow {
        let flow = self.frame_with_shared_parts(now, tree, slot, (bytes, now.mono_ms), out);
        frame::inline_shared_parts(out, &mut self.scratch.shared_parts);
        flow
    }

    /// Like [`Front::frame`], with two differences. The frame comes with its arrival time, which
    /// may be earlier than `now`. And large payloads of the reply are not copied into `out`: if
    /// [`Front::shared_parts`] is not empty afterwards, the caller passes it to
    /// [`ConnectionOutputs::splice`].
    #[inline(always)]
    pub fn frame_with_shared_parts(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        (bytes, arrived_ms): (&[u8], u64),
        out: &mut Vec<u8>,
    ) -> Flow {
        self.count_received(slot, bytes.len() + LENGTH_BYTES);
        self.time_slice.spend(1 + bytes.len() / time_slice::BYTES_PER_COST_UNIT);

        let mut context = Context { now, tree, slot, out, arrived_ms, wait: Wait::Turn };
        match self.connections[slot as usize].stage {
            Stage::Connect => self.connect(&mut context, bytes),
            Stage::Open if self.flow.is_throttling() => {
                self.rate_limited_request(&mut context, bytes)
            }
            Stage::Open => self.request(&mut context, bytes),
            Stage::Waiting | Stage::Opening | Stage::Closing | Stage::Free => Flow::Pause,
        }
    }

    /// Records that the client has closed its side.
    pub fn mark_peer_closed(&mut self, slot: u32) {
        self.connections[slot as usize].has_peer_closed = true;
    }

    /// Removes a connection that is gone.
    pub fn closed(&mut self, slot: u32) {
        let connection = &self.connections[slot as usize];
        if matches!(connection.stage, Stage::Open | Stage::Closing) {
            let last_zxid = Some(Zxid(connection.stats.last_zxid)).filter(|zxid| zxid.0 > 0);
            let event = session_listener::SessionEvent::Disconnected { last_zxid };
            self.notify_session_listener(slot, event);
        }

        let id = self.id(slot);
        let connection = &mut self.connections[slot as usize];
        if connection.stage == Stage::Free {
            return;
        }

        if connection.session != SessionId::NONE {
            self.submissions.push(Input::Detach { connection: id, session: connection.session });
        }
        self.flow.close(slot);
        self.sasl_exchanges.close(slot);
        self.connections.remove(slot, &self.shared);
    }

    /// Returns whether the connection has or requests a session.
    pub fn has_session(&self, slot: u32) -> bool {
        !matches!(self.connections[slot as usize].stage, Stage::Free | Stage::Connect)
    }

    /// Returns whether the connection has a session and its requests are served.
    #[inline]
    pub fn is_open(&self, slot: u32) -> bool {
        self.connections[slot as usize].stage == Stage::Open
    }

    /// Returns whether the connection has a session and no request without an answer.
    pub fn is_idle(&self, slot: u32) -> bool {
        self.is_open(slot) && self.flow.queued(slot) == 0
    }

    /// Returns whether slots of closed connections wait for the next [`Front::drain`].
    pub fn has_closed_slots(&self) -> bool {
        self.connections.has_closed()
    }

    /// Returns the session of a connection, [`SessionId::NONE`] if it has none.
    pub fn session(&self, slot: u32) -> SessionId {
        self.connections[slot as usize].session
    }

    /// Returns the negotiated session timeout in milliseconds, 0 before the connect request.
    pub fn timeout_ms(&self, slot: u32) -> u64 {
        u64::try_from(self.connections[slot as usize].timeout_ms).unwrap_or(0)
    }

    /// Returns all connections except hidden ones, for the four-letter commands.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionInfo> {
        self.connections_in(0..self.slot_count())
    }

    /// Returns the number of [`Front::connections`], in constant time.
    pub fn connection_count(&self) -> usize {
        self.connections.visible_count()
    }

    /// Returns the number of slots, free ones included.
    pub fn slot_count(&self) -> u32 {
        self.connections.len() as u32
    }

    /// Returns those of [`Front::connections`] that have these slots.
    pub fn connections_in(&self, slots: Range<u32>) -> impl Iterator<Item = ConnectionInfo> {
        (slots.start..slots.end.min(self.slot_count())).filter_map(|slot| {
            let connection = &self.connections[slot as usize];
            (connection.stage != Stage::Free && !connection.is_hidden).then(|| ConnectionInfo {
                id: self.id(slot),
                slot,
                peer: connection.peer,
                session: connection.session,
                timeout_ms: connection.timeout_ms,
                established_ms: connection.established_ms,
                queued: self.flow.queued(slot),
                reading: !self.is_paused(slot),
                uses_secure_port: connection.uses_secure_port,
                unsent_bytes: self.flow.unsent_bytes(slot),
                identities: connection.identities.clone(),
                stats: connection.stats.clone(),
            })
        })
    }

    /// Records that a connection has connected to the secure client port.
    pub fn mark_secure_port(&mut self, slot: u32) {
        self.connections[slot as usize].uses_secure_port = true;
    }

    /// Excludes a connection from [`Front::connections`]. The reactor calls this after answering a
    /// four-letter command, because the peer may close the connection late.
    pub fn hide(&mut self, slot: u32) {
        self.connections.hide(slot);
    }

    /// Returns the probability that the throttle rejects a connect request although there are
    /// tokens.
    pub fn connection_drop_chance(&self) -> f64 {
        self.options.limits.drop_chance()
    }

    /// Passes the shared parts of the last reply to the connection's send buffer.
    #[inline]
    fn splice_shared_parts(&mut self, slot: u32, outputs: &mut impl ConnectionOutputs) {
        if !self.scratch.shared_parts.is_empty() {
            outputs.splice(slot, &mut self.scratch.shared_parts);
        }
    }

    #[inline]
    fn id(&self, slot: u32) -> ConnId {
        ConnId { front: self.index, slot, generation: self.connections[slot as usize].generation }
    }

    /// Returns the connection with this id unless it is gone.
    #[inline]
    fn connection(&mut self, id: ConnId) -> Option<&mut Connection> {
        self.connections.get_mut(id.slot as usize).filter(|connection| {
            connection.generation == id.generation && connection.stage != Stage::Free
        })
    }
}
