//! A server with a `dataLogDir` whose disk goes missing, and all the ways in which such directories
//! change on purpose.

use crate::common;

use crate::common::{payload, shared, write_snapshot};
use oxkeeper_proto::{EpochStarts, Milestone, Standing, Zxid};
use oxkeeper_store::disk::Stored;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::snapshot::SnapshotEnd;
use oxkeeper_store::txn_log::directory::LogDirectory;
use oxkeeper_store::{Directories, Disk as _, LogOptions, OpenOptions, Store, TxnLog};
use std::error::Error;
use std::io::Write as _;
use std::path::Path;

type Outcome<T> = Result<T, Box<dyn Error>>;

const DATA: &str = "/data/version-2";
const LOGS: &str = "/logs/version-2";
/// The time of all transactions of [`payload`].
const WRITTEN_MS: i64 = 0x1a2_015b_f1e5;

fn directories_at(data: &str, log: &str) -> Directories {
    Directories { data: data.into(), log: log.into() }
}

fn default_directories() -> Directories {
    directories_at("/data", "/logs")
}

fn open(disk: &SimDisk, at: &Directories) -> Outcome<Store> {
    let mut opened =
        Store::open_with_reader(&shared(disk), at, &OpenOptions::default(), read_opaque_body)?;
    if opened.needs_snapshot {
        write_snapshot(&mut opened.store, Zxid::ZERO, Compression::None, 8)?;
    }
    Ok(opened.store)
}

/// Starts a standalone server.
fn start(disk: &SimDisk, at: &Directories) -> Outcome<Store> {
    let store = open(disk, at)?;
    common::start_alone(&store)?;
    Ok(store)
}

/// Returns the last zxid of a start on a copy of the disk, or its refusal.
fn last(disk: &SimDisk, at: &Directories) -> Result<i64, String> {
    start(&disk.fork(), at)
        .map(|store| store.log_summary().last.zxid.0)
        .map_err(|error| error.to_string())
}

fn standing(store: &Store) -> Outcome<Standing> {
    Ok(common::start_as(store, Some(1))?.state().standing())
}

fn write(store: &Store, zxids: impl Iterator<Item = i64>, force_sync: bool) -> Outcome<TxnLog> {
    let mut log = store.txn_log(LogOptions { force_sync, ..common::options() })?;
    append(&mut log, zxids)?;
    Ok(log)
}

fn append(log: &mut TxnLog, zxids: impl Iterator<Item = i64>) -> Outcome<()> {
    log.append(&zxids.map(|zxid| payload(zxid, b"x")).collect::<Vec<_>>())?;
    Ok(log.sync().map(drop)?)
}

/// Writes a log as ZooKeeper does, without updating `oxkeeper.logdir`.
fn write_as_java(disk: &SimDisk, zxids: impl Iterator<Item = i64>) {
    let mut log = TxnLog::new(&shared(disk), Path::new(LOGS), common::options(), None, 0);
    append(&mut log, zxids).unwrap();
}

/// Returns the disk of a server that was killed after ten transactions.
fn killed() -> SimDisk {
    let disk = SimDisk::new();
    write(&start(&disk, &default_directories()).unwrap(), 1..=10, true).unwrap();
    disk
}

/// Moves the files with this prefix to another directory.
fn move_files(disk: &SimDisk, from: &str, prefix: &str, to: &str) {
    for entry in disk.list(Path::new(from)).unwrap() {
        if entry.name.starts_with(prefix) {
            let path = Path::new(from).join(&entry.name);
            disk.put(&Path::new(to).join(&entry.name), &disk.read(&path).unwrap());
            disk.remove(&path).unwrap();
        }
    }
    disk.sync_directory(Path::new(from)).unwrap();
}

#[track_caller]
fn assert_refused(outcome: Result<i64, String>, fragments: &[&str]) {
    let refusal = outcome.expect_err("a refusal");
    assert!(fragments.iter().all(|fragment| refusal.contains(fragment)), "{refusal}");
}

#[test]
fn missing_logs_are_noticed_after_any_kind_of_stop() {
    for (force_sync, closes) in [(true, true), (true, false), (false, true), (false, false)] {
        let disk = SimDisk::new();
        let log =
            write(&start(&disk, &default_directories()).unwrap(), 1..=10, force_sync).unwrap();
        if closes {
            log.close().unwrap();
        }
        disk.lose_unsynced();
        move_files(&disk, LOGS, "", "/away");
        assert_refused(
            last(&disk, &default_directories()),
            &["log.1", "dataLogDir=/logs", "mounted"],
        );
        // The line of dataLogDir is lost.
        assert_refused(last(&disk, &Directories::single("/data")), &["dataLogDir=/logs"]);

        // A refusal leaves the evidence, and the directories can still be brought together.
        assert!(
            start(&disk, &default_directories()).is_err()
                && start(&disk, &default_directories()).is_err()
        );
        let mounted = disk.fork();
        move_files(&mounted, "/away", "", LOGS);
        assert_eq!(last(&mounted, &default_directories()), Ok(10));

        disk.put(Path::new("/logs/initialize"), b"");
        drop(start(&disk, &default_directories()).unwrap());
        assert!(!disk.exists(Path::new("/logs/initialize")).unwrap());
        assert_eq!(last(&disk, &default_directories()), Ok(0));
    }
}

