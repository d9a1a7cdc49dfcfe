//! Copies the session log into a backup.

use super::lines;
use crate::disk::{DiskRef, FileRef, OpenMode, read_full};
use crate::names::{OLD_SESSION_LOG, SESSIONS};
use std::io;
use std::path::{Path, PathBuf};

/// The first line is never longer.
const MAX_HEADER_BYTES: usize = 64;
const COPY_BYTES: u64 = 1 << 20;

/// Copies what is new in the notes of one `version-2` directory to another one, which then has the
/// two newest files that it has seen. A file is recognised by its first line, under either name.
///
/// # Errors
/// When a file cannot be read or written. The next call continues.
pub fn mirror(disk: &DiskRef, from: &Path, to: &Path) -> io::Result<()> {
    let open = |path: PathBuf, mode| -> io::Result<Option<(Vec<u8>, FileRef)>> {
        let file = match disk.open(&path, mode) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let mut first = [0; MAX_HEADER_BYTES];
        let count = read_full(&*file, &mut first, 0)?;
        Ok(lines(&first[..count]).next().map(|(_, title)| (title.to_vec(), file)))
    };
    // As in `SessionLogIndex::add_directory`, the newer one is opened first so that a rename hides
    // none.
    let newer = open(from.join(SESSIONS), OpenMode::Read)?;
    let older = open(from.join(OLD_SESSION_LOG), OpenMode::Read)?;
    for (title, source) in older.into_iter().chain(newer) {
        let newer = open(to.join(SESSIONS), OpenMode::ReadWrite)?;
        let older = open(to.join(OLD_SESSION_LOG), OpenMode::ReadWrite)?;
        let has_newer = newer.is_some();
        let target = match newer.into_iter().chain(older).find(|(known, _)| *known == title) {
            Some((_, target)) => target,
            None => {
                if has_newer {
                    disk.rename(&to.join(SESSIONS), &to.join(OLD_SESSION_LOG))?;
                }
                disk.open(&to.join(SESSIONS), OpenMode::Create)?
            }
        };
        let (mut at, end) = (target.size()?, source.size()?);
        while at < end {
            let mut piece = vec![0; (end - at).min(COPY_BYTES) as usize];
            let count = read_full(&*source, &mut piece, at)?;
            target.write_all_at(&piece[..count], at)?;
            at += piece.len() as u64;
        }
    }
    Ok(())
}
