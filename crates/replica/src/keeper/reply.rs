//! Makes the reply to one of Keeper's writes from its request and its plain transaction. The server
//! of the client does that, whether or not it leads.

use super::request::{KeeperWrite, Part};
use crate::apply::end_multi;
use oxkeeper_proto::records::MultiHeader;
use oxkeeper_proto::txn::{Outlines, Txn};
use oxkeeper_proto::{OpCode, Reader, Record as _, Write as _};
use oxkeeper_tree::SubResult;

const OWN: &str = "a request is answered by its own transaction";

/// Appends the body of the reply to a request that has succeeded. `entries`, `outlines` and
/// `results` describe the same entries of its transaction.
#[inline(never)]
pub(crate) fn write_reply(
    out: &mut Vec<u8>,
    (op, body): (OpCode, &[u8]),
    entries: &[Txn<'_>],
    outlines: Outlines<'_>,
    results: &[SubResult],
) {
    let request = KeeperWrite::read(op, &mut Reader::with_max_length(body, i32::MAX)).expect(OWN);
    let counts = request.count_entries(entries).expect(OWN);
    let mut applied = outlines.zip(results);
    for (part, count) in request.parts.iter().zip(counts) {
        let (outline, result) = applied.nth(count - 1).expect(OWN);
        let op = match part {
            Part::Plain(_) => {
                outline.expect(OWN).write_multi_reply(out, result.stat.as_ref());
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
}
