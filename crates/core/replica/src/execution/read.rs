//! Executes read requests against the committed tree: checks ACLs, registers watches and serializes
//! the reply. Reads are local and never involve the leader.
//!
//! A *shared part* is large znode data or a long child list that a reply holds by reference,
//! instead of as a copy in its buffer.

mod clickhouse;
mod multi;

pub use crate::execution::inbox::ExceededLimit;

use crate::execution::denial::Denial;
use crate::execution::hidden_events::HiddenEvents;
use crate::execution::inbox::FrontShared;
use crate::limits::meter::Meter;
use crate::limits::multi_read::MultiReadLimits;
use crate::wire::frame::{self, MIN_SHARED_BYTES, SharedPart};
use crate::wire::request::Identities;
use oxkeeper_auth::{Identity, PermissionCache, Schemes, unmasked_user_name};
use oxkeeper_proto::acl::{is_open, to_records};
use oxkeeper_proto::records::{
    AddWatchRequest, CheckWatchesRequest, ClientInfo, ErrorResponse, ExistsRequest, GetAclRequest,
    GetAclResponse, GetAllChildrenNumberRequest, GetChildren2Request, GetChildrenRequest,
    GetDataRequest, GetEphemeralsRequest, MultiHeader, SetWatches, SetWatches2, WhoAmIResponse,
};
use oxkeeper_proto::{
    ErrorCode, JuteError, ReadKind, Reader, Record, SessionId, Write, Zxid, perms,
};
use oxkeeper_tree::watches::{Mode, Table, WatcherType, Watches};
use oxkeeper_tree::{Node, ParentCache, Tree};
use std::cell::RefCell;

/// A child list of at least this size becomes a shared part. The threshold is lower than that for
/// data, because a list that is not shared must be encoded for each reply, which costs more than
/// copying data.
const MIN_SHARED_LIST_BYTES: usize = 4 << 10;
/// The modes of `addWatch`.
const PERSISTENT_MODE: i32 = 0;
const PERSISTENT_RECURSIVE_MODE: i32 = 1;

/// The watches of the connection's front.
pub enum WatchesAccess<'a> {
    /// Locked when a watch is set.
    Shared(&'a FrontShared),
    /// Already locked by the thread that applies transactions.
    Held(&'a mut Watches),
}

impl WatchesAccess<'_> {
    fn with_locked<T>(&mut self, f: impl FnOnce(&mut Watches) -> T) -> T {
        match self {
            WatchesAccess::Shared(front) => f(&mut front.watches_mut()),
            WatchesAccess::Held(watches) => f(watches),
        }
    }
}

/// Everything that a read of one connection needs.
pub struct ReadContext<'a> {
    /// Committed state.
    pub tree: &'a Tree,
    /// Watches of the connection's front.
    pub watches: WatchesAccess<'a>,
    /// Slot of the connection, which identifies its watches.
    pub watcher: u32,
    /// Session of the connection.
    pub session: SessionId,
    /// Identities of the connection.
    pub identities: &'a Identities,
    /// Authentication schemes, which evaluate ACLs.
    pub schemes: &'a Schemes,
    /// Receiver of metrics.
    pub meter: &'a mut dyn Meter,
    /// Caches the parent of the znode that was read last, which speeds up lookups of its siblings.
    pub parent_cache: &'a RefCell<ParentCache>,
    /// Receives the large parts of the reply, which are left out of its buffer. Empty before each
    /// read.
    pub shared_parts: &'a mut Vec<SharedPart>,
    /// The configured limits of a multiRead.
    pub multi_read_limits: &'a MultiReadLimits,
    /// Set by the read if its reply exceeds a size limit, so that the caller can log that.
    pub exceeded_limit: Option<ExceededLimit>,
    /// Set by the read if an ACL denies it, so that the caller can count and log that.
    pub denial: Option<Box<Denial>>,
    /// Set by a SetWatches if ACLs hide events or may do so, so that the connection can keep them.
    pub hidden_events: Option<Box<HiddenEvents>>,
}

/// Ends the reply to a multi or a multiRead.
pub(crate) fn end_multi(out: &mut Vec<u8>) {
    MultiHeader { kind: -1, done: true, err: -1 }.write(out);
}

