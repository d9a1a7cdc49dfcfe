//! Option definitions for client sockets, I/O threads and throttling.

use super::*;
use oxkeeper_net::AddressOrder;

options! {
    title: "Client connections",
    introduction: "Sockets, threads and limits on the client ports.",

    /// The TCP listen backlog. With -1, ZooKeeper uses the JDK's default of 50, and Oxkeeper a
    /// larger one.
    "clientPortListenBacklog" => {
        scope: File, kind: ANY_INT, default: "-1", unit: "connections",
        status: Supported(Set(|c, v| c.clients.client_port_listen_backlog = v.i32())),
    }

    /// Enables TCP keep-alive on client connections.
    "clientTcpKeepAlive" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.clients.client_tcp_keep_alive = v.bool())),
    }

    /// The maximum number of connections in total; 0 means no limit.
    "maxCnxns" as MAX_CNXNS: i64 => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "0", unit: "connections",
        status: Supported(Set(|c, v| c.clients.max_cnxns = v.positive())),
    }

    /// A connection that has no session after this time is closed.
    "nio.sessionlessCnxnTimeout" => {
        scope: FileOrProperty, kind: POSITIVE, default: "10000", unit: "ms",
        status: Supported(Set(|c, v| c.clients.sessionless_cnxn_timeout_ms = v.u32())),
    }

    /// The number of threads that serve client connections. Defaults to one per CPU allowed by
    /// affinity and cgroup quota, up to 8. (Oxkeeper only.)
    "oxkeeper.reactors" => {
        scope: FileOrProperty, kind: int(1, 64), unit: "threads",
        status: Supported(Set(|c, v| c.clients.reactors = Some(v.u32() as usize))),
    }

    /// The memory budget for unsent replies and watch events across all connections. Above it,
    /// large replies are delayed and stalled connections are closed; the hard limit is three times
    /// the budget. Defaults to the smaller of 64 MiB and an eighth of the container's memory;
    /// steady readers of replies may then use half of the memory that the tree leaves.
    /// (Oxkeeper only.)
    "oxkeeper.maxUnsentBytes" => {
        scope: FileOrProperty, kind: int(1 << 20, 1 << 40), unit: "bytes",
        status: Supported(Set(|c, v| {
            c.clients.max_unsent_bytes = Some(usize::try_from(v.int()).unwrap_or(usize::MAX));
        })),
    }

    /// A file with rate limits for identities, addresses and paths. Changes take effect while the
    /// server runs. (Oxkeeper only.)
    "oxkeeper.rateLimitsFile" as RATE_LIMITS_FILE: Option<PathBuf> => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByKey),
    }

    /// Enables ClickHouse Keeper's protocol extensions, which save ClickHouse many requests. Other
    /// clients are unaffected. Set it on all servers: the write extensions also need it on the
    /// leader. (Oxkeeper only.)
    "oxkeeper.clickhouse.enabled" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.clients.clickhouse_enabled = v.bool())),
    }

    /// Wildcard listeners and host names use IPv4 only.
    "java.net.preferIPv4Stack" => {
        scope: BareProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.ipv4_only = v.bool())),
    }

    /// Outgoing connections try IPv6 first if `true`, IPv4 first if `false`, or follow the resolver
    /// if `system`. Unlike in Java, it does not affect listeners.
    "java.net.preferIPv6Addresses" => {
        scope: BareProperty, kind: Text, default: "false",
        status: Supported(Set(|c, v| c.address_order = AddressOrder::from_property(v.text()))),
    }

    /// A `multiRead` with more operations fails with BadArguments; 0 or less means no limit. (The
    /// default is 1000 from ZooKeeper 3.9.7.)
    "multiRead.maxOps" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "0",
        status: Supported(Set(|c, v| c.clients.multi_read.max_ops = v.positive())),
    }

    /// A `multiRead` that returns more data and child names fails with BadArguments; 0 or less
    /// keeps the [built-in limit](limits.md). (The default is 64 MiB from ZooKeeper 3.9.7.)
    "multiRead.maxResponseBytes" => {
        scope: FileOrProperty, kind: LONG, default: "0", unit: "bytes",
        status: Supported(Set(|c, v| {
            let bytes = u64::try_from(v.int()).ok();
            c.clients.multi_read.max_response_bytes = bytes.filter(|bytes| *bytes > 0);
        })),
    }

    /// The server stops reading from connections while more requests than this are in progress.
    "globalOutstandingLimit" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "1000", unit: "requests",
        status: Supported(Set(|c, v| c.clients.global_outstanding_limit = v.i32())),
    }

    /// While more requests than this are in progress, the server stops reading from connections
    /// that have a request outstanding. The smaller of this and `globalOutstandingLimit` applies; 0
    /// disables it.
    "request_throttle_max_requests" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "0", unit: "requests",
        guide_title: "requestThrottleLimit",
        status: Supported(Set(|c, v| c.clients.request_throttle_max_requests = v.positive())),
    }

    /// How long the request throttler stalls a request at a time.
    "request_throttle_stall_time" => {
        scope: FileOrProperty, kind: COUNT, default: "100", unit: "ms",
        guide_title: "requestThrottleStallTime",
        status: Ignored("A throttled connection resumes as soon as there is capacity."),
    }

    /// The request throttler drops the requests of closed connections.
    "request_throttle_drop_stale" => {
        scope: FileOrProperty, kind: Bool, default: "true", guide_title: "requestThrottleDropStale",
        status: Ignored(UNREAD_REQUESTS),
    }

    /// A request is stale if its connection is closed.
    "request_stale_connection_check" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        guide_title: "requestStaleConnectionCheck",
        status: Ignored(UNREAD_REQUESTS),
    }

    /// A request is stale if it is older than its session's timeout.
    "request_stale_latency_check" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        guide_title: "requestStaleLatencyCheck",
        status: Ignored(
            "Requests are read only when they can be processed, so none goes stale in a queue.",
        ),
    }

    /// How long shutdown waits for requests in progress.
    "request_throttler.shutdownTimeout" => {
        scope: FileOrProperty, kind: COUNT, default: "10000", unit: "ms",
        status: Ignored("Shutdown always completes requests in progress, which takes one fsync."),
    }

    /// A request that has waited longer in the throttler is answered with ThrottledOp; 0 disables
    /// this.
    "throttled_op_wait_time" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "0", unit: "ms",
        guide_title: "throttledOpWaitTime",
        status: Ignored(
            "Throttled requests stay unread in the socket, so their wait is unknown; all are \
             processed.",
        ),
    }

    /// Requests above this size count as large; -1 disables the limit on large requests.
    "largeRequestThreshold" as LARGE_REQUEST_THRESHOLD: i64 => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "-1", unit: "bytes",
        status: Supported(Set(|c, v| c.clients.large_requests.threshold_bytes = v.positive())),
    }

    /// The maximum total size of large requests in progress. A request that exceeds it closes its
    /// connection.
    "largeRequestMaxBytes" => {
        scope: FileOrProperty, kind: POSITIVE, default: "104857600", unit: "bytes",
        status: Supported(Set(|c, v| c.clients.large_requests.max_bytes = v.u32())),
    }

    /// The size of the token bucket that throttles new connections; 0 disables the throttle.
    "connection_throttle_tokens" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "0", unit: "tokens",
        guide_title: "connectionMaxTokens",
        status: Supported(Set(|c, v| c.clients.connection_throttle.tokens = v.positive())),
    }

    /// The time between refills of the bucket.
    "connection_throttle_fill_time" => {
        scope: FileOrProperty, kind: POSITIVE, default: "1", unit: "ms",
        guide_title: "connectionTokenFillTime",
        status: Supported(Set(|c, v| c.clients.connection_throttle.fill_time_ms = v.u32())),
    }

    /// How many tokens a refill adds.
    "connection_throttle_fill_count" => {
        scope: FileOrProperty, kind: POSITIVE, default: "1", unit: "tokens",
        guide_title: "connectionTokenFillCount",
        status: Supported(Set(|c, v| c.clients.connection_throttle.fill_count = v.u32())),
    }

    /// The time between adjustments of the probability of dropping a new connection; -1 disables
    /// dropping by probability.
    "connection_throttle_freeze_time" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "-1", unit: "ms",
        guide_title: "connectionFreezeTime",
        status: Supported(Set(|c, v| c.clients.connection_throttle.freeze_time_ms = v.positive())),
    }

    /// The step by which the drop probability rises.
    "connection_throttle_drop_increase" => {
        scope: FileOrProperty, kind: Real { min: 0.0, max: 1.0 }, default: "0.02",
        guide_title: "connectionDropIncrease",
        status: Supported(Set(|c, v| c.clients.connection_throttle.drop_increase = v.f64())),
    }

    /// The step by which the drop probability falls.
    "connection_throttle_drop_decrease" => {
        scope: FileOrProperty, kind: Real { min: 0.0, max: 1.0 }, default: "0.002",
        guide_title: "connectionDropDecrease",
        status: Supported(Set(|c, v| c.clients.connection_throttle.drop_decrease = v.f64())),
    }

    /// The drop probability falls while the share of free tokens is above this.
    "connection_throttle_decrease_ratio" => {
        scope: FileOrProperty, kind: Real { min: 0.0, max: 1.0 }, default: "0",
        guide_title: "connectionDecreaseRatio",
        status: Supported(Set(|c, v| c.clients.connection_throttle.decrease_ratio = v.f64())),
    }

    /// Charges a connection by the kind of its session, with the following three weights.
    "connection_throttle_weight_enabled" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.clients.connection_throttle.weight_enabled = v.bool())),
    }

    /// The cost of a new session.
    "connection_throttle_global_session_weight" => {
        scope: FileOrProperty, kind: POSITIVE, default: "3", unit: "tokens",
        status: Supported(Set(|c, v| {
            c.clients.connection_throttle.global_session_weight = v.u32();
        })),
    }

    /// The cost of a new local session.
    "connection_throttle_local_session_weight" => {
        scope: FileOrProperty, kind: POSITIVE, default: "1", unit: "tokens",
        status: Supported(Set(|c, v| c.clients.connection_throttle.local_session_weight = v.u32())),
    }

    /// The cost of reconnecting to an existing session.
    "connection_throttle_renew_session_weight" => {
        scope: FileOrProperty, kind: POSITIVE, default: "2", unit: "tokens",
        status: Supported(Set(|c, v| c.clients.connection_throttle.renew_session_weight = v.u32())),
    }
}
