//! The process-level state that a reload passes to the new binary: inherited file descriptors, the
//! checked zoo.cfg and the previous authentication settings. It is stored as JSON in the `extra`
//! field of the session state that `oxkeeper-replica` exports.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_proto::SessionId;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::os::fd::RawFd;

/// Incremented for incompatible changes: a new required field, or a changed meaning.
pub const VERSION: u32 = 1;

#[derive(Debug, Default, PartialEq)]
pub struct HandoffState {
    /// The zoo.cfg that was checked.
    pub content: Option<Vec<u8>>,
    /// The wall clock time at which the process started, before any reload.
    pub started_ms: i64,
    /// Since when no request has been read, by the monotonic clock.
    pub paused_ms: u64,
    /// Whether the server has served, so that the new one is expected to.
    pub was_serving: bool,
    /// Listening sockets, by option.
    pub ports: Vec<(String, RawFd)>,
    pub locks: Vec<RawFd>,
    /// The socket for `oxkeeper reload`.
    pub listener: Option<RawFd>,
    /// The `oxkeeper reload` commands that wait for this reload, and for the next one.
    pub callers: [Vec<RawFd>; 2],
    /// Connections that are not preserved. The new binary closes them: the exec would do it with a
    /// reset, which destroys the last replies.
    pub left: Vec<DroppedConnection>,
    /// Client connections that were closed since the reload began, including those in `left`.
    pub closed: usize,
    /// The previous authentication settings; see `revalidation`.
    pub terms: Value,
    /// Pending `endsession` requests.
    pub endings: Value,
    /// Warnings to append to the result.
    pub remarks: Vec<String>,
    /// The content of `/zookeeper/config`. Oxkeeper 0.2.0 does not pass it.
    pub members: Option<String>,
    /// The damage to the files that was repaired last, and when.
    pub repaired: Option<(String, u64)>,
}

#[derive(Debug, PartialEq)]
pub struct DroppedConnection {
    pub number: RawFd,
    pub session: SessionId,
    pub peer: SocketAddr,
}

impl HandoffState {
    pub fn descriptors(&self) -> impl Iterator<Item = RawFd> {
        let ports = self.ports.iter().map(|(_, number)| number);
        let left = self.left.iter().map(|left| &left.number);
        let own = self.locks.iter().chain(&self.listener).chain(self.callers.iter().flatten());
        ports.chain(left).chain(own).copied()
    }

    pub fn encode(&self) -> Vec<u8> {
        let left = self.left.iter().map(|it| json!([it.number, it.session.0, it.peer.to_string()]));
        let parcel = json!({
            "version": VERSION,
            "content": self.content.as_deref().map(to_base64),
            "started_ms": self.started_ms,
            "paused_ms": self.paused_ms,
            "was_serving": self.was_serving,
            "ports": self.ports,
            "locks": self.locks,
            "listener": self.listener,
            "callers": self.callers,
            "left": left.collect::<Vec<_>>(),
            "closed": self.closed,
            "terms": self.terms,
            "endings": self.endings,
            "remarks": self.remarks,
            "members": self.members,
            "repaired": self.repaired,
        });
        parcel.to_string().into_bytes()
    }

    /// Returns `None` for anything that [`Self::encode`] has not made.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut parcel: Value = serde_json::from_slice(bytes).ok()?;
        let parcel =
            parcel.as_object_mut().filter(|all| all.get("version") == Some(&json!(VERSION)))?;
        macro_rules! field {
            ($name:literal) => {
                serde_json::from_value(parcel.remove($name).unwrap_or_default()).ok()?
            };
        }
        let left: Vec<(RawFd, i64, SocketAddr)> = field!("left");
        let left = left.into_iter().map(|(number, id, peer)| DroppedConnection {
            number,
            session: SessionId(id),
            peer,
        });
        Some(Self {
            content: from_base64(&field!("content")),
            started_ms: field!("started_ms"),
            paused_ms: field!("paused_ms"),
            was_serving: field!("was_serving"),
            ports: field!("ports"),
            locks: field!("locks"),
            listener: field!("listener"),
            callers: field!("callers"),
            left: left.collect(),
            closed: field!("closed"),
            terms: field!("terms"),
            endings: field!("endings"),
            remarks: field!("remarks"),
            members: field!("members"),
            repaired: field!("repaired"),
        })
    }
}

/// Encodes a connection's file descriptor and a timestamp.
pub fn encode_socket(number: RawFd, begun_ms: u64) -> Vec<u8> {
    [&number.to_be_bytes()[..], &begun_ms.to_be_bytes()].concat()
}

pub fn decode_socket(bytes: &[u8]) -> Option<(RawFd, u64)> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((RawFd::from_be_bytes(*number), u64::from_be_bytes(*rest.first_chunk()?)))
}

pub fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

pub fn from_base64(text: &Value) -> Option<Vec<u8>> {
    STANDARD.decode(text.as_str()?).ok()
}

/// Returns the elements of a JSON array, and none for any other value.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A running server of any earlier release may write this.
    const OF_VERSION_1: &str = r#"{"callers":[[9],[10]],"closed":2,"content":"YT3/","endings":[],
        "left":[[11,-5,"[::1]:7"]],"listener":3,"locks":[7,8],"paused_ms":20,
        "ports":[["clientPort",6]],"remarks":["x"],"started_ms":10,"terms":{},"version":1,
        "was_serving":true}"#;

    #[test]
    fn handoff_version_1_is_decoded_and_corrupt_input_does_not_panic() {
        let parcel = HandoffState::decode(OF_VERSION_1.as_bytes()).expect("valid");
        assert_eq!(parcel.content.as_deref(), Some(&b"a=\xff"[..]));
        assert_eq!(parcel.descriptors().collect::<Vec<_>>(), [6, 11, 7, 8, 3, 9, 10]);
        assert_eq!(HandoffState::decode(&parcel.encode()), Some(parcel));
        assert_eq!(HandoffState::decode(OF_VERSION_1.replace(":1,", ":2,").as_bytes()), None);
        for at in 0..OF_VERSION_1.len() {
            assert_eq!(HandoffState::decode(&OF_VERSION_1.as_bytes()[..at]), None);
            for byte in *b"-9\"[{ " {
                let mut damaged = OF_VERSION_1.as_bytes().to_vec();
                damaged[at] = byte;
                HandoffState::decode(&damaged);
            }
        }
    }
}
