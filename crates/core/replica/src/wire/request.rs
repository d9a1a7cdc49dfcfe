//! The request types shared by the fronts and the core. Decodes writes and multis with the same
//! quirks as ZooKeeper, and checks whether a transaction can be the result of a given write.

mod clickhouse;

pub(crate) use clickhouse::NO_EFFECT;
pub use clickhouse::{KeeperWrite, Part};

use bytes::Bytes;
use oxkeeper_auth::Identity;
use oxkeeper_proto::acl;
use oxkeeper_proto::records::{
    Acl, CheckVersionRequest, DeleteRequest, GetChildrenRequest, GetDataRequest, MultiHeader,
    ReconfigRequest, SetAclRequest,
};
use oxkeeper_proto::txn::Txn;
use oxkeeper_proto::{
    ControlKind, InternalKind, JuteError, OpCode, OpKind, ReadKind, Reader, Record, SessionId,
    WriteKind,
};
use std::borrow::Cow;
use std::sync::Arc;

/// Identifies a connection. Slots are reused, so the generation distinguishes their connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId {
    /// Index of the front.
    pub front: u16,
    /// Slot of the connection in its front.
    pub slot: u32,
    /// Number of earlier connections in this slot.
    pub generation: u32,
}

/// Both clocks at the beginning of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic clock, milliseconds.
    pub mono_ms: u64,
    /// Wall clock, milliseconds since 1970. Only for times in transactions.
    pub wall_ms: i64,
}

/// The identities of a connection.
pub type Identities = Arc<Vec<Identity>>;

/// A read that waits for earlier writes of its connection.
#[derive(Clone, Debug)]
pub struct QueuedRead {
    /// xid of the request.
    pub xid: i32,
    /// Operation of the request.
    pub op: ReadKind,
    /// Bytes after the request header.
    pub body: Vec<u8>,
    /// Identities of the connection when the request arrived.
    pub identities: Identities,
    /// When the request arrived, in monotonic milliseconds.
    pub received_ms: u64,
    /// The expected size of the reply, if the read waits for a write; otherwise 0.
    pub reply_bytes: usize,
}

/// A request for the core: a write, a `sync`, or the closing of a session.
#[derive(Debug)]
pub struct Write {
    /// Connection of the client.
    pub connection: ConnId,
    /// Session of the client.
    pub session: SessionId,
    /// xid of the request.
    pub xid: i32,
    /// Operation of the request.
    pub op: OpCode,
    /// Bytes after the request header.
    pub body: Bytes,
    /// Identities of the connection.
    pub identities: Identities,
    /// The unanswered reads that the client sent between its previous write and this one. They are
    /// answered just before this write is applied, so that they do not see it.
    pub before: Vec<QueuedRead>,
    /// When the request arrived, in monotonic milliseconds.
    pub received_ms: u64,
}

/// The operations that create a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateKind {
    /// `create`, whose reply has no Stat.
    Create,
    /// `create2`
    Create2,
    /// `createContainer`
    Container,
    /// `createTTL`
    Ttl,
}

/// The fields of a create.
#[derive(Debug)]
pub struct CreateFields<'a> {
    /// Path, without the number of a sequential node.
    pub path: Option<Cow<'a, str>>,
    /// Data.
    pub data: Option<&'a [u8]>,
    /// Path and data as the client has encoded them.
    pub encoded: &'a [u8],
    /// Requested ACL.
    pub acl: Option<Cow<'a, [Acl<'a>]>>,
    /// See [`create_flags`].
    pub flags: i32,
    /// Time to live in milliseconds; -1 except for `createTTL`.
    pub ttl: i64,
}

/// The fields of a `setData`.
#[derive(Debug)]
pub struct SetDataFields<'a> {
    /// Path.
    pub path: Option<Cow<'a, str>>,
    /// New data.
    pub data: Option<&'a [u8]>,
    /// Path and data as the client has encoded them.
    pub encoded: &'a [u8],
    /// Expected version of the data; -1 for any.
    pub version: i32,
}

