//! What `watch` prints after a reconnect, and if a value changes again before it is read.

use super::gate::Gate;
use super::{Cli, TIMEOUT, lines_of};
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::servers::subject::{Server, Subject};
use oxkeeper_testkit::ChildGuard;
use std::process::Stdio;
use std::sync::mpsc::Receiver;

/// A running `watch` of `/w`, behind a gate.
struct Watcher {
    child: ChildGuard,
    lines: Receiver<String>,
    gate: Gate,
    client: Client,
    server: Server,
}

impl Watcher {
    fn start(options: &str) -> Self {
        let server = super::server(Subject::Oxkeeper);
        let mut client = Client::connect(server.address());
        client.call_ok(&request::create("/w", ""));

        let gate = Gate::start(server.address());
        let mut command = Cli::Oxkeeper.command();
        command
            .args(["-server", &gate.address.to_string(), "-timeout", "12000", "watch", "/w"])
            .args(options.split(' '));
        let mut child = ChildGuard::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()));
        let lines = lines_of(child.stdout.take().expect("output"));

        let watcher = Self { child, lines, gate, client, server };
        watcher.wait_for_watch();
        watcher
    }

    fn wait_for_watch(&self) {
        let is_set = || super::four_letters(&self.server, "wchs").contains("Total watches:1");
        self.server.wait_until("the watch", is_set);
    }

    fn set(&mut self, value: &str) {
        self.client.call_ok(&request::set_data("/w", Some(value.as_bytes()), -1));
    }

    /// Returns the next line that contains the text. No line before it may announce a gap.
    fn expect(&self, text: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(TIMEOUT).expect(text);
            if line.contains(text) {
                return line;
            }
            assert!(!line.to_lowercase().contains("gap"), "{line}");
        }
    }

    /// Closes the connection, and runs `meanwhile` before the client can reconnect.
    fn reconnect(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        self.gate.disconnect();
        self.expect("Disconnected");
        meanwhile(self);
        self.gate.release();
    }

    fn exit_code(mut self) -> Option<i32> {
        self.child.wait_for_exit().code()
    }
}

#[test]
fn a_reconnect_is_announced_as_a_gap() {
    let mut watcher = Watcher::start("--json");
    watcher.reconnect(|watcher| watcher.set("missed"));
    assert!(watcher.expect(r#""event":"Gap""#).contains(r#""path":"/w""#));
    watcher.reconnect(|_| {});
    watcher.expect(r#""event":"Gap""#);
}

#[test]
fn a_gap_ends_the_wait_for_a_number_of_changes() {
    for options in ["-n 1", "-o -n 1"] {
        let mut watcher = Watcher::start(options);
        watcher.reconnect(|watcher| watcher.set("missed"));
        watcher.expect("gap: changes of /w");
        assert_eq!(watcher.exit_code(), Some(1), "{options}");
    }
}

#[test]
fn an_unchanged_stat_shows_that_there_is_no_gap() {
    let mut watcher = Watcher::start("-o -n 3");
    watcher.set("seen");
    watcher.client.call_ok(&request::create("/w/child", ""));
    watcher.expect("NodeChildrenChanged");

    watcher.reconnect(|_| {});
    watcher.expect("SyncConnected");
    watcher.server.wait_until("the check of the Stat", || watcher.gate.count(op::EXISTS) == 2);
    // The next ping shows that the server has that read, which must not see the last change.
    watcher.gate.hold_after(0, op::PING);
    watcher.gate.wait_until_holding();
    watcher.gate.release();

    watcher.set("last");
    watcher.expect("NodeDataChanged");
    assert_eq!(watcher.exit_code(), Some(0));
}

#[test]
fn a_value_of_a_later_change_is_marked() {
    let mut watcher = Watcher::start("-d -n 2");
    watcher.gate.hold_after(0, op::DATA);
    watcher.set("off");
    watcher.set("on");
    watcher.gate.wait_until_holding();
    watcher.gate.release();

    assert!(watcher.expect("NodeDataChanged").contains("(later value, of zxid 0x"));
    assert!(!watcher.expect("NodeDataChanged").contains("value"));
    assert_eq!(watcher.exit_code(), Some(0));
}
