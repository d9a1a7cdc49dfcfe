//! Decides whether a fully static program may use a shared library. `dlopen` gives such a program a
//! second glibc, which is initialised only for the calling thread and crashes on any other.

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether a thread has claimed the right to load libraries, or loading has been forbidden.
static IS_CLAIMED: AtomicBool = AtomicBool::new(false);

/// Denies shared libraries to all threads of a static program. The multi-threaded library would
/// load them on one thread and use them on another.
pub(crate) fn forbid_loading() {
    IS_CLAIMED.store(true, Ordering::Relaxed);
}

/// Returns whether this thread may load and use shared libraries. In a static program, only the
/// first thread that asks may.
pub(crate) fn try_claim_loading() -> bool {
    thread_local! {
        static IS_FIRST: bool = !IS_CLAIMED.swap(true, Ordering::Relaxed);
    }
    !is_static() || IS_FIRST.with(|is_first| *is_first)
}

/// Whether the executable is fully static, which means that it has no dynamic linker.
fn is_static() -> bool {
    const STATIC: c_int = 1;
    const DYNAMIC: c_int = 2;

    /// Stops at the first object, which is the executable.
    unsafe extern "C" fn classify(
        info: *mut libc::dl_phdr_info,
        _: usize,
        _: *mut c_void,
    ) -> c_int {
        // SAFETY: `dl_iterate_phdr` passes the program headers of a loaded object.
        let headers =
            unsafe { std::slice::from_raw_parts((*info).dlpi_phdr, (*info).dlpi_phnum.into()) };
        if headers.iter().any(|header| header.p_type == libc::PT_INTERP) { DYNAMIC } else { STATIC }
    }

    // `AT_BASE`, the address of the dynamic linker, is 0 in a static program. It is also 0 in a
    // dynamic program that was started as `ld.so PROGRAM`, so the program headers are checked too.
    // SAFETY: the callback ignores the pointer.
    unsafe {
        libc::getauxval(libc::AT_BASE) == 0
            && libc::dl_iterate_phdr(Some(classify), std::ptr::null_mut()) == STATIC
    }
}
