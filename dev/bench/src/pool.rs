//! Drives many sessions from one thread: opens them, and sends requests in closed or open loop.
//!
//! There is one edge-triggered poll. Each connection is read until it is empty, then all requests
//! that its replies allow leave in one write. [`RequestSource`] produces the requests.

use crate::endpoint::{Endpoint, Handshake};
use crate::frame::{self, NOTIFICATION_XID, PING_XID, Reply, ReplyScanner};
use crate::latency::Latencies;
use crate::pacing::Pacer;
use crate::source::RequestSource;
use mio::net::TcpStream;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use oxkeeper_net::Stream;
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use std::collections::{BinaryHeap, VecDeque};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

/// Size of the receive buffer: a reply with 10,000 names fits.
const READ_BYTES: usize = 256 * 1024;
const EVENTS: usize = 1024;
/// The open loop's tick. 5,000 wake-ups a second cost about 2 % of a processor.
const TICK_NS: u64 = 200_000;
const TIMER: Token = Token(usize::MAX);
/// Interval of pings on idle sessions: a third of the shortest timeout used here.
const PING_EVERY: Duration = Duration::from_secs(10);
/// Time without any reply after which a load fails.
const SILENCE_LIMIT: Duration = Duration::from_secs(20);
/// Time limit of a connection attempt, as in real clients: the session timeout.
const ATTEMPT_NS: u64 = 30_000_000_000;

/// Source address of a client socket: 127.1.0.1 and so on, so that the server's limits per address
/// apply.
fn source_address(index: usize, addresses: usize) -> Ipv4Addr {
    let index = index % addresses.max(1);
    Ipv4Addr::new(127, 1, (index / 250) as u8, 1 + (index % 250) as u8)
}

/// Starts to connect from the given address, without waiting.
fn connect_from(source: Ipv4Addr, server: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.set_tcp_nodelay(true)?;
    socket.bind(&SocketAddr::from((source, 0)).into())?;
    match socket.connect(&server.into()) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
        _ => Ok(TcpStream::from_std(socket.into())),
    }
}

/// How sessions are opened.
#[derive(Clone, Copy)]
pub struct ConnectOptions {
    pub sessions: usize,
    /// Number of source addresses.
    pub addresses: usize,
    /// Simultaneous attempts.
    pub window: usize,
    pub timeout_ms: i32,
    /// Time limit for all sessions.
    pub time_limit: Duration,
}

impl ConnectOptions {
    /// 32 at a time, from 200 addresses, with a timeout of 30 s.
    pub fn throttled(sessions: usize) -> Self {
        Self {
            sessions,
            addresses: 200,
            window: 32,
            timeout_ms: 30_000,
            time_limit: Duration::from_secs(120),
        }
    }

    /// All at once, as after a restart of the server.
    pub fn storm(sessions: usize) -> Self {
        Self { window: sessions, ..Self::throttled(sessions) }
    }
}

/// Result of opening the sessions.
#[derive(Clone, Debug)]
pub struct ConnectStats {
    pub elapsed: Duration,
    /// Attempts that the server refused, closed or did not answer.
    pub retries: u64,
}

#[derive(PartialEq, Eq, Clone, Copy)]
enum Phase {
    Connecting,
    /// In a TLS handshake.
    TlsHandshake,
    /// The server has been asked for a session.
    Handshaking,
    Open,
    Closing,
}

/// One session on one socket.
pub struct Connection {
    stream: Stream,
    scanner: ReplyScanner,
    out: Vec<u8>,
    written: usize,
    last_xid: i32,
    answered_xid: i32,
    /// Scheduled time of each request in flight, oldest first, in ns since the pool's start.
    pending: VecDeque<u64>,
    phase: Phase,
    since_ns: u64,
    pub session_id: i64,
    /// While the connection is in a TLS handshake.
    handshake: Option<Box<Handshake>>,
}

impl Connection {
    fn new(stream: TcpStream, now_ns: u64) -> Self {
        Self {
            stream: stream.into(),
            scanner: ReplyScanner::default(),
            out: Vec::new(),
            written: 0,
            last_xid: 0,
            answered_xid: 0,
            pending: VecDeque::new(),
            phase: Phase::Connecting,
            since_ns: now_ns,
            session_id: 0,
            handshake: None,
        }
    }

    /// Queues the source's next request, scheduled for `at_ns`. `flush` sends it.
    #[inline]
    pub fn push(&mut self, source: &mut dyn RequestSource, at_ns: u64) {
        self.last_xid += 1;
        source.append(&mut self.out, self.last_xid);
        self.pending.push_back(at_ns);
    }

