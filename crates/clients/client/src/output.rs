//! Inputs and outputs of [`Client`](crate::Client), besides requests.

use crate::{HostPort, Password};
use core::net::SocketAddr;
use oxkeeper_proto::{ErrorCode, OpCode, SessionId};

/// A watcher, numbered by the caller. 128 bits hold a C function and its context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatcherId(pub u128);

/// State of a session. The codes are those of the C function `zoo_state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum State {
    /// No attempt to connect has begun, or the client is moving to another server.
    NotConnected = 999,
    /// The TCP connection is being made.
    Connecting = 1,
    /// The TCP connection is being made, and TLS follows.
    TlsConnecting = 7,
    /// The handshake or SASL is under way.
    Associating = 2,
    /// Connected to a read-write server.
    Connected = 3,
    /// Connected to a read-only server.
    ReadOnly = 5,
    /// The connection was lost, and the next attempt has not begun.
    Lost = 0,
    /// The server has expired the session.
    Expired = -112,
    /// The server has refused the credentials.
    AuthFailed = -113,
    /// The user has closed the session. C has no code for this, so it is Java's.
    Closed = 7 << 8,
}

impl State {
    /// Returns the number that `zoo_state` returns.
    pub fn code(self) -> i32 {
        self as i32
    }

    /// Returns the state with this number, and `NotConnected` for unknown numbers.
    pub fn from_code(code: i32) -> Self {
        let all = [
            Self::Connecting,
            Self::TlsConnecting,
            Self::Associating,
            Self::Connected,
            Self::ReadOnly,
            Self::Lost,
            Self::Expired,
            Self::AuthFailed,
            Self::Closed,
        ];
        all.into_iter().find(|state| state.code() == code).unwrap_or(Self::NotConnected)
    }

    /// Returns whether the server answers requests.
    pub fn is_connected(self) -> bool {
        matches!(self, Self::Connected | Self::ReadOnly)
    }

    /// Returns whether the session has ended permanently.
    pub fn is_over(self) -> bool {
        matches!(self, Self::Expired | Self::AuthFailed | Self::Closed)
    }
}

/// Something that has happened outside of the client.
#[derive(Debug)]
pub enum Input<'a> {
    /// [`crate::Client::next_timer_ms`] is due. Harmless at any other time.
    Tick,
    /// Answer to [`Output::Resolve`]: the addresses of each host, in the same order. Unknown names
    /// have none. Each lookup needs one answer, and only that to the last one counts.
    Resolved(Vec<Vec<SocketAddr>>),
    /// Answer to [`Output::Connect`]: the TCP connection is established.
    LinkUp,
    /// Answer to [`Output::StartTls`]: the TLS handshake has succeeded.
    TlsUp,
    /// Bytes have arrived on the connection. During the TLS handshake, pass an empty slice: a
    /// server that has answered gets more time.
    Received(&'a [u8]),
    /// The connection could not be made, or has ended. Not to be sent after [`Output::Disconnect`].
    LinkDown {
        /// Error number of the system, or 0.
        errno: i32,
        /// Reason for the log line.
        reason: &'a str,
        /// Whether the TLS handshake has failed.
        tls: bool,
    },
    /// Answer to [`Output::Probe`].
    Probed {
        /// Whether the server has answered `rw`.
        is_read_write: bool,
    },
    /// Answer to [`Output::SaslStart`] and [`Output::SaslToken`].
    Sasl(SaslStep<'a>),
}

/// The result of a step in a SASL exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslStep<'a> {
    /// Send this token, and expect one from the server.
    Continue(&'a [u8]),
    /// The exchange is complete, except for a last token if there is one.
    Done(Option<&'a [u8]>),
    /// Authentication has failed, which ends the session.
    Failed,
}

/// Something that the caller has to do or to know, in order.
#[derive(Debug)]
pub enum Output<'a> {
    /// Look up these hosts; answer with [`Input::Resolved`].
    Resolve(&'a [HostPort]),
    /// Connect; answer with [`Input::LinkUp`] or [`Input::LinkDown`].
    Connect(SocketAddr),
    /// Do a TLS handshake on the connection; answer with [`Input::TlsUp`] or [`Input::LinkDown`].
    StartTls(SocketAddr),
    /// Drop the connection. No [`Input::LinkDown`] follows.
    Disconnect,
    /// Send `isro` to this server on a second connection; answer with [`Input::Probed`].
    Probe(SocketAddr),
    /// Begin a SASL exchange; answer with [`Input::Sasl`].
    SaslStart(SocketAddr),
    /// The server has sent this SASL token; answer with [`Input::Sasl`].
    SaslToken(&'a [u8]),
    /// A request has got its reply, or has failed without one. This comes once for each request.
    Completed(Completion<'a>),
    /// A watched znode has changed.
    Watch(WatchEvent<'a>),
    /// The session has changed its state.
    Session(SessionEvent<'a>),
    /// [`crate::Client::close`] is done. Drop the connection and the client.
    Closed,
    /// A line for the log.
    Log(Level, crate::LogEvent, String),
}

/// The outcome of a request: the server's reply, or the reason why there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Completion<'a> {
    /// Tag that the caller has given to the request.
    pub tag: u64,
    /// Opcode of the request, which determines the format of `body`.
    pub op: OpCode,
    /// xid of the request, or 0 if it had none.
    pub xid: i32,
    /// OK, the server's error, or the client's if there was no reply (`CONNECTION_LOSS`,
    /// `OPERATION_TIMEOUT`, `SESSION_EXPIRED`, `AUTH_FAILED`,
    /// [`SubmitError::CLOSING`](crate::SubmitError::CLOSING), ...).
    pub error: ErrorCode,
    /// zxid of the reply, or -1 without one.
    pub zxid: i64,
    /// Body of the reply, for [`crate::reply`]. Its paths include the chroot. After an error it is
    /// empty, except for a multi.
    pub body: &'a [u8],
}

/// A request that was sent, see [`crate::Client::note_requests`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotedRequest {
    /// The number that the request has on the wire, and that its reply repeats.
    pub xid: i32,
    /// The opcode in the request header.
    pub op: OpCode,
    /// Path with the chroot, if the operation has one.
    pub path: Vec<u8>,
}

/// A change of a watched znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchEvent<'a> {
    /// Number of an [`oxkeeper_proto::EventType`], as the server has sent it.
    pub kind: i32,
    /// The session state that the server has sent, which is always 3 (`SyncConnected`).
    pub state: i32,
    /// Path of the znode without the chroot.
    pub path: &'a [u8],
    /// zxid of the change; -1 from servers before 3.9.0.
    pub zxid: i64,
    /// Watchers to call, in this order.
    pub watchers: &'a [WatcherId],
}

/// A new state of the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionEvent<'a> {
    /// `Connected`, `ReadOnly`, `Connecting` (the connection was lost), `Expired` or `AuthFailed`.
    pub state: State,
    /// Watchers to call: all that are registered for something, then the default watcher.
    pub watchers: &'a [WatcherId],
    /// The id that the server has assigned, as it appears in the server's log.
    pub session: SessionId,
    /// With the id, it lets another client resume the session.
    pub password: &'a Password,
}

/// Severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Something failed.
    Error = 1,
    /// Something may be wrong.
    Warn = 2,
    /// The session has changed.
    Info = 3,
    /// Details that operators do not normally need.
    Debug = 4,
}

/// What [`crate::Client::close`] does with requests in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingRequests {
    /// Ends them at once with [`crate::SubmitError::CLOSING`], as the C client does.
    Fail,
    /// Waits for their replies, as the Java client does.
    Await,
}
