//! The reload state: its binary format, and what a standalone server preserves through it. The
//! simulator covers reloads in an ensemble.

use oxkeeper_auth::{Identity, SchemeOptions, Schemes};
use oxkeeper_proto::acl::{open, to_records};
use oxkeeper_proto::records::{
    ConnectRequest, CreateRequest, GetDataRequest, ReplyHeader, RequestHeader, SetDataRequest,
};
use oxkeeper_proto::{Mark, Milestone, OpCode, Reader, Record, SessionId, Write as _, Zxid};
use oxkeeper_replica::core::{Core, CoreOptions, Input, LocalSessions, Output};
use oxkeeper_replica::execution::apply::apply;
use oxkeeper_replica::execution::inbox::FrontShared;
use oxkeeper_replica::front::{ConnectionOutputs, Front, FrontOptions};
use oxkeeper_replica::limits::Limits;
use oxkeeper_replica::limits::rates::{Rule, Subject};
use oxkeeper_replica::reload::{
    Busy, Connection, ExportedRead, FormatError, Paths, Serving, State, TrackedSession, adopt,
    export,
};
use oxkeeper_replica::wire::request::{ConnId, Now};
use oxkeeper_tree::watches::WatchKinds;
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_zab::ServingState;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Written from the table in `docs/internals/reload.md`. It never changes: later releases are
/// handed such bytes by earlier ones.
const VERSION_2: &[u8] = include_bytes!("../vectors/reload-2.bin");

fn test_vector_state() -> State {
    let kinds = |bits| WatchKinds::from_bits(bits).unwrap();
    let mut paths = Paths::default();
    let first = Connection {
        peer: "10.0.0.7:40000".parse().unwrap(),
        session: SessionId(0x201),
        timeout_ms: 6000,
        deadline_ms: 93_920,
        since: Zxid::new(4, 3),
        established_ms: 1_700_000_000_000,
        uses_secure_port: false,
        supports_read_only: true,
        has_peer_closed: false,
        is_sasl_finished: true,
        is_resumed: false,
        is_superseded: true,
        keeper_features: 0xfc,
        identities: vec![Identity::new("ip", "10.0.0.7"), Identity::new("sasl", "zoë")],
        watches: vec![(paths.push("/a"), kinds(0x03)), (paths.push("/b"), kinds(0x1c))],
        statistics: vec![5, 6],
        queued_reads: vec![ExportedRead {
            xid: 9,
            op: OpCode::GET_DATA,
            body: b"body".to_vec(),
            received_ms: 89_000,
        }],
        unread: b"in".to_vec(),
        unsent: b"out".to_vec(),
        shared_parts: Vec::new(),
        extra: b"fd".to_vec(),
    };
    let second = Connection {
        peer: std::net::SocketAddrV6::new(std::net::Ipv6Addr::LOCALHOST, 40_001, 1, 2).into(),
        session: SessionId::NONE,
        timeout_ms: 0,
        deadline_ms: u64::MAX,
        since: Zxid::ZERO,
        established_ms: 1_700_000_000_001,
        uses_secure_port: true,
        supports_read_only: false,
        has_peer_closed: true,
        is_sasl_finished: false,
        is_resumed: true,
        is_superseded: false,
        keeper_features: 0,
        identities: Vec::new(),
        watches: Vec::new(),
        statistics: Vec::new(),
        queued_reads: Vec::new(),
        unread: Vec::new(),
        unsent: Vec::new(),
        shared_parts: Vec::new(),
        extra: Vec::new(),
    };
    State {
        stopped_ms: 90_000,
        server: 2,
        serving: Serving::Member(ServingState {
            epoch: 4,
            confirmed_ms: 89_950,
            base_ms: 89_920,
            is_leased: true,
        }),
        last: Milestone { zxid: Zxid::new(4, 9), mark: Mark(0xabcd) },
        next_session: SessionId(0x203),
        cxid_counter: 17,
        sessions: vec![TrackedSession {
            id: SessionId(0x202),
            is_local: true,
            timeout_ms: 4000,
            resumed_ms: 5000,
            left_ms: 3000,
        }],
        touched_sessions: vec![(SessionId(0x201), 6000)],
        bans: vec![(SessionId(0x105), 95_000)],
        paths,
        connections: vec![first, second],
        extra: b"{}".to_vec(),
    }
}

