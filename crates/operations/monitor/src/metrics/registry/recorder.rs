//! Records metrics into the calling thread's shard. With a single writer, counting needs no atomic
//! addition.

use super::*;

/// Records the metrics of one thread. It is neither `Sync` nor cloned, since its additions are not
/// atomic.
pub struct Recorder {
    pub(super) shared: Arc<Shared>,
    pub(super) shard: Arc<Shard>,
    not_sync: PhantomData<Cell<()>>,
}

impl Recorder {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let idle = lock(&shared.idle).pop();
        let shard = idle.unwrap_or_else(|| {
            let shard = Arc::new(Shard::new(shared.generation.load(Acquire)));
            lock(&shared.shards).push(shard.clone());
            shard
        });
        Self { shared, shard, not_sync: PhantomData }
    }

    /// Returns a handle that records several values with a single check for a reset.
    #[inline]
    pub fn batch(&self) -> Batch<'_> {
        Batch { recorder: self, shard: self.shard() }
    }

    /// Adds to a counter.
    #[inline]
    pub fn add(&self, counter: Counter, amount: u64) {
        if amount > 0 {
            self.batch().add(counter, amount);
        }
    }

    /// Adds a value to a distribution, in the unit of the metric.
    #[inline]
    pub fn observe(&self, summary: Summary, value: i64) {
        self.observe_repeated(summary, value, 1);
    }

    /// Adds a value `times` times.
    #[inline]
    pub fn observe_repeated(&self, summary: Summary, value: i64, times: u64) {
        if times > 0 {
            self.batch().observe_repeated(summary, value, times);
        }
    }

    /// Adds a value to the distribution of a key.
    pub fn observe_for_key(&self, set: SummarySet, key: &str, value: i64) {
        self.observe_repeated_for_key(set, key, value, 1);
    }

    /// Adds a value `times` times to the distribution of a key.
    pub fn observe_repeated_for_key(&self, set: SummarySet, key: &str, value: i64, times: u64) {
        let mut pending = lock(&self.shard.sets[set.index()]);
        pending.push(key, value, times);
        if pending.is_full() {
            pending.flush(&self.shared, set);
        }
    }

    /// Counts answered requests that had the same latency. A negative latency is ignored: the clock
    /// was set back.
    #[inline]
    pub fn requests_done(&self, kind: RequestKind, latency_ms: i64, count: u64) {
        if latency_ms < 0 || count == 0 {
            return;
        }

        let shard = self.shard();
        shard.latency.observe(|| Detail::Basic, latency_ms, count);

        let summary = match kind {
            RequestKind::Read => Summary::ReadLatency,
            RequestKind::Update => Summary::UpdateLatency,
        };
        shard.summaries[summary.index()].observe(|| Detail::Advanced, latency_ms, count);

        // On an ensemble member, `read_commitproc_time_ms` is the time for which a read waits for
        // the earlier writes of its session. A read waits for nothing else, so its latency is used.
        if kind == RequestKind::Read && self.shared.is_member.load(Relaxed) {
            shard.summaries[Summary::ReadCommitProcTime.index()].observe(
                || Detail::Advanced,
                latency_ms,
                count,
            );
        }
    }

    /// Counts answered requests of one operation.
    #[inline]
    pub fn count_operations(&self, op: oxkeeper_proto::OpCode, count: u64) {
        if let Some(counter) = crate::metrics::operations::counter_of(op) {
            let batch = self.batch();
            batch.add(counter, count);
            batch.add(Counter::OpCountTotal, count);
        }
    }

    /// Returns the thread's shard, cleared if there was a reset since the last record.
    #[inline]
    pub(super) fn shard(&self) -> &Shard {
        let generation = self.shared.generation.load(Relaxed);
        if self.shard.generation.load(Relaxed) != generation {
            self.shard.clear(generation);
        }
        &self.shard
    }
}

/// Records values of one thread that belong together.
pub struct Batch<'a> {
    pub(super) recorder: &'a Recorder,
    pub(super) shard: &'a Shard,
}

impl Batch<'_> {
    /// Adds to a counter.
    #[inline]
    pub fn add(&self, counter: Counter, amount: u64) {
        if amount > 0 {
            bump(&self.shard.counters[counter.index()], amount);
        }
    }

    /// Adds a value to a distribution, in the unit of the metric.
    #[inline]
    pub fn observe(&self, summary: Summary, value: i64) {
        self.observe_repeated(summary, value, 1);
    }

    /// Adds a value `times` times.
    #[inline]
    pub fn observe_repeated(&self, summary: Summary, value: i64, times: u64) {
        if times > 0 {
            self.shard.summaries[summary.index()].observe(
                || self.recorder.shared.detail(summary.detail()),
                value,
                times,
            );
        }
    }

    /// Adds all values. Consecutive equal values, which are common among the requests of a batch,
    /// are recorded in one step.
    #[inline]
    pub fn observe_all(&self, summary: Summary, mut values: impl Iterator<Item = i64>) {
        let Some(mut run) = values.next() else { return };
        let mut times = 1;
        for value in values {
            if value != run {
                self.observe_repeated(summary, run, times);
                run = value;
                times = 0;
            }
            times += 1;
        }
        self.observe_repeated(summary, run, times);
    }

    /// Adds a time to the distribution of a stage, in microseconds.
    #[inline]
    pub fn observe_stage(&self, stage: Stage, micros: i64) {
        self.shard.stages[stage as usize].observe(|| Detail::Advanced, micros, 1);
    }

    /// Counts packets received from clients (a four-letter command is one).
    #[inline]
    pub fn packets_received(&self, packets: u64) {
        bump(&self.shard.packets_received, packets);
    }

    /// Counts packets sent to clients.
    #[inline]
    pub fn packets_sent(&self, packets: u64) {
        bump(&self.shard.packets_sent, packets);
    }

    /// Records the sizes of replies, for `last_`, `min_` and `max_client_response_size`.
    #[inline]
    pub fn response_sizes(&self, sizes: ResponseSizes) {
        let cells = &self.shard.response_sizes;
        cells.last.store(sizes.last, Relaxed);

        let min = cells.min.load(Relaxed);
        if min < 0 || sizes.min < min {
            cells.min.store(sizes.min, Relaxed);
        }
        if sizes.max > cells.max.load(Relaxed) {
            cells.max.store(sizes.max, Relaxed);
        }
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        lock(&self.shared.idle).push(self.shard.clone());
    }
}
