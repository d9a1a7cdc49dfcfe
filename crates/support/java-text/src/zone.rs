//! Time zones from compiled files (TZif, RFC 9636), POSIX rules and Java's `GMT+2`.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

use crate::bounded;
use crate::date::GREGORIAN_CYCLE_SECONDS;

/// The directory of the compiled zones.
const ZONES: &str = "/usr/share/zoneinfo";
/// The compiled zone of the machine.
const MACHINE_ZONE: &str = "/etc/localtime";
/// The names of UTC, which need no file. Each may follow `Etc/`.
const UTC_NAMES: [&str; 6] = ["UTC", "UCT", "GMT", "Greenwich", "Universal", "Zulu"];
/// Java's three-letter ids for which there is no compiled zone, with their regions.
const SHORT_IDS: [(&str, &str); 25] = [
    ("ACT", "Australia/Darwin"),
    ("AET", "Australia/Sydney"),
    ("AGT", "America/Argentina/Buenos_Aires"),
    ("ART", "Africa/Cairo"),
    ("AST", "America/Anchorage"),
    ("BET", "America/Sao_Paulo"),
    ("BST", "Asia/Dhaka"),
    ("CAT", "Africa/Harare"),
    ("CNT", "America/St_Johns"),
    ("CST", "America/Chicago"),
    ("CTT", "Asia/Shanghai"),
    ("EAT", "Africa/Addis_Ababa"),
    ("ECT", "Europe/Paris"),
    ("IET", "America/Indiana/Indianapolis"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("MIT", "Pacific/Apia"),
    ("NET", "Asia/Yerevan"),
    ("NST", "Pacific/Auckland"),
    ("PLT", "Asia/Karachi"),
    ("PNT", "America/Phoenix"),
    ("PRT", "America/Puerto_Rico"),
    ("PST", "America/Los_Angeles"),
    ("SST", "Pacific/Guadalcanal"),
    ("VST", "Asia/Ho_Chi_Minh"),
];

/// A time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    rules: TimeZone,
    /// The name of an offset such as `GMT+2`, which replaces the abbreviation in the rules.
    name: Option<String>,
}

/// The name set by [`Zone::set_local`].
static USER_TIMEZONE: Mutex<String> = Mutex::new(String::new());

/// The setting that selects the local zone of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneSetting {
    /// The setting for messages, such as `TZ=Europe/Berlin`.
    pub origin: String,
    /// `None` if the setting names a zone that this machine does not know.
    pub zone: Option<Zone>,
    /// The zone that `date` and other C programs use, if Java reads `TZ` differently.
    pub posix_zone: Option<Zone>,
}

impl ZoneSetting {
    /// Returns the active setting: that of [`Zone::set_local`], or `TZ`, or `/etc/localtime`.
    pub fn local() -> Self {
        let name = USER_TIMEZONE.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if !name.is_empty() {
            let zone = Zone::from_java_name(&name);
            return Self { origin: format!("user.timezone={name}"), zone, posix_zone: None };
        }

        match std::env::var_os("TZ") {
            Some(value) => Self::from_tz(&value.to_string_lossy()),
            None => Self {
                origin: "the machine's".to_owned(),
                zone: Zone::named(MACHINE_ZONE),
                posix_zone: None,
            },
        }
    }

    /// Returns the setting for a value of `TZ`. Java tries its own names before POSIX rules, so its
    /// `GMT+8` is east of Greenwich, and it knows `PST`, which the C library takes for UTC.
    pub fn from_tz(value: &str) -> Self {
        let origin = format!("TZ={value}");
        let name = value.strip_prefix(':').unwrap_or(value);
        let posix = Zone::named(name);
        match Zone::from_java_name(name).filter(|java| Some(java) != posix.as_ref()) {
            Some(java) => {
                Self { origin, zone: Some(java), posix_zone: Some(posix.unwrap_or_else(Zone::utc)) }
            }
            None => Self { origin, zone: posix, posix_zone: None },
        }
    }
}

impl Zone {
    /// Sets the local zone of the process by its Java name (`user.timezone`), or unsets it if the
    /// name is empty. Returns false for an unknown name, which sets UTC, as in Java.
    pub fn set_local(name: &str) -> bool {
        name.clone_into(&mut USER_TIMEZONE.lock().unwrap_or_else(PoisonError::into_inner));
        Self::from_java_name(name).is_some()
    }

