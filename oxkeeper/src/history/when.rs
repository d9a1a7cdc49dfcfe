//! Reads a zxid or a time. Whatever could mean two moments is refused.

use crate::calendar::{Local, parse_time_ms};
use jiff::fmt::temporal::Pieces;
use oxkeeper_history::Bound;
use oxkeeper_java_text::date::MONTHS;
use oxkeeper_proto::Zxid;

const FORMS: &str = "Give a zxid as 0x100000005, or a time as 2026-11-23T03:45:32Z or `10m ago`";
const DAY_SECONDS: i64 = 86_400;

/// Returns the moment that a user means, or why there is none. `newest` is a recent zxid.
pub fn parse(given: &str, local: &Local, now_ms: i64, newest: Zxid) -> Result<Bound, String> {
    let text = given.trim();
    if let Some(digits) = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        let zxid = i64::from_str_radix(digits, 16).ok().filter(|zxid| *zxid >= 0);
        return zxid.map(|zxid| Bound::Zxid(Zxid(zxid))).ok_or(format!("no zxid. {FORMS}"));
    }
    if let (Ok(number), false) = (text.parse::<i64>(), text.starts_with(['-', '+'])) {
        return of_number(number, text.len(), newest);
    }
    if text == "now" {
        return Ok(Bound::Time(now_ms));
    }
    if let Some(span) = text.strip_suffix("ago") {
        let time_ms = span_ms(span.trim()).and_then(|span_ms| now_ms.checked_sub(span_ms));
        return time_ms.map(Bound::Time).ok_or(format!("no length of time. {FORMS}"));
    }
    let (text, zone) = split_zone(text);
    let time_ms = parse_time_ms(&text, local).ok_or_else(|| why_no_time(&text))?;
    let has_offset = Pieces::parse(&text).is_ok_and(|pieces| pieces.offset().is_some());
    if has_offset && zone.is_none() {
        return Ok(Bound::Time(time_ms));
    }
    // The time as if it were UTC. A date alone is its midnight.
    let in_utc = |suffix| parse_time_ms(&format!("{text}{suffix}"), local);
    let shown_ms = in_utc("Z").or_else(|| in_utc("T00:00Z")).ok_or_else(|| why_no_time(&text))?;
    of_local_time(shown_ms, zone, local).map(Bound::Time)
}

/// Tells a zxid in decimal from milliseconds since 1970, which have 13 digits in this century.
fn of_number(number: i64, digits: usize, newest: Zxid) -> Result<Bound, String> {
    let zxid = Zxid(number);
    match digits {
        13 if zxid.epoch() > newest.epoch() => Ok(Bound::Time(number)),
        13 => Err(format!("ambiguous: milliseconds since 1970, or the zxid {zxid}? {FORMS}")),
        10 if zxid.epoch() == 0 => {
            Err(format!("ambiguous: seconds since 1970, or the zxid {zxid}? {FORMS}"))
        }
        _ => Ok(Bound::Zxid(zxid)),
    }
}

fn span_ms(span: &str) -> Option<i64> {
    let (count, unit) = span.split_at(span.find(|c: char| !c.is_ascii_digit())?);
    let seconds = match unit.trim() {
        "s" | "sec" | "second" | "seconds" => 1,
        "m" | "min" | "minute" | "minutes" => 60,
        "h" | "hour" | "hours" => 3600,
        "d" | "day" | "days" => DAY_SECONDS,
        _ => return None,
    };
    count.parse::<i64>().ok()?.checked_mul(seconds * 1000)
}

/// Takes the name of a zone from a time. Also turns what zkCli's `stat` prints, `Mon Nov 23
/// 03:45:32 UTC 2026`, into ISO 8601.
fn split_zone(text: &str) -> (String, Option<&str>) {
    let words: Vec<&str> = text.split_whitespace().collect();
    if let [_, month, day, time, zone, year] = words[..]
        && let Some(month) = MONTHS.iter().position(|name| *name == month)
    {
        return (format!("{year}-{:02}-{day:0>2}T{time}", month + 1), Some(zone));
    }
    match &words[..] {
        [time @ .., zone] if !time.is_empty() && zone.bytes().all(|b| b.is_ascii_alphabetic()) => {
            (time.join(" "), Some(zone))
        }
        // As `date` and Go print it.
        [date, time, offset] => (format!("{date} {time}{offset}"), None),
        _ => (words.join(" "), None),
    }
}

