//! The in-memory end of the transaction log: uncommitted proposals, and recent commits for
//! synchronising learners.
//!
//! It survives role changes. The storage layer maintains the log on disk by executing
//! [`Output::Append`] and [`DiskStep::Truncate`].
//!
//! The *tail* consists of the transactions that are logged but not committed. The *base* is the
//! last transaction before those in memory. A *mark* is the hash of a transaction's header, and a
//! *milestone* is a zxid with its mark. Transactions are stored as pairs of zxid and payload.

pub(crate) mod check;
pub(crate) mod epochs;
pub(crate) mod restore;

use crate::interface::output::{DiskStep, Output};
use bytes::Bytes;
use oxkeeper_proto::{EpochStarts, Mark, Milestone, Zxid, mutant};
use std::collections::VecDeque;

/// The end of a history, from which it can be restored.
#[derive(Clone, Debug, Default)]
pub(crate) struct HistoryEnd {
    /// Its last transaction.
    pub at: Milestone,
    /// The first transaction of each epoch.
    pub epoch_starts: EpochStarts,
}

/// The result of looking up a zxid in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// The history has a transaction with this mark.
    At(Mark),
    /// The history has no transaction with this zxid, but has later ones.
    Absent,
    /// The history ends before this zxid.
    Beyond,
    /// The zxid is older than the transactions in memory.
    Earlier,
}

/// The history of a server.
///
/// A transaction counts as *committed* here once it was given to the tree. That does not prove that
/// a quorum has committed it: a start applies the whole log, and a catch-up may apply the history
/// of a leader that is never established. Commits are *final* only while this server serves.
/// `last_committed` and the cache `committed` include all commits, whereas `last_final_commit` and
/// `committed_on_disk` name only final ones.
#[derive(Clone)]
pub(crate) struct History {
    /// Committed transactions for learners that were briefly away: oldest first, without a hole,
    /// bounded by `cache_entries` and `cache_bytes`.
    committed: VecDeque<(Zxid, Bytes)>,
    /// The total size of the payloads in `committed`.
    committed_bytes: usize,
    /// The transaction before the first of `committed`.
    base: Zxid,
    /// The mark of the transaction `base`; `Mark::UNKNOWN` if this server has not seen its header.
    base_mark: Mark,
    /// The first transaction of each epoch.
    epoch_starts: EpochStarts,
    /// The last transaction that is both finally committed and durable here, as recovered at
    /// startup or saved at the end of a role. While commits are final this field lags behind, so
    /// read it through `last_committed_on_disk`.
    committed_on_disk: Option<Milestone>,
    /// Whether commits are final, which they are while this server is an established leader or a
    /// learner that is up to date.
    are_commits_final: bool,
    /// The last committed zxid at the end of the last role whose commits were final.
    last_final_commit: Option<Zxid>,
    /// Transactions that are logged and not committed, oldest first. Flow control on the ensemble's
    /// client connections limits their number.
    tail: VecDeque<(Zxid, Bytes)>,
    /// The last zxid that was given to the log. It need not be durable yet.
    last_logged: Zxid,
    /// The last zxid that was given to the tree, whether or not that commit is final.
    last_committed: Zxid,
    /// The last zxid that the disk has reported as fsynced.
    durable: Zxid,
    cache_entries: usize,
    cache_bytes: usize,
}

impl History {
    /// Returns a history that ends with `last` and has no transaction in memory. Everything up to
    /// `last` counts as durable and committed.
    pub(crate) fn new(last: Zxid, cache_entries: usize, cache_bytes: usize) -> Self {
        Self {
            committed: VecDeque::new(),
            committed_bytes: 0,
            base: last,
            base_mark: Mark::UNKNOWN,
            epoch_starts: EpochStarts::default(),
            committed_on_disk: None,
            are_commits_final: false,
            last_final_commit: None,
            tail: VecDeque::new(),
            last_logged: last,
            last_committed: last,
            durable: last,
            cache_entries,
            cache_bytes,
        }
    }

    /// The last zxid that was given to the log.
    pub(crate) fn last_logged(&self) -> Zxid {
        self.last_logged
    }

    /// The zxid of the last [`Output::Commit`].
    pub(crate) fn last_committed(&self) -> Zxid {
        self.last_committed
    }

    /// The last zxid that is known to be durable.
    pub(crate) fn durable(&self) -> Zxid {
        self.durable
    }

    /// The number of transactions that are not committed.
    pub(crate) fn outstanding(&self) -> usize {
        self.tail.len()
    }

