//! Flushes a reactor's request statistics into the server's metrics once per loop iteration, and
//! logs slow requests with their likely cause.

use super::*;
use oxkeeper_monitor::health::JAAS_REMEDY;
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_monitor::metrics::LifetimeCounter;
use oxkeeper_proto::OpCode;
use oxkeeper_replica::front::SlowRequest;
use oxkeeper_replica::limits::flow::Wait;

impl Reactor {
    /// Moves the front's statistics to the metrics.
    pub(super) fn record_metrics(&mut self, now: Now, front: &mut Front) {
        let recorder = self.recorder.batch();
        let stats = front.stats();

        recorder.packets_received(stats.received - self.received_before);
        recorder.packets_sent(stats.sent - self.sent_before);
        self.received_before = stats.received;
        self.sent_before = stats.sent;
        recorder.add(Counter::BytesReceivedCount, take(&mut stats.received_bytes));
        // The bitwise OR tests with one branch whether any of these counters is not zero.
        if stats.watch_bytes | stats.stale_replies | stats.large_rejected | stats.denied != 0 {
            recorder.add(Counter::WatchBytes, take(&mut stats.watch_bytes));
            recorder.add(Counter::StaleReplies, take(&mut stats.stale_replies));
            recorder.add(Counter::LargeRequestsRejected, take(&mut stats.large_rejected));
            if stats.denied > 0 {
                let metrics = &self.services.metrics;
                metrics.add_to_lifetime_counter(LifetimeCounter::Denied, take(&mut stats.denied));
            }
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
            for client in stats.clients_ahead.drain(..) {
                self.services.health.refused_clients.record_ahead(now.mono_ms, client);
            }
        }

        if !stats.large_frames.is_empty() {
            self.services
                .health
                .limits
                .record_long_frames(now.mono_ms, stats.large_frames.drain(..));
        }
        if !stats.unconfigured_sasl.is_empty() {
            self.report_unconfigured_sasl(stats);
        }

        if !stats.answered.is_empty() {
            self.record_answered(now, stats);
            if stats.slowest.is_some() {
                self.log_slow_request(stats);
            }
        }
    }

    /// Records a frame that was refused for its length, if it is a session's oversized request.
    #[cold]
    pub(super) fn record_oversized(
        &self,
        now: Now,
        session: SessionId,
        peer: SocketAddr,
        length: i32,
    ) {
        // The first bytes of a port scan or an HTTP probe look like a huge length too.
        if session != SessionId::NONE
            && let Ok(bytes) = u64::try_from(length)
        {
            let refused = &self.services.health.refused_clients;
            refused.record_oversized(now.mono_ms, session, peer.ip(), bytes);
        }
    }

    #[cold]
    fn report_unconfigured_sasl(&self, stats: &mut FrontStats) {
        static LIMITER: SharedLogLimiter = SharedLogLimiter::new();
        for peer in take(&mut stats.unconfigured_sasl) {
            // This is a health problem only if the SASL `authProvider` is configured. Otherwise the
            // server is not meant to use SASL, and the client is at fault.
            if self.services.config.security.providers.sasl {
                self.services.health.record_sasl_without_jaas();
            }
            if let Some(suppressed) = LIMITER.allow() {
                warn!(
                    "Client {} failed to SASL authenticate: this server has no JAAS section for \
                     clients. Disable SASL in the client, or {JAAS_REMEDY}{suppressed}",
                    JavaAddress(peer)
                );
            }
        }
    }

    /// Logs the slowest request of a turn with what is known of the cause.
    #[cold]
    fn log_slow_request(&mut self, stats: &mut FrontStats) {
        let Some(slowest) = stats.slowest.take() else { return };
        let SlowRequest { op, path, session, peer, latency_ms, wait, others } = slowest;
        let now_ms = clock::now_ms();
        self.slow_log_limiter.add_suppressed(others);
        let Some(suppressed) = self.slow_log_limiter.pass(now_ms) else { return };

        let cause = self.slow_request_cause(op, session, wait, latency_ms, now_ms);
        let path = if path.is_empty() { path } else { format!(", path {path}") };
        warn!(
            "Slow request: {} took {latency_ms} ms: {cause}; session {session}, \
             client {}{path}{suppressed}",
            op.short_name(),
            JavaAddress(peer)
        );
    }

    fn slow_request_cause(
        &self,
        op: OpCode,
        session: SessionId,
        wait: Option<Wait>,
        latency_ms: u64,
        now_ms: u64,
    ) -> String {
        // A client that used up its time slice is a possible cause only if it did so while the slow
        // request was waiting.
        let heavy = self.last_heavy.filter(|(.., at_ms)| at_ms + latency_ms >= now_ms);
        let sync_ms = self.services.slow_sync.delay_caused_ms(now_ms, latency_ms);
        let behind = if op.is_read() {
            ", and this read was queued behind a write of the same session"
        } else {
            ""
        };

        match (wait, sync_ms, heavy) {
            (Some(Wait::Commit), Some(sync_ms), _) => {
                format!("an fsync of the transaction log took {sync_ms} ms{behind}")
            }
            (Some(Wait::Commit), None, _) => format!(
                "it waited for a commit, with no slow local fsync; {} requests are \
                 outstanding{behind}",
                self.dispatcher.core().in_flight()
            ),
            (Some(Wait::RateLimit), ..) => "a rate limit delayed it".to_owned(),
            (Some(Wait::Memory), ..) => {
                "it waited for memory because unsent responses exceed oxkeeper.maxUnsentBytes"
                    .to_owned()
            }
            (None, ..) => "the time was spent processing it".to_owned(),
            (Some(_), _, Some((other, address, _))) if other != session => format!(
                "its I/O thread was busy, most recently with session {other} from {}",
                JavaAddress(address)
            ),
            (Some(_), _, Some(_)) => {
                "it was queued behind expensive requests of the same session".to_owned()
            }
            (Some(_), _, None) => {
                "it was queued behind other requests, or the client was slow to read earlier \
                 responses"
                    .to_owned()
            }
        }
    }

    fn record_answered(&self, now: Now, stats: &mut FrontStats) {
        let recorder = &self.recorder;
        recorder.add(Counter::ResponseBytes, take(&mut stats.response_bytes));
        for AnsweredRun { op, latency_ms, count } in stats.answered.drain(..) {
            let kind = if op.is_read() { RequestKind::Read } else { RequestKind::Update };
            recorder.requests_done(kind, latency_ms as i64, count);
            recorder.count_operations(op, count);
        }

        self.services.record_paths(now, &mut stats.reads.paths);
        stats.reads.paths.set_sample_interval(self.services.busy_paths.sample_interval());
        stats.reads.bytes.drain(|name, bytes, times| {
            recorder.observe_repeated_for_key(
                SummarySet::ReadPerNamespace,
                name,
                bytes as i64,
                times,
            );
        });
    }
}
