//! `find` and `du`, on ZooKeeper and on Oxkeeper, and while the tree or the connection changes.

use super::Cli;
use super::gate::Gate;
use super::terminal::Terminal;
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Acl, acl, op, request};
use oxkeeper_compat_tests::servers::subject::{Server, Subject};
use std::fmt::Display;
use std::process::Stdio;
use std::thread;

const EPHEMERAL: i32 = 1;

/// The result of a command.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    code: Option<i32>,
    out: String,
    err: String,
}

fn run(servers: impl Display, line: &str) -> Outcome {
    let mut command = Cli::Oxkeeper.command();
    command.args(["-server", &servers.to_string()]).args(line.split(' ')).stdin(Stdio::null());
    let output = command.output().expect("run oxkeeper cli");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    Outcome { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
}

fn success(out: &str) -> Outcome {
    Outcome { code: Some(0), out: out.to_owned(), err: String::new() }
}

/// Returns the outcome of a command that cannot read one znode.
fn denied(out: &str, path: &str) -> Outcome {
    let err = format!(
        "Insufficient permission : {path}\nThe output is incomplete: 1 znode could not be read.\n"
    );
    Outcome { code: Some(1), out: out.to_owned(), err }
}

/// Returns an ACL with every permission but READ.
fn unreadable() -> [Acl; 1] {
    [acl(30, "world", "anyone")]
}

/// Starts a server with a small tree. The client owns the ephemeral znode.
fn start(subject: Subject) -> (Server, Client) {
    let server = super::server(subject);
    let mut client = Client::connect(server.address());
    client.call_all_ok(&[
        request::create("/app", ""),
        request::create("/app/config", "host=db1"),
        request::create("/app/locks", ""),
        request::create_flags("/app/locks/lock-1", EPHEMERAL),
        request::create("/app/blob", ""),
        request::set_data("/app/blob", Some(&[&[0xff; 2045][..], b"db1"].concat()), -1),
    ]);
    (server, client)
}

fn search_and_count(_case: &str, subject: Subject) {
    let (server, mut client) = start(subject);
    let address = server.address();
    let by_owner = format!("find / -owner {:#x}", client.session.id);
    for (line, out) in [
        ("find /app", "/app\n/app/blob\n/app/config\n/app/locks\n/app/locks/lock-1\n"),
        ("find -name lock*", "/app/locks\n/app/locks/lock-1\n"),
        ("find /app -value db1", "/app/blob\n/app/config\n"),
        ("find /app -maxdepth 1 ! -value db1", "/app\n/app/locks\n"),
        ("find /app -size +1k -mmin -60", "/app/blob\n"),
        ("find /app -mtime +0", ""),
        ("find / -ephemeral", "/app/locks/lock-1\n"),
        (&by_owner, "/app/locks/lock-1\n"),
        ("find /app/locks /app -mindepth 1 -maxdepth 1 -name *1", "/app/locks/lock-1\n"),
        (
            "du -d 1 /app",
            "2057\t5\t/app\n2048\t1\t/app/blob\n8\t1\t/app/config\n1\t2\t/app/locks\n",
        ),
        ("du -sh /app/locks /app/blob", "2.0K\t1\t/app/blob\n1\t2\t/app/locks\n"),
        ("du -s --paths /app/blob", "2057\t1\t/app/blob\n"),
        ("du -s --inodes /app/blob /app/locks", "1\t2\t/app/locks\n2048\t1\t/app/blob\n"),
        ("du -s /app --json", "{\"bytes\":2057,\"path\":\"/app\",\"znodes\":5}\n"),
    ] {
        assert_eq!(run(address, line), success(out), "{line}");
    }

    let chroot = format!("{address}/app/locks");
    assert_eq!(run(&chroot, "find"), success("/\n/lock-1\n"));
    assert_eq!(run(&chroot, "du"), success("1\t2\t/\n1\t1\t/lock-1\n"));

    client.call_ok(&request::set_acl("/app/locks", &unreadable(), -1));
    for (line, out) in [
        ("find /app", "/app\n/app/blob\n/app/config\n/app/locks\n"),
        ("find /app -value host", "/app/config\n"),
        ("du -s /app", "2056\t4\t/app\n"),
    ] {
        assert_eq!(run(address, line), denied(out, "/app/locks"), "{line}");
    }
    assert_eq!(run(address, "find /app -maxdepth 1 -name l*"), success("/app/locks\n"));

    client.call_ok(&request::set_acl("/app/config", &unreadable(), -1));
    let line = "find /app/config /app/blob -value db1";
    assert_eq!(run(address, line), denied("/app/blob\n", "/app/config"));
}

cases!(
    find_and_du_select_count_and_report_unreadable_znodes,
    search_and_count,
    [
        oxkeeper(Subject::Oxkeeper),
        java39(Subject::Java39),
        #[ignore = "part of the release check"]
        java38(Subject::Java38),
    ]
);

#[test]
fn wide_and_deep_trees_are_walked_in_order_with_one_request_per_leaf() {
    // The tree takes many rounds, which end at different points of each child list.
    let mut paths = vec!["/t".to_owned()];
    for parent in 0..70 {
        paths.push(format!("/t/{parent:02}"));
        let leaves = if parent == 3 { 600 } else { parent % 7 + 1 };
        paths.extend((0..leaves).map(|leaf| format!("/t/{parent:02}/{leaf:03}")));
        if parent == 1 {
            paths.extend((1..=10).map(|depth| format!("/t/01{}", "/x".repeat(depth))));
        }
    }
    let parents = 1 + 70 + 9;

    let server = super::server(Subject::Oxkeeper);
    let creates: Vec<_> = paths.iter().map(|path| request::create(path, "12")).collect();
    Client::connect(server.address()).call_all_ok(&creates);

    let gate = Gate::start(server.address());
    assert_eq!(run(gate.address, "find /t -size 2"), success(&(paths.join("\n") + "\n")));
    let total = format!("{}\t{}\t/t\n", 2 * paths.len(), paths.len());
    assert_eq!(run(gate.address, "du -s /t"), success(&total));
    let counts = [op::EXISTS, op::CHILDREN, op::DATA].map(|opcode| gate.count(opcode));
    assert_eq!(counts, [2 * paths.len(), 2 * parents, 0]);

    assert_eq!(run(gate.address, "find /t -value 1 -name 599"), success("/t/03/599\n"));
    assert_eq!(gate.count(op::DATA), 1);
}

/// Runs a command, and calls `meanwhile` when `passing` requests with the opcode have passed.
fn run_held(
    line: &str,
    passing: usize,
    opcode: i32,
    meanwhile: impl FnOnce(&mut Client, &Gate),
) -> Outcome {
    let (server, mut client) = start(Subject::Oxkeeper);
    let gate = Gate::start(server.address());
    gate.hold_after(passing, opcode);
    thread::scope(|scope| {
        let command = scope.spawn(|| run(gate.address, line));
        gate.wait_until_holding();
        meanwhile(&mut client, &gate);
        gate.release();
        command.join().expect("the command's thread")
    })
}

#[test]
fn znodes_that_vanish_are_skipped() {
    let delete = |client: &mut Client, _: &Gate| {
        let paths = ["/app/locks/lock-1", "/app/locks", "/app/blob"];
        client.call_all_ok(&paths.map(|path| request::delete(path, -1)));
    };
    for (line, passing, opcode, out) in [
        ("du -s /app", 1, op::EXISTS, "8\t2\t/app\n"),
        ("find /app", 1, op::CHILDREN, "/app\n/app/blob\n/app/config\n"),
        ("find /app -value db1", 0, op::DATA, "/app/config\n"),
    ] {
        assert_eq!(run_held(line, passing, opcode, delete), success(out), "{line}");
    }
}

#[test]
fn a_lost_connection_fails_the_command_and_du_prints_no_totals() {
    for (line, passing, opcode) in [("du /app", 2, op::EXISTS), ("find -value db1", 0, op::DATA)] {
        let outcome = run_held(line, passing, opcode, |_, gate| gate.disconnect());
        assert_eq!((outcome.code, outcome.out.as_str()), (Some(1), ""), "{line}");
        assert!(outcome.err.contains("ConnectionLoss"), "{outcome:?}");
    }
}

#[test]
fn terminal_shows_progress_and_ctrl_c_stops_the_walk() {
    const REPORT: &str = "Interrupted by a signal. The output is incomplete.";
    let (server, mut client) = start(Subject::Oxkeeper);
    client.call_ok(&request::create("/app/\u{202e}", ""));

    let gate = Gate::start(server.address());
    let mut terminal = Terminal::start(gate.address, "");
    terminal.expect_prompt();
    gate.hold_after(1, op::CHILDREN);
    terminal.enter("find /app");
    // Matches appear while the walk still runs.
    terminal.expect("/app/config");
    terminal.expect("Searching: 3 znodes");
    terminal.interrupt(REPORT);
    gate.release();

    for line in ["find /app", "du /app"] {
        let shown = terminal.run(line);
        assert!(shown.contains("/app/\\u202e"), "{shown}");
        assert_eq!(shown.contains("BYTES     ZNODES  PATH"), line == "du /app", "{shown}");
    }

    gate.hold_after(0, op::EXISTS);
    let mut single = Terminal::start(gate.address, "du");
    single.expect("Counting: 0 znodes");
    single.send("\x03");
    assert!(!single.expect(REPORT).contains("/app"));
    assert_eq!(single.exit_code(), Some(130));
}
