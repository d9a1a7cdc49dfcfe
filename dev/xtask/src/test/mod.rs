//! `cargo xtask test`: runs the checks of CI. The steps are the table below, then one for each file
//! of `compat-tests/tests`; `BACKGROUND_STEPS` run at the same time. The first failure ends the
//! run, and a missing prerequisite is a failure.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use crate::failures::{of_tests, run_and_keep};
use crate::process::execute;
use crate::{capi, clients, prerequisites, secure_c};

/// Prefix of the black box's steps.
const BLACK_BOX: &str = "black box: ";

/// A step: its name and its command.
struct Step {
    name: String,
    command: Vec<&'static str>,
}

fn step(name: &str, command: &[&'static str]) -> Step {
    Step { name: name.to_owned(), command: command.to_vec() }
}

/// Builds the server that the black box tests. Link-time optimisation keeps one processor busy for
/// minutes, so this runs at the same time as the steps before the black box.
const SERVER_BUILD: (&str, &[&str]) = ("build", &["cargo", "build", "--release", "-p", "oxkeeper"]);

/// Steps before the black box. The tests themselves are not built in release mode, since link-time
/// optimisation of each would take minutes.
const STEPS: &[(&str, &[&str])] = &[
    ("format", &["cargo", "fmt", "--all", "--check"]),
    (
        "unit tests",
        &[
            "cargo",
            "test",
            "--workspace",
            "--exclude",
            "oxkeeper-compat-tests",
            "--exclude",
            "oxkeeper-sim",
        ],
    ),
    // A debug build, since its overflow checks are useful in tests.
    ("C library", &["cargo", "xtask", "install-capi", "--prefix", "target/capi", "--debug"]),
    ("server with its checks", &["cargo", "build", "-p", "oxkeeper"]),
    ("build of the black box", &["cargo", "test", "-p", "oxkeeper-compat-tests", "--no-run"]),
    ("black box: helpers", &["cargo", "test", "-p", "oxkeeper-compat-tests", "--lib"]),
];

/// Steps that build servers and libraries for the black box.
const SERVERS: &[&str] = &["C library", "server with its checks"];

/// Steps that need only a processor. They run one after the other, with low priority and their own
/// target directories, while the black box waits for its servers.
const BACKGROUND_STEPS: &[(&str, &[&str])] = &[
    (
        "lint",
        &[
            "nice",
            "-n",
            "19",
            "cargo",
            "clippy",
            "--target-dir",
            "target/lint",
            "--workspace",
            "--all-targets",
            "--",
            "-D",
            "warnings",
        ],
    ),
    ("instructions", &["nice", "-n", "19", "cargo", "xtask", "bench", "counts"]),
    (
        "simulator",
        &[
            "nice",
            "-n",
            "19",
            "cargo",
            "test",
            "--target-dir",
            "target/simulator",
            "-p",
            "oxkeeper-sim",
        ],
    ),
    ("fuzz", &["nice", "-n", "19", "cargo", "xtask", "fuzz", "--seconds", "5", "--seed", "1"]),
];

/// Tests that depend on the machine's speed or start whole ensembles: their cases run one at a
/// time.
const SEQUENTIAL: &[&str] = &[
    "chaos",
    "healthy_leader",
    "links",
    "local_sessions",
    "locks",
    "members",
    "mixed",
    "read_only",
    "reconfig",
    "secure_quorum",
    "sessions",
    "storm",
    "swap",
];

/// Tests that mostly wait for servers or disks: they run in the background, after
/// `BACKGROUND_STEPS`.
const PATIENT: &[&str] = &["secure_quorum", "directories", "packages", "secure_tools"];

/// Tests that use a server with debug assertions, since they exercise most of its threads and
/// locks.
const DEBUG_SERVER: &[&str] = &["members", "metrics", "read_only", "reconfig"];

/// Creates a step for each file of the black box, so that none is forgotten. The real clients take
/// longest and come last.
fn black_box(root: &Path) -> Result<Vec<Step>, String> {
    let directory = root.join("compat-tests/tests");
    let entries = std::fs::read_dir(&directory)
        .map_err(|error| format!("{}: {error}", directory.display()))?;
    let files = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|end| end == "rs"));
    let mut names: Vec<String> =
        files.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())).collect();
    names.sort_by_key(|name| (name == "clients", name.clone()));
    let steps = names.into_iter().map(|name| {
        let mut step = step(
            &format!("{BLACK_BOX}{name}"),
            &["cargo", "test", "-p", "oxkeeper-compat-tests", "--test"],
        );
        let is_sequential = SEQUENTIAL.contains(&name.as_str());
        if DEBUG_SERVER.contains(&name.as_str()) {
            let server = std::path::absolute(clients::target().join("debug/oxkeeper"))
                .expect("a current directory");
            step.command.splice(0..0, ["env", format!("OXKEEPER_BIN={}", server.display()).leak()]);
        }
        // Leaked, since steps have static commands.
        step.command.push(name.leak());
        if is_sequential {
            step.command.extend(["--", "--test-threads=1"]);
        }
        step
    });
    Ok(steps.collect())
}

