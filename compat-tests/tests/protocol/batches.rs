//! Large batches of writes on a standalone server, which a reactor commits while the log syncs the
//! next one.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::loads::load::Load;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};
use std::collections::BTreeSet;
use std::fs;

fn start(reactors: &str, options: Options) -> Server {
    let mut options = options.line("forceSync", "yes");
    options.environment.push(("OXKEEPER_REACTORS".to_owned(), reactors.to_owned()));
    Server::start(Subject::Oxkeeper, &options)
}

/// Returns the zxids in the names of the files with this prefix.
fn zxids(server: &Server, prefix: &str) -> BTreeSet<u64> {
    let names = fs::read_dir(server.data_directory().join("version-2"))
        .expect("there")
        .map(|entry| entry.expect("readable").file_name());
    names
        .filter_map(|name| u64::from_str_radix(name.to_str()?.strip_prefix(prefix)?, 16).ok())
        .collect()
}

/// No later request or ping wakes a reactor here, so a batch that nobody commits stays without
/// replies.
fn send_bursts(_name: &str, reactors: &str) {
    let server = start(reactors, Options::test_defaults());
    let mut clients = [(); 4].map(|()| Client::connect(server.address()));
    let burst = vec![request::set_data("/", Some(&[7; 1000]), -1); 40];
    let mut last_zxid = 4;
    for round in 0..400 {
        for reply in clients[round % 4].call_all_ok(&burst) {
            last_zxid += 1;
            assert_eq!(reply.zxid, last_zxid, "round {round}");
        }
    }
}

cases!(
    a_burst_is_answered_without_further_requests,
    send_bursts,
    [one_reactor("1"), four_reactors("4"),]
);

#[test]
fn a_new_log_starts_after_each_snapshot() {
    let mut server = start("4", Options::test_defaults().line("snapCount", "3000"));
    let mut load = Load::new(4, 200, 1);
    load.run(server.address(), |_| {
        server.wait_until("12 snapshots", || zxids(&server, "snapshot.").len() >= 12);
    });
    // Its sessions are transactions, so that the last snapshot has a log behind it.
    load.verify(server.address());
    let snapshots = zxids(&server, "snapshot.");
    let logs = zxids(&server, "log.");
    assert!(
        snapshots.iter().take(12).all(|zxid| logs.contains(&(zxid + 1))),
        "snapshots {snapshots:x?}, logs {logs:x?}"
    );
    assert!(server.terminate().success());
    server.restart();
    load.verify(server.address());
}
