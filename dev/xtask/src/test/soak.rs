//! `cargo xtask soak`: the long forms of the tests, and the ignored ones. CI has fixed seeds, so
//! that its result depends on the code alone; each soak draws a new one, unless `OXKEEPER_SEED` is
//! set.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use super::builds::ARM64_BUILD;
use super::extended::{self, Suite};
use super::step::Step;
use super::{black_box, checks, runner, simulations};
use crate::arch::Arch;
use crate::prerequisites::{ARM64, COMPILERS};
use crate::stage::names_in;

const USAGE: &str = "usage: cargo xtask soak [--list] [--part I/N | --only STEP...]";

/// Less than the five hours of a hosted job, so that a hanging step is reported.
const TIMEOUT_MINUTES: u64 = 4 * 60;

/// The simulator's seeds are divided among several steps, which different jobs can run.
const SIMULATOR_STEPS: u64 = 5;
const SEEDS_PER_STEP: u64 = 20_000;

/// Variables that lengthen the tests of the black box.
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

/// Filters for the tests that do not run under qemu.
const NOT_EMULATED: &[&str] = &[
    // They repeat one scenario with thousands of seeds or corrupt bytes, for over an hour.
    "corruption::",
    "power_loss::",
    "standalone::",
    // They need `madvise`, which qemu does not pass to the kernel.
    "collapsing_an_unmapped_range_fails",
    "prefaulted_pages_are_resident",
];

/// Runs `cargo xtask soak`; see [`USAGE`].
///
/// # Errors
/// The steps that failed, with the seed that repeats them.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let seed = match std::env::var("OXKEEPER_SEED") {
        Ok(seed) => seed.parse().map_err(|error| format!("OXKEEPER_SEED={seed}: {error}"))?,
        // From 1, since the fuzzer takes 0 as the wish to draw a seed itself.
        Err(_) => (RandomState::new().hash_one(()) % 1_000_000_000) as u32 + 1,
    };
    let is_list = arguments.first().is_some_and(|option| option == "--list");
    let steps = select(steps(root, seed), &arguments[usize::from(is_list)..])?;
    if is_list {
        for step in steps {
            println!("{}", step.name);
        }
        return Ok(());
    }
    println!("OXKEEPER_SEED={seed}");
    runner::run(root, checks::in_one_lane(steps))
        .map_err(|reason| format!("{reason}; OXKEEPER_SEED={seed} repeats this soak"))
}

fn select(steps: Vec<Step>, arguments: &[String]) -> Result<Vec<Step>, String> {
    match arguments {
        [] => Ok(steps),
        [option, names @ ..] if option == "--only" && !names.is_empty() => {
            checks::select(steps, names)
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

fn steps(root: &Path, first_seed: u32) -> Vec<Step> {
    let seed = first_seed.to_string();
    let mut steps = vec![
        Step::new("simulator, one server", &["cargo", "test", "--profile=assertions"])
            .args(&["-p", "oxkeeper-sim"])
            .args(&["--test", "sim", "standalone::", "--", "--include-ignored", "--nocapture"])
            .env("OXKEEPER_SEEDS", "20000")
            .expecting_tests(),
        Step::xtask("macOS", &["macos"]),
        // A directory of its own, so that no other test gets this program.
        Step::new(
            "binary with fallbacks",
            &["cargo", "test", "-p", "oxkeeper", "--test=binary", "smoke::"],
        )
        .args(&["--features", "portable", "--config", crate::dependencies::UNOPTIMISED])
        .args(&["--target-dir"])
        .args(&[crate::clients::target().join("portable")])
        .expecting_tests(),
        Step::tests("mutants", "sim::mutants")
            .args(&["--include-ignored", "--nocapture"])
            .env("OXKEEPER_SOAK", "1"),
        arm64_unit_tests(root),
        Step::xtask("fuzz", &["fuzz", "--seconds", "120", "--seed", &seed]).needs(&[&COMPILERS]),
    ];
    for index in 0..SIMULATOR_STEPS {
        let from = u64::from(first_seed) + index * SEEDS_PER_STEP;
        let name = format!("simulator, ensembles::{}", index + 1);
        steps.push(simulations::step(&name, from..from + SEEDS_PER_STEP));
    }
    for planned in extended::steps(root, Suite::Soak) {
        // The long forms would time out under qemu.
        let is_emulated = planned.step.after.contains(&ARM64_BUILD);
        steps.push(if is_emulated { planned.step } else { long(planned.step) });
    }
    let seeded = steps.into_iter().map(|step| step.env("OXKEEPER_SEED", &seed));
    seeded.map(|step| step.timeout_minutes(TIMEOUT_MINUTES)).collect()
}

fn long(step: Step) -> Step {
    LENGTHS.iter().fold(step, |step, (name, value)| step.env(name, value))
}

fn arm64_unit_tests(root: &Path) -> Step {
    let (triple, emulator) = ("aarch64-unknown-linux-gnu", Arch::ARM64.emulator().join(" "));
    let mut skipped: Vec<_> = NOT_EMULATED.iter().map(|test| format!("--skip={test}")).collect();
    // These start an arm64 binary, which needs binfmt_misc. A container cannot register qemu there.
    for file in names_in(&root.join("oxkeeper/tests/binary")).unwrap_or_default() {
        skipped.push(format!("--skip={}::", file.trim_end_matches(".rs")));
    }
    Step::new(
        "arm64 unit tests",
        &["cargo", "test", "--no-fail-fast", "--tests", "--target", triple],
    )
    .args(&["--workspace", "--exclude", black_box::PACKAGE])
    .args(&["--exclude", "oxkeeper-bench", "--exclude", "xtask"])
    .args(&["--config", &format!("target.{triple}.runner = '{emulator}'"), "--"])
    .args(&skipped)
    .env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", Arch::ARM64.tool("gcc"))
    .needs(&[&ARM64])
    .expecting_tests()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;
    use crate::prerequisites::{HBASE, KAFKA};
    use crate::test::builds::SHIPPED_BUILD;

    #[test]
    fn parts_contain_every_step_once() {
        let all = steps(&workspace(), 1);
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
    fn soak_installs_hbase_and_kafka_and_seeds_every_step() {
        let steps = steps(&workspace(), 4711);
        for jars in [&HBASE, &KAFKA] {
            let step = steps.iter().find(|step| step.name.ends_with(jars.name)).expect(jars.name);
            assert!(step.needs.iter().any(|need| need.name == jars.name), "{}", step.name);
        }
        let seed = ("OXKEEPER_SEED", "4711".into());
        assert!(steps.iter().all(|step| step.environment.contains(&seed)));
    }

    #[test]
    fn soak_runs_the_long_form_of_every_black_box_module() {
        let all = ("OXKEEPER_SOAK", "1".into());
        for step in steps(&workspace(), 1) {
            let is_black_box = black_box::module_of(&step.name).is_some();
            assert!(!is_black_box || step.environment.contains(&all), "{}", step.name);
        }
    }

    #[test]
    fn a_step_that_runs_alone_brings_only_the_builds_that_it_needs() {
        for (name, builds) in [
            ("source packages", &[][..]),
            ("arm64 scripts", &[ARM64_BUILD]),
            ("arm64 ensembles", &[SHIPPED_BUILD, ARM64_BUILD]),
        ] {
            let chosen = checks::select(steps(&workspace(), 1), &[name.to_owned()]);
            let chosen = checks::in_one_lane(chosen.unwrap());
            let names: Vec<&str> = chosen.iter().map(|step| step.name.as_str()).collect();
            assert_eq!(names, [builds, &[name]].concat());
        }
    }
}
