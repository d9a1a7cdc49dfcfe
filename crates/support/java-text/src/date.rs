//! The Gregorian calendar, and dates as Java prints them.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::tz::Offset;

use crate::zone::Zone;

/// The length of 400 years, after which dates and weekdays repeat.
///
/// `jiff` supports years only up to 9999, but a corrupt log or a foreign server may hold any time,
/// and Java prints them all. Such a time is shifted into the range of `jiff` by a multiple of this
/// cycle, which changes only its year.
pub(crate) const GREGORIAN_CYCLE_SECONDS: i64 = 146_097 * 86_400;

/// Short names of the months, January first.
pub const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// Short names of the days, Sunday first, as in [`CivilDateTime::weekday`].
pub const WEEKDAYS: [&str; 7] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];

/// A date and time without a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CivilDateTime {
    /// Year, negative before year 0.
    pub year: i64,
    /// 1 to 12.
    pub month: u32,
    /// 1 to 31.
    pub day: u32,
    /// 0 to 23.
    pub hour: u32,
    /// 0 to 59.
    pub minute: u32,
    /// 0 to 59.
    pub second: u32,
    /// 0 is Sunday.
    pub weekday: u32,
}

impl CivilDateTime {
    /// Converts from seconds since 1970-01-01 00:00.
    pub fn from_epoch_seconds(seconds: i64) -> Self {
        let cycles = seconds.div_euclid(GREGORIAN_CYCLE_SECONDS);
        let rest = seconds.rem_euclid(GREGORIAN_CYCLE_SECONDS);
        let time = Offset::UTC.to_datetime(Timestamp::from_second(rest).expect("before 2370"));

        Self {
            year: i64::from(time.year()) + 400 * cycles,
            month: time.month() as u32,
            day: time.day() as u32,
            hour: time.hour() as u32,
            minute: time.minute() as u32,
            second: time.second() as u32,
            weekday: time.weekday().to_sunday_zero_offset() as u32,
        }
    }
}

/// Formats a time like `java.util.Date.toString`: `Mon Nov 23 01:40:00 UTC 2026`.
pub struct JavaDate<'a> {
    /// Milliseconds since 1970.
    pub epoch_ms: i64,
    /// Time zone of the text.
    pub zone: &'a Zone,
}

impl fmt::Display for JavaDate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.epoch_ms.div_euclid(1000);
        let (offset_seconds, name) = self.zone.at(seconds);
        let CivilDateTime { year, month, day, hour, minute, second, weekday } =
            CivilDateTime::from_epoch_seconds(seconds + i64::from(offset_seconds));

        let weekday = WEEKDAYS[weekday as usize];
        let month = MONTHS[month as usize - 1];
        write!(f, "{weekday} {month} {day:02} {hour:02}:{minute:02}:{second:02} {name} {year}")
    }
}

/// Formats a time like `DateFormat.getDateTimeInstance()` of Java 9 to 19 in the locale en_US:
/// `Nov 23, 2026, 1:40:00 AM`. Later versions of Java print a narrow space before AM and PM.
pub struct JavaDateTime<'a> {
    /// The time.
    pub at: SystemTime,
    /// Time zone of the text.
    pub zone: &'a Zone,
}

impl fmt::Display for JavaDateTime<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() as i64;
        let local = seconds + i64::from(self.zone.offset_seconds(seconds));
        let CivilDateTime { year, month, day, hour, minute, second, .. } =
            CivilDateTime::from_epoch_seconds(local);

        let month = MONTHS[month as usize - 1];
        let half = if hour < 12 { "AM" } else { "PM" };
        let hour = (hour + 11) % 12 + 1;
        write!(f, "{month} {day}, {year}, {hour}:{minute:02}:{second:02} {half}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_times_print_as_in_java() {
        for (seconds, text) in [
            (0, "Jan 1, 1970, 12:00:00 AM"),
            (1_795_398_000, "Nov 23, 2026, 1:40:00 AM"),
            (1_795_436_045, "Nov 23, 2026, 12:14:05 PM"),
            (1_795_478_399, "Nov 23, 2026, 11:59:59 PM"),
        ] {
            let at = UNIX_EPOCH + std::time::Duration::from_secs(seconds);
            assert_eq!(JavaDateTime { at, zone: &Zone::utc() }.to_string(), text);
        }
    }

    #[test]
    fn dates_print_as_in_java() {
        for (epoch_ms, text) in [
            (1_795_398_000_123, "Mon Nov 23 01:40:00 UTC 2026"),
            (1_782_000_000_000, "Sun Jun 21 00:00:00 UTC 2026"),
            (4_102_444_800_000, "Fri Jan 01 00:00:00 UTC 2100"),
            (0, "Thu Jan 01 00:00:00 UTC 1970"),
            (-1, "Wed Dec 31 23:59:59 UTC 1969"),
            (1_709_164_800_000, "Thu Feb 29 00:00:00 UTC 2024"),
            (i64::MAX, "Sun Aug 17 07:12:55 UTC 292278994"),
        ] {
            assert_eq!(JavaDate { epoch_ms, zone: &Zone::utc() }.to_string(), text);
        }
    }

    #[test]
    fn dates_are_consecutive_over_eight_centuries() {
        let mut before = CivilDateTime::from_epoch_seconds(-86_400 * 200_000);
        for day in -199_999..100_000 {
            let next = CivilDateTime::from_epoch_seconds(day * 86_400);
            assert_eq!(next.weekday, (before.weekday + 1) % 7);
            let same_month =
                (next.year, next.month, next.day) == (before.year, before.month, before.day + 1);
            let new_month = (next.year, next.month, next.day) == (before.year, before.month + 1, 1)
                && before.day >= 28;
            let new_year = (next.year, next.month, next.day) == (before.year + 1, 1, 1)
                && (before.month, before.day) == (12, 31);
            assert!(same_month || new_month || new_year, "{before:?} {next:?}");
            before = next;
        }
    }
}
