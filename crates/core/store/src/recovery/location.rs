//! Lists the snapshots and logs at startup, and makes them durable (`synced-before-read`).
//!
//! A process that crashed may have left names and records in the page cache only, and Java does not
//! fsync its snapshots. A server is about to vote with them, so a power cut must not take them away.

use super::OpenError;
use crate::disk::{DiskFile, DiskRef, Entry, Identity, OpenMode, together};
use crate::format::clean_marker;
use crate::names;
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::zxid::Zxid;
use std::path::{Path, PathBuf};

/// The disk and the two `version-2` directories.
pub(crate) struct DataLocation<'a> {
    pub(crate) disk: &'a DiskRef,
    pub(crate) snapshots: &'a Path,
    pub(crate) logs: &'a Path,
    pub(crate) is_simulated: bool,
    /// The files that [`Self::sync_directories`] has fsynced.
    pub(crate) synced: Vec<(PathBuf, Identity)>,
}

/// The logs of a directory, with the zxids in their names.
pub(super) struct LogNames {
    /// The logs with standard names, the oldest first.
    pub(super) logs: Vec<(Zxid, String)>,
    /// The logs whose names have a suffix, such as `log.5.bak`. No server creates such names, so
    /// these logs are not replayed, although ZooKeeper would read them.
    pub(super) misnamed_logs: Vec<(Zxid, String)>,
}

impl DataLocation<'_> {
    /// Fsyncs the directories. The newest snapshot and the logs after it are fsynced at the same
    /// time, because recovery usually needs exactly these.
    pub(crate) fn sync_directories(&mut self) -> Result<(), OpenError> {
        let newest = self.list_snapshots()?.into_iter().next();
        let base = newest.as_ref().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let logs = self.list_logs()?.logs;

        let mut paths = vec![self.logs.to_owned(), self.snapshots.to_owned()];
        paths.dedup();
        paths.extend(newest.map(|(_, name)| self.snapshots.join(name)));
        paths.extend(needed_logs(&logs, base).iter().map(|(_, name)| self.logs.join(name)));

        let identities = together::map(self.is_simulated, &paths, |path| self.sync_path(path));
        for (path, identity) in paths.into_iter().zip(identities) {
            self.synced.extend(identity?.map(|identity| (path, identity)));
        }
        Ok(())
    }

    /// Fsyncs a directory or a file. Returns the identity of a file that it has fsynced.
    fn sync_path(&self, path: &Path) -> Result<Option<Identity>, OpenError> {
        if path == self.logs || path == self.snapshots {
            self.disk.sync_directory(path).map_err(|error| OpenError::Io(path.into(), error))?;
            return Ok(None);
        }

        // Recovery decides what an unreadable file means.
        let Ok(file) = self.disk.open(path, OpenMode::Read) else { return Ok(None) };
        self.sync_file(path, &*file)?;
        Ok(self.disk.identity(path).ok())
    }

    /// Fsyncs a snapshot or a log, unless that has been done.
    pub(super) fn sync_file(&self, path: &Path, file: &dyn DiskFile) -> Result<(), OpenError> {
        // The cleanup after a crash may have given the name to another file since.
        let earlier = self.synced.iter().find(|(synced, _)| synced == path);
        if earlier.is_some_and(|(_, identity)| self.disk.identity(path).ok() == Some(*identity)) {
            return Ok(());
        }

        file.sync_data().map_err(|error| {
            // The next start must not take this log for durable. `oxkeeper.clean` could be wrong,
            // because an operator may have overwritten the log with a copy.
            if path.file_name().and_then(|name| names::log_zxid(name.to_str()?)).is_some() {
                clean_marker::discard(self.disk, self.logs);
            }
            OpenError::Io(path.to_owned(), error)
        })
    }

    /// Opens and fsyncs the logs that may have transactions after `base`. Each start begins a new
    /// log, so there can be many.
    pub(super) fn open_logs(
        &self,
        logs: &[(Zxid, String)],
        base: Zxid,
    ) -> Result<Vec<LogFile>, OpenError> {
        let open = |(_, name): &(Zxid, String)| {
            let path = self.logs.join(name);
            let io_error = |error| OpenError::Io(path.clone(), error);
            // Java, too, starts with logs that it may only read.
            let file = self.disk.open(&path, OpenMode::Read).map_err(io_error)?;
            self.sync_file(&path, &*file)?;
            LogFile::new(file, name).map_err(io_error)
        };
        together::map(self.is_simulated, needed_logs(logs, base), open).into_iter().collect()
    }

    /// Lists the snapshots, the newest first. Of equal zxids, one with a standard name comes first.
    pub(super) fn list_snapshots(&self) -> Result<Vec<(Zxid, String)>, OpenError> {
        let mut snapshots = self.list(self.snapshots, names::snapshot_zxid)?;
        snapshots.sort_by_key(|(zxid, name)| {
            (std::cmp::Reverse(*zxid), !names::is_standard_snapshot_name(name))
        });
        Ok(snapshots)
    }

    pub(super) fn list_logs(&self) -> Result<LogNames, OpenError> {
        let all = self.list(self.logs, names::log_zxid)?;
        let (mut logs, misnamed_logs): (Vec<_>, _) =
            all.into_iter().partition(|(_, name)| names::is_standard_log_name(name));
        logs.sort();
        Ok(LogNames { logs, misnamed_logs })
    }

    /// Lists the files in whose names `zxid_of` finds a zxid.
    fn list(
        &self,
        directory: &Path,
        zxid_of: fn(&str) -> Option<Zxid>,
    ) -> Result<Vec<(Zxid, String)>, OpenError> {
        let entries =
            self.disk.list(directory).map_err(|error| OpenError::Io(directory.into(), error))?;
        let with_zxid = |Entry { name, .. }| Some((zxid_of(&name)?, name));
        Ok(entries.into_iter().filter_map(with_zxid).collect())
    }
}

fn needed_logs(logs: &[(Zxid, String)], base: Zxid) -> &[(Zxid, String)] {
    &logs[names::first_needed_log_index(logs.iter().map(|(zxid, _)| *zxid), base)..]
}
