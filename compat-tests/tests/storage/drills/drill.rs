//! Applies a plan to real servers, and checks them after each action.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::reload::{EXIT_RESTART_REQUIRED, try_reload};
use oxkeeper_compat_tests::servers::tools::Outcome;

use crate::drills::cluster::Cluster;
use crate::drills::oracle::Loss;
use crate::drills::plan::{Action, Method, Operation, Plan, Volumes};
use crate::drills::runbook;
use crate::drills::workload;

/// How long the clients write between two actions. No check depends on this.
const ACTION_INTERVAL: Duration = Duration::from_millis(400);
/// Longer than the period of the file check, which is silent if it finds nothing.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(11);
/// Enough to use up the preallocated part of a log.
const MAX_LARGE_WRITES: usize = 3;

/// Runs the drill of a seed. Returns the number of acknowledged writes, or a report of the failure.
pub(super) fn run(seed: u64, binary: &Path) -> Result<usize, String> {
    let Plan { layout, actions } = Plan::generate(seed);
    let cluster = Cluster::new(layout, binary);
    let mut drill = Drill { cluster, conditions: vec![Condition::Healthy; layout.servers] };
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        drill.apply(Action::Recover);
        for action in actions {
            sleep(ACTION_INTERVAL);
            drill.cluster.note(format!("{action:?}"));
            drill.apply(action);
            drill.check_availability();
        }
        drill.cluster.workload.acknowledged().len()
    }));
    outcome.map_err(|panic| {
        let reason = panic.downcast_ref::<String>().map_or("panic", String::as_str);
        format!("OXKEEPER_SEED={seed} failed: {reason}\n{layout:?}\n{}", drill.cluster.report())
    })
}

struct Drill {
    cluster: Cluster,
    /// The worst condition of each server since the last recovery.
    conditions: Vec<Condition>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Healthy,
    /// It must keep writing to its open log, but may not get through an election.
    Degraded,
    Unavailable,
}

impl Condition {
    fn after(operation: Operation) -> Condition {
        use Operation::*;
        match operation {
            Free | ChownBack | HardLink | BackUp(_) | Purge | Start => Condition::Healthy,
            Move(_) | Chown(..) => Condition::Degraded,
            Fill(_) | Wipe(_) | Delete(_) | Restore(_) | Stop | Kill | Restart | Reload => {
                Condition::Unavailable
            }
        }
    }
}

impl Drill {
    fn apply(&mut self, action: Action) {
        match action {
            Action::On(id, operation) => self.operate(id - 1, operation),
            Action::OnAll(operation) => {
                for index in self.cluster.indices() {
                    self.operate(index, operation);
                }
            }
            Action::RestoreAll(options) => {
                self.conditions.fill(Condition::Unavailable);
                runbook::restore_all(&mut self.cluster, options);
            }
            Action::RestoreAndWipeOthers(id, options) => {
                self.conditions.fill(Condition::Unavailable);
                runbook::restore_and_wipe_others(&mut self.cluster, id - 1, options);
            }
            Action::AwaitFileCheck => {
                sleep(FILE_CHECK_INTERVAL);
                self.check_health();
            }
            Action::Recover => {
                runbook::recover(&mut self.cluster);
                self.check_data();
                for (condition, machine) in self.conditions.iter_mut().zip(&self.cluster.machines) {
                    let is_intact = !machine.awaits_repair();
                    *condition =
                        if is_intact { Condition::Healthy } else { Condition::Unavailable };
                }
            }
        }
    }

