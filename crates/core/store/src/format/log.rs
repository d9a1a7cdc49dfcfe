//! Encodes and scans transaction log files, and classifies what follows the last valid record: a
//! clean end, a torn write or corruption.
//!
//! ```text
//! "ZKLG" 00000002 0000000000000000
//! { Adler-32 of the payload as i64, payload length as i32, payload, 'B' } *
//! zeros up to the length that was allocated in advance
//! ```
//! A payload is a TxnHeader (client id, cxid, zxid, time, type: 32 bytes), a body, and perhaps a
//! digest. These are pure functions of bytes. Whether corruption is harmless also depends on the
//! neighbouring files, which [`crate::recovery`] reads.

mod classify;
mod inspect;

pub use super::log_bytes::FILE_HEADER;
pub use inspect::{Inspection, inspect};

use super::log_bytes::{LogBytes, MAX_UNVERIFIED_BYTES, WINDOW_BYTES};
use classify::{classify_bad_record, classify_header};
use oxkeeper_proto::zxid::Zxid;
use std::io;

/// The bytes of a record without its payload.
pub const RECORD_OVERHEAD_BYTES: usize = 13;
/// The offset of the payload in a record, after checksum and length.
pub(crate) const PAYLOAD_OFFSET: usize = 12;
/// The length of the TxnHeader, the shortest payload.
pub const TXN_HEADER_BYTES: usize = 32;
/// The end marker of every record.
pub const END_OF_RECORD: u8 = b'B';
/// The type of a transaction that records a failed request.
pub const ERROR_TYPE: i32 = -1;
/// The most bytes that the writer appends without an fsync, and so the longest part of a log that
/// one power cut can corrupt. ZooKeeper fsyncs after at most 1,000 requests, which stay far below
/// this limit unless their data is very large.
pub const MAX_BATCH_BYTES: usize = 8 << 20;

/// The length of one write. A single record that exceeds [`MAX_BATCH_BYTES`] is also fsynced in
/// such pieces, so that a power cut can corrupt only the last one.
pub(crate) const PIECE_BYTES: usize = 1 << 20;

/// One record of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The zxid in its header.
    pub zxid: Zxid,
    /// The transaction type in its header.
    pub kind: i32,
    /// Header, body and digest.
    pub payload: &'a [u8],
    /// The Adler-32 of the payload.
    pub checksum: u32,
    /// Its offset in the file.
    pub offset: usize,
}

impl Record<'_> {
    /// Returns the offset of the next record.
    pub fn end(&self) -> usize {
        self.offset + RECORD_OVERHEAD_BYTES + self.payload.len()
    }
}

/// How a log ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEnd {
    /// With the last record, or with zeros after it.
    Clean,
    /// With a record whose checksum is right and whose last byte, the end marker, is zero, since
    /// the write lacked one byte. Java ignores such a record.
    EndMarkerMissing {
        /// The record's zxid.
        zxid: Zxid,
        /// The end of the record.
        end: usize,
    },
    /// With what an interrupted write leaves: the data stop within a record, or whole sectors of
    /// the record are missing.
    Torn {
        /// Whether valid records follow, as they do when a sector in the middle of a long write is
        /// missing.
        records_follow: bool,
    },
    /// With bytes that no interrupted write can explain. The text describes them.
    Corrupt(String),
}

/// The result of reading a log to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    /// Whether the header is there. Without it there are no records, as in an empty or never
    /// written file.
    pub has_header: bool,
    /// First zxid, if there is a record.
    pub first: Option<Zxid>,
    /// Zxid of the last valid record.
    pub last: Option<Zxid>,
    /// The end of the last valid record; 0 without a header.
    pub valid_end: usize,
    /// The end of the last byte that is not zero.
    pub data_end: usize,
    /// What follows the last valid record.
    pub end: LogEnd,
}

/// Returns whether `next` can directly follow `last` (`zxids-are-consecutive`).
pub fn follows(last: Zxid, next: Zxid) -> bool {
    next.0 == last.0.wrapping_add(1) || (next.epoch() > last.epoch() && next.counter() == 1)
}

