//! The periodic maintenance thread (`SessionTracker`). It expires sessions, resumes large writes
//! that were deferred, deletes empty containers and expired TTL znodes, releases free memory,
//! schedules autopurge and runs the health checks. Each iteration does a bounded amount of each
//! job, so that none delays session expiry.

use crate::lifecycle::free_memory::FreeMemory;
use crate::lifecycle::trimming::MemoryTrimmer;
use log::warn;
use oxkeeper_config::ContainerReaping;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_node::disk::purge::purge;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::log_lag;
use oxkeeper_server_operator::health::HealthReporter;
use oxkeeper_server_runtime::system::pause_detector::PauseDetector;
use oxkeeper_tree::ReapCursor;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// The maximum sleep while a session can expire here, which is the resolution of all timers.
const MAX_SLEEP_MS: u64 = 50;
/// The maximum sleep while no session can expire on this server, as on most learners. The length of
/// a process pause then changes no deadline, so it need not be measured as precisely.
const MAX_IDLE_SLEEP_MS: u64 = 200;
/// Container and TTL znodes to examine per acquisition of the tree lock.
const SEARCH_BATCH_SIZE: usize = 8192;
/// Znodes to delete per acquisition of the core lock. Each deletion is logged.
const DELETE_BATCH_SIZE: usize = 256;
const MINUTE_MS: f64 = 60_000.0;

pub(super) struct Maintenance {
    dispatcher: Arc<Dispatcher>,
    reaper: Reaper,
    next_purge_ms: u64,
    /// The last purge. It has its own thread because it may read gigabytes, and sessions must
    /// expire on time.
    purge: Option<JoinHandle<()>>,
    trimmer: MemoryTrimmer,
    free_memory: FreeMemory,
    health: HealthReporter,
}

/// Deletes container and TTL znodes at a limited rate, like ZooKeeper's `ContainerManager`.
struct Reaper {
    options: ContainerReaping,
    search_interval_ms: u64,
    /// The paths to delete, in reverse order, so that `pop` returns the next one.
    due: Vec<String>,
    /// Where the search continues once the paths in `due` are deleted; `None` if no search is
    /// running.
    search: Option<ReapCursor>,
    next_search_ms: u64,
    /// The monotonic instant from which the rate limit allows the next deletion. It is fractional,
    /// because the interval between two deletions can be less than a millisecond.
    next_deletion_ms: f64,
}

impl Maintenance {
    pub(super) fn new(dispatcher: Arc<Dispatcher>) -> Self {
        let start_ms = dispatcher.services.now().mono_ms;
        let options = dispatcher.services.config.nodes.container_reaping.clone();
        let search_interval_ms = u64::from(options.check_interval_ms).max(1);
        let next_search_ms = start_ms + search_interval_ms;
        let reaper = Reaper {
            options,
            search_interval_ms,
            due: Vec::new(),
            search: None,
            next_search_ms,
            next_deletion_ms: 0.0,
        };

        Self {
            free_memory: FreeMemory::new(&dispatcher),
            dispatcher,
            reaper,
            next_purge_ms: start_ms,
            purge: None,
            trimmer: MemoryTrimmer::new(),
            health: HealthReporter::default(),
        }
    }

    /// Runs until the server stops and this thread is unparked.
    pub(super) fn run(mut self) {
        let dispatcher = self.dispatcher.clone();
        let services = &dispatcher.services;
        dispatcher.register_tick_thread();
        let mut pause_detector = PauseDetector::new(
            services.now().mono_ms,
            MAX_SLEEP_MS,
            u64::from(services.config.tick_time_ms),
        );

        while !services.is_stopping() {
            let now = services.now();
            services.health.pause_tracker.record_wakeup(now.mono_ms);
            if let Some(links) = &dispatcher.links {
                links.pause_ticks.tick(now.mono_ms);
            }
            if let Some(pause) = pause_detector.tick(now.mono_ms) {
                dispatcher.handle(now, [pause]);
            }

            let sleep_ms = self.tick(now).min(self.reaper.search_interval_ms);
            let is_reaping = self.reaper.run(&dispatcher, now);
            let is_trimming = self.trimmer.run(&dispatcher, now.mono_ms);
            self.free_memory.report_if_due(&dispatcher, now.mono_ms);
            self.purge_if_due(now.mono_ms);
            log_lag::resign_if_behind(&dispatcher);
            self.health.poll(&dispatcher, now.mono_ms);

            services.health.pause_tracker.record_sleep();
            dispatcher.yield_to_waiters();
            if sleep_ms > 0 && !is_reaping && !is_trimming {
                let asleep_ms = services.now().mono_ms;
                std::thread::park_timeout(Duration::from_millis(sleep_ms));
                let awake_ms = services.now().mono_ms;
                let pause_tracker = &services.health.pause_tracker;
                pause_tracker.record_oversleep(awake_ms, awake_ms - asleep_ms, sleep_ms);
            }
        }

        // A purge stops soon after the server, and holds the data directory lock until then.
        if let Some(purge) = self.purge.take() {
            let _ = purge.join();
        }
    }

