//! Locks the directories of a stopped member, and [sets its data aside](store).

use crate::Failure;
use crate::access::{CopyDisk, Owner, Readers};
use crate::locks::Locks;
use oxkeeper_store::store::discard as store;
use oxkeeper_store::{Directories, DiskRef};
use std::sync::Arc;

pub use store::Remains;

/// Discards the data, and returns the label of the old files.
///
/// # Errors
/// A server is running there, or the directories cannot be changed.
pub fn discard(
    directories: &Directories,
    remains: Remains,
    notes: &mut Vec<String>,
) -> Result<String, Failure> {
    // The new files hold no znodes, so they get the same mode as from a server.
    let disk: DiskRef = Arc::new(CopyDisk { readers: Readers::Everyone, owner: Owner::Directory });
    let mut locks = Locks::acquire(&disk, directories, notes)?;

    let label = store::discard(&disk, directories, remains).map_err(|error| {
        let cause = Failure::of_file(&directories.snapshots(), &error);
        Failure::unexpected(format!("{cause}. The discard is unfinished: run it again"))
    })?;
    locks.remove_files();
    Ok(label)
}
