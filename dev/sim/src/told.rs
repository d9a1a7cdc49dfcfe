//! Checks at each expiry that the session's client was told in time (`told-before-expiry`).
//!
//! It looks only at what a client sees: until when its connection was open, and when bytes came. A
//! connection counts as long as its server has read a request in every two thirds of the timeout. A
//! client that is silent for longer has given up by itself.

use std::collections::BTreeMap;

/// The tolerance for the drift between clocks.
fn tolerance_ms(timeout_ms: u64) -> u64 {
    timeout_ms / 1000 + 2
}

/// The requests that a server has read on one connection.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The timeout of the connection.
    timeout_ms: u64,
    heard_ms: u64,
    has_paused: bool,
}

impl Pace {
    pub fn new(now_ms: u64, timeout_ms: u64) -> Self {
        Self { timeout_ms, heard_ms: now_ms, has_paused: false }
    }

    /// Notes a request.
    pub fn heard(&mut self, now_ms: u64) {
        (self.has_paused, self.heard_ms) = (!self.is_steady(now_ms), now_ms);
    }

    fn is_steady(&self, now_ms: u64) -> bool {
        !self.has_paused
            && now_ms - self.heard_ms + tolerance_ms(self.timeout_ms) < self.timeout_ms * 2 / 3
    }
}

/// Why a session must not expire before a certain time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    until_ms: u64,
    timeout_ms: u64,
    host: usize,
    what: &'static str,
}

/// What clients have seen, and when their sessions have expired.
#[derive(Default)]
pub struct Told {
    /// Whether a member has served without a lease, so that no more is promised than by ZooKeeper.
    pub is_off: bool,
    claims: BTreeMap<i64, Claim>,
    /// When a leader has proposed an expiry, by zxid.
    proposed_ms: BTreeMap<i64, u64>,
    /// When the expiry of a session was proposed, once it is committed.
    expired_ms: BTreeMap<i64, u64>,
    /// The expiries of sessions whose clients had a claim.
    pub checked: usize,
}

impl Told {
    /// Notes that a server which runs has a connection open: its session has to last another
    /// quarter of the timeout.
    pub fn is_open(&mut self, now_ms: u64, host: usize, session: i64, timeout_ms: u64, pace: Pace) {
        if pace.is_steady(now_ms) {
            self.claim(
                session,
                Claim {
                    until_ms: now_ms + timeout_ms / 4,
                    timeout_ms,
                    host,
                    what: "its connection was open",
                },
            );
        }
    }

    /// Notes that a client was sent bytes. It relies on its session for two thirds of the timeout,
    /// if nothing more reaches it. Only a client that pings as often as it should can expect that.
    pub fn was_answered(
        &mut self,
        now_ms: u64,
        host: usize,
        session: i64,
        timeout_ms: u64,
        pace: Pace,
    ) {
        if pace.is_steady(now_ms) && now_ms - pace.heard_ms <= timeout_ms / 3 {
            let until_ms = now_ms + timeout_ms * 2 / 3 - tolerance_ms(timeout_ms);
            self.claim(session, Claim { until_ms, timeout_ms, host, what: "it was answered" });
        }
    }

    /// Notes that a client asks for its session. With a shorter timeout it gives up what its last
    /// connection has promised.
    pub fn resumed(&mut self, session: i64, timeout_ms: u64) {
        if self.claims.get(&session).is_some_and(|claim| timeout_ms < claim.timeout_ms) {
            self.claims.remove(&session);
        }
    }

    /// Notes that a leader proposes an expiry.
    pub fn proposed(&mut self, now_ms: u64, zxid: i64) {
        self.proposed_ms.insert(zxid, now_ms);
    }

    /// Notes that an expiry is committed.
    pub fn expired(&mut self, session: i64, zxid: i64) {
        if let Some(proposed_ms) = self.proposed_ms.remove(&zxid) {
            self.expired_ms.entry(session).or_insert(proposed_ms);
            self.checked += usize::from(!self.is_off && self.claims.contains_key(&session));
            self.check(session);
        }
    }

    /// Returns whether the session has expired.
    pub fn has_expired(&self, session: i64) -> bool {
        self.expired_ms.contains_key(&session)
    }

    fn claim(&mut self, session: i64, claim: Claim) {
        let known = self.claims.entry(session).or_insert(claim);
        *known = claim.max(*known);
        self.check(session);
    }

    fn check(&self, session: i64) {
        if let (false, Some(expired_ms), Some(claim)) =
            (self.is_off, self.expired_ms.get(&session), self.claims.get(&session))
        {
            let Claim { until_ms, host, what, .. } = claim;
            assert!(
                until_ms <= expired_ms,
                "session {session:#x} expires {} ms too soon after {what} at member {host}",
                until_ms - expired_ms
            );
        }
    }
}
