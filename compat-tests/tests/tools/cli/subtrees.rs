//! The commands that audit, change and compare subtrees, on ZooKeeper and on Oxkeeper, and while
//! another client changes the tree.

use super::Cli;
use super::gate::Gate;
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{acl, op, request};
use oxkeeper_compat_tests::servers::subject::{Server, Subject, TemporaryDirectory};
use oxkeeper_compat_tests::servers::tools::run;
use std::net::SocketAddr;
use std::{fs, thread};

const EPHEMERAL: i32 = 1;
const READ: i32 = 1;
const ADMIN: i32 = 16;

/// A server with `/t`, and the empty znodes `/t/a`, `/t/a/x` and `/t/b`.
struct Fixture {
    server: Server,
    directory: TemporaryDirectory,
}

impl Fixture {
    fn start(subject: Subject) -> (Self, Client) {
        let server = super::server(subject);
        let mut client = Client::connect(server.address());
        client.call_all_ok(&["/t", "/t/a", "/t/a/x", "/t/b"].map(|path| request::create(path, "")));
        (Self { server, directory: TemporaryDirectory::new() }, client)
    }

    /// Checks the exit code, and returns standard output followed by standard error.
    fn run_at(&self, address: SocketAddr, line: &str, code: i32) -> String {
        let mut command = Cli::Oxkeeper.command();
        command.args(["-server", &address.to_string()]).args(line.split(' '));
        let outcome = run(command, &self.directory.path, "");
        let printed = outcome.output + &outcome.errors;
        assert_eq!(outcome.code, Some(code), "{line}: {printed}");
        printed
    }

    fn run(&self, line: &str, code: i32) -> String {
        self.run_at(self.server.address(), line, code)
    }

    fn expect(&self, cases: &[(&str, i32, &str)]) {
        for (line, code, part) in cases {
            let printed = self.run(line, *code);
            assert!(printed.contains(part), "{line}: {printed}");
        }
    }

    /// Runs a command, and calls `meanwhile` before its first request with the opcode arrives.
    fn run_held(&self, line: &str, code: i32, opcode: i32, meanwhile: impl FnOnce()) -> String {
        let gate = Gate::start(self.server.address());
        gate.hold_after(0, opcode);
        thread::scope(|scope| {
            let command = scope.spawn(|| self.run_at(gate.address, line, code));
            gate.wait_until_holding();
            meanwhile();
            gate.release();
            command.join().expect("the command's thread")
        })
    }
}

fn deletes_only_matches(_: &str, subject: Subject) {
    let (fixture, mut client) = Fixture::start(subject);
    client.call_ok(&request::create_flags("/t/b/e", EPHEMERAL));
    let before = fixture.run("find /", 0);
    fixture.expect(&[
        ("find /zookeeper/ -empty -delete", 1, "nothing under /zookeeper"),
        ("find / -name quota -delete", 0, "Deleted 0 znodes, skipped 1"),
        ("find /t -name a -delete", 1, "Skipped /t/a: it has children that stay"),
        ("find /t -maxdepth 1 -name a -delete", 1, "Skipped /t/a: it has children"),
        ("find /t -name e ! -owner 1 -delete", 1, "Skipped /t/b/e: it is ephemeral"),
        ("find /t /t/a -path /t/a* -delete --dry-run", 0, "/t/a/x\n/t/a\nWould delete 2"),
    ]);
    assert_eq!(fixture.run("find /", 0), before);

    fixture.expect(&[
        ("find /t -delete -empty ! -ephemeral", 0, "/t/a/x\nDeleted 1 znodes"),
        ("find /t -ephemeral -delete", 0, "/t/b/e\nDeleted 1 znodes"),
    ]);
    assert_eq!(fixture.run("find /t", 0), "/t\n/t/a\n/t/b\n");
}

cases!(
    find_deletes_only_its_matches,
    deletes_only_matches,
    [oxkeeper(Subject::Oxkeeper), java39(Subject::Java39),]
);

fn respects_hidden_acls(_: &str, subject: Subject) {
    let (fixture, mut client) = Fixture::start(subject);
    let user = acl(ADMIN, "digest", "u:HASH");
    client.call_ok(&request::set_acl("/t/a", &[acl(READ, "world", "anyone"), user.clone()], -1));
    client.call_ok(&request::set_acl("/t/b", &[user], -1));

    let found = fixture.run("find /t ! -acl digest:u:OTHER:", 1);
    assert!(found.starts_with("/t\n/t/a/x\n") && found.contains("could not be read"), "{found}");
    fixture.expect(&[
        ("setAcl -R --add ip:127.0.0.1:r /t", 1, "Skipped /t/a: its ACL has a masked"),
        ("setAcl -R --add ip:127.0.0.1:r /t/a/x", 0, "of 0 znodes, skipped 1"),
        ("setAcl --remove world:anyone:a /t", 1, "last entry with ADMIN"),
        ("setAcl --dry-run /t ip:127.0.0.1:a", 0, "Would change the ACL of 1"),
        ("setAcl --add ip:127.0.0.1:w /t world:anyone:r", 1, "Too many arguments"),
        ("setAcl --add ip:127.0.0.1:wx /t", 1, "Unknown perm type"),
        ("getAcl -s /t", 0, "aclVersion = 1"),
    ]);
}

cases!(
    masked_and_unreadable_acls_are_neither_matched_nor_written,
    respects_hidden_acls,
    [oxkeeper(Subject::Oxkeeper), java39(Subject::Java39),]
);

