//! Connects to other servers, and sends them this server's initial message.
//!
//! Only the connection that the server with the higher id has opened is kept. A server with a lower
//! id sends its initial message, closes the connection, and waits for the other to *connect back*.

use super::remote::Remote;
use super::{ElectionLinks, Link, Stage};
use crate::handshake::stages::Preamble;
use crate::socket::dial::{DialEvent, OutboundConnection};
use crate::socket::names;
use crate::timers::{
    CONNECT_BACK_MS, SECURE_CONNECT_BACK_MS, STALE_NOTIFICATION_MS, redial_pause_ms,
};
use log::{debug, warn};
use oxkeeper_kernel::sockets::round_trip_time;
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_zab::{HostPort, Sid};
use std::io::ErrorKind;
use std::net::SocketAddr;

/// The limit on the configured and announced addresses that are tried for one server.
const MAX_ADDRESSES: usize = 8;

impl ElectionLinks {
    pub(super) fn dial(&mut self, registry: &Registry, sid: Sid, now_ms: u64) {
        let is_dialling = self.dialer.is_dialling(sid)
            || self.handshakes.as_ref().is_some_and(|handshakes| handshakes.is_dialling(sid));
        if is_dialling {
            return;
        }
        let Some(remote) = self.remotes.get_mut(&sid) else { return };

        // `announced` has the addresses from the server's own initial message. They are not
        // verified, so they are tried after the configured ones.
        let mut addresses = self.members.get(&sid).cloned().unwrap_or_default();
        // If the configured names are gone, the announced addresses are only last known ones.
        let is_outdated = !self.standing.may_try_old_address(sid, Some(remote))
            && !addresses.is_empty()
            && addresses.iter().all(|address| names::is_gone(&address.host));
        let is_usable = !is_outdated && !self.claims.refuses(sid, &remote.announced);
        let announced: Vec<HostPort> = remote
            .announced
            .iter()
            .filter(|address| is_usable && !addresses.contains(address))
            .cloned()
            .collect();
        addresses.extend(announced);
        addresses.truncate(MAX_ADDRESSES);
        if addresses.is_empty() {
            debug!("There is no address for server {sid}");
            return;
        }

        remote.redial_at_ms = None;
        self.dialer.dial(registry, sid, addresses, now_ms);
    }

    pub(super) fn redial_due(&mut self, registry: &Registry, now_ms: u64) {
        for sid in self.remotes.keys().copied().collect::<Vec<_>>() {
            let Some(remote) = self.remotes.get_mut(&sid) else { continue };
            let is_due = remote.redial_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_some();
            if is_due && remote.link.is_none() {
                self.dial(registry, sid, now_ms);
            }
        }
    }

    pub(super) fn dial_disconnected_voters(&mut self, registry: &Registry, now_ms: u64) {
        for index in 0..self.voters.len() {
            let sid = self.voters[index];
            let is_connecting = self.dialer.is_dialling(sid);
            let remote = self.remotes.entry(sid).or_default();
            if remote.link.is_some()
                || !remote.idle_dials.poll(now_ms, remote.backoff_until_ms, is_connecting)
            {
                continue;
            }

            if is_connecting {
                self.dialer.retry_connect(registry, sid, now_ms);
            } else {
                self.dial(registry, sid, now_ms);
            }
        }
    }

    pub(super) fn handle_dial_events(&mut self, registry: &Registry, now_ms: u64) {
        for event in self.dialer.take_events() {
            match event {
                DialEvent::Connected(dialled) => {
                    self.record_dial(dialled.to);
                    self.on_connected(registry, dialled, now_ms);
                }
                DialEvent::NotResolved { to, error } => {
                    if self.remotes.get_mut(&to).is_some_and(|it| it.allows_warning(now_ms)) {
                        warn!("Cannot resolve the address of server {to}: {error}")
                    }
                }
                DialEvent::AddressFailed { to, address, reason } => {
                    if reason.kind() == ErrorKind::ConnectionRefused {
                        self.refusing.insert(to);
                    }
                    self.warn_unreachable(to, address, &reason.to_string(), now_ms)
                }
                DialEvent::Unreachable { to } => {
                    self.record_dial(to);
                    // The server is down, and may restart with corrected credentials. So forget the
                    // backoff from its earlier authentication failures.
                    self.remotes.entry(to).and_modify(Remote::reset_backoff);
                    self.schedule_redial(to, now_ms);
                }
            }
        }
    }

