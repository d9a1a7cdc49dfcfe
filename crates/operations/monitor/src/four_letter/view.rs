//! The server state that four-letter commands print. The server collects only the parts that
//! [`super::Command::view_parts`] lists.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use oxkeeper_java_text::Zone;
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_replica::core::CoreCounts;
pub use oxkeeper_replica::wire::java_address::JavaAddress;
use oxkeeper_zab::{MemberRole, Peer};

use crate::health::Health;
use crate::metrics::{Family, GaugeValues, PathRate, Reading};
use oxkeeper_config::ServerConfig;

/// The trace mask of a fresh server: client requests, server packets, sessions, warnings.
pub const TRACE_MASK_DEFAULT: i64 = 0x132;

/// The data for all four-letter commands.
#[derive(Clone, Default)]
pub struct ServerView<'a> {
    /// Whether the server is serving requests. If not, most commands print only "not currently
    /// serving requests".
    pub serving: bool,
    /// What [`crate::version::full`] gives.
    pub version: &'a str,
    /// For `srvr`, `stat`, `mntr` and `isro`.
    pub mode: Mode,
    /// For `srvr` and `stat`.
    pub statistics: Statistics,
    /// For `cons` and `stat`, in any order.
    pub connections: Vec<ConnectionView>,
    /// For `conf`.
    pub configuration: ConfigurationView,
    /// Bytes of the snapshot directory's files, for `conf` and `dirs`.
    pub data_dir_size_bytes: u64,
    /// Bytes of the log directory's files; the same figure if the directories are one.
    pub log_dir_size_bytes: u64,
    /// For `dump`.
    pub sessions: SessionsView,
    /// For `dump`: each session followed by its paths.
    pub ephemerals: Option<&'a dyn Listing>,
    /// For `dump`: sessions that have ephemerals.
    pub ephemeral_sessions: usize,
    /// For `dump`: connections by the time at which they are closed if silent.
    pub connection_buckets: Vec<ConnectionBucket>,
    /// For `dump`: the zone in which dates are printed.
    pub zone: Option<&'a Zone>,
    /// For `hash`: oldest first.
    pub digests: Vec<DigestView>,
    /// For `wchs`.
    pub watch_summary: WatchSummary,
    /// For `wchp`: each path followed by its sessions.
    pub watches_by_path: Option<&'a dyn Listing>,
    /// For `wchc`: each session followed by its paths.
    pub watches_by_session: Option<&'a dyn Listing>,
    /// For `envi`: what [`super::environment::gather`] gives.
    pub environment: Vec<(&'static str, String)>,
    /// For `busy`: the busiest first.
    pub busy_paths: Vec<PathRate>,
    /// For `gtmk` and `stmk`. For `stmk`, this is the new mask.
    pub trace_mask: i64,
    /// For `mntr`.
    pub metrics: Option<MetricsView<'a>>,
    /// For `hlth` and `mntr`.
    pub health: Option<Health>,
    /// For `ftfl`: what a new connection is offered.
    pub keeper_features: Features,
    /// For `mntr`, on a member of an ensemble.
    pub elections: Option<CoreCounts>,
}

/// The role, as `srvr` and `mntr` print it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// Not part of an ensemble.
    #[default]
    Standalone,
    /// Leads an ensemble.
    Leader,
    /// Follows and votes.
    Follower,
    /// Follows without a vote.
    Observer,
    /// Without quorum, for read-only clients.
    ReadOnly,
}

impl Mode {
    /// The word after `Mode: `.
    pub const fn as_str(self) -> &'static str {
        match self {
            Mode::Standalone => "standalone",
            Mode::Leader => "leader",
            Mode::Follower => "follower",
            Mode::Observer => "observer",
            Mode::ReadOnly => "read-only",
        }
    }
}

/// What `srvr` prints.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Statistics {
    /// Minimum request latency since the last reset, 0 before the first.
    pub latency_min_ms: i64,
    /// Mean latency, rounded as [`crate::metrics::SummaryReading::average`] does.
    pub latency_average_ms: f64,
    /// Maximum latency.
    pub latency_max_ms: i64,
    /// Packets received, including this command.
    pub packets_received: u64,
    /// Packets sent to clients.
    pub packets_sent: u64,
    /// Open connections, this one included.
    pub connections: usize,
    /// Requests admitted and not answered.
    pub outstanding: u64,
    /// The last transaction applied.
    pub zxid: Zxid,
    /// The number of znodes.
    pub nodes: u64,
    /// On a leader: bytes of the last, smallest, largest proposal, -1 before the first.
    pub proposal_sizes: [i64; 3],
}

