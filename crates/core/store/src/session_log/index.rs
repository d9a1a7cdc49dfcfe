//! Looks up a session's recorded addresses and identities in the `oxkeeper.sessions` files of one
//! or more servers.

use super::{SessionLogEntry, lines, session_of};
use crate::disk::DiskRef;
use crate::names;
use oxkeeper_proto::SessionId;
use std::io;
use std::path::Path;

/// Only the newest entries of a session, up to this number, are returned.
const MAX_ENTRIES: usize = 10_000;

/// Session log files in memory. A line is decoded only when its session is asked for.
#[derive(Debug, Default)]
pub struct SessionLogIndex {
    /// The content of each added file.
    files: Vec<Vec<u8>>,
    /// One element per line: its session, the index of its file in `files`, and its offset in that
    /// file. Sorted, so that the lines of a session are adjacent.
    index: Vec<(SessionId, u32, u32)>,
}

impl SessionLogIndex {
    /// Adds the files of a `version-2` directory, if it has any.
    ///
    /// # Errors
    /// When one of them cannot be read.
    pub fn add_directory(&mut self, disk: &DiskRef, directory: &Path) -> io::Result<()> {
        // Read the newer file first, because the server may rotate between the two reads. In this
        // order the rotated file is then read twice. In the other order it would not be read at
        // all.
        let [newer, older] = [names::SESSIONS, names::OLD_SESSION_LOG].map(|name| {
            match disk.read(&directory.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
                read => read,
            }
        });
        self.add(older?);
        self.add(newer?);
        Ok(())
    }

    /// Adds the bytes of a file.
    pub fn add(&mut self, bytes: Vec<u8>) {
        let file = self.files.len() as u32;
        let entry = |(at, line)| Some((session_of(line)?, file, u32::try_from(at).ok()?));
        self.index.extend(lines(&bytes).filter_map(entry));
        self.index.sort_unstable();
        self.files.push(bytes);
    }

    /// Returns the number of files that were added.
    pub fn file_count(&self) -> usize {
        self.files.len()
    }

    /// Returns the entries of a session, oldest first.
    pub fn notes(&self, session: SessionId) -> Vec<SessionLogEntry> {
        self.entries_with_files(session).into_iter().map(|(entry, _)| entry).collect()
    }

    /// Returns the entries of a session, oldest first, each with the index of the first file that
    /// has it.
    pub fn entries_with_files(&self, session: SessionId) -> Vec<(SessionLogEntry, usize)> {
        let from = self.index.partition_point(|(id, ..)| *id < session);
        let to = self.index.partition_point(|(id, ..)| *id <= session);
        let decode = |&(_, file, at): &(SessionId, u32, u32)| {
            let (_, line) = lines(&self.files[file as usize][at as usize..]).next()?;
            Some((SessionLogEntry::decode(line)?, file as usize))
        };

        let newest = &self.index[from.max(to.saturating_sub(MAX_ENTRIES))..to];
        let mut found: Vec<_> = newest.iter().filter_map(decode).collect();
        found.sort_by_key(|(entry, _)| entry.time_ms);

        // Remove duplicates, which arise if a file was added twice. Equal entries have the same
        // time, so each entry is compared only with the earlier ones of that time.
        let mut distinct: Vec<(SessionLogEntry, usize)> = Vec::new();
        for (entry, file) in found {
            let mut same_time =
                distinct.iter().rev().take_while(|(known, _)| known.time_ms == entry.time_ms);
            if !same_time.any(|(known, _)| *known == entry) {
                distinct.push((entry, file));
            }
        }
        distinct
    }
}
