//! `cargo xtask soak`: the long forms of the tests, and the ignored ones. CI has fixed seeds, so
//! that its result depends on the code alone; each soak draws a new one, unless `OXKEEPER_SEED` is
//! set.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use super::step::{Programs, Scope, Step};
use super::{black_box, checks, runner};
use crate::clients::target;
use crate::prerequisites::{
    ARM64, COMPILERS, HBASE, HELM, KAFKA, KDC, MICROMAMBA, MUSL, Need, OLD_JAVA, OLD_RELEASES, XFS,
};
use crate::processor::Processor;

const LIMIT_MINUTES: u64 = 12 * 60;

/// Variables that lengthen the tests of the black box.
const LENGTHS: &[(&str, &str)] = &[
    ("OXKEEPER_CASES", "all"),
    ("OXKEEPER_DRILL_MINUTES", "20"),
    ("OXKEEPER_FIRE_HANDLES", "100"),
    ("OXKEEPER_FIRE_SECONDS", "120"),
    ("OXKEEPER_HOSTILE_ROUNDS", "1000"),
    ("OXKEEPER_KILL_CYCLES", "5000"),
    ("OXKEEPER_OPERATIONS", "200000"),
    ("OXKEEPER_PROGRAMS", "20000"),
    ("OXKEEPER_RACE_ROUNDS", "20"),
];

/// Tests with steps of their own, since not every machine can run them: the file, a word of their
/// names, and what they need.
static OPTIONAL: &[(&str, &str, &Need)] = &[
    ("containers", "helm", &HELM),
    ("containers", "kubernetes_accepts", &MICROMAMBA),
    ("resources", "xfs", &XFS),
];

/// Tests of the file `packages` that compile the whole program, and so have steps of their own:
/// the step, and a part of the tests' names.
const REBUILDING: &[(&str, &str)] = &[
    ("source packages", "source::packages"),
    ("cargo install", "source::cargo_install"),
    ("static program", "the_static_program"),
    (ARM64_PACKAGES, "arm64::"),
];

/// The step, and a part of its test's name. It builds the packages that it runs.
const OLD_GLIBC: &str = "old_glibc";

/// The file that has a step for each old release of ZooKeeper.
const OLD_VERSIONS: &str = "old_versions";

/// The tests of the file `packages` that migrate an ensemble member under a booted systemd.
const PACKAGE_MIGRATION: &str = "migration::";

const ARM64_BUILD: &str = "arm64 build";
const ARM64_PACKAGES: &str = "arm64 packages";

/// Test programs that start a program of their own processor, as a pattern of the shell. The
/// kernel refuses that unless qemu is registered with binfmt_misc, which containers cannot do.
const STARTING_PROGRAMS: &str = "certs-*|end-*|secured-*|smoke-*";

/// Test programs that repeat one run of the logic with thousands of seeds or damaged bytes. Under
/// qemu they take more than an hour, and the other tests of their crates run the same code.
const EXHAUSTIVE_PROGRAMS: &str = "damage-*|power-*|standalone-*";

/// Tests that need `madvise`, which qemu does not pass on to the kernel.
const MADVISE_TESTS: [&str; 2] = ["no_memory_is_an_error", "provided_pages_are_in_memory"];

/// Runs `cargo xtask soak [--only STEP...]`.
///
/// # Errors
/// The steps that failed, with the seed that repeats them.
pub fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let seed = match std::env::var("OXKEEPER_SEED") {
        Ok(seed) => seed.parse().map_err(|error| format!("OXKEEPER_SEED={seed}: {error}"))?,
        // From 1, since the fuzzer takes 0 as the wish to draw a seed itself.
        Err(_) => (RandomState::new().hash_one(()) % 1_000_000_000) as u32 + 1,
    };
    let mut steps = steps(root, seed)?;
    match arguments {
        [] => {}
        [option, names @ ..] if option == "--only" && !names.is_empty() => {
            steps = checks::named(steps, names)?;
        }
        _ => return Err("usage: cargo xtask soak [--only STEP...]".to_owned()),
    }
    println!("OXKEEPER_SEED={seed}");
    runner::run(root, with_builds(steps))
        .map_err(|reason| format!("{reason}; OXKEEPER_SEED={seed} repeats this soak"))
}