impl Statistics {
    /// Takes latencies and packet counts from the metrics. The caller fills in the rest.
    pub fn from_reading(reading: &Reading) -> Self {
        Self {
            latency_min_ms: reading.latency.min,
            latency_average_ms: reading.latency.average(),
            latency_max_ms: reading.latency.max,
            packets_received: reading.packets_received,
            packets_sent: reading.packets_sent,
            proposal_sizes: [-1; 3],
            ..Self::default()
        }
    }
}

/// A client connection, as `cons` prints it.
#[derive(Clone, Debug)]
pub struct ConnectionView {
    /// The client's address.
    pub address: SocketAddr,
    /// What Java's selector waits for: 0 nothing (for a four-letter command), 1 read, 4 write, 5
    /// both.
    pub interest_ops: u32,
    /// Whether it was accepted on `secureClientPort`.
    pub is_on_secure_port: bool,
    /// Requests admitted and not answered.
    pub queued: u64,
    /// Packets from the client.
    pub received: u64,
    /// Packets to the client.
    pub sent: u64,
    /// `None` before the session is established.
    pub session: Option<ConnectionSession>,
}

/// A connection's session and statistics. On a new connection and after `crst`, the last operation
/// is `NA`, the last cxid and zxid are -1, and the other statistics are 0.
#[derive(Clone, Debug)]
pub struct ConnectionSession {
    /// The session; 0 counts as none.
    pub id: SessionId,
    /// What [`OpCode::short_name`](oxkeeper_proto::OpCode::short_name) gives.
    pub last_operation: &'static str,
    /// When the connection was made, ms since 1970.
    pub established_ms: i64,
    /// The negotiated timeout.
    pub timeout_ms: i32,
    /// The last non-negative xid of a request. It is -1 before the first, and `cons` then omits it.
    pub last_cxid: i64,
    /// The zxid of the last reply, -1 before the first.
    pub last_zxid: i64,
    /// When the last reply was made, in ms of the monotonic clock.
    pub last_response_ms: i64,
    /// Latency of the last request.
    pub last_latency_ms: i64,
    /// Minimum latency; 0 before the first request.
    pub min_latency_ms: i64,
    /// Mean latency, truncated to a whole number.
    pub average_latency_ms: i64,
    /// Maximum latency.
    pub max_latency_ms: i64,
}

/// What `conf` prints beside the sizes.
#[derive(Clone, Debug, Default)]
pub struct ConfigurationView {
    /// Plaintext port, -1 for none.
    pub client_port: i32,
    /// TLS port, -1 for none.
    pub secure_client_port: i32,
    /// Absolute, `version-2` included.
    pub data_dir: String,
    /// Absolute, `version-2` included.
    pub data_log_dir: String,
    /// Length of a tick.
    pub tick_time_ms: i32,
    /// Connections from one address; 0 for no limit.
    pub max_client_connections: i32,
    /// Minimum session timeout granted.
    pub min_session_timeout_ms: i32,
    /// Maximum session timeout granted.
    pub max_session_timeout_ms: i32,
    /// -1 for the system's default.
    pub client_port_listen_backlog: i32,
    /// `myid`; 0 standalone.
    pub server_id: i64,
    /// The additional lines of an ensemble member; `None` on a standalone server.
    pub quorum: Option<QuorumConfigurationView>,
}

impl ConfigurationView {
    /// Describes a server that listens on `client_port`, and has no TLS port.
    pub fn from_config(config: &ServerConfig, client_port: u16) -> Self {
        // Java prints absolute paths and resolves nothing in them.
        let absolute =
            |path: PathBuf| std::path::absolute(&path).unwrap_or(path).display().to_string();

        Self {
            client_port: i32::from(client_port),
            secure_client_port: -1,
            data_dir: absolute(config.snap_dir()),
            data_log_dir: absolute(config.log_dir()),
            tick_time_ms: config.tick_time_ms as i32,
            max_client_connections: config.clients.max_client_cnxns,
            min_session_timeout_ms: config.clients.min_session_timeout_ms as i32,
            max_session_timeout_ms: config.clients.max_session_timeout_ms as i32,
            client_port_listen_backlog: config.clients.client_port_listen_backlog,
            // Java's standalone server has 0 here, whatever myid says.
            server_id: config.ensemble.as_ref().map_or(0, |ensemble| ensemble.my_id.0),
            quorum: config.ensemble.as_ref().map(|ensemble| QuorumConfigurationView {
                init_limit: ensemble.options.init_limit as i32,
                sync_limit: ensemble.options.sync_limit as i32,
                election_algorithm: 3,
                election_ports: ensemble
                    .own_addresses()
                    .iter()
                    .map(|address| address.election_port)
                    .collect(),
                quorum_ports: ensemble
                    .own_addresses()
                    .iter()
                    .map(|address| address.quorum_port)
                    .collect(),
                observer: ensemble.is_observer,
                membership: None,
            }),
        }
    }
}

