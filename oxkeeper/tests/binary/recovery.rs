//! `oxkeeper restore` and `oxkeeper discard` on real servers. The simulator covers the faults.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_proto::Zxid;
use oxkeeper_testkit::{TIMEOUT, wait_for};

use crate::ensemble::Ensemble;

const ALL: [usize; 3] = [1, 2, 3];
const RESTORE: &str = "restore --from ../source --config zoo.cfg --move-aside";
const DISCARD: &str = "discard --config zoo.cfg";

/// Returns stopped servers that all have `/kept`.
fn stopped(size: usize, options: &str) -> Ensemble {
    let mut ensemble = Ensemble::new();
    for id in 1..=size {
        ensemble.configure(id, size, options);
        ensemble.spawn(id);
    }
    // A member that joins later gets a snapshot, and does not log the znode.
    for id in 1..=size {
        ensemble.expect(id, "srvr", "Mode: ");
    }
    ensemble.create(1, "/kept");
    for id in 1..=size {
        ensemble.wait_until_logged(id, "/kept");
    }
    ensemble.kill_all();
    ensemble
}

fn start(ensemble: &mut Ensemble, ids: &[usize]) {
    for id in ids {
        ensemble.spawn(*id);
    }
}

fn copy_to_source(ensemble: &Ensemble, id: usize) {
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(ensemble.home(id)).arg(ensemble.directory.path().join("source"));
    assert!(copy.status().unwrap().success());
}

fn wipe(ensemble: &Ensemble, id: usize) {
    fs::remove_dir_all(ensemble.home(id).join("version-2")).unwrap();
}

fn run(ensemble: &Ensemble, id: usize, arguments: &str, code: i32, text: &str) -> String {
    let (found, output) = ensemble.run(id, arguments);
    assert!(found == code && output.contains(text), "{arguments}: {found}: {output}");
    output
}

/// Restores the first server, and the others with the command that it prints.
fn rebuild(ensemble: &Ensemble, ids: &[usize], options: &str) {
    let output = run(ensemble, ids[0], &format!("{RESTORE}{options}"), 0, "Fingerprint: ");
    for id in &ids[1..] {
        let command = output.lines().find_map(|line| line.strip_prefix("  oxkeeper ")).unwrap();
        assert!(command.contains(" --to-zxid 0x") && command.contains(" --expect "), "{command}");
        run(ensemble, *id, command, 0, "Restored and verified");
    }
}

fn zxid_of(ensemble: &Ensemble, id: usize) -> Zxid {
    let rest = ensemble.expect(id, "srvr", "Zxid: 0x");
    Zxid(i64::from_str_radix(rest.lines().next().unwrap(), 16).unwrap())
}

fn has(ensemble: &Ensemble, id: usize, path: &str) -> bool {
    ensemble.connect(id).get(path, false).is_ok()
}

/// Returns whether a client that has seen this zxid gets a session.
fn admits(ensemble: &Ensemble, id: usize, seen: Zxid) -> bool {
    let request = [
        &[0, 0, 0, 44, 0, 0, 0, 0],
        &seen.0.to_be_bytes(),
        &[0, 0, 39, 16][..],
        &[0; 8],
        &[0, 0, 0, 16],
        &[0; 16],
    ];
    let mut stream = TcpStream::connect(ensemble.address(id)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&request.concat()).unwrap();
    stream.read_exact(&mut [0; 4]).is_ok()
}

fn file(ensemble: &Ensemble, id: usize, name: &str) -> Option<String> {
    fs::read_to_string(ensemble.home(id).join("version-2").join(name)).ok()
}

fn wait_until_marker_is_removed(ensemble: &Ensemble, id: usize) {
    wait_for("the marker's removal", || {
        file(ensemble, id, "oxkeeper.restored").is_none().then_some(())
    });
}

