//! The input of the health checks: the server's state at one moment. Times are monotonic
//! milliseconds, except for certificate dates.

use super::certificates::CertificateStatus;
use super::{
    AnnouncedConfig, DiskErrors, KerberosProblem, Kind, OversizedRequests, ReachedLimit,
    ReplacedData, SessionAhead, TlsMismatch, UnservedPort,
};
use oxkeeper_config::security_settings::SecuritySetting;
use oxkeeper_proto::{Standing, Zxid};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_tls::HostnameMismatch;
use oxkeeper_zab::{
    Config, DigestDispute, JoiningServer, LearnerView, Role, Sid, SyncFailures, Waiting,
};
use std::collections::{BTreeMap, BTreeSet};

/// A repaired corruption stays a finding for this long.
const REPAIRED_RETENTION_MS: u64 = 3_600_000;

/// Files needed for recovery were found missing or corrupt.
#[derive(Clone, Debug)]
pub struct FileCorruption {
    /// The first such file, and what is wrong with it.
    pub message: String,
    /// When the corruption was found. Once it is repaired, when the repair finished.
    pub since_ms: u64,
    /// The state of the repair.
    pub repair: Repair,
}

impl FileCorruption {
    /// Returns whether the corruption is still reported, which it is until an hour after its
    /// repair.
    #[must_use]
    pub fn is_reported(&self, now_ms: u64) -> bool {
        self.repair != Repair::Done || now_ms < self.since_ms + REPAIRED_RETENTION_MS
    }
}

/// The state of the snapshot that replaces corrupt files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// It is being written.
    Running,
    /// It cannot be written, for this reason.
    Failed(String),
    /// The files are complete again.
    Done,
}

/// A data directory was moved or cannot be accessed. No data is known to be lost.
#[derive(Clone, Debug)]
pub struct DirectoryProblem {
    /// The path, and what happened to it.
    pub message: String,
    /// What the operator can do.
    pub remedy: &'static str,
    /// When it was found.
    pub since_ms: u64,
}

/// Everything that the health checks examine.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The current time, on both clocks.
    pub now: Now,
    /// `tickTime`.
    pub tick_ms: u64,
    /// When the server was started.
    pub started_ms: u64,
    /// The end of the last pause of this process. A wait during a pause says nothing about other
    /// members, the disk or the threads, so only later time counts.
    pub unpaused_since_ms: u64,
    /// The pauses of this process in the last minute.
    pub pauses: super::RecentPauses,
    /// Whether clients are served, and since when.
    pub service: ServiceFacts,
    /// The ensemble; `None` on a standalone server.
    pub ensemble: Option<EnsembleFacts>,
    /// On a standalone server, the id of the member whose data directory it has.
    pub former_member_id: Option<i64>,
    /// Whether `db.autocreate` is set to true.
    pub has_autocreate_override: bool,
    /// What `oxkeeper.autoReconfig` waits for.
    pub membership_wait: Option<oxkeeper_zab::membership::Wait>,
    /// Duration so far of the longest event loop iteration in progress.
    pub longest_turn_ms: u64,
    /// Since when pending output has exceeded its memory budget.
    pub over_budget_since_ms: Option<u64>,
    /// Since when the disk has no room for the transaction log.
    pub disk_full_since_ms: Option<u64>,
    /// The latest corruption of the data files.
    pub file_corruption: Option<FileCorruption>,
    /// Why a restart might not reach the data files.
    pub directory_problem: Option<DirectoryProblem>,
    /// Failing writes to the data directories.
    pub disk_errors: DiskErrors,
    /// The zxid of a digest mismatch in the data that this server has now.
    pub digest_mismatch: Option<Zxid>,
    /// Whether that mismatch is still reported after a restart.
    pub is_mismatch_recorded: bool,
    /// The last replacement of this server's data after a digest mismatch.
    pub replaced_data: Option<ReplacedData>,
    /// The restore point of this server, if a leader's other data has replaced that state.
    pub undone_restore: Option<Zxid>,
    /// The last recovery from lost disks that this server has led.
    pub possible_loss: Option<oxkeeper_zab::PossibleLoss>,
    /// Whether every voter has been heard, and too few of them have data to elect a leader.
    pub has_too_few_with_data: bool,
    /// The connection limits that refuse clients.
    pub connection_limits: Vec<ReachedLimit>,
    /// The latest requests that exceeded `jute.maxbuffer`.
    pub oversized_requests: Option<OversizedRequests>,
    /// The refused sessions that have seen a zxid which this server still lacks.
    pub sessions_ahead: Vec<SessionAhead>,
    /// The latest refusals of `snapshot` and `restore`.
    pub refused_backups: Vec<super::RefusedBackup>,
    /// While the reader of the server's log has stopped, how many lines were dropped.
    pub dropped_log_lines: Option<u64>,
    /// The configured ports that the server runs without.
    pub unserved_ports: Vec<UnservedPort>,
    /// Whether writes are stopped because the log is lost or not writable.
    pub is_log_blocked: bool,
    /// Since when a write has been pending without any transaction being committed on this server.
    pub write_pending_since_ms: Option<u64>,
    /// The usage of each resource and protocol limit.
    pub usages: Vec<Usage>,
    /// Whether [`Limit::Ephemerals`] applies only after `oxkeeper.compatibleWith` is removed.
    pub is_ephemeral_limit_deferred: bool,
    /// Slow fsyncs of the transaction log.
    pub fsyncs: FsyncFacts,
    /// Clock jumps and skew.
    pub clock: ClockFacts,
    /// The certificates in use.
    pub certificates: Vec<CertificateStatus>,
    /// The certificates of members that do not name their hosts.
    pub hostname_mismatches: Vec<HostnameMismatch>,
    /// Security settings that are configured but not enforced.
    pub unenforced_security: Vec<SecuritySetting>,
    /// SASL authentications that failed because the provider has no JAAS section.
    pub sasl_without_jaas: u64,
    /// Unusable Kerberos files and overdue ticket renewals.
    pub kerberos_problems: Vec<KerberosProblem>,
    /// The paths of [`super::clickhouse::KEEPER_ZNODES`] that exist in the tree.
    pub keeper_znodes: Vec<&'static str>,
    /// Whether the tree has kinds of znodes that the version in `oxkeeper.compatibleWith` lacks.
    pub has_newer_znodes: bool,
}

