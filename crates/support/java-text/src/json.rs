//! JSON strings as Jackson writes them.

use std::fmt::{self, Write as _};

/// Formats a text as the inside of a JSON string, without the quotes around it. Unlike
/// `serde_json`, Jackson writes hexadecimal digits in upper case.
pub struct Escaped<'a>(pub &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '"' | '\\' => write!(f, "\\{character}"),
                '\u{8}' => f.write_str("\\b"),
                '\t' => f.write_str("\\t"),
                '\n' => f.write_str("\\n"),
                '\u{c}' => f.write_str("\\f"),
                '\r' => f.write_str("\\r"),
                '\0'..='\u{1f}' => write!(f, "\\u{:04X}", u32::from(character)),
                _ => f.write_char(character),
            }?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_escaped_as_by_jackson() {
        assert_eq!(
            Escaped("a\"b\\c/\u{8}\t\n\u{c}\r\u{1b}\0é\u{7f}").to_string(),
            "a\\\"b\\\\c/\\b\\t\\n\\f\\r\\u001B\\u0000é\u{7f}"
        );
    }
}
