//! The fuzz targets and their invariants: no panic, and memory in proportion to the input.
//! `tests/corpus.rs` replays their corpus with mutations, and `libfuzzer` searches for new inputs.

#![forbid(unsafe_code)]

mod clickhouse;
mod reload_state;
mod replies;
mod security;
mod session_log;
mod targets;
#[path = "../../../crates/security/tls/tests/tls/records/script/mod.rs"]
mod tls_script;
mod value;
mod x509;

pub use reload_state::reload_state;
pub use security::{
    certificate, digest_login, jaas, kerberos_token, key_store, krb5_conf, quorum_login, rules,
    tls, tls_records,
};
pub use session_log::session_log;
pub use targets::{TARGETS, Target};
pub use value::value;

use oxkeeper_auth::{SchemeOptions, Schemes};
use oxkeeper_config as config;
use oxkeeper_java_text::properties;
use oxkeeper_proto::records::{
    AuthPacket, CheckVersionRequest, ConnectRequest, CreateRequest, CreateTtlRequest,
    DeleteRequest, GetDataRequest, ReconfigRequest, RequestHeader, SetAclRequest, SetDataRequest,
    SetWatches, SetWatches2,
};
use oxkeeper_proto::txn::{self, LoggedTxn};
use oxkeeper_proto::{Reader, Record, SessionId, Zxid, java_string};
use oxkeeper_replica::core::{Core, CoreOptions, Input, Output};
use oxkeeper_replica::execution::apply::{Commit, apply};
use oxkeeper_replica::execution::inbox::FrontShared;
use oxkeeper_replica::execution::prepare::PrepareOptions;
use oxkeeper_replica::front::{ConnectionOutputs, Flow, Front, FrontOptions};
use oxkeeper_replica::wire::clickhouse::KeeperExtensions;
use oxkeeper_replica::wire::request::{Now, read_multi};
use oxkeeper_store::format::log as log_format;
use oxkeeper_store::{OpenOptions, recovery, snapshot as store_snapshot};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
use oxkeeper_zab::{
    Candidate, Config, Election, ElectionOptions, ElectionOutput, InitialMessage, LeaseMessage,
    Notification, Sid,
};
use peak_alloc::PeakAlloc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Returns the function of the target with this name.
///
/// # Panics
/// If there is none.
pub fn function(name: &str) -> fn(&[u8]) {
    match name {
        "certificate" => certificate,
        "client_frames" => client_frames,
        "config" => config,
        "digest_login" => digest_login,
        "election" => election,
        "jaas" => jaas,
        "java_string" => java_string,
        "kerberos_token" => kerberos_token,
        "key_store" => key_store,
        "krb5_conf" => krb5_conf,
        "log" => log,
        "quorum_login" => quorum_login,
        "records" => records,
        "reload_state" => reload_state,
        "rules" => rules,
        "server_replies" => server_replies,
        "session_log" => session_log,
        "snapshot" => snapshot,
        "tls" => tls,
        "tls_records" => tls_records,
        "value" => value,
        _ => panic!("unknown fuzz target {name:?}"),
    }
}

/// Memory that any decoder may use in addition to the proportional part.
const SPARE_BYTES: usize = 64 << 10;

/// Runs a decoder, whose memory must stay within `factor` times its input and 64 KiB. Factors above
/// 1 are for records that are shorter on the wire than in memory: an absent string in a vector
/// takes 4 bytes there and 24 here, twice while the vector grows.
fn assert_bounded_memory<T>(bytes: &[u8], factor: usize, decode: impl FnOnce(&[u8]) -> T) -> T {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let result = decode(bytes);
    let peak_bytes = MEMORY.peak_usage().saturating_sub(before);
    let allowed = bytes.len() * factor + SPARE_BYTES;
    assert!(
        peak_bytes <= allowed,
        "{} bytes of input needed {peak_bytes} bytes of memory",
        bytes.len()
    );
    result
}

const MAX_LENGTH: i32 = 2_097_150;
/// Vectors of absent strings, doubled while they grow.
const RECORD_FACTOR: usize = 64;

