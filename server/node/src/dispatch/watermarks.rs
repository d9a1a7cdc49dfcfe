//! Keeps sessions from expiring while their pings are still unprocessed inside this server.
//!
//! A client's ping, or a learner's list of active sessions, can sit in a socket or a buffer while
//! the thread that reads it is busy. Each such thread therefore publishes a watermark: the start
//! time of its last loop iteration whose input has fully reached the core. A session expires only
//! if its deadline is before the lowest watermark.
//!
//! A *turn* is one loop iteration of a reactor (client I/O thread). A *round* is a series of
//! iterations after which a thread has seen all input that was waiting when the series began.

use std::sync::atomic::{AtomicU64, Ordering};

/// Limit on how long a stalled thread delays session expiry. By then its clients have given up and
/// `/livez` fails, and the locks of dead sessions must eventually be released.
const MAX_DELAY_MS: u64 = 30_000;

/// The number of full turns in one round. A turn is *full* if it took as many events as it can
/// (1,024), so that the poll may have more. A poll returns its oldest events first. After 64 full
/// turns, the reactor has therefore seen every event that was ready when the round began, provided
/// that it has at most about 65,000 busy connections.
const FULL_TURNS: u64 = 64;

/// The watermark of one thread, which is its only writer. Aligned to avoid false sharing; x86
/// fetches cache lines in pairs.
#[repr(align(128))]
struct Watermark {
    /// All input that arrived before this time has reached the core.
    through_ms: AtomicU64,
    /// The start of the current round, which becomes the watermark when that round is complete.
    began_ms: AtomicU64,
    /// The number of full turns so far. Every [`FULL_TURNS`] of them complete a round.
    full_turns: AtomicU64,
}

impl Watermark {
    fn new(now_ms: u64) -> Self {
        Self { through_ms: now_ms.into(), began_ms: now_ms.into(), full_turns: 0.into() }
    }

    /// Completes the current round, whose start becomes the watermark, and begins the next one.
    fn next_round(&self, now_ms: u64) {
        self.through_ms.fetch_max(self.began_ms.swap(now_ms, Ordering::Relaxed), Ordering::Release);
    }
}

pub struct InputWatermarks {
    reactors: Vec<Watermark>,
    /// The watermark of the `QuorumPeer` thread; `None` on a standalone server.
    peers: Option<Watermark>,
}

impl InputWatermarks {
    pub(crate) fn new(reactors: usize, is_member: bool, now_ms: u64) -> Self {
        Self {
            reactors: (0..reactors).map(|_| Watermark::new(now_ms)).collect(),
            peers: is_member.then(|| Watermark::new(now_ms)),
        }
    }

    /// Records that a reactor has finished the turn that began at `began_ms`. `is_full` means that
    /// its poll may have had more events than the turn took, so that earlier input may still be
    /// unread.
    #[inline]
    pub(crate) fn finish_reactor_turn(&self, reactor: usize, began_ms: u64, is_full: bool) {
        let watermark = &self.reactors[reactor];
        if !is_full {
            watermark.through_ms.store(began_ms, Ordering::Release);
        } else if watermark.full_turns.fetch_add(1, Ordering::Relaxed).is_multiple_of(FULL_TURNS) {
            watermark.next_round(began_ms);
        }
    }

    /// Records that the `QuorumPeer` thread has finished an iteration and starts the next.
    pub(crate) fn begin_peer_iteration(&self, now_ms: u64) {
        if let Some(peers) = &self.peers {
            peers.next_round(now_ms);
        }
    }

    /// Returns the lowest watermark, but no instant more than [`MAX_DELAY_MS`] before `now_ms`. A
    /// sleeping thread's watermark does not advance until the thread is woken.
    pub fn through_ms(&self, now_ms: u64) -> u64 {
        let times =
            self.reactors.iter().chain(&self.peers).map(|at| at.through_ms.load(Ordering::Acquire));
        times.fold(now_ms, u64::min).max(now_ms.saturating_sub(MAX_DELAY_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watermark_follows_the_slowest_thread_unless_it_is_stuck() {
        let watermarks = InputWatermarks::new(2, true, 100);
        watermarks.finish_reactor_turn(0, 300, false);
        watermarks.finish_reactor_turn(1, 200, false);
        watermarks.begin_peer_iteration(400);
        assert_eq!(watermarks.through_ms(500), 100, "the round of the peers is not finished");
        watermarks.begin_peer_iteration(450);
        assert_eq!(watermarks.through_ms(500), 200);
        assert_eq!(watermarks.through_ms(1000 + MAX_DELAY_MS), 1000);
    }

    #[test]
    fn full_event_batches_delay_the_reactor_watermark() {
        let watermarks = InputWatermarks::new(1, false, 100);
        for turn in 0..FULL_TURNS {
            watermarks.finish_reactor_turn(0, 200 + turn, true);
        }
        assert_eq!(watermarks.through_ms(500), 100);
        watermarks.finish_reactor_turn(0, 300, true);
        assert_eq!(watermarks.through_ms(500), 200);
    }
}
