//! The socket-level state of a client connection: its stream, read buffer, readiness flags and
//! phase. Protocol state, such as the session and watches, lives in `oxkeeper_replica`'s `Front`.
//!
//! A *slot* is the reusable index of a connection in its reactor. A *time slice* is the time for
//! which one connection is read before the next one.

use crate::clients::deadlines::ConnectionId;
use oxkeeper_auth::Identity;
use oxkeeper_net::{Admission, ConnectionLimits, ReadBuffer, Stream};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The phase of a connection. It only ever advances through these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The first four bytes tell whether it is a four-letter command or a client.
    DetectingProtocol,
    /// Requests are read.
    Requests,
    /// The client has started TLS, so the connection moves to a handshake thread.
    Handshake,
    /// A four-letter command is being answered. Nothing more is read.
    FourLetterCommand,
    /// The last output is being sent, usually the answer to a four-letter command.
    /// [`Self::Lingering`] follows. A shutdown and a reload also close connections this way.
    Responding,
    /// The connection is closed when everything has been sent.
    Closing,
    /// The answer has been sent, and our side is closed. What the peer sends is discarded: closing
    /// with unread bytes would cause a reset, which destroys the answer.
    Lingering,
}

impl Phase {
    pub(crate) fn reads_requests(self) -> bool {
        matches!(self, Self::DetectingProtocol | Self::Requests)
    }

    /// Whether the connection is closed when its output has been sent.
    pub(crate) fn is_closing(self) -> bool {
        matches!(self, Self::Responding | Self::Closing | Self::Lingering)
    }

    /// The phase that follows when the connection has to be closed.
    pub(crate) fn closing_phase(self) -> Self {
        match self {
            Self::DetectingProtocol | Self::Requests | Self::Handshake | Self::Closing => {
                Self::Closing
            }
            Self::FourLetterCommand | Self::Responding => Self::Responding,
            Self::Lingering => Self::Lingering,
        }
    }
}

/// The times that the deadline of a connection is computed from.
#[derive(Clone, Copy)]
pub(crate) struct ActivityTimes {
    /// When the connection was accepted, on the monotonic clock.
    pub start_ms: u64,
    /// When bytes were last received or sent. Sending only watch events does not count, unless the
    /// server has stopped reading the connection and so cannot see the client's pings.
    pub last_active_ms: u64,
}

/// The last kind of deadline that was scheduled for a connection. Each is scheduled once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeadlineKind {
    /// The deadline for establishing a session. When it is due, the idle timeout takes its place.
    Initial,
    /// The idle timeout of a client that sends nothing but receives watch events. It is scheduled
    /// separately, because the session timeout may end before the initial deadline.
    Idle,
    /// The deadline for the peer of a closing connection to read the remaining output.
    Final,
}

pub(crate) struct Connection {
    pub stream: Stream,
    pub input: ReadBuffer,
    pub peer: SocketAddr,
    /// Counts the connection towards `maxClientCnxns` and `maxCnxns` until it is dropped. `None` in
    /// [`Phase::Lingering`].
    pub admission: Option<Admission>,
    /// Distinguishes this connection from others that had the same slot.
    pub serial: u64,
    pub times: ActivityTimes,
    pub phase: Phase,
    /// The socket may have bytes to read.
    pub is_readable: bool,
    /// The last write to the socket would have blocked.
    pub is_blocked: bool,
    /// The limit on unsent bytes in the kernel has been lifted.
    pub is_kernel_buffer_unlimited: bool,
    /// The peer has closed its side. Reading continues until the end of the stream.
    pub is_closed_by_peer: bool,
    /// The connection is in one of the reactor's ready queues.
    pub is_in_ready_queue: bool,
    /// The connection used up its last time slice, so it is read after the other connections.
    pub is_heavy: bool,
    pub deadline: DeadlineKind,
    /// Accounts for the memory of a four-letter command's response until the connection is dropped.
    /// Boxed, so that it takes little space in all other connections.
    pub unsent_response: Option<Box<UnsentResponse>>,
    /// The thread that answers a four-letter command holds a weak reference to this token. When the
    /// connection is dropped, that thread sees the token gone and cancels the command.
    pub liveness_token: Option<Arc<()>>,
}

impl Connection {
    pub(crate) fn new(
        Accepted { stream, peer, admission, .. }: Accepted,
        serial: u64,
        now_ms: u64,
    ) -> Self {
        Self {
            stream,
            input: ReadBuffer::default(),
            peer,
            admission: Some(admission),
            serial,
            times: ActivityTimes { start_ms: now_ms, last_active_ms: now_ms },
            phase: Phase::DetectingProtocol,
            // Most clients have sent their first bytes already.
            is_readable: true,
            is_blocked: false,
            is_kernel_buffer_unlimited: false,
            is_closed_by_peer: false,
            is_in_ready_queue: false,
            is_heavy: false,
            deadline: DeadlineKind::Initial,
            unsent_response: None,
            liveness_token: None,
        }
    }

    pub(crate) fn id(&self, slot: u32) -> ConnectionId {
        ConnectionId { slot, serial: self.serial }
    }
}

/// A new connection on its way to its reactor.
pub struct Accepted {
    pub stream: Stream,
    pub peer: SocketAddr,
    pub admission: Admission,
    /// The limits that replace those of `admission` once the TLS handshake is complete.
    pub limits_after_handshake: Option<Arc<ConnectionLimits>>,
    pub is_on_secure_port: bool,
    /// The identities from the client's TLS certificate.
    pub identities: Vec<Identity>,
}

/// Adds the size of a four-letter command's response to a shared total until it is dropped.
pub struct UnsentResponse {
    total: Arc<AtomicUsize>,
    bytes: usize,
}

impl UnsentResponse {
    pub fn new(total: &Arc<AtomicUsize>, bytes: usize) -> Self {
        total.fetch_add(bytes, Ordering::Relaxed);
        Self { total: total.clone(), bytes }
    }
}

impl Drop for UnsentResponse {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// There may be hundreds of thousands of them.
    #[test]
    fn connection_struct_stays_small() {
        // mio's sockets have another field in builds with debug assertions.
        let max_bytes = if cfg!(debug_assertions) { 168 } else { 160 };
        assert!(size_of::<Connection>() <= max_bytes, "{} bytes", size_of::<Connection>());
    }
}
