//! Estimates the cost of a request before it runs: the paths that it touches, and the size of its
//! reply given the current tree. Rate limits and the output memory budget use these estimates.

use super::growth::Forecast;
use crate::wire::keeper_read::decode_multi_read;
use crate::wire::request::KeeperWrite;
use crate::wire::request::{MultiRequest, QueuedRead, ReadRequest, read_multi};
use oxkeeper_auth::Identity;
use oxkeeper_proto::{OpCode, OpKind, ReadKind, Reader, SessionId};
use oxkeeper_tree::Tree;

/// The assumed size of a reply that is too expensive to estimate.
const UNKNOWN_BYTES: usize = 1 << 30;
/// A longer multiRead is not decoded for an estimate, and counts as `UNKNOWN_BYTES`.
const MAX_DECODED_BYTES: usize = 256 << 10;
/// A SetWatches above this length must be registered in several steps, which the front can do but
/// the core cannot. Its reply is therefore estimated as `UNKNOWN_BYTES`. No memory can be reserved
/// for that size, so the request stays with the front.
const MAX_WATCHES_BYTES: usize = 64 << 10;
/// Upper bound for what a reply, or a part of one, has besides its payload: a header and a Stat.
const REPLY_OVERHEAD_BYTES: usize = 96;

/// Calls `each` with the operations of a request and their paths: those of a multi, or else the
/// request itself. A request that has no path, or cannot be decoded, counts as one operation with
/// an empty path.
pub(crate) fn for_each_operation(op: OpCode, body: &[u8], mut each: impl FnMut(OpCode, &str)) {
    for_each_weighted_operation(None, op, body, |op, path, _| each(op, path));
}

/// Like [`for_each_operation`], but also passes the number of znodes that each operation affects.
/// That is 1, except for a recursive removal if `tree` is given.
pub(super) fn for_each_weighted_operation(
    tree: Option<&Tree>,
    op: OpCode,
    body: &[u8],
    mut each: impl FnMut(OpCode, &str, usize),
) {
    let reader = || Reader::with_max_length(body, i32::MAX);
    if op.is_keepers()
        && op.is_write()
        && let Ok(write) = KeeperWrite::read(op, &mut reader())
    {
        for part in &write.parts {
            let znodes = tree.map_or(1, |tree| part.weight(tree));
            each(op, part.path().unwrap_or_default(), znodes);
        }
    } else if op == OpCode::KEEPER_MULTI_READ
        && let Ok(reads) = decode_multi_read(&mut reader())
        && !reads.is_empty()
    {
        for read in &reads {
            each(read.op, read.path.as_deref().unwrap_or_default(), 1);
        }
    } else {
        for_each_standard_operation(op, reader(), |op, path| each(op, path, 1));
    }
}

fn for_each_standard_operation(op: OpCode, mut r: Reader<'_>, mut each: impl FnMut(OpCode, &str)) {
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
                each(op, write.path().unwrap_or_default());
            }
        }
        _ => each(op, ""),
    }
}

/// The kind of content that can make the reply to a read long. A new kind of read must be
/// classified here, or it bypasses the budget for unsent bytes and the byte rate limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplyPayload {
    /// The reply is always short.
    None,
    Data,
    Children,
    Acl,
    Ephemerals,
    /// The events of watches that are registered again.
    Events,
    /// The payloads of several reads.
    Parts,
}

impl ReplyPayload {
    #[inline]
    pub(super) fn of(op: OpCode) -> Self {
        let Some(OpKind::Read(kind)) = op.kind() else { return Self::None };
        match kind {
            ReadKind::GetData => Self::Data,
            // A filtered list is estimated like a full one, because the server visits every child
            // even if the reply omits some.
            ReadKind::GetChildren | ReadKind::GetChildren2 | ReadKind::FilteredList => {
                Self::Children
            }
            ReadKind::GetAcl => Self::Acl,
            ReadKind::GetEphemerals => Self::Ephemerals,
            ReadKind::SetWatches | ReadKind::SetWatches2 => Self::Events,
            ReadKind::MultiRead | ReadKind::KeeperMultiRead => Self::Parts,
            ReadKind::Exists
            | ReadKind::Ping
            | ReadKind::CheckWatches
            | ReadKind::RemoveWatches
            | ReadKind::GetAllChildrenNumber
            | ReadKind::AddWatch
            | ReadKind::WhoAmI
            | ReadKind::KeeperFlags => Self::None,
        }
    }
}

