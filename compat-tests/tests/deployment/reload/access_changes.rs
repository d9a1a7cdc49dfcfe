//! A reload closes the connections that the new configuration rejects, and TLS connections that the
//! new binary cannot import. It writes no credentials to disk.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::Connection;
use oxkeeper_compat_tests::clients::wire::{Reader, acl, op, request};
use oxkeeper_compat_tests::environment::strace::Strace;
use oxkeeper_compat_tests::servers::reload::reload;
use oxkeeper_compat_tests::servers::subject::{Server, free_port};

use crate::reload::pause::PausedReload;
use crate::reload::sessions::{
    NODE_DATA_CHANGED, connect, connect_with_digest, connect_with_sasl, events_after_sync,
    is_connected, receive_unless_closed,
};
use crate::reload::{Standalone, configure};
use oxkeeper_compat_tests::servers::client_security::{JAAS, Tunnel, identities};
use oxkeeper_compat_tests::servers::subject::tls::with_tls;

const USERS: [&str; 5] = ["anonymous", "alice", "bob", "digest super", "sasl super"];

fn connect_users(address: SocketAddr) -> [Client; 5] {
    // The server counts the age of a connection in milliseconds, and no two are to have the same.
    let aged = |client| {
        std::thread::sleep(std::time::Duration::from_millis(2));
        client
    };
    [
        aged(connect(address)),
        aged(connect_with_digest(address, "alice:alicesecret")),
        aged(connect_with_sasl(address, "bob", "bobsecret")),
        aged(connect_with_digest(address, "super:secret")),
        aged(connect_with_sasl(address, "super", "adminsecret")),
    ]
}

fn write_users(server: &Server, from: &str, to: &str) {
    assert!(JAAS.contains(from));
    fs::write(server.directory.join("server.jaas"), JAAS.replace(from, to)).expect("writable");
}

/// Changes the configuration and reloads. Exactly the `expected` users must be disconnected.
fn assert_reload_disconnects(expected: &[&str], change: fn(&mut Server)) {
    let Standalone { server, .. } = &mut Standalone::start(|options| options);
    let mut clients = connect_users(server.address());
    change(server);
    let result = reload(server);
    let kept = clients.each_mut().map(is_connected);
    let closed: Vec<&str> =
        USERS.into_iter().zip(kept).filter(|(_, is_kept)| !is_kept).map(|(user, _)| user).collect();
    assert_eq!(closed, expected, "{}", server.log_tail());
    assert!(result.contains(&format!(" {} closed", closed.len())), "{result}");
}

#[test]
fn adding_a_user_disconnects_no_client() {
    assert_reload_disconnects(&[], |server| {
        write_users(server, "user_bob", "user_eve=\"e\" user_bob")
    });
}

#[test]
fn removing_a_user_disconnects_that_user() {
    assert_reload_disconnects(&["bob"], |server| write_users(server, "user_bob", "user_eve"));
}

#[test]
fn changing_a_password_disconnects_that_user() {
    assert_reload_disconnects(&["bob"], |server| write_users(server, "bobsecret", "new"));
}

#[test]
fn changing_the_super_digest_disconnects_the_superuser() {
    assert_reload_disconnects(&["digest super"], |server| {
        configure(server, &[("DigestAuthenticationProvider.superDigest", "super:b3RoZXI=")])
    });
}

#[test]
fn disabling_digest_auth_disconnects_digest_users() {
    assert_reload_disconnects(&["alice", "digest super"], |server| {
        configure(server, &[("DigestAuthenticationProvider.enabled", "false")])
    });
}

#[test]
fn requiring_sasl_disconnects_other_clients() {
    assert_reload_disconnects(&["anonymous", "alice", "digest super"], |server| {
        configure(server, &[("sessionRequireClientSASLAuth", "true")])
    });
}

#[test]
fn requiring_digest_auth_disconnects_other_clients() {
    assert_reload_disconnects(&["anonymous", "bob", "sasl super"], |server| {
        configure(server, &[("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest")])
    });
}

#[test]
fn lowering_max_client_cnxns_disconnects_the_newest_clients() {
    assert_reload_disconnects(&["digest super", "sasl super"], |server| {
        configure(server, &[("maxClientCnxns", "3")])
    });
}

#[test]
fn requiring_tls_disconnects_plaintext_clients() {
    assert_reload_disconnects(&USERS, |server| {
        server.options = with_tls(server.options.clone(), server.port);
        configure(server, &[("clientPort", &free_port().to_string())]);
    });
}

#[test]
fn changing_the_client_port_closes_connections_but_keeps_sessions() {
    let Standalone { server, .. } = &mut Standalone::start(|options| options);
    let earlier = server.address();
    let mut client = connect(earlier);
    client.call_ok(&request::create_flags("/ephemeral", 1));
    server.port = free_port();
    server.write_configuration();
    reload(server);
    assert!(!is_connected(&mut client));
    assert!(Connection::open(earlier).is_err(), "the earlier port is still open");
    let mut client = Client::resume(server.address(), &client.session);
    client.call_ok(&request::read(op::EXISTS, "/ephemeral", false));
}