    /// Queues a complete frame.
    pub fn push_frame(&mut self, frame: &[u8], at_ns: u64) {
        self.last_xid += 1;
        let start = self.out.len();
        self.out.extend_from_slice(frame);
        frame::set_xid(&mut self.out[start..], self.last_xid);
        self.pending.push_back(at_ns);
    }

    /// Matches a reply to the oldest request and returns that request's scheduled time. Replies out
    /// of order are errors.
    #[inline]
    pub fn match_reply(&mut self, reply: &Reply) -> io::Result<u64> {
        self.answered_xid += 1;
        match self.pending.pop_front() {
            Some(at_ns) if reply.xid == self.answered_xid => Ok(at_ns),
            _ => Err(io::Error::other(format!(
                "a reply to xid {} instead of {}",
                reply.xid, self.answered_xid
            ))),
        }
    }

    pub fn outstanding(&self) -> usize {
        self.pending.len()
    }

    /// Returns the scheduled time of the oldest request in flight.
    pub fn oldest_ns(&self) -> Option<u64> {
        self.pending.front().copied()
    }

    /// Writes as much as the socket accepts.
    pub fn flush(&mut self) -> io::Result<()> {
        while self.written < self.out.len() {
            match self.stream.write(&self.out[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.out.clear();
        self.written = 0;
        Ok(())
    }
}

/// When the load ends.
#[derive(Clone, Copy)]
pub enum Stop {
    After(Duration),
    /// After this number of requests.
    Count(u64),
}

/// How requests are paced.
#[derive(Clone, Copy)]
pub enum Pace {
    /// Each session keeps this number of requests in flight.
    Closed { outstanding: usize },
    /// A fixed rate over all sessions, whatever the server does.
    Open { per_second: f64 },
}

/// Result of a load.
#[derive(Default)]
pub struct LoadReport {
    /// Requests answered in time (all of them under `Stop::Count`).
    pub completed: u64,
    pub errors: u64,
    pub last_error: i32,
    /// Time in which they were answered.
    pub elapsed: Duration,
    pub latency: Latencies,
    /// CPU time of the generator.
    pub generator_cpu: Duration,
}

impl LoadReport {
    fn record(&mut self, latency_ns: u64, error: i32) {
        self.completed += 1;
        self.latency.record(latency_ns);
        if error != 0 {
            self.errors += 1;
            self.last_error = error;
        }
    }

    /// Adds the result of another thread that ran at the same time.
    pub fn merge(&mut self, other: &Self) {
        self.completed += other.completed;
        self.errors += other.errors;
        self.last_error = if other.errors > 0 { other.last_error } else { self.last_error };
        self.elapsed = self.elapsed.max(other.elapsed);
        self.latency.merge(&other.latency);
        self.generator_cpu += other.generator_cpu;
    }

    pub fn per_second(&self) -> f64 {
        self.completed as f64 / self.elapsed.as_secs_f64()
    }
}

/// Sessions on one server, driven by one thread.
pub struct Pool {
    poll: Poll,
    events: Events,
    buffer: Box<[u8]>,
    connections: Vec<Option<Connection>>,
    origin: Instant,
    last_ping: Instant,
    timer: OwnedFd,
}

impl Pool {
    /// Opens the sessions. Failed attempts are repeated after up to a second, as real clients do.
    pub fn open(
        server: impl Into<Endpoint>,
        opening: ConnectOptions,
    ) -> io::Result<(Self, ConnectStats)> {
        Self::open_round_robin(&[server.into()], opening)
    }

    /// As [`Pool::open`], but deals the sessions out to the servers in turn.
    pub fn open_round_robin(
        servers: &[Endpoint],
        opening: ConnectOptions,
    ) -> io::Result<(Self, ConnectStats)> {
        let timer = rustix::time::timerfd_create(
            TimerfdClockId::Monotonic,
            TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
        )?;
        let poll = Poll::new()?;
        poll.registry().register(&mut SourceFd(&timer.as_raw_fd()), TIMER, Interest::READABLE)?;
        let origin = Instant::now();
        let mut pool = Self {
            poll,
            events: Events::with_capacity(EVENTS),
            buffer: vec![0; READ_BYTES].into_boxed_slice(),
            connections: (0..opening.sessions).map(|_| None).collect(),
            origin,
            last_ping: origin,
            timer,
        };
        let opened = pool.establish(servers, opening)?;
        Ok((pool, opened))
    }

    fn establish(
        &mut self,
        servers: &[Endpoint],
        opening: ConnectOptions,
    ) -> io::Result<ConnectStats> {
        let server = |index: usize| &servers[index % servers.len()];
        let begin = self.now_ns();
        let hello = frame::connect(opening.timeout_ms);
        // Scheduled attempts: (negated time, index), so that the earliest is on top.
        let mut waiting: BinaryHeap<(i64, usize)> =
            (0..opening.sessions).map(|index| (0, index)).collect();
        let (mut in_progress, mut open, mut retries) = (0usize, 0usize, 0u64);
        let mut jitter = fastrand::Rng::with_seed(opening.sessions as u64);
        let mut swept = begin;
        while open < opening.sessions {
            let now = self.now_ns();
            if now - begin > opening.time_limit.as_nanos() as u64 {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!(
                        "{open} of {} sessions open after {:?}, {retries} retries",
                        opening.sessions, opening.time_limit
                    ),
                ));
            }
            while in_progress < opening.window
                && waiting.peek().is_some_and(|(due, _)| -due <= now as i64)
            {
                let (_, index) = waiting.pop().expect("peeked before");
                let mut stream =
                    connect_from(source_address(index, opening.addresses), server(index).address)?;
                self.poll.registry().register(
                    &mut stream,
                    Token(index),
                    Interest::READABLE | Interest::WRITABLE,
                )?;
                self.connections[index] = Some(Connection::new(stream, now));
                in_progress += 1;
            }
            self.poll_once(Duration::from_millis(1))?;
            let now = self.now_ns();
            let mut failed = Vec::new();
            for event in self.events.iter().filter(|event| event.token() != TIMER) {
                let index = event.token().0;
                let Some(connection) = self.connections[index].take() else {
                    continue;
                };
                let before = connection.phase;
                match step_opening(connection, server(index), &hello, &mut self.buffer) {
                    Ok(connection) => {
                        if before != Phase::Open && connection.phase == Phase::Open {
                            in_progress -= 1;
                            open += 1;
                        }
                        self.connections[index] = Some(connection);
                    }
                    Err(_) => failed.push((index, before)),
                }
            }
            if now - swept > 1_000_000_000 {
                swept = now;
                for (index, slot) in self.connections.iter().enumerate() {
                    if let Some(connection) = slot
                        && connection.phase != Phase::Open
                        && now - connection.since_ns > ATTEMPT_NS
                    {
                        failed.push((index, connection.phase));
                    }
                }
                failed.sort_by_key(|(index, _)| *index);
                failed.dedup_by_key(|(index, _)| *index);
            }
            for (index, phase) in failed {
                self.connections[index] = None;
                match phase {
                    Phase::Open => open -= 1,
                    _ => in_progress -= 1,
                }
                retries += 1;
                waiting.push((-((now + jitter.u64(..1_000_000_000)) as i64), index));
            }
            self.ping_if_due()?;
        }
        Ok(ConnectStats { elapsed: Duration::from_nanos(self.now_ns() - begin), retries })
    }

    /// Nanoseconds since the pool's start.
    pub fn now_ns(&self) -> u64 {
        self.origin.elapsed().as_nanos() as u64
    }

    pub fn len(&self) -> usize {
        self.connections.len()
    }

    pub fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    pub fn connection(&mut self, index: usize) -> &mut Connection {
        self.connections[index].as_mut().expect("open")
    }

    fn poll_once(&mut self, timeout: Duration) -> io::Result<()> {
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                self.events.clear();
                Ok(())
            }
            other => other,
        }
    }

    /// Waits for events for at most `timeout`, passes every reply with its time to `on_reply`, and
    /// sends what that has queued. Replies to pings are not passed on. A session closed by the
    /// server is an error.
    pub fn poll_replies(
        &mut self,
        timeout: Duration,
        mut on_reply: impl FnMut(usize, &mut Connection, Reply, u64) -> io::Result<()>,
    ) -> io::Result<()> {
        self.poll_once(timeout)?;
        for event in self.events.iter() {
            if event.token() == TIMER {
                // Reading resets the edge; the pacer computes the number of ticks.
                let _ = rustix::io::read(&self.timer, &mut [0u8; 8]);
                continue;
            }
            let index = event.token().0;
            let Some(connection) = &mut self.connections[index] else {
                continue;
            };
            loop {
                let count = match connection.stream.read(&mut self.buffer) {
                    Ok(0) if connection.phase == Phase::Closing => {
                        self.connections[index] = None;
                        break;
                    }
                    Ok(0) => {
                        let text = format!("session {index} closed by the server");
                        return Err(io::Error::new(io::ErrorKind::ConnectionAborted, text));
                    }
                    Ok(count) => count,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    Err(_) if connection.phase == Phase::Closing => {
                        self.connections[index] = None;
                        break;
                    }
                    Err(error) => return Err(error),
                };
                let now = self.origin.elapsed().as_nanos() as u64;
                let mut rest = &self.buffer[..count];
                while let Some(reply) = connection.scanner.next(&mut rest)? {
                    if reply.xid != PING_XID {
                        on_reply(index, connection, reply, now)?;
                    }
                }
                // A short read has emptied the socket, and new bytes cause a new edge. An end of
                // stream that has already arrived does not, so it must be read now.
                if count < self.buffer.len()
                    && !event.is_read_closed()
                    && !connection.stream.has_more()
                {
                    break;
                }
            }
            if let Some(connection) = &mut self.connections[index]
                && connection.phase != Phase::Closing
            {
                connection.flush()?;
            }
        }
        Ok(())
    }

    /// Sends pings to idle sessions if it is time.
    pub fn ping_if_due(&mut self) -> io::Result<()> {
        if self.last_ping.elapsed() < PING_EVERY {
            return Ok(());
        }
        self.last_ping = Instant::now();
        let ping = frame::ping();
        for connection in self.connections.iter_mut().flatten() {
            if connection.phase == Phase::Open {
                connection.out.extend_from_slice(&ping);
                connection.flush()?;
            }
        }
        Ok(())
    }

    /// Sends one frame on the first session, and returns the error code of the reply.
    pub fn call(&mut self, frame: &[u8]) -> io::Result<i32> {
        let now = self.now_ns();
        let connection = self.connection(0);
        connection.push_frame(frame, now);
        connection.flush()?;
        let (last_progress, mut code) = (Instant::now(), None);
        loop {
            self.poll_replies(Duration::from_millis(100), |_, connection, reply, _| {
                connection.match_reply(&reply)?;
                code = Some(reply.err);
                Ok(())
            })?;
            if let Some(code) = code {
                return Ok(code);
            }
            check_silence(last_progress)?;
        }
    }

    /// Runs a load until every request has been answered. Replies after the end of `Stop::After` do
    /// not count. Error replies count as errors and in the latencies.
    pub fn run(
        &mut self,
        source: &mut dyn RequestSource,
        pace: Pace,
        stop: Stop,
    ) -> io::Result<LoadReport> {
        let cpu_before = thread_cpu_time();
        let begin = self.now_ns();
        let (deadline, mut left) = match stop {
            Stop::After(duration) => (begin + duration.as_nanos() as u64, u64::MAX),
            Stop::Count(count) => (u64::MAX, count),
        };
        let mut report = LoadReport::default();
        let mut in_flight = 0u64;
        let mut last_reply = begin;
        let mut pacer = None;
        match pace {
            Pace::Closed { outstanding } => {
                for connection in self.connections.iter_mut().flatten() {
                    for _ in 0..(outstanding as u64).min(left) {
                        connection.push(source, begin);
                        in_flight += 1;
                        left -= 1;
                    }
                    connection.flush()?;
                }
            }
            Pace::Open { per_second } => {
                pacer = Some(Pacer::new(per_second, TICK_NS));
                self.set_timer(TICK_NS)?;
            }
        }
        let closed_loop = pacer.is_none();
        let mut turn = 0;
        let mut now = begin;
        while in_flight > 0 || (!closed_loop && left > 0 && now < deadline) {
            self.poll_replies(Duration::from_millis(100), |_, connection, reply, now| {
                if reply.xid == NOTIFICATION_XID {
                    return Ok(());
                }
                let sent = connection.match_reply(&reply)?;
                in_flight -= 1;
                last_reply = now;
                if now <= deadline {
                    report.record(now.saturating_sub(sent), reply.err);
                    if closed_loop && left > 0 {
                        left -= 1;
                        in_flight += 1;
                        connection.push(source, now);
                    }
                }
                Ok(())
            })?;
            now = self.now_ns();
            if let Some(pacer) = &mut pacer {
                while let Some((at, burst)) = pacer.due(now.min(deadline) - begin) {
                    for _ in 0..burst.min(left) {
                        let connection = self.connections[turn].as_mut().expect("open");
                        connection.push(source, begin + at);
                        connection.flush()?;
                        turn = (turn + 1) % self.connections.len();
                        in_flight += 1;
                        left -= 1;
                    }
                }
            }
            if now.saturating_sub(last_reply) > SILENCE_LIMIT.as_nanos() as u64 {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("{in_flight} requests unanswered"),
                ));
            }
            // Only idle sessions need pings, and they occur only in open loop at a low rate.
            self.ping_if_due()?;
        }
        if !closed_loop {
            self.set_timer(0)?;
        }
        let end = if deadline == u64::MAX { last_reply } else { deadline };
        report.elapsed = Duration::from_nanos((end - begin).max(1));
        report.generator_cpu = thread_cpu_time().saturating_sub(cpu_before);
        Ok(report)
    }

    fn set_timer(&mut self, period_ns: u64) -> io::Result<()> {
        let period = Timespec { tv_sec: 0, tv_nsec: period_ns as _ };
        let setting = Itimerspec { it_interval: period, it_value: period };
        rustix::time::timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &setting)?;
        Ok(())
    }

    /// Sends closeSession on each session.
    pub fn begin_close(&mut self) {
        for connection in self.connections.iter_mut().flatten() {
            connection.last_xid += 1;
            connection.out.extend_from_slice(&frame::close_session(connection.last_xid));
            let _ = connection.flush();
            connection.phase = Phase::Closing;
        }
    }

    /// Returns whether the server has closed all connections after [`Pool::begin_close`].
    pub fn is_closed(&self) -> bool {
        self.connections.iter().all(Option::is_none)
    }

    /// Closes the sessions, and waits for the server to close the connections, for at most 10 s.
    pub fn close(mut self) -> io::Result<()> {
        self.begin_close();
        let begin = Instant::now();
        while !self.is_closed() && begin.elapsed() < Duration::from_secs(10) {
            self.poll_replies(Duration::from_millis(100), |_, _, _, _| Ok(()))?;
        }
        Ok(())
    }
}

