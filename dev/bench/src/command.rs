//! The command line: `oxkeeper-bench compare | ensemble | elections | tls | shapes | document |
//! counts | growth | slow-disk | release | load | storm | echo`.

use crate::compare::{self, Settings};
use crate::compare_ensembles;
use crate::compare_tls;
use crate::counts;
use crate::echo::Echo;
use crate::elections::{self, Event};
use crate::endpoint::{Endpoint, client_context};
use crate::frame::op;
use crate::growth;
use crate::page;
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::report::{self, Samples};
use crate::server::{self, ScratchDirectory, ServerKind};
use crate::shapes::{self, SHAPES};
use crate::slow_disk;
use crate::source::{self, Creates, RequestSource};
use crate::workload::{ENSEMBLES, OVER_TLS, WORKLOADS, Workload};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

const HELP: &str = "\
oxkeeper-bench compare [workload...] [options]   measures servers in turn and compares with the expected results
  --quick               5 alternations of 0.5 s, one of the heavy ones (default: 5 of 5 s, 5)
  --servers LIST        of java-<version>, oxkeeper, echo, and paths of other builds of ours; the first Java is the baseline
                        (default java-3.8.0,oxkeeper,echo; oxkeeper is skipped if it is not built)
  --oxkeeper PROGRAM    (default target/release/oxkeeper)
  --alternations N      --heavy-alternations N      --seconds S      --warm S
  --heap SIZE           of Java (default 4g; collector G1)
  --directory DIR       parent of the servers' data (default: the system's temporary directory)
  --write FILE          update the measured workloads in this document; their samples are saved in FILE.samples
  --brief               prints one row for each workload, and the details to standard error
oxkeeper-bench ensemble [workload...] [options]  the same with ensembles of three servers; options as above, except
                        --quick (3 alternations of 1 s, one of the heavy ones) and --heap (depends on the size of the tree)
oxkeeper-bench elections [event...] [options]    measures what clients of the other members notice when a leader is killed
                        (kill), falls silent (silence) or stops as planned (stop), and whether short pauses of members
                        cause elections (pauses); default kill, silence, stop
  --servers LIST        (default java-3.9.6,oxkeeper)   --oxkeeper, --directory, --warm as above
  --rounds N            (default 20)                    --seconds S   of the pauses (default 60)
  --znodes N            size of the tree (default 0)    --tree DIR    keeps this tree for the next run
  --rest S              clients rest between their writes (default 0), for a run of hours beside other work
oxkeeper-bench tls [workload...] [options]       Java 3.9.6 and ours over TLS, and our plain port; options as for compare;
                        --servers has no echo
  --connections N       of reconnect and idle (default 10,000)
oxkeeper-bench shapes [shape...] [options]       measures CPU time and memory under the loads of applications and noisy clients
  --servers LIST        (default java-3.9.6,oxkeeper,echo)    --oxkeeper, --directory as above
  --members 1|3|1,3     (default 1,3)                         --scale F     of clients, znodes and watches, at most 1 (default 1)
  --seconds S           of repeated steps (default 2)          --limit S     of a noisy step on Java (default 6); all else has 6 times as long
  --heap SIZE           of Java (default: no flags)           --warm S      of one Java server, twice for three (default 20)
  --brief               prints the expected results to standard error
oxkeeper-bench document [ensemble|tls] --write FILE  render the document from its saved samples, without measuring
oxkeeper-bench counts [--against FILE] [--write FILE]   counts the server's user instructions for an operation, under valgrind
  --clickhouse          counts without and with oxkeeper.clickhouse.enabled, and fails above 2 % more
oxkeeper-bench growth [--znodes N]               grows a tree, and serves, snapshots and restarts it after each step (default 1000000)
oxkeeper-bench slow-disk [scenario...] [options] three servers on modelled slow disks: one rejoins (rejoin), is needed for
                        the quorum (quorum), or all write snapshots under load (latency); needs a C compiler
  --disks LIST          of MS or MS:MBPS, the fsync delay and the throughput cap (default 2,10,2:125,10:125)
  --servers LIST        (default java-3.9.6,oxkeeper)   --seconds S   of latency (default 50)   --oxkeeper, --directory as above