    /// The first zxid that is not committed.
    pub(crate) fn first_outstanding(&self) -> Option<Zxid> {
        self.tail.front().map(|(zxid, _)| *zxid)
    }

    /// The first zxid after this one that is not committed.
    #[inline]
    pub(crate) fn next_outstanding(&self, after: Zxid) -> Option<Zxid> {
        // While serving, the answer is the first entry of the tail. Only a catch-up, which leaves
        // committed transactions in the tail, needs the binary search.
        let first = self.first_outstanding().filter(|first| *first > after);
        first.or_else(|| self.tail_after(after).next().map(|(zxid, _)| *zxid))
    }

    /// Returns whether a transaction is logged and not committed.
    pub(crate) fn is_outstanding(&self, zxid: Zxid) -> bool {
        self.tail.binary_search_by_key(&zxid, |(zxid, _)| *zxid).is_ok()
    }

    /// The transactions after a zxid that are not committed.
    pub(crate) fn tail_after(&self, zxid: Zxid) -> impl Iterator<Item = &(Zxid, Bytes)> {
        self.tail.range(self.tail.partition_point(|(z, _)| *z <= zxid)..)
    }

    /// The zxid before the first transaction in memory.
    pub(crate) fn base(&self) -> Zxid {
        self.base
    }

    /// The first transaction of each epoch.
    pub(crate) fn epoch_starts(&self) -> &EpochStarts {
        &self.epoch_starts
    }

    /// Looks up a zxid in memory.
    pub(crate) fn lookup(&self, zxid: Zxid) -> Lookup {
        if zxid == self.base {
            return Lookup::At(self.base_mark);
        }
        if zxid < self.base {
            return Lookup::Earlier;
        }
        if zxid > self.last_logged {
            return Lookup::Beyond;
        }

        let found = [&self.committed, &self.tail].into_iter().find_map(|part| {
            let at = part.binary_search_by_key(&zxid, |(zxid, _)| *zxid).ok()?;
            Some(Mark::of(&part[at].1))
        });
        found.map_or(Lookup::Absent, Lookup::At)
    }

    /// The end of the history.
    pub(crate) fn end(&self) -> HistoryEnd {
        let mark = match self.lookup(self.last_logged) {
            Lookup::At(mark) => mark,
            _ => Mark::UNKNOWN,
        };
        HistoryEnd {
            at: Milestone { zxid: self.last_logged, mark },
            epoch_starts: self.epoch_starts.clone(),
        }
    }

    /// Sets the last finally committed transaction to the value that was recovered from disk at
    /// startup.
    pub(crate) fn set_committed_on_disk(&mut self, committed_on_disk: Option<Milestone>) {
        self.committed_on_disk = committed_on_disk;
    }

    /// Returns the last transaction that is both finally committed and durable here. The server
    /// persists this value, and refuses a leader that lacks the transaction (`committed-stays`).
    pub(crate) fn last_committed_on_disk(&self) -> Option<Milestone> {
        if !self.are_commits_final {
            return self.committed_on_disk;
        }

        // Count the cached commits that are durable; the last of them is the answer. If there is
        // none, the answer is the base, which precedes the cache. If not even the base is durable,
        // the saved value still applies.
        let durable_count = self.committed.partition_point(|(zxid, _)| *zxid <= self.durable);
        let at = match durable_count {
            0 if self.base <= self.durable => Milestone { zxid: self.base, mark: self.base_mark },
            0 => return self.committed_on_disk,
            count => {
                let (zxid, payload) = &self.committed[count - 1];
                Milestone::of(*zxid, payload)
            }
        };
        // Zxid 0 stands for an empty history, and is not a transaction.
        if at.zxid > Zxid::ZERO { Some(at) } else { self.committed_on_disk }
    }

    /// Makes commits final: a leader is established, or a learner up to date.
    pub(crate) fn mark_commits_final(&mut self) {
        self.are_commits_final = true;
    }

    /// Marks commits as provisional again when the role ends, until the next
    /// [`History::mark_commits_final`].
    pub(crate) fn mark_commits_provisional(&mut self) {
        self.committed_on_disk = self.last_committed_on_disk();
        let were_commits_final = std::mem::take(&mut self.are_commits_final);
        if were_commits_final {
            self.last_final_commit = Some(self.last_committed);
        }
    }

