//! Throttles expensive admin queries. They run one at a time, each followed by a cooldown of twice
//! its cost, so that together they use at most a third of one CPU.

use crate::refusal::Refusal;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use rustix::time::{ClockId, clock_gettime};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The cooldown as a multiple of the preceding query's cost.
const COOLDOWN_FACTOR: u32 = 2;
/// Limit on concurrent callers. Each occupies a thread, and the AdminServer has few.
const MAX_CALLERS: usize = 4;
/// A caller who would have to wait longer is refused.
const MAX_WAIT: Duration = Duration::from_secs(8);
/// How often a waiting caller checks for shutdown.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Throttle {
    /// The clock that measures the work.
    clock: ClockId,
    callers: AtomicUsize,
    /// When the cooldown ends. Locked while a query runs.
    cooldown_end: Mutex<Instant>,
}

impl Throttle {
    /// Measures CPU time, for queries that mostly wait for other servers.
    pub(crate) fn by_cpu_time() -> Self {
        Self::new(ClockId::ThreadCPUTime)
    }

    /// Measures elapsed time, for queries that compete with the transaction log for the disk.
    pub(crate) fn by_elapsed_time() -> Self {
        Self::new(ClockId::Monotonic)
    }

    fn new(clock: ClockId) -> Self {
        Self { clock, callers: AtomicUsize::new(0), cooldown_end: Mutex::new(Instant::now()) }
    }

    /// Runs `work` after the earlier queries and their cooldowns.
    ///
    /// # Errors
    /// Too many callers wait, the wait would be too long, or the work fails.
    pub(crate) fn run<T>(
        &self,
        is_stopping: impl Fn() -> bool,
        work: impl FnOnce() -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let latest_start = Instant::now() + MAX_WAIT;
        let has_room = self.callers.fetch_add(1, Ordering::Relaxed) < MAX_CALLERS;
        let cooldown_end = has_room.then(|| unpoisoned(self.cooldown_end.lock()));

        let outcome = match cooldown_end.filter(|cooldown_end| **cooldown_end <= latest_start) {
            Some(mut cooldown_end) => {
                while Instant::now() < *cooldown_end && !is_stopping() {
                    let remaining = cooldown_end.saturating_duration_since(Instant::now());
                    std::thread::sleep(remaining.min(POLL_INTERVAL));
                }

                let started = self.read_clock();
                let outcome = work();
                *cooldown_end =
                    Instant::now() + self.read_clock().saturating_sub(started) * COOLDOWN_FACTOR;
                outcome
            }
            None => Err(Refusal::new(429, "Too many concurrent searches: try again in a moment.")),
        };

        self.callers.fetch_sub(1, Ordering::Relaxed);
        outcome
    }

    fn read_clock(&self) -> Duration {
        Duration::try_from(clock_gettime(self.clock)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_enforces_a_cooldown_and_rejects_excess_callers() {
        let throttle = Throttle::by_elapsed_time();
        let status = || throttle.run(|| false, || Ok(200)).unwrap_or_else(|refusal| refusal.status);
        let work = || {
            let started = Instant::now();
            std::thread::sleep(Duration::from_millis(2));
            Ok((Instant::now(), started.elapsed()))
        };
        let (finished_at, duration) = throttle.run(|| false, work).expect("admitted");
        assert!(
            *unpoisoned(throttle.cooldown_end.lock()) >= finished_at + duration * COOLDOWN_FACTOR
        );
        throttle.callers.store(MAX_CALLERS, Ordering::Relaxed);
        assert_eq!(status(), 429);
        throttle.callers.fetch_sub(1, Ordering::Relaxed);
        assert_eq!(status(), 200);
        *unpoisoned(throttle.cooldown_end.lock()) = Instant::now() + 100 * MAX_WAIT;
        assert_eq!(status(), 429);
    }
}
