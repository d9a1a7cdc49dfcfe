//! How the statistics of a front become metrics.

use super::*;

impl Reactor {
    /// Moves the statistics of the front to the metrics.
    pub(super) fn record(&mut self, now: Now, front: &mut Front) {
        let (recorder, stats) = (self.recorder.batch(), &mut front.stats);
        recorder.packets_received(stats.received - self.received_before);
        recorder.packets_sent(stats.sent - self.sent_before);
        (self.received_before, self.sent_before) = (stats.received, stats.sent);
        recorder.add(Counter::BytesReceivedCount, take(&mut stats.received_bytes));
        if stats.watch_bytes | stats.stale_replies | stats.large_rejected != 0 {
            recorder.add(Counter::WatchBytes, take(&mut stats.watch_bytes));
            recorder.add(Counter::StaleReplies, take(&mut stats.stale_replies));
            recorder.add(Counter::LargeRequestsRejected, take(&mut stats.large_rejected));
        }
        if let Some(Sizes { last, min, max }) = stats.sizes.take() {
            recorder.response_sizes(ResponseSizes {
                last: last as i64,
                min: min as i64,
                max: max as i64,
            });
        }
        if stats.connects > 0 {
            recorder.add(Counter::ConnectionRequestCount, take(&mut stats.connects));
            recorder.add(Counter::ConnectionRevalidateCount, take(&mut stats.revalidations));
            recorder.add(Counter::ConnectionRejected, take(&mut stats.throttled_connects));
            recorder.observe_all(
                Summary::ConnectionTokenDeficit,
                stats.token_deficits.drain(..).map(|deficit| deficit as i64),
            );
        }
        if !stats.long_frames.is_empty() {
            self.services.health.limits.note_frames(now.mono_ms, stats.long_frames.drain(..));
        }
        if !stats.answered.is_empty() {
            self.record_answered(now, stats);
        }
    }

    fn record_answered(&self, now: Now, stats: &mut FrontStats) {
        let recorder = &self.recorder;
        recorder.add(Counter::ResponseBytes, take(&mut stats.response_bytes));
        // One line for each turn: the slowest request stands for all.
        if let Some(limit_ms) = self.services.config.operator.slow_request_ms
            && let Some(slowest) = stats.answered.iter().max_by_key(|run| run.latency_ms)
            && slowest.latency_ms > u64::from(limit_ms)
        {
            self.dispatcher.log_slow_request(slowest.op, slowest.latency_ms);
        }
        for AnsweredRun { op, latency_ms, count } in stats.answered.drain(..) {
            let kind = if op.is_read() { RequestKind::Read } else { RequestKind::Update };
            recorder.requests_done(kind, latency_ms as i64, count);
            recorder.count_operations(op, count);
        }
        self.services.note_paths(now, &mut stats.reads.paths);
        stats.reads.paths.note_one_of(self.services.busy_paths.one_of());
        stats.reads.bytes.drain(|name, bytes, times| {
            recorder.observe_times_for(SummarySet::ReadPerNamespace, name, bytes as i64, times);
        });
    }
}
