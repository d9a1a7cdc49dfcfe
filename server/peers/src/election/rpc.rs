//! RPC between servers: sends an opaque request to other servers and collects their responses.
//!
//! It uses the election connections, which already connect all servers with quorum TLS and SASL, so
//! it needs no extra port or option. Heartbeats share these connections. To avoid delaying them, a
//! response is fetched in chunks, one per round trip.

use super::links::ElectionLinks;
use super::links::rpc_frame::{Kind, RpcFrame};
use super::thread::SharedElection;
use crate::timers::{
    RPC_ACCEPT_TIMEOUT_MS, RPC_CHUNK_TIMEOUT_MS, RPC_IGNORED_MS, RPC_RETRY_INTERVAL,
    RPC_TOTAL_TIMEOUT_MS,
};
use bytes::Bytes;
use oxkeeper_monitor::health::DuplicateId;
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::{HostPort, Sid};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Condvar, Mutex};

/// The size of a chunk of a response, and the normal limit of a request. TCP can send this many
/// bytes without waiting for an acknowledgement, so a chunk does not hold back a heartbeat.
pub const CHUNK_BYTES: usize = 12 << 10;
/// Begins the requests of `oxkeeper.autoReconfig`; all others are JSON.
pub const MEMBERSHIP_PREFIX: &[u8] = b"membership";
/// The size limit of a response.
const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// Responses whose further chunks can be fetched. A new one replaces the oldest.
const MAX_PENDING_RESPONSES: usize = 16;

/// Why a member has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcError {
    Unreachable,
    /// The member is connected but ignores the request, as ZooKeeper does.
    Silent,
    /// The member has too many requests, or has accepted this one and not delivered a valid
    /// response in time.
    Busy,
}

/// A request of another member.
pub struct RpcRequest {
    pub from: Sid,
    id: u64,
    pub payload: Bytes,
}

/// What the calling threads share with the election thread. Its lock is taken after that of the
/// connections.
#[derive(Default)]
pub struct RpcState {
    state: Mutex<State>,
    /// Notified when a frame arrives that answers one of our requests.
    arrived: Condvar,
}

#[derive(Default)]
struct State {
    last_id: u64,
    /// For each open request of ours, the latest RPC frame of each member.
    open: BTreeMap<u64, BTreeMap<Sid, RpcFrame>>,
    pending_responses: VecDeque<PendingResponse>,
    /// Handles the requests of other members.
    handler: Option<Handler>,
    /// Handles the requests that begin with [`MEMBERSHIP_PREFIX`].
    membership_handler: Option<Handler>,
    /// For each member that has ignored a request: its connection at that time (`None` if there was
    /// none), and a monotonic instant. Until that instant, calls to the member fail at once, unless
    /// its connection has changed.
    ignored: BTreeMap<Sid, (Option<Token>, u64)>,
}

/// Accepts a request without blocking, or returns false if it is busy.
type Handler = Box<dyn Fn(RpcRequest) -> bool + Send>;

/// A response whose caller has not fetched all chunks.
struct PendingResponse {
    to: Sid,
    id: u64,
    content: Bytes,
}

impl RpcState {
    /// Handles the RPC frames that have arrived. Never waits.
    pub(super) fn handle_frames(
        &self,
        links: &mut ElectionLinks,
        registry: &Registry,
        now_ms: u64,
    ) {
        for (from, frame) in links.take_rpc_frames() {
            let reply = unpoisoned(self.state.lock()).handle_frame(from, frame);
            match reply {
                Some(reply) => {
                    // If the reply cannot be sent at once, the caller runs into its timeout.
                    links.send_rpc_frame(registry, from, &reply, now_ms);
                }
                None => self.arrived.notify_all(),
            }
        }
    }
}

impl State {
    /// Returns the reply, or `None` if the frame answers a request of ours.
    fn handle_frame(&mut self, from: Sid, frame: RpcFrame) -> Option<RpcFrame> {
        self.ignored.remove(&from);

        let id = frame.id;
        match frame.kind {
            Kind::Request => {
                let request = RpcRequest { from, id, payload: frame.content };
                let is_membership = request.payload.starts_with(MEMBERSHIP_PREFIX);
                let handler = self.membership_handler.as_ref().filter(|_| is_membership);
                let is_accepted =
                    handler.or(self.handler.as_ref()).is_some_and(|handler| handler(request));
                Some(RpcFrame::new(if is_accepted { Kind::Accepted } else { Kind::Busy }, id))
            }
            Kind::NextChunk => {
                Some(self.chunk(from, id, frame.offset).unwrap_or(RpcFrame::new(Kind::Busy, id)))
            }
            Kind::Accepted | Kind::Busy | Kind::Chunk => {
                self.open.get_mut(&id)?.insert(from, frame);
                None
            }
        }
    }