fn rebuild_in_every_order(are_machines_new: bool) {
    let mut ensemble = stopped(3, "");
    copy_to_source(&ensemble, 1);
    start(&mut ensemble, &ALL);
    ensemble.create(1, "/lost");
    let mut seen = zxid_of(&ensemble, 1);

    for [first, second, third] in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]]
    {
        ensemble.kill_all();
        for id in ALL.into_iter().filter(|_| are_machines_new) {
            wipe(&ensemble, id);
        }
        fs::write(ensemble.home(first).join("initialize"), "").unwrap();
        rebuild(&ensemble, &ALL, "");
        assert!(!ensemble.home(first).join("initialize").exists());

        ensemble.spawn(first);
        ensemble.expect(first, "srvr", "not currently serving");
        ensemble.spawn(second);
        ensemble.create(first, "/later");
        let bumped = zxid_of(&ensemble, first).epoch();
        assert!(bumped > 1000 && admits(&ensemble, first, seen), "{bumped} after {seen}");
        wait_until_marker_is_removed(&ensemble, first);

        let leader = first.max(second);
        ensemble.expect(leader, "srvr", "Mode: leader");
        ensemble.kill(leader);
        ensemble.spawn(leader);
        ensemble.create(leader, "/after-restart");
        ensemble.spawn(third);
        for id in ALL {
            assert!(has(&ensemble, id, "/kept") && has(&ensemble, id, "/after-restart"));
            assert!(!has(&ensemble, id, "/lost"));
            assert!(!ensemble.expect(id, "hlth", "{").contains("data-replaced"));
        }

        let last = zxid_of(&ensemble, third);
        assert!(last.epoch() < bumped + 100, "only one bump: {last}");
        // New machines cannot know of the earlier rounds.
        if !are_machines_new {
            seen = last;
        }
    }
}

#[test]
fn a_rebuild_on_the_old_machines_works_in_every_start_order() {
    rebuild_in_every_order(false);
}

#[test]
fn a_rebuild_on_new_machines_works_in_every_start_order() {
    rebuild_in_every_order(true);
}

#[test]
fn a_standalone_server_bumps_its_epoch_unless_the_operator_has_decided() {
    let mut ensemble = stopped(1, "");
    copy_to_source(&ensemble, 1);
    for (option, epochs) in [
        ("", 1000..1100),
        ("", 2000..2200),
        (" --keep-sessions", 0..1),
        (" --bump-epoch 0", 0..1),
        (" --bump-epoch 7", 7..8),
    ] {
        run(&ensemble, 1, &format!("{RESTORE}{option}"), 0, "will run standalone");
        for path in ["/first", "/second"] {
            ensemble.spawn(1);
            ensemble.expect(1, "srvr", "Mode: standalone");
            let backup = tempfile::tempdir().unwrap();
            let command =
                format!("backup --config zoo.cfg --once --to {}", backup.path().display());
            run(&ensemble, 1, &command, 0, "");

            ensemble.create(1, path);
            assert!(epochs.contains(&zxid_of(&ensemble, 1).epoch()), "{option}");
            wait_until_marker_is_removed(&ensemble, 1);
            ensemble.kill_all();
        }
    }
}

#[test]
fn another_state_or_other_voters_are_refused_before_anything_is_written() {
    let ensemble = stopped(3, "");
    copy_to_source(&ensemble, 1);
    run(&ensemble, 1, "restore --from ../source --check", 0, "epoch 1, zxid 0x1");
    let output = run(&ensemble, 1, RESTORE, 0, "(voters [1, 2, 3])");
    let fingerprint = output.split_once("Fingerprint: ").unwrap().1.split(' ').next().unwrap();
    let expect = format!("{RESTORE} --expect {fingerprint}");

    for other in ["--to-zxid 0x100000001", "--bump-epoch 1"] {
        run(&ensemble, 2, &format!("{expect} {other}"), 1, "Fingerprint mismatch");
    }
    ensemble.configure(2, 2, "");
    run(&ensemble, 2, &expect, 1, "Fingerprint mismatch");
    ensemble.configure(2, 1, "");
    run(&ensemble, 2, RESTORE, 2, "no line server.2");
    assert_eq!(file(&ensemble, 2, "oxkeeper.restored"), None);
}

#[test]
fn a_zookeeper_survivor_without_its_logs_is_refused() {
    let ensemble = stopped(3, "");
    let (data, logs) =
        (ensemble.home(1).join("version-2"), ensemble.home(1).join("logs/version-2"));
    fs::create_dir_all(&logs).unwrap();
    fs::rename(data.join("log.100000001"), logs.join("log.100000001")).unwrap();
    fs::remove_file(data.join("oxkeeper.epochs")).unwrap();
    copy_to_source(&ensemble, 1);

    let source = ensemble.directory.path().join("source/version-2");
    fs::copy(source.join("snapshot.0"), source.join("snapshot.100000000")).unwrap();
    run(&ensemble, 1, "backup --from ../source --to ../backup --once", 2, "has a dataLogDir");
    fs::remove_file(source.join("snapshot.100000000")).unwrap();

    run(&ensemble, 1, RESTORE, 1, "pass it with --from-log-dir");
    run(&ensemble, 1, &format!("{RESTORE} --from-log-dir ../source/logs"), 0, "zxid 0x1000");
}

