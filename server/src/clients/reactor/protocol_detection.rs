//! Tells from the first four bytes of a connection whether they begin a four-letter command, a TLS
//! handshake or the client protocol. The first two are passed to other threads.

use super::Reactor;
use crate::clients::connection::{Accepted, Connection, Phase};
use crate::clients::tasks::FourLetterRequest;
use crate::system::clock;
use crate::tls::{FirstBytes, first_bytes};
use log::{debug, warn};
use oxkeeper_monitor::four_letter::{Command, JavaAddress};
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_monitor::metrics::LifetimeCounter;
use oxkeeper_net::Prefix;
use oxkeeper_net::mio::event::Source;
use oxkeeper_replica::front::Front;
use std::sync::Arc;

/// How reading a connection continues after its first bytes.
pub(super) enum DetectedProtocol {
    Requests,
    /// The first bytes are incomplete, or another thread takes over for a four-letter command or a
    /// TLS handshake.
    Wait,
    Broken,
}

impl Reactor {
    /// Detects the protocol from the first bytes, and dispatches a four-letter command.
    pub(super) fn detect_protocol(
        &mut self,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
    ) -> DetectedProtocol {
        match connection.input.read_prefix(&mut connection.stream, 4) {
            Ok(Prefix::Ready) => {}
            Ok(Prefix::WouldBlock) => {
                connection.is_readable = false;
                return DetectedProtocol::Wait;
            }
            Ok(Prefix::Closed) | Err(_) => return DetectedProtocol::Broken,
        }
        let prefix: [u8; 4] = connection.input.prefix()[..4].try_into().expect("four bytes");
        let Some(command) = Command::parse(&prefix) else {
            // A TLS record header cannot be mistaken for a request: as a length it exceeds every
            // limit.
            if first_bytes(&prefix) != FirstBytes::Plain && !connection.stream.is_encrypted() {
                if !self.services.config.security.client_port_unification {
                    self.warn_of_tls_client(connection);
                    return DetectedProtocol::Broken;
                }
                connection.phase = Phase::Handshake;
                return DetectedProtocol::Wait;
            }
            self.count_plain(connection);
            connection.phase = Phase::Requests;
            return DetectedProtocol::Requests;
        };
        let mut mask = None;
        // The trace mask follows `stmk`. It is not awaited if the command is not whitelisted.
        if command == Command::Stmk && self.services.config.four_letter_whitelist.allows(command) {
            match connection.input.read_prefix(&mut connection.stream, 12) {
                Ok(Prefix::Ready) => {
                    let bytes = connection.input.prefix()[4..12].try_into().expect("eight bytes");
                    mask = Some(i64::from_be_bytes(bytes));
                }
                Ok(Prefix::WouldBlock) => {
                    connection.is_readable = false;
                    return DetectedProtocol::Wait;
                }
                Ok(Prefix::Closed) | Err(_) => return DetectedProtocol::Broken,
            }
        }
        self.count_plain(connection);
        connection.phase = Phase::FourLetterCommand;
        connection.input.discard_prefix();
        front.count_received(slot, prefix.len());
        // The statistics in the response must include this request.
        self.record(clock::now(), front);
        // ZooKeeper logs this as INFO, and `top`, probes and collectors then fill its log.
        debug!(
            "Processing {} command from {}",
            String::from_utf8_lossy(&prefix),
            JavaAddress(connection.peer)
        );
        let liveness_token = Arc::downgrade(connection.liveness_token.insert(Arc::new(())));
        let request = FourLetterRequest {
            reactor: self.index,
            connection: connection.id(slot),
            command,
            mask,
            liveness_token,
        };
        if self.workers.four_letter_commands.send(request).is_ok() {
            DetectedProtocol::Wait
        } else {
            DetectedProtocol::Broken
        }
    }

    #[cold]
    fn warn_of_tls_client(&self, connection: &Connection) {
        static LIMITER: SharedLogLimiter = SharedLogLimiter::new();
        let Some(suppressed) = LIMITER.allow() else { return };
        let remedy = match self.services.secure_port.number() {
            Some(port) => format!("Connect to the secureClientPort {port}"),
            None => "Configure a secureClientPort".to_owned(),
        };
        warn!(
            "Closing the connection from {}: the client began a TLS handshake on the plaintext \
             client port. {remedy}, or disable TLS in the client{suppressed}",
            JavaAddress(connection.peer)
        );
    }

    /// Counts a plaintext connection, but only if TLS is configured: ZooKeeper counts them only
    /// with Netty, which it needs for TLS.
    fn count_plain(&self, connection: &Connection) {
        if self.services.config.security.accepts_tls_clients() && !connection.stream.is_encrypted()
        {
            let is_local = connection.peer.ip().to_canonical().is_loopback();
            self.services.metrics.increment_lifetime_counter(if is_local {
                LifetimeCounter::NonMtlsLocal
            } else {
                LifetimeCounter::NonMtlsRemote
            });
        }
    }

    /// Gives a connection whose client begins with TLS to the threads for handshakes.
    pub(super) fn begin_handshake(
        &mut self,
        front: &mut Front,
        slot: u32,
        mut connection: Connection,
    ) {
        front.closed(slot);
        let is_free = connection.stream.deregister(&self.registry).is_ok();
        let (Some(handshakes), Some(admission), true) =
            (&self.workers.handshakes, connection.admission, is_free)
        else {
            return;
        };
        let received = connection.input.prefix().to_vec();
        let accepted = Accepted {
            stream: connection.stream,
            peer: connection.peer,
            admission,
            limits_after_handshake: None,
            is_on_secure_port: false,
            identities: Vec::new(),
        };
        handshakes.begin(accepted, received, &self.recorder);
    }
}
