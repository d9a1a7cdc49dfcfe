//! Transactions as log records and PROPOSAL packets contain them: a `TxnHeader`, a body and an
//! optional `TxnDigest`.
//!
//! Matches on [`Txn`] and [`Effect`] have no `_` arm, so that the compiler reports each place that
//! must handle a new kind of write.
//!
//! A *part* is one operation of a multi. Any other transaction has exactly one part.

use crate::ErrorCode;
use crate::acl::ENCODED_OPEN;
use crate::jute::{JuteError, Reader, Record, Write};
use crate::op::{ControlKind, InternalKind, OpCode, OpKind, WriteKind};
use crate::records::{
    Acl, CheckVersionTxn, CloseSessionTxn, CreateContainerTxn, CreateSessionTxn, CreateTtlTxn,
    CreateTxn, CreateTxnV0, DeleteTxn, ErrorTxn, GetDataResponse, SetAclTxn, SetDataTxn, Stat,
    TxnDigest, TxnHeader,
};

/// Version of the digest that current servers compute, Java's too.
pub const DIGEST_VERSION: i32 = 2;
/// Length of a `TxnHeader`, bytes.
pub const HEADER_LENGTH: usize = 32;
/// Length of a `TxnDigest`, bytes.
pub const DIGEST_LENGTH: usize = 12;

