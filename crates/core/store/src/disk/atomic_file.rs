//! Replaces a file so that a crash leaves either the old content or the whole new one.
//!
//! On an SMB share, a rename onto an open file deletes that file and then fails. To make that
//! visible, the temporary file has another name if there is a file to replace
//! ([`replacement_path`]).

use crate::disk::{DiskFile, DiskRef, OpenMode, together};
use crate::names;
use std::io;
use std::path::{Path, PathBuf};

/// Replaces a small file atomically and durably: writes a temporary file, fsyncs and renames it,
/// and fsyncs the directory.
pub fn write_atomically(
    disk: &DiskRef,
    directory: &Path,
    name: &str,
    bytes: &[u8],
) -> io::Result<()> {
    replace(disk, directory, &next_version_path(disk, directory, name)?, name, bytes)
}

/// Returns the temporary file through which [`write_atomically`] creates or replaces `name`.
pub(crate) fn next_version_path(
    disk: &DiskRef,
    directory: &Path,
    name: &str,
) -> io::Result<PathBuf> {
    let exists = disk.exists(&directory.join(name))?;
    Ok(if exists { replacement_path(directory, name) } else { temporary_path(directory, name) })
}

/// Returns the temporary file that replaces an existing `name`. If it exists without `name`, a
/// failed rename has deleted that.
pub fn replacement_path(directory: &Path, name: &str) -> PathBuf {
    temporary_path(directory, &format!("replacing.{name}"))
}

pub(crate) fn temporary_path(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{}{name}", names::TEMPORARY_PREFIX))
}

/// Does the same as [`write_atomically`] with a temporary name of the caller's choice.
pub(crate) fn replace(
    disk: &DiskRef,
    directory: &Path,
    temporary: &Path,
    name: &str,
    bytes: &[u8],
) -> io::Result<()> {
    replace_with(disk, directory, temporary, name, |file| file.write_all_at(bytes, 0))
}

/// Works like [`replace`], but `fill` writes the content into the temporary file.
pub(crate) fn replace_with(
    disk: &DiskRef,
    directory: &Path,
    temporary: &Path,
    name: &str,
    fill: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
) -> io::Result<()> {
    // The content must be durable before the rename. Otherwise a power cut could leave the final
    // name on an empty or partial file, with the old content gone.
    write_durably(disk, temporary, fill)?;
    rename_into_place(disk, directory, temporary, name)
}

/// Creates and fsyncs a file. Nothing is left of it after an error.
pub(crate) fn write_durably(
    disk: &DiskRef,
    path: &Path,
    fill: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
) -> io::Result<()> {
    let write = || -> io::Result<()> {
        let file = disk.open(path, OpenMode::Create)?;
        fill(&*file)?;
        file.sync_data()
    };
    write().inspect_err(|_| {
        let _ = disk.remove(path);
    })
}

/// Creates small files and fsyncs them concurrently, which takes about as long as one fsync.
/// Nothing is left of them after an error.
pub(crate) fn write_durably_together(disk: &DiskRef, files: &[(&Path, &str)]) -> io::Result<()> {
    let write = || -> io::Result<()> {
        let mut written = Vec::new();
        for (path, text) in files {
            let file = disk.open(path, OpenMode::Create)?;
            file.write_all_at(text.as_bytes(), 0)?;
            written.push(file);
        }
        let is_simulated = written.iter().any(|file| file.is_simulated());
        together::map(is_simulated, &written, |file| file.sync_data()).into_iter().collect()
    };
    write().inspect_err(|_| {
        for (path, _) in files {
            let _ = disk.remove(path);
        }
    })
}

/// Renames the fsynced file `temporary` to `name`, replacing any existing file, and fsyncs the
/// directory.
pub(crate) fn rename_into_place(
    disk: &DiskRef,
    directory: &Path,
    temporary: &Path,
    name: &str,
) -> io::Result<()> {
    // Until the directory is durable a power cut can undo the rename, even if later writes survive.
    // Callers rely on this fsync for the order of their writes.
    disk.rename(temporary, &directory.join(name))?;
    disk.sync_directory(directory)
}

/// Renames a file, if it exists, to `oxkeeper.aside.<name>.<label>-N`, with the first free number.
pub fn set_aside(disk: &DiskRef, path: &Path, label: &str) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut copies = 0;
    // Try one number after another. The loop ends when a rename has moved `path` away.
    while disk.exists(path)? {
        copies += 1;
        let aside = path.with_file_name(names::aside_name(&name, &format!("{label}-{copies}")));
        if !disk.exists(&aside)? {
            disk.rename(path, &aside)?;
        }
    }
    Ok(())
}
