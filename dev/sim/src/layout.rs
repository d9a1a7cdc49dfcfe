//! Where a simulated server keeps its files: all in `dataDir`, or its logs on a disk of their own
//! (`dataLogDir`).

use oxkeeper_store::Directories;
use oxkeeper_store::disk::Disk;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::{CLEAN_MARKER, RESERVE, TORN_TAIL};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const DATA: &str = "/data";
const LOGS: &str = "/logs";

/// Returns an empty disk, with a directory for logs if they are to have their own.
pub(crate) fn empty_disk(has_separate_logs: bool) -> SimDisk {
    let disk = SimDisk::new();
    if has_separate_logs {
        disk.create_directories(Path::new(LOGS)).expect("a simulated disk makes every directory");
    }
    disk
}

/// Returns whether the logs on this disk have a directory of their own.
pub(crate) fn has_separate_logs(disk: &dyn Disk) -> bool {
    disk.exists(Path::new(LOGS)).unwrap_or(false)
}

/// Returns `dataDir` and `dataLogDir` of the server on this disk.
pub(crate) fn directories(disk: &dyn Disk) -> Directories {
    Directories { data: DATA.into(), log: if has_separate_logs(disk) { LOGS } else { DATA }.into() }
}

/// Returns the directories that hold the history.
pub(crate) fn data_directories(disk: &dyn Disk) -> BTreeSet<PathBuf> {
    let directories = directories(disk);
    BTreeSet::from([directories.snapshots(), directories.logs()])
}

/// Returns the path at which the server looks for a file of this name.
pub(crate) fn path_of(disk: &dyn Disk, name: &str) -> PathBuf {
    let directories = directories(disk);
    let is_in_log_directory = name.split('.').any(|part| part == "log")
        || [CLEAN_MARKER, RESERVE, TORN_TAIL].contains(&name);
    if is_in_log_directory { directories.logs() } else { directories.snapshots() }.join(name)
}

/// Returns the path of the file `initialize`, which an operator creates.
pub(crate) fn initialize_file(disk: &dyn Disk) -> PathBuf {
    directories(disk).log.join("initialize")
}
