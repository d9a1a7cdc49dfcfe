use std::sync::atomic::Ordering;
use std::time::Duration;

use oxkeeper_testkit::wait_until;

use super::*;
use crate::prerequisites::NEVER_AVAILABLE;

/// A repository whose steps are shell scripts. Each invocation reads the results from the disk.
struct Fixture {
    root: tempfile::TempDir,
    plan: Vec<PlannedStep>,
    is_interrupted: AtomicBool,
}

impl Fixture {
    fn new(steps: impl IntoIterator<Item = (u8, Step)>) -> Self {
        let plan = steps.into_iter().map(|(part, step)| PlannedStep { part, minutes: 1, step });
        let root = tempfile::tempdir().unwrap();
        let fixture = Self { root, plan: plan.collect(), is_interrupted: AtomicBool::new(false) };
        fixture.commit("git init");
        fixture
    }

    /// Runs a script, and returns the id of a new commit.
    fn commit(&self, script: &str) -> String {
        let commit = "git -c user.name=a -c user.email=a@example.org commit --allow-empty -m a";
        let mut shell = Command::new("sh");
        // The user's Git settings and variables must not apply.
        shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        text(shell.args(["-ec", &format!("{script}; {commit}")]).current_dir(&self.root)).unwrap();
        current_commit(self.root.path()).unwrap()
    }

    /// Returns the steps that were started, and whether the invocation passed.
    fn run(&self, arguments: &str) -> (String, bool) {
        let root = self.root.path();
        fs::write(root.join("ran"), "").unwrap();
        let selection = select(&self.plan, arguments).unwrap();
        let mut check = Check::open(root, root, &self.plan, &self.is_interrupted).unwrap();
        let result = check.run(&selection).and(selection.verdict(&check.journal));
        (fs::read_to_string(root.join("ran")).unwrap().trim().replace('\n', " "), result.is_ok())
    }

    #[track_caller]
    fn assert_reported(&self, texts: &[&str]) {
        let journal = Journal::load(self.root.path()).unwrap();
        let report = select(&self.plan, "").unwrap().report(&journal);
        let has_all = |line: &str| texts.iter().all(|text| line.contains(text));
        assert!(report.lines().any(has_all), "{texts:?}:\n{report}");
    }
}

fn select(plan: &[PlannedStep], arguments: &str) -> Result<Selection, String> {
    Selection::parse(plan, &arguments.split_whitespace().map(String::from).collect::<Vec<_>>())
}

fn shell(name: &str, script: &str) -> Step {
    Step::new(name, &["sh", "-c", &format!("echo {name} >> ran; {script}")])
}

#[test]
fn a_failed_step_is_repeated_only_by_name_and_keeps_its_first_result() {
    let fixture = Fixture::new([
        (1, shell("build", "true").build()),
        (1, shell("one", "LC_ALL=C ls fixed").after(&["build"])),
        (1, shell("two", "true").after(&["build"])),
    ]);
    let broken = fixture.commit("true");
    assert_eq!(fixture.run(""), ("build one two".into(), false));
    let fixed = fixture.commit("touch fixed");
    assert_eq!(fixture.run(""), ("".into(), false));
    assert_eq!(fixture.run("--only one"), ("build one".into(), true));
    assert_eq!(fixture.run(""), ("".into(), true));
    fixture.assert_reported(&["one", "FAILED", &broken, "002/one.log"]);
    fixture.assert_reported(&["repeated", "ok", &fixed]);
    fixture.assert_reported(&["two", "ok", &broken]);
    assert!(fs::read_to_string(fixture.root.path().join("002/one.log")).unwrap().contains("ls:"));
}

