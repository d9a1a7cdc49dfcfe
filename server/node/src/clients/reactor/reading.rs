//! The read path of a client I/O thread. Splits the input of each connection into requests, and
//! passes them to the protocol state machine (`Front`). Each connection gets a bounded time slice,
//! so that one busy client cannot starve the others.
//!
//! A connection is *heavy* if it used up its last time slice, and *light* otherwise. The two kinds
//! wait in separate queues, and the light ones are read first.

use super::protocol_detection::DetectedProtocol;
use super::ready::{HEAVY, LIGHT, TimestampingReader};
use super::size_limits::SizeLimits;
use super::*;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::limits::flow::SLICE_US;
use oxkeeper_tree::Tree;
use std::cell::Cell;

/// The duration for which one loop iteration (turn) reads each queue, indexed by [`LIGHT`] and
/// [`HEAVY`]. `SLICE_US` is the length of one time slice.
const READING_US: [u64; 2] = [5 * SLICE_US, 2 * SLICE_US];
/// Minimum number of light connections to read per turn, so that writes are batched even on a slow
/// machine.
const MIN_READS_PER_TURN: usize = 16;
/// Fixed cost of a write for CPU accounting, expressed in payload bytes.
const WRITE_OVERHEAD_BYTES: u64 = 256;

impl Reactor {
    /// Gives each ready connection one time slice. Connections that become ready again, or that do
    /// not fit into this turn, wait for the next one.
    pub(super) fn read_ready(&mut self, now: Now, front: &mut Front, mut tree: LazyTreeGuard<'_>) {
        let counts = [self.ready.queues[LIGHT].len(), self.ready.queues[HEAVY].len()];
        let mut is_behind = false;

        for (queue, count) in counts.into_iter().enumerate().filter(|(_, count)| *count > 0) {
            self.stopwatch.start();
            let until_us = self.stopwatch.now_us + READING_US[queue];
            // The light queue may exceed its time until `MIN_READS_PER_TURN` connections have been
            // read. That exception ends as soon as one of them uses up its slice, and never applies
            // to the heavy queue.
            let mut has_served_heavy = queue == HEAVY;
            for served in 0..count {
                if self.stopwatch.now_us >= until_us
                    && (has_served_heavy || served >= MIN_READS_PER_TURN)
                {
                    is_behind = true;
                    break;
                }
                let Some(slot) = self.ready.queues[queue].pop_front() else { break };
                has_served_heavy |= self.give_slice(now, front, slot, &mut tree);
            }
        }

        drop(tree);
        self.resume();
        if is_behind {
            self.keep_queued_sessions_alive(now, front);
        }
    }

    /// Keeps sessions alive whose pings may be unread because the reactor is behind.
    #[inline(never)]
    fn keep_queued_sessions_alive(&mut self, now: Now, front: &mut Front) {
        for &slot in self.ready.queues.iter().flatten() {
            if let Some(connection) = self.connections[slot as usize].as_deref_mut()
                && connection.is_readable
                && !connection.is_blocked
                && may_have_pings(now, front, slot, connection)
            {
                front.presume_alive(now, slot);
            }
        }
    }

    /// Serves one connection, and returns whether it has used up its slice.
    fn give_slice(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        tree: &mut LazyTreeGuard<'_>,
    ) -> bool {
        let Some(mut connection) = self.connections[slot as usize].take() else { return false };
        connection.is_in_ready_queue = false;
        connection.is_heavy = false;

        front.begin_slice(self.stopwatch.now_us);
        let submitted = front.submissions().len();
        let is_alive = self.read(now, front, slot, &mut connection, tree);
        tree.yield_to_writers();

        let lap_us = self.stopwatch.lap();
        front.add_cpu_time(slot, lap_us);
        // The core handles the writes of all connections in one batch. Remember the size of this
        // connection's writes, so that it can be charged its share of that CPU time.
        if front.submissions().len() > submitted {
            let size = |input: &Input| match input {
                Input::Write(write) => WRITE_OVERHEAD_BYTES + write.body.len() as u64,
                _ => 1,
            };
            self.writers.push((slot, front.submissions()[submitted..].iter().map(size).sum()));
        }

        let is_heavy = front.is_slice_over() || lap_us >= SLICE_US;
        if is_heavy {
            connection.is_heavy = true;
            // Polling is edge-triggered, so the remaining input causes no new event.
            self.ready.enqueue(&mut connection, slot);
            // Remember the client for the warning about slow requests, but only if it has really
            // used at least half a slice of CPU time.
            if lap_us >= SLICE_US / 2 {
                let at_ms = self.stopwatch.now_us / 1000;
                self.last_heavy = Some((front.session(slot), connection.peer, at_ms));
            }
        }

        // Charge large output to the memory budget at once, so that flow control sees it before the
        // next connection is read.
        if self.outputs.pending_bytes(slot) >= sending::LONG_OUTPUT_BYTES {
            self.outputs.slots[slot as usize]
                .output
                .settle(connection.stream.sealed_bytes(), &mut self.outputs.account);
            front.sync_budget(&mut self.outputs.account);
        }

        if connection.phase == Phase::Handshake {
            self.begin_handshake(front, slot, *connection);
            return is_heavy;
        }
        self.connections[slot as usize] = Some(connection);
        if !is_alive {
            tree.release();
            self.close(front, slot);
        }
        is_heavy
    }

