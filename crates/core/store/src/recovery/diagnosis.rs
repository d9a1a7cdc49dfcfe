//! Compares a member's files with its record, `oxkeeper.epochs`, and names what is wrong with them.
//!
//! ZooKeeper ignores the record and may have run here since. So the files may be ahead of the
//! record, but they must never be behind it. No override changes a diagnosis.

use crate::names;
use crate::recovery::evidence::{Evidence, StoredRecord};
use oxkeeper_proto::{Mark, Milestone, Zxid};

/// What a member's files show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Diagnosis {
    /// Nothing was lost.
    Whole,
    /// The server has not been part of an ensemble with these files.
    New,
    /// The files are not the ones that this member has written.
    Foreign(ForeignData),
    /// The directory once had more transactions.
    Loss(DataLoss),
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
    /// Returns whether ZooKeeper wrote the log last, and this is a whole member with other voters.
    /// A digest mismatch in that log counts as recorded (`mismatch-survives-restart`).
    pub fn is_written_by_zookeeper(&self) -> bool {
        let is_last_writer = match self.epochs.record {
            StoredRecord::Missing => !self.has_own_log_files,
            StoredRecord::Valid(_) => self.has_later_epoch() && self.hole().is_none(),
            StoredRecord::Corrupt | StoredRecord::Unreadable(_) => false,
        };
        is_last_writer
            && self.role.is_among_voters()
            && self.epochs.error.is_none()
            && self.corrupt_snapshot.is_none()
            && self.diagnose(self.logs.last.zxid) == Diagnosis::Whole
    }

    /// Returns whether a member without any log or snapshot has had some.
    pub(crate) fn is_emptied(&self) -> bool {
        if !self.is_empty || !self.role.is_member() {
            return false;
        }
        // The start is refused, and the evidence must outlast the repair of that file.
        if self.epochs.error.is_some() || matches!(self.epochs.record, StoredRecord::Unreadable(_))
        {
            return true;
        }

        // Without other voters, nobody could refill the directory of another server.
        let server = self.role.id().filter(|_| self.role.is_among_voters());
        let has_committed = self.epochs.recorded_commit().is_some_and(|it| it.zxid > Zxid::ZERO);
        let had_data = has_committed || self.epochs.promised() >= 1;
        self.is_discarded() || (had_data && self.foreign_data(server).is_none())
    }

    /// Applies the first rule that fits to a history that ends with `last`.
    pub(crate) fn diagnose(&self, last: Zxid) -> Diagnosis {
        // No other file counts then: an interrupted discard leaves any part of the old data.
        if self.is_discarded() {
            return Diagnosis::Loss(DataLoss::Discarded);
        }
        if let Some(foreign) = self.foreign_data(self.role.id()) {
            return Diagnosis::Foreign(foreign);
        }
        if let Some(loss) = self.data_loss(last) {
            return Diagnosis::Loss(loss);
        }

        // The file may have shown any of the above, so the member is new at best.
        if let Some(name) = self.corrupt_state_file() {
            return Diagnosis::Foreign(ForeignData::CorruptStateFile(name));
        }
        if self.is_new() {
            return Diagnosis::New;
        }

        // A member accepts an epoch before it logs a transaction of that epoch. Logs with a higher
        // epoch must therefore have been copied here.
        let epoch = i64::from(last.max(Zxid::ZERO).epoch());
        if epoch > self.epochs.promised() {
            return Diagnosis::Foreign(ForeignData::UnacceptedEpoch(epoch));
        }
        Diagnosis::Whole
    }

    /// Returns the record's last committed transaction, unless ZooKeeper has run here since and the
    /// logs continue without it. ZooKeeper has then truncated the history or continued a restored
    /// one. That is no hole, and the transaction must not be demanded of the next leader.
    pub(crate) fn last_committed(&self) -> Option<Milestone> {
        let committed = self.epochs.recorded_commit()?;
        let is_abandoned = !self.is_last_promise_recorded()
            && self.mark_at_last_committed == Mark::UNKNOWN
            && self.logs.spans(committed.zxid);
        (!is_abandoned).then_some(committed)
    }

    /// Returns a committed transaction whose log is missing, although later logs exist.
    pub(crate) fn missing_commit(&self) -> Option<Zxid> {
        self.hole().filter(|_| self.is_last_promise_recorded())
    }

    fn is_new(&self) -> bool {
        match self.epochs.record() {
            // A higher `currentEpoch` proves that the member has caught up with a leader since.
            Some(record) => record.is_new && self.epochs.current.unwrap_or(0) <= record.current,
            // ZooKeeper's members have no record either, but they have epoch files.
            None => self.epochs.accepted.is_none(),
        }
    }

    fn is_discarded(&self) -> bool {
        self.epochs.record().is_some_and(|record| record.is_discarded_at(self.epochs.current))
    }

    fn corrupt_state_file(&self) -> Option<&'static str> {
        if self.epochs.record == StoredRecord::Corrupt {
            return Some(names::EPOCH_RECORD);
        }
        self.is_log_directory_unknown.then_some(names::LOG_DIRECTORY)
    }

    /// Returns a sign that these are not the files that the record describes.
    fn foreign_data(&self, server: Option<i64>) -> Option<ForeignData> {
        let record = self.epochs.record()?;
        if let (Some(before), Some(now)) = (record.server, server)
            && before != now
        {
            return Some(ForeignData::OtherServer { before, now });
        }
        if let Some(zxid) = self.other_transaction() {
            return Some(ForeignData::OtherTransaction(zxid));
        }

        let accepted = self.epochs.accepted.unwrap_or(0);
        let promised = record.accepted;
        (accepted < promised).then_some(ForeignData::OlderCopy { accepted, promised })
    }

    /// Returns a sign that the directory once had more transactions than now.
    fn data_loss(&self, last: Zxid) -> Option<DataLoss> {
        if let Some(committed) = self.last_committed()
            && committed.zxid > last
        {
            let last = last.max(Zxid::ZERO);
            return Some(DataLoss::EndsEarly { last, committed: committed.zxid });
        }

        if let Some(zxid) = self.missing_log {
            return Some(DataLoss::MissingLogs(zxid));
        }
        if let Some(zxid) = self.missing_commit() {
            return Some(DataLoss::Hole(zxid));
        }
        if let Some(snapshot) = self.unfinished_snapshot {
            return Some(DataLoss::UnfinishedSnapshot { last, snapshot });
        }

        let promised = self.epochs.promised();
        if self.is_empty && promised >= 1 {
            return Some(DataLoss::Emptied(promised));
        }
        (last.0 < 0).then_some(DataLoss::NoDatabase)
    }
}
