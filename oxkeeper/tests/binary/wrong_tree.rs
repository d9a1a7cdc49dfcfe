//! One member's tree is silently wrong, as a ZooKeeper bug can leave it before a migration
//! (`quorum-decides-digest`).

use std::fs;
use std::process::Command;

use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_ledger::{replay, set_snapshot_zxid, write_tree_snapshot};
use oxkeeper_proto::records::{CreateTxn, DeleteTxn, SetDataTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_store::snapshot::SnapshotEnd;
use oxkeeper_store::{Directories, OpenOptions, RealDisk};
use oxkeeper_testkit::{wait_for, wait_until};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};

use crate::ensemble::Ensemble;

const PATH: &str = "/account";
const RIGHT: &[u8] = b"100";
const WRONG: &[u8] = b"900";

/// Returns three stopped members at the same zxid, of which one has a wrong value.
fn stopped_ensemble(wrong: usize) -> Ensemble {
    let ensemble = stopped_after_create(CreateMode::PERSISTENT);
    falsify(&Directories::single(ensemble.home(wrong)), |tree| {
        let change = SetDataTxn { path: Some(PATH.into()), data: Some(WRONG), version: 0 };
        apply(tree, Txn::SetData(change));
    });
    ensemble
}

/// Returns three stopped members whose last transaction has created [`PATH`].
fn stopped_after_create(mode: CreateMode) -> Ensemble {
    let mut ensemble = Ensemble::new();
    for id in 1..=3 {
        ensemble.configure(id, 3, "minSessionTimeout=120000\nmaxSessionTimeout=120000");
        ensemble.spawn(id);
    }
    for id in 1..=3 {
        ensemble.expect(id, "srvr", "Mode: ");
    }

    // The session stays open, so that the create is the last transaction.
    let client = ensemble.connect(1);
    client.create(PATH, Some(RIGHT), &Acl::open(), mode, -1).unwrap();
    for id in 1..=3 {
        ensemble.wait_until_logged(id, PATH);
    }
    ensemble.kill_all();
    ensemble
}

/// Applies a transaction of a session that no server has opened.
fn apply(tree: &mut Tree, txn: Txn<'_>) {
    let zxid = tree.last_zxid().0;
    let header = TxnHeader { client_id: 7, zxid, kind: txn.op().0, ..TxnHeader::default() };
    tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink);
}

/// Replaces a member's history by the snapshot of a wrong tree, as if a leader had sent it.
fn falsify(directories: &Directories, change: impl FnOnce(&mut Tree)) {
    let options = OpenOptions { role: oxkeeper_store::Role::VOTER, ..OpenOptions::default() };
    let mut opened =
        oxkeeper_ledger::open(&RealDisk::shared(), directories, &options, TreeOptions::default())
            .unwrap();
    let snapshot = opened.snapshot.unwrap();
    let mut tree = snapshot.state;
    set_snapshot_zxid(&mut tree, snapshot.zxid, snapshot.digest);
    assert!(replay(&mut tree, &opened.log, |_, _| {}, |_| {}).unwrap());

    let zxid = opened.last_zxid;
    change(&mut tree);

    let writer = opened.store.staged_snapshot_writer(zxid).unwrap();
    write_tree_snapshot(&mut tree, writer, SnapshotEnd::default()).unwrap();
    opened.store.adopt_staged(zxid).unwrap();
}

fn value(ensemble: &Ensemble, id: usize) -> Vec<u8> {
    ensemble.expect(id, "srvr", "Mode: ");
    ensemble.connect(id).get(PATH, false).unwrap().0.unwrap()
}

fn has_replaced_data(ensemble: &Ensemble, id: usize) -> bool {
    let mut files = fs::read_dir(ensemble.home(id).join("version-2")).unwrap().flatten();
    files.any(|file| file.file_name().to_string_lossy().contains(".mismatch-"))
}

