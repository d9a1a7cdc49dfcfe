//! Orders the steps of CI so that they keep two cores busy. CI runs [`quick`] and then
//! [`remaining`], which fills three lanes:
//!
//! | | main lane | I/O-bound lane | CPU-bound lane |
//! |---|---|---|---|
//! | first | Clippy and the other lints of Rust | prerequisites, the other lints | |
//! | then | builds | | |
//! | then | tests | `Background` tests | `Idle` steps |
//! | last | `Alone` tests | | the same |

use super::builds::{self, DEBUG_BUILD};
use super::row::{Row, Tier};
use super::step::{Lane, Step};
use super::table::{TABLE, UNIT_TESTS};

/// The longest tests take a few minutes.
const TEST_TIMEOUT_MINUTES: u64 = 20;

/// Returns the steps of plain `cargo xtask test`, the contributor's command.
pub(super) fn quick() -> Vec<Step> {
    let mut debug_build = Step::new(DEBUG_BUILD, &["cargo", "build", "--workspace"]).build();
    for path in rows(Tier::Quick).filter_map(Row::path) {
        let binary = path.split("::").next().unwrap_or(path);
        debug_build = debug_build.args(&[format!("--test={binary}")]);
    }
    let unit_test_build = Step::internal("unit test build", &["tests", UNIT_TESTS, "--no-run"]);

    schedule(Tier::Quick, vec![debug_build.args(&["--bin=oxkeeper"]), unit_test_build.build()])
}

/// Returns the other steps of CI.
pub(super) fn remaining() -> Vec<Step> {
    schedule(Tier::Ci, vec![builds::debug_build().args(&["--tests"])])
}

fn rows(tier: Tier) -> impl Iterator<Item = &'static Row> {
    TABLE.iter().filter(move |row| row.tier == tier)
}

/// Returns the lints of a tier, its builds, and its other steps. `debug_builds` replace the plain
/// debug build, and also compile the tests.
fn schedule(tier: Tier, debug_builds: Vec<Step>) -> Vec<Step> {
    let (mut lints, mut tests): (Vec<_>, Vec<_>) =
        rows(tier).map(Row::step).partition(|step| step.is_lint);
    let mut builds = debug_builds;
    builds.extend(builds::needed_by(&tests).into_iter().filter(|it| it.name != DEBUG_BUILD));

    // A lint that waits for downloads must not keep the main lane idle.
    for lint in lints.iter_mut().filter(|lint| !lint.needs.is_empty()) {
        lint.lane = Lane::IoBound;
    }

    // A build would starve the servers of a test beside it.
    let earlier: Vec<String> = lints.iter().chain(&builds).map(|step| step.name.clone()).collect();
    tests.sort_by_key(|step| step.runs_alone);
    let tests = tests.into_iter().map(|step| {
        let step = Step { after: earlier.clone(), ..step };
        match step.lane {
            Lane::CpuBound => step.at_idle_priority(),
            _ => step.timeout_minutes(TEST_TIMEOUT_MINUTES),
        }
    });
    lints.into_iter().chain(builds).chain(tests).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prerequisites::in_dependency_order;

    #[test]
    fn each_tier_runs_its_rows_behind_all_lints_and_their_builds() {
        for (tier, steps) in [(Tier::Quick, quick()), (Tier::Ci, remaining())] {
            let position = |name: &str| steps.iter().position(|step| step.name == name);
            for row in rows(tier) {
                let index = position(&row.name()).unwrap_or_else(|| panic!("{}", row.name()));
                let step = &steps[index];
                let lints = steps.iter().filter(|lint| lint.is_lint && !step.is_lint);

                for earlier in lints.map(|lint| lint.name.clone()).chain(row.step().after) {
                    assert!(step.after.contains(&earlier), "{}: {earlier}", step.name);
                    assert!(position(&earlier).unwrap() < index, "{}: {earlier}", step.name);
                }
            }
        }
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
