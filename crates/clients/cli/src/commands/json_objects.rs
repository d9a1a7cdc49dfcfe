//! Reads the JSON objects of an export one after the other, in bounded memory.
//!
//! The file may be any file that a user has named by mistake, such as a preallocated log or an
//! image without a single line break. So the end of each object is found here,
//! within limits, before `serde_json` gets to see it.

use serde_json::Value;
use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Read};

/// Length of the longest object. It holds a znode of 96 MiB in base64.
pub(super) const MAX_OBJECT_BYTES: usize = 128 << 20;
/// The limit for the bytes of an object that are neither in strings nor white space. Parsing can
/// turn each such byte into hundreds of bytes of memory in a [`Value`]. The limit is enough for an
/// ACL of 70,000 entries.
const MAX_STRUCTURE_BYTES: usize = 1 << 20;
/// Length of the longest line between two objects.
const MAX_OTHER_LINE_BYTES: usize = 64 << 10;

/// Why a file is not a sequence of objects.
#[derive(Debug)]
pub(super) enum ReadError {
    /// The file cannot be read.
    Io(io::Error),
    /// The fault, and the line on which its object begins.
    Invalid(usize, ObjectError),
}

/// What is wrong with an object.
#[derive(Debug, thiserror::Error)]
pub(super) enum ObjectError {
    #[error("expected a JSON object: was this file written by `export`?")]
    NoObject,
    #[error("invalid UTF-8: save the file as UTF-8")]
    NoUtf8,
    #[error("invalid JSON: {0}")]
    NoJson(serde_json::Error),
    #[error(
        "JSON object too long (at most {} MiB per znode): was this file written by `export`?",
        MAX_OBJECT_BYTES >> 20
    )]
    TooLong,
}

/// The objects of a file in UTF-8 or UTF-16.
pub(super) struct Objects<'a> {
    source: BufReader<Box<dyn Read + 'a>>,
    line: usize,
}

impl<'a> Objects<'a> {
    /// Finds the encoding by the byte order mark, if there is one.
    pub(super) fn new(mut source: impl Read + 'a) -> Result<Self, ReadError> {
        let mut first = Vec::new();
        source.by_ref().take(3).read_to_end(&mut first).map_err(ReadError::Io)?;
        let (mark_bytes, unit): (usize, Option<Unit>) = match first.as_slice() {
            [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes)),
            [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes)),
            [0xef, 0xbb, 0xbf] => (3, None),
            _ => (0, None),
        };

        let source = io::Cursor::new(first.split_off(mark_bytes)).chain(source);
        let source: Box<dyn Read + 'a> = match unit {
            Some(unit) => Box::new(Utf16 { source, unit, decoded: VecDeque::new() }),
            None => Box::new(source),
        };
        Ok(Self { source: BufReader::with_capacity(64 << 10, source), line: 1 })
    }

    /// Returns the next object with the line on which it begins, or `None` at the end. An object
    /// that is truncated at the end of the file is left out.
    pub(super) fn next(&mut self, max_bytes: usize) -> Result<Option<(usize, Value)>, ReadError> {
        while let Some(byte) = self.next_byte()? {
            match byte {
                b'{' => return self.read_object(max_bytes),
                _ if byte.is_ascii_whitespace() => {}
                _ => self.skip_console_line(byte)?,
            }
        }
        Ok(None)
    }

    fn next_byte(&mut self) -> Result<Option<u8>, ReadError> {
        let byte = match *self.source.buffer() {
            [byte, ..] => {
                self.source.consume(1);
                Some(byte)
            }
            [] => (&mut self.source).bytes().next().transpose().map_err(ReadError::Io)?,
        };
        self.line += usize::from(byte == Some(b'\n'));
        Ok(byte)
    }

    /// Reads an object whose opening brace has been read.
    fn read_object(&mut self, max_bytes: usize) -> Result<Option<(usize, Value)>, ReadError> {
        let line = self.line;
        let mut text = vec![b'{'];
        let mut depth = 1usize;
        let mut structure_bytes = 0;
        let mut is_in_string = false;
        let mut is_escaped = false;
        let mut is_too_long = false;
        while depth > 0 && !is_too_long {
            if is_in_string && !is_escaped {
                self.read_plain_text(&mut text, max_bytes);
            }
            let Some(byte) = self.next_byte()? else { break };
            text.push(byte);
            match byte {
                _ if is_escaped => is_escaped = false,
                b'"' => is_in_string = !is_in_string,
                b'\\' if is_in_string => is_escaped = true,
                // JSON forbids this control character. Stop here, and let `serde_json` report the
                // error below.
                ..b' ' if is_in_string || !byte.is_ascii_whitespace() => break,
                b'{' if !is_in_string => depth += 1,
                b'}' if !is_in_string => depth -= 1,
                _ => {}
            }

            structure_bytes += usize::from(!is_in_string && !byte.is_ascii_whitespace());
            is_too_long = text.len() >= max_bytes || structure_bytes > MAX_STRUCTURE_BYTES;
        }

        let fault = if depth > 0 {
            // The object is incomplete. Report a syntax error in preference to the size limit,
            // because a mistake such as a missing brace also makes an object look too long.
            match serde_json::from_slice::<Value>(&text) {
                Err(error) if !error.is_eof() => ObjectError::NoJson(error),
                _ if is_too_long => ObjectError::TooLong,
                _ => return Ok(None),
            }
        } else {
            match std::str::from_utf8(&text).map(serde_json::from_str) {
                Ok(Ok(value)) => return Ok(Some((line, value))),
                Ok(Err(error)) => ObjectError::NoJson(error),
                Err(_) => ObjectError::NoUtf8,
            }
        };
        Err(ReadError::Invalid(line, fault))
    }

    /// Appends the buffered part of a string, up to a byte that [`Self::read_object`] must see. It
    /// leaves room for one more byte.
    fn read_plain_text(&mut self, text: &mut Vec<u8>, max_bytes: usize) {
        let buffered = self.source.buffer();
        let plain_bytes = memchr::memchr3(b'"', b'\\', b'\n', buffered).unwrap_or(buffered.len());
        let count = plain_bytes.min(max_bytes.saturating_sub(text.len() + 1));
        text.extend_from_slice(&buffered[..count]);
        self.source.consume(count);
    }

    /// Skips other output of the client, which may have been redirected into the same file.
    fn skip_console_line(&mut self, first: u8) -> Result<(), ReadError> {
        const PREFIXES: [&str; 5] = [
            "Connecting to ",
            "WATCHER::",
            "WatchedEvent ",
            "Welcome to ZooKeeper!",
            "JLine support is ",
        ];

        let line = self.line;
        let mut text = vec![first];
        while text.len() < MAX_OTHER_LINE_BYTES
            && let Some(byte) = self.next_byte()?.filter(|byte| *byte != b'\n')
        {
            text.push(byte);
        }

        if PREFIXES.iter().any(|prefix| text.starts_with(prefix.as_bytes())) {
            Ok(())
        } else {
            Err(ReadError::Invalid(line, ObjectError::NoObject))
        }
    }
}

