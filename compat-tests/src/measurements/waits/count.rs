//! Turns the times of an operation with and without a delay into a number of waits.

use std::fmt;
use std::time::Duration;

use super::rows::Row;
use super::testbed::Testbed;

/// Noise only adds time, so a minimum that a second sample confirms is trusted.
const MIN_SAMPLES: usize = 2;
/// The baseline is cheap, and its first sample also warms up the JVM.
const MIN_BASELINE_SAMPLES: usize = 3;
const MAX_SAMPLES: usize = 9;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    RoundTrips,
    Fsyncs,
}

impl Unit {
    pub const ALL: [Unit; 2] = [Unit::RoundTrips, Unit::Fsyncs];
}

impl fmt::Display for Unit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Unit::RoundTrips => "round trips",
            Unit::Fsyncs => "fsyncs",
        })
    }
}

/// How slow the emulated links and disks are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delays {
    pub(super) round_trip: Duration,
    pub(super) fsync: Duration,
    /// A second length of both, for operations that take much CPU time.
    pub(super) long: Option<Duration>,
    /// An operation that takes longer without a delay hides its waits.
    pub(super) max_baseline: Duration,
}

impl Delays {
    pub(super) fn get(&self, unit: Unit) -> Duration {
        match unit {
            Unit::RoundTrips => self.round_trip,
            Unit::Fsyncs => self.fsync,
        }
    }
}

/// What one operation waits for on one server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Waits {
    pub round_trips: f64,
    pub fsyncs: f64,
}

impl Waits {
    /// Prints the samples to standard error, after `label`. Returns `None` if the machine is too
    /// busy.
    ///
    /// # Panics
    /// If the operation fails.
    pub fn measure(testbed: &mut Testbed, row: &Row, label: &str) -> Option<Waits> {
        let delays = row.setup.delays;
        let mut shortest = |slow: Option<(Unit, Duration)>| {
            testbed.slow = slow;
            let min_samples = if slow.is_some() { MIN_SAMPLES } else { MIN_BASELINE_SAMPLES };
            let delay = slow.map_or(delays.round_trip, |(_, delay)| delay);
            let times = sample(min_samples, delay, || (row.operation.time)(testbed, row.role));
            let slow = slow.map_or("baseline".to_owned(), |(unit, it)| format!("{unit} of {it:?}"));
            let times_ms: Vec<u128> = times.iter().map(Duration::as_millis).collect();
            eprintln!("{label}: {row}: {slow}: {times_ms:?} ms");

            // An inflated count of ZooKeeper would excuse one of ours.
            let confirmed = shortest_confirmed(&times, delay);
            if confirmed.is_none() {
                eprintln!("{label}: {row}: the samples disagree; repeat on a less busy machine");
            }
            confirmed
        };

        let baseline = shortest(None)?;
        if baseline > delays.max_baseline {
            eprintln!("{label}: {row}: the baseline is too long; repeat on a less busy machine");
            return None;
        }

        let [round_trips, fsyncs] = Unit::ALL.map(|unit| {
            count(baseline, delays.get(unit), delays.long, |delay| shortest(Some((unit, delay))))
        });
        testbed.assert_same_leader();
        Some(Waits { round_trips: round_trips?, fsyncs: fsyncs? })
    }

    pub fn get(&self, unit: Unit) -> f64 {
        match unit {
            Unit::RoundTrips => self.round_trips,
            Unit::Fsyncs => self.fsyncs,
        }
    }
}

/// Takes samples until the shortest is confirmed. Returns them in ascending order.
fn sample(
    min_samples: usize,
    delay: Duration,
    mut time: impl FnMut() -> Duration,
) -> Vec<Duration> {
    let mut times = Vec::new();
    while times.len() < MAX_SAMPLES {
        times.push(time());
        times.sort();
        if times.len() >= min_samples && shortest_confirmed(&times, delay) == Some(times[0]) {
            break;
        }
    }
    times
}

