//! The last step of a reload in the old binary. With all locks held, it serialises sessions,
//! watches and connection buffers into an in-memory file, closes the transaction log, and calls
//! `execve` with the sockets left open.

use super::{
    Baseline, Exec, GRACE_PERIOD, POLL_INTERVAL, read_configuration, stuck_log, unusable_files,
    wait_until,
};
use crate::lifecycle::reload::deadlines::{self, DeadlineTable};
use crate::lifecycle::reload::handoff::{self, DroppedConnection, HandoffState};
use crate::lifecycle::reload::launch_context::exec_refusal;
use crate::lifecycle::reload::{Refusal, SignalRequests, import, revalidation};
use log::info;
use oxkeeper_config::{ServerConfig, args};
use oxkeeper_kernel::exec::memory_file;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::core::Core;
use oxkeeper_replica::front::Front;
use oxkeeper_replica::reload::{self, Busy, State};
use oxkeeper_replica::wire::request::ConnId;
use oxkeeper_server_node::clients::reactor::Reactor;
use oxkeeper_server_node::disk::transaction_writer::PausedWriter;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::Tree;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::os::fd::{AsRawFd as _, BorrowedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;
use std::time::{Duration, UNIX_EPOCH};

/// Timeout for flushing `oxkeeper.sessions`.
const SESSION_LOG_TIMEOUT: Duration = Duration::from_millis(50);
/// Limit on the unsent output that a reload preserves.
const MAX_UNSENT_BYTES: usize = 256 << 20;

/// The server while all its locks are held.
struct Locked<'a> {
    reactors: &'a [MutexGuard<'a, Reactor>],
    fronts: &'a [&'a Front],
    core: &'a Core,
    tree: &'a Tree,
    /// The connections that are preserved, in the order of the state.
    ids: Vec<ConnId>,
}

impl Locked<'_> {
    fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let socket = |id: &ConnId| self.reactors[usize::from(id.front)].descriptor(id.slot);
        self.ids.iter().map(move |id| socket(id).expect("a carried connection has a socket"))
    }
}

