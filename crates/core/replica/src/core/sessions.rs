//! Tracks sessions: their deadlines, and the connections that may write for them.
//!
//! As in Java, sessions expire in buckets that are one tick wide. A session expires at the earliest
//! when its timeout has passed since it was last heard from, and at most one tick later.
//!
//! To *touch* a session is to record activity of its client. Deadlines are stored in *tracker
//! time*: monotonic time minus all pauses of this process.
//!
//! A *term* is the time under one leader, and a *link* is a quorum connection between a learner and
//! the leader. Here `now_ms` and `deadline_ms` are instants on the monotonic clock, while
//! `timeout_ms` and `tick_ms` are durations.

use crate::wire::request::ConnId;
use oxkeeper_proto::collections::{HashMap, HashSet};
use oxkeeper_proto::{SessionId, mutant};
use oxkeeper_zab::lease::SessionLocation;
use oxkeeper_zab::{LinkId, Sid};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// The only source from which writes of a session are accepted. Those from elsewhere fail with
/// `SESSION_MOVED`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A connection of this server.
    Connection(ConnId),
    /// A learner that forwards the session's writes. The learner is identified by the first link
    /// that it opened to this leader, so that it still owns its sessions after it reconnects.
    Link(LinkId),
}

/// Recently closed global sessions. A leader assumes that an unknown session is local to a learner,
/// and would otherwise accept delayed requests of a closed one.
#[derive(Default)]
pub struct RecentlyClosed {
    /// The closed sessions, for lookups.
    known: HashSet<SessionId>,
    /// The same sessions, oldest first, so that the oldest can be dropped.
    in_order: VecDeque<SessionId>,
}

impl RecentlyClosed {
    /// A delayed request can arrive until the link of a silent learner times out. This is more
    /// sessions than can be closed in that time.
    const MAX_ENTRIES: usize = 1 << 16;

    /// Adds a session. Drops the oldest one if there are too many.
    pub fn insert(&mut self, id: SessionId) {
        if self.known.insert(id) {
            self.in_order.push_back(id);
        }
        if self.in_order.len() > Self::MAX_ENTRIES
            && let Some(oldest) = self.in_order.pop_front()
        {
            self.known.remove(&oldest);
        }
    }

    /// Returns whether the session has ended recently.
    pub fn contains(&self, id: SessionId) -> bool {
        self.known.contains(&id)
    }
}

/// Counts the session reports that a learner has sent to its leader. A front skips a heartbeat as
/// redundant only if the count is unchanged since the session's last one, because activity after a
/// report must appear in the next report. The counter has its own cache line, since every request
/// reads it.
#[derive(Debug, Default)]
#[repr(align(64))]
pub struct SessionReportCounter(AtomicU32);

