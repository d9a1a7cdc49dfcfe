//! Every fixed duration of the protocol, in milliseconds, with its reason. The configurable ones
//! are in [`crate::PeerOptions`].
//!
//! Only the first group protects sessions. The others are heuristics, which trade the duration of a
//! failover against needless elections and disconnects. Run the fault matrix after any change.

// --- Leases ---

/// The minimum time after the base of a lease during which clients are answered. It allows for
/// round trips of 400 ms. All servers must use the same value (`disconnect-before-expiry`).
pub const MIN_RESPONSE_WINDOW_MS: u64 = 1200;

/// How long a leader keeps announcing an observer without lease support after the last report of
/// it. It spans ten heartbeats, so that a few lost ones do not hide that observer.
pub(crate) const UNLEASED_TTL_MS: u64 = 1000;

// --- Heartbeats and probes ---

/// The interval of lease renewals, and of the ticks that measure silence. Seven fit into the
/// default heartbeat timeout, so a few late ones cause no election.
pub(crate) const HEARTBEAT_MS: u64 = 100;

/// The age of a lease from which the voters are probed with every heartbeat. It is below the
/// heartbeat timeout, so that a failover need not wait for the first replies.
pub(crate) const LATE_RENEWAL_MS: u64 = 3 * HEARTBEAT_MS;

/// The interval of probes under a healthy leader. They keep the election connections open through
/// firewalls, and reveal broken ones before a failover needs them.
pub(crate) const IDLE_PROBE_INTERVAL_MS: u64 = 2000;

/// How long a measured round trip counts. It outlasts a lost probe, but not a stopped voter.
pub(crate) const ROUND_TRIP_TTL_MS: u64 = 3 * IDLE_PROBE_INTERVAL_MS;

/// Caps the round trip that extends timeouts, because a paused voter also answers late.
pub(crate) const MAX_ROUND_TRIP_MS: u64 = 500;

/// The round trips of a connection with TLS and SASL. Timeouts that include one are extended by
/// them.
pub(crate) const HANDSHAKE_ROUND_TRIPS: u64 = 8;

// --- Failure detection ---

/// A longer gap between two ticks means that this process was paused. One missed tick does not.
pub(crate) const PAUSE_THRESHOLD_MS: u64 = 250;

/// How long a voter's suspicion of the leader counts. It is repeated with every heartbeat and never
/// withdrawn, so it has to expire.
pub(crate) const SUSPICION_TTL_MS: u64 = 3 * HEARTBEAT_MS;

/// After an outage, the connection to the leader may recover this much later than the others,
/// because connections are retried every second.
pub(crate) const MAX_RECONNECT_MS: u64 = 1500;

/// How far a raised heartbeat timeout exceeds the observed pause, whose ends are only known to
/// within a heartbeat.
pub(crate) const PAUSE_MARGIN_MS: u64 = 3 * HEARTBEAT_MS;

/// The longest leader pause that raises the heartbeat timeout the first time it happens. A longer
/// pause must recur first, because clients with the default minimum timeout of 4 s may give up
/// their sessions while they wait for that long.
pub(crate) const MAX_HARMLESS_PAUSE_MS: u64 = 3700;

/// A raised heartbeat timeout is reset after this long without a leader pause. It exceeds the
/// default `maxSessionTimeout`, so the sessions of dead clients expire between two elections.
pub(crate) const LEADER_PAUSE_TTL_MS: u64 = 60_000;

/// The sequential fsyncs of an election: the file and its directory for each of `acceptedEpoch`,
/// `oxkeeper.epochs` and `currentEpoch`.
pub(crate) const ELECTION_FSYNCS: u64 = 6;

/// The longest silence that slow fsyncs make a follower tolerate. If the leader is dead, the wait
/// adds to an election that is slow already, and the leases of short sessions run out.
pub(crate) const MAX_SLOW_DISK_SILENCE_MS: u64 = 2000;

// --- Isolation ---

/// How long clients wait at a server without the prospect of a leader. It exceeds the default
/// heartbeat timeout, which the other voters need to notice the failure.
pub const ISOLATION_GRACE_MS: u64 = 1000;

/// How long a voter's report that it has no leader counts. It outlasts a lost probe.
pub(crate) const SHARED_OUTAGE_TTL_MS: u64 = 3 * HEARTBEAT_MS;

/// How long the voters are probed after the last tick that searched for a leader. The probes have
/// their own thread, and must stop when the ticks do.
pub(crate) const SEARCH_TTL_MS: u64 = 3 * HEARTBEAT_MS;

/// How long a refused election connection is remembered. Probes trigger a new attempt every second.
pub(crate) const REFUSAL_TTL_MS: u64 = 2000;

/// The part of a session timeout that is reserved for a Java client's sleeps: up to a second before
/// each of two connection attempts.
pub(crate) const CLIENT_BACKOFF_MS: u64 = 2000;

/// For a learner, an outage may begin two heartbeats earlier than for the leader, and end two
/// later.
pub(crate) const OUTAGE_SKEW_MS: u64 = 4 * HEARTBEAT_MS;

