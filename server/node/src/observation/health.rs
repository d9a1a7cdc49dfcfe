//! Collects the raw observations behind the health checks: leader changes, contact with other
//! servers, slow fsyncs, a full disk and clock skew. Threads record them cheaply as they work, and
//! `operator::health` evaluates them.
//!
//! A `_ms` value is an instant on the monotonic clock unless its comment says that it is a
//! duration. The *propagation delay* of a transaction is this server's wall clock when it applies
//! the transaction, minus the leader's timestamp in it. A large delay can mean clock skew or
//! replication lag.

mod clock;
mod connections;
mod disk_writes;
mod learner_lag;
mod limits;
mod ports;
mod progress;
mod recent_fsyncs;
mod refused_backups;
mod refused_clients;
mod replaced_data;

use clock::ClockLog;
use connections::RefusedConnections;
use disk_writes::DiskWrites;
use learner_lag::LagTracker;
use oxkeeper_config::{EnsembleConfig, ServerConfig};
use oxkeeper_monitor::health::{
    AnnouncedConfig, ClockFacts, DirectoryProblem, DuplicateId, EnsembleFacts, Facts,
    FileCorruption, FsyncFacts, Health, HealthHistory, PeerContact, TlsMismatch, assess,
};
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::{Core, Input};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::{Config, ElectionCause, LinkId, Notification, PacketKind, Peer, Role, Sid};
use ports::PortObservations;
use progress::{CommitProgress, PauseTracker};
use recent_fsyncs::RecentFsyncs;
use refused_backups::RefusedBackups;
use refused_clients::RefusedClients;
use replaced_data::Replacements;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

pub use limits::{LimitObservations, Resources, is_disk_low_after_writing};

/// Number of recent leader changes to remember.
const MAX_LEADER_CHANGES: usize = 16;
/// Slow fsyncs at most this far apart count as one episode.
const MAX_SLOW_FSYNC_GAP_MS: u64 = 60_000;
/// The duration of a *stall*: no packet arrives from the leader, or a pending write is not
/// committed. Transactions pile up during a stall and are applied late, so their propagation delay
/// is no evidence of clock skew. The value is well below the threshold for reporting skew.
const STALL_MS: u64 = 5_000;
/// For this duration after a stall, propagation delays above [`STALL_MS`] are ignored, because the
/// transactions that piled up may still be arriving.
const BACKLOG_MS: u64 = 3_000;

/// The health observations that the core does not track itself.
pub struct HealthObservations {
    /// When this server instance started.
    pub started_ms: u64,
    pub pause_tracker: PauseTracker,
    pub limits: LimitObservations,
    pub refused_connections: RefusedConnections,
    pub refused_clients: RefusedClients,
    pub refused_backups: RefusedBackups,
    pub backups: Mutex<Option<oxkeeper_admin_api::health::Backups>>,
    pub ports: PortObservations,
    pub disk_writes: DiskWrites,
    pub replacements: Replacements,
    /// Whether this server has served under a configuration that lists it.
    has_served_as_member: AtomicBool,
    commits: Mutex<CommitProgress>,
    /// The last zxid that was in the log when this member began to serve. Transactions up to it may
    /// be old, so their propagation delay is not recorded. `i64::MAX` excludes all transactions,
    /// while a member is not serving. `i64::MIN` excludes none, on a standalone server.
    replayed_through: AtomicI64,
    /// Until this time, a backlog explains late transactions, so they do not indicate clock skew.
    backlog_until_ms: AtomicU64,
    service: Mutex<ServiceLog>,
    /// What the election connections have shown about each other server.
    contacts: Mutex<BTreeMap<Sid, PeerContact>>,
    /// When the leader or observer master last sent a packet; 0 if never.
    last_leader_contact_ms: AtomicU64,
    /// Since when the log disk has been full; 0 while it has free space.
    disk_full_since_ms: AtomicU64,
    file_corruption: Mutex<Option<FileCorruption>>,
    directory_problem: Mutex<Option<DirectoryProblem>>,
    /// When the running fsync began; 0 if none is running.
    fsync_started_ms: AtomicU64,
    /// The latest episode of fsyncs that exceeded `fsync.warningthresholdms`.
    slow_fsyncs: Mutex<FsyncFacts>,
    recent_fsyncs: Mutex<RecentFsyncs>,
    clock: Mutex<ClockLog>,
    learner_lags: Mutex<LagTracker>,
    tls_mismatches: Mutex<BTreeMap<Sid, TlsMismatch>>,
    differing_secrets: Mutex<BTreeSet<Sid>>,
    duplicate_ids: Mutex<Vec<DuplicateId>>,
    /// The number of SASL authentications that failed because there is no JAAS section for clients.
    sasl_without_jaas: AtomicU64,
    /// How long each health check has been failing.
    history: Mutex<HealthHistory>,
    /// The configuration at the last check, with wildcard addresses replaced by known hosts.
    resolved_config: Mutex<Option<Config>>,
}

