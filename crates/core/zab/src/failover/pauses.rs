//! Measures how long another server has been silent, for failure detection.
//!
//! Time during which this process was paused is excluded (`own-pause-restarts-timeout`), and the
//! timeout rises after a leader has been replaced for a mere pause (`pauses-are-learned`).

use crate::config::quorum::Sid;
use crate::timers::{
    HEARTBEAT_MS, LEADER_PAUSE_TTL_MS, MAX_HARMLESS_PAUSE_MS, PAUSE_MARGIN_MS, PAUSE_THRESHOLD_MS,
};
use oxkeeper_proto::mutant;

/// Tracks how long this process has run without a pause. Messages that arrived during a pause are
/// still unread, so it must not count as silence of other servers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PauseTracker {
    /// When the last tick happened.
    ticked_ms: Option<u64>,
    /// When the last pause ended, or the first tick happened.
    since_ms: u64,
}

impl PauseTracker {
    /// Records a tick. Everything that arrived before it must have been handled.
    pub(crate) fn tick(&mut self, now_ms: u64) {
        if self.ticked_ms.is_none_or(|ticked_ms| now_ms > ticked_ms + PAUSE_THRESHOLD_MS) {
            self.since_ms = now_ms;
        }
        self.ticked_ms = Some(now_ms);
    }

    /// When the next tick is due while somebody's silence is measured.
    pub(crate) fn next_tick_ms(&self) -> u64 {
        self.ticked_ms.map_or(0, |ticked_ms| ticked_ms + HEARTBEAT_MS)
    }

    /// Returns for how long a server has been silent that was last heard at `heard_ms`.
    pub(crate) fn silence_ms(&self, heard_ms: u64, now_ms: u64) -> u64 {
        // `own-pause-restarts-timeout`: what arrived while this process was paused is unread, so
        // that time says nothing about the other server.
        let awake_since_ms = if mutant!(StandstillCounts) { 0 } else { self.since_ms };
        now_ms.saturating_sub(heard_ms.max(awake_since_ms))
    }
}

/// Raises the heartbeat timeout above the pauses of leaders that were replaced and turned out to be
/// alive (`pauses-are-learned`).
///
/// Every new leader grants each session a full timeout. If each pause caused an election, recurring
/// pauses would keep the sessions of dead clients, and their locks, alive indefinitely.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaderPauses {
    /// The last abandoned leader, until it votes again.
    suspect: Option<Suspect>,
    /// The longest leader pause since the last reset.
    longest_ms: u64,
    /// The longest of those pauses during which the election connection broke.
    longest_offline_ms: u64,
    /// When the last pause was observed.
    observed_ms: Option<u64>,
    /// The duration after `observed_ms` for which the timeout stays raised.
    reset_after_ms: u64,
}

/// The last leader that was abandoned after a heartbeat timeout.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspect {
    pub leader: Sid,
    /// When it was last heard.
    pub heard_ms: u64,
    /// Whether its election connection has broken. The kernel keeps the connection of a paused
    /// process open, so a broken one points to a failed host or network. Such a leader is waited
    /// for only as long as earlier pauses with a broken connection took.
    pub is_offline: bool,
}

impl LeaderPauses {
    pub(crate) fn suspect(&mut self, suspect: Suspect) {
        self.suspect = Some(suspect);
    }

    /// Records that the election connection with a server has broken or was replaced.
    pub(crate) fn mark_offline(&mut self, sid: Sid) {
        if let Some(suspect) = &mut self.suspect {
            suspect.is_offline |= suspect.leader == sid;
        }
    }

    /// Records a vote of a server. Returns the suspect if it is that server.
    pub(crate) fn record_vote(&mut self, from: Sid) -> Option<Suspect> {
        self.suspect.take_if(|suspect| suspect.leader == from)
    }

    /// Raises the timeout above the pause of a suspect, which has just ended.
    pub(crate) fn raise_timeout(&mut self, now_ms: u64, suspect: Suspect, max_session_ms: u64) {
        // The timeout normally stays raised for `LEADER_PAUSE_TTL_MS` (a minute). But each election
        // restarts all session timeouts, so pauses that are further apart still keep sessions alive
        // if the interval is within `max_session_ms`. In that case the timeout stays raised for
        // twice the interval, which covers the next pause.
        let interval_ms = self.observed_ms.map(|at_ms| now_ms.saturating_sub(at_ms));
        let short_interval_ms = interval_ms.filter(|interval_ms| *interval_ms <= max_session_ms);
        let is_recurring = self.is_raised(now_ms) || short_interval_ms.is_some();
        if !self.is_raised(now_ms) {
            *self = Self {
                reset_after_ms: short_interval_ms.map_or(LEADER_PAUSE_TTL_MS, |ms| 2 * ms),
                ..Self::default()
            };
        }

        self.observed_ms = Some(now_ms);
        let pause_ms = now_ms.saturating_sub(suspect.heard_ms);
        // A single long pause does not raise the timeout: see `MAX_HARMLESS_PAUSE_MS`.
        if is_recurring || pause_ms <= MAX_HARMLESS_PAUSE_MS {
            self.longest_ms = self.longest_ms.max(pause_ms);
            if suspect.is_offline {
                self.longest_offline_ms = self.longest_offline_ms.max(pause_ms);
            }
        }
    }

