//! `oxkeeper-bench release`: measures the figures of the README and the performance page.
//! `oxkeeper-bench builds` runs the same parts on two builds of Oxkeeper, and writes no page.
//!
//! `parts` takes the samples, and `tables` renders them. Each sample is saved at once and a failure
//! does not stop the run, so nothing measured is lost.
//!
//! Only `dev/bench/samples.tsv` has the previous release's figures. To repeat a failed part, name
//! it, as in `release tls`. For `builds`, build the other binary with `--profile shipped` too.

mod idle;
mod large_tree;
mod loads;
mod memory;
mod parts;
mod tables;

use crate::command::{self, Options};
use crate::disk_stalls;
use crate::metric::Metric;
use crate::report::{Sample, Samples, replace_section};
use crate::server::{self, ServerKind};
use parts::{PARTS, Part, Run};
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

const ZOOKEEPER: &str = "ZooKeeper";
const TUNED_NIO: &str = "Tuned NIO";
const TUNED_NETTY: &str = "Tuned Netty";
const OXKEEPER: &str = "Oxkeeper";
const PREVIOUS: &str = "Previous release";
const OTHER_BUILD: &str = "Other build";
const ECHO: &str = "Echo server";

/// Samples of each load and each failover.
const ROUNDS: usize = 5;

/// The raw samples of the published run, below the workspace.
const DATA_FILE: &str = "dev/bench/samples.tsv";

/// Saves the samples of one part after each measurement.
struct Recorder {
    samples: Samples,
    path: PathBuf,
}

impl Recorder {
    fn create(path: &Path, conditions: &str) -> io::Result<Self> {
        let mut samples = Samples::default();
        samples.conditions.push(conditions.to_owned());
        samples.save(path)?;
        Ok(Self { samples, path: path.to_owned() })
    }

    fn record(
        &mut self,
        workload: &str,
        server: &str,
        sample: io::Result<Sample>,
    ) -> io::Result<()> {
        self.samples.record(workload, server, sample);
        self.samples.save(&self.path)
    }

    /// Takes a sample once the machine is idle, and records it with the slowest fsync of a probe
    /// in `directory`.
    fn measure(
        &mut self,
        workload: &str,
        server: &str,
        directory: &Path,
        take_sample: impl FnOnce() -> io::Result<Sample>,
    ) -> io::Result<()> {
        if let Err(error) = server::wait_for_idle_machine() {
            return self.record(workload, server, Err(error));
        }

        let (mut sample, slowest_fsync) = disk_stalls::measure(directory, take_sample)?;
        if let Ok(sample) = &mut sample {
            sample.push((Metric::SlowestFsyncMs, slowest_fsync.as_secs_f64() * 1e3));
        }
        self.record(workload, server, sample)
    }
}

/// Measures the named parts, or all of them, and writes the pages.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    check_part_names(options)?;

    let mut results = PathBuf::from(options.text("results").unwrap_or("target/bench/release"));
    let mut output = PathBuf::from(".");
    if options.flag("quick") {
        results.push("quick");
        output.clone_from(&results);
    }
    for directory in [&results, &output.join("docs/internals"), &output.join("dev/bench")] {
        fs::create_dir_all(directory).map_err(at(directory))?;
    }

    let data_file = output.join(DATA_FILE);
    let mut samples = Samples::default();
    if options.flag("render") {
        samples.load(&data_file).map_err(at(&data_file))?;
    } else {
        measure_release(options, &results)?;
        for part in &PARTS {
            let file = part.samples_file(&results);
            samples.load(&file).map_err(at(&file))?;
        }
        samples.conditions.dedup();
        samples.save(&data_file).map_err(at(&data_file))?;
    }

    write_pages(&samples, &output)?;
    check_failures(&samples)
}

/// Measures the named parts, or all of them, on this build and another, and prints the figures.
pub(crate) fn compare_builds(options: &Options) -> Result<(), String> {
    check_part_names(options)?;
    let other = other_build(options, "against")?;
    let results = Path::new(options.text("results").unwrap_or("target/bench/builds"));
    fs::create_dir_all(results).map_err(at(results))?;

    let scratch = command::scratch(options)?;
    measure(options, vec![(OTHER_BUILD, other)], scratch.path(), results)?;

    let mut samples = Samples::default();
    for part in selected_parts(options) {
        let file = part.samples_file(results);
        samples.load(&file).map_err(at(&file))?;
    }

    let ranged = [Metric::PerSecond, Metric::P50Us, Metric::ServerCpuUs, Metric::Milliseconds];
    for workload in samples.workloads() {
        println!("{}\n", samples.of_workload(workload).summary_table("workload", &ranged));
    }
    check_failures(&samples)
}

