//! Summarises the fsyncs of the last minute. `status` shows their average. Their median reveals a
//! disk that is constantly slow, although no fsync reaches `fsync.warningthresholdms`. It exceeds a
//! limit if most samples do, so counting them is enough.

use oxkeeper_monitor::health::FsyncFacts;

const WINDOW_SECONDS: u64 = 60;

pub(super) struct RecentFsyncs {
    /// A ring with one bucket per second.
    buckets: [Bucket; WINDOW_SECONDS as usize],
    /// The first and the last second of the current series of slow fsyncs. A whole window without a
    /// slow fsync ends a series.
    episode: Option<(u64, u64)>,
}

#[derive(Clone, Copy, Default)]
struct Bucket {
    second: u64,
    count: u64,
    /// The number of fsyncs that exceeded `FsyncFacts::MAX_MEDIAN_MS`.
    slow_count: u64,
    total_us: u64,
}

impl Default for RecentFsyncs {
    fn default() -> Self {
        Self { buckets: [Bucket::default(); WINDOW_SECONDS as usize], episode: None }
    }
}

impl RecentFsyncs {
    pub(super) fn record(&mut self, now_ms: u64, duration_us: u64) {
        let second = now_ms / 1000;
        let bucket = &mut self.buckets[(second % WINDOW_SECONDS) as usize];
        if bucket.second != second {
            *bucket = Bucket { second, ..Bucket::default() };
        }

        bucket.count += 1;
        bucket.total_us += duration_us;
        if duration_us > FsyncFacts::MAX_MEDIAN_MS * 1000 {
            bucket.slow_count += 1;
            let ongoing = self.episode.filter(|(_, last)| second < last + WINDOW_SECONDS);
            self.episode = Some((ongoing.map_or(second, |(first, _)| first), second));
        }
    }

    pub(super) fn average_us(&self, now_ms: u64) -> Option<u64> {
        self.sum(now_ms, |it| it.total_us).checked_div(self.sum(now_ms, |it| it.count))
    }

    pub(super) fn is_median_slow(&self, now_ms: u64) -> bool {
        // Require slow fsyncs to span a whole window. An idle server has few samples, so one short
        // burst of slow fsyncs would otherwise make up the median for a minute.
        let has_lasted = self.episode.is_some_and(|(first, last)| last >= first + WINDOW_SECONDS);
        has_lasted && 2 * self.sum(now_ms, |it| it.slow_count) > self.sum(now_ms, |it| it.count)
    }

    fn sum(&self, now_ms: u64, field: fn(&Bucket) -> u64) -> u64 {
        self.buckets.iter().filter(|it| now_ms / 1000 < it.second + WINDOW_SECONDS).map(field).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records one fsync per second, cycling through `durations_ms`.
    fn median_after(seconds: u64, durations_ms: &[u64]) -> RecentFsyncs {
        let mut median = RecentFsyncs::default();
        for (second, duration_ms) in (0..=seconds).zip(durations_ms.iter().cycle()) {
            median.record(second * 1000, duration_ms * 1000);
        }
        median
    }

    #[test]
    fn median_must_exceed_the_limit_for_a_minute() {
        assert!(median_after(60, &[201]).is_median_slow(60_000));
        assert!(median_after(90, &[600, 600, 1]).is_median_slow(90_000));
        assert!(!median_after(90, &[200]).is_median_slow(90_000));
        assert!(!median_after(90, &[999, 150, 150]).is_median_slow(90_000));
        assert!(!median_after(59, &[900]).is_median_slow(70_000));
    }

    #[test]
    fn average_covers_only_the_last_minute() {
        let mut recent = RecentFsyncs::default();
        assert_eq!(recent.average_us(0), None);

        recent.record(1_000, 400_000);
        recent.record(30_000, 200);
        assert_eq!(recent.average_us(60_000), Some(200_100));
        assert_eq!(recent.average_us(61_000), Some(200));
        assert_eq!(recent.average_us(90_000), None);
    }

    #[test]
    fn fast_fsyncs_or_an_idle_minute_clear_the_warning() {
        let mut repaired = median_after(60, &[600]);
        for _ in 0..60 {
            repaired.record(61_000, 1_000);
        }
        assert!(!repaired.is_median_slow(61_000));

        let mut idle = median_after(60, &[600]);
        assert!(!idle.is_median_slow(120_000));
        idle.record(120_000, 600_000);
        assert!(!idle.is_median_slow(120_000));
    }
}
