//! Appends entries to `oxkeeper.sessions`, and rotates between two files.

use super::{SessionActivity, SessionLogEntry, lines};
use crate::disk::atomic_file::write_atomically;
use crate::disk::{DiskRef, FileRef, OpenMode, is_permission_denied, read_full};
use crate::names::{OLD_SESSION_LOG, SESSIONS};
use oxkeeper_proto::SessionId;
use oxkeeper_proto::collections::HashSet;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// The length at which the session log is rotated. The current file and the previous one are kept.
pub const FILE_BYTES: u64 = 8 << 20;
const HEADER_LINE: &str = "oxkeeper.sessions 1";

/// Appends to `oxkeeper.sessions` (the *newer* file). When that is full, renames it to
/// `oxkeeper.sessions.old` (the *older* file), and begins a new one.
pub struct Writer {
    disk: DiskRef,
    directory: PathBuf,
    file_bytes: u64,
    /// The newer file and its length. `None` before the first entry, and after an error.
    open: Option<(FileRef, u64)>,
}

impl Writer {
    /// Returns a writer that rotates at `file_bytes`, for which a server passes [`FILE_BYTES`]. No
    /// file is opened until the first append.
    pub fn new(disk: &DiskRef, directory: &Path, file_bytes: u64) -> Self {
        Self { disk: disk.clone(), directory: directory.to_owned(), file_bytes, open: None }
    }

    /// Appends lines from the [`Queue`](super::Queue). `is_open` tells whether a session still
    /// exists.
    ///
    /// # Errors
    /// When the disk fails. The lines are lost, and the next call tries again.
    pub fn append(&mut self, lines: &[u8], is_open: impl Fn(SessionId) -> bool) -> io::Result<()> {
        let (mut file, mut length) = match self.open.take() {
            Some(open) => open,
            None => self.open_newer()?,
        };

        if length + lines.len() as u64 > self.file_bytes {
            let kept = self.lines_to_carry_over(is_open);
            self.disk
                .rename(&self.directory.join(SESSIONS), &self.directory.join(OLD_SESSION_LOG))?;
            (file, length) = self.open_newer()?;
            file.write_all_at(&kept, length)?;
            length += kept.len() as u64;
        }

        file.write_all_at(lines, length)?;
        self.open = Some((file, length + lines.len() as u64));
        Ok(())
    }

    /// Opens or creates `oxkeeper.sessions` for appending. Returns the file and its length.
    fn open_newer(&self) -> io::Result<(FileRef, u64)> {
        let path = self.directory.join(SESSIONS);
        let file = match self.disk.open(&path, OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.disk.open(&path, OpenMode::Create)?
            }
            // A server that ran as root has left a file that we cannot write. Replace it with a
            // copy, which belongs to this user.
            Err(error) if is_permission_denied(&error) => {
                write_atomically(&self.disk, &self.directory, SESSIONS, &self.disk.read(&path)?)?;
                self.disk.open(&path, OpenMode::ReadWrite)?
            }
            opened => opened?,
        };

