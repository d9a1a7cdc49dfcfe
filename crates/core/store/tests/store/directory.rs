//! Operations on whole directories: truncation, purge, adoption, checks of a start, epochs.

use crate::common;

use crate::common::{directories, history, open, options, payload, shared, start_at, start_on};
use oxkeeper_proto::{EpochStarts, Mark, Milestone, Standing, Zxid};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::recovery::evidence::{Evidence, Overrides};
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::{Directories, OpenError, OpenOptions, RealDisk, Store, mark_as_new_member};
use std::io::Write as _;
use std::path::Path;

const DIRECTORY: &str = "/data/version-2";

fn names(disk: &SimDisk) -> Vec<String> {
    shared(disk).list(Path::new(DIRECTORY)).unwrap().into_iter().map(|entry| entry.name).collect()
}

fn at(zxid: i64) -> Milestone {
    Milestone::unmarked(Zxid(zxid))
}

/// 30 transactions, a new log after every tenth, snapshots at 0 and wherever asked.
fn filled_directory(snapshots: &[i64]) -> SimDisk {
    let disk = SimDisk::new();
    let mut opened = open(&disk).unwrap();
    common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).unwrap();
    let mut log = opened.store.txn_log(options()).unwrap();
    for zxid in 1..=30 {
        log.append(&[payload(zxid, b"data")]).unwrap();
        log.sync().unwrap();
        if snapshots.contains(&zxid) {
            common::write_snapshot(&mut opened.store, Zxid(zxid), Compression::None, 40).unwrap();
        }
        if zxid % 10 == 0 {
            log.roll().unwrap();
        }
    }
    disk
}

#[test]
fn a_start_fsyncs_the_directory_and_each_needed_file_once() {
    let disk = filled_directory(&[15]);
    drop(open(&disk).unwrap());
    let mut log = open(&disk).unwrap().store.txn_log(options()).unwrap();
    common::log_each(&mut log, 31..=31, 4);
    log.close().unwrap();

    let before = disk.counts().syncs;
    open(&disk).unwrap();
    assert_eq!(disk.counts().syncs - before, 5, "the directory, a snapshot and three logs");
}

/// Only on a real disk are the logs opened concurrently.
#[test]
fn many_logs_are_replayed_in_order() {
    let root = tempfile::tempdir().unwrap();
    let open = || {
        let directories = Directories::single(root.path());
        let options = OpenOptions::default();
        Store::open_with_reader(&RealDisk::shared(), &directories, &options, read_opaque_body)
    };

    let mut store = open().unwrap().store;
    common::write_snapshot(&mut store, Zxid(0), Compression::None, 40).unwrap();
    let mut log = store.txn_log(options()).unwrap();
    for zxid in 1..=40 {
        common::log_each(&mut log, zxid..=zxid, 4);
        log.roll().unwrap();
    }
    drop((log, store));

    let zxids: Vec<_> = history(&open().unwrap()).iter().map(|(zxid, _)| zxid.0).collect();
    assert_eq!(zxids, Vec::from_iter(1..=40));

    // A directory in place of a log can be opened, but not read.
    let unreadable = root.path().join("version-2/log.14");
    std::fs::remove_file(&unreadable).unwrap();
    std::fs::create_dir(&unreadable).unwrap();
    assert!(open().is_err());
}

#[test]
fn truncation_keeps_the_zxid_and_nothing_above_it() {
    for to in 0..=30 {
        let disk = filled_directory(&[15]);
        disk.crash();
        let mut opened = open(&disk).unwrap();
        opened.store.truncate(at(to)).unwrap();
        let mut log = opened.store.txn_log(options()).unwrap();
        // An epoch of another leader goes on here.
        log.append(&[payload(Zxid::new(1, 1).0, b"new")]).unwrap();
        log.sync().unwrap();
        disk.power_cut(to as u64);
        let opened = open(&disk).unwrap();
        let base = opened.snapshot.as_ref().unwrap().zxid.0;
        assert_eq!(base, if to >= 15 { 15 } else { 0 });
        let mut expected: Vec<i64> = (base + 1..=to).collect();
        expected.push(Zxid::new(1, 1).0);
        assert_eq!(
            history(&opened).iter().map(|(zxid, _)| zxid.0).collect::<Vec<_>>(),
            expected,
            "to {to}"
        );
    }
}

#[test]
fn a_crash_during_truncation_leaves_a_prefix() {
    for seed in 0..200u64 {
        let disk = filled_directory(&[15]);
        disk.crash();
        let mut opened = open(&disk).unwrap();
        if seed % 2 == 0 {
            disk.fail_sync(seed % 7)
        } else {
            disk.fail_write(0)
        }
        let _ = opened.store.truncate(at(4));
        disk.power_cut(seed);
        let last = open(&disk).unwrap().last_zxid.0;
        assert!((4..=30).contains(&last), "seed {seed}: {last}");
    }
}