/// A reply with an error.
pub(crate) enum ReadError {
    /// The reply has no body.
    Empty(ErrorCode),
    /// The reply keeps the body that was written so far.
    WithBody(ErrorCode),
}

impl From<JuteError> for ReadError {
    fn from(_: JuteError) -> Self {
        ReadError::Empty(ErrorCode::MARSHALLING_ERROR)
    }
}

impl From<ErrorCode> for ReadError {
    fn from(code: ErrorCode) -> Self {
        ReadError::Empty(code)
    }
}

/// Once the reply to a multiRead exceeds this length, its remaining operations fail. Otherwise a
/// request of one megabyte could read a large znode so many times that the reply exhausts the
/// memory. By default no client accepts a reply of this size anyway.
pub(crate) const MULTI_READ_LIMIT_BYTES: usize = 64 << 20;
/// The longest list of names that fits into a frame together with the reply header (16 bytes), the
/// number of names (4 bytes) and a Stat (68 bytes).
const MAX_LIST_BYTES: usize = frame::MAX_BYTES - 16 - 4 - 68;

impl<'a> ReadContext<'a> {
    /// Appends the reply to a read. For SetWatches, the events that the client missed come first.
    pub fn serve(
        &mut self,
        xid: i32,
        op: ReadKind,
        body: &[u8],
        max_length: i32,
        out: &mut Vec<u8>,
    ) {
        let zxid = self.tree.last_zxid().0;
        let mut r = Reader::with_max_length(body, max_length);
        if matches!(op, ReadKind::SetWatches | ReadKind::SetWatches2) {
            let err = self.set_watches(op, &mut r, out).err().unwrap_or(ErrorCode::OK);
            frame::header(out, xid, zxid, err);
            return;
        }

        let xid = if op == ReadKind::Ping { frame::PING_XID } else { xid };
        let start = frame::begin(out, xid, zxid, ErrorCode::OK);
        match self.answer(op, &mut r, out) {
            Ok(()) => {}
            Err(ReadError::Empty(code)) => {
                out.truncate(start + frame::ERROR.start);
                out.int(code.0);
            }
            Err(ReadError::WithBody(code)) => {
                out[start..][frame::ERROR].copy_from_slice(&code.0.to_be_bytes())
            }
        }

        if !frame::end_with_shared_parts(out, start, shared_part_bytes(self.shared_parts)) {
            self.shared_parts.clear();
            self.exceeded_limit = Some(ExceededLimit::Frame);
        }
    }

    /// Registers a part of the watches of a SetWatches, see [`split_off_watches`]. Appends the
    /// missed events, and no reply.
    pub(crate) fn set_watches_chunk(&mut self, op: ReadKind, part: &[u8], out: &mut Vec<u8>) {
        // `split_off_watches` only returns parts without null or truncated paths, so this cannot
        // fail.
        let _ = self.set_watches(op, &mut Reader::with_max_length(part, i32::MAX), out);
    }