    /// Runs one slice of session expiry and deferred writes. Returns how many milliseconds this
    /// thread may sleep.
    fn tick(&self, now: Now) -> u64 {
        let dispatcher = &*self.dispatcher;
        // All input that arrived before the watermark has reached the core. A session may expire
        // only if its deadline is not after the watermark, since a ping may otherwise still be
        // unread.
        let watermark_ms = dispatcher.watermarks.through_ms(now.mono_ms);
        let (work_ms, deadline_ms) = {
            let mut core = dispatcher.core();
            dispatcher.services.health.sample_write_progress(&core, now.mono_ms);
            core.set_input_watermark(watermark_ms);
            (core.next_work_ms(), core.next_deadline_ms())
        };

        let sleep_ms = match deadline_ms {
            // A tenth of a tick stays well below the half that counts as a pause.
            None => (u64::from(dispatcher.services.config.tick_time_ms) / 10)
                .clamp(MAX_SLEEP_MS, MAX_IDLE_SLEEP_MS),
            Some(at_ms) if at_ms > now.mono_ms => (at_ms - now.mono_ms).min(MAX_SLEEP_MS),
            // A ping may still be unprocessed. Wake the I/O threads, because only a completed
            // iteration advances their watermarks.
            Some(at_ms) if at_ms > watermark_ms => {
                dispatcher.wake_reactors();
                if let Some(links) = &dispatcher.links {
                    links.wakeup.wake();
                }
                // Back off: the longer the deadline is overdue, the longer the sleep.
                (now.mono_ms - at_ms).clamp(1, MAX_SLEEP_MS)
            }
            Some(_) => MAX_SLEEP_MS,
        };

        // The core ignores deadlines after `watermark_ms`, so any work that it reports is due.
        if work_ms.is_some() {
            dispatcher.handle(dispatcher.services.now(), [Input::Tick]);
            return 0;
        }
        sleep_ms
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

        let dispatcher = self.dispatcher.clone();
        match std::thread::Builder::new()
            .name("PurgeTask".to_owned())
            .spawn(move || purge(&dispatcher))
        {
            Ok(purge) => self.purge = Some(purge),
            Err(error) => warn!("Cannot start the purge thread: {error}"),
        }
    }
}

impl Reaper {
    /// Continues the search, and deletes the znodes that are due. Returns whether more work follows
    /// at once.
    fn run(&mut self, dispatcher: &Dispatcher, now: Now) -> bool {
        let max_never_used_ms = self.options.max_never_used_interval_ms.map_or(0, |ms| ms as i64);
        if self.due.is_empty() {
            self.search_batch(dispatcher, now, max_never_used_ms);
        }

        let mut inputs = Vec::new();
        while self.next_deletion_ms <= now.mono_ms as f64 && inputs.len() < DELETE_BATCH_SIZE {
            let Some(path) = self.due.pop() else { break };
            inputs.push(Input::Reap { path, max_never_used_ms });
            self.next_deletion_ms += MINUTE_MS / f64::from(self.options.max_per_minute.max(1));
        }

        let has_more = inputs.len() == DELETE_BATCH_SIZE;
        if !inputs.is_empty() {
            dispatcher.handle(now, inputs);
        }
        has_more || (self.due.is_empty() && self.search.is_some())
    }

    /// Examines the next znodes, if a search is running or due. As in ZooKeeper, only a leader or a
    /// standalone server starts one.
    fn search_batch(&mut self, dispatcher: &Dispatcher, now: Now, max_never_used_ms: i64) {
        if self.search.is_none() && now.mono_ms >= self.next_search_ms && dispatcher.orders_writes()
        {
            self.next_search_ms = now.mono_ms + self.search_interval_ms;
            self.search = Some(ReapCursor::FIRST);
        }
        let Some(from) = self.search else { return };

        let times = (now.wall_ms, max_never_used_ms);
        self.search =
            dispatcher.tree().search_reapable(from, SEARCH_BATCH_SIZE, times, &mut self.due);
        self.due.reverse();
        // Move the next deletion up to the present. Otherwise the rate limit would allow a burst of
        // deletions after an idle period.
        self.next_deletion_ms = self.next_deletion_ms.max(now.mono_ms as f64);
    }
}