/// A decoded write.
#[derive(Debug)]
pub enum WriteRequest<'a> {
    /// One of the operations that create a znode.
    Create {
        /// The operation. It decides the kind of transaction.
        op: CreateKind,
        /// Fields of the request.
        request: CreateFields<'a>,
    },
    /// `delete`
    Delete(DeleteRequest<'a>),
    /// `setData`
    SetData(SetDataFields<'a>),
    /// `setACL`
    SetAcl(SetAclRequest<'a>),
    /// `check`, which occurs only in a multi.
    Check(CheckVersionRequest<'a>),
    /// `reconfig`
    Reconfig(ReconfigRequest<'a>),
    /// `multi`
    Multi(Vec<WriteRequest<'a>>),
    /// A write of ClickHouse Keeper's extensions.
    Keeper(KeeperWrite<'a>),
}

/// An operation of a `multiRead`.
#[derive(Debug)]
pub enum ReadRequest<'a> {
    /// `getData`
    GetData(GetDataRequest<'a>),
    /// `getChildren`
    GetChildren(GetChildrenRequest<'a>),
}

/// Why a multi cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadMulti {
    /// The body is not a valid list of writes or of reads.
    Unreadable,
    /// A create other than `createTTL` has a null ACL. ZooKeeper notices this before the request
    /// has a zxid, so unlike `Unreadable` the error is not logged as a transaction.
    NullAcl,
}

impl From<JuteError> for BadMulti {
    fn from(_: JuteError) -> Self {
        BadMulti::Unreadable
    }
}

/// Decodes a create. Only `createTTL` has a ttl.
fn read_create<'a, E: From<JuteError>>(
    op: CreateKind,
    r: &mut Reader<'a>,
) -> Result<WriteRequest<'a>, E> {
    let rest = r.rest();
    let path = r.ustring()?;
    let data = r.buffer()?;
    let encoded = consumed_bytes(rest, r);
    let acl = acl::read(r)?;
    let flags = r.int()?;
    let ttl = if op == CreateKind::Ttl { r.long()? } else { -1 };
    Ok(WriteRequest::Create { op, request: CreateFields { path, data, encoded, acl, flags, ttl } })
}

#[inline(always)]
fn read_set_data<'a>(r: &mut Reader<'a>) -> Result<SetDataFields<'a>, JuteError> {
    let rest = r.rest();
    let path = r.ustring()?;
    let data = r.buffer()?;
    Ok(SetDataFields { path, data, encoded: consumed_bytes(rest, r), version: r.int()? })
}

/// Returns the part of `bytes` that the reader has consumed.
#[inline]
fn consumed_bytes<'a>(bytes: &'a [u8], r: &Reader<'a>) -> &'a [u8] {
    &bytes[..bytes.len() - r.rest().len()]
}

impl<'a> WriteRequest<'a> {
    /// Decodes a single write. For a multi there is [`read_multi`].
    ///
    /// # Errors
    /// The bytes are not the record of this operation.
    pub fn read(op: OpCode, r: &mut Reader<'a>) -> Result<Self, JuteError> {
        Self::read_with_error(op, r)
    }

    /// Like [`Self::read`], for any error type. Converting the error afterwards would copy the
    /// request.
    #[inline]
    pub(crate) fn read_with_error<E: From<JuteError>>(
        op: OpCode,
        r: &mut Reader<'a>,
    ) -> Result<Self, E> {
        Ok(match op.kind() {
            Some(OpKind::Write(WriteKind::Create)) => read_create(CreateKind::Create, r)?,
            Some(OpKind::Write(WriteKind::Create2)) => read_create(CreateKind::Create2, r)?,
            Some(OpKind::Write(WriteKind::CreateContainer)) => {
                read_create(CreateKind::Container, r)?
            }
            Some(OpKind::Write(WriteKind::CreateTtl)) => read_create(CreateKind::Ttl, r)?,
            Some(OpKind::Write(WriteKind::Delete)) => WriteRequest::Delete(DeleteRequest::read(r)?),
            Some(OpKind::Write(WriteKind::SetData)) => WriteRequest::SetData(read_set_data(r)?),
            Some(OpKind::Write(WriteKind::SetAcl)) => WriteRequest::SetAcl(SetAclRequest::read(r)?),
            Some(OpKind::Write(WriteKind::Reconfig)) => {
                WriteRequest::Reconfig(ReconfigRequest::read(r)?)
            }
            Some(OpKind::Internal(InternalKind::Check)) => {
                WriteRequest::Check(CheckVersionRequest::read(r)?)
            }
            Some(OpKind::Write(
                WriteKind::KeeperMulti
                | WriteKind::CheckNotExists
                | WriteKind::CreateIfNotExists
                | WriteKind::RemoveRecursive,
            )) => WriteRequest::Keeper(KeeperWrite::read(op, r)?),
            Some(
                OpKind::Write(WriteKind::Multi)
                | OpKind::Read(_)
                | OpKind::Control(_)
                | OpKind::Internal(
                    InternalKind::Notification
                    | InternalKind::DeleteContainer
                    | InternalKind::CreateSession
                    | InternalKind::Error,
                ),
            )
            | None => unreachable!("{op:?} is not a single write"),
        })
    }
}

impl WriteRequest<'_> {
    /// Returns the type of the transaction.
    #[inline]
    pub fn txn_type(&self) -> OpCode {
        match self {
            WriteRequest::Create { op: CreateKind::Create, .. } => OpCode::CREATE,
            WriteRequest::Create { op: CreateKind::Create2, .. } => OpCode::CREATE2,
            WriteRequest::Create { op: CreateKind::Container, .. } => OpCode::CREATE_CONTAINER,
            WriteRequest::Create { op: CreateKind::Ttl, .. } => OpCode::CREATE_TTL,
            WriteRequest::Delete(_) => OpCode::DELETE,
            WriteRequest::SetData(_) => OpCode::SET_DATA,
            WriteRequest::SetAcl(_) => OpCode::SET_ACL,
            WriteRequest::Check(_) => OpCode::CHECK,
            WriteRequest::Reconfig(_) => OpCode::RECONFIG,
            WriteRequest::Multi(_) | WriteRequest::Keeper(_) => OpCode::MULTI,
        }
    }

    /// Returns the path of a single operation, unless it is null.
    pub fn path(&self) -> Option<&str> {
        match self {
            WriteRequest::Create { request, .. } => request.path.as_deref(),
            WriteRequest::Delete(request) => request.path.as_deref(),
            WriteRequest::SetData(request) => request.path.as_deref(),
            WriteRequest::SetAcl(request) => request.path.as_deref(),
            WriteRequest::Check(request) => request.path.as_deref(),
            WriteRequest::Reconfig(_) | WriteRequest::Multi(_) | WriteRequest::Keeper(_) => None,
        }
    }

    /// Returns false if the operation needs a path and that is null.
    #[inline]
    pub fn has_path(&self) -> bool {
        match self {
            WriteRequest::Create { request, .. } => request.path.is_some(),
            WriteRequest::Delete(request) => request.path.is_some(),
            WriteRequest::SetData(request) => request.path.is_some(),
            WriteRequest::SetAcl(request) => request.path.is_some(),
            WriteRequest::Check(request) => request.path.is_some(),
            WriteRequest::Reconfig(_) | WriteRequest::Multi(_) => true,
            WriteRequest::Keeper(write) => write.has_paths(),
        }
    }

    pub(crate) fn is_ephemeral_create(&self) -> bool {
        let WriteRequest::Create { op, request } = self else { return false };
        matches!(op, CreateKind::Create | CreateKind::Create2)
            && create_flags::is_ephemeral(request.flags)
    }

    /// Returns whether this request can have become this transaction, by kind, path and data. Any
    /// request can have become an error.
    ///
    /// After an election this decides whether a request was executed. One that is not recognised
    /// goes to the next leader and is executed twice (`executed-at-most-once`). So each write has
    /// an arm of its own here, and there must be no `_`.
    pub(crate) fn matches_txn(&self, txn: &Txn<'_>) -> bool {
        if matches!(txn, Txn::Error(_)) {
            return true;
        }

        let is_same_data = |requested: Option<&[u8]>, logged: Option<&[u8]>| {
            requested.unwrap_or_default() == logged.unwrap_or_default()
        };
        match self {
            // Any type of create transaction matches, because in a multi ZooKeeper chooses the type
            // by the request's flags. The path is compared as a prefix, because a sequential znode
            // has a suffix.
            WriteRequest::Create { request, .. } => txn.new_node().is_some_and(|node| {
                node.path.starts_with(request.path.as_deref().unwrap_or_default())
                    && is_same_data(request.data, node.data)
            }),
            WriteRequest::Delete(request) => {
                matches!(txn, Txn::Delete(t) if t.path == request.path)
            }
            WriteRequest::SetData(request) => {
                let Txn::SetData(t) = txn else { return false };
                t.path == request.path && is_same_data(request.data, t.data)
            }
            WriteRequest::SetAcl(request) => {
                matches!(txn, Txn::SetAcl(t) if t.path == request.path)
            }
            WriteRequest::Check(request) => matches!(txn, Txn::Check(t) if t.path == request.path),
            WriteRequest::Reconfig(_) => matches!(txn, Txn::Reconfig(_)),
            WriteRequest::Multi(writes) => {
                let Txn::Multi(parts) = txn else { return false };
                writes.len() == parts.len()
                    && writes.iter().zip(parts).all(|(write, part)| write.matches_txn(part))
            }
            WriteRequest::Keeper(write) => write.matches_txn(txn),
        }
    }
}

/// The operations of a multi, which are either writes or reads.
#[derive(Debug)]
pub enum MultiRequest<'a> {
    /// Writes, or no operations at all.
    Writes(Vec<WriteRequest<'a>>),
    /// Reads.
    Reads(Vec<ReadRequest<'a>>),
}

/// The flags of a create, which name the kind of node (ZooKeeper's `CreateMode`).
pub mod create_flags {
    pub(crate) const PERSISTENT: i32 = 0;
    pub(crate) const EPHEMERAL: i32 = 1;
    pub(crate) const PERSISTENT_SEQUENTIAL: i32 = 2;
    pub(crate) const EPHEMERAL_SEQUENTIAL: i32 = 3;
    pub const CONTAINER: i32 = 4;
    pub(crate) const PERSISTENT_WITH_TTL: i32 = 5;
    pub(crate) const PERSISTENT_SEQUENTIAL_WITH_TTL: i32 = 6;
    /// The largest valid flag.
    pub const LAST: i32 = PERSISTENT_SEQUENTIAL_WITH_TTL;

    /// Returns whether the node is deleted with its session.
    pub fn is_ephemeral(flags: i32) -> bool {
        flags == EPHEMERAL || flags == EPHEMERAL_SEQUENTIAL
    }

    /// Returns whether the server appends a number to the name.
    pub fn is_sequential(flags: i32) -> bool {
        matches!(
            flags,
            PERSISTENT_SEQUENTIAL | EPHEMERAL_SEQUENTIAL | PERSISTENT_SEQUENTIAL_WITH_TTL
        )
    }

    /// Returns whether the node has a time to live.
    pub fn is_ttl(flags: i32) -> bool {
        flags == PERSISTENT_WITH_TTL || flags == PERSISTENT_SEQUENTIAL_WITH_TTL
    }
}

/// Maximum number of a multi's operations for which memory is reserved in advance, or kept.
const MAX_RESERVED_OPS: usize = 128;

/// Reusable buffer for the writes of the next multi.
#[derive(Default)]
pub(crate) struct MultiBuffer(Vec<WriteRequest<'static>>);

impl MultiBuffer {
    /// Returns an empty vector with the recycled allocation.
    #[inline]
    pub(crate) fn take<'a>(&mut self) -> Vec<WriteRequest<'a>> {
        emptied(std::mem::take(&mut self.0))
    }

    /// Drops the writes, and keeps their allocation unless it is unusually large.
    #[inline]
    pub(crate) fn recycle(&mut self, writes: Vec<WriteRequest<'_>>) {
        if writes.capacity() <= MAX_RESERVED_OPS {
            self.0 = emptied(writes);
        }
    }
}

/// Clears the vector and changes its lifetime parameter. In-place collection reuses the allocation.
#[inline]
fn emptied<'a>(mut writes: Vec<WriteRequest<'_>>) -> Vec<WriteRequest<'a>> {
    writes.clear();
    writes.into_iter().map(|_| unreachable!("the list is empty")).collect()
}

/// Decodes the operations of a multi or multiRead. As in Java, the flags of a create may turn it
/// into another operation.
///
/// # Errors
/// A header or record cannot be decoded, an operation is not allowed, reads and writes are mixed,
/// or a flag does not fit its operation.
pub fn read_multi<'a>(r: &mut Reader<'a>) -> Result<MultiRequest<'a>, BadMulti> {
    read_multi_into(Vec::new(), r)
}

