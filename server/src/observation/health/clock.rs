//! Detects wall clock jumps, and tells clock skew from replication lag.
//!
//! A transaction's delay, this server's time minus the leader's timestamp, is the sum of both. When
//! it is large, the server asks the leader for its time. ZooKeeper and Oxkeeper 0.3.0 do not
//! answer; the skew is then estimated as the smallest delay under this leader.

use oxkeeper_monitor::health::{ClockFacts, OwnLag};
use oxkeeper_replica::request::Now;

/// Smallest wall clock jump to report. NTP adjustments are smaller.
const MIN_JUMP_MS: i64 = 5_000;
/// The minimum delay over one to two of these periods is an upper bound on the skew.
const SKEW_PERIOD_MS: u64 = 60_000;
/// Two clocks drift apart by at most one millisecond in this many.
const DRIFT_DIVISOR: u64 = 2_000;
/// A server that applies nothing for this long has no backlog.
const LAG_RETENTION_MS: u64 = 5_000;
/// Interval between requests for the leader's time.
const MEASURE_INTERVAL_MS: u64 = 10_000;
/// The interval after a request without an answer. It is longer because ZooKeeper never answers,
/// and logs each request.
const RETRY_INTERVAL_MS: u64 = 60_000;
/// A measurement stays valid for this long after the next one is due.
const MEASURE_GRACE_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct ClockLog {
    /// Wall clock minus monotonic clock.
    difference_ms: Option<i64>,
    /// The size of the last jump of the wall clock, and when it was noticed on the monotonic clock.
    jump: Option<(i64, u64)>,
    /// When this server last connected to a leader.
    connected_ms: u64,
    /// How long the synchronisation took. The first transactions after it may be that old.
    sync_ms: u64,
    delays: Delays,
}

/// What is known since the last change of the leader or of this clock.
#[derive(Default)]
struct Delays {
    /// The start of the current period of [`SKEW_PERIOD_MS`].
    period_ms: u64,
    /// The minimum delay in the current period.
    current_ms: Option<i64>,
    /// The minimum delay in the previous period.
    before_ms: Option<i64>,
    last: Option<Sample>,
    /// The smallest delay, allowing for drift.
    baseline: Option<Sample>,
    measurement: Option<Measurement>,
}

#[derive(Clone, Copy)]
struct Sample {
    at_ms: u64,
    delay_ms: i64,
}

#[derive(Clone, Copy)]
struct Measurement {
    /// `None` if the leader did not answer.
    ahead_ms: Option<i64>,
    next_ms: u64,
}

impl ClockLog {
    pub(super) fn record_connection(&mut self, now_ms: u64) {
        self.connected_ms = now_ms;
    }

    pub(super) fn role_changed(&mut self, now_ms: u64) {
        self.sync_ms = now_ms.saturating_sub(self.connected_ms);
        self.delays = Delays::default();
    }

    pub(super) fn record_delay(&mut self, now_ms: u64, delay_ms: i64) {
        let delays = &mut self.delays;
        let elapsed_ms = |sample: Sample| now_ms.saturating_sub(sample.at_ms);
        let growth_ms = |sample: Sample| delay_ms.saturating_sub(sample.delay_ms);

        // Lag cannot grow faster than time passes, so a clock was set.
        if delays.last.is_some_and(|last| growth_ms(last) > elapsed_ms(last) as i64 + MIN_JUMP_MS) {
            *delays = Delays::default();
        }

        delays.rotate_period(now_ms);
        delays.current_ms = Some(delays.current_ms.map_or(delay_ms, |min_ms| min_ms.min(delay_ms)));
        delays.last = Some(Sample { at_ms: now_ms, delay_ms });
        if delays.baseline.is_none_or(|it| growth_ms(it) <= (elapsed_ms(it) / DRIFT_DIVISOR) as i64)
        {
            delays.baseline = delays.last;
        }
    }

    pub(super) fn needs_measurement(&self, now_ms: u64) -> bool {
        let is_suspect = |last: Sample| {
            last.delay_ms > ClockFacts::MAX_DELAY_MS && now_ms < last.at_ms + 2 * SKEW_PERIOD_MS
        };
        self.delays.last.is_some_and(is_suspect)
            && self.delays.measurement.is_none_or(|measurement| now_ms >= measurement.next_ms)
    }

