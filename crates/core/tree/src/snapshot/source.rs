//! Reads the fields of a snapshot's body from a buffered reader.
//!
//! There are two ways to read a node. The *fast path* ([`NodeBytes::parse`]) borrows a record that
//! lies completely in the reader's buffer. The *slow path* ([`Source`]) copies field by field.

use super::LoadError;
use super::piece::Piece;
use oxkeeper_proto::{AclEntry, AclList, java_string};
use std::io;

/// Length of a node's record after the data: the id of its ACL, and the Stat.
pub(super) const TAIL_BYTES: usize = 8 + 60;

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
        (path != b"/").then_some((Self { path, data, tail }, bytes.len() - rest.len()))
    }
}

/// The slow path: reads fields that may span several refills of the reader's buffer.
pub(super) struct Source<'r, R> {
    pub reader: &'r mut R,
    /// The buffer that holds the result of [`Source::bytes`].
    pub scratch: Vec<u8>,
}

impl<R: io::BufRead> Source<'_, R> {
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], LoadError> {
        let mut array = [0; N];
        self.reader.read_exact(&mut array)?;
        Ok(array)
    }

    fn count(&mut self, what: &'static str) -> Result<u32, LoadError> {
        let count = i32::from_be_bytes(self.array()?);
        u32::try_from(count).map_err(|_| LoadError::Length(what, count))
    }

    /// Reads a length. Returns `None` for -1, which stands for null. `what` names the field in an
    /// error.
    pub(super) fn length(&mut self, what: &'static str) -> Result<Option<usize>, LoadError> {
        match i32::from_be_bytes(self.array()?) {
            -1 => Ok(None),
            length => {
                usize::try_from(length).map(Some).map_err(|_| LoadError::Length(what, length))
            }
        }
    }

    /// Reads this many bytes. Memory is allocated as they arrive.
    pub(super) fn bytes(&mut self, length: usize) -> Result<&[u8], LoadError> {
        self.scratch.clear();
        while self.scratch.len() < length {
            let bytes = match self.reader.fill_buf() {
                Ok([]) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Ok(bytes) => bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            let taken = bytes.len().min(length - self.scratch.len());
            self.scratch.extend_from_slice(&bytes[..taken]);
            self.reader.consume(taken);
        }
        Ok(&self.scratch)
    }

    /// Reads the first two sections of the body into `piece`.
    pub(super) fn sessions_and_acls(&mut self, piece: &mut Piece) -> Result<(), LoadError> {
        for _ in 0..self.count("number of sessions")? {
            let id = i64::from_be_bytes(self.array()?);
            let timeout_ms = i32::from_be_bytes(self.array()?);
            piece.sessions.push((id, timeout_ms));
        }

        for _ in 0..self.count("number of ACLs")? {
            let id = i64::from_be_bytes(self.array()?);
            piece.acls.push((id, self.acl()?));
        }
        Ok(())
    }

    /// Reads a string. A null string becomes the empty string.
    fn text(&mut self) -> Result<Box<str>, LoadError> {
        match self.length("string")? {
            Some(length) => Ok(java_string::decode(self.bytes(length)?).into()),
            None => Ok("".into()),
        }
    }

    fn acl(&mut self) -> Result<AclList, LoadError> {
        let mut list = Vec::new();
        for _ in 0..self.count("number of ACL entries")? {
            let perms = i32::from_be_bytes(self.array()?);
            list.push(AclEntry { perms, scheme: self.text()?, id: self.text()? });
        }
        Ok(list.into())
    }
}
