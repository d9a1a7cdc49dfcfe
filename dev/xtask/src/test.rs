//! `cargo xtask test`, `release-check`, `soak`, and the commands that run a part of the tests.
//!
//! | module | job |
//! |---|---|
//! | `step` | what a step is |
//! | `checks` | the steps of CI, and their order |
//! | `black_box` | what each module of `compat-tests/tests` needs |
//! | `quick` | the black-box tests on the debug server; some belong to plain `cargo xtask test` |
//! | `crate_tests` | the tests outside `compat-tests` |
//! | `extended` | the steps that CI omits, shared by the release check and the soak |
//! | `builds` | the builds that those steps need |
//! | `release_check` | runs each of those steps once, resumably |
//! | `journal` | the recorded results of a release check |
//! | `soak` | the long forms of the steps |
//! | `runner` | runs steps, and reports how they ended |
//! | `libtest` | selects tests by path, and counts their results |
//! | `process_group` | the processes of one step |
//! | `failures` | finds what failed tests have printed |

use std::path::Path;
use std::process::Command;

use crate::prerequisites;
use crate::process::execute;

mod black_box;
mod builds;
mod checks;
mod crate_tests;
mod extended;
mod failures;
mod journal;
pub(crate) mod libtest;
mod process_group;
mod quick;
pub(crate) mod release_check;
mod runner;
mod simulations;
pub(crate) mod soak;
mod static_binary;
mod step;

/// Runs `cargo xtask test [--remaining | --list | --only STEP...]`. Without options it runs the
/// quick part of CI, and with `--remaining` the rest.
///
/// # Errors
/// The steps that failed, or an unknown step.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    match arguments {
        [] => {
            prerequisites::add_rust_components()?;
            runner::run(root, checks::quick())
        }
        [option] if option == "--remaining" => {
            prerequisites::add_rust_components()?;
            runner::run(root, checks::remaining())
        }
        [option] if option == "--list" => {
            for step in checks::all() {
                println!("{}", step.name);
            }
            Ok(())
        }
        [option, names @ ..] if option == "--only" && !names.is_empty() => {
            runner::run(root, checks::only(names)?)
        }
        _ => Err("usage: cargo xtask test [--remaining | --list | --only STEP...]".to_owned()),
    }
}

/// Runs `cargo xtask case PATH`: one black-box test, or all below a path, including ignored ones.
/// It uses the debug server, which builds in a fraction of the time.
///
/// # Errors
/// If the path is unknown, or a test fails.
pub(crate) fn case(root: &Path, arguments: &[String]) -> Result<(), String> {
    let [path, options @ ..] = arguments else {
        return Err("usage: cargo xtask case BINARY::MODULE[::TEST] [--list]".to_owned());
    };
    let Some(module) = black_box::module_of(path) else {
        let modules: Vec<&str> = black_box::modules().collect();
        return Err(format!("unknown module in {path:?}; the modules are: {}", modules.join(", ")));
    };
    if options.iter().any(|option| option == "--list") {
        return libtest::run(root, arguments);
    }
    let mut step = black_box::with_debug_server(black_box::step(path));
    step = step.needs(&extended::prerequisites(module));
    // libtest rejects repeated and conflicting options.
    if options.iter().any(|option| option.starts_with("--test-threads")) {
        step = step.without_thread_count();
    }
    if !options.iter().any(|option| option == "--ignored" || option == "--include-ignored") {
        step = step.args(&["--include-ignored"]);
    }
    runner::run(root, checks::in_one_lane(vec![step.args(options)]))
}

/// Runs the scripts in `compat-tests/src/comparisons/scripts` whose names contain this text.
///
/// # Errors
/// If the servers differ, or no name matches.
pub(crate) fn script(root: &Path, arguments: &[String]) -> Result<(), String> {
    let [name] = arguments else { return Err("usage: cargo xtask script NAME".to_owned()) };
    let mut steps = checks::only(&["scripts".to_owned()])?;
    let scripts = steps.pop().expect("the chosen step follows its builds");
    steps.push(scripts.args(&["--nocapture"]).env("OXKEEPER_SCRIPT", name));
    runner::run(root, steps)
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
