//! Files are corrupted under a running server, which then holds the only good copy.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::servers::ensemble::Ensemble;
use oxkeeper_compat_tests::servers::reload::{EXIT_INVALID, reload, try_reload};
use oxkeeper_compat_tests::servers::subject::{Server, TemporaryDirectory, four_letter};

use crate::reload::sessions::{connect, receive_unless_closed};
use crate::reload::{OXKEEPER, Standalone, plan};

fn health(server: &Server) -> String {
    four_letter(server.address(), b"hlth").expect("an answer")
}

fn assert_znodes_exist(server: &Server, paths: &[&str]) {
    let mut client = connect(server.address());
    for path in paths {
        client.call_ok(&request::read(op::EXISTS, path, false));
    }
}

fn change_files_and_reload(_name: &str, change: fn(&Path) -> std::io::Result<()>) {
    let Standalone { server, .. } = &mut Standalone::start(|options| options);
    let mut client = connect(server.address());
    client.call_ok(&request::create("/before", ""));
    server.pause();
    change(&server.data_directory().join("version-2")).expect("our files");
    server.resume();
    assert!(reload(server).contains("repaired") && health(server).contains("repaired"));
    assert!(!reload(server).contains("repaired") && health(server).contains("repaired"));
    client.call_ok(&request::create("/after", ""));
    server.kill();
    server.restart();
    assert_znodes_exist(server, &["/before", "/after"]);
}

cases!(
    a_reload_repairs_the_files_first,
    change_files_and_reload,
    [
        corrupt_log(|files| {
            File::options().write(true).open(files.join("log.1"))?.write_all_at(b"wrong", 120)
        }),
        deleted_directory(|files| fs::remove_dir_all(files)),
    ]
);

#[test]
fn shutdown_saves_the_writes_of_a_deleted_log() {
    let Standalone { server, .. } = &mut Standalone::start(|options| options);
    let mut client = connect(server.address());
    fs::remove_file(server.data_directory().join("version-2/log.1")).expect("the open log");
    client.call_ok(&request::create("/after", ""));
    server.terminate();
    server.restart();
    assert_znodes_exist(server, &["/after"]);
}

#[test]
fn reloads_and_writes_are_refused_while_files_cannot_be_repaired() {
    let Standalone { server, .. } = &Standalone::start(|options| options);
    let [mut reader, mut writer] = [0, 1].map(|_| connect(server.address()));
    writer.call_ok(&request::create("/before", ""));
    let files = server.data_directory().join("version-2");
    fs::write(files.join("snapshot.ffff"), "foreign").expect("writable");
    fs::remove_file(files.join("log.1")).expect("the open log");

    let outcome = try_reload(server.process_id());
    assert!(outcome.code == Some(EXIT_INVALID) && outcome.errors.contains("ffff"), "{outcome:?}");
    assert!(health(server).contains("a restart would lose data"));
    writer.send(&request::create("/refused", ""));
    assert!(receive_unless_closed(&mut writer).is_none_or(|reply| !reply.is_ok()));
    reader.call_ok(&request::read(op::EXISTS, "/before", false));

    assert!(!server.log().contains("No space left"));

    fs::remove_file(files.join("snapshot.ffff")).expect("written");
    reload(server);
    reader.call_ok(&request::create("/refused", ""));
    assert_znodes_exist(server, &["/before"]);
}

#[test]
fn members_keep_their_clients_and_votes_when_all_lose_their_files() {
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("reload repairs", &plan(&files.path, &[OXKEEPER; 3], &[]));
    ensemble.start_with_leader(2);
    for (index, member) in ensemble.members.iter().enumerate() {
        let mut client = connect(member.server.address());
        let data = member.server.data_directory();
        member.server.pause();
        fs::remove_dir_all(data.join("version-2")).expect("our files");
        fs::remove_file(data.join("myid")).expect("our file");
        member.server.resume();
        reload(&member.server);
        client.call_ok(&request::create(&format!("/{index}"), ""));
    }
    for index in 0..3 {
        ensemble.kill(index);
    }
    // Two members elect a leader only if neither counts as new.
    for index in 0..2 {
        ensemble.spawn(index);
    }
    let leader = ensemble.wait_for_leader_among(&[0, 1]);
    assert_znodes_exist(&ensemble.members[leader].server, &["/0", "/1", "/2"]);
}

#[test]
fn members_wait_in_an_election_until_a_replacement_directory_is_removed() {
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("replaced directory", &plan(&files.path, &[OXKEEPER; 3], &[]));
    ensemble.start_with_leader(2);
    connect(ensemble.address(0)).call_ok(&request::create("/before", ""));
    ensemble.wait_until_logged(1, b"/before");
    let directory = ensemble.members[1].server.data_directory().join("version-2");
    ensemble.pause(1);
    fs::remove_dir_all(&directory).and_then(|()| fs::create_dir(&directory)).expect("our files");
    ensemble.kill(2);
    ensemble.resume(1);
    ensemble.members[1].server.wait_for_log("replaced by another directory");
    fs::remove_dir(directory).expect("the server has written nothing there");
    ensemble.wait_for_leader_among(&[0, 1]);
    assert_znodes_exist(&ensemble.members[1].server, &["/before"]);
}

