//! The rules by which files survive a crash, each as one function. `docs/internals/storage.md`
//! lists them by name.
//!
//! Builds with debug assertions use `mutants.rs` in place of this module. It calls these functions,
//! and breaks a rule where a test asks for it.

use crate::recovery::Tail;
use oxkeeper_proto::Zxid;

/// `synced-before-read`: returns whether the end of the last log must be written anew before a
/// server goes on behind it. After a process that has not closed the log, its cached pages may look
/// clean and yet not be on the disk.
pub(crate) fn is_written_anew(tail: &Tail, has_records: bool, was_closed: bool) -> bool {
    !tail.is_clean() || (has_records && !was_closed)
}

/// `truncated-everywhere`: returns whether a snapshot holds transactions behind the end of a
/// truncated log.
pub(crate) fn is_beyond(snapshot: Zxid, end: Zxid) -> bool {
    snapshot > end
}
