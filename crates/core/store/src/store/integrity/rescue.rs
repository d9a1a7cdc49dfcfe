//! Finds a place for the in-memory data of a server that exits with unrepaired files, and finds
//! that *rescue snapshot* again at the next start.

use crate::disk::atomic_file::write_atomically;
use crate::disk::{Directories, DiskRef, RealDisk, Stored};
use crate::names::{self, Compression};
use crate::recovery::evidence::RescueSnapshot;
use crate::snapshot::{SnapshotFile, SnapshotWriter};
use crate::store::Store;
use oxkeeper_kernel::files::with_suffix;
use oxkeeper_proto::Zxid;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

impl Store {
    /// Saves a snapshot that no start loads and no purge removes, and returns its path. If the
    /// snapshot directory is unusable, it goes into the nearest directory that is not.
    ///
    /// # Errors
    /// The original file system is gone, or cannot be written.
    pub fn rescue(
        &mut self,
        zxid: Zxid,
        write: impl FnOnce(SnapshotWriter) -> io::Result<SnapshotFile>,
    ) -> io::Result<PathBuf> {
        // Make room for the snapshot. Deleted files cannot be copied back afterwards, but the exit
        // would close their descriptors anyway.
        self.release_space();

        let plain = Compression::None;
        let name = format!("{}{}", names::RESCUE_PREFIX, names::snapshot_name(zxid, plain));
        let create = |disk: &DiskRef, directory: &Path| {
            SnapshotWriter::create_as(disk, directory, zxid, name.clone(), plain)
        };

        let held = &self.inventory.directories;
        let snapshots = self.directories.snapshots();
        let error = match create(&self.disk, &snapshots) {
            Ok(writer) => return Ok(held.current_path(&snapshots).join(write(writer)?.name)),
            Err(error) => error,
        };

        let (writer, disk, directory) = held
            .rescue_directories()
            .into_iter()
            .find_map(|(disk, path)| Some((create(&disk, Path::new(".")).ok()?, disk, path)))
            .ok_or(error)?;
        let path = directory.join(write(writer)?.name);

        // Other servers may share a directory above `dataDir`.
        let data = std::path::absolute(&self.directories.data).unwrap_or_default();
        if !directory.starts_with(&data) {
            let origin = data.as_os_str().as_bytes();
            if let Err(error) = write_atomically(&disk, Path::new("."), &origin_name(zxid), origin)
            {
                log::warn!("The next start will not find {}: {error}", path.display());
            }
        }
        Ok(path)
    }
}

impl RescueSnapshot {
    /// Adds a suffix to the name, after which [`find_rescue_snapshots`] ignores the file. It can
    /// still be restored.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn give_up(&self, store: &Store) -> io::Result<()> {
        let mut aside = with_suffix(&self.path, ".given-up");
        let mut copies = 1;
        while store.disk.exists(&aside)? {
            copies += 1;
            aside = with_suffix(&self.path, &format!(".given-up-{copies}"));
        }

        store.disk.rename(&self.path, &aside)?;
        log::warn!("Keeping the rescue snapshot as {}", aside.display());
        store.disk.sync_directory(self.path.parent().unwrap_or(&self.path))
    }
}

/// Returns the rescue snapshots of the server with these directories, the newest first. They are in
/// `version-2` or one of its ancestors. A directory that cannot be listed is skipped.
pub fn find_rescue_snapshots(directories: &Directories) -> Vec<RescueSnapshot> {
    let data = std::path::absolute(&directories.data).unwrap_or_default();
    let configured = data.join(names::VERSION_DIRECTORY);
    let real = fs::canonicalize(&configured).or_else(|_| fs::canonicalize(&data));
    let real = real.unwrap_or_default();

    let mut found = Vec::new();
    let mut searched = BTreeSet::new();
    for directory in configured.ancestors().chain(real.ancestors()) {
        if !fs::canonicalize(directory).is_ok_and(|real| searched.insert(real)) {
            continue;
        }

        // Unlike `Disk::list`, this reads only names. An ancestor may have a mount that hangs.
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if let Some(zxid) = entry.file_name().to_str().and_then(rescued_zxid)
                && is_own(directory, zxid, &data)
            {
                found.push(RescueSnapshot { zxid, path: entry.path() });
            }
        }
    }

    found.sort_by(|left, right| right.cmp(left));
    found
}

fn rescued_zxid(name: &str) -> Option<Zxid> {
    let snapshot = name.strip_prefix(names::RESCUE_PREFIX)?;
    names::snapshot_zxid(snapshot).filter(|_| names::is_standard_snapshot_name(snapshot))
}

/// Returns whether the rescue snapshot at `zxid` in `directory` belongs to the `dataDir` `data`.
fn is_own(directory: &Path, zxid: Zxid, data: &Path) -> bool {
    let is_data = |origin: &[u8]| Some(Path::new(OsStr::from_bytes(origin)) == data);
    match Stored::read(&RealDisk, &directory.join(origin_name(zxid)), is_data) {
        Stored::Valid(is_own) => is_own,
        // Without an origin, only the place shows the owner.
        Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => directory.starts_with(data),
    }
}

fn origin_name(zxid: Zxid) -> String {
    format!("{}{}", names::RESCUE_ORIGIN_PREFIX, names::snapshot_name(zxid, Compression::None))
}
