//! Passes the last durable zxid of a standalone server from the log's thread to the thread that
//! commits it.
//!
//! A reactor commits a large batch. It would wait for the tree's lock meanwhile anyway, it has the
//! requests in its cache, and the log's thread can begin the next sync at once.

use oxkeeper_proto::Zxid;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

/// No transaction has this zxid.
const NOTHING: i64 = i64::MIN;

/// Aligned so that it shares no cache line, which x86 fetches in pairs: all reactors read it in
/// each turn.
#[repr(align(128))]
pub struct Synced {
    /// The last durable zxid, until the core has been told.
    through: AtomicI64,
    /// The commit is left to the reactors, and none has claimed it.
    is_offered: AtomicBool,
    /// The reactor that has submitted last.
    reactor: AtomicUsize,
}

impl Default for Synced {
    fn default() -> Self {
        Self {
            through: AtomicI64::new(NOTHING),
            is_offered: AtomicBool::new(false),
            reactor: AtomicUsize::new(0),
        }
    }
}

impl Synced {
    /// Announces that the log is durable through a zxid, which covers all earlier ones.
    pub fn announce(&self, through: Zxid) {
        self.through.store(through.0, Ordering::Release);
    }

    /// Takes the announcement. The caller holds the core's lock, so that the core gets the zxids in
    /// their order.
    pub fn take(&self) -> Option<Zxid> {
        Some(Zxid(self.through.swap(NOTHING, Ordering::Acquire)))
            .filter(|through| through.0 != NOTHING)
    }

    /// Leaves the commit to the reactors. Returns the one to wake, which will probably get replies,
    /// too.
    pub fn offer(&self) -> usize {
        self.is_offered.store(true, Ordering::SeqCst);
        self.reactor.load(Ordering::Relaxed)
    }

    /// Returns whether a commit waits for a reactor.
    #[inline]
    pub fn is_offered(&self) -> bool {
        self.is_offered.load(Ordering::SeqCst)
    }

    /// Returns whether the caller has to commit. Only one reactor does, so that the reads of the
    /// others do not wait for the core.
    #[inline]
    pub fn claim(&self) -> bool {
        self.is_offered() && self.is_offered.swap(false, Ordering::SeqCst)
    }

    /// Notes that a reactor submits writes.
    #[inline]
    pub fn note_reactor(&self, index: usize) {
        if self.reactor.load(Ordering::Relaxed) != index {
            self.reactor.store(index, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_announcement_is_taken_and_only_once() {
        let synced = Synced::default();
        assert_eq!(synced.take(), None);
        synced.announce(Zxid(7));
        synced.announce(Zxid(9));
        assert_eq!([synced.take(), synced.take()], [Some(Zxid(9)), None]);
    }

    #[test]
    fn one_reactor_claims_an_offer() {
        let synced = Synced::default();
        synced.announce(Zxid(7));
        assert!(!synced.claim(), "the log's thread commits what it does not offer");
        synced.note_reactor(3);
        assert_eq!(synced.offer(), 3);
        assert_eq!([synced.claim(), synced.claim()], [true, false]);
    }
}
