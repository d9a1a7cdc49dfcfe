//! `history --export` from a snapshot file, or from the directory of `backup --server`.
//!
//! There are no logs between such snapshots. `--at` therefore needs a point that one of them has,
//! while `--before` takes the newest earlier one and warns that changes may be missing.

use super::{bound, export};
use crate::download::second_of;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::terminal::progress::Progress;
use oxkeeper_datadir::archive::{self, Entry, Exempt};
use oxkeeper_datadir::restore::SnapshotFile;
use oxkeeper_history::{Bound, Budget, History, Point, Source};
use oxkeeper_proto::Zxid;
use oxkeeper_store::names::VERSION_DIRECTORY;
use std::path::{Path, PathBuf};

/// The snapshots of `--from`.
pub(super) struct Downloads {
    /// Oldest first; never empty.
    files: Vec<Download>,
    /// Set if the zxid has fallen from one snapshot to a later one.
    warning: Option<String>,
}

struct Download {
    path: PathBuf,
    zxid: Zxid,
    /// The Unix time in the file's name, in seconds. The snapshot was taken before that second
    /// ended.
    second: Option<i64>,
    /// Set if the file had to be loaded for its zxid.
    verified: Option<Verified>,
}

/// The result of loading a snapshot completely.
#[derive(Clone)]
struct Verified {
    zxid: Zxid,
    /// The evidence that the snapshot is fuzzy, if there is any.
    inconsistency: Option<String>,
    is_unverified: bool,
}

impl Verified {
    /// Loads the whole tree, because only its digest shows whether the snapshot is fuzzy.
    fn load(path: &Path) -> Result<Self, Failure> {
        let _progress = Progress::step("Verifying the snapshot");
        let SnapshotFile { state, inconsistency } = SnapshotFile::load(path)?;
        Ok(Self { zxid: state.zxid, inconsistency, is_unverified: state.is_unverified })
    }
}

impl Downloads {
    /// Returns the snapshots of `--from`, if it names a snapshot file or a directory of downloads.
    /// Returns `None` for a dataDir or a continuous backup, and without `--from`.
    pub(super) fn find(matches: &ArgMatches) -> Result<Option<Self>, Failure> {
        let Some(from) = matches.get_one::<PathBuf>("from") else { return Ok(None) };
        let entries = archive::list(from).unwrap_or_default();
        let has_server_files = || {
            from.join(VERSION_DIRECTORY).exists()
                || History::open(&Source::new(from.clone(), from.clone()), Budget::UNLIMITED)
                    .is_ok()
        };
        if !from.is_file() && (entries.is_empty() || has_server_files()) {
            return Ok(None);
        }

        if !matches.get_flag("export")
            || matches.contains_id("log-dir")
            || matches.contains_id("aside")
        {
            return Err(Failure::usage(format!(
                "{} is a file or a directory of downloaded snapshots, which supports only \
                 --export, without --log-dir and --aside. To list changes, pass a dataDir or a \
                 continuous backup, or a zoo.cfg with --config",
                from.display()
            )));
        }

        if from.is_file() {
            let verified = Verified::load(from)?;
            let second =
                from.file_name().and_then(|name| second_of(&Entry::parse(name.to_str()?)?));
            let file = Download {
                path: from.clone(),
                zxid: verified.zxid,
                second,
                verified: Some(verified),
            };
            return Ok(Some(Self { files: vec![file], warning: None }));
        }

        let files = entries.iter().map(|entry| Download {
            path: from.join(entry.name()),
            zxid: entry.zxid,
            second: second_of(entry),
            verified: None,
        });
        Ok(Some(Self { files: files.collect(), warning: Exempt::read(from)?.warning(&entries) }))
    }

    pub(super) fn export(&self, matches: &ArgMatches, root: &str) -> Result<(), Failure> {
        let before = self.bound(matches, "before")?;
        let file = self.select(self.bound(matches, "at")?, before)?;
        let display_path = file.path.display();
        let verified = file.verified.clone().map_or_else(|| Verified::load(&file.path), Ok)?;
        let doubt = match &verified.inconsistency {
            Some(evidence) => Some(format!("The snapshot is fuzzy ({evidence})")),
            None => verified.is_unverified.then(SnapshotFile::unverified_note),
        };
        if let Some(doubt) = doubt.as_ref().filter(|_| !matches.get_flag("ignore-digests")) {
            return Err(Failure::unexpected(format!(
                "{display_path}: {doubt}. To accept inconsistent znodes, add --ignore-digests"
            )));
        }

        let exported_state = History::of_snapshot(&file.path, verified.zxid, Budget::UNLIMITED)
            .export(root, Point::End)
            .map_err(|error| self.refusal(&format!("{display_path}: {error}")))?;

        let mut warnings = vec![match before {
            Some(_) => format!(
                "Read {display_path}, the newest snapshot before the requested point. Any changes \
                 between the two are missing."
            ),
            None => format!("Read {display_path}."),
        }];
        let is_doubtful = doubt.is_some();
        warnings.extend(doubt.map(|doubt| format!("{doubt}, so the znodes may be inconsistent.")));
        warnings.extend(self.warning.clone());
        export::print(matches, root, &exported_state, is_doubtful, warnings)
    }

    fn bound(&self, matches: &ArgMatches, option: &str) -> Result<Option<Bound>, Failure> {
        let zxids = || self.files.iter().map(|file| file.zxid);
        let range = || zxids().min().unwrap_or_default()..=zxids().max().unwrap_or_default();
        bound::parse(matches, option, range)
    }

    /// Returns the newest snapshot that matches `--at` or `--before`. Unless a time is given, fails
    /// if an earlier candidate has a higher zxid, because the two belong to different histories.
    fn select(&self, at: Option<Bound>, before: Option<Bound>) -> Result<&Download, Failure> {
        let fits = |file: &Download| match (at, before) {
            (Some(Bound::Zxid(zxid)), _) => file.zxid == zxid,
            (Some(Bound::Time(ms)), _) => file.second == Some(ms / 1000),
            (None, Some(Bound::Zxid(zxid))) => file.zxid < zxid,
            (None, Some(Bound::Time(ms))) => file.second.is_some_and(|second| second < ms / 1000),
            (None, None) => true,
        };
        let Some(last) = self.files.iter().rposition(fits) else {
            return Err(self.refusal(match at {
                Some(_) => "No snapshot has exactly that point; --before takes an earlier one",
                None => "No snapshot is known to be from before the requested point",
            }));
        };

        let candidates = &self.files[self.files.iter().position(fits).unwrap_or(last)..=last];
        let is_by_time = matches!(at.or(before), Some(Bound::Time(_)));
        if !is_by_time && candidates.iter().any(|file| file.zxid > self.files[last].zxid) {
            return Err(self.refusal("The choice is ambiguous, because the zxid has fallen"));
        }
        Ok(&self.files[last])
    }

    fn refusal(&self, reason: &str) -> Failure {
        let mut message = format!("{reason}. Select a snapshot with --from FILE");
        for file in &self.files {
            message += &format!("\n  available: {} (zxid {})", file.path.display(), file.zxid);
        }
        Failure::unexpected(message)
    }
}
