//! Failed reloads: the old server continues if the new one cannot start, and a crash during a
//! reload loses nothing.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::ReceiveError;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::loads::load::{Load, wait_for_replies};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Mode};
use oxkeeper_compat_tests::servers::reload::{
    EXIT_INVALID, EXIT_NO_RESULT, EXIT_RESTART_REQUIRED, Installation, reload, try_reload,
};
use oxkeeper_compat_tests::servers::subject::{Server, TemporaryDirectory, oxkeeper_binary};
use oxkeeper_testkit::{TIMEOUT, is_soak, seed};

use crate::reload::pause::PausedReload;
use crate::reload::sessions::{
    NODE_DATA_CHANGED, PERSISTENT_WATCH, connect, connect_with_sasl, events_after_sync,
};
use crate::reload::{OXKEEPER, Standalone, configure, plan};

/// A client that shows that its server still writes and fires watches.
struct Probe(Client);

impl Probe {
    fn of(server: &Server) -> Probe {
        let mut client = connect_with_sasl(server.address(), "bob", "bobsecret");
        client.call_ok(&request::add_watch("/", PERSISTENT_WATCH));
        Probe(client)
    }

    #[track_caller]
    fn assert_served(&mut self) {
        self.0.call_ok(&request::set_data("/", None, -1));
        assert_eq!(events_after_sync(&mut self.0), [(NODE_DATA_CHANGED, "/".to_owned())]);
    }

    /// Asks for a reload that the server must refuse, with a reason that has this text.
    #[track_caller]
    fn assert_reload_refused(&mut self, server: &Server, code: i32, reason: &str) {
        let logged = server.log().len();
        let outcome = try_reload(server.process_id());
        assert!(outcome.code == Some(code) && outcome.errors.contains(reason), "{outcome:?}");
        server.wait_until("the reason in the log", || {
            server.log()[logged..]
                .split_once("Reload refused")
                .is_some_and(|(_, rest)| rest.contains(reason))
        });
        self.assert_served();
    }
}

#[test]
fn a_broken_configuration_leaves_the_old_server_running() {
    let Standalone { server, .. } = &mut Standalone::start(|options| options);
    let mut probe = Probe::of(server);
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let taken_port = taken.local_addr().expect("bound").port().to_string();
    let elsewhere = server.directory.join("elsewhere").display().to_string();
    let valid = server.options.clone();
    type Lines<'a> = &'a [(&'a str, &'a str)];
    let cases: &[(Lines, i32, &str)] = &[
        (&[("tickTime", "abc")], EXIT_INVALID, "tickTime"),
        (&[("clientPort", &taken_port)], EXIT_INVALID, &taken_port),
        (
            &[("secureClientPort", "0"), ("ssl.keyStore.location", "/none.pem")],
            EXIT_INVALID,
            "/none.pem",
        ),
        (&[("dataDir", &elsewhere)], EXIT_RESTART_REQUIRED, "dataDir"),
        (&[("dataLogDir", &elsewhere)], EXIT_INVALID, "move the files"),
    ];
    for (lines, code, reason) in cases {
        configure(server, lines);
        probe.assert_reload_refused(server, *code, reason);
        server.options = valid.clone();
    }
    assert!(!Path::new(&elsewhere).exists(), "the check has made a directory");
    fs::remove_file(server.configuration()).expect("written");
    probe.assert_reload_refused(server, EXIT_INVALID, "zoo.cfg");
    server.write_configuration();
    let jaas = server.directory.join("server.jaas");
    fs::write(&jaas, "Server {").expect("writable");
    probe.assert_reload_refused(server, EXIT_INVALID, "server.jaas");
    fs::write(&jaas, oxkeeper_compat_tests::servers::client_security::JAAS).expect("writable");
    reload(server);
    probe.assert_served();
}

