//! Health checks for clients that retry in vain: `client-ahead`, and `request-size` for requests
//! that exceed the limit. Only the server knows why it closes their connections.

use super::{DraftFinding, age_ms};
use crate::health::units::format_size;
use crate::health::{Facts, Kind, Severity};
use oxkeeper_proto::{SessionId, Zxid};
use std::net::IpAddr;

/// A refusal is reported for this long. Client libraries retry at least this often.
const RETENTION_MS: u64 = 60_000;
/// A follower that lags briefly refuses clients too, but not for this long.
const MIN_REFUSED_MS: u64 = 10_000;

const OVERSIZED_REMEDY: &str = "the client sees only ConnectionLoss, and may retry forever. Send \
                                less per request, or raise jute.maxbuffer on all clients and servers";
const AHEAD_REMEDY: &str = "if this server lags or has no leader, fix that. Otherwise the data was \
                            wiped or restored, or the clients come from another ensemble: check \
                            for lost writes, then restart these clients";

/// A series of requests on established sessions that exceeded `jute.maxbuffer`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OversizedRequests {
    /// Their number.
    pub count: u64,
    /// When the first one arrived.
    pub first_ms: u64,
    /// When the last one arrived.
    pub last_ms: u64,
    /// The length of the last one.
    pub bytes: u64,
    /// The session and host of the last request; `None` if the reader of the health report is not
    /// authorised to see them.
    pub client: Option<(SessionId, IpAddr)>,
}

/// A session whose connect requests were refused because it has seen a later zxid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionAhead {
    /// The zxid that it has seen.
    pub seen: Zxid,
    /// When it was first refused with this zxid.
    pub first_ms: u64,
    /// When it was last refused.
    pub last_ms: u64,
    /// The session and its host; `None` if the reader of the health report is not authorised to see
    /// them.
    pub client: Option<(SessionId, IpAddr)>,
}

impl SessionAhead {
    /// Returns whether the client seems to have stopped trying.
    #[must_use]
    pub fn is_stale(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_ms) >= RETENTION_MS
    }
}

pub(super) fn oversized_requests(facts: &Facts) -> Option<DraftFinding> {
    let OversizedRequests { count, first_ms, last_ms, bytes, client } = facts.oversized_requests?;
    if count < 2 || age_ms(facts, last_ms) >= RETENTION_MS {
        return None;
    }

    let message = format!(
        "{count} requests exceeded jute.maxbuffer and their connections were closed, most recently \
         {}{}",
        format_size(bytes),
        client_text(client)
    );
    let draft = DraftFinding::new(Kind::RequestSize, Severity::Warning, message, OVERSIZED_REMEDY);
    Some(draft.since(first_ms).with_subject("oversized"))
}

pub(super) fn sessions_ahead(facts: &Facts) -> Option<DraftFinding> {
    // A session is stuck if it has been refused for `MIN_REFUSED_MS` and is still retrying. Time
    // before the end of a process pause does not count, since a paused server cannot catch up.
    let is_stuck = |session: &&SessionAhead| {
        let since_ms = session.first_ms.max(facts.unpaused_since_ms);
        session.last_ms >= since_ms + MIN_REFUSED_MS && !session.is_stale(facts.now.mono_ms)
    };
    let stuck = facts.sessions_ahead.iter().filter(is_stuck);
    let oldest = stuck.clone().min_by_key(|session| session.first_ms)?;

    let sessions = match stuck.count() {
        1 => "a session is refused because it has".to_owned(),
        count => format!("at least {count} sessions are refused because they have"),
    };
    let message = format!(
        "{sessions} seen a later zxid than this server: {}{}",
        oldest.seen,
        client_text(oldest.client)
    );
    let draft = DraftFinding::new(Kind::ClientAhead, Severity::Warning, message, AHEAD_REMEDY);
    Some(draft.since(oldest.first_ms))
}

fn client_text(client: Option<(SessionId, IpAddr)>) -> String {
    let Some((session, host)) = client else { return String::new() };
    format!(" from {} (session {session})", host.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::super::tests::{found, standalone_facts};
    use super::*;

    fn warning(kind: Kind, is_expected: bool) -> Vec<(Kind, Severity, Option<i64>)> {
        Vec::from_iter(is_expected.then_some((kind, Severity::Warning, None)))
    }

    #[test]
    fn repeated_oversized_requests_are_a_warning_for_a_minute() {
        for (count, age_ms, is_reported) in [(1, 0, false), (2, 59_999, true), (9, 60_000, false)] {
            let mut facts = standalone_facts();
            let last_ms = facts.now.mono_ms - age_ms;
            facts.oversized_requests =
                Some(OversizedRequests { count, first_ms: 1, last_ms, bytes: 1, client: None });
            assert_eq!(found(&facts), warning(Kind::RequestSize, is_reported), "{count}");
        }
    }

    /// Each row: the age of the first and the last refusal, and of the server's last pause.
    #[test]
    fn session_is_reported_once_its_refusals_span_ten_seconds() {
        for (ages_ms, is_reported) in [
            ([30_000, 30_000, 99_000], false),
            ([9_999, 0, 99_000], false),
            ([10_000, 0, 99_000], true),
            ([10_000, 0, 1_000], false),
            ([90_000, 59_999, 99_000], true),
            ([90_000, 60_000, 99_000], false),
        ] {
            let mut facts = standalone_facts();
            let [first_ms, last_ms, unpaused_ms] = ages_ms.map(|age_ms| facts.now.mono_ms - age_ms);
            facts.unpaused_since_ms = unpaused_ms;
            facts.sessions_ahead.push(SessionAhead {
                seen: Zxid(9),
                first_ms,
                last_ms,
                client: None,
            });
            assert_eq!(found(&facts), warning(Kind::ClientAhead, is_reported), "{ages_ms:?}");
        }
    }
}
