//! The inputs for starting a peer: its options and the state recovered from disk.

use crate::config::Config;
use crate::config::quorum::Sid;
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::{
    EpochStarts, KeyRecord, Mark, Milestone, RestoreMarker, SessionKey, Standing, ZooKeeperVersion,
    Zxid,
};

/// The options of a peer. Those in parentheses are ZooKeeper's names.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// The server's id (`myid`).
    pub me: Sid,
    /// Whether this server acts as an observer if the configuration does not list it. Otherwise it
    /// acts as a follower then.
    pub is_observer: bool,
    /// `tickTime`, milliseconds.
    pub tick_ms: u64,
    /// `initLimit`, ticks.
    pub init_limit: u32,
    /// `syncLimit`, ticks.
    pub sync_limit: u32,
    /// How long a leader may be silent before the members elect another one
    /// (`oxkeeper.leaderSilenceMs`), milliseconds. With 0 only `syncLimit` counts, and there are no
    /// leases.
    pub silence_ms: u64,
    /// `maxSessionTimeout`, milliseconds.
    pub max_session_ms: u64,
    /// `connectToLearnerMasterLimit`, ticks; 0 stands for `initLimit`.
    pub connect_limit: u32,
    /// The number of committed transactions that stay in memory for learners
    /// (`zookeeper.commitLogCount`).
    pub cache_entries: usize,
    /// The maximum total size of those cached transactions, in bytes.
    pub cache_bytes: usize,
    /// The seed of the random delays of observers.
    pub seed: u64,
    /// The longest delay before an observer looks for a leader again
    /// (`zookeeper.observer.election.DelayMs`), milliseconds.
    pub observer_delay_ms: u64,
    /// The upper limit of a second random delay, which an observer adds to `observer_delay_ms`
    /// before it connects again (`zookeeper.observer.reconnectDelayMs`), milliseconds.
    pub reconnect_delay_ms: u64,
    /// `observerMasterPort` is set: a follower serves observers there, and an observer connects to
    /// followers.
    pub observer_masters: bool,
    /// The pause between two attempts to connect to the leader
    /// (`zookeeper.leaderConnectDelayDuringRetryMs`), milliseconds.
    pub connect_retry_delay_ms: u64,
    /// `zookeeper.digest.enabled`.
    pub digest_enabled: bool,
    /// `zookeeper.forceSnapshotSync`.
    pub force_snapshot_sync: bool,
    /// The number of concurrent catch-ups from the files at which an observer is refused
    /// (`zookeeper.leader.maxConcurrentSnapSyncs`).
    pub max_snap_syncs: usize,
    /// The number of concurrent catch-ups from memory at which an observer is refused
    /// (`zookeeper.leader.maxConcurrentDiffSyncs`).
    pub max_diff_syncs: usize,
    /// `zookeeper.fastleader.minNotificationInterval`, milliseconds.
    pub min_notification_ms: u64,
    /// `zookeeper.fastleader.maxNotificationInterval`, milliseconds.
    pub max_notification_ms: u64,
    /// How long a winning vote must stand unchallenged, milliseconds (200 in Java).
    pub finalize_wait_ms: u64,
    /// After this time an elected leader without a quorum resigns when a voter that elected it
    /// looks for a leader again (`zookeeper.leader.maxTimeToWaitForEpoch`), milliseconds; `None`:
    /// only `initLimit` counts.
    pub epoch_timeout_ms: Option<u64>,
    /// The zxid counter at which a leader steps down to start a new epoch. It is `u32::MAX`, except
    /// in tests.
    pub last_counter: u32,
    /// `reconfigEnabled`.
    pub reconfig_enabled: bool,
    /// With `oxkeeper.autoReconfig`, the listed voters by ascending id. New servers found an
    /// ensemble only together with the first of them (`no-second-ensemble`).
    pub listed_voters: Option<Vec<Sid>>,
    /// How long empty servers wait for all listed voters (`oxkeeper.bootstrapTimeoutMs`); `None`
    /// for no limit.
    pub bootstrap_timeout_ms: Option<u64>,
    /// Whether `oxkeeper.ensembleSizeFile` is set.
    pub has_ensemble_size_file: bool,
    /// `standaloneEnabled`: a reconfiguration must leave two voters at least.
    pub standalone_enabled: bool,
    /// `multiAddress.enabled`.
    pub multi_address_enabled: bool,
    /// The writes of the ClickHouse Keeper extensions that this server executes if it leads, and
    /// relays if it is an observer master.
    pub keeper_features: Features,
    /// `oxkeeper.compatibleWith`.
    pub compatible_with: Option<ZooKeeperVersion>,
    /// The last proposed configuration, if it is later than the active one.
    pub last_seen: Option<Box<Config>>,
}

