//! Integration tests of `oxkeeper-tls`.

mod chains;
mod common;
mod options;
mod quorum;
mod records;
mod renewal;
mod revocation;
mod sessions;
