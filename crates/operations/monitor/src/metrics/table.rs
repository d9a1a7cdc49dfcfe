//! The name, type and description of every ZooKeeper metric.
//!
//! Names and types follow ZooKeeper 3.9.6, plus `op_count_*` and `ttl_node_*` from 3.10. The
//! descriptions are the help texts of `/metrics`. The prefix `neutral:` marks a metric that is
//! always 0 and exists only for existing dashboards and alerts. The prefix `quorum:` marks one that
//! changes only in an ensemble, as in ZooKeeper.

/// Which values a summary reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// avg, min, max, cnt, sum.
    Basic,
    /// p50, p95, p99 and p999 as well.
    Advanced,
}

/// How a gauge is printed, and on which servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GaugeKind {
    /// Printed as an integer; every server has it.
    Integer,
    /// Printed as Java prints a double; every server has it.
    Decimal,
    /// An integer that only some roles have.
    RoleInteger,
}

macro_rules! rows {
    ($(#[$doc:meta])* $kind:ident($detail:ty) { $($variant:ident $name:literal $value:expr, $meaning:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $kind { $(#[doc = $meaning] $variant,)* }

        impl $kind {
            /// All metrics of this type, in the order of printing.
            pub const ALL: &'static [$kind] = &[$($kind::$variant,)*];

            /// The exported name, without prefix.
            pub const fn name(self) -> &'static str {
                match self { $($kind::$variant => $name,)* }
            }

            /// What it measures.
            pub const fn meaning(self) -> &'static str {
                match self { $($kind::$variant => $meaning,)* }
            }

            /// The subtype, such as basic or advanced for a summary.
            pub const fn detail(self) -> $detail {
                match self { $($kind::$variant => $value,)* }
            }

            pub(super) const fn index(self) -> usize {
                self as usize
            }
        }
    };
}

use Detail::{Advanced, Basic};
use GaugeKind::{Decimal, Integer, RoleInteger};

