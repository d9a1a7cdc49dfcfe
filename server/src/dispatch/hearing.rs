//! Up to which time the server has heard everybody. A session may expire only for silence before
//! that time.
//!
//! A ping can lie in a socket while its reactor is in a long turn, or in the reactor while that
//! waits for the core. A learner's report can lie unread in the same way. The thread that expires
//! sessions knows nothing of either. So each thread that reads sockets notes when it had begun a
//! round, once all of that round's inputs have reached the core.

use std::sync::atomic::{AtomicU64, Ordering};

/// A thread that has not finished a round for so long holds up expiries no longer. Its clients have
/// given it up, and `/livez` fails. Others' locks must not stay for ever with dead holders.
const LONGEST_DELAY_MS: u64 = 30_000;

/// A poll returns its oldest events first, so this many full batches reach all that were ready when
/// the first was taken, with up to 65,000 busy connections in one reactor.
const FULL_TURNS: u64 = 64;

/// The times of one thread, which alone writes them. Aligned so that two threads share no cache
/// line, which x86 fetches in pairs.
#[repr(align(128))]
struct Heard {
    through_ms: AtomicU64,
    /// The beginning of a round that is not complete yet.
    began_ms: AtomicU64,
    /// Turns of a reactor that have left events in its poll.
    full_turns: AtomicU64,
}

impl Heard {
    fn new(now_ms: u64) -> Self {
        Self { through_ms: now_ms.into(), began_ms: now_ms.into(), full_turns: 0.into() }
    }

    fn next_round(&self, now_ms: u64) {
        self.through_ms.fetch_max(self.began_ms.swap(now_ms, Ordering::Relaxed), Ordering::Release);
    }
}

pub struct Hearing {
    reactors: Vec<Heard>,
    /// `None` on a standalone server.
    peers: Option<Heard>,
}

impl Hearing {
    pub fn new(reactors: usize, is_member: bool, now_ms: u64) -> Self {
        Self {
            reactors: (0..reactors).map(|_| Heard::new(now_ms)).collect(),
            peers: is_member.then(|| Heard::new(now_ms)),
        }
    }

    /// Notes that a reactor has finished the turn that began at this time. `is_full`: its poll may
    /// have had more events than the turn took.
    #[inline]
    pub fn reactor_has_heard(&self, reactor: usize, began_ms: u64, is_full: bool) {
        let heard = &self.reactors[reactor];
        if !is_full {
            heard.through_ms.store(began_ms, Ordering::Release);
        } else if heard.full_turns.fetch_add(1, Ordering::Relaxed).is_multiple_of(FULL_TURNS) {
            heard.next_round(began_ms);
        }
    }

    /// Notes that the thread of the peers has finished a round, and begins the next one.
    pub fn peers_begin_round(&self, now_ms: u64) {
        self.peers.iter().for_each(|peers| peers.next_round(now_ms));
    }

    /// Returns the time through which all was heard. A thread that sleeps finishes no round, so it
    /// has to be woken for this to advance.
    pub fn through_ms(&self, now_ms: u64) -> u64 {
        let times =
            self.reactors.iter().chain(&self.peers).map(|at| at.through_ms.load(Ordering::Acquire));
        times.fold(now_ms, u64::min).max(now_ms.saturating_sub(LONGEST_DELAY_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_thread_decides_unless_it_is_stuck() {
        let hearing = Hearing::new(2, true, 100);
        hearing.reactor_has_heard(0, 300, false);
        hearing.reactor_has_heard(1, 200, false);
        hearing.peers_begin_round(400);
        assert_eq!(hearing.through_ms(500), 100, "the round of the peers is not finished");
        hearing.peers_begin_round(450);
        assert_eq!(hearing.through_ms(500), 200);
        assert_eq!(hearing.through_ms(1000 + LONGEST_DELAY_MS), 1000);
    }

    #[test]
    fn a_reactor_with_full_batches_is_heard_later() {
        let hearing = Hearing::new(1, false, 100);
        (0..FULL_TURNS).for_each(|turn| hearing.reactor_has_heard(0, 200 + turn, true));
        assert_eq!(hearing.through_ms(500), 100);
        hearing.reactor_has_heard(0, 300, true);
        assert_eq!(hearing.through_ms(500), 200);
    }
}
