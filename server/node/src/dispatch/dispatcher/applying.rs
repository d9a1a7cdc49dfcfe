//! Applies committed transactions to the tree, and passes the replies and watch events to the
//! fronts. It runs on the thread that has learnt of the commit, without the core's lock.
//!
//! A *front* is the state machine of the connections of one reactor (client I/O thread). A *slice*
//! is the bounded amount of work that is done per acquisition of the tree lock. A thread other than
//! a reactor *claims* the queue of commits when it adds to it, and then applies all of it.

use super::{Dispatcher, SLICE};
use crate::dispatch::status::Status;
use crate::observation::apply_metrics::{ApplyMeter, ApplyRecorder};
use crate::observation::ensemble_metrics::CommitBatch;
use crate::observation::prepare_metrics::MIN_TIMED_INPUTS;
use oxkeeper_monitor::metrics::Summary;
use oxkeeper_replica::execution::apply::apply;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::sync::atomic::Ordering;

impl Dispatcher {
    /// Applies the committed transactions, and passes replies and events to the fronts.
    pub(super) fn apply(&self, mut now: Now, is_reactor: bool) {
        while self.apply_slice(now, is_reactor) {
            self.yield_to_waiters();
            now = clock::now_from(now);
        }
    }

    /// Applies one slice of commits. Returns whether the caller must continue.
    fn apply_slice(&self, now: Now, is_reactor: bool) -> bool {
        let services = &*self.services;
        let (mut tree, now) = self.tree_for_writing_since(now);
        let mut apply_recorder = unpoisoned(self.apply_recorder.lock());
        let ApplyRecorder { recorder, paths, written, commits, .. } = &mut *apply_recorder;

        let has_more = {
            let mut waiting = self.lock_commits();
            waiting.commits.take(&tree, SLICE, commits);
            waiting.is_claimed &= !waiting.commits.is_empty();
            // A reactor leaves the remaining commits to the thread that has claimed the queue.
            let is_left_to_claimant = is_reactor && waiting.is_claimed;
            !waiting.commits.is_empty() && !is_left_to_claimant
        };

        // Read the clock again only for a large batch. A small one takes less than a millisecond.
        let now = if commits.len() as u64 > MIN_TIMED_INPUTS { clock::now_from(now) } else { now };
        paths.set_sample_interval(services.busy_paths.sample_interval());
        let status = services.status.get();
        let batch = self.links.is_some().then(|| {
            let ready_ms = self.commit_ready_ms.swap(0, Ordering::Relaxed);
            CommitBatch::begin(recorder, commits, status.leads_ensemble(), ready_ms, now)
        });
        let mut meter = ApplyMeter {
            recorder,
            paths,
            written,
            delay_ms: 0,
            delay_count: 0,
            now_ms: now.wall_ms,
            replayed_through: services.health.replayed_through(),
            latency: self.latency_metric(status),
            min_delay_ms: None,
            deleted_ephemerals: services.audit.is_some().then(Vec::new),
        };

        let effects = apply(
            &mut tree,
            &self.fronts,
            commits,
            &services.schemes,
            services.config.max_length(),
            &mut meter,
        );

        meter.finish();
        // The delay is evidence of clock skew only on a learner, where the transactions have the
        // timestamps of another server. Only a learner has this latency metric.
        let delay_ms =
            meter.min_delay_ms.filter(|_| meter.latency == Some(Summary::CommitPropagationLatency));
        if let Some(batch) = batch {
            batch.end(recorder, clock::now_ms());
        }
        let deleted_ephemerals = meter.deleted_ephemerals;
        drop(tree);

        commits.clear();
        if let Some(delay_ms) = delay_ms {
            services.health.record_propagation_delay(now.mono_ms, delay_ms);
        }
        services.record_paths(now, paths);
        drop(apply_recorder);

        if let (Some(audit), Some(deleted)) = (&services.audit, deleted_ephemerals) {
            for (session, path) in &deleted {
                audit.log_ephemeral_deletion(*session, path);
            }
        }
        self.wake(now, effects.fronts);
        if effects.has_mismatch_changed || effects.digest.is_some() {
            self.handle_digests(now, effects);
        }
        has_more
    }

    /// Returns the metric under which this role also reports the propagation delay.
    fn latency_metric(&self, status: Status) -> Option<Summary> {
        if self.links.is_none() || !status.is_serving() {
            None
        } else if status.leads_ensemble() {
            Some(Summary::QuorumAckLatency)
        } else {
            Some(Summary::CommitPropagationLatency)
        }
    }
}
