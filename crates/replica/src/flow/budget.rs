//! The budget for the unsent replies, parked reads and events of all connections. Reactors report
//! what they hold, and act on the [`Pressure`] that results.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

const DEFAULT_BYTES: usize = 64 << 20;
/// The smallest budget that is chosen for a container.
const LEAST_DEFAULT_BYTES: usize = 4 << 20;
/// The default is at most one of so many parts of a container's memory.
const PARTS_OF_CONTAINER: u64 = 8;

/// How much of the budget is used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// Up to an eighth.
    #[default]
    Low,
    /// Up to a half.
    Raised,
    /// Up to all of it.
    High,
    /// More than the budget. Long replies wait, and connections that do not keep up are closed.
    Over,
    /// More than one and a half times the budget. They are closed without a time of grace.
    FarOver,
}

impl Pressure {
    /// Returns the number of unsent bytes above which a connection is not read. It falls as the
    /// pressure rises, so the heaviest connections are paused first.
    pub fn allowance_bytes(self) -> usize {
        match self {
            Self::Low | Self::Raised => 1 << 20,
            Self::High => 64 << 10,
            Self::Over | Self::FarOver => 4 << 10,
        }
    }
}

/// The budget. It has cache lines of its own, since each turn of each reactor reads it.
#[derive(Debug)]
#[repr(align(128))]
pub struct Budget {
    most_bytes: usize,
    used_bytes: AtomicUsize,
    /// Number of connections that were closed to keep it.
    pub closed: AtomicU64,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(DEFAULT_BYTES)
    }
}

impl Budget {
    /// Creates a budget of this size.
    pub fn new(most_bytes: usize) -> Self {
        Self { most_bytes, used_bytes: AtomicUsize::new(0), closed: AtomicU64::new(0) }
    }

    /// Returns the size of the budget if none is configured.
    pub fn default_bytes(container_bytes: Option<u64>) -> usize {
        let part = container_bytes.map_or(u64::MAX, |bytes| bytes / PARTS_OF_CONTAINER);
        part.clamp(LEAST_DEFAULT_BYTES as u64, DEFAULT_BYTES as u64) as usize
    }

    /// Returns the size of the budget.
    pub fn most_bytes(&self) -> usize {
        self.most_bytes
    }

    /// Returns what the reactors have reported.
    #[inline]
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Replaces what a reactor has reported before.
    pub fn report(&self, before_bytes: usize, now_bytes: usize) {
        self.used_bytes.fetch_add(now_bytes.wrapping_sub(before_bytes), Ordering::Relaxed);
    }

    /// Returns how much of the budget is used.
    #[inline]
    pub fn pressure(&self) -> Pressure {
        let most = self.most_bytes;
        match self.used_bytes() {
            used if used <= most / 8 => Pressure::Low,
            used if used <= most / 2 => Pressure::Raised,
            used if used <= most => Pressure::High,
            used if used - most <= most / 2 => Pressure::Over,
            _ => Pressure::FarOver,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_smaller_in_a_small_container() {
        let of = |mebibytes: Option<u64>| Budget::default_bytes(mebibytes.map(|n| n << 20)) >> 20;
        assert_eq!([None, Some(4096), Some(256), Some(16)].map(of), [64, 64, 32, 4]);
    }
}
