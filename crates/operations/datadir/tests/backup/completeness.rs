//! Files that end before their recorded end, and gaps between logs.

use super::{Server, back_up, build, refusal};
use oxkeeper_datadir::backup::Backup;
use oxkeeper_datadir::restore::{Point, check_state};
use oxkeeper_datadir::{commit_warning, txnlog};
use oxkeeper_proto::lineage::EpochStarts;
use oxkeeper_proto::{Milestone, Zxid};
use oxkeeper_store::Directories;
use oxkeeper_store::format::epoch_record::EpochRecord;
use oxkeeper_store::format::log::decode_log;
use oxkeeper_store::walk::Files;
use std::fs;
use std::path::Path;

/// Returns a server with the logs 1, b and 15, of ten transactions each, and only `snapshot.0`.
fn three_logs(directory: &Path) -> (Server, Directories) {
    let data = Directories::single(directory.join("data"));
    let mut server = Server::start(&data, 0);
    for _ in 0..3 {
        server.create(10);
        server.log.roll().unwrap();
    }
    (server, data)
}

fn record_committed(server: &Server, zxid: i64) {
    let committed = Milestone::unmarked(Zxid(zxid));
    let epochs = server.store().epochs();
    epochs.record_committed(None, committed, &EpochStarts::default(), None).unwrap();
}

fn truncate(log: &Path, records: usize) {
    let bytes = fs::read(log).unwrap();
    fs::write(log, &bytes[..decode_log(&bytes).0[records].offset]).unwrap();
}

#[test]
fn a_half_copied_backup_is_refused_with_the_zxid_that_works() {
    type Fault = fn(&Path);
    let faults: [(Fault, i64); 3] = [
        (|files| fs::remove_file(files.join("log.15")).unwrap(), 20),
        (|files| truncate(&files.join("log.15"), 4), 24),
        (|files| fs::write(files.join("oxkeeper.backup"), "").unwrap(), 30),
    ];
    for (fault, last) in faults {
        let scratch = tempfile::tempdir().unwrap();
        let backup = scratch.path().join("backup");
        back_up(&three_logs(scratch.path()).1, &backup);

        fault(&backup.join("version-2"));
        assert_eq!(refusal(&backup).1, Zxid(last));
        assert!(build(&backup, Point::Time(99_000)).is_err());

        // An older backup has no record.
        fs::remove_file(backup.join("version-2/oxkeeper.backup")).unwrap();
        assert_eq!(build(&backup, Point::End).unwrap().zxid, Zxid(last));
    }
}

#[test]
fn the_last_committed_zxid_shows_a_lost_end_but_never_cuts_a_state() {
    let scratch = tempfile::tempdir().unwrap();
    let (server, data) = three_logs(scratch.path());
    record_committed(&server, 25);
    assert_eq!(build(&data.data, Point::End).unwrap().zxid, Zxid(30));

    truncate(&data.logs().join("log.15"), 2);
    assert_eq!(refusal(&data.data).1, Zxid(22));

    let target = scratch.path().join("backup");
    let mut backup = Backup::open(data, &target).unwrap();
    assert_eq!(backup.pass(None).unwrap().transactions, 22);
    assert!(backup.verify(&|_| {}).unwrap_err().message.contains("--to-zxid 0x16"));
    assert_eq!(refusal(&target).1, Zxid(22));
}

#[test]
fn a_source_that_has_lost_committed_transactions_does_not_displace_their_copy() {
    let scratch = tempfile::tempdir().unwrap();
    let (server, data) = three_logs(scratch.path());
    let backup = scratch.path().join("backup");
    record_committed(&server, 30);
    back_up(&data, &backup);

    truncate(&data.logs().join("log.15"), 2);
    assert!(back_up(&data, &backup).notes.concat().contains("log.15 is corrupt"));
    assert_eq!(build(&backup, Point::End).unwrap().zxid, Zxid(30));
}

#[test]
fn a_corrupt_snapshot_beyond_the_logs_is_refused() {
    let scratch = tempfile::tempdir().unwrap();
    let (mut server, data) = three_logs(scratch.path());
    server.snapshot();
    fs::write(data.snapshots().join("snapshot.1e"), "corrupt").unwrap();
    assert_eq!(build(&data.data, Point::End).unwrap().zxid, Zxid(30));

    fs::remove_file(data.logs().join("log.15")).unwrap();
    assert_eq!(refusal(&data.data).1, Zxid(20));
}

