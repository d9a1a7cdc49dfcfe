//! What every thread of the server builds on. It knows nothing about connections or the data tree.
//!
//! Each module uses only those above it in this table, which a test in `dev/testkit` checks.
//!
//! | module | content |
//! |---|---|
//! | [`system`] | clocks, locks, threads and fatal errors |
//! | [`tls`] | the TLS contexts of all ports, and the reloading of their certificates |
//! | [`sasl`] | authentication schemes, JAAS logins and Kerberos tickets |

#![forbid(unsafe_code)]

pub mod sasl;
pub mod system;
pub mod tls;