#[test]
fn the_state_format_matches_its_test_vector() {
    assert_eq!(State::decode(VERSION_2), Ok(test_vector_state()));
    let version_1 = [&VERSION_2[..8], &1u32.to_be_bytes(), &VERSION_2[12..]].concat();
    assert_eq!(State::decode(&version_1), Err(FormatError::Version(1)));
    assert_eq!(test_vector_state().encode(), VERSION_2);
    assert!(!format!("{:?}", test_vector_state()).contains("zoë"), "no identity reaches a log");
}

#[test]
fn output_that_connections_share_is_transferred_once_and_stays_shared() {
    let (mut state, part) =
        (test_vector_state(), oxkeeper_tree::shared::Shared::new([1, 2, 3, 4].repeat(2500)));
    state.connections[0].shared_parts = vec![(1, part.clone()), (3, part.clone())];
    state.connections[1].shared_parts = vec![(0, part.skip(7).unwrap())];
    assert!(state.encode().len() < VERSION_2.len() + 10_100);
    let decoded = State::decode(&state.encode()).unwrap();
    assert_eq!((&decoded, decoded.unsent_bytes()), (&state, 10_003));
    for at in [0, 4] {
        state.connections[0].shared_parts[1].0 = at;
        assert_eq!(State::decode(&state.encode()), Err(FormatError::Invalid("output")));
    }
}

#[test]
fn a_corrupt_state_is_rejected_or_round_trips_exactly() {
    for length in 0..VERSION_2.len() {
        let expected = if length < 8 { FormatError::BadMagic } else { FormatError::Truncated };
        assert_eq!(State::decode(&VERSION_2[..length]), Err(expected), "{length} bytes");
    }
    assert_eq!(State::decode(&[VERSION_2, &[0]].concat()), Err(FormatError::Invalid("end")));
    let mut accepted = 0;
    for (at, value) in (0..VERSION_2.len()).flat_map(|at| (0..=255).map(move |value| (at, value))) {
        let mut bytes = VERSION_2.to_vec();
        bytes[at] = value;
        match State::decode(&bytes) {
            Ok(state) => {
                assert_eq!(state.encode(), bytes, "byte {at} is {value}");
                accepted += 1;
            }
            Err(error) if at == 11 && value != 1 => {
                assert_eq!(error, FormatError::Version(value.into()))
            }
            Err(_) => {}
        }
    }
    assert!(accepted > 50_000, "{accepted}");
}

const TICK_MS: u64 = 100;

#[derive(Default)]
struct Sockets {
    out: BTreeMap<u32, Vec<u8>>,
    /// Whether the clients take no more bytes.
    is_full: bool,
}

impl ConnectionOutputs for Sockets {
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        self.out.entry(slot).or_default()
    }
    fn close(&mut self, _slot: u32) {}
    fn resume(&mut self, _slot: u32) {}
    fn pending_bytes(&mut self, _slot: u32) -> usize {
        if self.is_full { 16 << 20 } else { 0 }
    }
}

/// A standalone server whose tree stands for its files.
struct Server {
    now: Now,
    tree: Tree,
    schemes: Arc<Schemes>,
    core: Core,
    fronts: Vec<(Front, Sockets)>,
    shared: Vec<Arc<FrontShared>>,
    limits: Arc<Limits>,
    is_log_stalled: bool,
}

