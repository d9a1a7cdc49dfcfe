//! Accepts connections on the election port, and identifies them by their initial message.
//!
//! Only the connection that the server with the higher id has opened is kept. A *link* is one
//! connection, and it is *unidentified* until its initial message has arrived.

use super::{ElectionLinks, Link, MAX_NON_MEMBERS, MAX_UNIDENTIFIED, Stage};
use crate::election::claims::Claim;
use crate::socket::listen::{ListenEvent, my_id_advice, warn_evicted};
use crate::socket::loopback;
use log::{debug, error, info, warn};
use oxkeeper_config::{EXIT_UNABLE_TO_BIND_QUORUM_PORT, Failure};
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_zab::{ANONYMOUS_SID, HostPort, InitialMessage, MemberAddress, Notification, Sid};
use std::net::SocketAddr;

impl ElectionLinks {
    pub(super) fn handle_listen_events(&mut self) {
        let mut advice = String::new();
        for event in self.listeners.take_events() {
            match event {
                ListenEvent::Bound { address, bound_to } => {
                    info!(
                        "{} is accepting connections now, my election bind port: {address} \
                         (listening on {bound_to})",
                        self.me
                    );
                    loopback::log_warning(&address.host, bound_to.ip(), &self.hosts);
                }
                ListenEvent::Failed { address, error } => {
                    advice = my_id_advice(&error, self.me);
                    error!("Cannot listen on the election address {address}: {error}{advice}")
                }
            }
        }

        if self.listeners.has_given_up() {
            let addresses: Vec<String> =
                self.listeners.configured().map(HostPort::to_string).collect();
            let message = format!(
                "the election port cannot be bound after {} attempts \
                 (zookeeper.electionPortBindRetry): {}{advice}",
                self.bind_retries,
                addresses.join(", ")
            );
            self.failure = Some(Failure { exit_code: EXIT_UNABLE_TO_BIND_QUORUM_PORT, message });
        }
    }

    pub(super) fn accept(&mut self, registry: &Registry, now_ms: u64) {
        for (connection, headroom) in self.listeners.accept(registry, now_ms) {
            self.max_non_members = headroom.max_unidentified(MAX_NON_MEMBERS);
            debug!("Received connection request from {}", connection.address);
            if let Some(handshakes) = &mut self.handshakes {
                handshakes.accept(registry, connection, headroom, now_ms);
                continue;
            }

            self.limit_unidentified(registry, headroom.max_unidentified(MAX_UNIDENTIFIED));
            let token = connection.token;
            let deadline_ms = now_ms.saturating_add(self.initial_message_timeout_ms);
            self.links.insert(token, Link::new(connection, Stage::Unidentified { deadline_ms }));
            // The initial message has usually arrived, so the connection is identified at once.
            self.read(registry, token, now_ms);
        }
    }

    /// Drops the oldest connections that have sent no initial message, so that at most `max` exist
    /// once a new one is added.
    fn limit_unidentified(&mut self, registry: &Registry, max: usize) {
        // Tokens ascend, so the oldest connection comes first.
        let unidentified: Vec<(Token, SocketAddr)> = self
            .links
            .iter()
            .filter(|(_, link)| matches!(link.stage, Stage::Unidentified { .. }))
            .map(|(token, link)| (*token, link.connection.address))
            .collect();
        for (token, address) in &unidentified[..(unidentified.len() + 1).saturating_sub(max)] {
            warn_evicted(*address);
            self.drop_link(registry, *token);
        }
    }

    /// Records the claim of a server that this one has dialled. It has sent no initial message, but
    /// the configuration in its notification has its own line.
    pub(super) fn on_dialled_notification(&mut self, sid: Sid, message: &[u8], now_ms: u64) {
        if let Ok(Notification { config: Some(Ok(config)), .. }) = Notification::decode(message)
            && let Some(line) = config.members.get(&sid)
        {
            let announced = line.addresses.iter().map(MemberAddress::election).collect();
            self.claims.confirm_member(sid, announced, now_ms);
        }
    }

    /// Decides by the server id in its initial message whether an accepted connection is kept.
    pub(super) fn on_initial_message(
        &mut self,
        registry: &Registry,
        token: Token,
        initial_message: InitialMessage,
        now_ms: u64,
    ) {
        let InitialMessage { mut sid, addresses } = initial_message;
        if sid == ANONYMOUS_SID {
            sid = Sid(self.next_anonymous);
            self.next_anonymous = self.next_anonymous.checked_sub(1).unwrap_or(-1);
            info!("Assigned id {sid} to an observer without a server id");
        }

        let source = self.links.get(&token).map(|link| link.connection.address);
        let claim =
            Claim { announced: addresses.clone(), source: source.map(|it| it.ip().to_canonical()) };

        if sid == self.me {
            let from = source.map_or_else(String::new, |source| format!(" from {source}"));
            warn!(
                "A server with this server's id {sid} has connected{from}: correct the \
                 configuration or the myid file of one of the two"
            );
            self.drop_link(registry, token);
        } else if !self.claims.admit(sid, claim, now_ms) {
            // The health check reports it.
            self.drop_link(registry, token);
        } else if sid > self.me {
            self.keep(registry, token, sid, now_ms);
        } else {
            // We have the higher id and connect back. The other side no longer uses an earlier
            // connection.
            self.drop_link(registry, token);
            let remote = self.remote(registry, sid);
            remote.announced = addresses;
            remote.is_dial_needed = true;
            if let Some(earlier) = remote.link.take() {
                self.drop_link(registry, earlier);
                self.changed.insert(sid);
            }
            self.dial(registry, sid, now_ms);
        }
    }
}
