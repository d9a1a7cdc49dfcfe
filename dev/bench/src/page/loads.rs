//! The published loads, which run on several kinds of server in alternating rounds.

use super::Recorder;
use super::parts::Run;
use crate::endpoint::Endpoint;
use crate::metric::Metric;
use crate::pool::Pace;
use crate::report::Sample;
use crate::shapes::deployment::Deployment;
use crate::small_requests::{self, Requests};
use crate::{server, shapes};
use oxkeeper_tls::Context;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

const SAMPLE_DURATION: Duration = Duration::from_secs(2);

const WARM_UP: &str = "Warm-up";
/// The warm-up of servers without a JIT compiler, for each load.
const WARM_UP_PER_LOAD: Duration = Duration::from_millis(300);
/// The time in which a JVM sees each load once. A new kind of request makes it discard compiled
/// code, so only a whole pass shows whether it has finished.
const WARM_UP_PASS: Duration = Duration::from_secs(24);
const MAX_WARM_UP: Duration = Duration::from_secs(300);
/// Below this share of one core, an ensemble's JIT compilers count as quiet.
const QUIET_COMPILER_PERCENT: f64 = 5.0;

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
            || match load.work {
                Work::Shape(key) => shapes::ON_ECHO.contains(&key),
                Work::Small { requests, .. } => matches!(requests, Requests::GetData),
            }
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

    /// Runs each load once, for `step`.
    fn run_all(&mut self, run: &Run<'_>, loads: &[Load], step: Duration) {
        for load in loads {
            // A cold server may fall behind. A lasting fault also fails the samples.
            if self.supports(load)
                && let Err(error) = self.measure(run, load, step)
            {
                eprintln!("warm-up of {}, {}: {error}", self.name, load.title);
            }
            // Under load, the JIT compiler gets too little of the machine to finish. If the machine
            // stays busy, the samples fail.
            drop(server::wait_for_idle_machine());
        }
    }

    /// Repeats the loads until the JIT compilers are quiet or the time is up. Returns the duration,
    /// and how busy the compilers were in the last pass.
    fn warm_up_jvm(&mut self, run: &Run<'_>, loads: &[Load]) -> Sample {
        let pass = WARM_UP_PASS / run.divisor;
        let started_at = Instant::now();
        loop {
            let pass_started_at = Instant::now();
            let before = self.deployment.compiler_cpu();
            self.run_all(run, loads, pass / loads.len() as u32);
            let compiling = self.deployment.compiler_cpu().saturating_sub(before);
            let percent = compiling.div_duration_f64(pass) * 100.0;

            let elapsed = started_at.elapsed();
            let is_time_up = elapsed + pass_started_at.elapsed() > MAX_WARM_UP / run.divisor;
            if percent < QUIET_COMPILER_PERCENT || is_time_up {
                let seconds = elapsed.as_secs_f64();
                return vec![(Metric::Seconds, seconds), (Metric::CompilerPercent, percent)];
            }
        }
    }
}

/// Warms all servers up with the measured loads, and then loads one at a time.
pub(super) fn alternate(
    run: &Run<'_>,
    recorder: &mut Recorder,
    targets: &mut [Target],
    loads: &[Load],
) -> io::Result<()> {
    for target in targets.iter_mut() {
        eprintln!("warming up {}", target.name);
        if target.deployment.kind.is_java() {
            recorder.record(WARM_UP, target.name, Ok(target.warm_up_jvm(run, loads)))?;
        } else {
            target.run_all(run, loads, WARM_UP_PER_LOAD);
        }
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
