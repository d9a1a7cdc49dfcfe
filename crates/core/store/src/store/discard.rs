//! Sets the data of a stopped member aside, so that it gets a snapshot from a leader.
//!
//! The files become `oxkeeper.aside.<name>.discarded-N`. Their content is not read, so they may be
//! corrupt. A crash at any point leaves a member that has all its data, has no vote, or does not
//! start. Running the command again then finishes it.
//!
//! In this file, *the record* is `oxkeeper.epochs`.

use super::INITIALIZE;
use super::restore::{highest_epoch, read_if_valid};
use crate::disk::atomic_file::write_atomically;
use crate::disk::{Directories, DiskRef, is_no_space};
use crate::format::epoch_record::{EpochRecord, parse_epoch};
use crate::names::{self, ACCEPTED_EPOCH, CURRENT_EPOCH, EPOCH_RECORD, aside_name};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The state files that describe the discarded data. The membership record stays, because the
/// member needs it to find its leader.
const STATE_FILES: [&str; 5] = [
    names::ADOPTION_PLAN,
    names::LOG_DIRECTORY,
    names::RESTORE_MARKER,
    names::SESSION_KEY,
    "currentEpoch.tmp",
];

/// What a member is after its data was discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remains {
    /// It keeps its accepted epoch, and has no vote until it has synchronised.
    Gap,
    /// It has no epoch files, and is like a new server.
    Nothing,
}

/// Discards the data, and returns the label of the old files. Both `version-2` directories must
/// exist, and the caller holds their locks.
///
/// # Errors
/// When the disk fails.
pub fn discard(disk: &DiskRef, directories: &Directories, remains: Remains) -> io::Result<String> {
    let directory = &directories.snapshots();
    let read_epoch = |name| read_if_valid(disk, &directory.join(name), parse_epoch);
    let stored = read_epoch(ACCEPTED_EPOCH);
    let current = read_epoch(CURRENT_EPOCH).unwrap_or(0);
    let record = read_if_valid(disk, &directory.join(EPOCH_RECORD), EpochRecord::parse);
    let record = record.unwrap_or_default();

    let is_continued = record.is_discarded && current <= record.current;
    let has_record = !is_continued && disk.exists(&directory.join(EPOCH_RECORD))?;
    let files = Files::list(disk, directories)?;
    let label = files.label(is_continued || (current == 0 && files.snapshots.is_empty()));
    let aside = Aside { disk, directory, label, has_record };
    for path in &files.disposable {
        disk.remove(path)?;
    }

    // 1. Remove the override, and make sure of the promise. On a full disk, `acceptedEpoch` in an
    // empty directory may remain the only sign that the member has had data.
    aside.rename(&directories.log.join(INITIALIZE))?;
    let highest = i64::from(highest_epoch(disk, directories)?);
    let accepted = stored.map_or(highest, |epoch| epoch.max(record.accepted));
    if stored != Some(accepted) {
        aside.replace(ACCEPTED_EPOCH, &accepted.to_string())?;
    }

    // 2. Record the gap while the data is complete. The record must have the number in
    // `currentEpoch`, or a start would conclude that the member has synchronised since.
    let record_at = |current| record.discarded(accepted, current).to_text();
    unless_full(aside.replace(EPOCH_RECORD, &record_at(current)))?;

    // 3. The snapshots go first, and the newest of them last. So even without the record, no server
    // starts on a part of the history.
    for path in files.snapshots.iter().chain(&files.others) {
        aside.rename(path)?;
    }

    // 4. The record goes last, so that it shows the gap until the directory is empty.
    aside.clear(CURRENT_EPOCH)?;
    if remains == Remains::Nothing {
        aside.clear(ACCEPTED_EPOCH)?;
        aside.clear(EPOCH_RECORD)?;
    } else {
        if !unless_full(aside.replace(EPOCH_RECORD, &record_at(0)))? {
            aside.clear(EPOCH_RECORD)?;
            unless_full(aside.replace(EPOCH_RECORD, &record_at(0)))?;
        }
        unless_full(aside.replace(CURRENT_EPOCH, "0"))?;
    }
    Ok(aside.label)
}

/// Returns whether a write has succeeded. A full disk is no error.
fn unless_full(written: io::Result<()>) -> io::Result<bool> {
    match written {
        Err(error) if is_no_space(&error) => Ok(false),
        written => written.map(|()| true),
    }
}

