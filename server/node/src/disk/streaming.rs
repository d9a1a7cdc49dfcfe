//! Provides the snapshot for a SNAP sync. It is streamed to the learner from a view of the live
//! tree, so the leader does not have to write a snapshot file first.

use crate::dispatch::dispatcher::Dispatcher;
use oxkeeper_ledger::{SharedTree, SnapshotStream, WaitForCapacity};
use oxkeeper_proto::Zxid;
use oxkeeper_tree::Tree;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Memory limit for the old znode versions that one stream retains. Beyond it, the stream spills to
/// disk.
const MAX_SAVED_BYTES: usize = 64 << 20;
/// How long to wait for the tree to apply the committed transaction that the snapshot must include.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

impl SharedTree for Dispatcher {
    fn with_tree<R>(&self, read: impl FnOnce(&Tree) -> R) -> R {
        read(&self.tree())
    }

    fn with_tree_mut<R>(&self, change: impl FnOnce(&mut Tree) -> R) -> R {
        change(&mut self.tree_for_writing())
    }
}

/// Begins a snapshot that includes the committed transaction `through`.
///
/// # Errors
/// The tree lags, or may hold transactions that are not committed.
pub fn begin(
    dispatcher: &Arc<Dispatcher>,
    through: Zxid,
    wait: WaitForCapacity,
) -> io::Result<SnapshotStream> {
    let services = &dispatcher.services;
    let started = Instant::now();
    while dispatcher.tree().last_zxid() < through {
        if started.elapsed() > APPLY_TIMEOUT || services.is_stopping() {
            return Err(io::Error::other(format!("zxid {through} has not been applied yet")));
        }
        std::thread::sleep(Duration::from_millis(1));
    }

    let stream =
        SnapshotStream::begin(dispatcher.clone(), services.store.clone(), MAX_SAVED_BYTES, 0, wait);

    // A snapshot must not contain uncommitted transactions (`only-committed-is-served`), which the
    // tree of a server without a role may have. The role can end at any time, so it is checked
    // after the stream has fixed its view of the tree.
    //
    // A new leader qualifies before it serves, because it may need this learner for its quorum. Its
    // tree holds only transactions of the history that it offers to its learners.
    if services.status.get().is_serving() || dispatcher.orders_writes() {
        Ok(stream)
    } else {
        Err(io::Error::other("this server is no longer part of a quorum"))
    }
}
