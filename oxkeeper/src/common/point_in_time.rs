//! Parses the zxids, times and durations that users give to any command. Input that could mean two
//! moments is rejected with the reason. [`date`] reads dates and times of day.

mod date;

use crate::common::calendar::LocalZone;
use jiff::{Span, SpanRelativeTo};
use oxkeeper_datadir::txnlog::decode_long;
use oxkeeper_history::Bound;
use oxkeeper_java_text::ZoneSetting;
use oxkeeper_proto::Zxid;
use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};

/// A bare timestamp further in the future than this is a mistyped date, or has another unit.
const MAX_AHEAD_MS: i64 = 86_400_000;

/// Why a text names no single moment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("invalid zxid: use hexadecimal, such as 0x100000005, or decimal")]
    Zxid,
    #[error(
        "invalid time: use a form such as 2026-11-23T03:45:32Z, `2026-11-23 04:45` or `2h ago`"
    )]
    Time,
    #[error("invalid duration: use milliseconds, or a unit as in 5s or 2m")]
    Duration,
    #[error("no such date or time of day")]
    OutOfRange,
    #[error("the day of the week does not match the date")]
    Weekday,
    #[error("ambiguous: no date. Use `2026-11-23 14:30` or `today 14:30`")]
    NoDate,
    #[error("ambiguous: no four-digit year. Use the form 2026-11-23")]
    NoYear,
    #[error("ambiguous order of day and month. Use the form 2026-11-23")]
    DayOrMonth,
    #[error(
        "ambiguous: this local time occurs twice because the clocks were set back. Use {0} or {1}"
    )]
    Repeated(String, String),
    #[error(
        "this local time does not exist because the clocks were set forward. Add a UTC offset, as \
         in 2026-11-23T03:45:32+01:00"
    )]
    Skipped,
    #[error(
        "unknown or ambiguous time zone {0}. Use a UTC offset, as in 2026-11-23T03:45:32+01:00"
    )]
    Zone(String),
    #[error(
        "the local time zone is not found on this machine ({0}). Add a UTC offset, as in \
         2026-11-23T03:45:32+01:00, or install the zone files (tzdata)"
    )]
    UnknownLocalZone(String),
    #[error(
        "ambiguous: Java and `date` read {origin} differently. Use {java} for a time from the \
         server's log, or {posix} for one from `date`"
    )]
    TwoLocalZones { origin: String, java: String, posix: String },
    #[error("ambiguous: could be a Unix timestamp or YYYYMMDDhh. Use @{0}, or a date with hyphens")]
    SecondsOrDate(String),
    #[error(
        "neither a valid date nor a plausible Unix timestamp in seconds or milliseconds. Use the \
         form 2026-11-23T03:45:32Z"
    )]
    Implausible,
    #[error("ambiguous: M may mean minutes or months. Use 1m for minutes, or 30d for days")]
    MinutesOrMonths,
    #[error("ambiguous: could be the time {0} or the zxid {1}. Use one of these forms")]
    TimeOrZxid(String, Zxid),
    #[error(
        "not a time, and as a decimal zxid ({0}) it is outside the history, {1} to {2}. A \
         hexadecimal zxid needs 0x"
    )]
    NotInHistory(Zxid, Zxid, Zxid),
}

/// Returns the present time in milliseconds since 1970.
pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// Parses the value of an option that takes only a zxid, in all forms of Java's `Long.decode`.
pub(crate) fn parse_zxid(input: &str) -> Result<Zxid, Error> {
    decode_long(input.trim()).filter(|zxid| *zxid >= 0).map(Zxid).ok_or(Error::Zxid)
}

/// Parses the value of an option that takes only a time, and returns milliseconds since 1970.
pub(crate) fn parse_time_ms(input: &str, local: &LocalZone, now_ms: i64) -> Result<i64, Error> {
    // Browsers and Java print U+2212 in offsets.
    let text = input.trim().to_ascii_lowercase().replace('\u{2212}', "-");
    if text == "now" {
        return Ok(now_ms);
    }
    if let Some(seconds) = text.strip_prefix('@') {
        return seconds.parse::<u32>().map(|s| i64::from(s) * 1000).map_err(|_| Error::Time);
    }
    if is_number(&text) {
        return time_of_number(&text, local, now_ms).unwrap_or(Err(Error::Time));
    }

    let span = text.strip_suffix("ago").or_else(|| text.strip_prefix('-')).unwrap_or(&text);
    match span_ms(span) {
        Some(_) if may_mean_months(input) => Err(Error::MinutesOrMonths),
        Some(span_ms) => Ok(now_ms - span_ms),
        None => date::parse(&text, local, now_ms),
    }
}

