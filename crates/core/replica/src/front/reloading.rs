//! Exports and imports client connections when the server replaces its process without
//! disconnecting them ([`crate::reload`]).
//!
//! The old process quiesces until no request is in flight, then exports each connection's
//! identities, watches, statistics and unprocessed requests. The new process rebuilds the
//! connections from these.

use super::{Connection, ConnectionOutputs, ConnectionStats, Front, LENGTH_BYTES, Latency, Stage};
use crate::core::{Core, Input};
use crate::execution::hidden_events::{ExportedAcls, HiddenEvents, ImportedAcls};
use crate::execution::inbox::Service;
use crate::wire::frame;
use crate::wire::handoff::{self, Busy, ExportedRead, Paths, PauseLimit, Serving, State};
use crate::wire::request::{ConnId, Now, QueuedRead};
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::{OpCode, OpKind, SessionId, Zxid, mutant};
use oxkeeper_tree::Tree;
use std::sync::Arc;

/// The old process.
impl Front {
    /// Returns the session that tolerates the shortest pause; `None` if there is no session.
    pub fn pause_limit(&self, core: &Core, tree: &Tree) -> Option<PauseLimit> {
        let open = self.connections.iter().filter(|connection| connection.stage == Stage::Open);
        open.map(|open| core.pause_limit(tree, open.session, open.timeout_ms)).min()
    }

    /// Starts (`is_on`) or cancels the preparation for a reload. During the preparation, the front
    /// starts no deferred request: neither a rate-limited one, nor a connect request that waits for
    /// a leader. The caller must also stop reading from the connections.
    pub fn quiesce(&mut self, is_on: bool, outputs: &mut impl ConnectionOutputs) {
        self.flow.quiesce(is_on);
        if is_on {
            return;
        }

        self.connect_queue.wake();
        for slot in (0..self.slot_count()).filter(|slot| self.has_runnable_delayed(*slot)) {
            outputs.out(slot);
        }
    }

    /// Returns whether a SASL exchange is in progress. Its state cannot be exported, so the caller
    /// keeps reading the connection.
    pub fn is_authenticating(&self, slot: u32) -> bool {
        self.sasl_exchanges.is_in_progress(slot)
    }

    /// Returns whether no request is in flight and every connection can be exported.
    pub fn is_quiesced(&self) -> bool {
        self.connections.iter().zip(0..).all(|(connection, slot)| {
            connection.stage == Stage::Free
                || connection.is_hidden
                || (!self.is_in_flight(slot) && self.is_exportable(slot))
        })
    }

    fn is_exportable(&self, slot: u32) -> bool {
        let connection = &self.connections[slot as usize];
        matches!(connection.stage, Stage::Connect | Stage::Waiting | Stage::Open)
            && !connection.is_hidden
            && !self.is_authenticating(slot)
    }

    /// Checks that each client has got all its replies and events up to the state's last
    /// transaction (`no-requests-in-handoff`).
    pub(crate) fn check_stopped(&self, now: Now, state: &State) -> Result<(), Busy> {
        if (0..self.slot_count()).any(|slot| self.is_in_flight(slot)) && !mutant!(ReloadedInFlight)
        {
            return Err(Busy::Requests);
        }

        // A pending heartbeat or disconnect notice need not reach the core, since a crash could
        // lose it too.
        let is_harmless =
            |input: &Input| matches!(input, Input::Touch { .. } | Input::Detach { .. });
        let has_session = |connection: &Connection| connection.stage == Stage::Open;
        // Work remains if the inbox or the submissions are not handled, or the lease must be
        // checked. It also remains if the core has stopped serving but this front has not yet
        // closed its sessions' connections.
        let is_done = self.shared.lock_inbox().is_empty()
            && self.submissions.iter().all(is_harmless)
            && !self.is_lease_check_due(|| now.mono_ms)
            && !(state.serving == Serving::NotServing && self.connections.iter().any(has_session));
        if is_done { Ok(()) } else { Err(Busy::Work) }
    }

