//! Why an operator's request has failed, on the AdminServer or on the client port.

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
}
