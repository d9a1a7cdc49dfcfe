//! Locates the logs and snapshots for `oxkeeper history` from its options. Also suggests other
//! sources: logs that a restore or a sync with the leader has set aside.
//!
//! Files that were set aside are named `oxkeeper.aside.*`. A label identifies one set of them, and
//! `--aside LABEL` selects it.

use crate::common::locate::directories_of;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_datadir::earlier;
use oxkeeper_history::{Error, History, Source};
use oxkeeper_java_text::os_error_text;
use oxkeeper_store::names::VERSION_DIRECTORY;
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::{Directories, RealDisk};
use std::fs;
use std::path::{Path, PathBuf};

pub(super) struct Location {
    pub source: Source,
    directories: Directories,
}

impl Location {
    pub(super) fn find(matches: &ArgMatches) -> Result<Self, Failure> {
        let path = |name| matches.get_one::<PathBuf>(name);
        let directories = match (path("config"), path("from")) {
            (Some(config), _) => directories_of(config)?,
            (None, from) => {
                let data = strip_version_dir(from.expect("one of them is required"))?;
                match path("log-dir") {
                    Some(log) => Directories { data, log: strip_version_dir(log)? },
                    None => with_recorded_logs(Directories::single(data)),
                }
            }
        };

        let others = matches.get_many::<PathBuf>("clients-from").into_iter().flatten();
        let notes = others.map(|other| {
            Ok(files_of(&with_recorded_logs(Directories::single(strip_version_dir(other)?)).log))
        });
        let source = Source {
            aside: matches.get_one::<String>("aside").cloned(),
            notes: notes.collect::<Result<_, Failure>>()?,
            ..Source::new(files_of(&directories.data), files_of(&directories.log))
        };
        Ok(Self { source, directories })
    }

    /// Converts an error from opening the directories.
    pub(super) fn explain_error(&self, error: &Error) -> Failure {
        match (error, &self.source.aside) {
            (Error::Empty(_), Some(label)) => no_such_label(label),
            _ => Failure::unexpected(os_error_text(error)),
        }
    }

    /// Rejects an `--aside` label that has no transaction logs. A truncation can set aside only a
    /// snapshot, which leaves such a label.
    pub(super) fn check_label(&self, history: &History<'_>) -> Result<(), Failure> {
        match &self.source.aside {
            Some(label) if !history.aside_labels().any(|known| known == *label) => {
                Err(no_such_label(label))
            }
            _ => Ok(()),
        }
    }

    /// Fails if the log directory does not have the logs that the server has recorded in its
    /// dataDir. `--aside` skips the check.
    pub(super) fn check_logs(&self) -> Result<(), Failure> {
        let record = LogDirectory::new(&RealDisk::shared(), &self.directories);
        let mismatch = record.check().map_err(|e| Failure::of_file(&self.source.logs, &e))?;
        let has_logs = record.logs().is_ok_and(|logs| !logs.is_empty());
        let advice = match mismatch.as_ref().filter(|_| self.source.aside.is_none()) {
            None => return Ok(()),
            // The remaining logs are shown, with their gaps.
            Some(Mismatch::Missing { .. }) if has_logs => return Ok(()),
            Some(Mismatch::Old { .. }) => "Restore again with --config or --log-dir",
            Some(Mismatch::Missing { .. } | Mismatch::Empty { .. }) => {
                "Check that dataLogDir is mounted. Pass it with --log-dir, or pass the server's \
                 zoo.cfg with --config"
            }
        };
        Err(Failure::unexpected(format!("{} {advice}", mismatch.expect("matched above"))))
    }

    /// Returns messages that say where else the user may find history.
    pub(super) fn hints(&self, history: &History<'_>) -> Vec<String> {
        let mut hints = Vec::new();
        if !history.has_logs() && self.directories.data == self.directories.log {
            hints.push(format!(
                "{} has no transaction log. If the server has a dataLogDir, pass it with \
                 --log-dir, or its zoo.cfg with --config.",
                self.source.logs.display()
            ));
        }

        let labels = history
            .aside_labels()
            .filter(|label| self.source.aside.as_deref() != Some(label.as_str()));
        let options = labels.map(|label| format!("--aside {label}"));
        let backups = earlier::directories(&self.directories.data).into_iter();
        let options = options.chain(backups.map(|path| format!("--from {}", path.display())));
        hints.extend(options.map(|option| {
            format!(
                "An earlier history was replaced by a restore or a sync with the leader. Read it \
                 with {option}"
            )
        }));
        hints
    }
}

fn no_such_label(label: &str) -> Failure {
    Failure::usage(format!("Unknown --aside label {label}. Run without --aside to list the labels"))
}

/// Checks that an argument is a directory. For a `version-2` directory, returns its parent.
fn strip_version_dir(argument: &Path) -> Result<PathBuf, Failure> {
    let metadata = fs::metadata(argument).map_err(|error| Failure::of_file(argument, &error))?;
    if !metadata.is_dir() {
        return Err(Failure::usage(format!(
            "{} is a file. Pass a dataDir or a backup directory, or a zoo.cfg with --config",
            argument.display()
        )));
    }

    let is_version =
        argument.ends_with(VERSION_DIRECTORY) && !argument.join(VERSION_DIRECTORY).exists();
    let directory = if is_version { argument.parent().unwrap_or(argument) } else { argument };
    Ok(directory.to_owned())
}

/// Returns the `version-2` of a directory, or the directory itself if files were copied into it.
fn files_of(directory: &Path) -> PathBuf {
    let version = directory.join(VERSION_DIRECTORY);
    // If it is inaccessible, the error is reported when it is read.
    if version.try_exists().unwrap_or(true) { version } else { directory.to_owned() }
}

/// Adds the dataLogDir that the server has recorded in a dataDir. The record is ignored in a copy
/// of a dataDir: there it names the logs of the original, which may have diverged since.
fn with_recorded_logs(named: Directories) -> Directories {
    let record =
        LogDirectory::new(&RealDisk::shared(), &named).unconfigured_log_directory().ok().flatten();
    let is_original = |recorded: &Directories| {
        fs::canonicalize(&recorded.data)
            .is_ok_and(|path| fs::canonicalize(&named.data).is_ok_and(|named| named == path))
    };
    record.map(|record| record.directories).filter(is_original).unwrap_or(named)
}
