//! A client on one connection. It never connects again, so that each answer proves that the
//! connection was kept, and it checks that every reply belongs to its oldest open request.

use std::net::SocketAddr;

use oxkeeper_compat_tests::connection::{Connection, ReceiveError};
use oxkeeper_compat_tests::load::{Session, connect, header};
use oxkeeper_compat_tests::wire::{Reader, Request, op, request};
use oxkeeper_testkit::TIMEOUT;

use oxkeeper_compat_tests::client_security;

pub const TIMEOUT_MS: i32 = 600_000;
pub const NO_NODE: i32 = -101;
pub const NO_AUTH: i32 = -102;
// The modes of addWatch.
pub const PERSISTENT: i32 = 0;
pub const RECURSIVE: i32 = 1;
// The types of events.
pub const CREATED: i32 = 1;
pub const DELETED: i32 = 2;
pub const CHANGED: i32 = 3;
pub const CHILDREN: i32 = 4;

pub struct Client {
    pub connection: Connection,
    pub session: Session,
    sent: i32,
    answered: i32,
    events: Vec<(i32, String)>,
}

impl Client {
    pub fn open(address: SocketAddr) -> Client {
        Client::with_session(address, None)
    }

    /// Opens a session, or resumes one.
    pub fn with_session(address: SocketAddr, session: Option<&Session>) -> Client {
        let (connection, session) = connect(address, session, TIMEOUT_MS).expect("a session");
        Client { connection, session, sent: 0, answered: 0, events: Vec::new() }
    }

    pub fn with_digest(address: SocketAddr, user_and_password: &str) -> Client {
        let mut client = Client::open(address);
        client.connection.send(&request::auth("digest", user_and_password.as_bytes()).frame(-4));
        assert_eq!(header(&client.connection.receive(TIMEOUT).expect("a reply")).2, 0);
        client
    }

    pub fn with_sasl(address: SocketAddr, user: &str, password: &str) -> Client {
        let mut client = Client::open(address);
        client_security::log_in(&mut client.connection, user, password);
        client
    }

    /// Returns the frame of the next request, which the caller has to send.
    pub fn frame(&mut self, request: &Request) -> Vec<u8> {
        self.sent += 1;
        request.frame(self.sent)
    }

    pub fn send(&mut self, request: &Request) {
        let frame = self.frame(request);
        self.connection.send(&frame);
    }

    /// Returns error and body of the next reply, or `None` if the server has closed the connection.
    pub fn try_reply(&mut self) -> Option<(i32, Vec<u8>)> {
        loop {
            let payload = match self.connection.receive(TIMEOUT) {
                Ok(payload) => payload,
                Err(ReceiveError::Closed) => return None,
                Err(ReceiveError::Timeout) => panic!("no reply to request {}", self.answered + 1),
            };
            let (xid, _, error) = header(&payload);
            if xid != -1 {
                self.answered += 1;
                assert_eq!(xid, self.answered, "each request is answered once, and in order");
                return Some((error, payload[16..].to_vec()));
            }
            let mut event = Reader::new(&payload[16..]);
            let (kind, _state) = (event.int().expect("a type"), event.int());
            let path = event.buffer().expect("a path").unwrap_or_default();
            self.events.push((kind, String::from_utf8_lossy(path).into_owned()));
        }
    }

    #[track_caller]
    pub fn reply(&mut self) -> (i32, Vec<u8>) {
        self.try_reply().expect("the connection is kept")
    }

    #[track_caller]
    pub fn ask(&mut self, request: &Request) -> (i32, Vec<u8>) {
        self.send(request);
        self.reply()
    }

    #[track_caller]
    pub fn must(&mut self, request: &Request) {
        assert_eq!(self.ask(request).0, 0, "{request:?}");
    }

    /// Waits until the server has all committed changes. Returns the events since the last call.
    #[track_caller]
    pub fn sync(&mut self) -> Vec<(i32, String)> {
        self.must(&request::path(op::SYNC, "/"));
        std::mem::take(&mut self.events)
    }

    /// Whether the server still answers on this connection.
    pub fn is_kept(&mut self) -> bool {
        self.send(&request::read(op::EXISTS, "/", false));
        self.try_reply().is_some()
    }

    pub fn identities(&mut self) -> String {
        client_security::identities(&mut self.connection)
    }
}
