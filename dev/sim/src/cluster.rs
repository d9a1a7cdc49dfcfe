//! Simulates an ensemble with its disks, network, clients and faults, all determined by one seed.

mod clients;
mod data_loss;
mod digest_disputes;
mod disconnects;
mod exits;
mod fault_injection;
mod file_faults;
mod firewall;
mod healing;
mod idle_clients;
mod initial_state;
mod known_delays;
mod latency;
mod lifecycle;
mod network;
mod observer_restarts;
mod passwords;
mod quiet_phase;
mod rebuilds;
mod recovery;
mod reloads;
mod report;
mod rollbacks;
mod scaling;
mod send_queue;
mod sessions;
mod setup;
mod short_faults;
mod slow_links;
mod stuck_requests;
mod stuck_runs;
mod verdicts;

pub use self::quiet_phase::Experiment;
pub use self::report::{ClusterReport, Counter};
pub use self::scaling::Scaling;

use self::clients::Socket;
use self::data_loss::DataLoss;
use self::disconnects::{DisconnectReason, LeaderContact};
use self::latency::{InTransit, Latency};
use self::passwords::PasswordChecker;
use self::reloads::Reload;
use self::rollbacks::Rollbacks;
use self::send_queue::SendQueue;
use self::stuck_requests::StuckRequests;
use crate::client::{Client, ClientEvent, ConnectionState};
use crate::clock::Clock;
use crate::cluster_oracle::ClusterOracle;
use crate::config_files::ConfigFiles;
use crate::faults::{ClusterFaults, CrashPoint, FaultKind};
use crate::layout;
use crate::lease_checker::{LeaseChecker, RequestTiming};
use crate::member::{Event, Member, MemberOptions, Release};
use crate::mutants;
use crate::observations::Observations;
use crate::quorums::{
    is_quorum_of, reconfig_members, tolerates_any_voter_failure, with_random_groups,
};
use crate::random::Random;
use crate::reactors::ConnectionEvent;
use crate::read_your_writes::ReadYourWritesChecker;
use crate::server_parts::{self, ExitReason};
use crate::session_timeouts::{ActivityReport, SessionTimeoutChecker};
use crate::start;
use crate::torn_checksum::is_torn_checksum;
use crate::trace::trace;
use bytes::Bytes;
use oxkeeper_ledger::{Incoming, LinkReader, SyncOutcome, SyncResources, sync_learner};
use oxkeeper_proto::lineage::Standing;
use oxkeeper_proto::records::TxnHeader;
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{OpCode, Reader, Record as _, Zxid};
use oxkeeper_replica::core::{Input, LocalSessions};
use oxkeeper_replica::front::Flow;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::disk::{Disk as _, OpenMode, end_of_data};
use oxkeeper_store::{DiskRef, Role as StartRole};
use oxkeeper_zab::{
    Config, DroppedProposals, HostPort, LearnerPort, LeaseMessage, LinkId, MemberRole, Packet,
    PeerStep, Role, Sid, SyncJob, SyncPlan, lease,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

const CLIENTS: usize = 6;
/// The longest packet that is accepted.
const MAX_PACKET_BYTES: usize = 4 << 20;
const MAX_FAILED_STARTS: usize = 40;
/// The directions of a link, as indices.
const TO_LEADER: usize = 0;
const TO_LEARNER: usize = 1;

/// A run of the simulator.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub seed: u64,
    /// The faults; drawn from the seed as usual if not given.
    pub faults: Option<ClusterFaults>,
    /// The numbers of the faults that are left out.
    pub skipped_faults: BTreeSet<usize>,
    /// The number of active clients.
    pub clients: usize,
    /// Whether the ensemble begins with empty directories.
    pub starts_empty: bool,
    /// Whether a leader is killed in half of the cases in which a member has just installed its
    /// snapshot. The next leader may have the log that this one lacked.
    pub kills_snapshot_senders: bool,
    /// Every change of files is a deletion under a running member.
    pub deletes_live_files: bool,
    /// Whether members are reloaded.
    pub reloads: bool,
    /// Whether members are restarted with `oxkeeper.compatibleWith`, or as an old release.
    pub rollbacks: bool,
    /// Whether members run under memory pressure and rate limits, with varying numbers of reactors.
    pub overload: bool,
    /// The experiment after the faults; drawn from the seed if not given.
    pub experiment: Option<Experiment>,
}

