//! The black-box steps: one for each top-level module of the binaries in `compat-tests/tests`,
//! named `BINARY::MODULE`. A test checks that [`MODULES`] is complete.

use super::checks::{C_LIBRARY, DEBUG_BUILD, DEBUG_C_LIBRARY, RELEASE_BUILD};
use super::quick;
use super::step::{Lane, Step};
use crate::clients::target;
use crate::prerequisites::{
    BINDINGS, BROWSER, C_CLIENT, CHDB, COMPILERS, EXT4, GO, HELM, JAVA, JAVA_3_4, JAVA_3_10,
    JAVA_CLIENTS, KAZOO, KDC, KILL, LOGIN_PROXY, NETWORK, NODE, PACKAGING, PORCUPINE, PROMETHEUS,
    Prerequisite, RUST_CLIENT, SECURE_C_CLIENT, STRACE, TLS_TOOLS, VALGRIND, ZOOKEEPER_39_SCRIPTS,
};

pub(super) const PACKAGE: &str = "oxkeeper-compat-tests";

/// Ends the name of a step that repeats a module on the debug C library.
pub(super) const DEBUG_SUFFIX: &str = ", debug";

/// The longest modules take a few minutes.
const TIMEOUT_MINUTES: u64 = 20;

/// How a module runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Property {
    /// Its tests run one at a time, because each starts an ensemble or needs much CPU time.
    Sequential,
    /// Its tests mostly wait, so this many run at once.
    Threads(usize),
    /// It tolerates a busy machine and builds nothing that another module uses, so it runs beside
    /// the other modules.
    Background,
    /// Its servers have short timeouts, so it runs after the background modules.
    Alone,
    /// It exercises most of the server's threads and locks, so CI gives it a server with debug
    /// assertions.
    DebugServer,
    /// It runs `oxkeeper bench`, which executes `oxkeeper-bench`.
    LoadGenerator,
    /// It uses the optimised C library, which users get.
    CLibrary,
    /// It runs a second time on the debug C library, which has assertions and overflow checks.
    DebugCLibrary,
    /// It runs in a network namespace, because Chromium aborts its requests whenever another test
    /// adds an interface.
    OwnNetwork,
}

use Property::{
    Alone, Background, CLibrary, DebugCLibrary, DebugServer, LoadGenerator, OwnNetwork, Sequential,
    Threads,
};

