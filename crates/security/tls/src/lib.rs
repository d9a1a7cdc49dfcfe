//! TLS for clients' connections and for links between servers.
//!
//! [`Options::read`] takes the options `ssl.*` or `ssl.quorum.*`; [`Context::open`] reads the
//! stores that they name and follows their changes; [`Context::accept`] and [`Context::dial`] make
//! a [`Session`], a state machine over byte buffers. Sockets, threads and time limits are the
//! caller's. After the handshake [`Session::into_records`] gives the encryption layer of an
//! `oxkeeper_net::Stream`, which is faster. `docs/internals/tls.md` describes the design for
//! auditors.

#![forbid(unsafe_code)]

mod client_policy;
mod configurations;
mod context;
mod detect;
mod error;
mod files;
mod groups;
mod hostnames;
mod key_selection;
mod lifetime;
mod options;
mod problem;
mod random;
mod records;
mod refusal;
mod revocation;
mod role;
mod schemes;
mod self_check;
mod session;
mod stores;
mod suites;
mod trust;
mod verify;
mod withdrawal;

pub use client_policy::ClientPolicy;
pub use context::{Context, Reload, Side};
pub use detect::{FirstBytes, first_bytes};
pub use error::{Cause, OptionError};
pub use hostnames::{HostnameMismatch, Resolver};
pub use lifetime::{CredentialKind, Date, ValidityPeriod};
pub use options::{ClientAuth, Family, Options};
pub use oxkeeper_keystore::Certificate;
pub use problem::{Problem, RejectedCertificate};
pub use random::random;
pub use records::{HANDOFF_FORMAT, Records};
pub use revocation::decode_revocation_lists;
pub use self_check::Chains;
pub use session::{Established, Phase, PortMode, Session, SessionError};