fn files_named(server: &Server, prefix: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(server.data_directory().join("version-2")).expect("our files");
    let named = files.flatten().filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    named.map(|file| file.path()).collect()
}

#[test]
fn swapping_a_live_data_directory_for_a_backup_preserves_both() {
    let Standalone { server, .. } = &mut Standalone::start(|options| options);
    let [files, backup, old] =
        ["version-2", "backup", "old"].map(|name| server.data_directory().join(name));
    let mut client = connect(server.address());
    client.call_ok(&request::create("/before", ""));
    fs::create_dir(&backup).expect("writable");
    for name in ["snapshot.0", "log.1"] {
        fs::copy(files.join(name), backup.join(name)).expect("our files");
    }
    client.call_ok(&request::create("/undone", ""));
    server.terminate();
    server.restart();
    connect(server.address()).call_ok(&request::create("/later", ""));
    server.pause();
    fs::rename(&files, &old).and_then(|()| fs::rename(&backup, &files)).expect("our files");
    server.resume();

    let outcome = try_reload(server.process_id());
    assert_eq!(outcome.code, Some(EXIT_INVALID));
    assert!(
        outcome.errors.contains("was moved") && !outcome.errors.contains("estart"),
        "{outcome:?}"
    );
    assert!(health(server).contains("was moved"));
    connect(server.address()).call_ok(&request::create("/moved", ""));

    assert!(server.terminate().success());
    server.restart();
    assert_znodes_exist(server, &["/before"]);
    connect(server.address()).call_ok(&request::create("/undone", ""));

    server.terminate();
    fs::rename(&files, backup).and_then(|()| fs::rename(old, &files)).expect("our files");
    server.restart();
    assert_znodes_exist(server, &["/later", "/moved"]);
}

#[test]
fn members_repair_their_logs_in_an_election() {
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("election repairs", &plan(&files.path, &[OXKEEPER; 3], &[]));
    ensemble.start_with_leader(2);
    let [first, second] = [0, 1].map(|index| &ensemble.members[index].server);
    let mut client = connect(second.address());
    client.call_ok(&request::create("/before", ""));
    for server in [first, second] {
        server.wait_for_log("Creating new log file");
    }
    for log in files_named(first, "log.") {
        fs::remove_file(log).expect("a log");
    }
    for log in files_named(second, "log.") {
        fs::write(log, "").expect("a log");
    }
    ensemble.kill(2);
    for member in &mut ensemble.members[..2] {
        member.server.wait_for_log("intact again");
    }
    for index in 0..2 {
        ensemble.kill(index);
    }
    for index in 0..2 {
        ensemble.spawn(index);
    }
    let leader = ensemble.wait_for_leader_among(&[0, 1]);
    let server = &ensemble.members[leader].server;
    assert_znodes_exist(server, &["/before"]);

    // A snapshot does not help against a foreign epoch.
    let snapshots = files_named(server, "snapshot.").len();
    fs::write(server.data_directory().join("version-2/acceptedEpoch"), "77").expect("writable");
    assert_eq!(try_reload(server.process_id()).code, Some(EXIT_INVALID));
    assert_eq!(files_named(server, "snapshot.").len(), snapshots);
}

#[test]
fn removing_the_logs_of_a_full_disk_makes_room_for_the_repair() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let data = disk.path.join("data");
    let Standalone { server, .. } =
        &mut Standalone::start(|options| options.line("dataDir", &data.display().to_string()));
    let mut client = connect(server.address());
    // The tree outgrows the reserve, so the snapshot also needs the space of the log.
    let mut created = 0;
    let value = "x".repeat(500_000);
    loop {
        client.send(&request::create(&format!("/{created}"), &value));
        if receive_unless_closed(&mut client).is_none_or(|reply| !reply.is_ok()) {
            break;
        }
        created += 1;
    }
    fs::remove_file(data.join("version-2/log.1")).expect("the open log");
    assert!(server.terminate().success());
    server.restart();
    assert_znodes_exist(server, &[&format!("/{}", created - 1)]);
}

#[test]
fn a_leader_that_cannot_log_gives_up_the_leadership() {
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("blocked leader", &plan(&files.path, &[OXKEEPER; 3], &[]));
    ensemble.start_with_leader(2);
    let leader = &ensemble.members[2].server;
    let mut client = connect(ensemble.members[0].server.address());
    client.call_ok(&request::create("/large", ""));
    leader.wait_for_log("Creating new log file");
    let foreign = leader.data_directory().join("version-2/snapshot.ff00000000");
    fs::write(foreign, "foreign").expect("writable");
    for log in files_named(leader, "log.") {
        fs::remove_file(log).expect("a log");
    }
    assert_eq!(try_reload(leader.process_id()).code, Some(EXIT_INVALID));

    let value = "x".repeat(1_000_000);
    for n in 0..34 {
        client.call_ok(&request::create(&format!("/large/{n}"), &value));
    }
    leader.wait_for_log("MiB of transactions are waiting");
    let successor = ensemble.wait_for_leader_among(&[0, 1]);
    assert_znodes_exist(&ensemble.members[successor].server, &["/large/33"]);
}
