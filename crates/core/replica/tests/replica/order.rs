//! The order of replies and events on a connection. The server has no log: each test decides when
//! proposals are durable.

mod flow_control;
mod shared_commits;

use oxkeeper_auth::{SchemeOptions, Schemes};
use oxkeeper_proto::acl::{open, to_records};
use oxkeeper_proto::records::{
    Acl, ConnectRequest, CreateRequest, CreateTtlRequest, DeleteRequest, GetDataRequest,
    MultiHeader, ReplyHeader, RequestHeader, SetAclRequest, SetDataRequest, SyncRequest,
};
use oxkeeper_proto::{ErrorCode, EventType, OpCode, Reader, Record, SessionId, Write, Zxid, perms};
use oxkeeper_replica::core::{Core, CoreOptions, Input, Output};
use oxkeeper_replica::execution::apply::{Commit, apply};
use oxkeeper_replica::execution::inbox::{FrontShared, Item, Service};
use oxkeeper_replica::execution::prepare::PrepareOptions;
use oxkeeper_replica::front::{ConnectionOutputs, Flow, Front, FrontOptions, Sizes};
use oxkeeper_replica::limits::Limits;
use oxkeeper_replica::limits::meter::Meter;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_tree::{Tree, TreeOptions};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

const MAX_LENGTH: i32 = 1 << 21;

#[derive(Default)]
struct Sockets {
    out: Vec<Vec<u8>>,
    closed: Vec<u32>,
    resumed: Vec<u32>,
}

impl ConnectionOutputs for Sockets {
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        let at = slot as usize;
        if self.out.len() <= at {
            self.out.resize(at + 1, Vec::new());
        }
        &mut self.out[at]
    }
    fn close(&mut self, slot: u32) {
        self.closed.push(slot);
    }
    fn resume(&mut self, slot: u32) {
        self.resumed.push(slot);
    }
}

struct World {
    now: Now,
    tree: Tree,
    core: Core,
    front: Front,
    shared: Arc<FrontShared>,
    schemes: Arc<Schemes>,
    limits: Arc<Limits>,
    sockets: Sockets,
    proposed: Zxid,
    commits: Vec<Commit>,
    meter: RecordingMeter,
}

/// Records the metrics.
#[derive(Default)]
struct RecordingMeter {
    written: Vec<(String, usize)>,
    notifications: Vec<(EventType, usize)>,
    applied: usize,
}

impl Meter for RecordingMeter {
    fn written(&mut self, path: &str, bytes: usize) {
        self.written.push((path.to_owned(), bytes));
    }

    fn applied(&mut self, _zxid: Zxid, _time_ms: i64) {
        self.applied += 1;
    }

    fn notified(&mut self, kind: EventType, watchers: usize) {
        self.notifications.push((kind, watchers));
    }
}

impl World {
    fn new() -> Self {
        Self::with_limits(Limits::default())
    }

