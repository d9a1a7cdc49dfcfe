//! Requests of open sessions: reads are answered here, writes are submitted to the core.
//!
//! A client must see its replies in the order of its requests. A read behind an unanswered write is
//! therefore queued; if another write follows, the core receives the queued reads with it and
//! answers them in between.

use super::session_listener::SessionEvent;
use super::{ConnectionOutputs, Context, Flow, Front, HEADER_BYTES, Stage};
use crate::core::Input;
use crate::execution::inbox::{AnsweredRequest, Service};
use crate::execution::read::{ReadContext, WatchesAccess, shared_part_bytes, split_off_watches};
use crate::limits::Pressure;
use crate::limits::flow::time_slice::{BYTES_PER_COST_UNIT, CLOCK_CHECK_COST};
use crate::wire::frame;
use crate::wire::java_address::JavaAddress;
use crate::wire::request::{Identities, Now, QueuedRead, Write};
use bytes::Bytes;
use log::warn;
use oxkeeper_proto::records::RequestHeader;
use oxkeeper_proto::{
    ControlKind, ErrorCode, InternalKind, OpCode, OpKind, ReadKind, Reader, Record,
};
use oxkeeper_tree::Tree;

/// Size of the header of a request: xid and operation.
const REQUEST_HEADER_BYTES: usize = 8;
/// A SetWatches above this length is registered in several parts of about this size, so that other
/// connections are served in between. One part takes about one time slice.
const WATCHES_PART_BYTES: usize = 32 << 10;
/// Each part of a SetWatches is at least the remaining bytes divided by this. Every split moves the
/// remainder in memory, so many small parts of a very long request would be slow.
const MAX_WATCHES_PARTS: usize = 32;

/// A read with its body.
#[derive(Clone, Copy)]
struct ReadRequest<'a> {
    xid: i32,
    op: ReadKind,
    body: &'a [u8],
}

