//! An unreachable network file system leaves the state of the files unknown.

use crate::common::{directories, log_each, open, shared, start, start_alone, write_snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::DirectoryWarning;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::store::integrity::{Defect, verify};
use oxkeeper_store::{Disk as _, OpenError, Store, snapshot};
use rustix::io::Errno;
use std::sync::Mutex;

const OUTAGES: [Errno; 4] = [Errno::HOSTDOWN, Errno::TIMEDOUT, Errno::NOTCONN, Errno::AGAIN];

/// Returns a server with a small snapshot, a log of 100 kB and an epoch record.
fn running() -> (SimDisk, Store) {
    let disk = SimDisk::new();
    let (store, mut log) = start(&disk, true);
    start_alone(&store).unwrap();
    log_each(&mut log, 1..=100, 1000);
    (disk, store)
}

#[test]
fn an_outage_is_a_warning_while_it_lasts_and_no_corruption() {
    let (disk, store) = running();
    for error in OUTAGES {
        disk.fail_reads(Some((0, error)));
        assert_eq!(store.check().unwrap(), [], "{error}");
        assert!(matches!(store.warning(), Some(DirectoryWarning::Unreachable(..))), "{error}");
    }

    disk.fail_reads(None);
    assert_eq!((store.check().unwrap(), store.warning()), (vec![], None));
}

#[test]
fn eio_is_corruption() {
    let (disk, store) = running();
    disk.fail_reads(Some((0, Errno::IO)));

    assert!(matches!(store.check().unwrap()[0].defect, Defect::Invalid(_)));
    assert_eq!(store.warning(), None);
}

#[test]
fn a_lost_log_stays_known_during_an_outage() {
    let (disk, store) = running();
    disk.put(&directories().logs().join("log.1"), b"something else");
    let found = store.check().unwrap();
    assert_eq!(found.len(), 1);

    disk.fail_reads(Some((0, Errno::HOSTDOWN)));
    for _ in 0..2 {
        assert_eq!(store.check().unwrap(), found);
        assert_eq!(store.lost_log().unwrap(), Some(Zxid(1)));
    }
}

#[test]
fn an_outage_makes_a_verification_fail_and_marks_no_file() {
    let (disk, store) = running();
    let store = Mutex::new(store);

    // All reads fail, or only those of the log, or only those of the snapshot.
    for (offset, snapshot_bytes) in [(0, 40), (90_000, 40), (200_000, 300_000)] {
        let mut locked = store.lock().unwrap();
        write_snapshot(&mut locked, Zxid::ZERO, Compression::None, snapshot_bytes).unwrap();
        drop(locked);

        disk.fail_reads(Some((offset, Errno::HOSTDOWN)));
        let error = verify(&store).unwrap_err();
        assert_eq!(Errno::from_io_error(&error), Some(Errno::HOSTDOWN), "{offset}");
        disk.fail_reads(None);
        assert_eq!(store.lock().unwrap().check().unwrap(), []);
    }
}

#[test]
fn an_outage_does_not_make_a_compressed_snapshot_look_truncated() {
    for compression in [Compression::Gz, Compression::Snappy] {
        let (disk, mut store) = running();
        write_snapshot(&mut store, Zxid(100), compression, 10_000_000).unwrap();
        let path = directories().snapshots().join(names::snapshot_name(Zxid(100), compression));
        let size = disk.read(&path).unwrap().len() as u64;

        disk.fail_reads(Some((size - 1, Errno::HOSTDOWN)));
        let error = snapshot::verify(&shared(&disk), &path).unwrap_err();
        assert_eq!(Errno::from_io_error(&error), Some(Errno::HOSTDOWN), "{error}");
    }
}

#[test]
fn a_start_during_an_outage_reports_no_corruption() {
    let (disk, mut store) = running();
    write_snapshot(&mut store, Zxid(100), Compression::None, 300_000).unwrap();

    // All reads fail, or only those of the newest snapshot.
    for offset in [0, 200_000] {
        disk.crash();
        disk.fail_reads(Some((offset, Errno::HOSTDOWN)));
        assert!(matches!(open(&disk), Err(OpenError::Io(..))), "{offset}");
    }
}