/// The body of a transaction, by its type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Txn<'a> {
    /// Opens a session.
    CreateSession(CreateSessionTxn),
    /// Closes a session. Older servers write no body.
    CloseSession(Option<CloseSessionTxn<'a>>),
    /// `create`. Unlike the other creates, it updates the parent's counter even if the node exists
    /// during a replay.
    Create(CreateTxn<'a>),
    /// `create2`.
    Create2(CreateTxn<'a>),
    /// `createTTL`.
    CreateTtl(CreateTtlTxn<'a>),
    /// `createContainer`.
    CreateContainer(CreateContainerTxn<'a>),
    /// `delete`.
    Delete(DeleteTxn<'a>),
    /// `deleteContainer`.
    DeleteContainer(DeleteTxn<'a>),
    /// `setData`.
    SetData(SetDataTxn<'a>),
    /// `reconfig`, which sets the data of `/zookeeper/config`.
    Reconfig(SetDataTxn<'a>),
    /// `setACL`.
    SetAcl(SetAclTxn<'a>),
    /// `check`, which occurs only in a multi.
    Check(CheckVersionTxn<'a>),
    /// A refused write.
    Error(ErrorTxn),
    /// `multi`
    Multi(Vec<Txn<'a>>),
}

/// What all transactions that create a node have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewNode<'a> {
    /// Path, with the number of a sequential node.
    pub path: &'a str,
    /// Data.
    pub data: Option<&'a [u8]>,
    /// Whether the node is deleted with the session that has created it.
    pub is_ephemeral: bool,
}

/// A decoded transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedTxn<'a> {
    /// Session, cxid, zxid, time and type.
    pub header: TxnHeader,
    /// The body.
    pub txn: Txn<'a>,
    /// Digest of the tree after the transaction, if its server computes digests.
    pub digest: Option<TxnDigest>,
}

/// Why a transaction cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TxnError {
    /// A record cannot be decoded.
    #[error("{0}")]
    Jute(JuteError),
    /// The type is unknown.
    #[error("Unsupported Txn with type={0}")]
    UnsupportedType(i32),
}

impl From<JuteError> for TxnError {
    fn from(error: JuteError) -> Self {
        TxnError::Jute(error)
    }
}

impl Txn<'_> {
    /// Returns the type of the transaction, as its header has it.
    pub fn op(&self) -> OpCode {
        match self {
            Txn::CreateSession(_) => OpCode::CREATE_SESSION,
            Txn::CloseSession(_) => OpCode::CLOSE_SESSION,
            Txn::Create(_) => OpCode::CREATE,
            Txn::Create2(_) => OpCode::CREATE2,
            Txn::CreateTtl(_) => OpCode::CREATE_TTL,
            Txn::CreateContainer(_) => OpCode::CREATE_CONTAINER,
            Txn::Delete(_) => OpCode::DELETE,
            Txn::DeleteContainer(_) => OpCode::DELETE_CONTAINER,
            Txn::SetData(_) => OpCode::SET_DATA,
            Txn::Reconfig(_) => OpCode::RECONFIG,
            Txn::SetAcl(_) => OpCode::SET_ACL,
            Txn::Check(_) => OpCode::CHECK,
            Txn::Error(_) => OpCode::ERROR,
            Txn::Multi(_) => OpCode::MULTI,
        }
    }

    /// Returns the node that this transaction creates. A multi has none: ask its parts.
    #[inline]
    pub fn new_node(&self) -> Option<NewNode<'_>> {
        let (path, data, is_ephemeral) = match self {
            Txn::Create(t) | Txn::Create2(t) => (&t.path, t.data, t.ephemeral),
            Txn::CreateTtl(t) => (&t.path, t.data, false),
            Txn::CreateContainer(t) => (&t.path, t.data, false),
            Txn::CreateSession(_)
            | Txn::CloseSession(_)
            | Txn::Delete(_)
            | Txn::DeleteContainer(_)
            | Txn::SetData(_)
            | Txn::Reconfig(_)
            | Txn::SetAcl(_)
            | Txn::Check(_)
            | Txn::Error(_)
            | Txn::Multi(_) => return None,
        };
        Some(NewNode { path: path.as_deref().unwrap_or_default(), data, is_ephemeral })
    }

    /// Appends the encoded body.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Txn::CreateSession(t) => t.write(out),
            Txn::CloseSession(t) => {
                if let Some(t) = t {
                    t.write(out);
                }
            }
            Txn::Create(t) | Txn::Create2(t) => t.write(out),
            Txn::CreateTtl(t) => t.write(out),
            Txn::CreateContainer(t) => t.write(out),
            Txn::Delete(t) | Txn::DeleteContainer(t) => t.write(out),
            Txn::SetData(t) | Txn::Reconfig(t) => t.write(out),
            Txn::SetAcl(t) => t.write(out),
            Txn::Check(t) => t.write(out),
            Txn::Error(t) => t.write(out),
            Txn::Multi(txns) => out.vector(Some(txns), |out, txn| {
                let start = out.len();
                begin_part(out, txn.op());
                txn.write(out);
                end_part(out, start);
            }),
        }
    }

    #[inline(always)]
    fn read<'a>(kind: i32, r: &mut Reader<'a>) -> Result<Txn<'a>, TxnError> {
        Ok(match OpCode(kind).kind() {
            Some(OpKind::Write(kind)) => match kind {
                WriteKind::Create => Txn::Create(read_create(r)?),
                WriteKind::Create2 => Txn::Create2(CreateTxn::read(r)?),
                WriteKind::CreateTtl => Txn::CreateTtl(CreateTtlTxn::read(r)?),
                WriteKind::CreateContainer => Txn::CreateContainer(CreateContainerTxn::read(r)?),
                WriteKind::Delete => Txn::Delete(DeleteTxn::read(r)?),
                WriteKind::SetData => Txn::SetData(SetDataTxn::read(r)?),
                WriteKind::Reconfig => Txn::Reconfig(SetDataTxn::read(r)?),
                WriteKind::SetAcl => Txn::SetAcl(SetAclTxn::read(r)?),
                WriteKind::Multi => Txn::Multi(read_multi(r)?),
                // These are logged as a multi.
                WriteKind::KeeperMulti
                | WriteKind::CheckNotExists
                | WriteKind::CreateIfNotExists
                | WriteKind::RemoveRecursive => return Err(TxnError::UnsupportedType(kind as i32)),
            },
            Some(OpKind::Internal(InternalKind::CreateSession)) => {
                Txn::CreateSession(CreateSessionTxn::read(r)?)
            }
            Some(OpKind::Control(ControlKind::CloseSession)) => {
                Txn::CloseSession(read_close_session(r))
            }
            Some(OpKind::Internal(InternalKind::DeleteContainer)) => {
                Txn::DeleteContainer(DeleteTxn::read(r)?)
            }
            Some(OpKind::Internal(InternalKind::Error)) => Txn::Error(ErrorTxn::read(r)?),
            Some(
                OpKind::Read(_)
                | OpKind::Control(ControlKind::Sync | ControlKind::Auth | ControlKind::Sasl)
                | OpKind::Internal(InternalKind::Notification | InternalKind::Check),
            )
            | None => return Err(TxnError::UnsupportedType(kind)),
        })
    }
}

impl<'a> LoggedTxn<'a> {
    /// Decodes a transaction. As in Java, trailing bytes that are too short for a digest are
    /// ignored.
    ///
    /// # Errors
    /// The bytes are no transaction of a known type.
    pub fn read(payload: &'a [u8]) -> Result<Self, TxnError> {
        // Without a limit, since logs must stay readable after `jute.maxbuffer` was reduced
        // (ZOOKEEPER-4306).
        let mut r = Reader::with_max_length(payload, i32::MAX);
        let header = read_header(&mut r)?;
        let txn = Txn::read(header.kind, &mut r)?;
        let digest =
            if r.rest().len() >= DIGEST_LENGTH { Some(TxnDigest::read(&mut r)?) } else { None };
        Ok(Self { header, txn, digest })
    }
}

/// What a transaction, or a part of a multi, does to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Creates it.
    Create,
    /// Deletes it.
    Delete,
    /// Sets its data.
    SetData,
    /// Sets the configuration.
    Reconfig,
    /// Sets its ACL.
    SetAcl,
    /// Changes no single named node: a check, an error, or the opening or closing of a session.
    Other,
}

impl Effect {
    /// Returns whether ZooKeeper's metrics count this as a write to the node's namespace.
    #[inline]
    pub fn is_metered(self) -> bool {
        match self {
            Effect::Create | Effect::Delete | Effect::SetData => true,
            Effect::Reconfig | Effect::SetAcl | Effect::Other => false,
        }
    }
}

/// The fields of a transaction, or of a part of a multi, that can be read without decoding its
/// strings and ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpSummary<'a> {
    /// Type of the transaction.
    pub op: OpCode,
    /// What it does.
    pub effect: Effect,
    /// Path of the node; empty for [`Effect::Other`].
    pub path: &'a [u8],
    /// New data of the node.
    pub data: Option<&'a [u8]>,
    /// The undecoded bytes after the path and the data.
    rest: &'a [u8],
}

