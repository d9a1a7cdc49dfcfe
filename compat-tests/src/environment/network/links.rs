//! Decides whether and when each packet between two members arrives. It has no clock and does no
//! I/O; `emulator` moves the packets.

use std::collections::BTreeMap;
use std::time::Duration;

use oxkeeper_testkit::Rng;

/// The properties of one direction between two members. The default is a perfect link.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    pub delay: Duration,
    /// Additional delay behind other traffic.
    pub queueing_delay: Duration,
    pub loss_percent: u8,
    pub bottleneck: Option<Bottleneck>,
    /// Larger packets are dropped without an ICMP error.
    pub mtu: Option<usize>,
    /// A firewall drops all packets of a connection that was idle for this long.
    pub idle_timeout: Option<Duration>,
}

/// Limited bandwidth behind a tail-drop queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bottleneck {
    pub megabits_per_second: u64,
    pub queue_ms: u64,
}

/// A member's index and a port.
type Endpoint = (usize, u16);

/// The header fields of a TCP packet between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Packet {
    source: Endpoint,
    destination: Endpoint,
    is_syn: bool,
    length: usize,
}

impl Packet {
    /// Returns `None` for anything but TCP over IPv4.
    pub(super) fn parse(bytes: &[u8]) -> Option<Packet> {
        const TCP: u8 = 6;
        const SYN: u8 = 2;
        let ip = bytes.first_chunk::<20>().filter(|ip| ip[0] >> 4 == 4 && ip[9] == TCP)?;
        let tcp = bytes.get(usize::from(ip[0] & 0xf) * 4..)?.first_chunk::<20>()?;
        // The third octet of an address is the server's number.
        let member = |octet: u8| usize::from(octet).checked_sub(1);
        Some(Packet {
            source: (member(ip[14])?, u16::from_be_bytes([tcp[0], tcp[1]])),
            destination: (member(ip[18])?, u16::from_be_bytes([tcp[2], tcp[3]])),
            is_syn: tcp[13] & SYN != 0,
            length: bytes.len(),
        })
    }
}

struct Direction {
    link: Link,
    /// One generator each, so that traffic elsewhere does not change which packets are lost here.
    rng: Rng,
    busy_until: Duration,
    last_arrival: Duration,
}

impl Direction {
    fn transmit(&mut self, length: usize, now: Duration) -> Option<Duration> {
        let link = self.link;
        let is_too_large = link.mtu.is_some_and(|mtu| length > mtu);
        if is_too_large || (link.loss_percent > 0 && self.rng.u8(..100) < link.loss_percent) {
            return None;
        }
        self.busy_until = self.busy_until.max(now);
        if let Some(Bottleneck { megabits_per_second, queue_ms }) = link.bottleneck {
            if self.busy_until > now + Duration::from_millis(queue_ms) {
                return None;
            }
            self.busy_until += Duration::from_nanos(length as u64 * 8000 / megabits_per_second);
        }
        // When the delay falls, packets must not overtake: TCP would take that for loss.
        self.last_arrival =
            self.last_arrival.max(self.busy_until + link.delay + link.queueing_delay);
        Some(self.last_arrival)
    }
}

/// All links of a network.
pub(super) struct Links {
    directions: BTreeMap<(usize, usize), Direction>,
    /// When each connection last had a packet, in either direction.
    last_activity: BTreeMap<[Endpoint; 2], Duration>,
}

impl Links {
    pub(super) fn new(pairs: &[(usize, usize)], seed: u64) -> Links {
        let mut rng = Rng::with_seed(seed);
        let mut direction = || Direction {
            link: Link::default(),
            rng: rng.fork(),
            busy_until: Duration::ZERO,
            last_arrival: Duration::ZERO,
        };
        let directions = pairs.iter().map(|pair| (*pair, direction())).collect();
        Links { directions, last_activity: BTreeMap::new() }
    }

    pub(super) fn update(&mut self, change: impl Fn(usize, usize, &mut Link)) {
        for (&(from, to), direction) in &mut self.directions {
            change(from, to, &mut direction.link);
        }
    }

