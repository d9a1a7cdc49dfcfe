//! Decides whether the bytes after the last valid record of a log are harmless. That depends on the
//! log that follows.

use crate::format::log::{LogEnd, Scan, follows};
use oxkeeper_proto::Zxid;

/// What a walk does with the bytes after the last valid record of a log.
pub(super) enum EndVerdict {
    /// There are no such bytes, or they can be ignored silently.
    Accept,
    /// The bytes are ignored, and the operator gets this message.
    AcceptWithNote(String),
    /// The bytes are a record that lacks only its end marker. The record is part of the history,
    /// and ends at this offset.
    KeepUnmarkedRecord(usize),
    /// The log is corrupt, for this reason.
    Reject(String),
}

/// Judges the end of a log. `last` is the last zxid so far, and `next_log` the zxid in the name of
/// the following log.
pub(super) fn judge_end(name: &str, scan: &Scan, last: Zxid, next_log: Option<Zxid>) -> EndVerdict {
    match &scan.end {
        LogEnd::Clean => EndVerdict::Accept,
        // ZooKeeper ignores a record without an end marker, and Oxkeeper keeps it. If a server has
        // run since, the name of the next log shows what it did: the next log begins after the
        // record if the record was kept, and with the record's zxid if it was ignored.
        &LogEnd::EndMarkerMissing { zxid, end } => {
            if next_log.is_none_or(|next| next == zxid.next()) && zxid > last {
                EndVerdict::KeepUnmarkedRecord(end)
            } else if next_log.is_none_or(|next| next == last.next()) || zxid <= last {
                EndVerdict::Accept
            } else {
                EndVerdict::Reject(format!(
                    "the last record of {name} has no end-of-record marker, and the next log does \
                     not start at a matching zxid"
                ))
            }
        }
        LogEnd::Torn { records_follow } => match next_log {
            None => EndVerdict::AcceptWithNote(format!(
                "{name} ends with an interrupted write at offset {}, after zxid {last}; ignoring \
                 the last {} bytes",
                scan.valid_end,
                scan.data_end - scan.valid_end
            )),
            // ZooKeeper leaves a torn tail in place, and continues in a new log. That is harmless
            // if the next log continues or overlaps the valid records. If it begins a later epoch,
            // its zxid cannot show a loss, so no valid record may follow the tear.
            Some(next) if next <= last || next == last.next() => EndVerdict::Accept,
            Some(next) if follows(last, next) && !records_follow => EndVerdict::Accept,
            Some(next) => EndVerdict::Reject(format!(
                "{name} ends with an interrupted write after zxid {last}, but the next log starts \
                 at zxid {next}"
            )),
        },
        LogEnd::Corrupt(reason) => match next_log {
            Some(next) if next == last.next() && scan.has_header => {
                EndVerdict::AcceptWithNote(format!(
                    "{name}: {reason}; ignored, because the next log continues from the last valid \
                     record"
                ))
            }
            _ => EndVerdict::Reject(format!("{name}: {reason}")),
        },
    }
}