    /// Reads one connection. Returns false if it has to be closed.
    fn read(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        tree: &mut LazyTreeGuard<'_>,
    ) -> bool {
        if connection.phase == Phase::Lingering {
            return self.discard_input(connection, slot);
        }

        let pending_bytes = self.outputs.pending_bytes(slot);
        // The backlog consists of requests that were read earlier and have not been executed yet.
        // They come before any new input.
        if front.has_backlog(slot) && front.flow().has_room(pending_bytes) {
            let tree = tree.get(|tree| {
                if self.has_inbox_items() {
                    drain_in_slice(now, front, tree, &mut self.outputs, &mut self.stopwatch);
                }
            });
            front.run_backlog(now, tree, slot, &mut self.outputs);
            return true;
        }

        // The connection is waiting for a leader, and its client has given up.
        if connection.is_closed_by_peer && front.is_waiting(slot) {
            return false;
        }
        // Returning true here keeps the connection even if the peer has closed its side, because it
        // may still wait for an answer, as `nc -N` does.
        let is_held_back = !front.may_read(slot, pending_bytes)
            || (self.services.is_reading_paused() && !self.must_finish_sasl(front, slot));
        if is_held_back || !connection.is_readable || !connection.phase.reads_requests() {
            return true;
        }

        if connection.phase == Phase::DetectingProtocol {
            tree.release();
            match self.detect_protocol(front, slot, connection) {
                DetectedProtocol::Requests => {}
                DetectedProtocol::Wait => return true,
                DetectedProtocol::Broken => return false,
            }
        }

        connection.times.last_active_ms = now.mono_ms;
        self.read_requests(now, front, slot, connection, tree)
    }

    /// Reads and handles a connection's requests. Returns false if it has to be closed.
    fn read_requests(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        tree: &mut LazyTreeGuard<'_>,
    ) -> bool {
        let max_buffer = self.services.config.jute_max_buffer_bytes as usize;
        let limits = SizeLimits::new(front, slot, max_buffer);
        let (flow, mut outcome) = self.handle_frames(now, front, slot, connection, tree, limits);

        let buffered = connection.input.prefix();
        if matches!(outcome, Ok(ReadOutcome::WouldBlock | ReadOutcome::More))
            && let Err(length) = limits.check_partial(front, slot, buffered)
        {
            outcome = Ok(ReadOutcome::BadLength(length));
        }
        if !front.keeper_features(slot).is_empty() {
            front.record_buffered_input(now, slot, buffered);
        }

        // These outcomes are logged below. Unlock the tree first, so that threads which change it
        // do not wait for the log output.
        if matches!(outcome, Ok(ReadOutcome::Closed | ReadOutcome::BadLength(_)) | Err(_)) {
            tree.release();
        }

        match flow {
            Flow::Continue | Flow::Pause => {}
            Flow::Drop => return false,
            Flow::Close => connection.phase = connection.phase.closing_phase(),
        }
        if !self.handle_read_outcome(now, front, slot, connection, outcome, limits) {
            return false;
        }

        // Skip the send step if there is nothing to send or to read. That is the usual case after a
        // write request, whose reply comes only with its commit.
        let is_idle = self.outputs.pending_bytes(slot) == 0 && !connection.is_readable;
        if !is_idle || connection.phase.is_closing() {
            self.outputs.mark_dirty(slot);
        }
        true
    }

