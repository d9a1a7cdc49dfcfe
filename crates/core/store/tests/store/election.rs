//! The fsyncs of an election, and a power cut before each of its operations.

use crate::common::{self, open, options, payload, shared};
use oxkeeper_proto::{EpochStarts, Milestone, Standing, Zxid};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::format::epoch_record::EpochRecord;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::verdict::MemberVerdict;
use oxkeeper_store::{EpochFiles, Store};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The member's history. Each transaction has its own log.
const HISTORY: [Zxid; 3] = [Zxid::new(1, 1), Zxid::new(2, 1), Zxid::new(3, 1)];
const LAST: Zxid = HISTORY[2];
const OLD: i64 = 3;
const NEW: i64 = 4;
/// Enough seeds to keep the unsynced renames in every combination.
const SEEDS: u64 = 64;

fn path(name: &str) -> PathBuf {
    PathBuf::from("/data/version-2").join(name)
}

fn start(disk: &SimDisk) -> (Store, MemberVerdict) {
    let store = open(disk).unwrap().store;
    let epochs = common::start_as(&store, None).unwrap();
    (store, epochs)
}

/// Returns the disk of a member that has committed [`HISTORY`].
fn member() -> SimDisk {
    let disk = SimDisk::new();
    let mut store = open(&disk).unwrap().store;
    common::write_snapshot(&mut store, Zxid(0), Compression::None, 40).unwrap();
    let mut log = store.txn_log(options()).unwrap();
    for zxid in HISTORY {
        let epoch = zxid.epoch().into();
        store.epochs().set_accepted(epoch, false).unwrap();
        store.epochs().set_current(epoch).unwrap();
        log.roll().unwrap();
        log.append(&[payload(zxid.0, b"data")]).unwrap();
        log.sync().unwrap();
    }
    log.close().unwrap();
    drop(store);

    let store = open(&disk).unwrap().store;
    let epoch_starts: &EpochStarts = &store.log_summary().epoch_starts;
    let committed = Milestone { zxid: LAST, mark: store.mark_at(LAST) };
    store.epochs().record_committed(Some(1), committed, epoch_starts, None).unwrap();
    disk
}

/// Starts the member, and lets it rejoin its leader.
fn follow(disk: &SimDisk) -> EpochFiles {
    let epochs = start(disk).0.epochs();
    epochs.set_current(OLD).unwrap();
    epochs
}

/// Returns the epochs in `acceptedEpoch`, the record's promise and `currentEpoch`.
fn stored_epochs(disk: &SimDisk) -> [i64; 3] {
    let read = |name| shared(disk).read(&path(name)).unwrap();
    let number = |name| String::from_utf8(read(name)).unwrap().parse().unwrap();
    let record = EpochRecord::parse(&read(names::EPOCH_RECORD)).unwrap();
    [number(names::ACCEPTED_EPOCH), record.accepted, number(names::CURRENT_EPOCH)]
}

fn count_syncs(disk: &SimDisk, work: impl FnOnce()) -> u64 {
    let before = disk.counts().syncs;
    work();
    disk.counts().syncs - before
}

/// Runs `elect` with a power cut before each of its operations, and after the last. Passes the
/// disk that is left to `check`, with the result of `elect`.
fn cut_power_everywhere<T>(
    disk: &SimDisk,
    prepare: impl Fn(&SimDisk) -> EpochFiles,
    elect: impl Fn(&EpochFiles) -> T,
    mut check: impl FnMut(&SimDisk, &T),
) {
    for operation in 0.. {
        let disk = disk.fork();
        let epochs = prepare(&disk);
        disk.cut_power_before(operation);
        let outcome = elect(&epochs);
        let is_complete = disk.interrupted_operation().is_none();

        for seed in 0..SEEDS {
            let disk = disk.fork();
            disk.power_cut(seed);
            check(&disk, &outcome);
        }
        if is_complete {
            return;
        }
    }
}

#[test]
fn an_election_fsyncs_three_files_together_and_the_directory_twice() {
    let disk = member();
    let epochs = follow(&disk);

    for epoch in NEW..NEW + 3 {
        assert_eq!(count_syncs(&disk, || epochs.set_accepted(epoch, false).unwrap()), 3 + 1);
        assert_eq!(count_syncs(&disk, || epochs.set_current(epoch).unwrap()), 1);
    }
}

#[test]
fn rejoining_the_same_leader_only_removes_the_announcement() {
    let disk = member();
    let epochs = follow(&disk);
    epochs.announce_current(OLD).unwrap();

    assert_eq!(count_syncs(&disk, || epochs.set_current(OLD).unwrap()), 0);
    assert_eq!(epochs.announced(), Ok(None));
}

