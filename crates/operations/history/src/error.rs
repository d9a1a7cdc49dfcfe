//! Errors of history searches and point-in-time exports.

use crate::entry::Gap;
use oxkeeper_proto::Zxid;
use oxkeeper_store::walk::Unreadable;
use std::io;
use std::path::PathBuf;

/// An error of a search or an export. Its text has the cause and, where there is one, the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A directory or file cannot be read.
    #[error("{}: {}", .0.display(), why_unreadable(.1))]
    Unreadable(PathBuf, io::Error),
    /// This directory has neither logs nor snapshots.
    #[error("{} has no transaction log and no snapshot. Specify a dataDir or backup", .0.display())]
    Empty(PathBuf),
    /// A record with the right checksum is no transaction, for this reason.
    #[error("Cannot decode transaction {0}: {1}. A newer version may have written it")]
    Undecodable(Zxid, String),
    /// The time is before the first transaction in the logs.
    #[error(
        "The requested point is before the history in these files. Try another server or a backup"
    )]
    BeforeHistory,
    /// A leader's clock was set back, so the requested time occurred twice: once after the first
    /// zxid, and again after the second.
    #[error(
        "The requested time is ambiguous: a leader's clock was set back, so it occurred both after \
         zxid {0} and after zxid {1}. Specify one of these zxids"
    )]
    AmbiguousTime(Zxid, Zxid),
    /// The state depends on transactions in this gap.
    #[error(
        "The state at the requested point is not available. {0}. Try another server or a backup"
    )]
    InGap(Gap),
    /// No transaction has the zxid.
    #[error("There is no transaction {wanted}: {}", neighbours(*below, *above))]
    NoSuchZxid {
        /// The zxid.
        wanted: Zxid,
        /// The last one below it.
        below: Zxid,
        /// The first one above it.
        above: Option<Zxid>,
    },
    /// There is no snapshot from which the state can be reached.
    #[error("{}", why_no_snapshot(*oldest, reasons))]
    NoSnapshot {
        /// The zxid of the oldest snapshot.
        oldest: Option<Zxid>,
        /// Why each snapshot that is old enough cannot be used.
        reasons: Vec<String>,
    },
    /// This znode did not exist after this transaction.
    #[error("{0} did not exist at zxid {1}")]
    NoNode(String, Zxid),
    /// A snapshot lacks the ACL of this znode.
    #[error("The ACL of {0} is missing from the snapshot. Try another server or a backup")]
    UnknownAcl(String),
    /// [`Budget::proceed`](crate::Budget::proceed) has returned false, which aborts the search.
    #[error("The history search timed out")]
    Stopped,
    /// The znodes need more than [`Budget::memory_bytes`](crate::Budget::memory_bytes).
    #[error("The selected znodes exceed the memory limit of a history search")]
    TooLarge,
}

impl From<Unreadable> for Error {
    fn from(Unreadable(path, error): Unreadable) -> Self {
        Self::Unreadable(path, error)
    }
}

fn why_unreadable(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "permission denied. Run this as the server's user".into()
        }
        _ => error.to_string(),
    }
}

fn neighbours(below: Zxid, above: Option<Zxid>) -> String {
    match above {
        Some(above) => format!("zxid {below} is followed by {above}"),
        None => format!("the last zxid is {below}"),
    }
}

fn why_no_snapshot(oldest: Option<Zxid>, reasons: &[String]) -> String {
    match oldest {
        None => "No snapshot found. Specify the dataDir as well as the dataLogDir".into(),
        Some(oldest) if reasons.is_empty() => format!(
            "The requested point is before the history in these files: the oldest snapshot is at \
             zxid {oldest}, and older ones were purged or moved aside. Try another server or a backup"
        ),
        Some(_) => format!(
            "No usable snapshot before the requested point: {}. Try another server or a backup",
            reasons.join("; ")
        ),
    }
}
