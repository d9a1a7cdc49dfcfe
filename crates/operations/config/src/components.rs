//! Converts [`ServerConfig`] into the option types of the tree, store, replica and Zab crates,
//! which do not depend on this one.

use super::dynamic::DynamicFiles;
use super::{EnsembleConfig, Secret, ServerConfig, SnapshotCompression, ZooKeeperVersion};
use oxkeeper_auth::SchemeOptions;
use oxkeeper_kernel::resources;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_replica::core::{CoreOptions, LocalSessions};
use oxkeeper_replica::execution::prepare::PrepareOptions;
use oxkeeper_replica::front::FrontOptions;
use oxkeeper_replica::limits::Budget;
use oxkeeper_replica::limits::{Limits, Throttle, ThrottleOptions, Weights};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::snapshot::SnapshotFormat;
use oxkeeper_store::{Directories, LogOptions};
use oxkeeper_tree::TreeOptions;
use oxkeeper_zab::PeerOptions;
use std::path::PathBuf;
use std::sync::Arc;

/// The server id that a standalone server puts into its session ids.
const STANDALONE_SID: u8 = 1;
/// The minimum time without a leader before a member enters read-only mode, as in Java.
const MIN_READ_ONLY_MS: u64 = 2000;

impl ServerConfig {
    pub fn tree_options(&self) -> TreeOptions {
        TreeOptions {
            extended_types: self.nodes.extended_types_enabled,
            emulate_353_ttl: self.nodes.emulate_353_ttl_nodes,
            digest_enabled: self.nodes.digest_enabled,
            // Data counts as large from 80 % of `jute.maxbuffer`.
            large_data_bytes: self.jute_max_buffer_bytes as usize / 5 * 4,
        }
    }

    pub fn directories(&self) -> Directories {
        Directories { data: self.data_dir.clone(), log: self.data_log_dir.clone() }
    }

    pub fn log_options(&self) -> LogOptions {
        LogOptions {
            pre_alloc_bytes: i64::try_from(self.storage.pre_alloc_bytes).unwrap_or(i64::MAX),
            size_limit_bytes: self.storage.txn_log_size_limit_bytes,
            force_sync: self.storage.force_sync,
            ..LogOptions::default()
        }
    }

    pub fn scheme_options(&self) -> SchemeOptions {
        SchemeOptions {
            max_length_bytes: self.max_txn_length().unsigned_abs() as usize,
            digest_enabled: self.access.digest_auth_enabled,
            digest_algorithm: self.access.digest_algorithm.clone(),
            super_digest: self
                .access
                .super_digest
                .as_ref()
                .map(|secret: &Secret| secret.reveal().to_owned()),
            skip_acl: self.access.skip_acl,
            ..SchemeOptions::default()
        }
    }

    /// Returns the size limit for requests, transactions and replies in bytes: `jute.maxbuffer`
    /// plus `jute.maxbuffer.extrasize`.
    pub fn max_length(&self) -> i32 {
        i32::try_from(self.jute_max_buffer_bytes.saturating_add(self.jute_max_buffer_extra_bytes))
            .unwrap_or(i32::MAX)
    }

    /// Returns the size limit of the transactions that this server creates, in bytes. With
    /// `oxkeeper.compatibleWith` before 3.6, it is the largest size that such a version can read.
    fn max_txn_length(&self) -> i32 {
        // Before `jute.maxbuffer.extrasize` (3.6), the extra size was fixed.
        const OLD_EXTRA_BYTES: u32 = 1024;
        match self.compatible_with {
            Some(version) if version < ZooKeeperVersion::V3_6 => {
                i32::try_from(self.jute_max_buffer_bytes.saturating_add(OLD_EXTRA_BYTES))
                    .unwrap_or(i32::MAX)
            }
            _ => self.max_length(),
        }
    }

