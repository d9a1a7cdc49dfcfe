//! The subcommands accept the same options, and explain what they do not accept.

use oxkeeper_testkit::launcher::{LOOPBACK_ONLY, Server, serves};
use oxkeeper_testkit::wait_until;
use std::fs;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Command;

fn command(directory: &Path, line: &str) -> Command {
    let mut command = Command::new(crate::binary());
    command.args(line.split(' ')).current_dir(directory).env_clear();
    command
}

/// Checks the exit code, and that standard output or standard error contains a text.
#[track_caller]
fn expect(directory: &Path, line: &str, code: i32, part: &str) {
    let output = command(directory, line).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(part), "{line}: {text}");
}

#[test]
fn tools_take_their_configuration_in_every_form() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    Server::prepare(directory, LOOPBACK_ONLY).unwrap();

    for (line, code, part) in [
        ("initialize --config zoo.cfg --force --myid 1", 0, ""),
        ("initialize --configfile=zoo.cfg --force --myid 1", 0, ""),
        ("locate zoo.cfg", 0, "dataDir="),
        ("locate --config zoo.cfg", 0, "dataDir="),
        ("locate --config zoo.cfg zoo.cfg", 2, "cannot be used with"),
        ("locate", 2, "--config"),
        ("preflight --config=zoo.cfg --offline", 0, "zoo.cfg can be read"),
        ("preflight --members zoo.cfg", 0, "zoo.cfg can be read"),
        ("preflight --members --offline zoo.cfg", 2, "cannot be used with"),
        ("preflight zoo.cfg --config zoo.cfg", 2, "cannot be used with"),
        ("--preflight --config zoo.cfg", 0, "zoo.cfg can be read"),
        ("server --config", 2, "--config needs a file"),
        ("--config=", 2, "--config needs a file"),
        ("--config missing.cfg", 2, "missing.cfg"),
        ("--config missing.cfg other.cfg", 2, "cannot be used with"),
        ("--config missing.cfg --config other.cfg", 2, "more than once"),
    ] {
        expect(directory, line, code, part);
    }
}

#[test]
fn server_starts_with_config_and_with_a_file_named_start() {
    for line in ["--config zoo.cfg", "server --config=zoo.cfg", "start"] {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let mut server = Server::prepare(directory, LOOPBACK_ONLY).unwrap();
        fs::copy(server.config_path(), directory.join("start")).unwrap();

        server.spawn(&mut command(directory, line)).unwrap();
        wait_until(line, || {
            server.process().unwrap().check_running().unwrap();
            serves(server.address)
        });

        // `preflight` finds the process by its command line.
        if cfg!(all(target_os = "linux", not(feature = "portable"))) {
            let process = format!("(process {})", server.pid().unwrap());
            expect(directory, "preflight --config zoo.cfg", 0, &process);
        }
    }
}

#[test]
fn commands_of_zkserver_say_how_to_start_and_stop_a_server() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("start")).unwrap();

    for (line, part) in [
        ("start", "oxkeeper server --config zoo.cfg"),
        ("start --config zoo.cfg", "zkServer.sh start"),
        ("--config zoo.cfg start", "zkServer.sh start"),
        ("server start", "zkServer.sh start"),
        ("start-foreground zoo.cfg", "zkServer.sh start"),
        ("stop", "zkServer.sh stop"),
        ("restart", "zkServer.sh restart"),
    ] {
        expect(directory.path(), line, 2, part);
    }
}

#[test]
fn status_4lw_and_bench_accept_the_server_option() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let settings = format!("{LOOPBACK_ONLY}\n4lw.commands.whitelist=hash,rqld,ydld");
    let server = Server::start(crate::binary(), directory, &settings).unwrap();

    for (line, code, part) in [
        ("status -server HOST", 0, "HOST  standalone"),
        ("status --server=HOST/chroot --json", 0, "\"server\":\"HOST\""),
        ("status -server HOST 127.0.0.1:x", 2, "Invalid address 127.0.0.1:x"),
        ("status -server", 2, "a value is required"),
        ("-server HOST status", 2, "status -server HOST"),
        ("4lw -server HOST srvr", 0, "Mode: standalone"),
        ("4lw srvr -server=HOST", 0, "Mode: standalone"),
        ("4lw srvr HOST -server HOST", 2, "cannot be used with"),
        ("4lw srvr -server HOST,HOST", 2, "one server"),
        ("4lw hash -server HOST", 0, "no digest yet"),
        ("4lw rqld -server HOST", 1, "Failed to send"),
        ("4lw ydld -server HOST", 1, "Failed to send"),
        ("bench -server HOST/missing", 1, "NoNode"),
        ("bench -server HOST HOST", 2, "cannot be used with"),
    ] {
        let [line, part] = [line, part].map(|it| it.replace("HOST", &server.address.to_string()));
        expect(directory, &line, code, &part);
    }
}