#[test]
fn an_export_gets_the_verdict_of_a_restore() {
    let scratch = tempfile::tempdir().unwrap();
    let (mut server, data) = three_logs(scratch.path());
    server.digest_error = 1;
    server.create(2);
    let files = Files::of(&data).unwrap();
    let check = |zxid, ignores| check_state(&files, Zxid(zxid), ignores, "--at", &|_| {});

    assert_eq!(refusal(&data.data).1, Zxid(30));
    assert!(check(30, false).unwrap().is_confirmed);
    assert!(check(32, false).err().unwrap().message.contains("--at 0x1e"));
    assert!(check(32, true).unwrap().is_overridden);
}

#[test]
fn only_transactions_that_are_not_proven_committed_get_a_warning() {
    let scratch = tempfile::tempdir().unwrap();
    let data = Directories::single(scratch.path().join("data"));
    let mut server = Server::start(&data, 0);
    for epoch in [1, 2] {
        server.tree.set_last_zxid(Zxid::new(epoch, 0));
        server.create(5);
        server.log.roll().unwrap();
    }
    let is_committed = |directories: &Directories, epoch, counter| {
        commit_warning(&Files::of(directories).unwrap(), Zxid::new(epoch, counter)).is_none()
    };
    assert!(is_committed(&data, 2, 5), "a standalone server");

    let last_committed = Some(Milestone::unmarked(Zxid::new(2, 3)));
    let record = EpochRecord { server: Some(1), last_committed, ..EpochRecord::default() };
    fs::write(data.snapshots().join("oxkeeper.epochs"), record.to_text()).unwrap();
    let backup = Directories::single(scratch.path().join("backup"));
    back_up(&data, &backup.data);
    for directories in [&data, &backup] {
        let verdicts = [(1, 5), (2, 3), (2, 4)].map(|it| is_committed(directories, it.0, it.1));
        assert_eq!(verdicts, [true, true, false]);
    }

    // A leader's snapshot has replaced the end of the first epoch.
    fs::remove_file(data.logs().join("log.200000001")).unwrap();
    server.snapshot();
    assert!(!is_committed(&data, 1, 5));
}

#[test]
fn a_gap_between_logs_is_covered_only_by_a_snapshot_behind_it() {
    let scratch = tempfile::tempdir().unwrap();
    let data = Directories::single(scratch.path().join("data"));
    let mut server = Server::start(&data, 0);
    for _ in 0..3 {
        server.create(10);
        server.snapshot();
    }
    let path = |name: &str| data.logs().join(name);
    let covers = |names: &[&str]| -> Vec<_> {
        let paths: Vec<_> = names.iter().map(|name| path(name)).collect();
        let gaps = txnlog::gaps_between(&Vec::from_iter(paths.iter().map(|it| &**it)), None);
        gaps.unwrap().into_iter().map(|(gap, cover)| (gap.after, cover)).collect()
    };

    assert_eq!(covers(&["log.15", "log.1", "log.b"]), []);
    fs::remove_file(path("log.b")).unwrap();
    for cover in ["snapshot.14", "snapshot.1e"] {
        assert_eq!(covers(&["log.15", "log.1"]), [(Zxid(10), Some(cover.to_owned()))]);
        fs::write(path(cover), "corrupt").unwrap();
    }
    assert_eq!(covers(&["log.15", "log.1"]), [(Zxid(10), None)]);
}

#[test]
fn a_backup_copies_the_logs_before_a_missing_one_and_fails() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, target) = (super::separate(scratch.path()), scratch.path().join("backup"));
    Server::start(&data, 0).create(5);
    Server::start(&data, 5).create(5);
    fs::remove_file(data.logs().join("log.6")).unwrap();

    let failure = Backup::open(data, &target).unwrap().pass(None).unwrap_err();
    assert!(failure.message.contains("log.6"), "{failure}");
    assert_eq!(refusal(&target).1, Zxid(5));
}

#[test]
fn a_gap_before_an_empty_last_log_fails_the_backup() {
    let scratch = tempfile::tempdir().unwrap();
    let backup = scratch.path().join("backup");
    let (server, data) = three_logs(scratch.path());
    drop(server);
    truncate(&data.logs().join("log.b"), 4);
    fs::write(data.logs().join("log.15"), "").unwrap();

    let mut running = Backup::open(data.clone(), &backup).unwrap();
    running.pass(None).unwrap();
    assert!(running.verify(&|_| {}).unwrap_err().message.contains("--to-zxid 0xe"));
    assert_eq!(refusal(&backup).1, Zxid(14));
}
