//! The tables of workloads and their expected results. `compare`, `compare_ensembles` and
//! `compare_tls` run them.

/// A measured quantity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    PerSecond,
    P50Us,
    P99Us,
    P999Us,
    ServerCpuUs,
    GeneratorCpuUs,
    /// Share of all processors' time used by other programs than server and generator.
    OthersCpuPercent,
    /// Share of the load's time during which the machine was paused, see `machine_pauses`.
    MachinePausedPercent,
    Milliseconds,
    Megabytes,
    ZnodeBytes,
    P99Growth,
    /// Compares with a server that has nothing else to do, on the same busy machine.
    P99OfBystander,
    Retries,
    ConnectionBytes,
    Disconnected,
    BeforeEventMs,
    Elections,
    ServerCpuMs,
    AddedMegabytes,
    LongestWaitMs,
    LongestHoldMs,
    SlowestReadMs,
    SlowestWriteMs,
    SnapshotFsyncs,
    SnapshotMegabytes,
    /// The reload pause of the same server before its log was filled.
    EmptyLogMs,
    /// The reload pause, divided by [`Metric::EmptyLogMs`].
    OfEmptyLog,
    /// Written to the block device for one operation, by all members together.
    DeviceKilobytes,
}

impl Metric {
    pub fn title(self) -> &'static str {
        match self {
            Self::PerSecond => "ops/s",
            Self::P50Us => "p50 us",
            Self::P99Us => "p99 us",
            Self::P999Us => "p99.9 us",
            Self::ServerCpuUs => "server CPU us/op",
            Self::GeneratorCpuUs => "generator CPU us/op",
            Self::OthersCpuPercent => "other CPU %",
            Self::MachinePausedPercent => "machine paused %",
            Self::Milliseconds => "ms",
            Self::Megabytes => "memory MB",
            Self::ZnodeBytes => "bytes/znode beside name and data",
            Self::P99Growth => "p99 during / before",
            Self::P99OfBystander => "p99 / of an uninvolved server",
            Self::EmptyLogMs => "ms with an empty log",
            Self::OfEmptyLog => "times the pause with an empty log",
            Self::DeviceKilobytes => "device kB/op",
            Self::Retries => "retries",
            Self::ConnectionBytes => "bytes/connection",
            Self::Disconnected => "sessions disconnected",
            Self::BeforeEventMs => "ms before the event",
            Self::Elections => "elections",
            Self::ServerCpuMs => "server CPU ms",
            Self::AddedMegabytes => "memory added MB",
            Self::LongestWaitMs => "longest wait ms",
            Self::LongestHoldMs => "longest hold ms",
            Self::SlowestReadMs => "slowest read ms",
            Self::SlowestWriteMs => "slowest write ms",
            Self::SnapshotFsyncs => "snapshot fsyncs",
            Self::SnapshotMegabytes => "snapshot MB",
        }
    }
}

