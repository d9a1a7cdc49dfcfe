//! A start beside a server that is running or shutting down.

use crate::network_backup::Sandbox;
use oxkeeper_testkit::ports::free_port;
use oxkeeper_testkit::{ChildGuard, wait_until};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::net::TcpStream;

/// Starts a server on `data`, with its output in the file `name`.
fn spawn(sandbox: &Sandbox, name: &str) -> ChildGuard {
    let output = File::create(sandbox.path(name)).unwrap();
    let mut command = sandbox.command("zoo.cfg");
    ChildGuard::spawn(command.stdout(output.try_clone().unwrap()).stderr(output))
}

fn wait_for_line(sandbox: &Sandbox, name: &str, text: &str) {
    wait_until(text, || fs::read_to_string(sandbox.path(name)).unwrap().contains(text));
}

fn terminate(server: &ChildGuard) {
    kill_process(Pid::from_raw(server.id() as i32).unwrap(), Signal::TERM).unwrap();
}

#[test]
fn start_is_refused_beside_a_running_server_and_follows_a_stopping_one() {
    let sandbox = Sandbox::new();
    let port = free_port().unwrap();
    let options = format!(
        "dataDir=data\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
    );
    fs::write(sandbox.path("zoo.cfg"), options).unwrap();

    let first = spawn(&sandbox, "first");
    wait_for_line(&sandbox, "first", "Serving on");
    sandbox.expect("zoo.cfg", 1, "Address already in use");

    // The next server starts while this one has hardly received its signal.
    terminate(&first);
    let second = spawn(&sandbox, "second");
    wait_for_line(&sandbox, "second", "Serving on");
    terminate(&second);
    wait_for_line(&sandbox, "second", "Shutdown complete");

    // This stands in for a server whose shutdown takes long.
    let notice = File::open(sandbox.path("data/version-2")).unwrap();
    flock(&notice, FlockOperation::LockShared).unwrap();
    let mut stopped = spawn(&sandbox, "stopped");
    let _waiting = spawn(&sandbox, "waiting");
    for name in ["stopped", "waiting"] {
        wait_for_line(&sandbox, name, "to finish its shutdown");
    }
    terminate(&stopped);
    assert!(stopped.wait_for_exit().success());
    assert!(TcpStream::connect(("127.0.0.1", port)).is_err());

    flock(&notice, FlockOperation::Unlock).unwrap();
    wait_for_line(&sandbox, "waiting", "Serving on");
}
