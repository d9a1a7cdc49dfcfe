//! Collects metrics from reads and commits: bytes per namespace, and a sample of paths for finding
//! the busiest znodes. The server drains these buffers into its metrics registry.
//!
//! A *namespace* is the first component of a path, by which ZooKeeper groups its metrics.

use oxkeeper_proto::txn::{OpSummaries, OpSummary, Txn};
use oxkeeper_proto::{EventType, SessionId, Zxid, java_string};

/// Receives reports of reads and commits. `()` ignores all of them.
pub trait Meter {
    /// A read has returned `bytes` of data, or of names of children, for this path.
    fn read(&mut self, _path: &str, _bytes: usize) {}

    /// A read has found no znode at this path. ZooKeeper's metrics do not count that.
    fn missed(&mut self, _path: &str) {}

    /// A write with `bytes` of data was applied at this path.
    fn written(&mut self, _path: &str, _bytes: usize) {}

    /// Like [`Meter::written`], with the path as the transaction has it.
    fn written_encoded(&mut self, path: &[u8], bytes: usize) {
        self.written(&java_string::decode(path), bytes);
    }

    /// A transaction was applied. Its time is in milliseconds since 1970.
    fn applied(&mut self, _zxid: Zxid, _time_ms: i64) {}

    /// An ephemeral node was deleted with its session.
    fn ephemeral_deleted(&mut self, _session: SessionId, _path: &str) {}

    /// The batch has created and deleted this many nodes with a time to live.
    fn ttl_nodes(&mut self, _created: u64, _deleted: u64) {}

    /// A change has notified `watchers` of this kind of event.
    fn notified(&mut self, _kind: EventType, _watchers: usize) {}
}

impl Meter for () {
    fn written_encoded(&mut self, _path: &[u8], _bytes: usize) {}
}

/// What a request does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathUse {
    /// Reads data, children or the Stat.
    Read,
    /// Creates, changes or deletes the node.
    Written,
}

/// A random sample of used paths, from which the server finds the busiest ones. It reuses its
/// memory.
#[derive(Clone, Debug, Default)]
pub struct PathSampler {
    /// One of this many uses is sampled on average; 0 for none.
    sample_interval: u32,
    /// Uses to skip before the next sample.
    skip: u32,
    /// State of the random generator.
    random: u32,
    /// The sampled paths, concatenated.
    text: String,
    /// For each sample: the offset in `text` at which its path ends, whether the path was read or
    /// written, and the number of uses that the sample represents.
    entries: Vec<(u32, PathUse, u32)>,
}

/// Longer paths are truncated.
const MAX_PATH_BYTES: usize = 512;

impl PathSampler {
    /// Sets the rate: on average one of this many uses is sampled, 1 for all, 0 for none.
    pub fn set_sample_interval(&mut self, sample_interval: u32) {
        if self.sample_interval != sample_interval {
            self.sample_interval = sample_interval;
            self.skip = 0;
        }
    }

    /// Counts a use of this path.
    #[inline]
    pub fn record(&mut self, path: &str, access: PathUse) {
        if self.is_due() {
            self.push_sample(path, access);
        }
    }

    /// Counts a read of a path without a znode. Such a path can be any text, so an invalid one
    /// counts as `/*`.
    pub fn record_miss(&mut self, path: &str) {
        if self.is_due() {
            let is_valid = oxkeeper_proto::path::validate(path).is_ok();
            self.push_sample(if is_valid { path } else { "/*" }, PathUse::Read);
        }
    }

    /// Like [`Self::record`], with the path as a transaction encodes it.
    #[inline]
    pub fn record_encoded(&mut self, path: &[u8], access: PathUse) {
        if self.is_due() {
            self.push_sample(&java_string::decode(path), access);
        }
    }

    /// Counts a use, and returns whether it is sampled.
    #[inline]
    fn is_due(&mut self) -> bool {
        let is_skipped = self.skip > 0;
        self.skip -= u32::from(is_skipped);
        !is_skipped && self.sample_interval > 0
    }

    fn push_sample(&mut self, path: &str, access: PathUse) {
        if self.sample_interval > 1 {
            // Choose the distance to the next sample at random (xorshift). With a fixed distance, a
            // regular access pattern could hide a busy path from every sample.
            let mut random = self.random | 1;
            random ^= random << 13;
            random ^= random >> 17;
            random ^= random << 5;
            self.random = random;
            // For the interval n, skip between 0 and 2(n - 1) uses, which is n - 1 on average.
            self.skip = random % (2 * self.sample_interval - 1);
        }

        let end = (0..=path.len().min(MAX_PATH_BYTES))
            .rev()
            .find(|end| path.is_char_boundary(*end))
            .unwrap_or(0);
        self.text.push_str(&path[..end]);
        self.entries.push((self.text.len() as u32, access, self.sample_interval));
    }

