//! The scenarios on emulated links, as data. Their names start with `wan-`.
//!
//! The `wan-` scenarios route packets between servers through an emulator on a TUN device, so they
//! need no netem. The servers use CUBIC. `OXKEEPER_SEED` determines which packets of each link are
//! lost. The links get their delay 5 s before the first fault.
//!
//! A client is on the site of its first server. Its packets bypass the emulator, so after a
//! failover to another site it sleeps instead: two round trips per connection attempt, and one per
//! write.
//!
//! | scenarios | servers and round trips | faults |
//! |---|---|---|
//! | `wan-burst-` | three voters, 30 ms; 80 ms with loss | 8 MB of writes at 2 Mbit/s or 1 % loss; 10 MB at 20 Mbit/s with a 1.5 s queue |
//! | `wan-delay-` | three voters, 30 ms | the round trip jumps by 2 s, for 2 or 20 s |
//! | `wan-firewall-` | three voters, 2 ms | connections idle for 20 s are dropped; then the leader changes |
//! | `wan-mtu-` | three voters, 2 ms | packets above 1,400 bytes from and to the leader are dropped; large writes arrive through the leader, or for 90 s through both followers |
//! | `wan-observer-` | three voters on one site, an observer at 300 ms | the leader stops |
//! | `wan-sites-` | 2+2+1 voters at 30 and 80 ms, an observer at 300 ms | 1 % loss; the leader stops or crashes; its site goes offline |
//!
//! The last two groups use quorum TLS and SASL, and their last server is the observer. In
//! `wan-burst-` and `wan-mtu-`, contenders send the large writes, and the other clients behave as
//! in the `idle` scenarios. There, a client's consecutive outages count as one, because chance
//! decides where in a burst its write lands.

use super::scenarios::Fault::{
    self, Bandwidth, Burst, Delay, IdleFirewall, Kill, Loss, MtuBlackHole, Offline, Stop, Transfer,
};
use super::scenarios::Target::{self, All, Follower, Followers, Leader, LeaderSite};
use super::scenarios::{PERMANENT, Promise, Scenario, Step, once};
use super::topology::Topology;
use crate::environment::network::Bottleneck;

const ZONES: Topology = Topology { sites: &[0, 1, 2], round_trips_ms: &[0, 2, 2], ..Topology::LAN };
const CITIES: Topology = Topology { round_trips_ms: &[0, 30, 30], ..ZONES };
const REGIONS: Topology = Topology { round_trips_ms: &[0, 80, 80], ..ZONES };
const DISTANT_OBSERVER: Topology =
    Topology { sites: &[0, 0, 0, 1], voters: 3, round_trips_ms: &[0, 300], is_secure: true };
/// 2+2+1 voters and a distant observer.
const THREE_SITES: Topology = Topology {
    sites: &[0, 0, 1, 1, 2, 3],
    voters: 5,
    round_trips_ms: &[0, 30, 80, 300],
    is_secure: true,
};

/// About what TCP carries at a round trip of 80 ms and 1 % loss.
const SLOW: Fault = Bandwidth(Bottleneck { megabits_per_second: 2, queue_ms: 100 });
const DEEP_QUEUE: Fault = Bandwidth(Bottleneck { megabits_per_second: 20, queue_ms: 1500 });
const SPIKE: Fault = Delay { round_trip_ms: 2000 };
/// Real firewalls wait for minutes. This one only has to outlast the servers' keep-alive interval.
const FIREWALL: Step = permanent(IdleFirewall { timeout_ms: 20_000 }, All, 22_000);
/// On a slow link, this takes three times `syncLimit`.
const BURST: Step = burst(400, 20_000);

const KEEPS_CLIENTS: Promise = Promise { keeps_clients: true, max_outage_ms: None };

pub(super) fn all() -> Vec<Scenario> {
    let stop = permanent(Stop, Leader, 10_000);
    let kill = permanent(Kill, Leader, 10_000);
    let offline = permanent(Offline, Leader, 15_000);
    // The followers time out one after the other, so each sees the other still following.
    let black_hole = [
        permanent(MtuBlackHole, Follower, 0),
        burst(1, 300),
        permanent(MtuBlackHole, All, 0),
        burst(1, 30_000),
    ];
    // A large write every 2 s, so that each rejoin is followed by another stall.
    let large_writes = Step { target: Followers, count: 45, ..burst(1, 2000) };
    let through_followers = [permanent(MtuBlackHole, All, 0), large_writes];
    vec![
        Scenario {
            promise: Promise::default(),
            ..scenario("mtu-black-hole-through-followers", ZONES, &through_followers)
        },
        Scenario {
            promise: Promise { keeps_clients: false, max_outage_ms: Some(60_000) },
            ..scenario("mtu-black-hole-leader", ZONES, &black_hole)
        },
        scenario("firewall-stop-leader", ZONES, &[FIREWALL, stop]),
        scenario("firewall-kill-leader", ZONES, &[FIREWALL, kill]),
        scenario("firewall-offline-leader", ZONES, &[FIREWALL, offline]),
        scenario("firewall-transfer", ZONES, &[FIREWALL, once(Transfer, Leader, 0)]),
        scenario("burst-slow-links", CITIES, &[permanent(SLOW, All, 0), BURST]),
        scenario("burst-slow-follower", CITIES, &[permanent(SLOW, Follower, 0), BURST]),
        scenario(
            "burst-through-follower",
            CITIES,
            &[permanent(SLOW, All, 0), Step { target: Follower, ..BURST }],
        ),
        scenario("burst-lossy-links", REGIONS, &[permanent(Loss { percent: 1 }, All, 0), BURST]),
        scenario("burst-deep-queue", CITIES, &[permanent(DEEP_QUEUE, All, 0), burst(500, 15_000)]),
        delay_spike("delay-all-20s", 20_000),
        delay_spike("delay-all-2s", 2000),
        scenario("sites-loss", THREE_SITES, &[permanent(Loss { percent: 1 }, All, 20_000)]),
        scenario("sites-stop-leader", THREE_SITES, &[stop]),
        scenario("sites-kill-leader", THREE_SITES, &[kill]),
        scenario(
            "sites-offline-leader-site",
            THREE_SITES,
            &[Step { target: LeaderSite, ..offline }],
        ),
        scenario("observer-stop-leader", DISTANT_OBSERVER, &[stop]),
    ]
}

fn scenario(name: &str, topology: Topology, steps: &[Step]) -> Scenario {
    Scenario {
        name: format!("wan-{name}"),
        is_one_down: false,
        fsync_ms: 0,
        steps: steps.to_vec(),
        topology,
        promise: KEEPS_CLIENTS,
    }
}

fn delay_spike(name: &str, length_ms: u64) -> Scenario {
    scenario(name, CITIES, &[Step { calm_ms: 8000, ..once(SPIKE, All, length_ms) }])
}

const fn permanent(fault: Fault, target: Target, calm_ms: u64) -> Step {
    Step { calm_ms, ..once(fault, target, PERMANENT) }
}

const fn burst(znodes: u32, calm_ms: u64) -> Step {
    permanent(Burst { znodes, bytes: 20_000 }, Leader, calm_ms)
}
