//! Chooses the server for each connection attempt, and rebalances clients when the server list
//! changes. A *round* is one attempt for each address.

use core::net::SocketAddr;
use std::collections::VecDeque;

/// An IP version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressFamily {
    /// Addresses such as `192.0.2.1`.
    Ipv4,
    /// Addresses such as `2001:db8::1`.
    Ipv6,
}

impl AddressFamily {
    fn of(address: SocketAddr) -> Self {
        if address.is_ipv4() { Self::Ipv4 } else { Self::Ipv6 }
    }
}

/// The addresses of the servers.
#[derive(Debug)]
pub(crate) struct Servers {
    addresses: Vec<SocketAddr>,
    /// Index of the next address in the round.
    next: usize,
    /// Server of the connection, or of the last attempt.
    current: Option<SocketAddr>,
    /// Server of the next attempt: a read-write one that was found.
    preferred: Option<SocketAddr>,
    /// Servers to try first after a change of the list.
    moving: Option<Move>,
    /// Failed attempts since the last pause or success.
    failures_in_round: usize,
    outage: Outage,
    shuffle: bool,
    /// The family with which a round begins.
    first_family: Option<AddressFamily>,
    random: Random,
}

/// The failed attempts since the last connection.
#[derive(Debug, Default)]
struct Outage {
    attempts: usize,
    /// Servers whose last attempt timed out.
    silent: Vec<SocketAddr>,
    /// Servers that failed without a timeout, as they do during an election or a restart.
    refusing: VecDeque<SocketAddr>,
    /// The refusing servers to try again before the round continues.
    retries: VecDeque<SocketAddr>,
}

/// The candidates for a move after the server list has changed. Each is tried once.
#[derive(Debug)]
struct Move {
    /// The servers that were in the previous list too.
    old: VecDeque<SocketAddr>,
    /// The servers that have been added.
    new: VecDeque<SocketAddr>,
    /// Probability of trying a new server first.
    new_share: f64,
}

/// What a changed list means for the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Update {
    /// The connection stays.
    Stay,
    /// The client connects to another server.
    Move,
}

