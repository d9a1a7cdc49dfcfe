//! Applies committed transactions to the data tree, like ZooKeeper's `FinalRequestProcessor`. The
//! resulting watch events and replies are queued in the inboxes of the fronts, which own the client
//! connections.
//!
//! The caller holds the tree's write lock. A read that a client pipelined between two writes must
//! see the first and not the second, so it runs here too. Fronts limit the size of their replies
//! (`flow/allowance.rs`).
//!
//! An *origin* is the local client that waits for the reply to a commit. A *part* is one operation
//! of a multi, or the only operation of any other transaction.

mod clickhouse;
mod watch_locks;

use self::clickhouse::{Entries, write_reply};
use self::watch_locks::WatchLocks;
use crate::execution::denial::{Denial, denied_part};
use crate::execution::inbox::{AnsweredRequest, FrontShared, Inbox, Item};
use crate::execution::read::{ReadContext, WatchesAccess, end_multi};
use crate::limits::meter::{Meter, record_write, record_writes};
use crate::wire::clickhouse::has_flags_znode;
use crate::wire::frame;
use crate::wire::request::{ConnId, QueuedRead, multi_op_codes};
use bytes::Bytes;
use oxkeeper_auth::Schemes;
use oxkeeper_proto::records::{MultiHeader, Stat, SyncRequest, SyncResponse};
use oxkeeper_proto::txn::{self, LoggedTxn, OpSummaries, OpSummary, Txn};
use oxkeeper_proto::{ErrorCode, EventType, OpCode, Reader, Record, SessionId, Write, Zxid};
use oxkeeper_tree::{Applied, Change, ChangeSink, DigestMismatch, OpResult, Plan, SubResult, Tree};
use std::cell::RefCell;
use std::sync::{Arc, MutexGuard};

/// The client of this server that waits for the answer to a write.
#[derive(Debug)]
pub struct Origin {
    /// The client's connection.
    pub connection: ConnId,
    /// The client's session.
    pub session: SessionId,
    /// xid of the request.
    pub xid: i32,
    /// Operation of the request.
    pub op: OpCode,
    /// The reads that the client sent between its previous write and this one. They are answered
    /// just before this write is applied.
    pub before: Vec<QueuedRead>,
    /// When the request arrived, in monotonic milliseconds.
    pub received_ms: u64,
    /// The request body, if the reply cannot be built from the transaction alone: a ClickHouse
    /// Keeper write, or a multi that was rewritten for an older ZooKeeper. A denied write has it
    /// too, for the log. Boxed because it is rare.
    pub request: Option<Box<Bytes>>,
}

/// The action of a [`Commit`]. It is executed once all earlier commits are applied.
#[derive(Debug)]
pub enum Outcome {
    /// A committed transaction is applied.
    Txn {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The serialized transaction.
        payload: Bytes,
        /// Lookups and digests cached from preparing it, if this server proposed it.
        plan: Option<Plan>,
    },
    /// A request is answered without a transaction.
    Answer(ErrorCode),
    /// Answers a write that the eager ACL check rejected. The reply carries no zxid.
    Refusal(ErrorCode),
    /// Sets `/zookeeper/config` without a transaction. Nothing changes if the znode already holds a
    /// later configuration.
    Config {
        /// Version of the configuration.
        version: Zxid,
        /// Text of the configuration.
        text: String,
        /// mtime of the node, milliseconds since 1970.
        time_ms: i64,
    },
    /// Allows a client that has resumed its session to read. All writes that the session sent on
    /// earlier connections are applied at this point.
    EarlierWritesApplied {
        /// New connection of the client.
        connection: ConnId,
    },
    /// Tells a client that its session has expired, unless it is in the tree. Then the connection
    /// is closed without an answer.
    CheckSessionEnded {
        /// Connection of the client.
        connection: ConnId,
        /// The session that it has asked for.
        session: SessionId,
    },
    /// Admits the clients that waited for a leader. The tree now has everything that they may have
    /// seen on other servers.
    AdmitWaiting,
    /// Reads the tree's digest into [`ApplyResult::digest`].
    ReadDigest {
        /// Zxid of the last transaction before this entry.
        zxid: Zxid,
    },
    /// A `sync` is answered.
    Synced {
        /// Body of the request. The answer repeats its path.
        body: Bytes,
    },
}

