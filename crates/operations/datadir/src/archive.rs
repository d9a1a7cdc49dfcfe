//! A directory of snapshots that `oxkeeper backup --server` has downloaded.
//!
//! Each file is a complete backup, named `snapshot-<UTC time>-<zxid>.snap`. A download gets that
//! name only after it is durable and verified, so a failed one never replaces a good backup. Files
//! with other names are left alone.

mod exempt;

pub use exempt::Exempt;

use crate::Failure;
use crate::restore::SnapshotFile;
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::Lock;
use oxkeeper_store::{DiskRef, RealDisk, names};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The `strftime` format of the time in a file name. It sorts chronologically.
pub const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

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
    lock: Lock,
}

impl Archive {
    /// Creates the directory if necessary, and locks it.
    ///
    /// # Errors
    /// It is not writable, is in use, or holds a continuous backup.
    pub fn open(directory: &Path) -> Result<Self, Failure> {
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

        Ok(Self { disk, directory: directory.to_owned(), lock })
    }

    /// Returns a warning if the file system does not support locks.
    pub fn warning(&self) -> Option<&str> {
        self.lock.warning.as_deref()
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
        let file = File::options().write(true).create_new(true).mode(0o640).open(&path);
        let mut file = file.map_err(|error| Failure::of_file(&path, &error))?;
        io::copy(body, &mut file).and_then(|_| file.sync_all()).map_err(|error| {
            Failure::unexpected(format!("download to {} failed: {error}", self.directory.display()))
        })?;

        Ok(Download { snapshot: SnapshotFile::load(&path)?, archive: self })
    }

    /// Deletes old snapshots until `count` are left beside the [`Exempt`] ones. `saved` always
    /// stays, even if the clock has gone back.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn retain(&self, count: usize, saved: &Entry) -> Result<(), Failure> {
        let exempt = Exempt::read(&self.directory)?;
        let mut older = list(&self.directory)?;
        older.retain(|entry| entry != saved && !exempt.contains(entry));

        for entry in older.iter().rev().skip(count.saturating_sub(1)) {
            let path = self.directory.join(entry.name());
            fs::remove_file(&path).map_err(|error| Failure::of_file(&path, &error))?;
        }
        Ok(())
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

        // Record a fall of the zxid before the snapshot gets its name. After a crash in the other
        // order, elections may have raised the zxid again by the next run, which would miss the
        // fall.
        let exempted = Exempt::update(directory, entries, &entry, state.tree.digest())?;
        disk.rename(&self.archive.temporary(), &directory.join(entry.name()))
            .and_then(|()| disk.sync_directory(directory))
            .map_err(|error| Failure::of_file(directory, &error))?;
        Ok(Saved { entry, exempted })
    }
}

/// The result of [`Download::commit`].
pub struct Saved {
    /// The new snapshot.
    pub entry: Entry,
    /// The earlier ones that have become [`Exempt`] because the zxid has fallen, oldest first.
    pub exempted: Vec<Entry>,
}
