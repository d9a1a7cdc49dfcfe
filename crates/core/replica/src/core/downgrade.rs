//! Keeps writes within what an older ZooKeeper understands: the version in
//! `oxkeeper.compatibleWith`, or that of a leader on ZooKeeper 3.4. A `create2` in a multi becomes a
//! `create` even without them, because a ZooKeeper that lacks it silently skips the rest of the
//! multi, and its release cannot be recognised on the wire.
//!
//! A request is rewritten before the leader prepares it, and before a learner forwards it. The
//! reply is made from the client's own request, so the client sees no difference.

use super::Core;
use crate::execution::apply::Origin;
use crate::wire::request::{CreateKind, Part, WriteRequest, multi_op_codes};
use bytes::Bytes;
use oxkeeper_proto::ZooKeeperVersion::{self, V3_4, V3_8};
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
    /// Decides how to change a write of this server's own client. Only this server has the
    /// original request for the reply, so only here can every multi lose its `create2` parts.
    #[inline]
    pub(super) fn of_local(version: Option<ZooKeeperVersion>, op: OpCode, body: &'a [u8]) -> Self {
        match version {
            Some(version) if version < V3_8 => Self::of(version, op, body),
            _ if has_create2_part(op, body) => Self::of(V3_8, op, body),
            _ => Self::Unchanged,
        }
    }

    /// Decides how to change a write that a learner has forwarded. If it still has a `create2`, it
    /// comes from ZooKeeper, perhaps through an observer master. ZooKeeper replies with a Stat
    /// only if the transaction has that type.
    #[inline]
    pub(super) fn of_forwarded(
        version: Option<ZooKeeperVersion>,
        op: OpCode,
        body: &'a [u8],
    ) -> Self {
        match version.map_or(Self::Unchanged, |version| Self::of(version, op, body)) {
            // A ZooKeeper learner cannot answer a single `create2` from a `create` at all.
            Self::Equivalent(equivalent, _) if equivalent != op => Self::Unsupported,
            downgrade => downgrade,
        }
    }

    /// Decides how a write must be changed so that ZooKeeper `version` can read its transaction.
    #[inline(never)]
    fn of(version: ZooKeeperVersion, op: OpCode, body: &'a [u8]) -> Self {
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

/// Returns whether a write is a multi with a `create2`, without decoding its parts.
#[inline]
fn has_create2_part(op: OpCode, body: &[u8]) -> bool {
    matches!(op, OpCode::MULTI | OpCode::KEEPER_MULTI)
        && multi_op_codes(body).any(|part| part == OpCode::CREATE2)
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
        Downgrade::of_local(version, op, body)
    }
}

#[cfg(test)]
mod tests {
    use super::Downgrade::{Equivalent, Unchanged, Unsupported};
    use super::*;
    use oxkeeper_proto::ZooKeeperVersion::{V3_5, V3_9};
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
    fn only_a_forwarded_multi_keeps_its_create2() {
        let others = [(OpCode::CREATE_TTL, 5), (OpCode::CREATE_CONTAINER, 4)];
        let requested = multi(&[others[0], others[1], (OpCode::CREATE2, 0)]);
        let sent = multi(&[others[0], others[1], (OpCode::CREATE, 0)]);

        for op in [OpCode::MULTI, OpCode::KEEPER_MULTI] {
            let rewritten = Equivalent(op, (&sent).into());
            for version in [None, Some(V3_5), Some(V3_8), Some(V3_9)] {
                assert_eq!(Downgrade::of_local(version, op, &requested), rewritten);
                assert_eq!(Downgrade::of_local(version, op, &sent), Unchanged);
            }
            assert_eq!(Downgrade::of_forwarded(None, op, &requested), Unchanged);
            assert_eq!(Downgrade::of_forwarded(Some(V3_9), op, &requested), Unchanged);
            assert_eq!(Downgrade::of_forwarded(Some(V3_8), op, &requested), rewritten);
        }
    }

    #[test]
    fn a_single_create2_keeps_its_type_or_fails_if_it_was_forwarded() {
        let body = create(OpCode::CREATE2, 0);
        assert_eq!(Downgrade::of_local(None, OpCode::CREATE2, &body), Unchanged);
        assert_eq!(Downgrade::of_forwarded(None, OpCode::CREATE2, &body), Unchanged);
        assert_eq!(Downgrade::of_forwarded(Some(V3_4), OpCode::CREATE2, &body), Unsupported);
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
