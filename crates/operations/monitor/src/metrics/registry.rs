//! Records metrics in per-thread memory, and merges them for readers.
//!
//! Each thread has a shard, which is its own copy of the metrics. The thread's [`Recorder`] is the
//! shard's only writer, so counting needs no atomic addition. For the same reason, a reset cannot
//! clear the shards itself. It increments the generation number instead: each recorder clears its
//! own shard before it records again, and readers skip shards of an older generation.
//!
//! A summary is a distribution of values. A set is a metric with one counter or summary per key,
//! such as a top-level znode. A term is a period of service under one leader.

mod keyed;
mod reading;
mod recorder;

pub use reading::{Distributions, Reading, ResponseSizes, SummaryReading};
pub use recorder::{Batch, Recorder};

use oxkeeper_base::unpoisoned;
use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::iter::once;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use super::histogram::{Distribution, Histogram, MergedHistogram};
use super::number::average;
use super::table::{Counter, CounterSet, Detail, Summary, SummarySet};
use crate::log_limiter::SharedLogLimiter;

use Ordering::{Acquire, Relaxed, Release};

/// Each value below this has a counter of its own. Nearly all values are a few milliseconds.
const SMALL_VALUE_LIMIT: usize = 16;

/// Bound on the keys of a set; further keys are not recorded. Without it, clients
/// could fill the memory by creating top-level znodes.
const MAX_KEYS: usize = 4096;
/// Keys longer than this are not recorded. Their length needs a bound because a key is kept even
/// after its znode is deleted, and each response prints it several times.
pub(super) const MAX_KEY_BYTES: usize = 512;

/// All metrics of one server. Clones share them.
#[derive(Clone)]
pub struct Metrics {
    shared: Arc<Shared>,
    /// The recorder of threads that have none of their own.
    common: Arc<Mutex<Recorder>>,
}

/// The upper 32 bits of a generation count the calls of [`Metrics::reset`], and the lower 32 bits
/// those of [`Metrics::reset_server_stats`].
const ONE_RESET: u64 = 1 << 32;

/// Returns whether no [`Metrics::reset`] was called between two generations.
fn is_same_reset(a: u64, b: u64) -> bool {
    a / ONE_RESET == b / ONE_RESET
}

struct Shared {
    generation: AtomicU64,
    shards: Mutex<Vec<Arc<Shard>>>,
    /// Shards whose recorder has been dropped, for the next recorder.
    idle: Mutex<Vec<Arc<Shard>>>,
    sets: [Mutex<keyed::Cells>; SummarySet::ALL.len()],
    counter_sets: [Mutex<BTreeMap<String, u64>>; CounterSet::ALL.len()],
    lifetime_counters: [AtomicU64; LifetimeCounter::COUNT],
    /// Whether basic summaries also keep a histogram, from which the Prometheus quantiles are
    /// computed. Advanced summaries always keep one.
    keeps_all_histograms: AtomicBool,
    /// The server is a member of an ensemble.
    is_member: AtomicBool,
    /// Whether a key was rejected since the metrics were last read. The warning is logged by the
    /// next reader, because a recorder may hold the tree lock, under which it must not wait for
    /// I/O.
    has_dropped_key: AtomicBool,
}

impl Shared {
    /// Returns the detail with which a summary is recorded, which Prometheus may have raised.
    #[inline]
    fn detail(&self, detail: Detail) -> Detail {
        if detail == Detail::Basic && self.keeps_all_histograms.load(Relaxed) {
            Detail::Advanced
        } else {
            detail
        }
    }

    /// Returns whether a set that already has `keys` keys accepts the new key `key`. A rejection is
    /// noted in `has_dropped_key`.
    fn accepts_key(&self, keys: usize, key: &str) -> bool {
        let has_room = keys < MAX_KEYS && key.len() <= MAX_KEY_BYTES;
        if !has_room && !self.has_dropped_key.load(Relaxed) {
            self.has_dropped_key.store(true, Relaxed);
        }
        has_room
    }

    fn warn_of_dropped_keys(&self) {
        static DROPPED_KEYS_LOG: SharedLogLimiter = SharedLogLimiter::new();
        if self.has_dropped_key.swap(false, Relaxed) && DROPPED_KEYS_LOG.allow().is_some() {
            log::warn!(
                "Metrics *_per_namespace are incomplete: they cover at most {MAX_KEYS} top-level \
                 znodes, with names of up to {MAX_KEY_BYTES} bytes. Move the others under a \
                 common parent"
            );
        }
    }
}

