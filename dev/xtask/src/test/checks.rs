//! The steps of CI, and the order that keeps two cores busy. CI runs [`quick()`] and then
//! [`remaining`], which fills three lanes:
//!
//! | | main lane | I/O-bound lane | CPU-bound lane, when idle |
//! |---|---|---|---|
//! | first | builds, slow crate tests | prerequisites | Clippy and the other lints |
//! | then | black box | its background modules | the simulator, fuzzers |
//! | last | its modules that run alone | | the same |

use std::path::PathBuf;

use super::step::{Lane, Step, Tests};
use super::{black_box, builds, crate_tests, libtest, quick};
use crate::bench;
use crate::clients::target;
use crate::dependencies::{UNOPTIMISED, native_triple, without_aws_lc_build};
use crate::prerequisites::{
    ACTIONLINT, COMPILERS, CONSOLE_TOOLS, GSSAPI, JAVA, KILL, NETWORK, PORCUPINE, PYTHON_TOOLS,
    VALGRIND,
};

/// Names of the builds. The tests themselves are debug builds.
pub(super) const RELEASE_BUILD: &str = "release build";
pub(super) const DEBUG_BUILD: &str = "debug build";
pub(super) const C_LIBRARY: &str = "C library";
pub(super) const DEBUG_C_LIBRARY: &str = "debug C library";

/// Older versions of gofmt exit with 0 even if they find differences.
const GO_LINT: &str = r#"cd compat-tests/porcupine; gofmt -d .; test -z "$(gofmt -l .)"; go vet"#;

/// The other scripts in that directory have no type annotations.
const PYTHON_LINT: &str = r#"PATH="$TOOLS:$PATH"; script=dev/bench/subtrees.py
    ruff check --no-cache --select ANN,B,F,UP "$script"
    mypy --cache-dir /dev/null --strict --allow-untyped-calls --follow-imports silent "$script""#;

const CONSOLE_LINT: &str = r#"PATH="$TOOLS:$PATH"
    oxlint --deny-warnings compat-tests/clients/console
    cd crates/operations/monitor/console
    prettier --config .prettierrc.json --check . \
        ../../../../compat-tests/clients/console/live.js \
        ../../../../compat-tests/clients/console/login_proxy.js \
        ../../../../compat-tests/clients/console/user.js
    oxlint --deny-warnings
    tsc"#;

const WORKFLOW_LINT: &str = r#"shellcheck -x .ci/*; PATH="$PATH:$TOOLS" actionlint"#;

/// Returns the steps of plain `cargo xtask test`, the contributor's command.
pub(super) fn quick() -> Vec<Step> {
    let server = Step::new(DEBUG_BUILD, &["cargo", "build", "--workspace", "--bin=oxkeeper"]);
    for_whole_run(quick_table(), server.args(&quick::test_binaries()).args(&["--test=sim"]).build())
}

/// Returns the other steps of CI.
pub(super) fn remaining() -> Vec<Step> {
    for_whole_run(remaining_table(), debug_build().args(&["--tests", "--examples"]))
}

/// Returns each step of CI once.
pub(super) fn all() -> Vec<Step> {
    let mut steps = quick_table();
    for step in remaining_table() {
        if steps.iter().all(|known| known.name != step.name) {
            steps.push(step);
        }
    }
    steps
}

/// Returns the steps with these names, and the builds that they need.
pub(super) fn only(names: &[String]) -> Result<Vec<Step>, String> {
    Ok(in_one_lane(select(all(), names)?))
}

/// Keeps the steps with these names. `BINARY`, `MODULE` and `BINARY::MODULE` each select all steps
/// of that module.
pub(super) fn select(mut steps: Vec<Step>, names: &[String]) -> Result<Vec<Step>, String> {
    let is_named = |step: &Step, name: &String| {
        let path = step.name.trim_end_matches(black_box::DEBUG_SUFFIX);
        step.name == *name || format!("::{path}::").contains(&format!("::{name}::"))
    };
    if let Some(name) = names.iter().find(|name| !steps.iter().any(|step| is_named(step, name))) {
        let known: Vec<&str> = steps.iter().map(|step| step.name.as_str()).collect();
        return Err(format!("unknown step {name:?}; the steps are: {}", known.join("; ")));
    }
    steps.retain(|step| names.iter().any(|name| is_named(step, name)));
    Ok(steps)
}

