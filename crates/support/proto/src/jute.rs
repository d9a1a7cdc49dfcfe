//! The jute encoding: big-endian numbers, and strings, buffers and lists that begin with their
//! length.

use crate::java_string;
use byteorder::{BigEndian, ByteOrder as _};
use std::borrow::Cow;

/// Why bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JuteError {
    /// The bytes end within the record.
    #[error("unexpected end of input in a record")]
    EndOfInput,
    /// A length exceeds the limit, or is negative and not -1.
    #[error("Unreasonable length = {0}")]
    UnreasonableLength(i32),
}

/// Default of `jute.maxbuffer`, bytes.
pub const DEFAULT_MAX_BUFFER: i32 = 0xf_ffff;
/// Longest string or buffer that Java accepts by default, bytes: twice `jute.maxbuffer`.
pub const DEFAULT_MAX_LENGTH: i32 = 2 * DEFAULT_MAX_BUFFER;

/// A record with a jute encoding.
pub trait Record<'a>: Sized {
    /// Decodes a record, and leaves the bytes that follow it in the reader.
    ///
    /// # Errors
    /// The bytes are not such a record.
    fn read(r: &mut Reader<'a>) -> Result<Self, JuteError>;

    /// Appends the encoded record.
    fn write(&self, out: &mut Vec<u8>);

    /// Encodes the record.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }
}

/// Decodes values from bytes.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    max_length: i32,
}

impl<'a> Reader<'a> {
    /// Creates a reader with the default limit for strings and buffers.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self::with_max_length(bytes, DEFAULT_MAX_LENGTH)
    }

    /// Creates a reader that refuses strings and buffers of more than `max_length` bytes.
    pub fn with_max_length(bytes: &'a [u8], max_length: i32) -> Self {
        Self { rest: bytes, max_length }
    }

    /// Bytes that are not decoded yet.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Takes `n` bytes without decoding them.
    ///
    /// # Errors
    /// Fewer bytes are left.
    #[inline]
    pub fn bytes(&mut self, n: usize) -> Result<&'a [u8], JuteError> {
        if n > self.rest.len() {
            return Err(JuteError::EndOfInput);
        }
        let (taken, rest) = self.rest.split_at(n);
        self.rest = rest;
        Ok(taken)
    }

    /// Consumes `prefix` if the remaining bytes begin with it, and returns whether they did.
    #[inline]
    pub fn skip(&mut self, prefix: &[u8]) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], JuteError> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or(JuteError::EndOfInput)?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Decodes a byte.
    ///
    /// # Errors
    /// No byte is left.
    #[inline]
    pub fn byte(&mut self) -> Result<u8, JuteError> {
        Ok(self.array::<1>()?[0])
    }

    /// Decodes a boolean. All bytes but 0 are true.
    ///
    /// # Errors
    /// No byte is left.
    #[inline]
    pub fn boolean(&mut self) -> Result<bool, JuteError> {
        Ok(self.byte()? != 0)
    }

    /// Decodes a number of four bytes.
    ///
    /// # Errors
    /// Fewer bytes are left.
    #[inline(always)]
    pub fn int(&mut self) -> Result<i32, JuteError> {
        Ok(BigEndian::read_i32(&self.array::<4>()?))
    }

    /// Decodes a number of eight bytes.
    ///
    /// # Errors
    /// Fewer bytes are left.
    #[inline]
    pub fn long(&mut self) -> Result<i64, JuteError> {
        Ok(BigEndian::read_i64(&self.array::<8>()?))
    }

    /// Decodes a length and as many bytes. A length of -1 stands for null.
    ///
    /// # Errors
    /// The length exceeds the limit or the remaining bytes.
    #[inline(always)]
    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, JuteError> {
        match self.int()? {
            length if (0..=self.max_length).contains(&length) => {
                self.bytes(length as usize).map(Some)
            }
            -1 => Ok(None),
            length => Err(JuteError::UnreasonableLength(length)),
        }
    }

    /// Decodes a string as Java does.
    ///
    /// # Errors
    /// As [`Reader::buffer`].
    #[inline]
    pub fn ustring(&mut self) -> Result<Option<Cow<'a, str>>, JuteError> {
        Ok(self.buffer()?.map(java_string::decode))
    }

    /// Decodes a count and as many elements. A count of -1 stands for null. Memory for more than a
    /// few is allocated as elements are decoded, since the count may be wrong.
    ///
    /// # Errors
    /// An element cannot be decoded.
    pub fn vector<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, JuteError>,
    ) -> Result<Option<Vec<T>>, JuteError> {
        let count = self.int()?;
        if count == -1 {
            return Ok(None);
        }

        let mut elements = Vec::with_capacity(count.clamp(0, 4) as usize);
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(Some(elements))
    }
}

