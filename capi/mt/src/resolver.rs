//! Runs each DNS lookup on its own thread, so that an unresponsive name server delays neither pings
//! nor `zookeeper_close`. `getaddrinfo` cannot be interrupted, so that thread may outlive its
//! handle.
//!
//! A lookup has two *sides*, which share a `Slot`: the lookup thread, and the I/O thread that owns
//! the `Lookup`.

use crate::thread::Thread;
use crate::waker::Waker;
use oxkeeper_capi::connection::{BlockingTask, TaskResult};
use oxkeeper_capi::lock::Mutex;
use std::io;
use std::sync::Arc;

enum Progress {
    /// Both sides still use the slot. The waker wakes the I/O thread.
    Running(Arc<Waker>),
    /// The lookup thread has finished. The result is `None` once it has been taken, or if the
    /// thread could not be started.
    Done(Option<TaskResult>),
    /// The I/O thread has dropped the [`Lookup`].
    Abandoned,
}

/// A pointer to the [`Progress`] that both sides share. The side that finishes last frees it, which
/// is decided under the mutex. An `Arc` is not used, because an application's race detector cannot
/// see its counter.
#[derive(Clone, Copy)]
struct Slot(*mut Mutex<Progress>);

// SAFETY: it points to a mutex.
unsafe impl Send for Slot {}

impl Slot {
    /// Ends one side's use of the slot, and stores `last` as the progress. If the other side has
    /// already left, it frees the slot and returns true.
    ///
    /// # Safety
    /// Each of the two sides calls it once, as its last use.
    unsafe fn leave(self, last: Progress) -> bool {
        // SAFETY: the caller's promise.
        let mut progress = unsafe { (*self.0).lock() };
        if let Progress::Running(waker) = std::mem::replace(&mut *progress, last) {
            waker.wake();
            return false;
        }
        drop(progress);

        // SAFETY: the other side has left.
        drop(unsafe { Box::from_raw(self.0) });
        true
    }
}

/// A lookup in progress. Dropping it does not wait for the name server.
pub(crate) struct Lookup {
    slot: Slot,
    thread: Option<Thread>,
}

impl Lookup {
    pub(crate) fn start(task: BlockingTask, waker: Arc<Waker>) -> io::Result<Self> {
        let slot = Slot(Box::into_raw(Box::new(Mutex::new(Progress::Running(waker)))));
        let mut lookup = Self { slot, thread: None };

        // SAFETY: `finish` is called once: by the thread, or below if the thread cannot be started.
        let finish = move |result| _ = unsafe { slot.leave(Progress::Done(result)) };
        let thread = Thread::spawn(move || finish(Some(task.run())));
        lookup.thread = Some(thread.inspect_err(|_| finish(None))?);
        Ok(lookup)
    }

    pub(crate) fn take_result(&mut self) -> Option<TaskResult> {
        // SAFETY: this side has not left.
        match &mut *unsafe { (*self.slot.0).lock() } {
            Progress::Done(result) => result.take(),
            Progress::Running(_) | Progress::Abandoned => None,
        }
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        // SAFETY: the last use by this side.
        let is_done = unsafe { self.slot.leave(Progress::Abandoned) };

        // A thread that still waits for the name server is dropped, which detaches it.
        if let Some(thread) = self.thread.take()
            && is_done
        {
            thread.join();
        }
    }
}
