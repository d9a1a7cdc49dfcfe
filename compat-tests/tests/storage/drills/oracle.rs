//! Decides which writes the servers must have, given the files that they have lost.
//!
//! A server has *lost its files* if it was wiped or restored, or if files were deleted and it
//! reported no repair. The log line `Data files are intact again` is such a report. So is exit code
//! 0, unless the server had no permission to read its directory.
//!
//! | lost in a round | recovery | writes that must survive |
//! |---|---|---|
//! | nothing | free space, `chown`, start | all acknowledged |
//! | one of three, wiped or restored | also resynchronise it, if it cannot join | all acknowledged |
//! | one of three, unrepaired | also resynchronise a diverged member | those of earlier rounds, and those after the loss |
//! | two of three, wiped or restored | rebuild from the third | those of earlier rounds |
//! | two of three, any unrepaired | rebuild from the third | those after the rebuild |
//! | all, or the only server | restore the backup or rescue snapshot | those in it; later ones must be gone |
//!
//! The weaker rules for ensembles follow from the limits of detecting lost data. In addition:
//!
//! - A server that has lost no files starts and serves again; only after a move may it need a new
//!   `myid`. No server or tool crashes.
//! - All servers have the same writes, including unacknowledged ones.
//! - Writes continue on a quorum without faults, and on all servers if directories were only moved
//!   or given to root.
//! - A server with a moved, wiped or unreadable directory reports `files-damaged`, and refuses a
//!   reload without advice to restart. It never undoes a wipe.
//! - Backups, purges and reloads succeed while there is no fault.
//!
//! Drills do not cover power loss, partitions or reconfiguration; the simulator does.

use std::ops::Range;

pub(super) use crate::drills::workload::Writes;

/// How a server lost its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    /// It was wiped or restored, which it must detect.
    Replaced,
    /// Deleted files were not repaired. It may keep its vote without its latest writes.
    Unrepaired,
}

/// What is known about the contents of a backup.
#[derive(Clone)]
pub(super) struct BackupContents {
    pub includes: Writes,
    /// The first write that was sent after the backup.
    pub end: u64,
}

pub(super) struct Oracle {
    /// Each server's loss since the last check.
    losses: Vec<Option<Loss>>,
    /// The writes that every server had at the last check.
    replicated: Writes,
    /// Acknowledged writes must survive from this one on.
    required_from: u64,
    /// The writes that a restore of all servers has undone.
    undone: Range<u64>,
}

impl Oracle {
    pub(super) fn new(servers: usize) -> Oracle {
        Oracle {
            losses: vec![None; servers],
            replicated: Writes::new(),
            required_from: 0,
            undone: 0..0,
        }
    }

    pub(super) fn record_loss(&mut self, index: usize, loss: Loss, next_write: u64) {
        self.losses[index] = self.losses[index].max(Some(loss));
        if loss == Loss::Unrepaired {
            // A limit in lost-data.md: it can elect a server that never had the latest writes.
            self.required_from = next_write;
        }
    }

    /// Records that the stopped ensemble continues with the data of a minority.
    pub(super) fn record_rebuild(&mut self, next_write: u64) {
        // A majority that is unaware of its loss may have truncated the survivor's log.
        if self.has_unrepaired_loss() {
            self.replicated.clear();
        }
        self.losses.fill(None);
        self.required_from = next_write;
    }

    /// Records that the stopped ensemble continues with a backup.
    pub(super) fn record_restore(&mut self, backup: &BackupContents, next_write: u64) {
        self.record_rebuild(next_write);
        self.replicated = backup.includes.clone();
        self.undone = backup.end..next_write;
    }

    pub(super) fn has_lost(&self, index: usize) -> bool {
        self.losses[index].is_some()
    }

    pub(super) fn has_unrepaired_loss(&self) -> bool {
        self.losses.contains(&Some(Loss::Unrepaired))
    }

