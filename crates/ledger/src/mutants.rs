//! The functions of `rules.rs`, each of which breaks its rule while a test has selected its mutant.
//! This module replaces that one in builds with debug assertions; see `docs/internals/testing.md`.

#[path = "rules.rs"]
mod intact;

use oxkeeper_proto::mutant::is;
use oxkeeper_proto::{Mark, Mutant, Zxid};
use oxkeeper_store::OpenError;
use std::cell::Cell;

pub(crate) use intact::Cut;

thread_local! {
    /// The last truncation has failed and was passed over: the tree stays as it is, too.
    static IS_CUT_IGNORED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn judge_cut(outcome: Result<(), OpenError>) -> Cut {
    match intact::judge_cut(outcome) {
        Cut::Failed(_) if is(Mutant::FailedCutIgnored) => {
            IS_CUT_IGNORED.set(true);
            Cut::Done
        }
        cut => cut,
    }
}

pub(crate) fn is_tree_ahead(applied: Zxid, end: Zxid) -> bool {
    !IS_CUT_IGNORED.take() && !is(Mutant::TreeNotCut) && intact::is_tree_ahead(applied, end)
}

pub(crate) fn is_cut(tree_end: Zxid, end: Zxid) -> bool {
    is(Mutant::SnapshotNotCut) || intact::is_cut(tree_end, end)
}

pub(crate) fn are_two_histories(ours: Mark, theirs: Mark) -> bool {
    !is(Mutant::HistoriesMixed) && intact::are_two_histories(ours, theirs)
}
