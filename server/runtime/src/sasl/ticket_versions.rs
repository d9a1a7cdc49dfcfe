//! Holds a service's newest ticket for each of its key versions, and chooses among them.
//!
//! In a key rotation, the KDC issues tickets for the new key before the service has it, and no more
//! for the old one. Only a handshake shows which key a host has.

use super::renewal::Held;
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub(super) struct TicketVersions<T> {
    by_key_version: BTreeMap<u32, Held<T>>,
    /// The key versions that each host has rejected, the latest last. Hosts that share a principal
    /// get its new key at different times.
    rejected: BTreeMap<String, Vec<u32>>,
}

impl<T> Default for TicketVersions<T> {
    fn default() -> Self {
        Self { by_key_version: BTreeMap::new(), rejected: BTreeMap::new() }
    }
}

impl<T> TicketVersions<T> {
    pub(super) fn contains(&self, key_version: u32) -> bool {
        self.by_key_version.contains_key(&key_version)
    }

    /// Replaces an older ticket for the same key, and drops the expired ones.
    pub(super) fn insert(&mut self, key_version: u32, new: Held<T>, now_ms: u64) {
        self.by_key_version.retain(|_, held| held.ticket(now_ms).is_some());

        let previous = self.by_key_version.get(&key_version);
        if previous.is_none_or(|held| held.requested_ms <= new.requested_ms) {
            self.by_key_version.insert(key_version, new);
        }
    }

    /// Returns the newest valid ticket that the host has not rejected, or else the one that it
    /// rejected longest ago.
    pub(super) fn choose(&self, host: &str, now_ms: u64) -> Option<&T> {
        // The position of a version in the host's list of rejections. `None` (not rejected) sorts
        // before every position, and an earlier rejection before a later one.
        let rejection =
            |version: &u32| self.rejected.get(host)?.iter().position(|it| it == version);
        let valid = self.by_key_version.iter().filter(|(_, held)| held.ticket(now_ms).is_some());
        let (_, held) =
            valid.min_by_key(|(version, held)| (rejection(version), Reverse(held.requested_ms)))?;
        held.ticket(now_ms)
    }

    /// Makes this key the last choice for the host, even after a renewal of its ticket.
    pub(super) fn on_rejected(&mut self, host: &str, key_version: u32) {
        let rejected = self.rejected.entry(host.to_owned()).or_default();
        rejected.retain(|it| *it != key_version && self.by_key_version.contains_key(it));
        rejected.push(key_version);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a ticket that lasts 100 s. Its value is its key version.
    fn renew(tickets: &mut TicketVersions<u32>, key_version: u32, now_ms: u64) {
        tickets.insert(key_version, Held::new(key_version, 100, now_ms, now_ms), now_ms);
    }

    #[test]
    fn previous_key_outlasts_renewals_until_its_ticket_expires() {
        let mut tickets = TicketVersions::default();
        renew(&mut tickets, 2, 0);
        for now_ms in 1..50 {
            renew(&mut tickets, 3, now_ms);
        }
        assert_eq!(tickets.choose("a", 50), Some(&3));

        tickets.on_rejected("a", 3);
        renew(&mut tickets, 3, 90_000);
        assert_eq!(tickets.choose("a", 90_000), Some(&2));
        assert_eq!(tickets.choose("b", 90_000), Some(&3));
        assert_eq!(tickets.choose("a", 100_000), Some(&3));
        assert_eq!(tickets.choose("a", 190_000), None);
    }

    #[test]
    fn rejections_cycle_through_all_keys() {
        let mut tickets = TicketVersions::default();
        // A recreated principal starts again at version 1.
        for (now_ms, key_version) in (0..).zip([7, 8, 1]) {
            renew(&mut tickets, key_version, now_ms);
        }

        for expected in [1, 8, 7, 1, 8, 7] {
            assert_eq!(tickets.choose("a", 3), Some(&expected));
            // Two concurrent handshakes fail with the same ticket.
            tickets.on_rejected("a", expected);
            tickets.on_rejected("a", expected);
        }
    }
}
