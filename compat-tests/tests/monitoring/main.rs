//! The AdminServer, four-letter commands, metrics, health checks and the console.

mod admin_server;
mod alerts;
mod collectors;
mod console;
mod dashboard;
mod four_letter_commands;
mod health;
mod login_proxy;
mod metrics;
mod reactors;

use std::path::Path;

use oxkeeper_compat_tests::environment::small_disk::SmallDisk;

/// Mounts an empty tmpfs over a directory, for servers that must report no health finding. They
/// would warn if the host's disk were slow or more than 80 % full. Needs root.
fn mount_empty_disk(directory: &Path) -> SmallDisk {
    // A tmpfs takes memory only for the files in it.
    SmallDisk::with_size(directory.to_owned(), 4096)
}
