//! Socket setup for election and quorum connections. A connection passes through these stages:
//!
//! 1. *Connect*: [`super::dial`] and [`super::listen`] return a [`Connection`].
//! 2. *TLS*, if configured, with certificates on both sides.
//! 3. *Initial message* with the server id, on the election port only.
//! 4. *SASL*, if configured: the connecting server authenticates.
//! 5. *Open*: notifications or packets.
//!
//! The handshake stages block, so `peers::handshake` runs them on one thread per connection.
//! Without TLS and SASL no thread is needed, and the initial message is read like any other.

use super::transport::Transport;
use oxkeeper_net::mio::event::Source;
use oxkeeper_net::mio::{Interest, Registry, Token};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// Options of the sockets of one port.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SocketOptions {
    pub keep_alive: bool,
    /// Whether TCP retransmits at least once a second.
    pub caps_retransmit_backoff: bool,
    /// Sent bytes that are not acknowledged for this long break the connection; `None` leaves that
    /// to the system, which waits for a quarter of an hour.
    pub tcp_user_timeout: Option<Duration>,
}

/// A socket that is registered with the poll.
pub(crate) struct Connection {
    pub stream: Transport,
    pub address: SocketAddr,
    pub token: Token,
}

impl Connection {
    /// Sets the options of a new socket and registers it, for reading and writing.
    pub(crate) fn register(
        registry: &Registry,
        mut stream: Transport,
        address: SocketAddr,
        token: Token,
        options: SocketOptions,
    ) -> io::Result<Self> {
        stream.socket().set_client_options(options.keep_alive)?;
        if options.caps_retransmit_backoff {
            stream.socket().limit_backoff()?;
        }
        if let Some(limit) = options.tcp_user_timeout {
            stream.socket().set_user_timeout(limit)?;
        }

        stream.register(registry, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self { stream, address, token })
    }

    /// Makes the poll report the current readiness again, for the connection's next owner.
    pub(crate) fn rearm(&mut self, registry: &Registry) -> io::Result<()> {
        self.stream.reregister(registry, self.token, Interest::READABLE | Interest::WRITABLE)
    }

    /// Takes the connection out of the poll, for a thread that waits for it with a poll of its own.
    pub(crate) fn suspend(mut self, registry: &Registry) -> Self {
        // It fails only if the connection is not registered.
        let _ = self.stream.deregister(registry);
        self
    }

    /// Registers a suspended connection again, with its old token.
    pub(crate) fn resume(&mut self, registry: &Registry) -> io::Result<()> {
        self.stream.register(registry, self.token, Interest::READABLE | Interest::WRITABLE)
    }

    pub(crate) fn close(mut self, registry: &Registry) {
        // Closing the socket removes it from the poll, too.
        let _ = self.stream.deregister(registry);
    }
}

/// Allocates poll tokens from one of 256 disjoint ranges. A range has 2^56 tokens, so none is
/// reused.
pub(crate) struct TokenAllocator {
    next: usize,
}

impl TokenAllocator {
    pub(crate) const fn in_range(range: u8) -> Self {
        Self { next: (range as usize) << 56 }
    }

    pub(crate) fn next(&mut self) -> Token {
        self.next += 1;
        Token(self.next)
    }
}
