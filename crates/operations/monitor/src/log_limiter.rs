//! A thread-safe [`LogLimiter`], which keeps a repeated warning from flooding the log.

use oxkeeper_base::log_limiter::{LogLimiter, Suppressed};
use oxkeeper_base::unpoisoned;
use std::sync::{LazyLock, Mutex};
use std::time::Instant;

/// Limits a log message to one line per minute. Each message has its own limiter, usually a
/// `static` beside the log statement.
#[derive(Debug, Default)]
pub struct SharedLogLimiter(Mutex<LogLimiter<60_000>>);

impl SharedLogLimiter {
    /// Returns a limiter that allows the first line immediately.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(LogLimiter::new()))
    }

    /// Returns `None` if the caller must skip the line. Otherwise returns the number of lines that
    /// were skipped since the last one, for the caller to append to its message.
    pub fn allow(&self) -> Option<Suppressed> {
        static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        unpoisoned(self.0.lock()).pass(ORIGIN.elapsed().as_millis() as u64)
    }
}