#[test]
fn truncation_to_an_unknown_transaction_changes_nothing() {
    let disk = filled_directory(&[]);
    disk.crash();
    let mut opened = open(&disk).unwrap();
    let before = names(&disk);
    assert!(matches!(opened.store.truncate(at(31)), Err(OpenError::Corrupt(_))));
    assert!(matches!(opened.store.truncate(at(Zxid::new(1, 0).0)), Err(OpenError::Corrupt(_))));
    let foreign = Milestone { mark: Mark::of(&[1; 32]), ..at(4) };
    assert!(matches!(opened.store.truncate(foreign), Err(OpenError::Corrupt(_))));
    assert_eq!(names(&disk), before);
    opened
        .store
        .truncate(Milestone { mark: Mark::of(&payload(4, b"data")), ..at(4) })
        .expect("the same transaction");
}

/// A leader would otherwise send the transactions behind such a hole as if nothing were missing.
#[test]
fn a_log_with_a_gap_covered_by_a_snapshot_is_not_sent_to_learners() {
    let after = |zxids: &[i64], snapshots: &[i64]| {
        let disk = SimDisk::new();
        let mut opened = open(&disk).unwrap();
        common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).unwrap();
        let mut log = opened.store.txn_log(options()).unwrap();
        for zxid in zxids {
            // Each epoch in a file of its own, as after a start.
            if Zxid(*zxid).counter() == 1 {
                log.roll().unwrap();
            }
            log.append(&[payload(*zxid, b"data")]).unwrap();
        }
        log.roll().unwrap();
        for zxid in snapshots {
            common::write_snapshot(&mut opened.store, Zxid(*zxid), Compression::None, 40).unwrap();
        }
        let found = opened.store.read_from(Zxid(2)).unwrap();
        found.map(|(zxid, replay)| {
            (zxid.0, common::records(&replay).iter().map(|(zxid, _)| zxid.0).collect::<Vec<_>>())
        })
    };
    let next = Zxid::new(1, 1).0;
    let whole = Some((2, vec![3, next, next + 1]));
    let log = [1, 2, 3, next, next + 1];
    assert_eq!(after(&log, &[]), whole);
    assert_eq!(after(&log, &[3]), whole);
    assert_eq!(after(&log, &[3, next + 1]), whole);
    assert_eq!(
        after(&log, &[Zxid::new(1, 0).0]),
        whole,
        "Java names one so when it begins to lead"
    );
    assert_eq!(after(&log, &[next + 5]), whole, "the end is for the caller to judge");
    assert_eq!(after(&log, &[5]), None, "4 and 5 were never in this log");
}

#[test]
fn purge_keeps_good_snapshots_and_the_logs_they_need() {
    let disk = filled_directory(&[5, 12, 18, 25, 28]);
    // The newest is corrupt, and so pushes none out.
    disk.corrupt_byte(&Path::new(DIRECTORY).join("snapshot.1c"), 40, |byte| byte ^ 1);
    disk.crash();
    let mut opened = open(&disk).unwrap();
    let removed = opened.store.purge(1).unwrap();
    let removed: Vec<_> =
        removed.iter().map(|path| path.file_name().unwrap().to_str().unwrap()).collect();
    assert_eq!(removed, ["snapshot.0", "snapshot.5", "log.1"]);
    drop(opened);
    let opened = open(&disk).unwrap();
    assert_eq!((opened.snapshot.as_ref().unwrap().zxid, opened.last_zxid), (Zxid(25), Zxid(30)));
    assert_eq!(
        common::records(&opened.store.read_log(Zxid(12)).unwrap())
            .iter()
            .map(|(zxid, _)| zxid.0)
            .collect::<Vec<_>>(),
        (13..=30).collect::<Vec<_>>()
    );
    assert!(opened.store.read_log(Zxid(9)).is_err(), "the log before is gone");
}

#[test]
fn a_purge_stops_when_the_history_changes_under_it() {
    let disk = filled_directory(&[5, 12, 18, 25]);
    let mut store = open(&disk).unwrap().store;
    let obsolete = store.obsolete(3).unwrap();
    stage(&store, Zxid(5));
    store.adopt_staged(Zxid(6)).unwrap();
    let only_snapshot = Path::new(DIRECTORY).join("snapshot.5");
    assert!(obsolete.files.contains(&only_snapshot));
    assert!(store.remove_obsolete(&obsolete, &only_snapshot).is_err());
    assert!(
        store
            .next_unverified_snapshot(3)
            .unwrap()
            .is_some_and(|unread| unread.path == only_snapshot)
    );
}

/// The history of a leader: a snapshot, and one record behind it.
fn stage(store: &Store, leaders: Zxid) {
    let mut writer = store.staged_snapshot_writer(leaders).unwrap();
    writer.write_all(&common::body(leaders, 40)).unwrap();
    writer.finish(oxkeeper_store::snapshot::SnapshotEnd::default()).unwrap();
    let mut log = store.staged_log(options(), leaders);
    log.append(&[payload(leaders.next().0, b"x")]).unwrap();
    log.close().unwrap();
}

