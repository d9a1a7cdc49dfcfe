//! The configuration of a server in an ensemble: the server list, its own id, and the election and
//! quorum options.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use oxkeeper_zab::{
    Config, DynamicConfigFiles, ElectionOptions, HostPort, KnownConfigs, LearnerPort, Member,
    MemberAddress, MembershipRecord, Sid,
};

/// The configuration that only members have.
#[derive(Debug, Clone, PartialEq)]
pub struct EnsembleConfig {
    /// This server's id, from `<dataDir>/myid`.
    pub my_id: Sid,
    /// The active members. At startup, its version is the one in the name of the dynamic file or in
    /// the membership record, and otherwise 0.
    pub config: Config,
    /// A later configuration that has been proposed, but is not known to be committed.
    pub last_seen: Option<Config>,
    /// The copy of the active and the proposed configuration in the data directory.
    pub copy: MembershipRecord,
    /// Whether `copy` was newer than the files next to zoo.cfg.
    pub is_from_record: bool,
    /// Whether an operator has edited the configuration files by hand. `config` then overrides the
    /// configuration in `/zookeeper/config`.
    pub is_edited: bool,
    /// Whether the membership record was corrupt at startup.
    pub is_record_corrupt: bool,
    /// dynamicConfigFile, as written.
    pub dynamic_config_file: Option<PathBuf>,
    /// Whether this server has no vote in `config`.
    pub is_observer: bool,
    /// Whether this server has a plaintext client port, from `clientPort` or its own `server.N`
    /// line. If it has none, `ClientOptions::client_port` has no meaning.
    pub has_client_port: bool,
    /// With `oxkeeper.autoReconfig`, the members that zoo.cfg lists. These are the wanted members,
    /// whereas `config` has the actual ones. `None` without that option.
    pub static_config: Option<Config>,
    /// The options that only members have.
    pub options: MemberOptions,
}

/// The options that only members of an ensemble have. The fields' comments give the option names in
/// zoo.cfg, under which [`super::table::rows`] describes them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MemberOptions {
    /// initLimit in ticks, at least 1.
    pub init_limit: u32,
    /// syncLimit in ticks, at least 1.
    pub sync_limit: u32,
    /// connectToLearnerMasterLimit in ticks; 0: initLimit.
    pub connect_to_learner_master_limit: u32,
    /// Whether `oxkeeper.compatibleWith` is 3.4, which changes the election port's first message.
    pub is_compatible_with_3_4: bool,
    /// Whether a server that no voter lists may join without TLS or SASL: with
    /// oxkeeper.allowUnlistedServers, reconfigEnabled or oxkeeper.compatibleWith.
    pub admits_unlisted_servers: bool,
    /// standaloneEnabled.
    pub standalone_enabled: bool,
    /// quorumListenOnAllIPs.
    pub quorum_listen_on_all_ips: bool,
    /// electionPortBindRetry; 0: no limit.
    pub election_port_bind_retry: u32,
    /// cnxTimeout: the TCP connect timeout of an election connection.
    pub cnx_timeout_ms: u32,
    /// quorumCnxnTimeoutMs: how long a peer that connects to the election port may take to identify
    /// itself. Defaults to tickTime times syncLimit.
    pub quorum_cnxn_timeout_ms: u32,
    /// tcpKeepAlive, for connections between servers.
    pub tcp_keep_alive: bool,
    /// fastleader.*, and the time that an election waits for a better vote (200 ms, as in Java).
    pub election: ElectionOptions,
    /// enableEagerACLCheck.
    pub eager_acl_check: bool,
    /// leaderServes.
    pub leader_serves: bool,
    /// oxkeeper.keepClientsMs: how long clients stay connected while there is no leader. `None`
    /// means tickTime times syncLimit.
    pub keep_clients_ms: Option<u64>,
    /// oxkeeper.leaderSilenceMs: the leader heartbeat timeout. With 0, syncLimit applies, as in
    /// ZooKeeper.
    pub leader_silence_ms: u64,
    /// localSessionsEnabled.
    pub local_sessions_enabled: bool,
    /// localSessionsUpgradingEnabled.
    pub local_sessions_upgrading_enabled: bool,
    /// observerMasterPort; `None`: off.
    pub observer_master_port: Option<u16>,
    /// observer.election.DelayMs.
    pub observer_election_delay_ms: u64,
    /// observer.reconnectDelayMs.
    pub observer_reconnect_delay_ms: u64,
    /// commitLogCount, at least 500: transactions that stay in memory for learners.
    pub commit_log_count: u32,
    /// snapshotSizeFactor: a learner is synchronised from the log if the part that it needs is at
    /// most this fraction of the newest snapshot's size. `None` selects the built-in limit, and a
    /// negative value means never.
    pub snapshot_size_factor: Option<f64>,
    /// forceSnapshotSync.
    pub force_snapshot_sync: bool,
    /// leader.maxConcurrentSnapSyncs.
    pub max_concurrent_snap_syncs: u32,
    /// leader.maxConcurrentDiffSyncs.
    pub max_concurrent_diff_syncs: u32,
    /// leader.maxTimeToWaitForEpoch; `None`: off.
    pub max_time_to_wait_for_epoch_ms: Option<u32>,
    /// leader.ackLoggingFrequency: one in this many proposals is timed; 0: none.
    pub ack_logging_frequency: i64,
    /// messageTracker.BufferSize: how many recent packets of each quorum connection are kept for
    /// the log. `None` unless messageTracker.Enabled is set.
    pub message_tracker_size: Option<u32>,
    /// leaderConnectDelayDuringRetryMs.
    pub leader_connect_delay_ms: u32,
    /// multiAddress.enabled.
    pub multi_address_enabled: bool,
    /// The lower 32 bits of testingonly.initialZxid, an option for testing the rollover of the zxid
    /// counter. The counter of each epoch runs out this many transactions early.
    pub unused_zxid_counters: u32,
    /// oxkeeper.bootstrapTimeoutMs, if it is set; -1 for no limit.
    pub bootstrap_timeout_ms: Option<i64>,
    /// oxkeeper.ensembleSizeFile: the file with the wanted number of voters.
    pub size_file: Option<PathBuf>,
    /// oraclePath.
    pub oracle_path: Option<PathBuf>,
    /// sslQuorum and portUnification.
    pub tls: LinkTlsOptions,
    /// quorum.auth.*.
    pub sasl: QuorumSaslOptions,
}

