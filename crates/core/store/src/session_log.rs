//! A side log of session metadata that the transaction log lacks: client addresses, identities, and
//! who closed a session. `oxkeeper history` uses it to attribute changes.
//!
//! The entries lie beside the logs, in [`names::SESSIONS`] and its predecessor
//! [`names::OLD_SESSION_LOG`]. A server never depends on them, so they are not fsynced, and one
//! that cannot be written is lost. This file has the format. [`Queue`] and [`Writer`] write it,
//! [`SessionLogIndex`] reads it, and [`mirror()`] copies it into a backup.
//!
//! ```text
//! oxkeeper.sessions 1 <a number that no other file has>
//! <Adler-32 of the rest> <session> <milliseconds since 1970> <activity> <its fields>
//! ```
//! A line with a wrong checksum or an unknown activity is skipped. In fields, `%`, spaces and
//! control characters are escaped as in URLs.
//!
//! [`names::SESSIONS`]: crate::names::SESSIONS
//! [`names::OLD_SESSION_LOG`]: crate::names::OLD_SESSION_LOG

mod index;
mod mirror;
mod queue;
mod writer;

pub use index::SessionLogIndex;
pub use mirror::mirror;
pub use queue::Queue;
pub use writer::{FILE_BYTES, Writer};

use oxkeeper_proto::{SessionId, Zxid};
use std::io::Write as _;
use std::net::SocketAddr;

/// Fields are truncated to this length, since clients choose them.
const MAX_FIELD_BYTES: usize = 256;
/// The length of a line's checksum in hexadecimal digits, with the space after it.
const SUM_BYTES: usize = 9;
/// The length of the session id, which follows the checksum.
const SESSION_BYTES: usize = 16;

/// Something that has happened to a session on one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionLogEntry {
    /// The session.
    pub session: SessionId,
    /// Milliseconds since 1970, by the clock of that server.
    pub time_ms: i64,
    /// What has happened.
    pub activity: SessionActivity,
}

/// The event that a [`SessionLogEntry`] records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionActivity {
    /// A connection has opened or resumed the session.
    Connected(Client),
    /// The connection has proved a further identity. All of them are listed.
    Identified(Client),
    /// The client has asked to close the session.
    Closed,
    /// A connection was closed, but not the session.
    Disconnected {
        /// The address of its client.
        address: SocketAddr,
        /// The zxid of its last reply. The field is optional, and old records lack it.
        last_zxid: Option<Zxid>,
    },
    /// An operator has ended the session.
    Ended {
        /// The name of the operator; may be empty.
        by: String,
    },
}

/// The other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// Its address.
    pub address: SocketAddr,
    /// The client's identities, each as scheme and user, such as `digest:alice`. Password hashes
    /// are never included.
    pub identities: Vec<String>,
}

impl Client {
    /// An entry has no more identities than this.
    pub const MAX_IDENTITIES: usize = 8;
}

impl SessionLogEntry {
    /// Appends the entry as a line.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let Self { session, time_ms, activity } = self;

        // The zeros are a placeholder for the checksum. Writing to a vector cannot fail.
        let _ = write!(out, "00000000 {:016x} {time_ms} ", session.0);
        let _ = match activity {
            SessionActivity::Connected(client) => write!(out, "connected {}", client.address),
            SessionActivity::Identified(client) => write!(out, "identified {}", client.address),
            SessionActivity::Closed => write!(out, "closed"),
            SessionActivity::Disconnected { address, .. } => write!(out, "disconnected {address}"),
            SessionActivity::Ended { .. } => write!(out, "ended"),
        };
        match activity {
            SessionActivity::Connected(client) | SessionActivity::Identified(client) => {
                for identity in client.identities.iter().take(Client::MAX_IDENTITIES) {
                    push_field(out, identity);
                }
            }
            SessionActivity::Ended { by } => push_field(out, by),
            SessionActivity::Disconnected { last_zxid: Some(zxid), .. } => {
                let _ = write!(out, " {zxid}");
            }
            SessionActivity::Closed | SessionActivity::Disconnected { .. } => {}
        }

        let sum = simd_adler32::adler32(&&out[start + SUM_BYTES..]);
        let _ = write!(&mut out[start..], "{sum:08x}");
        out.push(b'\n');
    }

    /// Parses a line without its newline; `None` if it is corrupt, or of a later version.
    pub fn decode(line: &[u8]) -> Option<Self> {
        let (sum, rest) = std::str::from_utf8(line).ok()?.split_once(' ')?;
        if u32::from_str_radix(sum, 16).ok()? != simd_adler32::adler32(&rest.as_bytes()) {
            return None;
        }

        let mut fields = rest.split(' ').skip(1);
        let time_ms = fields.next()?.parse().ok()?;
        let activity = match fields.next()? {
            name @ ("connected" | "identified") => {
                let address = fields.next()?.parse().ok()?;
                let identities =
                    fields.take(Client::MAX_IDENTITIES).map(parse_field).collect::<Option<_>>()?;
                let client = Client { address, identities };
                if name == "connected" {
                    SessionActivity::Connected(client)
                } else {
                    SessionActivity::Identified(client)
                }
            }
            "closed" => SessionActivity::Closed,
            "disconnected" => SessionActivity::Disconnected {
                address: fields.next()?.parse().ok()?,
                last_zxid: fields.next().and_then(Zxid::from_hex),
            },
            "ended" => SessionActivity::Ended { by: parse_field(fields.next()?)? },
            _ => return None,
        };
        Some(Self { session: session_of(line)?, time_ms, activity })
    }
}

