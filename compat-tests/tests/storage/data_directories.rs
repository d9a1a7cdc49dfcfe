//! Data directories in every state: created by one server, read by two.

use std::fs;
use std::path::Path;
use std::process::Command;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::comparisons::directory::{
    ENSEMBLE_STATES, MAY_START_WHERE_JAVA_REFUSES, STATES, StartOutcome, State, files, read,
};
use oxkeeper_compat_tests::servers::ensemble::read_tree;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, class_path, copy_directory, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::{run, short_lived_java};
use oxkeeper_compat_tests::support::paths::workspace;

fn find_state(name: &str) -> &'static State {
    STATES.iter().chain(ENSEMBLE_STATES).find(|state| state.name == name).expect("a known state")
}

/// Lets `writer` create a state. `java` and `other` must read the same tree from it, or both
/// refuse.
fn compare(name: &str, writer: Subject, java: Subject, other: Subject) {
    let state = find_state(name);
    let original = TemporaryDirectory::new();
    (state.make)(writer, &original.path);
    let [(expected, java_log), (actual, other_log)] = [java, other].map(|reader| {
        let copy = TemporaryDirectory::new();
        copy_directory(&original.path, &copy.path);
        read(reader, &(state.read)(), &copy.path)
    });
    match (expected, actual) {
        (StartOutcome::Tree(expected), StartOutcome::Tree(actual)) => {
            // Unlike ZooKeeper, a standalone Oxkeeper does not name its former ensemble.
            let is_config = |line: &str| line.starts_with("/zookeeper/config: ");
            let has_list = |tree: &[String]| {
                tree.iter().any(|line| is_config(line) && line.contains("server.1="))
            };
            let is_cleared = other == Subject::Oxkeeper && has_list(&expected);
            assert!(!(is_cleared && has_list(&actual)), "{other} serves the old server list");

            for (expected, actual) in expected.iter().zip(&actual) {
                if !(is_cleared && is_config(expected)) {
                    assert_eq!(expected, actual, "{java} and {other}");
                }
            }
            assert_eq!(expected.len(), actual.len(), "{java} and {other}");
        }
        (StartOutcome::Refused(expected), StartOutcome::Refused(actual)) => {
            assert_eq!(expected, actual, "exit codes\n{java_log}\n{other_log}");
        }
        (StartOutcome::Refused(code), StartOutcome::Tree(_)) => {
            let is_expected = MAY_START_WHERE_JAVA_REFUSES.contains(&name);
            assert!(is_expected, "only {java} exits, with {code:?}\n{java_log}");
        }
        (StartOutcome::Tree(_), StartOutcome::Refused(code)) => {
            panic!("only {other} exits, with {code:?}\n{other_log}");
        }
    }
}

fn read_with_java38(name: &str) {
    if name != "last log empty" {
        return compare(name, Subject::Oxkeeper, Subject::Java38, Subject::Oxkeeper);
    }
    // The test adds the empty file. Unlike 3.9.6, this version refuses it among its own files, too.
    for writer in [Subject::Oxkeeper, Subject::Java38] {
        let directory = TemporaryDirectory::new();
        (find_state(name).make)(writer, &directory.path);
        let (outcome, log) = read(Subject::Java38, &Options::test_defaults(), &directory.path);
        assert!(outcome == StartOutcome::Refused(Some(1)), "{writer}: {log}");
    }
}

/// Defines the tests in which Java creates a state.
macro_rules! java_writer_tests {
    ($state:literal) => {
        #[test]
        fn oxkeeper_reads_java39_files() {
            compare($state, Subject::Java39, Subject::Java39, Subject::Oxkeeper);
        }

        #[test]
        #[ignore = "part of the release check"]
        fn oxkeeper_reads_java38_files() {
            compare($state, Subject::Java38, Subject::Java39, Subject::Oxkeeper);
        }

        /// Checks the comparison itself.
        #[test]
        #[ignore = "soak: runs no Oxkeeper"]
        fn java39_reads_java39_files() {
            compare($state, Subject::Java39, Subject::Java39, Subject::Java39);
        }
    };
}

/// Defines a module of tests for each of `STATES` and `ENSEMBLE_STATES`.
macro_rules! state_tests {
    (
        standalone { $($module:ident: $state:literal,)+ }
        ensemble { $($epoch_module:ident: $epoch_state:literal,)+ }
    ) => {
        $(mod $module {
            use super::*;

            java_writer_tests!($state);

            #[test]
            fn java39_reads_oxkeeper_files() {
                compare($state, Subject::Oxkeeper, Subject::Java39, Subject::Oxkeeper);
            }

            #[test]
            #[ignore = "part of the release check"]
            fn java38_reads_oxkeeper_files() {
                read_with_java38($state);
            }
        })+

        $(mod $epoch_module {
            use super::*;

            java_writer_tests!($epoch_state);
        })+

        #[test]
        fn every_directory_state_has_tests() {
            let names: Vec<_> = STATES.iter().chain(ENSEMBLE_STATES).map(|state| state.name).collect();
            assert_eq!(names, [$($state,)+ $($epoch_state,)+]);
        }
    };
}