#[test]
fn a_power_cut_during_an_election_keeps_the_history_and_what_was_acknowledged() {
    let mut found = BTreeSet::new();
    let elect = |epochs: &EpochFiles| {
        let has_promised = epochs.set_accepted(NEW, false).is_ok();
        (has_promised, has_promised && epochs.set_current(NEW).is_ok())
    };
    cut_power_everywhere(&member(), follow, elect, |disk, &(has_promised, has_acknowledged)| {
        let stored = stored_epochs(disk);
        found.insert(stored);

        let (store, epochs) = start(disk);
        assert_eq!(
            (epochs.state().standing(), store.log_summary().last.zxid),
            (Standing::Whole, LAST)
        );
        assert_eq!([epochs.record().accepted, epochs.record().current], [stored[0], stored[2]]);
        assert!(epochs.record().accepted == NEW || !has_promised);
        assert!(stored == [NEW; 3] || !has_acknowledged);
    });

    // `compat-tests/src/drills/interrupted_election.rs` starts ZooKeeper and older releases on
    // these.
    let expected = [[OLD; 3], [NEW, OLD, OLD], [NEW, OLD, NEW], [NEW, NEW, OLD], [NEW; 3]];
    assert_eq!(found, BTreeSet::from(expected));
}

#[test]
fn a_restart_fsyncs_each_file_once_and_leaves_the_postponed_update_of_the_record() {
    let disk = member();
    let epochs = follow(&disk);
    epochs.set_accepted(NEW, false).unwrap();
    epochs.set_current(NEW).unwrap();
    disk.crash();

    // The directory, the snapshot and the logs.
    assert_eq!(count_syncs(&disk, || drop(start(&disk))), 2 + HISTORY.len() as u64);
    let (store, found) = start(&disk);
    assert_eq!((found.state().standing(), found.record().current), (Standing::Whole, NEW));
    assert_eq!(count_syncs(&disk, || store.epochs().set_current(NEW).unwrap()), 0);
}

#[test]
fn a_start_does_not_keep_the_keys_of_a_later_release() {
    let disk = member();
    drop(start(&disk));
    let own = shared(&disk).read(&path(names::EPOCH_RECORD)).unwrap();
    let (body, _) = str::from_utf8(&own).unwrap().trim_end().rsplit_once('\n').unwrap();
    let body = format!("{body}\nunknown 1");
    let later = format!("{body}\n{:08x}\n", simd_adler32::adler32(&body.as_bytes()));
    assert!(EpochRecord::parse(later.as_bytes()).is_some());
    disk.put(&path(names::EPOCH_RECORD), later.as_bytes());

    drop(start(&disk));
    assert_eq!(shared(&disk).read(&path(names::EPOCH_RECORD)).unwrap(), own);
}

#[test]
fn a_catch_up_announces_the_promised_epoch_with_one_fsync() {
    let disk = member();
    let epochs = start(&disk).0.epochs();
    epochs.set_accepted(NEW, false).unwrap();

    for _ in 0..2 {
        assert_eq!(count_syncs(&disk, || epochs.announce_current(NEW).unwrap()), 1);
        assert_eq!(epochs.announced(), Ok(Some(NEW)));
    }
    assert_eq!(count_syncs(&disk, || epochs.set_current(NEW).unwrap()), 1);
    assert_eq!(epochs.announced(), Ok(None));
}

#[test]
fn either_server_starts_after_a_power_cut_during_a_rejoin() {
    let new_zxid = Zxid::new(NEW as u32, 1);
    // The catch-up may pass through an epoch below the promised one.
    for promised in [NEW, NEW + 1] {
        let rejoin = |disk: &SimDisk, is_logged: &mut bool| -> Option<()> {
            let store = open(disk).ok()?.store;
            let epochs = store.epochs();
            common::start_as(&store, None).ok()?;
            epochs.set_accepted(promised, false).ok()?;
            epochs.announce_current(NEW).ok()?;

            let mut log = store.txn_log(options()).ok()?;
            log.append(&[payload(new_zxid.0, b"data")]).ok()?;
            log.sync().ok()?;
            *is_logged = true;
            epochs.set_current(promised).ok()
        };

        for operation in 0.. {
            let disk = member();
            disk.cut_power_before(operation);
            let mut is_logged = false;
            let has_acknowledged = rejoin(&disk, &mut is_logged).is_some();

            for seed in 0..SEEDS {
                let disk = disk.fork();
                disk.power_cut(seed);
                let store = open(&disk).unwrap().store;
                let last = store.log_summary().last.zxid;
                assert!(store.epochs().can_zookeeper_start(last), "{operation} {seed}");
                assert!(last == new_zxid || (last == LAST && !is_logged), "{operation} {seed}");
                drop(store);

                let (_, epochs) = start(&disk);
                assert_eq!(epochs.state().standing(), Standing::Whole);
                assert!(epochs.record().current == promised || !has_acknowledged);
                assert!(epochs.record().current == OLD || last == new_zxid);
            }
            if has_acknowledged {
                break;
            }
        }
    }
}

