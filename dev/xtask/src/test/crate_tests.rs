//! The steps for the tests outside `compat-tests`, which need neither Java nor root. They are
//! divided between plain `cargo xtask test` and the rest of CI.

use std::collections::BTreeSet;

use serde_json::Value;

use super::black_box;
use super::step::{Step, Tests};
use crate::clients::workspace;
use crate::process::{cargo, output};

/// The integration tests that the quick part leaves out, because they wait for real servers.
const SLOW: [&str; 3] = ["against_echo", "binary", "peers"];
/// The tools whose unit tests the quick part leaves out, because they take long to compile.
const LARGE_TOOLS: [&str; 2] = ["--exclude=oxkeeper-bench", "--exclude=oxkeeper-sim"];

/// The simulator's integration test.
const SIMULATOR: &str = "sim";
/// The test of the simulator that the quick part runs.
const FIRST_SEEDS: &str = "cluster::invariants_hold_under_random_faults";

/// Runs the tests in the crates' sources, and their integration tests except for the slow ones.
pub(super) fn unit_tests() -> Step {
    let mut names = integration_tests();
    names.retain(|name| name != SIMULATOR && !SLOW.contains(&name.as_str()));

    let options: Vec<String> = names.iter().map(|name| format!("--test={name}")).collect();
    cargo_test("unit tests").args(&LARGE_TOOLS).args(&["--lib", "--bins"]).args(&options)
}

/// Compiles the unit tests, so that other steps can run beside them without being starved.
pub(super) fn unit_test_build() -> Step {
    let step = unit_tests().named("unit test build").args(&["--no-run"]).build();
    Step { tests: Tests::Unchecked, ..step }
}

/// Runs what [`unit_tests`] leaves out. Selecting only the tools would change the features, so it
/// also repeats the other tests in the sources, which take seconds.
pub(super) fn slow_tests() -> Step {
    let options = SLOW.map(|name| format!("--test={name}"));
    cargo_test("slow crate tests").args(&["--lib", "--bins"]).args(&options)
}

pub(super) fn doc_tests() -> Step {
    cargo_test("doc tests").args(&["--doc"])
}

pub(super) fn kerberos_tests() -> Step {
    let arguments = ["--tests", "--quiet", "--", "--ignored", "kerberos"];
    cargo_test("unit tests with Kerberos").args(&arguments)
}

pub(super) fn first_seeds() -> Step {
    Step::tests("simulator, first seeds", &format!("{SIMULATOR}::{FIRST_SEEDS}"))
}

pub(super) fn simulator() -> Step {
    let skip = format!("--skip={FIRST_SEEDS}");
    Step::tests("simulator", SIMULATOR).args(&["--include-ignored", &skip])
}

/// With `--workspace`, all steps resolve the same features, and no crate is compiled twice.
fn cargo_test(name: &str) -> Step {
    Step::new(name, &["cargo", "test", "--no-fail-fast", "--workspace"])
        .args(&["--exclude", black_box::PACKAGE])
        .expecting_tests()
}

/// Returns the names of the integration tests outside `compat-tests`.
fn integration_tests() -> BTreeSet<String> {
    let mut command = cargo(&workspace());
    command.args(["metadata", "--no-deps", "--offline", "--format-version=1"]);
    let json = output(&mut command).expect("cargo reads the workspace that it has built this from");
    let metadata: Value = serde_json::from_slice(&json).expect("cargo prints JSON");

    let packages = metadata["packages"].as_array().into_iter().flatten();
    packages
        .filter(|package| package["name"] != black_box::PACKAGE)
        .flat_map(|package| package["targets"].as_array().into_iter().flatten())
        .filter(|target| target["kind"][0] == "test")
        .filter_map(|target| Some(target["name"].as_str()?.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_integration_test_is_in_exactly_one_step() {
        let mut selected = vec![SIMULATOR.to_owned()];
        for argument in [unit_tests().command, slow_tests().command].concat() {
            let name = argument.to_str().unwrap().strip_prefix("--test=");
            selected.extend(name.map(str::to_owned));
        }

        selected.sort();
        assert_eq!(selected, Vec::from_iter(integration_tests()));
    }
}
