//! Recognises a log that a power cut alone has made look corrupt, so that a server refuses it.
//!
//! A record may begin in the last bytes of a sector, so that only a part of its checksum lies
//! there. If the cut loses that sector and keeps the next ones, and all lost bytes but one were
//! zero anyway, the log looks as if that byte of an acknowledged record had been corrupted.
//! ZooKeeper refuses such a log, too.

use crate::layout;
use oxkeeper_store::Disk;
use oxkeeper_store::format::log::write_record;

const SECTOR_BYTES: usize = 512;
/// A record begins with its checksum and the length of its payload.
const CHECKSUM_BYTES: usize = 8;
const HEAD_BYTES: usize = CHECKSUM_BYTES + 4;

/// Returns whether the reason for a refused start names such a record.
pub(crate) fn is_torn_checksum(disk: &dyn Disk, reason: &str) -> bool {
    let record = || {
        let (before, after) = reason.split_once(": record checksum mismatch at ")?;
        let offset = after.strip_prefix("offset ")?.split([';', '.']).next()?.parse().ok()?;
        let log = disk.read(&layout::path_of(disk, before.rsplit(' ').next()?)).ok()?;
        Some((log, offset))
    };
    record().is_some_and(|(log, offset)| has_lost_one_byte_with_its_sector(&log, offset))
}

fn has_lost_one_byte_with_its_sector(log: &[u8], offset: usize) -> bool {
    let found = &log[offset..];
    let lost = SECTOR_BYTES - offset % SECTOR_BYTES;
    let length = u32::from_be_bytes(found[CHECKSUM_BYTES..HEAD_BYTES].try_into().expect("four"));
    let mut written = Vec::new();
    write_record(&mut written, &found[HEAD_BYTES..][..length as usize]);

    lost <= CHECKSUM_BYTES
        && found[..lost].iter().all(|byte| *byte == 0)
        && written[..lost].iter().filter(|byte| **byte != 0).count() == 1
        && found[lost..].starts_with(&written[lost..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_store::format::log::{FILE_HEADER, LogEnd, RECORD_OVERHEAD_BYTES, decode_log};

    #[test]
    fn torn_checksum_is_detected_exactly_when_recovery_rejects_the_log() {
        let mut refused = [0; CHECKSUM_BYTES + 1];
        for (lost, value) in (1..=CHECKSUM_BYTES).flat_map(|lost| (0..=255).map(move |v| (lost, v)))
        {
            let offset = SECTOR_BYTES - lost;
            let mut log = FILE_HEADER.to_vec();
            write_record(&mut log, &vec![1; offset - FILE_HEADER.len() - RECORD_OVERHEAD_BYTES]);
            write_record(&mut log, &[value; 41]);
            write_record(&mut log, &[3; 41]);
            log[offset..SECTOR_BYTES].fill(0);
            let is_refused = matches!(decode_log(&log).1.end, LogEnd::Corrupt(_));
            assert_eq!(
                has_lost_one_byte_with_its_sector(&log, offset),
                is_refused,
                "{lost} {value}"
            );
            refused[lost] += usize::from(is_refused);

            log[offset + HEAD_BYTES] ^= 1;
            assert!(!has_lost_one_byte_with_its_sector(&log, offset), "{lost} {value}");
        }
        assert!(refused[5] > 0 && refused[6] > 0, "{refused:?}");
    }
}