impl Server {
    fn new(local_sessions: LocalSessions) -> Self {
        let now = Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 };
        Self::start(now, Tree::new(TreeOptions::default()), 1, local_sessions)
    }

    fn start(now: Now, tree: Tree, fronts: u16, local_sessions: LocalSessions) -> Self {
        let schemes = Arc::new(Schemes::new(&SchemeOptions::default()).unwrap());
        let options = CoreOptions { local_sessions, ..CoreOptions::new(TICK_MS, 1) };
        let front_options = FrontOptions {
            tick_ms: TICK_MS,
            min_session_timeout_ms: 1000,
            max_session_timeout_ms: 40_000,
            max_length: 1 << 20,
            outstanding_limit: 1000,
            limits: Arc::default(),
            reports: options.reports.clone(),
            serves: true,
            local_sessions: local_sessions != LocalSessions::Off,
        };
        let shared: Vec<Arc<FrontShared>> = (0..fronts).map(|_| Arc::default()).collect();
        FrontShared::index_watches(shared.iter());
        let in_flight = Arc::default();
        let front = |index: u16| {
            let (shared, options) = (shared[usize::from(index)].clone(), front_options.clone());
            let front = Front::new(index, shared, schemes.clone(), options, Arc::clone(&in_flight));
            (front, Sockets::default())
        };
        let fronts = (0..fronts).map(front).collect();
        let core = Core::standalone(options, schemes.clone(), &tree, now);
        Self {
            now,
            tree,
            schemes,
            core,
            fronts,
            shared,
            limits: front_options.limits,
            is_log_stalled: false,
        }
    }

    fn export(&self) -> Result<State, Busy> {
        let fronts: Vec<&Front> = self.fronts.iter().map(|(front, _)| front).collect();
        export(self.now, &self.tree, &self.core, &fronts, |_, _| true)
    }

    /// Returns the next process, which has three fronts and a wall clock that was set back.
    fn reload(self, pause_ms: u64, local_sessions: LocalSessions) -> (Self, Vec<Option<ConnId>>) {
        let state = State::decode(&self.export().unwrap().encode()).unwrap();
        let now = Now { mono_ms: self.now.mono_ms + pause_ms, wall_ms: self.now.wall_ms - 1 };
        let mut next = Self::start(now, self.tree, 3, local_sessions);
        let mut fronts: Vec<&mut Front> = next.fronts.iter_mut().map(|(front, _)| front).collect();
        let ids = adopt(now, &next.tree, &mut next.core, &mut fronts, &state, Some(Vec::new()));
        (next, ids)
    }

    /// Passes everything on between fronts, core and tree.
    fn work(&mut self) {
        for _ in 0..3 {
            let mut inputs = vec![Input::Tick];
            for (front, sockets) in &mut self.fronts {
                front.drain(self.now, &self.tree, sockets);
                inputs.append(front.submissions());
            }
            if !self.is_log_stalled {
                inputs.push(Input::LogSynced { through: self.core.last_proposed() });
            }
            for input in inputs {
                self.core.handle(self.now, &self.tree, input);
            }
            while let Some(output) = self.core.poll() {
                match output {
                    Output::Apply(mut commits) => {
                        let (tree, schemes) = (&mut self.tree, &self.schemes);
                        apply(tree, &self.shared, &mut commits, schemes, 1 << 20, &mut ());
                    }
                    Output::Front { front, item } => {
                        self.shared[usize::from(front)].inbox.lock().unwrap().items.push(item)
                    }
                    _ => {}
                }
            }
        }
    }

    fn advance(&mut self, ms: u64) {
        self.now.mono_ms += ms;
        self.work();
    }

    fn accept(&mut self) -> ConnId {
        let slot = self.fronts[0].0.accept(self.now, "127.0.0.1:4000".parse().unwrap());
        ConnId { front: 0, slot, generation: 0 }
    }

    /// Opens a session on a connection.
    fn open(&mut self, id: ConnId, time_out: i32) -> SessionId {
        let (last_zxid_seen, session_id, passwd) = (0, 0, Some(&[0; 16][..]));
        let request =
            ConnectRequest { protocol_version: 0, last_zxid_seen, time_out, session_id, passwd };
        self.send(id, &request.to_bytes());
        let (front, sockets) = &mut self.fronts[usize::from(id.front)];
        sockets.out(id.slot).clear();
        front.session(id.slot)
    }

    fn send(&mut self, id: ConnId, frame: &[u8]) {
        let (front, sockets) = &mut self.fronts[usize::from(id.front)];
        front.frame(self.now, &self.tree, id.slot, frame, sockets.out(id.slot));
        self.work();
    }

    /// Takes xid and error of the frames for a client. Events have the xid -1.
    fn received(&mut self, id: ConnId) -> Vec<(i32, i32)> {
        let bytes = std::mem::take(self.fronts[usize::from(id.front)].1.out(id.slot));
        let mut r = Reader::new(&bytes);
        let frames = std::iter::from_fn(|| r.buffer().ok().flatten());
        let headers = frames.map(|frame| ReplyHeader::read(&mut Reader::new(frame)).unwrap());
        headers.map(|header| (header.xid, header.err)).collect()
    }

    fn has(&self, session: SessionId) -> bool {
        let local = self.core.local_sessions().and_then(|local| local.get(session));
        local.is_some() || self.tree.session_timeout_ms(session).is_some()
    }
}

