//! The peer thread (`QuorumPeer`). It passes packets and votes to the core in batches, and opens
//! and closes the quorum connections that the core asks for.
//!
//! A *link* is a quorum connection between a learner and its leader or observer master. The *core*
//! is the state machine that runs Zab.

mod admission;
mod connecting;
mod oracle;

use crate::election::links::{ElectionLinks, LinkChange, Standing};
use crate::election::rpc::PeerRpc;
use crate::election::thread::{ElectionThread, SharedElection};
use crate::handshake::security::LinkSecurity;
use crate::handshake::threads::{Handshakes, Port};
use crate::host::{Host, MAX_EVENTS, WAKE};
use crate::quorum::links::{Links, Task};
use crate::quorum::readers::Readers;
use crate::socket::connection::{SocketOptions, TokenAllocator};
use crate::socket::dial::{DialOptions, DialStrategy, Dialer};
use crate::socket::listen::{ListenOptions, Listeners};
use crate::timers::{
    LOG_BEHIND_SLEEP_MS, MAX_SLEEP_MS, MIN_TICK_FOR_SERVING_SLEEP_MS, QUORUM_BIND_PAUSE_MS,
    QUORUM_NEXT_ADDRESS_MS, SERVING_SLEEP_MS,
};
use admission::Admission;
use log::{error, info};
use oracle::Oracle;
use oxkeeper_config::EnsembleConfig;
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_net::Wakeup;
use oxkeeper_net::mio::event::Event;
use oxkeeper_net::mio::{Events, Poll};
use oxkeeper_replica::core::Input;
use oxkeeper_server_runtime::system::pause_detector::PauseDetector;
use oxkeeper_store::Store;
use oxkeeper_zab::{ConfigStep, Leases, LinkId, Member, PeerStep, Sid};
use std::io;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The limit on accepted links whose learner has not sent its id. A new one replaces the oldest, so
/// that leaked connections cannot keep a learner out.
const MAX_UNIDENTIFIED: usize = 256;

/// The polls and connection tables of a member. The dispatcher needs them before the threads exist.
pub struct PeerSockets {
    poll: Poll,
    ensemble: EnsembleConfig,
    links: Arc<Links>,
    election: Arc<SharedElection>,
    election_poll: Poll,
    security: Option<Arc<LinkSecurity>>,
}

impl PeerSockets {
    /// `security` holds the quorum TLS and SASL settings, if any.
    ///
    /// # Errors
    /// The poll instance cannot be created.
    pub fn open(
        ensemble: &EnsembleConfig,
        security: Option<Arc<LinkSecurity>>,
        metrics: &Metrics,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let links = Links::new(Wakeup::for_poll(poll.registry(), WAKE)?, metrics.clone());
        let (election, election_poll) = SharedElection::open(|registry, wakeup| {
            let mut election = ElectionLinks::open(ensemble, registry);
            if let Some(security) = &security {
                election.enable_security(security.clone(), wakeup.clone());
            }
            election
        })?;
        Ok(Self { poll, ensemble: ensemble.clone(), links, election, election_poll, security })
    }

    pub fn links(&self) -> &Arc<Links> {
        &self.links
    }

    pub fn rpc(&self) -> PeerRpc {
        PeerRpc::new(self.election.clone())
    }
}

/// The peer thread.
pub struct Peers {
    host: Arc<dyn Host>,
    poll: Poll,
    ensemble: EnsembleConfig,
    links: Arc<Links>,
    election: Arc<SharedElection>,
    /// Connects to leaders.
    dialer: Dialer<LinkId>,
    /// The quorum connection that was dialled last, other than a probe, and its server.
    upstream: Option<(LinkId, Sid)>,
    /// The quorum port, open while this server leads or feeds observers.
    listeners: Listeners,
    /// `None`: links use neither TLS nor SASL, and open as soon as they are connected.
    handshakes: Option<Handshakes<LinkId>>,
    readers: Readers,
    admission: Admission,
    /// [`MAX_UNIDENTIFIED`], or fewer if descriptors were scarce at the last accept.
    max_unidentified: usize,
    /// The id of the next learner's link.
    next_link: u64,
    /// Reads the `oraclePath` file, which decides whether one of two voters may continue alone.
    oracle: Oracle,
    /// Sends this server's `server.N` line to the thread that manages the client ports, whenever a
    /// configuration becomes active.
    own_line: Sender<Member>,
    /// A reusable buffer; empty between iterations.
    tasks: Vec<Task>,
    /// Collected for the core until the end of the iteration.
    inputs: Vec<Input>,
}

