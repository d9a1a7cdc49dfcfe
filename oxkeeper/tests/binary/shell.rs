//! The shell's help, its options for scripts, and `status --json`.

use oxkeeper_testkit::launcher::{LOOPBACK_ONLY, Server};
use oxkeeper_testkit::ports::free_port;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;
use tempfile::TempDir;

pub(crate) struct Fixture {
    pub server: Server,
    pub directory: TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let server = Server::start(crate::binary(), directory.path(), LOOPBACK_ONLY).unwrap();
        let fixture = Self { server, directory };
        fixture.write("stdin", b"");
        fixture
    }

    pub(crate) fn write(&self, name: &str, bytes: &[u8]) {
        fs::write(self.directory.path().join(name), bytes).unwrap();
    }

    /// Checks the exit code, and returns standard output followed by standard error.
    pub(crate) fn run(&self, line: &str, code: i32) -> String {
        let input = File::open(self.directory.path().join("stdin")).unwrap();
        let mut command = Command::new(crate::binary());
        command.args(line.split_whitespace()).current_dir(&self.directory).stdin(input);
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        text
    }

    pub(crate) fn cli(&self, line: &str, code: i32) -> String {
        self.run(&format!("cli -server {} {line}", self.server.address), code)
    }

    pub(crate) fn expect(&self, cases: &[(&str, i32, &str)]) {
        for (line, code, part) in cases {
            let text = self.cli(line, *code);
            assert!(text.contains(part), "{line}: {text}");
        }
    }
}

#[test]
fn every_command_prints_its_help_instead_of_running() {
    let mut fixture = Fixture::new();
    let commands = oxkeeper_cli::shell::manual::commands();
    let script: String =
        commands.iter().map(|it| format!("{0} --help\nhelp {0}\n", it.name)).collect();
    fixture.write("stdin", script.as_bytes());
    let expected: String = commands.iter().map(|it| (it.help() + "\n").repeat(2)).collect();
    assert_eq!(fixture.cli("--json", 0), expected);
    fixture.expect(&[("import -z", 1, "Unrecognized option: -z. See `help import`.")]);
    fixture.server.kill();
    for line in ["import --help", "help import", "--help import"] {
        assert!(fixture.cli(line, 0).starts_with("Import an exported subtree.\n"), "{line}");
    }
}

#[test]
fn overview_describes_every_command() {
    let fixture = Fixture::new();
    let overview = fixture.run("cli --help", 0);
    for command in oxkeeper_cli::shell::manual::commands() {
        let start = format!("\t{} ", command.name);
        let line = overview.lines().find(|line| line.starts_with(&start)).expect(&start);
        assert!(line.ends_with(&command.about), "{line}");
    }

    assert_eq!(fixture.run("cli -h", 0), overview);
    fixture.expect(&[("-h ls /", 0, "[zookeeper]"), ("help", 0, "\tstat [-w] path\n")]);
}

#[test]
fn whoami_fails_without_a_connection() {
    let mut fixture = Fixture::new();
    fixture.expect(&[("whoami", 0, "ip: 127.0.0.1")]);

    fixture.server.kill();
    fixture.expect(&[("-timeout 1000 whoami", 1, "ConnectionLoss")]);
}

#[test]
fn dry_run_before_a_class_name_is_rejected() {
    let fixture = Fixture::new();
    let create = format!("ZooKeeperMain -server {} create /a", fixture.server.address);
    for tool in [create.as_str(), "server.PurgeTxnLog . -n 3"] {
        let text = fixture.run(&format!("--dry-run org.apache.zookeeper.{tool}"), 2);
        assert!(text.contains("--dry-run is not supported before the class name"), "{text}");
    }

    fixture.run(&format!("-server -Xmx1g -cp file org.apache.zookeeper.{create}"), 0);
}

#[test]
fn json_flag_may_follow_the_command_and_applies_to_one_line() {
    let fixture = Fixture::new();
    fixture.cli("create /a -- --help", 0);
    let expected = "{\"data\":\"--help\",\"path\":\"/a\"}\n";
    for line in ["--json get /a", "get --json /a", "get /a --json"] {
        assert_eq!(fixture.cli(line, 0), expected);
    }
    fixture.write("stdin", b"sync /\nget /a --json\nset /a -- --json\nget /a\n");
    fixture.expect(&[("", 0, &format!("{expected}--json\n"))]);
}