    fn with_limits(limits: Limits) -> Self {
        let schemes = Arc::new(Schemes::new(&SchemeOptions::default()).unwrap());
        let tree = Tree::new(TreeOptions { extended_types: true, ..TreeOptions::default() });
        let now = Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 };
        let core = Core::standalone(options(), schemes.clone(), &tree, now);
        let shared = Arc::new(FrontShared::default());
        let limits = Arc::new(limits);
        let front_options = FrontOptions {
            tick_ms: 1000,
            min_session_timeout_ms: 2000,
            max_session_timeout_ms: 20_000,
            max_length: MAX_LENGTH,
            outstanding_limit: 1000,
            limits: limits.clone(),
            serves: true,
            local_sessions: false,
            reports: Arc::default(),
        };
        let front = Front::new(
            0,
            shared.clone(),
            schemes.clone(),
            front_options,
            Arc::new(AtomicUsize::new(0)),
        );
        Self {
            now,
            tree,
            core,
            front,
            shared,
            schemes,
            limits,
            sockets: Sockets::default(),
            proposed: Zxid::ZERO,
            commits: Vec::new(),
            meter: RecordingMeter::default(),
        }
    }

    fn accept(&mut self) -> u32 {
        self.front.accept(self.now, "127.0.0.1:4000".parse().unwrap())
    }

    fn frame(&mut self, slot: u32, bytes: &[u8]) -> Flow {
        let flow = self.front.frame(self.now, &self.tree, slot, bytes, self.sockets.out(slot));
        self.submit();
        flow
    }

    fn submit(&mut self) {
        let submissions: Vec<Input> = std::mem::take(self.front.submissions());
        for input in submissions {
            self.handle(input);
        }
    }

    fn handle(&mut self, input: Input) {
        self.core.handle(self.now, &self.tree, input);
        while let Some(output) = self.core.poll() {
            match output {
                Output::Append { zxid, .. } => self.proposed = zxid,
                Output::Apply(commits) => self.commits.extend(commits),
                Output::Front { item, .. } => self.shared.inbox.lock().unwrap().items.push(item),
                other => unreachable!("a standalone server has no peers: {other:?}"),
            }
        }
    }

    /// Applies committed transactions and lets the front send replies and events.
    fn apply(&mut self) {
        let mut commits = std::mem::take(&mut self.commits);
        let effects = apply(
            &mut self.tree,
            std::slice::from_ref(&self.shared),
            &mut commits,
            &self.schemes,
            MAX_LENGTH,
            &mut self.meter,
        );
        assert_eq!(effects.digest_mismatches, [], "the announced digest is the tree's");
        self.handle(Input::Applied { through: self.tree.last_zxid() });
        self.front.drain(self.now, &self.tree, &mut self.sockets);
        self.submit();
    }

    /// Reports all proposals as durable.
    fn sync(&mut self) {
        self.handle(Input::LogSynced { through: self.proposed });
        self.apply();
    }

    fn connect(&mut self, session: SessionId, password: [u8; 16]) -> u32 {
        self.connect_for(4000, session, password)
    }

    fn connect_for(&mut self, time_out: i32, session: SessionId, password: [u8; 16]) -> u32 {
        let slot = self.accept();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            time_out,
            session_id: session.0,
            passwd: Some(&password),
        };
        self.frame(slot, &request.to_bytes());
        self.sync();
        slot
    }

    /// Opens a session on a new connection and discards the connect response.
    fn client(&mut self) -> (u32, SessionId) {
        let slot = self.connect(SessionId::NONE, [0; 16]);
        let reply = std::mem::take(self.sockets.out(slot));
        let session = SessionId(i64::from_be_bytes(reply[12..20].try_into().unwrap()));
        (slot, session)
    }

    /// Returns xid, zxid and error of all frames sent since the last call.
    fn replies(&mut self, slot: u32) -> Vec<(i32, i64, i32)> {
        frames(&std::mem::take(self.sockets.out(slot)))
            .into_iter()
            .map(|(h, _)| (h.xid, h.zxid, h.err))
            .collect()
    }

    /// Returns the data in the sent replies to `getData`.
    fn data(&mut self, slot: u32) -> Vec<String> {
        frames(&std::mem::take(self.sockets.out(slot)))
            .into_iter()
            .filter(|(h, body)| h.err == 0 && !body.is_empty() && h.xid >= 100)
            .map(|(_, body)| {
                String::from_utf8(Reader::new(&body).buffer().unwrap().unwrap().to_vec()).unwrap()
            })
            .collect()
    }
}

fn options() -> CoreOptions {
    CoreOptions {
        prepare: PrepareOptions { extended_types: true, ..PrepareOptions::default() },
        max_length: MAX_LENGTH,
        ..CoreOptions::new(1000, 1)
    }
}

fn frames(mut bytes: &[u8]) -> Vec<(ReplyHeader, Vec<u8>)> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let length = i32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize;
        let mut r = Reader::new(&bytes[4..4 + length]);
        let header = ReplyHeader::read(&mut r).unwrap();
        found.push((header, r.rest().to_vec()));
        bytes = &bytes[4 + length..];
    }
    found
}

fn request(xid: i32, op: OpCode, record: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = RequestHeader { xid, kind: op.0 }.to_bytes();
    record(&mut out);
    out
}

fn create(xid: i32, path: &str, flags: i32) -> Vec<u8> {
    let acl = open();
    request(xid, OpCode::CREATE, |out| {
        CreateRequest {
            path: Some(path.into()),
            data: Some(b"0"),
            acl: Some(to_records(&acl)),
            flags,
        }
        .write(out);
    })
}

fn set(xid: i32, path: &str, data: &[u8], version: i32) -> Vec<u8> {
    request(xid, OpCode::SET_DATA, |out| {
        SetDataRequest { path: Some(path.into()), data: Some(data), version }.write(out)
    })
}

fn get(xid: i32, path: &str, watch: bool) -> Vec<u8> {
    request(xid, OpCode::GET_DATA, |out| {
        GetDataRequest { path: Some(path.into()), watch }.write(out)
    })
}

/// Deletes a container or TTL node that was found due earlier.
fn reap(world: &mut World, path: &str) {
    world.handle(Input::Reap { path: path.to_owned(), max_never_used_ms: 0 });
    world.sync();
}

#[test]
fn a_ttl_node_modified_after_the_cleanup_scan_is_not_deleted() {
    let mut world = World::new();
    let (slot, _) = world.client();
    let acl = open();
    let create_ttl = request(1, OpCode::CREATE_TTL, |out| {
        let acl = Some(to_records(&acl));
        CreateTtlRequest {
            path: Some("/outlived".into()),
            data: Some(b"0"),
            acl,
            flags: 5,
            ttl: 1000,
        }
        .write(out);
    });
    world.frame(slot, &create_ttl);
    world.sync();
    world.now.wall_ms += 1500;
    // The change is not committed yet.
    world.frame(slot, &set(2, "/outlived", b"1", -1));
    reap(&mut world, "/outlived");
    assert!(world.tree.get("/outlived").is_some());
    world.now.wall_ms += 1000;
    reap(&mut world, "/outlived");
    assert!(world.tree.get("/outlived").is_some(), "no longer than it may live");
    world.now.wall_ms += 1;
    reap(&mut world, "/outlived");
    assert!(world.tree.get("/outlived").is_none());
}