/// Records of requests and transactions.
pub fn records(bytes: &[u8]) {
    assert_bounded_memory(bytes, RECORD_FACTOR, |bytes| {
        fn one<'a, R: Record<'a>>(bytes: &'a [u8]) {
            let _ = R::read(&mut Reader::with_max_length(bytes, MAX_LENGTH));
        }
        one::<ConnectRequest>(bytes);
        one::<RequestHeader>(bytes);
        one::<CreateRequest>(bytes);
        one::<CreateTtlRequest>(bytes);
        one::<DeleteRequest>(bytes);
        one::<GetDataRequest>(bytes);
        one::<SetDataRequest>(bytes);
        one::<SetAclRequest>(bytes);
        one::<CheckVersionRequest>(bytes);
        one::<ReconfigRequest>(bytes);
        one::<AuthPacket>(bytes);
        one::<SetWatches>(bytes);
        one::<SetWatches2>(bytes);
    });
    let _ = assert_bounded_memory(bytes, RECORD_FACTOR, |bytes| {
        read_multi(&mut Reader::with_max_length(bytes, MAX_LENGTH)).map(|_| ())
    });
    let written = assert_bounded_memory(bytes, RECORD_FACTOR, |bytes| {
        LoggedTxn::read(bytes).ok().map(|logged| {
            txn::encode(&logged.header, &logged.txn, logged.digest.map(|d| d.tree_digest as u64))
        })
    });
    // Our encoding of it must be readable.
    if let Some(written) = written {
        assert!(LoggedTxn::read(&written).is_ok());
        let mut tree = Tree::new(TreeOptions::default());
        if let Ok(logged) = LoggedTxn::read(bytes) {
            tree.apply(&logged, &mut NoopSink);
        }
    }
}

/// A transaction log: as a file, as the newest log of a directory, and as the payload of a valid
/// record.
pub fn log(bytes: &[u8]) {
    assert_bounded_memory(bytes, 24, |bytes| {
        let (records, _) = log_format::decode_log(bytes);
        for record in records {
            let _ = LoggedTxn::read(record.payload);
        }
    });
    let trust_empty = OpenOptions { trust_empty_snapshot: true, ..OpenOptions::default() };
    for first in [1u64, 0x1_0000_0001] {
        let name = format!("log.{first:x}");
        if let Ok(recovered) = recovery::recover(&[(&name, bytes)], &trust_empty) {
            for piece in &recovered.history.pieces {
                assert!(
                    piece.from <= piece.to && piece.to <= bytes.len(),
                    "a piece lies in its file"
                );
            }
        }
    }
    let mut good = Vec::new();
    log_format::write_record(&mut good, bytes);
    // An empty record ends a log.
    if !bytes.is_empty() {
        let mut found = 0;
        let file = [&b"ZKLG\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00"[..], &good].concat();
        log_format::scan(&file, |record| {
            found += 1;
            assert_eq!(record.payload, bytes);
        });
        assert!(found <= 1);
    }
}

/// A snapshot's framing, its body as a tree, and the file in a directory.
pub fn snapshot(bytes: &[u8]) {
    let _ = assert_bounded_memory(bytes, 2, store_snapshot::decode_snapshot_framing);
    // A node of 60 bytes needs a record, a place in the table, and one among its parent's children.
    // Tables grow in segments.
    let options = TreeOptions::default();
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let loaded = oxkeeper_tree::snapshot::load(&mut &bytes[..], options);
    let peak_bytes = MEMORY.peak_usage().saturating_sub(before);
    assert!(
        peak_bytes <= bytes.len() * 64 + (2 << 20),
        "{} bytes of input needed {peak_bytes} bytes of memory",
        bytes.len()
    );
    if let Ok(tree) = loaded {
        let _ = (tree.digest(), tree.node_count());
    }
    for name in ["snapshot.0", "snapshot.1.gz", "snapshot.1.snappy"] {
        let _ = recovery::recover(
            &[(name, bytes)],
            &OpenOptions { trust_empty_snapshot: false, ..OpenOptions::default() },
        );
    }
}

/// A zoo.cfg.
pub fn config(bytes: &[u8]) {
    let entries = assert_bounded_memory(bytes, 64, properties::parse);
    if entries.is_err() {
        return;
    }
    let path = std::env::temp_dir().join(format!("oxkeeper-fuzz-{}.cfg", std::process::id()));
    std::fs::write(&path, bytes).expect("a temporary file can be written");
    let request = config::args::Request {
        source: config::args::Source::File(path.clone()),
        ..Default::default()
    };
    let loaded = config::load(&request);
    std::fs::remove_file(path).expect("a temporary file can be deleted");

    match loaded {
        Ok(loaded) => assert!(loaded.config.tick_time_ms > 0),
        Err(refused) => assert!(!refused.message.is_empty() && refused.exit_code != 0),
    }
}

