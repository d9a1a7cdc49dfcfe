//! Ctrl-C on a terminal, and SIGINT in scripts.

use super::gate::Gate;
use super::terminal::Terminal;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::servers::subject::{Server, Subject, oxkeeper_binary};
use oxkeeper_testkit::ChildGuard;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

const DELETE: i32 = 2;
const SET_ACL: i32 = 7;
const GET_CHILDREN: i32 = 8;
const GET_CHILDREN_2: i32 = 12;
const MULTI: i32 = 14;

const UNCHANGED: &str = "Interrupted by a signal. Nothing was changed.";
const HOW_TO_LEAVE: &str = "type quit or press Ctrl-D";

/// Starts a server with 99 children of `/app`, and a megabyte in `/large`.
fn start() -> (Server, Gate) {
    let server = super::server(Subject::Oxkeeper);
    let mut requests =
        vec![request::create("/app", ""), request::create("/large", &"x".repeat(1_000_000))];
    requests.extend((0..99).map(|index| request::create(&format!("/app/{index:02}"), "")));
    Client::connect(server.address()).call_all_ok(&requests);
    let gate = Gate::start(server.address());
    (server, gate)
}

/// Opens a shell whose session owns `/mine`.
fn open_shell(gate: &Gate) -> Terminal {
    let mut terminal = Terminal::start(gate.address, "");
    terminal.expect_prompt();
    terminal.run("create -e /mine");
    terminal
}

fn assert_session_is_kept(terminal: &mut Terminal) {
    let shown = terminal.run("getEphemerals");
    assert!(shown.contains("[/mine]"), "{shown}");
}

/// Interrupts a command at a frozen server, once it has sent `queued` requests after the held one.
/// Returns the report and the remaining children.
fn interrupt_at(line: &str, passing: usize, opcode: i32, queued: usize) -> (String, usize) {
    let (server, gate) = start();
    let mut terminal = open_shell(&gate);
    gate.hold_after(passing, opcode);
    terminal.enter(line);
    gate.wait_until_holding();
    gate.wait_until_queued(queued);
    let report = terminal.interrupt("Interrupted");
    gate.release();
    assert_session_is_kept(&mut terminal);
    (report, Client::connect(server.address()).get_children("/app").len())
}

#[test]
fn commands_stop_and_report_their_writes_while_the_server_is_frozen() {
    let cases = [
        ("deleteall /app", 0, GET_CHILDREN, 0, UNCHANGED, 99),
        ("rmr /app", 5, DELETE, 0, "5 were deleted, 1 have an unknown result, and 94 were not", 93),
        (
            "setAcl -R /app world:anyone:r",
            2,
            SET_ACL,
            97,
            "the ACL of 2 znodes, skipped 0, failed on 0; 98 have an unknown result",
            99,
        ),
        ("find /app -empty -delete", 0, GET_CHILDREN, 0, UNCHANGED, 99),
        (
            "find /app -empty -delete",
            5,
            DELETE,
            93,
            "Deleted 5 znodes, skipped 0, failed on 0; 94 have an unknown result",
            0,
        ),
    ];
    // Each case waits a second for its replies.
    std::thread::scope(|scope| {
        for (line, passing, opcode, queued, expected, children) in cases {
            scope.spawn(move || {
                let (report, left) = interrupt_at(line, passing, opcode, queued);
                assert!(report.contains(expected) && left == children, "{left}: {report}");
            });
        }
        let (report, left) = interrupt_at("deleteall /app -b 2", 12, MULTI, 0);
        let numbers: Vec<usize> = report.split(' ').filter_map(|word| word.parse().ok()).collect();
        assert!(
            matches!(numbers[..], [100, ..=24, 2..=20, kept] if kept == left + 1),
            "{left}: {report}"
        );
    });
}

