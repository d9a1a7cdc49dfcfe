//! Estimates how much a connection's unanswered writes enlarge the replies to the reads behind
//! them. The tree does not show these writes yet.
//!
//! Most writes are only counted, as if each changed every znode by its whole size. That costs
//! almost nothing, but would make a pipeline drain needlessly where the writes are large or many.
//! Such writes are *tracked*: decoded, and recorded by path.
//!
//! Writes are numbered per connection, from 1. A *list* is the child names of a znode, or the
//! ephemeral paths of a session. A pipeline *drains* when a read gets no memory reservation
//! (`pipeline.rs`).

use super::cost::{ReplyPayload, acl_entry_bytes};
use crate::wire::request::{MultiRequest, Part, WriteRequest, read_multi};
use oxkeeper_proto::collections::{HashMap, SeededState};
use oxkeeper_proto::records::Acl;
use oxkeeper_proto::{OpCode, OpKind, Reader};
use std::hash::BuildHasher as _;

/// If untracked writes add this much to the estimate for a read, the estimate is too coarse, and
/// the connection's next writes are all tracked.
const MAX_UNTRACKED_BYTES: usize = 4 << 10;
/// For how many writes that tracking lasts. Each further read restarts the count.
const TRACKED_WRITES: u64 = 4096;
/// Bytes that a list entry has besides the requested name: a 4-byte length, and the 10 digits that
/// a sequential create appends.
const NAME_OVERHEAD_BYTES: usize = 4 + 10;
/// The key of the session's ephemerals. No znode has this path.
const EPHEMERALS: &str = "";

/// A write that goes to the core.
#[derive(Clone, Copy)]
pub(super) struct SubmittedWrite<'a> {
    /// The write's position among the writes of its connection.
    pub number: u64,
    pub op: OpCode,
    pub body: &'a [u8],
    /// The write's size, including the identities that may replace `auth` in its ACLs. 0 unless
    /// that size reaches `MIN_HEAVY_BYTES`.
    pub heavy_bytes: usize,
}

/// What the unanswered writes of one connection may add to the tree.
#[derive(Default)]
pub(super) struct Growth {
    /// Number of the last untracked write.
    last_untracked: u64,
    /// Size of the largest untracked write that may still be unanswered.
    max_untracked_bytes: usize,
    /// The most bytes that one such untracked write adds to a list.
    max_name_bytes: usize,
    /// All writes up to this number are tracked.
    tracked_until: u64,
    /// Boxed, because few connections have any.
    tracked: Option<Box<TrackedWrites>>,
}

impl Growth {
    #[inline(always)]
    pub(super) fn add(&mut self, write: SubmittedWrite<'_>, last_answered: u64) {
        // A large write is tracked at once, unless it is a multi. Tracking a multi takes time and
        // memory for each operation, which is wasted on a connection that never reads.
        let is_multi = matches!(write.op, OpCode::MULTI | OpCode::KEEPER_MULTI);
        let is_large = write.heavy_bytes > 0 && !is_multi;
        if is_large || write.number <= self.tracked_until {
            return self.track(write, last_answered);
        }

        // All earlier untracked writes are answered, so their sizes no longer matter.
        if self.last_untracked <= last_answered {
            self.max_untracked_bytes = 0;
            self.max_name_bytes = 0;
        }
        self.last_untracked = write.number;

        let bytes = write.body.len().max(write.heavy_bytes);
        self.max_untracked_bytes = self.max_untracked_bytes.max(bytes);

        let name_bytes = match write.op {
            OpCode::SET_DATA | OpCode::DELETE | OpCode::SYNC => 0,
            _ if is_multi => bytes,
            // A create begins with the length of its path.
            _ => {
                let length = write.body.first_chunk().map_or(0, |it| u32::from_be_bytes(*it));
                bytes.min(length as usize) + NAME_OVERHEAD_BYTES
            }
        };
        self.max_name_bytes = self.max_name_bytes.max(name_bytes);
    }

