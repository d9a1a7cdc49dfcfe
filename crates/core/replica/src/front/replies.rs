//! Drains a front's inbox: delivers the replies, watch events and control messages that other
//! threads have queued, then answers the reads that waited for those replies.

use super::handshake::SessionAnswer;
use super::{ConnectionOutputs, Front, Stage, Wait};
use crate::core::Input;
use crate::execution::inbox::{AnsweredRequest, Item, Service};
use crate::execution::read::shared_part_bytes;
use crate::wire::frame::{self, SharedPart};
use crate::wire::request::{ConnId, Now};
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::{OpCode, SessionId};
use oxkeeper_tree::Tree;
use std::collections::VecDeque;
use std::ops::Range;

/// The inbox keeps at most this much memory for the frames of later replies.
const SPARE_BYTES: usize = 1 << 20;

impl Front {
    /// Delivers the items of the inbox, and then answers the reads that waited for them. The caller
    /// holds the tree for reading.
    pub fn drain(&mut self, now: Now, tree: &Tree, outputs: &mut impl ConnectionOutputs) {
        let mut inbox = std::mem::take(&mut self.scratch.spare);
        std::mem::swap(&mut inbox, &mut unpoisoned(self.shared.inbox.lock()));

        for item in inbox.items.drain(..) {
            self.deliver(now, item, &inbox.bytes, &mut inbox.shared_parts, outputs);
        }
        if self.event_batches.has_events {
            self.send_events(outputs);
        }
        self.enforce_lease(now, tree, outputs);

        // Answer reads only after all events are delivered. The tree already shows the changes of
        // those events, and a client must get an event before a reply that shows its change.
        if let Some(slots) = self.flow.take_runnable() {
            self.answer_runnable(now, tree, &slots, outputs);
        }
        inbox.bytes.clear();
        inbox.bytes.shrink_to(SPARE_BYTES);
        self.scratch.spare = inbox;

        if self.connections.has_closed() {
            self.connections.recycle(&self.shared, &mut self.time_slice);
        }

        while let Some(slot) = self.flow.poll_timer(now.mono_ms) {
            // The call makes the reactor check the connection for deferred requests.
            outputs.out(slot);
        }

        self.admit_waiting(now, tree, outputs);
        self.flow.resume_paused(|slot| outputs.resume(slot));
        self.flow.assert_invariants();
    }

    /// Answers the queued reads of these connections, whose earlier writes are now answered. All
    /// the connections together get one time slice.
    fn answer_runnable(
        &mut self,
        now: Now,
        tree: &Tree,
        slots: &[u32],
        outputs: &mut impl ConnectionOutputs,
    ) {
        self.time_slice.restart();
        for &slot in slots {
            let pipeline = self.flow.pipeline(slot);
            // A closed connection gets no replies, because after a role change the tree may be
            // older than what its client has seen.
            if pipeline.has_writes() || self.connections[slot as usize].is_closed_by_server {
                continue;
            }

            // A read without a reservation may have a long reply, so leave it to the connection's
            // own slice. This thread may be the transaction writer sending replies on behalf of the
            // reactor, which must not be delayed.
            if pipeline.must_drain() && self.time_slice.has_clock() {
                self.defer_queued_reads(slot, outputs);
            } else {
                self.answer_queued_reads(now, tree, slot, outputs);
            }
        }

        if self.time_slice.is_over() {
            // The caller may serve a connection next, which needs a fresh slice to make progress.
            self.time_slice.restart();
        }
    }

    fn deliver(
        &mut self,
        now: Now,
        item: Item,
        bytes: &[u8],
        shared_parts: &mut VecDeque<SharedPart>,
        outputs: &mut impl ConnectionOutputs,
    ) {
        // Events are collected in batches. Send the collected ones before any item that must not
        // overtake them. A reply concerns one connection, so only that connection's events are
        // sent.
        if self.event_batches.has_events {
            match &item {
                Item::Event { .. } => {}
                Item::Reply { connection, .. } => self.send_events_of(connection.slot, outputs),
                _ => self.send_events(outputs),
            }
        }

        match item {
            Item::Reply { connection: id, bytes: range, answered } => {
                if !shared_parts.is_empty() {
                    self.take_shared_parts(shared_parts, &range);
                }
                self.reply(now, id, &bytes[range], answered, outputs)
            }
            Item::Event { kind, path, zxid, acl, watchers } => {
                self.add_event(kind, &path, zxid, acl, watchers, outputs)
            }
            Item::ExceededLimit { connection: id, exceeded_limit } => {
                if self.connection(id).is_some() {
                    self.log_exceeded_limit(now, id.slot, exceeded_limit);
                }
            }
            Item::Denied { connection: id, op, denial } => self.record_denial(now, id, op, &denial),
            Item::HiddenEvents { connection: id, events } => {
                if self.connection(id).is_some_and(|it| !it.is_closed_by_server) {
                    self.keep_hidden_events(id.slot, events, outputs.out(id.slot));
                }
            }
            Item::Session { connection: id, session, timeout_ms, created_ms, waits } => {
                if waits && self.connection(id).is_some() {
                    self.flow.add_barrier(id.slot, 0);
                }
                self.finish_handshake(
                    now,
                    id,
                    SessionAnswer { session, timeout_ms, created_ms },
                    outputs,
                );
            }
            Item::EarlierWritesApplied { connection: id } => {
                if self.connection(id).is_some() {
                    self.flow.remove_barrier(id.slot);
                }
            }
            Item::Logged { connection: id, payload } => {
                if let Some(audit) = &mut self.logs.audit {
                    audit.record_txn(id, payload);
                }
            }
            Item::FlagsZnodeCreated => self.close_extension_users(outputs),
            Item::AdmitWaiting => self.connect_queue.set_open(true),
            Item::AskIfOpen { connection: id } => self.confirm_open(id, outputs),
            Item::Close { connection: id } => {
                if let Some(connection) = self.connection(id) {
                    connection.mark_closed_by_server();
                    outputs.close(id.slot);
                }
            }
            Item::RetireSecretPassword { connection: id } => {
                self.retire_secret_password(id, outputs)
            }
            Item::WritesAbandoned { writes } => {
                self.flow.writes_finished(writes);
            }
            Item::Serve(service) => {
                self.lease.begin_service(now);
                self.serve(service, outputs);
            }
        }
    }