impl Scenario {
    /// Returns the run of a seed with everything in it.
    pub fn new(seed: u64) -> Self {
        let faults = ClusterFaults::draw_high_rate(seed);
        let kills_snapshot_senders = faults.is_some() && seed.is_multiple_of(2);
        Self {
            seed,
            faults,
            skipped_faults: BTreeSet::new(),
            clients: CLIENTS,
            starts_empty: false,
            kills_snapshot_senders,
            deletes_live_files: false,
            reloads: reloads::has_reloads(seed),
            rollbacks: Rollbacks::applies_to(seed),
            overload: crate::overload::applies_to(seed),
            experiment: None,
        }
    }
}

struct Host {
    disk: SimDisk,
    member: Option<Member>,
    reload: Option<Reload>,
    /// The ports on which it accepts learners.
    listening_ports: Vec<LearnerPort>,
    /// Packets for these ports are dropped.
    is_port_blocked: bool,
    /// Its connection attempts to such ports.
    pending_connects: Vec<(LinkId, Sid, LearnerPort)>,
    /// The steps that its member has asked for, behind the one that is being executed.
    pending_steps: VecDeque<PeerStep>,
    /// The servers that it has tried to join without serving under them since, each with the time
    /// of the last attempt.
    unjoined: BTreeMap<Sid, u64>,
    contact: LeaderContact,
    /// The end and the beginning of a pause.
    paused_until_ms: u64,
    paused_since_ms: Option<u64>,
    /// Until then it is paused by its own work, so that its heartbeats continue.
    busy_until_ms: u64,
    /// The sum of its pauses.
    total_paused_ms: u64,
    /// The end of its last pause.
    resumed_at_ms: u64,
    /// The number of short pauses that are still to come.
    pauses_left: u32,
    clock: Clock,
    /// The offset of its wall clock.
    wall_offset_ms: i64,
    /// The number of its present role, unique among all members.
    role_id: u64,
    timeout_checker: SessionTimeoutChecker,
    /// When the process starts again.
    restart_at_ms: u64,
    /// The log thread waits for a slow disk until then.
    slow_until_ms: u64,
    is_full: bool,
    /// A fault for its next disk step.
    pending_disk_fault: Option<FaultKind>,
    /// The kinds of catch-up during which the power is to fail, before or after a restart.
    power_cut_phases: BTreeSet<&'static str>,
    /// Whether the power is to fail after a truncation.
    cuts_power_after_truncation: bool,
    /// A byte of its files was corrupted, which may show much later.
    is_corrupt: bool,
    /// The names of those files.
    corrupt_files: Vec<String>,
    /// The names of the files that the last file fault has removed or put there.
    replaced_files: Vec<String>,
    /// Its corrupt directory was emptied, and it has not caught up with a leader since.
    has_lost_data: bool,
    /// Its logs and snapshots were removed while the process runs.
    has_deleted_files: bool,
    /// Its files belong to another ensemble, until an operator moves them aside.
    has_foreign_files: bool,
    wipe_at_step: usize,
    /// A snapshot is about to replace its history.
    is_installing_snapshot: bool,
    /// Its files were replaced, so that a start may refuse them.
    has_replaced_files: bool,
    /// The files of Oxkeeper that were taken away while Java is the member.
    java_mode: Option<Vec<(String, Vec<u8>)>>,
    /// What it runs, unless Java does.
    release: Release,
    /// A copy of its disk.
    archive: Option<SimDisk>,
    /// Whether Java runs before the next start.
    runs_java_next: bool,
    /// Whether it is a leader that was partitioned.
    is_isolated_leader: bool,
    /// The last answer of the ensemble's oracle.
    oracle_answer: Option<bool>,
    /// The step until which it is paused, unless it lacks something that is committed.
    isolated_until_step: usize,
}

