//! Builds audit log entries for ClickHouse Keeper writes. They match ZooKeeper's entries for the
//! same changes, so a search for a znode's path also finds its deletion by a recursive removal.

use super::{AuditLine, create_mode, mode_in_multi};
use crate::wire::request::{KeeperWrite, Part, WriteRequest};
use oxkeeper_proto::txn::{LoggedTxn, Txn};

/// Returns the audit lines of a request. `payload` is the logged transaction, or `None` if the
/// request failed. `line(operation, success)` creates a line with the client's details.
pub(super) fn lines(
    request: &KeeperWrite<'_>,
    payload: Option<&[u8]>,
    line: impl Fn(&'static str, bool) -> AuditLine,
) -> Vec<AuditLine> {
    let logged = payload.and_then(|payload| LoggedTxn::read(payload).ok());
    let Some(LoggedTxn { txn: Txn::Multi(entries), .. }) = logged else {
        return failure_line(request, line).into_iter().collect();
    };

    // A recursive removal has one entry for each deleted znode. Repeat each part once per entry, so
    // that parts and entries can be zipped.
    let counts = request.count_entries(&entries).unwrap_or_default();
    let parts = request.parts.iter().zip(counts);
    let parts = parts.flat_map(|(part, count)| std::iter::repeat_n(part, count));

    let entry_line = |(part, entry): (&Part<'_>, &Txn<'_>)| {
        let (operation, path) = match entry {
            Txn::Delete(delete) => ("delete", delete.path.as_deref()),
            Txn::SetData(set) => ("setData", set.path.as_deref()),
            _ => ("create", Some(entry.new_node()?.path)),
        };
        Some(AuditLine { path: path.map(Into::into), mode: mode(part), ..line(operation, true) })
    };
    parts.zip(&entries).filter_map(entry_line).collect()
}

/// Returns the one audit line of a failed request, or `None` if its operation is not audited.
fn failure_line(
    request: &KeeperWrite<'_>,
    line: impl Fn(&'static str, bool) -> AuditLine,
) -> Option<AuditLine> {
    if request.is_multi {
        return Some(line("multiOperation", false));
    }

    let part = request.parts.first()?;
    let operation = match part {
        Part::CreateIfNotExists(_) => "create",
        Part::RemoveRecursive(_) => "delete",
        // ZooKeeper audits no check.
        Part::CheckNotExists(_) | Part::Plain(_) => return None,
    };
    Some(AuditLine {
        path: part.path().map(Into::into),
        mode: mode(part),
        ..line(operation, false)
    })
}

/// Returns the kind of znode that a part creates.
fn mode(part: &Part<'_>) -> Option<&'static str> {
    match part {
        Part::Plain(WriteRequest::Create { op, request }) => mode_in_multi(*op, request.flags),
        Part::CreateIfNotExists(WriteRequest::Create { request, .. }) => create_mode(request.flags),
        Part::Plain(_)
        | Part::CreateIfNotExists(_)
        | Part::CheckNotExists(_)
        | Part::RemoveRecursive(_) => None,
    }
}
