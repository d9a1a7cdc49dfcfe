//! Resizes an ensemble with `oxkeeper.autoReconfig` between 1 and 7 servers, as an orchestrator
//! would. The servers run the product's [`Membership`], and the usual oracle checks every commit.
//!
//! Orderly runs follow the StatefulSet controller, and every change must complete. The others start
//! and stop pods in any order under crashes and partitions, and delete volumes. They must be safe,
//! and must recover once all pods run again.

mod replacements;

use super::*;
use oxkeeper_zab::AfterTransfer;
use oxkeeper_zab::membership::{Action, Answer, Answers, Membership};

const MAX_PODS: usize = 7;
const CHANGES: usize = 6;
/// Bound on the virtual time of one change.
const CHANGE_TIMEOUT_MS: u64 = 600_000;
const FAULTS: [FaultKind; 6] = [
    FaultKind::Kill,
    FaultKind::PowerCut,
    FaultKind::PowerCutDuringIo,
    FaultKind::Partition,
    FaultKind::ConnectionReset,
    FaultKind::SlowDisk,
];

struct Pod {
    /// The length of its `server.N` list.
    listed: usize,
    /// The wanted size, as far as it has been delivered.
    signal: Option<usize>,
    is_terminating: bool,
    /// `None` while its process is down.
    membership: Option<Membership>,
    next_step_ms: u64,
}

/// A simulated ensemble under an orchestrator.
pub struct Scaling {
    cluster: Cluster,
    pods: [Option<Pod>; MAX_PODS],
    size: usize,
    has_signal: bool,
    random: Random,
}

