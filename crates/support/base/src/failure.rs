//! The error with which a process exits: a message and an exit code.

use std::path::Path;
use std::{fmt, io};

/// Java's exit code after an uncaught exception, and the default for errors.
pub const EXIT_UNEXPECTED_ERROR: u8 = 1;
/// Java's exit code for invalid arguments.
pub const EXIT_INVALID_INVOCATION: u8 = 2;

/// An error that makes the process exit.
#[derive(Clone, Debug, PartialEq, Eq)]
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

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// Converts an error from writing to standard output. A broken pipe, as in `| head`, is not a
/// failure and gives exit code 0. Do not use this conversion for files and sockets: use
/// [`Failure::of_file`] or a specific message.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self { exit_code: 0, message: String::new() };
        }
        Self::unexpected(format!("Cannot write the output: {}", os_error_text(&error)))
    }
}

/// Removes the `(os error N)` that Rust appends and Java does not.
fn os_error_text(error: &io::Error) -> String {
    let mut text = error.to_string();
    text.truncate(text.find(" (os error").unwrap_or(text.len()));
    text
}
