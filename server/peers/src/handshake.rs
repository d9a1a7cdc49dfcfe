//! TLS and SASL between servers. [`security`] loads the settings, `stages` performs one handshake,
//! and `threads` runs those of a port. The probes check other servers without joining them.

pub mod hostname_probe;
pub mod probe;
mod sasl;
pub mod security;
pub(super) mod stages;
pub(super) mod threads;
pub mod tls_probe;