/// TLS between servers. Each field is one of [`super::table::rows`]; the certificates are
/// `ssl.quorum.*`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkTlsOptions {
    /// sslQuorum: this server uses TLS for outgoing connections and on its own ports.
    pub ssl_quorum: bool,
    /// portUnification: this server's ports accept both TLS and plaintext connections.
    pub port_unification: bool,
}

/// Authentication between servers. Each field is one of [`super::table::rows`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumSaslOptions {
    /// quorum.auth.enableSasl: the JAAS file is read, and servers that connect may authenticate.
    pub enabled: bool,
    /// quorum.auth.learnerRequireSasl: this server authenticates on outgoing connections.
    pub learner_requires_sasl: bool,
    /// quorum.auth.serverRequireSasl: servers that connect must authenticate.
    pub server_requires_sasl: bool,
    /// quorum.auth.learner.saslLoginContext.
    pub learner_section: String,
    /// quorum.auth.server.saslLoginContext.
    pub server_section: String,
    /// quorum.auth.kerberos.servicePrincipal.
    pub service_principal: String,
}

impl QuorumSaslOptions {
    /// Returns ZooKeeper's error message if one of these options is enabled without another that it
    /// requires.
    pub(crate) fn conflict_reason(&self) -> Option<&'static str> {
        match self {
            Self { enabled: false, learner_requires_sasl: true, .. } => Some(
                "quorum.auth.enableSasl is disabled, so cannot enable \
                 quorum.auth.learnerRequireSasl",
            ),
            Self { enabled: false, server_requires_sasl: true, .. } => Some(
                "quorum.auth.enableSasl is disabled, so cannot enable \
                 quorum.auth.serverRequireSasl",
            ),
            Self { learner_requires_sasl: false, server_requires_sasl: true, .. } => Some(
                "quorum.auth.learnerRequireSasl is disabled, so cannot enable \
                 quorum.auth.serverRequireSasl",
            ),
            _ => None,
        }
    }
}

impl EnsembleConfig {
    /// Returns the `server.N` line that determines this server's client ports. Returns `None` if a
    /// reconfiguration has removed this server.
    #[must_use]
    pub fn own_line(&self) -> Option<&Member> {
        self.static_config.as_ref().unwrap_or(&self.config).members.get(&self.my_id)
    }

    /// Returns the active and the proposed configuration, with their copy in the data directory.
    #[must_use]
    pub fn known_configs(&self) -> KnownConfigs {
        KnownConfigs {
            active: self.config.clone(),
            last_seen: self.last_seen.clone(),
            copy: self.copy.clone(),
            is_from_record: self.is_from_record,
            is_edited: self.is_edited,
            is_record_corrupt: self.is_record_corrupt,
        }
    }