#[test]
fn a_container_recreated_after_the_cleanup_scan_is_not_deleted() {
    let mut world = World::new();
    let (slot, _) = world.client();
    let acl = open();
    let container = |xid| {
        request(xid, OpCode::CREATE_CONTAINER, |out| {
            CreateRequest {
                path: Some("/c".into()),
                data: None,
                acl: Some(to_records(&acl)),
                flags: 4,
            }
            .write(out);
        })
    };
    let delete = |xid, path: &'static str| {
        request(xid, OpCode::DELETE, |out| {
            DeleteRequest { path: Some(path.into()), version: -1 }.write(out)
        })
    };
    for frame in [container(1), create(2, "/c/child", 0), delete(3, "/c/child")] {
        world.frame(slot, &frame);
    }
    world.sync();
    world.frame(slot, &delete(4, "/c"));
    world.frame(slot, &container(5));
    reap(&mut world, "/c");
    assert!(world.tree.get("/c").is_some(), "it has had no children yet");
    for frame in [create(6, "/c/child", 0), delete(7, "/c/child")] {
        world.frame(slot, &frame);
    }
    reap(&mut world, "/c");
    assert!(world.tree.get("/c").is_none());
}

/// The limit of ephemeral nodes counts existing nodes, not all that the session has created.
#[test]
fn deleted_ephemerals_do_not_count_towards_the_per_session_limit() {
    let mut world = World::new();
    let ((creator, _), (other, _)) = (world.client(), world.client());
    let name = format!("/{}", "e".repeat(MAX_LENGTH as usize / 50));
    for round in 0..120 {
        world.frame(creator, &create(2 * round + 1, &name, 1));
        let delete = request(2 * round + 2, OpCode::DELETE, |out| {
            DeleteRequest { path: Some(name.as_str().into()), version: -1 }.write(out)
        });
        world.frame(other, &delete);
        world.sync();
        assert_eq!([creator, other].map(|slot| world.replies(slot)[0].2), [0, 0], "round {round}");
    }
}

#[test]
fn a_session_may_close_before_its_last_committed_write_is_applied() {
    let mut world = World::new();
    let (slot, session) = world.client();
    for frame in [create(1, "/left", 1), create(2, "/gone", 1)] {
        world.frame(slot, &frame);
    }
    world.sync();
    world.frame(
        slot,
        &request(3, OpCode::DELETE, |out| {
            DeleteRequest { path: Some("/gone".into()), version: -1 }.write(out)
        }),
    );
    world.handle(Input::LogSynced { through: world.proposed });
    world.frame(slot, &request(4, OpCode::CLOSE_SESSION, |_| {}));
    world.sync();
    assert!(world.tree.get("/gone").is_none() && world.tree.get("/left").is_none());
    assert_eq!(world.tree.ephemerals(session).count(), 0);
}

#[test]
fn writes_are_answered_when_they_are_durable() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.apply();
    assert_eq!(world.replies(slot), []);
    world.sync();
    assert_eq!(world.replies(slot), [(1, 2, 0)]);
}

#[test]
fn reads_between_writes_see_the_earlier_ones_only() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.frame(slot, &get(100, "/a", false));
    world.frame(slot, &set(2, "/a", b"1", -1));
    world.frame(slot, &get(101, "/a", false));
    world.frame(slot, &set(3, "/a", b"2", -1));
    world.frame(slot, &get(102, "/a", false));
    // All in one batch.
    world.sync();
    let sent = world.sockets.out(slot).clone();
    let xids: Vec<i32> = frames(&sent).iter().map(|(h, _)| h.xid).collect();
    assert_eq!(xids, [1, 100, 2, 101, 3, 102]);
    assert_eq!(world.data(slot), ["0", "1", "2"]);
}

#[test]
fn each_write_of_a_batch_has_its_own_zxid() {
    let mut world = World::new();
    let (a, _) = world.client();
    let (b, _) = world.client();
    world.frame(a, &create(1, "/a", 0));
    world.frame(b, &create(1, "/b", 0));
    world.frame(a, &create(2, "/a", 0));
    world.sync();
    assert_eq!(world.replies(a), [(1, 3, 0), (2, 5, ErrorCode::NODE_EXISTS.0)]);
    assert_eq!(world.replies(b), [(1, 4, 0)]);
}

