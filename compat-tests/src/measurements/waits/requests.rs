//! Times what clients do on a healthy ensemble. Each function closes its sessions, because their
//! expiry would occupy the disks during a later sample.

use std::thread;
use std::time::Duration;

use super::rows::{Operation, Role};
use super::testbed::{SESSION_TIMEOUT_MS, Testbed};
use crate::clients::client::Client;
use crate::clients::wire::{Request, op, open, request};

const EPHEMERAL: i32 = 1;
const EPHEMERAL_SEQUENTIAL: i32 = 3;
const NODE_EXISTS: i32 = -110;
/// Long enough for another client's request to get ahead, and short beside the delay.
const HEAD_START: Duration = Duration::from_millis(10);

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::new("read", |testbed, role| pipeline(testbed, role, 1, &[get("/small")])),
    Operation::new("write", write),
    Operation::new("rejected write", rejected_write),
    Operation::new("multi", |testbed, role| pipeline(testbed, role, 1, &[multi()])),
    Operation::new("500 kB write", |testbed, role| pipeline(testbed, role, 1, &[set(500_000)])),
    Operation::new("sync", |testbed, role| pipeline(testbed, role, 1, &[sync()])),
    Operation::new("sync behind a sync", |testbed, role| behind(testbed, role, &sync(), &sync())),
    Operation::new("sync behind a write", |testbed, role| behind(testbed, role, &set(1), &sync())),
    Operation::new("write behind a sync", |testbed, role| behind(testbed, role, &sync(), &set(1))),
    Operation::new("read behind a write", |testbed, role| {
        behind(testbed, role, &set(1), &get("/small"))
    }),
    Operation::new("open a session", |testbed, role| open_session(testbed, role, &get("/small"))),
    Operation::new("open a session, create an ephemeral", |testbed, role| {
        open_session(testbed, role, &create_child())
    }),
    Operation::new("resume a session", resume_session),
    Operation::new("close a session", close_session),
    Operation::new("watch event", watch_event),
    Operation::new("pass a lock", pass_lock),
    Operation::new("200 writes", |testbed, role| pipeline(testbed, role, 200, &[set(100)])),
    Operation::new("10 writes of 100 kB", |testbed, role| {
        pipeline(testbed, role, 10, &[set(100_000)])
    }),
    Operation::new("50 x (write, read with a watch)", |testbed, role| {
        pipeline(testbed, role, 50, &[set(1), request::read(op::DATA, "/written", true)])
    }),
    Operation::new("200 x (write, read)", |testbed, role| {
        pipeline(testbed, role, 200, &[set(1), get("/small")])
    }),
    Operation::new("40 x (write, 100 kB read)", |testbed, role| {
        pipeline(testbed, role, 40, &[set(1), get("/100kB")])
    }),
    Operation::new("20 x (write, 300 kB read)", |testbed, role| {
        pipeline(testbed, role, 20, &[set(1), get("/300kB")])
    }),
    Operation::new("50 x (create, list 1,000 children)", |testbed, role| {
        pipeline(testbed, role, 50, &[create_child(), request::read(op::CHILDREN2, "/list", false)])
    }),
    Operation::new("20 x (multi, multiRead)", |testbed, role| {
        let reads = request::multi(op::MULTI_READ, &[get("/small"), get("/written")]);
        pipeline(testbed, role, 20, &[multi(), reads])
    }),
    Operation::new("10 x (write, other reads)", |testbed, role| {
        let requests = [
            set(1),
            request::path(op::ACL, "/small"),
            request::path(op::EPHEMERALS, "/"),
            request::path(op::ALL_CHILDREN_NUMBER, "/list"),
            request::add_watch("/small", 0),
            request::set_watches(0, &[&[], &["/missing"], &[]]),
        ];
        pipeline(testbed, role, 10, &requests)
    }),
    Operation::new("10 x (write, sync)", |testbed, role| {
        pipeline(testbed, role, 10, &[set(1), sync()])
    }),
    Operation::new("10 x (sync, read)", |testbed, role| {
        pipeline(testbed, role, 10, &[sync(), get("/small")])
    }),
];

/// Creates the znodes that the operations use.
pub(super) fn populate(testbed: &Testbed) {
    let mut creates = Vec::new();
    for path in ["/small", "/written", "/lock", "/list"] {
        creates.push(request::create(path, "x"));
    }
    for (path, bytes) in [("/100kB", 100_000), ("/300kB", 300_000)] {
        creates.push(request::create_as(op::CREATE, path, Some(&vec![7; bytes]), &open(), 0));
    }
    for number in 0..1000 {
        creates.push(request::create(&format!("/list/instance-{number:010}"), ""));
    }

    let mut client = testbed.connect(Role::Leader);
    client.call_ok(&request::multi(op::MULTI, &creates));
    client.close();
}

