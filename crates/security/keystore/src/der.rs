//! A minimal ASN.1 reader and writer.
//!
//! The reader accepts DER, and the two BER features that occur in PKCS12 files: indefinite lengths,
//! and constructed strings, which are split into several elements. The writer encodes the few
//! structures that are needed to rebuild private keys.

use std::borrow::Cow;

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const NULL: u8 = 0x05;
pub(crate) const OID: u8 = 0x06;
pub(crate) const UTF8_STRING: u8 = 0x0c;
pub(crate) const PRINTABLE_STRING: u8 = 0x13;
pub(crate) const T61_STRING: u8 = 0x14;
pub(crate) const IA5_STRING: u8 = 0x16;
pub(crate) const UTC_TIME: u8 = 0x17;
pub(crate) const GENERALIZED_TIME: u8 = 0x18;
pub(crate) const GENERAL_STRING: u8 = 0x1b;
pub(crate) const BMP_STRING: u8 = 0x1e;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// `[0]` and `[1]` around other elements.
pub(crate) const CONTEXT_0: u8 = 0xa0;
pub(crate) const CONTEXT_1: u8 = 0xa1;

/// The class bits of the tags `[n]`.
pub(crate) const CONTEXT_SPECIFIC: u8 = 0x80;
/// The tag bit of an element that consists of other elements.
pub(crate) const CONSTRUCTED: u8 = 0x20;
/// The bits of a tag that hold its number.
const TAG_NUMBER: u8 = 0x1f;

/// The maximum nesting of indefinite lengths and constructed strings, which bounds the recursion.
const MAX_DEPTH: u8 = 24;

/// The input is not valid ASN.1, or does not have the expected structure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// One ASN.1 element. `body` is its content, without tag and length.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Element<'a> {
    pub tag: u8,
    pub body: &'a [u8],
    /// The complete encoding, including tag and length.
    pub whole: &'a [u8],
}

/// Reads consecutive elements from a byte slice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The tag of the next element.
    pub(crate) fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    pub(crate) fn next(&mut self) -> Result<Element<'a>, Malformed> {
        let (element, rest) = split(self.rest, MAX_DEPTH)?;
        self.rest = rest;
        Ok(element)
    }

    /// The body of the next element, which must have this tag.
    pub(crate) fn expect(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        self.optional(tag)?.ok_or(Malformed)
    }

    /// The body of the next element if it has this tag.
    pub(crate) fn optional(&mut self, tag: u8) -> Result<Option<&'a [u8]>, Malformed> {
        if self.peek() != Some(tag) {
            return Ok(None);
        }
        Ok(Some(self.next()?.body))
    }

    /// Consumes the next element, which must have this tag, and returns a reader for its content.
    pub(crate) fn enter(&mut self, tag: u8) -> Result<Reader<'a>, Malformed> {
        self.expect(tag).map(Reader::new)
    }

    /// An integer from 0 to `u32::MAX`.
    pub(crate) fn number(&mut self) -> Result<u32, Malformed> {
        let body = self.expect(INTEGER)?;
        let digits = body.strip_prefix(&[0]).unwrap_or(body);
        if body.is_empty() || body[0] & 0x80 != 0 || digits.len() > 4 {
            return Err(Malformed);
        }
        Ok(digits.iter().fold(0, |value, &digit| value << 8 | u32::from(digit)))
    }

    /// Reads an `OCTET STRING`, primitive or constructed.
    pub(crate) fn octets(&mut self) -> Result<Cow<'a, [u8]>, Malformed> {
        let element = self.next()?;
        if element.tag & TAG_NUMBER != OCTET_STRING {
            return Err(Malformed);
        }
        join_constructed(element, MAX_DEPTH)
    }
}

/// Returns the content of a string element, and concatenates the segments of a constructed one. The
/// caller must have checked the tag.
pub(crate) fn join_constructed(
    element: Element<'_>,
    max_depth: u8,
) -> Result<Cow<'_, [u8]>, Malformed> {
    if element.tag & CONSTRUCTED == 0 {
        return Ok(Cow::Borrowed(element.body));
    }

    let max_depth = max_depth.checked_sub(1).ok_or(Malformed)?;
    let mut parts = Reader::new(element.body);
    let mut bytes = Vec::new();
    while !parts.is_empty() {
        bytes.extend_from_slice(&join_constructed(parts.next()?, max_depth)?);
    }
    Ok(Cow::Owned(bytes))
}