/// Whether the server is serving, and its recent leader changes.
struct ServiceLog {
    is_serving: bool,
    /// When `is_serving` last changed, or else when the server started.
    since_ms: u64,
    /// The epoch of the last leader.
    epoch: Option<i64>,
    /// The instants of the latest unplanned leader changes, oldest first.
    leader_changes_ms: Vec<u64>,
}

impl HealthObservations {
    pub(crate) fn new(now_ms: u64, is_serving: bool) -> Self {
        Self {
            started_ms: now_ms,
            pause_tracker: PauseTracker::new(now_ms),
            limits: LimitObservations::default(),
            refused_connections: RefusedConnections::default(),
            refused_clients: RefusedClients::default(),
            refused_backups: RefusedBackups::default(),
            backups: Mutex::default(),
            ports: PortObservations::default(),
            disk_writes: DiskWrites::default(),
            replacements: Replacements::default(),
            has_served_as_member: AtomicBool::new(false),
            commits: Mutex::default(),
            replayed_through: AtomicI64::new(if is_serving { i64::MIN } else { i64::MAX }),
            backlog_until_ms: AtomicU64::new(0),
            service: Mutex::new(ServiceLog {
                is_serving,
                since_ms: now_ms,
                epoch: None,
                leader_changes_ms: Vec::new(),
            }),
            contacts: Mutex::default(),
            last_leader_contact_ms: AtomicU64::new(0),
            disk_full_since_ms: AtomicU64::new(0),
            file_corruption: Mutex::default(),
            directory_problem: Mutex::default(),
            fsync_started_ms: AtomicU64::new(0),
            slow_fsyncs: Mutex::default(),
            recent_fsyncs: Mutex::default(),
            clock: Mutex::default(),
            learner_lags: Mutex::default(),
            tls_mismatches: Mutex::default(),
            differing_secrets: Mutex::default(),
            duplicate_ids: Mutex::default(),
            sasl_without_jaas: AtomicU64::new(0),
            history: Mutex::default(),
            resolved_config: Mutex::default(),
        }
    }

    /// Returns the facts about the ensemble, for a member that was started with `startup_config`.
    pub fn ensemble(
        &self,
        startup_config: &EnsembleConfig,
        peer: &Peer,
        now_ms: u64,
    ) -> EnsembleFacts {
        let learners = peer.learners();
        // The lag of learners is measured against the last transaction that they were sent. A
        // leader sends proposals, while an observer master passes on only committed transactions.
        let last_sent =
            if peer.role() == Role::Leading { peer.last_proposed() } else { peer.last_committed() };
        let served = if peer.is_serving() { &learners[..] } else { &[] };
        let learner_lags = unpoisoned(self.learner_lags.lock()).sample(now_ms, last_sent, served);
        let own_lag = unpoisoned(self.clock.lock()).own_lag(now_ms);
        let tls_mismatches = unpoisoned(self.tls_mismatches.lock()).clone();

        if peer.is_serving() && peer.config().members.contains_key(&peer.me()) {
            self.has_served_as_member.store(true, Ordering::Relaxed);
        }
        let has_served_as_member = self.has_served_as_member.load(Ordering::Relaxed);
        let last_seen = peer.last_seen_config();

        EnsembleFacts {
            me: peer.me(),
            role: peer.role(),
            standing: peer.standing(),
            is_unlisted_observer: startup_config.is_observer && !has_served_as_member,
            has_auto_reconfig: startup_config.static_config.is_some(),
            has_oracle: startup_config.options.oracle_path.is_some(),
            has_observer_masters: startup_config.options.observer_master_port.is_some(),
            leader: peer.upstream(),
            config: self.with_known_hosts(startup_config, peer.config()),
            pending_config: (last_seen.version > peer.config().version).then(|| last_seen.clone()),
            last_leader_contact_ms: load_time(&self.last_leader_contact_ms)
                .filter(|_| matches!(peer.role(), Role::Following | Role::Observing)),
            contacts: unpoisoned(self.contacts.lock()).clone(),
            learners,
            learner_lags,
            own_lag,
            tls_mismatches,
            differing_secrets: unpoisoned(self.differing_secrets.lock()).clone(),
            duplicate_ids: unpoisoned(self.duplicate_ids.lock()).clone(),
            joining_servers: peer.joining_servers().clone(),
            sync_failures: peer.sync_failures().clone(),
            last_incompatible_txn: peer.last_incompatible_txn(),
            waiting: peer.waiting(now_ms),
            digest_dispute: peer.digest_dispute(),
            is_stalled: peer.is_stalled(),
            is_isolated: peer.is_isolated(),
            lease_lapsed_since_ms: peer.lease_lapsed_since_ms(now_ms),
            last_proposed: last_sent,
        }
    }

