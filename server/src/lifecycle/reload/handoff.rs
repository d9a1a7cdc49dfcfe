//! The process-level state that a reload passes to the new binary: inherited file descriptors, the
//! checked zoo.cfg and the previous authentication settings. It is stored as JSON in the `extra`
//! field of the session state that `oxkeeper-replica` exports.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_replica::reload::Connection;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::net::SocketAddr;
use std::os::fd::RawFd;

/// Incremented for incompatible changes: a new required field, or a changed meaning.
pub(super) const VERSION: u32 = 1;

/// Other releases read the keys, so they must not be renamed. A new field must be optional: one
/// that is required would pass the pre-reload check, and stop the server after the exec.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HandoffState {
    pub version: u32,
    /// The zoo.cfg that was checked, in Base64.
    #[serde(rename = "content", default)]
    pub zoo_cfg: Value,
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
    #[serde(rename = "left")]
    pub dropped: Vec<DroppedConnection>,
    /// Client connections that were closed since the reload began, including those in `dropped`.
    #[serde(rename = "closed")]
    pub closed_count: usize,
    /// The previous authentication settings; see `revalidation`.
    #[serde(rename = "terms", default)]
    pub auth_settings: Value,
    /// Pending `endsession` requests.
    #[serde(rename = "endings", default)]
    pub session_terminations: Value,
    /// Warnings to append to the result.
    #[serde(rename = "remarks")]
    pub warnings: Vec<String>,
    /// The content of `/zookeeper/config`.
    pub members: Option<String>,
    /// The description of the last file corruption that was repaired, and the monotonic time of the
    /// repair.
    #[serde(rename = "repaired")]
    pub last_repair: Option<(String, u64)>,
    /// The evidence of a standalone server's health check `digest-mismatch`.
    #[serde(rename = "mismatch")]
    pub digest_mismatch: Option<i64>,
    /// The evidence of the health check `data-replaced`: the time, the zxid of the mismatch, and
    /// the files that were set aside.
    #[serde(rename = "replaced")]
    pub replaced_data: Option<(u64, i64, Vec<String>)>,
    /// The restore point of this server, if a leader's other data has replaced that state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undone_restore: Option<i64>,
    /// The evidence of the health check `disks-lost`: the zxid, and the monotonic time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub possible_loss: Option<(i64, u64)>,
    /// Whether the reader of the server's log has stopped in the middle of a line.
    #[serde(rename = "unfinished_line", default)]
    pub has_unfinished_log_line: bool,
    /// How many lines were dropped since that reader stopped.
    #[serde(rename = "dropped_lines", default)]
    pub dropped_log_lines: u64,
    /// Offsets into the transaction logs, which let recovery skip the records that the snapshot
    /// contains. See [`oxkeeper_store::LogHandoff`].
    #[serde(default)]
    pub logs: String,
    /// Describes the trust store and CRLs to which each [`ChainStatus`] refers; see `tls_export`.
    #[serde(default)]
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

/// The socket, the session id and the peer of a connection that is not preserved.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct DroppedConnection(pub RawFd, pub i64, pub SocketAddr);

impl HandoffState {
    pub(super) fn descriptors(&self) -> impl Iterator<Item = RawFd> {
        let ports = self.ports.iter().map(|(_, fd)| fd);
        let dropped = self.dropped.iter().map(|DroppedConnection(fd, ..)| fd);
        let others = self.locks.iter().chain(&self.listener).chain(self.callers.iter().flatten());
        ports.chain(dropped).chain(others).copied()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are strings")
    }

    /// Returns `None` for corrupt input, or for another version.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok().filter(|state: &Self| state.version == VERSION)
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

    /// Has only the required fields.
    const VERSION_1_STATE: &str = r#"{"callers":[[9],[10]],"closed":2,"content":"YT3/","endings":[],
        "left":[[11,-5,"[::1]:7"]],"listener":3,"locks":[7,8],"paused_ms":20,
        "ports":[["clientPort",6]],"remarks":["x"],"started_ms":10,"terms":{},"version":1,
        "was_serving":true}"#;

    #[test]
    fn every_released_field_keeps_its_key_and_its_form() {
        let state = r#"{"callers":[[9],[]],"closed":2,"content":"YT3/","dropped_lines":4,
            "endings":[],"left":[[11,-5,"[fe80::1%2]:7"]],"listener":3,"locks":[7],"logs":"text",
            "members":"version=1","mismatch":42,"paused_ms":20,"ports":[["clientPort",6]],
            "remarks":["x"],"repaired":["log.1",15],"replaced":[16,41,["log.2"]],"started_ms":10,
            "terms":{},"unfinished_line":true,"version":1,"was_serving":true}"#;
        let mut expected: Value = serde_json::from_str(state).unwrap();
        expected["checked_stores"] = Value::Null;

        let encoded = HandoffState::decode(state.as_bytes()).expect("valid").encode();
        assert_eq!(serde_json::from_slice::<Value>(&encoded).unwrap(), expected);
    }

    #[test]
    fn handoff_version_1_is_decoded_and_corrupt_input_does_not_panic() {
        let handoff_state = HandoffState::decode(VERSION_1_STATE.as_bytes()).expect("valid");
        assert_eq!(from_base64(&handoff_state.zoo_cfg).unwrap(), b"a=\xff");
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
