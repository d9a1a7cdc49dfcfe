//! The per-server handlers of ensemble-wide admin queries: they list or close this server's
//! connections and report their watches. The requesting server has already checked permissions.
//!
//! The messages are defined in [`oxkeeper_admin_api::members`]. Each lock is held only for a
//! bounded number of connections or watches.
//!
//! A *front* holds the connections of one reactor, and a *slot* is the index of a connection in its
//! front. The watch tables identify a watcher by its slot.

use super::{ClientAdmin, authors, end_session, truncate};
use oxkeeper_admin_api::client_admin::Connection;
use oxkeeper_admin_api::clients::{Clients, Watch};
use oxkeeper_admin_api::members::{
    Authors, AuthorsResponse, Client, ClientResponse, Close, CloseResponse, Console,
    ConsoleResponse, Disconnect, DisconnectResponse, Heaviest, Lock, LockResponse, LockWatcher,
    Request,
};
use oxkeeper_admin_api::{Session, to_line};
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_monitor::clients::Selection;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::{ConnectionInfo, Front};
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_server_peers::election::rpc::RpcRequest;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::watches::{Mode, Table, WatcherType};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Connections that are examined under one lock of a front.
const SLOTS_PER_SLICE: u32 = 1024;
/// Limit on the watchers in an answer.
pub(super) const MAX_WATCHERS: usize = 1000;
/// Limits on a list of paths in an answer.
const MAX_PATHS: usize = 500;
const MAX_PATH_BYTES: usize = 128 << 10;
/// Limit on the closed connections that an answer names.
const MAX_LISTED_CONNECTIONS: usize = 100;
/// Number of connections to list for each load metric.
const MAX_HEAVIEST_CLIENTS: usize = 50;
/// Limits on the identities that are shown of a connection.
const MAX_IDENTITIES: usize = 4;
const MAX_IDENTITY_CHARS: usize = 128;

/// A request, with the type of its response.
pub(super) trait Rpc: Clone {
    type Response: Serialize + DeserializeOwned;

    fn into_request(self) -> Request;

    /// Returns the response of this member.
    fn handle(&self, client_admin: &ClientAdmin) -> Self::Response;
}

/// Implements [`Rpc`] for each line `Request => Response, handler;`, and defines `respond`, which
/// calls the handler of a request and returns the response as JSON.
macro_rules! requests {
    ($($request:ident => $response:ty, $handle:path;)*) => {
        $(impl Rpc for $request {
            type Response = $response;

            fn into_request(self) -> Request {
                Request::$request(self)
            }

            fn handle(&self, client_admin: &ClientAdmin) -> $response {
                $handle(client_admin, self)
            }
        })*

        fn respond(client_admin: &ClientAdmin, request: &Request) -> String {
            match request {
                Request::Serving => {
                    to_line(&client_admin.dispatcher.services.status.get().is_serving())
                }
                Request::Time => to_line(&client_admin.dispatcher.services.now().wall_ms),
                Request::SecretFingerprint => {
                    to_line(&client_admin.dispatcher.services.schemes.passwords().secret_file_fingerprint())
                }
                $(Request::$request(rpc) => to_line(&rpc.handle(client_admin)),)*
            }
        }
    };
}

requests! {
    Heaviest => Clients, heaviest;
    Client => ClientResponse, client;
    Lock => LockResponse, lock;
    Disconnect => DisconnectResponse, disconnect;
    Close => CloseResponse, close;
    Console => ConsoleResponse, super::consoles::own_console;
    Authors => AuthorsResponse, authors::respond;
}

/// Answers the request of another member, with `null` if it is unknown.
pub(super) fn handle_peer_request(client_admin: &ClientAdmin, rpc_request: RpcRequest) {
    let request = serde_json::from_slice(&rpc_request.payload);
    // `()` is serialised as `null`.
    let work = || Ok(request.map_or(to_line(&()), |request| respond(client_admin, &request)));

    // If the throttle refuses the request, no response is sent.
    let response = client_admin.rpc_throttle.run(|| client_admin.is_stopping(), work);
    if let (Some(members), Ok(response)) = (&client_admin.members, response) {
        members.respond(rpc_request, response.into_bytes());
    }
}

/// Returns the connections that put the most load on this server.
fn heaviest(client_admin: &ClientAdmin, _: &Heaviest) -> Clients {
    client_admin.views.clients(Selection { limit: MAX_HEAVIEST_CLIENTS, ..Selection::default() })
}

fn close(client_admin: &ClientAdmin, request: &Close) -> CloseResponse {
    CloseResponse { error: end_session::close_session(client_admin, request.session.0).err() }
}

