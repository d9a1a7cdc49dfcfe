//! Determines who may read the source of a backup or restore, so that the copies are readable by no
//! further users.
//!
//! Group access is kept only if the copy has the source's group. A source with a POSIX ACL gets
//! private copies.

mod disk;
mod owner;

pub(crate) use disk::{CopyDisk, Owner};
pub(crate) use owner::owner_warning;

use oxkeeper_store::{Directories, names};
use rustix::process::geteuid;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

/// The permission bits for other users. The group's bits are these shifted left by three.
const READ: u32 = 0o4;
const SEARCH: u32 = 0o1;
const STICKY: u32 = 0o1000;

/// Who may read a set of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readers {
    Owner,
    /// The owner and the group with this gid.
    Group(u32),
    Everyone,
}

impl Readers {
    /// Returns who may read all snapshots, transaction logs and session logs in two directories.
    pub(crate) fn of_files(directories: [&Path; 2]) -> io::Result<Self> {
        let mut readers = Self::Everyone;
        for directory in directories {
            readers = readers.intersect(Self::of_path(directory)?);
            for entry in fs::read_dir(directory)? {
                let entry = entry?;
                if !holds_data(&entry.file_name().to_string_lossy()) {
                    continue;
                }

                let is_link = entry.file_type().is_ok_and(|kind| kind.is_symlink());
                let path = entry.path();
                let file_readers =
                    if is_link { Self::of_path(&path) } else { Self::of_inode(&path) };
                match file_readers {
                    // The server has just purged it.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    file => readers = readers.intersect(file?),
                }
            }
        }
        Ok(readers)
    }

    /// Returns who may reach and read a path.
    pub(crate) fn of_path(path: &Path) -> io::Result<Self> {
        let path = match fs::canonicalize(path) {
            // A relative path works even below a directory that we cannot search.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Ok(Self::Owner);
            }
            path => path?,
        };

        let mut readers = Self::Everyone;
        for ancestor in path.ancestors() {
            readers = readers.intersect(Self::of_inode(ancestor)?);
        }
        Ok(readers)
    }

    /// Returns who may read a file or search a directory, ignoring its ancestors.
    fn of_inode(path: &Path) -> io::Result<Self> {
        let metadata = fs::metadata(path)?;
        let needed = if metadata.is_dir() { SEARCH } else { READ };
        // A POSIX ACL can deny what the mode seems to allow, so a file with an ACL counts as
        // private. With an empty buffer, `getxattr` returns only the length of the ACL.
        let acl_bytes = rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0][..]);

        Ok(if acl_bytes.is_ok_and(|bytes| bytes > 0) || metadata.mode() & (needed << 3) == 0 {
            Self::Owner
        } else if metadata.mode() & needed == 0 {
            Self::Group(metadata.gid())
        } else {
            Self::Everyone
        })
    }

    fn intersect(self, other: Self) -> Self {
        match (self, other) {
            (Self::Everyone, readers) | (readers, Self::Everyone) => readers,
            _ if self == other => self,
            _ => Self::Owner,
        }
    }

    /// Returns the widest mode for a directory of copies that belongs to `group`.
    fn directory_mode(self, group: u32) -> u32 {
        match self {
            Self::Everyone => 0o755,
            Self::Group(allowed) if allowed == group => 0o750,
            Self::Group(_) | Self::Owner => 0o700,
        }
    }

    /// Removes the permissions of an existing directory that would admit other users than these
    /// readers. Returns whether it has changed the mode.
    pub(crate) fn restrict(self, directory: &Path) -> io::Result<bool> {
        let metadata = fs::metadata(directory)?;
        let excess = metadata.mode() & 0o777 & !self.directory_mode(metadata.gid());
        // Without the search permission, neither the group nor others can reach the files.
        if excess & 0o011 == 0 {
            return Ok(false);
        }

        // `chmod` follows the path, so another user could make root change a different directory.
        if geteuid().is_root() && is_replaceable(directory)? {
            return Err(io::Error::other("the path has a symlink, or another user can replace it"));
        }
        fs::set_permissions(directory, Permissions::from_mode(metadata.mode() & 0o7777 & !excess))?;
        Ok(true)
    }
}

/// Returns whether every local user can read one of a server's snapshots or logs.
#[must_use]
pub fn is_world_readable(directories: &Directories) -> bool {
    let entries = [directories.snapshots(), directories.logs()].map(fs::read_dir);
    entries.into_iter().flatten().flatten().flatten().any(|entry| {
        holds_data(&entry.file_name().to_string_lossy())
            && Readers::of_path(&entry.path()).is_ok_and(|readers| readers == Readers::Everyone)
    })
}

fn holds_data(name: &str) -> bool {
    names::is_standard_log_name(name)
        || names::is_standard_snapshot_name(name)
        || [names::SESSIONS, names::OLD_SESSION_LOG].contains(&name)
}

/// Returns whether a user other than root might redirect a path.
fn is_replaceable(path: &Path) -> io::Result<bool> {
    let path = std::path::absolute(path)?;
    // Check from the root down. Once a directory is known to be under root's control, no other user
    // can replace the next component after it was checked.
    for ancestor in Vec::from_iter(path.ancestors()).into_iter().rev() {
        let metadata = fs::symlink_metadata(ancestor)?;
        let is_shared = metadata.mode() & 0o022 != 0 && metadata.mode() & STICKY == 0;
        if metadata.is_symlink() || metadata.uid() != 0 || is_shared {
            return Ok(true);
        }
    }
    Ok(false)
}
