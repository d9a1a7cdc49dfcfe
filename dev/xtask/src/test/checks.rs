//! The steps of CI, and the order that keeps two processors busy.
//!
//! | | main lane | waiting lane | computing lane |
//! |---|---|---|---|
//! | first | debug builds, unit tests | prerequisites | release build |
//! | then | black box | its patient files | lint, simulator, fuzzer and so on, when idle |
//! | last | its files that run alone | | the same |

use std::path::Path;

use super::black_box::{self, PREFIX};
use super::step::{Lane, Programs, Scope, Step};
use crate::bench;
use crate::clients::target;
use crate::dependencies::UNOPTIMISED;
use crate::prerequisites::{COMPILERS, GSSAPI, PORCUPINE, VALGRIND};

/// Names of the builds. The black box tests the release build; the tests themselves are debug
/// builds, since link-time optimisation of each would take minutes.
pub const RELEASE_BUILD: &str = "release build";
pub const DEBUG_BUILD: &str = "debug build";
pub const C_LIBRARY: &str = "C library";
pub const BUILDS: &[&str] = &[RELEASE_BUILD, DEBUG_BUILD, C_LIBRARY];

/// Older versions of gofmt exit with 0 even if they find differences.
const GO_LINT: &str = r#"cd compat-tests/porcupine; gofmt -d .; test -z "$(gofmt -l .)"; go vet"#;

/// Returns all steps, for a whole run.
pub fn all(root: &Path) -> Result<Vec<Step>, String> {
    let mut steps = table(root, Scope::Workspace)?;
    for step in &mut steps {
        // A build at normal priority would starve the servers.
        if step.name.starts_with(PREFIX) {
            step.after = BUILDS.to_vec();
        } else if step.expects_tests {
            step.after.push(DEBUG_BUILD);
        }
    }
    Ok(steps)
}

/// Returns the names of all steps.
pub fn names(root: &Path) -> Result<Vec<String>, String> {
    Ok(table(root, Scope::Package)?.into_iter().map(|step| step.name).collect())
}

/// Returns the steps with these names, and the builds that they need.
pub fn only(root: &Path, names: &[String]) -> Result<Vec<Step>, String> {
    Ok(in_one_lane(named(table(root, Scope::Package)?, names)?))
}

/// Keeps the steps with these names, in which "black box: " may be left out.
pub fn named(mut steps: Vec<Step>, names: &[String]) -> Result<Vec<Step>, String> {
    let is_named = |step: &Step, name: &String| {
        step.name == *name || step.name.strip_prefix(PREFIX) == Some(name)
    };
    if let Some(name) = names.iter().find(|name| !steps.iter().any(|step| is_named(step, name))) {
        let known: Vec<&str> = steps.iter().map(|step| step.name.as_str()).collect();
        return Err(format!("unknown step {name:?}; the steps are: {}", known.join("; ")));
    }
    steps.retain(|step| names.iter().any(|name| is_named(step, name)));
    Ok(steps)
}

/// Puts the steps into the main lane, behind the builds that they need.
pub fn in_one_lane(steps: Vec<Step>) -> Vec<Step> {
    let is_needed = |build: &Step| {
        steps.iter().any(|step| step.name == build.name || step.after.contains(&&*build.name))
    };
    let builds = [release_build(), debug_build(Scope::Package), c_library()];
    let mut chosen: Vec<Step> = builds.into_iter().filter(is_needed).collect();
    chosen.extend(steps.into_iter().filter(|step| !step.is_build));
    chosen.into_iter().map(|step| step.lane(Lane::Main)).collect()
}

