//! Reads the body of a snapshot from a stream, one field at a time.
//!
//! The *body* is the part of a snapshot between its header and its checksums:
//!
//! 1. the sessions ([`BodyReader::sessions`]);
//! 2. the ACL table ([`BodyReader::acls`]);
//! 3. the znodes, each with its path ([`BodyReader::next_path`]), its data, the id of its ACL, and
//!    its Stat ([`BodyReader::stat`]);
//! 4. the path "/" as the terminator. The root's path is "".

use crate::records::StatPersisted;
use crate::{AclEntry, Reader, Record as _, java_string};
use std::io::{self, BufRead, ErrorKind, Read as _};

/// The size of a session: its id and its timeout.
pub const SESSION_BYTES: usize = 8 + 4;
/// The size of the id of an ACL.
pub const ACL_ID_BYTES: usize = 8;
/// The size of a [`StatPersisted`].
pub const STAT_BYTES: usize = 60;
/// The path that ends the body.
pub const TERMINATOR: &[u8] = b"/";

/// A field that holds a count or a length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LengthField {
    /// The number of sessions.
    Sessions,
    /// The number of ACLs in the table.
    Acls,
    /// The number of entries in one ACL.
    AclEntries,
    /// The length of the scheme or id of an ACL entry.
    AclText,
    /// The length of a znode's path.
    Path,
    /// The length of a znode's data.
    Data,
}

/// Decodes the fields of a body. The implementor supplies the bytes, and decides which lengths it
/// accepts. Memory is allocated only as bytes arrive.
///
/// All methods fail if the source fails or ends, or if the implementor rejects what was read.
pub trait BodyReader {
    /// Why the body cannot be read.
    type Error: From<io::Error>;

    /// Returns the stream of the body.
    fn source(&mut self) -> &mut impl BufRead;

    /// Validates a count or length. Returns `None` for null, which Java writes as -1.
    fn check_length(field: LengthField, value: i32) -> Result<Option<usize>, Self::Error>;

    /// Called with the size of everything that is read. An error stops the reading.
    fn charge(&self, _bytes: usize) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Returns the error for a source that ends within [`BodyReader::bytes`].
    fn truncation_error() -> io::Error {
        ErrorKind::UnexpectedEof.into()
    }

    /// Reads a field of a fixed size.
    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Self::Error> {
        self.charge(N)?;

        let source = self.source();
        match source.fill_buf().map(|ready| ready.first_chunk().copied()) {
            Ok(Some(array)) => {
                source.consume(N);
                return Ok(array);
            }
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error.into()),
            Ok(None) | Err(_) => {}
        }

        // The field spans a refill of the buffer, or the refill was interrupted.
        let mut array = [0; N];
        source.read_exact(&mut array)?;
        Ok(array)
    }

    /// Reads a count or length; `None` for null.
    fn length(&mut self, field: LengthField) -> Result<Option<usize>, Self::Error> {
        Self::check_length(field, i32::from_be_bytes(self.array()?))
    }

    /// Replaces the content of `buffer` with the next `length` bytes. Without a buffer, skips them.
    fn bytes(
        &mut self,
        length: usize,
        mut buffer: Option<&mut Vec<u8>>,
    ) -> Result<(), Self::Error> {
        if let Some(buffer) = &mut buffer {
            buffer.clear();
        }

        let mut left = length;
        while left > 0 {
            let source = self.source();
            let ready = match source.fill_buf() {
                Ok([]) => return Err(Self::truncation_error().into()),
                Ok(ready) => ready,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };

            let count = ready.len().min(left);
            if let Some(buffer) = &mut buffer {
                buffer.extend_from_slice(&ready[..count]);
            }
            source.consume(count);
            self.charge(count)?;
            left -= count;
        }
        Ok(())
    }

    /// Reads a length, and then that many [bytes](BodyReader::bytes). Null counts as empty.
    fn buffer(
        &mut self,
        field: LengthField,
        buffer: Option<&mut Vec<u8>>,
    ) -> Result<(), Self::Error> {
        let length = self.length(field)?.unwrap_or(0);
        self.bytes(length, buffer)
    }

    /// Reads the sessions, and passes each id and timeout in milliseconds to `visit`.
    fn sessions(&mut self, mut visit: impl FnMut(i64, i32)) -> Result<(), Self::Error> {
        for _ in 0..self.length(LengthField::Sessions)?.unwrap_or(0) {
            let id = i64::from_be_bytes(self.array()?);
            let timeout_ms = i32::from_be_bytes(self.array()?);
            visit(id, timeout_ms);
        }
        Ok(())
    }

    /// Reads the ACL table, and passes each ACL whose id `is_wanted` accepts to `visit`. The other
    /// ACLs take no memory.
    fn acls(
        &mut self,
        is_wanted: impl Fn(i64) -> bool,
        mut visit: impl FnMut(i64, Vec<AclEntry>) -> Result<(), Self::Error>,
    ) -> Result<(), Self::Error> {
        let mut scheme = Vec::new();
        let mut id = Vec::new();

        for _ in 0..self.length(LengthField::Acls)?.unwrap_or(0) {
            let acl_id = i64::from_be_bytes(self.array()?);
            let is_wanted = is_wanted(acl_id);

            let mut entries = Vec::new();
            for _ in 0..self.length(LengthField::AclEntries)?.unwrap_or(0) {
                let perms = i32::from_be_bytes(self.array()?);
                self.buffer(LengthField::AclText, is_wanted.then_some(&mut scheme))?;
                self.buffer(LengthField::AclText, is_wanted.then_some(&mut id))?;
                if is_wanted {
                    let scheme = java_string::decode(&scheme).into();
                    let id = java_string::decode(&id).into();
                    entries.push(AclEntry { perms, scheme, id });
                }
            }

            if is_wanted {
                visit(acl_id, entries)?;
            }
        }
        Ok(())
    }

    /// Reads the path of the next znode, without decoding it. Returns false at the terminator.
    fn next_path(&mut self, path: &mut Vec<u8>) -> Result<bool, Self::Error> {
        self.buffer(LengthField::Path, Some(path))?;
        Ok(path != TERMINATOR)
    }

    /// Reads the Stat of a znode.
    #[inline]
    fn stat(&mut self) -> Result<StatPersisted, Self::Error> {
        let bytes: [u8; STAT_BYTES] = self.array()?;
        Ok(StatPersisted::read(&mut Reader::new(&bytes)).expect("a Stat has this length"))
    }
}
