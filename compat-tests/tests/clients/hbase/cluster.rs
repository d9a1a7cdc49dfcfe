//! The processes of a cluster of Hadoop and HBase, each with a configuration directory and a log of
//! its own.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, copy_directory};
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_testkit::{ChildGuard, Wait};

/// Waits for a part of the cluster to start. Generous, because the machine may be busy.
pub(super) const STARTUP: Wait =
    Wait::DEFAULT.within(Duration::from_secs(300)).every(Duration::from_millis(200));
/// What the active master logs when it has started.
const MASTER_READY: &str = "Master has completed initialization";
/// Packages that Hadoop accesses by reflection, which the JVM must be told to allow.
const OPENED_PACKAGES: &[&str] = &[
    "java.base/java.lang",
    "java.base/java.lang.reflect",
    "java.base/java.io",
    "java.base/java.net",
    "java.base/java.nio",
    "java.base/java.util",
    "java.base/java.util.concurrent",
    "java.base/sun.nio.ch",
    "java.base/sun.security.x509",
    "java.base/jdk.internal.ref",
];
const LOGGING: &str = "log4j.rootLogger=INFO,err\nlog4j.appender.err=org.apache.log4j.\
                       ConsoleAppender\nlog4j.appender.err.target=System.err\nlog4j.appender.err.\
                       layout=org.apache.log4j.PatternLayout\nlog4j.appender.err.layout.\
                       ConversionPattern=%d %p [%t] %c{2}: %m%n\n";

/// A release line of HBase. `clients/hbase/pom.xml` names its release.
#[derive(Clone, Copy)]
pub(super) enum Release {
    HBase2,
    HBase3,
}

impl Release {
    /// Returns the directory of its libraries, which include HDFS.
    fn libraries(self) -> PathBuf {
        let name = match self {
            Release::HBase2 => "hbase-2",
            Release::HBase3 => "hbase-3",
        };
        let directory = target_directory().join("clients").join(name);
        assert!(
            directory.join("made-from").exists(),
            "{} is missing: run `cargo xtask test clients::hbase`",
            directory.display()
        );
        directory
    }
}

/// Properties of a configuration file.
pub(super) type Settings = Vec<(String, String)>;

/// Makes settings from names and texts.
pub(super) fn settings<const N: usize>(pairs: [(&str, &str); N]) -> Settings {
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec()
}

/// Dropping the value kills the processes. After a failure their logs are kept.
pub(super) struct Cluster {
    pub directory: TemporaryDirectory,
    /// The unpacked classes and the jars of HBase and HDFS.
    class_path: String,
    /// Further options of each JVM, by the name of the process.
    pub options: fn(&Cluster, &str) -> Vec<String>,
    processes: BTreeMap<String, ChildGuard>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let names: Vec<String> = self.processes.keys().cloned().collect();
        for name in &names {
            self.kill(name);
        }
        if std::thread::panicking() {
            let kept = target_directory().join("hbase-logs");
            let _ = fs::remove_dir_all(&kept);
            copy_directory(&self.path("log"), &kept);
            eprintln!("the logs are kept in {}", kept.display());
        }
    }
}

impl Cluster {
    pub(super) fn new(release: Release, options: fn(&Cluster, &str) -> Vec<String>) -> Cluster {
        let cluster = Cluster {
            directory: TemporaryDirectory::new(),
            class_path: format!("{0}:{0}/*", release.libraries().display()),
            options,
            processes: BTreeMap::new(),
        };
        fs::create_dir_all(cluster.path("log")).expect("a directory");
        cluster
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path.join(name)
    }

