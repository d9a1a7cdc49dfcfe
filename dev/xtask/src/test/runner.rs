//! Runs steps, and reports how they ended.
//!
//! Each step runs once. A second try cannot tell noise from a race in the product, and would hide
//! the race. After a failed step the run goes on, so that one run shows all failures; only a failed
//! build or lint, or a signal, ends it early.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};

use super::failures;
use super::libtest::has_passed_test;
use super::process_group::ProcessGroup;
use super::step::{Lane, Step};
use crate::clients::target;
use crate::prerequisites::{self, Prerequisite};

/// Name of the step that installs what the others need.
const PREREQUISITES: &str = "prerequisites";

/// Time between two looks at the running steps.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Installs what the steps need, runs them, and prints a report.
///
/// # Errors
/// The steps that failed.
pub(super) fn run(root: &Path, mut steps: Vec<Step>) -> Result<(), String> {
    let is_interrupted = interruption_flag()?;
    let needs = prerequisites::in_dependency_order(
        steps.iter().flat_map(|step| step.needs.iter().copied()),
    );
    prerequisites::check_installable(&needs)?;
    add_installation(&mut steps, &needs);
    let logs = target().join("steps");
    fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;

    let started_at = Instant::now();
    let ended = run_lanes(&steps, root, &logs, &is_interrupted);
    print!("{}", report(&ended, started_at.elapsed(), &needs));
    verdict(&ended, steps.len())
}

/// Returns a flag that a terminating signal sets.
pub(super) fn interruption_flag() -> Result<Arc<AtomicBool>, String> {
    // Steps have process groups of their own, which Ctrl-C does not reach.
    let is_interrupted = Arc::new(AtomicBool::new(false));
    for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&is_interrupted))
            .map_err(|error| format!("cannot handle signal {signal}: {error}"))?;
    }
    Ok(is_interrupted)
}

/// Installs what one step needs and runs it, without its builds. A failed installation is the
/// step's outcome. Returns `None` if it was interrupted.
pub(super) fn run_one(
    step: &Step,
    root: &Path,
    logs: &Path,
    is_interrupted: &AtomicBool,
) -> Option<Outcome> {
    let mut steps = vec![Step { after: Vec::new(), lane: Lane::Main, ..step.clone() }];
    add_installation(&mut steps, &step.needs);
    steps[0].timeout = step.timeout;
    let last = run_lanes(&steps, root, logs, is_interrupted).pop()?;
    (last.has_failed() || last.step.name == step.name).then_some(last.outcome)
}

/// Adds one step that installs the needs of all others, and lets those wait for it.
fn add_installation(steps: &mut Vec<Step>, needs: &[&Prerequisite]) {
    if needs.is_empty() {
        return;
    }
    for step in steps.iter_mut().filter(|step| !step.needs.is_empty()) {
        step.after.push(PREREQUISITES.to_owned());
    }
    let has_lanes = steps.iter().any(|step| step.lane != Lane::Main);
    let names: Vec<&str> = needs.iter().map(|need| need.name).collect();
    let step = Step::xtask(PREREQUISITES, &["prerequisites"]).args(&names).build();
    steps.insert(0, step.lane(if has_lanes { Lane::IoBound } else { Lane::Main }));
}

