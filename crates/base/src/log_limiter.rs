//! Limits the rate of a log line that clients can cause.

use std::fmt;

/// Lets one line pass in each interval, and counts the others.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogLimiter<const INTERVAL_MS: u64 = 1000> {
    next_ms: u64,
    suppressed: u64,
}

/// The end of a line, which says how many were suppressed before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suppressed(pub u64);

impl<const INTERVAL_MS: u64> LogLimiter<INTERVAL_MS> {
    /// Returns a limiter that lets the next line pass.
    pub const fn new() -> Self {
        Self { next_ms: 0, suppressed: 0 }
    }

    /// Returns the end for a line that may be logged now, and `None` for one that may not.
    pub fn pass(&mut self, now_ms: u64) -> Option<Suppressed> {
        if now_ms < self.next_ms {
            self.suppressed += 1;
            return None;
        }
        self.next_ms = now_ms + INTERVAL_MS;
        Some(self.take_suppressed())
    }

    /// Returns the end for a line that the caller exempts from the limit.
    pub fn take_suppressed(&mut self) -> Suppressed {
        Suppressed(std::mem::take(&mut self.suppressed))
    }

    /// Returns whether the current interval has had its line.
    pub fn is_suppressing(&self, now_ms: u64) -> bool {
        now_ms < self.next_ms
    }

    /// Counts lines that are suppressed in favour of another one.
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
