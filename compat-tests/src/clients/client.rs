//! The tests' blocking client, built on their independent codec.
//!
//! It neither pings nor reconnects by itself, so each reply proves that the server has kept the
//! connection. It asserts that replies arrive once and in order, and queues watch events. Methods
//! panic at a closed connection or a timeout, unless their name starts with `try_`.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use oxkeeper_testkit::TIMEOUT;

use crate::clients::connection::{ConnectRequest, ConnectResponse, Connection, ReceiveError};
use crate::clients::wire::{Reader, Request, multi_errors, op, reply_header, request};

/// Longer than any restart. A server may grant less.
const DEFAULT_SESSION_TIMEOUT_MS: i32 = 60_000;
const REPLY_HEADER_BYTES: usize = 16;
const EVENT_XID: i32 = -1;
const PING_XID: i32 = -2;
const AUTH_XID: i32 = -4;

/// The credentials that resume a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    pub id: i64,
    pub password: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub xid: i32,
    pub zxid: i64,
    pub error: i32,
    /// The operation code of the request.
    pub op: i32,
    /// The header and the body.
    pub payload: Vec<u8>,
}

impl Reply {
    pub fn body(&self) -> &[u8] {
        &self.payload[REPLY_HEADER_BYTES..]
    }

    /// Returns whether the request has succeeded, including every operation of a multi.
    pub fn is_ok(&self) -> bool {
        self.error == 0
            && (self.op != op::MULTI || multi_errors(&self.payload).iter().all(|error| *error == 0))
    }

    /// Decodes the data of a getData reply, or the path of a create reply.
    #[track_caller]
    pub fn data(&self) -> &[u8] {
        Reader::new(self.body()).buffer().expect("a buffer").unwrap_or_default()
    }

    /// Decodes the names of a getChildren reply.
    #[track_caller]
    pub fn children(&self) -> Vec<String> {
        let names = Reader::new(self.body()).strings().expect("a list").unwrap_or_default();
        names.into_iter().map(|name| decode_string(name.expect("a name"))).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    pub zxid: i64,
    /// ZooKeeper's `EventType`.
    pub kind: i32,
    pub path: String,
}

/// A session on one connection.
pub struct Client {
    pub connection: Connection,
    pub session: Session,
    /// The highest zxid in a reply.
    pub last_zxid: i64,
    pub reply_timeout: Duration,
    last_xid: i32,
    /// The xid and operation code of each request without a reply, oldest first.
    pending: VecDeque<(i32, i32)>,
    events: VecDeque<WatchEvent>,
}

impl Client {
    /// Opens a session.
    #[track_caller]
    pub fn connect(address: SocketAddr) -> Client {
        Client::with_session_timeout(address, DEFAULT_SESSION_TIMEOUT_MS)
    }

    #[track_caller]
    pub fn with_session_timeout(address: SocketAddr, timeout_ms: i32) -> Client {
        Client::try_connect_with(address, None, timeout_ms).expect("a new session")
    }

    /// Resumes a session on a new connection.
    #[track_caller]
    pub fn resume(address: SocketAddr, session: &Session) -> Client {
        Client::try_connect_with(address, Some(session), DEFAULT_SESSION_TIMEOUT_MS)
            .expect("a resumed session")
    }

    /// Opens a session, or returns `None` if the server is down or refuses.
    pub fn try_connect(address: SocketAddr) -> Option<Client> {
        Client::try_connect_with(address, None, DEFAULT_SESSION_TIMEOUT_MS)
    }

    /// Opens or resumes a session. Also returns `None` if the session has expired.
    pub fn try_connect_with(
        address: SocketAddr,
        session: Option<&Session>,
        session_timeout_ms: i32,
    ) -> Option<Client> {
        let mut request =
            ConnectRequest { timeout_ms: session_timeout_ms, ..ConnectRequest::default() };
        if let Some(session) = session {
            request.session = session.id;
            request.password = Some(session.password.clone());
        }
        Client::try_handshake(address, &request, TIMEOUT)
    }

    /// Connects with any connect request. `reply_timeout` applies to later replies, too.
    pub fn try_handshake(
        address: SocketAddr,
        request: &ConnectRequest,
        reply_timeout: Duration,
    ) -> Option<Client> {
        let mut connection = Connection::open(address).ok()?;
        connection.send(&request.frame());
        let payload = connection.receive(reply_timeout).ok()?;
        let response = ConnectResponse::parse(&payload).expect("a connect response");
        (response.session != 0).then(|| Client {
            connection,
            session: Session { id: response.session, password: response.password },
            last_zxid: 0,
            reply_timeout,
            last_xid: 0,
            pending: VecDeque::new(),
            events: VecDeque::new(),
        })
    }

    /// Assigns an xid to a request and returns its frame, which the caller must send.
    pub fn encode(&mut self, request: &Request) -> Vec<u8> {
        let xid = match request.op {
            op::PING => PING_XID,
            op::AUTH => AUTH_XID,
            _ => {
                self.last_xid += 1;
                self.last_xid
            }
        };
        self.pending.push_back((xid, request.op));
        request.frame(xid)
    }

    /// Sends a request without waiting for its reply.
    pub fn send(&mut self, request: &Request) {
        self.send_all(std::slice::from_ref(request));
    }

