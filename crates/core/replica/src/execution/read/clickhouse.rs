//! Executes ClickHouse Keeper's reads: the feature flags, child lists filtered by znode type, and a
//! multiRead that also allows `exists` and watches.
//!
//! A *part* is one operation of such a multiRead.
//!
//! Large znode data and long child lists are *shared*: the reply holds a reference to them
//! (`ReadContext::shared_parts`) instead of a copy in its buffer `out`.

use super::{ExceededLimit, MULTI_READ_LIMIT_BYTES, ReadContext, ReadError, shared_part_bytes};
use crate::wire::frame;
use crate::wire::keeper_read::{ReadPart, decode_multi_read};
use oxkeeper_auth::PermissionCache;
use oxkeeper_proto::clickhouse::list_kind;
use oxkeeper_proto::records::{GetDataResponse, MultiHeader, Stat};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, Record, Write as _, perms};
use oxkeeper_tree::watches::{Mode, Table};
use oxkeeper_tree::{Node, OwnerKind};

/// The cost of one child in a filtered list, in addition to its name. It is counted against
/// [`MULTI_READ_LIMIT_BYTES`] to bound the work, because the server must look up every child, even
/// one that the filter then excludes.
const FILTERED_CHILD_BYTES: usize = 64;
/// Size of a jute `int`, such as the number of names in a list or the length of a name.
const INT_BYTES: usize = 4;

/// State that is carried from one part of a request to the next.
#[derive(Default)]
struct MultiReadState {
    permissions: PermissionCache,
    /// Bytes that count towards [`MULTI_READ_LIMIT_BYTES`] but are not in the reply's buffer:
    /// shared child lists, and the work of filtering lists.
    other_bytes: usize,
}

impl<'a> ReadContext<'a> {
    /// Answers ClickHouse's `getData` for the feature flags, with `flags` as the znode's data. No
    /// such znode exists in the tree. The front recognises the request and replaces its body with
    /// the flags that it offers to the connection, and that body is passed here.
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

    /// Appends the result of one part, and sets its watch if the part asks for one. The checks and
    /// errors are those of the same operation outside a multi-read.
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
            // Only `exists` can watch a missing znode, to report its creation.
            if is_exists && part.watch {
                self.watch(path, Mode::Standard, Table::Data);
            }
            return Err(self.miss(path));
        };
        if !self.may_read(node, state) {
            return Err(self.deny(path));
        }

        let table = match part.op {
            OpCode::EXISTS => {
                node.stat().append_to(out);
                self.meter.read(path, 0);
                Table::Data
            }
            OpCode::GET_DATA => {
                // Share the data whenever the tree can, because shared data does not count towards
                // `MULTI_READ_LIMIT_BYTES`. Data that must be copied is at most 4 KiB per znode, so
                // ClickHouse's largest request (10,000 parts) stays below that limit.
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

        // Charge the work for all children before the loop, so that it also counts if the ACL of a
        // child makes the read fail.
        state.other_bytes += list_bytes + FILTERED_CHILD_BYTES * node.child_count();

        let start = out.len();
        let mut count = 0_i32;
        // A placeholder for the number of names, which is known only after the loop.
        out.int(0);
        for (name, child) in node.child_nodes() {
            if !self.may_read(child, state) {
                return Err(self.deny(path));
            }
            let is_ephemeral = matches!(child.owner_kind(), OwnerKind::Ephemeral(_));
            if is_ephemeral == (kind == list_kind::EPHEMERAL) {
                out.ustring(Some(name));
                count += 1;
            }
        }

        out[start..start + INT_BYTES].copy_from_slice(&count.to_be_bytes());
        let names_bytes = out.len() - start - INT_BYTES;
        // `other_bytes` was charged for all names above. Those that passed the filter are now in
        // `out`, whose length also counts towards the limit, so subtract them here.
        state.other_bytes = state.other_bytes.saturating_sub(names_bytes);
        // The metric counts only the names, without the length field before each.
        self.meter.read(path, names_bytes - INT_BYTES * count as usize);
        Ok(())
    }

    fn may_read(&self, node: Node<'_>, state: &mut MultiReadState) -> bool {
        self.tree.is_open(node.id())
            || state.permissions.permits(self.schemes, node.acl(), perms::READ, self.identities)
    }
}
