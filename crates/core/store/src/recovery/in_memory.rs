//! Runs recovery on files in memory, for tests and fuzzing.

use super::history::uncovered_snapshot_error;
use super::{
    Corrupt, DataLocation, LogHandoff, OpenError, OpenOptions, Recovered, corrupt,
    read_opaque_body, recover_in,
};
use crate::disk::DiskRef;
use crate::disk::sim::SimDisk;
use oxkeeper_proto::zxid::Zxid;
use std::path::Path;
use std::sync::Arc;

/// Recovers a directory from names and bytes, for tests and fuzzing. The state of a snapshot is its
/// body; compressed ones are read, too.
pub fn recover(
    files: &[(&str, &[u8])],
    options: &OpenOptions,
) -> Result<Recovered<Vec<u8>>, Corrupt> {
    let directory = Path::new("/version-2");
    let disk = SimDisk::new();
    for (name, bytes) in files {
        disk.put(&directory.join(name), bytes);
    }
    let disk: DiskRef = Arc::new(disk);
    let _ = disk.create_directories(directory);

    let location = DataLocation {
        disk: &disk,
        snapshots: directory,
        logs: directory,
        is_simulated: true,
        synced: Vec::new(),
    };
    let recovered = recover_in(&location, options, &[], &LogHandoff::default(), read_opaque_body);
    let recovered = recovered.map_err(|error| match error {
        OpenError::Corrupt(corrupt) => corrupt,
        other => corrupt(other.to_string(), ""),
    })?;

    match recovered.history.unfinished {
        Some(zxid) => {
            let base = recovered.snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
            Err(uncovered_snapshot_error(zxid, base, recovered.history.last))
        }
        None => Ok(recovered),
    }
}
