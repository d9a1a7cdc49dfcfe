//! The election thread, which owns the election connections and exchanges heartbeats
//! (`heartbeats-bypass-data`).
//!
//! It never locks the core or the tree, so client requests cannot delay it. Votes need the core, so
//! they are queued in [`ElectionLinks`] for the peer thread, which also sends its own votes there.

use super::links::ElectionLinks;
use super::rpc::RpcState;
use crate::peers::host::{Host, WAKE};
use crate::system::locks::unpoisoned;
use oxkeeper_net::Wakeup;
use oxkeeper_net::mio::{Events, Poll, Registry};
use oxkeeper_zab::Leases;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The election connections, as both threads use them.
pub struct SharedElection {
    links: Mutex<ElectionLinks>,
    registry: Registry,
    /// Wakes the thread of [`ElectionThread`].
    pub wakeup: Arc<Wakeup>,
    pub rpc: RpcState,
}

impl SharedElection {
    /// `open` gets the poll in which the connections are to be, and what wakes it.
    ///
    /// # Errors
    /// The poll instance cannot be created.
    pub fn open(
        open: impl FnOnce(&Registry, &Arc<Wakeup>) -> ElectionLinks,
    ) -> io::Result<(Arc<Self>, Poll)> {
        let poll = Poll::new()?;
        let (registry, wakeup) =
            (poll.registry().try_clone()?, Wakeup::for_poll(poll.registry(), WAKE)?);
        let links = Mutex::new(open(&registry, &wakeup));
        Ok((Arc::new(Self { links, registry, wakeup, rpc: RpcState::default() }), poll))
    }

    pub fn lock(&self) -> MutexGuard<'_, ElectionLinks> {
        unpoisoned(self.links.lock())
    }

    /// Changes the connections from another thread, which may set timers.
    pub fn update(&self, change: impl FnOnce(&mut ElectionLinks, &Registry)) {
        change(&mut self.lock(), &self.registry);
        self.wakeup.wake();
    }
}

/// The thread.
pub struct ElectionThread {
    pub host: Arc<dyn Host>,
    pub poll: Poll,
    pub election: Arc<SharedElection>,
    pub leases: Arc<Leases>,
    /// Wakes the peer thread.
    pub peers: Arc<Wakeup>,
}

impl ElectionThread {
    /// Runs until the server stops.
    pub fn run(mut self) {
        let mut events = Events::with_capacity(256);
        while !self.host.is_stopping() {
            self.sleep(&mut events);
            let (now_ms, registry) = (self.host.now().mono_ms, self.poll.registry());
            let mut links = self.election.lock();
            for event in events.iter().filter(|event| event.token() != WAKE) {
                links.on_event(registry, event, now_ms);
            }
            links.tick(registry, now_ms);
            // Read the clock after the heartbeats, so that a grant never appears to arrive before
            // it was requested.
            let now_ms = self.host.now().mono_ms;
            let answers = links.take_heartbeats().into_iter().filter_map(|(from, heartbeat)| {
                self.leases.handle_heartbeat(now_ms, from, heartbeat)
            });
            for heartbeat in answers.chain(self.leases.tick(now_ms)) {
                links.send_heartbeat(registry, &heartbeat, now_ms);
            }
            links
                .take_refusing_peers()
                .into_iter()
                .for_each(|sid| self.leases.record_refusal(now_ms, sid));
            self.election.rpc.handle_frames(&mut links, registry, now_ms);
            let has_events = links.has_events();
            drop(links);
            if has_events {
                self.peers.wake();
            }
        }
    }

    /// Waits for an event or the next timer.
    fn sleep(&mut self, events: &mut Events) {
        let mut wait_ms = 0;
        let may_sleep = self.election.wakeup.prepare_to_sleep(|| {
            let links = self.election.lock();
            let next_ms =
                links.next_timer_ms().unwrap_or(u64::MAX).min(self.leases.next_timer_ms());
            wait_ms = next_ms.saturating_sub(self.host.now().mono_ms);
            wait_ms == 0 || links.has_finished_handshakes() || self.host.is_stopping()
        });
        let polled = self
            .poll
            .poll(events, Some(Duration::from_millis(if may_sleep { wait_ms } else { 0 })));
        self.election.wakeup.awake();
        match polled {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => panic!("epoll: {error}"),
            _ => {}
        }
    }
}
