//! Copies of some of a server's files: the leader's newest ones are complete, and an incomplete
//! copy is reported.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_store::format::log::{FILE_HEADER, decode_log, write_record};
use oxkeeper_testkit::wait_for;

use crate::ensemble::Ensemble;

const ONLY_VOTER: &str = "standaloneEnabled=false";

/// Returns a stopped ensemble of one voter, and server 2 as an empty standalone server.
fn ensemble_with_one_write() -> Ensemble {
    let mut ensemble = Ensemble::new();
    ensemble.configure(1, 1, ONLY_VOTER);
    ensemble.spawn(1);
    ensemble.create(1, "/early");
    ensemble.kill_all();

    ensemble.configure(2, 0, &format!("clientPort={}", ensemble.address(2).port()));
    fs::create_dir(ensemble.home(2).join("version-2")).unwrap();
    ensemble
}

fn newest(ensemble: &Ensemble, kind: &str) -> PathBuf {
    let zxid = |file: &Path| {
        let suffix = file.file_name()?.to_str()?.strip_prefix(kind)?.strip_prefix('.')?;
        u64::from_str_radix(suffix, 16).ok()
    };
    let files = fs::read_dir(ensemble.home(1).join("version-2")).unwrap();
    files.map(|entry| entry.unwrap().path()).max_by_key(|file| zxid(file)).unwrap()
}

fn copy_to_standalone(ensemble: &Ensemble, file: &Path) {
    fs::copy(file, ensemble.home(2).join("version-2").join(file.file_name().unwrap())).unwrap();
}

fn wait_for_log(ensemble: &Ensemble, text: &str) {
    let log = ensemble.home(1).join("log");
    wait_for(text, || fs::read_to_string(&log).ok()?.contains(text).then_some(()));
}

