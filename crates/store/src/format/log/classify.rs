//! Tells a torn write from corruption where the valid records of a log end.

use super::{
    END_OF_RECORD, FILE_HEADER, LogBytes, LogEnd, MAX_BATCH_BYTES, PAYLOAD_OFFSET, PIECE_BYTES,
    Problem, RECORD_OVERHEAD_BYTES, TXN_HEADER_BYTES, head_at, is_zero, zxid_of,
};
use std::io;

/// The unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;
/// The most bytes that are hashed in search of a valid record behind a corrupt one. Hostile data
/// can look like the beginning of a record at every byte.
const SEARCH_BUDGET_BYTES: usize = 256 << 20;

/// A log without a whole header: was it never written, or is it corrupt?
pub(super) fn classify_header(bytes: &mut impl LogBytes, data_end: usize) -> io::Result<LogEnd> {
    if data_end == 0 {
        return Ok(LogEnd::Clean);
    }
    if data_end < FILE_HEADER.len() && FILE_HEADER.starts_with(bytes.get(0..data_end)?) {
        return Ok(LogEnd::Torn { records_follow: false });
    }
    if data_end <= MAX_BATCH_BYTES
        && bytes.length() >= SECTOR_BYTES
        && is_zero(bytes.get(0..SECTOR_BYTES)?)
    {
        return Ok(LogEnd::Torn {
            records_follow: find_record(bytes, 0, data_end)? != Found::None,
        });
    }
    Ok(LogEnd::Corrupt("bad magic number, expected ZKLG".to_owned()))
}

/// Classifies an offset where no valid record begins although data follow.
///
/// An interrupted write leaves new bytes up to some point and zeros behind it, or lacks whole
/// sectors, which then hold the zeros that were there before: a disk writes sectors atomically, but
/// those of one long write in any order. Nothing else looks like that, so corruption of an
/// acknowledged record is recognised.
pub(super) fn classify_bad_record(
    bytes: &mut impl LogBytes,
    offset: usize,
    data_end: usize,
    problem: Problem,
) -> io::Result<LogEnd> {
    let extent = match problem {
        Problem::Length => offset + PAYLOAD_OFFSET,
        Problem::Short => bytes.length().max(offset + PAYLOAD_OFFSET),
        Problem::Sum(length) | Problem::Mark(length, _) => offset + RECORD_OVERHEAD_BYTES + length,
    };
    let follows = find_record(bytes, offset + 1, data_end)?;
    if follows == Found::Unclear {
        let reason = format!("corrupt record at offset {offset}; valid records may follow");
        return Ok(LogEnd::Corrupt(reason));
    }
    let records_follow = follows != Found::None;
    let whole_to = if let Found::At(next) = follows { next } else { data_end };
    if is_valid_except_length(bytes, offset, whole_to)? {
        return Ok(LogEnd::Corrupt(format!("invalid record length at offset {offset}")));
    }
    if !records_follow {
        if let (Problem::Mark(length, 0), true) = (problem, data_end < extent) {
            debug_assert!(length >= TXN_HEADER_BYTES);
            let header =
                bytes.get(offset + PAYLOAD_OFFSET..offset + PAYLOAD_OFFSET + TXN_HEADER_BYTES)?;
            return Ok(LogEnd::EndMarkerMissing {
                zxid: zxid_of(header).expect("long enough"),
                end: extent,
            });
        }
        // The data or the file end within the record.
        if data_end < extent || problem == Problem::Short {
            return Ok(LogEnd::Torn { records_follow });
        }
    }
    let explained_by_one_byte = match problem {
        // A missing end mark would be a second corrupt byte.
        Problem::Sum(length) => {
            bytes.byte(offset + PAYLOAD_OFFSET + length)? == END_OF_RECORD
                && one_byte_explains(bytes, offset, length)?
        }
        _ => false,
    };
    let in_flight = match data_end - offset {
        ..=MAX_BATCH_BYTES => Some(offset),
        // A record longer than a batch: all but its last piece was fsynced before.
        _ if whole_to + PIECE_BYTES > data_end => {
            Some((data_end - PIECE_BYTES).next_multiple_of(SECTOR_BYTES))
        }
        _ => None,
    };
    if let (Some(in_flight), false) = (in_flight, explained_by_one_byte)
        && lacks_a_sector(bytes, in_flight, extent)?
    {
        return Ok(LogEnd::Torn { records_follow });
    }
    let what = match problem {
        Problem::Length => "invalid record length",
        Problem::Short => "invalid record length",
        Problem::Sum(_) => "record checksum mismatch",
        Problem::Mark(..) => "invalid end-of-record marker",
    };
    let suffix = if records_follow { "; valid records follow" } else { "" };
    Ok(LogEnd::Corrupt(format!("{what} at offset {offset}{suffix}")))
}

