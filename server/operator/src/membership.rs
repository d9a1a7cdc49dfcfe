//! Runs `oxkeeper.autoReconfig`: a thread gathers the inputs of [`oxkeeper_zab::membership`], which
//! makes all decisions, and executes its actions.

mod polls;
mod size_file;

use super::loopback::{self, Change, ChangeError};
use log::{info, warn};
use oxkeeper_auth::Identity;
use oxkeeper_config::{Failure, auto_reconfig};
use oxkeeper_monitor::admin::http::Response;
use oxkeeper_proto::{ErrorCode, path};
use oxkeeper_replica::core::Input;
use oxkeeper_server_node::clients::tasks::TaskQueues;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::leadership_transfer;
use oxkeeper_server_peers::election::rpc::PeerRpc;
use oxkeeper_server_peers::peer_thread::PeerSockets;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use oxkeeper_zab::membership::{self, Action, Answers, STOP_TIMEOUT_MS, View, Wait};
use oxkeeper_zab::{AfterTransfer, Config, Sid};
use size_file::SizeFile;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::{self, Thread};
use std::time::Duration;

const IDLE_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The interval doubles up to this with each failed reconfiguration.
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// The handle of the thread that keeps this server in the configuration.
pub struct Membership {
    context: Context,
    thread: Thread,
    /// Disconnects when the thread has exited.
    exited: Receiver<()>,
}

impl Membership {
    /// Starts the threads if the option is set. To be called before the first election.
    ///
    /// # Errors
    /// The data directory cannot be written, or a thread cannot be started.
    pub fn start(
        threads: &mut ThreadGroup,
        dispatcher: &Arc<Dispatcher>,
        tasks: &TaskQueues,
        sockets: Option<&PeerSockets>,
    ) -> Result<Option<Self>, Failure> {
        let services = &dispatcher.services;
        let (Some(state), Some(ensemble), Some(sockets)) =
            (services.membership.clone(), &services.config.ensemble, sockets)
        else {
            return Ok(None);
        };

        let snap_dir = services.config.snap_dir();
        let data = services.data.clone();
        auto_reconfig::record_start(&*data, &snap_dir)
            .map_err(|error| Failure::unexpected(format!("{}: {error}", snap_dir.display())))?;
        let record_stop = move || {
            if let Err(error) = auto_reconfig::record_stop(&*data, &snap_dir) {
                warn!("Cannot record the epoch at shutdown in {}: {error}", snap_dir.display());
            }
        };

        let context = Context { dispatcher: dispatcher.clone(), peers: sockets.rpc(), state };
        polls::serve(threads, context.clone())?;

        let size_file = ensemble.options.size_file.clone().map(SizeFile::new);
        let (running, exited) = mpsc::channel();
        let worker = context.clone();
        let tasks = tasks.clone();
        let body = move || {
            worker.run(&tasks, size_file);
            drop(running);
        };
        // Stopped after the transaction writer, which stores the epochs.
        let thread =
            threads.spawn_with_stop(ShutdownStage::StateFiles, "Membership", record_stop, body)?;
        Ok(Some(Self { context, thread, exited }))
    }

    /// Delays a shutdown while this server, or another that needs its vote, leaves the voters.
    pub fn before_stop(&self) {
        leadership_transfer::set_stopping(&self.context.dispatcher, true);
        unpoisoned(self.context.state.lock()).stop(clock::now_ms());
        self.thread.unpark();

        let timeout = Duration::from_millis(STOP_TIMEOUT_MS);
        if self.exited.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
            warn!(
                "Timed out waiting for the ensemble to shrink; shutting down. Surplus voters are \
                 removed by the next server that starts without their server.N lines"
            );
        }
    }
}

/// Returns the signalled number of voters, and what the server waits for.
pub(crate) fn report(dispatcher: &Dispatcher) -> (Option<usize>, Option<Wait>) {
    let Some(state) = &dispatcher.services.membership else {
        return (None, dispatcher.core().peer().bootstrap_wait());
    };
    let view = dispatcher.core().peer().membership_view();
    let state = unpoisoned(state.lock());
    (state.wanted_size(), state.wait(&view))
}