/// Puts the steps into the main lane, behind the builds that they need.
pub(super) fn in_one_lane(steps: Vec<Step>) -> Vec<Step> {
    let is_needed = |build: &Step| {
        steps.iter().any(|step| step.name == build.name || step.after.contains(&&*build.name))
    };
    let mut chosen: Vec<Step> = builds::all().into_iter().filter(is_needed).collect();
    chosen.extend(steps.into_iter().filter(|step| !step.is_build));
    chosen.into_iter().map(|step| step.lane(Lane::Main)).collect()
}

/// Replaces the debug build by one that also compiles tests, and lets the steps wait for the builds.
fn for_whole_run(mut steps: Vec<Step>, with_tests: Step) -> Vec<Step> {
    let mut builds = vec![DEBUG_BUILD, C_LIBRARY, RELEASE_BUILD, DEBUG_C_LIBRARY];
    builds.retain(|build| steps.iter().any(|step| step.name == *build));

    for step in &mut steps {
        if step.name == DEBUG_BUILD {
            *step = with_tests.clone();
        } else if step.tests != Tests::Unchecked && step.lane != Lane::Main {
            // A build at normal priority would starve this step's servers. In the main lane, the
            // steps follow the builds anyway.
            step.after.clone_from(&builds);
        }
    }
    steps
}

fn quick_table() -> Vec<Step> {
    let mut steps = vec![
        Step::new("format", &["cargo", "fmt", "--all", "--check"]).timeout_minutes(10),
        debug_build(),
        crate_tests::unit_test_build(),
        c_library(),
        crate_tests::unit_tests(),
        crate_tests::first_seeds(),
    ];
    steps.extend(quick::quick_steps());
    steps
}

/// After [`quick()`], the debug build compiles only the other tests, and the C library nothing.
fn remaining_table() -> Vec<Step> {
    let mut steps = vec![
        debug_build(),
        c_library(),
        Step::xtask("licences", &["licences"]).timeout_minutes(10),
        debug_c_library(),
        release_build(),
        crate_tests::slow_tests(),
        crate_tests::doc_tests(),
        crate_tests::kerberos_tests().needs(&[&GSSAPI]),
        Step::tests("harness", libtest::HARNESS)
            .needs(&[&COMPILERS, &JAVA, &KILL, &NETWORK, &PORCUPINE])
            .after(&[RELEASE_BUILD]),
    ];
    steps.extend(black_box::remaining_steps());

    // Those that need neither a package nor a build come first, and fill the gaps of the builds.
    steps.extend(
        [
            lint("lint", &["cargo", "clippy", "--all-targets"]).args(&["--", "-D", "warnings"]),
            lint("docs", &["cargo", "doc", "--no-deps"]).env("RUSTDOCFLAGS", "-D warnings"),
            Step::new("fallbacks", &["cargo", "test", "-p", "oxkeeper-kernel", "--lib"])
                .args(&["--features", "portable", "--config", UNOPTIMISED, "--target-dir"])
                .args(&[lint_directory()]),
            Step::new("Go lint", &["sh", "-ec", GO_LINT]).needs(&[&PORCUPINE]),
            Step::new("Python lint", &["sh", "-ec", PYTHON_LINT])
                .env("TOOLS", crate::clients::directory("ruff/bin"))
                .needs(&[&PYTHON_TOOLS]),
            Step::new("console lint", &["sh", "-ec", CONSOLE_LINT])
                .env("TOOLS", crate::clients::directory("console/node_modules/.bin"))
                .needs(&[&CONSOLE_TOOLS]),
            Step::new("workflow lint", &["sh", "-ec", WORKFLOW_LINT])
                .env("TOOLS", crate::clients::directory("actionlint/bin"))
                .skip_without(&ACTIONLINT),
            crate_tests::simulator(),
            Step::xtask("fuzz", &["fuzz", "--seconds", "5", "--seed", "1"]).needs(&[&COMPILERS]),
            Step::new("instructions", &bench::count_command(&target(), false))
                .needs(&[&VALGRIND])
                .after(&[RELEASE_BUILD, DEBUG_BUILD]),
        ]
        .map(Step::at_idle_priority),
    );
    steps
}

fn lint(name: &str, command: &[&str]) -> Step {
    Step::new(name, command)
        .args(&["--workspace", "--keep-going", "--config", UNOPTIMISED, "--target-dir"])
        .args(&[lint_directory()])
        .args(&without_aws_lc_build(&native_triple()))
}

/// Cargo locks the directory in which it builds, and an idle step may hold the lock for minutes.
fn lint_directory() -> PathBuf {
    target().join("lint")
}

