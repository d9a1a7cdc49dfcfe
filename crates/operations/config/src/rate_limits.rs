//! Reads the file of rate limits. `docs/operate/rate-limits.md` describes it:
//!
//! ```text
//! identity digest:solr  reads=2000 writes=200
//! address  10.1.0.0/16  bytes=10MiB
//! path     /clickhouse  writes=500 mode=count
//! ```

use oxkeeper_java_text::{encoding, os_error_text};
use oxkeeper_replica::limits::rates::{Rule, Subject};
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

/// The number of rules is limited because each request is compared with every path rule.
const MAX_RULES: usize = 1000;
const MAX_FILE_BYTES: u64 = 1 << 20;
/// Longer tokens are truncated in messages.
const MAX_SHOWN_CHARS: usize = 80;
/// The length of the prefix of IPv4-mapped IPv6 addresses, `::ffff:0:0/96`. It is subtracted from
/// the prefix length when such a range is converted to IPv4.
const IPV4_MAPPED_PREFIX_BITS: u8 = 96;
/// The suffixes of a `bytes` rate in lower case, each with its number of bytes.
const UNITS: [(&str, u64); 7] = [
    ("b", 1),
    ("kb", 1000),
    ("mb", 1000 * 1000),
    ("gb", 1000 * 1000 * 1000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
];

/// A file of rate limits that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct RateLimitsError {
    path: PathBuf,
    /// The line number, counted from 1; `None` if the error concerns the whole file.
    line: Option<usize>,
    /// The cause and the remedy.
    problem: String,
}

impl fmt::Display for RateLimitsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}, line {line}: {}", self.path.display(), self.problem),
            None => write!(f, "{} {}", self.path.display(), self.problem),
        }
    }
}

/// Returns the rules in a file.
///
/// # Errors
/// The file cannot be read, or a line is wrong.
pub fn read(path: &Path) -> Result<Vec<Rule>, RateLimitsError> {
    let error = |line, problem| RateLimitsError { path: path.to_owned(), line, problem };
    let mut bytes = Vec::new();
    // One byte more than the limit is read, to detect a file that is too large.
    let read =
        File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if let Err(cause) = read {
        let cause = os_error_text(cause);
        return Err(error(None, format!("cannot be read: {cause}; an empty file sets no limits")));
    }
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(error(None, "is larger than 1 MiB; check the path".to_owned()));
    }

    parse(&encoding::decode(&bytes)).map_err(|(line, problem)| error(Some(line), problem))
}

/// Parses the rules. An error consists of the line number and the message.
fn parse(text: &str) -> Result<Vec<Rule>, (usize, String)> {
    let mut rules: Vec<Rule> = Vec::new();
    for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).zip(1..) {
        let fail = |problem| (number, problem);
        let words = words(line).map_err(fail)?;
        if words.is_empty() {
            continue;
        }
        let rule = rule(&words).map_err(fail)?;

        // A subject may have two rules, if one only counts and the other delays.
        let is_same = |other: &Rule| {
            (&other.subject, other.is_count_only) == (&rule.subject, rule.is_count_only)
        };
        if rules.iter().any(is_same) {
            let subject = quote_truncated(&rule.subject.to_string());
            return Err(fail(format!(
                "duplicate rule for {subject}; put all its rates on one line"
            )));
        }
        if rules.len() == MAX_RULES {
            return Err(fail(format!("there are more than {MAX_RULES} rules; combine some")));
        }

        rules.push(rule);
    }
    Ok(rules)
}

/// Splits a line into words at whitespace outside double quotes. A word that begins with `#` starts
/// a comment.
///
/// The first two words are the rule type and the subject, which may contain `=`. After them, `=` is
/// a word of its own, so that each setting is three words: key, `=` and value.
fn words(line: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() && !rest.starts_with('#') {
        let is_setting = words.len() >= 2;
        let mut is_quoted = false;
        // `find` calls this for each character in order, so it can track whether a quote is open.
        let is_end = |c: char| {
            is_quoted ^= c == '"';
            !is_quoted && (c.is_whitespace() || (is_setting && c == '='))
        };
        let end = if rest.starts_with('=') { 1 } else { rest.find(is_end).unwrap_or(rest.len()) };
        if is_quoted {
            return Err("unclosed quote; add the closing \"".to_owned());
        }
        words.push(rest[..end].replace('"', ""));
        rest = rest[end..].trim_start();
    }

    match words.iter().any(|word| word.contains(char::REPLACEMENT_CHARACTER)) {
        true => Err("invalid UTF-8; save the file as UTF-8".to_owned()),
        false => Ok(words),
    }
}

