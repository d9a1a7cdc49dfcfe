//! Splits large admin reports into bounded slices of work. Locks are released between slices, so
//! that listing millions of watches or znodes does not stall clients.

use std::time::Duration;

/// The budget of a slice, in items; a long path counts as several items. A slice of this size takes
/// less than a millisecond.
pub(super) const ITEMS_PER_SLICE: usize = 2048;
/// Long enough for a thread that has been woken to run.
const PAUSE: Duration = Duration::from_micros(50);

/// Calls `slice` with a cursor and a budget until it returns no further cursor. `slice` must take
/// and release the locks that it needs, and the caller must hold none.
pub(super) fn walk<C>(first: C, mut slice: impl FnMut(C, &mut usize) -> Option<C>) {
    let mut cursor = first;
    while let Some(next) = slice(cursor, &mut { ITEMS_PER_SLICE }) {
        cursor = next;
        pause();
    }
}

/// Lets other threads take the lock between two slices.
///
/// The standard library's locks are not fair. Releasing one wakes a waiter, but this thread would
/// take the lock again before that one runs, slice after slice.
pub(super) fn pause() {
    std::thread::sleep(PAUSE);
}
