//! The console's timeline of the last hour: throughput, latency and fsync time every five seconds,
//! plus elections and failed health checks.
//!
//! A background thread records it continuously, so it is available after an incident.
//! [`MAX_SAMPLES`] and [`MAX_EVENTS`] bound its memory.

use crate::health::{self, describe_election};
use oxkeeper_admin_api::console::{Incident, Timeline};
use oxkeeper_monitor::health::Finding;
use oxkeeper_monitor::metrics::{Distribution, LifetimeCounter, Metrics, Stage, Summary};
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::{PeerCounts, Sid};
use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

/// Polling interval for the health checks. Shorter incidents may be missed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Polls per metrics sample.
const POLLS_PER_SAMPLE: u32 = 5;
/// An hour of samples.
const MAX_SAMPLES: usize = 720;
/// How long an event is kept after it has ended: as long as the samples reach back.
const RETENTION_MS: i64 =
    POLL_INTERVAL.as_millis() as i64 * POLLS_PER_SAMPLE as i64 * MAX_SAMPLES as i64;
const MAX_EVENTS: usize = 200;

/// Names of the numbers in a sample. Latencies are in milliseconds.
const COLUMNS: [&str; 7] =
    ["reads", "writes", "read_p50", "read_p99", "write_p50", "write_p99", "sync_p99"];

struct Sample {
    at_ms: i64,
    values: [f32; COLUMNS.len()],
}

/// A failing health check. Its text may change while it lasts, but its key does not.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Condition {
    key: String,
    message: String,
}

/// An incident on the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Event {
    /// Key of the condition; empty for an event without a duration.
    key: String,
    at_ms: i64,
    /// `None` while it lasts. Equal to the beginning if it has no duration, such as a new leader.
    until_ms: Option<i64>,
    message: String,
}

#[derive(Default)]
struct Records {
    samples: VecDeque<Sample>,
    events: VecDeque<Event>,
}

/// The recorded timeline. Dropping it stops the thread.
pub(crate) struct RecordedTimeline {
    records: Arc<Mutex<Records>>,
    thread: Option<(Sender<()>, JoinHandle<()>)>,
}

impl RecordedTimeline {
    /// Starts recording. If the thread cannot be spawned, the timeline stays empty.
    pub(crate) fn start(dispatcher: &Arc<Dispatcher>) -> Self {
        let records = Arc::<Mutex<Records>>::default();
        let shared_records = records.clone();
        // A strong reference would keep the server's files open after it has stopped.
        let dispatcher = Arc::downgrade(dispatcher);

        let (stop_sender, stop_receiver) = mpsc::channel();
        let run = move || {
            let mut sampler = Sampler::new(shared_records, dispatcher);
            while stop_receiver.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout)
                && sampler.poll()
            {}
        };
        let thread = std::thread::Builder::new().name("ConsoleTimeline".to_owned()).spawn(run);
        Self { records, thread: thread.ok().map(|thread| (stop_sender, thread)) }
    }

    /// Returns the samples later than `since_ms`, and all events.
    pub(crate) fn since(&self, since_ms: i64) -> Timeline {
        let records = unpoisoned(self.records.lock());
        let row = |sample: &Sample| {
            // Two decimals are more than a chart shows.
            let [a, b, c, d, e, f, g] =
                sample.values.map(|value| (f64::from(value) * 100.0).round() / 100.0);
            (sample.at_ms, a, b, c, d, e, f, g)
        };
        let incident = |event: &Event| Incident {
            at_ms: event.at_ms,
            until_ms: event.until_ms,
            what: event.message.clone(),
        };

        Timeline {
            columns: &COLUMNS,
            interval_ms: (POLL_INTERVAL * POLLS_PER_SAMPLE).as_millis() as u64,
            samples: records.samples.iter().filter(|one| one.at_ms > since_ms).map(row).collect(),
            events: records.events.iter().rev().map(incident).collect(),
        }
    }
}

