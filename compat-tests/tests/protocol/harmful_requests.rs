//! Requests that block, crash or corrupt a Java server. Our server refuses them, or stores them in
//! a form that every server can read. They are never sent to a Java server, but it must start on
//! the directory that each leaves, confirm our digests, and show the same tree.

use std::fs;
use std::path::Path;

use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::wire::{Request, Writer, acl, multi_errors, op, open, request};
use oxkeeper_compat_tests::comparisons::directory::{StartOutcome, read};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, copy_directory,
};

const MARSHALLING_ERROR: i32 = -5;
const UNIMPLEMENTED: i32 = -6;
const BAD_ARGUMENTS: i32 = -8;
const QUOTA_EXCEEDED: i32 = -125;

/// The expected reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// This error, on an open connection.
    Error(i32),
    /// This error, then the connection is closed.
    ErrorThenClose(i32),
    /// A multi whose first part fails with this error.
    FirstPart(i32),
    /// Success: the result is valid for Java.
    Success,
}

struct HarmfulRequest {
    /// The effect on a Java server.
    name: &'static str,
    requests: fn() -> Vec<Request>,
    response: Expected,
}

const fn case(
    name: &'static str,
    response: Expected,
    requests: fn() -> Vec<Request>,
) -> HarmfulRequest {
    HarmfulRequest { name, requests, response }
}

/// All requests of a case must get the same reply. `/h` exists and is empty, `/h/full` has a
/// child.
const CASES: &[HarmfulRequest] = &[
    case(
        "createTTL without a TTL mode and with ttl -1 ends the server and poisons the log",
        Expected::Error(BAD_ARGUMENTS),
        || [0, 1, 2, 3, 4].map(|flags| request::create_ttl("/h/x", &open(), flags, -1)).to_vec(),
    ),
    case(
        "createTTL with a ttl that its encoding cannot hold",
        Expected::Error(BAD_ARGUMENTS),
        || {
            let ttls = [0, -1, i64::MIN, i64::MAX, 1 << 40];
            ttls.into_iter()
                .flat_map(|ttl_ms| {
                    [5, 6].map(|flags| request::create_ttl("/h/x", &open(), flags, ttl_ms))
                })
                .collect()
        },
    ),
    case("a TTL mode in an operation without a ttl", Expected::Error(BAD_ARGUMENTS), || {
        let codes = [op::CREATE, op::CREATE2, op::CREATE_CONTAINER];
        codes
            .into_iter()
            .flat_map(|code| {
                [5, 6].map(|flags| request::create_as(code, "/h/x", None, &open(), flags))
            })
            .collect()
    }),
    case(
        "a container mode in a plain create makes a plain node, with a wrong digest",
        Expected::Success,
        || {
            vec![
                request::create_as(op::CREATE, "/h/plain1", Some(b"p"), &open(), 4),
                request::create_as(op::CREATE2, "/h/plain2", Some(b"p"), &open(), 4),
                request::create("/h/plain1/child", ""),
                request::set_data("/h/plain2", Some(b"q"), 0),
            ]
        },
    ),
    case(
        "createContainer with another mode makes a container, with a wrong digest",
        Expected::Success,
        || {
            let modes = [0, 1, 2, 3];
            modes
                .into_iter()
                .map(|flags| {
                    request::create_as(
                        op::CREATE_CONTAINER,
                        &format!("/h/c{flags}-"),
                        Some(b"c"),
                        &open(),
                        flags,
                    )
                })
                .collect()
        },
    ),
    case(
        "deleteContainer from a client asks neither list nor session",
        Expected::ErrorThenClose(UNIMPLEMENTED),
        || {
            ["/h", "/h/full", "/none", "/", "/zookeeper/quota"]
                .map(|path| request::path(op::DELETE_CONTAINER, path))
                .to_vec()
        },
    ),
    case("deleteContainer inside a multi", Expected::Error(MARSHALLING_ERROR), || {
        vec![request::multi(op::MULTI, &[request::path(op::DELETE_CONTAINER, "/h")])]
    }),
    case(
        "a session that the client itself creates",
        Expected::ErrorThenClose(UNIMPLEMENTED),
        || {
            let times = [0, -1, i32::MIN, i32::MAX];
            times
                .map(|time| {
                    Request::raw(op::CREATE_SESSION, format!("{time}"), Writer::new().int(time))
                })
                .to_vec()
        },
    ),
    case("operations that only servers know", Expected::ErrorThenClose(UNIMPLEMENTED), || {
        [-1, 0, op::CHECK, 10, 23, 99, 108, i32::MIN, i32::MAX]
            .map(|code| Request::raw(code, "", Writer::new().int(-110)))
            .to_vec()
    }),
    case(
        "a write that cannot be decoded makes a leader give out a zxid twice",
        Expected::Error(MARSHALLING_ERROR),
        || {
            let codes = [
                op::CREATE,
                op::CREATE2,
                op::CREATE_CONTAINER,
                op::CREATE_TTL,
                op::DELETE,
                op::SET_DATA,
                op::SET_ACL,
                op::MULTI,
                op::RECONFIG,
            ];
            let bodies = [
                Writer::new(),
                Writer::new().int(100),
                Writer::new().int(-2),
                Writer::new().int(i32::MAX),
                Writer::new().string("/h/x"),
            ];
            codes
                .into_iter()
                .flat_map(|code| {
                    bodies.clone().map(|body| Request::raw(code, format!("{:?}", body.bytes), body))
                })
                .collect()
        },
    ),
    case(
        "statistics of a quota that are none end the server at the next write below it",
        Expected::Error(BAD_ARGUMENTS),
        || {
            let texts = [
                None,
                Some(&b"x"[..]),
                Some(b"count"),
                Some(b"count=x,bytes=1"),
                Some(b"="),
                Some(b",count=1"),
                Some(b"count=99999999999999999999"),
            ];
            texts
                .map(|text| request::set_data("/zookeeper/quota/h/zookeeper_stats", text, -1))
                .to_vec()
        },
    ),
    case("the same inside a multi", Expected::FirstPart(BAD_ARGUMENTS), || {
        vec![request::multi(
            op::MULTI,
            &[request::set_data("/zookeeper/quota/h/zookeeper_stats", Some(b"x"), -1)],
        )]
    }),
    case(
        "a quota of the root ends the server and poisons the log",
        Expected::Error(BAD_ARGUMENTS),
        || {
            vec![
                request::create("/zookeeper/quota/zookeeper_limits", "count=1,bytes=1"),
                request::create_as(
                    op::CREATE2,
                    "/zookeeper/quota/zookeeper_limits",
                    None,
                    &open(),
                    1,
                ),
            ]
        },
    ),
    case(
        "a transaction that no server can read again: lists that grow by the client's identities",
        Expected::Error(BAD_ARGUMENTS),
        || {
            let all_identities = || vec![acl(31, "auth", "")];
            let parts: Vec<Request> = (0..60)
                .map(|at| request::create_acl(&format!("/h/many{at}"), &all_identities()))
                .collect();
            vec![request::multi(op::MULTI, &parts)]
        },
    ),
];

