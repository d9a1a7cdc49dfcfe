//! Server health, computed in one place so that probes, `status`, the console and the log agree.
//!
//! The server collects [`Facts`], and [`assess`] turns them into a [`Health`]. Each health check
//! that fails adds a [`Finding`] with a severity and a remedy.

mod assess;
pub mod certificates;
pub mod clickhouse;
mod facts;
mod kerberos;
mod ports;
mod quorum_tls;
mod text;
mod units;

pub use assess::connections::ReachedLimit;
pub use assess::disk_errors::{DiskErrors, DiskWrite};
pub use assess::duplicate_ids::DuplicateId;
pub use assess::former_member::{FORMER_MEMBER_REMEDY, former_member_message};
pub use assess::pauses::RecentPauses;
pub use assess::refused_backups::RefusedBackup;
pub use assess::refused_clients::{OversizedRequests, SessionAhead};
pub use assess::replaced_data::ReplacedData;
pub use assess::security::{HOSTNAME_REMEDY, JAAS_REMEDY, hostname_mismatch_text};
pub use assess::server_lines::AnnouncedConfig;
pub use assess::unserved_ports::UnservedPort;
pub use assess::{HealthHistory, assess};
pub use facts::{
    ClockFacts, DirectoryProblem, EnsembleFacts, Facts, FileCorruption, FsyncFacts, LearnerLag,
    Limit, OwnLag, PeerContact, Repair, ServiceFacts, Usage,
};
pub use kerberos::KerberosProblem;
pub use ports::{Port, PortTls};
pub use quorum_tls::TlsMismatch;
pub use text::format_time;

use oxkeeper_admin_api::health::Quorum;
use oxkeeper_zab::Sid;

macro_rules! kinds {
    ($($variant:ident $name:literal $meaning:literal;)*) => {
        /// The health checks. Findings of equal severity are listed in this order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind { $(#[doc = $meaning] $variant,)* }

        impl Kind {
            /// All health checks.
            pub const ALL: &'static [Kind] = &[$(Kind::$variant,)*];

            /// Returns the name in JSON and in labels of metrics.
            pub const fn name(self) -> &'static str {
                match self { $(Kind::$variant => $name,)* }
            }
        }
    };
}

