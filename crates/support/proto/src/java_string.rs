//! Decodes and encodes strings as Java does.
//!
//! Malformed UTF-8 becomes U+FFFD, with as many replacement characters as Java's decoder produces.
//! Rust's decoder can produce a different number. ZooKeeper encodes each UTF-16 code unit by itself
//! (CESU-8), so that a character beyond U+FFFF takes two sequences of three bytes.

use ascii::AsAsciiStr as _;
use std::borrow::Cow;

/// Decodes bytes as Java's `new String(bytes, UTF_8)` does.
#[inline]
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    match bytes.as_ascii_str() {
        Ok(text) => Cow::Borrowed(text.as_str()),
        Err(_) => decode_non_ascii(bytes),
    }
}

#[cold]
fn decode_non_ascii(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => Cow::Owned(decode_malformed(bytes)),
    }
}

/// Does the same as `is_ascii` of slices, and is faster for the few bytes of most paths.
#[inline]
pub fn is_ascii(bytes: &[u8]) -> bool {
    const HIGH: u64 = 0x8080_8080_8080_8080;
    let Some(last) = bytes.last_chunk::<8>() else { return bytes.is_ascii() };

    // `last` covers the bytes after the last whole 8-byte word. It may overlap that word, which
    // does not change the result.
    let (words, _) = bytes.as_chunks::<8>();
    let all_bits =
        words.iter().fold(u64::from_ne_bytes(*last), |all, word| all | u64::from_ne_bytes(*word));
    all_bits & HIGH == 0
}

/// Encodes a string as ZooKeeper does.
#[inline]
pub fn encode(text: &str) -> Cow<'_, [u8]> {
    // Only four-byte sequences differ from UTF-8. They begin with 0xf0 or more.
    if text.is_ascii() || text.bytes().all(|b| b < 0xf0) {
        return Cow::Borrowed(text.as_bytes());
    }

    let mut out = Vec::with_capacity(text.len() * 3 / 2);
    let mut units = [0; 2];
    for c in text.chars() {
        if (c as u32) < 0x1_0000 {
            out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        } else {
            for unit in c.encode_utf16(&mut units) {
                // Each surrogate becomes a three-byte sequence.
                out.push(0xe0 | (*unit >> 12) as u8);
                out.push(0x80 | (*unit >> 6 & 0x3f) as u8);
                out.push(0x80 | (*unit & 0x3f) as u8);
            }
        }
    }
    Cow::Owned(out)
}

/// The result of decoding one UTF-8 sequence. Lengths are in bytes.
enum Step {
    /// A character, and its length.
    Character(char, usize),
    /// A malformed sequence, and its length.
    Malformed(usize),
    /// An incomplete sequence that reaches to the end.
    Truncated,
}

fn decode_malformed(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 8);
    let mut rest = bytes;
    while !rest.is_empty() {
        match step(rest) {
            Step::Character(c, taken) => {
                out.push(c);
                rest = &rest[taken..];
            }
            Step::Malformed(taken) => {
                out.push(char::REPLACEMENT_CHARACTER);
                rest = &rest[taken..];
            }
            Step::Truncated => {
                out.push(char::REPLACEMENT_CHARACTER);
                break;
            }
        }
    }
    out
}