/// One entry in the order of commits.
#[derive(Debug)]
pub struct Commit {
    /// The action to execute.
    pub outcome: Outcome,
    /// Client that gets the answer.
    pub origin: Option<Origin>,
    /// Connection to close afterwards, since its session has ended.
    pub close: Option<ConnId>,
}

/// What the caller of [`apply`] has to follow up.
#[derive(Debug, Default)]
pub struct ApplyResult {
    /// Fronts with new items in their inboxes, one bit each.
    pub fronts: u64,
    /// Transactions after which the tree's digest differs from the digest that the leader logged
    /// with them.
    pub digest_mismatches: Vec<DigestMismatch>,
    /// Whether a run of mismatches has begun, grown or ended. A member's core must be told.
    pub has_mismatch_changed: bool,
    /// The zxid of the last [`Outcome::ReadDigest`], and the digest there. The core waits for it.
    pub digest: Option<(Zxid, u64)>,
}

/// Number of watcher lists that [`share_watchers`] caches within a batch. A change has up to two
/// lists per front (for the znode and for its parent), so this is enough for a few fronts.
const RECENT_LISTS: usize = 16;
/// A list of up to this many watchers is copied for each event, without a search in the cache.
const MAX_UNSHARED_WATCHERS: usize = 16;

const DECODE_INVARIANT: &str = "a committed payload is a transaction";

/// Access to the fronts while a batch is applied. Locks only those that the batch affects.
struct Fronts<'a> {
    shared: &'a [Arc<FrontShared>],
    watch_locks: WatchLocks<'a>,
    /// The most recently used front and its locked inbox.
    inbox: Option<(usize, MutexGuard<'a, Inbox>)>,
    /// Fronts with new items, one bit each.
    touched: u64,
    /// The watcher lists of the latest events, newest first.
    recent: Vec<Arc<[u32]>>,
    /// Session that the current transaction closes.
    closing: Option<SessionId>,
    /// The partly written reply to the current transaction. It is `Some` only if a local client
    /// waits for the transaction and the transaction is applied from a [`Plan`].
    answer: Option<Answer>,
    meter: &'a mut dyn Meter,
}

/// A reply that is being written into a front's inbox, part by part, while its transaction is
/// applied.
#[derive(Clone, Copy)]
struct Answer {
    front: usize,
    /// Operation of the request.
    op: OpCode,
    is_multi: bool,
    /// Position of the frame in [`Inbox::bytes`].
    start: usize,
}

impl ChangeSink for Fronts<'_> {
    fn change(&mut self, zxid: Zxid, change: &Change<'_>) {
        if let (Some(session), Change::Deleted { path, .. }) = (self.closing, change) {
            self.meter.ephemeral_deleted(session, path);
        }

        // For the metrics: up to four pairs of an event type and the number of watchers notified,
        // over all fronts. A pair with the count 0 is unused, and its event type is a placeholder.
        let mut notified = [(EventType::NodeCreated, 0); 4];
        let Self { shared, watch_locks, inbox, touched, recent, .. } = self;
        let mut fronts = watch_locks.fronts_for(change);
        while fronts != 0 {
            let index = fronts.trailing_zeros() as usize;
            // Clears the lowest set bit, which stands for the front `index`.
            fronts &= fronts - 1;
            watch_locks.lock(index, || *inbox = None).fire(change, &mut |fired| {
                *touched |= 1 << index;
                let (kind, count) = notified
                    .iter_mut()
                    .find(|(kind, count)| *count == 0 || *kind == fired.kind)
                    .expect("there are four kinds");
                *kind = fired.kind;
                *count += fired.watchers.len();
                lock_inbox(shared, inbox, index).items.push(Item::Event {
                    kind: fired.kind,
                    path: fired.path.into(),
                    zxid: zxid.0,
                    acl: fired.acl.clone(),
                    watchers: share_watchers(recent, fired.watchers),
                });
            });
        }

        for (kind, watchers) in notified.into_iter().filter(|(_, watchers)| *watchers > 0) {
            self.meter.notified(kind, watchers);
        }
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.watch_locks.is_empty() && self.closing.is_none()
    }

    #[inline]
    fn part_applied(&mut self, part: &OpSummary<'_>, stat: Option<&Stat>) {
        record_write(self.meter, part);

        let Some(Answer { front, op, is_multi, .. }) = self.answer else { return };
        let out = self.reply_buffer(front);
        if is_multi {
            part.write_multi_reply(out, stat);
        } else if let Some(stat) = stat {
            part.write_reply(out, op, stat);
        }
    }
}

