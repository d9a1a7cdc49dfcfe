//! Tools for the files of a server: they show, check, repair, compare, back up and restore
//! transaction logs and snapshots.
//!
//! Tools that Java has, too, print the same output and return the same exit codes. The binary
//! `oxkeeper` parses the options and supplies the time zone ([`Calendar`]).

#![forbid(unsafe_code)]

mod access;
pub mod archive;
pub mod backup;
mod chain;
pub mod comparer;
mod corruption;
pub mod discard;
pub mod earlier;
pub mod formatter;
pub mod initialize;
pub mod java_order;
mod locks;
pub mod loss;
pub mod purge;
pub mod restore;
pub mod snapshot;
pub mod summary;
pub mod txn_text;
pub mod txnlog;
mod walk;

pub use access::is_world_readable;
pub use oxkeeper_base::failure::Failure;
pub use walk::commit_warning;

/// Which old states a backup of either kind keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The number of newest snapshots.
    pub snapshots: usize,
    /// The number of latest days that keep their first state.
    pub days: usize,
}

/// Returns the warning that a daily state was deleted early.
fn short_of_space(backup: &std::path::Path, state: &str) -> String {
    format!(
        "{} is short of space: deleted the oldest daily state, {state}. Enlarge the volume, or \
         lower --retain-days",
        backup.display()
    )
}

/// Receives the number of bytes that long work has just read or copied.
pub type OnProgress<'a> = &'a dyn Fn(u64);

/// Formats times as Java does, in the user's time zone.
pub trait Calendar {
    /// Formats like `Date.toString`: `Mon Nov 23 03:45:32 UTC 2026`.
    fn date(&self, epoch_ms: i64) -> String;
    /// Formats like `DateFormat` with a short date and a long time: `11/23/26, 3:45:32 AM UTC`.
    fn short_date_long_time(&self, epoch_ms: i64) -> String;
    /// Formats like `DateFormat` with a medium date and time: `Nov 23, 2026, 3:45:32 AM`.
    fn medium(&self, epoch_ms: i64) -> String;
}
