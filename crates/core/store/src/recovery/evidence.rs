//! The signs that a member's files are not as it left them, with their log messages.

use oxkeeper_proto::{Standing, Zxid};

/// Why a member's files cannot be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Evidence {
    /// The files are not the ones that this member has written; somebody has replaced them.
    #[error("{0}")]
    Foreign(ForeignData),
    /// The directory once had more transactions.
    #[error("{0}")]
    Loss(DataLoss),
    /// Transactions are missing, but the operator has accepted that with the file `initialize`.
    #[error("{0} Accepting the data as it is, because the file `initialize` exists.")]
    AcceptedLoss(DataLoss),
}

/// A sign that the files may not be those that the epoch record describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForeignData {
    /// The record has another server id.
    #[error("The data files were written by server {before}, but this is server {now}.")]
    OtherServer {
        /// The id in the record.
        before: i64,
        /// The id of the starting server.
        now: i64,
    },
    /// The log has another transaction at the last committed zxid.
    #[error("Transaction {0} in the log differs from the one that this server committed.")]
    OtherTransaction(Zxid),
    /// `acceptedEpoch` is behind the record.
    #[error(
        "The data files are an older copy: acceptedEpoch is {accepted}, but this server had \
         already accepted epoch {promised}."
    )]
    OlderCopy {
        /// The epoch in `acceptedEpoch`.
        accepted: i64,
        /// The epoch in the record.
        promised: i64,
    },
    /// The log ends in this epoch, which the member never accepted.
    #[error(
        "The data appears to be copied from another server: its epoch {0:x} is higher than this \
         server's accepted epoch."
    )]
    UnacceptedEpoch(i64),
    /// This state file is corrupt, so the files cannot be compared with it.
    #[error("Cannot verify that the data is complete, because {0} is corrupt.")]
    CorruptStateFile(&'static str),
}

/// A sign that transactions are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DataLoss {
    /// The history ends before a committed transaction.
    #[error(
        "Committed transactions are missing: the data ends at zxid {last}, but had reached \
         {committed}."
    )]
    EndsEarly {
        /// The end of the history.
        last: Zxid,
        /// The last committed zxid in the record.
        committed: Zxid,
    },
    /// The newest logs are missing, starting at this zxid.
    #[error("The transaction logs are missing from zxid {0} onwards.")]
    MissingLogs(Zxid),
    /// The log with this zxid is missing, although later ones exist.
    #[error("The transaction log with zxid {0} is missing.")]
    Hole(Zxid),
    /// An incomplete snapshot lies beyond the history.
    #[error("The data ends at zxid {last}, and the newer snapshot {snapshot} is incomplete.")]
    UnfinishedSnapshot {
        /// The end of the history.
        last: Zxid,
        /// The zxid of the snapshot.
        snapshot: Zxid,
    },
    /// The directory is empty, although the member had accepted this epoch.
    #[error("Found no transaction log or snapshot, although this server had reached epoch {0}.")]
    Emptied(i64),
    /// An operator has run `oxkeeper discard`.
    #[error("The data of this server was discarded.")]
    Discarded,
    /// The directory is empty, and the configuration says that it must not be.
    #[error("There is no database, and db.autocreate is false.")]
    NoDatabase,
}

impl Evidence {
    /// Returns the standing of a member with such files.
    pub fn standing(self) -> Standing {
        match self {
            Self::Foreign(_) | Self::AcceptedLoss(_) => Standing::New,
            Self::Loss(_) => Standing::Gap,
        }
    }
}