/// The long forms. `OXKEEPER_OPERATIONS` and `OXKEEPER_SEED` control the random test.
const LONG_STEPS: &[(&str, &[&str])] = &[
    ("build", &["cargo", "build", "--release", "-p", "oxkeeper"]),
    (
        "simulator",
        &[
            "env",
            "OXKEEPER_SEEDS=20000",
            "cargo",
            "test",
            "--release",
            "-p",
            "oxkeeper-sim",
            "--test",
            "standalone",
            "--",
            "--nocapture",
        ],
    ),
    (
        "simulator, ensembles",
        &["cargo", "run", "--release", "-p", "oxkeeper-sim", "--", "--seeds", "100000"],
    ),
    (
        "simulator, bugs put back",
        &[
            "env",
            "OXKEEPER_CASES=all",
            "cargo",
            "test",
            "-p",
            "oxkeeper-sim",
            "--test",
            "mutants",
            "--",
            "--nocapture",
        ],
    ),
    (
        "kill -9, thousands",
        &[
            "env",
            "OXKEEPER_KILL_CYCLES=5000",
            "cargo",
            "test",
            "-p",
            "oxkeeper-compat-tests",
            "--test",
            "kill",
            "--",
            "--nocapture",
        ],
    ),
    ("C library", &["cargo", "xtask", "install-capi", "--prefix", "target/capi", "--debug"]),
    (
        "ensembles, every case",
        &[
            "env",
            "OXKEEPER_CASES=all",
            "cargo",
            "test",
            "-p",
            "oxkeeper-compat-tests",
            "--no-fail-fast",
            "--test",
            "mixed",
            "--test",
            "secure_quorum",
            "--test",
            "swap",
            "--test",
            "chaos",
            "--test",
            "read_only",
            "--test",
            "local_sessions",
            "--test",
            "links",
            "--test",
            "sessions",
            "--test",
            "reconfig",
            "--test",
            "locks",
            "--test",
            "healthy_leader",
            "--",
            "--include-ignored",
            "--test-threads=1",
            "--nocapture",
        ],
    ),
    (
        "packages and scripts, every case",
        &[
            "env",
            "OXKEEPER_CASES=all",
            "cargo",
            "test",
            "-p",
            "oxkeeper-compat-tests",
            "--no-fail-fast",
            "--test",
            "packages",
            "--test",
            "zkserver",
            "--",
            "--include-ignored",
        ],
    ),
    (
        "C library under fire, watched, and its bindings",
        &[
            "env",
            "OXKEEPER_CASES=all",
            "OXKEEPER_RACE_ROUNDS=20",
            "OXKEEPER_FIRE_SECONDS=120",
            "OXKEEPER_FIRE_HANDLES=100",
            "OXKEEPER_HOSTILE_ROUNDS=1000",
            "cargo",
            "test",
            "-p",
            "oxkeeper-compat-tests",
            "--no-fail-fast",
            "--test",
            "capi",
            "--test",
            "capi_fire",
            "--test",
            "capi_cases",
            "--test",
            "capi_bindings",
            "--",
            "--nocapture",
        ],
    ),
    (
        "black box, all of it",
        &[
            "cargo",
            "test",
            "-p",
            "oxkeeper-compat-tests",
            "--no-fail-fast",
            "--",
            "--include-ignored",
            "--nocapture",
        ],
    ),
];

