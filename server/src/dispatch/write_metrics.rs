//! Records ZooKeeper's write path metrics, once per batch: when requests are turned into
//! transactions (the `PrepRequestProcessor` metrics), and when those are applied to the tree. Also
//! records election counters and logs exceeded quotas.

use crate::dispatch::log_work::LogWork;
use crate::dispatch::services::Services;
use crate::system::clock;
use log::warn;
use oxkeeper_ledger::MismatchLog;
use oxkeeper_monitor::metrics::{Counter, CounterSet, Recorder, Summary, SummarySet};
use oxkeeper_proto::{EventType, SessionId, Zxid};
use oxkeeper_replica::apply::Commit;
use oxkeeper_replica::core::{Core, CoreCounts};
use oxkeeper_replica::meter::{Meter, NamespaceBytes, PathSampler, PathUse, STAT_BYTES, namespace};
use oxkeeper_zab::{Peer, PeerCounts, Role};

/// Smaller batches finish within the clock's resolution, so they are not timed.
pub const MIN_TIMED_INPUTS: u64 = 16;

/// Interval between warnings about one quota that stays exceeded.
const QUOTA_WARNING_INTERVAL_MS: u64 = 1000;

/// The stages of one batch of inputs, milliseconds of the monotonic clock.
pub struct BatchTimes {
    /// The batch was read from its connections.
    pub read_ms: u64,
    /// The core began to handle it.
    pub start_ms: u64,
    /// The core had handled the batch.
    pub handled_ms: u64,
}

/// Records what the core did with each batch. Used under the core's lock.
pub struct PreparationRecorder {
    recorder: Recorder,
    before: OwnCounts,
    peer_before: PeerCounts,
    quota_warning: Option<QuotaWarning>,
    /// A reusable buffer for the log writer's work; empty between batches.
    pub log_work: Vec<LogWork>,
}

/// The core's counters, without the Zab counters that a standalone server does not need.
#[derive(Clone, Copy, Default, PartialEq)]
struct OwnCounts {
    prepared: u64,
    closes: u64,
    expired: u64,
    changes_queued: u64,
    changes_removed: u64,
}

impl OwnCounts {
    fn of(core: &Core) -> Self {
        let CoreCounts { prepared, closes, expired, changes_queued, changes_removed, .. } =
            core.counts();
        Self { prepared, closes, expired, changes_queued, changes_removed }
    }
}

/// The last warning about a quota.
struct QuotaWarning {
    path: String,
    is_byte_quota: bool,
    at_ms: u64,
}

impl PreparationRecorder {
    /// Starts from zero, so that the first batch counts the election that is already running.
    pub fn new(recorder: Recorder) -> Self {
        Self {
            recorder,
            before: OwnCounts::default(),
            peer_before: PeerCounts::default(),
            quota_warning: None,
            log_work: Vec::new(),
        }
    }

    /// Records a batch with this number of requests.
    pub fn record(
        &mut self,
        services: &Services,
        core: &mut Core,
        requests: u64,
        times: &BatchTimes,
    ) {
        let after = OwnCounts::of(core);
        let is_member = services.config.ensemble.is_some();
        if requests == 0 && after == self.before && !is_member {
            return;
        }
        let recorder = self.recorder.batch();
        let ms = |from: u64, to: u64| to.saturating_sub(from) as i64;
        let BatchTimes { read_ms, start_ms, handled_ms } = *times;
        if requests > 0 {
            recorder.add(Counter::PrepProcessorRequestQueued, requests);
            recorder.observe(Summary::PrepProcessorQueueSize, requests as i64);
            recorder.observe_repeated(
                Summary::PrepProcessorQueueTime,
                ms(read_ms, start_ms),
                requests,
            );
            if is_member {
                recorder.observe(Summary::WriteCommitProcRequestQueued, core.in_flight() as i64);
                if core.peer().role() != Role::Leading {
                    recorder.observe(Summary::LearnerRequestProcessorQueueSize, requests as i64);
                }
            }
        }
        let before = std::mem::replace(&mut self.before, after);
        let prepared = after.prepared - before.prepared;
        if prepared > 0 {
            recorder.observe_repeated(Summary::PrepProcessTime, ms(start_ms, handled_ms), prepared);
            let passed_on_ms =
                if prepared > MIN_TIMED_INPUTS { clock::now_ms() } else { handled_ms };
            recorder.observe_repeated(
                Summary::ProposalProcessTime,
                ms(handled_ms, passed_on_ms),
                prepared,
            );
        }
        recorder.observe_repeated(
            Summary::CloseSessionPrepTime,
            ms(start_ms, handled_ms),
            after.closes - before.closes,
        );
        recorder.add(Counter::StaleSessionsExpired, after.expired - before.expired);
        recorder
            .add(Counter::OutstandingChangesQueued, after.changes_queued - before.changes_queued);
        recorder.add(
            Counter::OutstandingChangesRemoved,
            after.changes_removed - before.changes_removed,
        );
        if is_member {
            self.record_peer(core);
        }
        self.record_quotas(services, core, handled_ms);
    }