fn is_continuation(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

/// Returns whether the second byte of a three-byte sequence is no continuation, or makes the
/// sequence overlong.
fn second_of_three_is_wrong(first: u8, second: u8) -> bool {
    (first == 0xe0 && second & 0xe0 == 0x80) || !is_continuation(second)
}

/// Returns whether the second byte of a four-byte sequence is no continuation, or leads outside of
/// U+10000..U+10FFFF.
fn second_of_four_is_wrong(first: u8, second: u8) -> bool {
    (first == 0xf0 && !(0x90..=0xbf).contains(&second))
        || (first == 0xf4 && second & 0xf0 != 0x80)
        || !is_continuation(second)
}

/// Decodes the first sequence of `bytes`, which must not be empty.
fn step(bytes: &[u8]) -> Step {
    let first = bytes[0];
    match first {
        0x00..=0x7f => Step::Character(char::from(first), 1),
        0xc2..=0xdf => match bytes.get(1) {
            None => Step::Truncated,
            Some(second) if is_continuation(*second) => character(bytes, 2),
            Some(_) => Step::Malformed(1),
        },
        0xe0..=0xef => match (bytes.get(1), bytes.get(2)) {
            (Some(second), _) if second_of_three_is_wrong(first, *second) => Step::Malformed(1),
            (Some(_), Some(third)) if is_continuation(*third) => character(bytes, 3),
            (Some(_), Some(_)) => Step::Malformed(2),
            _ => Step::Truncated,
        },
        0xf0..=0xf7 => match (bytes.get(1), bytes.get(2), bytes.get(3)) {
            _ if first > 0xf4 => Step::Malformed(1),
            (Some(second), _, _) if second_of_four_is_wrong(first, *second) => Step::Malformed(1),
            (_, Some(third), _) if !is_continuation(*third) => Step::Malformed(2),
            (_, _, Some(fourth)) if is_continuation(*fourth) => character(bytes, 4),
            (_, _, Some(_)) => Step::Malformed(3),
            _ => Step::Truncated,
        },
        _ => Step::Malformed(1),
    }
}

/// Decodes a sequence of the right form. An encoded surrogate is malformed as a whole.
fn character(bytes: &[u8], length: usize) -> Step {
    match std::str::from_utf8(&bytes[..length]).ok().and_then(|s| s.chars().next()) {
        Some(c) => Step::Character(c, length),
        None => Step::Malformed(length),
    }
}

/// Computes `String.hashCode`, which decides the order of Java's hash tables.
pub fn hash(text: &str) -> u32 {
    hash_utf8(text.as_bytes())
}

/// Returns the bucket of a key in a `java.util.Properties` (since Java 9) with this many keys. Java
/// lists the keys in the order of their buckets.
pub fn properties_bucket(key: &str, keys: usize) -> usize {
    let mut buckets = 16;
    while keys >= buckets / 4 * 3 {
        buckets *= 2;
    }

    let hash = hash(key);
    (hash ^ (hash >> 16)) as usize & 0x7fff_ffff & (buckets - 1)
}

/// Works like [`hash`], without validating ASCII text first.
///
/// # Panics
/// The text is not UTF-8.
#[inline]
pub fn hash_utf8(text: &[u8]) -> u32 {
    let step = |hash: u32, unit: u32| hash.wrapping_mul(31).wrapping_add(unit);
    if !text.is_ascii() {
        let text = std::str::from_utf8(text).expect("the text is UTF-8");
        return text.encode_utf16().fold(0, |hash, unit| step(hash, unit.into()));
    }

    // This does four steps at once.
    let (fours, rest) = text.as_chunks::<4>();
    let by_four = |hash: u32, four: &[u8; 4]| {
        let [a, b, c, d] = four.map(u32::from);
        hash.wrapping_mul(31 * 31 * 31 * 31)
            .wrapping_add(a * (31 * 31 * 31) + b * (31 * 31) + c * 31 + d)
    };
    rest.iter().fold(fours.iter().fold(0, by_four), |hash, byte| step(hash, (*byte).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn supplementary_characters_are_written_as_two_surrogates() {
        assert_eq!(&*encode("a\u{1F600}b"), b"a\xed\xa0\xbd\xed\xb8\x80b");
        assert!(matches!(encode("/plain \u{ffff}"), Cow::Borrowed(_)));
    }

    #[test]
    fn a_non_ascii_byte_is_detected_at_any_position() {
        for length in 0..40 {
            let mut bytes = vec![b'a'; length];
            assert!(is_ascii(&bytes));
            for at in 0..length {
                bytes[at] = 0x80;
                assert!(!is_ascii(&bytes), "{at} of {length}");
                bytes[at] = b'a';
            }
        }
    }

    #[test]
    fn malformed_utf8_is_decoded_as_in_java() {
        for (bytes, expected) in [
            (&b"\xed\xa0\x80"[..], "\u{fffd}"),
            (b"\xed\xa0\xbd\xed\xb8\x80", "\u{fffd}\u{fffd}"),
            (b"\xc0\x80", "\u{fffd}\u{fffd}"),
            (b"\xe2\x82", "\u{fffd}"),
            (b"\xe2\x82x", "\u{fffd}x"),
            (b"\xf0\x9f\x98", "\u{fffd}"),
            (b"\xf5\x80\x80\x80", "\u{fffd}\u{fffd}\u{fffd}\u{fffd}"),
            (b"a\xffb", "a\u{fffd}b"),
        ] {
            assert_eq!(decode(bytes), expected, "{bytes:x?}");
        }
    }

    #[test]
    fn hashes_equal_those_of_java() {
        let hashes = ["", "abc", "zookeeper", "é😀"].map(|text| hash(text).cast_signed());
        assert_eq!(hashes, [0, 96_354, 1_600_681_804, 1_996_812]);
    }
}
