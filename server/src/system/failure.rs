//! A fatal server error: the message to print, and the exit code that ZooKeeper uses for it.

use oxkeeper_config::{EXIT_UNABLE_TO_ACCESS_DATADIR, EXIT_UNEXPECTED_ERROR};
use oxkeeper_store::OpenError;
use std::fmt::Display;

#[derive(Debug)]
pub struct Failure {
    /// The exit code of the process.
    pub exit_code: i32,
    /// One line with the cause and the remedy.
    pub message: String,
}

impl Failure {
    /// A failure that has no exit code of its own in ZooKeeper.
    pub fn unexpected(message: impl Into<String>) -> Self {
        Self { exit_code: EXIT_UNEXPECTED_ERROR, message: message.into() }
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
