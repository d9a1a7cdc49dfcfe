//! Why an operator's request has failed, on the AdminServer or on the client port.

use std::fmt;

/// An HTTP status, and a message with the cause and the remedy.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub status: u16,
    pub text: String,
}

impl Refusal {
    pub(super) fn new(status: u16, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    /// Appends a remedy to the text.
    pub(super) fn with_remedy(self, remedy: &str) -> Self {
        Self::new(self.status, format!("{}: {remedy}", self.text.trim_end_matches('.')))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl std::error::Error for Refusal {}
