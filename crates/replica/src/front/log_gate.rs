//! Bounds the rate of a log line that clients can cause.

use std::fmt;

/// Least time between two lines, milliseconds.
const INTERVAL_MS: u64 = 1000;

/// Lets one line pass in each second, and counts the others.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogGate {
    next_ms: u64,
    left_out: u64,
}

/// Prints how many lines were left out before this one, or nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftOut(u64);

impl LogGate {
    /// Returns the end for a line that may be logged now.
    pub fn pass(&mut self, now_ms: u64) -> Option<LeftOut> {
        if now_ms < self.next_ms {
            self.left_out += 1;
            return None;
        }
        self.next_ms = now_ms + INTERVAL_MS;
        Some(LeftOut(std::mem::take(&mut self.left_out)))
    }

    /// Counts lines that are left out in favour of another one.
    pub fn leave_out(&mut self, count: u64) {
        self.left_out += count;
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " ({count} more since the last such line)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_passes_in_a_second_and_counts_the_others() {
        let mut gate = LogGate::default();
        let passed = [5000, 5000, 5999, 6000].map(|ms| gate.pass(ms));
        assert_eq!(passed, [Some(LeftOut(0)), None, None, Some(LeftOut(2))]);
    }
}