fn table(root: &Path, scope: Scope) -> Result<Vec<Step>, String> {
    let unit_tests = |name| {
        Step::new(name, &["cargo", "test", "--no-fail-fast", "--workspace"])
            .args(&["--exclude", black_box::PACKAGE])
    };
    // A directory of their own: cargo locks the one in which it builds, and an idle step may hold
    // the lock for minutes.
    let lint_directory = target().join("lint");
    let lint = |name, command: &[&str]| {
        Step::new(name, command)
            .args(&["--workspace", "--keep-going", "--config", UNOPTIMISED, "--target-dir"])
            .args(&[&lint_directory])
    };

    let mut steps = vec![
        release_build(),
        Step::new("format", &["cargo", "fmt", "--all", "--check"]).limit_minutes(10),
        Step::xtask("licences", &["licences"]).limit_minutes(10),
        debug_build(scope),
        unit_tests("unit tests"),
        unit_tests("unit tests with Kerberos")
            .args(&["--tests", "--quiet", "--", "--ignored", "kerberos"])
            .needs(&[&GSSAPI]),
        c_library(),
    ];
    steps.extend(black_box::checks(root, scope)?);
    steps.extend(
        [
            lint("lint", &["cargo", "clippy", "--all-targets"]).args(&["--", "-D", "warnings"]),
            Step::new("Go lint", &["sh", "-ec", GO_LINT]).needs(&[&PORCUPINE]),
            Step::tests("simulator", scope, "oxkeeper-sim", Programs::All).args(&["--ignored"]),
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
        .map(Step::when_idle),
    );
    Ok(steps)
}

/// Link-time optimisation keeps one processor busy for minutes, so this has a lane of its own.
fn release_build() -> Step {
    Step::new(RELEASE_BUILD, &["cargo", "build", "--release", "-p", "oxkeeper"])
        .lane(Lane::Computing)
        .build()
}

/// The server with its debug assertions and the load generator; in a whole run, all tests too.
fn debug_build(scope: Scope) -> Step {
    let selection: &[&str] = match scope {
        Scope::Package => &["-p", "oxkeeper", "-p", "oxkeeper-bench"],
        Scope::Workspace => {
            &["--workspace", "--tests", "--examples", "--bin=oxkeeper", "--bin=oxkeeper-bench"]
        }
    };
    Step::new(DEBUG_BUILD, &["cargo", "build"]).args(selection).build()
}

/// A debug build, since its overflow checks are useful in tests.
fn c_library() -> Step {
    Step::xtask(C_LIBRARY, &["install-capi", "--prefix"])
        .args(&[target().join("capi")])
        .args(&["--debug"])
        .build()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;

    fn chosen(names: &[&str]) -> Result<Vec<Step>, String> {
        only(&workspace(), &names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
    }

    fn names_of(steps: &[Step]) -> Vec<&str> {
        steps.iter().map(|step| step.name.as_str()).collect()
    }

    #[test]
    fn steps_are_chosen_by_name_with_the_builds_that_they_need() {
        assert_eq!(names_of(&chosen(&["lint", "format"]).unwrap()), ["format", "lint"]);
        assert_eq!(names_of(&chosen(&["kill"]).unwrap()), [RELEASE_BUILD, "black box: kill"]);
        assert_eq!(
            names_of(&chosen(&["reconfig", C_LIBRARY]).unwrap()),
            [RELEASE_BUILD, DEBUG_BUILD, C_LIBRARY, "black box: reconfig"]
        );
        assert!(chosen(&["kil"]).err().expect("no step has this name").contains("\"kil\""));
    }

    #[test]
    fn checks_of_the_source_install_no_package() {
        let steps = chosen(&["format", "lint", "docs", "licences", "unit tests", "simulator"]);
        assert!(steps.unwrap().iter().all(|step| step.needs.is_empty()));
    }

    #[test]
    fn a_whole_run_has_each_step_once_and_behind_its_builds() {
        let steps = all(&workspace()).unwrap();
        for (index, step) in steps.iter().enumerate() {
            let earlier = names_of(&steps[..index]);
            assert!(!earlier.contains(&step.name.as_str()), "{}", step.name);
            assert!(step.after.iter().all(|build| earlier.contains(build)), "{}", step.name);
        }
    }
}
