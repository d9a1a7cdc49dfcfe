//! The AdminServer's `/commands`: those of ZooKeeper 3.9.6, plus `shed_connections` from 3.10.
//!
//! This module lists the commands and the data that each one prints. The server crate checks
//! permissions and performs their side effects.

use oxkeeper_proto::Zxid;

use crate::four_letter::{ServerView, ViewParts};

/// The error while the server does not answer requests.
pub const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

macro_rules! commands {
    ($($variant:ident $names:expr;)*) => {
        /// A command of the AdminServer. ZooKeeper's Administrator's Guide describes each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum AdminCommand { $($variant,)* }

        impl AdminCommand {
            /// All commands, sorted by their first names.
            pub const ALL: &'static [AdminCommand] = &[$(AdminCommand::$variant,)*];

            /// Returns the name and its aliases.
            #[must_use]
            pub const fn names(self) -> &'static [&'static str] {
                match self { $(AdminCommand::$variant => &$names,)* }
            }
        }
    };
}

commands! {
    Configuration ["configuration", "conf", "config"];
    ConnectionStatReset ["connection_stat_reset", "crst"];
    Connections ["connections", "cons"];
    Dirs ["dirs"];
    Dump ["dump"];
    Environment ["environment", "env", "envi"];
    GetTraceMask ["get_trace_mask", "gtmk"];
    Hash ["hash"];
    InitialConfiguration ["initial_configuration", "icfg"];
    IsReadOnly ["is_read_only", "isro"];
    LastSnapshot ["last_snapshot", "lsnp"];
    Leader ["leader", "lead"];
    Monitor ["monitor", "mntr"];
    ObserverConnectionStatReset ["observer_connection_stat_reset", "orst"];
    Observers ["observers", "obsr"];
    Restore ["restore", "rest"];
    Ruok ["ruok"];
    ServerStats ["server_stats", "srvr"];
    SetTraceMask ["set_trace_mask", "stmk"];
    ShedConnections ["shed_connections", "shed"];
    Snapshot ["snapshot", "snap"];
    StatReset ["stat_reset", "srst"];
    Stats ["stats", "stat"];
    SystemProperties ["system_properties", "sysp"];
    VotingView ["voting_view"];
    WatchSummary ["watch_summary", "wchs"];
    Watches ["watches", "wchc"];
    WatchesByPath ["watches_by_path", "wchp"];
    ZabState ["zabstate"];
}

use AdminCommand as C;

impl AdminCommand {
    /// Returns the command with this name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|command| command.names().contains(&name))
    }

    /// Returns the name that responses carry.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.names()[0]
    }

    /// Whether the command needs a server that answers requests.
    #[must_use]
    pub const fn requires_serving(self) -> bool {
        !matches!(
            self,
            C::Environment
                | C::GetTraceMask
                | C::Monitor
                | C::SetTraceMask
                | C::SystemProperties
                | C::ZabState
        )
    }

    /// Whether the user needs all permissions on `/`.
    #[must_use]
    pub const fn requires_auth(self) -> bool {
        matches!(self, C::Snapshot | C::Restore | C::ShedConnections)
    }

    /// Whether the method is POST.
    #[must_use]
    pub const fn requires_post(self) -> bool {
        matches!(self, C::Restore | C::ShedConnections)
    }

    /// Whether the command changes anything, at least a counter.
    #[must_use]
    pub const fn has_side_effects(self) -> bool {
        matches!(
            self,
            C::ConnectionStatReset
                | C::ObserverConnectionStatReset
                | C::Restore
                | C::SetTraceMask
                | C::ShedConnections
                | C::Snapshot
                | C::StatReset
        )
    }

    /// Returns the parts of the view that the command prints.
    #[must_use]
    pub const fn view_parts(self) -> ViewParts {
        let statistics = matches!(self, C::ServerStats | C::Stats);
        ViewParts {
            connections: matches!(self, C::Connections | C::Stats),
            statistics: statistics || matches!(self, C::ZabState),
            configuration: matches!(self, C::Configuration),
            directory_sizes: statistics || matches!(self, C::Dirs),
            sessions: matches!(self, C::Dump),
            digests: matches!(self, C::Hash),
            watch_summary: matches!(self, C::WatchSummary),
            watches_by_path: matches!(self, C::WatchesByPath),
            watches_by_session: matches!(self, C::Watches),
            environment: matches!(self, C::Environment | C::SystemProperties),
            metrics: statistics || matches!(self, C::Monitor),
            busy_paths: false,
            keeper_features: false,
            health: matches!(self, C::Monitor),
        }
    }
}