#[test]
fn a_member_keeps_a_record_of_its_newest_log_until_its_first_append() {
    let record = |disk: &SimDisk| disk.read(&Path::new(DATA).join(names::LOG_DIRECTORY)).unwrap();
    let start_member = |disk: &SimDisk, at: &Directories| {
        let store = open(disk, at).unwrap();
        (standing(&store).unwrap(), store)
    };

    for closes in [false, true] {
        let disk = SimDisk::new();
        let (_, store) = start_member(&disk, &default_directories());
        let mut log = write(&store, 1..=10, true).unwrap();
        log.roll().unwrap();
        append(&mut log, 11..=20).unwrap();
        if closes {
            log.close_file().unwrap();
        }
        drop((log, store));

        drop(start_member(&disk, &default_directories()));
        let before = record(&disk);
        let shortened = disk.fork();
        move_files(&shortened, LOGS, "log.b", "/away");
        assert!(String::from_utf8_lossy(&before).contains("\nclosed b 14\n"));
        assert_eq!(start_member(&shortened, &default_directories()).0, Standing::Gap);

        let unmounted = disk.fork();
        move_files(&unmounted, LOGS, "", "/away");
        assert_eq!(start_member(&unmounted, &default_directories()).0, Standing::Gap);
        drop(start_member(&unmounted, &directories_at("/data", "/away-from-logs")));
        assert_eq!(record(&unmounted), before, "the evidence stays");

        let moved = disk.fork();
        move_files(&moved, LOGS, "log.", "/new/version-2");
        drop(start_member(&moved, &directories_at("/data", "/new")));
        assert_ne!(record(&moved), before, "the record has the old path");

        write(&start_member(&disk, &default_directories()).1, 21..=30, true).unwrap();
        let before = record(&disk);
        drop(start_member(&disk, &default_directories()));
        assert_eq!(record(&disk), before);

        move_files(&disk, LOGS, "log.15", "/away");
        assert_eq!(start_member(&disk, &default_directories()).0, Standing::Gap);
    }
}

#[test]
fn a_failed_fsync_of_the_first_log_keeps_it_out_of_the_record() {
    // The fsyncs of the log and of its directory.
    for nth in 0..2 {
        let disk = killed();
        let store = start(&disk, &default_directories()).unwrap();
        let mut log = store.txn_log(common::options()).unwrap();
        disk.fail_sync(nth);
        assert!(append(&mut log, 11..=20).is_err());

        disk.crash();
        let record = disk.read(&Path::new(DATA).join(names::LOG_DIRECTORY)).unwrap();
        assert!(String::from_utf8(record).unwrap().contains("closed 1 a"));
    }
}

/// The logs were copied to a new disk, which was then mounted over their old directory.
#[test]
fn an_outdated_copy_of_the_logs_is_noticed() {
    let disk = killed();
    write(&start(&disk, &default_directories()).unwrap(), 11..=20, false).unwrap();
    move_files(&disk, LOGS, "log.b", "/away");
    assert_refused(last(&disk, &default_directories()), &["log.b", "mounted"]);
}

#[test]
fn data_and_log_directories_may_be_moved_merged_and_split() {
    let disk = killed();
    move_files(&disk, DATA, "", "/new/data/version-2");
    move_files(&disk, LOGS, "log.", "/new/logs/version-2");
    let moved = directories_at("/new/data", "/new/logs");
    write(&start(&disk, &moved).unwrap(), 11..=20, true).unwrap();
    let record = LogDirectory::new(&shared(&disk), &moved).record();
    assert!(matches!(record, Stored::Valid(record) if record.directories == moved));

    move_files(&disk, "/new/logs/version-2", "log.", "/new/data/version-2");
    let one = Directories::single("/new/data");
    write(&start(&disk, &one).unwrap(), 21..=30, true).unwrap();
    assert!(matches!(LogDirectory::new(&shared(&disk), &one).record(), Stored::Missing));

    move_files(&disk, "/new/data/version-2", "log.", LOGS);
    let divided = directories_at("/new/data", "/logs");
    assert_eq!(start(&disk, &divided).unwrap().log_summary().last.zxid, Zxid(30));
    move_files(&disk, LOGS, "", "/away");
    assert_refused(last(&disk, &divided), &["log.15"]);
}

