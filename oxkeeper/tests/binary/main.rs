//! Tests that run the `oxkeeper` binary.

mod admin_access;
mod admin_authorization;
mod admin_responses;
mod admission;
mod backup_safety;
mod certs;
mod command_line;
mod data_copies;
mod delete_all;
mod denied_requests;
mod diagnostics;
mod edited_members;
mod ensemble;
mod first_start;
mod former_members;
mod local_users;
mod manual;
mod membership_changes;
mod migration;
mod network_backup;
mod quorum_certificates;
mod recovery;
mod released_files;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod restart;
mod restored_watches;
mod running_server;
mod session_passwords;
mod shell;
mod shell_refusals;
mod size_limits;
mod smoke;
mod status;
mod stopped_log_reader;
mod subtree_guards;
mod time_zones;
mod timestamps;
mod wrong_tree;

use std::sync::LazyLock;

/// Returns the binary under test. The release check names other builds in `OXKEEPER_BIN`.
fn binary() -> &'static str {
    static OTHER: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("OXKEEPER_BIN").ok());
    OTHER.as_deref().unwrap_or(env!("CARGO_BIN_EXE_oxkeeper"))
}
