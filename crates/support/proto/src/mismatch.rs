//! Describes consecutive transactions whose digests differ from the tree's. One wrong znode makes
//! every later digest differ, so mismatches come in *runs*, which end with a matching digest.

use crate::zxid::Zxid;

/// The zxids of a run of digest mismatches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MismatchRange {
    /// The first transaction whose digest differed.
    pub first: Zxid,
    /// The next transaction whose digest matched; `None` while the run is open.
    pub end: Option<Zxid>,
}

impl MismatchRange {
    /// Returns whether a zxid lies in the run.
    pub fn contains(self, zxid: Zxid) -> bool {
        self.first <= zxid && self.end.is_none_or(|end| zxid < end)
    }
}

/// A run of digest mismatches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MismatchRun {
    /// Where it begins and ends.
    pub range: MismatchRange,
    /// The last transaction whose digest differed.
    pub last: Zxid,
    /// Whether a JVM's charset may explain every mismatch of the run.
    pub is_excusable: bool,
    /// Whether the run is more than one of the wrong digests that ZooKeeper leaders occasionally
    /// send.
    pub is_persistent: bool,
}

impl MismatchRun {
    /// Returns whether no digest has matched since the run began.
    pub fn is_open(&self) -> bool {
        self.range.end.is_none()
    }
}