#[test]
fn a_staged_history_replaces_the_old_one_atomically() {
    let leaders = Zxid::new(2, 7);
    let disk = filled_directory(&[5]);
    disk.crash();
    let before = open(&disk).unwrap().last_zxid;
    let opened = open(&disk).unwrap();
    stage(&opened.store, leaders);
    drop(opened);
    // Not adopted: nothing of it is there after a start.
    let fork = disk.fork();
    fork.power_cut(1);
    assert_eq!(open(&fork).unwrap().last_zxid, before);
    // A crash at any moment while it is adopted.
    let (mut old, mut new) = (0, 0);
    for failing in 0..60 {
        for seed in 0..3 {
            let disk = filled_directory(&[5]);
            disk.crash();
            let mut opened = open(&disk).unwrap();
            stage(&opened.store, leaders);
            disk.fail_sync(failing);
            let adopted = opened.store.adopt_staged(leaders.next());
            drop(opened);
            disk.power_cut(seed);
            match open(&disk).unwrap().last_zxid {
                last if last == before => {
                    assert!(adopted.is_err());
                    old += 1;
                }
                last => {
                    assert_eq!(last, leaders.next());
                    new += 1;
                }
            }
        }
    }
    assert!(old > 0 && new > 60, "{old} {new}");
}

#[test]
fn files_that_were_moved_aside_are_not_recovered() {
    let disk = filled_directory(&[5]);
    disk.crash();
    let mut opened = open(&disk).unwrap();
    let leaders = Zxid::new(2, 7);
    stage(&opened.store, leaders);
    opened.store.adopt_staged(leaders.next()).unwrap();
    disk.power_cut(3);
    let opened = open(&disk).unwrap();
    assert_eq!(
        (opened.snapshot.as_ref().unwrap().zxid, opened.last_zxid),
        (leaders, leaders.next())
    );
    drop(opened);
    disk.corrupt_byte(&Path::new(DIRECTORY).join(format!("snapshot.{leaders:x}")), 40, |byte| {
        byte ^ 1
    });
    assert!(matches!(open(&disk), Err(OpenError::Corrupt(_))));
}

#[test]
fn an_empty_directory_is_an_empty_database_only_with_autocreate_or_initialize() {
    let start = |disk: &SimDisk, autocreate_database| {
        let autocreate_database = Some(autocreate_database);
        let options = OpenOptions { autocreate_database, ..OpenOptions::default() };
        let opened =
            Store::open_with_reader(&shared(disk), &directories(), &options, read_opaque_body)
                .unwrap();
        (opened.last_zxid, opened.needs_snapshot)
    };
    let disk = SimDisk::new();
    assert_eq!(start(&disk, true), (Zxid(0), true));
    assert_eq!(start(&disk, false), (Zxid(-1), false));
    disk.put(Path::new("/data/initialize"), b"");
    assert_eq!(start(&disk, false), (Zxid(0), true));
    assert_eq!(
        start(&disk, false),
        (Zxid(0), true),
        "the mark counts until its effect is written down"
    );
    let options = OpenOptions { autocreate_database: Some(false), ..OpenOptions::default() };
    let store = Store::open_with_reader(&shared(&disk), &directories(), &options, read_opaque_body)
        .unwrap()
        .store;
    common::start_alone(&store).unwrap();
    drop(store);
    disk.power_cut(7);
    assert_eq!(start(&disk, false), (Zxid(-1), false), "the mark is used up");
}

#[test]
fn logs_without_a_snapshot_need_trust_empty_snapshot() {
    let disk = filled_directory(&[]);
    disk.crash();
    shared(&disk).remove(&Path::new(DIRECTORY).join("snapshot.0")).unwrap();
    assert!(matches!(open(&disk), Err(OpenError::Corrupt(_))));
    let options = OpenOptions { trust_empty_snapshot: true, ..OpenOptions::default() };
    let opened =
        Store::open_with_reader(&shared(&disk), &directories(), &options, read_opaque_body)
            .unwrap();
    assert_eq!(
        (opened.last_zxid, opened.needs_snapshot, history(&opened).len()),
        (Zxid(30), true, 30)
    );
    // An empty tree is no beginning for a log that lacks its own.
    drop(opened);
    shared(&disk).remove(&Path::new(DIRECTORY).join("log.1")).unwrap();
    assert!(
        Store::open_with_reader(&shared(&disk), &directories(), &options, read_opaque_body)
            .is_err()
    );
}