    /// Returns when the server last started or stopped serving, and the times of recent leader
    /// changes.
    pub fn service_history(&self) -> (u64, Vec<u64>) {
        let service = unpoisoned(self.service.lock());
        (service.since_ms, service.leader_changes_ms.clone())
    }

    pub fn disk_full_since_ms(&self) -> Option<u64> {
        load_time(&self.disk_full_since_ms)
    }

    pub fn file_corruption(&self) -> Option<FileCorruption> {
        unpoisoned(self.file_corruption.lock()).clone()
    }

    pub fn set_file_corruption(&self, corruption: FileCorruption) {
        *unpoisoned(self.file_corruption.lock()) = Some(corruption);
    }

    pub fn directory_problem(&self) -> Option<DirectoryProblem> {
        unpoisoned(self.directory_problem.lock()).clone()
    }

    pub(crate) fn set_directory_problem(&self, problem: Option<DirectoryProblem>) {
        *unpoisoned(self.directory_problem.lock()) = problem;
    }

    pub fn fsyncs(&self, config: &ServerConfig, now_ms: u64) -> FsyncFacts {
        let threshold_ms = config.storage.fsync_warning_threshold_ms.max(1).unsigned_abs();
        let slow_fsyncs = *unpoisoned(self.slow_fsyncs.lock());
        let recent = unpoisoned(self.recent_fsyncs.lock());

        // An operator who has set `fsync.warningthresholdms` has defined what is slow, so the fixed
        // limit on the median then does not apply. A lower threshold reports such fsyncs anyway.
        let is_median_slow =
            !config.storage.is_fsync_threshold_set && recent.is_median_slow(now_ms);
        FsyncFacts {
            threshold_ms,
            running_since_ms: load_time(&self.fsync_started_ms),
            is_median_slow,
            average_us: recent.average_us(now_ms),
            ..slow_fsyncs
        }
    }

    pub fn clock(&self, now: Now) -> ClockFacts {
        unpoisoned(self.clock.lock()).facts(now)
    }

    /// Returns whether only the leader's time can tell replication lag from clock skew.
    pub fn needs_leader_time(&self, now_ms: u64) -> bool {
        unpoisoned(self.clock.lock()).needs_measurement(now_ms)
    }

    /// Records by how many milliseconds this server's wall clock is ahead of the leader's.
    /// `ahead_ms` is `None` if the leader did not answer the request for its time.
    pub fn record_clock_skew(&self, now_ms: u64, ahead_ms: Option<i64>) {
        unpoisoned(self.clock.lock()).record_measurement(now_ms, ahead_ms);
    }

    /// Returns since when a member's election connection has been open.
    pub fn connected_since_ms(&self, sid: Sid) -> Option<u64> {
        let contacts = unpoisoned(self.contacts.lock());
        contacts.get(&sid).filter(|contact| contact.is_connected).map(|contact| contact.changed_ms)
    }

    pub fn set_tls_mismatches(&self, mismatches: BTreeMap<Sid, TlsMismatch>) {
        *unpoisoned(self.tls_mismatches.lock()) = mismatches;
    }

    pub fn set_differing_secrets(&self, members: BTreeSet<Sid>) {
        *unpoisoned(self.differing_secrets.lock()) = members;
    }

    pub fn set_duplicate_ids(&self, duplicates: Vec<DuplicateId>) {
        *unpoisoned(self.duplicate_ids.lock()) = duplicates;
    }

    pub fn sasl_without_jaas(&self) -> u64 {
        self.sasl_without_jaas.load(Ordering::Relaxed)
    }

    /// Counts a SASL authentication that failed because the provider has no JAAS section.
    pub(crate) fn record_sasl_without_jaas(&self) {
        self.sasl_without_jaas.fetch_add(1, Ordering::Relaxed);
    }