impl Host {
    fn is_serving(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.is_serving)
    }

    fn new() -> Self {
        Self {
            disk: SimDisk::new(),
            member: None,
            reload: None,
            listening_ports: Vec::new(),
            is_port_blocked: false,
            pending_connects: Vec::new(),
            pending_steps: VecDeque::new(),
            unjoined: BTreeMap::new(),
            contact: LeaderContact::default(),
            paused_until_ms: 0,
            paused_since_ms: None,
            busy_until_ms: 0,
            total_paused_ms: 0,
            resumed_at_ms: 0,
            pauses_left: 0,
            clock: Clock::default(),
            wall_offset_ms: 0,
            role_id: 0,
            timeout_checker: SessionTimeoutChecker::default(),
            restart_at_ms: 0,
            slow_until_ms: 0,
            is_full: false,
            pending_disk_fault: None,
            power_cut_phases: BTreeSet::new(),
            cuts_power_after_truncation: false,
            is_corrupt: false,
            corrupt_files: Vec::new(),
            replaced_files: Vec::new(),
            has_lost_data: false,
            has_deleted_files: false,
            has_foreign_files: false,
            wipe_at_step: 0,
            is_installing_snapshot: false,
            has_replaced_files: false,
            java_mode: None,
            release: Release::Current,
            archive: None,
            runs_java_next: false,
            is_isolated_leader: false,
            oracle_answer: None,
            isolated_until_step: 0,
        }
    }
}

/// A link between two members, as two directions of bytes.
struct Link {
    /// The member that has connected, and its number of the link.
    learner: (usize, LinkId),
    /// The member that has accepted, and its number of the link.
    leader: (usize, LinkId),
    /// The bytes in transit to the leader and to the learner.
    to_leader: InTransit<Vec<u8>>,
    to_learner: InTransit<Vec<u8>>,
    /// The packets that wait for the socket, by direction.
    queues: [SendQueue; 2],
    /// A synchronisation from the files that the leader has not sent yet.
    pending_sync: Option<SyncJob>,
    dropped: DroppedProposals,
    readers: [LinkReader; 2],
    /// Whether the leader's end and the learner's end are open.
    open: [bool; 2],
    /// Whether bytes were lost on the way to the leader and to the learner, so that nothing behind
    /// them arrives.
    stalled: [bool; 2],
    /// The sessions that the learner had heard from, for each PING in transit to the leader.
    activity_reports: VecDeque<ActivityReport>,
    /// The leader has named its successor on it.
    has_successor: bool,
    /// Its learner had accepted the epoch before, so that its promise does not count.
    has_repeated_promise: bool,
    /// The leader has received an ACK on it, so the synchronisation is over.
    is_acknowledged: bool,
}

/// The faults of a run, each with the step before which it occurred.
pub type FaultLog = Arc<Mutex<Vec<(usize, String)>>>;

/// The simulated ensemble.
pub struct Cluster {
    scenario: Scenario,
    random: Random,
    /// A second random stream, so that leaving out a fault does not change the others.
    fault_random: Random,
    /// A third one, for reloads.
    reload_random: Random,
    faults: ClusterFaults,
    /// The number of faults so far, left out or not.
    fault_count: usize,
    /// The step of the last fault.
    fault_step: usize,
    /// Records the faults that were not left out.
    fault_log: Option<FaultLog>,
    is_healing: bool,
    /// The run ends here: a directory looks corrupt though it is not, and the ensemble may need it.
    is_inconclusive: bool,
    options: MemberOptions,
    hosts: Vec<Host>,
    /// The election messages in transit, and the last one that a cut link holds back.
    election: BTreeMap<(usize, usize), InTransit<Bytes>>,
    held_back: BTreeMap<(usize, usize), Bytes>,
    /// The last election message of each running process to each server.
    last_sent: BTreeMap<(usize, usize), Bytes>,
    /// The heartbeats in transit, by receiver and sender.
    heartbeats: BTreeMap<(usize, usize), InTransit<LeaseMessage>>,
    /// The election connections carry no heartbeats, although the links work.
    are_heartbeats_lost: bool,
    firewall: firewall::IdleFirewall,
    latency: Latency,
    /// The unsent bytes from which a link queues its packets.
    window_bytes: usize,
    lease_checker: LeaseChecker,
    passwords: PasswordChecker,
    rollbacks: Rollbacks,
    /// The roles in which each numbered write was sent to a leader, by session and record.
    forwarded: BTreeMap<(i64, Bytes), Vec<u64>>,
    /// The roles that have ended with a leadership transfer.
    transferred: BTreeSet<u64>,
    /// Java has been a member.
    had_java: bool,
    /// The directions that are cut.
    partitions: BTreeMap<(usize, usize), bool>,
    /// During a short outage: when the bytes arrive that are sent in these directions.
    retransmit_at_ms: Option<u64>,
    links: BTreeMap<u64, Link>,
    next_link: u64,
    clients: Vec<Client>,
    /// The server that each client is connected to.
    client_hosts: Vec<usize>,
    /// Whether the whole ensemble knew the client's session when it connected there.
    was_global: [bool; CLIENTS],
    sockets: Vec<Socket>,
    stuck_requests: Option<StuckRequests>,
    data_loss: Option<DataLoss>,
    /// The longest timeout of a session so far.
    max_timeout_ms: u64,
    /// The requests and reads of sessions on each server.
    read_checker: ReadYourWritesChecker,
    /// The number of roles that members have begun.
    role_count: u64,
    /// The run began with an earlier ensemble, of which a quorum had lost its data.
    began_with_lost_disks: bool,
    /// The members began with a backup beside their old epoch files.
    is_restored: bool,
    /// A reconfiguration that a client is to ask for.
    pending_reconfig: Option<Random>,
    /// Whether the next leader is to be partitioned.
    isolates_next_leader: bool,
    /// The member that had the only vote that counts when the ensemble began.
    sole_voter: Option<usize>,
    /// The voter of two that an oracle lets continue alone now and then.
    oracle_voter: Option<usize>,
    oracle_permits: bool,
    /// The step at which an operator has last asked for another leader.
    last_transfer_step: usize,
    oracle: ClusterOracle,
    now: Now,
    report: ClusterReport,
}

