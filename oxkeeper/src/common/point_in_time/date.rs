//! Reads a date with an optional time of day and zone. Each word is recognised by its form, so one
//! parser covers ISO 8601, Java's formats, `date`, HTTP and the console.

use super::{Error, is_number};
use crate::common::calendar::LocalZone;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, date};

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const DAY_SECONDS: i64 = 86_400;
const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";
/// Abbreviations with one meaning, by their offsets in hours. Others, such as CST and IST, are
/// accepted only as the name of the local zone.
const ZONES: [(i32, &str); 14] = [
    (-7, "mst pdt"),
    (-6, "mdt"),
    (-5, "est"),
    (-4, "edt"),
    (0, "z utc gmt wet"),
    (1, "cet west"),
    (2, "cest eet sast"),
    (3, "eest msk"),
    (8, "awst hkt sgt"),
    (9, "jst kst"),
    (10, "aest"),
    (11, "aedt"),
    (12, "nzst"),
    (13, "nzdt"),
];

/// The components of a date and time that have been found so far. None may occur twice.
#[derive(Default)]
struct Parts<'a> {
    /// `today` or `yesterday`.
    days_ago: Option<i64>,
    /// From 1 for Monday to 7 for Sunday.
    weekday: Option<i8>,
    /// A month that is given by its name.
    month: Option<i8>,
    /// The numbers of the date, in their order.
    numbers: Vec<&'a str>,
    /// The time of day, not parsed yet.
    clock: Option<&'a str>,
    is_pm: Option<bool>,
    offset_seconds: Option<i32>,
    zone: Option<&'a str>,
    /// Whether the text has the format of `oxkeeper txnlog`, in which the month comes first.
    has_txnlog_form: bool,
}

/// Returns whether digits are `YYYYMMDD`, optionally followed by hours, minutes and seconds.
pub(super) fn is_compact(digits: &str) -> bool {
    matches!(digits.len(), 8 | 10 | 12 | 14)
        && ("1970".."2100").contains(&&digits[..4])
        && digits[..8].parse::<Date>().is_ok()
        && (digits.len() == 8 || time_of_day(&digits[8..], None).is_ok())
}

/// Returns the milliseconds since 1970 of a text in lower case.
pub(super) fn parse(text: &str, local: &LocalZone, now_ms: i64) -> Result<i64, Error> {
    let time_ms = parse_in(text, local, now_ms)?;
    if let Some(posix) = &local.posix
        && let Ok(posix_ms) = parse_in(text, posix, now_ms)
        && posix_ms != time_ms
    {
        return Err(Error::TwoLocalZones {
            origin: local.origin.clone(),
            java: local.format_iso(time_ms),
            posix: posix.format_iso(posix_ms),
        });
    }
    Ok(time_ms)
}

fn parse_in(text: &str, local: &LocalZone, now_ms: i64) -> Result<i64, Error> {
    let mut parts = Parts { has_txnlog_form: has_txnlog_form(text), ..Parts::default() };
    for word in text.split_whitespace().map(|word| word.trim_end_matches(',')) {
        parts.add(word).ok_or(Error::Time)?;
    }

    let time = match parts.clock {
        Some(clock) => time_of_day(clock, parts.is_pm)?,
        // What looks like an offset here may be a mistyped time.
        None if parts.is_pm.is_some() || parts.offset_seconds.is_some() => return Err(Error::Time),
        None => Time::midnight(),
    };

    let now_seconds = now_ms.div_euclid(1000);
    let local_offset = local.zone().offset_seconds(now_seconds);
    // No region lies outside of -12:00 to +14:00, but the tools print such an offset if `TZ` has it.
    let is_plausible =
        |offset| (-12 * 3600..=14 * 3600).contains(&offset) || offset == local_offset;
    if !parts.offset_seconds.is_none_or(is_plausible) {
        return Err(Error::Time);
    }

    let offset_now = parts.offset_seconds.or_else(|| parts.zone.and_then(known_offset_seconds));
    let offset_now = offset_now.unwrap_or(local_offset);
    let today = EPOCH + SignedDuration::from_secs(now_seconds + i64::from(offset_now));
    let date = parts.date(today.date())?;
    if parts.weekday.is_some_and(|weekday| weekday != date.weekday().to_monday_one_offset()) {
        return Err(Error::Weekday);
    }

    let wall_clock_ms = date.to_datetime(time).duration_since(EPOCH).as_millis() as i64;
    match parts.offset_seconds {
        Some(offset_seconds) => Ok(wall_clock_ms - i64::from(offset_seconds) * 1000),
        None if parts.zone.is_none() && !local.is_known => {
            Err(Error::UnknownLocalZone(local.origin.clone()))
        }
        None => in_zone(wall_clock_ms, parts.zone, local),
    }
}