/// Returns `watchers` as a reference-counted list, reusing an equal list from `recent` if there is
/// one. One multi can cause thousands of events for the same thousands of persistent watchers, and
/// a copy for each event would need too much memory.
fn share_watchers(recent: &mut Vec<Arc<[u32]>>, watchers: &[u32]) -> Arc<[u32]> {
    if watchers.len() <= MAX_UNSHARED_WATCHERS {
        return watchers.into();
    }
    if let Some(list) = recent.iter().find(|list| ***list == *watchers) {
        return list.clone();
    }

    recent.truncate(RECENT_LISTS - 1);
    recent.insert(0, watchers.into());
    recent[0].clone()
}

/// Applies commits in order.
///
/// # Panics
/// If a payload cannot be decoded. This server has encoded or validated each one.
pub fn apply(
    tree: &mut Tree,
    fronts: &[Arc<FrontShared>],
    commits: &mut [Commit],
    schemes: &Schemes,
    max_length: i32,
    meter: &mut dyn Meter,
) -> ApplyResult {
    let mut result = ApplyResult::default();
    let had_mismatch = tree.open_mismatch().is_some();
    let ttl_before = tree.ttl_changes();
    let keeper_flags_before = tree.keeper_flags_changes();
    let mut fronts = Fronts {
        shared: fronts,
        watch_locks: WatchLocks::new(fronts),
        inbox: None,
        touched: 0,
        recent: Vec::new(),
        closing: None,
        answer: None,
        meter,
    };

    for commit in commits {
        if let Some(origin) = &mut commit.origin {
            run_queued_reads(tree, &mut fronts, origin, schemes, max_length);
        }

        let origin = commit.origin.as_ref();
        match commit.outcome {
            Outcome::Txn { zxid, ref payload, ref plan } => {
                apply_txn(tree, &mut fronts, &mut result, zxid, payload, plan.as_ref(), origin);
            }
            Outcome::Answer(err) => {
                if let Some(origin) = origin {
                    let zxid = tree.last_zxid().0;
                    fronts.reply(origin, zxid, |out| frame::header(out, origin.xid, zxid, err));
                }
            }
            Outcome::Refusal(err) => {
                if let Some(origin) = origin {
                    if err == ErrorCode::NO_AUTH {
                        fronts.push_denial(origin, 0);
                    }
                    fronts.reply(origin, 0, |out| frame::header(out, origin.xid, 0, err));
                }
            }
            Outcome::EarlierWritesApplied { connection } => {
                fronts.push(connection.front, Item::EarlierWritesApplied { connection })
            }
            Outcome::CheckSessionEnded { connection, session } => {
                let item = match tree.session_timeout_ms(session) {
                    Some(_) => Item::Close { connection },
                    None => Item::session_expired(connection),
                };
                fronts.push(connection.front, item);
            }
            Outcome::ReadDigest { zxid } => result.digest = Some((zxid, tree.poll_digest())),
            Outcome::AdmitWaiting => fronts.push_to_all(|| Item::AdmitWaiting),
            Outcome::Config { version, ref text, time_ms } => {
                tree.set_config_node_if_newer(text, version, time_ms, &mut fronts)
            }
            Outcome::Synced { ref body } => {
                if let Some(origin) = origin {
                    let zxid = tree.last_zxid().0;
                    let path = SyncRequest::read(&mut Reader::new(body))
                        .ok()
                        .and_then(|request| request.path);
                    fronts.reply(origin, zxid, |out| {
                        frame::reply(out, origin.xid, zxid, |out| SyncResponse { path }.write(out))
                    });
                }
            }
        }

        if let Some(connection) = commit.close {
            fronts.push(connection.front, Item::Close { connection });
        }
    }

    let ttl = tree.ttl_changes();
    if ttl != ttl_before {
        fronts.meter.ttl_nodes(ttl.created - ttl_before.created, ttl.deleted - ttl_before.deleted);
    }

    if tree.keeper_flags_changes() != keeper_flags_before && has_flags_znode(tree) {
        fronts.push_to_all(|| Item::FlagsZnodeCreated);
    }

    result.has_mismatch_changed = had_mismatch || !result.digest_mismatches.is_empty();
    result.fronts = fronts.touched;
    result
}

