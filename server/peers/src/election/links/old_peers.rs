//! Adapts the election connections to ZooKeeper 3.4.5, which CDH ships.
//!
//! That release takes the first eight bytes of a connection for the server id. It also reads every
//! message with an unknown state as the vote of a looking server, which restarts its wait for
//! better votes. Heartbeats and RPC frames would therefore keep it from finishing an election.

use super::{ElectionLinks, Link};
use log::warn;
use oxkeeper_zab::{Notification, PeerState, Sid};

/// Returns whether a notification may be sent on a new connection before the peer's release is
/// known.
///
/// After a rollback, 3.4.5 would adopt the epoch in a reply that was meant for Oxkeeper, and then
/// disagree with the other voters. A peer that needs a reply asks again.
pub(super) fn suits_any_release(message: &[u8]) -> bool {
    let state = Notification::decode(message).ok().and_then(|vote| vote.state);
    state.is_none_or(|state| state == PeerState::Looking)
}

impl ElectionLinks {
    /// Returns the initial message for a new connection to a server.
    pub(super) fn next_initial_message(&mut self, to: Sid) -> Vec<u8> {
        // There are two formats: the bare server id, which 3.4.5 understands, and a newer message
        // that also has this server's address. A server that did not connect back may lack that
        // address, so the two formats alternate. 3.4.5 merely logs the newer one.
        let mut sends_address = !self.is_compatible_with_3_4;
        if to > self.me
            && let Some(remote) = self.remotes.get_mut(&to)
        {
            sends_address |= remote.may_need_address;
            remote.may_need_address = !sends_address;
        }

        let bare_id = self.initial_message.encode_for_3_4().filter(|_| !sends_address);
        bare_id.unwrap_or_else(|| self.initial_message.encode(self.sends_all_addresses))
    }
}

impl Link {
    /// Records that the peer has sent a notification in the format of 3.4.5. From now on it gets no
    /// heartbeats or RPC frames. Logs a warning once, unless `is_expected` says that
    /// `oxkeeper.compatibleWith=3.4` is set.
    pub(super) fn restrict_to_votes(&mut self, peer: Sid, is_expected: bool) {
        if !self.accepts_only_votes && !is_expected {
            warn!(
                "Server {peer} runs ZooKeeper 3.4.5 or older and cannot accept connections from \
                 this server: set oxkeeper.compatibleWith=3.4"
            );
        }
        self.accepts_only_votes = true;
    }
}