    /// Runs the health checks on these facts, tracking how long each has been failing.
    pub fn assess(&self, facts: &Facts) -> Health {
        assess(facts, &mut unpoisoned(self.history.lock()))
    }

    /// Returns `config` with each wildcard address (such as `0.0.0.0`) replaced by the host that an
    /// earlier configuration had for that member. Remembers the result for the next call.
    fn with_known_hosts(&self, startup_config: &EnsembleConfig, config: &Config) -> Config {
        let mut resolved_config = unpoisoned(self.resolved_config.lock());
        let resolved = resolved_config.as_ref().map_or_else(
            || startup_config.copy.with_known_hosts(config),
            |before| config.with_hosts_from(&[before]),
        );
        resolved_config.insert(resolved).clone()
    }

    /// Records that the server starts or stops serving. When it starts, returns how long it was
    /// unavailable.
    pub(crate) fn service_changed(&self, is_serving: bool, now_ms: u64) -> Option<u64> {
        let mut service = unpoisoned(self.service.lock());
        if is_serving == service.is_serving {
            return None;
        }

        let lasted_ms = now_ms.saturating_sub(service.since_ms);
        service.since_ms = now_ms;
        service.is_serving = is_serving;
        is_serving.then_some(lasted_ms)
    }

    /// Records that a member starts or stops serving. Call it before the status changes.
    ///
    /// The transactions that are in the member's log at that moment were made before it joined,
    /// perhaps long before, and are applied only now. Their age says nothing about clocks or
    /// latencies.
    pub(crate) fn role_changed(&self, peer: &Peer, is_serving: bool, now_ms: u64) {
        let through = if is_serving { peer.last_logged().0 } else { i64::MAX };
        self.replayed_through.store(through, Ordering::Relaxed);
        // Discard the delay samples: they compare our clock with that of the previous leader.
        unpoisoned(self.clock.lock()).role_changed(now_ms);
        if is_serving {
            self.leader_found(peer.epoch(), peer.counts().last_cause, now_ms);
        }
    }

    /// Counts a leader change. Rejoining the same leader and a planned transfer do not indicate
    /// instability, so they are ignored.
    fn leader_found(&self, epoch: i64, cause: ElectionCause, now_ms: u64) {
        let mut service = unpoisoned(self.service.lock());
        let previous_epoch = service.epoch.replace(epoch);
        let is_new_epoch = previous_epoch.is_some_and(|previous| previous != epoch);
        if is_new_epoch && cause != ElectionCause::LeadershipTransfer {
            if service.leader_changes_ms.len() >= MAX_LEADER_CHANGES {
                service.leader_changes_ms.remove(0);
            }
            service.leader_changes_ms.push(now_ms);
        }
    }

    /// Returns the zxid up to which the propagation delay of transactions must not be recorded. It
    /// is `i64::MAX` while a member is not serving, and `i64::MIN` on a standalone server.
    pub(crate) fn replayed_through(&self) -> Zxid {
        Zxid(self.replayed_through.load(Ordering::Relaxed))
    }

    /// Samples write progress. Returns since when a write has been pending without any commit.
    pub fn sample_write_progress(&self, core: &Core, now_ms: u64) -> Option<u64> {
        let peer = core.peer();
        let since_ms = unpoisoned(self.commits.lock()).sample(
            now_ms,
            peer.last_committed(),
            peer.outstanding() > 0,
            core.oldest_in_flight_ms(),
        );
        if peer.is_stalled() || since_ms.is_some_and(|since_ms| now_ms > since_ms + STALL_MS) {
            self.expect_backlog(now_ms);
        }
        since_ms
    }

    /// Ignores large propagation delays for the next [`BACKLOG_MS`].
    fn expect_backlog(&self, now_ms: u64) {
        self.backlog_until_ms.fetch_max(now_ms + BACKLOG_MS, Ordering::Relaxed);
    }

