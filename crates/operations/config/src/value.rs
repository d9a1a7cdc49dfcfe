//! The value types of options and their parsers, which accept the same syntax as ZooKeeper.

use oxkeeper_java_text::number::decode;
use oxkeeper_java_text::properties::trim;

/// The type of an option, which determines the texts that it accepts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    /// `Integer.parseInt` or `Long.parseLong`: decimal, from `min` to `max`.
    Int {
        /// Smallest value allowed.
        min: i64,
        /// Largest value allowed.
        max: i64,
    },
    /// Decimal: 0, which turns something off, or from `min` to `max`.
    ZeroOrInt {
        /// Smallest value allowed, apart from 0.
        min: i64,
        /// Largest value allowed.
        max: i64,
    },
    /// `Integer.getInteger` or `Long.getLong`: decimal, hexadecimal with `0x` or `#`, or octal with
    /// `0`. For other texts Java uses the default.
    JavaInt {
        /// Smallest value allowed.
        min: i64,
        /// Largest value allowed.
        max: i64,
    },
    /// A decimal fraction.
    Real {
        /// Smallest value allowed.
        min: f64,
        /// Largest value allowed.
        max: f64,
    },
    /// `true` or `false`, ignoring case. Any other text is an error, as in ZooKeeper.
    StrictBool,
    /// `true` or `false`, ignoring case. Any other text is read as false, as in ZooKeeper.
    Bool,
    /// yes or no in lower case, as in Java, which uses the default for other texts.
    YesNo,
    /// One of the listed words, ignoring case.
    Choice(&'static [&'static str]),
    /// Hours, or a number with ms, s, m, h or d.
    HoursOrDuration,
    /// A file or directory.
    Path,
    /// A host name or address.
    Host,
    /// The name of a Java class.
    Class,
    /// Words separated by commas.
    List,
    /// Any text.
    Text,
    /// Any text, which is masked.
    Secret,
}

/// The value of an option.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// From `Int`, `ZeroOrInt` and `JavaInt`.
    Int(i64),
    /// From `Real`.
    Real(f64),
    /// From the kinds of booleans; yes is true.
    Bool(bool),
    /// From `HoursOrDuration`, in ms.
    DurationMs(i64),
    /// From `List`: the words, each trimmed, without empty ones.
    List(Vec<String>),
    /// From all other kinds. A `Choice` has the spelling of its row, not that of the operator.
    Text(String),
}

impl Value {
    /// Returns the value as one would write it.
    #[must_use]
    pub fn to_text(&self) -> String {
        match self {
            Value::Int(number) | Value::DurationMs(number) => number.to_string(),
            Value::Real(number) => number.to_string(),
            Value::Bool(value) => value.to_string(),
            Value::List(words) => words.join(","),
            Value::Text(text) => text.clone(),
        }
    }
}

/// Conversions for setters. Each panics if the kind or range of the row does not match it, which is
/// a mistake in the option table.
impl Value {
    /// Returns the value of a `Bool`, `StrictBool` or `YesNo` option.
    #[must_use]
    pub fn bool(&self) -> bool {
        match self {
            Value::Bool(value) => *value,
            other => unreachable!("{other:?} is no boolean"),
        }
    }

    /// Returns the value of an integer option.
    #[must_use]
    pub fn int(&self) -> i64 {
        match self {
            Value::Int(value) => *value,
            other => unreachable!("{other:?} is no whole number"),
        }
    }

    /// Returns the value of an integer option whose range fits an `i32`.
    #[must_use]
    pub fn i32(&self) -> i32 {
        i32::try_from(self.int()).expect("a row whose range is Java's int")
    }

    /// Returns the value of an integer option whose range fits a `u32`.
    #[must_use]
    pub fn u32(&self) -> u32 {
        u32::try_from(self.int()).expect("a row whose range begins at 0")
    }

    /// Returns the value of an integer option, or 0 if it is negative.
    #[must_use]
    pub fn u64(&self) -> u64 {
        u64::try_from(self.int()).unwrap_or(0)
    }

