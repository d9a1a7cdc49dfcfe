//! Option definitions for the AdminServer and the web console.

use super::*;

options! {
    title: "AdminServer and console",
    introduction: "`admin.enableServer` and `admin.serverPort` are among the [common \
        options](#common-options).",

    /// The address on which the AdminServer listens. If unset, all IPv4 and IPv6 addresses, or
    /// loopback on a server without any configuration.
    "admin.serverAddress" as ADMIN_ADDRESS: String => {
        scope: FileOrProperty, kind: Host, default: "0.0.0.0", secure_when: Present,
        widens_if_written: true,
        status: Supported(ByKey),
    }

    /// The URL path of the AdminServer's commands.
    "admin.commandURL" as ADMIN_COMMAND_URL: String => {
        scope: FileOrProperty, kind: Text, default: "/commands",
        status: Supported(ByKey),
    }

    /// The AdminServer closes a connection that is idle for this long.
    "admin.idleTimeout" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "30000", unit: "ms",
        status: Supported(Set(|c, v| {
            c.operator.admin_mut().idle_timeout_ms = v.positive().unwrap_or(30_000);
        })),
    }

    /// The AdminServer accepts both TLS and plaintext connections. It uses the stores of
    /// `ssl.quorum.*`.
    "admin.portUnification" => {
        scope: FileOrProperty, kind: StrictBool, default: "false",
        status: Supported(Set(|c, v| c.operator.admin_mut().port_unification = v.bool())),
    }

    /// The AdminServer accepts only TLS. It uses the stores of `ssl.quorum.*`.
    "admin.forceHttps" => {
        scope: FileOrProperty, kind: StrictBool, default: "false", secure_when: True,
        status: Supported(Set(|c, v| c.operator.admin_mut().force_https = v.bool())),
    }

    /// Clients that connect to the AdminServer with TLS must present a certificate. Plain HTTP
    /// needs none, unless `admin.forceHttps` forbids it.
    "admin.needClientAuth" => {
        scope: FileOrProperty, kind: StrictBool, default: "false", secure_when: True,
        status: Supported(Set(|c, v| c.operator.admin_mut().need_client_auth = v.bool())),
    }

    /// `false` disables the command `snapshot`. If unset, a remote caller must be the superuser.
    /// `true` also admits [one who may read all data](access-control.md#snapshot-and-restore).
    "admin.snapshot.enabled" as ADMIN_SNAPSHOT: bool => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: False,
        widens_if_written: true,
        status: Supported(ByKey),
    }

    /// `false` disables the command `restore`. If unset, a remote caller must be the superuser.
    /// `true` also admits one who may change all data.
    "admin.restore.enabled" as ADMIN_RESTORE: bool => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: False,
        widens_if_written: true,
        status: Supported(ByKey),
    }

    /// Restricts `snapshot` and every AdminServer request that changes something to the superuser,
    /// for local callers too. Console edits still need only a login and the znode's ACL. (Oxkeeper
    /// only.)
    "oxkeeper.admin.requireAuth" => {
        scope: FileOrProperty, kind: StrictBool, default: "false", secure_when: True,
        status: Supported(Set(|c, v| c.operator.admin_mut().requires_auth = v.bool())),
    }

    /// Like `oxkeeper.admin.requireAuth`, but only for `snapshot` and `restore`. (Oxkeeper only.)
    "oxkeeper.admin.snapshot.requireAuth" => {
        scope: FileOrProperty, kind: StrictBool, default: "false", secure_when: True,
        status: Supported(Set(|c, v| c.operator.admin_mut().snapshot_requires_auth = v.bool())),
    }

    /// The minimum time between restores through the AdminServer. As in ZooKeeper, snapshots are
    /// limited by the same number in microseconds: 0.3 s by default.
    "admin.rateLimiterIntervalInMS" => {
        scope: FileOrProperty, kind: ANY_INT, default: "300000", unit: "ms",
        status: Supported(Set(|c, v| c.operator.admin_mut().rate_limiter_interval = v.u64())),
    }

    /// The HTTP version of the AdminServer's TLS port, 10 or 11.
    "admin.httpVersion" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "11",
        status: Ignored("Responses always use HTTP/1.1, which HTTP/1.0 clients understand."),
    }

    /// The host names by which the AdminServer may be addressed, besides IP addresses, `localhost`
    /// and the machine's name; `*` allows all. If unset, other names are refused only on a loopback
    /// address. (Oxkeeper only.)
    "oxkeeper.admin.hostNames" as ADMIN_HOST_NAMES: Option<Vec<String>> => {
        scope: FileOrProperty, kind: List, secure_when: Present,
        status: Supported(ByKey),
    }

    /// Enables `POST /api/move_leader`. (Oxkeeper only.)
    "oxkeeper.admin.moveLeader.enabled" => {
        scope: FileOrProperty, kind: StrictBool, default: "true", secure_when: False,
        status: Supported(Set(|c, v| c.operator.admin_mut().move_leader_enabled = v.bool())),
    }

    /// Enables `POST /commands/shed_connections`. (Oxkeeper only.)
    "oxkeeper.admin.shedConnections.enabled" => {
        scope: FileOrProperty, kind: StrictBool, default: "true", secure_when: False,
        status: Supported(Set(|c, v| c.operator.admin_mut().shed_connections_enabled = v.bool())),
    }

    /// Lets users with ADMIN on `/` close any connection or session in the ensemble through this
    /// server, with `oxkeeper cli disconnect` and `endsession`, HTTP or the console. (Oxkeeper
    /// only.)
    "oxkeeper.endSession.enabled" => {
        scope: FileOrProperty, kind: StrictBool, default: "false",
        status: Supported(Set(|c, v| c.operator.end_session_enabled = v.bool())),
    }

    /// Enables `POST /api/log_level`. (Oxkeeper only.)
    "oxkeeper.admin.logLevel.enabled" => {
        scope: FileOrProperty, kind: StrictBool, default: "true", secure_when: False,
        status: Supported(Set(|c, v| c.operator.admin_mut().log_level_enabled = v.bool())),
    }

    /// `false` disables the console at `/` of the AdminServer. If unset, it shows znodes and clients
    /// only to [local callers](access-control.md#local-callers) and the superuser. `true` opens it
    /// to every caller. (Oxkeeper only.)
    "oxkeeper.console.enabled" as CONSOLE: bool => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: False,
        widens_if_written: true,
        status: Supported(ByKey),
    }

    /// Lets the console create, change and delete znodes, with the authenticated user's
    /// permissions. (Oxkeeper only.)
    "oxkeeper.console.edit" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.operator.admin_mut().console_edit = v.bool())),
    }
}
