//! Session ids stay unique when a server restarts.

use oxkeeper_auth::{SchemeOptions, Schemes};
use oxkeeper_proto::txn::LoggedTxn;
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_replica::core::{Core, CoreOptions, Input, Output};
use oxkeeper_replica::execution::prepare::PrepareOptions;
use oxkeeper_replica::wire::request::{ConnId, Now};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
use std::sync::Arc;

/// Starts a server, opens a session and applies its transaction. The monotonic clock of each server
/// begins at the same value.
fn restart_and_open_session(tree: &mut Tree, wall_ms: i64) -> SessionId {
    let options = CoreOptions {
        prepare: PrepareOptions { extended_types: true, ..PrepareOptions::default() },
        ..CoreOptions::new(2000, 1)
    };
    let now = Now { mono_ms: 86_400_012, wall_ms };
    let schemes =
        Arc::new(Schemes::new(&SchemeOptions::default()).expect("the default schemes exist"));
    let mut core = Core::standalone(options, schemes, tree, now);
    let connection = ConnId { front: 0, slot: 0, generation: 0 };
    core.handle(now, tree, Input::OpenSession { connection, timeout_ms: 4000 });
    let Some(Output::Append { payload, .. }) = core.poll() else {
        panic!("a new session is a transaction")
    };
    let logged = LoggedTxn::read(&payload).expect("a transaction");
    tree.apply(&logged, &mut NoopSink);
    SessionId(logged.header.client_id)
}

#[test]
fn a_restarted_server_assigns_new_ids() {
    let mut tree = Tree::new(TreeOptions::default());
    let first = restart_and_open_session(&mut tree, 1_700_000_000_000);
    let second = restart_and_open_session(&mut tree, 1_700_000_000_001);
    assert_ne!(first, second);
    assert_eq!(tree.last_zxid(), Zxid(2));
    assert_eq!(tree.session_count(), 2);
}

#[test]
fn a_clock_set_back_does_not_repeat_ids_of_live_sessions() {
    let mut tree = Tree::new(TreeOptions::default());
    for count in 1..4 {
        restart_and_open_session(&mut tree, 1_700_000_000_000);
        assert_eq!(tree.session_count(), count);
    }
}
