//! Reads a transaction log through a sliding window, since a log can be larger than memory.
//! [`crate::format::log`] parses the bytes.

use crate::disk::{DiskRef, FileRef, OpenMode, end_before_padding, end_of_data, read_full};
use crate::format::clean_marker::SyncProof;
use crate::format::log::{FILE_HEADER, PAYLOAD_OFFSET};
use crate::format::log_bytes::{LogBytes, MAX_UNVERIFIED_BYTES, WINDOW_BYTES};
use crate::names;
use oxkeeper_proto::zxid::Zxid;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;

/// An open log. It stays readable when it is removed.
#[derive(Clone)]
pub struct LogFile {
    /// Its name.
    pub name: String,
    /// The zxid in its name.
    pub zxid: Zxid,
    pub(crate) file: FileRef,
    /// The proof from `oxkeeper.clean` of how far this file was fsynced. Recovery must still
    /// compare its hash with the records.
    pub(crate) proof: Option<SyncProof>,
    /// The offset at which reading ends.
    length: usize,
    /// The offset of the first record to read.
    begin: usize,
}

impl fmt::Debug for LogFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} bytes)", self.name, self.length)
    }
}

impl LogFile {
    /// Opens a log by a name that [`names::log_zxid`] can read.
    pub fn open(disk: &DiskRef, directory: &Path, name: &str) -> io::Result<Self> {
        Self::new(disk.open(&directory.join(name), OpenMode::Read)?, name)
    }

    /// Opens the log that begins with `zxid` under any name, such as that of a log that was set
    /// aside. Unlike [`Self::open`], it excludes the block of zeros with which ZooKeeper ends its
    /// padding. That saves a reader of many logs from searching the padding of each.
    pub fn open_as(disk: &DiskRef, directory: &Path, name: &str, zxid: Zxid) -> io::Result<Self> {
        let file = disk.open(&directory.join(name), OpenMode::Read)?;
        let length = end_before_padding(&*file)? as usize;
        Ok(Self {
            name: name.to_owned(),
            zxid,
            file,
            proof: None,
            length,
            begin: FILE_HEADER.len(),
        })
    }

    pub(crate) fn new(file: FileRef, name: &str) -> io::Result<Self> {
        let length = end_of_data(&*file)? as usize;
        Ok(Self {
            name: name.to_owned(),
            zxid: names::log_zxid(name).expect("the name of a log"),
            file,
            proof: None,
            length,
            begin: FILE_HEADER.len(),
        })
    }

    /// Starts reading at this offset, if there is one. A record must be known to begin there.
    #[must_use]
    pub fn from(self, offset: Option<u64>) -> Self {
        Self { begin: offset.map_or(self.begin, |offset| offset as usize), ..self }
    }

    /// Attaches a proof if it names this file. It is not attached to a read-only or hard-linked
    /// file, which may be somebody's backup, and which recovery copies entirely.
    pub(crate) fn with_proof(self, proof: Option<SyncProof>) -> Self {
        let proof = proof.filter(|proof| {
            proof.log == self.zxid
                && Some(proof.file) == self.file.id()
                && !self.file.is_protected()
        });
        Self { proof, ..self }
    }

    /// Stops reading at this offset, if there is one.
    pub(crate) fn until(self, end: Option<u64>) -> Self {
        Self { length: end.map_or(self.length, |end| self.length.min(end as usize)), ..self }
    }

    /// Returns a window through which its bytes are read.
    pub fn bytes(&self) -> LogWindow {
        LogWindow::new(self.file.clone(), self.length, self.begin)
    }
}

/// The bytes of a log, of which only a sliding window is in memory.
pub struct LogWindow {
    file: FileRef,
    length: usize,
    begin: usize,
    /// The file offset of the first byte in `window`.
    start: usize,
    window: Vec<u8>,
    /// The buffer for ranges outside the window.
    scratch: Vec<u8>,
}

/// Fills a buffer from a file, with zeros where the file was truncated since it was opened.
fn fill(file: &FileRef, buffer: &mut [u8], offset: usize) -> io::Result<()> {
    let length = read_full(&**file, buffer, offset as u64)?;
    buffer[length..].fill(0);
    Ok(())
}

impl LogWindow {
    /// Reads a whole log, whatever its name, without the hole at its end.
    pub fn of(file: FileRef) -> io::Result<Self> {
        let length = end_of_data(&*file)? as usize;
        Ok(Self::new(file, length, FILE_HEADER.len()))
    }

    fn new(file: FileRef, length: usize, begin: usize) -> Self {
        Self { file, length, begin, start: 0, window: Vec::new(), scratch: Vec::new() }
    }

    fn buffered(&self) -> Range<usize> {
        self.start..self.start + self.window.len()
    }

    /// Moves the window over a range, and reads only the bytes that it lacks.
    fn slide(&mut self, range: &Range<usize>) -> io::Result<()> {
        let buffered = self.buffered();
        let mut kept_bytes = 0;
        self.start = range.start;
        if (buffered.start..=buffered.end).contains(&range.start) {
            // Keep the bytes just before the range. After reading a payload, callers often read the
            // checksum and length in front of it again.
            self.start = range.start.saturating_sub(PAYLOAD_OFFSET).max(buffered.start);
            self.window.copy_within(self.start - buffered.start.., 0);
            kept_bytes = buffered.end - self.start;
        }

        let length = range.end.max((range.start + WINDOW_BYTES).min(self.length)) - self.start;
        self.window.reserve_exact(length.saturating_sub(self.window.len()));
        self.window.resize(length, 0);
        // Free the memory of an unusually long record once the window has moved past it.
        self.window.shrink_to(MAX_UNVERIFIED_BYTES);
        fill(&self.file, &mut self.window[kept_bytes..], self.start + kept_bytes)
            .inspect_err(|_| self.window.clear())
    }
}

impl LogBytes for LogWindow {
    fn length(&self) -> usize {
        self.length
    }

    fn begin(&self) -> usize {
        self.begin
    }

    fn get(&mut self, range: Range<usize>) -> io::Result<&[u8]> {
        let buffered = self.buffered();
        if range.start < buffered.start || range.end > buffered.end {
            self.slide(&range)?;
        }
        Ok(&self.window[range.start - self.start..range.end - self.start])
    }

    fn pass(
        &mut self,
        range: Range<usize>,
        visit: &mut dyn FnMut(&[u8]) -> bool,
    ) -> io::Result<()> {
        let buffered = self.buffered();
        if range.start >= buffered.start && range.end <= buffered.end {
            visit(&self.window[range.start - self.start..range.end - self.start]);
            return Ok(());
        }

        let mut at = range.start;
        while at < range.end {
            let end = (at + WINDOW_BYTES).min(range.end);
            self.scratch.resize(end - at, 0);
            fill(&self.file, &mut self.scratch, at)?;
            if !visit(&self.scratch) {
                break;
            }
            at = end;
        }
        Ok(())
    }
}