    /// Passes the complete requests to the front, until the socket is empty or flow control stops
    /// the connection. Returns the front's verdict on the last request, and why reading stopped.
    #[inline(always)]
    fn handle_frames(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        tree: &mut LazyTreeGuard<'_>,
        limits: SizeLimits,
    ) -> (Flow, io::Result<ReadOutcome>) {
        let Connection { stream, input, is_closed_by_peer, .. } = connection;
        let dispatcher = &self.dispatcher;
        let outputs = &mut self.outputs;
        let arrival = Cell::new(self.ready.arrivals[slot as usize]);
        let stream = &mut TimestampingReader { stream, arrival: &arrival, now_ms: now.mono_ms };

        let mut flow = Flow::Continue;
        let mut oversized = None;
        let handle_frame = |frame: &[u8]| {
            let tree = tree.get(|tree| {
                if dispatcher.reactors[self.index].has_inbox_items() {
                    drain_in_slice(now, front, tree, outputs, &mut self.stopwatch);
                }
            });
            if let Err(length) = limits.check_complete(front, slot, frame) {
                oversized = Some(length);
                return ControlFlow::Break(());
            }

            let out = &mut outputs.slots[slot as usize].output;
            let frame = (frame, arrival.get().read_ms);
            flow = front.frame_with_shared_parts(now, tree, slot, frame, out.tail());
            if !front.shared_parts().is_empty() {
                out.splice(front.shared_parts().drain(..), &mut outputs.account);
            }

            // One read may bring thousands of requests with answers of a megabyte each.
            let continues = flow == Flow::Continue
                && front.flow().has_room(out.pending_bytes())
                && !front.is_slice_over();
            if continues { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };

        let max_frame = limits.max_frame();
        let mut outcome = input.read_frames(
            stream,
            &mut self.scratch,
            max_frame,
            *is_closed_by_peer,
            handle_frame,
        );
        if let Some(length) = oversized {
            outcome = Ok(ReadOutcome::BadLength(length));
        }
        self.ready.arrivals[slot as usize] = arrival.get();
        (flow, outcome)
    }

    /// Schedules the next read of a connection, or logs why there is none. Returns false if it has
    /// to be closed.
    #[inline(always)]
    fn handle_read_outcome(
        &mut self,
        now: Now,
        front: &Front,
        slot: u32,
        connection: &mut Connection,
        outcome: io::Result<ReadOutcome>,
        limits: SizeLimits,
    ) -> bool {
        match outcome {
            // Bytes that the TLS layer has buffered cause no event.
            Ok(ReadOutcome::WouldBlock) if connection.stream.has_more() => {
                self.ready.enqueue(connection, slot)
            }
            Ok(ReadOutcome::WouldBlock) => connection.is_readable = false,
            Ok(ReadOutcome::Stopped) => {}
            Ok(ReadOutcome::More) => self.ready.enqueue(connection, slot),
            Ok(ReadOutcome::Closed) => {
                self.report_closed_by_client(front.session(slot), connection.peer);
                return false;
            }
            Ok(ReadOutcome::BadLength(length)) => {
                self.report_bad_length(now, front.session(slot), connection.peer, length, limits);
                return false;
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                report_key_update(front.session(slot), connection.peer);
                connection.phase = Phase::Responding;
            }
            Err(error) => {
                self.report_read_error(front.session(slot), connection.peer, &error);
                return false;
            }
        }
        true
    }

    fn report_closed_by_client(&self, session: SessionId, peer: SocketAddr) {
        info!(
            "Unable to read additional data from client, it probably closed the socket: \
             address = {}, session = {session}",
            JavaAddress(peer)
        );
        self.recorder.add(Counter::ConnectionDropCount, 1);
    }

    #[cold]
    fn report_bad_length(
        &self,
        now: Now,
        session: SessionId,
        peer: SocketAddr,
        length: i32,
        limits: SizeLimits,
    ) {
        warn!(
            "Close of session {session}: Len error. A message from {} with advertised length of \
             {length} is either a malformed message or too large to process (length is greater \
             than {})",
            JavaAddress(peer),
            limits.describe_exceeded(length)
        );
        self.record_oversized(now, session, peer, length);
    }

    #[cold]
    fn report_read_error(&self, session: SessionId, peer: SocketAddr, error: &io::Error) {
        debug!("Close of session {session} of {}: {error}", JavaAddress(peer));
        self.recorder.add(Counter::ConnectionDropCount, 1);
    }

    /// Discards what a lingering connection receives. Returns false when the peer has closed its
    /// side.
    fn discard_input(&mut self, connection: &mut Connection, slot: u32) -> bool {
        match connection.stream.read_undecrypted(&mut self.scratch) {
            Ok(0) => false,
            Ok(_) => {
                self.ready.enqueue(connection, slot);
                true
            }
            Err(error) => error.kind() == io::ErrorKind::WouldBlock,
        }
    }
}

#[cold]
pub(super) fn report_key_update(session: SessionId, peer: SocketAddr) {
    info!(
        "Closing the connection of session {session} from {}: it needs a new TLS key, which is \
         not possible after a reload or with TLS 1.2. The client can reconnect and keep its session",
        JavaAddress(peer)
    );
}

/// Processes the front's inbox (replies and watch events from other threads) before a connection's
/// requests. The time slice then restarts, so that the connection is not charged for this work.
#[inline(never)]
fn drain_in_slice(
    now: Now,
    front: &mut Front,
    tree: &Tree,
    outputs: &mut Outputs,
    stopwatch: &mut Stopwatch,
) {
    front.drain(now, tree, outputs);
    stopwatch.start();
    front.begin_slice(stopwatch.now_us);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::tasks;
    use crate::disk::recovery::{Recovered, recover};
    use crate::dispatch::reactor_handle::ReactorHandle;
    use crate::dispatch::services::StartupState;
    use oxkeeper_auth::{SchemeOptions, Schemes};
    use oxkeeper_config::args::{self, Invocation};
    use oxkeeper_ledger::Started;
    use oxkeeper_monitor::metrics::Metrics;
    use oxkeeper_net::{ConnectionLimits, Queue, Wakeup, mio};
    use oxkeeper_proto::clickhouse::Features;
    use oxkeeper_proto::records::{ConnectRequest, RequestHeader};
    use oxkeeper_proto::{OpCode, Record as _, Zxid};
    use oxkeeper_replica::core::Core;
    use oxkeeper_replica::wire::clickhouse::MAX_MULTI_READ_BYTES;
    use oxkeeper_server_runtime::system::locks::unpoisoned;
    use std::io::Write as _;
    use std::net::Shutdown;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;
    use std::path::Path;
    use std::sync::{Mutex, mpsc};

    /// `jute.maxbuffer`.
    const MAX_BUFFER: usize = 1024;
    const PING_REPLY_BYTES: usize = 20;
    /// The slot of a reactor's first connection.
    const SLOT: u32 = 0;

    /// The reactor of a standalone server without threads, and one connection on a socket pair.
    struct Fixture {
        reactor: Reactor,
        dispatcher: Arc<Dispatcher>,
        client: UnixStream,
        _poll: Poll,
        _directory: tempfile::TempDir,
    }

    fn standalone(directory: &Path, poll: &Poll) -> Arc<Dispatcher> {
        let arguments = ["0".to_owned(), directory.display().to_string()];
        let Ok(Invocation::Serve(request)) = args::parse(arguments, |_| None) else {
            panic!("a port and a directory start a server")
        };
        let mut config = oxkeeper_config::load(&request).expect("valid").config;
        config.jute_max_buffer_bytes = MAX_BUFFER as u32;
        config.clients.clickhouse_enabled = true;

        let metrics = Metrics::new();
        let now = clock::now();
        let Ok(Recovered { started: Started { store, tree, .. }, .. }) =
            recover(&config, &metrics, now)
        else {
            panic!("an empty directory opens")
        };

        let schemes = Arc::new(Schemes::new(&SchemeOptions::default()).unwrap());
        let core = Core::standalone(config.core_options(), schemes.clone(), &tree, now);
        let options = config.front_options(now);
        let store = Arc::new(Mutex::new(store));
        let services =
            Arc::new(Services::new(config, schemes, metrics, store, StartupState::default()));
        let handle = ReactorHandle::new(0, poll, &services, options, &Arc::default()).unwrap();
        let log = Queue::new(usize::MAX, Wakeup::for_thread(std::thread::current()));
        Dispatcher::new(services, vec![handle], log, None, core, tree)
    }

    impl Fixture {
        fn new() -> Self {
            let directory = tempfile::tempdir().unwrap();
            let poll = Poll::new().unwrap();
            let dispatcher = standalone(directory.path(), &poll);
            let queues = tasks::queues(&dispatcher.reactors);
            let workers = Workers {
                four_letter_commands: mpsc::channel().0,
                handshakes: None,
                sasl_steps: None,
            };
            let reactor =
                Reactor::open(&dispatcher, &queues, 0, &poll, Ports::default(), workers).unwrap();

            let (client, server_end) = UnixStream::pair().unwrap();
            server_end.set_nonblocking(true).unwrap();
            let peer = SocketAddr::from(([127, 0, 0, 1], 1));
            let accepted = Accepted {
                stream: mio::net::TcpStream::from_std(OwnedFd::from(server_end).into()).into(),
                peer,
                admission: ConnectionLimits::new(0, 0).admit(peer.ip()).unwrap(),
                limits_after_handshake: None,
                is_on_secure_port: false,
                identities: Vec::new(),
            };

            let mut fixture =
                Self { reactor, dispatcher, client, _poll: poll, _directory: directory };
            fixture.with_front(|reactor, front| reactor.serve(clock::now(), front, accepted));
            fixture
        }

        fn with_session() -> Self {
            let mut fixture = Self::new();
            assert!(fixture.receive(&connect_request()));
            fixture.with_front(|reactor, front| {
                reactor.submit(clock::now(), front);
                reactor.dispatcher.handle(clock::now(), [Input::LogSynced { through: Zxid(1) }]);
                reactor.drain(clock::now(), front);
                assert!(front.is_open(SLOT));
            });
            fixture
        }

        /// A session that has read ClickHouse Keeper's feature flags.
        fn with_clickhouse_session() -> Self {
            let mut fixture = Self::with_session();
            fixture.with_front(|reactor, front| {
                let tree = reactor.dispatcher.tree();
                assert!(front.restore_keeper_features(&tree, SLOT, Features::READS));
            });
            fixture
        }

        fn with_front<R>(&mut self, run: impl FnOnce(&mut Reactor, &mut Front) -> R) -> R {
            let mut front = unpoisoned(self.dispatcher.reactors[0].front.lock());
            run(&mut self.reactor, &mut front)
        }

        /// Sends bytes and lets the reactor read them. Returns whether the connection stays open.
        fn receive(&mut self, bytes: &[u8]) -> bool {
            self.client.write_all(bytes).unwrap();

            let dispatcher = self.dispatcher.clone();
            self.with_front(|reactor, front| {
                let mut connection = reactor.connections[SLOT as usize].take().unwrap();
                connection.is_readable = true;

                // A time slice that never ends.
                front.begin_slice(u64::MAX / 2);
                let tree = &mut LazyTreeGuard::new(&dispatcher);
                let is_alive =
                    reactor.read_requests(clock::now(), front, SLOT, &mut connection, tree);
                reactor.connections[SLOT as usize] = Some(connection);
                is_alive
            })
        }

        fn connection(&self) -> &Connection {
            self.reactor.connections[SLOT as usize].as_deref().unwrap()
        }

        fn unsent_bytes(&self) -> usize {
            self.reactor.outputs.pending_bytes(SLOT)
        }
    }

    fn connect_request() -> Vec<u8> {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            time_out: 30_000,
            session_id: 0,
            passwd: Some(&[0; 16]),
        };
        let mut body = Vec::new();
        request.write(&mut body);
        [(body.len() as u32).to_be_bytes().to_vec(), body].concat()
    }

