//! Random sequences of inputs: every accepted request completes exactly once and in order, and
//! nothing panics. Runs are reproducible; a failure names its seed.

use crate::common;

use crate::common::{OwnedOutput, SESSION, TestClient, connect_response, event, options, reply};
use fastrand::Rng;
use oxkeeper_client::{
    Input, Operation, PendingRequests, RequestBatch, SaslStep, State, WatcherId, WatchesToRemove,
};
use oxkeeper_proto::{ErrorCode, OpCode};
use std::collections::VecDeque;

/// The state that follows from the outputs, and the outstanding requests.
#[derive(Default)]
struct RequestTracker {
    next_tag: u64,
    /// Tags of accepted requests without completion, in order.
    open: VecDeque<u64>,
    /// Tags of `add_auth`, which complete in any order.
    open_auth: Vec<u64>,
    is_linked: bool,
    is_closing: bool,
    is_closed: bool,
    resolves: usize,
    probes: usize,
    sasl: usize,
}

impl RequestTracker {
    fn take_outputs(&mut self, world: &mut TestClient, seed: u64) {
        while let Some(seen) = world.outputs.pop_front() {
            match seen {
                OwnedOutput::Completed(tag, ..) => {
                    if let Some(at) = self.open_auth.iter().position(|open| *open == tag) {
                        self.open_auth.remove(at);
                    } else {
                        assert_eq!(
                            self.open.pop_front(),
                            Some(tag),
                            "seed {seed}: requests complete once and in order"
                        );
                    }
                }
                OwnedOutput::Connect(_) => {
                    assert!(!self.is_linked, "seed {seed}: a second link");
                    self.is_linked = true;
                }
                OwnedOutput::Disconnect => {
                    assert!(self.is_linked, "seed {seed}: no link to drop");
                    self.is_linked = false;
                }
                OwnedOutput::Resolve(_) => self.resolves += 1,
                OwnedOutput::Probe(_) => self.probes += 1,
                OwnedOutput::SaslStart | OwnedOutput::SaslToken(_) => self.sasl += 1,
                OwnedOutput::Closed => {
                    assert!(!self.is_closed, "seed {seed}: closed twice");
                    self.is_closed = true;
                }
                OwnedOutput::Watch(_, _, watchers) => assert!(!watchers.is_empty()),
                OwnedOutput::Session(_, watchers) => assert_eq!(watchers.last(), Some(&1000)),
                OwnedOutput::StartTls(_) => {}
            }
        }
    }

    fn tag(&mut self) -> u64 {
        self.next_tag += 1;
        self.next_tag
    }
}

/// A server that answers most requests correctly.
#[derive(Default)]
struct Server {
    has_session: bool,
    due: VecDeque<(i32, OpCode)>,
}

impl Server {
    fn answer(&mut self, random: &mut Rng) -> Vec<u8> {
        let Some((xid, op)) = self.due.pop_front() else {
            return event(random.u64(..6) as i32, "/a");
        };
        let error = if random.u64(..5) == 0 { ErrorCode::NO_NODE } else { ErrorCode::OK };
        match op {
            OpCode::AUTH if random.u64(..40) == 0 => reply(xid, 0, ErrorCode::AUTH_FAILED, b""),
            OpCode::AUTH | OpCode::PING | OpCode::SASL => reply(xid, 0, ErrorCode::OK, b""),
            _ => reply(xid, random.u64(..100) as i64, error, &vec![7; random.u64(..50) as usize]),
        }
    }
}

/// A client whose inputs are drawn from a seed.
struct Run {
    seed: u64,
    random: Rng,
    world: TestClient,
    tracker: RequestTracker,
    server: Server,
    batch: RequestBatch,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut options = options(if seed.is_multiple_of(3) {
            "one:1,127.0.0.1:2/x"
        } else {
            "127.0.0.1:1,127.0.0.1:2"
        });
        options.can_be_read_only = seed.is_multiple_of(2);
        options.sasl = seed.is_multiple_of(7);
        options.tls = seed.is_multiple_of(11);
        let (tracker, server, batch) = Default::default();
        Self {
            seed,
            random: Rng::with_seed(seed),
            world: TestClient::new(options),
            tracker,
            server,
            batch,
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random.u64(..bound)
    }

    fn check_outputs(&mut self) {
        self.tracker.take_outputs(&mut self.world, self.seed);
    }