/// The election port: the first message of a connection, a notification with its configuration, and
/// an election that receives it. The first byte selects the sender and the delay.
pub fn election(bytes: &[u8]) {
    let _ = assert_bounded_memory(bytes, 64, InitialMessage::decode);
    let Some((control, message)) = bytes.split_first() else { return };
    if let Some(heartbeat) = LeaseMessage::decode(&[b"beat", message].concat()) {
        assert_eq!(LeaseMessage::decode(&heartbeat.encode()), Some(heartbeat));
    }
    let read = assert_bounded_memory(message, 64, Notification::decode);
    if let Ok(Notification { config: Some(Ok(config)), .. }) = &read {
        let text = config.to_text();
        // As in Java, a leading blank of a value belongs to the separator.
        if !text.contains(['\t', '\x0c', ' ']) {
            let again = Config::parse(&text).expect("our own encoding");
            assert_eq!(again.to_text(), text);
        }
        let _ = config.quorum().is_reached(|sid| sid.0 % 2 == 0);
    }
    let config =
        Config::parse("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2").expect("a configuration");
    let mut election = Election::new(Sid(2), false, ElectionOptions::default(), &config);
    election.start(0, Candidate { zxid: 5, epoch: 1, has_gap: control & 0x80 != 0 });
    for round in 0..3 {
        let refused = election.receive(10 * round, Sid(i64::from(control & 3)), message).is_err();
        assert_eq!(refused, read.is_err());
        election.tick(10 * round + u64::from(control & 0x7c) * 10);
        while let Some(output) = election.poll() {
            if let ElectionOutput::Send { message, .. } = output {
                Notification::decode(&message).expect("our own encoding");
            }
        }
    }
}

/// Strings: valid ones stay unchanged, and all others become something that can be encoded.
pub fn java_string(bytes: &[u8]) {
    let text = assert_bounded_memory(bytes, 8, |bytes| java_string::decode(bytes).into_owned());
    match std::str::from_utf8(bytes) {
        Ok(valid) => assert_eq!(text, valid),
        Err(_) => assert!(text.contains('\u{fffd}')),
    }
    let written = java_string::encode(&text);
    // The expected encoding of each UTF-16 unit.
    let mut expected = Vec::new();
    for unit in text.encode_utf16() {
        match unit {
            0..=0x7f => expected.push(unit as u8),
            0x80..=0x7ff => expected.extend([0xc0 | (unit >> 6) as u8, 0x80 | (unit & 0x3f) as u8]),
            _ => expected.extend([
                0xe0 | (unit >> 12) as u8,
                0x80 | (unit >> 6 & 0x3f) as u8,
                0x80 | (unit & 0x3f) as u8,
            ]),
        }
    }
    assert_eq!(&*written, expected);
}

/// Frames of clients, processed by a standalone server without sockets and disk.
///
/// The input is a list of messages: a control byte, two bytes of length, and a frame. The control
/// byte selects one of four connections, and whether the frame waits for earlier requests. The
/// first frame of a connection follows a valid connect request, unless the control byte says that
/// it is the connect request. Another bit opens ClickHouse Keeper's dialect for the connection.
/// Invariants: replies are whole frames, no connection gets more replies than it sent requests, and
/// a second tree that applies the log is equal.
pub fn client_frames(bytes: &[u8]) {
    clickhouse::decode(bytes.get(3..).unwrap_or_default());
    let before = MEMORY.current_usage();
    let mut machine = ServerHarness::new();
    MEMORY.reset_peak_usage();
    let mut rest = bytes;
    while let [control, high, low, more @ ..] = rest {
        let length = (usize::from(*high) << 8 | usize::from(*low)).min(more.len());
        machine.feed(*control, &more[..length]);
        rest = &more[length..];
    }
    machine.finish_work();
    machine.check();
    let peak_bytes = MEMORY.peak_usage().saturating_sub(before);
    // An empty tree has tables of some hundred kilobytes, and each request may read every node.
    let allowed = bytes.len() * 256 + (4 << 20);
    assert!(
        peak_bytes <= allowed,
        "{} bytes of input needed {peak_bytes} bytes of memory",
        bytes.len()
    );
}

/// Any behaviour of a server and a connection towards the client's state machine; see `replies`.
pub fn server_replies(bytes: &[u8]) {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let mut machine = replies::ClientHarness::new();
    let mut rest = bytes;
    while let [control, high, low, more @ ..] = rest {
        let length = (usize::from(*high) << 8 | usize::from(*low)).min(more.len());
        machine.feed(*control, &more[..length]);
        rest = &more[length..];
    }
    machine.finish();
    let peak_bytes = MEMORY.peak_usage().saturating_sub(before);
    // A result of a multi takes 9 bytes on the wire and a Stat in memory; the path of a watch is
    // stored, sent and sent again.
    let allowed = bytes.len() * 128 + (256 << 10);
    assert!(
        peak_bytes <= allowed,
        "{} bytes of input needed {peak_bytes} bytes of memory",
        bytes.len()
    );
}

