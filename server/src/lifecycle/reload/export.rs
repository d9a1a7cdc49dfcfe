//! The first half of a reload, in the old binary. It verifies the data files and the new binary,
//! checks that all sessions can survive the estimated pause, transfers leadership if necessary,
//! quiesces the clients and calls `execve`. If any step fails, the server resumes unchanged.
//!
//! These are the refusals, with the exit codes of `oxkeeper reload`:
//!
//! | Reason | Exit code |
//! |---|---|
//! | Invalid `zoo.cfg`, JAAS file or certificate; a new port cannot be bound; the server's host name does not resolve | 1 |
//! | The binary is missing, is not Oxkeeper, crashes, or does not respond within 20 s | 1 |
//! | Connecting or authenticating to the leader fails with the new configuration | 1 |
//! | Peers accept the active quorum certificate, but would reject the new one | 1 |
//! | A running learner that no voter lists would no longer be admitted | 1 |
//! | A data directory was moved or is inaccessible | 1 |
//! | Data files cannot be repaired, or another process added a newer log or snapshot | 1 |
//! | With `forceSync=no`, the log's fsync fails; the server exits at its next write | 1 |
//! | `dataDir`, `dataLogDir` or `myid` changed; a switch between standalone and ensemble mode | 3 |
//! | The new binary cannot read the connection state, as in a downgrade | 3 |
//! | The server is the leader, and no Oxkeeper follower can take over | 3 |
//! | The expected pause exceeds a third of the shortest session timeout (less under a ZooKeeper leader), or `syncLimit` ticks | 3 |
//! | The quorum depends on this member, and the expected pause exceeds 1 s | 3 |
//! | Requests cannot complete: no leader, or a stalled disk | 3 |
//! | The transaction log cannot be flushed, because its disk is full or stalled | 3 |
//! | More than 256 MiB of responses are unsent | 3 |

mod preparation;
mod transfer;

use super::launch_context::Executable;
use super::pause::Slowdown;
use super::tls_export::{ClientChains, TlsExport};
use super::{RecoverySpeed, Refusal, Reloader, SignalRequests, check, ensemble};
use log::{info, warn};
use oxkeeper_config::ServerConfig;
use oxkeeper_config::ports::{CLIENTS, SECURE_CLIENTS};
use oxkeeper_java_text::bounded;
use oxkeeper_monitor::admin::http::pause::Pause;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::Front;
use oxkeeper_replica::reload::{Busy, PauseLimit};
use oxkeeper_replica::wire::request::ConnId;
use oxkeeper_server_node::clients::reactor::{Reactor, SharedReactor};
use oxkeeper_server_node::clients::tasks::{
    PendingWork, ReactorTask, ReloadStep, TaskQueues, TlsClients,
};
use oxkeeper_server_node::disk::integrity::{CheckDepth, IntegrityChecker, SharedIntegrityChecker};
use oxkeeper_server_node::disk::locks::LockingDisk;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::leadership_transfer::{self, RequestedRole};
use oxkeeper_server_operator::client_admin::ClientAdmin;
use oxkeeper_server_runtime::sasl::SaslRegistry;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use serde_json::Value;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How often a reload is attempted while the server or the ensemble is busy. Concurrent reloads of
/// several servers can make each other fail, and after a refusal the operator would have to
/// restart.
const MAX_ATTEMPTS: usize = 3;
/// Timeout for a thread that should respond at once.
const THREAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for an election, a leadership transfer, or the return of servers that the quorum needs.
const ENSEMBLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before the state of the ensemble is checked again, or a reload is attempted again.
const ENSEMBLE_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for SASL exchanges and four-letter commands. Only new connections wait meanwhile.
const SASL_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for HTTP requests, TLS handshakes, and busy TLS clients that must be closed.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the pause waits for connections to finish their work. All clients wait during this
/// time, so the reload then proceeds, and closes the connections that cannot be preserved.
const GRACE_PERIOD: Duration = Duration::from_millis(100);