/// Returns the length of the data, names or ACL in the reply to one operation.
pub(super) fn payload_bytes(tree: &Tree, op: OpCode, path: &str) -> usize {
    let bytes = match ReplyPayload::of(op) {
        ReplyPayload::Data => tree.get(path).and_then(|node| node.data()).map(<[u8]>::len),
        ReplyPayload::Children => tree.get(path).map(|node| tree.child_list_bytes_of(node.id())),
        ReplyPayload::Acl => tree.get(path).map(|node| {
            node.acl().iter().map(|entry| acl_entry_bytes(&entry.scheme, &entry.id)).sum()
        }),
        ReplyPayload::None
        | ReplyPayload::Ephemerals
        | ReplyPayload::Events
        | ReplyPayload::Parts => None,
    };
    bytes.unwrap_or(0)
}

/// Returns the encoded size of an ACL entry: the permissions, and two strings with their lengths.
pub(super) fn acl_entry_bytes(scheme: &str, id: &str) -> usize {
    12 + scheme.len() + id.len()
}

/// Estimates the size of the reply to a queued read, including what the connection's earlier, still
/// unapplied writes may add to it.
#[inline]
pub(super) fn queued_reply_bytes(
    tree: &Tree,
    session: SessionId,
    read: &QueuedRead,
    forecast: &mut Forecast<'_>,
) -> usize {
    let op = OpCode::from(read.op);
    let payload = ReplyPayload::of(op);
    let body = &read.body[..];

    match payload {
        ReplyPayload::None if read.op == ReadKind::WhoAmI => {
            REPLY_OVERHEAD_BYTES + read.identities.iter().map(Identity::length).sum::<usize>()
        }
        ReplyPayload::None => REPLY_OVERHEAD_BYTES,
        ReplyPayload::Events if body.len() > MAX_WATCHES_BYTES => UNKNOWN_BYTES,
        ReplyPayload::Parts if body.len() > MAX_DECODED_BYTES => UNKNOWN_BYTES,
        ReplyPayload::Events | ReplyPayload::Ephemerals => {
            let bytes = reply_bytes(tree, session, op, body);
            REPLY_OVERHEAD_BYTES + forecast.payload_bytes(payload, "", bytes)
        }
        ReplyPayload::Data | ReplyPayload::Children | ReplyPayload::Acl | ReplyPayload::Parts => {
            let mut total_bytes = 0;
            for_each_operation(op, body, |op, path| {
                let bytes = payload_bytes(tree, op, path);
                total_bytes += forecast.payload_bytes(ReplyPayload::of(op), path, bytes);
                total_bytes += REPLY_OVERHEAD_BYTES;
            });
            total_bytes
        }
    }
}

/// Returns about how long the payload of the reply to a read is now.
pub(super) fn reply_bytes(tree: &Tree, session: SessionId, op: OpCode, body: &[u8]) -> usize {
    match ReplyPayload::of(op) {
        ReplyPayload::None => 0,
        ReplyPayload::Ephemerals => {
            // Count all ephemerals of the session, because the server visits all of them whatever
            // the requested prefix.
            let (count, path_bytes) = tree.ephemeral_count_and_bytes(session);
            // Each path has a 4-byte length field.
            4 * count + path_bytes
        }
        // Each path may cause an event, which is several times as long as a short path.
        ReplyPayload::Events => 4 * body.len(),
        ReplyPayload::Data | ReplyPayload::Children | ReplyPayload::Acl | ReplyPayload::Parts => {
            let mut bytes = 0;
            for_each_operation(op, body, |op, path| bytes += payload_bytes(tree, op, path));
            bytes
        }
    }
}
