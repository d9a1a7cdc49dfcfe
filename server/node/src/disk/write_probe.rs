//! Tests whether files can be created in the data directories. An idle server, or one with
//! `forceSync=no`, might otherwise find out only in the next election.

use crate::dispatch::services::Services;
use oxkeeper_store::disk::OpenMode;
use oxkeeper_store::{Disk, names};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

/// Probes `dataDir` and `dataLogDir`. Returns the first error, prefixed with its directory.
pub(super) fn run(services: &Services) -> io::Result<()> {
    for parent in BTreeSet::from([&services.config.data_dir, &services.config.data_log_dir]) {
        let directory = parent.join(names::VERSION_DIRECTORY);
        probe(&*services.data, &directory)
            .map_err(|error| io::Error::other(format!("{}: {error}", directory.display())))?;
    }
    Ok(())
}

/// Creates, writes and removes a file, because a check of the permissions would miss a full or
/// aborted file system. The file is not fsynced, since that would delay the fsyncs of the log.
fn probe(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    let path = directory.join(format!("{}probe", names::TEMPORARY_PREFIX));
    let written = disk.open(&path, OpenMode::Create)?.write_all_at(b"\n", 0);
    let removed = disk.remove(&path);
    written.and(removed)
}
