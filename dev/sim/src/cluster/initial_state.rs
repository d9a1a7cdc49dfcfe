//! Draws how an ensemble begins: with the files of an earlier one, or with an override for its first
//! start.

use super::file_faults::{is_log_or_snapshot, put_files, read_files};
use super::*;

/// The steps of the earlier ensemble before and after the backup.
const PREVIOUS_ENSEMBLE_STEPS: usize = 300;

/// The files that remain when an operator replaces the history.
const EPOCH_FILES: [&str; 3] = ["acceptedEpoch", "currentEpoch", "oxkeeper.epochs"];

/// The files with which an ensemble begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InitialState {
    /// One server has the whole history, and the others have nothing.
    Grown,
    /// All have the logs and snapshots of a backup, on new machines.
    Restored,
    /// All have those of a backup beside their old epoch files, and the file `initialize`.
    RestoredWithOldEpochs,
    /// One member has all its files, and the others have lost their disks.
    Survivor,
    /// All have the files of a ZooKeeper member.
    Migrated,
    /// All have only their old epoch files, and the file `initialize`.
    Emptied,
}

/// What is left of an earlier ensemble.
struct PreviousEnsemble {
    /// The files of a member at the backup, and the committed transactions in them.
    backup: Vec<(String, Vec<u8>)>,
    committed: BTreeMap<Zxid, Bytes>,
    origin: Zxid,
    /// The files of all members at the end.
    later: Vec<Vec<(String, Vec<u8>)>>,
}

impl PreviousEnsemble {
    fn new(seed: u64) -> Self {
        let mut faults = ClusterFaults::default();
        faults.0[FaultKind::PowerCutAll as usize] = 200;
        let mut cluster = Cluster::from_scenario(Scenario {
            faults: Some(faults),
            starts_empty: true,
            ..Scenario::new(seed)
        });

        cluster.run_steps(PREVIOUS_ENSEMBLE_STEPS);
        cluster.heal();
        for index in 0..CLIENTS {
            // The clients' records so far are compared now.
            cluster.disconnect_client(index);
            cluster.clients[index].restart(cluster.now.mono_ms);
        }

        // All trees are equal, but their logs may still lack something.
        while cluster.hosts[0].member.as_ref().is_none_or(Member::has_work) {
            cluster.step();
        }
        let backup = read_files(&cluster.hosts[0].disk);
        let backup_end = cluster.oracle.last_durable(0);

        cluster.is_healing = false;
        for client in &mut cluster.clients {
            client.is_done = false;
        }
        cluster.run_steps(PREVIOUS_ENSEMBLE_STEPS);
        for host in 0..cluster.hosts.len() {
            cluster.stop_server(host, None);
        }

        // The backup may end with a proposal that was committed only afterwards.
        let (committed, origin) = cluster.oracle.history_through(backup_end);
        Self {
            backup,
            committed,
            origin,
            later: cluster.hosts.iter().map(|host| read_files(&host.disk)).collect(),
        }
    }
}

impl Cluster {
    /// Runs `steps` steps with faults.
    pub(super) fn run_steps(&mut self, steps: usize) {
        for _ in 0..steps {
            self.draw_faults();
            self.step();
        }
    }

    /// Begins with the files of an earlier ensemble.
    pub(super) fn start_from_existing_data(&mut self) {
        use InitialState::{Emptied, Grown, Migrated, Restored, RestoredWithOldEpochs, Survivor};

        // With groups the server with the history may have no weight.
        let states = [Restored, RestoredWithOldEpochs, Migrated, Emptied, Grown, Survivor];
        let count = if self.oracle.config().is_hierarchical() { 4 } else { states.len() };
        let initial_state = states[self.random.below(count as u64) as usize];
        let earlier = PreviousEnsemble::new(self.random.bits());
        trace!("begins: {initial_state:?}, {} transactions", earlier.committed.len());

        // Session ids are made from the time, which must continue.
        self.now.wall_ms += 10_000_000_000;
        for (at, host) in self.hosts.iter().enumerate() {
            let is_epoch_file = |name: &str| EPOCH_FILES.contains(&name);
            match initial_state {
                Grown | Survivor if at > 0 => continue,
                Grown | Restored => {}
                Survivor => put_files(&host.disk, &earlier.backup, is_epoch_file),
                Migrated => put_files(&host.disk, &earlier.backup, |name| name.ends_with("Epoch")),
                RestoredWithOldEpochs | Emptied => {
                    put_files(&host.disk, &earlier.later[at % earlier.later.len()], is_epoch_file);
                    host.disk.put(&layout::initialize_file(&host.disk), b"");
                }
            }
            if initial_state != Emptied {
                put_files(&host.disk, &earlier.backup, is_log_or_snapshot);
            }
            self.oracle.note_files_replaced(at);
        }

        if initial_state != Emptied {
            self.oracle.set_initial_history(earlier.committed, earlier.origin);
            self.oracle.restore_point = Some(self.oracle.last_committed());
        }
        // The empty voters must wait for it (`founded-by-all-voters`).
        if initial_state == Survivor {
            self.hosts[0].restart_at_ms = self.now.mono_ms + self.random.below(5_000);
        }
        self.began_with_lost_disks = matches!(initial_state, Survivor | Emptied);
        self.is_restored = matches!(initial_state, RestoredWithOldEpochs | Emptied);
    }

    /// Lets some first starts do without all voters. No voter has data, so that loses nothing.
    pub(super) fn override_first_start(&mut self) {
        let mut random = Random::new(self.scenario.seed ^ 0x0f17_5700);
        let may_lose_files = [FaultKind::Corruption, FaultKind::FileReplacement]
            .iter()
            .any(|kind| self.faults.mean_interval(*kind) > 0);

        match random.below(8) {
            0 => self.options.bootstrap_timeout_ms = Some(0),
            1 => self.options.bootstrap_timeout_ms = Some(random.below(20_000)),
            2 => {
                for host in &self.hosts {
                    host.disk.put(&layout::initialize_file(&host.disk), b"");
                }
            }
            // The option stays, and would also let a member vote that has lost its files.
            3 if !may_lose_files => self.options.autocreate = Some(true),
            _ => {}
        }
    }
}