/// Limit of strings and buffers. The reader of a log accepts twice as much.
const MAX_BUFFER: usize = 8192;

fn options() -> Options {
    Options::test_defaults()
        .property("zookeeper.extendedTypesEnabled", "true")
        .property("jute.maxbuffer", &MAX_BUFFER.to_string())
}

/// Connects a client with many identities, so that `auth` in an ACL expands to many entries.
fn connect(client: &mut ScriptRunner) {
    client.connect("a");
    for at in 0..40 {
        client.call_with_xid(
            "a",
            -4,
            &request::auth("digest", format!("user{at}:secret").as_bytes()),
        );
    }
}

fn begin(server: &Server) -> ScriptRunner {
    let mut client = ScriptRunner::begin(server.address());
    client.connect("owner");
    for request in [
        request::create("/h", ""),
        request::create("/h/full", ""),
        request::create("/h/full/child", ""),
        request::create("/zookeeper/quota/h", ""),
        request::create("/zookeeper/quota/h/zookeeper_limits", "count=1000,bytes=-1"),
        request::create("/zookeeper/quota/h/zookeeper_stats", "count=0,bytes=0"),
        request::create_flags("/h/ephemeral", 1),
    ] {
        assert_eq!(client.call("owner", &request).expect("a reply").header.error, 0, "{request:?}");
    }
    client
}

/// Sends one case and describes unexpected replies.
fn send_case(client: &mut ScriptRunner, case: &HarmfulRequest) -> String {
    let mut failures = String::new();
    connect(client);
    for request in (case.requests)() {
        let reply = client.call("a", &request);
        let error = reply.as_ref().map(|reply| reply.header.error);
        let (is_expected, closes) = match case.response {
            Expected::Error(code) => (error == Some(code), false),
            Expected::ErrorThenClose(code) => (error == Some(code), true),
            Expected::FirstPart(code) => (
                reply
                    .as_ref()
                    .is_some_and(|reply| multi_errors(&reply.frame).first() == Some(&code)),
                false,
            ),
            Expected::Success => (error == Some(0), false),
        };
        if closes {
            client.expect_close("a");
        }
        let closed = !client.connections.contains_key("a");
        if !is_expected || closes != closed {
            failures += &format!(
                "== {}: {request:?}: error {error:?}, closed {closed}, wanted {:?}\n",
                case.name, case.response
            );
        }
        if closed {
            connect(client);
        }
        // Other clients are not affected.
        let alive = client
            .call("owner", &request::set_data("/h", Some(b"alive"), -1))
            .map(|reply| reply.header.error);
        assert_eq!(
            alive,
            Some(0),
            "after {}: {request:?}\n{}",
            case.name,
            client.transcript.join("\n")
        );
    }
    client.call("a", &request::without_body(op::CLOSE_SESSION));
    client.disconnect("a");
    failures
}