impl SessionReportCounter {
    /// Returns the number of reports so far.
    pub fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts a new report. Call this before the report's sessions are collected, so that the
    /// fronts touch a session again if it is active afterwards.
    pub fn begin(&self) {
        if !mutant!(HeardOnceATick) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// A tracked session.
#[derive(Clone, Debug)]
pub struct Session {
    /// The session timeout that was negotiated when the session was created, milliseconds.
    pub timeout_ms: i32,
    /// A duration, not an instant: the session timeout of the client's latest connection to this
    /// server, milliseconds. It differs from `timeout_ms` if the client resumed the session with
    /// another timeout.
    pub resumed_ms: i32,
    /// When the session expires unless it is touched, in tracker time.
    deadline: i64,
    /// Whether it is being closed, so that no more writes are accepted.
    pub closing: bool,
    /// The current owner. It stays after its connection has closed, until the client resumes the
    /// session elsewhere. `None` after an election, until the first write.
    pub owner: Option<Owner>,
    /// Whether the owner is a connection that has closed.
    pub has_peer_closed: bool,
    /// The servers to which its client may be connected. Expiry waits while one of them is
    /// unreachable and may still hold a lease.
    pub location: SessionLocation,
}

impl Session {
    /// Returns the connection of this server that owns it.
    pub fn connection(&self) -> Option<ConnId> {
        match self.owner {
            Some(Owner::Connection(connection)) => Some(connection),
            _ => None,
        }
    }
}

/// A set of sessions with their deadlines.
pub struct SessionTracker {
    tick_ms: u64,
    sessions: HashMap<SessionId, Session>,
    /// The sessions that can expire, by their deadline in tracker time.
    buckets: BTreeMap<i64, BTreeSet<SessionId>>,
    /// The total duration of all pauses of this process. Tracker time is monotonic time minus this
    /// value.
    paused_ms: u64,
}

impl SessionTracker {
    /// Creates an empty tracker with buckets of `tick_ms`.
    pub fn new(tick_ms: u64) -> Self {
        Self {
            tick_ms: tick_ms.max(1),
            sessions: HashMap::default(),
            buckets: BTreeMap::new(),
            paused_ms: 0,
        }
    }

    /// Returns the deadline of a session that is touched at `now_ms`.
    pub fn deadline(&self, now_ms: u64, timeout_ms: i32) -> u64 {
        deadline(self.tick_ms, now_ms, timeout_ms)
    }

    /// Adds a session, or replaces it.
    pub fn open(&mut self, now_ms: u64, id: SessionId, timeout_ms: i32, owner: Option<Owner>) {
        let deadline = self.to_tracker_time(self.deadline(now_ms, timeout_ms));
        let mut location = SessionLocation::default();
        location.touch(now_ms, timeout_ms.unsigned_abs().into(), None);
        let session = Session {
            timeout_ms,
            resumed_ms: timeout_ms,
            deadline,
            closing: false,
            owner,
            has_peer_closed: false,
            location,
        };

        if let Some(old) = self.sessions.insert(id, session) {
            self.leave_bucket(id, old.deadline);
        }
        self.buckets.entry(deadline).or_default().insert(id);
    }

    /// Postpones the deadline of a session that was heard from. Returns false if it is unknown or
    /// closing.
    pub fn touch(&mut self, now_ms: u64, id: SessionId, timeout_ms: i32) -> bool {
        self.touch_via(now_ms, id, timeout_ms, None)
    }

    /// Like [`Self::touch`] for a heartbeat that may have come through a learner.
    pub fn touch_via(
        &mut self,
        now_ms: u64,
        id: SessionId,
        timeout_ms: i32,
        learner: Option<Sid>,
    ) -> bool {
        let deadline_ms = self.deadline(now_ms, timeout_ms);
        let deadline = self.to_tracker_time(deadline_ms);
        let Some(session) = self.sessions.get_mut(&id) else { return false };
        if session.closing {
            return false;
        }

        session.location.touch(now_ms, timeout_ms.unsigned_abs().into(), learner);
        // A client that has moved may be reported by both its old and its new server, in either
        // order. So a touch only extends the deadline, and never shortens it.
        if deadline > session.deadline {
            self.move_to(id, deadline_ms);
        }
        true
    }

    /// Records that a session no longer has a connection to a learner.
    pub fn leave(&mut self, id: SessionId, learner: Sid) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.location.leave(learner);
        }
    }

    /// Sets the deadline of a session that its client resumes, perhaps with a shorter timeout.
    /// Returns false if it is unknown or closing.
    pub fn renew(&mut self, now_ms: u64, id: SessionId, timeout_ms: i32) -> bool {
        let Some(session) = self.sessions.get_mut(&id).filter(|session| !session.closing) else {
            return false;
        };
        session.resumed_ms = timeout_ms;
        self.move_to(id, self.deadline(now_ms, timeout_ms));
        true
    }

    /// Touches a session whose client stayed connected to this server during an election, and
    /// records the timeout of that connection. The deadline becomes one such timeout from now. If
    /// the current deadline is later than that, it is kept.
    pub fn touch_kept(&mut self, now_ms: u64, id: SessionId, timeout_ms: i32) {
        self.touch(now_ms, id, timeout_ms);
        if let Some(session) = self.sessions.get_mut(&id) {
            session.resumed_ms = timeout_ms;
        }
    }

