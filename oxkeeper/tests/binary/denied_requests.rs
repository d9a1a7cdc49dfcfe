//! Requests that an ACL denies show in the metrics and in the log of the client's server.

use crate::ensemble::Ensemble;
use oxkeeper_driver::client::{CreateMode, MultiOp, Operation, ReadOp};
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_proto::ErrorCode;
use std::fs;

fn get(path: &str) -> Operation<'_> {
    Operation::GetData { path: path.as_bytes(), watch: None }
}

fn set(path: &str) -> Operation<'_> {
    Operation::SetData { path: path.as_bytes(), data: None, version: -1 }
}

fn assert_denied(client: &ZooKeeper, operation: &Operation<'_>) {
    assert_eq!(client.call(operation).unwrap_err().code(), ErrorCode::NO_AUTH);
}

fn check_every_member(options: &str) {
    let mut ensemble = Ensemble::new();
    for id in 1..=3 {
        ensemble.configure(id, 3, options);
        ensemble.spawn(id);
    }
    let owner = ensemble.connect(1);
    let closed = [Acl { perms: 31, scheme: "ip".to_owned(), id: "192.0.2.1".to_owned() }];
    owner.create("/secret", None, &closed, CreateMode::PERSISTENT, -1).unwrap();
    owner.create("/open", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();

    for id in 1..=3 {
        let connect = |login: &str| {
            let client = ensemble.connect(id);
            client.add_auth("digest", login.as_bytes()).unwrap();
            client.sync("/").unwrap();
            client
        };

        let reader = connect("reader\nforged:hunter2");
        assert_denied(&reader, &get("/secret"));
        assert_denied(&reader, &get("/secret"));
        reader.get_acl("/secret").unwrap_err();
        reader.get_acl("/open").unwrap();
        assert_denied(&connect("hunter2"), &set("/secret"));

        let write = |path: &'static str| MultiOp::SetData {
            path: path.as_bytes(),
            data: None,
            version: -1,
        };
        connect("multi:hunter2")
            .multi(&Operation::Multi(&[write("/open"), write("/secret")]))
            .unwrap();
        let read = |path: &'static str| ReadOp::GetData { path: path.as_bytes() };
        let reads = [read("/open"), read("/secret"), read("/secret")];
        connect("multiRead:hunter2").multi(&Operation::MultiRead(&reads)).unwrap();

        // A read between two writes is answered by the thread that applies them.
        let queued = connect("queued:hunter2");
        let pending =
            [set("/open"), get("/secret"), set("/open")].map(|it| queued.send(&it).unwrap());
        assert_eq!(pending.map(|it| it.wait().is_ok()), [true, false, true]);

        ensemble.expect(id, "mntr", "zk_oxkeeper_denied_requests\t8\n");
        let log = fs::read_to_string(ensemble.home(id).join("log")).unwrap();
        let lines: Vec<&str> = log.lines().filter(|line| line.contains("with NoAuth")).collect();
        let expected = [
            ("getData", "reader?forged"),
            ("setData", "***"),
            ("multi", "multi"),
            ("multiRead", "multiRead"),
            ("getData", "queued"),
        ];
        assert_eq!(lines.len(), expected.len(), "{lines:#?}");
        for (line, (operation, user)) in lines.iter().zip(expected) {
            assert!(line.contains(&format!("NoAuth: {operation} /secret; session")), "{line}");
            assert!(line.contains(&format!("digest:{user}")) && line.contains("ip:127."), "{line}");
        }
        assert!(!log.contains("hunter2"));
    }
}

#[test]
fn denied_requests_are_counted_and_logged_once_per_client() {
    check_every_member("");
}

#[test]
fn eagerly_denied_writes_are_counted_and_logged() {
    check_every_member("enableEagerACLCheck=true");
}
