//! Daily states beside the newest snapshots.

use super::{Server, assert_in_gap, build, files};
use oxkeeper_datadir::Retention;
use oxkeeper_datadir::backup::Backup;
use oxkeeper_datadir::restore::Point;
use oxkeeper_proto::Zxid;
use oxkeeper_store::Directories;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

const DAY_MS: i64 = 86_400_000;

/// Runs a scheduled backup. Returns the transactions that it has copied, and the oldest time.
fn run(data: &Directories, to: &Path, day: i64, days: usize) -> (u64, Option<i64>) {
    let mut backup = Backup::open(data.clone(), to).unwrap();
    let pass = backup.pass(Some(3)).unwrap();
    backup.verify(&|_| {}).unwrap();
    if backup.lacks_daily_state(day * DAY_MS) {
        backup.add_daily_state(day * DAY_MS);
    }
    backup.retain(Retention { snapshots: 3, days }, &mut Vec::new()).unwrap();
    (pass.transactions, backup.oldest_time_ms())
}

/// Writes 5 transactions before a day's first backup, and 45 with five snapshots after it.
fn one_day(server: &mut Server, data: &Directories, backup: &Path, day: i64) {
    server.create(5);
    run(data, backup, day, 3);
    for _ in 0..5 {
        server.create(9);
        server.snapshot();
    }
    run(data, backup, day, 3);
}

#[test]
fn the_last_days_keep_one_state_each_without_the_logs_between() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    // The clock jumps, in both directions.
    for day in [10, 11, 5000, 12, 13] {
        one_day(&mut server, &data, &backup, day);
    }

    let is_kept = |zxid| build(&backup, Point::Zxid(Zxid(zxid))).is_ok();
    assert_eq!([5, 55, 105, 155, 205].map(is_kept), [false, false, true, true, true]);
    assert_in_gap(&backup, 130_000, [Zxid(114), Zxid(150)]);

    // The source still has every log, which must not be copied again.
    let kept = files(&backup);
    assert_eq!(run(&data, &backup, 13, 3), (0, Some(101_000)));
    assert_eq!(files(&backup), kept);

    run(&data, &backup, 13, 0);
    assert_eq!(files(&backup).iter().filter(|name| name.starts_with("snapshot")).count(), 3);
}

#[test]
fn a_deleted_end_of_an_epoch_is_a_gap_even_if_digests_are_ignored() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    server.create(5);
    run(&data, &backup, 1, 3);
    server.log.roll().unwrap();
    server.create(5);
    server.log.roll().unwrap();
    server.tree.set_last_zxid(Zxid::new(1, 0));
    for _ in 0..3 {
        server.create(5);
        server.snapshot();
    }
    run(&data, &backup, 1, 3);
    assert!(!files(&backup).contains(&"log.6".to_owned()));

    let from = Directories::single(&backup);
    let point = Point::Zxid(Zxid::new(1, 2));
    let built = oxkeeper_datadir::restore::build(&from, point, true, &super::NumericCalendar);
    assert!(built.err().unwrap().message.contains("--to-zxid 0x5"));
}

#[test]
fn daily_states_survive_a_corrupt_record() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    for day in [10, 11] {
        one_day(&mut server, &data, &backup, day);
    }
    for (name, day) in [("snapshot.0", 10), ("snapshot.32", 11)] {
        let file = File::open(backup.join("version-2").join(name)).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_hours(24 * day)).unwrap();
    }

    fs::write(backup.join("version-2/oxkeeper.backup"), "").unwrap();
    let mut reopened = Backup::open(data.clone(), &backup).unwrap();
    let notes = reopened.pass(Some(3)).unwrap().notes;
    assert!(notes.concat().contains("oxkeeper.backup is corrupt"), "{notes:?}");
    reopened.retain(Retention { snapshots: 3, days: 3 }, &mut Vec::new()).unwrap();

    for zxid in [5, 55, 100] {
        assert_eq!(build(&backup, Point::Zxid(Zxid(zxid))).unwrap().zxid, Zxid(zxid));
    }
}
