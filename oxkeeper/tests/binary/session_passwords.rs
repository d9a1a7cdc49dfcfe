//! Secret session passwords on real servers: who can resume a session, and what `status` says.

use crate::ensemble::Ensemble;
use oxkeeper_proto::records::{ConnectRequest, ConnectResponse};
use oxkeeper_proto::{KeyRecord, Reader, Record as _, SessionId, SessionKey};
use oxkeeper_store::disk::Stored;
use oxkeeper_store::{RealDisk, session_key};
use oxkeeper_testkit::{TIMEOUT, launcher, wait_for, wait_for_ok, wait_until};
use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::process::Command;

/// Long enough that no session expires while a test restarts servers.
const LONG_SESSIONS: &str = "maxSessionTimeout=120000";
const COMPATIBLE: &str = "oxkeeper.compatibleWith=3.9";

/// A connection with a session. It sends no pings by itself.
#[derive(Debug)]
struct Session {
    stream: TcpStream,
    id: SessionId,
    password: [u8; 16],
}

#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    Expired,
    NoAnswer,
}

impl Session {
    fn is_secret(&self) -> bool {
        self.password != self.id.password()
    }

    /// Sends a request without a body, and returns whether the server has answered.
    fn call(&mut self, xid: i32, op: i32) -> bool {
        exchange(&mut self.stream, &[xid.to_be_bytes(), op.to_be_bytes()].concat()).is_some()
    }

    fn ping(&mut self) -> bool {
        self.call(-2, 11)
    }
}

/// Sends a frame and reads one; `None` if the server closes the connection.
pub(crate) fn exchange(stream: &mut TcpStream, request: &[u8]) -> Option<Vec<u8>> {
    stream.write_all(&[&(request.len() as u32).to_be_bytes()[..], request].concat()).ok()?;
    let mut length = [0; 4];
    if let Err(error) = stream.read_exact(&mut length) {
        assert_ne!(error.kind(), ErrorKind::WouldBlock, "neither an answer nor a close");
        return None;
    }
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    Some(response)
}

fn connect(
    ensemble: &Ensemble,
    server: usize,
    id: SessionId,
    password: [u8; 16],
) -> Result<Session, Refusal> {
    let mut stream = TcpStream::connect(ensemble.address(server)).or(Err(Refusal::NoAnswer))?;
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        time_out: 120_000,
        session_id: id.0,
        passwd: Some(&password),
    };
    // The last byte accepts a read-only server.
    let request = [request.to_bytes(), vec![1]].concat();

    let response = exchange(&mut stream, &request).ok_or(Refusal::NoAnswer)?;
    let response = ConnectResponse::read(&mut Reader::new(&response)).unwrap();
    if response.session_id == 0 {
        return Err(Refusal::Expired);
    }
    let password = response.passwd.unwrap().try_into().unwrap();
    Ok(Session { stream, id: SessionId(response.session_id), password })
}

fn open(ensemble: &Ensemble, server: usize) -> Session {
    wait_for("a session", || connect(ensemble, server, SessionId::NONE, [0; 16]).ok())
}

/// Resumes a session like a client, which tries again unless it is told that it has expired.
fn resume(ensemble: &Ensemble, server: usize, session: &Session) -> Session {
    wait_for("the session", || match connect(ensemble, server, session.id, session.password) {
        Err(Refusal::Expired) => panic!("{session:?} has expired"),
        resumed => resumed.ok(),
    })
}

fn steal(ensemble: &Ensemble, server: usize, session: &Session) -> Result<Session, Refusal> {
    connect(ensemble, server, session.id, session.id.password())
}