        let length = file.size()?;
        let mut last = [0];
        let prefix = if length == 0 {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            format!("{HEADER_LINE} {:x}\n", now.as_nanos())
        } else if read_full(&*file, &mut last, length - 1)? == 1 && last == *b"\n" {
            String::new()
        } else {
            // A crash or a full disk has truncated the last line, which must not corrupt the next.
            "\n".to_owned()
        };
        file.write_all_at(prefix.as_bytes(), length)?;
        Ok((file, length + prefix.len() as u64))
    }

    /// Returns the lines to copy into the new file at a rotation, which deletes the older file.
    /// They fill at most about three quarters of a file.
    ///
    /// A service may keep its session for months, while short sessions fill both files in a day. So
    /// the connection entries of the older file are copied if their session is still open, or if
    /// the newer file has the session's end but none of its connection entries. The disconnect
    /// entry of a copied connection is copied too, or the connection would seem to be open. A
    /// copied disconnect entry is in the same file as its connection entry, so it does not cause
    /// another copy, and every closed session is eventually forgotten.
    fn lines_to_carry_over(&self, is_open: impl Fn(SessionId) -> bool) -> Vec<u8> {
        let older = self.read(OLD_SESSION_LOG);
        let newer = self.read(SESSIONS);

        // Find the sessions that have connection entries (`begun`) and those that have a disconnect
        // or close entry (`ended`) in the newer file.
        let mut begun = HashSet::default();
        let mut ended = HashSet::default();
        for entry in entries(&newer) {
            match entry.activity {
                SessionActivity::Connected(_) | SessionActivity::Identified(_) => {
                    begun.insert(entry.session)
                }
                _ => ended.insert(entry.session),
            };
        }
        let is_needed = |id| (ended.contains(&id) && !begun.contains(&id)) || is_open(id);

        let mut kept = Vec::new();
        let mut carried = HashSet::default();
        let older = entries(&older).map(|entry| (entry, true));
        for (entry, is_older) in older.chain(entries(&newer).map(|entry| (entry, false))) {
            // Connection entries may fill two quarters of the new file. Their disconnect entries
            // may fill it up to three quarters, so there is still room for them.
            let has_room = |quarters| (kept.len() as u64) < self.file_bytes / 4 * quarters;
            match &entry.activity {
                SessionActivity::Connected(client) | SessionActivity::Identified(client)
                    if is_older && has_room(2) && is_needed(entry.session) =>
                {
                    carried.insert((entry.session, client.address));
                    entry.encode(&mut kept);
                }
                SessionActivity::Disconnected { address, .. }
                    if has_room(3) && carried.remove(&(entry.session, *address)) =>
                {
                    entry.encode(&mut kept)
                }
                _ => {}
            }
        }
        kept
    }

    /// Returns disconnect entries for the connections that the files show as open, because a killed
    /// process has written none. Each has the time `end_ms`, or that of the connection's last entry
    /// if that is later.
    pub fn missing_disconnects(&self, end_ms: i64) -> Vec<u8> {
        let older = self.read(OLD_SESSION_LOG);
        let newer = self.read(SESSIONS);

        let mut open = BTreeMap::new();
        let mut closed = HashSet::default();
        for entry in entries(&older).chain(entries(&newer)) {
            let SessionLogEntry { session, time_ms, activity } = entry;
            match activity {
                SessionActivity::Connected(client) | SessionActivity::Identified(client) => {
                    open.insert((session, client.address), time_ms.max(end_ms));
                }
                SessionActivity::Disconnected { address, .. } => {
                    open.remove(&(session, address));
                }
                SessionActivity::Closed => {
                    closed.insert(session);
                }
                SessionActivity::Ended { .. } => {}
            }
        }

        let mut disconnects = Vec::new();
        for ((session, address), time_ms) in open {
            if !closed.contains(&session) {
                let activity = SessionActivity::Disconnected { address, last_zxid: None };
                SessionLogEntry { session, time_ms, activity }.encode(&mut disconnects);
            }
        }
        disconnects
    }

    fn read(&self, name: &str) -> Vec<u8> {
        self.disk.read(&self.directory.join(name)).unwrap_or_default()
    }
}

