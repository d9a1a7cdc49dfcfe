//! Decodes the bodies of replies. Paths are the server's;
//! [`Chroot::cut_or_keep`](crate::Chroot::cut_or_keep) removes the chroot.

use oxkeeper_proto::records::{MultiHeader, Stat};
use oxkeeper_proto::{
    ErrorCode, InternalKind, JuteError, OpCode, OpKind, ReadKind, Reader, Record, WriteKind,
};

/// Creates a reader without a limit for strings: the length of the frame was checked.
fn reader(body: &[u8]) -> Reader<'_> {
    Reader::with_max_length(body, i32::MAX)
}

fn text<'a>(r: &mut Reader<'a>) -> Result<&'a [u8], JuteError> {
    Ok(r.buffer()?.unwrap_or_default())
}

/// Decodes the reply to a create. It has a Stat unless the opcode was `create`.
///
/// # Errors
/// The body has another format.
pub fn created(body: &[u8]) -> Result<(&[u8], Option<Stat>), JuteError> {
    let mut r = reader(body);
    let path = text(&mut r)?;
    let stat = if r.rest().is_empty() { None } else { Some(Stat::read(&mut r)?) };
    Ok((path, stat))
}

/// Decodes the reply to exists, setData and setACL.
///
/// # Errors
/// The body has another format.
#[inline(always)]
pub fn stat(body: &[u8]) -> Result<Stat, JuteError> {
    // Most replies contain a Stat, so this is a hot path. Reading from a fixed-size array lets the
    // compiler check the length once, whereas `Stat::read` checks it for each field.
    const STAT_BYTES: usize = 68;

    let mut r = reader(body.first_chunk::<STAT_BYTES>().ok_or(JuteError::EndOfInput)?);
    Ok(Stat {
        czxid: r.long()?,
        mzxid: r.long()?,
        ctime: r.long()?,
        mtime: r.long()?,
        version: r.int()?,
        cversion: r.int()?,
        aversion: r.int()?,
        ephemeral_owner: r.long()?,
        data_length: r.int()?,
        num_children: r.int()?,
        pzxid: r.long()?,
    })
}

/// Decodes the reply to getData and reconfig. Null data is `None`.
///
/// # Errors
/// The body has another format.
#[inline(always)]
pub fn data(body: &[u8]) -> Result<(Option<&[u8]>, Stat), JuteError> {
    let mut r = reader(body);
    Ok((r.buffer()?, stat(r.rest())?))
}

/// Decodes the reply to sync, which is the path of the request.
///
/// # Errors
/// The body has another format.
pub fn path(body: &[u8]) -> Result<&[u8], JuteError> {
    text(&mut reader(body))
}

/// Decodes the reply to getAllChildrenNumber.
///
/// # Errors
/// The body has another format.
pub fn number(body: &[u8]) -> Result<i32, JuteError> {
    reader(body).int()
}

/// The strings of a reply. They are decoded during the iteration, but were checked before.
#[derive(Clone, Debug)]
pub struct Strings<'a> {
    reader: Reader<'a>,
    remaining: usize,
}

impl<'a> Strings<'a> {
    fn read(r: &mut Reader<'a>) -> Result<Self, JuteError> {
        let remaining = count(r)?;
        let reader = r.clone();
        for _ in 0..remaining {
            r.buffer()?;
        }
        Ok(Self { reader, remaining })
    }
}

impl<'a> Iterator for Strings<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.remaining = self.remaining.checked_sub(1)?;
        Some(text(&mut self.reader).unwrap_or_default())
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl ExactSizeIterator for Strings<'_> {}

/// Reads the length of a list, 0 for null. A length that does not fit into the remaining bytes is
/// an error: each element takes at least four.
fn count(r: &mut Reader<'_>) -> Result<usize, JuteError> {
    let count = r.int()?;
    match usize::try_from(count) {
        Ok(count) if count <= r.rest().len() / 4 => Ok(count),
        Ok(_) => Err(JuteError::EndOfInput),
        Err(_) if count == -1 => Ok(0),
        Err(_) => Err(JuteError::UnreasonableLength(count)),
    }
}

