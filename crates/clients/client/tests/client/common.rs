//! A client whose server is the test. [`TestClient`] records the outputs of the client and splits
//! sent bytes into frames.

#![allow(dead_code, reason = "each test file uses its own part")]

use oxkeeper_client::{
    Chroot, Client, ConnectString, Input, Operation, Options, Output, State, SubmitError, WatcherId,
};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId, Write};
use std::collections::VecDeque;
use std::net::SocketAddr;

/// An owned [`Output`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OwnedOutput {
    Resolve(usize),
    Connect(SocketAddr),
    StartTls(SocketAddr),
    Disconnect,
    Probe(SocketAddr),
    SaslStart,
    SaslToken(Vec<u8>),
    Completed(u64, i32, Vec<u8>),
    Watch(i32, String, Vec<u128>),
    Session(State, Vec<u128>),
    Closed,
}

pub(crate) const TIMEOUT_MS: u64 = 6000;
pub(crate) const SESSION: i64 = 0x1234_5678;

pub(crate) struct TestClient {
    pub client: Client,
    pub now_ms: u64,
    pub outputs: VecDeque<OwnedOutput>,
    pub log: Vec<String>,
}

pub(crate) fn options(connect_string: &str) -> Options {
    let parsed = ConnectString::parse_like_c(connect_string.as_bytes()).expect("a valid list");
    let mut options = Options::new(parsed.hosts, parsed.chroot, TIMEOUT_MS as i32, 1);
    options.shuffle = false;
    options.default_watcher = WatcherId(1000);
    options
}

impl TestClient {
    pub(crate) fn new(options: Options) -> Self {
        let mut world = Self {
            client: Client::new(0, options),
            now_ms: 0,
            outputs: VecDeque::new(),
            log: Vec::new(),
        };
        world.input(Input::Tick);
        world
    }

    /// Creates a client with an open session.
    pub(crate) fn open(connect_string: &str) -> Self {
        let mut world = Self::new(options(connect_string));
        assert!(matches!(world.next(), OwnedOutput::Connect(_)));
        world.accept(SESSION, false);
        assert_eq!(world.next(), OwnedOutput::Session(State::Connected, vec![1000]));
        world.assert_no_output();
        world
    }

    pub(crate) fn input(&mut self, input: Input<'_>) {
        self.client.handle(self.now_ms, input);
        self.drain();
    }

    pub(crate) fn drain(&mut self) {
        while let Some(output) = self.client.poll() {
            let outputs = match output {
                Output::Resolve(hosts) => OwnedOutput::Resolve(hosts.len()),
                Output::Connect(address) => OwnedOutput::Connect(address),
                Output::StartTls(address) => OwnedOutput::StartTls(address),
                Output::Disconnect => OwnedOutput::Disconnect,
                Output::Probe(address) => OwnedOutput::Probe(address),
                Output::SaslStart(_) => OwnedOutput::SaslStart,
                Output::SaslToken(token) => OwnedOutput::SaslToken(token.to_vec()),
                Output::Completed(c) => OwnedOutput::Completed(c.tag, c.error.0, c.body.to_vec()),
                Output::Watch(e) => OwnedOutput::Watch(
                    e.kind,
                    text(e.path),
                    e.watchers.iter().map(|w| w.0).collect(),
                ),
                Output::Session(e) => {
                    OwnedOutput::Session(e.state, e.watchers.iter().map(|w| w.0).collect())
                }
                Output::Closed => OwnedOutput::Closed,
                Output::Log(_, _, text) => {
                    self.log.push(text);
                    continue;
                }
            };
            self.outputs.push_back(outputs);
        }
    }

    pub(crate) fn next(&mut self) -> OwnedOutput {
        self.outputs.pop_front().expect("an output")
    }

    pub(crate) fn assert_no_output(&self) {
        assert_eq!(self.outputs, [], "no more outputs");
    }

    /// Advances the time to the next timer.
    pub(crate) fn advance_to_next_timer(&mut self) {
        self.now_ms = self.client.next_timer_ms().expect("a timer").max(self.now_ms);
        self.input(Input::Tick);
    }

    pub(crate) fn advance(&mut self, ms: u64) {
        self.now_ms += ms;
        self.input(Input::Tick);
    }

    pub(crate) fn submit(
        &mut self,
        tag: u64,
        operation: &Operation<'_>,
    ) -> Result<(), SubmitError> {
        let result = self.client.submit(self.now_ms, tag, operation);
        self.drain();
        result
    }

    /// Returns the frames that the client has sent since the last call, without length fields.
    pub(crate) fn sent(&mut self) -> Vec<Vec<u8>> {
        let mut bytes = Vec::new();
        while let chunk @ [_, ..] = self.client.unsent() {
            bytes.extend_from_slice(chunk);
            self.client.sent(self.now_ms, chunk.len());
        }
        let mut rest = &bytes[..];
        let mut frames = Vec::new();
        while !rest.is_empty() {
            let length = u32::from_be_bytes(*rest.first_chunk().expect("a length")) as usize;
            frames.push(rest[4..4 + length].to_vec());
            rest = &rest[4 + length..];
        }
        frames
    }

    /// Returns xid and operation of each frame that the client has sent since the last call.
    pub(crate) fn sent_headers(&mut self) -> Vec<(i32, OpCode)> {
        self.sent().iter().map(|frame| header(frame)).collect()
    }

    /// Connects, accepts the session and returns the connect request.
    pub(crate) fn accept(&mut self, session: i64, is_read_only: bool) -> Vec<u8> {
        self.input(Input::LinkUp);
        let sent = self.sent();
        assert_eq!(sent.len(), 1, "only a connect request");
        self.input(Input::Received(&connect_response(TIMEOUT_MS as i32, session, is_read_only)));
        sent.into_iter().next().expect("one frame")
    }

    pub(crate) fn reply(&mut self, xid: i32, zxid: i64, error: ErrorCode, body: &[u8]) {
        self.input(Input::Received(&reply(xid, zxid, error, body)));
    }

    pub(crate) fn event(&mut self, kind: i32, path: &str) {
        self.input(Input::Received(&event(kind, path)));
    }

    pub(crate) fn link_down(&mut self) {
        self.input(Input::LinkDown { errno: 104, reason: "Connection reset by peer", tls: false });
    }
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("text")
}

pub(crate) fn header(frame: &[u8]) -> (i32, OpCode) {
    let number = |at: usize| i32::from_be_bytes(frame[at..at + 4].try_into().expect("four bytes"));
    (number(0), OpCode(number(4)))
}

pub(crate) fn frame(body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    out.buffer(Some(body));
    out
}

pub(crate) fn reply(xid: i32, zxid: i64, error: ErrorCode, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    out.int(xid);
    out.long(zxid);
    out.int(error.0);
    out.extend_from_slice(body);
    frame(&out)
}

pub(crate) fn event(kind: i32, path: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.int(kind);
    body.int(3);
    body.ustring(Some(path));
    reply(-1, -1, ErrorCode::OK, &body)
}

pub(crate) fn connect_response(timeout_ms: i32, session: i64, is_read_only: bool) -> Vec<u8> {
    let mut body = Vec::new();
    body.int(0);
    body.int(timeout_ms);
    body.long(session);
    body.buffer(Some(&SessionId(session).password()));
    body.boolean(is_read_only);
    frame(&body)
}

pub(crate) fn no_chroot() -> Chroot {
    Chroot::default()
}