/// Runs `cargo xtask test [--list | --only STEP...]`; without options, all checks of CI.
///
/// # Errors
/// The first step that failed, or an unknown step.
pub fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let mut steps: Vec<Step> = STEPS.iter().map(|(name, command)| step(name, command)).collect();
    steps.extend(black_box(root)?);
    let mut queue: Vec<Step> =
        BACKGROUND_STEPS.iter().map(|(name, command)| step(name, command)).collect();
    match arguments {
        [] => {
            let is_patient = |step: &mut Step| {
                step.name.strip_prefix(BLACK_BOX).is_some_and(|name| PATIENT.contains(&name))
            };
            queue.extend(steps.extract_if(.., is_patient));
            run_steps(&steps, Some(&step(SERVER_BUILD.0, SERVER_BUILD.1)), &queue)
        }
        [option] if option == "--list" => {
            steps.iter().chain(&queue).for_each(|step| println!("{}", step.name));
            Ok(())
        }
        [option, names @ ..] if option == "--only" && !names.is_empty() => {
            run_steps(&only(steps, queue, names)?, None, &[])
        }
        _ => Err("usage: cargo xtask test [--list | --only STEP...]".to_owned()),
    }
}

/// Selects the steps with these names, without "black box: " if preferred, and the steps that build
/// what they need.
fn only(steps: Vec<Step>, queue: Vec<Step>, names: &[String]) -> Result<Vec<Step>, String> {
    let is_named = |step: &Step, name: &String| {
        step.name == *name || step.name.strip_prefix(BLACK_BOX) == Some(name)
    };
    if let Some(unknown) =
        names.iter().find(|name| !steps.iter().chain(&queue).any(|step| is_named(step, name)))
    {
        return Err(format!("unknown step {unknown:?}; see cargo xtask test --list"));
    }
    let is_wanted = |step: &Step| names.iter().any(|name| is_named(step, name));
    let needs_servers =
        steps.iter().any(|step| step.name.starts_with(BLACK_BOX) && is_wanted(step));
    let mut chosen = Vec::new();
    if needs_servers {
        chosen.push(step(SERVER_BUILD.0, SERVER_BUILD.1));
    }
    let is_chosen =
        |step: &Step| is_wanted(step) || (needs_servers && SERVERS.contains(&step.name.as_str()));
    chosen.extend(steps.into_iter().chain(queue).filter(is_chosen));
    Ok(chosen)
}

/// Runs the conversations of `compat-tests/src/scripts` whose names contain this text.
///
/// # Errors
/// If the servers differ, or no name matches.
pub fn script(arguments: &[String]) -> Result<(), String> {
    let [name] = arguments else { return Err("usage: cargo xtask script NAME".to_owned()) };
    prerequisites::install()?;
    run_step(&step(SERVER_BUILD.0, SERVER_BUILD.1), &mut String::new())?;
    let mut command = Command::new("cargo");
    command
        .args(["test", "-p", "oxkeeper-compat-tests", "--test", "scripts", "--", "--nocapture"])
        .env("OXKEEPER_SCRIPT", name);
    execute(&mut command)
}

/// Repeats one run of the simulator.
///
/// # Errors
/// If the run violates an invariant.
pub fn seed(arguments: &[String]) -> Result<(), String> {
    let [seed, options @ ..] = arguments else {
        return Err("usage: cargo xtask sim SEED [option...]".to_owned());
    };
    let mut command = Command::new("cargo");
    command
        .args(["run", "--release", "-p", "oxkeeper-sim", "--", "--from", seed, "--seeds", "1"])
        .args(options);
    execute(&mut command)
}

/// Runs the long forms of the tests.
///
/// # Errors
/// The first step that failed.
pub fn soak() -> Result<(), String> {
    clients::fetch_kafka()?;
    run_steps(
        &LONG_STEPS.iter().map(|(name, command)| step(name, command)).collect::<Vec<_>>(),
        None,
        &[],
    )
}

/// A step that runs in the background. Its output is printed at once when it has ended; dropping
/// the value kills it with all its children.
struct BackgroundStep<'a> {
    step: &'a Step,
    child: Child,
    output: PathBuf,
    begun: Instant,
}

impl<'a> BackgroundStep<'a> {
    fn start(step: &'a Step) -> Result<Self, String> {
        let failed = |error: std::io::Error| format!("{}: {error}", step.name);
        let output = std::env::temp_dir().join(format!(
            "oxkeeper-beside-{}-{}",
            std::process::id(),
            step.name.replace(' ', "-")
        ));
        let file = File::create(&output).map_err(failed)?;
        let mut command = Command::new(step.command[0]);
        // A process group, so that its children can be killed with it.
        command
            .args(&step.command[1..])
            .env("RUST_BACKTRACE", "0")
            .stdout(file.try_clone().map_err(failed)?)
            .stderr(file)
            .process_group(0);
        Ok(Self { step, child: command.spawn().map_err(failed)?, output, begun: Instant::now() })
    }

    fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Appends to `failures` what failed tests have printed.
    fn finish(mut self, failures: &mut String) -> Result<(), String> {
        let status = self.child.wait().map_err(|error| format!("{}: {error}", self.step.name))?;
        println!("== {}, in the background: {}", self.step.name, self.step.command.join(" "));
        let output = std::fs::read_to_string(&self.output).unwrap_or_default();
        print!("{output}");
        if status.success() {
            return Ok(());
        }
        *failures += &of_tests(&output);
        Err(format!("{} ended with {status}", self.step.name))
    }
}

impl Drop for BackgroundStep<'_> {
    fn drop(&mut self) {
        if !self.has_ended() {
            // Uses the shell's built-in `kill`, since the program may be missing.
            let _ =
                Command::new("sh").arg("-c").arg(format!("kill -- -{}", self.child.id())).status();
            let _ = self.child.wait();
        }
        let _ = std::fs::remove_file(&self.output);
    }
}

/// Steps that run in the background, one at a time.
struct BackgroundQueue<'a> {
    running: Option<BackgroundStep<'a>>,
    waiting: std::slice::Iter<'a, Step>,
    durations: Vec<(&'a str, Duration)>,
    retried: Vec<&'a str>,
    failures: String,
}

impl<'a> BackgroundQueue<'a> {
    fn new(steps: &'a [Step]) -> Self {
        Self {
            running: None,
            waiting: steps.iter(),
            durations: Vec::new(),
            retried: Vec::new(),
            failures: String::new(),
        }
    }

    /// Starts the next step if the current one has ended; with `waits`, runs all remaining steps.
    fn advance(&mut self, waits: bool) -> Result<(), String> {
        loop {
            if let Some(mut running) = self.running.take() {
                if !waits && !running.has_ended() {
                    self.running = Some(running);
                    return Ok(());
                }
                let (step, begun) = (running.step, running.begun);
                let outcome = running.finish(&mut self.failures);
                self.durations.push((&step.name, begun.elapsed()));
                if outcome.is_err()
                    && may_repeat(step)
                    && !self.retried.contains(&step.name.as_str())
                {
                    self.retried.push(&step.name);
                    self.running = Some(BackgroundStep::start(step)?);
                    continue;
                }
                outcome?;
            }
            match self.waiting.next() {
                Some(step) => self.running = Some(BackgroundStep::start(step)?),
                None => return Ok(()),
            }
        }
    }
}

/// Java servers, browsers and real clients sometimes miss a deadline on a busy machine, so a failed
/// step of the black box is repeated once and named at the end.
fn may_repeat(step: &Step) -> bool {
    step.name.starts_with(BLACK_BOX)
}

fn run_steps(steps: &[Step], beside: Option<&Step>, queue: &[Step]) -> Result<(), String> {
    let mut durations = Vec::new();
    let mut outcome = Ok(());
    let start = Instant::now();
    let prepared = prerequisites::install()
        .and_then(|()| clients::prerequisites())
        .and_then(|()| capi::prerequisites());
    let prepared = prepared.and_then(|()| secure_c::build());
    durations.push(("prerequisites", start.elapsed()));
    if let Err(reason) = prepared {
        outcome = Err(reason);
    }
    let mut beside = match (&outcome, beside) {
        (Ok(()), Some(step)) => Some(BackgroundStep::start(step)?),
        _ => None,
    };
    let mut queue = BackgroundQueue::new(queue);
    let mut retried = Vec::new();
    let mut failures = String::new();
    for step in steps {
        if step.name.starts_with(BLACK_BOX)
            && outcome.is_ok()
            && let Some(beside) = beside.take()
        {
            let start = Instant::now();
            outcome = beside.finish(&mut failures);
            durations.push(("waiting for the build", start.elapsed()));
        }
        if step.name.starts_with(BLACK_BOX) && outcome.is_ok() {
            outcome = queue.advance(false);
        }
        if outcome.is_err() {
            break;
        }
        let start = Instant::now();
        outcome = run_step(step, &mut failures);
        if outcome.is_err() && may_repeat(step) {
            retried.push(step.name.as_str());
            outcome = run_step(step, &mut failures);
        }
        durations.push((step.name.as_str(), start.elapsed()));
    }
    if outcome.is_ok() {
        let start = Instant::now();
        outcome = queue.advance(true);
        durations.push(("waiting for the background steps", start.elapsed()));
    }
    println!("== durations");
    for (name, duration) in &durations {
        println!("{:8.1} s  {name}", duration.as_secs_f64());
    }
    for (name, duration) in &queue.durations {
        println!("{:8.1} s  {name}, in the background", duration.as_secs_f64());
    }
    println!(
        "{:8.1} s  total",
        durations.iter().map(|(_, duration)| duration.as_secs_f64()).sum::<f64>()
    );
    retried.append(&mut queue.retried);
    failures += &queue.failures;
    if !retried.is_empty() {
        println!("== failed once: {}", retried.join(", "));
    }
    if !failures.is_empty() {
        println!("== the failed tests\n{failures}");
    }
    outcome
}

