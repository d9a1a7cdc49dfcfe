//! Limits memory use while a member loads or replays data, so that it needs room for only one tree.
//! The old tree is freed before its replacement is loaded, and freed memory is regularly *trimmed*,
//! that is, returned to the operating system.

use log::warn;
use oxkeeper_proto::Zxid;
use oxkeeper_store::Store;
use oxkeeper_store::store::integrity::verify_closed;
use oxkeeper_tree::Tree;
use std::sync::Mutex;

const MIN_TRIM_INTERVAL_BYTES: i64 = 16 << 20;
/// The trim interval of a large tree is its data size divided by this.
const TRIMS_PER_TREE: i64 = 32;

/// Returns how many bytes of transactions a replay or a DIFF applies between two trims. Trims are
/// needed because glibc returns the memory of a replaced value to the arena of the thread that
/// loaded it, where the applying thread cannot reuse it. A trim takes longer for a larger tree, so
/// the interval grows with the tree.
pub fn trim_interval_bytes(tree: &Tree) -> u64 {
    (tree.approximate_data_size() / TRIMS_PER_TREE).max(MIN_TRIM_INTERVAL_BYTES).cast_unsigned()
}

/// The tree that a step may replace.
pub(crate) struct RunningTree<'a> {
    pub last_zxid: Zxid,
    /// Frees the tree.
    release: &'a mut dyn FnMut(),
    is_released: bool,
}

impl<'a> RunningTree<'a> {
    pub(crate) fn new(last_zxid: Zxid, release: &'a mut dyn FnMut()) -> Self {
        Self { last_zxid, release, is_released: false }
    }

    pub(crate) fn is_released(&self) -> bool {
        self.is_released
    }

    /// Frees the tree if the files can rebuild the state at `required`. Otherwise the tree may be
    /// the last copy of the data, which the server saves before it exits.
    pub(crate) fn release_if_recoverable(
        &mut self,
        store: &Mutex<Store>,
        required: Zxid,
        on_progress: &dyn Fn(),
    ) {
        // An empty tree takes no memory, and may have no files.
        if self.last_zxid <= Zxid::ZERO {
            return;
        }

        let reason = match verify_closed(store, on_progress) {
            Ok(last) if last >= required => {
                (self.release)();
                self.is_released = true;
                return;
            }
            Ok(last) => format!("the files end at zxid {last}, expected {required}"),
            Err(error) => error.to_string(),
        };
        warn!("Keeping the old data tree in memory while loading the new one: {reason}");
    }
}
