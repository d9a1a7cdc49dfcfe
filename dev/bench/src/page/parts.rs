//! The measurements of the performance page. `docs/reference/benchmarks.md` states their method,
//! and must change with them.

use super::{ECHO, ETCD, ROUNDS, Recorder};
use crate::compare::{self, MEGABYTE};
use crate::elections::{self, Event};
use crate::etcd::{self, Etcd};
use crate::pool::Pace;
use crate::report::Sample;
use crate::server::{Server, ServerKind};
use crate::shapes::deployment::Deployment;
use crate::workload::{Metric, Requests};
use crate::{compare_ensembles, slow_disk};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

type Part = fn(&Run<'_>, &mut Recorder) -> io::Result<()>;

/// Failover is last, because its rounds are what a slow machine can best do without.
pub(super) const PARTS: [(&str, Part); 5] = [
    ("standalone", |run, recorder| loads(run, recorder, 1, &[STANDALONE_READS, STANDALONE_WRITES])),
    ("ensemble", |run, recorder| {
        loads(run, recorder, 3, &[ENSEMBLE_READS, ENSEMBLE_WRITES, PACED_READS, PACED_WRITES])
    }),
    ("memory", memory),
    ("slow-disk", recovery),
    ("failover", failover),
];

const WARM_UP_PER_JVM: Duration = Duration::from_secs(30);
/// The warm-up of servers without a JIT compiler, for each load.
const WARM_UP_PER_LOAD: Duration = Duration::from_secs(1);
const WARM_UP_BEFORE_FAILOVER: Duration = Duration::from_secs(10);

pub struct Load {
    pub title: &'static str,
    requests: Requests,
    sessions: usize,
    pace: Pace,
}

const PIPELINED: Pace = Pace::Closed { outstanding: 16 };
pub const STANDALONE_READS: Load = Load {
    title: "Standalone, pipelined reads",
    requests: Requests::GetData,
    sessions: 16,
    pace: PIPELINED,
};
pub const STANDALONE_WRITES: Load = Load {
    title: "Standalone, pipelined writes",
    requests: Requests::SetData(100),
    ..STANDALONE_READS
};
pub const ENSEMBLE_READS: Load = Load {
    title: "Ensemble, synchronous reads",
    sessions: 200,
    pace: Pace::Closed { outstanding: 1 },
    ..STANDALONE_READS
};
pub const ENSEMBLE_WRITES: Load = Load { title: "Ensemble, pipelined writes", ..STANDALONE_WRITES };
pub const PACED_READS: Load =
    Load { title: "5,000 reads/s", pace: Pace::Open { per_second: 5000.0 }, ..STANDALONE_READS };
pub const PACED_WRITES: Load =
    Load { title: "1,000 writes/s", pace: Pace::Open { per_second: 1000.0 }, ..STANDALONE_WRITES };

/// Titles, with the number of znodes.
pub const TREE_SIZES: [(&str, u64); 2] = [("Empty server", 0), ("1,000,000 znodes", 1_000_000)];
/// Titles, with the megabytes that the server lacks and whether the leader is killed.
pub const RECOVERIES: [(&str, usize, bool); 2] =
    [("Rejoin, 300 MB behind", 300, false), ("Restore quorum, 500 MB behind", 500, true)];
pub const FAILOVERS: [(&str, Event); 2] =
    [("Leader crashes (SIGKILL)", Event::Kill), ("Leader hangs (SIGSTOP)", Event::Hang)];

/// The settings of a run.
pub struct Run<'a> {
    pub servers: [(&'static str, ServerKind); 2],
    pub echo: ServerKind,
    pub etcd: etcd::Binaries,
    pub directory: &'a Path,
    /// The minimum length of a sample of a load.
    pub duration: Duration,
    /// Divides warm-ups and data sizes in a trial run.
    pub divisor: u32,
    /// After this time, only first rounds begin.
    pub repeat_until: Instant,
}

impl Run<'_> {
    fn rounds(&self) -> impl Iterator<Item = usize> {
        (0..ROUNDS).take_while(|round| *round == 0 || Instant::now() < self.repeat_until)
    }
}

enum Target {
    Deployment(Box<Deployment>),
    Etcd(Etcd),
}

impl Target {
    /// Returns `None` for a load in which these servers do not take part.
    fn measure(
        &mut self,
        load: &Load,
        members: usize,
        duration: Duration,
    ) -> Option<io::Result<Sample>> {
        let Load { requests, sessions, pace, .. } = *load;
        // The echo server does not replicate, so it is no ceiling for the writes of an ensemble.
        let supports_echo = members == 1 || load.title == ENSEMBLE_READS.title;
        match (self, pace) {
            (Self::Etcd(etcd), Pace::Closed { outstanding }) => {
                Some(etcd.measure(requests, sessions, outstanding, duration))
            }
            (Self::Deployment(deployment), _) if supports_echo || !deployment.kind.is_echo() => {
                Some(deployment.addresses().and_then(|addresses| {
                    let cpu = || deployment.cpu();
                    compare::measure_load(addresses[0], &cpu, requests, sessions, pace, duration)
                }))
            }
            _ => None,
        }
    }
}

/// Starts all servers, warms them up with the measured loads, and then loads one at a time.
fn loads(run: &Run<'_>, recorder: &mut Recorder, members: usize, loads: &[Load]) -> io::Result<()> {
    let mut targets = Vec::new();
    for (name, kind) in &run.servers {
        let deployment = Deployment::start(kind, members, run.directory)?;
        compare::populate(deployment.addresses()?[0])?;
        targets.push((*name, Target::Deployment(deployment.into())));
    }
    targets
        .push((ECHO, Target::Deployment(Deployment::start(&run.echo, 1, run.directory)?.into())));
    if members > 1 {
        targets.push((ETCD, Target::Etcd(Etcd::start(&run.etcd, run.directory, members)?)));
    }
    for (name, target) in &mut targets {
        eprintln!("warming up {name}");
        // A new kind of request makes the JVM discard compiled code, so it sees each load twice.
        let (steps, step) = match target {
            Target::Deployment(deployment) if deployment.kind.is_java() => {
                let steps = 2 * loads.len();
                (steps, WARM_UP_PER_JVM * members as u32 / steps as u32)
            }
            _ => (loads.len(), WARM_UP_PER_LOAD),
        };
        for load in loads.iter().cycle().take(steps) {
            // A cold server may fall behind. A lasting fault also fails the samples.
            if let Some(Err(error)) = target.measure(load, members, step / run.divisor) {
                eprintln!("warm-up of {name}, {}: {error}", load.title);
            }
        }
    }
    for _ in run.rounds() {
        targets.rotate_left(1);
        for load in loads {
            for (name, target) in &mut targets {
                // No server should wait for the write-back of another one's files.
                rustix::fs::sync();
                if let Some(sample) = target.measure(load, members, run.duration) {
                    recorder.record(load.title, name, sample)?;
                }
            }
        }
    }
    Ok(())
}

fn memory(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let measure = |kind: &ServerKind, znodes: u64| {
        // A JVM grows into whatever heap it may use, so it gets a small one.
        let server = Server::start(&kind.with_heap("768m"), run.directory)?;
        if znodes > 0 {
            compare_ensembles::fill(server.address, znodes / u64::from(run.divisor))?;
        }
        Ok(vec![(Metric::Megabytes, server.memory().0 as f64 / MEGABYTE)])
    };
    for (title, znodes) in TREE_SIZES {
        for (name, kind) in &run.servers {
            recorder.record(title, name, measure(kind, znodes))?;
        }
    }
    Ok(())
}

fn recovery(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    for (title, megabytes, kills_leader) in RECOVERIES {
        for (name, kind) in &run.servers {
            let megabytes = megabytes / run.divisor as usize;
            let sample = slow_disk::sample(kind, megabytes, kills_leader, run.directory);
            recorder.record(title, name, sample)?;
        }
    }
    Ok(())
}

fn failover(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let warm_up = WARM_UP_BEFORE_FAILOVER / run.divisor;
    for _ in run.rounds() {
        for (title, event) in FAILOVERS {
            for (name, kind) in &run.servers {
                rustix::fs::sync();
                let sample = elections::sample(kind, event, warm_up, run.directory);
                recorder.record(title, name, sample)?;
            }
        }
    }
    Ok(())
}
