//! Reads what the epoch files of a former member say about its data, so that an operator can choose
//! among the survivors of an ensemble.

use super::state_directory;
use oxkeeper_proto::{Standing, Zxid};
use oxkeeper_store::format::epoch_record::{EpochRecord, parse_epoch};
use oxkeeper_store::recovery::standing::{EpochNumbers, classify};
use oxkeeper_store::store::restore::read_if_valid;
use oxkeeper_store::{Directories, RealDisk, StartupFindings, names};

/// The epoch files of a member.
pub struct Survivor {
    epochs: EpochNumbers,
    record: Option<EpochRecord>,
}

impl Survivor {
    /// Returns `None` if the source is no data directory of a member.
    pub fn read(from: &Directories) -> Option<Self> {
        let disk = RealDisk::shared();
        let directory = state_directory(from);
        let read_epoch = |name| read_if_valid(&disk, &directory.join(name), parse_epoch);
        let epochs = EpochNumbers {
            accepted: read_epoch(names::ACCEPTED_EPOCH),
            current: read_epoch(names::CURRENT_EPOCH),
        };

        let record = read_if_valid(&disk, &directory.join(names::EPOCH_RECORD), EpochRecord::parse);
        epochs.accepted.or(epochs.current).map(|_| Self { epochs, record })
    }

    /// Returns whether only ZooKeeper has written the epoch files.
    pub(super) fn is_of_zookeeper(&self) -> bool {
        self.record.is_none()
    }

    /// Returns a note if the member had a digest mismatch that no later digest has cleared.
    pub fn mismatch_note(&self) -> Option<String> {
        let mismatch = self.record.as_ref()?.mismatch.filter(|range| range.end.is_none())?;
        Some(format!(
            "This member has recorded a digest mismatch at zxid {}. It may be the intact member, \
             because its log has the leader's digests. To restore its data, use --ignore-digests",
            mismatch.first
        ))
    }

    /// Describes the vote of the member, whose history ends with `last`.
    pub fn describe_vote(&self, last: Zxid) -> String {
        let found = StartupFindings { last, ..StartupFindings::default() };
        let verdict = classify(self.epochs, self.record.as_ref(), &found);
        let (epoch, caveat) = match verdict.standing {
            Standing::Whole => (verdict.current, ""),
            Standing::New => (0, " It has not been part of an ensemble with this data."),
            Standing::Gap => (0, " It has lost transactions, and has no vote."),
        };
        format!(
            "Vote of this member: epoch {epoch}, zxid {last}.{caveat} An election prefers the \
             highest epoch, and then the highest zxid"
        )
    }
}
