//! Detects an existing leader from the notifications of its followers
//! (`no-election-beside-a-quorum`). During a rolling change of zoo.cfg, the servers with the new
//! list could otherwise elect a second leader.

use super::records::VoterRecords;
use crate::config::Config;
use crate::wire::vote::Vote;

impl VoterRecords {
    /// Returns the vote of a leader that is followed by a quorum of the leader's own configuration.
    ///
    /// A leader with an epoch below `epoch` is ignored, because it would truncate this server's
    /// history. So is a leader with a configuration older than `config_version`, because that
    /// configuration may not list this server.
    pub(super) fn followed_leader(&self, epoch: i64, config_version: u64) -> Option<Vote> {
        let has_quorum = |vote: &Vote, config: &Config| {
            let is_for_it = |sid| {
                self.get(sid).role.as_ref().is_some_and(|(other, _)| other.leader == vote.leader)
            };
            vote.peer_epoch >= epoch
                && config.version >= config_version
                && config.quorum().is_reached(is_for_it)
        };

        self.iter()
            .filter_map(|(_, record)| record.role.as_ref())
            .filter_map(|(vote, config)| Some((vote, config.as_ref()?)))
            .find(|(vote, config)| has_quorum(vote, config))
            .map(|(vote, _)| *vote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::quorum::Sid;
    use crate::wire::vote::PeerState::{Following, Leading, Looking};

    #[test]
    fn a_leader_needs_a_quorum_of_its_own_configuration() {
        let three =
            Config::parse("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=5").unwrap();
        for (senders, epoch, version, has_quorum) in [
            (&[(2, Leading), (1, Following)][..], 4, 5, true),
            (&[(2, Leading)], 4, 5, false),
            (&[(2, Leading), (1, Looking)], 4, 5, false),
            (&[(2, Leading), (9, Following)], 4, 5, false),
            (&[(1, Following), (3, Following)], 4, 5, false),
            // Our history is of a later epoch, or our configuration is later.
            (&[(2, Leading), (1, Following)], 5, 5, false),
            (&[(2, Leading), (1, Following)], 4, 6, false),
            // It has lost its follower since.
            (&[(2, Leading), (1, Following), (1, Looking)], 4, 5, false),
        ] {
            let mut records = VoterRecords::default();
            for &(from, state) in senders {
                let vote = Vote {
                    leader: Sid(2),
                    zxid: 7,
                    election_epoch: 1,
                    peer_epoch: 4,
                    state,
                    version: 2,
                };
                records.record_role(Sid(from), vote, Some(&three));
            }

            let leader = records.followed_leader(epoch, version).map(|vote| vote.leader);
            assert_eq!(leader, has_quorum.then_some(Sid(2)), "{senders:?} {epoch} {version}");
        }
    }
}
