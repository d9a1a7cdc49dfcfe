//! Creates empty data directories, as zkServer-initialize.sh does.

use crate::Failure;
use oxkeeper_kernel::files::directory_of;
use oxkeeper_store::store::{INITIALIZE, check_no_log_writer};
use oxkeeper_store::{Directories, Disk as _, RealDisk};
use std::fs;
use std::io::{self, Write};
use std::path::Path;

/// The directories to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// `dataDir`
    pub data: &'a Path,
    /// `dataLogDir`, if it is set.
    pub log: Option<&'a Path>,
    /// Number of the server for `myid`.
    pub my_id: Option<&'a str>,
    /// Whether to delete existing data.
    pub force: bool,
}

/// Creates the directories, and writes the files `myid` and `initialize`.
///
/// # Errors
/// A directory contains data and `force` is not set, is in use, or cannot be written.
pub fn initialize(request: &Request<'_>, out: &mut dyn Write) -> Result<(), Failure> {
    let Request { data, log, my_id, force } = request;
    let directories = || {
        [(Some(*data), "data"), (*log, "txnlog")]
            .into_iter()
            .filter_map(|(path, kind)| Some((path?, kind)))
    };

    if *force {
        writeln!(out, "Force enabled, data/txnlog directories will be re-initialized")?;
    } else if let Some((path, kind)) =
        directories().find(|(path, _)| path.join("version-2").is_dir())
    {
        let path = path.display();
        return Err(Failure::unexpected(format!(
            "ZooKeeper {kind} directory already exists at {path} (or use --force to force \
             re-initialization)"
        )));
    }

    // Both directories are checked before anything is deleted in either.
    for (path, _) in directories() {
        let lock = path.join("version-2/oxkeeper.lock");
        if is_in_use(&lock) {
            return Err(Failure::unexpected(format!(
                "{} is in use by a running server: stop it first (oxkeeper.lock is locked)",
                path.display()
            )));
        }
    }
    let log = log.unwrap_or(data);
    check_no_log_writer(&Directories { data: data.into(), log: log.into() })
        .map_err(|error| Failure::unexpected(error.to_string()))?;

    for (path, _) in directories() {
        for name in ["myid", "version-2", INITIALIZE] {
            remove(&path.join(name))?;
        }
        let version = path.join("version-2");
        create_data_directory(&version).map_err(|error| Failure::of_file(&version, &error))?;
    }

    let my_id_file = data.join("myid");
    match my_id {
        Some(id) => {
            writeln!(out, "Using myid of {id}")?;
            create_file(&my_id_file, &format!("{id}\n"))?;
        }
        None => writeln!(
            out,
            "No myid provided, be sure to specify it in {} if using non-standalone",
            my_id_file.display()
        )?,
    }

    // Java's script puts this file into dataDir, but servers consume it beside the logs. One that
    // stayed in dataDir would excuse the missing logs if zoo.cfg ever lost its dataLogDir.
    create_file(&log.join(INITIALIZE), "")
}

/// Creates a directory for the configuration, and its missing parents, durably.
///
/// # Errors
/// The file system returns an error.
pub fn create_directories(directory: &Path) -> io::Result<()> {
    create_durably(directory, |path| fs::create_dir_all(path))
}

/// As [`create_directories`], for a directory that is closed to other users.
///
/// # Errors
/// The file system returns an error.
pub fn create_data_directory(directory: &Path) -> io::Result<()> {
    create_durably(directory, |path| RealDisk.create_directories(path))
}

fn create_durably(directory: &Path, create: fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let directory = Path::new(".").join(directory);
    let missing: Vec<&Path> = directory.ancestors().take_while(|path| !path.exists()).collect();
    create(&directory)?;
    for path in missing {
        sync_parent(path)?;
    }
    Ok(())
}

/// Makes the name of a new file or directory durable.
///
/// # Errors
/// The file system returns an error.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    RealDisk.sync_directory(directory_of(path))
}

fn create_file(path: &Path, text: &str) -> Result<(), Failure> {
    let create = || {
        let mut file = oxkeeper_kernel::create::new_public_file(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        sync_parent(path)
    };
    create().map_err(|error| Failure::of_file(path, &error))
}

fn is_in_use(lock: &Path) -> bool {
    lock.exists() && matches!(RealDisk.lock(lock), Ok(None))
}

fn remove(path: &Path) -> Result<(), Failure> {
    let done = if path.is_dir() && !path.is_symlink() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    match done {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Failure::of_file(path, &error))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn force(root: &Path, my_id: &str) -> Result<(), Failure> {
        let data = root.join("data");
        let log = root.join("log");
        let request = Request { data: &data, log: Some(&log), my_id: Some(my_id), force: true };
        initialize(&request, &mut io::sink())
    }

    #[test]
    fn the_marker_is_only_where_the_server_consumes_it() {
        let root = tempfile::tempdir().unwrap();
        force(root.path(), "1").unwrap();
        fs::File::create_new(root.path().join("data/initialize")).unwrap();

        force(root.path(), "1").unwrap();
        assert!(root.path().join("log/initialize").exists());
        assert!(!root.path().join("data/initialize").exists());
    }

    #[test]
    fn force_deletes_nothing_while_the_newest_log_is_open_for_writing() {
        let root = tempfile::tempdir().unwrap();
        force(root.path(), "1").unwrap();
        let logs = root.path().join("log/version-2");
        let _older = fs::File::create(logs.join("log.f")).unwrap();
        let writer = fs::File::create(logs.join("log.10")).unwrap();
        let _reader = fs::File::open(logs.join("log.10")).unwrap();

        let failure = force(root.path(), "2").unwrap_err();
        assert!(failure.message.contains("log.10 is open for writing"), "{failure}");
        assert_eq!(fs::read(root.path().join("data/myid")).unwrap(), b"1\n");

        drop(writer);
        force(root.path(), "2").unwrap();
    }

    #[test]
    fn a_hard_linked_copy_of_an_open_log_is_not_in_use() {
        let root = tempfile::tempdir().unwrap();
        force(root.path(), "1").unwrap();
        let original = root.path().join("original");
        let _writer = fs::File::create(&original).unwrap();
        fs::hard_link(original, root.path().join("log/version-2/log.1")).unwrap();

        force(root.path(), "2").unwrap();
    }
}
