//! Integration tests of `oxkeeper-tls`.

mod chains;
mod common;
mod options;
mod renewal;
mod revocation;
mod sessions;