state_tests! {
    standalone {
        no_directory: "no directory",
        empty_tree: "started and stopped",
        snapshot_and_log: "snapshot and log, killed",
        log_only: "log alone",
        log_only_with_trust_empty: "log alone, trusted",
        snapshot_only: "snapshot alone",
        many_snapshots_and_logs: "many snapshots and logs",
        several_kills: "several runs, each killed",
        log_truncated_in_a_record: "tail cut inside the last record",
        log_truncated_before_end_mark: "tail cut to the last record's end mark",
        log_without_padding: "tail cut to the padding",
        log_truncated_in_a_length: "tail cut inside the length of the last record",
        empty_last_log: "last log empty",
        partial_log_header: "last log with half a header",
        log_header_only: "last log with its header alone",
        log_header_and_padding: "last log with header and padding",
        truncated_snapshot: "newest snapshot cut short",
        empty_snapshot: "newest snapshot empty",
        gzip_snapshots: "gz snapshots",
        gzip_snapshots_without_the_option: "gz snapshots, read without the setting",
        snappy_snapshots: "snappy snapshots",
        digests_disabled: "without digests",
        digests_enabled_later: "first without digests, then with",
        digests_disabled_later: "first with digests, then without",
        close_session_txn_disabled: "closeSession without paths",
        separate_log_directory: "separate log directory",
        large_tree: "big",
        undecodable_writes: "undecodable writes",
        clean_shutdown: "stopped politely",
        counters_near_overflow: "counters at their ends",
        zxid_rollover: "zxid runs over into the next epoch",
        unrelated_files: "other files beside",
    }
    ensemble {
        several_epochs: "several epochs",
        several_epochs_and_torn_tail: "several epochs, torn tail",
    }
}

/// Java neither minds the record of the log directory nor keeps it up to date.
#[test]
fn a_moved_log_directory_is_accepted_and_a_missing_one_is_refused() {
    let directory = TemporaryDirectory::new();
    let at = &directory.path;
    let options =
        |logs: &str| Options::test_defaults().line("dataLogDir", logs).line("forceSync", "no");
    let runs =
        [(Subject::Oxkeeper, "first"), (Subject::Java39, "second"), (Subject::Oxkeeper, "third")];
    let mut before = None;
    for (subject, logs) in runs {
        if let Some(before) = before.replace(logs) {
            fs::rename(at.join(before), at.join(logs)).expect("movable");
        }
        let mut server = Server::start_in(subject, &options(logs), at);
        Client::connect(server.address()).call_ok(&request::create(&format!("/{logs}"), ""));
        server.kill();
    }

    fs::rename(at.join("third"), at.join("away")).expect("movable");
    let mut preflight = Command::new(oxkeeper_binary());
    preflight.args(["preflight", "zoo.cfg"]);
    let checked = run(preflight, at, "");
    assert!(checked.code == Some(1) && checked.output.contains("mounted"), "{checked:?}");
    let (outcome, log) = read(Subject::Oxkeeper, &options("third"), at);
    assert!(outcome == StartOutcome::Refused(Some(1)) && log.contains("mounted"), "{log}");
    let server = Server::start_in(Subject::Oxkeeper, &options("away"), at);
    let tree = read_tree(server.address());
    assert!(runs.iter().all(|(_, logs)| tree.contains_key(&format!("/{logs}"))), "{tree:?}");
}

/// Checks that `TxnLogToolkit` and `SnapshotFormatter` can read every file that `writer` leaves.
fn tools_read(writer: Subject) {
    let states =
        ["snapshot and log, killed", "many snapshots and logs", "several runs, each killed"];
    let directories = states.map(|name| {
        let directory = TemporaryDirectory::new();
        (find_state(name).make)(writer, &directory.path);
        directory
    });
    let [logs, snapshots] = ["log.", "snapshot."].map(|prefix| {
        directories.iter().flat_map(|directory| files(&directory.path, prefix)).collect::<Vec<_>>()
    });
    assert!(logs.len() + snapshots.len() > 4, "too few files");

    let mut java = short_lived_java(Subject::Java39);
    java.args(["-cp", &class_path(Subject::Java39), "compat-tests/java/PrintFiles.java"]);
    java.args(&logs).args(&snapshots);
    let outcome = run(java, &workspace(), "");
    assert!(outcome.code == Some(0) && !outcome.errors.contains("CRC ERROR"), "{outcome:?}");

    let output_for =
        |file: &Path| fs::read_to_string(format!("{}.txt", file.display())).expect("the output");
    for log in logs {
        let text = output_for(&log);
        assert!(text.contains("EOF reached after"), "{}: {text}", log.display());
        assert!(!text.contains("CRC ERROR"), "{}: {text}", log.display());
    }
    for snapshot in snapshots {
        let text = output_for(&snapshot);
        for expected in
            ["ZNode Details (count=", "/zookeeper/quota", "Session Details", "Last zxid: 0x"]
        {
            assert!(text.contains(expected), "{}: {text}", snapshot.display());
        }
    }
}

#[test]
#[ignore = "soak: runs no Oxkeeper"]
fn java_tools_read_java_files() {
    tools_read(Subject::Java39);
}

#[test]
fn java_tools_read_oxkeeper_files() {
    tools_read(Subject::Oxkeeper);
}