#[test]
fn logs_that_recovery_does_not_need_may_be_missing() {
    let elsewhere = directories_at("/data", "/other");
    let unused = SimDisk::new();
    drop(start(&unused, &default_directories()).unwrap());
    assert_eq!(last(&unused, &elsewhere), Ok(0));

    // A snapshot at the start has everything.
    let disk = killed();
    write_snapshot(
        &mut start(&disk, &default_directories()).unwrap(),
        Zxid(10),
        Compression::None,
        8,
    )
    .unwrap();
    assert_eq!(last(&disk, &elsewhere), Ok(10));

    // So has one before a clean stop. After a crash nobody knows.
    let mut store = start(&disk, &default_directories()).unwrap();
    let log = write(&store, 11..=20, true).unwrap();
    write_snapshot(&mut store, Zxid(20), Compression::None, 8).unwrap();
    assert_refused(last(&disk, &elsewhere), &["log.b"]);
    log.close().unwrap();
    assert_eq!(last(&disk, &elsewhere), Ok(20));

    // The history is removed, and our own files stay.
    let wiped = killed();
    move_files(&wiped, LOGS, "log.", "/away");
    move_files(&wiped, DATA, "snapshot.", "/away");
    assert_eq!(last(&wiped, &default_directories()), Ok(0));
}

#[test]
fn zookeeper_may_append_and_purge_between_two_starts() {
    let disk = killed();
    write_as_java(&disk, 11..=20);
    write_snapshot(
        &mut open(&disk, &default_directories()).unwrap(),
        Zxid(15),
        Compression::None,
        8,
    )
    .unwrap();
    move_files(&disk, LOGS, "log.1", "/away");
    assert_eq!(last(&disk, &default_directories()), Ok(20));
}

#[test]
fn an_earlier_release_may_replace_the_history() {
    let disk = killed();
    let record = Path::new(DATA).join(names::LOG_DIRECTORY);
    let before = disk.read(&record).unwrap();
    adopt(&mut open(&disk, &default_directories()).unwrap(), Zxid(5)).unwrap();
    disk.put(&record, &before);
    assert_eq!(last(&disk, &default_directories()), Ok(5));
}

#[test]
fn a_missing_logdir_file_is_created_at_startup() {
    let disk = killed();
    let epochs = open(&disk, &default_directories()).unwrap().epochs();
    epochs
        .record_committed(
            None,
            Milestone::unmarked(Zxid(10)),
            &EpochStarts::for_empty_history(),
            None,
        )
        .unwrap();
    move_files(&disk, DATA, names::LOG_DIRECTORY, "/away");

    let unmounted = disk.fork();
    move_files(&unmounted, LOGS, "", "/away");
    assert_refused(last(&unmounted, &default_directories()), &["had reached zxid 0xa", "mounted"]);
    assert!(
        LogDirectory::new(&shared(&unmounted), &default_directories()).check().unwrap().is_some()
    );

    assert_eq!(start(&disk, &default_directories()).unwrap().log_summary().last.zxid, Zxid(10));
    let record = LogDirectory::new(&shared(&disk), &default_directories()).record();
    assert!(matches!(record, Stored::Valid(_)));
}

/// Returns the disk of a member that has logged two files in two runs.
fn member() -> SimDisk {
    let disk = SimDisk::new();
    for zxids in [1..=10, 11..=20] {
        let store = open(&disk, &default_directories()).unwrap();
        standing(&store).unwrap();
        store.epochs().set_accepted(1, false).unwrap();
        store.epochs().set_current(1).unwrap();
        write(&store, zxids, true).unwrap();
    }
    disk
}

fn adopt(store: &mut Store, zxid: Zxid) -> Outcome<()> {
    let mut writer = store.staged_snapshot_writer(zxid)?;
    writer.write_all(&common::body(zxid, 8))?;
    writer.finish(SnapshotEnd::default())?;
    store.adopt_staged(zxid)?;
    Ok(())
}

/// Stops `work` before each of its steps on a copy of the disk, cuts the power, and lets `check`
/// look at the result. Its second argument says whether the work was finished.
fn at_each_crash(disk: &SimDisk, work: fn(&SimDisk) -> Outcome<()>, check: fn(&SimDisk, bool)) {
    for step in 1.. {
        let disk = disk.fork();
        disk.cut_power_before(step);
        let outcome = work(&disk);
        let is_finished = disk.interrupted_operation().is_none();
        disk.power_cut(step);
        check(&disk, is_finished);
        if is_finished {
            assert!(step > 10, "the work has only {step} steps");
            return outcome.unwrap();
        }
    }
}