    /// Returns the addresses at which the other members reach this one.
    #[must_use]
    pub fn own_addresses(&self) -> &[MemberAddress] {
        let mut configs = [&self.config].into_iter().chain(&self.static_config);
        configs.find_map(|it| it.members.get(&self.my_id)).map_or(&[], |member| &member.addresses)
    }

    /// Adopts a committed configuration.
    pub fn activate(&mut self, config: Config) {
        // Forget the proposed configuration unless it is later than the committed one.
        self.last_seen.take_if(|seen| seen.version <= config.version);
        self.copy.activate(&config);
        self.config = config;
    }

    /// Returns the committed and the proposed configuration with the addresses at which this server
    /// connects to the others.
    ///
    /// A wildcard address is replaced with the member's real host, if that is known. A remaining
    /// wildcard connects to this machine. It is removed if it has this server's election port,
    /// because the server would connect to itself. Otherwise it is kept, as in Java, because
    /// members on one machine reach each other in that way.
    #[must_use]
    pub fn dialable_configs(&self) -> (Config, Option<Config>) {
        let has_own_election_port = |address: &MemberAddress| {
            self.own_addresses().iter().any(|own| own.election_port == address.election_port)
        };

        let make_dialable = |config: &Config| {
            // Real hosts are taken from the membership record first. The record forgets the host of
            // a server that has left the ensemble, so the lines in zoo.cfg are consulted too.
            let listed: Vec<&Config> = self.static_config.iter().collect();
            let mut dialable = self.copy.with_known_hosts(config).with_hosts_from(&listed);
            for member in dialable.members.values_mut() {
                member
                    .addresses
                    .retain(|address| !(address.is_wildcard() && has_own_election_port(address)));
            }

            // This server's own line is restored unchanged, because it gives the listen addresses.
            if let Some(own_line) = config.members.get(&self.my_id) {
                dialable.members.insert(self.my_id, own_line.clone());
            }
            dialable
        };

        (make_dialable(&self.config), self.last_seen.as_ref().map(make_dialable))
    }

    /// Returns the hosts of all members, also of those that are only proposed.
    #[must_use]
    pub fn hosts(&self) -> Vec<String> {
        let (config, last_seen) = self.dialable_configs();
        hosts_of(&config, last_seen.as_ref())
    }

    /// Returns the host to which this server binds the ports of one of its own addresses.
    #[must_use]
    pub fn listen_host<'a>(&self, own: &'a MemberAddress) -> &'a str {
        if self.options.quorum_listen_on_all_ips { "::" } else { &own.host }
    }

    /// Returns the addresses on which this server accepts learners.
    #[must_use]
    pub fn own_learner_addresses(&self, port: LearnerPort) -> Vec<HostPort> {
        let mut addresses: Vec<HostPort> = self
            .own_addresses()
            .iter()
            .map(|own| HostPort { host: self.listen_host(own).into(), port: self.port(own, port) })
            .collect();
        addresses.dedup();
        addresses
    }

    /// Returns the addresses on which another member, or a proposed one, accepts learners.
    #[must_use]
    pub fn learner_addresses(&self, sid: Sid, port: LearnerPort) -> Vec<HostPort> {
        let (config, last_seen) = self.dialable_configs();
        let member = config.members.get(&sid).or_else(|| last_seen.as_ref()?.members.get(&sid));
        let addresses = member.map_or(&[][..], |member| &member.addresses);
        addresses
            .iter()
            .map(|address| HostPort { host: address.host.clone(), port: self.port(address, port) })
            .collect()
    }

    fn port(&self, address: &MemberAddress, port: LearnerPort) -> u16 {
        match port {
            LearnerPort::Quorum => address.quorum_port,
            // All members use the same `observerMasterPort`, so the local value applies to others.
            LearnerPort::Observers => self.options.observer_master_port.unwrap_or(0),
        }
    }
}

/// Returns the hosts of the members of these configurations, each once.
#[must_use]
pub fn hosts_of(config: &Config, next: Option<&Config>) -> Vec<String> {
    let members = next.into_iter().chain([config]).flat_map(|config| config.members.values());
    let hosts: BTreeSet<&String> =
        members.flat_map(|member| &member.addresses).map(|address| &address.host).collect();
    hosts.into_iter().cloned().collect()
}

/// Returns the version in the name of a dynamic file: the hexadecimal number after its last dot.
#[must_use]
pub fn version_of(dynamic_file: &Path) -> u64 {
    DynamicConfigFiles::version_of(&dynamic_file.as_os_str().to_string_lossy())
}