/// Parses a rule from the result of [`words`], which must not be empty.
fn rule(words: &[String]) -> Result<Rule, String> {
    let name = words.get(1).map_or("", String::as_str);
    let subject = match &*words[0].to_ascii_lowercase() {
        "identity" => identity(name)?,
        "address" => address(name)?,
        "path" => path(name)?,
        _ => {
            let word = quote_truncated(&words[0]);
            return Err(format!(
                "unknown rule type {word}; start the line with identity, address or path, or with \
                 # for a comment"
            ));
        }
    };

    let mut rule = Rule { subject, reads: None, writes: None, bytes: None, is_count_only: false };
    let mut seen = Vec::new();
    for setting in words[2..].chunks(3) {
        let key = setting[0].to_ascii_lowercase();
        match (&*key, setting.get(1).map(String::as_str), setting.get(2)) {
            _ if seen.contains(&key) => return Err(format!("{key} is set twice; remove one")),
            ("reads", Some("="), Some(value)) => rule.reads = Some(rate(&key, value, &[])?),
            ("writes", Some("="), Some(value)) => rule.writes = Some(rate(&key, value, &[])?),
            ("bytes", Some("="), Some(value)) => rule.bytes = Some(rate(&key, value, &UNITS)?),
            ("mode", Some("="), Some(value)) => {
                rule.is_count_only = value.eq_ignore_ascii_case("count");
                if !rule.is_count_only && !value.eq_ignore_ascii_case("delay") {
                    return Err(format!(
                        "unknown mode {}; use delay or count",
                        quote_truncated(value)
                    ));
                }
            }
            _ => {
                return Err(format!(
                    "invalid setting {}; use reads=N, writes=N, bytes=N or mode=count, and quote \
                     names that contain spaces",
                    quote_truncated(&setting[0])
                ));
            }
        }
        seen.push(key);
    }

    match rule.reads.or(rule.writes).or(rule.bytes) {
        Some(_) => Ok(rule),
        None => Err("the rule has no rate; add reads=N, writes=N or bytes=N".to_owned()),
    }
}

fn identity(text: &str) -> Result<Subject, String> {
    let (scheme, name) = text.split_once(':').unwrap_or_default();
    match &*scheme.to_ascii_lowercase() {
        "ip" => address(name),
        // The message does not quote the identity, because it may contain a password.
        "digest" if name.contains(':') => {
            Err("a digest identity takes only the user name, as in digest:alice".to_owned())
        }
        scheme @ ("digest" | "sasl" | "x509") if !name.is_empty() => {
            Ok(Subject::Identity { scheme: scheme.to_owned(), name: name.to_owned() })
        }
        _ => Err("invalid identity; use digest:USER, sasl:NAME or x509:SUBJECT".to_owned()),
    }
}

fn address(text: &str) -> Result<Subject, String> {
    let parsed = || {
        let (host, bits) =
            text.split_once('/').map_or((text, None), |(host, bits)| (host, Some(bits)));
        let address: IpAddr = host.trim_start_matches('[').trim_end_matches(']').parse().ok()?;
        let length: u8 = if address.is_ipv4() { 32 } else { 128 };
        let bits = bits.map_or(Some(length), |bits| bits.parse().ok().filter(|n| *n <= length))?;

        // The server treats a client with an IPv4-mapped address as an IPv4 client. A rule with
        // such an address is therefore converted to IPv4 too, or it would never match.
        Some(match address.to_canonical() {
            mapped if mapped != address => Subject::Address {
                address: mapped,
                bits: bits.checked_sub(IPV4_MAPPED_PREFIX_BITS)?,
            },
            _ => Subject::Address { address, bits },
        })
    };

    parsed().ok_or_else(|| {
        format!(
            "invalid address {}; use an IP address or CIDR range without a port, such as \
             10.1.2.3, 10.1.0.0/16 or fd00::/8",
            quote_truncated(text)
        )
    })
}

fn path(text: &str) -> Result<Subject, String> {
    let path = text.strip_suffix('/').filter(|path| !path.is_empty()).unwrap_or(text);
    if oxkeeper_proto::path::validate(path).is_err() || path.ends_with('*') {
        return Err(format!(
            "invalid path {}; use a path such as /app, which covers its whole subtree",
            quote_truncated(text)
        ));
    }
    Ok(Subject::Path(path.to_owned()))
}