#[test]
fn a_reload_answers_pending_writes_before_closing_tls_connections() {
    const IN_FLIGHT: i32 = 20;
    let port = free_port();
    let Standalone { server, installation, .. } =
        &Standalone::start(|options| with_tls(options, port).line("forceSync", "yes"));
    let tunnel = Tunnel::with_certificate(port);
    let mut plain = connect(server.address());
    let mut secure = connect(tunnel.address);
    secure.call_ok(&request::create("/queue", ""));
    secure.call_ok(&request::create_flags("/ephemeral", 1));
    // Longer than a reload waits for connections that it will close.
    let slow_disk = Strace::delay_syncs(server.process_id(), Duration::from_millis(200));
    let (acknowledged, result) = std::thread::scope(|scope| {
        let create = request::create_flags("/queue/n", 2);
        for _ in 0..IN_FLIGHT {
            secure.send(&create);
        }
        // The new binary closes the socket, and the reset would make a slow tunnel drop the replies
        // that it has not read yet.
        let reloading = scope.spawn(|| PausedReload::begin_without_tls(server, installation));
        let mut acknowledged = 0;
        while let Some(reply) = receive_unless_closed(&mut secure) {
            assert_eq!(reply.error, 0);
            acknowledged += 1;
            secure.send(&create);
        }
        let pause = reloading.join().expect("a reload");
        drop(slow_disk);
        (acknowledged, pause.resume())
    });
    assert!(result.code == Some(0) && result.output.contains(" 1 closed"), "{result:?}");
    let reply = plain.call(&request::path(op::ALL_CHILDREN_NUMBER, "/queue"));
    assert_eq!(Reader::new(reply.body()).int(), Ok(acknowledged), "writes that were carried out");
    let mut again = Client::resume(tunnel.address, &secure.session);
    again.call_ok(&request::read(op::EXISTS, "/ephemeral", false));
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    entries
        .flat_map(|entry| match entry.file_type().expect("a type") {
            kind if kind.is_dir() => files_below(&entry.path()),
            kind if kind.is_file() => vec![entry.path()],
            _ => Vec::new(),
        })
        .collect()
}

#[test]
fn the_reload_state_is_never_written_to_disk() {
    const SECRET: &[u8] = b"carol:the password in half a request";
    let Standalone { server, installation, .. } =
        &Standalone::start(|options| options.line("preAllocSize", "64"));
    let mut client = connect(server.address());
    // One write, so that the reply shows that the server has read the beginning of the auth
    // request.
    let auth_frame = request::auth("digest", SECRET).frame(-4);
    let mut bytes = client.encode(&request::read(op::EXISTS, "/", false));
    bytes.extend(&auth_frame[..auth_frame.len() - 1]);
    client.connection.send(&bytes);
    client.receive();

    let pause = PausedReload::begin(server, installation);
    let process = Path::new("/proc").join(server.process_id().to_string());
    let mut paths = files_below(&server.directory);
    paths.extend(["cmdline", "environ"].map(|name| process.join(name)));
    let descriptors = fs::read_dir(process.join("fd")).expect("it runs").flatten();
    paths.extend(descriptors.map(|entry| entry.path()).filter(|path| path.is_file()));
    let part = &SECRET[..SECRET.len() - 1];
    paths.retain(|path| {
        fs::read(path).unwrap_or_default().windows(part.len()).any(|window| window == part)
    });
    let found: Vec<PathBuf> =
        paths.into_iter().map(|path| fs::read_link(&path).unwrap_or(path)).collect();
    let is_memory = |path: &PathBuf| path.to_string_lossy().starts_with("/memfd:");
    assert!(!found.is_empty() && found.iter().all(is_memory), "{found:?}");
    assert_eq!(pause.resume().code, Some(0));

    client.connection.send(&auth_frame[auth_frame.len() - 1..]);
    client.connection.receive(oxkeeper_testkit::TIMEOUT).expect("a reply to the login");
    assert!(identities(&mut client.connection).contains("digest:carol"));
}

#[test]
fn watch_that_is_restored_before_the_login_fires_after_a_reload_and_the_login() {
    let Standalone { server, .. } = &Standalone::start(|options| options);
    let mut owner = connect_with_digest(server.address(), "alice:secret");
    owner.call_ok(&request::create_acl("/vault", &[acl(31, "auth", "")]));
    let mut client = connect(server.address());
    client.call_ok(&request::set_watches(0, &[&["/vault"], &[], &[]]));

    reload(server);
    assert_eq!(events_after_sync(&mut client), []);
    client.add_digest_auth("alice:secret");
    assert_eq!(events_after_sync(&mut client), [(NODE_DATA_CHANGED, "/vault".to_owned())]);
}

#[test]
fn event_that_waits_for_a_login_keeps_its_acl_across_a_reload() {
    let Standalone { server, .. } = &Standalone::start(|options| options);
    let mut owner = connect_with_digest(server.address(), "alice:secret");
    let created = owner.call_ok(&request::create_acl("/vault", &[acl(31, "auth", "")]));
    let restore_watch = || {
        let mut client = connect(server.address());
        client.call_ok(&request::set_watches(created.zxid, &[&["/vault"], &[], &[]]));
        client
    };
    let (mut alice, mut bob) = (restore_watch(), restore_watch());
    owner.call_ok(&request::set_data("/vault", Some(b"new"), -1));
    owner.call_ok(&request::set_acl("/vault", &[acl(31, "world", "anyone")], -1));

    reload(server);
    alice.add_digest_auth("alice:secret");
    assert_eq!(events_after_sync(&mut alice), [(NODE_DATA_CHANGED, "/vault".to_owned())]);
    bob.add_digest_auth("bob:secret");
    assert_eq!(events_after_sync(&mut bob), []);
}
