//! After a power cut, even one during recovery, the server starts and has every acknowledged
//! transaction.

use crate::common;

use crate::common::{open, options, payload};
use fastrand::Rng;
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::format::log::{FILE_HEADER, write_record};
use oxkeeper_store::names::Compression;
use oxkeeper_store::{LogOptions, TxnLog};
use std::path::Path;

fn data(zxid: i64, random: &mut Rng) -> Vec<u8> {
    let length = [10, 200, 600, 3000, 20_000][random.u64(..5) as usize];
    let mut payload = payload(zxid, &vec![(zxid % 251) as u8 + 1; length]);
    // The zxid decides the rest, so that an invented history shows.
    payload.extend_from_slice(&zxid.to_be_bytes());
    payload
}

/// One life of a server; returns the last acknowledged zxid and the last one appended.
fn run_server(
    disk: &SimDisk,
    seed: u64,
    random: &mut Rng,
    min_zxid: i64,
    max_zxid: i64,
) -> (i64, i64) {
    let mut opened = open(disk).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let base = opened.snapshot.as_ref().map_or(0, |snapshot| snapshot.zxid.0);
    let last = opened.last_zxid.0;
    assert!(
        (min_zxid..=max_zxid).contains(&last),
        "seed {seed}: acknowledged {min_zxid}, appended {max_zxid}, found {last}"
    );
    let found: Vec<_> = common::history(&opened);
    assert_eq!(
        found.iter().map(|(zxid, _)| zxid.0).collect::<Vec<_>>(),
        (base + 1..=last).collect::<Vec<_>>(),
        "seed {seed}"
    );
    for (zxid, payload) in &found {
        assert!(payload.ends_with(&zxid.0.to_be_bytes()), "seed {seed}: {zxid} has other content");
    }
    if opened.needs_snapshot {
        common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).expect("space");
    }
    let mut log =
        opened.store.txn_log(LogOptions { pre_alloc_bytes: 64 << 10, ..options() }).expect("lists");
    let mut zxid = last;
    let mut acknowledged = last;
    for _ in 0..random.u64(..25) {
        let batch: Vec<_> =
            (0..1 + random.u64(..12)).map(|i| data(zxid + 1 + i as i64, random)).collect();
        log.append(&batch).expect("space");
        zxid += batch.len() as i64;
        match random.u64(..12) {
            0..=7 => acknowledged = sync(&mut log),
            8 => {
                acknowledged =
                    log.roll().expect("syncs").through.map_or(acknowledged, |through| through.0)
            }
            9 => {
                acknowledged = sync(&mut log);
                let compression = [Compression::None, Compression::Gz, Compression::Snappy]
                    [random.u64(..3) as usize];
                common::write_snapshot(&mut opened.store, Zxid(acknowledged), compression, 5000)
                    .expect("space");
                opened.store.purge(3).expect("purges");
            }
            10 => {
                if let Some(helper) = log.preallocate() {
                    helper.run().expect("space");
                }
            }
            _ => {}
        }
    }
    if random.u64(..10) == 0 {
        acknowledged = zxid;
        log.close().expect("closes");
    }
    (acknowledged, zxid)
}

fn sync(log: &mut TxnLog) -> i64 {
    log.sync().expect("syncs").through.expect("appended").0
}

#[test]
fn nothing_acknowledged_is_lost_in_a_power_cut() {
    for seed in 0..250 {
        let disk = SimDisk::new();
        let random = &mut Rng::with_seed(seed);
        let (mut acknowledged, mut appended) = (0, 0);
        for run in 0..6 {
            (acknowledged, appended) = run_server(&disk, seed, random, acknowledged, appended);
            // A crash of the process alone loses nothing that was appended, unless the power goes
            // afterwards.
            let only_the_process = random.u64(..4) == 0;
            if only_the_process {
                disk.crash()
            } else {
                disk.power_cut(seed * 100 + run)
            }
            // The power goes again while the server starts, at some write or sync.
            if random.u64(..2) == 0 {
                let nth = random.u64(..4);
                if random.u64(..2) == 0 {
                    disk.fail_sync(nth)
                } else {
                    disk.fail_write(nth)
                }
                if let Ok(opened) = open(&disk) {
                    // A start that came through counts: what it found is acknowledged to others.
                    acknowledged = opened.last_zxid.0;
                    appended = acknowledged;
                }
                disk.power_cut(seed * 100 + run + 50);
            } else if only_the_process {
                acknowledged = appended;
            }
        }
    }
}

