//! Keeps writes within what an older ZooKeeper understands: the version in
//! `oxkeeper.compatibleWith`, or that of a leader on ZooKeeper 3.4.
//!
//! A request is rewritten before the leader prepares it, and before a learner forwards it. The
//! reply is made from the client's own request, so the client sees no difference.

use super::Core;
use crate::execution::apply::Origin;
use crate::wire::request::{CreateKind, Part, WriteRequest};
use bytes::Bytes;
use oxkeeper_proto::ZooKeeperVersion::{self, V3_4};
use oxkeeper_proto::records::MultiHeader;
use oxkeeper_proto::{OpCode, Reader, Record as _};
use std::borrow::Cow;

/// How a write must be changed for an older ZooKeeper version.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Downgrade<'a> {
    /// The older version understands the write, or the write cannot be decoded and is rejected
    /// later.
    Unchanged,
    /// The opcode and body of a request that has the same effect and that the older version
    /// understands.
    Equivalent(OpCode, Cow<'a, [u8]>),
    /// The older version has no equivalent request. The client gets `Unimplemented`.
    Unsupported,
}

impl<'a> Downgrade<'a> {
    /// Decides how a write must be changed so that ZooKeeper `version` can read its transaction.
    #[inline(never)]
    pub(super) fn of(version: ZooKeeperVersion, op: OpCode, body: &'a [u8]) -> Self {
        match op {
            OpCode::MULTI | OpCode::KEEPER_MULTI => Self::of_multi(version, op, body),
            OpCode::CREATE2 if !version.has_txn(op) => {
                Self::Equivalent(OpCode::CREATE, body.into())
            }
            OpCode::CREATE_IF_NOT_EXISTS if version == V3_4 => {
                match Part::read(op, &mut Reader::with_max_length(body, i32::MAX)) {
                    Ok(part) if is_container(&part) => Self::Unsupported,
                    _ => Self::Unchanged,
                }
            }
            _ if version.has_txn(op) => Self::Unchanged,
            _ => Self::Unsupported,
        }
    }

    fn of_multi(version: ZooKeeperVersion, op: OpCode, body: &'a [u8]) -> Self {
        let mut rewritten = Cow::Borrowed(body);
        let mut r = Reader::with_max_length(body, i32::MAX);
        loop {
            let start = body.len() - r.rest().len();
            let Ok(header) = MultiHeader::read(&mut r) else { return Self::Unchanged };
            if header.done {
                break;
            }

            let kind = OpCode(header.kind);
            let Ok(part) = Part::read(kind, &mut r) else { return Self::Unchanged };
            if version == V3_4 && is_container(&part) {
                return Self::Unsupported;
            }

            match kind {
                _ if version.has_multi_part(kind) => {}
                // `create` and `create2` have the same record, so only the opcode in the first four
                // bytes of the part's header is replaced.
                OpCode::CREATE2 => rewritten.to_mut()[start..start + 4]
                    .copy_from_slice(&OpCode::CREATE.0.to_be_bytes()),
                _ => return Self::Unsupported,
            }
        }

        match rewritten {
            Cow::Borrowed(_) => Self::Unchanged,
            Cow::Owned(_) => Self::Equivalent(op, rewritten),
        }
    }
}

/// Returns whether a part creates a container. The opcode alone does not show this, because in a
/// multi the create flags can turn any create into a container create.
fn is_container(part: &Part<'_>) -> bool {
    let (Part::Plain(write) | Part::CreateIfNotExists(write)) = part else { return false };
    matches!(write, WriteRequest::Create { op: CreateKind::Container, .. })
}

impl Origin {
    /// Stores the original body of a rewritten multi. Its `create2` parts are logged as `create`,
    /// so only the original shows which results need a Stat.
    pub(super) fn keep_request(&mut self, body: &[u8]) {
        if self.op == OpCode::MULTI {
            self.request = Some(Box::new(Bytes::copy_from_slice(body)));
        }
    }
}

