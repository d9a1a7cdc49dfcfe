//! Runs the commands of docs/operate/backup.md on test directories: for one server with a
//! separate disk for its log, and for three members on their machines and on new ones.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::Path;
use std::process::Command;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, read_tree};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::run;
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::launcher::{Process, log_tail};

/// Returns the commands of a section of the page on backups.
fn commands(section: &str) -> Vec<String> {
    commands_of("docs/operate/backup.md", section)
}

/// Returns the commands of a section in order.
fn commands_of(page: &str, section: &str) -> Vec<String> {
    let page = fs::read_to_string(workspace().join(page)).expect("the page");
    let begin =
        page.find(&format!("\n## {section}\n")).unwrap_or_else(|| panic!("{section} is gone")) + 4;
    let end = page[begin..].find("\n## ").map_or(page.len(), |length| begin + length);
    let lines = page[begin..end].lines().map(|line| line.trim().to_owned());
    lines
        .filter(|line| ["oxkeeper ", "systemctl "].iter().any(|begin| line.starts_with(begin)))
        .collect()
}

/// Runs an `oxkeeper` command with the page's paths replaced by the test's, and returns its output.
fn run_command(command: &str, configuration: &Path, backup: &Path, zxid: i64) -> String {
    let command = command
        .replace(" /backup", &format!(" {}", backup.display()))
        .replace("/etc/zookeeper/conf/zoo.cfg", &configuration.display().to_string())
        .replace("0x2a", &format!("{zxid:#x}"));
    let mut program = Command::new(oxkeeper_binary());
    program.args(command.split_whitespace().skip(1));
    let outcome = run(program, backup.parent().expect("a directory"), "");
    assert_eq!(outcome.code, Some(0), "{command}: {outcome:?}");
    outcome.output + &outcome.errors
}

/// Creates nodes below the root and returns the last zxid.
fn write(server: &Server, name: &str, count: usize) -> i64 {
    let mut client = Client::connect(server.address());
    for number in 0..count {
        client.call_ok(&request::create(&format!("/{name}{number}"), name));
    }
    client.last_zxid
}

/// Counts the nodes with each name.
fn count(server: &Server, names: &[&str]) -> Vec<usize> {
    let tree = read_tree(server.address());
    names
        .iter()
        .map(|name| tree.keys().filter(|path| path.starts_with(&format!("/{name}"))).count())
        .collect()
}

#[test]
fn documented_procedure_restores_a_standalone_server() {
    let directory = TemporaryDirectory::new();
    let backup = directory.path.join("backup");
    let logs = directory.path.join("logs");
    let options = Options::test_defaults().line("dataLogDir", &logs.display().to_string());
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path.join("server"));
    let backup_command = commands("Back up")[0].clone();
    let restore_zxid = write(&server, "kept", 20);
    write(&server, "lost", 30);
    run_command(&backup_command, &server.configuration(), &backup, 0);
    for command in commands("Restore a standalone server") {
        match command.as_str() {
            "systemctl stop oxkeeper" => drop(server.terminate()),
            "systemctl start oxkeeper" => server.restart(),
            _ => drop(run_command(&command, &server.configuration(), &backup, restore_zxid)),
        }
    }
    assert_eq!(count(&server, &["kept", "lost"]), [20, 0]);
    write(&server, "after", 10);
    // The backup continues, and both histories can be restored.
    let output = run_command(&backup_command, &server.configuration(), &backup, 0);
    assert!(output.contains("earlier-1"), "{output}");
    server.terminate();
    for (from, expected) in [(backup.clone(), [20, 0, 10]), (backup.join("earlier-1"), [20, 30, 0])]
    {
        let mut new = Server::prepare(
            Subject::Oxkeeper,
            &Options::test_defaults(),
            &directory.path.join(format!("new{}", expected[1])),
        );
        let restore = "oxkeeper restore --from /backup --config /etc/zookeeper/conf/zoo.cfg";
        run_command(restore, &new.configuration(), &from, 0);
        new.restart();
        assert_eq!(count(&new, &["kept", "lost", "after"]), expected);
    }
}