#[test]
fn a_create_sees_the_tree_and_all_pending_changes() {
    let mut world = World::new();
    let (slot, _) = world.client();
    let delete = |xid, path: &str| {
        request(xid, OpCode::DELETE, |out| {
            DeleteRequest { path: Some(path.into()), version: -1 }.write(out)
        })
    };
    let exists = ErrorCode::NODE_EXISTS.0;
    let batches = [
        // The parent of /a/b is not in the tree yet.
        vec![(create(1, "/a", 0), 0), (create(2, "/a/b", 0), 0), (create(3, "/a/b", 0), exists)],
        vec![(create(4, "/a/b", 0), exists), (create(5, "/", 0), exists)],
        vec![
            (delete(6, "/a/b"), 0),
            (create(7, "/a/b", 0), 0),
            (create(8, "/a/b", 0), exists),
            (create(9, "/a/c", 0), 0),
        ],
        vec![
            (delete(10, "/a/b"), 0),
            (delete(11, "/a/c"), 0),
            (delete(12, "/a"), 0),
            (create(13, "/a", 0), 0),
            (create(14, "/a/b", 0), 0),
        ],
    ];
    for batch in batches {
        for (frame, _) in batch.iter() {
            _ = world.frame(slot, frame);
        }
        world.sync();
        let errors: Vec<i32> = world.replies(slot).into_iter().map(|(.., error)| error).collect();
        assert_eq!(errors, batch.iter().map(|(_, error)| *error).collect::<Vec<_>>());
    }
}

#[test]
fn a_reply_without_a_transaction_waits_for_earlier_replies() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.frame(slot, &request(2, OpCode::SET_DATA, |out| out.int(7)));
    world.frame(slot, &set(3, "/a", b"x", 5));
    world.apply();
    assert_eq!(world.replies(slot), []);
    world.sync();
    let (marshalling, bad_version) = (ErrorCode::MARSHALLING_ERROR.0, ErrorCode::BAD_VERSION.0);
    assert_eq!(world.replies(slot), [(1, 2, 0), (2, 2, marshalling), (3, 3, bad_version)]);
}

/// Encodes a `create` that grants everybody these permissions.
fn create_for(xid: i32, path: &str, perms: i32) -> Vec<u8> {
    let open = open();
    let acl = to_records(&open).into_iter().map(|entry| Acl { perms, ..entry }).collect();
    request(xid, OpCode::CREATE, |out| {
        CreateRequest { path: Some(path.into()), data: None, acl: Some(acl), flags: 0 }.write(out)
    })
}

#[test]
fn a_write_refused_on_arrival_takes_no_zxid() {
    let (no_auth, no_node, invalid) =
        (ErrorCode::NO_AUTH.0, ErrorCode::NO_NODE.0, ErrorCode::INVALID_ACL.0);
    for eager in [false, true] {
        let mut world = World::new();
        world.core.check_acls_eagerly(eager);
        let (slot, _) = world.client();
        world.frame(slot, &create_for(1, "/shut", perms::READ));
        // The early check does not see uncommitted changes, so this write is refused later.
        world.frame(slot, &set(2, "/shut", b"x", -1));
        world.sync();
        assert_eq!(world.replies(slot), [(1, 2, 0), (2, 3, no_auth)]);

        world.frame(slot, &create(3, "/a", 0));
        world.frame(slot, &set(4, "/shut", b"x", -1));
        world.frame(slot, &create(5, "/shut/b", 0));
        world.frame(
            slot,
            &request(6, OpCode::DELETE, |out| {
                DeleteRequest { path: Some("/shut/b".into()), version: -1 }.write(out)
            }),
        );
        let none = SetAclRequest { path: Some("/a".into()), acl: Some(Vec::new()), version: -1 };
        world.frame(slot, &request(7, OpCode::SET_ACL, |out| none.write(out)));
        world.frame(slot, &set(8, "/none", b"x", -1));
        world.apply();
        assert_eq!(world.replies(slot), [], "each waits for its turn");
        world.sync();
        let refused = if eager { [0; 4] } else { [5, 6, 7, 8] };
        let last = if eager { 5 } else { 9 };
        // The early check accepts missing nodes, which may be created by an earlier write.
        let wanted = [
            (3, 4, 0),
            (4, refused[0], no_auth),
            (5, refused[1], no_auth),
            (6, refused[2], no_auth),
            (7, refused[3], invalid),
            (8, last, no_node),
        ];
        assert_eq!(world.replies(slot), wanted, "eagerly: {eager}");
    }
}

#[test]
fn an_event_precedes_the_reply_to_the_write_that_caused_it() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.sync();
    world.frame(slot, &get(100, "/a", true));
    world.frame(slot, &set(2, "/a", b"1", -1));
    world.frame(slot, &set(3, "/a", b"2", -1));
    world.sync();
    // Only one event, because the watch is removed.
    assert_eq!(world.replies(slot), [(1, 2, 0), (100, 2, 0), (-1, 3, 0), (2, 3, 0), (3, 4, 0)]);
}