rows! {
    /// A number that only grows, until `srst`.
    Counter(()) {
        AddDeadWatcherStallTime "add_dead_watcher_stall_time" (), "neutral: watches are removed \
             as soon as their connection closes";
        BytesReceivedCount "bytes_received_count" (), "request bytes received from clients, \
             including the 4-byte length prefixes";
        CnxnClosedWithoutZkServerRunning "cnxn_closed_without_zk_server_running" (), "neutral: \
             Oxkeeper does not use Netty";
        CommitCount "commit_count" (), "quorum: transactions that this leader committed";
        ConnectionDropCount "connection_drop_count" (), "client connections dropped by the server";
        ConnectionRejected "connection_rejected" (), "connections refused because a limit was reached";
        ConnectionRequestCount "connection_request_count" (), "connect requests received";
        ConnectionRevalidateCount "connection_revalidate_count" (), "connect requests to resume \
             an existing session";
        DeadWatchersCleared "dead_watchers_cleared" (), "neutral: there is no queue of dead watchers";
        DeadWatchersQueued "dead_watchers_queued" (), "neutral: there is no queue of dead watchers";
        DiffCount "diff_count" (), "quorum: learners synchronised with DIFF";
        DigestMismatchesCount "digest_mismatches_count" (), "digest mismatches between a \
             transaction and the data tree";
        EnsembleAuthFail "ensemble_auth_fail" (), "clients rejected for a wrong ensemble name";
        EnsembleAuthSkip "ensemble_auth_skip" (), "ensemble name checks skipped because the \
             client or the server has no name set";
        EnsembleAuthSuccess "ensemble_auth_success" (), "clients that sent the correct ensemble \
             name";
        InsecureAdminCount "insecure_admin_count" (), "plaintext connections to an AdminServer \
             port that also accepts TLS";
        LargeRequestsRejected "large_requests_rejected" (), "requests rejected by the limit on \
             the total size of large requests";
        LearnerCommitReceivedCount "learner_commit_received_count" (), "quorum: COMMITs that this learner received";
        LearnerProposalReceivedCount "learner_proposal_received_count" (), "quorum: PROPOSALs that this learner received";
        LookingCount "looking_count" (), "quorum: transitions to the LOOKING state";
        OpCountAddWatch "op_count_add_watch" (), "completed addWatch requests";
        OpCountCheck "op_count_check" (), "completed check requests outside a multi";
        OpCountCheckWatches "op_count_check_watches" (), "completed checkWatches requests";
        OpCountCloseSession "op_count_close_session" (), "completed closeSession requests";
        OpCountCreate "op_count_create" (), "completed create requests of all types";
        OpCountCreateSession "op_count_create_session" (), "completed createSession requests";
        OpCountDelete "op_count_delete" (), "completed delete requests";
        OpCountExists "op_count_exists" (), "completed exists requests";
        OpCountGetAcl "op_count_get_acl" (), "completed getACL requests";
        OpCountGetAllChildrenNumber "op_count_get_all_children_number" (), "completed \
             getAllChildrenNumber requests";
        OpCountGetChildren "op_count_get_children" (), "completed getChildren and getChildren2 \
             requests";
        OpCountGetData "op_count_get_data" (), "completed getData requests";
        OpCountGetEphemerals "op_count_get_ephemerals" (), "completed getEphemerals requests";
        OpCountMulti "op_count_multi" (), "completed multi requests";
        OpCountMultiRead "op_count_multi_read" (), "completed multiRead requests";
        OpCountPing "op_count_ping" (), "completed ping requests";
        OpCountReconfig "op_count_reconfig" (), "completed reconfig requests";
        OpCountRemoveWatches "op_count_remove_watches" (), "completed removeWatches requests";
        OpCountSetAcl "op_count_set_acl" (), "completed setACL requests";
        OpCountSetData "op_count_set_data" (), "completed setData requests";
        OpCountSetWatches "op_count_set_watches" (), "completed setWatches and setWatches2 \
             requests";
        OpCountSync "op_count_sync" (), "completed sync requests";
        OpCountTotal "op_count_total" (), "completed requests of all types";
        OpCountWhoAmI "op_count_who_am_i" (), "completed whoAmI requests";
        OutstandingChangesQueued "outstanding_changes_queued" (), "znode changes added to the \
             outstanding (prepared but unapplied) changes";
        OutstandingChangesRemoved "outstanding_changes_removed" (), "outstanding znode changes \
             that were applied; updated with a later batch";
        PrepProcessorRequestQueued "prep_processor_request_queued" (), "writes and session \
             creations queued for preparation (ZooKeeper also counts reads)";
        ProposalCount "proposal_count" (), "quorum: proposals that this leader made";
        QuitLeadingDueToDisloyalVoter "quit_leading_due_to_disloyal_voter" (), "quorum: times the \
             leader stepped down because a voter stopped following it";
        RequestCommitQueued "request_commit_queued" (), "quorum: committed transactions queued to \
             be applied";
        RequestThrottleWaitCount "request_throttle_wait_count" (), "neutral: there is no \
             throttler queue; the server stops reading from the connection instead";
        RequestsNotForwardedToCommitProcessor "requests_not_forwarded_to_commit_processor" (), "neutral: reads never enter a commit processor here";
        ResponseBytes "response_bytes" (), "response bytes, excluding the 4-byte length prefixes";
        ResponsePacketCacheHits "response_packet_cache_hits" (), "neutral: there is no response \
             cache";
        ResponsePacketCacheMisses "response_packet_cache_misses" (), "neutral: there is no \
             response cache";
        ResponsePacketGetChildrenCacheHits "response_packet_get_children_cache_hits" (), "neutral: \
             there is no response cache";
        ResponsePacketGetChildrenCacheMisses "response_packet_get_children_cache_misses" (), "neutral: \
             there is no response cache";
        RestoreErrorCount "restore_error_count" (), "failed AdminServer restore requests";
        RestoreRateLimitedCount "restore_rate_limited_count" (), "rate-limited AdminServer \
             restore requests";
        RevalidateCount "revalidate_count" (), "quorum: sessions that learners asked this leader to revalidate";
        SessionlessConnectionsExpired "sessionless_connections_expired" (), "connections closed \
             after a read or write timeout";
        SkipLearnerRequestToNextProcessorCount "skip_learner_request_to_next_processor_count" (), "neutral: \
             learner requests are never skipped, which is ZooKeeper's default";
        SnapCount "snap_count" (), "quorum: learners synchronised with SNAP";
        SnapshotErrorCount "snapshot_error_count" (), "failed AdminServer snapshot requests";
        SnapshotRateLimitedCount "snapshot_rate_limited_count" (), "rate-limited AdminServer \
             snapshot requests";
        StaleReplies "stale_replies" (), "replies dropped because the connection was closed";
        StaleRequests "stale_requests" (), "neutral: there is no throttler queue; the server \
                                            stops reading from the connection instead";
        StaleRequestsDropped "stale_requests_dropped" (), "neutral: there is no throttler queue; \
             the server stops reading from the connection instead";
        StaleSessionsExpired "stale_sessions_expired" (), "sessions expired";
        SyncProcessorRequestQueued "sync_processor_request_queued" (), "transactions queued for \
             the transaction log";
        ThrottledOps "throttled_ops" (), "neutral: there is no throttler queue; the server stops \
                                          reading from the connection instead";
        TlsHandshakeExceeded "tls_handshake_exceeded" (), "connections refused because too many TLS handshakes were under way";
        TtlNodeCreatedCount "ttl_node_created_count" (), "TTL znodes created";
        TtlNodeDeletedCount "ttl_node_deleted_count" (), "TTL znodes deleted";
        UnrecoverableErrorCount "unrecoverable_error_count" (), "neutral: the process exits on an \
             unrecoverable error";
        UnsuccessfulHandshake "unsuccessful_handshake" (), "failed client TLS handshakes";
        WatchBytes "watch_bytes" (), "watch notification bytes, excluding the 4-byte length \
                                      prefixes";
    }
}

