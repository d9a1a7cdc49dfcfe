//! Reads the monotonic and wall clocks. A clock read is a noticeable part of a request's cost, so a
//! thread reads both when it wakes, and afterwards derives wall time from the monotonic clock.
//! Such a time can be off by a millisecond, so transactions take theirs from [`wall_ms`].

use oxkeeper_replica::wire::request::Now;
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Offset for the monotonic clock, which starts at boot, so that subtracting a duration does not
/// underflow.
const MONOTONIC_OFFSET_S: u64 = 86_400;

/// Reads both clocks.
#[inline]
pub fn now() -> Now {
    Now { mono_ms: now_ms(), wall_ms: wall_ms() }
}

/// Returns the wall clock.
#[inline]
pub fn wall_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// Polls a condition every millisecond, and returns whether it became true before the timeout.
pub fn wait_until(timeout: Duration, is_done: impl Fn() -> bool) -> bool {
    let started = Instant::now();
    while !is_done() {
        if started.elapsed() > timeout {
            return false;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    true
}

/// A clock for hot loops, which reads the wall clock only occasionally.
#[derive(Default)]
pub struct CachedClock {
    /// When the wall clock was read last.
    last_read: Now,
}

/// [`CachedClock`] reads the wall clock again when its last reading is this old. It therefore
/// notices a jump of the wall clock at most this late.
const WALL_CLOCK_AGE_MS: u64 = 10;

impl CachedClock {
    /// Returns both clocks.
    #[inline]
    pub fn now(&mut self) -> Now {
        let mono_ms = now_ms();
        if mono_ms.saturating_sub(self.last_read.mono_ms) < WALL_CLOCK_AGE_MS {
            return advance_to(self.last_read, mono_ms);
        }
        self.last_read = now();
        self.last_read
    }
}

/// Returns the current time, assuming that the wall clock has not been set since `then`.
#[inline]
pub fn now_from(then: Now) -> Now {
    advance_to(then, now_ms())
}

/// Advances `then` to a later monotonic time.
#[inline]
pub fn advance_to(then: Now, mono_ms: u64) -> Now {
    Now { mono_ms, wall_ms: then.wall_ms + mono_ms.saturating_sub(then.mono_ms).cast_signed() }
}

/// Returns the monotonic clock.
#[inline]
pub fn now_ms() -> u64 {
    now_us() / 1000
}

/// Returns the monotonic clock in microseconds.
#[inline]
pub fn now_us() -> u64 {
    oxkeeper_kernel::clock::monotonic_us() + MONOTONIC_OFFSET_S * 1_000_000
}

/// Returns the CPU time of the process or of the calling thread.
#[inline]
pub fn cpu_time(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// An instant, and the CPU time that the process had used by then.
#[derive(Clone, Copy)]
pub struct BusyInstant {
    at: Instant,
    cpu: Duration,
}

impl BusyInstant {
    pub fn now() -> Self {
        Self { at: Instant::now(), cpu: cpu_time(ClockId::ProcessCPUTime) }
    }

    /// Returns the elapsed time, or the CPU time if that is less because the process has waited.
    pub fn busy_since(self, earlier: Self) -> Duration {
        (self.at - earlier.at).min(self.cpu.saturating_sub(earlier.cpu))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_functions_agree_with_each_other() {
        let (first_ms, us, then) = (now_ms(), now_us(), now());
        let wall_ms =
            SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_millis()
                as i64;
        let last = now_from(then);
        assert!(first_ms <= us / 1000 && us / 1000 <= then.mono_ms && then.mono_ms <= last.mono_ms);
        assert!(
            then.wall_ms.abs_diff(wall_ms) < MONOTONIC_OFFSET_S * 1000,
            "{} instead of {wall_ms}",
            then.wall_ms
        );
        assert_eq!(last.wall_ms - then.wall_ms, (last.mono_ms - then.mono_ms) as i64);
        let mut frequent = CachedClock::default();
        for _ in 0..3 {
            let (before, read) = (now(), frequent.now());
            assert!(
                before.mono_ms <= read.mono_ms
                    && read.wall_ms.abs_diff(before.wall_ms) < MONOTONIC_OFFSET_S * 1000,
                "{}",
                read.wall_ms
            );
        }
    }
}