/// The parts of the running server that a reload needs.
pub(crate) struct RunningServer {
    pub dispatcher: Arc<Dispatcher>,
    pub tasks: TaskQueues,
    /// Weak, because the worker threads exit only when the reactors, which hold their senders, have
    /// been dropped.
    pub reactors: Vec<Weak<SharedReactor>>,
    pub client_admin: Arc<ClientAdmin>,
    /// The HTTP listeners, each with the option that configures it.
    pub http_ports: Vec<(&'static str, Arc<TcpListener>)>,
    pub locks: Arc<LockingDisk>,
    pub sasl_registry: Arc<SaslRegistry>,
    pub speed: RecoverySpeed,
    pub files: SharedIntegrityChecker,
}

/// Performs the reload. Returns only if it is refused, in which case the server keeps running.
pub(super) fn hand_off(
    reloader: &Reloader,
    server: &RunningServer,
    signal_requests: &mut SignalRequests,
    callers: &[UnixStream],
) -> Result<Infallible, Refusal> {
    let config = &server.dispatcher.services.config;
    let mut baseline = Baseline::default();
    let start_ms = clock::now_ms();
    baseline.record(&server.dispatcher);

    // Check the data files first. Later refusals may advise a restart, which is safe only with
    // intact files.
    let files = unpoisoned(server.files.lock());
    files.check_and_repair(CheckDepth::Quick).map_err(unusable_files)?;
    check_directories(&server.dispatcher)?;
    let slowdown = preparation::verify_files(&files)?;

    let binary = reloader.launch_context.open_binary()?;
    info!("Reload: checking {}", binary.path.display());
    let content = read_configuration(config)?;
    let reactors: Vec<_> = server.reactors.iter().filter_map(Weak::upgrade).collect();
    let ports = server.ports(&reactors[0].lock());
    let bound_ports: Vec<_> =
        ports.into_iter().map(|(option, _, address)| (option, address)).collect();
    let members = server.dispatcher.core().peer().config().clone();
    let check_input = check::build_input(config, &members, content.as_deref(), &bound_ports);
    let tls = check_binary(&binary, &check_input, &reactors, signal_requests)?;

    let exec = Exec {
        reloader,
        server,
        reactors,
        binary,
        content,
        check_input,
        callers,
        files: &files,
        start_ms,
        tls,
        slowdown,
    };
    exec.shorten_replay(signal_requests)?;

    exec.try_repeatedly(&mut baseline, signal_requests)
}

/// Runs the pre-reload check. Returns the exporter of TLS connections, if they can be kept.
fn check_binary(
    binary: &Executable<'_>,
    check_input: &Value,
    reactors: &[Arc<SharedReactor>],
    signal_requests: &mut SignalRequests,
) -> Result<Option<TlsExport>, Refusal> {
    let chains = ClientChains::collect(reactors);
    let mut check_input = check_input.clone();
    check_input["tls"] = chains.check_input();
    let tls_answer = check::run_new_binary(binary, &check_input, signal_requests)?;

    let tls = chains.into_export(&tls_answer);
    if tls.is_none() && reactors.iter().any(|it| !it.lock().peer_chains().is_empty()) {
        let path = binary.path.display();
        warn!("Reload: TLS clients must reconnect, because {path} cannot import their connections");
    }
    Ok(tls)
}

/// The state before the exec, with which the result of the reload is compared. It is accumulated
/// from the start of the reload.
#[derive(Default)]
struct Baseline {
    /// Whether the server has been serving at any point since the reload began.
    was_serving: bool,
    /// The connections with a session. Those that are not preserved count as closed.
    clients: BTreeSet<ConnId>,
}

impl Baseline {
    fn record(&mut self, dispatcher: &Dispatcher) {
        self.was_serving |= dispatcher.services.status.get().is_serving();
        for reactor in &dispatcher.reactors {
            self.record_clients(&unpoisoned(reactor.front.lock()));
        }
    }

    fn record_clients(&mut self, front: &Front) {
        let clients = front.connections().filter(|it| it.session != SessionId::NONE);
        self.clients.extend(clients.map(|client| client.id));
    }
}

/// Sleeps, unless the server has to stop.
fn sleep_unless_stopped(
    signal_requests: &mut SignalRequests,
    time: Duration,
) -> Result<(), Refusal> {
    if signal_requests.stop_reason().is_some() {
        return Err(Refusal::Stopped);
    }
    thread::sleep(time);
    Ok(())
}

/// Polls a condition, and returns whether it became true before the timeout.
fn wait_until(
    signal_requests: &mut SignalRequests,
    limit: Duration,
    interval: Duration,
    mut is_true: impl FnMut() -> bool,
) -> Result<bool, Refusal> {
    let started = Instant::now();
    while !is_true() {
        if started.elapsed() > limit {
            return Ok(false);
        }
        sleep_unless_stopped(signal_requests, interval)?;
    }
    Ok(true)
}

/// Reads zoo.cfg once for the check and the new binary, so that both see the same.
fn read_configuration(config: &ServerConfig) -> Result<Option<Vec<u8>>, Refusal> {
    let Some(path) = &config.config_file else { return Ok(None) };
    let display_path = path.display();
    if fs::metadata(path).is_ok_and(|file| !file.is_file() && !file.is_dir()) {
        return Err(Refusal::Restart(format!("cannot reread {display_path}: not a regular file")));
    }
    let content = bounded::read(path);
    content
        .map(Some)
        .map_err(|error| Refusal::Broken(format!("cannot read {display_path}: {error}")))
}

impl RunningServer {
    /// Returns the listening sockets for clients and operators, by option.
    fn ports(&self, first: &Reactor) -> Vec<(&'static str, RawFd, SocketAddr)> {
        let http = self.http_ports.iter().map(|(option, listener)| {
            (*option, listener.local_addr().ok().map(|address| (listener.as_raw_fd(), address)))
        });
        let all = [CLIENTS, SECURE_CLIENTS].into_iter().zip(first.listeners()).chain(http);
        all.filter_map(|(option, port)| port.map(|(fd, at)| (option, fd, at))).collect()
    }