    #[inline(never)]
    fn track(&mut self, write: SubmittedWrite<'_>, last_answered: u64) {
        let tracked = self.tracked.get_or_insert_default();
        tracked.remove_answered(last_answered);
        tracked.add(write);
    }

    /// Frees the memory, when all writes are answered.
    #[inline]
    pub(super) fn clear(&mut self) {
        self.tracked = None;
    }

    /// Begins the estimate for a read behind the unanswered writes.
    #[inline]
    pub(super) fn forecast(&self, last_answered: u64) -> Forecast<'_> {
        let untracked_writes = self.last_untracked.saturating_sub(last_answered) as usize;
        Forecast { growth: self, last_answered, untracked_writes, untracked_bytes: 0 }
    }

    /// Decides whether to track the next writes, given [`Forecast::untracked_bytes`] of a read.
    #[inline]
    pub(super) fn record_read(&mut self, last_submitted: u64, untracked_bytes: usize) {
        // Start tracking if the estimate was too coarse, or extend tracking that is still active.
        if untracked_bytes >= MAX_UNTRACKED_BYTES || last_submitted < self.tracked_until {
            self.tracked_until = last_submitted + TRACKED_WRITES;
        }
    }
}

/// The estimate for one read.
pub(super) struct Forecast<'a> {
    growth: &'a Growth,
    last_answered: u64,
    untracked_writes: usize,
    /// The part of the estimate so far that is due to untracked writes.
    pub untracked_bytes: usize,
}

impl Forecast<'_> {
    /// Returns the size that a payload can have after the writes, given its size in the tree.
    #[inline]
    pub(super) fn payload_bytes(
        &mut self,
        payload: ReplyPayload,
        path: &str,
        bytes: usize,
    ) -> usize {
        let tracked = self.growth.tracked.as_ref();
        let find = |path| {
            let znode = tracked.and_then(|tracked| tracked.get(path));
            znode.filter(|znode| znode.last_write > self.last_answered).unwrap_or_default()
        };
        let write_bytes = self.growth.max_untracked_bytes;
        let name_bytes = self.growth.max_name_bytes;

        // Writes replace data and ACLs, but extend lists. Both closures return the size known from
        // the tree and the tracked writes, and the bytes that untracked writes may add to it.
        let replace = |new_bytes: usize| {
            let known_bytes = bytes.max(new_bytes);
            let other_bytes = if self.untracked_writes > 0 { write_bytes } else { 0 };
            (known_bytes, other_bytes.saturating_sub(known_bytes))
        };
        let extend = |new_bytes: usize| (bytes + new_bytes, self.untracked_writes * name_bytes);
        let (known_bytes, untracked_bytes) = match payload {
            ReplyPayload::Data => replace(find(path).data_bytes),
            ReplyPayload::Acl => replace(find(path).acl_bytes),
            ReplyPayload::Children => extend(find(path).list_bytes),
            ReplyPayload::Ephemerals => extend(find(EPHEMERALS).list_bytes),
            ReplyPayload::None | ReplyPayload::Events | ReplyPayload::Parts => (bytes, 0),
        };

        self.untracked_bytes += untracked_bytes;
        known_bytes + untracked_bytes
    }
}

/// What tracked writes do to one znode.
#[derive(Clone, Copy, Default)]
struct ZnodeGrowth {
    /// The last write that affects the znode. The sizes below stay until it is answered, so they
    /// may include earlier writes that are already answered.
    last_write: u64,
    data_bytes: usize,
    acl_bytes: usize,
    /// Bytes that new children add to the znode's list.
    list_bytes: usize,
}

#[derive(Default)]
struct TrackedWrites {
    hasher: SeededState,
    /// Keyed by the hash of the path. A collision only makes an estimate too large.
    znodes: HashMap<u64, ZnodeGrowth>,
    last_answered: u64,
}

impl TrackedWrites {
    fn get(&self, path: &str) -> Option<ZnodeGrowth> {
        self.znodes.get(&self.hasher.hash_one(path)).copied()
    }

