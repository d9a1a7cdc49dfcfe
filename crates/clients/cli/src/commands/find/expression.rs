//! Parses the arguments of `find`, and applies its tests to a znode.
//!
//! zkCli's option parser does not fit: it keeps only the first of repeated options, and removes
//! quotes from values.

use super::acl_pattern::AclPattern;
use super::glob::Glob;
use crate::commands::scan::{invalid_value, parse_depth};
use crate::commands::walk::Znode;
use crate::formats::failure::Failure;
use memchr::memmem;
use oxkeeper_driver::Acl;
use oxkeeper_java_text::commons_cli::{CliOption, ParseError};
use oxkeeper_proto::SessionId;
use std::ops::RangeInclusive;

/// The options of `find`, for the help text and for [`Expression::parse`].
pub(crate) const OPTIONS: &[CliOption] = &[
    CliOption::with_value("name", "Match the name with a pattern of *, ? and [a-z]"),
    CliOption::with_value("iname", "Like -name, but ignore case"),
    CliOption::with_value("path", "Like -name, for the whole path"),
    CliOption::with_value("value", "Match data that contains this text; it is not a pattern"),
    CliOption::with_value("size", "Match n bytes of data, more (+n) or less (-n); units k, M, G"),
    CliOption::flag("empty", "Match znodes without children and data"),
    CliOption::with_value(
        "mtime",
        "Match data set n whole days ago, +n or -n; units s, m, h, d, w",
    ),
    CliOption::with_value("mmin", "Match data set n minutes ago, +n or -n"),
    CliOption::with_value("ctime", "Like -mtime, for the creation of the znode"),
    CliOption::with_value("cmin", "Like -mmin, for the creation of the znode"),
    CliOption::with_value(
        "acl",
        "Match an entry scheme:id:perms with all these perms, or any with /perms",
    ),
    CliOption::flag("ephemeral", "Match the ephemeral znodes of any session"),
    CliOption::with_value("owner", "Match the ephemeral znodes of this session"),
    CliOption::flag("not", "Negate the next test; ! does the same"),
    CliOption::with_value("maxdepth", "Descend at most this many levels below the path"),
    CliOption::with_value("mindepth", "Print only znodes at least this many levels below the path"),
    CliOption::flag(
        "delete",
        "Delete and print the matches, children first; needs a path and a test",
    ),
];

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

/// The suffixes of a number, with their factors.
type Units = &'static [(&'static str, i64)];

const SIZE_UNITS: Units =
    &[("", 1), ("c", 1), ("k", 1 << 10), ("K", 1 << 10), ("M", 1 << 20), ("G", 1 << 30)];
const AGE_UNITS: Units =
    &[("s", 1000), ("m", MINUTE_MS), ("h", 60 * MINUTE_MS), ("d", DAY_MS), ("w", 7 * DAY_MS)];

/// The arguments of `find`. A znode matches if it passes all tests.
pub(super) struct Expression {
    pub roots: Vec<String>,
    pub max_depth: usize,
    min_depth: usize,
    /// Whether `-delete` was given.
    pub deletes: bool,
    pub is_dry_run: bool,
    /// Each test, with the result that it must have for a match: false after `-not`, otherwise
    /// true.
    tests: Vec<(Test, bool)>,
    /// The time from which ages are measured, in ms since the epoch.
    now_ms: i64,
}

enum Test {
    Name(Glob),
    Path(Glob),
    Value(String),
    Size(RangeInclusive<i64>),
    ModifiedMsAgo(RangeInclusive<i64>),
    CreatedMsAgo(RangeInclusive<i64>),
    Empty,
    Acl(Box<AclPattern>),
    Ephemeral,
    Owner(SessionId),
}

