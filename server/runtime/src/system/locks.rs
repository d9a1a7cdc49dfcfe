//! Checks the lock order, and lets long jobs yield to waiting threads.
//!
//! The order is: a reactor, its front, the core, the tree, a front's watches, a front's inbox. No
//! thread may block on a disk or socket while holding the core or the tree.
//!
//! One violation shows only under load: locking the core, or the tree again, while holding the
//! tree. A waiting writer blocks new readers of the tree, including the core's holder, so three
//! threads can deadlock. Debug builds assert against this.

use crate::system::lock_profile::{Lock, Timed};
use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

pub use oxkeeper_base::unpoisoned;

thread_local! {
    static HOLDS_TREE: Cell<bool> = const { Cell::new(false) };
}

/// Checks that this thread may take the core or the tree.
///
/// # Panics
/// In builds with debug assertions, if this thread holds the tree.
#[inline]
pub fn assert_tree_not_locked() {
    debug_assert!(
        !HOLDS_TREE.get(),
        "lock order: a thread that holds the tree lock must not lock the core or the tree"
    );
}

/// A guard of the tree lock. In debug builds, it records that this thread holds the tree.
pub struct TreeGuard<G>(Timed<G>);

impl<G> TreeGuard<G> {
    #[inline]
    #[track_caller]
    pub fn new(guard: G) -> Self {
        if cfg!(debug_assertions) {
            HOLDS_TREE.set(true);
        }
        Self(Timed::new(Lock::Tree, guard))
    }
}

impl<G> Drop for TreeGuard<G> {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            HOLDS_TREE.set(false);
        }
    }
}

impl<G: Deref> Deref for TreeGuard<G> {
    type Target = G::Target;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<G: DerefMut> DerefMut for TreeGuard<G> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

/// The threads that wait for locks.
///
/// The locks of the standard library are not fair. A thread that works in slices would take its
/// lock again long before a waiting one has woken up, and so hold it for all of its work after all.
#[derive(Default)]
pub struct Waiters {
    /// The total number of waits that have begun.
    started: AtomicU64,
    /// The total number of waits that have ended with the lock acquired.
    finished: AtomicU64,
}

impl Waiters {
    /// Limit on yielding, because the waiters may be blocked by a third thread.
    const MAX_YIELD: Duration = Duration::from_millis(20);
    const POLL_INTERVAL: Duration = Duration::from_micros(20);

    /// Calls `lock`, and counts this thread as waiting until it returns.
    #[cold]
    pub fn wait<G>(&self, lock: impl FnOnce() -> G) -> G {
        self.started.fetch_add(1, Ordering::Relaxed);
        let guard = lock();
        self.finished.fetch_add(1, Ordering::Relaxed);
        guard
    }

    /// Blocks until as many threads have acquired their locks as are waiting now.
    #[inline]
    pub fn yield_to_waiters(&self) {
        let waiting = self.started.load(Ordering::Relaxed);
        let has_waiters = || self.finished.load(Ordering::Relaxed) < waiting;
        if has_waiters() {
            let since = Instant::now();
            while has_waiters() && since.elapsed() < Self::MAX_YIELD {
                std::thread::sleep(Self::POLL_INTERVAL);
            }
        }
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    fn locking_while_holding_the_tree_lock_panics() {
        let tree = std::sync::RwLock::new(1);
        assert_tree_not_locked();
        let guard = TreeGuard::new(tree.read().expect("no thread has panicked"));
        assert_eq!(*guard, 1);
        assert!(std::panic::catch_unwind(assert_tree_not_locked).is_err());
        drop(guard);
        assert_tree_not_locked();
    }
}
