//! Nodes that the server deletes by itself: empty containers, expired TTL nodes, and ephemerals of
//! ended sessions.
//!
//! An event shows when a node has been deleted, so nothing depends on a clock. Only one node
//! expires at a time, since Java deletes expired ones in the order of a hash set.

use super::{Script, Setup};
use crate::clients::connection::ConnectRequest;
use crate::clients::wire::{Request, acl, op, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("reaping: containers", Setup::ContainerExpiry, containers),
    Script::new("reaping: TTL nodes", Setup::ContainerExpiry, ttl_nodes),
    Script::new("reaping: what stays", Setup::ContainerExpiry, unexpired),
    Script::new(
        "reaping: containers that were never used",
        Setup::UnusedContainerExpiry,
        never_used,
    ),
    Script::new("session: ephemerals of the dead", Setup::Standard, ephemerals_of_ended_sessions),
    Script::new(
        "session: expiry, without the list of ephemerals",
        Setup::PlainTransactions,
        ephemerals_of_ended_sessions,
    ),
];

/// A kind of node that the server deletes.
#[derive(Clone, Copy)]
enum Node {
    Container,
    /// Time to live in milliseconds.
    Ttl(i64),
}

fn create(node: Node, path: &str) -> Request {
    match node {
        Node::Container => request::create_as(op::CREATE_CONTAINER, path, Some(b"c"), &open(), 4),
        Node::Ttl(ttl_ms) => request::create_ttl(path, &open(), 5, ttl_ms),
    }
}

/// Creates a container or TTL node together with a child, since an empty one could expire before.
fn with_child(client: &mut ScriptRunner, node: Node, path: &str) {
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[create(node, path), request::create(&format!("{path}/child"), "")],
        ),
    );
}

/// Sets every kind of watch on a node and its parent, each on its own connection.
fn watch(client: &mut ScriptRunner, parent: &str, path: &str) {
    for (name, request) in [
        ("exists", request::read(op::EXISTS, path, true)),
        ("data", request::read(op::DATA, path, true)),
        ("children", request::read(op::CHILDREN, path, true)),
        ("of parent", request::read(op::CHILDREN2, parent, true)),
        ("persistent", request::add_watch(path, 0)),
        ("persistent parent", request::add_watch(parent, 0)),
        ("recursive", request::add_watch(parent, 1)),
    ] {
        client.connect(name);
        client.call(name, &request);
    }
}

const WATCHERS: [&str; 7] =
    ["exists", "data", "children", "of parent", "persistent", "persistent parent", "recursive"];

/// Deletes the last child of `path` and waits until the server deletes `path`; then records all
/// events and the tree.
fn empty_and_wait(client: &mut ScriptRunner, parent: &str, path: &str) {
    // This connection's watch reports the deletion. The other connections have received their
    // events by then.
    client.connect("gone");
    client.call("gone", &request::read(op::EXISTS, path, true));
    client.call("a", &request::delete(&format!("{path}/child"), -1));
    client.wait_for_event("gone");
    for name in WATCHERS {
        client.drain(name);
    }
    client.call("a", &request::read(op::EXISTS, path, false));
    client.call("a", &request::read(op::CHILDREN2, parent, false));
    for name in WATCHERS.into_iter().chain(["gone"]) {
        client.call(name, &request::without_body(op::CLOSE_SESSION));
        client.expect_close(name);
    }
}

fn containers(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/reap", ""));
    with_child(client, Node::Container, "/reap/c");
    watch(client, "/reap", "/reap/c");
    empty_and_wait(client, "/reap", "/reap/c");
    client.note("the same name again");
    with_child(client, Node::Container, "/reap/c");
    watch(client, "/reap", "/reap/c");
    empty_and_wait(client, "/reap", "/reap/c");
    client.note("nested containers: the outer one is deleted after the inner one");
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[
                create(Node::Container, "/reap/outer"),
                create(Node::Container, "/reap/outer/inner"),
                request::create_flags("/reap/outer/inner/child-", 2),
            ],
        ),
    );
    client.call("a", &request::read(op::EXISTS, "/reap/outer", true));
    client.call("a", &request::read(op::EXISTS, "/reap/outer/inner", true));
    client.call("a", &request::delete("/reap/outer/inner/child-0000000000", -1));
    client.wait_for_event("a");
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/reap", false));
    client.note("its only child was an ephemeral");
    client.connect("owner");
    client.call(
        "owner",
        &request::multi(
            op::MULTI,
            &[create(Node::Container, "/reap/e"), request::create_flags("/reap/e/child", 1)],
        ),
    );
    client.call("a", &request::read(op::EXISTS, "/reap/e", true));
    client.call("owner", &request::without_body(op::CLOSE_SESSION));
    client.expect_close("owner");
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/reap", false));
    client.note("ACLs of container and parent do not prevent the deletion");
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[
                request::create_as(
                    op::CREATE_CONTAINER,
                    "/reap/closed",
                    None,
                    &[acl(5, "world", "anyone")],
                    4,
                ),
                request::create("/reap/closed/child", ""),
            ],
        ),
    );
    client.call("a", &request::create("/reap/closed/other", ""));
    client.call("a", &request::delete("/reap/closed/child", -1));
    client.add_superuser_auth("a");
    client.call("a", &request::read(op::EXISTS, "/reap/closed", true));
    client.call("a", &request::delete("/reap/closed/other", -1));
    client.call("a", &request::delete("/reap/closed/child", -1));
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/reap", false));
    client.remove_tree("a", "/reap");
}

