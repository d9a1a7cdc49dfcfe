//! Shares the results of expensive set-up between the tests of one process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

/// A map whose values are computed once. Different keys are computed concurrently.
pub struct OnceMap<V> {
    cells: Mutex<BTreeMap<String, Arc<OnceLock<Arc<V>>>>>,
}

impl<V> OnceMap<V> {
    pub const fn empty() -> Self {
        OnceMap { cells: Mutex::new(BTreeMap::new()) }
    }

    /// If `init` panics, the next caller runs its own.
    pub fn get_or_init(&self, key: String, init: impl FnOnce() -> V) -> Arc<V> {
        let cell = self.cells.lock().expect("no panic").entry(key).or_default().clone();
        cell.get_or_init(|| Arc::new(init())).clone()
    }
}
