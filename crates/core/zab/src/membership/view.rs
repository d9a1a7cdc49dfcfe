//! The state of a server that its membership decisions depend on, copied out of the peer so
//! that the caller can release the peer's lock.

use super::Wait;
use crate::config::Config;
use crate::config::quorum::Sid;

/// A snapshot of one server's state.
#[derive(Clone, Debug)]
pub struct View {
    /// Whether its election port is bound. That fails while its own name has a stale address.
    pub is_listening: bool,
    /// Whether it accepts client requests, which `leaderServes=no` prevents on a leader.
    pub takes_clients: bool,
    /// The leader, while this server serves.
    pub(crate) leader: Option<Sid>,
    pub(crate) epoch: i64,
    pub(crate) config: Config,
    /// A configuration that is proposed and not committed.
    pub(crate) proposed: Option<Config>,
    /// The servers that this new server waits for before it may found an ensemble.
    pub(crate) bootstrap_wait: Option<Wait>,
    pub(crate) is_transferring: bool,
    /// On a leader, the followers that are in sync.
    pub(crate) followers: Vec<Sid>,
    /// The followers in `followers` that could become the leader, by ascending id.
    pub(crate) successors: Vec<Sid>,
}

impl View {
    /// Whether there is a leader, and neither it nor the configuration is being replaced.
    pub(super) fn is_stable(&self) -> bool {
        self.leader.is_some() && self.proposed.is_none() && !self.is_transferring
    }
}