/// Like [`read_multi`], and reuses the allocation of the empty `writes`.
pub(crate) fn read_multi_into<'a>(
    mut writes: Vec<WriteRequest<'a>>,
    r: &mut Reader<'a>,
) -> Result<MultiRequest<'a>, BadMulti> {
    let mut reads = Vec::new();

    let length = r.rest().len();
    loop {
        let header = MultiHeader::read(r)?;
        if header.done {
            break;
        }

        let op = OpCode(header.kind);
        let write = match op.kind() {
            Some(OpKind::Write(
                WriteKind::Create
                | WriteKind::Create2
                | WriteKind::CreateContainer
                | WriteKind::CreateTtl,
            )) => read_create_in_multi(op, r)?,
            // The next arm could decode this too, but would copy the large `WriteRequest` once
            // more.
            Some(OpKind::Write(WriteKind::SetData)) => WriteRequest::SetData(read_set_data(r)?),
            Some(OpKind::Write(WriteKind::Delete) | OpKind::Internal(InternalKind::Check)) => {
                WriteRequest::read_with_error::<BadMulti>(op, r)?
            }
            Some(OpKind::Read(ReadKind::GetData)) => {
                reads.push(ReadRequest::GetData(GetDataRequest::read(r)?));
                continue;
            }
            Some(OpKind::Read(ReadKind::GetChildren)) => {
                reads.push(ReadRequest::GetChildren(GetChildrenRequest::read(r)?));
                continue;
            }
            // Keeper's operations are invalid here too. If the extensions are enabled, the front
            // has translated a multi that contains them to `KEEPER_MULTI`.
            Some(
                OpKind::Write(
                    WriteKind::SetAcl
                    | WriteKind::Multi
                    | WriteKind::Reconfig
                    | WriteKind::KeeperMulti
                    | WriteKind::CheckNotExists
                    | WriteKind::CreateIfNotExists
                    | WriteKind::RemoveRecursive,
                )
                | OpKind::Read(_)
                | OpKind::Control(_)
                | OpKind::Internal(
                    InternalKind::Notification
                    | InternalKind::DeleteContainer
                    | InternalKind::CreateSession
                    | InternalKind::Error,
                ),
            )
            | None => return Err(BadMulti::Unreadable),
        };

        if writes.is_empty() {
            // Preallocate on the guess that all operations are as long as the first.
            let left = r.rest().len();
            writes.reserve((length / (length - left)).min(MAX_RESERVED_OPS));
        }
        writes.push(write);
    }

    match (writes.is_empty(), reads.is_empty()) {
        (_, true) => Ok(MultiRequest::Writes(writes)),
        (true, false) => Ok(MultiRequest::Reads(reads)),
        (false, false) => Err(BadMulti::Unreadable),
    }
}