    /// Adds the watches of these connections, and each watched path once.
    pub(crate) fn export_watches<'a>(
        &self,
        connections: impl Iterator<Item = (ConnId, &'a mut handoff::Connection)>,
        paths: &mut Paths,
        acls: &mut ExportedAcls,
    ) {
        let watches = self.shared.watches();
        // For each path number in the watch table, its index in `paths`.
        let mut indexes = Vec::new();
        for (id, connection) in connections {
            for (number, path, kinds) in watches.watches_of(id.slot) {
                indexes.resize(indexes.len().max(number as usize + 1), None);
                let index = indexes[number as usize].get_or_insert_with(|| paths.push(path));
                connection.watches.push((*index, kinds));
            }
            connection.watches.shrink_to_fit();

            if let Some(events) = &self.connections[id.slot as usize].hidden_events {
                events.export(paths, acls, &mut connection.statistics);
            }
        }
    }

    /// Returns the connections that can be exported. `export_watches` and `Core::export_connection`
    /// later fill in their watches and the core's fields.
    pub(crate) fn export(&self) -> impl Iterator<Item = (ConnId, handoff::Connection)> {
        let slots = (0..self.slot_count()).filter(|slot| self.is_exportable(*slot));
        slots.map(|slot| (self.id(slot), self.export_connection(slot)))
    }

    fn export_connection(&self, slot: u32) -> handoff::Connection {
        debug_assert!(
            !self.is_in_flight(slot) || mutant!(ReloadedInFlight),
            "no-requests-in-handoff: an exported connection has a request in flight"
        );

        // No `..`, so that the compiler flags a new field. The ignored fields either start with
        // their defaults in the new process, or are never set on an exported connection.
        let Connection {
            stage,
            peer,
            ref identities,
            session,
            timeout_ms,
            supports_read_only,
            has_secret_password,
            uses_secure_port,
            has_peer_closed,
            keeper,
            ref request,
            established_ms,
            ref stats,
            // `export_watches` adds these.
            hidden_events: _,
            generation: _,
            password_to_echo: _,
            is_hidden: _,
            is_closed_by_server: _,
            last_touch: _,
            is_admitted: _,
            bodies: _,
        } = self.connections[slot as usize];

        let (queued_reads, delayed) = self.flow.export(slot);
        let mut stats = stats.clone();
        let unread = unprocessed_frames(request.as_deref().into_iter().chain(delayed), &mut stats);
        let queued_reads = queued_reads.map(|read| ExportedRead {
            xid: read.xid,
            op: read.op.into(),
            body: read.body.clone(),
            received_ms: read.received_ms,
        });

        handoff::Connection {
            peer,
            session,
            timeout_ms: if stage == Stage::Open { timeout_ms } else { 0 },
            deadline_ms: u64::MAX,
            since: Zxid::ZERO,
            established_ms,
            uses_secure_port,
            supports_read_only,
            has_peer_closed,
            is_sasl_finished: self.sasl_exchanges.is_finished(slot),
            is_resumed: false,
            is_superseded: false,
            keeper_features: keeper.0.into(),
            identities: identities.to_vec(),
            watches: Vec::new(),
            statistics: encode_stats(&stats, has_secret_password),
            queued_reads: queued_reads.collect(),
            unread,
            unsent: Vec::new(),
            shared_parts: Vec::new(),
            extra: Vec::new(),
        }
    }

    /// Returns whether the core, or an operator's thread, owes this connection an answer.
    pub fn is_in_flight(&self, slot: u32) -> bool {
        let Connection { stage, is_closed_by_server, .. } = self.connections[slot as usize];
        (stage == Stage::Opening || self.flow.pipeline(slot).has_writes()) && !is_closed_by_server
    }
}

/// Returns the received but unprocessed frames, in order. The new process counts them again, so
/// they are subtracted from `stats`.
fn unprocessed_frames<'a>(
    requests: impl Iterator<Item = &'a [u8]>,
    stats: &mut ConnectionStats,
) -> Vec<u8> {
    let mut frames = Vec::new();
    for bytes in requests {
        frame::frame(&mut frames, |out| out.extend_from_slice(bytes));
        // An operator may have reset the statistics since.
        stats.received = stats.received.saturating_sub(1);
        stats.received_bytes =
            stats.received_bytes.saturating_sub((LENGTH_BYTES + bytes.len()) as u64);
    }
    frames
}

/// The new process.
impl Front {
    /// Prepares a new front for imported connections: sets the service, if any, and the session
    /// bans.
    pub(crate) fn import_state(
        &mut self,
        now: Now,
        service: Option<Service>,
        bans: &[(SessionId, u64)],
    ) {
        // The lease is enforced only while serving, and must already cover the imported output.
        self.service = service.unwrap_or(self.service);
        for (session, until_ms) in bans {
            self.ban(now, *session, until_ms.saturating_sub(now.mono_ms));
        }
    }

