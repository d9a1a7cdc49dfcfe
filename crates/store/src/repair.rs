//! Repairs the end of a log, so that both programs can read it, before a server appends to the
//! history.

use crate::copy_ahead::CopyAhead;
use crate::disk::{DiskFile, DiskRef, OpenMode};
use crate::log_bytes::{LogBytes as _, LogFile};
use crate::log_format::{END_OF_RECORD, FILE_HEADER, known_record_at};
use crate::names;
use crate::recovery::{Recovered, Tail};
use crate::txn_log::{CleanMark, is_no_space, replace_with};
use oxkeeper_proto::mutant;
use std::io;
use std::path::Path;

/// A log is copied in pieces of this length, each synced by itself, since other processes use the
/// disk, too.
const COPIED_BYTES: usize = 8 << 20;
const BUFFER_BYTES: usize = 1 << 20;

/// Repairs the end of a log, and removes the files behind it that have no records.
///
/// The file is written anew under another name, without the damaged tail, synced, and renamed over
/// the old one. So there are never two files with the same records. A copy that was made ahead is
/// taken if it has the same records.
pub(crate) fn repair<T>(
    disk: &DiskRef,
    logs: &Path,
    recovered: &mut Recovered<T>,
    ahead: Option<CopyAhead>,
) -> io::Result<()> {
    let history = &mut recovered.history;
    if let Some(tail) = history.tail {
        let file = recovered.files[tail.file].clone();
        let name = &file.name;
        let mark = CleanMark::read(disk, logs);
        let was_closed = mark.is_some_and(|mark| {
            mark.log == *name && mark.end == tail.end as u64 && mark.last == history.last
        });
        let has_records = history.pieces.iter().any(|piece| piece.file == tail.file);
        let was_closed = was_closed || mutant!(PageCacheTrusted);
        if !tail.is_clean() || (has_records && !was_closed) {
            if tail.data_end > tail.end {
                // Kept for an operator to look at.
                let _ = write_anew(disk, logs, names::TORN, |to| {
                    copy(&file, tail.end..tail.data_end, to)
                });
            }
            let is_copied = ahead.map_or(Ok(false), |ahead| ahead.replace(name, tail.end))?;
            let copied = if is_copied {
                Ok(())
            } else {
                write_anew(disk, logs, name, |to| copy_known_records(&file, &tail, to))
            };
            match copied {
                Ok(()) => {}
                Err(error) if is_no_space(&error) => {
                    // Without space for a copy the file is repaired in place. The same bytes are
                    // written again, since a sync alone would find nothing to write.
                    history
                        .notes
                        .push(format!("no space to write {name} anew; it is repaired in place"));
                    let to = disk.open(&logs.join(name), OpenMode::ReadWrite)?;
                    copy_known_records(&file, &tail, &*to)?;
                    to.set_size(tail.end as u64)?;
                    to.sync_data()?;
                }
                Err(error) => return Err(error),
            }
            recovered.files[tail.file] = LogFile::open(disk, logs, name)?;
        }
    }
    if !history.empty.is_empty() {
        for index in history.empty.iter().rev() {
            let name = &recovered.files[*index].name;
            history.notes.push(format!("{name} holds no transaction and is removed"));
            disk.remove(&logs.join(name))?;
        }
        disk.sync_directory(logs)?;
    }
    Ok(())
}

fn write_anew(
    disk: &DiskRef,
    directory: &Path,
    name: &str,
    fill: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = directory.join(format!("{}{name}", names::TEMPORARY_PREFIX));
    replace_with(disk, directory, &temporary, name, fill)
}

/// Writes a file from front to back.
struct Copy<'a> {
    to: &'a dyn DiskFile,
    at: u64,
    buffer: Vec<u8>,
    unsynced: usize,
}

impl<'a> Copy<'a> {
    fn new(to: &'a dyn DiskFile) -> Self {
        Self { to, at: 0, buffer: Vec::new(), unsynced: 0 }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() < BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.unsynced >= COPIED_BYTES {
            self.to.sync_data()?;
            self.unsynced = 0;
        }
        self.to.write_all_at(&self.buffer, self.at)?;
        self.at += self.buffer.len() as u64;
        self.unsynced += self.buffer.len();
        self.buffer.clear();
        Ok(())
    }
}

fn copy(file: &LogFile, range: std::ops::Range<usize>, to: &dyn DiskFile) -> io::Result<()> {
    let mut copy = Copy::new(to);
    let mut outcome = Ok(());
    file.bytes().pass(range, &mut |piece| {
        outcome = copy.write(piece);
        outcome.is_ok()
    })?;
    outcome.and_then(|()| copy.flush())
}

/// Copies the good records of the last log and checks each again. The first check read the page
/// cache, which may have dropped those pages since, and the disk may hold something else.
fn copy_known_records(file: &LogFile, tail: &Tail, to: &dyn DiskFile) -> io::Result<()> {
    let end = copy_records(file, tail.end, to, || true)?;
    if end < tail.end {
        return Err(io::Error::other(format!(
            "{} has changed while it was read, at offset {end}",
            file.name
        )));
    }
    Ok(())
}

/// Copies a log up to `until`, or to the first record that is not good, or while `goes_on`. Returns
/// the end of the last copied record.
pub(crate) fn copy_records(
    file: &LogFile,
    until: usize,
    to: &dyn DiskFile,
    goes_on: impl Fn() -> bool,
) -> io::Result<usize> {
    let mut bytes = file.bytes();
    let mut copy = Copy::new(to);
    copy.write(bytes.get(0..FILE_HEADER.len())?)?;
    let mut offset = FILE_HEADER.len();
    while offset < until && goes_on() {
        let Some(record) = known_record_at(&mut bytes, offset)? else { break };
        let end = record.end();
        copy.write(&bytes.get(offset..end)?[..end - offset - 1])?;
        copy.write(&[END_OF_RECORD])?;
        offset = end;
    }
    copy.flush()?;
    Ok(offset)
}