    pub fn core_options(&self) -> CoreOptions {
        let tick_ms = u64::from(self.tick_time_ms);
        CoreOptions {
            tick_ms,
            // Only the lowest byte of the server id goes into session ids.
            sid: self.ensemble.as_ref().map_or(STANDALONE_SID, |ensemble| ensemble.my_id.0 as u8),
            prepare: PrepareOptions {
                extended_types: self.nodes.extended_types_enabled,
                emulate_353_ttl: self.nodes.emulate_353_ttl_nodes,
                enforce_quota: self.nodes.enforce_quota,
                reconfig_enabled: self.reconfig_enabled,
            },
            digest_enabled: self.nodes.digest_enabled,
            close_session_txn: self.nodes.close_session_txn_enabled,
            compatible_with: self.compatible_with,
            max_length: self.max_txn_length(),
            deferred_close_session_length: self
                .nodes
                .is_close_session_txn_deferred
                .then(|| self.max_length()),
            local_sessions: match &self.ensemble {
                Some(ensemble) if ensemble.options.local_sessions_enabled => {
                    match ensemble.options.local_sessions_upgrading_enabled {
                        true => LocalSessions::Upgraded,
                        false => LocalSessions::On,
                    }
                }
                _ => LocalSessions::Off,
            },
            read_only_after_ms: (self.read_only_mode_enabled && self.ensemble.is_some())
                .then(|| tick_ms.max(MIN_READ_ONLY_MS)),
            reports: Arc::default(),
        }
    }

    /// Returns how long a member without a leader keeps its client connections open; 0 on a
    /// standalone server. The default and maximum is `syncLimit` ticks, because a partitioned
    /// ZooKeeper follower also serves reads for that long.
    pub fn keep_clients_ms(&self) -> u64 {
        let Some(ensemble) = &self.ensemble else { return 0 };
        let max_ms = u64::from(self.tick_time_ms) * u64::from(ensemble.options.sync_limit);
        ensemble.options.keep_clients_ms.map_or(max_ms, |ms| ms.min(max_ms))
    }

    /// Applies the `java.net.prefer*` properties to this process.
    pub fn apply_address_preference(&self) {
        oxkeeper_net::set_ipv4_only(self.ipv4_only);
        self.address_order.set_for_process();
    }

    pub fn front_options(&self, now: Now) -> FrontOptions {
        // The writes of all servers queue up at the leader. So, as in Java,
        // `globalOutstandingLimit` is divided by the number of followers.
        let sharing_servers = self
            .ensemble
            .as_ref()
            .map_or(1, |ensemble| ensemble.config.voters().count().saturating_sub(1))
            .max(1);
        let outstanding_limit =
            (usize::try_from(self.clients.global_outstanding_limit).unwrap_or(0) / sharing_servers)
                .max(1);
        let throttle_limit =
            self.clients.request_throttle_max_requests.map_or(usize::MAX, |n| n as usize);

        FrontOptions {
            tick_ms: u64::from(self.tick_time_ms),
            min_session_timeout_ms: i32::try_from(self.clients.min_session_timeout_ms)
                .unwrap_or(i32::MAX),
            max_session_timeout_ms: i32::try_from(self.clients.max_session_timeout_ms)
                .unwrap_or(i32::MAX),
            max_length: self.max_length(),
            outstanding_limit: outstanding_limit.min(throttle_limit),
            limits: Arc::new(self.limits(now)),
            reports: Arc::default(),
            serves: self.ensemble.is_none(),
            local_sessions: self.has_local_sessions(),
        }
    }

    fn has_local_sessions(&self) -> bool {
        self.ensemble.as_ref().is_some_and(|ensemble| ensemble.options.local_sessions_enabled)
    }

    /// Returns the limits that all client I/O threads share: the connection throttle, the limit on
    /// large requests, the budget for unsent replies, and the rate limits.
    fn limits(&self, now: Now) -> Limits {
        let connections = &self.clients.connection_throttle;
        let throttle = connections.tokens.map(|tokens| {
            let local = connections.local_session_weight;
            // As in Java, no kind of session weighs less than a local one.
            let global = u64::from(connections.global_session_weight.max(local));
            let new_session_weight =
                if self.has_local_sessions() { u64::from(local) } else { global };
            let weights = Weights {
                global,
                fresh: new_session_weight,
                renewal: u64::from(connections.renew_session_weight.max(local)),
            };
            let options = ThrottleOptions {
                tokens: u64::from(tokens),
                fill_time_ms: u64::from(connections.fill_time_ms),
                fill_count: u64::from(connections.fill_count),
                freeze_time_ms: connections.freeze_time_ms.map(u64::from),
                drop_increase: connections.drop_increase,
                drop_decrease: connections.drop_decrease,
                decrease_ratio: connections.decrease_ratio,
                weights: connections.weight_enabled.then_some(weights),
            };
            // The wall-clock time serves as the seed of the throttle's random drops.
            Throttle::new(options, now.mono_ms, now.wall_ms as u64)
        });

        let large_requests =
            self.clients.large_requests.threshold_bytes.map(|threshold| {
                (threshold as usize, self.clients.large_requests.max_bytes as usize)
            });
        let mut limits = Limits::new(throttle, large_requests);

        let default_unsent_bytes = || Budget::default_bytes(resources::cgroup_limit_bytes());
        limits.unsent =
            Budget::new(self.clients.max_unsent_bytes.unwrap_or_else(default_unsent_bytes));
        limits.rates.replace(&self.clients.rate_limits);
        limits
    }

