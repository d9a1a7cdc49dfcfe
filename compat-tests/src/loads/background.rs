//! Runs real clients (kazoo, Curator, Go, the official clients for Java and C) in the background,
//! which write, read and watch while the servers change, and print each reply, error and loss of the
//! connection. Their programs are `clients/kazoo/swap.py`, `clients/curator/src/Swap.java`,
//! `clients/go/events`, `clients/java/src/Events.java` and `c/events.c`. `clients/kazoo/locks.py`
//! and Curator's `Latches.java` and `Mutexes.java` hold locks instead, and print who has them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use oxkeeper_testkit::{ChildGuard, Wait};

use crate::clients::c_library::{
    Implementation, Program, Threading, command_with_library, compile,
};
use crate::servers::subject::tls::{CIPHER_SUITES, key_store_path};
use crate::support::jdk::jdk_command;
use crate::support::paths::{target_directory, workspace};
use crate::support::released::run_ok;

/// A client program in a process of its own.
pub struct BackgroundClient {
    name: String,
    child: ChildGuard,
    input: Option<ChildStdin>,
    output: Arc<Mutex<Vec<String>>>,
    reader: Option<JoinHandle<()>>,
    /// Keeps the program's file.
    _program: Option<Program>,
}

/// A client library that supports TLS.
#[derive(Clone, Copy, Debug)]
pub enum Library {
    Java,
    Curator,
    Kazoo,
    Go,
    C(Implementation),
}

/// Summary of a client's output.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Paths of nodes whose creation was acknowledged.
    pub acknowledged: Vec<String>,
    /// Number of errors of each kind.
    pub errors: BTreeMap<String, u64>,
    /// How often the client has lost its connection.
    pub disconnections: u64,
    /// Whether the session was lost.
    pub is_session_lost: bool,
    /// Session ids at the start and at the end.
    pub sessions: Vec<String>,
}

impl BackgroundClient {
    /// # Panics
    /// If `cargo xtask prerequisites` has not been run.
    pub fn kazoo(addresses: &[SocketAddr]) -> BackgroundClient {
        BackgroundClient::kazoo_below(addresses, "")
    }

    /// As [`BackgroundClient::kazoo`], with this chroot.
    pub fn kazoo_below(addresses: &[SocketAddr], root: &str) -> BackgroundClient {
        let mut command = Command::new(prepared("venv/bin/python"));
        command.arg("-B").arg(sources().join("kazoo/swap.py")).arg(hosts(addresses) + root);
        BackgroundClient::run("kazoo", command)
    }

    /// # Panics
    /// If `cargo xtask prerequisites` has not been run.
    pub fn curator(addresses: &[SocketAddr]) -> BackgroundClient {
        let mut command = java("curator", "curator/src/Swap.java");
        command.arg("Swap").arg(hosts(addresses));
        BackgroundClient::run("curator", command)
    }

    /// Holds a kazoo `Lock` through each of `holders`, for which a client of `contenders` waits.
    ///
    /// # Panics
    /// If `cargo xtask prerequisites` has not been run.
    pub fn kazoo_locks(
        timeout_ms: i32,
        holders: &[SocketAddr],
        contenders: &[SocketAddr],
    ) -> BackgroundClient {
        let mut command = Command::new(prepared("venv/bin/python"));
        command.arg("-B").arg(sources().join("kazoo/locks.py"));
        command
            .arg(timeout_ms.to_string())
            .arg(hosts(contenders))
            .args(holders.iter().map(ToString::to_string));
        BackgroundClient::run("kazoo", command)
    }

    /// As [`BackgroundClient::kazoo_locks`], with Curator's `LeaderLatch`.
    ///
    /// # Panics
    /// If `cargo xtask prerequisites` has not been run.
    pub fn curator_latches(
        timeout_ms: i32,
        holders: &[SocketAddr],
        contenders: &[SocketAddr],
    ) -> BackgroundClient {
        let mut command = java("curator", "curator/src/Latches.java");
        command
            .arg("Latches")
            .arg(timeout_ms.to_string())
            .arg(hosts(contenders))
            .args(holders.iter().map(ToString::to_string));
        BackgroundClient::run("curator", command)
    }

