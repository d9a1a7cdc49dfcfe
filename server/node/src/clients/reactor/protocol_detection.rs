//! Tells from the first four bytes of a connection whether they begin a four-letter command, a TLS
//! handshake or the client protocol. The first two are passed to other threads.

use super::Reactor;
use crate::clients::connection::{Accepted, Connection, Phase};
use crate::clients::tasks::FourLetterRequest;
use log::{debug, warn};
use oxkeeper_monitor::four_letter::{Command, JavaAddress};
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_monitor::metrics::LifetimeCounter;
use oxkeeper_net::Prefix;
use oxkeeper_net::mio::event::Source;
use oxkeeper_replica::front::Front;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::tls::{FirstBytes, first_bytes};
use std::sync::Arc;

const COMMAND_BYTES: usize = 4;
/// The length of the four-letter command `stmk` together with its argument, the trace mask.
const STMK_BYTES: usize = COMMAND_BYTES + size_of::<i64>();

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
        if let Err(incomplete) = read_prefix(connection, COMMAND_BYTES) {
            return incomplete;
        }
        let prefix: [u8; COMMAND_BYTES] =
            connection.input.prefix()[..COMMAND_BYTES].try_into().expect("four bytes");
        if let Some(command) = Command::parse(&prefix) {
            return self.submit_command(front, slot, connection, command, prefix);
        }

        // Check for a TLS record header. No valid request begins with such bytes: read as a
        // request's length prefix, they exceed every size limit.
        if first_bytes(&prefix) != FirstBytes::Plain && !connection.stream.is_encrypted() {
            if !self.services.config.security.client_port_unification {
                self.warn_of_tls_client(connection);
                return DetectedProtocol::Broken;
            }
            connection.phase = Phase::Handshake;
            return DetectedProtocol::Wait;
        }

        self.count_plaintext_connection(connection);
        connection.phase = Phase::Requests;
        DetectedProtocol::Requests
    }

    /// Passes a four-letter command to the thread that answers it.
    fn submit_command(
        &mut self,
        front: &mut Front,
        slot: u32,
        connection: &mut Connection,
        command: Command,
        prefix: [u8; COMMAND_BYTES],
    ) -> DetectedProtocol {
        // The trace mask follows `stmk`. It is not awaited if the command is not whitelisted.
        let mut mask = None;
        if command == Command::Stmk && self.services.config.four_letter_whitelist.allows(command) {
            if let Err(incomplete) = read_prefix(connection, STMK_BYTES) {
                return incomplete;
            }
            let bytes = &connection.input.prefix()[COMMAND_BYTES..STMK_BYTES];
            mask = Some(i64::from_be_bytes(bytes.try_into().expect("eight bytes")));
        }

        self.count_plaintext_connection(connection);
        connection.phase = Phase::FourLetterCommand;
        connection.input.discard_prefix();
        front.count_received(slot, prefix.len());
        // The statistics in the response must include this request.
        self.record_metrics(clock::now(), front);

        // ZooKeeper logs this at INFO level. It is DEBUG here, because `oxkeeper top`, health
        // probes and metrics collectors would fill the log.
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
    fn count_plaintext_connection(&self, connection: &Connection) {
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

    /// Passes a connection whose client begins with TLS to the handshake threads.
    pub(super) fn begin_handshake(
        &mut self,
        front: &mut Front,
        slot: u32,
        mut connection: Connection,
    ) {
        front.closed(slot);
        if connection.stream.deregister(&self.registry).is_err() {
            return;
        }
        let Some(handshakes) = &self.workers.handshakes else { return };
        let Some(admission) = connection.admission else { return };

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

/// Reads the first `bytes` of a connection.
///
/// # Errors
/// Fewer than `bytes` have arrived. The error tells the caller whether to wait or to close the
/// connection.
fn read_prefix(connection: &mut Connection, bytes: usize) -> Result<(), DetectedProtocol> {
    match connection.input.read_prefix(&mut connection.stream, bytes) {
        Ok(Prefix::Ready) => Ok(()),
        Ok(Prefix::WouldBlock) => {
            connection.is_readable = false;
            Err(DetectedProtocol::Wait)
        }
        Ok(Prefix::Closed) | Err(_) => Err(DetectedProtocol::Broken),
    }
}
