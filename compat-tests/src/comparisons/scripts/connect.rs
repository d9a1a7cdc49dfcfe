//! Connecting: the fields of the request, resumed sessions, timeouts, pings, and the end of a
//! session.

use std::time::Duration;

use oxkeeper_testkit::Wait;

use super::{Script, Setup};
use crate::clients::connection::{ConnectRequest, Connection};
use crate::clients::wire::{Writer, frame, hex, op, request};
use crate::comparisons::script_runner::{REPLY_TIMEOUT, ScriptRunner};

pub const SCRIPTS: &[Script] = &[
    Script::new("connect: variants of the request", Setup::Standard, variants),
    Script::new("connect: negotiated timeouts", Setup::Standard, timeouts),
    Script::new("connect: negotiated timeouts within configured bounds", Setup::Limits, timeouts),
    Script::new(
        "connect: negotiated timeouts within the default bounds",
        Setup::Defaults,
        timeouts,
    ),
    Script::new("connect: zxid ahead of the server", Setup::Standard, zxid_ahead_of_server),
    Script::new("connect: session taken over", Setup::Standard, resume_session),
    Script::new("connect: wrong passwords at a take-over", Setup::Standard, wrong_passwords),
    Script::new("connect: malformed requests", Setup::Standard, malformed),
    Script::new("connect: request byte by byte", Setup::Standard, byte_by_byte),
    Script::new("connect: requests behind the connect request", Setup::Standard, pipelined_connect),
    Script::new("connect: connections per address", Setup::Limits, per_address),
    Script::new("connect: silent connections are dropped", Setup::Limits, silent),
    Script::new("session: ping", Setup::Standard, ping),
    Script::new("session: close", Setup::Standard, close),
    Script::new("session: expiry", Setup::Standard, expiry),
    Script::new("session: close, without the list of ephemerals", Setup::PlainTransactions, close),
];

fn variants(client: &mut ScriptRunner) {
    for protocol_version in [0, 1, -1, i32::MAX] {
        client.note(format!("protocol version {protocol_version}"));
        client.connect_with("a", &ConnectRequest { protocol_version, ..ConnectRequest::default() });
    }
    for read_only in [None, Some(0), Some(1), Some(2), Some(255)] {
        client.note(format!("read-only byte {read_only:?}"));
        client.connect_with("b", &ConnectRequest { read_only, ..ConnectRequest::default() });
        client.drain("b");
    }
    for length in [None, Some(0), Some(1), Some(15), Some(17), Some(100)] {
        client.note(format!("password of {length:?} bytes"));
        let password = length.map(|length| vec![7; length]);
        client.connect_with("c", &ConnectRequest { password, ..ConnectRequest::default() });
    }
    client.note("unknown sessions");
    for session in [1, -1, i64::MIN, i64::MAX, 0x100_0000_0000_0000] {
        for read_only in [None, Some(0)] {
            client.connect_with(
                "d",
                &ConnectRequest { session, read_only, ..ConnectRequest::default() },
            );
            client.expect_close("d");
            let password = Some(crate::clients::mask::session_password(session).to_vec());
            client.connect_with(
                "d",
                &ConnectRequest { session, password, read_only, ..ConnectRequest::default() },
            );
            client.expect_close("d");
        }
    }
    client.note("bytes behind the read-only flag");
    if let Ok(mut connection) = Connection::open(client.address) {
        let mut payload = ConnectRequest::default().frame()[4..].to_vec();
        payload.extend([1, 2, 3]);
        connection.send(&frame(&payload));
        client.accept("e", connection);
        client.drain("e");
    }
}

fn timeouts(client: &mut ScriptRunner) {
    for timeout_ms in [
        i32::MIN,
        -1,
        0,
        1,
        500,
        999,
        1000,
        1001,
        2999,
        3001,
        6999,
        7001,
        9999,
        10_000,
        10_001,
        i32::MAX,
    ] {
        client.note(format!("timeout {timeout_ms}"));
        client.connect_with("a", &ConnectRequest { timeout_ms, ..ConnectRequest::default() });
        client.call("a", &request::without_body(op::CLOSE_SESSION));
        client.expect_close("a");
    }
}