kinds! {
    Stopping        "stopping"       "The server is shutting down.";
    Starting        "starting"       "The server is loading its data.";
    FilesCorrupt    "files-damaged"  "Files needed for recovery were removed, corrupted, moved or \
                                      made inaccessible while the server was running.";
    DigestMismatch  "digest-mismatch" "This server's data does not match the digest in its log, or another member's.";
    DiskFull        "disk-full"      "The transaction log disk is full.";
    ReactorStalled  "reactor-stalled" "A client I/O thread is stalled.";
    WritesStalled   "writes-stalled" "Writes are stalled.";
    QuorumTls       "quorum-tls"     "This server and a voter disagree about quorum TLS.";
    VoteWaits       "vote-waits"     "This server is new, and withholds its vote while a voter is \
                                      missing, is not heard or belongs to another ensemble.";
    HistoryGap      "history-gap"    "The member has lost transactions, and has no vote.";
    VoteUncounted   "vote-uncounted" "A quorum needs a voter whose vote does not count.";
    HistoryDiffers  "history-differs" "The leader lacks transactions that this server has \
                                       committed.";
    EpochPromised   "epoch-promised" "This server has accepted a later epoch than the leader's.";
    LeaderUnreachable "leader-unreachable" "The elected server does not answer on its quorum \
                                            port, or grants no lease.";
    LinkRefused     "link-refused"   "The leader closes this server's quorum connections.";
    AddressDiffers  "address-differs" "A later configuration has this member at another address.";
    AwaitingDisk    "awaiting-disk"  "This server cannot vote until its transaction log is \
                                      flushed.";
    Membership      "membership"     "An empty server waits for all voters, or `oxkeeper.autoReconfig` for other servers or for DNS.";
    NoQuorum        "no-quorum"      "Too few voters are connected to elect a leader.";
    Electing        "electing"       "A leader election is in progress, or the server has just started.";
    CatchingUp      "catching-up"    "The member is being synchronised, or waits as a leader for others that are.";
    ReadOnly        "read-only"      "Without a leader, only clients that accept old data are served.";
    MemberFiles     "member-files"   "A standalone server runs on the data directory of an ensemble member.";
    MemberMissing   "member-missing" "Another server is unreachable.";
    MemberOutside   "member-outside" "Another server is running but cannot join the ensemble.";
    MemberIncompatible "member-incompatible" "A member on ZooKeeper keeps failing to catch up with this leader.";
    MemberBehind    "member-behind"  "A follower or observer has replication lag.";
    NonVoter        "non-voter"      "This server follows the leader, but has no vote.";
    MemberDiffers   "member-differs" "The configuration of another member has other voters or ports, or another session secret.";
    MemberAddress   "member-address" "Only a wildcard is known as the address of another member.";
    DuplicateId     "duplicate-id"   "A server at an unlisted address claims the id of a running member, and is refused.";
    PortUnserved    "port-unserved"  "A configured port is not served.";
    OutputBacklog   "output-backlog" "Unsent replies and events exceed their memory budget.";
    LogStalled      "log-stalled"    "The reader of the server's log has stopped, so lines are dropped.";
    ConnectionLimit "connection-limit" "`maxClientCnxns` or `maxCnxns` refuses clients.";
    ClientAhead     "client-ahead"   "A session is refused because it has seen a later zxid.";
    BackupRefused   "backup-refused" "The AdminServer has refused `snapshot` or `restore` to a caller without a right to all data.";
    DataReplaced    "data-replaced"  "This server has replaced its data after a digest mismatch.";
    DisksLost       "disks-lost"     "A quorum of voters has joined without data, so writes may be lost.";
    DiskErrors      "disk-errors"    "Snapshots or other writes to a data directory fail.";
    SlowSyncs       "slow-syncs"     "Transaction log fsyncs are slow.";
    ProcessPaused   "process-paused" "The process repeatedly gets no CPU time.";
    Clock           "clock"          "The clock was set, or differs from the leader's.";
    Certificate     "certificate"    "A certificate or CRL expires soon or is invalid, or its \
                                      file cannot be loaded.";
    CertificateHost "certificate-host" "A server's certificate does not match its hostname.";
    UnenforcedSecurity      "protection"     "A security setting is configured but not enforced.";
    SaslUnconfigured "sasl-unconfigured" "SASL authentication fails because the JAAS section is missing.";
    Kerberos        "kerberos"       "A keytab or `krb5.conf` is unusable, or a ticket cannot be \
                                      renewed.";
    Autocreate      "autocreate"     "`db.autocreate=true` overrides the checks for lost data.";
    KeeperZnodes    "keeper-znodes"  "The tree has znodes of ClickHouse Keeper, which make ClickHouse hang.";
    NewerData       "newer-data"     "The version in `oxkeeper.compatibleWith` cannot use the tree or the log.";
    Elections       "elections"      "The leader changes frequently.";
    DiskLow         "disk-low"       "A disk is nearly full.";
    InodesLow       "inodes-low"     "A disk has few inodes left.";
    Memory          "memory"         "The memory of the container is nearly used up.";
    Descriptors     "descriptors"    "Few file descriptors are left.";
    ChildList       "child-list"     "A list of children is nearly too long for Java's client.";
    ReplySize       "reply-size"     "A reply was nearly too long for Java's client.";
    DataSize        "data-size"      "The data of a znode are near `jute.maxbuffer`.";
    RequestSize     "request-size"   "A request was near `jute.maxbuffer`, or several exceeded it.";
    SequenceCounter "sequence-counter" "The counter of sequential children is near 2^31.";
    VersionCounter  "version-counter" "The version of a znode is near 2^31.";
    Ephemerals      "ephemerals"     "A session has nearly as many ephemeral znodes as it may.";
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Transient; needs no action.
    Note,
    /// Somebody should look at it: the next failure may stop the service.
    Warning,
    /// Clients are not served as they should be.
    Critical,
}

