//! A thread-safe [`LogLimiter`], which keeps a repeated warning from flooding the log.

use oxkeeper_base::log_limiter::{LogLimiter, Suppressed};
use oxkeeper_base::unpoisoned;
use std::sync::{LazyLock, Mutex};
use std::time::Instant;

/// Allows one line a minute. Each warning has its own, as a `static` beside it.
#[derive(Debug, Default)]
pub struct SharedLogLimiter(Mutex<LogLimiter<60_000>>);

impl SharedLogLimiter {
    /// Returns one that allows the next line.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(LogLimiter::new()))
    }

    /// Returns `None` if the line is not to be written.
    pub fn allow(&self) -> Option<Suppressed> {
        static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        unpoisoned(self.0.lock()).pass(ORIGIN.elapsed().as_millis() as u64)
    }
}