/// Runs a step. Appends to `failures` what the failed tests of the black box have printed.
fn run_step(Step { name, command }: &Step, failures: &mut String) -> Result<(), String> {
    println!("== {name}: {}", command.join(" "));
    let mut program = Command::new(command[0]);
    // The place of a panic is enough, and a trace hides what was printed before.
    program.args(&command[1..]).env("RUST_BACKTRACE", "0");
    let run = if name.starts_with(BLACK_BOX) {
        run_and_keep(&mut program)
    } else {
        program.status().map(|status| (status, String::new()))
    };
    match run {
        Ok((status, _)) if status.success() => Ok(()),
        Ok((status, output)) => {
            *failures += &of_tests(&output);
            Err(format!("{name} ended with {status}"))
        }
        Err(error) => Err(format!("{name}: {}: {error}", command[0])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_steps_end_with_their_children() {
        let step = step("background test", &["sh", "-c", "sleep 1000 & echo $!; wait"]);
        let beside = BackgroundStep::start(&step).expect("a shell");
        let pid = loop {
            let text = std::fs::read_to_string(&beside.output).expect("its output");
            if let Some(pid) = text.strip_suffix('\n') {
                break pid.to_owned();
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        let is_alive = || {
            std::fs::read_to_string(format!("/proc/{pid}/stat"))
                .is_ok_and(|stat| !stat.contains(") Z "))
        };
        assert!(is_alive());
        let output = beside.output.clone();
        drop(beside);
        while is_alive() {
            std::thread::sleep(Duration::from_millis(5));
        }
        assert!(!output.exists());
    }

    #[test]
    fn a_background_queue_runs_each_step_and_reports_failures() {
        let steps = ["queue test 1", "queue test 2", "black box: queue test", "queue test 3"];
        let commands = [&["true"], &["false"], &["false"], &["true"]];
        let steps: Vec<Step> =
            steps.iter().zip(commands).map(|(name, command)| step(name, command)).collect();
        let mut queue = BackgroundQueue::new(&steps);
        let failure = queue.advance(true).expect_err("the second fails");
        assert!(failure.starts_with("queue test 2 ended with"), "{failure}");
        let failure = queue.advance(true).expect_err("the third fails twice");
        assert!(failure.starts_with("black box: queue test ended with"), "{failure}");
        assert_eq!(queue.advance(true), Ok(()));
        let names: Vec<&str> = queue.durations.iter().map(|(name, _)| *name).collect();
        assert_eq!(
            names,
            [
                "queue test 1",
                "queue test 2",
                "black box: queue test",
                "black box: queue test",
                "queue test 3"
            ]
        );
        assert_eq!(queue.retried, ["black box: queue test"]);
    }

    #[test]
    fn steps_are_chosen_by_name_with_the_servers_that_they_need() {
        let all = || {
            ["format", "C library", "server with its checks", "black box: kill"]
                .map(|name| step(name, &["true"]))
                .into()
        };
        let queue = || vec![step("lint", &["true"])];
        let chosen = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            only(all(), queue(), &names)
                .map(|steps| steps.into_iter().map(|step| step.name).collect::<Vec<_>>())
        };
        assert_eq!(chosen(&["lint", "format"]), Ok(vec!["format".to_owned(), "lint".to_owned()]));
        let with_servers =
            ["build", "C library", "server with its checks", "black box: kill"].map(str::to_owned);
        assert_eq!(chosen(&["kill"]), Ok(with_servers.to_vec()));
        assert!(chosen(&["kil"]).expect_err("no step has this name").contains("\"kil\""));
    }

    #[test]
    fn every_file_of_the_black_box_is_a_step_and_clients_come_last() {
        let root =
            Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("xtask lies in dev");
        let names: Vec<String> =
            black_box(root).expect("readable").into_iter().map(|step| step.name).collect();
        for wanted in ["scripts", "random", "directories", "hazards"] {
            assert!(names.contains(&format!("black box: {wanted}")), "{names:?}");
        }
        assert_eq!(names.last().map(String::as_str), Some("black box: clients"));
    }
}