/// Reuses the build of `cargo run --release`, which resolves the same features.
pub(super) fn release_build() -> Step {
    Step::new(RELEASE_BUILD, &["cargo", "build", "--release", "-p", "oxkeeper"]).build()
}

/// The server with its debug assertions, and the load generator. Selecting a test makes cargo
/// resolve features as it does for the test steps, so that no crate is compiled twice.
pub(super) fn debug_build() -> Step {
    Step::new(DEBUG_BUILD, &["cargo", "build", "--workspace", "--test=testkit"])
        .args(&["--bin=oxkeeper", "--bin=oxkeeper-bench"])
        .build()
}

pub(super) fn c_library() -> Step {
    Step::xtask(C_LIBRARY, &["install-capi", "--prefix"]).args(&[target().join("capi")]).build()
}

pub(super) fn debug_c_library() -> Step {
    Step::xtask(DEBUG_C_LIBRARY, &["install-capi", "--debug", "--prefix"])
        .args(&[target().join("capi-debug")])
        .build()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prerequisites::in_dependency_order;

    fn chosen(names: &[&str]) -> Result<Vec<Step>, String> {
        only(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
    }

    fn names_of(steps: &[Step]) -> Vec<&str> {
        steps.iter().map(|step| step.name.as_str()).collect()
    }

    #[test]
    fn steps_are_chosen_by_name_with_the_builds_that_they_need() {
        assert_eq!(names_of(&chosen(&["lint", "format"]).unwrap()), ["format", "lint"]);
        assert_eq!(names_of(&chosen(&["fsync"]).unwrap()), [RELEASE_BUILD, "storage::fsync"]);
        assert_eq!(
            names_of(&chosen(&["reconfig", C_LIBRARY]).unwrap()),
            [DEBUG_BUILD, C_LIBRARY, "ensemble::reconfig"]
        );
        for name in ["c_api", "clients::c_api"] {
            let steps = chosen(&[name]).unwrap();
            assert!(names_of(&steps).contains(&"clients::c_api::match_the_apache_headers"));
            assert!(names_of(&steps).ends_with(&["clients::c_api, debug", "clients::c_api"]));
        }
        assert!(chosen(&["kil"]).err().expect("no step has this name").contains("\"kil\""));
    }

    #[test]
    fn checks_of_the_source_install_no_package() {
        let steps = chosen(&["format", "lint", "docs", "licences", "unit tests", "simulator"]);
        assert!(steps.unwrap().iter().all(|step| step.needs.is_empty()));
    }

    #[test]
    fn each_step_follows_its_builds() {
        for steps in [quick(), remaining()] {
            for (index, step) in steps.iter().enumerate() {
                let earlier = names_of(&steps[..index]);
                assert!(step.after.iter().all(|build| earlier.contains(build)), "{}", step.name);
            }
        }
    }

    #[test]
    fn ci_runs_each_step_once_and_has_every_module() {
        let mut steps = [quick(), remaining()].concat();
        steps.retain(|step| !step.is_build);
        let names = names_of(&steps);
        for (index, name) in names.iter().enumerate() {
            assert!(!names[..index].contains(name), "{name}");
        }
        for module in black_box::modules() {
            assert!(names.contains(&module), "{module}");
        }
    }

    #[test]
    fn the_remaining_steps_skip_exactly_the_quick_tests() {
        let mut selected = Vec::new();
        for step in quick::steps() {
            let module = black_box::module_of(&step.name).unwrap();
            if let Some(filter) = step.name.strip_prefix(&format!("{module}::")) {
                assert!(step.command.contains(&filter.into()), "{}", step.name);
                selected.push(format!("{module} --skip={filter}"));
            }
        }

        let mut skipped = Vec::new();
        let is_module = |step: &&Step| black_box::modules().any(|module| module == step.name);
        for step in remaining().iter().filter(is_module) {
            let arguments = step.command.iter().map(|argument| argument.to_str().unwrap());
            let options = arguments.filter(|argument| argument.starts_with("--skip"));
            skipped.extend(options.map(|option| format!("{} {option}", step.name)));
        }

        selected.sort();
        skipped.sort();
        assert_eq!(selected, skipped);
    }

    #[test]
    fn quick_steps_run_on_any_distribution_and_are_never_skipped() {
        for step in quick() {
            for need in in_dependency_order(step.needs.iter().copied()) {
                assert!(need.is_portable(), "{}: {}", step.name, need.name);
            }
            assert!(step.skip_without.is_none(), "{}", step.name);
        }
    }
}