/// Otherwise a package upgrade advises the restart of a server that has the only good copy.
#[test]
fn the_upgrade_script_recognises_the_report_of_a_corrupt_log() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let server = Server::start(crate::binary(), directory, LOOPBACK_ONLY).unwrap();
    expect(directory, &format!("cli -server {} create /a", server.address), 0, "Created");
    let log = server.data_directory().join("version-2/log.1");
    fs::File::options().write(true).open(log).unwrap().write_all_at(b"broken", 90).unwrap();

    let script = oxkeeper_testkit::manual::read("packaging/systemd/after-upgrade");
    let pattern = script.lines().find_map(|line| line.strip_prefix("CORRUPT_LOG=")).unwrap();
    for part in [&format!("\nPROBLEM  {}", pattern.trim_matches('\'')), " Ensemble member:"] {
        expect(directory, "preflight --offline zoo.cfg", 1, part);
    }
}

#[test]
fn digest_names_the_stream_that_it_cannot_read() {
    let directory = tempfile::tempdir().unwrap();
    let input = directory.path().join("input");
    fs::write(&input, b"user:\xff\n").unwrap();

    let mut digest = command(directory.path(), "digest");
    let output = digest.stdin(fs::File::open(input).unwrap()).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stderr.starts_with(b"standard input: "), "{output:?}");
}

#[test]
fn cleanup_fails_if_it_cannot_delete_an_old_file() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let mut server = Server::prepare(directory, LOOPBACK_ONLY).unwrap();
    server.spawn(&mut command(directory, "zoo.cfg")).unwrap();
    wait_until("the server", || serves(server.address));
    server.kill();

    let files = server.data_directory().join("version-2");
    fs::rename(files.join("snapshot.0"), files.join("snapshot.a")).unwrap();
    fs::write(files.join("log.2"), "").unwrap();
    fs::write(files.join("log.3"), "").unwrap();

    let cleanup = |mode| {
        fs::set_permissions(&files, fs::Permissions::from_mode(mode)).unwrap();
        let mut command = Command::new(crate::binary());
        if fs::metadata(&files).unwrap().uid() == 0 {
            // Otherwise root ignores the mode.
            command = Command::new("setpriv");
            command.args([
                "--bounding-set=-dac_override",
                "--inh-caps=-dac_override",
                crate::binary(),
            ]);
        }
        command.args(["cleanup", "--config", "zoo.cfg"]).current_dir(directory).output().unwrap()
    };
    let [refused, deleted, repeated] = [0o555, 0o755, 0o755].map(cleanup);

    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("Cannot delete 1 of the old files"));
    assert!(deleted.status.success() && !files.join("log.2").exists(), "{deleted:?}");
    assert!(repeated.status.success() && repeated.stderr.is_empty(), "{repeated:?}");
}

#[test]
fn preflight_as_root_uses_the_groups_of_the_running_server() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    if fs::metadata(directory).unwrap().uid() != 0 {
        return;
    }

    // The server can read its configuration only through a group that `/etc/group` lacks.
    let mut server = Server::prepare(directory, LOOPBACK_ONLY).unwrap();
    assert!(Command::new("chown").args(["-R", "65534"]).arg(directory).status().unwrap().success());
    let config = directory.join("zoo.cfg");
    std::os::unix::fs::chown(&config, Some(0), Some(4242)).unwrap();
    fs::set_permissions(&config, fs::Permissions::from_mode(0o640)).unwrap();

    let mut start = Command::new("setpriv");
    start.args(["--reuid=65534", "--regid=65534", "--groups=4242", crate::binary(), "zoo.cfg"]);
    server.spawn(start.current_dir(directory)).unwrap();
    wait_until("the server", || serves(server.address));

    let output = command(directory, "preflight --offline ./zoo.cfg").output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && report.contains("tested as uid 65534"), "{report}");
}

#[test]
fn the_entrypoint_ignores_only_unrelated_variables_that_are_not_utf_8() {
    use std::os::unix::ffi::OsStrExt as _;
    use std::os::unix::process::CommandExt as _;

    for (name, code) in [("OWNER", 0), ("ZOO_CFG_ssl_keyStore_password", 2), ("JVMFLAGS", 2)] {
        let directory = tempfile::tempdir().unwrap();
        let mut command = std::process::Command::new(crate::binary());
        command.arg0("docker-entrypoint.sh").arg("true");
        command.env("ZOOCFGDIR", directory.path()).env("ZOO_DATA_DIR", directory.path());
        let output = command.env(name, std::ffi::OsStr::from_bytes(b"Ren\xe9")).output().unwrap();

        assert_eq!(output.status.code(), Some(code), "{name}: {output:?}");
        assert_eq!(directory.path().join("zoo.cfg").exists(), code == 0, "{name}");
    }
}