/// Parses the value of an option that takes a zxid or a time. A decimal number may be either, so
/// `history` is asked for its first and last zxid.
pub(crate) fn parse_bound(
    input: &str,
    local: &LocalZone,
    now_ms: i64,
    history: impl FnOnce() -> RangeInclusive<Zxid>,
) -> Result<Bound, Error> {
    let text = input.trim();
    if text.starts_with("0x") || text.starts_with("0X") {
        return parse_zxid(text).map(Bound::Zxid);
    }
    if !is_number(text) {
        return parse_time_ms(text, local, now_ms).map(Bound::Time);
    }

    let zxid = Zxid(text.parse().map_err(|_| Error::Zxid)?);
    let (first, last) = history().into_inner();
    // The number may be a zxid if it is at most one past the last zxid, which a caller that polls
    // for new changes asks for. In epoch 0 it must also be short, unless the history starts in that
    // epoch: an ensemble has no epoch 0, so a long number there is a time, or a hexadecimal zxid
    // without `0x`.
    let may_be_zxid = zxid.0 <= last.0.saturating_add(1)
        && (zxid.epoch() > 0 || first.epoch() == 0 || text.len() < 8);

    // Decide whether the number may also be a time. An implausible timestamp counts only if the
    // number cannot be a zxid. A valid number of milliseconds counts only with 13 digits, the
    // length of present-day timestamps.
    let time = time_of_number(text, local, now_ms).filter(|time| match text.len() {
        _ if *time == Err(Error::Implausible) => !may_be_zxid,
        11 | 12 | 14.. => time.is_err() || date::is_compact(text),
        _ => true,
    });

    match (time, may_be_zxid) {
        (Some(time_ms), true) => Err(Error::TimeOrZxid(local.format_iso(time_ms?), zxid)),
        (Some(time_ms), false) => time_ms.map(Bound::Time),
        (None, true) => Ok(Bound::Zxid(zxid)),
        (None, false) => Err(Error::NotInHistory(zxid, first, last)),
    }
}

/// Returns the line for standard error that names the assumed zone, if `input` is a local time.
/// `time_ms` is the result of parsing it.
pub(crate) fn assumed_zone_note(input: &str, time_ms: i64, local: &LocalZone) -> Option<String> {
    // A time is local if it cannot be parsed without the local zone.
    let unknown = LocalZone::from_setting(ZoneSetting::default());
    parse_time_ms(input, &unknown, now_ms()).err()?;

    let (_, name) = local.zone().at(time_ms.div_euclid(1000));
    let time = local.format_iso(time_ms);
    Some(format!("Assuming time zone {name} ({}): the requested time is {time}", local.origin))
}

/// Parses a positive duration with units, or a number of milliseconds.
pub(crate) fn parse_duration_ms(input: &str) -> Result<u64, Error> {
    if may_mean_months(input) {
        return Err(Error::MinutesOrMonths);
    }
    let ms = input.parse().ok().or_else(|| span_ms(input).map(i64::unsigned_abs));
    ms.filter(|ms| *ms > 0).ok_or(Error::Duration)
}

