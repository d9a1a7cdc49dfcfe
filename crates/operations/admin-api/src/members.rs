//! The admin RPC between servers. A server uses it to list or disconnect clients of the other
//! servers on behalf of an operator.
//!
//! The sender has already checked the operator's permissions. An unknown request is answered with
//! `null`.

use crate::Session;
use crate::client_admin::Connection;
use crate::clients::{Usage, Watch};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// A request of another member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum Request {
    /// Returns whether the member serves clients, as a bare boolean.
    Serving,
    /// Returns the member's time, as a bare number of milliseconds since 1970.
    Time,
    /// Returns the fingerprint of the member's session secret, as a bare number.
    SecretFingerprint,
    Heaviest(Heaviest),
    Client(Client),
    Lock(Lock),
    Disconnect(Disconnect),
    Close(Close),
    Authors(Authors),
    Console(Console),
}

/// Asks where the member serves its console.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Console {}

/// The response to [`Console`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsoleResponse {
    /// `None` if the console is disabled, or its port is not configured.
    pub port: Option<u16>,
    /// `None` if the AdminServer listens on all addresses.
    pub address: Option<IpAddr>,
    pub requires_https: bool,
}

/// Asks for [`Clients`](crate::clients::Clients).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Heaviest {}

/// Asks for the connection of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    pub session: Session,
}

/// The response to [`Client`]. It is empty if the member has no such connection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<Usage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watches: Option<Vec<Watch>>,
}

/// Asks for the connections of a lock's holder and waiters, and for the watchers of its znodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lock {
    pub path: String,
    /// Whether the watchers of `path`, and recursive ones above it, are wanted.
    pub itself: bool,
    /// The sessions whose connections are wanted.
    pub sessions: Vec<i64>,
    /// The children whose watchers are wanted.
    pub names: Vec<String>,
}

/// The response to [`Lock`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LockResponse {
    pub owners: Vec<Connection>,
    pub watchers: Vec<LockWatcher>,
    pub watch_count: usize,
}

/// A watch. Its path is not repeated, since it may be long.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LockWatcher {
    pub client: Connection,
    pub kind: String,
    /// An index into [`Lock::names`].
    pub child: Option<usize>,
    /// Without `child`, the watched path is this many bytes of [`Lock::path`].
    pub length: usize,
}

/// Closes the connections of a session, or those from a host or from one of its ports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disconnect {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<Session>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// A session whose connection is not closed: the operator's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub except: Option<i64>,
    /// How long the session is banned from resuming.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bar_ms: Option<u64>,
}

/// The response to [`Disconnect`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DisconnectResponse {
    /// The first of the `count` closed connections.
    pub closed: Vec<Connection>,
    pub count: u64,
    /// The longest session timeout among them.
    pub timeout_ms: i32,
    /// Whether the client has tried to resume its banned session.
    pub has_returned: bool,
    /// Whether the session is local to this member.
    pub is_local: bool,
    /// Whether the member accepts client connections.
    pub takes_clients: bool,
}

/// Closes a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Close {
    pub session: Session,
}

/// The response to [`Close`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CloseResponse {
    pub error: Option<String>,
}

/// Asks for the connections that may have made these transactions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Authors {
    pub transactions: Vec<Transaction>,
}

/// A transaction of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Transaction {
    pub session: Session,
    pub zxid: i64,
    pub time_ms: i64,
    /// Whether an expiry or an operator has ended the session, so that no connection got a reply.
    pub ends_session: bool,
}

/// The response to [`Authors`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthorsResponse {
    /// For each transaction, the last connection of its session that had begun on this member.
    pub connections: Vec<Option<SessionConnection>>,
    /// The reason why the member cannot look up the connections.
    pub error: Option<String>,
}

/// A connection that may have made a transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionConnection {
    pub since_ms: i64,
    /// `None` if the connection had ended before the transaction.
    pub client: Option<Author>,
    /// Whether the connection got a reply with the transaction's zxid or a later one, which shows
    /// that the client was still using the connection. `None` if the last reply is unknown, as
    /// after a crash of the server.
    pub is_confirmed: Option<bool>,
}

/// A client, with the identities that it had at the time of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Author {
    pub address: String,
    pub identities: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client_admin::{ClientAdminRequest, ClosedConnections};
    use crate::to_line;
    use serde::de::DeserializeOwned;

    fn round_trip<T: Serialize + DeserializeOwned>(text: &str) -> String {
        to_line(&serde_json::from_str::<T>(text).expect(text))
    }

    #[test]
    fn rpc_messages_are_compatible_with_release_0_2_0() {
        for text in [
            r#"{"ask":"serving"}"#,
            r#"{"ask":"heaviest"}"#,
            r#"{"ask":"client","session":"0xff00000000000001"}"#,
            r#"{"ask":"lock","itself":true,"names":["a"],"path":"/l","sessions":[-7]}"#,
            r#"{"ask":"disconnect","bar_ms":20000,"session":"0x1"}"#,
            r#"{"ask":"disconnect","except":5,"host":"::1","port":7}"#,
            r#"{"ask":"close","session":"0x1"}"#,
        ] {
            assert_eq!(round_trip::<Request>(text), text);
        }
        let nulls = r#"{"ask":"disconnect","except":null,"host":null,"port":null,"session":"0x1"}"#;
        assert_eq!(round_trip::<Request>(nulls), r#"{"ask":"disconnect","session":"0x1"}"#);
        for text in
            [r#"{"ask":"end","now":true,"target":"1"}"#, r#"{"ask":"has_ended","target":"1"}"#]
        {
            assert_eq!(round_trip::<ClientAdminRequest>(text), text);
        }
        for text in [
            r#"{"closed":[{"address":"[::1]:7","connected_ms":1,"identities":[],"member":null,"session":null}],"closed_count":1,"missing":[]}"#,
            r#"{"closed":[],"closed_count":0,"has_ended":false,"is_told_first":true,"missing":[],"session":"0x1","within_ms":9}"#,
        ] {
            assert_eq!(round_trip::<ClosedConnections>(text), text);
        }
        assert_eq!(round_trip::<ClientResponse>(r#"{"of_a_later_release":1}"#), "{}");
        assert!(serde_json::from_str::<CloseResponse>("null").is_err());
        assert!(serde_json::from_str::<Request>(r#"{"ask":"of_a_later_release"}"#).is_err());
    }
}