/// Applies a transaction from its [`Plan`] if possible, and otherwise with all lookups and checks.
fn apply_txn(
    tree: &mut Tree,
    fronts: &mut Fronts<'_>,
    result: &mut ApplyResult,
    zxid: Zxid,
    payload: &Bytes,
    plan: Option<&Plan>,
    origin: Option<&Origin>,
) {
    let (header, parts) = txn::summarize(payload).expect(DECODE_INVARIANT);
    fronts.meter.applied(zxid, header.time);

    // A reply that depends on the client's original request is built only by `apply_in_full`.
    let needs_request = origin.is_some_and(|origin| origin.request.is_some());
    let Some(plan) = plan.filter(|plan| !needs_request && tree.can_apply_plan(plan, zxid)) else {
        return apply_in_full(tree, fronts, result, zxid, payload, parts, origin);
    };

    // Only a transaction whose parts all succeed has a plan. So the reply can begin with an OK
    // header now, and `part_applied` appends each result.
    let answer = origin.map(|origin| {
        let front = usize::from(origin.connection.front);
        let is_multi = parts.is_multi();
        let start = frame::begin(fronts.reply_buffer(front), origin.xid, zxid.0, ErrorCode::OK);
        (origin, Answer { front, op: origin.op, is_multi, start })
    });
    fronts.answer = answer.map(|(_, answer)| answer);
    let mismatch = tree.apply_planned(payload, (&header, parts), plan, fronts);
    if let Some(mismatch) = mismatch {
        result.digest_mismatches.push(mismatch);
    }

    if let Some((origin, Answer { front, is_multi, start, .. })) = answer {
        let out = fronts.reply_buffer(front);
        if is_multi {
            end_multi(out);
        }
        frame::end(out, start);
        fronts.add_reply(origin, zxid.0, start);
    }
}

/// Applies a transaction without a usable [`Plan`], such as one from another server. The tree then
/// does all lookups and checks itself.
#[inline(never)]
fn apply_in_full(
    tree: &mut Tree,
    fronts: &mut Fronts<'_>,
    result: &mut ApplyResult,
    zxid: Zxid,
    payload: &Bytes,
    parts: OpSummaries<'_>,
    origin: Option<&Origin>,
) {
    let txn = LoggedTxn::read(payload).expect(DECODE_INVARIANT);

    fronts.answer = None;
    fronts.closing =
        matches!(txn.txn, Txn::CloseSession(_)).then_some(SessionId(txn.header.client_id));
    let applied = tree.apply(&txn, fronts);
    fronts.closing = None;
    result.digest_mismatches.extend(applied.digest_mismatch);

    if applied.err == ErrorCode::OK {
        record_writes(fronts.meter, &txn.txn, parts.clone());
    }

    let Some(origin) = origin else { return };
    if origin.request.is_some()
        && let Some(part) = denied_part(payload)
    {
        fronts.push_denial(origin, part);
    }

    // Only a successful ClickHouse Keeper write needs a special reply. A failed one gets an
    // ordinary ZooKeeper error reply below.
    if origin.op.is_keepers()
        && let (Txn::Multi(txns), OpResult::Multi(results)) = (&txn.txn, &applied.result)
        && !txns.iter().any(|entry| matches!(entry, Txn::Error(_)))
    {
        let connection = origin.connection;
        let entries = Entries { txns, summaries: parts, results };
        fronts.push(connection.front, Item::Logged { connection, payload: payload.clone() });
        return fronts.reply(origin, zxid.0, |out| write_reply(out, origin, zxid, entries));
    }

    answer(fronts, origin, zxid, &txn.txn, parts, &applied);
}

