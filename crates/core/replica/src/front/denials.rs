//! Counts the requests that an ACL has denied, and logs them under a rate limit.

use super::Front;
use crate::execution::denial::Denial;
use crate::wire::java_address::JavaAddress;
use crate::wire::request::{ConnId, Identities, Now};
use log::warn;
use oxkeeper_auth::user_name;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_base::log_limiter::Suppressed;
use oxkeeper_proto::OpCode;

const INTERVAL_MS: u64 = 60_000;
/// The number of different clients that a front logs in one interval.
const MAX_CLIENTS: usize = 10;
/// A longer list of identities is truncated.
const MAX_IDENTITIES_CHARS: usize = 512;

/// Allows one line per client and interval, so that a client that retries does not hide the others.
/// Connections count as one client if they have the same identities, which include the IP address.
#[derive(Debug, Default)]
pub(super) struct DenialLimiter {
    interval_end_ms: u64,
    /// The clients that were logged in this interval.
    logged: Vec<Identities>,
    /// Denied requests that were not logged since the last line.
    suppressed: u64,
}

impl DenialLimiter {
    fn pass(&mut self, now_ms: u64, client: &Identities) -> Option<Suppressed> {
        if now_ms >= self.interval_end_ms {
            self.interval_end_ms = now_ms + INTERVAL_MS;
            self.logged.clear();
        }

        if self.logged.len() == MAX_CLIENTS || self.logged.contains(client) {
            self.suppressed += 1;
            return None;
        }
        self.logged.push(client.clone());
        Some(Suppressed(std::mem::take(&mut self.suppressed)))
    }
}

impl Front {
    /// Counts a denied request of a connection, and logs it if the rate limit allows.
    #[cold]
    pub(super) fn record_denial(&mut self, now: Now, id: ConnId, op: OpCode, denial: &Denial) {
        self.stats.denied += denial.count;
        if self.connection(id).is_none() {
            return;
        }
        let connection = &self.connections[id.slot as usize];
        let Some(suppressed) = self.logs.denials.pass(now.mono_ms, &connection.identities) else {
            return;
        };

        let identities = connection.identities.iter();
        let names: Vec<String> =
            identities.map(|id| format!("{}:{}", id.scheme, user_name(id))).collect();
        let names: String = names.join(", ").chars().take(MAX_IDENTITIES_CHARS).collect();

        // The client chooses its paths and user names, and a line break would forge a log line.
        let escaped = |text| Escaped::new(text, Notation::Placeholder('?'));
        warn!(
            "Request denied with NoAuth: {} {}; session {}, client {}, identities {}{suppressed}",
            op.name().unwrap_or_default(),
            escaped(&denial.path),
            connection.session,
            JavaAddress(connection.peer),
            escaped(&names),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_auth::Identity;

    fn client(number: usize) -> Identities {
        vec![Identity::new("ip", &format!("10.0.0.{number}"))].into()
    }

    #[test]
    fn retrying_client_does_not_hide_another() {
        let mut limiter = DenialLimiter::default();
        assert_eq!(limiter.pass(0, &client(1)), Some(Suppressed(0)));
        assert_eq!(limiter.pass(1, &client(1)), None);
        assert_eq!(limiter.pass(2, &client(2)), Some(Suppressed(1)));
        assert_eq!(limiter.pass(INTERVAL_MS, &client(1)), Some(Suppressed(0)));
    }

    #[test]
    fn lines_per_interval_are_limited() {
        let mut limiter = DenialLimiter::default();
        let lines = (0..100).filter_map(|number| limiter.pass(0, &client(number))).count();
        assert_eq!(lines, MAX_CLIENTS);
    }
}
