//! Sessions that outlive a test without pings, and checks on their connections.

use std::net::SocketAddr;

use oxkeeper_compat_tests::clients::client::{Client, Reply};
use oxkeeper_compat_tests::clients::connection::ReceiveError;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::servers::client_security;

pub(super) const SESSION_TIMEOUT_MS: i32 = 600_000;
pub(super) const NO_NODE: i32 = -101;
pub(super) const NO_AUTH: i32 = -102;
// The modes of addWatch.
pub(super) const PERSISTENT_WATCH: i32 = 0;
pub(super) const RECURSIVE_WATCH: i32 = 1;
// The types of events.
pub(super) const NODE_CREATED: i32 = 1;
pub(super) const NODE_DELETED: i32 = 2;
pub(super) const NODE_DATA_CHANGED: i32 = 3;
pub(super) const NODE_CHILDREN_CHANGED: i32 = 4;

#[track_caller]
pub(super) fn connect(address: SocketAddr) -> Client {
    Client::with_session_timeout(address, SESSION_TIMEOUT_MS)
}

pub(super) fn connect_with_digest(address: SocketAddr, credentials: &str) -> Client {
    let mut client = connect(address);
    client.add_digest_auth(credentials);
    client
}

pub(super) fn connect_with_sasl(address: SocketAddr, user: &str, password: &str) -> Client {
    let mut client = connect(address);
    client_security::authenticate_with_sasl(&mut client.connection, user, password);
    client
}

/// Syncs, and returns the type and the path of each watch event since the last call.
#[track_caller]
pub(super) fn events_after_sync(client: &mut Client) -> Vec<(i32, String)> {
    client.sync();
    client.take_events().into_iter().map(|event| (event.kind, event.path)).collect()
}

/// Returns the next reply, or `None` if the server has closed the connection.
#[track_caller]
pub(super) fn receive_unless_closed(client: &mut Client) -> Option<Reply> {
    match client.try_receive() {
        Err(ReceiveError::Closed) => None,
        reply => Some(reply.expect("a reply")),
    }
}

pub(super) fn is_connected(client: &mut Client) -> bool {
    client.send(&request::read(op::EXISTS, "/", false));
    receive_unless_closed(client).is_some()
}
