//! The per-server handlers of ensemble-wide admin queries: they list or close this server's
//! connections and report their watches. The requesting server has already checked permissions.
//!
//! The messages are defined in [`oxkeeper_admin_api::members`]. Each lock is held only for a
//! bounded number of connections or watches.

use super::{ClientAdmin, end_session, shortened};
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::peers::rpc::RpcRequest;
use crate::system::locks::unpoisoned;
use oxkeeper_admin_api::clients::{Clients, Watch};
use oxkeeper_admin_api::members::{
    Client, ClientResponse, Close, CloseResponse, Disconnect, DisconnectResponse, Heaviest, Lock,
    LockResponse, LockWatcher, Request,
};
use oxkeeper_admin_api::on_call::Connection;
use oxkeeper_admin_api::{Session, to_line};
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_monitor::clients::Selection;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::{ConnectionInfo, Front};
use oxkeeper_tree::watches::{Mode, Table, WatcherType};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Connections that are examined under one lock of a front.
const SLOTS_AT_ONCE: u32 = 1024;
/// Limit on the watchers in an answer.
pub const MAX_WATCHERS: usize = 1000;
/// Limits on a list of paths in an answer.
const MAX_PATHS: usize = 500;
const MAX_PATH_BYTES: usize = 128 << 10;
/// Limit on the closed connections that an answer names.
const MAX_NAMED: usize = 100;
/// Number of connections to list for each load metric.
const HEAVIEST: usize = 50;
/// Limits on the identities that are shown of a connection.
const MAX_IDENTITIES: usize = 4;
const MAX_IDENTITY_CHARS: usize = 128;

/// A request, with the type of its response.
pub trait Rpc: Clone {
    type Response: Serialize + DeserializeOwned;

    fn into_request(self) -> Request;

    /// Returns the response of this member.
    fn answer(&self, on_call: &ClientAdmin) -> Self::Response;
}

macro_rules! questions {
    ($($request:ident => $response:ty, $answer:ident;)*) => {
        $(impl Rpc for $request {
            type Response = $response;

            fn into_request(self) -> Request {
                Request::$request(self)
            }

            fn answer(&self, on_call: &ClientAdmin) -> $response {
                $answer(on_call, self)
            }
        })*

        fn respond(on_call: &ClientAdmin, request: &Request) -> String {
            match request {
                Request::Serving => to_line(&on_call.dispatcher.services.status.get().is_serving()),
                $(Request::$request(question) => to_line(&question.answer(on_call)),)*
            }
        }
    };
}

questions! {
    Heaviest => Clients, heaviest;
    Client => ClientResponse, client;
    Lock => LockResponse, lock;
    Disconnect => DisconnectResponse, disconnect;
    Close => CloseResponse, close;
}

/// Answers the request of another member, with `null` if it is unknown.
pub fn answer_member(on_call: &ClientAdmin, asked: RpcRequest) {
    let request = serde_json::from_slice(&asked.question);
    let work = || Ok(request.map_or(to_line(&()), |request| respond(on_call, &request)));
    let told = on_call.answers.pass(|| on_call.is_stopping(), work);
    if let (Some(members), Ok(told)) = (&on_call.members, told) {
        members.answer(asked, told.into_bytes());
    }
}

fn heaviest(on_call: &ClientAdmin, _: &Heaviest) -> Clients {
    on_call.views.clients(Selection { limit: HEAVIEST, ..Selection::default() })
}

fn close(on_call: &ClientAdmin, question: &Close) -> CloseResponse {
    CloseResponse { error: end_session::close(on_call, question.session.0).err() }
}