/// Returns the one moment at which clocks show a time, in UTC or in the zone of the user.
fn of_local_time(shown_ms: i64, zone: Option<&str>, local: &Local) -> Result<i64, String> {
    if zone.is_some_and(|zone| ["UTC", "GMT", "Z"].contains(&&*zone.to_ascii_uppercase())) {
        return Ok(shown_ms);
    }
    let mut moments = Vec::new();
    for near in [-DAY_SECONDS, DAY_SECONDS] {
        let offset = local.zone().offset_seconds(shown_ms.div_euclid(1000) + near);
        let time_ms = shown_ms - i64::from(offset) * 1000;
        let (actual, name) = local.zone().at(time_ms.div_euclid(1000));
        if actual == offset && zone.is_none_or(|zone| zone == name) && !moments.contains(&time_ms) {
            moments.push(time_ms);
        }
    }
    match (&moments[..], zone) {
        ([time_ms], _) => Ok(*time_ms),
        ([first, second], _) => Err(format!(
            "ambiguous: the clocks were set back then. Give it as {} or {}",
            local.iso(*first),
            local.iso(*second)
        )),
        (_, Some(zone)) => Err(format!(
            "{zone} is not the time zone of this machine then, and such names are ambiguous. Give \
             the offset, as in 2026-11-23T03:45:32+01:00"
        )),
        (_, None) => Err("there was no such time: the clocks were set forward. Give it with its \
                          offset, as in 2026-11-23T03:45:32+01:00"
            .to_owned()),
    }
}

fn why_no_time(text: &str) -> String {
    let first = text.split([' ', 'T', ',']).next().unwrap_or_default();
    let parts: Vec<&str> = first.split(['/', '.', '-']).collect();
    let is_short = |part: &str| part.len() <= 2 && part.parse::<u8>().is_ok();
    match parts[..] {
        [one, other, ..] if is_short(one) && is_short(other) => {
            format!("ambiguous: countries differ in the order of day and month. {FORMS}")
        }
        _ if first.split_once(':').is_some_and(|(hour, _)| is_short(hour)) => {
            format!("ambiguous: it has no date. {FORMS}")
        }
        _ => format!("neither a zxid nor a time. {FORMS}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_java_text::Zone;

    const NOW_MS: i64 = 1_795_405_532_000;

    fn berlin() -> Local {
        Local::of(Zone::named("CET-1CEST,M3.5.0,M10.5.0/3").expect("rules of POSIX"))
    }

    #[test]
    fn moments_are_read_as_users_and_tools_write_them() {
        let local = berlin();
        let read = |text: &str| parse(text, &local, NOW_MS, Zxid::new(3, 9));
        for (text, zxid) in
            [("0x2a", 42), (" 0X2A ", 42), ("42", 42), ("4294967301", (1 << 32) + 5)]
        {
            assert_eq!(read(text), Ok(Bound::Zxid(Zxid(zxid))), "{text}");
        }
        for (text, earlier_ms) in [
            ("now", 0),
            ("1795405532000", 0),
            ("2026-11-23T03:45:32Z", 0),
            ("2026-11-23 04:45:32", 0),
            ("2026-11-23 04:45:31,750", 250),
            ("2026-11-23 03:45:32 UTC", 0),
            ("2026-11-23 05:45:32 +0200", 0),
            ("Mon Nov 23 03:45:32 UTC 2026", 0),
            ("Mon Nov 23 04:45:32 CET 2026", 0),
            ("2026-11-23", (4 * 3600 + 45 * 60 + 32) * 1000),
            ("10m ago", 600_000),
            ("2 hours ago", 7_200_000),
            (&local.iso(NOW_MS - 7), 7),
        ] {
            assert_eq!(read(text), Ok(Bound::Time(NOW_MS - earlier_ms)), "{text}");
        }
        assert_eq!(read("2026-10-25 02:30 CEST"), read("2026-10-25T00:30Z"));
    }

    #[test]
    fn what_may_mean_two_moments_is_refused() {
        let local = berlin();
        for (text, cause) in [
            ("01/02/2026", "order of day and month"),
            ("1.2.26 14:30", "order of day and month"),
            ("11/23/26, 3:45:32 AM UTC", "order of day and month"),
            ("14:30", "it has no date"),
            ("1795405532", "seconds since 1970, or the zxid 0x6b03"),
            ("1795405532000", "milliseconds since 1970, or the zxid"),
            ("2026-10-25 02:30", "02:30:00.000+02:00 or 2026-10-25T02:30:00.000+01:00"),
            ("2026-03-29 02:30", "set forward"),
            ("Mon Nov 23 03:45:32 CST 2026", "CST is not the time zone"),
            ("2026-02-30", "neither"),
            ("yesterday", "neither"),
            ("", "neither"),
            ("-1", "neither"),
            ("0x-1", "no zxid"),
            ("99999999999999999d ago", "no length of time"),
        ] {
            let refusal = parse(text, &local, NOW_MS, Zxid::new(500, 1)).expect_err(text);
            assert!(refusal.contains(cause), "{text}: {refusal}");
        }
    }
}
