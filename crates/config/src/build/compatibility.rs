//! Applies `oxkeeper.compatibleWith`: disables the features that the given ZooKeeper version cannot
//! read, and rejects options that conflict with it.

use super::Loader;
use crate::ZooKeeperVersion::{V3_5, V3_6, V3_9};
use crate::{ServerConfig, SnapshotCompression, rows};

impl Loader {
    /// Turns off what the named version lacks. An option is an error instead if the server could
    /// not do its job without it. No security setting is changed.
    pub(super) fn restrict_to_version(&mut self, config: &mut ServerConfig) {
        let Some(version) = config.compatible_with else { return };

        let storage = &mut config.storage;
        let mut disabled = Vec::new();
        let mut disable = |name: &'static str, is_on: &mut bool| {
            disabled.extend(std::mem::take(is_on).then_some(name));
        };

        if version < V3_9 && !config.nodes.digest_enabled {
            // Older versions take the first trailer of a snapshot for the digest, and reject the
            // snapshot if it is another one.
            let is_on = &mut storage.serialize_last_processed_zxid;
            disable("serializeLastProcessedZxid.enabled", is_on);
        }
        if version < V3_6 {
            config.nodes.is_close_session_txn_deferred = config.nodes.close_session_txn_enabled;
            // These versions ignore the list of paths, but only if it is within their limit.
            disable("closeSessionTxn.enabled", &mut config.nodes.close_session_txn_enabled);
            let method = std::mem::take(&mut storage.snapshot_compression);
            disable("snapshot.compression.method", &mut (method != SnapshotCompression::None));
        }
        if version < V3_5 {
            // A reconfiguration rewrites zoo.cfg in a form that 3.4 cannot read.
            disable("reconfigEnabled", &mut config.reconfig_enabled);
            if let Some(ensemble) = &mut config.ensemble {
                disable("localSessionsEnabled", &mut ensemble.options.local_sessions_enabled);
                ensemble.options.is_compatible_with_3_4 = true;
            }
        }

        let reason = format!("oxkeeper.compatibleWith={version}");
        for name in disabled {
            if self.values.contains_key(name) {
                self.warn(format!(
                    "{}: {name} is ignored because of {reason}",
                    self.origin_of(name)
                ));
            }
        }

        for (key, since) in [(rows::AUTO_RECONFIG, V3_5), (rows::MULTI_ADDRESS_ENABLED, V3_6)] {
            if version < since && self.get(key) {
                self.problems.push(format!(
                    "{}: {} needs ZooKeeper {since} or later and conflicts with {reason}: remove \
                     one of them",
                    self.origin(key),
                    key.name
                ));
            }
        }

        if version < V3_5 && self.get(rows::SSL_QUORUM) {
            self.warn(format!(
                "{}: ZooKeeper {version} has no sslQuorum, so it cannot join this ensemble \
                 despite {reason}",
                self.origin(rows::SSL_QUORUM)
            ));
        }
    }
}