/// Returns the zxid of a payload; `None` if it is shorter than a header.
pub fn zxid_of(payload: &[u8]) -> Option<Zxid> {
    (payload.len() >= TXN_HEADER_BYTES)
        .then(|| Zxid(i64::from_be_bytes(payload[12..20].try_into().expect("eight bytes"))))
}

/// Returns the time of a payload, in milliseconds since 1970; `None` if it is shorter than a
/// header.
pub fn time_of(payload: &[u8]) -> Option<i64> {
    (payload.len() >= TXN_HEADER_BYTES)
        .then(|| i64::from_be_bytes(payload[20..28].try_into().expect("eight bytes")))
}

/// Returns the transaction type of a payload; `None` if it is shorter than a header.
pub fn type_of(payload: &[u8]) -> Option<i32> {
    (payload.len() >= TXN_HEADER_BYTES)
        .then(|| i32::from_be_bytes(payload[28..32].try_into().expect("four bytes")))
}

/// Appends a record with this payload to a buffer.
pub fn write_record(out: &mut Vec<u8>, payload: &[u8]) {
    encode_record(out, payload);
}

/// As [`write_record`], and returns the record's checksum.
pub(crate) fn encode_record(out: &mut Vec<u8>, payload: &[u8]) -> u32 {
    out.reserve(payload.len() + RECORD_OVERHEAD_BYTES);
    let checksum = encode_record_head(out, payload);
    out.extend_from_slice(payload);
    out.push(END_OF_RECORD);
    checksum
}

/// Appends the checksum and the length that precede a payload. Returns the checksum.
#[inline(always)]
pub(crate) fn encode_record_head(out: &mut Vec<u8>, payload: &[u8]) -> u32 {
    let checksum = simd_adler32::adler32(&payload);
    let mut head = [0; PAYLOAD_OFFSET];
    head[..8].copy_from_slice(&u64::from(checksum).to_be_bytes());
    head[8..].copy_from_slice(&(payload.len() as u32).to_be_bytes());
    out.extend_from_slice(&head);
    checksum
}

/// The records of a log and how it ends. `bytes` may lack the zeros at the end of the file.
pub fn decode_log(bytes: &[u8]) -> (Vec<Record<'_>>, Scan) {
    let mut records = Vec::new();
    let scan = scan(bytes, |record| records.push(*record));
    (records, scan)
}

/// Reads a log to its end, and passes each valid record to `visit`.
pub fn scan<'a>(bytes: &'a [u8], mut visit: impl FnMut(&Record<'a>)) -> Scan {
    let mut source = bytes;
    let scanned = scan_bytes(&mut source, |record| {
        let payload = &bytes[record.offset + PAYLOAD_OFFSET..][..record.payload.len()];
        visit(&Record { payload, ..*record });
    });
    scanned.expect("memory can be read")
}