    /// Contends for Curator's `InterProcessMutex` with a client of each of these servers.
    ///
    /// # Panics
    /// If `cargo xtask prerequisites` has not been run.
    pub fn curator_mutexes(addresses: &[SocketAddr]) -> BackgroundClient {
        let mut command = java("curator", "curator/src/Mutexes.java");
        command.arg("Mutexes").args(addresses.iter().map(ToString::to_string));
        BackgroundClient::run("curator", command)
    }

    /// The clients of the fault matrix, on the servers from index `first_running` on.
    pub(crate) fn curator_faults(
        first_running: usize,
        addresses: &[SocketAddr],
    ) -> BackgroundClient {
        let mut command = java("curator", "curator/src/Faults.java");
        command.arg("Faults").arg((first_running + 1).to_string());
        command.args(addresses.iter().map(ToString::to_string));
        BackgroundClient::run("curator", command)
    }

    /// The official client, of the version whose jars are in this directory: `java-3.8` or
    /// `java-3.9`.
    ///
    /// # Panics
    /// If `cargo xtask prerequisites` has not been run.
    pub fn java(jars: &str, addresses: &[SocketAddr]) -> BackgroundClient {
        BackgroundClient::java_below(jars, addresses, "")
    }

    fn java_below(jars: &str, addresses: &[SocketAddr], root: &str) -> BackgroundClient {
        let mut command = java(jars, "java/src/Events.java");
        command.arg("Events").arg(hosts(addresses)).arg(format!("{root}/{jars}"));
        BackgroundClient::run(jars, command)
    }

    /// The threaded C library.
    ///
    /// # Panics
    /// If `cargo xtask prerequisites` has not been run, or our library is not installed.
    pub fn c(implementation: Implementation, addresses: &[SocketAddr]) -> BackgroundClient {
        BackgroundClient::c_below(implementation, addresses, "")
    }

    fn c_below(
        implementation: Implementation,
        addresses: &[SocketAddr],
        root: &str,
    ) -> BackgroundClient {
        let name = format!("c-{implementation:?}");
        let program = compile("events.c", Threading::Multi, implementation, &[]);
        let mut command = command_with_library(&program.path, Threading::Multi, implementation);
        command.arg(hosts(addresses)).arg(format!("{root}/{name}"));
        let mut client = BackgroundClient::run(&name, command);
        client._program = Some(program);
        client
    }

    fn go_below(addresses: &[SocketAddr], root: &str) -> BackgroundClient {
        let mut command = Command::new(go_events());
        command.arg(hosts(addresses)).arg(format!("{root}/go"));
        BackgroundClient::run("go", command)
    }

    /// Apache's clients for Java and C, kazoo and go-zookeeper. They write below the znode `root`.
    pub(crate) fn of_each_library(addresses: &[SocketAddr], root: &str) -> Vec<BackgroundClient> {
        vec![
            BackgroundClient::java_below("java-3.9", addresses, root),
            BackgroundClient::c_below(Implementation::Apache, addresses, root),
            BackgroundClient::kazoo_below(addresses, root),
            BackgroundClient::go_below(addresses, root),
        ]
    }