/// Returns whether the first unit of a span is `M`, which is a month in Grafana and Elasticsearch.
fn may_mean_months(span: &str) -> bool {
    span.split(|c: char| !c.is_ascii_alphabetic()).find(|unit| !unit.is_empty()) == Some("M")
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Reads digits as a compact date, or as seconds or milliseconds since 1970. Returns `None` if they
/// are too few for any of these.
fn time_of_number(digits: &str, local: &LocalZone, now_ms: i64) -> Option<Result<i64, Error>> {
    let number: i64 = digits.parse().ok()?;
    let since_1970 =
        |ms: i64| Some(if ms <= now_ms + MAX_AHEAD_MS { Ok(ms) } else { Err(Error::Implausible) });
    match (digits.len(), date::is_compact(digits)) {
        (10, true) => Some(Err(Error::SecondsOrDate(digits.to_owned()))),
        (_, true) => {
            Some(date::parse(&format!("{} {}", &digits[..8], &digits[8..]), local, now_ms))
        }
        (10, false) if number <= u32::MAX.into() => since_1970(number * 1000),
        // A mistyped YYYYMMDDhhmm, which as milliseconds would be in 1976.
        (12, false) if digits.starts_with("20") => Some(Err(Error::Implausible)),
        (11.., false) => since_1970(number),
        _ => None,
    }
}

/// Parses `2h`, `10 mins` or `1d04h`. A day has 24 hours. Months and years are rejected, since they
/// have no fixed length.
fn span_ms(text: &str) -> Option<i64> {
    let text = text.trim();
    // jiff would take a time of day for a duration.
    let is_span = text.starts_with(|c: char| c.is_ascii_digit()) && !text.contains(':');
    let span: Span = text.parse().ok().filter(|_| is_span)?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    i64::try_from(duration.as_millis()).ok().filter(|ms| *ms >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_datadir::Calendar as _;
    use oxkeeper_java_text::Zone;

    /// Monday, 2026-11-23T03:45:32Z.
    const NOW_MS: i64 = 1_795_405_532_000;
    const SINCE_MIDNIGHT_MS: i64 = (4 * 3600 + 45 * 60 + 32) * 1000;

    fn berlin() -> LocalZone {
        LocalZone::from_zone(Zone::named("CET-1CEST,M3.5.0,M10.5.0/3").expect("rules of POSIX"))
    }

    fn read(text: &str, first: Zxid, last: Zxid) -> Result<Bound, Error> {
        parse_bound(text, &berlin(), NOW_MS, || first..=last)
    }

    fn in_ensemble(text: &str) -> Result<Bound, Error> {
        read(text, Zxid::new(1, 1), Zxid::new(3, 9))
    }

    #[test]
    fn common_time_formats_are_parsed() {
        let same = [
            "now",
            "1795405532000",
            "1795405532",
            "@1795405532",
            "20261123044532",
            "20261123T034532Z",
            "2026-11-23T03:45:32Z",
            "2026-11-23t03:45:32z",
            "2026-11-22T22:15:32-0530",
            "2026-11-23T05:45:32+02",
            " 2026-11-23  04:45:32\r\n",
            "2026-11-23 4:45:32 CET",
            "2026-11-23 5:45:32 EET",
            "2026-11-22 22:45:32 GMT\u{2212}5",
            "2026-11-23 9:15:32 GMT+5:30",
            "2026-11-23 03:45:32 UTC",
            "2026-11-23 05:45:32 +0200 EET",
            "2026/11/23 04:45:32",
            "23.11.2026 04:45:32",
            "11/23/2026 4:45:32am",
            "23-Nov-2026 04:45:32",
            "November 23rd, 2026 at 4:45:32\u{202f}AM",
            "Sun Nov 22 10:45:32 PM EST 2026",
            "Mon, 23 Nov 2026 03:45:32 GMT",
            "today 4:45:32",
            "11/23/26, 3:45:32\u{202f}AM UTC",
            "2026-11-23T17:45:32+14:00",
            "2026-11-22T15:45:32-12:00",
        ];
        let earlier = [
            ("2026-11-23 04:45:31,750", 250),
            ("2026-11-23T03:45:31.5Z", 500),
            ("202611230445", 32_000),
            ("2026-11-23T04", (45 * 60 + 32) * 1000),
            ("2026-11-23", SINCE_MIDNIGHT_MS),
            ("20261123", SINCE_MIDNIGHT_MS),
            ("2026-11-23 12:00 AM", SINCE_MIDNIGHT_MS),
            ("Yesterday", SINCE_MIDNIGHT_MS + 86_400_000),
            ("10m ago", 600_000),
            ("10 mins ago", 600_000),
            ("2h", 7_200_000),
            ("-2h", 7_200_000),
            ("1h30m", 5_400_000),
            ("1H30M", 5_400_000),
            ("2026-11-22T23:59:60Z", SINCE_MIDNIGHT_MS - 3_599_000),
            ("1d04h", 100_800_000),
            ("2 Weeks ago", 14 * 86_400_000),
        ];
        for (text, earlier_ms) in same.map(|text| (text, 0)).into_iter().chain(earlier) {
            assert_eq!(parse_time_ms(text, &berlin(), NOW_MS), Ok(NOW_MS - earlier_ms), "{text}");
            assert_eq!(in_ensemble(text), Ok(Bound::Time(NOW_MS - earlier_ms)), "{text}");
        }
        assert_eq!(in_ensemble("2026-10-25 02:30 CEST"), in_ensemble("2026-10-25T00:30Z"));
    }

    #[test]
    fn printed_times_can_be_parsed_back() {
        for rule in ["UTC0", "CET-1CEST,M3.5.0,M10.5.0/3", "CST6CDT", "<-03>3", "<+0545>-5:45"] {
            let local = LocalZone::from_zone(Zone::named(rule).expect("rules of POSIX"));
            for at_ms in (0..400).map(|day| NOW_MS - day * 83_221_000) {
                for text in
                    [local.format_iso(at_ms), local.date(at_ms), local.short_date_long_time(at_ms)]
                {
                    assert_eq!(parse_time_ms(&text, &local, NOW_MS), Ok(at_ms), "{text}");
                }
                let without_zone = parse_time_ms(&local.medium(at_ms), &local, NOW_MS);
                assert!(
                    without_zone == Ok(at_ms) || matches!(without_zone, Err(Error::Repeated(..)))
                );
            }
        }
    }

    #[test]
    fn utc_and_printed_times_are_read_correctly_in_zones_named_like_utc() {
        for value in ["UTC-8", "UTC+8", "GMT+8", "GMT-13", "gmt-5:30", "<GMT+8>8", "GMT+0"] {
            let local = LocalZone::from_setting(ZoneSetting::from_tz(value));
            for text in [
                "2026-11-23 03:45:32 UTC".to_owned(),
                "Mon Nov 23 03:45:32 GMT 2026".to_owned(),
                local.format_iso(NOW_MS),
                local.date(NOW_MS),
                local.short_date_long_time(NOW_MS),
            ] {
                assert_eq!(parse_time_ms(&text, &local, NOW_MS), Ok(NOW_MS), "{value}: {text}");
            }
        }
    }

    #[test]
    fn local_time_is_refused_if_java_and_date_disagree() {
        let parse = |text, value| {
            parse_time_ms(text, &LocalZone::from_setting(ZoneSetting::from_tz(value)), NOW_MS)
        };
        for text in ["2026-11-23 11:45", "202611231145", "Nov 23, 2026, 11:45:00 AM"] {
            let error = parse(text, "GMT+8").expect_err(text).to_string();
            for reading in ["2026-11-23T11:45:00.000+08:00", "2026-11-23T11:45:00.000-08:00"] {
                assert!(error.contains(reading), "{error}");
            }
        }
        assert_eq!(parse("2h ago", "GMT+8"), Ok(NOW_MS - 7_200_000));
        assert_eq!(parse("2026-11-23 03:45:32", "GMT+0"), Ok(NOW_MS));
        assert_eq!(parse("2026-11-23 11:45:32", "UTC-8"), Ok(NOW_MS));
    }

    #[test]
    fn ambiguous_times_are_rejected() {
        for (text, cause) in [
            ("01/02/2026", "order of day and month"),
            ("1.2.26 14:30", "order of day and month"),
            ("01.12.26 3:00 pm CET", "order of day and month"),
            ("01/12/26 3:00 pm GMT", "order of day and month"),
            ("01/12/26, 3:00:00 PM GMT", "order of day and month"),
            ("1/12/26, 3:00 PM GMT", "order of day and month"),
            ("1.12.26, 3:00:00 PM CET", "order of day and month"),
            ("2026122825", "neither a valid date"),
            ("2026123201", "neither a valid date"),
            ("202612282500", "neither a valid date"),
            ("20261228240000", "neither a valid date"),
            ("20261131120000", "neither a valid date"),
            ("20261228143000000", "neither a valid date"),
            ("1795405532000000", "neither a valid date"),
            ("1795491932001", "neither a valid date"),
            ("2026-12-28 14:30-15:00", "invalid time"),
            ("2026-12-28 14:30+14:01", "invalid time"),
            ("1M", "minutes or months"),
            ("2 M ago", "minutes or months"),
            ("23.11.26", "no four-digit year"),
            ("Nov 23 04:45", "no four-digit year"),
            ("14:30", "ambiguous: no date"),
            ("14:30:00", "ambiguous: no date"),
            ("2026112304", "a Unix timestamp or YYYYMMDDhh"),
            ("2026-10-25 02:30", "02:30:00.000+02:00 or 2026-10-25T02:30:00.000+01:00"),
            ("2026-03-29 02:30", "set forward"),
            ("Mon Nov 23 03:45:32 CST 2026", "ambiguous time zone CST"),
            ("Tue Nov 23 03:45:32 UTC 2026", "day of the week does not match"),
            ("2026-02-30", "no such date"),
            ("2026-11-23T25:00", "no such date"),
            ("2026-11-23 13:00 PM", "no such date"),
            ("2026-11-23 2026-11-24", "invalid time"),
            ("2026-11-23T03:45:32[Europe/Berlin]", "invalid time"),
            ("2026-11-23 -05:00", "invalid time"),
            ("1 month ago", "invalid time"),
            ("+2h", "invalid time"),
            ("soon", "invalid time"),
            ("2026-11-23 4:45ü", "invalid time"),
            ("", "invalid time"),
            ("-1", "invalid time"),
            ("99999999999999999d ago", "invalid time"),
        ] {
            let error = in_ensemble(text).expect_err(text);
            assert!(error.to_string().contains(cause), "{text}: {error}");
            assert_eq!(parse_time_ms(text, &berlin(), NOW_MS), Err(error));
        }
    }

    #[test]
    fn decimal_number_is_a_zxid_only_within_the_history_range() {
        for (text, zxid) in
            [("0x2a", 42), (" 0X2A ", 42), ("42", 42), ("4294967301", (1 << 32) + 5)]
        {
            assert_eq!(in_ensemble(text), Ok(Bound::Zxid(Zxid(zxid))), "{text}");
        }
        for zxid in [202_612_282_500, 20_261_228_240_000] {
            let read = read(&zxid.to_string(), Zxid(1), Zxid::new(5000, 1));
            assert_eq!(read, Ok(Bound::Zxid(Zxid(zxid))));
        }
        assert_eq!(read("10", Zxid(1), Zxid(9)), Ok(Bound::Zxid(Zxid(10))));
        assert_eq!(read("20261123", Zxid(1), Zxid(9)), in_ensemble("2026-11-23"));
        for (text, first, last, cause) in [
            ("2026", Zxid(1), Zxid(9), "outside the history, 0x1 to 0x9"),
            ("20261332", Zxid(1), Zxid(9), "outside the history,"),
            ("100000005", Zxid::new(1, 1), Zxid::new(1, 9), "needs 0x"),
            ("20261123", Zxid(1), Zxid(30_000_000), "00:00:00.000+01:00 or the zxid 0x135"),
            ("1795405532000", Zxid(1), Zxid::new(500, 1), "or the zxid"),
            ("0x-1", Zxid(1), Zxid(9), "invalid zxid"),
        ] {
            let error = read(text, first, last).expect_err(text).to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn zxid_time_and_duration_options_accept_plain_numbers() {
        assert_eq!(
            ["20261123", "#2a", "052"].map(parse_zxid),
            [20_261_123, 42, 42].map(|n| Ok(Zxid(n)))
        );
        assert_eq!(parse_time_ms("99999999999", &berlin(), NOW_MS), Ok(99_999_999_999));
        assert_eq!(["1500", "1.5s", "2m"].map(parse_duration_ms), [1500, 1500, 120_000].map(Ok));
        assert!(
            ["0", "0s", "-1", "2s ago", "x"].iter().all(|text| parse_duration_ms(text).is_err())
        );
    }
}
