//! Checks whether a committed transaction can be the result of a given request. Session and cxid
//! alone are ambiguous after a reconnect, so the operation, path and data are compared too
//! (`txn-matches-request`).

use crate::wire::request::{MultiRequest, WriteRequest, read_multi};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{ControlKind, InternalKind, OpCode, OpKind, Reader, WriteKind};

/// Returns whether a request can have become this transaction, by kind, path and data. Any request
/// can have become an error.
pub(crate) fn matches_txn(op: OpCode, body: &[u8], payload: &[u8]) -> bool {
    let Ok(LoggedTxn { txn, .. }) = LoggedTxn::read(payload) else { return false };
    if matches!(txn, Txn::Error(_)) {
        return true;
    }

    // The limit that `jute.maxbuffer` sets was checked before the request was sent.
    let mut r = Reader::with_max_length(body, i32::MAX);
    match op.kind() {
        Some(OpKind::Write(WriteKind::Multi)) => {
            let Ok(MultiRequest::Writes(writes)) = read_multi(&mut r) else { return false };
            WriteRequest::Multi(writes).matches_txn(&txn)
        }
        Some(OpKind::Write(_)) => {
            WriteRequest::read(op, &mut r).is_ok_and(|write| write.matches_txn(&txn))
        }
        Some(OpKind::Control(ControlKind::CloseSession)) => matches!(txn, Txn::CloseSession(_)),
        Some(OpKind::Internal(InternalKind::CreateSession)) => matches!(txn, Txn::CreateSession(_)),
        Some(
            OpKind::Read(_)
            | OpKind::Control(ControlKind::Sync | ControlKind::Auth | ControlKind::Sasl)
            | OpKind::Internal(
                InternalKind::Notification
                | InternalKind::Check
                | InternalKind::DeleteContainer
                | InternalKind::Error,
            ),
        )
        | None => false,
    }
}
