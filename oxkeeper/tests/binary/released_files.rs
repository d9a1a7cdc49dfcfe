//! Opens the files that each release wrote, and compares their content with what that release read
//! from them. `tests/released/README.md` describes the archives.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use oxkeeper_testkit::launcher::{LOOPBACK_ONLY, Server};
use oxkeeper_testkit::released::PREVIOUS_VERSION;
use serde_json::Value;
use tempfile::TempDir;

use crate::ensemble::Ensemble;

/// TTL znodes are enabled, and neither they nor empty containers are deleted during a test.
const SETTINGS: &str = "extendedTypesEnabled=true\nznode.container.checkIntervalMs=3600000\n";

/// Defines the tests of each archive.
macro_rules! releases {
    ($($module:ident $version:literal [$($test:ident),+];)+) => {
        const VERSIONS: &[&str] = &[$($version),+];

        $(mod $module {
            $(#[test]
            fn $test() {
                super::$test(super::unpack($version).path());
            })+
        })+
    };
}

releases! {
    v0_1_0_pre "0.1.0-pre" [data_is_served, backup_is_restored, export_is_imported];
    v0_1_0 "0.1.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_2_0 "0.2.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_3_0 "0.3.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_4_0 "0.4.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_5_0 "0.5.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_6_0 "0.6.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_7_0 "0.7.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_8_0 "0.8.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_9_0 "0.9.0" [data_is_served, backup_is_restored, export_is_imported, members_serve];
    v0_10_0 "0.10.0" [
        data_is_served, backup_is_restored, download_is_restored, export_is_imported, members_serve
    ];
}

#[test]
fn the_previous_release_has_an_archive() {
    assert!(VERSIONS.contains(&PREVIOUS_VERSION), "see oxkeeper/tests/released/README.md");
}

fn data_is_served(files: &Path) {
    let server = start(files);
    assert_answers(server.address, files);
}

fn backup_is_restored(files: &Path) {
    let restore = ["restore", "--from", "backup", "--to", "restored/data", "--keep-sessions"];
    run(oxkeeper(files).args(restore));
    let server = start(&files.join("restored"));
    assert_answers(server.address, files);

    // The backup remains a valid target.
    run(oxkeeper(files).args(["backup", "--from", "data", "--to", "backup", "--once"]));
}

fn download_is_restored(files: &Path) {
    let restore = ["restore", "--from", "downloads", "--to", "restored/data", "--keep-sessions"];
    run(oxkeeper(files).args(restore));
    let server = start(&files.join("restored"));
    assert_answers(server.address, files);
}

fn export_is_imported(files: &Path) {
    let server = start(&files.join("imported"));
    let commands = files.join("import");
    fs::write(&commands, "addauth digest u:p\nimport export.json /\nexport / again.json\n")
        .unwrap();
    shell(server.address, &commands);

    let original = read_export(&files.join("export.json"));
    let again = read_export(&files.join("again.json"));
    assert_eq!(again.len(), original.len());
    for (original, again) in original.iter().zip(&again) {
        // A later release may export more fields. An import only names the quotas, and sets none.
        let fields = original.as_object().unwrap().iter();
        for (field, value) in fields.filter(|(field, _)| *field != "quotas") {
            assert_eq!(again.get(field), Some(value), "{field} of {original}");
        }
    }
}

fn members_serve(files: &Path) {
    let members = files.join("members");
    let mut ensemble = Ensemble::new();
    for id in 1..=3 {
        // The recorded ports may be in use, so the server list is edited as for a move.
        let home = ensemble.home(id);
        fs::rename(members.join(id.to_string()), &home).unwrap();
        fs::write(home.join("zoo.cfg.dynamic.100000049"), ensemble.server_lines(3)).unwrap();
        ensemble.spawn(id);
    }

    for id in 1..=3 {
        ensemble.expect(id, "srvr", "Mode: ");
        assert_answers(ensemble.address(id), &members);
    }

    // Each member compares its digest with that of this transaction.
    ensemble.connect(1).set("/app", None, -1).unwrap();
    for id in 1..=3 {
        ensemble.connect(id).sync("/").unwrap();
        let health = ensemble.expect(id, "hlth", "findings");
        assert!(!health.contains("digest-mismatch"), "server {id}: {health}");
    }
}

fn unpack(version: &str) -> TempDir {
    let archive = format!("{}/tests/released/{version}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let directory = tempfile::tempdir().unwrap();
    run(Command::new("tar").args(["-xzf", &archive]).current_dir(&directory));
    directory
}

/// Starts a standalone server on the directory `data` in `home`.
fn start(home: &Path) -> Server {
    Server::start(crate::binary(), home, &format!("{LOOPBACK_ONLY}{SETTINGS}")).unwrap()
}

fn oxkeeper(directory: &Path) -> Command {
    let mut command = Command::new(crate::binary());
    command.current_dir(directory).env("TZ", "UTC");
    command
}

/// Runs a command that must succeed, and returns its standard output.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs the shell commands in a file, in that file's directory.
fn shell(address: SocketAddr, commands: &Path) -> String {
    let mut command = oxkeeper(commands.parent().unwrap());
    command.args(["cli", "-server", &address.to_string()]);
    run(command.stdin(File::open(commands).unwrap()))
}

/// Asserts that a server answers the commands in `ask` as the release did in `told`.
fn assert_answers(address: SocketAddr, directory: &Path) {
    let expected = fs::read_to_string(directory.join("told")).unwrap();
    let actual = shell(address, &directory.join("ask"));
    assert_eq!(stable_lines(&actual), stable_lines(&expected));
}

/// Returns the shell's output without what differs between runs: its connection, the ports in the
/// server list, and the ephemeral znode `/gone`, whose session can expire at any time.
fn stable_lines(output: &str) -> Vec<String> {
    const VARYING: [&str; 5] = ["Connecting", "WATCHER", "WatchedEvent", "server.", "/gone"];

    let is_stable =
        |line: &&str| !line.is_empty() && !VARYING.iter().any(|it| line.starts_with(it));
    output.lines().filter(is_stable).map(|line| line.replace(" gone,", "")).collect()
}

/// Returns the lines of an export, sorted by path.
fn read_export(file: &Path) -> Vec<Value> {
    let text = fs::read_to_string(file).unwrap();
    let mut lines: Vec<Value> = text.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
    lines.sort_by_key(|line| line["path"].to_string());
    lines
}
