//! Tests that run the `oxkeeper` binary.

mod certs;
mod identifiers;
mod manual;
mod membership_changes;
mod network_backup;
mod smoke;
