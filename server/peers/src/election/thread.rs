//! The election thread (`Heartbeats`), which owns the election connections and exchanges heartbeats
//! (`heartbeats-bypass-data`).
//!
//! It never locks the core or the tree, so client requests cannot delay it. Votes need the core, so
//! they are queued in [`ElectionLinks`] for the peer thread, which also sends its own votes there.
//!
//! A *heartbeat* requests or grants a lease, which allows a member to serve clients for a limited
//! time. `Leases` creates and interprets the heartbeats, and this thread only transports them.

use super::links::ElectionLinks;
use super::rpc::RpcState;
use crate::host::{Host, MAX_EVENTS, WAKE};
use oxkeeper_net::Wakeup;
use oxkeeper_net::mio::{Events, Poll, Registry};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::Leases;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The election connections, which the election thread shares with the peer thread and RPC callers.
pub struct SharedElection {
    links: Mutex<ElectionLinks>,
    registry: Registry,
    /// Wakes the thread of [`ElectionThread`].
    pub wakeup: Arc<Wakeup>,
    pub(crate) rpc: RpcState,
}

impl SharedElection {
    /// Creates the election thread's poll. `open` gets its registry and its waker.
    ///
    /// # Errors
    /// The poll instance cannot be created.
    pub(crate) fn open(
        open: impl FnOnce(&Registry, &Arc<Wakeup>) -> ElectionLinks,
    ) -> io::Result<(Arc<Self>, Poll)> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let wakeup = Wakeup::for_poll(poll.registry(), WAKE)?;
        let links = Mutex::new(open(&registry, &wakeup));
        Ok((Arc::new(Self { links, registry, wakeup, rpc: RpcState::default() }), poll))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, ElectionLinks> {
        unpoisoned(self.links.lock())
    }

    /// Changes the connections from another thread, and wakes this one for any new timers.
    pub(crate) fn update(&self, change: impl FnOnce(&mut ElectionLinks, &Registry)) {
        change(&mut self.lock(), &self.registry);
        self.wakeup.wake();
    }
}

pub struct ElectionThread {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) poll: Poll,
    pub election: Arc<SharedElection>,
    pub(crate) leases: Arc<Leases>,
    /// Wakes the peer thread.
    pub(crate) peers: Arc<Wakeup>,
}

impl ElectionThread {
    /// Runs until the server stops.
    pub fn run(mut self) {
        let mut events = Events::with_capacity(MAX_EVENTS);
        while !self.host.is_stopping() {
            self.sleep(&mut events);

            let now_ms = self.host.now().mono_ms;
            let registry = self.poll.registry();
            let mut links = self.election.lock();
            for event in events.iter().filter(|event| event.token() != WAKE) {
                links.on_event(registry, event, now_ms);
            }
            links.tick(registry, now_ms);

            // Read the clock again after receiving. A lease grant that has just been read must not
            // get an arrival time that is earlier than its request.
            let now_ms = self.host.now().mono_ms;
            self.exchange_heartbeats(&mut links, now_ms);
            self.election.rpc.handle_frames(&mut links, registry, now_ms);

            let has_events = links.has_events();
            drop(links);
            if has_events {
                self.peers.wake();
            }
        }
    }

    /// Passes the received heartbeats to the leases, and sends their replies and the heartbeats
    /// that are due.
    fn exchange_heartbeats(&self, links: &mut ElectionLinks, now_ms: u64) {
        // The order of the calls differs from the order of the lines. `filter_map` is lazy, so
        // `Leases::tick` runs first, when the chain is built. `handle_heartbeat` runs afterwards,
        // inside the loop. The replies are sent first, and the heartbeats from `tick` last.
        let replies = links
            .take_heartbeats()
            .into_iter()
            .filter_map(|(from, heartbeat)| self.leases.handle_heartbeat(now_ms, from, heartbeat));
        for heartbeat in replies.chain(self.leases.tick(now_ms)) {
            links.send_heartbeat(self.poll.registry(), &heartbeat, now_ms);
        }

        for sid in links.take_refusing_peers() {
            self.leases.record_refusal(now_ms, sid);
        }
    }

    /// Waits for an event or the next timer.
    fn sleep(&mut self, events: &mut Events) {
        let mut wait_ms = 0;
        // The closure computes `wait_ms`, and returns true if there is work that forbids sleeping.
        let may_sleep = self.election.wakeup.prepare_to_sleep(|| {
            let links = self.election.lock();
            let next_ms =
                links.next_timer_ms().unwrap_or(u64::MAX).min(self.leases.next_timer_ms());
            wait_ms = next_ms.saturating_sub(self.host.now().mono_ms);
            wait_ms == 0 || links.has_finished_handshakes() || self.host.is_stopping()
        });

        let timeout = Duration::from_millis(if may_sleep { wait_ms } else { 0 });
        let polled = self.poll.poll(events, Some(timeout));
        self.election.wakeup.awake();
        if let Err(error) = polled
            && error.kind() != io::ErrorKind::Interrupted
        {
            panic!("epoll: {error}");
        }
    }
}
