//! Prints a line for each check of `preflight`, and keeps the exit code.

use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_base::failure::EXIT_UNEXPECTED_ERROR;
use oxkeeper_server::preflight::Finding;

/// The results of all checks.
#[derive(Default)]
pub(crate) struct Report {
    /// The exit code of the first problem that keeps a server from starting.
    pub(super) code: u8,
}

impl Report {
    pub(crate) fn ok(&self, message: &str) {
        say!("ok       {message}");
    }

    /// Reports how a check was done, or that it was left out. That needs no action.
    pub(crate) fn note(&self, message: &str) {
        say!("note     {}", Escaped::new(message, Notation::Rust));
    }

    pub(crate) fn warn(&self, message: &str) {
        // It may quote the command line of another user's process.
        say!("warning  {}", Escaped::new(message, Notation::Rust));
    }

    pub(crate) fn fail(&mut self, code: u8, message: &str) {
        say!("PROBLEM  {message}");
        if self.code == 0 {
            self.code = code;
        }
    }

    pub(crate) fn add(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            match finding {
                Finding::Passed(message) => self.ok(&message),
                Finding::Warning(message) => self.warn(&message),
                Finding::Failed(failure) => self.fail(code_of(failure.exit_code), &failure.message),
            }
        }
    }
}

/// Converts an exit code of the server to one of this tool.
pub(super) fn code_of(exit_code: i32) -> u8 {
    u8::try_from(exit_code).unwrap_or(EXIT_UNEXPECTED_ERROR)
}
