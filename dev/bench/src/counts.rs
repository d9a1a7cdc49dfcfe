//! Counts the user instructions of the server for an operation. Valgrind counts them, so that other
//! programs on the machine have no effect.
//!
//! The server runs as usual, and one load after the other is sent to it. The counts are compared
//! with those of a file, or written there, or compared with those of a server that offers the
//! operations of ClickHouse Keeper.
//!
//! CI fails if a count is more than 10 % above `dev/bench/instructions.txt`. The threads that wake
//! on timers (`SessionTracker`, `ResourceMonitor`, `DataFileMonitor` and `HugePageMover`) are not
//! counted either, because their work grows with the duration of the run. The server always has two
//! reactors. Counts then vary by about 2 % between a run at high priority and a starved one that
//! takes ten times as long.

use crate::command::Options;
use crate::dataset;
use crate::frame::{self, op};
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::report::table;
use crate::server::{BlockingSession, ScratchDirectory, Server, ServerKind};
use crate::source::{self, Creates, RequestSource};
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// A load whose instructions are counted.
struct CountedLoad {
    key: &'static str,
    title: &'static str,
    source: fn() -> Box<dyn RequestSource>,
    sessions: usize,
    outstanding: usize,
    operations: u64,
}

const NODES: usize = 1000;

const LOADS: &[CountedLoad] = &[
    CountedLoad {
        key: "get",
        title: "getData 100 B, 16 sessions x 16 outstanding",
        source: || Box::new(source::reads(op::GET_DATA, NODES)),
        sessions: 16,
        outstanding: 16,
        operations: 20_480,
    },
    CountedLoad {
        key: "set",
        title: "setData 100 B, 16 x 16",
        source: || Box::new(source::writes("/bench", NODES, &[b'x'; 100])),
        sessions: 16,
        outstanding: 16,
        operations: 10_240,
    },
    CountedLoad {
        key: "set-1k",
        title: "setData 1 KB, 16 x 16",
        source: || Box::new(source::writes("/large", NODES, &[b'x'; 1024])),
        sessions: 16,
        outstanding: 16,
        operations: 10_240,
    },
    CountedLoad {
        key: "create",
        title: "create 100 B, 16 x 16",
        source: || Box::new(Creates::new("/created/", false, &[b'x'; 100], 1, 0)),
        sessions: 16,
        outstanding: 16,
        operations: 10_240,
    },
    CountedLoad {
        key: "multi-10",
        title: "multi of 10 setData 100 B, 16 x 16",
        source: || Box::new(source::multis("/bench", NODES, 10, &[b'x'; 100])),
        sessions: 16,
        outstanding: 16,
        operations: 2560,
    },
    CountedLoad {
        key: "set-alone",
        title: "setData 100 B, one outstanding",
        source: || Box::new(source::writes("/bench", NODES, &[b'x'; 100])),
        sessions: 1,
        outstanding: 1,
        operations: 1000,
    },
];

/// Leaves out what the server does in proportion to the time: snapshots, and samples of the used
/// paths.
const SETTINGS: &str = "snapCount=100000000\noxkeeper.busyPaths.enabled=false\n";

/// Threads that wake on timers. Their work grows with the duration of a load, not with its
/// operations, so a slow or busy machine would count more.
const TIMER_THREADS: &[&str] =
    &["SessionTracker", "ResourceMonitor", "DataFileMonitor", "HugePageMover"];

/// Leaves out the spinning on a taken lock. Valgrind runs one thread at a time, so the holder
/// cannot release it meanwhile, and the scheduler decides how often these 500 instructions are
/// spent.
const WITHOUT_SPINNING: &str = "'--toggle-collect=*::lock_contended' \
                                '--toggle-collect=*::read_contended' \
                                '--toggle-collect=*::write_contended' --collect-atstart=yes";

/// Increase, in percent, from which a comparison fails.
const MAX_PERCENT_MORE: f64 = 10.0;

/// The option for ClickHouse, and by how many percent it may raise the counts of plain clients.
const CLICKHOUSE: &str = "oxkeeper.clickhouse.enabled=true\n";
const MAX_PERCENT_FOR_CLICKHOUSE: f64 = 2.0;

