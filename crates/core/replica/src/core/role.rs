//! The server's role as request processing sees it: leader, learner, read-only or in transition.
//! State that is valid in one role only lives in its variant, so a role change drops it.

use super::expiry::Expiry;
use super::leading::{LearnerRequest, PendingExpiredReply};
use super::learning::Learning;
use super::preparer::Preparer;
use crate::core::sessions::{RecentlyClosed, Session, SessionTracker};
use bytes::Bytes;
use oxkeeper_proto::{SessionId, Zxid};
use std::collections::VecDeque;

/// What the server does for its clients.
pub(super) enum Role {
    /// Looking for a leader. Only clients kept from an earlier role can read, and writes wait.
    Looking,
    /// Read-only mode, after a long time without a leader.
    ReadOnly,
    /// Elected leader whose tree is not up to date yet. What learners send meanwhile waits here.
    Elected(Vec<LearnerRequest>),
    /// Leader or standalone server.
    Leading(Box<Leader>),
    /// Learner that has reconnected to the same leader, which may still execute requests from the
    /// old link.
    Rejoining,
    /// Follower or observer.
    Learning(Learning),
}

/// The state of one term of a leader.
pub(super) struct Leader {
    pub preparer: Preparer,
    /// Global sessions.
    pub sessions: SessionTracker,
    /// Global sessions that were closed in this term, if local sessions are enabled.
    pub recently_closed: RecentlyClosed,
    pub expiry: Expiry,
    /// "Session expired" replies that wait until a quorum has confirmed that this server still
    /// leads, oldest first. A replaced leader must not report a session of its successor as
    /// expired.
    pub expired_replies: VecDeque<PendingExpiredReply>,
    /// Reusable buffer for the transactions, as (zxid, payload), that one fsync of the log commits.
    pub committed: VecDeque<(Zxid, Bytes)>,
    /// Whether writes are rejected because the log has no space. Only a standalone server sets
    /// this. An ensemble member cannot withdraw proposals, so it waits for space instead.
    pub is_disk_full: bool,
}

impl Role {
    #[inline]
    pub(super) fn leader(&self) -> Option<&Leader> {
        if let Self::Leading(leader) = self { Some(leader) } else { None }
    }

    /// Returns the leader's state, for code that runs in no other role.
    #[inline]
    #[track_caller]
    pub(super) fn leading(&mut self) -> &mut Leader {
        let Self::Leading(leader) = self else { unreachable!("only a leader calls this") };
        leader
    }

    /// Returns a global session if this server leads.
    #[inline]
    pub(super) fn session(&self, id: SessionId) -> Option<&Session> {
        self.leader()?.sessions.get(id)
    }
}
