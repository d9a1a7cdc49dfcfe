//! Every fixed duration of the connections between servers, with its reason. Those of the protocol
//! are in `crates/core/zab/src/timers.rs`, and the configurable ones in `EnsembleConfig`.
//!
//! Run the fault matrix after any change.
//!
//! All `_MS` constants here are durations. To *dial* is to open a connection to another server. A
//! *notification* is a vote on the election port. Of two servers, the one with the higher id opens
//! the election connection; if the other dials it, it closes that connection and *connects back*.

use std::time::Duration;

// --- Names and listeners ---

/// How long a lookup may take when earlier addresses are known. They are used after that, so that a
/// silent name server delays an election only briefly.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_millis(250);

/// How often an event loop checks for outstanding lookups. Their threads do not wake it.
pub(super) const LOOKUP_POLL_MS: u64 = 2;

/// The pause after an accept that failed for lack of descriptors. The waiting connection causes no
/// new event, and an immediate retry would spin.
pub(super) const ACCEPT_PAUSE_MS: u64 = 100;

// --- Handshakes ---

/// The minimum handshake timeout, regardless of tickTime. A JVM's first handshake takes seconds.
pub(super) const MIN_HANDSHAKE_TIMEOUT_MS: u64 = 10_000;

/// How long a handshake thread has to report its own timeout. After that it is taken to hang in a
/// call to the KDC, which cannot be cancelled.
pub(super) const HANDSHAKE_GRACE_MS: u64 = 500;

/// The age from which an incoming handshake is aborted if others wait for a thread, so that idle
/// connections cannot keep a member out.
pub(super) const SLOW_HANDSHAKE_MS: u64 = 1000;

/// How long a server that has connected to the election port has to begin an optional
/// authentication. One that does not authenticate may send nothing before it hears from us.
pub(super) const OPTIONAL_AUTH_WAIT: Duration = Duration::from_secs(2);

// --- Probes ---

/// The timeout for a probe's TCP connection to one address. It allows for a lost SYN.
pub(super) const PROBE_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for a probe's handshake. It equals [`MIN_HANDSHAKE_TIMEOUT_MS`], for the same
/// reason.
pub(super) const PROBE_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a probe waits for an alert. In TLS 1.3, a server rejects a certificate only after the
/// client has finished its handshake.
pub(super) const PROBE_ALERT_DELAY: Duration = Duration::from_millis(200);

/// How long a port has to answer a truncated ClientHello. Silence is not reported as a mismatch.
pub(super) const TLS_PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a port has to refuse plaintext, beyond what the TLS probe took. It is short because
/// ZooKeeper accepts no other election connection meanwhile.
pub(super) const PLAINTEXT_PROBE_MARGIN: Duration = Duration::from_millis(300);

// --- Opening election connections ---

/// The pause between attempts to bind the election port. It is ZooKeeper's, so that
/// `electionPortBindRetry` allows for the same time.
pub(super) const ELECTION_BIND_PAUSE_MS: u64 = 1000;

/// After this time, a server's next election address is tried. It can be short because the earlier
/// attempts continue.
pub(super) const ELECTION_NEXT_ADDRESS_MS: u64 = 250;

/// After sending its initial message to a server with a higher id, this server waits this long,
/// plus two round trips, before it dials again. Another initial message would make the other server
/// drop the connection that it is opening.
pub(super) const CONNECT_BACK_MS: u64 = 500;

/// Replaces [`CONNECT_BACK_MS`] with TLS or SASL, whose handshake is slow in a JVM that has just
/// started.
pub(super) const SECURE_CONNECT_BACK_MS: u64 = 3000;

/// The shortest pause before a server is dialled again for a queued notification. ZooKeeper waits
/// for the next notification, which may take a minute after a partition.
pub(super) const MIN_REDIAL_MS: u64 = 250;

/// The longest pause before a server is dialled again. A broken connection to a member with a lower
/// id is also reopened after this delay if no notification is queued for that member.
pub(super) const MAX_REDIAL_MS: u64 = 5000;

/// The pause before a disconnected voter is dialled although there is nothing to send. It doubles
/// each time that the voter accepts the connection, but fails the handshake or does not connect
/// back.
pub(super) const IDLE_DIAL_MS: u64 = 5000;

/// The longest such pause. ZooKeeper logs a stack trace whenever it cannot connect back.
pub(super) const MAX_IDLE_DIAL_MS: u64 = MAX_AUTH_BACKOFF_MS;

/// The age at which a queued notification no longer causes a dial. By default, a running election
/// repeats its notifications at least once a minute. A notification that has not been replaced for
/// two minutes therefore belongs to an election that has ended.
pub(super) const STALE_NOTIFICATION_MS: u64 = 120_000;

/// The first pause after an authentication failure, which doubles with each further one. ZooKeeper
/// retries with its notifications, which back off alike.
pub(super) const MIN_AUTH_BACKOFF_MS: u64 = 250;

/// The longest pause after an authentication failure. It equals ZooKeeper's longest interval
/// between notifications.
pub(super) const MAX_AUTH_BACKOFF_MS: u64 = 60_000;

