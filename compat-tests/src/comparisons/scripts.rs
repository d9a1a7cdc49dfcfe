//! The hand-written cases: each script is a conversation that all servers must answer alike. A
//! script uses its own subtree and tolerates what earlier scripts left, so a difference affects
//! only the script that shows it.

use std::path::Path;

use crate::comparisons::script_runner::ScriptRunner;
use crate::servers::subject::Options;

pub mod acls;
pub mod connect;
pub mod counter_overflow;
pub mod create;
pub mod frames;
pub mod multi;
pub mod node_expiry;
pub mod nodes;
pub mod paths;
pub mod quotas_and_admin;
pub mod watches;

/// The configuration of a server that a group of scripts shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setup {
    /// As `Standard`, but each script gets a new server.
    EmptyTree,
    /// `Options::test_defaults`.
    Standard,
    /// With TTL nodes.
    ExtendedTypes,
    /// With TTL nodes in the encoding of 3.5.3.
    Emulate353,
    /// With enforced quotas.
    EnforceQuota,
    /// Without ACL checks.
    SkipAcl,
    /// The server's defaults: no super user, and `srvr` is the only four-letter command.
    Defaults,
    /// With small limits for connections and frames.
    Limits,
    /// With reconfig, on a standalone server.
    Reconfig,
    /// With ACL checks before a request is queued.
    EagerAcl,
    /// With digest ids hashed by SHA-256.
    DigestSha256,
    /// Without the digest scheme.
    NoDigestScheme,
    /// With closeSession transactions that list no paths, and without tree digests.
    PlainTransactions,
    /// With several checks for expired containers and TTL nodes a second.
    ContainerExpiry,
    /// As `ContainerExpiry`, and containers that never had a child expire soon.
    UnusedContainerExpiry,
    /// With frames of up to three megabytes.
    LargeFrames,
    /// Starts on a log whose counters are close to their limits.
    NearOverflow,
}

impl Setup {
    /// Creates the files that the server starts on.
    pub fn prepare(self, directory: &Path) {
        if self == Setup::NearOverflow {
            counter_overflow::write_log(&directory.join("data/version-2"));
        }
    }

    pub fn options(self) -> Options {
        let options = Options::test_defaults();
        match self {
            Setup::EmptyTree | Setup::Standard => options,
            Setup::ExtendedTypes => options.property("zookeeper.extendedTypesEnabled", "true"),
            Setup::Emulate353 => options
                .property("zookeeper.extendedTypesEnabled", "true")
                .property("zookeeper.emulate353TTLNodes", "true"),
            Setup::EnforceQuota => options.line("enforceQuota", "true"),
            Setup::SkipAcl => options.line("skipACL", "yes"),
            Setup::Defaults => Options::default(),
            Setup::Limits => options
                .line("maxClientCnxns", "4")
                .line("minSessionTimeout", "3000")
                .line("maxSessionTimeout", "7000")
                .property("jute.maxbuffer", "4096")
                .property("zookeeper.nio.sessionlessCnxnTimeout", "700"),
            Setup::Reconfig => options.line("reconfigEnabled", "true"),
            Setup::EagerAcl => options.property("zookeeper.enableEagerACLCheck", "true"),
            Setup::DigestSha256 => {
                options.property("zookeeper.DigestAuthenticationProvider.digestAlg", "SHA-256")
            }
            Setup::NoDigestScheme => {
                options.property("zookeeper.DigestAuthenticationProvider.enabled", "false")
            }
            Setup::PlainTransactions => options
                .property("zookeeper.closeSessionTxn.enabled", "false")
                .property("zookeeper.digest.enabled", "false"),
            Setup::ContainerExpiry => options
                .property("zookeeper.extendedTypesEnabled", "true")
                .property("znode.container.checkIntervalMs", CONTAINER_CHECK_INTERVAL_MS),
            Setup::UnusedContainerExpiry => options
                .property("znode.container.checkIntervalMs", CONTAINER_CHECK_INTERVAL_MS)
                // Leaves the script time to set its watch.
                .property("znode.container.maxNeverUsedIntervalMs", "1500"),
            Setup::LargeFrames => options.property("jute.maxbuffer", "3000000"),
            // The log has no snapshot before it.
            Setup::NearOverflow => options.property("zookeeper.snapshot.trust.empty", "true"),
        }
    }
}

