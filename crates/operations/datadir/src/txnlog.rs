//! Prints, repairs and truncates transaction logs as Java's TxnLogToolkit does, and verifies them
//! by stricter rules.

mod gaps;

pub use gaps::gaps_between;

use crate::corruption::inspect_live_log;
use crate::txn_text::line;
use crate::{Calendar, Failure};
use oxkeeper_kernel::files::with_suffix;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::LoggedTxn;
use oxkeeper_store::disk::{Disk as _, OpenMode, RealDisk};
use oxkeeper_store::format::log::{
    self as log_format, END_OF_RECORD, FILE_HEADER, LogEnd, RECORD_OVERHEAD_BYTES,
};
use oxkeeper_store::format::log_bytes::LogBytes as _;
use oxkeeper_store::recovery::follows;
use oxkeeper_store::txn_log::reader::LogWindow;
use std::borrow::Cow;
use std::io::{self, BufRead, BufWriter, Seek as _, SeekFrom, Write};
use std::path::Path;

/// Size to which Java pads a log with zeros (`zookeeper.preAllocSize`).
const PADDING_BYTES: u64 = 64 << 20;
/// Java extends the padding when no more than this many zeros are left.
const PADDING_RESERVE_BYTES: u64 = 4096;
/// A longer record is read into memory only after its end mark was found, because its length may be
/// corrupt.
const LONG_RECORD_BYTES: usize = 4 << 20;
/// A record starts with its checksum and the length of its payload.
const RECORD_HEADER_BYTES: usize = 12;

/// Options for the repair of records with a wrong checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// Whether to repair all records without asking.
    pub yes: bool,
    /// Whether to print all records, not only repaired ones.
    pub verbose: bool,
}

/// A record of the file, valid or not.
struct RawRecord<'a> {
    sum: u64,
    payload: &'a [u8],
    /// The end mark; `None` if the file ends before it.
    mark: Option<u8>,
}

impl RawRecord<'_> {
    fn actual_sum(&self) -> u64 {
        u64::from(simd_adler32::adler32(&self.payload))
    }
}

/// An open log, of which one record at a time is in memory.
struct LogFile<'p> {
    path: &'p Path,
    /// Content without the zeros at the end.
    bytes: LogWindow,
    /// Length of the file, including these zeros.
    size: u64,
    /// The first bytes, with zeros for those that are missing.
    header: [u8; FILE_HEADER.len()],
    /// Offset of the next record.
    offset: usize,
}

impl<'p> LogFile<'p> {
    fn open(path: &'p Path) -> Result<Self, Failure> {
        // Java has one message for missing and for unreadable files.
        let refused = |_| {
            Failure::unexpected(format!("File doesn't exist or not readable: {}", path.display()))
        };
        if path.is_dir() {
            return Err(Failure::unexpected(format!(
                "{} is a directory; specify a log file",
                path.display()
            )));
        }

        let file = RealDisk.open(path, OpenMode::Read).map_err(refused)?;
        let open = || -> io::Result<Self> {
            let size = file.size()?;
            let mut bytes = LogWindow::of(file.clone())?;
            let mut header = [0; FILE_HEADER.len()];
            let header_length = bytes.length().min(header.len());
            header[..header_length].copy_from_slice(bytes.get(0..header_length)?);
            Ok(Self { path, bytes, size, header, offset: header.len() })
        };
        open().map_err(|error| Failure::of_file(path, &error))
    }

