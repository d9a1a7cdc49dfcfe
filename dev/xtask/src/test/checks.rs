//! The steps of CI, and the order that keeps two cores busy.
//!
//! | | main lane | I/O-bound lane | CPU-bound lane |
//! |---|---|---|---|
//! | first | debug builds, unit tests | prerequisites | release build |
//! | then | black box | its background modules | lint, simulator, fuzzer and so on, when idle |
//! | last | its modules that run alone | | the same |

use super::step::{Lane, Step};
use super::{black_box, builds, libtest};
use crate::bench;
use crate::clients::target;
use crate::dependencies::{UNOPTIMISED, native_triple, without_aws_lc_build};
use crate::prerequisites::{
    ACTIONLINT, COMPILERS, CONSOLE_TOOLS, GSSAPI, JAVA, KILL, NETWORK, PORCUPINE, VALGRIND,
};

/// Names of the builds. The black box tests the release build; the tests themselves are debug
/// builds, since link-time optimisation of each would take minutes.
pub(super) const RELEASE_BUILD: &str = "release build";
pub(super) const DEBUG_BUILD: &str = "debug build";
pub(super) const C_LIBRARY: &str = "C library";
pub(super) const DEBUG_C_LIBRARY: &str = "debug C library";
const BUILDS: &[&str] = &[RELEASE_BUILD, DEBUG_BUILD, C_LIBRARY, DEBUG_C_LIBRARY];

/// Older versions of gofmt exit with 0 even if they find differences.
const GO_LINT: &str = r#"cd compat-tests/porcupine; gofmt -d .; test -z "$(gofmt -l .)"; go vet"#;

const CONSOLE_LINT: &str = r#"PATH="$TOOLS:$PATH"
    oxlint --deny-warnings compat-tests/clients/console
    cd crates/monitor/console
    prettier --config .prettierrc.json --check . ../../../compat-tests/clients/console/live.js \
        ../../../compat-tests/clients/console/login_proxy.js
    oxlint --deny-warnings
    tsc"#;

const WORKFLOW_LINT: &str = r#"shellcheck -x .ci/*; PATH="$PATH:$TOOLS" actionlint"#;

/// Returns the steps of a whole run.
pub(super) fn all() -> Vec<Step> {
    let mut steps = table();
    for step in &mut steps {
        if step.name == DEBUG_BUILD {
            *step = debug_build().args(&["--tests", "--examples"]);
        } else if step.needs.iter().any(|need| need.name == KILL.name) {
            // This step starts servers, which a build at normal priority would starve.
            step.after = BUILDS.to_vec();
        } else if step.expects_tests {
            step.after.push(DEBUG_BUILD);
        }
    }
    steps
}

/// Returns the steps with these names, and the builds that they need.
pub(super) fn only(names: &[String]) -> Result<Vec<Step>, String> {
    Ok(in_one_lane(select(table(), names)?))
}

/// Keeps the steps with these names. `BINARY` and `MODULE` each select the step `BINARY::MODULE`.
pub(super) fn select(mut steps: Vec<Step>, names: &[String]) -> Result<Vec<Step>, String> {
    let is_named = |step: &Step, name: &String| {
        let path = step.name.trim_end_matches(black_box::DEBUG_SUFFIX);
        step.name == *name || path == name || path.split("::").any(|segment| segment == name)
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

fn table() -> Vec<Step> {
    let unit_tests = |name| {
        Step::new(name, &["cargo", "test", "--no-fail-fast", "--workspace"])
            .args(&["--exclude", black_box::PACKAGE])
            .expecting_tests()
    };
    // A directory of their own: cargo locks the one in which it builds, and an idle step may hold
    // the lock for minutes.
    let lint_directory = target().join("lint");
    let lint = |name, command: &[&str]| {
        Step::new(name, command)
            .args(&["--workspace", "--keep-going", "--config", UNOPTIMISED, "--target-dir"])
            .args(&[&lint_directory])
            .args(&without_aws_lc_build(&native_triple()))
    };

    let mut steps = vec![
        release_build(),
        Step::new("format", &["cargo", "fmt", "--all", "--check"]).timeout_minutes(10),
        Step::xtask("licences", &["licences"]).timeout_minutes(10),
        debug_build(),
        unit_tests("unit tests"),
        unit_tests("unit tests with Kerberos")
            .args(&["--tests", "--quiet", "--", "--ignored", "kerberos"])
            .needs(&[&GSSAPI]),
        c_library(),
        debug_c_library(),
        Step::tests("harness", libtest::HARNESS)
            .needs(&[&COMPILERS, &JAVA, &KILL, &NETWORK, &PORCUPINE])
            .after(&[RELEASE_BUILD]),
    ];
    steps.extend(black_box::ci_steps());
    steps.extend(
        [
            lint("lint", &["cargo", "clippy", "--all-targets"]).args(&["--", "-D", "warnings"]),
            Step::new("Go lint", &["sh", "-ec", GO_LINT]).needs(&[&PORCUPINE]),
            Step::new("console lint", &["sh", "-ec", CONSOLE_LINT])
                .env("TOOLS", crate::clients::directory("console/node_modules/.bin"))
                .needs(&[&CONSOLE_TOOLS]),
            Step::new("workflow lint", &["sh", "-ec", WORKFLOW_LINT])
                .env("TOOLS", crate::clients::directory("actionlint/bin"))
                .skip_without(&ACTIONLINT),
            Step::tests("simulator", "sim").args(&["--ignored"]),
            Step::new("instructions", &bench::count_command(&target(), false))
                .needs(&[&VALGRIND])
                .after(&[RELEASE_BUILD, DEBUG_BUILD]),
            Step::xtask("fuzz", &["fuzz", "--seconds", "5", "--seed", "1"]).needs(&[&COMPILERS]),
            lint("docs", &["cargo", "doc", "--no-deps"]).env("RUSTDOCFLAGS", "-D warnings"),
            Step::new("fallbacks", &["cargo", "test", "-p", "oxkeeper-kernel", "--lib"])
                .args(&["--features", "portable", "--config", UNOPTIMISED, "--target-dir"])
                .args(&[&lint_directory]),
            Step::xtask("oldest Rust", &["oldest-rust"]),
        ]
        .map(Step::at_idle_priority),
    );
    steps
}

/// Link-time optimisation keeps one processor busy for minutes, so this has a lane of its own.
pub(super) fn release_build() -> Step {
    Step::new(RELEASE_BUILD, &["cargo", "build", "--release", "-p", "oxkeeper"])
        .lane(Lane::CpuBound)
        .build()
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
        assert!(
            names_of(&chosen(&["c_api"]).unwrap())
                .ends_with(&["clients::c_api, debug", "clients::c_api"])
        );
        assert!(chosen(&["kil"]).err().expect("no step has this name").contains("\"kil\""));
    }

    #[test]
    fn checks_of_the_source_install_no_package() {
        let steps = chosen(&["format", "lint", "docs", "licences", "unit tests", "simulator"]);
        assert!(steps.unwrap().iter().all(|step| step.needs.is_empty()));
    }

    #[test]
    fn a_full_run_has_each_step_once_and_after_its_builds() {
        let steps = all();
        for (index, step) in steps.iter().enumerate() {
            let earlier = names_of(&steps[..index]);
            assert!(!earlier.contains(&step.name.as_str()), "{}", step.name);
            assert!(step.after.iter().all(|build| earlier.contains(build)), "{}", step.name);
        }
    }
}
