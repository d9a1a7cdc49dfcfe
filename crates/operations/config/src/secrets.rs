//! Masks secrets as `***` in the log, the AdminServer and `oxkeeper preflight` (CVE-2026-24308).
//!
//! An unknown key may be a misspelled password option, so its value is masked too, unless its name
//! is clearly harmless.
//!
//! The *family* of an option is its name up to the last dot, such as `ssl.keyStore`.

use super::table::{self, OptionRow};
use super::value::Kind;
use oxkeeper_java_text::properties::{self, trim};
use std::borrow::Cow;

const MASK: &str = "***";

/// An unknown key that contains one of these words, in any case, is treated as a secret.
const SECRET_KEYWORDS: [&str; 6] = ["pass", "pwd", "secret", "superdigest", "credential", "token"];

/// Prefixes of the JVM's own properties.
const JVM_PREFIXES: [&str; 10] =
    ["com.sun.", "file.", "java.", "jdk.", "line.", "log4j", "logback.", "os.", "sun.", "user."];

/// Returns `***` if a value may be a secret, and otherwise the value without the passwords of URLs.
#[must_use]
pub fn mask_value<'a>(key: &str, value: &'a str) -> Cow<'a, str> {
    if is_secret(key) { MASK.into() } else { mask_urls(value) }
}

/// Masks the password in `scheme://user:password@host`, and in a parameter such as `?password=`.
fn mask_urls(text: &str) -> Cow<'_, str> {
    let Some((before, urls)) = text.split_once("://") else { return text.into() };

    let mut masked = before.to_owned();
    for part in urls.split("://") {
        let (mut url, after) = part.split_at(part.find(['\r', '\n']).unwrap_or(part.len()));
        masked.push_str("://");

        // A password may contain an unescaped `/`, `@` or space, so it extends to the last `@`.
        if let Some(at) = url.rfind('@') {
            let credentials = &url[..at];
            if mask_parameters(credentials) != credentials {
                // The `@` may be part of a parameter's password, whose end is then unknown.
                masked.extend([MASK, after]);
                continue;
            }

            // A user without a password is often a token.
            if let Some((user, _)) = credentials.split_once(':') {
                masked.extend([user, ":"]);
            }
            masked.push_str(MASK);
            url = &url[at..];
        }
        masked.extend([&mask_parameters(url), after]);
    }
    masked.into()
}

fn mask_parameters(url: &str) -> String {
    const SEPARATORS: [char; 3] = ['?', '&', ';'];

    let mut masked = String::new();
    for parameter in url.split_inclusive(SEPARATORS) {
        match parameter.split_once('=') {
            Some((name, value))
                if has_secret_keyword(name) || name.to_ascii_lowercase().ends_with("key") =>
            {
                let separator = &value[value.trim_end_matches(SEPARATORS).len()..];
                masked.extend([name, "=", MASK, separator]);
            }
            _ => masked.push_str(parameter),
        }
    }
    masked
}

fn has_secret_keyword(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    SECRET_KEYWORDS.iter().any(|word| lower.contains(word))
}

/// Whether the value of a key may be a secret.
///
/// For a known option, its row decides. An unknown key is a secret if it contains a word such as
/// `pass`. Any other unknown key is a secret too, unless it is a JVM property or resembles a
/// harmless option.
#[must_use]
pub fn is_secret(key: &str) -> bool {
    let name = key.strip_prefix("zookeeper.").unwrap_or(key);
    if let Some(row) = table::find(name) {
        return row.kind == Kind::Secret;
    }

    let is_jvm_property = || JVM_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    // Options of one family differ by only a few letters, so a misspelled secret may be closest to
    // another option of its family. The closest option must therefore be in a family without
    // secrets.
    let is_harmless = || {
        table::closest_option(name)
            .is_some_and(|near| secrets().all(|secret| family(secret.name) != family(near)))
    };
    has_secret_keyword(name) || !(is_jvm_property() || is_harmless())
}