/// Which requests this server answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Serving {
    /// Nothing: connections are closed.
    None,
    /// Reads.
    Reads,
    /// Reads and writes.
    All,
}

/// A server's role, as `status` and the console show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisplayRole {
    /// Not part of an ensemble.
    Standalone,
    /// Leads, or is about to.
    Leader,
    /// Follows, or is about to.
    Follower,
    /// Observes, or is about to.
    Observer,
    /// Has no leader, and serves reads.
    ReadOnly,
    /// Looks for a leader.
    Looking,
}

/// A failed health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The check that failed.
    pub kind: Kind,
    /// How bad it is.
    pub severity: Severity,
    /// The other member that it is about.
    pub member: Option<Sid>,
    /// Distinguishes the finding from others of its kind, for example by a path. It is never shown.
    pub subject: String,
    /// When the problem began, ms since 1970.
    pub since_ms: i64,
    /// What is wrong: begins in lower case, without a full stop.
    pub message: String,
    /// What to do, in the same form.
    pub remedy: String,
}

/// How near the server is to a limit, for the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Headroom {
    /// The limit, and how much of it is used.
    pub usage: Usage,
    /// The time until the limit is reached at the current rate; `None` if the usage does not grow.
    pub time_to_limit_ms: Option<u64>,
}

/// The state of a member, as far as this server can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// It is this server and serves, or is synchronised with it and sends heartbeats.
    Up,
    /// It is connected, and not synchronised yet.
    Joining,
    /// It is not connected, or does not answer.
    Missing,
    /// This server has no evidence either way. It is no finding.
    Unknown,
}

/// One member of the ensemble, as this server sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberHealth {
    /// Its server id.
    pub sid: Sid,
    /// Whether it is this server.
    pub is_self: bool,
    /// Whether it is up, joining or missing.
    pub presence: MemberState,
    /// Whether the election connection to it is open.
    pub is_connected: bool,
    /// The member's role. For a missing member, this is the role in the configuration.
    pub role: DisplayRole,
    /// Whether its vote counts, as far as this server knows.
    pub has_vote: bool,
    /// Since when it is present or missing, ms since 1970.
    pub since_ms: i64,
    /// When it last sent something, ms since 1970.
    pub last_contact_ms: Option<i64>,
    /// The number of transactions that the member has not acknowledged. It is `None` unless the
    /// member replicates from this server, and also for an observer that is not lagging.
    pub lag_txns: Option<u64>,
    /// Whether the member's configuration has the same voters as this server's; `None` if the two
    /// cannot be compared.
    pub has_same_voters: Option<bool>,
    /// The member's first quorum address.
    pub address: String,
    /// The member's client address; empty if the configuration has none.
    pub client: String,
    /// The member's TLS client address; empty if the configuration has none.
    pub secure_client: String,
}

