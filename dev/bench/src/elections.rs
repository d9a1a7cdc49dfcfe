//! Measures what the clients of the other members notice when a leader is killed, falls silent or
//! stops as planned, and whether short pauses of members cause elections.
//!
//! Sixteen sessions at the surviving members keep sixteen writes in flight each. A wait counts
//! from the first sending of a write. Whoever is disconnected resumes its session at the next of
//! these members at once and repeats what was open; real clients pause first and wait for longer.

use crate::dataset;
use crate::ensemble::{Ensemble, MEMBERS, epoch_at};
use crate::frame::{self, FrameWriter, ReplyScanner};
use crate::metric::Metric;
use crate::report::{Sample, Samples};
use crate::server::{BlockingSession, ServerKind};
use oxkeeper_testkit::launcher::{self, Mode};
use rustix::process::Signal;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const SESSIONS: usize = 16;
const OUTSTANDING: usize = 16;
const SESSION_TIMEOUT_MS: i32 = 30_000;
/// Error of a create whose node exists.
const NODE_EXISTS: i32 = -110;
/// Time of the load before it counts, and then before the event. The latter shows what the machine
/// does anyway.
const SETTLE: Duration = Duration::from_millis(500);
const BEFORE: Duration = Duration::from_secs(1);
/// Time that the load goes on after all clients write through the next leader.
const AFTER: Duration = Duration::from_millis(300);
/// Time limit for the next leader, and for the clients to write through it.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(100);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time that a client blocks on its socket before it looks whether the load is over.
const READ_TIMEOUT: Duration = Duration::from_millis(50);
/// A Java server without a leader may accept a connect request and never answer it.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(250);
const FIRST_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_EVERY: Duration = Duration::from_millis(1);
/// Shortest and longest pause of a member, and the longest time between two.
const PAUSE_MS: (u64, u64) = (50, 500);
const PAUSE_EVERY_MS: u64 = 2000;

/// What happens to the leader, or to all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Kill,
    Hang,
    Stop,
    Pauses,
}

impl Event {
    /// All events with their names on the command line and in the table.
    pub const ALL: [(&'static str, &'static str, Self); 4] = [
        ("kill", "leader killed with SIGKILL", Self::Kill),
        ("silence", "leader hangs (SIGSTOP)", Self::Hang),
        ("stop", "leader shuts down (SIGTERM)", Self::Stop),
        ("pauses", "members paused for up to 500 ms", Self::Pauses),
    ];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(key, ..)| *key == name).map(|(.., event)| *event)
    }

    fn title(self) -> &'static str {
        Self::ALL.iter().find(|(.., event)| *event == self).map_or("", |(_, title, _)| title)
    }
}

/// Settings of a run.
#[derive(Default)]
pub struct Settings {
    pub servers: Vec<ServerKind>,
    pub events: Vec<Event>,
    pub rounds: usize,
    /// Size of the tree beside the few nodes that are written.
    pub znodes: u64,
    /// Where the prepared tree is kept for the next run.
    pub tree: Option<PathBuf>,
    /// Duration of the load before the first round on Java's servers.
    pub warm_up: Duration,
    /// Duration of the pauses.
    pub duration: Duration,
    /// A client waits so long before it writes again, when all its writes are answered. With zero
    /// it has no such moment.
    pub think_time: Duration,
    /// Parent of the servers' directories.
    pub directory: PathBuf,
}

/// Runs the events and prints a table. The ensembles of all servers take turns in each round.
pub fn run(settings: &Settings) -> io::Result<()> {
    let seed = if settings.znodes == 0 { None } else { Some(tree(settings)?) };
    println!(
        "Three members, {} znodes, {SESSIONS} sessions with {OUTSTANDING} writes each at the \
         surviving members. `ms` is the slowest write.\n",
        settings.znodes
    );
    for event in &settings.events {
        let mut samples = Samples::default();
        let mut running: Vec<Option<Ensemble>> = settings.servers.iter().map(|_| None).collect();
        for number in 0..if *event == Event::Pauses { 1 } else { settings.rounds } {
            for (index, kind) in settings.servers.iter().enumerate() {
                let mut ensemble = match running[index].take() {
                    Some(ensemble) => ensemble,
                    None => start(kind, settings, seed.as_deref())?,
                };
                let sample = measure(&mut ensemble, *event, settings)?;
                samples.record(event.title(), &kind.name(), Ok(sample));
                // Elections that follow one another make members more patient with a silent leader.
                if *event != Event::Hang && number + 1 < settings.rounds {
                    restore(&mut ensemble)?;
                    running[index] = Some(ensemble);
                }
            }
        }
        let ranged = [Metric::Milliseconds, Metric::Disconnected, Metric::Elections];
        println!("{}\n", samples.summary_table("event", &ranged));
    }
    Ok(())
}

