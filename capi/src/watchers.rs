//! Watcher ids. The 128-bit [`WatcherId`] holds the C function and its context, so that no lookup
//! table is needed.

use crate::handle::Handle;
use oxkeeper_client::WatcherId;
use std::ffi::{c_char, c_int, c_void};
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

/// `watcher_fn` of `zookeeper.h`, or null.
pub type WatcherFn = Option<
    unsafe extern "C-unwind" fn(
        zh: *mut Handle,
        kind: c_int,
        state: c_int,
        path: *const c_char,
        context: *mut c_void,
    ),
>;

/// `watcher_fn` of `zookeeper.h`, not null.
pub type Watcher = unsafe extern "C-unwind" fn(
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
pub unsafe extern "C-unwind" fn noop_watcher(
    _: *mut Handle,
    _: c_int,
    _: c_int,
    _: *const c_char,
    _: *mut c_void,
) {
}

/// Packs a function and its context into an id.
pub fn id(watcher: Watcher, context: *mut c_void) -> WatcherId {
    pack(watcher as usize, context)
}

fn pack(function: usize, context: *mut c_void) -> WatcherId {
    WatcherId((function as u128) << 64 | context.expose_provenance() as u128)
}

/// Unpacks the function and the context of an id.
pub fn unpack_id(id: WatcherId) -> (WatcherFn, *mut c_void) {
    let function = (id.0 >> 64) as usize;
    // SAFETY: an id is made by `id` from a function, or is 0, which is `None`.
    let function = unsafe { std::mem::transmute::<usize, WatcherFn>(function) };
    (function, std::ptr::with_exposed_provenance_mut(id.0 as u64 as usize))
}

/// The watcher and the context of a handle. It has no lock, which a `fork` could leave locked.
pub struct DefaultWatcher {
    function: AtomicUsize,
    context: AtomicPtr<c_void>,
}

impl DefaultWatcher {
    pub(crate) fn new(watcher: WatcherFn, context: *mut c_void) -> Self {
        Self {
            function: (watcher.unwrap_or(noop_watcher) as usize).into(),
            context: context.into(),
        }
    }

    pub(crate) fn id(&self) -> WatcherId {
        pack(self.function.load(Ordering::Acquire), self.context())
    }

    pub(crate) fn context(&self) -> *mut c_void {
        self.context.load(Ordering::Acquire)
    }

    pub(crate) fn set_context(&self, context: *mut c_void) {
        self.context.store(context, Ordering::Release);
    }

    /// Returns the previous function.
    pub(crate) fn replace(&self, watcher: WatcherFn) -> WatcherFn {
        let before = self.function.swap(watcher.unwrap_or(noop_watcher) as usize, Ordering::AcqRel);
        unpack_id(pack(before, std::ptr::null_mut())).0
    }
}