/// Runs the steps, and returns them in the order in which they ended. Those that have not ended
/// when the run is cut short are missing.
fn run_lanes<'a>(
    steps: &'a [Step],
    root: &Path,
    logs: &Path,
    is_interrupted: &AtomicBool,
) -> Vec<StepResult<'a>> {
    let mut waiting: Vec<&Step> = steps.iter().collect();
    let mut running: Vec<RunningStep<'a>> = Vec::new();
    let mut ended: Vec<StepResult<'a>> = Vec::new();
    let ends_run =
        |other: &StepResult<'_>| (other.step.is_build || other.step.is_lint) && other.has_failed();
    while !is_interrupted.load(Ordering::Relaxed) && !ended.iter().any(ends_run) {
        if let Some(index) = next_to_start(&waiting, &running, &ended) {
            let step = waiting.remove(index);
            let unstarted = |outcome| StepResult {
                step,
                outcome,
                duration: Duration::ZERO,
                cpu_time: Duration::ZERO,
            };
            if step.skip_without.and_then(Prerequisite::skip_reason).is_some() {
                ended.push(unstarted(Outcome::Skipped));
                continue;
            }
            match RunningStep::start(step, root, logs) {
                Ok(started) => running.push(started),
                Err(error) => {
                    let reason = format!("cannot start {:?}: {error}", step.command[0]);
                    ended.push(unstarted(Outcome::Failed { reason, output: String::new() }));
                }
            }
        } else if let Some(index) = running.iter().position(RunningStep::is_finished) {
            ended.push(running.remove(index).finish());
            if let Some(main) = running.iter().find(|other| other.step.lane == Lane::Main) {
                println!("== {}, continued", main.step.name);
            }
        } else if running.is_empty() {
            break;
        } else {
            running
                .iter_mut()
                .filter(|other| other.step.lane == Lane::Main)
                .for_each(RunningStep::show);
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    ended
}

/// Finds a step that is the first of an idle lane, and whose builds have ended.
fn next_to_start(
    waiting: &[&Step],
    running: &[RunningStep<'_>],
    ended: &[StepResult<'_>],
) -> Option<usize> {
    let has_exited = |build: &String| ended.iter().any(|other| other.step.name == *build);
    let mut unfinished = waiting.iter().copied().chain(running.iter().map(|other| other.step));
    let has_background_steps = unfinished.any(|step| step.lane == Lane::IoBound);
    (0..waiting.len()).find(|&index| {
        let Step { lane, after, runs_alone, .. } = waiting[index];
        running.iter().all(|other| other.step.lane != *lane)
            && waiting[..index].iter().all(|earlier| earlier.lane != *lane)
            && after.iter().all(has_exited)
            && !(*runs_alone && has_background_steps)
    })
}

/// A step that has been started. Dropping the value ends its processes.
struct RunningStep<'a> {
    step: &'a Step,
    process_group: ProcessGroup,
    started_at: Instant,
    /// The file with its output, which stays after the run.
    log: PathBuf,
    /// The same file, read as far as it has been shown.
    log_reader: File,
}

impl<'a> RunningStep<'a> {
    fn start(step: &'a Step, root: &Path, logs: &Path) -> io::Result<Self> {
        let words: Vec<&str> = step.name.split([' ', ':', ',']).filter(|w| !w.is_empty()).collect();
        let log = logs.join(format!("{}.log", words.join("-")));
        fs::write(&log, "")?;
        let log_reader = File::open(&log)?;
        let mut command = Command::new(&step.command[0]);
        // The place of a panic is enough, and a trace hides what was printed before.
        command.args(&step.command[1..]).current_dir(root).env("RUST_BACKTRACE", "0");
        command.envs(step.environment.iter().map(|(name, value)| (name, value)));
        if step.lane == Lane::Main {
            println!("== {}", step.name);
        }
        let process_group =
            ProcessGroup::start(&mut command, File::options().append(true).open(&log)?)?;
        Ok(Self { step, process_group, started_at: Instant::now(), log, log_reader })
    }

    fn is_finished(&self) -> bool {
        self.process_group.has_exited() || self.started_at.elapsed() >= self.step.timeout
    }

    /// Prints the output that has not been shown yet.
    fn show(&mut self) {
        let mut bytes = Vec::new();
        let _ = self.log_reader.read_to_end(&mut bytes);
        let _ = io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush());
    }

    fn finish(mut self) -> StepResult<'a> {
        let step = self.step;
        let is_in_time = self.process_group.has_exited();
        let cpu_time = self.process_group.cpu_time().unwrap_or_default();
        let status = self.process_group.terminate();
        if step.lane != Lane::Main {
            println!("== {}, in the background", step.name);
        }
        self.show();
        // A run that is killed from outside prints no report.
        let duration = self.started_at.elapsed();
        println!("== {}: {} s, CPU time {} s", step.name, duration.as_secs(), cpu_time.as_secs());

        let output = fs::read(&self.log).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let ran_no_test = step.expects_tests && !has_passed_test(&output);
        let failure = match status {
            _ if !is_in_time => Some(format!("killed after {} s", step.timeout.as_secs())),
            Err(error) => Some(error.to_string()),
            Ok(status) if !status.success() => Some(status.to_string()),
            Ok(_) if ran_no_test => Some("no test ran".to_owned()),
            Ok(_) => None,
        };
        let outcome = failure.map_or(Outcome::Passed, |reason| {
            println!("== {} FAILED: {reason}", step.name);
            let reason = format!("{reason}; its output is in {}", self.log.display());
            Outcome::Failed { reason, output: output.to_string() }
        });
        StepResult { step, outcome, duration, cpu_time }
    }
}

