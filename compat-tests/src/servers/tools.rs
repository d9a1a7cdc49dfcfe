//! Runs Java's command line tools and ours with the same arguments, and keeps their output and exit
//! code.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::{Mutex, PoisonError};

use crate::servers::subject::{Subject, class_path, oxkeeper_binary, shared_classes};
use crate::support::jdk::{LOCALE, jdk_command};
use crate::support::released::run_ok;

/// Exit code and output of a tool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub code: Option<i32>,
    pub output: String,
    pub errors: String,
}

/// Returns a JVM that is tuned for a short life, and for the classes of this release. The caller
/// adds the class path, which should begin with [`class_path`].
pub fn short_lived_java(subject: Subject) -> Command {
    let mut command = jdk_command("java");
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]);
    // A JVM that runs a source file cannot use the archive, and would say so in the output.
    command.args(["-Xlog:disable", &shared_classes::option(subject)]);
    command
}

/// Runs a main class of Java 3.9.6 (`server.SnapshotFormatter`), or our replacement for it.
pub fn run_class(
    subject: Subject,
    class: &str,
    arguments: &[&str],
    directory: &Path,
    input: &str,
) -> Outcome {
    let mut command = match subject {
        Subject::Oxkeeper => Command::new(oxkeeper_binary()),
        _ => {
            let mut command = short_lived_java(subject);
            command.args(["-cp", &class_path(subject)]);
            command
        }
    };
    command.arg(format!("org.apache.zookeeper.{class}")).args(arguments);
    let mut outcome = run(command, directory, input);
    if subject != Subject::Oxkeeper {
        // Whether Java's logger writes to standard output, and what, is decided by its
        // configuration.
        let is_logged = |line: &str| line.get(23..).is_some_and(|rest| rest.starts_with(" [myid:"));
        outcome.output =
            outcome.output.split_inclusive('\n').filter(|line| !is_logged(line)).collect();
    }
    outcome
}

/// Runs a subcommand of `oxkeeper`.
pub fn run_oxkeeper(arguments: &[&str], directory: &Path) -> Outcome {
    let mut command = Command::new(oxkeeper_binary());
    command.args(arguments);
    run(command, directory, "")
}

/// Runs a command with the given input, in UTF-8 and a time zone with daylight saving time.
pub fn run(mut command: Command, directory: &Path, input: &str) -> Outcome {
    command.current_dir(directory).envs([LOCALE]).env("TZ", "Europe/Berlin");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let program = command.get_program().to_string_lossy().into_owned();
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{program}: {error}"));
    // The write fails if the program has closed its input, which is allowed.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let Output { status, stdout, stderr } = child.wait_with_output().expect("waitable");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Outcome { code: status.code(), output: text(&stdout), errors: text(&stderr) }
}

/// Replaces each run of digits by one `#`.
pub fn mask_numbers(text: &str) -> String {
    let mut masked = String::new();
    for character in text.chars() {
        match character.is_ascii_digit() {
            true if masked.ends_with('#') => {}
            true => masked.push('#'),
            false => masked.push(character),
        }
    }
    masked
}

/// Describes the first line that differs.
pub fn first_difference(java: &str, ours: &str) -> Option<String> {
    let mut java = java.split('\n');
    let mut ours = ours.split('\n');
    for line in 1.. {
        match (java.next(), ours.next()) {
            (None, None) => return None,
            (a, b) if a == b => {}
            (a, b) => return Some(format!("line {line}:\n    java {a:?}\n    ours {b:?}")),
        }
    }
    None
}

/// Raises this process's soft limit on open files. It never lowers it, since other tests share it.
pub fn raise_open_file_limit(min: usize) {
    static LOCK: Mutex<()> = Mutex::new(());
    let _guard = LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let prlimit = |arguments: &[&str]| {
        run_ok(Command::new("prlimit").arg(format!("--pid={}", std::process::id())).args(arguments))
    };
    let limit = prlimit(&["--nofile", "--output=SOFT", "--noheadings"]);
    if limit.trim().parse::<usize>().expect("a number") < min {
        prlimit(&[&format!("--nofile={min}:")]);
    }
}
