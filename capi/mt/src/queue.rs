//! The queue from the I/O thread to the callback thread.

use oxkeeper_capi::completion::Scratch;
use oxkeeper_capi::lock::{Condvar, Mutex, MutexGuard};
use oxkeeper_client::Batch;

/// The number of batches whose memory is kept for reuse.
const SPARE_BATCHES: usize = 4;

/// Completions and events for the callback thread. The queue is unbounded, so that the I/O thread
/// never waits for a callback.
#[derive(Default)]
pub(crate) struct Queue {
    inner: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Default)]
struct QueueState {
    /// The batches that the callback thread has not taken yet.
    batches: Vec<Batch>,
    /// Empty batches whose memory the I/O thread can reuse.
    spare: Vec<Batch>,
    /// Whether the I/O thread has exited, so that no further batch will come.
    is_closed: bool,
    /// Whether the callback thread is waiting on the condition variable.
    is_idle: bool,
    /// Whether a batch has been queued since the last [`Queue::release_buffers`].
    has_buffers: bool,
    /// Whether the callback thread should free its buffers before it waits again.
    is_release_due: bool,
}

impl Queue {
    /// Appends a batch and returns an empty one for reuse.
    pub(crate) fn push(&self, batch: Batch) -> Batch {
        let mut state = self.inner.lock();
        state.batches.push(batch);
        state.has_buffers = true;
        let spare = state.spare.pop().unwrap_or_default();
        self.wake(state);
        spare
    }

    /// Makes the callback thread free its buffers once it has run all callbacks.
    pub(crate) fn release_buffers(&self) {
        let mut state = self.inner.lock();
        if std::mem::take(&mut state.has_buffers) {
            state.is_release_due = true;
            self.wake(state);
        }
    }

    /// Returns a guard that closes the queue when it is dropped. The I/O thread holds it, so that
    /// the queue is closed even if a log callback terminates that thread.
    pub(crate) fn close_on_drop(&self) -> CloseGuard<'_> {
        CloseGuard(self)
    }

    fn wake(&self, mut state: MutexGuard<'_, QueueState>) {
        // Signalling costs a system call, so it is skipped unless the callback thread is waiting.
        let is_idle = std::mem::take(&mut state.is_idle);
        drop(state);
        if is_idle {
            self.changed.notify_one();
        }
    }

    /// Waits for batches and moves all of them to `taken`. The emptied batches that `taken` held
    /// before are kept for reuse. Returns `false` once the queue is closed and empty.
    ///
    /// If [`Queue::release_buffers`] has asked for it, this frees the callback thread's buffers
    /// before it waits.
    pub(crate) fn take(&self, taken: &mut Vec<Batch>, scratch: &mut Scratch) -> bool {
        scratch.trim();

        let mut state = self.inner.lock();
        for batch in taken.drain(..) {
            if state.spare.len() < SPARE_BATCHES {
                state.spare.push(batch);
            }
        }

        while state.batches.is_empty() {
            if state.is_closed {
                return false;
            }
            if std::mem::take(&mut state.is_release_due) {
                state.spare.clear();
                state.batches.shrink_to_fit();
                taken.shrink_to_fit();
                *scratch = Scratch::default();
            }

            state.is_idle = true;
            self.changed.wait(&mut state);
            state.is_idle = false;
        }

        std::mem::swap(taken, &mut state.batches);
        true
    }
}

/// See [`Queue::close_on_drop`].
pub(crate) struct CloseGuard<'a>(&'a Queue);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.inner.lock();
        state.is_closed = true;
        self.0.wake(state);
    }
}