    /// Returns whether a quorum is known to have committed all that was given to the tree. That is
    /// not always so: a start applies the whole log, and a catch-up may apply the history of a
    /// leader that is never established.
    pub(crate) fn is_tree_committed(&self) -> bool {
        let known = [self.last_final_commit, self.committed_on_disk.map(|at| at.zxid)];
        self.are_commits_final || known.contains(&Some(self.last_committed))
    }

    /// The transactions in memory up to a zxid, oldest first.
    pub(crate) fn cached_through(
        &self,
        through: Zxid,
    ) -> impl DoubleEndedIterator<Item = &(Zxid, Bytes)> {
        let committed = self.committed.partition_point(|(z, _)| *z <= through);
        let tail = self.tail.partition_point(|(z, _)| *z <= through);
        self.committed.range(..committed).chain(self.tail.range(..tail))
    }

    /// Returns whether a zxid may follow the last one: as its successor, or as the first of a later
    /// epoch (`zxids-are-consecutive`). A standalone ZooKeeper server that counts past the end of
    /// an epoch makes a transaction with counter 0.
    pub(crate) fn is_next(&self, zxid: Zxid) -> bool {
        zxid.0 > self.last_logged.0
            && (zxid.0 == self.last_logged.0.wrapping_add(1)
                || (zxid.counter() == 1 && zxid.epoch() > self.last_logged.epoch()))
    }

    /// Gives a transaction to the log.
    pub(crate) fn append(&mut self, zxid: Zxid, payload: Bytes, outputs: &mut VecDeque<Output>) {
        self.add(zxid, payload.clone());
        outputs.push_back(Output::Append { zxid, payload });
    }

    /// Records a transaction that the caller gives to the log.
    #[inline]
    pub(crate) fn add(&mut self, zxid: Zxid, payload: Bytes) {
        debug_assert!(zxid > self.last_logged);
        self.epoch_starts.note(self.last_logged, zxid, &payload);
        self.last_logged = zxid;
        self.tail.push_back((zxid, payload));
    }

    /// Records that the log is durable up to a zxid. Reports about transactions that were truncated
    /// since are ignored.
    pub(crate) fn mark_durable(&mut self, through: Zxid) {
        self.durable = self.durable.max(through.min(self.last_logged));
    }

    /// Records that the whole log is durable.
    pub(crate) fn mark_all_durable(&mut self) {
        self.durable = self.last_logged;
    }

    /// Commits the first transaction that is not committed.
    pub(crate) fn commit_first(&mut self, outputs: &mut VecDeque<Output>) {
        let (zxid, payload) = self.tail.pop_front().expect("the caller has looked");
        self.last_committed = zxid;

        // A transaction that is not cached, or is evicted from the cache, becomes the new base.
        if self.cache_entries == 0 {
            self.base = zxid;
            self.base_mark = Mark::of(&payload);
        } else {
            self.committed_bytes += payload.len();
            self.committed.push_back((zxid, payload.clone()));
            while self.committed.len() > self.cache_entries
                || self.committed_bytes > self.cache_bytes
            {
                let Some((zxid, payload)) = self.committed.pop_front() else { break };
                self.committed_bytes -= payload.len();
                self.base = zxid;
                self.base_mark = Mark::of(&payload);
            }
        }

        outputs.push_back(Output::Commit { zxid, payload });
    }

    /// Commits all transactions up to a zxid.
    pub(crate) fn commit_through(&mut self, through: Zxid, outputs: &mut VecDeque<Output>) {
        while self.first_outstanding().is_some_and(|first| first <= through) {
            self.commit_first(outputs);
        }
    }

    /// Commits all transactions up to a zxid, and moves them into `commits`, which must be empty.
    /// The transactions bypass the cache for learners, so this may be called only if that cache is
    /// disabled, as on a standalone server.
    pub(crate) fn commit_into(&mut self, through: Zxid, commits: &mut VecDeque<(Zxid, Bytes)>) {
        debug_assert!(self.cache_entries == 0 && commits.is_empty());
        // If the whole tail is committed, swapping the queues avoids moving each entry.
        if self.last_logged <= through {
            std::mem::swap(&mut self.tail, commits);
        } else {
            commits
                .extend(self.tail.drain(..self.tail.partition_point(|(zxid, _)| *zxid <= through)));
        }

        if let Some((zxid, payload)) = commits.back() {
            self.last_committed = *zxid;
            self.base = *zxid;
            self.base_mark = Mark::of(payload);
        }
    }

    /// Truncates the history after a transaction.
    pub(crate) fn truncate(&mut self, to: Milestone, outputs: &mut VecDeque<Output>) {
        self.cut(to.zxid);
        outputs.push_back(Output::Disk(DiskStep::Truncate(to)));
    }

