//! Requests and their encoding.

use crate::frame_queue::FrameQueue;
use crate::{Chroot, WatcherId, path};
use oxkeeper_proto::owner::TTL_MASK as MAX_TTL_MS;
use oxkeeper_proto::{ErrorCode, OpCode, Write};

/// An entry of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AclRef<'a> {
    /// Bits of [`oxkeeper_proto::perms`].
    pub perms: i32,
    /// Authentication scheme, such as `world` or `digest`.
    pub scheme: &'a [u8],
    /// Identity within the scheme.
    pub id: &'a [u8],
}

impl AclRef<'static> {
    /// All permissions for everybody.
    pub const OPEN: &'static [AclRef<'static>] =
        &[AclRef { perms: oxkeeper_proto::perms::ALL, scheme: b"world", id: b"anyone" }];
    /// Permission to read for everybody.
    pub const READ: &'static [AclRef<'static>] =
        &[AclRef { perms: oxkeeper_proto::perms::READ, scheme: b"world", id: b"anyone" }];
    /// All permissions for the identities of the creator.
    pub const CREATOR: &'static [AclRef<'static>] =
        &[AclRef { perms: oxkeeper_proto::perms::ALL, scheme: b"auth", id: b"" }];
}

/// The kind of znode to create: `flags` in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreateMode(pub i32);

impl CreateMode {
    /// Exists until a client deletes it.
    pub const PERSISTENT: Self = Self(0);
    /// The server deletes it with its session.
    pub const EPHEMERAL: Self = Self(1);
    /// Persistent, with a number that the server appends to the name.
    pub const PERSISTENT_SEQUENTIAL: Self = Self(2);
    /// Ephemeral, with a number that the server appends to the name.
    pub const EPHEMERAL_SEQUENTIAL: Self = Self(3);
    /// The server deletes it some time after its last child.
    pub const CONTAINER: Self = Self(4);
    /// The server deletes it if it has no children and was not changed for its time to live.
    pub const PERSISTENT_WITH_TTL: Self = Self(5);
    /// With a time to live, and with a number that the server appends to the name.
    pub const PERSISTENT_SEQUENTIAL_WITH_TTL: Self = Self(6);

    /// Returns whether the server appends a number to the name.
    pub fn is_sequential(self) -> bool {
        matches!(
            self,
            Self::PERSISTENT_SEQUENTIAL
                | Self::EPHEMERAL_SEQUENTIAL
                | Self::PERSISTENT_SEQUENTIAL_WITH_TTL
        )
    }

    /// Returns whether it has a time to live.
    pub fn is_ttl(self) -> bool {
        matches!(self, Self::PERSISTENT_WITH_TTL | Self::PERSISTENT_SEQUENTIAL_WITH_TTL)
    }

    /// Returns the operation that creates this kind of znode.
    fn op(self, with_stat: bool) -> OpCode {
        match self {
            Self::CONTAINER => OpCode::CREATE_CONTAINER,
            mode if mode.is_ttl() => OpCode::CREATE_TTL,
            _ if with_stat => OpCode::CREATE2,
            _ => OpCode::CREATE,
        }
    }
}

/// What a persistent watch covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum AddWatchMode {
    /// One znode, with all four kinds of events.
    Persistent = 0,
    /// A znode and its descendants, with all events but those of children.
    PersistentRecursive = 1,
}

/// The kinds of watches. A client keeps a table for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableKind {
    /// Set by getData, and by exists on an existing znode.
    Data,
    /// Set by exists on a missing znode.
    Exist,
    /// Set by getChildren.
    Child,
    /// Set by addWatch for one znode.
    Persistent,
    /// Set by addWatch for a znode and its descendants.
    PersistentRecursive,
}

/// Which watches of a path to remove. The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum WatchesToRemove {
    /// Child watches.
    Children = 1,
    /// Data and exist watches.
    Data = 2,
    /// All watches, including persistent ones.
    Any = 3,
    /// Persistent watches of one znode.
    Persistent = 4,
    /// Persistent recursive watches.
    PersistentRecursive = 5,
}

