//! Access to the bytes of a transaction log, either in memory or through a sliding window over the
//! file, since a log can be larger than memory. [`crate::log_format`] parses them.

use crate::disk::{DiskRef, FileRef, OpenMode, end_before_padding, end_of_data, read_full};
use crate::log_ahead::LogAhead;
use crate::log_format::FILE_HEADER;
use crate::names;
use oxkeeper_proto::zxid::Zxid;
use simd_adler32::Adler32;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;

/// The size of the window. A longer record is read as a whole, but only after its checksum was
/// verified, so that a corrupt length costs no memory.
pub const WINDOW_BYTES: usize = 256 << 10;

/// Readable bytes. Ranges lie within [`LogBytes::length`].
pub trait LogBytes {
    /// Their number. Zeros at the end of a file may be left out.
    fn length(&self) -> usize;

    /// The offset of the first record to read.
    fn begin(&self) -> usize {
        FILE_HEADER.len()
    }

    /// Returns a whole range.
    fn get(&mut self, range: Range<usize>) -> io::Result<&[u8]>;

    /// Passes a range to `visit` piece by piece until that returns false. The window for
    /// [`LogBytes::get`] stays where it is.
    fn pass(&mut self, range: Range<usize>, visit: &mut dyn FnMut(&[u8]) -> bool)
    -> io::Result<()>;

    /// Adler-32 of a range.
    fn sum(&mut self, range: Range<usize>) -> io::Result<u32> {
        let mut sum = Adler32::new();
        self.pass(range, &mut |piece| {
            sum.write(piece);
            true
        })?;
        Ok(sum.finish())
    }

    /// One byte.
    fn byte(&mut self, at: usize) -> io::Result<u8> {
        let mut byte = 0;
        self.pass(at..at + 1, &mut |piece| {
            byte = piece[0];
            false
        })?;
        Ok(byte)
    }
}

impl LogBytes for &[u8] {
    fn length(&self) -> usize {
        self.len()
    }

    fn get(&mut self, range: Range<usize>) -> io::Result<&[u8]> {
        Ok(&self[range])
    }

    fn pass(
        &mut self,
        range: Range<usize>,
        visit: &mut dyn FnMut(&[u8]) -> bool,
    ) -> io::Result<()> {
        visit(&self[range]);
        Ok(())
    }
}

/// An open log. It stays readable when it is removed.
#[derive(Clone)]
pub struct LogFile {
    /// Its name.
    pub name: String,
    /// The zxid in its name.
    pub zxid: Zxid,
    file: FileRef,
    length: usize,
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

    /// Opens the log that begins with `zxid` under any name, such as that of one set aside. It is
    /// for readers of many logs, and leaves out Java's padding.
    pub fn open_as(disk: &DiskRef, directory: &Path, name: &str, zxid: Zxid) -> io::Result<Self> {
        let file = disk.open(&directory.join(name), OpenMode::Read)?;
        let length = end_before_padding(&*file)? as usize;
        Ok(Self { name: name.to_owned(), zxid, file, length, begin: FILE_HEADER.len() })
    }

    pub(crate) fn new(file: FileRef, name: &str) -> io::Result<Self> {
        let length = end_of_data(&*file)? as usize;
        Ok(Self {
            name: name.to_owned(),
            zxid: names::log_zxid(name).expect("the name of a log"),
            file,
            length,
            begin: FILE_HEADER.len(),
        })
    }

    /// Starts at this offset, at which a record is known to begin.
    #[must_use]
    pub fn from(self, offset: Option<u64>) -> Self {
        Self { begin: offset.map_or(self.begin, |offset| offset as usize), ..self }
    }

    /// Ends at this offset.
    pub(crate) fn until(self, end: Option<u64>) -> Self {
        Self { length: end.map_or(self.length, |end| self.length.min(end as usize)), ..self }
    }

    /// The bytes to read.
    pub fn length(&self) -> u64 {
        self.length as u64
    }

    /// Returns its bytes.
    pub fn bytes(&self) -> LogWindow {
        LogWindow::new(self.file.clone(), self.length, self.begin)
    }

    /// Returns its bytes for one pass from its first record on. A thread reads a long log ahead,
    /// with up to 3 MiB.
    pub fn bytes_ahead(&self) -> LogAhead {
        LogAhead::new(self.file.clone(), self.bytes())
    }
}

/// See [`LogFile::bytes`].
pub struct LogWindow {
    file: FileRef,
    length: usize,
    begin: usize,
    /// The offset of the window.
    start: usize,
    window: Vec<u8>,
    /// The buffer for ranges outside the window.
    aside: Vec<u8>,
}

/// Fills a buffer from a file, with zeros where the file was truncated since it was opened.
fn fill(file: &FileRef, buffer: &mut Vec<u8>, range: Range<usize>) -> io::Result<()> {
    if buffer.capacity() > 2 * WINDOW_BYTES && range.len() <= WINDOW_BYTES {
        *buffer = Vec::new();
    }
    buffer.clear();
    buffer.resize(range.len(), 0);
    read_full(&**file, buffer, range.start as u64).map(drop)
}

impl LogWindow {
    /// Reads a whole log, whatever its name, without the hole at its end.
    pub fn of(file: FileRef) -> io::Result<Self> {
        let length = end_of_data(&*file)? as usize;
        Ok(Self::new(file, length, FILE_HEADER.len()))
    }

    fn new(file: FileRef, length: usize, begin: usize) -> Self {
        Self { file, length, begin, start: 0, window: Vec::new(), aside: Vec::new() }
    }

    fn buffered(&self) -> Range<usize> {
        self.start..self.start + self.window.len()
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
            let end = range.end.max((range.start + WINDOW_BYTES).min(self.length));
            // The window is empty if this fails.
            self.start = range.start;
            if let Err(error) = fill(&self.file, &mut self.window, range.start..end) {
                self.window.clear();
                return Err(error);
            }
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
            fill(&self.file, &mut self.aside, at..end)?;
            if !visit(&self.aside) {
                break;
            }
            at = end;
        }
        Ok(())
    }
}
