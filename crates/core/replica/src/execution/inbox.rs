//! The queue through which other threads reach a front, the owner of one I/O thread's client
//! connections. Replies, watch events and control messages share it, so that clients see them in
//! commit order.

use super::denial::Denial;
use super::hidden_events::HiddenEvents;
use crate::limits::multi_read::MultiReadLimits;
use crate::wire::frame::SharedPart;
use crate::wire::request::ConnId;
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::{AclList, EventType, OpCode, SessionId};
use oxkeeper_tree::watches::{WatchIndex, Watches};
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut, Range};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

/// Which clients are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// No clients.
    None,
    /// No clients yet: new ones wait for a leader.
    Waiting,
    /// Clients that stay connected during an election. They can read; new clients wait for the
    /// leader.
    Kept,
    /// Clients that accept a read-only server.
    ReadOnly,
    /// All clients.
    Full {
        /// The leader's epoch; 0 on a standalone server.
        epoch: i64,
    },
}

impl Service {
    /// Returns whether all clients are served.
    pub fn is_full(self) -> bool {
        matches!(self, Self::Full { .. })
    }
}

/// A limit that a reply has exceeded. The front logs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExceededLimit {
    /// The reply to a multiRead reached the built-in size limit, so its remaining operations
    /// failed.
    MultiRead,
    /// A multiRead has exceeded one of the [`MultiReadLimits`].
    MultiReadOptions,
    /// The reply does not fit into a frame.
    Frame,
}

/// A message for a front.
#[derive(Debug)]
pub enum Item {
    /// Send a reply.
    Reply {
        /// Connection of the client.
        connection: ConnId,
        /// Position of the frame in [`Inbox::bytes`].
        bytes: Range<usize>,
        /// The request that is answered.
        answered: AnsweredRequest,
    },
    /// Send an event to those watchers that may read the node.
    Event {
        /// Kind of event.
        kind: EventType,
        /// Path of the node.
        path: Box<str>,
        /// zxid of the change.
        zxid: i64,
        /// ACL of the node, which may be deleted by now.
        acl: AclList,
        /// Slots of the watching connections, in ascending order.
        watchers: Arc<[u32]>,
    },
    /// Log that a reply has exceeded a limit.
    ExceededLimit {
        /// Connection of the client.
        connection: ConnId,
        /// The limit.
        exceeded_limit: ExceededLimit,
    },
    /// Count and log a request that an ACL has denied.
    Denied {
        /// Connection of the client.
        connection: ConnId,
        /// Operation of the request.
        op: OpCode,
        /// What was denied.
        denial: Box<Denial>,
    },
    /// Keep the events that ACLs have hidden from a SetWatches.
    HiddenEvents {
        /// Connection of the client.
        connection: ConnId,
        /// The events.
        events: Box<HiddenEvents>,
    },
    /// Pass the transaction of a ClickHouse Keeper write to the audit log, which builds its lines
    /// from it. The reply to the write is the next item for this connection.
    Logged {
        /// Connection of the client.
        connection: ConnId,
        /// The transaction.
        payload: bytes::Bytes,
    },
    /// Close the connections that use ClickHouse Keeper extensions: a real znode now shadows the
    /// feature flags.
    FlagsZnodeCreated,
    /// Answer a connect request.
    Session {
        /// Connection of the client.
        connection: ConnId,
        /// The session; [`SessionId::NONE`] if the client's session is unknown.
        session: SessionId,
        /// Negotiated timeout, milliseconds; 0 without a session.
        timeout_ms: i32,
        /// When a new session was requested, in monotonic milliseconds; `None` for a resumed one.
        created_ms: Option<u64>,
        /// Whether reads have to wait for [`Item::EarlierWritesApplied`], since earlier writes of
        /// the session are not applied yet.
        waits: bool,
    },
    /// Let the connection's queued reads run. For a resumed session, this means that the writes
    /// from its earlier connections are applied. It is also sent after the reply to an admin
    /// request.
    EarlierWritesApplied {
        /// Connection of the client.
        connection: ConnId,
    },
    /// Admit the clients that have waited for a leader.
    AdmitWaiting,
    /// Answer with [`Input::StillOpen`](crate::core::Input::StillOpen) if the client is still
    /// connected.
    AskIfOpen {
        /// Connection of the client.
        connection: ConnId,
    },
    /// Close a connection after all earlier items.
    Close {
        /// The connection.
        connection: ConnId,
    },
    /// Close a connection if its client holds a secret password.
    RetireSecretPassword {
        /// The connection.
        connection: ConnId,
    },
    /// These writes will never get a reply, for example because the server's role ended before
    /// their commit. The front must stop counting them as outstanding.
    WritesAbandoned {
        /// Number of writes.
        writes: usize,
    },
    /// Serve these clients from now on, and close the connections of all others.
    Serve(Service),
}

