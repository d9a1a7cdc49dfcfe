//! Records ZooKeeper's metrics about the transactions that are applied to the tree, once per batch.
//!
//! The *propagation delay* of a transaction is this server's wall clock when it applies the
//! transaction, minus the leader's timestamp in it. A *namespace* is the first component of a path.

use oxkeeper_ledger::MismatchLog;
use oxkeeper_monitor::metrics::{Counter, Recorder, Summary, SummarySet};
use oxkeeper_proto::{EventType, SessionId, Zxid};
use oxkeeper_replica::execution::apply::Commit;
use oxkeeper_replica::limits::meter::{
    Meter, NamespaceBytes, PathSampler, PathUse, STAT_BYTES, namespace,
};

/// Records transactions while they are applied. Used under the tree's lock.
pub(crate) struct ApplyRecorder {
    pub recorder: Recorder,
    pub paths: PathSampler,
    pub written: NamespaceBytes,
    /// A reusable buffer for the commits being applied; empty between batches.
    pub commits: Vec<Commit>,
    pub mismatches: MismatchLog,
}

impl ApplyRecorder {
    pub(crate) fn new(recorder: Recorder) -> Self {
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
pub(crate) struct ApplyMeter<'a> {
    pub recorder: &'a Recorder,
    pub paths: &'a mut PathSampler,
    /// The bytes written to each namespace.
    pub written: &'a mut NamespaceBytes,
    /// The propagation delay of the latest transaction.
    pub delay_ms: i64,
    /// How many consecutive transactions had that delay. They are recorded together.
    pub delay_count: u64,
    /// When the batch is applied, in Unix milliseconds.
    pub now_ms: i64,
    /// The transactions up to this zxid were made before this server joined, so their age is not
    /// recorded as a latency.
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
    pub(crate) fn finish(&mut self) {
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
        // A negative delay is not recorded. It means that our clock is behind the leader's, or was
        // set back.
        if self.delay_ms >= 0 {
            let recorder = self.recorder.batch();
            recorder.observe_repeated(Summary::PropagationLatency, self.delay_ms, self.delay_count);
            if let Some(latency) = self.latency {
                recorder.observe_repeated(latency, self.delay_ms, self.delay_count);
            }
        }
    }
}

impl Meter for ApplyMeter<'_> {
    fn missed(&mut self, path: &str) {
        self.paths.record_miss(path);
    }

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

        if delay_ms != self.delay_ms {
            if self.delay_count > 0 {
                self.record_delays();
            }
            self.delay_ms = delay_ms;
            self.delay_count = 0;
        }
        self.delay_count += 1;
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
            delay_ms: 0,
            delay_count: 0,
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
