//! The results of a history search: changes, gaps in the transaction logs, and session metadata.

pub use oxkeeper_proto::owner::Kind;
use oxkeeper_proto::{AclList, ErrorCode, SessionId, Zxid};
use oxkeeper_store::session_log::{Client, SessionLogEntry};
pub use oxkeeper_store::walk::{Cause, Gap, TxnPosition};
use std::sync::Arc;

/// The memory of an ACL entry without its scheme and id, roughly.
const ACL_ENTRY_BYTES: usize = 72;

/// One finding of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// A transaction, or a part of one.
    Event(Event),
    /// Transactions that the files do not have.
    Gap(Gap),
    /// An entry of a server's session log for the session in the query.
    SessionLogEntry(SessionLogEntry),
}

/// A change of one znode, or of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Its transaction, which may have further events.
    pub zxid: Zxid,
    /// Milliseconds since 1970, by the clock of the leader.
    pub time_ms: i64,
    /// The session of the transaction; [`SessionId::NONE`] for the server itself.
    pub session: SessionId,
    /// The address and identities of the session's connection at that time, if a session log has
    /// them.
    pub client: Option<Arc<Client>>,
    /// What was done.
    pub action: Action,
    /// The znode; empty for an event of a session.
    pub path: String,
    /// Whether it is a part of a multi.
    pub is_in_multi: bool,
    /// The length of the new data, if the event sets data.
    pub size: Option<usize>,
    /// The znode just before the event; `None` for a create, or if its old value is unknown.
    pub before: Option<Value>,
    /// The znode just after; `None` for a delete.
    pub after: Option<Value>,
}

/// See [`Event::action`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A znode was created.
    Create(Kind),
    /// A znode's data were set.
    SetData {
        /// The new data version.
        version: i32,
    },
    /// The members of the ensemble were changed, which sets `/zookeeper/config`.
    Reconfig,
    /// A znode's ACL was set.
    SetAcl {
        /// The new version of the ACL.
        version: i32,
    },
    /// A client has deleted a znode.
    Delete,
    /// The server has deleted an empty container or an expired TTL node.
    Reap,
    /// An ephemeral znode was deleted with its session.
    DeleteWithSession(CloseReason),
    /// A session was opened.
    Open {
        /// Its timeout.
        timeout_ms: i32,
    },
    /// A session has ended.
    End(CloseReason),
    /// A write or a whole multi has failed. The log does not have the path.
    Refused(ErrorCode),
}

impl Action {
    /// Returns ZooKeeper's name of the operation.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create(_) => "create",
            Self::SetData { .. } => "setData",
            Self::Reconfig => "reconfig",
            Self::SetAcl { .. } => "setACL",
            Self::Delete | Self::DeleteWithSession(_) => "delete",
            Self::Reap => "deleteContainer",
            Self::Open { .. } => "createSession",
            Self::End(_) => "closeSession",
            Self::Refused(_) => "error",
        }
    }
}

/// Why a session has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// Its client has closed it.
    Closed,
    /// A client has closed the session on a connection that had resumed it. That may be the
    /// session's own client, or the `endsession` command.
    ClosedAfterResume,
    /// Its client was silent for the timeout.
    Expired,
    /// This operator has ended it. The name may be empty.
    Operator(String),
}

impl CloseReason {
    /// Returns its name in JSON output.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Closed | Self::ClosedAfterResume => "closed",
            Self::Expired => "expired",
            Self::Operator(_) => "operator",
        }
    }
}

/// What a znode held at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Value {
    /// Its data.
    pub data: Data,
    /// Its ACL; `None` if it is unknown. It has the hashes of `digest` users.
    pub acl: Option<AclList>,
}

/// See [`Value::data`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Data {
    /// The query did not ask for data, or the data were written before the oldest usable file.
    #[default]
    Unknown,
    /// The client has passed null.
    Null,
    /// The bytes.
    Bytes(Arc<[u8]>),
}

impl Data {
    pub(crate) fn of(bytes: Option<&[u8]>) -> Self {
        bytes.map_or(Self::Null, |bytes| Self::Bytes(bytes.into()))
    }

    /// Returns the bytes, or `None` if they are unknown. Null data gives an empty slice.
    pub fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Unknown => None,
            Self::Null => Some(&[]),
            Self::Bytes(bytes) => Some(bytes),
        }
    }
}

impl Value {
    /// Estimates the memory of the data and the ACL. Parts that are shared with other values are
    /// counted in full.
    pub(crate) fn memory_bytes(&self) -> usize {
        let entries = self.acl.iter().flat_map(|acl| acl.iter());
        let acl_bytes: usize =
            entries.map(|entry| ACL_ENTRY_BYTES + entry.scheme.len() + entry.id.len()).sum();
        self.data.bytes().map_or(0, <[u8]>::len) + acl_bytes
    }
}
