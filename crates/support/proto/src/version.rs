//! The release lines of ZooKeeper that a server can stay compatible with
//! (`oxkeeper.compatibleWith`).

use crate::{OpCode, txn};
use std::fmt;

/// A release line of ZooKeeper. Older lines compare as less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ZooKeeperVersion {
    /// 3.4.
    V3_4,
    /// 3.5, from its first stable release, 3.5.5.
    V3_5,
    /// 3.6.
    V3_6,
    /// 3.7.
    V3_7,
    /// 3.8.
    V3_8,
    /// 3.9.
    V3_9,
    /// 3.10, which has the formats of 3.9.
    V3_10,
}

impl ZooKeeperVersion {
    /// All lines, oldest first.
    pub const ALL: [Self; 7] =
        [Self::V3_4, Self::V3_5, Self::V3_6, Self::V3_7, Self::V3_8, Self::V3_9, Self::V3_10];

    /// The names of [`Self::ALL`], in the same order.
    pub const NAMES: [&'static str; 7] = ["3.4", "3.5", "3.6", "3.7", "3.8", "3.9", "3.10"];

    /// Returns the line of a version such as `3.4`, `3.4.14` or `3.4.5-cdh6.3.2--1`, if it is one
    /// of [`Self::ALL`].
    pub fn from_release(release: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|line| {
            let rest = release.strip_prefix(line.name());
            rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
        })
    }

    /// Returns the value of the option for this line, such as `3.4`.
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// Returns whether every release of this line knows a type of transaction.
    pub fn has_txn(self, op: OpCode) -> bool {
        let since_3_5 = [
            OpCode::CREATE2,
            OpCode::CREATE_CONTAINER,
            OpCode::DELETE_CONTAINER,
            OpCode::CREATE_TTL,
            OpCode::RECONFIG,
        ];
        self >= Self::V3_5 || !since_3_5.contains(&op)
    }

    /// Returns whether every release of this line knows this type as a part of a multi. 3.7.2 and
    /// 3.8.4 know `create2` there, but 3.8.0 does not. A server that lacks it skips the rest of the
    /// multi without an error, and diverges.
    pub fn has_multi_part(self, op: OpCode) -> bool {
        if op == OpCode::CREATE2 { self >= Self::V3_9 } else { self.has_txn(op) }
    }

    /// Returns whether this line knows the types in a transaction. All lines ignore what follows
    /// the fields that they know: the digest, and the paths in a `closeSession`.
    pub fn can_read(self, payload: &[u8]) -> bool {
        let Ok((header, parts)) = txn::summarize(payload) else { return true };
        if parts.is_multi() {
            parts.map_while(Result::ok).all(|part| self.has_multi_part(part.op))
        } else {
            self.has_txn(OpCode(header.kind))
        }
    }
}

impl fmt::Display for ZooKeeperVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::ZooKeeperVersion::{self, V3_4, V3_5, V3_9, V3_10};
    use crate::records::{CreateTxn, DeleteTxn, TxnHeader};
    use crate::txn::{self, Txn};

    #[test]
    fn a_zookeeper_version_can_read_only_transaction_types_that_it_knows() {
        let create = CreateTxn { path: Some("/a".into()), ..CreateTxn::default() };
        let delete = DeleteTxn { path: Some("/a".into()) };
        let multi = |last| Txn::Multi(vec![Txn::Create(create.clone()), last]);
        for (txn, oldest) in [
            (Txn::Create(create.clone()), V3_4),
            (Txn::CloseSession(None), V3_4),
            (multi(Txn::Delete(delete.clone())), V3_4),
            (Txn::Create2(create.clone()), V3_5),
            (Txn::DeleteContainer(delete.clone()), V3_5),
            (multi(Txn::DeleteContainer(delete.clone())), V3_5),
            (multi(Txn::Create2(create.clone())), V3_9),
        ] {
            let header = TxnHeader { kind: txn.op().0, ..TxnHeader::default() };
            let payload = txn::encode(&header, &txn, Some(7));
            for line in ZooKeeperVersion::ALL {
                assert_eq!(line.can_read(&payload), line >= oldest, "{line}: {txn:?}");
            }
        }
    }

    #[test]
    fn release_strings_map_to_their_minor_version() {
        for (release, line) in [
            ("3.4", Some(V3_4)),
            ("3.4.5-cdh6.3.2--1", Some(V3_4)),
            ("3.5.5.7.1.6.0-297", Some(V3_5)),
            ("3.9.6", Some(V3_9)),
            ("3.10.0", Some(V3_10)),
            ("3.1", None),
            ("3.3.6", None),
            ("3.40.1", None),
            ("", None),
        ] {
            assert_eq!(ZooKeeperVersion::from_release(release), line, "{release}");
        }
    }
}
