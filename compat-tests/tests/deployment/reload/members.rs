//! The result of a member's reload says whether it is in the ensemble again.

use std::fs;

use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::servers::ensemble::Ensemble;
use oxkeeper_compat_tests::servers::reload::{
    EXIT_INVALID, EXIT_NO_RESULT, Installation, reload, try_reload,
};
use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, free_port, oxkeeper_binary};

use crate::reload::pause::PausedReload;
use crate::reload::sessions::{NODE_DATA_CHANGED, connect, events_after_sync};
use crate::reload::{OXKEEPER, plan};

/// Sets the host (0), the quorum port (1) or the election port (2) of these servers.
fn with_field(config: &str, servers: &[u8], field: usize, value: impl Fn() -> String) -> String {
    let change = |line: &str| match line.split_once('=') {
        Some((key, address)) if servers.iter().any(|id| key == format!("server.{id}")) => {
            let old = address.split([':', ';']).nth(field).expect("three fields");
            format!("{key}={}\n", address.replacen(old, &value(), 1))
        }
        _ => format!("{line}\n"),
    };
    config.lines().map(change).collect()
}

#[test]
fn a_reload_rejects_wrong_server_lines_and_applies_valid_ones() {
    const CONFIG: &str = "/zookeeper/config";
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("reload members", &plan(&files.path, &[OXKEEPER; 3], &[]));
    ensemble.start_with_leader(2);
    let server = &ensemble.members[2].server;
    let mut watcher = connect(server.address());
    let valid = fs::read_to_string(server.configuration()).expect("written");
    let port = || free_port().to_string();
    for (wrong, reason) in [
        // An empty label fails without a name server.
        (with_field(&valid, &[3], 0, || "mistyped..invalid".to_owned()), "cannot resolve"),
        (with_field(&valid, &[1, 2], 1, port), "cannot join the leader"),
        (with_field(&valid, &[1, 2], 2, port), "cannot join the leader"),
    ] {
        fs::write(server.configuration(), wrong).expect("writable");
        let outcome = try_reload(server.process_id());
        assert!(
            outcome.code == Some(EXIT_INVALID) && outcome.errors.contains(reason),
            "{outcome:?}"
        );
    }

    watcher.call_ok(&request::read(op::DATA, CONFIG, true));
    let larger = format!("{valid}\nserver.4=127.0.0.1:{}:{}:observer\n", port(), port());
    let binary = oxkeeper_binary().canonicalize().expect("built");
    let running = format!("{} from {}\n", env!("CARGO_PKG_VERSION"), binary.display());
    for (config, events) in
        [(valid, vec![]), (larger, vec![(NODE_DATA_CHANGED, CONFIG.to_owned())])]
    {
        fs::write(server.configuration(), config).expect("writable");
        let result = reload(server);
        assert!(result.ends_with(&running), "{result}");
        assert_eq!(events_after_sync(&mut watcher), events);
    }
}

#[test]
#[ignore = "the result waits for initLimit"]
fn a_member_that_does_not_rejoin_reports_a_failure() {
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("reload outside", &plan(&files.path, &[OXKEEPER; 3], &[]));
    let installation = Installation::of(&mut ensemble.members[0].server);
    ensemble.start_with_leader(2);
    let _client = connect(ensemble.address(0));
    let pause = PausedReload::begin(&ensemble.members[0].server, &installation);
    for other in 1..3 {
        ensemble.kill(other);
    }
    let outcome = pause.resume();
    assert_eq!(outcome.code, Some(EXIT_NO_RESULT), "{outcome:?}");
    assert!(outcome.errors.contains("0 connections kept, 1 closed"), "{outcome:?}");
}
