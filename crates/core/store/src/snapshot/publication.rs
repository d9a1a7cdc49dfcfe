//! Gives a finished snapshot its name, which an earlier snapshot at the same zxid may have.
//!
//! On an SMB share, a rename onto an open file deletes that file and then fails, and a server keeps
//! its newest snapshot open. So the earlier snapshot is first renamed to
//! `snapshot.<zxid>.oxkeeper-old`. ZooKeeper loads that name too, should a crash leave nothing else.

use crate::disk::DiskRef;
use crate::names;
use std::io;
use std::path::{Path, PathBuf};

const OLD: &str = ".oxkeeper-old";

/// Durably renames the fsynced file `temporary` to `name`.
///
/// # Errors
/// The disk fails. If there was an earlier snapshot, one of the two remains.
pub fn publish(disk: &DiskRef, directory: &Path, temporary: &Path, name: &str) -> io::Result<()> {
    let path = directory.join(name);
    let old = disk.exists(&path)?.then(|| old_path(&path));
    if let Some(old) = &old {
        disk.rename(&path, old)?;
    }

    if let Err(error) = disk.rename(temporary, &path) {
        // If this fails too, the next start repeats it.
        let _ = clean_up(disk, directory);
        return Err(error);
    }
    disk.sync_directory(directory)?;
    old.map_or(Ok(()), |old| disk.remove(&old))
}

/// Gives each earlier snapshot that [`publish`] has left its name back, or removes it if it was
/// replaced.
///
/// # Errors
/// The disk fails.
pub fn clean_up(disk: &DiskRef, directory: &Path) -> io::Result<()> {
    for entry in disk.list(directory)?.iter().filter(|entry| entry.name.contains(OLD)) {
        let old = directory.join(&entry.name);
        let path = directory.join(entry.name.replace(OLD, ""));
        if disk.exists(&path)? {
            disk.remove(&old)?;
        } else {
            disk.rename(&old, &path)?;
        }
    }
    Ok(())
}

/// Returns where the snapshot `path` is while [`publish`] replaces it.
pub(crate) fn old_path(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(names::with_suffix(&name, OLD))
}