impl Expression {
    /// Parses the tokens after `find`.
    ///
    /// # Errors
    /// An option is unknown, or its value is missing or invalid.
    pub(super) fn parse(tokens: &[String], now_ms: i64) -> Result<Self, Failure> {
        let mut expression = Self {
            roots: Vec::new(),
            max_depth: usize::MAX,
            min_depth: 0,
            deletes: false,
            is_dry_run: false,
            tests: Vec::new(),
            now_ms,
        };

        let mut is_negated = false;
        let mut depths = Vec::new();
        // An unset variable in a script leaves an empty value, or makes the next option the value.
        let mut has_missing_value = tokens.iter().any(String::is_empty);
        let mut tokens = tokens.iter().map(String::as_str);
        while let Some(token) = tokens.next() {
            match token {
                "!" | "-not" => {
                    is_negated = !is_negated;
                    continue;
                }
                // These are the defaults of Unix's find.
                "-a" | "-and" | "-print" => {}
                "-delete" => expression.deletes = true,
                "--dry-run" => expression.is_dry_run = true,
                // A later path is probably the rest of a pattern that a Unix shell has expanded.
                _ if token.starts_with('/') && expression.tests.is_empty() => {
                    expression.roots.push(token.to_owned());
                }
                _ => match take_value(token, &mut tokens)? {
                    value if token == "-maxdepth" => {
                        expression.max_depth = parse_depth(token, value)?;
                        depths.push((token, expression.max_depth));
                    }
                    value if token == "-mindepth" => {
                        expression.min_depth = parse_depth(token, value)?;
                        depths.push((token, expression.min_depth));
                    }
                    value => {
                        has_missing_value |= is_option(value);
                        let test = Test::parse(token, value)?;
                        expression.tests.push((test, !is_negated));
                        is_negated = false;
                    }
                },
            }
            // A `-not` that is still pending was followed by something other than a test.
            if is_negated {
                break;
            }
        }

        if is_negated {
            return Err(Failure::refused("-not must be followed by a test. See `help find`."));
        }
        expression.check_deletion(&depths, has_missing_value)?;
        Ok(expression)
    }

    /// Refuses a deletion that may be larger than intended. `depths` has each depth option.
    fn check_deletion(
        &self,
        depths: &[(&str, usize)],
        has_missing_value: bool,
    ) -> Result<(), Failure> {
        let is_contradicted = |(option, depth): &(&str, usize)| {
            depths.iter().any(|(other, other_depth)| other == option && other_depth != depth)
        };
        let problem = if !self.deletes {
            self.is_dry_run.then_some("--dry-run needs -delete")
        } else if self.roots.is_empty() {
            Some("-delete needs an explicit path")
        } else if self.tests.is_empty() {
            Some("-delete needs a test other than a depth limit; `deleteall` deletes a subtree")
        } else if has_missing_value {
            Some("With -delete, the value of a test must be neither empty nor an option")
        } else if depths.iter().any(is_contradicted) {
            Some("With -delete, a depth limit may be given only once")
        } else {
            None
        };
        problem.map_or(Ok(()), |it| Err(Failure::refused(format!("{it}. See `help find`."))))
    }

    /// Returns whether a parent can begin to match because its children were deleted.
    pub(super) fn tests_emptiness(&self) -> bool {
        self.tests.iter().any(|test| matches!(test, (Test::Empty, true)))
    }

    /// Returns the latest time that is old enough for all age tests, if one asks for a minimum age.
    pub(super) fn latest_old_ms(&self) -> Option<i64> {
        let min_age_ms = |(test, expected): &(Test, bool)| match test {
            Test::ModifiedMsAgo(ages) | Test::CreatedMsAgo(ages) if *expected => {
                Some(*ages.start())
            }
            // `! -mtime -30` and `! -mmin 1` exclude the youngest znodes.
            Test::ModifiedMsAgo(ages) | Test::CreatedMsAgo(ages) if *ages.start() <= 1 => {
                ages.end().checked_add(1)
            }
            _ => None,
        };
        let age_ms = self.tests.iter().filter_map(min_age_ms).max().filter(|age_ms| *age_ms > 0)?;
        Some(self.now_ms - age_ms)
    }

    /// Returns whether a test asks for ephemeral znodes, which `-delete` otherwise keeps.
    pub(super) fn selects_ephemerals(&self) -> bool {
        self.tests.iter().any(|test| matches!(test, (Test::Ephemeral | Test::Owner(_), true)))
    }

