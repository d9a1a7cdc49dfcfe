//! A `version-2` directory and its parent, held open so that the server follows a rename and can
//! tell it from a deletion.

use super::real::OpenDirectory;
use super::{Disk as _, DiskRef, RealDisk, is_missing, is_permission_denied, is_unreachable};
use crate::names::VERSION_DIRECTORY;
use oxkeeper_base::unpoisoned;
use oxkeeper_kernel::files::path_of;
use rustix::fs::{Access, AtFlags, accessat};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fmt, fs, io};

/// A problem with a data directory that has lost no data as far as is known, but that could keep
/// the next start from finding or reading the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryWarning {
    /// The directory is no longer at its configured path (the first field). The second field is its
    /// current path, if that is known.
    Moved(PathBuf, Option<PathBuf>),
    /// A file or directory cannot be accessed, for this reason.
    Inaccessible(PathBuf, String),
    /// The server of the network file system with this path cannot be reached, for this reason.
    Unreachable(PathBuf, String),
}

impl DirectoryWarning {
    /// Describes an error that leaves the state of `path` unknown.
    pub(crate) fn of_error(path: PathBuf, error: &io::Error) -> Self {
        if is_unreachable(error) {
            Self::Unreachable(path, error.to_string())
        } else {
            Self::Inaccessible(path, error.to_string())
        }
    }
}

impl fmt::Display for DirectoryWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Moved(from, Some(to)) => {
                write!(f, "{} was moved to {}", from.display(), to.display())
            }
            Self::Moved(from, None) => write!(f, "{} was moved or unmounted", from.display()),
            Self::Inaccessible(path, cause) => {
                write!(f, "cannot access {}: {cause}", path.display())
            }
            Self::Unreachable(path, cause) => {
                write!(f, "cannot reach {}: {cause}", path.display())
            }
        }
    }
}

/// An open `version-2` directory and its open parent.
pub(super) struct HeldDirectory {
    /// The configured path.
    pub path: PathBuf,
    /// The open directory. Only [`Self::recreate`] replaces it.
    open: Mutex<Arc<OpenDirectory>>,
    /// `None` if the parent is not readable.
    parent: Option<OpenDirectory>,
    /// The device number of the file system that held the directory when it was opened.
    device: u64,
}

impl HeldDirectory {
    pub(super) fn open(parent: &Path) -> io::Result<Self> {
        let path = parent.join(VERSION_DIRECTORY);
        let open = OpenDirectory::open_in(&RealDisk, &path)?;
        Ok(Self {
            path,
            device: open.file.metadata()?.dev(),
            open: Mutex::new(Arc::new(open)),
            parent: OpenDirectory::open_in(&RealDisk, parent).ok(),
        })
    }

