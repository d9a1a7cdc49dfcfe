//! Repairs copies of a standalone server's disk as an operator would, and cuts the power during the
//! starts that follow.

use crate::layout;
use crate::random::Random;
use crate::server_parts::{ExitReason, write_snapshot};
use crate::start::{self, read_history};
use oxkeeper_proto::{Bump, RestoreMarker, Zxid};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::store::adopt::replace_history;
use oxkeeper_store::store::restore::prepare;
use oxkeeper_store::{Disk as _, DiskRef, Role};
use std::sync::Arc;

/// More than the disk operations of a start.
const MAX_OPERATIONS: u64 = 60;

/// Removes the logs. The server must refuse to start until `initialize` accepts that, and
/// `db.autocreate=true` must not. `committed` is the last zxid in its record.
pub(super) fn check_lost_logs(disk: &SimDisk, committed: Zxid, random: &mut Random) {
    let disk = disk.fork();
    let directory = layout::directories(&disk).logs();
    let entries = disk.list(&directory).expect("it exists");
    let snapshot = entries.iter().filter_map(|entry| names::snapshot_zxid(&entry.name)).max();
    let Some(snapshot) = snapshot.filter(|zxid| *zxid < committed) else { return };
    for log in entries.iter().filter(|entry| names::log_zxid(&entry.name).is_some()) {
        disk.remove(&directory.join(&log.name)).expect("it is listed");
    }

    for autocreate in [None, Some(true), Some(false), None] {
        let outcome = start_once(&disk, autocreate);
        assert!(matches!(outcome, Err(ExitReason::Corrupt(_))), "logs are lost: {outcome:?}");
    }

    disk.put(&layout::initialize_file(&disk), b"");
    assert_eq!(start_with_power_cuts(&disk, random), snapshot);
    assert!(!disk.exists(&layout::initialize_file(&disk)).expect("no faults"));
    assert_eq!(start_once(&disk, None).ok(), Some(snapshot), "the override is needed only once");
}

/// Restores the server from its own state. However often the start is interrupted, it must raise
/// the epoch exactly once (`bump-is-absolute`).
pub(super) fn check_restore(disk: &SimDisk, random: &mut Random) {
    let disk = disk.fork();
    let shared: DiskRef = Arc::new(disk.clone());
    let (mut store, mut tree, _) = read_history(&shared, Role::Standalone).expect("it has started");
    write_snapshot(&mut store, &mut tree).expect("no faults");
    drop(store);

    let zxid = tree.last_zxid();
    let directories = layout::directories(&disk);
    let snapshot = directories.snapshots().join(names::snapshot_name(zxid, Compression::None));
    let marker = RestoreMarker { zxid, bump: Bump::Always, ..RestoreMarker::default() };
    prepare(&shared, &directories, marker).expect("no faults");
    replace_history(&shared, &directories, &snapshot, zxid).expect("no faults");

    let bumped = Zxid::new(zxid.epoch() + 1000, 0);
    assert_eq!(start_with_power_cuts(&disk, random), bumped);
    assert_eq!(start_once(&disk, None).ok(), Some(bumped));
}

/// Starts the server until no power cut interrupts that, and returns its last zxid.
fn start_with_power_cuts(disk: &SimDisk, random: &mut Random) -> Zxid {
    loop {
        disk.cut_power_before(random.below(2 * MAX_OPERATIONS));
        let outcome = start_once(disk, None);
        let is_interrupted = disk.interrupted_operation().is_some();
        disk.power_cut(random.bits());
        if !is_interrupted {
            return outcome.expect("only the power fails");
        }
    }
}

fn start_once(disk: &SimDisk, autocreate: Option<bool>) -> Result<Zxid, ExitReason> {
    let disk: DiskRef = Arc::new(disk.clone());
    let mut options = start::options(&disk, Role::Standalone, 0);
    options.open.autocreate_database = autocreate;
    start::start(&disk, &options).map(|(started, _)| started.tree.last_zxid())
}