rows! {
    /// A distribution of observed values.
    Summary(Detail) {
        FsyncTime "fsynctime" Basic, "transaction log fsync time, in ms";
        SnapshotTime "snapshottime" Basic, "time to write a snapshot, in ms";
        RestoreTime "restore_time" Basic, "time to restore a snapshot through the AdminServer, in \
                                           ms";
        DbInitTime "dbinittime" Basic, "time to load the database at startup, in ms";
        FollowerSyncTime "follower_sync_time" Basic, "quorum: time for a follower to sync with \
             the leader, in ms";
        ObserverSyncTime "observer_sync_time" Basic, "quorum: time for an observer to sync, in ms";
        ElectionTime "election_time" Basic, "quorum: leader election time, in ms";
        ConnectionTokenDeficit "connection_token_deficit" Basic, "tokens that the connection throttle lacked at each connect request";
        InflightSnapCount "inflight_snap_count" Basic, "quorum: concurrent learner syncs, sampled \
             when a sync from a snapshot or log file starts";
        InflightDiffCount "inflight_diff_count" Basic, "quorum: concurrent learner syncs, sampled \
             when a sync from memory starts";
        NodeCreatedWatchCount "node_created_watch_count" Basic, "watches triggered per znode \
             creation";
        NodeDeletedWatchCount "node_deleted_watch_count" Basic, "watches triggered per znode \
             deletion";
        NodeChangedWatchCount "node_changed_watch_count" Basic, "watches triggered per data change";
        NodeChildrenWatchCount "node_children_watch_count" Basic, "watches triggered per child \
             list change";
        PrepProcessorQueueSize "prep_processor_queue_size" Basic, "writes and session creations \
             per prepared batch";
        PrepProcessTime "prep_process_time" Basic, "time to prepare a transaction's batch, in ms";
        ProposalProcessTime "proposal_process_time" Basic, "time to queue a prepared batch for \
             the transaction log, in ms";
        UnavailableTime "unavailable_time" Basic, "quorum: time spent in election and sync before \
             serving again, in ms";
        LeaderUnavailableTime "leader_unavailable_time" Basic, "quorum: time out of service \
             before this server became leader, in ms";
        RequestsInSessionQueue "requests_in_session_queue" Basic, "quorum: requests of one session that waited for a commit, the write included";
        PendingSessionQueueSize "pending_session_queue_size" Basic, "neutral: not measured: sessions that wait for a commit have no queue here";
        ReadsAfterWriteInSessionQueue "reads_after_write_in_session_queue" Basic, "quorum: reads that one session had submitted between two writes";
        ReadsIssuedFromSessionQueue "reads_issued_from_session_queue" Basic, "quorum: queued \
             reads answered per commit batch";
        SessionQueuesDrained "session_queues_drained" Basic, "quorum: sessions answered per \
             commit batch";
        TimeWaitingEmptyPoolInCommitProcessorRead "time_waiting_empty_pool_in_commit_processor_read_ms" Basic, "neutral: \
             there is no commit processor worker pool";
        WriteBatchTimeInCommitProcessor "write_batch_time_in_commit_processor" Basic, "quorum: \
             time to apply a commit batch, in ms";
        ConcurrentRequestProcessingInCommitProcessor "concurrent_request_processing_in_commit_processor" Basic, "neutral: \
             there is no commit processor worker pool";
        ReadCommitProcRequestQueued "read_commit_proc_req_queued" Basic, "quorum: reads that waited for a batch of commits";
        WriteCommitProcRequestQueued "write_commit_proc_req_queued" Basic, "quorum: pending \
             writes, sampled when more requests arrive";
        CommitCommitProcRequestQueued "commit_commit_proc_req_queued" Basic, "quorum: commits that waited to be applied";
        ReadCommitProcIssued "read_commit_proc_issued" Basic, "neutral: not measured; reads \
             without a preceding write are answered immediately";
        WriteCommitProcIssued "write_commit_proc_issued" Basic, "quorum: transactions applied in one batch";
        CommitProcessTime "commit_process_time" Basic, "quorum: time to apply a commit batch and \
             answer the waiting requests, in ms";
        StartupTxnsLoaded "startup_txns_loaded" Basic, "transactions replayed from the log at start";
        StartupTxnsLoadTime "startup_txns_load_time" Basic, "time to replay the transaction log \
             at startup, in ms";
        StartupSnapLoadTime "startup_snap_load_time" Basic, "time to load the snapshot at \
             startup, in ms";
        SyncProcessorQueueSize "sync_processor_queue_size" Basic, "transaction log queue length \
             at the start of a batch";
        SyncProcessTime "sync_process_time" Basic, "time to write a batch to the transaction log, \
             excluding fsync, in ms";
        SyncProcessorBatchSize "sync_processor_batch_size" Basic, "transactions per fsync";
        NettyQueuedBufferCapacity "netty_queued_buffer_capacity" Basic, "neutral: Oxkeeper does \
             not use Netty";
        LearnerRequestProcessorQueueSize "learner_request_processor_queue_size" Basic, "quorum: \
             requests per batch that a learner forwards to the leader";
        SocketClosingTime "socket_closing_time" Basic, "neutral: closing a quorum connection \
             never blocks";
        ReadLatency "readlatency" Advanced, "read latency from request to reply, in ms";
        UpdateLatency "updatelatency" Advanced, "write latency from request to reply, in ms";
        PropagationLatency "propagation_latency" Advanced, "time from a transaction's timestamp \
             until this server applies it, in ms";
        DeadWatchersCleanerLatency "dead_watchers_cleaner_latency" Advanced, "neutral: there is no cleaner of dead watchers";
        PrepProcessorQueueTime "prep_processor_queue_time_ms" Advanced, "time a write waits for \
             preparation, in ms";
        CloseSessionPrepTime "close_session_prep_time" Advanced, "time to prepare a batch that \
             contains a closeSession, in ms";
        ReadCommitProcTime "read_commitproc_time_ms" Advanced, "quorum: time to answer a read, \
             including the wait for its session's earlier writes, in ms";
        WriteCommitProcTime "write_commitproc_time_ms" Advanced, "quorum: time from receiving a \
             local write until its commit, in ms";
        LocalWriteCommittedTime "local_write_committed_time_ms" Advanced, "quorum: time from \
             committing to applying a local write, in ms";
        ServerWriteCommittedTime "server_write_committed_time_ms" Advanced, "quorum: time from \
             committing to applying another server's write, in ms";
        OmProposalProcessTime "om_proposal_process_time_ms" Advanced, "neutral: not measured; an \
             observer master forwards proposals with their commits";
        OmCommitProcessTime "om_commit_process_time_ms" Advanced, "neutral: not measured; an \
             observer master forwards commits immediately";
        ReadFinalProcTime "read_final_proc_time_ms" Advanced, "neutral: not measured; executing a \
             read takes microseconds";
        WriteFinalProcTime "write_final_proc_time_ms" Advanced, "quorum: time to apply a \
             transaction, averaged over its batch, in ms";
        ProposalLatency "proposal_latency" Advanced, "quorum: time from a proposal's creation \
             until this learner receives it, in ms";
        ProposalAckCreationLatency "proposal_ack_creation_latency" Advanced, "quorum: time from a \
             proposal's creation until it is durable on this server, in ms";
        CommitPropagationLatency "commit_propagation_latency" Advanced, "quorum: time for a \
             commit to reach this learner, in ms";
        SyncProcessorQueueAndFlushTime "sync_processor_queue_and_flush_time_ms" Advanced, "time \
             from queueing a transaction for the log until it is durable, in ms";
        SyncProcessorQueueTime "sync_processor_queue_time_ms" Advanced, "time a transaction waits \
             in the log queue, in ms";
        SyncProcessorQueueFlushTime "sync_processor_queue_flush_time_ms" Advanced, "time from \
             writing a transaction's batch until it is durable, in ms";
        QuorumAckLatency "quorum_ack_latency" Advanced, "quorum: time from a proposal until the \
             leader has ACKs from a quorum and applies it, in ms";
        RequestThrottleQueueTime "request_throttle_queue_time_ms" Advanced, "neutral: there is no \
             throttler queue; the server stops reading from the connection instead";
        JvmPauseTime "jvm_pause_time_ms" Advanced, "neutral: there is no JVM";
    }
}

