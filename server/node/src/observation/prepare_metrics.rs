//! Records what the core does with each batch of inputs: ZooKeeper's `PrepRequestProcessor`
//! metrics and the Zab counters. Also logs exceeded quotas.

use log::warn;
use oxkeeper_monitor::metrics::{Counter, CounterSet, Metrics, Recorder, Summary};
use oxkeeper_replica::core::{Core, CoreCounts};
use oxkeeper_replica::limits::meter::namespace;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_zab::{Peer, PeerCounts, Role};

/// The clock is read again only after a batch with more inputs than this. A smaller batch finishes
/// within a millisecond, the resolution of the metrics.
pub(crate) const MIN_TIMED_INPUTS: u64 = 16;

/// Interval between warnings about one quota that stays exceeded.
const QUOTA_WARNING_INTERVAL_MS: u64 = 1000;

/// When a batch of inputs reached each stage, on the monotonic clock.
pub(crate) struct BatchTimes {
    /// The batch was read from its connections.
    pub read_ms: u64,
    /// The core began to handle it.
    pub start_ms: u64,
    /// The core had handled the batch.
    pub handled_ms: u64,
}

/// Records what the core did with each batch. Used under the core's lock.
pub(crate) struct PreparationRecorder {
    metrics: Metrics,
    is_member: bool,
    recorder: Recorder,
    /// The core's counters after the previous batch. The metrics get the differences.
    before: WriteCounts,
    peer_before: PeerCounts,
    quota_warning: Option<QuotaWarning>,
}

/// The core's counters, without the Zab counters that a standalone server does not need.
#[derive(Clone, Copy, Default, PartialEq)]
struct WriteCounts {
    prepared: u64,
    closes: u64,
    expired: u64,
    changes_queued: u64,
    changes_removed: u64,
}

impl WriteCounts {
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
    /// Creates a recorder whose previous counters are zero, and not the core's current ones. A new
    /// core has already begun an election, which the first batch thus adds to the metrics.
    pub(crate) fn new(metrics: &Metrics, is_member: bool) -> Self {
        Self {
            metrics: metrics.clone(),
            is_member,
            recorder: metrics.recorder(),
            before: WriteCounts::default(),
            peer_before: PeerCounts::default(),
            quota_warning: None,
        }
    }

    /// Records a batch of inputs, of which `requests` came from clients.
    pub(crate) fn record(&mut self, core: &mut Core, requests: u64, times: &BatchTimes) {
        let after = WriteCounts::of(core);
        let is_member = self.is_member;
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
        self.record_quotas(core, handled_ms);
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

    fn record_quotas(&mut self, core: &mut Core, now_ms: u64) {
        let excesses = core.take_over_quota();
        if excesses.is_empty() {
            return;
        }

        for excess in excesses {
            if excess.is_hard
                && let Some(name) = namespace(&excess.name)
            {
                self.metrics.add_for_key(CounterSet::QuotaExceededErrorPerNamespace, name, 1);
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
pub(crate) fn syncing_learner_count(peer: &Peer) -> i64 {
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
