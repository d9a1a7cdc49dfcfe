//! The repair of a last log without a proof: in place, or by a copy that survives a failed rename.

use crate::common::{self, directories, log_each, open, payload, shared, start};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::DryRunDisk;
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::store::adopt::replace_history;
use oxkeeper_store::txn_log::directory::LogDirectory;
use oxkeeper_store::{Disk as _, TxnLog};
use std::path::PathBuf;

const LOG: &str = "log.1";
const COPY: &str = "oxkeeper.copy.log.1";
const LAST: Zxid = Zxid(100);

fn path(name: &str) -> PathBuf {
    directories().logs().join(name)
}

fn last(disk: &SimDisk) -> Zxid {
    open(disk).unwrap().last_zxid
}

/// Returns the share of a server that was killed before it stored a proof.
fn killed_on_share() -> SimDisk {
    let disk = SimDisk::new();
    disk.act_as_smb_share();
    log_each(&mut start(&disk, true).1, 1..=LAST.0, 55);
    disk.crash();
    disk
}

/// Returns a share on which a failed rename has left only the copy of the log.
fn with_only_the_copy() -> SimDisk {
    lose_log(killed_on_share())
}

fn lose_log(disk: SimDisk) -> SimDisk {
    let _reader = disk.open(&path(LOG), OpenMode::Read).unwrap();
    disk.fail_write(0);
    let error = open(&disk).err().expect("the rename fails").to_string();
    assert!(error.contains(COPY) && !disk.exists(&path(LOG)).unwrap(), "{error}");
    disk
}

fn write_as_zookeeper(disk: &SimDisk, zxid: Zxid) {
    let mut log = TxnLog::new(&shared(disk), &directories().logs(), common::options(), None, 0);
    log.append(&[payload(zxid.0, b"other")]).unwrap();
    log.sync().unwrap();
}

#[test]
fn a_log_that_another_program_has_open_is_repaired_in_place() {
    let disk = killed_on_share();
    let reader = disk.open(&path(LOG), OpenMode::Read).unwrap();

    assert_eq!(last(&disk), LAST);
    assert_eq!(disk.open(&path(LOG), OpenMode::Read).unwrap().id(), reader.id());
}

#[test]
fn the_header_and_all_folios_are_durable_after_a_failed_first_fsync() {
    for (bytes, earlier_syncs) in (0..16).map(|it| (if it == 0 { 50_000 } else { 55 }, it)) {
        let disk = SimDisk::new();
        let (_store, mut log) = start(&disk, true);
        // The number of fsyncs selects the sectors that the failure loses.
        for _ in 0..earlier_syncs {
            disk.sync_directory(&directories().logs()).unwrap();
        }
        let batch: Vec<_> = (1..=LAST.0).map(|zxid| payload(zxid, &vec![7; bytes])).collect();
        log.append(&batch).unwrap();
        disk.fail_sync(0);
        log.sync().unwrap_err();

        disk.crash();
        assert_eq!(last(&disk), LAST);
        disk.lose_unsynced();
        assert_eq!(last(&disk), LAST);
    }
}

#[test]
fn a_failed_overwrite_is_replaced_by_a_copy_and_only_a_failed_copy_stops_the_start() {
    let disk = killed_on_share();
    disk.fail_write(0);
    disk.fail_write(1);
    assert!(open(&disk).is_err());

    disk.fail_write(0);
    let id = || disk.open(&path(LOG), OpenMode::Read).unwrap().id();
    let original = id();
    let opened = open(&disk).unwrap();
    assert_ne!(id(), original);
    assert_eq!(common::history(&opened).len(), LAST.0 as usize);
    drop(opened);

    disk.lose_unsynced();
    assert_eq!(last(&disk), LAST);
    assert!(!disk.exists(&path(COPY)).unwrap());
}

#[test]
fn no_power_cut_or_failed_rename_during_the_copy_loses_a_transaction() {
    let killed = killed_on_share();
    let mut was_log_deleted = false;
    for operation in 0..20 {
        for seed in 0..8 {
            let disk = killed.fork();
            let _reader = disk.open(&path(LOG), OpenMode::Read).unwrap();
            disk.fail_write(0);
            disk.cut_power_before(operation);
            assert!(open(&disk).is_err());
            was_log_deleted |= !disk.exists(&path(LOG)).unwrap();

            // The start that installs the copy is interrupted too.
            disk.power_cut(seed);
            disk.cut_power_before(seed);
            drop(open(&disk));
            disk.power_cut(seed);
            assert_eq!(last(&disk), LAST, "operation {operation}, seed {seed}");
            assert!(!disk.exists(&path(COPY)).unwrap());
        }
    }
    assert!(was_log_deleted);
}

#[test]
fn a_partial_copy_is_never_installed() {
    let disk = killed_on_share();
    disk.put(&path("oxkeeper.tmp.log.1"), &disk.read(&path(LOG)).unwrap()[..1016]);
    disk.remove(&path(LOG)).unwrap();

    assert_eq!(last(&disk), Zxid::ZERO);
}

