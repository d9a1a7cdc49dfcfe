//! Runs fsyncs concurrently, so that several take about as long as one.
//!
//! On a simulated disk they run one after another, in a repeatable order. That hides no outcome: a
//! simulated power cut keeps any part of what was not fsynced, and a failure does not stop the
//! later tasks.

use std::thread::{self, Scope};

/// The most tasks that [`map`] runs at a time, each on its own thread.
const MAX_THREADS: usize = 16;

/// Runs two tasks, and returns their results when both have finished.
pub(crate) fn join<A, B: Send>(
    is_simulated: bool,
    first: impl FnOnce() -> A,
    second: impl Fn() -> B + Sync,
) -> (A, B) {
    thread::scope(|scope| {
        let finish = start(scope, is_simulated, &second);
        (first(), finish())
    })
}

/// Runs a task for each item, and returns the results in the same order.
pub(crate) fn map<I: Sync, T: Send>(
    is_simulated: bool,
    items: &[I],
    task: impl Fn(&I) -> T + Sync,
) -> Vec<T> {
    let mut results = Vec::with_capacity(items.len());
    for batch in items.chunks(MAX_THREADS) {
        thread::scope(|scope| {
            let task = &task;
            let started: Vec<_> =
                batch.iter().map(|item| start(scope, is_simulated, move || task(item))).collect();
            results.extend(started.into_iter().map(|finish| finish()));
        });
    }
    results
}

/// Starts a task on a thread, and returns the function that waits for its result. That function
/// runs the task itself if the disk is simulated, or the process has reached its limit of threads.
fn start<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    is_simulated: bool,
    task: impl FnOnce() -> T + Copy + Send + 'scope,
) -> impl FnOnce() -> T {
    let thread = (!is_simulated).then(|| thread::Builder::new().spawn_scoped(scope, task));
    move || match thread {
        Some(Ok(thread)) => thread.join().expect("an fsync does not panic"),
        Some(Err(_)) | None => task(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Barrier, Mutex};

    #[test]
    fn tasks_overlap_on_a_real_disk() {
        let barrier = Barrier::new(2);
        let meet = |number: &usize| {
            barrier.wait();
            *number
        };
        assert_eq!(join(false, || meet(&1), || meet(&2)), (1, 2));

        let numbers: Vec<_> = (0..2 * MAX_THREADS + 2).collect();
        assert_eq!(map(false, &numbers, meet), numbers);
    }

    #[test]
    fn tasks_keep_their_order_on_a_simulated_disk() {
        let order = Mutex::new(Vec::new());
        let note = |number: &usize| order.lock().unwrap().push(*number);
        join(true, || note(&1), || note(&2));
        map(true, &[3, 4, 5], note);
        assert_eq!(*order.lock().unwrap(), [1, 2, 3, 4, 5]);
    }
}