/// Runs the binary in the ensemble's directory, and returns its output.
fn run(ensemble: &Ensemble, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(crate::binary());
    let output = command.args(arguments).current_dir(&ensemble.directory).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// Waits until `status` succeeds for these servers, and prints this line. Returns its output.
fn expect_status(ensemble: &Ensemble, servers: &[usize], line: &str) -> String {
    let addresses: Vec<_> = servers.iter().map(|id| ensemble.address(*id).to_string()).collect();
    wait_for_ok(line, || {
        let text = run(ensemble, &["status", &addresses.join(",")])?;
        if text.lines().any(|it| it.starts_with(line)) { Ok(text) } else { Err(text) }
    })
}

fn start(ensemble: &mut Ensemble, id: usize, listed: usize, options: &str) {
    ensemble.configure(id, listed, &format!("{LONG_SESSIONS}\n{options}"));
    ensemble.spawn(id);
}

/// Starts a standalone server on a member's directory and client port.
fn start_standalone(ensemble: &mut Ensemble, id: usize, options: &str) {
    let port = ensemble.address(id).port();
    start(ensemble, id, 0, &format!("clientPortAddress=127.0.0.1\nclientPort={port}\n{options}"));
}

fn start_protected(options: &str) -> Ensemble {
    let mut ensemble = Ensemble::new();
    for id in 1..=3 {
        start(&mut ensemble, id, 3, options);
    }
    expect_status(&ensemble, &[1, 2, 3], "sessions: protected");
    ensemble
}

/// Adds a line to a server's zoo.cfg or removes it, and reloads the server.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn reload_with(ensemble: &Ensemble, id: usize, line: &str, is_set: bool) {
    let path = ensemble.home(id).join("zoo.cfg");
    let others = fs::read_to_string(&path).unwrap().replace(&format!("{line}\n"), "");
    fs::write(path, if is_set { format!("{others}{line}\n") } else { others }).unwrap();
    run(ensemble, &["reload", "--pid", &ensemble.pid(id).to_string()]).unwrap();
}

fn key_path(ensemble: &Ensemble, id: usize) -> PathBuf {
    ensemble.home(id).join("version-2/oxkeeper.key")
}

#[test]
fn a_standalone_server_protects_its_first_session_and_keeps_it_across_a_crash() {
    let mut ensemble = Ensemble::new();
    start_standalone(&mut ensemble, 1, "");
    let mut session = open(&ensemble, 1);
    assert!(session.is_secret());
    expect_status(&ensemble, &[1], "sessions: protected");

    assert_eq!(steal(&ensemble, 1, &session).err(), Some(Refusal::NoAnswer));
    assert_eq!(connect(&ensemble, 1, session.id, [7; 16]).err(), Some(Refusal::Expired));
    assert!(session.ping());

    ensemble.kill(1);
    ensemble.spawn(1);
    let mut resumed = resume(&ensemble, 1, &session);
    assert_eq!(resumed.password, session.password);
    assert_eq!(steal(&ensemble, 1, &session).err(), Some(Refusal::NoAnswer));
    assert!(open(&ensemble, 1).id > session.id);

    assert!(resumed.call(1, -11));
    assert_eq!(steal(&ensemble, 1, &session).err(), Some(Refusal::Expired));
    assert_eq!(connect(&ensemble, 1, session.id, session.password).err(), Some(Refusal::Expired));
}

#[test]
fn the_key_is_only_in_its_private_file_which_a_restore_keeps() {
    let mut ensemble = Ensemble::new();
    start_standalone(&mut ensemble, 1, "");
    open(&ensemble, 1);
    let path = key_path(&ensemble, 1);
    let mode = || fs::metadata(&path).unwrap().mode() & 0o777;
    assert_eq!(mode(), 0o600);

    let Stored::Valid(record) = session_key::read(&RealDisk, path.parent().unwrap()) else {
        panic!("no key")
    };
    let digits: String = record.key.0.iter().map(|byte| format!("{byte:02x}")).collect();
    let has_key = |bytes: &[u8]| {
        let forms = [&record.key.0[..], digits.as_bytes()];
        forms.iter().any(|form| bytes.windows(form.len()).any(|window| window == *form))
    };
    for command in ["conf", "envi", "hlth", "mntr", "dump", "cons"] {
        let response = launcher::four_letter(ensemble.address(1), command.as_bytes()).unwrap();
        assert!(!has_key(response.as_bytes()), "{command}");
    }
    run(&ensemble, &["backup", "--from", "1", "--to", "saved", "--once"]).unwrap();
    let backup = fs::read_dir(ensemble.directory.path().join("saved/version-2")).unwrap();
    for file in backup.map(|entry| entry.unwrap().path()).chain([ensemble.home(1).join("log")]) {
        assert!(!has_key(&fs::read(&file).unwrap()), "{}", file.display());
    }

    // Kubernetes adds the group's permissions whenever it mounts a volume.
    ensemble.kill(1);
    let before = fs::read(&path).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o660)).unwrap();
    run(&ensemble, &["restore", "--from", "saved", "--to", "1", "--move-aside"]).unwrap();
    ensemble.spawn(1);
    assert!(open(&ensemble, 1).is_secret());
    assert_eq!((fs::read(&path).unwrap(), mode()), (before, 0o600));

    let printed = run(&ensemble, &["restore", "--from", "saved", "--to", "new", "--keep-sessions"]);
    assert!(printed.unwrap().contains("oxkeeper.key is missing"));
}

