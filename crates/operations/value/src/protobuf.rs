//! Shows protobuf messages by field number, in a layout like that of `protoc --decode_raw`.
//!
//! The wire format has no magic number, so data counts as protobuf if it parses. To mistake less
//! binary data for a message, this parser is stricter than a protobuf library: it rejects padded
//! varints and the obsolete groups.

use crate::output::Output;
use crate::{MAX_DEPTH, hex, text};
use std::fmt;

const MAX_FIELD_NUMBER: u64 = (1 << 29) - 1;
const MAX_VARINT_BYTES: usize = 10;

// A tag has the wire type in its low bits, and the field number above them.
const WIRE_TYPE_BITS: u32 = 3;
const WIRE_TYPE_MASK: u64 = (1 << WIRE_TYPE_BITS) - 1;
const WIRE_VARINT: u64 = 0;
const WIRE_FIXED64: u64 = 1;
const WIRE_DELIMITED: u64 = 2;
const WIRE_FIXED32: u64 = 5;

enum Value<'a> {
    Varint(u64),
    Fixed32(u32),
    Fixed64(u64),
    /// A string, bytes, a message or a packed array: only the schema says which.
    Delimited(&'a [u8]),
}

/// The unread part of a message.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Reads a field number and value. Returns `None` at the end, or if the field is invalid.
    fn field(&mut self) -> Option<(u64, Value<'a>)> {
        let tag = self.varint()?;
        let value = match tag & WIRE_TYPE_MASK {
            WIRE_VARINT => Value::Varint(self.varint()?),
            WIRE_FIXED64 => Value::Fixed64(u64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            WIRE_DELIMITED => {
                let length = usize::try_from(self.varint()?).ok()?;
                Value::Delimited(self.take(length)?)
            }
            WIRE_FIXED32 => Value::Fixed32(u32::from_le_bytes(self.take(4)?.try_into().ok()?)),
            _ => return None,
        };

        let number = tag >> WIRE_TYPE_BITS;
        (1..=MAX_FIELD_NUMBER).contains(&number).then_some((number, value))
    }

    fn varint(&mut self) -> Option<u64> {
        // Each byte holds 7 bits, the lowest first. The high bit is set in all but the last byte.
        let last = self.0.iter().take(MAX_VARINT_BYTES).position(|byte| *byte < 0x80)?;
        let bytes = self.take(last + 1)?;
        // A final zero byte is padding, because a shorter encoding of the number exists.
        if last > 0 && bytes[last] == 0 {
            return None;
        }
        let value = bytes.iter().rfold(0, |high, byte| (high << 7) | u128::from(byte & 0x7f));
        u64::try_from(value).ok()
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}

/// Returns whether the data consists entirely of valid fields.
pub(crate) fn is_message(data: &[u8]) -> bool {
    let mut reader = Reader(data);
    while !reader.0.is_empty() {
        if reader.field().is_none() {
            return false;
        }
    }
    true
}

/// Writes data that [`is_message`] has accepted. The type of a number is unknown without the
/// schema, so a `#` comment in the output shows its other interpretation.
pub(crate) fn write(out: &mut Output, message: &[u8], depth: usize) -> fmt::Result {
    let mut reader = Reader(message);
    while let Some((number, value)) = reader.field() {
        let scalar = match value {
            Value::Varint(bits) if bits.cast_signed() < 0 => {
                format!("{}  # unsigned {bits}", bits.cast_signed())
            }
            Value::Varint(bits) => bits.to_string(),
            Value::Fixed32(bits) => format!("{bits}  # float {:?}", f32::from_bits(bits)),
            Value::Fixed64(bits) => format!("{bits}  # double {:?}", f64::from_bits(bits)),
            Value::Delimited(data) => {
                write_delimited(out, number, data, depth)?;
                continue;
            }
        };

        out.line(depth, format_args!("{number}: {scalar}"))?;
    }
    Ok(())
}

fn write_delimited(out: &mut Output, number: u64, data: &[u8], depth: usize) -> fmt::Result {
    let is_nested = depth < MAX_DEPTH && is_message(data);
    // Data that is valid both as text and as a nested message is shown as text. The exception is
    // data that starts with a newline: that byte (0x0a) is also the tag of a length-delimited field
    // 1, so the data is more likely a message.
    if let Some(text) = text::parse(data).filter(|text| !(is_nested && text.starts_with('\n'))) {
        out.line(depth, format_args!("{number}: {}", text::quoted(text)))
    } else if is_nested {
        out.line(depth, format_args!("{number} {{"))?;
        write(out, data, depth + 1)?;
        out.line(depth, '}')
    } else {
        out.line(depth, format_args!("{number}: bytes"))?;
        hex::write(out, data, depth + 1)
    }
}