impl Cluster {
    /// Records the faults of the run.
    #[must_use]
    pub fn with_fault_log(self, fault_log: &FaultLog) -> Self {
        Self { fault_log: Some(fault_log.clone()), ..self }
    }

    /// Runs `steps` steps with faults, then repairs everything and checks that the ensemble
    /// recovers.
    ///
    /// # Panics
    /// At the first violation, with a message that names it.
    pub fn run(mut self, steps: usize) -> ClusterReport {
        let start_ms = self.now.mono_ms;
        for _ in 0..steps {
            self.report[Counter::Steps] += 1;
            self.draw_faults();
            self.isolate_leader();
            self.maybe_reload();
            self.continue_rollbacks();
            self.step();
            if self.is_inconclusive {
                break;
            }
        }

        if self.heal() {
            self.check_lone_start();
            self.run_quiet_phase();
        }
        for host in 0..self.hosts.len() {
            self.check_possible_loss(host);
        }

        self.report[Counter::SimulatedMs] = (self.now.mono_ms - start_ms) as usize;
        self.collect_counts();
        self.report[Counter::ReadsAfterWrites] =
            self.read_checker.check(|name| self.oracle.zxid_of(name).map(|zxid| zxid.0));
        self.report
    }

    /// Copies the counters of the checkers, the members and the clients into the report.
    fn collect_counts(&mut self) {
        self.report[Counter::LocksUnchecked] = usize::from(self.lease_checker.is_disabled);
        self.report[Counter::OrderUnchecked] = usize::from(self.oracle.has_observer_masters);
        self.report[Counter::RecoveryUntimed] = usize::from(self.report[Counter::Recoveries] == 0);

        self.report[Counter::Expiries] = self.lease_checker.checked;
        self.report[Counter::Acknowledged] = self.oracle.acknowledged;
        self.report[Counter::HierarchicalWrites] = self.oracle.hierarchical_writes;
        self.report[Counter::Reconfigurations] = self.oracle.reconfigurations;
        self.report[Counter::Leaders] = self.oracle.leaders_established;
        self.report[Counter::Learners] = self.oracle.learners_synced;

        for member in self.hosts.iter().filter_map(|host| host.member.as_ref()) {
            self.report.add_member_counts(member);
        }

        self.report[Counter::WatchEvents] =
            self.clients.iter().map(|client| client.watch_events).sum();
        self.report[Counter::ReadOnlyReplies] =
            self.clients.iter().map(|client| client.read_only_replies).sum();
        self.report[Counter::Syncs] = self.clients.iter().map(|client| client.syncs).sum();
        self.report[Counter::ClientTimeouts] =
            self.clients.iter().map(|client| client.timeouts).sum();
    }