/// Passes each connection of this member to `visit`, with its reactor and its locked front.
fn each_connection(
    on_call: &ClientAdmin,
    mut visit: impl FnMut(&ReactorHandle, &Front, ConnectionInfo),
) {
    for reactor in &on_call.dispatcher.reactors {
        for first in (0..).step_by(SLOTS_AT_ONCE as usize) {
            let front = unpoisoned(reactor.front.lock());
            let slots = first..front.slot_count().min(first + SLOTS_AT_ONCE);
            if slots.is_empty() {
                break;
            }
            front.connections_in(slots).for_each(|info| visit(reactor, &front, info));
            drop(front);
            on_call.dispatcher.yield_to_waiters();
        }
    }
}

/// Returns a connection's session, address, identities and age.
fn describe(info: &ConnectionInfo, now_ms: i64) -> Connection {
    Connection {
        session: (info.session != SessionId::NONE).then_some(Session(info.session)),
        address: address_of(info).to_string(),
        identities: identity_texts(&info.identities),
        connected_ms: (now_ms - info.established_ms).max(0),
    }
}

fn address_of(info: &ConnectionInfo) -> SocketAddr {
    SocketAddr::new(info.peer.ip().to_canonical(), info.peer.port())
}

/// Formats a client's authenticated identities, without `ip` and without password hashes.
pub fn identity_texts(identities: &[Identity]) -> Vec<String> {
    let text = |identity: &Identity| match user_name(identity) {
        "" => identity.scheme.to_string(),
        name => format!("{}:{}", identity.scheme, shortened(name, MAX_IDENTITY_CHARS)),
    };
    let proven = identities.iter().filter(|identity| &*identity.scheme != "ip");
    proven.take(MAX_IDENTITIES).map(text).collect()
}

/// Limits a list of paths by count and total size.
pub fn some_paths<P: AsRef<str>>(paths: impl Iterator<Item = P>) -> impl Iterator<Item = P> {
    let mut bytes = 0;
    paths.take(MAX_PATHS).take_while(move |path| {
        bytes += path.as_ref().len();
        bytes <= MAX_PATH_BYTES
    })
}

/// Returns the figures of a session's connection, and its first watches.
fn client(on_call: &ClientAdmin, question: &Client) -> ClientResponse {
    let session = question.session.0;
    let kinds = [
        (WatcherType::Data, "data"),
        (WatcherType::Children, "children"),
        (WatcherType::Persistent, "persistent"),
        (WatcherType::PersistentRecursive, "recursive"),
    ];
    let mut found = None;
    each_connection(on_call, |reactor, _, info| {
        if info.session == session {
            let watches = reactor.shared.watches();
            let watch = |path: &str| {
                let own = kinds.iter().filter(|(kind, _)| watches.contains(path, info.slot, *kind));
                Watch {
                    path: path.to_owned(),
                    kinds: own.map(|(_, name)| (*name).to_owned()).collect(),
                }
            };
            let paths = some_paths(watches.some_paths_of(info.slot, MAX_PATHS));
            found = Some(paths.map(watch).collect::<Vec<_>>());
        }
    });
    let selection = Selection { limit: 1, session: Some(session), ..Selection::default() };
    let client = found.as_ref().and_then(|_| on_call.views.clients(selection).clients.pop());
    ClientResponse { client, watches: found }
}

/// A path whose watchers are wanted.
struct Watched<'a> {
    path: &'a str,
    /// The index of a child in the request; `None` for the znode itself and those above it.
    child: Option<usize>,
    kinds: &'static [(Table, Mode, &'static str)],
}

const KINDS: [(Table, Mode, &str); 4] = [
    (Table::Data, Mode::PersistentRecursive, "recursive"),
    (Table::Data, Mode::Persistent, "persistent"),
    (Table::Data, Mode::Standard, "data"),
    (Table::Child, Mode::Standard, "children"),
];