    /// Returns a session.
    pub fn get(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id)
    }

    /// Replaces the owner of a session, and returns the previous one.
    pub fn attach(&mut self, id: SessionId, owner: Option<Owner>) -> Option<Owner> {
        let session = self.sessions.get_mut(&id)?;
        session.has_peer_closed = false;
        std::mem::replace(&mut session.owner, owner)
    }

    /// Records that a connection has closed. The connection remains the session's owner, so that a
    /// delayed write from a server that the client used earlier is still rejected.
    pub fn mark_disconnected(&mut self, id: SessionId, connection: ConnId) {
        if let Some(session) =
            self.sessions.get_mut(&id).filter(|session| session.connection() == Some(connection))
        {
            session.has_peer_closed = true;
        }
    }

    /// Returns the open connections of this server that own a session, with their timeouts in
    /// milliseconds.
    pub fn connections(&self) -> impl Iterator<Item = (SessionId, ConnId, i32)> {
        self.sessions
            .iter()
            .filter(|(_, session)| !session.has_peer_closed)
            .filter_map(|(id, session)| Some((*id, session.connection()?, session.resumed_ms)))
    }

    /// Marks a session as closing. It no longer expires.
    pub fn set_closing(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.closing = true;
            let deadline = session.deadline;
            self.leave_bucket(id, deadline);
        }
    }

    /// Restores a session whose closing has failed for lack of disk space. It expires again in the
    /// next bucket.
    pub fn reopen(&mut self, now_ms: u64, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.closing = false;
            self.move_to(id, self.deadline(now_ms, 0));
        }
    }

    /// Removes a session.
    pub fn remove(&mut self, id: SessionId) -> Option<Session> {
        let session = self.sessions.remove(&id)?;
        self.leave_bucket(id, session.deadline);
        Some(session)
    }

    /// Sets the session's deadline to `deadline_ms`. If [`Self::next_expired`] has already returned
    /// the session, it will return it again at the new deadline.
    pub fn defer(&mut self, id: SessionId, deadline_ms: u64) {
        self.move_to(id, deadline_ms);
    }

    /// Returns a session whose deadline has passed, with its timeout in milliseconds. The session
    /// stays in the tracker but leaves its bucket, so the next call does not return it again.
    pub fn next_expired(&mut self, now_ms: u64) -> Option<(SessionId, i32)> {
        let now = self.to_tracker_time(now_ms);
        let mut bucket = self.buckets.first_entry().filter(|bucket| *bucket.key() <= now)?;
        let id = bucket.get_mut().pop_first().expect("no bucket is empty");
        if bucket.get().is_empty() {
            bucket.remove();
        }
        Some((id, self.sessions[&id].timeout_ms))
    }

    /// Postpones all deadlines by a pause of this server, during which it heard from no client. The
    /// pause is not rounded up to whole ticks, because that would keep sessions alive forever if
    /// the server paused again and again.
    pub fn postpone(&mut self, ms: u64) {
        self.paused_ms +=
            if mutant!(PostponedByTicks) { ms.next_multiple_of(self.tick_ms) } else { ms };
    }

    /// Gives a full timeout, counted from the end of an outage, to each session whose client the
    /// outage may have disconnected. `outage_ms` is the period in which the leader had no quorum.
    ///
    /// The restart is not recorded as activity of the client. Otherwise repeated outages could keep
    /// the session of a dead client alive forever.
    pub fn restart_after_outage(&mut self, outage_ms: Range<u64>) {
        let extended_deadline = |(id, session, deadline_ms): (SessionId, &Session, u64)| {
            // Learners report their active sessions twice per tick, so the leader's record of a
            // session's last activity can be half a tick out of date.
            let timeout_ms =
                session.location.timeout_ms_if_interrupted(outage_ms.clone(), self.tick_ms / 2)?;
            let restarted_ms = self.deadline(outage_ms.end + timeout_ms, 0);
            (!session.closing && restarted_ms > deadline_ms).then_some((id, restarted_ms))
        };

        for (id, deadline_ms) in self.all().filter_map(extended_deadline).collect::<Vec<_>>() {
            self.move_to(id, deadline_ms);
        }
    }

    /// Returns when the next bucket expires, in monotonic milliseconds.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        self.buckets().next().map(|(deadline_ms, _)| deadline_ms)
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns all sessions, each with its deadline in monotonic milliseconds.
    pub fn all(&self) -> impl Iterator<Item = (SessionId, &Session, u64)> {
        let deadline_ms = |session: &Session| self.paused_ms.wrapping_add_signed(session.deadline);
        self.sessions.iter().map(move |(id, session)| (*id, session, deadline_ms(session)))
    }

    /// Returns the buckets by deadline, for `dump`.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, &BTreeSet<SessionId>)> {
        self.buckets
            .iter()
            .map(|(deadline, ids)| (self.paused_ms.wrapping_add_signed(*deadline), ids))
    }

    /// Converts monotonic time to tracker time, which stands still while the process is paused.
    /// Adding a pause to `paused_ms` therefore postpones all deadlines at once, without an update
    /// of each session.
    fn to_tracker_time(&self, mono_ms: u64) -> i64 {
        mono_ms.cast_signed() - self.paused_ms.cast_signed()
    }

    fn move_to(&mut self, id: SessionId, deadline_ms: u64) {
        let deadline = self.to_tracker_time(deadline_ms);
        let Some(session) = self.sessions.get_mut(&id) else { return };
        let old = std::mem::replace(&mut session.deadline, deadline);
        self.leave_bucket(id, old);
        self.buckets.entry(deadline).or_default().insert(id);
    }

    fn leave_bucket(&mut self, id: SessionId, deadline: i64) {
        if let Some(bucket) = self.buckets.get_mut(&deadline) {
            bucket.remove(&id);
            if bucket.is_empty() {
                self.buckets.remove(&deadline);
            }
        }
    }
}