impl Fronts<'_> {
    /// Returns the inbox of a front, locked.
    #[inline]
    fn inbox(&mut self, front: usize) -> &mut Inbox {
        lock_inbox(self.shared, &mut self.inbox, front)
    }

    fn push(&mut self, front: u16, item: Item) {
        self.touched |= 1 << front;
        self.inbox(usize::from(front)).items.push(item);
    }

    /// Reports that an ACL has denied the operation number `part` of a write.
    fn push_denial(&mut self, origin: &Origin, part: usize) {
        let Origin { connection, op, .. } = *origin;
        let denial = Denial::of_write(origin, part);
        self.push(connection.front, Item::Denied { connection, op, denial });
    }

    fn push_to_all(&mut self, item: impl Fn() -> Item) {
        for front in 0..self.shared.len() {
            self.push(front as u16, item());
        }
    }

    /// Queues a reply with the frame that `fill` writes.
    fn reply(&mut self, origin: &Origin, zxid: i64, fill: impl FnOnce(&mut Vec<u8>)) {
        let out = self.reply_buffer(usize::from(origin.connection.front));
        let start = out.len();
        fill(out);
        self.add_reply(origin, zxid, start);
    }

    /// Returns the buffer for the replies of a front.
    #[inline]
    fn reply_buffer(&mut self, front: usize) -> &mut Vec<u8> {
        &mut self.inbox(front).bytes
    }

    /// Queues the reply that begins at offset `start` of the inbox buffer.
    #[inline]
    fn add_reply(&mut self, origin: &Origin, zxid: i64, start: usize) {
        let front = origin.connection.front;
        self.touched |= 1 << front;
        let answered = AnsweredRequest {
            xid: origin.xid,
            op: origin.op,
            zxid,
            received_ms: origin.received_ms,
            write: true,
        };
        self.inbox(usize::from(front)).add_reply(origin.connection, answered, start);
    }
}

/// Returns the inbox of `front`, and locks it if necessary. `locked` holds the index and the guard
/// of the inbox that is currently locked.
#[inline(always)]
fn lock_inbox<'a, 'b>(
    shared: &'a [Arc<FrontShared>],
    locked: &'b mut Option<(usize, MutexGuard<'a, Inbox>)>,
    front: usize,
) -> &'b mut Inbox {
    if !matches!(locked, Some((index, _)) if *index == front) {
        switch_inbox(shared, locked, front);
    }
    match locked {
        Some((_, inbox)) => inbox,
        None => unreachable!("it was locked"),
    }
}

#[inline(never)]
fn switch_inbox<'a>(
    shared: &'a [Arc<FrontShared>],
    locked: &mut Option<(usize, MutexGuard<'a, Inbox>)>,
    front: usize,
) {
    // Releases the previous inbox first, so that two are never locked at once.
    *locked = None;
    *locked = Some((front, shared[front].lock_inbox()));
}

