//! SIGUSR2 replaces the program of the running server, and its clients stay connected.
//!
//! The old program stops no thread. It brings the clients to rest, takes all locks, and calls
//! `execve`. Whatever fails before that only releases the locks again. `docs/internals/reload.md`
//! has the reasons.
//!
//! | module | content |
//! |---|---|
//! | `origin` | how this process was started, and the program that is now at that path |
//! | `orders` | the signals, none of which is lost |
//! | `callers` | both ends of the socket over which `oxkeeper reload` learns the result |
//! | `check` | the new program as a child, which says whether it could take over |
//! | `ensemble` | the part of that check that concerns a member |
//! | `pause` | how long the clients would wait |
//! | `giving` | the old program's steps |
//! | `parcel` | what the server adds to the state of the state machines |
//! | `deadlines` | closes connections in time while no reactor runs |
//! | `taking` | the new program's steps |
//! | `ports` | which listening sockets stay |
//! | `admission` | which connections the new configuration denies |

mod admission;
mod callers;
mod check;
mod deadlines;
mod ensemble;
mod giving;
mod orders;
mod origin;
mod parcel;
mod pause;
mod ports;
mod taking;

pub use callers::{Outcome, request_reload};
pub use check::answer as answer_check;
pub use giving::Running;
pub use orders::{End, Orders};
pub use origin::{CHECK_FLAG, Origin};
pub use pause::{Load, Speed};
pub use taking::{Heritage, Taken};

use crate::lifecycle::{signals, thread_dump};
use crate::system::clock;
use crate::system::failure::Failure;
use callers::Callers;
use log::warn;
use orders::Receiver;
use oxkeeper_monitor::service_manager;
use rustix::time::ClockId;
use signal_hook::iterator::Signals;
use std::fmt;

/// Why the old program goes on.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    /// The configuration or the program is wrong, so that a restart would fail, too.
    Broken(String),
    /// The files may not hold the state, so that a restart could lose data.
    Files(String),
    /// Only a restart can do it.
    Restart(String),
    /// The server or its ensemble is busy, which may pass.
    Busy(String),
    /// The server has been told to end.
    Stopped,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken(reason)
            | Self::Files(reason)
            | Self::Restart(reason)
            | Self::Busy(reason) => f.write_str(reason),
            Self::Stopped => f.write_str("the server is shutting down"),
        }
    }
}

/// What a process needs for reloads from its beginning to its end.
pub struct Reloader {
    origin: Origin,
    receiver: Receiver,
    callers: Callers,
    /// When the first program of this process began, by the wall clock.
    started_ms: i64,
    /// Caught before the start needs them.
    signals: Option<Signals>,
}

impl Reloader {
    /// Takes over the signals, and what an earlier program has left. Call this before there is
    /// another thread.
    ///
    /// # Errors
    /// The system refuses a signal or a thread, or the earlier program's state cannot be read.
    pub fn begin(origin: Origin) -> Result<(Self, Option<Heritage>), Failure> {
        let blocked = Receiver::block().map_err(Failure::of("cannot set up signal handling"))?;
        let mut heritage = origin.state.map(Heritage::take).transpose()?;
        if let Err(error) = thread_dump::answer_sigquit() {
            eprintln!(
                "oxkeeper: cannot handle SIGQUIT, so it will kill the server instead of printing \
                 a thread dump: {error}"
            );
        }
        // A SIGTERM may have waited since the exec. It has to stop this server in good order.
        let signals = heritage.is_some().then(signals::catch).transpose()?;
        let receiver = blocked.receive().map_err(Failure::of("cannot set up signal handling"))?;
        let callers = Callers::listen(heritage.as_mut().and_then(Heritage::take_callers));
        let started_ms = heritage.as_ref().map_or(clock::now().wall_ms, Heritage::started_ms);
        Ok((Self { origin, receiver, callers, started_ms, signals }, heritage))
    }

    /// Catches the signals for one server.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn orders(&mut self) -> Result<Orders, Failure> {
        let signals = self.signals.take().map_or_else(signals::catch, Ok)?;
        self.receiver.orders(signals).map_err(Failure::of("cannot set up signal handling"))
    }

    /// Replaces the program. Returns only if that is refused, and the server then goes on.
    pub fn reload(&self, server: &Running, orders: &mut Orders) {
        let callers = self.callers.take_waiting();
        service_manager::reloading(
            rustix::time::clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default(),
        );
        let Err(refusal) = giving::hand_over(self, server, orders, &callers);
        warn!("Reload refused: {refusal}");
        service_manager::not_reloaded();
        callers::tell(callers, &Outcome::refused(&refusal));
    }
}
