//! How much of the log a start, a DIFF and a reload read.

use crate::common::{
    self, body, directories, log_each, open, records, shared, start, write_snapshot,
};
use oxkeeper_proto::{Mark, Milestone, Zxid};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{CLEAN_MARKER, Compression};
use oxkeeper_store::{Disk as _, LogHandoff, OpenOptions, Opened, Store};
use std::io::Read as _;

fn bytes_read<T>(disk: &SimDisk, work: impl FnOnce() -> T) -> (T, u64) {
    let before = disk.counts().read_bytes;
    let result = work();
    (result, disk.counts().read_bytes - before)
}

fn open_after_reload(disk: &SimDisk, handoff: &str) -> Opened<()> {
    disk.crash();
    let handoff = LogHandoff::parse(handoff);
    let options = OpenOptions::default();
    let opened =
        Store::open_excluding(&shared(disk), &directories(), &options, &[], &handoff, |reader| {
            reader.read_exact(&mut body(Zxid(0), 40))
        });
    opened.expect("starts")
}

#[test]
fn a_start_and_a_diff_read_the_log_twice() {
    for bytes in [30_000, 262_100, 1 << 20] {
        let disk = SimDisk::new();
        let count = (12 << 20) / bytes;
        let (_, mut log) = start(&disk, true);
        log_each(&mut log, 1..=count as i64, bytes);
        log.close().unwrap();

        let (opened, validated) = bytes_read(&disk, || open(&disk).unwrap());
        let limit = opened.log.bytes() * 22 / 10;
        let (replayed, read) = bytes_read(&disk, || records(&opened.log).len());
        assert!(replayed == count && validated + read <= limit, "{bytes}: {validated} + {read}");

        let (sent, read) = bytes_read(&disk, || {
            assert_ne!(opened.store.mark_at(Zxid(1)), Mark::UNKNOWN);
            records(&opened.store.read_from(Zxid(1)).unwrap().unwrap().1).len()
        });
        assert!(sent == count - 1 && read <= limit, "{bytes}: {read}");
    }
}

#[test]
fn a_reload_neither_scans_nor_copies_what_the_snapshot_covers() {
    for (later, rolls, force_sync) in [(0, false, true), (3, false, true), (3, true, false)] {
        let disk = SimDisk::new();
        let (mut store, mut log) = start(&disk, force_sync);
        log_each(&mut log, 1..=250 + later, 30_000);
        assert!(store.measure_replay().bytes > 7_000_000);
        write_snapshot(&mut store, Zxid(250), Compression::None, 40).unwrap();
        let replay = store.measure_replay();
        assert!(replay.txns == later as u64 && replay.bytes < 130_000, "{replay:?}");
        if rolls {
            log.roll().unwrap();
        }
        let mark = store.mark_at(Zxid(250));

        // The second process logs nothing.
        for _ in 0..2 {
            log.close().unwrap();
            // As if the disk had been too full for it.
            disk.remove(&directories().logs().join(CLEAN_MARKER)).unwrap();
            let before = disk.counts();
            let opened = open_after_reload(&disk, &store.log_handoff().to_text());
            assert_eq!(records(&opened.log).len() as i64, later);
            assert!(opened.store.mark_at(Zxid(250)).is_same(mark));
            assert!(disk.counts().read_bytes - before.read_bytes < 1_200_000);
            assert_eq!(disk.counts().written_bytes, before.written_bytes);
            store = opened.store;
            log = store.txn_log(common::options()).unwrap();
        }
    }
}

#[test]
fn a_reload_ignores_offsets_that_do_not_match_the_log() {
    let disk = SimDisk::new();
    let (mut store, mut log) = start(&disk, true);
    log_each(&mut log, 1..=9, 55);
    write_snapshot(&mut store, Zxid(3), Compression::None, 40).unwrap();
    for offset in [0, 17, 816, 916, u64::MAX] {
        let opened = open_after_reload(&disk, &format!("later key\nrecord 1 3 {offset}\n"));
        assert_eq!(records(&opened.log).len(), 6, "{offset}");
    }
}

#[test]
fn the_replay_is_counted_across_epochs() {
    let disk = SimDisk::new();
    let (mut store, mut log) = start(&disk, true);
    for epoch in [1, 2, 5] {
        log_each(&mut log, Zxid::new(epoch, 1).0..=Zxid::new(epoch, 10).0, 10);
    }
    write_snapshot(&mut store, Zxid::new(1, 4), Compression::None, 40).unwrap();
    assert_eq!(store.measure_replay().txns, 26);
    disk.crash();
    let (mut store, _) = start(&disk, true);
    assert_eq!(store.measure_replay().txns, 26);
    store.truncate(Milestone::unmarked(Zxid::new(2, 3))).unwrap();
    assert_eq!(store.measure_replay().txns, 9);
}

#[test]
fn the_replay_of_an_earlier_process_excludes_padding() {
    for (bytes, is_closed) in [(55, true), (55, false), (90_000, true)] {
        let disk = SimDisk::new();
        let (store, mut log) = start(&disk, true);
        log_each(&mut log, 1..=100, bytes);
        let replay = store.measure_replay();
        if is_closed {
            log.close().unwrap();
        }
        disk.crash();
        assert_eq!(start(&disk, true).0.measure_replay(), replay);
    }
}
