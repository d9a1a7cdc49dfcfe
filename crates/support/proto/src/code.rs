//! Numbers of the protocol: error codes, permissions and event types.

macro_rules! error_codes {
    ($($(#[$doc:meta])* $name:ident = $value:literal, $text:literal;)*) => {
        impl ErrorCode {
            $($(#[$doc])* pub const $name: ErrorCode = ErrorCode($value);)*

            /// Returns the name that ZooKeeper prints, if the code is a known one.
            pub const fn name(self) -> Option<&'static str> {
                Some(match self.0 {
                    $($value => $text,)*
                    _ => return None,
                })
            }
        }
    };
}

/// The result of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ErrorCode(pub i32);

error_codes! {
    /// Success.
    OK = 0, "OK";
    /// The server has failed.
    SYSTEM_ERROR = -1, "SystemError";
    /// In a failed multi, an operation after the one that has failed.
    RUNTIME_INCONSISTENCY = -2, "RuntimeInconsistency";
    /// The database is inconsistent.
    DATA_INCONSISTENCY = -3, "DataInconsistency";
    /// The connection was lost. Only clients report this.
    CONNECTION_LOSS = -4, "ConnectionLoss";
    /// The request cannot be decoded.
    MARSHALLING_ERROR = -5, "MarshallingError";
    /// The server does not support the operation.
    UNIMPLEMENTED = -6, "Unimplemented";
    /// The server has not answered in time. Only clients report this.
    OPERATION_TIMEOUT = -7, "OperationTimeout";
    /// An argument is invalid.
    BAD_ARGUMENTS = -8, "BadArguments";
    /// The session is unknown.
    UNKNOWN_SESSION = -12, "UnknownSession";
    /// The new configuration has no quorum of members that have caught up.
    NEW_CONFIG_NO_QUORUM = -13, "NewConfigNoQuorum";
    /// Another reconfiguration is in progress.
    RECONFIG_IN_PROGRESS = -14, "ReconfigInProgress";
    /// No error by itself. Errors from here on concern single requests.
    API_ERROR = -100, "APIError";
    /// The znode does not exist.
    NO_NODE = -101, "NoNode";
    /// The ACL does not allow the operation.
    NO_AUTH = -102, "NoAuth";
    /// The znode has another version.
    BAD_VERSION = -103, "BadVersion";
    /// The parent is ephemeral.
    NO_CHILDREN_FOR_EPHEMERALS = -108, "NoChildrenForEphemerals";
    /// The znode exists already.
    NODE_EXISTS = -110, "NodeExists";
    /// The znode has children.
    NOT_EMPTY = -111, "NotEmpty";
    /// The session has expired.
    SESSION_EXPIRED = -112, "SessionExpired";
    /// The callback is invalid. Only clients report this.
    INVALID_CALLBACK = -113, "InvalidCallback";
    /// The ACL is invalid.
    INVALID_ACL = -114, "InvalidACL";
    /// Authentication has failed.
    AUTH_FAILED = -115, "AuthFailed";
    /// The session has moved to another server.
    SESSION_MOVED = -118, "SessionMoved";
    /// A read-only server was asked for a write.
    NOT_READ_ONLY = -119, "NotReadOnly";
    /// A local session cannot have ephemeral znodes.
    EPHEMERAL_ON_LOCAL_SESSION = -120, "EphemeralOnLocalSession";
    /// The client has no such watch.
    NO_WATCHER = -121, "NoWatcher";
    /// The request has timed out. Only clients report this.
    REQUEST_TIMEOUT = -122, "RequestTimeout";
    /// Reconfigurations are disabled.
    RECONFIG_DISABLED = -123, "ReconfigDisabled";
    /// The server requires SASL authentication.
    SESSION_CLOSED_REQUIRE_SASL_AUTH = -124, "SessionClosedRequireSaslAuth";
    /// The write exceeds a hard quota.
    QUOTA_EXCEEDED = -125, "QuotaExceeded";
    /// The server is overloaded.
    THROTTLED_OP = -127, "ThrottledOp";
}

/// The kind of a watch event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum EventType {
    /// The znode was created.
    NodeCreated = 1,
    /// The znode was deleted.
    NodeDeleted = 2,
    /// The data of the znode was set.
    NodeDataChanged = 3,
    /// A child of the znode was created or deleted.
    NodeChildrenChanged = 4,
}

/// State of the session in all watch events: connected.
pub const STATE_SYNC_CONNECTED: i32 = 3;

/// Permissions in an entry of an ACL.
pub mod perms {
    /// Permission to read data, children and ACL.
    pub const READ: i32 = 1;
    /// Permission to set data.
    pub const WRITE: i32 = 2;
    /// Permission to create children.
    pub const CREATE: i32 = 4;
    /// Permission to delete children.
    pub const DELETE: i32 = 8;
    /// Permission to set the ACL.
    pub const ADMIN: i32 = 16;
    /// All permissions.
    pub const ALL: i32 = 31;
    /// The letter of each permission, in zkCli's order.
    pub const LETTERS: [(char, i32); 5] =
        [('c', CREATE), ('d', DELETE), ('r', READ), ('w', WRITE), ('a', ADMIN)];

    /// Formats permissions as letters.
    pub fn letters(bits: i32) -> String {
        LETTERS.iter().filter(|(_, bit)| bits & bit != 0).map(|(letter, _)| *letter).collect()
    }
}
