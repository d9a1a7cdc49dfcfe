//! The log, the health checks and the tools name the real cause of a failure.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use oxkeeper_driver::client::{CreateMode, TLS_UNANSWERED};
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_testkit::Wait;
use oxkeeper_testkit::launcher::{Ensemble, LOOPBACK_ONLY, Server};

const STORES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/security/keystore/tests/stores");

fn settings(more: &str) -> String {
    format!("{LOOPBACK_ONLY}\n4lw.commands.whitelist=*\ninitLimit=30\nsyncLimit=30\n{more}\n")
}

/// Returns all that the binary prints.
fn run(arguments: &[&str]) -> String {
    let output = Command::new(crate::binary()).args(arguments).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into()
}

fn status(server: &Server) -> String {
    run(&["status", &server.address.to_string()])
}

fn log(server: &Server) -> String {
    fs::read_to_string(server.log_path()).unwrap()
}

fn wait_for_text(expected: &str, read: impl Fn() -> String) -> String {
    let outcome = Wait::DEFAULT.every(Duration::from_millis(100)).poll(|| {
        let text = read();
        if text.contains(expected) { Ok(text) } else { Err(text) }
    });
    outcome.unwrap_or_else(|text| panic!("{expected:?} is not in:\n{text}"))
}

fn start_member(member: &mut Server, edit_config: impl FnOnce(String) -> String) {
    let path = member.config_path();
    fs::write(&path, edit_config(fs::read_to_string(&path).unwrap())).unwrap();
    member.spawn(Command::new(crate::binary()).arg(path)).unwrap();
}

/// Forwards connections to `target`, and pauses before each 4 KiB that come back.
fn slow_relay(target: SocketAddr, pause: fn(usize) -> Duration) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut near in listener.incoming().flatten() {
            let Ok(mut far) = TcpStream::connect(target) else { continue };
            let (mut from, mut to) = (near.try_clone().unwrap(), far.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut from, &mut to));
            thread::spawn(move || {
                let mut buffer = [0; 4096];
                for index in 0.. {
                    let count @ 1.. = far.read(&mut buffer)? else { break };
                    thread::sleep(pause(index));
                    near.write_all(&buffer[..count])?;
                }
                io::Result::Ok(())
            });
        }
    });
    address
}

#[test]
fn tls_client_on_the_plaintext_port_is_named_on_both_sides() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(crate::binary(), directory.path(), &settings("")).unwrap();
    let address = server.address.to_string();
    let secure = "-Dzookeeper.client.secure=true";
    let trust = format!("-Dzookeeper.ssl.trustStore.location={STORES}/ca.pem");
    for output in [
        run(&["cli", secure, &trust, "-server", &address, "ls", "/"]),
        run(&["status", secure, &trust, &address]),
    ] {
        assert!(output.contains(TLS_UNANSWERED), "{output}");
    }
    let log = wait_for_text("TLS handshake on the plaintext client port", || log(&server));
    assert!(!log.contains("Len error"), "{log}");
}

#[test]
fn sasl_without_jaas_and_a_wrong_ensemble_name_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let providers = settings(
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
         authProvider.2=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n\
         ensembleAuthName=east",
    );
    let server = Server::start(crate::binary(), directory.path(), &providers).unwrap();
    let address = server.address.to_string();
    let jaas = directory.path().join("client.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    fs::write(&jaas, format!("Client {{ {module} required username=a password=b; }};")).unwrap();
    let flag = format!("-Djava.security.auth.login.config={}", jaas.display());
    for _ in 0..3 {
        run(&["cli", &flag, "-server", &address, "ls", "/"]);
    }
    wait_for_text("no JAAS section (failures: 3)", || status(&server));

    let client = ZooKeeper::connect(&address, 30_000).unwrap();
    let _pending = client.send_auth("ensemble", b"west");
    let log = wait_for_text("Unexpected ensemble name", || log(&server));
    assert_eq!(log.matches("failed to SASL authenticate").count(), 1, "{log}");
}

