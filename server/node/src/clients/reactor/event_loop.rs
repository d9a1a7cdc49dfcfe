//! The main loop of a client I/O thread: poll, lock the reactor, run one iteration. The reactor is
//! behind a mutex so that other threads can send replies for it while it sleeps, and so that a
//! reload can freeze it.

use super::{EVENTS_PER_TURN, Reactor};
use crate::clients::tasks::ReactorTask;
use crate::dispatch::dispatcher::{Dispatcher, LazyTreeGuard};
use crate::dispatch::reactor_handle::{ReactorHandle, RunningReactor};
use oxkeeper_net::Queue;
use oxkeeper_net::mio::{Events, Poll};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock::CachedClock;
use oxkeeper_server_runtime::system::lock_profile::{Lock, Stopwatch};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A reactor that other threads can reach through its [`ReactorHandle`]. Aligned so that it shares
/// no cache line with another one.
#[repr(align(128))]
pub struct SharedReactor {
    /// The reactor's thread holds this lock during each loop iteration (turn). A thread that sends
    /// replies only try-locks it, and a reload waits for it.
    reactor: Mutex<Reactor>,
    tasks: Arc<Queue<ReactorTask>>,
    dispatcher: Arc<Dispatcher>,
    index: usize,
}

impl SharedReactor {
    pub fn new(reactor: Reactor) -> Arc<Self> {
        let shared = Arc::new(Self {
            tasks: reactor.queues[reactor.index].clone(),
            dispatcher: reactor.dispatcher.clone(),
            index: reactor.index,
            reactor: Mutex::new(reactor),
        });
        shared.dispatcher.reactors[shared.index].connect(Arc::<Self>::downgrade(&shared));
        shared
    }

    /// Blocks the reactor's thread. The mutex is unfair, so this can take many turns under load.
    pub fn lock(&self) -> MutexGuard<'_, Reactor> {
        unpoisoned(self.reactor.lock())
    }

    /// Runs the event loop until the server stops.
    pub fn run(&self, mut poll: Poll) {
        let dispatcher = &*self.dispatcher;
        let handle = &dispatcher.reactors[self.index];
        let services = &dispatcher.services;
        let mut clock = CachedClock::default();
        let mut events = Events::with_capacity(EVENTS_PER_TURN);

        // Other threads wake the poll only while the reactor is marked asleep. Otherwise it must
        // check its task queue and inbox itself.
        let mut is_asleep = false;
        let mut timeout = None;
        while !services.is_stopping() {
            match poll.poll(&mut events, if is_asleep { timeout } else { Some(Duration::ZERO) }) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                    panic!("epoll: {error}")
                }
                _ => {}
            }

            let now = clock.now();
            handle.set_turn_start(Some(now.mono_ms));
            handle.wakeup.awake();
            {
                let mut reactor = unpoisoned(self.reactor.lock());
                let mut front = unpoisoned(handle.front.lock());
                let _stopwatch = Stopwatch::start(Lock::Turn);
                reactor.turn(now, &mut front, &events, !is_asleep, LazyTreeGuard::new(dispatcher));
                timeout = reactor.poll_timeout(now.mono_ms);
            }

            let has_work =
                || !self.tasks.is_empty() || handle.has_inbox_items() || services.is_stopping();
            is_asleep = timeout != Some(Duration::ZERO) && handle.wakeup.prepare_to_sleep(has_work);

            // If the event buffer was filled, the poll may have more events, so some input from
            // before this turn may still be unread. The watermark that delays session expiry must
            // allow for that.
            let is_full = events.iter().count() == EVENTS_PER_TURN;
            dispatcher.watermarks.finish_reactor_turn(self.index, now.mono_ms, is_full);
            handle.set_turn_start(None);
        }
    }
}

impl RunningReactor for SharedReactor {
    fn reply_directly(&self, now: Now, handle: &ReactorHandle, max_replies: usize) -> bool {
        self.reactor
            .try_lock()
            .is_ok_and(|mut reactor| reactor.reply_directly(now, handle, max_replies))
    }
}
