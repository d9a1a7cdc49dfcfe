//! Keeps threads out of the GSSAPI library while the process exits. The library's exit handlers
//! destroy its locks, and a thread that uses them afterwards aborts the process.
//!
//! A *use* is a period in which a thread may run code of the library; an [`ExitGuard`] counts it.
//! Our exit handler runs before those of the library. It refuses new uses, and waits for the
//! current ones to end.
//!
//! The exit of a thread is a use too, because the library then frees its thread-specific data.
//! pthreads runs such destructors in *rounds*: it calls the destructor of each key that has a
//! value, in no defined order, and starts another round if a destructor has set a value again.

use crate::KerberosError;
use libc::{c_int, c_void, pthread_key_t};
use std::ptr::{null_mut, without_provenance};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The number of current uses. The bit [`EXITING`] is set in it once the process exits.
static USES: AtomicU32 = AtomicU32::new(0);
const EXITING: u32 = 1 << 31;

/// How long the exit handler waits for uses. Only calls that wait for a KDC take longer.
const EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// A use of the library, for which the exit handler waits.
pub(crate) struct ExitGuard(());

impl ExitGuard {
    /// Returns `None` if the process is exiting.
    pub(crate) fn begin() -> Option<Self> {
        // Initialise `THREAD`, so that its destructor runs when this thread exits. `try_with` fails
        // only if that destructor has started, and then the exit already counts as a use.
        let _ = THREAD.try_with(|_| ());
        Self::count()
    }

    fn count() -> Option<Self> {
        // The guard is created first, so that dropping it undoes the increment if the use is
        // refused.
        let in_use = Self(());
        (USES.fetch_add(1, Ordering::SeqCst) & EXITING == 0).then_some(in_use)
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        USES.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A marker in each thread that has used the library. Its destructor begins the use that covers the
/// thread's exit, and `round_is_over` ends that use.
struct Thread;

thread_local! {
    static THREAD: Thread = const { Thread };
}

impl Drop for Thread {
    fn drop(&mut self) {
        match ExitGuard::count() {
            Some(in_use) => {
                std::mem::forget(in_use);
                set_round(1);
            }
            // The process is exiting, so the library's thread destructor must not run. Sleep until
            // the process is gone. The sleep is finite in case an exit handler joins this thread.
            None => std::thread::sleep(Duration::from_secs(1)),
        }
    }
}

/// Our pthread key, whose value is the number of the destructor round. The library keeps its own
/// thread data under such keys. Their destructors run after those of all `thread_local!` values.
static KEY: OnceLock<pthread_key_t> = OnceLock::new();

/// Schedules [`round_is_over`] for the next round of this thread's destructors.
fn set_round(round: usize) {
    if let Some(key) = KEY.get() {
        // SAFETY: the key exists, and nobody follows the pointer. Without memory for it, the use
        // lasts until the end of the process.
        unsafe { libc::pthread_setspecific(*key, without_provenance(round)) };
    }
}

/// The destructor of [`KEY`]. In the second round, it ends the use that `Thread::drop` has begun.
extern "C" fn round_is_over(round: *mut c_void) {
    if round.addr() == 1 {
        // The library's destructor may run later in this round, so wait for the next round.
        set_round(2);
    } else {
        drop(ExitGuard(()));
    }
}

/// Makes the exit of the process wait until the library is no longer in use. Exit handlers run in
/// reverse order, so call this after the library is loaded.
pub(crate) fn install_exit_handler() -> Result<(), KerberosError> {
    let mut key = 0;
    // SAFETY: the functions are this program's, and have the types that are asked for.
    let is_installed = unsafe {
        libc::pthread_key_create(&mut key, Some(round_is_over)) == 0
            && on_exit(wait_for_uses, null_mut()) == 0
    };
    KEY.get_or_init(|| key);
    if is_installed {
        Ok(())
    } else {
        Err(KerberosError::Missing("cannot register an exit handler".to_owned()))
    }
}

#[cfg(target_env = "gnu")]
unsafe extern "C" {
    fn on_exit(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void) -> c_int;
}

/// Always fails. Only glibc has `on_exit`, which passes the exit code to the handler. The other
/// targets cannot use the library anyway: a static binary cannot load it, and macOS has a different
/// one.
#[cfg(not(target_env = "gnu"))]
unsafe fn on_exit(_: extern "C" fn(c_int, *mut c_void), _: *mut c_void) -> c_int {
    -1
}

/// The exit handler: refuses new uses, and waits until other threads have ended theirs.
extern "C" fn wait_for_uses(status: c_int, _: *mut c_void) {
    // `exit` drops the `thread_local!` values of the calling thread, but runs no pthread
    // destructors. So this thread may have begun a use that never ends, and must not wait for it.
    // SAFETY: the key exists.
    let has_own_use =
        KEY.get().is_some_and(|key| !unsafe { libc::pthread_getspecific(*key) }.is_null());
    let uses_when_idle = EXITING + u32::from(has_own_use);
    USES.fetch_or(EXITING, Ordering::SeqCst);

    let begin = Instant::now();
    while USES.load(Ordering::SeqCst) != uses_when_idle {
        if begin.elapsed() >= EXIT_TIMEOUT {
            // A thread is waiting for a KDC inside the library, and cannot be interrupted. Exit
            // immediately, so that the library's exit handlers do not run.
            // SAFETY: null stands for all streams of C. Rust's own are flushed before exit handlers
            // run.
            unsafe {
                libc::fflush(null_mut());
                libc::_exit(status);
            }
        }
        std::thread::sleep(Duration::from_micros(100));
    }
}