    /// Runs a step on all reactors. Returns `None` if one does not respond.
    pub(super) fn step(&self, step: ReloadStep) -> Option<PendingWork> {
        let (report, reports) = mpsc::channel();
        for tasks in self.tasks.iter() {
            // The queue is full only while its reactor is far behind.
            while tasks.push(ReactorTask::Reload(step, report.clone())).is_err() {
                thread::sleep(POLL_INTERVAL);
            }
        }

        let mut pending_work = PendingWork::default();
        for _ in 0..self.tasks.len() {
            pending_work = pending_work.merge(reports.recv_timeout(THREAD_TIMEOUT).ok()?);
        }
        Some(pending_work)
    }

    /// Returns the session that tolerates the shortest pause.
    fn pause_limit(&self) -> Option<PauseLimit> {
        let dispatcher = &self.dispatcher;
        let of_front = |front: &Front| front.pause_limit(&dispatcher.core(), &dispatcher.tree());
        dispatcher.reactors.iter().filter_map(|it| of_front(&unpoisoned(it.front.lock()))).min()
    }

    /// Waits for a running election to finish if clients are still connected.
    fn wait_for_leader(&self, signal_requests: &mut SignalRequests) -> Result<(), Refusal> {
        let services = &self.dispatcher.services;
        let is_settled = || {
            services.status.get().is_serving()
                || services.config.read_only_mode_enabled
                || self.pause_limit().is_none()
        };
        wait_until(signal_requests, ENSEMBLE_TIMEOUT, 10 * POLL_INTERVAL, is_settled).map(drop)
    }

    /// Transfers the leadership if this member has it, and waits until it follows the new leader.
    fn transfer_leadership(&self, signal_requests: &mut SignalRequests) -> Result<(), Refusal> {
        let dispatcher = &self.dispatcher;
        let status = || dispatcher.services.status.get();
        // A server that is not the leader has nothing to transfer. The only voter of an ensemble
        // has no successor and needs none, because it elects itself again at once after the reload.
        if !status().leads_ensemble() || dispatcher.core().peer().config().voters().count() == 1 {
            return Ok(());
        }

        // The followers' probes would not notice this, and the successor may need this server.
        // Without client authentication too: the others must connect to its election port.
        let ensemble = dispatcher.services.config.ensemble.as_ref();
        if let Some(error) =
            ensemble.and_then(oxkeeper_server_runtime::tls::quorum_certificate_error)
        {
            return Err(Refusal::Transfer(format!(
                "this leader could not join its successor, because its active quorum certificate \
                 is unusable ({error}). Replace the key store at its current path, or restart if \
                 `oxkeeper preflight` allows it"
            )));
        }

        info!("Reload: transferring leadership");
        // A follower that has just joined can take over only when it has caught up.
        let request = || leadership_transfer::request(dispatcher, RequestedRole::Follow);
        if !wait_until(signal_requests, ENSEMBLE_TIMEOUT, POLL_INTERVAL, request)? {
            if !status().leads_ensemble() {
                return Err(Refusal::Busy(Busy::Election.to_string()));
            }
            return Err(Refusal::Restart(
                "this server is the leader, and no follower can take over: the followers run \
                 ZooKeeper, or the ensemble uses oraclePath. An election would disconnect their \
                 clients"
                    .to_owned(),
            ));
        }

        let follows = || {
            // A transfer fails while all followers are in reloads of their own.
            if !dispatcher.core().peer().is_transferring_leadership() {
                leadership_transfer::request(dispatcher, RequestedRole::Follow);
            }
            status().is_serving() && !status().leads_ensemble()
        };
        if !wait_until(signal_requests, ENSEMBLE_TIMEOUT, POLL_INTERVAL, follows)? {
            let limit_s = ENSEMBLE_TIMEOUT.as_secs();
            let reason = format!("the leadership transfer timed out after {limit_s} s");
            return Err(Refusal::Transfer(reason));
        }
        Ok(())
    }
}

fn check_directories(dispatcher: &Dispatcher) -> Result<(), Refusal> {
    let warning = unpoisoned(dispatcher.services.store.lock()).warning();
    warning.map_or(Ok(()), |warning| Err(Refusal::Directory(warning.to_string())))
}

fn unusable_files(error: io::Error) -> Refusal {
    Refusal::Files(format!("the data files failed verification: {error}"))
}

fn stuck_log() -> Refusal {
    Refusal::Restart("cannot flush the transaction log: its disk is full or stalled".to_owned())
}

/// A guard that pauses client and HTTP traffic until it is dropped.
struct TrafficPause<'a> {
    server: &'a RunningServer,
    http: Pause,
    tls_clients: TlsClients,
}