oxkeeper-bench release [part...] --previous BINARY   compares with ZooKeeper and the previous release, and writes README.md,
                        docs/performance.md and dev/bench/samples.tsv; parts: memory, restart, ensemble, tls, fsync, failover
  --zookeeper VERSION   (default 3.9.6)       --oxkeeper, --directory as above
  --results DIR         keeps the samples of each part (default target/bench/release)
  --quick               a short trial that writes to DIR/quick only
  --render              writes the pages from samples.tsv, without measuring
oxkeeper-bench load --address A:P [options]      run one load on any server
  --op get|exists|set|create|mixed|multi|children   --path PARENT (default /bench, gets 1000 children if missing)
  --sessions N          --outstanding N      --rate PER_SECOND (open loop)      --seconds S      --bytes N
  --trust PEM           speaks TLS, and trusts these certificates; --key PEM shows one of our own
oxkeeper-bench storm --address A:P --sessions N  opens sessions all at once; --trust and --key as above
oxkeeper-bench echo --port P --directory DIR
";

/// Runs one command and prints its result.
pub fn main(arguments: &[String]) -> ExitCode {
    oxkeeper_net::reserve_descriptors();
    let outcome = match arguments.split_first() {
        Some((command, rest)) => Options::parse(rest).and_then(|options| match command.as_str() {
            _ if options.flag("help") => {
                println!("{}", help());
                Ok(())
            }
            "compare" => run_compare(&options, false),
            "ensemble" => run_compare(&options, true),
            "elections" => run_elections(&options),
            "tls" => run_tls(&options),
            "shapes" => shapes::run(&options),
            "document" => run_document(&options),
            "counts" => counts::run(&options),
            "growth" => growth::run(&options),
            "slow-disk" => slow_disk::run(&options),
            "release" => page::run(&options),
            "load" => run_load(&options),
            "storm" => run_storm(&options),
            "echo" => run_echo(&options),
            _ => Err(help()),
        }),
        None => Err(help()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            eprintln!("{text}");
            ExitCode::FAILURE
        }
    }
}

fn help() -> String {
    let mut text = HELP.to_string();
    for (name, workloads) in [("compare", WORKLOADS), ("ensemble", ENSEMBLES), ("tls", OVER_TLS)] {
        text.push_str(&format!("\nworkloads of {name}:\n"));
        for workload in workloads {
            let note = if workload.work.is_optional() { " (only if named)" } else { "" };
            text.push_str(&format!(
                "  {:18} {}; expected {}{note}\n",
                workload.key, workload.title, workload.expected
            ));
        }
    }
    text.push_str("\nshapes:\n");
    for shape in SHAPES {
        text.push_str(&format!("  {:18} {}\n", shape.key, shape.summary));
    }
    text
}

const FLAGS: [&str; 5] = ["quick", "render", "brief", "help", "clickhouse"];
const VALUES: &[&str] = &[
    "against",
    "servers",
    "oxkeeper",
    "alternations",
    "heavy-alternations",
    "seconds",
    "warm",
    "heap",
    "directory",
    "write",
    "address",
    "op",
    "sessions",
    "outstanding",
    "rate",
    "bytes",
    "port",
    "path",
    "addresses",
    "rest",
    "rounds",
    "znodes",
    "tree",
    "connections",
    "trust",
    "key",
    "members",
    "scale",
    "limit",
    "disks",
    "results",
    "previous",
    "zookeeper",
];

/// `--name value`, `--flag` and words, in any order.
pub(crate) struct Options {
    values: Vec<(String, String)>,
    pub(crate) positionals: Vec<String>,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let mut options = Self { values: Vec::new(), positionals: Vec::new() };
        let mut rest = arguments.iter();
        while let Some(argument) = rest.next() {
            match argument.strip_prefix("--") {
                None => options.positionals.push(argument.clone()),
                Some(name) if FLAGS.contains(&name) => {
                    options.values.push((name.to_string(), String::new()))
                }
                Some(name) if VALUES.contains(&name) => {
                    let value = rest.next().ok_or(format!("--{name} needs a value"))?;
                    options.values.push((name.to_string(), value.clone()));
                }
                Some(name) => return Err(format!("unknown option --{name}\n\n{HELP}")),
            }
        }
        Ok(options)
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.text(name).is_some()
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.values.iter().rev().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn value<T: std::str::FromStr>(&self, name: &str, default: T) -> Result<T, String> {
        match self.text(name) {
            None => Ok(default),
            Some(text) => text.parse().map_err(|_| format!("--{name} {text}: not a number")),
        }
    }