    /// Tells the core that a connection is still open, or closes it if its client has left.
    fn confirm_open(&mut self, id: ConnId, outputs: &mut impl ConnectionOutputs) {
        let Some(connection) =
            self.connection(id).filter(|connection| !connection.is_closed_by_server)
        else {
            return;
        };
        if connection.has_peer_closed {
            connection.mark_closed_by_server();
            return outputs.close(id.slot);
        }
        self.submissions.push(Input::StillOpen { connection: id });
    }

    /// Moves the shared parts of one reply to [`Front::shared_parts`], and makes their positions
    /// relative to its start.
    #[inline(never)]
    fn take_shared_parts(&mut self, shared_parts: &mut VecDeque<SharedPart>, reply: &Range<usize>) {
        let count = shared_parts.iter().take_while(|(at, _)| *at <= reply.end).count();
        self.scratch
            .shared_parts
            .extend(shared_parts.drain(..count).map(|(at, part)| (at - reply.start, part)));
    }

    /// Sends the reply of the core to a request.
    fn reply(
        &mut self,
        now: Now,
        id: ConnId,
        bytes: &[u8],
        answered: AnsweredRequest,
        outputs: &mut impl ConnectionOutputs,
    ) {
        if answered.write {
            self.flow.writes_finished(1);
            if let Some(audit) = &mut self.logs.audit {
                audit.answered(id, bytes);
            }
        }

        // A closed connection gets no replies. Its watches are gone, so a reply could show a change
        // without the watch event that must precede it.
        if self.connection(id).is_none_or(|connection| connection.is_closed_by_server) {
            self.stats.stale_replies += 1;
            self.scratch.shared_parts.clear();
            return;
        }

        let out = outputs.out(id.slot);
        let start = out.len();
        let mut length = bytes.len();
        out.extend_from_slice(bytes);
        if !self.scratch.shared_parts.is_empty() {
            length += shared_part_bytes(&self.scratch.shared_parts);
            for (at, _) in &mut self.scratch.shared_parts {
                *at += start;
            }
            outputs.splice(id.slot, &mut self.scratch.shared_parts);
        }

        let request = self.connections[id.slot as usize].bodies.pop_front();
        let request = request.as_deref().unwrap_or_default();
        self.count_reply(id.slot, now, answered, request, length, Some(Wait::Commit));
        let connection = &mut self.connections[id.slot as usize];
        if answered.write && frame::is_error_reply(bytes) {
            // ZooKeeper records the last operation when it applies the transaction, so it records
            // none for a rejected request.
            connection.stats.last_op = None;
        }

        if answered.op == OpCode::CLOSE_SESSION {
            connection.session = SessionId::NONE;
            outputs.close(id.slot);
        }
        self.flow.answered(id.slot, answered.write);
    }

    /// Changes which clients are served. `Service::None` and `Service::Waiting` close every
    /// connection that has or is opening a session. `Service::None` also closes those that wait for
    /// a leader.
    fn serve(&mut self, service: Service, outputs: &mut impl ConnectionOutputs) {
        // Waiting clients are admitted later, by `Item::AdmitWaiting`, once the new leader's
        // history is applied.
        self.service = service;
        self.connect_queue.set_open(false);
        let closes_waiting = match service {
            Service::None => true,
            Service::Waiting => false,
            Service::Full { .. } => return self.close_unsupported_by_leader(outputs),
            Service::Kept => return self.close_abandoned(outputs),
            Service::ReadOnly => return,
        };

        for (slot, connection) in self.connections.iter_mut().enumerate() {
            let is_served =
                matches!(connection.stage, Stage::Opening | Stage::Open | Stage::Closing);
            if is_served || (closes_waiting && connection.stage == Stage::Waiting) {
                connection.mark_closed_by_server();
                outputs.close(slot as u32);
            }
        }
    }
}
