//! Executes ClickHouse Keeper's reads: the feature flags, child lists filtered by znode type, and a
//! multiRead that also allows `exists` and watches.
//!
//! A *part* is one operation of such a multiRead.

use super::{ExceededLimit, MULTI_READ_LIMIT_BYTES, ReadContext, ReadError, shared_part_bytes};
use crate::frame;
use oxkeeper_auth::PermissionCache;
use oxkeeper_proto::clickhouse::{FilteredListRequest, list_kind};
use oxkeeper_proto::records::{GetDataResponse, MultiHeader, Stat};
use oxkeeper_proto::{ErrorCode, JuteError, OpCode, Reader, Record, Write as _, perms};
use oxkeeper_tree::watches::{Mode, Table};
use oxkeeper_tree::{Node, OwnerKind};
use std::borrow::Cow;

/// What each child of a filtered list counts in [`MULTI_READ_LIMIT_BYTES`] besides its name. The
/// server has to look it up even if the reply leaves it out.
const FILTERED_CHILD_BYTES: usize = 64;
/// Bounds the work for a long multi-read of short paths. ClickHouse sends up to 10,000 parts.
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
    /// Which children a list names, see [`list_kind`].
    pub kind: u8,
}

impl<'a> ReadPart<'a> {
    fn read(op: OpCode, r: &mut Reader<'a>) -> Result<Self, JuteError> {
        let FilteredListRequest { path, watch, kind } = match op {
            OpCode::FILTERED_LIST => FilteredListRequest::read(r)?,
            OpCode::EXISTS | OpCode::GET_DATA | OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => {
                FilteredListRequest {
                    path: r.ustring()?,
                    watch: r.boolean()?,
                    kind: list_kind::ALL,
                }
            }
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

/// What the parts of one request share.
#[derive(Default)]
struct MultiReadState {
    permissions: PermissionCache,
    /// Bytes that count towards [`MULTI_READ_LIMIT_BYTES`] but are not in the reply's buffer:
    /// shared child lists, and the work of filtering lists.
    other_bytes: usize,
}

impl<'a> ReadContext<'a> {
    /// Appends the flags as the data of a znode. The front has made them the body of the request.
    #[inline(never)]
    pub(crate) fn keeper_flags(flags: &[u8], out: &mut Vec<u8>) {
        let stat = Stat { data_length: flags.len() as i32, ..Stat::default() };
        GetDataResponse { data: Some(flags), stat }.write(out);
    }

    #[inline(never)]
    pub(crate) fn filtered_list(
        &mut self,
        r: &mut Reader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        self.read_part(
            &ReadPart::read(OpCode::FILTERED_LIST, r)?,
            &mut MultiReadState::default(),
            out,
        )
    }

    /// Answers each part independently, all from the same state of the tree. A failed part has its
    /// own opcode in its header and no body. ZooKeeper would send the type -1 and a body, which
    /// makes ClickHouse throw an exception.
    #[inline(never)]
    pub(crate) fn keeper_multi_read(
        &mut self,
        r: &mut Reader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        let begin = out.len();
        let mut state = MultiReadState::default();

        for part in decode_multi_read(r)? {
            let start = out.len();
            let earlier_parts = self.shared_parts.len();
            let header = |err: ErrorCode| MultiHeader { kind: part.op.0, done: false, err: err.0 };
            if start - begin + state.other_bytes > MULTI_READ_LIMIT_BYTES {
                self.exceeded_limit = Some(ExceededLimit::MultiRead);
                header(ErrorCode::THROTTLED_OP).write(out);
                continue;
            }

            header(ErrorCode::OK).write(out);
            if let Err(ReadError::Empty(code) | ReadError::WithBody(code)) =
                self.read_part(&part, &mut state, out)
            {
                out.truncate(start);
                header(code).write(out);
            }

            // Shared znode data does not count towards the limit, because the tree holds it anyway.
            // A shared child list counts, because it may have been built for this reply.
            if part.op != OpCode::GET_DATA {
                state.other_bytes += shared_part_bytes(&self.shared_parts[earlier_parts..]);
            }
        }

        super::end_multi(out);
        Ok(())
    }

    /// Appends the body of the reply to a part, and sets its watch, by the rules of the single
    /// read.
    fn read_part(
        &mut self,
        part: &ReadPart<'_>,
        state: &mut MultiReadState,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        let path = part.path.as_deref().ok_or(ErrorCode::MARSHALLING_ERROR)?;
        let is_exists = part.op == OpCode::EXISTS;
        if (is_exists && path.contains('\0')) || part.kind > list_kind::EPHEMERAL {
            return Err(ErrorCode::BAD_ARGUMENTS.into());
        }

        let Some(node) = self.tree.get_cached(path, &mut self.parent_cache.borrow_mut()) else {
            if is_exists && part.watch {
                self.watch(path, Mode::Standard, Table::Data);
            }
            return Err(ErrorCode::NO_NODE.into());
        };
        self.check_read_permission(node, state)?;

        let table = match part.op {
            OpCode::EXISTS => {
                node.stat().append_to(out);
                self.meter.read(path, 0);
                Table::Data
            }
            OpCode::GET_DATA => {
                // Shares all data that the tree can share. The rest is at most 4 KiB per znode, so
                // ClickHouse's largest batch stays below the limit.
                self.share_data(node, out);
                node.stat().append_to(out);
                self.meter.read(path, node.data().map_or(0, <[u8]>::len));
                Table::Data
            }
            _ => {
                match part.kind {
                    list_kind::ALL => self.get_children(path, node, out)?,
                    kind => self.filtered_children(path, node, kind, state, out)?,
                }
                if part.op != OpCode::GET_CHILDREN {
                    node.stat().append_to(out);
                }
                Table::Child
            }
        };

        if part.watch {
            self.watch(path, Mode::Standard, table);
        }
        Ok(())
    }

    /// Appends the names of the ephemeral or of the persistent children. That reveals a part of
    /// each child's Stat, so the client must be allowed to read them all.
    fn filtered_children(
        &mut self,
        path: &str,
        node: Node<'a>,
        kind: u8,
        state: &mut MultiReadState,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        let list_bytes = self.tree.child_list_bytes_of(node.id());
        if list_bytes > frame::MAX_BYTES {
            self.exceeded_limit = Some(ExceededLimit::Frame);
            return Err(ErrorCode::MARSHALLING_ERROR.into());
        }

        // The whole list counts, even if the ACL of a child fails the read.
        state.other_bytes += list_bytes + FILTERED_CHILD_BYTES * node.child_count();

        let start = out.len();
        let mut count = 0_i32;
        out.int(0);
        for (name, child) in node.child_nodes() {
            self.check_read_permission(child, state)?;
            let is_ephemeral = matches!(child.owner_kind(), OwnerKind::Ephemeral(_));
            if is_ephemeral == (kind == list_kind::EPHEMERAL) {
                out.ustring(Some(name));
                count += 1;
            }
        }

        out[start..start + 4].copy_from_slice(&count.to_be_bytes());
        let names_bytes = out.len() - start - 4;
        // The names in the reply now count through the buffer, so do not count them twice.
        state.other_bytes = state.other_bytes.saturating_sub(names_bytes);
        self.meter.read(path, names_bytes - 4 * count as usize);
        Ok(())
    }

    fn check_read_permission(
        &self,
        node: Node<'_>,
        state: &mut MultiReadState,
    ) -> Result<(), ErrorCode> {
        let is_permitted = self.tree.is_open(node.id())
            || state.permissions.permits(self.schemes, node.acl(), perms::READ, self.identities);
        if is_permitted { Ok(()) } else { Err(ErrorCode::NO_AUTH) }
    }
}
