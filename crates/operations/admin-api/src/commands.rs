//! The responses of the commands below `/commands`, with the fields of ZooKeeper 3.9.6.
//!
//! `environment`, `monitor` and `system_properties` are flat maps without fixed keys. A type
//! parameter stands for a map that the server writes while it walks its state, without a copy.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The fields of a command, followed by those that every response has.
#[derive(Clone, Debug, Serialize)]
pub struct Response<'a, T> {
    #[serde(flatten)]
    pub fields: T,
    pub command: &'a str,
    pub error: Option<&'a str>,
}

/// The response of a command that reports an error as its own field, which Java prints first.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CommandError<'a> {
    pub error: &'a str,
    pub command: &'a str,
}

/// `configuration`
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Configuration {
    /// `None` in an error response.
    pub client_port: Option<i32>,
    /// ZooKeeper does not send this field. `top` needs it to identify the server to which this
    /// AdminServer belongs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secure_client_port: Option<i32>,
    pub data_dir: String,
    pub data_log_dir: String,
    pub tick_time: i32,
    pub max_client_cnxns: i32,
    pub min_session_timeout: i32,
    pub max_session_timeout: i32,
    pub server_id: i64,
    pub client_port_listen_backlog: i32,
}

/// `connections`
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connections {
    pub connections: Vec<Connection>,
    pub secure_connections: Vec<Connection>,
}

/// A client connection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connection {
    pub remote_socket_address: String,
    pub interest_ops: u32,
    pub outstanding_requests: i64,
    pub packets_received: i64,
    pub packets_sent: i64,
    /// `stats` omits it.
    #[serde(flatten)]
    pub session: Option<ConnectionSession>,
}

/// The session of a connection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectionSession {
    pub session_id: i64,
    pub last_operation: String,
    pub established: i64,
    pub session_timeout: i32,
    pub last_cxid: i64,
    pub last_zxid: i64,
    pub last_response_time: i64,
    pub last_latency: i64,
    pub min_latency: i64,
    pub avg_latency: i64,
    pub max_latency: i64,
}

/// `dirs`
#[derive(Clone, Debug, Default, Serialize)]
pub struct Dirs {
    pub datadir_size: u64,
    pub logdir_size: u64,
}

/// `dump`
#[derive(Clone, Debug, Default, Serialize)]
pub struct Dump<T> {
    pub expiry_time_to_session_ids: BTreeMap<i64, Vec<i64>>,
    pub session_id_to_ephemeral_paths: T,
}

/// `get_trace_mask` and `set_trace_mask`
#[derive(Clone, Debug, Default, Serialize)]
pub struct TraceMask {
    pub tracemask: i64,
}

/// `hash`
#[derive(Clone, Debug, Default, Serialize)]
pub struct Digests {
    pub digests: Vec<Digest>,
}

/// The digest of the tree after a transaction.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Digest {
    pub zxid: i64,
    pub digest: i64,
    pub digest_version: i32,
}

/// `initial_configuration`
#[derive(Clone, Debug, Default, Serialize)]
pub struct InitialConfiguration<'a> {
    pub initial_configuration: Option<&'a str>,
}

/// `is_read_only`
#[derive(Clone, Debug, Default, Serialize)]
pub struct ReadOnly {
    pub read_only: bool,
}

/// `last_snapshot`
#[derive(Clone, Debug, Default, Serialize)]
pub struct LastSnapshot {
    /// Hexadecimal, without `0x`.
    pub zxid: String,
    /// Seconds since 1970.
    pub timestamp: i64,
}

/// `leader`
#[derive(Clone, Debug, Default, Serialize)]
pub struct Leader<'a> {
    pub is_leader: bool,
    pub leader_id: i64,
    pub leader_ip: &'a str,
}

/// `observers`
#[derive(Clone, Debug, Default, Serialize)]
pub struct Observers<'a> {
    pub synced_observers: usize,
    pub observers: Vec<Observer<'a>>,
}

/// The link of an observer.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Observer<'a> {
    pub remote_socket_address: &'a str,
    pub sid: i64,
    pub established: i64,
    pub queued_packets: u64,
    pub queued_packets_size: u64,
    pub packets_received: u64,
    pub packets_sent: u64,
    pub requests: u64,
    pub last_zxid: i64,
}