/// Whether clients are served, and since when.
#[derive(Clone, Debug, Default)]
pub struct ServiceFacts {
    /// The server is being stopped.
    pub is_stopping: bool,
    /// Reads and writes are answered.
    pub is_serving: bool,
    /// Only reads are answered, since there is no leader.
    pub is_read_only: bool,
    /// When the server last started or stopped serving.
    pub since_ms: u64,
    /// The times of the last leader changes that a failure caused.
    pub leader_changes_ms: Vec<u64>,
}

/// The ensemble, as this member sees it.
#[derive(Clone, Debug)]
pub struct EnsembleFacts {
    /// This member.
    pub me: Sid,
    /// Its role.
    pub role: Role,
    /// Whether it may have lost data.
    pub standing: Standing,
    /// This server was started as an observer, and has not served since then under a configuration
    /// that lists it.
    pub is_unlisted_observer: bool,
    /// Whether `oxkeeper.autoReconfig` is set.
    pub has_auto_reconfig: bool,
    /// Whether `oraclePath` is set.
    pub has_oracle: bool,
    /// Whether `observerMasterPort` is set.
    pub has_observer_masters: bool,
    /// The server that this member replicates from, or its own id if it is the leader.
    pub leader: Option<Sid>,
    /// The active configuration, with real hosts in place of wildcards where they are known.
    pub config: Config,
    /// A later configuration that is not known to be committed. An election needs its quorum too.
    pub pending_config: Option<Config>,
    /// When this learner last received something from `leader`.
    pub last_leader_contact_ms: Option<u64>,
    /// The election connections to the other members.
    pub contacts: BTreeMap<Sid, PeerContact>,
    /// The learners, on a leader.
    pub learners: Vec<LearnerView>,
    /// The synchronised learners that are not known to have every transaction.
    pub learner_lags: BTreeMap<Sid, LearnerLag>,
    /// This server's replication lag, if it has just applied a transaction late.
    pub own_lag: Option<OwnLag>,
    /// The voters that disagree with this server about quorum TLS.
    pub tls_mismatches: BTreeMap<Sid, TlsMismatch>,
    /// The connected members that are known to have another session secret.
    pub differing_secrets: BTreeSet<Sid>,
    /// The servers that are refused because they claim a member's id.
    pub duplicate_ids: Vec<super::DuplicateId>,
    /// The members that have asked for a leader, and have not joined this one.
    pub joining_servers: BTreeMap<Sid, JoiningServer>,
    /// The learners that run ZooKeeper and whose last sync has failed.
    pub sync_failures: BTreeMap<Sid, SyncFailures>,
    /// A received transaction that the version in `oxkeeper.compatibleWith` cannot read.
    pub last_incompatible_txn: Option<Zxid>,
    /// A difference between this member's tree and another's that no quorum has settled.
    pub digest_dispute: Option<DigestDispute>,
    /// Why this member does not serve.
    pub waiting: Option<Waiting>,
    /// The leader has found that it cannot commit.
    pub is_stalled: bool,
    /// This server has contact with neither a leader nor a quorum, and refuses new clients.
    pub is_isolated: bool,
    /// Since when this server has lacked a lease, if it refuses all clients after `syncLimit`.
    pub lease_lapsed_since_ms: Option<u64>,
    /// The last transaction that this server has sent to its learners.
    pub last_proposed: Zxid,
}