#[test]
fn a_server_that_runs_as_root_creates_files_for_the_directory_owner() {
    const OWNER: (u32, u32) = (1234, 5678);
    let directory = TemporaryDirectory::new();
    let at = |name: &str| directory.path.join(name);
    let owner = |file: fs::Metadata| (file.uid(), file.gid());
    fs::create_dir_all(at("server/data")).expect("writable");
    chown(at("server/data"), Some(OWNER.0), Some(OWNER.1)).expect("needs root");

    let mut server = Server::start_in(Subject::Oxkeeper, &Options::test_defaults(), &at("server"));
    write(&server, "kept", 3);
    server.kill();
    let files = fs::read_dir(at("server/data/version-2")).expect("readable").flatten();
    for path in files.map(|entry| entry.path()).chain([at("server/data/version-2")]) {
        let file = fs::metadata(&path).expect("it exists");
        assert_eq!((file.mode() & 0o7, owner(file)), (0, OWNER), "{}", path.display());
    }

    fs::write(at("unrelated"), "kept").expect("writable");
    fs::remove_file(at("server/data/version-2/oxkeeper.lock")).expect("the lock");
    symlink(at("unrelated"), at("server/data/version-2/oxkeeper.lock")).expect("writable");
    server.restart();
    let unrelated = fs::metadata(at("unrelated")).expect("it exists");
    assert_eq!((unrelated.uid(), unrelated.len()), (0, 4));
}

#[test]
fn root_restores_for_the_directory_owner_and_changes_nothing_through_symlinks() {
    const SERVICE: u32 = 65534;
    let directory = TemporaryDirectory::new();
    let at = |name: &str| directory.path.join(name);
    let stat = |name: &str| fs::metadata(at(name)).expect("it exists");
    let chmod = |name: &str, mode| {
        fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).expect("chmod")
    };
    let server = Server::start_in(Subject::Oxkeeper, &Options::test_defaults(), &at("server"));
    let oxkeeper = |command: &str| run_command(command, &server.configuration(), &at("backup"), 0);
    write(&server, "kept", 3);

    // The group that may read the source is not that of the copies.
    chmod(".", 0o755);
    chmod("server", 0o750);
    chown(at("server"), None, Some(SERVICE)).expect("needs root");
    oxkeeper("oxkeeper backup --from server/data --to backup --once");
    assert_eq!(stat("backup/version-2/log.1").mode() & 0o077, 0);

    for name in ["data", "logs"] {
        fs::create_dir(at(name)).expect("writable");
        chown(at(name), Some(SERVICE), Some(SERVICE)).expect("needs root");
    }
    let restore = "oxkeeper restore --from backup --to data --log-dir logs --move-aside";
    oxkeeper(restore);
    for name in ["data", "logs", "data/version-2", "logs/version-2"] {
        for entry in fs::read_dir(at(name)).expect("readable").flatten() {
            let file = entry.metadata().expect("it exists");
            assert_eq!((file.uid(), file.gid()), (SERVICE, SERVICE), "{entry:?}");
        }
    }

    fs::write(at("unrelated"), "kept").expect("writable");
    assert!(!at("data/version-2/oxkeeper.lock").exists(), "it would pass for a backup");
    for name in ["oxkeeper.lock", "oxkeeper.tmp.oxkeeper.adopting"] {
        symlink(at("unrelated"), at("data/version-2").join(name)).expect("writable");
    }
    oxkeeper(restore);
    assert_eq!((stat("unrelated").uid(), stat("unrelated").len()), (0, 4));

    chmod("backup/version-2", 0o755);
    symlink(at("backup"), at("data/link")).expect("writable");
    let output = oxkeeper("oxkeeper backup --from server/data --to data/link --once");
    assert!(output.contains("was not restricted"), "{output}");
    assert_eq!(stat("backup/version-2").mode() & 0o777, 0o755);
}

