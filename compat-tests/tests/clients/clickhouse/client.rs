//! A client that sends the frames of ClickHouse, and turns each reply into a short text.
//!
//! | reply | text |
//! |---|---|
//! | an error; no body | `-101`; `ok` |
//! | a path; a Stat; data and a Stat | `/a`; `v0`, its version; `'data' v0` |
//! | names, sorted; with a Stat | `[a b]`; `[a b] of 3`, its number of children |
//! | a multi | the type and the text of each part: `502 /a, 4 -101` |
//! | a failed part in ZooKeeper's form: type -1, and the error again as the body | `error -101` |

use oxkeeper_compat_tests::connection::{Connect, Connected, Connection, ReceiveError};
use oxkeeper_compat_tests::wire::{Reader, Request, Short, Writer, op, open, request};
use oxkeeper_testkit::TIMEOUT;
use std::net::SocketAddr;

pub const FILTERED_LIST: i32 = 500;
pub const CHECK_NOT_EXISTS: i32 = 501;
pub const CREATE_IF_NOT_EXISTS: i32 = 502;
pub const REMOVE_RECURSIVE: i32 = 503;

pub const FLAGS_PATH: &str = "/keeper/feature_flags";
/// Flags 0 to 5, and those of them that need no leader.
pub const ALL_FLAGS: &str = r"'\xfc' v0";
pub const READ_FLAGS: &str = r"'\xc4' v0";

/// The kinds of a filtered list.
pub const ALL: u8 = 0;
pub const PERSISTENT: u8 = 1;
pub const EPHEMERAL: u8 = 2;

pub fn list(path: &str, kind: u8, watch: bool) -> Request {
    let body = Writer::new().string(path).boolean(watch).byte(kind);
    Request::raw(FILTERED_LIST, format!("{path} kind {kind}"), body)
}

pub fn absent(path: &str, version: i32) -> Request {
    Request { op: CHECK_NOT_EXISTS, ..request::check(path, version) }
}

pub fn ensure(path: &str, data: &str) -> Request {
    ensure_as(path, data, 0)
}

pub fn ensure_as(path: &str, data: &str, flags: i32) -> Request {
    request::create_as(CREATE_IF_NOT_EXISTS, path, Some(data.as_bytes()), &open(), flags)
}

pub fn remove(path: &str, limit: u32) -> Request {
    let body = Writer::new().string(path).raw(&limit.to_be_bytes());
    Request::raw(REMOVE_RECURSIVE, format!("{path} limit {limit}"), body)
}

pub fn get(path: &str) -> Request {
    request::read(op::DATA, path, false)
}

pub fn exists(path: &str) -> Request {
    request::read(op::EXISTS, path, false)
}

pub fn set(path: &str, data: &str) -> Request {
    request::set_data(path, Some(data.as_bytes()), -1)
}

pub fn multi(parts: &[Request]) -> Request {
    request::multi(op::MULTI, parts)
}

pub fn reads(parts: &[Request]) -> Request {
    request::multi(op::MULTI_READ, parts)
}

pub struct Client {
    connection: Connection,
    sent: i32,
    answered: i32,
    events: Vec<String>,
    /// The zxid of the last reply.
    pub zxid: i64,
}

impl Client {
    /// Opens a session as ZooKeeper's clients do.
    pub fn plain(address: SocketAddr) -> Self {
        let mut connection = Connection::open(address).expect("a socket");
        connection.send(&Connect { read_only: Some(1), ..Connect::default() }.frame());
        let answer = connection.receive(TIMEOUT).expect("a connect response");
        assert_ne!(Connected::parse(&answer).expect("readable").session, 0);
        Self { connection, sent: 0, answered: 0, events: Vec::new(), zxid: 0 }
    }

    /// Opens a session as ClickHouse does, and expects these flags.
    #[track_caller]
    pub fn offered(address: SocketAddr, flags: &str) -> Self {
        let mut client = Self::plain(address);
        client.expect(get(FLAGS_PATH), flags);
        client
    }

    #[track_caller]
    pub fn clickhouse(address: SocketAddr) -> Self {
        Self::offered(address, ALL_FLAGS)
    }

    pub fn send(&mut self, request: &Request) {
        self.sent += 1;
        self.connection.send(&request.frame(self.sent));
    }

    /// Sends the length and the header of a request, and none of its body.
    pub fn announce(&mut self, length: i32, code: i32) {
        self.connection.send([length, self.sent + 1, code].map(i32::to_be_bytes).as_flattened());
    }

