//! Describes a peer to the decisions of `oxkeeper.autoReconfig`.

use super::Peer;
use crate::config::quorum::Sid;
use crate::membership::View;

impl Peer {
    /// Returns the input of the membership decisions, assuming that the server's ports are open.
    pub fn membership_view(&self) -> View {
        let config = self.config();
        let last_seen = self.last_seen_config();
        let learners = self.learners();
        let follows = |sid: &Sid| learners.iter().any(|it| it.sid == *sid && it.is_synced);
        let followers = || config.voters().filter(follows);
        View {
            is_listening: true,
            takes_clients: true,
            leader: if self.is_serving() { self.leader() } else { None },
            epoch: self.epoch(),
            config: config.clone(),
            proposed: (last_seen.version != config.version).then(|| last_seen.clone()),
            bootstrap_wait: self.bootstrap_wait(),
            is_transferring: self.is_transferring_leadership(),
            followers: followers().collect(),
            successors: followers()
                .filter(|sid| self.can_transfer_leadership(Some(*sid)))
                .collect(),
        }
    }
}
