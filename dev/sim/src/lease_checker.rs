//! Checks that a client was disconnected in time before its session expired
//! (`disconnect-before-expiry`).
//!
//! It uses only what the client can observe: how long its connection was open, and when replies
//! arrived. A connection counts as long as its server reads a request every two thirds of the
//! timeout. A client that is silent for longer has timed out by itself.

use std::collections::BTreeMap;

/// The tolerance for the drift between clocks.
fn tolerance_ms(timeout_ms: u64) -> u64 {
    timeout_ms / 1000 + 2
}

/// The requests that a server has read on one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTiming {
    /// The timeout of the connection.
    timeout_ms: u64,
    last_request_ms: u64,
    has_paused: bool,
}

impl RequestTiming {
    pub(crate) fn new(now_ms: u64, timeout_ms: u64) -> Self {
        Self { timeout_ms, last_request_ms: now_ms, has_paused: false }
    }

    /// Notes a request.
    pub(crate) fn note_request(&mut self, now_ms: u64) {
        self.has_paused = !self.is_steady(now_ms);
        self.last_request_ms = now_ms;
    }

    fn is_steady(&self, now_ms: u64) -> bool {
        !self.has_paused
            && now_ms - self.last_request_ms + tolerance_ms(self.timeout_ms)
                < self.timeout_ms * 2 / 3
    }
}

/// Why a session must not expire before a certain time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Guarantee {
    until_ms: u64,
    timeout_ms: u64,
    host: usize,
    reason: &'static str,
}

/// What clients have seen, and when their sessions have expired.
#[derive(Default)]
pub(crate) struct LeaseChecker {
    /// Whether a member has served without a lease, so that no more is promised than by ZooKeeper.
    pub is_disabled: bool,
    guarantees: BTreeMap<i64, Guarantee>,
    /// When a leader has proposed an expiry, by zxid.
    proposed_ms: BTreeMap<i64, u64>,
    /// When the expiry of a session was proposed, once it is committed.
    expired_ms: BTreeMap<i64, u64>,
    /// The expiries of sessions whose clients had a claim.
    pub checked: usize,
}

impl LeaseChecker {
    /// Notes that a server which runs has a connection open: its session has to last another
    /// quarter of the timeout.
    pub(crate) fn note_open_connection(
        &mut self,
        now_ms: u64,
        host: usize,
        session: i64,
        timeout_ms: u64,
        timing: RequestTiming,
    ) {
        if timing.is_steady(now_ms) {
            self.guarantee(
                session,
                Guarantee {
                    until_ms: now_ms + timeout_ms / 4,
                    timeout_ms,
                    host,
                    reason: "its connection was open",
                },
            );
        }
    }

    /// Notes that a client was sent bytes. It relies on its session for two thirds of the timeout,
    /// if nothing more reaches it. Only a client that pings as often as it should can expect that.
    pub(crate) fn note_reply(
        &mut self,
        now_ms: u64,
        host: usize,
        session: i64,
        timeout_ms: u64,
        timing: RequestTiming,
    ) {
        if timing.is_steady(now_ms) && now_ms - timing.last_request_ms <= timeout_ms / 3 {
            let until_ms = now_ms + timeout_ms * 2 / 3 - tolerance_ms(timeout_ms);
            self.guarantee(
                session,
                Guarantee { until_ms, timeout_ms, host, reason: "it was answered" },
            );
        }
    }

    /// Notes that a client asks for its session. With a shorter timeout it gives up what its last
    /// connection has promised.
    pub(crate) fn note_resumption(&mut self, session: i64, timeout_ms: u64) {
        if self.guarantees.get(&session).is_some_and(|guarantee| timeout_ms < guarantee.timeout_ms)
        {
            self.guarantees.remove(&session);
        }
    }

    /// Notes that a leader proposes an expiry.
    pub(crate) fn note_expiry_proposed(&mut self, now_ms: u64, zxid: i64) {
        self.proposed_ms.insert(zxid, now_ms);
    }

    /// Notes that an expiry is committed.
    pub(crate) fn note_expiry_committed(&mut self, session: i64, zxid: i64) {
        if let Some(proposed_ms) = self.proposed_ms.remove(&zxid) {
            self.expired_ms.entry(session).or_insert(proposed_ms);
            self.checked +=
                usize::from(!self.is_disabled && self.guarantees.contains_key(&session));
            self.check(session);
        }
    }

    /// Returns whether the session has expired.
    pub(crate) fn has_expired(&self, session: i64) -> bool {
        self.expired_ms.contains_key(&session)
    }

    fn guarantee(&mut self, session: i64, guarantee: Guarantee) {
        let known = self.guarantees.entry(session).or_insert(guarantee);
        *known = guarantee.max(*known);
        self.check(session);
    }

    fn check(&self, session: i64) {
        if !self.is_disabled
            && let Some(expired_ms) = self.expired_ms.get(&session)
            && let Some(guarantee) = self.guarantees.get(&session)
        {
            let Guarantee { until_ms, host, reason, .. } = guarantee;
            assert!(
                until_ms <= expired_ms,
                "session {session:#x} expires {} ms too soon after {reason} at member {host}",
                until_ms - expired_ms
            );
        }
    }
}
