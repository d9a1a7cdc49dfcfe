//! The interface of all mechanisms: both sides exchange tokens until the peer is authenticated.

/// The side that accepts the connection and authenticates the peer. It must not be called again
/// after `Done` or a refusal.
pub trait Acceptor: Send {
    /// Takes the peer's token.
    fn step(&mut self, token: &[u8]) -> Result<Verdict, Refusal>;
}

/// The result of an acceptor's step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send this token, and wait for the peer's next one.
    Continue(Vec<u8>),
    /// The peer is authenticated.
    Done(Authenticated),
}

/// An authenticated peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    /// The authentication id: the user or principal that the mechanism has verified.
    pub name: String,
    /// The authorization id. It must equal the authentication id.
    pub authorization_id: Option<String>,
    /// Token of the last reply; `None` is a null buffer on the wire.
    pub token: Option<Vec<u8>>,
}

/// The side that dials and proves who it is.
pub trait Initiator: Send {
    /// Takes the peer's token; the first call has an empty one. May wait for a KDC.
    fn step(&mut self, token: &[u8]) -> Result<InitiatorStep, Refusal>;
}

/// What an initiator does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InitiatorStep {
    /// Send this token, and wait for the next one.
    Send(Vec<u8>),
    /// Send this last token. The peer is authenticated, and only its confirmation is outstanding.
    SendLast(Vec<u8>),
    /// The peer has proven itself, and there is nothing to send.
    Done,
}

/// Why authentication has failed: for the log, never for the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The peer's token breaks the rules; the text says which.
    #[error("invalid SASL token from the peer: {0}")]
    Malformed(&'static str),
    /// The peer's token is one of another mechanism.
    #[error(
        "SASL mechanism mismatch: the peer uses {remote}, but the local JAAS file configures \
         {local}; use the same kind of login module on both sides"
    )]
    OtherMechanism {
        /// The mechanism that the peer uses.
        remote: &'static str,
        /// The mechanism that our JAAS section selects.
        local: &'static str,
    },
    /// There is no such user.
    #[error("unknown user {0:?}; add the option user_NAME to the JAAS section")]
    UnknownUser(String),
    /// The password is wrong.
    #[error(
        "wrong password for user {0:?}; the JAAS files on both sides must have the same password"
    )]
    WrongPassword(String),
    /// The authorization id differs from the authentication id.
    #[error("{name:?} is not authorized to act as {authorization_id:?}")]
    ActsAsOther {
        /// The authentication id.
        name: String,
        /// The authorization id.
        authorization_id: String,
    },
    /// The peer is authenticated, but not authorized.
    #[error(
        "{0:?} is not an ensemble member; the host in its principal must match its server.N line"
    )]
    NotAdmitted(String),
    /// The server has not proven that it knows our password.
    #[error("mutual authentication failed: the server did not prove that it knows the password")]
    UnprovenServer,
    /// What the Kerberos library says.
    #[error("{0}")]
    Kerberos(String),
}

pub(crate) const DIGEST: &str = "DIGEST-MD5";
pub(crate) const KERBEROS: &str = "Kerberos";

/// Whether a first token is a GSSAPI token, which begins with the ASN.1 tag `[APPLICATION 0]` (RFC
/// 2743, section 3.1). A DIGEST-MD5 token is text, or empty.
pub(crate) fn is_gssapi_token(token: &[u8]) -> bool {
    token.first() == Some(&0x60)
}
