//! A directory of snapshots that `oxkeeper backup --server` has downloaded.
//!
//! Each file is a complete backup, named `snapshot-<UTC time>-<zxid>.snap`. A download gets that
//! name only after it is durable and verified, so a failed one never replaces a good backup. Files
//! with other names are left alone.

mod exempt;

pub use exempt::Exempt;

use crate::access::owner_warning;
use crate::restore::SnapshotFile;
use crate::{Failure, Retention, loss, snapshot};
use oxkeeper_kernel::create;
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::{Lock, is_no_space};
use oxkeeper_store::{DiskRef, RealDisk, names};
use oxkeeper_tree::Tree;
use rustix::fs::{CWD, OFlags};
use std::cell::RefCell;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The `strftime` format of the time in a file name. It sorts chronologically.
pub const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

const COPY_CHUNK_BYTES: usize = 16 << 20;

/// A snapshot in an archive. Entries sort from oldest to newest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// When it was saved, in [`TIME_FORMAT`].
    pub time: String,
    /// The last transaction in the snapshot.
    pub zxid: Zxid,
}

impl Entry {
    /// Parses a file name.
    pub fn parse(name: &str) -> Option<Self> {
        let (time, zxid) =
            name.strip_prefix("snapshot-")?.strip_suffix(".snap")?.split_once('-')?;
        let entry = Self { time: time.to_owned(), zxid: Zxid::from_hex(zxid)? };
        let is_time = time.replace(|c: char| c.is_ascii_digit(), "0") == "00000000T000000Z";
        (is_time && entry.name() == name).then_some(entry)
    }

    /// Returns the file name.
    pub fn name(&self) -> String {
        format!("snapshot-{}-{}.snap", self.time, self.zxid)
    }

    fn day(&self) -> Option<&str> {
        self.time.split('T').next()
    }
}

/// Lists the snapshots in a directory, oldest first.
///
/// # Errors
/// The directory cannot be read.
pub fn list(directory: &Path) -> Result<Vec<Entry>, Failure> {
    let files = RealDisk::shared().list(directory);
    let files = files.map_err(|error| Failure::of_file(directory, &error))?;
    let mut entries: Vec<_> = files.iter().filter_map(|file| Entry::parse(&file.name)).collect();
    entries.sort();
    Ok(entries)
}

/// An archive that is locked for writing.
pub struct Archive {
    disk: DiskRef,
    directory: PathBuf,
    retention: Option<Retention>,
    /// Messages for the operator that were not taken yet.
    notes: RefCell<Vec<String>>,
    _lock: Lock,
}

impl Archive {
    /// Creates the directory if necessary, and locks it.
    ///
    /// # Errors
    /// It is not writable, is in use, or holds a continuous backup.
    pub fn open(directory: &Path, retention: Option<Retention>) -> Result<Self, Failure> {
        let disk = RealDisk::shared();
        let display_path = directory.display();
        // `restore` would read version-2 and overlook the downloads.
        if directory.join(names::VERSION_DIRECTORY).exists() {
            return Err(Failure::usage(format!(
                "{display_path} is a dataDir or a continuous backup; use another directory with --server"
            )));
        }

        crate::backup::check_target(directory, &directory.join(names::LOCK))?;

        let to_failure = |error| Failure::of_file(directory, &error);
        disk.create_directories(directory).map_err(to_failure)?;
        let lock = disk.lock(&directory.join(names::LOCK)).map_err(to_failure)?;
        let lock = lock.ok_or_else(|| {
            Failure::unexpected(format!(
                "{display_path} is in use by another backup or a server: {} is locked",
                names::LOCK
            ))
        })?;

        let notes = RefCell::new(Vec::from_iter(lock.warning.clone()));
        Ok(Self { disk, directory: directory.to_owned(), retention, notes, _lock: lock })
    }

    /// Returns the messages for the operator since the last call.
    pub fn take_notes(&self) -> Vec<String> {
        self.notes.take()
    }

    /// Writes a download to a temporary file and verifies it.
    ///
    /// # Errors
    /// The transfer or the disk fails, or the snapshot is truncated or corrupt.
    pub fn receive(&mut self, body: &mut dyn Read) -> Result<Download<'_>, Failure> {
        let path = self.temporary();
        // Left by an earlier attempt or a killed backup.
        let _ = fs::remove_file(&path);

        // A snapshot contains every znode, whatever its ACL, so it is not world-readable.
        let flags = OFlags::WRONLY | OFlags::EXCL;
        let file = self.with_room(|| create::file_at(CWD, &path, flags, 0o640));
        let file = file.map_err(|error| Failure::of_file(&path, &error))?;

        let mut copy = || {
            let mut chunk = Vec::new();
            let mut offset = 0;
            while body.take(COPY_CHUNK_BYTES as u64).read_to_end(&mut chunk)? > 0 {
                // A network file system may report a full disk only at the fsync, and then forgets
                // the data. So each chunk is made durable while it can still be written again.
                self.with_room(|| {
                    file.write_all_at(&chunk, offset).and_then(|()| file.sync_data())
                })?;
                offset += chunk.len() as u64;
                chunk.clear();
            }
            io::Result::Ok(())
        };
        copy().map_err(|error| {
            Failure::unexpected(format!("download to {} failed: {error}", self.directory.display()))
        })?;

