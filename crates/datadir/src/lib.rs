//! Tools for the files of a server: they show, check, repair, compare, back up and restore
//! transaction logs and snapshots.
//!
//! Tools that Java has, too, print the same output and return the same exit codes. The binary
//! `oxkeeper` parses the options and supplies the time zone ([`Calendar`]).

#![forbid(unsafe_code)]

mod access;
pub mod archive;
pub mod backup;
pub mod comparer;
mod corruption;
pub mod earlier;
pub mod formatter;
pub mod initialize;
pub mod java_order;
pub mod purge;
pub mod restore;
pub mod snapshot;
pub mod summary;
pub mod txn_text;
pub mod txnlog;

use oxkeeper_java_text::os_error_text;
use std::io;
use std::path::Path;

/// Java's exit code after an uncaught exception, and the default for errors.
pub const EXIT_UNEXPECTED_ERROR: u8 = 1;
/// Java's exit code for invalid arguments.
pub const EXIT_INVALID_INVOCATION: u8 = 2;

/// An error that ends a tool.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// Exit code of the process.
    pub exit_code: u8,
    /// Cause and remedy, for standard error.
    pub message: String,
}

impl Failure {
    /// Creates a failure with [`EXIT_UNEXPECTED_ERROR`].
    pub fn unexpected(message: impl Into<String>) -> Self {
        Self { exit_code: EXIT_UNEXPECTED_ERROR, message: message.into() }
    }

    /// Creates a failure with [`EXIT_INVALID_INVOCATION`].
    pub fn usage(message: impl Into<String>) -> Self {
        Self { exit_code: EXIT_INVALID_INVOCATION, message: message.into() }
    }

    /// Creates the failure for a file that cannot be read or written.
    pub fn of_file(path: &Path, error: &io::Error) -> Self {
        Self::unexpected(format!("{}: {}", path.display(), os_error_text(error)))
    }
}

/// Converts an error of standard output. If its reader has finished, as in `| head`, the exit code
/// is 0.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self { exit_code: 0, message: String::new() };
        }
        Self::unexpected(format!("Cannot write the output: {}", os_error_text(&error)))
    }
}

impl From<oxkeeper_store::OpenError> for Failure {
    fn from(error: oxkeeper_store::OpenError) -> Self {
        Self::unexpected(error.to_string())
    }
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
