//! The formats of `oxkeeper.epochs`, `acceptedEpoch` and `currentEpoch`.
//!
//! These are the keys of `oxkeeper.epochs`:
//!
//! | key | meaning | written |
//! |---|---|---|
//! | `server` | server id | at startup, if changed |
//! | `accepted` | accepted epoch | after `acceptedEpoch` |
//! | `next` | upcoming value of `currentEpoch` | with `accepted`, and before `acceptedEpoch` if the log may have a hole; again before `currentEpoch` if it differs; reset at startup, unless `currentEpoch.tmp` exists |
//! | `current` | current epoch | with the next update after `currentEpoch` |
//! | `standing` | `whole` once the server has synchronised or led; otherwise `new` | `whole` with `current`; `new` before the first epoch file, before a restore, and in standalone mode |
//! | `discarded` | `1` if an operator has discarded the data; it counts only with `standing new` | by `oxkeeper discard`; removed by a synchronisation, a restore or `initialize`, and in standalone mode |
//! | `other_quorum` | `1` if the other voters were a quorum without this server when it last served | when it changes, with `held` if that is due; removed by a restore and by a start without other voters |
//! | `held` | zxid and hash of the last transaction known to be committed and locally durable | when serving starts, after each snapshot, every 10 s during writes (skipped once while joining a leader), at shutdown; never with `forceSync=no` |
//! | `held_stale` | `1` if `held` may be far behind the log, as after ZooKeeper or with `forceSync=no` | at startup; removed when `held` advances |
//! | `mismatch` | first zxid of a member's last run of digest mismatches, and the next zxid with a matching digest, if any | before `held`, also with `forceSync=no`; at startup if ZooKeeper wrote the log last; removed by a restore and in standalone mode |
//! | `mismatch_zookeeper` | `1` if ZooKeeper logged the last digest of that run | with `mismatch` |
//! | `copy` | `1` if the tree came from a leader's snapshot, and no poll has confirmed it | before that snapshot replaces the data; removed after the poll, by a restore and in standalone mode |
//! | `lost` | first zxid of a log deleted at run time | with `held`, until a snapshot covers it |
//! | `utf8_epoch` | last epoch in which a transaction's digest matched while a non-ASCII path existed | when it grows, at the same moments as `held`, also with `forceSync=no`; removed by a restore and in standalone mode |
//! | `accepted_mismatch` | zxid and computed digest of the last transaction of a lasting digest mismatch that an operator has accepted | by a standalone server that starts with `initialize`; removed by a restore and in an ensemble |
//! | `reported_mismatch` | first zxid of a persistent digest mismatch with which a standalone server has started | at that start; removed by `initialize`, by a restore and in an ensemble |
//! | `begin` | zxid and hash of each epoch's first transaction, for up to 256 latest epochs; zxid 0 means an empty start, and hash 0 a restore point | with `held`; a restore point at startup |
//!
//! Format 2 of `oxkeeper.epochs` has the line `oxkeeper.epochs 2`, one line per key, and an
//! Adler-32 checksum. Unknown keys are ignored. Format 1 is one line with `accepted`, `current`,
//! optionally `next`, and a checksum; a server that finds it assumes complete data (`whole`) and an
//! unknown last committed zxid. A server that knows only format 1 treats format 2 as missing.

use super::checksum;
use crate::disk::stored::checked_text;
use oxkeeper_proto::lineage::{EpochStarts, Mark, Milestone};
use oxkeeper_proto::mismatch::MismatchRange;
use oxkeeper_proto::zxid::Zxid;
use std::fmt::Write;

