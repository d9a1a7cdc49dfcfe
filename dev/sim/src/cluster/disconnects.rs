//! Demands a permitted reason whenever a server closes the connection of a client with a session.
//!
//! A front closes a connection some time after the cause. So the simulator watches each server, and
//! marks its sockets as soon as there is a reason. The limits here are those of the manual.

use super::*;
use oxkeeper_proto::SessionId;
use oxkeeper_zab::ElectionCause;

/// A server whose links were reset waits this long for a leader.
const AFTER_RESET_MS: u64 = 1000;
/// A reloaded server that reaches neither a leader nor a quorum waits this long.
const AFTER_RELOAD_MS: u64 = 5000;
/// Fronts meet the deadlines of a lease early by up to this time.
const EARLY_MS: u64 = 20;
/// A role that ends with a lease of this age has ended in silence, and not by a reset.
const SILENT_MS: u64 = 2000;
/// A front that learns late of a lapsed lease also closes the connections accepted since.
const LAPSE_MS: u64 = 1000;
/// A larger request is not repeated after a broken link.
const LARGE_BYTES: usize = 64 << 10;

/// A server's contact with its ensemble. Times are on its own clock.
#[derive(Default)]
pub(super) struct LeaderContact {
    was_serving: bool,
    /// Whether it last served through an observer master.
    used_observer_master: bool,
    /// The base of its lease at the last look, or the last one that was not revoked.
    base_ms: u64,
    /// The greatest recent age of its lease, and the time of it.
    lapse: (u64, u64),
    /// When it may release all clients, unless it finds a leader before.
    release_ms: Option<u64>,
    /// When a reload started its process, until that serves.
    reloaded_ms: Option<u64>,
}

impl LeaderContact {
    pub(super) fn note_start(&mut self, now_ms: u64, is_reload: bool) {
        self.reloaded_ms = is_reload.then_some(now_ms);
    }
}

/// The reasons that permit closing one connection.
#[derive(Default)]
pub(super) struct DisconnectReason {
    /// Why the server may close it.
    pub reason: Option<&'static str>,
    /// The number of leaders that have failed since its client last had no open request.
    failed_leaders: usize,
    /// Whether its client has sent a large request in that time.
    has_large_request: bool,
    /// A write of its client's previous connection that the server had not logged when it resumed
    /// the session. The server must take it for a sign that the client has moved on.
    late_write: Option<Zxid>,
}

impl DisconnectReason {
    pub(super) fn note_request(&mut self, bytes: usize) {
        self.has_large_request |= bytes > LARGE_BYTES;
    }
}

