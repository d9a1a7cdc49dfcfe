//! Snapshots and state files on an SMB share, where a rename deletes an open target and fails.

use crate::common::{self, log_each, payload, shared, write_snapshot};
use oxkeeper_proto::{EpochStarts, Milestone, Standing, Zxid};
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::disk::atomic_file::{replacement_path, write_atomically};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::recovery::verdict::MemberVerdict;
use oxkeeper_store::store::adopt::replace_history;
use oxkeeper_store::{Directories, Disk as _, OpenOptions, Opened, Store};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::error::Error;
use std::path::{Path, PathBuf};

type Outcome<T> = Result<T, Box<dyn Error>>;

const DATA: &str = "/data/version-2";
const LAST: Zxid = Zxid::new(1, 1);

fn path(name: &str) -> PathBuf {
    Path::new(DATA).join(name)
}

fn share() -> SimDisk {
    let disk = SimDisk::new();
    disk.act_as_smb_share();
    disk
}

fn directories() -> Directories {
    Directories { data: "/data".into(), log: "/logs".into() }
}

fn open(disk: &SimDisk) -> Outcome<Opened<Vec<u8>>> {
    let options = OpenOptions::default();
    Ok(Store::open_with_reader(&shared(disk), &directories(), &options, read_opaque_body)?)
}

fn start(disk: &SimDisk) -> Outcome<(Store, MemberVerdict)> {
    let Opened { mut store, needs_snapshot, .. } = open(disk)?;
    let epochs = common::start_as(&store, None)?;
    store.data_directories().remember_state_files(true);
    if needs_snapshot {
        write_snapshot(&mut store, Zxid::ZERO, Compression::None, 40)?;
    }
    Ok((store, epochs))
}

/// Returns the share of a member that has committed [`LAST`].
fn member() -> SimDisk {
    let disk = share();
    let (store, _) = start(&disk).unwrap();
    store.epochs().set_accepted(1, false).unwrap();
    store.epochs().set_current(1).unwrap();
    write_atomically(&shared(&disk), Path::new(DATA), names::MEMBERS, b"server.1").unwrap();

    let mut log = store.txn_log(common::options()).unwrap();
    log.append(&[payload(LAST.0, b"data")]).unwrap();
    log.sync().unwrap();
    let committed = Milestone::unmarked(LAST);
    store.epochs().record_committed(None, committed, &EpochStarts::default(), None).unwrap();
    disk
}

/// Replaces every state file, as an election, a reconfiguration and the first append do.
fn run(disk: &SimDisk) -> Outcome<()> {
    let (store, _) = start(disk)?;
    store.epochs().set_accepted(2, false)?;
    store.epochs().set_current(2)?;
    write_atomically(&shared(disk), Path::new(DATA), names::MEMBERS, b"server.2")?;

    let mut log = store.txn_log(common::options())?;
    log.append(&[payload(Zxid::new(2, 1).0, b"data")])?;
    Ok(log.sync().map(drop)?)
}

fn snapshot_names(disk: &SimDisk) -> Vec<String> {
    let names = disk.list(Path::new(DATA)).unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| names::snapshot_zxid(name).is_some()).collect()
}

#[test]
fn a_start_refuses_without_a_deleted_state_file_until_the_operator_decides() {
    for name in [names::ACCEPTED_EPOCH, names::EPOCH_RECORD, names::LOG_DIRECTORY, names::MEMBERS] {
        let disk = member();
        let _reader = disk.open(&path(name), OpenMode::Read).unwrap();
        drop(run(&disk));
        assert!(!disk.exists(&path(name)).unwrap(), "{name}");
        disk.crash();

        let replacement = replacement_path(Path::new(DATA), name);
        for _ in 0..2 {
            let refusal = start(&disk).err().expect(name).to_string();
            assert!(refusal.contains(&format!("delete {}", replacement.display())), "{refusal}");
        }
        disk.remove(&replacement).unwrap();
        // A failure to write `oxkeeper.logdir` does not stop the append.
        let last = if name == names::LOG_DIRECTORY { Zxid::new(2, 1) } else { LAST };
        assert_eq!(start(&disk).unwrap().0.log_summary().last.zxid, last);
    }
}

#[test]
fn a_member_that_has_lost_its_log_gains_no_vote_with_a_deleted_state_file() {
    for name in [names::ACCEPTED_EPOCH, names::EPOCH_RECORD] {
        let disk = member();
        disk.remove(&Path::new("/logs/version-2").join(names::log_name(LAST))).unwrap();
        let (store, epochs) = start(&disk).unwrap();
        assert_eq!(epochs.state().standing(), Standing::Gap);

        // The second attempt fails too, and must not remove the evidence of the first.
        let _reader = disk.open(&path(name), OpenMode::Read).unwrap();
        store.epochs().set_accepted(2, false).unwrap_err();
        disk.fail_write(0);
        store.epochs().set_accepted(2, false).unwrap_err();
        disk.crash();
        assert!(start(&disk).is_err(), "{name}");
    }
}