/// Starts a server under valgrind, counts all loads, and compares the counts with the file after
/// `--against`, or writes them into the one after `--write`. With `--clickhouse` it compares a
/// server that has that option with one that has not.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let binary = PathBuf::from(options.text("oxkeeper").unwrap_or("target/release/oxkeeper"));
    let binary =
        fs::canonicalize(&binary).map_err(|error| format!("{}: {error}", binary.display()))?;
    let directory = options.text("directory").map_or_else(std::env::temp_dir, PathBuf::from);
    let count = |settings| count(&binary, &directory, settings).map_err(|e| e.to_string());
    let counts = count("")?;
    if options.flag("clickhouse") {
        return report(&count(CLICKHOUSE)?, &counts, MAX_PERCENT_FOR_CLICKHOUSE);
    }
    if let Some(path) = options.text("write") {
        fs::write(path, text_of(&counts)).map_err(|error| format!("{path}: {error}"))?;
    }
    let baseline = match options.text("against") {
        Some(path) => {
            parse(&fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?)?
        }
        None => Vec::new(),
    };
    report(&counts, &baseline, MAX_PERCENT_MORE)
}

/// Prints the counts, and fails if one has grown by more than so many percent.
fn report(counts: &Counts, baseline: &Counts, max_percent: f64) -> Result<(), String> {
    let (table, regressions) = compare_counts(counts, baseline, max_percent);
    println!("{table}");
    if regressions.is_empty() {
        return Ok(());
    }
    Err(format!(
        "more than {max_percent} % more instructions than before: {}",
        regressions.join(", ")
    ))
}

type Counts = Vec<(String, f64)>;

fn count(binary: &Path, directory: &Path, settings: &str) -> io::Result<Counts> {
    let server = ProfiledServer::start(binary, directory, settings)?;
    let timer_threads = server.timer_threads()?;
    if settings == CLICKHOUSE {
        // A server ignores an option that it does not know.
        let flags = frame::read(op::GET_DATA, "/keeper/feature_flags", false);
        BlockingSession::open(server.server.address)?
            .call_ok(flags)
            .map_err(|error| io::Error::other(format!("the server offers no flags: {error}")))?;
    }
    let mut counts = Vec::new();
    for load in LOADS {
        let (mut pool, _) =
            Pool::open(server.server.address, ConnectOptions::throttled(load.sessions))?;
        let mut source = (load.source)();
        let pace = Pace::Closed { outstanding: load.outstanding };
        pool.run(&mut *source, pace, Stop::Count(load.operations / 10))?;
        server.send_command("zero")?;
        let report = pool.run(&mut *source, pace, Stop::Count(load.operations))?;
        let profile = server.dump()?;
        if report.errors > 0 {
            return Err(io::Error::other(format!(
                "{}: {} errors, the last {}",
                load.key, report.errors, report.last_error
            )));
        }
        let instructions = total(&profile, &timer_threads)?;
        counts.push((load.key.to_owned(), instructions as f64 / report.completed as f64));
        pool.close()?;
    }
    Ok(counts)
}

/// A server under valgrind's callgrind.
struct ProfiledServer {
    server: Server,
    profiles: ScratchDirectory,
}