/// Works like [`scan`] for any source of bytes, such as a file. Holds one record at a time.
pub fn scan_bytes(
    bytes: &mut impl LogBytes,
    mut visit: impl FnMut(&Record<'_>),
) -> io::Result<Scan> {
    let scan = scan_while(bytes, |record| {
        visit(record);
        true
    })?;
    Ok(scan.expect("nothing has ended the scan"))
}

/// As [`scan_bytes`], until `visit` returns false. The result is `None` then.
pub fn scan_while(
    bytes: &mut impl LogBytes,
    mut visit: impl FnMut(&Record<'_>) -> bool,
) -> io::Result<Option<Scan>> {
    let data_end = data_end(bytes)?;
    let mut scan = Scan {
        has_header: false,
        first: None,
        last: None,
        valid_end: 0,
        data_end,
        end: LogEnd::Clean,
    };

    // The file is too short for a header, or lacks the four-byte magic number.
    if bytes.length() < FILE_HEADER.len() || data_end < 4 || bytes.get(0..4)? != &FILE_HEADER[..4] {
        scan.end = classify_header(bytes, data_end)?;
        return Ok(Some(scan));
    }
    scan.has_header = true;
    scan.valid_end = bytes.begin();

    loop {
        let offset = scan.valid_end;
        if offset >= data_end {
            return Ok(Some(scan));
        }

        let problem = match record_at(bytes, offset)? {
            Ok(record) => {
                scan.first.get_or_insert(record.zxid);
                scan.last = Some(record.zxid);
                scan.valid_end = record.end();
                if visit(&record) {
                    continue;
                }
                return Ok(None);
            }
            Err(problem) => problem,
        };

        scan.end = classify_bad_record(bytes, offset, data_end, problem)?;
        return Ok(Some(scan));
    }
}

/// Passes the valid records to `visit` until it returns false, without examining the log's end.
pub(crate) fn visit_records(
    bytes: &mut impl LogBytes,
    mut visit: impl FnMut(&Record<'_>) -> bool,
) -> io::Result<()> {
    let mut offset = bytes.begin();
    while let Ok(record) = record_at(bytes, offset)?
        && visit(&record)
    {
        offset = record.end();
    }
    Ok(())
}

/// Reads a record that an earlier [`scan`] has found valid; `None` if it no longer is. Its end
/// marker may be missing.
pub(crate) fn known_record_at(
    bytes: &mut impl LogBytes,
    offset: usize,
) -> io::Result<Option<Record<'_>>> {
    match record_at(bytes, offset)? {
        Ok(_) | Err(Problem::EndMarker { found: 0, .. }) => {}
        Err(_) => return Ok(None),
    }
    valid_record_at(bytes, offset).map(Some)
}

/// Reads a record that [`known_record_at`] has just returned, without checking it again.
pub(crate) fn valid_record_at(bytes: &mut impl LogBytes, offset: usize) -> io::Result<Record<'_>> {
    let (sum, length) = head_at(bytes, offset)?;
    let payload = offset + PAYLOAD_OFFSET..offset + PAYLOAD_OFFSET + length as usize;
    let payload = bytes.get(payload)?;
    Ok(Record {
        zxid: zxid_of(payload).expect("long enough"),
        kind: type_of(payload).expect("long enough"),
        payload,
        checksum: sum as u32,
        offset,
    })
}

/// Why no valid record begins at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Problem {
    /// The length is zero, or no payload can have it.
    Length,
    /// The bytes end before the record does.
    Short,
    /// The checksum is not that of the payload, which has this length.
    Checksum { length: usize },
    /// The payload is right, but the end marker is missing (zero) or wrong.
    EndMarker { length: usize, found: u8 },
}

/// Reads the checksum and the length that precede a payload.
fn head_at(bytes: &mut impl LogBytes, offset: usize) -> io::Result<(u64, i32)> {
    let head = bytes.get(offset..offset + PAYLOAD_OFFSET)?;
    let sum = u64::from_be_bytes(head[..8].try_into().expect("eight bytes"));
    Ok((sum, i32::from_be_bytes(head[8..].try_into().expect("four bytes"))))
}

/// Reads and verifies the record at `offset`. The outer error is a failed read, and the inner one
/// says why no valid record begins there.
fn record_at(bytes: &mut impl LogBytes, offset: usize) -> io::Result<Result<Record<'_>, Problem>> {
    let rest = bytes.length().saturating_sub(offset);
    if rest < RECORD_OVERHEAD_BYTES {
        return Ok(Err(Problem::Short));
    }

    let (sum, length) = head_at(bytes, offset)?;
    if length < TXN_HEADER_BYTES as i32 {
        return Ok(Err(Problem::Length));
    }
    let length = length as usize;
    if rest < length + RECORD_OVERHEAD_BYTES {
        return Ok(Err(Problem::Short));
    }

    let payload = offset + PAYLOAD_OFFSET..offset + PAYLOAD_OFFSET + length;
    // A long payload is verified before it is buffered, so that a corrupt length cannot cause a
    // large allocation.
    if length > MAX_UNVERIFIED_BYTES && sum != u64::from(bytes.sum(payload.clone())?) {
        return Ok(Err(Problem::Checksum { length }));
    }
    let (payload, marker) = bytes.get(payload.start..payload.end + 1)?.split_at(length);
    if sum != u64::from(simd_adler32::adler32(&payload)) {
        return Ok(Err(Problem::Checksum { length }));
    }

    Ok(match marker[0] {
        END_OF_RECORD => Ok(Record {
            zxid: zxid_of(payload).expect("long enough"),
            kind: type_of(payload).expect("long enough"),
            payload,
            checksum: sum as u32,
            offset,
        }),
        found => Err(Problem::EndMarker { length, found }),
    })
}