/// The fields of a create besides path and data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Creation<'a> {
    /// The ACL. `None` allows everything to everybody.
    pub acl: Option<Vec<Acl<'a>>>,
    /// Whether the node is deleted with the session that has created it.
    pub ephemeral: bool,
    /// Number of children that the parent has had so far, this one included.
    pub parent_c_version: i32,
    /// Time to live, milliseconds; 0 for none.
    pub ttl: i64,
}

impl<'a> OpSummary<'a> {
    #[inline(always)]
    fn read(op: OpCode, mut r: Reader<'a>) -> Result<Self, JuteError> {
        let effect = match op.kind() {
            Some(OpKind::Write(kind)) => match kind {
                WriteKind::Create
                | WriteKind::Create2
                | WriteKind::CreateTtl
                | WriteKind::CreateContainer => Effect::Create,
                WriteKind::SetData => Effect::SetData,
                WriteKind::Reconfig => Effect::Reconfig,
                WriteKind::Delete => Effect::Delete,
                WriteKind::SetAcl => Effect::SetAcl,
                WriteKind::Multi
                | WriteKind::KeeperMulti
                | WriteKind::CheckNotExists
                | WriteKind::CreateIfNotExists
                | WriteKind::RemoveRecursive => Effect::Other,
            },
            Some(OpKind::Internal(InternalKind::DeleteContainer)) => Effect::Delete,
            Some(
                OpKind::Read(_)
                | OpKind::Control(_)
                | OpKind::Internal(
                    InternalKind::Notification
                    | InternalKind::Check
                    | InternalKind::CreateSession
                    | InternalKind::Error,
                ),
            )
            | None => Effect::Other,
        };

        let (path, data) = match effect {
            Effect::Create | Effect::SetData | Effect::Reconfig => (r.buffer()?, r.buffer()?),
            Effect::Delete | Effect::SetAcl => (r.buffer()?, None),
            Effect::Other => (None, None),
        };
        Ok(Self { op, effect, path: path.unwrap_or_default(), data, rest: r.rest() })
    }

