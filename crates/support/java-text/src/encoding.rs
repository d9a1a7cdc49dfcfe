//! Detects the encoding of text files and decodes them. Notepad may begin UTF-8 with a byte order
//! mark, and PowerShell writes UTF-16; Java reads neither.

use crate::properties::is_utf16;
use std::borrow::Cow;

/// The byte order mark. In concatenated files it can also occur in the middle.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the text of a file in UTF-8 or UTF-16, without its byte order mark. Malformed sequences
/// become U+FFFD.
#[must_use]
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    if !is_utf16(bytes) {
        return String::from_utf8_lossy(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes));
    }

    // Without a byte order mark, assume that the first character is ASCII. Its zero byte then comes
    // first in big-endian order.
    let is_big_endian = matches!(bytes, [0xfe, 0xff, ..] | [0, ..]);
    let units = bytes.chunks(2).map(|pair| match *pair {
        [high, low] if is_big_endian => u16::from_be_bytes([high, low]),
        [low, high] => u16::from_le_bytes([low, high]),
        _ => char::REPLACEMENT_CHARACTER as u16,
    });
    let text = char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER));
    text.skip_while(|&c| c == BYTE_ORDER_MARK).collect()
}

/// Returns whether a file shows its encoding: by a byte order mark, or by the zeros of UTF-16.
#[must_use]
pub fn declares_encoding(bytes: &[u8]) -> bool {
    is_utf16(bytes) || bytes.starts_with(b"\xef\xbb\xbf")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_gives_the_same_text() {
        let text = "a\u{e4}\u{20ac}\u{1f600}\r\n";
        for saved in [text.to_owned(), format!("{BYTE_ORDER_MARK}{text}")] {
            assert_eq!(decode(saved.as_bytes()), text);
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = saved.encode_utf16().flat_map(order).collect();
                assert_eq!(decode(&bytes), text);
            }
        }
        assert_eq!(decode(b"\xff\xfea\0b"), "a\u{fffd}");
    }
}
