//! Creates data directories in many states and compares what servers make of them. Two servers that
//! start on copies of a directory must show the same tree, unmasked, or both refuse to start.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::clients::client::Client;
use crate::clients::mask::Masks;
use crate::clients::wire::{Reader, Request, acl, op, open, render_reply, request};
use crate::comparisons::script_runner::ScriptRunner;
use crate::comparisons::scripts::counter_overflow;
use crate::servers::subject::{Options, Server, Subject, free_port};
use crate::support::once_map::OnceMap;

/// A state of a data directory.
pub struct State {
    pub name: &'static str,
    /// Creates `directory/data`, and `directory/logs` if the options name it.
    pub make: fn(Subject, &Path),
    /// Options of the server that then reads the directory.
    pub read: fn() -> Options,
}

fn with_ttl_nodes() -> Options {
    Options::test_defaults().property("zookeeper.extendedTypesEnabled", "true")
}

/// Logs of the default 64 MiB would be slow to copy.
fn default_options() -> Options {
    with_ttl_nodes().property("zookeeper.preAllocSize", "1024")
}

fn small_snapshots() -> Options {
    with_ttl_nodes().property("zookeeper.snapCount", "40").property("zookeeper.preAllocSize", "64")
}

fn trust_empty_snapshot() -> Options {
    default_options().property("zookeeper.snapshot.trust.empty", "true")
}

fn gzip() -> Options {
    small_snapshots().property("zookeeper.snapshot.compression.method", "gz")
}

fn snappy() -> Options {
    small_snapshots().property("zookeeper.snapshot.compression.method", "snappy")
}

fn no_digest() -> Options {
    default_options().property("zookeeper.digest.enabled", "false")
}

fn no_close_session_txn() -> Options {
    default_options().property("zookeeper.closeSessionTxn.enabled", "false")
}

fn separate_logs() -> Options {
    // Relative to the server's working directory, which contains `data` too.
    small_snapshots().line("dataLogDir", "logs")
}