/// Returns whether one of the sectors with the bytes of `offset..extent` holds zeros in place of
/// data.
fn lacks_a_sector(bytes: &mut impl LogBytes, offset: usize, extent: usize) -> io::Result<bool> {
    let (length, extent) = (bytes.length(), extent.min(bytes.length()));
    for sector in offset / SECTOR_BYTES..extent.div_ceil(SECTOR_BYTES) {
        let start = (sector * SECTOR_BYTES).max(offset);
        let end = ((sector + 1) * SECTOR_BYTES).min(length);
        // The first four bytes of a record are always zero, and prove nothing.
        if start < end && end >= offset + 6 && is_zero(bytes.get(start..end)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether a change of one byte (in checksum, length or payload) would make a record valid.
/// Then that byte is corrupt, and the record is not one with many zeros that has lost a sector.
fn one_byte_explains(bytes: &mut impl LogBytes, offset: usize, length: usize) -> io::Result<bool> {
    const MODULUS: i64 = 65521;
    let (stored, _) = head_at(bytes, offset)?;
    let payload = offset + PAYLOAD_OFFSET..offset + PAYLOAD_OFFSET + length;
    let actual = u64::from(bytes.sum(payload.clone())?);
    if (stored ^ actual).to_be_bytes().iter().filter(|byte| **byte != 0).count() == 1 {
        return Ok(true);
    }
    if stored > u64::from(u32::MAX) {
        return Ok(false);
    }
    // Adler-32 consists of two sums: of the bytes, and of the bytes each times its distance from
    // the end.
    let difference = |shift: u32| {
        ((stored >> shift & 0xffff) as i64 - (actual >> shift & 0xffff) as i64).rem_euclid(MODULUS)
    };
    let (a, b) = (difference(0), difference(16));
    let mut distance = length as i64;
    let mut explains = false;
    bytes.pass(payload, &mut |piece| {
        explains = piece.iter().any(|byte| {
            let weight = distance % MODULUS;
            distance -= 1;
            let new = (i64::from(*byte) + a).rem_euclid(MODULUS);
            new <= 255 && a != 0 && (a * weight).rem_euclid(MODULUS) == b
        });
        !explains
    })?;
    Ok(explains)
}

/// Returns whether `offset..end` is one valid record except for its length field.
fn is_valid_except_length(
    bytes: &mut impl LogBytes,
    offset: usize,
    end: usize,
) -> io::Result<bool> {
    if end < offset + RECORD_OVERHEAD_BYTES + TXN_HEADER_BYTES
        || bytes.byte(end - 1)? != END_OF_RECORD
    {
        return Ok(false);
    }
    let (sum, _) = head_at(bytes, offset)?;
    Ok(sum == u64::from(bytes.sum(offset + PAYLOAD_OFFSET..end - 1)?))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    None,
    At(usize),
    Unclear,
}

/// Searches for a valid record in `from..data_end`.
pub(super) fn find_record(
    bytes: &mut impl LogBytes,
    from: usize,
    data_end: usize,
) -> io::Result<Found> {
    let mut budget = SEARCH_BUDGET_BYTES;
    let mut offset = from;
    while offset + RECORD_OVERHEAD_BYTES + TXN_HEADER_BYTES <= data_end {
        let head = bytes.get(offset..offset + PAYLOAD_OFFSET)?;
        // A record begins with the four zero bytes of its checksum's upper half.
        if let Some(other) = head[..4].iter().rposition(|byte| *byte != 0) {
            offset += other + 1;
            continue;
        }
        let (sum, length) = head_at(bytes, offset)?;
        let fits = length >= TXN_HEADER_BYTES as i32
            && length as usize <= data_end - offset - RECORD_OVERHEAD_BYTES;
        let payload = offset + PAYLOAD_OFFSET..offset + PAYLOAD_OFFSET + length.max(0) as usize;
        if fits && bytes.byte(payload.end)? == END_OF_RECORD {
            match budget.checked_sub(length as usize) {
                Some(left) => budget = left,
                None => return Ok(Found::Unclear),
            }
            if sum == u64::from(bytes.sum(payload)?) {
                return Ok(Found::At(offset));
            }
        }
        offset += 1;
    }
    Ok(Found::None)
}
