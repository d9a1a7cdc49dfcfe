//! Every fixed duration of the protocol, in milliseconds, with its reason. The configurable ones
//! are in [`crate::PeerOptions`].
//!
//! Only the constants under "Leases" protect sessions. The others are heuristics, which trade the
//! duration of a failover against needless elections and disconnects. Run the fault matrix after
//! any change.
//!
//! A *lease* permits a server to answer its clients, and its deadlines count from a time called its
//! *base*. A *probe* is a heartbeat that tests the election connection with a voter. The *heartbeat
//! timeout* is `oxkeeper.leaderSilenceMs` (700 ms by default) plus a round trip. A *tick* is here a
//! call of the peer with `Input::Tick`, whereas `tick_ms` is ZooKeeper's `tickTime`.

// --- Leases ---

/// The minimum time after the base of a lease during which clients are answered. The base of a
/// healthy lease is up to two round trips and two heartbeats old, so this value allows for round
/// trips of 400 ms. All servers must use the same value (`disconnect-before-expiry`).
pub const MIN_RESPONSE_WINDOW_MS: u64 = 1200;

/// The leader's lease grants tell the learners whether the ensemble has an observer without lease
/// support, because the next leader must wait longer for that observer's sessions. The leader keeps
/// that flag set for this long after it last saw such an observer, or an observer master reported
/// one. This spans ten heartbeats, so that a few lost heartbeats do not clear the flag.
pub(crate) const UNLEASED_TTL_MS: u64 = 1000;

// --- Heartbeats and probes ---

/// The interval of lease renewals, and of the ticks that measure silence. The default heartbeat
/// timeout is seven times as long, so a few late heartbeats cause no election.
pub(crate) const HEARTBEAT_MS: u64 = 100;

/// When the base of its lease is this old, a server probes the voters with every heartbeat. A
/// failover needs recent answers to probes. This value is below the heartbeat timeout, so that the
/// first answers have arrived when that timeout expires.
pub(crate) const LATE_RENEWAL_MS: u64 = 3 * HEARTBEAT_MS;

/// A learner also renews its lease on the quorum connection once the last renewal that was granted
/// on the election connection is this old. On a slow link, that is always the case.
pub(crate) const LATE_DIRECT_GRANT_MS: u64 = HEARTBEAT_MS * 3 / 2;

/// How long a learner then keeps renewing on both connections. On a network that loses packets, the
/// second renewal is thus already under way when the first one waits for a retransmission.
pub(crate) const SECOND_RENEWAL_TTL_MS: u64 = 5000;

/// With a shorter heartbeat timeout, a learner always renews on both connections. The second
/// renewal can begin a heartbeat after `LATE_DIRECT_GRANT_MS`, which would leave too little time.
pub(crate) const MIN_TIMEOUT_FOR_ONE_RENEWAL_MS: u64 = 6 * HEARTBEAT_MS;

/// The interval of probes under a healthy leader. They keep the election connections open through
/// firewalls, and reveal broken ones before a failover needs them.
pub(crate) const IDLE_PROBE_INTERVAL_MS: u64 = 2000;

/// How long the last round trip measured to a voter is used to extend timeouts. It spans three
/// probes, so the measurement survives a lost probe, but that of a stopped voter is soon forgotten.
pub(crate) const ROUND_TRIP_TTL_MS: u64 = 3 * IDLE_PROBE_INTERVAL_MS;

/// The lower limit of the round trip measured to a voter. On a LAN the measurement is usually 0 ms,
/// but an answer also waits for threads to wake up on both servers. Without this limit, a server
/// would disconnect its clients a moment before its last notification is answered.
pub(crate) const MIN_ROUND_TRIP_MS: u64 = 10;

/// The upper limit of a measured round trip. Some timeouts are extended by the round trip to the
/// voters. A paused voter answers late, and would otherwise extend them by its whole pause.
pub(crate) const MAX_ROUND_TRIP_MS: u64 = 500;

/// The number of round trips allowed for opening a quorum connection with TLS and SASL. A timeout
/// that covers opening such a connection is extended by this many measured round trips.
pub(crate) const HANDSHAKE_ROUND_TRIPS: u64 = 8;

// --- Failure detection ---

/// If two ticks are further apart than this, this process is considered to have been paused. The
/// value exceeds two heartbeat intervals, so that one missed tick does not count as a pause.
pub(crate) const PAUSE_THRESHOLD_MS: u64 = 250;

/// How long a voter's *suspicion*, its message that it no longer hears the leader, remains valid.
/// The voter repeats the message with every heartbeat. No message withdraws a suspicion, so it has
/// to expire.
pub(crate) const SUSPICION_TTL_MS: u64 = 3 * HEARTBEAT_MS;

