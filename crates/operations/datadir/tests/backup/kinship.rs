//! A server that has lost its data, as opposed to one that continues the backup in another way.

use super::{Server, back_up, build};
use oxkeeper_datadir::backup::Backup;
use oxkeeper_datadir::loss;
use oxkeeper_datadir::restore::Point;
use oxkeeper_proto::Zxid;
use oxkeeper_store::Directories;
use std::fs;

#[test]
fn a_wiped_server_is_a_loss_whatever_its_zxids_are() {
    // No write yet, fewer or more than before, and a later epoch.
    for (epoch, writes) in [(0, 0), (0, 3), (0, 40), (5, 3)] {
        for has_logs in [true, false] {
            let scratch = tempfile::tempdir().unwrap();
            let data = Directories::single(scratch.path().join("data"));
            let backup = scratch.path().join("backup");
            let mut server = Server::start(&data, 0);
            server.create(20);
            if !has_logs {
                server.snapshot();
                for name in ["log.1", "snapshot.0"] {
                    fs::remove_file(data.logs().join(name)).unwrap();
                }
            }
            let digest = server.tree.digest();
            drop(server);
            back_up(&data, &backup);

            fs::remove_dir_all(&data.data).unwrap();
            let mut server = Server::start(&data, 100);
            server.tree.set_last_zxid(Zxid::new(epoch, 0));
            server.create(writes);
            for _ in 0..2 {
                back_up(&data, &backup);
                assert_eq!(loss::unacknowledged(&backup), [backup.join("earlier-1")]);
            }
            let digest_of = |name| build(&backup.join(name), Point::End).unwrap().tree.digest();
            assert_eq!(["earlier-1", "version-2"].map(digest_of), [digest, server.tree.digest()]);

            assert!(!loss::acknowledge(&backup, "earlier-2").unwrap());
            assert_eq!(loss::check(&backup).unwrap_err().exit_code, 3);
            assert!(loss::acknowledge(&backup, "earlier-1").unwrap());
            back_up(&data, &backup);
            loss::check(&backup).unwrap();
            assert_eq!(digest_of("earlier-1"), digest);
        }
    }
}

#[test]
fn an_old_state_without_znodes_is_no_loss() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    server.path_prefix = "/zookeeper/n";
    server.create(5);
    drop(server);
    back_up(&data, &backup);

    fs::remove_dir_all(&data.data).unwrap();
    Server::start(&data, 100).create(3);
    back_up(&data, &backup);
    loss::check(&backup).unwrap();
}

#[test]
fn a_member_that_waits_for_its_leaders_data_is_no_loss() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    server.create(20);
    let mut running = Backup::open(data.clone(), &backup).unwrap();
    running.pass(None).unwrap();
    server.create(5);
    server.snapshot();
    let from_leader = fs::read(data.snapshots().join("snapshot.19")).unwrap();
    drop(server);

    fs::remove_dir_all(&data.data).unwrap();
    drop(Server::start(&data, 0));
    fs::write(data.snapshots().join("currentEpoch"), "0").unwrap();
    assert!(!running.pass(None).unwrap().is_complete);
    assert!(running.verify(&|_| {}).unwrap_err().message.contains("Nothing was backed up"));
    assert_eq!(build(&backup, Point::End).unwrap().zxid, Zxid(20));

    fs::write(data.snapshots().join("snapshot.19"), from_leader).unwrap();
    assert!(running.pass(None).unwrap().is_complete);
    loss::check(&backup).unwrap();
    assert_eq!(build(&backup, Point::End).unwrap().zxid, Zxid(25));
}

#[test]
fn epoch_marks_that_outlast_the_data_under_zookeeper_are_no_kinship() {
    for epoch in [0, 5] {
        let scratch = tempfile::tempdir().unwrap();
        let data = Directories::single(scratch.path().join("data"));
        let backup = scratch.path().join("backup");
        Server::start(&data, 0).create(20);
        // The next start records the first transaction.
        drop(Server::start(&data, 20));
        back_up(&data, &backup);
        let record = data.snapshots().join("oxkeeper.epochs");
        let outdated = fs::read_to_string(&record).unwrap();
        assert!(outdated.contains("begin 1 "), "{outdated}");

        fs::remove_dir_all(&data.data).unwrap();
        let mut server = Server::start(&data, 100);
        server.tree.set_last_zxid(Zxid::new(epoch, 0));
        server.create(30);
        drop(server);
        fs::write(&record, outdated).unwrap();
        if epoch > 0 {
            fs::write(data.snapshots().join("acceptedEpoch"), epoch.to_string()).unwrap();
        }

        back_up(&data, &backup);
        assert_eq!(loss::unacknowledged(&backup), [backup.join("earlier-1")]);
    }
}