impl Exec<'_> {
    /// Takes all locks and executes the new binary. Returns `Ok` with the reason if the server is
    /// still busy, so that the caller can try again. `paused_ms` is the monotonic instant at which
    /// reading stopped. `timeout` applies to pausing the transaction writer, and again to closing
    /// the log.
    pub(super) fn attempt(
        &self,
        paused_ms: u64,
        timeout: Duration,
        baseline: &mut Baseline,
        signal_requests: &mut SignalRequests,
    ) -> Result<Busy, Refusal> {
        let dispatcher = &*self.server.dispatcher;
        let services = &dispatcher.services;

        let _signals = self.reloader.receiver.hold();
        let writer = PausedWriter::acquire(dispatcher, timeout).ok_or_else(stuck_log)?;
        let mut reactors: Vec<_> = self.reactors.iter().map(|reactor| reactor.lock()).collect();
        let mut fronts: Vec<_> =
            dispatcher.reactors.iter().map(|reactor| unpoisoned(reactor.front.lock())).collect();
        let core = dispatcher.core();

        // The thread that queued commits applies them without the core lock. Keep the wait short,
        // because connection deadlines are not enforced yet.
        let is_applied = || !dispatcher.has_unapplied();
        if !wait_until(signal_requests, GRACE_PERIOD, POLL_INTERVAL, is_applied)? {
            return Ok(Busy::Work);
        }

        let tree = dispatcher.tree();
        let now = clock::now();
        let mut is_done = true;
        for (reactor, front) in reactors.iter_mut().zip(&mut fronts) {
            is_done &= reactor.process_inbox(now, front, &tree);
        }
        if !is_done {
            return Ok(Busy::Work);
        }

        let fronts: Vec<&Front> = fronts.iter().map(|front| &**front).collect();
        let exported = reload::export_connections(now, &tree, &core, &fronts, |id, connection| {
            let socket = reactors[usize::from(id.front)].socket(id.slot);
            let Some(socket) = socket.filter(|socket| socket.survives_reload) else { return false };
            if socket.is_encrypted && self.tls.is_none() {
                return false;
            }
            connection.extra = handoff::encode_socket(socket.fd, socket.start_ms);
            true
        });
        let (state, ids) = match exported {
            Ok(exported) => exported,
            Err(busy) => return Ok(busy),
        };

        let locked = Locked { reactors: &reactors, fronts: &fronts, core: &core, tree: &tree, ids };
        let sockets: Vec<_> =
            locked.sockets().zip(state.connections.iter().map(|it| it.deadline_ms)).collect();
        let finish = || {
            self.check_files()?;
            if !writer.close_log(timeout) {
                return Ok(Busy::Work);
            }
            wait_until(signal_requests, SESSION_LOG_TIMEOUT, POLL_INTERVAL, || {
                services.session_notes.is_written()
            })?;
            Err(self.transfer(&locked, state, paused_ms, baseline, signal_requests))
        };
        deadlines::enforce_during(&sockets, finish)
            .map_err(|error| Refusal::Restart(format!("cannot start a thread: {error}")))?
    }

    /// Adds the watches, the buffers and the process-level state to `state`, and executes the new
    /// binary. Returns only if that is refused or fails.
    fn transfer(
        &self,
        locked: &Locked<'_>,
        mut state: State,
        paused_ms: u64,
        baseline: &mut Baseline,
        signal_requests: &mut SignalRequests,
    ) -> Refusal {
        let Locked { reactors, fronts, core, tree, ids } = locked;
        let dispatcher = &self.server.dispatcher;
        debug_assert!(
            !dispatcher.has_unapplied(),
            "no-requests-in-handoff: commits are still unapplied"
        );
        debug_assert!(
            dispatcher.log.is_empty(),
            "resume-needs-same-tree: the log queue is not flushed"
        );

        reload::export_watches(fronts, ids, &mut state);
        for (id, connection) in ids.iter().zip(&mut state.connections) {
            let reactor = &reactors[usize::from(id.front)];
            reactor.copy_buffers(id.slot, connection);
            // Only a holder of the reactor's lock can encrypt. The caller holds it until the exec,
            // or until `state` and its file have been dropped (`nonce-used-once`).
            if let Some((tls, encrypted)) = self.tls.as_ref().zip(reactor.encryption(id.slot)) {
                tls.append(encrypted, connection);
            }
        }
        let unsent_bytes = state.unsent_bytes();
        if unsent_bytes > MAX_UNSENT_BYTES {
            return Refusal::Restart(format!(
                "{unsent_bytes} bytes of responses are queued for slow clients, and a reload can \
                 preserve at most {MAX_UNSENT_BYTES}"
            ));
        }

        let kept_fds: BTreeSet<_> = locked.sockets().map(|socket| socket.as_raw_fd()).collect();
        let later_callers = self.reloader.callers.lock();
        let mut handoff_state =
            self.build_handoff_state(paused_ms, &state, &reactors[0], &later_callers);
        for front in *fronts {
            baseline.record_clients(front);
        }
        handoff_state.dropped = list_dropped(reactors, fronts, &kept_fds);
        handoff_state.closed_count =
            baseline.clients.difference(&ids.iter().copied().collect()).count();
        handoff_state.was_serving |= baseline.was_serving;
        handoff_state.members = Some(reload::config_node_text(tree));
        let replacements = &dispatcher.services.health.replacements;
        handoff_state.undone_restore = replacements.undone_restore(core.peer()).map(|zxid| zxid.0);
        handoff_state.possible_loss =
            replacements.possible_loss(core.peer()).map(|loss| (loss.after.0, loss.noticed_ms));
        state.extra = handoff_state.encode();

        let kept_fds: Vec<RawFd> =
            kept_fds.into_iter().chain(handoff_state.descriptors()).collect();
        // Signals are blocked by now, so no shutdown request can slip in after this check.
        if signal_requests.stop_reason().is_some() {
            Refusal::Stopped
        } else {
            self.replace(&state, &kept_fds)
        }
    }

    /// Refuses the reload if the data files, zoo.cfg or the binary changed after they were checked.
    fn check_files(&self) -> Result<(), Refusal> {
        let services = &self.server.dispatcher.services;
        let corruption = unpoisoned(services.store.lock()).check().map_err(unusable_files)?;
        if let Some(corruption) = corruption.first() {
            return Err(Refusal::Files(format!(
                "the data files changed after they were verified ({corruption}): reload again"
            )));
        }
        super::check_directories(&self.server.dispatcher)?;

        let config = &services.config;
        let changed = match config.config_file.as_deref() {
            Some(path) if read_configuration(config)? != self.content => path,
            _ if self.binary.has_changed() => self.binary.path,
            _ => return Ok(()),
        };
        let changed = changed.display();
        Err(Refusal::Broken(format!("{changed} changed during the pre-reload check: reload again")))
    }

    fn build_handoff_state(
        &self,
        paused_ms: u64,
        state: &State,
        first: &Reactor,
        later_callers: &[UnixStream],
    ) -> HandoffState {
        let server = self.server;
        let services = &server.dispatcher.services;
        let fds = |callers: &[UnixStream]| callers.iter().map(UnixStream::as_raw_fd).collect();
        let ports = server.ports(first).into_iter();

        let corruption = services.health.file_corruption();
        let mut warnings = self.unread_settings(&services.config);
        let repaired_now = corruption.as_ref().filter(|it| it.since_ms >= self.start_ms);
        warnings.extend(
            repaired_now.map(|it| format!("The data files were repaired ({})", it.message)),
        );

        let logs = unpoisoned(services.store.lock()).log_handoff();
        let replacements = &services.health.replacements;
        HandoffState {
            version: handoff::VERSION,
            logs: logs.to_text(),
            checked_stores: self.tls.as_ref().map_or(Value::Null, |tls| tls.checked_stores.clone()),
            zoo_cfg: self.content.as_deref().map(handoff::to_base64).into(),
            started_ms: self.reloader.started_ms,
            paused_ms,
            was_serving: services.status.get().is_serving(),
            ports: ports.map(|(option, fd, _)| (option.to_owned(), fd)).collect(),
            locks: server.locks.held_locks().iter().map(|file| file.as_raw_fd()).collect(),
            listener: self.reloader.callers.listener(),
            callers: [fds(self.callers), fds(later_callers)],
            dropped: Vec::new(),
            closed_count: 0,
            members: None,
            last_repair: corruption.map(|it| (it.message, it.since_ms)),
            digest_mismatch: replacements.mismatch().map(|it| it.zxid.0),
            replaced_data: replacements
                .last()
                .map(|it| (it.replaced_ms, it.mismatch.0, it.set_aside)),
            undone_restore: None,
            possible_loss: None,
            has_unfinished_log_line: oxkeeper_monitor::logging::has_unfinished_line(),
            dropped_log_lines: oxkeeper_monitor::logging::dropped_lines(),
            auth_settings: revalidation::auth_settings(
                &services.config,
                &services.schemes,
                &server.sasl_registry,
                &state.connections,
            ),
            session_terminations: server.client_admin.export_terminations(),
            warnings,
        }
    }

    /// Returns a warning for each changed file that only a start script reads.
    fn unread_settings(&self, config: &ServerConfig) -> Vec<String> {
        let Some(zoo_cfg) = config.config_file.as_deref() else { return Vec::new() };
        if !self.reloader.launch_context.is_from_script() {
            return Vec::new();
        }
        let started = UNIX_EPOCH + Duration::from_millis(self.reloader.started_ms.unsigned_abs());
        let is_newer = |path: &Path| path.metadata()?.modified().map(|time| time > started);
        let names = args::SCRIPT_ENV_FILES.iter().chain([&args::PACKAGE_ENV_FILE]);
        let paths = names.map(|name| zoo_cfg.with_file_name(name));
        let warning = |path: PathBuf| {
            format!("{} has changed since startup; applying it requires a restart", path.display())
        };
        paths.filter(|path| is_newer(path).unwrap_or(false)).map(warning).collect()
    }

    /// Executes the new binary, which inherits `kept_fds`. Returns only if that fails.
    fn replace(&self, state: &State, kept_fds: &[RawFd]) -> Refusal {
        let path = self.binary.path.display();
        let file = match write_state(state) {
            Ok(file) => file,
            Err(error) => {
                return Refusal::Restart(format!(
                    "cannot save the reload state in memory: {error}"
                ));
            }
        };

        info!("Reload: handing {} connections over to {path}", state.connections.len());
        let audit = &self.server.dispatcher.services.audit;
        if let Some(audit) = audit {
            audit.log_server_stop();
        }
        // Wait for a thread dump that is being printed, so that the exec does not truncate it.
        let _output = io::stdout().lock();
        let error = self.binary.exec(file.as_raw_fd(), kept_fds);

        if let Some(audit) = audit {
            audit.log_server_start(true);
        }
        exec_refusal(self.binary.path, &error)
    }
}

