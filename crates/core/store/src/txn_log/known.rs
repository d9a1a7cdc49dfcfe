//! Describes a log that this process has written or loaded, so that the integrity check can detect
//! that the file was deleted, truncated or replaced.

use crate::disk::kept_file::{Fingerprint, KeptFile};
use crate::disk::{
    DiskFile, DiskRef, FileRef, Identity, OpenMode, is_permission_denied, read_full,
};
use crate::format::log::END_OF_RECORD;
use oxkeeper_proto::Zxid;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

/// What this process knows of one log file. For a log that was not needed at startup, that is only
/// `first`.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownLog {
    /// The zxid in its name.
    pub first: Zxid,
    /// Its last synced transaction.
    pub last: Option<Zxid>,
    /// The offset after that transaction.
    pub end: Option<u64>,
    /// The identity of the file, if this process has created it.
    pub identity: Option<Identity>,
    pub fingerprint: Option<Fingerprint>,
    /// The log writer's descriptor, which is alive while the log is open for appending.
    pub writer: Option<Weak<dyn DiskFile>>,
    /// A descriptor from which the log can be copied back if it is deleted.
    pub kept_file: Option<KeptFile>,
}

impl KnownLog {
    /// Describes a new log with its first records. It counts as open until `file` is dropped.
    pub(crate) fn created(disk: &DiskRef, path: &Path, first: Zxid, file: &FileRef) -> Self {
        Self {
            first,
            identity: disk.identity(path).ok(),
            fingerprint: Fingerprint::of_log(&**file).ok(),
            writer: Some(Arc::downgrade(file)),
            kept_file: KeptFile::open(disk, path),
            ..Self::default()
        }
    }

    /// Notes that the records end with `last` at offset `end`, in a file of `size` bytes.
    pub(crate) fn set_end(&mut self, last: Option<Zxid>, end: u64, size: u64) {
        self.last = last;
        self.end = Some(end);
        if let Some(fingerprint) = &mut self.fingerprint {
            fingerprint.size = size;
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.writer.as_ref().is_some_and(|file| file.strong_count() > 0)
    }

    /// Returns whether a snapshot at this zxid has everything that the log will ever hold.
    pub(crate) fn is_covered_by(&self, snapshot: Zxid) -> bool {
        !self.is_open() && self.last.is_some_and(|last| last <= snapshot)
    }

    /// Returns whether the file at `path` is this log, up to its last synced record.
    pub(crate) fn is_intact(&self, disk: &DiskRef, path: &Path) -> io::Result<bool> {
        let writer = self.writer.as_ref().and_then(Weak::upgrade);
        let file = match (disk.open(path, OpenMode::Read), &writer) {
            (Ok(file), _) => file,
            // The path cannot be opened, but the writer's descriptor needs no permission. Use it to
            // detect a loss. If it shows none, the state is unknown, and the error is returned.
            (Err(error), Some(writer)) if is_permission_denied(&error) => {
                let is_lost = writer.is_unlinked() || !self.is_complete(&**writer)?;
                return if is_lost { Ok(false) } else { Err(error) };
            }
            (Err(error), _) => return Err(error),
        };

        // The open log must still be the same inode. If it was replaced by a copy, the writer's
        // appends go to the unlinked original.
        if writer.is_some()
            && let Some(known) = self.identity
            && disk.identity(path)?.inode != known.inode
        {
            return Ok(false);
        }
        self.is_complete(&*file)
    }

    /// Returns whether a file, which may be a copy, reaches the last synced record.
    pub(crate) fn is_complete(&self, file: &dyn DiskFile) -> io::Result<bool> {
        // The length proves little, because an outdated copy is padded to the same length. But such
        // a copy has a zero in place of the end marker of the last synced record.
        let mut last_byte = [0];
        read_full(file, &mut last_byte, self.end.map_or(0, |end| end - 1))?;

        let found = Fingerprint::of_log(file)?;
        let matches = |known: Fingerprint| known.sample == found.sample && known.size <= found.size;
        Ok(self.fingerprint.is_none_or(matches)
            && (self.end.is_none() || last_byte == [END_OF_RECORD]))
    }
}