    pub(crate) fn seconds(&self, name: &str, default: f64) -> Result<Duration, String> {
        let seconds: f64 = self.value(name, default)?;
        Duration::try_from_secs_f64(seconds).map_err(|error| format!("--{name} {seconds}: {error}"))
    }

    fn endpoint(&self) -> Result<Endpoint, String> {
        let text = self.text("address").ok_or("--address is missing")?;
        let address = text.parse().map_err(|_| format!("--address {text}: not <ip>:<port>"))?;
        let context = self
            .text("trust")
            .map(|trusted| client_context(Path::new(trusted), self.text("key").map(Path::new)));
        Ok(Endpoint { address, tls: context.transpose().map_err(|error| error.to_string())? })
    }
}

/// Returns the workloads that are named, or all that need not be.
fn selected_workloads(
    options: &Options,
    workloads: &'static [Workload],
) -> Result<Vec<&'static Workload>, String> {
    if options.positionals.is_empty() {
        return Ok(workloads.iter().filter(|workload| !workload.work.is_optional()).collect());
    }
    let named = |key: &String| workloads.iter().find(|workload| workload.key == *key);
    options
        .positionals
        .iter()
        .map(|key| named(key).ok_or_else(|| format!("unknown workload {key}\n\n{}", help())))
        .collect()
}

/// Settings of a comparison. `scratch` is needed until Java's servers have ended; `quick` are
/// rounds and seconds of `--quick`.
fn settings(
    options: &Options,
    workloads: &'static [Workload],
    servers: &str,
    quick: (usize, f64),
    scratch: &ScratchDirectory,
) -> Result<Settings, String> {
    let is_quick = options.flag("quick");
    let heap = options.text("heap").unwrap_or("4g");
    let names = options.text("servers").unwrap_or(servers).split(',');
    Ok(Settings {
        servers: names
            .map(|name| ServerKind::from_name(name, &oxkeeper(options), Some(heap), scratch.path()))
            .collect::<Result<_, _>>()?,
        workloads: selected_workloads(options, workloads)?,
        rounds: options.value("alternations", if is_quick { quick.0 } else { 5 })?,
        heavy_rounds: options.value("heavy-alternations", if is_quick { 1 } else { 5 })?,
        duration: options.seconds("seconds", if is_quick { quick.1 } else { 5.0 })?,
        warm_up: options.seconds("warm", 20.0)?,
        directory: directory(options),
        connections: options
            .text("connections")
            .map(|_| options.value("connections", 0))
            .transpose()?,
    })
}

pub(crate) fn directory(options: &Options) -> PathBuf {
    options.text("directory").map_or_else(std::env::temp_dir, PathBuf::from)
}

pub(crate) fn oxkeeper(options: &Options) -> PathBuf {
    PathBuf::from(options.text("oxkeeper").unwrap_or("target/release/oxkeeper"))
}

/// Creates the parent of the servers' directories, and one in it for files that several servers
/// need.
pub(crate) fn scratch(options: &Options) -> Result<ScratchDirectory, String> {
    let directory = directory(options);
    fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    ScratchDirectory::new(&directory).map_err(|error| error.to_string())
}

/// Runs a comparison, and reports each workload at once, so that an interrupted run keeps its
/// results.
fn report_comparison(
    options: &Options,
    conditions: &str,
    ceiling: &str,
    run: impl FnOnce(&mut dyn FnMut(&Workload, &Samples)) -> io::Result<()>,
) -> Result<(), String> {
    println!("{conditions}\n");
    if options.flag("brief") {
        println!("{}", report::brief_header(ceiling));
    }
    let mut result = Ok(());
    run(&mut |workload, samples| {
        if options.flag("brief") {
            eprintln!("{}\n", samples.section(workload));
            println!("{}", samples.brief_row(workload, ceiling));
        } else {
            println!("{}\n", samples.section(workload));
        }
        if let Some(path) = options.text("write")
            && let Err(error) = save_workload(path, workload, samples.clone(), conditions)
        {
            result = Err(format!("{path}: {error}"));
        }
    })
    .map_err(|error| error.to_string())?;
    result
}

