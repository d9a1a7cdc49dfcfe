//! Tests that imports run in one direction within each layered crate, and never through the
//! re-exports of its `lib.rs`.

use oxkeeper_testkit::assert_layers;

/// Each package's directory and its layers, lowest first. [`assert_layers`] has the rules.
const PACKAGES: &[(&str, &[&str])] = &[
    (
        "crates/zab",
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
        "crates/store",
        &["names", "disk", "format", "txn_log", "snapshot", "session_log", "recovery", "store"],
    ),
    (
        "crates/tree",
        &["options", "memory", "tables", "znode", "tree", "txn", "snapshot", "watches"],
    ),
    ("crates/replica", &["wire", "limits", "execution", "core", "front", "reload"]),
    ("crates/cli", &["formats", "terminal", "servers", "session", "top", "commands", "shell"]),
    (
        "server",
        &[
            "system",
            "tls",
            "sasl",
            "peers::timers",
            "peers::host",
            "peers::socket",
            "peers::handshake",
            "peers::election",
            "peers::quorum",
            "peers::peer_thread",
            "observation",
            "dispatch",
            "clients",
            "disk",
            "operator",
            "preflight",
            "lifecycle",
        ],
    ),
];

#[test]
fn modules_depend_only_on_lower_layers() {
    for (package, layers) in PACKAGES {
        assert_layers(package, layers);
    }
}