/// The end of the last byte that is not zero.
fn data_end(bytes: &mut impl LogBytes) -> io::Result<usize> {
    let mut end = bytes.length();
    while end > 0 {
        let start = end.saturating_sub(WINDOW_BYTES);
        let piece = bytes.get(start..end)?;
        if !is_zero(piece) {
            return Ok(start + length_without_trailing_zeros(piece));
        }
        end = start;
    }
    Ok(0)
}

fn length_without_trailing_zeros(bytes: &[u8]) -> usize {
    const BLOCK_BYTES: usize = 4096;

    // Whole blocks are skipped first, which is faster than a search byte by byte.
    let mut length = bytes.len();
    while length >= BLOCK_BYTES && is_zero(&bytes[length - BLOCK_BYTES..length]) {
        length -= BLOCK_BYTES;
    }
    bytes[..length].iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Returns whether all bytes are zero, without an early exit, so that it runs at memory speed.
fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().fold(0, |all, byte| all | byte) == 0
}

#[cfg(test)]
mod tests {
    use super::classify::SECTOR_BYTES;
    use super::*;

    fn payload(zxid: i64, data: &[u8]) -> Vec<u8> {
        let mut payload = vec![0; TXN_HEADER_BYTES];
        payload[12..20].copy_from_slice(&zxid.to_be_bytes());
        payload[28..32].copy_from_slice(&5i32.to_be_bytes());
        payload.extend_from_slice(data);
        payload
    }

    fn log(records: &[Vec<u8>], padding: usize) -> Vec<u8> {
        let mut bytes = FILE_HEADER.to_vec();
        for record in records {
            write_record(&mut bytes, record);
        }
        bytes.resize(bytes.len() + padding, 0);
        bytes
    }

    #[test]
    fn log_records_are_encoded_as_in_zookeeper() {
        // A createSession record of a Java server, from the reference.
        let hex = "010000126cb80000000000000000000000000001000001a2015bf1c5fffffff6000027100000000200000000\
                   51c6d660";
        let payload: Vec<u8> = (0..hex.len())
            .step_by(2)
            .map(|i| u8::from_str_radix(&hex[i..i + 2], 16).unwrap())
            .collect();
        let mut out = Vec::new();
        write_record(&mut out, &payload);
        assert_eq!(out[..12], [0, 0, 0, 0, 0xc3, 0xf2, 0x0a, 0x67, 0, 0, 0, 0x30]);
        assert_eq!(out.last(), Some(&b'B'));
        assert_eq!((zxid_of(&payload), type_of(&payload)), (Some(Zxid(1)), Some(-10)));
    }

    #[test]
    fn a_flipped_byte_is_corruption_even_if_the_payload_has_a_zero_sector() {
        let records = [payload(1, b"one"), payload(2, &[0; 4096]), payload(3, b"three")];
        let whole = log(&records, 1000);
        assert_eq!(decode_log(&whole).1.end, LogEnd::Clean);
        let second = FILE_HEADER.len() + records[0].len() + RECORD_OVERHEAD_BYTES;
        for at in (second + 4)..second + 100 {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            let (good, scan) = decode_log(&bytes);
            assert_eq!(good.len(), 1, "{at}");
            assert!(matches!(scan.end, LogEnd::Corrupt(_)), "{at}: {:?}", scan.end);
        }
    }