impl Peers {
    /// Returns the peer thread and the election thread, neither of which runs yet. `max_txn_bytes`
    /// limits the size of packets.
    pub fn new(
        host: Arc<dyn Host>,
        sockets: PeerSockets,
        leases: Arc<Leases>,
        store: Arc<Mutex<Store>>,
        max_txn_bytes: usize,
        own_line: Sender<Member>,
    ) -> (Self, ElectionThread) {
        let PeerSockets { poll, ensemble, links, election, election_poll, security } = sockets;
        let election_thread = ElectionThread {
            host: host.clone(),
            poll: election_poll,
            election: election.clone(),
            leases,
            peers: links.wakeup.clone(),
        };

        let handshakes = security.map(|security| {
            let timeout_ms = security.learner_timeout_ms;
            let mut handshakes =
                Handshakes::new(security, Port::Quorum, timeout_ms, links.wakeup.clone());
            handshakes.set_members(&ensemble);
            handshakes
        });

        let socket = SocketOptions {
            keep_alive: ensemble.options.tcp_keep_alive,
            caps_retransmit_backoff: ensemble.options.leader_silence_ms > 0,
            tcp_user_timeout: None,
        };
        let dial = DialOptions {
            strategy: DialStrategy::Sequential,
            next_address_ms: QUORUM_NEXT_ADDRESS_MS,
            socket,
        };
        let listen = ListenOptions {
            retry_ms: QUORUM_BIND_PAUSE_MS,
            max_attempts: 0,
            allows_partial_bind: true,
            max_unidentified: MAX_UNIDENTIFIED,
            socket,
        };

        // The sockets share one poll, so each kind takes its tokens from a range of its own.
        let peers = Self {
            host,
            poll,
            election,
            dialer: Dialer::new(dial, TokenAllocator::in_range(2)),
            upstream: None,
            listeners: Listeners::new(listen, TokenAllocator::in_range(3)),
            handshakes,
            readers: Readers::new(links.clone(), store, max_txn_bytes),
            admission: Admission::default(),
            links,
            ensemble,
            max_unidentified: MAX_UNIDENTIFIED,
            next_link: 1,
            oracle: Oracle::default(),
            own_line,
            tasks: Vec::new(),
            inputs: Vec::new(),
        };
        (peers, election_thread)
    }

    /// Runs until the server stops. `tick_ms` is the configured tickTime.
    pub fn run(mut self, tick_ms: u32) {
        let host = self.host.clone();
        let mut events = Events::with_capacity(MAX_EVENTS);
        let mut pause_detector =
            PauseDetector::new(host.now().mono_ms, MAX_SLEEP_MS, tick_ms.into());

        // A new core has outputs already: it starts an election.
        host.handle_inputs(host.now(), &mut self.inputs);

        while !host.is_stopping() {
            let core_timer_ms = host.next_timer_ms();
            self.sleep(core_timer_ms, self.max_sleep_ms(tick_ms), &mut events);

            // The core must learn of a pause before any input that arrived during it.
            let now = host.now();
            pause_detector.include(&self.links.pause_ticks);
            self.inputs.extend(pause_detector.tick(now.mono_ms));

            for event in events.iter().filter(|event| event.token() != WAKE) {
                self.on_event(event, now.mono_ms);
            }
            self.execute_tasks(now.mono_ms);
            self.open_connections(now.mono_ms);
            self.readers.read_ready(self.poll.registry(), &*host, &mut self.inputs);

            let is_tick_due = core_timer_ms.is_some_and(|at_ms| at_ms <= now.mono_ms);
            self.take_election_events(now.mono_ms, is_tick_due);
            self.admit_learners(now.mono_ms);
            if is_tick_due {
                self.inputs.push(Input::Tick);
            }
            if !self.inputs.is_empty() {
                host.handle_inputs(now, &mut self.inputs);
            }
        }
        self.readers.close_all();
    }

    /// Returns the longest duration for which the next poll may sleep. `peers::timers` has the
    /// reason for each value.
    fn max_sleep_ms(&self, tick_ms: u32) -> u64 {
        if self.readers.is_leader_paused() {
            LOG_BEHIND_SLEEP_MS
        } else if self.host.is_serving()
            && tick_ms >= MIN_TICK_FOR_SERVING_SLEEP_MS
            && self.ensemble.options.oracle_path.is_none()
        {
            SERVING_SLEEP_MS
        } else {
            MAX_SLEEP_MS
        }
    }

    /// Waits for an event, a task or the next timer.
    fn sleep(&mut self, core_timer_ms: Option<u64>, max_sleep_ms: u64, events: &mut Events) {
        let handshakes = self.handshakes.as_ref();
        let timers = [
            core_timer_ms,
            self.dialer.next_timer_ms(),
            self.listeners.next_timer_ms(),
            handshakes.and_then(Handshakes::next_timer_ms),
        ];
        let now_ms = self.host.now().mono_ms;
        let wait_ms = timers
            .into_iter()
            .flatten()
            .min()
            .map_or(max_sleep_ms, |at_ms| at_ms.saturating_sub(now_ms).min(max_sleep_ms));
        // While this thread sleeps, the maintenance thread ticks its pause detector, so that a long
        // sleep does not look like a pause of the process.
        self.links.pause_ticks.accept_until(now_ms + wait_ms);

        let has_finished = || {
            handshakes.is_some_and(Handshakes::has_finished) || self.election.lock().has_events()
        };
        let has_task = || !self.links.tasks.is_empty() || self.host.is_stopping() || has_finished();
        let may_sleep =
            !self.readers.has_work() && wait_ms > 0 && self.links.wakeup.prepare_to_sleep(has_task);
        let timeout = Duration::from_millis(if may_sleep { wait_ms } else { 0 });
        let polled = self.poll.poll(events, Some(timeout));

        self.links.wakeup.awake();
        self.links.pause_ticks.accept_until(0);
        if let Err(error) = polled
            && error.kind() != io::ErrorKind::Interrupted
        {
            panic!("epoll: {error}");
        }
    }

