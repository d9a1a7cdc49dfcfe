//! The platform layer: OS-specific code, and system calls for which no library has a safe wrapper.
//!
//! Each function exists on every Unix. Where it needs a call or a file that only Linux has, it does
//! so under `cfg(linux_calls)`, and otherwise falls back to what POSIX offers, or returns an empty
//! or `Unsupported` result. No code here is for macOS alone, so a Linux build with the feature
//! `portable` runs the same code as a macOS build. With the fallbacks:
//!
//! - The open file limit is raised to 10,240 instead of the hard limit. A higher `ulimit -n` is
//!   kept.
//! - Startup and the log tools are slower, because they read the unused, sparse parts of
//!   transaction logs instead of skipping them. Skipping is unsafe, because APFS has been seen to
//!   report data as a hole.
//! - The server does not preallocate transaction logs in the background, delete large files in
//!   steps, or evict old logs from the page cache. Snapshots are fsynced every 8 MiB under load,
//!   and are verified from the page cache instead of the disk.
//! - After a crash, startup always overwrites the whole last transaction log.
//! - The server does not use huge pages, return freed memory explicitly, or detect container memory
//!   limits.
//! - The server does not limit how much unsent output the kernel buffers per client; on Linux,
//!   nearby clients get 128 KiB.
//! - TLS handshakes run at the same CPU priority as requests, instead of a lower one.
//! - The system's TCP backoff and timeouts apply between servers. Writes may stall for up to twice
//!   the length of a network outage, and servers may rejoin more slowly.
//! - `kill -3` prints the server's state without a thread dump.
//! - `/metrics` lacks `process_start_time_seconds`, `process_resident_memory_bytes` and
//!   `process_virtual_memory_bytes`. `envi` shows all memory as free.
//! - `preflight` cannot read the flags of a running ZooKeeper.
//!
//! `cargo test -p oxkeeper-kernel --features portable` tests each fallback. That does not cover
//! Apple's kernel, or the macOS code in the standard library, `mio` and `rustix`.

mod cgroup;
pub mod clock;
pub mod create;
pub mod exec;
pub mod files;
pub mod huge_pages;
pub mod listeners;
mod memory;
mod name_services;
pub mod process;
pub mod resources;
pub mod sockets;
pub mod threads;
pub mod users;

pub use files::is_only_open_handle;
pub use memory::{
    discard_pages, has_data_limit, limit_arenas, prefault_pages, prefetch, return_freed_memory,
};
pub use name_services::use_builtin_name_services;

use std::fs;
use std::path::Path;

/// Reads a file below `/proc` or `/sys`. `None` if it is missing, and always without
/// `cfg(linux_calls)`.
fn linux_file(path: impl AsRef<Path>) -> Option<String> {
    if cfg!(linux_calls) { fs::read_to_string(path).ok() } else { None }
}

/// Returns the ids of processes, threads or descriptors in a directory of `/proc`, in ascending
/// order. The list is empty without `cfg(linux_calls)`.
fn linux_ids(directory: &str) -> Vec<u32> {
    let entries = if cfg!(linux_calls) { fs::read_dir(directory).ok() } else { None };
    let names = entries.into_iter().flatten().flatten().map(|entry| entry.file_name());
    let mut ids: Vec<u32> = names.filter_map(|name| name.to_str()?.parse().ok()).collect();
    ids.sort_unstable();
    ids
}