#[test]
fn pasted_lines_run_one_by_one_until_ctrl_c() {
    let (_server, gate) = start();
    let mut terminal = open_shell(&gate);
    let lines = "set /app pasted\rwatch /app\rdelete /mine";
    for (paste, version) in [(format!("{lines}\r"), 1), (format!("\x1b[200~{lines}\x1b[201~\r"), 2)]
    {
        terminal.send(&paste);
        terminal.expect("Watching");
        terminal.interrupt(UNCHANGED);
        assert_session_is_kept(&mut terminal);
        assert!(terminal.run("stat /app").contains(&format!("dataVersion = {version}")));
    }
}

#[test]
fn stopping_watch_keeps_an_earlier_persistent_watch() {
    let (_server, gate) = start();
    let mut terminal = open_shell(&gate);
    terminal.run("addWatch /app");
    terminal.enter("watch /app");
    terminal.expect("Watching");
    terminal.interrupt(UNCHANGED);
    assert!(!terminal.run("who /app").contains("No watches"));
}

#[test]
fn requests_that_wait_for_a_connection_are_never_sent() {
    let (_server, gate) = start();
    gate.disconnect();
    let mut terminal = Terminal::start(gate.address, "");
    terminal.expect_prompt();
    for _connection in ["first", "later"] {
        terminal.enter("delete /app/00");
        terminal.interrupt(UNCHANGED);
        gate.release();
        assert!(terminal.run("stat /app/00").contains("cZxid"));
        gate.disconnect();
        terminal.expect("Disconnected");
    }
}

#[test]
fn ctrl_c_stops_editing_input_output_and_watching() {
    let (_server, gate) = start();
    let mut terminal = open_shell(&gate);
    terminal.send("delete /mine");
    terminal.interrupt(HOW_TO_LEAVE);
    for line in ["set /app --file -", "import - /copy"] {
        terminal.enter(line);
        terminal.interrupt(UNCHANGED);
    }

    terminal.enter("get -x /large");
    terminal.expect("xxxx");
    assert!(!terminal.interrupt(UNCHANGED).contains("000f4230"), "the last row is printed");

    terminal.enter("watch /app");
    terminal.expect("Watching");
    terminal.interrupt(UNCHANGED);
    assert!(!terminal.run("set /app new").contains("WATCHER"));
    assert!(terminal.run("who /app").contains("No watches"));

    gate.hold_after(0, GET_CHILDREN_2);
    terminal.send("ls /app/\t");
    gate.wait_until_holding();
    terminal.interrupt(HOW_TO_LEAVE);
    gate.release();
    assert_session_is_kept(&mut terminal);
}

#[test]
fn single_commands_exit_while_the_server_is_frozen() {
    let server = super::server(Subject::Oxkeeper);
    server.pause();
    for (arguments, shown, code) in [
        ("ls /", "Connecting", 130),
        ("-waitforconnection", "Connecting", 130),
        ("top", "\x1b[?1049h", 0),
    ] {
        let mut terminal = Terminal::start(server.address(), arguments);
        terminal.expect(shown);
        terminal.send("\x03");
        assert_eq!(terminal.exit_code(), Some(code), "{arguments}");
    }
    server.resume();
}

#[test]
fn piped_script_dies_of_the_signal_without_running_the_rest() {
    let (server, _) = start();
    for script in ["", "watch /app\nset /app rest\n", "set /app --file -\nincomplete"] {
        let mut command = Command::new("env");
        command.arg("--default-signal").arg(oxkeeper_binary());
        command.args(["cli", "--json", "-server", &server.address().to_string()]);
        let mut child = ChildGuard::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        write!(child.stdin.as_mut().unwrap(), "sync /\n{script}").unwrap();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        let kill = Command::new("sh").args(["-c", &format!("kill -INT {}", child.id())]).status();
        assert!(kill.unwrap().success());
        assert_eq!(child.wait_for_exit().signal(), Some(2), "{script}");
        assert_eq!(Client::connect(server.address()).get_data("/app"), b"");
    }
}
