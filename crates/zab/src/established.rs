//! Detects an existing leader from the notifications of its followers (`serving-quorum-stands`).
//! During a rolling change of zoo.cfg, the servers with the new list could otherwise elect a second
//! leader.

use crate::config::Config;
use crate::notification::Notification;
use crate::quorum::Sid;
use crate::vote::{PeerState, Vote};
use std::collections::BTreeMap;

/// Limits the remembered senders, since anyone can connect to the election port.
const MAX_HEARD: usize = 256;

/// The votes of servers that lead or follow.
#[derive(Debug, Default)]
pub(crate) struct Established {
    heard: BTreeMap<Sid, (Vote, Option<Config>)>,
}

impl Established {
    pub fn clear(&mut self) {
        self.heard.clear();
    }

    /// Records a notification. Only the configuration of a leader is remembered.
    pub fn hear(&mut self, from: Sid, notification: &Notification) {
        let Some(state @ (PeerState::Leading | PeerState::Following)) = notification.state else {
            self.heard.remove(&from);
            return;
        };
        if self.heard.len() >= MAX_HEARD && !self.heard.contains_key(&from) {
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
        self.heard.insert(from, (vote, config));
    }

    /// Returns the vote of a leader that a quorum of its own configuration follows. Its epoch must
    /// not be earlier than this server's, whose history would be truncated, nor its configuration,
    /// in which this server may be missing.
    pub fn leader(&self, epoch: i64, config_version: u64) -> Option<Vote> {
        let stands = |vote: &Vote, config: &Config| {
            let is_for_it =
                |sid| self.heard.get(&sid).is_some_and(|(other, _)| other.leader == vote.leader);
            vote.peer_epoch >= epoch
                && config.version >= config_version
                && config.quorum().is_reached(is_for_it)
        };
        self.heard
            .values()
            .filter_map(|(vote, config)| Some((vote, config.as_ref()?)))
            .find(|(vote, config)| stands(vote, config))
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
        let say = |state, leader: i64, peer_epoch| Notification {
            state: Some(state),
            leader: Sid(leader),
            zxid: 7,
            election_epoch: 1,
            peer_epoch,
            version: 2,
            config: Some(Ok(three.clone())),
        };
        for (heard, epoch, version, stands) in [
            (&[(2, say(Leading, 2, 4)), (1, say(Following, 2, 4))][..], 4, 5, true),
            (&[(2, say(Leading, 2, 4))], 4, 5, false),
            (&[(2, say(Leading, 2, 4)), (1, say(Looking, 2, 4))], 4, 5, false),
            (&[(2, say(Leading, 2, 4)), (9, say(Following, 2, 4))], 4, 5, false),
            (&[(1, say(Following, 2, 4)), (3, say(Following, 2, 4))], 4, 5, false),
            // Our history is of a later epoch, or our configuration is later.
            (&[(2, say(Leading, 2, 4)), (1, say(Following, 2, 4))], 5, 5, false),
            (&[(2, say(Leading, 2, 4)), (1, say(Following, 2, 4))], 4, 6, false),
            // It has lost its follower since.
            (
                &[(2, say(Leading, 2, 4)), (1, say(Following, 2, 4)), (1, say(Looking, 1, 4))],
                4,
                5,
                false,
            ),
        ] {
            let mut established = Established::default();
            heard
                .iter()
                .for_each(|(from, notification)| established.hear(Sid(*from), notification));
            assert_eq!(
                established.leader(epoch, version).map(|vote| vote.leader),
                stands.then_some(Sid(2)),
                "{heard:?} {epoch} {version}"
            );
        }
    }
}
