//! The work of one input of the core, and of one slice of commits, does not grow with the number of
//! sessions or requests. The tests count changed znodes.

use oxkeeper_auth::{SchemeOptions, Schemes};
use oxkeeper_proto::acl::{open, to_records};
use oxkeeper_proto::records::{
    CheckVersionRequest, CreateRequest, CreateTtlRequest, DeleteRequest, MultiHeader,
    SetDataRequest,
};
use oxkeeper_proto::{OpCode, Record as _, SessionId};
use oxkeeper_replica::core::{Core, CoreOptions, Input, Output, SliceLimits};
use oxkeeper_replica::execution::apply::apply;
use oxkeeper_replica::execution::commits::Commits;
use oxkeeper_replica::execution::inbox::FrontShared;
use oxkeeper_replica::execution::prepare::PrepareOptions;
use oxkeeper_replica::wire::request::{ConnId, Now, Write};
use oxkeeper_tree::{Tree, TreeOptions};
use std::sync::Arc;

const SLICES: SliceLimits = SliceLimits { heavy: 16, slice: 100, window: 400 };
const EPHEMERALS: usize = 20;
const MAX_LENGTH: i32 = 4096;
const TIMEOUT_MS: i32 = 4000;

type Client = (ConnId, SessionId);

/// A standalone server whose log is durable when a test says so.
struct Server {
    now: Now,
    tree: Tree,
    core: Core,
    schemes: Arc<Schemes>,
    commits: Commits,
    clients: u32,
    /// The most znodes that one input has prepared, and that one slice has applied.
    max_work: (u64, usize),
    longest_transaction: usize,
}

fn options(close_session_txn: bool) -> CoreOptions {
    CoreOptions {
        prepare: PrepareOptions { extended_types: true, ..PrepareOptions::default() },
        close_session_txn,
        max_length: MAX_LENGTH,
        ..CoreOptions::new(1000, 1)
    }
}

impl Server {
    fn new(close_session_txn: bool) -> Self {
        Self::over(Tree::new(TreeOptions::default()), options(close_session_txn))
    }

    fn over(tree: Tree, options: CoreOptions) -> Self {
        let schemes = Arc::new(Schemes::new(&SchemeOptions::default()).unwrap());
        let now = Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 };
        let mut core = Core::standalone(options, schemes.clone(), &tree, now);
        core.set_slice_limits(SLICES);
        let commits = Commits::default();
        Self {
            now,
            tree,
            core,
            schemes,
            commits,
            clients: 0,
            max_work: (0, 0),
            longest_transaction: 0,
        }
    }

    fn handle(&mut self, input: Input) {
        let before = self.core.work();
        self.core.handle(self.now, &self.tree, input);
        self.max_work.0 = self.max_work.0.max(self.core.work() - before);
        while let Some(output) = self.core.poll() {
            match output {
                Output::Apply(mut commits) => self.commits.append(&mut commits),
                Output::Append { payload, .. } => {
                    self.longest_transaction = self.longest_transaction.max(payload.len());
                }
                _ => {}
            }
        }
    }

    /// Commits and applies what is proposed.
    fn sync(&mut self) {
        self.handle(Input::LogSynced { through: self.core.last_proposed() });
        let fronts = [Arc::new(FrontShared::default())];
        while !self.commits.is_empty() {
            let (before, mut slice) = (self.tree.node_count(), Vec::new());
            self.commits.take(&self.tree, SLICES.slice, &mut slice);
            let effects =
                apply(&mut self.tree, &fronts, &mut slice, &self.schemes, MAX_LENGTH, &mut ());
            assert_eq!(effects.digest_mismatches, []);
            self.max_work.1 = self.max_work.1.max(before.abs_diff(self.tree.node_count()));
        }
    }

    /// Ticks as long as that is due. Returns whether it was.
    fn tick(&mut self) -> bool {
        let mut ticks = 0;
        while self.core.next_timer_ms().is_some_and(|at_ms| at_ms <= self.now.mono_ms) {
            self.handle(Input::Tick);
            ticks += 1;
        }
        ticks > 0
    }

    fn finish(&mut self) {
        self.sync();
        while self.tick() {
            self.sync();
        }
        assert_eq!(self.core.in_flight(), 0);
    }

    fn connection(&mut self) -> ConnId {
        self.clients += 1;
        ConnId { front: 0, slot: self.clients, generation: 0 }
    }

    fn client(&mut self) -> Client {
        let connection = self.connection();
        self.handle(Input::OpenSession { connection, timeout_ms: TIMEOUT_MS });
        self.sync();
        (connection, self.tree.sessions().last().unwrap().0)
    }

    fn write(&mut self, (connection, session): Client, op: OpCode, body: Vec<u8>) {
        let (body, identities, before) = (body.into(), Arc::default(), Vec::new());
        let write =
            Write { connection, session, xid: 1, op, body, identities, before, received_ms: 0 };
        self.handle(Input::Write(write));
    }

    /// Opens sessions that have `EPHEMERALS` znodes each.
    fn owners(&mut self, count: usize) -> Vec<Client> {
        let owner = |number| {
            let client = self.client();
            self.write(client, OpCode::MULTI, creates(&format!("/{number}-"), EPHEMERALS, 1));
            self.sync();
            client
        };
        (0..count).map(owner).collect()
    }

    fn pending_changes(&self) -> usize {
        let counts = self.core.counts();
        (counts.changes_queued - counts.changes_removed) as usize
    }

    /// Asserts that no slice was longer than its bound and one transaction.
    fn assert_sliced(&self) {
        let (prepared, applied, bound) =
            (self.max_work.0 as usize, self.max_work.1, SLICES.slice + EPHEMERALS);
        assert!(prepared <= bound && applied <= bound, "{:?}", self.max_work);
    }
}

