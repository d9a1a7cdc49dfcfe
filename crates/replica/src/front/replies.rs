//! Items of the inbox: replies, events and notices for the connections.

use super::handshake::SessionAnswer;
use super::{Context, Front, LENGTH_BYTES, Outlets, Stage};
use crate::core::Input;
use crate::frame;
use crate::inbox::{Answered, Item, Service};
use crate::request::{ConnId, Now};
use oxkeeper_auth::Permissions;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::{AclList, OpCode, SessionId, perms};
use oxkeeper_tree::Tree;
use std::sync::atomic::Ordering;

/// The inbox keeps at most this much memory for the frames of later replies.
const SPARE_BYTES: usize = 1 << 20;

impl Front {
    /// Delivers the items of the inbox, and then answers the reads that waited for them. The caller
    /// holds the tree for reading.
    pub fn drain(&mut self, now: Now, tree: &Tree, outlets: &mut impl Outlets) {
        let mut inbox = std::mem::take(&mut self.spare);
        std::mem::swap(
            &mut inbox,
            &mut self.shared.inbox.lock().expect("no holder of an inbox panics"),
        );
        // One multi can cause thousands of events of a node with a long ACL.
        let mut permissions = HashMap::default();
        for item in inbox.items.drain(..) {
            self.deliver(now, item, &inbox.bytes, &mut permissions, outlets);
        }
        self.watch_lease(now, tree, outlets);
        // Reads come last, because the tree may be ahead of events in the inbox. Ended connections
        // get none: after a change of role the tree may be an older one.
        if !self.runnable.is_empty() {
            for slot in std::mem::take(&mut self.runnable) {
                let connection = &self.connections[slot as usize];
                if connection.unanswered.writes == 0 && !connection.is_ended {
                    self.answer_parked(&mut Context { now, tree, slot, out: outlets.out(slot) });
                }
            }
        }
        inbox.bytes.clear();
        inbox.bytes.shrink_to(SPARE_BYTES);
        self.spare = inbox;
        if !self.limbo.is_empty() {
            self.free.append(&mut self.limbo);
        }
        self.let_in(now, tree, outlets);
        self.resume_paused(outlets);
    }

    fn deliver(
        &mut self,
        now: Now,
        item: Item,
        bytes: &[u8],
        permissions: &mut HashMap<u32, Permissions>,
        outlets: &mut impl Outlets,
    ) {
        match item {
            Item::Reply { connection: id, bytes: range, answers } => {
                self.reply(now, id, &bytes[range], answers, outlets)
            }
            Item::Event { kind, path, zxid, acl, watchers } => {
                self.scratch.clear();
                frame::notification(&mut self.scratch, zxid, kind, &path);
                self.notify(&acl, &watchers, permissions, outlets);
            }
            Item::Session { connection: id, session, timeout_ms, created_ms, waits } => {
                if let Some(connection) = self.connection(id).filter(|_| waits) {
                    connection.unanswered.writes += 1;
                }
                self.finish_handshake(
                    now,
                    id,
                    SessionAnswer { session, timeout_ms, created_ms },
                    outlets,
                );
            }
            Item::EarlierWritesApplied { connection: id } => {
                let Some(connection) = self.connection(id) else { return };
                connection.unanswered.writes -= 1;
                if connection.unanswered.has_runnable_reads() {
                    self.runnable.push(id.slot);
                }
            }
            Item::LetIn => self.lets_in = true,
            Item::AskIfOpen { connection: id } => {
                let Some(connection) =
                    self.connection(id).filter(|connection| !connection.is_ended)
                else {
                    return;
                };
                if connection.has_left {
                    (connection.stage, connection.is_ended) = (Stage::Closing, true);
                    return outlets.close(id.slot);
                }
                self.submissions.push(Input::StillOpen { connection: id });
            }
            Item::Close { connection: id } => {
                if let Some(connection) = self.connection(id) {
                    (connection.stage, connection.is_ended) = (Stage::Closing, true);
                    outlets.close(id.slot);
                }
            }
            Item::Undecided { writes } => {
                self.in_flight.fetch_sub(writes, Ordering::Relaxed);
            }
            Item::Serve(service) => {
                self.lease.begin_service(now);
                self.serve(service, outlets);
            }
        }
    }