fn check_silence(last_progress: Instant) -> io::Result<()> {
    match last_progress.elapsed() > SILENCE_LIMIT {
        true => Err(io::Error::new(io::ErrorKind::TimedOut, "the server does not answer")),
        false => Ok(()),
    }
}

/// Advances an opening connection. After an error, the caller starts again.
fn step_opening(
    mut connection: Connection,
    server: &Endpoint,
    hello: &[u8],
    buffer: &mut [u8],
) -> io::Result<Connection> {
    if connection.phase == Phase::Connecting {
        if let Some(error) = connection.stream.take_error()? {
            return Err(error);
        }
        match connection.stream.peer_address() {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => return Ok(connection),
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        if let Some(context) = &server.tls {
            connection.handshake = Some(Box::new(Handshake::begin(context, &mut connection.out)?));
        }
        connection.phase = Phase::TlsHandshake;
    }
    if connection.phase == Phase::TlsHandshake {
        connection.flush()?;
        if let Some(handshake) = &mut connection.handshake {
            let is_complete =
                handshake.advance(&mut connection.stream, buffer, &mut connection.out)?;
            connection.flush()?;
            if !is_complete || !connection.out.is_empty() {
                return Ok(connection);
            }
        }
        if let Some(handshake) = connection.handshake.take() {
            connection.stream = handshake.encrypt(connection.stream)?;
        }
        connection.out.extend_from_slice(hello);
        connection.phase = Phase::Handshaking;
    }
    connection.flush()?;
    loop {
        let count = match connection.stream.read(buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(connection),
            Err(error) => return Err(error),
        };
        let mut rest = &buffer[..count];
        while let Some(reply) = connection.scanner.next(&mut rest)? {
            // An open session can only receive replies to pings here.
            if connection.phase == Phase::Handshaking {
                let (timeout_ms, session_id) = reply.as_connect();
                if timeout_ms <= 0 {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                connection.session_id = session_id;
                connection.phase = Phase::Open;
            }
        }
    }
}

/// Returns the calling thread's CPU time in nanoseconds.
pub fn thread_cpu_time() -> Duration {
    // schedstat: "<ns on the CPU> <ns waiting> <slices>".
    let nanoseconds = std::fs::read_to_string("/proc/thread-self/schedstat")
        .ok()
        .and_then(|text| text.split(' ').next().and_then(|field| field.parse().ok()));
    match nanoseconds {
        Some(nanoseconds) => Duration::from_nanos(nanoseconds),
        None => crate::server::process_cpu(std::process::id()).unwrap_or_default(),
    }
}
