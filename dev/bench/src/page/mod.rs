//! `oxkeeper-bench page`: measures the figures of `docs/performance.md` in one run.
//!
//! `parts` takes the samples, and `tables` selects the figures for the pages. Each
//! sample is saved at once and a failure does not stop the run, so nothing measured is lost.

mod parts;
mod tables;

use crate::command::{self, Options};
use crate::etcd;
use crate::report::{Sample, Samples, replace_section};
use crate::server::{self, ServerKind};
use parts::{PARTS, Run};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

const ZOOKEEPER: &str = "ZooKeeper";
const OXKEEPER: &str = "Oxkeeper";
const ECHO: &str = "Echo server";
const ETCD: &str = "etcd";

/// Samples of each load and each failover.
const ROUNDS: usize = 3;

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
    let names = PARTS.map(|(name, _)| name);
    if let Some(argument) =
        options.positionals.iter().find(|argument| !names.contains(&argument.as_str()))
    {
        return Err(format!("unknown part {argument}; the parts are {}", names.join(", ")));
    }
    let mut results = PathBuf::from(options.text("results").unwrap_or("target/bench/page"));
    let mut output = PathBuf::from("docs");
    if options.flag("quick") {
        results.push("quick");
        output.clone_from(&results);
    }
    let files = names.map(|name| results.join(format!("{name}.tsv")));
    if !options.flag("render") {
        fs::create_dir_all(&results).map_err(at(&results))?;
        measure(options, &files)?;
    }
    let mut samples = Samples::default();
    for file in &files {
        samples.load(file).map_err(at(file))?;
    }
    for (name, sections) in tables::pages(&samples) {
        let (from, to) = (Path::new("docs").join(name), output.join(name));
        let mut page = fs::read_to_string(&from).map_err(at(&from))?;
        for (marker, text) in sections {
            replace_section(&mut page, marker, &text);
        }
        fs::create_dir_all(to.parent().expect("below the output")).map_err(at(&to))?;
        fs::write(&to, page).map_err(at(&to))?;
        println!("wrote {}", to.display());
    }
    let failures = samples.failures();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn measure(options: &Options, files: &[PathBuf]) -> Result<(), String> {
    let started_at = Instant::now();
    let scratch = command::scratch(options)?;
    let kind =
        |name| ServerKind::from_name(name, &command::oxkeeper(options), Some("3g"), scratch.path());
    let is_quick = options.flag("quick");
    let run = Run {
        servers: [(ZOOKEEPER, kind("java-3.9.6")?), (OXKEEPER, kind("oxkeeper")?)],
        echo: kind("echo")?,
        etcd: etcd::Binaries::from_options(options)?,
        directory: scratch.path(),
        duration: Duration::from_secs(if is_quick { 1 } else { 5 }),
        divisor: if is_quick { 50 } else { 1 },
        repeat_until: started_at + options.seconds("limit", if is_quick { 0.0 } else { 690.0 })?,
    };
    let conditions =
        conditions(&run).map_err(|error| format!("cannot describe the run: {error}"))?;
    // All files are emptied first, so that an interrupted run is not mixed with an earlier one.
    let mut chosen = Vec::new();
    for ((name, part), file) in PARTS.into_iter().zip(files) {
        if options.positionals.is_empty()
            || options.positionals.iter().any(|argument| argument == name)
        {
            chosen.push((name, part, file, Recorder::create(file, &conditions).map_err(at(file))?));
        }
    }
    for (name, part, file, mut recorder) in chosen {
        if let Err(error) = part(&run, &mut recorder) {
            recorder.record(name, "all servers", Err(error)).map_err(at(file))?;
        }
        eprintln!("{name} finished {:.0?} into the run", started_at.elapsed());
    }
    Ok(())
}

/// Describes the commit, the machine and the versions in one line.
fn conditions(run: &Run<'_>) -> io::Result<String> {
    let cpus = fs::read_to_string("/proc/cpuinfo")?;
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    Ok(format!(
        "Measured on {}: {} cores ({}), Linux {}, a median fdatasync of {} us, {}, etcd {}.",
        command::date_and_commit(),
        std::thread::available_parallelism()?,
        model.map_or(std::env::consts::ARCH, |(_, model)| model),
        fs::read_to_string("/proc/sys/kernel/osrelease")?.trim(),
        server::disk_sync_p50(run.directory)?.as_micros(),
        command::java_version()?,
        run.etcd.version()?,
    ))
}

/// Adds a path to an error.
fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
