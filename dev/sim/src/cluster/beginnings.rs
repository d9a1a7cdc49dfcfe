//! Ensembles that begin with an earlier state: one server that grows into several, and backups that
//! are restored on all members.

use super::histories::{files, is_history, put};
use super::*;

/// The steps of the earlier ensemble before and after the backup.
const EARLIER_LIFE: usize = 300;

/// The files that remain when an operator exchanges the history.
const EPOCHS: [&str; 3] = ["acceptedEpoch", "currentEpoch", "oxkeeper.epochs"];

/// The files with which an ensemble begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Beginning {
    /// One server has the whole history, and the others have nothing.
    Grown,
    /// All have the logs and snapshots of a backup, on new machines.
    Restored,
    /// All have those of a backup beside their old epoch files, and the file `initialize`.
    RestoredOnOld,
}

/// What is left of an earlier ensemble.
struct Earlier {
    /// The files of a member at the backup, and the transactions committed by then.
    backup: Vec<(String, Vec<u8>)>,
    committed: BTreeMap<Zxid, Bytes>,
    origin: Zxid,
    /// The files of all members at the end.
    later: Vec<Vec<(String, Vec<u8>)>>,
}

impl Earlier {
    fn new(seed: u64) -> Self {
        let mut faults = ClusterFaults::default();
        faults.0[FaultKind::Blackout as usize] = 200;
        let mut cluster =
            Cluster::of(Scenario { faults: Some(faults), is_first: true, ..Scenario::new(seed) });
        cluster.live(EARLIER_LIFE);
        cluster.heal();
        for index in 0..CLIENTS {
            // The clients' records so far are compared now.
            cluster.break_line(index);
            cluster.clients[index].die(cluster.now.mono_ms);
        }
        // All trees are equal, but their logs may still lack something.
        while cluster.hosts[0].member.as_ref().is_none_or(Member::has_work) {
            cluster.step();
        }
        let backup = files(&cluster.hosts[0].disk);
        let (committed, origin) = cluster.oracle.history_of(0);
        cluster.is_healing = false;
        cluster.clients.iter_mut().for_each(|client| client.is_done = false);
        cluster.live(EARLIER_LIFE);
        (0..cluster.hosts.len()).for_each(|host| cluster.end(host, None));
        Self {
            backup,
            committed,
            origin,
            later: cluster.hosts.iter().map(|host| files(&host.disk)).collect(),
        }
    }
}

impl Cluster {
    /// Runs so many steps.
    pub(super) fn live(&mut self, steps: usize) {
        for _ in 0..steps {
            self.fault();
            self.step();
        }
    }

    /// Begins with the files of an earlier ensemble.
    pub(super) fn begin_with_a_history(&mut self) {
        // With groups the server with the history may have no weight.
        let first = if self.oracle.config().is_hierarchical() {
            Beginning::Restored
        } else {
            Beginning::Grown
        };
        let beginning =
            [first, Beginning::Restored, Beginning::RestoredOnOld][self.random.below(3) as usize];
        let earlier = Earlier::new(self.random.bits());
        trace!("begins: {beginning:?}, {} transactions", earlier.committed.len());
        // Session ids are made from the time, which must go on.
        self.now.wall_ms += 10_000_000_000;
        for (at, host) in self.hosts.iter().enumerate() {
            match beginning {
                Beginning::Grown if at > 0 => continue,
                Beginning::Grown | Beginning::Restored => {}
                Beginning::RestoredOnOld => {
                    let later = &earlier.later[at % earlier.later.len()];
                    put(&host.disk, later, |name| EPOCHS.contains(&name));
                    host.disk.put(&layout::initialize(&host.disk), b"");
                }
            }
            put(&host.disk, &earlier.backup, is_history);
            self.oracle.exchanged(at);
        }
        self.oracle.begins_with(earlier.committed, earlier.origin);
        self.is_growing = beginning == Beginning::Grown;
        self.is_restored = beginning == Beginning::RestoredOnOld;
    }
}
