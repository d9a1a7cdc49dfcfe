//! Runs `oxkeeper cli` on a pseudo-terminal, which util-linux's `script` provides.

use oxkeeper_compat_tests::servers::subject::oxkeeper_binary;
use oxkeeper_testkit::{ChildGuard, TIMEOUT};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};

pub(super) struct Terminal {
    child: ChildGuard,
    /// Has no buffer, so that long output waits for the test as for a slow terminal.
    chunks: Receiver<String>,
    unread: String,
}

impl Terminal {
    pub(super) fn start(server: SocketAddr, arguments: &str) -> Self {
        // A test that runs as a background job would pass on an ignored SIGINT.
        let binary = oxkeeper_binary();
        let line = format!(
            "exec env --default-signal '{}' cli -server {server} {arguments}",
            binary.display()
        );
        let mut command = Command::new("script");
        command.args(["--quiet", "--return", "--echo", "always", "--command", &line, "/dev/null"]);
        command.env("TERM", "xterm").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = ChildGuard::spawn(&mut command);
        let mut output = child.stdout.take().expect("output");
        let (sender, chunks) = sync_channel(0);
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut buffer) {
                let _ = sender.send(String::from_utf8_lossy(&buffer[..length]).into_owned());
            }
        });
        Self { child, chunks, unread: String::new() }
    }

    pub(super) fn send(&mut self, keys: &str) {
        self.child.stdin.as_mut().expect("input").write_all(keys.as_bytes()).expect("a terminal");
    }

    /// Waits for a text, and returns the output up to its end.
    pub(super) fn expect(&mut self, text: &str) -> String {
        loop {
            if let Some(start) = self.unread.find(text) {
                return self.unread.drain(..start + text.len()).collect();
            }
            match self.chunks.recv_timeout(TIMEOUT) {
                Ok(chunk) => self.unread += &chunk,
                Err(_) => panic!("no {text:?} is shown:\n{}", self.unread),
            }
        }
    }

    /// Waits for the next prompt. The editor enables bracketed paste while it reads a line.
    pub(super) fn expect_prompt(&mut self) -> String {
        self.expect("\x1b[?2004h")
    }

    /// Types a line, and waits until the editor has accepted it.
    pub(super) fn enter(&mut self, line: &str) {
        self.send(&format!("{line}\r"));
        self.expect("\x1b[?2004l");
    }

    /// Runs a command, and returns its output.
    pub(super) fn run(&mut self, line: &str) -> String {
        self.enter(line);
        self.expect_prompt()
    }

    /// Presses Ctrl-C, and expects a text and then the prompt.
    pub(super) fn interrupt(&mut self, expected: &str) -> String {
        self.send("\x03");
        let shown = self.expect(expected);
        shown + &self.expect_prompt()
    }

    pub(super) fn exit_code(&mut self) -> Option<i32> {
        self.child.wait_for_exit().code()
    }
}