/// Measures one event on a new ensemble, so that no JVM is cold from an earlier round's restart.
pub(crate) fn sample(
    kind: &ServerKind,
    event: Event,
    warm_up: Duration,
    directory: &Path,
) -> io::Result<Sample> {
    let settings = Settings { warm_up, directory: directory.into(), ..Settings::default() };
    let mut sample = measure(&mut start(kind, &settings, None)?, event, &settings)?;
    sample.retain(|(metric, _)| matches!(metric, Metric::Milliseconds | Metric::Disconnected));
    Ok(sample)
}

/// Returns the data directory with the wanted number of znodes, which the first server of ours,
/// else Java, creates if there is none.
fn tree(settings: &Settings) -> io::Result<PathBuf> {
    let path = settings
        .tree
        .clone()
        .unwrap_or_else(|| settings.directory.join(format!("elections-{}", settings.znodes)));
    if path.join("version-2").is_dir() {
        return Ok(path);
    }

    let oxkeeper = settings.servers.iter().find(|kind| !kind.is_java());
    let kind = oxkeeper.or(settings.servers.first()).ok_or(io::ErrorKind::InvalidInput)?;
    let prepared = dataset::prepare_directory(kind, &settings.directory, settings.znodes)?;
    oxkeeper_testkit::copy_directory(&prepared.path().join("data"), &path)?;
    Ok(path)
}

fn start(kind: &ServerKind, settings: &Settings, seed: Option<&Path>) -> io::Result<Ensemble> {
    let kind = kind.with_heap(if settings.znodes > 1_000_000 { "6g" } else { "1g" });
    // Only a large tree needs the long default, which prolongs a failed sync with a new leader.
    let lines = if seed.is_none() { "initLimit=10\n" } else { "" };
    let ensemble = Ensemble::start(&kind, &settings.directory, seed, lines)?;
    let mut session = BlockingSession::open(ensemble.address(0))?;
    for path in std::iter::once("/elections".to_owned()).chain((0..SESSIONS).map(path_of)) {
        match session.call(frame::create(&path, b""))? {
            0 | NODE_EXISTS => {}
            error => return Err(io::Error::other(format!("{path}: error {error}"))),
        }
    }
    session.call(frame::close_session(0))?;
    if kind.is_java() {
        let members = ensemble.addresses();
        Load::new(&members, Duration::ZERO).during(|_| {
            std::thread::sleep(settings.warm_up);
            Ok(())
        })?;
    }
    Ok(ensemble)
}

fn path_of(session: usize) -> String {
    format!("/elections/{session}")
}

/// Restarts whoever has ended and waits until all serve.
fn restore(ensemble: &mut Ensemble) -> io::Result<()> {
    for index in 0..MEMBERS {
        if ensemble.is_stopped(index) {
            ensemble.spawn(index)?;
        }
    }
    ensemble.wait()
}

fn measure(ensemble: &mut Ensemble, event: Event, settings: &Settings) -> io::Result<Sample> {
    let leader = ensemble.leader()?;
    let stays = |index: &usize| event == Event::Pauses || *index != leader;
    let others: Vec<SocketAddr> =
        (0..MEMBERS).filter(stays).map(|index| ensemble.address(index)).collect();
    let epoch = epoch_at(ensemble.address(leader))?;
    let stats = Load::new(&others, settings.think_time).during(|load| {
        std::thread::sleep(SETTLE);
        load.enter(Phase::Before);
        load.wait_for_all()?;
        std::thread::sleep(BEFORE);
        load.enter(Phase::Event);
        match event {
            Event::Kill => ensemble.kill(leader),
            Event::Hang => ensemble.signal(leader, Signal::STOP)?,
            Event::Stop => ensemble.signal(leader, Signal::TERM)?,
            Event::Pauses => pause_members(ensemble, settings.duration)?,
        }
        wait_for_leader(&others)?;
        load.enter(Phase::After);
        load.wait_for_all()?;
        std::thread::sleep(AFTER);
        Ok(())
    })?;
    if event == Event::Stop {
        ensemble.wait_for_exit(leader)?;
    }
    let longest = |phase: Phase| {
        stats.iter().map(|stats| stats.longest[phase as usize]).max().unwrap_or_default()
    };
    Ok(vec![
        (
            Metric::Milliseconds,
            longest(Phase::Event).max(longest(Phase::After)).as_secs_f64() * 1e3,
        ),
        (Metric::Disconnected, stats.iter().filter(|stats| stats.is_disconnected).count() as f64),
        (Metric::BeforeEventMs, longest(Phase::Before).as_secs_f64() * 1e3),
        (Metric::Elections, epoch_at(wait_for_leader(&others)?)?.saturating_sub(epoch) as f64),
    ])
}