    /// Returns the length and the header of a request, without its body.
    fn header(length: usize, xid: i32, op: OpCode) -> Vec<u8> {
        let mut bytes = (length as u32).to_be_bytes().to_vec();
        RequestHeader { xid, kind: op.0 }.write(&mut bytes);
        bytes
    }

    fn ping() -> Vec<u8> {
        header(8, -2, OpCode::PING)
    }

    #[test]
    fn pipelined_requests_are_answered_and_a_partial_one_is_buffered() {
        let mut fixture = Fixture::with_session();
        let before = fixture.unsent_bytes();
        let pings = ping().repeat(3);
        let (first, rest) = pings.split_at(pings.len() - 5);

        assert!(fixture.receive(first));
        assert_eq!(fixture.unsent_bytes() - before, 2 * PING_REPLY_BYTES);
        assert!(!fixture.connection().is_readable, "the socket is empty");

        assert!(fixture.receive(rest));
        assert_eq!(fixture.unsent_bytes() - before, 3 * PING_REPLY_BYTES);
        assert!(fixture.connection().input.is_empty());
    }

    #[test]
    fn requests_behind_a_connect_request_wait_for_the_session() {
        let mut fixture = Fixture::new();
        assert!(fixture.receive(&[connect_request(), ping()].concat()));

        assert_eq!(fixture.connection().input.prefix(), ping());
        assert!(fixture.connection().is_readable, "buffered bytes cause no new event");
        assert_eq!(fixture.with_front(|_, front| front.submissions().len()), 1);
    }

