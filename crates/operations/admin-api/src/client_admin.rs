//! Request and response types for inspecting locks (`who`) and removing clients (`disconnect`,
//! `endsession`). HTTP and the client port return the same responses.

use crate::{MissingMember, OnMember, Session};
use serde::{Deserialize, Serialize};

/// A request on the client port; see [`oxkeeper_proto::admin_rpc`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum ClientAdminRequest {
    /// Returns [`Who`].
    Who { path: String },
    /// Closes the connections of a session or an address. Returns [`ClosedConnections`].
    Disconnect { target: String },
    /// Closes a session. Returns [`ClosedConnections`].
    End {
        target: String,
        /// Whether to do so without waiting until the client has noticed.
        #[serde(default)]
        now: bool,
    },
    /// Returns [`HasEnded`].
    HasEnded { target: String },
}

/// Who holds a lock, who waits for it, and who watches it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Who {
    pub path: String,
    /// In the order of their sequence numbers. Persistent contenders for the lock are included.
    pub ephemerals: Vec<Owner>,
    /// Includes those that are not listed, but no [persistent](Owner::is_persistent) contender.
    pub ephemeral_count: usize,
    pub watchers: Vec<Watcher>,
    /// `None` if the command line has read the tree of a server that does not know `who`.
    pub watch_count: Option<usize>,
    pub may_see_all: Option<bool>,
    pub missing: Vec<MissingMember>,
}

/// A znode with the client that owns it. What the caller may not see is `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Owner {
    /// `holder`, `waiter` or `owner`.
    pub role: String,
    pub path: String,
    pub sequence: Option<u64>,
    pub session: Option<Session>,
    pub age_ms: Option<i64>,
    /// `None` if that is unknown.
    pub is_connected: Option<bool>,
    pub member: Option<i64>,
    pub address: Option<String>,
    pub identities: Option<Vec<String>>,
    pub connected_ms: Option<i64>,
    /// The server that opened the session. Only the command line adds it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opened_on: Option<u8>,
}

impl Owner {
    /// Returns whether the znode is known to have no session. `session` is also `None` if the Stat
    /// is hidden from the caller, but then `age_ms` is `None` too.
    pub fn is_persistent(&self) -> bool {
        self.session.is_none() && self.age_ms.is_some()
    }
}

/// A watch with its client.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Watcher {
    #[serde(flatten)]
    pub client: OnMember<Connection>,
    pub path: String,
    /// `data`, `children`, `persistent` or `recursive`.
    pub kind: String,
}

/// The client at the other end of a connection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connection {
    pub session: Option<Session>,
    pub address: String,
    pub identities: Vec<String>,
    pub connected_ms: i64,
}

/// The connections that were closed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClosedConnections {
    pub closed: Vec<OnMember<Connection>>,
    pub closed_count: u64,
    pub missing: Vec<MissingMember>,
    /// Only if a session is to be closed.
    #[serde(flatten)]
    pub ending: Option<TerminationStatus>,
}

/// The progress of closing a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminationStatus {
    pub session: Session,
    pub has_ended: bool,
    pub within_ms: u64,
    /// Whether the client is notified before its ephemerals are deleted.
    pub is_told_first: bool,
}

/// Whether a session is closed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HasEnded {
    pub has_ended: bool,
}
