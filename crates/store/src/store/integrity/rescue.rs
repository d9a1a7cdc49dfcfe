//! Finds a place for the in-memory data of a server that exits with unrepaired files.

use crate::disk::DiskRef;
use crate::names::{self, Compression};
use crate::snapshot::{SnapshotFile, SnapshotWriter};
use crate::store::Store;
use oxkeeper_proto::Zxid;
use std::io;
use std::path::{Path, PathBuf};

impl Store {
    /// Saves a snapshot that no start loads and no purge removes, and returns its path. If the
    /// snapshot directory is unusable, this is the only file that goes anywhere else.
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
        let (writer, directory) = match create(&self.disk, &snapshots) {
            Ok(writer) => (writer, held.current_path(&snapshots)),
            Err(error) => held
                .rescue_directories()
                .into_iter()
                .find_map(|(disk, path)| Some((create(&disk, Path::new(".")).ok()?, path)))
                .ok_or(error)?,
        };
        Ok(directory.join(write(writer)?.name))
    }
}