    /// Returns the value of an integer option whose range is 0 to 65535.
    #[must_use]
    pub fn port(&self) -> u16 {
        u16::try_from(self.int()).expect("a row whose range is that of ports")
    }

    /// Returns the value of an integer option, or `None` (off) if it is 0 or less.
    #[must_use]
    pub fn positive(&self) -> Option<u32> {
        Some(clamp(self.int())).filter(|&value| value > 0)
    }

    /// Returns a duration or an integer in milliseconds, or `None` (never) if it is 0 or less.
    #[must_use]
    pub fn positive_ms(&self) -> Option<u64> {
        let ms = if let Value::DurationMs(ms) = self { *ms } else { self.int() };
        u64::try_from(ms).ok().filter(|&ms| ms > 0)
    }

    /// Converts a number of kilobytes to bytes. Returns `None` (off) if it is 0 or less.
    #[must_use]
    pub fn kb_to_bytes(&self) -> Option<u64> {
        u64::try_from(self.int())
            .ok()
            .filter(|&kilobytes| kilobytes > 0)
            .map(|kilobytes| kilobytes.saturating_mul(1024))
    }

    /// Returns the value of a `Real` option.
    #[must_use]
    pub fn f64(&self) -> f64 {
        match self {
            Value::Real(value) => *value,
            other => unreachable!("{other:?} is no fraction"),
        }
    }

    /// Returns the text, or `None` if it is empty.
    #[must_use]
    pub fn non_empty_text(&self) -> Option<String> {
        Some(self.text().to_owned()).filter(|text| !text.is_empty())
    }

    /// Returns the text as a secret, or `None` if it is empty.
    #[must_use]
    pub fn secret(&self) -> Option<super::Secret> {
        self.non_empty_text().map(super::Secret)
    }

    /// Returns the value of a text option, such as a path, host or choice.
    #[must_use]
    pub fn text(&self) -> &str {
        match self {
            Value::Text(value) => value,
            other => unreachable!("{other:?} is no text"),
        }
    }
}

/// Converts to `u32`. A negative value becomes 0, and one that is too large becomes `u32::MAX`.
#[must_use]
pub fn clamp(value: i64) -> u32 {
    u32::try_from(value.max(0)).unwrap_or(u32::MAX)
}

impl Kind {
    /// Reads a trimmed text. Returns `None` if it is not allowed.
    #[must_use]
    pub fn parse(self, text: &str) -> Option<Value> {
        match self {
            Kind::Int { min, max } => {
                decimal(text).filter(|value| (min..=max).contains(value)).map(Value::Int)
            }
            Kind::ZeroOrInt { min, max } => decimal(text)
                .filter(|value| *value == 0 || (min..=max).contains(value))
                .map(Value::Int),
            Kind::JavaInt { min, max } => {
                decode::<i64>(text).ok().filter(|value| (min..=max).contains(value)).map(Value::Int)
            }
            Kind::Real { min, max } => text
                .parse()
                .ok()
                .filter(|value: &f64| value.is_finite() && (min..=max).contains(value))
                .map(Value::Real),
            Kind::StrictBool | Kind::Bool => match text {
                _ if text.eq_ignore_ascii_case("true") => Some(Value::Bool(true)),
                _ if text.eq_ignore_ascii_case("false") => Some(Value::Bool(false)),
                _ => None,
            },
            Kind::YesNo => match text {
                "yes" => Some(Value::Bool(true)),
                "no" => Some(Value::Bool(false)),
                _ => None,
            },
            Kind::Choice(choices) => choices
                .iter()
                .find(|choice| choice.eq_ignore_ascii_case(text))
                .map(|&choice| Value::Text(choice.to_owned())),
            Kind::HoursOrDuration => duration_ms(text).map(Value::DurationMs),
            Kind::Path | Kind::Class => (!text.is_empty()).then(|| Value::Text(text.to_owned())),
            Kind::Host => (!text.is_empty() && !text.contains(char::is_whitespace))
                .then(|| Value::Text(text.to_owned())),
            Kind::List => Some(Value::List(
                text.split(',')
                    .map(trim)
                    .filter(|word| !word.is_empty())
                    .map(str::to_owned)
                    .collect(),
            )),
            Kind::Text | Kind::Secret => Some(Value::Text(text.to_owned())),
        }
    }

