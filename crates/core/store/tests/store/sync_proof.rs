//! A start rewrites exactly the part of the last log that `oxkeeper.clean` does not prove durable.

use crate::common::{self, directories, log_each, open, payload, start};
use oxkeeper_proto::{Milestone, Zxid};
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::format::log::{FILE_HEADER, write_record};
use oxkeeper_store::names::{CLEAN_MARKER, Compression, TORN_TAIL};
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::{Directories, Disk as _, OpenOptions, RealDisk, Store, TxnLog};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// A hundred such records exceed the 8 MiB that a log can have unsynced.
const BYTES: usize = 90_000;

fn path(name: &str) -> PathBuf {
    directories().logs().join(name)
}

/// Returns a disk whose log has 100 proven records.
fn proven_log(bytes: usize) -> (SimDisk, Store, TxnLog) {
    let disk = SimDisk::new();
    let (store, mut log) = start(&disk, true);
    log_each(&mut log, 1..=100, bytes);
    store.durable_end().record(0);
    (disk, store, log)
}

/// Restarts after a crash, and again after a power cut. Returns the bytes that the first wrote.
#[track_caller]
fn assert_restart_makes_durable(disk: &SimDisk, last: i64) -> usize {
    disk.crash();
    let before = disk.counts().written_bytes;
    assert_eq!(open(disk).unwrap().last_zxid, Zxid(last));
    let written = disk.counts().written_bytes - before;
    disk.lose_unsynced();
    assert_eq!(open(disk).unwrap().last_zxid, Zxid(last), "after the power cut");
    written as usize
}

/// Writes a log as another program does, whose fsync fails.
fn write_with_failed_fsync(disk: &SimDisk, name: &str, bytes: &[u8]) {
    let file = disk.open(&path(name), OpenMode::Create).unwrap();
    file.sync_data().unwrap();
    file.write_all_at(bytes, 0).unwrap();
    disk.fail_sync(0);
    file.sync_data().unwrap_err();
}

#[test]
fn only_the_unproven_records_are_rewritten_after_a_failed_fsync() {
    let (disk, store, mut log) = proven_log(BYTES);
    log_each(&mut log, 101..=105, BYTES);
    log.append(&(106..=150).map(|zxid| payload(zxid, &[7; BYTES])).collect::<Vec<_>>()).unwrap();
    disk.fail_sync(0);
    log.sync().unwrap_err();
    assert_eq!(assert_restart_makes_durable(&disk.fork(), 150) / BYTES, 50);

    store.durable_end().record(0);
    log.close().unwrap_err();
    disk.set_capacity(Some(disk.used_bytes()));
    assert_eq!(assert_restart_makes_durable(&disk, 150) / BYTES, 45);
}

#[test]
fn the_helper_thread_records_a_growing_log() {
    let disk = SimDisk::new();
    let (_store, mut log) = start(&disk, true);
    log_each(&mut log, 1..=33, 1 << 20);
    let rewritten_mib = assert_restart_makes_durable(&disk.fork(), 33) >> 20;
    assert_eq!(rewritten_mib, 33, "appends never wait for it");
    log.preallocate().unwrap().run().unwrap();
    assert_eq!(assert_restart_makes_durable(&disk, 33), 0);
}

#[test]
fn a_late_proof_does_not_name_an_older_log() {
    let (disk, store, mut log) = proven_log(55);
    log_each(&mut log, 101..=101, 55);
    log.roll().unwrap();
    log.append(&[payload(102, b"unsynced")]).unwrap();
    store.durable_end().record(0);

    let proof = String::from_utf8(disk.read(&path(CLEAN_MARKER)).unwrap()).unwrap();
    assert!(proof.contains("\n66 "), "{proof}");
}

#[test]
fn a_torn_tail_is_repaired_in_place_despite_a_fault_at_any_step() {
    let (torn, _store, mut log) = proven_log(55);
    log_each(&mut log, 101..=120, 55);
    let mut record = Vec::new();
    write_record(&mut record, &payload(121, &[7; 3000]));
    let file = torn.open(&path("log.1"), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&record[..2000], 12_016).unwrap();
    for seed in 0..48 {
        let disk = torn.fork();
        disk.cut_power_before(seed % 16);
        drop(open(&disk));
        disk.power_cut(seed);
        disk.fail_sync(seed % 11);
        drop(open(&disk));
        assert_restart_makes_durable(&disk, 120);
    }
    assert_eq!(assert_restart_makes_durable(&torn, 120), 2000 + 2000);
    assert_eq!(torn.read(&path("log.1")).unwrap().len(), 12_016);
    assert_eq!(torn.read(&path(TORN_TAIL)).unwrap(), record[..2000]);
}