    /// Returns a chunk of a pending response, and forgets the response with its last chunk.
    fn chunk(&mut self, to: Sid, id: u64, offset: usize) -> Option<RpcFrame> {
        let at = self.pending_responses.iter().position(|it| it.to == to && it.id == id)?;
        let response = self.pending_responses[at].content.clone();
        let end = offset + response.len().checked_sub(offset)?.min(CHUNK_BYTES);
        if end == response.len() {
            self.pending_responses.remove(at);
        }

        let content = response.slice(offset..end);
        Some(RpcFrame { offset, total: response.len(), content, ..RpcFrame::new(Kind::Chunk, id) })
    }
}

/// The progress of a request to one member.
struct Exchange {
    member: Sid,
    /// The frame to send next: first the request, then each request for a further chunk.
    unsent: Option<RpcFrame>,
    /// The connection on which the request was sent.
    link: Option<Token>,
    /// Whether the member has answered with any frame.
    is_accepted: bool,
    /// The monotonic instant by which the next frame from the member must arrive.
    deadline_ms: u64,
    received: Vec<u8>,
    /// `None` while the exchange is in progress. On success, the response is in `received`.
    outcome: Option<Result<(), RpcError>>,
}

impl Exchange {
    fn new(member: Sid, request: RpcFrame, now_ms: u64) -> Self {
        Self {
            member,
            unsent: Some(request),
            link: None,
            is_accepted: false,
            deadline_ms: now_ms + RPC_ACCEPT_TIMEOUT_MS,
            received: Vec::new(),
            outcome: None,
        }
    }

    fn is_open(&self) -> bool {
        self.outcome.is_none()
    }

    fn receive(&mut self, frame: RpcFrame, now_ms: u64) {
        self.is_accepted = true;
        self.deadline_ms = now_ms + RPC_CHUNK_TIMEOUT_MS;

        let end = self.received.len() + frame.content.len();
        let fits = frame.offset == self.received.len()
            && end <= frame.total
            && frame.total <= MAX_RESPONSE_BYTES;
        match frame.kind {
            Kind::Accepted => {}
            Kind::Chunk if fits => {
                self.received.extend_from_slice(&frame.content);
                self.outcome = (end == frame.total).then_some(Ok(()));
                self.unsent =
                    Some(RpcFrame { offset: end, ..RpcFrame::new(Kind::NextChunk, frame.id) });
            }
            Kind::Chunk | Kind::Busy | Kind::Request | Kind::NextChunk => {
                self.outcome = Some(Err(RpcError::Busy))
            }
        }
    }

    fn give_up(&mut self) {
        self.outcome = Some(Err(match self.link {
            _ if self.is_accepted => RpcError::Busy,
            Some(_) => RpcError::Silent,
            None => RpcError::Unreachable,
        }));
    }
}

/// A handle for RPCs with the other members, which any thread can use.
#[derive(Clone)]
pub struct PeerRpc(Arc<SharedElection>);

impl PeerRpc {
    pub(crate) fn new(election: Arc<SharedElection>) -> Self {
        // Derive the request ids from the wall clock, so that a late response to an earlier process
        // of this server cannot match a new request.
        unpoisoned(election.rpc.state.lock()).last_id = clock::now().wall_ms.cast_unsigned() << 16;
        Self(election)
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        unpoisoned(self.0.rpc.state.lock())
    }

    /// Passes the requests of other members to `handler` from now on. It must not block, and
    /// returns false if it is busy.
    pub fn set_request_handler(&self, handler: Handler) {
        self.state().handler = Some(handler);
    }

    /// As [`Self::set_request_handler`], for those that begin with [`MEMBERSHIP_PREFIX`].
    pub fn set_membership_handler(&self, handler: Handler) {
        self.state().membership_handler = Some(handler);
    }

    /// Returns whether this server's election port is bound.
    pub fn is_listening(&self) -> bool {
        self.0.lock().listening().next().is_some()
    }

    /// Returns the servers that are refused because they claim a member's id.
    pub fn duplicates(&self) -> Vec<DuplicateId> {
        self.0.lock().claims().duplicates()
    }

    /// Returns the configured election addresses of a server.
    pub fn election_addresses(&self, sid: Sid) -> Vec<HostPort> {
        self.0.lock().addresses(sid)
    }

    /// Sends the first chunk of the response to a request, and keeps the rest until the caller
    /// fetches it.
    pub fn respond(&self, RpcRequest { from, id, .. }: RpcRequest, response: Vec<u8>) {
        let mut state = self.state();
        if state.pending_responses.len() >= MAX_PENDING_RESPONSES {
            state.pending_responses.pop_front();
        }
        state.pending_responses.push_back(PendingResponse {
            to: from,
            id,
            content: response.into(),
        });
        let Some(first) = state.chunk(from, id, 0) else { return };
        drop(state);

        self.0.update(|links, registry| {
            links.send_rpc_frame(registry, from, &first, clock::now_ms());
        });
    }

