//! Watches that a client restores before it logs in. The driver logs in first, so this uses frames.

use crate::session_passwords::exchange;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_proto::records::{ConnectRequest, ReplyHeader, SetWatches, WatcherEvent};
use oxkeeper_proto::{EventType, OpCode, Reader, Record as _, Write as _};
use oxkeeper_testkit::TIMEOUT;
use oxkeeper_testkit::launcher::Server;
use std::io::Read as _;
use std::net::TcpStream;

const NOTIFICATION_XID: i32 = -1;
const PING_XID: i32 = -2;
const AUTH_XID: i32 = -4;
const SET_WATCHES_XID: i32 = -8;

type Events = Vec<(i32, String)>;

fn connect(server: &Server) -> TcpStream {
    let mut stream = TcpStream::connect(server.address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();

    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        time_out: 30_000,
        session_id: 0,
        passwd: Some(&[0; 16]),
    };
    exchange(&mut stream, &request.to_bytes()).unwrap();
    stream
}

/// Sends a request, and returns the events that precede its reply.
fn call(stream: &mut TcpStream, xid: i32, op: OpCode, body: &[u8]) -> Events {
    let request = [&xid.to_be_bytes()[..], &op.0.to_be_bytes(), body].concat();
    let mut frame = exchange(stream, &request).unwrap();

    let mut events = Events::new();
    loop {
        let mut reader = Reader::new(&frame);
        if ReplyHeader::read(&mut reader).unwrap().xid != NOTIFICATION_XID {
            return events;
        }
        let event = WatcherEvent::read(&mut reader).unwrap();
        events.push((event.kind, event.path.unwrap().into_owned()));

        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame).unwrap();
    }
}

/// Logs in, and returns the events that this causes.
fn log_in(stream: &mut TcpStream, login: &str) -> Events {
    let mut body = Vec::new();
    body.int(0);
    for text in ["digest", login] {
        body.int(text.len() as i32);
        body.extend(text.as_bytes());
    }

    let mut events = call(stream, AUTH_XID, OpCode::AUTH, &body);
    events.extend(call(stream, PING_XID, OpCode::PING, &[]));
    events
}

#[test]
fn change_between_set_watches_and_the_login_fires_once_when_a_login_allows_it() {
    let directory = tempfile::tempdir().unwrap();
    let options = "admin.enableServer=false";
    let server = Server::start(crate::binary(), directory.path(), options).unwrap();
    let owner = ZooKeeper::connect(&server.address.to_string(), 30_000).unwrap();
    assert!(owner.wait_connected(TIMEOUT).is_connected());
    owner.add_auth("digest", b"alice:secret").unwrap();

    let private = [Acl { perms: 31, scheme: "auth".to_owned(), id: String::new() }];
    let create = |path| owner.create(path, None, &private, CreateMode::PERSISTENT, -1).unwrap();
    create("/changed");
    create("/deleted");

    let mut watcher = connect(&server);
    let watches = SetWatches {
        relative_zxid: i64::MAX,
        data_watches: Some(vec![Some("/changed".into()), Some("/deleted".into())]),
        exist_watches: Some(vec![Some("/created".into())]),
        child_watches: Some(Vec::new()),
    };
    assert!(
        call(&mut watcher, SET_WATCHES_XID, OpCode::SET_WATCHES, &watches.to_bytes()).is_empty()
    );

    owner.delete("/deleted", -1).unwrap();
    owner.set("/changed", None, -1).unwrap();
    create("/created");
    assert!(log_in(&mut watcher, "eve:secret").is_empty());

    let expected = [
        (EventType::NodeDeleted as i32, "/deleted".to_owned()),
        (EventType::NodeDataChanged as i32, "/changed".to_owned()),
        (EventType::NodeCreated as i32, "/created".to_owned()),
    ];
    assert_eq!(log_in(&mut watcher, "alice:secret"), expected);
    assert!(log_in(&mut watcher, "bob:secret").is_empty());
}
