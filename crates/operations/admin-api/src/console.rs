//! Response types for the web console's overview, charts, znode browser and change history.

use crate::members::ConsoleResponse;
use crate::{MissingMember, OnMember, Session};
use serde::{Deserialize, Serialize};

/// The response of `/api/overview`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    pub version: String,
    pub serving: bool,
    pub mode: String,
    /// Whether the console may change znodes.
    pub edit: bool,
    /// Whether `oxkeeper.endSession.enabled` is set.
    pub ends_sessions: bool,
    /// The URL of ZooKeeper's commands.
    pub commands: String,
    pub uptime_ms: u64,
    pub zxid: String,
    pub nodes: u64,
    pub ephemerals: usize,
    pub data_bytes: i64,
    pub disk_bytes: u64,
    pub snapshot_dir_bytes: u64,
    pub log_dir_bytes: u64,
    pub sessions: usize,
    pub outstanding: u64,
    pub received: u64,
    pub sent: u64,
    /// The watches of all kinds on this server, as in `zk_watch_count`.
    pub watches: usize,
    pub watched_paths: usize,
    pub reads: Latencies,
    pub updates: Latencies,
    pub fsyncs: Latencies,
    pub connection_count: usize,
    pub connections: Vec<Connection>,
    pub busiest: Vec<Namespace>,
    pub busy_paths_on: bool,
    pub busy_paths: Vec<BusyPath>,
    pub members: Vec<Member>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elections: Option<Elections>,
}

/// The response of `/api/consoles`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Consoles {
    /// One for each member that has responded.
    pub consoles: Vec<OnMember<ConsoleResponse>>,
}

/// A distribution of latencies.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Latencies {
    pub count: u64,
    pub sum_ms: i64,
    pub max_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p50_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p95_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p999_ms: Option<i64>,
}

/// A client connection of this server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connection {
    pub address: String,
    pub queued: u64,
    pub received: u64,
    pub sent: u64,
    /// An id, or `none`.
    pub session: String,
    pub last_operation: String,
    pub timeout_ms: i32,
    pub average_ms: i64,
    pub max_ms: i64,
}

/// The totals of a child of the root.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Namespace {
    pub path: String,
    pub reads: u64,
    pub read_bytes: i64,
    pub writes: u64,
    pub write_bytes: i64,
}

/// Requests for a path per second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BusyPath {
    pub path: String,
    pub reads: f64,
    pub writes: f64,
}

/// A configured member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub sid: i64,
    pub address: String,
    pub client: String,
    pub role: String,
    #[serde(rename = "self")]
    pub is_self: bool,
}

/// Election statistics since the server started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Elections {
    pub last_ms: u64,
    pub last_leaderless_ms: u64,
    /// Client connections that stayed open during elections.
    pub kept: u64,
    /// Requests that were resent to a new leader.
    pub handed_on: u64,
}

/// The response of `/api/watches`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Watches {
    /// The number of paths with a watch of any kind on this server.
    pub paths: usize,
    pub watches: Vec<WatchedPath>,
}

/// One of the paths with the most watchers.
#[derive(Clone, Debug, Default, Serialize)]
pub struct WatchedPath {
    pub path: String,
    /// The connections that watch it. One with several kinds of watches counts once.
    pub watchers: usize,
    /// The connections with each kind of watch.
    pub data: usize,
    pub children: usize,
    pub persistent: usize,
    pub recursive: usize,
}

/// The response of `/api/largest`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LargestNodes {
    pub searched: usize,
    /// The limit of `searched`.
    pub most: usize,
    /// Whether the search stayed within that limit.
    pub is_whole: bool,
    /// Whether it skipped znodes that are not world-readable, if there are any, and their subtrees.
    pub omits_protected: bool,
    pub by_data: Vec<LargeNode>,
    pub by_children: Vec<LargeNode>,
}

/// A znode with its number of bytes or children.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LargeNode {
    pub path: String,
    pub size: usize,
}

/// The response of `/api/history`: the last hour of this server.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Timeline {
    pub columns: &'static [&'static str],
    pub interval_ms: u64,
    pub samples: Vec<Sample>,
    pub events: Vec<Incident>,
}

