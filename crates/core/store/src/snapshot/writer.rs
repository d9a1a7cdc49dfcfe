//! Writes snapshot files, which get their name only when they are durable.

use super::{SnapshotEncoder, SnapshotEnd, SnapshotFile, corrupt, publication, read_back};
use crate::disk::write_back::{Pace, WriteBack};
use crate::disk::{DiskRef, FileRef, OpenMode};
use crate::names::{self, Compression};
use oxkeeper_proto::zxid::Zxid;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// Writes a snapshot. The file gets its name when it is complete, durable and verified, and is
/// removed if this is dropped before. The body is written by [`io::Write`].
pub struct SnapshotWriter {
    disk: DiskRef,
    directory: PathBuf,
    zxid: Zxid,
    name: String,
    temporary: PathBuf,
    encoder: Option<SnapshotEncoder<FileWriter>>,
    is_published: bool,
}

impl SnapshotWriter {
    /// Begins a snapshot in a `version-2` directory.
    pub fn create(
        disk: &DiskRef,
        directory: &Path,
        zxid: Zxid,
        compression: Compression,
    ) -> io::Result<Self> {
        Self::create_as(disk, directory, zxid, names::snapshot_name(zxid, compression), compression)
    }

    /// Begins the snapshot of a staged history.
    pub(crate) fn create_staged(disk: &DiskRef, directory: &Path, zxid: Zxid) -> io::Result<Self> {
        Self::create_as(disk, directory, zxid, names::staged_snapshot_name(zxid), Compression::None)
    }

    pub(crate) fn create_as(
        disk: &DiskRef,
        directory: &Path,
        zxid: Zxid,
        name: String,
        compression: Compression,
    ) -> io::Result<Self> {
        let temporary = unused_temporary_path(disk, directory, &name)?;
        let file = FileWriter {
            file: disk.open(&temporary, OpenMode::Create)?,
            offset: 0,
            write_back: WriteBack::starting_at(0),
            pace: Pace::FullSpeed,
            log_space: None,
            buffer: Vec::with_capacity(WRITE_BUFFER_BYTES),
        };

        // The writer exists before the header is written, so that an error removes the file.
        let mut writer = Self {
            disk: disk.clone(),
            directory: directory.to_owned(),
            zxid,
            name,
            temporary,
            encoder: None,
            is_published: false,
        };
        writer.encoder = Some(SnapshotEncoder::new(file, compression)?);
        Ok(writer)
    }

    /// Sets the pace of the following writes. A new writer runs at full speed.
    pub fn set_pace(&mut self, pace: Pace) {
        self.encoder.as_mut().expect("taken only by finish").get_mut().pace = pace;
    }

    /// Makes the following writes fail if they would leave fewer than `bytes` free on the file
    /// system of `log`. Without `log`, the snapshot's own file system counts.
    pub(crate) fn reserve_log_space(&mut self, log: Option<FileRef>, bytes: u64) {
        let writer = self.encoder.as_mut().expect("taken only by finish").get_mut();
        writer.log_space = Some((log.unwrap_or_else(|| writer.file.clone()), bytes));
    }

    /// Finishes the snapshot after the caller has written the body and its terminator. Writes the
    /// sections in `end`, and makes the file durable under its final name. ZooKeeper with default
    /// settings can read a snapshot with both sections, with neither, or with only the digest.
    pub fn finish(self, end: SnapshotEnd) -> io::Result<SnapshotFile> {
        self.finish_throttled(end, &mut || Ok(()))
    }

