//! Definitions of the options that most zoo.cfg files contain.

use super::*;

options! {
    title: "Common options",
    introduction: "The options that most `zoo.cfg` files contain. The sections after this one do \
        not repeat them.",

    /// The basic unit of time. Session timeouts are rounded up to a multiple of it.
    "tickTime" as TICK_TIME: i64 => {
        scope: File, kind: int(1, MAX_TICK_TIME_MS), default: "3000", unit: "ms",
        status: Supported(Set(|c, v| c.tick_time_ms = v.u32())),
    }

    /// The directory for snapshots, `myid` and the epoch files. Required in a zoo.cfg.
    "dataDir" as DATA_DIR: Option<PathBuf> => {
        scope: File, kind: Path,
        status: Supported(ByKey),
    }

    /// The directory for transaction logs. Defaults to `dataDir`.
    "dataLogDir" as DATA_LOG_DIR: Option<PathBuf> => {
        scope: File, kind: Path,
        status: Supported(ByKey),
    }

    /// The TCP port for clients; 0 picks a free one. Required in a zoo.cfg, unless this server's
    /// `server.N` line has a client or TLS port, or `secureClientPort` is set.
    "clientPort" as CLIENT_PORT: Option<i64> => {
        scope: File, kind: PORT,
        status: Supported(ByKey),
    }

    /// The address on which `clientPort` listens. Defaults to all addresses. Requires `clientPort`.
    "clientPortAddress" as CLIENT_PORT_ADDRESS: Option<String> => {
        scope: File, kind: Host, secure_when: Present,
        status: Supported(ByKey),
    }

    /// A client port that accepts only TLS, in addition to `clientPort` or instead of it. The
    /// certificates come from `ssl.keyStore.location` and `ssl.trustStore.location`. It overrides
    /// the TLS port of this server's `server.N` line.
    "secureClientPort" as SECURE_CLIENT_PORT: Option<i64> => {
        scope: File, kind: PORT, secure_when: Present,
        status: Supported(ByKey),
    }

    /// How long a follower may take to connect to the leader and synchronise. Required.
    "initLimit" as INIT_LIMIT: i64 => {
        scope: File, kind: ANY_INT, default: "0", unit: "ticks",
        status: EnsembleOnly(ByKey),
    }

    /// How far a follower may lag behind the leader. Required.
    "syncLimit" as SYNC_LIMIT: i64 => {
        scope: File, kind: ANY_INT, default: "0", unit: "ticks",
        status: EnsembleOnly(ByKey),
    }

    /// `server.N=host:port:port[:role][;[address:]port]` declares member N of the ensemble. As in
    /// ZooKeeper 3.10, a [TLS port](../operate/members.md#tls-ports-in-server-lines) may follow:
    /// `;2181;2281`, or `;;2281` without a plaintext port. With
    /// `multiAddress.enabled`, several addresses can be joined by `|`. A single voting member runs
    /// standalone, unless `standaloneEnabled` is false.
    "server.*" as SERVERS: Option<String> => {
        scope: File, kind: Text,
        status: Supported(ByKey),
    }

    /// Whether a configuration with one voting server runs standalone.
    "standaloneEnabled" as STANDALONE_ENABLED: bool => {
        scope: File, kind: StrictBool, default: "true",
        status: Supported(ByKey),
    }

    /// Allows `reconfig` requests. A standalone server refuses them either way, with the
    /// appropriate error.
    "reconfigEnabled" as RECONFIG_ENABLED: bool => {
        scope: File, kind: StrictBool, default: "false",
        status: Supported(Set(|c, v| c.reconfig_enabled = v.bool())),
    }

    /// The oldest ZooKeeper version that must be able to follow this server and to start on its
    /// files. Set it on every Oxkeeper member during a rolling migration, and remove it when a
    /// rollback is no longer needed. See [its effects](compatibility.md#older-zookeeper-versions).
    /// (Oxkeeper only.)
    "oxkeeper.compatibleWith" => {
        scope: FileOrProperty, kind: Choice(&ZooKeeperVersion::NAMES),
        status: Supported(Set(|c, v| c.compatible_with = ZooKeeperVersion::from_release(v.text()))),
    }

    /// How many snapshots a purge retains. A value below 3 is raised to 3 with a warning.
    "autopurge.snapRetainCount" as SNAP_RETAIN_COUNT: i64 => {
        scope: File, kind: ANY_INT, default: "3", unit: "snapshots",
        status: Supported(ByKey),
    }

    /// The time between purges of old snapshots and transaction logs; 0 or less disables purging.
    /// (The suffixes come from ZooKeeper 3.10.)
    "autopurge.purgeInterval" => {
        scope: File, kind: HoursOrDuration, default: "0",
        unit: "hours, or with a suffix ms, s, m, h, d",
        status: Supported(Set(|c, v| c.storage.autopurge_interval_ms = v.positive_ms())),
    }

    /// A snapshot is taken when the log has grown by 50 to 100 % of this number. At least 2.
    /// If it is not set, [large trees get fewer snapshots](../operate/deploy.md#sizing).
    "snapCount" as SNAP_COUNT: i64 => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "100000", unit: "transactions",
        status: Supported(ByKey),
    }

    /// The maximum number of connections from one address; 0 or less means no limit.
    "maxClientCnxns" as MAX_CLIENT_CNXNS: i64 => {
        scope: File, kind: ANY_INT, default: "60", unit: "connections",
        status: Supported(Set(|c, v| c.clients.max_client_cnxns = v.i32())),
    }

    /// The shortest session timeout that the server grants. -1 means 2 ticks; a lower value means
    /// 0.
    "minSessionTimeout" as MIN_SESSION_TIMEOUT: i64 => {
        scope: File, kind: ANY_INT, default: "-1", unit: "ms",
        status: Supported(ByKey),
    }

    /// The longest session timeout that the server grants. -1 means 20 ticks.
    "maxSessionTimeout" as MAX_SESSION_TIMEOUT: i64 => {
        scope: File, kind: int(-1, i32::MAX as i64), default: "-1", unit: "ms",
        status: Supported(ByKey),
    }

    /// The maximum size of a request, and of the data of a znode.
    "jute.maxbuffer" as JUTE_MAX_BUFFER: i64 => {
        scope: BareProperty, kind: POSITIVE, default: "1048575", unit: "bytes",
        status: Supported(Set(|c, v| c.jute_max_buffer_bytes = v.u32())),
    }

    /// The enabled [four-letter commands](#four-letter-commands). `*` allows all except
    /// `rqld` and `ydld`, which must be listed by name. `srvr` and `hlth` are always allowed.
    "4lw.commands.whitelist" as FOUR_LETTER_WHITELIST: Option<Vec<String>> => {
        scope: FileOrProperty, kind: List,
        status: Supported(ByKey),
    }

    /// Runs the AdminServer, the HTTP server for administration and the console. (The default is
    /// false in ZooKeeper 3.10.)
    "admin.enableServer" as ADMIN_ENABLE_SERVER: bool => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: False,
        status: Supported(ByKey),
    }

    /// The port of the AdminServer.
    "admin.serverPort" => {
        scope: FileOrProperty, kind: java_int(0, 65535), default: "8080",
        status: Supported(Set(|c, v| c.operator.admin_mut().port = v.port())),
    }
}