    /// Translates a configured path into an open directory and a path within it.
    pub(super) fn resolve<'a>(&self, path: &'a Path) -> Option<(DiskRef, &'a Path)> {
        if path == self.path {
            return Some((self.directory(), Path::new(".")));
        }
        let name = path.file_name()?;
        if path.parent() != Some(&self.path) {
            return None;
        }
        Some((self.directory(), Path::new(name)))
    }

    /// Whether the configured path leads to this directory. An outage is no sign of a move.
    pub(super) fn is_at_configured_path(&self) -> bool {
        self.is_at(&self.path).unwrap_or_else(|error| is_unreachable(&error))
    }

    pub(super) fn is_deleted(&self) -> bool {
        let file = &self.directory().file;
        // The link count alone is unreliable: some network file systems always report 0, and
        // overlayfs may never do so.
        let is_gone = |error| is_missing(&error) || is_unreachable(&error);
        let is_unlinked = file.metadata().map_or_else(is_gone, |it| it.nlink() == 0);
        !self.is_at_configured_path()
            && (is_unlinked || path_of(file).is_some_and(|(_, deleted)| deleted))
    }

    /// Returns where the directory is now, if that is known.
    pub(super) fn current_path(&self) -> Option<PathBuf> {
        let (path, _) = path_of(&self.directory().file)?;
        self.is_at(&path).unwrap_or(true).then_some(path)
    }

    /// Returns a warning if the directory was moved or is inaccessible. A deleted directory gets
    /// none, because the integrity check reports it as data loss.
    pub(super) fn warning(&self) -> Option<DirectoryWarning> {
        let is_in_place = self.is_at(&self.path);
        if self.is_deleted() {
            return None;
        }

        let error = match is_in_place {
            Ok(false) => {
                return Some(DirectoryWarning::Moved(self.path.clone(), self.current_path()));
            }
            Ok(true) => self.check_permissions().err()?,
            Err(error) => error,
        };
        Some(DirectoryWarning::of_error(self.path.clone(), &error))
    }

    pub(super) fn check_permissions(&self) -> io::Result<()> {
        let wanted = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
        let access = |flags| accessat(&self.directory().file, ".", wanted, flags);
        // Without `AT_EACCESS` the check ignores the process's capabilities, but old sandboxes
        // reject that flag. So the flag is used only if the check fails without it.
        match access(AtFlags::empty()).or_else(|_| access(AtFlags::EACCESS)) {
            Err(error) if is_permission_denied(&error.into()) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Creates a deleted directory again in its original parent, unless an operator has moved or
    /// replaced it.
    pub(super) fn recreate(&self) -> io::Result<()> {
        let refusal =
            |cause: &str| io::Error::other(format!("{} was {cause}", self.path.display()));
        let name = Path::new(VERSION_DIRECTORY);

        let parent = self.parent.as_ref().ok_or_else(|| refusal("deleted"))?;
        // A directory that was deleted outside its original parent, or under another name, had been
        // moved by an operator.
        if let Some((deleted_at, _)) = path_of(&self.directory().file)
            && path_of(&parent.file).is_some_and(|(parent, _)| parent.join(name) != deleted_at)
        {
            return Err(refusal(&format!("deleted at another path, {}", deleted_at.display())));
        }

        parent.create_directories(name).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => refusal("replaced by another directory"),
            _ if is_missing(&error) => refusal("deleted together with its parent"),
            _ => error,
        })?;
        parent.sync_directory(Path::new("."))?;

        *unpoisoned(self.open.lock()) = Arc::new(OpenDirectory::open_in(parent, name)?);
        Ok(())
    }

    /// Returns the places for a rescue snapshot: the directory's path and its ancestors, nearest
    /// first. Only those on the original file system qualify. Any other may be the mount point of
    /// the unmounted data volume, and the next mount would hide a file in it.
    pub(super) fn rescue_directories(&self) -> Vec<(DiskRef, PathBuf)> {
        let open = |path: &Path| -> Option<(DiskRef, PathBuf)> {
            let file = OpenDirectory::open_in(&RealDisk, path).ok()?.file;
            let is_original = file.metadata().ok()?.dev() == self.device;
            let disk: DiskRef = Arc::new(OpenDirectory { file, is_shared: true });
            is_original.then(|| (disk, path.to_owned()))
        };

        let configured = std::path::absolute(&self.path).unwrap_or_default();
        // With a symbolic link, only the real path leads to the original file system.
        let (real, _) = path_of(&self.directory().file).unwrap_or_default();
        configured.ancestors().chain(real.ancestors()).filter_map(open).collect()
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        let found = fs::metadata(path);
        let held = match self.directory().file.metadata() {
            // The share was mounted again. Our descriptors of the old mount stay unusable.
            Err(_) if found.as_ref().is_ok_and(|it| it.dev() != self.device) => return Ok(false),
            held => held?,
        };

        match found {
            Ok(found) => Ok((found.dev(), found.ino()) == (held.dev(), held.ino())),
            Err(error) if is_missing(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn directory(&self) -> Arc<OpenDirectory> {
        unpoisoned(self.open.lock()).clone()
    }
}