    /// Returns the text that ZooKeeper silently uses in place of the invalid `text`. Returns `None`
    /// if ZooKeeper has no fallback. It then either rejects the text too, or accepts a number that
    /// is outside the range that Oxkeeper allows.
    #[must_use]
    pub fn java_fallback(self, text: &str, default: &'static str) -> Option<&'static str> {
        match self {
            Kind::Bool => Some("false"),
            Kind::YesNo => Some(default),
            Kind::JavaInt { .. } if decode::<i64>(text).is_err() => Some(default),
            _ => None,
        }
    }

    /// Describes what is allowed.
    #[must_use]
    pub fn describe_allowed(self) -> String {
        match self {
            Kind::Int { min, max } if min == max => min.to_string(),
            Kind::Int { min, max } => format!("integer{}", range(min, max)),
            Kind::ZeroOrInt { min, max } => format!("0, or integer{}", range(min, max)),
            Kind::JavaInt { min, max } => format!("integer, also 0x...{}", range(min, max)),
            Kind::Real { min, max } if min == f64::MIN && max == f64::MAX => "number".to_owned(),
            Kind::Real { min, max } => format!("number from {min} to {max}"),
            Kind::StrictBool | Kind::Bool => "true, false".to_owned(),
            Kind::YesNo => "yes, no".to_owned(),
            Kind::Choice(choices) => choices
                .iter()
                .map(|choice| if choice.is_empty() { "(empty)" } else { choice })
                .collect::<Vec<_>>()
                .join(", "),
            Kind::HoursOrDuration => "hours, or an integer with ms, s, m, h or d".to_owned(),
            Kind::Path => "path".to_owned(),
            Kind::Host => "host name or address".to_owned(),
            Kind::Class => "class name".to_owned(),
            Kind::List => "comma-separated list".to_owned(),
            Kind::Text => "text".to_owned(),
            Kind::Secret => "text, never logged".to_owned(),
        }
    }

    /// Whether a trailing ` # comment` may be removed from a value of this kind.
    ///
    /// It may not for `YesNo`. Java reads `skipACL=yes # x` as `no`, so removing the comment would
    /// turn off ACL checks that ZooKeeper performs with the same file.
    #[must_use]
    pub fn allows_inline_comment(self) -> bool {
        matches!(
            self,
            Kind::Int { .. }
                | Kind::ZeroOrInt { .. }
                | Kind::JavaInt { .. }
                | Kind::Real { .. }
                | Kind::StrictBool
                | Kind::Bool
                | Kind::HoursOrDuration
        )
    }
}

/// Returns the text before the first `#` that follows whitespace, or `None` if there is no such
/// `#`.
#[must_use]
pub fn strip_inline_comment(text: &str) -> Option<&str> {
    let (comment_start, _) =
        text.match_indices('#').find(|&(index, _)| text[..index].ends_with([' ', '\t', '\x0c']))?;
    Some(trim(&text[..comment_start]))
}

/// Describes a range, such as " from 1 to 64". Bounds at or beyond those of Java's `int` are
/// omitted.
pub(crate) fn range(min: i64, max: i64) -> String {
    let has_no_minimum = min <= i64::from(i32::MIN);
    match max {
        // A row without a range of its own has the range of Java's `int` or `long`.
        _ if has_no_minimum && max >= i64::from(i32::MAX) => String::new(),
        _ if max >= i64::from(i32::MAX) => format!(" from {min}"),
        _ if has_no_minimum => format!(" up to {max}"),
        _ => format!(" from {min} to {max}"),
    }
}

/// Reads an optional sign and ASCII digits, as `Long.parseLong` does.
fn decimal(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    // Unlike Java, this rejects non-ASCII digits.
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

/// Parses `autopurge.purgeInterval` to milliseconds. A bare number means hours, as in ZooKeeper
/// 3.9. A suffix `ms`, `s`, `m`, `h` or `d` gives the unit, as in 3.10.
fn duration_ms(text: &str) -> Option<i64> {
    const HOUR_MS: i64 = 3_600_000;
    if let Some(hours) = decimal(text) {
        return hours.checked_mul(HOUR_MS);
    }
    [("ms", 1), ("s", 1000), ("m", 60_000), ("h", HOUR_MS), ("d", 24 * HOUR_MS)]
        .into_iter()
        .find_map(|(suffix, unit_ms)| decimal(text.strip_suffix(suffix)?)?.checked_mul(unit_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_option_value_is_parsed() {
        let port = Kind::Int { min: 0, max: 65535 };
        let java = Kind::JavaInt { min: -10, max: 0xf_ffff };
        let ratio = Kind::Real { min: 0.0, max: 1.0 };
        let method = Kind::Choice(&["", "gz"]);
        let text = |text: &str| Some(Value::Text(text.to_owned()));
        for (kind, input, expected) in [
            (port, "2181", Some(Value::Int(2181))),
            (port, "+1", Some(Value::Int(1))),
            (port, "65536", None),
            (port, "-1", None),
            (port, "", None),
            (port, "+", None),
            (port, "0x10", None),
            (port, "2181 # x", None),
            (port, "99999999999999999999", None),
            (java, "0xfffff", Some(Value::Int(1_048_575))),
            (java, "#10", Some(Value::Int(16))),
            (java, "010", Some(Value::Int(8))),
            (java, "-0x9", Some(Value::Int(-9))),
            (java, "0", Some(Value::Int(0))),
            (java, "08", None),
            (java, "0x", None),
            (java, "--1", None),
            (java, "0x+1", None),
            (java, "0x100000", None),
            (ratio, "0.02", Some(Value::Real(0.02))),
            (ratio, "1.1", None),
            (ratio, "NaN", None),
            (Kind::StrictBool, "TRUE", Some(Value::Bool(true))),
            (Kind::StrictBool, "yes", None),
            (Kind::Bool, "False", Some(Value::Bool(false))),
            (Kind::Bool, "1", None),
            (Kind::YesNo, "no", Some(Value::Bool(false))),
            (Kind::YesNo, "NO", None),
            (Kind::YesNo, "false", None),
            (method, "GZ", text("gz")),
            (method, "", text("")),
            (method, "zip", None),
            (Kind::HoursOrDuration, "24", Some(Value::DurationMs(86_400_000))),
            (Kind::HoursOrDuration, "30m", Some(Value::DurationMs(1_800_000))),
            (Kind::HoursOrDuration, "1d", Some(Value::DurationMs(86_400_000))),
            (Kind::HoursOrDuration, "500ms", Some(Value::DurationMs(500))),
            (Kind::HoursOrDuration, "-1", Some(Value::DurationMs(-3_600_000))),
            (Kind::HoursOrDuration, "1w", None),
            (Kind::HoursOrDuration, "m", None),
            (Kind::HoursOrDuration, "9223372036854775807", None),
            (Kind::Path, "", None),
            (Kind::Path, "/a b", text("/a b")),
            (Kind::Host, "a b", None),
            (Kind::Host, "::1", text("::1")),
            (Kind::List, " a, b,,c ", Some(Value::List(["a", "b", "c"].map(String::from).into()))),
            (Kind::Text, "", text("")),
        ] {
            assert_eq!(kind.parse(input), expected, "{kind:?} from {input:?}");
        }
    }

    #[test]
    fn inline_comment_after_a_value_is_detected() {
        for (text, expected) in [
            ("2181 # port", Some("2181")),
            ("2181\t#", Some("2181")),
            ("2181  ## a # b", Some("2181")),
            ("2181#port", None),
            ("a#b #c", Some("a#b")),
            ("2181", None),
            ("# x", None),
        ] {
            assert_eq!(strip_inline_comment(text), expected, "{text:?}");
        }
    }
}
