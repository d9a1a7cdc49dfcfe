//! What a member says about its own connections, and does to them, when a member asks. The asking
//! member has checked the caller's permissions.
//!
//! Questions and answers are JSON objects, so that later releases can add fields. Each lock is held
//! for a slice of the connections, or for a bounded number of watches.

use super::{OnCall, elements, ending, session_of, shortened};
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::peers::questions::Asked;
use crate::system::locks::unpoisoned;
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::front::{ConnectionInfo, Front};
use oxkeeper_tree::watches::{Mode, Table, WatcherType};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// Connections that are looked at under one lock of a front.
const SLOTS_AT_ONCE: u32 = 1024;
/// Bound on the watchers in an answer.
pub const MOST_WATCHERS: usize = 1000;
/// Bounds on a list of paths in an answer.
const MOST_PATHS: usize = 500;
const MOST_PATH_BYTES: usize = 128 << 10;
/// Bound on the closed connections that an answer names.
const MOST_NAMED: usize = 100;
/// A member lists so many connections for each measure of load.
const HEAVIEST: usize = 50;
/// Bounds on the identities that are shown of a connection.
const MOST_IDENTITIES: usize = 4;
const LONGEST_IDENTITY: usize = 128;

/// Answers the question of another member.
pub fn answer_member(on_call: &OnCall, asked: Asked) {
    let question = serde_json::from_slice(&asked.question).unwrap_or_default();
    let work = || Ok(answer(on_call, &question).to_string());
    let told = on_call.answers.pass(|| on_call.is_stopping(), work);
    if let (Some(members), Ok(told)) = (&on_call.members, told) {
        members.answer(asked, told.into_bytes());
    }
}

/// Returns the answer, or `null` if the question is unknown.
pub fn answer(on_call: &OnCall, question: &Value) -> Value {
    let session = question["session"].as_str().and_then(session_of);
    match (question["ask"].as_str().unwrap_or_default(), session) {
        ("serving", _) => on_call.dispatcher.services.status.get().is_serving().into(),
        ("heaviest", _) => figures(on_call, HEAVIEST, None),
        ("client", Some(session)) => client(on_call, session),
        ("lock", _) => lock(on_call, question),
        ("disconnect", _) => disconnect(on_call, question, session),
        ("close", Some(session)) => json!({"error": ending::close(on_call, session).err()}),
        _ => Value::Null,
    }
}

/// Passes each connection of this member to `visit`, with its reactor and its locked front.
fn each_connection(
    on_call: &OnCall,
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
            on_call.dispatcher.let_others_in();
        }
    }
}

/// Returns who a connection is.
fn describe(info: &ConnectionInfo, now_ms: i64) -> Value {
    json!({
        "session": (info.session != SessionId::NONE).then(|| info.session.to_string()),
        "address": address_of(info).to_string(),
        "identities": identity_texts(&info.identities),
        "connected_ms": (now_ms - info.established_ms).max(0),
    })
}

fn address_of(info: &ConnectionInfo) -> SocketAddr {
    SocketAddr::new(info.peer.ip().to_canonical(), info.peer.port())
}

/// Returns what a client has proven, without its address and without the hashes of passwords.
pub fn identity_texts(identities: &[Identity]) -> Vec<String> {
    let text = |identity: &Identity| match user_name(identity) {
        "" => identity.scheme.to_string(),
        name => format!("{}:{}", identity.scheme, shortened(name, LONGEST_IDENTITY)),
    };
    let proven = identities.iter().filter(|identity| &*identity.scheme != "ip");
    proven.take(MOST_IDENTITIES).map(text).collect()
}

fn figures(on_call: &OnCall, limit: usize, session: Option<SessionId>) -> Value {
    serde_json::from_str(&on_call.views.clients_text(limit, session)).unwrap_or_default()
}

/// Takes paths until a list of them is full.
pub fn some_paths<P: AsRef<str>>(paths: impl Iterator<Item = P>) -> impl Iterator<Item = P> {
    let mut bytes = 0;
    paths.take(MOST_PATHS).take_while(move |path| {
        bytes += path.as_ref().len();
        bytes <= MOST_PATH_BYTES
    })
}

