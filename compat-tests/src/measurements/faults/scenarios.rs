//! The scenarios of the fault matrix, as data; those on emulated links are in `wan`. `run` executes
//! them.
//!
//! On the LAN, three servers run with `tickTime=2000`, `syncLimit=5` and `initLimit=10`. Their data
//! is in memory, so the only disk stalls are injected ones. Server 3 is the `leader`, and server 2
//! the `follower` that faults target. Server 1, the `bystander`, is down in the `one-down`
//! scenarios. Reports identify a client by its session timeout T and the initial role of its first
//! server.
//!
//! | clients of each server | T | behaviour |
//! |---|---|---|
//! | four live clients | 4, 10, 30, 120 s | hold `LeaderLatch` locks, write every 500 ms, and fail over in the order 1, 2, 3, 1 |
//! | two dead holders | 4, 12 s | hold locks, and close their sockets just before the first fault |
//! | one contender | 120 s | waits for one lock of each live client and dead holder, and never fails over |
//!
//! The `idle` scenarios test lock safety: all clients are idle, except those with a 120 s session
//! timeout. A client with a hanging write disconnects by itself, but an idle one relies on its
//! server to close the connection.
//!
//! Some scenarios add a dead holder with T = 30 s on each server. In the `early-death` scenarios it
//! dies 25 s before the fault, because a new leader restarts the session timeouts, which costs most
//! for a session that has almost expired. In scenarios that target only the follower, it dies 15 s
//! before the fault, while the follower's lease could still cover it. In
//! `silent-holder-kill-follower-permanent`, the router drops the packets that would close the
//! sockets of the follower's holders.
//!
//! In the `fsync-` scenarios, every fsync on every server takes the time in the name. The delay
//! starts 24 such times before the fault, so that all of the servers' recent log fsyncs are slow.
//!
//! A run continues for 12 s after a single fault is repaired, or 25 s after a permanent one starts.
//! It then waits up to 40 s for all live clients to write and all dead holders' locks to be
//! released. An outage or lock wait that is still going on then is measured up to the end of the
//! run.
//!
//! ZooKeeper has no leadership transfer, so the scenario `one-down-transfers` compares 200
//! transfers with an undisturbed ZooKeeper. In `reload-follower`, ZooKeeper is restarted.

use Fault::{
    Burst, DiskStall, ElectionPort, ForgottenElectionLink, Inbound, Kill, Offline, Outbound, Pause,
    QuorumPort, Reload, Reset, Silence, Stop, Transfer,
};
use Target::{All, CurrentLeader, Follower, Leader, LeaderSite};

use super::topology::Topology;
use super::wan;
use crate::environment::network::Bottleneck;

/// The follower that no fault singles out, and that is down in some scenarios.
pub const BYSTANDER: usize = 0;
pub const FOLLOWER: usize = 1;
pub const LEADER: usize = 2;

/// The length of a fault that is never repaired.
pub const PERMANENT: u64 = u64::MAX;

/// Part of every fingerprint. Raise it when a change to `run`, `testbed` or `measures` can change
/// the values of a run.
const REVISION: u32 = 1;
const CLIENTS: &str = include_str!("../../../clients/curator/src/Faults.java");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Packets between the target and the other servers are dropped.
    Silence,
    /// All packets of the target are dropped, including those of clients.
    Offline,
    /// Packets between the target and the other servers are answered with resets.
    Reset,
    /// Packets from the other servers to the target are dropped.
    Inbound,
    /// Packets from the target to the other servers are dropped.
    Outbound,
    QuorumPort,
    ElectionPort,
    /// A firewall forgets the open election connection between the target and the bystander.
    ForgottenElectionLink,
    /// SIGSTOP.
    Pause,
    /// `fsync` and `fdatasync` do not return.
    DiskStall,
    /// SIGKILL, and a restart when the fault ends.
    Kill,
    /// SIGTERM, and a restart when the fault ends.
    Stop,
    /// `oxkeeper reload`. ZooKeeper is restarted instead.
    Reload,
    /// A leadership transfer. ZooKeeper has none, so the reference is an undisturbed ensemble.
    Transfer,
    /// The target's links to other sites lose packets, in both directions.
    Loss {
        percent: u8,
    },
    /// Each of the target's links to other sites has this bottleneck, in both directions.
    Bandwidth(Bottleneck),
    /// Queueing suddenly adds to the round trip between the target and other sites.
    Delay {
        round_trip_ms: u64,
    },
    /// A firewall between the target and other sites forgets idle connections.
    IdleFirewall {
        timeout_ms: u64,
    },
    /// Full-size packets between the target and the initial leader are dropped.
    MtuBlackHole,
    /// A client of the target creates znodes without waiting for the responses.
    Burst {
        znodes: u32,
        bytes: u32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The server that led when the scenario started.
    Leader,
    /// All servers on the site of that server.
    LeaderSite,
    CurrentLeader,
    Follower,
    /// The follower and the bystander.
    Followers,
    All,
}

/// A fault that is injected `count` times, each followed by `calm_ms` without it.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub fault: Fault,
    pub target: Target,
    pub length_ms: u64,
    pub calm_ms: u64,
    pub count: u32,
}

