//! A parser for `.properties` files that keeps line numbers.
//!
//! ZooKeeper reads zoo.cfg and the dynamic configuration file with `Properties.load(InputStream)`.
//! This parser follows the rules of that method in JDK 17; the vectors in
//! `compat-tests/vectors/config` compare both.
//!
//! A *logical line* is the text of one entry. It continues on the next line of the file if a line
//! ends with an unescaped backslash. *Whitespace* is space, tab and form feed. Parsing has three
//! steps: read a logical line, split it into key and value, and resolve the escapes in both.

/// One `key = value` of a file. A key may occur more than once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The unescaped key, not trimmed.
    pub key: String,
    /// The unescaped value, not trimmed.
    pub value: String,
    /// Number of the first line of the entry, from 1.
    pub line: usize,
}

/// A malformed `\uXXXX`, the only error that `Properties.load` reports.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed \\uXXXX escape: four hexadecimal digits must follow \\u")]
pub struct PropertiesError {
    /// Number of the first line of the entry, from 1.
    pub line: usize,
}

/// Parses a file in ISO-8859-1, the encoding that Java assumes. Unpaired surrogates become U+FFFD.
///
/// # Errors
/// A `\u` escape without four hexadecimal digits.
pub fn parse(text: &[u8]) -> Result<Vec<Entry>, PropertiesError> {
    let mut lines = LogicalLines { text, position: 0, line: 1 };
    let mut logical = Vec::new();
    let mut entries = Vec::new();
    while let Some(line) = lines.next_into(&mut logical) {
        let (key_end, value_start) = split(&logical);
        let malformed = || PropertiesError { line };
        entries.push(Entry {
            key: unescape(&logical[..key_end]).ok_or_else(malformed)?,
            value: unescape(&logical[value_start..]).ok_or_else(malformed)?,
            line,
        });
    }
    Ok(entries)
}

/// Parses text that is decoded already, as `Properties.load(Reader)` does.
///
/// # Errors
/// A `\u` escape without four hexadecimal digits.
pub fn parse_text(text: &str) -> Result<Vec<Entry>, PropertiesError> {
    // `parse` reads ISO-8859-1, so each UTF-16 unit above 0xff is rewritten as `\uXXXX`.
    let mut bytes = Vec::with_capacity(text.len());
    let mut after_backslash = false;

    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) => bytes.push(byte),
            // Java ignores a backslash before such a character. That backslash is already in
            // `bytes`, so it is reused for the `\u` escape. A second one would form `\\`.
            Err(_) if after_backslash => bytes.extend(format!("u{unit:04x}").bytes()),
            Err(_) => bytes.extend(format!("\\u{unit:04x}").bytes()),
        }
        after_backslash = unit == u16::from(b'\\') && !after_backslash;
    }
    parse(&bytes)
}

/// The three bytes of the UTF-8 byte order mark, decoded as ISO-8859-1. Like Java, [`parse`] does
/// not skip the mark, so the first key of such a file begins with this text.
pub const BYTE_ORDER_MARK: &str = "\u{ef}\u{bb}\u{bf}";

/// Returns whether a file seems to be UTF-16, with or without a byte order mark.
#[must_use]
pub fn is_utf16(text: &[u8]) -> bool {
    match text {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        // Without a byte order mark: an ASCII character in UTF-16 has exactly one zero byte.
        [first, second, ..] => (*first == 0) != (*second == 0),
        _ => false,
    }
}

/// Takes text that was decoded as ISO-8859-1, and decodes its original bytes as UTF-8 instead.
/// Returns `None` if the bytes are not valid UTF-8, or if they are ASCII, so that nothing would
/// change.
#[must_use]
pub fn as_utf8(latin1: &str) -> Option<String> {
    let bytes: Option<Vec<u8>> =
        latin1.chars().map(|character| u8::try_from(character).ok()).collect();
    String::from_utf8(bytes?).ok().filter(|utf8| !utf8.is_ascii())
}

/// Trims like `String.trim()` of Java: all characters up to U+0020, and no other white space.
#[must_use]
pub fn trim(text: &str) -> &str {
    text.trim_matches(|character| character <= ' ')
}

/// Escapes a value for a `.properties` file: backslashes, and everything except printable ASCII.
/// Spaces are not escaped, so [`parse`] drops leading spaces when it reads the value back.
#[must_use]
pub fn escape_value(value: &str) -> String {
    let unit = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(unit).collect()
}

/// Joins continued lines and skips comments and blank lines.
struct LogicalLines<'a> {
    text: &'a [u8],
    /// The offset of the next byte in `text`.
    position: usize,
    line: usize,
}

