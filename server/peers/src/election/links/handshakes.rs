//! Takes over election connections from their TLS and SASL handshakes.

use super::{ElectionLinks, Link, Stage};
use crate::handshake::stages::{Established, HandshakeFailure};
use crate::handshake::threads::FinishedHandshake;
use crate::timers::MIN_AUTH_BACKOFF_MS;
use log::{debug, warn};
use oxkeeper_net::mio::Registry;
use oxkeeper_zab::Sid;

impl ElectionLinks {
    /// Takes over TLS or SASL connections, whose first messages have been exchanged.
    pub(super) fn finish_handshakes(&mut self, registry: &Registry, now_ms: u64) {
        let Some(handshakes) = &mut self.handshakes else { return };
        for FinishedHandshake { dialled, address, outcome } in
            handshakes.take_finished(registry, now_ms)
        {
            match (outcome, dialled) {
                (Ok(established), _) => self.on_established(registry, dialled, established, now_ms),
                (Err(HandshakeFailure { reason, is_auth_refused, .. }), Some(to)) => {
                    self.warn_unreachable(to, address, &reason, now_ms);
                    match self.remotes.get_mut(&to).filter(|_| is_auth_refused) {
                        Some(remote) => remote.back_off(MIN_AUTH_BACKOFF_MS, now_ms),
                        None => self.schedule_redial(to, now_ms),
                    }
                }
                (Err(HandshakeFailure { reason, is_silent: true, .. }), None) => {
                    debug!("Connection from {address} closed: {reason}")
                }
                (Err(HandshakeFailure { reason, .. }), None) => {
                    warn!("Closed election connection from {address}: {reason}")
                }
            }
        }
    }

    /// Adds a connection whose handshake has succeeded. `dialled` is the server that we have
    /// connected to, or `None` if the connection was accepted.
    fn on_established(
        &mut self,
        registry: &Registry,
        dialled: Option<Sid>,
        established: Established,
        now_ms: u64,
    ) {
        let Established { connection, initial_message, received } = established;
        let token = connection.token;
        let deadline_ms = now_ms.saturating_add(self.initial_message_timeout_ms);
        let stage = match dialled {
            Some(to) => Stage::Introducing { to, deadline_ms },
            None => Stage::Unidentified { deadline_ms },
        };
        self.links.insert(token, Link { input: received, ..Link::new(connection, stage) });

        match (dialled, initial_message) {
            (Some(to), _) if to > self.me => {
                return self.await_connect_back(registry, token, to, now_ms);
            }
            (Some(to), _) => self.keep(registry, token, to, now_ms),
            (None, Some(initial_message)) => {
                self.on_initial_message(registry, token, initial_message, now_ms)
            }
            (None, None) => {
                unreachable!("a connection to the election port begins with an opening")
            }
        }

        // The poll reports no event for the bytes that the handshake has read ahead.
        if let Err(reason) = self.parse(registry, token, now_ms) {
            self.close(registry, token, &reason, now_ms);
        }
    }
}
