//! The interface between the C functions and the client state machine. It is implemented by threads
//! (`capi/mt`) and by the application's event loop (`single_threaded.rs`).

use oxkeeper_client::{HostPort, Operation, SubmitError, WatcherId, WatchesToRemove};
use std::ffi::c_int;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::errors::ZINVALIDSTATE;
use crate::handle::Handle;

/// Runs one client state machine and its callbacks. Every method may be called from a callback.
pub trait Engine: Send + Sync {
    /// See [`oxkeeper_client::Client::submit`].
    ///
    /// # Errors
    /// The request is rejected, and will not complete.
    fn submit(&self, tag: u64, operation: &Operation<'_>) -> Result<(), SubmitError>;

    /// See [`crate::connection::Connection::remove_watches`].
    ///
    /// # Errors
    /// The request is rejected, and will not complete.
    fn remove_watches(
        &self,
        tag: u64,
        path: &[u8],
        which: WatchesToRemove,
        watcher: Option<WatcherId>,
        is_local: bool,
    ) -> Result<(), SubmitError>;

    /// See [`oxkeeper_client::Client::add_auth`].
    ///
    /// # Errors
    /// The request is rejected, and will not complete.
    fn add_auth(&self, tag: u64, scheme: &[u8], credentials: &[u8]) -> Result<(), SubmitError>;

    /// Starts the delivery of callbacks for the new handle.
    ///
    /// # Errors
    /// When a thread cannot be created.
    fn start_callbacks(&self, handle: &Arc<Handle>) -> std::io::Result<()> {
        let _ = handle;
        Ok(())
    }

    /// Implements `zookeeper_close`, which may be called more than once. The engine calls
    /// [`Handle::release`] after the last callback: before this returns, or later if this was
    /// called from a callback.
    fn close(&self, handle: &Arc<Handle>);

    /// Replaces the list of servers. `addresses` has one entry for each host.
    fn set_servers(&self, hosts: Vec<HostPort>, addresses: Vec<Vec<SocketAddr>>) -> c_int;
    /// See [`oxkeeper_client::Client::set_resolution_delay_ms`].
    fn set_resolution_delay_ms(&self, delay_ms: i64);
    /// See [`oxkeeper_client::Client::cycle_next_server`].
    fn cycle_next_server(&self);
    /// See [`oxkeeper_client::Client::set_default_watcher`].
    fn set_default_watcher(&self, watcher: WatcherId);
    /// Returns the server of the current connection or of the last attempt.
    fn server(&self) -> Option<SocketAddr>;

    /// Implements `zookeeper_interest`. Engines with threads reject it.
    fn interest(&self, handle: &Arc<Handle>) -> (c_int, Interest) {
        let _ = handle;
        (ZINVALIDSTATE, Interest::default())
    }

    /// Implements `zookeeper_process`. Engines with threads reject it.
    fn process(&self, handle: &Arc<Handle>, events: c_int) -> c_int {
        let _ = (handle, events);
        ZINVALIDSTATE
    }
}

/// What the application has to wait for, as returned by `zookeeper_interest`.
#[derive(Clone, Copy, Debug)]
pub struct Interest {
    /// The socket, or -1.
    pub descriptor: c_int,
    /// A combination of [`READ`](crate::connection::READ) and [`WRITE`](crate::connection::WRITE).
    pub events: c_int,
    /// The longest time to wait.
    pub wait_ms: u64,
}

impl Default for Interest {
    fn default() -> Self {
        Self { descriptor: -1, events: 0, wait_ms: 0 }
    }
}
