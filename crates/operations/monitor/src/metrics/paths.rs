//! The busiest paths of the last seconds, in bounded memory.
//!
//! There are two time windows, the current and the previous one. Each counts at most `MAX_PATHS`
//! paths with the Space-Saving algorithm: in a full window, a new path replaces the one with the
//! lowest count, and inherits that count. The inherited count only decides which path is evicted
//! next, and is not reported. A path with more than 1/`MAX_PATHS` of all counts is therefore always
//! found, and no path is credited with the requests of another.
//!
//! Each request is also counted for the sibling pattern `/parent/*`, which stands for all children
//! of a znode. The pattern is shown unless a single child has most of its requests. Under load,
//! only a sample of the requests is counted, so the figures are accurate to a few percent.

use oxkeeper_base::unpoisoned;
use oxkeeper_replica::limits::meter::PathUse;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard};

/// The maximum number of paths in a window. An eviction scans all of them, which takes some
/// hundreds of nanoseconds.
const MAX_PATHS: usize = 256;
/// The length of a window. The reported rates cover between one and two windows.
const WINDOW_MS: u64 = 10_000;
/// Samples that a window should have. Each costs about a microsecond.
const SAMPLES_PER_WINDOW: u64 = 4_000;
/// The factor by which the sample interval grows when a window exceeds [`SAMPLES_PER_WINDOW`].
const DOWNSAMPLING_FACTOR: u32 = 4;
/// At least one of this many requests is sampled.
const MAX_SAMPLE_INTERVAL: u32 = 1 << 20;

/// The load of a path, per second.
#[derive(Clone, Debug, PartialEq)]
pub struct PathRate {
    /// The path, truncated if it is very long.
    pub path: String,
    /// Reads of this server's clients.
    pub reads: f64,
    /// Writes of all members' clients that were executed.
    pub writes: f64,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    reads: u64,
    writes: u64,
    /// The count of the path that was evicted to make room for this one.
    inherited: u64,
}

impl Counts {
    /// Returns the requests that were counted for this path itself.
    fn requests(self) -> u64 {
        self.reads + self.writes
    }

    fn add(&mut self, other: Self) {
        self.reads += other.reads;
        self.writes += other.writes;
    }
}

/// What decides whether the pattern of one parent is reported.
#[derive(Default)]
struct Family {
    total: Counts,
    /// The requests of the busiest visible child.
    max_child: u64,
    /// Whether `total` has requests that no other row can show.
    has_hidden: bool,
}

/// Returns the parent's path, which is empty for the root.
fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

#[derive(Default)]
struct Window {
    paths: HashMap<Box<str>, Counts>,
    samples: u64,
    /// The number of requests that the samples stand for.
    represented_requests: u64,
    /// A reusable buffer for `/parent/*`.
    pattern: String,
}

impl Window {
    fn record(&mut self, path: &str, path_use: PathUse, count: u32) {
        self.samples += 1;
        self.represented_requests += u64::from(count);
        self.count(path, path_use, count);

        // The root is nobody's child, and a znode named `*` has just been counted as the pattern.
        if path == "/" || path.ends_with("/*") {
            return;
        }
        let mut pattern = std::mem::take(&mut self.pattern);
        pattern.clear();
        pattern.extend([parent_of(path), "/*"]);
        self.count(&pattern, path_use, count);
        self.pattern = pattern;
    }

    fn count(&mut self, path: &str, path_use: PathUse, count: u32) {
        let add = |counts: &mut Counts| match path_use {
            PathUse::Read => counts.reads += u64::from(count),
            PathUse::Written => counts.writes += u64::from(count),
        };
        if let Some(counts) = self.paths.get_mut(path) {
            return add(counts);
        }

        let inherited = if self.paths.len() < MAX_PATHS { 0 } else { self.evict_lowest() };
        add(self.paths.entry(path.into()).or_insert(Counts { inherited, ..Counts::default() }));
    }

    /// Removes the path with the lowest count, and returns that count.
    fn evict_lowest(&mut self) -> u64 {
        let lowest =
            self.paths.iter().min_by_key(|(_, counts)| counts.inherited + counts.requests());
        let Some((path, counts)) = lowest.map(|(path, counts)| (path.clone(), *counts)) else {
            return 0;
        };
        self.paths.remove(&path);
        counts.inherited + counts.requests()
    }
}

#[derive(Default)]
struct Windows {
    /// When `current` began.
    began_ms: u64,
    current: Window,
    previous: Window,
    /// Length of `previous`.
    previous_ms: u64,
}

/// Counts requests by path. No other lock may be taken while the lock of `windows` is held.
pub struct BusyPaths {
    windows: Mutex<Windows>,
    sample_interval: AtomicU32,
    is_enabled: bool,
}

impl BusyPaths {
    /// Begins to count, unless the configuration has disabled it.
    #[must_use]
    pub fn new(is_enabled: bool, now_ms: u64) -> Self {
        let windows = Mutex::new(Windows { began_ms: now_ms, ..Windows::default() });
        Self { windows, sample_interval: AtomicU32::new(u32::from(is_enabled)), is_enabled }
    }