fn preflight(ensemble: &Ensemble, id: usize) -> String {
    let mut preflight = Command::new(crate::binary());
    preflight.args(["preflight", "zoo.cfg"]).current_dir(ensemble.home(id));
    String::from_utf8(preflight.output().unwrap().stdout).unwrap()
}

/// Returns stopped members, of which the intact server 2 has logged digests of the wrong server 3.
fn stopped_after_wrong_leader() -> Ensemble {
    let mut ensemble = stopped_ensemble(3);
    ensemble.spawn(2);
    ensemble.spawn(3);
    for path in ["/a", "/b", "/c"] {
        ensemble.create(2, path);
    }
    ensemble.kill_all();
    ensemble
}

/// Runs servers 2 and 3 alone, twice, and then with server 1. Server 3 leads first.
fn assert_only_a_quorum_repairs(wrong: usize) {
    let mut ensemble = stopped_ensemble(wrong);
    for start in ["first", "second"] {
        ensemble.kill_all();
        ensemble.spawn(2);
        ensemble.spawn(3);
        for id in [2, 3] {
            assert_eq!(value(&ensemble, id), if id == wrong { WRONG } else { RIGHT }, "{start}");
        }
        for id in [2, 3] {
            ensemble.expect(id, "hlth", "digest mismatch at zxid");
        }
    }

    let report = preflight(&ensemble, 2);
    let is_problem = |line: &str| line.starts_with("PROBLEM") && line.contains("digest mismatch");
    assert!(report.lines().any(is_problem), "{report}");

    ensemble.spawn(1);
    wait_for("the repair", || has_replaced_data(&ensemble, wrong).then_some(()));
    for id in 1..=3 {
        assert_eq!(value(&ensemble, id), RIGHT, "server {id}");
        assert_eq!(has_replaced_data(&ensemble, id), id == wrong, "server {id}");
    }
}

#[test]
fn a_wrong_leader_is_repaired_once_a_quorum_can_decide() {
    assert_only_a_quorum_repairs(3);
}

#[test]
fn a_wrong_follower_is_repaired_once_a_quorum_can_decide() {
    assert_only_a_quorum_repairs(2);
}

