//! The platform layer: OS-specific code, and system calls for which no library has a safe wrapper.
//!
//! Each function exists on every Unix. Where it needs a call or a file that only Linux has, it does
//! so under `cfg(linux_calls)`, and otherwise falls back to what POSIX offers, or returns an empty
//! or `Unsupported` result. No code here is for macOS alone, so a Linux build with the feature
//! `portable` runs the same code as a macOS build. `docs/reference/platforms.md` lists what the
//! fallbacks lack.

mod cgroup;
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

pub use files::is_only_open_handle;
pub use memory::{
    discard_pages, has_data_limit, limit_arenas, prefault_pages, return_freed_memory,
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