/// The lines of `conf` that only an ensemble member has.
#[derive(Clone, Debug)]
pub struct QuorumConfigurationView {
    /// In ticks.
    pub init_limit: i32,
    /// In ticks.
    pub sync_limit: i32,
    /// Always 3, ZooKeeper's number for fast leader election.
    pub election_algorithm: i32,
    /// Ports of this server's election addresses.
    pub election_ports: Vec<u16>,
    /// Ports of this server's quorum addresses.
    pub quorum_ports: Vec<u16>,
    /// Whether this server observes.
    pub observer: bool,
    /// The text of the quorum configuration. A read-only server prints none.
    pub membership: Option<String>,
}

impl QuorumConfigurationView {
    /// Updates the view from the active configuration. If that no longer lists this server, the
    /// previous ports and role are kept.
    pub fn update_from(&mut self, peer: &Peer) {
        let config = peer.config();
        if let Some(own) = config.members.get(&peer.me()) {
            self.election_ports =
                own.addresses.iter().map(|address| address.election_port).collect();
            self.quorum_ports = own.addresses.iter().map(|address| address.quorum_port).collect();
            self.observer = own.role == MemberRole::Observer;
        }
        self.membership = Some(config.to_text());
    }
}

/// Sessions as `dump` prints them.
#[derive(Clone, Debug)]
pub enum SessionsView {
    /// The sessions of a standalone server or a leader, which track when each session expires.
    Tracked {
        /// Sessions of this server only, where `localSessionsEnabled` is set.
        local: Option<Vec<SessionBucket>>,
        /// Sessions of the ensemble.
        global: Vec<SessionBucket>,
    },
    /// The sessions of a learner, which knows only the timeouts of global sessions.
    Learner {
        /// Sessions of this server only, where `localSessionsEnabled` is set.
        local: Option<Vec<SessionBucket>>,
        /// Sessions of the ensemble with their timeouts in ms, in any order.
        global: Vec<(SessionId, i32)>,
    },
}

impl Default for SessionsView {
    fn default() -> Self {
        SessionsView::Tracked { local: None, global: Vec::new() }
    }
}

/// Sessions that expire together.
#[derive(Clone, Debug, Default)]
pub struct SessionBucket {
    /// Ms since 1970.
    pub expires_ms: i64,
    pub sessions: Vec<SessionId>,
}

/// Connections that are closed together if they stay silent.
#[derive(Clone, Debug)]
pub struct ConnectionBucket {
    /// Ms since 1970.
    pub expires_ms: i64,
    /// The connections, with session 0 while they have none.
    pub connections: Vec<(SocketAddr, SessionId)>,
}

/// A line of `hash`.
#[derive(Clone, Copy, Debug)]
pub struct DigestView {
    /// The transaction.
    pub zxid: Zxid,
    /// The tree's digest after it. Java prints a signed number.
    pub digest: i64,
}

/// What `wchs` prints. Data and exists watches count, child watches do not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchSummary {
    /// Open connections that have set a watch. As in ZooKeeper, a connection still counts after its
    /// watches have fired.
    pub connections: usize,
    /// Watched paths.
    pub paths: usize,
    /// Pairs of a connection and a path.
    pub watches: usize,
}

/// For `mntr`.
#[derive(Clone, Copy)]
pub struct MetricsView<'a> {
    /// The counters and summaries.
    pub reading: &'a Reading,
    /// The gauges, which the server sets.
    pub gauges: &'a GaugeValues,
    /// The same metrics under the names of the configured provider; `None` with the default one,
    /// and empty with the provider that has no metrics.
    pub families: Option<&'a [Family]>,
    /// On a member of an ensemble, for example `following - broadcast`.
    pub peer_state: Option<&'a str>,
    /// On an observer: the id of the member that it follows, -1 while there is none.
    pub observer_master_id: Option<i64>,
}

/// A key or a member of a [`Listing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry<'a> {
    Session(SessionId),
    Path(&'a str),
}

/// Paths grouped by session, or sessions grouped by path. It may be too long to be copied.
pub trait Listing {
    /// Calls `each` for every key, and then for each of its members. An error ends the walk.
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result;
}

/// Sessions with their paths.
impl Listing for Vec<(SessionId, Vec<String>)> {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        for (session, paths) in self {
            each(Entry::Session(*session))?;
            for path in paths {
                each(Entry::Path(path))?;
            }
        }
        Ok(())
    }
}

/// Paths with their sessions.
impl Listing for Vec<(String, Vec<SessionId>)> {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        for (path, sessions) in self {
            each(Entry::Path(path))?;
            for session in sessions {
                each(Entry::Session(*session))?;
            }
        }
        Ok(())
    }
}