    /// Returns the zone of a region, or of an offset such as `GMT+2` or `GMT-03:30`. Positive
    /// offsets are east of Greenwich, unlike in a POSIX rule.
    fn from_java_name(name: &str) -> Option<Self> {
        let Some(offset) = name.strip_prefix("GMT").filter(|offset| !offset.is_empty()) else {
            // Java knows no POSIX rules. In one, `UTC+8` would be west of Greenwich.
            let short_id = SHORT_IDS.iter().find(|(id, _)| *id == name);
            return Self::without_rule(short_id.map_or(name, |(_, region)| region));
        };
        let (sign, digits) = match offset.split_at_checked(1)? {
            ("+", digits) => (1, digits),
            ("-", digits) => (-1, digits),
            _ => return None,
        };

        let (hours, minutes) = match digits.split_once(':') {
            Some(parts) => parts,
            None if digits.len() > 2 => digits.split_at_checked(digits.len() - 2)?,
            None => (digits, "00"),
        };

        if minutes.len() != 2 || digits.contains(['+', '-']) {
            return None;
        }
        let number = |text: &str, max: i32| {
            text.parse::<i32>().ok().filter(|number| (0..=max).contains(number))
        };
        let offset_seconds = sign * (number(hours, 23)? * 3600 + number(minutes, 59)? * 60);
        let rules = TimeZone::fixed(Offset::from_seconds(offset_seconds).ok()?);
        Some(Self { rules, name: Some(name.to_owned()) })
    }

    /// Returns Coordinated Universal Time.
    pub fn utc() -> Self {
        Self { rules: TimeZone::UTC, name: None }
    }

    /// Returns the zone of [`ZoneSetting::local`], or UTC if that is unknown.
    pub fn local() -> Self {
        ZoneSetting::local().zone.unwrap_or_else(Self::utc)
    }

    /// Returns the zone that a value of `TZ` stands for: a name, an absolute path or a POSIX rule.
    pub fn named(name: &str) -> Option<Self> {
        Self::without_rule(name).or_else(|| Self::from_rule(name))
    }

    /// Returns the zone of a name or an absolute path.
    fn without_rule(name: &str) -> Option<Self> {
        // `join` replaces the directory if `name` is an absolute path.
        let file = bounded::read(Path::new(ZONES).join(name)).ok();
        file.and_then(|file| Self::from_file(&file)).or_else(|| Self::without_file(name))
    }

    /// Returns the zone of a name for which there is no compiled zone.
    fn without_file(name: &str) -> Option<Self> {
        // A machine without a zone uses UTC.
        let is_unset = name.is_empty() || name == MACHINE_ZONE;
        let is_utc = UTC_NAMES.contains(&name.strip_prefix("Etc/").unwrap_or(name));
        (is_unset || is_utc).then(Self::utc)
    }

    /// Parses a POSIX rule such as `CET-1CEST,M3.5.0,M10.5.0/3`. If the rule has daylight saving
    /// time but no dates for it, the dates of the United States apply, as in the C library.
    fn from_rule(rule: &str) -> Option<Self> {
        let rules =
            TimeZone::posix(rule).or_else(|_| TimeZone::posix(&format!("{rule},M3.2.0,M11.1.0")));
        Some(Self { rules: rules.ok()?, name: None })
    }

    /// Parses a compiled zone.
    fn from_file(file: &[u8]) -> Option<Self> {
        Some(Self { rules: TimeZone::tzif("Local", file).ok()?, name: None })
    }

    /// Returns the offset from UTC in seconds and the short name at a time in seconds since 1970.
    /// Zones without a name in the data are called `GMT-03:00`, where Java has names for some. So
    /// is a zone that calls itself UTC or GMT without being that, as the rule `UTC-8` does.
    pub fn at(&self, epoch_seconds: i64) -> (i32, String) {
        let info = self.rules.to_offset_info(timestamp(epoch_seconds));
        let offset_seconds = info.offset().seconds();
        let name = self.name.as_deref().unwrap_or(info.abbreviation());
        let is_misleading = name.split_at_checked(3).is_some_and(|(start, rest)| {
            let is_universal = ["UTC", "GMT"].iter().any(|it| it.eq_ignore_ascii_case(start));
            is_universal && (offset_seconds != 0 || !rest.is_empty())
        });
        if is_misleading || name.starts_with(['+', '-']) {
            let sign = if offset_seconds < 0 { '-' } else { '+' };
            let minutes = offset_seconds.unsigned_abs() / 60;
            return (offset_seconds, format!("GMT{sign}{:02}:{:02}", minutes / 60, minutes % 60));
        }
        (offset_seconds, name.to_owned())
    }

    /// Returns the offset from UTC in seconds at a time in seconds since 1970.
    pub fn offset_seconds(&self, epoch_seconds: i64) -> i32 {
        self.rules.to_offset(timestamp(epoch_seconds)).seconds()
    }
}

