//! The front of a reactor: its connections, the order of their replies, and the reads.
//!
//! A front performs no I/O. The reactor calls it as follows:
//!
//! 1. [`Front::accept`] for a new connection.
//! 2. [`Front::drain`] after taking the tree for reading. It delivers what the core has put into
//!    the inbox.
//! 3. [`Front::frame`] for each received frame, while the tree is still locked, unless
//!    [`Front::is_paused`] and until [`Front::is_slice_over`]. The returned [`Flow`] decides what
//!    happens next.
//! 4. Move [`Front::submissions`] to the core, in order.
//! 5. Send the bytes in [`Outlets::out`], unless [`Front::is_held`]. If [`Front::is_lease_due`],
//!    [`Front::drain`] comes first.
//! 6. [`Front::answer_backlog`] once they are sent, if [`Front::has_backlog`].
//! 7. [`Front::closed`] for a connection that is gone.
//!
//! Each submodule implements one part of [`Front`].

mod authentication;
mod credit;
mod delays;
mod events;
mod forecast;
mod handshake;
mod keeper;
mod leases;
mod liveness;
mod log_gate;
mod long_frames;
mod on_call;
mod pace;
mod reloading;
mod replies;
mod requests;
mod slow;
mod statistics;
mod waiting;
pub mod witness;

pub use authentication::{Exchanges, LoginStep};
pub use log_gate::{LeftOut, LogGate};
pub use long_frames::LongFrame;
pub use on_call::{Inquiry, closer, is_closer};
pub use pace::SLICE_US;
pub use slow::{SlowRequest, Wait};
pub use statistics::{AnsweredRun, ConnectionInfo, ConnectionStats, FrontStats, Latency, Sizes};

use crate::audit::Auditor;
use crate::blocks::Blocks;
use crate::core::Input;
use crate::frame::{self, Gap};
use crate::inbox::{FrontShared, Inbox, Service};
use crate::limits::Limits;
use crate::limits::unsent::Pressure;
use crate::request::{ConnId, Identities, Now};
use crate::sessions::Reports;
use core::net::SocketAddr;
use credit::Unanswered;
use delays::{Delays, Rules};
use events::Runs;
use leases::LeaseView;
use liveness::LastTouch;
use oxkeeper_auth::{Identity, Schemes};
use oxkeeper_proto::SessionId;
use oxkeeper_tree::{Near, Tree};
use pace::Pace;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// Size of the length field of a frame.
const LENGTH_BYTES: usize = 4;
/// Size of the header of a reply: xid, zxid and error.
const HEADER_BYTES: usize = 16;
/// Paths of a closed connection whose watches are removed at a time.
const UNWATCHED_AT_ONCE: usize = 128;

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
    /// Throttle of new sessions and budgets of large requests.
    pub limits: Arc<Limits>,
    /// Reports of active sessions to the leader, which the core counts.
    pub reports: Arc<Reports>,
    /// Whether clients are served from the start. A member of an ensemble waits for
    /// [`Item::Serve`](crate::inbox::Item::Serve).
    pub serves: bool,
    /// Whether new sessions are local. A server without a leader can only open and close local
    /// ones.
    pub local_sessions: bool,
}

/// The reactor's side of the connections.
pub trait Outlets {
    /// Returns the buffer of bytes to send on a connection.
    fn out(&mut self, slot: u32) -> &mut Vec<u8>;
    /// Closes the connection once its buffer is sent.
    fn close(&mut self, slot: u32);
    /// Resumes reading from the connection.
    fn resume(&mut self, slot: u32);

    /// Takes the shared parts that belong at these positions of [`Outlets::out`]. Unless the
    /// implementation can send them as they are, they are copied there.
    fn splice(&mut self, slot: u32, gaps: &mut Vec<Gap>) {
        frame::fill_gaps(self.out(slot), gaps);
    }

    /// Returns whether the connection has so few unsent bytes that more reads may be answered.
    fn has_room(&mut self, slot: u32) -> bool {
        self.out(slot).len() <= Pressure::Low.allowance_bytes()
    }
}

/// What to do with a connection after a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Read the next frame.
    Continue,
    /// Read nothing until [`Outlets::resume`].
    Pause,
    /// Close the connection at once.
    Drop,
    /// Close the connection once its buffer is sent.
    Close,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The slot is free.
    Free,
    /// The next frame is a connect request.
    Connect,
    /// The connect request waits for a leader.
    Waiting,
    /// The core has been asked for the session.
    Opening,
    /// Requests are served.
    Open,
    /// Nothing more is read.
    Closing,
}

