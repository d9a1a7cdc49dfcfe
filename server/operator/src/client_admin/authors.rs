//! Finds the clients that made changes, for the console's history. A transaction has only a session
//! id. The client's address and identities are in the session log of the server that it used.
//!
//! A session may have had connections to several servers, and a server may notice late that its
//! client has left. So all servers are asked, and [`choose`] decides between their responses.

use super::ClientAdmin;
use super::fan_out::FanOut;
use super::handlers::{address_of, each_connection};
use oxkeeper_admin_api::members::{
    Author, Authors, AuthorsResponse, Request, SessionConnection, Transaction,
};
use oxkeeper_admin_api::{MissingMember, OnMember, to_line};
use oxkeeper_history::{Budget, History, Source, TxnPosition};
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_peers::election::rpc::RpcRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Begins each [`Authors`] request, because the keys of a message are sorted.
pub(super) const REQUEST_PREFIX: &[u8] = br#"{"ask":"authors""#;
/// How long a lookup waits for queued entries to reach the session log.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The clients that made some transactions.
#[derive(Default)]
pub(crate) struct FoundAuthors {
    /// Has no entry for a transaction whose client is unknown.
    pub by_zxid: BTreeMap<i64, OnMember<Author>>,
    /// The members whose session logs could not be searched.
    pub missing: Vec<MissingMember>,
}

impl ClientAdmin {
    /// Asks all members who made these transactions. It checks no permissions, so pass only those
    /// whose authors the caller may see.
    pub(crate) fn authors(&self, transactions: &[Transaction]) -> FoundAuthors {
        if transactions.is_empty() {
            return FoundAuthors::default();
        }

        let request = Authors { transactions: transactions.to_vec() };
        let mut fan_out = FanOut::new(self);
        let responses = fan_out.query_all(&request);
        let mut missing = fan_out.missing();

        let mut candidates = vec![Vec::new(); transactions.len()];
        for answer in responses {
            let member = answer.member.map(|member| member.0);
            let response = answer.response;
            if let (Some(member), Some(cause)) = (member, response.error) {
                missing.push(MissingMember { member, cause });
            }
            for (list, connection) in candidates.iter_mut().zip(response.connections) {
                list.extend(connection.map(|item| OnMember { item, member }));
            }
        }
        missing.sort_by_key(|missing| missing.member);

        let mut by_zxid = BTreeMap::new();
        for (transaction, list) in transactions.iter().zip(candidates) {
            if let Some(author) = choose(&list, transaction.time_ms, missing.is_empty()) {
                by_zxid.insert(transaction.zxid, author);
            }
        }
        FoundAuthors { by_zxid, missing }
    }
}

/// Picks the connection that made a transaction, from the last connection that the session had on
/// each member by then. `is_complete` tells whether all members have responded.
fn choose(
    candidates: &[OnMember<SessionConnection>],
    time_ms: i64,
    is_complete: bool,
) -> Option<OnMember<Author>> {
    // A newer connection replaces an older one. Clocks are imprecise, however, so a connection that
    // began just after the transaction is a candidate too. Such a connection must not displace an
    // earlier one that is confirmed, which means that it got the transaction's reply or a later
    // reply.
    let rank = |candidate: &OnMember<SessionConnection>| {
        let SessionConnection { since_ms, is_confirmed, .. } = candidate.item;
        (is_confirmed == Some(true) && since_ms < time_ms, since_ms)
    };
    let OnMember { item: connection, member } = candidates.iter().max_by_key(|it| rank(it))?;

    // This connection did not get the reply, so the client has moved to a member that is missing.
    if !is_complete && connection.is_confirmed == Some(false) {
        return None;
    }

    let client = connection.client.clone()?;

    // A copied data directory has the session log of its source, so the server is then in doubt.
    let is_same = |other: &&OnMember<SessionConnection>| {
        let address = other.item.client.as_ref().map(|it| &it.address);
        other.item.since_ms == connection.since_ms && address == Some(&client.address)
    };
    let member = if candidates.iter().filter(is_same).count() == 1 { *member } else { None };
    Some(OnMember { item: client, member })
}

/// Answers another member's request that begins with [`REQUEST_PREFIX`].
pub(super) fn handle_peer_request(client_admin: &ClientAdmin, rpc_request: RpcRequest) {
    let response = match serde_json::from_slice(&rpc_request.payload) {
        Ok(Request::Authors(request)) => Some(respond(client_admin, &request)),
        _ => None,
    };
    if let Some(members) = &client_admin.members {
        members.respond(rpc_request, to_line(&response).into_bytes());
    }
}

/// Returns this member's response.
pub(super) fn respond(client_admin: &ClientAdmin, request: &Authors) -> AuthorsResponse {
    let work = || Ok(search_session_log(client_admin, &request.transactions));
    let outcome = client_admin.session_log_throttle.run(|| client_admin.is_stopping(), work);
    outcome.unwrap_or_else(|_| failure("it is overloaded"))
}

