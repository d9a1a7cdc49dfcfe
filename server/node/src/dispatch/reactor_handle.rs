//! The handle through which other threads reach a reactor (a client I/O thread): to deliver replies
//! and watch events, inspect its connections, or check that it is not stalled.
//!
//! A *turn* is one iteration of the reactor's event loop. The *front* is the state machine of the
//! reactor's connections, and its *inbox* has the replies and watch events from other threads.

use crate::dispatch::services::Services;
use oxkeeper_net::Wakeup;
use oxkeeper_net::mio::{Poll, Token};
use oxkeeper_replica::execution::inbox::FrontShared;
use oxkeeper_replica::front::{Front, FrontOptions};
use oxkeeper_replica::limits::Limits;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use std::{io, thread};

/// The token of a reactor's waker.
pub(crate) const WAKE: Token = Token(usize::MAX);
/// Polling interval while waiting for a turn to finish.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What other threads may ask of a running reactor, without waiting for it.
pub(crate) trait RunningReactor: Send + Sync {
    /// Handles the items of the inbox on the calling thread. Returns false if the reactor has to
    /// be woken for them.
    fn reply_directly(&self, now: Now, handle: &ReactorHandle, max_replies: usize) -> bool;
}

/// The parts of one reactor that other threads can use. The alignment keeps two handles from
/// sharing a cache line; it is 128 bytes because x86 fetches 64-byte lines in pairs.
#[repr(align(128))]
pub struct ReactorHandle {
    /// The front's inbox and watches, which other threads use without locking `front`.
    pub shared: Arc<FrontShared>,
    /// Locked by the reactor during each turn.
    pub front: Mutex<Front>,
    pub wakeup: Arc<Wakeup>,
    /// The rate limits and the memory budget for unsent output, which all reactors share.
    pub limits: Arc<Limits>,
    /// When the current turn began; 0 between two turns.
    turn_started_ms: AtomicU64,
    /// Weak, since the reactor holds the dispatcher, which holds this handle.
    reactor: OnceLock<Weak<dyn RunningReactor>>,
}

impl ReactorHandle {
    /// # Errors
    /// The waker cannot be registered with the poll.
    pub fn new(
        index: usize,
        poll: &Poll,
        services: &Services,
        options: FrontOptions,
        in_flight: &Arc<AtomicUsize>,
    ) -> io::Result<Self> {
        let wakeup = Wakeup::for_poll(poll.registry(), WAKE)?;
        let shared = Arc::new(FrontShared::new(services.config.clients.multi_read));
        let schemes = services.schemes.clone();
        let limits = options.limits.clone();

        let mut front =
            Front::new(index as u16, shared.clone(), schemes, options, in_flight.clone());
        if services.audit.is_some() {
            front.enable_audit();
        }
        front.set_keeper_extensions(services.extensions.clone());
        front.set_clock(clock::now_us);
        if let Some(latency_ms) = services.config.operator.slow_request_ms {
            front.set_slow_request_threshold(latency_ms.into());
        }

        Ok(Self {
            shared,
            front: Mutex::new(front),
            wakeup,
            limits,
            turn_started_ms: AtomicU64::new(0),
            reactor: OnceLock::new(),
        })
    }

    /// Connects the handle with its reactor.
    ///
    /// # Panics
    /// If the handle is already connected.
    pub(crate) fn connect(&self, reactor: Weak<dyn RunningReactor>) {
        assert!(self.reactor.set(reactor).is_ok(), "a handle has one reactor");
    }

    fn reactor(&self) -> Option<Arc<dyn RunningReactor>> {
        self.reactor.get()?.upgrade()
    }

    pub(crate) fn has_inbox_items(&self) -> bool {
        !unpoisoned(self.shared.inbox.lock()).is_empty()
    }

    /// Gets new inbox items processed. If the reactor is asleep and they are at most `max_replies`
    /// replies, this thread sends them; otherwise the reactor does.
    pub(crate) fn serve_or_wake(&self, now: Now, max_replies: usize) {
        let reply_directly =
            |reactor: Arc<dyn RunningReactor>| reactor.reply_directly(now, self, max_replies);
        if self.wakeup.is_asleep()
            && (max_replies == 0 || !self.reactor().is_some_and(reply_directly))
        {
            self.wakeup.wake();
        }
    }

    /// Records when the current turn began, or with `None` that it has ended.
    pub(crate) fn set_turn_start(&self, started_ms: Option<u64>) {
        self.turn_started_ms.store(started_ms.unwrap_or(0), Ordering::Relaxed);
    }

    /// Returns when the current turn began, or `None` while the reactor waits for events. Takes no
    /// lock.
    pub fn turn_started_ms(&self) -> Option<u64> {
        Some(self.turn_started_ms.load(Ordering::Relaxed)).filter(|started_ms| *started_ms > 0)
    }

    /// Blocks until the current turn has finished. Taking the reactor's lock instead could starve,
    /// because a busy reactor relocks immediately.
    pub fn wait_for_end_of_turn(&self) {
        let started_ms = self.turn_started_ms();
        while started_ms.is_some() && self.turn_started_ms() == started_ms {
            thread::sleep(POLL_INTERVAL);
        }
    }
}