struct Connection {
    generation: u32,
    stage: Stage,
    peer: SocketAddr,
    identities: Identities,
    session: SessionId,
    timeout_ms: i32,
    /// Whether the client's protocol has the flag for read-only servers.
    knows_read_only: bool,
    /// Whether it is in [`Front::paused`].
    is_paused: bool,
    /// Whether it only waits for the peer to close it, see [`Front::hide`].
    is_hidden: bool,
    is_by_secure_port: bool,
    /// Whether the server has ended it. Nothing more is sent.
    is_ended: bool,
    /// Whether its output waits for the member's lease, see [`Front::is_held`].
    is_held: bool,
    /// Whether the client has closed its side. What it has sent before may be unread.
    has_left: bool,
    /// The flags of Keeper's dialect that it has read.
    keeper: oxkeeper_proto::keeper::Features,
    last_touch: LastTouch,
    /// The connect request while it waits for a leader.
    request: Option<Box<[u8]>>,
    /// The throttle has admitted it already.
    is_admitted: bool,
    unanswered: Unanswered,
    /// In a box, since there is none without rate limits.
    delays: Option<Box<Delays>>,
    /// Size of its output after the last attempt to send it.
    unsent_bytes: usize,
    /// Size of all events that it was sent.
    event_bytes: u64,
    established_ms: i64,
    stats: ConnectionStats,
}

impl Connection {
    /// Returns the number of requests without an answer.
    fn queued(&self) -> usize {
        self.unanswered.len() + self.delays.as_ref().map_or(0, |delays| delays.len())
    }
}

/// The connections of one reactor. The module documentation explains which methods to call when.
pub struct Front {
    index: u16,
    shared: Arc<FrontShared>,
    schemes: Arc<Schemes>,
    options: FrontOptions,
    /// Number of unanswered writes on the whole server.
    in_flight: Arc<AtomicUsize>,
    connections: Vec<Connection>,
    /// Number of connections that are not hidden.
    shown_count: usize,
    service: Service,
    free: Vec<u32>,
    /// Slots of closed connections. They become free at the next [`Front::drain`], which discards
    /// their last items.
    limbo: Vec<u32>,
    /// Slots of closed connections that still have watches. Each drain removes some.
    unwatching: VecDeque<u32>,
    paused: Vec<u32>,
    /// Connections whose parked reads can be answered once the inbox is empty.
    runnable: Vec<u32>,
    /// Connections that wait for a leader, oldest first. Some may be gone.
    waiting: VecDeque<ConnId>,
    /// Whether they are let in: the history of the present leader is applied.
    lets_in: bool,
    /// See [`Front::quiesce`].
    is_quiescing: bool,
    /// When the throttle may have tokens for them, milliseconds.
    throttled_until_ms: Option<u64>,
    lease: LeaseView,
    /// Memory for the bodies of writes.
    bodies: Blocks,
    /// Inputs for the core, in order.
    pub submissions: Vec<Input>,
    /// Statistics of the front.
    pub stats: FrontStats,
    /// SASL exchanges of the connections.
    pub exchanges: Exchanges,
    /// The audit log, if enabled.
    pub audit: Option<Auditor>,
    /// Hears of the connections of sessions.
    pub witness: Option<Arc<dyn witness::Witness>>,
    /// An empty inbox whose memory is reused.
    spare: Inbox,
    runs: Runs,
    pace: Pace,
    rules: Rules,
    keeper: keeper::Keeper,
    /// When connections that wait for a rate limit or for memory are looked at again. Some may be
    /// gone.
    timers: BinaryHeap<Reverse<(u64, ConnId)>>,
    /// How much of the budget for unsent bytes is used. The reactor sets it.
    pub pressure: Pressure,
    /// The sum of [`Unanswered::reserved_bytes`].
    reserved_bytes: usize,
    /// What [`Front::frame_with_gaps`] has left out of its reply.
    pub gaps: Vec<Gap>,
    /// Slower requests are noted, milliseconds.
    slow_above_ms: u64,
    gates: Gates,
    on_call: on_call::OnCall,
    /// The parent of the node that was read last.
    near: RefCell<Near>,
}

/// The gates of the log lines for refusals that ZooKeeper does not make.
#[derive(Default)]
struct Gates {
    multi_read: LogGate,
    frame: LogGate,
    identities: LogGate,
    out_of_touch: LogGate,
    lease: LogGate,
}

