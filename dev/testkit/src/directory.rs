//! Temporary directories.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// A new directory, which is deleted when the value is dropped unless `OXKEEPER_KEEP` is set.
#[derive(Debug)]
pub struct TemporaryDirectory {
    pub path: PathBuf,
    _guard: tempfile::TempDir,
}

impl TemporaryDirectory {
    /// Creates a directory that all users can enter, since some tests start a server as another
    /// user.
    ///
    /// # Panics
    /// If it cannot be created.
    pub fn new() -> TemporaryDirectory {
        let guard = tempfile::Builder::new()
            .prefix("oxkeeper-test-")
            .disable_cleanup(std::env::var_os("OXKEEPER_KEEP").is_some())
            .tempdir()
            .expect("a temporary directory");
        // The builder's permissions would be subject to the umask.
        fs::set_permissions(guard.path(), Permissions::from_mode(0o755)).expect("its owner");
        TemporaryDirectory { path: guard.path().to_owned(), _guard: guard }
    }
}

impl Default for TemporaryDirectory {
    fn default() -> TemporaryDirectory {
        TemporaryDirectory::new()
    }
}

impl AsRef<Path> for TemporaryDirectory {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

/// Copies a directory tree.
pub fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_directory_is_world_readable_and_deleted_on_drop() {
        let directory = TemporaryDirectory::new();
        let path = directory.path.clone();
        assert_eq!(fs::metadata(&path).expect("created").permissions().mode() & 0o777, 0o755);
        fs::write(path.join("file"), "").expect("writable");
        drop(directory);
        assert_eq!(path.exists(), std::env::var_os("OXKEEPER_KEEP").is_some());
    }
}