    /// Extracts health evidence from the inputs that the peer thread passes to the core. An
    /// outgoing link always leads to this server's leader or observer master.
    pub(crate) fn record_peer_inputs(&self, now_ms: u64, inputs: &[Input]) {
        for input in inputs {
            match input {
                Input::Packet { link, .. } if link.0 & LinkId::OUTGOING_BIT != 0 => {
                    self.record_leader_contact(now_ms);
                }
                Input::Packet { link, packet } if packet.kind == PacketKind::PING => {
                    unpoisoned(self.learner_lags.lock()).record_ping_reply(*link, packet.zxid);
                }
                Input::LinkUp { link } if link.0 & LinkId::OUTGOING_BIT != 0 => {
                    unpoisoned(self.clock.lock()).record_connection(now_ms);
                }
                Input::SnapshotNotStored { error, .. } => {
                    self.disk_writes.set_leader_snapshot_error(Some(error.clone()));
                }
                Input::SnapshotReceived { .. } => self.disk_writes.set_leader_snapshot_error(None),
                Input::ElectionLink { peer, is_up } => {
                    self.record_election_link(*peer, *is_up, now_ms);
                }
                Input::Notification { from, message } => {
                    self.record_notification(*from, message, now_ms);
                }
                _ => {}
            }
        }
    }

    fn record_election_link(&self, peer: Sid, is_up: bool, now_ms: u64) {
        let mut contacts = unpoisoned(self.contacts.lock());
        let contact = contacts.entry(peer).or_default();
        contact.is_connected = is_up;
        contact.changed_ms = now_ms;
        if is_up {
            contact.last_contact_ms = Some(now_ms);
        }
    }

    fn record_notification(&self, from: Sid, message: &[u8], now_ms: u64) {
        // A notification can carry the sender's configuration, which the health checks compare with
        // ours.
        let announced = Notification::decode(message).ok().and_then(|it| it.config?.ok());

        let mut contacts = unpoisoned(self.contacts.lock());
        let contact = contacts.entry(from).or_default();
        contact.last_contact_ms = Some(now_ms);
        contact.config = announced.as_ref().map(AnnouncedConfig::new);
    }

    fn record_leader_contact(&self, now_ms: u64) {
        // Only one thread writes this, so it needs no atomic swap.
        let before_ms = self.last_leader_contact_ms.load(Ordering::Relaxed);
        self.last_leader_contact_ms.store(now_ms, Ordering::Relaxed);

        // After a pause of this process or of the network, the packets that piled up meanwhile
        // arrive first, so their transactions look late.
        if now_ms > before_ms + STALL_MS && before_ms > 0 {
            self.expect_backlog(now_ms);
        }
    }

    /// Records that the disk has no room for the log, or has room again.
    pub(crate) fn set_disk_full(&self, is_full: bool, now_ms: u64) {
        self.disk_full_since_ms.store(if is_full { now_ms } else { 0 }, Ordering::Relaxed);
    }

    /// Records the start of an fsync.
    pub(crate) fn fsync_started(&self, now_ms: u64) {
        self.fsync_started_ms.store(now_ms, Ordering::Relaxed);
    }

    /// Records the end of an fsync. `is_slow`: it exceeded `fsync.warningthresholdms`.
    pub(crate) fn fsync_finished(&self, now_ms: u64, duration_us: u64, is_slow: bool) {
        self.fsync_started_ms.store(0, Ordering::Relaxed);

        // Ignore an fsync that began before the last process pause ended. The pause, and not the
        // disk, may have made it slow.
        let duration_ms = duration_us / 1000;
        if self.pause_tracker.since_ms(now_ms) + duration_ms > now_ms {
            return;
        }

        unpoisoned(self.recent_fsyncs.lock()).record(now_ms, duration_us);
        if !is_slow {
            return;
        }

        let mut slow_fsyncs = unpoisoned(self.slow_fsyncs.lock());
        if slow_fsyncs.slow_count == 0
            || now_ms.saturating_sub(slow_fsyncs.last_ms) > MAX_SLOW_FSYNC_GAP_MS
        {
            *slow_fsyncs = FsyncFacts { first_ms: now_ms, ..FsyncFacts::default() };
        }
        slow_fsyncs.slow_count += 1;
        slow_fsyncs.last_ms = now_ms;
        slow_fsyncs.longest_ms = slow_fsyncs.longest_ms.max(duration_ms);
    }

    /// Records a batch's minimum propagation delay: our wall clock minus the leader's timestamp. A
    /// backlog only increases it, so small and negative values are always valid samples.
    pub(crate) fn record_propagation_delay(&self, now_ms: u64, delay_ms: i64) {
        if delay_ms > STALL_MS as i64 && now_ms < self.backlog_until_ms.load(Ordering::Relaxed) {
            return;
        }
        unpoisoned(self.clock.lock()).record_delay(now_ms, delay_ms);
    }
}