/// Parses a positive rate, with an optional `/s`. `units` are the allowed suffixes, each with its
/// factor. `key` names the setting in the error.
fn rate(key: &str, text: &str, units: &[(&str, u64)]) -> Result<NonZeroU64, String> {
    let lower = text.to_ascii_lowercase();
    let value = lower.strip_suffix("/s").unwrap_or(&lower);
    let (digits, unit) =
        value.split_at(value.find(|c: char| !c.is_ascii_digit()).unwrap_or(value.len()));
    let factor = match unit {
        "" => Some(1),
        _ => units.iter().find(|(name, _)| *name == unit).map(|(_, factor)| *factor),
    };

    let rate = || NonZeroU64::new(digits.parse::<u64>().ok()?.checked_mul(factor?)?);
    rate().ok_or_else(|| {
        let unit =
            if units.is_empty() { "" } else { ", optionally with kB, MB, GB, KiB, MiB or GiB" };
        format!(
            "invalid rate {} for {key}; use a positive integer per second{unit}, or omit it for \
             no limit",
            quote_truncated(text)
        )
    })
}

fn quote_truncated(word: &str) -> String {
    format!("{:?}", word.chars().take(MAX_SHOWN_CHARS).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_rules_are_parsed() {
        let text = "# shared\r\n\r\n\
            identity digest:solr\treads=2000 writes = 200/s # the index\r\n\
            Identity \"x509:CN=a b,O=c\" bytes=10MiB\r\
            identity x509:CN=d bytes=5kB\n\
            \x20 address 10.1.0.0/16 writes=1 mode=count\n\
            address ::ffff:10.1.0.0/112 writes=2\n\
            path /a#b/ Reads=3 mode=delay";
        let rate = |rate: Option<NonZeroU64>| rate.map_or(0, NonZeroU64::get);
        let read: Vec<String> = (parse(text).expect("it is right").iter())
            .map(|r| {
                let rates = [r.reads, r.writes, r.bytes].map(rate);
                format!("{} {rates:?} {}", r.subject, r.is_count_only)
            })
            .collect();
        let expected = [
            "identity digest:solr [2000, 200, 0] false",
            "identity x509:CN=a b,O=c [0, 0, 10485760] false",
            "identity x509:CN=d [0, 0, 5000] false",
            "address 10.1.0.0/16 [0, 1, 0] true",
            "address 10.1.0.0/16 [0, 2, 0] false",
            "path /a#b [3, 0, 0] false",
        ];
        assert_eq!(read, expected);
    }

    #[test]
    fn invalid_rule_is_reported_with_its_line_and_cause() {
        for (line, cause) in [
            ("user a reads=1", "unknown rule type \"user\""),
            ("identity", "invalid identity"),
            ("identity alice reads=1", "invalid identity"),
            ("identity digest:a:secret reads=1", "only the user name"),
            ("identity \"sasl:a reads=1", "unclosed quote"),
            ("address zk1 reads=1", "invalid address \"zk1\""),
            ("address 10.0.0.0/33 reads=1", "invalid address"),
            ("path app reads=1", "invalid path"),
            ("path /app/* reads=1", "invalid path"),
            ("path /a b reads=1", "invalid setting \"b\""),
            ("path /a", "has no rate"),
            ("path /a reads", "invalid setting"),
            ("path /a reads=0", "invalid rate \"0\" for reads"),
            ("path /a reads=1,000", "invalid rate"),
            ("path /a reads=1.5", "invalid rate"),
            ("path /a bytes=1M", "optionally with kB"),
            ("path /a bytes=99999999999999GiB", "invalid rate"),
            ("path /a reads=1 reads=2", "set twice"),
            ("path /a reads=1 mode=drop", "use delay or count"),
            ("path /x/ writes=2", "duplicate rule"),
        ] {
            let (number, problem) = parse(&format!("path /x reads=1\n{line}")).expect_err(line);
            assert!(number == 2 && problem.contains(cause), "{line}: {problem}");
        }
        let many: String = (0..=MAX_RULES).map(|at| format!("path /{at} reads=1\n")).collect();
        assert_eq!(parse(&many).map_err(|(line, _)| line), Err(MAX_RULES + 1));
    }
}