    /// Removes the transactions after `zxid` from memory.
    fn cut(&mut self, zxid: Zxid) {
        self.tail.truncate(self.tail.partition_point(|(z, _)| *z <= zxid));
        while self.committed.back().is_some_and(|(z, _)| *z > zxid) {
            let (_, payload) = self.committed.pop_back().expect("there is a last");
            self.committed_bytes -= payload.len();
        }
        if zxid < self.base {
            self.base = zxid;
            self.base_mark = Mark::UNKNOWN;
        }

        self.epoch_starts.cut(zxid);
        self.last_logged = zxid;
        self.last_committed = self.last_committed.min(zxid);

        // `roles-do-not-overlap`: what is appended after the cut may have zxids that were durable
        // before. It must not be acknowledged until the disk reports it again.
        if !mutant!(StaleReportCounts) {
            self.durable = self.durable.min(zxid);
        }
    }

    /// Replaces the history by a snapshot of this zxid.
    pub(crate) fn install(
        &mut self,
        zxid: Zxid,
        mut epoch_starts: EpochStarts,
        outputs: &mut VecDeque<Output>,
    ) {
        // The leader's list also covers the transactions after the snapshot. Drop those entries;
        // they are added again when the transactions arrive.
        epoch_starts.cut(zxid);
        self.reset(&HistoryEnd { at: Milestone { zxid, mark: Mark::UNKNOWN }, epoch_starts });
        outputs.push_back(Output::Disk(DiskStep::InstallSnapshot(zxid)));
    }

    /// Replaces the history by one that ends at `end` and has no transaction in memory. Only the
    /// result of `last_committed_on_disk` is carried over from the old history.
    pub(crate) fn reset(&mut self, end: &HistoryEnd) {
        let committed_on_disk = self.last_committed_on_disk();
        *self = Self {
            base_mark: end.at.mark,
            epoch_starts: end.epoch_starts.clone(),
            committed_on_disk,
            ..Self::new(end.at.zxid, self.cache_entries, self.cache_bytes)
        };
    }

    /// Marks the transactions after `applied` as not committed, after a reload. `tail` must contain
    /// them. They still count as durable.
    pub(crate) fn restore_tail(&mut self, applied: Milestone, tail: Vec<(Zxid, Bytes)>) {
        let Some((last, _)) = tail.last() else { return };
        debug_assert!(*last == self.last_logged && self.committed.is_empty());
        self.base = applied.zxid;
        self.base_mark = applied.mark;
        self.last_committed = applied.zxid;
        self.tail = tail.into();
    }