#[test]
fn a_lost_key_costs_no_session_and_an_unreadable_one_is_kept() {
    let mut ensemble = Ensemble::new();
    start_standalone(&mut ensemble, 1, "");
    let session = open(&ensemble, 1);
    ensemble.create(1, "/kept");
    let path = key_path(&ensemble, 1);
    let aside = path.with_extension("aside");

    // Even root cannot read a directory.
    ensemble.kill(1);
    fs::rename(&path, &aside).unwrap();
    fs::create_dir(&path).unwrap();
    ensemble.spawn(1);
    let status = expect_status(&ensemble, &[1], "sessions: not protected: this server has not");
    assert!(status.contains("cannot read"), "{status}");
    assert_eq!(resume(&ensemble, 1, &session).password, session.password);

    ensemble.kill(1);
    fs::remove_dir(&path).unwrap();
    fs::rename(&aside, &path).unwrap();
    ensemble.spawn(1);
    resume(&ensemble, 1, &session);

    // A running server writes a deleted file again.
    fs::remove_file(&path).unwrap();
    wait_until("the key file", || path.exists());

    ensemble.kill(1);
    fs::write(&path, "corrupt").unwrap();
    ensemble.spawn(1);
    assert!(open(&ensemble, 1).is_secret());
    assert_eq!(resume(&ensemble, 1, &session).password, session.password);
    ensemble.connect(1).get("/kept", false).unwrap();

    // The client keeps its secret password, which ZooKeeper would reject.
    ensemble.kill(1);
    start_standalone(&mut ensemble, 1, COMPATIBLE);
    expect_status(&ensemble, &[1], "rollback: may cost sessions: the key of");
}

#[test]
fn the_key_that_covers_the_sessions_wins_against_a_leftover_one() {
    let mut ensemble = start_protected("");
    let session = open(&ensemble, 1);
    ensemble.create(1, "/last");
    for id in 2..=3 {
        ensemble.wait_until_logged(id, "/last");
    }
    ensemble.kill_all();

    let directory = ensemble.home(3).join("version-2");
    let Stored::Valid(own) = session_key::read(&*RealDisk::shared(), &directory) else {
        panic!("server 3 has stored the key")
    };
    let generation = own.generation + 100;
    let leftover = KeyRecord { key: SessionKey([9; 32]), first: generation, generation, ..own };
    session_key::write(&RealDisk::shared(), &directory, &leftover).unwrap();

    ensemble.spawn(3);
    ensemble.spawn(2);
    for id in [2, 3] {
        assert_eq!(resume(&ensemble, id, &session).password, session.password);
        assert_eq!(steal(&ensemble, id, &session).err(), Some(Refusal::NoAnswer));
    }
    let log = ensemble.home(3).join("log");
    wait_until("the warning", || {
        fs::read_to_string(&log).unwrap().contains("Replacing the session key")
    });
}