    /// Whether there are no samples.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Removes all samples, and passes each one on: the path, what was done, and the number of uses
    /// that it stands for.
    pub fn drain(&mut self, mut each: impl FnMut(&str, PathUse, u32)) {
        let mut start = 0;
        for (end, access, count) in self.entries.drain(..) {
            each(&self.text[start..end as usize], access, count);
            start = end as usize;
        }
        self.text.clear();
    }
}

/// Bytes per namespace that the metrics have not counted yet, run-length encoded. It reuses its
/// memory.
#[derive(Clone, Debug, Default)]
pub struct NamespaceBytes {
    /// The namespaces, concatenated, each with a slash in front.
    names: String,
    /// Offset in `names` of the most recent namespace. The next request usually has the same one.
    last: usize,
    /// Recognises paths of the last namespace with one comparison, if its name is short.
    prefix: Option<Prefix>,
    runs: Vec<Run>,
}

/// A short namespace in the form `/name/`, packed into one integer so that it can be compared with
/// the first eight bytes of a path at once.
#[derive(Clone, Copy, Debug)]
struct Prefix {
    bytes: u64,
    /// Selects the bytes of the prefix, which may be shorter than eight.
    mask: u64,
}

impl Prefix {
    /// Packs `namespace`, which has its leading slash, and a trailing slash. Returns `None` if that
    /// is longer than eight bytes.
    fn new(namespace: &str) -> Option<Self> {
        let length = namespace.len() + 1;
        let mut bytes = [0; 8];
        let mut mask = [0; 8];
        bytes.get_mut(..length)?[..length - 1].copy_from_slice(namespace.as_bytes());
        bytes[length - 1] = b'/';
        mask[..length].fill(u8::MAX);
        Some(Self { bytes: u64::from_ne_bytes(bytes), mask: u64::from_ne_bytes(mask) })
    }
}

/// Consecutive requests with the same namespace and size.
#[derive(Clone, Copy, Debug)]
struct Run {
    /// Beginning and end of the namespace in [`NamespaceBytes::names`].
    name: (usize, usize),
    bytes: u64,
    count: u64,
}

impl NamespaceBytes {
    /// Records a request with this path and `bytes` of payload. As in Java, the length of the path
    /// counts, too.
    #[inline]
    pub fn record(&mut self, path: &[u8], bytes: u64) {
        let length = if java_string::is_ascii(path) {
            path.len()
        } else {
            java_string::decode(path).encode_utf16().count()
        };
        let bytes = length as u64 + bytes;

        // Switch to the path's namespace if necessary. The root has none, and is not recorded.
        if !self.is_in_last_namespace(path) && !self.begin_namespace(path) {
            return;
        }
        match self.runs.last_mut() {
            Some(run) if run.bytes == bytes && run.name.0 == self.last => run.count += 1,
            _ => self.runs.push(Run { name: (self.last, self.names.len()), bytes, count: 1 }),
        }
    }

    #[inline]
    fn is_in_last_namespace(&self, path: &[u8]) -> bool {
        if let (Some(prefix), Some(bytes)) = (self.prefix, path.first_chunk()) {
            return u64::from_ne_bytes(*bytes) & prefix.mask == prefix.bytes;
        }
        let last = &self.names[self.last..];
        !last.is_empty() && matches!(path.strip_prefix(last.as_bytes()), Some([] | [b'/', ..]))
    }

    /// Makes the namespace of a path the last one. Returns false for the root, which has none.
    #[inline(never)]
    fn begin_namespace(&mut self, path: &[u8]) -> bool {
        let path = java_string::decode(path);
        let Some(name) = namespace(&path) else { return false };

        self.last = self.names.len();
        self.names.push('/');
        self.names.push_str(name);
        self.prefix = Prefix::new(&self.names[self.last..]);
        true
    }

    /// Removes all runs, and passes each one on: its namespace, the number of bytes, and the number
    /// of requests.
    pub fn drain(&mut self, mut each: impl FnMut(&str, u64, u64)) {
        for Run { name: (start, end), bytes, count } in &self.runs {
            each(&self.names[start + 1..*end], *bytes, *count);
        }
        self.runs.clear();
        // Keep only the most recent namespace, for the next request.
        if self.last > 0 {
            self.names.drain(..std::mem::take(&mut self.last));
        }
    }
}

