//! Transaction fingerprints that detect diverged histories, and the types that describe whether a
//! server may have lost data.
//!
//! No epoch has two leaders, so within one ensemble a zxid identifies a transaction and everything
//! before it. That stops being true when an operator restores a backup, or copies a directory from
//! another ensemble: both histories then count through the same zxids. So members also compare a
//! hash of the transaction, its [`Mark`]. Equal zxids with different marks mean two histories. See
//! `docs/internals/lost-data.md`.

use crate::txn::HEADER_LENGTH;
use crate::zxid::Zxid;

/// A hash of a transaction's header (session, cxid, zxid, time, type). All members log the same
/// header, ZooKeeper servers too, so they all have the same mark for a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Mark(pub u64);

impl Mark {
    /// The mark of a transaction whose header is not available, because the server has only a
    /// snapshot that includes it.
    pub const UNKNOWN: Mark = Mark(0);

    /// Computes the mark of a logged transaction. The hash is cheap (four multiplications), because
    /// it may be computed on the commit path.
    pub fn of(payload: &[u8]) -> Self {
        let Some(header) = payload.get(..HEADER_LENGTH) else { return Self::UNKNOWN };
        let words = header.as_chunks().0.iter().map(|word| u64::from_be_bytes(*word));
        let mixed = words.fold(0xcbf2_9ce4_8422_2325_u64, |sum, word| {
            let sum = (sum ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            sum ^ (sum >> 32)
        });
        // 0 is reserved for `UNKNOWN`.
        Self(mixed.max(1))
    }

    /// Returns whether both marks are known and belong to different transactions.
    pub fn differs(self, other: Self) -> bool {
        self != Self::UNKNOWN && other != Self::UNKNOWN && self != other
    }

    /// Returns whether both marks are known and belong to the same transaction.
    pub fn is_same(self, other: Self) -> bool {
        self != Self::UNKNOWN && self == other
    }
}

/// A transaction of a history, identified by zxid and mark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Milestone {
    /// zxid of the transaction.
    pub zxid: Zxid,
    /// Mark of the transaction.
    pub mark: Mark,
}

impl Milestone {
    /// Names a transaction by its zxid alone, as ZooKeeper does.
    pub const fn unmarked(zxid: Zxid) -> Self {
        Self { zxid, mark: Mark::UNKNOWN }
    }

    /// Describes a logged transaction.
    pub fn of(zxid: Zxid, payload: &[u8]) -> Self {
        Self { zxid, mark: Mark::of(payload) }
    }
}

/// Whether a member may have lost data, which decides whether its vote counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// The member has no evidence of lost data, so it votes normally.
    #[default]
    Whole,
    /// The server's data directory is empty or restored from a backup, or the server has run
    /// standalone. It may be a member that has lost its disk, so its vote counts only if no voter
    /// with a later history can be missing (`newcomer-waits`).
    New,
    /// The server's files prove that transactions are missing from them. The server has no vote
    /// until it has caught up with a leader (`gap-has-no-vote`).
    Gap,
}

/// What a member's data is worth in an election. It refines [`Standing`], and has one value for
/// each row of the table in `docs/internals/lost-data.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataState {
    /// Nothing was lost.
    Whole,
    /// The server has not been part of an ensemble with this data.
    New,
    /// The same, and the data is only a restored snapshot.
    Restored,
    /// Transactions are missing.
    Gap,
    /// The tree is not the result of the history.
    Diverged,
}

/// A member's vote for itself. An election prefers the higher epoch, and then the higher zxid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnVote {
    /// The epoch of the vote.
    pub epoch: i64,
    /// The last zxid, or -1 for a member that has no vote.
    pub zxid: Zxid,
}

impl DataState {
    /// The epoch in the vote of a restored member.
    pub const RESTORED_EPOCH: i64 = 0;

    /// Returns the vote of a member with this current epoch and last zxid.
    pub fn vote(self, current: i64, last: Zxid) -> OwnVote {
        match self {
            Self::Whole | Self::New => OwnVote { epoch: current, zxid: last },
            // `restored-votes-lowest`: the epoch of a backup must not outrank the members of the
            // ensemble.
            Self::Restored => OwnVote { epoch: Self::RESTORED_EPOCH, zxid: last },
            // `gap-has-no-vote`: the member may have acknowledged writes that its files no longer
            // contain. With its vote, a quorum could elect a leader that lacks them.
            Self::Gap | Self::Diverged => OwnVote { epoch: current, zxid: Zxid(-1) },
        }
    }