    /// Sends the reply of the core to a request.
    fn reply(
        &mut self,
        now: Now,
        id: ConnId,
        bytes: &[u8],
        answers: Answered,
        outlets: &mut impl Outlets,
    ) {
        if answers.write {
            self.in_flight.fetch_sub(1, Ordering::Relaxed);
            if let Some(audit) = &mut self.audit {
                audit.answered(id, bytes);
            }
        }
        // An ended connection gets no replies: its watches are gone, and their events would have to
        // come first.
        if self.connection(id).is_none_or(|connection| connection.is_ended) {
            self.stats.stale_replies += 1;
            return;
        }
        outlets.out(id.slot).extend_from_slice(bytes);
        self.count_reply(id.slot, now, answers, &[], bytes.len());
        let connection = &mut self.connections[id.slot as usize];
        let unanswered = &mut connection.unanswered;
        if answers.write {
            if frame::is_refusal(bytes) {
                // Java records the operation when it applies the transaction, so not for refused
                // requests.
                connection.stats.last_op = None;
            }
            unanswered.writes -= 1;
            unanswered.last_answered += 1;
            if unanswered
                .loads
                .front()
                .is_some_and(|(number, _)| *number == unanswered.last_answered)
            {
                let (_, load) = unanswered.loads.pop_front().expect("`front` returned an entry");
                self.options.limits.release(load);
            }
        } else {
            unanswered.submitted_reads -= 1;
        }
        if answers.op == OpCode::CLOSE_SESSION {
            connection.session = SessionId::NONE;
            outlets.close(id.slot);
        } else if unanswered.has_runnable_reads() {
            self.runnable.push(id.slot);
        }
    }

    /// Sends the notification in [`Front::scratch`] to those watchers that may read the node.
    fn notify(
        &mut self,
        acl: &AclList,
        watchers: &[u32],
        permissions: &mut HashMap<u32, Permissions>,
        outlets: &mut impl Outlets,
    ) {
        for &slot in watchers {
            let connection = &self.connections[slot as usize];
            let ids = &connection.identities;
            let mut may_read = || match Permissions::is_cheap(acl, ids) {
                true => self.schemes.permits(acl, perms::READ, ids),
                false => permissions.entry(slot).or_default().permits(
                    &self.schemes,
                    acl,
                    perms::READ,
                    ids,
                ),
            };
            // Events for an ended connection may come from an older tree that is catching up.
            if connection.stage == Stage::Free || connection.is_ended || !may_read() {
                continue;
            }
            outlets.out(slot).extend_from_slice(&self.scratch);
            let bytes = self.scratch.len() - LENGTH_BYTES;
            self.stats.watch_bytes += bytes as u64;
            self.stats.add_size(bytes);
            self.count_sent(slot);
        }
    }

    /// Changes which clients are served. Without a leader that ends the connections which have or
    /// request a session, unless they are kept; later ones are rejected by their connect request.
    fn serve(&mut self, service: Service, outlets: &mut impl Outlets) {
        // Those who wait are let in when the new leader's history is applied.
        (self.service, self.lets_in) = (service, false);
        let ends_waiting = match service {
            Service::None => true,
            Service::Waiting => false,
            Service::Kept | Service::ReadOnly | Service::Full => return,
        };
        for (slot, connection) in self.connections.iter_mut().enumerate() {
            let is_served =
                matches!(connection.stage, Stage::Opening | Stage::Open | Stage::Closing);
            if is_served || (ends_waiting && connection.stage == Stage::Waiting) {
                (connection.stage, connection.is_ended) = (Stage::Closing, true);
                outlets.close(slot as u32);
            }
        }
    }
}
