//! Warns if the AdminServer will serve other callers than the replaced server's did, or than the
//! configuration suggests.

use super::members::ServerReports;
use crate::ensemble::release::Release;
use oxkeeper_config::{Exposure, ServerConfig, ZooKeeperVersion};

const OPENED: &str = "set admin.enableServer=false: ZooKeeper 3.10 disables the AdminServer by \
                      default, but Oxkeeper opens it for monitoring commands. To use the console, \
                      /metrics or the HTTP probes, set admin.enableServer=true instead";
const BACKUPS: &str = "the AdminServer refuses snapshot and restore unless the caller connects to \
                       localhost and no ACL protects a znode from it. Let backup jobs authenticate \
                       as the superuser (docs/reference/access-control.md)";
const CONSOLE: &str = "the console, its API and top show znodes and clients only on localhost and \
                       to the superuser. If other machines or a proxy need them, set \
                       oxkeeper.console.enabled=true";

/// `reports` is what the running servers have said. Without a ZooKeeper release in it,
/// `oxkeeper.compatibleWith` is used instead.
pub(super) fn warnings(config: &ServerConfig, reports: &ServerReports) -> Vec<&'static str> {
    let Some(admin) = &config.operator.admin else { return Vec::new() };
    let zookeeper = reports.replaced.map(|build| build.release);

    // In 3.10, only `admin.enableServer=true` enables the AdminServer; `admin.serverPort` does not.
    let is_off_by_default = match zookeeper {
        Some(release) => release >= Release(3, 10, 0),
        None => config.compatible_with >= Some(ZooKeeperVersion::V3_10),
    };
    let value = config.properties.0.get("zookeeper.admin.enableServer");
    if is_off_by_default && !value.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return vec![OPENED];
    }

    let had_snapshots = zookeeper >= Some(Release(3, 9, 0))
        && (admin.snapshot.is_enabled() || admin.restore.is_enabled());

    // These options make sense only for callers whom the defaults refuse.
    let has_superuser =
        config.access.super_digest.is_some() || config.security.x509_super_user.is_some();
    let has_no_backup_user =
        admin.snapshot.is_enabled() && admin.snapshot_requires_auth && !has_superuser;
    let expects_proxy = !admin.host_names.is_empty();

    [
        (BACKUPS, had_snapshots || has_no_backup_user),
        (CONSOLE, admin.console == Exposure::Implicit && expects_proxy),
    ]
    .into_iter()
    .filter_map(|(warning, applies)| applies.then_some(warning))
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::release::Build;
    use crate::preflight::settings::tests::load;

    #[test]
    fn callers_that_gain_or_lose_access_are_reported() {
        for (lines, version, expected) in [
            ("", "3.10.0", &[OPENED][..]),
            ("admin.serverPort=9393", "3.10.0", &[OPENED]),
            ("oxkeeper.compatibleWith=3.10", "", &[OPENED]),
            ("admin.enableServer=false", "3.10.0", &[]),
            ("admin.enableServer=true", "3.10.0", &[BACKUPS]),
            ("", "3.9.7", &[BACKUPS]),
            ("", "3.8.4", &[]),
            ("oxkeeper.compatibleWith=3.9", "", &[]),
            ("", "3.9.7-oxkeeper-0.10.0", &[]),
            ("admin.snapshot.enabled=false\nadmin.restore.enabled=false", "3.9.7", &[]),
            ("oxkeeper.admin.hostNames=zk1.example.com", "", &[CONSOLE]),
            ("oxkeeper.admin.snapshot.requireAuth=true", "", &[BACKUPS]),
        ] {
            let reports =
                ServerReports { replaced: Build::parse(version), ..ServerReports::default() };
            assert_eq!(warnings(&load(lines), &reports), expected, "{lines} for {version}");
        }
    }
}