struct StepResult<'a> {
    step: &'a Step,
    outcome: Outcome,
    duration: Duration,
    /// The processor time of all its processes.
    cpu_time: Duration,
}

pub(super) enum Outcome {
    Passed,
    Skipped,
    Failed { reason: String, output: String },
}

impl StepResult<'_> {
    fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Failed { .. })
    }
}

/// The end of a run's output: durations, what was not tested, and what failed.
fn report(ended: &[StepResult<'_>], total: Duration, needs: &[&Prerequisite]) -> String {
    let (mut durations, mut printed, mut failed) = (String::new(), String::new(), String::new());
    for StepResult { step, outcome, duration, cpu_time } in ended {
        let lane = if step.lane == Lane::Main { "" } else { ", in the background" };
        let label = match outcome {
            Outcome::Passed => "ok",
            Outcome::Skipped => "skipped",
            Outcome::Failed { reason, output } => {
                let details = failures::excerpt(output);
                let _ = write!(printed, "== what {} has printed\n{details}", step.name);
                let _ = writeln!(failed, "FAILED {}: {reason}", step.name);
                failed += &failures::first_panic(output);
                "FAILED"
            }
        };
        let (seconds, cpu_seconds, name) = (duration.as_secs_f64(), cpu_time.as_secs(), &step.name);
        let _ = writeln!(durations, "{seconds:8.1} s {cpu_seconds:5} s  {label:7}  {name}{lane}");
    }
    let cpu_time: Duration = ended.iter().map(|other| other.cpu_time).sum();
    let mut text = format!(
        "== durations and CPU times\n{durations}{:8.1} s {:5} s  total\n",
        total.as_secs_f64(),
        cpu_time.as_secs()
    );
    for skip_reason in needs.iter().filter_map(|need| need.skip_reason()) {
        let _ = writeln!(text, "== {skip_reason}");
    }
    text += &printed;
    if !failed.is_empty() {
        let _ = write!(text, "== failures\n{failed}");
    }
    text
}

/// A run passes only if every one of its steps has ended, and none has failed.
fn verdict(ended: &[StepResult<'_>], planned: usize) -> Result<(), String> {
    let failed: Vec<&str> = ended
        .iter()
        .filter(|other| other.has_failed())
        .map(|other| other.step.name.as_str())
        .collect();
    let mut reasons = Vec::new();
    if !failed.is_empty() {
        reasons.push(format!("failed: {}", failed.join("; ")));
    }
    if ended.len() < planned {
        reasons.push(format!("stopped with {} of {planned} steps left", planned - ended.len()));
    }
    if reasons.is_empty() { Ok(()) } else { Err(reasons.join("; ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_testkit::wait_until;

    /// Steps run in a directory of their own.
    struct Fixture {
        directory: tempfile::TempDir,
        is_interrupted: AtomicBool,
    }

    impl Fixture {
        fn new() -> Self {
            Self { directory: tempfile::tempdir().unwrap(), is_interrupted: AtomicBool::new(false) }
        }

        fn run(&self, steps: &[Step]) -> Result<(), String> {
            let path = self.directory.path();
            verdict(&run_lanes(steps, path, path, &self.is_interrupted), steps.len())
        }

        fn read(&self, file: &str) -> String {
            fs::read_to_string(self.directory.path().join(file)).unwrap_or_default()
        }

        /// Waits for the end of the process that [`SLEEPER`] has started.
        fn expect_no_sleeper(&self) {
            let pid: u32 = self.read("pid").trim().parse().expect("it was started");
            let stat = format!("/proc/{pid}/stat");
            wait_until("the process to end", || {
                fs::read_to_string(&stat).map_or(true, |stat| stat.contains(") Z "))
            });
        }
    }

    /// Starts a process that only `SIGKILL` ends.
    const SLEEPER: &str = "trap '' TERM; sleep 300 & trap - TERM; echo $! > pid";

    fn shell(name: &str, script: &str) -> Step {
        Step::new(name, &["sh", "-c", script]).timeout_minutes(1)
    }

    #[test]
    fn failed_steps_are_not_retried_and_the_run_continues() {
        let fixture = Fixture::new();
        let steps = [
            shell("one", "echo one >> ran; false"),
            Step::new("two", &["/no/such/program"]),
            shell("three", "echo three >> ran"),
        ];
        assert_eq!(fixture.run(&steps), Err("failed: one; two".to_owned()));
        assert_eq!(fixture.read("ran"), "one\nthree\n");
    }

    #[test]
    fn a_failed_build_ends_the_run_with_all_its_processes() {
        let fixture = Fixture::new();
        let steps = [
            shell("build", "until test -s pid; do sleep 0.01; done; false").build(),
            shell("beside", &format!("{SLEEPER}; wait")).lane(Lane::CpuBound),
            shell("later", "echo later > ran"),
        ];
        assert_eq!(
            fixture.run(&steps).unwrap_err(),
            "failed: build; stopped with 2 of 3 steps left"
        );
        assert_eq!(fixture.read("ran"), "");
        fixture.expect_no_sleeper();
    }

    #[test]
    fn a_failed_lint_ends_the_run() {
        let fixture = Fixture::new();
        let steps = [Step { is_lint: true, ..shell("lint", "false") }, shell("later", "true")];
        assert_eq!(
            fixture.run(&steps).unwrap_err(),
            "failed: lint; stopped with 1 of 2 steps left"
        );
    }

    #[test]
    fn a_step_that_passes_leaves_no_process() {
        let fixture = Fixture::new();
        assert_eq!(fixture.run(&[shell("forgetful", SLEEPER)]), Ok(()));
        fixture.expect_no_sleeper();
    }

    #[test]
    fn a_timed_out_step_fails_even_if_it_exits_with_zero() {
        let step = shell("hanging", "trap 'exit 0' TERM; sleep 300 & wait");
        let steps = [Step { timeout: Duration::from_millis(200), ..step }];
        assert_eq!(Fixture::new().run(&steps), Err("failed: hanging".to_owned()));
    }

    #[test]
    fn a_signal_ends_the_steps() {
        let fixture = Fixture::new();
        let outcome = std::thread::scope(|scope| {
            scope.spawn(|| {
                wait_until("the step to start", || fixture.read("pid").ends_with('\n'));
                fixture.is_interrupted.store(true, Ordering::Relaxed);
            });
            fixture.run(&[shell("long", &format!("{SLEEPER}; wait"))])
        });
        assert_eq!(outcome.unwrap_err(), "stopped with 1 of 1 steps left");
        fixture.expect_no_sleeper();
    }

    #[test]
    fn lanes_run_concurrently_and_steps_wait_for_their_builds() {
        let fixture = Fixture::new();
        let steps = [
            shell("build", "until test -e second; do sleep 0.01; done; touch built").build(),
            shell("first", "touch first").lane(Lane::CpuBound),
            shell("second", "cp first second").lane(Lane::CpuBound),
            shell("user", "test -e built").lane(Lane::IoBound).after(&["build"]),
        ];
        assert_eq!(fixture.run(&steps), Ok(()));
    }

    #[test]
    fn an_exclusive_step_waits_only_for_io_bound_steps() {
        let patient = shell("patient", "true").lane(Lane::IoBound).after(&["build"]);
        let idle = shell("idle", "true").lane(Lane::CpuBound).after(&["build"]);
        let alone = Step { runs_alone: true, ..shell("alone", "true") };
        assert_eq!(next_to_start(&[&alone, &patient], &[], &[]), None);
        assert_eq!(next_to_start(&[&alone, &idle], &[], &[]), Some(0));
    }

    #[test]
    fn a_test_step_is_ok_only_if_a_test_ran() {
        let none = "test result: ok. 0 passed; 0 failed; 2 ignored;";
        for (summary, expected) in [
            ("7 passed", "FAILED"),
            (none, "FAILED"),
            (&format!("{none}\ntest result: ok. 10 passed; 0 failed; 2 ignored;"), "ok"),
        ] {
            let fixture = Fixture::new();
            let steps = [shell("step", &format!("echo '{summary}'")).expecting_tests()];
            let path = fixture.directory.path();
            let ended = run_lanes(&steps, path, path, &fixture.is_interrupted);
            let report = report(&ended, Duration::ZERO, &[]);
            assert!(report.contains(&format!("{expected:7}  step")), "{summary}: {report}");
            assert_eq!(verdict(&ended, 1).is_err(), expected == "FAILED", "{summary}");
        }
    }
}