impl Cluster {
    /// Marks the sockets that a server may close from now on.
    pub(super) fn note_disconnect_reasons(&mut self, host: usize, events: &[Event]) {
        let now_ms = self.local_now(host).mono_ms;
        let sync_limit_ms = self.sync_limit_ms();
        let Host { member: Some(member), contact, role_id, .. } = &mut self.hosts[host] else {
            return;
        };
        let has_begun_read_only = std::mem::take(&mut member.has_begun_read_only);
        let peer = member.peer();
        let options = &self.options;

        let age_ms = now_ms.saturating_sub(contact.base_ms) + EARLY_MS;
        if age_ms >= contact.lapse.0 || now_ms > contact.lapse.1 + LAPSE_MS {
            contact.lapse = (age_ms, now_ms);
        }
        contact.base_ms =
            Some(peer.lease_base_ms()).filter(|ms| *ms > 0).unwrap_or(contact.base_ms);

        let was_serving = std::mem::replace(&mut contact.was_serving, member.is_serving);
        // A digest mismatch can end a role in the step in which it has begun.
        let has_begun = events.iter().any(|event| matches!(event, Event::Serving(_)));
        let has_ended = (was_serving || has_begun) && !member.is_serving;
        let has_failed =
            has_ended && peer.election_cause() != Some(ElectionCause::LeadershipTransfer);
        if has_ended {
            let wait_ms = if peer.was_leased() { AFTER_RESET_MS } else { 0 };
            let is_silent = now_ms.saturating_sub(contact.base_ms) >= SILENT_MS;
            contact.release_ms = (!is_silent).then_some(now_ms + wait_ms);
            self.transferred.extend((!has_failed).then_some(*role_id));
        } else if was_serving {
            contact.release_ms = None;
        }

        let replaces_tree = |event: &Event| match event {
            Event::Installing(_) | Event::Abandoned | Event::TruncateRefused => true,
            Event::Truncated(to) => *to < member.tree().last_zxid(),
            _ => false,
        };
        let leaderless_ms =
            if member.is_serving { 0 } else { now_ms.saturating_sub(peer.confirmed_ms()) };
        let is_rejoining = !was_serving && peer.is_serving();
        let is_promoted = is_rejoining && contact.used_observer_master;
        if member.is_serving {
            contact.used_observer_master = peer.uses_observer_master();
            contact.reloaded_ms = None;
        }

        let is_isolated_after_reload =
            contact.reloaded_ms.is_some_and(|at_ms| now_ms >= at_ms + AFTER_RELOAD_MS)
                && peer.isolated_for_ms(now_ms) >= AFTER_RELOAD_MS;
        let server_reasons = [
            (age_ms.max(leaderless_ms) >= sync_limit_ms, "no leader for syncLimit"),
            (contact.release_ms.is_some_and(|at_ms| now_ms >= at_ms), "no leader after a reset"),
            (is_isolated_after_reload, "neither a leader nor a quorum after a reload"),
            (has_failed && options.keep_clients_ms == 0, "clients are not kept over elections"),
            (events.iter().any(replaces_tree), "the tree is replaced"),
            (
                is_rejoining && (!peer.knows_request_outcomes() || self.had_java),
                "requests are unsettled",
            ),
            (
                is_rejoining && crate::client::clickhouse::is_mixed_run(self.scenario.seed),
                "other features",
            ),
            (is_promoted, "its requests went through an observer master"),
            (has_begun_read_only || member.is_read_only(), "read-only mode"),
        ];

        for socket in self.sockets.iter_mut().filter(|socket| socket.host == host) {
            let client = &self.clients[socket.client];
            // A client that still waits for its session has a new start when it gets one.
            if !member.keeps_clients && member.is_waiting(socket.front, socket.slot) {
                continue;
            }

            let DisconnectReason { reason, failed_leaders, has_large_request, late_write } =
                &mut socket.disconnect;
            *has_large_request &= client.is_waiting();
            let has_request = client.is_waiting() || client.is_closing();
            *failed_leaders =
                if has_request { *failed_leaders + usize::from(has_failed) } else { 0 };

            let logged_ms = member.tree().session_timeout_ms(client.session);
            let timeout_ms = client.timeout_ms().min(logged_ms.map_or(u64::MAX, |ms| ms as u64));
            let may_upgrade =
                options.local_sessions == LocalSessions::Upgraded && logged_ms.is_none();
            let is_last_write =
                |zxid: Zxid| self.oracle.last_txn_of(client.session.0, zxid).is_none();
            let connection_reasons = [
                (
                    has_ended && late_write.is_some_and(is_last_write),
                    "its session seems to have moved",
                ),
                (age_ms >= timeout_ms / 2, "no leader for half of the session timeout"),
                (contact.lapse.0 >= timeout_ms * 2 / 3, "its lease has just lapsed"),
                (*failed_leaders >= 2, "two leaders have failed with its request"),
                (has_failed && *has_large_request, "a link has failed with its large request"),
                (has_ended && may_upgrade, "the upgrade of its session is undecided"),
                (member.is_closing(client.session), "its session is being closed"),
                (
                    peer.has_retired_secret_passwords()
                        && client.password() != client.session.password(),
                    "its secret password is retired",
                ),
            ];

            let found =
                server_reasons.iter().chain(&connection_reasons).find(|(applies, _)| *applies);
            *reason = reason.or(found.map(|(_, reason)| *reason));
        }

        if is_rejoining {
            // The server may forward writes from connections whose end it has not noticed.
            let stale = self
                .sockets
                .iter()
                .filter(|it| it.host == host && it.close_visible_at_ms.is_some());
            for client in stale.map(|socket| socket.client).collect::<Vec<_>>() {
                self.note_stale_socket(client);
            }
        }
    }

    /// Marks the connection of a client when a server reads from one that it has given up. That
    /// may take the session away from the new one.
    pub(super) fn note_stale_socket(&mut self, client: usize) {
        for socket in self.sockets.iter_mut().filter(|socket| socket.client == client) {
            socket.disconnect.reason.get_or_insert("its session has moved");
        }
    }

    /// Like [`Self::note_stale_socket`], when a server resumes a session for such a connection.
    pub(super) fn note_resumption(&mut self, host: usize, session: SessionId) {
        let Some(index) = self.clients.iter().position(|it| it.session == session) else { return };
        let sockets =
            self.sockets.iter().filter(|it| (it.client, it.host) == (index, host)).count();
        if self.client_hosts[index] != host
            || sockets > 1
            || !matches!(self.clients[index].connection, ConnectionState::Connecting { .. })
        {
            self.note_stale_socket(index);
        }

        let Some(member) = &self.hosts[host].member else { return };
        let late_write = self.oracle.last_txn_of(session.0, member.peer().last_logged());
        for socket in self.sockets.iter_mut().filter(|it| (it.client, it.host) == (index, host)) {
            socket.disconnect.late_write = late_write;
        }
    }

    /// Checks that a server may close this connection.
    pub(super) fn check_disconnect(&mut self, host: usize, front: usize, slot: u32) {
        self.note_disconnect_reasons(host, &[]);
        let socket = self.sockets.iter().find(|socket| socket.is_at((host, front, slot)));
        let (Some(socket), Some(member)) = (socket, &self.hosts[host].member) else { return };
        let client = &self.clients[socket.client];
        if self.client_hosts[socket.client] != host
            || client.connection != (ConnectionState::Up { front, slot })
        {
            return;
        }

        let has_ended = !member.has_session(client.session);
        let Some(reason) =
            socket.disconnect.reason.or(has_ended.then_some("its session has ended"))
        else {
            panic!(
                "seed {}: member {host} disconnects client {} without a reason: {}",
                self.scenario.seed,
                socket.client,
                self.describe_members()
            );
        };

        trace!("{host}: disconnects client {}: {reason}", socket.client);
        self.report[Counter::Disconnects] += 1;
    }
}
