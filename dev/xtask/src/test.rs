//! `cargo xtask test`, `release-check` and `soak`.
//!
//! | module | job |
//! |---|---|
//! | `table` | **every step, with its tier and what it needs** |
//! | `row` | what a row of that table says, and the step that it makes |
//! | `commands`, `simulations` | the steps that are no Rust tests |
//! | `servers` | the builds of the server that a step can test |
//! | `builds` | the builds that steps wait for |
//! | `ci` | the order of the tiers `quick` and `ci` |
//! | `release_check`, `journal` | runs the tier `release` resumably, and records its results |
//! | `soak` | the long forms of the steps |
//! | `named` | finds the steps for a name on the command line |
//! | `step`, `runner`, `process_group` | run steps, and report how they ended |
//! | `libtest`, `test_binaries` | build, list and run the tests of a row |
//! | `failures` | finds what failed tests have printed |

use std::path::Path;
use std::process::Command;

use crate::prerequisites::{self, Prerequisite};
use crate::process::execute;

mod builds;
mod ci;
mod commands;
mod failures;
mod journal;
pub(crate) mod libtest;
mod named;
mod process_group;
pub(crate) mod release_check;
mod row;
mod runner;
mod servers;
mod simulations;
pub(crate) mod soak;
mod step;
mod table;
pub(crate) mod test_binaries;

pub(crate) const USAGE: &str = "\
cargo xtask test                     the tier `quick`
cargo xtask test ci                  the tier `ci`, which needs Debian 12 and root
cargo xtask test STEP...             these steps, of any tier
cargo xtask test BINARY[::PATH]...   all tests below these paths, on a debug server
cargo xtask test NAME -- OPTION...   the same with options for the tests, such as --nocapture
cargo xtask test --list              each step with its tier
cargo xtask test --list BINARY[::PATH]
                                     each test below the path, with its tier and step";

/// Runs `cargo xtask test`; see [`USAGE`].
///
/// # Errors
/// The steps that failed, or an unknown name.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let separator = arguments.iter().position(|argument| *argument == "--");
    let (names, options) = match separator {
        Some(index) => (&arguments[..index], &arguments[index + 1..]),
        None => (&arguments[..], &[][..]),
    };

    let steps = match (names, options) {
        (["--list"], []) => {
            named::list_steps();
            return Ok(());
        }
        (["--list", path] | [path, "--list"], []) => return named::list_tests(root, path),
        ([] | ["quick"], []) => ci::quick(),
        (["ci"], []) => ci::remaining(),
        _ if names.is_empty() || names.iter().any(|name| name.starts_with('-')) => {
            return Err(format!("usage:\n{USAGE}"));
        }
        _ => named::steps(root, names, options)?,
    };
    prerequisites::add_rust_components()?;
    runner::run(root, steps)
}

/// Returns what the steps of CI need.
pub(crate) fn needs_of_ci() -> Vec<&'static Prerequisite> {
    ci::quick().into_iter().chain(ci::remaining()).flat_map(|step| step.needs).collect()
}

/// Repeats one run of the simulator.
///
/// # Errors
/// If the run violates an invariant.
pub(crate) fn simulate_seed(arguments: &[String]) -> Result<(), String> {
    let [seed, options @ ..] = arguments else {
        return Err("usage: cargo xtask sim SEED [option...]".to_owned());
    };
    let mut command = Command::new(simulations::COMMAND[0]);
    command.args(&simulations::COMMAND[1..]).args(["--from", seed, "--seeds", "1"]).args(options);
    execute(&mut command)
}