    #[inline(always)]
    fn answer(
        &mut self,
        op: ReadKind,
        r: &mut Reader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        match op {
            ReadKind::Ping => {}
            ReadKind::GetData => {
                let request = GetDataRequest::read(r)?;
                let path = required(request.path.as_deref())?;
                let node = self.readable(path)?;
                self.get_data(path, node, out);
                if request.watch {
                    self.watch(path, Mode::Standard, Table::Data);
                }
            }
            ReadKind::Exists => self.exists(r, out)?,
            ReadKind::GetChildren => {
                let request = GetChildrenRequest::read(r)?;
                let path = required(request.path.as_deref())?;
                let node = self.readable(path)?;
                self.get_children(path, node, out)?;
                if request.watch {
                    self.watch(path, Mode::Standard, Table::Child);
                }
            }
            ReadKind::GetChildren2 => {
                let request = GetChildren2Request::read(r)?;
                let path = required(request.path.as_deref())?;
                let node = self.readable(path)?;
                self.get_children(path, node, out)?;
                node.stat().append_to(out);
                if request.watch {
                    self.watch(path, Mode::Standard, Table::Child);
                }
            }
            ReadKind::GetAcl => self.get_acl(r, out)?,
            ReadKind::GetAllChildrenNumber => {
                let request = GetAllChildrenNumberRequest::read(r)?;
                let path = required(request.path.as_deref())?;
                self.readable(path)?;
                out.int(self.tree.all_children_number(path) as i32);
            }
            ReadKind::GetEphemerals => {
                let request = GetEphemeralsRequest::read(r)?;
                let prefix = request.prefix_path.as_deref().unwrap_or_default();
                self.tree.write_ephemerals(self.session, prefix, out);
            }
            ReadKind::WhoAmI => {
                let info = |id: &'a Identity| ClientInfo {
                    auth_scheme: Some((&*id.scheme).into()),
                    user: Some(unmasked_user_name(id).into()),
                };
                WhoAmIResponse { client_info: Some(self.identities.iter().map(info).collect()) }
                    .write(out);
            }
            ReadKind::AddWatch => self.add_watch(r, out)?,
            ReadKind::CheckWatches | ReadKind::RemoveWatches => self.check_watches(op, r)?,
            ReadKind::MultiRead => self.multi_read(r, out)?,
            ReadKind::KeeperFlags => Self::keeper_flags(r.rest(), out),
            ReadKind::KeeperMultiRead => self.keeper_multi_read(r, out)?,
            ReadKind::FilteredList => self.filtered_list(r, out)?,
            ReadKind::SetWatches | ReadKind::SetWatches2 => {
                unreachable!("ReadContext::serve handles it")
            }
        }
        Ok(())
    }

    fn exists(&mut self, r: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let request = ExistsRequest::read(r)?;
        let path = required(request.path.as_deref())?;
        if path.contains('\0') {
            return Err(ErrorCode::BAD_ARGUMENTS.into());
        }

        let node = self.tree.get_cached(path, &mut self.parent_cache.borrow_mut());
        if node.is_some_and(|node| !self.permits(node, perms::READ)) {
            return Err(self.deny(path));
        }

        // A missing node is watched, too: the event reports its creation.
        if request.watch {
            self.watch(path, Mode::Standard, Table::Data);
        }
        node.ok_or_else(|| self.miss(path))?.stat().append_to(out);
        self.meter.read(path, 0);
        Ok(())
    }

    /// Appends the ACL of a node. Clients without ADMIN permission do not see the digests of
    /// passwords.
    fn get_acl(&mut self, r: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let request = GetAclRequest::read(r)?;
        let path = required(request.path.as_deref())?;
        let node = self.node(Some(path))?;

        let shown = if self.permits(node, perms::ADMIN) {
            node.acl().clone()
        } else if self.permits(node, perms::READ) {
            self.schemes.mask_digests(node.acl(), self.identities)
        } else {
            return Err(self.deny(path));
        };
        GetAclResponse { acl: Some(to_records(&shown)), stat: node.stat() }.write(out);
        Ok(())
    }

    /// Adds a persistent watch.
    fn add_watch(&mut self, r: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let request = AddWatchRequest::read(r)?;
        let is_recursive = match request.mode {
            PERSISTENT_MODE => false,
            PERSISTENT_RECURSIVE_MODE => true,
            _ => return Err(ErrorCode::MARSHALLING_ERROR.into()),
        };

        let watcher = self.watcher;
        // Java accepts a null path, for which no event ever comes.
        if let Some(path) = request.path.as_deref() {
            self.watches.with_locked(|w| w.add_persistent(path, watcher, is_recursive));
        }
        ErrorResponse { err: 0 }.write(out);
        Ok(())
    }

    /// Checks whether the client has a watch, and removes it for [`ReadKind::RemoveWatches`].
    fn check_watches(&mut self, op: ReadKind, r: &mut Reader<'_>) -> Result<(), ReadError> {
        let request = CheckWatchesRequest::read(r)?;
        let kind = WatcherType::from_wire(request.kind).ok_or(ErrorCode::MARSHALLING_ERROR)?;
        // As in Java, a null path has no watchers.
        let path = request.path.as_deref().ok_or(ErrorCode::NO_WATCHER)?;

        let watcher = self.watcher;
        let found = self.watches.with_locked(|w| {
            if op == ReadKind::CheckWatches {
                w.contains(path, watcher, kind)
            } else {
                w.remove(path, watcher, kind)
            }
        });
        if found { Ok(()) } else { Err(ErrorCode::NO_WATCHER.into()) }
    }

    #[inline(always)]
    fn readable(&mut self, path: &str) -> Result<Node<'a>, ReadError> {
        let node = self.node(Some(path))?;
        if self.permits(node, perms::READ) { Ok(node) } else { Err(self.deny(path)) }
    }

    pub(crate) fn get_data(&mut self, path: &str, node: Node<'a>, out: &mut Vec<u8>) {
        if node.data().is_none_or(|data| data.len() < MIN_SHARED_BYTES) {
            out.buffer(node.data());
        } else {
            self.share_data(node, out);
        }
        node.stat().append_to(out);
        self.meter.read(path, node.data().map_or(0, <[u8]>::len));
    }

    /// Appends the znode's data as a shared part, or as a copy if the tree cannot share it.
    #[inline(never)]
    fn share_data(&mut self, node: Node<'a>, out: &mut Vec<u8>) {
        let Some(data) = node.shared_data() else { return out.buffer(node.data()) };
        out.int(data.len() as i32);
        self.shared_parts.push((out.len(), data));
    }

    pub(crate) fn get_children(
        &mut self,
        path: &str,
        node: Node<'a>,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        // A short list is encoded into the reply, a long one is shared, and one that cannot fit
        // into a frame is an error.
        let shared = match self.tree.child_list_bytes_of(node.id()) {
            ..MIN_SHARED_LIST_BYTES => None,
            MIN_SHARED_LIST_BYTES..=MAX_LIST_BYTES => self.tree.shared_children(node.id()),
            _ => {
                self.exceeded_limit = Some(ExceededLimit::Frame);
                return Err(ErrorCode::MARSHALLING_ERROR.into());
            }
        };

        let start = out.len();
        let shared_bytes = shared.as_ref().map_or(0, |list| list.len());
        match shared {
            Some(list) => self.shared_parts.push((start, list)),
            None => node.write_children(out),
        }

        // The metric counts only the names, without the 4-byte count and the 4-byte length of each
        // name.
        let bytes = out.len() - start + shared_bytes;
        self.meter.read(path, bytes.saturating_sub(4 + 4 * node.child_count()));
        Ok(())
    }

    /// Registers the watches of a reconnected client, and appends the events that it has missed,
    /// with zxid -1.
    fn set_watches(
        &mut self,
        op: ReadKind,
        r: &mut Reader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorCode> {
        let mut request = read_set_watches(op, r).map_err(|_| ErrorCode::MARSHALLING_ERROR)?;
        let is_truncated = truncate_at_null(&mut request);

        let tree = self.tree;
        let watcher = self.watcher;
        let relative_zxid = Zxid(request.relative_zxid);
        let missed =
            self.watches.with_locked(|w| w.set_watches(tree, &request, watcher, relative_zxid));

        // The watches that are now registered may fire before the client has logged in.
        let one_time = [&request.data_watches, &request.exist_watches, &request.child_watches];
        let registered = one_time.into_iter().flatten().map(Vec::len).sum::<usize>() - missed.len();
        if registered > 0 {
            self.hidden_events.get_or_insert_default().fired_allowance += registered;
        }

        // As in ZooKeeper, an event that the ACL hides from the client still consumes its watch. A
        // deleted znode has no ACL to check, so its event is always sent.
        let mut permissions = PermissionCache::default();
        for event in missed {
            match tree.get(event.path).map(|node| node.acl()) {
                Some(acl)
                    if !permissions.permits(self.schemes, acl, perms::READ, self.identities) =>
                {
                    self.hidden_events.get_or_insert_default().add(event.kind, event.path, acl);
                }
                _ => frame::notification(out, -1, event.kind, event.path),
            }
        }

        if is_truncated { Err(ErrorCode::MARSHALLING_ERROR) } else { Ok(()) }
    }

    pub(crate) fn watch(&mut self, path: &str, mode: Mode, table: Table) {
        let watcher = self.watcher;
        self.watches.with_locked(|w| w.add(path, watcher, mode, table));
    }

    #[inline(always)]
    fn node(&mut self, path: Option<&str>) -> Result<Node<'a>, ReadError> {
        let path = required(path)?;
        let node = self.tree.get_cached(path, &mut self.parent_cache.borrow_mut());
        node.ok_or_else(|| self.miss(path))
    }

    /// Counts a read of a missing znode, and returns its error.
    #[cold]
    fn miss(&mut self, path: &str) -> ReadError {
        self.meter.missed(path);
        ErrorCode::NO_NODE.into()
    }

    /// Records a read that an ACL denies, and returns its error.
    #[cold]
    fn deny(&mut self, path: &str) -> ReadError {
        match &mut self.denial {
            Some(denial) => denial.count += 1,
            None => self.denial = Some(Denial::new(path)),
        }
        ErrorCode::NO_AUTH.into()
    }

    #[inline]
    fn permits(&self, node: Node<'_>, perm: i32) -> bool {
        is_open(node.acl()) || self.schemes.permits(node.acl(), perm, self.identities)
    }
}

