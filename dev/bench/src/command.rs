//! The command line of `oxkeeper-bench`, and the commands that need no module of their own.

use crate::counts;
use crate::echo::Echo;
use crate::elections::{self, Event};
use crate::endpoint::{Endpoint, client_context};
use crate::features;
use crate::frame::op;
use crate::growth;
use crate::page;
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::server::{self, ScratchDirectory, ServerKind};
use crate::shapes::{self, SHAPES};
use crate::slow_disk;
use crate::source::{self, Creates, RequestSource};
use clap::{Arg, ArgAction, ArgMatches};
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

const HELP: &str = "\
oxkeeper-bench elections [event...] [options]    measures what clients of the other members notice when a leader is killed
                        (kill), falls silent (silence) or stops as planned (stop), and whether short pauses of members
                        cause elections (pauses); default kill, silence, stop
  --servers LIST        (default java-3.9.6,oxkeeper)   --warm S      of Java (default 10)
  --rounds N            (default 20)                    --seconds S   of the pauses (default 60)
  --znodes N            size of the tree (default 0)    --tree DIR    keeps this tree for the next run
  --rest S              clients rest between their writes (default 0), for a run of hours beside other work
oxkeeper-bench shapes [shape...] [options]       measures CPU time and memory under the loads of applications and noisy clients
  --servers LIST        (default java-3.9.6,oxkeeper,echo)
  --members 1|3|1,3     (default 1,3)                         --scale F     of clients, znodes and watches, at most 1 (default 1)
  --seconds S           of repeated steps (default 2)          --limit S     of a noisy step on Java (default 6); all else has 6 times as long
  --heap SIZE           of Java (default: no flags)           --warm S      of one Java server, twice for three (default 20)
  --brief               prints the expected results to standard error
oxkeeper-bench counts [--against FILE] [--write FILE]   counts the server's user instructions for an operation, under valgrind
  --clickhouse          counts without and with oxkeeper.clickhouse.enabled, and fails above 2 % more
oxkeeper-bench features [load...] [options]      measures the CPU time of wchc, wchp, set-watches, multi-read, quota, audit and gz
  --servers LIST        (default java-3.10.0,oxkeeper)  --rounds N    (default 5)
oxkeeper-bench growth [--znodes N]               grows a tree, and serves, snapshots and restarts it after each step (default 1000000)
oxkeeper-bench slow-disk [scenario...] [options] three servers on modelled slow disks: one rejoins (rejoin), is needed for
                        the quorum (quorum), or all write snapshots under load (latency); needs a C compiler
  --disks LIST          of MS or MS:MBPS, the fsync delay and the throughput cap (default 2,10,2:125,10:125)
  --servers LIST        (default java-3.9.6,oxkeeper)   --seconds S   of latency (default 50)
oxkeeper-bench release [part...] --previous BINARY   compares with ZooKeeper and the previous release, and writes README.md,
                        docs/performance.md, docs/internals/benchmarks.md and dev/bench/samples.tsv; parts: memory,
                        restart, ensemble, tls, fsync, failover, large-tree
  --zookeeper VERSION   (default 3.10.0)
  --results DIR         keeps the samples of each part (default target/bench/release)
  --quick               a short trial that writes to DIR/quick only
  --render              writes the pages from samples.tsv, without measuring
oxkeeper-bench builds [part...] --against BINARY   runs the parts of release on this build and another, and prints the figures
  --results DIR         (default target/bench/builds)       --quick     a short trial
oxkeeper-bench load --address A:P [options]      run one load on any server; -server is the same as --address
  --op get|exists|set|create|mixed|multi|children   --path PARENT (default /bench, gets 1000 children if missing)
  --sessions N          --outstanding N      --rate PER_SECOND (open loop)      --seconds S      --bytes N
  --trust PEM           speaks TLS, and trusts these certificates; --key PEM shows one of our own
oxkeeper-bench storm --address A:P --sessions N  opens sessions all at once; --trust and --key as above
oxkeeper-bench echo --port P --directory DIR

