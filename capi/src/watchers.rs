//! Watcher ids. The 128-bit [`WatcherId`] holds the C function and its context, so that no lookup
//! table is needed.

use crate::handle::Handle;
use oxkeeper_client::WatcherId;
use std::ffi::{c_char, c_int, c_void};

/// `watcher_fn` of `zookeeper.h`, or null.
pub type WatcherFn = Option<
    unsafe extern "C" fn(
        zh: *mut Handle,
        kind: c_int,
        state: c_int,
        path: *const c_char,
        context: *mut c_void,
    ),
>;

/// `watcher_fn` of `zookeeper.h`, not null.
pub type Watcher = unsafe extern "C" fn(
    zh: *mut Handle,
    kind: c_int,
    state: c_int,
    path: *const c_char,
    context: *mut c_void,
);

/// Ignores the event. It is the default watcher of handles that were created without one.
///
/// # Safety
/// Always safe: the arguments are not used.
pub unsafe extern "C" fn no_watcher(
    _: *mut Handle,
    _: c_int,
    _: c_int,
    _: *const c_char,
    _: *mut c_void,
) {
}

/// Packs a function and its context into an id.
pub fn id(watcher: Watcher, context: *mut c_void) -> WatcherId {
    WatcherId((watcher as usize as u128) << 64 | context.expose_provenance() as u128)
}

/// Unpacks the function and the context of an id.
pub fn parts(id: WatcherId) -> (WatcherFn, *mut c_void) {
    let function = (id.0 >> 64) as usize;
    // SAFETY: an id is made by `id` from a function, or is 0, which is `None`.
    let function = unsafe { std::mem::transmute::<usize, WatcherFn>(function) };
    (function, std::ptr::with_exposed_provenance_mut(id.0 as u64 as usize))
}