    /// Whether anything is counted.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns how many requests one sample stands for; 0: nothing is sampled.
    #[must_use]
    pub fn sample_interval(&self) -> u32 {
        self.sample_interval.load(Ordering::Relaxed)
    }

    /// Adds samples under one lock. `each` is called once with a function, which it calls for every
    /// sample with the path, whether it was read or written, and the number of requests it stands
    /// for.
    pub fn record(&self, now_ms: u64, each: impl FnOnce(&mut dyn FnMut(&str, PathUse, u32))) {
        let mut windows = self.windows_at(now_ms);
        each(&mut |path, path_use, count| windows.current.record(path, path_use, count));

        // The load has risen since the sample interval was chosen, so the interval is increased.
        // The sample count is set back to somewhat below the limit, so that the interval grows
        // again if the remaining samples are used up before the window ends.
        let samples = windows.current.samples;
        if samples > SAMPLES_PER_WINDOW {
            windows.current.samples =
                SAMPLES_PER_WINDOW - SAMPLES_PER_WINDOW / u64::from(DOWNSAMPLING_FACTOR);
            self.sample_interval.store(
                self.sample_interval().saturating_mul(DOWNSAMPLING_FACTOR).min(MAX_SAMPLE_INTERVAL),
                Ordering::Relaxed,
            );
        }
    }

    /// Returns the busiest paths, in descending order.
    #[must_use]
    pub fn busiest(&self, now_ms: u64, limit: usize) -> Vec<PathRate> {
        self.busiest_visible(now_ms, limit, |_| true)
    }

    /// Like [`Self::busiest`], but names only the znodes that `is_visible` accepts. The requests for
    /// other paths count for the pattern of their nearest visible ancestor, or for `/*`.
    #[must_use]
    pub fn busiest_visible(
        &self,
        now_ms: u64,
        limit: usize,
        is_visible: impl Fn(&str) -> bool,
    ) -> Vec<PathRate> {
        // `is_visible` may take locks, so the windows must be released first.
        let (sums, elapsed_ms) = self.sums(now_ms);

        let mut rows: Vec<(String, Counts)> = Vec::new();
        let mut families: HashMap<&str, Family> = HashMap::new();
        for (path, counts) in &sums {
            if let Some(parent) = path.strip_suffix("/*") {
                let mut ancestor = parent;
                while !ancestor.is_empty() && !is_visible(ancestor) {
                    ancestor = parent_of(ancestor);
                }
                let family = families.entry(ancestor).or_default();
                family.total.add(*counts);
                family.has_hidden |= ancestor != parent;
            } else if is_visible(path) {
                let family = families.entry(parent_of(path)).or_default();
                family.max_child = family.max_child.max(counts.requests());
                rows.push((path.to_string(), *counts));
            } else {
                families.entry(parent_of(path)).or_default().has_hidden = true;
            }
        }

        for (parent, family) in families {
            // Unrelated applications share the root, so their sum is of interest only if the list
            // has no room for them.
            let min_children = if parent.is_empty() { limit as u64 } else { 2 };
            let total = family.total.requests();
            let is_spread = family.max_child.saturating_mul(min_children) < total;
            // A hidden parent has no total of its own.
            if total > 0 && (family.has_hidden || is_spread) {
                rows.push((format!("{parent}/*"), family.total));
            }
        }
        rows.sort_unstable_by(|(a, of_a), (b, of_b)| {
            of_b.requests().cmp(&of_a.requests()).then_with(|| a.cmp(b))
        });

        let rate = |count: u64| count as f64 * 1000.0 / elapsed_ms.max(1000) as f64;
        let row = |(path, counts): (String, Counts)| PathRate {
            path,
            reads: rate(counts.reads),
            writes: rate(counts.writes),
        };
        rows.into_iter().take(limit).map(row).collect()
    }

    /// Returns the counts of both windows, and the milliseconds that they cover.
    fn sums(&self, now_ms: u64) -> (HashMap<Box<str>, Counts>, u64) {
        let windows = self.windows_at(now_ms);
        let mut sums = windows.previous.paths.clone();
        for (path, counts) in &windows.current.paths {
            sums.entry(path.clone()).or_default().add(*counts);
        }
        (sums, windows.previous_ms + now_ms.saturating_sub(windows.began_ms))
    }

    /// Locks the windows, and begins a new one if the current one is over.
    fn windows_at(&self, now_ms: u64) -> MutexGuard<'_, Windows> {
        let mut windows = unpoisoned(self.windows.lock());
        let elapsed_ms = now_ms.saturating_sub(windows.began_ms);
        if elapsed_ms < WINDOW_MS {
            return windows;
        }

        windows.previous = std::mem::take(&mut windows.current);
        windows.previous_ms = elapsed_ms;
        windows.began_ms = now_ms;

        // After a long silence both windows are outdated.
        if elapsed_ms >= 2 * WINDOW_MS {
            windows.previous = Window::default();
            windows.previous_ms = 0;
        }