/// A request. Paths come without the chroot, which is added here. Watchers are registered when the
/// reply arrives, as in the C client.
#[derive(Clone, Copy, Debug)]
pub enum Operation<'a> {
    /// create, create2, createContainer or createTTL, depending on the mode.
    Create {
        /// Path of the new znode. In sequential modes the server appends a number.
        path: &'a [u8],
        /// Initial data. `None` sends null, which differs from empty data.
        data: Option<&'a [u8]>,
        /// Who may access the znode. `None` sends a null list.
        acl: Option<&'a [AclRef<'a>]>,
        /// Whether the znode is ephemeral, sequential, a container, or has a TTL.
        mode: CreateMode,
        /// Time to live for the modes that have one, from 1 to 2^40 - 1; negative for all others.
        ttl_ms: i64,
        /// Whether to use create2, whose reply has a Stat. Containers and TTL znodes always have
        /// one.
        with_stat: bool,
    },
    /// Deletes a znode that has no children.
    Delete {
        /// The znode to delete.
        path: &'a [u8],
        /// Expected data version, -1 for any.
        version: i32,
    },
    /// Returns a znode's Stat, or `NO_NODE`.
    Exists {
        /// The znode to look for.
        path: &'a [u8],
        /// Watcher for its next creation, data change or deletion. It is set also on `NO_NODE`.
        watch: Option<WatcherId>,
    },
    /// Returns a znode's data and Stat.
    GetData {
        /// The znode to read.
        path: &'a [u8],
        /// Watcher for its next data change or its deletion.
        watch: Option<WatcherId>,
    },
    /// Returns the data and Stat of `/zookeeper/config`, regardless of the chroot.
    GetConfig {
        /// Watcher for the next reconfiguration.
        watch: Option<WatcherId>,
    },
    /// Replaces a znode's data, and returns the new Stat.
    SetData {
        /// The znode to change.
        path: &'a [u8],
        /// New data. `None` sends null, which differs from empty data.
        data: Option<&'a [u8]>,
        /// Expected data version, -1 for any.
        version: i32,
    },
    /// Returns a znode's ACL and Stat.
    GetAcl {
        /// The znode to read.
        path: &'a [u8],
    },
    /// Replaces a znode's ACL, and returns the new Stat.
    SetAcl {
        /// The znode to change.
        path: &'a [u8],
        /// New ACL. `None` sends a null list.
        acl: Option<&'a [AclRef<'a>]>,
        /// Expected ACL version, -1 for any.
        version: i32,
    },
    /// Returns the names of a znode's children, in no defined order.
    GetChildren {
        /// Path of the parent.
        path: &'a [u8],
        /// Watcher for the next creation or deletion of a child, or the deletion of the parent.
        watch: Option<WatcherId>,
        /// Whether to use getChildren2, whose reply has the parent's Stat.
        with_stat: bool,
    },
    /// Waits until the server has caught up with the leader.
    Sync {
        /// Any path. The reply repeats it.
        path: &'a [u8],
    },
    /// Compares a znode's data version, outside of a multi.
    Check {
        /// The znode whose version is compared.
        path: &'a [u8],
        /// Expected data version, -1 for any.
        version: i32,
    },
    /// Applies all of these operations in one transaction, or none of them.
    Multi(&'a [MultiOp<'a>]),
    /// Runs several reads in one request. Each has its own result or error.
    MultiRead(&'a [ReadOp<'a>]),
    /// Changes the members of the ensemble, and returns the new configuration.
    Reconfig {
        /// Servers to add or change: `server.N=...`, separated by commas.
        joining: Option<&'a [u8]>,
        /// Ids of servers to remove, separated by commas.
        leaving: Option<&'a [u8]>,
        /// All servers of the new configuration, in place of the other two lists.
        members: Option<&'a [u8]>,
        /// Version of the configuration to change, -1 for any.
        from_config: i64,
    },
    /// Returns the identities with which this connection has authenticated.
    WhoAmI,
    /// Returns the paths of this session's ephemeral znodes.
    GetEphemerals {
        /// Beginning of the paths to list.
        prefix: &'a [u8],
    },
    /// Returns the number of all descendants of a znode.
    GetAllChildrenNumber {
        /// Root of the counted subtree.
        path: &'a [u8],
    },
    /// Sets a watch that stays after it has fired.
    AddWatch {
        /// The znode to watch, which need not exist.
        path: &'a [u8],
        /// Whether the watch covers descendants.
        mode: AddWatchMode,
        /// Receives the events.
        watcher: WatcherId,
    },
    /// A request that the caller has encoded, with the chroot in its paths.
    Raw {
        /// The opcode for the request header.
        op: OpCode,
        /// Bytes after the request header.
        body: &'a [u8],
        /// Watch that the request sets.
        watch: Option<RawWatch<'a>>,
    },
}