/// Everything that commands print.
#[derive(Clone)]
pub struct AdminView<'a> {
    /// The parts that four-letter commands print, too.
    pub server: &'a ServerView<'a>,
    /// The ensemble, as a member sees it; `None` on a standalone server.
    pub quorum: Option<&'a QuorumView>,
    /// The text of zoo.cfg with masked secrets; `None` on a member, as in Java.
    pub initial_configuration: Option<&'a str>,
    /// The properties that are set, with masked secrets.
    pub properties: &'a [(String, String)],
    /// Zxid of the newest snapshot, and when it was written, in seconds since 1970.
    pub last_snapshot: Option<(Zxid, i64)>,
    /// Time since the server began to answer requests.
    pub uptime_ms: u64,
    /// Difference between the monotonic clock, in which Java prints expiry times, and the wall
    /// clock.
    pub monotonic_offset_ms: i64,
}

/// The ensemble, as a member sees it.
#[derive(Clone, Debug, Default)]
pub struct QuorumView {
    /// This server's id.
    pub my_id: i64,
    /// Whether this server is the leader.
    pub is_leader: bool,
    /// The leader's id; -1 without a leader.
    pub leader_id: i64,
    /// The leader's host; empty without a leader.
    pub leader_host: String,
    /// `election`, `discovery`, `synchronization` or `broadcast`.
    pub zab_state: String,
    /// Whether this server votes in the active configuration.
    pub is_voting: bool,
    /// Host and port of each of this server's quorum addresses.
    pub quorum_addresses: Vec<(String, u16)>,
    /// Host and port of each of this server's election addresses.
    pub election_addresses: Vec<(String, u16)>,
    /// This server's client address, `host:port`.
    pub client_address: String,
    /// The members that vote.
    pub voters: Vec<MemberView>,
    /// The observers that replicate from this server.
    pub observers: Vec<ObserverView>,
}

/// A member that votes.
#[derive(Clone, Debug, Default)]
pub struct MemberView {
    /// Its server id.
    pub sid: i64,
    /// `host:port`.
    pub server_addresses: Vec<String>,
    /// `host:port`.
    pub election_addresses: Vec<String>,
    /// `host:port`; empty if it has none.
    pub client_address: String,
    /// Whether the role is printed as `observer`. ZooKeeper prints a role even for voters.
    pub is_observer: bool,
}

/// What the AdminServer shows about the connection of a learner.
#[derive(Clone, Copy, Debug, Default)]
pub struct LearnerTraffic {
    /// When it connected, in milliseconds since 1970.
    pub established_ms: i64,
    /// Packets that have not been sent yet.
    pub queued_packets: u64,
    pub queued_bytes: u64,
    /// Packets from the learner since it was synchronised.
    pub received: u64,
    pub sent: u64,
    /// Client requests that the learner has forwarded.
    pub requests: u64,
    /// The zxid in the last packet that was sent or queued.
    pub last_zxid: Zxid,
}

/// An observer that is connected here.
#[derive(Clone, Debug, Default)]
pub struct ObserverView {
    /// In the form of Java's socket addresses: `/127.0.0.1:36996`.
    pub remote_address: String,
    /// Its server id.
    pub sid: i64,
    /// Statistics of its connection.
    pub traffic: LearnerTraffic,
}