#[test]
fn backup_reports_an_old_file_that_it_cannot_delete_and_keeps_copying() {
    const OLD_FILE: &str = "backup/version-2/snapshot.0";
    const BACKUP: &str = "backup --from server/data --log-dir server/data --to backup --retain 3";
    let directory = TemporaryDirectory::new();
    let at = |name: &str| directory.path.join(name);
    let options = Options::test_defaults().line("snapCount", "10");
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &at("server"));
    let once = format!("oxkeeper {BACKUP} --once");
    run_command(&once, &server.configuration(), &at("backup"), 0);

    // A mount point cannot be deleted, while its directory stays writable.
    let obstructed_backup = |flags: &str| {
        let script = format!(r#"mount --bind {OLD_FILE} {OLD_FILE}; exec "$0" {BACKUP} {flags}"#);
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", &script]).arg(oxkeeper_binary());
        command.current_dir(&directory.path);
        command
    };
    let message = format!("Cannot delete 1 of the old files: {OLD_FILE}: ");

    let log = at("backup.log");
    let continuous = Process::spawn(&mut obstructed_backup("--interval 20"), &log).unwrap();
    let mut client = Client::connect(server.address());
    let mut number = 0;
    let mut create_znode = || {
        number += 1;
        client.call_ok(&request::create(&format!("/node{number}"), ""));
        client.last_zxid
    };
    oxkeeper_testkit::wait_until("the warning", || {
        create_znode();
        log_tail(&log).contains(&message)
    });
    let copied = format!("through zxid {:#x}:", create_znode());
    oxkeeper_testkit::wait_until("a later write", || log_tail(&log).contains(&copied));
    drop(continuous);

    // Only a run that copies a snapshot purges.
    let files = at("server/data/version-2");
    let snapshot_count = || {
        let names = fs::read_dir(&files).unwrap().flatten().map(|entry| entry.file_name());
        names.filter(|name| name.to_string_lossy().starts_with("snapshot.")).count()
    };
    let earlier_count = snapshot_count();
    oxkeeper_testkit::wait_until("a new snapshot", || {
        create_znode();
        snapshot_count() > earlier_count
    });
    server.terminate();

    let outcome = run(obstructed_backup("--once"), &directory.path, "");
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    assert!(outcome.errors.contains(&message), "{outcome:?}");
    assert!(outcome.output.contains("through zxid"), "{outcome:?}");
}

#[test]
fn backup_with_a_wrong_directory_fails_and_loses_nothing() {
    let directory = TemporaryDirectory::new();
    let at = |name: &str| directory.path.join(name);
    let mut server = Server::start_in(Subject::Java39, &Options::test_defaults(), &at("server"));
    fs::create_dir_all(at("empty/version-2")).unwrap();

    for (name, from, to, code, message) in [
        ("a", "server/data", "backup", 0, ""),
        ("b", "backup", "server/data", 1, "may be a server's directory"),
        ("c", "empty", "backup", 1, "Nothing was backed up"),
        ("d", "empty", "new-backup", 1, "Nothing was backed up"),
    ] {
        write(&server, name, 2);
        let mut backup = Command::new(oxkeeper_binary());
        backup.args(["backup", "--once", "--from", from, "--to", to]);
        let outcome = run(backup, &directory.path, "");
        assert!(outcome.code == Some(code) && outcome.errors.contains(message), "{outcome:?}");
    }

    server.terminate();
    server.restart();
    assert_eq!(count(&server, &["a", "b", "c"]), [2, 2, 2]);

    for (index, file) in
        ["myid", "version-2/currentEpoch", "version-2/oxkeeper.epochs"].iter().enumerate()
    {
        let stopped = format!("stopped-{index}");
        let file = at(&stopped).join(file);
        let parent = file.parent().unwrap();
        fs::create_dir_all(parent).unwrap();
        fs::write(&file, "1").unwrap();

        let mut backup = Command::new(oxkeeper_binary());
        backup.args(["backup", "--once", "--from", "backup", "--to", &stopped]);
        let outcome = run(backup, &directory.path, "");
        assert!(outcome.code == Some(1) && outcome.errors.contains("a server's"), "{outcome:?}");
        assert_eq!(fs::read_dir(parent).unwrap().count(), 1, "nothing was written");
    }
}

/// Sends half of an upload and then stops.
fn stall(port: u16, snapshot: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let head = format!(
        "POST /commands/restore HTTP/1.1\r\nHost: h\r\nAuthorization: {SUPER}\r\nContent-Length: \
         {}\r\n\r\n",
        snapshot.len()
    );
    stream
        .write_all(head.as_bytes())
        .and_then(|()| stream.write_all(&snapshot[..snapshot.len() / 2]))
        .expect("it reads");
    stream
}

const SUPER: &str = "digest super:secret";

