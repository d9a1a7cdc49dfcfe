//! What a log line reports, for callers that act on it. They must not match its text, which may
//! be reworded.

/// The subject of an [`crate::Output::Log`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogEvent {
    /// A host name has no address.
    HostUnresolved,
    /// A connection, or an attempt to connect, has failed.
    ConnectionFailed(ConnectionFailure),
    /// Every address has failed once, and the client pauses before it tries them again.
    RoundFailed,
    /// The server has accepted the session.
    SessionEstablished,
    /// The server has answered an `addauth`.
    AuthAnswered,
    /// The server has rejected the SASL credentials.
    SaslRejected,
    /// A SASL step has failed in the client, for example because the KDC has refused a ticket.
    SaslFailed,
    /// A read-only client has found a server that accepts writes.
    ReadWriteServerFound,
    /// The client is closing its session.
    Closing,
    /// Anything else.
    #[default]
    Other,
}

/// Why a connection has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionFailure {
    /// The server's address, as in the log line.
    pub server: String,
    /// What has gone wrong.
    pub cause: FailureCause,
    /// The operating system's error number, or 0.
    pub errno: i32,
    /// The description of that number, or of a TLS error.
    pub reason: String,
}

/// The kind of a [`ConnectionFailure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureCause {
    /// The socket has reported an error, or the server has closed it.
    Socket,
    /// The server has not answered in time.
    TimedOut,
    /// The TLS handshake has failed.
    TlsHandshake,
    /// The server has closed the connection instead of answering the TLS handshake.
    TlsUnanswered,
    /// The server has sent something that is not allowed.
    Protocol,
    /// A reply does not belong to the oldest request.
    UnexpectedResponse,
    /// The server no longer has the session.
    SessionExpired,
}