/// Each module with its prerequisites. All ensemble tests have [`JAVA`], because
/// `OXKEEPER_ENSEMBLE_SUBJECT` can run them on ZooKeeper.
static MODULES: &[(&str, &[&Prerequisite], &[Property])] = &[
    ("availability::chaos", &[&JAVA, &NETWORK, &PORCUPINE], &[Threads(2), Alone]),
    ("availability::failover", &[&JAVA_CLIENTS, &KAZOO, &C_CLIENT], &[CLibrary, Alone]),
    ("availability::failure_detection", &[&JAVA, &NETWORK, &PORCUPINE], &[Alone]),
    ("availability::fault_matrix", &[&COMPILERS, &JAVA_CLIENTS, &NETWORK], &[Threads(4), Alone]),
    ("availability::healthy_leader", &[&JAVA, &NETWORK], &[Sequential, Alone]),
    ("availability::leader_kills", &[&JAVA, &PORCUPINE], &[Alone]),
    ("availability::locks", &[&JAVA_CLIENTS, &KAZOO, &NETWORK], &[Sequential, Alone]),
    ("availability::session_failover", &[&JAVA, &NETWORK], &[Sequential, Alone]),
    ("clients::c_api", &[&JAVA, &C_CLIENT, &VALGRIND, &GO, &KAZOO], &[CLibrary, DebugCLibrary]),
    ("clients::c_bindings", &[&JAVA, &BINDINGS], &[CLibrary]),
    ("clients::c_generated", &[&C_CLIENT, &VALGRIND], &[Background, CLibrary, DebugCLibrary]),
    ("clients::c_lifecycle", &[&C_CLIENT, &VALGRIND], &[CLibrary, DebugCLibrary]),
    ("clients::c_mock_server", &[&JAVA, &C_CLIENT, &VALGRIND], &[CLibrary, DebugCLibrary]),
    ("clients::c_options", &[&C_CLIENT, &KDC], &[Background, CLibrary, DebugCLibrary]),
    ("clients::c_server_kills", &[&JAVA, &C_CLIENT, &VALGRIND], &[CLibrary, DebugCLibrary]),
    ("clients::clickhouse", &[&JAVA, &CHDB], &[]),
    ("clients::driver", &[&JAVA], &[Background]),
    ("clients::hbase", &[&JAVA, &KDC, &TLS_TOOLS], &[Sequential]),
    ("clients::kafka", &[&JAVA], &[]),
    ("clients::third_party", &[&JAVA_CLIENTS, &KAZOO, &NODE, &GO, &RUST_CLIENT, &C_CLIENT], &[]),
    ("deployment::containers", &[&NETWORK, &PROMETHEUS, &TLS_TOOLS], &[]),
    ("deployment::kubernetes", &[], &[]),
    ("deployment::migration_guide", &[&JAVA_3_4, &JAVA_3_10, &KAZOO, &TLS_TOOLS], &[Background]),
    ("deployment::old_versions", &[&JAVA_3_4, &PORCUPINE], &[Sequential, Background]),
    ("deployment::packages", &[&JAVA, &C_CLIENT, &PACKAGING, &NETWORK], &[Background, CLibrary]),
    ("deployment::process", &[&JAVA], &[]),
    (
        "deployment::reload",
        &[&JAVA, &JAVA_CLIENTS, &KAZOO, &GO, &SECURE_C_CLIENT, &STRACE, &TLS_TOOLS],
        &[CLibrary, Alone],
    ),
    ("deployment::rollback_check", &[&JAVA_3_4, &TLS_TOOLS], &[]),
    (
        "deployment::rolling_migration",
        &[&JAVA_CLIENTS, &KAZOO, &GO, &C_CLIENT, &PORCUPINE],
        &[Sequential],
    ),
    (
        "deployment::upgrade",
        &[&COMPILERS, &JAVA_CLIENTS, &KAZOO, &GO, &C_CLIENT, &PORCUPINE],
        &[Sequential],
    ),
    ("ensemble::elections", &[&JAVA], &[]),
    ("ensemble::local_sessions", &[&JAVA], &[Sequential]),
    ("ensemble::mixed", &[&JAVA, &PORCUPINE], &[Sequential]),
    ("ensemble::quorum_options", &[&JAVA, &COMPILERS, &PORCUPINE], &[Threads(2), Alone]),
    ("ensemble::read_only", &[&JAVA, &KAZOO, &C_CLIENT], &[Sequential, DebugServer]),
    ("ensemble::reconfig", &[&JAVA, &C_CLIENT, &PORCUPINE], &[Sequential, DebugServer, CLibrary]),
    ("ensemble::roles", &[&JAVA], &[Sequential, DebugServer]),
    ("ensemble::wildcard_addresses", &[&JAVA, &NETWORK], &[]),
    ("monitoring::admin_server", &[&JAVA], &[Background]),
    ("monitoring::alerts", &[&PROMETHEUS], &[Background]),
    ("monitoring::collectors", &[&JAVA, &GO], &[Background]),
    ("monitoring::console", &[&JAVA, &BROWSER, &NETWORK], &[Background, OwnNetwork]),
    ("monitoring::dashboard", &[&PROMETHEUS], &[LoadGenerator]),
    ("monitoring::four_letter_commands", &[&JAVA], &[Background]),
    ("monitoring::health", &[&JAVA, &NETWORK, &STRACE, &TLS_TOOLS], &[Threads(10)]),
    (
        "monitoring::login_proxy",
        &[&BROWSER, &LOGIN_PROXY, &NETWORK, &TLS_TOOLS],
        &[Background, OwnNetwork],
    ),
    ("monitoring::metrics", &[&JAVA, &PROMETHEUS, &STRACE], &[DebugServer]),
    ("monitoring::reactors", &[&JAVA], &[Alone]),
    ("protocol::batches", &[], &[]),
    ("protocol::flow_control", &[], &[]),
    ("protocol::harmful_requests", &[&JAVA], &[]),
    ("protocol::long_acls", &[&JAVA], &[]),
    ("protocol::multi_read_limits", &[], &[]),
    ("protocol::overload", &[], &[Sequential, Alone]),
    ("protocol::random_requests", &[&JAVA], &[Background]),
    ("protocol::resource_exhaustion", &[&COMPILERS, &EXT4], &[]),
    ("protocol::scripts", &[&JAVA], &[Background]),
    ("protocol::size_limits", &[], &[]),
    ("security::audit", &[&JAVA], &[Background]),
    ("security::authorization", &[&JAVA, &TLS_TOOLS], &[]),
    ("security::certificate_validation", &[&JAVA, &TLS_TOOLS], &[Background]),
    ("security::cves", &[&JAVA], &[]),
    ("security::drills", &[&KDC, &EXT4], &[Threads(2), Background]),
    ("security::file_formats", &[&JAVA, &KDC, &TLS_TOOLS], &[Background]),
    ("security::generated_certificates", &[&JAVA], &[Background]),
    ("security::kerberos_servers", &[&KDC], &[Background]),
    ("security::kerberos_tokens", &[&JAVA, &KDC], &[Threads(4), Background]),
    ("security::line_ports", &[&NETWORK], &[Background]),
    (
        "security::secure_clients",
        &[&JAVA_CLIENTS, &KAZOO, &GO, &SECURE_C_CLIENT, &KDC, &TLS_TOOLS],
        &[CLibrary],
    ),
    ("security::secure_http", &[&JAVA, &TLS_TOOLS], &[Background]),
    ("security::secure_quorum", &[&JAVA, &KDC, &TLS_TOOLS, &PORCUPINE], &[Sequential, Background]),
    ("security::secure_tools", &[&JAVA, &C_CLIENT, &KDC, &TLS_TOOLS], &[Background, CLibrary]),
    ("storage::corruption", &[], &[]),
    ("storage::crash_recovery", &[&JAVA], &[]),
    ("storage::data_directories", &[&JAVA], &[Background]),
    ("storage::drills", &[], &[Threads(4), Background]),
    ("storage::fsync", &[&STRACE], &[]),
    ("storage::full_disk", &[], &[]),
    ("storage::large_logs", &[&JAVA], &[]),
    ("storage::lost_data", &[&JAVA], &[Background]),
    ("storage::snapshot_schedule", &[], &[]),
    ("tools::backup", &[&JAVA], &[Background]),
    ("tools::benchmark", &[], &[LoadGenerator]),
    ("tools::cli", &[&JAVA], &[Background]),
    ("tools::data_tools", &[&JAVA], &[LoadGenerator, Background]),
    ("tools::dual_stack", &[&NETWORK], &[]),
    ("tools::guides", &[&JAVA, &NETWORK], &[Background]),
    ("tools::history", &[&JAVA], &[Background]),
    ("tools::session_admin", &[&JAVA, &JAVA_CLIENTS, &KAZOO], &[]),
    ("tools::zkserver", &[&JAVA, &ZOOKEEPER_39_SCRIPTS], &[]),
];

