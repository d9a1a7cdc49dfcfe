//! Warns if a migration from ZooKeeper 3.10, whose AdminServer is off by default, would open it.

use crate::ensemble::release::Release;
use oxkeeper_config::{ServerConfig, ZooKeeperVersion};

const WARNING: &str = "set admin.enableServer=false: ZooKeeper 3.10 disables the AdminServer by \
                       default, but Oxkeeper opens it, and with the default ACL of / anyone who \
                       reaches it can download all data. To use the console, /metrics or the HTTP \
                       probes, set admin.enableServer=true and oxkeeper.admin.requireAuth=true \
                       instead";

/// Returns a warning if Oxkeeper would open an AdminServer that ZooKeeper kept closed. `replaced`
/// is the running release. If it is unknown, `oxkeeper.compatibleWith` is used instead.
pub(super) fn warning(config: &ServerConfig, replaced: Option<Release>) -> Option<&'static str> {
    let is_off_by_default = match replaced {
        Some(release) => release >= Release(3, 10, 0),
        None => config.compatible_with >= Some(ZooKeeperVersion::V3_10),
    };

    // In 3.10, only `admin.enableServer=true` enables the AdminServer; `admin.serverPort` does not.
    let value = config.properties.0.get("zookeeper.admin.enableServer");
    let is_requested = value.is_some_and(|value| value.eq_ignore_ascii_case("true"));

    (is_off_by_default && !is_requested && config.operator.admin.is_some()).then_some(WARNING)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::preflight::settings::tests::load;

    #[test]
    fn opening_the_admin_server_is_reported_for_3_10() {
        let v3_10 = Some(Release(3, 10, 0));
        for (lines, replaced, expected) in [
            ("", v3_10, true),
            ("admin.serverPort=9393", v3_10, true),
            ("oxkeeper.compatibleWith=3.10", None, true),
            ("admin.enableServer=false", v3_10, false),
            ("admin.enableServer=true", v3_10, false),
            ("", Some(Release(3, 9, 7)), false),
            ("oxkeeper.compatibleWith=3.9", None, false),
            ("", None, false),
        ] {
            let warning = warning(&load(lines), replaced);
            assert_eq!(warning.is_some(), expected, "{lines} for {replaced:?}");
        }
    }
}