/// Returns the opcodes of the writes in a multi. It skips over each record by its length fields
/// instead of decoding it. The iterator ends early if the body is malformed; such a request is
/// rejected later, when it is decoded.
#[inline]
pub(crate) fn multi_op_codes(body: &[u8]) -> impl Iterator<Item = OpCode> {
    /// Size of a `MultiHeader`: the operation, whether it is the last, and an error code.
    const PART_HEADER_BYTES: usize = 9;

    /// Skips `before` bytes, and then a string or buffer.
    #[inline]
    fn skip(bytes: &[u8], before: usize) -> Option<&[u8]> {
        let (length, rest) = bytes.get(before..)?.split_first_chunk()?;
        rest.get(i32::from_be_bytes(*length).max(0) as usize..)
    }

    /// Skips a part. Each begins with its header and its path.
    #[inline(always)]
    fn skip_part(op: OpCode, bytes: &[u8]) -> Option<&[u8]> {
        let rest = skip(bytes, PART_HEADER_BYTES)?;
        // A create has data, then ACL entries (permissions, scheme, id), then `after_acl` bytes: 4
        // for the flags, and 8 more for a TTL.
        let skip_create = |after_acl: usize| {
            let (entries, mut rest) = skip(rest, 0)?.split_first_chunk()?;
            for _ in 0..i32::from_be_bytes(*entries) {
                rest = skip(skip(rest, 4)?, 0)?;
            }
            rest.get(after_acl..)
        };

        // After the path, `setData` has its data and a 4-byte version. Deletes and checks have only
        // one 4-byte number.
        match op.kind()? {
            OpKind::Write(kind) => match kind {
                WriteKind::SetData => skip(rest, 0)?.get(4..),
                WriteKind::Delete | WriteKind::CheckNotExists | WriteKind::RemoveRecursive => {
                    rest.get(4..)
                }
                WriteKind::Create
                | WriteKind::Create2
                | WriteKind::CreateContainer
                | WriteKind::CreateIfNotExists => skip_create(4),
                WriteKind::CreateTtl => skip_create(12),
                WriteKind::SetAcl
                | WriteKind::Multi
                | WriteKind::Reconfig
                | WriteKind::KeeperMulti => None,
            },
            OpKind::Internal(InternalKind::Check) => rest.get(4..),
            OpKind::Read(_) | OpKind::Control(_) | OpKind::Internal(_) => None,
        }
    }

    /// A named iterator instead of `iter::from_fn`, so that `next` is inlined whichever codegen
    /// unit its caller is in.
    struct Ops<'a>(&'a [u8]);

    impl Iterator for Ops<'_> {
        type Item = OpCode;

        #[inline(always)]
        fn next(&mut self) -> Option<OpCode> {
            let op = OpCode(i32::from_be_bytes(*self.0.first_chunk()?));
            self.0 = skip_part(op, self.0)?;
            Some(op)
        }
    }

    Ops(body)
}