/// An expected result of our server.
#[derive(Clone, Copy, Debug)]
pub enum Bound {
    AtLeastTimesJava(f64),
    AtMostTimesJava(f64),
    AtLeastTimesEcho(f64),
    AtMostTimesEcho(f64),
    AtLeastTimesPlaintext(f64),
    AtMost(f64),
    /// At most `limit` on a machine where the echo server takes `echo`, scaled by its result here.
    AtMostOnEchoScale {
        limit: f64,
        echo: f64,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct Expectation {
    pub metric: Metric,
    pub bound: Bound,
}

/// The requests of a load.
#[derive(Clone, Copy, Debug)]
pub enum Requests {
    GetData,
    Exists,
    /// setData with this number of bytes.
    SetData(usize),
    Mixed,
    Multi10,
    GetChildren10k,
    Create,
}

#[derive(Clone, Copy, Debug)]
pub enum Work {
    Closed {
        requests: Requests,
        sessions: usize,
        outstanding: usize,
    },
    Open {
        requests: Requests,
        sessions: usize,
        per_second: f64,
    },
    FanOut {
        watchers: usize,
    },
    Storm {
        sessions: usize,
    },
    Fill {
        znodes: u64,
    },
    StartFull {
        znodes: u64,
        transactions: u64,
    },
    StartEmpty,
    Hostile {
        sockets: usize,
    },
    EnsembleWork(EnsembleWork),
    /// Opens sessions over TLS all at once while plain clients read.
    Reconnect {
        sessions: usize,
    },
    /// Measures the memory of idle sessions.
    Idle {
        sessions: usize,
    },
}

/// A workload of an ensemble of three.
#[derive(Clone, Copy, Debug)]
pub enum EnsembleWork {
    Load {
        requests: Requests,
        sessions: usize,
        outstanding: usize,
        through: Role,
    },
    Memory {
        znodes: u64,
    },
    /// Kills the leader and measures the time to the next acknowledged write.
    Failover {
        znodes: u64,
    },
    /// Kills the leader every ten seconds during writes at a fixed rate.
    RepeatedFailover,
    /// Lets members write snapshots during writes at a fixed rate.
    Snapshots {
        znodes: u64,
    },
    /// Adds an empty member during writes at a fixed rate.
    Join {
        znodes: u64,
    },
}

impl EnsembleWork {
    /// Number of znodes at the start.
    pub fn znodes(self) -> u64 {
        match self {
            Self::Load { .. } | Self::RepeatedFailover => 0,
            Self::Memory { znodes }
            | Self::Failover { znodes }
            | Self::Snapshots { znodes }
            | Self::Join { znodes } => znodes,
        }
    }
}

/// The member that a load uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
}

impl Work {
    /// Whether the workload runs on the servers that all workloads share. The others start their
    /// own.
    pub fn shares_server(self) -> bool {
        matches!(
            self,
            Self::Closed { .. } | Self::Open { .. } | Self::FanOut { .. } | Self::Storm { .. }
        )
    }

    /// Whether the workload takes many seconds regardless of the requested duration.
    pub fn is_heavy(self) -> bool {
        match self {
            Self::EnsembleWork(trio) => {
                !matches!(trio, EnsembleWork::Load { .. } | EnsembleWork::Failover { znodes: 0 })
            }
            work => !matches!(work, Self::Closed { .. } | Self::Open { .. } | Self::StartEmpty),
        }
    }

    /// Whether the echo server can take part. It has no tree to fill or recover, and no peers,
    /// which matters only for writes.
    pub fn supports_echo(self) -> bool {
        match self {
            Self::EnsembleWork(trio) => {
                matches!(trio, EnsembleWork::Load { requests: Requests::GetData, .. })
            }
            work => work.shares_server(),
        }
    }

