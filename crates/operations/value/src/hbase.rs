//! Parses the envelope around HBase's znode data. It has two prefixes, the metadata and the
//! protobuf marker `PBUF`, and either may be absent:
//!
//! ```text
//! 0xff, length (4 bytes, big-endian), writer, salt (8 bytes) | "PBUF" | payload
//! ```

use crate::{protobuf, text};

const METADATA_MAGIC: &[u8] = b"\xff";
const PROTOBUF_MAGIC: &[u8] = b"PBUF";
const SALT_BYTES: usize = 8;

/// Data that has at least one of HBase's prefixes.
pub(crate) struct Envelope<'a> {
    /// The process that wrote the data, such as `master:16000`.
    pub writer: Option<&'a str>,
    /// Everything after the metadata.
    pub payload: &'a [u8],
}

impl<'a> Envelope<'a> {
    /// Returns `None` unless the data has valid metadata, or is `PBUF` and a valid message.
    pub(crate) fn parse(data: &'a [u8]) -> Option<Self> {
        let Some(rest) = data.strip_prefix(METADATA_MAGIC) else {
            let envelope = Self { writer: None, payload: data };
            let is_protobuf = envelope.message().is_some();
            return is_protobuf.then_some(envelope);
        };

        let (length, rest) = rest.split_first_chunk()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        let (metadata, payload) = rest.split_at_checked(length)?;
        let (writer, _salt) = metadata.split_last_chunk::<SALT_BYTES>()?;
        Some(Self { writer: Some(text::parse(writer)?), payload })
    }

    /// Returns the protobuf message, if the payload is marked as one and is valid.
    pub(crate) fn message(&self) -> Option<&'a [u8]> {
        self.payload.strip_prefix(PROTOBUF_MAGIC).filter(|message| protobuf::is_message(message))
    }
}