#[test]
fn a_mismatch_in_a_log_of_zookeeper_costs_neither_vote_nor_tree() {
    let mut ensemble = stopped_after_wrong_leader();
    let files = ensemble.home(2).join("version-2");

    fs::remove_file(files.join("oxkeeper.epochs")).unwrap();
    let report = preflight(&ensemble, 2);
    assert!(report.contains("A start replaces this server's data"), "{report}");

    for file in fs::read_dir(&files).unwrap().flatten() {
        if file.file_name().to_string_lossy().starts_with("oxkeeper.") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    let report = preflight(&ensemble, 2);
    let is_problem = |line: &str| line.starts_with("PROBLEM") && line.contains("keeps its vote");
    assert!(report.lines().any(is_problem), "{report}");

    // Only the first start can see that ZooKeeper wrote last.
    for _ in 0..2 {
        ensemble.spawn(2);
        ensemble.expect(2, "hlth", "digest mismatch at zxid");
        ensemble.kill(2);
    }
    ensemble.spawn(2);
    ensemble.spawn(3);
    assert_eq!(value(&ensemble, 2), RIGHT);
    assert!(!has_replaced_data(&ensemble, 2));
}

#[test]
fn a_copy_of_the_wrong_leader_outvotes_no_intact_member_also_after_a_restart() {
    let mut ensemble = stopped_after_wrong_leader();
    fs::remove_dir_all(ensemble.home(1).join("version-2")).unwrap();
    ensemble.spawn(2);
    ensemble.spawn(3);
    if ensemble.expect(3, "srvr", "Mode: ").starts_with("follower") {
        // Server 2 has logged more. Once both are level, the higher id wins.
        ensemble.kill(2);
        ensemble.spawn(2);
    }
    ensemble.expect(3, "srvr", "Mode: leader");

    for path in ["/first", "/second"] {
        ensemble.spawn(1);
        assert_eq!(value(&ensemble, 1), WRONG);
        ensemble.create(1, path);
        assert_eq!(value(&ensemble, 2), RIGHT);
        ensemble.kill(1);
    }
    assert!(!has_replaced_data(&ensemble, 2));
}

/// Returns stopped members with a lock, whose owner on these servers is a session that is gone.
fn stopped_with_orphan(ids: &[usize]) -> Ensemble {
    let ensemble = stopped_after_create(CreateMode::EPHEMERAL);
    for &id in ids {
        falsify(&Directories::single(ensemble.home(id)), |tree| {
            let path = Some(PATH.into());
            apply(tree, Txn::Delete(DeleteTxn { path: path.clone() }));
            apply(tree, Txn::Create(CreateTxn { path, ephemeral: true, ..CreateTxn::default() }));
        });
    }
    ensemble
}

fn wait_until_deleted(ensemble: &Ensemble, id: usize) {
    let client = ensemble.connect(id);
    wait_until("the deletion", || client.exists(PATH, false).unwrap().is_none());
}

#[test]
fn members_delete_a_shared_orphan_at_one_zxid() {
    let mut ensemble = stopped_with_orphan(&[1, 2, 3]);
    for id in 1..=3 {
        ensemble.spawn(id);
    }

    let roots = [1, 2, 3].map(|id| {
        wait_until_deleted(&ensemble, id);
        ensemble.connect(id).exists("/", false).unwrap().unwrap().pzxid
    });
    assert_eq!(roots, [roots[0]; 3]);
    assert!((1..=3).all(|id| !has_replaced_data(&ensemble, id)));
}

#[test]
fn a_leaders_orphan_does_not_cost_a_live_session_its_znode() {
    let mut ensemble = stopped_with_orphan(&[3]);
    ensemble.spawn(2);
    ensemble.spawn(3);
    ensemble.create(3, "/written");
    ensemble.expect(3, "hlth", "differs from that of server 2");
    assert!(ensemble.connect(3).exists(PATH, false).unwrap().is_some());

    // Like ZooKeeper, the follower now answers no poll, so the leader closes the orphan's session.
    ensemble.terminate(2);
    ensemble.terminate(3);
    ensemble.configure(3, 3, "initLimit=10\nminSessionTimeout=120000\nmaxSessionTimeout=120000");
    ensemble.spawn(3);
    ensemble.spawn_with(2, &["-Dzookeeper.digest.enabled=false"]);
    ensemble.expect(3, "srvr", "Mode: leader");
    wait_until_deleted(&ensemble, 3);
    assert_eq!(value(&ensemble, 2), RIGHT);
}

#[test]
fn a_member_that_has_lost_a_live_session_is_repaired_and_does_not_close_it() {
    for wrong in [2, 3] {
        let mut ensemble = stopped_after_create(CreateMode::EPHEMERAL);
        falsify(&Directories::single(ensemble.home(wrong)), |tree| {
            // Closing the session and creating its znode again leaves it without the session.
            let before = tree.get(PATH).unwrap().stat();
            let header = TxnHeader {
                client_id: before.ephemeral_owner,
                zxid: before.czxid,
                time: before.ctime,
                ..TxnHeader::default()
            };
            let create = CreateTxn {
                path: Some(PATH.into()),
                data: Some(RIGHT),
                ephemeral: true,
                ..CreateTxn::default()
            };
            for txn in [Txn::CloseSession(None), Txn::Create(create)] {
                tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink);
            }
        });

        ensemble.spawn(2);
        ensemble.spawn(3);
        ensemble.expect(wrong, "hlth", "digest mismatch at zxid");
        ensemble.spawn(1);
        wait_until("the repair", || has_replaced_data(&ensemble, wrong));
        for id in 1..=3 {
            assert_eq!(value(&ensemble, id), RIGHT, "server {id}");
        }
    }
}