#[test]
fn the_admin_server_restores_its_snapshot_and_keeps_old_files() {
    let port = free_port();
    let options = Options::test_defaults()
        .property("zookeeper.snapshot.compression.method", "gz")
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &port.to_string())
        .line("admin.serverAddress", "127.0.0.1")
        .line("admin.rateLimiterIntervalInMS", "0");
    let mut server = Server::start(Subject::Oxkeeper, &options);
    let call = |method, command, body: &[u8]| {
        let response = http::call(port, method, command, &[("Authorization", SUPER)], body)
            .expect("an answer");
        assert_eq!(response.status, 200, "{command}: {}", response.text());
        response.body
    };
    let mut snapshots = Vec::new();
    for name in ["a", "b", "c"] {
        write(&server, name, 5);
        snapshots.push(call("GET", "/commands/snapshot", b""));
    }
    assert!(snapshots[0].starts_with(&[0x1f, 0x8b]), "it is compressed");
    // A stalled upload does not block others.
    let stalled = stall(port, &snapshots[0]);
    for (snapshot, expected) in [(&snapshots[0], [5, 0, 0]), (&snapshots[1], [5, 5, 0])] {
        call("POST", "/commands/restore", snapshot);
        assert_eq!(count(&server, &["a", "b", "c"]), expected);
    }
    drop(stalled);
    // The second restore has not deleted logs that existed at the first one.
    let names =
        fs::read_dir(server.data_directory().join("version-2")).expect("readable").flatten();
    let kept: Vec<String> = names
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| name.contains(".given-up-"))
        .collect();
    let histories: BTreeSet<&str> =
        kept.iter().filter_map(|name| Some(name.rsplit_once('.')?.1)).collect();
    assert!(
        histories.len() == 2 && kept.iter().any(|name| name.starts_with("oxkeeper.aside.log.1.")),
        "{kept:?}"
    );
    let stalled = stall(port, &snapshots[0]);
    // The upload has begun when its file exists.
    let has_upload_file = || {
        let mut names =
            fs::read_dir(server.data_directory().join("version-2")).expect("readable").flatten();
        names.any(|entry| entry.file_name().to_string_lossy().starts_with("oxkeeper.tmp.restore."))
    };
    server.wait_until("the file of the upload", has_upload_file);
    server.terminate();
    drop(stalled);
    assert!(
        server.log_tail().contains("the server is shutting down"),
        "the stop waited for the upload: {}",
        server.log_tail()
    );
}

#[test]
fn documented_procedure_restores_an_ensemble() {
    let mut ensemble = Ensemble::new("restored", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    ensemble.start_all();
    let directory = TemporaryDirectory::new();
    let backup = directory.path.join("backup");
    let restore_zxid = write(&ensemble.members[0].server, "kept", 20);
    write(&ensemble.members[0].server, "lost", 20);
    for is_new in [false, true] {
        let backup_command = commands("Back up")[0].clone();
        run_command(&backup_command, &ensemble.members[1].server.configuration(), &backup, 0);
        for index in ensemble.all_members() {
            ensemble.terminate(index);
            if is_new {
                ensemble.remove_data(index);
            }
        }

        let steps = commands_of("docs/runbooks/recover.md", "Rebuild the ensemble");
        let restore = steps.iter().find(|it| it.ends_with("--move-aside")).expect("a command");
        let restore = restore.replace("/source", "/backup") + " --to-zxid 0x2a";
        let mut expectation = String::new();
        for index in ensemble.all_members() {
            let configuration = ensemble.members[index].server.configuration();
            let command = format!("{restore} {expectation}");
            let output = run_command(&command, &configuration, &backup, restore_zxid);
            let printed = output.lines().find_map(|line| line.split_once(" --expect "));
            expectation = format!("--expect {}", printed.expect("a fingerprint").1);
        }
        ensemble.start_all();

        let name = if is_new { "new" } else { "old" };
        for index in ensemble.all_members() {
            assert_eq!(
                count(&ensemble.members[index].server, &["kept", "lost", "old"]),
                [20, 0, 0],
                "server {}, {name} machines",
                index + 1
            );
        }
        write(&ensemble.members[2].server, name, 5);
        ensemble.assert_same_tree_on_all();
    }
}
