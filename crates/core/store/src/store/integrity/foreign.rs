//! Detects *foreign* files: logs and snapshots that somebody else has put into the directories of a
//! running server, as when an operator copies in a backup. The server does not repair such a
//! directory, because that would undo the restore.
//!
//! The *base* snapshot is the last one that this server has written or loaded.

use crate::disk::OpenMode;
use crate::format::log::{LogEnd, scan_bytes};
use crate::names;
use crate::store::Store;
use crate::txn_log::known::KnownLog;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::Zxid;
use std::io;
use std::path::PathBuf;

impl Store {
    /// Returns whether foreign files have replaced this server's history. The caller must then not
    /// write its last committed zxid into `oxkeeper.epochs`, which would make the restored data
    /// look incomplete.
    pub fn has_foreign_history(&self, is_member: bool) -> bool {
        let record = self.directories.snapshots().join(names::EPOCH_RECORD);
        // A member must not forget what it has acknowledged. So as long as its `oxkeeper.epochs`
        // exists, the answer is false, and the member keeps updating that file. Otherwise the
        // history counts as replaced if our own files are damaged and a foreign file is present.
        !(is_member && self.disk.exists(&record).unwrap_or(true))
            && self.check().is_ok_and(|corruption| !corruption.is_empty())
            && self.foreign_file().is_ok_and(|file| file.is_some())
    }

    /// Fails if a start would continue our history with a file that we do not know.
    pub(super) fn refuse_later_files(&self) -> io::Result<()> {
        refuse(self.later_file()?)
    }

    /// Fails if a start would read a log or snapshot that somebody else has put there.
    pub(super) fn refuse_foreign_files(&self) -> io::Result<()> {
        refuse(self.foreign_file()?)
    }

    /// Returns a foreign file, if there is one: an unknown later file, an outdated copy of one of
    /// our logs, or a copied snapshot.
    fn foreign_file(&self) -> io::Result<Option<PathBuf>> {
        let logs = self.inventory.logs.needed_after(self.inventory.base_zxid());
        let outdated = logs.iter().find(|log| self.is_outdated_copy(log).unwrap_or(false));
        let outdated = outdated.map(|log| self.log_path(log.first));
        Ok(self.later_file()?.or(outdated).or_else(|| self.copied_snapshot()))
    }

    /// Returns a log or snapshot after the base snapshot that this process does not know.
    fn later_file(&self) -> io::Result<Option<PathBuf>> {
        let is_later = |zxid: &Zxid| *zxid > self.inventory.base_zxid();
        for directory in [self.directories.snapshots(), self.directories.logs()] {
            for entry in self.disk.list(&directory)? {
                let snapshot = names::snapshot_zxid(&entry.name).filter(is_later);
                let log = names::log_zxid(&entry.name).filter(is_later);
                if snapshot.is_some_and(|zxid| !self.inventory.later_snapshots().contains(&zxid))
                    || log.is_some_and(|first| !self.inventory.logs.may_own(first))
                {
                    return Ok(Some(directory.join(entry.name)));
                }
            }
        }
        Ok(None)
    }

    /// Returns whether a log was replaced by an older copy of itself. Such a copy lacks the last
    /// synced record, but ends cleanly after a valid one. A corrupt log does not end cleanly.
    fn is_outdated_copy(&self, log: &KnownLog) -> io::Result<bool> {
        let file = self.disk.open(&self.log_path(log.first), OpenMode::Read)?;
        if log.is_complete(&*file)? {
            return Ok(false);
        }

        let file = LogFile::new(file, &names::log_name(log.first))?;
        let scanned = scan_bytes(&mut file.bytes(), |_| {})?;
        Ok(scanned.last.is_some() && matches!(scanned.end, LogEnd::Clean))
    }

    /// Returns the snapshot that a start would load, if it was copied in. The snapshots of a backup
    /// have names that this server has used too, so only the birth time can tell a copy from our
    /// own file.
    fn copied_snapshot(&self) -> Option<PathBuf> {
        let base = self.inventory.base.as_ref()?;
        let (zxid, newest) = self.newest_snapshot_file(|_| true).ok()??;
        let path = self.directories.snapshots().join(newest.name);

        // Another file at or after the base is not a copy from a backup. It is a snapshot that this
        // server is just finishing, or the base after somebody has compressed it.
        if zxid >= base.zxid && path != base.path {
            return None;
        }

        let created = self.disk.identity(&path).ok()?.created;
        (self.inventory.snapshots.get(&path).copied().flatten() != created).then_some(path)
    }
}

fn refuse(foreign: Option<PathBuf>) -> io::Result<()> {
    let Some(path) = foreign else { return Ok(()) };
    Err(io::Error::other(format!("this server did not write {}", path.display())))
}
