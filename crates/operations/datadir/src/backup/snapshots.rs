//! Copies and verifies snapshots.

use super::{Backup, FileState, Pass, size_and_mtime};
use crate::access::CopyDisk;
use crate::corruption::REREAD_DELAY;
use crate::{Failure, OnProgress};
use oxkeeper_proto::Zxid;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::snapshot;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::time::{Duration, SystemTime};

const COPY_CHUNK_BYTES: usize = 1 << 20;

/// Time without a change after which a file counts as finished.
pub(super) const FINISHED_AFTER: Duration = Duration::from_secs(10);

/// A verified snapshot in the target, with the size and mtime of the source file and of the copy.
/// The copy gets the source's mtime, but some file systems cannot set it exactly.
pub(super) struct CopiedSnapshot {
    source: FileState,
    copy: Option<FileState>,
}

impl Backup {
    /// Returns the snapshots of the source that seem to be complete, the newest first: all, or
    /// `retain` of them.
    pub(super) fn wanted_snapshots(
        &self,
        retain: Option<usize>,
    ) -> Result<Vec<(Zxid, String)>, Failure> {
        let directory = self.source.snapshots();
        let found = self.list(&directory, names::is_standard_snapshot_name)?;
        let wanted = found
            .into_iter()
            .rev()
            .filter(|(_, name)| self.may_be_complete(&self.source_snapshot(name), name));
        Ok(wanted.take(retain.unwrap_or(usize::MAX)).collect())
    }

    fn may_be_complete(&self, path: &Path, name: &str) -> bool {
        let Some(state) = size_and_mtime(path) else { return false };
        // Java writes a snapshot under its final name, so that it may still be incomplete.
        self.snapshots.get(name).is_some_and(|copied| copied.source == state)
            || self.corrupt_snapshots.get(name) != Some(&state)
                && snapshot::looks_complete(&self.disk, path).unwrap_or(false)
    }

    pub(super) fn copy_snapshots(
        &mut self,
        retain: Option<usize>,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<(), Failure> {
        let directory = self.source.snapshots();
        self.snapshots
            .retain(|name, copied| size_and_mtime(&self.target.join(name)) == copied.copy);
        self.corrupt_snapshots.retain(|name, state| {
            size_and_mtime(&self.view.stored_path(&directory.join(name))) == Some(*state)
        });

        // Copy the newest snapshot first, because a new backup is useful as soon as it has that
        // one.
        let found = self.list(&directory, names::is_standard_snapshot_name)?;
        let mut verified_count = 0;
        for (index, (_, name)) in found.iter().rev().enumerate() {
            if Some(verified_count) == retain {
                break;
            }
            let path = self.source_snapshot(name);
            let Some(state) = size_and_mtime(&path) else { continue };

            if self.may_be_complete(&path, name)
                && self.update_snapshot(name, state, pass, progress)?
            {
                verified_count += 1;
            } else if !self.corrupt_snapshots.contains_key(name) {
                self.check_skipped_snapshot(name, state, index == 0, pass);
            }
        }
        Ok(())
    }

    /// Copies a snapshot unless the target has it. Returns whether it has a verified copy now.
    fn update_snapshot(
        &mut self,
        name: &str,
        state: FileState,
        pass: &mut Pass,
        progress: OnProgress<'_>,
    ) -> Result<bool, Failure> {
        if self.snapshots.get(name).is_some_and(|copied| copied.source == state) {
            return Ok(true);
        }

        let target = self.target.join(name);
        let is_copied = match snapshot::verify(&self.disk, &target) {
            Ok(_) => size_and_mtime(&target) == Some(state),
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            Err(error) => {
                pass.notes
                    .push(format!("{} is corrupt: {error}. Copying it again", target.display()));
                false
            }
        };

        if !is_copied {
            let source = self.source_snapshot(name);
            let temporary = self.target.join(format!("{}{name}", names::TEMPORARY_PREFIX));
            let (_, mtime) = state;
            if !copy_snapshot(self.copies, &source, &temporary, mtime, progress)?
                || snapshot::verify(&self.disk, &temporary).is_err()
            {
                let _ = fs::remove_file(&temporary);
                return Ok(false);
            }

            snapshot::publication::publish(&self.disk, &self.target, &temporary, name)
                .map_err(|error| self.failed(name, &error))?;
            pass.snapshots.push(name.to_owned());
        }

        let copied = CopiedSnapshot { source: state, copy: size_and_mtime(&target) };
        self.snapshots.insert(name.to_owned(), copied);
        Ok(true)
    }

    /// Rereads a snapshot that was not copied, and reports it unless it is still being written.
    fn check_skipped_snapshot(
        &mut self,
        name: &str,
        state: FileState,
        is_newest: bool,
        pass: &mut Pass,
    ) {
        let path = self.source_snapshot(name);
        let looks_complete = snapshot::looks_complete(&self.disk, &path);
        let is_incomplete = matches!(looks_complete, Ok(false));
        // A compressed snapshot looks complete from its first bytes on.
        let may_grow = is_incomplete || Compression::from_file_name(name) != Compression::None;
        let (_, mtime) = state;
        if may_grow && is_newest && mtime.elapsed().is_ok_and(|age| age < FINISHED_AFTER) {
            return;
        }

        std::thread::sleep(REREAD_DELAY);
        let Err(error) = snapshot::verify(&self.disk, &path) else { return };
        if size_and_mtime(&path) != Some(state) {
            return;
        }

        let problem = match looks_complete {
            Ok(true) => "corrupt",
            Ok(false) => "incomplete",
            Err(_) => "unreadable",
        };
        self.report_once(format!("Skipping {problem} snapshot {}: {error}", path.display()), pass);
        // Correcting permissions leaves the mtime unchanged, so an unreadable file is tried again.
        if looks_complete.is_ok() {
            self.corrupt_snapshots.insert(name.to_owned(), state);
        }
    }
}

/// Copies a file with its mtime. Returns false if the server has just purged it.
fn copy_snapshot(
    disk: CopyDisk,
    from: &Path,
    to: &Path,
    mtime: SystemTime,
    progress: OnProgress<'_>,
) -> Result<bool, Failure> {
    let read_error = |error: io::Error| Failure::of_file(from, &error);
    let write_error = |error: io::Error| Failure::of_file(to, &error);
    let mut source = match File::open(from) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        source => source.map_err(read_error)?,
    };
    let mut target = disk.create(to).map_err(write_error)?;

    let mut piece = vec![0; COPY_CHUNK_BYTES];
    loop {
        let n = match source.read(&mut piece) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            n => n.map_err(read_error)?,
        };
        if n == 0 {
            break;
        }
        target.write_all(&piece[..n]).map_err(write_error)?;
        progress(n as u64);
    }

    // Where the time cannot be set, the next run copies the snapshot again.
    let _ = target.set_modified(mtime);
    target.sync_all().map_err(write_error)?;
    Ok(true)
}