impl Item {
    /// Returns the answer to a client whose session is unknown.
    pub(crate) fn session_expired(connection: ConnId) -> Self {
        let session = SessionId::NONE;
        Self::Session { connection, session, timeout_ms: 0, created_ms: None, waits: false }
    }
}

/// The request that a reply answers, for back-pressure and statistics.
#[derive(Clone, Copy, Debug)]
pub struct AnsweredRequest {
    /// xid of the request.
    pub xid: i32,
    /// Operation of the request.
    pub op: OpCode,
    /// zxid of the reply.
    pub zxid: i64,
    /// When the request arrived, in monotonic milliseconds.
    pub received_ms: u64,
    /// True for a request that was submitted to the core as a write, including `sync` and
    /// closeSession. False for a read, even if the core answered it.
    pub write: bool,
}

/// The items that wait for a front. It has no limit of its own: back-pressure on the connections
/// bounds the replies, and the number of watches bounds the events.
#[derive(Debug, Default)]
pub struct Inbox {
    /// The items, in order.
    pub items: Vec<Item>,
    /// Frames of the replies.
    pub bytes: Vec<u8>,
    /// The shared payloads that read replies have left out of `bytes`, in order.
    pub shared_parts: VecDeque<SharedPart>,
}

impl Inbox {
    /// Returns whether there are no items.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Appends a reply with the frame that `fill` writes.
    pub fn reply(
        &mut self,
        connection: ConnId,
        answered: AnsweredRequest,
        fill: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = self.bytes.len();
        fill(&mut self.bytes);
        self.add_reply(connection, answered, start);
    }

    /// Appends the reply whose frame begins at `start`.
    #[inline]
    pub fn add_reply(&mut self, connection: ConnId, answered: AnsweredRequest, start: usize) {
        self.items.push(Item::Reply { connection, bytes: start..self.bytes.len(), answered });
    }
}

/// The part of a front that other threads use. Lock order: tree, watches, inbox.
///
/// It is aligned to 128 bytes to avoid false sharing between fronts, because x86 fetches its
/// 64-byte cache lines in pairs.
#[derive(Default)]
#[repr(align(128))]
pub struct FrontShared {
    /// Watches of the front's connections.
    watches: Mutex<Watches>,
    /// Whether `watches` is non-empty. Watches are added only while the tree is locked, so a thread
    /// that holds the tree's write lock cannot miss a new one.
    is_watched: AtomicBool,
    /// See [`FrontShared::index_watches`].
    index: OnceLock<Arc<WatchIndex>>,
    /// Queue of the front.
    pub inbox: Mutex<Inbox>,
    /// The limits of a multiRead. They are stored here because the thread that applies commits also
    /// answers reads for this front.
    pub(crate) multi_read_limits: MultiReadLimits,
}

impl FrontShared {
    /// Creates the shared part of a front without connections.
    pub fn new(multi_read_limits: MultiReadLimits) -> Self {
        Self { multi_read_limits, ..Self::default() }
    }

    /// Locks the watches, to read them.
    pub fn watches(&self) -> impl Deref<Target = Watches> {
        self.watches_mut()
    }

    /// Gives all fronts of a server, in the order of their numbers, one index of their watches.
    /// Without it, each change is looked up in every front that has watches.
    ///
    /// # Panics
    /// If a front has watches or an index already.
    pub fn index_watches<'a>(fronts: impl ExactSizeIterator<Item = &'a Arc<Self>>) {
        if fronts.len() > 1 {
            let index = Arc::<WatchIndex>::default();
            for (number, front) in (0..).zip(fronts) {
                front.watches_mut().join(index.clone(), number);
                assert!(front.index.set(index.clone()).is_ok(), "a front has one index");
            }
        }
    }

    #[inline]
    pub(crate) fn index(&self) -> Option<&WatchIndex> {
        self.index.get().map(|index| &**index)
    }

    /// Locks the watches, to change them.
    pub(crate) fn watches_mut(&self) -> WatchesGuard<'_> {
        WatchesGuard { is_watched: &self.is_watched, watches: unpoisoned(self.watches.lock()) }
    }

    /// Returns whether there are watches, without locking them.
    #[inline]
    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    /// Locks the inbox.
    #[inline]
    pub(crate) fn lock_inbox(&self) -> MutexGuard<'_, Inbox> {
        unpoisoned(self.inbox.lock())
    }
}

/// The locked watches of a front. Updates [`FrontShared::is_watched`] when it is dropped.
pub(crate) struct WatchesGuard<'a> {
    is_watched: &'a AtomicBool,
    watches: MutexGuard<'a, Watches>,
}

impl Deref for WatchesGuard<'_> {
    type Target = Watches;

    fn deref(&self) -> &Watches {
        &self.watches
    }
}

impl DerefMut for WatchesGuard<'_> {
    fn deref_mut(&mut self) -> &mut Watches {
        &mut self.watches
    }
}

impl Drop for WatchesGuard<'_> {
    fn drop(&mut self) {
        self.is_watched.store(!self.watches.is_empty(), Ordering::Relaxed);
    }
}
