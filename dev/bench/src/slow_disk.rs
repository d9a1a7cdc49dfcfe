//! Measures recovery and write latency of three servers on slow disks, which `slow_disk.c` models.

use crate::command::{self, Options};
use crate::ensemble::{Ensemble, MEMBERS};
use crate::metric::{MEGABYTE, Metric};
use crate::pool::Pace;
use crate::report::{Sample, Samples};
use crate::server::{BlockingSession, ScratchDirectory, ServerKind};
use crate::small_requests::{self, Requests};
use crate::{dataset, frame};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const ZNODE_BYTES: usize = 10_000;
const ZNODES_PER_MULTI: usize = 50;
const WRITERS: usize = 16;
const WRITES_PER_SECOND: f64 = 2_000.0;
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);

type Scenario = fn(&Run<'_>) -> io::Result<Sample>;
const SCENARIOS: [(&str, Scenario); 3] =
    [("rejoin", rejoin), ("quorum", restore_quorum), ("latency", write_during_snapshots)];

/// The compiled library and its control file.
struct Model {
    environment: Vec<(&'static str, PathBuf)>,
    control: File,
}

impl Model {
    fn build(directory: &Path) -> io::Result<Self> {
        let [source, control] = ["slow_disk.c", "control"].map(|name| directory.join(name));
        fs::write(&source, include_str!("../slow_disk.c"))?;
        let library = oxkeeper_testkit::compile_preload_library(&source, directory);
        Ok(Self {
            control: File::create_new(&control)?,
            environment: vec![("LD_PRELOAD", library), ("SLOW_DISK", control)],
        })
    }

    /// Changes the disks of the running servers, and resets the counters.
    fn set(&self, disk: Disk) -> io::Result<()> {
        let fields = [disk.fsync_ms * 1000, disk.megabytes_per_second, 0, 0];
        self.control.write_all_at(fields.map(u64::to_ne_bytes).as_flattened(), 0)
    }

    /// Returns the fsyncs and the written bytes of the snapshot threads.
    fn snapshot_counters(&self) -> io::Result<[u64; 2]> {
        let mut fields = [[0; 8]; 2];
        self.control.read_exact_at(fields.as_flattened_mut(), 16)?;
        Ok(fields.map(u64::from_ne_bytes))
    }
}

/// Builds the model in a directory, and returns the environment that delays a server's fsyncs.
pub(crate) fn environment(
    directory: &Path,
    fsync_ms: u64,
) -> io::Result<Vec<(&'static str, PathBuf)>> {
    let model = Model::build(directory)?;
    model.set(Disk { fsync_ms, megabytes_per_second: 0 })?;
    Ok(model.environment)
}

/// Zero means no delay, or no cap.
#[derive(Clone, Copy, Default)]
struct Disk {
    fsync_ms: u64,
    megabytes_per_second: u64,
}

impl Disk {
    fn parse(text: &str) -> Option<Self> {
        let (delay, cap) = text.split_once(':').unwrap_or((text, "0"));
        Some(Self { fsync_ms: delay.parse().ok()?, megabytes_per_second: cap.parse().ok()? })
    }
}

/// One server on one disk.
struct Run<'a> {
    kind: &'a ServerKind,
    model: &'a Model,
    disk: Disk,
    directory: &'a Path,
    duration: Duration,
}

impl Run<'_> {
    /// The disks are fast until the scenario has created its data.
    fn start(&self, settings: &str) -> io::Result<Ensemble> {
        self.model.set(Disk::default())?;
        let environment = self.model.environment.clone();
        let ensemble =
            Ensemble::start_with(self.kind, self.directory, None, settings, environment)?;
        dataset::populate(ensemble.address(0))?;
        Ok(ensemble)
    }

    /// Returns an ensemble and the index of a stopped follower that lacks so many megabytes.
    fn leave_behind(&self, megabytes: usize) -> io::Result<(Ensemble, usize)> {
        let mut ensemble = self.start("")?;
        let absent = (ensemble.leader()? + 1) % MEMBERS;
        ensemble.kill(absent);
        fill(&ensemble, megabytes)?;
        self.model.set(self.disk)?;
        Ok((ensemble, absent))
    }
}

fn fill(ensemble: &Ensemble, megabytes: usize) -> io::Result<()> {
    let mut session = BlockingSession::open(ensemble.address(ensemble.leader()?))?;
    let paths = crate::source::paths("/created", megabytes * 1_000_000 / ZNODE_BYTES);
    for group in paths.chunks(ZNODES_PER_MULTI) {
        session
            .call_ok(frame::multi_create(group.iter().map(String::as_str), &[7; ZNODE_BYTES]))?;
    }
    Ok(())
}