rows! {
    /// Distributions of observed values, one for each key.
    SummarySet(Detail) {
        WritePerNamespace "write_per_namespace" Basic, "bytes per write (path and data), by \
             top-level znode";
        ReadPerNamespace "read_per_namespace" Basic, "bytes per read (path, data and Stat), by \
             top-level znode";
        LearnerHandlerQpSize "learner_handler_qp_size" Basic, "quorum: packets queued for a \
             learner behind the one being sent, by server id";
        LearnerHandlerQpTime "learner_handler_qp_time_ms" Advanced, "quorum: age of the oldest \
             packet for a learner when its queue was drained, in ms, by server id";
        AckLatency "ack_latency" Advanced, "quorum: time from proposal to ACK, in ms, by server \
                                            id; sampled every leader.ackLoggingFrequency proposals";
    }
}

rows! {
    /// Numbers that only grow, one for each key.
    CounterSet(()) {
        QuotaExceededErrorPerNamespace "quota_exceeded_error_per_namespace" (), "requests \
             rejected by a hard quota, by top-level znode";
    }
}

rows! {
    /// The present value of something. The registry fills some gauges itself (see `report`).
    Gauge(GaugeKind) {
        AvgLatency "avg_latency" Decimal, "average request latency, in ms; filled by the registry";
        MaxLatency "max_latency" Integer, "maximum request latency, in ms; filled by the registry";
        MinLatency "min_latency" Integer, "minimum request latency, in ms; filled by the registry";
        PacketsReceived "packets_received" Integer, "packets received from clients; filled by the registry";
        PacketsSent "packets_sent" Integer, "packets sent to clients; filled by the registry";
        NumAliveConnections "num_alive_connections" Integer, "open client connections, including \
             the one that runs mntr";
        OutstandingRequests "outstanding_requests" Integer, "requests admitted and not yet answered";
        Uptime "uptime" Integer, "time since the server started serving, in ms";
        ZnodeCount "znode_count" Integer, "znodes, including system znodes";
        WatchCount "watch_count" Integer, "data, exists and child watches";
        EphemeralsCount "ephemerals_count" Integer, "ephemeral znodes";
        ApproximateDataSize "approximate_data_size" Integer, "bytes of paths and data";
        GlobalSessions "global_sessions" Integer, "sessions known to the ensemble";
        LocalSessions "local_sessions" Integer, "sessions known to this server only";
        OpenFileDescriptorCount "open_file_descriptor_count" Integer, "open file descriptors of the process";
        MaxFileDescriptorCount "max_file_descriptor_count" Integer, "limit on file descriptors of the process";
        ConnectionDropProbability "connection_drop_probability" Decimal, "chance that the connection throttle drops a connection now";
        LastClientResponseSize "last_client_response_size" Integer, "bytes of the last reply, -1 before the first; filled by the registry";
        MaxClientResponseSize "max_client_response_size" Integer, "bytes of the largest reply, -1 before the first; filled by the registry";
        MinClientResponseSize "min_client_response_size" Integer, "bytes of the smallest reply, -1 before the first; filled by the registry";
        OutstandingTlsHandshake "outstanding_tls_handshake" Integer, "client TLS handshakes in \
             progress";
        AuthFailedCount "auth_failed_count" Integer, "clients rejected during the TLS handshake";
        NonMtlsRemoteConnCount "non_mtls_remote_conn_count" Integer, "plaintext connections from \
             remote clients to a server that also accepts TLS";
        NonMtlsLocalConnCount "non_mtls_local_conn_count" Integer, "plaintext connections from \
             local clients to a server that also accepts TLS";
        QuorumSize "quorum_size" RoleInteger, "members: voting members of the ensemble";
        Learners "learners" RoleInteger, "leader: connected learners";
        SyncedFollowers "synced_followers" RoleInteger, "leader: synced followers";
        SyncedNonVotingFollowers "synced_non_voting_followers" RoleInteger, "leader: synced \
             non-voting followers";
        SyncedObservers "synced_observers" RoleInteger, "leader and observer masters: synced \
             observers";
        PendingSyncs "pending_syncs" RoleInteger, "leader: sync requests waiting for a commit or \
             for confirmation by a quorum";
        LeaderUptime "leader_uptime" RoleInteger, "leader: time since it became leader, in ms";
        LastProposalSize "last_proposal_size" RoleInteger, "leader: bytes of the last proposal";
        MaxProposalSize "max_proposal_size" RoleInteger, "leader: bytes of the largest proposal";
        MinProposalSize "min_proposal_size" RoleInteger, "leader: bytes of the smallest proposal";
    }
}

rows! {
    /// Values as they are now, one for each key.
    GaugeSet(()) {
        QuotaCountLimitPerNamespace "quota_count_limit_per_namespace" (), "znode count quota, by \
             top-level znode";
        QuotaBytesLimitPerNamespace "quota_bytes_limit_per_namespace" (), "byte quota, by \
             top-level znode";
        QuotaCountUsagePerNamespace "quota_count_usage_per_namespace" (), "znodes under a quota, \
             by top-level znode";
        QuotaBytesUsagePerNamespace "quota_bytes_usage_per_namespace" (), "bytes under a quota, \
             by top-level znode";
    }
}