#[test]
fn a_power_cut_after_a_restart_between_promise_and_catch_up_keeps_the_promise() {
    let disk = member();
    follow(&disk).set_accepted(NEW, false).unwrap();
    disk.crash();

    let prepare = |disk: &SimDisk| start(disk).0.epochs();
    let elect = |epochs: &EpochFiles| epochs.set_current(NEW).is_ok();
    cut_power_everywhere(&disk, prepare, elect, |disk, &has_acknowledged| {
        let (_, epochs) = start(disk);
        assert_eq!((epochs.state().standing(), epochs.record().accepted), (Standing::Whole, NEW));
        assert!(epochs.record().current == NEW || !has_acknowledged);
    });
}

/// Only the record shows that the log of a whole epoch is missing.
#[test]
fn a_member_with_a_hole_has_no_vote_after_a_power_cut_during_its_promise() {
    let remove_log = |disk: &SimDisk| {
        shared(disk).remove(&path(&names::log_name(HISTORY[1]))).unwrap();
        shared(disk).sync_directory(&path("")).unwrap();
    };
    let before_the_start = |disk: &SimDisk| {
        remove_log(disk);
        start(disk).0.epochs()
    };
    let while_running = |disk: &SimDisk| {
        let epochs = follow(disk);
        remove_log(disk);
        epochs
    };
    let has_no_vote =
        |disk: &SimDisk, _: &bool| assert_eq!(start(disk).1.state().standing(), Standing::Gap);

    let promise = |has_lost_log| move |it: &EpochFiles| it.set_accepted(NEW, has_lost_log).is_ok();
    cut_power_everywhere(&member(), before_the_start, promise(false), has_no_vote);
    cut_power_everywhere(&member(), while_running, promise(true), has_no_vote);

    // The next promise is interrupted too, on each state of the files that the first can leave.
    let mut states = BTreeSet::new();
    cut_power_everywhere(&member(), before_the_start, promise(false), |disk, _| {
        let record = shared(disk).read(&path(names::EPOCH_RECORD)).unwrap();
        if states.insert((stored_epochs(disk), record)) {
            let restart = |disk: &SimDisk| start(disk).0.epochs();
            let promise = |it: &EpochFiles| it.set_accepted(NEW + 1, false).is_ok();
            cut_power_everywhere(disk, restart, promise, has_no_vote);
        }
    });
    assert!(states.iter().any(|(epochs, _)| *epochs == [NEW, OLD, OLD]));
}

#[test]
fn a_promise_needs_space_for_only_one_file_at_a_time() {
    let disk = member();
    let epochs = follow(&disk);
    epochs.set_accepted(NEW, false).unwrap();
    epochs.set_current(NEW).unwrap();
    let one_sector = 512;
    disk.set_capacity(Some(disk.used_bytes() + one_sector));

    epochs.set_accepted(NEW + 1, false).unwrap();
    assert_eq!(stored_epochs(&disk), [NEW + 1, NEW + 1, NEW]);
}

#[test]
fn a_member_that_has_not_synchronised_makes_its_record_durable_with_the_promise() {
    let disk = member();
    start(&disk).0.epochs().set_accepted(NEW, false).unwrap();

    disk.lose_unsynced();
    assert_eq!(stored_epochs(&disk), [NEW, NEW, OLD]);
}

#[test]
fn a_current_epoch_whose_fsync_has_failed_is_fsynced_by_the_next_attempt() {
    let disk = member();
    let epochs = follow(&disk);
    epochs.set_accepted(NEW, false).unwrap();
    disk.fail_sync(0);
    assert!(epochs.set_current(NEW).is_err());

    epochs.set_current(NEW).unwrap();
    disk.lose_unsynced();
    assert_eq!(stored_epochs(&disk), [NEW; 3]);
}

#[test]
fn a_prepared_file_that_is_gone_or_has_another_epoch_is_written_again() {
    for (promised, is_removed) in [(NEW, true), (NEW + 1, false)] {
        let disk = member();
        let epochs = follow(&disk);
        epochs.set_accepted(promised, false).unwrap();
        if is_removed {
            shared(&disk).remove(&path("oxkeeper.tmp.currentEpoch")).unwrap();
        }

        epochs.set_current(NEW).unwrap();
        disk.lose_unsynced();
        assert_eq!(stored_epochs(&disk), [promised, promised, NEW]);
    }
}