    /// Imports a connection from the previous process; `None` if this front cannot serve it.
    pub(crate) fn adopt(
        &mut self,
        now: Now,
        tree: &Tree,
        exported: &handoff::Connection,
        paths: &Paths,
        acls: &mut ImportedAcls,
    ) -> Option<ConnId> {
        let features = Features(u8::try_from(exported.keeper_features).ok()?);
        let identities = Arc::new(exported.identities.clone());
        let queue_read = |read: &ExportedRead| {
            let Some(OpKind::Read(op)) = read.op.kind() else { return None };
            Some(QueuedRead {
                xid: read.xid,
                op,
                body: read.body.clone(),
                identities: identities.clone(),
                received_ms: read.received_ms,
                reply_bytes: 0,
            })
        };
        let queued_reads = exported.queued_reads.iter().map(queue_read).collect::<Option<_>>()?;

        let slot = self.accept(now, exported.peer);
        if !self.restore_keeper_features(tree, slot, features) {
            self.closed(slot);
            return None;
        }

        let connection = &mut self.connections[slot as usize];
        if exported.session != SessionId::NONE {
            connection.stage = Stage::Open;
        }
        connection.session = exported.session;
        connection.timeout_ms = exported.timeout_ms;
        connection.established_ms = exported.established_ms;
        connection.uses_secure_port = exported.uses_secure_port;
        connection.supports_read_only = exported.supports_read_only;
        connection.has_peer_closed = exported.has_peer_closed;
        connection.identities = identities;
        connection.stats = decode_stats(&exported.statistics);
        // A release that omits the flag may have inherited the connection from one that has it.
        connection.has_secret_password = exported.statistics.get(SECRET_PASSWORD_INDEX) != Some(&0);
        let hidden_events = exported.statistics.get(HIDDEN_EVENTS_INDEX..).unwrap_or_default();
        connection.hidden_events = HiddenEvents::import(paths, acls, hidden_events).map(Box::new);

        self.flow.adopt(now.mono_ms, slot, queued_reads);
        if exported.is_sasl_finished {
            self.sasl_exchanges.set_finished(slot);
        }

        let mut watches = self.shared.watches_mut();
        for (path, kinds) in exported.watches.iter().filter(|_| !mutant!(WatchesNotCarried)) {
            watches.restore(paths.get(*path), slot, *kinds);
        }
        Some(self.id(slot))
    }
}

/// The encoding of `last_op: None` in the exported statistics.
const NO_OP: u64 = u64::MAX;

/// The position among the statistics of [`Connection::has_secret_password`]. They are the only part
/// of the state that can grow without a new format version.
const SECRET_PASSWORD_INDEX: usize = 15;
/// Where the numbers of [`HiddenEvents::export`] begin, for the same reason.
const HIDDEN_EVENTS_INDEX: usize = 16;

/// Encodes the statistics for the reload state. The order is part of the format: new numbers go to
/// the end, where older releases ignore them.
fn encode_stats(stats: &ConnectionStats, has_secret_password: bool) -> Vec<u64> {
    vec![
        stats.received,
        stats.sent,
        stats.last_op.map_or(NO_OP, |op| op.0.cast_unsigned().into()),
        stats.last_cxid.cast_unsigned(),
        stats.last_zxid.cast_unsigned(),
        stats.last_response_ms,
        stats.last_latency_ms,
        stats.latency.count,
        stats.latency.total_ms,
        stats.latency.min_ms,
        stats.latency.max_ms,
        stats.cpu_ns,
        stats.received_bytes,
        stats.sent_bytes,
        stats.delayed_ms,
        has_secret_password.into(),
    ]
}

fn decode_stats(numbers: &[u64]) -> ConnectionStats {
    let mut numbers = numbers.iter().copied();
    let mut next = || numbers.next().unwrap_or(0);
    ConnectionStats {
        received: next(),
        sent: next(),
        last_op: u32::try_from(next()).ok().map(|op| OpCode(op.cast_signed())),
        last_cxid: next().cast_signed(),
        last_zxid: next().cast_signed(),
        last_response_ms: next(),
        last_latency_ms: next(),
        latency: Latency { count: next(), total_ms: next(), min_ms: next(), max_ms: next() },
        cpu_ns: next(),
        received_bytes: next(),
        sent_bytes: next(),
        delayed_ms: next(),
    }
}