/// Milliseconds between two checks. A check before the last one's deletion is applied would use
/// another zxid.
const CONTAINER_CHECK_INTERVAL_MS: &str = "300";

/// A conversation and the configuration that it needs.
pub struct Script {
    pub name: &'static str,
    pub setup: Setup,
    pub run: fn(&mut ScriptRunner),
}

impl Script {
    const fn new(name: &'static str, setup: Setup, run: fn(&mut ScriptRunner)) -> Script {
        Script { name, setup, run }
    }
}

/// All scripts, in the order they run.
pub fn all() -> Vec<Script> {
    [
        connect::SCRIPTS,
        frames::SCRIPTS,
        paths::SCRIPTS,
        create::SCRIPTS,
        nodes::SCRIPTS,
        acls::SCRIPTS,
        multi::SCRIPTS,
        watches::SCRIPTS,
        quotas_and_admin::SCRIPTS,
        node_expiry::SCRIPTS,
        counter_overflow::SCRIPTS,
    ]
    .into_iter()
    .flatten()
    .map(|script| Script { ..*script })
    .collect()
}

/// Known differences between 3.8.0 and 3.9.6: the reason, and the scripts that show it. Oxkeeper
/// follows 3.9.6.
pub const DIFFERENCES_IN_3_8: &[(&str, &[&str])] = &[
    (
        "events carry the zxid of the change since 3.9; before, -1",
        &[
            "watches: container and root",
            "watches: each kind against each change",
            "watches: order of events",
            "watches: setWatches",
            "watches: recursive at several depths",
            "watches: one connection, many kinds on one path",
            "watches: many watchers",
            "session: close",
            "session: close, without the list of ephemerals",
            "session: expiry",
            "session: expiry, without the list of ephemerals",
            "session: ephemerals of the dead",
            "reaping: containers",
            "reaping: containers that were never used",
            "reaping: TTL nodes",
            "reaping: what stays",
            "nodes: pipelined",
            "multi: events",
            "access: delivery of events",
            "quota: soft limits",
            "quota: enforced",
            "reconfig: switched off",
            "reconfig: switched on",
        ],
    ),
    (
        "checkWatches and removeWatches know the types Persistent and PersistentRecursive only \
         since 3.9, and type Any then looks at the persistent tables too",
        &[
            "paths: the rules",
            "watches: checkWatches and removeWatches",
            "watches: setWatches2",
            "watches: setWatches relative to a zxid",
            "watches: addWatch modes",
        ],
    ),
    (
        "exists needs READ only since the fix of CVE-2024-23944",
        &[
            "access: each permission for each operation",
            "access: each permission, checked eagerly",
            "access: super",
        ],
    ),
    (
        "a write that cannot be decoded uses up a zxid only before 3.9",
        &["frames: records cut short", "frames: lengths inside records"],
    ),
    (
        "check outside of a multi is executed, and never answered, before 3.9",
        &["frames: unknown operations"],
    ),
    ("null paths and lists fail in other places before 3.9", &["frames: null strings and vectors"]),
    (
        "create2 and createContainer inside a multi come back as plain create before 3.9",
        &[
            "create: modes of each operation",
            "create: modes with TTL nodes switched on",
            "create: modes with TTL nodes of 3.5.3",
            "multi: results of each part",
        ],
    ),
    (
        "an unknown create flag inside a multi is an error of its part, not of the whole multi, \
         before 3.9",
        &[
            "create: order of checks",
            "create: order of checks with eager access checks",
            "multi: each error in each place",
        ],
    ),
    (
        "access lists of scheme ip take IPv6 addresses only since 3.9",
        &[
            "access: valid and invalid lists",
            "access: valid and invalid lists, checked eagerly",
            "access: valid and invalid lists, none checked",
            "access: valid and invalid lists without digest",
            "access: ip ranges",
        ],
    ),
];
