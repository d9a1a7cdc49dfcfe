//! The data directories of a running server, and the state files that they must contain.

use super::atomic_file::{replace, set_aside};
use super::held::{DirectoryWarning, HeldDirectory};
use super::state_files::{Content, StateFile};
use super::{
    Directories, Disk, DiskRef, Entry, FileRef, Identity, Lock, OpenMode, is_missing, is_temporary,
    is_unreachable,
};
use crate::names::TEMPORARY_PREFIX;
use oxkeeper_base::unpoisoned;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

/// The [`Disk`] through which a server reaches its files. It takes the configured paths, but
/// resolves them in the directories that were opened at startup, wherever those are now.
///
/// It also remembers the content of each state file, such as `acceptedEpoch`, so that a repair can
/// write a lost file again. Every state file is replaced by a rename, and `rename` records the new
/// content. The code that writes a state file therefore cannot forget to do so.
pub struct DataDirectories {
    disk: DiskRef,
    pub(crate) paths: Directories,
    /// The open `version-2` directories. Empty on a simulated disk, whose directories never move.
    held: Vec<HeldDirectory>,
    /// The remembered content of each state file. Locked while a state file is changed or compared.
    state_files: Mutex<BTreeMap<StateFile, Vec<u8>>>,
}

impl DataDirectories {
    /// Opens the `version-2` directories, and keeps them open.
    pub(crate) fn hold(disk: &DiskRef, paths: &Directories) -> io::Result<Self> {
        let mut held = Vec::new();
        if disk.is_real() {
            for parent in BTreeSet::from([&paths.data, &paths.log]) {
                held.push(HeldDirectory::open(parent)?);
            }
        }
        Ok(Self { disk: disk.clone(), paths: paths.clone(), held, state_files: Mutex::default() })
    }

    /// Remembers the existing state files that a member or a standalone server needs.
    pub fn remember_state_files(&self, is_member: bool) {
        let mut remembered = self.state_files();
        for file in StateFile::ALL.into_iter().filter(|it| is_member || it.is_needed_standalone()) {
            if let Ok(content) = self.read_stored(&file.path(&self.paths)) {
                remembered.insert(file, content);
            }
        }
    }

    /// Returns a warning if a directory still exists, but was moved or has become inaccessible.
    pub fn warning(&self) -> Option<DirectoryWarning> {
        self.held.iter().find_map(HeldDirectory::warning)
    }

    /// Fails if a directory was deleted, and has not been recreated.
    pub fn check_present(&self) -> io::Result<()> {
        let Some(path) = self.deleted().next() else { return Ok(()) };
        Err(io::Error::other(format!("{} was deleted", path.display())))
    }

    /// Fails unless a start with the configured paths would open these directories.
    pub fn check_not_moved(&self) -> io::Result<()> {
        self.check_present()?;
        self.warning().map_or(Ok(()), |warning| Err(io::Error::other(warning.to_string())))
    }

    /// Fails if this process may not list or change a directory.
    pub(crate) fn check_permissions(&self) -> io::Result<()> {
        self.held.iter().try_for_each(HeldDirectory::check_permissions)
    }

    /// Returns where the file with the configured `path` is now, which differs if its directory was
    /// moved. This is for messages, and for code that opens the file without this [`Disk`].
    pub fn current_path(&self, path: &Path) -> PathBuf {
        let mut moved = self.held.iter().filter(|held| !held.is_at_configured_path());
        let translate = |held: &HeldDirectory| -> Option<PathBuf> {
            Some(held.current_path()?.join(path.strip_prefix(&held.path).ok()?))
        };
        moved.find_map(translate).unwrap_or_else(|| path.to_owned())
    }

    /// Returns the `version-2` directories that were deleted.
    pub(crate) fn deleted(&self) -> impl Iterator<Item = &PathBuf> {
        self.held.iter().filter(|held| held.is_deleted()).map(|held| &held.path)
    }

    pub(crate) fn recreate_deleted(&self) -> io::Result<()> {
        self.held.iter().filter(|held| held.is_deleted()).try_for_each(HeldDirectory::recreate)
    }

    /// Returns places for a rescue snapshot if the snapshot directory is unusable, best first.
    pub(crate) fn rescue_directories(&self) -> Vec<(DiskRef, PathBuf)> {
        self.find(&self.paths.snapshots())
            .map(HeldDirectory::rescue_directories)
            .unwrap_or_default()
    }

    /// Compares each state file with its remembered content.
    pub(crate) fn compare_state_files(&self) -> Vec<(StateFile, io::Result<Content>)> {
        let remembered = self.state_files();
        let needed = remembered.iter().filter(|(file, _)| self.is_needed(**file));
        needed.map(|(file, content)| (*file, self.compare(*file, content))).collect()
    }