    /// A client with mutual TLS and the certificate `CN=client,O=Acme,C=DE`.
    ///
    /// # Panics
    /// If `cargo xtask prerequisites` has not been run.
    pub fn over_tls(library: Library, address: SocketAddr) -> BackgroundClient {
        let address = address.to_string();
        let files = ["ca.pem", "client.crt", "client.key"].map(key_store_path).join(",");
        let name = format!("{library:?}");
        let mut program = None;

        let mut command;
        match library {
            Library::Java => {
                command = java("java-3.9", "java/src/Events.java");
                command.args(java_tls_properties()).args(["Events", &address, "/java"]);
            }
            Library::Curator => {
                command = java("curator", "curator/src/Swap.java");
                command.args(java_tls_properties()).args(["Swap", &address]);
            }
            Library::Kazoo => {
                command = Command::new(prepared("venv/bin/python"));
                command.arg("-B").arg(sources().join("kazoo/swap.py")).args([address, files]);
            }
            Library::Go => {
                command = Command::new(go_events());
                command.args([&address, "/go", &files]);
            }
            Library::C(implementation) => {
                let flags = ["-DHAVE_OPENSSL_H"];
                let built = compile("events.c", Threading::Multi, Implementation::Oxkeeper, &flags);
                command = command_with_library(&built.path, Threading::Multi, implementation);
                command.args([address, format!("/c-{implementation:?}"), files]);
                // Debian's build of Apache's library has no TLS.
                if implementation == Implementation::Apache {
                    let directory = target_directory().join("capi-secure");
                    assert!(directory.exists(), "run `cargo xtask prerequisites`");
                    command.env("LD_LIBRARY_PATH", directory);
                }
                program = Some(built);
            }
        }

        let mut client = BackgroundClient::run(&name, command);
        client._program = program;
        client
    }

    fn run(name: &str, mut command: Command) -> BackgroundClient {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = ChildGuard::spawn(&mut command);
        let output = child.stdout.take().expect("output of a client");
        let lines_read = Arc::new(Mutex::new(Vec::new()));
        let lines = Arc::clone(&lines_read);
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                lines.lock().unwrap_or_else(PoisonError::into_inner).push(line);
            }
        });
        let mut background = BackgroundClient {
            name: name.to_owned(),
            input: child.stdin.take(),
            child,
            output: lines_read,
            reader: Some(reader),
            _program: None,
        };
        background.wait_until("ready", |lines| lines.iter().any(|line| line == "ready"));
        background
    }

    /// Waits until a condition holds for the lines that the program has printed, and returns them.
    ///
    /// # Panics
    /// If that takes too long or the program exits.
    pub fn wait_until(&mut self, what: &str, holds: impl Fn(&[String]) -> bool) -> Vec<String> {
        let wait = Wait::DEFAULT.every(Duration::from_millis(20));
        wait.for_ok(format!("{what:?} in the output of {}", self.name), || {
            let lines = self.output.lock().unwrap_or_else(PoisonError::into_inner).clone();
            if holds(&lines) {
                return Ok(lines);
            }
            let last = format!("last lines: {:#?}", &lines[lines.len().saturating_sub(20)..]);
            if let Some(status) = self.child.try_wait().expect("waitable") {
                panic!("{} ended with {status} before {what:?}; {last}", self.name);
            }
            Err(last)
        })
    }

    pub(crate) fn send(&mut self, line: &str) {
        writeln!(self.input.as_mut().expect("input of a client"), "{line}")
            .expect("a client that runs");
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the id of the client's first session.
    pub(crate) fn session(&self) -> i64 {
        let lines = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        let digits = lines.iter().find_map(|line| line.strip_prefix("session "));
        i64::from_str_radix(digits.expect("a client that is ready"), 16).expect("a session id")
    }

    fn count(&self, is_wanted: impl Fn(&str) -> bool) -> usize {
        self.output
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .filter(|line| is_wanted(line))
            .count()
    }

    /// How often the client has lost its connection so far.
    pub fn disconnections(&self) -> usize {
        self.count(|line| line == "disconnected")
    }

    /// Waits for `more` acknowledged writes.
    ///
    /// # Panics
    /// If that takes too long or the program exits.
    pub fn wait_for(&mut self, more: usize, why: &str) {
        let wanted = self.count(|line| line.starts_with("acknowledged ")) + more;
        self.wait_until(&format!("{wanted} writes: {why}"), |lines| {
            lines.iter().filter(|line| line.starts_with("acknowledged ")).count() >= wanted
        });
    }

    /// Ends the program and summarises its output.
    ///
    /// # Panics
    /// If it does not end in time.
    pub fn end(mut self) -> Report {
        self.send("end");
        self.wait_until("done", |lines| lines.iter().any(|line| line == "done"));
        self.child.kill().expect("a process of ours");
        self.child.wait().expect("waitable");
        self.reader.take().map(JoinHandle::join);
        let mut report = Report::default();
        for line in self.output.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            match line.split_once(' ') {
                Some(("acknowledged", path)) => report.acknowledged.push(path.to_owned()),
                Some(("error", kind)) => *report.errors.entry(kind.to_owned()).or_default() += 1,
                Some(("session", id)) => report.sessions.push(id.to_owned()),
                _ => {
                    report.disconnections += u64::from(line == "disconnected");
                    report.is_session_lost |= line == "lost";
                }
            }
        }
        report
    }
}

