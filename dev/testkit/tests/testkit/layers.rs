//! Tests that imports run in one direction within each layered crate, and never through the
//! re-exports of its `lib.rs`; that dependencies run in one direction between the groups of crates;
//! and that all crates use one module style.

use oxkeeper_testkit::{assert_layers, manual};
use std::collections::BTreeMap;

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
            "role::lost_disks",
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
            "adoption",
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

/// The groups of the product's crates, lowest first.
const GROUPS: [&str; 8] = [
    "crates/support/",
    "crates/security/",
    "crates/core/",
    "crates/operations/",
    "crates/clients/",
    "capi/",
    "server/",
    "oxkeeper/",
];

/// Tests may use any crate, so `dev-dependencies` do not count.
#[test]
fn no_group_of_crates_depends_on_a_higher_one() {
    let mut rank_of = BTreeMap::new();
    let mut manifests = Vec::new();
    for path in ["crates", "capi", "server", "oxkeeper"].into_iter().flat_map(manual::files) {
        if path.ends_with("/Cargo.toml") {
            let rank = GROUPS.iter().position(|group| path.starts_with(group)).expect(&path);
            let text = manual::read(&path);
            let name = text.split('"').nth(1).expect("a manifest begins with the name").to_owned();
            rank_of.insert(name, rank);
            manifests.push((path, rank, text));
        }
    }

    let mut count = 0;
    for (path, rank, text) in &manifests {
        for table in text.split("\n[") {
            let (header, rows) = table.split_once(']').expect("a table has a header");
            if !header.ends_with("dependencies") || header.ends_with("dev-dependencies") {
                continue;
            }

            let names = rows.lines().filter_map(|row| row.split(['.', ' ']).next());
            for name in names.filter(|name| name.starts_with("oxkeeper")) {
                assert!(rank_of.get(name).is_some_and(|it| it <= rank), "{path} uses {name}");
                count += 1;
            }
        }
    }
    assert!(count > manifests.len(), "only {count} dependencies were read");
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
