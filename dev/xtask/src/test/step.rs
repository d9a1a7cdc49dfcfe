//! A step of a run: its command, what it needs, and when it may start.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use crate::prerequisites::Prerequisite;

/// Time limit of a step that names none. Limits only end what hangs, so each is several times what
/// a slow machine needs.
const DEFAULT_TIMEOUT_MINUTES: u64 = 45;

/// Lanes run at the same time. The steps of one lane run one after the other, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Its output is shown as it comes. That of the other lanes is shown when a step has ended.
    Main,
    /// Steps that often wait, for downloads, servers or disks, and can bear being slowed down.
    IoBound,
    /// Steps that need nothing but a processor.
    CpuBound,
}

/// A command of a run.
#[derive(Clone)]
pub(super) struct Step {
    pub name: String,
    pub command: Vec<OsString>,
    pub environment: Vec<(&'static str, OsString)>,
    pub lane: Lane,
    /// After this time its processes are killed, and it has failed.
    pub timeout: Duration,
    /// What must be installed before it starts.
    pub needs: Vec<&'static Prerequisite>,
    /// The builds and lints that must have ended before it starts.
    pub after: Vec<String>,
    /// Whether it starts only when [`Lane::IoBound`] has nothing left to do.
    pub runs_alone: bool,
    /// Whether other steps use what it makes, so that its failure ends the run.
    pub is_build: bool,
    /// Whether it checks the source. Its failure ends the run too.
    pub is_lint: bool,
    /// Whether it fails unless its output shows that a test has passed.
    pub expects_tests: bool,
    /// A prerequisite that not every machine can get. Without it the step is skipped.
    pub skip_without: Option<&'static Prerequisite>,
}

impl Step {
    pub(super) fn new(name: &str, command: &[impl AsRef<OsStr>]) -> Self {
        Self {
            name: name.to_owned(),
            command: command.iter().map(OsString::from).collect(),
            environment: Vec::new(),
            lane: Lane::Main,
            timeout: Duration::from_secs(DEFAULT_TIMEOUT_MINUTES * 60),
            needs: Vec::new(),
            after: Vec::new(),
            runs_alone: false,
            is_build: false,
            is_lint: false,
            expects_tests: false,
            skip_without: None,
        }
    }

    /// A command of this program. It is started directly, since `cargo xtask` would wait for the
    /// lock that another step's build holds.
    pub(super) fn xtask(name: &str, arguments: &[&str]) -> Self {
        static PROGRAM: LazyLock<PathBuf> =
            LazyLock::new(|| std::env::current_exe().expect("this program has a path"));
        Self::new(name, &[&*PROGRAM]).args(arguments)
    }

    /// A command of this program that only steps call.
    pub(super) fn internal(name: &str, arguments: &[&str]) -> Self {
        Self::xtask(name, &["step"]).args(arguments)
    }

    pub(super) fn expecting_tests(self) -> Self {
        Self { expects_tests: true, ..self }
    }

    pub(super) fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    pub(super) fn args(mut self, arguments: &[impl AsRef<OsStr>]) -> Self {
        self.command.extend(arguments.iter().map(OsString::from));
        self
    }

    /// Removes `--test-threads`, which libtest accepts only once.
    pub(super) fn without_thread_count(mut self) -> Self {
        self.command.retain(|argument| !argument.to_string_lossy().starts_with("--test-threads"));
        self
    }

    pub(super) fn env(mut self, name: &'static str, value: impl AsRef<OsStr>) -> Self {
        self.environment.push((name, value.as_ref().to_owned()));
        self
    }

    pub(super) fn needs(mut self, needs: &[&'static Prerequisite]) -> Self {
        self.needs.extend(needs);
        self
    }

    pub(super) fn after(mut self, builds: &[&str]) -> Self {
        self.after.extend(builds.iter().map(|build| (*build).to_owned()));
        self
    }

    pub(super) fn waits_for(&self, name: &str) -> bool {
        self.after.iter().any(|earlier| earlier == name)
    }

    pub(super) fn skip_without(self, need: &'static Prerequisite) -> Self {
        Self { skip_without: Some(need), ..self.needs(&[need]) }
    }

    pub(super) fn build(self) -> Self {
        Self { is_build: true, ..self }
    }

    pub(super) fn lane(self, lane: Lane) -> Self {
        Self { lane, ..self }
    }

    pub(super) fn timeout_minutes(self, minutes: u64) -> Self {
        Self { timeout: Duration::from_secs(minutes * 60), ..self }
    }

    /// Lets it use only the processor time that the other lanes leave, since the servers of the
    /// black box have timers to keep.
    pub(super) fn at_idle_priority(mut self) -> Self {
        self.command.splice(0..0, ["nice", "-n", "19"].map(OsString::from));
        self
    }
}