    pub(super) fn record_measurement(&mut self, now_ms: u64, ahead_ms: Option<i64>) {
        let interval_ms = if ahead_ms.is_some() { MEASURE_INTERVAL_MS } else { RETRY_INTERVAL_MS };
        self.delays.measurement = Some(Measurement { ahead_ms, next_ms: now_ms + interval_ms });
    }

    /// Returns how far this clock is ahead; `None` until the leader has been asked.
    fn skew_ms(&self, now_ms: u64) -> Option<i64> {
        let measured =
            self.delays.measurement.filter(|it| now_ms < it.next_ms + MEASURE_GRACE_MS)?;
        let baseline_ms = self.delays.baseline?.delay_ms;
        let may_be_backlog = (0..self.sync_ms as i64 + MIN_JUMP_MS).contains(&baseline_ms);
        Some(measured.ahead_ms.unwrap_or(if may_be_backlog { 0 } else { baseline_ms }))
    }

    pub(super) fn own_lag(&self, now_ms: u64) -> Option<OwnLag> {
        let last = self.delays.last.filter(|last| now_ms < last.at_ms + LAG_RETENTION_MS)?;
        Some(OwnLag {
            delay_ms: last.delay_ms.saturating_sub(self.skew_ms(now_ms)?),
            is_skew_measured: self.delays.measurement?.ahead_ms.is_some(),
        })
    }

    pub(super) fn facts(&mut self, now: Now) -> ClockFacts {
        self.delays.rotate_period(now.mono_ms);
        let difference_ms = now.wall_ms - now.mono_ms as i64;
        let jump_ms = self
            .difference_ms
            .replace(difference_ms)
            .map_or(0, |before_ms| difference_ms - before_ms);
        if jump_ms.abs() >= MIN_JUMP_MS {
            self.jump = Some((jump_ms, now.mono_ms));
            self.delays = Delays::default();
        }

        let ahead_ms = match self.delays.current_ms.into_iter().chain(self.delays.before_ms).min() {
            // A large delay is either skew or lag, so use the measured skew. A slow answer from the
            // leader makes that measurement too low, so a negative value proves nothing and counts
            // as 0.
            Some(min_ms) if min_ms > ClockFacts::MAX_DELAY_MS => {
                self.skew_ms(now.mono_ms).map(|skew_ms| skew_ms.clamp(0, min_ms))
            }
            min_ms => min_ms,
        };
        ClockFacts { jump: self.jump, ahead_ms }
    }
}

impl Delays {
    fn rotate_period(&mut self, now_ms: u64) {
        let age_ms = now_ms.saturating_sub(self.period_ms);
        if age_ms >= SKEW_PERIOD_MS {
            self.before_ms = self.current_ms.take().filter(|_| age_ms < 2 * SKEW_PERIOD_MS);
            self.period_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a transaction every second for five minutes. Returns the skew and the lag. All times
    /// are in seconds.
    fn diagnose(sync: u64, measured: Option<i64>, delay: fn(i64) -> i64) -> (i64, i64) {
        let mut clock = ClockLog::default();
        let mut now_ms = sync * 1000;
        clock.role_changed(now_ms);
        for second in 0..300 {
            now_ms += 1000;
            clock.record_delay(now_ms, delay(second) * 1000);
            if clock.needs_measurement(now_ms) {
                clock.record_measurement(now_ms, measured.map(|ahead| ahead * 1000));
            }
        }
        assert_eq!(clock.own_lag(now_ms + LAG_RETENTION_MS), None);
        let ahead_ms = clock.facts(Now { mono_ms: now_ms, wall_ms: 0 }).ahead_ms;
        (ahead_ms.unwrap() / 1000, clock.own_lag(now_ms).unwrap().delay_ms / 1000)
    }

    #[test]
    fn leader_time_splits_the_delay_into_skew_and_lag() {
        for skew in [0, 20, 50] {
            assert_eq!(diagnose(0, Some(skew), |_| 50), (skew, 50 - skew));
        }
    }

    #[test]
    fn skew_is_estimated_if_the_leader_does_not_answer() {
        assert_eq!(diagnose(0, None, |_| 30), (30, 0), "a constant offset");
        assert_eq!(diagnose(0, None, |second| second.min(30)), (0, 30), "a growing backlog");
        assert_eq!(diagnose(40, None, |_| 30), (0, 30), "a backlog from the synchronisation");
        assert_eq!(diagnose(0, None, |second| second / 200 * 30), (30, 0), "a clock is set");
    }
}
