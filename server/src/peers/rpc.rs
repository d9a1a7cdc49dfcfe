//! RPC between servers: sends an opaque request to other servers and collects their responses.
//!
//! It uses the election connections, which already connect all servers with quorum TLS and SASL, so
//! it needs no extra port or option. Heartbeats share these connections. To avoid delaying them, a
//! response is fetched in chunks, one per round trip.

use super::PeerSockets;
use super::election_links::ElectionLinks;
use super::election_links::rpc_frame::{Kind, RpcFrame};
use super::election_thread::SharedElection;
use crate::system::clock;
use crate::system::locks::unpoisoned;
use bytes::Bytes;
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_zab::{HostPort, Sid};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The size of a part of an answer, and the usual bound of a question. TCP sends as much without
/// waiting for an acknowledgement.
pub const PART_BYTES: usize = 12 << 10;
/// Begins the requests of `oxkeeper.autoReconfig`; all others are JSON.
pub const MEMBERSHIP_PREFIX: &[u8] = b"membership";
/// Bound on an answer.
const MAX_ANSWER_BYTES: usize = 4 << 20;
/// Answers whose further parts can be fetched. A new one replaces the oldest.
const MAX_HELD: usize = 16;
/// Time for a connection to be made, and then for the member to take the question.
const ACCEPT_TIMEOUT_MS: u64 = 1500;
/// Time for each part of an answer.
const PART_MS: u64 = 5000;
/// Time for all answers.
const ALL_MS: u64 = 15_000;
/// A server that has ignored a request gets no more on that connection for this long. This spares
/// callers the timeout, and keeps requests from pushing votes out of its queue.
const IGNORED_MS: u64 = 5000;
/// Interval at which a question is tried again that could not be sent.
const RETRY: Duration = Duration::from_millis(20);

/// Why a member has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcError {
    Unreachable,
    /// It is connected and ignores the question.
    Silent,
    /// It has taken the question, or has too many.
    Busy,
}

/// A question of another member.
pub struct RpcRequest {
    pub from: Sid,
    id: u64,
    pub question: Bytes,
}

/// What the asking threads share with the election thread. Its lock comes after that of the
/// connections.
#[derive(Default)]
pub struct RpcState {
    state: Mutex<State>,
    arrived: Condvar,
}

#[derive(Default)]
struct State {
    last_id: u64,
    /// For each open question of ours, the latest RPC frame of each member.
    open: BTreeMap<u64, BTreeMap<Sid, RpcFrame>>,
    held: VecDeque<(Sid, u64, Bytes)>,
    /// Handles a question without blocking, or returns false.
    handler: Option<Box<dyn Fn(RpcRequest) -> bool + Send>>,
    /// The same for those that begin with [`MEMBERSHIP_PREFIX`].
    membership_handler: Option<Box<dyn Fn(RpcRequest) -> bool + Send>>,
    /// The connection that a member had when it failed to take a question, and until when that
    /// counts.
    ignored: BTreeMap<Sid, (Option<Token>, u64)>,
}

impl RpcState {
    /// Handles the RPC frames that have arrived. Never waits.
    pub(super) fn hear(&self, links: &mut ElectionLinks, registry: &Registry, now_ms: u64) {
        for (from, letter) in links.take_rpc_frames() {
            let reply = unpoisoned(self.state.lock()).hear(from, letter);
            match reply {
                Some(reply) => drop(links.send_rpc_frame(registry, from, &reply, now_ms)),
                None => self.arrived.notify_all(),
            }
        }
    }
}

impl State {
    fn hear(&mut self, from: Sid, letter: RpcFrame) -> Option<RpcFrame> {
        self.ignored.remove(&from);
        let id = letter.id;
        match letter.kind {
            Kind::Question => {
                let asked = RpcRequest { from, id, question: letter.content };
                let is_membership = asked.question.starts_with(MEMBERSHIP_PREFIX);
                let handler = self.membership_handler.as_ref().filter(|_| is_membership);
                let is_taken =
                    handler.or(self.handler.as_ref()).is_some_and(|handler| handler(asked));
                Some(RpcFrame::new(if is_taken { Kind::Taken } else { Kind::Busy }, id))
            }
            Kind::More => {
                Some(self.part(from, id, letter.offset).unwrap_or(RpcFrame::new(Kind::Busy, id)))
            }
            Kind::Taken | Kind::Busy | Kind::Part => {
                self.open.get_mut(&id)?.insert(from, letter);
                None
            }
        }
    }