/// Returns the response to `/readyz`, which fails until a new server votes and is reachable. A
/// rollout stops the next pod as soon as this one is ready.
pub(crate) fn readiness(response: Response, dispatcher: Option<&Dispatcher>) -> Response {
    let state = dispatcher.and_then(|it| it.services.membership.as_ref());
    if response.status != 200 || state.is_none_or(|state| unpoisoned(state.lock()).is_ready()) {
        return response;
    }
    let reason = dispatcher.and_then(|it| report(it).1).map(|wait| wait.describe());
    let reason = reason.map_or_else(String::new, |(what, remedy)| format!("{what}: {remedy}\n"));
    Response::text(503, "text/plain;charset=utf-8", format!("changing the members\n{reason}"))
}

/// What the threads of this module share. No other lock is taken while `state` is held.
#[derive(Clone)]
struct Context {
    dispatcher: Arc<Dispatcher>,
    peers: PeerRpc,
    state: Arc<Mutex<membership::Membership>>,
}

impl Context {
    /// Runs until the server may exit, or stops for another reason.
    fn run(&self, tasks: &TaskQueues, mut size_file: Option<SizeFile>) {
        let services = &self.dispatcher.services;
        let mut answers: Option<Answers> = None;
        let mut backoff = RETRY_INTERVAL;

        while !services.is_stopping() {
            let size = size_file.as_mut().and_then(SizeFile::read);
            let view = self.view();
            let action = {
                let mut state = unpoisoned(self.state.lock());
                if let Some(size) = size {
                    state.set_wanted_size(size);
                }
                state.step(clock::now_ms(), &view, answers.take().as_ref())
            };

            match action {
                Action::Idle => thread::park_timeout(IDLE_INTERVAL),
                Action::Retry => thread::park_timeout(RETRY_INTERVAL),
                Action::Poll { servers, probes } => {
                    answers = Some(polls::query_status(self, &servers, probes))
                }
                Action::Transfer(to) => {
                    let transfer = Input::TransferLeadership {
                        departure: AfterTransfer::Follow,
                        to: Some(to),
                    };
                    self.dispatcher.handle(services.now(), [transfer]);
                }
                Action::Reconfigure(next) => {
                    backoff = match self.reconfigure(tasks, &next) {
                        true => RETRY_INTERVAL,
                        false => MAX_BACKOFF.min(backoff * 2),
                    };
                    thread::park_timeout(backoff);
                }
                Action::Exit => return,
            }
        }
    }

    fn view(&self) -> View {
        let mut view = self.dispatcher.core().peer().membership_view();
        view.is_listening = self.peers.is_listening();
        view.takes_clients = self.dispatcher.services.status.get().accepts_clients();
        view
    }

    /// Requests a configuration. Returns whether it, or that of another server, was accepted.
    fn reconfigure(&self, tasks: &TaskQueues, next: &Config) -> bool {
        let ids: Vec<String> = next.members.keys().map(Sid::to_string).collect();
        info!("Requesting reconfiguration to servers {} (oxkeeper.autoReconfig)", ids.join(", "));
        let lines: Vec<String> =
            next.members.iter().map(|(sid, member)| format!("server.{sid}={member}")).collect();

        // Enforced authentication applies to the superuser too.
        let schemes = &self.dispatcher.services.schemes;
        let enforced = ["sasl", "x509", "digest"].into_iter().filter(|name| schemes.enforces(name));
        let identities = enforced.map(|scheme| Identity::new(scheme, "oxkeeper.autoReconfig"));
        let outcome = loopback::execute_change(
            tasks,
            ([127, 0, 0, 1], 0).into(),
            identities.chain([Identity::super_user()]).collect(),
            path::CONFIG,
            &Change::Members { lines: &lines.join(","), version: next.version.cast_signed() },
        );

        match outcome {
            Ok(())
            | Err(ChangeError::Refused(ErrorCode::BAD_VERSION | ErrorCode::RECONFIG_IN_PROGRESS)) =>
            {
                return true;
            }
            Err(ChangeError::Refused(ErrorCode::NEW_CONFIG_NO_QUORUM)) => {
                warn!("Reconfiguration postponed: no quorum of the new voters is connected");
            }
            Err(ChangeError::Refused(code)) => {
                warn!("Reconfiguration rejected with error {}; see the leader's log", code.0);
            }
            Err(ChangeError::Unreachable(error)) => {
                info!("Reconfiguration got no response ({error}); retrying");
            }
        }
        false
    }
}
