//! Defers SIGINT and SIGTERM, so that a command can report what it has done before the process
//! exits. A second signal is not deferred.

use crate::failure::Failure;
use oxkeeper_kernel::process::ignores;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::{flag, low_level};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, LazyLock};

struct Flags {
    is_fatal: Arc<AtomicBool>,
    /// The deferred signal, or 0.
    received: Arc<AtomicUsize>,
}

/// Handlers cannot be removed again, so they take the default action while nothing is deferred.
static FLAGS: LazyLock<Flags> = LazyLock::new(|| {
    let flags = Flags { is_fatal: Arc::new(AtomicBool::new(true)), received: Arc::default() };
    // A shell starts background jobs with SIGINT ignored, and a handler would undo that.
    for signal in [SIGINT, SIGTERM].into_iter().filter(|signal| !ignores(*signal)) {
        // Actions run in this order. If the first cannot be registered, the signal stays fatal.
        let _ = flag::register_conditional_default(signal, flags.is_fatal.clone())
            .and_then(|_| flag::register(signal, flags.is_fatal.clone()))
            .and_then(|_| flag::register_usize(signal, flags.received.clone(), signal as usize));
    }
    flags
});

/// Signals are deferred while this exists. Dropping it lets one that has arrived kill the process,
/// so that a script does not continue with its next command.
pub struct Interrupt(&'static Flags);

impl Interrupt {
    pub fn defer() -> Self {
        FLAGS.is_fatal.store(false, SeqCst);
        Self(&FLAGS)
    }

    /// Fails if a signal has arrived.
    pub fn check(&self) -> Result<(), Failure> {
        match self.0.received.load(SeqCst) {
            0 => Ok(()),
            _ => Err(Failure::refused("Interrupted by a signal")),
        }
    }
}

impl Drop for Interrupt {
    fn drop(&mut self) {
        self.0.is_fatal.store(true, SeqCst);
        if let signal @ 1.. = self.0.received.load(SeqCst) {
            let _ = low_level::emulate_default_handler(signal as i32);
        }
    }
}
