//! Runs one server: Java 3.8.0 (Debian), Java 3.9.6 (the reference), another release or Oxkeeper.
//! Each is started as its users start it, in a temporary directory on a free loopback port, and
//! killed when the value is dropped.

pub(crate) mod shared_classes;
pub mod tls;
mod waking_main;

use std::env::consts::ARCH;
use std::fmt;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

pub use oxkeeper_testkit::TemporaryDirectory;
use oxkeeper_testkit::Wait;
use oxkeeper_testkit::launcher::{self, Process, Signal};
pub use oxkeeper_testkit::launcher::{applied_zxid, four_letter, serves};

use crate::support::jdk::LOCALE;
use crate::support::paths::{target_directory, workspace};

/// Which server to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    /// Apache ZooKeeper 3.8.0 as Debian 12 packages it.
    Java38,
    /// Apache ZooKeeper 3.9.6, the reference.
    Java39,
    /// Apache ZooKeeper 3.10.0 with the libraries of 3.9.6.
    Java310,
    /// The server of this workspace.
    Oxkeeper,
    /// A release of Apache ZooKeeper before 3.8.
    Old(OldRelease),
}

/// The old releases from Maven Central. `cargo xtask prerequisites old-java` fetches them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OldRelease {
    V3_4_5,
    V3_4_6,
    V3_4_14,
    V3_5_10,
    V3_6_4,
    V3_7_2,
}

impl OldRelease {
    pub const ALL: [Self; 6] =
        [Self::V3_4_5, Self::V3_4_6, Self::V3_4_14, Self::V3_5_10, Self::V3_6_4, Self::V3_7_2];

    pub fn version(self) -> &'static str {
        ["3.4.5", "3.4.6", "3.4.14", "3.5.10", "3.6.4", "3.7.2"][self as usize]
    }

    /// The value of `oxkeeper.compatibleWith` for this release.
    pub fn line(self) -> &'static str {
        &self.version()[..3]
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Subject::Java38 => "java-3.8.0",
            Subject::Java39 => "java-3.9.6",
            Subject::Java310 => "java-3.10.0",
            Subject::Oxkeeper => "oxkeeper",
            Subject::Old(release) => return write!(formatter, "java-{}", release.version()),
        })
    }
}

/// Configuration of a server.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// `-Dkey=value`.
    pub properties: Vec<(String, String)>,
    /// Lines of zoo.cfg. They override the defaults of [`Server::write_configuration`].
    pub lines: Vec<(String, String)>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
    /// Address of the client port; 127.0.0.1 by default.
    pub host: Option<Ipv4Addr>,
    /// Network namespace of the process, which needs root.
    pub namespace: Option<String>,
    /// Heap limit of a Java server; 512 by default. MiB.
    pub heap_mib: Option<u32>,
    /// Whether a Java server logs at level INFO, not only warnings.
    pub logs_info: bool,
}

impl Options {
    /// The options of most tests: all four-letter commands, short session timeouts, and the super
    /// user `super:secret`.
    pub fn test_defaults() -> Options {
        Options::default()
            .line("4lw.commands.whitelist", "*")
            .line("minSessionTimeout", "1000")
            .line("maxSessionTimeout", "60000")
            // Containers and TTL nodes stay during a comparison.
            .property("znode.container.checkIntervalMs", "2000000000")
            .property("zookeeper.DigestAuthenticationProvider.superDigest", SUPER_DIGEST)
    }

    pub fn property(mut self, key: &str, value: &str) -> Options {
        self.properties.push((key.to_owned(), value.to_owned()));
        self
    }

    pub fn line(mut self, key: &str, value: &str) -> Options {
        self.lines.push((key.to_owned(), value.to_owned()));
        self
    }
}

/// `super:` + base64(SHA-1("super:secret")): the digest of the super user that tests authenticate
/// as.
pub const SUPER_DIGEST: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

/// The `oxkeeper` binary; `OXKEEPER_BIN` overrides it.
pub fn oxkeeper_binary() -> PathBuf {
    std::env::var_os("OXKEEPER_BIN")
        .map_or_else(|| target_directory().join("release/oxkeeper"), PathBuf::from)
}