impl Scaling {
    /// Runs the changes of one seed, and returns the number of committed reconfigurations.
    ///
    /// # Panics
    /// At the first violation.
    pub fn run(seed: u64) -> usize {
        let mut scaling = Self::new(seed);
        scaling.roll_out();

        let is_orderly = seed.is_multiple_of(3);
        for _ in 0..CHANGES {
            // Without the signal, a step to one server looks like a full shutdown.
            let min = if is_orderly && !scaling.has_signal && scaling.size > 2 { 2 } else { 1 };
            scaling.size = min + scaling.random.below((MAX_PODS + 1 - min) as u64) as usize;
            trace!("wanted size {}", scaling.size);
            if is_orderly { scaling.roll_out() } else { scaling.churn() }
        }

        if !is_orderly {
            scaling.cluster.clear_faults();
            scaling.size = MAX_PODS;
            scaling.roll_out();
        }
        scaling.cluster.oracle.reconfigurations
    }

    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x5ca1e);
        // Mostly small, so that empty servers can be a majority of the next size.
        let size =
            1 + random.below(if seed.is_multiple_of(4) { MAX_PODS as u64 } else { 3 }) as usize;

        let mut cluster = Cluster::from_scenario(Scenario {
            faults: Some(ClusterFaults::default()),
            starts_empty: true,
            kills_snapshot_senders: false,
            reloads: false,
            overload: false,
            ..Scenario::new(seed)
        });
        cluster.options = MemberOptions {
            reconfig_enabled: true,
            auto_reconfig: true,
            observer_masters: false,
            last_counter: u32::MAX,
            read_only_after_ms: None,
            local_sessions: LocalSessions::Off,
            ..cluster.options
        };
        cluster.hosts = (0..MAX_PODS)
            .map(|_| Host { disk: layout::empty_disk(false), ..Host::new() })
            .collect();
        cluster.clients =
            (0..CLIENTS).map(|index| Client::new(index, MAX_PODS, random.bits(), false)).collect();
        // The first of two voters may continue alone.
        cluster.oracle =
            ClusterOracle::new(MAX_PODS, config_of_size(size), Some(Sid(1)), Zxid::ZERO, u32::MAX);
        cluster.oracle_voter = None;

        cluster.clear_faults();
        Self { cluster, pods: Default::default(), size, has_signal: random.one_in(2), random }
    }

    /// Applies the size like the chart and the StatefulSet controller.
    fn roll_out(&mut self) {
        let size = self.size;
        let voters = |it: &Self| it.cluster.oracle.config().voters().count();
        if self.has_signal {
            self.run_until("the signal has no effect", |it| voters(it) <= size);
        }

        for host in size..MAX_PODS {
            self.terminate(host);
        }
        for host in (0..size).rev() {
            let version = self.cluster.oracle.config().version;
            let was_complete = voters(self) == size;
            if self.pods[host].as_ref().is_some_and(|pod| pod.listed != size) {
                self.terminate(host);
            }
            self.run_until("a pod does not become ready", |it| {
                for host in 0..size {
                    it.create(host);
                }
                it.is_ready(host)
            });
            let is_unchanged = self.cluster.oracle.config().version == version || version == 0;
            assert!(
                is_unchanged || !(self.has_signal && was_complete && self.cluster.fault_count == 0),
                "the restart of pod {host} has changed the voters"
            );
        }

        let before = self.cluster.oracle.acknowledged;
        self.run_until("the change does not complete", |it| {
            it.cluster.oracle.config().members == config_of_size(size).members
                && it.cluster.oracle.acknowledged > before
                && it.pods[size..].iter().all(Option::is_none)
        });
    }

    /// Moves pods towards the size in any order, under faults, and may stop halfway.
    fn churn(&mut self) {
        self.cluster.is_healing = false;
        // New pods often cannot reach the old ones at first, because of DNS or network policies.
        let is_partitioned = self.random.one_in(2);
        self.partition(if is_partitioned { self.pods.iter().flatten().count() } else { 0 });

        for _ in 0..500 + self.random.below(5000) {
            let host = self.random.below(MAX_PODS as u64) as usize;
            let is_outdated = self.pods[host].as_ref().is_some_and(|pod| pod.listed != self.size);
            match self.random.below(2000) {
                0..30 if host < self.size => self.create(host),
                30..45 if is_outdated => self.terminate(host),
                45 => self.terminate(host),
                46..52 => {
                    let kind = FAULTS[self.random.below(FAULTS.len() as u64) as usize];
                    self.cluster.inject_fault(kind, host, &mut self.random);
                }
                52 => self.partition(host),
                53 => self.partition(0),
                54..90 if self.pods[host].is_none() => self.delete_volume(host),
                _ => {}
            }

            // Chance alone would seldom hit the short time between proposal and commit.
            if self.cluster.has_pending_config() && self.random.one_in(500) {
                self.cluster.inject_fault(FaultKind::PowerCutAll, host, &mut self.random);
            }
            self.step();
        }

        self.cluster.fault_count += 1;
    }

    /// Separates the first `boundary` servers from the rest, and heals all other partitions.
    fn partition(&mut self, boundary: usize) {
        for (from, to) in (0..MAX_PODS).flat_map(|from| (0..MAX_PODS).map(move |to| (from, to))) {
            let is_partitioned = (from < boundary) != (to < boundary);
            if is_partitioned != self.cluster.is_partitioned(from, to) {
                self.cluster.set_partitioned(from, to, is_partitioned);
            }
        }
    }

    /// Deletes a volume if all other voters are intact, agree on the voters and are a quorum. The
    /// first server keeps its own: empty and among new servers, it looks like a first start.
    fn delete_volume(&mut self, host: usize) {
        let config = self.cluster.oracle.config();
        let knows = |sid: Sid| {
            self.cluster.hosts[sid.0 as usize - 1].member.as_ref().is_some_and(|member| {
                let known = [member.peer().config(), member.peer().last_seen_config()];
                member.is_serving
                    && !member.has_work()
                    && known.iter().all(|it| it.version == config.version)
            })
        };

        let is_other = |sid: Sid| sid != sid_of(host);
        if host > 0
            && is_quorum_of(config, is_other)
            && config.voters().filter(|sid| is_other(*sid)).all(knows)
        {
            trace!("{host}: loses its volume");
            self.cluster.hosts[host].disk = layout::empty_disk(false);
            self.cluster.oracle.note_wiped(host);
        }
    }

    fn create(&mut self, host: usize) {
        if self.pods[host].is_some() {
            return;
        }
        ConfigFiles::write_initial(
            &self.cluster.hosts[host].disk,
            &config_of_size(self.size),
            true,
        );
        self.cluster.hosts[host].restart_at_ms = self.cluster.now.mono_ms + self.random.below(2000);
        self.pods[host] = Some(Pod {
            listed: self.size,
            signal: self.has_signal.then_some(self.size),
            is_terminating: false,
            membership: None,
            next_step_ms: 0,
        });
    }

    fn terminate(&mut self, host: usize) {
        let Some(pod) = &mut self.pods[host] else { return };
        pod.is_terminating = true;
        if let Some(membership) = &mut pod.membership {
            membership.stop(self.cluster.now.mono_ms);
        }
    }

    fn is_ready(&self, host: usize) -> bool {
        let pod = self.pods[host].as_ref().filter(|pod| !pod.is_terminating);
        pod.and_then(|pod| pod.membership.as_ref()).is_some_and(Membership::is_ready)
    }

    fn run_until(&mut self, failure: &str, is_done: impl Fn(&mut Self) -> bool) {
        let deadline_ms = self.cluster.now.mono_ms + CHANGE_TIMEOUT_MS;
        while !is_done(self) {
            if self.cluster.now.mono_ms >= deadline_ms {
                self.cluster.trace_configs();
                let seed = self.cluster.scenario.seed;
                panic!(
                    "seed {seed}: {failure} at size {}: {}",
                    self.size,
                    self.cluster.describe_members()
                );
            }
            self.step();
        }
    }

    fn step(&mut self) {
        for host in 0..MAX_PODS {
            self.run_pod(host);
            if self.pods[host].is_none() {
                self.cluster.hosts[host].restart_at_ms = u64::MAX;
            }
        }
        self.cluster.report[Counter::Steps] += 1;
        self.cluster.step();
    }

    /// Does what the kubelet and the server's `Membership` thread do.
    fn run_pod(&mut self, host: usize) {
        let now_ms = self.cluster.now.mono_ms;
        let Some(pod) = &mut self.pods[host] else { return };
        let Some(member) = &self.cluster.hosts[host].member else {
            pod.membership = None;
            self.pods[host].take_if(|pod| pod.is_terminating);
            return;
        };

        let membership = pod
            .membership
            .get_or_insert_with(|| Membership::new(sid_of(host), config_of_size(pod.listed)));
        if now_ms < pod.next_step_ms {
            return;
        }

        pod.next_step_ms = now_ms + self.random.below(200);
        if pod.is_terminating {
            membership.stop(now_ms);
        } else if self.has_signal && self.random.one_in(4) {
            pod.signal = Some(self.size);
        }
        if let Some(size) = pod.signal {
            membership.set_wanted_size(size);
        }

        let view = member.peer().membership_view();
        let mut action = membership.step(now_ms, &view, None);
        if let Action::Poll { servers, .. } = &action {
            let answers =
                Answers(servers.iter().filter_map(|sid| self.poll_status(host, *sid)).collect());
            let membership = self.pods[host].as_mut().and_then(|pod| pod.membership.as_mut());
            action = membership.expect("it runs").step(now_ms, &view, Some(&answers));
        }
        self.execute(host, action);
    }

    fn poll_status(&self, from: usize, sid: Sid) -> Option<(Sid, Answer)> {
        let to = sid.0 as usize - 1;
        let view = self.cluster.hosts[to].member.as_ref()?.peer().membership_view();
        let status = self.pods[to].as_ref()?.membership.as_ref()?.status(&view, sid_of(from), true);
        let is_connected =
            !self.cluster.is_partitioned(from, to) && !self.cluster.is_partitioned(to, from);
        is_connected.then(|| (sid, Answer::decode(&status.encode())))
    }

    fn execute(&mut self, host: usize, action: Action) {
        let cluster = &mut self.cluster;
        match action {
            Action::Idle | Action::Retry => {}
            Action::Poll { .. } => panic!("pod {host} polls again instead of using the answers"),
            Action::Transfer(to) => {
                cluster.last_transfer_step = cluster.report[Counter::Steps];
                let transfer =
                    Input::TransferLeadership { departure: AfterTransfer::Follow, to: Some(to) };
                cluster.deliver_inputs(host, vec![transfer]);
            }
            // The server uses a session of its own. Any client is as good, and adds delay.
            Action::Reconfigure(next) => {
                let first = self.random.below(CLIENTS as u64) as usize;
                let can_submit = |index: &usize| {
                    let client = &cluster.clients[*index];
                    matches!(client.connection, ConnectionState::Up { .. }) && client.can_submit()
                };
                let Some(index) = (first..CLIENTS).chain(0..first).find(can_submit) else { return };
                let now_ms = cluster.now.mono_ms;
                let version = next.version.cast_signed();
                cluster.clients[index].reconfigure(
                    now_ms,
                    None,
                    None,
                    Some(&reconfig_members(&next)),
                    version,
                );
                cluster.send_frames(index);
            }
            // A graceful shutdown finishes its disk writes.
            Action::Exit if cluster.hosts[host].member.as_ref().is_some_and(Member::has_work) => {}
            Action::Exit => {
                cluster.stop_server(host, None);
                self.pods[host] = None;
            }
        }
    }
}

fn config_of_size(size: usize) -> Config {
    Config::majority((1..=size).map(|sid| member(sid, MemberRole::Participant)).collect())
}
