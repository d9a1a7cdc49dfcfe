//! The last step of a reload in the old binary. With all locks held, it serialises sessions,
//! watches and connection buffers into an in-memory file, closes the transaction log, and calls
//! `execve` with the sockets left open.

use super::{
    Baseline, Exec, GRACE_PERIOD, INTERVAL, read_configuration, stuck_log, unusable_files,
    wait_until,
};
use crate::clients::reactor::Reactor;
use crate::disk::transaction_writer::PausedWriter;
use crate::lifecycle::reload::deadlines::{self, Table};
use crate::lifecycle::reload::handoff::{self, DroppedConnection, HandoffState};
use crate::lifecycle::reload::origin::cannot_run;
use crate::lifecycle::reload::{Refusal, SignalRequests, import, revalidation};
use crate::system::clock;
use crate::system::locks::unpoisoned;
use log::info;
use oxkeeper_config::{ServerConfig, args};
use oxkeeper_kernel::exec::memory_file;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::Front;
use oxkeeper_replica::reload::{self, Busy, State};
use oxkeeper_replica::request::ConnId;
use oxkeeper_tree::Tree;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::os::fd::{AsRawFd as _, BorrowedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;
use std::time::{Duration, UNIX_EPOCH};

/// Timeout for flushing `oxkeeper.sessions`.
const NOTES_LIMIT: Duration = Duration::from_millis(50);
/// Limit on the unsent output that a reload preserves.
const MAX_UNSENT_BYTES: usize = 256 << 20;

/// The server while all its locks are held.
struct Locked<'a> {
    reactors: &'a [MutexGuard<'a, Reactor>],
    fronts: &'a [&'a Front],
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
    /// Takes all locks and executes the new binary, unless the server is still busy. `limit`
    /// applies to each wait.
    pub(super) fn attempt(
        &self,
        paused_ms: u64,
        limit: Duration,
        before: &mut Baseline,
        orders: &mut SignalRequests,
    ) -> Result<Busy, Refusal> {
        let dispatcher = &*self.server.dispatcher;
        let services = &dispatcher.services;
        let _signals = self.reloader.receiver.hold();
        let writer = PausedWriter::wait_for(dispatcher, limit).ok_or_else(stuck_log)?;
        let mut reactors: Vec<_> = self.reactors.iter().map(|reactor| reactor.lock()).collect();
        let mut fronts: Vec<_> =
            dispatcher.reactors.iter().map(|reactor| unpoisoned(reactor.front.lock())).collect();
        let core = dispatcher.core();
        // The thread that queued commits applies them without the core lock. Keep the wait short,
        // because connection deadlines are not enforced yet.
        let is_applied = || !dispatcher.has_unapplied();
        if !wait_until(orders, (GRACE_PERIOD, INTERVAL), is_applied)? {
            return Ok(Busy::Work);
        }
        let (tree, now) = (dispatcher.tree(), clock::now());
        let mut is_done = true;
        for (reactor, front) in reactors.iter_mut().zip(&mut fronts) {
            is_done &= reactor.catch_up(now, front, &tree);
        }
        if !is_done {
            return Ok(Busy::Work);
        }
        let fronts: Vec<&Front> = fronts.iter().map(|front| &**front).collect();
        let exported = reload::export_connections(now, &tree, &core, &fronts, |id, connection| {
            let socket = reactors[usize::from(id.front)].socket(id.slot);
            let Some(socket) = socket.filter(|socket| socket.survives_reload) else { return false };
            connection.extra = handoff::encode_socket(socket.number, socket.begun_ms);
            true
        });
        let (state, ids) = match exported {
            Ok(exported) => exported,
            Err(busy) => return Ok(busy),
        };
        let locked = Locked { reactors: &reactors, fronts: &fronts, tree: &tree, ids };
        let sockets: Vec<_> =
            locked.sockets().zip(state.connections.iter().map(|it| it.deadline_ms)).collect();
        let finish = || {
            self.check_files()?;
            if !writer.close_log(limit) {
                return Ok(Busy::Work);
            }
            wait_until(orders, (NOTES_LIMIT, INTERVAL), || services.session_notes.is_written())?;
            Err(self.transfer(&locked, state, paused_ms, before, orders))
        };
        deadlines::during(&sockets, finish)
            .map_err(|error| Refusal::Restart(format!("cannot start a thread: {error}")))?
    }

    /// Completes the state, and replaces the binary.
    fn transfer(
        &self,
        locked: &Locked<'_>,
        mut state: State,
        paused_ms: u64,
        before: &mut Baseline,
        orders: &mut SignalRequests,
    ) -> Refusal {
        let Locked { reactors, fronts, tree, ids } = locked;
        let dispatcher = &self.server.dispatcher;
        debug_assert!(!dispatcher.has_unapplied(), "stopped-quiet: commits are still unapplied");
        debug_assert!(dispatcher.log.is_empty(), "resumed-exactly: the log queue is not flushed");
        reload::export_watches(fronts, ids, &mut state);
        for (id, it) in ids.iter().zip(&mut state.connections) {
            reactors[usize::from(id.front)].copy_buffers(id.slot, it);
        }
        let unsent_bytes = state.unsent_bytes();
        if unsent_bytes > MAX_UNSENT_BYTES {
            return Refusal::Restart(format!(
                "{unsent_bytes} bytes of responses are queued for slow clients, and a reload can \
                 preserve at most {MAX_UNSENT_BYTES}"
            ));
        }
        let kept: BTreeSet<_> = locked.sockets().map(|socket| socket.as_raw_fd()).collect();
        let later_callers = self.reloader.callers.lock();
        let mut parcel = self.pack(paused_ms, &state, &reactors[0], &later_callers);
        fronts.iter().for_each(|front| before.note_clients(front));
        parcel.left = leave_out(reactors, fronts, &kept);
        parcel.closed = before.clients.difference(&ids.iter().copied().collect()).count();
        parcel.was_serving |= before.was_serving;
        parcel.members = Some(reload::shown_config(tree));
        state.extra = parcel.encode();
        let kept: Vec<RawFd> = kept.into_iter().chain(parcel.descriptors()).collect();
        // Signals are blocked by now, so no shutdown request can slip in after this check.
        if orders.end().is_some() { Refusal::Stopped } else { self.replace(&state, &kept) }
    }

    /// Refuses the reload if the data files, zoo.cfg or the binary changed after they were checked.
    fn check_files(&self) -> Result<(), Refusal> {
        let services = &self.server.dispatcher.services;
        let damage = unpoisoned(services.store.lock()).check().map_err(unusable_files)?;
        if let Some(damage) = damage.first() {
            return Err(Refusal::Files(format!(
                "the data files changed after they were verified ({damage}): reload again"
            )));
        }
        super::check_directories(&self.server.dispatcher)?;
        let config = &services.config;
        let changed = match config.config_file.as_deref() {
            Some(path) if read_configuration(config)? != self.content => path,
            _ if self.program.has_changed() => self.program.path,
            _ => return Ok(()),
        };
        let changed = changed.display();
        Err(Refusal::Broken(format!("{changed} changed during the pre-reload check: reload again")))
    }

    fn pack(
        &self,
        paused_ms: u64,
        state: &State,
        first: &Reactor,
        later_callers: &[UnixStream],
    ) -> HandoffState {
        let (server, services) = (self.server, &self.server.dispatcher.services);
        let numbers = |callers: &[UnixStream]| callers.iter().map(UnixStream::as_raw_fd).collect();
        let ports = server.ports(first).into_iter();
        let damage = services.health.file_corruption();
        let mut remarks = self.unread_settings(&services.config);
        let repaired_now = damage.as_ref().filter(|it| it.since_ms >= self.begun_ms);
        remarks
            .extend(repaired_now.map(|it| format!("The data files were repaired ({})", it.what)));
        HandoffState {
            content: self.content.clone(),
            started_ms: self.reloader.started_ms,
            paused_ms,
            was_serving: services.status.get().is_serving(),
            ports: ports.map(|(option, number, _)| (option.to_owned(), number)).collect(),
            locks: server.locks.held().iter().map(|file| file.as_raw_fd()).collect(),
            listener: self.reloader.callers.listener(),
            callers: [numbers(self.callers), numbers(later_callers)],
            left: Vec::new(),
            closed: 0,
            members: None,
            repaired: damage.map(|it| (it.what, it.since_ms)),
            terms: revalidation::terms(
                &services.config,
                &services.schemes,
                &server.book,
                &state.connections,
            ),
            endings: server.on_call.describe_endings(),
            remarks,
        }
    }

    /// Returns a remark on each changed file that only a start script reads.
    fn unread_settings(&self, config: &ServerConfig) -> Vec<String> {
        let zoo_cfg =
            config.config_file.as_deref().filter(|_| self.reloader.origin.is_from_script());
        let Some(zoo_cfg) = zoo_cfg else { return Vec::new() };
        let started = UNIX_EPOCH + Duration::from_millis(self.reloader.started_ms.unsigned_abs());
        let is_newer = |path: &Path| path.metadata()?.modified().map(|time| time > started);
        let names = args::SCRIPT_ENV_FILES.iter().chain([&args::PACKAGE_ENV_FILE]);
        let paths = names.map(|name| zoo_cfg.with_file_name(name));
        let remark = |path: PathBuf| {
            format!("{} has changed since startup; applying it requires a restart", path.display())
        };
        paths.filter(|path| is_newer(path).unwrap_or(false)).map(remark).collect()
    }

    fn replace(&self, state: &State, kept: &[RawFd]) -> Refusal {
        let path = self.program.path.display();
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
        audit.iter().for_each(|audit| audit.stopping());
        // A thread dump that is being printed holds this lock.
        let _output = io::stdout().lock();
        let error = self.program.replace(file.as_raw_fd(), kept);
        audit.iter().for_each(|audit| audit.started(true));
        cannot_run(self.program.path, &error)
    }
}

