//! A sliding-window rate limiter for expensive admin requests, such as snapshot and restore.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Allows so many requests in each interval.
pub struct RateLimiter {
    max_requests: usize,
    interval: Duration,
    /// When those of the last interval came, oldest first.
    allowed: VecDeque<Instant>,
}

impl RateLimiter {
    pub fn new(max_requests: usize, interval: Duration) -> Self {
        Self { max_requests, interval, allowed: VecDeque::new() }
    }

    /// Does not count the last request, which has had no effect.
    pub fn refund(&mut self) {
        self.allowed.pop_back();
    }

    pub fn allow(&mut self, now: Instant) -> bool {
        self.allowed.retain(|at| now.saturating_duration_since(*at) <= self.interval);
        let free = self.allowed.len() < self.max_requests;
        if free {
            self.allowed.push_back(now);
        }
        free
    }
}