/// Puts the builds that the steps need before them.
fn with_builds(steps: Vec<Step>) -> Vec<Step> {
    let mut steps = checks::in_one_lane(steps);
    if let Some(first) = steps.iter().position(|step| step.after.contains(&ARM64_BUILD)) {
        let build = Step::xtask(ARM64_BUILD, &["build", "program", "--target", "arm64", "--debug"]);
        steps.insert(first, build.needs(&[&ARM64]));
    }
    steps
}

fn steps(root: &Path, seed: u32) -> Result<Vec<Step>, String> {
    let seed = seed.to_string();
    let mut steps = vec![
        Step::new("simulator, one server", &["cargo", "test", "--release", "-p", "oxkeeper-sim"])
            .args(&["--test", "standalone", "--", "--include-ignored", "--nocapture"])
            .env("OXKEEPER_SEEDS", "20000"),
        Step::new("simulator, ensembles", &["cargo", "run", "--release", "-p", "oxkeeper-sim"])
            .args(&["--", "--from", &seed, "--seeds", "100000"]),
        Step::xtask("macOS", &["macos"]),
        // A directory of its own, so that no other test gets this program.
        Step::new("program with fallbacks", &["cargo", "test", "-p", "oxkeeper", "--test=smoke"])
            .args(&["--features", "portable", "--config", crate::dependencies::UNOPTIMISED])
            .args(&["--target-dir"])
            .args(&[crate::clients::target().join("portable")]),
        Step::tests("mutants", Scope::Package, "oxkeeper-sim", Programs::File("mutants"))
            .args(&["--include-ignored", "--nocapture"])
            .env("OXKEEPER_CASES", "all"),
        Step::xtask("fuzz", &["fuzz", "--seconds", "120", "--seed", &seed]).needs(&[&COMPILERS]),
    ];
    steps.extend(OLD_RELEASES.map(|release| {
        let step = black_box::step(OLD_VERSIONS, Scope::Package).env("OXKEEPER_CASES", release);
        Step { name: format!("ZooKeeper {release}"), ..step.needs(&[&OLD_JAVA, &KDC]) }
    }));
    for file in black_box::files(root)?.into_iter().filter(|file| file != OLD_VERSIONS) {
        let mut step = long(black_box::step(&file, Scope::Package)).args(&["--include-ignored"]);
        for (_, word, need) in OPTIONAL.iter().filter(|(of, ..)| *of == file) {
            step = step.args(&["--skip", word]);
            steps.push(long(black_box::optional(&file, word, need, Scope::Package)));
        }
        steps.push(match file.as_str() {
            "hbase" => step.needs(&[&HBASE]),
            "migration" => step.needs(&[&OLD_JAVA]),
            "kafka" => step.needs(&[&KAFKA]),
            "kerberos_servers" => step.args(&["--skip", OLD_GLIBC]),
            "packages" => {
                let step = step.args(&["--skip", PACKAGE_MIGRATION]);
                REBUILDING.iter().fold(step, |step, (_, word)| step.args(&["--skip", word]))
            }
            _ => step,
        });
    }
    steps.extend(REBUILDING.iter().map(|(name, word)| {
        let step = black_box(name, "packages").args(&["--ignored", word]);
        match *name {
            ARM64_PACKAGES => with_debug_server(step).needs(&[&ARM64]).after(&[checks::C_LIBRARY]),
            "static program" => with_debug_server(step).needs(&[&MUSL]),
            _ => step,
        }
    }));
    let old_glibc = black_box(OLD_GLIBC, "kerberos_servers").args(&["--ignored", OLD_GLIBC]);
    steps.push(old_glibc.needs(&[&crate::prerequisites::PACKAGING]).only_with(&MICROMAMBA));

    let migration = black_box("package migration", "packages");
    steps.push(with_debug_server(migration.args(&["--ignored", PACKAGE_MIGRATION])));
    let kubernetes = Step::xtask("kubernetes", &["real", "kubernetes"]);
    steps.push(kubernetes.needs(&[&MUSL]).only_with(&MICROMAMBA));
    steps.extend(under_qemu(root));
    let seeded = steps.into_iter().map(|step| step.env("OXKEEPER_SEED", &seed));
    Ok(seeded.map(|step| step.limit_minutes(LIMIT_MINUTES)).collect())
}