/// Stages of a write that are measured in microseconds. ZooKeeper has no such metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Writing a batch of transactions to the log, without its sync.
    LogWrite,
    /// The sync of the log.
    LogSync,
}

impl Stage {
    /// All stages.
    pub const ALL: [Stage; 2] = [Stage::LogWrite, Stage::LogSync];

    /// Returns the value of the Prometheus label `stage`.
    pub const fn name(self) -> &'static str {
        match self {
            Stage::LogWrite => "log_write",
            Stage::LogSync => "log_sync",
        }
    }
}

/// Counters that `srst` does not reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifetimeCounter {
    /// Authentications that failed.
    AuthFailed,
    /// Plaintext connections of clients on other machines.
    NonMtlsRemote,
    /// Plaintext connections of clients on this machine.
    NonMtlsLocal,
    /// Syncs of the log that took longer than the warning threshold.
    FsyncThresholdExceeded,
    /// Operations that an ACL has denied.
    Denied,
}

impl LifetimeCounter {
    const COUNT: usize = 5;
}

/// The latency that a request counts towards, beside that of all requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// `readlatency`: answered from the tree.
    Read,
    /// `updatelatency`: became a transaction.
    Update,
}

impl Metrics {
    /// Returns metrics without values.
    pub fn new() -> Self {
        let shared = Arc::new(Shared {
            generation: AtomicU64::new(0),
            shards: Mutex::default(),
            idle: Mutex::default(),
            sets: Default::default(),
            counter_sets: [const { Mutex::new(BTreeMap::new()) }; CounterSet::ALL.len()],
            lifetime_counters: [const { AtomicU64::new(0) }; LifetimeCounter::COUNT],
            keeps_all_histograms: AtomicBool::new(false),
            is_member: AtomicBool::new(false),
            has_dropped_key: AtomicBool::new(false),
        });
        let common = Arc::new(Mutex::new(Recorder::new(shared.clone())));
        Self { shared, common }
    }

    /// Returns a recorder for the calling thread. Its values remain when it is dropped.
    pub fn recorder(&self) -> Recorder {
        Recorder::new(self.shared.clone())
    }

    /// Records a rare event, from any thread, under a lock.
    pub fn record<R>(&self, record: impl FnOnce(&Recorder) -> R) -> R {
        record(&lock(&self.common))
    }

    /// Counts for a key of a set: one short lock, for rare events.
    pub fn add_for_key(&self, set: CounterSet, key: &str, amount: u64) {
        let mut counts = lock(&self.shared.counter_sets[set.index()]);
        if let Some(count) = counts.get_mut(key) {
            *count += amount;
        } else if self.shared.accepts_key(counts.len(), key) {
            counts.insert(key.to_owned(), amount);
        }
    }

    /// Increments a counter that `srst` does not reset.
    pub fn increment_lifetime_counter(&self, counter: LifetimeCounter) {
        self.add_to_lifetime_counter(counter, 1);
    }

    /// Adds to a counter that `srst` does not reset.
    pub fn add_to_lifetime_counter(&self, counter: LifetimeCounter, count: u64) {
        self.shared.lifetime_counters[counter as usize].fetch_add(count, Relaxed);
    }

    /// Resets everything but each [`LifetimeCounter`], as `srst` does. Sets keep their keys.
    pub fn reset(&self) {
        self.shared.generation.fetch_add(ONE_RESET, Release);
        for set in SummarySet::ALL {
            self.shared.reset_set(*set);
        }
        for counts in &self.shared.counter_sets {
            for count in lock(counts).values_mut() {
                *count = 0;
            }
        }
    }

    /// Resets latencies, packets and response sizes, as ZooKeeper does with each new term. Other
    /// counters continue.
    pub fn reset_server_stats(&self) {
        self.shared.generation.fetch_add(1, Release);
    }

    /// Makes all summaries keep a histogram from now on, for the Prometheus quantiles. That costs a
    /// few hundred KB per thread.
    pub fn keep_all_distributions(&self) {
        self.shared.keeps_all_histograms.store(true, Relaxed);
    }

    /// Enables the metrics that only members of an ensemble record.
    pub fn enable_ensemble_metrics(&self) {
        self.shared.is_member.store(true, Relaxed);
    }

