//! Compares the request of a client with a transaction.

use crate::request::{MultiRequest, WriteRequest, read_multi};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{ControlKind, InternalKind, OpCode, OpKind, Reader, WriteKind};

/// Returns whether a transaction can be what has become of a request: by kind, path and data. An
/// error can be that of any.
pub(crate) fn fits(op: OpCode, body: &[u8], payload: &[u8]) -> bool {
    let Ok(LoggedTxn { txn, .. }) = LoggedTxn::read(payload) else { return false };
    let mut r = Reader::new(body);
    match (op.kind(), &txn) {
        (_, Txn::Error(_))
        | (Some(OpKind::Control(ControlKind::CloseSession)), Txn::CloseSession(_))
        | (Some(OpKind::Internal(InternalKind::CreateSession)), Txn::CreateSession(_)) => true,
        (Some(OpKind::Write(WriteKind::Multi)), Txn::Multi(parts)) => {
            let Ok(MultiRequest::Writes(writes)) = read_multi(&mut r) else { return false };
            writes.len() == parts.len()
                && writes.iter().zip(parts).all(|(write, part)| is_of(write, part))
        }
        (Some(OpKind::Write(WriteKind::Multi)), _) => false,
        (Some(OpKind::Write(_)), txn) => {
            WriteRequest::read(op, &mut r).is_ok_and(|write| is_of(&write, txn))
        }
        (Some(OpKind::Read(_) | OpKind::Control(_) | OpKind::Internal(_)) | None, _) => false,
    }
}

fn is_of(write: &WriteRequest<'_>, txn: &Txn<'_>) -> bool {
    let is_same = |asked: Option<&[u8]>, logged: Option<&[u8]>| {
        asked.unwrap_or_default() == logged.unwrap_or_default()
    };
    match (write, txn) {
        (_, Txn::Error(_)) | (WriteRequest::Reconfig(_), Txn::Reconfig(_)) => true,
        (WriteRequest::Create { request, .. }, txn) => {
            // In a multi, ZooKeeper chooses the kind of the transaction by the flags of the
            // request, not by its operation.
            let (path, data) = match txn {
                Txn::Create(t) | Txn::Create2(t) => (&t.path, t.data),
                Txn::CreateContainer(t) => (&t.path, t.data),
                Txn::CreateTtl(t) => (&t.path, t.data),
                _ => return false,
            };
            // The names of sequential nodes go on behind the path of the request.
            let is_same_path = path
                .as_deref()
                .unwrap_or_default()
                .starts_with(request.path.as_deref().unwrap_or_default());
            is_same_path && is_same(request.data, data)
        }
        (WriteRequest::Delete(request), Txn::Delete(t)) => request.path == t.path,
        (WriteRequest::SetData(request), Txn::SetData(t)) => {
            request.path == t.path && is_same(request.data, t.data)
        }
        (WriteRequest::SetAcl(request), Txn::SetAcl(t)) => request.path == t.path,
        (WriteRequest::Check(request), Txn::Check(t)) => request.path == t.path,
        _ => false,
    }
}
