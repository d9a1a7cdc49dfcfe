//! What the runtime knows at one moment. Times are in milliseconds of the monotonic clock, except
//! for those of certificates.

use oxkeeper_config::wishes::Wish;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::request::Now;
use oxkeeper_tls::Misfit;
use oxkeeper_zab::{Config, LearnerView, Role, Sid};
use std::collections::BTreeMap;

/// Everything that decides whether a server is well.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The moment, on both clocks.
    pub now: Now,
    /// `tickTime`.
    pub tick_ms: u64,
    /// What clients get.
    pub service: ServiceFacts,
    /// The ensemble; `None` on a standalone server.
    pub ensemble: Option<EnsembleFacts>,
    /// How long the reactor that is furthest behind has been in its present turn.
    pub longest_turn_ms: u64,
    /// Since when the disk has no room for the transaction log.
    pub disk_full_since_ms: Option<u64>,
    /// Slow syncs of the log.
    pub syncs: SyncFacts,
    /// What is known of the clock.
    pub clock: ClockFacts,
    /// The certificates in use.
    pub certificates: Vec<Certificate>,
    /// The certificates of members that do not name their hosts.
    pub misfits: Vec<Misfit>,
    /// The protection that was asked for and is not in force.
    pub dropped: Vec<Wish>,
}

/// What clients get.
#[derive(Clone, Debug, Default)]
pub struct ServiceFacts {
    /// The server is being stopped.
    pub is_stopping: bool,
    /// Reads and writes are answered.
    pub is_serving: bool,
    /// Only reads are answered, since there is no leader.
    pub is_read_only: bool,
    /// When this changed last.
    pub since_ms: u64,
    /// When each of the last terms began in which this member served.
    pub terms_ms: Vec<u64>,
}

/// The ensemble, as this member sees it.
#[derive(Clone, Debug)]
pub struct EnsembleFacts {
    /// This member.
    pub me: Sid,
    /// Its role.
    pub role: Role,
    /// The server that it learns from, or itself if it leads.
    pub leader: Option<Sid>,
    /// The configuration in force, with real hosts in place of wildcards where they are known.
    pub config: Config,
    /// When something came in from that server last, if this one learns from it.
    pub leader_heard_ms: Option<u64>,
    /// What is known of the others by their election messages.
    pub contacts: BTreeMap<Sid, Contact>,
    /// The learners, on a leader.
    pub learners: Vec<LearnerView>,
    /// The last proposal.
    pub last_proposed: Zxid,
}

/// What is known of another member by the connection for elections, which stays open between two
/// elections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    /// Whether it is connected.
    pub is_connected: bool,
    /// When it was connected or lost.
    pub changed_ms: u64,
    /// When something came in from it last.
    pub heard_ms: Option<u64>,
    /// The version and the voters of its configuration, if it has said.
    pub voters: Option<(u64, Vec<Sid>)>,
}

/// Slow syncs of the transaction log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncFacts {
    /// `fsync.warningthresholdms`.
    pub threshold_ms: u64,
    /// When the sync began that is being carried out.
    pub running_since_ms: Option<u64>,
    /// Slow syncs that followed each other.
    pub slow: u64,
    /// When the first of them ended.
    pub first_ms: u64,
    /// When the last of them ended.
    pub last_ms: u64,
    /// The longest of them.
    pub longest_ms: u64,
}

/// What is known of the clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockFacts {
    /// The last jump, forward or back, and when it was noticed.
    pub jump: Option<(i64, u64)>,
    /// By how much this clock is ahead of the leader's, at most: the shortest way of a transaction
    /// within the last minutes.
    pub ahead_ms: Option<i64>,
}

/// A certificate in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// What it is for, for instance `the port for clients`.
    pub purpose: String,
    /// When it ends, ms since 1970.
    pub ends_ms: i64,
}