    #[test]
    fn reading_stops_when_the_output_is_full() {
        let mut fixture = Fixture::with_session();
        fixture.with_front(|reactor, front| {
            let mut bytes = 1024;
            while front.flow().has_room(bytes) {
                bytes *= 2;
            }
            reactor.outputs.out(SLOT).resize(bytes, 0);
        });

        assert!(fixture.receive(&ping().repeat(2)));
        assert_eq!(fixture.connection().input.prefix(), ping());
        assert!(fixture.connection().is_readable, "buffered bytes cause no new event");
    }

    #[test]
    fn end_of_stream_closes_the_connection() {
        let mut fixture = Fixture::with_session();
        fixture.client.shutdown(Shutdown::Write).unwrap();
        assert!(!fixture.receive(&[]));
    }

    #[test]
    fn request_without_a_header_closes_the_connection() {
        assert!(!Fixture::with_session().receive(&[0, 0, 0, 1, 0]));
    }

    #[test]
    fn length_must_be_within_jute_maxbuffer() {
        let max = MAX_BUFFER as i32;
        for (length, stays_open) in [(max, true), (max + 1, false), (-1, false)] {
            let mut fixture = Fixture::with_session();
            assert_eq!(fixture.receive(&length.to_be_bytes()), stays_open, "{length}");
        }
    }

