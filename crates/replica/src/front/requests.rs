//! Requests of open sessions: reads are answered here, writes are submitted to the core.
//!
//! A client must see its replies in the order of its requests. A read behind an unanswered write is
//! therefore parked; if another write follows, the core receives the parked reads with it and
//! answers them in between.

use super::{Context, Flow, Front, HEADER_BYTES, Outlets, Stage};
use crate::core::Input;
use crate::frame;
use crate::inbox::{Answered, Service};
use crate::java_address::JavaAddress;
use crate::read::{Reading, WatchesAccess};
use crate::request::{Identities, Now, Parked, Write};
use log::warn;
use oxkeeper_proto::records::RequestHeader;
use oxkeeper_proto::{
    ControlKind, ErrorCode, InternalKind, OpCode, OpKind, ReadKind, Reader, Record,
};
use oxkeeper_tree::Tree;
use std::sync::atomic::Ordering;

/// Size of the header of a request: xid and operation.
const REQUEST_HEADER_BYTES: usize = 8;
/// Parked reads are answered until this many bytes wait to be sent on the connection.
const BURST_BYTES: usize = 1 << 20;

/// A read with its body.
#[derive(Clone, Copy)]
struct ReadRequest<'a> {
    xid: i32,
    op: ReadKind,
    body: &'a [u8],
    received_ms: u64,
}

impl Front {
    /// Handles a request of an open session.
    #[inline]
    pub(super) fn request(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Flow {
        let (now, slot) = (context.now, context.slot);
        let mut r = Reader::with_max_length(bytes, self.options.max_length);
        let Ok(RequestHeader { xid, kind }) = RequestHeader::read(&mut r) else {
            let connection = &self.connections[slot as usize];
            warn!(
                "Close of session {}: a frame from {} is too short for a request",
                connection.session,
                JavaAddress(connection.peer)
            );
            return Flow::Drop;
        };
        let op = OpCode(kind);
        let body = r.rest();
        if !self.schemes.admits(&self.connections[slot as usize].identities)
            && !matches!(op, OpCode::AUTH | OpCode::SASL)
        {
            return self.refuse_stranger(context, xid);
        }
        if self.service == Service::ReadOnly && self.needs_leader(op) {
            self.touch(now, slot);
            return self.refuse_write(context, xid, Flow::Continue);
        }
        match op.kind() {
            Some(OpKind::Read(op)) => {
                self.touch(now, slot);
                self.read(context, ReadRequest { xid, op, body, received_ms: now.mono_ms })
            }
            Some(
                OpKind::Write(_) | OpKind::Control(ControlKind::Sync | ControlKind::CloseSession),
            ) => {
                self.touch(now, slot);
                self.submit(context, xid, op, body)
            }
            Some(OpKind::Control(ControlKind::Auth)) => self.auth(context, xid, &mut r),
            Some(OpKind::Control(ControlKind::Sasl)) => self.sasl(context, xid, &mut r),
            Some(OpKind::Internal(_)) | None => {
                warn!("Received packet at server of unknown type {kind}");
                frame::header(context.out, xid, -1, ErrorCode::UNIMPLEMENTED);
                self.stats.add_size(HEADER_BYTES);
                self.count_sent(slot);
                self.connections[slot as usize].stage = Stage::Closing;
                Flow::Close
            }
        }
    }

    /// Answers a read, or parks it behind an unanswered write.
    fn read(&mut self, context: &mut Context<'_>, request: ReadRequest<'_>) -> Flow {
        let connection = &mut self.connections[context.slot as usize];
        let unanswered = &mut connection.unanswered;
        if unanswered.writes > 0 || !unanswered.parked.is_empty() {
            let ReadRequest { xid, op, body, received_ms } = request;
            let identities = connection.identities.clone();
            unanswered.parked_bytes += body.len();
            unanswered.parked.push_back(Parked {
                xid,
                op,
                body: body.to_vec(),
                identities,
                received_ms,
            });
            return self.check_credit(context.slot);
        }
        self.answer(context, request, None);
        Flow::Continue
    }

    /// Answers a read from the tree. `identities` are those of a parked request; without them the
    /// connection's count.
    fn answer(
        &mut self,
        context: &mut Context<'_>,
        request: ReadRequest<'_>,
        identities: Option<&Identities>,
    ) {
        let Context { now, tree, slot, ref mut out } = *context;
        let ReadRequest { xid, op, body, received_ms } = request;
        let connection = &self.connections[slot as usize];
        let start = out.len();
        Reading {
            tree,
            watches: WatchesAccess::Shared(&self.shared),
            watcher: slot,
            session: connection.session,
            identities: identities.unwrap_or(&connection.identities),
            schemes: &self.schemes,
            meter: &mut self.stats.reads,
            near: &self.near,
        }
        .serve(xid, op, body, self.options.max_length, out);
        let answers =
            Answered { xid, op: op.into(), zxid: tree.last_zxid().0, received_ms, write: false };
        let bytes = out.len() - start;
        self.count_reply(slot, now, answers, body, bytes);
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
        frame::header(context.out, xid, context.tree.last_zxid().0, ErrorCode::NOT_READ_ONLY);
        self.stats.add_size(HEADER_BYTES);
        self.count_sent(context.slot);
        if flow == Flow::Close {
            self.connections[context.slot as usize].stage = Stage::Closing;
        }
        flow
    }

    /// Submits a write to the core, together with the parked reads in front of it.
    fn submit(&mut self, context: &mut Context<'_>, xid: i32, op: OpCode, body: &[u8]) -> Flow {
        let id = self.id(context.slot);
        let connection = &mut self.connections[context.slot as usize];
        let Some(mut load) = self.options.limits.take(body.len() + REQUEST_HEADER_BYTES) else {
            warn!(
                "Close of session {}: a request of {} bytes from {} is one too many beyond \
                 largeRequestMaxBytes",
                connection.session,
                body.len() + REQUEST_HEADER_BYTES,
                JavaAddress(connection.peer)
            );
            self.stats.large_rejected += 1;
            return Flow::Drop;
        };
        self.options.limits.add_identities(&mut load, op, body, &connection.identities);
        let unanswered = &mut connection.unanswered;
        unanswered.last_submitted += 1;
        if !load.is_nothing() {
            unanswered.loads.push_back((unanswered.last_submitted, load));
        }
        unanswered.parked_bytes = 0;
        unanswered.submitted_reads += unanswered.parked.len();
        unanswered.writes += 1;
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        if let Some(audit) = &mut self.audit {
            audit.submitted(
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
            body: self.bodies.copy(body),
            identities: connection.identities.clone(),
            before: match unanswered.parked.is_empty() {
                true => Vec::new(),
                false => std::mem::take(&mut unanswered.parked).into(),
            },
            received_ms: context.now.mono_ms,
        }));
        if op == OpCode::CLOSE_SESSION {
            connection.stage = Stage::Closing;
            self.tell_witness(context.slot, super::witness::Sighting::Closed);
            return Flow::Pause;
        }
        self.check_credit(context.slot)
    }