shared options:
  --oxkeeper BINARY     (default target/release/oxkeeper)
  --directory DIR       parent of the servers' data (default: the system's temporary directory)
  --servers LIST        takes java-<version>, oxkeeper, and paths of other builds of Oxkeeper; shapes also takes echo
";

/// Runs one command and prints its result.
pub fn main(arguments: &[String]) -> ExitCode {
    oxkeeper_net::reserve_descriptors();
    let outcome = match arguments.split_first() {
        Some((command, rest)) => Options::parse(rest).and_then(|options| match command.as_str() {
            _ if command == "--help" || options.flag("help") => {
                println!("{}", help());
                Ok(())
            }
            "elections" => run_elections(&options),
            "shapes" => shapes::run(&options),
            "counts" => counts::run(&options),
            "features" => features::run(&options),
            "growth" => growth::run(&options),
            "slow-disk" => slow_disk::run(&options),
            "release" => page::run(&options),
            "builds" => page::compare_builds(&options),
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
    matches: ArgMatches,
    pub(crate) positionals: Vec<String>,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let flags = FLAGS.map(|name| Arg::new(name).long(name).action(ArgAction::SetTrue));
        let values = VALUES.iter().map(|name| Arg::new(name).long(name).allow_hyphen_values(true));
        let command = clap::Command::new("oxkeeper-bench")
            .no_binary_name(true)
            .disable_help_flag(true)
            .args_override_self(true)
            .args(flags)
            .args(values)
            .mut_arg("address", |address| address.alias("server"))
            .arg(Arg::new("words").action(ArgAction::Append));

        // `-server` is the spelling of `oxkeeper cli` and `oxkeeper bench`.
        let arguments = arguments.iter().map(|it| if it == "-server" { "--server" } else { it });
        let matches = command.try_get_matches_from(arguments).map_err(|error| error.to_string())?;
        let positionals = matches.get_many("words").unwrap_or_default().cloned().collect();
        Ok(Self { matches, positionals })
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.matches.get_flag(name)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.matches.get_one::<String>(name).map(String::as_str)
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

        // The pool spreads its connections over IPv4 source addresses.
        let found = text.to_socket_addrs().ok().and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
        let address = found.ok_or(format!("--address {text}: not a known <host>:<port>"))?;

        let context = self
            .text("trust")
            .map(|trusted| client_context(Path::new(trusted), self.text("key").map(Path::new)));
        Ok(Endpoint { address, tls: context.transpose().map_err(|error| error.to_string())? })
    }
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

/// Describes the commit, the machine and the servers.
pub(crate) fn describe_machine(
    servers: &[ServerKind],
    heap: Option<&str>,
    warm_up: Duration,
    directory: &Path,
) -> Result<String, String> {
    let with_path = |error: io::Error| format!("{}: {error}", directory.display());
    let sync = server::disk_sync_p50(directory).map_err(with_path)?;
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
         p50 {:.0} us{java}; servers {}",
        kernel.trim(),
        sync.as_secs_f64() * 1e6,
        servers.iter().map(ServerKind::name).collect::<Vec<_>>().join(", "),
    ))
}

pub(crate) fn java_version() -> io::Result<String> {
    let output = Command::new("java").arg("-version").output()?;
    Ok(String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default().to_string())
}

fn date_and_commit() -> String {
    let commit = Command::new("git").args(["rev-parse", "--short", "HEAD"]).output().ok();
    let commit = commit
        .map(|output| String::from_utf8_lossy(&output.stdout).trim().to_string())
        .unwrap_or_default();
    format!("{} at commit {commit}", date())
}

/// Returns today's date in UTC.
pub(crate) fn date() -> String {
    let day =
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs() / 86_400);
    let (year, month, day) = date_of_day(day as i64);
    format!("{year}-{month:02}-{day:02}")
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
    fn server_is_another_name_for_address() {
        for option in ["--address", "-server", "--server"] {
            let options = Options::parse(&[option, "127.0.0.1:7"].map(String::from)).unwrap();
            assert_eq!(options.endpoint().unwrap().address.port(), 7);
            assert!(Options::parse(&[option.to_string()]).is_err());
        }
    }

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