/// Server 1 requires TLS, server 2 has none, and server 3 accepts both.
#[test]
fn quorum_tls_mismatch_is_named_on_both_members_and_by_preflight() {
    let directory = tempfile::tempdir().unwrap();
    let mut ensemble = Ensemble::prepare(directory.path(), 5, &settings("tickTime=500")).unwrap();
    let stores = format!(
        "ssl.quorum.keyStore.location={STORES}/server.pem\n\
         ssl.quorum.trustStore.location={STORES}/ca.pem\n"
    );
    start_member(&mut ensemble.members[0], |text| format!("{text}{stores}sslQuorum=true\n"));
    start_member(&mut ensemble.members[1], |text| text);
    start_member(&mut ensemble.members[2], |text| format!("{text}{stores}portUnification=true\n"));
    let messages = ["server 2 does not accept quorum TLS", "server 1 requires quorum TLS"];
    for (member, message) in ensemble.members.iter().zip(messages) {
        let status = wait_for_text(message, || status(member));
        assert!(!status.contains("start the missing servers"), "{status}");
        let preflight = run(&["preflight", member.config_path().to_str().unwrap()]);
        assert!(preflight.contains(message), "{preflight}");
        assert_eq!(preflight.matches("quorum TLS, but").count(), 1, "{preflight}");
    }
    wait_for_text("the peer uses quorum TLS", || log(&ensemble.members[1]));
}

#[test]
#[ignore = "part of the release check"]
fn shell_reaches_servers_that_are_slower_than_their_share_of_the_timeout() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(crate::binary(), directory.path(), &settings("")).unwrap();
    let pause = |index| Duration::from_secs(if index == 0 { 3 } else { 0 });
    let relays = [(); 5].map(|()| slow_relay(server.address, pause).to_string());
    let output = run(&["cli", "-timeout", "10000", "-server", &relays.join(","), "ls", "/"]);
    assert!(output.contains("[zookeeper]") && !output.contains("timed out"), "{output}");
}

/// Server 3 receives 40 kB/s from the leader, which writes five times as much.
fn lag_behind_a_slow_link(role: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut ensemble = Ensemble::prepare(directory.path(), 3, &settings("tickTime=2000")).unwrap();
    let config = fs::read_to_string(ensemble.members[0].config_path()).unwrap();
    let ports_of = |id: usize| {
        let line = config.lines().find_map(|line| line.strip_prefix(&format!("server.{id}=")));
        line.unwrap().split([':', ';']).take(3).collect::<Vec<_>>()
    };
    let third = ports_of(3).join(":");
    let with_role =
        |text: String| text.replace(":participant", "").replace(&third, &format!("{third}:{role}"));
    start_member(&mut ensemble.members[0], with_role);
    start_member(&mut ensemble.members[1], with_role);
    let leader = ensemble.wait_for_leader(Wait::DEFAULT).unwrap();
    let direct = ports_of(leader + 1)[..2].join(":");
    let relay = slow_relay(direct.parse().unwrap(), |_| Duration::from_millis(100)).to_string();
    start_member(&mut ensemble.members[2], |text| with_role(text).replace(&direct, &relay));
    let (leader, learner) = (&ensemble.members[leader], &ensemble.members[2]);
    wait_for_text("LEADER ELECTION TOOK", || log(learner));

    let client = ZooKeeper::connect(&leader.address.to_string(), 30_000).unwrap();
    client.create("/lag", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    for _ in 0..50 {
        client.set("/lag", Some(&[0; 20_000]), -1).unwrap();
        thread::sleep(Duration::from_millis(100));
    }
    for (server, subject) in [(leader, "server 3"), (learner, "this server")] {
        let log =
            wait_for_text(&format!("resolved: {subject} has a replication lag"), || log(server));
        assert!(log.contains("packet loss of the network"), "{log}");
        for wrong_cause in ["NTP", "its disk", "was set back"] {
            assert!(!log.contains(wrong_cause), "{log}");
        }
    }
}

#[test]
#[ignore = "part of the release check"]
fn follower_behind_a_slow_link_has_replication_lag() {
    lag_behind_a_slow_link("participant");
}

#[test]
#[ignore = "part of the release check"]
fn observer_behind_a_slow_link_has_replication_lag() {
    lag_behind_a_slow_link("observer");
}