    /// Returns when the packet arrives, or `None` if it is dropped.
    pub(super) fn transmit(&mut self, packet: Packet, now: Duration) -> Option<Duration> {
        let Packet { source, destination, is_syn, length } = packet;
        let direction = self.directions.get_mut(&(source.0, destination.0))?;
        let connection = [source.min(destination), source.max(destination)];
        let last_activity = self.last_activity.entry(connection).or_insert(now);
        let idle = now - *last_activity;
        if !is_syn && direction.link.idle_timeout.is_some_and(|timeout| idle > timeout) {
            return None;
        }
        *last_activity = now;
        direction.transmit(length, now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Bottleneck, Link, Links, Packet};

    const DATA: Packet =
        Packet { source: (0, 40_000), destination: (1, 3888), is_syn: false, length: 1250 };
    const REPLY: Packet = Packet { source: DATA.destination, destination: DATA.source, ..DATA };

    fn links(seed: u64, change: impl Fn(&mut Link)) -> Links {
        let mut links = Links::new(&[(0, 1), (1, 0)], seed);
        links.update(|_, _, link| change(link));
        links
    }

    fn arrival_ms(links: &mut Links, packet: Packet, now_ms: u64) -> Option<u128> {
        links.transmit(packet, Duration::from_millis(now_ms)).map(|time| time.as_millis())
    }

    #[test]
    fn only_complete_tcp_headers_are_parsed() {
        let mut bytes = [0; 1250];
        bytes[0] = 0x45;
        bytes[12..24].copy_from_slice(&[10, 128, 1, 2, 10, 128, 2, 2, 0x9c, 0x40, 0x0f, 0x30]);
        assert_eq!(Packet::parse(&bytes), None);
        bytes[9] = 6;
        assert_eq!(Packet::parse(&bytes), Some(DATA));
        assert!((0..40).all(|length| Packet::parse(&bytes[..length]).is_none()));
        bytes[33] = 0x12;
        assert_eq!(Packet::parse(&bytes), Some(Packet { is_syn: true, ..DATA }));
    }

    #[test]
    fn packets_stay_in_order_when_the_delay_falls() {
        let mut links = links(1, |link| link.delay = Duration::from_millis(40));
        links.update(|_, _, link| link.queueing_delay = Duration::from_secs(1));
        assert_eq!(arrival_ms(&mut links, DATA, 0), Some(1040));
        links.update(|_, _, link| link.queueing_delay = Duration::ZERO);
        assert_eq!(arrival_ms(&mut links, DATA, 10), Some(1040));
        assert_eq!(arrival_ms(&mut links, DATA, 2000), Some(2040));
    }

    #[test]
    fn a_full_queue_drops_packets_in_one_direction() {
        let bottleneck = Bottleneck { megabits_per_second: 1, queue_ms: 25 };
        let mut links = links(1, |link| link.bottleneck = Some(bottleneck));
        let arrivals = [0, 0, 0, 0, 10].map(|now_ms| arrival_ms(&mut links, DATA, now_ms));
        assert_eq!(arrivals, [Some(10), Some(20), Some(30), None, Some(40)]);
        assert_eq!(arrival_ms(&mut links, REPLY, 10), Some(20));
    }

    #[test]
    fn the_seed_determines_which_packets_are_lost() {
        let lost = |seed| {
            let mut links = links(seed, |link| link.loss_percent = 5);
            (0..10_000).filter(|ms| arrival_ms(&mut links, DATA, *ms).is_none()).collect::<Vec<_>>()
        };
        assert!((430..570).contains(&lost(1).len()));
        assert_eq!(lost(1), lost(1));
        assert_ne!(lost(1), lost(2));
    }

    #[test]
    fn packets_above_the_mtu_are_dropped() {
        let mut links = links(1, |link| link.mtu = Some(1250));
        assert_eq!(arrival_ms(&mut links, DATA, 0), Some(0));
        assert_eq!(arrival_ms(&mut links, Packet { length: 1251, ..DATA }, 0), None);
    }

    #[test]
    fn an_idle_connection_is_dropped_until_the_next_syn() {
        let mut links = links(1, |link| link.idle_timeout = Some(Duration::from_millis(100)));
        let packets = [
            (0, DATA, true),
            (100, REPLY, true),
            (200, DATA, true),
            (250, Packet { source: (0, 40_001), ..DATA }, true),
            (301, DATA, false),
            (302, REPLY, false),
            (303, Packet { is_syn: true, ..DATA }, true),
            (304, REPLY, true),
        ];
        for (now_ms, packet, arrives) in packets {
            assert_eq!(arrival_ms(&mut links, packet, now_ms).is_some(), arrives, "{now_ms} ms");
        }
    }
}