fn get(path: &str) -> Request {
    request::read(op::DATA, path, false)
}

pub(super) fn set(bytes: usize) -> Request {
    request::set_data("/written", Some(&vec![7; bytes]), -1)
}

fn multi() -> Request {
    request::multi(op::MULTI, &[request::check("/small", -1), set(1), set(1)])
}

fn sync() -> Request {
    request::path(op::SYNC, "/")
}

fn create_child() -> Request {
    request::create_flags("/list/ephemeral-", EPHEMERAL_SEQUENTIAL)
}

pub(super) fn write(testbed: &mut Testbed, role: Role) -> Duration {
    pipeline(testbed, role, 1, &[set(100)])
}

/// Sends all repetitions of the requests at once, and waits for the last reply.
fn pipeline(testbed: &mut Testbed, role: Role, repeats: usize, requests: &[Request]) -> Duration {
    let requests = vec![requests.to_vec(); repeats].concat();
    let mut client = testbed.connect(role);
    // The reads of an earlier operation's large value would be large too.
    client.call_ok(&set(1));

    let time = testbed.time(|| _ = client.call_all_ok(&requests));
    client.close();
    time
}

fn rejected_write(testbed: &mut Testbed, role: Role) -> Duration {
    let mut client = testbed.connect(role);
    let create = request::create("/small", "");
    let time = testbed.time(|| assert_eq!(client.call(&create).error, NODE_EXISTS));
    client.close();
    time
}

/// Times `second` while another client of the same server waits for `first`.
fn behind(testbed: &mut Testbed, role: Role, first: &Request, second: &Request) -> Duration {
    let mut other = testbed.connect(role);
    let mut client = testbed.connect(role);

    testbed.slow_down();
    other.send(first);
    thread::sleep(HEAD_START);
    let time = testbed.time(|| _ = client.call_ok(second));

    assert!(other.receive().is_ok(), "{first:?} failed");
    other.close();
    client.close();
    time
}

/// Lasts until the first reply, so that a wait cannot hide behind the handshake.
fn open_session(testbed: &mut Testbed, role: Role, first: &Request) -> Duration {
    let address = testbed.ensemble.address(testbed.member(role));
    let mut client = None;
    let time = testbed.time(|| {
        client.insert(Client::with_session_timeout(address, SESSION_TIMEOUT_MS)).call_ok(first);
    });
    client.expect("a session").close();
    time
}

/// Moves a session from another server. As the client libraries do, it then authenticates and
/// restores its watches before it reads.
fn resume_session(testbed: &mut Testbed, role: Role) -> Duration {
    let address = testbed.ensemble.address(testbed.member(role));
    let session = testbed.connect_to_other_follower().session;
    let requests = [
        request::auth("digest", b"user:password"),
        request::set_watches(0, &[&[], &["/missing"], &[]]),
        get("/small"),
    ];

    let mut client = None;
    let time = testbed.time(|| {
        client = Client::try_connect_with(address, Some(&session), SESSION_TIMEOUT_MS);
        client.as_mut().expect("a resumed session").call_all_ok(&requests);
    });
    client.expect("a resumed session").close();
    time
}

/// The session has 100 ephemerals.
fn close_session(testbed: &mut Testbed, role: Role) -> Duration {
    let mut client = testbed.connect(role);
    client.call_all_ok(&vec![create_child(); 100]);
    testbed.time(|| _ = client.close())
}

/// Lasts from a write on the leader until the event.
fn watch_event(testbed: &mut Testbed, role: Role) -> Duration {
    let mut writer = testbed.connect(Role::Leader);
    let mut watcher = testbed.connect(role);
    watcher.call_ok(&request::read(op::EXISTS, "/written", true));

    let time = testbed.time(|| {
        writer.send(&set(1));
        assert_eq!(watcher.next_event().path, "/written");
    });

    assert!(writer.receive().is_ok(), "the write failed");
    writer.close();
    watcher.close();
    time
}

/// Lasts from the release on another follower until the next contender knows that it is first.
fn pass_lock(testbed: &mut Testbed, role: Role) -> Duration {
    let mut holder = testbed.connect_to_other_follower();
    holder.call_ok(&request::create_flags("/lock/1", EPHEMERAL));
    let mut contender = testbed.connect(role);
    contender.call_ok(&request::create_flags("/lock/2", EPHEMERAL));
    contender.call_ok(&request::read(op::DATA, "/lock/1", true));

    let time = testbed.time(|| {
        holder.send(&request::delete("/lock/1", -1));
        contender.next_event();
        assert_eq!(contender.get_children("/lock"), ["2"]);
    });

    assert!(holder.receive().is_ok(), "the release failed");
    holder.close();
    contender.close();
    time
}
