//! Remembers, for the health checks, the clients that were refused because a request exceeded
//! `jute.maxbuffer`, or because they are *ahead*: they have seen a later zxid than this server has.

use oxkeeper_monitor::health::{OversizedRequests, SessionAhead};
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_replica::front::ClientAhead;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;

/// Oversized requests at most this far apart count as one series. It is long because a client
/// spreads its retries over all servers.
const MAX_OVERSIZED_GAP_MS: u64 = 600_000;
/// Bound on the remembered sessions, since clients choose their ids and zxids.
const MAX_SESSIONS: usize = 64;

#[derive(Default)]
pub struct RefusedClients {
    oversized: Mutex<Option<OversizedRequests>>,
    /// Keyed by the session and the last zxid that its client has seen. A client that comes back
    /// with another zxid has been served by some server meanwhile, so it gets a new entry.
    ahead: Mutex<BTreeMap<(SessionId, Zxid), SessionAhead>>,
}

impl RefusedClients {
    /// Records a request of an established session that exceeded `jute.maxbuffer`.
    pub(crate) fn record_oversized(
        &self,
        now_ms: u64,
        session: SessionId,
        host: IpAddr,
        bytes: u64,
    ) {
        let mut oversized = unpoisoned(self.oversized.lock());
        let series = oversized.filter(|series| now_ms <= series.last_ms + MAX_OVERSIZED_GAP_MS);
        *oversized = Some(OversizedRequests {
            count: series.map_or(1, |series| series.count + 1),
            first_ms: series.map_or(now_ms, |series| series.first_ms),
            last_ms: now_ms,
            bytes,
            client: Some((session, host)),
        });
    }

    /// Returns the latest series of oversized requests. The client's session and address are
    /// included only if `shows_clients` is set.
    pub fn oversized_requests(&self, shows_clients: bool) -> Option<OversizedRequests> {
        let series = (*unpoisoned(self.oversized.lock()))?;
        Some(OversizedRequests { client: series.client.filter(|_| shows_clients), ..series })
    }

    /// Records that a client was refused because it has seen a later zxid than this server has.
    pub(crate) fn record_ahead(
        &self,
        now_ms: u64,
        ClientAhead { session, seen, peer }: ClientAhead,
    ) {
        let mut sessions = unpoisoned(self.ahead.lock());
        if let Some(known) = sessions.get_mut(&(session, seen)) {
            known.last_ms = now_ms;
            return;
        }

        // Sessions that still retry keep their places. If newcomers replaced them, none of a large
        // number of clients would be remembered long enough to be reported.
        if sessions.len() == MAX_SESSIONS {
            sessions.retain(|_, known| !known.is_stale(now_ms));
        }
        if sessions.len() < MAX_SESSIONS {
            let client = Some((session, peer.ip()));
            let refused = SessionAhead { seen, first_ms: now_ms, last_ms: now_ms, client };
            sessions.insert((session, seen), refused);
        }
    }

    /// Returns the sessions that this server would refuse again, and forgets the others.
    pub fn sessions_ahead(&self, last_zxid: Zxid, shows_clients: bool) -> Vec<SessionAhead> {
        let mut sessions = unpoisoned(self.ahead.lock());
        sessions.retain(|_, session| session.seen > last_zxid);

        let visible = |session: &SessionAhead| SessionAhead {
            client: session.client.filter(|_| shows_clients),
            ..*session
        };
        sessions.values().map(visible).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn client(session: i64, seen: i64) -> ClientAhead {
        ClientAhead { session: SessionId(session), seen: Zxid(seen), peer: (HOST, 1).into() }
    }

    /// Returns the times of each session's first and last refusal.
    fn spans(refused: &RefusedClients, last_zxid: i64) -> Vec<(u64, u64)> {
        let sessions = refused.sessions_ahead(Zxid(last_zxid), true);
        sessions.iter().map(|session| (session.first_ms, session.last_ms)).collect()
    }

    #[test]
    fn oversized_requests_form_a_series_until_they_pause() {
        let refused = RefusedClients::default();
        for (now_ms, expected) in [(5, (1, 5)), (600_005, (2, 5)), (1_200_006, (1, 1_200_006))] {
            refused.record_oversized(now_ms, SessionId(1), HOST, 2_000_000);
            let series = refused.oversized_requests(true).expect("a series");
            assert_eq!((series.count, series.first_ms), expected);
        }
    }

    #[test]
    fn session_is_forgotten_when_the_server_catches_up() {
        let refused = RefusedClients::default();
        refused.record_ahead(0, client(1, 7));
        refused.record_ahead(10_000, client(1, 7));
        assert_eq!(spans(&refused, 6), [(0, 10_000)]);
        assert_eq!(spans(&refused, 7), []);
    }

    #[test]
    fn session_that_returns_with_another_zxid_starts_again() {
        let refused = RefusedClients::default();
        refused.record_ahead(0, client(1, 7));
        refused.record_ahead(10_000, client(1, 9));
        assert_eq!(spans(&refused, 6), [(0, 0), (10_000, 10_000)]);
    }

    #[test]
    fn many_refused_sessions_are_noticed_in_bounded_memory() {
        let refused = RefusedClients::default();
        for now_ms in [0, 5_000, 10_000] {
            for session in 1..=1000 {
                refused.record_ahead(now_ms, client(session, 7));
            }
        }
        assert_eq!(spans(&refused, 6), [(0, 10_000); MAX_SESSIONS]);

        refused.record_ahead(70_000, client(2000, 7));
        assert_eq!(spans(&refused, 6), [(70_000, 70_000)]);
    }

    #[test]
    fn clients_are_named_only_to_those_who_may_see_them() {
        let refused = RefusedClients::default();
        refused.record_ahead(0, client(1, 7));
        refused.record_oversized(0, SessionId(1), HOST, 2_000_000);
        for (shows_clients, expected) in [(true, Some((SessionId(1), HOST))), (false, None)] {
            assert_eq!(refused.sessions_ahead(Zxid(0), shows_clients)[0].client, expected);
            assert_eq!(refused.oversized_requests(shows_clients).expect("one").client, expected);
        }
    }
}