    /// Returns a part of a held answer, and forgets the answer with its last part.
    fn part(&mut self, to: Sid, id: u64, offset: usize) -> Option<RpcFrame> {
        let at = self.held.iter().position(|held| (held.0, held.1) == (to, id))?;
        let answer = self.held[at].2.clone();
        let end = offset + answer.len().checked_sub(offset)?.min(PART_BYTES);
        if end == answer.len() {
            self.held.remove(at);
        }
        let content = answer.slice(offset..end);
        Some(RpcFrame { offset, total: answer.len(), content, ..RpcFrame::new(Kind::Part, id) })
    }
}

/// The progress of a question to one member.
struct Exchange {
    member: Sid,
    unsent: Option<RpcFrame>,
    /// The connection on which the question was sent.
    link: Option<Token>,
    is_taken: bool,
    deadline_ms: u64,
    received: Vec<u8>,
    outcome: Option<Result<(), RpcError>>,
}

impl Exchange {
    fn receive(&mut self, letter: RpcFrame, now_ms: u64) {
        (self.is_taken, self.deadline_ms) = (true, now_ms + PART_MS);
        let end = self.received.len() + letter.content.len();
        let fits = letter.offset == self.received.len()
            && end <= letter.total
            && letter.total <= MAX_ANSWER_BYTES;
        match letter.kind {
            Kind::Taken => {}
            Kind::Part if fits => {
                self.received.extend_from_slice(&letter.content);
                self.outcome = (end == letter.total).then_some(Ok(()));
                self.unsent =
                    Some(RpcFrame { offset: end, ..RpcFrame::new(Kind::More, letter.id) });
            }
            Kind::Part | Kind::Busy | Kind::Question | Kind::More => {
                self.outcome = Some(Err(RpcError::Busy))
            }
        }
    }

    fn give_up(&mut self) {
        self.outcome = Some(Err(match self.link {
            _ if self.is_taken => RpcError::Busy,
            Some(_) => RpcError::Silent,
            None => RpcError::Unreachable,
        }));
    }
}

/// The other members, for any thread.
#[derive(Clone)]
pub struct Members(Arc<SharedElection>);

impl PeerSockets {
    pub fn members(&self) -> Members {
        // An answer to a question of an earlier process must not match one of ours.
        unpoisoned(self.election.questions.state.lock()).last_id =
            clock::now().wall_ms.cast_unsigned() << 16;
        Members(self.election.clone())
    }
}