#[test]
fn an_unreadable_state_file_beside_its_replacement_stops_the_start() {
    let disk = member();
    let replacement = replacement_path(Path::new(DATA), names::EPOCH_RECORD);
    disk.put(&replacement, b"");
    disk.fail_reads(Some((0, Errno::IO)));

    assert!(start(&disk).err().expect("a refusal").to_string().contains(names::EPOCH_RECORD));
    assert!(disk.exists(&replacement).unwrap());
}

#[test]
fn a_restored_member_starts_without_a_deleted_state_file() {
    let disk = member();
    let _reader = disk.open(&path(names::MEMBERS), OpenMode::Read).unwrap();
    run(&disk).unwrap_err();
    disk.crash();

    disk.put(&path("restored"), &disk.read(&path("snapshot.0")).unwrap());
    replace_history(&shared(&disk), &directories(), &path("restored"), Zxid::ZERO).unwrap();
    assert_eq!(start(&disk).unwrap().1.state().standing(), Standing::New);
}

#[test]
fn a_retry_replaces_a_deleted_epoch_file() {
    for name in [names::ACCEPTED_EPOCH, names::EPOCH_RECORD] {
        let disk = member();
        let (store, _) = start(&disk).unwrap();
        let reader = disk.open(&path(name), OpenMode::Read).unwrap();
        store.epochs().set_accepted(2, false).unwrap_err();
        drop(reader);
        store.epochs().set_accepted(2, false).unwrap();

        disk.lose_unsynced();
        let (_, epochs) = start(&disk).unwrap();
        assert_eq!((epochs.state().standing(), epochs.record().accepted), (Standing::Whole, 2));
        assert_eq!(epochs.record().last_committed.map(|it| it.zxid), Some(LAST));
    }
}

#[test]
fn a_deleted_current_epoch_has_its_old_number_after_a_restart() {
    let disk = member();
    let _reader = disk.open(&path(names::CURRENT_EPOCH), OpenMode::Read).unwrap();
    run(&disk).unwrap_err();
    disk.crash();

    let (_, epochs) = start(&disk).unwrap();
    assert_eq!(
        (epochs.state().standing(), epochs.record().accepted, epochs.record().current),
        (Standing::Whole, 2, 1)
    );
}

#[test]
fn a_crash_before_the_first_rename_of_a_state_file_stops_no_start() {
    for operation in 0.. {
        let disk = share();
        disk.cut_power_before(operation);
        let is_complete = run(&disk).is_ok() && disk.interrupted_operation().is_none();

        disk.crash();
        start(&disk.fork()).unwrap();
        disk.power_cut(operation);
        start(&disk).unwrap();
        if is_complete {
            return;
        }
    }
}

#[test]
fn a_second_snapshot_at_the_same_zxid_replaces_the_first_while_that_is_open() {
    for compression in [Compression::None, Compression::Gz] {
        let disk = share();
        let name = names::snapshot_name(Zxid::ZERO, compression);
        let mut store = open(&disk).unwrap().store;
        write_snapshot(&mut store, Zxid::ZERO, compression, 40).unwrap();
        let _reader = disk.open(&path(&name), OpenMode::Read).unwrap();

        write_snapshot(&mut store, Zxid::ZERO, compression, 50).unwrap();
        assert_eq!(store.check().unwrap(), []);
        assert_eq!(snapshot_names(&disk), [name]);

        disk.lose_unsynced();
        assert_eq!(open(&disk).unwrap().snapshot.unwrap().state, common::body(Zxid::ZERO, 50));
    }
}

#[test]
fn one_of_two_snapshots_at_the_same_zxid_survives_any_power_cut() {
    let mut found = BTreeSet::new();
    for operation in 0..12 {
        let disk = share();
        let (mut store, _) = start(&disk).unwrap();
        log_each(&mut store.txn_log(common::options()).unwrap(), 1..=3, 55);
        disk.cut_power_before(operation);
        drop(write_snapshot(&mut store, Zxid::ZERO, Compression::None, 50));

        // A concurrent check sees the same files.
        if snapshot_names(&disk) == ["snapshot.0.oxkeeper-old"] {
            assert_eq!(store.check().unwrap(), []);
        }

        for seed in 0..16 {
            let disk = disk.fork();
            disk.power_cut(seed);
            found.insert(snapshot_names(&disk).join(" "));
            assert_eq!(open(&disk).unwrap().last_zxid, Zxid(3));
            assert_eq!(snapshot_names(&disk), ["snapshot.0"]);
        }
    }

    let expected = ["snapshot.0", "snapshot.0 snapshot.0.oxkeeper-old", "snapshot.0.oxkeeper-old"];
    assert_eq!(found, expected.map(str::to_owned).into());
}