    /// Returns the standing, which decides whether the member counts for a new epoch.
    pub fn standing(self) -> Standing {
        match self {
            Self::Whole => Standing::Whole,
            Self::New | Self::Restored => Standing::New,
            Self::Gap | Self::Diverged => Standing::Gap,
        }
    }
}

/// The first transaction of each epoch from some epoch on, oldest first.
///
/// This list is kept when logs are purged. Two members can therefore compare their histories in an
/// epoch of which one of them has only a snapshot. An entry with zxid 0 says that the history began
/// empty, so that no epoch is missing from the list. A first entry with another zxid and no mark
/// says that it began with a restored snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochStarts(Vec<Milestone>);

/// The beginning of an epoch within a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochStart {
    /// The epoch is older than those in the list.
    Unknown,
    /// The history has no transaction of this epoch.
    Absent,
    /// The first transaction of the epoch.
    At(Milestone),
}

impl EpochStarts {
    /// Length of the longest list. The oldest epochs are removed first.
    const MAX_ENTRIES: usize = 256;

    /// Creates the list of an empty history, of which everything is known.
    pub fn for_empty_history() -> Self {
        Self(vec![Milestone::default()])
    }

    /// Creates the list of a history that begins with a restored snapshot.
    pub fn for_restored_snapshot(snapshot: Zxid) -> Self {
        Self(vec![Milestone::unmarked(snapshot)])
    }

    /// Returns the zxid of the restored snapshot with which the history begins.
    pub fn restore_point(&self) -> Option<Zxid> {
        let first = self.0.first()?;
        (first.zxid > Zxid::ZERO && first.mark == Mark::UNKNOWN).then_some(first.zxid)
    }

    /// Returns whether the history was restored, and has no later epoch.
    pub fn is_freshly_restored(&self) -> bool {
        self.0.len() == 1 && self.restore_point().is_some()
    }

    /// Creates a list from transactions, oldest first. If they are not in order, the list is empty.
    pub fn new(list: Vec<Milestone>) -> Self {
        let in_order = list.windows(2).all(|pair| pair[0].zxid < pair[1].zxid);
        if in_order { Self(list) } else { Self::default() }
    }

    /// Returns the transactions, oldest first.
    pub fn list(&self) -> &[Milestone] {
        &self.0
    }

    /// Records the transaction `zxid` if it is the first of its epoch. `last` is the zxid of the
    /// transaction before it.
    pub fn note(&mut self, last: Zxid, zxid: Zxid, payload: &[u8]) {
        // A standalone server writes its first transaction in epoch 0, which is also the epoch of
        // the empty history. Comparing epochs would miss that transaction.
        let is_very_first =
            || last == Zxid::ZERO && self.0.last().is_some_and(|known| known.zxid == last);
        if zxid.epoch() != last.epoch() || is_very_first() {
            if self.0.len() >= Self::MAX_ENTRIES {
                self.0.remove(0);
            }
            self.0.push(Milestone::of(zxid, payload));
        }
    }

    /// Combines this recorded list, up to a snapshot, with the list that was read from the log
    /// after that snapshot.
    #[must_use]
    pub fn joined(mut self, snapshot: Zxid, log: Self) -> Self {
        self.cut(snapshot);
        let is_origin = |start: &Milestone| start.zxid == Zxid::ZERO;
        let is_log_complete = log.0.first().is_some_and(is_origin);

        // If the recorded list ends before the snapshot's epoch, other software, such as ZooKeeper,
        // has written the epochs in between. A joined list would report those epochs as absent, and
        // a leader would then reject every learner that has one of them. So only the log's list is
        // used.
        let reaches_snapshot = self
            .0
            .last()
            .is_some_and(|last| last.zxid.epoch() == snapshot.epoch() && !is_origin(last));
        if is_log_complete || !reaches_snapshot {
            return log;
        }
        self.extended(&log)
    }

    /// Returns the first epoch start in this list that is after `snapshot` and not after `through`,
    /// but is not in `log`, the list that was read from the log files. A result means that a log
    /// file is missing.
    pub fn missing_in(&self, snapshot: Zxid, log: &Self, through: Zxid) -> Option<Zxid> {
        // A list that has reached its maximum length may have dropped its oldest epochs, so a
        // missing entry proves nothing.
        if log.0.len() >= Self::MAX_ENTRIES {
            return None;
        }

        let is_expected = |zxid: Zxid| zxid > snapshot && zxid <= through;
        let is_in_log = |zxid: Zxid| log.0.iter().any(|start| start.zxid == zxid);
        self.0.iter().map(|start| start.zxid).find(|zxid| is_expected(*zxid) && !is_in_log(*zxid))
    }