/// Runs the binary in the standalone server's directory. Returns its exit code and output.
fn run(ensemble: &Ensemble, arguments: &str) -> (Option<i32>, String) {
    let mut command = Command::new(crate::binary());
    command.args(arguments.split(' ')).current_dir(ensemble.home(2));
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

/// Checks that `preflight` and two starts of the standalone server give the same refusal, and that
/// one `initialize` file is enough for two starts.
fn assert_refused_until_overridden(ensemble: &mut Ensemble, reason: &str) {
    for _ in 0..2 {
        let (code, report) = run(ensemble, "preflight ./zoo.cfg");
        assert!(code == Some(1) && report.contains(&format!("PROBLEM  {reason}")), "{report}");
        assert!(report.contains("`initialize`"), "{report}");
        assert_eq!(run(ensemble, "./zoo.cfg").0, Some(1));
    }

    fs::write(ensemble.home(2).join("initialize"), "").unwrap();
    for _ in 0..2 {
        let (code, report) = run(ensemble, "preflight ./zoo.cfg");
        assert_eq!(code, Some(0), "{report}");
        ensemble.spawn(2);
        ensemble.expect(2, "srvr", "Mode: standalone");
        ensemble.kill(2);
        assert!(!ensemble.home(2).join("initialize").exists());
    }
}

#[test]
fn preflight_gives_the_verdict_of_a_members_start_and_changes_nothing() {
    let ensemble = ensemble_with_one_write();
    let files = ensemble.home(1).join("version-2");
    let preflight = || {
        let mut command = Command::new(crate::binary());
        command.args(["preflight", "--offline", "./zoo.cfg"]).current_dir(ensemble.home(1));
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let contents = || -> std::collections::BTreeMap<_, _> {
        let paths = fs::read_dir(&files).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    };

    let before = contents();
    let (code, report) = preflight();
    assert!(code == Some(0) && report.contains("digests match"), "{report}");
    assert!(contents() == before);

    // The second check runs as if beside a server.
    fs::write(files.join("currentEpoch"), "").unwrap();
    let lock = fs::File::open(files.join("oxkeeper.lock")).unwrap();
    for is_running in [false, true] {
        let (code, report) = preflight();
        assert!(code == Some(1) && report.contains("PROBLEM  Invalid epoch"), "{report}");
        assert_eq!(report.contains("digests were not checked"), is_running, "{report}");
        lock.lock().unwrap();
    }
}

#[test]
fn a_standalone_server_does_not_start_beside_a_newer_rescue_snapshot() {
    let mut ensemble = ensemble_with_one_write();
    let rescue = ensemble.home(2).join("oxkeeper.rescue.snapshot.4a");
    fs::copy(newest(&ensemble, "snapshot"), &rescue).unwrap();
    fs::remove_dir(ensemble.home(2).join("version-2")).unwrap();

    assert_refused_until_overridden(&mut ensemble, "The rescue snapshot is newer");
    assert!(rescue.with_added_extension("given-up").exists());
}

#[test]
fn preflight_reports_a_leftover_log_copy_that_stops_the_start() {
    let ensemble = ensemble_with_one_write();
    let files = ensemble.home(2).join("version-2");
    copy_to_standalone(&ensemble, &newest(&ensemble, "snapshot"));
    fs::copy(newest(&ensemble, "log"), files.join("oxkeeper.copy.log.100000001")).unwrap();
    assert_eq!(run(&ensemble, "preflight ./zoo.cfg").0, Some(0));

    fs::write(files.join("currentEpoch"), "2").unwrap();
    let (code, report) = run(&ensemble, "preflight ./zoo.cfg");
    assert!(code != Some(0) && report.contains("Move the copy"), "{report}");
    assert_eq!(run(&ensemble, "./zoo.cfg").0, code);
}

#[test]
fn the_newest_snapshot_and_log_of_a_restarted_leader_have_all_data() {
    let mut ensemble = ensemble_with_one_write();
    ensemble.spawn(1);
    ensemble.create(1, "/later");
    wait_for_log(&ensemble, "Snapshot taken");
    ensemble.create(1, "/last");
    ensemble.kill_all();

    for kind in ["snapshot", "log"] {
        copy_to_standalone(&ensemble, &newest(&ensemble, kind));
    }
    let (code, report) = run(&ensemble, "preflight ./zoo.cfg");
    assert!(code == Some(0) && report.contains("digests match"), "{report}");

    ensemble.spawn(2);
    let client = ensemble.connect(2);
    for path in ["/early", "/later", "/last"] {
        client.get(path, false).expect(path);
    }
}

#[test]
fn the_first_leader_of_an_ensemble_takes_no_second_snapshot() {
    let mut ensemble = Ensemble::new();
    ensemble.configure(1, 1, ONLY_VOTER);
    ensemble.spawn(1);
    ensemble.create(1, "/early");

    wait_for_log(&ensemble, "The new leader needs no snapshot");
    assert!(newest(&ensemble, "snapshot").ends_with("snapshot.0"));
}

#[test]
fn a_standalone_server_serves_incomplete_data_only_after_the_override() {
    let mut ensemble = ensemble_with_one_write();
    copy_to_standalone(&ensemble, &ensemble.home(1).join("version-2/snapshot.0"));
    ensemble.spawn(1);
    ensemble.create(1, "/later");
    ensemble.kill_all();
    copy_to_standalone(&ensemble, &newest(&ensemble, "log"));

    assert_refused_until_overridden(&mut ensemble, "Transactions are missing");
    ensemble.spawn(2);
    ensemble.create(2, "/served");
    assert!(!ensemble.expect(2, "hlth", "{").contains("digest-mismatch"));
    let (code, report) = run(&ensemble, "preflight ./zoo.cfg");
    assert!(code == Some(0) && report.contains("digests were not checked"), "{report}");
}

/// Adds one to each digest in a log, from the transaction that mentions `text` on.
fn falsify_digests(log: &Path, text: &str) {
    let bytes = fs::read(log).unwrap();
    let mut changed = FILE_HEADER.to_vec();
    let mut is_wrong = false;
    for record in decode_log(&bytes).0 {
        let mut payload = record.payload.to_vec();
        is_wrong |= String::from_utf8_lossy(&payload).contains(text);
        let digest = payload.last_chunk_mut().unwrap();
        *digest = (u64::from_be_bytes(*digest) + u64::from(is_wrong)).to_be_bytes();
        write_record(&mut changed, &payload);
    }
    fs::write(log, changed).unwrap();
}

#[test]
fn a_standalone_server_reports_a_persistent_mismatch_until_it_is_accepted() {
    let mut ensemble = Ensemble::new();
    ensemble.configure(2, 0, &format!("clientPort={}", ensemble.address(2).port()));
    ensemble.spawn(2);
    for path in ["/first", "/second", "/third"] {
        ensemble.create(2, path);
    }
    ensemble.kill(2);
    falsify_digests(&ensemble.home(2).join("version-2/log.1"), "/first");

    for path in ["/hides", "/again"] {
        ensemble.spawn(2);
        ensemble.create(2, path);
        ensemble.expect(2, "hlth", "\"digest-mismatch\"");
        if cfg!(all(target_os = "linux", not(feature = "portable"))) {
            assert_eq!(run(&ensemble, &format!("reload --pid {}", ensemble.pid(2))).0, Some(0));
            ensemble.expect(2, "hlth", "\"digest-mismatch\"");
        }
        ensemble.terminate(2);
    }

    fs::write(ensemble.home(2).join("initialize"), "").unwrap();
    for path in ["/accepted", "/still-accepted"] {
        ensemble.spawn(2);
        ensemble.create(2, path);
        assert!(!ensemble.expect(2, "hlth", "{").contains("digest-mismatch"));
        ensemble.terminate(2);
    }
}

#[test]
fn a_standalone_server_refuses_files_that_were_copied_over_another_history() {
    // The target's history ends before or after that of the source.
    for writes in [1, 12] {
        let mut ensemble = Ensemble::new();
        for (id, runs) in [(1, &[6][..]), (2, &[1, writes])] {
            ensemble.configure(id, 0, &format!("clientPort={}", ensemble.address(id).port()));
            for (run, count) in runs.iter().enumerate() {
                ensemble.spawn(id);
                for index in 0..*count {
                    ensemble.create(id, &format!("/{run}-{index}"));
                }
                // A clean stop records the last transaction.
                ensemble.terminate(id);
            }
        }
        for file in fs::read_dir(ensemble.home(1).join("version-2")).unwrap() {
            copy_to_standalone(&ensemble, &file.unwrap().path());
        }

        let (code, report) = run(&ensemble, "preflight ./zoo.cfg");
        assert!(code == Some(1) && report.contains("two different histories"), "{report}");
        assert_eq!(report.matches("version-2/log.").count(), 2, "{report}");
        assert_eq!(run(&ensemble, "./zoo.cfg").0, Some(1));
    }
}