    /// Sends requests in one write, without waiting for their replies.
    pub fn send_all(&mut self, requests: &[Request]) {
        let frames: Vec<Vec<u8>> = requests.iter().map(|request| self.encode(request)).collect();
        self.connection.send(&frames.concat());
    }

    /// Sends a ping whose reply will be skipped.
    pub fn send_ping(&mut self) {
        self.connection.send(&request::ping().frame(PING_XID));
    }

    /// Returns the reply to the oldest pending request.
    #[track_caller]
    pub fn receive(&mut self) -> Reply {
        self.try_receive().expect("a reply")
    }

    pub fn try_receive(&mut self) -> Result<Reply, ReceiveError> {
        loop {
            if let Some(reply) = self.receive_frame()? {
                return Ok(reply);
            }
        }
    }

    /// Returns `None` after an event or a skipped ping.
    fn receive_frame(&mut self) -> Result<Option<Reply>, ReceiveError> {
        let payload = self.connection.receive(self.reply_timeout)?;
        let header = reply_header(&payload).expect("a reply header");
        if header.xid == EVENT_XID {
            let mut reader = Reader::new(&payload[REPLY_HEADER_BYTES..]);
            let kind = reader.int().expect("an event type");
            reader.int().expect("a state");
            let path = decode_string(reader.buffer().expect("a path").unwrap_or_default());
            assert!(header.error == 0 && reader.rest.is_empty(), "malformed event for {path}");
            self.events.push_back(WatchEvent { zxid: header.zxid, kind, path });
            return Ok(None);
        }
        if header.xid == PING_XID && self.pending.front() != Some(&(PING_XID, op::PING)) {
            return Ok(None);
        }
        let (xid, op) = self.pending.pop_front().expect("a request for each reply");
        assert_eq!(header.xid, xid, "replies arrive in order");
        self.last_zxid = self.last_zxid.max(header.zxid);
        Ok(Some(Reply { xid, zxid: header.zxid, error: header.error, op, payload }))
    }

    /// Sends a request and returns its reply, which may be an error.
    #[track_caller]
    pub fn call(&mut self, request: &Request) -> Reply {
        self.call_all(std::slice::from_ref(request)).remove(0)
    }

    /// Sends a request and asserts that it succeeds.
    #[track_caller]
    pub fn call_ok(&mut self, request: &Request) -> Reply {
        self.call_all_ok(std::slice::from_ref(request)).remove(0)
    }

    pub fn try_call(&mut self, request: &Request) -> Result<Reply, ReceiveError> {
        Ok(self.try_call_all(std::slice::from_ref(request))?.remove(0))
    }

    /// Sends all requests, then receives all replies.
    #[track_caller]
    pub fn call_all(&mut self, requests: &[Request]) -> Vec<Reply> {
        match self.try_call_all(requests) {
            Ok(replies) => replies,
            Err(error) => panic!("no reply ({error:?}) to {requests:?}"),
        }
    }

    /// As [`Client::call_all`], and asserts that each request succeeds.
    #[track_caller]
    pub fn call_all_ok(&mut self, requests: &[Request]) -> Vec<Reply> {
        let replies = self.call_all(requests);
        for (request, reply) in requests.iter().zip(&replies) {
            assert!(reply.is_ok(), "{request:?} failed: {reply:?}");
        }
        replies
    }

    /// Replies to earlier requests, such as one that has timed out, are discarded.
    pub fn try_call_all(&mut self, requests: &[Request]) -> Result<Vec<Reply>, ReceiveError> {
        self.send_all(requests);
        while self.pending.len() > requests.len() {
            self.try_receive()?;
        }
        requests.iter().map(|_| self.try_receive()).collect()
    }

    /// Waits for the next watch event. No reply may arrive before it.
    #[track_caller]
    pub fn next_event(&mut self) -> WatchEvent {
        loop {
            if let Some(event) = self.events.pop_front() {
                return event;
            }
            assert_eq!(self.receive_frame(), Ok(None), "expected a watch event");
        }
    }

    /// Removes and returns the watch events received so far.
    pub fn take_events(&mut self) -> Vec<WatchEvent> {
        self.events.drain(..).collect()
    }

    /// Waits until the server has applied all committed writes.
    #[track_caller]
    pub fn sync(&mut self) {
        assert_eq!(self.call_ok(&request::path(op::SYNC, "/")).data(), b"/");
    }

    #[track_caller]
    pub fn exists(&mut self, path: &str) -> bool {
        self.call(&request::read(op::EXISTS, path, false)).is_ok()
    }

    #[track_caller]
    pub fn get_data(&mut self, path: &str) -> Vec<u8> {
        self.call_ok(&request::read(op::DATA, path, false)).data().to_vec()
    }

    #[track_caller]
    pub fn get_children(&mut self, path: &str) -> Vec<String> {
        self.call_ok(&request::read(op::CHILDREN, path, false)).children()
    }

    /// Authenticates with `user:password`.
    #[track_caller]
    pub fn add_digest_auth(&mut self, credentials: &str) {
        self.call_ok(&request::auth("digest", credentials.as_bytes()));
    }

    /// Authenticates as the superuser of the tests' default options.
    #[track_caller]
    pub fn add_superuser_auth(&mut self) {
        self.add_digest_auth("super:secret");
    }

    /// Closes the session. Dropping a client closes only its connection.
    #[track_caller]
    pub fn close(mut self) -> Reply {
        self.call_ok(&request::without_body(op::CLOSE_SESSION))
    }
}

fn decode_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