#[test]
fn missing_or_swapped_data_directories_are_refused() {
    let disk = SimDisk::new();
    let two = Directories { data: "/data".into(), log: "/logs".into() };
    let options = OpenOptions { autocreate_directories: false, ..OpenOptions::default() };
    assert!(matches!(
        Store::open_with_reader(&shared(&disk), &two, &options, read_opaque_body),
        Err(OpenError::Directory(_))
    ));
    let open_two = |disk: &SimDisk| {
        Store::open_with_reader(&shared(disk), &two, &OpenOptions::default(), read_opaque_body)
            .map(|opened| opened.last_zxid)
    };
    assert_eq!(open_two(&disk).unwrap(), Zxid(0));
    for misplaced in ["/data/version-2/log.1", "/logs/version-2/snapshot.0"] {
        let disk = disk.fork();
        disk.put(Path::new(misplaced), b"");
        assert!(matches!(open_two(&disk), Err(OpenError::Misplaced(_))), "{misplaced}");
    }
}

#[test]
fn directory_sizes_exclude_oxkeeper_files() {
    let disk = filled_directory(&[]);
    disk.crash();
    let opened = open(&disk).unwrap();
    let all: u64 = shared(&disk)
        .list(Path::new(DIRECTORY))
        .unwrap()
        .iter()
        .filter(|entry| !entry.name.starts_with("oxkeeper."))
        .map(|entry| entry.size)
        .sum();
    assert_eq!(opened.store.sizes().unwrap(), (all, all));
}

/// Returns the epochs and the standing of a start whose history ends here.
fn load_epochs(disk: &SimDisk, last: Zxid) -> (i64, i64, Standing) {
    let verdict = start_at(&open(disk).unwrap().store, last).unwrap();
    (verdict.record().accepted, verdict.record().current, verdict.state().standing())
}

#[test]
fn an_announced_epoch_takes_effect_with_its_first_transaction() {
    let disk = SimDisk::new();
    let epochs = open(&disk).unwrap().store.epochs();
    epochs.set_accepted(1, false).unwrap();
    epochs.set_current(1).unwrap();
    epochs.set_accepted(2, false).unwrap();
    epochs.announce_current(2).unwrap();
    for seed in 0..20 {
        let disk = disk.fork();
        disk.power_cut(seed);
        assert_eq!(load_epochs(&disk, Zxid::new(1, 5)), (2, 1, Standing::Whole));
        assert_eq!(load_epochs(&disk, Zxid::new(2, 1)), (2, 2, Standing::Whole));
        disk.power_cut(seed);
        assert_eq!(
            load_epochs(&disk, Zxid::new(3, 1)),
            (3, 3, Standing::New),
            "a history that was never promised here"
        );
    }
    let disk = SimDisk::new();
    let fresh = open(&disk).unwrap().store.epochs();
    assert_eq!(load_epochs(&disk, Zxid(0)), (0, 0, Standing::New));
    // A new member that dies in its first synchronisation has not got the epoch that it was being
    // synchronised for.
    fresh.set_accepted(3, false).unwrap();
    fresh.announce_current(3).unwrap();
    assert_eq!(load_epochs(&disk, Zxid(0)), (3, 0, Standing::New));
    assert_eq!(load_epochs(&disk, Zxid::new(2, 7)), (3, 2, Standing::New));
}

#[test]
fn a_current_epoch_that_was_never_accepted_is_ignored() {
    let disk = SimDisk::new();
    let epochs = open(&disk).unwrap().store.epochs();
    epochs.set_accepted(1, false).unwrap();
    epochs.set_current(1).unwrap();
    epochs.set_accepted(4, false).unwrap();
    let (last, current) = (Zxid::new(1, 5), Path::new("/data/version-2/currentEpoch"));
    disk.corrupt_byte(current, 0, |byte| byte ^ 2);
    assert_eq!(shared(&disk).read(current).unwrap(), b"3");
    for seed in 0..20 {
        let disk = disk.fork();
        assert_eq!(load_epochs(&disk, last), (4, 1, Standing::Whole), "the record knows better");
        disk.power_cut(seed);
        assert_eq!(shared(&disk).read(current).unwrap(), b"1", "nor does Java claim it");
    }
    // Java has followed a later leader.
    disk.put(Path::new("/data/version-2/acceptedEpoch"), b"5");
    disk.put(current, b"5");
    assert_eq!(load_epochs(&disk, last), (5, 5, Standing::Whole));
}

/// The record may be behind, after a crash or after Java; from the next start on it is not.
#[test]
fn the_epoch_record_written_at_startup_detects_later_corruption() {
    let disk = SimDisk::new();
    let epochs = open(&disk).unwrap().store.epochs();
    epochs.set_accepted(1, false).unwrap();
    epochs.set_current(1).unwrap();
    disk.put(Path::new("/data/version-2/acceptedEpoch"), b"3");
    let last = Zxid::new(1, 5);
    assert_eq!(load_epochs(&disk, last), (3, 1, Standing::Whole));
    disk.power_cut(1);
    disk.corrupt_byte(Path::new("/data/version-2/currentEpoch"), 0, |byte| byte ^ 2);
    assert_eq!(load_epochs(&disk, last), (3, 1, Standing::Whole));
}

