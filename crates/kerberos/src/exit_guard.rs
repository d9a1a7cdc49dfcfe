//! Keeps threads out of the GSSAPI library while the process exits. The library's exit handlers
//! destroy its locks, and a thread that uses them afterwards aborts the process.

use crate::KerberosError;
use libc::{c_int, c_void, pthread_key_t};
use std::ptr::{null_mut, without_provenance};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// Number of uses under way, and [`EXITING`].
static USES: AtomicU32 = AtomicU32::new(0);
const EXITING: u32 = 1 << 31;

/// How long the exit handler waits for uses. Only calls that wait for a KDC take longer.
const EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// A use of the library, for which the exit handler waits.
pub(crate) struct ExitGuard(());

impl ExitGuard {
    /// Returns `None` if the process is exiting.
    pub(crate) fn begin() -> Option<Self> {
        // Fails only while the thread ends, and then it is counted already.
        let _ = THREAD.try_with(|_| ());
        Self::count()
    }

    fn count() -> Option<Self> {
        let in_use = Self(());
        (USES.fetch_add(1, Ordering::SeqCst) & EXITING == 0).then_some(in_use)
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        USES.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Exists in each thread that has used the library. When such a thread ends, the library frees its
/// data of the thread, which is a use, too.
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
            // The process ends first, unless an exit handler waits for this thread.
            None => std::thread::sleep(Duration::from_secs(1)),
        }
    }
}

/// Thread-specific data of pthreads, which the library has, too. It is freed after all
/// `thread_local!`, in rounds without an order.
static KEY: OnceLock<pthread_key_t> = OnceLock::new();

/// Schedules [`round_is_over`] for the next round of this thread's destructors.
fn set_round(round: usize) {
    if let Some(key) = KEY.get() {
        // SAFETY: the key exists, and nobody follows the pointer. Without memory for it, the use
        // lasts until the end of the process.
        unsafe { libc::pthread_setspecific(*key, without_provenance(round)) };
    }
}

extern "C" fn round_is_over(round: *mut c_void) {
    if round.addr() == 1 {
        // The library's data may come later in this round.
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

/// Other systems do not tell a handler the exit code. They do not have the library either: a
/// static program cannot load it, and macOS has another one.
#[cfg(not(target_env = "gnu"))]
unsafe fn on_exit(_: extern "C" fn(c_int, *mut c_void), _: *mut c_void) -> c_int {
    -1
}

/// The exit handler.
extern "C" fn wait_for_uses(status: c_int, _: *mut c_void) {
    // The data of `thread_local!` is dropped on the thread that ends the process, but not that of
    // pthreads.
    // SAFETY: the key exists.
    let own = KEY.get().is_some_and(|key| !unsafe { libc::pthread_getspecific(*key) }.is_null());
    let nobody_else = EXITING + u32::from(own);
    USES.fetch_or(EXITING, Ordering::SeqCst);

    let begin = Instant::now();
    while USES.load(Ordering::SeqCst) != nobody_else {
        if begin.elapsed() >= EXIT_TIMEOUT {
            // A thread waits for a KDC, and nothing can stop it. So the library's handlers must not
            // run.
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
