//! Detects wall clock jumps, and tells clock skew from replication lag.
//!
//! A transaction's delay, this server's time minus the leader's timestamp, is the sum of both. When
//! it is large, the server asks the leader for its time. ZooKeeper does not answer; the skew is
//! then estimated as the smallest delay under this leader.

use oxkeeper_monitor::health::{ClockFacts, OwnLag};
use oxkeeper_replica::wire::request::Now;

/// Smallest wall clock jump to report. NTP adjustments are smaller.
const MIN_JUMP_MS: i64 = 5_000;
/// The length of the periods for which the minimum delay is kept. Lag only adds to a delay, so the
/// minimum over the current and the previous period is an upper bound on the skew.
const SKEW_PERIOD_MS: u64 = 60_000;
/// Two clocks are assumed to drift apart by at most 1 ms in every `DRIFT_DIVISOR` ms.
const DRIFT_DIVISOR: u64 = 2_000;
/// How long the delay of the last transaction is reported as this server's lag. A server that has
/// applied nothing for this long has no transactions waiting.
const LAG_RETENTION_MS: u64 = 5_000;
/// Interval between requests for the leader's time.
const MEASURE_INTERVAL_MS: u64 = 10_000;
/// The interval after a request without an answer. It is longer because ZooKeeper never answers,
/// and logs each request.
const RETRY_INTERVAL_MS: u64 = 60_000;
/// A measurement stays valid for this long after the next one is due.
const MEASURE_GRACE_MS: u64 = 10_000;

/// The evidence about this server's wall clock, and about its offset from the leader's.
#[derive(Default)]
pub(super) struct ClockLog {
    /// The wall clock minus the monotonic clock at the last check. It changes when the wall clock
    /// is set.
    difference_ms: Option<i64>,
    /// The size of the last jump of the wall clock, and when it was noticed on the monotonic clock.
    jump: Option<(i64, u64)>,
    /// When this server last connected to a leader.
    connected_ms: u64,
    /// The duration of the last synchronisation with the leader. The first transactions after it
    /// have waited for it, so their delay may be that long without any skew.
    sync_ms: u64,
    delays: Delays,
}

/// The delay samples since the leader last changed or a wall clock last jumped.
#[derive(Default)]
struct Delays {
    /// The start of the current period of [`SKEW_PERIOD_MS`].
    period_ms: u64,
    /// The minimum delay in the current period.
    current_ms: Option<i64>,
    /// The minimum delay in the previous period.
    before_ms: Option<i64>,
    last: Option<Sample>,
    /// The sample with the smallest delay, which estimates the skew. A newer sample also replaces
    /// it if its delay is larger by no more than clock drift explains.
    baseline: Option<Sample>,
    measurement: Option<Measurement>,
}

/// The delay of a transaction, and the monotonic instant at which it was observed.
#[derive(Clone, Copy)]
struct Sample {
    at_ms: u64,
    delay_ms: i64,
}

/// The result of asking the leader for its time.
#[derive(Clone, Copy)]
struct Measurement {
    /// By how much our wall clock is ahead of the leader's; `None` if the leader did not answer.
    ahead_ms: Option<i64>,
    /// The instant from which the leader may be asked again.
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

        // Lag cannot grow faster than time passes. If the delay has grown faster, one of the two
        // wall clocks has jumped, and the earlier samples are invalid.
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

    /// Returns whether to ask the leader for its time: a recent transaction had a large delay, and
    /// no earlier request is still within its interval.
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
        // Without an answer from the leader, the smallest delay serves as the skew. But if waiting
        // for the synchronisation can explain that delay, no skew is assumed.
        let may_be_backlog = (0..self.sync_ms as i64 + MIN_JUMP_MS).contains(&baseline_ms);
        Some(measured.ahead_ms.unwrap_or(if may_be_backlog { 0 } else { baseline_ms }))
    }

    /// Returns this server's replication lag: the delay of the last transaction minus the skew.
    /// Returns `None` if there is no recent transaction, or the skew is unknown.
    pub(super) fn own_lag(&self, now_ms: u64) -> Option<OwnLag> {
        let last = self.delays.last.filter(|last| now_ms < last.at_ms + LAG_RETENTION_MS)?;
        Some(OwnLag {
            delay_ms: last.delay_ms.saturating_sub(self.skew_ms(now_ms)?),
            is_skew_measured: self.delays.measurement?.ahead_ms.is_some(),
        })
    }

    /// Checks for a jump of the wall clock since the last call, and returns the facts for the
    /// health checks.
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
    /// Begins a new period if the current one is over. Its minimum is kept as the previous
    /// period's, unless it began two or more periods ago.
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