    /// Merges the histograms of all threads. A summary without a histogram contributes only its
    /// small values.
    pub fn distributions(&self) -> Distributions {
        let generation = self.shared.generation.load(Acquire);
        let shards = lock(&self.shared.shards).clone();
        let current = shards_since_reset(&shards, generation);

        let merge = |cells: &mut dyn Iterator<Item = &SummaryCell>| {
            let mut merged: Option<MergedHistogram> = None;
            for cell in cells.filter(|cell| cell.count() > 0) {
                cell.add_to(merged.get_or_insert_with(MergedHistogram::new));
            }
            merged.map_or_else(Distribution::default, |merged| merged.distribution())
        };

        Distributions {
            summaries: Summary::ALL
                .iter()
                .map(|summary| {
                    merge(&mut current.iter().map(|shard| &shard.summaries[summary.index()]))
                })
                .collect(),
            stages: Stage::ALL.map(|stage| {
                let cells = || current.iter().map(|shard| &shard.stages[stage as usize]);
                (merge(&mut cells()), cells().map(SummaryCell::sum).sum())
            }),
            sets: SummarySet::ALL
                .iter()
                .map(|set| self.shared.read_set(*set, |cell| merge(&mut once(cell))))
                .collect(),
        }
    }

    /// Merges the shards of all threads.
    pub fn read(&self) -> Reading {
        let generation = self.shared.generation.load(Acquire);
        let shards = lock(&self.shared.shards).clone();
        let current = shards_since_reset(&shards, generation);

        // Latencies, packets and response sizes are also reset by `reset_server_stats`, so they are
        // read only from shards whose whole generation number is current.
        let shards_of_term: Vec<&Shard> = current
            .iter()
            .copied()
            .filter(|shard| shard.generation.load(Acquire) == generation)
            .collect();

        let sum = |cell: fn(&Shard) -> &AtomicU64| {
            shards_of_term.iter().map(|shard| cell(shard).load(Relaxed)).sum()
        };
        let merge = |detail, cell: &dyn Fn(&Shard) -> &SummaryCell| {
            SummaryReading::merge(detail, current.iter().map(|shard| cell(shard)))
        };

        let reading = Reading {
            counters: Counter::ALL
                .iter()
                .map(|counter| {
                    current.iter().map(|shard| shard.counters[counter.index()].load(Relaxed)).sum()
                })
                .collect(),
            summaries: Summary::ALL
                .iter()
                .map(|summary| merge(summary.detail(), &|shard| &shard.summaries[summary.index()]))
                .collect(),
            summary_sets: SummarySet::ALL
                .iter()
                .map(|set| {
                    let read = |cell: &SummaryCell| SummaryReading::merge(set.detail(), once(cell));
                    self.shared.read_set(*set, read).into_iter().collect()
                })
                .collect(),
            counter_sets: self
                .shared
                .counter_sets
                .iter()
                .map(|counts| lock(counts).clone().into_iter().collect())
                .collect(),
            latency: SummaryReading::merge(
                Detail::Basic,
                shards_of_term.iter().map(|shard| &shard.latency),
            ),
            packets_received: sum(|shard| &shard.packets_received),
            packets_sent: sum(|shard| &shard.packets_sent),
            response_sizes: shards_of_term
                .iter()
                .map(|shard| shard.response_sizes.load())
                .fold(ResponseSizes::NONE, ResponseSizes::merge),
            lifetime_counters: std::array::from_fn(|index| {
                self.shared.lifetime_counters[index].load(Relaxed)
            }),
        };

        self.shared.warn_of_dropped_keys();
        reading
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

/// Leaves out the shards whose writers have not cleared them since the last reset.
fn shards_since_reset(shards: &[Arc<Shard>], generation: u64) -> Vec<&Shard> {
    shards
        .iter()
        .map(|shard| &**shard)
        .filter(|shard| is_same_reset(shard.generation.load(Acquire), generation))
        .collect()
}

/// The metrics of one writer. x86 fetches 64-byte cache lines in pairs, so a shard is aligned to
/// 128 bytes to prevent false sharing.
#[repr(align(128))]
struct Shard {
    generation: AtomicU64,
    packets_received: AtomicU64,
    packets_sent: AtomicU64,
    response_sizes: SizeCells,
    latency: SummaryCell,
    counters: [AtomicU64; Counter::ALL.len()],
    summaries: [SummaryCell; Summary::ALL.len()],
    stages: [SummaryCell; Stage::ALL.len()],
    sets: [Mutex<keyed::PendingSamples>; SummarySet::ALL.len()],
}

impl Shard {
    fn new(generation: u64) -> Self {
        Self {
            generation: AtomicU64::new(generation),
            packets_received: AtomicU64::new(0),
            packets_sent: AtomicU64::new(0),
            response_sizes: SizeCells {
                last: AtomicI64::new(-1),
                min: AtomicI64::new(-1),
                max: AtomicI64::new(-1),
            },
            latency: SummaryCell::new(),
            counters: [const { AtomicU64::new(0) }; Counter::ALL.len()],
            summaries: std::array::from_fn(|_| SummaryCell::new()),
            stages: std::array::from_fn(|_| SummaryCell::new()),
            sets: std::array::from_fn(|_| Mutex::default()),
        }
    }

    /// Clears the shard. Only its recorder may call this. The generation is stored last, so that a
    /// reader that sees the new generation also sees the cleared values.
    #[cold]
    fn clear(&self, generation: u64) {
        self.packets_received.store(0, Relaxed);
        self.packets_sent.store(0, Relaxed);
        for size in [&self.response_sizes.last, &self.response_sizes.min, &self.response_sizes.max]
        {
            size.store(-1, Relaxed);
        }
        self.latency.clear();

        // The other metrics are cleared only by a full reset, not by `reset_server_stats`.
        if !is_same_reset(self.generation.load(Relaxed), generation) {
            for counter in &self.counters {
                counter.store(0, Relaxed);
            }
            for cell in self.summaries.iter().chain(&self.stages) {
                cell.clear();
            }
        }

        self.generation.store(generation, Release);
    }
}

/// The last, smallest and largest response size of a shard; -1 before the first response.
struct SizeCells {
    last: AtomicI64,
    min: AtomicI64,
    max: AtomicI64,
}

impl SizeCells {
    fn load(&self) -> ResponseSizes {
        ResponseSizes {
            last: self.last.load(Relaxed),
            min: self.min.load(Relaxed),
            max: self.max.load(Relaxed),
        }
    }
}

/// One writer's part of a distribution.
struct SummaryCell {
    /// How often each small value was observed.
    small: [AtomicU64; SMALL_VALUE_LIMIT],
    /// The count, sum, minimum and maximum of the values that are not counted in `small`.
    count: AtomicU64,
    sum: AtomicI64,
    min: AtomicI64,
    max: AtomicI64,
    /// The histogram of the values that are not counted in `small`. It is allocated for the first
    /// such value, if the summary needs percentiles.
    histogram: OnceLock<Box<Histogram>>,
}

impl SummaryCell {
    fn new() -> Self {
        Self {
            small: [const { AtomicU64::new(0) }; SMALL_VALUE_LIMIT],
            count: AtomicU64::new(0),
            sum: AtomicI64::new(0),
            min: AtomicI64::new(i64::MAX),
            max: AtomicI64::new(i64::MIN),
            histogram: OnceLock::new(),
        }
    }

    #[inline]
    fn observe(&self, detail: impl FnOnce() -> Detail, value: i64, times: u64) {
        // A negative value becomes a large index, so it is not counted as small.
        match self.small.get(value as usize) {
            Some(count) => bump(count, times),
            None => self.observe_other(detail(), value, times),
        }
    }

    fn observe_other(&self, detail: Detail, value: i64, times: u64) {
        self.sum
            .store(self.sum.load(Relaxed).wrapping_add(value.wrapping_mul(times as i64)), Relaxed);
        self.min.store(value.min(self.min.load(Relaxed)), Relaxed);
        self.max.store(value.max(self.max.load(Relaxed)), Relaxed);
        if detail == Detail::Advanced {
            self.histogram.get_or_init(Histogram::new).observe(value, times);
        }
        bump(&self.count, times);
    }

    /// The small values that were observed, and how often.
    fn small(&self) -> impl DoubleEndedIterator<Item = (i64, u64)> {
        self.small
            .iter()
            .enumerate()
            .map(|(value, count)| (value as i64, count.load(Relaxed)))
            .filter(|(_, count)| *count > 0)
    }

    fn count(&self) -> u64 {
        self.count.load(Relaxed) + self.small().map(|(_, count)| count).sum::<u64>()
    }

    fn sum(&self) -> i64 {
        self.small().fold(self.sum.load(Relaxed), |sum, (value, count)| {
            sum.wrapping_add(value.wrapping_mul(count as i64))
        })
    }

    fn min(&self) -> i64 {
        self.small().next().map_or(i64::MAX, |(value, _)| value).min(self.min.load(Relaxed))
    }

    fn max(&self) -> i64 {
        self.small().next_back().map_or(i64::MIN, |(value, _)| value).max(self.max.load(Relaxed))
    }

    fn add_to(&self, merged: &mut MergedHistogram) {
        for (value, count) in self.small() {
            merged.add(value, count);
        }
        if let Some(histogram) = self.histogram.get() {
            histogram.add_to(merged);
        }
    }

    fn clear(&self) {
        for count in &self.small {
            count.store(0, Relaxed);
        }
        self.count.store(0, Relaxed);
        self.sum.store(0, Relaxed);
        self.min.store(i64::MAX, Relaxed);
        self.max.store(i64::MIN, Relaxed);
        if let Some(histogram) = self.histogram.get() {
            histogram.clear();
        }
    }
}

/// Adds without a locked instruction, which is correct only with a single writer.
#[inline]
fn bump(cell: &AtomicU64, amount: u64) {
    cell.store(cell.load(Relaxed).wrapping_add(amount), Relaxed);
}

/// Ignores poisoning: each value is a number that is valid by itself.
fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    unpoisoned(mutex.lock())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_size(bytes: i64) -> ResponseSizes {
        ResponseSizes { last: bytes, min: bytes, max: bytes }
    }

    #[test]
    fn per_thread_metrics_are_merged_on_read() {
        let metrics = Metrics::new();
        std::thread::scope(|scope| {
            for thread in 0..4i64 {
                let recorder = metrics.recorder();
                scope.spawn(move || {
                    for value in 0..1000 {
                        recorder.add(Counter::ResponseBytes, 3);
                        recorder.observe(Summary::FsyncTime, thread * 1000 + value);
                        recorder.requests_done(RequestKind::Read, value % 10, 1);
                        recorder.observe_for_key(
                            SummarySet::ReadPerNamespace,
                            ["a", "b"][value as usize % 2],
                            5,
                        );
                    }
                    recorder.requests_done(RequestKind::Update, -1, 1);
                });
            }
        });
        let reading = metrics.read();
        assert_eq!(reading.counter(Counter::ResponseBytes), 12_000);
        assert_eq!(reading.counter(Counter::WatchBytes), 0);
        assert_eq!(
            *reading.summary(Summary::FsyncTime),
            SummaryReading { count: 4000, sum: 3999 * 2000, min: 0, max: 3999, percentiles: None }
        );
        assert_eq!(reading.summary(Summary::FsyncTime).average(), 1999.5);
        assert_eq!(
            *reading.summary(Summary::ReadLatency),
            SummaryReading {
                count: 4000,
                sum: 18_000,
                min: 0,
                max: 9,
                percentiles: Some([5, 9, 9, 9])
            }
        );
        assert_eq!(
            reading.latency,
            SummaryReading { count: 4000, sum: 18_000, min: 0, max: 9, percentiles: None }
        );
        assert_eq!(
            *reading.summary(Summary::UpdateLatency),
            SummaryReading { percentiles: Some([0; 4]), ..Default::default() }
        );
        let five = SummaryReading { count: 2000, sum: 10_000, min: 5, max: 5, percentiles: None };
        assert_eq!(
            reading.summary_set(SummarySet::ReadPerNamespace),
            [("a".to_owned(), five), ("b".to_owned(), five)]
        );
    }

    #[test]
    fn server_stats_reset_clears_latencies_and_packet_counts() {
        let metrics = Metrics::new();
        let (one, two) = (metrics.recorder(), metrics.recorder());
        for recorder in [&one, &two] {
            recorder.requests_done(RequestKind::Update, 400, 1);
            recorder.batch().response_sizes(one_size(30));
            recorder.batch().packets_received(2);
            recorder.batch().packets_sent(3);
        }
        metrics.reset_server_stats();
        one.requests_done(RequestKind::Update, 4, 1);
        let reading = metrics.read();
        assert_eq!((reading.latency.count, reading.latency.max), (1, 4));
        assert_eq!((reading.packets_received, reading.packets_sent), (0, 0));
        assert_eq!(reading.response_sizes, ResponseSizes::NONE);
        assert_eq!(
            reading.summary(Summary::UpdateLatency).count,
            3,
            "the metrics of the process go on"
        );
    }

    #[test]
    fn reset_clears_all_shards_but_keeps_keys_and_lifetime_counters() {
        let metrics = Metrics::new();
        let (one, two) = (metrics.recorder(), metrics.recorder());
        for recorder in [&one, &two] {
            recorder.add(Counter::SnapCount, 1);
            recorder.observe_for_key(SummarySet::AckLatency, "1", 9);
            recorder.requests_done(RequestKind::Update, 4, 1);
            recorder.batch().response_sizes(one_size(30));
            recorder.batch().packets_received(2);
            recorder.batch().packets_sent(3);
        }
        metrics.add_for_key(CounterSet::QuotaExceededErrorPerNamespace, "q", 2);
        metrics.increment_lifetime_counter(LifetimeCounter::AuthFailed);
        metrics.reset();
        let zero = SummaryReading { percentiles: Some([0; 4]), ..Default::default() };
        for after in [0, 7] {
            // First both recorders are behind the reset, then one of them.
            if after > 0 {
                one.add(Counter::SnapCount, after);
                one.batch().response_sizes(one_size(12));
            }
            let reading = metrics.read();
            assert_eq!(reading.counter(Counter::SnapCount), after);
            assert_eq!(reading.summary_set(SummarySet::AckLatency), [("1".to_owned(), zero)]);
            assert_eq!(*reading.summary(Summary::UpdateLatency), zero);
            assert_eq!(reading.latency.count, 0);
            assert_eq!((reading.packets_received, reading.packets_sent), (0, 0));
            let size = if after > 0 { 12 } else { -1 };
            assert_eq!(reading.response_sizes, ResponseSizes { last: size, min: size, max: size });
            assert_eq!(
                reading.counter_set(CounterSet::QuotaExceededErrorPerNamespace),
                [("q".to_owned(), 0)]
            );
            assert_eq!(reading.lifetime_counter(LifetimeCounter::AuthFailed), 1);
        }
    }

    #[test]
    fn dropped_recorder_keeps_its_counts_and_its_shard_is_reused() {
        let metrics = Metrics::new();
        for _ in 0..100 {
            let recorder = metrics.recorder();
            recorder.add(Counter::SnapCount, 1);
            recorder.observe_for_key(SummarySet::AckLatency, "1", 1);
        }
        let reading = metrics.read();
        assert_eq!(reading.counter(Counter::SnapCount), 100);
        assert_eq!(reading.summary_set(SummarySet::AckLatency)[0].1.count, 100);
        // The common one and one more.
        assert_eq!(lock(&metrics.shared.shards).len(), 2);
    }

    #[test]
    fn keys_of_a_metric_set_are_bounded() {
        let metrics = Metrics::new();
        let recorder = metrics.recorder();
        let long = [MAX_KEY_BYTES + 1, MAX_KEY_BYTES].map(|bytes| "x".repeat(bytes));
        for key in long.iter().cloned().chain((0..MAX_KEYS + 10).map(|key| key.to_string())) {
            recorder.observe_for_key(SummarySet::WritePerNamespace, &key, 1);
            metrics.add_for_key(CounterSet::QuotaExceededErrorPerNamespace, &key, 1);
        }
        metrics.recorder().observe_for_key(SummarySet::WritePerNamespace, "of another thread", 1);
        let reading = metrics.read();
        assert_eq!(reading.summary_set(SummarySet::WritePerNamespace)[MAX_KEYS - 1].0, long[1]);
        let counts = reading.counter_set(CounterSet::QuotaExceededErrorPerNamespace);
        assert_eq!(counts[MAX_KEYS - 1].0, long[1]);
        assert_eq!(reading.summary_set(SummarySet::WritePerNamespace).len(), MAX_KEYS);
        assert_eq!(reading.counter_set(CounterSet::QuotaExceededErrorPerNamespace).len(), MAX_KEYS);
    }

    #[test]
    fn sizes_of_replies_are_merged() {
        let metrics = Metrics::new();
        assert_eq!(metrics.read().response_sizes, ResponseSizes::NONE);
        let (one, two) = (metrics.recorder(), metrics.recorder());
        two.batch().response_sizes(one_size(84));
        two.batch().response_sizes(one_size(16));
        two.batch().response_sizes(one_size(40));
        assert_eq!(metrics.read().response_sizes, ResponseSizes { last: 40, min: 16, max: 84 });
        one.batch().response_sizes(one_size(100));
        assert_eq!(metrics.read().response_sizes, ResponseSizes { last: 100, min: 16, max: 100 });
    }
}
