//! Indents JSON by changing only the whitespace between its tokens. Parsing it into values would
//! round large numbers, reorder keys and drop duplicate ones.

use crate::MAX_DEPTH;
use crate::output::Output;
use serde::de::IgnoredAny;
use std::fmt;

/// The longest array of numbers that stays on one line, such as a Kafka replica list.
const MAX_INLINE_ITEMS: usize = 8;

/// Returns whether the text is a valid object or array within the depth limit.
pub(crate) fn is_document(text: &str) -> bool {
    text.trim_ascii_start().starts_with(['{', '['])
        && serde_json::from_str::<IgnoredAny>(text).is_ok()
        && is_within_depth_limit(text)
}

fn is_within_depth_limit(document: &str) -> bool {
    let mut depth = 0;
    for token in Tokens(document) {
        match token {
            "{" | "[" if depth == MAX_DEPTH => return false,
            "{" | "[" => depth += 1,
            "}" | "]" => depth -= 1,
            _ => {}
        }
    }
    true
}

/// Writes a text that [`is_document`] has accepted.
pub(crate) fn write(out: &mut Output, document: &str) -> fmt::Result {
    let mut tokens = Tokens(document);
    let mut depth = 0;
    let mut is_inline = false;

    while let Some(token) = tokens.next() {
        if matches!(token, "}" | "]") && !is_inline {
            depth -= 1;
            out.newline(depth)?;
        }
        out.push(token)?;

        match token {
            "{" | "[" if fits_one_line(tokens.clone()) => is_inline = true,
            "{" | "[" => {
                depth += 1;
                out.newline(depth)?;
            }
            "}" | "]" => is_inline = false,
            "," if !is_inline => out.newline(depth)?,
            "," | ":" => out.push(' ')?,
            _ => {}
        }
    }
    Ok(())
}

/// Returns whether the array or object that was just opened is short and contains no strings,
/// arrays or objects. `contents` are the tokens after its opening bracket.
fn fits_one_line(contents: Tokens<'_>) -> bool {
    // Each item is followed by one more token: a comma or the closing bracket.
    contents
        .take(2 * MAX_INLINE_ITEMS)
        .take_while(|token| !token.starts_with(['"', '{', '[']))
        .any(|token| matches!(token, "}" | "]"))
}

/// The remaining tokens of valid JSON, as they were written.
#[derive(Clone)]
struct Tokens<'a>(&'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let text = self.0.trim_ascii_start();
        let length = match text.as_bytes().first()? {
            b'{' | b'}' | b'[' | b']' | b',' | b':' => 1,
            b'"' => string_length(text.as_bytes())?,
            _ => text.find([',', '}', ']'])?,
        };
        self.0 = &text[length..];
        Some(text[..length].trim_ascii_end())
    }
}

/// Returns the length of the leading string literal, including its quotes.
fn string_length(text: &[u8]) -> Option<usize> {
    let mut offset = 1;
    loop {
        match text.get(offset)? {
            b'"' => return Some(offset + 1),
            b'\\' => offset += 2,
            _ => offset += 1,
        }
    }
}
