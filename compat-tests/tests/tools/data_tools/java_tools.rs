//! Runs ZooKeeper's data tools in one JVM per test, because starting a JVM costs more than a run.
//!
//! It is a JVM of JDK 17, whose dates Oxkeeper prints. Since JDK 20, `TxnLogToolkit` puts U+202F
//! instead of a space before AM and PM.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;

use oxkeeper_compat_tests::servers::subject::{Subject, TemporaryDirectory, class_path};
use oxkeeper_compat_tests::servers::tools::Outcome;
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::{ChildGuard, jdk_17_program};

static CLASSES: LazyLock<PathBuf> = LazyLock::new(|| {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("tool-runner");
    let mut javac = jdk_command(jdk_17_program("javac"));
    javac.args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none", "-nowarn"]);
    javac.args(["-cp", &class_path(Subject::Java39), "-d"]).arg(&directory);
    javac.arg(workspace().join("compat-tests/tests/tools/data_tools/ToolRunner.java"));
    let output = javac.output().expect("javac");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    directory
});

/// A running `ToolRunner.java`. Static fields of the tools outlive a run, so
/// `SnapshotFormatter -json`, which numbers the znodes with one, may run only once.
pub(super) struct JavaTools {
    process: ChildGuard,
    working_directory: PathBuf,
    streams: TemporaryDirectory,
}

impl JavaTools {
    /// The working directory must not be deleted afterwards, since a JVM cannot change it.
    pub(super) fn start(working_directory: &Path) -> Self {
        let streams = TemporaryDirectory::new();
        let mut java = jdk_command(jdk_17_program("java"));
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]);
        java.arg("-cp").arg(format!("{}:{}", class_path(Subject::Java39), CLASSES.display()));
        java.arg("ToolRunner").arg(&streams.path).current_dir(working_directory);
        // The settings with which `run_class` starts Oxkeeper's tools.
        java.env("TZ", "Europe/Berlin");
        let process = ChildGuard::spawn(java.stdin(Stdio::piped()).stdout(Stdio::piped()));
        Self { process, working_directory: working_directory.to_owned(), streams }
    }

    /// Runs a main class below `org.apache.zookeeper`. Log lines are removed from its output.
    pub(super) fn run(
        &mut self,
        class: &str,
        arguments: &[&str],
        directory: &Path,
        input: &str,
    ) -> Outcome {
        assert_eq!(directory, self.working_directory);
        fs::write(self.streams.path.join("stdin"), input).expect("writable");
        let request = [&[class], arguments].concat().join("\t");
        let requests = self.process.stdin.as_mut().expect("piped");
        writeln!(requests, "org.apache.zookeeper.{request}").expect("the JVM runs");
        let lines = BufReader::new(self.process.stdout.as_mut().expect("piped")).lines();
        let code =
            lines.map_while(Result::ok).find_map(|line| line.strip_prefix("exit ")?.parse().ok());
        // SnapshotRecursiveSummary calls `System.exit` directly.
        let has_exited = code.is_none();
        let code = code.or_else(|| self.process.wait_for_exit().code());

        let [output, errors] = ["stdout", "stderr"].map(|name| {
            let bytes = fs::read(self.streams.path.join(name)).expect(name);
            String::from_utf8_lossy(&bytes).into_owned()
        });
        let is_logged = |line: &str| line.get(23..).is_some_and(|rest| rest.starts_with(" [myid:"));
        let output = output.split_inclusive('\n').filter(|line| !is_logged(line)).collect();
        if has_exited {
            *self = Self::start(directory);
        }
        Outcome { code, output, errors }
    }
}