fn long(step: Step) -> Step {
    LENGTHS.iter().fold(step, |step, (name, value)| step.env(name, value))
}

/// Returns the step of a file under another name, and without the builds that the file needs in CI.
fn black_box(name: &str, file: &str) -> Step {
    Step { name: name.to_owned(), after: Vec::new(), ..black_box::step(file, Scope::Package) }
}

fn with_debug_server(step: Step) -> Step {
    step.env("OXKEEPER_BIN", target().join("debug/oxkeeper")).after(&[checks::DEBUG_BUILD])
}

/// Returns the steps that run tests on programs for arm64, which qemu emulates.
fn under_qemu(root: &Path) -> [Step; 3] {
    let (triple, emulator) = ("aarch64-unknown-linux-gnu", Processor::ARM64.emulator().join(" "));
    let script = format!(
        r#"case ${{0##*/}} in {STARTING_PROGRAMS}|{EXHAUSTIVE_PROGRAMS}) echo "left out: $0" ;; *) exec {emulator} "$0" "$@" ;; esac"#
    );
    let emulated = |name, file| {
        black_box(name, file)
            .env("OXKEEPER_BIN", root.join("compat-tests/qemu/oxkeeper"))
            .env("OXKEEPER_ARM64", target().join(triple).join("debug/oxkeeper"))
            .after(&[ARM64_BUILD])
    };
    let unit_tests = ["cargo", "test", "--no-fail-fast", "--tests", "--target", triple, "--config"];
    [
        Step::new("arm64 unit tests", &unit_tests)
            .args(&[format!("target.{triple}.runner = ['sh', '-c', '{script}']")])
            .args(&["--"])
            .args(&MADVISE_TESTS.map(|test| format!("--skip={test}")))
            .env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", Processor::ARM64.tool("gcc"))
            .needs(&[&ARM64]),
        // Not those with reloads, in which the server starts a program.
        emulated("arm64 conversations", "scripts").args(&["--exact", "oxkeeper_is_like_java_39"]),
        emulated("arm64 ensembles", "mixed")
            .args(&["--exact", "mixtures_lose_no_write"])
            .env("OXKEEPER_CASES", "oxkeeper oxkeeper led by oxkeeper")
            .env("OXKEEPER_NATIVE", target().join("debug/oxkeeper"))
            .after(&[checks::DEBUG_BUILD]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;

    #[test]
    fn the_real_systems_get_their_jars_and_all_steps_the_seed() {
        let steps = steps(&workspace(), 4711).unwrap();
        for jars in [&HBASE, &KAFKA] {
            let step = steps.iter().find(|step| step.name.ends_with(jars.name)).expect(jars.name);
            assert!(step.needs.iter().any(|need| need.name == jars.name), "{}", step.name);
        }
        let seed = ("OXKEEPER_SEED", "4711".into());
        assert!(steps.iter().all(|step| step.environment.contains(&seed)));
    }

    #[test]
    fn the_whole_black_box_runs_all_its_cases() {
        let all = ("OXKEEPER_CASES", "all".into());
        for step in steps(&workspace(), 1).unwrap() {
            let is_black_box = step.name.starts_with(black_box::PREFIX);
            assert!(!is_black_box || step.environment.contains(&all), "{}", step.name);
        }
    }

    #[test]
    fn a_step_that_runs_alone_brings_only_the_builds_that_it_needs() {
        for (name, builds) in [
            ("source packages", &[][..]),
            ("arm64 conversations", &[ARM64_BUILD]),
            ("arm64 ensembles", &[checks::DEBUG_BUILD, ARM64_BUILD]),
        ] {
            let chosen = checks::named(steps(&workspace(), 1).unwrap(), &[name.to_owned()]);
            let chosen = with_builds(chosen.unwrap());
            let names: Vec<&str> = chosen.iter().map(|step| step.name.as_str()).collect();
            assert_eq!(names, [builds, &[name]].concat());
        }
    }
}