/// Reads of one front that the metrics have not counted yet.
#[derive(Clone, Debug, Default)]
pub struct ReadMetrics {
    /// Sample of whole paths.
    pub paths: PathSampler,
    /// Bytes read by namespace.
    pub bytes: NamespaceBytes,
}

/// Bytes that Java counts for the Stat of each read.
pub const STAT_BYTES: u64 = 68;

/// Returns the first component of a path, by which Java groups metrics. `None` for the root.
pub fn namespace(path: &str) -> Option<&str> {
    let rest = path.strip_prefix('/')?;
    let name = rest.split('/').next().unwrap_or(rest);
    (!name.is_empty()).then_some(name)
}

impl Meter for ReadMetrics {
    fn read(&mut self, path: &str, bytes: usize) {
        self.paths.record(path, PathUse::Read);
        self.bytes.record(path.as_bytes(), bytes as u64 + STAT_BYTES);
    }

    fn missed(&mut self, path: &str) {
        self.paths.record_miss(path);
    }
}

/// Reports the writes of a transaction that was applied.
pub(crate) fn record_writes(meter: &mut dyn Meter, txn: &Txn<'_>, parts: OpSummaries<'_>) {
    if let Txn::CloseSession(closed) = txn {
        let paths =
            closed.iter().flat_map(|closed| closed.paths2_delete.iter().flatten().flatten());
        for path in paths {
            meter.written(path, 0);
        }
        return;
    }

    for part in parts.flatten() {
        record_write(meter, &part);
    }
}

/// Reports a part of a transaction that was applied.
#[inline]
pub(crate) fn record_write(meter: &mut dyn Meter, part: &OpSummary<'_>) {
    if part.effect.is_metered() {
        meter.written_encoded(part.path, part.data.map_or(0, <[u8]>::len));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_metrics_are_grouped_by_top_level_znode() {
        let mut log = ReadMetrics::default();
        log.read("/", 5);
        log.read("/app", 10);
        log.read("/app/node", 5);
        log.read("/app/node", 0);
        log.read("/b", 1);
        log.read("/bc", 0);
        log.read("/ä", 2);
        log.read("/app", 2);
        let mut seen = Vec::new();
        log.bytes.drain(|name, bytes, count| seen.push((name.to_owned(), bytes, count)));
        let expected = [
            ("app", 82, 2),
            ("app", 77, 1),
            ("b", 71, 1),
            ("bc", 71, 1),
            ("ä", 72, 1),
            ("app", 74, 1),
        ];
        assert_eq!(seen, expected.map(|(name, bytes, count)| (name.to_owned(), bytes, count)));
        log.bytes.drain(|_, _, _| panic!("the log was drained"));
        // Short and long names, and those that begin alike.
        let paths = [
            "/app",
            "/app/node-1",
            "/application/1",
            "/apple/core",
            "/apples/core",
            "/apples",
            "/",
            "/apples/1234567",
            "/apple",
        ];
        for path in paths {
            log.bytes.record(path.as_bytes(), 100 - path.len() as u64);
        }
        let mut seen = Vec::new();
        log.bytes.drain(|name, bytes, count| seen.push((name.to_owned(), bytes, count)));
        let expected = [("app", 2), ("application", 1), ("apple", 1), ("apples", 3), ("apple", 1)];
        assert_eq!(seen, expected.map(|(name, count)| (name.to_owned(), 100, count)));
    }

    #[test]
    fn paths_are_sampled_at_the_configured_interval() {
        let mut log = PathSampler::default();
        log.record("/off", PathUse::Read);
        assert!(log.is_empty());
        log.set_sample_interval(1);
        let long = "ä".repeat(400);
        log.record(&long, PathUse::Read);
        log.record("/b", PathUse::Written);
        let mut seen = Vec::new();
        log.drain(|path, access, count| seen.push((path.to_owned(), access, count)));
        assert_eq!(
            seen,
            [("ä".repeat(256), PathUse::Read, 1), ("/b".to_owned(), PathUse::Written, 1)]
        );
        log.set_sample_interval(16);
        // With two alternating paths, every sixteenth use is of the same one.
        let mut sums = [0_u32; 2];
        for at in 0..160_000 {
            log.record(["/a", "/b"][at % 2], PathUse::Read);
        }
        log.drain(|path, _, count| sums[usize::from(path == "/b")] += count);
        assert!(sums.iter().all(|sum| (70_000..90_000).contains(sum)), "{sums:?}");
    }
}
