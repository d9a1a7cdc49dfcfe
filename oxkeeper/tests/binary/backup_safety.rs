//! What `backup` and `restore` refuse, and which sessions survive a restore.

use crate::network_backup::Sandbox;
use oxkeeper_datadir::snapshot;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_store::RealDisk;
use oxkeeper_store::stamps::Stamp;
use oxkeeper_testkit::{ChildGuard, TIMEOUT, wait_for_ok, wait_until};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::TcpStream;

fn create(client: &ZooKeeper, path: &str, mode: CreateMode) {
    client.create(path, None, &Acl::open(), mode, -1).unwrap();
}

/// Leaves the files of a killed server with one znode, `/a`.
fn write_data(sandbox: &Sandbox, data: &str, options: &str) {
    let (server, client, _) = sandbox.start(data, options);
    create(&client, "/a", CreateMode::PERSISTENT);
    drop(server);
}

/// Makes a directory look like ZooKeeper's.
fn remove_own_files(sandbox: &Sandbox, directory: &str) {
    for entry in fs::read_dir(sandbox.path(directory).join("version-2")).unwrap().flatten() {
        if entry.file_name().to_string_lossy().starts_with("oxkeeper.") {
            fs::remove_file(entry.path()).unwrap();
        }
    }
}

#[test]
fn restore_expires_sessions_unless_they_are_kept() {
    let sandbox = Sandbox::new();
    sandbox.save("");
    for (to, flag, sessions) in
        [("a", "", 0), ("b", "--expire-sessions", 0), ("c", "--keep-sessions", 1)]
    {
        sandbox.expect(&format!("restore --from backup --to {to} {flag}"), 0, "Restored");
        let restored = snapshot::verify(&sandbox.path(to).join("version-2/snapshot.3")).unwrap();
        assert_eq!(restored.sessions, sessions, "{flag}");
    }
    sandbox.expect("restore --from backup --to d --keep-sessions --expire-sessions", 2, "cannot");
}

#[test]
fn restore_command_expires_the_sessions_whose_ephemerals_it_changes() {
    for options in ["", "snapshot.compression.method=gz"] {
        let sandbox = Sandbox::new();
        let (server, observer, admin) = sandbox.start("data", options);
        let connect = |name: &str| {
            let client = ZooKeeper::connect(&server.address.to_string(), 30_000).unwrap();
            assert!(client.wait_connected(TIMEOUT).is_connected());
            create(&client, &format!("/{name}"), CreateMode::EPHEMERAL);
            client
        };
        let [same, more, fewer, changed, closed] =
            ["same", "more", "fewer", "changed", "closed"].map(connect);
        sandbox.expect(&format!("backup --server {admin} --to backup"), 0, "Saved");

        create(&more, "/lock", CreateMode::EPHEMERAL);
        fewer.delete("/fewer", -1).unwrap();
        changed.set("/changed", Some(b"new"), -1).unwrap();
        closed.close();

        let snapshot = fs::read(sandbox.path("backup").join(&sandbox.saved()[0])).unwrap();
        let mut stream = TcpStream::connect(&admin).unwrap();
        let head = "POST /commands/restore HTTP/1.0\r\nHost: localhost\r\nAuthorization: ip";
        write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n", snapshot.len()).unwrap();
        stream.write_all(&snapshot).unwrap();
        let response = io::read_to_string(stream).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");

        for client in [&observer, &same] {
            let (mut names, _) = wait_for_ok("a reconnect", || client.children("/", false));
            names.sort();
            assert_eq!(names, ["same", "zookeeper"]);
        }
        for client in [&more, &fewer, &changed] {
            wait_until("the expiry", || client.state() == oxkeeper_driver::client::State::Expired);
        }
    }
}

#[test]
fn backup_once_needs_a_log_unless_it_knows_the_log_directory() {
    let sandbox = Sandbox::new();
    write_data(&sandbox, "data", "dataLogDir=logs");
    remove_own_files(&sandbox, "data");

    sandbox.expect("backup --from data --to one --once", 2, "--log-dir");
    sandbox.expect("backup --from data --log-dir logs --to one --once", 0, "2 transactions");
    sandbox.expect("backup --from data --log-dir data --to two --once", 0, "0 transactions");
}

#[test]
fn backup_once_refuses_a_log_directory_as_the_source_of_an_existing_backup() {
    let sandbox = Sandbox::new();
    write_data(&sandbox, "data", "dataLogDir=logs");
    sandbox.expect("backup --from data --log-dir logs --to backup --once", 0, "2 transactions");

    sandbox.expect("backup --from logs --to backup --once", 2, "but no snapshot");
}

