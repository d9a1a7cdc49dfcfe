//! Refuses to start without a state file that a failed rename has deleted.
//!
//! A missing state file normally means that the directory is new or comes from ZooKeeper. But the
//! deleted file may have been the only sign of lost transactions, a promise or a reconfiguration,
//! so a member could gain a vote without it. Its replacement is not installed, because it may be
//! ahead of the history.

use super::{Corrupt, OpenError, corrupt};
use crate::disk::atomic_file::replacement_path;
use crate::disk::{DiskRef, OpenMode, is_unreachable};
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
        let Err(error) = check_readable(disk, &path) else { continue };
        let replacement = replacement_path(directory, name);
        let was_being_replaced =
            disk.exists(&replacement).map_err(|error| OpenError::Io(replacement.clone(), error))?;

        if was_being_replaced && error.kind() == io::ErrorKind::NotFound {
            return Err(refusal(&path, &replacement).into());
        }
        // The cleanup must not remove the replacement while the file may be gone. An outage would
        // make every later step fail, too.
        if was_being_replaced || is_unreachable(&error) {
            return Err(OpenError::Io(path, error));
        }
    }
    Ok(())
}

/// Explains why a member does not start without reading a state file. `error` names that file.
pub fn unreadable_error(error: &io::Error) -> Corrupt {
    corrupt(
        format!("Cannot verify that the data is complete: {error}."),
        "Correct the owner and permissions of that file, or check the disk, and restart. If it \
         stays unreadable, run `oxkeeper discard --config ZOO_CFG`. \
         Do not move only that file: this server could then vote with incomplete data.",
    )
}

fn check_readable(disk: &DiskRef, path: &Path) -> io::Result<()> {
    // On SMB, a deleted file stays readable until everybody has closed it.
    if disk.open(path, OpenMode::Read)?.is_unlinked() {
        return Err(io::ErrorKind::NotFound.into());
    }
    disk.read(path).map(drop)
}

fn refusal(path: &Path, replacement: &Path) -> Corrupt {
    let reason = format!(
        "{} is missing, and was being replaced. On an SMB share, that deletes a file which another \
         program has open.",
        path.display()
    );
    let remedy = format!(
        "Follow the runbook startup-failure.md: run `oxkeeper discard` on a member, or check \
         that no transaction log is missing, delete {} and restart.",
        replacement.display()
    );
    corrupt(reason, &remedy)
}