impl LogicalLines<'_> {
    /// Reads the next logical line into `logical`, without resolving its escapes. Returns the
    /// number of its first line in the file, or `None` at the end of the file.
    fn next_into(&mut self, logical: &mut Vec<u8>) -> Option<usize> {
        logical.clear();
        // True at the start of each line of the file, until its first byte that is not whitespace.
        let mut skips_whitespace = true;
        // True at the start of a continuation line, where an empty line ends the entry.
        let mut is_continuation = false;
        let mut after_backslash = false;
        let mut first_line = self.line;

        while let Some(&byte) = self.text.get(self.position) {
            self.position += 1;
            let is_last_byte = self.position == self.text.len();
            if byte == b'\n' || byte == b'\r' {
                if byte == b'\r' && self.text.get(self.position) == Some(&b'\n') {
                    self.position += 1;
                }
                self.line += 1;
            }

            if skips_whitespace {
                if matches!(byte, b' ' | b'\t' | b'\x0c') {
                    continue;
                }
                if !is_continuation && matches!(byte, b'\r' | b'\n') {
                    continue;
                }
                skips_whitespace = false;
                is_continuation = false;
            }

            if logical.is_empty() {
                if matches!(byte, b'#' | b'!') {
                    self.skip_comment();
                    skips_whitespace = true;
                    continue;
                }
                first_line = self.line;
            }

            if byte != b'\n' && byte != b'\r' {
                logical.push(byte);
                after_backslash = byte == b'\\' && !after_backslash;
            } else if logical.is_empty() {
                skips_whitespace = true;
            } else if after_backslash {
                // The entry continues on the next line, without this backslash.
                logical.pop();
                if is_last_byte {
                    // The file ends with a backslash and a single CR or LF. Java then returns the
                    // logical line even if it is empty, which yields an entry with an empty key. It
                    // does not do so for CR LF, and `is_last_byte` is false for that CR.
                    return Some(first_line);
                }
                skips_whitespace = true;
                is_continuation = true;
                after_backslash = false;
            } else {
                return Some(first_line);
            }
        }

        if logical.is_empty() {
            return None;
        }
        // A backslash at the very end of the file has nothing to escape.
        if after_backslash {
            logical.pop();
        }
        Some(first_line)
    }

    /// Skips the rest of the line.
    fn skip_comment(&mut self) {
        while let Some(&byte) = self.text.get(self.position) {
            self.position += 1;
            if byte == b'\n' || byte == b'\r' {
                if byte == b'\r' && self.text.get(self.position) == Some(&b'\n') {
                    self.position += 1;
                }
                self.line += 1;
                return;
            }
        }
    }
}

/// Returns the end of the key and the start of the value in a logical line. The separator is `=` or
/// `:` with optional whitespace around it, or whitespace alone.
fn split(logical: &[u8]) -> (usize, usize) {
    let mut after_backslash = false;
    let mut key_end = logical.len();
    for (index, &byte) in logical.iter().enumerate() {
        if !after_backslash && matches!(byte, b'=' | b':' | b' ' | b'\t' | b'\x0c') {
            key_end = index;
            break;
        }
        after_backslash = byte == b'\\' && !after_backslash;
    }

    let mut value_start = key_end;
    let mut has_separator = false;
    while let Some(&byte) = logical.get(value_start) {
        match byte {
            b' ' | b'\t' | b'\x0c' => {}
            b'=' | b':' if !has_separator => has_separator = true,
            _ => break,
        }
        value_start += 1;
    }
    (key_end, value_start)
}

/// Resolves escapes. Returns `None` for a malformed `\u`.
fn unescape(escaped: &[u8]) -> Option<String> {
    if !escaped.contains(&b'\\') {
        return Some(escaped.iter().map(|&byte| char::from(byte)).collect());
    }

    let mut units: Vec<u16> = Vec::with_capacity(escaped.len());
    let mut bytes = escaped.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            units.push(u16::from(byte));
            continue;
        }
        match bytes.next() {
            None => break,
            Some(b'u') => {
                let mut unit = 0;
                for _ in 0..4 {
                    let digit = char::from(bytes.next()?).to_digit(16)?;
                    unit = unit << 4 | u16::try_from(digit).ok()?;
                }
                units.push(unit);
            }
            Some(b't') => units.push(u16::from(b'\t')),
            Some(b'n') => units.push(u16::from(b'\n')),
            Some(b'r') => units.push(u16::from(b'\r')),
            Some(b'f') => units.push(0x0c),
            Some(other) => units.push(u16::from(other)),
        }
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_have_the_number_of_their_first_line() {
        let text = b"# one\n\na=1\r\nb=\\\r\n   2\n!c\n\\\n\\\nd=\\\n\\\n3\r\re=5";
        let found: Vec<_> = parse(text)
            .unwrap()
            .into_iter()
            .map(|entry| (entry.key, entry.value, entry.line))
            .collect();
        let expected = [("a", "1", 3), ("b", "2", 4), ("d", "3", 9), ("e", "5", 13)];
        assert_eq!(found, expected.map(|(key, value, line)| (key.into(), value.into(), line)));
    }

    #[test]
    fn errors_have_the_number_of_their_line() {
        assert_eq!(parse(b"a=1\nb=\\u12g4\n"), Err(PropertiesError { line: 2 }));
        assert_eq!(parse(b"a=1\n\nb\\u12=4\n"), Err(PropertiesError { line: 3 }));
    }

    #[test]
    fn escaped_values_are_read_back() {
        let value = "a\\b =:#\n\u{e4}\u{1f600}";
        assert_eq!(escape_value(value), r"a\\b =:#\u000a\u00e4\ud83d\ude00");
        let entries = parse(format!("key={}", escape_value(value)).as_bytes()).unwrap();
        assert_eq!(entries[0].value, value);
    }

    #[test]
    fn decoded_text_keeps_its_characters() {
        let entries = parse_text("k=\u{e4}\u{20ac}\\\u{20ac}\\\\\u{1f600}").unwrap();
        assert_eq!(entries[0].value, "\u{e4}\u{20ac}\u{20ac}\\\u{1f600}");
    }

    #[test]
    fn trims_as_java_does() {
        for (text, trimmed) in [
            (" a ", "a"),
            ("\u{1}\ta b\u{b}\n", "a b"),
            ("\u{a0}a\u{a0}", "\u{a0}a\u{a0}"),
            (" ", ""),
        ] {
            assert_eq!(trim(text), trimmed, "{text:?}");
        }
    }
}
