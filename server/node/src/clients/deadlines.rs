//! A timer queue for the idle timeouts of client connections.
//!
//! Activity does not reschedule a timer: each connection is checked once per timeout, however busy
//! it is. Deadlines are rounded up, so that thousands of idle connections do not wake the thread
//! one by one.

use std::collections::BTreeMap;

/// Deadlines are rounded up to a multiple of this.
const PRECISION_MS: u64 = 100;

/// A connection of a reactor. Slots are reused, serial numbers are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionId {
    pub(crate) slot: u32,
    pub(crate) serial: u64,
}

/// One entry for each connection. Entries of closed connections stay until they are due.
#[derive(Default)]
pub(crate) struct Deadlines {
    by_time: BTreeMap<u64, Vec<ConnectionId>>,
    /// The earliest deadline, cached because every loop iteration needs it.
    next_ms: Option<u64>,
}

impl Deadlines {
    pub(crate) fn add(&mut self, at_ms: u64, connection: ConnectionId) {
        let at_ms = at_ms.div_ceil(PRECISION_MS) * PRECISION_MS;
        self.by_time.entry(at_ms).or_default().push(connection);
        self.next_ms = earlier(self.next_ms, Some(at_ms));
    }

    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.next_ms
    }

    /// Removes and returns the connections that are due.
    pub(crate) fn take_due(&mut self, now_ms: u64) -> Vec<ConnectionId> {
        if self.next_ms.is_none_or(|at_ms| at_ms > now_ms) {
            return Vec::new();
        }

        let later = self.by_time.split_off(&(now_ms + 1));
        self.next_ms = later.first_key_value().map(|(at_ms, _)| *at_ms);
        std::mem::replace(&mut self.by_time, later).into_values().flatten().collect()
    }
}

/// Returns the earlier of two times that may be missing.
pub(crate) fn earlier(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        _ => one.or(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_deadlines_expire_on_time_and_not_earlier() {
        let mut deadlines = Deadlines::default();
        let connection = |slot| ConnectionId { slot, serial: 7 };
        for (at_ms, slot) in [(1001, 1), (950, 2), (1100, 3), (2000, 4)] {
            deadlines.add(at_ms, connection(slot));
        }
        assert_eq!((deadlines.next_ms(), deadlines.take_due(999)), (Some(1000), vec![]));
        assert_eq!(deadlines.take_due(1000), [connection(2)]);
        assert_eq!(deadlines.take_due(1500), [connection(1), connection(3)]);
        assert_eq!(deadlines.next_ms(), Some(2000));
        assert_eq!((deadlines.take_due(2000), deadlines.next_ms()), (vec![connection(4)], None));
    }
}