/// The limit that `docs/internals/lost-data.md` states.
#[test]
fn a_current_epoch_that_changes_to_the_pending_promise_is_detected_only_after_a_start() {
    let last = Zxid::new(1, 5);
    for (has_restarted, expected) in [(false, 3), (true, 1)] {
        let disk = SimDisk::new();
        let epochs = open(&disk).unwrap().store.epochs();
        epochs.set_accepted(1, false).unwrap();
        epochs.set_current(1).unwrap();
        epochs.set_accepted(3, false).unwrap();
        if has_restarted {
            load_epochs(&disk, last);
        }

        disk.put(Path::new("/data/version-2/currentEpoch"), b"3");
        assert_eq!(load_epochs(&disk, last), (3, expected, Standing::Whole));
    }
}

#[test]
fn a_promise_alone_does_not_make_a_new_member_whole() {
    let disk = SimDisk::new();
    let epochs = open(&disk).unwrap().store.epochs();
    load_epochs(&disk, Zxid(0));
    epochs.set_accepted(3, false).unwrap();
    epochs.record_committed(Some(1), Milestone::default(), &EpochStarts::default(), None).unwrap();

    assert_eq!(load_epochs(&disk, Zxid(0)), (3, 0, Standing::New));
}

/// An observer is not bound by its promise.
#[test]
fn a_current_epoch_below_the_promise_is_recorded() {
    let disk = SimDisk::new();
    let epochs = open(&disk).unwrap().store.epochs();
    epochs.set_accepted(1, false).unwrap();
    epochs.set_current(1).unwrap();
    epochs.set_accepted(5, false).unwrap();
    epochs.set_current(3).unwrap();

    assert_eq!(load_epochs(&disk, Zxid::new(1, 5)), (5, 3, Standing::Whole));
}

#[test]
fn the_utf8_epoch_is_kept_until_the_files_leave_their_ensemble() {
    let disk = filled_directory(&[]);
    let store = open(&disk).unwrap().store;
    let committed = Milestone { zxid: Zxid(30), mark: store.mark_at(Zxid(30)) };
    let epochs = store.epochs();
    epochs.set_accepted(3, false).unwrap();
    epochs.set_current(3).unwrap();
    epochs.record_utf8_epoch(3).unwrap();
    epochs.record_utf8_epoch(2).unwrap();
    epochs.record_committed(Some(1), committed, &EpochStarts::default(), None).unwrap();
    let utf8_epoch_at = |store: &Store, mark_at_last_committed| {
        Evidence { mark_at_last_committed, ..store.reread_evidence() }.utf8_epoch()
    };
    assert_eq!(utf8_epoch_at(&store, Mark(7)), None, "beside another history");
    drop(store);

    let after = |change: &dyn Fn(&SimDisk, &Store)| {
        let disk = disk.fork();
        let store = open(&disk).unwrap().store;
        change(&disk, &store);
        store.reread_evidence().utf8_epoch()
    };
    let start_member = |server, store: &Store| {
        common::start_as(store, Some(server)).unwrap();
    };
    let start_standalone = |store: &Store| {
        common::start_alone(store).unwrap();
    };
    let accepted = Path::new("/data/version-2/acceptedEpoch");

    assert_eq!(after(&|_, store| start_member(1, store)), Some(3));
    assert_eq!(after(&|_, store| start_member(2, store)), Some(3), "a copy has the same history");
    assert_eq!(after(&|_, store| start_standalone(store)), None);
    assert_eq!(after(&|_, store| store.epochs().reset().unwrap()), None);

    // The log has the last committed transaction, so the epoch files do not matter.
    let start_without_epoch_file = |disk: &SimDisk, store: &Store| {
        shared(disk).remove(accepted).unwrap();
        start_member(1, store);
    };
    assert_eq!(after(&start_without_epoch_file), Some(3));
    assert_eq!(after(&|disk, _| disk.put(accepted, b"2")), Some(3));

    // Otherwise only a lower promise shows that they were replaced.
    let store = open(&disk).unwrap().store;
    disk.put(accepted, b"2");
    assert_eq!(utf8_epoch_at(&store, Mark::UNKNOWN), None);
    shared(&disk).remove(accepted).unwrap();
    assert_eq!(utf8_epoch_at(&store, Mark::UNKNOWN), Some(3));
}

