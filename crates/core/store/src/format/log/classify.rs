//! Tells a torn write from corruption where the valid records of a log end.

use super::{
    END_OF_RECORD, FILE_HEADER, LogBytes, LogEnd, MAX_BATCH_BYTES, PAYLOAD_OFFSET, PIECE_BYTES,
    Problem, RECORD_OVERHEAD_BYTES, TXN_HEADER_BYTES, head_at, is_zero, zxid_of,
};
use std::io;

/// The unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;
/// The most bytes that are hashed in search of a valid record after a corrupt one. The limit is
/// needed because znode data can look like the beginning of a record at every offset, and each such
/// candidate must be hashed.
const SEARCH_BUDGET_BYTES: usize = 256 << 20;

/// Classifies a log without a valid header as never written, torn or corrupt.
pub(super) fn classify_header(bytes: &mut impl LogBytes, data_end: usize) -> io::Result<LogEnd> {
    if data_end == 0 {
        return Ok(LogEnd::Clean);
    }
    if data_end < FILE_HEADER.len() && FILE_HEADER.starts_with(bytes.get(0..data_end)?) {
        return Ok(LogEnd::Torn { records_follow: false });
    }

    // A power cut during the first batch can lose the first sector, which has the header.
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
/// An interrupted write has one of two shapes. Either the new bytes stop at some point and zeros
/// follow, or whole sectors still hold their earlier zeros. The second shape arises because a disk
/// writes each sector atomically, but the sectors of one long write in any order. Anything else is
/// classified as corruption, since it may affect an acknowledged record.
pub(super) fn classify_bad_record(
    bytes: &mut impl LogBytes,
    offset: usize,
    data_end: usize,
    problem: Problem,
) -> io::Result<LogEnd> {
    // The offset at which the bad record ends, as far as its length field can be trusted.
    let extent = match problem {
        Problem::Length => offset + PAYLOAD_OFFSET,
        Problem::Short => bytes.length().max(offset + PAYLOAD_OFFSET),
        Problem::Checksum { length } | Problem::EndMarker { length, .. } => {
            offset + RECORD_OVERHEAD_BYTES + length
        }
    };

    let next = find_record(bytes, offset + 1, data_end)?;
    if next == Found::Unclear {
        let reason = format!("corrupt record at offset {offset}; valid records may follow");
        return Ok(LogEnd::Corrupt(reason));
    }
    let records_follow = next != Found::None;

    // A corrupt length can make a complete record look as if it were truncated.
    let next_start = if let Found::At(start) = next { start } else { data_end };
    if is_valid_except_length(bytes, offset, next_start)? {
        return Ok(LogEnd::Corrupt(format!("invalid record length at offset {offset}")));
    }

    if !records_follow {
        if let Problem::EndMarker { length, found: 0 } = problem
            && data_end < extent
        {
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

    // A record whose data contain many zeros can look as if it had lost a sector. If one changed
    // byte explains the bad checksum, the record counts as corrupt instead.
    let is_explained_by_one_byte = match problem {
        // The end marker must be intact, because a wrong one would be a second corrupt byte.
        Problem::Checksum { length } => {
            bytes.byte(offset + PAYLOAD_OFFSET + length)? == END_OF_RECORD
                && one_byte_explains(bytes, offset, length)?
        }
        _ => false,
    };
    if !is_explained_by_one_byte
        && let Some(unsynced_from) = possibly_unsynced_from(offset, next_start, data_end)
        && lacks_a_sector(bytes, unsynced_from, extent)?
    {
        return Ok(LogEnd::Torn { records_follow });
    }

    let what = match problem {
        Problem::Length | Problem::Short => "invalid record length",
        Problem::Checksum { .. } => "record checksum mismatch",
        Problem::EndMarker { .. } => "invalid end-of-record marker",
    };
    let suffix = if records_follow { "; valid records follow" } else { "" };
    Ok(LogEnd::Corrupt(format!("{what} at offset {offset}{suffix}")))
}

/// Returns the offset from which the record at `offset..next_start` may have been unsynced, so that
/// a power cut could have torn it. `None` if so much data follows that the whole record must have
/// been fsynced.
fn possibly_unsynced_from(offset: usize, next_start: usize, data_end: usize) -> Option<usize> {
    if data_end - offset <= MAX_BATCH_BYTES {
        return Some(offset);
    }
    // The writer fsyncs a record that is longer than a batch after each piece. So if the record
    // reaches into the last piece of the data, only that piece can be torn.
    (next_start + PIECE_BYTES > data_end)
        .then(|| (data_end - PIECE_BYTES).next_multiple_of(SECTOR_BYTES))
}

/// Returns whether one of the sectors with the bytes of `offset..extent` holds zeros in place of
/// data.
fn lacks_a_sector(bytes: &mut impl LogBytes, offset: usize, extent: usize) -> io::Result<bool> {
    let length = bytes.length();
    let extent = extent.min(length);
    for sector in offset / SECTOR_BYTES..extent.div_ceil(SECTOR_BYTES) {
        let start = (sector * SECTOR_BYTES).max(offset);
        let end = ((sector + 1) * SECTOR_BYTES).min(length);
        // The first four bytes of a record are always zero, as the upper half of its checksum
        // field. So a sector counts only if it has at least two further bytes of the record.
        if start < end && end >= offset + 6 && is_zero(bytes.get(start..end)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether a change of one byte (in checksum, length or payload) would make a record valid.
/// Then that byte is corrupt, and the record is not one with many zeros that has lost a sector.
fn one_byte_explains(bytes: &mut impl LogBytes, offset: usize, length: usize) -> io::Result<bool> {
    /// Adler-32 reduces both of its sums by this prime.
    const MODULUS: i64 = 65521;

    let (stored, _) = head_at(bytes, offset)?;
    let payload = offset + PAYLOAD_OFFSET..offset + PAYLOAD_OFFSET + length;
    let actual = u64::from(bytes.sum(payload.clone())?);

    // One byte of the stored checksum may be the corrupt one.
    if (stored ^ actual).to_be_bytes().iter().filter(|byte| **byte != 0).count() == 1 {
        return Ok(true);
    }
    if stored > u64::from(u32::MAX) {
        return Ok(false);
    }

    // Adler-32 consists of two sums: of the bytes, and of the bytes each times its distance from
    // the end. Changing one byte changes the first sum by `byte_change`, and the second by
    // `byte_change` times that distance. The loop searches for a byte for which both hold, and
    // whose original value fits into a byte.
    let difference = |shift: u32| {
        ((stored >> shift & 0xffff) as i64 - (actual >> shift & 0xffff) as i64).rem_euclid(MODULUS)
    };
    let byte_change = difference(0);
    let weighted_change = difference(16);

    let mut distance = length as i64;
    let mut explains = false;
    bytes.pass(payload, &mut |piece| {
        explains = piece.iter().any(|byte| {
            let weight = distance % MODULUS;
            distance -= 1;
            let original = (i64::from(*byte) + byte_change).rem_euclid(MODULUS);
            original <= i64::from(u8::MAX)
                && byte_change != 0
                && (byte_change * weight).rem_euclid(MODULUS) == weighted_change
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

/// The result of [`find_record`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    /// No valid record begins in the range.
    None,
    /// A valid record begins at this offset.
    At(usize),
    /// The search has used up [`SEARCH_BUDGET_BYTES`].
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
