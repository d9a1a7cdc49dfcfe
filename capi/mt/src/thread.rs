//! A wrapper around a plain pthread. `std::thread` is not used for three reasons: its stack is
//! smaller than C callbacks expect, it aborts if a callback calls `pthread_exit`, and it shares
//! memory in ways that an application's race detector cannot follow.

use std::ffi::{c_int, c_void};
use std::mem::{ManuallyDrop, MaybeUninit};
use std::{io, ptr};

unsafe extern "C" {
    /// Unlike the declaration in the `libc` crate, it takes a function that may unwind.
    fn pthread_create(
        thread: *mut libc::pthread_t,
        attributes: *const libc::pthread_attr_t,
        run: unsafe extern "C-unwind" fn(*mut c_void) -> *mut c_void,
        argument: *mut c_void,
    ) -> c_int;
}

/// A thread that is detached when this is dropped.
pub(crate) struct Thread(libc::pthread_t);

// SAFETY: any thread may use the id, which is a pointer with musl.
unsafe impl Send for Thread {}

impl Thread {
    pub(crate) fn spawn<F: FnOnce() + Send + 'static>(work: F) -> io::Result<Self> {
        unsafe extern "C-unwind" fn run<F: FnOnce()>(work: *mut c_void) -> *mut c_void {
            // SAFETY: `spawn` has given the box to this thread.
            unsafe { Box::from_raw(work.cast::<F>())() };
            ptr::null_mut()
        }

        let mut thread = MaybeUninit::uninit();
        let work = Box::into_raw(Box::new(work));
        // SAFETY: the box goes to the new thread, or is freed here if there is none.
        unsafe {
            match pthread_create(thread.as_mut_ptr(), ptr::null(), run::<F>, work.cast()) {
                0 => Ok(Self(thread.assume_init())),
                errno => {
                    drop(Box::from_raw(work));
                    Err(io::Error::from_raw_os_error(errno))
                }
            }
        }
    }

    pub(crate) fn is_current(&self) -> bool {
        // SAFETY: no pointers.
        unsafe { libc::pthread_equal(self.0, libc::pthread_self()) != 0 }
    }

    pub(crate) fn join(self) {
        // SAFETY: the thread has been neither joined nor detached.
        unsafe { libc::pthread_join(ManuallyDrop::new(self).0, ptr::null_mut()) };
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        // SAFETY: the thread has been neither joined nor detached.
        unsafe { libc::pthread_detach(self.0) };
    }
}