impl Core {
    /// Returns what a learner sends in place of a write.
    ///
    /// A leader on 3.4 gets downgraded writes even without the option: an unknown operation makes
    /// it close the link, which would interrupt every client of this server.
    #[inline]
    pub(super) fn downgrade_for_leader<'a>(&self, op: OpCode, body: &'a [u8]) -> Downgrade<'a> {
        let version =
            if self.zab.is_upstream_3_4() { Some(V3_4) } else { self.options.compatible_with };
        match version {
            Some(version) => Downgrade::of(version, op, body),
            None => Downgrade::Unchanged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Downgrade::{Equivalent, Unchanged, Unsupported};
    use super::*;
    use oxkeeper_proto::ZooKeeperVersion::{V3_5, V3_8, V3_9};
    use oxkeeper_proto::{Write as _, acl};

    fn create(op: OpCode, flags: i32) -> Vec<u8> {
        let mut body = Vec::new();
        body.ustring(Some("/a"));
        body.buffer(Some(b"data"));
        acl::write(&mut body, &acl::open());
        body.int(flags);
        if op == OpCode::CREATE_TTL {
            body.long(1000);
        }
        body
    }

    fn multi(parts: &[(OpCode, i32)]) -> Vec<u8> {
        let mut body = Vec::new();
        for &(op, flags) in parts {
            MultiHeader { kind: op.0, done: false, err: -1 }.write(&mut body);
            body.extend(create(op, flags));
        }
        MultiHeader { kind: -1, done: true, err: -1 }.write(&mut body);
        body
    }

    #[test]
    fn single_writes_are_downgraded_only_for_zookeeper_3_4() {
        for (op, flags, expected) in [
            (OpCode::CREATE, 1, Unchanged),
            (OpCode::CREATE2, 1, Equivalent(OpCode::CREATE, create(OpCode::CREATE, 1).into())),
            (OpCode::CREATE_CONTAINER, 4, Unsupported),
            (OpCode::CREATE_TTL, 5, Unsupported),
            (OpCode::RECONFIG, 0, Unsupported),
            (OpCode::CREATE_IF_NOT_EXISTS, 0, Unchanged),
            (OpCode::CREATE_IF_NOT_EXISTS, 4, Unsupported),
        ] {
            let body = create(op, flags);
            assert_eq!(Downgrade::of(V3_4, op, &body), expected, "{op:?}");
            assert_eq!(Downgrade::of(V3_5, op, &body), Unchanged, "{op:?}");
        }
    }

    #[test]
    fn create2_in_a_multi_becomes_create_before_3_9() {
        let requested = multi(&[(OpCode::CREATE2, 0), (OpCode::CREATE, 1), (OpCode::CREATE2, 3)]);
        let sent = multi(&[(OpCode::CREATE, 0), (OpCode::CREATE, 1), (OpCode::CREATE, 3)]);
        for op in [OpCode::MULTI, OpCode::KEEPER_MULTI] {
            for version in [V3_4, V3_5, V3_8] {
                assert_eq!(Downgrade::of(version, op, &requested), Equivalent(op, (&sent).into()));
                assert_eq!(Downgrade::of(version, op, &sent), Unchanged);
            }
            assert_eq!(Downgrade::of(V3_9, op, &requested), Unchanged);
        }
        for length in 0..requested.len() {
            assert_eq!(Downgrade::of(V3_4, OpCode::MULTI, &requested[..length]), Unchanged);
        }
    }

    #[test]
    fn a_multi_with_a_container_or_ttl_node_is_unsupported_by_3_4() {
        for part in [
            (OpCode::CREATE, 4),
            (OpCode::CREATE_CONTAINER, 4),
            (OpCode::CREATE_IF_NOT_EXISTS, 4),
            (OpCode::CREATE_TTL, 5),
            (OpCode::CREATE_TTL, 0),
        ] {
            let body = multi(&[(OpCode::CREATE, 0), part]);
            assert_eq!(Downgrade::of(V3_4, OpCode::KEEPER_MULTI, &body), Unsupported, "{part:?}");
            assert_eq!(Downgrade::of(V3_5, OpCode::KEEPER_MULTI, &body), Unchanged, "{part:?}");
        }
    }
}