#[test]
fn backup_refuses_a_servers_directory_and_adopts_a_copied_backup() {
    let sandbox = Sandbox::new();
    write_data(&sandbox, "source", "");
    write_data(&sandbox, "data", "dataLogDir=logs\nforceSync=no");
    let backup = |to: &str, code, text| {
        sandbox.expect(&format!("backup --from source --once --to {to}"), code, text);
    };

    backup("logs", 1, "is a server's directory");
    for directory in ["data", "logs"] {
        remove_own_files(&sandbox, directory);
        sandbox.expect(
            &format!("restore --from source --to {directory}"),
            1,
            "already contains data",
        );
        backup(directory, 1, "may be a server's directory");
        backup(&format!("{directory}/version-2"), 1, "may be a server's directory");
    }

    fs::create_dir_all(sandbox.path("backup/lost+found")).unwrap();
    backup("backup", 0, "2 transactions");
    let lock = "backup/version-2/oxkeeper.lock";
    fs::remove_file(sandbox.path(lock)).unwrap();
    backup("backup", 1, lock);
    File::create(sandbox.path(lock)).unwrap();
    backup("backup", 0, "0 transactions");
}

#[test]
fn continuous_backup_waits_for_the_repair_of_a_log() {
    let sandbox = Sandbox::new();
    write_data(&sandbox, "data", "");
    let log = sandbox.path("data/version-2/log.1");
    let copy = sandbox.path("data/version-2/oxkeeper.copy.log.1");
    fs::rename(&log, &copy).unwrap();
    sandbox.expect("backup --from data --to backup --once", 1, "is unfinished");

    let output = File::create(sandbox.path("output")).unwrap();
    let mut command = sandbox.command("backup --from data --to backup --interval 10");
    command.stdout(output.try_clone().unwrap()).stderr(output);
    let _backup = ChildGuard::spawn(&mut command);
    let has_said = |text| fs::read_to_string(sandbox.path("output")).unwrap().contains(text);

    wait_until("the wait", || has_said("Waiting for the server to repair"));
    fs::rename(&copy, &log).unwrap();
    wait_until("the backup", || has_said("2 transactions"));
}

#[test]
fn the_backup_of_a_member_that_has_not_served_for_an_hour_is_stale() {
    let sandbox = Sandbox::new();
    write_data(&sandbox, "data", "");
    let files = sandbox.path("data/version-2");
    let backup = "backup --from data --to backup --once";
    let now_ms = jiff::Timestamp::now().as_millisecond();

    Stamp::Served.write(&RealDisk, &files, now_ms - 7_200_000).unwrap();
    sandbox.expect(backup, 3, "has not served for 2 h");
    sandbox.expect("restore --from backup --check", 0, "zxid 0x2");
    assert_eq!(Stamp::Backup.read(&RealDisk, &files), None);

    // ZooKeeper has accepted an epoch since.
    fs::write(files.join("acceptedEpoch"), "7").unwrap();
    sandbox.expect(backup, 0, "oldest restorable time");
    assert!(Stamp::Backup.read(&RealDisk, &files) >= Some(now_ms));

    fs::remove_file(files.join("acceptedEpoch")).unwrap();
    Stamp::Served.write(&RealDisk, &files, now_ms).unwrap();
    sandbox.expect(backup, 0, "0 transactions");
}

#[test]
fn a_continuous_backup_reports_a_loss_and_keeps_copying() {
    let sandbox = Sandbox::new();
    write_data(&sandbox, "data", "");
    sandbox.expect("backup --from data --to backup --once", 0, "2 transactions");
    fs::remove_dir_all(sandbox.path("data")).unwrap();
    write_data(&sandbox, "data", "");

    let output = File::create(sandbox.path("output")).unwrap();
    let mut command = sandbox.command("backup --from data --to backup --interval 10");
    command.stdout(output.try_clone().unwrap()).stderr(output);
    let _backup = ChildGuard::spawn(&mut command);
    let has_said = |text| fs::read_to_string(sandbox.path("output")).unwrap().contains(text);
    let acknowledge = "backup --to backup --acknowledge earlier-1";
    wait_until("the report", || has_said(acknowledge) && has_said("2 transactions"));

    for state in ["earlier-1", "version-2"] {
        let restore = format!("restore --from backup/{state} --check");
        sandbox.expect("restore --from=backup --check", 1, &restore);
        sandbox.expect(&restore, 0, "zxid 0x2");
    }
    sandbox.expect(acknowledge, 0, "Acknowledged");
    sandbox.expect("restore --from backup --check", 0, "zxid 0x2");
}