#[test]
fn an_omitted_server_does_not_bring_back_the_old_list() {
    const OPTIONS: &str = "reconfigEnabled=true\nstandaloneEnabled=false";
    let mut ensemble = stopped(3, OPTIONS);
    copy_to_source(&ensemble, 1);
    for id in [1, 2] {
        ensemble.configure(id, 2, OPTIONS);
    }
    rebuild(&ensemble, &[1, 2], " --new-members");

    start(&mut ensemble, &[3, 1]);
    ensemble.expect(1, "srvr", "not currently serving");
    ensemble.spawn(2);
    for id in [1, 2] {
        assert!(has(&ensemble, id, "/kept"));
        assert!(!ensemble.expect(id, "conf", "server.2=").contains("server.3="));
    }
}

#[test]
fn one_server_becomes_three_and_keeps_its_sessions() {
    let mut ensemble = stopped(1, "");
    ensemble.spawn(1);
    let client = ensemble.connect(1);
    client.create("/lock", None, &Acl::open(), CreateMode::EPHEMERAL, -1).unwrap();
    ensemble.terminate(1);

    copy_to_source(&ensemble, 1);
    for id in ALL {
        ensemble.configure(id, 3, "");
    }
    rebuild(&ensemble, &ALL, " --keep-sessions");
    assert!(file(&ensemble, 1, "oxkeeper.key").is_some());
    assert_eq!(file(&ensemble, 3, "oxkeeper.key"), file(&ensemble, 1, "oxkeeper.key"));

    start(&mut ensemble, &[3, 2, 1]);
    wait_for("the session", || client.get("/lock", false).ok());
}

#[test]
fn a_restored_member_keeps_its_data_beside_an_ensemble_that_began_empty() {
    let mut ensemble = stopped(3, "");
    copy_to_source(&ensemble, 3);
    rebuild(&ensemble, &[3], "");
    for id in [1, 2] {
        wipe(&ensemble, id);
    }
    for path in ["/other", "/other/later"] {
        ensemble.kill_all();
        start(&mut ensemble, &[1, 2]);
        ensemble.create(1, path);
    }

    ensemble.spawn(3);
    assert!(ensemble.expect(3, "hlth", "history-differs").contains("oxkeeper discard"));
    run(&ensemble, 3, DISCARD, 1, "in use by a running server");
    ensemble.kill(3);
    run(&ensemble, 3, "restore --from . --check", 0, "has not been part of an ensemble");

    run(&ensemble, 3, DISCARD, 0, "transfer leadership");
    ensemble.spawn(3);
    assert!(has(&ensemble, 3, "/other/later"));
}

#[test]
fn a_restore_that_the_ensemble_undoes_is_reported_until_the_restart() {
    let mut ensemble = stopped(3, "db.autocreate=true");
    copy_to_source(&ensemble, 3);
    start(&mut ensemble, &[1, 2]);
    ensemble.create(1, "/later");
    rebuild(&ensemble, &[3], "");

    ensemble.spawn(3);
    assert!(has(&ensemble, 3, "/later"));
    ensemble.expect(3, "hlth", "the restore of this server was undone");
    run(&ensemble, 3, &format!("reload --pid {}", ensemble.pid(3)), 0, "");
    ensemble.expect(3, "hlth", "the restore of this server was undone");

    ensemble.kill(3);
    ensemble.spawn(3);
    ensemble.expect(3, "srvr", "Mode: follower");
    assert!(!ensemble.expect(3, "hlth", "{").contains("data-replaced"));
}