/// What the cost of a write scales with, besides its length. A short request that changes many
/// znodes must declare that here, or it delays other clients' writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteCost {
    /// Nothing: it changes one znode at most.
    Fixed,
    /// The number of its parts.
    Parts,
    /// The ephemerals of its session.
    Ephemerals,
    /// Its parts in Keeper's extensions, and the subtrees that they remove.
    KeeperParts,
}

impl WriteCost {
    #[inline]
    pub(crate) fn of(op: OpCode) -> Self {
        match op.kind() {
            Some(OpKind::Write(kind)) => match kind {
                WriteKind::Create
                | WriteKind::Create2
                | WriteKind::CreateContainer
                | WriteKind::CreateTtl
                | WriteKind::Delete
                | WriteKind::SetData
                | WriteKind::SetAcl
                | WriteKind::Reconfig => Self::Fixed,
                WriteKind::Multi => Self::Parts,
                WriteKind::KeeperMulti
                | WriteKind::CheckNotExists
                | WriteKind::CreateIfNotExists
                | WriteKind::RemoveRecursive => Self::KeeperParts,
            },
            Some(OpKind::Control(ControlKind::CloseSession)) => Self::Ephemerals,
            Some(OpKind::Read(_) | OpKind::Control(_) | OpKind::Internal(_)) | None => Self::Fixed,
        }
    }
}