impl<'a> Parts<'a> {
    /// Adds a word; `None` if it has no known form, or repeats a part.
    fn add(&mut self, word: &'a str) -> Option<()> {
        fn set<T>(part: &mut Option<T>, value: T) -> Option<()> {
            part.replace(value).is_none().then_some(())
        }
        let offset = ["gmt", "utc"].iter().find_map(|name| word.strip_prefix(name)).unwrap_or(word);
        if offset.starts_with(['+', '-']) {
            return set(&mut self.offset_seconds, offset_seconds(offset)?);
        }

        if word.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return match (word, name_number(MONTHS, word), name_number(WEEKDAYS, word)) {
                ("" | "at", ..) => Some(()),
                ("today" | "yesterday", ..) => set(&mut self.days_ago, (word != "today").into()),
                ("am" | "pm", ..) => set(&mut self.is_pm, word == "pm"),
                (_, Some(month), _) => set(&mut self.month, month),
                (_, _, Some(weekday)) => set(&mut self.weekday, weekday),
                _ => set(&mut self.zone, word).filter(|()| word.len() <= 5),
            };
        }

        // The T of ISO 8601 stands between two digits.
        let is_separator = |three: &[u8]| matches!(three, [b'0'..=b'9', b't' | b'_', b'0'..=b'9']);
        if let Some(at) = word.as_bytes().windows(3).position(is_separator) {
            self.add(&word[..=at])?;
            return self.add(&word[at + 2..]);
        }

        let has_date =
            self.days_ago.is_some() || self.numbers.len() + usize::from(self.month.is_some()) == 3;
        if has_date || word.contains(':') {
            let end = word.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c));
            let (clock, rest) = word.split_at(end.unwrap_or(word.len()));
            set(&mut self.clock, clock)?;
            return self.add(rest);
        }

        if word.len() == 8 && is_number(word) {
            self.numbers.extend([&word[..4], &word[4..6], &word[6..]]);
            return Some(());
        }

        for piece in word.trim_end_matches('.').split(['-', '/', '.']) {
            let ordinal = ["st", "nd", "rd", "th"].iter().find_map(|end| piece.strip_suffix(end));
            match name_number(MONTHS, piece) {
                Some(month) => set(&mut self.month, month)?,
                None => self.numbers.push(Some(ordinal.unwrap_or(piece)).filter(|n| is_number(n))?),
            }
        }
        Some(())
    }

    fn date(&self, today: Date) -> Result<Date, Error> {
        let of = |year: &str, month: &str, day: &str| {
            let date = Date::new(year.parse().ok()?, month.parse().ok()?, day.parse().ok()?);
            date.ok()
        };
        let date = match (self.days_ago, self.month, &self.numbers[..]) {
            (Some(days), None, []) => Some(today - SignedDuration::from_hours(24 * days)),
            (None, None, []) if self.clock.is_some() => return Err(Error::NoDate),
            (None, Some(month), [year, day] | [day, year]) if year.len() == 4 => {
                of(year, &month.to_string(), day)
            }
            (None, None, [year, month, day]) if year.len() == 4 => of(year, month, day),
            (None, None, [month, day, year]) if self.has_txnlog_form => {
                of(&format!("20{year}"), month, day)
            }
            (None, None, [one, other, year]) => {
                match (of(year, one, other), of(year, other, one)) {
                    (Some(one), Some(other)) if one != other => return Err(Error::DayOrMonth),
                    _ if year.len() != 4 => return Err(Error::NoYear),
                    (one, other) => one.or(other),
                }
            }
            (None, Some(_), [_] | [_, _]) | (None, None, [_, _]) => return Err(Error::NoYear),
            _ => return Err(Error::Time),
        };
        date.ok_or(Error::OutOfRange)
    }
}

/// Returns whether a text is exactly like `1/23/26, 3:45:32 am utc`, which `oxkeeper txnlog` prints
/// as Java does. Only there is the month known to come first.
fn has_txnlog_form(text: &str) -> bool {
    let words: Vec<&str> = text.split_whitespace().collect();
    let [date, clock, "am" | "pm", _zone] = words[..] else { return false };
    let is_unpadded = |number: &str| is_number(number) && !number.starts_with('0');
    let date: Vec<&str> = date.strip_suffix(',').unwrap_or_default().split('/').collect();
    let clock: Vec<&str> = clock.split(':').collect();
    matches!((&date[..], &clock[..]), ([month, day, year], [hour, _, second])
        if [month, day, hour].iter().all(|number| is_unpadded(number))
            && year.len() == 2 && second.len() == 2)
}