impl Drop for RecordedTimeline {
    fn drop(&mut self) {
        if let Some((stop_sender, thread)) = self.thread.take() {
            drop(stop_sender);
            let _ = thread.join();
        }
    }
}

impl Records {
    /// Opens an event for each new condition, and closes those whose condition has cleared.
    fn record_conditions(&mut self, now_ms: i64, conditions: Vec<Condition>) {
        for event in self.events.iter_mut().filter(|event| event.until_ms.is_none()) {
            if !conditions.iter().any(|condition| condition.key == event.key) {
                event.until_ms = Some(now_ms);
            }
        }

        for Condition { key, message } in conditions {
            match self.events.iter_mut().find(|event| event.until_ms.is_none() && event.key == key)
            {
                Some(event) => event.message = message,
                None => self.push(Event { key, at_ms: now_ms, until_ms: None, message }),
            }
        }
    }

    fn record_event(&mut self, at_ms: i64, message: String) {
        self.push(Event { key: String::new(), at_ms, until_ms: Some(at_ms), message });
    }

    fn push(&mut self, event: Event) {
        if self.events.len() == MAX_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }

    fn prune_before(&mut self, at_ms: i64) {
        while self
            .events
            .front()
            .is_some_and(|event| event.until_ms.is_some_and(|until_ms| until_ms < at_ms))
        {
            self.events.pop_front();
        }
    }
}

/// The cumulative histograms at the last sample.
#[derive(Default)]
struct Histograms {
    reads: Distribution,
    writes: Distribution,
    syncs: Distribution,
    slow_syncs: u64,
}

impl Histograms {
    fn read(metrics: &Metrics) -> Self {
        let all = metrics.distributions();
        Self {
            reads: all.summary(Summary::ReadLatency),
            writes: all.summary(Summary::UpdateLatency),
            syncs: all.stage(Stage::LogSync).0.clone(),
            slow_syncs: metrics.read().lifetime_counter(LifetimeCounter::FsyncThresholdExceeded),
        }
    }

    /// Computes the rates and percentiles for the interval since `earlier`.
    fn sample(&self, earlier: &Self, seconds: f64) -> [f32; COLUMNS.len()] {
        let reads = self.reads.since(&earlier.reads);
        let writes = self.writes.since(&earlier.writes);
        let syncs = self.syncs.since(&earlier.syncs);

        let rate = |of: &Distribution| (of.count() as f64 / seconds) as f32;
        let quantile =
            |of: &Distribution, part| if of.count() == 0 { 0.0 } else { of.quantile(part) as f32 };
        [
            rate(&reads),
            rate(&writes),
            quantile(&reads, 0.5),
            quantile(&reads, 0.99),
            quantile(&writes, 0.5),
            quantile(&writes, 0.99),
            // Stages are measured in microseconds.
            quantile(&syncs, 0.99) / 1000.0,
        ]
    }
}

/// The state of the thread that records the timeline.
struct Sampler {
    records: Arc<Mutex<Records>>,
    dispatcher: Weak<Dispatcher>,
    polls: u32,
    histograms: Histograms,
    sampled_ms: u64,
    /// The last leader, and how many had been found by then. The same server can win again.
    term: Option<(Sid, u64)>,
}

impl Sampler {
    fn new(records: Arc<Mutex<Records>>, dispatcher: Weak<Dispatcher>) -> Self {
        Self {
            records,
            dispatcher,
            polls: 0,
            histograms: Histograms::default(),
            sampled_ms: 0,
            term: None,
        }
    }

