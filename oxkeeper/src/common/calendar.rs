//! Formats timestamps in the local time zone, as ISO 8601 or as ZooKeeper's tools do.
//! [`crate::common::point_in_time`] can parse all of these formats.

use oxkeeper_config::args::Request;
use oxkeeper_datadir::Calendar;
use oxkeeper_java_text::date::MONTHS;
use oxkeeper_java_text::{CivilDateTime, JavaDate, Zone, ZoneSetting};

/// Applies `-Duser.timezone` from these JVM flags and from the variables that a server reads.
pub(crate) fn apply_user_timezone(flags: &[String], variable: impl Fn(&str) -> Option<String>) {
    let mut request = Request::from_environment(variable);
    for flag in flags {
        request.add_definition(flag);
    }
    if let Some(name) = request.time_zone() {
        Zone::set_local(name);
    }
}

/// The local time zone of this process.
pub(crate) struct LocalZone {
    zone: Zone,
    /// The setting that selects the zone, such as `TZ=Europe/Berlin`.
    pub origin: String,
    /// Whether this machine knows the zone. If not, times are printed in UTC.
    pub is_known: bool,
    /// The zone of `date`, if that reads `TZ` differently from Java.
    pub posix: Option<Box<LocalZone>>,
}

impl LocalZone {
    pub(crate) fn new() -> Self {
        Self::from_setting(ZoneSetting::local())
    }

    pub(crate) fn from_setting(ZoneSetting { origin, zone, posix_zone }: ZoneSetting) -> Self {
        let posix = posix_zone.map(|zone| Box::new(Self::from_zone(zone)));
        Self { is_known: zone.is_some(), zone: zone.unwrap_or_else(Zone::utc), origin, posix }
    }

    pub(crate) fn from_zone(zone: Zone) -> Self {
        Self { zone, origin: String::new(), is_known: true, posix: None }
    }

    pub(crate) fn zone(&self) -> &Zone {
        &self.zone
    }

    /// Formats a time by ISO 8601 with its offset.
    pub(crate) fn format_iso(&self, epoch_ms: i64) -> String {
        let seconds = epoch_ms.div_euclid(1000);
        let offset_seconds = self.zone.offset_seconds(seconds);
        let CivilDateTime { year, month, day, hour, minute, second, .. } =
            CivilDateTime::from_epoch_seconds(seconds + i64::from(offset_seconds));

        let minutes = offset_seconds.unsigned_abs() / 60;
        let offset = match offset_seconds {
            0 => "Z".to_owned(),
            ..0 => format!("-{:02}:{:02}", minutes / 60, minutes % 60),
            _ => format!("+{:02}:{:02}", minutes / 60, minutes % 60),
        };

        let ms = epoch_ms.rem_euclid(1000);
        format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}{offset}")
    }

    /// Returns the local date and time, and the abbreviation of the time zone at that moment.
    fn civil(&self, epoch_ms: i64) -> (CivilDateTime, String) {
        let seconds = epoch_ms.div_euclid(1000);
        let (offset_seconds, name) = self.zone.at(seconds);
        (CivilDateTime::from_epoch_seconds(seconds + i64::from(offset_seconds)), name)
    }
}

/// Formats the time of day as in `3:45:32 AM`.
fn twelve_hours(civil: &CivilDateTime) -> String {
    let half = if civil.hour < 12 { "AM" } else { "PM" };
    format!("{}:{:02}:{:02} {half}", (civil.hour + 11) % 12 + 1, civil.minute, civil.second)
}

impl Calendar for LocalZone {
    fn date(&self, epoch_ms: i64) -> String {
        JavaDate { epoch_ms, zone: &self.zone }.to_string()
    }

    fn short_date_long_time(&self, epoch_ms: i64) -> String {
        let (civil, zone) = self.civil(epoch_ms);
        format!(
            "{}/{}/{:02}, {} {zone}",
            civil.month,
            civil.day,
            civil.year.rem_euclid(100),
            twelve_hours(&civil)
        )
    }

    fn medium(&self, epoch_ms: i64) -> String {
        let (civil, _) = self.civil(epoch_ms);
        format!(
            "{} {}, {}, {}",
            MONTHS[civil.month as usize - 1],
            civil.day,
            civil.year,
            twelve_hours(&civil)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_printed_as_java_prints_them() {
        let calendar = LocalZone::from_zone(Zone::utc());
        for (epoch_ms, date, short, medium) in [
            (
                0,
                "Thu Jan 01 00:00:00 UTC 1970",
                "1/1/70, 12:00:00 AM UTC",
                "Jan 1, 1970, 12:00:00 AM",
            ),
            (
                1_795_405_532_999,
                "Mon Nov 23 03:45:32 UTC 2026",
                "11/23/26, 3:45:32 AM UTC",
                "Nov 23, 2026, 3:45:32 AM",
            ),
            (
                1_795_437_000_000,
                "Mon Nov 23 12:30:00 UTC 2026",
                "11/23/26, 12:30:00 PM UTC",
                "Nov 23, 2026, 12:30:00 PM",
            ),
        ] {
            assert_eq!(calendar.date(epoch_ms), date);
            assert_eq!(calendar.short_date_long_time(epoch_ms), short);
            assert_eq!(calendar.medium(epoch_ms), medium);
        }
    }
}