#[test]
fn the_copy_is_installed_before_an_empty_log() {
    let disk = with_only_the_copy();
    disk.put(&path(&names::log_name(LAST.next())), b"");

    assert_eq!(last(&disk), LAST);
}

#[test]
fn the_copy_is_kept_and_reported_if_zookeeper_has_continued_without_it() {
    for zxid in [Zxid(1), Zxid::new(1, 1)] {
        let disk = with_only_the_copy();
        write_as_zookeeper(&disk, zxid);

        let error = open(&disk).err().expect("a refusal").to_string();
        assert!(error.contains("Move the copy"), "{error}");
        assert!(dry_run(&disk).is_none());
        disk.remove(&path(COPY)).unwrap();
        assert_eq!(last(&disk), zxid);
    }
}

/// Returns the last zxid that `preflight` would find.
fn dry_run(disk: &SimDisk) -> Option<Zxid> {
    let view: oxkeeper_store::DiskRef = DryRunDisk::over(shared(disk));
    let options = oxkeeper_store::OpenOptions::default();
    let opened =
        oxkeeper_store::Store::open_with_reader(&view, &directories(), &options, read_opaque_body);
    opened.ok().map(|opened| opened.last_zxid)
}

#[test]
fn the_copy_does_not_revive_a_log_that_a_later_leader_has_truncated() {
    // The member's current epoch is already later than that of the transactions.
    let killed = killed_on_share();
    killed.put(&path(names::CURRENT_EPOCH), b"3");
    let disk = lose_log(killed);
    disk.crash();
    assert_eq!(dry_run(&disk), Some(LAST));
    assert_eq!(last(&disk.fork()), LAST);

    disk.put(&path(names::CURRENT_EPOCH), b"4");
    assert!(dry_run(&disk).is_none());
    for _ in 0..2 {
        let error = open(&disk).err().expect("a refusal").to_string();
        assert!(error.contains("may have truncated"), "{error}");
    }

    // ZooKeeper has received the first half again, into a padded log.
    let mut half = disk.read(&path(COPY)).unwrap()[..5016].to_vec();
    half.resize(64 << 10, 0);
    disk.put(&path(LOG), &half);
    assert!(open(&disk).is_err());
    disk.remove(&path(COPY)).unwrap();
    assert_eq!(last(&disk), Zxid(50));
}

#[test]
fn the_copy_does_not_revive_a_log_that_an_earlier_release_has_set_aside() {
    let disk = with_only_the_copy();
    disk.put(&path("oxkeeper.aside.log.1.given-up-7"), &disk.read(&path(COPY)).unwrap());

    assert!(open(&disk).is_err());
}

#[test]
fn the_copy_is_removed_if_zookeeper_has_continued_its_log() {
    let disk = killed_on_share();
    disk.put(&path(COPY), &disk.read(&path(LOG)).unwrap());
    write_as_zookeeper(&disk, LAST.next());

    assert_eq!(last(&disk), LAST.next());
    assert!(!disk.exists(&path(COPY)).unwrap());
}

#[test]
fn the_copy_replaces_a_log_with_bad_blocks_but_undoes_no_truncation() {
    const HALF_BYTES: u64 = 5016;
    let with_copy = killed_on_share();
    assert_eq!(last(&with_copy), LAST);
    with_copy.put(&path(COPY), &with_copy.read(&path(LOG)).unwrap());

    let corrupt = with_copy.fork();
    let log = corrupt.open(&path(LOG), OpenMode::ReadWrite).unwrap();
    log.write_all_at(&[0; 5000], HALF_BYTES).unwrap();
    corrupt.crash();
    assert_eq!(last(&corrupt), LAST);

    with_copy.open(&path(LOG), OpenMode::ReadWrite).unwrap().set_size(HALF_BYTES).unwrap();
    assert_eq!(last(&with_copy), Zxid(50));
}

#[test]
fn the_copy_does_not_replace_a_log_that_reaches_further() {
    let disk = killed_on_share();
    disk.put(&path(COPY), &disk.read(&path(LOG)).unwrap()[..5016]);

    assert_eq!(last(&disk), LAST);
    assert!(!disk.exists(&path(COPY)).unwrap());
}

#[test]
fn the_tools_refuse_a_directory_that_has_only_the_copy() {
    let disk = with_only_the_copy();
    let check = || LogDirectory::new(&shared(&disk), &directories()).check();
    assert!(check().unwrap_err().to_string().contains("start the server once"));

    assert_eq!(last(&disk), LAST);
    assert_eq!(check().unwrap(), None);
}

#[test]
fn the_copy_does_not_undo_a_restore() {
    let backup = SimDisk::new();
    common::write_snapshot(&mut start(&backup, true).0, Zxid(7), Compression::None, 40).unwrap();
    let disk = with_only_the_copy();
    disk.put(&path("restored"), &backup.read(&path("snapshot.7")).unwrap());

    replace_history(&shared(&disk), &directories(), &path("restored"), Zxid(7)).unwrap();
    assert_eq!(last(&disk), Zxid(7));
}
