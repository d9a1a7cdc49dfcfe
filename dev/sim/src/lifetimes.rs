//! Checks that a session lives for its timeout after the last sign of life that its leader knows,
//! and not much longer.
//!
//! Each member notes the sessions that it has heard from and those in learners' reports. Overdue
//! sessions are judged by the time in which the member was not paused.

use std::collections::BTreeMap;

/// The time of a sign of life, and the session's timeout.
#[derive(Clone, Copy, Debug)]
struct Sign {
    at_ms: u64,
    timeout_ms: u64,
}

/// A learner's report: the last sign of life of each session.
#[derive(Clone, Debug, Default)]
pub struct Signs(BTreeMap<i64, Sign>);

/// The signs of life that a member knows.
#[derive(Default)]
pub struct Lifetimes {
    /// Signs of life here, or on a learner that has reported them.
    heard: Signs,
    /// When sessions must have ended, in the time in which this member was not paused.
    lives_until_ms: BTreeMap<i64, u64>,
    serves_since_ms: u64,
    /// Whether this leader was about to hand over when it last looked at the clock, which ends no
    /// session.
    is_leaving: bool,
    /// When it led on.
    leads_on_ms: u64,
    /// The base of the leader's lease at its last tick, on its own clock.
    lease_base_ms: u64,
}

/// The tolerance for the drift between clocks.
fn tolerance_ms(timeout_ms: u64) -> u64 {
    timeout_ms / 1000 + 2
}

impl Lifetimes {
    /// Begins to serve clients: all timeouts begin anew.
    pub fn begin(&mut self, awake_ms: u64) {
        *self = Self { serves_since_ms: awake_ms, ..Self::default() };
    }

    /// Notes a client's request.
    pub fn heard(&mut self, session: i64, at_ms: u64, timeout_ms: u64) {
        self.heard.0.insert(session, Sign { at_ms, timeout_ms });
    }

    /// Notes that a client has asked for its session again. A shorter timeout counts even if the
    /// client does not wait for the answer.
    pub fn resumed(&mut self, session: i64, timeout_ms: u64) {
        if let Some(sign) = self.heard.0.get_mut(&session) {
            sign.timeout_ms = sign.timeout_ms.min(timeout_ms);
        }
    }

    /// Takes what a learner reports to its leader about these sessions.
    pub fn report(&self, is_known: impl Fn(i64) -> bool) -> Signs {
        Signs(
            self.heard
                .0
                .iter()
                .filter(|(session, _)| is_known(**session))
                .map(|(session, sign)| (*session, *sign))
                .collect(),
        )
    }

    /// Takes a learner's report.
    pub fn reported(&mut self, signs: Signs) {
        for (session, sign) in signs.0 {
            let known = self.heard.0.entry(session).or_insert(sign);
            if known.at_ms < sign.at_ms {
                *known = sign;
            }
        }
    }

    /// Notes whether this leader is about to hand over.
    pub fn leaves(&mut self, awake_ms: u64, is_leaving: bool) {
        if std::mem::replace(&mut self.is_leaving, is_leaving) && !is_leaving {
            self.leads_on_ms = awake_ms;
        }
    }

    /// Notes the base of this leader's lease. Returns whether it may have been without a quorum
    /// since the last call.
    pub fn note_lease(&mut self, now_ms: u64, base_ms: u64) -> bool {
        let before_ms = std::mem::replace(&mut self.lease_base_ms, base_ms);
        now_ms.saturating_sub(before_ms.min(base_ms)) >= oxkeeper_zab::lease::MIN_ANSWER_MS
    }

    /// Notes that a session may live longer.
    pub fn prolonged(&mut self, session: i64, awake_ms: u64, timeout_ms: u64) {
        let until_ms = self.lives_until_ms.entry(session).or_default();
        *until_ms = (*until_ms).max(awake_ms + timeout_ms);
    }

    /// Checks that a leader ends a silent session.
    ///
    /// # Panics
    /// When it ends too early.
    pub fn expires(&self, session: i64, now_ms: u64) {
        if let Some(Sign { at_ms, timeout_ms }) = self.heard.0.get(&session) {
            let silent_ms = now_ms - at_ms;
            assert!(
                silent_ms + tolerance_ms(*timeout_ms) >= *timeout_ms,
                "session {session:#x} ends {silent_ms} ms after it was heard, with a timeout of \
                 {timeout_ms} ms"
            );
        }
    }

    /// Checks a session that is alive although the leader has just ended the silent ones.
    ///
    /// # Panics
    /// When it should have ended before.
    pub fn lives(&self, session: i64, awake_ms: u64, timeout_ms: u64, tick_ms: u64) {
        let from_first_ms = self.serves_since_ms + timeout_ms;
        let until_ms = self
            .lives_until_ms
            .get(&session)
            .map_or(from_first_ms, |until_ms| from_first_ms.max(*until_ms));
        let until_ms = until_ms.max(self.leads_on_ms);
        // One tick for the bucket, and one for each rounding.
        assert!(
            awake_ms <= until_ms + 3 * tick_ms + tolerance_ms(timeout_ms),
            "session {session:#x} lives {} ms longer than it should, with a timeout of \
             {timeout_ms} ms and ticks of {tick_ms} ms",
            awake_ms - until_ms
        );
    }
}
