//! Replacing a history after SNAP or a restore: recovery by Oxkeeper and ZooKeeper after a crash at
//! any step, and retention of the old files.

use crate::common;

use crate::common::{history, open, options, payload, shared};
use oxkeeper_proto::Zxid;
use oxkeeper_store::Store;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::format::log::{FILE_HEADER, scan, write_record};
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::follows;
use oxkeeper_store::snapshot::SnapshotEnd;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// The last transaction of the old history.
const OLD_END: i64 = 20;

fn at(name: &str) -> PathBuf {
    Path::new("/data/version-2").join(name)
}

fn names(disk: &SimDisk) -> Vec<String> {
    shared(disk).list(&at("")).unwrap().into_iter().map(|entry| entry.name).collect()
}

/// Transactions up to [`OLD_END`], a new log after every tenth, snapshots at 0 and at these.
fn old_history(snapshots: &[i64]) -> SimDisk {
    let disk = SimDisk::new();
    let mut opened = open(&disk).unwrap();
    common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).unwrap();
    let mut log = opened.store.txn_log(options()).unwrap();
    for zxid in 1..=OLD_END {
        log.append(&[payload(zxid, b"old")]).unwrap();
        log.sync().unwrap();
        if zxid % 10 == 0 {
            log.roll().unwrap();
        }
        if snapshots.contains(&zxid) {
            common::write_snapshot(&mut opened.store, Zxid(zxid), Compression::None, 40).unwrap();
        }
    }
    drop((log, opened));
    disk.crash();
    disk
}

/// A snapshot and two logs behind it, not adopted yet.
fn stage(store: &Store, zxid: Zxid) {
    let mut writer = store.staged_snapshot_writer(zxid).unwrap();
    writer.write_all(&common::body(zxid, 40)).unwrap();
    writer.finish(SnapshotEnd::default()).unwrap();
    let mut log = store.staged_log(options(), zxid);
    log.append(&[payload(zxid.0 + 1, b"new")]).unwrap();
    log.roll().unwrap();
    log.append(&[payload(zxid.0 + 2, b"new")]).unwrap();
    log.close().unwrap();
}

/// What Java serves: its newest snapshot and all that the logs have behind it, whoever wrote that.
/// The last zxid, and whose transactions were replayed.
fn found_by_java(disk: &SimDisk) -> (Zxid, Vec<Vec<u8>>) {
    let names = names(disk);
    let base = names
        .iter()
        .filter_map(|name| names::snapshot_zxid(name))
        .max()
        .expect("Java finds no snapshot: an empty tree");
    let mut logs: Vec<(Zxid, &String)> =
        names.iter().filter_map(|name| Some((names::log_zxid(name)?, name))).collect();
    logs.sort();
    let first = logs.iter().rposition(|(zxid, _)| *zxid <= base).unwrap_or(0);
    let (mut last, mut kinds) = (base, Vec::new());
    for (_, name) in &logs[first..] {
        scan(&shared(disk).read(&at(name)).unwrap(), |record| {
            if record.zxid > last {
                assert!(follows(last, record.zxid), "a hole between {last} and {}", record.zxid);
                last = record.zxid;
                kinds.push(record.payload[32..].to_vec());
            }
        });
    }
    kinds.dedup();
    (last, kinds)
}

#[test]
fn oxkeeper_and_zookeeper_start_after_a_crash_at_any_step() {
    // The new history begins later, at the end of the old one (where both have a snapshot of that
    // name), or before.
    for (epoch_starts, snapshots) in [
        (Zxid::new(2, 7), &[10][..]),
        (Zxid(OLD_END), &[10, OLD_END]),
        (Zxid(5), &[10]),
        (Zxid(15), &[10, 18]),
    ] {
        let mut adopted_whole = false;
        for step in 0.. {
            let disk = old_history(snapshots);
            let mut opened = open(&disk).unwrap();
            stage(&opened.store, epoch_starts);
            disk.cut_power_before(step);
            let new_end = Zxid(epoch_starts.0 + 2);
            let adopted = opened.store.adopt_staged(new_end);
            drop(opened);
            disk.power_cut(step);
            let (last, kinds) = found_by_java(&disk);
            assert!(kinds.len() < 2, "{epoch_starts}, step {step}: a mixture up to {last}");
            assert!(
                last <= Zxid(OLD_END) || (epoch_starts..=new_end).contains(&last),
                "{epoch_starts}, step {step}: {last}"
            );
            let opened = open(&disk).unwrap();
            let is_new = opened.snapshot.as_ref().unwrap().zxid == epoch_starts
                && history(&opened).iter().all(|(_, payload)| payload.ends_with(b"new"));
            assert!(
                is_new && opened.last_zxid == new_end || opened.last_zxid == Zxid(OLD_END),
                "{epoch_starts}, step {step}: {}",
                opened.last_zxid
            );
            if adopted.is_ok() {
                adopted_whole = is_new;
                break;
            }
        }
        assert!(adopted_whole, "{epoch_starts}");
    }
}

#[test]
fn data_that_zookeeper_wrote_after_a_crash_is_kept() {
    let epoch_starts = Zxid::new(2, 7);
    let mut continued = 0;
    for step in 0.. {
        let disk = old_history(&[10]);
        let mut opened = open(&disk).unwrap();
        stage(&opened.store, epoch_starts);
        disk.cut_power_before(step);
        let adopted = opened.store.adopt_staged(Zxid(epoch_starts.0 + 2));
        drop(opened);
        disk.crash();
        if adopted.is_ok() {
            break;
        }
        // Java starts, leads its next epoch, and writes.
        let (last, _) = found_by_java(&disk);
        let next = Zxid::new(last.epoch() + 1, 1);
        let mut log = FILE_HEADER.to_vec();
        write_record(&mut log, &payload(next.0, b"java"));
        disk.put(&at(&names::log_name(next)), &log);
        let opened = open(&disk).unwrap();
        assert_eq!(opened.last_zxid, next, "step {step}");
        assert!(
            !names(&disk)
                .iter()
                .any(|name| name.starts_with(names::TEMPORARY_PREFIX)
                    || name == names::ADOPTION_PLAN),
            "step {step}"
        );
        continued += 1;
    }
    assert!(continued > 10);
}