const CONNECTIONS: usize = 4;

struct Connection {
    slot: u32,
    unanswered: usize,
    connected: bool,
    open: bool,
}

#[derive(Default)]
struct Sockets {
    out: Vec<Vec<u8>>,
    closing: Vec<u32>,
}

impl ConnectionOutputs for Sockets {
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        let at = slot as usize;
        if at >= self.out.len() {
            self.out.resize_with(at + 1, Vec::new);
        }
        &mut self.out[at]
    }

    fn close(&mut self, slot: u32) {
        self.closing.push(slot);
    }

    fn resume(&mut self, _: u32) {}
}

struct ServerHarness {
    now: Now,
    tree: Tree,
    second: Tree,
    core: Core,
    front: Front,
    shared: Arc<FrontShared>,
    schemes: Arc<Schemes>,
    sockets: Sockets,
    connections: [Option<Connection>; CONNECTIONS],
    logged: Vec<(Zxid, bytes::Bytes)>,
    commits: Vec<Commit>,
}

impl ServerHarness {
    fn new() -> Self {
        let now = Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 };
        let options = TreeOptions { extended_types: true, ..TreeOptions::default() };
        let (tree, second) = (Tree::new(options), Tree::new(options));
        let schemes = Arc::new(Schemes::new(&SchemeOptions::default()).expect("SHA1 is known"));
        let prepare = PrepareOptions {
            extended_types: true,
            emulate_353_ttl: false,
            enforce_quota: true,
            reconfig_enabled: true,
        };
        let core_options =
            CoreOptions { prepare, max_length: MAX_LENGTH, ..CoreOptions::new(500, 1) };
        let mut core = Core::standalone(core_options, schemes.clone(), &tree, now);
        let shared = Arc::new(FrontShared::default());
        let options = FrontOptions {
            tick_ms: 500,
            min_session_timeout_ms: 1000,
            max_session_timeout_ms: 10_000,
            max_length: MAX_LENGTH,
            outstanding_limit: 16,
            limits: Arc::default(),
            serves: true,
            local_sessions: false,
            reports: Arc::default(),
        };
        let mut front =
            Front::new(0, shared.clone(), schemes.clone(), options, Arc::new(AtomicUsize::new(0)));
        let extensions = Arc::new(KeeperExtensions::new(true));
        core.set_keeper_extensions(extensions.clone());
        front.set_keeper_extensions(extensions);
        Self {
            now,
            tree,
            second,
            core,
            front,
            shared,
            schemes,
            sockets: Sockets::default(),
            connections: [const { None }; CONNECTIONS],
            logged: Vec::new(),
            commits: Vec::new(),
        }
    }

    fn feed(&mut self, control: u8, frame: &[u8]) {
        let at = usize::from(control) % CONNECTIONS;
        if self.connections[at].is_none() {
            let peer = "127.0.0.1:1".parse().expect("an address");
            let slot = self.front.accept(self.now, peer);
            self.sockets.out(slot).clear();
            self.connections[at] =
                Some(Connection { slot, unanswered: 0, connected: false, open: true });
            if control & 0x40 == 0 {
                let mut connect = Vec::new();
                ConnectRequest {
                    protocol_version: 0,
                    last_zxid_seen: 0,
                    time_out: 5000,
                    session_id: 0,
                    passwd: Some(&[0; 16]),
                }
                .write(&mut connect);
                self.frame(at, &connect);
                self.finish_work();
            }
        }
        if control & clickhouse::READS_FLAGS != 0 {
            self.frame(at, &clickhouse::feature_flags_request());
            self.finish_work();
        }
        self.frame(at, frame);
        if control & 0x80 == 0 {
            self.finish_work();
        }
        if control & 0x20 != 0 {
            self.now.mono_ms += 700;
            self.now.wall_ms += 700;
            self.core.handle(self.now, &self.tree, Input::Tick);
        }
    }

    fn frame(&mut self, at: usize, frame: &[u8]) {
        let Some(connection) = self.connections[at].as_mut().filter(|connection| connection.open)
        else {
            return;
        };
        let slot = connection.slot;
        connection.unanswered += 1;
        let first = !std::mem::replace(&mut connection.connected, true);
        let flow = self.front.frame(self.now, &self.tree, slot, frame, self.sockets.out(slot));
        if frame.len() < 8 && !matches!(flow, Flow::Pause) {
            assert_eq!(
                flow,
                Flow::Drop,
                "what is too short for a header ends its connection (first: {first})"
            );
        }
        match flow {
            Flow::Continue => {}
            Flow::Pause => {
                // The reactor would wait for the core, so that nothing overtakes.
                self.finish_work();
            }
            Flow::Drop | Flow::Close => self.close(at),
        }
    }

    fn close(&mut self, at: usize) {
        // Another connection may reuse the slot.
        self.check_output(at);
        if let Some(connection) = &mut self.connections[at]
            && std::mem::take(&mut connection.open)
        {
            self.front.closed(connection.slot);
        }
    }

    /// Completes all pending work.
    fn finish_work(&mut self) {
        loop {
            let inputs: Vec<Input> = std::mem::take(self.front.submissions());
            for input in inputs {
                self.core.handle(self.now, &self.tree, input);
            }
            let mut synced = None;
            let mut busy = false;
            while let Some(output) = self.core.poll() {
                busy = true;
                match output {
                    Output::Append { zxid, payload } => {
                        synced = Some(zxid);
                        self.logged.push((zxid, payload));
                    }
                    Output::Apply(commits) => self.commits.extend(commits),
                    Output::Front { item, .. } => self
                        .shared
                        .inbox
                        .lock()
                        .expect("no other thread has the lock")
                        .items
                        .push(item),
                    other => unreachable!("a standalone server has no peers: {other:?}"),
                }
            }
            if let Some(through) = synced {
                self.core.handle(self.now, &self.tree, Input::LogSynced { through });
            }
            if !self.commits.is_empty() {
                apply(
                    &mut self.tree,
                    std::slice::from_ref(&self.shared),
                    &mut std::mem::take(&mut self.commits),
                    &self.schemes,
                    MAX_LENGTH,
                    &mut (),
                );
                self.core.handle(
                    self.now,
                    &self.tree,
                    Input::Applied { through: self.tree.last_zxid() },
                );
            }
            self.front.drain(self.now, &self.tree, &mut self.sockets);
            let mut has_finished_work = false;
            for at in 0..CONNECTIONS {
                let Some(slot) = self.connections[at]
                    .as_ref()
                    .filter(|connection| connection.open)
                    .map(|connection| connection.slot)
                else {
                    continue;
                };
                if self.front.has_backlog(slot) {
                    self.check_output(at);
                    self.front.run_backlog(self.now, &self.tree, slot, &mut self.sockets);
                    has_finished_work = true;
                }
                if self.sockets.closing.contains(&slot) {
                    self.check_output(at);
                    self.close(at);
                }
            }
            self.sockets.closing.clear();
            if !busy
                && !has_finished_work
                && synced.is_none()
                && self.front.submissions().is_empty()
            {
                return;
            }
        }
    }

    /// Checks that the output of a connection consists of whole frames, with no more replies than
    /// requests.
    fn check_output(&mut self, at: usize) {
        let Some(connection) = self.connections[at].as_mut().filter(|connection| connection.open)
        else {
            return;
        };
        let mut out = &std::mem::take(self.sockets.out(connection.slot))[..];
        while !out.is_empty() {
            let length = i32::from_be_bytes(*out.first_chunk().expect("a length"));
            let frame = &out[4..4 + usize::try_from(length).expect("a valid length")];
            out = &out[4 + frame.len()..];
            assert!(frame.len() >= 16, "every reply and connect response has at least 16 bytes");
            // Clients may use xid -1, the one of events.
            if i32::from_be_bytes(*frame.first_chunk().expect("an xid")) != -1 {
                connection.unanswered =
                    connection.unanswered.checked_sub(1).expect("no more replies than requests");
            }
        }
    }

    fn check(&mut self) {
        for at in 0..CONNECTIONS {
            self.check_output(at);
        }
        let mut last = Zxid(0);
        for (zxid, payload) in &self.logged {
            assert!(*zxid > last);
            last = *zxid;
            let logged = LoggedTxn::read(payload).expect("the log can be read");
            assert!(payload.len() <= MAX_LENGTH as usize);
            let applied = self.second.apply(&logged, &mut NoopSink);
            assert!(applied.digest_mismatch.is_none(), "{:?}", applied.digest_mismatch);
        }
        assert_eq!(self.second.digest(), self.tree.digest());
        assert_eq!(self.second.node_count(), self.tree.node_count());
        let sessions: Vec<(SessionId, i32)> = self.tree.sessions().collect();
        assert_eq!(self.second.sessions().count(), sessions.len());
    }
}
