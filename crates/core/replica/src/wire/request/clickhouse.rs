//! Decodes ClickHouse Keeper writes, and maps each operation to its entries in the logged
//! transaction. That mapping is needed to build the reply, and to recognise the transaction after a
//! failover.
//!
//! The transaction of a write that succeeds is a multi of ZooKeeper's own entries:
//!
//! | part | if it changes something | if it changes nothing |
//! |---|---|---|
//! | check-not-exists | | a check |
//! | create-if-not-exists | a create | a check |
//! | recursive removal | deletes, with that of the part's own path last | a check |
//!
//! A check does nothing when it is applied, so it may name a missing znode.

use super::{
    BadMulti, CreateKind, WriteRequest, create_flags, multi_op_codes, read_create_in_multi,
};
use oxkeeper_proto::clickhouse::{Features, RemoveRecursiveRequest};
use oxkeeper_proto::records::{CheckVersionRequest, MultiHeader};
use oxkeeper_proto::txn::Txn;
use oxkeeper_proto::{JuteError, OpCode, Reader, Record, java_string};

/// The version of the `check` entry that is logged for a part that changes nothing. An ordinary
/// `check` is never logged with this version, so the two cannot be confused.
pub(crate) const NO_EFFECT: i32 = -1;

/// One of Keeper's writes, or a multi that contains one.
#[derive(Debug)]
pub struct KeeperWrite<'a> {
    /// The parts of a multi, or else the one operation.
    pub parts: Vec<Part<'a>>,
    /// Whether the client has sent a multi, and expects the reply to one.
    pub is_multi: bool,
}

