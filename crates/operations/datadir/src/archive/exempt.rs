//! Protects snapshots of an archive from retention. The zxid *falls* when a new snapshot has a
//! lower zxid than an earlier one, which suggests that the ensemble has lost its data. The
//! snapshots from before the fall are *exempt*: retention never deletes them, since they can
//! restore that data. So are those from before a [loss](crate::loss).
//!
//! Each election raises the ensemble's zxid again, so later runs might not see the fall. The file
//! `oxkeeper.exempt` therefore records the exempt snapshots, one name per line.

use super::Entry;
use crate::Failure;
use oxkeeper_store::disk::atomic_file::{replacement_path, write_atomically};
use oxkeeper_store::{RealDisk, snapshot};
use std::fs;
use std::io;
use std::path::Path;

const FILE: &str = "oxkeeper.exempt";

/// The list of exempt snapshots, or `None` for an old archive that has none.
pub struct Exempt(Option<String>);

impl Exempt {
    /// Reads the list.
    ///
    /// # Errors
    /// It exists and cannot be read.
    pub fn read(directory: &Path) -> Result<Self, Failure> {
        // If a failed rename has deleted the list, its replacement has all the names.
        for path in [directory.join(FILE), replacement_path(directory, FILE)] {
            match fs::read_to_string(&path) {
                Ok(text) => return Ok(Self(Some(text))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(Failure::of_file(&path, &error)),
            }
        }
        Ok(Self(None))
    }

    /// Returns whether a snapshot is exempt.
    pub fn contains(&self, entry: &Entry) -> bool {
        self.0.as_ref().is_some_and(|text| text.contains(&entry.name()))
    }

    /// Returns a warning for a reader of the newest of `entries`, if some of them are exempt.
    pub fn warning(&self, entries: &[Entry]) -> Option<String> {
        let last = entries.iter().rfind(|entry| self.contains(entry))?;
        Some(format!(
            "The zxid fell after {} was saved, or the data was replaced. If the ensemble lost data \
             then, select that file",
            last.name()
        ))
    }

    /// Durably exempts the `entries` that were saved before the zxid fell and are not listed yet,
    /// and returns them. `new` is about to be saved, and has this `digest`. After a loss of data,
    /// which `is_lost` says, all of them are exempted.
    pub(super) fn update(
        directory: &Path,
        entries: Vec<Entry>,
        new: &Entry,
        digest: u64,
        is_lost: bool,
    ) -> Result<Vec<Entry>, Failure> {
        let list = Self::read(directory)?;
        let has_list = list.0.is_some();
        let (known, mut added): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|entry| list.contains(entry));

        // Until the first write of an epoch, members report the same state under different zxids. A
        // lower zxid with the same digest is therefore no fall.
        let is_same_state = |entry: &Entry| {
            entry.zxid.counter() == 0 && digest_of(&directory.join(entry.name())) == Some(digest)
        };
        let falls = |from: &Entry, to: &Entry| from.zxid > to.zxid && !is_same_state(from);
        let last_before_new_fall = added.iter().rposition(|entry| is_lost || falls(entry, new));
        // An archive without a list may contain a fall that was never recorded, so compare the
        // saved files with each other. Do that only once: a clock that was set back puts their
        // names out of order, which would otherwise fail one run after another.
        let last_before_old_fall = added.windows(2).rposition(|pair| {
            let earlier = &pair[0];
            let later = &pair[1];
            !has_list && later.time <= new.time && falls(earlier, later)
        });
        added.truncate(last_before_new_fall.max(last_before_old_fall).map_or(0, |last| last + 1));

        if !directory.join(FILE).exists() || !added.is_empty() {
            let text: String =
                known.iter().chain(&added).map(|entry| entry.name() + "\n").collect();
            write_atomically(&RealDisk::shared(), directory, FILE, text.as_bytes())
                .map_err(|error| Failure::of_file(&directory.join(FILE), &error))?;
        }
        Ok(added)
    }
}

fn digest_of(path: &Path) -> Option<u64> {
    Some(snapshot::verify(&RealDisk::shared(), path).ok()?.digest?.digest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Zxid;

    #[test]
    fn a_list_that_a_failed_rename_has_deleted_is_recovered() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let entry = |time: &str, zxid| Entry { time: time.to_owned(), zxid: Zxid(zxid) };
        let exempt = entry("20270101T000000Z", 9);
        fs::write(replacement_path(directory, FILE), exempt.name() + "\n").unwrap();

        let new = entry("20270102T000000Z", 10);
        assert!(
            Exempt::update(directory, vec![exempt.clone()], &new, 0, false).unwrap().is_empty()
        );
        assert_eq!(fs::read_to_string(directory.join(FILE)).unwrap(), exempt.name() + "\n");
    }
}