impl ProfiledServer {
    /// Starts a server. `settings` are further lines of zoo.cfg.
    fn start(binary: &Path, directory: &Path, settings: &str) -> io::Result<Self> {
        let profiles = ScratchDirectory::new(directory)?;
        // The shell becomes valgrind, and that the server, so all have the same process id.
        let script = profiles.path().join("server");
        // The default number of reactors depends on the CPUs.
        let text = format!(
            "#!/bin/sh\nexec env OXKEEPER_REACTORS=2 valgrind --tool=callgrind \
             --callgrind-out-file='{}' --separate-threads=yes {WITHOUT_SPINNING} '{}' \"$@\"\n",
            profiles.path().join("profile").display(),
            binary.display()
        );
        fs::write(&script, text)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o700))?;
        let mut server = Server::spawn(
            &ServerKind::Oxkeeper { binary: script, measures_lock_holds: false },
            ScratchDirectory::new(directory)?,
            &format!("{SETTINGS}{settings}"),
        )?;
        server.wait_ready(Duration::from_secs(120))?;
        dataset::populate(server.address)?;
        Ok(Self { server, profiles })
    }

    /// Gives callgrind a command, and returns the response.
    fn send_command(&self, command: &str) -> io::Result<String> {
        let output = Command::new("vgdb")
            .arg(format!("--pid={}", self.server.pid()))
            .arg(command)
            .output()?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Err(io::Error::other(format!(
            "vgdb {command}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        )))
    }

    /// Returns what was counted since the last command: one profile, or one for each thread.
    fn dump(&self) -> io::Result<String> {
        self.send_command("dump")?;
        let mut profiles = String::new();
        for entry in fs::read_dir(self.profiles.path())? {
            let path = entry?.path();
            // An empty file without a number is the one for the end of the process.
            if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("profile.")) {
                profiles += &String::from_utf8_lossy(&fs::read(&path)?);
                fs::remove_file(&path)?;
            }
        }
        if profiles.is_empty() {
            return Err(io::Error::other("callgrind has written no profile"));
        }
        Ok(profiles)
    }

    /// Returns valgrind's numbers for [`TIMER_THREADS`].
    fn timer_threads(&self) -> io::Result<Vec<String>> {
        let threads = self.send_command("v.info scheduler")?;
        // Such as `Thread 2: status = VgTs_WaitSys syscall 202 (lwpid 9186)`.
        let number_if_timer = |line: &str| {
            let (number, status) = line.strip_prefix("Thread ")?.split_once(':')?;
            let id = status.split_once("(lwpid ")?.1.strip_suffix(')')?;
            let name = fs::read_to_string(format!("/proc/{id}/comm")).ok()?;
            TIMER_THREADS.contains(&name.trim_end()).then(|| number.to_owned())
        };
        let numbers: Vec<String> = threads.lines().filter_map(number_if_timer).collect();
        if numbers.is_empty() {
            return Err(io::Error::other("valgrind lists none of the server's timer threads"));
        }
        Ok(numbers)
    }
}

/// Sums the instructions in the profiles of all threads but the excluded ones.
fn total(profiles: &str, excluded: &[String]) -> io::Result<u64> {
    let mut total = 0;
    let mut is_counted = false;
    for line in profiles.lines() {
        if let Some(thread) = line.strip_prefix("thread: ") {
            is_counted = excluded.iter().all(|number| number != thread);
        } else if is_counted && let Some(count) = line.strip_prefix("totals: ") {
            total += count.trim().parse::<u64>().map_err(io::Error::other)?;
        }
    }
    if total == 0 {
        return Err(io::Error::other("a profile without a total"));
    }
    Ok(total)
}

fn text_of(counts: &Counts) -> String {
    let mut text = "# User instructions of the server for an operation. OXKEEPER_BLESS=1 cargo \
                    xtask bench counts writes this file.\n"
        .to_owned();
    for (key, count) in counts {
        text += &format!("{key} {count:.0}\n");
    }
    text
}

fn parse(text: &str) -> Result<Counts, String> {
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.trim().is_empty());
    let parsed = lines.map(|line| {
        let (key, count) =
            line.split_once(' ').ok_or_else(|| format!("{line:?} is not a name and a number"))?;
        Ok((
            key.to_owned(),
            count.trim().parse().map_err(|_| format!("{line:?} is not a name and a number"))?,
        ))
    });
    parsed.collect()
}

/// Returns a table, and the loads that need too many more instructions than before.
fn compare_counts(counts: &Counts, baseline: &Counts, max_percent: f64) -> (String, Vec<String>) {
    let mut rows = Vec::new();
    let mut regressions = Vec::new();
    for (key, count) in counts {
        let title =
            LOADS.iter().find(|load| load.key == key).map_or(key.as_str(), |load| load.title);
        let before = baseline.iter().find(|(baseline, _)| baseline == key).map(|(_, count)| *count);
        let change = before.map_or(String::new(), |before| {
            format!("{before:.0} ({:+.1} %)", (count / before - 1.0) * 100.0)
        });
        rows.push((title, vec![format!("{count:.0}"), change.clone()]));
        if before.is_some_and(|before| *count > before * (1.0 + max_percent / 100.0)) {
            regressions.push(format!("{key} {change}"));
        }
    }
    (table("operation", &["user instructions", "before"], rows), regressions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instruction_counts_over_ten_percent_higher_are_regressions() {
        let before = parse("# comment\nget 1000\nset 5000\n").expect("two counts");
        let counts = vec![
            ("get".to_owned(), 1099.0),
            ("set".to_owned(), 5501.0),
            ("create".to_owned(), 9.0),
        ];
        let (table, regressions) = compare_counts(&counts, &before, MAX_PERCENT_MORE);
        assert_eq!(regressions, ["set 5000 (+10.0 %)"]);
        assert!(
            table
                .contains("| getData 100 B, 16 sessions x 16 outstanding | 1099 | 1000 (+9.9 %) |"),
            "{table}"
        );
        assert_eq!(parse(&text_of(&counts)), Ok(counts));
        assert!(parse("get many").is_err() && parse("get").is_err());
    }

    #[test]
    fn instruction_total_omits_excluded_threads() {
        let profiles = "thread: 1\nsummary: 12\ntotals: 30\nthread: 2\ntotals: 500\n\
                        thread: 21\ntotals: 4\n";
        assert_eq!(total(profiles, &["2".to_owned()]).expect("a total"), 34);
        assert!(total("events: Ir\n", &[]).is_err());
    }
}
