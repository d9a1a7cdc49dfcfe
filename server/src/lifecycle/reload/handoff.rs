//! The process-level state that a reload passes to the new binary: inherited file descriptors, the
//! checked zoo.cfg and the previous authentication settings. It is stored as JSON in the `extra`
//! field of the session state that `oxkeeper-replica` exports.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_monitor::health::ReplacedData;
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_replica::reload::Connection;
use oxkeeper_store::LogHandoff;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::os::fd::RawFd;

/// Incremented for incompatible changes: a new required field, or a changed meaning.
pub(super) const VERSION: u32 = 1;

#[derive(Debug, Default, PartialEq)]
pub(super) struct HandoffState {
    /// The zoo.cfg that was checked.
    pub zoo_cfg: Option<Vec<u8>>,
    /// The wall clock time at which the process started, before any reload.
    pub started_ms: i64,
    /// When the server stopped reading requests, on the monotonic clock.
    pub paused_ms: u64,
    /// Whether the old binary was serving. If so, the reload succeeds only once the new binary
    /// serves.
    pub was_serving: bool,
    /// The listening sockets, each with the option that configures it.
    pub ports: Vec<(String, RawFd)>,
    /// The lock files of the data directories.
    pub locks: Vec<RawFd>,
    /// The socket for `oxkeeper reload`.
    pub listener: Option<RawFd>,
    /// The connections of waiting `oxkeeper reload` commands. The first list waits for the result
    /// of this reload. The second connected after it began, and waits for the next one.
    pub callers: [Vec<RawFd>; 2],
    /// Connections that are not preserved. They are still passed on, so that the new binary can
    /// close them in an orderly way. If the exec closed them, unread input would cause a TCP reset,
    /// which destroys the last replies.
    pub dropped: Vec<DroppedConnection>,
    /// Client connections that were closed since the reload began, including those in `dropped`.
    pub closed_count: usize,
    /// The previous authentication settings; see `revalidation`.
    pub auth_settings: Value,
    /// Pending `endsession` requests.
    pub session_terminations: Value,
    /// Warnings to append to the result.
    pub warnings: Vec<String>,
    /// The content of `/zookeeper/config`. Oxkeeper 0.2.0 does not pass it.
    pub members: Option<String>,
    /// The description of the last file corruption that was repaired, and the monotonic time of the
    /// repair.
    pub last_repair: Option<(String, u64)>,
    /// The evidence of a standalone server's health check `digest-mismatch`.
    pub digest_mismatch: Option<Zxid>,
    /// The evidence of the health check `data-replaced`.
    pub replaced_data: Option<ReplacedData>,
    /// Whether the reader of the server's log has stopped in the middle of a line.
    pub has_unfinished_log_line: bool,
    /// How many lines were dropped since that reader stopped.
    pub dropped_log_lines: u64,
    /// Offsets into the transaction logs, which let recovery skip the records that the snapshot
    /// contains. Releases up to 0.3.0 pass none.
    pub logs: LogHandoff,
    /// Describes the trust store and CRLs to which each [`ChainStatus`] refers; see `tls_export`.
    pub checked_stores: Value,
}

/// The result of validating a TLS client's certificate chain. Its number is the first byte of the
/// connection's TLS state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChainStatus {
    Unchecked = 0,
    Trusted = 1,
    Untrusted = 2,
}

impl ChainStatus {
    pub(super) fn validated(is_trusted: bool) -> Self {
        if is_trusted { Self::Trusted } else { Self::Untrusted }
    }

