//! Estimates how much of the memory limit the tree leaves free, and reports it to flow control.
//! Flow control derives from it the *ceiling*: the amount of unsent output above which even clients
//! that steadily read their large responses are disconnected.

use oxkeeper_kernel::resources;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_tree::Tree;
use rustix::process::{Resource, getrlimit};

const INTERVAL_MS: u64 = 1000;
/// Estimated overhead of a znode, and of a session with its connection.
const ZNODE_BYTES: u64 = 64;
const SESSION_BYTES: u64 = 2048;

pub(super) struct FreeMemory {
    /// The memory limit of the process. `None` if it is unknown, or if an explicit
    /// `oxkeeper.maxUnsentBytes` sets the ceiling.
    limit_bytes: Option<u64>,
    /// The monotonic instant at which the next report is due.
    next_ms: u64,
}

impl FreeMemory {
    pub(super) fn new(dispatcher: &Dispatcher) -> Self {
        let is_explicit = dispatcher.services.config.clients.max_unsent_bytes.is_some();
        Self { limit_bytes: if is_explicit { None } else { limit_bytes() }, next_ms: 0 }
    }

    pub(super) fn report_if_due(&mut self, dispatcher: &Dispatcher, now_ms: u64) {
        let Some(limit_bytes) = self.limit_bytes else { return };
        if now_ms < self.next_ms {
            return;
        }
        self.next_ms = now_ms + INTERVAL_MS;

        let free_bytes = limit_bytes.saturating_sub(tree_bytes(&dispatcher.tree()));
        // All reactors share one budget, so it is enough to update that of the first.
        let budget = &dispatcher.reactors[0].limits.unsent;
        budget.set_free_memory(usize::try_from(free_bytes).unwrap_or(usize::MAX));
    }
}

/// Estimates the memory of the tree and its sessions.
pub(super) fn tree_bytes(tree: &Tree) -> u64 {
    tree.approximate_data_size().max(0).cast_unsigned()
        + tree.node_count() as u64 * ZNODE_BYTES
        + tree.session_count() as u64 * SESSION_BYTES
}

/// Returns the lowest memory limit of the machine, the cgroups and the process.
fn limit_bytes() -> Option<u64> {
    let limits = [
        resources::allowed_memory_bytes(),
        getrlimit(Resource::Data).current,
        getrlimit(Resource::As).current,
    ];
    limits.into_iter().flatten().min()
}
