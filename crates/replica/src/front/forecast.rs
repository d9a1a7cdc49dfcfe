//! What a request is going to cost, judged before it is carried out: the paths of its operations,
//! and the length of their replies in the present tree.

use crate::request::{MultiRequest, ReadRequest, WriteRequest, read_multi};
use oxkeeper_proto::{OpCode, Reader, SessionId};
use oxkeeper_tree::Tree;

/// Stands for the length of a reply that takes too long to find out.
const UNKNOWN_BYTES: usize = 1 << 30;
/// A longer multiRead is not decoded for a forecast.
const LONGEST_DECODED_BYTES: usize = 16 << 10;

/// Calls `each` with the operations of a request and their paths: those of a multi, or else the
/// request itself. What has no path, or cannot be decoded, is one operation with an empty path.
pub(super) fn operations(op: OpCode, body: &[u8], mut each: impl FnMut(OpCode, &str)) {
    let mut r = Reader::with_max_length(body, i32::MAX);
    if op.has_path() {
        return each(op, r.ustring().ok().flatten().as_deref().unwrap_or_default());
    }
    match matches!(op, OpCode::MULTI | OpCode::MULTI_READ).then(|| read_multi(&mut r)) {
        Some(Ok(MultiRequest::Reads(reads))) if op == OpCode::MULTI_READ => {
            for read in &reads {
                let (op, path) = match read {
                    ReadRequest::GetData(request) => (OpCode::GET_DATA, &request.path),
                    ReadRequest::GetChildren(request) => (OpCode::GET_CHILDREN, &request.path),
                };
                each(op, path.as_deref().unwrap_or_default());
            }
        }
        Some(Ok(MultiRequest::Writes(writes))) if op == OpCode::MULTI && !writes.is_empty() => {
            for write in &writes {
                let path = match write {
                    WriteRequest::Create { request, .. } => request.path.as_deref(),
                    WriteRequest::Delete(request) => request.path.as_deref(),
                    WriteRequest::SetData(request) => request.path.as_deref(),
                    WriteRequest::SetAcl(request) => request.path.as_deref(),
                    WriteRequest::Check(request) => request.path.as_deref(),
                    WriteRequest::Reconfig(_) | WriteRequest::Multi(_) => None,
                };
                each(op, path.unwrap_or_default());
            }
        }
        _ => each(op, ""),
    }
}

/// Returns the length of the data, names or ACL in the reply to one operation.
pub(super) fn payload_bytes(tree: &Tree, op: OpCode, path: &str) -> usize {
    let bytes = match op {
        OpCode::GET_DATA => tree.get(path).and_then(|node| node.data()).map(<[u8]>::len),
        OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => {
            tree.get(path).map(|node| tree.listed_bytes(node.id()))
        }
        OpCode::GET_ACL => tree.get(path).map(|node| {
            node.acl().iter().map(|entry| 12 + entry.scheme.len() + entry.id.len()).sum()
        }),
        _ => None,
    };
    bytes.unwrap_or(0)
}

/// Returns about how long the reply to a read is.
pub(super) fn reply_bytes(tree: &Tree, session: SessionId, op: OpCode, body: &[u8]) -> usize {
    match op {
        OpCode::GET_EPHEMERALS => {
            // All of them are looked at, whatever the prefix selects.
            let (count, path_bytes) = tree.ephemerals_of(session);
            4 * count + path_bytes
        }
        OpCode::MULTI_READ if body.len() > LONGEST_DECODED_BYTES => UNKNOWN_BYTES,
        // Each short path may bring an event.
        OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => 4 * body.len(),
        _ => {
            let mut bytes = 0;
            operations(op, body, |op, path| bytes += payload_bytes(tree, op, path));
            bytes
        }
    }
}