/// The watch that a raw request sets.
#[derive(Clone, Copy, Debug)]
pub struct RawWatch<'a> {
    /// Kind of watch. A successful reply turns `Exist` into a data watch.
    pub rule: TableKind,
    /// Path with the chroot.
    pub server_path: &'a [u8],
    /// Receives the events.
    pub watcher: WatcherId,
}

/// An operation within a multi.
#[derive(Clone, Copy, Debug)]
pub enum MultiOp<'a> {
    /// See [`Operation::Create`].
    Create {
        /// Path of the new znode. In sequential modes the server appends a number.
        path: &'a [u8],
        /// Initial data. `None` sends null, which differs from empty data.
        data: Option<&'a [u8]>,
        /// Who may access the znode. `None` sends a null list.
        acl: Option<&'a [AclRef<'a>]>,
        /// Whether the znode is ephemeral, sequential, a container, or has a TTL.
        mode: CreateMode,
        /// Time to live for the modes that have one; negative for all others.
        ttl_ms: i64,
        /// Whether the result has a Stat.
        with_stat: bool,
    },
    /// See [`Operation::Delete`].
    Delete {
        /// The znode to delete.
        path: &'a [u8],
        /// Expected data version, -1 for any.
        version: i32,
    },
    /// See [`Operation::SetData`].
    SetData {
        /// The znode to change.
        path: &'a [u8],
        /// New data. `None` sends null, which differs from empty data.
        data: Option<&'a [u8]>,
        /// Expected data version, -1 for any.
        version: i32,
    },
    /// Makes the multi fail unless a znode exists with this version.
    Check {
        /// The znode whose version is compared.
        path: &'a [u8],
        /// Expected data version, -1 for any.
        version: i32,
    },
}

/// An operation within a multiRead.
#[derive(Clone, Copy, Debug)]
pub enum ReadOp<'a> {
    /// See [`Operation::GetData`].
    GetData {
        /// The znode to read.
        path: &'a [u8],
    },
    /// See [`Operation::GetChildren`].
    GetChildren {
        /// Path of the parent.
        path: &'a [u8],
    },
}

/// Why a request was refused. Such a request has no completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubmitError {
    /// A path or another argument is invalid.
    BadArguments,
    /// The session has ended.
    InvalidState,
    /// The session is being closed.
    Closing,
    /// The client has no such watch.
    NoWatcher,
}

impl SubmitError {
    /// ZINVALIDSTATE of the C client.
    pub const INVALID_STATE: ErrorCode = ErrorCode(-9);
    /// ZCLOSING of the C client. Requests in flight end with it when the client is closed.
    pub const CLOSING: ErrorCode = ErrorCode(-116);
    /// ZSSLCONNECTIONERROR of the C client. Requests in flight end with it when TLS fails.
    pub const TLS: ErrorCode = ErrorCode(-15);

    /// Returns the code for the user.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::BadArguments => ErrorCode::BAD_ARGUMENTS,
            Self::InvalidState => Self::INVALID_STATE,
            Self::Closing => Self::CLOSING,
            Self::NoWatcher => ErrorCode::NO_WATCHER,
        }
    }
}

/// What the reply to a request does to the client's watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WatchEffect {
    /// Adds a watch, see [`crate::watches::Watches::register`].
    Register { rule: TableKind, path: Box<[u8]>, watcher: WatcherId },
    /// Removes watches of a path: one watcher's, or all with `None`.
    Unregister { which: WatchesToRemove, path: Box<[u8]>, watcher: Option<WatcherId> },
}

/// A request in flight.
#[derive(Debug)]
pub(crate) struct Pending {
    /// The caller's identifier for the request, which its completion repeats.
    pub tag: u64,
    pub xid: i32,
    pub op: OpCode,
    pub effect: Option<Box<WatchEffect>>,
    pub submitted_ms: u64,
}

