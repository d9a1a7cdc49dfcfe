//! Bounds the rate of a warning that clients can cause at will.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(60);

/// Allows one line a minute, and counts those that it has suppressed. Each warning has its own, as
/// a `static` beside it.
#[derive(Debug, Default)]
pub struct Seldom(Mutex<(Option<Instant>, u64)>);

/// The end of a line, which says how many were suppressed before it.
#[derive(Debug, PartialEq, Eq)]
pub struct Suppressed(u64);

impl Seldom {
    /// Returns one that allows the next line.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new((None, 0)))
    }

    /// Returns `None` if the line is not to be written.
    pub fn allow(&self) -> Option<Suppressed> {
        self.allow_at(Instant::now())
    }

    fn allow_at(&self, now: Instant) -> Option<Suppressed> {
        let (last, suppressed) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_some_and(|last| now < last + INTERVAL) {
            *suppressed += 1;
            return None;
        }
        *last = Some(now);
        Some(Suppressed(std::mem::take(suppressed)))
    }
}

impl fmt::Display for Suppressed {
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
    fn one_line_a_minute_tells_how_many_were_left_out() {
        let (seldom, begun) = (Seldom::new(), Instant::now());
        let allowed = [0, 1, 59, 60, 61, 300, 400]
            .map(|seconds| seldom.allow_at(begun + Duration::from_secs(seconds)).map(|s| s.0));
        assert_eq!(allowed, [Some(0), None, None, Some(2), None, Some(1), Some(0)]);
    }
}