    /// Appends the entries of `later` that come after the last entry of this list.
    #[must_use]
    pub fn extended(mut self, later: &Self) -> Self {
        let known = self.0.last().map_or(Zxid(-1), |last| last.zxid);
        self.0.extend(later.0.iter().filter(|start| start.zxid > known));
        let surplus = self.0.len().saturating_sub(Self::MAX_ENTRIES);
        self.0.drain(..surplus);
        self
    }

    /// Removes the entries after `zxid`, for a history that was truncated there.
    pub fn cut(&mut self, zxid: Zxid) {
        self.0.retain(|start| start.zxid <= zxid);
    }

    /// Returns the beginning of an epoch.
    pub fn start_of_epoch(&self, epoch: u32) -> EpochStart {
        if self.0.first().is_none_or(|oldest| oldest.zxid.epoch() > epoch) {
            return EpochStart::Unknown;
        }
        let of_epoch =
            self.0.iter().find(|start| start.zxid.epoch() == epoch && start.zxid != Zxid::ZERO);
        of_epoch.map_or(EpochStart::Absent, |start| EpochStart::At(*start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload(zxid: Zxid, time: i64) -> Vec<u8> {
        let mut payload = vec![0; HEADER_LENGTH];
        payload[12..20].copy_from_slice(&zxid.0.to_be_bytes());
        payload[20..28].copy_from_slice(&time.to_be_bytes());
        payload
    }

    #[test]
    fn the_mark_hashes_the_whole_txn_header_and_not_the_body() {
        let mut payload = payload(Zxid::new(1, 1), 1_700_000_000_000);
        let mark = Mark::of(&payload);
        for at in 0..HEADER_LENGTH {
            for bit in 0..8 {
                payload[at] ^= 1 << bit;
                assert!(Mark::of(&payload).differs(mark), "byte {at}, bit {bit}");
                payload[at] ^= 1 << bit;
            }
        }
        payload.extend_from_slice(b"more");
        assert!(Mark::of(&payload).is_same(mark));
        assert_eq!(Mark::of(&payload[..31]), Mark::UNKNOWN);
        assert!(!Mark::UNKNOWN.differs(mark) && !Mark::UNKNOWN.is_same(Mark::UNKNOWN));
    }

    #[test]
    fn epoch_starts_distinguish_absent_from_unknown_epochs() {
        let z = Zxid::new;
        let mut begins = EpochStarts::for_empty_history();
        let mut last = Zxid::ZERO;
        for zxid in [z(0, 1), z(0, 2), z(2, 1), z(2, 2), z(5, 1)] {
            begins.note(last, zxid, &payload(zxid, 7));
            last = zxid;
        }
        let at = |begins: &EpochStarts, epoch| match begins.start_of_epoch(epoch) {
            EpochStart::At(begin) => Some(begin.zxid),
            _ => None,
        };
        assert_eq!(
            [0, 2, 5].map(|epoch| at(&begins, epoch)),
            [z(0, 1), z(2, 1), z(5, 1)].map(Some)
        );
        assert_eq!([1, 3, 6].map(|epoch| begins.start_of_epoch(epoch)), [EpochStart::Absent; 3]);
        let log = EpochStarts::new(vec![Milestone { zxid: z(6, 1), mark: Mark(1) }]);
        assert_eq!(begins.clone().joined(z(5, 3), log.clone()).list().len(), 5);
        assert_eq!(
            begins.clone().joined(z(7, 3), log.clone()),
            log,
            "epoch 7 was written by somebody else"
        );
        assert_eq!(
            EpochStarts::for_empty_history().joined(z(0, 3), log.clone()),
            log,
            "the first transaction was not written down"
        );
        begins.cut(z(2, 2));
        assert_eq!(begins.start_of_epoch(5), EpochStart::Absent);
        let mut later = EpochStarts::default();
        later.note(z(2, 9), z(3, 1), &payload(z(3, 1), 7));
        assert_eq!((later.start_of_epoch(2), at(&later, 3)), (EpochStart::Unknown, Some(z(3, 1))));
        assert_eq!(EpochStarts::default().start_of_epoch(0), EpochStart::Unknown);
    }
}