impl TrafficPause<'_> {
    fn step(&self, step: ReloadStep) -> Result<PendingWork, Refusal> {
        self.server
            .step(step)
            .ok_or_else(|| Refusal::Restart("a client I/O thread is stalled".to_owned()))
    }

    /// Stops accepting connections, and waits for work that cannot survive the exec.
    fn stop_accepting(
        &self,
        baseline: &mut Baseline,
        signal_requests: &mut SignalRequests,
    ) -> Result<(), Refusal> {
        let services = &self.server.dispatcher.services;
        let started = Instant::now();
        // New HTTP connections wait in the backlog until the reload is over.
        for (_, listener) in &self.server.http_ports {
            oxkeeper_net::set_backlog(listener, i32::MAX);
        }

        loop {
            // Record the clients first, because the step below may close TLS connections, and those
            // must count as closed in the result.
            baseline.record(&self.server.dispatcher);
            let pending_work = self.step(ReloadStep::StopAccepting(self.tls_clients))?;

            let has_handshakes = services.tls_handshakes.load(Ordering::Relaxed) > 0;
            let limit = if pending_work.sasl_steps || pending_work.four_letter_commands {
                SASL_TIMEOUT
            } else if pending_work.tls || has_handshakes || !self.http.is_drained() {
                DRAIN_TIMEOUT
            } else {
                Duration::ZERO
            };
            if started.elapsed() >= limit {
                return Ok(());
            }
            sleep_unless_stopped(signal_requests, POLL_INTERVAL)?;
        }
    }
}

impl Drop for TrafficPause<'_> {
    fn drop(&mut self) {
        self.server.dispatcher.services.set_reading_paused(false);
        self.server.step(ReloadStep::Resume);
    }
}

/// A binary and a configuration that have passed the pre-reload check.
struct Exec<'a> {
    reloader: &'a Reloader,
    server: &'a RunningServer,
    reactors: Vec<Arc<SharedReactor>>,
    binary: Executable<'a>,
    /// The content of zoo.cfg that was checked; `None` without a configuration file.
    content: Option<Vec<u8>>,
    check_input: Value,
    /// The `oxkeeper reload` commands that wait for the result.
    callers: &'a [UnixStream],
    files: &'a IntegrityChecker,
    /// When the reload began, by the monotonic clock.
    start_ms: u64,
    /// `None` if TLS connections must be closed.
    tls: Option<TlsExport>,
    /// How much other load slowed down the verification of the data files.
    slowdown: Slowdown,
}