/// The class path of a Java release, with the configuration of its logger. The jars come first,
/// since a class path must begin with that of its archive of shared classes.
pub fn class_path(subject: Subject) -> String {
    match subject {
        Subject::Java38 => jars(subject),
        _ => format!("{}:{}", jars(subject), workspace().join("compat-tests/java").display()),
    }
}

/// The jars of a Java release, as a class path.
pub(crate) fn jars(subject: Subject) -> String {
    let (version, prerequisite) = match subject {
        Subject::Java38 => return "/usr/share/java/zookeeper.jar".to_owned(),
        Subject::Old(release) => (release.version(), "old-java"),
        Subject::Java310 => ("3.10.0", "java-3.10"),
        Subject::Java39 | Subject::Oxkeeper => ("3.9.6", "java"),
    };
    let jars = target_directory().join("compat-java").join(version);
    assert!(
        jars.join(format!("zookeeper-{version}.jar")).exists(),
        "{} is missing: run `cargo xtask prerequisites {prerequisite}`",
        jars.display()
    );

    let mut class_path = format!("{}/*", jars.display());
    if subject == Subject::Java310 {
        for library in fs::read_dir(jars.with_file_name("3.9.6")).expect("its libraries").flatten()
        {
            if !library.file_name().to_string_lossy().starts_with("zookeeper-") {
                class_path += &format!(":{}", library.path().display());
            }
        }
    }
    class_path
}

/// Copies a directory recursively.
pub fn copy_directory(from: &Path, to: &Path) {
    oxkeeper_testkit::copy_directory(from, to).expect("a copy of the directory");
}

/// Reserves a free loopback port, see [`oxkeeper_testkit::ports`].
pub fn free_port() -> u16 {
    oxkeeper_testkit::ports::free_port().expect("a free port")
}

/// Debian's package of ZooKeeper has no logger.
const LOGGER_JAR: &str = ":/usr/share/java/slf4j-simple.jar";
const INFO_LOG: &[&str] = &[
    "-Dorg.slf4j.simpleLogger.logFile=System.out",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.server.quorum.LearnerHandler=debug",
];

/// A running server.
pub struct Server {
    pub subject: Subject,
    pub options: Options,
    pub port: u16,
    /// Holds zoo.cfg, the log and, unless the options say otherwise, `data`.
    pub directory: PathBuf,
    /// The path by which our server is started, in place of [`oxkeeper_binary`].
    pub binary: Option<PathBuf>,
    /// The user and group id of the process, which needs root.
    pub user: Option<u32>,
    process: Option<Process>,
    owned: Option<TemporaryDirectory>,
}

impl Server {
    /// Starts a server on an empty directory and waits until it serves.
    pub fn start(subject: Subject, options: &Options) -> Server {
        Server::start_prepared(subject, options, |_| {})
    }

    /// Starts a server on a temporary directory that `prepare` has filled.
    pub fn start_prepared(
        subject: Subject,
        options: &Options,
        prepare: impl FnOnce(&Path),
    ) -> Server {
        let owned = TemporaryDirectory::new();
        prepare(&owned.path);
        let mut server = Server::prepare(subject, options, &owned.path);
        server.owned = Some(owned);
        server.launch();
        server
    }

    /// Starts a server on `directory/data`, which stays when the server is dropped.
    pub fn start_in(subject: Subject, options: &Options, directory: &Path) -> Server {
        let mut server = Server::prepare(subject, options, directory);
        server.launch();
        server
    }

    /// Starts a server without waiting, for starts that should fail.
    pub fn spawn_in(subject: Subject, options: &Options, directory: &Path) -> Server {
        let mut server = Server::prepare(subject, options, directory);
        server.spawn();
        server
    }

    /// Writes zoo.cfg without starting the server.
    pub fn prepare(subject: Subject, options: &Options, directory: &Path) -> Server {
        let set_port = options.lines.iter().rev().find(|(key, _)| key == "clientPort");
        let port = set_port.map_or_else(free_port, |(_, port)| port.parse().unwrap_or(1));
        let server = Server {
            subject,
            options: options.clone(),
            port,
            directory: directory.to_owned(),
            binary: None,
            user: None,
            owned: None,
            process: None,
        };
        server.write_configuration();
        server
    }