    /// Sends a request to these members concurrently, and returns their responses in that order.
    pub fn call(
        &self,
        members: &[Sid],
        payload: Bytes,
        is_stopping: impl Fn() -> bool,
    ) -> Vec<Result<Vec<u8>, RpcError>> {
        let start_ms = clock::now_ms();
        let id = self.open_request();
        let request = RpcFrame { content: payload, ..RpcFrame::new(Kind::Request, id) };
        let mut exchanges: Vec<Exchange> = members
            .iter()
            .map(|member| Exchange::new(*member, request.clone(), start_ms))
            .collect();

        while exchanges.iter().any(Exchange::is_open) {
            for exchange in exchanges.iter_mut().filter(|exchange| exchange.is_open()) {
                self.send(exchange);
            }

            let mut frames = self.wait(id);
            let now_ms = clock::now_ms();
            for exchange in exchanges.iter_mut().filter(|exchange| exchange.is_open()) {
                if let Some(frame) = frames.remove(&exchange.member) {
                    exchange.receive(frame, now_ms);
                } else if now_ms >= exchange.deadline_ms {
                    self.time_out(exchange, now_ms);
                }
                if exchange.is_open()
                    && (now_ms >= start_ms + RPC_TOTAL_TIMEOUT_MS || is_stopping())
                {
                    exchange.give_up();
                }
            }
        }

        self.state().open.remove(&id);
        let result = |exchange: Exchange| Some(exchange.outcome?.map(|()| exchange.received));
        exchanges.into_iter().filter_map(result).collect()
    }

    /// Returns the id for a new request, whose frames are kept from now on.
    fn open_request(&self) -> u64 {
        let mut state = self.state();
        state.last_id += 1;
        let id = state.last_id;
        state.open.insert(id, BTreeMap::new());
        id
    }

    fn time_out(&self, exchange: &mut Exchange, now_ms: u64) {
        exchange.give_up();
        if !exchange.is_accepted {
            self.state().ignored.insert(exchange.member, (exchange.link, now_ms + RPC_IGNORED_MS));
        }
    }

    fn send(&self, exchange: &mut Exchange) {
        let Some(frame) = exchange.unsent.take() else { return };
        self.0.update(|links, registry| {
            let member = exchange.member;
            let now_ms = clock::now_ms();
            let link = links.ensure_connected(registry, member, now_ms);

            let ignored = self.state().ignored.get(&member).copied();
            if ignored
                .is_some_and(|(ignored_link, until_ms)| ignored_link == link && until_ms > now_ms)
            {
                exchange.link = link;
                exchange.give_up();
            } else if !links.send_rpc_frame(registry, member, &frame, now_ms) {
                exchange.unsent = Some(frame);
            } else if !exchange.is_accepted {
                exchange.link = link;
                exchange.deadline_ms = now_ms + RPC_ACCEPT_TIMEOUT_MS;
            }
        });
    }

    /// Waits a moment for RPC frames about a request, and returns them.
    fn wait(&self, id: u64) -> BTreeMap<Sid, RpcFrame> {
        let has_none = |state: &mut State| state.open.get(&id).is_some_and(BTreeMap::is_empty);
        let waited =
            self.0.rpc.arrived.wait_timeout_while(self.state(), RPC_RETRY_INTERVAL, has_none);
        let (mut state, _) = unpoisoned(waited);
        state.open.insert(id, BTreeMap::new()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exchange() -> Exchange {
        Exchange {
            member: Sid(2),
            unsent: None,
            link: None,
            is_accepted: false,
            deadline_ms: 0,
            received: Vec::new(),
            outcome: None,
        }
    }

    #[test]
    fn rpc_response_is_fetched_in_chunks_and_then_released() {
        for (length, expected) in [(0, 1), (CHUNK_BYTES, 1), (2 * CHUNK_BYTES + 1, 3)] {
            let response: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let (mut state, mut exchange, mut chunks) = (State::default(), exchange(), 0);
            state.pending_responses.push_back(PendingResponse {
                to: Sid(1),
                id: 7,
                content: response.clone().into(),
            });
            // Neither another member nor an offset after the end gets anything.
            assert_eq!(
                (state.chunk(Sid(3), 7, 0), state.chunk(Sid(1), 7, usize::MAX)),
                (None, None)
            );
            let mut more = RpcFrame::new(Kind::NextChunk, 7);
            while exchange.outcome.is_none() {
                exchange.receive(state.handle_frame(Sid(1), more).expect("a reply"), 0);
                (more, chunks) = (exchange.unsent.take().expect("a request"), chunks + 1);
            }
            assert_eq!((exchange.outcome, chunks), (Some(Ok(())), expected));
            assert!(exchange.received == response && state.pending_responses.is_empty());
        }
    }

    #[test]
    fn chunk_with_invalid_offset_or_length_fails_the_rpc() {
        for (offset, total) in [(1, 9), (0, 2), (0, MAX_RESPONSE_BYTES + 1)] {
            let mut exchange = exchange();
            let content = "abc".into();
            exchange
                .receive(RpcFrame { offset, total, content, ..RpcFrame::new(Kind::Chunk, 1) }, 0);
            assert_eq!((exchange.outcome, exchange.received.len()), (Some(Err(RpcError::Busy)), 0));
        }
    }
}
