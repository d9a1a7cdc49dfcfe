//! Tests that imports run in one direction within each layered crate, and never through the
//! re-exports of its `lib.rs`, and that all crates use one module style.

use oxkeeper_testkit::{assert_layers, manual};

/// Each package's directory and its layers, lowest first. [`assert_layers`] has the rules.
const PACKAGES: &[(&str, &[&str])] = &[
    (
        "crates/core/zab",
        &[
            "timers",
            "config",
            "wire",
            "interface",
            "history",
            "lease",
            "membership",
            "election",
            "failover",
            "role::old_learners",
            "role::dispute",
            "role::session_key",
            "role::shared",
            "role::probe",
            "role::learner",
            "role::observer_master",
            "role::leading",
            "role::following",
            "role::master_selector",
            "peer",
        ],
    ),
    (
        "crates/core/store",
        &[
            "names",
            "disk",
            "format",
            "txn_log",
            "snapshot",
            "session_log",
            "session_key",
            "restore_marker",
            "stamps",
            "walk",
            "recovery",
            "store",
        ],
    ),
    (
        "crates/core/tree",
        &["options", "memory", "tables", "znode", "tree", "txn", "snapshot", "watches"],
    ),
    ("crates/core/replica", &["wire", "limits", "execution", "core", "front", "reload"]),
    (
        "crates/clients/cli",
        &["formats", "terminal", "servers", "session", "top", "commands", "shell"],
    ),
    ("server/runtime", &["system", "tls", "sasl"]),
    (
        "server/peers",
        &["timers", "host", "socket", "handshake", "election", "quorum", "peer_thread"],
    ),
    ("server/node", &["observation", "dispatch", "clients", "disk"]),
    ("server", &["preflight", "lifecycle"]),
    (
        "oxkeeper",
        &[
            "common::output",
            "common::calendar",
            "common::url",
            "common::signals",
            "common::security",
            "common::session",
            "common::locate",
            "common::point_in_time",
            "ensemble::release",
            "ensemble::probe",
            "ensemble::electorate",
            "bench",
            "certs",
            "download",
            "history",
            "manual",
            "preflight",
            "status",
            "wait_voters",
            "java",
            "container",
            "commands",
        ],
    ),
    (
        "compat-tests",
        &[
            "support::once_map",
            "support::paths",
            "support::jdk",
            "support::released",
            "support",
            "clients::mask",
            "clients::wire",
            "clients::connection",
            "clients::client",
            "clients::http",
            "clients::four_letter",
            "clients::c_library",
            "servers::subject",
            "servers::tools",
            "servers::reload",
            "servers::kdc",
            "servers::client_security",
            "servers::ensemble",
            "servers::quorum_security",
            "environment::network",
            "environment::small_disk",
            "environment::strace",
            "loads::load",
            "loads::recorded_load",
            "loads::writer",
            "loads::background",
            "checkers::consistency",
            "checkers::assertions",
            "comparisons::script_runner",
            "comparisons::scripts",
            "comparisons::random",
            "comparisons::directory",
            "drills::guide",
            "drills::hadoop_guide",
            "drills::interrupted_election",
            "drills",
            "measurements::faults",
            "measurements::waits",
        ],
    ),
];

#[test]
fn modules_depend_only_on_lower_layers() {
    for (package, layers) in PACKAGES {
        assert_layers(package, layers);
    }
}

#[test]
fn no_source_directory_has_a_mod_rs() {
    let directories = ["capi", "compat-tests", "crates", "dev", "oxkeeper", "server"];
    let files = directories.into_iter().flat_map(manual::files);
    let sources: Vec<String> = files.filter(|file| file.contains("/src/")).collect();
    assert!(sources.iter().any(|file| file == "server/src/lib.rs"));

    let found: Vec<_> = sources.iter().filter(|file| file.ends_with("/mod.rs")).collect();
    assert!(found.is_empty(), "use name.rs beside name/ instead of {found:#?}");
}