    /// Returns the error code if this part records a failure.
    #[inline]
    pub fn error(&self) -> Option<ErrorCode> {
        if self.op == OpCode::ERROR {
            Reader::new(self.rest).int().ok().map(ErrorCode)
        } else {
            None
        }
    }

    /// Reads the new version of a setData.
    ///
    /// # Errors
    /// The bytes after the data are too short for a version.
    #[inline]
    pub fn version(&self) -> Result<i32, JuteError> {
        Reader::new(self.rest).int()
    }

    /// Reads the other fields of a create.
    ///
    /// # Errors
    /// The bytes after the data are not the fields of a create.
    pub fn creation(&self) -> Result<Creation<'a>, JuteError> {
        let open = self.rest.strip_prefix(ENCODED_OPEN);
        let mut r = Reader::with_max_length(open.unwrap_or(self.rest), i32::MAX);
        let acl = if open.is_some() { None } else { r.vector(Acl::read)? };
        let ephemeral = matches!(self.op, OpCode::CREATE | OpCode::CREATE2) && r.boolean()?;
        let parent_c_version = r.int()?;
        let ttl = if self.op == OpCode::CREATE_TTL { r.long()? } else { 0 };
        Ok(Creation { acl, ephemeral, parent_c_version, ttl })
    }

    /// Appends the body of the reply to the request `op`: for `create` the path, for the other
    /// creates path and Stat, for sets the Stat, and for `reconfig` the data and Stat of the
    /// configuration.
    ///
    /// # Panics
    /// The result of this transaction has no Stat.
    #[inline]
    pub fn write_reply(&self, out: &mut Vec<u8>, op: OpCode, stat: &Stat) {
        match self.effect {
            Effect::Create => {
                out.buffer(Some(self.path));
                if op != OpCode::CREATE {
                    stat.append_to(out);
                }
            }
            Effect::SetData | Effect::SetAcl => stat.append_to(out),
            Effect::Reconfig => GetDataResponse { data: self.data, stat: *stat }.write(out),
            Effect::Delete | Effect::Other => {
                unreachable!("this transaction has no Stat as its result")
            }
        }
    }

    /// Appends the result of this part, which has succeeded, to the reply to its multi.
    #[inline]
    pub fn write_multi_reply(&self, out: &mut Vec<u8>, stat: Option<&Stat>) {
        let kind = match self.effect {
            Effect::Create if self.op != OpCode::CREATE => OpCode::CREATE2,
            Effect::Delete => OpCode::DELETE,
            Effect::Create
            | Effect::SetData
            | Effect::Reconfig
            | Effect::SetAcl
            | Effect::Other => self.op,
        };

        // A `MultiHeader` without an error.
        let mut header = [0; 9];
        header[..4].copy_from_slice(&kind.0.to_be_bytes());
        out.extend_from_slice(&header);

        if let Some(stat) = stat {
            self.write_reply(out, kind, stat);
        }
    }
}

/// Reads the header of a transaction, and returns it with an iterator over its parts.
///
/// # Errors
/// The bytes are no transaction.
#[inline]
pub fn summarize(payload: &[u8]) -> Result<(TxnHeader, OpSummaries<'_>), JuteError> {
    let mut r = Reader::with_max_length(payload, i32::MAX);
    let header = read_header(&mut r)?;
    let op = OpCode(header.kind);
    let left = if op == OpCode::MULTI { r.int()? } else { 1 };
    Ok((header, OpSummaries { op, r, left }))
}

/// Summarises the parts of a transaction, one by one. Only a multi can have more than one.
#[derive(Clone, Debug)]
pub struct OpSummaries<'a> {
    /// Type of the transaction.
    op: OpCode,
    r: Reader<'a>,
    /// The number of parts that have not been returned yet.
    left: i32,
}

impl OpSummaries<'_> {
    /// Returns whether the transaction is a multi.
    pub fn is_multi(&self) -> bool {
        self.op == OpCode::MULTI
    }
}

impl<'a> Iterator for OpSummaries<'a> {
    type Item = Result<OpSummary<'a>, JuteError>;