/// Decodes a create within a multi.
pub(crate) fn read_create_in_multi<'a>(
    op: OpCode,
    r: &mut Reader<'a>,
) -> Result<WriteRequest<'a>, BadMulti> {
    let WriteRequest::Create { op, mut request } =
        WriteRequest::read_with_error::<BadMulti>(op, r)?
    else {
        unreachable!("{op:?} creates")
    };

    let op = match op {
        CreateKind::Create | CreateKind::Create2 | CreateKind::Container => {
            if !(0..=create_flags::LAST).contains(&request.flags)
                || create_flags::is_ttl(request.flags)
            {
                return Err(BadMulti::Unreadable);
            }
            if request.acl.is_none() {
                return Err(BadMulti::NullAcl);
            }
            if request.flags == create_flags::CONTAINER { CreateKind::Container } else { op }
        }
        // A `createTTL` without a TTL flag becomes a plain or container create. An invalid flag is
        // rejected later, as an error of this part.
        CreateKind::Ttl => match request.flags {
            flags if create_flags::is_ttl(flags) => op,
            create_flags::CONTAINER => CreateKind::Container,
            _ => CreateKind::Create,
        },
    };

    if op != CreateKind::Ttl {
        request.ttl = -1;
    }
    Ok(WriteRequest::Create { op, request })
}

