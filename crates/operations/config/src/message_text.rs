//! Makes the text of zoo.cfg legible in messages. The file is read as ISO-8859-1, as in Java, but
//! nearly always saved as UTF-8, so each character that is not ASCII arrives as several wrong ones.

use oxkeeper_base::escape::{Escaped, Notation};

/// Decodes each sequence of characters that is UTF-8 read as ISO-8859-1. All other text stays.
pub(crate) fn repair_utf8(text: &str) -> String {
    let mut output = String::with_capacity(text.len());
    // ISO-8859-1 maps each byte to the character with the same number, so characters up to U+00FF
    // are turned back into bytes. `flush` decodes a run of them as UTF-8, and keeps the invalid
    // ones as they were.
    let mut bytes = Vec::new();
    let flush = |bytes: &mut Vec<u8>, output: &mut String| {
        for chunk in bytes.utf8_chunks() {
            output.push_str(chunk.valid());
            output.extend(chunk.invalid().iter().map(|byte| char::from(*byte)));
        }
        bytes.clear();
    };

    for character in text.chars() {
        if let Ok(byte) = u8::try_from(character) {
            bytes.push(byte);
        } else {
            flush(&mut bytes, &mut output);
            output.push(character);
        }
    }

    flush(&mut bytes, &mut output);
    output
}

/// Returns a message with [repaired](repair_utf8) text and escaped control characters. Occurrences
/// of the `verbatim` strings are not repaired: they are paths on the disk, and the repaired text
/// would name a different path.
pub(crate) fn sanitize_message(text: &str, verbatim: &[String]) -> String {
    Escaped::new(repair_utf8_except(text, verbatim), Notation::Rust)
        .except(&['\n', '\t'])
        .to_string()
}

/// Repairs the text between the occurrences of the `verbatim` strings. It splits at the first
/// string, and handles the remaining strings recursively.
fn repair_utf8_except(text: &str, verbatim: &[String]) -> String {
    let Some((kept, others)) = verbatim.split_first() else { return repair_utf8(text) };
    let parts: Vec<String> =
        text.split(kept).map(|part| repair_utf8_except(part, others)).collect();
    parts.join(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn as_latin1(text: &str) -> String {
        text.bytes().map(char::from).collect()
    }

    #[test]
    fn only_utf8_misread_as_latin1_is_decoded() {
        for text in ["plain", "端口 # 注意", "grüße 𝄞"] {
            assert_eq!(repair_utf8(&as_latin1(text)), text);
            assert_eq!(repair_utf8(text), text);
        }
        assert_eq!(repair_utf8(&format!("/é/配置: {}", as_latin1("目录"))), "/é/配置: 目录");
    }

    #[test]
    fn messages_keep_paths_verbatim_and_escape_control_characters() {
        let path = as_latin1("/ä");
        let text = format!("{} {path}/myid \x1b[2J", as_latin1("ä"));
        assert_eq!(sanitize_message(&text, &[path]), "ä /Ã¤/myid \\u{1b}[2J");
    }
}
