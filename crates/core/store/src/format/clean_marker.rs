//! `oxkeeper.clean`, which says how much of the newest transaction log was fsynced.
//!
//! It holds a [`CleanMarker`] after the log was closed, and a [`SyncProof`] while it is open.
//!
//! ```text
//! oxkeeper.synced 1
//! FIRST_ZXID INODE BIRTH_TIME END_OFFSET HASH
//! CHECKSUM
//! ```
//!
//! The hash covers the checksum of every record before the offset. A log that was copied, recreated
//! or changed therefore does not match, even if its inode number was reused. There is no proof
//! without birth times, or for the open log with `forceSync=no`.

use super::checksum;
use crate::disk::{DiskRef, FileId, Stored};
use crate::names;
use oxkeeper_proto::Zxid;
use std::path::Path;

const PROOF_HEADER: &str = "oxkeeper.synced 1\n";

/// Says that the log was closed cleanly. The marker names the log and its end. If another server
/// has written since, they no longer match the files, and startup ignores the marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CleanMarker {
    /// The file name of the log.
    pub(crate) log: String,
    pub(crate) end: u64,
    /// The zxid of the last record, which ends at the offset `end`.
    pub(crate) last: Zxid,
}

impl CleanMarker {
    pub(crate) fn text(&self) -> String {
        format!("{} {} {:x}\n", self.log, self.end, self.last)
    }

    pub(crate) fn read(disk: &DiskRef, directory: &Path) -> Option<Self> {
        read_marker(disk, directory, Self::parse)
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.strip_suffix('\n')?.split(' ');
        let marker = Self {
            log: fields.next()?.to_owned(),
            end: fields.next()?.parse().ok()?,
            last: Zxid(i64::from_str_radix(fields.next()?, 16).ok()?),
        };
        fields.next().is_none().then_some(marker)
    }
}

/// A hash of the checksums of a log's records, in order. It is part of the stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ContentHash(u64);

impl ContentHash {
    pub(crate) fn add(&mut self, checksum: u32) {
        // The multiplier is 2^64 divided by the golden ratio, which spreads the bits well.
        let mixed = (self.0 ^ u64::from(checksum)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed.rotate_left(32);
    }
}

/// States that the log `file` was fsynced up to the offset `end`, and that the records before that
/// offset have this `hash`. A copied or changed log does not match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SyncProof {
    /// The zxid in the log's name.
    pub(crate) log: Zxid,
    pub(crate) file: FileId,
    pub(crate) end: u64,
    pub(crate) hash: ContentHash,
}

impl SyncProof {
    /// Returns a proof that only names a log, and matches no file.
    pub(crate) fn of_nothing(log: Zxid) -> Self {
        Self { log, file: FileId { inode: 0, created_ns: 0 }, end: 0, hash: ContentHash::default() }
    }

    pub(crate) fn text(&self) -> String {
        let Self { log, file: FileId { inode, created_ns }, end, hash } = self;
        let body = format!("{PROOF_HEADER}{log:x} {inode} {created_ns} {end} {:x}", hash.0);
        format!("{body}\n{}\n", checksum(&body))
    }

    pub(crate) fn read(disk: &DiskRef, directory: &Path) -> Option<Self> {
        read_marker(disk, directory, Self::parse)
    }

    fn parse(text: &str) -> Option<Self> {
        let (body, sum) = text.strip_suffix('\n')?.rsplit_once('\n')?;
        let mut fields = body.strip_prefix(PROOF_HEADER)?.split(' ');
        let mut number = |radix| u64::from_str_radix(fields.next()?, radix).ok();
        let proof = Self {
            log: Zxid(number(16)?.try_into().ok()?),
            file: FileId { inode: number(10)?, created_ns: number(10)? },
            end: number(10)?,
            hash: ContentHash(number(16)?),
        };
        (sum == checksum(body)).then_some(proof)
    }
}

/// Returns the log that `oxkeeper.clean` names, which is the last one that Oxkeeper has begun.
pub(crate) fn named_log(disk: &DiskRef, directory: &Path) -> Option<Zxid> {
    read_marker(disk, directory, |text| match CleanMarker::parse(text) {
        Some(marker) => names::log_zxid(&marker.log),
        None => Some(SyncProof::parse(text)?.log),
    })
}

/// Removes `oxkeeper.clean`, so that the next start rewrites the log instead of trusting it. The
/// removal needs no fsync. The rewrite protects against records that exist only in the page cache,
/// and a power cut that undoes the removal also empties the page cache.
pub(crate) fn discard(disk: &DiskRef, directory: &Path) {
    let _ = disk.remove(&directory.join(names::CLEAN_MARKER));
}

fn read_marker<T>(disk: &DiskRef, directory: &Path, parse: fn(&str) -> Option<T>) -> Option<T> {
    let path = directory.join(names::CLEAN_MARKER);
    match Stored::read(&**disk, &path, |bytes| parse(str::from_utf8(bytes).ok()?)) {
        Stored::Valid(marker) => Some(marker),
        // The file only saves work: without it, startup writes the whole last log again.
        Stored::Missing | Stored::Corrupt | Stored::Unreadable(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_detects_corruption_and_is_no_clean_marker() {
        let file = FileId { inode: 12, created_ns: u64::MAX };
        let proof = SyncProof { log: Zxid::new(3, 1), file, end: 900, hash: ContentHash(0xabc) };
        let text = proof.text();
        assert_eq!(SyncProof::parse(&text), Some(proof));
        for at in 0..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[at] ^= 1;
            assert_eq!(SyncProof::parse(str::from_utf8(&changed).unwrap()), None);
            assert_eq!(SyncProof::parse(&text[..at]), None);
            assert_eq!(CleanMarker::parse(&text[..=at]), None);
        }
    }
}