fn run_tls(options: &Options) -> Result<(), String> {
    let scratch = scratch(options)?;
    let settings = settings(options, OVER_TLS, "java-3.9.6,oxkeeper", (5, 0.5), &scratch)?;
    if settings.servers.iter().any(ServerKind::is_echo) {
        return Err("the echo server has no TLS".into());
    }
    let conditions = conditions(&settings, false, options.text("heap").unwrap_or("4g"))?;
    report_comparison(options, &conditions, report::PLAINTEXT, |done| {
        compare_tls::run(&settings, done)
    })
}

fn run_compare(options: &Options, is_ensemble: bool) -> Result<(), String> {
    let scratch = scratch(options)?;
    let servers = if options.text("servers").is_some() || oxkeeper(options).is_file() {
        "java-3.8.0,oxkeeper,echo"
    } else {
        eprintln!("{} does not exist: measuring without Oxkeeper", oxkeeper(options).display());
        "java-3.8.0,echo"
    };
    let settings = settings(
        options,
        if is_ensemble { ENSEMBLES } else { WORKLOADS },
        servers,
        if is_ensemble { (3, 1.0) } else { (5, 0.5) },
        &scratch,
    )?;
    if settings.servers.iter().all(ServerKind::is_echo)
        && settings.workloads.iter().any(|each| !each.work.supports_echo())
    {
        return Err("the echo server alone cannot run these workloads".into());
    }
    let heap =
        if is_ensemble { "depending on the tree" } else { options.text("heap").unwrap_or("4g") };
    let conditions = conditions(&settings, is_ensemble, heap)?;
    report_comparison(options, &conditions, "echo", |done| {
        if is_ensemble {
            compare_ensembles::run(&settings, done)
        } else {
            compare::run(&settings, done)
        }
    })
}

fn run_elections(options: &Options) -> Result<(), String> {
    let directory = options.text("directory").map_or_else(std::env::temp_dir, PathBuf::from);
    let scratch = ScratchDirectory::new(&directory)
        .map_err(|error| format!("{}: {error}", directory.display()))?;
    let oxkeeper = PathBuf::from(options.text("oxkeeper").unwrap_or("target/release/oxkeeper"));
    let names = options.text("servers").unwrap_or("java-3.9.6,oxkeeper").split(',');
    let events = match options.positionals.is_empty() {
        true => vec![Event::Kill, Event::Hang, Event::Stop],
        false => {
            let named = |name: &String| {
                Event::from_name(name).ok_or_else(|| format!("unknown event {name}\n\n{HELP}"))
            };
            options.positionals.iter().map(named).collect::<Result<_, _>>()?
        }
    };
    let settings = elections::Settings {
        servers: names
            .map(|name| ServerKind::from_name(name, &oxkeeper, Some("1g"), scratch.path()))
            .collect::<Result<_, _>>()?,
        events,
        rounds: options.value("rounds", 20)?.max(1),
        znodes: options.value("znodes", 0)?,
        tree: options.text("tree").map(PathBuf::from),
        warm_up: options.seconds("warm", 10.0)?,
        duration: options.seconds("seconds", 60.0)?,
        think_time: options.seconds("rest", 0.0)?,
        directory,
    };
    if settings.servers.iter().any(ServerKind::is_echo) {
        return Err("the echo server has no leader".into());
    }
    elections::run(&settings).map_err(|error| error.to_string())
}

fn run_document(options: &Options) -> Result<(), String> {
    let path = options.text("write").ok_or("--write is missing")?;
    let workloads = match options.positionals.first().map(String::as_str) {
        Some("ensemble") => ENSEMBLES,
        Some("tls") => OVER_TLS,
        _ => WORKLOADS,
    };
    update_document(path, workloads).map_err(|error| format!("{path}: {error}"))
}

fn samples_path(document: &str, workload: &Workload) -> PathBuf {
    format!("{document}.samples/{}.tsv", workload.key).into()
}

fn save_workload(
    document: &str,
    workload: &Workload,
    mut samples: Samples,
    conditions: &str,
) -> io::Result<()> {
    let path = samples_path(document, workload);
    fs::create_dir_all(path.parent().expect("a directory"))?;
    samples.conditions.push(conditions.to_owned());
    samples.save(&path)?;
    update_document(document, std::slice::from_ref(workload))
}

