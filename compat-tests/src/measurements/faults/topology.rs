//! The servers of a scenario and the distances between them.

use super::scenarios::LEADER;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The site of each server. Observers come last.
    pub sites: &'static [usize],
    pub voters: usize,
    /// For each site, the round trip to the sites before it.
    pub round_trips_ms: &'static [u64],
    /// Whether the servers require quorum TLS and SASL.
    pub is_secure: bool,
}

impl Topology {
    /// Three voters whose packets bypass the emulator.
    pub const LAN: Topology =
        Topology { sites: &[0, 0, 0], voters: 3, round_trips_ms: &[0], is_secure: false };

    pub fn servers(&self) -> usize {
        self.sites.len()
    }

    pub fn is_on_leader_site(&self, server: usize) -> bool {
        self.sites[server] == self.sites[LEADER]
    }

    pub fn round_trip_ms(&self, from: usize, to: usize) -> u64 {
        let [from, to] = [from, to].map(|server| self.sites[server]);
        if from == to { 0 } else { self.round_trips_ms[from.max(to)] }
    }
}