fn request(xid: i32, op: OpCode, body: &[u8]) -> Vec<u8> {
    [&RequestHeader { xid, kind: op.0 }.to_bytes(), body].concat()
}

fn create(xid: i32, path: &str) -> Vec<u8> {
    let acl = open();
    let (path, acl) = (Some(path.into()), Some(to_records(&acl)));
    request(xid, OpCode::CREATE, &CreateRequest { path, data: None, acl, flags: 0 }.to_bytes())
}

fn set(xid: i32, path: &str) -> Vec<u8> {
    let body = SetDataRequest { path: Some(path.into()), data: None, version: -1 };
    request(xid, OpCode::SET_DATA, &body.to_bytes())
}

fn watch(xid: i32, op: OpCode, path: &str) -> Vec<u8> {
    request(xid, op, &GetDataRequest { path: Some(path.into()), watch: true }.to_bytes())
}

fn add_watch(xid: i32, path: &str, mode: i32) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(Some(path));
    body.int(mode);
    request(xid, OpCode::ADD_WATCH, &body)
}

#[test]
fn connections_keep_identities_statistics_and_each_kind_of_watch() {
    let mut server = Server::new(LocalSessions::Off);
    // Each watch, and its events for two changes of /a and two new children.
    let watches = [
        (watch(1, OpCode::GET_DATA, "/a"), 1),
        (watch(1, OpCode::EXISTS, "/a/1"), 1),
        (watch(1, OpCode::GET_CHILDREN, "/a"), 1),
        (add_watch(1, "/a", 0), 4),
        (add_watch(1, "/", 1), 4),
    ];
    let writer = server.accept();
    server.open(writer, 6000);
    server.send(writer, &create(1, "/a"));
    server.fronts[0].0.add_identities(writer.slot, vec![Identity::new("digest", "user:hash")]);
    for (frame, _) in &watches {
        let watcher = server.accept();
        server.open(watcher, 6000);
        server.send(watcher, frame);
    }
    let shown = |server: &Server| {
        let connections = server.fronts.iter().flat_map(|(front, _)| front.connections());
        let shown = connections
            .map(|it| format!("{:?}", (it.session, it.established_ms, it.identities, it.stats)));
        shown.collect::<std::collections::BTreeSet<_>>()
    };
    let before = shown(&server);
    let (mut server, ids) = server.reload(500, LocalSessions::Off);
    assert_eq!(shown(&server), before);
    let writer = ids[0].unwrap();
    for frame in [set(2, "/a"), create(3, "/a/1"), set(4, "/a"), create(5, "/a/2")] {
        server.send(writer, &frame);
    }
    assert_eq!(server.received(writer), [(2, 0), (3, 0), (4, 0), (5, 0)]);
    for (id, (_, events)) in ids[1..].iter().zip(watches) {
        assert_eq!(server.received(id.unwrap()), vec![(-1, 0); events], "{id:?}");
    }
}

#[test]
fn a_path_is_transferred_once_for_all_its_watchers() {
    let (mut server, path) = (Server::new(LocalSessions::Off), "/shared");
    for _ in 0..3 {
        let watcher = server.accept();
        server.open(watcher, 6000);
        server.send(watcher, &watch(1, OpCode::EXISTS, path));
    }
    let bytes = server.export().unwrap().encode();
    assert_eq!(bytes.windows(path.len()).filter(|text| *text == path.as_bytes()).count(), 1);
}

#[test]
fn a_reload_waits_for_writes_and_preserves_queued_reads() {
    let mut server = Server::new(LocalSessions::Off);
    let client = server.accept();
    let session = server.open(client, 6000);
    let tolerance = server.fronts[0].0.pause_limit(&server.core, &server.tree).unwrap();
    assert_eq!((tolerance.session, tolerance.pause_ms), (session, 2000));
    server.is_log_stalled = true;
    server.send(client, &create(1, "/a"));
    server.send(client, &watch(2, OpCode::GET_DATA, "/a"));
    assert_eq!((server.fronts[0].0.is_quiesced(), server.export()), (false, Err(Busy::Requests)));
    (server.is_log_stalled, server.fronts[0].1.is_full) = (false, true);
    server.work();
    assert_eq!((server.fronts[0].0.is_quiesced(), server.received(client)), (true, vec![(1, 0)]));
    let (mut server, ids) = server.reload(500, LocalSessions::Off);
    let client = ids[0].unwrap();
    assert!(server.fronts[0].0.is_paused(client.slot), "nothing overtakes the read");
    server.work();
    assert!(!server.fronts[0].0.is_paused(client.slot));
    server.send(client, &set(3, "/a"));
    assert_eq!(server.received(client), [(2, 0), (-1, 0), (3, 0)]);
}

