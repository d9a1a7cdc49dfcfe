//! Option definitions for leader election and learner sync.

use super::*;

options! {
    title: "Elections and replication",
    introduction: "How members elect a leader and catch up with it. A learner is a follower or \
        an observer.",

    /// The leader heartbeat timeout, after which an election starts. Round-trip times are added to
    /// it, and it grows with slow fsyncs and after leader pauses. With 0, `syncLimit` applies, as
    /// in ZooKeeper, and session leases are disabled. (Oxkeeper only.)
    "oxkeeper.leaderSilenceMs" => {
        scope: FileOrProperty, kind: ZeroOrInt { min: 300, max: i32::MAX as i64 }, default: "700",
        unit: "ms",
        status: EnsembleOnly(Set(|m, v| m.leader_silence_ms = v.u64())),
    }

    /// How long clients stay connected after the last message from the leader. They can read
    /// meanwhile, and their writes wait for the next leader. New clients wait equally long for a
    /// leader. The default and maximum is `tickTime` times `syncLimit`. With 0, a member without a
    /// leader disconnects all clients, as ZooKeeper does, except during a leadership transfer.
    /// (Oxkeeper only.)
    "oxkeeper.keepClientsMs" => {
        scope: FileOrProperty, kind: int(0, i32::MAX as i64), unit: "ms",
        status: EnsembleOnly(Set(|m, v| m.keep_clients_ms = Some(v.u64()))),
    }

    /// The election algorithm. The value is only checked, since 3 is the only one.
    "electionAlg" => {
        scope: File, kind: int(3, 3), default: "3",
        status: EnsembleOnly(Set(|_, _| {})),
    }

    /// How many times to try to bind the election port; 0 means forever.
    "electionPortBindRetry" as ELECTION_PORT_BIND_RETRY: i64 => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "3",
        status: EnsembleOnly(ByKey),
    }

    /// The timeout for opening an election connection.
    "cnxTimeout" => {
        scope: FileOrProperty, kind: ANY_INT, default: "5000", unit: "ms",
        status: EnsembleOnly(Set(|m, v| m.cnx_timeout_ms = v.positive().unwrap_or(u32::MAX))),
    }

    /// How long a peer that connects to the election port may take to identify itself. -1 means
    /// `tickTime` times `syncLimit`.
    "quorumCnxnTimeoutMs" as QUORUM_CNXN_TIMEOUT: i64 => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "-1", unit: "ms",
        status: EnsembleOnly(ByKey),
    }

    /// Enables TCP keep-alive on quorum connections. Election connections always use it.
    "tcpKeepAlive" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.tcp_keep_alive = v.bool())),
    }

    /// The minimum wait for votes in an election.
    "fastleader.minNotificationInterval" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "200", unit: "ms",
        status: EnsembleOnly(Set(|m, v| {
            m.election.min_notification_ms = v.positive().unwrap_or(1).into();
        })),
    }

    /// The maximum wait for votes in an election.
    "fastleader.maxNotificationInterval" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "60000", unit: "ms",
        status: EnsembleOnly(Set(|m, v| {
            m.election.max_notification_ms = v.positive().unwrap_or(1).into();
        })),
    }

    /// An elected leader that has waited longer than this for a quorum to connect gives up as soon
    /// as one of its voters starts a new election. With -1 it gives up when the remaining voters
    /// cannot form a quorum.
    "leader.maxTimeToWaitForEpoch" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "-1", unit: "ms",
        guide_title: "maxTimeToWaitForEpoch",
        status: EnsembleOnly(Set(|m, v| {
            m.max_time_to_wait_for_epoch_ms = u32::try_from(v.int()).ok();
        })),
    }

    /// How long a learner may take to connect to the leader; 0 means `initLimit`. The first
    /// attempt is limited to 2 s, and each further one to twice as long.
    "connectToLearnerMasterLimit" => {
        scope: File, kind: ANY_INT, default: "0", unit: "ticks",
        status: EnsembleOnly(Set(|m, v| {
            m.connect_to_learner_master_limit = v.positive().unwrap_or(0);
        })),
    }

    /// The maximum pause between attempts to connect to the leader. The first pause is 10 ms.
    "leaderConnectDelayDuringRetryMs" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "100", unit: "ms",
        status: EnsembleOnly(Set(|m, v| m.leader_connect_delay_ms = v.positive().unwrap_or(0))),
    }

    /// How many transactions stay in memory for learners that catch up. At least 500.
    "commitLogCount" as COMMIT_LOG_COUNT: i64 => {
        scope: FileOrProperty, kind: ANY_INT, default: "500", unit: "transactions",
        status: EnsembleOnly(ByKey),
    }

    /// A learner catches up from the transaction log, without a snapshot, if the part that it needs
    /// is at most this fraction of the newest snapshot's size. A negative value sends no log. If
    /// unset or 0, the limit is the size of the newest snapshot, or 16 MiB if that is more. A
    /// postponed snapshot counts too, unless it is compressed. (ZooKeeper uses 0.33 and counts
    /// whole files.)
    "snapshotSizeFactor" => {
        scope: FileOrProperty, kind: Real { min: f64::MIN, max: f64::MAX },
        status: EnsembleOnly(Set(|m, v| {
            m.snapshot_size_factor = Some(v.f64()).filter(|factor| *factor != 0.0);
        })),
    }

    /// Learners always catch up from a snapshot.
    "forceSnapshotSync" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.force_snapshot_sync = v.bool())),
    }

    /// The maximum number of concurrent learner syncs from files. Only observers are rejected above
    /// it.
    "leader.maxConcurrentSnapSyncs" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "10", unit: "learners",
        guide_title: "maxConcurrentSnapSyncs",
        status: EnsembleOnly(Set(|m, v| m.max_concurrent_snap_syncs = v.positive().unwrap_or(1))),
    }

    /// The maximum number of concurrent learner syncs from memory. Only observers are rejected
    /// above it.
    "leader.maxConcurrentDiffSyncs" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "100", unit: "learners",
        guide_title: "maxConcurrentDiffSyncs",
        status: EnsembleOnly(Set(|m, v| m.max_concurrent_diff_syncs = v.positive().unwrap_or(1))),
    }

    /// In ZooKeeper, the first zxid counter of each epoch, for testing counter rollover. Oxkeeper
    /// ends each epoch that many transactions early instead, and skips no counter.
    "testingonly.initialZxid" => {
        scope: FileOrProperty, kind: LONG,
        status: EnsembleOnly(Set(|m, v| m.unused_zxid_counters = v.int() as u32)),
    }

    /// Threads for election connections.
    "quorum.cnxn.threads.size" => {
        scope: File, kind: ANY_INT, default: "0", unit: "threads",
        status: Ignored(OWN_THREADS),
    }

    /// Threads that answer reads; the number of cores if not set.
    "commitProcessor.numWorkerThreads" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, unit: "threads",
        status: Ignored(OWN_THREADS),
    }

    /// How many reads are processed between two writes.
    "commitProcessor.maxReadBatchSize" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "-1", unit: "requests",
        status: Ignored(OWN_THREADS),
    }

    /// How many writes are processed between two reads.
    "commitProcessor.maxCommitBatchSize" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "1", unit: "requests",
        status: Ignored(OWN_THREADS),
    }

    /// How long shutdown waits for the commit processor's threads.
    "commitProcessor.shutdownTimeout" => {
        scope: FileOrProperty, kind: LONG, default: "5000", unit: "ms",
        status: Ignored(OWN_THREADS),
    }

    /// A follower's own writes skip its commit processor.
    "follower.skipLearnerRequestToNextProcessor" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(OWN_CHAIN),
    }

    /// Learners' writes skip the leader's commit processor.
    "forward_learner_requests_to_commit_processor_disabled" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(OWN_CHAIN),
    }

    /// The leader closes learners' sockets in the background.
    "leader.closeSocketAsync" => {
        scope: FileOrEitherProperty, kind: Bool, default: "false",
        status: Ignored(NEVER_BLOCKS),
    }

    /// A learner closes its socket in the background.
    "learner.closeSocketAsync" => {
        scope: FileOrEitherProperty, kind: Bool, default: "false",
        status: Ignored(NEVER_BLOCKS),
    }

    /// A learner sends in the background.
    "learner.asyncSending" => {
        scope: FileOrEitherProperty, kind: Bool, default: "false",
        status: Ignored(NEVER_BLOCKS),
    }

    /// TCP_NODELAY on the leader's links.
    "leader.nodelay" => {
        scope: BareProperty, kind: Bool, default: "true",
        status: Ignored(NO_DELAY),
    }

    /// TCP_NODELAY on a follower's link.
    "follower.nodelay" => {
        scope: BareProperty, kind: Bool, default: "true",
        status: Ignored(NO_DELAY),
    }
}