/// Writes the state into a file in memory, without a further copy.
fn write_state(state: &State) -> io::Result<File> {
    let mut out = BufWriter::with_capacity(64 << 10, memory_file()?);
    let mut outcome = DeadlineTable::from_state(state)?.write(&mut out);
    state.encode_to(|chunk| {
        if outcome.is_ok() {
            outcome = out.write_all(chunk);
        }
    });
    outcome.and_then(|()| out.rewind())?;
    Ok(out.into_inner()?)
}

/// Lists the connections that are not among `kept_fds`.
fn list_dropped(
    reactors: &[MutexGuard<'_, Reactor>],
    fronts: &[&Front],
    kept_fds: &BTreeSet<RawFd>,
) -> Vec<DroppedConnection> {
    let mut dropped = Vec::new();
    for (reactor, front) in reactors.iter().zip(fronts) {
        for (slot, socket) in reactor.sockets().filter(|(_, it)| !kept_fds.contains(&it.fd)) {
            let session = front.session(slot);
            if session != SessionId::NONE && !socket.is_closing {
                let reason = if front.is_authenticating(slot) {
                    "its SASL authentication did not finish in time"
                } else {
                    "it cannot be preserved across a reload"
                };
                import::log_closing(session, socket.peer, reason);
            }
            dropped.push(DroppedConnection(socket.fd, session.0, socket.peer));
        }
    }
    dropped
}
