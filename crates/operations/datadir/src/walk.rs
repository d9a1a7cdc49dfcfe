//! Runs the store's [walk](oxkeeper_store::walk) for the tools of this crate.

use crate::{Failure, snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_store::Directories;
use oxkeeper_store::walk::{DataFile, Files, Unreadable, Visit};

/// Lists the files of a server or backup.
pub(crate) fn files_of(directories: &Directories) -> Result<Files, Failure> {
    Files::of(directories).map_err(to_failure)
}

/// Passes everything after a zxid to `visit`, until that breaks.
pub(crate) fn walk(files: &Files, after: Zxid, visit: Visit<'_>) -> Result<(), Failure> {
    files.walk(after, &|file| last_change(files, file), visit).map_err(to_failure)
}

/// Returns a warning unless the files prove that a transaction was committed.
pub fn commit_warning(files: &Files, zxid: Zxid) -> Option<String> {
    (!files.is_committed(zxid, &|file| last_change(files, file))).then(|| {
        format!(
            "Cannot confirm from these files that zxid {zxid} was committed. If this server was \
             partitioned or crashed, its last transactions may never have taken effect."
        )
    })
}

pub(crate) fn to_failure(Unreadable(path, error): Unreadable) -> Failure {
    Failure::of_file(&path, &error)
}

/// See [`oxkeeper_store::walk::LastChange`].
fn last_change(files: &Files, file: &DataFile) -> Option<Zxid> {
    let mut last = Zxid::ZERO;
    let visited =
        snapshot::visit_nodes(&files.disk, &files.snapshot_path(file), |path, _, stat| {
            let (zxid, _) = snapshot::last_change(path, &stat);
            if zxid <= file.zxid && zxid.counter() != 0 {
                last = last.max(zxid);
            }
        });
    visited.ok().map(|_| last)
}