/// The content of `oxkeeper.epochs`: a server's epochs, and what its data files should contain.
/// Startup compares the files with it to detect lost or replaced data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochRecord {
    /// The member's server id; `None` if it was not known.
    pub server: Option<i64>,
    /// The accepted epoch, as in `acceptedEpoch`.
    pub accepted: i64,
    /// The current epoch, as in `currentEpoch`.
    pub current: i64,
    /// The epoch that this server expects to write to `currentEpoch` next, usually the one that it
    /// has just accepted. It equals `current` if no change is expected. Startup accepts either
    /// number in `currentEpoch`.
    pub next: i64,
    /// Whether the standing is `new`: with these files the server has neither synchronised with a
    /// leader nor led, or it has run standalone since.
    pub is_new: bool,
    /// Whether an operator has discarded the data. While `is_new`, the member then has a gap. That
    /// is no value of `standing`, because 0.9.0 reads every other value than `new` as `whole`.
    pub is_discarded: bool,
    /// Whether the other voters were a quorum without this server when it last served
    /// (`member-does-not-serve-alone`).
    pub had_other_quorum: bool,
    /// The last transaction that is known to be committed and is durable here. Its key in the file
    /// is `held`.
    pub last_committed: Option<Milestone>,
    /// Whether `last_committed` may be far behind the log.
    pub is_last_committed_stale: bool,
    /// The last run of digest mismatches that the member had at run time.
    pub mismatch: Option<MismatchRange>,
    /// Whether ZooKeeper logged the last digest of that run, which may then be a wrong one.
    pub is_mismatch_from_zookeeper: bool,
    /// Whether the tree is an unconfirmed copy of a leader's (`copy-is-no-witness`).
    pub is_copy: bool,
    /// The first transaction of each epoch.
    pub epoch_starts: EpochStarts,
    /// The first zxid of a log that was removed while the server was running. It is cleared once a
    /// snapshot covers that log.
    pub lost_log: Option<Zxid>,
    /// The last epoch whose leader is known to have hashed non-ASCII paths in UTF-8. A digest
    /// mismatch in that epoch cannot be blamed on a JVM with another charset.
    pub utf8_epoch: Option<u32>,
    /// The tree with which an operator has let a standalone server start despite its digests.
    pub accepted_mismatch: Option<AcceptedMismatch>,
    /// The digest mismatch that a standalone server reports until an operator accepts it.
    pub reported_mismatch: Option<Zxid>,
}

/// Identifies a tree whose digest differs from that in the log. A further loss gives another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptedMismatch {
    /// The last transaction whose digest differs.
    pub zxid: Zxid,
    /// The digest of the tree after that transaction.
    pub digest: u64,
}

/// The first line of format 2. A server that knows only format 1 ignores such a file, which is
/// safe.
const HEADER_LINE: &str = "oxkeeper.epochs 2";