    /// Returns the next reply, which is to this operation, or `None` if the server has closed the
    /// connection.
    pub fn receive(&mut self, code: i32) -> Option<String> {
        loop {
            let frame = match self.connection.receive(TIMEOUT) {
                Err(ReceiveError::Closed) => return None,
                frame => frame.expect("a frame in time"),
            };
            let mut reader = Reader::new(&frame);
            let text = self.read(code, &mut reader).expect("a whole reply");
            assert_eq!(reader.rest, b"", "bytes behind {text:?}");
            if text.is_some() {
                return text;
            }
        }
    }

    /// Returns the text of a reply, or notes an event.
    fn read(&mut self, code: i32, reader: &mut Reader) -> Result<Option<String>, Short> {
        let (xid, zxid, error) = (reader.int()?, reader.long()?, reader.int()?);
        if xid == -1 {
            let (kind, _state) = (reader.int()?, reader.int()?);
            let kind = ["created", "deleted", "changed", "children"][kind as usize - 1];
            self.events.push(format!("{kind} {}", string(reader)?));
            return Ok(None);
        }
        (self.answered, self.zxid) = (self.answered + 1, zxid);
        assert_eq!(xid, self.answered, "replies come in order");
        body(code, error, reader).map(Some)
    }

    pub fn ask(&mut self, request: &Request) -> String {
        self.send(request);
        self.receive(request.op).unwrap_or_else(|| "closed".to_owned())
    }

    #[track_caller]
    pub fn expect(&mut self, request: Request, expected: &str) {
        assert_eq!(self.ask(&request), expected, "{request:?}");
    }

    /// Creates persistent znodes with ZooKeeper's operation.
    #[track_caller]
    pub fn create(&mut self, paths: &[&str]) {
        paths.iter().for_each(|path| self.expect(request::create(path, "d"), path));
    }

    /// Waits until the server has all committed writes, and takes the events so far.
    pub fn events(&mut self) -> Vec<String> {
        self.expect(request::path(op::SYNC, "/"), "/");
        std::mem::take(&mut self.events)
    }

    /// Waits until the server closes the connection by itself.
    #[track_caller]
    pub fn expect_close(&mut self) {
        assert_eq!(self.connection.receive(TIMEOUT), Err(ReceiveError::Closed));
    }
}

fn body(code: i32, error: i32, reader: &mut Reader) -> Result<String, Short> {
    Ok(match code {
        _ if error != 0 => error.to_string(),
        op::CREATE | CREATE_IF_NOT_EXISTS | op::SYNC => string(reader)?,
        op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => {
            format!("{} v{}", string(reader)?, stat(reader)?.0)
        }
        op::ADD_WATCH => reader.int()?.to_string(),
        op::EXISTS | op::SET_DATA | op::SET_ACL => format!("v{}", stat(reader)?.0),
        op::DATA => {
            let data = reader.buffer()?.unwrap_or_default();
            let shown = match data.len() {
                ..100 => data.escape_ascii().to_string(),
                length => format!("{length} bytes"),
            };
            format!("'{shown}' v{}", stat(reader)?.0)
        }
        op::CHILDREN => names(reader)?,
        op::CHILDREN2 | FILTERED_LIST => format!("{} of {}", names(reader)?, stat(reader)?.1),
        op::MULTI | op::MULTI_READ => {
            let mut parts = Vec::new();
            while let (code, 0, error) = (reader.int()?, reader.byte()?, reader.int()?) {
                parts.push(if code == -1 {
                    assert_eq!(reader.int()?, error);
                    format!("error {error}")
                } else {
                    format!("{code} {}", body(code, error, reader)?)
                });
            }
            parts.join(", ")
        }
        _ => "ok".to_owned(),
    })
}

fn string(reader: &mut Reader) -> Result<String, Short> {
    Ok(String::from_utf8_lossy(reader.buffer()?.ok_or(Short)?).into_owned())
}

fn names(reader: &mut Reader) -> Result<String, Short> {
    let mut names = (0..reader.int()?).map(|_| string(reader)).collect::<Result<Vec<_>, _>>()?;
    names.sort();
    Ok(format!("[{}]", names.join(" ")))
}

/// Returns the version and the number of children of a Stat.
fn stat(reader: &mut Reader) -> Result<(i32, i32), Short> {
    let stat = reader.take(68)?;
    Ok((Reader::new(&stat[32..]).int()?, Reader::new(&stat[56..]).int()?))
}
