//! The file that `export` writes. An existing file is replaced only when the new one is complete.

use crate::terminal::files;
use oxkeeper_kernel::files::{directory_of, with_suffix};
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// The mode of a new file, before the umask applies. Other users get no access, because an export
/// contains password hashes and data that ACLs protect.
const NEW_FILE_MODE: u32 = 0o660;

/// The destination of an export. Dropping it before [`Self::keep`] removes the temporary file.
pub(super) struct Target {
    file: File,
    path: PathBuf,
    /// `None` if the file is written in place, such as a pipe.
    temporary: Option<PathBuf>,
}

impl Target {
    /// Opens the destination. Returns a handle to write to, and the target to keep afterwards.
    pub(super) fn create(name: &Path) -> io::Result<(File, Self)> {
        let existing = fs::metadata(name).ok();
        // Replace the target of a symbolic link, not the link.
        let path = fs::canonicalize(name).unwrap_or_else(|_| name.to_owned());
        // A replacement stays private until `copy_access` gives it the existing file's access.
        let mode = if existing.is_some() { 0o600 } else { NEW_FILE_MODE };

        // If no temporary file can be created, write in place below: the file may be writable
        // although its directory is not.
        if existing.as_ref().is_none_or(Metadata::is_file)
            && let Ok((file, temporary)) = create_temporary(&path, mode)
        {
            let target = Self { file, path, temporary: Some(temporary) };
            if let Some(existing) = &existing {
                copy_access(existing, &target.file)?;
            }
            return Ok((target.file.try_clone()?, target));
        }

        let file = files::create(name, mode)?;
        Ok((file.try_clone()?, Self { file, path, temporary: None }))
    }

    /// Returns whether the destination stays unchanged until [`Self::keep`].
    pub(super) fn is_atomic(&self) -> bool {
        self.temporary.is_some()
    }

    /// Makes the file durable under its final name.
    pub(super) fn keep(mut self) -> io::Result<()> {
        if !self.file.metadata()?.is_file() {
            return Ok(());
        }

        self.file.sync_all()?;
        if let Some(temporary) = self.temporary.take() {
            oxkeeper_kernel::files::replace(&temporary, &self.path)?;
        }
        sync_parent(&self.path)
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Some(temporary) = &self.temporary {
            let _ = fs::remove_file(temporary);
        }
    }
}

fn create_temporary(path: &Path, mode: u32) -> io::Result<(File, PathBuf)> {
    let temporary = with_suffix(path, ".unfinished");

    // Do not reuse the temporary file of an earlier export: it may have a more permissive mode, or
    // be a symbolic link.
    let _ = fs::remove_file(&temporary);
    let file = File::options().write(true).create_new(true).mode(mode).open(&temporary)?;
    Ok((file, temporary))
}

/// Copies the group and the mode. A different group gets only the access that everyone had.
fn copy_access(existing: &Metadata, file: &File) -> io::Result<()> {
    let mut mode = existing.mode() & 0o777;
    if fchown(file, None, Some(existing.gid())).is_err() {
        // Keep a group permission bit only if the same bit is set for other users.
        mode &= 0o707 | (mode << 3);
    }
    file.set_permissions(Permissions::from_mode(mode))
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match File::open(directory_of(path)).and_then(|parent| parent.sync_all()) {
        // A write-only directory cannot be opened for fsync, so sync all file systems instead.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            rustix::fs::sync();
            Ok(())
        }
        // Some network file systems have no fsync for directories.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        result => result,
    }
}