#[test]
fn a_read_queued_behind_a_write_sets_its_watch() {
    let mut world = World::new();
    let (a, _) = world.client();
    let (b, _) = world.client();
    world.frame(a, &create(1, "/a", 0));
    world.sync();
    world.replies(a);
    world.frame(a, &set(2, "/a", b"1", -1));
    world.frame(a, &get(100, "/a", true));
    world.frame(b, &set(1, "/a", b"2", -1));
    world.sync();
    // The read is answered after b's write has been applied, so there is no event.
    assert_eq!(world.replies(a), [(2, 4, 0), (100, 5, 0)]);
    world.frame(b, &set(2, "/a", b"3", -1));
    world.sync();
    assert_eq!(world.replies(a), [(-1, 6, 0)]);
}

#[test]
fn watch_events_precede_a_queued_read_that_shows_their_changes() {
    let mut world = World::new();
    let (a, _) = world.client();
    let (b, _) = world.client();
    world.frame(a, &create(1, "/a", 0));
    world.frame(a, &create(2, "/x", 0));
    world.sync();
    world.frame(a, &get(100, "/x", true));
    world.replies(a);
    world.frame(a, &set(3, "/a", b"1", -1));
    world.frame(a, &get(101, "/x", false));
    world.frame(b, &set(1, "/x", b"seen", -1));
    world.sync();
    assert_eq!(world.replies(a), [(3, 5, 0), (-1, 6, 0), (101, 6, 0)]);
}

/// A snapshot of the new leader may replace the tree by an older one.
#[test]
fn queued_reads_are_discarded_when_the_server_stops_serving() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.frame(slot, &get(100, "/a", false));
    world.handle(Input::LogSynced { through: world.proposed });
    let mut commits = std::mem::take(&mut world.commits);
    apply(
        &mut world.tree,
        std::slice::from_ref(&world.shared),
        &mut commits,
        &world.schemes,
        MAX_LENGTH,
        &mut world.meter,
    );
    world.shared.inbox.lock().unwrap().items.push(Item::Serve(Service::None));
    let earlier = Tree::new(TreeOptions::default());
    world.front.drain(world.now, &earlier, &mut world.sockets);
    let answered: Vec<i32> = world.replies(slot).into_iter().map(|(xid, ..)| xid).collect();
    assert_eq!((answered, &world.sockets.closed[..]), (vec![1], &[slot][..]));
}

/// An older tree that catches up would repeat events.
#[test]
fn watchers_get_no_events_after_the_server_stops_serving() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.sync();
    world.frame(slot, &get(100, "/a", true));
    world.replies(slot);
    let (writer, _) = world.client();
    world.frame(writer, &set(2, "/a", b"1", -1));
    world.shared.inbox.lock().unwrap().items.push(Item::Serve(Service::None));
    world.sync();
    assert_eq!(world.replies(slot), []);
}

#[test]
fn closing_a_session_deletes_its_ephemeral_nodes_and_is_answered_last() {
    let mut world = World::new();
    let (slot, session) = world.client();
    world.frame(slot, &create(1, "/e", 1));
    world.frame(slot, &create(2, "/e2", 1));
    world.frame(slot, &get(100, "/e", false));
    world.frame(slot, &request(3, OpCode::CLOSE_SESSION, |_| {}));
    world.sync();
    assert_eq!(world.replies(slot), [(1, 2, 0), (2, 3, 0), (100, 3, 0), (3, 4, 0)]);
    assert_eq!(world.sockets.closed, [slot, slot]);
    assert!(world.tree.get("/e").is_none() && world.tree.get("/e2").is_none());
    assert_eq!(world.tree.session_timeout_ms(session), None);
}

#[test]
fn an_expired_session_loses_its_ephemeral_nodes() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/e", 1));
    world.sync();
    world.now.mono_ms += 4000;
    world.handle(Input::Tick);
    world.sync();
    assert!(world.tree.get("/e").is_some(), "not before its time");
    world.now.mono_ms += 2000;
    world.handle(Input::Tick);
    world.sync();
    assert!(world.tree.get("/e").is_none());
    assert_eq!(world.sockets.closed, [slot]);
}

/// A read that was queued when its session ended must not be answered: the session's watches are
/// gone, and their events would have to come first.
#[test]
fn queued_reads_are_discarded_when_the_session_closes() {
    let mut world = World::new();
    let (a, _) = world.client();
    world.frame(a, &create(1, "/a", 0));
    world.sync();
    world.replies(a);
    world.frame(a, &set(2, "/a", b"1", -1));
    world.now.mono_ms += 10_000;
    world.handle(Input::Tick);
    world.frame(a, &set(3, "/a", b"2", -1));
    world.frame(a, &get(100, "/a", true));
    world.frame(a, &set(4, "/a", b"3", -1));
    world.sync();
    assert_eq!(world.replies(a), [(2, 3, 0)]);
    assert_eq!(world.sockets.closed, [a]);
}