/// Otherwise its vote could count for a leader that lacks what it has acknowledged.
#[test]
fn a_member_with_another_servers_files_still_counts_as_new_after_a_crash() {
    let disk = filled_directory(&[]);
    let epochs = open(&disk).unwrap().store.epochs();
    epochs.set_accepted(1, false).unwrap();
    epochs.set_current(1).unwrap();
    epochs
        .record_committed(
            Some(2),
            Milestone { zxid: Zxid(30), mark: Mark::UNKNOWN },
            &EpochStarts::default(),
            None,
        )
        .unwrap();
    let load = |disk: &SimDisk| {
        let store = open(disk).unwrap().store;
        common::start_as(&store, Some(1))
    };
    let mut failures = 0;
    for operation in 0..30 {
        let disk = disk.fork();
        let store = open(&disk).unwrap().store;
        disk.cut_power_before(operation);
        failures += usize::from(common::start_as(&store, Some(1)).is_err());
        disk.crash();
        disk.power_cut(operation);
        assert_eq!(
            load(&disk).unwrap().state().standing(),
            Standing::New,
            "before operation {operation}"
        );
    }
    assert!(failures > 3, "{failures}");
}

/// Directories of members that wrote format 1: the epochs, a checksum, and no last committed
/// transaction.
#[test]
fn an_epoch_record_in_format_1_implies_complete_data() {
    let put = |files: &[(&str, &str)]| {
        let disk = SimDisk::new();
        for (name, text) in files {
            disk.put(&Path::new("/data/version-2").join(name), text.as_bytes());
        }
        disk
    };
    let last = Zxid::new(1, 5);
    let files =
        [("acceptedEpoch", "2"), ("currentEpoch", "1"), ("oxkeeper.epochs", "2 1 010a0084\n")];
    assert_eq!(load_epochs(&put(&files), last), (2, 1, Standing::Whole));
    // Its power went while the second epoch became the current one.
    let files =
        [("acceptedEpoch", "2"), ("currentEpoch", "2"), ("oxkeeper.epochs", "2 1 2 028400d6\n")];
    assert_eq!(load_epochs(&put(&files), last), (2, 2, Standing::Whole));
}

#[test]
fn the_last_committed_transaction_is_known_until_a_restore() {
    let disk = filled_directory(&[1, 2, 3]);
    let committed = Milestone { zxid: Zxid(2), mark: open(&disk).unwrap().store.mark_at(Zxid(2)) };
    assert_ne!(committed.mark, Mark::UNKNOWN);
    let load = |disk: &SimDisk, server| {
        let store = open(disk).unwrap().store;
        common::start_as(&store, Some(server)).unwrap()
    };
    assert_eq!(load(&disk, 1).state().standing(), Standing::New, "a single server's files");
    let epochs = open(&disk).unwrap().store.epochs();
    epochs.set_accepted(1, false).unwrap();
    epochs.set_current(1).unwrap();
    epochs.record_committed(Some(1), committed, &EpochStarts::for_empty_history(), None).unwrap();
    let loaded = load(&disk, 1);
    assert_eq!(
        (loaded.state().standing(), loaded.record().last_committed, &loaded.record().epoch_starts),
        (Standing::Whole, Some(committed), &EpochStarts::for_empty_history())
    );
    // Other files are put there.
    let other = disk.fork();
    let epochs = open(&other).unwrap().store.epochs();
    epochs
        .record_committed(
            Some(1),
            Milestone { mark: Mark(7), ..committed },
            &EpochStarts::default(),
            None,
        )
        .unwrap();
    let loaded = load(&other, 1);
    assert_eq!(
        (loaded.state().standing(), loaded.record().last_committed),
        (Standing::New, None),
        "{loaded:?}"
    );
    assert_eq!(load(&disk.fork(), 2).state().standing(), Standing::New, "of another member");
    // Or they end too early.
    let shorter = disk.fork();
    open(&shorter)
        .unwrap()
        .store
        .epochs()
        .record_committed(
            Some(1),
            Milestone { zxid: Zxid(40), ..committed },
            &EpochStarts::default(),
            None,
        )
        .unwrap();
    assert_eq!(load(&shorter, 1).state().standing(), Standing::Gap);
    let alone = |disk: &SimDisk| {
        let store = open(disk).unwrap().store;
        common::start_alone(&store)
    };
    assert!(alone(&shorter).is_err());
    // A server that has run alone is new when it joins others, and remembers its last committed
    // transaction.
    let single = disk.fork();
    alone(&single).unwrap();
    open(&single)
        .unwrap()
        .store
        .epochs()
        .record_committed(
            None,
            Milestone { mark: Mark::UNKNOWN, ..committed },
            &EpochStarts::default(),
            None,
        )
        .unwrap();
    let loaded = load(&single, 1);
    assert_eq!(
        (loaded.state().standing(), loaded.record().last_committed),
        (Standing::New, Some(committed))
    );
    shorter.put(Path::new("/data/initialize"), b"");
    let loaded = load(&shorter, 1);
    assert_eq!(
        (loaded.state().standing(), loaded.record().last_committed, loaded.record().accepted),
        (Standing::New, None, 1),
        "{loaded:?}"
    );
    // `oxkeeper restore --member` says so before it puts files there.
    mark_as_new_member(&shared(&disk), Path::new(DIRECTORY)).unwrap();
    let loaded = load(&disk, 1);
    assert_eq!(
        (loaded.state().standing(), loaded.record().last_committed, loaded.record().accepted),
        (Standing::New, None, 1)
    );
}

