//! Executes ZooKeeper's multiRead.

use super::{
    ExceededLimit, MULTI_READ_LIMIT_BYTES, ReadContext, ReadError, end_multi, shared_part_bytes,
};
use crate::limits::multi_read::counted_bytes;
use crate::wire::request::{MultiRequest, ReadRequest, read_multi};
use oxkeeper_auth::PermissionCache;
use oxkeeper_proto::records::{ErrorResponse, MultiHeader};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, Record, perms};

impl ReadContext<'_> {
    /// Answers each operation independently, without setting watches. A write, a null path or
    /// exceeding `multiRead.maxResponseBytes` stops the request, because ZooKeeper throws an
    /// exception there. The reply then has an error and the results so far.
    pub(super) fn multi_read(
        &mut self,
        r: &mut Reader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        let list = read_multi(r).map_err(|_| ErrorCode::MARSHALLING_ERROR)?;
        let count = match &list {
            MultiRequest::Reads(reads) => reads.len(),
            MultiRequest::Writes(writes) => writes.len(),
        };
        if self.multi_read_limits.max_ops.is_some_and(|max| count > max as usize) {
            return Err(self.reject_over_limit().into());
        }

        let result = match list {
            MultiRequest::Reads(reads) => self.read_each(&reads, out),
            // An empty request is decoded as a list of writes, but is a valid multiRead.
            MultiRequest::Writes(_) if count == 0 => Ok(()),
            MultiRequest::Writes(_) => Err(ErrorCode::MARSHALLING_ERROR),
        };
        end_multi(out);
        result.map_err(ReadError::WithBody)
    }

    fn read_each(&mut self, reads: &[ReadRequest<'_>], out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        let begin = out.len();
        let mut permissions = PermissionCache::default();
        let mut shared_bytes = 0;
        let mut remaining_bytes = self.multi_read_limits.max_response_bytes;

        let paths: Vec<&str> = reads.iter().map(|it| describe(it).1.unwrap_or_default()).collect();
        let nodes = self.tree.get_each(&paths, &mut self.parent_cache.borrow_mut());

        for (read, node) in reads.iter().zip(nodes) {
            let start = out.len();
            // The built-in size limit applies only if `multiRead.maxResponseBytes` is not set.
            if remaining_bytes.is_none() && start - begin + shared_bytes > MULTI_READ_LIMIT_BYTES {
                self.exceeded_limit = Some(ExceededLimit::MultiRead);
                write_error(ErrorCode::THROTTLED_OP, out);
                continue;
            }

            let (op, path) = describe(read);
            let path = path.ok_or(ErrorCode::MARSHALLING_ERROR)?;
            let node = node.ok_or_else(|| self.miss(path)).and_then(|node| {
                let is_permitted =
                    permissions.permits(self.schemes, node.acl(), perms::READ, self.identities);
                if is_permitted { Ok(node) } else { Err(self.deny(path)) }
            });
            if let (Some(remaining), Ok(node)) = (&mut remaining_bytes, &node) {
                let rest = remaining.checked_sub(counted_bytes(op, *node));
                *remaining = rest.ok_or_else(|| self.reject_over_limit())?;
            }

            let earlier_parts = self.shared_parts.len();
            MultiHeader { kind: op.0, done: false, err: 0 }.write(out);
            let result = node.and_then(|node| {
                match read {
                    ReadRequest::GetData(_) => self.get_data(path, node, out),
                    ReadRequest::GetChildren(_) => self.get_children(path, node, out)?,
                }
                Ok(())
            });
            shared_bytes += shared_part_bytes(&self.shared_parts[earlier_parts..]);
            if let Err(ReadError::Empty(code) | ReadError::WithBody(code)) = result {
                out.truncate(start);
                write_error(code, out);
            }
        }
        Ok(())
    }

    fn reject_over_limit(&mut self) -> ErrorCode {
        self.exceeded_limit = Some(ExceededLimit::MultiReadOptions);
        ErrorCode::BAD_ARGUMENTS
    }
}

/// Returns the operation and the path of a read.
fn describe<'r>(read: &'r ReadRequest<'_>) -> (OpCode, Option<&'r str>) {
    match read {
        ReadRequest::GetData(request) => (OpCode::GET_DATA, request.path.as_deref()),
        ReadRequest::GetChildren(request) => (OpCode::GET_CHILDREN, request.path.as_deref()),
    }
}

fn write_error(code: ErrorCode, out: &mut Vec<u8>) {
    MultiHeader { kind: OpCode::ERROR.0, done: false, err: code.0 }.write(out);
    ErrorResponse { err: code.0 }.write(out);
}