/// The longest extra time that a silent leader gets to reconnect after a network outage. Broken
/// connections are retried at intervals, so the connection to the leader may recover later than
/// those to the other voters.
pub(crate) const MAX_RECONNECT_MS: u64 = 1500;

/// After a leader was replaced for a mere pause, the heartbeat timeout is raised to the length of
/// that pause plus this margin. The margin is needed because the start and the end of the pause are
/// each known only to within a heartbeat.
pub(crate) const PAUSE_MARGIN_MS: u64 = 3 * HEARTBEAT_MS;

/// The longest leader pause that raises the heartbeat timeout the first time it happens. A longer
/// pause must recur first, because clients with the default minimum timeout of 4 s may give up
/// their sessions while they wait for that long.
pub(crate) const MAX_HARMLESS_PAUSE_MS: u64 = 3700;

/// A raised heartbeat timeout is reset after this long without a leader pause. It exceeds the
/// default `maxSessionTimeout`, so the sessions of dead clients expire between two elections.
pub(crate) const LEADER_PAUSE_TTL_MS: u64 = 60_000;

/// For how many fsyncs a follower with a slow disk waits longer for a silent leader. An election
/// takes only three, but a shorter wait would start elections during pauses that ZooKeeper waits
/// out, and the replaced leader needs many more fsyncs to rejoin.
pub(crate) const SLOW_DISK_FSYNCS: u64 = 6;

/// A follower with a slow disk waits longer for a silent leader, because an election would be slow
/// too. This is the upper limit of that wait. If the leader is dead, the wait is added to the slow
/// election, and the lease runs out for clients with short session timeouts.
pub(crate) const MAX_SLOW_DISK_SILENCE_MS: u64 = 2000;

/// The shortest interval at which a leader closes the connections of silent followers. Connections
/// that stall together also time out together, and closing them at once would force an election,
/// which restarts all session timeouts. On a LAN, a follower rejoins within this time.
pub(crate) const SILENT_FOLLOWER_INTERVAL_MS: u64 = HEARTBEAT_MS;

// --- Isolation ---

/// How long a server without a leader treats its clients as usual although it reaches no quorum
/// that could elect one. It exceeds the default heartbeat timeout, because the other voters need
/// that long to notice that the leader has failed.
pub const ISOLATION_GRACE_MS: u64 = 1000;

/// How long a voter's answer that it has no leader remains valid. It spans three probes, so that
/// one lost probe changes nothing.
pub(crate) const SHARED_OUTAGE_TTL_MS: u64 = 3 * HEARTBEAT_MS;

/// While clients wait for a leader, each tick orders frequent probes of the voters for this long.
/// Another thread sends the probes. The order expires so that this thread stops probing when the
/// ticks stop.
pub(crate) const SEARCH_TTL_MS: u64 = 3 * HEARTBEAT_MS;

/// How long a voter counts as down after it has refused an election connection. Probes cause new
/// attempts to connect within this time, so a voter that stays down keeps counting as down.
pub(crate) const REFUSAL_TTL_MS: u64 = 2000;

/// The part of a session timeout that is reserved for a Java client's sleeps: up to a second before
/// each of two connection attempts.
pub(crate) const CLIENT_BACKOFF_MS: u64 = 2000;

/// The tolerance with which the leader estimates how long a network outage has lasted for a
/// learner. The learner may see the outage begin two heartbeats earlier than the leader does, and
/// end two heartbeats later.
pub(crate) const OUTAGE_SKEW_MS: u64 = 4 * HEARTBEAT_MS;

// --- Elections ---

/// The longest interval between election notifications while clients wait for a leader. Without
/// waiting clients, the interval doubles up to `maxNotificationInterval` (a minute by default).
/// That would delay an observer, which learns the result only from the answers to its own
/// notifications.
pub(crate) const URGENT_NOTIFICATION_MS: u64 = 200;

/// The first timeout for a TCP connection to an elected leader. It allows for one lost SYN.
pub(crate) const CONNECT_TIMEOUT_MS: u64 = 2000;

/// The first pause between attempts to connect to an elected leader, which doubles up to
/// `leaderConnectDelayDuringRetryMs`. Both sides decide an election at the same moment, so the
/// leader may begin to listen a moment later.
pub(crate) const FIRST_CONNECT_RETRY_MS: u64 = 10;

/// How long a server must have tried to join an elected leader, or as that leader have waited for a
/// quorum, before a failure marks the leader as unreachable. If the role ends sooner, the cause is
/// that votes have changed, which says nothing about the leader's quorum port.
pub(crate) const MIN_ATTEMPT_MS: u64 = 5 * HEARTBEAT_MS;