fn entries(file: &[u8]) -> impl Iterator<Item = SessionLogEntry> {
    lines(file).filter_map(|(_, line)| SessionLogEntry::decode(line))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;
    use crate::session_log::queue::QUEUE_BYTES;
    use crate::session_log::{Client, Queue, SessionLogIndex, mirror};

    const SMALL_FILE_BYTES: u64 = 2000;

    fn connected(session: i64) -> SessionLogEntry {
        let client = Client { address: ([10, 0, 0, 7], 1).into(), identities: Vec::new() };
        SessionLogEntry {
            session: SessionId(session),
            time_ms: session,
            activity: SessionActivity::Connected(client),
        }
    }

    fn closed(session: i64) -> SessionLogEntry {
        SessionLogEntry {
            session: SessionId(session),
            time_ms: 1 << 40,
            activity: SessionActivity::Closed,
        }
    }

    fn append(writer: &mut Writer, note: &SessionLogEntry, open: &[i64]) {
        let mut line = Vec::new();
        note.encode(&mut line);
        writer.append(&line, |session| open.contains(&session.0)).unwrap();
    }

    fn notes(directory: &Path, session: i64) -> Vec<SessionLogEntry> {
        let mut index = SessionLogIndex::default();
        index.add_directory(&RealDisk::shared(), directory).unwrap();
        index.notes(SessionId(session))
    }

    #[test]
    fn rotation_bounds_the_files_and_keeps_entries_of_long_sessions() {
        let (disk, scratch) = (RealDisk::shared(), tempfile::tempdir().unwrap());
        let (directory, backup) = (scratch.path().join("logs"), scratch.path().join("backup"));
        for path in [&directory, &backup] {
            std::fs::create_dir(path).unwrap();
        }
        let mut writer = Writer::new(&disk, &directory, SMALL_FILE_BYTES);
        append(&mut writer, &connected(1), &[1]);
        for session in 2..400 {
            let open: &[i64] = if session <= 200 { &[1] } else { &[] };
            append(&mut writer, &connected(session), open);
            append(&mut writer, &closed(if session == 200 { 1 } else { session }), open);
            let files = disk.list(&directory).unwrap();
            assert!(files.len() <= 2 && files.iter().all(|file| file.size <= SMALL_FILE_BYTES));
            let long = notes(&directory, 1);
            assert!(long.first() == Some(&connected(1)) || (session > 200 && long.is_empty()));
            // Sometimes the backup misses a whole file.
            if session % 7 == 0 && session % 100 < 50 {
                mirror(&disk, &directory, &backup).unwrap();
                for file in files {
                    let read = |directory: &Path| disk.read(&directory.join(&file.name)).unwrap();
                    assert_eq!(read(&backup), read(&directory), "{} at {session}", file.name);
                }
            }
        }
        assert_eq!((notes(&directory, 1), notes(&directory, 2)), (vec![], vec![]));
        assert_eq!(notes(&directory, 399), [connected(399), closed(399)]);
    }

    #[test]
    fn rotation_never_keeps_a_connect_entry_without_its_disconnect() {
        let (disk, directory) = (RealDisk::shared(), tempfile::tempdir().unwrap());
        let mut writer = Writer::new(&disk, directory.path(), SMALL_FILE_BYTES);
        for note in [connected(1), connected(2), closed(2)] {
            append(&mut writer, &note, &[1]);
        }
        let disconnects = writer.missing_disconnects(50);
        writer.append(&disconnects, |_| true).unwrap();
        assert_eq!(writer.missing_disconnects(60), b"");
        let address = ([10, 0, 0, 7], 1).into();
        let activity = SessionActivity::Disconnected { address, last_zxid: None };
        let expected =
            [connected(1), SessionLogEntry { session: SessionId(1), time_ms: 50, activity }];
        assert_eq!(entries(&disconnects).collect::<Vec<_>>(), expected[1..]);
        for session in 3..300 {
            append(&mut writer, &connected(session), if session < 150 { &[1] } else { &[] });
            let found = notes(directory.path(), 1);
            assert!(found == expected || (session >= 150 && found.is_empty()), "{found:?}");
        }
        assert_eq!(notes(directory.path(), 1), []);
    }

    #[test]
    fn a_truncated_line_does_not_corrupt_other_entries() {
        let (disk, directory) = (RealDisk::shared(), tempfile::tempdir().unwrap());
        let mut writer = Writer::new(&disk, directory.path(), FILE_BYTES);
        append(&mut writer, &connected(1), &[]);
        append(&mut writer, &connected(2), &[]);
        let file = disk.open(&directory.path().join(SESSIONS), OpenMode::ReadWrite).unwrap();
        file.set_size(file.size().unwrap() - 5).unwrap();
        append(&mut Writer::new(&disk, directory.path(), FILE_BYTES), &connected(3), &[]);
        let found = [1, 2, 3].map(|session| notes(directory.path(), session));
        assert_eq!(found, [vec![connected(1)], vec![], vec![connected(3)]]);
    }

    #[test]
    fn a_full_queue_drops_entries() {
        let queue = Queue::default();
        (0..20_000).for_each(|session| queue.push(&connected(session)));
        queue.close();
        assert!((QUEUE_BYTES..QUEUE_BYTES + 100).contains(&queue.take().unwrap().len()));
        assert_eq!(queue.take(), None);
    }
}