/// Passes each connection of this member to `visit`, with its reactor and its locked front.
pub(super) fn each_connection(
    client_admin: &ClientAdmin,
    mut visit: impl FnMut(&ReactorHandle, &Front, ConnectionInfo),
) {
    for reactor in &client_admin.dispatcher.reactors {
        for first in (0..).step_by(SLOTS_PER_SLICE as usize) {
            let front = unpoisoned(reactor.front.lock());
            let slots = first..front.slot_count().min(first + SLOTS_PER_SLICE);
            if slots.is_empty() {
                break;
            }
            for info in front.connections_in(slots) {
                visit(reactor, &front, info);
            }
            drop(front);
            client_admin.dispatcher.yield_to_waiters();
        }
    }
}

/// Returns a connection's session, address, identities and age.
fn describe(info: &ConnectionInfo, now_ms: i64) -> Connection {
    Connection {
        session: (info.session != SessionId::NONE).then_some(Session(info.session)),
        address: address_of(info).to_string(),
        identities: format_identities(&info.identities),
        connected_ms: (now_ms - info.established_ms).max(0),
    }
}

pub(super) fn address_of(info: &ConnectionInfo) -> SocketAddr {
    SocketAddr::new(info.peer.ip().to_canonical(), info.peer.port())
}

/// Formats a client's authenticated identities, without `ip` and without password hashes.
pub(super) fn format_identities(identities: &[Identity]) -> Vec<String> {
    let text = |identity: &Identity| match user_name(identity) {
        "" => identity.scheme.to_string(),
        name => format!("{}:{}", identity.scheme, truncate(name, MAX_IDENTITY_CHARS)),
    };
    let authenticated = identities.iter().filter(|identity| &*identity.scheme != "ip");
    authenticated.take(MAX_IDENTITIES).map(text).collect()
}

/// Limits a list of paths by count and total size.
pub(super) fn limit_paths<P: AsRef<str>>(
    paths: impl Iterator<Item = P>,
) -> impl Iterator<Item = P> {
    let mut bytes = 0;
    paths.take(MAX_PATHS).take_while(move |path| {
        bytes += path.as_ref().len();
        bytes <= MAX_PATH_BYTES
    })
}

/// Returns the statistics of a session's connection, and its first watches.
fn client(client_admin: &ClientAdmin, request: &Client) -> ClientResponse {
    let session = request.session.0;
    let kinds = [
        (WatcherType::Data, "data"),
        (WatcherType::Children, "children"),
        (WatcherType::Persistent, "persistent"),
        (WatcherType::PersistentRecursive, "recursive"),
    ];

    // Stays `None` if the session has no connection to this server.
    let mut session_watches = None;
    each_connection(client_admin, |reactor, _, info| {
        if info.session == session {
            let watches = reactor.shared.watches();
            let watch = |path: &str| {
                let set_kinds =
                    kinds.iter().filter(|(kind, _)| watches.contains(path, info.slot, *kind));
                Watch {
                    path: path.to_owned(),
                    kinds: set_kinds.map(|(_, name)| (*name).to_owned()).collect(),
                }
            };
            let paths = limit_paths(watches.sample_paths_of(info.slot, MAX_PATHS));
            session_watches = Some(paths.map(watch).collect::<Vec<_>>());
        }
    });

    let selection = Selection { limit: 1, session: Some(session), ..Selection::default() };
    let is_connected = session_watches.is_some();
    let client =
        if is_connected { client_admin.views.clients(selection).clients.pop() } else { None };
    ClientResponse { client, watches: session_watches }
}

/// A path whose watchers are wanted.
struct Watched<'a> {
    path: &'a str,
    /// The index of a child in the request; `None` for the znode itself and its ancestors.
    child: Option<usize>,
    /// The kinds of watches to report for this path.
    kinds: &'static [WatchKind],
}