/// Returns the deadline of a session that is touched at `now_ms`: the first multiple of `tick_ms`
/// after `now_ms + timeout_ms`.
pub fn deadline(tick_ms: u64, now_ms: u64, timeout_ms: i32) -> u64 {
    let timeout_ms = u64::try_from(timeout_ms).unwrap_or(0);
    ((now_ms + timeout_ms) / tick_ms + 1) * tick_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    impl SessionTracker {
        fn expired(&mut self, now_ms: u64) -> Vec<(SessionId, i32)> {
            std::iter::from_fn(|| self.next_expired(now_ms)).collect()
        }
    }

    #[test]
    fn a_session_expires_within_one_tick_after_its_timeout() {
        for last_contact_ms in [0, 1, 999, 1000, 12_345] {
            let mut tracker = SessionTracker::new(1000);
            let id = SessionId(7);
            tracker.open(0, id, 4000, None);
            assert!(tracker.touch(last_contact_ms, id, 4000));
            let end = tracker.next_expiry_ms().unwrap();
            assert!(
                end > last_contact_ms + 4000 && end <= last_contact_ms + 5000,
                "{last_contact_ms} -> {end}"
            );
            assert_eq!(tracker.expired(end - 1), []);
            assert_eq!(tracker.expired(end), [(id, 4000)]);
        }
    }

    #[test]
    fn a_process_pause_extends_all_session_deadlines() {
        let mut tracker = SessionTracker::new(1000);
        tracker.open(0, SessionId(1), 1000, None);
        tracker.open(0, SessionId(2), 1400, None);
        tracker.open(0, SessionId(3), 7000, None);
        tracker.postpone(2300);
        assert_eq!(tracker.expired(4299).iter().map(|(id, _)| id.0).collect::<Vec<_>>(), []);
        assert_eq!(tracker.expired(4300).iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [1, 2]);
        assert!(tracker.touch(6000, SessionId(3), 7000));
        assert_eq!(tracker.next_expiry_ms(), Some(14_000));
    }

    #[test]
    fn a_closing_session_is_not_touched_and_does_not_expire_again() {
        let mut tracker = SessionTracker::new(1000);
        tracker.open(0, SessionId(1), 1000, None);
        tracker.set_closing(SessionId(1));
        assert!(!tracker.touch(10, SessionId(1), 1000));
        assert_eq!(tracker.expired(1_000_000), []);
        assert!(tracker.remove(SessionId(1)).is_some());
        assert!(tracker.is_empty());
    }
}
