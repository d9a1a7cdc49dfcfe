//! Makes the text of zoo.cfg legible in messages. The file is read as ISO-8859-1, as in Java, but
//! nearly always saved as UTF-8, so each character that is not ASCII arrives as several wrong ones.

use oxkeeper_base::escape::{Escaped, Notation};

/// Decodes each sequence of characters that is UTF-8 read as ISO-8859-1. All other text stays.
pub fn decoded(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    let mut bytes = Vec::new();
    let flush = |bytes: &mut Vec<u8>, shown: &mut String| {
        for chunk in bytes.utf8_chunks() {
            shown.push_str(chunk.valid());
            shown.extend(chunk.invalid().iter().map(|byte| char::from(*byte)));
        }
        bytes.clear();
    };
    for character in text.chars() {
        if let Ok(byte) = u8::try_from(character) {
            bytes.push(byte);
        } else {
            flush(&mut bytes, &mut shown);
            shown.push(character);
        }
    }
    flush(&mut bytes, &mut shown);
    shown
}

/// Returns a message with [`decoded`] text and escaped control characters. The `verbatim` parts are
/// not decoded: they are paths on the disk, and the decoded text would name another place.
pub fn message(text: &str, verbatim: &[String]) -> String {
    Escaped::new(decoded_around(text, verbatim), Notation::Rust).keeping(&['\n', '\t']).to_string()
}

fn decoded_around(text: &str, verbatim: &[String]) -> String {
    let Some((kept, others)) = verbatim.split_first() else { return decoded(text) };
    let parts: Vec<String> = text.split(kept).map(|part| decoded_around(part, others)).collect();
    parts.join(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn as_read(text: &str) -> String {
        text.bytes().map(char::from).collect()
    }

    #[test]
    fn only_utf8_misread_as_latin1_is_decoded() {
        for text in ["plain", "端口 # 注意", "grüße 𝄞"] {
            assert_eq!(decoded(&as_read(text)), text);
            assert_eq!(decoded(text), text);
        }
        assert_eq!(decoded(&format!("/é/配置: {}", as_read("目录"))), "/é/配置: 目录");
    }

    #[test]
    fn messages_keep_paths_verbatim_and_escape_control_characters() {
        let path = as_read("/ä");
        let text = format!("{} {path}/myid \x1b[2J", as_read("ä"));
        assert_eq!(message(&text, &[path]), "ä /Ã¤/myid \\u{1b}[2J");
    }
}
