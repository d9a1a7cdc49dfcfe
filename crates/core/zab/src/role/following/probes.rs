//! A follower's part in the checks before a leadership transfer ([`crate::role::probe`]).
//!
//! A candidate for the transfer opens its quorum port, and the other voters test it by connecting.

use super::Following;
use crate::role::probe::Probe;
use crate::role::shared::Shared;
use crate::wire::packet::Packet;
use oxkeeper_proto::mutant;

impl Following {
    /// Handles a PROBE from the leader. If it names another server, this one connects to that
    /// server. If it names this server, this one opens its quorum port and confirms that, unless it
    /// is stopping.
    pub(super) fn handle_probe(&mut self, shared: &mut Shared, packet: &Packet) {
        match Probe::from_packet(packet) {
            Some(Probe::Port(sid)) if sid != shared.me() => self.prober.dial(shared, sid),
            Some(Probe::Port(_)) if shared.is_stopping && !mutant!(SuccessorStopping) => {}
            Some(Probe::Port(_)) if self.observer_master.is_some() => {
                self.send(shared, Probe::Unchecked.to_packet())
            }
            Some(own @ Probe::Port(_)) => {
                self.prober.listen(shared);
                self.send(shared, own.to_packet());
            }
            Some(Probe::Cancel) => self.cancel_probes(shared),
            Some(Probe::Unchecked) | None => {}
        }
    }

    pub(crate) fn cancel_probes(&mut self, shared: &mut Shared) {
        self.prober.close(shared);
    }
}