impl Members {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        unpoisoned(self.0.questions.state.lock())
    }

    /// Passes the questions of other members to `handler` from now on. It must not block, and
    /// returns false if it is busy.
    pub fn take_questions(&self, handler: Box<dyn Fn(RpcRequest) -> bool + Send>) {
        self.state().handler = Some(handler);
    }

    /// As [`Self::take_questions`], for those that begin with [`MEMBERSHIP_PREFIX`].
    pub fn take_membership_requests(&self, handler: Box<dyn Fn(RpcRequest) -> bool + Send>) {
        self.state().membership_handler = Some(handler);
    }

    /// Returns whether this server's election port is bound.
    pub fn is_listening(&self) -> bool {
        self.0.lock().listening().next().is_some()
    }

    /// Returns the configured election addresses of a server.
    pub fn election_addresses(&self, sid: Sid) -> Vec<HostPort> {
        self.0.lock().addresses(sid)
    }

    pub fn answer(&self, RpcRequest { from, id, .. }: RpcRequest, answer: Vec<u8>) {
        let mut state = self.state();
        if state.held.len() >= MAX_HELD {
            state.held.pop_front();
        }
        state.held.push_back((from, id, answer.into()));
        let Some(first) = state.part(from, id, 0) else { return };
        drop(state);
        self.0.change(|links, registry| {
            links.send_rpc_frame(registry, from, &first, clock::now_ms());
        });
    }

    /// Asks these members at once, and returns their answers in the same order.
    pub fn ask(
        &self,
        members: &[Sid],
        question: Bytes,
        is_stopping: impl Fn() -> bool,
    ) -> Vec<Result<Vec<u8>, RpcError>> {
        let begun_ms = clock::now_ms();
        let id = {
            let mut state = self.state();
            state.last_id += 1;
            let id = state.last_id;
            state.open.insert(id, BTreeMap::new());
            id
        };
        let begin = |member: &Sid| Exchange {
            member: *member,
            unsent: Some(RpcFrame {
                content: question.clone(),
                ..RpcFrame::new(Kind::Question, id)
            }),
            link: None,
            is_taken: false,
            deadline_ms: begun_ms + ACCEPT_TIMEOUT_MS,
            received: Vec::new(),
            outcome: None,
        };
        let mut exchanges: Vec<Exchange> = members.iter().map(begin).collect();
        let is_open = |exchange: &Exchange| exchange.outcome.is_none();
        while exchanges.iter().any(is_open) {
            exchanges.iter_mut().filter(|exchange| is_open(exchange)).for_each(|e| self.send(e));
            let mut letters = self.wait(id);
            let now_ms = clock::now_ms();
            for exchange in exchanges.iter_mut().filter(|exchange| is_open(exchange)) {
                if let Some(letter) = letters.remove(&exchange.member) {
                    exchange.receive(letter, now_ms);
                } else if now_ms >= exchange.deadline_ms {
                    exchange.give_up();
                    if !exchange.is_taken {
                        let entry = (exchange.link, now_ms + IGNORED_MS);
                        self.state().ignored.insert(exchange.member, entry);
                    }
                }
                if is_open(exchange) && (now_ms >= begun_ms + ALL_MS || is_stopping()) {
                    exchange.give_up();
                }
            }
        }
        self.state().open.remove(&id);
        let result = |exchange: Exchange| Some(exchange.outcome?.map(|()| exchange.received));
        exchanges.into_iter().filter_map(result).collect()
    }

    fn send(&self, exchange: &mut Exchange) {
        let Some(letter) = exchange.unsent.take() else { return };
        self.0.change(|links, registry| {
            let (member, now_ms) = (exchange.member, clock::now_ms());
            let link = links.reach(registry, member, now_ms);
            let ignored = self.state().ignored.get(&member).copied();
            if ignored.is_some_and(|(then, until_ms)| then == link && until_ms > now_ms) {
                exchange.link = link;
                exchange.give_up();
            } else if !links.send_rpc_frame(registry, member, &letter, now_ms) {
                exchange.unsent = Some(letter);
            } else if !exchange.is_taken {
                (exchange.link, exchange.deadline_ms) = (link, now_ms + ACCEPT_TIMEOUT_MS);
            }
        });
    }

    /// Waits a moment for RPC frames about a question, and returns them.
    fn wait(&self, id: u64) -> BTreeMap<Sid, RpcFrame> {
        let has_none = |state: &mut State| state.open.get(&id).is_some_and(BTreeMap::is_empty);
        let waited = self.0.questions.arrived.wait_timeout_while(self.state(), RETRY, has_none);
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
            is_taken: false,
            deadline_ms: 0,
            received: Vec::new(),
            outcome: None,
        }
    }

    #[test]
    fn rpc_response_is_fetched_in_chunks_and_then_released() {
        for (length, expected) in [(0, 1), (PART_BYTES, 1), (2 * PART_BYTES + 1, 3)] {
            let answer: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let (mut state, mut exchange, mut parts) = (State::default(), exchange(), 0);
            state.held.push_back((Sid(1), 7, answer.clone().into()));
            // Neither another member nor an offset after the end gets anything.
            assert_eq!((state.part(Sid(3), 7, 0), state.part(Sid(1), 7, usize::MAX)), (None, None));
            let mut more = RpcFrame::new(Kind::More, 7);
            while exchange.outcome.is_none() {
                exchange.receive(state.hear(Sid(1), more).expect("a reply"), 0);
                (more, parts) = (exchange.unsent.take().expect("a request"), parts + 1);
            }
            assert_eq!((exchange.outcome, parts), (Some(Ok(())), expected));
            assert!(exchange.received == answer && state.held.is_empty());
        }
    }

    #[test]
    fn chunk_with_invalid_offset_or_length_fails_the_rpc() {
        for (offset, total) in [(1, 9), (0, 2), (0, MAX_ANSWER_BYTES + 1)] {
            let mut exchange = exchange();
            let content = "abc".into();
            exchange
                .receive(RpcFrame { offset, total, content, ..RpcFrame::new(Kind::Part, 1) }, 0);
            assert_eq!((exchange.outcome, exchange.received.len()), (Some(Err(RpcError::Busy)), 0));
        }
    }
}