#[test]
fn protection_begins_when_all_members_have_joined_and_outlasts_any_of_them() {
    let mut ensemble = Ensemble::new();
    start(&mut ensemble, 1, 3, "");
    start(&mut ensemble, 2, 3, "");
    expect_status(&ensemble, &[1, 2], "sessions: not protected: server 3 has not joined");
    let early = open(&ensemble, 1);
    assert!(!early.is_secret());

    start(&mut ensemble, 3, 3, "");
    expect_status(&ensemble, &[1, 2, 3], "sessions: protected, except 1 older session");
    let mut session = open(&ensemble, 1);
    for id in 1..=3 {
        assert_eq!(steal(&ensemble, id, &session).err(), Some(Refusal::NoAnswer));
        assert!(!resume(&ensemble, id, &early).is_secret());
    }
    assert!(session.ping());

    ensemble.kill(1);
    fs::remove_dir_all(ensemble.home(1).join("version-2")).unwrap();
    ensemble.spawn(1);
    assert!(resume(&ensemble, 1, &session).is_secret());

    // Server 3 stays down. The election does not write the key.
    let file_id = |ensemble: &Ensemble| {
        let metadata = fs::metadata(key_path(ensemble, 1)).unwrap();
        (metadata.ino(), metadata.modified().unwrap())
    };
    let before = file_id(&ensemble);
    ensemble.kill_all();
    ensemble.spawn(1);
    ensemble.spawn(2);
    for id in [1, 2] {
        assert!(open(&ensemble, id).is_secret());
        assert_eq!(steal(&ensemble, id, &session).err(), Some(Refusal::NoAnswer));
        session = resume(&ensemble, id, &session);
    }
    assert_eq!(file_id(&ensemble), before);

    assert!(session.call(1, -11));
    for id in [1, 2] {
        wait_until("expiry", || steal(&ensemble, id, &session).err() == Some(Refusal::Expired));
    }
}

#[test]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn compatible_with_replaces_secret_passwords_until_it_is_removed() {
    let ensemble = start_protected("");
    let mut own = open(&ensemble, 1);
    let mut other = open(&ensemble, 2);

    reload_with(&ensemble, 1, COMPATIBLE, true);
    wait_until("the disconnect", || !own.ping());
    let line = "sessions: not protected: server 1 has oxkeeper.compatibleWith";
    let status = expect_status(&ensemble, &[1, 2, 3], line);
    assert!(
        status.contains("rollback: may cost sessions: server 2 is down, or has not"),
        "{status}"
    );
    assert!(other.ping());
    assert!(!open(&ensemble, 2).is_secret());

    // A client that has the derived password is not disconnected again.
    let secret = own;
    let mut own = resume(&ensemble, 1, &secret);
    assert!(!own.is_secret());
    reload_with(&ensemble, 1, COMPATIBLE, true);
    expect_status(&ensemble, &[1, 2, 3], line);
    assert!(own.ping());

    reload_with(&ensemble, 1, COMPATIBLE, false);
    expect_status(&ensemble, &[1, 2, 3], "sessions: protected, except");
    let new = open(&ensemble, 1);
    assert_ne!(new.id.range(), own.id.range());
    assert_eq!(steal(&ensemble, 3, &new).err(), Some(Refusal::NoAnswer));
    for session in [&own, &secret, &other] {
        assert!(!resume(&ensemble, 3, session).is_secret());
    }
}

#[test]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn a_standalone_server_says_when_a_rollback_keeps_sessions() {
    let mut ensemble = Ensemble::new();
    start_standalone(&mut ensemble, 1, "");
    let mut session = open(&ensemble, 1);

    reload_with(&ensemble, 1, COMPATIBLE, true);
    wait_until("the disconnect", || !session.ping());
    assert!(!resume(&ensemble, 1, &session).is_secret());
    expect_status(&ensemble, &[1], "rollback: may cost sessions: this server has not");

    ensemble.kill(1);
    start_standalone(&mut ensemble, 1, &format!("{COMPATIBLE}\nmaxSessionTimeout=2000"));
    let status = expect_status(&ensemble, &[1], "rollback: keeps sessions");
    assert!(!status.contains("warning"), "{status}");
}

#[test]
fn an_unlisted_observer_with_compatible_with_unprotects_only_its_own_sessions() {
    let mut ensemble = start_protected("oxkeeper.allowUnlistedServers=true");
    let own_line = ensemble.server_lines(4).lines().last().unwrap().replace(';', ":observer;");
    start(&mut ensemble, 4, 3, &format!("peerType=observer\n{own_line}\n{COMPATIBLE}"));

    let own = open(&ensemble, 4);
    assert!(!own.is_secret());
    resume(&ensemble, 1, &own);
    let session = open(&ensemble, 1);
    assert_eq!(steal(&ensemble, 4, &session).err(), Some(Refusal::NoAnswer));
    assert!(resume(&ensemble, 4, &session).is_secret());

    expect_status(&ensemble, &[1, 2, 3], "sessions: protected");
    expect_status(&ensemble, &[4], "sessions: not protected: server 4 has oxkeeper.compatibleWith");
}