/// Returns the figures of a session's connection, and its first watches.
fn client(on_call: &OnCall, session: SessionId) -> Value {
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
                json!({"path": path, "kinds": own.map(|(_, name)| *name).collect::<Vec<_>>()})
            };
            let paths = some_paths(watches.some_paths_of(info.slot, MOST_PATHS));
            found = Some(paths.map(watch).collect::<Vec<_>>());
        }
    });
    match found {
        Some(watches) => {
            json!({"client": figures(on_call, 1, Some(session))["clients"][0], "watches": watches})
        }
        None => json!({}),
    }
}

/// A path whose watchers are wanted.
struct Watched<'a> {
    path: &'a str,
    /// The index of a child in the question; `None` for the znode itself and those above it.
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
fn lock(on_call: &OnCall, question: &Value) -> Value {
    let now_ms = on_call.dispatcher.services.now().wall_ms;
    let sessions = elements(&question["sessions"]).iter().filter_map(Value::as_i64);
    let sessions: BTreeSet<SessionId> = sessions.map(SessionId).collect();
    let mut owners = Vec::new();
    if !sessions.is_empty() {
        each_connection(on_call, |_, _, info| {
            owners.extend(sessions.contains(&info.session).then_some(info));
        });
    }

    let path = question["path"].as_str().unwrap_or("/");
    let names = elements(&question["names"]).iter().map(|name| name.as_str().unwrap_or_default());
    let children: Vec<String> = names.map(|name| super::who::child_path(path, name)).collect();
    let mut wanted = Vec::new();
    if question["itself"] == true {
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
                let slots = slots.take(MOST_WATCHERS - found.len());
                let infos = slots.filter_map(|slot| front.connections_in(slot..slot + 1).next());
                found.extend(infos.map(|info| (watched, *kind, info)));
            }
        }
    }
    let watcher = |(watched, kind, info): &(&Watched<'_>, &str, ConnectionInfo)| {
        let (client, length) = (describe(info, now_ms), watched.path.len());
        json!({"client": client, "kind": kind, "child": watched.child, "length": length})
    };
    json!({
        "owners": owners.iter().map(|info| describe(info, now_ms)).collect::<Vec<_>>(),
        "watchers": found.iter().map(watcher).collect::<Vec<_>>(),
        "watch_count": count,
    })
}

/// Closes the connections of a session, or those from `host`, or from `port` of that host, but not
/// the one of the session `except`. With `bar_ms` the session cannot be resumed for so long.
fn disconnect(on_call: &OnCall, question: &Value, session: Option<SessionId>) -> Value {
    let dispatcher = &on_call.dispatcher;
    let now = dispatcher.services.now();
    // All bars come first. Otherwise the client could move to a front that has been searched.
    let mut has_returned = false;
    if let (Some(session), Some(for_ms)) = (session, question["bar_ms"].as_u64()) {
        for reactor in &dispatcher.reactors {
            has_returned |= unpoisoned(reactor.front.lock()).bar(now, session, for_ms);
        }
    }
    let host = question["host"].as_str().and_then(|host| host.parse::<IpAddr>().ok());
    let (port, except) = (question["port"].as_u64(), question["except"].as_i64().map(SessionId));
    let is_chosen = |info: &ConnectionInfo| {
        let address = address_of(info);
        let is_there =
            host == Some(address.ip()) && port.is_none_or(|port| port == u64::from(address.port()));
        (is_there || Some(info.session) == session) && Some(info.session) != except
    };
    let (mut named, mut count, mut timeout_ms) = (Vec::new(), 0, 0);
    each_connection(on_call, |reactor, front, info| {
        if is_chosen(&info) && front.disconnect(info.slot) {
            reactor.wakeup.wake();
            (count, timeout_ms) = (count + 1, timeout_ms.max(info.timeout_ms));
            named.extend((named.len() < MOST_NAMED).then_some(info));
        }
    });
    let is_local = |session| {
        dispatcher.core().local_sessions().is_some_and(|local| local.get(session).is_some())
    };
    json!({
        "closed": named.iter().map(|info| describe(info, now.wall_ms)).collect::<Vec<_>>(),
        "count": count,
        "timeout_ms": timeout_ms,
        "has_returned": has_returned,
        "is_local": session.is_some_and(is_local),
        "takes_clients": dispatcher.services.status.get().takes_clients(),
    })
}
