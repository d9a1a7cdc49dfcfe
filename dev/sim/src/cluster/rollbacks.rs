//! An operator who keeps preparing and abandoning a rollback, and faults that are aimed at the
//! changes of the key record. Those take only a few steps, so random faults seldom meet them.

use super::*;
use oxkeeper_proto::KeyPhase;

/// The mean number of steps between two restarts by the operator.
const RESTART_INTERVAL_STEPS: u64 = 150;
/// How long an aimed fault lasts.
const FAULT_STEPS: usize = 200;

/// The second half of an aimed fault.
#[derive(Clone, Copy)]
enum Sequel {
    /// A learner hears its leader again.
    Reconnect { leader: usize, learner: usize },
    /// The power fails, and the operator gives up the rollback.
    Blackout,
}

pub(super) struct Rollbacks {
    random: Random,
    /// The leader that has changed its record in the last step, and the new phase.
    pub change: Option<(usize, KeyPhase)>,
    sequel: Option<(usize, Sequel)>,
}

impl Rollbacks {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Random::new(seed ^ 0x0b0a_11ba), change: None, sequel: None }
    }

    /// Returns whether the run of this seed has rollbacks.
    pub(super) fn applies_to(seed: u64) -> bool {
        Random::new(seed ^ 0x5e55_0116).one_in(4)
    }
}

impl Cluster {
    /// Does one step of a run with rollbacks. Restarts count as kills, so they need that fault.
    pub(super) fn continue_rollbacks(&mut self) {
        let change = self.rollbacks.change.take();
        let has_kills = self.faults.mean_interval(FaultKind::Kill) > 0;
        let is_busy = self.hosts.iter().any(|host| host.is_isolated_leader);
        if !self.scenario.rollbacks || !has_kills || is_busy {
            return;
        }

        let step = self.report[Counter::Steps];
        if let Some((_, sequel)) = self.rollbacks.sequel.take_if(|(at, _)| *at <= step) {
            self.finish_aimed_fault(sequel);
        } else if self.rollbacks.sequel.is_some() {
            // The fault is still active.
        } else if let Some((leader, phase)) = change.filter(|_| self.rollbacks.random.one_in(3)) {
            let sequel = self.begin_aimed_fault(leader, phase);
            self.rollbacks.sequel = sequel.map(|sequel| (step + FAULT_STEPS, sequel));
        } else if self.rollbacks.random.one_in(RESTART_INTERVAL_STEPS) {
            self.restart_with_other_release();
        }
    }

    /// Turns protection off if it is on, and otherwise removes one reason why it is off.
    fn restart_with_other_release(&mut self) {
        let is_protecting = |host: &Host| {
            host.member
                .as_ref()
                .is_some_and(|it| it.is_serving && it.peer().session_range().is_some())
        };
        let random = &mut self.rollbacks.random;
        let (host, release) = if self.hosts.iter().any(is_protecting) {
            let release = if random.one_in(5) { Release::Old } else { Release::Compatible };
            (random.below(self.hosts.len() as u64) as usize, release)
        } else if let Some(host) = self.hosts.iter().position(|it| it.release != Release::Current) {
            (host, Release::Current)
        } else {
            return;
        };

        trace!("{host}: restarts as {release:?}");
        self.stop_server(host, None);
        self.hosts[host].release = release;
        self.hosts[host].restart_at_ms = self.now.mono_ms;
    }

    fn begin_aimed_fault(&mut self, leader: usize, phase: KeyPhase) -> Option<Sequel> {
        let now_ms = self.now.mono_ms;
        match phase {
            // One learner does not hear of the new range, while clients open sessions in it.
            KeyPhase::Opening => {
                let learner = self.rollbacks.random.below(self.hosts.len() as u64) as usize;
                if learner == leader {
                    return None;
                }
                self.set_partitioned(leader, learner, true);
                for index in 0..CLIENTS / 2 {
                    self.disconnect_client(index);
                    self.clients[index].restart(now_ms);
                }
                Some(Sequel::Reconnect { leader, learner })
            }
            // Few members store that protection is off, while clients reconnect.
            KeyPhase::Closing => {
                for host in &mut self.hosts {
                    if !self.rollbacks.random.one_in(4) {
                        host.slow_until_ms = now_ms + 3000;
                    }
                }
                for index in 0..CLIENTS {
                    self.clients[index].forced_server = Some(leader);
                    self.disconnect_client(index);
                }
                Some(Sequel::Blackout)
            }
            KeyPhase::Open | KeyPhase::Closed => None,
        }
    }

    fn finish_aimed_fault(&mut self, sequel: Sequel) {
        match sequel {
            Sequel::Reconnect { leader, learner } => self.set_partitioned(leader, learner, false),
            Sequel::Blackout => {
                for host in 0..self.hosts.len() {
                    let power_cut = Some(self.rollbacks.random.bits());
                    self.stop_server(host, power_cut);
                    self.hosts[host].release = Release::Current;
                }
            }
        }
    }
}
