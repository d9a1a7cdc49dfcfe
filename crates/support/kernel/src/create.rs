//! Creates data files and directories, closed to other users.
//!
//! What root creates gets the owner and group of its directory, so that one start as root does not
//! lock out the service user. That user can replace any path in the directory with a link. So root
//! never changes an owner by path. It calls `fchown` on the descriptor of what it has just created,
//! and only with the owner of the open parent directory.

use rustix::fs::{CWD, Dir, Mode, OFlags, RawMode, mkdirat, openat};
use rustix::io::{Errno, retry_on_intr};
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

/// The mode of a new data file, before the umask applies.
pub const FILE_MODE: u32 = 0o660;
/// The mode of a new data directory, before the umask applies.
pub const DIRECTORY_MODE: u32 = 0o770;
/// The mode of a new `dataDir` or `dataLogDir`. Other users need `myid` and the PID file for
/// `zkServer.sh status`; the data is in `version-2`.
pub const OPEN_DIRECTORY_MODE: u32 = 0o775;

/// Creates a data file for writing, or truncates an existing one.
pub fn file(path: &Path) -> io::Result<File> {
    file_at(CWD, path, OFlags::WRONLY | OFlags::TRUNC, FILE_MODE)
}

/// Creates a data file for writing. Fails if the name exists.
pub fn new_file(path: &Path) -> io::Result<File> {
    file_at(CWD, path, OFlags::WRONLY | OFlags::EXCL, FILE_MODE)
}

/// As [`new_file`], for a file without data, which other users may read.
pub fn new_public_file(path: &Path) -> io::Result<File> {
    file_at(CWD, path, OFlags::WRONLY | OFlags::EXCL, FILE_MODE | 0o004)
}

/// As `openat` with `O_CREAT`. An existing file keeps its mode and owner.
pub fn file_at(base: BorrowedFd<'_>, path: &Path, flags: OFlags, mode: u32) -> io::Result<File> {
    let open = |base, path, flags| {
        retry_on_intr(|| openat(base, path, flags | OFlags::CLOEXEC, to_mode(mode))).map(File::from)
    };
    let Some(parent) = ForeignParent::of(base, path) else {
        return Ok(open(base, path, flags | OFlags::CREATE)?);
    };

    // `O_EXCL` follows no link, and proves that the file is new.
    match open(parent.file.as_fd(), parent.name, flags | OFlags::CREATE | OFlags::EXCL) {
        Err(Errno::EXIST) if !flags.contains(OFlags::EXCL) => {
            // Root must not destroy a file that the directory's owner has chosen.
            let mut flags = flags - OFlags::CREATE;
            flags.set(OFlags::NOFOLLOW, flags.contains(OFlags::TRUNC));
            Ok(open(parent.file.as_fd(), parent.name, flags)?)
        }
        created => {
            let file = created?;
            copy_owner(&parent.metadata, &file)?;
            Ok(file)
        }
    }
}

/// Creates a directory with this mode, unless it exists. Missing parents get the default mode:
/// they hold no data, and other users may need to pass through them.
pub fn directories(path: &Path, mode: u32) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }

    // This drops a final `.`, which `mkdir` would take for a directory below a missing one.
    let path = path.components().as_path();
    if let Some(parent) = path.parent().filter(|parent| !parent.exists()) {
        directories(parent, 0o777)?;
    }
    match directory_at(CWD, path, mode) {
        Err(_) if path.is_dir() => Ok(()),
        created => created,
    }
}

/// As `mkdirat`.
pub fn directory_at(base: BorrowedFd<'_>, path: &Path, mode: u32) -> io::Result<()> {
    let Some(parent) = ForeignParent::of(base, path) else {
        return Ok(mkdirat(base, path, to_mode(mode))?);
    };
    mkdirat(&parent.file, parent.name, to_mode(mode))?;

    // `mkdir` returns no descriptor, so the name may already be that of another directory. Change
    // the owner only if the opened directory is empty, so that root gives away no files.
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let created = File::from(openat(&parent.file, parent.name, flags, Mode::empty())?);
    for entry in Dir::read_from(&created)? {
        if !matches!(entry?.file_name().to_bytes(), b"." | b"..") {
            return Err(Errno::NOTEMPTY.into());
        }
    }
    copy_owner(&parent.metadata, &created)
}

/// Gives a file that root has just created the owner and group of `model`.
pub fn copy_owner(model: &Metadata, created: &File) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }

    let Err(error) = fchown(created, Some(model.uid()), Some(model.gid())) else {
        // Fsync now, because a later fdatasync need not make the new owner durable. The result is
        // ignored for a directory, since some file systems cannot fsync directories.
        let synced = created.sync_all();
        return if created.metadata()?.is_dir() { Ok(()) } else { synced };
    };
    match Errno::from_io_error(&error) {
        // NFS with `root_squash`, or a container without `CAP_CHOWN`, for instance.
        Some(Errno::PERM | Errno::ACCESS | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            Ok(())
        }
        _ => Err(error),
    }
}

fn to_mode(mode: u32) -> Mode {
    Mode::from_raw_mode(mode as RawMode)
}

/// A directory of another user or group, in which root creates `name`.
struct ForeignParent<'a> {
    file: File,
    metadata: Metadata,
    name: &'a Path,
}

impl<'a> ForeignParent<'a> {
    /// Also returns `None` if the directory cannot be opened. The creation then reports the error.
    fn of(base: BorrowedFd<'_>, path: &'a Path) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            return None;
        }

        let name = Path::new(path.file_name()?);
        let directory = Path::new(".").join(path.parent()?);
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let file =
            File::from(retry_on_intr(|| openat(base, &directory, flags, Mode::empty())).ok()?);
        let metadata = file.metadata().ok()?;

        let is_own = metadata.uid() == 0 && metadata.gid() == rustix::process::getegid().as_raw();
        (!is_own).then_some(Self { file, metadata, name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o777
    }

    #[test]
    fn new_data_is_closed_to_others_and_existing_data_keeps_its_mode() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        fs::create_dir(at("default")).unwrap();

        directories(&at("parent/data/."), DIRECTORY_MODE).unwrap();
        file(&at("parent/data/log")).unwrap();
        assert_eq!(mode(&at("parent")), mode(&at("default")));
        assert_eq!([mode(&at("parent/data")) & 7, mode(&at("parent/data/log")) & 7], [0, 0]);

        for name in ["parent/data", "parent/data/log"] {
            fs::set_permissions(at(name), Permissions::from_mode(0o755)).unwrap();
        }
        directories(&at("parent/data"), DIRECTORY_MODE).unwrap();
        file(&at("parent/data/log")).unwrap();
        assert_eq!([mode(&at("parent/data")), mode(&at("parent/data/log"))], [0o755, 0o755]);
        assert!(new_file(&at("parent/data/log")).is_err());
        assert!(directories(&at("parent/data/log"), DIRECTORY_MODE).is_err());
    }
}