/// A kind of watch: the table that stores it, its mode, and its name in a response.
type WatchKind = (Table, Mode, &'static str);

const RECURSIVE: WatchKind = (Table::Data, Mode::PersistentRecursive, "recursive");
const ALL_KINDS: [WatchKind; 4] = [
    RECURSIVE,
    (Table::Data, Mode::Persistent, "persistent"),
    (Table::Data, Mode::Standard, "data"),
    (Table::Child, Mode::Standard, "children"),
];

/// Answers a query about a lock recipe, for `who`. Returns the connections of `request.sessions`,
/// and the watchers of the children in `request.names`. If `request.itself` is set, it also returns
/// the watchers of `request.path` and the recursive watchers of its ancestors.
fn lock(client_admin: &ClientAdmin, request: &Lock) -> LockResponse {
    let now_ms = client_admin.dispatcher.services.now().wall_ms;
    let sessions: BTreeSet<SessionId> = request.sessions.iter().copied().map(SessionId).collect();
    let mut owners = Vec::new();
    if !sessions.is_empty() {
        each_connection(client_admin, |_, _, info| {
            if sessions.contains(&info.session) {
                owners.push(info);
            }
        });
    }

    let children: Vec<String> =
        request.names.iter().map(|name| super::who::child_path(&request.path, name)).collect();
    let wanted = watched_paths(request, &children);

    // At most `MAX_WATCHERS` are listed, but all are counted.
    let mut listed = Vec::new();
    let mut watch_count = 0;
    for reactor in &client_admin.dispatcher.reactors {
        // The front stays locked from reading a watcher's slot until looking up its connection.
        // Otherwise a new connection could reuse the slot and be reported as the watcher.
        let front = unpoisoned(reactor.front.lock());
        let watches = reactor.shared.watches();
        for watched in &wanted {
            for (table, mode, kind) in watched.kinds {
                let (count, slots) = watches.watchers_of(watched.path, *table, *mode);
                watch_count += count;
                let slots = slots.take(MAX_WATCHERS - listed.len());
                let infos = slots.filter_map(|slot| front.connections_in(slot..slot + 1).next());
                listed.extend(infos.map(|info| (watched, *kind, info)));
            }
        }
    }

    let watcher = |(watched, kind, info): &(&Watched<'_>, &str, ConnectionInfo)| LockWatcher {
        client: describe(info, now_ms),
        kind: (*kind).to_owned(),
        child: watched.child,
        length: watched.path.len(),
    };
    LockResponse {
        owners: owners.iter().map(|info| describe(info, now_ms)).collect(),
        watchers: listed.iter().map(watcher).collect(),
        watch_count,
    }
}

/// Lists the paths whose watchers a request asks for. `children` are the paths of its `names`.
fn watched_paths<'a>(request: &'a Lock, children: &'a [String]) -> Vec<Watched<'a>> {
    let mut wanted = Vec::new();
    if request.itself {
        let path = request.path.as_str();
        wanted.push(Watched { path, child: None, kinds: &ALL_KINDS });

        // Only the recursive watches of an ancestor fire for this znode. Each ancestor's path ends
        // before a slash, except for the root, which is the first slash itself.
        let ancestors = path.match_indices('/').map(|(at, _)| &path[..at.max(1)]);
        for ancestor in ancestors.filter(|ancestor| *ancestor != path) {
            wanted.push(Watched { path: ancestor, child: None, kinds: &[RECURSIVE] });
        }
    }

    for (at, path) in children.iter().enumerate() {
        wanted.push(Watched { path, child: Some(at), kinds: &ALL_KINDS });
    }
    wanted
}

/// Closes the connections that match `session`, or `host` and optionally `port`, except that of
/// session `except`. With `bar_ms`, also bans the session from reconnecting for that long.
fn disconnect(client_admin: &ClientAdmin, request: &Disconnect) -> DisconnectResponse {
    let Disconnect { session, host, port, except, bar_ms } = *request;
    let session = session.map(|session| session.0);
    let except = except.map(SessionId);
    let dispatcher = &client_admin.dispatcher;
    let now = dispatcher.services.now();

    // Ban on all reactors first. Otherwise the client could reconnect to one that was already
    // searched.
    let mut has_tried_to_reconnect = false;
    if let (Some(session), Some(for_ms)) = (session, bar_ms) {
        for reactor in &dispatcher.reactors {
            has_tried_to_reconnect |= unpoisoned(reactor.front.lock()).ban(now, session, for_ms);
        }
    }

    let should_close = |info: &ConnectionInfo| {
        let address = address_of(info);
        let matches_address =
            host == Some(address.ip()) && port.is_none_or(|port| port == address.port());
        (matches_address || Some(info.session) == session) && Some(info.session) != except
    };
    let mut closed_connections = Vec::new();
    let mut count = 0;
    let mut timeout_ms = 0;
    each_connection(client_admin, |reactor, front, info| {
        if should_close(&info) && front.disconnect(info.slot) {
            reactor.wakeup.wake();
            count += 1;
            timeout_ms = timeout_ms.max(info.timeout_ms);
            if closed_connections.len() < MAX_LISTED_CONNECTIONS {
                closed_connections.push(info);
            }
        }
    });

    let is_local = |session| {
        dispatcher.core().local_sessions().is_some_and(|local| local.get(session).is_some())
    };
    DisconnectResponse {
        closed: closed_connections.iter().map(|info| describe(info, now.wall_ms)).collect(),
        count,
        timeout_ms,
        has_returned: has_tried_to_reconnect,
        is_local: session.is_some_and(is_local),
        takes_clients: dispatcher.services.status.get().accepts_clients(),
    }
}