impl EpochRecord {
    /// Reads a record; `None` if it is corrupt.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let body = checked_text(bytes)?;
        match body.strip_prefix(HEADER_LINE) {
            Some(lines) => Self::parse_format_2(lines),
            None => Self::parse_format_1(body),
        }
    }

    /// Format 1 is one line: the accepted, the current and perhaps the next epoch.
    fn parse_format_1(line: &str) -> Option<Self> {
        let mut numbers = line.split(' ').map(|number| number.parse().ok());
        let accepted = numbers.next()??;
        let current = numbers.next()??;
        let next = numbers.next().unwrap_or(Some(current))?;
        Some(Self { accepted, current, next, ..Self::default() })
    }

    /// Format 2 has a key and a value on each line.
    fn parse_format_2(lines: &str) -> Option<Self> {
        let mut record = Self::default();
        let mut epoch_starts = Vec::new();
        for line in lines.lines().filter(|line| !line.is_empty()) {
            let (key, value) = line.split_once(' ')?;
            match key {
                "server" => record.server = Some(value.parse().ok()?),
                "accepted" => record.accepted = value.parse().ok()?,
                "current" => record.current = value.parse().ok()?,
                "next" => record.next = value.parse().ok()?,
                "standing" => record.is_new = value == "new",
                "discarded" => record.is_discarded = value == "1",
                "other_quorum" => record.had_other_quorum = value == "1",
                "held" => record.last_committed = Some(parse_milestone(value)?),
                "held_stale" => record.is_last_committed_stale = value == "1",
                "mismatch" => record.mismatch = Some(parse_range(value)?),
                "mismatch_zookeeper" => record.is_mismatch_from_zookeeper = value == "1",
                "copy" => record.is_copy = value == "1",
                "reported_mismatch" => record.reported_mismatch = Some(parse_zxid(value)?),
                "lost" => record.lost_log = Some(parse_zxid(value)?),
                "utf8_epoch" => record.utf8_epoch = Some(value.parse().ok()?),
                "accepted_mismatch" => {
                    let (zxid, digest) = parse_zxid_and_hash(value)?;
                    record.accepted_mismatch = Some(AcceptedMismatch { zxid, digest });
                }
                "begin" => epoch_starts.push(parse_milestone(value)?),
                // Ignore unknown keys, which a later release may have written.
                _ => {}
            }
        }

        record.epoch_starts = EpochStarts::new(epoch_starts);
        Some(record)
    }

    /// Whether the data was restored from a backup, and the server has not joined an ensemble
    /// since.
    pub(crate) fn is_restored(&self) -> bool {
        self.is_new && self.epoch_starts.is_freshly_restored()
    }

    /// Returns whether an operator has discarded the data, and the member has not synchronised
    /// since. `current` is the content of `currentEpoch`.
    pub fn is_discarded_at(&self, current: Option<i64>) -> bool {
        self.is_new && self.is_discarded && current.unwrap_or(0) <= self.current
    }

    /// Returns whether a zxid is of an epoch that this record does not know, so that ZooKeeper has
    /// logged it. The epoch files do not show that ZooKeeper has run, because a crash during a
    /// promise leaves the same ones.
    pub(crate) fn is_before_epoch_of(&self, zxid: Zxid) -> bool {
        i64::from(zxid.max(Zxid::ZERO).epoch()) > self.accepted.max(self.next)
    }

    /// Records the *restore point*, the zxid at which restored data ends, if a new server's history
    /// is only this snapshot. A restore is recognised by this result and not by a marker. That also
    /// covers restores by earlier releases, and a snapshot that was copied in by hand.
    pub(crate) fn note_restore(&mut self, only_snapshot: Option<Zxid>) {
        if let Some(zxid) = only_snapshot.filter(|_| self.is_new && self.last_committed.is_none()) {
            self.epoch_starts = EpochStarts::for_restored_snapshot(zxid);
        }
    }

    /// Returns the record of a member whose history is about to be replaced by a restore. The member
    /// becomes new, and only its promise still counts. An interrupted restore may leave the old
    /// history, which must not be served alone.
    pub(crate) fn restored(&self, current: i64) -> Self {
        Self {
            server: self.server,
            accepted: self.accepted,
            current,
            next: current,
            is_new: true,
            had_other_quorum: self.had_other_quorum,
            ..Self::default()
        }
    }

    /// Returns the record of a member whose data an operator discards. An interrupted discard may
    /// leave all of the data, which must not be served alone either.
    pub(crate) fn discarded(&self, accepted: i64, current: i64) -> Self {
        Self {
            accepted,
            current,
            next: current,
            is_new: true,
            is_discarded: true,
            had_other_quorum: self.had_other_quorum,
            ..Self::default()
        }
    }

    /// Notes that the server runs standalone. If its files join an ensemble later, they count as
    /// those of a new member.
    pub(crate) fn mark_standalone(&mut self) {
        self.is_new = true;
        self.is_discarded = false;
        self.had_other_quorum = false;
        // A standalone ZooKeeper would continue the same epoch, in its own charset.
        self.utf8_epoch = None;
        self.mismatch = None;
        self.is_copy = false;
    }

    /// Returns whether ZooKeeper has written `accepted`, the content of `acceptedEpoch`, after this
    /// record. A number up to `next` may be from our own interrupted promise.
    pub(crate) fn has_zookeeper_run(&self, accepted: Option<i64>) -> bool {
        accepted > Some(self.accepted.max(self.next))
    }

    /// Returns the text of the file.
    pub fn to_text(&self) -> String {
        let mut text = HEADER_LINE.to_owned();
        let mut line =
            |key: &str, value: String| write!(text, "\n{key} {value}").expect("a string takes all");

        if let Some(server) = self.server {
            line("server", server.to_string());
        }
        line("accepted", self.accepted.to_string());
        line("current", self.current.to_string());
        line("next", self.next.to_string());
        line("standing", if self.is_new { "new" } else { "whole" }.to_owned());
        if self.is_new && self.is_discarded {
            line("discarded", "1".to_owned());
        }
        if self.had_other_quorum {
            line("other_quorum", "1".to_owned());
        }

        let milestone = |at: &Milestone| format!("{:x} {:016x}", at.zxid, at.mark.0);
        if let Some(last_committed) = &self.last_committed {
            line("held", milestone(last_committed));
        }
        if self.is_last_committed_stale {
            line("held_stale", "1".to_owned());
        }
        if let Some(MismatchRange { first, end }) = self.mismatch {
            let end = end.map(|end| format!(" {end:x}")).unwrap_or_default();
            line("mismatch", format!("{first:x}{end}"));
            if self.is_mismatch_from_zookeeper {
                line("mismatch_zookeeper", "1".to_owned());
            }
        }
        if self.is_copy {
            line("copy", "1".to_owned());
        }
        if let Some(zxid) = self.reported_mismatch {
            line("reported_mismatch", format!("{zxid:x}"));
        }
        if let Some(log) = self.lost_log {
            line("lost", format!("{log:x}"));
        }
        if let Some(epoch) = self.utf8_epoch {
            line("utf8_epoch", epoch.to_string());
        }
        if let Some(AcceptedMismatch { zxid, digest }) = self.accepted_mismatch {
            line("accepted_mismatch", format!("{zxid:x} {digest:016x}"));
        }
        for begin in self.epoch_starts.list() {
            line("begin", milestone(begin));
        }

        let sum = checksum(&text);
        text.push('\n');
        text.push_str(&sum);
        text.push('\n');
        text
    }
}