/// Encoded requests. Threads can fill a batch without a lock on the client, and submit it with
/// [`Client::submit_batch`](crate::Client::submit_batch).
#[derive(Debug, Default)]
pub struct RequestBatch {
    /// Frames whose xids are still 0.
    pub(crate) frames: FrameQueue,
    /// The request of each frame.
    pub(crate) requests: Vec<Pending>,
}

impl RequestBatch {
    /// Appends a request.
    ///
    /// # Errors
    /// The arguments are invalid, and nothing was appended.
    #[inline]
    pub fn push(
        &mut self,
        chroot: &Chroot,
        tag: u64,
        operation: &Operation<'_>,
    ) -> Result<(), SubmitError> {
        let (op, effect) = encode_frame(self.frames.tail(), chroot, 0, operation)?;
        self.requests.push(Pending { tag, xid: 0, op, effect, submitted_ms: 0 });
        Ok(())
    }

    /// Returns the number of requests.
    pub fn len(&self) -> usize {
        self.requests.len()
    }

    /// Returns whether there are no requests.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Returns the number of bytes in all frames.
    pub fn byte_count(&self) -> usize {
        self.frames.len()
    }
}

/// Position of the xid in a frame, after the length.
pub(crate) const XID_OFFSET: usize = 4;
/// Bytes of the xid and the opcode, with which each request begins.
pub(crate) const REQUEST_HEADER_BYTES: usize = 8;

/// Appends the frame of a request. On an error the buffer is unchanged.
#[inline]
pub(crate) fn encode_frame(
    out: &mut Vec<u8>,
    chroot: &Chroot,
    xid: i32,
    operation: &Operation<'_>,
) -> Result<(OpCode, Option<Box<WatchEffect>>), SubmitError> {
    let op = operation.op();
    let at = begin_frame(out);
    out.int(xid);
    out.int(op.0);

    let encoded = encode_body(out, chroot, operation)
        .and_then(|effect| finish_frame(out, at).map(|()| (op, effect)));
    if encoded.is_err() {
        out.truncate(at);
    }
    encoded
}

/// Appends the frame of a request that has no body, such as a ping.
pub(crate) fn push_empty_request(out: &mut Vec<u8>, xid: i32, op: OpCode) {
    out.int(REQUEST_HEADER_BYTES as i32);
    out.int(xid);
    out.int(op.0);
}

/// Reserves the length of a frame, and returns its position for [`finish_frame`].
#[inline]
pub(crate) fn begin_frame(out: &mut Vec<u8>) -> usize {
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    at
}

/// Writes the length of a frame that begins at `at` and reaches to the end.
pub(crate) fn finish_frame(out: &mut [u8], at: usize) -> Result<(), SubmitError> {
    let length = i32::try_from(out.len() - at - 4).map_err(|_| SubmitError::BadArguments)?;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

impl Operation<'_> {
    /// Returns the opcode with which the request is sent.
    pub fn op(&self) -> OpCode {
        match self {
            Self::Create { mode, with_stat, .. } => mode.op(*with_stat),
            Self::Delete { .. } => OpCode::DELETE,
            Self::Exists { .. } => OpCode::EXISTS,
            Self::GetData { .. } | Self::GetConfig { .. } => OpCode::GET_DATA,
            Self::SetData { .. } => OpCode::SET_DATA,
            Self::GetAcl { .. } => OpCode::GET_ACL,
            Self::SetAcl { .. } => OpCode::SET_ACL,
            Self::GetChildren { with_stat: false, .. } => OpCode::GET_CHILDREN,
            Self::GetChildren { with_stat: true, .. } => OpCode::GET_CHILDREN2,
            Self::Sync { .. } => OpCode::SYNC,
            Self::Check { .. } => OpCode::CHECK,
            Self::Multi(_) => OpCode::MULTI,
            Self::MultiRead(_) => OpCode::MULTI_READ,
            Self::Reconfig { .. } => OpCode::RECONFIG,
            Self::WhoAmI => OpCode::WHO_AM_I,
            Self::GetEphemerals { .. } => OpCode::GET_EPHEMERALS,
            Self::GetAllChildrenNumber { .. } => OpCode::GET_ALL_CHILDREN_NUMBER,
            Self::AddWatch { .. } => OpCode::ADD_WATCH,
            Self::Raw { op, .. } => *op,
        }
    }
}

