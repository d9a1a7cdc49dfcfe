//! Requests whose caller blocks until the reply arrives. Only the threaded library exports
//! functions for them.

use crate::completion::SYNCHRONOUS;
use oxkeeper_client::SubmitError;
use std::ffi::c_int;
use std::mem::MaybeUninit;

const PTHREAD_CANCEL_DISABLE: c_int = 1;

// Missing from the `libc` crate.
unsafe extern "C-unwind" {
    fn pthread_setcancelstate(state: c_int, before: *mut c_int) -> c_int;
    safe fn pthread_testcancel();
}

/// Turns the return code and the reply body of a request into the return code of the C function.
type Finish<'a> = dyn FnMut(c_int, &[u8]) -> c_int + 'a;

/// A blocked call. Its address, marked with [`SYNCHRONOUS`], is the tag of the request.
#[repr(align(8))]
pub struct SyncCall<'a> {
    finish: &'a mut Finish<'a>,
    rc: c_int,
    /// Posted when the reply has been processed. It is a POSIX semaphore, because an application's
    /// race detector can see those, unlike futexes.
    done: MaybeUninit<libc::sem_t>,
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
        // SAFETY: the blocked caller keeps the call alive and does not access it before `done`
        // is posted.
        unsafe {
            (*call).rc = ((*call).finish)(rc, body);
            libc::sem_post((&raw mut (*call).done).cast());
        }
    }
}

/// Submits a request and blocks until its reply. `submit` receives the tag; `finish` runs on the
/// thread that reads from the server.
pub fn call(
    submit: impl FnOnce(u64) -> Result<(), SubmitError>,
    finish: &mut dyn FnMut(c_int, &[u8]) -> c_int,
) -> c_int {
    let mut call = SyncCall { finish, rc: 0, done: MaybeUninit::uninit() };
    let call = &raw mut call;

    // A pending cancellation takes effect here, and cancellation is disabled during the call. The
    // I/O thread will hold a pointer into this stack frame, which a cancellation would destroy.
    pthread_testcancel();
    let mut cancel_state = 0;

    // SAFETY: the call lives until this function returns; `rc` is read only after `done` was
    // posted.
    unsafe {
        pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &mut cancel_state);
        let done = (&raw mut (*call).done).cast();
        libc::sem_init(done, 0, 0);

        match submit(call.expose_provenance() as u64 | SYNCHRONOUS) {
            // Only a signal makes the wait fail.
            Ok(()) => while libc::sem_wait(done) != 0 {},
            Err(error) => (*call).rc = error.code().0,
        }

        libc::sem_destroy(done);
        pthread_setcancelstate(cancel_state, &mut cancel_state);
        (*call).rc
    }
}
