//! Estimates from the log's fsyncs how long an election would take on this disk. Waiting out a
//! shorter pause of the leader is cheaper than replacing it (`slow-disks-wait-longer`).

use crate::timers::{MAX_SLOW_DISK_SILENCE_MS, SLOW_DISK_FSYNCS};

const SAMPLES: usize = 15;

/// The durations of the last fsyncs of the log, in milliseconds. Missing samples count as zero, so
/// a few slow fsyncs after a start change nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentFsyncs {
    durations_ms: [u64; SAMPLES],
    /// The index in the ring buffer `durations_ms` that the next sample overwrites.
    next: usize,
}

impl RecentFsyncs {
    pub(crate) fn record(&mut self, duration_ms: u64) {
        self.durations_ms[self.next] = duration_ms;
        self.next = (self.next + 1) % SAMPLES;
    }

    /// Returns for how long a leader may be silent: `configured_ms` (`oxkeeper.leaderSilenceMs`)
    /// plus [`SLOW_DISK_FSYNCS`] at their median duration. The result is capped, and may be
    /// below `configured_ms`; the caller applies the configured timeout in any case.
    pub(crate) fn tolerated_silence_ms(&self, configured_ms: u64) -> u64 {
        let mut sorted_ms = self.durations_ms;
        sorted_ms.sort_unstable();
        let election_ms = SLOW_DISK_FSYNCS.saturating_mul(sorted_ms[SAMPLES / 2]);
        configured_ms.saturating_add(election_ms).min(MAX_SLOW_DISK_SILENCE_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tolerated_silence_follows_the_median_of_the_last_fsyncs() {
        for (case, runs, expected_ms) in [
            ("no samples", &[][..], 700),
            ("too few samples", &[(7, 400)], 700),
            ("a majority of samples", &[(8, 100)], 1300),
            ("single stalls", &[(8, 2), (7, 5000)], 712),
            ("the limit", &[(15, 400)], 2000),
            ("not yet repaired", &[(40, 100), (7, 0)], 1300),
            ("repaired", &[(40, 100), (8, 0)], 700),
        ] {
            let mut fsyncs = RecentFsyncs::default();
            for (count, duration_ms) in runs {
                for _ in 0..*count {
                    fsyncs.record(*duration_ms);
                }
            }
            assert_eq!(fsyncs.tolerated_silence_ms(700), expected_ms, "{case}");
        }
    }
}