/// Decodes the reply to getChildren, getChildren2 and getEphemerals. Only that to getChildren2 has
/// a Stat.
///
/// # Errors
/// The body has another format.
pub fn strings(body: &[u8]) -> Result<(Strings<'_>, Option<Stat>), JuteError> {
    let mut r = reader(body);
    let strings = Strings::read(&mut r)?;
    let stat = if r.rest().is_empty() { None } else { Some(Stat::read(&mut r)?) };
    Ok((strings, stat))
}

/// An entry of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AclEntry<'a> {
    /// Bits of [`oxkeeper_proto::perms`].
    pub perms: i32,
    /// Authentication scheme, such as `world` or `digest`.
    pub scheme: &'a [u8],
    /// Identity within the scheme, such as `anyone`.
    pub id: &'a [u8],
}

/// Decodes the reply to getACL.
///
/// # Errors
/// The body has another format.
pub fn acl(body: &[u8]) -> Result<(Vec<AclEntry<'_>>, Stat), JuteError> {
    let mut r = reader(body);
    let count = count(&mut r)?;
    let entries = (0..count)
        .map(|_| Ok(AclEntry { perms: r.int()?, scheme: text(&mut r)?, id: text(&mut r)? }))
        .collect::<Result<_, JuteError>>()?;
    Ok((entries, Stat::read(&mut r)?))
}

/// Scheme and user of an identity.
pub type Identity<'a> = (&'a [u8], &'a [u8]);

/// Decodes the reply to whoAmI.
///
/// # Errors
/// The body has another format.
pub fn identities(body: &[u8]) -> Result<Vec<Identity<'_>>, JuteError> {
    let mut r = reader(body);
    let count = count(&mut r)?;
    (0..count).map(|_| Ok((text(&mut r)?, text(&mut r)?))).collect()
}

/// The result of one operation in a multi or multiRead.
#[derive(Clone, Debug)]
pub enum MultiResult<'a> {
    /// A create has succeeded.
    Created {
        /// Path of the new znode, with the chroot.
        path: &'a [u8],
        /// Stat of the new znode; `None` if the opcode was `create`.
        stat: Option<Stat>,
    },
    /// A delete has succeeded.
    Deleted,
    /// A setData has succeeded, and this is the new Stat.
    Set(Stat),
    /// A check has succeeded.
    Checked,
    /// Result of a getData. Null data is `None`.
    Data(Option<&'a [u8]>, Stat),
    /// The names that a getChildren has found.
    Children(Strings<'a>),
    /// The operation was not executed. Within a failed multi, OK stands before the operation
    /// that has failed, and [`ErrorCode::RUNTIME_INCONSISTENCY`] after it.
    Error(ErrorCode),
}

/// Decodes the reply to multi and multiRead.
///
/// # Errors
/// The body has another format.
pub fn multi(body: &[u8]) -> Result<Vec<MultiResult<'_>>, JuteError> {
    let mut r = reader(body);
    let mut results = Vec::new();
    loop {
        let header = MultiHeader::read(&mut r)?;
        if header.done {
            return Ok(results);
        }

        let op = OpCode(header.kind);
        results.push(match op.kind() {
            Some(OpKind::Write(WriteKind::Create)) => {
                MultiResult::Created { path: text(&mut r)?, stat: None }
            }
            Some(OpKind::Write(
                WriteKind::Create2 | WriteKind::CreateContainer | WriteKind::CreateTtl,
            )) => MultiResult::Created { path: text(&mut r)?, stat: Some(Stat::read(&mut r)?) },
            Some(OpKind::Write(WriteKind::Delete)) => MultiResult::Deleted,
            Some(OpKind::Write(WriteKind::SetData)) => MultiResult::Set(Stat::read(&mut r)?),
            Some(OpKind::Internal(InternalKind::Check)) => MultiResult::Checked,
            Some(OpKind::Read(ReadKind::GetData)) => {
                MultiResult::Data(r.buffer()?, Stat::read(&mut r)?)
            }
            Some(OpKind::Read(ReadKind::GetChildren)) => {
                MultiResult::Children(Strings::read(&mut r)?)
            }
            Some(OpKind::Internal(InternalKind::Error)) => MultiResult::Error(ErrorCode(r.int()?)),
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
                    | InternalKind::CreateSession,
                ),
            )
            | None => return Err(JuteError::UnreasonableLength(op.0)),
        });
    }
}
