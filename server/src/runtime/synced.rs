//! Passes the last durable zxid of a standalone server from the log's thread to the thread that commits it.
//!
//! A reactor commits a large batch. It would wait for the tree's lock meanwhile anyway, it has the requests in its cache, and the log's
//! thread can begin the next sync at once.

use oxkeeper_proto::Zxid;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

/// No transaction has this zxid.
const NOTHING: i64 = i64::MIN;

/// Aligned so that it shares no cache line, which x86 fetches in pairs: all reactors read it in each turn.
#[repr(align(128))]
pub struct Synced {
    /// The last durable zxid, until the core has been told.
    through: AtomicI64,
    /// The reactor that has submitted last.
    reactor: AtomicUsize,
}

impl Default for Synced {
    fn default() -> Self {
        Self { through: AtomicI64::new(NOTHING), reactor: AtomicUsize::new(0) }
    }
}

impl Synced {
    /// Announces that the log is durable through a zxid, which covers all earlier ones.
    pub fn announce(&self, through: Zxid) {
        self.through.store(through.0, Ordering::SeqCst);
    }

    /// Returns whether durable transactions wait to be committed.
    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.through.load(Ordering::SeqCst) != NOTHING
    }

    /// Takes the announcement. The caller holds the core's lock, so that the core gets the zxids in their order.
    pub fn take(&self) -> Option<Zxid> {
        // Only a holder of that lock ends the waiting.
        self.is_waiting().then(|| Zxid(self.through.swap(NOTHING, Ordering::SeqCst)))
    }

    /// Notes that a reactor submits writes.
    #[inline]
    pub fn note_reactor(&self, index: usize) {
        if self.reactor() != index {
            self.reactor.store(index, Ordering::Relaxed);
        }
    }

    /// Returns the reactor that is woken for a commit. It will probably get replies, too.
    pub fn reactor(&self) -> usize {
        self.reactor.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_announcement_is_taken_and_only_once() {
        let synced = Synced::default();
        assert_eq!((synced.is_waiting(), synced.take()), (false, None));
        synced.announce(Zxid(7));
        synced.announce(Zxid(9));
        assert!(synced.is_waiting());
        assert_eq!([synced.take(), synced.take()], [Some(Zxid(9)), None]);
        assert!(!synced.is_waiting());
    }
}