#[test]
fn a_resumed_session_expires_after_its_new_timeout() {
    let mut world = World::new();
    let (old, session) = world.client();
    world.frame(old, &create(1, "/e", 1));
    world.sync();
    let slot = world.connect_for(20_000, session, session.password());
    let slot = world.connect_for(2000, session, session.password()).max(slot);
    world.now.mono_ms += 4000;
    world.handle(Input::Tick);
    world.sync();
    assert!(world.tree.get("/e").is_none());
    assert_eq!(world.sockets.closed.last(), Some(&slot));
}

#[test]
fn pings_keep_a_session_alive() {
    let mut world = World::new();
    let (slot, session) = world.client();
    for _ in 0..10 {
        world.now.mono_ms += 3000;
        world.frame(slot, &request(-2, OpCode::PING, |_| {}));
        world.handle(Input::Tick);
        world.sync();
    }
    assert_eq!(world.replies(slot).len(), 10);
    assert_eq!(world.tree.session_timeout_ms(session), Some(4000));
}

#[test]
fn a_session_is_resumed_only_with_its_password() {
    let mut world = World::new();
    let (old, session) = world.client();
    let wrong = world.connect(session, [7; 16]);
    let refused = std::mem::take(world.sockets.out(wrong));
    assert_eq!(refused[4..20], [0; 16], "no session");
    assert_eq!(world.sockets.closed, [], "no connection is closed");
    let new = world.connect(session, session.password());
    assert_eq!(world.sockets.closed, [old]);
    let granted = std::mem::take(world.sockets.out(new));
    assert_eq!(granted[12..20], session.0.to_be_bytes());
    world.frame(new, &create(1, "/a", 0));
    world.sync();
    assert_eq!(world.replies(new), [(1, 2, 0)]);
}

#[test]
fn a_restarted_server_does_not_reuse_the_id_of_a_live_session() {
    let mut world = World::new();
    let (_, before) = world.client();
    // The wall clock has not advanced.
    world.core = Core::standalone(options(), world.schemes.clone(), &world.tree, world.now);
    let (_, after) = world.client();
    assert_ne!(before, after);
    assert_eq!(world.tree.session_count(), 2);
}

#[test]
fn a_full_disk_refuses_writes_and_serves_reads() {
    let mut world = World::new();
    let (slot, _) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.sync();
    world.replies(slot);
    world.frame(slot, &set(2, "/a", b"lost", -1));
    world.frame(slot, &get(100, "/a", false));
    world.frame(slot, &create(3, "/b", 0));
    let first = Zxid(3);
    world.handle(Input::LogRefused { from: first });
    world.apply();
    let system = ErrorCode::SYSTEM_ERROR.0;
    let headers: Vec<_> =
        frames(&world.sockets.out(slot).clone()).iter().map(|(h, _)| (h.xid, h.err)).collect();
    assert_eq!(headers, [(2, system), (100, 0), (3, system)]);
    assert_eq!(world.data(slot), ["0"]);
    world.frame(slot, &set(4, "/a", b"no", -1));
    world.apply();
    assert_eq!(world.replies(slot), [(4, 2, system)]);
    world.handle(Input::DiskSpaceAvailable);
    world.frame(slot, &set(5, "/a", b"yes", 0));
    world.sync();
    // The zxid of the refused write is used again.
    assert_eq!(world.replies(slot), [(5, 3, 0)]);
}

#[test]
fn a_connection_is_paused_at_the_outstanding_request_limit() {
    let mut world = World::new();
    let (slot, _) = world.client();
    let flows: Vec<Flow> =
        (0..1000).map(|i| world.frame(slot, &create(i, &format!("/n{i}"), 0))).collect();
    assert!(flows[..999].iter().all(|f| *f == Flow::Continue));
    assert_eq!(flows[999], Flow::Pause);
    world.sockets.resumed.clear();
    world.sync();
    assert_eq!(world.sockets.resumed, [slot]);
    assert_eq!(world.replies(slot).len(), 1000);
}

#[test]
fn replies_for_a_closed_connection_do_not_leak_into_its_reused_slot() {
    let mut world = World::new();
    let (slot, session) = world.client();
    world.frame(slot, &create(1, "/a", 0));
    world.front.closed(slot);
    world.submit();
    let other = world.accept();
    assert_ne!(other, slot, "the slot is not free while the inbox may have items for it");
    world.sync();
    assert!(world.sockets.out(slot).is_empty() && world.sockets.out(other).is_empty());
    assert_eq!(world.tree.session_timeout_ms(session), Some(4000), "the session lives on");
    assert_eq!(world.accept(), slot);
}

