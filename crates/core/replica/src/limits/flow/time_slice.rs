//! Time slicing: limits how long an I/O thread serves one connection before the next, so that a
//! pipelining client cannot starve the others.
//!
//! Reading the clock after every request would add noticeably to the cost of cheap ones. So each
//! request adds an estimate of its cost, and the clock is read after some dozens of cheap requests
//! or after one costly request. The same readings measure read latency.

/// The time that a connection gets before the next one, microseconds.
pub const SLICE_US: u64 = 1000;
/// Cost after which the clock is read. A cheap request has a cost of 1.
pub(crate) const CLOCK_CHECK_COST: usize = 32;
/// Bytes of a request or reply that have a cost of 1.
pub(crate) const BYTES_PER_COST_UNIT: usize = 256;

#[derive(Default)]
pub(crate) struct TimeSlice {
    /// Returns the monotonic clock in microseconds. Without it no slice ends.
    clock: Option<fn() -> u64>,
    /// The cost spent since the last reading.
    cost: usize,
    /// When the current slice ends, in monotonic microseconds.
    until_us: u64,
    /// The time of the last clock reading, in monotonic milliseconds.
    now_ms: u64,
    is_over: bool,
}

impl TimeSlice {
    pub(crate) fn new(clock: fn() -> u64) -> Self {
        Self { clock: Some(clock), ..Self::default() }
    }

    #[inline]
    pub(crate) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    #[inline]
    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    pub(crate) fn has_clock(&self) -> bool {
        self.clock.is_some()
    }

    /// Begins a slice now.
    pub(crate) fn restart(&mut self) {
        if let Some(clock) = self.clock {
            self.begin(clock());
        }
    }

    #[inline]
    pub(crate) fn begin(&mut self, now_us: u64) {
        self.cost = 0;
        self.until_us = now_us + SLICE_US;
        self.is_over = false;
        self.now_ms = now_us / 1000;
    }

    #[inline]
    pub(crate) fn spend(&mut self, cost: usize) {
        self.cost += cost;
        if self.cost >= CLOCK_CHECK_COST {
            self.check_clock();
        }
    }

    #[inline(never)]
    fn check_clock(&mut self) {
        self.cost = 0;
        if let Some(clock) = self.clock {
            let now_us = clock();
            self.now_ms = now_us / 1000;
            self.is_over = now_us >= self.until_us;
        }
    }
}
