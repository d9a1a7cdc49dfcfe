//! Copies the session log into a backup.

use super::lines;
use crate::disk::{DiskFile, DiskRef, FileRef, OpenMode, read_full};
use crate::names::{OLD_SESSION_LOG, SESSIONS};
use std::io;
use std::path::Path;

/// The most bytes that are read to find a file's first line, which is always shorter.
const MAX_HEADER_BYTES: usize = 64;
const COPY_BYTES: u64 = 1 << 20;

/// Copies the new session log entries from the `version-2` directory `from` to `to`. Like the
/// source, `to` keeps two files. A rotation changes a file's name, so a file and its copy are
/// matched by their first line, which is unique.
///
/// # Errors
/// When a file cannot be read or written. The next call continues.
pub fn mirror(disk: &DiskRef, from: &Path, to: &Path) -> io::Result<()> {
    // As in `SessionLogIndex::add_directory`, the newer file is opened first, so that a concurrent
    // rotation cannot make us miss a file.
    let newer = open_with_header(disk, &from.join(SESSIONS), OpenMode::Read)?;
    let older = open_with_header(disk, &from.join(OLD_SESSION_LOG), OpenMode::Read)?;

    for (header, source) in older.into_iter().chain(newer) {
        let target = open_copy(disk, to, &header)?;
        append_missing(&*source, &*target)?;
    }
    Ok(())
}

/// Opens the file in `directory` that has this first line. If there is none, rotates the files and
/// creates it.
fn open_copy(disk: &DiskRef, directory: &Path, header: &[u8]) -> io::Result<FileRef> {
    let newer_path = directory.join(SESSIONS);
    let older_path = directory.join(OLD_SESSION_LOG);
    let newer = open_with_header(disk, &newer_path, OpenMode::ReadWrite)?;
    let older = open_with_header(disk, &older_path, OpenMode::ReadWrite)?;

    let has_newer = newer.is_some();
    if let Some((_, copy)) = newer.into_iter().chain(older).find(|(known, _)| known == header) {
        return Ok(copy);
    }

    if has_newer {
        disk.rename(&newer_path, &older_path)?;
    }
    disk.open(&newer_path, OpenMode::Create)
}

/// Returns the first line of a file, and the file. `None` if either is missing.
fn open_with_header(
    disk: &DiskRef,
    path: &Path,
    mode: OpenMode,
) -> io::Result<Option<(Vec<u8>, FileRef)>> {
    let file = match disk.open(path, mode) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };

    let mut first = [0; MAX_HEADER_BYTES];
    let count = read_full(&*file, &mut first, 0)?;
    Ok(lines(&first[..count]).next().map(|(_, header)| (header.to_vec(), file)))
}

/// Copies the part of `source` that lies beyond the end of `target`.
fn append_missing(source: &dyn DiskFile, target: &dyn DiskFile) -> io::Result<()> {
    let mut at = target.size()?;
    let end = source.size()?;
    while at < end {
        let mut piece = vec![0; (end - at).min(COPY_BYTES) as usize];
        let count = read_full(source, &mut piece, at)?;
        target.write_all_at(&piece[..count], at)?;
        at += piece.len() as u64;
    }
    Ok(())
}