/// Returns the part of a key that is safe to show. If the operator forgot the `=`, as in
/// `ssl.keyStore.passwordhunter2`, the secret is parsed as a part of the key. Such a key is
/// truncated to the prefix that it shares with a secret option.
#[must_use]
pub fn mask_key<'a>(key: &'a str, value: &str) -> &'a str {
    let start = if key.starts_with("zookeeper.") { "zookeeper.".len() } else { 0 };
    let name = &key[start..];
    if table::find(name).is_some() || !is_secret(name) {
        return key;
    }

    // Returns how many leading bytes the key shares with a secret option, and the length of that
    // option's name. The maximum below selects the option with the longest match.
    let common_prefix = |secret: &OptionRow| {
        let same = secret
            .name
            .bytes()
            .zip(name.bytes())
            .take_while(|(one, other)| one.eq_ignore_ascii_case(other));
        (same.count(), secret.name.len())
    };
    let (prefix_length, secret_name_length) =
        secrets().map(common_prefix).max().unwrap_or_default();

    // If a secret in the key ends with Base64 padding, the parser takes the first `=` for the
    // separator and the rest for the value. So a value of only `=` characters does not count.
    let has_value = !value.trim_start_matches('=').is_empty();
    match prefix_length {
        // The key has a value, and does not begin with the whole name of a secret option. So the
        // `=` was not forgotten, and the key contains no secret.
        _ if has_value && prefix_length < secret_name_length => key,
        // The key resembles no secret option, so all of it may be a secret.
        0 => MASK,
        _ => &key[..start + prefix_length],
    }
}

/// Returns the text of a zoo.cfg with masked secrets, also of those in comments.
#[must_use]
pub(crate) fn mask_config(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;

    while !rest.is_empty() {
        let (entry, remainder) = rest.split_at(end_of_entry(rest));
        rest = remainder;
        let line_ending = &entry[entry.trim_end_matches(['\r', '\n']).len()..];
        match masked_entry(entry) {
            Some(masked) => out.extend([&masked, line_ending]),
            None => out.push_str(&mask_urls(entry)),
        }
    }
    out
}

/// Returns the length of the first line and its continuation lines, including the line endings.
fn end_of_entry(text: &str) -> usize {
    let is_comment = text.trim_start().starts_with(['#', '!']);
    let mut end = 0;
    loop {
        let line = &text[end..];
        let length = line.find(['\r', '\n']).unwrap_or(line.len());
        let ending =
            if line[length..].starts_with("\r\n") { 2 } else { usize::from(length < line.len()) };
        end += length + ending;
        let backslashes = line[..length].bytes().rev().take_while(|byte| *byte == b'\\').count();
        if is_comment || backslashes % 2 == 0 || ending == 0 {
            return end;
        }
    }
}

/// Returns the entry with its secret masked, or `None` if it has no secret. A comment is truncated
/// after the key of the secret.
fn masked_entry(entry: &str) -> Option<String> {
    // Parses `text` as a setting. If its key passes `is_key` and is a secret, returns `begin`
    // followed by the masked setting. Text that cannot be parsed is masked entirely.
    let mask = |begin: &str, text: &str, is_key: &dyn Fn(&str) -> bool| {
        let Ok(entries) = properties::parse(text.as_bytes()) else {
            return Some(format!("{begin}{MASK}"));
        };
        let secret =
            entries.iter().find(|entry| is_key(&entry.key) && is_secret(trim(&entry.key)))?;
        Some(format!("{begin}{}={MASK}", mask_key(trim(&secret.key), trim(&secret.value))))
    };

    if !entry.trim_start().starts_with(['#', '!']) {
        return mask("", entry, &|_| true);
    }

    // A comment may contain a setting at any word. Most words are prose, though, so a word counts
    // as a key only if it looks like the name of a secret or is followed by `=`.
    let begins_word = |at: usize| {
        entry[..at].ends_with([' ', '\t', '#', '!'])
            && !entry[at..].starts_with([' ', '\t', '#', '!'])
    };
    entry.char_indices().filter(|(at, _)| begins_word(*at)).find_map(|(at, _)| {
        let (begin, text) = entry.split_at(at);
        mask(begin, text, &|key| {
            names_secret(key)
                || text.get(key.len()..).is_some_and(|rest| rest.trim_start().starts_with('='))
        })
    })
}

/// Whether a word of a comment looks like the key of a secret: it contains one of
/// [`SECRET_KEYWORDS`], or begins with the family of a secret option.
fn names_secret(word: &str) -> bool {
    let lower = word.to_ascii_lowercase();
    has_secret_keyword(word)
        || secrets().any(|secret| {
            let family = family(secret.name).to_ascii_lowercase();
            lower.strip_prefix(&family).is_some_and(|rest| rest.starts_with('.'))
        })
}

fn secrets() -> impl Iterator<Item = &'static OptionRow> {
    table::rows().filter(|row| row.kind == Kind::Secret)
}

