//! The life cycle of a handle, and the process that owns its session. The state of the session is
//! in `status.rs`.
//!
//! ```text
//! Open --first zookeeper_close--> Closing --last callback has returned--> Closed
//! ```
//!
//! Each transition happens once, however often and from wherever the handle is closed.

use oxkeeper_client::SubmitError;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};

/// Where a handle is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Requests are accepted, and events are queued.
    Open = 0,
    /// Requests are refused, and no event is queued any more. The remaining callbacks run and may
    /// use the handle.
    Closing = 1,
    /// No callback runs any more. The memory is freed when the last call leaves the library.
    Closed = 2,
}

/// The number of forks between the process that created the first handle and this one.
static FORKS: AtomicU32 = AtomicU32::new(0);

extern "C" fn count_fork() {
    FORKS.fetch_add(1, Ordering::Relaxed);
}

/// The stage and the owner of a handle. It has no lock, which a `fork` could leave locked.
pub struct Lifecycle {
    /// A [`Stage`] as a number.
    stage: AtomicU8,
    /// The value of `FORKS` in the owning process. A forked child has a higher value.
    owner_forks: AtomicU32,
    owner_pid: AtomicU32,
}

impl Lifecycle {
    /// Begins the life of a handle that the calling process owns.
    pub(crate) fn open() -> Self {
        static IS_COUNTING: AtomicBool = AtomicBool::new(false);
        // Racing threads may register the handler more than once, so that a fork is counted several
        // times. That does no harm, because counts are only compared for equality.
        // SAFETY: the handler is async-signal-safe.
        if !IS_COUNTING.load(Ordering::Acquire)
            && unsafe { libc::pthread_atfork(None, None, Some(count_fork)) } == 0
        {
            IS_COUNTING.store(true, Ordering::Release);
        }

        Self {
            stage: AtomicU8::new(Stage::Open as u8),
            owner_forks: AtomicU32::new(FORKS.load(Ordering::Relaxed)),
            owner_pid: AtomicU32::new(std::process::id()),
        }
    }

    /// Returns the current stage.
    pub fn stage(&self) -> Stage {
        match self.stage.load(Ordering::Acquire) {
            0 => Stage::Open,
            1 => Stage::Closing,
            _ => Stage::Closed,
        }
    }

    /// Checks whether the handle accepts requests.
    ///
    /// # Errors
    /// It is being closed.
    pub fn check_open(&self) -> Result<(), SubmitError> {
        if self.stage() == Stage::Open { Ok(()) } else { Err(SubmitError::Closing) }
    }

    /// Moves from `Open` to `Closing`. Returns false if another call has done so.
    pub fn begin_close(&self) -> bool {
        self.advance(Stage::Open, Stage::Closing)
    }

    /// Moves from `Closing` to `Closed`. Returns false if another call has done so.
    pub(crate) fn finish_close(&self) -> bool {
        self.advance(Stage::Closing, Stage::Closed)
    }

    fn advance(&self, from: Stage, to: Stage) -> bool {
        self.stage
            .compare_exchange(from as u8, to as u8, Ordering::AcqRel, Ordering::Acquire)
            .is_ok()
    }

    /// Returns whether the caller is a forked child of the owner, without a system call.
    pub fn is_inherited(&self) -> bool {
        self.owner_forks.load(Ordering::Relaxed) != FORKS.load(Ordering::Relaxed)
    }

    /// Returns whether the calling process owns the session.
    ///
    /// Unlike [`Self::is_inherited`], this also compares the process id, which costs a system call.
    /// It is therefore correct even if the fork has not been counted: after `_Fork`, which runs no
    /// fork handlers, and in a fork handler that runs before this library's.
    pub fn is_owner(&self) -> bool {
        !self.is_inherited() && self.owner_pid.load(Ordering::Relaxed) == std::process::id()
    }

    /// Makes a forked child the owner.
    pub(crate) fn adopt(&self) {
        if self.is_inherited() {
            self.owner_forks.store(FORKS.load(Ordering::Relaxed), Ordering::Relaxed);
            self.owner_pid.store(std::process::id(), Ordering::Relaxed);
        }
    }
}