        Ok(Download { snapshot: SnapshotFile::load(&path)?, archive: self })
    }

    /// Deletes the snapshots that are neither [`Exempt`] nor kept by the retention. `saved` always
    /// stays, even if the clock has gone back.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn retain(&self, saved: &Entry) -> Result<(), Failure> {
        for (entry, is_daily) in self.older_entries(Some(saved))? {
            let path = self.directory.join(entry.name());
            if !is_daily {
                fs::remove_file(&path).map_err(|error| Failure::of_file(&path, &error))?;
            }
        }
        Ok(())
    }

    /// Returns the snapshots beyond the newest ones, oldest first, each with whether it is a daily
    /// state: the first snapshot of one of the latest days that have any.
    fn older_entries(&self, saved: Option<&Entry>) -> Result<Vec<(Entry, bool)>, Failure> {
        let Some(Retention { snapshots, days }) = self.retention else { return Ok(Vec::new()) };
        let mut entries = self.unprotected_entries()?;
        let by_day = entries.chunk_by(|one, other| one.day() == other.day());
        let daily: Vec<_> = by_day.rev().take(days).map(|day| day[0].clone()).collect();

        entries.retain(|entry| Some(entry) != saved);
        let newest = snapshots.saturating_sub(saved.iter().len());
        entries.truncate(entries.len().saturating_sub(newest));
        Ok(entries.into_iter().map(|entry| (entry.clone(), daily.contains(&entry))).collect())
    }

    /// Returns the snapshots that are not [`Exempt`], oldest first.
    fn unprotected_entries(&self) -> Result<Vec<Entry>, Failure> {
        let exempt = Exempt::read(&self.directory)?;
        let mut entries = list(&self.directory)?;
        entries.retain(|entry| !exempt.contains(entry));
        Ok(entries)
    }

    /// Repeats `write` while it fails on a full disk, and a daily state can be deleted.
    fn with_room<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            let error = match write() {
                Err(error) if is_no_space(&error) => error,
                outcome => return outcome,
            };
            let mut older = self.older_entries(None).into_iter().flatten();
            let Some((oldest, _)) = older.find(|(_, is_daily)| *is_daily) else {
                return Err(error);
            };
            fs::remove_file(self.directory.join(oldest.name()))?;
            self.notes.borrow_mut().push(crate::short_of_space(&self.directory, &oldest.name()));
        }
    }

    /// Returns the previous snapshot if it has persistent znodes, and shares no znode with `tree`.
    fn lost_state(&self, tree: &Tree) -> Result<Option<PathBuf>, Failure> {
        for entry in self.unprotected_entries()?.iter().rev() {
            let path = self.directory.join(entry.name());
            let mut has_persistent = false;
            let mut is_kin = false;
            let visited = snapshot::visit_nodes(&self.disk, &path, |znode, _, stat| {
                let Some(origin) = loss::origin(znode, &stat).filter(|_| !is_kin) else { return };
                has_persistent |= stat.ephemeral_owner == 0;
                is_kin =
                    tree.get(znode).map(|it| (it.stat().czxid, it.stat().ctime)) == Some(origin);
            });

            if visited.is_ok() {
                return Ok((has_persistent && !is_kin).then_some(path));
            }
        }
        Ok(None)
    }

    fn temporary(&self) -> PathBuf {
        self.directory.join(format!("{}download", names::TEMPORARY_PREFIX))
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        let _ = fs::remove_file(self.temporary());
    }
}

/// A durable snapshot with valid checksums that is not part of the archive yet.
pub struct Download<'a> {
    archive: &'a Archive,
    /// Its content.
    pub snapshot: SnapshotFile,
}

impl Download<'_> {
    /// Adds the snapshot to the archive, durably. `now` returns the time in [`TIME_FORMAT`].
    ///
    /// # Errors
    /// The disk fails.
    pub fn commit(&self, now: impl Fn() -> String) -> Result<Saved, Failure> {
        let Archive { disk, directory, .. } = self.archive;
        let state = &self.snapshot.state;
        let mut entry = Entry { time: now(), zxid: state.zxid };
        let entries = list(directory)?;

        // Names with the same time sort by zxid. If the zxid has fallen within one second, the new
        // file would sort before an older one and hide the fall. So wait for the next second.
        if entries.iter().any(|other| other.time == entry.time && other.zxid > entry.zxid) {
            std::thread::sleep(Duration::from_secs(1));
            entry.time = now();
        }

        // The mark comes first, because exempt snapshots are not compared again.
        let lost = self.archive.lost_state(&state.tree)?;
        if let Some(lost) = &lost {
            loss::mark(lost, loss::LOST)?;
        }

        // Record a fall of the zxid before the snapshot gets its name. After a crash in the other
        // order, elections may have raised the zxid again by the next run, which would miss the
        // fall.
        let digest = state.tree.digest();
        let exempted = Exempt::update(directory, entries, &entry, digest, lost.is_some())?;
        disk.rename(&self.archive.temporary(), &directory.join(entry.name()))
            .and_then(|()| disk.sync_directory(directory))
            .map_err(|error| Failure::of_file(directory, &error))?;

        self.archive.notes.borrow_mut().extend(owner_warning(directory, directory));
        Ok(Saved { entry, exempted })
    }
}

/// The result of [`Download::commit`].
pub struct Saved {
    /// The new snapshot.
    pub entry: Entry,
    /// The earlier ones that have become [`Exempt`], oldest first.
    pub exempted: Vec<Entry>,
}
