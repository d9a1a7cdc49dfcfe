//! Waits for a condition by polling it.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Time limit for anything that must happen. It only ends a test that has failed, so it is generous
/// enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until `condition` holds. `what` completes the sentence "timed out waiting for ...".
///
/// # Panics
/// After [`TIMEOUT`].
#[track_caller]
pub fn wait_until(what: impl Display, condition: impl FnMut() -> bool) {
    Wait::DEFAULT.until(what, condition);
}

/// Waits until `probe` finds a value, and returns it.
///
/// # Panics
/// After [`TIMEOUT`].
#[track_caller]
pub fn wait_for<T>(what: impl Display, probe: impl FnMut() -> Option<T>) -> T {
    Wait::DEFAULT.for_some(what, probe)
}

/// As [`wait_for`], with a probe that says what it saw instead.
///
/// # Panics
/// After [`TIMEOUT`], with the last error.
#[track_caller]
pub fn wait_for_ok<T, E: Display>(what: impl Display, probe: impl FnMut() -> Result<T, E>) -> T {
    Wait::DEFAULT.for_ok(what, probe)
}

/// A wait with its own time limit or interval.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    timeout: Duration,
    interval: Duration,
}

impl Wait {
    /// The wait of the free functions.
    pub const DEFAULT: Wait = Wait { timeout: TIMEOUT, interval: Duration::from_millis(10) };

    /// Sets the time limit. A limit below [`TIMEOUT`] asserts that the product is that fast.
    #[must_use]
    pub const fn within(self, timeout: Duration) -> Wait {
        Wait { timeout, ..self }
    }

    /// Sets the pause between two probes, for those that are costly or must follow closely.
    #[must_use]
    pub const fn every(self, interval: Duration) -> Wait {
        Wait { interval, ..self }
    }

    /// See [`wait_until`].
    #[track_caller]
    pub fn until(self, what: impl Display, mut condition: impl FnMut() -> bool) {
        self.for_some(what, || condition().then_some(()));
    }

    /// See [`wait_for`].
    #[track_caller]
    pub fn for_some<T>(self, what: impl Display, mut probe: impl FnMut() -> Option<T>) -> T {
        match self.poll(|| probe().ok_or(())) {
            Ok(value) => value,
            Err(()) => panic!("timed out after {:?} waiting for {what}", self.timeout),
        }
    }

    /// See [`wait_for_ok`].
    #[track_caller]
    pub fn for_ok<T, E: Display>(
        self,
        what: impl Display,
        probe: impl FnMut() -> Result<T, E>,
    ) -> T {
        match self.poll(probe) {
            Ok(value) => value,
            Err(last) => panic!("timed out after {:?} waiting for {what}: {last}", self.timeout),
        }
    }

    /// Returns whether `condition` came to hold within the time limit.
    #[must_use]
    pub fn holds(self, mut condition: impl FnMut() -> bool) -> bool {
        self.poll(|| condition().then_some(()).ok_or(())).is_ok()
    }

    /// Returns the first success of `probe`.
    ///
    /// # Errors
    /// The last error, after the time limit.
    pub fn poll<T, E>(self, mut probe: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        let start = Instant::now();
        loop {
            // Read the clock first. Otherwise a thread that is descheduled after its probe would
            // give up on an observation from before the limit.
            let is_last = start.elapsed() >= self.timeout;
            match probe() {
                Err(_) if !is_last => std::thread::sleep(self.interval),
                outcome => return outcome,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_returns_the_first_value() {
        let mut probes = 1..;
        assert_eq!(wait_for("the third probe", || probes.next().filter(|count| *count >= 3)), 3);
    }

    #[test]
    fn wait_checks_the_condition_once_more_after_the_timeout() {
        let limit = Duration::from_millis(20);
        let mut is_ready = false;
        assert!(Wait::DEFAULT.within(limit).holds(|| {
            std::thread::sleep(2 * limit);
            std::mem::replace(&mut is_ready, true)
        }));
    }

    #[test]
    #[should_panic(expected = "waiting for a leader: two followers")]
    fn a_timeout_names_the_condition_and_the_last_observation() {
        Wait::DEFAULT.within(Duration::ZERO).for_ok("a leader", || Err::<(), _>("two followers"));
    }
}
