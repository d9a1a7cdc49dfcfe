//! Helpers that every layer shares. This crate is pure and has no dependencies.

#![forbid(unsafe_code)]

pub mod duration;
pub mod escape;
pub mod failure;
pub mod log_limiter;

use std::sync::{LockResult, PoisonError};

/// Returns the guard of a lock, even if another thread panicked while holding it. A panic exits the
/// process (the release profile aborts), so poisoning protects nothing.
#[inline]
pub fn unpoisoned<R: Poisonable>(result: R) -> R::Guard {
    result.into_guard()
}

/// Implemented only by [`LockResult`]. The trait exists for type inference: if [`unpoisoned`] took
/// a `LockResult<T>`, then in `f(&mut unpoisoned(..))` the compiler would infer `T` from the
/// parameter of `f` instead of dereferencing the guard.
pub trait Poisonable {
    /// What the lock or the wait returns.
    type Guard;

    /// See [`unpoisoned`].
    fn into_guard(self) -> Self::Guard;
}

impl<T> Poisonable for LockResult<T> {
    type Guard = T;

    #[inline]
    fn into_guard(self) -> T {
        self.unwrap_or_else(PoisonError::into_inner)
    }
}