fn ttl_nodes(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/reap", ""));
    client.note("without a child: the node lives long enough to set the watch");
    client.call("a", &create(Node::Ttl(1500), "/reap/alone"));
    client.call("a", &request::read(op::EXISTS, "/reap/alone", true));
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/reap", false));
    client.note("with a child that is deleted first");
    with_child(client, Node::Ttl(1), "/reap/t");
    watch(client, "/reap", "/reap/t");
    empty_and_wait(client, "/reap", "/reap/t");
    client.note("sequential");
    client.call("a", &request::create_ttl("/reap/s-", &open(), 6, 1500));
    client.call("a", &request::read(op::EXISTS, "/reap/s-0000000002", true));
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/reap", false));
    client.note("nested TTL nodes: the outer one is deleted after the inner one");
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[
                create(Node::Ttl(1), "/reap/outer"),
                create(Node::Ttl(1), "/reap/outer/inner"),
                request::create("/reap/outer/inner/child", ""),
            ],
        ),
    );
    client.call("a", &request::read(op::EXISTS, "/reap/outer", true));
    client.call("a", &request::read(op::EXISTS, "/reap/outer/inner", true));
    client.call("a", &request::delete("/reap/outer/inner/child", -1));
    client.wait_for_event("a");
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/reap", false));
    client.remove_tree("a", "/reap");
}

/// Creates nodes that must stay, and one that expires: its deletion proves that the server has
/// checked them all.
fn unexpired(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/reap", ""));
    client.note("never used, not empty, created by another operation, not yet expired, persistent");
    client.call("a", &create(Node::Container, "/reap/unused"));
    with_child(client, Node::Container, "/reap/full");
    with_child(client, Node::Ttl(1), "/reap/full-ttl");
    client.call("a", &create(Node::Ttl(1_000_000), "/reap/later"));
    client.call("a", &request::create("/reap/plain", ""));
    client.call("a", &request::create("/reap/plain/child", ""));
    client.call("a", &request::delete("/reap/plain/child", -1));
    client.call("a", &request::create_flags("/reap/e", 1));
    for name in ["round-1", "round-2"] {
        let path = format!("/reap/{name}");
        with_child(client, Node::Container, &path);
        client.call("a", &request::read(op::EXISTS, &path, true));
        client.call("a", &request::delete(&format!("{path}/child"), -1));
        client.wait_for_event("a");
        client.call("a", &request::read(op::CHILDREN2, "/reap", false));
    }
    for name in ["unused", "full", "full-ttl", "later", "plain", "e"] {
        client.call("a", &request::read(op::DATA, &format!("/reap/{name}"), false));
    }
    client.remove_tree("a", "/reap");
}

fn never_used(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/unused", ""));
    client.call("a", &request::read(op::CHILDREN, "/unused", true));
    client.note("a container that never had a child expires later");
    client.call("a", &create(Node::Container, "/unused/c"));
    client.call("a", &request::read(op::EXISTS, "/unused/c", true));
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/unused", false));
    client.remove_tree("a", "/unused");
}

fn ephemerals_of_ended_sessions(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/dead", ""));
    client.note(
        "one ephemeral each: one session disconnects, one is silent, one is closed, one is resumed",
    );
    let short = ConnectRequest { timeout_ms: 1000, ..ConnectRequest::default() };
    for name in ["hangs-up", "silent", "polite", "moves"] {
        let connect = if name == "moves" || name == "polite" {
            ConnectRequest::default()
        } else {
            short.clone()
        };
        let watcher = format!("watcher of {name}");
        client.connect(&watcher);
        client.connect_with(name, &connect);
        client.call(name, &request::create_flags(&format!("/dead/{name}"), 1));
        client.call(&watcher, &request::read(op::DATA, &format!("/dead/{name}"), true));
        client.call(&watcher, &request::read(op::CHILDREN, &format!("/dead/{name}"), true));
        client.call(&watcher, &request::add_watch(&format!("/dead/{name}"), 1));
        match name {
            "hangs-up" => {
                client.disconnect_and_save_session(name, "kept");
                client.wait_for_event(&watcher);
            }
            "silent" => {
                client.expect_close(name);
                // A Java learner may close the silent connection before its leader has ended the
                // session.
                client.wait_for_event(&watcher);
            }
            "polite" => {
                client.call(name, &request::without_body(op::CLOSE_SESSION));
                client.expect_close(name);
            }
            _ => {
                client.reconnect("moved", name);
                client.expect_close(name);
                client.call("moved", &request::path(op::EPHEMERALS, "/dead"));
            }
        }
        client.drain(&watcher);
        client.call("a", &request::read(op::EXISTS, &format!("/dead/{name}"), false));
        client.call("a", &request::read(op::CHILDREN2, "/dead", false));
    }
    client.note("ended sessions cannot be resumed, and their paths are free");
    client.reconnect("ghost", "kept");
    client.expect_close("ghost");
    client.call("a", &request::create_flags("/dead/hangs-up", 1));
    client.note("another session may delete an ephemeral and reuse its path");
    client.call("a", &request::delete("/dead/moves", -1));
    client.call("a", &request::create("/dead/moves", "mine now"));
    client.call("moved", &request::path(op::EPHEMERALS, "/"));
    client.call("moved", &request::without_body(op::CLOSE_SESSION));
    client.expect_close("moved");
    client.call("a", &request::read(op::DATA, "/dead/moves", false));
    client.remove_tree("a", "/dead");
}