/// Renders the sections of the workloads that have saved samples, and keeps all other text.
fn update_document(path: &str, workloads: &[Workload]) -> io::Result<()> {
    let mut document = if fs::exists(path)? {
        fs::read_to_string(path)?
    } else {
        "# Benchmark results\n".to_owned()
    };
    for workload in workloads.iter().filter(|workload| samples_path(path, workload).exists()) {
        let mut samples = Samples::default();
        samples.load(&samples_path(path, workload))?;
        report::replace_section(&mut document, workload.key, &samples.section(workload));
    }
    fs::write(path, document)
}

/// Describes the machine and the settings in one line.
fn conditions(settings: &Settings, is_ensemble: bool, heap: &str) -> Result<String, String> {
    Ok(format!(
        "{}; {} alternations ({} of the heavy workloads) of {:?}.",
        describe_machine(
            &settings.servers,
            Some(heap),
            settings.warm_up,
            &settings.directory,
            is_ensemble
        )?,
        settings.rounds,
        settings.heavy_rounds,
        settings.duration,
    ))
}

/// Describes the commit, the machine and the servers.
pub(crate) fn describe_machine(
    servers: &[ServerKind],
    heap: Option<&str>,
    warm_up: Duration,
    directory: &Path,
    is_ensemble: bool,
) -> Result<String, String> {
    let with_path = |error: io::Error| format!("{}: {error}", directory.display());
    let sync = server::disk_sync_p50(directory).map_err(with_path)?;
    let three = if is_ensemble {
        let times = server::concurrent_fsync_latencies(directory, Duration::from_secs(5))
            .map_err(with_path)?;
        let millis = |fraction| times.quantile_us(fraction) / 1e3;
        format!(
            "; of 16 KB in three files at once, without other load, p50 {:.2} ms, p99 {:.1} ms, \
             p99.9 {:.1} ms",
            millis(0.5),
            millis(0.99),
            millis(0.999)
        )
    } else {
        String::new()
    };
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    // The servers inherit the variable.
    let reactors = std::env::var("OXKEEPER_REACTORS").unwrap_or_else(|_| cores.to_string());
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let java = if servers.iter().any(ServerKind::is_java) {
        let version = java_version().map_err(|error| format!("java: {error}"))?;
        let flags = heap.map_or("default flags".to_string(), |heap| format!("-Xmx{heap}, G1"));
        format!(", {version}, {flags}, warmed {warm_up:?}")
    } else {
        String::new()
    };
    let stamp = date_and_commit();
    Ok(format!(
        "Measured {stamp}: {cores} cores, which the \
         servers share with the load, {reactors} reactors, Linux {}, fdatasync of 4 KB appended \
         p50 {:.0} us{three}{java}; servers {}",
        kernel.trim(),
        sync.as_secs_f64() * 1e6,
        servers.iter().map(ServerKind::name).collect::<Vec<_>>().join(", "),
    ))
}

pub(crate) fn java_version() -> io::Result<String> {
    let output = Command::new("java").arg("-version").output()?;
    Ok(String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default().to_string())
}

pub(crate) fn date_and_commit() -> String {
    let commit = Command::new("git").args(["rev-parse", "--short", "HEAD"]).output().ok();
    let commit = commit
        .map(|output| String::from_utf8_lossy(&output.stdout).trim().to_string())
        .unwrap_or_default();
    let day =
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs() / 86_400);
    let (year, month, day) = date_of_day(day as i64);
    format!("{year}-{month:02}-{day:02} at commit {commit}")
}