/// Returns the connections of `sessions`, and the watchers of the children in `names`. With
/// `itself`, those of `path` are included, and recursive watchers above it.
fn lock(on_call: &ClientAdmin, question: &Lock) -> LockResponse {
    let now_ms = on_call.dispatcher.services.now().wall_ms;
    let sessions: BTreeSet<SessionId> = question.sessions.iter().copied().map(SessionId).collect();
    let mut owners = Vec::new();
    if !sessions.is_empty() {
        each_connection(on_call, |_, _, info| {
            owners.extend(sessions.contains(&info.session).then_some(info));
        });
    }

    let (path, names) = (question.path.as_str(), question.names.iter());
    let children: Vec<String> = names.map(|name| super::who::child_path(path, name)).collect();
    let mut wanted = Vec::new();
    if question.itself {
        wanted.push(Watched { path, child: None, kinds: &KINDS });
        let above = path.match_indices('/').map(|(at, _)| &path[..at.max(1)]);
        let above = above.filter(|above| *above != path);
        wanted.extend(above.map(|path| Watched { path, child: None, kinds: &KINDS[..1] }));
    }
    let of_child = |(at, path)| Watched { path, child: Some(at), kinds: &KINDS };
    wanted.extend(children.iter().map(String::as_str).enumerate().map(of_child));

    let (mut found, mut count) = (Vec::new(), 0);
    for reactor in &on_call.dispatcher.reactors {
        // Without the front's lock a slot could get another connection in between.
        let front = unpoisoned(reactor.front.lock());
        let watches = reactor.shared.watches();
        for watched in &wanted {
            for (table, mode, kind) in watched.kinds {
                let (all, slots) = watches.watchers_of(watched.path, *table, *mode);
                count += all;
                let slots = slots.take(MAX_WATCHERS - found.len());
                let infos = slots.filter_map(|slot| front.connections_in(slot..slot + 1).next());
                found.extend(infos.map(|info| (watched, *kind, info)));
            }
        }
    }
    let watcher = |(watched, kind, info): &(&Watched<'_>, &str, ConnectionInfo)| {
        let (client, length) = (describe(info, now_ms), watched.path.len());
        LockWatcher { client, kind: (*kind).to_owned(), child: watched.child, length }
    };
    LockResponse {
        owners: owners.iter().map(|info| describe(info, now_ms)).collect(),
        watchers: found.iter().map(watcher).collect(),
        watch_count: count,
    }
}

/// Closes the connections that match `session`, or `host` and optionally `port`, except that of
/// session `except`. With `bar_ms`, also bans the session from reconnecting for that long.
fn disconnect(on_call: &ClientAdmin, question: &Disconnect) -> DisconnectResponse {
    let Disconnect { session, host, port, except, bar_ms } = *question;
    let (session, except) = (session.map(|session| session.0), except.map(SessionId));
    let dispatcher = &on_call.dispatcher;
    let now = dispatcher.services.now();
    // Ban on all reactors first. Otherwise the client could reconnect to one that was already
    // searched.
    let mut has_returned = false;
    if let (Some(session), Some(for_ms)) = (session, bar_ms) {
        for reactor in &dispatcher.reactors {
            has_returned |= unpoisoned(reactor.front.lock()).ban(now, session, for_ms);
        }
    }
    let is_chosen = |info: &ConnectionInfo| {
        let address = address_of(info);
        let is_there = host == Some(address.ip()) && port.is_none_or(|port| port == address.port());
        (is_there || Some(info.session) == session) && Some(info.session) != except
    };
    let (mut named, mut count, mut timeout_ms) = (Vec::new(), 0, 0);
    each_connection(on_call, |reactor, front, info| {
        if is_chosen(&info) && front.disconnect(info.slot) {
            reactor.wakeup.wake();
            (count, timeout_ms) = (count + 1, timeout_ms.max(info.timeout_ms));
            named.extend((named.len() < MAX_NAMED).then_some(info));
        }
    });
    let is_local = |session| {
        dispatcher.core().local_sessions().is_some_and(|local| local.get(session).is_some())
    };
    DisconnectResponse {
        closed: named.iter().map(|info| describe(info, now.wall_ms)).collect(),
        count,
        timeout_ms,
        has_returned,
        is_local: session.is_some_and(is_local),
        takes_clients: dispatcher.services.status.get().takes_clients(),
    }
}