    fn hash_event(&mut self, what: u64) {
        self.report.trace =
            (self.report.trace ^ what).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23);
    }

    fn random_host(&mut self) -> usize {
        self.random.below(self.hosts.len() as u64) as usize
    }

    fn local_now(&self, host: usize) -> Now {
        Now {
            mono_ms: self.hosts[host].clock.local_ms(self.now.mono_ms),
            wall_ms: self.now.wall_ms + self.hosts[host].wall_offset_ms,
        }
    }

    /// Lets time pass: slowly while there is something to do, and otherwise to the next timer.
    fn pass_time(&mut self) {
        let passed_ms = match self.random.below(1000) {
            0..700 => 0,
            700..990 => self.random.below(3),
            _ if self.is_healing => self.random.below(10),
            990..998 => self.random.below(self.options.tick_ms),
            _ => self.random.below(4 * self.options.tick_ms),
        };
        let passed_ms =
            if self.random.one_in(10) { passed_ms.max(self.idle_ms()) } else { passed_ms };
        self.advance_clock(passed_ms);
    }

    /// Lets something happen: time passes, and one member does one thing.
    fn step(&mut self) {
        self.pass_time();
        self.continue_reloads();
        for host in 0..self.hosts.len() {
            if self.hosts[host].member.is_none()
                && self.hosts[host].restart_at_ms <= self.now.mono_ms
            {
                self.start(host);
            }
        }

        self.tick_clients();
        self.drain_closed_sockets();
        self.continue_stuck_requests();
        self.run_operator_tasks();
        self.continue_data_loss();
        self.check_passwords();

        let host = self.random_host();
        self.exchange_heartbeats(host);
        if self.hosts[host].member.is_none() || self.hosts[host].paused_until_ms > self.now.mono_ms
        {
            return;
        }

        if self.is_power_cut_after_truncation(host) {
            let power_cut = Some(self.random.bits());
            return self.stop_server(host, power_cut);
        }

        if self.hosts[host].is_isolated_leader && self.random.one_in(2) {
            // A member that was partitioned serves clients before it looks at the clock.
            for index in 0..self.scenario.clients {
                if self.hosts[host].member.is_some() {
                    self.client_step(index, host);
                }
            }
            return self.process_outputs(host);
        }

        self.end_pause(host);
        self.pause_again(host);
        if self.oracle_voter.is_some() {
            // The oracle changes its answer now and then.
            if !self.is_healing && self.random.one_in(if self.oracle_permits { 1000 } else { 300 })
            {
                self.oracle_permits = !self.oracle_permits;
            }
            self.read_oracle(host);
        }

        let outcome = self.run_random_thread(host);
        self.process_outputs(host);
        self.stop_if_failed(host, outcome);
    }

    /// Returns whether the power is to fail right after a truncation, which chance alone would
    /// seldom arrange.
    fn is_power_cut_after_truncation(&mut self, host: usize) -> bool {
        let is_truncated = |member: &Member| {
            member.was_truncated && matches!(member.phase, "NEWLEADER" | "following")
        };
        let is_due = self.hosts[host].cuts_power_after_truncation
            && self.hosts[host].member.as_ref().is_some_and(is_truncated);
        if !is_due
            || !self.random.one_in(12)
            || !std::mem::take(&mut self.hosts[host].cuts_power_after_truncation)
        {
            return false;
        }

        *self.report.power_cuts_by_phase.entry("after a cut".to_owned()).or_default() += 1;
        if !self.random.one_in(4) {
            // Otherwise what was truncated seldom comes back.
            self.hosts[host].disk.lose_unsynced();
        }
        true
    }

    /// Lets one of a member's threads do something.
    ///
    /// # Errors
    /// What ends the process.
    fn run_random_thread(&mut self, host: usize) -> Result<(), ExitReason> {
        let now = self.local_now(host);
        let random = self.random.below(100);
        let Host { member, slow_until_ms, .. } = &mut self.hosts[host];
        let member = member.as_mut().expect("looked at just now");

        match random {
            0..20 => {
                self.deliver_election(host);
                Ok(())
            }
            20..50 => {
                self.deliver_packets(host);
                Ok(())
            }
            50..68 if *slow_until_ms > self.now.mono_ms => Ok(()),
            50..68 => {
                self.arm_disk_faults(host, random < 55);
                let member = self.hosts[host].member.as_mut().expect("looked at just now");
                member.run_log_thread(now)
            }
            68..78 => {
                self.tick_member(host, now);
                Ok(())
            }
            78..86 => {
                let front = self.random.below(member.reactors().count() as u64);
                member.drain(now, front as usize);
                Ok(())
            }
            86..97 => {
                let client = self.random.below(CLIENTS as u64) as usize;
                if client < self.scenario.clients {
                    self.client_step(client, host);
                }
                Ok(())
            }
            97..99 => {
                member.step_snapshot();
                Ok(())
            }
            _ => {
                member.purge();
                Ok(())
            }
        }
    }

    /// Arms the disk faults that are due before a turn of the log thread.
    fn arm_disk_faults(&mut self, host: usize, may_interrupt_truncation: bool) {
        let Host { member, disk, pending_disk_fault, power_cut_phases, .. } = &mut self.hosts[host];
        let member = member.as_mut().expect("the member runs");

        // Truncations are rare, and NEWLEADER usually arrives before the log thread runs.
        let interrupts_truncation = member.is_truncation_next()
            && self.faults.mean_interval(FaultKind::PowerCutAtPoint) > 0
            && may_interrupt_truncation;
        if interrupts_truncation {
            member.phase = "TRUNC";
        }
        if interrupts_truncation || (member.has_work() && power_cut_phases.remove(member.phase)) {
            disk.cut_power_before(self.random.below(3));
        }

        match pending_disk_fault.take_if(|_| member.is_disk_step_next()) {
            Some(FaultKind::FsyncError) => disk.fail_sync(self.random.below(4)),
            Some(FaultKind::WriteError) => disk.fail_write(self.random.below(4)),
            Some(_) => disk.cut_power_before(self.random.below(16)),
            // Truncations are rare, and one that fails would be rarer still.
            None if self.faults.mean_interval(FaultKind::FsyncError) > 0
                && member.is_truncation_next()
                && self.random.one_in(3) =>
            {
                disk.fail_sync(self.random.below(3));
            }
            None => {}
        }
    }

    /// Runs a member's timers, and checks the session expiry that they drive.
    fn tick_member(&mut self, host: usize, now: Now) {
        // A tick first expires sessions. What held that up may end later in the same tick.
        self.excuse_leased_sessions(host);
        let member = self.hosts[host].member.as_mut().expect("the member runs");
        let was_transferring = member.peer().is_transferring_leadership();

        member.tick(now);
        if self.random.one_in(2) {
            member.reap(now);
        }
        self.process_outputs(host);

        let running_ms = self.running_ms(host);
        self.hosts[host].timeout_checker.note_transfer(running_ms, was_transferring);
        self.check_silent_sessions(host);
    }

    /// Ends a member whose power has failed, or whose process has exited.
    fn stop_if_failed(&mut self, host: usize, outcome: Result<(), ExitReason>) {
        if self.hosts[host].disk.interrupted_operation().is_some() {
            let power_cut = Some(self.random.bits());
            self.stop_server(host, power_cut);
            return;
        }

        if let Err(exit_reason) = outcome {
            self.check_exit(host, &exit_reason);
            if std::mem::take(&mut self.hosts[host].is_full) {
                self.hosts[host].disk.set_capacity(None);
            }

            self.report[Counter::Exits] += 1;
            let power_cut = self.random.one_in(2).then(|| self.random.bits());
            self.stop_server(host, power_cut);
        }
    }

    /// Ends a pause. The member notices how long it was.
    fn end_pause(&mut self, host: usize) {
        let Some(since_ms) = self.hosts[host].paused_since_ms.take() else { return };
        let state = &mut self.hosts[host];
        state.resumed_at_ms = self.now.mono_ms;
        if self.now.mono_ms - since_ms < self.options.tick_ms / 2 {
            // Like the server, which looks at the clock twice in a tick.
            return;
        }

        state.total_paused_ms += self.now.mono_ms - since_ms;
        trace!("{host}: goes on after {} ms, at {}", self.now.mono_ms - since_ms, self.now.mono_ms);
        let since_ms = state.clock.local_ms(since_ms);
        self.deliver_inputs(host, vec![Input::Stalled { since_ms }]);
    }

    /// Lets a starved member pause again and again, with little time in between.
    fn pause_again(&mut self, host: usize) {
        let tick_ms = self.options.tick_ms;
        let state = &mut self.hosts[host];
        if self.is_healing
            || state.is_isolated_leader
            || state.pauses_left == 0
            || !self.random.one_in(4)
        {
            return;
        }

        state.pauses_left -= 1;
        let running_ms = tick_ms / 4;
        let paused_ms = tick_ms * 6 / 10 + self.random.below(tick_ms / 10);
        self.advance_clock(running_ms);
        self.hosts[host].paused_since_ms = Some(self.now.mono_ms);
        self.advance_clock(paused_ms);
        self.end_pause(host);
    }

    fn advance_clock(&mut self, ms: u64) {
        self.now.mono_ms += ms;
        self.now.wall_ms += ms as i64;
        self.flush_links();
    }

    /// Returns the time in which a member was not paused.
    fn running_ms(&self, host: usize) -> u64 {
        self.now.mono_ms - self.hosts[host].total_paused_ms
    }

    /// Lets a member read the answer of the oracle.
    fn read_oracle(&mut self, host: usize) {
        let Some(oracle_voter) = self.oracle_voter else { return };
        let oracle_answer = Some(oracle_voter == host && self.oracle_permits);
        if std::mem::replace(&mut self.hosts[host].oracle_answer, oracle_answer) != oracle_answer {
            self.deliver_inputs(host, vec![Input::Oracle { answer: oracle_answer }]);
        }
    }

    /// Returns the time until the next timer; 0 if a member has work.
    fn idle_ms(&self) -> u64 {
        let is_paused = |host: usize| self.hosts[host].paused_until_ms > self.now.mono_ms;
        let is_busy = self.hosts.iter().enumerate().any(|(at, host)| {
            !is_paused(at)
                && host.slow_until_ms <= self.now.mono_ms
                && !host.is_full
                && (host.member.as_ref().is_some_and(Member::has_work)
                    || self.pending_sync(at).is_some())
        });
        if is_busy {
            return 0;
        }

        let timers = self
            .hosts
            .iter()
            .filter_map(|host| Some(host.clock.global_ms(host.member.as_ref()?.next_timer_ms()?)));
        let restarts =
            self.hosts.iter().filter(|host| host.member.is_none()).map(|host| host.restart_at_ms);
        let clients = self.clients.iter().filter_map(Client::next_timer_ms);

        let votes = self.election.iter().map(|((_, to), queue)| (*to, queue.next_ms()));
        let heartbeats = self.heartbeats.iter().map(|((to, _), queue)| (*to, queue.next_ms()));
        let packets = self.links.values().flat_map(|l| {
            [(l.leader.0, l.to_leader.next_ms()), (l.learner.0, l.to_learner.next_ms())]
        });
        let arrivals = votes
            .chain(heartbeats)
            .chain(packets)
            .filter_map(|(to, at_ms)| at_ms.filter(|_| !is_paused(to)));

        let next = timers
            .chain(restarts)
            .chain(clients)
            .chain(arrivals)
            .min()
            .unwrap_or(self.now.mono_ms + 100);
        next.saturating_sub(self.now.mono_ms).min(2_000)
    }

    fn deliver_inputs(&mut self, host: usize, inputs: Vec<Input>) {
        let now = self.local_now(host);
        if let Some(member) = self.hosts[host].member.as_mut() {
            member.handle(now, inputs);
            self.process_outputs(host);
        }
    }

    /// Executes what a member asks for, and reports its events to the cluster oracle.
    fn process_outputs(&mut self, host: usize) {
        let now = self.local_now(host);
        let Some(member) = self.hosts[host].member.as_mut() else { return };
        member.poll_lease(now);

        let events = std::mem::take(&mut member.events);
        let steps = std::mem::take(&mut member.peer_steps);
        let serves = member.is_serving;
        self.report[Counter::Snapshots] += std::mem::take(&mut member.snapshots.finished);
        self.report[Counter::ReleasedTrees] += std::mem::take(&mut member.released_trees);
        self.report[Counter::DiffBatches] += std::mem::take(&mut member.diff_batches);

        self.note_disconnect_reasons(host, &events);
        let has_installed = events.iter().any(|event| matches!(event, Event::Installed(..)));
        for event in events {
            self.handle_member_event(host, serves, event);
        }

        if !serves {
            self.oracle.note_not_serving(host);
        }

        // A step may give the member an input, and so lead here again. The new steps then wait for
        // the older ones, or packets would change places on a link.
        let has_older_steps = !self.hosts[host].pending_steps.is_empty();
        self.hosts[host].pending_steps.extend(steps);
        while !has_older_steps && let Some(step) = self.hosts[host].pending_steps.pop_front() {
            self.execute(host, step);
        }

        if has_installed
            && self.scenario.kills_snapshot_senders
            && !self.is_healing
            && self.random.one_in(2)
        {
            let link = self.links.values().find(|link| link.learner.0 == host);
            if let Some(leader) = link.map(|link| link.leader.0) {
                self.stop_server(leader, None);
            }
        }

        self.deliver_to_clients(host);
    }

    /// Updates the checkers and the host's state with one event of a member.
    fn handle_member_event(&mut self, host: usize, serves: bool, event: Event) {
        self.note_key_event(host, &event);
        if let Event::Appended(zxid, payload) = &event {
            self.hash_event(zxid.0 as u64 ^ host as u64);
            self.check_session_txn(host, serves, true, payload);
        }
        if let Event::Applied(_, payload, _) = &event {
            self.check_session_txn(host, serves, false, payload);
            self.note_expiry(payload);
            self.charge_apply_time(host, payload.len());
        }

        if matches!(event, Event::Serving(..)) {
            self.role_count += 1;
            let running_ms = self.running_ms(host);
            self.hosts[host].role_id = self.role_count;
            self.hosts[host].timeout_checker.restart(running_ms);

            let upstream = self.hosts[host].member.as_ref().and_then(|it| it.peer().upstream());
            self.hosts[host].unjoined.retain(|sid, _| Some(*sid) != upstream);
        }
        match event {
            Event::Installing(_) => self.hosts[host].is_installing_snapshot = true,
            Event::Abandoned => self.hosts[host].is_installing_snapshot = false,
            Event::Resumed(session, timeout_ms) => {
                let running_ms = self.running_ms(host);
                self.hosts[host].timeout_checker.extend_deadline(
                    session.0,
                    running_ms,
                    timeout_ms as u64,
                );
                self.hosts[host].timeout_checker.note_resumption(session.0, timeout_ms as u64);
                self.lease_checker.note_resumption(session.0, timeout_ms as u64);
                self.note_resumption(host, session);
            }
            _ => {}
        }

        if matches!(event, Event::EpochDurable) {
            let host = &mut self.hosts[host];
            // Another ensemble may lack what was committed here.
            let is_retained = !host.has_foreign_files
                || !std::mem::take(&mut host.is_installing_snapshot)
                || file_faults::has_set_aside_files(&host.disk);
            assert!(is_retained, "the history of another ensemble is gone without a trace");
            host.has_lost_data = false;
            host.has_foreign_files = false;
            host.has_replaced_files = false;
        }

        self.report[Counter::ObserverMasterSyncs] += usize::from(
            matches!(&event, Event::Serving(serving) if serving.role == Role::Observing)
                && self.uses_observer_master(host),
        );
        self.oracle.handle_event(host, event);
    }
}

