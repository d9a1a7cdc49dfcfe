//! The steps for the tests outside `compat-tests`, which need neither Java nor root. They are
//! divided between plain `cargo xtask test` and the rest of CI, so that each test runs once.

use std::collections::BTreeSet;

use serde_json::Value;

use super::black_box;
use super::step::Step;
use crate::clients::workspace;
use crate::process::{cargo, output};

/// The integration tests that the quick part leaves out, because they wait for real servers.
const SLOW: [&str; 3] = ["against_echo", "binary", "server"];

/// The simulator's integration test.
const SIMULATOR: &str = "sim";
/// The test of the simulator that the quick part runs.
const FIRST_SEEDS: &str = "cluster::invariants_hold_under_random_faults";

/// Runs the tests in the crates' sources, and their integration tests except for the slow ones.
pub(super) fn unit_tests() -> Step {
    let mut names = integration_tests();
    names.retain(|name| name != SIMULATOR && !SLOW.contains(&name.as_str()));

    let options: Vec<String> = names.iter().map(|name| format!("--test={name}")).collect();
    cargo_test("unit tests").args(&["--lib", "--bins"]).args(&options)
}

pub(super) fn server_tests() -> Step {
    cargo_test("server tests").args(&SLOW.map(|name| format!("--test={name}")))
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
        for argument in [unit_tests().command, server_tests().command].concat() {
            let name = argument.to_str().unwrap().strip_prefix("--test=");
            selected.extend(name.map(str::to_owned));
        }

        selected.sort();
        assert_eq!(selected, Vec::from_iter(integration_tests()));
    }
}
