//! The health check `member-files`: a standalone server runs on a member's data directory.

use super::DraftFinding;
use crate::health::{Kind, Severity};

/// What to do about a standalone server on a member's files.
pub const FORMER_MEMBER_REMEDY: &str = "if the ensemble still exists, stop this server: its writes \
                                       are not replicated (docs/runbooks/split-brain.md). \
                                       Otherwise delete the myid file and reload the server";

/// Says that a standalone server has the files of this member.
#[must_use]
pub fn former_member_message(my_id: i64) -> String {
    format!("the server runs standalone on the data directory of ensemble member {my_id}")
}

pub(super) fn finding(my_id: i64) -> DraftFinding {
    let message = former_member_message(my_id);
    DraftFinding::new(Kind::MemberFiles, Severity::Warning, message, FORMER_MEMBER_REMEDY)
}
