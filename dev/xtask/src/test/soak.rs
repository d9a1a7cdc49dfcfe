//! `cargo xtask soak`: the long forms of the tests, and the ignored ones. CI has fixed seeds, so
//! that its result depends on the code alone; each soak draws a new one, unless `OXKEEPER_SEED` is
//! set.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use super::step::{Programs, Scope, Step};
use super::{black_box, checks, runner};
use crate::prerequisites::{COMPILERS, HBASE, HELM, KAFKA, MICROMAMBA, Need, XFS};

const LIMIT_MINUTES: u64 = 12 * 60;

/// Variables that lengthen the tests of the black box.
const LENGTHS: &[(&str, &str)] = &[
    ("OXKEEPER_CASES", "all"),
    ("OXKEEPER_FIRE_HANDLES", "100"),
    ("OXKEEPER_FIRE_SECONDS", "120"),
    ("OXKEEPER_HOSTILE_ROUNDS", "1000"),
    ("OXKEEPER_KILL_CYCLES", "5000"),
    ("OXKEEPER_OPERATIONS", "200000"),
    ("OXKEEPER_RACE_ROUNDS", "20"),
];

/// Tests with steps of their own, since not every machine can run them: the file, a word of their
/// names, and what they need.
static OPTIONAL: &[(&str, &str, &Need)] = &[
    ("containers", "helm", &HELM),
    ("containers", "kubernetes_accepts", &MICROMAMBA),
    ("resources", "xfs", &XFS),
];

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
    runner::run(root, checks::in_one_lane(steps))
        .map_err(|reason| format!("{reason}; OXKEEPER_SEED={seed} repeats this soak"))
}

fn steps(root: &Path, seed: u32) -> Result<Vec<Step>, String> {
    let seed = seed.to_string();
    let mut steps = vec![
        Step::new("simulator, one server", &["cargo", "test", "--release", "-p", "oxkeeper-sim"])
            .args(&["--test", "standalone", "--", "--include-ignored", "--nocapture"])
            .env("OXKEEPER_SEEDS", "20000"),
        Step::new("simulator, ensembles", &["cargo", "run", "--release", "-p", "oxkeeper-sim"])
            .args(&["--", "--from", &seed, "--seeds", "100000"]),
        Step::tests("mutants", Scope::Package, "oxkeeper-sim", Programs::File("mutants"))
            .args(&["--include-ignored", "--nocapture"])
            .env("OXKEEPER_CASES", "all"),
        Step::xtask("fuzz", &["fuzz", "--seconds", "120", "--seed", &seed]).needs(&[&COMPILERS]),
    ];
    for file in black_box::files(root)? {
        let mut step = black_box::step(&file, Scope::Package).args(&["--include-ignored"]);
        for (name, value) in LENGTHS {
            step = step.env(name, value);
        }
        for (_, word, need) in OPTIONAL.iter().filter(|(of, ..)| *of == file) {
            step = step.args(&["--skip", word]);
            steps.push(black_box::optional(&file, word, need, Scope::Package));
        }
        steps.push(match file.as_str() {
            "hbase" => step.needs(&[&HBASE]),
            "kafka" => step.needs(&[&KAFKA]),
            _ => step,
        });
    }
    let seeded = steps.into_iter().map(|step| step.env("OXKEEPER_SEED", &seed));
    Ok(seeded.map(|step| step.limit_minutes(LIMIT_MINUTES)).collect())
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
}
