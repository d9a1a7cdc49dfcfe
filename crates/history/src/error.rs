//! Why a question about the past has no answer.

use crate::entry::Gap;
use oxkeeper_proto::Zxid;
use std::fmt;
use std::io;
use std::path::PathBuf;

/// An error of a search or an export. Its text has the cause and, where there is one, the remedy.
#[derive(Debug)]
pub enum Error {
    /// A directory or file cannot be read.
    Unreadable(PathBuf, io::Error),
    /// This directory has neither logs nor snapshots.
    Empty(PathBuf),
    /// A record with the right checksum is no transaction, for this reason.
    Undecodable(Zxid, String),
    /// The time is before the first transaction in the logs.
    BeforeHistory,
    /// A clock has stepped back, so that the time stands for both of these zxids.
    AmbiguousTime(Zxid, Zxid),
    /// The state depends on transactions in this gap.
    InGap(Gap),
    /// No transaction has the zxid.
    NoSuchZxid {
        /// The zxid.
        wanted: Zxid,
        /// The last one below it.
        below: Zxid,
        /// The first one above it.
        above: Option<Zxid>,
    },
    /// There is no snapshot from which the state can be reached.
    NoSnapshot {
        /// The zxid of the oldest snapshot.
        oldest: Option<Zxid>,
        /// Why each snapshot that is old enough cannot be used.
        reasons: Vec<String>,
    },
    /// This znode did not exist after this transaction.
    NoNode(String, Zxid),
    /// A snapshot lacks the ACL of this znode.
    UnknownAcl(String),
    /// [`Budget::proceed`](crate::Budget::proceed) has ended the work.
    Stopped,
    /// The znodes need more than [`Budget::memory_bytes`](crate::Budget::memory_bytes).
    TooLarge,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(path, error) if error.kind() == io::ErrorKind::PermissionDenied => {
                write!(f, "{}: permission denied. Run this as the server's user", path.display())
            }
            Self::Unreadable(path, error) => write!(f, "{}: {error}", path.display()),
            Self::Empty(path) => write!(
                f,
                "{} has no transaction log and no snapshot. Name a dataDir or a backup",
                path.display()
            ),
            Self::Undecodable(zxid, reason) => write!(
                f,
                "The transaction {zxid} cannot be decoded: {reason}. A later version may have \
                 written it"
            ),
            Self::BeforeHistory => {
                f.write_str("That is before the history in these files. A backup may reach further")
            }
            Self::AmbiguousTime(first, last) => write!(
                f,
                "That time is ambiguous: a leader's clock has stepped back, and showed it both \
                 after zxid {first} and after zxid {last}. Name one of them"
            ),
            Self::InGap(gap) => write!(
                f,
                "That state is in a gap of the history. {gap}. Another member or a backup may have \
                 it"
            ),
            Self::NoSuchZxid { wanted, below, above: None } => {
                write!(f, "There is no transaction {wanted}: the history ends with zxid {below}")
            }
            Self::NoSuchZxid { wanted, below, above: Some(above) } => {
                write!(f, "There is no transaction {wanted}: zxid {below} is followed by {above}")
            }
            Self::NoSnapshot { oldest: None, .. } => f.write_str(
                "There is no snapshot to begin with. Name the dataDir beside the dataLogDir",
            ),
            Self::NoSnapshot { oldest: Some(oldest), reasons } if reasons.is_empty() => write!(
                f,
                "That is before the history in these files: the oldest snapshot is of zxid \
                 {oldest}, and older ones were purged or set aside. A backup may reach further"
            ),
            Self::NoSnapshot { reasons, .. } => write!(
                f,
                "No snapshot before that state can be used: {}. Another member or a backup may \
                 have one",
                reasons.join("; ")
            ),
            Self::NoNode(path, zxid) => write!(f, "{path} did not exist at zxid {zxid}"),
            Self::UnknownAcl(path) => write!(
                f,
                "The snapshot lacks the ACL of {path}. Another member or a backup may have it"
            ),
            Self::Stopped => f.write_str("The search has taken too long"),
            Self::TooLarge => f.write_str("The znodes need more memory than a search may use"),
        }
    }
}

impl std::error::Error for Error {}