fn zxid_ahead_of_server(client: &mut ScriptRunner) {
    client.connect("a");
    let zxid = client.call_with_xid("a", -2, &request::ping()).map_or(0, |reply| reply.header.zxid);
    // The new sessions below use zxids, so the third value is no longer ahead in the last step.
    for (last_zxid_seen, what) in [
        (zxid, "same"),
        (zxid + 100, "ahead"),
        (i64::MAX, "far ahead"),
        (-1, "negative"),
        (i64::MIN, "least"),
    ] {
        client.note(what);
        client.connect_with("b", &ConnectRequest { last_zxid_seen, ..ConnectRequest::default() });
        client.note(format!("{what}, session of a"));
        let (session, password) = match client.connections.get("a") {
            Some(open) => (open.session, open.password.clone()),
            None => return,
        };
        let connect = ConnectRequest {
            last_zxid_seen,
            session,
            password: Some(password),
            ..ConnectRequest::default()
        };
        if client.connect_with("c", &connect).is_some() {
            client.drain("c");
            client.disconnect("a");
            if let Some(open) = client.connections.remove("c") {
                client.connections.insert("a".to_owned(), open);
            }
        }
    }
}

fn resume_session(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/take-over", "1"));
    client.call("a", &request::create_flags("/take-over/e", 1));
    client.call("a", &request::read(op::DATA, "/take-over", true));
    client.call("a", &request::auth("digest", b"u:p"));
    client.note("the old connection is closed");
    client.reconnect("b", "a");
    client.expect_close("a");
    client.note("identities and watches stay with the old connection");
    client.call("b", &request::without_body(op::WHO_AM_I));
    client.call("b", &request::path(op::EPHEMERALS, "/"));
    client.call("b", &request::set_data("/take-over", Some(b"2"), -1));
    client.note("after the socket is gone");
    // Java forgets which connection has a session if it notices the end of the old one during a
    // take-over. It would then not close "c" below.
    client.half_close_and_save_session("b", "kept");
    client.reconnect("c", "kept");
    client.drain("c");
    client.note("another timeout is negotiated anew");
    let Some(line) = client.connections.get("c") else {
        return;
    };
    let session = line.session;
    let password = line.password.clone();
    client.connect_with(
        "d",
        &ConnectRequest {
            session,
            password: Some(password.clone()),
            timeout_ms: 4321,
            ..ConnectRequest::default()
        },
    );
    client.expect_close("c");
    client.drain("d");
    client.call("d", &request::without_body(op::CLOSE_SESSION));
    client.expect_close("d");
    client.note("a closed session cannot be taken over");
    for password in [password, crate::clients::mask::session_password(session).to_vec()] {
        let password = Some(password);
        client
            .connect_with("f", &ConnectRequest { session, password, ..ConnectRequest::default() });
        client.expect_close("f");
    }
    client.connect("g");
    client.remove_tree("g", "/take-over");
}

/// Java closes the connection that has the session before it checks the password.
fn wrong_passwords(client: &mut ScriptRunner) {
    client.connect("d");
    let Some(line) = client.connections.get("d") else {
        return;
    };
    let session = line.session;
    let password = line.password.clone();
    for (what, wrong) in [
        ("wrong", Some(vec![9; 16])),
        ("zero", Some(vec![0; 16])),
        ("empty", Some(vec![])),
        ("null", None),
        ("too long", Some([password.clone(), vec![0]].concat())),
        ("too short", Some(password[..15].to_vec())),
    ] {
        client.note(format!("{what} password"));
        client.connect_with(
            "e",
            &ConnectRequest { session, password: wrong, ..ConnectRequest::default() },
        );
        client.expect_close("e");
        client.drain("d");
        client.connect_with(
            "d",
            &ConnectRequest {
                session,
                password: Some(password.clone()),
                ..ConnectRequest::default()
            },
        );
        client.drain("d");
    }
    client.call("d", &request::without_body(op::CLOSE_SESSION));
    client.expect_close("d");
}

