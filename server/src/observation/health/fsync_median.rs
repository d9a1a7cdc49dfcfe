//! Detects a disk that is constantly slow, although no fsync reaches `fsync.warningthresholdms`.
//! The median exceeds a limit if most samples do, so counting them is enough.

use oxkeeper_monitor::health::FsyncFacts;

/// The median is taken over the fsyncs of this many recent seconds.
const WINDOW_SECONDS: u64 = 60;

pub(super) struct FsyncMedian {
    /// A ring with one bucket per second.
    buckets: [Bucket; WINDOW_SECONDS as usize],
    /// The first and the last second of the current series of slow fsyncs. A whole window without a
    /// slow fsync ends a series.
    episode: Option<(u64, u64)>,
}

#[derive(Clone, Copy, Default)]
struct Bucket {
    second: u64,
    /// The number of fsyncs in this second that exceeded `FsyncFacts::MAX_MEDIAN_MS`, minus the
    /// number of those that did not. A positive sum over the window means that the median is slow.
    balance: i64,
}

impl Default for FsyncMedian {
    fn default() -> Self {
        Self { buckets: [Bucket::default(); WINDOW_SECONDS as usize], episode: None }
    }
}

impl FsyncMedian {
    pub(super) fn record(&mut self, now_ms: u64, duration_ms: u64) {
        let second = now_ms / 1000;
        let bucket = &mut self.buckets[(second % WINDOW_SECONDS) as usize];
        if bucket.second != second {
            *bucket = Bucket { second, balance: 0 };
        }

        if duration_ms > FsyncFacts::MAX_MEDIAN_MS {
            bucket.balance += 1;
            let ongoing = self.episode.filter(|(_, last)| second < last + WINDOW_SECONDS);
            self.episode = Some((ongoing.map_or(second, |(first, _)| first), second));
        } else {
            bucket.balance -= 1;
        }
    }

    pub(super) fn is_slow(&self, now_ms: u64) -> bool {
        // Require slow fsyncs to span a whole window. An idle server has few samples, so one short
        // burst of slow fsyncs would otherwise make up the median for a minute.
        let has_lasted = self.episode.is_some_and(|(first, last)| last >= first + WINDOW_SECONDS);
        let recent = self.buckets.iter().filter(|it| now_ms / 1000 < it.second + WINDOW_SECONDS);
        has_lasted && recent.map(|bucket| bucket.balance).sum::<i64>() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records one fsync per second, cycling through `durations_ms`.
    fn median_after(seconds: u64, durations_ms: &[u64]) -> FsyncMedian {
        let mut median = FsyncMedian::default();
        for (second, duration_ms) in (0..=seconds).zip(durations_ms.iter().cycle()) {
            median.record(second * 1000, *duration_ms);
        }
        median
    }

    #[test]
    fn median_must_exceed_the_limit_for_a_minute() {
        assert!(median_after(60, &[501]).is_slow(60_000));
        assert!(median_after(90, &[600, 600, 1]).is_slow(90_000));
        assert!(!median_after(90, &[500]).is_slow(90_000));
        assert!(!median_after(90, &[999, 400, 400]).is_slow(90_000));
        assert!(!median_after(59, &[900]).is_slow(70_000));
    }

    #[test]
    fn fast_fsyncs_or_an_idle_minute_clear_the_warning() {
        let mut repaired = median_after(60, &[600]);
        for _ in 0..60 {
            repaired.record(61_000, 1);
        }
        assert!(!repaired.is_slow(61_000));

        let mut idle = median_after(60, &[600]);
        assert!(!idle.is_slow(120_000));
        idle.record(120_000, 600);
        assert!(!idle.is_slow(120_000));
    }
}