/// `restore`
#[derive(Clone, Debug, Default, Serialize)]
pub struct RestoreResponse {
    pub last_zxid: i64,
}

/// `server_stats` and `stats`
#[derive(Clone, Debug, Default, Serialize)]
pub struct Stats<'a> {
    pub version: &'a str,
    pub read_only: bool,
    pub server_stats: ServerStats,
    pub client_response: BufferSizes,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal_stats: Option<BufferSizes>,
    pub node_count: u64,
    /// Only in `stats`.
    #[serde(flatten)]
    pub connections: Option<Connections>,
}

/// The fields of ZooKeeper's class `ServerStats`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ServerStats {
    pub packets_sent: u64,
    pub packets_received: u64,
    pub fsync_threshold_exceed_count: u64,
    pub client_response_stats: BufferSizes,
    pub uptime: u64,
    pub data_dir_size: u64,
    pub log_dir_size: u64,
    pub provider_null: bool,
    pub last_processed_zxid: i64,
    pub outstanding_requests: u64,
    pub server_state: &'static str,
    pub avg_latency: f64,
    pub max_latency: i64,
    pub min_latency: i64,
    pub num_alive_client_connections: usize,
    pub auth_failed_count: u64,
    /// Jackson runs the words of this name and the next together.
    pub non_mtlsremote_conn_count: u64,
    pub non_mtlslocal_conn_count: u64,
}

/// Sizes of messages in bytes; -1 before the first one.
#[derive(Clone, Debug, Default, Serialize)]
pub struct BufferSizes {
    pub last_buffer_size: i64,
    pub min_buffer_size: i64,
    pub max_buffer_size: i64,
}

/// The request body of `shed_connections`.
#[derive(Clone, Debug, Deserialize)]
pub struct ShedRequest {
    /// Accepts any JSON value, so that an invalid percentage and a missing one get different error
    /// messages.
    pub percentage: serde_json::Value,
}

/// `shed_connections`
#[derive(Clone, Debug, Default, Serialize)]
pub struct ShedResponse {
    pub connections_shed: usize,
    pub percentage_requested: u8,
}

/// `voting_view`
#[derive(Clone, Debug, Default, Serialize)]
pub struct VotingView<'a> {
    pub current_config: BTreeMap<i64, Voter<'a>>,
}

/// A member that votes.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Voter<'a> {
    pub server_addresses: &'a [String],
    pub election_addresses: &'a [String],
    pub client_address: &'a str,
    pub learner_type: &'static str,
}

/// `watch_summary`
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WatchSummary {
    pub num_connections: u64,
    pub num_paths: u64,
    pub num_total_watches: u64,
}

/// `watches`
#[derive(Clone, Debug, Default, Serialize)]
pub struct Watches<T> {
    pub session_id_to_watched_paths: T,
}

/// `watches_by_path`
#[derive(Clone, Debug, Default, Serialize)]
pub struct WatchesByPath<T> {
    pub path_to_session_ids: T,
}

/// `zabstate` of a member.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ZabState<'a> {
    pub myid: i64,
    pub is_leader: bool,
    pub quorum_address: Addresses,
    pub election_address: Addresses,
    pub client_address: &'a str,
    pub voting: bool,
    pub last_zxid: String,
    pub zab_epoch: i64,
    pub zab_counter: i64,
    pub zabstate: &'a str,
}

/// `zabstate` of a server that is in no ensemble.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NoZabState {
    pub voting: bool,
    pub zabstate: &'static str,
}

/// Java's `MultipleAddresses`, with a field for each of its getters.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Addresses {
    pub empty: bool,
    pub all_addresses: Vec<String>,
    pub wildcard_addresses: Vec<String>,
    pub all_ports: Vec<u16>,
    pub all_host_strings: Vec<String>,
    pub reachable_address: String,
    pub all_reachable_addresses: Vec<String>,
    pub all_reachable_addresses_or_all: Vec<String>,
    pub reachable_or_one: String,
    pub one: String,
}
