//! The status that servers with `oxkeeper.autoReconfig` request from each other, its encoding, and
//! the conclusions from one round of answers.

use super::{View, Wait};
use crate::config::quorum::Sid;
use std::collections::{BTreeMap, BTreeSet};

/// What a server says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The server's leader; `None` unless the server is serving.
    pub(super) leader: Option<Sid>,
    pub(super) is_stopping: bool,
    /// Whether the server wants to be removed from the configuration before it exits.
    pub(super) is_leaving: bool,
    /// Whether the server has just connected to the election port of the server that asked.
    pub(super) reaches_sender: bool,
    /// Whether the server's `server.N` lines omit the server that asked.
    pub(super) omits_sender: bool,
    /// On a leader, the followers that are in sync.
    pub(super) followers: Vec<Sid>,
}

impl Status {
    /// Returns five flags of one byte each, then the leader and the followers as big-endian ids.
    pub fn encode(&self) -> Vec<u8> {
        let flags = [
            self.leader.is_some(),
            self.is_stopping,
            self.is_leaving,
            self.reaches_sender,
            self.omits_sender,
        ];
        let ids = self.leader.iter().chain(&self.followers).flat_map(|sid| sid.0.to_be_bytes());
        flags.into_iter().map(u8::from).chain(ids).collect()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (flags, ids) = bytes.split_first_chunk::<5>()?;
        let (ids, rest) = ids.as_chunks();
        if flags.iter().any(|flag| *flag > 1) || !rest.is_empty() {
            return None;
        }

        let [has_leader, is_stopping, is_leaving, reaches_sender, omits_sender] =
            flags.map(|flag| flag == 1);
        let mut ids = ids.iter().map(|id| Sid(i64::from_be_bytes(*id)));
        let leader = if has_leader { Some(ids.next()?) } else { None };
        Some(Self {
            leader,
            is_stopping,
            is_leaving,
            reaches_sender,
            omits_sender,
            followers: ids.collect(),
        })
    }
}

/// The reaction of a connected server to a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The server has sent its status.
    Status(Status),
    /// The server is alive but does not know the request: it lacks the option.
    Unsupported,
    /// The server has not answered: it is paused or partitioned, or runs ZooKeeper.
    Silent,
}

impl Answer {
    /// Reads a response.
    pub fn decode(bytes: &[u8]) -> Self {
        Status::decode(bytes).map_or(Self::Unsupported, Self::Status)
    }
}

/// The answers to one poll. A server without a connection has no entry.
#[derive(Clone, Debug, Default)]
pub struct Answers(pub BTreeMap<Sid, Answer>);

impl Answers {
    fn status(&self, sid: Sid) -> Option<&Status> {
        if let Answer::Status(status) = self.0.get(&sid)? { Some(status) } else { None }
    }

    pub(super) fn status_matches(&self, sid: Sid, predicate: impl Fn(&Status) -> bool) -> bool {
        self.status(sid).is_some_and(predicate)
    }

    pub(super) fn has_answered(&self, sid: Sid) -> bool {
        self.0.get(&sid).is_some_and(|answer| *answer != Answer::Silent)
    }

    pub(super) fn is_staying(&self, sid: Sid) -> bool {
        self.has_answered(sid) && !self.status_matches(sid, |status| status.is_stopping)
    }

    pub(super) fn is_leaving(&self, sid: Sid) -> bool {
        self.status_matches(sid, |status| status.is_leaving)
    }

    pub(super) fn is_serving(&self, sid: Sid) -> bool {
        self.has_answered(sid) && !self.status_matches(sid, |status| status.leader.is_none())
    }

    /// Returns the serving voters that cannot connect to this server.
    ///
    /// Of two servers, the one with the higher id opens the election connection. If such a voter
    /// has a stale address for this server, there is no connection, and so no answer to the poll. A
    /// voter without a connection therefore counts if it is the leader or one of the leader's
    /// followers, which shows that it is not simply down.
    pub(super) fn unable_to_reach(&self, me: Sid, view: &View) -> BTreeSet<Sid> {
        let leader_status = view.leader.and_then(|leader| self.status(leader));
        let followers = leader_status.map_or(&view.followers, |status| &status.followers);
        let is_unable = |sid: &Sid| match self.0.get(sid) {
            Some(Answer::Status(it)) => it.leader.is_some() && !it.reaches_sender,
            Some(Answer::Unsupported | Answer::Silent) => false,
            None => view.leader == Some(*sid) || followers.contains(sid),
        };
        view.config.voters().filter(|sid| *sid != me).filter(is_unable).collect()
    }

    /// Returns a server that serves under another leader than this server.
    pub(super) fn other_leader(&self, view: &View) -> Option<Wait> {
        self.0.keys().find_map(|server| {
            let leader = self.status(*server)?.leader.filter(|sid| Some(*sid) != view.leader)?;
            Some(Wait::OtherLeader { server: *server, leader })
        })
    }
}
