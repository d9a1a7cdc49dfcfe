//! The order of the locks: a reactor, a front, the core, the tree, a front's watches, a front's
//! inbox. No thread waits for a disk or a socket while it holds the core or the tree.
//!
//! Neither the compiler nor tests with little load find one kind of violation: a thread that holds
//! the tree and takes the core, or the tree again. The core's holder waits for the tree, and a
//! waiting writer keeps out new readers, so all three block for good. Builds with debug assertions
//! check this rule.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::{MutexGuard, PoisonError};

thread_local! {
    static HOLDS_TREE: Cell<bool> = const { Cell::new(false) };
}

/// Checks that this thread may take the core or the tree.
///
/// # Panics
/// In builds with debug assertions, if this thread holds the tree.
pub fn assert_without_tree() {
    debug_assert!(
        !HOLDS_TREE.get(),
        "a thread that holds the tree takes neither the core nor the tree again"
    );
}

/// A guard of the tree.
pub struct TreeGuard<G>(G);

impl<G> TreeGuard<G> {
    pub fn new(guard: G) -> Self {
        if cfg!(debug_assertions) {
            HOLDS_TREE.set(true);
        }
        Self(guard)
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

/// Returns the guard of a mutex. A panic ends the process (the release profile aborts), so
/// poisoning protects nothing.
pub fn unpoisoned<'a, T>(
    result: Result<MutexGuard<'a, T>, PoisonError<MutexGuard<'a, T>>>,
) -> MutexGuard<'a, T> {
    result.unwrap_or_else(PoisonError::into_inner)
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_holds_the_tree_is_caught() {
        let tree = std::sync::RwLock::new(1);
        assert_without_tree();
        let guard = TreeGuard::new(tree.read().expect("no thread has panicked"));
        assert_eq!(*guard, 1);
        assert!(std::panic::catch_unwind(assert_without_tree).is_err());
        drop(guard);
        assert_without_tree();
    }
}