fn encode_body(
    out: &mut Vec<u8>,
    chroot: &Chroot,
    operation: &Operation<'_>,
) -> Result<Option<Box<WatchEffect>>, SubmitError> {
    match *operation {
        Operation::Create { path, data, acl, mode, ttl_ms, with_stat: _ } => {
            put_create(out, chroot, Create { path, data, acl, mode, ttl_ms })?;
        }
        Operation::Delete { path, version } | Operation::Check { path, version } => {
            put_path(out, chroot, path, false)?;
            out.int(version);
        }
        Operation::Exists { path, watch } => {
            return put_watched(out, chroot, path, watch, TableKind::Exist);
        }
        Operation::GetData { path, watch } => {
            return put_watched(out, chroot, path, watch, TableKind::Data);
        }
        Operation::GetConfig { watch } => {
            return put_watched(
                out,
                &Chroot::default(),
                oxkeeper_proto::path::CONFIG.as_bytes(),
                watch,
                TableKind::Data,
            );
        }
        Operation::SetData { path, data, version } => {
            put_path(out, chroot, path, false)?;
            put_data(out, data)?;
            out.int(version);
        }
        Operation::GetAcl { path }
        | Operation::Sync { path }
        | Operation::GetAllChildrenNumber { path } => put_path(out, chroot, path, false)?,
        Operation::GetEphemerals { prefix } => put_path(out, chroot, prefix, false)?,
        Operation::SetAcl { path, acl, version } => {
            put_path(out, chroot, path, false)?;
            put_acl(out, acl);
            out.int(version);
        }
        Operation::GetChildren { path, watch, with_stat: _ } => {
            return put_watched(out, chroot, path, watch, TableKind::Child);
        }
        Operation::Multi(operations) => {
            for operation in operations {
                put_multi_op(out, chroot, operation)?;
            }
            put_multi_end(out);
        }
        Operation::MultiRead(operations) => {
            for operation in operations {
                put_read_op(out, chroot, operation)?;
            }
            put_multi_end(out);
        }
        Operation::Reconfig { joining, leaving, members, from_config } => {
            out.buffer(joining);
            out.buffer(leaving);
            out.buffer(members);
            out.long(from_config);
        }
        Operation::WhoAmI => {}
        Operation::AddWatch { path, mode, watcher } => {
            put_path(out, chroot, path, false)?;
            out.int(mode as i32);
            let rule = match mode {
                AddWatchMode::Persistent => TableKind::Persistent,
                AddWatchMode::PersistentRecursive => TableKind::PersistentRecursive,
            };
            return Ok(Some(register(rule, server_path(chroot, path), watcher)));
        }
        Operation::Raw { op: _, body, watch } => {
            if body.len() > MAX_BODY_BYTES {
                return Err(SubmitError::BadArguments);
            }
            out.extend_from_slice(body);
            return Ok(
                watch.map(|watch| register(watch.rule, watch.server_path.into(), watch.watcher))
            );
        }
    }
    Ok(None)
}

/// The maximum length of data, paths and raw bodies. No server accepts more, and a frame's length
/// must fit its signed 32-bit prefix.
const MAX_BODY_BYTES: usize = 1 << 30;

fn register(rule: TableKind, path: Box<[u8]>, watcher: WatcherId) -> Box<WatchEffect> {
    Box::new(WatchEffect::Register { rule, path, watcher })
}

pub(crate) fn server_path(chroot: &Chroot, path: &[u8]) -> Box<[u8]> {
    let mut out = Vec::with_capacity(chroot.pushed_length(path));
    chroot.push(path, &mut out);
    out.into()
}

#[inline]
fn put_watched(
    out: &mut Vec<u8>,
    chroot: &Chroot,
    path: &[u8],
    watch: Option<WatcherId>,
    rule: TableKind,
) -> Result<Option<Box<WatchEffect>>, SubmitError> {
    put_path(out, chroot, path, false)?;
    out.boolean(watch.is_some());
    Ok(watch.map(|watcher| register(rule, server_path(chroot, path), watcher)))
}