#[test]
fn auth_file_authenticates_every_session() {
    let fixture = Fixture::new();
    fixture.write("good", "\u{feff}alice:se:cret\r\n".as_bytes());
    fixture.write("bad", b"alice:secret\nbob:secret\n");
    fixture.write("stdin", b"connect\nget /a\n");
    fixture.expect(&[
        ("--auth-file good create /a private auth::cdrwa", 0, "Created /a"),
        ("get /a", 1, "Insufficient permission"),
        ("--auth-file good", 0, "private"),
        ("--auth-file bad get /a", 2, "expected one line USER:PASSWORD"),
        ("--auth-file /dev/zero get /a", 2, "expected one line USER:PASSWORD"),
        ("--auth-file none get /a", 2, "Cannot read none"),
        ("--auth-file", 2, "needs a file"),
    ]);
    assert_eq!(fixture.cli("--auth-file=good get --value /a", 0), "private");
}

#[test]
fn create_adds_only_the_missing_parents() {
    Fixture::new().expect(&[
        ("create /a/b", 1, "Node does not exist: /a/b"),
        ("create -p /a/b/c data world:anyone:r", 0, "Created /a/b/c"),
        ("get /a/b --json", 0, "\"data\":null"),
        ("create -p /a/b/c", 1, "Node already exists: /a/b/c"),
        ("create -p /a/b/c/d/e", 1, "Insufficient permission : /a/b/c/d\n"),
        ("setAcl /a world:anyone:r", 0, ""),
        ("create -pes /a/b/x/y/", 0, "Created /a/b/x/y/0000000000"),
        ("create -p /z//y", 1, "empty node name"),
        ("ls /", 0, "[a, zookeeper]"),
    ]);
}

#[test]
fn parents_of_a_znode_with_an_acl_inherit_the_nearest_acl_or_get_the_given_one() {
    let fixture = Fixture::new();
    fixture.write("ops", b"ops:secret");
    let acl_of = |path: &str| {
        let text = fixture.cli(&format!("--auth-file ops --json getAcl {path}"), 0);
        text.parse::<Value>().unwrap()["acl"].clone()
    };

    for (top, acl, options, model) in [
        ("/private", "auth::cdrwa", "--auth-file ops", "/private"),
        ("/masked", "auth::cdrwa,world:anyone:cr", "", "/masked/a/b/c"),
        ("/unreadable", "auth::cdrwa,world:anyone:c", "", "/unreadable/a/b/c"),
    ] {
        fixture.cli(&format!("--auth-file ops create {top} data {acl}"), 0);
        fixture.cli(&format!("{options} create -p {top}/a/b/c data ip:127.0.0.1:cr"), 0);
        for parent in ["a", "a/b"] {
            assert_eq!(acl_of(&format!("{top}/{parent}")), acl_of(model), "{top}");
        }
        assert_ne!(acl_of(&format!("{top}/a")), acl_of("/"));
    }

    fixture.cli("--auth-file ops create -p /private/open/a", 0);
    assert_eq!(acl_of("/private/open"), acl_of("/"));
}

#[test]
fn extension_options_before_the_command_are_rejected() {
    let fixture = Fixture::new();
    fixture.write("stdin", b"import a.json /b\n");
    fixture.expect(&[
        ("create /a", 0, "Created"),
        ("export /a a.json", 0, "Exported"),
        ("--dry-run import a.json /b", 2, "--dry-run must follow its command"),
        ("--dry-run", 2, "must follow"),
        ("-dry-run=true import a.json /b", 2, "must follow"),
        ("--dry-run deleteall /a", 2, "must follow"),
        ("--keep-acls import a.json /b", 2, "must follow"),
        ("-fn import a.json /b", 2, "must follow"),
        ("-p create /b", 2, "must follow"),
        ("--unknown -z tree /a", 0, "/a"),
        ("--unknown -s -p ls /", 0, "[a, zookeeper]"),
    ]);
}

#[test]
fn export_is_closed_to_other_users_unless_it_replaces_an_open_file() {
    let fixture = Fixture::new();
    let path = |name: &str| fixture.directory.path().join(name);
    let mode = || fs::metadata(path("a.json")).unwrap().permissions().mode() & 0o777;
    fixture.write("other", b"kept");
    symlink("other", path("a.json.unfinished")).unwrap();

    fixture.cli("export / a.json", 0);
    assert_eq!(mode() & 0o007, 0);
    assert_eq!(fs::read(path("other")).unwrap(), b"kept");

    for earlier in [0o600, 0o644] {
        fs::set_permissions(path("a.json"), fs::Permissions::from_mode(earlier)).unwrap();
        fixture.cli("export / a.json", 0);
        assert_eq!(mode(), earlier);
    }
    fixture.cli("export / /dev/null", 0);
}