/// Returns the first element, and the bytes after it.
fn split(bytes: &[u8], max_depth: u8) -> Result<(Element<'_>, &[u8]), Malformed> {
    let [tag, first, ..] = *bytes else { return Err(Malformed) };
    // None of these formats has multi-byte tags.
    if tag & TAG_NUMBER == TAG_NUMBER {
        return Err(Malformed);
    }

    // The first length byte is the length itself if it is below 0x80. 0x80 means an indefinite
    // length, and 0x80 + n means that the length follows in n bytes.
    let (start, length) = match first {
        0..0x80 => (2, usize::from(first)),
        0x80 if tag & CONSTRUCTED != 0 => {
            let length = indefinite(&bytes[2..], max_depth)?;
            // The body is enclosed by a 2-byte header and the 2-byte end-of-contents marker.
            let element = Element { tag, body: &bytes[2..2 + length], whole: &bytes[..length + 4] };
            return Ok((element, &bytes[length + 4..]));
        }
        0x81..=0x84 => {
            let digits = bytes.get(2..2 + usize::from(first & 0x7f)).ok_or(Malformed)?;
            (
                2 + digits.len(),
                digits.iter().fold(0, |length, &digit| length << 8 | usize::from(digit)),
            )
        }
        _ => return Err(Malformed),
    };

    let end = start.checked_add(length).filter(|&end| end <= bytes.len()).ok_or(Malformed)?;
    Ok((Element { tag, body: &bytes[start..end], whole: &bytes[..end] }, &bytes[end..]))
}

/// Returns the length of indefinite content, which ends with two zero bytes.
fn indefinite(bytes: &[u8], max_depth: u8) -> Result<usize, Malformed> {
    let max_depth = max_depth.checked_sub(1).ok_or(Malformed)?;
    let mut rest = bytes;
    while !rest.starts_with(&[0, 0]) {
        rest = split(rest, max_depth)?.1;
    }
    Ok(bytes.len() - rest.len())
}

/// Encodes an element whose body is these parts.
pub(crate) fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut bytes = vec![tag];
    match u8::try_from(length) {
        Ok(short @ 0..0x80) => bytes.push(short),
        _ => {
            let digits = length.to_be_bytes();
            let digits = &digits[digits.iter().take_while(|&&digit| digit == 0).count()..];
            bytes.push(0x80 | digits.len() as u8);
            bytes.extend_from_slice(digits);
        }
    }

    for part in parts {
        bytes.extend_from_slice(part);
    }
    bytes
}

/// An object identifier as text, `1.2.840.113549`.
pub(crate) fn oid_text(body: &[u8]) -> Result<String, Malformed> {
    if body.last().is_none_or(|last| last & 0x80 != 0) {
        return Err(Malformed);
    }

    // Each arc is a number in base 128, whose last byte has no high bit.
    let mut text = String::new();
    let mut arc = 0_u128;
    for &byte in body {
        // Another 7 bits would overflow the `u128`.
        if arc >> 121 != 0 {
            return Err(Malformed);
        }
        arc = arc << 7 | u128::from(byte & 0x7f);
        if byte & 0x80 != 0 {
            continue;
        }

        if text.is_empty() {
            // The first two arcs are encoded as `40 * first + second`, and `first` is at most 2.
            let first = (arc / 40).min(2);
            text = format!("{first}.{}", arc - first * 40);
        } else {
            text.push_str(&format!(".{arc}"));
        }
        arc = 0;
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indefinite_lengths_and_constructed_strings_are_parsed() {
        let bytes =
            [0x30, 0x80, 0x24, 0x80, 0x04, 1, 7, 0x04, 2, 8, 9, 0, 0, 0x02, 1, 5, 0, 0, 0x02, 1, 6];
        let mut outer = Reader::new(&bytes);
        let mut inner = outer.enter(SEQUENCE).unwrap();
        assert_eq!(*inner.octets().unwrap(), [7, 8, 9]);
        assert_eq!(inner.number(), Ok(5));
        assert!(inner.is_empty());
        assert_eq!(outer.number(), Ok(6));
        let nested = [0x30, 0x80].repeat(10_000);
        assert!(Reader::new(&nested).next().is_err());
    }

    #[test]
    fn der_elements_round_trip() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let bytes = element(OCTET_STRING, &[&vec![3; length]]);
            let mut reader = Reader::new(&bytes);
            assert_eq!(reader.octets().unwrap().len(), length);
            assert!(reader.is_empty());
        }
    }

    #[test]
    fn oids_are_formatted_in_dotted_notation() {
        let uuid = [
            0x69, 0x83, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
            0xff, 0xff, 0xff, 0xff, 0xff, 0x7f,
        ];
        for (body, text) in [
            (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d][..], "1.2.840.113549"),
            (&[0x88, 0x37, 0x03], "2.999.3"),
            (&uuid, "2.25.340282366920938463463374607431768211455"),
        ] {
            assert_eq!(oid_text(body).as_deref(), Ok(text));
        }
        assert!(oid_text(&[0xff; 40]).is_err());
    }
}
