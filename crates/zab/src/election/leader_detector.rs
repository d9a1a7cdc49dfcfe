//! Detects an existing leader from the notifications of its followers
//! (`no-election-beside-a-quorum`). During a rolling change of zoo.cfg, the servers with the new
//! list could otherwise elect a second leader.

use crate::config::Config;
use crate::config::quorum::Sid;
use crate::wire::notification::Notification;
use crate::wire::vote::{PeerState, Vote};
use std::collections::BTreeMap;

/// Limits the remembered senders, since anyone can connect to the election port.
const MAX_SENDERS: usize = 256;

/// The votes of servers that lead or follow.
#[derive(Debug, Default)]
pub(crate) struct LeaderDetector {
    /// The last vote of each sender, and the sender's configuration if it leads.
    votes: BTreeMap<Sid, (Vote, Option<Config>)>,
}

impl LeaderDetector {
    pub(super) fn clear(&mut self) {
        self.votes.clear();
    }

    /// Records a notification. Only the configuration of a leader is remembered.
    pub(super) fn record_vote(&mut self, from: Sid, notification: &Notification) {
        let Some(state @ (PeerState::Leading | PeerState::Following)) = notification.state else {
            self.votes.remove(&from);
            return;
        };
        if self.votes.len() >= MAX_SENDERS && !self.votes.contains_key(&from) {
            return;
        }

        let leader = notification.leader;
        let vote = Vote {
            leader,
            zxid: notification.zxid,
            election_epoch: notification.election_epoch,
            peer_epoch: notification.peer_epoch,
            state,
            version: notification.version,
        };
        let config = match &notification.config {
            Some(Ok(config)) if leader == from && state == PeerState::Leading => {
                Some(config.clone())
            }
            _ => None,
        };
        self.votes.insert(from, (vote, config));
    }

    /// Returns the vote of a leader that is followed by a quorum of the leader's own configuration.
    ///
    /// A leader with an epoch below `epoch` is ignored, because it would truncate this server's
    /// history. So is a leader with a configuration older than `config_version`, because that
    /// configuration may not list this server.
    pub(super) fn leader(&self, epoch: i64, config_version: u64) -> Option<Vote> {
        let has_quorum = |vote: &Vote, config: &Config| {
            let is_for_it =
                |sid| self.votes.get(&sid).is_some_and(|(other, _)| other.leader == vote.leader);
            vote.peer_epoch >= epoch
                && config.version >= config_version
                && config.quorum().is_reached(is_for_it)
        };

        self.votes
            .values()
            .filter_map(|(vote, config)| Some((vote, config.as_ref()?)))
            .find(|(vote, config)| has_quorum(vote, config))
            .map(|(vote, _)| *vote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PeerState::{Following, Leading, Looking};

    #[test]
    fn a_leader_needs_a_quorum_of_its_own_configuration() {
        let three =
            Config::parse("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=5").unwrap();
        let notification_from = |state, leader: i64, peer_epoch| Notification {
            state: Some(state),
            leader: Sid(leader),
            zxid: 7,
            election_epoch: 1,
            peer_epoch,
            version: 2,
            elected_epoch: None,
            config: Some(Ok(three.clone())),
        };
        for (votes, epoch, version, has_quorum) in [
            (
                &[(2, notification_from(Leading, 2, 4)), (1, notification_from(Following, 2, 4))][..],
                4,
                5,
                true,
            ),
            (&[(2, notification_from(Leading, 2, 4))], 4, 5, false),
            (
                &[(2, notification_from(Leading, 2, 4)), (1, notification_from(Looking, 2, 4))],
                4,
                5,
                false,
            ),
            (
                &[(2, notification_from(Leading, 2, 4)), (9, notification_from(Following, 2, 4))],
                4,
                5,
                false,
            ),
            (
                &[(1, notification_from(Following, 2, 4)), (3, notification_from(Following, 2, 4))],
                4,
                5,
                false,
            ),
            // Our history is of a later epoch, or our configuration is later.
            (
                &[(2, notification_from(Leading, 2, 4)), (1, notification_from(Following, 2, 4))],
                5,
                5,
                false,
            ),
            (
                &[(2, notification_from(Leading, 2, 4)), (1, notification_from(Following, 2, 4))],
                4,
                6,
                false,
            ),
            // It has lost its follower since.
            (
                &[
                    (2, notification_from(Leading, 2, 4)),
                    (1, notification_from(Following, 2, 4)),
                    (1, notification_from(Looking, 1, 4)),
                ],
                4,
                5,
                false,
            ),
        ] {
            let mut established = LeaderDetector::default();
            for (from, notification) in votes {
                established.record_vote(Sid(*from), notification);
            }
            assert_eq!(
                established.leader(epoch, version).map(|vote| vote.leader),
                has_quorum.then_some(Sid(2)),
                "{votes:?} {epoch} {version}"
            );
        }
    }
}