/// A time, and a number for each of [`Timeline::columns`].
pub type Sample = (i64, f64, f64, f64, f64, f64, f64, f64);

/// An election, or a problem.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Incident {
    pub at_ms: i64,
    /// `None` while it lasts.
    pub until_ms: Option<i64>,
    /// The description.
    pub what: String,
}

/// The response to a GET of `/api/node`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Node {
    pub path: String,
    pub may_read: bool,
    pub is_ephemeral: bool,
    pub stat: VisibleStat,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<Encoding>,
    pub data: Option<String>,
    /// Whether `data` is truncated.
    pub is_cut_off: bool,
    pub view: Option<DataView>,
    /// A hex dump of `data`.
    pub hex: Option<String>,
    pub acl: Vec<String>,
    pub child_count: usize,
    /// The number of children that the filter matches.
    pub matching: usize,
    /// How many of those come before `children`.
    pub first: usize,
    pub children: Vec<String>,
    /// One for each of `children`.
    pub child_marks: Vec<ChildMarks>,
}

/// What a child list shows beside a name. Both are false if the ACL hides the child's Stat.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct ChildMarks {
    pub has_children: bool,
    pub is_ephemeral: bool,
}

/// Znode data, decoded for reading.
#[derive(Clone, Debug, Default, Serialize)]
pub struct DataView {
    /// `text`, `json`, `protobuf`, `hbase` or `binary`.
    pub format: &'static str,
    pub text: String,
    /// Whether `text` is truncated.
    pub is_cut_off: bool,
}

/// An object that is empty if the ACL hides the Stat.
#[derive(Clone, Debug, Default, Serialize)]
pub struct VisibleStat {
    #[serde(flatten)]
    pub stat: Option<Stat>,
}

/// The Stat of a znode. Ids are hexadecimal strings, since numbers in a browser have 53 bits.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Stat {
    pub czxid: String,
    pub mzxid: String,
    pub pzxid: String,
    pub ephemeral_owner: String,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub cversion: i32,
    pub acl_version: i32,
    pub data_length: i32,
    pub num_children: i32,
}

/// How the data of a znode are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Encoding {
    Text,
    Base64,
    /// The data are older than the logs.
    #[default]
    Unknown,
}

/// The response to a POST to `/api/node`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct EditResponse {
    pub done: bool,
}

/// The response of `/api/changes`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Changes {
    pub path: String,
    /// The newest first.
    pub changes: Vec<ChangeOrGap>,
    /// The parameter `until` for the next page.
    pub older: Option<String>,
    pub known_since_ms: Option<i64>,
    pub known_since_zxid: Option<String>,
    /// The members that were asked for the clients of these changes, but could not look them up.
    pub missing: Vec<MissingMember>,
}

/// An entry in the history of a znode.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum ChangeOrGap {
    Change(Box<Change>),
    /// Transactions that the logs do not have.
    Gap {
        gap: String,
    },
}

/// A change of a znode. What the caller may not see is `None`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Change {
    pub zxid: String,
    pub time_ms: i64,
    pub operation: &'static str,
    pub is_in_multi: bool,
    /// How the session of an ephemeral znode ended: `closed`, `expired` or `operator`.
    pub with_session: Option<&'static str>,
    pub session: Option<Session>,
    pub address: Option<String>,
    pub identities: Option<Vec<String>>,
    /// The server that the client was connected to; `None` on a standalone server.
    pub member: Option<i64>,
    pub size: Option<usize>,
    pub version: Option<i32>,
    /// Whether an ACL hides the znode's state before or after the change from the caller.
    pub is_hidden: bool,
    pub before: Option<Data>,
    pub after: Option<Data>,
    pub acl_before: Option<Vec<String>>,
    pub acl_after: Option<Vec<String>>,
    /// Lines that begin with `+`, `-` or a space; `@` stands for omitted ones.
    pub difference: Option<Vec<String>>,
}

/// The beginning of a value.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Data {
    pub encoding: Encoding,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
    /// Whether `data` is truncated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_cut_off: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view: Option<DataView>,
}
