//! Starts an ensemble from existing data: a single server's directory, or a backup that is restored
//! on all members.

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
        // With groups the server with the history may have no weight.
        let first = if self.oracle.config().is_hierarchical() {
            InitialState::Restored
        } else {
            InitialState::Grown
        };
        let initial_state = [first, InitialState::Restored, InitialState::RestoredWithOldEpochs]
            [self.random.below(3) as usize];
        let earlier = PreviousEnsemble::new(self.random.bits());
        trace!("begins: {initial_state:?}, {} transactions", earlier.committed.len());

        // Session ids are made from the time, which must continue.
        self.now.wall_ms += 10_000_000_000;
        for (at, host) in self.hosts.iter().enumerate() {
            match initial_state {
                InitialState::Grown if at > 0 => continue,
                InitialState::Grown | InitialState::Restored => {}
                InitialState::RestoredWithOldEpochs => {
                    let later = &earlier.later[at % earlier.later.len()];
                    put_files(&host.disk, later, |name| EPOCH_FILES.contains(&name));
                    host.disk.put(&layout::initialize_file(&host.disk), b"");
                }
            }
            put_files(&host.disk, &earlier.backup, is_log_or_snapshot);
            self.oracle.note_files_replaced(at);
        }

        self.oracle.set_initial_history(earlier.committed, earlier.origin);
        self.oracle.restore_point = Some(self.oracle.last_committed());
        self.is_growing = initial_state == InitialState::Grown;
        self.is_restored = initial_state == InitialState::RestoredWithOldEpochs;
    }
}