/// Writes the state into a file in memory, without a further copy.
fn write_state(state: &State) -> io::Result<File> {
    let mut out = BufWriter::with_capacity(64 << 10, memory_file()?);
    let mut outcome = Table::of(state)?.write(&mut out);
    state.encode_to(|piece| {
        if outcome.is_ok() {
            outcome = out.write_all(piece);
        }
    });
    outcome.and_then(|()| out.rewind())?;
    Ok(out.into_inner()?)
}

/// Lists the connections that are not among `kept`.
fn leave_out(
    reactors: &[MutexGuard<'_, Reactor>],
    fronts: &[&Front],
    kept: &BTreeSet<RawFd>,
) -> Vec<DroppedConnection> {
    let mut left = Vec::new();
    for (reactor, front) in reactors.iter().zip(fronts) {
        for (slot, socket) in reactor.sockets().filter(|(_, it)| !kept.contains(&it.number)) {
            let session = front.session(slot);
            if session != SessionId::NONE && !socket.is_ending {
                let reason = match front.is_authenticating(slot) {
                    true => "its SASL authentication did not finish in time",
                    false => "it cannot be preserved across a reload",
                };
                import::log_closing(session, socket.peer, reason);
            }
            left.push(DroppedConnection { number: socket.number, session, peer: socket.peer });
        }
    }
    left
}