    fn name(&self) -> Cow<'_, str> {
        self.path.file_name().unwrap_or_default().to_string_lossy()
    }

    /// Checks the header, and prints its line.
    fn print_header(&self, out: &mut dyn Write) -> Result<(), Failure> {
        let Self { path, size, header, .. } = self;
        if *size < FILE_HEADER.len() as u64 {
            return Err(Failure::unexpected(format!(
                "{} is truncated: {size} bytes are too few for a log header",
                path.display()
            )));
        }
        if !self.is_log() {
            return Err(Failure::usage(format!("Invalid magic number for {}", self.name())));
        }

        let version = i32::from_be_bytes(header[4..8].try_into().expect("four bytes"));
        let database = i64::from_be_bytes(header[8..].try_into().expect("eight bytes"));
        writeln!(
            out,
            "ZooKeeper Transactional Log File with dbid {database} txnlog format version {version}"
        )?;
        Ok(())
    }

    fn is_log(&self) -> bool {
        self.header.starts_with(&FILE_HEADER[..4])
    }

    /// Returns the next of the records that Java finds: up to the first that is empty or
    /// incomplete.
    fn next_record(&mut self) -> Result<Option<RawRecord<'_>>, Failure> {
        let Self { path, bytes, size, offset, .. } = self;
        let read_error = |error: io::Error| Failure::of_file(path, &error);

        let start = *offset + RECORD_HEADER_BYTES;
        if start > bytes.length() {
            return Ok(None);
        }
        let head = bytes.get(*offset..start).map_err(read_error)?;
        let sum = u64::from_be_bytes(head[..8].try_into().expect("eight bytes"));
        let length = i32::from_be_bytes(head[8..].try_into().expect("four bytes"));
        if length == 0 {
            return Ok(None);
        }
        let Ok(length) = usize::try_from(length) else {
            return Err(Failure::unexpected(format!(
                "Corrupt log: the record at offset {offset} has length {length}. Run `oxkeeper \
                 txnlog --verify` for details."
            )));
        };

        let end = start + length;
        let has_room_for_mark = (end as u64) < *size;
        if end > bytes.length() {
            // The record reaches into the zeros at the end. Java reads them, and finds no end mark.
            return if has_room_for_mark { Err(partial()) } else { Ok(None) };
        }

        let with_mark = (end + 1).min(bytes.length());
        // A corrupt length could ask for as much memory as the log is long.
        if length > LONG_RECORD_BYTES
            && (with_mark == end || bytes.byte(end).map_err(read_error)? != END_OF_RECORD)
        {
            return Err(partial());
        }

        *offset = end + 1;
        let (payload, mark) = bytes.get(start..with_mark).map_err(read_error)?.split_at(length);
        // `bytes` leaves out the zeros at the end of the file, so a mark that lies there is 0.
        let mark = mark.first().copied().or(has_room_for_mark.then_some(0));
        Ok(Some(RawRecord { sum, payload, mark }))
    }
}

/// Returns Java's error for a record without an end mark.
fn partial() -> Failure {
    Failure::unexpected("Last transaction was partial.")
}

fn text(payload: &[u8], calendar: &dyn Calendar) -> Result<String, Failure> {
    line(payload, calendar)
        .map_err(|error| Failure::unexpected(format!("Cannot decode a record: {error}")))
}

/// Prints all records, as `zkTxnLogToolkit.sh <file>` does. A record with a wrong checksum is
/// marked, and printed twice.
///
/// # Errors
/// The file cannot be read, is not a log (exit code 2), or has a record without end mark.
pub fn dump(path: &Path, calendar: &dyn Calendar, out: &mut dyn Write) -> Result<(), Failure> {
    let mut count = 0;
    let mut log = LogFile::open(path)?;
    log.print_header(out)?;

    while let Some(raw) = log.next_record()? {
        let line = text(raw.payload, calendar)?;
        if raw.sum != raw.actual_sum() {
            write!(out, "CRC ERROR - {line}")?;
        }
        out.write_all(line.as_bytes())?;
        if raw.mark != Some(END_OF_RECORD) {
            return Err(partial());
        }
        count += 1;
    }
    writeln!(out, "EOF reached after {count} txns.")?;
    Ok(())
}

