//! Runs the binary as a user does: start, write, watch, send a four-letter command, `kill -9`,
//! restart, reload. It needs only Rust; `compat-tests` has the thorough tests.

use std::fs;
use std::path::Path;
use std::sync::mpsc;

use oxkeeper_driver::client::{CreateMode, State};
use oxkeeper_driver::{Acl, Builder, Event, Security, ZooKeeper, ask};
use oxkeeper_proto::EventType;
use oxkeeper_testkit::TIMEOUT;
use oxkeeper_testkit::launcher::{LOOPBACK_ONLY, Server};

const SESSION_TIMEOUT_MS: i32 = 30_000;

/// Points the link by which a server is started at a program.
fn install(directory: &Path, binary: &Path) {
    let link = directory.join("oxkeeper");
    let _ = fs::remove_file(&link);
    std::os::unix::fs::symlink(binary, link).expect("a link");
}

/// Runs `oxkeeper reload`. Returns its exit code and all that it prints.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn reload(process: u32) -> (Option<i32>, String) {
    let output = std::process::Command::new(crate::binary())
        .args(["reload", "--pid", &process.to_string()])
        .output();
    let output = output.expect("the program starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

/// Starts a server on the data in this directory, and waits until it serves.
fn start(directory: &Path) -> Server {
    install(directory, Path::new(crate::binary()));
    Server::start(directory.join("oxkeeper"), directory, LOOPBACK_ONLY).unwrap()
}

/// Opens a session. Returns it with the events of its watches.
fn connect(server: &Server) -> (ZooKeeper, mpsc::Receiver<Event>) {
    let (sender, events) = mpsc::channel();
    let client = Builder::new(&server.address.to_string(), SESSION_TIMEOUT_MS)
        .expect("a valid address")
        .on_event(move |event| {
            if !event.path.is_empty() || event.state != State::Connected {
                drop(sender.send(event));
            }
        })
        .start()
        .expect("a client");
    assert_eq!(client.wait_connected(TIMEOUT), State::Connected);
    (client, events)
}

#[test]
fn acknowledged_writes_trigger_watches_and_survive_sigkill() {
    let directory = tempfile::tempdir().expect("a directory");
    let server = start(directory.path());
    let (writer, _) = connect(&server);
    let (watcher, events) = connect(&server);

    writer.create("/smoke", Some(b"first"), &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    assert_eq!(watcher.get("/smoke", true).unwrap().0, Some(b"first".to_vec()));
    let written = writer.set("/smoke", Some(b"second"), 0).unwrap();
    let event = events.recv_timeout(TIMEOUT).expect("the watch fires");
    assert_eq!((event.kind, event.path.as_str()), (EventType::NodeDataChanged as i32, "/smoke"));

    let response = ask(&Security::default(), "localhost", server.address, "srvr", TIMEOUT).unwrap();
    assert!(response.contains("Mode: standalone"), "{response}");
    assert!(response.contains(&format!("Zxid: {:#x}\n", written.mzxid)), "{response}");

    // The sessions are still open, so the write is the last thing that the server has done.
    drop(server);
    let server = start(directory.path());
    let (reader, _) = connect(&server);
    assert_eq!(reader.get("/smoke", false).unwrap(), (Some(b"second".to_vec()), written));
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[test]
fn clients_stay_connected_during_successful_and_rejected_reloads() {
    let directory = tempfile::tempdir().expect("a directory");
    let (directory, configuration) = (directory.path(), directory.path().join("zoo.cfg"));
    let server = start(directory);
    let (process, original) = (server.pid().unwrap(), fs::read_to_string(&configuration).unwrap());
    let (client, events) = connect(&server);
    client.create("/smoke", None, &Acl::open(), CreateMode::EPHEMERAL, -1).unwrap();
    client.get("/smoke", true).unwrap();

    let other_directory = format!("dataDir={}", directory.join("other").display());
    for (line, binary, exit_code, message) in [
        ("tickTime=soon", crate::binary(), 1, "tickTime"),
        (&other_directory, crate::binary(), 3, "dataDir has changed"),
        ("", "/bin/true", 1, "returned no result"),
        ("", "/nowhere", 1, "cannot execute"),
        ("4lw.commands.whitelist=srvr,ruok", crate::binary(), 0, "1 connections kept, 0 closed"),
        ("4lw.commands.whitelist=srvr,ruok", crate::binary(), 0, "1 connections kept, 0 closed"),
    ] {
        fs::write(&configuration, format!("{original}{line}\n")).unwrap();
        install(directory, Path::new(binary));
        let (code, text) = reload(process);
        assert!(
            code == Some(exit_code) && text.contains(message),
            "{line} {binary}: {code:?} {text}"
        );
    }
    assert!(!directory.join("other").exists(), "the check writes nothing");
    assert_eq!(fs::read_to_string(format!("/proc/{process}/comm")).unwrap(), "oxkeeper\n");
    let response = ask(&Security::default(), "localhost", server.address, "ruok", TIMEOUT);
    assert_eq!(response.unwrap(), "imok");

    // A lost connection would be the first event.
    client.set("/smoke", Some(b"still mine"), 0).unwrap();
    let event = events.recv_timeout(TIMEOUT).expect("the watch fires");
    assert_eq!((event.kind, event.path.as_str()), (EventType::NodeDataChanged as i32, "/smoke"));

    // This process would die of the signal.
    assert_eq!(reload(std::process::id()).0, Some(3));
}

/// The log is already closed when the exec fails.
#[test]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn writes_continue_after_a_failed_exec() {
    use std::os::unix::fs::{PermissionsExt as _, symlink};
    let directory = tempfile::tempdir().expect("a directory");
    let [script, shell] = ["script", "sh"].map(|name| directory.path().join(name));
    // It passes the check before the reload, but deletes its own interpreter.
    symlink("/bin/sh", &shell).unwrap();
    fs::write(
        &script,
        format!("#!{0}\n/bin/rm '{0}'\nexec '{1}' \"$@\"\n", shell.display(), crate::binary()),
    )
    .unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let server = start(directory.path());
    let (client, _events) = connect(&server);
    client.create("/before", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();

    install(directory.path(), &script);
    let (code, text) = reload(server.pid().unwrap());
    assert!(code != Some(0) && text.contains("No such file"), "{text}");
    assert!(!shell.exists(), "the check has not run: {text}");
    client.create("/after", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();

    install(directory.path(), Path::new(crate::binary()));
    assert_eq!(reload(server.pid().unwrap()).0, Some(0));
    client.get("/before", false).and_then(|_| client.get("/after", false)).unwrap();
}