#[test]
fn a_broken_binary_leaves_the_old_server_running() {
    let Standalone { server, installation, .. } = &Standalone::start(|options| options);
    let mut probe = Probe::of(server);
    let binary = fs::read(oxkeeper_binary()).expect("built");
    let mut cases: Vec<(&[u8], u32)> = vec![
        (b"", 0o755),
        (b"\x00\x01garbage", 0o755),
        (&binary[..100_000], 0o755),
        (b"#!/bin/sh\nexit 0\n", 0o644),
        (b"#!/bin/sh\nexit 0\n", 0o755),
        (b"#!/bin/sh\necho 'error while loading shared libraries' >&2; exit 127\n", 0o755),
        (b"#!/bin/sh\nkill -KILL $$\n", 0o755),
        (b"#!/bin/sh\nhead -c 1000000 /dev/zero\n", 0o755),
        (b"#!/none\n", 0o755),
    ];
    if is_soak() {
        // The server waits 20 s for it.
        cases.push((b"#!/bin/sh\nexec sleep 100\n", 0o755));
    }
    for (content, mode) in cases {
        println!("{:o}: {}", mode, content[..content.len().min(80)].escape_ascii());
        installation.write(content, mode);
        probe.assert_reload_refused(server, EXIT_INVALID, "bin/oxkeeper");
    }
    fs::remove_file(&installation.path).expect("written");
    probe.assert_reload_refused(server, EXIT_INVALID, "bin/oxkeeper");
    installation.link(&oxkeeper_binary());
    reload(server);
    probe.assert_served();
}

#[test]
fn a_refused_reload_causes_no_leader_change() {
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("reload refused", &plan(&files.path, &[OXKEEPER; 3], &[]));
    ensemble.start_with_leader(2);
    let leader = &mut ensemble.members[2].server;
    let mut probe = Probe::of(leader);
    configure(leader, &[("syncLimit", "abc")]);
    probe.assert_reload_refused(leader, EXIT_INVALID, "syncLimit");
    assert_eq!(ensemble.mode(2), Some(Mode::Leader));
}

#[test]
fn a_reload_is_refused_if_a_session_would_time_out() {
    let Standalone { server, .. } = &Standalone::start(|options| {
        options.line("minSessionTimeout", "1").line("tickTime", "60000")
    });
    let mut probe = Probe::of(server);
    // Sessions expire at ticks, so this one outlives its timeout by far, unless a tick falls just
    // here. Only that set-up is tried again.
    server.wait_until("a refusal while the session lives", || {
        let mut short = Client::with_session_timeout(server.address(), 3);
        let outcome = try_reload(server.process_id());
        let has_lived = short.try_call(&request::without_body(op::CLOSE_SESSION)).is_ok();
        let is_refused = outcome.code == Some(EXIT_RESTART_REQUIRED)
            && ["pause", "session timeout"].iter().all(|text| outcome.errors.contains(text));
        assert!(is_refused || !has_lived, "{outcome:?}");
        is_refused
    });
    probe.assert_served();
    reload(server);
    probe.assert_served();
}

/// First exactly between the two binarys, then after each line that a reload logs.
#[test]
fn a_kill_during_a_reload_loses_no_write_or_session() {
    let Standalone { server, installation, .. } = &mut Standalone::start(|options| options);
    let address = server.address();
    let mut load = Load::new(3, 8, seed());
    let moments = [None, Some("Reload: checking"), Some("Reload: handing"), Some("Reloaded after")];
    for moment in moments.into_iter().cycle().take(if is_soak() { 100 } else { moments.len() }) {
        let mut client = connect(address);
        load.run(address, |progress| {
            wait_for_replies(progress, 50);
            match moment {
                None => kill_in_the_pause(server, installation),
                Some(line) => kill_after(server, line),
            }
        });
        assert_eq!(client.connection.receive(TIMEOUT), Err(ReceiveError::Closed));
        server.restart();
        load.verify(address);
        Client::resume(address, &client.session);
    }
}

fn kill_in_the_pause(server: &mut Server, installation: &Installation) {
    let pause = PausedReload::begin(server, installation);
    server.kill();
    let outcome = pause.outcome();
    assert_eq!(outcome.code, Some(EXIT_NO_RESULT), "{outcome:?}");
}

fn kill_after(server: &mut Server, line: &str) {
    let logged = server.log().len();
    let process = server.process_id();
    let command = std::thread::spawn(move || try_reload(process));
    let wait = oxkeeper_testkit::Wait::DEFAULT.every(std::time::Duration::from_millis(1));
    wait.until(line, || server.log()[logged..].contains(line));
    server.kill();
    let outcome = command.join().expect("no panic");
    assert!(matches!(outcome.code, Some(0 | EXIT_NO_RESULT)), "{outcome:?}");
}