    fn record_peer(&mut self, core: &Core) {
        let after = core.peer().counts();
        if self.peer_before != after {
            let before = std::mem::replace(&mut self.peer_before, after);
            record_peer(&self.recorder, &before, &after);
            for _ in before.diffs..after.diffs {
                self.recorder
                    .observe(Summary::InflightDiffCount, syncing_learner_count(core.peer()));
            }
        }
    }

    fn record_quotas(&mut self, services: &Services, core: &mut Core, now_ms: u64) {
        let excesses = core.take_over_quota();
        if excesses.is_empty() {
            return;
        }
        for excess in excesses {
            if excess.is_hard
                && let Some(name) = namespace(&excess.name)
            {
                services.metrics.add_for_key(CounterSet::QuotaExceededErrorPerNamespace, name, 1);
            }
            let is_repeated = self.quota_warning.as_ref().is_some_and(|warning| {
                warning.path == excess.root
                    && warning.is_byte_quota == excess.is_byte_quota
                    && now_ms < warning.at_ms + QUOTA_WARNING_INTERVAL_MS
            });
            if !is_repeated {
                warn!("{excess}");
                self.quota_warning = Some(QuotaWarning {
                    path: excess.root,
                    is_byte_quota: excess.is_byte_quota,
                    at_ms: now_ms,
                });
            }
        }
    }
}

/// Returns the number of learners that are being synchronised.
pub fn syncing_learner_count(peer: &Peer) -> i64 {
    peer.learners().iter().filter(|learner| !learner.is_synced).count() as i64
}

/// Records the Zab metrics. If several elections or syncs finished in one batch, all get the
/// duration of the last.
fn record_peer(recorder: &Recorder, before: &PeerCounts, after: &PeerCounts) {
    recorder.add(Counter::ProposalCount, after.proposals - before.proposals);
    recorder.add(Counter::CommitCount, after.commits - before.commits);
    recorder.add(
        Counter::LearnerProposalReceivedCount,
        after.proposals_received - before.proposals_received,
    );
    recorder
        .add(Counter::LearnerCommitReceivedCount, after.commits_received - before.commits_received);
    recorder.add(Counter::RevalidateCount, after.revalidations - before.revalidations);
    recorder.add(Counter::DiffCount, after.diffs - before.diffs);
    recorder.add(Counter::LookingCount, after.looking_count - before.looking_count);
    recorder.add(
        Counter::QuitLeadingDueToDisloyalVoter,
        after.disloyal_voters - before.disloyal_voters,
    );
    for _ in before.elections..after.elections {
        recorder.observe(Summary::ElectionTime, after.last_election_ms as i64);
    }
    for _ in before.follower_syncs..after.follower_syncs {
        recorder.observe(Summary::FollowerSyncTime, after.last_sync_ms as i64);
    }
    for _ in before.observer_syncs..after.observer_syncs {
        recorder.observe(Summary::ObserverSyncTime, after.last_sync_ms as i64);
    }
}

/// Records transactions while they are applied. Used under the tree's lock.
pub struct ApplyRecorder {
    pub recorder: Recorder,
    pub paths: PathSampler,
    pub written: NamespaceBytes,
    /// A reusable buffer for the commits being applied; empty between batches.
    pub commits: Vec<Commit>,
    pub mismatches: MismatchLog,
}

impl ApplyRecorder {
    pub fn new(recorder: Recorder) -> Self {
        Self {
            recorder,
            paths: PathSampler::default(),
            written: NamespaceBytes::default(),
            commits: Vec::new(),
            mismatches: MismatchLog::default(),
        }
    }
}

/// The [`Meter`] of one batch of transactions.
pub struct ApplyMeter<'a> {
    pub recorder: &'a Recorder,
    pub paths: &'a mut PathSampler,
    /// Bytes of the writes.
    pub written: &'a mut NamespaceBytes,
    /// The latest propagation delay, and how many consecutive transactions had it.
    pub delays: (i64, u64),
    /// Unix time.
    pub now_ms: i64,
    /// The transactions up to here are replayed history, whose age is no latency.
    pub replayed_through: Zxid,
    /// The role-specific metric that also records the propagation delay.
    pub latency: Option<Summary>,
    /// The minimum propagation delay, which clock skew can make negative.
    pub min_delay_ms: Option<i64>,
    /// Deleted ephemeral nodes, if there is an audit log.
    pub deleted_ephemerals: Option<Vec<(SessionId, String)>>,
}