/// Reads a time for which 0 means none.
fn load_time(at_ms: &AtomicU64) -> Option<u64> {
    Some(at_ms.load(Ordering::Relaxed)).filter(|at_ms| *at_ms > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Now = Now { mono_ms: 86_400_000, wall_ms: 1_700_000_000_000 };

    fn later(ms: u64, jump_ms: i64) -> Now {
        Now { mono_ms: START.mono_ms + ms, wall_ms: START.wall_ms + ms as i64 + jump_ms }
    }

    #[test]
    fn clock_jump_is_detected_but_drift_is_not() {
        let mut clock = ClockLog::default();
        for second in 0..100 {
            assert_eq!(clock.facts(later(second * 1000, second as i64 * 100)).jump, None);
        }
        assert_eq!(
            clock.facts(later(100_000, 9_900 - 3_600_000)).jump,
            Some((-3_600_000, START.mono_ms + 100_000))
        );
    }

    #[test]
    fn clock_skew_estimate_is_the_minimum_recent_propagation_delay() {
        let monitor = HealthObservations::new(START.mono_ms, true);
        let ahead = |ms| unpoisoned(monitor.clock.lock()).facts(later(ms, 0)).ahead_ms;
        assert_eq!(ahead(0), None);
        monitor.record_propagation_delay(START.mono_ms + 1, 700);
        monitor.record_propagation_delay(START.mono_ms + 2, -30);
        monitor.record_propagation_delay(START.mono_ms + 3, 500);
        assert_eq!(ahead(59_000), Some(-30));
        assert_eq!(ahead(61_000), Some(-30));
        monitor.record_propagation_delay(START.mono_ms + 62_000, 400);
        assert_eq!(ahead(122_000), Some(400));
        assert_eq!(ahead(400_000), None);
    }

    #[test]
    fn unavailable_time_is_recorded() {
        let monitor = HealthObservations::new(1_000, false);
        assert_eq!(monitor.service_changed(true, 1_500), Some(500));
        assert_eq!(monitor.service_changed(true, 1_600), None);
        assert_eq!(monitor.service_changed(false, 2_000), None);
        assert_eq!(monitor.service_changed(false, 2_500), None);
        assert_eq!(monitor.service_changed(true, 3_000), Some(1_000));
    }

    #[test]
    fn only_elections_after_a_leader_failure_are_counted() {
        use ElectionCause::{LeadershipTransfer, LinkLost, Silence, Start};
        let monitor = HealthObservations::new(0, false);
        let found =
            [(1, Start), (1, LinkLost), (2, LeadershipTransfer), (3, Silence), (3, Silence)];
        for (at_ms, (epoch, cause)) in (0..).zip(found) {
            monitor.leader_found(epoch, cause, at_ms);
        }
        assert_eq!(monitor.service_history().1, [3]);
    }

    #[test]
    fn delayed_transactions_are_excluded_from_the_clock_skew_estimate() {
        let monitor = HealthObservations::new(START.mono_ms, true);
        let packet = oxkeeper_zab::Packet::new(PacketKind::PING, Zxid(1));
        monitor.record_clock_skew(START.mono_ms, None);
        let inputs = [Input::Packet { link: LinkId(LinkId::OUTGOING_BIT), packet }];
        for (at_ms, ahead_ms) in [(15_000, None), (17_000, None), (19_000, Some(15_000))] {
            if at_ms == 15_000 {
                monitor.record_peer_inputs(START.mono_ms, &inputs);
            }
            monitor.record_peer_inputs(START.mono_ms + at_ms, &inputs);
            monitor.record_propagation_delay(START.mono_ms + at_ms, 15_000);
            assert_eq!(monitor.clock(later(at_ms, 0)).ahead_ms, ahead_ms);
        }
    }

    #[test]
    fn slow_fsyncs_within_a_minute_are_grouped() {
        let monitor = HealthObservations::new(0, true);
        for (at_ms, duration_ms) in [(1_500, 1_200), (2_000, 1), (50_000, 3_000)] {
            monitor.fsync_started(at_ms - 1);
            assert_eq!(load_time(&monitor.fsync_started_ms), Some(at_ms - 1));
            monitor.fsync_finished(at_ms, duration_ms * 1000, duration_ms > 1000);
        }
        let recorded = *unpoisoned(monitor.slow_fsyncs.lock());
        assert_eq!(
            (recorded.slow_count, recorded.first_ms, recorded.last_ms, recorded.longest_ms),
            (2, 1_500, 50_000, 3_000)
        );
        monitor.fsync_finished(200_000, 1_100_000, true);
        assert_eq!(unpoisoned(monitor.slow_fsyncs.lock()).slow_count, 1);
    }
}