    fn operate(&mut self, index: usize, operation: Operation) {
        let is_healthy = self.conditions.iter().all(|it| *it == Condition::Healthy);
        self.conditions[index] = self.conditions[index].max(Condition::after(operation));
        let cluster = &mut self.cluster;
        cluster.reap();
        let machine = &mut cluster.machines[index];
        match operation {
            Operation::Fill(volumes) => self.fill(index, volumes),
            Operation::Free => machine.free(),
            Operation::Move(volumes) => machine.rename(volumes),
            Operation::Chown(volumes, access) => machine.chown(volumes, Some(access)),
            Operation::ChownBack => machine.chown(Volumes::Both, None),
            Operation::Wipe(wipe) => {
                machine.wipe(wipe);
                cluster.record_loss(index, Loss::Replaced);
            }
            Operation::Delete(files) => {
                if machine.delete(files) && !machine.is_running {
                    cluster.record_loss(index, Loss::Unrepaired);
                }
            }
            Operation::HardLink => {
                for volume in &mut machine.volumes {
                    volume.hard_link();
                }
            }
            Operation::BackUp(method) => {
                let outcome = cluster.back_up(index, method);
                self.check_tool(&outcome, is_healthy && method != Method::Copy);
            }
            Operation::Purge => {
                let outcome = machine.run(&["cleanup", "--config", "zoo.cfg", "-n", "3"]);
                self.check_tool(&outcome, is_healthy);
            }
            Operation::Restore(options) => {
                if self.conditions.len() == 1 {
                    runbook::restore_all(cluster, options);
                } else {
                    cluster.stop(index);
                    let (path, _) = cluster.latest_backup();
                    cluster.machines[index].restore(&path, options);
                    cluster.record_loss(index, Loss::Replaced);
                }
                cluster.machines[index].start();
            }
            Operation::Stop => cluster.stop(index),
            Operation::Kill => cluster.kill(index),
            Operation::Start => machine.start(),
            Operation::Restart => {
                cluster.stop(index);
                cluster.machines[index].start();
            }
            Operation::Reload if machine.is_running => self.reload(index, is_healthy),
            Operation::Reload => {}
        }
    }

    /// Fills disks, and sends a write that does not fit. The small writes after it may still fit.
    fn fill(&mut self, index: usize, volumes: Volumes) {
        let machine = &mut self.cluster.machines[index];
        let client = workload::try_connect(machine.server.address());
        for volume in machine.select(volumes) {
            volume.disk.fill();
        }
        let Some(mut client) = client else { return };
        for _ in 0..MAX_LARGE_WRITES {
            if !workload::grow_log(&mut client) || machine.has_failed_check(&["disk-full"]) {
                break;
            }
        }
    }

    fn reload(&mut self, index: usize, is_healthy: bool) {
        let machine = &self.cluster.machines[index];
        let outcome = try_reload(machine.server.process_id());
        if machine.is_moved || machine.is_wiped || machine.is_access_denied() {
            let is_refused = !matches!(outcome.code, Some(0 | EXIT_RESTART_REQUIRED));
            assert!(is_refused, "expected a refusal without advice to restart: {outcome:?}");
        }
        // On a busy machine, the expected pause may be too long for a reload.
        self.check_tool(&outcome, is_healthy && outcome.code != Some(EXIT_RESTART_REQUIRED));
    }

    fn check_tool(&mut self, outcome: &Outcome, must_succeed: bool) {
        let Outcome { code, errors, .. } = outcome;
        self.cluster.note(format!("  exit code {code:?} {}", errors.trim()));
        assert!(!matches!(code, None | Some(101)), "the tool crashed: {outcome:?}");
        assert!(*code == Some(0) || !must_succeed, "the tool failed without a fault: {outcome:?}");
    }

    /// Writes must continue on a healthy quorum, and on all servers while none is unavailable.
    fn check_availability(&self) {
        let Drill { cluster, conditions } = self;
        let may_elect = conditions.contains(&Condition::Unavailable);
        let is_available = |index: &usize| !may_elect || conditions[*index] == Condition::Healthy;
        let available: Vec<usize> = cluster.indices().filter(is_available).collect();
        if available.len() * 2 < conditions.len() {
            return;
        }
        let first_write = cluster.workload.next_write();
        for index in available {
            POLL.until(format!("writes to continue on server {}", index + 1), || {
                cluster.workload.has_progressed(index, first_write)
            });
        }
    }

    fn check_health(&self) {
        for machine in &self.cluster.machines {
            if machine.is_moved || machine.is_wiped || machine.is_access_denied() {
                POLL.until(format!("server {} to report its directory", machine.id), || {
                    !machine.serves() || machine.has_failed_check(&["files-damaged"])
                });
            }
        }
    }

    fn check_data(&mut self) {
        let cluster = &mut self.cluster;
        let acknowledged = cluster.workload.acknowledged();
        let read = |index: usize| {
            let address = cluster.machines[index].server.address();
            let what = format!("a response from server {}", index + 1);
            (index, POLL.for_some(what, || workload::list_writes(address)))
        };
        // The first server is read again, to find writes that only the others have.
        let reads: Vec<_> = cluster.indices().chain([0]).map(read).collect();
        if let Err(violation) = cluster.oracle.check(&acknowledged, &reads) {
            panic!("{violation}");
        }
    }
}