#[test]
fn a_grown_server_keeps_its_sessions_although_the_new_members_have_keys() {
    let mut ensemble = Ensemble::new();
    for id in 1..=3 {
        start_standalone(&mut ensemble, id, "");
        ensemble.expect(id, "srvr", "Mode: standalone");
    }
    let session = open(&ensemble, 1);
    ensemble.kill_all();

    start(&mut ensemble, 1, 3, "");
    start(&mut ensemble, 2, 3, "");
    expect_status(&ensemble, &[1, 2], "sessions: not protected: server 3 has not joined");
    assert!(resume(&ensemble, 2, &session).is_secret());

    start(&mut ensemble, 3, 3, "");
    expect_status(&ensemble, &[1, 2, 3], "sessions: protected");
    assert_eq!(steal(&ensemble, 3, &session).err(), Some(Refusal::NoAnswer));
    assert!(resume(&ensemble, 3, &session).is_secret());
}

#[test]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn a_local_session_keeps_its_connection_for_a_rollback_until_it_is_upgraded() {
    use oxkeeper_proto::records::{Acl, CreateRequest, Id};
    let ensemble = start_protected("localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true");
    let mut session = open(&ensemble, 1);
    reload_with(&ensemble, 1, COMPATIBLE, true);
    let directory = ensemble.home(1).join("version-2");
    wait_until("the closed record", || {
        let record = session_key::read(&RealDisk, &directory);
        matches!(record, Stored::Valid(it) if it.phase == oxkeeper_proto::KeyPhase::Closed)
    });
    assert!(session.ping());

    let id = Id { scheme: Some("world".into()), id: Some("anyone".into()) };
    let acl = Some(vec![Acl { perms: 31, id }]);
    let ephemeral = CreateRequest { path: Some("/e".into()), data: None, acl, flags: 1 };
    let header = [1i32.to_be_bytes(), 1i32.to_be_bytes()].concat();
    exchange(&mut session.stream, &[header, ephemeral.to_bytes()].concat());
    wait_until("the disconnect", || !session.ping());
    assert!(!resume(&ensemble, 2, &session).is_secret());
}

#[test]
fn a_restart_of_all_members_with_protection_off_waits_for_old_observers() {
    let mut ensemble = start_protected("");
    ensemble.kill(1);
    start(&mut ensemble, 1, 3, COMPATIBLE);
    expect_status(&ensemble, &[1, 2, 3], "sessions: not protected: server 1 has oxkeeper");
    for id in 1..=3 {
        let directory = ensemble.home(id).join("version-2");
        wait_until(
            "the closed record",
            || matches!(session_key::read(&RealDisk, &directory), Stored::Valid(it) if it == it.close()),
        );
    }

    ensemble.kill_all();
    for id in 1..=3 {
        start(&mut ensemble, id, 3, "initLimit=10000");
    }
    let status = expect_status(&ensemble, &[1, 2, 3], "sessions: not protected");
    assert!(status.contains("has just started"), "{status}");
    assert!(!open(&ensemble, 1).is_secret());
}

#[test]
fn local_sessions_are_secret_also_in_read_only_mode() {
    let mut ensemble = start_protected("localSessionsEnabled=true");
    let check = |ensemble: &Ensemble| {
        let session = open(ensemble, 1);
        assert_eq!(steal(ensemble, 1, &session).err(), Some(Refusal::NoAnswer));
        assert!(resume(ensemble, 1, &session).is_secret());
    };
    check(&ensemble);

    ensemble.kill_all();
    ensemble.spawn_with(1, &["-Dreadonlymode.enabled=true"]);
    ensemble.expect(1, "srvr", "Mode: read-only");
    check(&ensemble);
}

#[test]
fn endsession_closes_a_secret_session() {
    let mut ensemble = Ensemble::new();
    start_standalone(&mut ensemble, 1, "oxkeeper.endSession.enabled=true\nmaxSessionTimeout=30000");
    let session = open(&ensemble, 1);
    let address = ensemble.address(1).to_string();
    run(&ensemble, &["cli", "-server", &address, "endsession", "-f", &session.id.to_string()])
        .unwrap();
    wait_until("expiry", || steal(&ensemble, 1, &session).err() == Some(Refusal::Expired));
}