fn malformed(client: &mut ScriptRunner) {
    let whole = ConnectRequest::default().frame()[4..].to_vec();
    for length in [0, 1, 4, 12, 16, 24, 27, 28, 29, 43] {
        client.note(format!("connect request of {length} bytes"));
        raw(client, &frame(&whole[..length]));
    }
    for (what, password_length) in
        [("negative", -2), ("huge", i32::MAX), ("longer than the frame", 200)]
    {
        client.note(format!("{what} password length"));
        let payload = Writer::new()
            .int(0)
            .long(0)
            .int(10_000)
            .long(0)
            .int(password_length)
            .raw(&[0; 17])
            .bytes;
        raw(client, &frame(&payload));
    }
    for length in [-1, i32::MIN, 1_048_576, i32::MAX] {
        client.note(format!("first frame length {length}"));
        raw(client, &Writer::new().int(length).raw(&[0; 16]).bytes);
    }
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"quit\r\n",
        b"\n\n\n\n",
    ] {
        client.note(format!("garbage {}", garbage.escape_ascii()));
        raw(client, garbage);
    }
    client.note("half a frame and the end");
    half(client, &ConnectRequest::default().frame()[..20]);
    half(client, &ConnectRequest::default().frame()[..2]);
    half(client, &[]);
}

/// Sends bytes on a new connection and records everything until the server closes it.
fn raw(client: &mut ScriptRunner, bytes: &[u8]) {
    if let Ok(mut connection) = Connection::open(client.address) {
        connection.send(bytes);
        note_rest(client, connection);
    }
}

fn half(client: &mut ScriptRunner, bytes: &[u8]) {
    if let Ok(mut connection) = Connection::open(client.address) {
        connection.send(bytes);
        connection.shutdown_write();
        note_rest(client, connection);
    }
}

fn note_rest(client: &mut ScriptRunner, mut connection: Connection) {
    loop {
        match connection.receive(REPLY_TIMEOUT) {
            Ok(payload) => match crate::clients::connection::ConnectResponse::parse(&payload) {
                Ok(connected) => client.note(format!(
                    "< connected timeout {} rest {}",
                    connected.timeout_ms,
                    hex(&connected.rest)
                )),
                Err(_) => client.note(format!("< frame {}", hex(&payload))),
            },
            Err(failure) => {
                client.note(format!(
                    "< {failure:?} {}",
                    connection.incomplete_frame().escape_ascii()
                ));
                return;
            }
        }
    }
}

fn byte_by_byte(client: &mut ScriptRunner) {
    if let Ok(mut connection) = Connection::open(client.address) {
        for byte in ConnectRequest::default().frame() {
            connection.send(&[byte]);
            std::thread::sleep(Duration::from_micros(200));
        }
        client.accept("a", connection);
        for byte in request::read(op::EXISTS, "/zookeeper", false).frame(1) {
            client.send("a", &[byte], "a byte");
        }
        client.reply("a", op::EXISTS);
    }
}

fn pipelined_connect(client: &mut ScriptRunner) {
    if let Ok(mut connection) = Connection::open(client.address) {
        let mut bytes = ConnectRequest::default().frame();
        bytes.extend(request::read(op::EXISTS, "/zookeeper", false).frame(1));
        bytes.extend(request::create("/pipelined", "x").frame(2));
        bytes.extend(request::delete("/pipelined", 0).frame(3));
        bytes.extend(request::ping().frame(-2));
        connection.send(&bytes);
        client.accept("a", connection);
        for code in [op::EXISTS, op::CREATE, op::DELETE, op::PING] {
            client.reply("a", code);
        }
    }
}

/// Connects as soon as there is a place: a server counts a closed connection until it has noticed
/// the close. Only the last attempt stays in the transcript.
fn connect_when_free(client: &mut ScriptRunner, name: &str) {
    let mark = client.transcript.len();
    let _ = Wait::DEFAULT.within(REPLY_TIMEOUT).holds(|| {
        client.transcript.truncate(mark);
        client.connect_with(name, &ConnectRequest::default()).is_some()
    });
}

fn per_address(client: &mut ScriptRunner) {
    for name in ["a", "b", "c", "d"] {
        connect_when_free(client, name);
    }
    client.note("one too many");
    client.connect("e");
    client.note("a closed connection frees its place");
    client.call("a", &request::without_body(op::CLOSE_SESSION));
    client.expect_close("a");
    connect_when_free(client, "e");
    for name in ["b", "c", "d", "e"] {
        client.call(name, &request::without_body(op::CLOSE_SESSION));
        client.expect_close(name);
    }
}