fn create(path: &str, flags: i32) -> Vec<u8> {
    let (path, acl) = (Some(path.into()), open());
    CreateRequest { path, data: None, acl: Some(to_records(&acl)), flags }.to_bytes()
}

fn multi(parts: impl Iterator<Item = (OpCode, Vec<u8>)>) -> Vec<u8> {
    let header = |kind, done| MultiHeader { kind, done, err: -1 }.to_bytes();
    parts
        .flat_map(|(op, body)| [header(op.0, false), body])
        .chain([header(-1, true)])
        .flatten()
        .collect()
}

fn creates(prefix: &str, count: usize, flags: i32) -> Vec<u8> {
    multi((0..count).map(|number| (OpCode::CREATE, create(&format!("{prefix}{number}"), flags))))
}

#[test]
fn many_sessions_are_closed_in_bounded_batches() {
    for (sessions, by_expiry) in [(30, false), (300, false), (30, true), (300, true)] {
        let mut server = Server::new(true);
        let owners = server.owners(sessions);
        server.handle(Input::Applied { through: server.tree.last_zxid() });
        let before = server.core.work();
        if by_expiry {
            server.now.mono_ms += 2 * TIMEOUT_MS as u64;
        } else {
            // One turn of a reactor.
            for owner in owners {
                server.write(owner, OpCode::CLOSE_SESSION, Vec::new());
            }
            assert!(server.core.work() - before <= (SLICES.slice + EPHEMERALS) as u64);
        }
        // While nothing is committed, no more than the window is proposed.
        server.tick();
        assert!(server.pending_changes() <= 2 * (SLICES.window + EPHEMERALS));
        assert!(server.pending_changes() > SLICES.slice);
        server.finish();
        assert_eq!((server.tree.session_count(), server.tree.ephemeral_count()), (0, 0));
        assert_eq!(server.core.work() - before, (sessions * EPHEMERALS) as u64);
        server.assert_sliced();
    }
}

#[test]
fn heavy_writes_are_scheduled_fairly_and_keep_per_client_order() {
    let mut server = Server::new(true);
    let [heavy, other, light] = [(); 3].map(|()| server.client());
    for number in 0..100 {
        server.write(heavy, OpCode::MULTI, creates(&format!("/{number}-"), EPHEMERALS, 0));
    }
    server.write(heavy, OpCode::CREATE, create("/99-0/last", 0));
    server.handle(Input::Detach { connection: heavy.0, session: heavy.1 });
    server.write(other, OpCode::MULTI, creates("/other-", EPHEMERALS, 0));
    server.write(light, OpCode::CREATE, create("/light", 0));
    server.sync();
    assert!(server.tree.get("/light").is_some() && server.tree.get("/other-0").is_none());
    server.handle(Input::Tick);
    server.sync();
    assert!(server.tree.get("/other-0").is_some() && server.tree.get("/20-0").is_none());
    server.finish();
    assert!(server.tree.get("/99-0/last").is_some());
    server.assert_sliced();
}

#[test]
fn each_operation_type_counts_towards_the_scheduling_weight_of_a_multi() {
    let (path, data, acl) = (Some("/a".into()), Some(&b"data"[..]), open());
    let acl = Some(to_records(&acl));
    let parts = [
        (OpCode::CREATE_CONTAINER, create("/a", 4)),
        (
            OpCode::CREATE_TTL,
            CreateTtlRequest { path: path.clone(), data, acl, flags: 5, ttl: 9 }.to_bytes(),
        ),
        (OpCode::SET_DATA, SetDataRequest { path: path.clone(), data, version: -1 }.to_bytes()),
        (OpCode::CHECK, CheckVersionRequest { path: path.clone(), version: -1 }.to_bytes()),
        (OpCode::DELETE, DeleteRequest { path, version: -1 }.to_bytes()),
    ];
    for (count, waits) in [(SLICES.heavy - 2, false), (SLICES.heavy - 1, true)] {
        let mut server = Server::new(true);
        let client = server.client();
        for _ in 0..20 {
            server.write(client, OpCode::MULTI, multi(parts.iter().cloned().cycle().take(count)));
        }
        assert_eq!(server.core.counts().delayed > 0, waits, "{count} parts");
    }
}

