//! Option definitions for TTL nodes, container nodes and quotas.

use super::*;

options! {
    title: "Znodes",
    introduction: "TTL nodes, containers and quotas.",

    /// Enables TTL nodes.
    "extendedTypesEnabled" as EXTENDED_TYPES_ENABLED: bool => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.nodes.extended_types_enabled = v.bool())),
    }

    /// Uses the encoding of ZooKeeper 3.5.3 for TTL nodes.
    "emulate353TTLNodes" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.nodes.emulate_353_ttl_nodes = v.bool())),
    }

    /// Refuses writes that exceed a hard quota.
    "enforceQuota" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.nodes.enforce_quota = v.bool())),
    }

    /// The time between checks for empty containers and expired TTL nodes.
    "znode.container.checkIntervalMs" => {
        scope: BareProperty, kind: POSITIVE, default: "60000", unit: "ms",
        status: Supported(Set(|c, v| c.nodes.container_reaping.check_interval_ms = v.u32())),
    }

    /// The maximum number of containers and TTL nodes deleted per minute.
    "znode.container.maxPerMinute" => {
        scope: BareProperty, kind: POSITIVE, default: "10000", unit: "nodes",
        status: Supported(Set(|c, v| c.nodes.container_reaping.max_per_minute = v.u32())),
    }

    /// The age at which a container that never had a child is deleted; 0 means never. (The default
    /// is 300000 in ZooKeeper 3.10.)
    "znode.container.maxNeverUsedIntervalMs" => {
        scope: BareProperty, kind: java_int(0, i64::MAX), default: "0", unit: "ms",
        status: Supported(Set(|c, v| {
            c.nodes.container_reaping.max_never_used_interval_ms = v.positive_ms();
        })),
    }
}