fn sid_of(host: usize) -> Sid {
    Sid(host as i64 + 1)
}

/// Returns a server of the ensemble with ports of its own.
fn member(sid: usize, role: MemberRole) -> (Sid, oxkeeper_zab::Member) {
    let mut member =
        oxkeeper_zab::Member::participant("127.0.0.1", 2000 + sid as u16, 3000 + sid as u16);
    member.role = role;
    member.client = Some(HostPort { host: "127.0.0.1".to_owned(), port: 4000 + sid as u16 });
    (Sid(sid as i64), member)
}

/// Returns whether the members may not write where zoo.cfg is.
fn has_read_only_files(seed: u64) -> bool {
    Random::new(!seed).one_in(3)
}

/// Returns whether clients stay connected without a leader.
fn keeps_clients(seed: u64) -> bool {
    !Random::new(seed ^ 0xe1ec_7104).one_in(8)
}

/// Returns whether logs are on disks of their own.
fn has_separate_logs(seed: u64) -> bool {
    Random::new(seed ^ 0x5e9a_7a7e).one_in(4)
}

/// Returns the number of connections that a server accepts from the address that all clients share
/// (`maxClientCnxns`).
fn connection_limit(seed: u64) -> usize {
    if Random::new(seed ^ 0x11_3175).one_in(4) { CLIENTS / 2 } else { usize::MAX }
}

/// Returns the configuration in a server's first zoo.cfg. A server that is not a member names
/// itself as an observer.
fn with_observer(config: &Config, sid: usize) -> Config {
    let mut config = config.clone();
    let (sid, member) = member(sid, MemberRole::Observer);
    config.members.entry(sid).or_insert(member);
    config
}

/// Removes the zxid from a file name: `rename log.1a` becomes `rename log`.
fn without_zxid(operation: &str) -> String {
    ["log", "snapshot", "dynamic"].iter().fold(operation.to_owned(), |text, name| {
        match text.find(&format!("{name}.")) {
            Some(at) => text[..at + name.len()].to_owned(),
            None => text,
        }
    })
}
