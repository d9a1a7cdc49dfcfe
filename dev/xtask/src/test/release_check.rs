//! `cargo xtask release-check`: runs each step of the tier `release` once, and records its result.
//!
//! Steps run one at a time, because each is sized for two cores. A step that has passed or failed
//! runs again only if it is named: an automatic retry would hide a race.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use rustix::fs::{FlockOperation, flock};

use super::journal::{Journal, Record, Status};
use super::row::Tier;
use super::runner::{self, Outcome};
use super::step::Step;
use super::table::TABLE;
use super::{builds, named, servers};
use crate::build::OMIT_COMMIT;
use crate::clients::target;
use crate::prerequisites::Prerequisite;
use crate::process::text;
use crate::stage::path_error;

#[cfg(test)]
mod tests;

const USAGE: &str =
    "usage: cargo xtask release-check [--list | --status] [--part N | --only STEP...]";

const MAX_STEP_MINUTES: u64 = 30;
const MAX_PART_MINUTES: u64 = 90;

/// Variables with which a step would test something else than its record says.
const OVERRIDES: &[&str] =
    &["OXKEEPER_BIN", "OXKEEPER_CAPI", "OXKEEPER_ENSEMBLE_SUBJECT", "OXKEEPER_SOAK"];

/// Runs the command; see [`USAGE`].
///
/// # Errors
/// If a selected step has failed or has not run.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let (mode, arguments) = match arguments {
        [mode, rest @ ..] if mode == "--list" || mode == "--status" => (Some(mode.as_str()), rest),
        _ => (None, arguments),
    };
    let plan = plan();
    let selection = Selection::parse(&plan, arguments)?;
    if mode == Some("--list") {
        for PlannedStep { part, minutes, step } in &selection.steps {
            println!("part {part}  {minutes:2} min  {}", step.name);
        }
        return Ok(());
    }
    let directory = target().join("release-check").join(env!("CARGO_PKG_VERSION"));
    let mut completion = Ok(());
    if mode.is_none() {
        if let Some(name) = OVERRIDES.iter().find(|name| std::env::var_os(name).is_some()) {
            return Err(format!("{name} would change what is tested; unset it"));
        }
        let _lock = lock(&directory)?;
        let is_interrupted = runner::interruption_flag()?;
        completion = Check::open(root, &directory, &plan, &is_interrupted)?.run(&selection);
    }
    let journal = Journal::load(&directory)?;
    print!("{}", selection.report(&journal));
    completion.and(selection.verdict(&journal))
}

/// A step with its place in the release check.
#[derive(Clone)]
struct PlannedStep {
    part: u8,
    /// Estimated duration on two cores.
    minutes: u64,
    step: Step,
}

/// Returns the steps by part, without their builds. They test the shipped server.
fn steps() -> Vec<PlannedStep> {
    let mut steps = Vec::new();
    for row in TABLE {
        let step = || servers::shipped(row.step_on_release_server());
        match row.tier {
            Tier::Release { part, minutes } => {
                steps.push(PlannedStep { part, minutes, step: step() });
            }
            Tier::Quick | Tier::Ci if row.uses_debug_server() => {
                let name = format!("shipped::{}", row.name().replace("::", "-"));
                steps.push(PlannedStep { part: 1, minutes: 1, step: step().named(&name) });
            }
            _ => {}
        }
    }
    steps.sort_by_key(|planned| planned.part);
    steps
}

/// Returns all steps, each build before the first step that needs it.
fn plan() -> Vec<PlannedStep> {
    let mut unplanned = builds::all();
    let mut plan = Vec::new();
    for mut planned in steps() {
        // This compiles the dependencies of the test binaries, outside the step's time limit.
        planned.step.after.push(builds::DEBUG_BUILD.to_owned());
        for step in unplanned.extract_if(.., |build| planned.step.waits_for(&build.name)) {
            let minutes = builds::minutes(&step.name);
            plan.push(PlannedStep { part: planned.part, minutes, step });
        }
        plan.push(planned);
    }
    let bounded = |planned: PlannedStep| {
        let step = planned.step.env(OMIT_COMMIT, "1").env("OXKEEPER_DRILL_MINUTES", "5");
        PlannedStep { step: step.timeout_minutes(MAX_STEP_MINUTES), ..planned }
    };
    plan.into_iter().map(bounded).collect()
}

/// The steps that the arguments select.
struct Selection {
    steps: Vec<PlannedStep>,
    /// Whether they run even if they have a result.
    is_repeat: bool,
}

impl Selection {
    fn parse(plan: &[PlannedStep], arguments: &[String]) -> Result<Self, String> {
        let mut steps = plan.to_vec();
        let mut is_repeat = false;
        match arguments {
            [] => {}
            [option, part] if option == "--part" => {
                steps.retain(|planned| part.parse() == Ok(planned.part));
            }
            [option, names @ ..] if option == "--only" => {
                let all = plan.iter().map(|planned| planned.step.clone()).collect();
                let chosen = named::select(all, names)?;
                steps.retain(|planned| chosen.iter().any(|step| step.name == planned.step.name));
                is_repeat = true;
            }
            _ => steps.clear(),
        }
        if steps.is_empty() { Err(USAGE.to_owned()) } else { Ok(Self { steps, is_repeat }) }
    }

