//! What the application can read of its session without a lock: state, timeout and id.

use oxkeeper_client::{Client, State};
use std::cell::UnsafeCell;
use std::ffi::c_int;
use std::sync::atomic::{AtomicI32, Ordering};

/// `clientid_t`.
#[repr(C)]
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ClientId {
    pub(crate) client_id: i64,
    pub(crate) passwd: [u8; 16],
}

/// The published copy of a session.
pub struct Status {
    state: AtomicI32,
    timeout_ms: AtomicI32,
    id: UnsafeCell<ClientId>,
}

// SAFETY: `zoo_client_id` returns the address of the id, so it cannot have a lock. It has one
// writer, and changes only for a new session, before the state that announces it.
unsafe impl Sync for Status {}

impl Status {
    pub(crate) fn new(id: ClientId, timeout_ms: c_int) -> Self {
        Self {
            state: State::NotConnected.code().into(),
            timeout_ms: timeout_ms.into(),
            id: id.into(),
        }
    }

    /// Copies the session of the handle's client. Call it under the lock of the connection, before
    /// any callback or log line that tells of the change.
    pub fn publish(&self, client: &Client) {
        let state = client.state();
        // The C API has no state for a closed handle. The last callbacks see the state that the
        // handle had when it was closed.
        if state == State::Closed {
            return;
        }

        let id = ClientId { client_id: client.session().0, passwd: *client.password() };
        // SAFETY: see the comment on `impl Sync for Status`.
        unsafe {
            if *self.id.get() != id {
                *self.id.get() = id;
            }
        }

        self.timeout_ms.store(client.session_timeout_ms(), Ordering::Relaxed);
        self.state.store(state.code(), Ordering::Release);
    }

    /// Returns the code of the state, which is negative once the session is over.
    pub fn state(&self) -> c_int {
        self.state.load(Ordering::Acquire)
    }

    pub(crate) fn timeout_ms(&self) -> c_int {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn id(&self) -> *const ClientId {
        self.id.get()
    }
}
