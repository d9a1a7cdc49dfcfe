//! Reserves file descriptors for the server's own files and quorum connections, so that clients
//! cannot exhaust them.
//!
//! Once clients have used their share, new client connections are closed so that they fail over to
//! another server. Four-letter commands still work on the plaintext port, because health probes
//! depend on them. To tell the two apart, a few connections wait here for their first bytes.
//!
//! Idle HTTP connections, and peers that have not yet identified themselves, may use at most an
//! eighth of the open file limit per port. When a port is at its limit, a new connection evicts the
//! slowest HTTP client or the oldest unidentified peer. The limits tighten as file descriptors run
//! out:
//!
//! - When only the reserve is left, each HTTP, quorum and election port may use a sixteenth of it
//!   for waiting connections, but at least 4 descriptors.
//! - When half of the reserve is used, four-letter commands with long responses, such as `cons`,
//!   are refused.
//! - The last quarter of the reserve is kept for data files. All four-letter commands then fail,
//!   and each port keeps only its newest waiting connection.

use log::warn;
use oxkeeper_monitor::four_letter::{Command, has_long_response};
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_net::{DescriptorHeadroom, Listener, Stream, peek, shutdown_read};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;

/// The limit on connections that wait for their first bytes. A new one replaces the oldest.
const MAX_WAITING: usize = 16;
/// How long a connection may wait for its first four bytes before it is refused.
const MAX_WAIT_MS: u64 = 1000;
/// Interval for peeking at the waiting connections, which are not registered with a poll.
const POLL_INTERVAL_MS: u64 = 10;

/// The result of one accept attempt.
pub(super) enum Arrival {
    Connection(Stream, SocketAddr),
    /// A connection was closed for lack of descriptors.
    Refused,
    Nothing,
}

/// Accepts the connections of one client port.
#[derive(Default)]
pub(super) struct FdReserve {
    waiting: VecDeque<Unclassified>,
}

/// A connection that is served only if its first bytes are a four-letter command.
struct Unclassified {
    stream: Stream,
    peer: SocketAddr,
    /// How many file descriptors were left when the connection was accepted.
    headroom: DescriptorHeadroom,
    /// The monotonic instant at which the connection is refused if its first bytes are incomplete.
    until_ms: u64,
}

impl FdReserve {
    /// Returns the next connection that may be served. `accepts_commands` is false on the secure
    /// port, where a four-letter command cannot be recognised before the handshake.
    ///
    /// # Errors
    /// See [`Listener::accept`].
    pub(super) fn accept(
        &mut self,
        listener: &Listener,
        accepts_commands: bool,
        now_ms: u64,
    ) -> io::Result<Arrival> {
        loop {
            if let Some(decided) = self.classify(now_ms) {
                return Ok(decided);
            }

            let Some((stream, peer)) = listener.accept()? else { return Ok(Arrival::Nothing) };
            let headroom = DescriptorHeadroom::at(&stream);
            if headroom.admits_client() {
                return Ok(Arrival::Connection(stream, peer));
            }

            let unclassified =
                Unclassified { stream, peer, headroom, until_ms: now_ms + MAX_WAIT_MS };
            if !accepts_commands || headroom.is_exhausted() {
                return Ok(unclassified.refuse());
            }

            self.waiting.push_back(unclassified);
            if self.waiting.len() > headroom.max_unidentified(MAX_WAITING)
                && let Some(oldest) = self.waiting.pop_front()
            {
                return Ok(oldest.refuse());
            }
        }
    }

    /// Returns when [`Self::accept`] has to be called again, even without a new connection.
    pub(super) fn next_poll_ms(&self, now_ms: u64) -> Option<u64> {
        (!self.waiting.is_empty()).then_some(now_ms + POLL_INTERVAL_MS)
    }

    /// Removes the first waiting connection that has sent four bytes, closed or timed out.
    fn classify(&mut self, now_ms: u64) -> Option<Arrival> {
        let (at, command) = self.waiting.iter().enumerate().find_map(|(at, unclassified)| {
            let mut first = [0; 4];
            match peek(&unclassified.stream, &mut first) {
                Some(4) => Some((at, Command::parse(&first))),
                Some(_) if now_ms < unclassified.until_ms => None,
                _ => Some((at, None)),
            }
        })?;
        let classified = self.waiting.remove(at)?;

        // A command with a long response can hold its descriptor for longer, so it has its own
        // condition on the free descriptors.
        let is_admitted = command.is_some_and(|command| {
            !has_long_response(command) || classified.headroom.admits_long_command()
        });
        if !is_admitted {
            return Some(classified.refuse());
        }

        // After answering a command, a reactor keeps the connection until it reads the end of the
        // stream. A monitoring agent that never closes its side would thus hold a reserved
        // descriptor. Shutting down the read side makes the reactor see the end at once.
        shutdown_read(&classified.stream);
        Some(Arrival::Connection(classified.stream, classified.peer))
    }
}

impl Unclassified {
    fn refuse(self) -> Arrival {
        static REFUSED: SharedLogLimiter = SharedLogLimiter::new();
        if let Some(suppressed) = REFUSED.allow() {
            warn!(
                "Too many open files: closing the connection from /{} because {}. Find the host \
                 with the most connections (`cons`, /api/clients) and set maxClientCnxns, or \
                 raise the limit (LimitNOFILE, ulimit -n){suppressed}",
                self.peer.ip(),
                self.headroom
            );
        }
        self.stream.abort();
        Arrival::Refused
    }
}
