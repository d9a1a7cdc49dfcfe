//! `ctime` and `mtime`, compared with the clock of a client on the same host.

use std::time::UNIX_EPOCH;

use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;

use crate::ensemble::Ensemble;

fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}

#[test]
fn timestamps_lie_between_request_and_reply_on_every_member() {
    let mut ensemble = Ensemble::new();
    for id in [1, 2, 3] {
        ensemble.configure(id, 3, "forceSync=no");
        ensemble.spawn(id);
    }

    // Concurrent clients keep a reactor's turn running while further requests arrive.
    let clients = [1, 2, 3, 1, 2, 3].map(|id| ensemble.connect(id));
    std::thread::scope(|scope| {
        for (number, client) in clients.iter().enumerate() {
            scope.spawn(move || {
                let path = format!("/{number}");
                let before_ms = now_ms();
                client.create(&path, None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
                let created_ms = before_ms..=now_ms();

                for _ in 0..200 {
                    let before_ms = now_ms();
                    let stat = client.set(&path, None, -1).unwrap();
                    let set_ms = before_ms..=now_ms();
                    assert!(set_ms.contains(&stat.mtime), "{set_ms:?}: {stat:?}");
                    assert!(created_ms.contains(&stat.ctime), "{created_ms:?}: {stat:?}");
                }
            });
        }
    });
}
