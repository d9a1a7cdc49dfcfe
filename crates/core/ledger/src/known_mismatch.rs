//! Recognises at startup a digest mismatch that a member had while it was running, as Oxkeeper or
//! as ZooKeeper (`mismatch-survives-restart`).
//!
//! Otherwise a mismatch at startup shows that files were lost or replaced, and costs the vote. But
//! the followers of a wrong leader have mismatches, too, and their data is the right one.

use oxkeeper_proto::{MismatchRange, Zxid, mutant};
use oxkeeper_store::Store;
use oxkeeper_tree::Tree;

/// Continues the recorded mismatch in a tree that was just loaded, if its snapshot lies in that
/// run. The log may have no transaction after the snapshot that would show it. Returns whether it
/// does.
pub(crate) fn resume_recorded_mismatch(tree: &mut Tree, store: &Store, snapshot: Zxid) -> bool {
    let recorded = recorded_mismatch(store).filter(|range| range.contains(snapshot));
    if let Some(range) = recorded {
        tree.resume_mismatch(range.first);
    }
    recorded.is_some()
}

/// Returns whether a replay has ended with a mismatch that the member had at run time. It then keeps
/// its vote and its data, and leaves the decision to a quorum. `force_sync` is the option
/// `forceSync`, without which the last committed zxid is not recorded.
pub fn accept_known_mismatch(tree: &mut Tree, store: &Store, force_sync: bool) -> bool {
    let Some(run) = tree.open_mismatch() else { return false };
    if store.startup_findings().is_written_by_zookeeper {
        return !run.is_excusable;
    }

    let recorded = recorded_mismatch(store)
        .filter(|range| range.contains(run.range.first) && range.contains(run.last));
    // The run may have begun before the loaded snapshot. The record must cover all of it, in case a
    // later start loads an older one.
    let unrecorded = unrecorded_from(store)
        .filter(|from| force_sync && *from <= run.range.first && !run.is_excusable)
        .filter(|_| !mutant!(LateMismatchCostsVote));

    let Some(first) = recorded.map(|range| range.first).or(unrecorded) else { return false };
    tree.resume_mismatch(first);
    true
}

fn recorded_mismatch(store: &Store) -> Option<MismatchRange> {
    store.epochs().recorded_mismatch(store.log_summary(), |zxid| store.mark_at(zxid))
}

/// Returns the first zxid of a run of mismatches that may include a snapshot without being recorded.
pub(crate) fn unrecorded_at(store: &Store, snapshot: Zxid) -> Option<Zxid> {
    if store.startup_findings().is_written_by_zookeeper {
        return Some(snapshot);
    }
    unrecorded_from(store).filter(|from| *from <= snapshot)
}

/// Returns the first zxid at which a crash may have left a mismatch unrecorded.
fn unrecorded_from(store: &Store) -> Option<Zxid> {
    store.epochs().unrecorded_from(store.log_summary(), |zxid| store.mark_at(zxid))
}