/// Waits until one of these members leads, and returns its address.
fn wait_for_leader(members: &[SocketAddr]) -> io::Result<SocketAddr> {
    let started_at = Instant::now();
    loop {
        if let Some(leader) =
            members.iter().find(|address| launcher::mode(**address) == Some(Mode::Leader))
        {
            return Ok(*leader);
        }
        if started_at.elapsed() > FAILOVER_TIMEOUT {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "no other member leads"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Pauses one member after the other, each for a random time.
fn pause_members(ensemble: &mut Ensemble, duration: Duration) -> io::Result<()> {
    let mut random = fastrand::Rng::with_seed(duration.as_secs());
    let started_at = Instant::now();
    while started_at.elapsed() < duration {
        let member = random.u64(..MEMBERS as u64) as usize;
        ensemble.signal(member, Signal::STOP)?;
        std::thread::sleep(Duration::from_millis(
            PAUSE_MS.0 + random.u64(..PAUSE_MS.1 - PAUSE_MS.0 + 1),
        ));
        ensemble.signal(member, Signal::CONT)?;
        std::thread::sleep(Duration::from_millis(random.u64(..PAUSE_EVERY_MS)));
    }
    Ok(())
}

/// Parts of a round, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Settling,
    Before,
    Event,
    After,
    Over,
}

/// What one client has seen.
#[derive(Clone, Copy, Debug, Default)]
struct ClientStats {
    /// Longest wait of a write that was answered in each phase.
    longest: [Duration; Phase::Over as usize],
    /// Whether a connection ended since the event.
    is_disconnected: bool,
}

/// The state that all clients of a load share.
struct Load<'a> {
    addresses: &'a [SocketAddr],
    think_time: Duration,
    phase: AtomicUsize,
    /// For each client the latest phase in which an answered write was sent.
    reached: [AtomicUsize; SESSIONS],
}

impl<'a> Load<'a> {
    fn new(addresses: &'a [SocketAddr], think_time: Duration) -> Self {
        Self {
            addresses,
            think_time,
            phase: AtomicUsize::new(Phase::Settling as usize),
            reached: Default::default(),
        }
    }

    /// Runs the clients as long as `script` takes.
    fn during(&self, script: impl FnOnce(&Self) -> io::Result<()>) -> io::Result<Vec<ClientStats>> {
        std::thread::scope(|scope| {
            let clients: Vec<_> = (0..SESSIONS)
                .map(|index| scope.spawn(move || Client::new(self, index).run()))
                .collect();
            let done = script(self);
            self.enter(Phase::Over);
            let stats = clients
                .into_iter()
                .map(|client| client.join().expect("clients do not panic"))
                .collect();
            done.map(|()| stats)
        })
    }

    fn enter(&self, phase: Phase) {
        self.phase.store(phase as usize, Ordering::SeqCst);
    }

    fn phase(&self) -> usize {
        self.phase.load(Ordering::SeqCst)
    }

    /// Waits until each client has the answer to a write that it sent in this phase.
    fn wait_for_all(&self) -> io::Result<()> {
        let started_at = Instant::now();
        while self.reached.iter().any(|reached| reached.load(Ordering::SeqCst) < self.phase()) {
            if started_at.elapsed() > FAILOVER_TIMEOUT {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "a client has no answer"));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

/// A session that writes one node.
struct Client<'a> {
    load: &'a Load<'a>,
    index: usize,
    /// Number of the member that it tries next.
    turn: usize,
    session: i64,
    password: Vec<u8>,
    request: Vec<u8>,
    xid: i32,
    /// Time and phase in which each write without an answer was first sent, oldest first.
    open: VecDeque<(Instant, usize)>,
    stats: ClientStats,
}

impl<'a> Client<'a> {
    fn new(load: &'a Load<'a>, index: usize) -> Self {
        Self {
            load,
            index,
            turn: index,
            session: 0,
            password: vec![0; 16],
            request: frame::set_data(&path_of(index), &dataset::DATA),
            xid: 0,
            open: VecDeque::new(),
            stats: ClientStats::default(),
        }
    }

    fn run(mut self) -> ClientStats {
        while self.load.phase() != Phase::Over as usize {
            let is_lost = match self.connect() {
                Ok(stream) => self.write_on(stream).is_err(),
                Err(_) => false,
            };
            self.stats.is_disconnected |= is_lost && self.load.phase() >= Phase::Event as usize;
            self.turn += 1;
            std::thread::sleep(RETRY_EVERY);
        }
        self.stats
    }

    /// Opens the session, or resumes it.
    fn connect(&mut self) -> io::Result<TcpStream> {
        let address = self.load.addresses[self.turn % self.load.addresses.len()];
        let mut stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
        stream.set_nodelay(true)?;
        // Before the event there is a leader. Retrying would only swamp a cold JVM with sessions.
        let has_leader = self.load.phase() < Phase::Event as usize;
        stream.set_read_timeout(Some(if has_leader { FIRST_TIMEOUT } else { CONNECT_TIMEOUT }))?;
        let mut hello = Vec::new();
        let mut writer = FrameWriter::without_header(&mut hello);
        writer
            .int(0)
            .long(0)
            .int(SESSION_TIMEOUT_MS)
            .long(self.session)
            .bytes(&self.password)
            .byte(0)
            .end();
        stream.write_all(&hello)?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        // Protocol version, timeout, session, length of the password and the password.
        let mut response =
            vec![0; (u32::from_be_bytes(length) as usize).clamp(36, frame::MAX_FRAME)];
        stream.read_exact(&mut response)?;
        let session = i64::from_be_bytes(response[8..16].try_into().expect("8 bytes"));
        if session == 0 {
            self.session = 0;
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        self.session = session;
        self.password = response[20..36].to_vec();
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        Ok(stream)
    }

    /// Repeats the open writes and goes on until the load is over.
    fn write_on(&mut self, mut stream: TcpStream) -> io::Result<()> {
        let mut scanner = ReplyScanner::default();
        let mut buffer = [0; 16 << 10];
        let mut out = Vec::new();
        for _ in 0..self.open.len() {
            self.append(&mut out);
        }
        loop {
            let phase = self.load.phase();
            if phase == Phase::Over as usize {
                return stream.write_all(&frame::close_session(self.xid + 1));
            }
            if self.open.is_empty() {
                std::thread::sleep(self.load.think_time);
            }
            let may_write = self.load.think_time.is_zero() || self.open.is_empty();
            while may_write && self.open.len() < OUTSTANDING {
                self.open.push_back((Instant::now(), phase));
                self.append(&mut out);
            }
            stream.write_all(&out)?;
            out.clear();
            match stream.read(&mut buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.take(&mut scanner, &buffer[..count])?,
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                    ) => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn append(&mut self, out: &mut Vec<u8>) {
        self.xid += 1;
        frame::set_xid(&mut self.request, self.xid);
        out.extend_from_slice(&self.request);
    }

    fn take(&mut self, scanner: &mut ReplyScanner, mut bytes: &[u8]) -> io::Result<()> {
        while let Some(reply) = scanner.next(&mut bytes)? {
            let expected = self.xid + 1 - self.open.len() as i32;
            let (started_at, sent_in) = match self.open.front() {
                Some(open) if (reply.xid, reply.err) == (expected, 0) => *open,
                _ => return Err(io::Error::other(format!("{reply:?} to request {expected}"))),
            };
            self.open.pop_front();
            let phase = self.load.phase().min(Phase::After as usize);
            self.stats.longest[phase] = self.stats.longest[phase].max(started_at.elapsed());
            self.load.reached[self.index].store(sent_in, Ordering::SeqCst);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_events_are_parsed_by_name() {
        for (name, _, event) in Event::ALL {
            assert_eq!(Event::from_name(name), Some(event));
        }
        assert_eq!(Event::from_name("nothing"), None);
    }

    #[test]
    fn write_latency_counts_from_the_first_attempt() {
        let addresses = [SocketAddr::from(([127, 0, 0, 1], 1))];
        let load = Load::new(&addresses, Duration::ZERO);
        let mut client = Client::new(&load, 3);
        let mut out = Vec::new();
        for _ in 0..2 {
            client.open.push_back((Instant::now() - Duration::from_secs(5), 0));
            client.append(&mut out);
        }
        load.enter(Phase::Event);
        let reply = |xid: i32, error: i32| {
            let mut bytes = Vec::new();
            FrameWriter::without_header(&mut bytes).int(xid).long(7).int(error).end();
            bytes
        };
        client.take(&mut ReplyScanner::default(), &reply(1, 0)).unwrap();
        assert_eq!((client.open.len(), client.stats.longest[0]), (1, Duration::ZERO));
        assert!(client.stats.longest[Phase::Event as usize] >= Duration::from_secs(5));
        // Connection loss, and an answer that nobody waits for.
        assert!(client.take(&mut ReplyScanner::default(), &reply(2, -4)).is_err());
        assert!(client.take(&mut ReplyScanner::default(), &reply(4, 0)).is_err());
    }
}
