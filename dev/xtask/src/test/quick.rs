//! The black-box tests that need neither root nor a package that only Debian has. CI runs them on
//! the debug server, and plain `cargo xtask test` runs a few of them.

use super::black_box;
use super::checks::DEBUG_C_LIBRARY;
use super::step::{Lane, Step, Tests};
use crate::prerequisites::{
    APACHE_C_LIBRARY, C_COMPILER, JAVA_CLIENT, JDK, PORCUPINE, Prerequisite,
};

/// The filter that selects a whole module.
const ALL: &str = "";

/// A step: the module, a text that the names of its tests contain, and what they need besides
/// [`JDK`]. The module's own step skips the same text, so every test runs once.
type Case = (&'static str, &'static str, &'static [&'static Prerequisite]);

/// The steps of plain `cargo xtask test`. A row from another test binary adds that binary's build.
static QUICK: &[Case] = &[
    ("clients::third_party", "java_client_3_9", &[&JAVA_CLIENT]),
    ("clients::c_api", "c_api_behaves_the_same_on_both_servers", &[&C_COMPILER]),
    ("tools::cli", "match_zkcli", &[]),
    ("ensemble::mixed", "oxkeeper_led_by_java39_with_oxkeeper_observer", &[&PORCUPINE]),
];

/// The steps of `cargo xtask test --remaining`.
static REMAINING: &[Case] = &[
    ("protocol::scripts", ALL, &[]),
    ("protocol::random_requests", ALL, &[]),
    ("clients::c_api", "static_libraries_export", &[&C_COMPILER]),
    ("clients::c_api", "shared_libraries_export", &[&APACHE_C_LIBRARY]),
    ("clients::c_api", "match_the_apache_headers", &[&APACHE_C_LIBRARY]),
    ("clients::c_api", "with_both_libraries_and_both_servers", &[&APACHE_C_LIBRARY]),
    ("security::secure_clients", "zkcli_authenticates_with_digest_md5_over_tls", &[]),
    ("storage::crash_recovery", "kill_9_neither_loses_nor_repeats", &[]),
    ("ensemble::mixed", "java39_led_by_oxkeeper_without_observer", &[&PORCUPINE]),
    ("availability::leader_kills", "oxkeeper_java39_led_by_oxkeeper", &[&PORCUPINE]),
    ("deployment::reload", "reloading_a_standalone_server", &[]),
];

/// Returns the steps of both tables. The caller chooses the server.
pub(super) fn steps() -> Vec<Step> {
    [steps_of(QUICK), steps_of(REMAINING)].concat()
}

/// The clients mostly wait, so they run beside the unit tests.
pub(super) fn quick_steps() -> Vec<Step> {
    let steps = steps_of(QUICK).into_iter().map(black_box::with_debug_server);
    steps
        .map(|it| if it.name.starts_with("clients") { it.lane(Lane::IoBound) } else { it })
        .collect()
}

pub(super) fn remaining_steps() -> Vec<Step> {
    steps_of(REMAINING).into_iter().map(black_box::with_debug_server).collect()
}

/// Returns the cargo options that select the test binaries of [`quick_steps`].
pub(super) fn test_binaries() -> Vec<String> {
    let binaries = QUICK.iter().filter_map(|(module, ..)| module.split("::").next());
    binaries.map(|binary| format!("--test={binary}")).collect()
}

fn steps_of(cases: &[Case]) -> Vec<Step> {
    let mut steps = Vec::new();
    for &(module, filter, needs) in cases {
        let mut step = black_box::ci_step(module);
        if filter != ALL {
            step = step.named(&format!("{module}::{filter}")).args(&[filter]);
        }

        step.needs = [&[&JDK], needs].concat();
        step.after.retain(|build| *build != DEBUG_C_LIBRARY);
        step.skip_without = needs.iter().copied().find(|need| need.name == APACHE_C_LIBRARY.name);
        step.tests = Tests::Required;
        steps.push(step);
    }
    steps
}

/// Removes the tests of [`steps`] from a module's step. Returns `None` if they are the whole module.
pub(super) fn remainder(mut step: Step) -> Option<Step> {
    let name = step.name.clone();
    for &(_, filter, _) in QUICK.iter().chain(REMAINING).filter(|(module, ..)| *module == name) {
        if filter == ALL {
            return None;
        }
        step = step.args(&[format!("--skip={filter}")]);
    }
    Some(step)
}