/// Converts to a `Timestamp`, whose range is limited. A time beyond the years -2030 and 5970 is
/// shifted towards them by whole 400-year cycles. That preserves its offset in every zone, because
/// only yearly rules apply so far out, and the calendar repeats with each cycle.
fn timestamp(epoch_seconds: i64) -> Timestamp {
    const MAX_SECONDS: i64 = 10 * GREGORIAN_CYCLE_SECONDS;
    let seconds = if (-MAX_SECONDS..=MAX_SECONDS).contains(&epoch_seconds) {
        epoch_seconds
    } else {
        epoch_seconds.signum() * MAX_SECONDS + epoch_seconds % GREGORIAN_CYCLE_SECONDS
    };
    Timestamp::from_second(seconds).expect("between the years -2430 and 6370")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::date::JavaDate;

    /// The times of the expected texts, which Java 17 printed.
    const TIMES_MS: [i64; 3] = [1_795_398_000_123, 1_782_000_000_000, 4_102_444_800_000];

    fn texts(zone: &Zone) -> [String; 3] {
        TIMES_MS.map(|epoch_ms| JavaDate { epoch_ms, zone }.to_string())
    }

    #[test]
    fn posix_tz_rules_format_dates_as_in_java() {
        for (rule, expected) in [
            (
                "UTC0",
                [
                    "Mon Nov 23 01:40:00 UTC 2026",
                    "Sun Jun 21 00:00:00 UTC 2026",
                    "Fri Jan 01 00:00:00 UTC 2100",
                ],
            ),
            (
                "CET-1CEST,M3.5.0,M10.5.0/3",
                [
                    "Mon Nov 23 02:40:00 CET 2026",
                    "Sun Jun 21 02:00:00 CEST 2026",
                    "Fri Jan 01 01:00:00 CET 2100",
                ],
            ),
            (
                "EST5EDT,M3.2.0,M11.1.0",
                [
                    "Sun Nov 22 20:40:00 EST 2026",
                    "Sat Jun 20 20:00:00 EDT 2026",
                    "Thu Dec 31 19:00:00 EST 2099",
                ],
            ),
            (
                "EST5EDT",
                [
                    "Sun Nov 22 20:40:00 EST 2026",
                    "Sat Jun 20 20:00:00 EDT 2026",
                    "Thu Dec 31 19:00:00 EST 2099",
                ],
            ),
            (
                "IST-5:30",
                [
                    "Mon Nov 23 07:10:00 IST 2026",
                    "Sun Jun 21 05:30:00 IST 2026",
                    "Fri Jan 01 05:30:00 IST 2100",
                ],
            ),
            (
                "AEST-10AEDT,M10.1.0,M4.1.0/3",
                [
                    "Mon Nov 23 12:40:00 AEDT 2026",
                    "Sun Jun 21 10:00:00 AEST 2026",
                    "Fri Jan 01 11:00:00 AEDT 2100",
                ],
            ),
            (
                "<-03>3",
                [
                    "Sun Nov 22 22:40:00 GMT-03:00 2026",
                    "Sat Jun 20 21:00:00 GMT-03:00 2026",
                    "Thu Dec 31 21:00:00 GMT-03:00 2099",
                ],
            ),
        ] {
            assert_eq!(texts(&Zone::from_rule(rule).expect(rule)), expected, "{rule}");
        }
        for wrong in [
            "",
            "X",
            "CET",
            "CET-1CEST,M13.1.0,M10.5.0",
            "CET-1CEST,M3.5.0",
            "CET-1CEST,M3.5.0,M10.5.0,J1",
            "C1T0",
        ] {
            assert_eq!(Zone::from_rule(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn utc_is_known_without_zone_files() {
        for name in ["", "UTC", "Etc/UTC", "GMT", MACHINE_ZONE] {
            assert_eq!(Zone::without_file(name), Some(Zone::utc()), "{name}");
        }
        for name in ["Asia/Shanghai", "CET", "Etc/GMT-8"] {
            assert_eq!(Zone::without_file(name), None, "{name}");
        }
    }

    #[test]
    fn daylight_saving_time_changes_at_the_exact_second() {
        let berlin = Zone::from_rule("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        // 2026-03-29 01:00 UTC and 2026-10-25 01:00 UTC.
        for (change, before, after) in [(1_774_746_000, 3600, 7200), (1_792_890_000, 7200, 3600)] {
            assert_eq!(berlin.at(change - 1).0, before);
            assert_eq!(berlin.at(change).0, after);
        }
    }

    #[test]
    fn posix_tz_rules_apply_to_extreme_timestamps() {
        let berlin = Zone::from_rule("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for cycles in [-1_000_000, -11, 11, 1_000_000] {
            let change = 1_774_746_000 + cycles * GREGORIAN_CYCLE_SECONDS;
            assert_eq!([change - 1, change].map(|at| berlin.offset_seconds(at)), [3600, 7200]);
        }
        for extreme in [i64::MIN, i64::MAX] {
            assert_eq!(Zone::utc().at(extreme), (0, "UTC".to_owned()));
        }
    }

    #[test]
    fn positive_java_offsets_are_east_of_greenwich() {
        for (name, offset_seconds, label) in [
            ("GMT+5", 18_000, "GMT+05:00"),
            ("GMT-03:30", -12_600, "GMT-03:30"),
            ("GMT+0530", 19_800, "GMT+05:30"),
            ("GMT+0", 0, "GMT+00:00"),
        ] {
            assert_eq!(
                Zone::from_java_name(name).expect(name).at(0),
                (offset_seconds, label.to_owned())
            );
        }
        for wrong in ["GMT+24", "GMT+1:60", "GMT5", "No/Where", "UTC+8"] {
            assert_eq!(Zone::from_java_name(wrong), None, "{wrong}");
        }
        assert_eq!(Zone::from_java_name("CTT"), Zone::named("Asia/Shanghai"));
    }

    /// The labels are those of Java 17's `new Date()`, and the last offsets those of GNU `date`.
    #[test]
    fn tz_is_read_as_java_reads_it() {
        for (value, label, posix_hours) in [
            ("GMT+8", "GMT+08:00", Some(-8)),
            (":GMT-8", "GMT-08:00", Some(8)),
            ("GMT8", "GMT-08:00", None),
            ("gmt+8", "GMT-08:00", None),
            ("UTC+8", "GMT-08:00", None),
            ("UTC-8", "GMT+08:00", None),
            ("UTC", "UTC", None),
        ] {
            let ZoneSetting { zone, posix_zone, .. } = ZoneSetting::from_tz(value);
            assert_eq!(zone.expect(value).at(0).1, label, "{value}");
            assert_eq!(posix_zone.map(|it| it.offset_seconds(0) / 3600), posix_hours, "{value}");
        }
    }

    /// Builds a compiled zone of version 2 with two kinds and one change.
    fn compiled(rule: &str) -> Vec<u8> {
        let block = |times: &[i64], kinds: &[(i32, u8)], names: &[u8], time_size: usize| {
            let mut bytes = b"TZif2".to_vec();
            bytes.resize(20, 0);
            for count in [0, 0, 0, times.len(), kinds.len(), names.len()] {
                bytes.extend((count as u32).to_be_bytes());
            }
            for time in times {
                bytes.extend(&time.to_be_bytes()[8 - time_size..]);
            }
            bytes.extend(std::iter::repeat_n(1, times.len()));
            for (offset, name) in kinds {
                bytes.extend(offset.to_be_bytes());
                bytes.extend([0, *name]);
            }
            bytes.extend(names);
            bytes
        };
        let mut file = block(&[], &[(0, 0)], b"UTC\0", 4);
        file.extend(block(&[1_000_000], &[(1172, 0), (3600, 4)], b"LMT\0CET\0", 8));
        file.extend(format!("\n{rule}\n").bytes());
        file
    }

    #[test]
    fn tzif_files_are_parsed() {
        let zone = Zone::from_file(&compiled("CET-1CEST,M3.5.0,M10.5.0/3")).expect("a zone");
        assert_eq!(zone.at(999_999), (1172, "LMT".to_owned()));
        assert_eq!(zone.at(1_000_000), (3600, "CET".to_owned()));
        assert_eq!(zone.at(1_782_000_000), (7200, "CEST".to_owned()));
        let fixed = Zone::from_file(&compiled("")).expect("a zone");
        assert_eq!(fixed.at(1_782_000_000), (3600, "CET".to_owned()));
    }

    #[test]
    fn corrupt_tzif_files_do_not_panic() {
        let file = compiled("CET-1CEST,M3.5.0,M10.5.0/3");
        for length in 0..file.len() {
            let _ = Zone::from_file(&file[..length]).map(|zone| zone.at(0));
        }
        for place in 0..file.len() {
            for value in [0, 1, 0x7f, 0xff] {
                let mut corrupt = file.clone();
                corrupt[place] = value;
                let _ = Zone::from_file(&corrupt).map(|zone| zone.at(2_000_000));
            }
        }
        assert_eq!(Zone::from_file(b"TZif"), None);
        assert_eq!(Zone::from_file(b""), None);
    }
}
