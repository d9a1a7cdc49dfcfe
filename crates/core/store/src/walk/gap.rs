//! Describes transactions that the files of a history lack.

use crate::names::BACKUP_RECORD;
use oxkeeper_proto::Zxid;
use std::fmt;

/// A part of the history that the files do not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The last zxid before it.
    pub after: Zxid,
    /// The first transaction after it; `None` if no log has one.
    pub before: Option<Zxid>,
    /// The time of `after`, if a log has that transaction.
    pub after_ms: Option<i64>,
    /// The time of `before`.
    pub before_ms: Option<i64>,
    /// Why the transactions are missing.
    pub cause: Cause,
}

/// See [`Gap::cause`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No log has the transactions.
    Missing,
    /// This log was removed after the directory was listed.
    Purged(String),
    /// A log is corrupt.
    Corrupt {
        /// Its name.
        log: String,
        /// The place and kind of the corruption.
        reason: String,
    },
    /// This log has other transactions under zxids that were used before.
    Fork(String),
    /// The files end before this zxid, which `oxkeeper.epochs` or `oxkeeper.backup` records.
    Truncated(Zxid),
    /// `oxkeeper.backup` is corrupt, so the end of the backup cannot be verified.
    EndUnknown,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.before {
            Some(before) => {
                write!(f, "Gap in the history between zxid {} and {before}: ", self.after)
            }
            None => write!(f, "Gap in the history after zxid {}: ", self.after),
        }?;

        match &self.cause {
            Cause::Missing => {
                f.write_str(
                    "no transaction log covers this range. The log was purged or removed, or this \
                     server synced from a leader's snapshot instead",
                )?;
                if self.after.epoch() > 0 && self.after_ms.is_some() {
                    f.write_str(
                        "; in that case the last transactions before the gap may never have been \
                         committed",
                    )?;
                }
                Ok(())
            }
            Cause::Truncated(reached) => write!(
                f,
                "transactions are missing at the end, because the files had reached zxid \
                 {reached}. The last log was truncated, removed or not copied"
            ),
            Cause::EndUnknown => write!(
                f,
                "{BACKUP_RECORD} is corrupt or unreadable, so later logs may not have been copied"
            ),
            Cause::Purged(log) => write!(f, "{log} was purged while the files were read"),
            Cause::Corrupt { log, reason } => write!(f, "{log} is corrupt: {reason}"),
            Cause::Fork(log) => write!(f, "{log} reuses earlier zxids, so the logs have diverged"),
        }
    }
}
