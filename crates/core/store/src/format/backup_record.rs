//! The format of `oxkeeper.backup`, which says what a continuous backup must contain.
//!
//! It has the line `oxkeeper.backup 1`, one line per value, and an Adler-32 checksum. Zxids and
//! hashes are hexadecimal. Unknown keys are ignored.
//!
//! | key | value |
//! |---|---|
//! | `end` | the last zxid that was copied |
//! | `committed` | the last zxid that the source knew to be committed |
//! | `begin` | zxid and hash of an epoch's first transaction, as in `oxkeeper.epochs` |
//! | `daily` | a [`DailyState`]: its day, snapshot and last zxid |
//! | `removed` | the first zxid of a log that retention has deleted after a daily state |

use super::checksum;
use super::epoch_record::{parse_milestone, parse_zxid};
use crate::disk::stored::checked_text;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::lineage::EpochStarts;

const HEADER_LINE: &str = "oxkeeper.backup 1";

/// The content of `oxkeeper.backup`. It is written after the files that it describes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupRecord {
    /// The last zxid that was copied.
    pub end: Option<Zxid>,
    /// The last zxid that is known to be committed. It lags behind the logs, and lies beyond them
    /// only if transactions were lost.
    pub committed: Option<Zxid>,
    /// The first transaction of each epoch.
    pub epoch_starts: EpochStarts,
    /// The states that outlast the newest snapshots, oldest first.
    pub daily: Vec<DailyState>,
    /// The logs that directly followed those of the daily states. Without them, a gap at the end of
    /// an epoch would be invisible.
    pub removed_logs: Vec<Zxid>,
}

/// The state that a backup had after the first run of a day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DailyState {
    /// Days since 1970, in UTC.
    pub day: i64,
    /// The snapshot on which it is based.
    pub snapshot: Zxid,
    /// Its last transaction.
    pub end: Zxid,
}

impl BackupRecord {
    /// Reads a record; `None` if it is corrupt.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = checked_text(bytes)?.lines();
        if lines.next() != Some(HEADER_LINE) {
            return None;
        }

        let mut record = Self::default();
        let mut epoch_starts = Vec::new();
        for line in lines {
            match line.split_once(' ')? {
                ("end", zxid) => record.end = Some(parse_zxid(zxid)?),
                ("committed", zxid) => record.committed = Some(parse_zxid(zxid)?),
                ("begin", value) => epoch_starts.push(parse_milestone(value)?),
                ("removed", zxid) => record.removed_logs.push(parse_zxid(zxid)?),
                ("daily", value) => {
                    let mut fields = value.split(' ');
                    record.daily.push(DailyState {
                        day: fields.next()?.parse().ok()?,
                        snapshot: parse_zxid(fields.next()?)?,
                        end: parse_zxid(fields.next()?)?,
                    });
                }
                // Written by a later release.
                _ => {}
            }
        }

        record.epoch_starts = EpochStarts::new(epoch_starts);
        Some(record)
    }

    /// Returns the text of the file.
    pub fn to_text(&self) -> String {
        let mut lines = vec![HEADER_LINE.to_owned()];
        lines.extend(self.end.map(|zxid| format!("end {zxid:x}")));
        lines.extend(self.committed.map(|zxid| format!("committed {zxid:x}")));
        for begin in self.epoch_starts.list() {
            lines.push(format!("begin {:x} {:016x}", begin.zxid, begin.mark.0));
        }
        for DailyState { day, snapshot, end } in &self.daily {
            lines.push(format!("daily {day} {snapshot:x} {end:x}"));
        }
        lines.extend(self.removed_logs.iter().map(|zxid| format!("removed {zxid:x}")));

        let body = lines.join("\n");
        format!("{body}\n{}\n", checksum(&body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::{Mark, Milestone};

    #[test]
    fn the_backup_record_round_trips_and_detects_corruption() {
        let record = BackupRecord {
            end: Some(Zxid::new(2, 9)),
            committed: Some(Zxid::new(2, 7)),
            epoch_starts: EpochStarts::new(vec![Milestone { zxid: Zxid(1), mark: Mark(u64::MAX) }]),
            daily: vec![DailyState { day: 20_000, snapshot: Zxid::ZERO, end: Zxid(0x2a) }],
            removed_logs: vec![Zxid(0x2b)],
        };
        let text = record.to_text().into_bytes();
        assert_eq!(BackupRecord::parse(&text), Some(record));

        for at in 0..text.len() {
            let mut changed = text.clone();
            changed[at] ^= 1;
            assert_eq!(BackupRecord::parse(&changed), None, "byte {at}");
            assert_eq!(BackupRecord::parse(&text[..at]), None, "{at} bytes");
        }
    }
}
