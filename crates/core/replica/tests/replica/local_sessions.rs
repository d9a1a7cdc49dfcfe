//! Local sessions, and members without a leader that serve reads: neither writes transactions.

use oxkeeper_auth::{Identity, SchemeOptions, Schemes};
use oxkeeper_proto::acl::{open, to_records};
use oxkeeper_proto::records::CreateRequest;
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{ErrorCode, OpCode, Record as _, SessionId, Zxid};
use oxkeeper_replica::core::{Core, CoreOptions, Input, LocalSessions, Output};
use oxkeeper_replica::execution::apply::{Commit, Outcome};
use oxkeeper_replica::execution::inbox::{Item, Service};
use oxkeeper_replica::wire::request::{ConnId, Now, Write};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_zab::{Config, DurableState, Peer, PeerOptions, PeerStep, Sid};
use std::sync::Arc;

const CONNECTION: ConnId = ConnId { front: 0, slot: 0, generation: 0 };
const OTHER: ConnId = ConnId { front: 0, slot: 1, generation: 0 };

fn options(local_sessions: LocalSessions, read_only_after_ms: Option<u64>) -> CoreOptions {
    CoreOptions { local_sessions, read_only_after_ms, ..CoreOptions::new(1000, 1) }
}

struct World {
    core: Core,
    tree: Tree,
    now: Now,
}

impl World {
    fn leader(local_sessions: LocalSessions) -> Self {
        let (tree, now) = (
            Tree::new(TreeOptions::default()),
            Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 },
        );
        let core = Core::standalone(options(local_sessions, None), schemes(), &tree, now);
        Self { core, tree, now }
    }

    fn member(sid: i64) -> Self {
        let (tree, now) = (
            Tree::new(TreeOptions::default()),
            Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 },
        );
        let config =
            Config::parse("server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6")
                .expect("members");
        let durable = DurableState::default();
        let peer_options =
            PeerOptions { bootstrap_timeout_ms: Some(0), ..PeerOptions::new(Sid(sid)) };
        let peer = Peer::member(peer_options, config, durable, now.mono_ms);
        let core =
            Core::member(options(LocalSessions::On, Some(2000)), schemes(), peer, &tree, now);
        Self { core, tree, now }
    }

    fn handle(&mut self, input: Input) -> Vec<Output> {
        self.core.handle(self.now, &self.tree, input);
        std::iter::from_fn(|| self.core.poll()).collect()
    }

    fn after(&mut self, ms: u64) -> Vec<Output> {
        self.now.mono_ms += ms;
        self.handle(Input::Tick)
    }

    fn open(&mut self) -> SessionId {
        let outputs = self.handle(Input::OpenSession { connection: CONNECTION, timeout_ms: 4000 });
        match &outputs[..] {
            [Output::Front { item: Item::Session { session, created_ms: Some(_), .. }, .. }] => {
                *session
            }
            other => panic!("expected only a session: {other:?}"),
        }
    }

    fn write(&mut self, session: SessionId, op: OpCode, body: Vec<u8>) -> Vec<Output> {
        let identities = Arc::new(vec![Identity::new("world", "anyone")]);
        let write = Write {
            connection: CONNECTION,
            session,
            xid: 7,
            op,
            body: body.into(),
            identities,
            before: Vec::new(),
            received_ms: self.now.mono_ms,
        };
        self.handle(Input::Write(write))
    }

    fn create_ephemeral(&mut self, session: SessionId) -> Vec<Output> {
        let everything = open();
        let acl = Some(to_records(&everything));
        let body = CreateRequest { path: Some("/e".into()), data: None, acl, flags: 1 }.to_bytes();
        self.write(session, OpCode::CREATE, body)
    }
}

fn schemes() -> Arc<Schemes> {
    Arc::new(Schemes::new(&SchemeOptions::default()).expect("the default schemes exist"))
}

