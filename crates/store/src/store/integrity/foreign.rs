//! Recognises logs and snapshots that somebody else has put into the directories, such as a
//! restored backup. A repair would undo the restore.

use super::inventory::Base;
use crate::disk::{Entry, Identity};
use crate::format::log::{LogEnd, scan_bytes};
use crate::names;
use crate::store::Store;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::Zxid;
use std::io;
use std::path::Path;

impl Store {
    /// Returns whether another history has taken the place of ours, so that our record of what is
    /// committed does not belong there.
    pub fn is_displaced(&self) -> bool {
        let directory = self.directories.snapshots();
        // A member must not forget what it has acknowledged while its own record is still there.
        let has_members_record = !self.epochs().compare().is_empty()
            && !self.is_replaced(&directory)
            && self.disk.exists(&directory.join(names::EPOCHS)).unwrap_or(true);
        !has_members_record
            && self.check().is_ok_and(|damage| !damage.is_empty())
            // A removed directory cannot be listed, which is an error of another kind.
            && self.refuse_restored_files().is_err_and(|it| it.kind() == io::ErrorKind::Other)
    }

    fn is_replaced(&self, directory: &Path) -> bool {
        let known = self.inventory.places[directory].directory;
        self.disk.identity(directory).is_ok_and(|found| found != known)
    }

    /// Fails if a start would continue our history with a file that we do not know.
    pub(super) fn refuse_later_files(&self) -> io::Result<()> {
        let is_later = |zxid: &Zxid| *zxid > self.inventory.base_zxid();
        self.refuse_files(|_, Entry { name, .. }| {
            let snapshot = names::snapshot_zxid(name).filter(is_later);
            snapshot.is_some_and(|zxid| !self.inventory.later_snapshots().contains(&zxid))
                || names::log_zxid(name).filter(is_later).is_some_and(|it| !self.index.may_own(it))
        })
    }

    /// Fails if a start would read a log or snapshot that somebody else has put there. A restored
    /// backup has names that we have used, so only the identity and the content of a file tell.
    pub(super) fn refuse_restored_files(&self) -> io::Result<()> {
        let Some(base) = &self.inventory.base else { return Ok(()) };
        let loaded = self.newest_snapshot_file(|_| true).ok().flatten().map(|(zxid, _)| zxid);
        let logs = self.logs()?.into_iter().map(|(first, _)| first);
        let first_read = logs.filter(|first| Some(*first) <= loaded).max();
        self.refuse_files(|path, Entry { name, size, .. }| {
            match (names::log_zxid(name), names::snapshot_zxid(name)) {
                _ if *size == 0 => false,
                (Some(log), _) if names::is_plain_log(name) && Some(log) >= first_read => {
                    self.is_foreign_log(base, loaded, log)
                }
                _ if path == base.path => self.is_other_file(base, path, base.identity),
                // Later ones are ours or refused, and the base has another name once compressed.
                (_, Some(zxid)) if zxid >= base.zxid => false,
                (_, zxid) if names::is_plain_snapshot(name) && zxid >= loaded => {
                    self.is_other_file(base, path, None)
                }
                _ => false,
            }
        })
    }

    /// `loaded` is the snapshot that a start would load.
    fn is_foreign_log(&self, base: &Base, loaded: Option<Zxid>, first: Zxid) -> bool {
        let (path, known) = (self.log_path(first), self.index.find(first));
        let is_other = |identity| self.is_other_file(base, &path, identity);
        match known {
            None if self.index.may_own(first) => false,
            Some(log) if !log.is_covered_by(base.zxid) => {
                match log.is_complete(&self.disk, &path) {
                    // A copy of our own log restores nothing. Its padding makes the length of an
                    // outdated one right, so the end of the records must be known.
                    Ok(true) => log.end.is_none() && is_other(log.identity),
                    // `cp` keeps the identity of a file that it overwrites. Unlike corruption, it
                    // leaves a valid log.
                    Ok(false) => is_other(log.identity) || self.end_of_valid_log(first).is_some(),
                    Err(_) => is_other(log.identity),
                }
            }
            // An old log that was put back changes nothing if our snapshot covers it.
            known => {
                is_other(known.and_then(|log| log.identity))
                    && (loaded < Some(base.zxid)
                        || self.end_of_valid_log(first).is_none_or(|last| last > base.zxid))
            }
        }
    }

    /// Returns whether a file is not the `known` one, or has appeared since the base.
    fn is_other_file(&self, base: &Base, path: &Path, known: Option<Identity>) -> bool {
        let is_moved_in = path.parent().is_some_and(|directory| self.is_replaced(directory));
        self.disk.identity(path).is_ok_and(|found| match known {
            _ if is_moved_in => known != Some(found),
            Some(known) => known.created != found.created,
            None => found.created > Some(base.noted_at),
        })
    }

    fn refuse_files(&self, is_foreign: impl Fn(&Path, &Entry) -> bool) -> io::Result<()> {
        for directory in self.inventory.places.keys() {
            for entry in self.disk.list(directory)? {
                let path = directory.join(&entry.name);
                if is_foreign(&path, &entry) {
                    let path = path.display();
                    return Err(io::Error::other(format!("this server did not write {path}")));
                }
            }
        }
        Ok(())
    }

    /// Returns the last zxid of a log that has transactions and is neither torn nor corrupt.
    fn end_of_valid_log(&self, first: Zxid) -> Option<Zxid> {
        let file = LogFile::open(&self.disk, &self.directories.logs(), &names::log_name(first));
        let scanned = scan_bytes(&mut file.ok()?.bytes(), |_| {}).ok()?;
        scanned.last.filter(|_| matches!(scanned.end, LogEnd::Clean))
    }
}