    /// Writes a missing or corrupt state file again.
    pub(crate) fn restore(&self, file: StateFile) -> io::Result<()> {
        let remembered = self.state_files();
        let Some(content) = remembered.get(&file) else { return Ok(()) };
        let path = file.path(&self.paths);
        let directory = file.directory(&self.paths);
        let (disk, directory) = self.resolve(&directory);

        match self.compare(file, content) {
            Ok(Content::Usable) => return Ok(()),
            Ok(Content::Foreign) => {
                let path = path.display();
                return Err(io::Error::other(format!("this server did not write {path}")));
            }
            Err(error) if is_temporary(&error) || is_unreachable(&error) => return Err(error),
            // The rename below replaces the file. If it were moved aside first, a crash would leave
            // none, and the next start would take the directory for ZooKeeper's.
            Ok(Content::Corrupt) if file.has_checksum() => {}
            Ok(Content::Corrupt) | Err(_) => {
                set_aside(&disk, &directory.join(file.name()), "corrupt")?
            }
        }

        // Use a separate temporary name, because the regular writer of this state file may be
        // writing its own temporary file right now.
        let temporary = directory.join(format!("{TEMPORARY_PREFIX}state"));
        replace(&disk, directory, &temporary, file.name(), content)?;
        log::warn!("Restored the file {}", path.display());
        Ok(())
    }

    /// Returns whether a state file is checked and repaired. All are, except `myid` after the data
    /// directory was moved. That file lies outside `version-2`, and the operator decides where the
    /// next start finds it.
    fn is_needed(&self, file: StateFile) -> bool {
        file != StateFile::MyId
            || self.find(&self.paths.snapshots()).is_none_or(HeldDirectory::is_at_configured_path)
    }

    fn compare(&self, file: StateFile, remembered: &[u8]) -> io::Result<Content> {
        Ok(file.compare(remembered, &self.read_stored(&file.path(&self.paths))?))
    }

    fn read_stored(&self, path: &Path) -> io::Result<Vec<u8>> {
        let (disk, path) = self.resolve(path);
        disk.read(path)
    }

    /// Returns the state file that has this configured path, if there is one.
    fn state_file(&self, path: &Path) -> Option<StateFile> {
        let name = path.file_name()?;
        StateFile::ALL.into_iter().find(|it| name == it.name() && it.path(&self.paths) == path)
    }

    fn state_files(&self) -> MutexGuard<'_, BTreeMap<StateFile, Vec<u8>>> {
        unpoisoned(self.state_files.lock())
    }

    fn find(&self, directory: &Path) -> Option<&HeldDirectory> {
        self.held.iter().find(|held| held.path == directory)
    }

    /// Translates a configured path into an open directory and a path within it. A path outside the
    /// open directories is returned unchanged, with the underlying disk.
    fn resolve<'a>(&self, path: &'a Path) -> (DiskRef, &'a Path) {
        let held = self.held.iter().find_map(|held| held.resolve(path));
        held.unwrap_or_else(|| (self.disk.clone(), path))
    }
}

impl Disk for DataDirectories {
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        let (disk, directory) = self.resolve(directory);
        disk.list(directory)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let (disk, path) = self.resolve(path);
        disk.exists(path)
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        let (disk, path) = self.resolve(path);
        disk.identity(path)
    }

    /// Always fails. A running server creates a directory only in `recreate_deleted`, which uses
    /// the open parent directory instead of a path.
    fn create_directories(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        let (disk, path) = self.resolve(path);
        disk.open(path, mode)
    }

    /// Returns the remembered content if a state file is missing, unreadable or corrupt. A caller
    /// that reads, changes and writes the file then keeps the fields that it does not change.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let Some(file) = self.state_file(path) else { return self.read_stored(path) };
        let remembered = self.state_files();
        match (self.read_stored(path), remembered.get(&file)) {
            (Ok(found), Some(expected)) if file.compare(expected, &found) != Content::Corrupt => {
                Ok(found)
            }
            (_, Some(expected)) => Ok(expected.clone()),
            (stored, None) => stored,
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (disk, source) = self.resolve(from);
        let (_, target) = self.resolve(to);
        let Some(file) = self.state_file(to) else { return disk.rename(source, target) };

        // This rename replaces a state file, so remember the new content.
        let content = disk.read(source)?;
        let mut remembered = self.state_files();
        disk.rename(source, target)?;
        remembered.insert(file, content);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let (disk, name) = self.resolve(path);
        let Some(file) = self.state_file(path) else { return disk.remove(name) };

        let mut remembered = self.state_files();
        let removed = disk.remove(name);
        // Forget the content if the file is gone now, so that no repair brings it back.
        if removed.as_ref().err().is_none_or(is_missing) {
            remembered.remove(&file);
        }
        removed
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        let (disk, directory) = self.resolve(directory);
        disk.sync_directory(directory)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        // The underlying disk passes its locks to the next process in a reload, and needs the
        // configured path for that. So use it while that path still leads to the directory.
        let held = path.parent().and_then(|parent| self.find(parent));
        if held.is_some_and(HeldDirectory::is_at_configured_path) {
            return self.disk.lock(path);
        }

        let (disk, path) = self.resolve(path);
        disk.lock(path)
    }
}