    /// Applies all tests but those of the value and the ACL. Returns `None` if the outcome depends on a Stat
    /// that could not be read.
    pub(super) fn matches_metadata(&self, znode: &Znode) -> Option<bool> {
        if znode.depth < self.min_depth {
            return Some(false);
        }

        let stat = znode.stat.as_ref();
        let age_ms = |time_ms: i64| self.now_ms.saturating_sub(time_ms);
        let mut is_known = true;
        for (test, expected) in &self.tests {
            let outcome = match test {
                Test::Value(_) | Test::Acl(_) => continue,
                Test::Empty => stat.map(|stat| stat.data_length == 0 && stat.num_children == 0),
                Test::Name(glob) => Some(glob.matches(znode.name())),
                Test::Path(glob) => Some(glob.matches(&znode.path)),
                Test::Size(range) => stat.map(|stat| range.contains(&stat.data_length.into())),
                Test::ModifiedMsAgo(range) => stat.map(|stat| range.contains(&age_ms(stat.mtime))),
                Test::CreatedMsAgo(range) => stat.map(|stat| range.contains(&age_ms(stat.ctime))),
                Test::Ephemeral => stat.map(|_| znode.is_ephemeral()),
                Test::Owner(session) => stat.map(|stat| stat.ephemeral_owner == session.0),
            };

            if outcome == Some(!expected) {
                return Some(false);
            }
            is_known &= outcome.is_some();
        }
        is_known.then_some(true)
    }

    /// Returns whether a test needs the value.
    pub(super) fn tests_value(&self) -> bool {
        self.tests.iter().any(|(test, _)| matches!(test, Test::Value(_)))
    }

    /// Returns the patterns of all `-acl` tests.
    pub(super) fn acl_patterns(&self) -> impl Iterator<Item = &AclPattern> {
        self.tests.iter().filter_map(|(test, _)| match test {
            Test::Acl(pattern) => Some(&**pattern),
            _ => None,
        })
    }

    /// Applies the tests of the ACL. Returns `None` if the outcome depends on a masked hash.
    pub(super) fn matches_acl(&self, acl: &[Acl]) -> Option<bool> {
        let mut is_known = true;
        for (test, expected) in &self.tests {
            let Test::Acl(pattern) = test else { continue };
            let outcome = pattern.matches(acl);
            if outcome == Some(!expected) {
                return Some(false);
            }
            is_known &= outcome.is_some();
        }
        is_known.then_some(true)
    }

    /// Applies the tests of the value, which need not be text.
    pub(super) fn matches_value(&self, value: &[u8]) -> bool {
        self.tests.iter().all(|(test, expected)| match test {
            Test::Value(text) => memmem::find(value, text.as_bytes()).is_some() == *expected,
            _ => true,
        })
    }
}

/// Checks that a token is an option of `find`, and takes the option's value from `rest`. Returns an
/// empty string for an option that has no value.
fn take_value<'a>(
    token: &str,
    rest: &mut impl Iterator<Item = &'a str>,
) -> Result<&'a str, Failure> {
    let Some(name) = token.strip_prefix('-') else {
        return Err(Failure::refused(format!(
            "Unexpected argument: `{token}`. Paths start with / and precede the tests, and \
             patterns need quotes in a Unix shell. See `help find`."
        )));
    };

    let invalid = |error| Failure::invalid_option("find", &error);
    match OPTIONS.iter().find(|row| row.name == name) {
        None => Err(invalid(ParseError::Unrecognized(token.to_owned()))),
        Some(row) if !row.has_value() => Ok(""),
        Some(row) => rest.next().ok_or_else(|| invalid(ParseError::MissingArgument(row.name))),
    }
}

fn is_option(token: &str) -> bool {
    matches!(token, "!" | "-a" | "-and" | "-print" | "--dry-run")
        || OPTIONS.iter().any(|row| token.strip_prefix('-') == Some(row.name))
}

impl Test {
    fn parse(option: &str, value: &str) -> Result<Self, Failure> {
        const PATTERN: &str = "a pattern, such as 'lock-*'";
        const DAYS: &str = "whole days or a unit, such as +7 or -90s";
        const MINUTES: &str = "whole minutes, such as +60 or -5";

        let minutes = || parse_range(value, &[("", MINUTE_MS)]);
        let (test, expected) = match option {
            "-name" => (Glob::new(value, false).map(Self::Name), PATTERN),
            "-iname" => (Glob::new(value, true).map(Self::Name), PATTERN),
            "-path" => (Glob::new(value, false).map(Self::Path), PATTERN),
            "-value" => return Ok(Self::Value(value.to_owned())),
            "-size" => {
                let test = parse_range(value, SIZE_UNITS).map(Self::Size);
                (test, "whole bytes or a unit, such as +100k or -1M")
            }
            "-mtime" => (parse_days(value).map(Self::ModifiedMsAgo), DAYS),
            "-ctime" => (parse_days(value).map(Self::CreatedMsAgo), DAYS),
            "-mmin" => (minutes().map(Self::ModifiedMsAgo), MINUTES),
            "-cmin" => (minutes().map(Self::CreatedMsAgo), MINUTES),
            "-empty" => return Ok(Self::Empty),
            "-acl" => match AclPattern::parse(value) {
                Ok(pattern) => return Ok(Self::Acl(Box::new(pattern))),
                Err(expected) => (None, expected),
            },
            "-ephemeral" => return Ok(Self::Ephemeral),
            "-owner" => {
                // 0 is the owner of every persistent znode, so it would select all of them.
                let session = value.parse().ok().filter(|session| *session != SessionId::NONE);
                (session.map(Self::Owner), "a session ID, such as 0x100001234560000")
            }
            _ => unreachable!("{option} is in the table of options, and is no test"),
        };
        test.ok_or_else(|| invalid_value(option, value, expected))
    }
}