/// Returns the first of the sorted times that the next one confirms, within a fifth of the delay or
/// 5 %. A single shorter one is luck, such as a pipeline that for once fits into one fsync.
fn shortest_confirmed(times: &[Duration], delay: Duration) -> Option<Duration> {
    let agree = |pair: &&[Duration]| pair[1] - pair[0] <= (delay / 5).max(pair[0] / 20);
    times.windows(2).find(agree).map(|pair| pair[0])
}

/// Returns how many delays an operation takes. `time` measures it with a given delay.
///
/// The baseline is CPU time and timers. It either adds to the waits or overlaps with them, which
/// gives two bounds. If they are far apart, the growth with a longer delay decides.
fn count(
    baseline: Duration,
    delay: Duration,
    long_delay: Option<Duration>,
    mut time: impl FnMut(Duration) -> Option<Duration>,
) -> Option<f64> {
    let delayed = time(delay)?;
    let min = delayed.saturating_sub(baseline).div_duration_f64(delay);
    let max = delayed.div_duration_f64(delay);

    let is_uncertain = baseline > delay / 5 && baseline > delayed / 20;
    match long_delay {
        Some(long_delay) if is_uncertain => {
            let long = time(long_delay)?;
            let growth = long.saturating_sub(delayed).div_duration_f64(long_delay - delay);

            // Noise may have raised `min`, but no more delays fit into the long time.
            Some(growth.clamp(min, max).min(long.div_duration_f64(long_delay)))
        }
        _ => Some(min),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_millis(200);

    fn sample_ms(min_samples: usize, times_ms: &[u64]) -> Vec<u128> {
        let mut times = times_ms.iter().copied().map(Duration::from_millis);
        let taken = sample(min_samples, DELAY, || times.next().unwrap());
        taken.iter().map(Duration::as_millis).collect()
    }

    #[test]
    fn sampling_stops_when_a_second_sample_confirms_the_minimum() {
        assert_eq!(sample_ms(2, &[440, 400, 1]), [400, 440]);
        assert_eq!(sample_ms(2, &[441, 400, 900, 410, 1]), [400, 410, 441, 900]);
        assert_eq!(sample_ms(2, &[4200, 4000, 1]), [4000, 4200]);
        assert_eq!(sample_ms(3, &[400, 400, 390, 1]), [390, 400, 400]);
    }

    #[test]
    fn sampling_gives_up_after_nine_samples() {
        let mut times = (1..).map(|count| DELAY * count);
        let taken = sample(2, DELAY, || times.next().unwrap());
        assert_eq!(taken.len(), 9);
        assert_eq!(shortest_confirmed(&taken, DELAY), None);
    }

    #[test]
    fn a_single_short_sample_does_not_count() {
        let times = [215, 413, 414].map(Duration::from_millis);
        assert_eq!(shortest_confirmed(&times, DELAY), Some(times[1]));
    }

    /// `times_ms` are for delays of 200 and 500 ms, as far as they may be measured.
    fn count_ms(baseline_ms: u64, times_ms: &[u64]) -> f64 {
        let ms = Duration::from_millis;
        let time = |delay| Some(ms(times_ms[usize::from(delay > DELAY)]));
        count(ms(baseline_ms), DELAY, Some(ms(500)), time).unwrap()
    }

    #[test]
    fn a_short_baseline_is_subtracted() {
        assert_eq!(count_ms(30, &[530]), 2.5);
        assert_eq!(count_ms(3, &[2]), 0.0);
        assert_eq!(count_ms(100, &[4100]), 20.0);
    }

    #[test]
    fn cpu_time_is_not_counted_whether_or_not_it_overlaps_with_the_waits() {
        assert_eq!(count_ms(150, &[550, 1150]), 2.0);
        assert_eq!(count_ms(150, &[400, 1000]), 2.0);
    }

    #[test]
    fn an_outlier_at_the_long_delay_stays_within_the_bounds() {
        assert_eq!(count_ms(100, &[500, 5000]), 2.5);
    }

    #[test]
    fn an_outlier_at_the_short_delay_is_limited_by_the_long_time() {
        assert_eq!(count_ms(200, &[820, 700]), 1.4);
    }
}