#[test]
fn a_closed_connections_queued_read_sets_no_watch_on_its_reused_slot() {
    let mut world = World::new();
    let (a, _) = world.client();
    let (b, _) = world.client();
    world.frame(a, &create(1, "/a", 0));
    world.frame(b, &create(1, "/x", 0));
    world.sync();
    world.frame(a, &set(2, "/a", b"1", -1));
    world.frame(a, &get(100, "/a", true));
    world.frame(a, &set(3, "/x", b"1", -1));
    world.front.closed(a);
    world.submit();
    world.front.drain(world.now, &world.tree, &mut world.sockets);
    world.sockets.out(a).clear();
    let c = world.connect(SessionId::NONE, [0; 16]);
    assert_eq!(c, a, "the slot is used again");
    assert_eq!(world.shared.watches().watch_count(), 0);
    world.sockets.out(c).clear();
    world.frame(b, &set(2, "/a", b"2", -1));
    world.sync();
    assert_eq!(world.replies(c), []);
    // Watches of the new connection work.
    world.frame(c, &set(1, "/a", b"3", -1));
    world.frame(c, &get(100, "/a", true));
    world.sync();
    world.replies(c);
    world.frame(b, &set(3, "/a", b"4", -1));
    world.sync();
    assert_eq!(world.replies(c).len(), 1);
}

#[test]
fn metrics_count_operations() {
    let mut world = World::new();
    let (writer, _) = world.client();
    let (watcher, _) = world.client();
    let counts = world.core.counts();
    assert_eq!((counts.prepared, counts.closes, counts.expired), (2, 0, 0));
    world.frame(writer, &create(1, "/a", 1));
    world.sync();
    world.frame(watcher, &get(1, "/a", true));
    world.frame(writer, &get(2, "/a", true));
    world
        .front
        .stats()
        .reads
        .bytes
        .drain(|name, bytes, count| assert_eq!((name, bytes, count), ("a", 2 + 1 + 68, 2)));
    world.front.stats().sizes = None;
    let (received, responses) =
        (world.front.stats().received_bytes, world.front.stats().response_bytes);
    let frame = set(3, "/a", b"abc", -1);
    world.frame(writer, &frame);
    world.frame(writer, &set(4, "/a", b"", 77));
    world.sync();
    let stats = world.front.stats();
    // The request of the refused write is three bytes shorter.
    assert_eq!(stats.received_bytes - received, 2 * (frame.len() as u64 + 4) - 3);
    // One reply with a Stat, and one without a body.
    assert_eq!(stats.response_bytes - responses, 16 + 68 + 16);
    let notification = 16 + 4 + 4 + 4 + 2;
    assert_eq!(stats.watch_bytes, 2 * notification);
    assert_eq!(stats.sizes, Some(Sizes { last: 16, min: 16, max: 84 }));
    assert_eq!((stats.connects, stats.revalidations, stats.stale_replies), (2, 0, 0));
    assert_eq!(world.meter.notifications, [(EventType::NodeDataChanged, 2)]);
    world.frame(writer, &request(5, OpCode::CLOSE_SESSION, |_| {}));
    world.sync();
    let written = [("/a".to_owned(), 1), ("/a".to_owned(), 3), ("/a".to_owned(), 0)];
    assert_eq!(
        world.meter.written, written,
        "create, set, and the end of the session; not the refused write"
    );
    assert_eq!(world.meter.applied, 6);
    let counts = world.core.counts();
    assert_eq!((counts.prepared, counts.closes), (6, 1));
    assert_eq!(counts.changes_queued, counts.changes_removed);
}

#[test]
fn a_null_path_rolls_back_the_whole_multi() {
    let mut world = World::new();
    let (slot, _) = world.client();
    let multi = request(1, OpCode::MULTI, |out| {
        let acl = open();
        MultiHeader { kind: OpCode::CREATE.0, done: false, err: -1 }.write(out);
        CreateRequest {
            path: Some("/a".into()),
            data: None,
            acl: Some(to_records(&acl)),
            flags: 1,
        }
        .write(out);
        MultiHeader { kind: OpCode::SET_DATA.0, done: false, err: -1 }.write(out);
        SetDataRequest { path: None, data: None, version: -1 }.write(out);
        MultiHeader { kind: -1, done: true, err: -1 }.write(out);
    });
    world.frame(slot, &multi);
    world.frame(slot, &get(100, "/a", false));
    world.sync();
    assert_eq!(
        world.replies(slot),
        [(1, 2, ErrorCode::MARSHALLING_ERROR.0), (100, 2, ErrorCode::NO_NODE.0)]
    );
}

#[test]
fn a_resumed_session_waits_for_its_own_earlier_writes_only() {
    let mut world = World::new();
    let (old, session) = world.client();
    let (other, _) = world.client();
    world.frame(old, &create(1, "/lock", 1));
    world.front.closed(old);
    world.submit();
    world.frame(other, &create(1, "/other", 0));
    let new = world.accept();
    let password = session.password();
    let back = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        time_out: 4000,
        session_id: session.0,
        passwd: Some(&password),
    };
    world.frame(new, &back.to_bytes());
    world.apply();
    assert_eq!(
        std::mem::take(world.sockets.out(new))[12..20],
        session.0.to_be_bytes(),
        "it is let in at once"
    );
    world.frame(new, &get(100, "/lock", false));
    world.apply();
    assert_eq!(world.replies(new), []);
    // Only the first transaction belongs to the session.
    world.handle(Input::LogSynced { through: Zxid(3) });
    world.apply();
    assert_eq!(world.replies(new), [(100, 3, 0)]);
    assert_eq!(world.replies(other), []);
}