    /// The lost sector may have held only the last byte of a record and its end marker, so that a
    /// change of that one byte would explain it, too.
    #[test]
    fn a_missing_sector_is_a_torn_write_however_little_of_a_record_it_held() {
        for in_last in 1..12 {
            let length = 2 * SECTOR_BYTES - FILE_HEADER.len() + in_last - RECORD_OVERHEAD_BYTES;
            let records = [payload(1, &vec![7; length - TXN_HEADER_BYTES]), payload(2, &[9; 2000])];
            let whole = log(&records, 1000);
            assert_eq!(whole[2 * SECTOR_BYTES + in_last - 1], END_OF_RECORD);
            let mut bytes = whole.clone();
            bytes[2 * SECTOR_BYTES..3 * SECTOR_BYTES].fill(0);
            assert_eq!(
                decode_log(&bytes).1.end,
                LogEnd::Torn { records_follow: false },
                "{in_last}"
            );
            // The byte alone is corruption.
            let mut bytes = whole;
            bytes[2 * SECTOR_BYTES + in_last - 2] ^= 7;
            assert!(matches!(decode_log(&bytes).1.end, LogEnd::Corrupt(_)), "{in_last}");
        }
    }

    /// Of a write that is longer than a batch only the last piece can be torn, wherever its record
    /// begins.
    #[test]
    fn a_missing_sector_at_the_end_of_a_very_long_record_is_a_torn_write() {
        let data: Vec<u8> =
            (0..MAX_BATCH_BYTES + (1 << 20)).map(|i| (i * 31 % 251) as u8 | 1).collect();
        let whole = log(&[payload(1, b"one"), payload(2, &data)], 1000);
        let data_end = whole.len() - 1000;
        for (from_end, expected) in
            [(30_000, true), (PIECE_BYTES - 1024, true), (PIECE_BYTES + 1024, false)]
        {
            let mut bytes = whole.clone();
            let sector = (data_end - from_end) / SECTOR_BYTES;
            bytes[sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES].fill(0);
            let (good, scan) = decode_log(&bytes);
            assert_eq!(
                (good.len(), scan.end == LogEnd::Torn { records_follow: false }),
                (1, expected),
                "{from_end}: {:?}",
                scan.end
            );
        }
        let mut bytes = whole;
        bytes[data_end - 30_000] ^= 2;
        assert!(matches!(decode_log(&bytes).1.end, LogEnd::Corrupt(_)), "one byte");
    }

    #[test]
    fn a_missing_sector_is_a_torn_write_even_if_records_follow() {
        let records: Vec<_> = (1..=40).map(|zxid| payload(zxid, &[7; 100])).collect();
        let whole = log(&records, 1000);
        let sectors = whole.len() / SECTOR_BYTES;
        for sector in 1..sectors - 2 {
            let mut bytes = whole.clone();
            bytes[sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES].fill(0);
            let (good, scan) = decode_log(&bytes);
            assert_eq!(scan.end, LogEnd::Torn { records_follow: true }, "{sector}");
            assert!(scan.valid_end <= sector * SECTOR_BYTES && good.len() < 40);
        }
    }

    #[test]
    fn every_prefix_of_a_log_is_a_torn_or_a_shorter_log() {
        let records = [payload(1, b"one"), payload(2, b"two"), payload(3, b"three")];
        let whole = log(&records, 0);
        for cut in 0..whole.len() {
            let mut bytes = whole[..cut].to_vec();
            for padding in [0, 2000] {
                bytes.resize(cut + padding, 0);
                let (good, scan) = decode_log(&bytes);
                assert!(!matches!(scan.end, LogEnd::Corrupt(_)), "{cut} {padding} {:?}", scan.end);
                for (record, payload) in good.iter().zip(&records) {
                    assert_eq!(record.payload, payload);
                }
            }
        }
    }
}