#[test]
fn set_acl_reopens_a_closed_subtree() {
    let (fixture, mut client) = Fixture::start(Subject::Oxkeeper);
    let close = |path| request::set_acl(path, &[acl(ADMIN, "world", "anyone")], -1);
    client.call_all_ok(&["/t", "/t/a", "/t/a/x"].map(close));
    fixture.run("setAcl -R /t world:anyone:ra", 0);
    assert_eq!(fixture.run("find /t -acl world:anyone:r", 0), "/t\n/t/a\n/t/a/x\n/t/b\n");
}

#[test]
fn concurrent_changes_are_not_overwritten_and_vanished_znodes_are_no_error() {
    let (fixture, mut client) = Fixture::start(Subject::Oxkeeper);
    let printed = fixture.run_held("setAcl -R --add ip:::1:r /t", 1, op::SET_ACL, || {
        client.call_ok(&request::set_acl("/t", &[acl(31, "ip", "127.0.0.1")], -1));
    });
    assert!(printed.contains("of 3 znodes, skipped 0, failed on 1"), "{printed}");

    let printed = fixture.run_held("find /t -empty -delete", 1, op::DELETE, || {
        client.call_ok(&request::set_data("/t/b", Some(b"new"), -1));
        client.call_ok(&request::delete("/t/a/x", -1));
    });
    assert!(printed.contains("Deleted 0 znodes, skipped 1, failed on 1"), "{printed}");

    fixture.run_held("deleteall /t -b 1", 0, op::MULTI, || {
        client.call_ok(&request::delete("/t/b", -1));
    });
    assert!(!client.exists("/t"));
}

#[test]
fn import_writes_differences_and_deletes_only_with_a_complete_export() {
    let (fixture, mut client) = Fixture::start(Subject::Oxkeeper);
    let export = fixture.run("export /t -", 0);
    let partial = export.replace("\"complete\":true", "\"complete\":false");
    fs::write(fixture.directory.path.join("whole"), export).expect("a file");
    fs::write(fixture.directory.path.join("partial"), partial).expect("a file");
    client.call_all_ok(&[
        request::create("/t/new", ""),
        request::create("/t/new/child", ""),
        request::create_flags("/t/e", EPHEMERAL),
        request::set_acl("/t/b", &[acl(31, "ip", "127.0.0.1")], -1),
    ]);

    fixture.expect(&[
        ("import -f --dry-run partial /t", 0, "extra    /t/new/child  (not in the file)"),
        ("import -f --delete partial /t", 1, "lacks \"complete\":true"),
        ("import --delete whole /t", 1, "Nothing was imported"),
        ("import -f --delete --dry-run whole /t", 0, "Would delete 2 znodes"),
        ("import -f --delete whole /t", 0, "kept 3 existing ones. Deleted 2 znodes"),
        ("stat /t/b", 0, "dataVersion = 0\naclVersion = 2"),
    ]);
    assert_eq!(fixture.run("find /t", 0), "/t\n/t/a\n/t/a/x\n/t/b\n/t/e\n");

    client.call_ok(&request::create_acl("/t/closed", &[acl(ADMIN, "world", "anyone")]));
    fixture.expect(&[
        ("import --delete whole /t", 1, "/t/closed cannot be listed"),
        ("import --dry-run whole /t", 1, "Not compared: the children of /t/closed"),
    ]);
}

#[test]
fn import_tells_null_from_empty_data() {
    let (fixture, mut client) = Fixture::start(Subject::Oxkeeper);
    client.call_ok(&request::set_data("/t/a", None, -1));
    fixture.run("export /t file", 0);
    client.call_all_ok(&["/u", "/u/a", "/u/b", "/u/b/old"].map(|path| request::create(path, "")));

    fixture.expect(&[
        ("import -f --delete file /u", 0, "Deleted 1 znodes"),
        ("get /u/a", 0, "null"),
        ("setAcl -R --remove ip:10.0.0.1: /u/a", 0, "no ACL has the entry of ip:10.0.0.1"),
    ]);
}

#[test]
fn below_a_chroot_a_znode_named_zookeeper_is_exported() {
    let (fixture, mut client) = Fixture::start(Subject::Oxkeeper);
    client.call_ok(&request::create("/t/zookeeper", ""));

    let mut command = Cli::Oxkeeper.command();
    command.args(["-server", &format!("{}/t", fixture.server.address()), "export", "/"]);
    let export = run(command, &fixture.directory.path, "").output;
    assert!(export.contains(r#""path":"/zookeeper""#), "{export}");
    assert!(export.contains(r#""root":"/t""#), "{export}");

    fs::write(fixture.directory.path.join("file"), export).expect("a file");
    fixture.expect(&[("import -f file /", 1, "would replace the server's own /zookeeper")]);
}

#[test]
fn many_deep_branches_keep_their_order() {
    let (fixture, mut client) = Fixture::start(Subject::Oxkeeper);
    let branch =
        |number| (0..5).map(move |depth| format!("/t/b/{number:03}{}", "/d".repeat(depth)));
    let paths: Vec<String> = (0..700).flat_map(branch).collect();
    client.call_all_ok(&paths.iter().map(|path| request::create(path, "")).collect::<Vec<_>>());
    assert_eq!(fixture.run("find /t/b -mindepth 1", 0), paths.join("\n") + "\n");

    let (tops, rest): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| !path.ends_with('d'));
    assert!(fixture.run("ls -R /t/b", 0).contains(&[tops, rest].concat().join("\n")));
}
