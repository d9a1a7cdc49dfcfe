//! Reads the fields of a snapshot's body from a buffered reader.
//!
//! There are two ways to read a node. The *fast path* ([`NodeBytes::parse`]) borrows a record that
//! lies completely in the reader's buffer. The *slow path* ([`Source`]) copies field by field.

use super::LoadError;
use oxkeeper_proto::snapshot_body::{
    ACL_ID_BYTES, BodyReader, LengthField, STAT_BYTES, TERMINATOR,
};
use std::io;

/// Length of a node's record after the data: the id of its ACL, and the Stat.
pub(super) const TAIL_BYTES: usize = ACL_ID_BYTES + STAT_BYTES;

/// The parts of a node's record, not decoded.
pub(super) struct NodeBytes<'a> {
    pub path: &'a [u8],
    pub data: Option<&'a [u8]>,
    /// The id of the node's ACL, followed by its Stat.
    pub tail: &'a [u8; TAIL_BYTES],
}

impl<'a> NodeBytes<'a> {
    /// Returns the record at the beginning of `bytes` and its length. `None` if it is incomplete,
    /// the terminator, or corrupt: the slow path handles these.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (path, rest) =
            rest.split_at_checked(usize::try_from(i32::from_be_bytes(*length)).ok()?)?;

        let (length, rest) = rest.split_first_chunk::<4>()?;
        let (data, rest) = match i32::from_be_bytes(*length) {
            -1 => (None, rest),
            length => {
                let (data, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
                (Some(data), rest)
            }
        };

        let (tail, rest) = rest.split_first_chunk::<TAIL_BYTES>()?;
        (path != TERMINATOR).then_some((Self { path, data, tail }, bytes.len() - rest.len()))
    }
}

/// The slow path: reads fields that may span several refills of the reader's buffer.
pub(super) struct Source<'r, R> {
    pub reader: &'r mut R,
}

impl<R: io::BufRead> BodyReader for Source<'_, R> {
    type Error = LoadError;

    fn source(&mut self) -> &mut impl io::BufRead {
        self.reader
    }

    fn check_length(field: LengthField, value: i32) -> Result<Option<usize>, LoadError> {
        let name = match field {
            LengthField::AclText | LengthField::Data if value == -1 => return Ok(None),
            LengthField::Sessions => "number of sessions",
            LengthField::Acls => "number of ACLs",
            LengthField::AclEntries => "number of ACL entries",
            LengthField::AclText => "string",
            LengthField::Path => "path",
            LengthField::Data => "data",
        };
        usize::try_from(value).map(Some).map_err(|_| LoadError::Length(name, value))
    }
}
