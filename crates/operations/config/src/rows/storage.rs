//! Option definitions for transaction logs and snapshots.

use super::*;

options! {
    title: "Transaction logs and snapshots",
    introduction: "How data is written to disk and read at startup.",

    /// A snapshot is taken when the transaction log has grown by 50 to 100 % of this size. A
    /// negative value disables it.
    "snapSizeLimitInKb" as SNAP_SIZE_LIMIT: i64 => {
        scope: FileOrProperty, kind: LONG, default: "4194304", unit: "KB",
        status: Supported(Set(|c, v| c.storage.snap_size_limit_bytes = v.kb_to_bytes())),
    }

    /// Transaction log files are preallocated in steps of this size; 0 or less disables
    /// preallocation.
    "preAllocSize" => {
        scope: FileOrProperty, kind: int(i64::MIN / 1024, i64::MAX / 1024), default: "65536",
        unit: "KB",
        status: Supported(Set(|c, v| c.storage.pre_alloc_bytes = v.kb_to_bytes().unwrap_or(0))),
    }

    /// A transaction log file that exceeds this size is closed and a new one is started; 0 or less
    /// means no limit.
    "txnLogSizeLimitInKb" => {
        scope: FileOrProperty, kind: java_int(i64::MIN / 1024, i64::MAX / 1024), default: "-1",
        unit: "KB",
        status: Supported(Set(|c, v| c.storage.txn_log_size_limit_bytes = v.kb_to_bytes())),
    }

    /// With `no`, transactions are not flushed to disk with fsync. Dangerous.
    "forceSync" => {
        scope: FileOrProperty, kind: YesNo, default: "yes",
        status: Supported(Set(|c, v| c.storage.force_sync = v.bool())),
    }

    /// An fsync that takes longer is logged as a warning, and fails the health check `slow-syncs`.
    /// Unless this option is set, a median above 200 ms for a minute also fails that check.
    "fsync.warningthresholdms" as FSYNC_WARNING_THRESHOLD: i64 => {
        scope: FileOrEitherProperty, kind: LONG, default: "1000", unit: "ms",
        status: Supported(Set(|c, v| c.storage.fsync_warning_threshold_ms = v.int())),
    }

    /// How snapshots are compressed; empty means no compression.
    "snapshot.compression.method" => {
        scope: FileOrProperty, kind: Choice(&["", "gz", "snappy"]),
        status: Supported(Set(|c, v| {
            c.storage.snapshot_compression = SnapshotCompression::from_name(v.text());
        })),
    }

    /// Allows a start from transaction logs without any snapshot. Dangerous.
    "snapshot.trust.empty" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.storage.trust_empty_snapshot = v.bool())),
    }

    /// Writes the last processed zxid into each snapshot.
    "serializeLastProcessedZxid.enabled" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        status: Supported(Set(|c, v| c.storage.serialize_last_processed_zxid = v.bool())),
    }

    /// Creates missing data directories.
    "datadir.autocreate" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        status: Supported(Set(|c, v| c.storage.data_dir_autocreate = v.bool())),
    }

    /// Unless this is false, an empty data directory gets an empty database. `true` also overrides
    /// the [checks for lost data](../runbooks/cannot-join.md#missing-data) at every start: a member
    /// with an empty data directory votes without waiting for missing voters, and a former member
    /// may serve alone, as in ZooKeeper. That can lose acknowledged writes or found a second
    /// ensemble, so `preflight` and the health check `autocreate` warn while it is true.
    "db.autocreate" as DB_AUTOCREATE: Option<bool> => {
        scope: FileOrProperty, kind: Bool,
        status: Supported(ByKey),
    }

    /// Maintains a digest of the tree, writes it to the transaction log and checks it. Without
    /// digests, a server may not notice a lost log, and then serves incomplete data.
    "digest.enabled" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        status: Supported(Set(|c, v| c.nodes.digest_enabled = v.bool())),
    }

    /// The transaction that closes a session lists the ephemeral nodes that it deletes.
    "closeSessionTxn.enabled" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        status: Supported(Set(|c, v| c.nodes.close_session_txn_enabled = v.bool())),
    }

    /// Added to `jute.maxbuffer` when reading files and quorum packets. Defaults to
    /// `jute.maxbuffer`; at least 1024.
    "jute.maxbuffer.extrasize" as JUTE_MAX_BUFFER_EXTRA: Option<i64> => {
        scope: FileOrProperty, kind: COUNT, unit: "bytes",
        status: Supported(ByKey),
    }
}