/// How far a learner is behind this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerLag {
    /// The last transaction that the learner is known to have.
    pub position: Zxid,
    /// When the transaction after `position` was sent to the learner.
    pub since_ms: u64,
    /// Most of the lag arises after the learner has received a transaction, which points to its
    /// disk rather than the network.
    pub is_log_slow: bool,
}

/// How far this server is behind the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnLag {
    /// The age of the last transaction when it was applied, without the clock skew.
    pub delay_ms: i64,
    /// Whether the clock skew was measured by asking the leader for its time. Otherwise it is an
    /// estimate.
    pub is_skew_measured: bool,
}

/// The state of the election connection to another member, which stays open between elections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerContact {
    /// Whether it is connected.
    pub is_connected: bool,
    /// When it was connected or lost.
    pub changed_ms: u64,
    /// When the member last sent something on this connection.
    pub last_contact_ms: Option<u64>,
    /// The configuration in its last vote.
    pub config: Option<AnnouncedConfig>,
}

/// Slow fsyncs of the transaction log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FsyncFacts {
    /// `fsync.warningthresholdms`.
    pub threshold_ms: u64,
    /// When the running fsync began.
    pub running_since_ms: Option<u64>,
    /// The number of slow fsyncs in the latest series.
    pub slow_count: u64,
    /// When the first of them ended.
    pub first_ms: u64,
    /// When the last of them ended.
    pub last_ms: u64,
    /// The longest of them.
    pub longest_ms: u64,
    /// The median has been above [`Self::MAX_MEDIAN_MS`] for a minute.
    pub is_median_slow: bool,
    /// The average of all fsyncs in the last minute, if there were any.
    pub average_us: Option<u64>,
}

impl FsyncFacts {
    /// The limit on the median, unless `fsync.warningthresholdms` is set.
    pub const MAX_MEDIAN_MS: u64 = 200;
}

/// Clock jumps, and the skew against the leader's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockFacts {
    /// The size of the last jump, negative if it went back, and when it was noticed.
    pub jump: Option<(i64, u64)>,
    /// How far this clock is ahead of the leader's, if there were writes in the last minutes.
    pub ahead_ms: Option<i64>,
}

impl ClockFacts {
    /// If a transaction's timestamp is older than this when the transaction is applied, there is
    /// replication lag or clock skew.
    pub const MAX_DELAY_MS: i64 = 10_000;
}

/// A resource or protocol limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    /// Bytes of a file system.
    Disk,
    /// Inodes of a file system.
    Inodes,
    /// Bytes of memory of the control group.
    Memory,
    /// Open file descriptors.
    Descriptors,
    /// Bytes of the reply that lists the children of a znode.
    ChildList,
    /// Bytes of a reply that was sent.
    Reply,
    /// Bytes of the data of a znode.
    Data,
    /// Bytes of a request that was received.
    Request,
    /// Children that a znode has had.
    Sequence,
    /// Changes of the data or the ACL of a znode.
    Version,
    /// Bytes of the paths of a session's ephemeral znodes.
    Ephemerals,
}

impl Limit {
    /// All limits.
    pub const ALL: [Self; 11] = [
        Self::Disk,
        Self::Inodes,
        Self::Memory,
        Self::Descriptors,
        Self::ChildList,
        Self::Reply,
        Self::Data,
        Self::Request,
        Self::Sequence,
        Self::Version,
        Self::Ephemerals,
    ];

    /// Returns the health check that warns of it.
    #[must_use]
    pub const fn kind(self) -> Kind {
        match self {
            Self::Disk => Kind::DiskLow,
            Self::Inodes => Kind::InodesLow,
            Self::Memory => Kind::Memory,
            Self::Descriptors => Kind::Descriptors,
            Self::ChildList => Kind::ChildList,
            Self::Reply => Kind::ReplySize,
            Self::Data => Kind::DataSize,
            Self::Request => Kind::RequestSize,
            Self::Sequence => Kind::SequenceCounter,
            Self::Version => Kind::VersionCounter,
            Self::Ephemerals => Kind::Ephemerals,
        }
    }
}

/// How much of a limit is used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Which limit this is about.
    pub limit: Limit,
    /// What uses it: a directory, a znode, or a client. Empty for the process as a whole.
    pub subject: String,
    /// Whether the reader of the health report is authorised to see `subject`.
    pub is_visible: bool,
    /// The amount in use, which may exceed `max`.
    pub used: u64,
    /// The value of the limit; never 0.
    pub max: u64,
}

impl Usage {
    /// Returns the used fraction; 1 at the limit.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        self.used as f64 / self.max as f64
    }
}
