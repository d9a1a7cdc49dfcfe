//! Keeps histories that the source of a backup has abandoned, through a restore or because a new
//! leader has truncated its log. Each is a complete backup of its own, in a directory `earlier-1`,
//! `earlier-2` and so on.

use crate::access::CopyDisk;
use crate::{Failure, loss};
use oxkeeper_store::disk::Disk as _;
use oxkeeper_store::names;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

const PREFIX: &str = "earlier-";
/// Name of the directory while it is being prepared.
const UNFINISHED: &str = "oxkeeper.tmp.earlier";
/// List of the files that have yet to be moved into the directory.
const MOVING: &str = "oxkeeper.moving";

/// Returns the directories of earlier histories in a backup, in order.
#[must_use]
pub fn directories(backup: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(backup).into_iter().flatten().flatten();
    let number = |entry: &fs::DirEntry| {
        entry.file_name().to_str()?.strip_prefix(PREFIX)?.parse::<u64>().ok()
    };
    let mut found: Vec<(u64, PathBuf)> =
        entries.filter_map(|entry| Some((number(&entry)?, entry.path()))).collect();
    found.sort();
    found.into_iter().map(|(_, path)| path).collect()
}

/// Moves files from a backup's `version-2` into a new directory, together with copies of those that
/// both histories need. Returns the directory. With `is_lost`, it is marked as a [loss].
///
/// # Errors
/// A file cannot be written. [`finish`] completes an interrupted move.
pub(crate) fn set_aside(
    disk: CopyDisk,
    backup: &Path,
    copied: &[String],
    moved: &[String],
    is_lost: bool,
) -> Result<PathBuf, Failure> {
    let unfinished = backup.join(UNFINISHED);
    let number = directories(backup).last().map_or(1, |last| number_of(last) + 1);
    let directory = backup.join(format!("{PREFIX}{number}"));

    let prepare = || {
        match fs::remove_dir_all(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }

        let version = unfinished.join(names::VERSION_DIRECTORY);
        disk.create_directories(&version)?;
        for name in copied {
            let from = backup.join(names::VERSION_DIRECTORY).join(name);
            let to = version.join(name);
            // Snapshots never change, so that a hard link is enough. Logs may grow.
            if !names::is_standard_snapshot_name(name) || fs::hard_link(&from, &to).is_err() {
                let mut copy = disk.create(&to)?;
                io::copy(&mut File::open(&from)?, &mut copy)?;
                copy.sync_all()?;
            }
        }

        if is_lost {
            disk.create(&unfinished.join(loss::LOST))?;
        }

        // The list must be durable before the directory gets its name, so that `finish` can
        // complete the move after a crash.
        disk.create(&unfinished.join(MOVING))?.write_all(moved.join("\n").as_bytes())?;
        for path in [&unfinished.join(MOVING), &version, &unfinished] {
            File::open(path)?.sync_all()?;
        }
        fs::rename(&unfinished, &directory)?;
        File::open(backup)?.sync_all()
    };

    prepare().map_err(|error| Failure::of_file(&directory, &error))?;
    finish(backup)?;
    Ok(directory)
}

fn number_of(directory: &Path) -> u64 {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    name.strip_prefix(PREFIX).and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// Completes moves that were interrupted.
///
/// # Errors
/// A file cannot be moved.
pub fn finish(backup: &Path) -> Result<(), Failure> {
    let source = backup.join(names::VERSION_DIRECTORY);
    for directory in directories(backup) {
        let list = directory.join(MOVING);
        let Ok(names) = fs::read_to_string(&list) else { continue };
        let target = directory.join(names::VERSION_DIRECTORY);

        let move_all = || {
            for name in names.lines() {
                match fs::rename(source.join(name), target.join(name)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }

            File::open(&target)?.sync_all()?;
            File::open(&source)?.sync_all()?;
            fs::remove_file(&list)
        };
        move_all().map_err(|error| Failure::of_file(&directory, &error))?;
    }
    Ok(())
}