/// Returns a name up to its last dot.
fn family(name: &str) -> &str {
    name.rfind('.').map_or("", |dot| &name[..dot])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_key_is_treated_as_a_secret() {
        for key in [
            "ssl.keyStore.password",
            "zookeeper.ssl.keyStore.pasword",
            "ssl.trustStore.pasword",
            "ssl.keyStore.pass",
            "ssl.quorum.keyStore.pwd",
            "SSL.KEYSTORE.PW",
            "sssl.keyStroe.pw",
            "metricsProvider.ssl.keyStore.passwort",
            "DigestAuthenticationProvider.superDigst",
            "SASLAuthenticationProvider.superPw",
            "javax.net.ssl.keyStorePassword",
            "my.own.key",
        ] {
            assert!(is_secret(key), "{key}");
        }
        for key in [
            "clientPort",
            "maxClientCnxn",
            "zookeeper.ssl.keyStore.location",
            "ssl.keyStore.passwordPath",
            "oxkeeper.session.secretFile",
            "connection_throttle_tokens",
            "authProvider.sasl",
            "server.1",
            "java.io.tmpdir",
            "com.sun.management.jmxremote.port",
        ] {
            assert!(!is_secret(key), "{key}");
        }
    }

    #[test]
    fn password_in_a_url_is_masked() {
        for (value, expected) in [
            ("https://ops:S@proxy:3128/a", "https://ops:***@proxy:3128/a"),
            ("redis://:S@host", "redis://:***@host"),
            ("http://ops:S/S@S S:S@[::1]:80", "http://ops:***@[::1]:80"),
            ("a://u:S@one,b://v:S@two", "a://u:***@one,b://v:***@two"),
            ("jdbc:x://db:1/a?user=u&Password=S&b=1", "jdbc:x://db:1/a?user=u&Password=***&b=1"),
            ("jdbc:x://db/a?user=u&password=S@S", "jdbc:x://***"),
            ("jdbc:x://db:1/a?password=S@S", "jdbc:x://***"),
            ("jdbc:x://db;pwd=S", "jdbc:x://db;pwd=***"),
            ("https://S@host:8080/a?b=c&apiKey=S", "https://***@host:8080/a?b=c&apiKey=***"),
            ("zk/host:1@REALM", "zk/host:1@REALM"),
        ] {
            assert_eq!(mask_value("java.naming.provider.url", value), expected);
        }
        assert_eq!(mask_config("java.a=x://u:S@h\r\n# a@b"), "java.a=x://u:***@h\r\n# a@b");
    }

    #[test]
    fn secret_appended_to_a_key_is_not_shown() {
        for (key, value, expected) in [
            ("ssl.keyStore.passwordSeCrEt", "", "ssl.keyStore.password"),
            ("zookeeper.ssl.keyStore.passwordSeC", "rEt", "zookeeper.ssl.keyStore.password"),
            ("ssl.keyStore.paswordSeCrEt", "==", "ssl.keyStore.pas"),
            ("ssl.keyStore.pasword", "SeCrEt", "ssl.keyStore.pasword"),
            ("XSeCrEt", "", "***"),
            ("maxClientCnxn", "", "maxClientCnxn"),
            ("ssl.keyStore.passwordPath", "", "ssl.keyStore.passwordPath"),
        ] {
            assert_eq!(mask_key(key, value), expected, "{key}={value}");
        }
    }

    #[test]
    fn secrets_are_masked_in_every_line_syntax() {
        for (text, expected) in [
            (
                "clientPort=2181\r\nssl.keyStore.pasword : S\r\nsnapCount 5",
                "clientPort=2181\r\nssl.keyStore.pasword=***\r\nsnapCount 5",
            ),
            (
                "clientPort=1\rssl.keyStore.password=S\rtickTime=1",
                "clientPort=1\rssl.keyStore.password=***\rtickTime=1",
            ),
            (
                "ssl.keyStore.password=\\\n  S\\\r\n S\ntickTime=1\n",
                "ssl.keyStore.password=***\ntickTime=1\n",
            ),
            ("ssl.keyStore.pass\\\n  word=S\n", "ssl.keyStore.password=***\n"),
            (
                "ssl.keyStore.p\\u0061ssword=S\\\\\ntickTime=1",
                "ssl.keyStore.password=***\ntickTime=1",
            ),
            ("  ssl.keyStore.passwordS\n", "ssl.keyStore.password=***\n"),
            ("#ssl.keyStore.password=S\\\ntickTime=1", "#ssl.keyStore.password=***\ntickTime=1"),
            ("# before: ssl.trustStore.pw S", "# before: ssl.trustStore.pw=***"),
            (
                "# See http://localhost/?a=b, or Note: it\n\n#tickTime=1\n",
                "# See http://localhost/?a=b, or Note: it\n\n#tickTime=1\n",
            ),
        ] {
            assert_eq!(mask_config(text), expected, "{text:?}");
        }
    }
}