/// Combines two bytes into a UTF-16 code unit, in the file's byte order.
type Unit = fn([u8; 2]) -> u16;

/// Converts UTF-16 to UTF-8, a piece at a time.
struct Utf16<R> {
    source: R,
    unit: Unit,
    /// UTF-8 that has been converted, but not yet returned by `read`.
    decoded: VecDeque<u8>,
}

impl<R: Read> Utf16<R> {
    /// Reads up to `count` UTF-16 code units.
    fn units(&mut self, count: u64) -> io::Result<Vec<u16>> {
        let mut bytes = Vec::new();
        self.source.by_ref().take(2 * count).read_to_end(&mut bytes)?;
        let unit = |pair: &[u8]| (self.unit)([pair[0], pair.get(1).copied().unwrap_or(0)]);
        Ok(bytes.chunks(2).map(unit).collect())
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.decoded.is_empty() {
            let mut units = self.units(4096)?;
            // A piece must not end between the two halves of a surrogate pair.
            if units.last().is_some_and(|last| (0xd800..0xdc00).contains(last)) {
                units.extend(self.units(1)?);
            }

            let text = String::from_utf16(&units).map_err(|_| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    "invalid UTF-16 after a UTF-16 byte order mark",
                )
            })?;
            self.decoded = text.into_bytes().into();
        }
        self.decoded.read(into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Repeats a text for ever.
    struct Endless(std::iter::Cycle<std::str::Bytes<'static>>);

    impl Read for Endless {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            for (place, byte) in into.iter_mut().zip(&mut self.0) {
                *place = byte;
            }
            Ok(into.len())
        }
    }

    #[test]
    fn endless_input_is_rejected() {
        for (beginning, repeated, reason) in [
            (&b""[..], "\0", "expected a JSON object"),
            (b"", "[0],", "expected a JSON object"),
            (b"Connecting to ", "x", "expected a JSON object"),
            (b"\xff\xfe", "a\0", "expected a JSON object"),
            (b"{", "\0", "invalid JSON: "),
            (b"{\"data\":\"", "\0", "invalid JSON: "),
            (b"{\"data\":\"", "a", "JSON object too long"),
            (b"{\"data\":", " \n", "JSON object too long"),
            (b"{\"acl\":[", "0,", "JSON object too long"),
            (b"{\"path\":\"\"\n", "{\"path\":\"\"}\n", "invalid JSON: "),
        ] {
            let source = beginning.chain(Endless(repeated.bytes().cycle()));
            match Objects::new(source).and_then(|mut objects| objects.next(2 << 20)) {
                Err(ReadError::Invalid(1, fault)) => {
                    assert!(fault.to_string().starts_with(reason), "{repeated:?}: {fault}");
                }
                other => panic!("{repeated:?}: {other:?}"),
            }
        }
    }

    #[test]
    fn utf16_is_decoded_across_read_boundaries() {
        for padding in ["", "a"] {
            let data = format!("{padding}{}", "𝄞".repeat(5000));
            let text = format!("\u{feff}{{\"data\":\"{data}\"}}");
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            let mut objects = Objects::new(bytes.as_slice()).unwrap();
            let (_, object) = objects.next(MAX_OBJECT_BYTES).unwrap().unwrap();
            assert_eq!(object["data"], data);
        }
    }
}
