//! The health check `port-unserved`.

use super::DraftFinding;
use crate::health::{Kind, Severity};

/// A configured port that the server runs without.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnservedPort {
    /// Its number in the configuration.
    pub port: u16,
    /// The port's purpose, such as `AdminServer`. It is unique, and precedes "port" in the message.
    pub purpose: &'static str,
    /// Why it could not be opened.
    pub reason: String,
    /// What the operator can do.
    pub remedy: &'static str,
}

pub(super) fn finding(
    UnservedPort { port, purpose, reason, remedy }: &UnservedPort,
) -> DraftFinding {
    let message = format!("the {purpose} port {port} is not served: {reason}");
    let draft = DraftFinding::new(Kind::PortUnserved, Severity::Warning, message, *remedy);
    draft.with_subject(*purpose)
}