#[test]
fn a_member_without_its_logs_cannot_vote_until_it_gets_a_snapshot() {
    let disk = member();
    move_files(&disk, LOGS, "", "/away");
    let catch_up = |disk: &SimDisk| {
        let mut store = open(disk, &default_directories())?;
        assert_eq!(standing(&store)?, Standing::Gap);
        adopt(&mut store, Zxid(30))
    };
    at_each_crash(&disk, catch_up, |disk, is_finished| {
        let store = open(disk, &default_directories()).unwrap();
        let has_caught_up = store.log_summary().last.zxid == Zxid(30);
        assert!(has_caught_up || !is_finished);
        let expected = if has_caught_up { Standing::Whole } else { Standing::Gap };
        assert_eq!(standing(&store).unwrap(), expected);
    });
}

#[test]
fn a_java_leader_may_truncate_the_recorded_log() {
    let disk = member();
    move_files(&disk, LOGS, "log.b", "/away");
    assert_eq!(
        standing(&open(&disk.fork(), &default_directories()).unwrap()).unwrap(),
        Standing::Gap
    );
    disk.put(&Path::new(DATA).join("acceptedEpoch"), b"2");
    assert_eq!(standing(&open(&disk, &default_directories()).unwrap()).unwrap(), Standing::Whole);
}

#[test]
fn an_interrupted_promise_does_not_hide_a_lost_log() {
    let disk = member();
    move_files(&disk, LOGS, "log.b", "/away");
    let promise = |disk: &SimDisk| {
        let store = open(disk, &default_directories())?;
        standing(&store)?;
        Ok(store.epochs().set_accepted(2, false)?)
    };
    at_each_crash(&disk, promise, |disk, _| {
        assert_eq!(standing(&open(disk, &default_directories()).unwrap()).unwrap(), Standing::Gap);
    });
}

#[test]
fn a_crash_never_causes_a_false_report_of_missing_logs() {
    let run_server = |disk: &SimDisk| {
        let mut store = open(disk, &default_directories())?;
        standing(&store)?;
        write(&store, 21..=25, false)?.close()?;
        store.truncate(Milestone::unmarked(Zxid(5)))?;
        write(&store, 6..=8, true)?.close()?;
        adopt(&mut store, Zxid(30))?;
        Ok(write(&store, 31..=35, false)?.close()?)
    };
    at_each_crash(&member(), run_server, |disk, _| {
        assert_eq!(
            standing(&open(disk, &default_directories()).unwrap()).unwrap(),
            Standing::Whole
        );
    });
}

#[test]
fn the_initialize_override_survives_a_crash_at_any_step() {
    let disk = killed();
    move_files(&disk, LOGS, "", "/away");
    disk.put(Path::new("/logs/initialize"), b"");
    let confirm = |disk: &SimDisk| start(disk, &default_directories()).map(drop);
    at_each_crash(&disk, confirm, |disk, _| assert_eq!(last(disk, &default_directories()), Ok(0)));
}

/// Leaves a snapshot as a restore does that knows nothing of the dataLogDir.
fn restore(disk: &SimDisk, zxid: i64, time_ms: i64) {
    move_files(disk, DATA, "", "/away");
    let one = Directories::single("/data");
    write_snapshot(&mut open(disk, &one).unwrap(), Zxid(zxid), Compression::None, 8).unwrap();
    LogDirectory::new(&shared(disk), &one).record_restore(Zxid(zxid), time_ms).unwrap();
}

#[test]
fn old_logs_do_not_undo_a_restore() {
    // In the middle of a log, even by a clock that is behind; and just before one.
    for (zxid, time_ms) in [(5, WRITTEN_MS - 1), (0, WRITTEN_MS + 1)] {
        let disk = killed();
        restore(&disk, zxid, time_ms);
        assert_refused(
            last(&disk, &default_directories()),
            &["log.1", "would undo it", "--move-aside"],
        );
        assert!(open(&disk, &default_directories()).is_err(), "a member is refused, too");

        let cleared = disk.fork();
        move_files(&cleared, LOGS, "", "/away");
        assert_eq!(last(&cleared, &default_directories()), Ok(zxid));

        disk.put(Path::new("/logs/initialize"), b"");
        drop(start(&disk, &default_directories()).unwrap());
        assert_eq!(last(&disk, &default_directories()), Ok(10));
    }
}

#[test]
fn zookeeper_may_continue_a_restored_state() {
    let disk = killed();
    restore(&disk, 10, WRITTEN_MS - 1);
    assert_eq!(last(&disk, &default_directories()), Ok(10), "the old log adds nothing");
    write_as_java(&disk, 11..=20);
    assert_eq!(last(&disk, &default_directories()), Ok(20));
}
