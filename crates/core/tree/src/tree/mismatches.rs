//! Tracks the last run of transactions whose digests differed from the tree's.

use super::Tree;
use oxkeeper_proto::{MismatchRange, MismatchRun, Zxid};

/// ZooKeeper leaders occasionally send wrong digests, even consecutively, but each is off by a
/// different amount. This many consecutive mismatches by the same amount make a run persistent.
const PERSISTENT_REPEATS: u32 = 3;

/// Two digests that should be equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DigestMismatch {
    /// Transaction after which they differ.
    pub zxid: Zxid,
    /// The digest that the transaction or snapshot says the tree should have.
    pub announced: u64,
    /// Digest of the tree.
    pub actual: u64,
    /// Whether a JVM's charset may be the cause: the tree has a non-ASCII path, no digest of this
    /// epoch has matched with such a path present, and nothing shows that transactions are missing.
    pub is_excusable: bool,
}

#[derive(Default)]
pub(crate) struct Mismatches {
    run: Option<MismatchRun>,
    /// The tree's digest minus the transaction's, at the last mismatch.
    offset: u64,
    /// The number of consecutive mismatches with that offset.
    repeats: u32,
}

impl Mismatches {
    #[inline]
    pub(crate) fn record_match(&mut self, zxid: Zxid) {
        if let Some(run) = &mut self.run {
            run.range.end.get_or_insert(zxid);
        }
    }

    #[cold]
    pub(crate) fn record(&mut self, mismatch: DigestMismatch) {
        let DigestMismatch { zxid, announced, actual, is_excusable } = mismatch;
        let open = self.run.filter(MismatchRun::is_open);

        let offset = actual.wrapping_sub(announced);
        let is_repeated = open.is_some() && offset == self.offset;
        self.repeats = if is_repeated { self.repeats.saturating_add(1) } else { 1 };
        self.offset = offset;

        self.run = Some(MismatchRun {
            range: open.map_or(MismatchRange { first: zxid, end: None }, |run| run.range),
            last: zxid,
            is_excusable: is_excusable && open.is_none_or(|run| run.is_excusable),
            is_persistent: self.repeats >= PERSISTENT_REPEATS
                || open.is_some_and(|run| run.is_persistent),
        });
    }
}

impl Tree {
    /// Returns the last run of digest mismatches, which may have ended.
    #[inline]
    pub fn last_mismatch(&self) -> Option<MismatchRun> {
        self.mismatches.run
    }

    /// Returns the run of digest mismatches that no matching digest has ended yet.
    #[inline]
    pub fn open_mismatch(&self) -> Option<MismatchRun> {
        self.mismatches.run.filter(MismatchRun::is_open)
    }

    /// Continues a run of mismatches that began at `first`, before this tree was loaded.
    pub fn resume_mismatch(&mut self, first: Zxid) {
        // Without digests, nothing could end the run.
        if !self.options.digest_enabled {
            return;
        }

        self.mismatches.run = Some(MismatchRun {
            range: MismatchRange { first, end: None },
            last: self.last_zxid.max(first),
            is_excusable: false,
            is_persistent: self.open_mismatch().is_none_or(|run| run.is_persistent),
        });
    }

    /// Notes that the leader of this transaction's epoch runs Oxkeeper, so that no charset explains
    /// a mismatch in that epoch.
    pub fn rule_out_charset(&mut self, zxid: Zxid) {
        self.set_recorded_utf8_epoch(Some(zxid.epoch()));
        if let Some(run) = self.mismatches.run.as_mut().filter(|run| run.range.contains(zxid)) {
            run.is_excusable = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TreeOptions;

    /// Completes one transaction per offset, by which its digest differs from the tree's.
    fn run_after(offsets: &[u64]) -> Option<MismatchRun> {
        let mut tree = Tree::new(TreeOptions::default());
        for (zxid, offset) in (1..).zip(offsets) {
            tree.finish(Zxid(zxid), Some(tree.digest() + offset));
        }
        tree.last_mismatch()
    }

    #[test]
    fn a_run_ends_with_the_next_matching_digest() {
        let range = |offsets| run_after(offsets).map(|run| (run.range.first.0, run.range.end));
        assert_eq!(range(&[0, 0]), None);
        assert_eq!(range(&[0, 7, 8]), Some((2, None)));
        assert_eq!(range(&[0, 7, 8, 0, 0]), Some((2, Some(Zxid(4)))));
        assert_eq!(range(&[7, 0, 7]), Some((3, None)));
    }

    #[test]
    fn three_equal_offsets_in_a_row_make_a_run_persistent() {
        let is_persistent = |offsets| run_after(offsets).expect("a run").is_persistent;
        assert!(!is_persistent(&[1, 0, 1, 1, 2, 3, 4, 4, 0, 4, 4]));
        assert!(is_persistent(&[1, 4, 4, 4]));
        assert!(is_persistent(&[4, 4, 4, 5]));
    }
}