/// Returns the position, from 1, of the name that begins with a word of three letters or more.
fn name_number(names: &str, word: &str) -> Option<i8> {
    let mut numbered = names.split(' ').zip(1..);
    numbered.find(|(name, _)| word.len() >= 3 && name.starts_with(word)).map(|(_, number)| number)
}

/// Splits `4:45:32` or `044532` into hours, minutes and seconds. Missing ones are 0.
fn split_clock(text: &str) -> Option<[i8; 3]> {
    let pieces: Vec<&str> = match text.len() {
        4 | 6 if is_number(text) => {
            (0..text.len()).step_by(2).map(|at| &text[at..at + 2]).collect()
        }
        _ => text.split(':').collect(),
    };
    let mut numbers = [0; 3];
    for (at, piece) in pieces.into_iter().enumerate() {
        let is_valid = is_number(piece) && (piece.len() == 2 || (at == 0 && piece.len() == 1));
        *numbers.get_mut(at)? = piece.parse().ok().filter(|_| is_valid)?;
    }
    Some(numbers)
}

fn time_of_day(text: &str, is_pm: Option<bool>) -> Result<Time, Error> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    let [hour, minute, second] = split_clock(whole).ok_or(Error::Time)?;

    // Only seconds have a fraction. Elsewhere it may be a local separator, as in 14.30.
    if !is_number(fraction) || (whole != text && whole.len() < 6) {
        return Err(Error::Time);
    }
    let ms: i32 = format!("{fraction:0<3}")[..3].parse().map_err(|_| Error::Time)?;

    let hour = match is_pm {
        None => hour,
        Some(is_pm) if (1..=12).contains(&hour) => hour % 12 + 12 * i8::from(is_pm),
        Some(_) => return Err(Error::OutOfRange),
    };
    // Unix time has no leap seconds, so second 60 becomes 59. In a time without colons, that is
    // done only in minute 59; in any other minute, 60 is taken for a typing error.
    let second = if second == 60 && (minute == 59 || whole.contains(':')) { 59 } else { second };
    Time::new(hour, minute, second, ms * 1_000_000).map_err(|_| Error::OutOfRange)
}

/// Parses `+01:00`, `-0530` or `+2`.
fn offset_seconds(text: &str) -> Option<i32> {
    let [hours, minutes, seconds] = split_clock(&text[1..])?.map(i32::from);
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let offset = sign * (hours * 3600 + minutes * 60 + seconds);
    (minutes < 60).then_some(offset)
}

fn known_offset_seconds(zone: &str) -> Option<i32> {
    let found = ZONES.iter().find(|(_, names)| names.split(' ').any(|name| name == zone));
    found.map(|(hours, _)| hours * 3600)
}

/// Converts a wall clock time to milliseconds since 1970. The default zone is the local one. Fails
/// if a daylight saving change repeats or skips that time, or if the zone is unknown.
fn in_zone(wall_clock_ms: i64, zone: Option<&str>, local: &LocalZone) -> Result<i64, Error> {
    let mut moments = Vec::new();
    // Try the UTC offsets of the day before and of the day after. They differ only around a
    // daylight saving change, where both or neither of them may fit.
    for near in [-DAY_SECONDS, DAY_SECONDS] {
        let offset = local.zone().offset_seconds(wall_clock_ms.div_euclid(1000) + near);
        let time_ms = wall_clock_ms - i64::from(offset) * 1000;
        let (actual, name) = local.zone().at(time_ms.div_euclid(1000));
        let is_named = zone.is_none_or(|zone| zone.eq_ignore_ascii_case(&name));
        if actual == offset && is_named && !moments.contains(&time_ms) {
            moments.push(time_ms);
        }
    }

    match (&moments[..], zone) {
        ([time_ms], _) => Ok(*time_ms),
        ([first, second], _) => {
            Err(Error::Repeated(local.format_iso(*first), local.format_iso(*second)))
        }
        (_, Some(zone)) => match known_offset_seconds(zone) {
            Some(offset_seconds) => Ok(wall_clock_ms - i64::from(offset_seconds) * 1000),
            None => Err(Error::Zone(zone.to_ascii_uppercase())),
        },
        (_, None) => Err(Error::Skipped),
    }
}