        if self.is_enabled {
            let interval = windows.previous.represented_requests.div_ceil(SAMPLES_PER_WINDOW);
            let interval = interval.clamp(1, MAX_SAMPLE_INTERVAL.into());
            self.sample_interval.store(interval as u32, Ordering::Relaxed);
        }
        windows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(paths: &BusyPaths, now_ms: u64, path: &str, count: u32) {
        paths.record(now_ms, |record| record(path, PathUse::Read, count));
    }

    #[test]
    fn busiest_paths_are_found_with_bounded_memory() {
        let paths = BusyPaths::new(true, 0);
        for round in 0..5000_u64 {
            read(&paths, 1, &format!("/once/{round}"), 1);
            read(&paths, 1, "/busy", 3);
            paths.record(1, |record| record("/busy", PathUse::Written, 1));
            if round % 10 == 0 {
                read(&paths, 1, "/deep/second", 9);
            }
        }
        let busiest = paths.busiest(10_000 - 1, 3);
        let names: Vec<&str> = busiest.iter().map(|row| row.path.as_str()).collect();
        assert_eq!(names, ["/busy", "/once/*", "/deep/second"]);
        assert!(
            (busiest[0].reads - 1500.0).abs() < 1.0 && (busiest[0].writes - 500.0).abs() < 1.0,
            "{busiest:?}"
        );
        assert!(
            busiest[1].reads <= 500.1 && busiest[2].reads <= 450.1,
            "never more than they had: {busiest:?}"
        );
        assert!(
            paths.busiest(10_000 - 1, 500).iter().all(|row| row.path != "/deep/*"),
            "one child has all of it"
        );
        assert!(paths.windows.lock().expect("not poisoned").current.paths.len() <= MAX_PATHS);
    }

    #[test]
    fn load_on_hidden_paths_counts_for_the_nearest_visible_ancestor() {
        let paths = BusyPaths::new(true, 0);
        for (path, count) in [
            ("/app/config", 50),
            ("/app/absent", 7),
            ("/app/vault/key", 2),
            ("/quiet/one", 5),
            ("/absent", 3),
            ("/vault/a/b", 1),
        ] {
            read(&paths, 1, path, count);
        }

        let visible = ["/app", "/app/config", "/quiet", "/quiet/one"];
        let rows = paths.busiest_visible(1, 9, |path| visible.contains(&path));
        let rows: Vec<_> = rows.iter().map(|row| (row.path.as_str(), row.reads)).collect();
        assert_eq!(
            rows,
            [("/app/*", 59.0), ("/app/config", 50.0), ("/quiet/one", 5.0), ("/*", 4.0)]
        );
    }

    #[test]
    fn children_of_the_root_are_summed_only_if_they_are_too_many_to_list() {
        let paths = BusyPaths::new(true, 0);
        for number in 0..5 {
            read(&paths, 1, &format!("/{number}"), 1);
        }
        assert_eq!(paths.busiest(1, 5)[0].path, "/0");
        assert_eq!(paths.busiest(1, 4)[0].path, "/*");
    }

    #[test]
    fn path_counts_of_old_windows_expire() {
        let paths = BusyPaths::new(true, 0);
        read(&paths, 5_000, "/early", 1);
        read(&paths, 12_000, "/late", 4);
        // 12 s of the first window, 4 of the second.
        let rates = paths.busiest(16_000, 9);
        assert_eq!(
            rates.iter().map(|row| row.path.as_str()).collect::<Vec<_>>(),
            ["/late", "/early"]
        );
        assert!((rates[0].reads - 0.25).abs() < 1e-9, "{rates:?}");
        assert_eq!(paths.busiest(23_000, 9).len(), 1, "the window of the early one is over");
        assert!(paths.busiest(60_000, 9).is_empty());
    }

    #[test]
    fn sampling_rate_drops_under_load_and_recovers() {
        let paths = BusyPaths::new(true, 0);
        assert_eq!(paths.sample_interval(), 1);
        (0..=SAMPLES_PER_WINDOW).for_each(|_| read(&paths, 1, "/a", 1));
        assert_eq!(paths.sample_interval(), DOWNSAMPLING_FACTOR);
        (0..=SAMPLES_PER_WINDOW / u64::from(DOWNSAMPLING_FACTOR))
            .for_each(|_| read(&paths, 1, "/a", DOWNSAMPLING_FACTOR));
        assert_eq!(paths.sample_interval(), DOWNSAMPLING_FACTOR * DOWNSAMPLING_FACTOR);
        read(&paths, 2, "/a", 20 * SAMPLES_PER_WINDOW as u32);
        read(&paths, 10_000, "/a", 1);
        // The first noted, each of the second kind for four, and twenty: as much as that in one
        // window.
        assert_eq!(paths.sample_interval(), 23);
        read(&paths, 50_000, "/a", 1);
        assert_eq!(paths.sample_interval(), 1);
        let off = BusyPaths::new(false, 0);
        read(&off, 90_000, "/a", 1);
        assert_eq!((off.sample_interval(), off.is_enabled()), (0, false));
    }
}