    /// Records a pause that a raised timeout tolerates. It postpones the reset.
    pub(crate) fn record_tolerated_pause(&mut self, now_ms: u64) {
        if self.is_raised(now_ms) {
            self.observed_ms = Some(now_ms);
        }
    }

    fn is_raised(&self, now_ms: u64) -> bool {
        self.observed_ms.is_some_and(|at_ms| now_ms < at_ms + self.reset_after_ms)
    }

    /// Returns the lower bound for the heartbeat timeout, or 0.
    pub(crate) fn min_timeout_ms(&self, now_ms: u64, is_offline: bool) -> u64 {
        let pause_ms = if is_offline { self.longest_offline_ms } else { self.longest_ms };
        let is_raised = pause_ms > 0 && self.is_raised(now_ms) && !mutant!(TimeoutNeverGrows);
        if is_raised { pause_ms + PAUSE_MARGIN_MS } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_heartbeat_timer_restarts_after_a_process_pause() {
        let mut pause_tracker = PauseTracker::default();
        for now_ms in [1000, 1100, 1200, 1450] {
            pause_tracker.tick(now_ms);
        }
        assert_eq!(pause_tracker.silence_ms(1050, 1450), 400);
        assert_eq!(pause_tracker.next_tick_ms(), 1550);
        pause_tracker.tick(1701);
        assert_eq!(pause_tracker.silence_ms(1050, 1701), 0);
        pause_tracker.tick(1801);
        assert_eq!(
            (pause_tracker.silence_ms(1050, 1801), pause_tracker.silence_ms(1780, 1801)),
            (100, 21)
        );
        assert_eq!(
            pause_tracker.silence_ms(1900, 1801),
            0,
            "another thread may have read a later time"
        );
    }

    fn paused_since(heard_ms: u64) -> Suspect {
        Suspect { leader: Sid(1), heard_ms, is_offline: false }
    }

    /// Each row: the pauses, as the second of their end and their length in milliseconds; the
    /// longest session timeout and the time of the question in seconds; the timeout.
    #[test]
    fn the_heartbeat_timeout_adapts_to_the_longest_recent_pause() {
        for (observed, max_session_s, at_s, timeout_ms) in [
            (&[][..], 40, 5, 0),
            (&[(10, 2000)], 40, 69, 2300),
            (&[(10, 2000)], 120, 70, 0),
            (&[(10, 8000)], 40, 11, 0),
            (&[(10, 8000), (30, 8000)], 40, 31, 8300),
            (&[(10, 2000), (20, 5000), (30, 1000)], 40, 89, 5300),
            (&[(10, 5000), (80, 1000)], 40, 81, 1300),
            (&[(10, 2000), (80, 2000)], 40, 150, 0),
            (&[(10, 2000), (80, 2000)], 120, 150, 2300),
            (&[(10, 2000), (80, 2000)], 120, 220, 0),
        ] {
            let mut pauses = LeaderPauses::default();
            for (second, pause_ms) in observed {
                pauses.raise_timeout(
                    second * 1000,
                    paused_since(second * 1000 - pause_ms),
                    max_session_s * 1000,
                );
            }
            assert_eq!(
                pauses.min_timeout_ms(at_s * 1000, false),
                timeout_ms,
                "{observed:?} at {at_s}"
            );
        }
    }

    #[test]
    fn process_pauses_do_not_delay_the_failover_from_a_dead_host() {
        for (broken, timeout_ms) in [(Sid(2), 0), (Sid(1), 3300)] {
            let mut pauses = LeaderPauses::default();
            pauses.suspect(paused_since(0));
            pauses.mark_offline(broken);
            let suspect = pauses.record_vote(Sid(1)).unwrap();
            pauses.raise_timeout(3000, suspect, 40_000);
            let timeouts_ms =
                [false, true].map(|is_offline| pauses.min_timeout_ms(4000, is_offline));
            assert_eq!(timeouts_ms, [3300, timeout_ms]);
        }
    }

    #[test]
    fn a_tolerated_pause_prolongs_a_raised_timeout_but_does_not_raise_it_again() {
        let mut pauses = LeaderPauses::default();
        pauses.raise_timeout(2000, paused_since(0), 40_000);
        pauses.record_tolerated_pause(50_000);
        assert_eq!(pauses.min_timeout_ms(109_000, false), 2300);
        pauses.record_tolerated_pause(110_000);
        assert_eq!(pauses.min_timeout_ms(110_000, false), 0);
    }
}
