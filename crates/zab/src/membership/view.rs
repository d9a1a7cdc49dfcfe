//! The state of a server that its membership decisions depend on, copied out of the [`Peer`] so
//! that the caller can release the peer's lock.

use super::Wait;
use crate::config::Config;
use crate::peer::Peer;
use crate::quorum::Sid;

/// A snapshot of one server's state.
#[derive(Clone, Debug)]
pub struct View {
    /// Whether its election port is bound. That fails while its own name has a stale address.
    pub is_listening: bool,
    /// Whether it accepts client requests, which `leaderServes=no` prevents on a leader.
    pub takes_clients: bool,
    /// The leader, while this server serves.
    pub(super) leader: Option<Sid>,
    pub(super) epoch: i64,
    pub(super) config: Config,
    /// A configuration that is proposed and not committed.
    pub(super) proposed: Option<Config>,
    /// The servers without which this one founds no ensemble.
    pub(super) bootstrap_wait: Option<Wait>,
    pub(super) is_transferring: bool,
    /// On a leader, the followers that are in sync.
    pub(super) followers: Vec<Sid>,
    /// Those of them that could take over, by ascending id.
    pub(super) successors: Vec<Sid>,
}

impl View {
    /// Returns the state of a peer whose ports are open.
    pub fn of(peer: &Peer) -> Self {
        let config = peer.config();
        let last_seen = peer.last_seen_config();
        let learners = peer.learners();
        let follows = |sid: &Sid| learners.iter().any(|it| it.sid == *sid && it.is_synced);
        let followers = || config.voters().filter(follows);
        Self {
            is_listening: true,
            takes_clients: true,
            leader: peer.leader().filter(|_| peer.is_serving()),
            epoch: peer.epoch(),
            config: config.clone(),
            proposed: (last_seen.version != config.version).then(|| last_seen.clone()),
            bootstrap_wait: peer.bootstrap_wait(),
            is_transferring: peer.is_transferring_leadership(),
            followers: followers().collect(),
            successors: followers()
                .filter(|sid| peer.can_transfer_leadership(Some(*sid)))
                .collect(),
        }
    }

    /// Whether there is a leader, and neither it nor the configuration is being replaced.
    pub(super) fn is_stable(&self) -> bool {
        self.leader.is_some() && self.proposed.is_none() && !self.is_transferring
    }
}