/// Checks that Java reads the same tree as our server: from the log after kill -9, and from the
/// next snapshot.
fn assert_java_reads_same_tree(at: &Path, options: &Options) {
    let copies = ["ours", "java"].map(|name| at.join(name));
    for copy in &copies {
        copy_directory(&at.join("left"), copy);
    }
    let trees =
        [Subject::Oxkeeper, Subject::Java39].into_iter().zip(&copies).map(|(subject, copy)| {
            let (outcome, log) = read(subject, options, copy);
            let StartOutcome::Tree(tree) = outcome else { panic!("{subject} refuses: {log}") };
            let log = fs::read_to_string(copy.join("server.log")).expect("a log");
            assert!(
                !log.contains("igests are not matching") && !log.contains("igest mismatch"),
                "{subject}: {log}"
            );
            tree
        });
    let trees: Vec<Vec<String>> = trees.collect();
    assert!(trees[0].len() > 20, "too few nodes");
    for (ours, java) in trees[0].iter().zip(&trees[1]) {
        assert_eq!(ours, java);
    }
    assert_eq!(trees[0].len(), trees[1].len());
}

#[test]
fn requests_that_harm_zookeeper_are_handled_safely() {
    let directory = TemporaryDirectory::new();
    let mut server = Server::start_in(Subject::Oxkeeper, &options(), &directory.path.join("left"));
    let mut client = begin(&server);
    let failures: String = CASES.iter().map(|case| send_case(&mut client, case)).collect();
    assert!(failures.is_empty(), "\n{failures}");
    assert!(!client.is_unresponsive());
    client.finish();
    let log = fs::read_to_string(server.log_path()).expect("a log");
    assert!(!log.contains("panicked"), "{log}");
    server.kill();
    assert_java_reads_same_tree(&directory.path, &options());
}

/// ZOOKEEPER-4306: closeSession is one transaction with a list of all ephemerals. It stays
/// readable, however these were created.
#[test]
fn zookeeper_4306_close_session_with_many_ephemerals_stays_readable() {
    let directory = TemporaryDirectory::new();
    let mut server = Server::start_in(Subject::Oxkeeper, &options(), &directory.path.join("left"));
    let mut client = begin(&server);
    let name = |at: usize| format!("/h/{at}{}", "n".repeat(200));
    for (at, ending) in ["closed by the client", "expired"].into_iter().enumerate() {
        client.connect(ending);
        let mut refusals = 0;
        for round in 0..200 {
            let number = (at * 1000 + round) * 10;
            let several: Vec<Request> =
                (1..4).map(|part| request::create_flags(&name(number + part), 1)).collect();
            let all = [
                request::create_flags(&name(number), 3),
                request::create_flags(&name(number), 1),
                request::multi(op::MULTI, &several),
            ];
            for request in all {
                let reply = client.call(ending, &request).expect("a reply");
                let error = match request.op {
                    op::MULTI => multi_errors(&reply.frame)
                        .into_iter()
                        .find(|error| *error == QUOTA_EXCEEDED)
                        .unwrap_or(0),
                    _ => reply.header.error,
                };
                assert!(error == 0 || error == QUOTA_EXCEEDED, "{request:?}: {error}");
                refusals += usize::from(error != 0);
            }
            if refusals > 5 {
                break;
            }
        }
        assert!(refusals > 5, "the server does not limit the list");
        if at == 0 {
            client.call(ending, &request::without_body(op::CLOSE_SESSION));
        } else {
            // The session resumes with a short timeout and then stays silent, until the server
            // closes the connection.
            let session = client.connections[ending].session;
            let password = Some(client.connections[ending].password.clone());
            client.disconnect(ending);
            client.connect_with(
                ending,
                &ConnectRequest {
                    session,
                    password,
                    timeout_ms: 1000,
                    ..ConnectRequest::default()
                },
            );
        }
        client.expect_close(ending);
        let left =
            client.call("owner", &request::read(op::CHILDREN, "/h", false)).expect("a reply");
        assert!(
            !left.frame.windows(20).any(|part| part == [b'n'; 20]),
            "ephemerals of a dead session"
        );
    }
    client.finish();
    server.kill();
    assert_java_reads_same_tree(&directory.path, &options());
}