/// Starts a server that lacks so many megabytes, and returns the time until it serves. If the
/// leader is killed first, there is no quorum during that time.
fn recover(run: &Run<'_>, megabytes: usize, kills_leader: bool) -> io::Result<Sample> {
    let (mut ensemble, index) = run.leave_behind(megabytes)?;
    if kills_leader {
        ensemble.kill(ensemble.leader()?);
    }
    let started_at = Instant::now();
    ensemble.spawn(index)?;
    while ensemble.mode(index).is_none() {
        if started_at.elapsed() > RECOVERY_TIMEOUT {
            return Err(io::ErrorKind::TimedOut.into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(vec![(Metric::Milliseconds, started_at.elapsed().as_secs_f64() * 1e3)])
}

/// Measures [`recover`] without a leader, at 10 ms per fsync. The data is in memory, so that the
/// real disk adds nothing. The library is below `parent`, since /dev/shm may forbid executables.
pub(crate) fn sample(kind: &ServerKind, megabytes: usize, parent: &Path) -> io::Result<Sample> {
    let scratch = ScratchDirectory::new(parent)?;
    let run = Run {
        kind,
        model: &Model::build(scratch.path())?,
        disk: Disk { fsync_ms: 10, megabytes_per_second: 0 },
        directory: Path::new("/dev/shm"),
        duration: Duration::ZERO,
    };
    recover(&run, megabytes, true)
}

fn rejoin(run: &Run<'_>) -> io::Result<Sample> {
    recover(run, 300, false)
}

fn restore_quorum(run: &Run<'_>) -> io::Result<Sample> {
    recover(run, 500, true)
}

fn write_during_snapshots(run: &Run<'_>) -> io::Result<Sample> {
    // Each server begins a snapshot every 10 to 20 s.
    let ensemble = run.start("snapCount=40000\n")?;
    fill(&ensemble, 300)?;
    run.model.set(run.disk)?;
    // The warm-up ends before the first snapshot.
    paced_writes(&ensemble, Duration::from_secs(8))?;
    let mut sample = paced_writes(&ensemble, run.duration)?;
    let [fsyncs, bytes] = run.model.snapshot_counters()?;
    if bytes == 0 {
        return Err(io::Error::other("no snapshot was written: raise --seconds"));
    }
    sample.retain(|(metric, _)| matches!(metric, Metric::P50Us | Metric::P99Us | Metric::P999Us));
    sample.push((Metric::SnapshotFsyncs, fsyncs as f64));
    sample.push((Metric::SnapshotMegabytes, bytes as f64 / MEGABYTE));
    Ok(sample)
}

/// Writes at a fixed rate through the leader.
fn paced_writes(ensemble: &Ensemble, duration: Duration) -> io::Result<Sample> {
    let leader = ensemble.address(ensemble.leader()?);
    let pace = Pace::Open { per_second: WRITES_PER_SECOND };
    let cpu = || ensemble.cpu();
    small_requests::measure(&[leader.into()], &cpu, Requests::SetData, WRITERS, pace, duration)
}

/// Runs the chosen scenarios and prints a table.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let positionals = &options.positionals;
    if let Some(argument) =
        positionals.iter().find(|argument| SCENARIOS.iter().all(|(name, _)| name != argument))
    {
        return Err(format!("unknown scenario {argument}"));
    }
    let scratch = command::scratch(options)?;
    let directory = scratch.path();
    let model = &Model::build(directory).map_err(|error| error.to_string())?;
    let kinds: Vec<ServerKind> = (options
        .text("servers")
        .unwrap_or("java-3.9.6,oxkeeper")
        .split(','))
    .map(|name| ServerKind::from_name(name, &command::oxkeeper(options), Some("3g"), directory))
    .collect::<Result<_, _>>()?;
    let duration = options.seconds("seconds", 50.0)?;
    let mut samples = Samples::default();
    for label in options.text("disks").unwrap_or("2,10,2:125,10:125").split(',') {
        let disk = Disk::parse(label).ok_or(format!("--disks {label}: not MS or MS:MBPS"))?;
        for (name, scenario) in SCENARIOS {
            if !positionals.is_empty() && positionals.iter().all(|argument| argument != name) {
                continue;
            }
            for kind in &kinds {
                let result = scenario(&Run { kind, model, disk, directory, duration })
                    .map_err(|error| format!("{name} on {}: {error}", kind.name()))?;
                samples.record(&format!("{name}, disk {label}"), &kind.name(), Ok(result));
            }
        }
    }
    println!("{}", samples.summary_table("scenario", &[]));
    Ok(())
}