    fn step(&mut self) {
        self.check_outputs();
        if !self.tracker.is_linked {
            self.server = Server::default();
        }
        match self.below(24) {
            0..=4 => self.submit(),
            // A late batch fails at once, before requests whose replies a closing client still
            // awaits.
            5 if !self.tracker.is_closing => self.submit_batch(),
            6 => {
                let tag = self.tracker.tag();
                if self.world.client.add_auth(self.world.now_ms, tag, b"digest", b"a:b").is_ok() {
                    self.tracker.open_auth.push(tag);
                }
                self.world.drain();
            }
            7 => {
                let tag = self.tracker.tag();
                self.tracker.open.push_back(tag);
                if self
                    .world
                    .client
                    .remove_watches(
                        self.world.now_ms,
                        tag,
                        b"/a",
                        WatchesToRemove::Any,
                        None,
                        false,
                    )
                    .is_err()
                {
                    self.tracker.open.pop_back();
                }
            }
            8..=10
                if matches!(
                    self.world.client.state(),
                    State::Connecting | State::TlsConnecting
                ) =>
            {
                self.world.input(Input::LinkUp);
                self.world.input(Input::TlsUp);
            }
            11..=17 if self.tracker.is_linked => self.exchange(),
            18 if self.tracker.is_linked => {
                self.tracker.is_linked = false;
                self.world.link_down();
            }
            19 => {
                let ms = self.below(3000);
                self.world.advance(ms);
            }
            20 | 21 if self.world.client.next_timer_ms().is_some() => {
                self.world.advance_to_next_timer()
            }
            22 => self.finish_tasks(),
            23 => self.inject_fault(),
            _ => {}
        }
    }

    fn submit(&mut self) {
        let tag = self.tracker.tag();
        let watch = (self.below(2) == 0).then_some(WatcherId(u128::from(self.below(4))));
        let path: &[u8] = if self.below(10) == 0 { b"bad" } else { b"/a" };
        // Recorded first, because the request may complete during the call.
        self.tracker.open.push_back(tag);
        if self
            .world
            .client
            .submit(self.world.now_ms, tag, &Operation::GetData { path, watch })
            .is_err()
        {
            self.tracker.open.pop_back();
        }
        self.world.drain();
    }

    fn submit_batch(&mut self) {
        let chroot = self.world.client.chroot().clone();
        for _ in 0..self.below(4) {
            let tag = self.tracker.tag();
            self.batch.push(&chroot, tag, &Operation::Sync { path: b"/a" }).expect("a valid path");
            self.tracker.open.push_back(tag);
        }
        self.world.client.submit_batch(self.world.now_ms, &mut self.batch);
        self.world.drain();
    }

    /// Passes requests to the server and some of its replies to the client.
    fn exchange(&mut self) {
        for frame in self.world.sent() {
            if self.server.has_session {
                self.server.due.push_back(common::header(&frame));
            } else {
                self.server.has_session = true;
                let session = if self.below(60) == 0 { 0 } else { SESSION };
                let is_read_only = self.below(3) == 0;
                self.world.input(Input::Received(&connect_response(6000, session, is_read_only)));
            }
        }
        if self.server.has_session {
            let mut bytes = Vec::new();
            for _ in 0..self.below(6) {
                bytes.extend(self.server.answer(&mut self.random));
            }
            let cut = self.below(bytes.len() as u64 + 1) as usize;
            self.world.input(Input::Received(&bytes[..cut]));
            self.world.input(Input::Received(&bytes[cut..]));
        }
    }

    /// Completes one resolution, one probe and one SASL step that the client waits for.
    fn finish_tasks(&mut self) {
        if self.tracker.resolves > 0 {
            self.tracker.resolves -= 1;
            let port = self.below(4) as u16;
            let addresses = if port == 0 { vec![] } else { vec![([127, 0, 0, 1], port).into()] };
            self.world.input(Input::Resolved(vec![addresses, vec![([127, 0, 0, 1], 2).into()]]));
        }
        if self.tracker.probes > 0 {
            self.tracker.probes -= 1;
            let is_read_write = self.below(2) == 0;
            self.world.input(Input::Probed { is_read_write });
        }
        if self.tracker.sasl > 0 {
            self.tracker.sasl -= 1;
            let steps = [
                SaslStep::Continue(b"t"),
                SaslStep::Done(Some(b"t")),
                SaslStep::Done(None),
                SaslStep::Done(None),
                SaslStep::Failed,
            ];
            let step = self.below(5) as usize;
            self.world.input(Input::Sasl(steps[step]));
        }
    }

