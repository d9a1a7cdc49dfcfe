//! Looks up names on a thread of its own, so that a silent name server holds up neither pings nor a
//! close. `getaddrinfo` cannot be interrupted, so that thread may outlive its handle.

use crate::thread::Thread;
use crate::waker::Waker;
use oxkeeper_capi::connection::{BlockingTask, TaskResult};
use oxkeeper_capi::lock::Mutex;
use std::io;
use std::sync::Arc;

enum Progress {
    Running(Arc<Waker>),
    Done(Option<TaskResult>),
    Abandoned,
}

/// The address of a lookup's progress. The side that finishes last frees it. This is decided under
/// the lock, because race detectors cannot see the counter of an `Arc`.
#[derive(Clone, Copy)]
struct Slot(*mut Mutex<Progress>);

// SAFETY: it points to a mutex.
unsafe impl Send for Slot {}

impl Slot {
    /// Ends the use by one side, and returns whether the other side had finished.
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

        // SAFETY: it is called by the thread, or here if there is none.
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
        if let Some(thread) = self.thread.take().filter(|_| is_done) {
            thread.join();
        }
    }
}
