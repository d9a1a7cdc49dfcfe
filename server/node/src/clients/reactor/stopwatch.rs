//! Measures the CPU time that a client I/O thread spends on each connection.
//!
//! Reading the thread's CPU clock takes a system call, so short intervals use the monotonic clock.
//! A long interval may include lock waits or preemption, which should not be charged to the client,
//! so it is capped by the CPU clock.
//!
//! A *lap* is one measured interval. A *mark* is a reading of the CPU clock.

use oxkeeper_server_runtime::system::clock;
use rustix::time::{ClockId, clock_gettime};

/// A lap up to this duration is taken as CPU time. A longer one is capped by the thread's CPU
/// clock.
const MAX_UNCHECKED_LAP_US: u64 = 300;
/// [`Stopwatch::start`] reads the CPU clock if its last reading is older than this.
const MARK_INTERVAL_US: u64 = 2000;

#[derive(Default)]
pub(super) struct Stopwatch {
    /// The last reading of the monotonic clock.
    pub now_us: u64,
    /// Set while another thread sends replies for the reactor. That thread's CPU clock cannot be
    /// compared with the marks, so laps are capped at [`MAX_UNCHECKED_LAP_US`] instead.
    pub is_on_other_thread: bool,
    /// When the CPU clock was last read.
    marked_us: u64,
    /// The CPU time at the last mark, plus the laps since then.
    accounted_us: u64,
}

impl Stopwatch {
    /// Begins a lap.
    #[inline]
    pub(super) fn start(&mut self) {
        self.now_us = clock::now_us();
        if self.now_us - self.marked_us > MARK_INTERVAL_US && !self.is_on_other_thread {
            self.mark();
        }
    }

    /// Returns the CPU time of a lap in microseconds, and begins the next one.
    #[inline]
    pub(super) fn lap(&mut self) -> u64 {
        let start_us = std::mem::replace(&mut self.now_us, clock::now_us());
        let lap_us = self.now_us - start_us;
        if self.is_on_other_thread {
            lap_us.min(MAX_UNCHECKED_LAP_US)
        } else if lap_us > MAX_UNCHECKED_LAP_US {
            lap_us.min(self.mark())
        } else {
            self.accounted_us += lap_us;
            lap_us
        }
    }

    /// Reads the thread's CPU clock. Returns the CPU time since the previous mark, minus the laps
    /// that have been counted since then.
    #[inline(never)]
    fn mark(&mut self) -> u64 {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        let used_us = time.tv_sec.cast_unsigned() * 1_000_000 + time.tv_nsec.cast_unsigned() / 1000;
        self.marked_us = self.now_us;
        let uncounted_us = used_us.saturating_sub(self.accounted_us);
        self.accounted_us = used_us;
        uncounted_us
    }
}