fn search_session_log(client_admin: &ClientAdmin, transactions: &[Transaction]) -> AuthorsResponse {
    const UNREADABLE: &str = "it cannot read its session log";
    let services = &client_admin.dispatcher.services;

    // The open connections are read before the session log. A connection that closes in between is
    // then found in at least one of the two; in the opposite order it could be missed in both.
    let open_connections = last_zxids(client_admin, transactions);
    wait_for_session_log(services);

    let source = Source::new(
        services.data.current_path(&services.config.snap_dir()),
        services.data.current_path(&services.config.log_dir()),
    );
    let Ok(history) = History::open(&source, Budget::UNLIMITED) else { return failure(UNREADABLE) };

    let lookup = |transaction: &Transaction| {
        let session = transaction.session.0;
        let zxid = Zxid(transaction.zxid);
        let position = TxnPosition { zxid, time_ms: transaction.time_ms };
        let found = history.connection_at(session, position)?;

        let last_zxid = match &found.client {
            Some(client) if !transaction.ends_session => {
                found.last_zxid.or(open_connections.get(&(session, client.address)).copied())
            }
            _ => None,
        };
        Some(SessionConnection {
            since_ms: found.begin_ms,
            is_confirmed: last_zxid.map(|last_zxid| last_zxid >= zxid),
            client: found.client.map(|client| Author {
                address: client.address.to_string(),
                identities: client.identities.clone(),
            }),
        })
    };
    let connections = transactions.iter().map(lookup).collect();

    let has_errors = !history.session_log_errors().is_empty();
    AuthorsResponse { connections, error: has_errors.then(|| UNREADABLE.to_owned()) }
}

fn failure(cause: &str) -> AuthorsResponse {
    AuthorsResponse { connections: Vec::new(), error: Some(cause.to_owned()) }
}

/// Returns the zxid of the last reply on each open connection of the transactions' sessions.
fn last_zxids(
    client_admin: &ClientAdmin,
    transactions: &[Transaction],
) -> BTreeMap<(SessionId, SocketAddr), Zxid> {
    let sessions: BTreeSet<SessionId> = transactions.iter().map(|it| it.session.0).collect();
    let mut zxids = BTreeMap::new();
    each_connection(client_admin, |_, _, info| {
        // The zxid is unknown before the first reply, and after `crst`.
        if sessions.contains(&info.session) && info.stats.last_zxid > 0 {
            zxids.insert((info.session, address_of(&info)), Zxid(info.stats.last_zxid));
        }
    });
    zxids
}

/// Waits until the session log has the clients that have just connected. Its writer works in
/// batches.
fn wait_for_session_log(services: &Services) {
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    while !services.session_notes.is_written() && Instant::now() < deadline {
        std::thread::sleep(FLUSH_POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME_MS: i64 = 1000;

    fn unconfirmed(since_ms: i64) -> SessionConnection {
        SessionConnection { since_ms, client: Some(Author::default()), is_confirmed: Some(false) }
    }

    fn confirmed(since_ms: i64) -> SessionConnection {
        SessionConnection { is_confirmed: Some(true), ..unconfirmed(since_ms) }
    }

    fn ended(since_ms: i64) -> SessionConnection {
        SessionConnection { client: None, ..unconfirmed(since_ms) }
    }

    /// Returns which of the members 1, 2, ... has the author.
    fn chosen(connections: &[SessionConnection], is_complete: bool) -> Option<i64> {
        let candidates = (1..).zip(connections.iter().cloned());
        let candidates = candidates.map(|(member, item)| OnMember { item, member: Some(member) });
        choose(&candidates.collect::<Vec<_>>(), TIME_MS, is_complete)?.member
    }

    #[test]
    fn newer_connection_replaces_one_that_the_client_has_left() {
        assert_eq!(chosen(&[unconfirmed(100), confirmed(500)], true), Some(2));
        assert_eq!(chosen(&[unconfirmed(500), unconfirmed(100)], true), Some(1));
        assert_eq!(chosen(&[unconfirmed(100), confirmed(TIME_MS + 1)], true), Some(2));
        assert_eq!(chosen(&[unconfirmed(100), ended(500)], true), None);
        assert_eq!(chosen(&[], true), None);
    }

    #[test]
    fn reconnect_just_after_a_change_does_not_take_it_over() {
        assert_eq!(chosen(&[confirmed(100), confirmed(TIME_MS + 1)], true), Some(1));
    }

    #[test]
    fn connection_without_the_reply_is_not_named_while_a_member_is_missing() {
        assert_eq!(chosen(&[unconfirmed(100)], false), None);
        assert_eq!(chosen(&[confirmed(100)], false), Some(1));

        // The last reply is optional in the session log.
        let unknown = SessionConnection { is_confirmed: None, ..unconfirmed(100) };
        assert_eq!(chosen(&[unknown], false), Some(1));
    }

    #[test]
    fn connection_in_two_session_logs_is_named_without_its_server() {
        let copies = [1, 3].map(|member| OnMember { item: confirmed(100), member: Some(member) });
        assert_eq!(choose(&copies, TIME_MS, true).map(|author| author.member), Some(None));
    }

    #[test]
    fn request_is_recognised_by_its_prefix() {
        let request = Request::Authors(Authors { transactions: vec![Transaction::default()] });
        assert!(to_line(&request).as_bytes().starts_with(REQUEST_PREFIX));
    }
}