#[test]
fn an_interrupted_check_resumes_with_the_interrupted_step() {
    let fixture = Fixture::new([
        (1, shell("one", "true")),
        (1, shell("two", "test -e started || { touch started; sleep 300; }")),
        (2, shell("three", "true")),
    ]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            wait_until("the step to start", || fixture.root.path().join("started").exists());
            fixture.is_interrupted.store(true, Ordering::Relaxed);
        });
        assert_eq!(fixture.run(""), ("one two".into(), false));
    });
    fixture.assert_reported(&["two", "not run"]);
    fixture.is_interrupted.store(false, Ordering::Relaxed);
    assert_eq!(fixture.run("--part 1"), ("two".into(), true));
    assert_eq!(fixture.run(""), ("three".into(), true));
}

#[test]
fn a_failed_build_blocks_only_its_steps_even_if_they_passed_before() {
    let fixture = Fixture::new([
        (1, shell("build", "test -e fixed").build()),
        (2, shell("one", "true").after(&["build"])),
        (2, shell("two", "true")),
    ]);
    assert_eq!(fixture.run("--part 2"), ("build two".into(), false));
    fixture.commit("touch fixed");
    assert_eq!(fixture.run(""), ("build one".into(), true));
    fixture.commit("rm fixed");
    assert_eq!(fixture.run("--only one"), ("build".into(), false));
}

#[test]
fn a_skipped_step_is_reported_and_stays_due() {
    let step = Step { skip_without: Some(&NEVER_AVAILABLE), ..shell("one", "true") };
    let fixture = Fixture::new([(1, step)]);
    assert_eq!(fixture.run(""), ("".into(), true));
    fixture.assert_reported(&["0 passed, 0 failed, 1 skipped"]);
    assert_eq!(fixture.run(""), ("".into(), true));
    fixture.assert_reported(&["repeated", "skipped", "nothing is tested"]);
}

#[test]
fn a_step_fails_at_its_time_limit() {
    let step = Step { timeout: Duration::from_millis(50), ..shell("one", "sleep 300") };
    let fixture = Fixture::new([(1, step)]);
    assert!(!fixture.run("").1);
    fixture.assert_reported(&["one", "FAILED", "killed after"]);
}

#[test]
fn invalid_arguments_corrupt_results_and_a_second_invocation_are_rejected() {
    let plan = plan();
    for arguments in ["--part", "--part 0", "--part 9", "--part x", "--only", "--only x", "1"] {
        assert!(select(&plan, arguments).is_err(), "{arguments}");
    }
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("results.tsv"), "one\tok\tabc\t1\t\ntwo\tok").unwrap();
    assert!(Journal::load(directory.path()).is_err_and(|error| error.contains("results.tsv:2")));
    let _lock = lock(directory.path()).unwrap();
    assert!(lock(directory.path()).is_err());
}

#[test]
fn the_plan_has_each_step_once_after_its_builds_and_within_the_limits() {
    let mut names = HashSet::new();
    let mut totals = [0; 8];
    for PlannedStep { part, minutes, step } in plan() {
        assert!(step.after.iter().all(|build| names.contains(build)), "{}", step.name);
        assert!(minutes < MAX_STEP_MINUTES, "{}", step.name);
        assert_eq!(step.timeout.as_secs(), MAX_STEP_MINUTES * 60);
        assert!(names.insert(step.name));
        totals[usize::from(part) - 1] += minutes;
    }
    assert!(totals.iter().all(|total| *total <= MAX_PART_MINUTES), "{totals:?}");
}

#[test]
fn the_plan_has_its_tier_and_repeats_the_debug_steps_on_the_shipped_server() {
    let plan = plan();
    assert!(plan.iter().all(|planned| planned.step.name != builds::RELEASE_BUILD));

    for row in TABLE {
        let command = row.step().command;
        let planned = plan.iter().find(|planned| planned.step.command == command);
        let is_due = matches!(row.tier, Tier::Release { .. }) || row.uses_debug_server();
        assert_eq!(planned.is_some(), is_due, "{}", row.name());
        if row.uses_debug_server() {
            assert!(planned.unwrap().step.waits_for(builds::SHIPPED_BUILD));
        }
    }
}
