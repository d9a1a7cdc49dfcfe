//! Calls the application's completion functions and watchers. A *delivery* is one completion, watch
//! event or session event. The engine (`engine.rs`) decides when it is delivered. `completion.rs`
//! describes the tags of requests.

use crate::completion::{Pending, SYNCHRONOUS, Scratch};
use crate::handle::{Handle, SharedState};
use crate::log::log;
use crate::log_format::{self, Hex};
use crate::sync::SyncCall;
use crate::watchers;
use oxkeeper_client::{Batch, Delivery, WatcherId};
use std::ffi::{c_char, c_int};

impl Handle {
    /// Runs the callbacks of a delivery. Synchronous calls are skipped, see
    /// [`finish_sync_calls`].
    ///
    /// # Safety
    /// Called without a lock, and by one thread at a time.
    #[inline]
    pub unsafe fn deliver(&self, delivery: Delivery<'_>, scratch: &mut Scratch) {
        match delivery {
            Delivery::Completed(completion) => {
                // A tag of 0 means that nothing waits for this reply.
                if completion.tag != 0 && completion.tag & SYNCHRONOUS == 0 {
                    let xid = Hex(completion.xid.into());
                    let rc = completion.error.0;
                    let failed = i32::from(rc != 0);
                    log!(
                        self.common.log(),
                        Debug,
                        c"deserialize_response",
                        "Calling COMPLETION_{} for xid={xid} failed={failed} rc={rc}",
                        log_format::completion_type(completion.op).1
                    );

                    // SAFETY: the tag of an asynchronous request, which completes once.
                    unsafe {
                        Pending::from_tag(completion.tag).call(
                            &self.chroot,
                            rc,
                            completion.body,
                            scratch,
                        )
                    };
                }
            }
            Delivery::Watch(event) => {
                let path = scratch.string(event.path);
                for watcher in event.watchers {
                    // SAFETY: `path` is valid until the scratch is used again.
                    unsafe { self.call_watcher(*watcher, event.kind, event.state, path) };
                }
            }
            Delivery::Session(event) => {
                for watcher in event.watchers {
                    // SAFETY: a literal.
                    unsafe {
                        self.call_watcher(
                            *watcher,
                            crate::constants::ZOO_SESSION_EVENT,
                            event.state.code(),
                            c"".as_ptr(),
                        )
                    };
                }
            }
            Delivery::Closed => {}
        }
    }

    /// # Safety
    /// `path` is a NUL-terminated string.
    unsafe fn call_watcher(
        &self,
        watcher: WatcherId,
        kind: c_int,
        state: c_int,
        path: *const c_char,
    ) {
        if let (Some(function), context) = watchers::unpack_id(watcher) {
            // SAFETY: the application's function and context.
            unsafe { function(self.as_ptr(), kind, state, path, context) };
        }
    }
}

/// Completes the synchronous calls of a batch. Returns whether callbacks remain.
///
/// # Safety
/// All tags were created by this library.
pub unsafe fn finish_sync_calls(common: &SharedState, batch: &Batch) -> bool {
    let mut has_callbacks = false;
    for delivery in batch.iter() {
        match delivery {
            Delivery::Completed(completion) if completion.tag & SYNCHRONOUS != 0 => {
                let (number, _) = log_format::completion_type(completion.op);
                let xid = Hex(completion.xid.into());
                log!(
                    common.log(),
                    Debug,
                    c"process_sync_completion",
                    "Processing sync_completion with type={number} xid={xid} rc={}",
                    completion.error.0
                );

                // SAFETY: the caller is blocked until the call is finished, which happens once.
                unsafe { SyncCall::finish(completion.tag, completion.error.0, completion.body) };
            }
            Delivery::Completed(completion) => has_callbacks |= completion.tag != 0,
            Delivery::Session(_) | Delivery::Watch(_) => has_callbacks = true,
            Delivery::Closed => {}
        }
    }
    has_callbacks
}
