//! A member whose data was discarded or removed has no vote, however often it starts.

use crate::common::{directories, log_each, shared, start, start_as, write_snapshot};
use oxkeeper_proto::{Standing, Zxid};
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::recovery::verdict::MemberVerdict;
use oxkeeper_store::store::discard::{Remains, discard};
use oxkeeper_store::{Disk as _, OpenOptions, Store};

/// Returns the disk of a member in epoch 3.
fn member() -> SimDisk {
    let disk = SimDisk::new();
    let (store, mut log) = start(&disk, true);
    store.epochs().set_accepted(3, false).unwrap();
    store.epochs().set_current(3).unwrap();
    log_each(&mut log, 1..=5, 10);
    drop((store, log));
    disk
}

fn start_member(disk: &SimDisk) -> MemberVerdict {
    let options = OpenOptions { role: oxkeeper_store::Role::VOTER, ..OpenOptions::default() };
    let opened = Store::open_with_reader(&shared(disk), &directories(), &options, read_opaque_body);
    let mut opened = opened.unwrap();
    if opened.needs_snapshot {
        write_snapshot(&mut opened.store, Zxid::ZERO, Compression::None, 40).unwrap();
    }
    let store = opened.store;
    start_as(&store, None).unwrap()
}

#[test]
fn an_emptied_member_has_a_gap_at_every_start() {
    let disk = member();
    let directory = directories().snapshots();
    for entry in disk.list(&directory).unwrap().iter().filter(|it| !it.name.ends_with("Epoch")) {
        disk.remove(&directory.join(&entry.name)).unwrap();
    }

    for _ in 0..3 {
        assert_eq!(start_member(&disk).state().standing(), Standing::Gap);
    }
}

#[test]
fn a_discard_keeps_the_promise_and_leaves_a_gap_however_full_the_disk_is() {
    for free_bytes in (0..400).step_by(20) {
        let disk = member();
        disk.set_capacity(Some(disk.used_bytes() + free_bytes));
        discard(&shared(&disk), &directories(), Remains::Gap).unwrap();

        for _ in 0..3 {
            let verdict = start_member(&disk);
            let record = verdict.record();
            let standing = verdict.state().standing();
            let found = (standing, record.accepted, record.current, record.last_committed);
            assert_eq!(found, (Standing::Gap, 3, 0, None), "{free_bytes} bytes");
        }
    }
}

#[test]
fn a_run_that_continues_one_without_a_record_keeps_its_label() {
    let disk = member();
    let directory = directories().snapshots();
    let aside = "oxkeeper.aside.snapshot.0.discarded-1";
    disk.rename(&directory.join("snapshot.0"), &directory.join(aside)).unwrap();
    let temporary = directory.join("oxkeeper.aside.currentEpoch.tmp.discarded-1");
    disk.open(&temporary, OpenMode::Create).unwrap();

    for _ in 0..2 {
        disk.set_capacity(Some(disk.used_bytes()));
        assert_eq!(discard(&shared(&disk), &directories(), Remains::Gap).unwrap(), "discarded-1");
    }
}

#[test]
fn new_data_gets_a_new_label_even_if_the_old_had_no_epoch() {
    for other in ["log.51", names::RESTORE_MARKER] {
        let disk = member();
        let directory = directories().snapshots();
        for name in ["snapshot.50", other] {
            let aside = directory.join(format!("oxkeeper.aside.{name}.discarded-1"));
            disk.open(&aside, OpenMode::Create).unwrap();
        }
        assert_eq!(discard(&shared(&disk), &directories(), Remains::Gap).unwrap(), "discarded-2");
    }
}

#[test]
fn the_gap_outlasts_an_empty_snapshot_and_ends_with_a_synchronisation() {
    let disk = member();
    discard(&shared(&disk), &directories(), Remains::Gap).unwrap();
    let record = disk.read(&directories().snapshots().join(names::EPOCH_RECORD)).unwrap();
    assert!(String::from_utf8(record).unwrap().contains("\nstanding new\ndiscarded 1\n"));

    // ZooKeeper and 0.9.0 write that snapshot at their start.
    drop(start(&disk, true));
    assert_eq!(start_member(&disk).state().standing(), Standing::Gap);

    start(&disk, true).0.epochs().set_current(3).unwrap();
    assert_eq!(start_member(&disk).state().standing(), Standing::Whole);
}