impl PeerOptions {
    /// ZooKeeper's defaults for the member with this number.
    pub fn new(me: Sid) -> Self {
        Self {
            me,
            is_observer: false,
            tick_ms: 2000,
            init_limit: 10,
            sync_limit: 5,
            silence_ms: 700,
            max_session_ms: 40_000,
            connect_limit: 0,
            cache_entries: 500,
            cache_bytes: 16 << 20,
            seed: 1,
            observer_delay_ms: 200,
            reconnect_delay_ms: 0,
            observer_masters: false,
            connect_retry_delay_ms: 100,
            digest_enabled: true,
            force_snapshot_sync: false,
            max_snap_syncs: 10,
            max_diff_syncs: 100,
            min_notification_ms: 200,
            max_notification_ms: 60_000,
            finalize_wait_ms: 200,
            epoch_timeout_ms: None,
            last_counter: u32::MAX,
            reconfig_enabled: false,
            listed_voters: None,
            bootstrap_timeout_ms: None,
            has_ensemble_size_file: false,
            standalone_enabled: true,
            multi_address_enabled: false,
            keeper_features: Features::NONE,
            compatible_with: None,
            last_seen: None,
        }
    }

    pub(crate) fn sync_limit_ms(&self) -> u64 {
        u64::from(self.sync_limit) * self.tick_ms
    }
}

/// The inputs of [`crate::Peer::use_session_key`].
#[derive(Clone, Copy, Debug)]
pub struct SessionKeyOptions {
    /// The record on this server's disk.
    pub stored: Option<KeyRecord>,
    /// A random key and first range, in case no member has a key. `None` if this server has a file
    /// that it cannot read, and that a new key must not replace.
    pub fresh: Option<(SessionKey, u8)>,
    /// Whether `oxkeeper.compatibleWith` is set.
    pub has_compatible_with: bool,
    /// `maxSessionTimeout`, milliseconds.
    pub max_session_ms: u64,
}

/// The consensus state that a server recovers from disk at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurableState {
    /// The last zxid of the history; all of it is durable.
    pub last_zxid: Zxid,
    /// The highest promised epoch (`acceptedEpoch`).
    pub accepted: i64,
    /// The epoch of the history (`currentEpoch`).
    pub current: i64,
    /// Whether the history is complete, which decides whether the member's vote counts.
    pub standing: Standing,
    /// Whether the operator has created the file `initialize` or set `db.autocreate=true`. A server
    /// with a new data directory then helps to elect a leader although a voter is missing
    /// (`newcomer-waits`, `founded-by-all-voters`).
    pub is_allowed_by_operator: bool,
    /// Whether the other voters were a quorum without this server when it last served.
    pub had_other_quorum: bool,
    /// The tree does not match the history, because a log is missing or digests differ. Only a
    /// snapshot repairs it.
    pub has_diverged: bool,
    /// The epoch in which ZooKeeper logged the last digest that did not match, if it did.
    pub zookeeper_epoch: Option<u32>,
    /// See [`crate::Peer::set_copy`].
    pub is_copy: bool,
    /// The mark of the last transaction.
    pub last_mark: Mark,
    /// The last transaction that is known to be committed.
    pub last_committed: Option<Milestone>,
    /// The first transaction of each epoch of the history.
    pub epoch_starts: EpochStarts,
    /// The marker of a restore, if the history is still that restore's snapshot.
    pub restore: Option<RestoreMarker>,
    /// The wall-clock time minus the time on the clock of [`crate::Peer::handle`], milliseconds.
    pub wall_offset_ms: i64,
}
