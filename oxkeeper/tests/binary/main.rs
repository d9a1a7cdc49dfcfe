//! Tests that run the `oxkeeper` binary.

mod admin_authorization;
mod admin_responses;
mod certs;
mod command_line;
mod data_copies;
mod delete_all;
mod diagnostics;
mod edited_members;
mod ensemble;
mod manual;
mod membership_changes;
mod network_backup;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod running_server;
mod shell;
mod smoke;
mod status;
mod stopped_log_reader;
