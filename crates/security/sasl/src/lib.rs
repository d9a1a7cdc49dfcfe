//! SASL authentication of clients and quorum peers.
//!
//! The crate performs no I/O: randomness, file contents and the Kerberos library are passed in. A
//! section of a [`JaasFile`] selects the mechanism, which is an [`Acceptor`] on the server side and
//! an [`Initiator`] on the connecting side. On the client port, [`ClientAuthenticator`] maps the
//! result to ACL identities. Between servers, [`QuorumAcceptor`] and [`QuorumInitiator`] frame the
//! tokens.

#![forbid(unsafe_code)]

mod client;
mod digest;
mod gss;
mod jaas;
mod mechanism;
mod principal;
mod quorum;
mod schemes;
mod section;

pub use client::ClientAuthenticator;
pub use digest::{DigestAcceptor, DigestInitiator, Service};
pub use gss::{GssAcceptor, GssContext, GssInitiator, GssStep};
pub use jaas::{Found, JaasError, JaasFile, LoginModule, Place};
pub use mechanism::{Acceptor, Authenticated, Initiator, InitiatorStep, Refusal, Verdict};
pub use principal::{NameError, PrincipalRules, RulesError, UnmappedPolicy};
pub use quorum::{MAGIC, Members, Progress, QuorumAcceptor, QuorumError, QuorumInitiator};
pub use schemes::{SaslScheme, X509Scheme};
pub use section::{KerberosLogin, Login, Section, SectionError, Users};
