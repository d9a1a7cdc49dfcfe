//! `deleteall` with batches near `jute.maxbuffer`, and its exit codes.

use std::process::Command;

use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;

use crate::ensemble::Ensemble;

const CLI: &str = "cli";
const ZKCLI: &str = "org.apache.zookeeper.ZooKeeperMain";

#[test]
fn batches_fit_the_request_limit_and_an_incomplete_deletion_fails() {
    let mut ensemble = Ensemble::new();
    let port = ensemble.address(1).port();
    ensemble.configure(1, 0, &format!("clientPort={port}"));
    ensemble.spawn(1);

    let client = ensemble.connect(1);
    let create = |path: &str| {
        client.create(path, None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    };
    let chroot = format!("/{}", "c".repeat(1000));
    create(&chroot);
    create(&format!("{chroot}/a"));
    for number in 0..1100 {
        create(&format!("{chroot}/a/{number}{}", "é".repeat(number % 100)));
    }

    let delete_all = |frontend: &str, chroot: &str, path: &str| {
        let mut command = Command::new(crate::binary());
        command.args([frontend, "-Djute.maxbuffer=4000000", "-server"]);
        command.arg(format!("{}{chroot}", ensemble.address(1))).args(["deleteall", path]);
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).contains("Failed to delete"))
    };
    assert_eq!(delete_all(CLI, "", "/zookeeper"), (Some(1), true));
    assert_eq!(delete_all(ZKCLI, "", "/zookeeper"), (Some(1), true));
    assert_eq!(delete_all(CLI, &chroot, "/a"), (Some(0), false));
    assert!(client.get(&format!("{chroot}/a"), false).is_err());
    assert!(!ensemble.expect(1, "hlth", "findings").contains("request-size"));
}
