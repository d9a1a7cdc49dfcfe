//! A server whose output goes to a pipe that nobody reads.

use std::io::{self, BufRead as _, BufReader};
use std::process::Command;

use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_testkit::{ChildGuard, launcher, wait_for};

use crate::ensemble::Ensemble;

#[test]
fn the_server_drops_log_lines_and_keeps_serving() {
    let ensemble = Ensemble::new();
    ensemble.configure(1, 0, &format!("clientPort={}", ensemble.address(1).port()));
    let (reader, writer) = io::pipe().unwrap();
    let mut command = Command::new(crate::binary());
    command.arg("./zoo.cfg").current_dir(ensemble.home(1)).env("RUST_LOG", "debug");
    command.stdout(writer.try_clone().unwrap()).stderr(writer);
    let _server = ChildGuard::spawn(&mut command);
    let health = || launcher::four_letter(ensemble.address(1), b"hlth").unwrap_or_default();

    // Each session logs some lines.
    wait_for("the full pipe", || {
        for _ in 0..20 {
            ensemble.connect(1).close();
        }
        health().contains("log-stalled").then_some(())
    });
    ensemble.connect(1).create("/a", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();

    let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("log lines while their reader had stopped")));
    assert!(!health().contains("log-stalled"));
}