/// All states. The given subject's server creates them.
pub const STATES: &[State] = &[
    State { name: "no directory", make: |_, _| {}, read: default_options },
    State {
        name: "started and stopped",
        make: |subject, root| run_and_kill(subject, root, &default_options(), |_| {}),
        read: default_options,
    },
    State {
        name: "snapshot and log, killed",
        make: |subject, root| populate_and_kill(subject, root, &default_options()),
        read: default_options,
    },
    State {
        name: "log alone",
        make: |subject, root| {
            populate_and_kill(subject, root, &default_options());
            remove(&files(root, "snapshot."));
        },
        read: default_options,
    },
    State {
        name: "log alone, trusted",
        make: |subject, root| {
            populate_and_kill(subject, root, &default_options());
            remove(&files(root, "snapshot."));
        },
        read: trust_empty_snapshot,
    },
    State {
        name: "snapshot alone",
        make: |subject, root| {
            populate_and_kill(subject, root, &default_options());
            // Every start writes a snapshot.
            run_and_kill(subject, root, &default_options(), |_| {});
            remove(&files(root, "log."));
        },
        read: default_options,
    },
    State {
        name: "many snapshots and logs",
        make: |subject, root| populate_and_kill(subject, root, &small_snapshots()),
        read: default_options,
    },
    State {
        name: "several runs, each killed",
        make: |subject, root| {
            for _ in 0..4 {
                populate_and_kill(subject, root, &small_snapshots());
            }
        },
        read: default_options,
    },
    State {
        name: "tail cut inside the last record",
        make: |subject, root| populate_and_truncate(subject, root, 7),
        read: default_options,
    },
    State {
        name: "tail cut to the last record's end mark",
        make: |subject, root| populate_and_truncate(subject, root, 1),
        read: default_options,
    },
    State {
        name: "tail cut to the padding",
        make: |subject, root| populate_and_truncate(subject, root, 0),
        read: default_options,
    },
    State {
        name: "tail cut inside the length of the last record",
        make: |subject, root| populate_and_truncate(subject, root, 1_000_000),
        read: default_options,
    },
    State {
        name: "last log empty",
        make: |subject, root| populate_and_change(subject, root, |root| new_log(root, b"")),
        read: default_options,
    },
    State {
        name: "last log with half a header",
        make: |subject, root| populate_and_change(subject, root, |root| new_log(root, b"ZKLG\0\0")),
        read: default_options,
    },
    State {
        name: "last log with its header alone",
        make: |subject, root| {
            populate_and_change(subject, root, |root| {
                new_log(root, b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0")
            })
        },
        read: default_options,
    },
    State {
        name: "last log with header and padding",
        make: |subject, root| {
            populate_and_change(subject, root, |root| {
                let mut bytes = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0".to_vec();
                bytes.resize(65536, 0);
                new_log(root, &bytes);
            });
        },
        read: default_options,
    },
    State {
        name: "newest snapshot cut short",
        make: |subject, root| {
            populate_and_kill(subject, root, &small_snapshots());
            let newest = files(root, "snapshot.").pop().expect("a snapshot");
            let bytes = fs::read(&newest).expect("readable");
            fs::write(newest, &bytes[..bytes.len() / 2]).expect("writable");
        },
        read: default_options,
    },
    State {
        name: "newest snapshot empty",
        make: |subject, root| {
            populate_and_kill(subject, root, &small_snapshots());
            fs::write(files(root, "snapshot.").pop().expect("a snapshot"), b"").expect("writable");
        },
        read: default_options,
    },
    State {
        name: "gz snapshots",
        make: |subject, root| populate_and_kill(subject, root, &gzip()),
        read: gzip,
    },
    State {
        name: "gz snapshots, read without the setting",
        make: |subject, root| populate_and_kill(subject, root, &gzip()),
        read: default_options,
    },
    State {
        name: "snappy snapshots",
        make: |subject, root| populate_and_kill(subject, root, &snappy()),
        read: default_options,
    },
    State {
        name: "without digests",
        make: |subject, root| populate_and_kill(subject, root, &no_digest()),
        read: no_digest,
    },
    State {
        name: WITHOUT_THEN_WITH_DIGESTS,
        make: |subject, root| populate_and_kill(subject, root, &no_digest()),
        read: default_options,
    },
    State {
        name: WITH_THEN_WITHOUT_DIGESTS,
        make: |subject, root| populate_and_kill(subject, root, &default_options()),
        read: no_digest,
    },
    State {
        name: "closeSession without paths",
        make: |subject, root| populate_and_kill(subject, root, &no_close_session_txn()),
        read: default_options,
    },
    State {
        name: "separate log directory",
        make: |subject, root| populate_and_kill(subject, root, &separate_logs()),
        read: separate_logs,
    },
    State {
        name: "big",
        make: |subject, root| run_and_kill(subject, root, &default_options(), create_large_tree),
        read: default_options,
    },
    State {
        name: "undecodable writes",
        make: |subject, root| {
            run_and_kill(subject, root, &default_options(), send_undecodable_writes)
        },
        read: default_options,
    },
    State { name: "stopped politely", make: populate_and_stop, read: default_options },
    State { name: "counters at their ends", make: run_near_overflow, read: default_options },
    State { name: "zxid runs over into the next epoch", make: roll_over_zxid, read: no_digest },
    State {
        name: "other files beside",
        make: |subject, root| populate_and_change(subject, root, other_files),
        read: default_options,
    },
];

/// Java refuses its own snapshot after digests have been switched on or off: it expects a section
/// that is missing, or reads the existing one as the checksum.
const WITHOUT_THEN_WITH_DIGESTS: &str = "first without digests, then with";
const WITH_THEN_WITHOUT_DIGESTS: &str = "first with digests, then without";

/// Valid states that Java refuses. Another server may start on them.
pub const MAY_START_WHERE_JAVA_REFUSES: &[&str] = &[
    WITHOUT_THEN_WITH_DIGESTS,
    WITH_THEN_WITHOUT_DIGESTS,
    // Java reads the digest as the list of paths, which is missing.
    "closeSession without paths",
    // This is a torn tail, but Java needs a whole header.
    "last log with half a header",
];

/// States that need an ensemble.
pub const ENSEMBLE_STATES: &[State] = &[
    State {
        name: "several epochs",
        make: |subject, root| run_epochs(subject, root, 3),
        read: default_options,
    },
    State {
        name: "several epochs, torn tail",
        make: |subject, root| {
            run_epochs(subject, root, 2);
            truncate_last_log(root, 7);
        },
        read: default_options,
    },
];

/// Runs a server on the directory, lets `work` use it, and kills it.
fn run_and_kill(subject: Subject, root: &Path, options: &Options, work: fn(&mut ScriptRunner)) {
    let mut server = Server::start_in(subject, options, root);
    let mut client = ScriptRunner::begin(server.address());
    work(&mut client);
    assert!(!client.is_unresponsive(), "the server stopped answering:\n{}", server.log_tail());
    server.kill();
}

/// Many states start with the same run on an empty directory. To save JVM starts, Java does each
/// such run once, and later callers get a copy of its files.
fn populate_and_kill(subject: Subject, root: &Path, options: &Options) {
    static FIRST_RUNS: OnceMap<Vec<(PathBuf, Vec<u8>)>> = OnceMap::empty();
    if subject == Subject::Oxkeeper || root.join("data").exists() {
        return run_and_kill(subject, root, options, populate);
    }
    let contents = FIRST_RUNS.get_or_init(format!("{subject} {options:?}"), || {
        run_and_kill(subject, root, options, populate);
        let read_file = |path: PathBuf| {
            let relative = path.strip_prefix(root).expect("a file of the directory");
            (relative.to_owned(), fs::read(&path).expect("readable"))
        };
        files(root, "").into_iter().map(read_file).collect()
    });
    for (relative, bytes) in contents.iter() {
        let path = root.join(relative);
        fs::create_dir_all(path.parent().expect("a directory")).expect("writable");
        fs::write(path, bytes).expect("writable");
    }
}

/// This state keeps the default preallocation.
fn populate_and_stop(subject: Subject, root: &Path) {
    let mut server = Server::start_in(subject, &with_ttl_nodes(), root);
    populate(&mut ScriptRunner::begin(server.address()));
    server.terminate();
}

/// Starts on a log whose counters are close to their limits, then again on the resulting files.
fn run_near_overflow(subject: Subject, root: &Path) {
    counter_overflow::write_log(&root.join("data/version-2"));
    populate_and_kill(subject, root, &trust_empty_snapshot());
    populate_and_kill(subject, root, &default_options());
}

/// Makes the zxid's lower half overflow. The start is a snapshot of an empty tree that is renamed,
/// since only its name contains the zxid.
fn roll_over_zxid(subject: Subject, root: &Path) {
    let without_last_zxid =
        no_digest().property("zookeeper.serializeLastProcessedZxid.enabled", "false");
    run_and_kill(Subject::Java39, root, &without_last_zxid, |_| {});
    remove(&files(root, "log."));
    let snapshot = files(root, "snapshot.").pop().expect("a snapshot");
    fs::rename(&snapshot, snapshot.with_file_name("snapshot.ffffffe0")).expect("renamable");
    populate_and_kill(subject, root, &without_last_zxid);
    populate_and_kill(subject, root, &without_last_zxid);
}

fn populate_and_change(subject: Subject, root: &Path, change: fn(&Path)) {
    populate_and_kill(subject, root, &default_options());
    change(root);
}

/// Lists the directory's files with this prefix, in the order of their zxids.
pub fn files(root: &Path, prefix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for directory in ["data/version-2", "logs/version-2"] {
        if let Ok(entries) = fs::read_dir(root.join(directory)) {
            found.extend(
                entries
                    .flatten()
                    .map(|entry| entry.path())
                    .filter(|path| name(path).starts_with(prefix)),
            );
        }
    }
    found.sort_by_key(|path| zxid_of(path));
    found
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn zxid_of(path: &Path) -> i64 {
    name(path).split('.').nth(1).and_then(|hex| i64::from_str_radix(hex, 16).ok()).unwrap_or(-1)
}

fn remove(files: &[PathBuf]) {
    assert!(!files.is_empty(), "nothing to remove");
    for file in files {
        fs::remove_file(file).expect("removable");
    }
}

fn new_log(root: &Path, bytes: &[u8]) {
    let last = last_zxid(root);
    fs::write(root.join(format!("data/version-2/log.{:x}", last + 1)), bytes).expect("writable");
}

/// Returns the offsets of a log's last record and of its end, and the last zxid.
fn log_end(bytes: &[u8]) -> (usize, usize, i64) {
    let (mut previous, mut offset, mut zxid) = (16, 16, 0);
    while let Ok(length) = Reader::new(bytes.get(offset + 8..).unwrap_or_default()).int() {
        if length <= 0 {
            break;
        }
        zxid = Reader::new(&bytes[offset + 12 + 12..]).long().unwrap_or(0);
        previous = offset;
        offset += 12 + length as usize + 1;
    }
    (previous, offset, zxid)
}

fn last_zxid(root: &Path) -> i64 {
    let log = files(root, "log.").pop().expect("a log");
    log_end(&fs::read(log).expect("readable")).2
}

fn populate_and_truncate(subject: Subject, root: &Path, count: usize) {
    populate_and_kill(subject, root, &default_options());
    truncate_last_log(root, count);
}

/// Cuts the last log `count` bytes before the end of its last record, but keeps a part of that
/// record's length field.
fn truncate_last_log(root: &Path, count: usize) {
    let log = files(root, "log.").pop().expect("a log");
    let bytes = fs::read(&log).expect("readable");
    let (previous, end, _) = log_end(&bytes);
    let keep = end.saturating_sub(count).max(previous + 10);
    fs::write(log, &bytes[..keep]).expect("writable");
}

fn other_files(root: &Path) {
    let directory = root.join("data/version-2");
    for (name, bytes) in [
        ("log.nonsense", &b"x"[..]),
        ("snapshot.nonsense", b"x"),
        ("snapshot", b"x"),
        (".snapshot.ffff", b"x"),
        ("readme.txt", b"x"),
        ("currentEpoch", b"0"),
        ("acceptedEpoch", b"0"),
    ] {
        fs::write(directory.join(name), bytes).expect("writable");
    }
    fs::create_dir(directory.join("lost+found")).expect("writable");
    fs::write(root.join("data/myid"), b"1\n").expect("writable");
}

/// Runs an ensemble of one server, which starts a new epoch each time.
fn run_epochs(subject: Subject, root: &Path, count: usize) {
    fs::create_dir_all(root.join("data")).expect("writable");
    fs::write(root.join("data/myid"), "1\n").expect("writable");
    let client_port = free_port();
    let member =
        format!("127.0.0.1:{}:{}:participant;127.0.0.1:{client_port}", free_port(), free_port());
    let options = default_options()
        .line("clientPort", &client_port.to_string())
        .line("standaloneEnabled", "false")
        .line("reconfigEnabled", "true")
        .line("initLimit", "10")
        .line("syncLimit", "5")
        .line("server.1", &member);
    for _ in 0..count {
        populate_and_kill(subject, root, &options);
        // The server moves `server.1` to a dynamic file; the next start writes it to zoo.cfg again.
    }
}

/// Creates nodes of every kind, some by a session that does not end.
pub fn populate(client: &mut ScriptRunner) {
    client.connect("a");
    client.add_superuser_auth("a");
    client.connect("u");
    client.call_with_xid("u", -4, &request::auth("digest", b"u:p"));
    let existing = client.call("a", &request::read(op::CHILDREN, "/", false));
    let count = existing
        .and_then(|reply| {
            Reader::new(&reply.frame[16..]).strings().ok().flatten().map(|list| list.len())
        })
        .unwrap_or_default();
    let root = format!("/run{count}");
    client.call("a", &request::create(&root, "root"));
    let path = |name: &str| format!("{root}/{name}");
    let mut requests = Vec::new();
    for index in 0..30 {
        requests.push(request::create(&path(&format!("n{index}")), &format!("data {index}")));
        requests.push(request::create_flags(&path("s-"), 2));
        requests.push(request::set_data(
            &path(&format!("n{}", index / 2)),
            Some(format!("changed {index}").as_bytes()),
            -1,
        ));
    }
    for index in (0..30).step_by(3) {
        requests.push(request::delete(&path(&format!("n{index}")), -1));
        requests.push(request::delete(&path(&format!("n{index}")), -1));
    }
    requests.extend([
        request::create_as(op::CREATE2, &path("null"), None, &open(), 0),
        request::create_as(op::CREATE_CONTAINER, &path("container"), Some(b"c"), &open(), 4),
        request::create(&path("container/child"), ""),
        request::create_ttl(&path("ttl"), &open(), 5, 1_000_000_000),
        request::create_ttl(&path("ttl-"), &open(), 6, (1 << 40) - 1),
        request::create_flags(&path("e"), 1),
        request::create_flags(&path("e-"), 3),
        request::create_acl(&path("acl"), &[acl(31, "digest", "u:h"), acl(1, "ip", "10.0.0.0/8")]),
        request::set_acl(&path("n1"), &[acl(1, "world", "anyone"), acl(31, "auth", "")], 0),
        request::set_acl(&path("n2"), &open(), -1),
        request::set_data(&path("n2"), None, -1),
        request::create(&path("ümläut-日本"), "unicode"),
        request::create_as(op::CREATE, &path("large"), Some(&vec![b'L'; 100_000]), &open(), 0),
        request::multi(
            op::MULTI,
            &[
                request::create(&path("multi"), "m"),
                request::set_data(&path("multi"), Some(b"mm"), 0),
                request::create_flags(&path("multi/s-"), 2),
                request::create_flags(&path("multi/e"), 1),
                request::check(&path("multi"), 1),
                request::delete(&path("n4"), -1),
            ],
        ),
        request::multi(
            op::MULTI,
            &[request::create(&path("failed"), ""), request::check(&path("none"), 0)],
        ),
        request::multi(op::MULTI, &[]),
    ]);
    client.pipeline("a", &requests);
    client.call("u", &request::create_flags(&path("of-u"), 1));
    client.connect("gone");
    client.call("gone", &request::create_flags(&path("of-gone"), 1));
    client.call("gone", &request::without_body(op::CLOSE_SESSION));
    client.call("a", &request::create(&format!("/zookeeper/quota{root}"), ""));
    client.call(
        "a",
        &request::create(
            &format!("/zookeeper/quota{root}/zookeeper_limits"),
            "count=1000,bytes=-1",
        ),
    );
    client.call(
        "a",
        &request::create(&format!("/zookeeper/quota{root}/zookeeper_stats"), "count=0,bytes=0"),
    );
    client.call("a", &request::create(&path("after-quota"), "12345"));
    client.disconnect("u");
    client.disconnect("a");
}

fn create_large_tree(client: &mut ScriptRunner) {
    client.connect("a");
    let deep: Vec<Request> =
        (1..60).map(|depth| request::create(&"/d".repeat(depth), "deep")).collect();
    client.pipeline("a", &deep);
    client.call("a", &request::create("/wide", ""));
    for block in 0..20 {
        let names = (0..500).map(|index| {
            request::create(&format!("/wide/node-{block}-{index}"), "some data of a usual length")
        });
        client.pipeline("a", &names.collect::<Vec<_>>());
    }
    for index in 0..8 {
        client.call(
            "a",
            &request::create_as(
                op::CREATE,
                &format!("/large{index}"),
                Some(&vec![index; 1_000_000]),
                &open(),
                0,
            ),
        );
    }
    client.disconnect("a");
}

/// Sends writes with truncated records, which leave unusual entries in a Java log.
fn send_undecodable_writes(client: &mut ScriptRunner) {
    populate(client);
    client.connect("a");
    for code in [op::CREATE, op::DELETE, op::SET_DATA, op::SET_ACL, op::MULTI, op::CREATE_TTL] {
        client.call("a", &request::create_flags("/odd-", 2));
        client.call("a", &Request::raw(code, "cut", crate::clients::wire::Writer::new().int(100)));
        client.call("a", &Request::raw(code, "cut", crate::clients::wire::Writer::new().int(100)));
        client.call("a", &request::create_flags("/odd-", 2));
    }
    client.disconnect("a");
}

/// Reads the whole tree as the super user: data, Stat and ACL of every node, unmasked.
pub fn dump(address: SocketAddr) -> Vec<String> {
    let mut client = Client::connect(address);
    client.add_superuser_auth();
    // A new session that owns ephemerals would have the id of an earlier one.
    let ephemerals = client.call_ok(&request::path(op::EPHEMERALS, "/"));
    assert_eq!(ephemerals.body(), [0; 4], "a new session owns ephemerals");
    let mut lines = Vec::new();
    dump_subtrees(&mut client, &["/".to_owned()], &mut lines);
    let _ = client.try_call(&request::without_body(op::CLOSE_SESSION));
    lines
}

fn dump_subtrees(client: &mut Client, paths: &[String], lines: &mut Vec<String>) {
    const PATHS_IN_FLIGHT: usize = 100;
    let reads = |path: &String| {
        [
            request::read(op::DATA, path, false),
            request::path(op::ACL, path),
            request::read(op::CHILDREN2, path, false),
        ]
    };
    for batch in paths.chunks(PATHS_IN_FLIGHT) {
        let requests: Vec<Request> = batch.iter().flat_map(reads).collect();
        for (index, mut reply) in client.call_all(&requests).into_iter().enumerate() {
            let path = &batch[index / 3];
            // Clears the xid and the zxid, which depend on the session.
            reply.payload[..12].fill(0);
            let text = render_reply(reply.op, &reply.payload, &Masks::identity());
            lines.push(format!("{path}: {text}"));
            if reply.op == op::CHILDREN2 && reply.is_ok() {
                let parent = path.trim_end_matches('/');
                let mut children: Vec<String> =
                    reply.children().iter().map(|name| format!("{parent}/{name}")).collect();
                children.sort();
                dump_subtrees(client, &children, lines);
            }
        }
    }
}

/// Result of starting a server on a directory.
#[derive(Debug, PartialEq, Eq)]
pub enum StartOutcome {
    Tree(Vec<String>),
    /// The server exited with this exit code.
    Refused(Option<i32>),
}

/// Starts a server on the directory and reads its tree. The text is the log's end after a refusal.
pub fn read(subject: Subject, options: &Options, root: &Path) -> (StartOutcome, String) {
    let mut server = Server::spawn_in(subject, options, root);
    match server.wait_until_serving_or_exited() {
        Some(status) => (StartOutcome::Refused(status.code()), server.log_tail()),
        None => (StartOutcome::Tree(dump(server.address())), String::new()),
    }
}
