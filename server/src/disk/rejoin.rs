//! Frees memory while a member synchronises, so that it needs no more than it does to serve.

use crate::dispatch::dispatcher::Dispatcher;
use oxkeeper_kernel::return_freed_memory;
use oxkeeper_ledger::trim_interval_bytes;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::request::Now;

/// The approximate size of the batches in which Zab commits a DIFF.
const BATCH_BYTES: u64 = 4 << 20;

/// Replaces the tree by a placeholder, until the end of the transaction writer's current step.
///
/// Serving, elections and read-only mode all wait for a barrier behind that step. A reload, a
/// repair and a shutdown wait for the writer itself.
pub(super) fn release_tree(dispatcher: &Dispatcher) {
    debug_assert!(!dispatcher.services.status.get().is_serving());
    let placeholder = dispatcher.tree().placeholder();
    let old = std::mem::replace(&mut *dispatcher.tree_for_writing(), placeholder);

    // Other threads load the next tree, and cannot reuse the arenas of this one.
    drop(old);
    return_freed_memory();
}

/// Reports a barrier to the core, which may apply a batch of a DIFF in response.
pub(super) fn complete_barrier(dispatcher: &Dispatcher, now: Now, step: u64) {
    let before = dispatcher.tree().last_zxid();
    dispatcher.handle(now, [Input::Done { step }]);

    // Each batch has one barrier, and their numbers are consecutive.
    let is_trim_due = {
        let tree = dispatcher.tree();
        tree.last_zxid() > before && step.is_multiple_of(trim_interval_bytes(&tree) / BATCH_BYTES)
    };
    if is_trim_due && !dispatcher.orders_writes() {
        return_freed_memory();
    }
}