/// Answers the reads that a client has submitted before this write.
fn run_queued_reads(
    tree: &Tree,
    fronts: &mut Fronts<'_>,
    origin: &mut Origin,
    schemes: &Schemes,
    max_length: i32,
) {
    if origin.before.is_empty() {
        return;
    }

    let connection = origin.connection;
    let index = usize::from(connection.front);
    let Fronts { shared, watch_locks, inbox, touched, meter, .. } = fronts;
    let watches = watch_locks.lock(index, || *inbox = None);
    let mut shared_parts = Vec::new();
    let parent_cache = RefCell::default();

    for read in std::mem::take(&mut origin.before) {
        if watches.is_closed(connection.slot, connection.generation) {
            // The connection is closed. A watch set now would leak to the next user of its slot.
            break;
        }

        *touched |= 1 << index;
        let mut context = ReadContext {
            tree,
            watches: WatchesAccess::Held(watches),
            watcher: connection.slot,
            session: origin.session,
            identities: &read.identities,
            schemes,
            meter: *meter,
            parent_cache: &parent_cache,
            shared_parts: &mut shared_parts,
            multi_read_limits: &shared[index].multi_read_limits,
            exceeded_limit: None,
            denial: None,
            hidden_events: None,
        };

        let zxid = tree.last_zxid().0;
        let answered = AnsweredRequest {
            xid: read.xid,
            op: read.op.into(),
            zxid,
            received_ms: read.received_ms,
            write: false,
        };
        let inbox = lock_inbox(shared, inbox, index);
        inbox.reply(connection, answered, |out| {
            context.serve(read.xid, read.op, &read.body, max_length, out)
        });
        if let Some(exceeded_limit) = context.exceeded_limit {
            inbox.items.push(Item::ExceededLimit { connection, exceeded_limit });
        }
        if let Some(denial) = context.denial {
            inbox.items.push(Item::Denied { connection, op: answered.op, denial });
        }
        if let Some(events) = context.hidden_events {
            inbox.items.push(Item::HiddenEvents { connection, events });
        }
        inbox.shared_parts.extend(shared_parts.drain(..));
    }

    // The reads may have set this front's first watch, which later changes of the batch must
    // trigger.
    if !watches.is_empty() {
        watch_locks.activate(index);
    }
}

/// Answers the write that a transaction has executed.
fn answer(
    fronts: &mut Fronts<'_>,
    origin: &Origin,
    zxid: Zxid,
    txn: &Txn<'_>,
    mut parts: OpSummaries<'_>,
    applied: &Applied,
) {
    if let Txn::CreateSession(txn) = txn {
        let item = Item::Session {
            connection: origin.connection,
            session: origin.session,
            timeout_ms: txn.time_out,
            created_ms: Some(origin.received_ms),
            waits: false,
        };
        fronts.push(origin.connection.front, item);
        return;
    }

    let err = applied.err;
    fronts.reply(origin, zxid.0, |out| match &applied.result {
        // A failed multi has a result for each part.
        OpResult::Multi(results) => {
            let request = origin.request.as_deref().map_or(&[][..], |body| body);
            frame::reply(out, origin.xid, zxid.0, |out| write_multi(out, parts, results, request))
        }
        _ if err != ErrorCode::OK => frame::header(out, origin.xid, zxid.0, err),
        OpResult::Nothing => frame::header(out, origin.xid, zxid.0, ErrorCode::OK),
        OpResult::Stat(stat) => frame::reply(out, origin.xid, zxid.0, |out| {
            let part = parts.next().expect("a transaction has a part").expect(DECODE_INVARIANT);
            part.write_reply(out, origin.op, stat);
        }),
    });
}

/// Writes the reply to a multi. A failed multi has an error for each part.
///
/// A `create2` in a multi is logged as `create`, for older ZooKeeper servers. If there was one,
/// `request` is the client's original body, which shows the parts whose replies need a Stat.
/// Otherwise it is empty.
fn write_multi(out: &mut Vec<u8>, parts: OpSummaries<'_>, results: &[SubResult], request: &[u8]) {
    let mut requested_ops = multi_op_codes(request);
    for (part, result) in parts.zip(results) {
        let wants_stat = requested_ops.next() == Some(OpCode::CREATE2);
        if result.op == OpCode::ERROR {
            MultiHeader { kind: OpCode::ERROR.0, done: false, err: result.err.0 }.write(out);
            out.int(result.err.0);
        } else {
            let mut part = part.expect(DECODE_INVARIANT);
            if wants_stat {
                part.op = OpCode::CREATE2;
            }
            part.write_multi_reply(out, result.stat.as_ref());
        }
    }

    end_multi(out);
}