    /// Whether the workload runs only if it is named.
    pub fn is_optional(self) -> bool {
        matches!(self, Self::EnsembleWork(trio) if trio.znodes() > 1_000_000)
    }
}

pub struct Workload {
    pub key: &'static str,
    pub title: &'static str,
    pub work: Work,
    pub expected: &'static str,
    pub main_metric: Metric,
    pub expectations: &'static [Expectation],
}

const fn expect(metric: Metric, bound: Bound) -> Expectation {
    Expectation { metric, bound }
}

use Bound::{AtLeastTimesEcho, AtLeastTimesJava, AtMost, AtMostOnEchoScale, AtMostTimesJava};
use Metric::{
    ConnectionBytes, Megabytes, Milliseconds, P50Us, P99Growth, P99OfBystander, P99Us, P999Us,
    PerSecond, ServerCpuUs, ZnodeBytes,
};

/// No latency may be worse than Java's. Differences below 10 % are noise.
const NO_WORSE: Expectation = expect(P99Us, AtMostTimesJava(1.1));

/// Every row of the report, in its order.
pub const WORKLOADS: &[Workload] = &[
    Workload {
        key: "get-16x16",
        title: "getData 100 B, 16 sessions x 16 outstanding",
        work: Work::Closed { requests: Requests::GetData, sessions: 16, outstanding: 16 },
        expected: ">= 8 x Java, CPU <= 1/8, >= 70 % of echo",
        main_metric: PerSecond,
        expectations: &[
            expect(PerSecond, AtLeastTimesJava(8.0)),
            expect(ServerCpuUs, AtMostTimesJava(1.0 / 8.0)),
            expect(PerSecond, AtLeastTimesEcho(0.7)),
            NO_WORSE,
        ],
    },
    Workload {
        key: "get-200x1",
        title: "getData 100 B, 200 sessions x 1 outstanding",
        work: Work::Closed { requests: Requests::GetData, sessions: 200, outstanding: 1 },
        expected: ">= 2.2 x Java, >= 80 % of echo",
        main_metric: PerSecond,
        expectations: &[
            expect(PerSecond, AtLeastTimesJava(2.2)),
            expect(PerSecond, AtLeastTimesEcho(0.8)),
            NO_WORSE,
        ],
    },
    Workload {
        key: "exists-16x16",
        title: "exists, 16 x 16",
        work: Work::Closed { requests: Requests::Exists, sessions: 16, outstanding: 16 },
        expected: "no latency worse",
        main_metric: PerSecond,
        expectations: &[NO_WORSE],
    },
    Workload {
        key: "set-16x16",
        title: "setData 100 B, fsync on, 16 x 16",
        work: Work::Closed { requests: Requests::SetData(100), sessions: 16, outstanding: 16 },
        expected: ">= 3.5 x Java, >= 65 % of echo",
        main_metric: PerSecond,
        expectations: &[
            expect(PerSecond, AtLeastTimesJava(3.5)),
            expect(PerSecond, AtLeastTimesEcho(0.65)),
            NO_WORSE,
        ],
    },
    Workload {
        key: "set1k-16x16",
        title: "setData 1 KB, 16 x 16",
        work: Work::Closed { requests: Requests::SetData(1024), sessions: 16, outstanding: 16 },
        expected: ">= 2.3 x Java",
        main_metric: PerSecond,
        expectations: &[expect(PerSecond, AtLeastTimesJava(2.3)), NO_WORSE],
    },
    Workload {
        key: "set-200x1",
        title: "setData 100 B, 200 x 1",
        work: Work::Closed { requests: Requests::SetData(100), sessions: 200, outstanding: 1 },
        expected: ">= 2.3 x Java",
        main_metric: PerSecond,
        expectations: &[expect(PerSecond, AtLeastTimesJava(2.3)), NO_WORSE],
    },
    Workload {
        key: "get-1x1",
        title: "getData, one outstanding",
        work: Work::Closed { requests: Requests::GetData, sessions: 1, outstanding: 1 },
        expected: "p50 <= 90 us where echo takes 70",
        main_metric: P50Us,
        expectations: &[expect(P50Us, AtMostOnEchoScale { limit: 90.0, echo: 70.0 }), NO_WORSE],
    },
    Workload {
        key: "set-1x1",
        title: "setData 100 B, one outstanding",
        work: Work::Closed { requests: Requests::SetData(100), sessions: 1, outstanding: 1 },
        expected: "p50 <= 165 us where echo takes 115",
        main_metric: P50Us,
        expectations: &[expect(P50Us, AtMostOnEchoScale { limit: 165.0, echo: 115.0 }), NO_WORSE],
    },
    Workload {
        key: "mixed-16x16",
        title: "80 % getData, 20 % setData, 16 x 16",
        work: Work::Closed { requests: Requests::Mixed, sessions: 16, outstanding: 16 },
        expected: "no latency worse",
        main_metric: PerSecond,
        expectations: &[NO_WORSE],
    },
    Workload {
        key: "get-open",
        title: "getData at a fixed 20 k/s (open loop), 16 sessions",
        work: Work::Open { requests: Requests::GetData, sessions: 16, per_second: 20_000.0 },
        expected: "no latency worse",
        main_metric: P99Us,
        expectations: &[NO_WORSE],
    },
    Workload {
        key: "set-open",
        title: "setData at a fixed 10 k/s (open loop), 16 sessions",
        work: Work::Open { requests: Requests::SetData(100), sessions: 16, per_second: 10_000.0 },
        expected: "no latency worse",
        main_metric: P99Us,
        expectations: &[NO_WORSE],
    },
    Workload {
        key: "multi10",
        title: "multi of 10 setData 100 B, 16 x 16 (multis)",
        work: Work::Closed { requests: Requests::Multi10, sessions: 16, outstanding: 16 },
        expected: ">= 5 x Java, >= 45 % of echo",
        main_metric: PerSecond,
        expectations: &[
            expect(PerSecond, AtLeastTimesJava(5.0)),
            expect(PerSecond, AtLeastTimesEcho(0.45)),
            NO_WORSE,
        ],
    },
    Workload {
        key: "children10k",
        title: "getChildren of 10,000 names, 16 x 1",
        work: Work::Closed { requests: Requests::GetChildren10k, sessions: 16, outstanding: 1 },
        expected: ">= 7 x Java",
        main_metric: PerSecond,
        expectations: &[expect(PerSecond, AtLeastTimesJava(7.0)), NO_WORSE],
    },
    Workload {
        key: "create-16x16",
        title: "create 100 B, 16 x 16",
        work: Work::Closed { requests: Requests::Create, sessions: 16, outstanding: 16 },
        expected: "no latency worse, >= 45 % of echo",
        main_metric: PerSecond,
        expectations: &[expect(PerSecond, AtLeastTimesEcho(0.45)), NO_WORSE],
    },
    Workload {
        key: "fan-out",
        title: "notify 10,000 watchers of one node",
        work: Work::FanOut { watchers: 10_000 },
        expected: "<= 100 ms",
        main_metric: Milliseconds,
        expectations: &[expect(Milliseconds, AtMost(100.0))],
    },
    Workload {
        key: "storm",
        title: "storm of 5,000 sessions from 200 addresses, default settings",
        work: Work::Storm { sessions: 5_000 },
        expected: "< 0.5 s",
        main_metric: Milliseconds,
        expectations: &[expect(Milliseconds, AtMost(500.0))],
    },
    Workload {
        key: "fill",
        title: "filling 1,000,000 znodes of 100 B (create, 16 x 16)",
        work: Work::Fill { znodes: 1_000_000 },
        expected: "<= 260 MB, <= 120 B a znode beside name and data, p99.9 <= 10 ms",
        main_metric: Megabytes,
        expectations: &[
            expect(Megabytes, AtMost(260.0)),
            expect(ZnodeBytes, AtMost(120.0)),
            expect(P999Us, AtMost(10_000.0)),
        ],
    },
    Workload {
        key: "start-full",
        title: "start to the first write: 1,000,000 znodes after kill -9, snapshot + 124,000 \
                transactions",
        work: Work::StartFull { znodes: 1_000_000, transactions: 124_000 },
        expected: "<= 0.3 s, CPU <= 0.5 us for a znode",
        main_metric: Milliseconds,
        expectations: &[expect(Milliseconds, AtMost(300.0)), expect(ServerCpuUs, AtMost(0.5))],
    },
    Workload {
        key: "start-empty",
        title: "start, empty, to the first write",
        work: Work::StartEmpty,
        expected: "<= 30 ms",
        main_metric: Milliseconds,
        expectations: &[expect(Milliseconds, AtMost(30.0))],
    },
    Workload {
        key: "hostile",
        title: "10,000 sockets from 200 addresses announce 1 MiB frames; 4 clients x 1 getData \
                beside them",
        work: Work::Hostile { sockets: 10_000 },
        expected: "memory grows <= 200 MB, p99 does not double",
        main_metric: Megabytes,
        expectations: &[expect(Megabytes, AtMost(200.0)), expect(P99Growth, AtMost(2.0))],
    },
];

const fn through(
    requests: Requests,
    sessions: usize,
    outstanding: usize,
    through: Role,
) -> EnsembleWork {
    EnsembleWork::Load { requests, sessions, outstanding, through }
}

/// At least ten times better than Java.
const TENTH: Expectation = expect(P999Us, AtMostTimesJava(0.1));
const SET_16: &[Expectation] = &[expect(PerSecond, AtLeastTimesJava(5.0)), TENTH];
const GET_16: &[Expectation] = &[expect(PerSecond, AtLeastTimesJava(10.0)), NO_WORSE];
const GET_200: &[Expectation] = &[expect(PerSecond, AtLeastTimesJava(5.0)), NO_WORSE];
/// 350 us where Java takes 720 to 890.
const SET_1: &[Expectation] = &[expect(P50Us, AtMostTimesJava(350.0 / 800.0)), NO_WORSE];
const FAILOVER: &[Expectation] = &[expect(Milliseconds, AtMost(250.0))];
const MILLION: u64 = 1_000_000;

/// Every row of the report on ensembles, in its order.
pub const ENSEMBLES: &[Workload] = &[
    Workload {
        key: "set-16x16-leader",
        title: "setData 100 B, fsync on, 16 x 16, through the leader",
        work: Work::EnsembleWork(through(Requests::SetData(100), 16, 16, Role::Leader)),
        main_metric: PerSecond,
        expected: ">= 5 x, p99.9 <= 1/10",
        expectations: SET_16,
    },
    Workload {
        key: "set-16x16-follower",
        title: "the same through a follower",
        work: Work::EnsembleWork(through(Requests::SetData(100), 16, 16, Role::Follower)),
        main_metric: PerSecond,
        expected: ">= 5 x, p99.9 <= 1/10",
        expectations: SET_16,
    },
    Workload {
        key: "get-16x16-leader",
        title: "getData 100 B, 16 x 16, through the leader",
        work: Work::EnsembleWork(through(Requests::GetData, 16, 16, Role::Leader)),
        main_metric: PerSecond,
        expected: ">= 10 x",
        expectations: GET_16,
    },
    Workload {
        key: "get-16x16-follower",
        title: "the same through a follower",
        work: Work::EnsembleWork(through(Requests::GetData, 16, 16, Role::Follower)),
        main_metric: PerSecond,
        expected: ">= 10 x",
        expectations: GET_16,
    },
    Workload {
        key: "get-200x1-leader",
        title: "getData 100 B, 200 x 1, through the leader",
        work: Work::EnsembleWork(through(Requests::GetData, 200, 1, Role::Leader)),
        main_metric: PerSecond,
        expected: ">= 5 x",
        expectations: GET_200,
    },
    Workload {
        key: "get-200x1-follower",
        title: "the same through a follower",
        work: Work::EnsembleWork(through(Requests::GetData, 200, 1, Role::Follower)),
        main_metric: PerSecond,
        expected: ">= 5 x",
        expectations: GET_200,
    },
    Workload {
        key: "set-1x1-leader",
        title: "setData 100 B, one outstanding, through the leader",
        work: Work::EnsembleWork(through(Requests::SetData(100), 1, 1, Role::Leader)),
        main_metric: P50Us,
        expected: "p50 <= 350 us on the same scale",
        expectations: SET_1,
    },
    Workload {
        key: "set-1x1-follower",
        title: "the same through a follower",
        work: Work::EnsembleWork(through(Requests::SetData(100), 1, 1, Role::Follower)),
        main_metric: P50Us,
        expected: "p50 <= 350 us on the same scale",
        expectations: SET_1,
    },
    Workload {
        key: "memory",
        title: "memory of the three after these loads",
        work: Work::EnsembleWork(EnsembleWork::Memory { znodes: 0 }),
        main_metric: Megabytes,
        expected: "<= 60 MB",
        expectations: &[expect(Megabytes, AtMost(60.0))],
    },
    Workload {
        key: "failover",
        title: "leader killed with -9: to the next acknowledged write",
        work: Work::EnsembleWork(EnsembleWork::Failover { znodes: 0 }),
        main_metric: Milliseconds,
        expected: "<= 250 ms",
        expectations: FAILOVER,
    },
    Workload {
        key: "failover-again",
        title: "400 writes a second while the leader is killed every 10 s: p99.9",
        work: Work::EnsembleWork(EnsembleWork::RepeatedFailover),
        main_metric: P999Us,
        expected: "<= 1/10",
        expectations: &[TENTH],
    },
    Workload {
        key: "memory-1m",
        title: "memory of the three with 1,000,000 znodes",
        work: Work::EnsembleWork(EnsembleWork::Memory { znodes: MILLION }),
        main_metric: Megabytes,
        expected: "no more than Java's third",
        expectations: &[expect(Megabytes, AtMostTimesJava(1.0 / 3.0))],
    },
    Workload {
        key: "join-1m",
        title: "250 writes a second while an empty member comes in with 1,000,000 znodes: p99.9",
        work: Work::EnsembleWork(EnsembleWork::Join { znodes: MILLION }),
        main_metric: P999Us,
        expected: "<= 1/10",
        expectations: &[TENTH],
    },
    Workload {
        key: "snapshots-1m",
        title: "2,000 writes a second while snapshots of 1,000,000 znodes are written: p99.9",
        work: Work::EnsembleWork(EnsembleWork::Snapshots { znodes: MILLION }),
        main_metric: P999Us,
        expected: "<= 1/10",
        expectations: &[TENTH],
    },
    Workload {
        key: "failover-1m",
        title: "leader killed with -9: to the next acknowledged write, 1,000,000 znodes",
        work: Work::EnsembleWork(EnsembleWork::Failover { znodes: MILLION }),
        main_metric: Milliseconds,
        expected: "no slower than with a small tree",
        expectations: FAILOVER,
    },
    Workload {
        key: "failover-5m",
        title: "the same with 5,000,000 znodes",
        work: Work::EnsembleWork(EnsembleWork::Failover { znodes: 5 * MILLION }),
        main_metric: Milliseconds,
        expected: "no slower than with a small tree",
        expectations: FAILOVER,
    },
];

/// Every row of the report on TLS, in its order.
pub const OVER_TLS: &[Workload] = &[
    Workload {
        key: "get-16x16",
        title: "getData 100 B over TLS, 16 x 16",
        work: Work::Closed { requests: Requests::GetData, sessions: 16, outstanding: 16 },
        main_metric: PerSecond,
        expected: ">= 10 x Java, >= 60 % of our plain port",
        expectations: &[
            expect(PerSecond, AtLeastTimesJava(10.0)),
            expect(PerSecond, Bound::AtLeastTimesPlaintext(0.6)),
        ],
    },
    Workload {
        key: "get-200x1",
        title: "getData 100 B over TLS, 200 x 1",
        work: Work::Closed { requests: Requests::GetData, sessions: 200, outstanding: 1 },
        main_metric: PerSecond,
        expected: ">= 2.5 x Java",
        expectations: &[expect(PerSecond, AtLeastTimesJava(2.5))],
    },
    Workload {
        key: "set-16x16",
        title: "setData 100 B over TLS, fsync on, 16 x 16",
        work: Work::Closed { requests: Requests::SetData(100), sessions: 16, outstanding: 16 },
        main_metric: PerSecond,
        expected: ">= 4 x Java",
        expectations: &[expect(PerSecond, AtLeastTimesJava(4.0))],
    },
    Workload {
        key: "reconnect",
        title: "10,000 clients reconnect over TLS while plain clients read 5,000 times a second",
        work: Work::Reconnect { sessions: 10_000 },
        main_metric: Milliseconds,
        expected: "<= 1/3 of Java's time, p99 of the reads <= 2 times that of an uninvolved \
                   server on the same busy machine",
        expectations: &[
            expect(Milliseconds, AtMostTimesJava(1.0 / 3.0)),
            expect(P99OfBystander, AtMost(2.0)),
        ],
    },
    Workload {
        key: "idle",
        title: "memory of 10,000 idle sessions over TLS",
        work: Work::Idle { sessions: 10_000 },
        main_metric: ConnectionBytes,
        expected: "<= 10 KB each",
        expectations: &[expect(ConnectionBytes, AtMost(10_240.0))],
    },
];

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn workloads_have_unique_keys_and_expectations() {
        for table in [WORKLOADS, ENSEMBLES, OVER_TLS] {
            let keys: BTreeSet<_> = table.iter().map(|workload| workload.key).collect();
            assert_eq!(keys.len(), table.len());
            assert!(table.iter().all(|workload| !workload.expectations.is_empty()));
        }
        assert!(WORKLOADS.iter().all(|workload| !matches!(workload.work, Work::EnsembleWork(_))));
        assert!(ENSEMBLES.iter().all(|workload| matches!(workload.work, Work::EnsembleWork(_))));
    }
}
