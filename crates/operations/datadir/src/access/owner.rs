//! Decides who owns the files of a backup that root makes, so that root locks nobody out.

use super::{Owner, holds_data};
use crate::Failure;
use oxkeeper_kernel::users::User;
use oxkeeper_store::{Directories, names};
use rustix::process::geteuid;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

impl Owner {
    /// Returns the owner for new copies of `source` in the directory `backup`.
    ///
    /// # Errors
    /// The owner of the directory would get data that this user cannot read.
    pub(crate) fn of_backup(source: &Directories, backup: &Path) -> Result<Self, Failure> {
        let copies = backup.join(names::VERSION_DIRECTORY);
        let path = std::path::absolute(backup).map_err(|error| Failure::of_file(backup, &error))?;
        let directory = fs::metadata(&copies).ok().filter(|copies| copies.uid() != 0);
        let directory = directory.or_else(|| path.ancestors().find_map(|it| fs::metadata(it).ok()));
        let Some(directory) = directory.filter(|it| geteuid().is_root() && it.uid() != 0) else {
            return Ok(Self::Caller);
        };

        let uid = directory.uid();
        let may_read = User::owner_of(&directory)
            .run(|| is_readable(source))
            .unwrap_or_else(|| fs::metadata(source.snapshots()).is_ok_and(|it| it.uid() == uid));
        if may_read {
            return Ok(Self::Directory);
        }
        if !backup.exists() || has_file(&copies, |name, owner| owner == 0 && holds_data(name)) {
            return Ok(Self::Caller);
        }
        Err(Failure::unexpected(format!(
            "{} belongs to uid {uid}, who cannot read {} and must not get copies of it. Give the \
             backup directory to the server's user or to root",
            backup.display(),
            source.snapshots().display()
        )))
    }
}

/// Warns root if `copies` has files that do not belong to the owner of the directory `backup`.
pub(crate) fn owner_warning(backup: &Path, copies: &Path) -> Option<String> {
    let uid = fs::metadata(backup).ok()?.uid();
    let is_mixed = geteuid().is_root() && uid != 0 && has_file(copies, |_, owner| owner != uid);
    is_mixed.then(|| {
        format!(
            "{0} belongs to uid {uid}, but some of its files have another owner: root made them \
             earlier, or the file system refuses chown. If that user makes backups too, run: chown \
             -R {uid} {0}",
            backup.display()
        )
    })
}

/// Returns whether a directory has a plain file whose name and owner match.
fn has_file(directory: &Path, matches: impl Fn(&str, u32) -> bool) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        let name = entry.file_name();
        entry.metadata().is_ok_and(|it| it.is_file() && matches(&name.to_string_lossy(), it.uid()))
    })
}

fn is_readable(source: &Directories) -> bool {
    // The server may purge a file meanwhile.
    let is_denied =
        |path| File::open(path).is_err_and(|error| error.kind() != io::ErrorKind::NotFound);
    [source.snapshots(), source.logs()].into_iter().all(|directory| {
        fs::read_dir(directory).is_ok_and(|entries| {
            !entries
                .flatten()
                .any(|it| holds_data(&it.file_name().to_string_lossy()) && is_denied(it.path()))
        })
    })
}