/// ZooKeeper and earlier releases leave the proof in place.
#[test]
fn a_proof_does_not_cover_what_was_written_during_a_rollback() {
    let (proven, ..) = proven_log(BYTES);
    let original = proven.read(&path("log.1")).unwrap();

    let recreated = proven.fork();
    recreated.remove(&path("log.1")).unwrap();
    write_with_failed_fsync(&recreated, "log.1", &original);
    assert_restart_makes_durable(&recreated, 100);

    let overwritten = proven.fork();
    let mut bytes = FILE_HEADER.to_vec();
    write_record(&mut bytes, &payload(1, &[9; BYTES]));
    let first_end = bytes.len();
    bytes.extend_from_slice(&original[first_end..]);
    write_with_failed_fsync(&overwritten, "log.1", &bytes);
    assert_restart_makes_durable(&overwritten, 100);

    let truncated = proven.fork();
    write_with_failed_fsync(&truncated, "log.1", &original[..first_end]);
    assert_restart_makes_durable(&truncated, 1);

    let mut bytes = FILE_HEADER.to_vec();
    write_record(&mut bytes, &payload(101, &[9; BYTES]));
    write_with_failed_fsync(&proven, "log.65", &bytes);
    assert_restart_makes_durable(&proven, 101);
}

#[test]
fn a_failed_fsync_at_startup_voids_the_proof_for_an_overwritten_log() {
    for nth in 0..6 {
        let (disk, ..) = proven_log(55);
        let backup = disk.read(&path("log.1")).unwrap();
        disk.crash();
        let file = disk.open(&path("log.1"), OpenMode::Create).unwrap();
        file.sync_data().unwrap();
        file.write_all_at(&backup, 0).unwrap();
        disk.fail_sync(nth);
        drop(open(&disk));
        assert_restart_makes_durable(&disk, 100);
    }
}

#[test]
fn a_log_that_is_written_again_after_trunc_is_not_taken_for_closed() {
    let (disk, mut store, mut log) = proven_log(55);
    log.roll().unwrap();
    log_each(&mut log, 101..=101, BYTES);
    log.close().unwrap();
    store.truncate(Milestone::unmarked(Zxid(100))).unwrap();
    let mut log = store.txn_log(common::options()).unwrap();
    log.append(&[payload(101, &[101; BYTES])]).unwrap();
    disk.fail_sync(0);
    log.sync().unwrap_err();
    assert_restart_makes_durable(&disk, 101);
}

#[test]
fn nothing_is_proven_without_force_sync() {
    let disk = SimDisk::new();
    let (store, mut log) = start(&disk, false);
    log_each(&mut log, 1..=100, BYTES);
    store.durable_end().record(0);
    disk.report_errors_once();
    disk.fail_sync(0);
    log.flush_task().run().unwrap_err();
    log.close().expect_err("a failed fsync is final on any thread");
    assert_eq!(assert_restart_makes_durable(&disk, 100) / BYTES, 100);
}

#[test]
fn closing_is_durable_after_a_roll_and_without_force_sync() {
    for force_sync in [true, false] {
        let disk = SimDisk::new();
        let (_store, mut log) = start(&disk, force_sync);
        for zxids in [1..=10, 11..=20] {
            log_each(&mut log, zxids, 1000);
            log.roll().unwrap();
        }
        log.close().unwrap();
        disk.lose_unsynced();
        assert_eq!(assert_restart_makes_durable(&disk, 20), 0);
    }
}

#[test]
fn only_a_read_only_or_hard_linked_log_is_replaced_by_a_copy() {
    let is_replaced_after = |change: fn(&Path) -> std::io::Result<()>| {
        let directory = tempfile::tempdir().unwrap();
        let directories = Directories::single(directory.path());
        let open = || {
            Store::open_with_reader(
                &RealDisk::shared(),
                &directories,
                &OpenOptions::default(),
                read_opaque_body,
            )
            .unwrap()
        };
        let mut store = open().store;
        common::write_snapshot(&mut store, Zxid(0), Compression::None, 40).unwrap();
        log_each(&mut store.txn_log(common::options()).unwrap(), 1..=2, 55);
        store.durable_end().record(0);
        drop(store);
        let log = directories.logs().join("log.1");
        change(&log).unwrap();
        let inode = log.metadata().unwrap().ino();
        assert_eq!(open().last_zxid, Zxid(2));
        log.metadata().unwrap().ino() != inode
    };
    assert!(!is_replaced_after(|_| Ok(())));
    assert!(is_replaced_after(|log| fs::hard_link(log, log.with_file_name("backup"))));
    assert!(is_replaced_after(|log| fs::set_permissions(log, fs::Permissions::from_mode(0o444))));
    assert!(!is_replaced_after(|log| {
        fs::copy(log, log.with_file_name("copy"))?;
        fs::rename(log.with_file_name("copy"), log)
    }));
}

#[test]
fn a_log_that_is_shorter_than_its_proof_is_reported() {
    for (size, is_reported) in [(10_016, false), (5016, true)] {
        let (disk, ..) = proven_log(55);
        disk.crash();
        disk.open(&path("log.1"), OpenMode::ReadWrite).unwrap().set_size(size).unwrap();
        let notes = open(&disk).unwrap().notes.concat();
        assert_eq!(notes.contains("fsynced up to offset 10016"), is_reported, "{notes}");
    }
}