/// The result of all health checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The number in `oxkeeper.ensembleSizeFile`.
    pub wanted_voters: Option<usize>,
    /// Which requests this server answers.
    pub serving: Serving,
    /// This server's role.
    pub role: DisplayRole,
    /// This server's id, unless it is standalone.
    pub sid: Option<Sid>,
    /// The leader, unless there is none or the server is standalone.
    pub leader: Option<Sid>,
    /// Whether the server can write to its data directories now.
    pub is_writable: bool,
    /// The average duration of the log's fsyncs in the last minute, if there were any.
    pub fsync_us: Option<u64>,
    /// Why the other members reject this one's quorum certificate, if they do. The server fills
    /// this in.
    pub quorum_certificate_error: Option<String>,
    /// The protection of sessions, if the server has a leader. The server fills this in.
    pub sessions: Option<oxkeeper_admin_api::health::Sessions>,
    /// The learners that this member does not list. The server fills this in.
    pub unlisted: Option<oxkeeper_admin_api::health::Unlisted>,
    /// When backups last succeeded, if any has. The server fills this in.
    pub backups: Option<oxkeeper_admin_api::health::Backups>,
    /// Since when the server serves, or does not, ms since 1970.
    pub since_ms: i64,
    /// When the checks ran, ms since 1970.
    pub now_ms: i64,
    /// What is wrong, the worst first.
    pub findings: Vec<Finding>,
    /// All members; empty on a standalone server.
    pub members: Vec<MemberHealth>,
    /// The voters that this server can count on, if it leads.
    pub quorum: Option<Quorum>,
    /// The resources of the process, and the znodes and clients that are near a limit.
    pub headroom: Vec<Headroom>,
    /// The security settings of each port. The server fills these in; they do not affect the
    /// verdict.
    pub ports: Vec<Port>,
}

impl Health {
    /// Returns the health of a server that has not read its files yet.
    #[must_use]
    pub fn starting(now_ms: i64) -> Self {
        let finding = Finding {
            kind: Kind::Starting,
            severity: Severity::Note,
            member: None,
            subject: String::new(),
            since_ms: now_ms,
            message: "the server is starting".to_owned(),
            remedy: "wait; the log shows its progress".to_owned(),
        };

        Self {
            wanted_voters: None,
            serving: Serving::None,
            role: DisplayRole::Looking,
            sid: None,
            leader: None,
            is_writable: true,
            fsync_us: None,
            quorum_certificate_error: None,
            sessions: None,
            unlisted: None,
            backups: None,
            since_ms: now_ms,
            now_ms,
            findings: vec![finding],
            members: Vec::new(),
            quorum: None,
            headroom: Vec::new(),
            ports: Vec::new(),
        }
    }

    /// Returns a finding of this kind.
    #[must_use]
    pub fn finding(&self, kind: Kind) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.kind == kind)
    }

    /// Returns the severity of the worst finding, but at least `Warning` unless writes are served.
    #[must_use]
    pub fn worst_severity(&self) -> Severity {
        let min_severity =
            if self.serving == Serving::All { Severity::Note } else { Severity::Warning };
        self.findings.iter().map(|finding| finding.severity).fold(min_severity, Severity::max)
    }

    /// Returns the number of findings that are warnings or critical.
    pub(crate) fn problem_count(&self) -> usize {
        self.findings.iter().filter(|finding| finding.severity > Severity::Note).count()
    }

    /// Returns the number of members in the state [`MemberState::Missing`].
    #[must_use]
    pub fn missing_member_count(&self) -> usize {
        self.members.iter().filter(|member| member.presence == MemberState::Missing).count()
    }

    /// Whether a load balancer should send clients here.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let files = self.finding(Kind::FilesCorrupt).map(|finding| finding.severity);
        let has_no_log = self.serving == Serving::Reads && files == Some(Severity::Critical);
        self.serving != Serving::None
            && !has_no_log
            && self.finding(Kind::DiskFull).is_none()
            && !self.is_reactor_stalled()
            && !self.are_writes_stuck()
    }

    /// Whether writes have been stalled for longer than `CRITICAL_DURATION_MS`. A shorter stall
    /// does not make the server unready. A stall usually affects all members, so a load balancer
    /// would remove all of them, although their clients can still read.
    fn are_writes_stuck(&self) -> bool {
        self.finding(Kind::WritesStalled).is_some_and(|finding| {
            self.now_ms - finding.since_ms > assess::CRITICAL_DURATION_MS as i64
        })
    }

    /// Whether a reactor has been stalled for so long that the finding is critical.
    fn is_reactor_stalled(&self) -> bool {
        self.finding(Kind::ReactorStalled)
            .is_some_and(|finding| finding.severity == Severity::Critical)
    }
}
