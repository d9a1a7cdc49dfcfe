//! The response of `/api/health` and of the four-letter command `hlth`. Times are milliseconds
//! since 1970.

use serde::{Deserialize, Serialize};

/// The health of a server, and of its ensemble as far as it knows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// `well`, `warning` or `critical`.
    pub verdict: String,
    pub summary: String,
    /// `none`, `reads` or `all`.
    pub serving: String,
    pub role: String,
    /// The id of this server; `None` if it is standalone. A server that was removed from the
    /// ensemble has an id, but is not in `members`.
    pub sid: Option<i64>,
    pub leader: Option<i64>,
    /// Whether the server can write to its data directories now, which it must in an election.
    pub is_writable: Option<bool>,
    /// The average duration of the log's fsyncs in the last minute; `None` if there were none.
    pub fsync_ms: Option<f64>,
    pub quorum_certificate: Option<QuorumCertificate>,
    /// `None` without a leader.
    pub sessions: Option<Sessions>,
    /// Omitted by a standalone server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unlisted: Option<Unlisted>,
    /// Omitted if no backup of this server has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<Backups>,
    pub since_ms: i64,
    pub now_ms: i64,
    /// The worst first.
    pub findings: Vec<Finding>,
    pub members: Vec<Member>,
    /// Only a serving leader reports it.
    pub quorum: Option<Quorum>,
    pub ports: Vec<Port>,
}

impl Health {
    /// Reads a response. `None`: the server does not know the command, or does not allow it.
    pub fn read(text: &str) -> Option<Self> {
        serde_json::from_str::<Self>(text).ok().filter(|health| !health.verdict.is_empty())
    }
}

/// How a member treats servers that have no `server.N` line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unlisted {
    /// Whether it admits those that no voter lists, without TLS or SASL.
    pub are_admitted: bool,
    /// The ids of its learners that it does not list, and that TLS or SASL has not authenticated.
    pub learners: Vec<i64>,
}

/// When backups of this server last succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backups {
    pub last_ms: i64,
    /// The last one with `--retain-days`.
    pub scheduled_ms: Option<i64>,
}

/// Whether the other members accept this one's certificate, as they must in an election.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct QuorumCertificate {
    /// Also true without `sslQuorum`.
    pub is_usable: bool,
    /// The certificate's subject and its fault; empty if it is usable.
    pub reason: String,
}

/// Whether a client can resume another's session with the password that follows from its id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sessions {
    /// Whether this server gives new sessions secret passwords.
    pub is_protected: bool,
    /// The server that prevents it; `None` also on a standalone server.
    pub prevented_by: Option<i64>,
    /// Why it does not; empty if it does.
    pub reason: String,
    /// The sessions in this server's tree that accept ZooKeeper's password.
    pub unprotected: u64,
    /// Only a server with `oxkeeper.compatibleWith` reports it.
    pub rollback: Option<Rollback>,
}

/// Whether clients keep their sessions in a rollback to ZooKeeper.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollback {
    pub keeps_sessions: bool,
    /// Why they may not; empty if they do.
    pub reason: String,
    /// The value of `oxkeeper.compatibleWith` with which the server runs.
    pub version: Option<String>,
    /// Whether that version would read no file that was written without the option.
    pub has_snapshot: bool,
    /// Whether the leader has announced that every member runs with the option.
    pub is_set_on_all: bool,
}

/// A failed health check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    pub kind: String,
    /// `note`, `warning` or `critical`.
    pub severity: String,
    pub member: Option<i64>,
    pub since_ms: i64,
    /// The description of the problem.
    pub what: String,
    pub remedy: String,
}

/// A member of the ensemble.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub sid: i64,
    pub is_self: bool,
    /// `up`, `joining`, `missing` or `unknown`. Another member is `up` only while it sends
    /// heartbeats to this server.
    pub state: String,
    /// Whether the election connection to it is open, as it also is to a frozen process.
    pub is_connected: bool,
    pub role: String,
    /// Whether its vote counts, as far as this server knows.
    pub has_vote: bool,
    pub since_ms: i64,
    /// The time of the last message from it, in ms since 1970.
    pub heard_ms: Option<i64>,
    /// Transactions that it has not acknowledged.
    pub behind: Option<u64>,
    /// Whether its configuration has the same voters.
    pub agrees: Option<bool>,
    /// Its quorum address.
    pub address: String,
    /// Its client address; empty if the configuration has none.
    pub client: String,
    /// The TLS address in its `server.N` line; omitted if the line has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub secure_client: String,
}

/// The voters that a leader can count on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Quorum {
    /// What decides whether some voters are a quorum: one of the constants of this type.
    pub rule: String,
    /// The ids of the voters that acknowledge proposals in time, including the leader's.
    pub in_sync: Vec<i64>,
}

impl Quorum {
    /// More than half of the voters are a quorum.
    pub const MAJORITY: &str = "majority";
    /// Votes are counted by groups and weights.
    pub const GROUPS: &str = "groups";
    /// An oracle may let one of two voters continue alone.
    pub const ORACLE: &str = "oracle";
    /// A pending configuration needs a quorum too.
    pub const RECONFIGURATION: &str = "reconfiguration";
    /// A voter is configured with other voters than the leader.
    pub const DISPUTED: &str = "disputed";
}

/// The security settings of a port.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Port {
    pub purpose: String,
    pub port: Option<u16>,
    /// `off`, `optional` or `required`.
    pub tls: String,
    pub needs_certificate: bool,
    /// Whether authentication is required.
    pub needs_login: bool,
    /// The port's TLS and authentication settings as one phrase, for display.
    pub protection: String,
}
