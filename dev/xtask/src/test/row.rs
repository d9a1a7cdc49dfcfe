//! A row of [`TABLE`]: when a step runs, which tests belong to it, and the step that it makes.

use super::builds::RELEASE_BUILD;
use super::servers;
use super::step::{Lane, Step};
use super::table::TABLE;
use super::test_binaries::{Test, TestTarget, is_below};
use crate::clients::target;
use crate::prerequisites::{KILL, Prerequisite};

/// The directory of the black-box tests.
const BLACK_BOX: &str = "compat-tests";

/// When a step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tier {
    /// In plain `cargo xtask test`, which CI runs first. It needs no root, and no package that only
    /// Debian has.
    Quick,
    /// In the rest of CI.
    Ci,
    /// In the release check and the soak. `minutes` estimates its duration on two cores.
    Release { part: u8, minutes: u64 },
    /// Only in the soak, which the nightly workflow runs.
    Soak,
}

impl Tier {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Quick => "quick",
            Self::Ci => "ci",
            Self::Release { .. } => "release",
            Self::Soak => "soak",
        }
    }
}

/// How a step runs.
#[derive(Clone, Copy)]
pub(super) enum Property {
    /// This many of its tests run at once: one if each starts an ensemble, several if they wait.
    Threads(usize),
    /// It tolerates a busy machine and builds nothing that another step uses, so CI runs it beside
    /// the other steps.
    Background,
    /// Its servers have short timeouts, so CI runs it after the background steps.
    Alone,
    /// It needs only a processor, so CI gives it the time that the other steps leave.
    Idle,
    /// CI runs it before the long steps, and ends if it fails.
    Lint,
    /// CI gives it the server with debug assertions. The release check repeats it on the shipped one.
    DebugServer,
    /// It needs this build.
    After(&'static str),
    /// It is skipped on a machine that cannot get this.
    SkipWithout(&'static Prerequisite),
    /// This function changes its command or its server.
    Changed(fn(Step) -> Step),
}

#[derive(Clone, Copy)]
enum Work {
    /// Makes the step from its name.
    Command(fn(&str) -> Step),
    /// The tests below `BINARY[::MODULE...]`.
    Path(&'static str),
    /// The tests of the packages below these directories.
    Packages(&'static [&'static str]),
}

/// Which of the tests in its path or packages a row runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cases {
    /// Those without `#[ignore]`, unless an earlier row has them.
    Ordinary,
    /// Those with `#[ignore]`, unless an earlier row has them.
    Ignored,
    /// All, although they belong to other rows. The text begins the step's name.
    Repeated(&'static str),
}

pub(super) struct Row {
    /// Empty if the name follows from the path.
    name: &'static str,
    pub tier: Tier,
    work: Work,
    cases: Cases,
    /// A text that the names of its tests contain.
    filter: &'static str,
    needs: &'static [&'static Prerequisite],
    properties: &'static [Property],
}

const fn row(tier: Tier, work: Work, cases: Cases) -> Row {
    Row { name: "", tier, work, cases, filter: "", needs: &[], properties: &[] }
}

/// A step that is no Rust test.
pub(super) const fn command(tier: Tier, name: &'static str, make: fn(&str) -> Step) -> Row {
    row(tier, Work::Command(make), Cases::Ordinary).named(name)
}

/// The tests without `#[ignore]` below a path.
pub(super) const fn tests(tier: Tier, path: &'static str) -> Row {
    row(tier, Work::Path(path), Cases::Ordinary)
}

/// The tests with `#[ignore]` below a path. They inherit from the rows of their module.
pub(super) const fn ignored(tier: Tier, path: &'static str) -> Row {
    row(tier, Work::Path(path), Cases::Ignored)
}

/// All tests below a path, once more on another build. They inherit from the rows of their module.
pub(super) const fn repeat(tier: Tier, build: &'static str, path: &'static str) -> Row {
    row(tier, Work::Path(path), Cases::Repeated(build))
}

/// The tests without `#[ignore]` of the packages below these directories.
pub(super) const fn crates(
    tier: Tier,
    name: &'static str,
    directories: &'static [&'static str],
) -> Row {
    row(tier, Work::Packages(directories), Cases::Ordinary).named(name)
}

impl Row {
    pub(super) const fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    pub(super) const fn containing(self, filter: &'static str) -> Self {
        Self { filter, ..self }
    }

    pub(super) const fn only_ignored(self) -> Self {
        Self { cases: Cases::Ignored, ..self }
    }

