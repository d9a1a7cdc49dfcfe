//! `cargo xtask real spark|flink|clickhouse`: runs a system on three of our servers and kills the
//! one that leads with SIGKILL. The system knows only the other two, and must not notice. CI does
//! not run this.
//!
//! `OXKEEPER_REAL_SERVER` may name another command that starts a ZooKeeper server; it gets zoo.cfg
//! as its argument.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

mod clickhouse;
mod flink;
pub mod kubernetes;
mod spark;

/// Time limit of whatever must happen.
const TIMEOUT: Duration = Duration::from_secs(120);
const MEMBERS: usize = 3;
/// Time after the leader's end in which a system would react to lost connections.
const AFTERMATH: Duration = Duration::from_secs(15);

/// Runs a system: its directory, the addresses that it may know, and what kills the leader.
type System = fn(&Path, &str, &mut dyn FnMut() -> Result<(), String>) -> Result<(), String>;

/// Runs the system of this name.
///
/// # Errors
/// What it has noticed, or the step that failed. The logs of all processes are kept.
pub fn run(name: &str) -> Result<(), String> {
    let system: System = match name {
        "spark" => spark::run,
        "flink" => flink::run,
        "clickhouse" => clickhouse::run,
        _ => {
            return Err("usage: cargo xtask real \
                        hbase|hbase-kerberos|kafka|spark|flink|clickhouse|kubernetes"
                .to_owned());
        }
    };
    let scratch = std::env::temp_dir().join(format!("oxkeeper-real-{name}-{}", std::process::id()));
    fs::create_dir_all(&scratch).map_err(|error| format!("{}: {error}", scratch.display()))?;
    let outcome = Ensemble::start(&scratch).and_then(|mut ensemble| {
        let leader = ensemble.wait_for_leader()?;
        let others: Vec<String> = (0..MEMBERS)
            .filter(|index| *index != leader)
            .map(|index| ensemble.address(index))
            .collect();
        system(&scratch, &others.join(","), &mut || ensemble.kill(leader))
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

/// A child process, killed when the value is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Three members on this machine. A killed one is `None`.
struct Ensemble {
    members: Vec<(u16, Option<Running>)>,
}

impl Ensemble {
    fn start(scratch: &Path) -> Result<Ensemble, String> {
        let ports = (0..3 * MEMBERS).map(|_| free_port()).collect::<Result<Vec<u16>, String>>()?;
        let server = |index: usize| {
            format!(
                "server.{}=127.0.0.1:{}:{}\n",
                index + 1,
                ports[MEMBERS + index],
                ports[2 * MEMBERS + index]
            )
        };
        let servers: String = (0..MEMBERS).map(server).collect();
        let mut members = Vec::new();
        for (index, port) in ports[..MEMBERS].iter().enumerate() {
            let directory = scratch.join(format!("zookeeper-{}", index + 1));
            let text = format!(
                "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={port}\n\
                 clientPortAddress=127.0.0.1\nadmin.enableServer=false\n{servers}",
                directory.display()
            );
            write(&directory.join("myid"), &format!("{}\n", index + 1))?;
            write(&directory.join("zoo.cfg"), &text)?;
            let mut command = match std::env::var("OXKEEPER_REAL_SERVER") {
                Ok(other) => {
                    let mut command = Command::new("sh");
                    command.arg("-c").arg(format!("exec {other} \"$0\""));
                    command
                }
                Err(_) => Command::new(crate::clients::oxkeeper()?),
            };
            command.arg(directory.join("zoo.cfg"));
            members
                .push((*port, Some(spawn(command, scratch, &format!("zookeeper-{}", index + 1))?)));
        }
        Ok(Ensemble { members })
    }

    fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.members[index].0)
    }

    /// Waits until one running member leads and all others follow.
    fn wait_for_leader(&self) -> Result<usize, String> {
        let running =
            || self.members.iter().enumerate().filter(|(_, (_, member))| member.is_some());
        wait_until("the ensemble has a leader", || {
            let modes: Vec<(usize, String)> =
                running().filter_map(|(index, (port, _))| Some((index, mode(*port)?))).collect();
            let leader = modes.iter().find(|(_, mode)| mode == "leader")?.0;
            (modes.len() == running().count()).then_some(leader)
        })
    }

    /// Kills a member and waits for the others' next leader, and for what their clients make of it.
    fn kill(&mut self, index: usize) -> Result<(), String> {
        self.members[index].1 = None;
        let killed = Instant::now();
        let leader = self.wait_for_leader()?;
        println!(
            "server {} was killed; server {} leads after {} ms",
            index + 1,
            leader + 1,
            killed.elapsed().as_millis()
        );
        thread::sleep(AFTERMATH);
        Ok(())
    }
}

fn mode(port: u16) -> Option<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    stream.write_all(b"srvr").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    answer.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
}

/// Repeats a question until it has an answer.
fn wait_until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> Result<T, String> {
    let begun = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return Ok(answer);
        }
        if begun.elapsed() > TIMEOUT {
            return Err(format!("waited in vain until {what}"));
        }
        thread::sleep(Duration::from_millis(50));
    }
}

/// Runs a client program. Once it has printed "ready", `meanwhile` runs; then the program gets a
/// line of input, and its end says whether all went well.
fn converse(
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
    let mut client = Running(command.spawn().map_err(|error| format!("{name}: {error}"))?);
    let mut input = client.0.stdin.take().expect("input of the client");
    let mut lines = BufReader::new(client.0.stdout.take().expect("output of the client"))
        .lines()
        .map_while(Result::ok);
    if !lines.by_ref().inspect(|line| println!("{name}: {line}")).any(|line| line == "ready") {
        return Err(format!("{name} ended before it was ready"));
    }
    meanwhile()?;
    writeln!(input, "end").map_err(|error| format!("{name}: {error}"))?;
    lines.for_each(|line| println!("{name}: {line}"));
    match client.0.wait() {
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

fn spawn(mut command: Command, scratch: &Path, name: &str) -> Result<Running, String> {
    let log = log(scratch, name)?;
    command
        .stdin(Stdio::null())
        .stdout(log.try_clone().map_err(|error| error.to_string())?)
        .stderr(log);
    command.current_dir(scratch).spawn().map(Running).map_err(|error| format!("{name}: {error}"))
}

fn free_port() -> Result<u16, String> {
    oxkeeper_testkit::ports::free_port().map_err(|error| error.to_string())
}