/// How long a follower pauses before the next election if the leader's quorum port keeps closing
/// its connections without an answer. The pause limits the rate of elections. It exceeds
/// `MIN_ATTEMPT_MS`, so that the leader waits long enough to conclude that it is unreachable.
pub(crate) const REJECTED_PAUSE_MS: u64 = MIN_ATTEMPT_MS + 2 * HEARTBEAT_MS;

/// For how long from the start of an election a server ignores votes for the last elected leader
/// whose quorum port was unreachable. In this time the other voters can elect another leader. If
/// they do not, there is probably no quorum without the unreachable server, so votes for it count
/// again.
pub(crate) const AVOID_MS: u64 = 1200;

/// Like `AVOID_MS`, but for the servers that were found unreachable before the last such leader. It
/// is shorter, because these servers may have been repaired since, and may be needed to replace the
/// last unreachable leader.
pub(crate) const AVOID_EARLIER_MS: u64 = 400;

/// How long a server remembers that an elected leader was unreachable. This is long enough for a
/// series of failed elections, and short enough not to affect a later, unrelated election.
pub(crate) const UNREACHABLE_TTL_MS: u64 = 60_000;

// --- Leadership transfer ---

/// How long a leader looks for a successor that the voters can connect to. If a server has several
/// addresses, its second address is tried only after one second, so this timeout is longer than
/// that.
pub(crate) const TRANSFER_PROBE_TIMEOUT_MS: u64 = 1500;

/// Unanswered probes are repeated at this interval. A candidate may need a moment to bind its port,
/// or come back from a reload.
pub(crate) const TRANSFER_PROBE_INTERVAL_MS: u64 = 50;

/// How long the leader waits for its last commits once it has found a successor. It is short
/// because new writes wait too.
pub(crate) const DRAIN_TIMEOUT_MS: u64 = 1000;

/// How long the leader waits for the notified followers to disconnect. If it closed the connections
/// first, the last commits could be lost in transit.
pub(crate) const DISCONNECT_TIMEOUT_MS: u64 = 200;

/// How long a named successor waits for a quorum to connect before it starts an ordinary election.
/// A follower tries the successor's second address only after one second, so this timeout is longer
/// than that.
pub(crate) const SUCCESSOR_TIMEOUT_MS: u64 = 1500;

// --- Membership ---

/// How long a stopping server may delay its exit for a reconfiguration. It is well below the 30 s
/// after which Kubernetes kills a pod by default.
pub const STOP_TIMEOUT_MS: u64 = 15_000;

/// Servers that are stopped together are assumed to get their signals within this time. A stopping
/// server waits this long before it leaves the voters, so that it does not mistake a shutdown of
/// the whole ensemble for a shrink.
pub(crate) const STOP_SKEW_MS: u64 = 500;

/// The interval at which a leader asks the listed servers that do not follow it whether they have
/// another leader. It can be long, because only a health check uses the result.
pub(crate) const SPLIT_BRAIN_INTERVAL_MS: u64 = 10_000;

// --- Replication ---

/// The first delay for a ZooKeeper learner whose catch-ups keep failing, and which would otherwise
/// retry within milliseconds. It doubles with each further failure.
pub(crate) const MIN_SYNC_RETRY_MS: u64 = 1_000;

/// The upper limit of the delay that begins at `MIN_SYNC_RETRY_MS`. It is below the default
/// `initLimit`, after which the waiting learner would give up.
pub(crate) const MAX_SYNC_RETRY_MS: u64 = 10_000;

/// The shortest time without progress that counts as a stall. It is the default of
/// `fsync.warningthresholdms`.
pub(crate) const MIN_STALL_MS: u64 = 1000;

/// Returns how long work may wait without any progress until it counts as stalled, milliseconds.
#[must_use]
pub fn stall_threshold_ms(tick_ms: u64) -> u64 {
    tick_ms.max(MIN_STALL_MS)
}

/// Returns the interval between a leader's PINGs: half of `tickTime`, as in ZooKeeper.
pub(crate) fn ping_interval_ms(tick_ms: u64) -> u64 {
    tick_ms / 2
}

/// Returns after how long the next session report is overdue: one and a half PING intervals.
pub(crate) fn session_report_timeout_ms(tick_ms: u64) -> u64 {
    tick_ms * 3 / 4
}

/// Returns after how many `tickTime`s without progress a quorum connection counts as stalled. That
/// is half of `syncLimit` but at least two, so that both ends normally notice the stall before
/// `syncLimit` closes the connection.
pub(crate) fn stalled_link_ticks(sync_limit: u32) -> u32 {
    sync_limit.div_ceil(2).max(2)
}
