//! The tests `spark`, `flink` and `clickhouse` of `cargo xtask test`. Each runs that system on three
//! of our servers and kills the leader with SIGKILL. The system knows only the other two, and must
//! not notice.
//!
//! `OXKEEPER_REAL_SERVER` may name another command that starts a ZooKeeper server; it gets zoo.cfg
//! as its argument.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_testkit::launcher::{Ensemble, LOOPBACK_ONLY, Process};
use oxkeeper_testkit::{ChildGuard, Wait};

mod clickhouse;
mod flink;
pub(crate) mod kubernetes;
mod spark;

const WAIT: Wait = Wait::DEFAULT.every(Duration::from_millis(50));
const MEMBERS: usize = 3;
/// Time after the leader's end in which a system would react to lost connections.
const REACTION_TIME: Duration = Duration::from_secs(15);

/// Runs a system: its directory, the addresses that it may know, and what kills the leader.
type System = fn(&Path, &str, &mut dyn FnMut() -> Result<(), String>) -> Result<(), String>;

/// Runs the system of this name.
///
/// # Errors
/// What it has noticed, or the step that failed. The logs of all processes are kept.
pub(crate) fn run(name: &str) -> Result<(), String> {
    let system: System = match name {
        "spark" => spark::run,
        "flink" => flink::run,
        "clickhouse" => clickhouse::run,
        _ => return Err(format!("unknown system {name:?}; there are: spark, flink, clickhouse")),
    };
    let scratch = std::env::temp_dir().join(format!("oxkeeper-real-{name}-{}", std::process::id()));
    fs::create_dir_all(&scratch).map_err(|error| format!("{}: {error}", scratch.display()))?;
    let outcome = spawn_ensemble(&scratch).and_then(|mut ensemble| {
        let leader = ensemble.wait_for_leader(WAIT).map_err(|error| error.to_string())?;
        let others: Vec<String> = (0..MEMBERS)
            .filter(|index| *index != leader)
            .map(|index| ensemble.members[index].address.to_string())
            .collect();
        system(&scratch, &others.join(","), &mut || kill_member(&mut ensemble, leader))
    });
    match outcome {
        Ok(()) => {
            println!("{name} has not noticed that the leader was killed");
            let _ = fs::remove_dir_all(&scratch);
            Ok(())
        }
        Err(reason) => Err(format!("{reason}; logs are kept in {}", scratch.display())),
    }
}

fn spawn_ensemble(scratch: &Path) -> Result<Ensemble, String> {
    let settings = format!("tickTime=2000\ninitLimit=10\nsyncLimit=5\n{LOOPBACK_ONLY}");
    let mut ensemble = Ensemble::prepare(&scratch.join("zookeeper"), MEMBERS, &settings)
        .map_err(|error| error.to_string())?;
    for member in &mut ensemble.members {
        let mut command = match std::env::var("OXKEEPER_REAL_SERVER") {
            Ok(other) => {
                let mut command = Command::new("sh");
                command.arg("-c").arg(format!("exec {other} \"$0\""));
                command
            }
            Err(_) => Command::new(crate::clients::oxkeeper()?),
        };
        command.arg(member.config_path()).current_dir(scratch);
        member.spawn(&mut command).map_err(|error| error.to_string())?;
    }
    Ok(ensemble)
}

/// Kills a member, waits for the next leader, and gives the clients time to react.
fn kill_member(ensemble: &mut Ensemble, index: usize) -> Result<(), String> {
    ensemble.members[index].kill();
    let killed_at = Instant::now();
    let leader = ensemble.wait_for_leader(WAIT).map_err(|error| error.to_string())?;
    let elapsed_ms = killed_at.elapsed().as_millis();
    println!("server {} was killed; server {} leads after {elapsed_ms} ms", index + 1, leader + 1);
    thread::sleep(REACTION_TIME);
    Ok(())
}

/// Polls until the probe returns a value.
fn wait_until<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> Result<T, String> {
    WAIT.poll(|| probe().ok_or_else(|| format!("timed out waiting until {what}")))
}

/// Runs a client program. Once it has printed "ready", `meanwhile` runs; then the program gets a
/// line of input, and its end says whether all went well.
fn run_client(
    mut command: Command,
    scratch: &Path,
    name: &str,
    meanwhile: &mut dyn FnMut() -> Result<(), String>,
) -> Result<(), String> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(log(scratch, name)?)
        .current_dir(scratch);
    let mut client = ChildGuard::try_spawn(&mut command).map_err(|error| error.to_string())?;
    let mut input = client.stdin.take().expect("input of the client");
    let mut lines = BufReader::new(client.stdout.take().expect("output of the client"))
        .lines()
        .map_while(Result::ok);
    if !lines.by_ref().inspect(|line| println!("{name}: {line}")).any(|line| line == "ready") {
        return Err(format!("{name} ended before it was ready"));
    }
    meanwhile()?;
    writeln!(input, "end").map_err(|error| format!("{name}: {error}"))?;
    for line in lines {
        println!("{name}: {line}");
    }
    match client.wait() {
        Ok(status) if status.success() => Ok(()),
        status => Err(format!("{name} ended with {status:?}")),
    }
}

/// Compiles `clients/<name>/src/<class>.java` and returns the command that runs it.
fn java_program(
    scratch: &Path,
    name: &str,
    class: &str,
    options: &[&str],
) -> Result<Command, String> {
    let classes = scratch.join("classes");
    let source = crate::clients::sources().join(name).join(format!("src/{class}.java"));
    let jars = format!("{}/*", crate::clients::directory(name).display());
    crate::process::execute(
        Command::new("javac")
            .arg("-nowarn")
            .arg("-d")
            .arg(&classes)
            .arg("-cp")
            .arg(&jars)
            .arg(source),
    )?;
    let mut command = java(name, options);
    command
        .env("CLASSPATH", format!("{}:{}:{jars}", classes.display(), scratch.display()))
        .arg(class);
    Ok(command)
}

/// The command that runs a class of the system whose jars are in this directory.
fn java(name: &str, options: &[&str]) -> Command {
    let mut command = Command::new("java");
    command
        .args([
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-XX:-UsePerfData",
            "-Djava.net.preferIPv4Stack=true",
        ])
        .args(options);
    command.env("CLASSPATH", format!("{}/*", crate::clients::directory(name).display()));
    command
}

fn write(file: &Path, text: &str) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("{}: {error}", file.display());
    fs::create_dir_all(file.parent().expect("a file in a directory")).map_err(failed)?;
    fs::write(file, text).map_err(failed)
}

fn log_path(scratch: &Path, name: &str) -> PathBuf {
    scratch.join(format!("{name}.log"))
}

fn log(scratch: &Path, name: &str) -> Result<File, String> {
    File::create(log_path(scratch, name)).map_err(|error| format!("{name}.log: {error}"))
}

fn spawn(mut command: Command, scratch: &Path, name: &str) -> Result<Process, String> {
    Process::spawn(command.current_dir(scratch), &log_path(scratch, name))
        .map_err(|error| format!("{name}: {error}"))
}

fn free_port() -> Result<u16, String> {
    oxkeeper_testkit::ports::free_port().map_err(|error| error.to_string())
}