/// Year, month and day of a day counted from 1970-01-01, in the Gregorian calendar.
fn date_of_day(days: i64) -> (i64, i64, i64) {
    let mut year = 1970;
    let mut left = days;
    let leap = |year: i64| year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    while left >= 365 + i64::from(leap(year)) {
        left -= 365 + i64::from(leap(year));
        year += 1;
    }
    let lengths = [31, 28 + i64::from(leap(year)), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let mut month = 0;
    while left >= lengths[month] {
        left -= lengths[month];
        month += 1;
    }
    (year, month as i64 + 1, left + 1)
}

fn run_load(options: &Options) -> Result<(), String> {
    let text = |error: io::Error| error.to_string();
    let data = vec![b'x'; options.value("bytes", 100)?];
    let parent = options.text("path").unwrap_or("/bench");
    let opening = ConnectOptions {
        addresses: options.value("addresses", 200)?,
        ..ConnectOptions::throttled(options.value("sessions", 16)?)
    };
    let (mut pool, _) = Pool::open(options.endpoint()?, opening).map_err(text)?;
    let mut prepare = |frame: Vec<u8>| pool.call(&frame).map_err(text);
    let count = 1000;
    // NodeExists: an earlier load created them.
    if prepare(crate::frame::create(parent, b""))? != NODE_EXISTS {
        for group in source::paths(parent, count).chunks(50) {
            succeeded(prepare(crate::frame::multi_create(
                group.iter().map(String::as_str),
                &data,
            ))?)?;
        }
    }
    let paths = source::paths(parent, count);
    let read = |op| {
        source::Repeat::new(paths.iter().map(|path| crate::frame::read(op, path, false)).collect())
    };
    let mut source: Box<dyn RequestSource> = match options.text("op").unwrap_or("get") {
        "get" => Box::new(read(op::GET_DATA)),
        "exists" => Box::new(read(op::EXISTS)),
        "set" => Box::new(source::writes(parent, count, &data)),
        "mixed" => Box::new(source::mixed(parent, count, &data)),
        "multi" => Box::new(source::multis(parent, count, 10, &data)),
        "children" => {
            Box::new(source::Repeat::new(vec![crate::frame::read(op::GET_CHILDREN, parent, false)]))
        }
        "create" => {
            let directory = format!("/created-{}", std::process::id());
            succeeded(prepare(crate::frame::create(&directory, b""))?)?;
            Box::new(Creates::new(&format!("{directory}/"), false, &data, 1, 0))
        }
        other => return Err(format!("unknown operation --op {other}\n\n{HELP}")),
    };
    let pace = match options.text("rate") {
        Some(_) => Pace::Open { per_second: options.value("rate", 0.0)? },
        None => Pace::Closed { outstanding: options.value("outstanding", 16)? },
    };
    let report = pool
        .run(&mut *source, pace, Stop::After(options.seconds("seconds", 5.0)?))
        .map_err(text)?;
    let micros = |fraction| report.latency.quantile_us(fraction);
    println!(
        "{:.0} ops/s; p50 {:.0} us, p99 {:.0} us, p99.9 {:.0} us, max {:.0} us; errors {} (last \
         {}); generator CPU {:.2} us/op",
        report.per_second(),
        micros(0.5),
        micros(0.99),
        micros(0.999),
        report.latency.quantile_us(1.0),
        report.errors,
        report.last_error,
        report.generator_cpu.as_secs_f64() * 1e6 / report.completed.max(1) as f64,
    );
    pool.close().map_err(text)
}

const NODE_EXISTS: i32 = -110;

fn succeeded(code: i32) -> Result<(), String> {
    if code == 0 { Ok(()) } else { Err(format!("error {code} from the server")) }
}

fn run_storm(options: &Options) -> Result<(), String> {
    let opening = ConnectOptions::storm(options.value("sessions", 5000)?);
    let (pool, opened) =
        Pool::open(options.endpoint()?, opening).map_err(|error| error.to_string())?;
    println!("{} sessions open after {:?}, {} retries", pool.len(), opened.elapsed, opened.retries);
    pool.close().map_err(|error| error.to_string())
}

fn run_echo(options: &Options) -> Result<(), String> {
    let directory = PathBuf::from(options.text("directory").ok_or("--directory is missing")?);
    let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, options.value("port", 2181)?));
    let echo = Echo::bind(address, &directory).map_err(|error| format!("{address}: {error}"))?;
    echo.run(&Arc::new(AtomicBool::new(false))).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_parsed_in_any_order() {
        let positionals: Vec<String> =
            ["storm", "--seconds", "0.5", "--quick", "fill"].map(String::from).to_vec();
        let options = Options::parse(&positionals).unwrap();
        assert_eq!(options.positionals, ["storm", "fill"]);
        assert!(options.flag("quick") && !options.flag("help"));
        assert_eq!(options.seconds("seconds", 5.0), Ok(Duration::from_millis(500)));
        assert_eq!(options.value("sessions", 7), Ok(7));
        assert!(Options::parse(&["--colour".to_string()]).is_err());
        assert!(Options::parse(&["--seconds".to_string()]).is_err());
    }

    #[test]
    fn days_since_1970_convert_to_dates() {
        assert_eq!(date_of_day(0), (1970, 1, 1));
        assert_eq!(date_of_day(11_016), (2000, 2, 29));
        assert_eq!(date_of_day(20_780), (2026, 11, 23));
    }
}