impl Front {
    /// Handles a request of an open session.
    #[inline]
    pub(super) fn request(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Flow {
        let slot = context.slot;
        let mut r = Reader::with_max_length(bytes, self.options.max_length);
        let Ok(RequestHeader { xid, kind }) = RequestHeader::read(&mut r) else {
            let connection = &self.connections[slot as usize];
            warn!(
                "Closing the connection of session {}: packet from {} is too short for a request \
                 header",
                connection.session,
                JavaAddress(connection.peer)
            );
            return Flow::Drop;
        };

        let mut op = OpCode(kind);
        let mut body = r.rest();
        if !self.schemes.admits(&self.connections[slot as usize].identities)
            && !matches!(op, OpCode::AUTH | OpCode::SASL)
        {
            return self.reject_unauthenticated(context, xid);
        }

        let flags;
        if self.may_need_translation(slot, op, body) {
            let Some(translated) = self.translate(context, op, body) else {
                return self.refuse_unknown(context, xid, op);
            };
            op = translated;
            if op == OpCode::KEEPER_FLAGS {
                // Replace the body with the flags. The reply then has the flags that were recorded
                // on the connection just now, even if the read is queued and answered later.
                flags = [self.keeper_features(slot).0];
                body = &flags;
            }
        }

        if self.service == Service::ReadOnly && self.needs_leader(op) {
            self.touch(context.now, slot);
            return self.refuse_write(context, xid, Flow::Continue);
        }

        match op.kind() {
            Some(OpKind::Read(ReadKind::WhoAmI)) if self.is_admin_request(slot, body) => {
                self.submit_admin_request(context, xid, body)
            }
            Some(OpKind::Read(op)) => {
                self.touch(context.now, slot);
                self.read(context, ReadRequest { xid, op, body })
            }
            Some(
                OpKind::Write(_) | OpKind::Control(ControlKind::Sync | ControlKind::CloseSession),
            ) => {
                self.touch(context.now, slot);
                self.submit(context, xid, op, body)
            }
            Some(OpKind::Control(ControlKind::Auth)) => {
                // Authentication can be slow, so this cost forces a check of the time slice's
                // clock.
                self.time_slice.spend(CLOCK_CHECK_COST);
                self.auth(context, xid, &mut r)
            }
            Some(OpKind::Control(ControlKind::Sasl)) => {
                self.time_slice.spend(CLOCK_CHECK_COST);
                self.sasl(context, xid, &mut r)
            }
            Some(OpKind::Internal(_)) | None => self.refuse_unknown(context, xid, op),
        }
    }

    /// Sends a reply without a body, and counts it.
    pub(super) fn send_header(
        &mut self,
        context: &mut Context<'_>,
        xid: i32,
        zxid: i64,
        error: ErrorCode,
    ) {
        frame::header(context.out, xid, zxid, error);
        self.stats.add_size(HEADER_BYTES);
        self.count_sent(context.slot);
    }

    #[cold]
    fn refuse_unknown(&mut self, context: &mut Context<'_>, xid: i32, op: OpCode) -> Flow {
        warn!("Received packet at server of unknown type {}", op.0);
        self.send_header(context, xid, -1, ErrorCode::UNIMPLEMENTED);
        self.connections[context.slot as usize].stage = Stage::Closing;
        Flow::Close
    }

    /// Answers a read, or queues it: behind an unanswered write, until there is memory for its
    /// reply, or to be answered in parts.
    #[inline(always)]
    fn read(&mut self, context: &mut Context<'_>, request: ReadRequest<'_>) -> Flow {
        let slot = context.slot;
        let ReadRequest { op, body, .. } = request;
        // `is_costly` has to estimate the reply, so it is called only if this cheap test passes.
        let may_be_costly =
            self.flow.pressure() >= Pressure::Over || body.len() > WATCHES_PART_BYTES;
        let is_costly = || {
            self.is_answered_in_parts(op, body)
                || self.flow.long_reply_bytes(context.tree, self.session(slot), op, body).is_some()
        };

        if self.flow.pipeline(slot).len() > 0 || (may_be_costly && is_costly()) {
            return self.queue_read(context, request);
        }
        self.answer(context, request, None);
        Flow::Continue
    }

    #[inline(never)]
    fn queue_read(&mut self, context: &Context<'_>, request: ReadRequest<'_>) -> Flow {
        let slot = context.slot;
        let ReadRequest { xid, op, body } = request;
        let connection = &self.connections[slot as usize];
        self.time_slice.spend(body.len() / BYTES_PER_COST_UNIT);

        let identities = connection.identities.clone();
        let received_ms = context.arrived_ms;
        let read =
            QueuedRead { xid, op, body: body.to_vec(), identities, received_ms, reply_bytes: 0 };
        self.flow.queue_read(context.tree, connection.session, slot, read, context.wait);
        self.pause_if_full(slot)
    }

    /// Decides whether to continue reading a connection with unanswered requests.
    #[inline]
    pub(super) fn pause_if_full(&mut self, slot: u32) -> Flow {
        if self.flow.pause_if_full(slot) { Flow::Pause } else { Flow::Continue }
    }

    /// Returns whether a read is answered in parts.
    fn is_answered_in_parts(&self, op: ReadKind, body: &[u8]) -> bool {
        matches!(op, ReadKind::SetWatches | ReadKind::SetWatches2)
            && body.len() > WATCHES_PART_BYTES
            && self.time_slice.has_clock()
    }

    /// Returns the context for one read. `identities` are those of a queued request; `None` uses
    /// the connection's current ones.
    #[inline(always)]
    fn read_context<'a>(
        &'a mut self,
        tree: &'a Tree,
        slot: u32,
        identities: Option<&'a Identities>,
    ) -> ReadContext<'a> {
        let connection = &self.connections[slot as usize];
        ReadContext {
            tree,
            watches: WatchesAccess::Shared(&self.shared),
            watcher: slot,
            session: connection.session,
            identities: identities.unwrap_or(&connection.identities),
            schemes: &self.schemes,
            meter: &mut self.stats.reads,
            parent_cache: &self.scratch.parent_cache,
            shared_parts: &mut self.scratch.shared_parts,
            multi_read_limits: &self.shared.multi_read_limits,
            exceeded_limit: None,
            denial: None,
            hidden_events: None,
        }
    }

    /// Answers a read from the tree.
    #[inline(always)]
    fn answer(
        &mut self,
        context: &mut Context<'_>,
        ReadRequest { xid, op, body }: ReadRequest<'_>,
        identities: Option<&Identities>,
    ) {
        let Context { now, tree, slot, ref mut out, arrived_ms: received_ms, wait } = *context;
        let start = out.len();
        let max_length = self.options.max_length;
        let mut read_context = self.read_context(tree, slot, identities);
        read_context.serve(xid, op, body, max_length, out);
        let ReadContext { exceeded_limit, denial, hidden_events, .. } = read_context;
        if let Some(events) = hidden_events {
            self.keep_hidden_events(slot, events, out);
        }
        if let Some(exceeded_limit) = exceeded_limit {
            self.log_exceeded_limit(now, slot, exceeded_limit);
        }
        if let Some(denial) = denial {
            self.record_denial(now, self.id(slot), op.into(), &denial);
        }
        let bytes = out.len() - start + shared_part_bytes(&self.scratch.shared_parts);

        // The cost of these reads is proportional to the size of their replies. Any other read may
        // be costly even with a short reply, so the clock is checked after it.
        let is_plain = matches!(
            op,
            ReadKind::GetData
                | ReadKind::Exists
                | ReadKind::GetChildren
                | ReadKind::GetChildren2
                | ReadKind::Ping
        );
        let mut wait = Some(wait);
        if bytes >= BYTES_PER_COST_UNIT || !is_plain {
            let start_ms = self.time_slice.now_ms().max(now.mono_ms);
            let cost = if is_plain { bytes / BYTES_PER_COST_UNIT } else { CLOCK_CHECK_COST };
            self.time_slice.spend(cost);

            // If building the reply took longer than the wait before it, the slow request log must
            // not name the wait as the cause.
            let answer_ms = self.time_slice.now_ms().saturating_sub(start_ms);
            if answer_ms > start_ms.saturating_sub(received_ms) {
                wait = None;
            }
        }

        let answered = AnsweredRequest {
            xid,
            op: op.into(),
            zxid: tree.last_zxid().0,
            received_ms,
            write: false,
        };
        self.count_reply(slot, now, answered, body, bytes, wait);
    }

    /// Returns whether a server without a leader refuses the operation.
    fn needs_leader(&self, op: OpCode) -> bool {
        match op.kind() {
            Some(
                OpKind::Write(_)
                | OpKind::Control(ControlKind::Sync)
                | OpKind::Internal(InternalKind::DeleteContainer),
            ) => true,
            Some(OpKind::Control(ControlKind::CloseSession)) => !self.options.local_sessions,
            Some(
                OpKind::Read(_)
                | OpKind::Control(ControlKind::Auth | ControlKind::Sasl)
                | OpKind::Internal(
                    InternalKind::Notification
                    | InternalKind::Check
                    | InternalKind::CreateSession
                    | InternalKind::Error,
                ),
            )
            | None => false,
        }
    }

    /// Answers that the server is read-only.
    pub(super) fn refuse_write(&mut self, context: &mut Context<'_>, xid: i32, flow: Flow) -> Flow {
        let zxid = context.tree.last_zxid().0;
        self.send_header(context, xid, zxid, ErrorCode::NOT_READ_ONLY);
        if flow == Flow::Close {
            self.connections[context.slot as usize].stage = Stage::Closing;
        }
        flow
    }

    /// Submits a write to the core, together with the queued reads in front of it.
    #[inline(always)]
    fn submit(&mut self, context: &mut Context<'_>, xid: i32, op: OpCode, body: &[u8]) -> Flow {
        let id = self.id(context.slot);
        let logs_slow_requests = self.logs_slow_requests();
        let connection = &mut self.connections[context.slot as usize];

        let Some(mut load) = self.options.limits.take(body.len() + REQUEST_HEADER_BYTES) else {
            warn!(
                "Closing the connection of session {}: request of {} bytes from {} would take the \
                 pending large requests over largeRequestMaxBytes",
                connection.session,
                body.len() + REQUEST_HEADER_BYTES,
                JavaAddress(connection.peer)
            );
            self.stats.large_rejected += 1;
            return Flow::Drop;
        };
        self.options.limits.add_identities(&mut load, op, body, &connection.identities);
        let before = self.flow.submit(context.slot, op, body, load);

        let copy = self.scratch.bodies.copy(body);
        if logs_slow_requests {
            let reads = before.iter().map(|read| Bytes::copy_from_slice(&read.body));
            connection.bodies.extend(reads.chain([copy.clone()]));
        }

        if let Some(audit) = &mut self.logs.audit {
            audit.record_request(
                id,
                connection.session,
                &connection.identities,
                connection.peer.ip(),
                op,
                body,
            );
        }

        self.submissions.push(Input::Write(Write {
            connection: id,
            session: connection.session,
            xid,
            op,
            body: copy,
            identities: connection.identities.clone(),
            before,
            received_ms: context.now.mono_ms,
        }));

        if op == OpCode::CLOSE_SESSION {
            connection.stage = Stage::Closing;
            self.notify_session_listener(context.slot, SessionEvent::Closed);
            return Flow::Pause;
        }
        self.pause_if_full(context.slot)
    }

    /// Answers queued reads while the slice lasts and the connection has room for the replies.
    pub(super) fn answer_queued_reads(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        outputs: &mut impl ConnectionOutputs,
    ) {
        while self.flow.has_room(outputs.pending_bytes(slot)) && !self.time_slice.is_over() {
            let client = self.connections[slot as usize].client(slot);
            let Some((mut read, wait)) = self.flow.next_queued_read(now.mono_ms, tree, client)
            else {
                break;
            };
            let out = outputs.out(slot);
            let arrived_ms = read.received_ms;

            let part_bytes = WATCHES_PART_BYTES.max(read.body.len() / MAX_WATCHES_PARTS);
            if self.is_answered_in_parts(read.op, &read.body)
                && let Some(part) = split_off_watches(read.op, &mut read.body, part_bytes)
            {
                let mut context = self.read_context(tree, slot, Some(&read.identities));
                context.set_watches_chunk(read.op, &part, out);
                if let Some(events) = context.hidden_events {
                    self.keep_hidden_events(slot, events, out);
                }
                self.flow.requeue_read(slot, read);
                self.time_slice.spend(CLOCK_CHECK_COST);
                continue;
            }

            self.time_slice.spend(1);
            self.answer(
                &mut Context { now, tree, slot, out, arrived_ms, wait },
                ReadRequest { xid: read.xid, op: read.op, body: &read.body },
                Some(&read.identities),
            );
            self.splice_shared_parts(slot, outputs);
        }

        if !self.flow.finish_queued_reads(slot) {
            self.defer_queued_reads(slot, outputs);
        }
    }
}