    /// Writes zoo.cfg from the options.
    pub fn write_configuration(&self) {
        let data_directory = self.data_directory().display().to_string();
        let port = self.port.to_string();
        let host = self.address().ip().to_string();
        let defaults = [
            ("tickTime", "500"),
            ("dataDir", &data_directory),
            ("clientPort", &port),
            ("clientPortAddress", &host),
            ("admin.enableServer", "false"),
            // Syncs are slow on virtual machines, and most tests do not need durability. Those with
            // kill -9 switch them on again.
            ("forceSync", "no"),
        ];
        let lines = self.options.lines.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        launcher::write_config(&self.directory, defaults.into_iter().chain(lines))
            .expect("zoo.cfg");
    }

    pub fn configuration(&self) -> PathBuf {
        self.directory.join("zoo.cfg")
    }

    pub fn data_directory(&self) -> PathBuf {
        self.directory.join("data")
    }

    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((self.options.host.unwrap_or(Ipv4Addr::LOCALHOST), self.port))
    }

    /// The command that starts this server, without the program's arguments.
    pub fn command(&self) -> Command {
        let program = if self.subject == Subject::Oxkeeper {
            self.binary.clone().unwrap_or_else(oxkeeper_binary)
        } else {
            PathBuf::from("java")
        };
        let mut command = match &self.options.namespace {
            // `ip` replaces itself by the program, so the process id stays.
            Some(namespace) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", namespace]).arg(program);
                command
            }
            None => Command::new(program),
        };
        if self.subject != Subject::Oxkeeper {
            let heap = format!("-Xmx{}m", self.options.heap_mib.unwrap_or(512));
            command.args([
                &heap,
                "-Xms32m",
                "-XX:+UseSerialGC",
                "-XX:TieredStopAtLevel=1",
                "-Xshare:auto",
            ]);
            command.args(shared_classes::options(self.subject, &self.options));
        }
        for (key, value) in &self.options.properties {
            command.arg(format!("-D{key}={value}"));
        }
        if self.subject != Subject::Oxkeeper {
            let mut class_path = class_path(self.subject);
            if self.options.logs_info {
                if self.subject == Subject::Java38 {
                    class_path += LOGGER_JAR;
                }
                command.args(INFO_LOG);
                command.arg(format!(
                    "-Dlogback.configurationFile={}",
                    workspace().join("compat-tests/java/logback-info.xml").display()
                ));
            }
            if self.subject == Subject::Java38 {
                // Only Debian's own JDK knows where Debian keeps the native library of Snappy.
                command.arg(format!("-Djava.library.path=/usr/lib/{ARCH}-linux-gnu/jni"));
            }
            if matches!(self.subject, Subject::Old(_)) {
                command.arg("-Dlog4j.configuration=log4j-old-releases.properties");
                // They read the Kerberos realm from a class that Java 17 does not export.
                command.arg("--add-exports=java.security.jgss/sun.security.krb5=ALL-UNNAMED");
            }
            let main = if !matches!(self.subject, Subject::Java39 | Subject::Java310) {
                class_path += &format!(":{}", waking_main::directory().display());
                waking_main::CLASS
            } else {
                "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            };
            command.args(["-cp", &class_path, main]);
        }
        if let Some(id) = self.user {
            command.uid(id).gid(id);
        }
        // The default on a production machine, whatever the size of this one.
        let reactors = std::env::var("OXKEEPER_REACTORS").unwrap_or_else(|_| "8".to_owned());
        command
            .env("OXKEEPER_REACTORS", reactors)
            .envs([LOCALE])
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .envs(self.options.environment.iter().cloned());
        command
    }

    /// Starts the process with zoo.cfg, without waiting.
    pub fn spawn(&mut self) {
        self.spawn_with(&[self.configuration().display().to_string()]);
    }

    /// Starts the process with these arguments, without waiting.
    pub fn spawn_with(&mut self, arguments: &[String]) {
        let process = Process::spawn(self.command().args(arguments), &self.log_path());
        self.process = Some(self.expect_ok(process));
    }

    fn launch(&mut self) {
        self.spawn();
        self.wait_until_serving();
    }

    /// Waits until `srvr` shows a mode.
    ///
    /// # Panics
    /// If the process exits or does not serve in time.
    pub fn wait_until_serving(&mut self) {
        if let Some(status) = self.wait_until_serving_or_exited() {
            panic!("{} exited with {status}:\n{}", self.subject, self.log_tail());
        }
    }

    /// Waits until `srvr` shows a mode (`None`) or the process has exited.
    ///
    /// # Panics
    /// If neither happens in time.
    pub fn wait_until_serving_or_exited(&mut self) -> Option<ExitStatus> {
        let address = self.address();
        let result = self.process.as_mut().expect("spawned").wait_until_serving_or_exited(address);
        let status = self.expect_ok(result);
        if status.is_some() {
            self.process = None;
        }
        status
    }

    /// Waits for a condition; a failure shows the end of the log.
    #[track_caller]
    pub fn wait_until(&self, what: impl fmt::Display, condition: impl FnMut() -> bool) {
        let holds = Wait::DEFAULT.holds(condition);
        assert!(holds, "{}: timed out waiting for {what}:\n{}", self.subject, self.log_tail());
    }

    /// Waits until the log contains this text.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        self.wait_until(format!("{text:?} in the log"), || self.log().contains(text));
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut().and_then(Process::exit_status)
    }

    pub fn log_path(&self) -> PathBuf {
        self.directory.join("server.log")
    }

    /// The server's whole log.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log_path()).unwrap_or_default()).into_owned()
    }

    /// The end of the server's log, for messages. One stack trace can push a line out of it.
    pub fn log_tail(&self) -> String {
        launcher::log_tail(&self.log_path())
    }

    pub fn process_id(&self) -> u32 {
        self.process().id()
    }

    /// Kills the process with SIGKILL; the directory stays.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM and waits until the process has exited.
    pub fn terminate(&mut self) -> ExitStatus {
        self.expect_ok(self.process().signal(Signal::TERM));
        self.wait_for_exit()
    }

    /// Pauses the process with SIGSTOP, and waits until that has taken effect.
    pub fn pause(&self) {
        self.expect_ok(self.process().pause());
    }

    /// Resumes the paused process with SIGCONT.
    pub fn resume(&self) {
        self.expect_ok(self.process().signal(Signal::CONT));
    }

    fn process(&self) -> &Process {
        self.process.as_ref().expect("running")
    }

    #[track_caller]
    fn expect_ok<T>(&self, result: io::Result<T>) -> T {
        match result {
            Ok(value) => value,
            Err(error) => panic!("{}: {error}", self.subject),
        }
    }

    /// Waits until the process exits by itself.
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let mut process = self.process.take().expect("running");
        self.expect_ok(process.wait_for_exit(Wait::DEFAULT))
    }

    /// Starts the server again on the same directory and port.
    pub fn restart(&mut self) {
        assert!(self.process.is_none(), "still running");
        self.launch();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();

        // A test that kills and restarts servers would otherwise miss a failed assertion.
        if !std::thread::panicking() && self.log_path().is_file() {
            let log = self.log();
            let from_panic = log.lines().skip_while(|line| !line.contains(" panicked at "));
            let message: Vec<&str> = from_panic.take(4).collect();
            assert!(message.is_empty(), "the server panicked:\n{}", message.join("\n"));
        }

        self.owned.take();
    }
}

/// Runs a scenario in which a client connects while a standalone server starts. On Java it is tried
/// up to three times, on Oxkeeper once.
///
/// Java accepts connections before it has a database. Closing one of those fails with a
/// `NullPointerException` and leaves the socket open. The client then waits for an answer until its
/// session has expired.
pub fn retry_java_startup_race<T>(is_java: bool, scenario: impl Fn() -> T) -> T {
    let spare_tries = if is_java { 2 } else { 0 };
    (0..spare_tries)
        .find_map(|_| {
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(&scenario));
            outcome.inspect_err(|_| println!("Java's reference is tried again")).ok()
        })
        .unwrap_or_else(&scenario)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "epoch-promised-once")]
    fn a_panic_in_the_log_fails_the_test_even_after_a_restart() {
        let directory = TemporaryDirectory::new();
        let server = Server::prepare(Subject::Oxkeeper, &Options::test_defaults(), &directory.path);
        let log = "thread 'QuorumPeer' panicked at peer.rs:1:1:\nepoch-promised-once\nStarted\n";
        fs::write(server.log_path(), log).unwrap();
    }
}