    #[test]
    fn only_a_clickhouse_multi_read_may_exceed_jute_maxbuffer() {
        for (length, op, stays_open) in [
            (MAX_BUFFER, OpCode::SET_DATA, true),
            (MAX_BUFFER + 1, OpCode::SET_DATA, false),
            (MAX_BUFFER + 1, OpCode::MULTI_READ, true),
            (MAX_MULTI_READ_BYTES, OpCode::MULTI_READ, true),
            (MAX_MULTI_READ_BYTES + 1, OpCode::MULTI_READ, false),
        ] {
            let mut fixture = Fixture::with_clickhouse_session();
            assert_eq!(fixture.receive(&header(length, 1, op)), stays_open, "{length} {op:?}");
        }

        let multi_read = header(MAX_BUFFER + 1, 1, OpCode::MULTI_READ);
        assert!(!Fixture::with_session().receive(&multi_read), "without the feature flag");
    }

    #[test]
    fn oversized_clickhouse_request_is_refused_once_its_header_is_complete() {
        let mut fixture = Fixture::with_clickhouse_session();
        let bytes = header(MAX_BUFFER + 1, 1, OpCode::SET_DATA);
        let (first, last) = bytes.split_at(bytes.len() - 1);

        assert!(fixture.receive(first));
        assert!(!fixture.receive(last));
    }

    #[test]
    fn oversized_clickhouse_request_that_arrives_whole_is_not_executed() {
        let mut fixture = Fixture::with_clickhouse_session();
        let before = fixture.unsent_bytes();
        let mut request = header(MAX_BUFFER + 1, -2, OpCode::PING);
        request.resize(4 + MAX_BUFFER + 1, 0);

        assert!(!fixture.receive(&request));
        assert_eq!(fixture.unsent_bytes(), before);
    }
}
