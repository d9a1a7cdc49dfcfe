//! `deleteall` with batches near `jute.maxbuffer`, and its exit codes.

use std::process::Command;

use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;

use crate::ensemble::Ensemble;

const CLI: &str = "cli";
const ZKCLI: &str = "org.apache.zookeeper.ZooKeeperMain";

#[test]
fn batches_fit_the_request_limit_and_only_zkcli_hides_a_failure() {
    let mut ensemble = Ensemble::new();
    let port = ensemble.address(1).port();
    ensemble.configure(1, 0, &format!("clientPort={port}\njute.maxbuffer=10000"));
    ensemble.spawn(1);

    let client = ensemble.connect(1);
    let create = |path: &str| {
        client.create(path, None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    };
    let chroot = format!("/{}", "c".repeat(500));
    create(&chroot);
    create(&format!("{chroot}/a"));
    for number in 0..100 {
        create(&format!("{chroot}/a/{number}{}", "é".repeat(number)));
    }

    let delete_all = |frontend: &str, limit: usize| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
        command.args([frontend, &format!("-Djute.maxbuffer={limit}"), "-server"]);
        command.arg(format!("{}{chroot}", ensemble.address(1))).args(["deleteall", "/a"]);
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).contains("Failed to delete"))
    };
    assert_eq!(delete_all(CLI, 1_000_000), (Some(1), true));
    assert_eq!(delete_all(ZKCLI, 1_000_000), (Some(0), true));
    assert_eq!(delete_all(CLI, 10_000), (Some(0), false));
    assert!(client.get(&format!("{chroot}/a"), false).is_err());
}