#[test]
fn a_sync_is_answered_after_all_earlier_writes() {
    let mut world = World::new();
    let ((writer, _), (reader, _)) = (world.client(), world.client());
    let sync =
        |xid| request(xid, OpCode::SYNC, |out| SyncRequest { path: Some("/a".into()) }.write(out));
    world.frame(reader, &sync(1));
    world.apply();
    assert_eq!(world.replies(reader), [(1, 2, 0)]);
    world.frame(writer, &create(1, "/a", 0));
    world.frame(reader, &sync(2));
    world.frame(reader, &get(100, "/a", false));
    world.apply();
    assert_eq!(world.replies(reader), []);
    world.sync();
    assert_eq!(world.replies(reader), [(2, 3, 0), (100, 3, 0)]);
    // A full disk does not affect sync.
    world.handle(Input::LogRefused { from: Zxid(4) });
    world.frame(reader, &sync(3));
    world.frame(reader, &request(4, OpCode::SYNC, |out| out.int(7)));
    world.apply();
    assert_eq!(world.replies(reader), [(3, 3, 0), (4, 3, ErrorCode::MARSHALLING_ERROR.0)]);
}

/// For `cons`. Java records the operation when it applies the transaction.
#[test]
fn a_refused_write_does_not_count_as_the_last_operation() {
    let mut world = World::new();
    let (slot, _) = world.client();
    let mut last = |frame: &[u8]| {
        world.frame(slot, frame);
        world.sync();
        world.front.connections().next().and_then(|connection| connection.stats.last_op)
    };
    assert_eq!(last(&create(1, "/a", 0)), Some(OpCode::CREATE));
    assert_eq!(last(&create(2, "/a", 0)), None);
    assert_eq!(last(&get(100, "/none", false)), Some(OpCode::GET_DATA));
}

#[test]
fn a_null_acl_in_a_multi_takes_no_zxid() {
    let mut world = World::new();
    let (slot, _) = world.client();
    let multi = |xid, op: OpCode, flags| {
        request(xid, OpCode::MULTI, |out| {
            MultiHeader { kind: op.0, done: false, err: -1 }.write(out);
            CreateRequest { path: Some("/a".into()), data: None, acl: None, flags }.write(out);
            if op == OpCode::CREATE_TTL {
                out.long(1000);
            }
            MultiHeader { kind: -1, done: true, err: -1 }.write(out);
        })
    };
    // An unknown flag is checked first and takes a zxid. A createTTL is refused on its own.
    for frame in [
        multi(1, OpCode::CREATE, 0),
        multi(2, OpCode::CREATE, 9),
        multi(3, OpCode::CREATE_TTL, 5),
        create(4, "/b", 0),
    ] {
        world.frame(slot, &frame);
    }
    world.sync();
    let marshalling = ErrorCode::MARSHALLING_ERROR.0;
    assert_eq!(
        world.replies(slot),
        [(1, 1, marshalling), (2, 2, marshalling), (3, 3, 0), (4, 4, 0)]
    );
}

/// ZooKeeper 3.4.5 issues such ids. In the TTL encoding of 3.5.3, they would mark a TTL node.
#[test]
fn a_session_id_with_a_leading_0xff_creates_ephemerals_unless_it_would_mark_a_ttl() {
    for (emulate_353_ttl, expected) in [(false, 0), (true, ErrorCode::BAD_ARGUMENTS.0)] {
        let mut world = World::new();
        let mut options = CoreOptions { sid: 255, ..options() };
        options.prepare.emulate_353_ttl = emulate_353_ttl;
        world.core = Core::standalone(options, world.schemes.clone(), &world.tree, world.now);
        let (slot, _) = world.client();
        world.frame(slot, &create(1, "/e", 1));
        world.frame(slot, &create(2, "/n", 0));
        world.sync();
        assert_eq!(world.replies(slot), [(1, 2, expected), (2, 3, 0)]);
    }
}

/// The client may have resumed its session elsewhere, and must not lose it to its old attempt.
#[test]
fn an_abandoned_reconnect_attempt_is_closed_when_the_leader_is_lost() {
    let mut world = World::new();
    let (_, session) = world.client();
    let password = world.schemes.passwords().ordinary(session);
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        time_out: 4000,
        session_id: session.0,
        passwd: Some(&password),
    };
    let [abandoned, waiting] = [0; 2].map(|_| world.accept());
    for slot in [abandoned, waiting] {
        world.front.frame(world.now, &world.tree, slot, &request.to_bytes(), &mut Vec::new());
    }
    world.front.mark_peer_closed(abandoned);
    world.shared.inbox.lock().unwrap().items.push(Item::Serve(Service::Kept));
    world.front.drain(world.now, &world.tree, &mut world.sockets);
    assert_eq!(world.sockets.closed, [abandoned]);
    assert!(world.front.is_waiting(waiting));
}
