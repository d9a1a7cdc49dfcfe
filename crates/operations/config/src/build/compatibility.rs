//! Applies `oxkeeper.compatibleWith`: disables the features that the given ZooKeeper version cannot
//! read, and rejects options that conflict with it.

use super::Loader;
use crate::ZooKeeperVersion::{V3_5, V3_6, V3_9};
use crate::{ServerConfig, SnapshotCompression, rows};

impl Loader {
    /// Disables the features that the version in `oxkeeper.compatibleWith` lacks. If the server
    /// could not work without such a feature (`oxkeeper.autoReconfig`, `multiAddress.enabled`), its
    /// option is reported as an error instead. Security settings are never disabled.
    pub(super) fn restrict_to_version(&mut self, config: &mut ServerConfig) {
        let Some(version) = config.compatible_with else { return };

        let storage = &mut config.storage;
        let mut disabled = Vec::new();
        let mut disable = |name: &'static str, is_on: &mut bool| {
            if *is_on {
                *is_on = false;
                disabled.push(name);
            }
        };

        if version < V3_9 && !config.nodes.digest_enabled {
            // A snapshot ends with two optional trailers: the digest, and then the last processed
            // zxid. Without a digest, versions before 3.9 would read the zxid trailer as the
            // digest, and reject the snapshot.
            let is_on = &mut storage.serialize_last_processed_zxid;
            disable("serializeLastProcessedZxid.enabled", is_on);
        }
        if version < V3_6 {
            // Remember whether the next option was on. The server then still reports the sessions
            // that would exceed its size limit once `oxkeeper.compatibleWith` is removed.
            config.nodes.is_close_session_txn_deferred = config.nodes.close_session_txn_enabled;
            // This option adds the paths of a session's ephemeral nodes to its `closeSession`
            // transaction. Versions before 3.6 ignore the paths, but cannot read the transaction if
            // the paths make it exceed their size limit.
            disable("closeSessionTxn.enabled", &mut config.nodes.close_session_txn_enabled);
            let method = std::mem::take(&mut storage.snapshot_compression);
            let mut is_compressed = method != SnapshotCompression::None;
            disable("snapshot.compression.method", &mut is_compressed);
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
        // Warn only about options that the operator has set, not about those that are on by
        // default.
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