/// What the handler of a request needs besides the front.
struct Context<'a> {
    now: Now,
    tree: &'a Tree,
    slot: u32,
    out: &'a mut Vec<u8>,
    /// When the request arrived, milliseconds of the monotonic clock.
    arrived_ms: u64,
    /// What it has waited for since then.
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
        let service = if options.serves { Service::Full } else { Service::None };
        Self {
            index,
            shared,
            schemes,
            options,
            in_flight,
            connections: Vec::new(),
            shown_count: 0,
            service,
            free: Vec::new(),
            limbo: Vec::new(),
            unwatching: VecDeque::new(),
            paused: Vec::new(),
            runnable: Vec::new(),
            waiting: VecDeque::new(),
            lets_in: false,
            is_quiescing: false,
            throttled_until_ms: None,
            lease: LeaseView::default(),
            bodies: Blocks::default(),
            submissions: Vec::new(),
            stats: FrontStats::default(),
            exchanges: Exchanges::default(),
            audit: None,
            witness: None,
            spare: Inbox::default(),
            runs: Runs::default(),
            pace: Pace::default(),
            rules: Rules::default(),
            keeper: Default::default(),
            timers: BinaryHeap::new(),
            pressure: Pressure::Low,
            reserved_bytes: 0,
            gaps: Vec::new(),
            slow_above_ms: u64::MAX,
            gates: Gates::default(),
            on_call: Default::default(),
            near: RefCell::default(),
        }
    }

    /// Adds a connection and returns its slot.
    pub fn accept(&mut self, now: Now, peer: SocketAddr) -> u32 {
        let mut connection = Connection {
            generation: 0,
            stage: Stage::Connect,
            peer,
            identities: Arc::new(vec![Identity::ip(peer.ip())]),
            session: SessionId::NONE,
            timeout_ms: 0,
            knows_read_only: false,
            is_paused: false,
            is_hidden: false,
            is_by_secure_port: false,
            is_ended: false,
            is_held: false,
            has_left: false,
            keeper: Default::default(),
            last_touch: LastTouch::default(),
            request: None,
            is_admitted: false,
            unanswered: Unanswered::default(),
            delays: None,
            unsent_bytes: 0,
            event_bytes: 0,
            established_ms: now.wall_ms,
            stats: ConnectionStats::default(),
        };
        self.shown_count += 1;
        if let Some(slot) = self.free.pop() {
            connection.generation = self.connections[slot as usize].generation.wrapping_add(1);
            self.connections[slot as usize] = connection;
            slot
        } else {
            self.connections.push(connection);
            u32::try_from(self.connections.len() - 1).expect("fewer connections than 2^32")
        }
    }

    /// Handles a received frame. The caller holds the tree for reading, and has called
    /// [`Front::drain`] since it took it.
    pub fn frame(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Flow {
        let flow = self.frame_with_gaps(now, tree, slot, (bytes, now.mono_ms), out);
        frame::fill_gaps(out, &mut self.gaps);
        flow
    }

    /// Does the same as [`Front::frame`] for a frame that may have arrived earlier, and copies
    /// nothing large. The caller passes [`Front::gaps`] to [`Outlets::splice`] if there are any.
    #[inline(always)]
    pub fn frame_with_gaps(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        (bytes, arrived_ms): (&[u8], u64),
        out: &mut Vec<u8>,
    ) -> Flow {
        self.count_received(slot, bytes.len() + LENGTH_BYTES);
        self.pace.spend(1 + bytes.len() / pace::EFFORT_BYTES);
        let mut context = Context { now, tree, slot, out, arrived_ms, wait: Wait::Turn };
        match self.connections[slot as usize].stage {
            Stage::Connect => self.connect(&mut context, bytes),
            Stage::Open if self.rules.apply => self.limited_request(&mut context, bytes),
            Stage::Open => self.request(&mut context, bytes),
            Stage::Waiting | Stage::Opening | Stage::Closing | Stage::Free => Flow::Pause,
        }
    }

    /// Notes that the client has closed its side.
    pub fn left(&mut self, slot: u32) {
        self.connections[slot as usize].has_left = true;
    }

    /// Removes a connection that is gone.
    pub fn closed(&mut self, slot: u32) {
        if matches!(self.connections[slot as usize].stage, Stage::Open | Stage::Closing) {
            self.tell_witness(slot, witness::Sighting::Disconnected);
        }
        let id = self.id(slot);
        let connection = &mut self.connections[slot as usize];
        if connection.stage == Stage::Free {
            return;
        }
        if connection.session != SessionId::NONE {
            self.submissions.push(Input::Detach { connection: id, session: connection.session });
        }
        self.shown_count -= usize::from(!connection.is_hidden);
        connection.stage = Stage::Free;
        connection.generation = connection.generation.wrapping_add(1);
        self.reserved_bytes -= connection.unanswered.reserved_bytes;
        if let Some(delays) = connection.delays.take() {
            delays.end(&mut self.rules);
        }
        for (_, load) in std::mem::take(&mut connection.unanswered).loads {
            self.options.limits.release(load);
        }
        connection.identities = Arc::default();
        self.exchanges.close(slot);
        connection.request = None;
        let mut watches = self.shared.change_watches();
        watches.mark_closed(slot, id.generation);
        if watches.remove_some(slot, UNWATCHED_AT_ONCE) {
            self.limbo.push(slot);
        } else {
            self.unwatching.push_back(slot);
        }
    }

    /// Removes watches of closed connections for one slice. Their events are dropped meanwhile.
    fn unwatch(&mut self) {
        self.pace.restart();
        while let Some(&slot) = self.unwatching.front().filter(|_| !self.pace.is_over) {
            if self.shared.change_watches().remove_some(slot, UNWATCHED_AT_ONCE) {
                self.unwatching.pop_front();
                self.limbo.push(slot);
            }
            self.pace.spend(pace::COSTLY);
        }
        self.pace.restart();
    }

    /// Returns whether the connection has or requests a session.
    pub fn has_session(&self, slot: u32) -> bool {
        !matches!(self.connections[slot as usize].stage, Stage::Free | Stage::Connect)
    }

    /// Returns whether the connection has a session and its requests are served.
    pub fn is_open(&self, slot: u32) -> bool {
        self.connections[slot as usize].stage == Stage::Open
    }

    /// Returns whether the connection has a session and no request without an answer.
    pub fn is_answered(&self, slot: u32) -> bool {
        self.is_open(slot) && self.connections[slot as usize].queued() == 0
    }

    /// Returns whether slots of closed connections wait for the next [`Front::drain`].
    pub fn has_closed_slots(&self) -> bool {
        !self.limbo.is_empty() || !self.unwatching.is_empty()
    }

    /// Returns the session of a connection, [`SessionId::NONE`] if it has none.
    pub fn session(&self, slot: u32) -> SessionId {
        self.connections[slot as usize].session
    }

    /// Returns the negotiated session timeout in milliseconds, 0 before the connect request.
    pub fn timeout_ms(&self, slot: u32) -> u64 {
        u64::try_from(self.connections[slot as usize].timeout_ms).unwrap_or(0)
    }

    /// Returns all connections except hidden ones, for the four-letter words.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionInfo> {
        self.connections_in(0..self.slot_count())
    }

    /// Returns the number of [`Front::connections`], in constant time.
    pub fn connection_count(&self) -> usize {
        self.shown_count
    }

    /// Returns the number of slots, free ones included.
    pub fn slot_count(&self) -> u32 {
        self.connections.len() as u32
    }

    /// Returns those of [`Front::connections`] that have these slots.
    pub fn connections_in(&self, slots: Range<u32>) -> impl Iterator<Item = ConnectionInfo> {
        (slots.start..slots.end.min(self.slot_count())).filter_map(|slot| {
            let c = &self.connections[slot as usize];
            (c.stage != Stage::Free && !c.is_hidden).then(|| ConnectionInfo {
                id: self.id(slot),
                slot,
                peer: c.peer,
                session: c.session,
                timeout_ms: c.timeout_ms,
                established_ms: c.established_ms,
                queued: c.queued(),
                reading: !self.is_paused(slot),
                is_by_secure_port: c.is_by_secure_port,
                unsent_bytes: c.unsent_bytes,
                identities: c.identities.clone(),
                stats: c.stats.clone(),
            })
        })
    }

    /// Notes that a connection has come by the port for TLS.
    pub fn note_secure_port(&mut self, slot: u32) {
        self.connections[slot as usize].is_by_secure_port = true;
    }

    /// Excludes a connection from [`Front::connections`]. The reactor calls this after answering a
    /// four-letter word, because the peer may close the connection late.
    pub fn hide(&mut self, slot: u32) {
        let connection = &mut self.connections[slot as usize];
        if !std::mem::replace(&mut connection.is_hidden, true) && connection.stage != Stage::Free {
            self.shown_count -= 1;
        }
    }

    /// Returns the session of each slot, for `wchc` and `wchp`.
    pub fn sessions_by_slot(&self) -> Vec<SessionId> {
        self.connections.iter().map(|c| c.session).collect()
    }

    /// Returns the probability that the throttle rejects a connect request although there are
    /// tokens.
    pub fn connection_drop_chance(&self) -> f64 {
        self.options.limits.drop_chance()
    }

    /// Passes the shared parts of the last reply on.
    #[inline]
    fn hand_gaps(&mut self, slot: u32, outlets: &mut impl Outlets) {
        if !self.gaps.is_empty() {
            outlets.splice(slot, &mut self.gaps);
        }
    }

    #[inline]
    fn id(&self, slot: u32) -> ConnId {
        ConnId { front: self.index, slot, generation: self.connections[slot as usize].generation }
    }

    /// Returns the connection with this id unless it is gone.
    #[inline]
    fn connection(&mut self, id: ConnId) -> Option<&mut Connection> {
        self.connections
            .get_mut(id.slot as usize)
            .filter(|c| c.generation == id.generation && c.stage != Stage::Free)
    }
}
