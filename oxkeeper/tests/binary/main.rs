//! Tests that run the `oxkeeper` binary.

mod certs;
mod manual;
mod membership;
mod network_backup;
mod smoke;