/// Encodes values and appends them.
pub trait Write {
    /// Appends a boolean.
    fn boolean(&mut self, value: bool);
    /// Appends a number of four bytes.
    fn int(&mut self, value: i32);
    /// Appends a number of eight bytes.
    fn long(&mut self, value: i64);
    /// Appends a length and bytes.
    fn buffer(&mut self, value: Option<&[u8]>);
    /// Appends a length and a string as Java encodes it.
    fn ustring(&mut self, value: Option<&str>);
    /// Appends a count and elements.
    fn vector<T>(&mut self, value: Option<&[T]>, element: impl FnMut(&mut Self, &T));
}

impl Write for Vec<u8> {
    #[inline]
    fn boolean(&mut self, value: bool) {
        self.push(u8::from(value));
    }

    #[inline]
    fn int(&mut self, value: i32) {
        let mut bytes = [0; 4];
        BigEndian::write_i32(&mut bytes, value);
        self.extend_from_slice(&bytes);
    }

    #[inline]
    fn long(&mut self, value: i64) {
        let mut bytes = [0; 8];
        BigEndian::write_i64(&mut bytes, value);
        self.extend_from_slice(&bytes);
    }

    #[inline]
    fn buffer(&mut self, value: Option<&[u8]>) {
        match value {
            None => self.int(-1),
            Some(bytes) => {
                self.int(length(bytes.len()));
                self.extend_from_slice(bytes);
            }
        }
    }

    #[inline]
    fn ustring(&mut self, value: Option<&str>) {
        match value {
            None => self.int(-1),
            Some(text) if java_string::is_ascii(text.as_bytes()) => {
                self.buffer(Some(text.as_bytes()))
            }
            Some(text) => {
                let encoded = java_string::encode(text);
                self.int(length(encoded.len()));
                self.extend_from_slice(&encoded);
            }
        }
    }

    fn vector<T>(&mut self, value: Option<&[T]>, mut element: impl FnMut(&mut Self, &T)) {
        match value {
            None => self.int(-1),
            Some(elements) => {
                self.int(length(elements.len()));
                for e in elements {
                    element(self, e);
                }
            }
        }
    }
}

/// Converts a length for encoding. It cannot overflow, because all fields of records come from
/// frames or znodes, whose size is limited.
#[inline]
fn length(n: usize) -> i32 {
    i32::try_from(n).expect("parts of records are shorter than 2 GiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_and_empty_are_different() {
        let mut out = Vec::new();
        out.buffer(None);
        out.buffer(Some(b""));
        out.ustring(None);
        out.ustring(Some(""));
        let mut r = Reader::new(&out);
        assert_eq!(r.buffer(), Ok(None));
        assert_eq!(r.buffer(), Ok(Some(&b""[..])));
        assert_eq!(r.ustring(), Ok(None));
        assert_eq!(r.ustring(), Ok(Some("".into())));
        assert!(r.rest().is_empty());
    }

    #[test]
    fn length_prefixes_are_validated_before_reading() {
        for (length, expected) in [
            (-2, JuteError::UnreasonableLength(-2)),
            (DEFAULT_MAX_LENGTH + 1, JuteError::UnreasonableLength(DEFAULT_MAX_LENGTH + 1)),
            (DEFAULT_MAX_LENGTH, JuteError::EndOfInput),
        ] {
            let bytes = i32::to_be_bytes(length);
            assert_eq!(Reader::new(&bytes).buffer(), Err(expected));
        }
    }

    #[test]
    fn an_oversized_vector_count_fails_at_end_of_input() {
        let bytes = i32::MAX.to_be_bytes();
        assert_eq!(Reader::new(&bytes).vector(Reader::long), Err(JuteError::EndOfInput));
        let negative = (-7i32).to_be_bytes();
        assert_eq!(Reader::new(&negative).vector(Reader::long), Ok(Some(vec![])));
    }
}