/// Returns the total length of the shared parts, which are not in the reply's buffer.
#[inline]
pub(crate) fn shared_part_bytes(shared_parts: &[SharedPart]) -> usize {
    if shared_parts.is_empty() { 0 } else { shared_parts.iter().map(|(_, part)| part.len()).sum() }
}

/// Decodes either version of SetWatches. The first has no persistent watches.
fn read_set_watches<'a>(op: ReadKind, r: &mut Reader<'a>) -> Result<SetWatches2<'a>, JuteError> {
    if op != ReadKind::SetWatches {
        return SetWatches2::read(r);
    }

    let SetWatches { relative_zxid, data_watches, exist_watches, child_watches } =
        SetWatches::read(r)?;
    Ok(SetWatches2 {
        relative_zxid,
        data_watches,
        exist_watches,
        child_watches,
        persistent_watches: Some(Vec::new()),
        persistent_recursive_watches: Some(Vec::new()),
    })
}

/// Cuts the first paths off the body of a SetWatches, about `part_bytes` of them, and returns them
/// as a body of their own. `None` if the body is no longer than that, or is malformed there.
pub(crate) fn split_off_watches(
    op: ReadKind,
    body: &mut Vec<u8>,
    part_bytes: usize,
) -> Option<Vec<u8>> {
    const ZXID_BYTES: usize = 8;
    // The body is a zxid and several lists of paths: data, exist and child watches, and in
    // SetWatches2 also persistent and persistent recursive watches.
    let lists = if op == ReadKind::SetWatches { 3 } else { 5 };
    let number_at = |body: &[u8], at: usize| {
        usize::try_from(i32::from_be_bytes(*body.get(at..)?.first_chunk()?)).ok()
    };

    let mut at = ZXID_BYTES;
    for list in 0..lists {
        let count_at = at;
        let count = number_at(body, at)?;
        at += 4;
        for taken in 0..count {
            if at > part_bytes {
                // The part ends within this list, and its later lists are empty.
                let mut part = body.get(..at)?.to_vec();
                part[count_at..count_at + 4].copy_from_slice(&(taken as i32).to_be_bytes());
                part.resize(at + 4 * (lists - list - 1), 0);

                // The rest begins within this list, and its earlier lists are empty.
                let mut counts = vec![0; 4 * list];
                counts.int((count - taken) as i32);
                body.splice(ZXID_BYTES..at, counts);
                return Some(part);
            }
            at += 4 + number_at(body, at)?;
        }
    }
    None
}

/// Truncates the request at the first null list or path, and returns whether there was one.
/// ZooKeeper registers the watches before the null and then throws an exception.
fn truncate_at_null(request: &mut SetWatches2<'_>) -> bool {
    let lists = [
        &mut request.data_watches,
        &mut request.exist_watches,
        &mut request.child_watches,
        &mut request.persistent_watches,
        &mut request.persistent_recursive_watches,
    ];

    let mut is_truncated = false;
    for list in lists {
        match list {
            _ if is_truncated => *list = None,
            None => is_truncated = true,
            Some(paths) => {
                if let Some(at) = paths.iter().position(Option::is_none) {
                    paths.truncate(at);
                    is_truncated = true;
                }
            }
        }
    }
    is_truncated
}

/// Rejects a null path with MarshallingError. ZooKeeper throws an exception on a null path, and
/// answers with that error.
fn required(path: Option<&str>) -> Result<&str, ReadError> {
    path.ok_or(ReadError::Empty(ErrorCode::MARSHALLING_ERROR))
}
