//! A sliding-window rate limiter for expensive admin requests, such as snapshot and restore.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Allows at most `max_requests` within any `interval`.
pub struct RateLimiter {
    max_requests: usize,
    interval: Duration,
    /// The times of the allowed requests in the last interval, oldest first.
    allowed: VecDeque<Instant>,
}

impl RateLimiter {
    pub fn new(max_requests: usize, interval: Duration) -> Self {
        Self { max_requests, interval, allowed: VecDeque::new() }
    }

    /// Removes the last allowed request from the count. Call this if that request had no effect.
    pub fn refund(&mut self) {
        self.allowed.pop_back();
    }

    /// Returns whether a request may run, and counts it if so.
    pub fn allow(&mut self, now: Instant) -> bool {
        self.allowed.retain(|at| now.saturating_duration_since(*at) <= self.interval);
        let has_room = self.allowed.len() < self.max_requests;
        if has_room {
            self.allowed.push_back(now);
        }
        has_room
    }
}