    // Always inlined: otherwise the result is returned through memory, and the CPU stalls when the
    // caller copies it right after it was stored.
    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        Some(if self.op == OpCode::MULTI {
            self.next_part()
        } else {
            OpSummary::read(self.op, self.r.clone())
        })
    }
}

impl<'a> OpSummaries<'a> {
    #[inline(always)]
    fn next_part(&mut self) -> Result<OpSummary<'a>, JuteError> {
        // The type and the length of the part, with one bounds check.
        let header = self.r.long()?;
        let op = OpCode((header >> 32) as i32);
        let length = header as i32;

        let body = match length {
            0.. => self.r.bytes(length as usize)?,
            -1 => &[],
            _ => return Err(JuteError::UnreasonableLength(length)),
        };
        OpSummary::read(op, Reader::with_max_length(body, i32::MAX))
    }
}

/// Does the same as [`TxnHeader::read`], and is faster.
#[inline]
fn read_header(r: &mut Reader<'_>) -> Result<TxnHeader, JuteError> {
    let bytes: &[u8; HEADER_LENGTH] =
        r.bytes(HEADER_LENGTH)?.try_into().expect("as many bytes as asked for");
    let int = |at: usize| i32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
    let long = |at: usize| i64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
    Ok(TxnHeader {
        client_id: long(0),
        cxid: int(8),
        zxid: long(12),
        time: long(20),
        kind: int(28),
    })
}

/// Encodes a transaction.
pub fn encode(header: &TxnHeader, txn: &Txn<'_>, digest: Option<u64>) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    write_header(&mut out, header);
    txn.write(&mut out);
    write_digest(&mut out, digest);
    out
}

/// Appends the header of a transaction. Its body follows, and then its digest.
pub fn write_header(out: &mut Vec<u8>, header: &TxnHeader) {
    let mut bytes = [0; HEADER_LENGTH];
    bytes[..8].copy_from_slice(&header.client_id.to_be_bytes());
    bytes[8..12].copy_from_slice(&header.cxid.to_be_bytes());
    bytes[12..20].copy_from_slice(&header.zxid.to_be_bytes());
    bytes[20..28].copy_from_slice(&header.time.to_be_bytes());
    bytes[28..].copy_from_slice(&header.kind.to_be_bytes());
    out.extend_from_slice(&bytes);
}

/// Appends the digest of the tree after a transaction.
#[inline]
pub fn write_digest(out: &mut Vec<u8>, digest: Option<u64>) {
    if let Some(tree_digest) = digest {
        TxnDigest { version: DIGEST_VERSION, tree_digest: tree_digest as i64 }.write(out);
    }
}

/// The size of the header of a multi's part: a 4-byte type and a 4-byte length.
const PART_HEADER_BYTES: usize = 8;

/// Appends the header of a multi's part, with a length of 0. The caller appends the body, and then
/// calls [`end_part`] to fill in the length.
#[inline]
pub fn begin_part(out: &mut Vec<u8>, op: OpCode) {
    out.long(i64::from(op.0) << 32);
}

/// Ends the part of a multi that begins at `start`: writes its length.
#[inline]
pub fn end_part(out: &mut [u8], start: usize) {
    let length = (out.len() - start - PART_HEADER_BYTES) as i32;
    out[start + 4..start + PART_HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
}

/// Decodes a `create`. Releases before 3.4 do not write the parent's counter.
fn read_create<'a>(r: &mut Reader<'a>) -> Result<CreateTxn<'a>, JuteError> {
    let mut attempt = r.clone();
    if let Ok(txn) = CreateTxn::read(&mut attempt) {
        *r = attempt;
        return Ok(txn);
    }

    let CreateTxnV0 { path, data, acl, ephemeral } = CreateTxnV0::read(r)?;
    Ok(CreateTxn { path, data, acl, ephemeral, parent_c_version: -1 })
}