    /// Returns the options of the Zab peer. `seed` seeds its random pauses.
    pub fn peer_options(&self, ensemble: &EnsembleConfig, seed: u64) -> PeerOptions {
        let options = &ensemble.options;
        PeerOptions {
            is_observer: ensemble.is_observer,
            tick_ms: u64::from(self.tick_time_ms),
            init_limit: options.init_limit,
            sync_limit: options.sync_limit,
            silence_ms: options.leader_silence_ms,
            max_session_ms: self.clients.max_session_timeout_ms.into(),
            connect_limit: options.connect_to_learner_master_limit,
            cache_entries: options.commit_log_count as usize,
            seed,
            observer_delay_ms: options.observer_election_delay_ms,
            reconnect_delay_ms: options.observer_reconnect_delay_ms,
            observer_masters: options.observer_master_port.is_some(),
            connect_retry_delay_ms: u64::from(options.leader_connect_delay_ms),
            digest_enabled: self.nodes.digest_enabled,
            force_snapshot_sync: options.force_snapshot_sync,
            max_snap_syncs: options.max_concurrent_snap_syncs as usize,
            max_diff_syncs: options.max_concurrent_diff_syncs as usize,
            min_notification_ms: options.election.min_notification_ms,
            max_notification_ms: options.election.max_notification_ms,
            finalize_wait_ms: options.election.finalize_wait_ms,
            epoch_timeout_ms: options.max_time_to_wait_for_epoch_ms.map(u64::from),
            last_counter: u32::MAX - options.unused_zxid_counters,
            reconfig_enabled: self.reconfig_enabled,
            listed_voters: ensemble.static_config.as_ref().map(|listed| listed.voters().collect()),
            bootstrap_timeout_ms: options.bootstrap_timeout_ms.and_then(|ms| ms.try_into().ok()),
            has_ensemble_size_file: options.size_file.is_some(),
            standalone_enabled: options.standalone_enabled,
            multi_address_enabled: options.multi_address_enabled,
            keeper_features: match self.clients.clickhouse_enabled {
                true => Features::WRITES,
                false => Features::NONE,
            },
            compatible_with: self.compatible_with,
            last_seen: ensemble.last_seen.clone().map(Box::new),
            ..PeerOptions::new(ensemble.my_id)
        }
    }

    /// Opens the files in which reconfigurations are saved. Returns `None` on a standalone server,
    /// if reconfiguration is disabled, or if there is no zoo.cfg.
    pub fn dynamic_files(&self, data: oxkeeper_store::DiskRef) -> Option<DynamicFiles> {
        if !self.reconfig_enabled {
            return None;
        }

        let ensemble = self.ensemble.as_ref()?;
        let files = DynamicFiles::new(
            self.config_file.clone()?,
            data,
            self.snap_dir(),
            ensemble.my_id,
            ensemble.known_configs(),
            ensemble.has_client_port,
        );
        Some(if ensemble.static_config.is_some() { files.data_dir_only() } else { files })
    }

    /// Returns how snapshots are compressed.
    pub fn compression(&self) -> Compression {
        match self.storage.snapshot_compression {
            SnapshotCompression::None => Compression::None,
            SnapshotCompression::Gzip => Compression::Gz,
            SnapshotCompression::Snappy => Compression::Snappy,
        }
    }

    /// Returns the file of a snapshot.
    pub fn snapshot_path(&self, zxid: Zxid) -> PathBuf {
        self.snap_dir().join(names::snapshot_name(zxid, self.compression()))
    }

    /// Returns how snapshots are written.
    pub fn snapshot_format(&self) -> SnapshotFormat {
        SnapshotFormat {
            compression: self.compression(),
            has_digest: self.nodes.digest_enabled,
            has_last_zxid: self.storage.serialize_last_processed_zxid,
        }
    }
}