#[test]
fn a_queued_write_is_rejected_if_its_session_has_moved() {
    let mut server = Server::new(true);
    let old = server.client();
    for number in 0..10 {
        server.write(old, OpCode::MULTI, creates(&format!("/{number}-"), EPHEMERALS, 0));
    }
    let (connection, proposed) = (server.connection(), server.core.last_proposed());
    server.handle(Input::ReopenSession { connection, session: old.1, timeout_ms: TIMEOUT_MS });
    server.finish();
    assert_eq!(server.tree.last_zxid(), proposed);
    assert!(server.tree.get("/0-0").is_some() && server.tree.get("/9-0").is_none());
}

#[test]
fn no_session_expires_while_its_heartbeats_may_be_unread() {
    let mut server = Server::new(true);
    let [(_, alive), (_, dead)] = [(); 2].map(|()| server.client());
    server.core.set_input_watermark(server.now.mono_ms);
    server.now.mono_ms += 3 * TIMEOUT_MS as u64;
    server.handle(Input::Tick);
    assert_eq!((server.core.counts().expired, server.core.next_timer_ms()), (0, None));
    server.handle(Input::Touch { session: alive, timeout_ms: TIMEOUT_MS });
    server.core.set_input_watermark(server.now.mono_ms);
    server.finish();
    assert_eq!(
        [alive, dead].map(|id| server.tree.session_timeout_ms(id)),
        [Some(TIMEOUT_MS), None]
    );
}

#[test]
fn ephemerals_are_limited_only_if_close_session_txn_is_enabled() {
    // Each takes 14 bytes in the list.
    let fill = |server: &mut Server, client, numbers: std::ops::Range<usize>| {
        numbers.for_each(|n| server.write(client, OpCode::CREATE, create(&format!("/{n:09}"), 1)));
        server.finish();
        server.tree.ephemeral_count()
    };
    let fitting = (MAX_LENGTH as usize - 48) / 14;
    for (lists, expected) in [(true, fitting), (false, 10 * fitting)] {
        let mut server = Server::new(lists);
        let client = server.client();
        assert_eq!(fill(&mut server, client, 0..10 * fitting), expected);
        assert_eq!(server.core.sessions_near_ephemeral_limit().count(), usize::from(lists));

        // The next start has the list, and counts what the session has.
        let mut server = Server::over(server.tree, options(true));
        let (connection, session) = client;
        server.handle(Input::ReopenSession { connection, session, timeout_ms: TIMEOUT_MS });
        assert_eq!(fill(&mut server, client, 20 * fitting..21 * fitting), expected);
        server.write(client, OpCode::CLOSE_SESSION, Vec::new());
        server.finish();
        assert_eq!(server.tree.ephemeral_count(), 0);
        assert!((4000..=MAX_LENGTH as usize).contains(&server.longest_transaction));
    }
}

#[test]
fn deferred_ephemeral_limit_is_measured_but_not_enforced() {
    const LIMIT: usize = 1400;
    let deferred =
        || CoreOptions { deferred_close_session_length: Some(LIMIT as i32 + 48), ..options(false) };
    let near = |server: &Server| Vec::from_iter(server.core.sessions_near_ephemeral_limit());
    let mut server = Server::over(Tree::new(TreeOptions::default()), deferred());
    let client = server.client();
    let (connection, session) = client;

    // Each path takes 14 bytes in the list.
    for count in 1..=1000 {
        server.write(client, OpCode::CREATE, create(&format!("/{count:09}"), 1));
        server.finish();
        let expected = (count >= 80).then_some((session, count * 14, LIMIT));
        assert_eq!(near(&server), Vec::from_iter(expected));
    }

    // The next leader counts what the session has.
    let mut server = Server::over(server.tree, deferred());
    assert_eq!(near(&server), [(session, 14_000, LIMIT)]);

    server.handle(Input::ReopenSession { connection, session, timeout_ms: TIMEOUT_MS });
    server.write(client, OpCode::CLOSE_SESSION, Vec::new());
    server.finish();
    assert_eq!(near(&server), []);
    assert!(server.longest_transaction < 100, "closeSession lists no paths");
}
