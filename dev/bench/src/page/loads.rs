//! The published loads, which run on several kinds of server in alternating rounds.

use super::Recorder;
use super::parts::Run;
use crate::endpoint::Endpoint;
use crate::pool::Pace;
use crate::report::Sample;
use crate::shapes::deployment::Deployment;
use crate::small_requests::{self, Requests};
use crate::{server, shapes};
use oxkeeper_tls::Context;
use std::io;
use std::sync::Arc;
use std::time::Duration;

const SAMPLE_DURATION: Duration = Duration::from_secs(2);
/// The warm-up of servers without a JIT compiler, for each load.
const WARM_UP_PER_LOAD: Duration = Duration::from_millis(300);

const GET: Requests = Requests::GetData;
const SET: Requests = Requests::SetData;
const PIPELINED: Pace = Pace::Closed { outstanding: 16 };
const SYNCHRONOUS: Pace = Pace::Closed { outstanding: 1 };

pub(super) const READS: Load = small("Pipelined reads", GET, 16, PIPELINED);
pub(super) const WRITES: Load = small("Pipelined writes", SET, 16, PIPELINED);
pub(super) const SYNC_READS: Load = small("Synchronous reads", GET, 200, SYNCHRONOUS);
pub(super) const SYNC_WRITES: Load = small("Synchronous writes", SET, 200, SYNCHRONOUS);
pub(super) const ONE_CLIENT: Load = small("One client", SET, 1, SYNCHRONOUS);
pub(super) const PACED_READS: Load =
    small("5,000 reads/s", GET, 16, Pace::Open { per_second: 5000.0 });
pub(super) const PACED_WRITES: Load =
    small("1,000 writes/s", SET, 16, Pace::Open { per_second: 1000.0 });
pub(super) const TLS_READS: Load = Load { title: "Pipelined reads, TLS", ..READS };
pub(super) const TLS_WRITES: Load = Load { title: "Pipelined writes, TLS", ..WRITES };
pub(super) const FSYNC_WRITES: Load = Load { title: "Pipelined writes, 2 ms fsync", ..WRITES };
pub(super) const FSYNC_CLIENT: Load = Load { title: "One client, 2 ms fsync", ..ONE_CLIENT };
pub(super) const DISCOVERY: Load =
    Load { title: "Service discovery", work: Work::Shape("discovery") };
pub(super) const LOCK: Load = Load { title: "Contended lock", work: Work::Shape("lock") };
pub(super) const LARGE_READS: Load = Load { title: "500 kB reads", work: Work::Shape("get-500k") };
pub(super) const MEDIUM_WRITES: Load = Load { title: "50 kB writes", work: Work::Shape("set-50k") };
pub(super) const LARGE_WRITES: Load =
    Load { title: "500 kB writes", work: Work::Shape("set-500k") };

pub(super) struct Load {
    pub title: &'static str,
    work: Work,
}

#[derive(Clone, Copy)]
enum Work {
    Small { requests: Requests, sessions: usize, pace: Pace },
    Shape(&'static str),
}

const fn small(title: &'static str, requests: Requests, sessions: usize, pace: Pace) -> Load {
    Load { title, work: Work::Small { requests, sessions, pace } }
}

/// Running servers of one kind.
pub(super) struct Target {
    pub name: &'static str,
    pub deployment: Deployment,
    /// The clients' TLS settings.
    pub tls: Option<Arc<Context>>,
}

impl Target {
    fn supports(&self, load: &Load) -> bool {
        !self.deployment.kind.is_echo()
            || matches!(load.work, Work::Shape(key) if shapes::ON_ECHO.contains(&key))
    }

    fn measure(&mut self, run: &Run<'_>, load: &Load, duration: Duration) -> io::Result<Sample> {
        match load.work {
            Work::Shape(key) => shapes::sample(key, &mut self.deployment, duration, run.directory),
            Work::Small { requests, sessions, pace } => {
                // The leader comes last, so that a single client uses a follower.
                let addresses = self.deployment.addresses()?.into_iter().rev();
                let endpoints: Vec<_> =
                    addresses.map(|address| Endpoint { address, tls: self.tls.clone() }).collect();
                let cpu = || self.deployment.cpu();
                small_requests::measure(&endpoints, &cpu, requests, sessions, pace, duration)
            }
        }
    }

    fn warm_up(&mut self, run: &Run<'_>, loads: &[Load], java_warm_up: Duration) {
        eprintln!("warming up {}", self.name);
        // A new kind of request makes the JVM discard compiled code, so it sees each load twice.
        let (steps, step) = match self.deployment.kind.is_java() {
            true => (2 * loads.len(), java_warm_up / (2 * loads.len()) as u32),
            false => (loads.len(), WARM_UP_PER_LOAD),
        };

        for load in loads.iter().cycle().take(steps.div_ceil(run.divisor as usize)) {
            // A cold server may fall behind. A lasting fault also fails the samples.
            if self.supports(load)
                && let Err(error) = self.measure(run, load, step / run.divisor)
            {
                eprintln!("warm-up of {}, {}: {error}", self.name, load.title);
            }
            // Under load, the JIT compiler gets too little of the machine to finish. If the machine
            // stays busy, the samples fail.
            drop(server::wait_for_idle_machine());
        }
    }
}

/// Warms all servers up with the measured loads, and then loads one at a time.
pub(super) fn alternate(
    run: &Run<'_>,
    recorder: &mut Recorder,
    targets: &mut [Target],
    loads: &[Load],
    java_warm_up: Duration,
) -> io::Result<()> {
    for target in targets.iter_mut() {
        target.warm_up(run, loads, java_warm_up);
    }

    let duration = SAMPLE_DURATION / run.divisor.min(2);
    for _ in 0..run.rounds {
        targets.rotate_left(1);
        for load in loads {
            for target in targets.iter_mut().filter(|target| target.supports(load)) {
                let name = target.name;
                let take_sample = || target.measure(run, load, duration);
                recorder.measure(load.title, name, run.directory, take_sample)?;
            }
        }
    }
    Ok(())
}