    pub(super) fn has_intact_quorum(&self) -> bool {
        self.losses.iter().flatten().count() * 2 < self.losses.len()
    }

    /// Returns the writes that each server with intact files has, even if it lags.
    pub(super) fn on_every_server(&self, acknowledged: &Writes) -> Writes {
        if self.losses.len() == 1 { self.required(acknowledged) } else { self.replicated.clone() }
    }

    /// Checks the writes that were read from one server after the other, each with its index.
    /// `acknowledged` precedes the first read. Afterwards, all servers count as intact.
    pub(super) fn check(
        &mut self,
        acknowledged: &Writes,
        reads: &[(usize, Writes)],
    ) -> Result<(), String> {
        let required = self.required(acknowledged);
        let mut previous = &reads[0].1;
        for (index, found) in reads {
            let violations: [(&str, Writes); 3] = [
                ("lacks acknowledged writes", &required - found),
                ("lacks writes that another server has", previous - found),
                ("has undone writes", found.range(self.undone.clone()).copied().collect()),
            ];
            for (what, writes) in violations {
                if let (Some(first), Some(last)) = (writes.first(), writes.last()) {
                    let id = index + 1;
                    let count = writes.len();
                    return Err(format!("server {id} {what}: {count} from /w{first} to /w{last}"));
                }
            }
            previous = found;
        }
        self.replicated = reads[0].1.clone();
        self.losses.fill(None);
        Ok(())
    }

    fn required(&self, acknowledged: &Writes) -> Writes {
        acknowledged.range(self.required_from..).chain(&self.replicated).copied().collect()
    }
}

mod tests {
    use super::*;

    /// Write 0 was checked on all servers, 1 precedes the event, and 2 follows it.
    fn accepts(event: fn(&mut Oracle), reads: &[&[u64]]) -> bool {
        let mut oracle = Oracle::new(3);
        oracle.check(&[0].into(), &[(0, [0].into())]).unwrap();
        event(&mut oracle);
        let reads = reads.iter().map(|found| found.iter().copied().collect());
        oracle.check(&[0, 1, 2].into(), &reads.enumerate().collect::<Vec<_>>()).is_ok()
    }

    fn restore(oracle: &mut Oracle) {
        oracle.record_restore(&BackupContents { includes: [0].into(), end: 1 }, 2);
    }

    #[test]
    fn oracle_accepts_only_documented_data_loss() {
        let dispensable = |event| [[1, 2], [0, 2], [0, 1]].map(|found| accepts(event, &[&found]));
        assert_eq!(dispensable(|_| ()), [false; 3]);
        assert_eq!(dispensable(|it| it.record_loss(0, Loss::Replaced, 2)), [false; 3]);
        assert_eq!(dispensable(|it| it.record_loss(0, Loss::Unrepaired, 2)), [false, true, false]);
        assert_eq!(dispensable(|it| it.record_rebuild(2)), [false, true, false]);
        assert_eq!(dispensable(restore), [false, true, false]);
    }

    #[test]
    fn a_restore_yields_the_backup_and_nothing_later() {
        assert!(!accepts(restore, &[&[0, 1, 2]]));
        assert!(!accepts(restore, &[&[2]]));
    }

    #[test]
    fn an_unacknowledged_write_may_appear_but_not_disappear() {
        assert!(accepts(|_| (), &[&[0, 1, 2], &[0, 1, 2, 3]]));
        assert!(!accepts(|_| (), &[&[0, 1, 2, 3], &[0, 1, 2]]));
    }

    #[test]
    fn a_quorum_is_intact_until_a_majority_has_lost_files() {
        for (servers, lost, is_intact) in [(1, 0, true), (1, 1, false), (3, 1, true), (3, 2, false)]
        {
            let mut oracle = Oracle::new(servers);
            for index in 0..lost {
                oracle.record_loss(index, Loss::Replaced, 0);
            }
            assert_eq!(oracle.has_intact_quorum(), is_intact, "{lost} of {servers}");
        }
    }
}