/// An operation of a [`KeeperWrite`].
#[derive(Debug)]
pub enum Part<'a> {
    /// An ordinary ZooKeeper operation.
    Plain(WriteRequest<'a>),
    /// Fails if the znode exists with this version, or with any for -1.
    CheckNotExists(CheckVersionRequest<'a>),
    /// A [`WriteRequest::Create`] that also succeeds if the znode exists.
    CreateIfNotExists(WriteRequest<'a>),
    /// Deletes a subtree, if it exists.
    RemoveRecursive(RemoveRecursiveRequest<'a>),
}

impl<'a> KeeperWrite<'a> {
    /// Decodes the body of [`OpCode::KEEPER_MULTI`], or of one of Keeper's operations.
    ///
    /// # Errors
    /// The bytes are not such a request.
    #[inline(never)]
    pub fn read(op: OpCode, r: &mut Reader<'a>) -> Result<Self, JuteError> {
        if op != OpCode::KEEPER_MULTI {
            return Ok(Self { parts: vec![Part::read(op, r)?], is_multi: false });
        }

        let mut parts = Vec::new();
        loop {
            let header = MultiHeader::read(r)?;
            if header.done {
                return Ok(Self { parts, is_multi: true });
            }
            parts.push(Part::read(OpCode(header.kind), r)?);
        }
    }

    /// Returns the feature flags that a connection must have to use this operation. A multi needs
    /// the flags of all its parts.
    pub(crate) fn features(op: OpCode, body: &[u8]) -> Features {
        let needed_by = |op| match op {
            OpCode::CHECK_NOT_EXISTS => Features::CHECK_NOT_EXISTS,
            OpCode::CREATE_IF_NOT_EXISTS => Features::CREATE_IF_NOT_EXISTS,
            OpCode::REMOVE_RECURSIVE => Features::REMOVE_RECURSIVE,
            _ => Features::NONE,
        };

        match op {
            OpCode::MULTI | OpCode::KEEPER_MULTI => {
                multi_op_codes(body).fold(Features::NONE, |all, op| all | needed_by(op))
            }
            op => needed_by(op),
        }
    }

    pub(crate) fn has_paths(&self) -> bool {
        self.parts.iter().all(|part| part.path().is_some())
    }

    pub(crate) fn creates_ephemeral(&self) -> bool {
        self.parts.iter().any(|part| match part {
            Part::Plain(write) | Part::CreateIfNotExists(write) => write.is_ephemeral_create(),
            Part::CheckNotExists(_) | Part::RemoveRecursive(_) => false,
        })
    }

    /// See [`WriteRequest::matches_txn`].
    pub(crate) fn matches_txn(&self, txn: &Txn<'_>) -> bool {
        matches!(txn, Txn::Multi(entries) if self.count_entries(entries).is_some())
    }

    /// Returns how many entries of its transaction each part has. `None` if they are not the
    /// entries of this request.
    pub(crate) fn count_entries(&self, mut entries: &[Txn<'_>]) -> Option<Vec<usize>> {
        let mut counts = Vec::with_capacity(self.parts.len());
        for part in &self.parts {
            let count = part.count_entries(entries)?;
            entries = &entries[count..];
            counts.push(count);
        }
        entries.is_empty().then_some(counts)
    }
}

impl<'a> Part<'a> {
    pub(crate) fn read(op: OpCode, r: &mut Reader<'a>) -> Result<Self, JuteError> {
        // `JuteError` has no variant for an opcode that is not allowed. Use the same error as the
        // decoder of replies.
        let not_allowed = JuteError::UnreasonableLength(op.0);
        Ok(match op {
            OpCode::CHECK_NOT_EXISTS => Self::CheckNotExists(CheckVersionRequest::read(r)?),
            OpCode::CREATE_IF_NOT_EXISTS => {
                let mut create = WriteRequest::read(OpCode::CREATE, r)?;
                if let WriteRequest::Create { op, request } = &mut create
                    && request.flags == create_flags::CONTAINER
                {
                    *op = CreateKind::Container;
                }
                Self::CreateIfNotExists(create)
            }
            OpCode::REMOVE_RECURSIVE => Self::RemoveRecursive(RemoveRecursiveRequest::read(r)?),
            OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_TTL => {
                Self::Plain(read_create_in_multi(op, r).map_err(|_: BadMulti| not_allowed)?)
            }
            OpCode::SET_DATA | OpCode::DELETE | OpCode::CHECK => {
                Self::Plain(WriteRequest::read(op, r)?)
            }
            _ => return Err(not_allowed),
        })
    }

    /// Returns the path; `None` if it is null.
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Plain(write) | Self::CreateIfNotExists(write) => write.path(),
            Self::CheckNotExists(request) => request.path.as_deref(),
            Self::RemoveRecursive(request) => request.path.as_deref(),
        }
    }

    /// Returns how many entries at the start of `entries` belong to this part; `None` if they do
    /// not match it.
    fn count_entries(&self, entries: &[Txn<'_>]) -> Option<usize> {
        // A removal may name a path that no znode can have. Java's encoding does not preserve the
        // characters beyond U+FFFF in it, so the path is compared as it comes back from the log.
        let first = entries.first()?;
        let encoded = java_string::encode(self.path()?);
        let path = &*java_string::decode(&encoded);

        let is_no_effect = matches!(first, Txn::Check(check)
            if check.version == NO_EFFECT && check.path.as_deref() == Some(path));
        let is_single = match self {
            // A failed multi has one error for each part.
            _ if matches!(first, Txn::Error(_)) => true,
            Self::Plain(write) => write.matches_txn(first),
            Self::CheckNotExists(_) => is_no_effect,
            Self::CreateIfNotExists(create) => {
                let is_at_path = first.new_node().is_some_and(|node| node.path == path);
                is_no_effect || (is_at_path && create.matches_txn(first))
            }
            Self::RemoveRecursive(_) if is_no_effect => true,
            Self::RemoveRecursive(_) => return count_deletes(path, entries),
        };
        is_single.then_some(1)
    }
}

/// Counts the first entries if they delete znodes below `root` and then `root` itself.
fn count_deletes(root: &str, entries: &[Txn<'_>]) -> Option<usize> {
    for (at, entry) in entries.iter().enumerate() {
        let Txn::Delete(delete) = entry else { return None };
        match delete.path.as_deref()?.strip_prefix(root)? {
            "" => return Some(at + 1),
            below if below.starts_with('/') => {}
            _ => return None,
        }
    }
    None
}
