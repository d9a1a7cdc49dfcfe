//! The parts of the published run. `docs/reference/benchmarks.md` states their method, and must
//! change with them.

use super::loads::*;
use super::{ECHO, Recorder, memory};
use crate::elections::{self, Event};
use crate::endpoint::Certificates;
use crate::ensemble::Ensemble;
use crate::metric::Metric;
use crate::server::{ScratchDirectory, ServerKind};
use crate::shapes::deployment::Deployment;
use crate::{dataset, restarts, slow_disk};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) struct Part {
    pub name: &'static str,
    pub measure: fn(&Run<'_>, &mut Recorder) -> io::Result<()>,
}

impl Part {
    pub(super) fn samples_file(&self, results: &Path) -> PathBuf {
        results.join(format!("{}.tsv", self.name))
    }
}

pub(super) const PARTS: [Part; 6] = [
    Part { name: "memory", measure: memory::measure },
    Part { name: "restart", measure: restart },
    Part { name: "ensemble", measure: plaintext },
    Part { name: "tls", measure: tls },
    Part { name: "fsync", measure: slow_fsync },
    Part { name: "failover", measure: failover },
];

pub(super) const IDLE: &str = "Idle ensemble";
pub(super) const RESTART: &str = "Restart after a crash, 600 MB of log";
pub(super) const RELOAD: &str = "Reload pause, 600 MB of log";
pub(super) const RECOVERY: &str = "Restore quorum, 300 MB behind";
pub(super) const CRASH: &str = "Leader crashes (SIGKILL)";
pub(super) const HANG: &str = "Leader hangs (SIGSTOP)";

/// The settings of a run.
pub(super) struct Run<'a> {
    pub servers: Vec<(&'static str, ServerKind)>,
    pub echo: ServerKind,
    pub directory: &'a Path,
    /// Divides warm-ups and data sizes in a trial run.
    pub divisor: u32,
    pub rounds: usize,
}

fn plaintext(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let mut targets = start(run, |kind| Ensemble::start(kind, run.directory, None, ""))?;
    let deployment = Deployment::start(&run.echo, 1, run.directory)?;
    targets.push(Target { name: ECHO, deployment, tls: None });

    let loads = [
        READS,
        WRITES,
        SYNC_READS,
        SYNC_WRITES,
        ONE_CLIENT,
        PACED_READS,
        PACED_WRITES,
        LOCK,
        MEDIUM_WRITES,
        LARGE_WRITES,
        LARGE_READS,
        DISCOVERY,
    ];
    alternate(run, recorder, &mut targets, &loads, Duration::from_secs(90))?;

    targets.retain(|target| target.name != ECHO);
    idle(run, recorder, &targets)
}

/// Measures all ensembles during the same periods.
fn idle(run: &Run<'_>, recorder: &mut Recorder, targets: &[Target]) -> io::Result<()> {
    let period = Duration::from_secs(5) / run.divisor.min(5);
    // Lets the servers finish what the loads have caused.
    std::thread::sleep(period);

    for _ in 0..run.rounds {
        let before: Vec<_> = targets.iter().map(|target| target.deployment.thread_cpu()).collect();
        std::thread::sleep(period);
        for (target, before) in targets.iter().zip(before) {
            let mut used = Duration::ZERO;
            for (thread, cpu) in target.deployment.thread_cpu() {
                used += cpu.saturating_sub(before.get(&thread).copied().unwrap_or_default());
            }
            let sample = vec![(Metric::ServerCpuMs, used.div_duration_f64(period) * 1e3)];
            recorder.record(IDLE, target.name, Ok(sample))?;
        }
    }
    Ok(())
}

fn tls(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let certificates = Certificates::write(run.directory)?;
    let settings = certificates.ensemble_settings();
    let mut targets = start(run, |kind| Ensemble::start(kind, run.directory, None, &settings))?;
    for target in &mut targets {
        target.tls = Some(certificates.client_context()?);
    }
    alternate(run, recorder, &mut targets, &[TLS_READS, TLS_WRITES], Duration::from_secs(120))
}

/// The files are in memory, so that the real disk adds nothing to the model.
fn slow_fsync(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let scratch = ScratchDirectory::new(run.directory)?;
    let environment = slow_disk::environment(scratch.path(), 2)?;
    let mut targets = start(run, |kind| {
        Ensemble::start_with(kind, Path::new("/dev/shm"), None, "", environment.clone())
    })?;
    alternate(run, recorder, &mut targets, &[FSYNC_WRITES, FSYNC_CLIENT], Duration::from_secs(50))
}

fn start(
    run: &Run<'_>,
    start_ensemble: impl Fn(&ServerKind) -> io::Result<Ensemble>,
) -> io::Result<Vec<Target>> {
    let mut targets = Vec::new();
    for (name, kind) in &run.servers {
        let deployment = Deployment::from_ensemble(start_ensemble(kind)?)?;
        dataset::populate(deployment.addresses()?[0])?;
        targets.push(Target { name, deployment, tls: None });
    }
    Ok(targets)
}

fn restart(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let log_bytes = 600_000_000 / u64::from(run.divisor);
    let missed_megabytes = 300 / run.divisor as usize;
    let directory = run.directory;

    for (name, kind) in &run.servers {
        let restart = || restarts::after_crash(kind, log_bytes, directory);
        recorder.measure(RESTART, name, directory, restart)?;

        if !kind.is_java() {
            let reload = || restarts::reload(kind, log_bytes, directory);
            recorder.measure(RELOAD, name, directory, reload)?;
        }

        let recovery = || slow_disk::sample(kind, missed_megabytes, directory);
        recorder.measure(RECOVERY, name, directory, recovery)?;
    }
    Ok(())
}

fn failover(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let warm_up = Duration::from_secs(5) / run.divisor;
    for _ in 0..run.rounds {
        for (title, event) in [(CRASH, Event::Kill), (HANG, Event::Hang)] {
            for (name, kind) in &run.servers {
                let failover = || elections::sample(kind, event, warm_up, run.directory);
                recorder.measure(title, name, run.directory, failover)?;
            }
        }
    }
    Ok(())
}
