//! Integration tests of `oxkeeper-server-peers`.

mod election_links;
mod peer_thread;
mod quorum_security;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Serialises the tests that open hundreds of sockets. Together they could exceed the common limit
/// of 1024 file descriptors per process.
fn lock_descriptor_budget() -> MutexGuard<'static, ()> {
    static BUDGET: Mutex<()> = Mutex::new(());
    BUDGET.lock().unwrap_or_else(PoisonError::into_inner)
}