#[test]
fn rate_limited_requests_survive_a_reload() {
    let mut server = Server::new(LocalSessions::Off);
    let client = server.accept();
    server.open(client, 40_000);
    let (subject, writes) = (Subject::Path("/".to_owned()), std::num::NonZeroU64::new(1));
    let rule = Rule { subject, reads: None, writes, bytes: None, is_count_only: false };
    server.limits.rates.replace(&[rule]);
    let (front, sockets) = &mut server.fronts[0];
    front.refresh_rate_limits(sockets);
    let frames = [create(1, "/a"), set(2, "/a"), set(3, "/a")];
    for frame in &frames {
        server.send(client, frame);
    }
    assert_eq!(server.received(client), [(1, 0)]);
    let (front, sockets) = &mut server.fronts[0];
    front.quiesce(true, sockets);
    server.advance(5000);
    assert!(!server.fronts[0].0.has_backlog(client.slot));
    let mut expected = Vec::new();
    frames[1..].iter().for_each(|frame| expected.buffer(Some(frame)));
    assert_eq!(server.export().unwrap().connections[0].unread, expected);
    let (front, sockets) = &mut server.fronts[0];
    front.quiesce(false, sockets);
    assert!(front.has_backlog(client.slot), "the reload was refused");
}

#[test]
fn a_reload_preserves_the_remaining_session_timeout() {
    for mode in [LocalSessions::Off, LocalSessions::On] {
        let mut server = Server::new(mode);
        let [gone, silent, _without_session] = [(); 3].map(|()| server.accept());
        let sessions = [gone, silent].map(|id| server.open(id, 6000));
        server.fronts[0].0.closed(gone.slot);
        server.advance(4000);
        let (mut server, ids) = server.reload(60_000, mode);
        let late = server.open(ids[1].unwrap(), 6000);
        assert!(late > sessions[1], "{mode:?}: ids increase although the clock was set back");
        server.advance(2000);
        assert_eq!(sessions.map(|session| server.has(session)), [true; 2], "{mode:?}");
        server.advance(TICK_MS);
        assert_eq!(sessions.map(|session| server.has(session)), [false; 2], "{mode:?}");
    }
}

#[test]
fn a_connection_is_closed_if_its_session_cannot_be_restored() {
    let connected = |mode| {
        let mut server = Server::new(mode);
        let [client, _without_session] = [(); 2].map(|()| server.accept());
        server.open(client, 6000);
        server
    };
    let are_kept = |ids: Vec<Option<ConnId>>| ids.iter().map(Option::is_some).collect::<Vec<_>>();
    let (_, ids) = connected(LocalSessions::On).reload(0, LocalSessions::Off);
    assert_eq!(are_kept(ids), [false, true], "local sessions were switched off");
    type Change = fn(&mut State);
    let cases: [(&str, Change, bool, bool); 6] = [
        ("nothing has changed", |_| {}, true, true),
        ("the files lack the transaction", |_| {}, false, false),
        ("the tree is another one", |state| state.last.zxid.0 += 1, true, false),
        ("another server", |state| state.server += 1, true, false),
        ("it was a member", |state| state.serving = Serving::ReadOnly, true, false),
        ("too late", |state| state.connections[0].deadline_ms = state.stopped_ms, true, false),
    ];
    for (name, change, is_reached, is_kept) in cases {
        let old = connected(LocalSessions::Off);
        let mut state = old.export().unwrap();
        change(&mut state);
        let Server { now, tree, mut core, mut fronts, .. } =
            Server::start(old.now, old.tree, 1, LocalSessions::Off);
        let tail = is_reached.then(Vec::new);
        let ids = adopt(now, &tree, &mut core, &mut [&mut fronts[0].0], &state, tail);
        assert_eq!(are_kept(ids), [is_kept, true], "{name}");
    }
}
