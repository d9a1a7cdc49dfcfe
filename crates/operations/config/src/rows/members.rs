//! Option definitions for ensemble membership, observers and local sessions.

use super::*;

options! {
    title: "Ensemble members",
    introduction: "Membership and server roles. See also the [deployment \
                   guide](../operate/deploy.md).",

    /// A file that holds the `server.N`, `group.N` and `weight.N` lines. A hexadecimal number after
    /// the last dot of its name is the version of the configuration.
    "dynamicConfigFile" as DYNAMIC_CONFIG_FILE: Option<PathBuf> => {
        scope: File, kind: Path,
        status: Supported(ByKey),
    }

    /// The role of this server. The `server.N` lines take precedence.
    "peerType" as PEER_TYPE: String => {
        scope: File, kind: Choice(&["participant", "observer"]), default: "participant",
        status: EnsembleOnly(ByKey),
    }

    /// `group.N=sid:sid:...` declares a group of a hierarchical quorum.
    "group*" as GROUPS: Option<String> => {
        scope: File, kind: Text,
        status: EnsembleOnly(ByKey),
    }

    /// `weight.N=n` gives server N its weight in a hierarchical quorum, 1 by default. A server with
    /// weight 0 cannot lead.
    "weight*" as WEIGHTS: Option<String> => {
        scope: File, kind: Text,
        status: EnsembleOnly(ByKey),
    }

    /// For an ensemble of two: a file written by an external oracle. If its first character is `1`,
    /// one of the two servers may continue alone. The file is read repeatedly.
    "oraclePath" as ORACLE_PATH: Option<PathBuf> => {
        scope: File, kind: Path,
        status: EnsembleOnly(Set(|m, v| m.oracle_path = Some(v.text().into()))),
    }

    /// As leader or observer master, this server gives data to servers that no voter lists, as
    /// ZooKeeper does. It does so anyway if TLS or SASL has authenticated them, and with
    /// `reconfigEnabled`, `oxkeeper.autoReconfig` or `oxkeeper.compatibleWith`. (Oxkeeper only.)
    "oxkeeper.allowUnlistedServers" => {
        scope: FileOrProperty, kind: StrictBool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.admits_unlisted_servers = v.bool())),
    }

    /// The quorum and election ports listen on all addresses.
    "quorumListenOnAllIPs" => {
        scope: File, kind: StrictBool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.quorum_listen_on_all_ips = v.bool())),
    }

    /// Allows several addresses in a `server.N` line.
    "multiAddress.enabled" as MULTI_ADDRESS_ENABLED: bool => {
        scope: FileOrProperty, kind: StrictBool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.multi_address_enabled = v.bool())),
    }

    /// Uses ICMP to find a reachable address of a server.
    "multiAddress.reachabilityCheckEnabled" => {
        scope: FileOrProperty, kind: StrictBool, default: "true",
        status: Ignored(OWN_ADDRESSES),
    }

    /// The timeout of the reachability check.
    "multiAddress.reachabilityCheckTimeoutMs" => {
        scope: FileOrProperty, kind: ANY_INT, default: "1000", unit: "ms",
        status: Ignored(OWN_ADDRESSES),
    }

    /// With `no`, the leader accepts no clients.
    "leaderServes" => {
        scope: FileOrProperty, kind: YesNo, default: "yes",
        status: EnsembleOnly(Set(|m, v| m.leader_serves = v.bool())),
    }

    /// A member that finds no leader for two seconds, or for one tick if that is longer, serves
    /// reads. On a standalone server it only allows the four-letter command `isro`.
    "readonlymode.enabled" as READ_ONLY_MODE_ENABLED: bool => {
        scope: BareProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.read_only_mode_enabled = v.bool())),
    }

    /// Enables local sessions, which are known only to the server that created them.
    "localSessionsEnabled" => {
        scope: File, kind: StrictBool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.local_sessions_enabled = v.bool())),
    }

    /// A local session becomes global when it creates its first ephemeral node.
    "localSessionsUpgradingEnabled" => {
        scope: File, kind: StrictBool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.local_sessions_upgrading_enabled = v.bool())),
    }

    /// The port on which each follower serves observers, and to which observers connect; 0 or less
    /// disables observer masters.
    "observerMasterPort" => {
        scope: File, kind: int(i32::MIN as i64, 65535), default: "0",
        status: EnsembleOnly(Set(|m, v| {
            m.observer_master_port = v.positive().and_then(|port| u16::try_from(port).ok());
        })),
    }

    /// The size of the packets that a follower buffers for observers.
    "observerMaster.sizeLimit" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "33554432", unit: "bytes",
        status: Ignored(
            "Observers sync from the in-memory commit log (commitLogCount) and the transaction \
             log, without a separate buffer.",
        ),
    }

    /// How long an observer waits before it joins an election.
    "observer.election.DelayMs" => {
        scope: FileOrProperty, kind: LONG, default: "200", unit: "ms",
        status: EnsembleOnly(Set(|m, v| m.observer_election_delay_ms = v.u64())),
    }

    /// The maximum wait before an observer reconnects. With observer masters, it waits once it has
    /// tried all of them.
    "observer.reconnectDelayMs" => {
        scope: FileOrProperty, kind: LONG, default: "0", unit: "ms",
        status: EnsembleOnly(Set(|m, v| m.observer_reconnect_delay_ms = v.u64())),
    }

    /// Observers write transaction logs and snapshots.
    "syncEnabled" => {
        scope: File, kind: StrictBool, default: "true",
        status: Ignored(OBSERVERS_SYNC),
    }

    /// Overrides `syncEnabled`.
    "observer.syncEnabled" => {
        scope: FileOrProperty, kind: Bool,
        status: Ignored(OBSERVERS_SYNC),
    }

    /// Servers add and remove themselves, so that the voters follow the `server.N` lines of the
    /// servers that started last. New servers found an ensemble only together with the lowest
    /// listed id. Implies `reconfigEnabled`; zoo.cfg is never rewritten. The Helm chart sets it.
    /// (Oxkeeper only.)
    "oxkeeper.autoReconfig" as AUTO_RECONFIG: bool => {
        scope: File, kind: StrictBool, default: "false",
        status: EnsembleOnly(ByKey),
    }

    /// How long after its start an empty server waits for all voters, one of which may have the
    /// data: -1 for no limit, or 0 for no wait. After a limit, a majority may found an empty
    /// ensemble, even if the missing server has the only copy of the data. The default is -1, or 0
    /// if all voters have loopback addresses and `oxkeeper.autoReconfig` is off. (Oxkeeper only.)
    "oxkeeper.bootstrapTimeoutMs" => {
        scope: File, kind: Int { min: -1, max: i32::MAX as i64 }, unit: "ms",
        status: EnsembleOnly(Set(|m, v| m.bootstrap_timeout_ms = Some(v.int()))),
    }

    /// With `oxkeeper.autoReconfig`, a file with the wanted number of voters, read four times a
    /// second. Servers beyond that number leave the voters at once, and the others remain voters
    /// when they restart. Without it, each server after the third leaves while it is stopped.
    /// (Oxkeeper only.)
    "oxkeeper.ensembleSizeFile" as ENSEMBLE_SIZE_FILE: Option<PathBuf> => {
        scope: File, kind: Path,
        status: EnsembleOnly(Set(|m, v| m.size_file = Some(v.text().into()))),
    }

    /// With `oxkeeper.autoReconfig`, discards the recorded voters if their configuration has this
    /// hexadecimal version, and uses the `server.N` lines. This can lose acknowledged writes. The
    /// health check `membership` prints the version. (Oxkeeper only.)
    "oxkeeper.discardMembership" as DISCARD_MEMBERSHIP: Option<String> => {
        scope: File, kind: Text,
        status: EnsembleOnly(ByKey),
    }
}