    /// Sends garbage, closes the client or replaces its servers.
    fn inject_fault(&mut self) {
        match self.below(12) {
            0 => {
                let garbage: Vec<u8> = (0..self.below(40)).map(|_| self.random.u8(..)).collect();
                self.world.input(Input::Received(&garbage));
            }
            1 => {
                let pending =
                    if self.below(2) == 0 { PendingRequests::Fail } else { PendingRequests::Await };
                self.tracker.is_closing = true;
                self.world.client.close(self.world.now_ms, pending);
                self.world.drain();
            }
            2 => {
                let hosts = oxkeeper_client::ConnectString::hosts_like_c(
                    format!("127.0.0.1:{}", 1 + self.below(3)).as_bytes(),
                );
                self.world.client.set_servers(self.world.now_ms, hosts.expect("a valid list"));
                self.world.drain();
            }
            _ => {}
        }
    }

    /// Closes the client and lets its timers expire.
    fn finish(mut self) {
        let seed = self.seed;
        self.check_outputs();
        self.world.client.close(self.world.now_ms, PendingRequests::Await);
        self.world.drain();
        self.check_outputs();
        for timers in 0.. {
            let Some(timer_ms) = self.world.client.next_timer_ms() else { break };
            assert!(timers < 1000, "seed {seed}: endless timers");
            self.world.now_ms = self.world.now_ms.max(timer_ms);
            self.world.input(Input::Tick);
            self.check_outputs();
        }
        assert!(self.tracker.is_closed, "seed {seed}: not closed");
        assert!(
            self.tracker.open.is_empty() && self.tracker.open_auth.is_empty(),
            "seed {seed}: requests without completion"
        );
        assert!(!self.tracker.is_linked, "seed {seed}: the link is still open");
    }
}

#[test]
fn every_request_completes_exactly_once() {
    for seed in 0..3000 {
        let mut run = Run::new(seed);
        for _ in 0..400 {
            run.step();
        }
        run.finish();
    }
}

#[test]
fn random_bytes_cause_no_panic() {
    for seed in 0..3000 {
        let mut random = Rng::with_seed(seed);
        let mut world = TestClient::new(options("127.0.0.1:1"));
        world.outputs.clear();
        world.input(Input::LinkUp);
        if !seed.is_multiple_of(4) {
            world.input(Input::Received(&connect_response(6000, SESSION, false)));
        }
        for tag in 0..4 {
            world
                .submit(tag, &Operation::GetData { path: b"/a", watch: Some(WatcherId(1)) })
                .expect("the session is open");
        }
        for _ in 0..20 {
            // Mostly whole frames, most of them with the xid of an expected reply.
            let mut body: Vec<u8> = (0..random.u64(..64)).map(|_| random.u8(..)).collect();
            if random.u64(..3) != 0 && body.len() >= 4 {
                let xid = [-1, -2, -4, -8, 1, 2, 3, 0][random.u64(..8) as usize];
                body[..4].copy_from_slice(&i32::to_be_bytes(xid));
            }
            let bytes = if random.u64(..8) == 0 { body } else { common::frame(&body) };
            world.input(Input::Received(&bytes));
        }
        world.client.close(world.now_ms, PendingRequests::Fail);
        world.drain();
        let ended =
            world.outputs.iter().filter(|seen| matches!(seen, OwnedOutput::Completed(..))).count();
        assert_eq!(ended, 4, "seed {seed}");
    }
}

#[test]
fn memory_is_released_after_a_large_reply() {
    let mut world = TestClient::open("127.0.0.1:1");
    world.submit(1, &Operation::GetData { path: b"/a", watch: None }).expect("the session is open");
    let large = reply(1, 1, ErrorCode::OK, &vec![0; 8 << 20]);
    for piece in large.chunks(64 * 1024) {
        world.input(Input::Received(piece));
    }
    assert!(matches!(world.next(), OwnedOutput::Completed(1, 0, body) if body.len() == 8 << 20));
    assert!(world.client.held_bytes() < 1 << 20, "{}", world.client.held_bytes());
    for tag in 0..1000 {
        world
            .submit(tag, &Operation::GetData { path: b"/a", watch: None })
            .expect("the session is open");
    }
    world.sent();
    for xid in 2..1002 {
        world.reply(xid, 1, ErrorCode::OK, b"");
    }
    assert!(world.client.held_bytes() > 1 << 10);
    world.advance_to_next_timer();
    assert_eq!(world.sent_headers(), [(-2, OpCode::PING)]);
    assert!(
        world.client.held_bytes() < 100,
        "an idle client holds {} bytes",
        world.client.held_bytes()
    );
}