fn check_part_names(options: &Options) -> Result<(), String> {
    let names = PARTS.map(|part| part.name);
    match options.positionals.iter().find(|name| !names.contains(&name.as_str())) {
        Some(name) => Err(format!("unknown part {name}; the parts are {}", names.join(", "))),
        None => Ok(()),
    }
}

fn selected_parts(options: &Options) -> impl Iterator<Item = Part> {
    let names = &options.positionals;
    PARTS.into_iter().filter(|part| names.is_empty() || names.iter().any(|it| it == part.name))
}

/// Returns the build of Oxkeeper that a required option names.
fn other_build(options: &Options, option: &str) -> Result<ServerKind, String> {
    let path = options.text(option).ok_or_else(|| format!("--{option} BINARY is required"))?;
    let binary = fs::canonicalize(path).map_err(at(Path::new(path)))?;
    Ok(ServerKind::OtherBuild { binary, measures_lock_holds: false })
}

fn check_failures(samples: &Samples) -> Result<(), String> {
    let failures = samples.failures();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn write_pages(samples: &Samples, output: &Path) -> Result<(), String> {
    for (name, sections) in tables::pages(samples) {
        let mut page = fs::read_to_string(name).map_err(at(Path::new(name)))?;
        for (marker, text) in sections {
            replace_section(&mut page, marker, &text);
        }

        let path = output.join(name);
        fs::write(&path, page).map_err(at(&path))?;
        println!("wrote {}", path.display());
    }
    Ok(())
}

fn measure_release(options: &Options, results: &Path) -> Result<(), String> {
    let previous = other_build(options, "previous")?;
    let scratch = command::scratch(options)?;
    let java = format!("java-{}", options.text("zookeeper").unwrap_or("3.10.0"));
    let zookeeper =
        ServerKind::from_name(&java, &command::oxkeeper(options), Some("2g"), scratch.path())?;
    measure(options, vec![(ZOOKEEPER, zookeeper), (PREVIOUS, previous)], scratch.path(), results)
}

/// Runs the selected parts on `servers` and on this build, and saves the samples in `results`.
fn measure(
    options: &Options,
    mut servers: Vec<(&'static str, ServerKind)>,
    directory: &Path,
    results: &Path,
) -> Result<(), String> {
    let started_at = Instant::now();
    let is_quick = options.flag("quick");
    let kind = |name| ServerKind::from_name(name, &command::oxkeeper(options), None, directory);
    servers.push((OXKEEPER, kind("oxkeeper")?));
    let run = Run {
        servers,
        echo: kind("echo")?,
        directory,
        divisor: if is_quick { 50 } else { 1 },
        rounds: if is_quick { 1 } else { ROUNDS },
    };
    let conditions =
        conditions(&run).map_err(|error| format!("cannot describe the run: {error}"))?;

    // All files are emptied first, so that an interrupted run is not mixed with an earlier one.
    let mut chosen = Vec::new();
    for part in selected_parts(options) {
        let file = part.samples_file(results);
        let recorder = Recorder::create(&file, &conditions).map_err(at(&file))?;
        chosen.push((part, file, recorder));
    }

    for (part, file, mut recorder) in chosen {
        if let Err(error) = (part.measure)(&run, &mut recorder) {
            recorder.record(part.name, "all servers", Err(error)).map_err(at(&file))?;
        }
        eprintln!("{} finished {:.0?} into the run", part.name, started_at.elapsed());
    }
    Ok(())
}

/// Describes the date, the machine and the versions in one line.
fn conditions(run: &Run<'_>) -> io::Result<String> {
    let cpus = fs::read_to_string("/proc/cpuinfo")?;
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    Ok(format!(
        "Measured on {}: {} cores ({}), Linux {}, a median fdatasync of {} us, {}.",
        command::date(),
        std::thread::available_parallelism()?,
        model.map_or(std::env::consts::ARCH, |(_, model)| model),
        fs::read_to_string("/proc/sys/kernel/osrelease")?.trim(),
        server::disk_sync_p50(run.directory)?.as_micros(),
        versions(run)?.join(", "),
    ))
}

/// Names this build, and the ZooKeeper with which the pages compare it.
fn versions(run: &Run<'_>) -> io::Result<Vec<String>> {
    let mut versions = vec![format!("Oxkeeper {}", env!("CARGO_PKG_VERSION"))];
    for (_, kind) in &run.servers {
        if let ServerKind::Java(java) = kind {
            versions.push(command::java_version()?);
            versions.push(format!("ZooKeeper {}", java.version));
        }
    }
    Ok(versions)
}

/// Adds a path to an error.
fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
