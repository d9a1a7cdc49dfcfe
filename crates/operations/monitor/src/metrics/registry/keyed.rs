//! Distributions by key, such as the bytes read from each top-level znode.
//!
//! Clients choose the keys, and a distribution takes up to 4.8 KB. A table per thread would
//! multiply that memory, so each set has a single table with a bounded number of keys. A thread
//! collects its values in a small [`PendingSamples`] buffer, which is flushed to the table when it
//! is full, and before the metrics are read or reset. Lock order: the buffer first, then the table.

use super::*;
use std::ops::Range;

/// [`PendingSamples`] are flushed at this many runs, or this many bytes of keys.
const MAX_RUNS: usize = 128;
const MAX_TEXT_BYTES: usize = 4096;

/// The distributions of one set. Only the holder of its lock writes to them.
pub(super) type Cells = HashMap<Arc<str>, Arc<SummaryCell>>;

/// Values of one thread and one set that are not in the table yet.
#[derive(Default)]
pub(super) struct PendingSamples {
    /// The keys of the runs, concatenated.
    text: String,
    runs: Vec<Run>,
}

/// Consecutive samples with the same key and value.
struct Run {
    /// Position in [`PendingSamples::text`]. Consecutive runs of a key share it.
    key: Range<usize>,
    value: i64,
    times: u64,
}

impl PendingSamples {
    #[inline]
    pub(super) fn push(&mut self, key: &str, value: i64, times: u64) {
        let is_same = |run: &&mut Run| self.text.as_bytes()[run.key.start..] == *key.as_bytes();
        let key = match self.runs.last_mut().filter(is_same) {
            Some(last) if last.value == value => {
                last.times += times;
                return;
            }
            Some(last) => last.key.clone(),
            None => {
                self.text.push_str(key);
                self.text.len() - key.len()..self.text.len()
            }
        };
        self.runs.push(Run { key, value, times });
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.runs.len() >= MAX_RUNS || self.text.len() >= MAX_TEXT_BYTES
    }

    pub(super) fn flush(&mut self, shared: &Shared, set: SummarySet) {
        let mut cells = lock(&shared.sets[set.index()]);
        let detail = shared.detail(set.detail());

        for runs in self.runs.chunk_by(|one, next| one.key == next.key) {
            let key = &self.text[runs[0].key.clone()];
            let cell = match cells.get(key) {
                Some(cell) => cell,
                None if !shared.accepts_key(cells.len(), key) => continue,
                None => cells.entry(key.into()).or_insert(Arc::new(SummaryCell::new())),
            };
            for run in runs {
                cell.observe(|| detail, run.value, run.times);
            }
        }

        self.runs.clear();
        self.text.clear();
        // A key that the table has rejected may be as long as a request. Release the memory that
        // such a key has made the buffer allocate.
        self.text.shrink_to(2 * MAX_TEXT_BYTES);
    }
}

impl Shared {
    /// Returns the table of a set with all values recorded so far.
    fn flushed(&self, set: SummarySet) -> std::sync::MutexGuard<'_, Cells> {
        for shard in lock(&self.shards).iter() {
            lock(&shard.sets[set.index()]).flush(self, set);
        }
        lock(&self.sets[set.index()])
    }

    /// Applies `read` to each distribution of a set, and returns the results by key. The table is
    /// cloned first, so that its lock is not held and recorders do not wait while `read` runs.
    pub(super) fn read_set<T>(
        &self,
        set: SummarySet,
        read: impl Fn(&SummaryCell) -> T,
    ) -> BTreeMap<String, T> {
        let cells = self.flushed(set).clone();
        cells.iter().map(|(key, cell)| (key.to_string(), read(cell))).collect()
    }

    pub(super) fn reset_set(&self, set: SummarySet) {
        for cell in self.flushed(set).values_mut() {
            *cell = Arc::new(SummaryCell::new());
        }
    }
}
