//! `cargo xtask soak`: the tiers `release` and `soak`, and the tests of CI, all in their long forms.
//! CI has fixed seeds, so that its result depends on the code alone; each soak draws a new one,
//! unless `OXKEEPER_SEED` is set.

use std::hash::{BuildHasher as _, RandomState};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use super::builds::{ARM64_BUILD, STATIC_BUILD};
use super::row::Tier;
use super::step::Step;
use super::table::TABLE;
use super::{builds, named, runner, servers};

const USAGE: &str = "usage: cargo xtask soak [--list] [--part I/N | --only STEP...]";

/// Less than the five hours of a hosted job, so that a hanging step is reported.
const TIMEOUT_MINUTES: u64 = 4 * 60;

/// Variables that lengthen the tests.
const LENGTHS: &[(&str, &str)] = &[
    ("OXKEEPER_SOAK", "1"),
    ("OXKEEPER_DRILL_MINUTES", "20"),
    ("OXKEEPER_FIRE_HANDLES", "100"),
    ("OXKEEPER_FIRE_SECONDS", "120"),
    ("OXKEEPER_HOSTILE_ROUNDS", "1000"),
    ("OXKEEPER_KILL_CYCLES", "5000"),
    ("OXKEEPER_OPERATIONS", "200000"),
    ("OXKEEPER_PROGRAMS", "20000"),
    ("OXKEEPER_RACE_ROUNDS", "20"),
];

/// Runs `cargo xtask soak`; see [`USAGE`].
///
/// # Errors
/// The steps that failed, with the seed that repeats them.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let Ok(seed) = std::env::var("OXKEEPER_SEED") else { return start_with_new_seed(arguments) };
    seed.parse::<u32>().map_err(|error| format!("OXKEEPER_SEED={seed}: {error}"))?;

    let is_list = arguments.first().is_some_and(|option| option == "--list");
    let steps = select(steps(), &arguments[usize::from(is_list)..])?;
    if is_list {
        for step in steps {
            println!("{}", step.name);
        }
        return Ok(());
    }
    println!("OXKEEPER_SEED={seed}");
    runner::run(root, builds::in_one_lane(steps))
        .map_err(|reason| format!("{reason}; OXKEEPER_SEED={seed} repeats this soak"))
}

/// Replaces this process with one that has `OXKEEPER_SEED`, which the table and all steps read.
fn start_with_new_seed(arguments: &[String]) -> Result<(), String> {
    // From 1, since libFuzzer takes 0 as the wish to draw a seed itself.
    let seed = RandomState::new().hash_one(()) % 1_000_000_000 + 1;
    let program = std::env::current_exe().map_err(|error| format!("xtask: {error}"))?;
    let mut soak = Command::new(program);
    Err(soak.arg("soak").args(arguments).env("OXKEEPER_SEED", seed.to_string()).exec().to_string())
}

fn select(steps: Vec<Step>, arguments: &[String]) -> Result<Vec<Step>, String> {
    match arguments {
        [] => Ok(steps),
        [option, names @ ..] if option == "--only" && !names.is_empty() => {
            named::select(steps, names)
        }
        [option, fraction] if option == "--part" => {
            let numbers =
                fraction.split_once('/').map(|(part, parts)| (part.parse(), parts.parse()));
            match numbers {
                Some((Ok(part), Ok(parts))) if (1..=steps.len().min(parts)).contains(&part) => {
                    Ok(steps.into_iter().skip(part - 1).step_by(parts).collect())
                }
                _ => Err(format!("there is no part {fraction:?}; use a value such as 1/12")),
            }
        }
        _ => Err(USAGE.to_owned()),
    }
}

fn steps() -> Vec<Step> {
    // The other commands of CI have neither a seed nor a long form.
    let rows =
        TABLE.iter().filter(|row| row.has_tests() || !matches!(row.tier, Tier::Quick | Tier::Ci));
    let steps = rows.map(|row| lengthened(servers::shipped(row.step_on_release_server())));
    steps.map(|step| step.timeout_minutes(TIMEOUT_MINUTES)).collect()
}

fn lengthened(step: Step) -> Step {
    // The long forms would time out under qemu, and on the static binary would only repeat.
    if step.waits_for(ARM64_BUILD) || step.waits_for(STATIC_BUILD) {
        return step;
    }
    LENGTHS.iter().fold(step, |step, (name, value)| step.env(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::builds::SHIPPED_BUILD;

    #[test]
    fn parts_contain_every_step_once() {
        let all = steps();
        let part = |fraction: &str| select(all.clone(), &["--part", fraction].map(String::from));
        let divided = ["1/3", "2/3", "3/3"].map(|fraction| part(fraction).unwrap()).concat();
        for step in &all {
            let count = divided.iter().filter(|other| other.name == step.name).count();
            assert_eq!(count, 1, "{}", step.name);
        }
        for invalid in ["", "1", "0/3", "4/3", "1/0", "-1/3", "1/2/3", "999/999"] {
            assert!(part(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn soak_runs_all_rust_tests_and_every_step_that_ci_omits() {
        let steps = steps();
        for row in TABLE {
            let step = steps.iter().find(|step| step.name == row.name());
            let is_in_ci = matches!(row.tier, Tier::Quick | Tier::Ci);
            assert_eq!(step.is_some(), row.has_tests() || !is_in_ci, "{}", row.name());
            if is_in_ci && let Some(step) = step {
                assert!(step.environment.contains(&("OXKEEPER_SOAK", "1".into())), "{}", step.name);
            }
        }
    }

    #[test]
    fn a_step_that_runs_alone_brings_only_the_builds_that_it_needs() {
        for (name, expected) in [
            ("source packages", &[][..]),
            ("arm64 scripts", &[ARM64_BUILD]),
            ("arm64 ensembles", &[SHIPPED_BUILD, ARM64_BUILD]),
        ] {
            let chosen = builds::in_one_lane(named::select(steps(), &[name.to_owned()]).unwrap());
            let names: Vec<&str> = chosen.iter().map(|step| step.name.as_str()).collect();
            assert_eq!(names, [expected, &[name]].concat());
        }
    }
}