#[test]
fn discarded_members_found_no_ensemble_and_health_advises_a_rebuild_last() {
    let mut ensemble = stopped(3, "");
    for id in [1, 2] {
        run(&ensemble, id, DISCARD, 0, "has no vote");
        assert_eq!(file(&ensemble, id, "currentEpoch").unwrap(), "0");
    }
    for _ in 0..3 {
        ensemble.kill_all();
        start(&mut ensemble, &[1, 2]);
        ensemble.expect(1, "hlth", "history-gap");
        ensemble.expect(2, "hlth", "history-gap");
    }
    assert!(!ensemble.expect(1, "hlth", "server 3 is missing: start").contains("rebuild"));

    ensemble.spawn(3);
    for id in ALL {
        ensemble.expect(id, "hlth", "rebuild the ensemble");
    }

    ensemble.kill_all();
    copy_to_source(&ensemble, 3);
    rebuild(&ensemble, &ALL, "");
    start(&mut ensemble, &[1, 2]);
    assert!(has(&ensemble, 1, "/kept"));
}

#[test]
fn initialize_returns_the_vote_of_discarded_members() {
    let mut ensemble = stopped(3, "");
    for id in ALL {
        run(&ensemble, id, DISCARD, 0, "has no vote");
        fs::write(ensemble.home(id).join("initialize"), "").unwrap();
    }
    start(&mut ensemble, &ALL);
    ensemble.create(1, "/kept");
}

#[test]
fn discard_cures_a_higher_promise_despite_corrupt_files() {
    let mut ensemble = stopped(3, "");
    let directory = ensemble.home(1).join("version-2");
    fs::write(directory.join("acceptedEpoch"), "50").unwrap();
    for name in ["currentEpoch", "oxkeeper.epochs", "snapshot.0", "log.100000001"] {
        fs::write(directory.join(name), "garbage").unwrap();
    }
    start(&mut ensemble, &[2, 3]);
    ensemble.create(2, "/later");

    run(&ensemble, 1, DISCARD, 0, "has no vote");
    ensemble.spawn(1);
    assert!(has(&ensemble, 1, "/later"));
    assert!(zxid_of(&ensemble, 1).epoch() > 50);
}

#[test]
fn one_of_two_voters_rejoins_after_a_discard_and_an_only_voter_is_refused() {
    let mut ensemble = stopped(2, "");
    for (options, text) in [("", "is standalone"), ("standaloneEnabled=false", "the only voter")] {
        ensemble.configure(1, 1, options);
        run(&ensemble, 1, DISCARD, 1, text);
    }

    ensemble.configure(1, 2, "");
    run(&ensemble, 1, DISCARD, 0, "can found an empty ensemble");
    start(&mut ensemble, &[1, 2]);
    assert!(has(&ensemble, 1, "/kept"));
}

/// Returns the names and contents of the files that a start reads.
fn data_files(directories: &[&Path]) -> Vec<(String, Vec<u8>)> {
    let entries = directories.iter().flat_map(|it| fs::read_dir(it).unwrap().flatten());
    let is_disposable = |name: &str| {
        ["lock", "clean", "reserve", "tmp."]
            .iter()
            .any(|it| name.contains(&format!("oxkeeper.{it}")))
    };
    let mut files: Vec<_> = entries
        .filter(|entry| entry.path().is_file())
        .map(|entry| (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap()))
        .filter(|(name, _)| !is_disposable(name))
        .collect();
    files.sort();
    files
}

#[test]
fn the_printed_command_undoes_a_discard() {
    let mut ensemble = Ensemble::new();
    for id in ALL {
        ensemble.configure(id, 3, "dataLogDir=it's logs\npreAllocSize=64");
        ensemble.spawn(id);
    }
    ensemble.connect(1).create("/kept", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    ensemble.kill_all();

    let logs = ensemble.home(1).join("it's logs");
    let directories = [&*ensemble.home(1).join("version-2"), &logs.join("version-2"), &logs];
    fs::write(logs.join("initialize"), "").unwrap();
    for is_of_zookeeper in [false, true] {
        if is_of_zookeeper {
            fs::remove_file(directories[0].join("oxkeeper.epochs")).unwrap();
        }
        let before = data_files(&directories);
        run(&ensemble, 1, DISCARD, 0, "To undo");
        let output = run(&ensemble, 1, DISCARD, 0, "To undo");
        assert!(!logs.join("initialize").exists());

        let undo = Command::new("sh").args(["-ec", output.lines().last().unwrap()]).status();
        assert!(undo.unwrap().success());
        assert!(data_files(&directories) == before, "{output}");
    }
}
