//! ClickHouse's requests, and a short text form of each reply.
//!
//! | reply | text |
//! |---|---|
//! | an error; no body | `-101`; `ok` |
//! | a path; a Stat; data and a Stat | `/a`; `v0`, its version; `'data' v0` |
//! | names, sorted; with a Stat | `[a b]`; `[a b] of 3`, its number of children |
//! | a multi | the type and the text of each part: `502 /a, 4 -101` |
//! | a failed part in ZooKeeper's form: type -1, and the error again as the body | `error -101` |

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, ReceiveError};
use oxkeeper_compat_tests::clients::wire::{Reader, Request, Truncated, Writer, op, open, request};
use oxkeeper_testkit::TIMEOUT;
use std::net::SocketAddr;

pub(super) const FILTERED_LIST: i32 = 500;
pub(super) const CHECK_NOT_EXISTS: i32 = 501;
pub(super) const CREATE_IF_NOT_EXISTS: i32 = 502;
pub(super) const REMOVE_RECURSIVE: i32 = 503;

pub(super) const FEATURE_FLAGS_PATH: &str = "/keeper/feature_flags";
/// Flags 0 to 5, and those of them that need no leader.
pub(super) const ALL_FLAGS: &str = r"'\xfc' v0";
pub(super) const READ_ONLY_FLAGS: &str = r"'\xc4' v0";

/// The kinds of a filtered list.
pub(super) const LIST_ALL: u8 = 0;
pub(super) const LIST_PERSISTENT: u8 = 1;
pub(super) const LIST_EPHEMERAL: u8 = 2;

pub(super) fn filtered_list(path: &str, kind: u8, watch: bool) -> Request {
    let body = Writer::new().string(path).boolean(watch).byte(kind);
    Request::raw(FILTERED_LIST, format!("{path} kind {kind}"), body)
}

pub(super) fn check_not_exists(path: &str, version: i32) -> Request {
    Request { op: CHECK_NOT_EXISTS, ..request::check(path, version) }
}

pub(super) fn create_if_absent(path: &str, data: &str) -> Request {
    create_if_absent_with_flags(path, data, 0)
}

pub(super) fn create_if_absent_with_flags(path: &str, data: &str, flags: i32) -> Request {
    request::create_as(CREATE_IF_NOT_EXISTS, path, Some(data.as_bytes()), &open(), flags)
}

pub(super) fn remove_recursive(path: &str, limit: u32) -> Request {
    let body = Writer::new().string(path).raw(&limit.to_be_bytes());
    Request::raw(REMOVE_RECURSIVE, format!("{path} limit {limit}"), body)
}

pub(super) fn get(path: &str) -> Request {
    request::read(op::DATA, path, false)
}

pub(super) fn exists(path: &str) -> Request {
    request::read(op::EXISTS, path, false)
}

pub(super) fn set(path: &str, data: &str) -> Request {
    request::set_data(path, Some(data.as_bytes()), -1)
}

pub(super) fn multi(parts: &[Request]) -> Request {
    request::multi(op::MULTI, parts)
}

pub(super) fn multi_read(parts: &[Request]) -> Request {
    request::multi(op::MULTI_READ, parts)
}

/// Opens a session as ZooKeeper's clients do.
pub(super) fn connect_plain(address: SocketAddr) -> Client {
    let request = ConnectRequest {
        timeout_ms: super::SESSION_TIMEOUT_MS,
        read_only: Some(1),
        ..ConnectRequest::default()
    };
    Client::try_handshake(address, &request, TIMEOUT).expect("a session")
}

/// Opens a session and reads the feature flags, which enables the dialect on the connection.
#[track_caller]
pub(super) fn connect_expecting_flags(address: SocketAddr, flags: &str) -> Client {
    let mut client = connect_plain(address);
    client.expect(get(FEATURE_FLAGS_PATH), flags);
    client
}

#[track_caller]
pub(super) fn connect_as_clickhouse(address: SocketAddr) -> Client {
    connect_expecting_flags(address, ALL_FLAGS)
}

/// Lets a [`Client`] return and check replies in their text form.
pub(super) trait TextReplies {
    /// Returns the next reply, or `None` if the server has closed the connection.
    fn receive_text(&mut self) -> Option<String>;

    fn call_text(&mut self, request: &Request) -> String;

    /// Syncs, and returns the watch events since the last call.
    fn events_after_sync(&mut self) -> Vec<String>;

    /// Waits until the server closes the connection.
    fn expect_close(&mut self);

    #[track_caller]
    fn expect(&mut self, request: Request, expected: &str) {
        assert_eq!(self.call_text(&request), expected, "{request:?}");
    }

    /// Creates persistent znodes with ZooKeeper's operation.
    #[track_caller]
    fn create(&mut self, paths: &[&str]) {
        for path in paths {
            self.expect(request::create(path, "d"), path);
        }
    }
}

impl TextReplies for Client {
    fn receive_text(&mut self) -> Option<String> {
        let reply = match self.try_receive() {
            Err(ReceiveError::Closed) => return None,
            reply => reply.expect("a reply"),
        };
        let mut reader = Reader::new(reply.body());
        let text = body(reply.op, reply.error, &mut reader).expect("a complete reply");
        assert_eq!(reader.rest, b"", "trailing bytes after {text:?}");
        Some(text)
    }

    fn call_text(&mut self, request: &Request) -> String {
        self.send(request);
        self.receive_text().unwrap_or_else(|| "closed".to_owned())
    }

    fn events_after_sync(&mut self) -> Vec<String> {
        const KINDS: [&str; 4] = ["created", "deleted", "changed", "children"];
        self.sync();
        let events = self.take_events().into_iter();
        events.map(|event| format!("{} {}", KINDS[event.kind as usize - 1], event.path)).collect()
    }

    #[track_caller]
    fn expect_close(&mut self) {
        assert_eq!(self.connection.receive(TIMEOUT), Err(ReceiveError::Closed));
    }
}

fn body(code: i32, error: i32, reader: &mut Reader) -> Result<String, Truncated> {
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

fn string(reader: &mut Reader) -> Result<String, Truncated> {
    Ok(String::from_utf8_lossy(reader.buffer()?.ok_or(Truncated)?).into_owned())
}

fn names(reader: &mut Reader) -> Result<String, Truncated> {
    let mut names = (0..reader.int()?).map(|_| string(reader)).collect::<Result<Vec<_>, _>>()?;
    names.sort();
    Ok(format!("[{}]", names.join(" ")))
}

/// Returns the version and the number of children of a Stat.
fn stat(reader: &mut Reader) -> Result<(i32, i32), Truncated> {
    let stat = reader.take(68)?;
    Ok((Reader::new(&stat[32..]).int()?, Reader::new(&stat[56..]).int()?))
}