pub(crate) fn parse_milestone(text: &str) -> Option<Milestone> {
    let (zxid, mark) = parse_zxid_and_hash(text)?;
    Some(Milestone { zxid, mark: Mark(mark) })
}

fn parse_zxid_and_hash(text: &str) -> Option<(Zxid, u64)> {
    let (zxid, hash) = text.split_once(' ')?;
    Some((parse_zxid(zxid)?, u64::from_str_radix(hash, 16).ok()?))
}

fn parse_range(text: &str) -> Option<MismatchRange> {
    Some(match text.split_once(' ') {
        Some((first, end)) => {
            MismatchRange { first: parse_zxid(first)?, end: Some(parse_zxid(end)?) }
        }
        None => MismatchRange { first: parse_zxid(text)?, end: None },
    })
}

pub(crate) fn parse_zxid(text: &str) -> Option<Zxid> {
    i64::from_str_radix(text, 16).ok().map(Zxid)
}

/// Reads the number in an epoch file: decimal digits, perhaps with a line end and blank lines.
pub fn parse_epoch(bytes: &[u8]) -> Option<i64> {
    let line_end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    let (digits, rest) = bytes.split_at(line_end.unwrap_or(bytes.len()));
    if !rest.trim_ascii().is_empty() {
        return None;
    }

    // The largest epoch has ten digits. Signs and leading zeros are rejected.
    let is_number = (1..=10).contains(&digits.len())
        && digits.iter().all(u8::is_ascii_digit)
        && (digits.len() == 1 || digits[0] != b'0');
    if !is_number {
        return None;
    }

    // An epoch is the upper half of a zxid, which is not negative: it has 31 bits.
    let epoch: i32 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(epoch.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blank_lines_may_follow_an_epoch() {
        for text in ["12", "12\n", "12\r\n", "12\r", "12\n\n", "12\r\n \t\r\n"] {
            assert_eq!(parse_epoch(text.as_bytes()), Some(12), "{text:?}");
        }
        for text in ["", "\n", "\n12", "12 ", "12\n3", "1\r2", "12\n\0", "012\r\n"] {
            assert_eq!(parse_epoch(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn the_epoch_record_round_trips_and_detects_corruption() {
        let epoch_starts = EpochStarts::new(vec![
            Milestone::default(),
            Milestone { zxid: Zxid::new(5, 1), mark: Mark(u64::MAX) },
        ]);
        let accepted_mismatch = Some(AcceptedMismatch { zxid: Zxid::new(5, 3), digest: u64::MAX });
        let record = EpochRecord {
            server: Some(1),
            accepted: 6,
            current: 5,
            next: 6,
            is_new: true,
            had_other_quorum: true,
            last_committed: Some(Milestone { zxid: Zxid::new(5, 7), mark: Mark(9) }),
            epoch_starts,
            accepted_mismatch,
            ..EpochRecord::default()
        };
        let text = record.to_text();
        assert_eq!(EpochRecord::parse(text.as_bytes()), Some(record));
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert_eq!(EpochRecord::parse(&bytes), None, "byte {at}");
            assert_eq!(EpochRecord::parse(&text.as_bytes()[..at]), None, "{at} bytes");
        }
    }

    /// The members of 0.1.0-pre wrote this format.
    #[test]
    fn epoch_record_format_1_is_parsed() {
        let read = |text: &str| EpochRecord::parse(text.as_bytes());
        let record = EpochRecord { accepted: 2, current: 1, next: 1, ..EpochRecord::default() };
        assert_eq!(read("2 1 010a0084\n"), Some(record.clone()));
        assert_eq!(read("2 1 2 028400d6\n"), Some(EpochRecord { next: 2, ..record }));
        assert_eq!(read("2 2 010a0084\n"), None);
    }
}