/// Returns the errors of replies without a transaction.
fn immediate_errors(outputs: &[Output]) -> Vec<ErrorCode> {
    let commits = outputs.iter().filter_map(|output| {
        if let Output::Apply(commits) = output { Some(commits) } else { None }
    });
    let answer = |commit: &Commit| {
        if let Outcome::Answer(error) = commit.outcome { Some(error) } else { None }
    };
    commits.flatten().filter_map(answer).collect()
}

fn is_closing(outputs: &[Output], wanted: ConnId) -> bool {
    outputs.iter().any(|output| matches!(output, Output::Front { item: Item::Close { connection }, .. } if *connection == wanted))
}

fn appended(outputs: &[Output]) -> Vec<(OpCode, SessionId, Option<ErrorCode>)> {
    let txn = |output: &Output| {
        let Output::Append { payload, .. } = output else { return None };
        let logged = LoggedTxn::read(payload).expect("a transaction");
        let error = match &logged.txn {
            Txn::Error(error) => Some(ErrorCode(error.err)),
            _ => None,
        };
        Some((OpCode(logged.header.kind), SessionId(logged.header.client_id), error))
    };
    outputs.iter().filter_map(txn).collect()
}

fn service(outputs: &[Output]) -> Option<Service> {
    outputs.iter().rev().find_map(|output| match output {
        Output::Serve(service) => Some(*service),
        _ => None,
    })
}

#[test]
fn a_local_session_writes_no_transaction() {
    let mut world = World::leader(LocalSessions::On);
    let session = world.open();
    assert_eq!(world.core.local_sessions().map(|all| all.len()), Some(1));
    let outputs = world.write(session, OpCode::CLOSE_SESSION, Vec::new());
    assert_eq!((appended(&outputs), immediate_errors(&outputs)), (vec![], vec![ErrorCode::OK]));
    assert_eq!(world.core.local_sessions().map(|all| all.len()), Some(0));
    let session = world.open();
    let end_ms = world.core.next_timer_ms().expect("it expires") - world.now.mono_ms;
    assert!(end_ms > 4000, "{end_ms}");
    assert!(!is_closing(&world.after(end_ms - 1), CONNECTION));
    let outputs = world.after(1);
    assert!(is_closing(&outputs, CONNECTION));
    assert_eq!(appended(&outputs), []);
    let outputs =
        world.handle(Input::ReopenSession { connection: OTHER, session, timeout_ms: 4000 });
    assert!(
        matches!(
            outputs[..],
            [Output::Front { item: Item::Session { session: SessionId::NONE, .. }, .. }]
        ),
        "{outputs:?}"
    );
}

#[test]
fn a_local_session_is_taken_over_by_another_connection() {
    let mut world = World::leader(LocalSessions::On);
    let session = world.open();
    let outputs =
        world.handle(Input::ReopenSession { connection: OTHER, session, timeout_ms: 4000 });
    assert!(is_closing(&outputs, CONNECTION));
    // Later requests of the old connection are refused.
    let outputs = world.create_ephemeral(session);
    assert_eq!(
        (appended(&outputs), immediate_errors(&outputs)),
        (vec![], vec![ErrorCode::SESSION_MOVED])
    );
}

#[test]
fn the_first_ephemeral_node_upgrades_the_session_or_is_refused() {
    let mut world = World::leader(LocalSessions::On);
    let session = world.open();
    let refusal = (OpCode::ERROR, session, Some(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION));
    assert_eq!(appended(&world.create_ephemeral(session)), [refusal]);
    let mut world = World::leader(LocalSessions::Upgraded);
    let session = world.open();
    let outputs = world.create_ephemeral(session);
    assert_eq!(
        appended(&outputs),
        [(OpCode::CREATE_SESSION, session, None), (OpCode::CREATE, session, None)]
    );
    assert_eq!(world.core.local_sessions().map(|all| all.len()), Some(0));
    assert!(world.core.sessions().unwrap().get(session).is_some());
    // Now its end is a transaction.
    assert_eq!(
        appended(&world.write(session, OpCode::CLOSE_SESSION, Vec::new())),
        [(OpCode::CLOSE_SESSION, session, None)]
    );
}