/// Writes a copy `<file>.fixed` in which wrong checksums are corrected, if the user agrees.
///
/// # Errors
/// As for [`dump`], and if the copy exists already.
pub fn recover(
    path: &Path,
    recovery: Recovery,
    calendar: &dyn Calendar,
    input: &mut dyn BufRead,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut log = LogFile::open(path)?;
    let target = with_suffix(path, ".fixed");
    let mut file = match oxkeeper_kernel::create::new_file(&target) {
        Ok(file) => file,
        Err(_) => {
            return Err(Failure::unexpected(format!(
                "Recovery file {} already exists or not writable",
                target.display()
            )));
        }
    };

    let mut tokens = Tokens { input, line: Vec::new() };
    let mut fixed = 0;
    let result = (|| -> Result<(), Failure> {
        log.print_header(out)?;
        let write_error = |error: std::io::Error| Failure::of_file(&target, &error);
        file.write_all(&log.header).map_err(write_error)?;

        let mut padded = FILE_HEADER.len() as u64;
        let mut position = padded;
        let mut count = 0;
        let mut record = Vec::new();

        while let Some(raw) = log.next_record()? {
            let mut sum = raw.sum;
            if sum != raw.actual_sum() {
                let line = text(raw.payload, calendar)?;
                if recovery.yes {
                    write!(out, "CRC FIXED - {line}")?;
                } else {
                    write!(out, "CRC ERROR - {line}")?;
                }
                if recovery.yes || confirm_fix(&mut tokens, out)? {
                    sum = raw.actual_sum();
                    fixed += 1;
                }
            }

            if recovery.verbose {
                out.write_all(text(raw.payload, calendar)?.as_bytes())?;
            }
            if raw.mark != Some(END_OF_RECORD) {
                return Err(partial());
            }

            // Pad the copy with zeros as Java does.
            if position + PADDING_RESERVE_BYTES >= padded {
                padded = if position > padded {
                    (position + PADDING_BYTES) / PADDING_BYTES * PADDING_BYTES
                } else {
                    padded + PADDING_BYTES
                };
                file.set_len(padded).map_err(write_error)?;
                file.seek(SeekFrom::Start(position)).map_err(write_error)?;
            }

            record.clear();
            record.extend_from_slice(&sum.to_be_bytes());
            record.extend_from_slice(&(raw.payload.len() as u32).to_be_bytes());
            record.extend_from_slice(raw.payload);
            record.push(END_OF_RECORD);
            file.write_all(&record).map_err(write_error)?;
            position += record.len() as u64;
            count += 1;
        }

        file.sync_all().map_err(write_error)?;
        writeln!(out, "EOF reached after {count} txns.")?;
        Ok(())
    })();

    // As in Java, an incomplete copy stays.
    result?;
    writeln!(
        out,
        "Recovery file {} has been written with {fixed} fixed CRC error(s)",
        target.display()
    )?;
    Ok(())
}

/// Splits the user's answers at whitespace.
struct Tokens<'a> {
    input: &'a mut dyn BufRead,
    line: Vec<String>,
}

impl Tokens<'_> {
    fn next(&mut self) -> Option<String> {
        while self.line.is_empty() {
            let mut line = String::new();
            if self.input.read_line(&mut line).ok()? == 0 {
                return None;
            }
            self.line = line.split_whitespace().rev().map(str::to_owned).collect();
        }
        self.line.pop()
    }
}

fn confirm_fix(tokens: &mut Tokens<'_>, out: &mut dyn Write) -> Result<bool, Failure> {
    loop {
        write!(out, "Would you like to fix it (Yes/No/Abort) ? ")?;
        out.flush()?;
        let Some(token) = tokens.next() else {
            return Err(Failure::unexpected(
                "No answer: standard input is closed; use -y to repair without asking",
            ));
        };
        match token.chars().next().map(|letter| letter.to_ascii_uppercase()) {
            Some('Y') => return Ok(true),
            Some('N') => return Ok(false),
            Some('A') => {
                return Err(Failure { exit_code: 0, message: "Recovery aborted.".to_owned() });
            }
            _ => {}
        }
    }
}

