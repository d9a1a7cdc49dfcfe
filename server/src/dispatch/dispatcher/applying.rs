//! Applies committed transactions to the tree, and passes the replies and watch events to the
//! fronts. It runs on the thread that has learnt of the commit, without the core's lock.

use super::{Dispatcher, SLICE};
use crate::observation::apply_metrics::{ApplyMeter, ApplyRecorder};
use crate::observation::ensemble_metrics::CommitBatch;
use crate::observation::prepare_metrics::MIN_TIMED_INPUTS;
use crate::system::clock;
use crate::system::locks::unpoisoned;
use oxkeeper_monitor::metrics::Summary;
use oxkeeper_replica::apply::apply;
use oxkeeper_replica::request::Now;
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
        let mut application = unpoisoned(self.application.lock());
        let ApplyRecorder { recorder, paths, written, commits, .. } = &mut *application;
        let has_more = {
            let mut waiting = self.lock_commits();
            waiting.commits.take(&tree, SLICE, commits);
            waiting.is_claimed &= !waiting.commits.is_empty();
            !(waiting.commits.is_empty() || is_reactor && waiting.is_claimed)
        };
        let now = if commits.len() as u64 > MIN_TIMED_INPUTS { clock::now_from(now) } else { now };
        paths.set_sample_interval(services.busy_paths.sample_interval());
        let status = services.status.get();
        let since_ms = || self.committed_ms.swap(0, Ordering::Relaxed);
        let round = self.links.is_some().then(|| {
            CommitBatch::begin(recorder, commits, status.leads_ensemble(), since_ms(), now)
        });
        let mut meter = ApplyMeter {
            recorder,
            paths,
            written,
            delays: (0, 0),
            now_ms: now.wall_ms,
            replayed_through: services.health.replayed_through(),
            latency: match status {
                _ if self.links.is_none() || !status.is_serving() => None,
                _ if status.leads_ensemble() => Some(Summary::QuorumAckLatency),
                _ => Some(Summary::CommitPropagationLatency),
            },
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
        let delay_ms =
            meter.min_delay_ms.filter(|_| meter.latency == Some(Summary::CommitPropagationLatency));
        if let Some(round) = round {
            round.end(recorder, clock::now_ms());
        }
        let deleted_ephemerals = meter.deleted_ephemerals;
        drop(tree);
        commits.clear();
        if let Some(delay_ms) = delay_ms {
            services.health.record_propagation_delay(now.mono_ms, delay_ms);
        }
        services.record_paths(now, paths);
        drop(application);
        if let (Some(audit), Some(deleted)) = (&services.audit, deleted_ephemerals) {
            deleted.iter().for_each(|(session, path)| audit.log_ephemeral_deletion(*session, path));
        }
        self.wake(now, effects.fronts);
        if !effects.digest_mismatches.is_empty() {
            self.handle_digest_mismatches(now, effects.digest_mismatches);
        }
        has_more
    }
}