/// Decodes the body of a `closeSession`. The body may be missing, and a digest may follow in both
/// cases, so the number of remaining bytes decides whether there is a body.
fn read_close_session<'a>(r: &mut Reader<'a>) -> Option<CloseSessionTxn<'a>> {
    let mut attempt = r.clone();
    let body = CloseSessionTxn::read(&mut attempt).ok()?;
    match attempt.rest().len() {
        0 | DIGEST_LENGTH => {
            *r = attempt;
            Some(body)
        }
        // The bytes are a digest without a body. A digest can be decoded as a list by accident: its
        // version, 2, as the count, and its value as two strings.
        _ if r.rest().len() == DIGEST_LENGTH => None,
        _ => {
            *r = attempt;
            Some(body)
        }
    }
}

fn read_multi<'a>(r: &mut Reader<'a>) -> Result<Vec<Txn<'a>>, TxnError> {
    let count = r.int()?;
    let mut txns = Vec::new();
    for _ in 0..count {
        let kind = r.int()?;
        let body = r.buffer()?.unwrap_or_default();
        let mut r = Reader::with_max_length(body, i32::MAX);

        txns.push(match OpCode(kind).kind() {
            Some(OpKind::Internal(InternalKind::Check)) => {
                Txn::Check(CheckVersionTxn::read(&mut r)?)
            }
            // When ZooKeeper applies a failed multi, it changes the type of the earlier parts to
            // an error, but keeps their bodies. If it then sends the multi in a DIFF, the length of
            // a path stands in place of the code OK. No real code is positive.
            Some(OpKind::Internal(InternalKind::Error)) => {
                Txn::Error(ErrorTxn { err: ErrorTxn::read(&mut r)?.err.min(ErrorCode::OK.0) })
            }
            Some(
                OpKind::Write(
                    WriteKind::Create
                    | WriteKind::Create2
                    | WriteKind::CreateTtl
                    | WriteKind::CreateContainer
                    | WriteKind::Delete
                    | WriteKind::SetData,
                )
                | OpKind::Internal(InternalKind::DeleteContainer),
            ) => Txn::read(kind, &mut r)?,
            Some(
                OpKind::Read(_)
                | OpKind::Write(
                    WriteKind::SetAcl
                    | WriteKind::Multi
                    | WriteKind::Reconfig
                    | WriteKind::KeeperMulti
                    | WriteKind::CheckNotExists
                    | WriteKind::CreateIfNotExists
                    | WriteKind::RemoveRecursive,
                )
                | OpKind::Control(_)
                | OpKind::Internal(InternalKind::Notification | InternalKind::CreateSession),
            )
            | None => return Err(TxnError::UnsupportedType(kind)),
        });
    }
    Ok(txns)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits
            .chunks(2)
            .map(|p| u8::from_str_radix(std::str::from_utf8(p).unwrap(), 16).unwrap())
            .collect()
    }

    /// Payloads that Java 3.10 logged on a fresh standalone server.
    const LOGGED: [&str; 3] = [
        "010000126cb80000 00000000 0000000000000001 000001a2015bf1c5 fffffff6 00002710 00000002 \
         0000000051c6d660",
        "010000126cb80000 00000001 0000000000000002 000001a2015bf1e5 00000001 00000002 2f61 \
         00000005 68656c6c6f 00000001 0000001f 00000005 776f726c64 00000006 616e796f6e65 00 \
         00000001 00000002 00000000caa3a7a5",
        "010000126cb80000 00000009 0000000000000007 000001a2015bf21a ffffffff ffffff99",
    ];

    #[test]
    fn transactions_logged_by_java_round_trip() {
        for text in LOGGED {
            let payload = hex(text);
            let LoggedTxn { header, txn, digest } = LoggedTxn::read(&payload).unwrap();
            assert_eq!(header.kind, txn.op().0);
            assert_eq!(encode(&header, &txn, digest.map(|d| d.tree_digest as u64)), payload);
        }
    }

    #[test]
    fn close_session_is_decoded_with_and_without_body_and_digest() {
        let header = TxnHeader { kind: OpCode::CLOSE_SESSION.0, ..TxnHeader::default() };
        let list = |paths: &[&'static str]| {
            Txn::CloseSession(Some(CloseSessionTxn {
                paths2_delete: Some(paths.iter().map(|p| Some((*p).into())).collect()),
            }))
        };
        for txn in [Txn::CloseSession(None), list(&[]), list(&["/a"]), list(&["/a", "/b/c"])] {
            for digest in [None, Some(7u64)] {
                let payload = encode(&header, &txn, digest);
                let read = LoggedTxn::read(&payload).unwrap();
                assert_eq!((&read.txn, read.digest.map(|d| d.tree_digest as u64)), (&txn, digest));
            }
        }
    }

    #[test]
    fn parts_that_zookeeper_has_relabelled_as_errors_have_the_code_ok() {
        let header = TxnHeader { kind: OpCode::MULTI.0, ..TxnHeader::default() };
        let error = |code: ErrorCode| Txn::Error(ErrorTxn { err: code.0 });
        let delete = Txn::Delete(DeleteTxn { path: Some("/a".into()) });
        let mut payload =
            encode(&header, &Txn::Multi(vec![delete, error(ErrorCode::NO_NODE)]), None);

        // The type of the first part follows the number of parts.
        let first_type = HEADER_LENGTH + 4;
        payload[first_type..first_type + 4].copy_from_slice(&OpCode::ERROR.0.to_be_bytes());

        let expected = Txn::Multi(vec![error(ErrorCode::OK), error(ErrorCode::NO_NODE)]);
        assert_eq!(LoggedTxn::read(&payload).unwrap().txn, expected);
    }

    #[test]
    fn a_multi_transaction_round_trips() {
        let header = TxnHeader { kind: OpCode::MULTI.0, ..TxnHeader::default() };
        let txn = Txn::Multi(vec![
            Txn::Delete(DeleteTxn { path: Some("/a".into()) }),
            Txn::Check(CheckVersionTxn { path: Some("/b".into()), version: 3 }),
            Txn::Error(ErrorTxn { err: -2 }),
        ]);
        let payload = encode(&header, &txn, Some(1));
        assert_eq!(LoggedTxn::read(&payload).unwrap().txn, txn);
        let parts = summarize(&payload).unwrap().1.map(Result::unwrap);
        let seen: Vec<_> = parts.map(|part| (part.op, part.effect, part.path)).collect();
        let expected = [
            (OpCode::DELETE, Effect::Delete, &b"/a"[..]),
            (OpCode::CHECK, Effect::Other, b""),
            (OpCode::ERROR, Effect::Other, b""),
        ];
        assert_eq!(seen, expected);
    }

    #[test]
    fn the_fast_create_decoder_matches_the_generated_one() {
        let payload = hex(LOGGED[1]);
        let (header, mut parts) = summarize(&payload).unwrap();
        assert_eq!((header.zxid, parts.is_multi()), (2, false));
        let part = parts.next().unwrap().unwrap();
        assert!(parts.next().is_none());
        assert_eq!(
            (part.effect, part.path, part.data),
            (Effect::Create, &b"/a"[..], Some(&b"hello"[..]))
        );
        assert_eq!(
            part.creation(),
            Ok(Creation { acl: None, ephemeral: false, parent_c_version: 1, ttl: 0 })
        );
        let open = crate::acl::open();
        let path = || Some("/b".into());
        let other: Vec<Acl<'_>> =
            crate::acl::to_records(&open).into_iter().map(|acl| Acl { perms: 1, ..acl }).collect();
        for (txn, ephemeral, ttl) in [
            (
                Txn::Create2(CreateTxn {
                    path: path(),
                    data: None,
                    acl: Some(other.clone()),
                    ephemeral: true,
                    parent_c_version: 7,
                }),
                true,
                0,
            ),
            (
                Txn::CreateContainer(CreateContainerTxn {
                    path: path(),
                    data: None,
                    acl: Some(other.clone()),
                    parent_c_version: 7,
                }),
                false,
                0,
            ),
            (
                Txn::CreateTtl(CreateTtlTxn {
                    path: path(),
                    data: None,
                    acl: Some(other.clone()),
                    parent_c_version: 7,
                    ttl: 9,
                }),
                false,
                9,
            ),
        ] {
            let payload =
                encode(&TxnHeader { kind: txn.op().0, ..TxnHeader::default() }, &txn, Some(1));
            let part = summarize(&payload).unwrap().1.next().unwrap().unwrap();
            let expected =
                Creation { acl: Some(other.clone()), ephemeral, parent_c_version: 7, ttl };
            assert_eq!(part.creation(), Ok(expected));
        }
    }
}
