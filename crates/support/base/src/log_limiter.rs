//! Limits the rate of a log line that clients can cause.

use std::fmt;

/// Allows one log line per `INTERVAL_MS`, and counts the suppressed ones.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogLimiter<const INTERVAL_MS: u64 = 1000> {
    /// The earliest time at which the next line may be logged.
    next_ms: u64,
    /// The number of lines that were suppressed since the last logged one.
    suppressed: u64,
}

/// The number of suppressed lines. It displays as a suffix for the next logged line, which is empty
/// if the number is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suppressed(pub u64);

impl<const INTERVAL_MS: u64> LogLimiter<INTERVAL_MS> {
    /// Returns a limiter that lets the next line pass.
    pub const fn new() -> Self {
        Self { next_ms: 0, suppressed: 0 }
    }

    /// Decides whether a line may be logged now. If so, returns the suffix to append to it.
    /// Otherwise counts the line as suppressed, and returns `None`.
    pub fn pass(&mut self, now_ms: u64) -> Option<Suppressed> {
        if now_ms < self.next_ms {
            self.suppressed += 1;
            return None;
        }
        self.next_ms = now_ms + INTERVAL_MS;
        Some(self.take_suppressed())
    }

    /// Returns the suffix for a line that the caller logs regardless of the limit, and resets the
    /// count.
    pub fn take_suppressed(&mut self) -> Suppressed {
        Suppressed(std::mem::take(&mut self.suppressed))
    }

    /// Returns whether [`Self::pass`] would suppress a line now.
    pub fn is_suppressing(&self, now_ms: u64) -> bool {
        now_ms < self.next_ms
    }

    /// Adds lines that the caller has suppressed itself to the count.
    pub fn add_suppressed(&mut self, count: u64) {
        self.suppressed += count;
    }
}

impl fmt::Display for Suppressed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " ({count} similar messages suppressed)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_is_logged_per_interval_with_the_suppressed_count() {
        let mut second: LogLimiter = LogLimiter::new();
        let passed = [5000, 5000, 5999, 6000].map(|ms| second.pass(ms));
        assert_eq!(passed, [Some(Suppressed(0)), None, None, Some(Suppressed(2))]);
        let mut minute = LogLimiter::<60_000>::new();
        let passed = [0, 1, 59, 60, 61, 300, 400].map(|s| minute.pass(s * 1000).map(|more| more.0));
        assert_eq!(passed, [Some(0), None, None, Some(2), None, Some(1), Some(0)]);
    }
}