#[test]
fn a_large_record_that_is_interrupted_between_its_writes_is_dropped() {
    for seed in 0..24 {
        let disk = SimDisk::new();
        let mut opened = open(&disk).unwrap();
        common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).unwrap();
        // The record goes into a hole, or extends the file.
        let pre_alloc_bytes = if seed < 12 { 1 << 20 } else { 0 };
        let mut log = opened.store.txn_log(LogOptions { pre_alloc_bytes, ..options() }).unwrap();
        let acknowledged = payload(1, &vec![1; 140_000 + 333 * seed as usize]);
        log.append(&[&acknowledged]).unwrap();
        log.sync().unwrap();

        disk.fail_write(seed % 3);
        assert!(log.append(&[payload(2, &vec![2; 200_000])]).is_err(), "seed {seed}");
        drop((log, opened));
        if seed % 2 == 0 {
            disk.crash()
        } else {
            disk.power_cut(seed)
        }

        let opened = open(&disk).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(common::history(&opened) == [(Zxid(1), acknowledged)], "seed {seed}");
    }
}

#[test]
fn startup_makes_the_recovered_data_durable() {
    // Bytes written but never synced, a process that dies, a server that starts and acknowledges,
    // then a power cut.
    for seed in 0..100 {
        let disk = SimDisk::new();
        let mut opened = open(&disk).unwrap();
        common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).unwrap();
        let mut log = opened.store.txn_log(options()).unwrap();
        log.append(&(1..=20).map(|zxid| payload(zxid, &[9; 300])).collect::<Vec<_>>()).unwrap();
        if seed % 2 == 0 {
            // The worst case: the sync fails, and the pages look clean from then on.
            disk.fail_sync(0);
            assert!(log.sync().is_err());
        }
        drop((log, opened));
        disk.crash();
        let found = open(&disk).unwrap().last_zxid;
        assert_eq!(found, Zxid(20));
        disk.power_cut(seed);
        assert_eq!(open(&disk).unwrap().last_zxid, found, "seed {seed}");
    }
}

#[test]
fn a_cleanly_closed_log_is_not_rewritten_at_startup() {
    let disk = SimDisk::new();
    let mut opened = open(&disk).unwrap();
    common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).unwrap();
    let mut log = opened.store.txn_log(options()).unwrap();
    log.append(&[payload(1, b"x")]).unwrap();
    log.close().unwrap();
    drop(opened);
    let before = disk.counts().writes;
    assert_eq!(open(&disk).unwrap().last_zxid, Zxid(1));
    assert_eq!(disk.counts().writes, before);
}

#[test]
fn earlier_logs_are_made_durable_too() {
    // Java creates a new log before it has synced the one before.
    for seed in 0..40 {
        let disk = SimDisk::new();
        let mut opened = open(&disk).unwrap();
        common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40).unwrap();
        drop(opened);
        let files = common::shared(&disk);
        for first in [1, 4] {
            let mut bytes = FILE_HEADER.to_vec();
            (first..first + 3).for_each(|zxid| write_record(&mut bytes, &payload(zxid, &[5; 400])));
            let file = files
                .open(&Path::new("/data/version-2").join(format!("log.{first}")), OpenMode::Create)
                .unwrap();
            file.write_all_at(&bytes, 0).unwrap();
        }
        disk.crash();
        assert_eq!(open(&disk).unwrap().last_zxid, Zxid(6));
        disk.power_cut(seed);
        assert_eq!(open(&disk).unwrap().last_zxid, Zxid(6), "seed {seed}");
    }
}

#[test]
fn a_snapshot_that_was_never_synced_is_made_durable() {
    // As Java writes it: straight to its name, without a sync of file or directory.
    let source = SimDisk::new();
    let mut opened = open(&source).unwrap();
    common::write_snapshot(&mut opened.store, Zxid(9), Compression::None, 3000).unwrap();
    let path = Path::new("/data/version-2/snapshot.9");
    let bytes = common::shared(&source).read(path).unwrap();
    for seed in 0..40 {
        let disk = SimDisk::new();
        drop(open(&disk).unwrap());
        common::shared(&disk)
            .open(path, OpenMode::Create)
            .unwrap()
            .write_all_at(&bytes, 0)
            .unwrap();
        assert_eq!(open(&disk).unwrap().last_zxid, Zxid(9));
        disk.power_cut(seed);
        assert_eq!(open(&disk).unwrap().last_zxid, Zxid(9), "seed {seed}");
    }
}