/// What 0.1.0-pre leaves when the power goes between two of its steps.
#[test]
fn a_snapshot_install_interrupted_in_an_older_release_is_finished() {
    let epoch_starts = Zxid::new(2, 7);
    for mark in ["1\n", "2\n", "corrupt"] {
        let disk = old_history(&[10]);
        let opened = open(&disk).unwrap();
        stage(&opened.store, epoch_starts);
        drop(opened);
        disk.crash();
        if mark == "2\n" {
            for name in names(&disk) {
                let new_name = match name.strip_prefix(names::STAGED_PREFIX) {
                    Some(log) if log.starts_with("log.") => log.to_owned(),
                    None if names::log_zxid(&name).or(names::snapshot_zxid(&name)).is_some() => {
                        format!("{}{name}", names::ASIDE_PREFIX)
                    }
                    _ => continue,
                };
                shared(&disk).rename(&at(&name), &at(&new_name)).unwrap();
            }
        }
        disk.put(&at(names::ADOPTION_PLAN), mark.as_bytes());
        let opened = open(&disk).unwrap();
        assert_eq!(
            (opened.snapshot.as_ref().unwrap().zxid, opened.last_zxid),
            (epoch_starts, Zxid(epoch_starts.0 + 2)),
            "{mark}"
        );
        assert_eq!(history(&opened).len(), 2);
    }
}

fn set_aside(disk: &SimDisk) -> Vec<String> {
    names(disk).into_iter().filter(|name| name.starts_with(names::ASIDE_PREFIX)).collect()
}

#[test]
fn purge_keeps_abandoned_data_and_deletes_superseded_data() {
    for (restored, epoch_starts, stays) in
        [(true, Zxid(OLD_END), true), (false, Zxid(OLD_END), false), (false, Zxid(5), true)]
    {
        let disk = old_history(&[10]);
        let mut opened = open(&disk).unwrap();
        let end = Zxid(epoch_starts.0 + 2);
        let rename_into_place = |store: &mut Store| {
            stage(store, epoch_starts);
            if restored { store.adopt_restored(end) } else { store.adopt_staged(end) }.unwrap();
        };
        rename_into_place(&mut opened.store);
        let first = set_aside(&disk);
        assert_eq!(first.len(), 4, "two snapshots and two logs: {first:?}");
        rename_into_place(&mut opened.store);
        let both = set_aside(&disk);
        assert!(
            first.iter().all(|name| both.contains(name)) && both.len() == 7,
            "the second deletes nothing of the first: {both:?}"
        );
        let bytes: u64 = shared(&disk)
            .list(&at(""))
            .unwrap()
            .iter()
            .filter(|entry| both.contains(&entry.name))
            .map(|entry| entry.size)
            .sum();
        assert!(opened.store.sizes().unwrap().0 > bytes, "it is counted");
        // The new history has three snapshots of its own only after the third.
        for later in 1..=3 {
            assert_eq!(set_aside(&disk).len(), 7, "{later}");
            common::write_snapshot(&mut opened.store, Zxid(end.0 + later), Compression::None, 40)
                .unwrap();
            opened.store.purge(3).unwrap();
        }
        let exists = set_aside(&disk).iter().filter(|name| first.contains(name)).count();
        assert_eq!(
            exists,
            if stays { 4 } else { 0 },
            "restored {restored}, from {epoch_starts}: {:?}",
            names(&disk)
        );
    }
}

#[test]
fn purge_keeps_the_first_and_the_latest_files_that_a_mismatch_replaced() {
    let disk = old_history(&[10]);
    let mut store = open(&disk).unwrap().store;
    let mut sets = Vec::new();
    for start in [OLD_END, OLD_END + 10, OLD_END + 300, OLD_END + 300] {
        stage(&store, Zxid(start));
        sets.push(store.adopt_after_mismatch(Zxid(start + 2)).unwrap());
    }
    stage(&store, Zxid(OLD_END + 400));
    store.adopt_staged(Zxid(OLD_END + 402)).unwrap();

    for later in 403..=405 {
        common::write_snapshot(&mut store, Zxid(OLD_END + later), Compression::None, 40).unwrap();
        store.purge(3).unwrap();
    }

    let mut expected = [&sets[0][..], &sets[3]].concat();
    expected.sort();
    assert_eq!(set_aside(&disk), expected);
}

#[test]
fn a_retried_snapshot_transfer_survives_the_cleanup_of_the_first_attempt() {
    let disk = SimDisk::new();
    let opened = open(&disk).unwrap();
    let begin = || {
        let mut writer = opened.store.staged_snapshot_writer(Zxid(30)).unwrap();
        writer.write_all(&common::body(Zxid(30), 40)).unwrap();
        writer
    };
    let (first, second) = (begin(), begin());
    drop(first);
    second.finish(SnapshotEnd::default()).unwrap();
    opened.store.staged_snapshot(Zxid(30)).expect("the second attempt has brought it");
    let unfinished: Vec<_> =
        names(&disk).into_iter().filter(|name| name.starts_with(names::TEMPORARY_PREFIX)).collect();
    assert_eq!(unfinished, [format!("{}snapshot.1e", names::STAGED_PREFIX)]);
}
