//! Frees memory while a member synchronises with its leader, so that it needs no more memory for
//! that than for serving.
//!
//! A *step* is a disk operation of a role change, which the transaction writer executes in queue
//! order. A *barrier* is a numbered step that does nothing but tell the core that all earlier work
//! in the queue is done.

use crate::dispatch::dispatcher::Dispatcher;
use oxkeeper_kernel::return_freed_memory;
use oxkeeper_ledger::trim_interval_bytes;
use oxkeeper_replica::core::Input;
use oxkeeper_replica::wire::request::Now;

/// The approximate size of the batches in which a learner applies the transactions of a DIFF.
const BATCH_BYTES: u64 = 4 << 20;

/// Replaces the tree by a placeholder, until the end of the transaction writer's current step.
///
/// Nothing can use the placeholder by mistake. Before the core serves, starts an election or enters
/// read-only mode, it waits for a barrier that is queued behind this step. A reload, a repair and a
/// shutdown wait for the writer itself.
pub(super) fn release_tree(dispatcher: &Dispatcher) {
    debug_assert!(!dispatcher.services.status.get().is_serving());
    let placeholder = dispatcher.tree().placeholder();
    let old = std::mem::replace(&mut *dispatcher.tree_for_writing(), placeholder);

    // Other threads load the next tree, and allocate from other arenas. They could not reuse the
    // memory of this tree, so it is returned to the system.
    drop(old);
    return_freed_memory();
}

/// Tells the core that the barrier with the number `step` has been reached. The core may apply a
/// batch of a DIFF in response. From time to time this also *trims*: it returns freed heap memory
/// to the system.
pub(super) fn complete_barrier(dispatcher: &Dispatcher, now: Now, step: u64) {
    let before = dispatcher.tree().last_zxid();
    dispatcher.handle(now, [Input::Done { step }]);

    // Each batch of a DIFF has one barrier, and barriers are numbered consecutively. Trimming at
    // every n-th barrier therefore trims about once per n times `BATCH_BYTES` of transactions.
    let is_trim_due = {
        let tree = dispatcher.tree();
        tree.last_zxid() > before && step.is_multiple_of(trim_interval_bytes(&tree) / BATCH_BYTES)
    };
    if is_trim_due && !dispatcher.orders_writes() {
        return_freed_memory();
    }
}