fn silent(client: &mut ScriptRunner) {
    client.note("a connection that sends nothing");
    raw(client, b"");
    client.note("a connection that sends half a connect request");
    raw(client, &ConnectRequest::default().frame()[..30]);
    client.note("a connection with a session stays");
    client.connect("a");
    std::thread::sleep(Duration::from_millis(1600));
    client.drain("a");
    client.call("a", &request::without_body(op::CLOSE_SESSION));
    client.expect_close("a");
}

fn ping(client: &mut ScriptRunner) {
    client.connect("a");
    for xid in [-2, 77, 0, -1, -4, i32::MIN, i32::MAX] {
        client.call_with_xid("a", xid, &request::ping());
    }
    client.note("with a body");
    client.call_with_xid(
        "a",
        -2,
        &crate::clients::wire::Request::raw(op::PING, "junk", Writer::new().raw(b"junk")),
    );
    client.note("odd xids on other requests");
    for xid in [-2, -4, -8, 0, -1000, i32::MIN, i32::MAX] {
        client.call_with_xid("a", xid, &request::read(op::EXISTS, "/zookeeper", false));
    }
    client.note("the same xid twice");
    client.pipeline_with_xids(
        "a",
        &[
            (5, request::ping()),
            (5, request::read(op::EXISTS, "/none", false)),
            (5, request::ping()),
        ],
    );
}

fn close(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("b");
    client.connect("watcher");
    client.call("a", &request::create("/close", ""));
    for name in ["/close/1", "/close/2", "/close/3"] {
        client.call("a", &request::create_flags(name, 1));
    }
    client.call("b", &request::create_flags("/close/other", 1));
    client.call("watcher", &request::read(op::CHILDREN, "/close", true));
    client.call("watcher", &request::read(op::DATA, "/close/2", true));
    client.call("a", &request::read(op::DATA, "/close/3", true));
    client.call("a", &request::path(op::EPHEMERALS, "/close"));
    client.note("requests before closeSession are answered, those behind are not");
    client.pipeline(
        "a",
        &[
            request::read(op::EXISTS, "/close/1", false),
            request::set_data("/close/1", Some(b"x"), -1),
            request::without_body(op::CLOSE_SESSION),
        ],
    );
    client.expect_close("a");
    client.receive_sorted_events("watcher");
    client.call("b", &request::read(op::CHILDREN2, "/close", false));
    client.call("b", &request::delete("/close/other", -1));
    client.call("b", &request::without_body(op::CLOSE_SESSION));
    client.expect_close("b");
    client.call("watcher", &request::delete("/close", -1));
    client.note("close with a body, and of a session without ephemerals");
    client.call(
        "watcher",
        &crate::clients::wire::Request::raw(op::CLOSE_SESSION, "junk", Writer::new().raw(b"junk")),
    );
    client.expect_close("watcher");
}

fn expiry(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/expiry", ""));
    client.connect_with("dying", &ConnectRequest { timeout_ms: 1000, ..ConnectRequest::default() });
    client.call("dying", &request::create_flags("/expiry/e", 1));
    client.call("a", &request::read(op::EXISTS, "/expiry/e", true));
    client.disconnect_and_save_session("dying", "kept");
    client.note("the watch reports the deletion");
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/expiry", false));
    client.note("an expired session cannot be taken over");
    client.reconnect("again", "kept");
    client.expect_close("again");
    client.note("a connection that stays open and silent is closed by the server");
    client
        .connect_with("silent", &ConnectRequest { timeout_ms: 1000, ..ConnectRequest::default() });
    client.call("silent", &request::create_flags("/expiry/s", 1));
    client.call("a", &request::read(op::EXISTS, "/expiry/s", true));
    client.expect_close("silent");
    // Java has a timer for silent connections, which may close this one before its session ends.
    client.wait_for_event("a");
    client.call("a", &request::read(op::CHILDREN2, "/expiry", false));
    client.remove_tree("a", "/expiry");
}
