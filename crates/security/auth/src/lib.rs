//! Authenticates clients by the schemes `ip`, `digest` and `ensemble`, and evaluates ACLs. The
//! schemes `sasl` and `x509` come as [`ExternalScheme`]s from the crate `sasl`.
//!
//! `replica` decides which permission a request needs, and answers the client.

#![forbid(unsafe_code)]

mod address;
mod digest;
mod identity;
mod mechanism;
mod permissions;
mod schemes;
mod session;

pub use address::is_valid as is_valid_ip_id;
pub use digest::{DigestAlgorithm, UnknownAlgorithm, mask_digest};
pub use identity::{
    Identity, MAX_IDENTITIES, MAX_IDENTITY_BYTES, MAX_TOTAL_IDENTITY_BYTES, add_identity,
    is_superuser, unmasked_user_name, user_name,
};
pub use mechanism::{Mechanism, MechanismFactory, MechanismStep};
pub use permissions::PermissionCache;
pub use schemes::{
    AuthOutcome, Ensemble, EnsembleNameCheck, EnsembleNameObserver, ExternalScheme, Sasl,
    SchemeOptions, Schemes,
};
pub use session::{PasswordCheck, SessionPasswords, SessionSecret};
