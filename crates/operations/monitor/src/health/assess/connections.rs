//! The health check `connection-limit`.

use super::DraftFinding;
use crate::health::{Kind, Severity};
use std::net::IpAddr;

/// A connection limit that refuses clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReachedLimit {
    /// The option that sets it.
    pub option: &'static str,
    /// Its value.
    pub max: usize,
    /// The last refused client; `None` if the reader of the health report is not authorised to see
    /// it.
    pub client: Option<IpAddr>,
}

pub(super) fn finding(&ReachedLimit { option, max, client }: &ReachedLimit) -> DraftFinding {
    let mut message = format!("the limit {option}={max} refuses connections");
    if let Some(client) = client {
        message += &format!(", most recently from {}", client.to_canonical());
    }

    let remedy = format!("look for a client that leaks connections, or raise {option}");
    let draft = DraftFinding::new(Kind::ConnectionLimit, Severity::Warning, message, remedy);
    draft.with_subject(option)
}
