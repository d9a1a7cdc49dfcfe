//! Describes a disagreement about quorum TLS, for the health check and for `preflight`.
//!
//! A server that has had no leader for 1.5 s probes the election port of each voter that it is not
//! connected to, and repeats this every 15 s. It reports `quorum-tls` if a port accepts only TLS
//! while this server uses plaintext, or the reverse. `oxkeeper preflight` probes all other voters
//! once, and prints a warning. ZooKeeper logs each probe as an invalid packet, or as a failed
//! handshake or authentication.
//!
//! The probes do not check certificates or SASL credentials, and a voter with `portUnification`
//! passes them.

use oxkeeper_zab::Sid;

/// Why another member refuses this server's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMismatch {
    /// It accepts only TLS, and this server connects in plaintext.
    PeerRequiresTls,
    /// It accepts only plaintext, and this server connects with TLS.
    PeerLacksTls,
}

impl TlsMismatch {
    /// Says what is wrong.
    #[must_use]
    pub fn message(self, peer: Sid) -> String {
        match self {
            Self::PeerRequiresTls => {
                format!("server {peer} requires quorum TLS, but this server does not use it")
            }
            Self::PeerLacksTls => {
                format!("server {peer} does not accept quorum TLS, but this server uses it")
            }
        }
    }

    /// Says what to do. Either server may be the one that is wrong.
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::PeerRequiresTls => {
                "if the ensemble uses TLS, set sslQuorum=true and the ssl.quorum.* stores here \
                 (docs/operate/tls.md)"
            }
            Self::PeerLacksTls => {
                "enable quorum TLS on that server (docs/operate/tls.md), or set sslQuorum=false \
                 here if the ensemble uses plaintext"
            }
        }
    }
}
