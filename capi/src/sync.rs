//! Requests whose caller blocks until the reply arrives. Only the threaded library exports
//! functions for them.

use crate::completion::SYNCHRONOUS;
use oxkeeper_client::SubmitError;
use std::ffi::c_int;
use std::sync::atomic::{AtomicU32, Ordering};

/// Turns the return code and the reply body of a request into the return code of the C function.
type Finish<'a> = dyn FnMut(c_int, &[u8]) -> c_int + 'a;

/// A blocked call. Its address, marked with [`SYNCHRONOUS`], is the tag of the request.
#[repr(align(8))]
pub struct SyncCall<'a> {
    finish: &'a mut Finish<'a>,
    rc: c_int,
    is_done: AtomicU32,
}

impl SyncCall<'_> {
    /// Completes the call with this tag and wakes its caller.
    ///
    /// # Safety
    /// The tag was created by [`call`], whose caller is still blocked.
    pub unsafe fn finish(tag: u64, rc: c_int, body: &[u8]) {
        let call = std::ptr::with_exposed_provenance_mut::<SyncCall<'static>>(
            (tag & !SYNCHRONOUS) as usize,
        );
        // SAFETY: the blocked caller keeps the call alive and does not access it before `is_done`
        // is set.
        unsafe {
            (*call).rc = ((*call).finish)(rc, body);
            let is_done = &raw const (*call).is_done;
            // The call may be freed after the store. The kernel only uses its address, so at worst
            // another waiter at the same address wakes spuriously.
            (*is_done).store(1, Ordering::Release);
            libc::syscall(libc::SYS_futex, is_done, libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG, 1);
        }
    }
}

/// Submits a request and blocks until its reply. `submit` receives the tag; `finish` runs on the
/// thread that reads from the server.
pub fn call(
    submit: impl FnOnce(u64) -> Result<(), SubmitError>,
    finish: &mut dyn FnMut(c_int, &[u8]) -> c_int,
) -> c_int {
    let mut call = SyncCall { finish, rc: 0, is_done: AtomicU32::new(0) };
    let call = &raw mut call;
    if let Err(refused) = submit(call.expose_provenance() as u64 | SYNCHRONOUS) {
        return refused.code().0;
    }
    // SAFETY: the call lives until this function returns; `rc` is read only after the atomic
    // `is_done` was set.
    unsafe {
        let is_done = &raw const (*call).is_done;
        while (*is_done).load(Ordering::Acquire) == 0 {
            // A futex, because `std::thread::park` would allocate for each thread of the
            // application.
            libc::syscall(
                libc::SYS_futex,
                is_done,
                libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG,
                0,
                std::ptr::null::<libc::timespec>(),
            );
        }
        (*call).rc
    }
}