    pub(super) const fn needs(self, needs: &'static [&'static Prerequisite]) -> Self {
        Self { needs, ..self }
    }

    pub(super) const fn with(self, properties: &'static [Property]) -> Self {
        Self { properties, ..self }
    }

    /// Returns the row of the step with this name.
    pub(super) fn find(name: &str) -> Option<&'static Self> {
        TABLE.iter().find(|row| row.name() == name)
    }

    /// Returns the row that a test belongs to. This alone decides when a test runs.
    pub(super) fn owner_of(test: &Test) -> Option<&'static Self> {
        let cases = if test.is_ignored { Cases::Ignored } else { Cases::Ordinary };
        TABLE.iter().find(|row| row.cases == cases && row.covers(test))
    }

    pub(super) fn name(&self) -> String {
        let Some(path) = self.path().filter(|_| self.name.is_empty()) else {
            return self.name.to_owned();
        };
        match self.cases {
            Cases::Ordinary if self.filter.is_empty() => path.to_owned(),
            Cases::Ordinary => format!("{path}::{}", self.filter),
            Cases::Ignored => format!("extended::{path}"),
            Cases::Repeated(build) => format!("{build}::{}", path.replace("::", "-")),
        }
    }

    pub(super) fn path(&self) -> Option<&'static str> {
        if let Work::Path(path) = self.work { Some(path) } else { None }
    }

    pub(super) fn has_tests(&self) -> bool {
        !matches!(self.work, Work::Command(_))
    }

    pub(super) fn uses_debug_server(&self) -> bool {
        self.properties.iter().any(|property| matches!(property, Property::DebugServer))
    }

    /// Returns whether this row's step runs the test.
    pub(super) fn runs(&self, test: &Test) -> bool {
        match self.cases {
            Cases::Repeated(_) => self.covers(test),
            _ => Self::owner_of(test).is_some_and(|owner| std::ptr::eq(owner, self)),
        }
    }

    /// Returns whether the binary may have tests of this row.
    pub(super) fn looks_in(&self, binary: &TestTarget) -> bool {
        match self.work {
            Work::Command(_) => false,
            Work::Path(path) => is_below(path, &binary.name),
            Work::Packages(directories) => {
                directories.iter().any(|directory| binary.directory.starts_with(directory))
            }
        }
    }

    fn covers(&self, test: &Test) -> bool {
        self.looks_in(test.binary)
            && self.path().is_none_or(|path| is_below(&test.path(), path))
            && test.name.contains(self.filter)
    }

    /// Returns the step with the server that CI and `cargo xtask test STEP` give it.
    pub(super) fn step(&self) -> Step {
        let step = self.step_on_release_server();
        if self.uses_debug_server() { servers::debug(step) } else { step }
    }

    /// Returns the step, for a caller that replaces the server.
    pub(super) fn step_on_release_server(&self) -> Step {
        let name = self.name();
        let mut step = match self.work {
            Work::Command(make) => make(&name),
            _ => Step::internal(&name, &["tests", &name]).expecting_tests(),
        };
        if self.is_black_box() {
            // `oxkeeper bench` looks for `oxkeeper-bench`.
            let mut search_path = target().join("debug:").into_os_string();
            search_path.push(std::env::var_os("PATH").unwrap_or_default());
            step = step.env("PATH", search_path).needs(&[&KILL]).after(&[RELEASE_BUILD]);
        }

        for row in self.ancestors().chain([self]) {
            step = row.properties.iter().fold(step.needs(row.needs), apply);
        }
        step
    }

    fn is_black_box(&self) -> bool {
        let mut binaries = TestTarget::all().iter();
        binaries.any(|binary| binary.directory.as_os_str() == BLACK_BOX && self.looks_in(binary))
    }

    /// Returns the rows of the whole module, whose needs and properties this row inherits.
    fn ancestors(&self) -> impl Iterator<Item = &Self> {
        TABLE.iter().filter(move |other| {
            let is_module = other
                .path()
                .zip(self.path())
                .is_some_and(|(module, path)| module.split("::").eq(path.split("::").take(2)));
            let is_whole = other.filter.is_empty() && !matches!(other.cases, Cases::Repeated(_));
            self.cases != Cases::Ordinary && is_module && is_whole && !std::ptr::eq(*other, self)
        })
    }
}

fn apply(step: Step, property: &Property) -> Step {
    match *property {
        Property::Threads(count) => {
            step.without_thread_count().args(&[format!("--test-threads={count}")])
        }
        Property::Background => step.lane(Lane::IoBound),
        Property::Alone => Step { runs_alone: true, ..step },
        Property::Idle => step.lane(Lane::CpuBound),
        Property::Lint => Step { is_lint: true, ..step },
        Property::DebugServer => step,
        Property::After(build) => step.after(&[build]),
        Property::SkipWithout(need) => step.skip_without(need),
        Property::Changed(change) => change(step),
    }
}