/// Returns whether a write creates an ephemeral node. One that cannot be decoded is refused later.
pub(crate) fn creates_ephemeral(op: OpCode, body: &[u8], max_length: i32) -> bool {
    let mut r = Reader::with_max_length(body, max_length);
    match op.kind() {
        Some(OpKind::Write(WriteKind::Create | WriteKind::Create2)) => {
            WriteRequest::read(op, &mut r).is_ok_and(|write| write.is_ephemeral_create())
        }
        Some(OpKind::Write(WriteKind::Multi)) => {
            let Ok(MultiRequest::Writes(writes)) = read_multi(&mut r) else { return false };
            writes.iter().any(WriteRequest::is_ephemeral_create)
        }
        Some(OpKind::Write(WriteKind::KeeperMulti | WriteKind::CreateIfNotExists)) => {
            KeeperWrite::read(op, &mut r).is_ok_and(|write| write.creates_ephemeral())
        }
        Some(
            OpKind::Write(
                WriteKind::Delete
                | WriteKind::SetData
                | WriteKind::SetAcl
                | WriteKind::Reconfig
                | WriteKind::CreateContainer
                | WriteKind::CreateTtl
                | WriteKind::CheckNotExists
                | WriteKind::RemoveRecursive,
            )
            | OpKind::Read(_)
            | OpKind::Control(_)
            | OpKind::Internal(_),
        )
        | None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Write as _;

    fn header(out: &mut Vec<u8>, kind: i32, done: bool) {
        MultiHeader { kind, done, err: -1 }.write(out);
    }

    #[test]
    fn a_multi_cannot_mix_reads_and_writes() {
        let mut bytes = Vec::new();
        header(&mut bytes, OpCode::GET_DATA.0, false);
        GetDataRequest { path: Some("/".into()), watch: false }.write(&mut bytes);
        let reads_end = bytes.len();
        header(&mut bytes, -1, true);
        assert!(
            matches!(read_multi(&mut Reader::new(&bytes)), Ok(MultiRequest::Reads(r)) if r.len() == 1)
        );
        bytes.truncate(reads_end);
        header(&mut bytes, OpCode::DELETE.0, false);
        DeleteRequest { path: Some("/".into()), version: -1 }.write(&mut bytes);
        header(&mut bytes, -1, true);
        assert_eq!(read_multi(&mut Reader::new(&bytes)).err(), Some(BadMulti::Unreadable));
    }

    #[test]
    fn an_unterminated_multi_is_rejected() {
        let mut bytes = Vec::new();
        header(&mut bytes, OpCode::DELETE.0, false);
        DeleteRequest { path: Some("/".into()), version: -1 }.write(&mut bytes);
        assert_eq!(read_multi(&mut Reader::new(&bytes)).err(), Some(BadMulti::Unreadable));
        bytes.clear();
        bytes.int(3);
        assert_eq!(read_multi(&mut Reader::new(&bytes)).err(), Some(BadMulti::Unreadable));
    }

    /// Appends a part of a multi with random contents, and returns its operation.
    fn random_part(out: &mut Vec<u8>, random: &mut fastrand::Rng) -> OpCode {
        // The fields behind the path: data, ACL, flags, version or limit, and time to live.
        let parts = [
            (OpCode::CREATE, "daf"),
            (OpCode::CREATE2, "daf"),
            (OpCode::CREATE_CONTAINER, "daf"),
            (OpCode::CREATE_IF_NOT_EXISTS, "daf"),
            (OpCode::CREATE_TTL, "daft"),
            (OpCode::SET_DATA, "dv"),
            (OpCode::DELETE, "v"),
            (OpCode::CHECK, "v"),
            (OpCode::CHECK_NOT_EXISTS, "v"),
            (OpCode::REMOVE_RECURSIVE, "v"),
        ];
        let (op, fields) = random.choice(parts).unwrap();
        header(out, op.0, false);
        out.ustring(Some(&"/p".repeat(random.usize(1..9))));
        for field in fields.chars() {
            match field {
                'd' => out.buffer(random.bool().then_some(&[7; 40][..random.usize(..40)])),
                'a' => {
                    let entries = random.i32(0..4);
                    out.int(entries);
                    for _ in 0..entries {
                        out.int(31);
                        out.ustring(Some("digest"));
                        out.ustring(Some(&"u".repeat(random.usize(..9))));
                    }
                }
                'f' => out.int(if op == OpCode::CREATE_TTL { create_flags::LAST } else { 0 }),
                'v' => out.int(random.i32(..)),
                't' => out.long(1000),
                _ => unreachable!(),
            }
        }
        op
    }

    #[test]
    fn scanning_a_multi_finds_the_same_operations_as_decoding_it() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let (mut bytes, mut ops, mut ends) = (Vec::new(), Vec::new(), Vec::new());
            for _ in 0..random.usize(..8) {
                ops.push(random_part(&mut bytes, &mut random));
                ends.push(bytes.len());
            }
            header(&mut bytes, -1, true);
            let decoded = KeeperWrite::read(OpCode::KEEPER_MULTI, &mut Reader::new(&bytes));
            assert_eq!(decoded.unwrap().parts.len(), ops.len());
            for length in 0..=bytes.len() {
                let whole = ends.iter().filter(|end| **end <= length).count();
                assert_eq!(multi_op_codes(&bytes[..length]).collect::<Vec<_>>(), ops[..whole]);
            }
        }
    }
}
