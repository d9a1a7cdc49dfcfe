//! The session state needed to reconnect, and the timers derived from the session timeout.
//!
//! As in the C client, the read timeout is 2/3 of the session timeout, a ping is sent after 1/3
//! without other traffic, and the back-off after all servers have failed is 1/60.

use crate::operation::{begin_frame, finish_frame};
use crate::{Options, Password};
use oxkeeper_proto::{Reader, SessionId, Write};

const PROTOCOL_VERSION: i32 = 0;

/// The shortest pause after all servers have failed: a session timeout of 0 is allowed and must not
/// make a busy loop.
const MIN_BACKOFF_MS: u64 = 10;

#[derive(Debug)]
pub(super) struct Session {
    pub id: SessionId,
    pub password: Password,
    /// The session timeout: the requested one until the first handshake, then the negotiated one.
    pub timeout_ms: u64,
    /// Whether a read-write server has granted the session. Only such a session is resumed, because
    /// the ids that a read-only server assigns are unknown to all other servers.
    is_confirmed: bool,
    /// Whether the current server is read-only.
    pub is_read_only: bool,
    /// zxid of the newest reply. A server that is behind it refuses the session.
    pub last_zxid: i64,
}

impl Session {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            id: options.session,
            password: options.password,
            timeout_ms: u64::try_from(options.session_timeout_ms).unwrap_or(0),
            is_confirmed: options.session != SessionId::NONE,
            is_read_only: false,
            last_zxid: 0,
        }
    }

    /// Returns the session to ask a server for; [`SessionId::NONE`] for a new one.
    pub(super) fn id_to_resume(&self) -> SessionId {
        if self.is_confirmed { self.id } else { SessionId::NONE }
    }

    /// Stores the session id, password and timeout from the server's response.
    pub(super) fn establish(&mut self, response: ConnectResponse) {
        self.is_confirmed |= !response.is_read_only;
        self.id = response.session;
        self.password = response.password;
        self.timeout_ms = response.timeout_ms;
        self.is_read_only = response.is_read_only;
    }

    /// Returns how long a server may be silent.
    pub(super) fn read_timeout_ms(&self) -> u64 {
        self.timeout_ms * 2 / 3
    }

    /// Returns how long a server gets to answer: the session timeout, shared among all addresses.
    pub(super) fn connect_timeout_ms(&self, addresses: usize) -> u64 {
        (self.timeout_ms / addresses.max(1) as u64).max(1)
    }

    /// Returns how long the client may be silent.
    pub(super) fn ping_interval_ms(&self) -> u64 {
        self.timeout_ms / 3
    }

    /// Returns the pause after all servers have failed.
    pub(super) fn retry_backoff_ms(&self) -> u64 {
        (self.timeout_ms / 60).max(MIN_BACKOFF_MS)
    }

    /// Appends the first frame of a connection.
    pub(super) fn push_connect_request(&self, can_be_read_only: bool, out: &mut Vec<u8>) {
        let at = begin_frame(out);
        out.int(PROTOCOL_VERSION);
        out.long(self.last_zxid);
        out.int(i32::try_from(self.timeout_ms).unwrap_or(i32::MAX));
        out.long(self.id_to_resume().0);
        out.buffer(Some(&self.password));
        out.boolean(can_be_read_only);
        finish_frame(out, at).expect("a connect request has 45 bytes");
    }
}

/// What a server grants.
pub(super) struct ConnectResponse {
    /// The negotiated session timeout; 0 if the server has sent 0 or a negative value.
    pub timeout_ms: u64,
    pub session: SessionId,
    password: Password,
    is_read_only: bool,
}

impl ConnectResponse {
    /// Reads the answer to a connect request; `None` when it is something else.
    pub(super) fn read(frame: &[u8]) -> Option<Self> {
        let mut r = Reader::new(frame);
        let _protocol_version = r.int().ok()?;
        let timeout_ms = u64::try_from(r.int().ok()?).unwrap_or(0);
        let session = SessionId(r.long().ok()?);
        let password = r.buffer().ok()?.unwrap_or_default();
        let password = if password.is_empty() { [0; 16] } else { password.try_into().ok()? };

        // Servers before 3.4 do not send this flag.
        let is_read_only = r.boolean().unwrap_or(false);
        Some(Self { timeout_ms, session, password, is_read_only })
    }
}
