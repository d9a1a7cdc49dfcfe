//! Stores runs in `target/faults/<subject>/<series>/<scenario>/<number>`, so that an interrupted
//! command continues where it stopped.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::measures::Measures;
use super::run::Run;
use super::scenarios::Scenario;
use crate::servers::subject::Subject;
use crate::support::paths::target_directory;

const EVENTS: &str = "events.log";
/// The last line of a complete run.
const DONE: &str = "done";
/// The only event of a run that failed after its set-up.
const FAILED: &str = "failed";

/// The runs of ZooKeeper, or of one Oxkeeper binary.
pub struct Results {
    pub directory: PathBuf,
    binary: Option<PathBuf>,
}

impl Results {
    pub fn zookeeper() -> Results {
        Results { directory: directory_of(&Subject::Java39.to_string()), binary: None }
    }

    /// The directory is named after the binary's checksum, and has a copy of the binary. So runs of
    /// two builds are never mixed, even if the original is rebuilt while the matrix runs.
    ///
    /// # Errors
    /// If the binary cannot be read.
    pub fn oxkeeper(original: &Path) -> Result<Results, String> {
        let sum = Command::new("sha256sum").arg(original).output().expect("sha256sum runs");
        let prefix = sum.stdout.get(..12).ok_or(format!("cannot read {}", original.display()))?;
        let directory = directory_of(&format!("oxkeeper-{}", prefix.escape_ascii()));
        let binary = directory.join("oxkeeper");
        if !binary.exists() {
            fs::copy(original, &binary).expect("a copy of the binary");
        }
        Ok(Results { directory, binary: Some(binary) })
    }

    /// Returns the same subject, with its runs in another directory.
    pub fn in_directory(&self, directory: PathBuf) -> Results {
        Results { directory, binary: self.binary.clone() }
    }

    /// Returns the first `count` runs of the scenario as it is defined now.
    ///
    /// # Errors
    /// If a run is missing or has failed.
    pub fn runs(&self, scenario: &Scenario, count: usize) -> Result<Vec<Measures>, String> {
        let parse = if scenario.has_recurring_bursts() {
            Measures::parse_stalls
        } else if scenario.has_burst() {
            Measures::parse_burst
        } else {
            Measures::parse
        };

        let mut runs = Vec::new();
        for number in 1..=count {
            let directory = self.run_directory(scenario, number);
            match self.events(scenario, number).as_deref() {
                None => return Err(format!("{}: not run", directory.display())),
                Some(FAILED) => return Err(format!("{}: the run failed", directory.display())),
                Some(events) => runs.push(parse(events)),
            }
        }
        Ok(runs)
    }

    /// Runs the scenario and stores the result, unless this run already has one. A failure after
    /// the set-up is a result too, because repeating the run would hide it.
    ///
    /// # Panics
    /// If the set-up fails.
    fn record(&self, scenario: &Scenario, number: usize) {
        if self.events(scenario, number).is_some() {
            return;
        }

        let directory = self.run_directory(scenario, number);
        fs::create_dir_all(&directory).expect("the run's directory");
        let run = Run::set_up(scenario, self.binary.as_deref(), &directory);
        let events = catch_unwind(AssertUnwindSafe(|| run.execute()));
        let events = events.as_deref().unwrap_or(FAILED);

        let text = format!("{}\n{events}\n", scenario.fingerprint());
        fs::write(directory.join(EVENTS), text).expect(EVENTS);
        eprintln!("recorded {}", directory.display());
    }

    /// Returns a stored run, if its file is complete and the scenario has not changed since.
    fn events(&self, scenario: &Scenario, number: usize) -> Option<String> {
        let text = fs::read_to_string(self.run_directory(scenario, number).join(EVENTS)).ok()?;
        let events = text.strip_prefix(&scenario.fingerprint())?.trim();
        let is_complete = events == FAILED || events.lines().any(|line| line == DONE);
        is_complete.then(|| events.to_owned())
    }

    pub fn run_directory(&self, scenario: &Scenario, number: usize) -> PathBuf {
        self.directory.join(&scenario.name).join(number.to_string())
    }
}

/// Makes the missing runs in this order, `jobs` at a time. Each is given by its number.
pub fn record(queue: &[(&Results, &Scenario, usize)], jobs: usize) {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some((results, scenario, number)) =
            queue.get(next.fetch_add(1, Ordering::Relaxed))
        {
            // A run whose set-up panics stays missing, and the others continue.
            let _ = catch_unwind(|| results.record(scenario, *number));
        }
    };

    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(work);
        }
    });
}

fn directory_of(subject: &str) -> PathBuf {
    let directory = target_directory().join("faults").join(subject);
    fs::create_dir_all(&directory).and_then(|()| directory.canonicalize()).expect("target/faults")
}

#[cfg(test)]
impl Results {
    /// Returns a subject that cannot run.
    pub(super) fn without_binary(directory: PathBuf) -> Results {
        Results { binary: Some(directory.join("missing")), directory }
    }

    pub(super) fn store(&self, scenario: &Scenario, number: usize, events: &str) {
        let directory = self.run_directory(scenario, number);
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join(EVENTS), format!("{}\n{events}\n", scenario.fingerprint()))
            .unwrap();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurements::faults::scenarios;
    use crate::servers::subject::TemporaryDirectory;

    #[test]
    fn incomplete_and_stale_runs_are_missing_and_a_failed_run_is_not_repeated() {
        let temporary = TemporaryDirectory::new();
        let results = Results::without_binary(temporary.path.clone());
        let scenario = scenarios::all().pop().unwrap();

        for number in 1..=4 {
            results.store(&scenario, number, DONE);
        }
        assert_eq!(results.runs(&scenario, 3).unwrap().len(), 3);

        let changed = Scenario { fsync_ms: 1, ..scenario.clone() };
        assert!(results.runs(&changed, 3).is_err_and(|it| it.ends_with("1: not run")));

        results.store(&scenario, 2, "1 LOST 1/4");
        assert!(results.runs(&scenario, 3).is_err_and(|it| it.ends_with("2: not run")));

        results.store(&scenario, 2, FAILED);
        results.record(&scenario, 2);
        assert!(results.runs(&scenario, 3).is_err_and(|it| it.ends_with("2: the run failed")));
    }
}