    fn on_event(&mut self, event: &Event, now_ms: u64) {
        let registry = self.poll.registry();
        if !self.readers.on_event(registry, event, &mut self.inputs)
            && !self.dialer.on_event(registry, event.token(), now_ms)
        {
            self.listeners.on_event(event.token());
        }
    }

    fn execute_tasks(&mut self, now_ms: u64) {
        let mut tasks = std::mem::take(&mut self.tasks);
        self.links.tasks.take(&mut tasks);
        for task in tasks.drain(..) {
            match task {
                Task::Step(step) => self.execute_step(step, now_ms),
                Task::Config(step) => self.configure(step),
                Task::Progress(link) => self.inputs.push(Input::Progress { link }),
                Task::Failed(id) => {
                    self.readers.fail(self.poll.registry(), id, "send failed", &mut self.inputs)
                }
            }
        }
        self.tasks = tasks;
    }

    fn execute_step(&mut self, step: PeerStep, now_ms: u64) {
        let registry = self.poll.registry();
        match step {
            PeerStep::Notify { to, message } => {
                self.election.update(|links, registry| links.send(registry, to, message, now_ms))
            }
            // With TLS 1.3, a client finishes its handshake before its certificate is verified, so
            // the probe would succeed.
            PeerStep::Dial { link, is_probe: true, .. }
                if oxkeeper_server_runtime::tls::is_rejected_as_learner(&self.ensemble) =>
            {
                self.inputs.push(Input::LinkDown { link })
            }
            PeerStep::Dial { link, leader, port, is_probe } => {
                if !is_probe {
                    self.upstream = Some((link, leader));
                }
                let addresses = self.ensemble.learner_addresses(leader, port);
                self.dialer.dial(registry, link, addresses, now_ms);
            }
            PeerStep::Listen { on: true, port } => {
                self.listeners.open(registry, self.ensemble.own_learner_addresses(port))
            }
            PeerStep::Listen { on: false, .. } => self.listeners.close(registry),
            PeerStep::Close { link: id } => {
                if let Some(link) = self.links.get(id) {
                    link.flush();
                }
                self.dialer.cancel(registry, id);
                if let Some(handshakes) = &mut self.handshakes {
                    handshakes.cancel(id);
                }
                self.readers.close(registry, id);
            }
            PeerStep::Send { .. } | PeerStep::Synchronise { .. } => {
                unreachable!("the calling thread carries these out")
            }
        }
    }

    fn configure(&mut self, step: ConfigStep) {
        let ensemble = &mut self.ensemble;
        let is_active = matches!(step, ConfigStep::Activate(_));
        match step {
            ConfigStep::Propose(config) => {
                ensemble.last_seen =
                    Some(*config).filter(|config| config.version > ensemble.config.version)
            }
            ConfigStep::Activate(config) => {
                let members: Vec<String> = config.members.keys().map(Sid::to_string).collect();
                info!(
                    "The members are now {}, in version {:x}",
                    members.join(", "),
                    config.version
                );
                ensemble.activate(*config);
            }
        }

        let (config, last_seen) = ensemble.dialable_configs();
        self.election
            .update(|links, registry| links.set_config(registry, &config, last_seen.as_ref()));
        if let Some(handshakes) = &mut self.handshakes {
            handshakes.set_members(ensemble);
        }

        if is_active && let Some(line) = ensemble.own_line() {
            // Cannot fail: the receiver outlives its senders.
            let _ = self.own_line.send(line.clone());
        }
    }

    /// Turns what has arrived on the election connections into inputs.
    fn take_election_events(&mut self, now_ms: u64, is_tick_due: bool) {
        let upstream = self.upstream.filter(|(link, _)| self.links.get(*link).is_some());
        let standing =
            Standing { is_serving: self.host.is_serving(), upstream: upstream.map(|(_, sid)| sid) };

        let mut links = self.election.lock();
        links.set_standing(standing);
        let received = links.take_received();
        let changes = links.take_changes();
        let failure = links.failure().cloned();
        drop(links);

        // The oracle goes first, since the core may need it to decide on the other inputs.
        if let Some(path) = &self.ensemble.options.oracle_path {
            let is_needed = is_tick_due || !received.is_empty();
            self.inputs.extend(self.oracle.poll(path, now_ms, is_needed));
        }
        for (from, message) in received {
            self.inputs.push(Input::Notification { from, message });
        }
        for LinkChange { peer, is_up } in changes {
            self.inputs.push(Input::ElectionLink { peer, is_up });
        }

        if let Some(failure) = failure {
            // As in ZooKeeper: without its election port, a member can never join again.
            error!("{}", failure.message);
            std::process::exit(failure.exit_code);
        }
    }
}