#[test]
fn a_restore_point_is_recorded_until_a_leader_replaces_the_history() {
    let (disk, point) = (SimDisk::new(), Zxid::new(1001, 0));
    let mut store = open(&disk).unwrap().store;
    store.epochs().set_accepted(1, false).unwrap();
    // ZooKeeper was the last to run here.
    for name in ["acceptedEpoch", "currentEpoch"] {
        disk.put(&Path::new(DIRECTORY).join(name), b"2000");
    }
    mark_as_new_member(&shared(&disk), Path::new(DIRECTORY)).unwrap();
    common::write_snapshot(&mut store, point, Compression::None, 40).unwrap();
    drop(store);
    let start = |disk: &SimDisk, is_allowed: bool| {
        let store = open(disk).unwrap().store;
        let overrides = Overrides { autocreate: is_allowed.then_some(true), ..store.overrides() };
        let loaded = start_on(&store, None, store.reread_evidence(), overrides).unwrap();
        loaded.record().epoch_starts.restore_point()
    };
    assert_eq!([false, true, false].map(|it| start(&disk, it)), [Some(point), None, Some(point)]);

    for is_replaced in [false, true] {
        let disk = disk.fork();
        let mut store = open(&disk).unwrap().store;
        store.epochs().set_accepted(2001, false).unwrap();
        if is_replaced {
            let name = format!("snapshot.{point:x}");
            let bytes = shared(&disk).read(&Path::new(DIRECTORY).join(&name)).unwrap();
            disk.put(&Path::new(DIRECTORY).join(format!("oxkeeper.tmp.staged.{name}")), &bytes);
            store.adopt_staged(point).unwrap();
        }
        store.epochs().set_current(2001).unwrap();
        drop(store);
        assert_eq!(start(&disk, false).is_none(), is_replaced);
    }
}

/// An operator has put an older copy there, and Java's server has gone on from it. What the record
/// holds as committed is of another life.
#[test]
fn a_last_committed_transaction_that_java_has_dropped_is_forgotten() {
    let disk = filled_directory(&[]);
    let mut log = open(&disk).unwrap().store.txn_log(options()).unwrap();
    log.append(&[payload(Zxid::new(1, 1).0, b"new")]).unwrap();
    log.sync().unwrap();
    drop(log);
    let epochs = open(&disk).unwrap().store.epochs();
    epochs.set_accepted(1, false).unwrap();
    epochs.set_current(1).unwrap();
    epochs
        .record_committed(
            Some(1),
            Milestone { zxid: Zxid(31), mark: Mark(7) },
            &EpochStarts::default(),
            None,
        )
        .unwrap();
    let load_epochs = |disk: &SimDisk| {
        let store = open(disk).unwrap().store;
        let loaded = common::start_as(&store, Some(1)).unwrap();
        (loaded.state().standing(), loaded.record().last_committed.map(|committed| committed.zxid))
    };
    assert_eq!(load_epochs(&disk.fork()), (Standing::Gap, Some(Zxid(31))), "only ours was here");
    disk.put(&Path::new(DIRECTORY).join("acceptedEpoch"), b"2");
    disk.put(&Path::new(DIRECTORY).join("currentEpoch"), b"2");
    assert_eq!(load_epochs(&disk), (Standing::Whole, None));
}

/// A Java member was killed while it took in the snapshot of its leader, which is beyond its own
/// log.
#[test]
fn a_member_with_an_unfinished_snapshot_starts_but_cannot_vote() {
    let disk = filled_directory(&[20]);
    disk.crash();
    let whole = shared(&disk).read(&Path::new(DIRECTORY).join("snapshot.14")).unwrap();
    let put = |name: &str| {
        let disk = disk.fork();
        disk.put(&Path::new(DIRECTORY).join(name), &whole[..whole.len() / 2]);
        open(&disk).unwrap()
    };
    let opened = put("snapshot.100000005");
    assert_eq!(
        (opened.last_zxid, opened.store.evidence().unfinished_snapshot),
        (Zxid(30), Some(Zxid::new(1, 5)))
    );
    assert!(common::start_alone(&opened.store).is_err(), "nobody else has the rest");
    // One of the server's own is proven by the log.
    let opened = put("snapshot.19");
    assert_eq!((opened.last_zxid, opened.store.evidence().unfinished_snapshot), (Zxid(30), None));
    assert!(common::start_alone(&opened.store).is_ok());
}

#[test]
fn the_initialize_file_applies_to_one_start_only() {
    for seed in 0..20 {
        let disk = SimDisk::new();
        disk.put(Path::new("/data/initialize"), b"");
        assert!(open(&disk).unwrap().store.overrides().initialize);
        disk.power_cut(seed);
        let store = open(&disk).unwrap().store;
        assert!(store.overrides().initialize, "seed {seed}: nothing has come of it yet");
        common::start_alone(&store).unwrap();
        drop(store);
        disk.power_cut(seed);
        assert!(!open(&disk).unwrap().store.overrides().initialize, "seed {seed}");
    }
}

