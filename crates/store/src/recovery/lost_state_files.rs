//! Refuses to start without a state file that a failed rename has deleted.
//!
//! A missing state file normally means that the directory is new or comes from ZooKeeper. But the
//! deleted file may have been the only sign of lost transactions, a promise or a reconfiguration,
//! so a member could gain a vote without it. Its replacement is not installed, because it may be
//! ahead of the history.

use super::{OpenError, corrupt};
use crate::disk::atomic_file::replacement_path;
use crate::disk::{DiskRef, is_unreachable};
use crate::names::{ACCEPTED_EPOCH, EPOCH_RECORD, LOG_DIRECTORY, MEMBERS};
use std::io;
use std::path::Path;

/// Checks the `version-2` directory of the snapshots.
///
/// # Errors
/// A failed rename has deleted a state file, or it is unknown whether the file exists.
pub fn check_state_files(disk: &DiskRef, directory: &Path) -> Result<(), OpenError> {
    // `currentEpoch` is not needed: `oxkeeper.epochs` has its number whenever it is replaced.
    for name in [ACCEPTED_EPOCH, EPOCH_RECORD, LOG_DIRECTORY, MEMBERS] {
        let path = directory.join(name);
        match disk.read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // Later steps would take the unreadable file for a missing one.
            Err(error) if is_unreachable(&error) => return Err(OpenError::Io(path, error)),
            _ => continue,
        }

        let replacement = replacement_path(directory, name);
        if disk.exists(&replacement).map_err(|error| OpenError::Io(replacement.clone(), error))? {
            let reason = format!(
                "{} is missing, and was being replaced. On an SMB share, that deletes a file which \
                 another program has open.",
                path.display()
            );
            let remedy = format!(
                "Check that zoo.cfg lists the current servers. If the others have a quorum: move \
                 the version-2 directories aside, keep them, and restart the server so that it \
                 syncs from the leader. Otherwise, only if no transaction log is missing: delete \
                 {} and restart.",
                replacement.display()
            );
            return Err(corrupt(reason, &remedy).into());
        }
    }
    Ok(())
}