    /// Shows each step's first result, and below it the later ones.
    fn report(&self, journal: &Journal) -> String {
        let mut text = String::new();
        for part in self.steps.chunk_by(|one, next| one.part == next.part) {
            let _ = writeln!(text, "== part {}", part[0].part);
            let mut total_seconds = 0;
            for PlannedStep { step, .. } in part {
                let mut results = journal.results(&step.name);
                // Every invocation runs its builds, which mostly have nothing to do.
                results.dedup_by(|next, one| step.is_build && next.status == one.status);
                match results.first() {
                    Some(first) => total_seconds += first.seconds,
                    None => _ = writeln!(text, "{:32} not run", step.name),
                }
                for (index, record) in results.iter().enumerate() {
                    let Record { status, commit, seconds, reason, .. } = record;
                    let name = if index == 0 { &step.name } else { "  repeated" };
                    let label = status.label();
                    let line = format!("{name:32} {label:7} {seconds:5} s  {commit}  {reason}");
                    let _ = writeln!(text, "{}", line.trim_end());
                }
            }
            let minutes = total_seconds.div_ceil(60);
            let _ = writeln!(text, "first runs took {minutes} of {MAX_PART_MINUTES} minutes");
        }
        let [passed, failed, skipped, missing] =
            [Some(Status::Passed), Some(Status::Failed), Some(Status::Skipped), None]
                .map(|status| self.names_with(status, journal).len());
        text + &format!("{passed} passed, {failed} failed, {skipped} skipped, {missing} not run\n")
    }

    fn verdict(&self, journal: &Journal) -> Result<(), String> {
        let failed = self.names_with(Some(Status::Failed), journal);
        if !failed.is_empty() {
            return Err(format!("failed: {}. After a fix, use --only STEP", failed.join("; ")));
        }
        match self.names_with(None, journal).len() {
            0 => Ok(()),
            count => Err(format!("{count} of {} steps have not run", self.steps.len())),
        }
    }

    fn names_with(&self, status: Option<Status>, journal: &Journal) -> Vec<&str> {
        let names = self.steps.iter().map(|planned| planned.step.name.as_str());
        names.filter(|name| journal.latest(name) == status).collect()
    }
}

/// One invocation of the release check.
struct Check<'a> {
    root: &'a Path,
    plan: &'a [PlannedStep],
    is_interrupted: &'a AtomicBool,
    journal: Journal,
    /// The names and commits of the steps that this invocation has run. An earlier invocation's
    /// build does not count, because its output may have been replaced since.
    finished: HashSet<(String, String)>,
}

impl<'a> Check<'a> {
    fn open(
        root: &'a Path,
        directory: &Path,
        plan: &'a [PlannedStep],
        is_interrupted: &'a AtomicBool,
    ) -> Result<Self, String> {
        let journal = Journal::load(directory)?;
        Ok(Self { root, plan, is_interrupted, journal, finished: HashSet::new() })
    }

    fn run(&mut self, selection: &Selection) -> Result<(), String> {
        let mut blocked = Vec::new();
        for PlannedStep { step, .. } in &selection.steps {
            let is_due = matches!(self.journal.latest(&step.name), None | Some(Status::Skipped));
            if !is_due && !selection.is_repeat {
                continue;
            }
            let commit = current_commit(self.root)?;
            if self.build_for(step, &commit)? {
                self.run_once(step, &commit)?;
            } else {
                blocked.push(step.name.as_str());
            }
        }
        if blocked.is_empty() {
            return Ok(());
        }
        Err(format!("a build failed, so these steps did not run: {}", blocked.join("; ")))
    }

    /// Updates the builds that a step needs. Returns `false` if one has failed.
    fn build_for(&mut self, step: &Step, commit: &str) -> Result<bool, String> {
        for build in self.plan.iter().filter(|build| step.waits_for(&build.step.name)) {
            self.run_once(&build.step, commit)?;
            if self.journal.latest(&build.step.name) == Some(Status::Failed) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn run_once(&mut self, step: &Step, commit: &str) -> Result<(), String> {
        if !self.finished.insert((step.name.clone(), commit.to_owned())) {
            return Ok(());
        }
        let logs = self.journal.next_log_directory();
        fs::create_dir_all(&logs).map_err(path_error(&logs))?;
        let started_at = Instant::now();
        let (status, reason) = match runner::run_one(step, self.root, &logs, self.is_interrupted) {
            Some(Outcome::Passed) => (Status::Passed, String::new()),
            Some(Outcome::Failed { reason, .. }) => (Status::Failed, reason),
            Some(Outcome::Skipped) => {
                let reason = step.skip_without.and_then(Prerequisite::skip_reason);
                (Status::Skipped, reason.unwrap_or_default().to_owned())
            }
            None => return Err(format!("interrupted in {}; run the command again", step.name)),
        };
        self.journal.append(Record {
            step: step.name.clone(),
            status,
            commit: commit.to_owned(),
            seconds: started_at.elapsed().as_secs(),
            reason,
        })
    }
}

/// Keeps a second invocation from overwriting the results, until the file is closed.
fn lock(directory: &Path) -> Result<File, String> {
    fs::create_dir_all(directory).map_err(path_error(directory))?;
    let file = File::open(directory).map_err(path_error(directory))?;
    flock(&file, FlockOperation::NonBlockingLockExclusive).map_err(|error| {
        format!("cannot lock {}: {error}. Is another release check running?", directory.display())
    })?;
    Ok(file)
}

/// Returns the commit id, with `-dirty` if tracked files have changed.
fn current_commit(root: &Path) -> Result<String, String> {
    let arguments = ["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"];
    text(Command::new("git").args(arguments).current_dir(root))
}