/// What the manual promises in a scenario, even where ZooKeeper does worse.
#[derive(Clone, Copy, Debug, Default)]
pub struct Promise {
    /// Clients with a session timeout from 30 s stay connected, unless their server fails.
    pub keeps_clients: bool,
    /// The longest write outage of the ensemble.
    pub max_outage_ms: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Scenario {
    pub name: String,
    pub is_one_down: bool,
    /// The delay of every fsync on every server.
    pub fsync_ms: u64,
    pub steps: Vec<Step>,
    pub topology: Topology,
    pub promise: Promise,
}

impl Scenario {
    /// Returns a hash of the scenario and the clients. Stored runs and reference values with
    /// another fingerprint are stale.
    pub fn fingerprint(&self) -> String {
        // A promise only affects the verdict.
        let definition = Scenario { promise: Promise::default(), ..self.clone() };
        let mut text = format!("{REVISION} {definition:?} {:?}", self.early_death_ms());
        text.extend(CLIENTS.lines().map(str::trim).filter(|line| !line.starts_with('/')));

        // FNV-1a, because the standard library's hash may change between Rust versions.
        let mut hash = 0x811c_9dc5_u32;
        for byte in text.bytes() {
            hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        }
        format!("{hash:08x}")
    }

    /// Whether most lock holders only ping. A client whose write hangs disconnects by itself, but
    /// an idle one stays as long as its server answers, so only idle ones test the lock guarantee.
    /// Behind a burst, writes hang on any server, so its scenarios are idle too.
    pub fn is_idle(&self) -> bool {
        self.name.starts_with("idle") || self.has_burst()
    }

    /// Whether the sockets of the follower's dead holders stay open, as after a host failure.
    pub fn has_silent_holders(&self) -> bool {
        self.name.starts_with("silent-holder")
    }

    /// How long before the first fault further lock holders die, whose session timeout T is 30 s.
    pub fn early_death_ms(&self) -> Option<u64> {
        let is_follower_fault = self.steps.iter().all(|step| step.target == Follower);
        if self.name.starts_with("early-death") {
            // A new leader restarts their timeouts, which costs most just before they expire.
            Some(25_000)
        } else if is_follower_fault {
            // After 2T/3 of silence, a follower's lease no longer covers the session.
            Some(15_000)
        } else {
            None
        }
    }

    pub fn has_burst(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.fault, Burst { .. }))
    }

    pub fn has_recurring_bursts(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.fault, Burst { .. }) && step.count > 1)
    }

    /// Whether this server goes down with the initial leader, so that its clients must fail over.
    pub fn takes_down(&self, server: usize) -> bool {
        self.steps.iter().any(|step| match (step.fault, step.target) {
            (Kill | Stop | Offline, Leader) => server == LEADER,
            (Kill | Stop | Offline, LeaderSite) => self.topology.is_on_leader_site(server),
            _ => false,
        })
    }

    /// Each server that runs at the start has one client with each session timeout.
    pub fn clients_per_timeout(&self) -> u64 {
        self.topology.servers() as u64 - u64::from(self.is_one_down)
    }
}

/// Scenarios with one fault, for each of these lengths in seconds. Here and in [`SEQUENCES`], the
/// bystander is down if the name starts with `one-down`.
const SINGLE: &[(&str, Fault, Target, &[u64])] = &[
    ("idle-silence-all", Silence, All, &[3, 5]),
    ("idle-silence-leader", Silence, Leader, &[PERMANENT]),
    ("idle-silence-follower", Silence, Follower, &[PERMANENT]),
    ("idle-outbound-follower", Outbound, Follower, &[15]),
    ("idle-quorum-port-leader", QuorumPort, Leader, &[15]),
    ("silence-all", Silence, All, &[1, 2, 3, 5, 15]),
    ("silence-leader", Silence, Leader, &[3, PERMANENT]),
    ("silence-follower", Silence, Follower, &[5, PERMANENT]),
    ("offline-leader", Offline, Leader, &[1, 3, 5, PERMANENT]),
    ("offline-follower", Offline, Follower, &[2, 3, 5, 15]),
    ("reset-all", Reset, All, &[1, 5]),
    ("reset-leader", Reset, Leader, &[3, PERMANENT]),
    ("reset-follower", Reset, Follower, &[1, PERMANENT]),
    ("inbound-leader", Inbound, Leader, &[3, PERMANENT]),
    ("outbound-leader", Outbound, Leader, &[5]),
    ("inbound-follower", Inbound, Follower, &[15]),
    ("outbound-follower", Outbound, Follower, &[3]),
    ("quorum-port-leader", QuorumPort, Leader, &[3, 15, PERMANENT]),
    ("election-port-all", ElectionPort, All, &[PERMANENT]),
    ("pause-leader", Pause, Leader, &[1, 3, 5, 15]),
    ("pause-follower", Pause, Follower, &[3, 15]),
    ("pause-all", Pause, All, &[3]),
    ("disk-leader", DiskStall, Leader, &[5, PERMANENT]),
    ("disk-follower", DiskStall, Follower, &[15]),
    ("disk-all", DiskStall, All, &[3, 15]),
    ("kill-leader", Kill, Leader, &[PERMANENT]),
    ("kill-follower", Kill, Follower, &[PERMANENT]),
    ("silent-holder-kill-follower", Kill, Follower, &[PERMANENT]),
    ("stop-leader", Stop, Leader, &[3]),
    ("stop-follower", Stop, Follower, &[PERMANENT]),
    ("one-down-silence-all", Silence, All, &[1, 5]),
    ("one-down-reset-all", Reset, All, &[1]),
    ("one-down-pause-leader", Pause, Leader, &[3]),
    ("one-down-pause-follower", Pause, Follower, &[3]),
    ("one-down-disk-follower", DiskStall, Follower, &[5]),
    ("one-down-kill-leader", Kill, Leader, &[3]),
];