impl Report {
    /// Describes every error that a client must not see while members are replaced one after the
    /// other.
    pub fn violations(&self, name: &str) -> Vec<String> {
        let mut violations: Vec<String> = self
            .errors
            .iter()
            .filter(|(kind, _)| *kind != "ConnectionLoss")
            .map(|(kind, count)| format!("{name}: {count} x {kind}"))
            .collect();
        if self.is_session_lost {
            violations.push(format!("{name}: the session was lost"));
        }
        if self.sessions.len() != 2 || self.sessions[0] != self.sessions[1] {
            violations.push(format!("{name}: sessions {:?}", self.sessions));
        }
        violations
    }
}

/// Compiles a program of `clients` with the jars of an installed client, once in each process.
/// Returns the command without the class's name.
fn java(jars: &str, source: &str) -> Command {
    static COMPILED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let directory = prepared(jars);
    let classes = target_directory().join("clients").join(format!("classes-background-{jars}"));
    let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
    if !compiled.contains(&classes.join(source)) {
        fs::create_dir_all(&classes).expect("directory of classes");
        let mut compile = jdk_command("javac");
        compile
            .args(["-J-XX:+UseSerialGC", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-nowarn"])
            .arg("-d")
            .arg(&classes)
            .arg("-cp")
            .arg(format!("{}/*", directory.display()));
        let output = compile.arg(sources().join(source)).output().expect("javac runs");
        assert!(output.status.success(), "javac: {}", String::from_utf8_lossy(&output.stderr));
        compiled.insert(classes.join(source));
    }
    let mut command = jdk_command("java");
    command.args([
        "-Xms32m",
        "-Xmx128m",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        "-XX:-UsePerfData",
        "-cp",
    ]);
    command.arg(format!("{}:{}/*", classes.display(), directory.display()));
    command
}

fn java_tls_properties() -> [String; 6] {
    [
        "client.secure=true".to_owned(),
        "clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty".to_owned(),
        format!("ssl.keyStore.location={}", key_store_path("client.pem")),
        format!("ssl.trustStore.location={}", key_store_path("ca.pem")),
        "ssl.enabledProtocols=TLSv1.3,TLSv1.2".to_owned(),
        format!("ssl.ciphersuites={}", CIPHER_SUITES.join(",")),
    ]
    .map(|property| format!("-Dzookeeper.{property}"))
}

/// Compiles the Go program, once in each process.
fn go_events() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
        let program = target_directory().join("clients/go-events");
        let mut go = Command::new("go");
        go.args(["build", "-o"]).arg(&program).arg("./events");
        run_ok(go.current_dir(sources().join("go")));
        program
    });
    &PROGRAM
}

fn hosts(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn sources() -> PathBuf {
    workspace().join("compat-tests/clients")
}

fn prepared(name: &str) -> PathBuf {
    let path = target_directory().join("clients").join(name);
    assert!(path.exists(), "{} is missing: run `cargo xtask prerequisites`", path.display());
    path
}
