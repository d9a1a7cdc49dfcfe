//! The thread for work that is due at certain times: it expires sessions, deletes empty containers
//! and TTL nodes, purges old files, and looks at the server's health.

use crate::disk::snapshots::purge;
use crate::dispatch::dispatcher::Dispatcher;
use crate::operator::health::HealthWatch;
use crate::system::pulse::Pulse;
use log::warn;
use oxkeeper_config::ContainerReaping;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::request::Now;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// The longest sleep, and so the precision of everything here.
const LONGEST_SLEEP_MS: u64 = 50;
/// A member that has begun to serve frees the memory of its synchronisation after this time.
const TRIM_DELAY_MS: u64 = 1000;

pub struct Maintenance {
    dispatcher: Arc<Dispatcher>,
    reaper: Reaper,
    next_purge_ms: u64,
    /// The last purge, on a thread of its own: it may read gigabytes, and sessions must expire in
    /// time.
    purge: Option<JoinHandle<()>>,
    was_serving: bool,
    trim_at_ms: Option<u64>,
    health: HealthWatch,
}

/// Deletes nodes one after another, so that clients do not wait for thousands of deletions.
struct Reaper {
    options: ContainerReaping,
    search_interval_ms: u64,
    /// Paths to delete, in reverse order.
    due: Vec<String>,
    next_search_ms: u64,
    next_deletion_ms: f64,
}

impl Maintenance {
    pub fn new(dispatcher: Arc<Dispatcher>) -> Self {
        let begun_ms = dispatcher.services.now().mono_ms;
        let options = dispatcher.services.config.nodes.container_reaping.clone();
        let search_interval_ms = u64::from(options.check_interval_ms).max(1);
        let next_search_ms = begun_ms + search_interval_ms;
        let reaper = Reaper {
            options,
            search_interval_ms,
            due: Vec::new(),
            next_search_ms,
            next_deletion_ms: 0.0,
        };
        Self {
            dispatcher,
            reaper,
            next_purge_ms: begun_ms,
            purge: None,
            was_serving: true,
            trim_at_ms: None,
            health: HealthWatch::default(),
        }
    }

    /// Runs until the server stops and this thread is unparked.
    pub fn run(mut self) {
        let dispatcher = self.dispatcher.clone();
        let services = &dispatcher.services;
        let sleep = Duration::from_millis(LONGEST_SLEEP_MS.min(self.reaper.search_interval_ms));
        let mut pulse = Pulse::new(
            services.now().mono_ms,
            LONGEST_SLEEP_MS,
            u64::from(services.config.tick_time_ms),
        );
        while !services.is_stopping() {
            let now = services.now();
            services.health.awake.wake(now.mono_ms);
            self.trim_memory(now.mono_ms);
            if let Some(pause) = pulse.beat(now.mono_ms) {
                dispatcher.handle(now, [pause]);
            }
            let is_expiring = {
                let core = dispatcher.core();
                services.health.watch_writes(&core, now.mono_ms);
                core.sessions().next_expiry_ms().is_some_and(|at_ms| at_ms <= now.mono_ms)
            };
            if is_expiring {
                dispatcher.handle(now, [Input::Tick]);
            }
            self.reaper.run(&dispatcher, now);
            self.purge_if_due(now.mono_ms);
            self.health.look(&dispatcher, now.mono_ms);
            services.health.awake.fall_asleep();
            std::thread::park_timeout(sleep);
        }
        // It ends soon after the server, and holds the data directory until then.
        self.purge.take().map(JoinHandle::join);
    }

    /// Returns memory to the system when the transactions of a synchronisation have been applied.
    fn trim_memory(&mut self, now_ms: u64) {
        let is_serving = self.dispatcher.services.status.get().is_serving();
        if is_serving && !self.was_serving {
            self.trim_at_ms = Some(now_ms + TRIM_DELAY_MS);
        }
        self.was_serving = is_serving;
        if self.trim_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
            oxkeeper_kernel::return_freed_memory();
        }
    }

    fn purge_if_due(&mut self, now_ms: u64) {
        let Some(interval_ms) = self.dispatcher.services.config.storage.autopurge_interval_ms
        else {
            return;
        };
        if now_ms < self.next_purge_ms {
            return;
        }
        self.next_purge_ms = now_ms + interval_ms;
        if self.purge.as_ref().is_some_and(|purge| !purge.is_finished()) {
            return;
        }
        let services = self.dispatcher.services.clone();
        match std::thread::Builder::new()
            .name("PurgeTask".to_owned())
            .spawn(move || purge(&services))
        {
            Ok(purge) => self.purge = Some(purge),
            Err(error) => warn!("No thread for the purge: {error}"),
        }
    }
}

impl Reaper {
    fn run(&mut self, dispatcher: &Dispatcher, now: Now) {
        let max_never_used_ms = self.options.max_never_used_interval_ms.map_or(0, |ms| ms as i64);
        if now.mono_ms >= self.next_search_ms && self.due.is_empty() && dispatcher.leads() {
            self.next_search_ms = now.mono_ms + self.search_interval_ms;
            let (first, times) = (oxkeeper_tree::Search::FIRST, (now.wall_ms, max_never_used_ms));
            dispatcher.tree().search_reapable(first, usize::MAX, times, &mut self.due);
            self.due.reverse();
            self.next_deletion_ms = now.mono_ms as f64;
        }
        while self.next_deletion_ms <= now.mono_ms as f64 {
            let Some(path) = self.due.pop() else { break };
            dispatcher.handle(now, [Input::Reap { path, max_never_used_ms }]);
            self.next_deletion_ms += 60_000.0 / f64::from(self.options.max_per_minute.max(1));
        }
    }
}