impl Servers {
    pub(crate) fn new(shuffle: bool, seed: u64) -> Self {
        Self {
            addresses: Vec::new(),
            next: 0,
            current: None,
            preferred: None,
            moving: None,
            failures_in_round: 0,
            outage: Outage::default(),
            shuffle,
            first_family: None,
            random: Random(seed),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.addresses.len()
    }

    /// Returns whether a whole round of attempts has failed since the last connection.
    fn has_round_failed(&self) -> bool {
        self.outage.attempts >= self.addresses.len()
    }

    /// Returns whether the current server has timed out in a round that failed as a whole. A round
    /// of refusals takes no time, and does not suggest that any server is slow.
    pub(crate) fn may_be_slow(&self) -> bool {
        self.has_round_failed() && self.current.is_some_and(|it| self.outage.silent.contains(&it))
    }

    pub(crate) fn current(&self) -> Option<SocketAddr> {
        self.current
    }

    /// Replaces the list, unless only its order has changed. The probabilities are ZooKeeper's,
    /// described with `zoo_set_servers` in `zookeeper.h`. They keep the load even when all clients
    /// do the same.
    pub(crate) fn update(&mut self, mut list: Vec<SocketAddr>) -> Update {
        let mut seen = oxkeeper_proto::collections::HashSet::default();
        list.retain(|address| seen.insert(*address));
        if list.len() == self.addresses.len()
            && self.addresses.iter().all(|address| seen.contains(address))
        {
            return Update::Stay;
        }

        if self.shuffle {
            self.random.shuffle(&mut list);
        }
        let before = std::mem::replace(&mut self.addresses, list);
        self.next = 0;
        self.sort_by_family();

        self.outage.silent.retain(|address| seen.contains(address));
        self.outage.refusing.clear();
        self.outage.retries.clear();
        self.failures_in_round = 0;
        self.moving = None;

        if before.is_empty() { Update::Stay } else { self.rebalance(&before) }
    }

    /// Decides whether this client moves after the list has changed from `before`, and where to.
    fn rebalance(&mut self, before: &[SocketAddr]) -> Update {
        let (old, new): (VecDeque<_>, VecDeque<_>) =
            self.addresses.iter().partition(|address| before.contains(address));
        let old_count = old.len() as f64;
        let before_count = before.len() as f64;
        let count = self.addresses.len() as f64;
        let is_still_listed = self.current.is_some_and(|current| self.addresses.contains(&current));

        let new_share = if count > before_count {
            // The list has grown. A client moves with the probability `1 - before_count / count`,
            // which gives the new servers an equal share of the clients.
            if is_still_listed && self.random.unit() >= 1.0 - before_count / count {
                return Update::Stay;
            }
            1.0
        } else if is_still_listed {
            return Update::Stay;
        } else if before_count > old_count {
            // Our server was removed, and the list has not grown. Each remaining old server needs
            // `1/count - 1/before_count` more of all clients, and the displaced ones make up
            // `(before_count - old_count) / before_count`. The rest goes to the new servers.
            1.0 - old_count * (before_count - count) / (count * (before_count - old_count))
        } else {
            // No server was added or removed, which `update` has already ruled out.
            1.0
        };

        self.moving = Some(Move { old, new, new_share });
        Update::Move
    }

    /// Tries all addresses of this family before the others.
    pub(crate) fn prefer_family(&mut self, family: AddressFamily) {
        self.first_family = Some(family);
        self.sort_by_family();
    }

    fn sort_by_family(&mut self) {
        if let Some(first) = self.first_family {
            self.addresses.rotate_left(std::mem::take(&mut self.next));
            self.addresses.sort_by_key(|address| AddressFamily::of(*address) != first);
        }
    }

    /// Moves these addresses to the end of the round. Only the current server comes later, because
    /// it will just have failed.
    pub(crate) fn postpone(&mut self, late: &[SocketAddr]) {
        if !late.is_empty() {
            self.addresses.rotate_left(std::mem::take(&mut self.next));
            self.addresses
                .sort_by_key(|address| (Some(*address) == self.current, late.contains(address)));
        }
    }

    /// Moves on to the next server and returns it. `None` if the list is empty.
    pub(crate) fn advance(&mut self) -> Option<SocketAddr> {
        self.current = self.take_next();
        self.current
    }

    fn take_next(&mut self) -> Option<SocketAddr> {
        if let Some(preferred) = self.preferred.take().or_else(|| self.outage.retries.pop_front()) {
            return Some(preferred);
        }

        if let Some(moving) = &mut self.moving {
            let wants_new = self.random.unit() < moving.new_share;
            let taken =
                if wants_new || moving.old.is_empty() { moving.new.pop_front() } else { None };
            if let Some(address) =
                taken.or_else(|| moving.old.pop_front()).or_else(|| moving.new.pop_front())
            {
                return Some(address);
            }
            self.moving = None;
        }

        let address = *self.addresses.get(self.next)?;
        self.next = (self.next + 1) % self.addresses.len();
        Some(address)
    }

    /// Returns the next server of the round without moving on.
    pub(crate) fn peek(&self) -> Option<SocketAddr> {
        self.addresses.get(self.next).copied()
    }

    /// Skips the server that [`Self::peek`] returns.
    pub(crate) fn skip(&mut self) {
        if !self.addresses.is_empty() {
            self.next = (self.next + 1) % self.addresses.len();
        }
    }

    /// Chooses the server of the next attempt.
    pub(crate) fn prefer(&mut self, address: SocketAddr) {
        self.preferred = Some(address);
    }

    /// Notes that the client is connected.
    pub(crate) fn succeeded(&mut self) {
        self.failures_in_round = 0;
        self.moving = None;
        self.outage = Outage::default();

        // Prefer the address family that has just worked. A firewall may drop the other family, and
        // its timeouts would delay the next failover.
        if self.first_family.is_some()
            && let Some(current) = self.current
        {
            self.prefer_family(AddressFamily::of(current));
        }
    }

    /// Notes that the current server has not granted the session.
    pub(crate) fn attempt_failed(&mut self, has_timed_out: bool) {
        let Some(current) = self.current else { return };
        self.outage.attempts = self.outage.attempts.saturating_add(1);
        self.outage.refusing.retain(|address| *address != current);
        self.outage.silent.retain(|address| *address != current);

        if !has_timed_out {
            self.outage.refusing.push_back(current);
            return;
        }

        self.outage.silent.push(current);
        if self.has_round_failed() {
            // After a failed round, each silent server gets the full read timeout, and two of those
            // in a row would outlast the session. So first retry the servers that refused: they may
            // have been electing a leader, and be serving by now.
            self.outage.retries.clone_from(&self.outage.refusing);
        }
    }

    /// Notes a failed attempt or a lost connection. Returns true if a pause is due, since all
    /// servers have failed. (The C client pauses at the end of its list, and skips every other
    /// server after the first round.)
    pub(crate) fn record_failure(&mut self) -> bool {
        self.failures_in_round += 1;
        let is_round_over = self.failures_in_round >= self.addresses.len();
        if is_round_over {
            self.failures_in_round = 0;
        }
        is_round_over
    }
}

/// A splitmix64 generator, good enough to spread load.
#[derive(Debug)]
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in [0, 1).
    fn unit(&mut self) -> f64 {
        // An `f64` has 53 significant bits.
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            let other = (u128::from(self.next()) * (last as u128 + 1)) >> 64;
            items.swap(last, other as usize);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(hosts: impl IntoIterator<Item = u8>) -> Vec<SocketAddr> {
        hosts.into_iter().map(|host| SocketAddr::from(([10, 0, 0, host], 2181))).collect()
    }

    fn connected(before: &[SocketAddr], to: SocketAddr, seed: u64) -> Servers {
        let mut servers = Servers::new(false, seed);
        assert_eq!(servers.update(before.to_vec()), Update::Stay);
        while servers.advance() != Some(to) {}
        servers.succeeded();
        servers
    }

    #[test]
    fn every_server_is_tried_and_a_pause_follows_each_round() {
        for count in 1..6u8 {
            let addresses = list(0..count);
            let mut servers = Servers::new(false, 1);
            servers.update(addresses.clone());
            for _ in 0..3 {
                for (number, address) in addresses.iter().enumerate() {
                    assert_eq!(servers.advance(), Some(*address));
                    assert_eq!(servers.record_failure(), number + 1 == addresses.len());
                }
            }
        }
    }

    #[test]
    fn an_empty_server_list_yields_no_server() {
        let mut servers = Servers::new(true, 1);
        assert_eq!(servers.advance(), None);
        assert!(servers.record_failure());
        servers.update(list(0..2));
        servers.advance();
        assert_eq!(servers.update(Vec::new()), Update::Move);
        assert_eq!(servers.advance(), None);
        servers.skip();
        assert_eq!(servers.peek(), None);
    }

    #[test]
    fn reordering_the_server_list_changes_nothing() {
        let mut servers = connected(&list(0..3), list([1])[0], 1);
        assert_eq!(servers.update(list([2, 1, 0, 0])), Update::Stay);
        assert_eq!(servers.advance(), Some(list([2])[0]));
    }

    #[test]
    fn shuffling_varies_the_order_and_keeps_all_servers() {
        let mut first = [0; 5];
        for seed in 0..5000 {
            let mut servers = Servers::new(true, seed);
            servers.update(list(0..5));
            let mut got: Vec<_> = (0..5).map(|_| servers.advance().unwrap()).collect();
            first[list(0..5).iter().position(|address| *address == got[0]).unwrap()] += 1;
            got.sort();
            assert_eq!(got, list(0..5));
        }
        assert!(first.iter().all(|count| (800..1200).contains(count)), "{first:?}");
    }

    /// Returns the share of clients on each server after a change of the list, for clients that
    /// were spread evenly.
    fn shares(before: &[SocketAddr], after: &[SocketAddr]) -> Vec<f64> {
        const CLIENTS: usize = 20_000;
        let mut counts = vec![0; after.len()];
        for client in 0..CLIENTS {
            let to = before[client % before.len()];
            let mut servers = connected(before, to, client as u64 * 7919);
            servers.shuffle = true;
            let at = match servers.update(after.to_vec()) {
                Update::Stay => to,
                Update::Move => servers.advance().unwrap(),
            };
            counts[after.iter().position(|address| *address == at).unwrap()] += 1;
        }
        counts.into_iter().map(|count| f64::from(count) / CLIENTS as f64).collect()
    }

    #[test]
    fn clients_rebalance_evenly_when_the_server_list_changes() {
        for (before, after) in [
            (list(0..3), list(0..5)),
            (list(0..5), list(0..3)),
            (list(0..5), list(2..5)),
            (list(0..9), list(0..1)),
            (list(0..3), list(3..6)),
            (list(0..4), list(2..6)),
            (list(0..4), list([2, 3, 9])),
            (list(0..1), list(0..9)),
        ] {
            let even = 1.0 / after.len() as f64;
            for share in shares(&before, &after) {
                assert!(
                    (share - even).abs() < even * 0.12,
                    "{before:?} -> {after:?}: {share} is not {even}"
                );
            }
        }
    }

    #[test]
    fn rebalancing_tries_each_server_once_before_round_robin_resumes() {
        let mut servers = connected(&list(0..3), list([0])[0], 3);
        assert_eq!(servers.update(list(1..5)), Update::Move);
        let mut tried: Vec<_> = (0..4).map(|_| servers.advance().unwrap()).collect();
        assert_eq!(
            {
                tried[..2].sort();
                &tried[..2]
            },
            list([3, 4]),
            "new ones first: the list has grown"
        );
        assert_eq!(&tried[2..], list([1, 2]));
        assert_eq!(servers.advance(), Some(list([1])[0]), "the ordinary round");
    }

    #[test]
    fn a_discovered_read_write_server_is_tried_first() {
        let mut servers = connected(&list(0..3), list([0])[0], 3);
        assert_eq!(servers.peek(), Some(list([1])[0]));
        servers.skip();
        servers.prefer(list([2])[0]);
        assert_eq!(servers.advance(), Some(list([2])[0]));
        assert_eq!(servers.advance(), Some(list([2])[0]));
        assert_eq!(servers.advance(), Some(list([0])[0]));
    }

    #[test]
    fn the_preferred_family_comes_first_and_a_failover_keeps_the_working_one() {
        let ipv6 = (1..4u16).map(|host| SocketAddr::from(([0xfd00, 0, 0, 0, 0, 0, 0, host], 2181)));
        let addresses: Vec<_> = ipv6.chain(list(1..4)).collect();
        for first in [AddressFamily::Ipv4, AddressFamily::Ipv6] {
            for seed in 0..30 {
                let mut servers = Servers::new(true, seed);
                servers.prefer_family(first);
                servers.update(addresses.clone());
                for attempt in 0..=seed % 6 {
                    let family = AddressFamily::of(servers.advance().unwrap());
                    assert_eq!(family == first, attempt < 3, "seed {seed}");
                }

                servers.succeeded();
                let lost = servers.current().unwrap();
                let round = [(); 6].map(|()| servers.advance().unwrap());
                let is_same_family = round.map(|address| address.is_ipv4() == lost.is_ipv4());
                assert_eq!(is_same_family, [true, true, true, false, false, false], "seed {seed}");
                assert_eq!(round[2], lost, "seed {seed}");
            }
        }
    }
}