    /// Polls the server once. Returns whether it is still running.
    fn poll(&mut self) -> bool {
        let Some(dispatcher) =
            self.dispatcher.upgrade().filter(|dispatcher| !dispatcher.services.is_stopping())
        else {
            return false;
        };

        let now = dispatcher.services.now();
        let current_leader = leader(&dispatcher);
        let conditions = conditions(&dispatcher);
        {
            let mut records = unpoisoned(self.records.lock());
            if let Some((leader, counts)) = current_leader {
                let term = (leader, counts.leaders_found_by_cause.iter().sum());
                if self.term.replace(term) != Some(term) {
                    records.record_event(now.wall_ms, describe_election(leader, &counts));
                }
            }
            records.record_conditions(now.wall_ms, conditions);
        }

        if self.polls.is_multiple_of(POLLS_PER_SAMPLE) {
            self.sample(&dispatcher.services.metrics, now.mono_ms, now.wall_ms);
        }
        self.polls = self.polls.wrapping_add(1);
        true
    }

    fn sample(&mut self, metrics: &Metrics, mono_ms: u64, wall_ms: i64) {
        let histograms = Histograms::read(metrics);
        let earlier = std::mem::replace(&mut self.histograms, histograms);
        let elapsed_ms = mono_ms.saturating_sub(std::mem::replace(&mut self.sampled_ms, mono_ms));
        let mut records = unpoisoned(self.records.lock());

        // The first sample has no baseline.
        if self.polls > 0 {
            let slow = self.histograms.slow_syncs.saturating_sub(earlier.slow_syncs);
            if slow > 0 {
                let noun = if slow == 1 { "fsync" } else { "fsyncs" };
                records.record_event(wall_ms, format!("{slow} slow {noun} of the transaction log"));
            }

            if records.samples.len() == MAX_SAMPLES {
                records.samples.pop_front();
            }
            records.samples.push_back(Sample {
                at_ms: wall_ms,
                values: self.histograms.sample(&earlier, elapsed_ms.max(1) as f64 / 1000.0),
            });
        }

        records.prune_before(wall_ms - RETENTION_MS);
    }
}

/// Returns the member that this one follows, or itself if it leads, and the counters of elections.
fn leader(dispatcher: &Dispatcher) -> Option<(Sid, PeerCounts)> {
    dispatcher.services.config.ensemble.as_ref()?;
    let core = dispatcher.core();
    let peer = core.peer();
    Some((peer.upstream().filter(|_| peer.is_serving())?, core.counts().peer))
}

/// Returns the failing health checks.
fn conditions(dispatcher: &Dispatcher) -> Vec<Condition> {
    let health = health::check(dispatcher);
    let member = |finding: &Finding| finding.member.map_or(String::new(), |sid| sid.to_string());
    let condition = |finding: Finding| Condition {
        key: format!("{} {} {}", finding.kind.name(), member(&finding), finding.subject),
        message: finding.message,
    };
    health.findings.into_iter().map(condition).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incidents_record_their_start_and_end_times() {
        let mut records = Records::default();
        let missing = || {
            vec![Condition {
                key: "missing 2".to_owned(),
                message: "server 2 is missing".to_owned(),
            }]
        };
        records.record_conditions(10, missing());
        records.record_conditions(20, missing());
        records.record_conditions(30, Vec::new());
        records.record_conditions(40, missing());
        let events: Vec<(i64, Option<i64>)> =
            records.events.iter().map(|event| (event.at_ms, event.until_ms)).collect();
        assert_eq!(events, [(10, Some(30)), (40, None)]);
        records.prune_before(1000);
        assert_eq!(records.events.len(), 1, "what lasts is kept");
        for at_ms in 0..1000 {
            records.record_event(at_ms, String::new());
        }
        assert_eq!(records.events.len(), MAX_EVENTS);
    }

    #[test]
    fn sample_covers_only_requests_since_the_previous_sample() {
        let metrics = Metrics::new();
        let observe = |count, ms| {
            metrics.record(|recorder| {
                for _ in 0..count {
                    recorder.observe(Summary::ReadLatency, ms);
                }
            })
        };
        observe(100, 50);
        let earlier = Histograms::read(&metrics);
        observe(10, 2);
        let [reads, writes, p50, p99, ..] = Histograms::read(&metrics).sample(&earlier, 5.0);
        assert_eq!((reads, writes, p50, p99), (2.0, 0.0, 2.0, 2.0));
    }
}