impl Exec<'_> {
    /// Attempts the reload until it succeeds, cannot succeed, or has used up its attempts.
    fn try_repeatedly(
        &self,
        baseline: &mut Baseline,
        signal_requests: &mut SignalRequests,
    ) -> Result<Infallible, Refusal> {
        let mut timed_out_transfer = None;
        for _ in 1..MAX_ATTEMPTS {
            let Err(refusal) = self.try_reload(baseline, signal_requests);
            if !matches!(refusal, Refusal::Busy(_) | Refusal::Transfer(_)) {
                return Err(refusal.after(timed_out_transfer));
            }

            info!("Reload: retrying because {refusal}");
            if matches!(refusal, Refusal::Transfer(_)) {
                timed_out_transfer = Some(refusal);
            }
            sleep_unless_stopped(signal_requests, ENSEMBLE_INTERVAL)?;

            // This server has given up the leadership, and found no new leader.
            let is_serving = self.server.dispatcher.services.status.get().is_serving();
            if let Some(refusal) = timed_out_transfer.take_if(|_| !is_serving) {
                return Err(refusal);
            }
        }
        self.try_reload(baseline, signal_requests).map_err(|last| last.after(timed_out_transfer))
    }

    /// Makes one reload attempt. If it returns, clients are being served again.
    fn try_reload(
        &self,
        baseline: &mut Baseline,
        signal_requests: &mut SignalRequests,
    ) -> Result<Infallible, Refusal> {
        let server = self.server;
        self.files.check_and_repair(CheckDepth::Quick).map_err(unusable_files)?;
        server.wait_for_leader(signal_requests)?;
        let limit = self.check_pause(signal_requests)?;

        leadership_transfer::set_stopping(&server.dispatcher, true);
        let refusal = self.pause(limit, baseline, signal_requests);
        leadership_transfer::set_stopping(&server.dispatcher, false);
        refusal
    }

    /// Transfers the leadership, stops serving clients, and executes the new binary. `limit` is how
    /// long outstanding requests may take.
    fn pause(
        &self,
        limit: Duration,
        baseline: &mut Baseline,
        signal_requests: &mut SignalRequests,
    ) -> Result<Infallible, Refusal> {
        let server = self.server;
        let services = &server.dispatcher.services;
        server.transfer_leadership(signal_requests)?;
        self.check_leader(signal_requests)?;

        let tls_clients = if self.tls.is_some() { TlsClients::Keep } else { TlsClients::Close };
        let traffic_pause = TrafficPause { server, http: Pause::begin(), tls_clients };
        traffic_pause.stop_accepting(baseline, signal_requests)?;

        let paused_ms = clock::now_ms();
        let started = Instant::now();
        services.set_reading_paused(true);
        let mut is_transfer_requested = false;
        loop {
            let pending_work = traffic_pause.step(ReloadStep::Quiesce(tls_clients))?;
            // Another member that is being reloaded may have made this one the leader since.
            if !is_transfer_requested && services.status.get().leads_ensemble() {
                is_transfer_requested = true;
                leadership_transfer::request(&server.dispatcher, RequestedRole::Follow);
            }

            let is_drained =
                !(pending_work.requests || pending_work.four_letter_commands || pending_work.tls);
            if is_drained || started.elapsed() >= GRACE_PERIOD {
                // Make no attempt while TLS connections that must be closed have unanswered writes.
                // An attempt would lock the reactor before it has sent their replies, so the
                // clients would never learn the outcome.
                let busy = if pending_work.tls_writes {
                    Busy::Requests
                } else {
                    self.attempt(paused_ms, limit, baseline, signal_requests)?
                };
                if started.elapsed() >= limit {
                    return Err(Refusal::Busy(format!("{busy} (waited {} ms)", limit.as_millis())));
                }
            }
            sleep_unless_stopped(signal_requests, POLL_INTERVAL)?;
        }
    }

    /// Runs the pre-reload check again, so that the new binary tests whether it can connect and
    /// authenticate to the leader. This must follow the leadership transfer: only a leader's quorum
    /// port is open, so there is nothing to connect to while this server leads.
    fn check_leader(&self, signal_requests: &mut SignalRequests) -> Result<(), Refusal> {
        let dispatcher = &self.server.dispatcher;
        let leader = || {
            let core = dispatcher.core();
            let peer = core.peer();
            let leader =
                peer.leader().filter(|leader| peer.is_serving() && *leader != peer.me())?;
            Some(ensemble::describe_leader(peer.config(), leader))
        };
        let Some(probed) = leader() else { return Ok(()) };

        let started = Instant::now();
        let mut check_input = self.check_input.clone();
        check_input["leader"] = probed;
        let Err(refusal) = check::run_new_binary(&self.binary, &check_input, signal_requests)
        else {
            return Ok(());
        };

        // The leader may have just stepped down for a reload of its own.
        sleep_unless_stopped(signal_requests, ENSEMBLE_INTERVAL)?;
        // The uptime restarts whenever the server starts serving. If it is shorter than the check,
        // allowing 1 ms for rounding, this server has joined a leader since the check began.
        let has_rejoined =
            u128::from(dispatcher.services.uptime_ms()) + 1 < started.elapsed().as_millis();
        let has_changed = has_rejoined || leader().is_none();
        Err(if has_changed { Refusal::Busy(Busy::Election.to_string()) } else { refusal })
    }
}