    /// Records the last answered write. Once the table is three quarters full, also removes the
    /// znodes whose writes are all answered.
    fn remove_answered(&mut self, last_answered: u64) {
        self.last_answered = last_answered;

        if self.znodes.len() >= self.znodes.capacity() / 4 * 3 && !self.znodes.is_empty() {
            self.znodes.retain(|_, znode| znode.last_write > last_answered);
            // Reserve room for as many entries again, so that the next sweep is far enough away to
            // take amortised constant time per write.
            self.znodes.reserve(self.znodes.len());
        }
    }

    /// Records the effects of a write. One that cannot be decoded is ignored, since it will fail.
    fn add(&mut self, write: SubmittedWrite<'_>) {
        let mut reader = Reader::with_max_length(write.body, i32::MAX);
        if write.op == OpCode::MULTI {
            if let Ok(MultiRequest::Writes(parts)) = read_multi(&mut reader) {
                self.add_operation(write, &WriteRequest::Multi(parts));
            }
        } else if matches!(write.op.kind(), Some(OpKind::Write(_)))
            && let Ok(request) = WriteRequest::read(write.op, &mut reader)
        {
            self.add_operation(write, &request);
        }
    }

    fn add_operation(&mut self, write: SubmittedWrite<'_>, operation: &WriteRequest<'_>) {
        let path = operation.path().unwrap_or_default();
        match operation {
            WriteRequest::Create { request, .. } => {
                self.set_data(write, path, request.data);
                self.set_acl(write, path, request.acl.as_deref());

                let (parent, name) = path.rsplit_once('/').unwrap_or_default();
                let parent = if parent.is_empty() { "/" } else { parent };
                self.znode(write, parent).list_bytes += name.len() + NAME_OVERHEAD_BYTES;
                if operation.is_ephemeral_create() {
                    self.znode(write, EPHEMERALS).list_bytes += path.len() + NAME_OVERHEAD_BYTES;
                }
            }
            WriteRequest::SetData(request) => self.set_data(write, path, request.data),
            WriteRequest::SetAcl(request) => self.set_acl(write, path, request.acl.as_deref()),
            WriteRequest::Multi(parts) => {
                for part in parts {
                    self.add_operation(write, part);
                }
            }
            WriteRequest::Keeper(request) => {
                for part in &request.parts {
                    if let Part::Plain(part) | Part::CreateIfNotExists(part) = part {
                        self.add_operation(write, part);
                    }
                }
            }
            // Deletes and checks enlarge nothing. A reconfig writes only one line per server.
            WriteRequest::Delete(_) | WriteRequest::Check(_) | WriteRequest::Reconfig(_) => {}
        }
    }

    fn set_data(&mut self, write: SubmittedWrite<'_>, path: &str, data: Option<&[u8]>) {
        let znode = self.znode(write, path);
        znode.data_bytes = znode.data_bytes.max(data.map_or(0, <[u8]>::len));
    }

    fn set_acl(&mut self, write: SubmittedWrite<'_>, path: &str, acl: Option<&[Acl<'_>]>) {
        // Start with the size of the identities that may replace `auth` entries in the ACL.
        let mut bytes = write.heavy_bytes.saturating_sub(write.body.len());
        for entry in acl.unwrap_or_default() {
            let scheme = entry.id.scheme.as_deref().unwrap_or_default();
            bytes += acl_entry_bytes(scheme, entry.id.id.as_deref().unwrap_or_default());
        }

        let znode = self.znode(write, path);
        znode.acl_bytes = znode.acl_bytes.max(bytes);
    }

    fn znode(&mut self, write: SubmittedWrite<'_>, path: &str) -> &mut ZnodeGrowth {
        let znode = self.znodes.entry(self.hasher.hash_one(path)).or_default();
        if znode.last_write <= self.last_answered {
            *znode = ZnodeGrowth::default();
        }
        znode.last_write = write.number;
        znode
    }
}