/// How the search for the zxid at which to truncate has ended.
enum ChopEnd {
    /// The log contains the zxid.
    Found,
    /// The log does not contain the zxid, or the file is not a log.
    Missing,
    /// A record is corrupt.
    Corrupt(String),
}

/// Writes a copy `<file>.chopped<zxid>` that ends with this transaction. Returns false if the log
/// does not contain it; as in Java, the copy is written all the same.
///
/// # Errors
/// The file cannot be read.
pub fn chop(
    path: &Path,
    zxid: Zxid,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<bool, Failure> {
    let mut log = LogFile::open(path)?;
    let target = with_suffix(path, &format!(".chopped{}", zxid.0));

    // The copy, or the first error that it has met.
    let mut copy = oxkeeper_kernel::create::file(&target).map(BufWriter::new);
    let mut write = |bytes: &[u8]| {
        if let Ok(Err(error)) = copy.as_mut().map(|file| file.write_all(bytes)) {
            copy = Err(error);
        }
    };

    let end = copy_through(&mut log, zxid, &mut write, out, err)?;
    let written = copy.and_then(|file| file.into_inner()?.sync_all());
    if let Err(error) = written {
        writeln!(
            out,
            "Got exception: {} ({})",
            target.display(),
            oxkeeper_java_text::os_error_text(&error)
        )?;
        return Ok(false);
    }

    match end {
        ChopEnd::Found => return Ok(true),
        ChopEnd::Missing => writeln!(out, "Got exception: Failed to chop {}", log.name())?,
        ChopEnd::Corrupt(reason) => writeln!(out, "Got exception: {reason}")?,
    }
    Ok(false)
}

/// Copies the records of a log up to this transaction, and prints what Java prints.
fn copy_through(
    log: &mut LogFile<'_>,
    zxid: Zxid,
    chopped: &mut dyn FnMut(&[u8]),
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<ChopEnd, Failure> {
    if !log.is_log() {
        writeln!(err, "Invalid magic number in txn log file")?;
        return Ok(ChopEnd::Missing);
    }

    log.print_header(out)?;
    chopped(&log.header);
    let mut record = Vec::new();
    let mut previous: Option<Zxid> = None;
    let mut count = 0;
    let mut found = false;

    loop {
        let raw = match log.next_record() {
            Ok(Some(raw)) => raw,
            Ok(None) => break,
            Err(failure) => return Ok(ChopEnd::Corrupt(failure.message)),
        };

        if raw.sum != raw.actual_sum() {
            return Ok(ChopEnd::Corrupt(format!(
                "CRC doesn't match {} vs {}",
                raw.sum as i64,
                raw.actual_sum()
            )));
        }
        let at = match LoggedTxn::read(raw.payload) {
            Ok(logged) => Zxid(logged.header.zxid),
            Err(error) => return Ok(ChopEnd::Corrupt(error.to_string())),
        };
        if raw.mark != Some(END_OF_RECORD) {
            writeln!(out, "Last transaction was partial.")?;
            return Ok(ChopEnd::Corrupt("Last transaction was partial.".to_owned()));
        }

        found |= at == zxid;
        if let Some(last) = previous.filter(|last| at.0 != last.0 + 1) {
            if at.epoch() == last.epoch() {
                writeln!(out, "There is intra-epoch gap between {last:x} and {at:x}")?;
            } else if at.counter() != 1 {
                writeln!(out, "There is inter-epoch gap between {last:x} and {at:x}")?;
            }
        }
        previous = Some(at);

        if at > zxid {
            if count == 0 || !found {
                writeln!(out, "This log does not contain zxid {zxid:x}")?;
                return Ok(ChopEnd::Missing);
            }
            writeln!(out, "Chopping at {zxid:x} new log has {count} records")?;
            return Ok(ChopEnd::Found);
        }

        record.clear();
        log_format::write_record(&mut record, raw.payload);
        chopped(&record);
        count += 1;
    }

    writeln!(out, "EOF reached after {count} txns.")?;
    Ok(ChopEnd::Missing)
}

/// Parses a number as Java's `Long.decode` does: decimal, hexadecimal after `0x` or `#`, octal
/// after `0`.
pub fn decode_long(text: &str) -> Option<i64> {
    oxkeeper_java_text::number::decode(text).ok()
}

/// The result of [`verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// Number of complete records.
    pub records: usize,
    /// First and last zxid.
    pub zxids: Option<(Zxid, Zxid)>,
    /// The first problem; `None` for a healthy log.
    pub problem: Option<String>,
    /// Something unusual that does no harm.
    pub note: Option<String>,
}

/// Checks a log: checksums, end marks, zxids without gaps, and the content of each record.
///
/// # Errors
/// The file cannot be read.
pub fn verify(path: &Path) -> Result<Verdict, Failure> {
    let LogFile { mut bytes, .. } = LogFile::open(path)?;
    let mut verdict = Verdict { records: 0, zxids: None, problem: None, note: None };

    let scanned = log_format::scan_bytes(&mut bytes, |record| {
        let problem = match verdict.zxids {
            Some((_, last)) if record.zxid <= last && record.kind != log_format::ERROR_TYPE => {
                Some(format!("zxid {} comes after {last} at offset {}", record.zxid, record.offset))
            }
            Some((_, last)) if record.zxid > last && !follows(last, record.zxid) => Some(format!(
                "missing transactions: zxid {} comes after {last} at offset {}",
                record.zxid, record.offset
            )),
            _ => LoggedTxn::read(record.payload).err().map(|error| {
                format!("the record at offset {} cannot be read: {error}", record.offset)
            }),
        };

        verdict.problem = verdict.problem.take().or(problem);
        verdict.records += 1;
        let first = verdict.zxids.map_or(record.zxid, |(first, _)| first);
        verdict.zxids = Some((first, record.zxid));
    });
    let scan = scanned.map_err(|error| Failure::of_file(path, &error))?;

    match scan.end {
        LogEnd::Clean if !scan.has_header => {
            verdict.note = Some("the log is empty: no record was ever written".to_owned())
        }
        LogEnd::Clean => {}
        LogEnd::Torn { .. } => {
            let lost = scan.data_end.saturating_sub(scan.valid_end);
            verdict.note = Some(format!(
                "the log ends with an interrupted write at offset {}; {lost} bytes are ignored",
                scan.valid_end
            ));
        }
        LogEnd::EndMarkerMissing { zxid, end } => {
            let at = end - 1;
            verdict.note = Some(format!(
                "the last record, zxid {zxid}, has no end-of-record marker at offset {at}"
            ));
        }
        LogEnd::Corrupt(reason) => verdict.problem = verdict.problem.or(Some(reason)),
    }

    debug_assert!(
        scan.valid_end == 0
            || scan.valid_end >= FILE_HEADER.len() + verdict.records * RECORD_OVERHEAD_BYTES
    );
    Ok(verdict)
}

/// Does the same as [`verify`], but also rejects an interrupted write that valid records follow.
/// A server would start without those records.
///
/// # Errors
/// The file cannot be read.
pub fn verify_strictly(path: &Path) -> Result<Verdict, Failure> {
    let mut verdict = verify(path)?;
    if verdict.problem.is_some() || verdict.note.is_none() {
        return Ok(verdict);
    }

    let found = inspect_live_log(path, None).map_err(|error| Failure::of_file(path, &error))?;
    if let (Some(reason), Some(last), Some(_)) = (found.corruption(), found.last, found.resumed) {
        verdict.problem = Some(format!("{reason}; valid records follow, up to zxid {last}"));
        verdict.note = None;
    }
    Ok(verdict)
}