    pub(super) fn from_byte(byte: u8) -> Option<Self> {
        [Self::Unchecked, Self::Trusted, Self::Untrusted].into_iter().find(|it| *it as u8 == byte)
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct DroppedConnection {
    pub fd: RawFd,
    pub session: SessionId,
    pub peer: SocketAddr,
}

impl HandoffState {
    pub(super) fn descriptors(&self) -> impl Iterator<Item = RawFd> {
        let ports = self.ports.iter().map(|(_, fd)| fd);
        let dropped = self.dropped.iter().map(|dropped| &dropped.fd);
        let others = self.locks.iter().chain(&self.listener).chain(self.callers.iter().flatten());
        ports.chain(dropped).chain(others).copied()
    }

    /// Serialises the state as JSON. Other releases read the keys, so they must not be renamed.
    pub(super) fn encode(&self) -> Vec<u8> {
        let dropped =
            self.dropped.iter().map(|it| json!([it.fd, it.session.0, it.peer.to_string()]));
        let replaced =
            self.replaced_data.as_ref().map(|it| (it.replaced_ms, it.mismatch.0, &it.set_aside));

        let handoff_state = json!({
            "version": VERSION,
            "content": self.zoo_cfg.as_deref().map(to_base64),
            "started_ms": self.started_ms,
            "paused_ms": self.paused_ms,
            "was_serving": self.was_serving,
            "ports": self.ports,
            "locks": self.locks,
            "listener": self.listener,
            "callers": self.callers,
            "left": dropped.collect::<Vec<_>>(),
            "closed": self.closed_count,
            "terms": self.auth_settings,
            "endings": self.session_terminations,
            "remarks": self.warnings,
            "members": self.members,
            "repaired": self.last_repair,
            "mismatch": self.digest_mismatch.map(|zxid| zxid.0),
            "replaced": replaced,
            "unfinished_line": self.has_unfinished_log_line,
            "dropped_lines": self.dropped_log_lines,
            "logs": self.logs.to_text(),
            "checked_stores": self.checked_stores,
        });
        handoff_state.to_string().into_bytes()
    }

    /// Returns `None` for corrupt input, or for another version.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut handoff_state: Value = serde_json::from_slice(bytes).ok()?;
        let handoff_state = handoff_state
            .as_object_mut()
            .filter(|all| all.get("version") == Some(&json!(VERSION)))?;
        macro_rules! field {
            ($name:literal) => {
                serde_json::from_value(handoff_state.remove($name).unwrap_or_default()).ok()?
            };
        }

        let dropped: Vec<(RawFd, i64, SocketAddr)> = field!("left");
        let dropped = dropped.into_iter().map(|(fd, id, peer)| DroppedConnection {
            fd,
            session: SessionId(id),
            peer,
        });
        let logs: Option<String> = field!("logs");
        let unfinished_line: Option<bool> = field!("unfinished_line");
        let dropped_lines: Option<u64> = field!("dropped_lines");
        let mismatch: Option<i64> = field!("mismatch");
        let replaced: Option<(u64, i64, Vec<String>)> = field!("replaced");
        let replaced_data = replaced.map(|(replaced_ms, mismatch, set_aside)| ReplacedData {
            replaced_ms,
            mismatch: Zxid(mismatch),
            set_aside,
        });

        Some(Self {
            zoo_cfg: from_base64(&field!("content")),
            started_ms: field!("started_ms"),
            paused_ms: field!("paused_ms"),
            was_serving: field!("was_serving"),
            ports: field!("ports"),
            locks: field!("locks"),
            listener: field!("listener"),
            callers: field!("callers"),
            dropped: dropped.collect(),
            closed_count: field!("closed"),
            auth_settings: field!("terms"),
            session_terminations: field!("endings"),
            warnings: field!("remarks"),
            members: field!("members"),
            last_repair: field!("repaired"),
            digest_mismatch: mismatch.map(Zxid),
            replaced_data,
            has_unfinished_log_line: unfinished_line.unwrap_or(false),
            dropped_log_lines: dropped_lines.unwrap_or(0),
            logs: LogHandoff::parse(&logs.unwrap_or_default()),
            checked_stores: field!("checked_stores"),
        })
    }
}

/// Encodes a connection's file descriptor and a timestamp.
pub(super) fn encode_socket(fd: RawFd, start_ms: u64) -> Vec<u8> {
    [&fd.to_be_bytes()[..], &start_ms.to_be_bytes()].concat()
}

pub(super) fn decode_socket(bytes: &[u8]) -> Option<(RawFd, u64)> {
    let (fd, rest) = bytes.split_first_chunk()?;
    Some((RawFd::from_be_bytes(*fd), u64::from_be_bytes(*rest.first_chunk()?)))
}

/// Marks a TLS connection with a feature that no binary without TLS import knows, so that such a
/// binary closes it. The check cannot rule one out: the file may be replaced after it has run.
pub(super) const TLS_FEATURE: u32 = 1 << 31;

/// Removes and returns a connection's TLS state, which follows the socket in its `extra` field.
pub(super) fn take_tls_state(connection: &mut Connection) -> Option<Vec<u8>> {
    const SOCKET_BYTES: usize = size_of::<RawFd>() + size_of::<u64>();
    if connection.keeper_features & TLS_FEATURE == 0 {
        return None;
    }

    connection.keeper_features &= !TLS_FEATURE;
    let socket_bytes = SOCKET_BYTES.min(connection.extra.len());
    Some(connection.extra.split_off(socket_bytes))
}

pub(super) fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

pub(super) fn from_base64(text: &Value) -> Option<Vec<u8>> {
    STANDARD.decode(text.as_str()?).ok()
}

/// Returns the elements of a JSON array, and none for any other value.
pub(super) fn as_array(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A running server of any earlier release may write this.
    const VERSION_1_STATE: &str = r#"{"callers":[[9],[10]],"closed":2,"content":"YT3/","endings":[],
        "left":[[11,-5,"[::1]:7"]],"listener":3,"locks":[7,8],"paused_ms":20,
        "ports":[["clientPort",6]],"remarks":["x"],"started_ms":10,"terms":{},"version":1,
        "was_serving":true}"#;

    #[test]
    fn handoff_version_1_is_decoded_and_corrupt_input_does_not_panic() {
        let handoff_state = HandoffState::decode(VERSION_1_STATE.as_bytes()).expect("valid");
        assert_eq!(handoff_state.zoo_cfg.as_deref(), Some(&b"a=\xff"[..]));
        assert_eq!(handoff_state.descriptors().collect::<Vec<_>>(), [6, 11, 7, 8, 3, 9, 10]);
        assert_eq!(HandoffState::decode(&handoff_state.encode()), Some(handoff_state));
        assert_eq!(HandoffState::decode(VERSION_1_STATE.replace(":1,", ":2,").as_bytes()), None);
        for at in 0..VERSION_1_STATE.len() {
            assert_eq!(HandoffState::decode(&VERSION_1_STATE.as_bytes()[..at]), None);
            for byte in *b"-9\"[{ " {
                let mut corrupt = VERSION_1_STATE.as_bytes().to_vec();
                corrupt[at] = byte;
                HandoffState::decode(&corrupt);
            }
        }
    }
}