    /// Drops everything from `from` on after a failed log write. Returns whether anything was
    /// dropped.
    pub(crate) fn withdraw(&mut self, from: Zxid, outputs: &mut VecDeque<Output>) -> bool {
        if self.last_logged < from {
            return false;
        }

        let last_kept = self
            .tail
            .iter()
            .rev()
            .map(|(zxid, _)| *zxid)
            .find(|zxid| *zxid < from)
            .unwrap_or(self.last_committed);
        self.cut(last_kept);

        outputs.retain(|output| !matches!(output, Output::Append { zxid, .. } if *zxid >= from));
        outputs.push_back(Output::Withdrawn { zxid: from });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(entries: usize) -> (History, VecDeque<Output>) {
        let mut history = History::new(Zxid::new(1, 2), entries, 1000);
        let mut outputs = VecDeque::new();
        for counter in 3..=8 {
            history.append(Zxid::new(1, counter), Bytes::from_static(b"payload"), &mut outputs);
        }
        history.commit_through(Zxid::new(1, 6), &mut outputs);
        (history, outputs)
    }

    fn counters(history: &History) -> Vec<u32> {
        history.cached_through(history.last_logged()).map(|(zxid, _)| zxid.counter()).collect()
    }

    #[test]
    fn the_commit_cache_holds_the_latest_transactions_without_gaps() {
        for (entries, base, known) in [
            (0, 6, vec![7, 8]),
            (1, 5, vec![6, 7, 8]),
            (3, 3, vec![4, 5, 6, 7, 8]),
            (9, 2, vec![3, 4, 5, 6, 7, 8]),
        ] {
            let (history, _) = filled(entries);
            assert_eq!(
                (history.base(), counters(&history)),
                (Zxid::new(1, base), known),
                "{entries} entries"
            );
        }
        let mut history = History::new(Zxid::ZERO, 100, 20);
        let mut outputs = VecDeque::new();
        for counter in 1..=5 {
            history.append(Zxid::new(0, counter), Bytes::from_static(b"payload"), &mut outputs);
            history.commit_first(&mut outputs);
        }
        assert_eq!(
            (history.base(), counters(&history)),
            (Zxid(3), vec![4, 5]),
            "20 bytes hold two payloads"
        );
    }

    #[test]
    fn truncation_shortens_the_tail_and_the_cache() {
        for (to, base, known, committed) in [
            (7, 3, vec![4, 5, 6, 7], 6),
            (6, 3, vec![4, 5, 6], 6),
            (4, 3, vec![4], 4),
            (3, 3, vec![], 3),
            (1, 1, vec![], 1),
        ] {
            let (mut history, mut outputs) = filled(3);
            history.mark_durable(Zxid::new(1, 8));
            history.truncate(Milestone::unmarked(Zxid::new(1, to)), &mut outputs);
            assert_eq!(
                (history.base(), counters(&history)),
                (Zxid::new(1, base), known),
                "cut behind {to}"
            );
            assert_eq!(history.last_committed(), Zxid::new(1, committed));
            assert_eq!(
                (history.last_logged(), history.durable()),
                (Zxid::new(1, to), Zxid::new(1, to))
            );
            history.mark_durable(Zxid::new(1, 8));
            assert_eq!(history.durable(), Zxid::new(1, to), "an old report proves nothing");
        }
    }

    #[test]
    fn the_next_zxid_is_the_successor_or_the_first_of_a_later_epoch() {
        let history = History::new(Zxid::new(2, 7), 0, 0);
        for (zxid, is_next) in [
            (Zxid::new(2, 8), true),
            (Zxid::new(2, 7), false),
            (Zxid::new(2, 9), false),
            (Zxid::new(3, 1), true),
            (Zxid::new(5, 1), true),
            (Zxid::new(3, 0), false),
            (Zxid::new(3, 2), false),
            (Zxid::new(1, 1), false),
            (Zxid(-1), false),
        ] {
            assert_eq!(history.is_next(zxid), is_next, "{zxid}");
        }
        assert!(
            History::new(Zxid::new(2, u32::MAX), 0, 0).is_next(Zxid::new(3, 0)),
            "Java's single server counts on"
        );
        assert!(!History::new(Zxid(i64::MAX), 0, 0).is_next(Zxid(i64::MIN)));
        assert!(History::new(Zxid::new(3, 0), 0, 0).is_next(Zxid::new(3, 1)));
    }

    #[test]
    fn only_final_and_durable_commits_count_as_committed_on_disk() {
        let mut history = History::new(Zxid::new(1, 2), 2, 1000);
        let mut outputs = VecDeque::new();
        let payload = |counter: u32| Bytes::from(vec![counter as u8; 32]);
        let milestone =
            |counter: u32| Some(Milestone::of(Zxid::new(1, counter), &payload(counter)));
        let earlier = milestone(1);
        history.set_committed_on_disk(earlier);
        for counter in 3..=8 {
            history.append(Zxid::new(1, counter), payload(counter), &mut outputs);
        }
        history.commit_through(Zxid::new(1, 7), &mut outputs);
        assert_eq!(history.last_committed_on_disk(), earlier, "a leader may still give it up");
        history.mark_commits_final();
        assert_eq!(history.last_committed_on_disk(), earlier, "nothing new is durable");
        for (durable, committed_on_disk) in [(5, 5), (6, 6), (8, 7)] {
            history.mark_durable(Zxid::new(1, durable));
            assert_eq!(history.last_committed_on_disk(), milestone(committed_on_disk));
        }
        history.mark_commits_provisional();
        history.reset(&HistoryEnd::default());
        assert_eq!(history.last_committed_on_disk(), milestone(7), "whatever takes its place");
    }

    #[test]
    fn refused_transactions_are_withdrawn() {
        let (mut history, mut outputs) = filled(3);
        assert!(!history.withdraw(Zxid::new(1, 9), &mut outputs));
        assert!(history.withdraw(Zxid::new(1, 8), &mut outputs));
        assert_eq!(history.last_logged(), Zxid::new(1, 7));
        assert!(history.withdraw(Zxid::new(1, 7), &mut outputs));
        assert_eq!((history.last_logged(), history.outstanding()), (Zxid::new(1, 6), 0));
        assert!(
            !outputs
                .iter()
                .any(|o| matches!(o, Output::Append { zxid, .. } if *zxid > Zxid::new(1, 6)))
        );
    }
}
