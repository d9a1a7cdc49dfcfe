//! The parts of the published run, and their method. `docs/performance.md` summarises it.
//!
//! **Settings.** All servers get the same `zoo.cfg`, with `tickTime=2000` and no AdminServer, and
//! log at INFO. Ensembles have `syncLimit=5`, `initLimit=60` (10 for failover) and no connection
//! limit. The JVM has a heap of 2 GB for the loads and recovery, and 1 GB for memory and failover.
//! Loads and idle CPU also run on the two tuned configurations of [`crate::java`]. The other parts
//! use ZooKeeper's defaults, with G1.
//!
//! **Ratios.** A ratio is the quotient of Oxkeeper's printed median and the best of ZooKeeper's in
//! that row. Its range is that of the same two servers' quotient in the single rounds.
//!
//! **Loads.** All ensembles run at the same time and are loaded in turn for 2 s, starting with
//! another one in each round. Samples this short can miss rare pauses. Sessions are spread over all
//! three servers. Small requests are `getData` and `setData` on 1,000 znodes.
//!
//! **Applications.** In service discovery, 200 watchers list 200 instances after each change. The
//! lock load sends Curator's requests for 250 contenders. The large reads come from 48 sessions,
//! and the large writes from 12. The first 0.5 s of large writes, in which Oxkeeper stops
//! zero-filling its log, is not measured.
//!
//! **Warm-up.** Each ZooKeeper ensemble repeats the measured loads in passes of 24 s. It stops when
//! its three JIT compilers together use less than 5 % of a core during a pass, or when another pass
//! would exceed five minutes. Each warm-up step and each sample waits for an idle machine, so that
//! the compilers can finish; a sample fails if that takes over 30 s. Each failover uses a new
//! ensemble, which for ZooKeeper first takes writes for 5 s. Memory, restart and recovery have no
//! warm-up beyond writing their data.
//!
//! **CPU and device bytes.** CPU is user and system time, without the JIT compiler. Idle CPU is
//! measured after the loads, over 10 s, in which each session pings once. Device bytes are all
//! writes to the block device, including file system metadata.
//!
//! **Echo server.** It is one process with one thread and no tree. It parses ZooKeeper's framing,
//! and answers with replies of the right length. It does not speak TLS.
//!
//! **Memory.** The first two rows use a standalone server. In the others, a follower holds 20,000
//! values of 20 kB. It is killed, misses a write to each value, and rejoins. Then all values are
//! rewritten with another length, and its memory is read at least 30 s later.
//!
//! **Large tree.** One ensemble at a time is filled with 1,000,000 znodes, and then takes 2,000,000
//! pipelined writes, which are spread evenly over the znodes. CPU time and device bytes include the
//! snapshots that are running at the last reply. Tuned NIO has `snapCount=1000000`. There is no
//! warm-up beyond filling the tree.
//!
//! **Slow disk.** The preloaded library `dev/bench/slow_disk.c` delays each server's fsyncs. The
//! files are in memory. For recovery, znodes have 10 kB.
//!
//! **TLS.** Client and quorum connections use mutual TLS with P-256 keys. ZooKeeper needs Netty
//! for that, so tuned NIO is left out. Handshakes are not measured.
//!
//! **Restart and reload.** One 30 kB znode is overwritten 20,000 times, which is too few for a
//! snapshot. The restart follows `kill -9`, and lasts until the first session. Oxkeeper evicts such
//! a log from the page cache, so it mostly reads from the disk. The reload pause is the slowest
//! request of a client that reads every millisecond.
//!
//! **Raw samples.** `other CPU %` is the share of the machine used by anything else, including the
//! JIT compiler. `machine paused %` is the time during which a sleeping thread could not wake up,
//! for example because the host throttled the virtual machine. `slowest fsync ms` comes from a
//! probe that overwrites a file of its own on the real disk every 25 ms, during each sample except
//! those of memory and idle CPU. That adds up to 160 kB/s to the device bytes. A stall that the
//! probe does not share is the server's.

use super::loads::*;
use super::{ECHO, Recorder, TUNED_NETTY, TUNED_NIO, idle, large_tree, memory};
use crate::elections::{self, Event};
use crate::endpoint::Certificates;
use crate::ensemble::Ensemble;
use crate::java::Tuning;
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

pub(super) const PARTS: [Part; 7] = [
    Part { name: "memory", measure: memory::measure },
    Part { name: "restart", measure: restart },
    Part { name: "ensemble", measure: plaintext },
    Part { name: "tls", measure: tls },
    Part { name: "fsync", measure: slow_fsync },
    Part { name: "failover", measure: failover },
    Part { name: "large-tree", measure: large_tree::measure },
];

pub(super) const RESTART: &str = "Restart after a crash, 600 MB of log";
pub(super) const RELOAD: &str = "Reload pause, 600 MB of log";
pub(super) const RECOVERY: &str = "Restore quorum, 300 MB behind";
pub(super) const CRASH: &str = "Leader crashes (SIGKILL)";
pub(super) const HANG: &str = "Leader hangs (SIGSTOP)";

const NIO: (&str, Tuning) = (TUNED_NIO, Tuning::Nio);
const NETTY: (&str, Tuning) = (TUNED_NETTY, Tuning::Netty);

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
    let mut targets =
        start(run, &[NIO, NETTY], |kind| Ensemble::start(kind, run.directory, None, ""))?;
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
    alternate(run, recorder, &mut targets, &loads)?;

    targets.retain(|target| target.name != ECHO);
    idle::measure(run, recorder, &targets)
}

fn tls(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let certificates = Certificates::write(run.directory)?;
    let settings = certificates.ensemble_settings();
    let mut targets =
        start(run, &[NETTY], |kind| Ensemble::start(kind, run.directory, None, &settings))?;
    for target in &mut targets {
        target.tls = Some(certificates.client_context()?);
    }
    alternate(run, recorder, &mut targets, &[TLS_READS, TLS_WRITES])
}

/// The files are in memory, so that the real disk adds nothing to the model.
fn slow_fsync(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    let scratch = ScratchDirectory::new(run.directory)?;
    let environment = slow_disk::environment(scratch.path(), 2)?;
    let mut targets = start(run, &[NIO, NETTY], |kind| {
        Ensemble::start_with(kind, Path::new("/dev/shm"), None, "", environment.clone())
    })?;
    alternate(run, recorder, &mut targets, &[FSYNC_WRITES, FSYNC_CLIENT])
}

/// Starts an ensemble of each server, and another of ZooKeeper for each of the `tunings`.
fn start(
    run: &Run<'_>,
    tunings: &[(&'static str, Tuning)],
    start_ensemble: impl Fn(&ServerKind) -> io::Result<Ensemble>,
) -> io::Result<Vec<Target>> {
    let mut servers = run.servers.clone();
    for (_, kind) in &run.servers {
        let ServerKind::Java(java) = kind else { continue };
        for (name, tuning) in tunings {
            let mut java = java.clone();
            java.tuning = Some(*tuning);
            servers.push((name, ServerKind::Java(java)));
        }
    }

    let mut targets = Vec::new();
    for (name, kind) in &servers {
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