/// Parses `+n` (more than n units), `-n` (less than n units) or `n` (n units, rounded up).
fn parse_range(text: &str, units: Units) -> Option<RangeInclusive<i64>> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let suffix = unsigned.trim_start_matches(|c: char| c.is_ascii_digit());
    let count: i64 = unsigned.strip_suffix(suffix)?.parse().ok()?;
    let (_, unit) = units.iter().find(|(name, _)| *name == suffix)?;
    let limit = count.checked_mul(*unit)?;

    Some(match text.chars().next() {
        Some('+') => limit.checked_add(1)?..=i64::MAX,
        Some('-') => i64::MIN..=limit - 1,
        _ => limit - unit + 1..=limit,
    })
}

/// Parses an age into a range of milliseconds. A number without a unit counts days. POSIX rounds a
/// file's age down to whole days before it compares, so `+1` means at least two days.
fn parse_days(text: &str) -> Option<RangeInclusive<i64>> {
    let Some(days) = parse_range(text, &[("", 1)]) else { return parse_range(text, AGE_UNITS) };
    let first_ms = days.start().saturating_mul(DAY_MS);
    let last_ms = days.end().saturating_mul(DAY_MS).saturating_add(DAY_MS - 1);
    Some(first_ms..=last_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::tokens;
    use oxkeeper_proto::records::Stat;

    const NOW_MS: i64 = 1000 * DAY_MS;

    fn parse(line: &str) -> Result<Expression, Failure> {
        Expression::parse(&tokens::split(line).tokens, NOW_MS)
    }

    fn outcome(line: &str, stat: Option<Stat>) -> Option<bool> {
        let mut znode = Znode::new("/a/b".to_owned(), 2, true);
        znode.stat = stat;
        parse(line).expect(line).matches_metadata(&znode)
    }

    #[test]
    fn sizes_are_compared_in_bytes() {
        for (line, matching, other) in [
            ("-size 0", 0, 1),
            ("-size 10c", 10, 9),
            ("-size +1k", 1025, 1024),
            ("-size -1M", (1 << 20) - 1, 1 << 20),
            ("-size 2k", 1025, 1024),
            ("-size +1 -size -3", 2, 3),
            ("! -size 0", 1, 0),
        ] {
            let sized = |data_length| outcome(line, Some(Stat { data_length, ..Stat::default() }));
            assert_eq!((sized(matching), sized(other)), (Some(true), Some(false)), "{line}");
        }
    }

    #[test]
    fn ages_are_rounded_as_in_unix() {
        for (test, matching_ms, other_ms) in [
            ("time 0", DAY_MS - 1, DAY_MS),
            ("time 1", DAY_MS, 2 * DAY_MS),
            ("time +1", 2 * DAY_MS, 2 * DAY_MS - 1),
            ("time -1", DAY_MS - 1, DAY_MS),
            ("time -1", -5000, DAY_MS),
            ("time +1d", DAY_MS + 1, DAY_MS),
            ("time -90s", 89_999, 90_000),
            ("min +1", MINUTE_MS + 1, MINUTE_MS),
            ("min -1", MINUTE_MS - 1, MINUTE_MS),
            ("min 2", MINUTE_MS + 1, MINUTE_MS),
        ] {
            for (age_ms, expected) in [(matching_ms, true), (other_ms, false)] {
                let modified = Stat { mtime: NOW_MS - age_ms, ..Stat::default() };
                let created = Stat { ctime: NOW_MS - age_ms, ..Stat::default() };
                assert_eq!(outcome(&format!("-m{test}"), Some(modified)), Some(expected), "{test}");
                assert_eq!(outcome(&format!("-c{test}"), Some(created)), Some(expected), "{test}");
            }
        }
    }

    #[test]
    fn negated_and_combined_age_tests_have_a_minimum_age() {
        for (line, age_ms) in [
            ("-mtime +1", Some(2 * DAY_MS)),
            ("-mtime 3", Some(3 * DAY_MS)),
            ("! -ctime -2", Some(2 * DAY_MS)),
            ("! -mtime 0", Some(DAY_MS)),
            ("-ctime +1 -mmin +1", Some(2 * DAY_MS)),
            ("-mmin -5", None),
            ("! -mmin +5", None),
            ("-name a", None),
        ] {
            let expected = age_ms.map(|age_ms| NOW_MS - age_ms);
            assert_eq!(parse(line).unwrap().latest_old_ms(), expected, "{line}");
        }
    }

    #[test]
    fn ephemeral_znodes_are_matched_by_their_owner() {
        for (line, ephemeral_owner, expected) in [
            ("-ephemeral", 0x1f, true),
            ("-ephemeral", 0, false),
            ("-owner 0x1f", 0x1f, true),
            ("-owner 31", 0x1f, true),
            ("-owner 0x1e", 0x1f, false),
            ("-owner 0xc800000000000001", (0xc8 << 56) | 1, true),
        ] {
            let stat = Stat { ephemeral_owner, ..Stat::default() };
            assert_eq!(outcome(line, Some(stat)), Some(expected), "{line} {ephemeral_owner:#x}");
        }
    }

    #[test]
    fn only_names_and_depths_can_be_tested_without_a_stat() {
        for (line, expected) in [
            ("-iname B -a -path '/a*' -mindepth 2 -print", Some(true)),
            ("-mindepth 3", Some(false)),
            ("-size 0 -name a", Some(false)),
            ("-size 0 -name b", None),
            ("-not -ephemeral", None),
            ("-not -empty", None),
        ] {
            assert_eq!(outcome(line, None), expected, "{line}");
        }
    }

    #[test]
    fn values_are_searched_as_bytes() {
        let expression = parse("-value '\"ü\"' -not -value -size").unwrap();
        assert!(expression.matches_value(b"\xff\x00\"\xc3\xbc\"\n"));
        assert!(!expression.matches_value("ü".as_bytes()));
        assert!(!expression.matches_value("\"ü\" -size".as_bytes()));
    }

    #[test]
    fn every_option_of_the_help_is_accepted() {
        for row in OPTIONS {
            let value = match row.name {
                "acl" => "ip:::1:r",
                _ if row.has_value() => "1",
                _ => "",
            };
            assert!(parse(&format!("/a -{} {value} -name a", row.name)).is_ok(), "{}", row.name);
        }
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for (line, start) in [
            ("app", "Unexpected argument: `app`"),
            ("/ -mindepth 1 -delete", "-delete needs a test"),
            ("-empty -delete", "-delete needs an explicit path"),
            ("/ -value '' -delete", "With -delete, the value"),
            ("/ ! -name --dry-run -delete", "With -delete, the value"),
            ("/ ! -name ! -empty -delete", "With -delete, the value"),
            ("/ ! -name -empty -delete", "With -delete, the value"),
            ("/ -empty ! -delete", "-not must be followed by a test"),
            ("/ -empty -maxdepth 1 -maxdepth 2 -delete", "With -delete, a depth limit"),
            ("/ -empty --dry-run", "--dry-run needs -delete"),
            ("-acl world:anyone", "Invalid value for -acl"),
            ("-name a -o -name b", "Unrecognized option: -o"),
            ("-name", "Missing argument for option: name"),
            ("-name [z-a]", "Invalid value for -name"),
            ("-size +", "Invalid value for -size"),
            ("-size +-1", "Invalid value for -size"),
            ("-size 1.5M", "Invalid value for -size"),
            ("-size 9223372036854775807k", "Invalid value for -size"),
            ("-mtime 1y", "Invalid value for -mtime"),
            ("-mmin 1h", "Invalid value for -mmin"),
            ("-owner alice", "Invalid value for -owner"),
            ("-owner 0x0", "Invalid value for -owner"),
            ("/a -path /a/b /a/c", "Unexpected argument: `/a/c`"),
            ("-maxdepth -1", "Invalid value for -maxdepth"),
            ("-name a !", "-not must be followed by a test"),
            ("! -maxdepth 1 -name a", "-not must be followed by a test"),
        ] {
            let message = parse(line).err().expect(line).message();
            assert!(message.starts_with(start), "{line}: {message}");
        }
    }
}