impl ApplyMeter<'_> {
    /// Records what was collected in the batch.
    pub fn finish(&mut self) {
        self.record_delays();
        let recorder = self.recorder;
        self.written.drain(|name, bytes, times| {
            recorder.observe_repeated_for_key(
                SummarySet::WritePerNamespace,
                name,
                bytes as i64,
                times,
            )
        });
    }

    fn record_delays(&mut self) {
        let (delay_ms, times) = self.delays;
        // Skips transactions from the future: a clock was set back.
        if delay_ms >= 0 {
            let recorder = self.recorder.batch();
            recorder.observe_repeated(Summary::PropagationLatency, delay_ms, times);
            if let Some(latency) = self.latency {
                recorder.observe_repeated(latency, delay_ms, times);
            }
        }
    }
}

impl Meter for ApplyMeter<'_> {
    fn read(&mut self, path: &str, bytes: usize) {
        self.paths.record(path, PathUse::Read);
        if let Some(name) = namespace(path) {
            let value = java_length(path) + bytes + STAT_BYTES as usize;
            self.recorder.observe_for_key(SummarySet::ReadPerNamespace, name, value as i64);
        }
    }

    fn written(&mut self, path: &str, bytes: usize) {
        self.written_encoded(path.as_bytes(), bytes);
    }

    fn written_encoded(&mut self, path: &[u8], bytes: usize) {
        self.paths.record_encoded(path, PathUse::Written);
        self.written.record(path, bytes as u64);
    }

    fn applied(&mut self, zxid: Zxid, time_ms: i64) {
        if zxid <= self.replayed_through {
            return;
        }
        let delay_ms = self.now_ms.saturating_sub(time_ms);
        self.min_delay_ms =
            Some(self.min_delay_ms.map_or(delay_ms, |shortest_ms| shortest_ms.min(delay_ms)));
        if delay_ms != self.delays.0 {
            if self.delays.1 > 0 {
                self.record_delays();
            }
            self.delays = (delay_ms, 0);
        }
        self.delays.1 += 1;
    }

    fn ephemeral_deleted(&mut self, session: SessionId, path: &str) {
        if let Some(deleted) = &mut self.deleted_ephemerals {
            deleted.push((session, path.to_owned()));
        }
    }

    fn ttl_nodes(&mut self, created: u64, deleted: u64) {
        self.recorder.add(Counter::TtlNodeCreatedCount, created);
        self.recorder.add(Counter::TtlNodeDeletedCount, deleted);
    }

    fn notified(&mut self, kind: EventType, watchers: usize) {
        let summary = match kind {
            EventType::NodeCreated => Summary::NodeCreatedWatchCount,
            EventType::NodeDeleted => Summary::NodeDeletedWatchCount,
            EventType::NodeDataChanged => Summary::NodeChangedWatchCount,
            EventType::NodeChildrenChanged => Summary::NodeChildrenWatchCount,
        };
        self.recorder.observe(summary, watchers as i64);
    }
}

/// Returns the length of a string in Java: its UTF-16 units.
fn java_length(path: &str) -> usize {
    if path.is_ascii() { path.len() } else { path.encode_utf16().count() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_monitor::metrics::Metrics;

    #[test]
    fn replayed_and_future_transactions_have_no_propagation_latency() {
        let metrics = Metrics::new();
        let mut state = ApplyRecorder::new(metrics.recorder());
        let mut meter = ApplyMeter {
            recorder: &state.recorder,
            paths: &mut state.paths,
            written: &mut state.written,
            delays: (0, 0),
            now_ms: 1_000,
            replayed_through: Zxid(1),
            latency: None,
            min_delay_ms: None,
            deleted_ephemerals: None,
        };
        for (zxid, time_ms) in [(1, 0), (2, 990), (3, 990), (4, 1_005), (5, 997)] {
            meter.applied(Zxid(zxid), time_ms);
        }
        meter.finish();

        let reading = metrics.read();
        let latency = reading.summary(Summary::PropagationLatency);
        assert_eq!((latency.count, latency.sum), (3, 23));
        assert_eq!(meter.min_delay_ms, Some(-5));
    }
}