/// Returns the session of a line without checking the line.
fn session_of(line: &[u8]) -> Option<SessionId> {
    let digits = std::str::from_utf8(line.get(SUM_BYTES..SUM_BYTES + SESSION_BYTES)?).ok()?;
    u64::from_str_radix(digits, 16).ok().map(|id| SessionId(id as i64))
}

/// Returns the complete lines of a file with their offsets.
fn lines(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', bytes).map(move |end| {
        let line = (start, &bytes[start..end]);
        start = end + 1;
        line
    })
}

/// Appends a space and the escaped text, truncated to [`MAX_FIELD_BYTES`] at a character boundary.
fn push_field(out: &mut Vec<u8>, text: &str) {
    out.push(b' ');
    let end = (0..=MAX_FIELD_BYTES).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0);
    for byte in text[..end].bytes() {
        if byte <= b' ' || matches!(byte, b'%' | 0x7f) {
            let _ = write!(out, "%{byte:02x}");
        } else {
            out.push(byte);
        }
    }
}

fn parse_field(escaped: &str) -> Option<String> {
    let mut parts = escaped.split('%');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        text.push(u8::from_str_radix(digits, 16).ok().filter(u8::is_ascii)?.into());
        text.push_str(rest);
    }
    (text.len() <= MAX_FIELD_BYTES).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(identities: &[&str]) -> Client {
        let identities = identities.iter().map(|&identity| identity.to_owned()).collect();
        Client { address: "[fe80::1%2]:40000".parse().unwrap(), identities }
    }

    fn line(activity: SessionActivity) -> (SessionLogEntry, Vec<u8>) {
        let note = SessionLogEntry { session: SessionId(-2), time_ms: 1_795_405_532_000, activity };
        let mut line = Vec::new();
        note.encode(&mut line);
        assert_eq!(line.pop(), Some(b'\n'));
        (note, line)
    }

    #[test]
    fn entries_escape_special_characters_and_detect_corruption() {
        for activity in [
            SessionActivity::Connected(client(&[])),
            SessionActivity::Identified(client(&[
                "x509:CN=a b,O=ü",
                "digest:\n00 %41\t\u{1b}[2J",
                "super:",
            ])),
            SessionActivity::Closed,
            SessionActivity::Disconnected { address: client(&[]).address, last_zxid: None },
            SessionActivity::Disconnected {
                address: client(&[]).address,
                last_zxid: Some(Zxid(42)),
            },
            SessionActivity::Ended { by: String::new() },
            SessionActivity::Ended { by: "digest:root from 10.0.0.7".to_owned() },
        ] {
            let (note, line) = line(activity);
            assert!(line.iter().all(|byte| *byte >= b' '));
            assert_eq!(SessionLogEntry::decode(&line), Some(note));
            for at in 0..line.len() {
                let mut changed = line.clone();
                changed[at] ^= 1;
                assert_eq!(
                    (SessionLogEntry::decode(&changed), SessionLogEntry::decode(&line[..at])),
                    (None, None)
                );
            }
        }
    }

    #[test]
    fn oversized_identity_lists_are_truncated() {
        let long = format!("a{}", "ü".repeat(5000));
        let (_, line) = line(SessionActivity::Identified(client(&[long.as_str(); 100])));
        let expected = SessionActivity::Identified(client(&[&long[..255]; Client::MAX_IDENTITIES]));
        assert_eq!(SessionLogEntry::decode(&line).map(|note| note.activity), Some(expected));
    }

    /// Later versions must read these bytes.
    #[test]
    fn session_log_format_1_is_parsed() {
        let line =
            b"232410fb 0100001234560000 1795405532000 identified 10.0.0.7:51000 digest:a%20b";
        let address = "10.0.0.7:51000".parse().unwrap();
        let activity = SessionActivity::Identified(Client {
            address,
            identities: vec!["digest:a b".to_owned()],
        });
        let session = SessionId(0x0100_0012_3456_0000);
        assert_eq!(
            SessionLogEntry::decode(line),
            Some(SessionLogEntry { session, time_ms: 1_795_405_532_000, activity })
        );
    }
}
