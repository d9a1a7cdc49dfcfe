//! The current state of the secure client port, which a reconfiguration can open, move or close.

use log::{info, warn};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Mutex;

/// The address of the TLS-only client port, and the reason if it cannot be served. It is written at
/// startup, and then only by the client I/O thread that owns the listener.
#[derive(Default)]
pub struct SecurePort {
    address: Mutex<Option<SocketAddr>>,
    failure: Mutex<Option<SecurePortFailure>>,
}

/// Why the TLS port of this server's `server.N` line is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecurePortFailure {
    /// The port in the line.
    pub port: u16,
    /// The cause, which names the option, file or address.
    pub reason: String,
}

impl SecurePort {
    /// Creates the state at startup, and logs `failure` if there is one.
    pub fn new(address: Option<SocketAddr>, failure: Option<SecurePortFailure>) -> Self {
        let port = Self { address: Mutex::new(address), failure: Mutex::default() };
        port.set_failure(failure);
        port
    }

    /// Returns the address that accepts connections. After a failed move, that is the old one.
    pub fn address(&self) -> Option<SocketAddr> {
        *unpoisoned(self.address.lock())
    }

    pub fn number(&self) -> Option<u16> {
        self.address().map(|address| address.port())
    }

    pub(crate) fn set_address(&self, address: Option<SocketAddr>) {
        *unpoisoned(self.address.lock()) = address;
    }

    /// Returns `None` if the line's port is served, or if there is none to serve.
    pub fn failure(&self) -> Option<SecurePortFailure> {
        unpoisoned(self.failure.lock()).clone()
    }

    /// Records the outcome of an attempt to open the port. Failed attempts are repeated, so the
    /// outcome is logged only when it changes.
    pub(crate) fn set_failure(&self, failure: Option<SecurePortFailure>) {
        let previous = std::mem::replace(&mut *unpoisoned(self.failure.lock()), failure.clone());
        if previous == failure {
            return;
        }

        match (failure, self.address()) {
            (Some(failure), _) => warn!("{failure}"),
            (None, Some(address)) => info!("Accepting TLS clients on {address}"),
            (None, None) => {}
        }
    }
}

impl fmt::Display for SecurePortFailure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { port, reason } = self;
        write!(formatter, "TLS port {port} of this server's server.N line is not served: {reason}")
    }
}