// --- Elections ---

/// The longest interval between notifications while clients wait. It otherwise doubles up to a
/// minute, and an observer learns the result only by asking again.
pub(crate) const URGENT_NOTIFICATION_MS: u64 = 200;

/// The first timeout for a TCP connection to an elected leader. It allows for one lost SYN.
pub(crate) const CONNECT_TIMEOUT_MS: u64 = 2000;

/// The first pause between attempts to connect to an elected leader, which doubles up to
/// `leaderConnectDelayDuringRetryMs`. Both sides decide an election at the same moment, so the
/// leader may begin to listen a moment later.
pub(crate) const FIRST_CONNECT_RETRY_MS: u64 = 10;

/// A role that ends sooner than this without a connection says nothing about the leader's quorum
/// port: the votes have changed.
pub(crate) const MIN_ATTEMPT_MS: u64 = 5 * HEARTBEAT_MS;

/// The pause before an election when the leader's port keeps closing connections. It bounds the
/// rate of elections, and lets the leader see that nobody has connected.
pub(crate) const REJECTED_PAUSE_MS: u64 = MIN_ATTEMPT_MS + 2 * HEARTBEAT_MS;

/// For how long from the start of an election the votes for the last unreachable leader are
/// ignored. The others can elect one of themselves meanwhile; if not, it is needed for the quorum.
pub(crate) const AVOID_MS: u64 = 1200;

/// For how long the votes for earlier unreachable leaders are ignored. It is shorter, because those
/// may have been repaired, and be needed to replace the last unreachable leader.
pub(crate) const AVOID_EARLIER_MS: u64 = 400;

/// How long an unreachable leader is remembered: for a series of failed elections, but not for the
/// next unrelated one.
pub(crate) const UNREACHABLE_TTL_MS: u64 = 60_000;

// --- Leadership transfer ---

/// How long a leader looks for a successor. A server's second address is tried after one second.
pub(crate) const TRANSFER_PROBE_TIMEOUT_MS: u64 = 1500;

/// Unanswered probes are repeated at this interval. A candidate may need a moment to bind its port,
/// or come back from a reload.
pub(crate) const TRANSFER_PROBE_INTERVAL_MS: u64 = 50;

/// Servers before 0.3.0 cannot be probed. They become eligible when this much of
/// [`TRANSFER_PROBE_TIMEOUT_MS`] remains, so that probed ones are preferred.
pub(crate) const UNPROBED_FALLBACK_MS: u64 = 1200;

/// How long the leader waits for its last commits once it has found a successor. It is short
/// because new writes wait too.
pub(crate) const DRAIN_TIMEOUT_MS: u64 = 1000;

/// How long the leader waits for the notified followers to disconnect. If it closed the connections
/// first, the last commits could be lost in transit.
pub(crate) const DISCONNECT_TIMEOUT_MS: u64 = 200;

/// How long a named successor waits for a quorum before there is an election after all. A follower
/// tries the successor's second address after one second.
pub(crate) const SUCCESSOR_TIMEOUT_MS: u64 = 1500;

// --- Membership ---

/// How long a stop may wait for a reconfiguration. Kubernetes kills a pod after 30 s by default.
pub const STOP_TIMEOUT_MS: u64 = 15_000;

/// Servers that are stopped together get their signals within this time. None leaves the voters
/// sooner, so that a full shutdown is not taken for a shrink.
pub(crate) const STOP_SKEW_MS: u64 = 500;

/// How often a leader polls the listed servers that do not follow it. Only a health check waits for
/// the result.
pub(crate) const SPLIT_BRAIN_INTERVAL_MS: u64 = 10_000;

// --- Replication ---

/// The first delay for a ZooKeeper learner whose catch-ups keep failing, and which would otherwise
/// retry within milliseconds. It doubles with each further failure.
pub(crate) const MIN_SYNC_RETRY_MS: u64 = 1_000;

/// The longest such delay. It is below the default `initLimit`, after which the learner gives up.
pub(crate) const MAX_SYNC_RETRY_MS: u64 = 10_000;

/// The shortest time without progress that counts as a stall. It is the default of
/// `fsync.warningthresholdms`.
pub(crate) const MIN_STALL_MS: u64 = 1000;

/// Returns how long work may wait without any progress until it counts as stalled, milliseconds.
#[must_use]
pub fn stall_threshold_ms(tick_ms: u64) -> u64 {
    tick_ms.max(MIN_STALL_MS)
}

/// Returns the interval of PINGs, which is ZooKeeper's.
pub(crate) fn ping_interval_ms(tick_ms: u64) -> u64 {
    tick_ms / 2
}

/// Returns after how long the next session report is overdue: one and a half PING intervals.
pub(crate) fn session_report_timeout_ms(tick_ms: u64) -> u64 {
    tick_ms * 3 / 4
}

/// Returns after how many ticks without progress a quorum connection counts as stalled. Both ends
/// should notice the stall before `syncLimit` closes the connection.
pub(crate) fn stalled_link_ticks(sync_limit: u32) -> u32 {
    sync_limit.div_ceil(2).max(2)
}