/// Validates a client path, and appends it with the chroot. With `is_sequential`, the last
/// component may be empty, because the server appends a number.
#[inline]
pub(crate) fn put_path(
    out: &mut Vec<u8>,
    chroot: &Chroot,
    path: &[u8],
    is_sequential: bool,
) -> Result<(), SubmitError> {
    if path.len() > MAX_BODY_BYTES || !path::is_valid(path, is_sequential) {
        return Err(SubmitError::BadArguments);
    }

    out.int(chroot.pushed_length(path) as i32);
    chroot.push(path, out);
    Ok(())
}

fn put_data(out: &mut Vec<u8>, data: Option<&[u8]>) -> Result<(), SubmitError> {
    if data.is_some_and(|data| data.len() > MAX_BODY_BYTES) {
        return Err(SubmitError::BadArguments);
    }

    // Without room for the fields that follow, a large buffer would be doubled for them.
    const FOLLOWING_BYTES: usize = 256;
    out.reserve(data.map_or(0, <[u8]>::len) + FOLLOWING_BYTES);
    out.buffer(data);
    Ok(())
}

fn put_acl(out: &mut Vec<u8>, acl: Option<&[AclRef<'_>]>) {
    out.vector(acl, |out, entry| {
        out.int(entry.perms);
        out.buffer(Some(entry.scheme));
        out.buffer(Some(entry.id));
    });
}

/// Fields of a create, alone or within a multi.
struct Create<'a> {
    path: &'a [u8],
    data: Option<&'a [u8]>,
    acl: Option<&'a [AclRef<'a>]>,
    mode: CreateMode,
    ttl_ms: i64,
}

fn put_create(out: &mut Vec<u8>, chroot: &Chroot, create: Create<'_>) -> Result<(), SubmitError> {
    let Create { path, data, acl, mode, ttl_ms } = create;
    let ttl_fits = if mode.is_ttl() { (1..=MAX_TTL_MS).contains(&ttl_ms) } else { ttl_ms < 0 };
    if !ttl_fits {
        return Err(SubmitError::BadArguments);
    }

    put_path(out, chroot, path, mode.is_sequential())?;
    put_data(out, data)?;
    put_acl(out, acl);
    out.int(mode.0);
    if mode.is_ttl() {
        out.long(ttl_ms);
    }
    Ok(())
}

fn put_multi_header(out: &mut Vec<u8>, kind: i32, is_last: bool) {
    out.int(kind);
    out.boolean(is_last);
    // The error code, which only replies use.
    out.int(-1);
}

/// Appends the header that ends a multi: type -1, with the `done` flag set.
fn put_multi_end(out: &mut Vec<u8>) {
    put_multi_header(out, -1, true);
}

fn put_read_op(
    out: &mut Vec<u8>,
    chroot: &Chroot,
    operation: &ReadOp<'_>,
) -> Result<(), SubmitError> {
    let (op, path) = match *operation {
        ReadOp::GetData { path } => (OpCode::GET_DATA, path),
        ReadOp::GetChildren { path } => (OpCode::GET_CHILDREN, path),
    };

    put_multi_header(out, op.0, false);
    put_path(out, chroot, path, false)?;
    // The watch flag.
    out.boolean(false);
    Ok(())
}

fn put_multi_op(
    out: &mut Vec<u8>,
    chroot: &Chroot,
    operation: &MultiOp<'_>,
) -> Result<(), SubmitError> {
    match *operation {
        MultiOp::Create { path, data, acl, mode, ttl_ms, with_stat } => {
            put_multi_header(out, mode.op(with_stat).0, false);
            put_create(out, chroot, Create { path, data, acl, mode, ttl_ms })
        }
        MultiOp::Delete { path, version } => {
            put_multi_header(out, OpCode::DELETE.0, false);
            put_path(out, chroot, path, false)?;
            out.int(version);
            Ok(())
        }
        MultiOp::SetData { path, data, version } => {
            put_multi_header(out, OpCode::SET_DATA.0, false);
            put_path(out, chroot, path, false)?;
            put_data(out, data)?;
            out.int(version);
            Ok(())
        }
        MultiOp::Check { path, version } => {
            put_multi_header(out, OpCode::CHECK.0, false);
            put_path(out, chroot, path, false)?;
            out.int(version);
            Ok(())
        }
    }
}