    /// Answers parked reads until [`BURST_BYTES`] wait to be sent.
    pub(super) fn answer_parked(&mut self, context: &mut Context<'_>) {
        let slot = context.slot;
        while context.out.len() <= BURST_BYTES {
            let unanswered = &mut self.connections[slot as usize].unanswered;
            let Some(Parked { xid, op, body, identities, received_ms }) =
                unanswered.parked.pop_front()
            else {
                unanswered.parked_bytes = 0;
                return;
            };
            self.answer(
                context,
                ReadRequest { xid, op, body: &body, received_ms },
                Some(&identities),
            );
        }
        if !self.connections[slot as usize].unanswered.parked.is_empty() {
            // No new request may overtake the remaining reads.
            self.pause(slot);
        }
    }

    /// Returns whether parked reads only wait until the connection has sent earlier replies.
    /// [`Front::answer_backlog`] answers them.
    pub fn has_backlog(&self, slot: u32) -> bool {
        let connection = &self.connections[slot as usize];
        connection.unanswered.has_runnable_reads() && connection.stage == Stage::Open
    }

    /// Answers more parked reads after earlier replies have been sent. The caller holds the tree
    /// for reading, and has called [`Front::drain`] since it took it.
    pub fn answer_backlog(&mut self, now: Now, tree: &Tree, slot: u32, outlets: &mut impl Outlets) {
        self.answer_parked(&mut Context { now, tree, slot, out: outlets.out(slot) });
        self.resume_paused(outlets);
    }
}
