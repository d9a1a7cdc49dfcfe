//! Distinguishes text from binary data.

use crate::output::Output;
use std::fmt;

/// Returns the data without its byte order mark, if it is text.
pub(crate) fn parse(data: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(data).ok()?;
    let is_binary = data.iter().any(|byte| *byte < b' ' && !matches!(byte, b'\t' | b'\n' | b'\r'));
    (!is_binary).then(|| text.strip_prefix('\u{feff}').unwrap_or(text))
}

/// Removes a UTF-8 sequence that truncation has left incomplete.
pub(crate) fn without_partial_character(data: &[u8]) -> &[u8] {
    match std::str::from_utf8(data) {
        Err(error) if error.error_len().is_none() => &data[..error.valid_up_to()],
        _ => data,
    }
}

/// Returns the text as a JSON string literal. Its newlines and quotes are escaped, so that it
/// cannot be mistaken for further protobuf fields.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Writes the lines of a text, which may end in LF or CRLF.
pub(crate) fn write(out: &mut Output, text: &str) -> fmt::Result {
    for line in text.lines() {
        out.line(0, line)?;
    }
    Ok(())
}
