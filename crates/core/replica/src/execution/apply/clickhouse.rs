//! Builds the reply to a ClickHouse Keeper write. Such a write is logged as an ordinary multi, so
//! the client's server, leader or not, reconstructs the reply from the request and that multi.

use super::Origin;
use crate::execution::read::end_multi;
use crate::wire::frame;
use crate::wire::request::{KeeperWrite, Part};
use oxkeeper_proto::records::MultiHeader;
use oxkeeper_proto::txn::{OpSummaries, Txn};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, Record as _, Write as _, Zxid};
use oxkeeper_tree::SubResult;

/// The entries of a successful multi transaction. The three fields are parallel lists: the decoded
/// entries, their summaries, and the results of applying them.
pub(super) struct Entries<'a> {
    pub txns: &'a [Txn<'a>],
    pub summaries: OpSummaries<'a>,
    pub results: &'a [SubResult],
}

/// Appends the reply to a request that has succeeded.
#[inline(never)]
pub(super) fn write_reply(out: &mut Vec<u8>, origin: &Origin, zxid: Zxid, entries: Entries<'_>) {
    let start = frame::begin(out, origin.xid, zxid.0, ErrorCode::OK);
    if write_body(out, origin, entries).is_some() {
        return frame::end(out, start);
    }

    // The entries do not match the request. This can happen in a tree written by other software, if
    // a znode's path does not survive the log's string encoding. The logged delete then names a
    // different path than the request.
    out.truncate(start);
    frame::header(out, origin.xid, zxid.0, ErrorCode::DATA_INCONSISTENCY);
}

/// Appends the body of the reply. Returns `None` if the request cannot be decoded or the entries do
/// not match it.
fn write_body(out: &mut Vec<u8>, origin: &Origin, entries: Entries<'_>) -> Option<()> {
    let mut body = Reader::with_max_length(origin.request.as_deref()?, i32::MAX);
    let request = KeeperWrite::read(origin.op, &mut body).ok()?;
    let counts = request.count_entries(entries.txns)?;

    let mut applied = entries.summaries.zip(entries.results);
    for (part, count) in request.parts.iter().zip(counts) {
        // A recursive removal has `count` entries, and any other part has one. Take the last.
        let (summary, result) = applied.nth(count - 1)?;
        let op = match part {
            Part::Plain(write) => {
                let mut summary = summary.ok()?;
                // A `create2` is logged as `create`, whose reply would lack the Stat.
                summary.op = write.txn_type();
                summary.write_multi_reply(out, result.stat.as_ref());
                continue;
            }
            Part::CheckNotExists(_) => OpCode::CHECK_NOT_EXISTS,
            Part::CreateIfNotExists(_) => OpCode::CREATE_IF_NOT_EXISTS,
            Part::RemoveRecursive(_) => OpCode::REMOVE_RECURSIVE,
        };

        if request.is_multi {
            MultiHeader { kind: op.0, done: false, err: 0 }.write(out);
        }
        if op == OpCode::CREATE_IF_NOT_EXISTS {
            out.ustring(part.path());
        }
    }

    if request.is_multi {
        end_multi(out);
    }
    Some(())
}
