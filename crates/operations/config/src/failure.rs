//! A fatal server error: the message to print, and the exit code that ZooKeeper uses for it.

use oxkeeper_store::OpenError;
use std::fmt::Display;

/// Exit code for errors without a code of their own (Java's `UNEXPECTED_ERROR`).
pub const EXIT_UNEXPECTED_ERROR: i32 = 1;
/// Exit code for a wrong invocation or configuration (Java's `INVALID_INVOCATION`).
pub const EXIT_INVALID_INVOCATION: i32 = 2;
/// Exit code for a data directory that cannot be used (Java's `UNABLE_TO_ACCESS_DATADIR`).
pub const EXIT_UNABLE_TO_ACCESS_DATADIR: i32 = 3;
/// Exit code for an election port that cannot be bound (Java's `UNABLE_TO_BIND_QUORUM_PORT`).
pub const EXIT_UNABLE_TO_BIND_QUORUM_PORT: i32 = 14;

/// The reason why the server does not start, or has to stop.
///
/// The tools use a separate error type, in `oxkeeper_base`. That type converts a broken pipe to the
/// exit code 0, which would make a failed server look successful.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The exit code of the process.
    pub exit_code: i32,
    /// One line for each problem, with its cause and remedy, and without secrets.
    pub message: String,
}

impl Failure {
    /// Creates a failure that has no exit code of its own in ZooKeeper.
    pub fn unexpected(message: impl Into<String>) -> Self {
        Self { exit_code: EXIT_UNEXPECTED_ERROR, message: message.into() }
    }

    /// Creates a failure with [`EXIT_INVALID_INVOCATION`].
    pub fn invalid(message: impl Display) -> Self {
        Self { exit_code: EXIT_INVALID_INVOCATION, message: message.to_string() }
    }

    /// Returns a closure for `map_err` that prefixes the error with `context`.
    pub fn with_context<E: Display>(context: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::unexpected(format!("{context}: {error}"))
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Self {
        let exit_code = match error {
            OpenError::Directory(_)
            | OpenError::InUse(_)
            | OpenError::LogInUse(_)
            | OpenError::Misplaced(_) => EXIT_UNABLE_TO_ACCESS_DATADIR,
            OpenError::Corrupt(_) | OpenError::Io(..) => EXIT_UNEXPECTED_ERROR,
        };
        Self { exit_code, message: error.to_string() }
    }
}