const THREE_PAUSES: Step = recurring(Pause, CurrentLeader, 2000, 9000, 3);

const SEQUENCES: &[(&str, &[Step])] = &[
    ("early-death-pause-leader", &[once(Pause, Leader, 1500)]),
    ("early-death-kill-leader", &[once(Kill, Leader, PERMANENT)]),
    ("recurring-pause-leader-2s", &[recurring(Pause, CurrentLeader, 2000, 9000, 5)]),
    ("recurring-pause-leader-5s", &[recurring(Pause, CurrentLeader, 5000, 12_000, 4)]),
    ("recurring-silence-all-1s", &[recurring(Silence, All, 1000, 5000, 6)]),
    ("recurring-silence-follower-3s", &[recurring(Silence, Follower, 3000, 9000, 4)]),
    (
        "long-pauses-then-offline-leader",
        &[
            recurring(Pause, CurrentLeader, 8000, 12_000, 2),
            once(Offline, CurrentLeader, PERMANENT),
        ],
    ),
    (
        "silence-then-offline-leader",
        &[once(Silence, All, 5000), once(Offline, CurrentLeader, PERMANENT)],
    ),
    ("pauses-then-kill-leader", &[THREE_PAUSES, once(Kill, CurrentLeader, PERMANENT)]),
    ("pauses-then-offline-leader", &[THREE_PAUSES, once(Offline, CurrentLeader, PERMANENT)]),
    (
        "forgotten-election-link-then-pause-leader",
        &[latent(ForgottenElectionLink, Follower), once(Pause, Leader, 3000)],
    ),
    (
        "election-port-then-silence-leader",
        &[latent(ElectionPort, All), once(Silence, Leader, 1500)],
    ),
    ("one-down-transfers", &[recurring(Transfer, CurrentLeader, 0, 200, 200)]),
    ("reload-follower", &[once(Reload, Follower, 0)]),
];

/// Scenarios with one fault, in which every fsync takes this many milliseconds.
const SLOW_FSYNCS: &[(u64, &str, Step)] = &[
    (400, "pause-leader-1s", once(Pause, Leader, 1000)),
    (400, "pause-leader-3s", once(Pause, Leader, 3000)),
    (100, "kill-leader", once(Kill, Leader, PERMANENT)),
    (450, "kill-leader", once(Kill, Leader, PERMANENT)),
    (500, "offline-leader", once(Offline, Leader, PERMANENT)),
];

/// Returns all scenarios. The long ones come first, so that concurrent jobs finish together.
pub fn all() -> Vec<Scenario> {
    let mut all = wan::all();
    for &(name, steps) in SEQUENCES {
        all.push(lan(name, steps));
    }
    for &(fsync_ms, name, step) in SLOW_FSYNCS {
        all.push(Scenario { fsync_ms, ..lan(&format!("fsync-{fsync_ms}ms-{name}"), &[step]) });
    }
    for &(name, fault, target, lengths) in SINGLE {
        for &seconds in lengths {
            let length = if seconds == PERMANENT { "permanent" } else { &format!("{seconds}s") };
            let step = once(fault, target, seconds.saturating_mul(1000));
            all.push(lan(&format!("{name}-{length}"), &[step]));
        }
    }
    all
}

fn lan(name: &str, steps: &[Step]) -> Scenario {
    Scenario {
        name: name.to_owned(),
        is_one_down: name.starts_with("one-down"),
        fsync_ms: 0,
        steps: steps.to_vec(),
        topology: Topology::LAN,
        promise: Promise::default(),
    }
}

/// The calm outlasts `syncLimit`, after which ZooKeeper reacts to most faults.
pub(super) const fn once(fault: Fault, target: Target, length_ms: u64) -> Step {
    let calm_ms = if length_ms == PERMANENT { 25_000 } else { 12_000 };
    Step { fault, target, length_ms, calm_ms, count: 1 }
}

/// A permanent fault that does no harm until the next one.
const fn latent(fault: Fault, target: Target) -> Step {
    Step { calm_ms: 3000, ..once(fault, target, PERMANENT) }
}

const fn recurring(
    fault: Fault,
    target: Target,
    length_ms: u64,
    period_ms: u64,
    count: u32,
) -> Step {
    Step { fault, target, length_ms, calm_ms: period_ms - length_ms, count }
}