    /// Records that a dial has ended, whatever its outcome.
    fn record_dial(&mut self, sid: Sid) {
        self.remotes.entry(sid).and_modify(|remote| remote.is_dial_needed = false);
    }

    pub(super) fn warn_unreachable(
        &mut self,
        to: Sid,
        address: SocketAddr,
        reason: &str,
        now_ms: u64,
    ) {
        if self.remotes.get_mut(&to).is_some_and(|remote| remote.allows_warning(now_ms)) {
            warn!("Cannot open channel to {to} at election address {address}: {reason}");
        }
    }

    /// Dials a server again later if a recent notification is queued for it.
    pub(super) fn schedule_redial(&mut self, sid: Sid, now_ms: u64) {
        let Some(remote) = self.remotes.get_mut(&sid) else { return };
        let Some(queued) = &remote.queued else { return };
        let age_ms = now_ms.saturating_sub(queued.at_ms);
        if age_ms < STALE_NOTIFICATION_MS {
            remote.redial_at_ms = Some(now_ms + redial_pause_ms(age_ms));
        }
    }

    /// Sends our initial message over a connection that we have made.
    fn on_connected(&mut self, registry: &Registry, dialled: OutboundConnection<Sid>, now_ms: u64) {
        let to = dialled.to;
        if to > self.me && self.remotes.get(&to).is_some_and(|remote| remote.link.is_some()) {
            // The other server has connected to this one meanwhile. Another initial message would
            // make it drop that connection and connect again.
            return dialled.connection.close(registry);
        }

        let initial_message = self.next_initial_message(to);
        if let Some(handshakes) =
            self.handshakes.as_mut().filter(|handshakes| handshakes.needs_outbound_handshake())
        {
            let preamble = Preamble { bytes: initial_message, closes_after_send: to > self.me };
            return handshakes.dial(registry, dialled, preamble, now_ms);
        }

        let connection = dialled.connection;
        let token = connection.token;
        let deadline_ms = now_ms.saturating_add(self.initial_message_timeout_ms);
        let mut link = Link::new(connection, Stage::Introducing { to, deadline_ms });
        // Send the message in one write. ZooKeeper reads the addresses with a single call, and
        // fails if that returns only a part of them.
        link.output.tail().extend(initial_message);
        self.links.insert(token, link);

        if to > self.me {
            self.flush(registry, token, now_ms);
        } else {
            self.keep(registry, token, to, now_ms);
        }
    }

    /// Closes the connection over which a server with a higher id has got our initial message, and
    /// gives it time to connect back.
    pub(super) fn await_connect_back(
        &mut self,
        registry: &Registry,
        token: Token,
        to: Sid,
        now_ms: u64,
    ) {
        debug!("Sent the initial message to server {to}; it has the higher id and connects back");
        let round_trip_ms = self
            .links
            .get(&token)
            .and_then(|link| round_trip_time(link.connection.stream.socket()))
            .map_or(0, |time| time.as_millis() as u64);
        self.drop_link(registry, token);

        let is_secure = self.handshakes.is_some();
        if let Some(remote) = self.remotes.get_mut(&to).filter(|remote| remote.link.is_none()) {
            if is_secure {
                // With TLS or SASL, this server may reject the other's authentication each time
                // that it connects back. Back off exponentially, so that the two do not repeat this
                // rapidly.
                return remote.back_off(SECURE_CONNECT_BACK_MS + 2 * round_trip_ms, now_ms);
            }
            // Do not dial again while the other server is connecting back. It needs time for the
            // initial message to arrive and for its own TCP handshake, so two round trips are
            // added.
            remote.pause(CONNECT_BACK_MS + 2 * round_trip_ms, now_ms);
        }
    }
}