/// The minimum interval between the dials that heartbeats and RPCs cause. Both are retried many
/// times a second.
pub(super) const ON_DEMAND_DIAL_MS: u64 = 1000;

/// The interval between warnings about one unreachable server, which is dialled far more often.
pub(super) const UNREACHABLE_WARNING_INTERVAL_MS: u64 = 10_000;

/// Returns the pause before a server is dialled again. It grows with the age of the notification,
/// so that a restarted server is reached soon and a stopped one costs little.
pub(super) fn redial_pause_ms(notification_age_ms: u64) -> u64 {
    (notification_age_ms / 8).clamp(MIN_REDIAL_MS, MAX_REDIAL_MS)
}

// --- TCP timers of election connections ---

/// The minimum `TCP_USER_TIMEOUT` of a new connection, which otherwise has `quorumCnxnTimeoutMs`.
/// It allows for a retransmission even with a very short tickTime.
pub(super) const MIN_USER_TIMEOUT_MS: u64 = 1000;

/// The TCP keep-alive interval of an election connection. Its probes keep firewalls and NAT devices
/// from dropping an idle connection. Heartbeats cannot be relied on for that, because they are not
/// used if a voter runs ZooKeeper. The system's default is two hours.
pub(super) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// TCP retransmits on an open election connection for the heartbeat timeout plus this margin before
/// the connection breaks. Packet loss that is too short to cause an election therefore does not
/// break the connection either.
pub(super) const RETRANSMIT_MARGIN: Duration = Duration::from_millis(300);

/// The round trips that are added to that margin. They allow for two retransmissions on a slow
/// path.
pub(super) const RETRANSMIT_ROUND_TRIPS: u32 = 4;

// --- RPC ---

/// The timeout for the connection, and then again for the member to accept the request. It is short
/// because ZooKeeper never answers, and an Oxkeeper server accepts without taking the core's lock.
pub(super) const RPC_ACCEPT_TIMEOUT_MS: u64 = 1500;

/// The timeout for each chunk of a response. The first one includes the work on the request.
pub(super) const RPC_CHUNK_TIMEOUT_MS: u64 = 5000;

/// The timeout for a whole call. A large response needs hundreds of round trips.
pub(super) const RPC_TOTAL_TIMEOUT_MS: u64 = 15_000;

/// A server that has ignored a request gets no more on that connection for this long. Callers then
/// fail at once instead of waiting for the timeout. It also protects a ZooKeeper server, which
/// queues each request like a vote and drops the oldest votes when that queue is full.
pub(super) const RPC_IGNORED_MS: u64 = 5000;

/// How often a caller retries a frame that could not be sent. Nothing wakes it when the connection
/// opens or drains.
pub(super) const RPC_RETRY_INTERVAL: Duration = Duration::from_millis(20);

// --- Quorum connections ---

/// The pause between attempts to bind the quorum port. It is short because the followers of a new
/// leader are already trying to connect.
pub(super) const QUORUM_BIND_PAUSE_MS: u64 = 200;

/// After this time, the leader's next address is tried. The earlier attempt is abandoned then, so
/// this is longer than for elections. The timers of a leadership transfer allow for it.
pub(super) const QUORUM_NEXT_ADDRESS_MS: u64 = 1000;

/// How often the links of refused learners are closed. A learner connects again at once, so this
/// limits its attempts, and is how long it may have to wait once a voter lists it.
pub(super) const ADMISSION_INTERVAL_MS: u64 = 1000;

/// The minimum interval between warnings about refused learners, which never stop trying.
pub(super) const REFUSAL_WARNING_INTERVAL_MS: u64 = 10_000;

/// The longest wait of a synchronisation for room in the socket. It then checks whether the link
/// has failed.
pub(super) const SYNC_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The pause before a synchronisation searches the log again. A quorum can commit a transaction
/// before this server has written it.
pub(super) const LOG_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// How often a synchronisation searches the log again, for one second in total. The learner then
/// gets a snapshot instead.
pub(super) const MAX_LOG_RETRIES: usize = 50;

/// The minimum interval between the reports that a learner's synchronisation is advancing. They
/// only have to prevent the `initLimit` timeout, for which this is often enough even with the
/// shortest tickTime.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);

// --- The peer thread ---

/// The default limit on one sleep of the peer thread. It sets how precisely a pause of the process
/// is measured, and how often the `oraclePath` file is read.
pub(super) const MAX_SLEEP_MS: u64 = 50;

/// The longest sleep of the peer thread on a serving member, which is the interval between
/// heartbeats. It can exceed [`MAX_SLEEP_MS`] because the maintenance thread ticks the peer
/// thread's pause detector meanwhile.
pub(super) const SERVING_SLEEP_MS: u64 = 100;

/// The minimum tickTime for [`SERVING_SLEEP_MS`]. A delay of half a tick counts as a process pause,
/// so with a shorter tickTime the sleep itself could look like one if the maintenance thread is
/// busy.
pub(super) const MIN_TICK_FOR_SERVING_SLEEP_MS: u32 = 1000;

/// The sleep while the leader is not read because this server's log is behind. The transaction
/// writer does not wake this thread when it has caught up.
pub(super) const LOG_BEHIND_SLEEP_MS: u64 = 2;