/// Returns the steps that CI runs after [`quick::quick_steps`].
pub(super) fn remaining_steps() -> Vec<Step> {
    let mut steps = quick::remaining_steps();
    for module in modules() {
        let mut step = ci_step(module);
        if has(module, DebugServer) {
            step = with_debug_server(step);
        }
        if has(module, DebugCLibrary) {
            let debug = step.clone().env("OXKEEPER_CAPI", target().join("capi-debug"));
            steps.push(debug.named(&format!("{module}{DEBUG_SUFFIX}")));
        }
        steps.extend(quick::remainder(step));
    }
    steps.push(
        ignored("helm", "deployment::containers", "helm")
            .args(&["--skip=_extended"])
            .skip_without(&HELM)
            .timeout_minutes(TIMEOUT_MINUTES),
    );
    steps.sort_by_key(|step| step.runs_alone);
    steps
}

/// Returns a module's step with its place in CI's schedule.
pub(super) fn ci_step(module: &str) -> Step {
    let mut step = step(module).timeout_minutes(TIMEOUT_MINUTES);
    if has(module, Background) {
        step = step.lane(Lane::IoBound);
    }
    step.runs_alone = has(module, Alone);
    step
}

/// Returns each module as `BINARY::MODULE`.
pub(super) fn modules() -> impl Iterator<Item = &'static str> {
    MODULES.iter().map(|(module, ..)| *module)
}

/// Returns the module that has this path, or contains the tests with this path.
pub(super) fn module_of(path: &str) -> Option<&'static str> {
    modules().find(|module| module.split("::").eq(path.split("::").take(2)))
}

