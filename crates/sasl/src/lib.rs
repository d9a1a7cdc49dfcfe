//! SASL: who a client or another server is.
//!
//! Pure: random numbers, files' texts and the Kerberos library come in as arguments. A login begins
//! with a [`JaasFile`], whose section says which mechanism there is. Mechanisms are [`Acceptor`]s
//! on the side that is dialled and [`Initiator`]s on the other. On the port for clients a
//! [`ClientLogin`] makes identities of what an acceptor has found; between servers
//! [`QuorumAcceptor`] and [`QuorumInitiator`] carry the tokens.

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

pub use client::ClientLogin;
pub use digest::{DigestAcceptor, DigestInitiator, Service};
pub use gss::{GssAcceptor, GssContext, GssInitiator, GssStep};
pub use jaas::{Found, JaasError, JaasFile, LoginModule, Place};
pub use mechanism::{Acceptor, Authenticated, Initiative, Initiator, Refusal, Verdict};
pub use principal::{NameError, PrincipalRules, RulesError, Unmapped};
pub use quorum::{MAGIC, Members, Progress, QuorumAcceptor, QuorumError, QuorumInitiator};
pub use schemes::{SaslScheme, X509Scheme};
pub use section::{KerberosLogin, Login, Section, SectionError, Users};