    /// Returns the URL of a path in the cluster's directory.
    pub(super) fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display())
    }

    /// Writes a configuration file of one process.
    pub(super) fn configure(&self, process: &str, file: &str, settings: &Settings) {
        let directory = self.path(&format!("conf-{process}"));
        fs::create_dir_all(&directory).expect("a directory");
        let properties: String = settings
            .iter()
            .map(|(name, value)| {
                format!("<property><name>{name}</name><value>{value}</value></property>\n")
            })
            .collect();
        fs::write(directory.join(file), format!("<configuration>\n{properties}</configuration>\n"))
            .expect("a configuration file");
        fs::write(directory.join("log4j.properties"), LOGGING).expect("the logger's configuration");
    }

    /// Returns the command that runs a Java class as a configured process, which writes to a log.
    pub(super) fn java(&self, process: &str, class: &str, arguments: &[&str]) -> Command {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.path("log").join(format!("{process}.log")))
            .expect("a log");
        let mut command = jdk_command("java");
        command.args([
            "-Xmx640m",
            "-Xms32m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-XX:-UsePerfData",
        ]);
        command.arg("-Djava.net.preferIPv4Stack=true").args((self.options)(self, process));
        for package in OPENED_PACKAGES {
            command.arg("--add-opens").arg(format!("{package}=ALL-UNNAMED"));
        }
        let (configuration, classes) =
            (self.path(&format!("conf-{process}")), self.path("classes"));
        command.arg("-cp").arg(format!(
            "{}:{}:{}",
            configuration.display(),
            classes.display(),
            self.class_path
        ));
        command.arg(class).args(arguments).current_dir(&self.directory.path);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a descriptor")).stderr(log);
        command
    }

    /// Starts a server without waiting.
    pub(super) fn start(&mut self, process: &str, class: &str, arguments: &[&str]) {
        let child = ChildGuard::spawn(&mut self.java(process, class, arguments));
        assert!(self.processes.insert(process.to_owned(), child).is_none(), "{process} runs");
    }

    /// Returns what a process has logged.
    pub(super) fn log(&self, process: &str) -> String {
        fs::read_to_string(self.path("log").join(format!("{process}.log"))).unwrap_or_default()
    }

    /// Starts a server again if it has ended by itself, as a service manager does.
    pub(super) fn restart_if_exited(&mut self, process: &str, class: &str) {
        let child =
            self.processes.get_mut(process).unwrap_or_else(|| panic!("{process} was not started"));
        if child.try_wait().expect("waitable").is_some() {
            self.processes.remove(process);
            self.start(process, class, &[]);
        }
    }

    /// Runs a tool to its end.
    pub(super) fn run(&self, process: &str, class: &str, arguments: &[&str]) {
        let status = self.java(process, class, arguments).status().expect("java runs");
        assert!(status.success(), "{class} {arguments:?} ended with {status}");
    }

    /// Kills a server with SIGKILL.
    pub(super) fn kill(&mut self, process: &str) {
        let mut child =
            self.processes.remove(process).unwrap_or_else(|| panic!("{process} does not run"));
        let _ = child.kill();
        let _ = child.wait();
    }

    /// Compiles the client programs, and runs one. Each of its lines that begins with `@` asks for
    /// something that `execute` does.
    pub(super) fn run_client(
        &mut self,
        program: &str,
        arguments: &[&str],
        mut execute: impl FnMut(&mut Cluster, &str),
    ) {
        let sources = workspace().join("compat-tests/clients/hbase/src");
        let mut compile = jdk_command("javac");
        compile.args(["-nowarn", "-d"]).arg(self.path("classes")).arg("-cp").arg(&self.class_path);
        compile.args(fs::read_dir(sources).expect("sources").flatten().map(|entry| entry.path()));
        assert!(
            compile.status().expect("javac runs").success(),
            "the client programs cannot be compiled"
        );

        // The client of HBase 3 exits if no master has written the cluster's id to ZooKeeper yet.
        STARTUP.until("the start of a master", || {
            self.processes.keys().any(|process| self.log(process).contains(MASTER_READY))
        });

        let mut command = self.java("client", program, arguments);
        let mut client = ChildGuard::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let mut client_input = client.stdin.take().expect("input of the client");
        let output = BufReader::new(client.stdout.take().expect("output of the client"));
        // Killed with the others if something fails.
        self.processes.insert("client".to_owned(), client);
        for line in output.lines() {
            let line = line.expect("output of the client");
            println!("  {line}");
            if let Some(action) = line.strip_prefix('@') {
                execute(self, action);
                writeln!(client_input, "done").expect("answer to the client");
            }
        }
        let status = self.processes.remove("client").expect("the client").wait_for_exit();
        assert!(status.success(), "the client ended with {status}");
    }
}