/// Returns the step for a module or for a path below it, with the release build as its server.
///
/// # Panics
/// If the path is in no module.
pub(super) fn step(path: &str) -> Step {
    let row = MODULES.iter().find(|(module, ..)| Some(*module) == module_of(path));
    let (_, needs, properties) = row.unwrap_or_else(|| panic!("{path} is in no black-box module"));
    let mut search_path = target().join("debug:").into_os_string();
    search_path.push(std::env::var_os("PATH").unwrap_or_default());
    let mut step = Step::tests(path, path).env("PATH", search_path);
    step = step.needs(needs).needs(&[&KILL]).after(&[RELEASE_BUILD]);
    for property in *properties {
        step = match property {
            LoadGenerator => step.after(&[DEBUG_BUILD]),
            CLibrary => step.after(&[C_LIBRARY]),
            // The build for ThreadSanitizer is installed with the debug library.
            DebugCLibrary => step.after(&[DEBUG_C_LIBRARY]),
            Sequential => step.args(&["--test-threads=1"]),
            Threads(count) => step.args(&[format!("--test-threads={count}")]),
            OwnNetwork => in_own_network(step),
            Alone | Background | DebugServer => step,
        };
    }
    step
}

/// Returns a step for the ignored tests of a module whose names contain the filter.
pub(super) fn ignored(name: &str, module: &str, filter: &str) -> Step {
    step(module).named(name).args(&["--ignored", filter])
}

/// Replaces the step's server with the debug build.
pub(super) fn with_debug_server(step: Step) -> Step {
    with_server(step, DEBUG_BUILD, "debug")
}

/// Replaces the release build with another, whose binary is in this directory below `target`. A
/// binary that the developer or the step names in `OXKEEPER_BIN` takes precedence.
pub(super) fn with_server(mut step: Step, build: &'static str, directory: &str) -> Step {
    for earlier in step.after.iter_mut().filter(|earlier| **earlier == RELEASE_BUILD) {
        *earlier = build;
    }

    let binary = std::env::var_os("OXKEEPER_BIN")
        .unwrap_or_else(|| target().join(directory).join("oxkeeper").into());
    step.environment.insert(0, ("OXKEEPER_BIN", binary));
    step
}

fn in_own_network(mut step: Step) -> Step {
    let prefix = ["unshare", "--net", "sh", "-ec", r#"ip link set lo up; exec "$@""#, "sh"];
    step.command.splice(0..0, prefix.map(Into::into));

    // Cargo can download nothing there, so this build has to fetch the dependencies.
    step.after(&[DEBUG_BUILD])
}

fn has(module: &str, property: Property) -> bool {
    MODULES.iter().any(|(name, _, properties)| *name == module && properties.contains(&property))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::clients::workspace;

    #[test]
    fn every_test_file_is_a_declared_module_with_a_step() {
        let mut found = Vec::new();
        for binary in fs::read_dir(workspace().join("compat-tests/tests")).unwrap().flatten() {
            let main = fs::read_to_string(binary.path().join("main.rs"))
                .unwrap_or_else(|_| panic!("move {binary:?} into one of the test binaries"));
            let has_tests = main.contains("#[test]") || main.contains("cases!");
            assert!(!has_tests, "{binary:?}: no step would run a test in main.rs");
            let declared: Vec<&str> = main
                .lines()
                .filter_map(|line| line.split_once("mod ")?.1.strip_suffix(';'))
                .collect();
            for file in fs::read_dir(binary.path()).unwrap().flatten() {
                if let Some(name) = file.file_name().to_str().unwrap().strip_suffix(".rs") {
                    assert!(name == "main" || declared.contains(&name), "{file:?} is not compiled");
                }
            }
            let binary = binary.file_name();
            found.extend(declared.iter().map(|module| format!("{}::{module}", binary.display())));
        }
        found.sort();
        assert_eq!(modules().collect::<Vec<_>>(), found, "MODULES needs one sorted row for each");
    }

    #[test]
    fn a_test_path_resolves_to_its_module() {
        assert_eq!(module_of("ensemble::mixed::test::case"), Some("ensemble::mixed"));
        assert_eq!(module_of("ensemble::mixed"), Some("ensemble::mixed"));
        assert_eq!(module_of("ensemble::mix"), None);
        assert_eq!(module_of("ensemble"), None);
    }
}