#[test]
fn a_standalone_server_starts_on_a_full_disk() {
    let disk = filled_directory(&[20]);
    let alone = |disk: &SimDisk| {
        let store = open(disk).unwrap().store;
        common::start_alone(&store)
    };
    let full = disk.fork();
    full.set_capacity(Some(0));
    assert!(alone(&full).is_err(), "nothing says yet that the server runs alone");
    alone(&disk).unwrap();
    let epochs = open(&disk).unwrap().store.epochs();
    // A lost log that a snapshot covers would be forgotten.
    let committed = Milestone { zxid: Zxid(10), mark: Mark(1) };
    epochs.record_committed(None, committed, &EpochStarts::default(), Some(Zxid(5))).unwrap();
    disk.set_capacity(Some(0));
    let record = Path::new(DIRECTORY).join("oxkeeper.epochs");
    let before = shared(&disk).read(&record).unwrap();
    alone(&disk).unwrap();
    assert_eq!(shared(&disk).read(&record).unwrap(), before);
    disk.set_capacity(None);
    alone(&disk).unwrap();
    assert_ne!(shared(&disk).read(&record).unwrap(), before);
}

/// Logs are removed while a member runs, and then a snapshot of an earlier moment is finished.
#[test]
fn a_deleted_log_is_reported_as_lost_until_a_snapshot_covers_it() {
    let standing = |disk: &SimDisk| {
        let store = open(disk).unwrap().store;
        common::start_as(&store, Some(1)).unwrap().state().standing()
    };
    let disk = filled_directory(&[]);
    let mut store = open(&disk).unwrap().store;
    store.epochs().set_accepted(1, false).and_then(|()| store.epochs().set_current(1)).unwrap();
    assert_eq!(store.lost_log().unwrap(), None);
    for name in
        names(&disk).iter().filter(|name| name.starts_with("log.") || name.starts_with("snapshot."))
    {
        shared(&disk).remove(&Path::new(DIRECTORY).join(name)).unwrap();
    }
    common::write_snapshot(&mut store, Zxid(15), Compression::None, 40).unwrap();
    // The next epoch hides the hole: its first transaction could follow any earlier one.
    let next = Zxid::new(1, 1);
    let mut log = store.txn_log(options()).unwrap();
    log.append(&[payload(next.0, b"new")]).unwrap();
    log.sync().unwrap();
    let lost = store.lost_log().unwrap();
    assert_eq!(lost, Some(Zxid(11)));
    let committed = Milestone { zxid: next, mark: store.mark_at(next) };
    store
        .epochs()
        .record_committed(Some(1), committed, &EpochStarts::for_empty_history(), lost)
        .unwrap();
    let complete = disk.fork();
    drop((store, log));
    disk.crash();
    assert_eq!(standing(&disk), Standing::Gap);
    // A later snapshot needs no log.
    complete.crash();
    common::write_snapshot(&mut open(&complete).unwrap().store, next, Compression::None, 40)
        .unwrap();
    assert_eq!(standing(&complete), Standing::Whole);
}

#[test]
fn a_log_created_during_a_check_is_not_reported_as_lost() {
    let disk = filled_directory(&[]);
    let store = open(&disk).unwrap().store;
    let mut log = store.txn_log(options()).unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(move || {
            for zxid in 31..=2000 {
                log.append(&[payload(zxid, b"data")]).unwrap();
                log.roll().unwrap();
            }
        });
        while !writer.is_finished() {
            assert_eq!(store.lost_log().unwrap(), None);
            store.read_log(Zxid(25)).unwrap();
        }
    });
}

/// The race needs a file system that lists in hash order, such as ext4; tmpfs does not show it.
#[test]
fn a_listing_has_no_gap_while_logs_are_created() {
    const ARCHIVE: &str = "log.20270104.tar.gz";
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(ARCHIVE), "").unwrap();
    let create_logs = || {
        for zxid in 1..=3000 {
            std::fs::write(directory.path().join(format!("log.{zxid:x}")), "").unwrap();
        }
    };

    std::thread::scope(|scope| {
        let writer = scope.spawn(create_logs);
        loop {
            let is_last = writer.is_finished();
            let mut entries = RealDisk::shared().list(directory.path()).unwrap();
            entries.retain(|it| it.name != ARCHIVE);
            let zxids = entries.iter().filter_map(|it| oxkeeper_store::names::log_zxid(&it.name));
            assert_eq!(zxids.max().map_or(0, |zxid| zxid.0), entries.len() as i64);
            if is_last {
                assert_eq!(entries.len(), 3000);
                break;
            }
        }
    });
}