/// The files of both `version-2` directories.
#[derive(Default)]
struct Files {
    /// The oldest first.
    snapshots: Vec<PathBuf>,
    /// The logs, the state files, and unfinished replacements of the data.
    others: Vec<PathBuf>,
    /// The files that hold no data. Removing them makes room on a full disk.
    disposable: Vec<PathBuf>,
    /// The names of the files that were set aside before.
    aside: BTreeSet<String>,
}

impl Files {
    fn list(disk: &DiskRef, directories: &Directories) -> io::Result<Self> {
        let mut files = Self::default();
        for directory in BTreeSet::from([directories.snapshots(), directories.logs()]) {
            let mut entries = disk.list(&directory)?;
            entries.sort_by_key(|entry| names::data_file_zxid(&entry.name));
            for entry in entries {
                files.add(directory.join(&entry.name), entry.name);
            }
        }
        Ok(files)
    }

    fn add(&mut self, path: PathBuf, name: String) {
        let is_replacement =
            name.starts_with(names::STAGED_PREFIX) || names::copied_log(&name).is_some();
        if names::snapshot_zxid(&name).is_some() {
            self.snapshots.push(path);
        } else if names::log_zxid(&name).is_some()
            || is_replacement
            || STATE_FILES.contains(&&*name)
        {
            self.others.push(path);
        } else if name.starts_with(names::TEMPORARY_PREFIX)
            || [names::RESERVE, names::CLEAN_MARKER].contains(&&*name)
        {
            self.disposable.push(path);
        } else if name.starts_with(names::ASIDE_PREFIX) {
            self.aside.insert(name);
        }
    }

    /// Returns the first unused label. A run that continues an earlier one takes that one's label
    /// if no name collides, so that one command undoes both.
    fn label(&self, is_continued: bool) -> String {
        let label = |number: u32| format!("discarded-{number}");
        let is_used = |label: &str| {
            self.aside.iter().any(|name| names::split_aside_label(name).1 == Some(label))
        };
        let free = (1..).find(|number| !is_used(&label(*number))).expect("numbers do not end");

        let previous = label(free - 1);
        let collides = self.snapshots.iter().chain(&self.others).any(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            self.aside.contains(&aside_name(&name, &previous))
        });
        // On a full disk, an interrupted run has left no record. It sets the snapshots aside before
        // the other files, and `currentEpoch` last.
        let has_set_aside = |kind: &str| {
            let prefix = format!("{}{kind}", names::ASIDE_PREFIX);
            self.aside.iter().any(|name| name.starts_with(&prefix) && name.ends_with(&previous))
        };
        let is_past_snapshots = has_set_aside("log.") || has_set_aside(names::RESTORE_MARKER);
        let has_new_data = is_past_snapshots && !self.snapshots.is_empty();
        let is_unfinished =
            !self.aside.contains(&aside_name(CURRENT_EPOCH, &previous)) && !has_new_data;
        if (is_continued || is_unfinished) && free > 1 && !collides {
            previous
        } else {
            label(free)
        }
    }
}

/// Sets files aside under one label. Each change is durable before the next.
struct Aside<'a> {
    disk: &'a DiskRef,
    /// The directory of the epoch files.
    directory: &'a Path,
    label: String,
    /// Whether the member had a record of its own. One that a discard has written is not kept.
    has_record: bool,
}

impl Aside<'_> {
    fn rename(&self, path: &Path) -> io::Result<()> {
        if !self.disk.exists(path)? {
            return Ok(());
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        self.disk.rename(path, &path.with_file_name(aside_name(&name, &self.label)))?;
        self.disk.sync_directory(path.parent().unwrap_or(self.directory))
    }

    /// Returns whether an epoch file is still the member's original, of which there is no copy.
    fn must_keep(&self, name: &str) -> io::Result<bool> {
        let is_kept = self.disk.exists(&self.directory.join(aside_name(name, &self.label)))?;
        Ok(!is_kept && (name != EPOCH_RECORD || self.has_record))
    }

    /// Replaces an epoch file atomically, and keeps a copy of the original.
    fn replace(&self, name: &str, text: &str) -> io::Result<()> {
        if self.must_keep(name)?
            && let Ok(bytes) = self.disk.read(&self.directory.join(name))
        {
            write_atomically(self.disk, self.directory, &aside_name(name, &self.label), &bytes)?;
        }
        write_atomically(self.disk, self.directory, name, text.as_bytes())
    }

    /// Sets an epoch file aside, or removes it if the original is already kept.
    fn clear(&self, name: &str) -> io::Result<()> {
        let path = self.directory.join(name);
        if !self.must_keep(name)? && self.disk.exists(&path)? {
            self.disk.remove(&path)?;
            return self.disk.sync_directory(self.directory);
        }
        self.rename(&path)
    }
}