#[test]
fn a_full_disk_prevents_the_upgrade_of_a_session() {
    let mut world = World::leader(LocalSessions::Upgraded);
    let session = world.open();
    world.handle(Input::LogRefused { from: Zxid(1) });
    assert_eq!(immediate_errors(&world.create_ephemeral(session)), [ErrorCode::SYSTEM_ERROR]);
    assert_eq!(world.core.local_sessions().map(|all| all.len()), Some(1));
    assert_eq!(
        immediate_errors(&world.write(session, OpCode::CLOSE_SESSION, Vec::new())),
        [ErrorCode::OK]
    );
}

#[test]
fn a_full_disk_during_a_session_upgrade_closes_the_session() {
    let mut world = World::leader(LocalSessions::Upgraded);
    let session = world.open();
    world.create_ephemeral(session);
    let outputs = world.handle(Input::LogRefused { from: Zxid(1) });
    assert!(is_closing(&outputs, CONNECTION), "{outputs:?}");
    assert!(world.core.sessions().unwrap().get(session).is_none());
}

/// Read-only sessions must not affect files, votes or zxids (ZOOKEEPER-3526).
#[test]
fn read_only_sessions_write_no_transactions() {
    let mut world = World::member(1);
    assert_eq!(service(&world.after(1999)), None);
    assert_eq!(service(&world.after(1)), Some(Service::ReadOnly));
    assert!(world.core.is_read_only());
    let before = world.core.peer().role();
    let session = world.open();
    let mut outputs = world.handle(Input::Touch { session, timeout_ms: 4000 });
    outputs.extend(world.handle(Input::Detach { connection: CONNECTION, session }));
    outputs.extend(world.handle(Input::ReopenSession {
        connection: CONNECTION,
        session,
        timeout_ms: 4000,
    }));
    outputs.extend(world.write(session, OpCode::CLOSE_SESSION, Vec::new()));
    assert_eq!(immediate_errors(&outputs), [ErrorCode::OK]);
    let is_harmless = |output: &Output| matches!(output, Output::Front { .. } | Output::Apply(_));
    assert!(outputs.iter().all(is_harmless), "{outputs:?}");
    assert_eq!((world.core.peer().role(), world.core.last_proposed()), (before, Zxid::ZERO));
}

#[test]
fn read_only_sessions_are_closed_when_a_leader_is_found() {
    let (mut one, mut two) = (World::member(1), World::member(2));
    assert_eq!(service(&one.after(2000)), Some(Service::ReadOnly));
    let session = one.open();
    let mut to_two = one.handle(Input::ElectionLink { peer: Sid(2), is_up: true });
    let mut to_one = two.handle(Input::ElectionLink { peer: Sid(1), is_up: true });
    let mut found = None;
    for _ in 0..1000 {
        let deliver = |outputs: Vec<Output>, from: i64, world: &mut World| -> Vec<Output> {
            let messages = outputs.into_iter().filter_map(|output| match output {
                Output::Peer(PeerStep::Notify { message, .. }) => Some(message),
                _ => None,
            });
            messages
                .flat_map(|message| world.handle(Input::Notification { from: Sid(from), message }))
                .collect()
        };
        let (at_two, at_one) = (deliver(to_two, 1, &mut two), deliver(to_one, 2, &mut one));
        found = found.or(service(&at_one));
        (to_two, to_one) = (at_one, at_two);
        to_two.extend(one.after(10));
        to_one.extend(two.after(10));
        found = found.or(service(&to_two));
        if found.is_some() {
            break;
        }
    }
    assert_eq!(found, Some(Service::None));
    assert!(!one.core.is_read_only());
    assert_eq!(one.core.local_sessions().and_then(|all| all.get(session).map(|_| ())), None);
}
