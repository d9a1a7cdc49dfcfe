//! Remembers a digest mismatch, and that the leader's snapshot has replaced the data since.

use crate::system::locks::unpoisoned;
use oxkeeper_monitor::health::ReplacedData;
use oxkeeper_proto::Zxid;
use std::sync::Mutex;

#[derive(Default)]
pub(crate) struct Replacements {
    /// The zxid of the last digest mismatch in the current tree. A snapshot from the leader clears
    /// it.
    mismatch: Mutex<Option<Zxid>>,
    /// The last replacement, for the health check `data-replaced`.
    last: Mutex<Option<ReplacedData>>,
}

impl Replacements {
    pub(crate) fn record_mismatch(&self, zxid: Zxid) {
        *unpoisoned(self.mismatch.lock()) = Some(zxid);
    }

    pub(crate) fn mismatch(&self) -> Option<Zxid> {
        *unpoisoned(self.mismatch.lock())
    }

    /// Records that the leader's snapshot has replaced the files. This is reported only if
    /// `is_requested`, which means that this server asked for the snapshot because its data had
    /// diverged. An ordinary SNAP may follow a harmless wrong digest from a ZooKeeper leader.
    /// `set_aside` names the old files.
    pub(crate) fn record_snapshot(&self, now_ms: u64, is_requested: bool, set_aside: Vec<String>) {
        let mismatch = unpoisoned(self.mismatch.lock()).take();
        if let Some(mismatch) = mismatch.filter(|_| is_requested) {
            let replaced = ReplacedData { replaced_ms: now_ms, mismatch, set_aside };
            *unpoisoned(self.last.lock()) = Some(replaced);
        }
    }

    /// Takes over the replacement from before a reload, unless there has been another since.
    pub(crate) fn inherit(&self, replaced: ReplacedData) {
        unpoisoned(self.last.lock()).get_or_insert(replaced);
    }

    pub(crate) fn last(&self) -> Option<ReplacedData> {
        unpoisoned(self.last.lock()).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_snapshot_that_was_requested_after_a_mismatch_is_remembered() {
        let replacements = Replacements::default();
        replacements.record_mismatch(Zxid(1));
        replacements.record_snapshot(10, false, Vec::new());
        replacements.record_snapshot(20, true, Vec::new());
        assert_eq!(replacements.last(), None);

        replacements.record_mismatch(Zxid(2));
        replacements.record_snapshot(30, true, Vec::new());
        replacements.record_snapshot(40, false, Vec::new());
        let last = replacements.last().expect("a replacement");
        assert_eq!((last.replaced_ms, last.mismatch), (30, Zxid(2)));
    }
}
