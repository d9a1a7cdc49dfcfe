//! `oxkeeper-bench release`: measures the figures of the README and the performance page.
//!
//! `parts` takes the samples, and `tables` renders them. Each sample is saved at once and a failure
//! does not stop the run, so nothing measured is lost.

mod loads;
mod memory;
mod parts;
mod tables;

use crate::command::{self, Options};
use crate::report::{Sample, Samples, replace_section};
use crate::server::{self, ServerKind};
use parts::{PARTS, Run};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

const ZOOKEEPER: &str = "ZooKeeper";
const OXKEEPER: &str = "Oxkeeper";
const PREVIOUS: &str = "Previous release";
const ECHO: &str = "Echo server";

/// Samples of each load and each failover.
const ROUNDS: usize = 3;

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
}

/// Measures the named parts, or all of them, and writes the pages.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let names = PARTS.map(|part| part.name);
    if let Some(name) = options.positionals.iter().find(|name| !names.contains(&name.as_str())) {
        return Err(format!("unknown part {name}; the parts are {}", names.join(", ")));
    }

    let mut results = PathBuf::from(options.text("results").unwrap_or("target/bench/release"));
    let mut output = PathBuf::from(".");
    if options.flag("quick") {
        results.push("quick");
        output.clone_from(&results);
    }
    for directory in [&results, &output.join("docs"), &output.join("dev/bench")] {
        fs::create_dir_all(directory).map_err(at(directory))?;
    }

    let data_file = output.join(DATA_FILE);
    let mut samples = Samples::default();
    if options.flag("render") {
        samples.load(&data_file).map_err(at(&data_file))?;
    } else {
        let files = names.map(|name| results.join(format!("{name}.tsv")));
        measure(options, &files)?;
        for file in &files {
            samples.load(file).map_err(at(file))?;
        }
        samples.conditions.dedup();
        samples.save(&data_file).map_err(at(&data_file))?;
    }

    write_pages(&samples, &output)?;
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

fn measure(options: &Options, files: &[PathBuf]) -> Result<(), String> {
    let started_at = Instant::now();
    let is_quick = options.flag("quick");
    let previous = options.text("previous").ok_or("--previous BINARY is required")?;
    let binary = fs::canonicalize(previous).map_err(at(Path::new(previous)))?;
    let zookeeper = format!("java-{}", options.text("zookeeper").unwrap_or("3.9.6"));

    let scratch = command::scratch(options)?;
    let kind = |name: &str| {
        ServerKind::from_name(name, &command::oxkeeper(options), Some("3g"), scratch.path())
    };
    let mut run = Run {
        servers: vec![
            (ZOOKEEPER, kind(&zookeeper)?),
            (PREVIOUS, ServerKind::OtherBuild { binary, measures_lock_holds: false }),
            (OXKEEPER, kind("oxkeeper")?),
        ],
        echo: kind("echo")?,
        directory: scratch.path(),
        divisor: if is_quick { 50 } else { 1 },
        repeat_until: started_at,
    };
    let conditions =
        conditions(&run).map_err(|error| format!("cannot describe the run: {error}"))?;

    // All files are emptied first, so that an interrupted run is not mixed with an earlier one.
    let mut chosen = Vec::new();
    for (part, file) in PARTS.into_iter().zip(files) {
        if options.positionals.is_empty() || options.positionals.iter().any(|it| it == part.name) {
            chosen.push((part, file, Recorder::create(file, &conditions).map_err(at(file))?));
        }
    }

    for (part, file, mut recorder) in chosen {
        if !is_quick {
            run.repeat_until = started_at + Duration::from_secs(part.cutoff_seconds);
        }
        if let Err(error) = (part.measure)(&run, &mut recorder) {
            recorder.record(part.name, "all servers", Err(error)).map_err(at(file))?;
        }
        eprintln!("{} finished {:.0?} into the run", part.name, started_at.elapsed());
    }
    Ok(())
}

/// Describes the commit, the machine and the versions in one line.
fn conditions(run: &Run<'_>) -> io::Result<String> {
    let cpus = fs::read_to_string("/proc/cpuinfo")?;
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    Ok(format!(
        "Measured on {}: {} cores ({}), Linux {}, a median fdatasync of {} us, {}, {}.",
        command::date_and_commit(),
        std::thread::available_parallelism()?,
        model.map_or(std::env::consts::ARCH, |(_, model)| model),
        fs::read_to_string("/proc/sys/kernel/osrelease")?.trim(),
        server::disk_sync_p50(run.directory)?.as_micros(),
        command::java_version()?,
        versions(run)?.join(", "),
    ))
}

/// Names the servers with which this build is compared.
fn versions(run: &Run<'_>) -> io::Result<Vec<String>> {
    let mut versions = Vec::new();
    for (_, kind) in &run.servers {
        match kind {
            ServerKind::Java { version, .. } => versions.push(format!("ZooKeeper {version}")),
            ServerKind::OtherBuild { binary, .. } => {
                let output = Command::new(binary).arg("--version").output()?;
                let text = String::from_utf8_lossy(&output.stdout);
                let version = text.split_whitespace().nth(1).unwrap_or("unknown");
                versions.push(format!("previous release {version}"));
            }
            ServerKind::Oxkeeper { .. } | ServerKind::Echo { .. } => {}
        }
    }
    Ok(versions)
}

/// Adds a path to an error.
fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
