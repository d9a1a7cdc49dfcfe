//! The clocks of the process. Reading one costs as much as some steps of a request, so a thread
//! reads both when it wakes, and then at most the monotonic one.

use oxkeeper_replica::request::Now;
use rustix::time::{ClockId, Timespec, clock_gettime};
use std::time::{SystemTime, UNIX_EPOCH};

/// Added to the monotonic clock, which begins with the system, so that earlier times are positive,
/// too.
const BEGINNING_S: u64 = 86_400;

/// Returns both clocks. The wall clock is the C library's, so that a library can give this process
/// another time, as for Java.
pub fn now() -> Now {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now { mono_ms: now_ms(), wall_ms: wall.as_millis() as i64 }
}

/// The clocks as a thread reads them that does so often.
#[derive(Default)]
pub struct FrequentClock {
    /// When the wall clock was read last.
    read: Now,
}

/// A change of the wall clock is seen after this time.
const WALL_CLOCK_AGE_MS: u64 = 10;

impl FrequentClock {
    /// Returns both clocks.
    #[inline]
    pub fn now(&mut self) -> Now {
        let mono_ms = now_ms();
        if mono_ms.saturating_sub(self.read.mono_ms) < WALL_CLOCK_AGE_MS {
            return at(self.read, mono_ms);
        }
        self.read = now();
        self.read
    }
}

/// Returns both clocks a little later than `then`. The wall clock counts as not having been set
/// since.
pub fn later(then: Now) -> Now {
    at(then, now_ms())
}

/// Returns both clocks for a later time of the monotonic one.
pub fn at(then: Now, mono_ms: u64) -> Now {
    Now { mono_ms, wall_ms: then.wall_ms + mono_ms.saturating_sub(then.mono_ms).cast_signed() }
}

/// Returns the monotonic clock.
pub fn now_ms() -> u64 {
    let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::Monotonic);
    (tv_sec.cast_unsigned() + BEGINNING_S) * 1000 + tv_nsec.cast_unsigned() / 1_000_000
}

/// Returns the monotonic clock in microseconds.
pub fn now_us() -> u64 {
    let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::Monotonic);
    (tv_sec.cast_unsigned() + BEGINNING_S) * 1_000_000 + tv_nsec.cast_unsigned() / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_readings_are_of_the_same_clocks() {
        let (first_ms, us, then) = (now_ms(), now_us(), now());
        let wall_ms =
            SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_millis()
                as i64;
        let last = later(then);
        assert!(first_ms <= us / 1000 && us / 1000 <= then.mono_ms && then.mono_ms <= last.mono_ms);
        assert!(
            then.wall_ms.abs_diff(wall_ms) < BEGINNING_S * 1000,
            "{} instead of {wall_ms}",
            then.wall_ms
        );
        assert_eq!(last.wall_ms - then.wall_ms, (last.mono_ms - then.mono_ms) as i64);
        let mut frequent = FrequentClock::default();
        for _ in 0..3 {
            let (before, read) = (now(), frequent.now());
            assert!(
                before.mono_ms <= read.mono_ms
                    && read.wall_ms.abs_diff(before.wall_ms) < BEGINNING_S * 1000,
                "{}",
                read.wall_ms
            );
        }
    }
}
