//! The rules by which files follow a change of role, each as one function.
//! `docs/internals/consensus.md` lists them by name.
//!
//! Builds with debug assertions use `mutants.rs` in place of this module. It calls these functions,
//! and breaks a rule where a test asks for it.

use oxkeeper_proto::{Mark, Zxid};
use oxkeeper_store::{Damaged, OpenError};

/// What has become of a truncation.
pub(crate) enum Cut {
    /// The files end where they were to be truncated.
    Done,
    /// The log does not reach back so far. Nothing has changed.
    Refused(Damaged),
    /// The files are in doubt.
    Failed(OpenError),
}

/// `truncated-everywhere`: judges the outcome of a truncation. Any failure but a refusal may have
/// left files half truncated.
pub(crate) fn judge_cut(outcome: Result<(), OpenError>) -> Cut {
    match outcome {
        Ok(()) => Cut::Done,
        Err(OpenError::Damaged(damaged)) => Cut::Refused(damaged),
        Err(error) => Cut::Failed(error),
    }
}

/// `truncated-everywhere`: returns whether the tree must be rebuilt after the log was truncated.
pub(crate) fn is_tree_ahead(applied: Zxid, end: Zxid) -> bool {
    applied > end
}

/// `truncated-everywhere`: returns whether the files make a tree that ends where they were
/// truncated.
pub(crate) fn is_cut(tree_end: Zxid, end: Zxid) -> bool {
    tree_end == end
}

/// `one-history`: returns whether transactions with the same zxid belong to two histories.
pub(crate) fn are_two_histories(ours: Mark, theirs: Mark) -> bool {
    ours.differs(theirs)
}