#[test]
fn rmr_and_ls2_work_as_in_zookeeper_3_5() {
    let fixture = Fixture::new();
    fixture.write("stdin", b"ls2 /a true\nrmr /a\nls /\n");
    fixture.expect(&[
        ("create -p /a/b/c", 0, "Created"),
        ("ls2 /a", 0, "[b]\ncZxid = "),
        ("setAcl /a/b world:anyone:ra", 0, ""),
        ("rmr /a", 1, "Insufficient permission : /a/b/c"),
        ("setAcl /a/b world:anyone:rd", 0, ""),
        ("", 0, "type:NodeChildrenChanged path:/a"),
        ("rmr /a", 1, "Node does not exist: /a"),
    ]);
}

#[test]
fn get_pretty_decodes_data_and_escapes_control_characters() {
    let fixture = Fixture::new();
    fixture.cli("create /a", 0);
    assert_eq!(fixture.cli("get --pretty /a", 0), "null\n");
    let view = |data: &[u8]| {
        fixture.write("stdin", data);
        fixture.cli("set /a --file -", 0);
        fixture.cli("get --pretty /a", 0)
    };
    assert!(!view("a\x1b[2J\u{9b}".as_bytes()).contains(['\x1b', '\u{9b}']));
    assert_eq!(view(b"{\"id\":18446744073709551617}"), "{\n  \"id\": 18446744073709551617\n}\n");
    assert_eq!(view(b"\n\x04yarn\x12\x03rm1"), "1: \"yarn\"\n2: \"rm1\"\n");
    fixture.expect(&[
        ("get --pretty /a --json", 0, "\"format\":\"protobuf\""),
        ("get --pretty -x /a", 1, "cannot be combined"),
    ]);
}

#[test]
fn find_and_du_fail_on_bad_arguments_missing_paths_and_closed_sessions() {
    let fixture = Fixture::new();
    fixture.write("stdin", b"sync /\nclose\nfind /\n");
    fixture.expect(&[
        ("create /a -- --json", 0, ""),
        ("find -value --json", 0, "/a\n"),
        ("find /a --json", 0, "\"dataLength\":6,\"ephemeralOwner\":\"0x0\""),
        ("find /none /a", 1, "/a\nNode does not exist: /none\n"),
        ("du /none --json", 1, "\"error\":\"NoNode\""),
        ("du -h --max-depth=0 /a", 0, "6\t1\t/a\n"),
        ("du -s /a/", 0, "6\t1\t/a\n"),
        ("du /a a", 1, "Path must start with / character"),
        ("du -d x", 1, "Invalid value for -d: `x`"),
        ("du -s -d 1", 1, "cannot be combined"),
        ("find / -size big", 1, "Invalid value for -size: `big`"),
        ("", 1, "Not connected"),
    ]);
}

#[test]
fn tree_shows_an_unreadable_znode_without_its_children() {
    Fixture::new().expect(&[
        ("create -p /a/b/c", 0, ""),
        ("create -p /a/d/e", 0, ""),
        ("setAcl /a/b world:anyone:c", 0, ""),
        ("tree /a", 0, "/a\n├── b\n└── d\n    └── e\n4 znodes\n"),
        ("tree -s /a", 1, "Insufficient permission : /a/b"),
        ("tree /a/b", 1, "Insufficient permission : /a/b"),
    ]);
}

#[test]
fn status_prints_json_for_serving_and_unreachable_servers() {
    let fixture = Fixture::new();
    let status = |line: String, code| fixture.run(&line, code).parse::<Value>().unwrap();
    let address = fixture.server.address;
    assert_eq!(status(format!("--json status --cluster {address}"), 0)["ok"], true);
    let report = status(format!("status {address},127.0.0.1:{} --json", free_port().unwrap()), 1);
    for (pointer, expected) in [
        ("/ok", json!(false)),
        ("/split_brain", json!([])),
        ("/servers/0/mode", json!("standalone")),
        ("/servers/0/nodes", json!(5)),
        ("/servers/0/health/serving", json!("all")),
        ("/servers/1/state", json!("down")),
        ("/servers/1/zxid", Value::Null),
    ] {
        assert_eq!(report.pointer(pointer), Some(&expected), "{pointer}: {report}");
    }
}

#[test]
fn status_top_and_4lw_accept_the_same_addresses() {
    let fixture = Fixture::new();
    let port = fixture.server.address.port();
    for address in [format!("{port}"), format!(":{port}"), format!("127.0.0.1:{port}")] {
        for line in [
            format!("status {address}"),
            format!("4lw srvr {address}"),
            format!("cli -server {address} top -a {}", free_port().unwrap()),
        ] {
            let text = fixture.run(&line, 0);
            assert!(text.contains("standalone"), "{line}: {text}");
        }
    }
}
