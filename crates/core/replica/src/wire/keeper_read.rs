//! Decodes ClickHouse Keeper's filtered lists and multi-reads.

use oxkeeper_proto::clickhouse::{FilteredListRequest, list_kind};
use oxkeeper_proto::records::MultiHeader;
use oxkeeper_proto::{JuteError, OpCode, Reader, Record};
use std::borrow::Cow;

/// The maximum number of parts in one multi-read. The limit on the request's size alone would allow
/// millions of parts with short paths. ClickHouse sends up to 10,000.
const MAX_PARTS: usize = 250_000;

/// A filtered list, or a part of Keeper's multi-read.
#[derive(Debug)]
pub struct ReadPart<'a> {
    /// `exists`, `getData`, `getChildren`, `getChildren2` or a filtered list.
    pub op: OpCode,
    /// Path of the znode.
    pub path: Option<Cow<'a, str>>,
    /// Whether to set a watch.
    pub watch: bool,
    /// Whether a list returns all children, or only the persistent or the ephemeral ones; see
    /// [`list_kind`].
    pub kind: u8,
}

impl<'a> ReadPart<'a> {
    pub(crate) fn read(op: OpCode, r: &mut Reader<'a>) -> Result<Self, JuteError> {
        let FilteredListRequest { path, watch, kind } = match op {
            OpCode::FILTERED_LIST => FilteredListRequest::read(r)?,
            OpCode::EXISTS | OpCode::GET_DATA | OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => {
                FilteredListRequest {
                    path: r.ustring()?,
                    watch: r.boolean()?,
                    kind: list_kind::ALL,
                }
            }
            // `JuteError` has no variant for an opcode that is not allowed, so the length error
            // stands in for it. The client gets MarshallingError for any `JuteError`.
            _ => return Err(JuteError::UnreasonableLength(op.0)),
        };
        Ok(Self { op, path, watch, kind })
    }
}

/// Decodes the parts of Keeper's multi-read.
///
/// # Errors
/// A header or record cannot be decoded, an operation is not allowed, or there are too many.
pub fn decode_multi_read<'a>(r: &mut Reader<'a>) -> Result<Vec<ReadPart<'a>>, JuteError> {
    let mut parts = Vec::new();
    loop {
        let header = MultiHeader::read(r)?;
        if header.done {
            return Ok(parts);
        }
        if parts.len() == MAX_PARTS {
            return Err(JuteError::UnreasonableLength(MAX_PARTS as i32 + 1));
        }
        parts.push(ReadPart::read(OpCode(header.kind), r)?);
    }
}
