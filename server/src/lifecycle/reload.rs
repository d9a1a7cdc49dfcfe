//! Reload: on SIGUSR2 the server executes its binary again, picking up a new version or
//! configuration while its clients stay connected.
//!
//! The old binary stops no thread. It quiesces the clients, takes all locks and calls `execve`, so
//! recovering from an earlier failure only means releasing the locks. The new binary inherits the
//! sockets and session state, and loads the tree from disk. See `docs/internals/reload.md`.
//!
//! | module | content |
//! |---|---|
//! | `launch_context` | the original command line, and the binary to execute |
//! | `signal_handling` | signal handling across the exec |
//! | `control_socket` | the control socket of `oxkeeper reload` |
//! | `check` | the pre-reload check, which runs the new binary as a child |
//! | `ensemble` | additional checks for ensemble members |
//! | `certificates` | the check of renewed quorum certificates |
//! | `pause` | the estimate of how long clients will wait |
//! | `export` | the steps before the exec |
//! | `handoff` | the process-level state that is passed on |
//! | `deadlines` | disconnects clients before their sessions can expire |
//! | `import` | the steps after the exec |
//! | `ports` | reuse of listening sockets |
//! | `readmission` | which inherited connections the new configuration admits |
//! | `revalidation` | revalidation of authenticated connections |
//! | `tls_export`, `tls_import` | the transfer and revalidation of TLS connections |

mod certificates;
mod check;
mod control_socket;
mod deadlines;
mod ensemble;
mod export;
mod handoff;
mod import;
mod launch_context;
mod pause;
mod ports;
mod readmission;
mod revalidation;
mod signal_handling;
mod tls_export;
mod tls_import;
mod unlisted;

pub(crate) use check::check_in_child;
pub use control_socket::{Outcome, request_reload};
pub(crate) use export::RunningServer;
pub(crate) use import::{InheritedState, PendingReload};
pub use launch_context::CHECK_FLAG;
pub(crate) use launch_context::LaunchContext;
pub(crate) use pause::{RecoverySpeed, Slowdown, StateSize};
pub(crate) use signal_handling::{SignalRequests, StopReason};
pub use unlisted::{UnlistedSearch, set_unlisted_search};

use crate::lifecycle::{signals, thread_dump};
use control_socket::ControlSocket;
use log::warn;
use oxkeeper_config::Failure;
use oxkeeper_monitor::service_manager;
use oxkeeper_server_runtime::system::clock;
use rustix::time::ClockId;
use signal_handling::Receiver;
use signal_hook::iterator::Signals;
use std::fmt;

/// Why a reload was refused.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    /// The configuration or the binary is wrong, so that a restart would fail too, or leave a
    /// member without its AdminServer or its leader.
    Broken(String),
    /// The files may not hold the state, so that a restart could lose data.
    Files(String),
    /// A data directory was moved or is inaccessible, so the new binary would not find the state.
    Directory(String),
    /// The change requires a restart.
    Restart(String),
    /// The server or the ensemble is busy; a retry may succeed.
    Busy(String),
    /// The leadership transfer has timed out, or cannot succeed. The other members may be unable to
    /// elect a leader, so a restart could lose the quorum.
    Transfer(String),
    /// The server is shutting down.
    Stopped,
}

impl Refusal {
    /// Returns the refusal to report if an earlier attempt's leadership transfer has timed out.
    /// That may have caused this one, which must then not advise a restart.
    fn after(self, timed_out_transfer: Option<Self>) -> Self {
        match (self, timed_out_transfer) {
            (Self::Restart(_) | Self::Busy(_), Some(transfer)) => transfer,
            (refusal, _) => refusal,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken(reason)
            | Self::Files(reason)
            | Self::Directory(reason)
            | Self::Restart(reason)
            | Self::Busy(reason)
            | Self::Transfer(reason) => f.write_str(reason),
            Self::Stopped => f.write_str("the server is shutting down"),
        }
    }
}

/// The reload state that lives as long as the process.
pub(crate) struct Reloader {
    launch_context: LaunchContext,
    receiver: Receiver,
    callers: ControlSocket,
    /// The wall clock time at which the process started, before any reload.
    started_ms: i64,
    /// Shutdown signal handlers that were installed early, after a reload.
    signals: Option<Signals>,
}

impl Reloader {
    /// Sets up signal handling, and reads the inherited state after a reload. Call it before
    /// spawning any thread.
    ///
    /// # Errors
    /// A signal handler or thread cannot be set up, or the inherited state is unreadable.
    pub(crate) fn begin(
        launch_context: LaunchContext,
    ) -> Result<(Self, Option<InheritedState>), Failure> {
        let blocked =
            Receiver::block().map_err(Failure::with_context("cannot set up signal handling"))?;
        let mut inherited_state = launch_context.state_fd.map(InheritedState::take).transpose()?;

        if let Err(error) = thread_dump::handle_sigquit() {
            eprintln!(
                "oxkeeper: cannot handle SIGQUIT, so it will kill the server instead of printing \
                 a thread dump: {error}"
            );
        }
        // A SIGTERM may be pending since the exec. It must cause a graceful shutdown.
        let signals =
            inherited_state.is_some().then(signals::register_shutdown_signals).transpose()?;
        let receiver = blocked
            .spawn_receiver()
            .map_err(Failure::with_context("cannot set up signal handling"))?;

        let callers =
            ControlSocket::listen(inherited_state.as_mut().and_then(InheritedState::take_callers));
        let started_ms =
            inherited_state.as_ref().map_or(clock::now().wall_ms, InheritedState::started_ms);
        Ok((Self { launch_context, receiver, callers, started_ms, signals }, inherited_state))
    }

    /// Starts catching the signals for one server instance. A restore creates another one.
    ///
    /// # Errors
    /// A signal handler cannot be installed.
    pub(crate) fn signal_requests(&mut self) -> Result<SignalRequests, Failure> {
        let signals = self.signals.take().map_or_else(signals::register_shutdown_signals, Ok)?;
        self.receiver
            .signal_requests(signals)
            .map_err(Failure::with_context("cannot set up signal handling"))
    }

    /// Executes the new binary. Returns only if the reload is refused.
    pub(crate) fn reload(&self, server: &RunningServer, signal_requests: &mut SignalRequests) {
        let callers = self.callers.take_waiting();
        service_manager::notify_reloading(
            rustix::time::clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default(),
        );

        let Err(refusal) = export::hand_off(self, server, signal_requests, &callers);
        warn!("Reload refused: {refusal}");
        service_manager::notify_reload_aborted();
        control_socket::send_outcome(callers, &Outcome::refused(&refusal));
    }
}