    /// Does the same as [`SnapshotWriter::finish`], and calls `throttle` after every verified
    /// piece. It can pause, or abort the verification with an error.
    pub fn finish_throttled(
        mut self,
        end: SnapshotEnd,
        throttle: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<SnapshotFile> {
        let size_bytes = self.sync(end)?;

        // Verify the file on the disk before it gets its name. Afterwards the purge may remove the
        // older snapshots, which are the fallback if this one is corrupt
        // (`read-back-before-purge`).
        if read_back(&self.disk, &self.temporary, throttle)? != end {
            return Err(corrupt(
                "snapshot verification failed: the trailer read back differs from the one written",
            ));
        }
        self.publish(size_bytes)
    }

    /// Makes the file durable under its final name without reading it back from the disk. It thus
    /// stays in the page cache, for a caller that loads it next. The purge verifies the file before
    /// it removes older snapshots.
    pub fn finish_unverified(mut self) -> io::Result<()> {
        let size_bytes = self.sync(SnapshotEnd::default())?;
        self.publish(size_bytes).map(drop)
    }

    /// Writes the end of the file, makes its content durable, and returns its length.
    fn sync(&mut self, end: SnapshotEnd) -> io::Result<u64> {
        let mut file = self.encoder.take().expect("taken only here").finish(end)?;

        // The bytes come before the name. A start takes a snapshot's name as proof that the
        // history reached its zxid, so a power cut must not leave that name on a partial file.
        file.flush()?;
        file.file.sync_data()?;
        Ok(file.offset)
    }

    fn publish(mut self, size_bytes: u64) -> io::Result<SnapshotFile> {
        // Make the name durable before the caller builds on it. A power cut must not undo the
        // rename after the first log was begun (`snapshot-before-log`) or older files were purged.
        publication::publish(&self.disk, &self.directory, &self.temporary, &self.name)?;
        self.is_published = true;
        Ok(SnapshotFile { zxid: self.zxid, name: self.name.clone(), size_bytes })
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.encoder.as_mut().expect("taken only by finish").write(bytes)
    }

    /// Writes the buffered bytes, except for those that a compressor holds. It does not fsync.
    fn flush(&mut self) -> io::Result<()> {
        self.encoder.as_mut().expect("taken only by finish").get_mut().flush()
    }
}

/// Returns an unused path for an unfinished snapshot. A cancelled attempt at the same zxid may
/// still be running, and will remove its own file when it ends.
fn unused_temporary_path(disk: &DiskRef, directory: &Path, name: &str) -> io::Result<PathBuf> {
    let mut path = directory.join(format!("{}{name}", names::TEMPORARY_PREFIX));
    let mut number = 0;
    while disk.exists(&path)? {
        number += 1;
        path = directory.join(format!("{}{number}.{name}", names::TEMPORARY_PREFIX));
    }
    Ok(path)
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.is_published {
            // A dropped GzEncoder writes its trailer, which does no harm to a file that is removed.
            self.encoder = None;
            if let Err(error) = self.disk.remove(&self.temporary)
                && error.kind() != io::ErrorKind::NotFound
            {
                log::warn!(
                    "Cannot remove the incomplete snapshot {}: {error}",
                    self.temporary.display()
                );
            }
        }
    }
}

/// Writes a file from front to back.
struct FileWriter {
    file: FileRef,
    offset: u64,
    write_back: WriteBack,
    pace: Pace,
    /// A file on the log's file system, and the bytes that must stay free there.
    log_space: Option<(FileRef, u64)>,
    buffer: Vec<u8>,
}

impl FileWriter {
    fn write_to_file(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some((log, reserved_bytes)) = &self.log_space {
            let needed = reserved_bytes + bytes.len() as u64;
            let is_short = |file: &FileRef| file.free_bytes().is_some_and(|free| free < needed);
            // The snapshot takes space from the log only if both share a file system or pool. If
            // only one of them is short of space, they do not. Device numbers cannot tell that,
            // because the volumes of one pool have different numbers.
            if is_short(log) && is_short(&self.file) {
                let reason = "it would leave too little disk space for the transaction log";
                return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
            }
        }

        self.file.write_all_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        self.write_back.advance(&*self.file, self.offset, self.pace)
    }
}

impl Write for FileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(WRITE_BUFFER_BYTES - self.buffer.len());
        // A whole buffer's worth of bytes is written directly, without a copy.
        if taken == WRITE_BUFFER_BYTES {
            self.write_to_file(&bytes[..taken])?;
        } else {
            self.buffer.extend_from_slice(&bytes[..taken]);
            if self.buffer.len() == WRITE_BUFFER_BYTES {
                self.flush()?;
            }
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        let buffer = std::mem::take(&mut self.buffer);
        let done = if buffer.is_empty() { Ok(()) } else { self.write_to_file(&buffer) };
        self.buffer = buffer;
        self.buffer.clear();
        done
    }
}
