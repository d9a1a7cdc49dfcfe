//! Checks that the target of a backup is no server's directory. A backup would move that server's
//! files aside as an abandoned history.

use crate::Failure;
use oxkeeper_store::names;
use std::fs;
use std::path::Path;

/// Files that a server writes into its `dataDir` or `dataLogDir`, and that no backup has.
const SERVER_FILES: [&str; 6] = [
    names::MY_ID,
    names::CURRENT_EPOCH,
    names::EPOCH_RECORD,
    names::CLEAN_MARKER,
    names::RESERVE,
    names::NEXT_LOG,
];

/// Fails if `target` is, or may be, a server's directory or its `version-2`. A stopped server holds
/// no lock, and ZooKeeper's files look like a backup's. But each backup has left its `lock` file.
pub(crate) fn check_target(target: &Path, lock: &Path) -> Result<(), Failure> {
    let directories = [target.to_owned(), target.join(names::VERSION_DIRECTORY)];
    let display_path = target.display();

    for directory in &directories {
        if let Some(name) = SERVER_FILES.iter().find(|name| directory.join(name).exists()) {
            return Err(Failure::unexpected(format!(
                "{display_path} is a server's directory: it has the file {name}. Check that --to \
                 names the backup; to restore one, use `oxkeeper restore`"
            )));
        }
    }
    if lock.exists() {
        return Ok(());
    }

    // A directory that cannot be read fails later, with the reason.
    let entries = directories.iter().filter_map(|directory| fs::read_dir(directory).ok());
    let mut file_names = entries.flatten().flatten().map(|entry| entry.file_name());
    let is_data = |name: &str| names::data_file_zxid(name).is_some();
    match file_names.find(|name| name.to_str().is_some_and(is_data)) {
        Some(name) => Err(Failure::unexpected(format!(
            "{display_path} may be a server's directory: it has {}, but no {}. Check that --to \
             names the backup; to restore one, use `oxkeeper restore`. If it is a copied backup, \
             adopt it by creating the empty file {}",
            name.display(),
            names::LOCK,
            lock.display()
        ))),
        None => Ok(()),
    }
}
