//! The configuration of the server: zoo.cfg, properties and the command line become one typed
//! [`ServerConfig`].
//!
//! | module | content |
//! |---|---|
//! | [`args`] | the command line |
//! | [`table`], [`value`] | all options, and the kinds of their values |
//! | `rows`, `key` | the definition of each option, and the constants by which code names it |
//! | `manual` | renders `docs/reference/configuration.md` |
//! | `build` | reads and checks the values: [`load`]; [`PartialConfig`] for scripts and tools |
//! | `message_text` | makes non-ASCII text of zoo.cfg readable in messages |
//! | `components` | the options of other crates, made from the configuration |
//! | [`ensemble`], `operator` | the options of members, the AdminServer, metrics and logs |
//! | [`ports`] | the client and HTTP ports that the server binds |
//! | `failure` | the fatal error of a server, and its exit codes |
//! | `secrets` | masks secrets as `***` |
//! | [`security_settings`] | finds the security settings that the operator has requested |
//! | [`dynamic`] | writes the dynamic configuration files |
//! | [`auto_reconfig`] | validates the recorded membership under `oxkeeper.autoReconfig` |
//! | [`four_letter`] | the four-letter commands and their whitelist |
//! | [`environment`] | files of variables that scripts source |
//! | [`rate_limits`] | the file of rate limits |
//!
//! As in Java, a key in zoo.cfg that is not a file-only option becomes the system property
//! `zookeeper.<key>`, and overrides a `-D` flag. Errors have Java's exit codes. Warnings are
//! returned as [`Notice`]s, because logging starts after the configuration has been read.

#![forbid(unsafe_code)]

pub mod args;
pub mod auto_reconfig;
mod build;
mod components;
pub mod dynamic;
pub mod ensemble;
pub mod environment;
mod failure;
pub mod four_letter;
mod key;
mod manual;
mod message_text;
mod operator;
pub mod ports;
pub mod rate_limits;
mod rows;
mod secrets;
pub mod security_settings;
pub mod table;
pub mod value;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

pub use build::{
    ClientPort, MemberLists, PartialConfig, PortSource, check_no_installed_member, load,
};
pub use ensemble::{EnsembleConfig, MemberOptions};
pub use failure::{
    EXIT_INVALID_INVOCATION, EXIT_UNABLE_TO_ACCESS_DATADIR, EXIT_UNABLE_TO_BIND_QUORUM_PORT,
    EXIT_UNEXPECTED_ERROR, Failure,
};
pub use operator::{AdminConfig, Exposure, MetricsProvider, MetricsTls, OperatorConfig};
pub use oxkeeper_proto::ZooKeeperVersion;
pub use secrets::{is_secret, mask_key, mask_value};

use crate::four_letter::Whitelist;
use oxkeeper_net::AddressOrder;
use oxkeeper_replica::limits::multi_read::MultiReadLimits;
use oxkeeper_replica::limits::rates::Rule;
use oxkeeper_store::{Disk as _, RealDisk};
use rustix::fs::Access;

/// What the log, `preflight` and the health checks say while `db.autocreate` is true.
pub const AUTOCREATE_WARNING: &str = "db.autocreate=true overrides the checks for lost data: an \
     ensemble member with an empty or restored data directory votes at once, which can lose \
     acknowledged writes or found a second ensemble";
/// What to do about [`AUTOCREATE_WARNING`].
pub const AUTOCREATE_REMEDY: &str =
    "remove the option and reload the server. An empty data directory gets a database without it";

/// A message about the configuration, to be logged when the log has started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// The log level.
    pub level: log::Level,
    /// One line, without secrets.
    pub message: String,
}

impl Notice {
    /// Writes the notice to the log.
    pub fn log(&self) {
        log::log!(self.level, "{}", self.message);
    }
}

/// A configuration and the messages about it.
#[derive(Debug)]
pub struct LoadedConfig {
    /// The configuration.
    pub config: ServerConfig,
    /// The messages to log once logging has started.
    pub notices: Vec<Notice>,
}

/// A text that `Debug` masks.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Returns the unmasked text.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("***")
    }
}

/// The properties that are set, by their names for `-D`. `Debug` and [`Self::iter_masked`] mask
/// secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EffectiveProperties(pub BTreeMap<String, String>);

impl EffectiveProperties {
    /// Returns names and values, secrets as `***`.
    pub fn iter_masked(&self) -> impl Iterator<Item = (&str, std::borrow::Cow<'_, str>)> {
        self.0.iter().map(|(key, value)| (mask_key(key, value), mask_value(key, value)))
    }
}

impl fmt::Debug for EffectiveProperties {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter_masked()).finish()
    }
}

/// The throttle of new connections (Java's `BlueThrottle`).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ConnectionThrottle {
    /// Size of the token bucket; `None`: off.
    pub tokens: Option<u32>,
    /// Time between refills.
    pub fill_time_ms: u32,
    /// Tokens of one refill.
    pub fill_count: u32,
    /// Time between changes of the drop probability; `None`: off.
    pub freeze_time_ms: Option<u32>,
    /// The step by which the drop probability rises.
    pub drop_increase: f64,
    /// The step by which the drop probability falls.
    pub drop_decrease: f64,
    /// The drop probability falls while the share of free tokens is above this.
    pub decrease_ratio: f64,
    /// Whether the cost of a connection depends on its kind of session, by the weights below.
    pub weight_enabled: bool,
    /// Tokens for a new session.
    pub global_session_weight: u32,
    /// Tokens for a new local session.
    pub local_session_weight: u32,
    /// Tokens for reconnecting to an existing session.
    pub renew_session_weight: u32,
}

/// The limits for large requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LargeRequests {
    /// Size above which a request is large; `None`: off.
    pub threshold_bytes: Option<u32>,
    /// Bound on the bytes of large requests that are being processed.
    pub max_bytes: u32,
}

/// The deletion of empty containers and expired TTL nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerReaping {
    /// Interval between searches.
    pub check_interval_ms: u32,
    /// The maximum number of deletions per minute.
    pub max_per_minute: u32,
    /// Age at which a container that never had a child is deleted; `None`: never.
    pub max_never_used_interval_ms: Option<u64>,
}

/// The compression of new snapshots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SnapshotCompression {
    /// `snapshot.<zxid>`.
    #[default]
    None,
    /// `snapshot.<zxid>.gz`.
    Gzip,
    /// `snapshot.<zxid>.snappy`.
    Snappy,
}

impl SnapshotCompression {
    /// Returns the method with this name in snapshot.compression.method.
    fn from_name(name: &str) -> Self {
        match name {
            "gz" => SnapshotCompression::Gzip,
            "snappy" => SnapshotCompression::Snappy,
            _ => SnapshotCompression::None,
        }
    }
}

/// The client port, sessions, and their limits. The fields' comments give the option names in
/// zoo.cfg, under which [`table::rows`] describes them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClientOptions {
    /// clientPort; 0 means any free one.
    pub client_port: u16,
    /// clientPortAddress; `None` means all addresses.
    pub client_port_address: Option<IpAddr>,
    /// Whether the client port also listens on `::1`, as it does without a configuration.
    pub adds_ipv6_loopback: bool,
    /// The IPv6 scope id of the zone in clientPortAddress (`fe80::1%eth0`); 0 without a zone.
    pub client_port_zone: u32,
    /// clientPortListenBacklog; -1 if not set.
    pub client_port_listen_backlog: i32,
    /// clientTcpKeepAlive.
    pub client_tcp_keep_alive: bool,
    /// minSessionTimeout, or its default.
    pub min_session_timeout_ms: u32,
    /// maxSessionTimeout, or its default; at least the minimum.
    pub max_session_timeout_ms: u32,
    /// maxClientCnxns; 0 or less means no limit. The value is kept as written, because the
    /// four-letter command `conf` prints it.
    pub max_client_cnxns: i32,
    /// maxCnxns; `None` means no limit.
    pub max_cnxns: Option<u32>,
    /// nio.sessionlessCnxnTimeout.
    pub sessionless_cnxn_timeout_ms: u32,
    /// globalOutstandingLimit.
    pub global_outstanding_limit: i32,
    /// request_throttle_max_requests: above this many requests in progress, the server stops
    /// reading from connections that have a request outstanding; `None`: off.
    pub request_throttle_max_requests: Option<u32>,
    /// connection_throttle_*.
    pub connection_throttle: ConnectionThrottle,
    /// largeRequest*.
    pub large_requests: LargeRequests,
    /// oxkeeper.reactors; `None`: one for each CPU, up to 8.
    pub reactors: Option<usize>,
    /// oxkeeper.maxUnsentBytes; `None`: derived from the container's memory limit.
    pub max_unsent_bytes: Option<usize>,
    /// oxkeeper.clickhouse.enabled.
    pub clickhouse_enabled: bool,
    /// multiRead.*.
    pub multi_read: MultiReadLimits,
    /// oxkeeper.rateLimitsFile.
    pub rate_limits_file: Option<PathBuf>,
    /// The rules that `rate_limits_file` contained at startup.
    pub rate_limits: Vec<Rule>,
}

/// How transaction logs and snapshots are written, read and deleted. Each field is an option of
/// [`table::rows`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StorageOptions {
    /// snapCount, at least 2.
    pub snap_count: u32,
    /// Whether snapCount is set explicitly, even if to its default. If it is not, the snapshots of
    /// a large tree are postponed.
    pub is_snap_count_set: bool,
    /// snapSizeLimitInKb in bytes; `None`: off.
    pub snap_size_limit_bytes: Option<u64>,
    /// autopurge.snapRetainCount, at least 3.
    pub autopurge_snap_retain_count: u32,
    /// autopurge.purgeInterval; `None`: never.
    pub autopurge_interval_ms: Option<u64>,
    /// preAllocSize in bytes; 0: off.
    pub pre_alloc_bytes: u64,
    /// txnLogSizeLimitInKb in bytes; `None`: off.
    pub txn_log_size_limit_bytes: Option<u64>,
    /// forceSync.
    pub force_sync: bool,
    /// fsync.warningthresholdms.
    pub fsync_warning_threshold_ms: i64,
    /// Whether fsync.warningthresholdms is set explicitly, even if to its default. If it is not,
    /// the health check `slow-syncs` also applies a limit of its own to the median fsync time.
    pub is_fsync_threshold_set: bool,
    /// snapshot.compression.method.
    pub snapshot_compression: SnapshotCompression,
    /// snapshot.trust.empty.
    pub trust_empty_snapshot: bool,
    /// serializeLastProcessedZxid.enabled.
    pub serialize_last_processed_zxid: bool,
    /// datadir.autocreate.
    pub data_dir_autocreate: bool,
    /// db.autocreate, if it is set. With `true`, a member with an empty data directory votes at
    /// once, as in ZooKeeper, although it may have lost data that only an absent member still has.
    pub db_autocreate: Option<bool>,
}

/// Features of znodes, and how they are logged. Each field is an option of [`table::rows`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeOptions {
    /// digest.enabled.
    pub digest_enabled: bool,
    /// closeSessionTxn.enabled.
    pub close_session_txn_enabled: bool,
    /// Whether closeSessionTxn.enabled is off only because of `oxkeeper.compatibleWith`. That
    /// feature lists a session's ephemeral nodes in one transaction, which limits their total path
    /// length. While it is deferred, the server reports sessions near that limit, but does not
    /// enforce it.
    pub is_close_session_txn_deferred: bool,
    /// extendedTypesEnabled.
    pub extended_types_enabled: bool,
    /// emulate353TTLNodes.
    pub emulate_353_ttl_nodes: bool,
    /// enforceQuota.
    pub enforce_quota: bool,
    /// znode.container.*.
    pub container_reaping: ContainerReaping,
}

/// Authentication and ACLs. Each field is an option of [`table::rows`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AccessOptions {
    /// skipACL.
    pub skip_acl: bool,
    /// DigestAuthenticationProvider.enabled.
    pub digest_auth_enabled: bool,
    /// DigestAuthenticationProvider.digestAlg, spelled as in the option's list of choices, whatever
    /// case the operator used.
    pub digest_algorithm: String,
    /// DigestAuthenticationProvider.superDigest.
    pub super_digest: Option<Secret>,
}

/// The providers enabled by authProvider.*. The built-in `digest` and `ip` are not listed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AuthProviders {
    /// SASLAuthenticationProvider: ACLs may have the scheme `sasl`.
    pub sasl: bool,
    /// X509AuthenticationProvider: ACLs may have the scheme `x509`. A TLS client port enables it
    /// automatically.
    pub x509: bool,
    /// EnsembleAuthenticationProvider.
    pub ensemble: bool,
}

/// SASL for clients. Each field is an option of [`table::rows`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SaslOptions {
    /// java.security.auth.login.config.
    pub jaas_file: Option<PathBuf>,
    /// sasl.serverconfig.
    pub section: String,
    /// SASLAuthenticationProvider.superPassword.
    pub super_password: Option<Secret>,
    /// superUser and superUser.*.
    pub super_users: Vec<String>,
    /// letAnySaslUserDoX.
    pub let_any_user_do: Option<String>,
    /// allowSaslFailedClients.
    pub allows_failed_clients: bool,
    /// security.auth_to_local.
    pub auth_to_local_rules: String,
    /// oxkeeper.kerberos.allowUnmappedPrincipals; `None` if it is not set, in which case the
    /// default depends on other options.
    pub allows_unmapped: Option<bool>,
    /// kerberos.removeHostFromPrincipal.
    pub removes_host: bool,
    /// kerberos.removeRealmFromPrincipal.
    pub removes_realm: bool,
    /// requireKerberosConfig: the server does not start unless `krb5.conf` has a default realm.
    pub requires_realm: bool,
}

/// TLS on all ports, and how clients authenticate by TLS and SASL. Each field is an option of
/// [`table::rows`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SecurityOptions {
    /// secureClientPort with secureClientPortAddress: the client port that accepts only TLS.
    pub secure_client_address: Option<SocketAddr>,
    /// The TLS port of this server's `server.N` line at startup, unless secureClientPort is set.
    pub secure_line_address: Option<oxkeeper_zab::HostPort>,
    /// The reason why this server cannot open a TLS port of its `server.N` line; `None` if it can.
    pub secure_line_refusal: Option<String>,
    /// Whether the server has a TLS client port and no plaintext one.
    pub is_secure_only: bool,
    /// client.portUnification: clientPort takes TLS, too.
    pub client_port_unification: bool,
    /// netty.server.outstandingHandshake.limit; `None`: Oxkeeper's built-in limit.
    pub max_handshakes: Option<u32>,
    /// X509AuthenticationProvider.superUser.
    pub x509_super_user: Option<String>,
    /// ssl.x509.clientCertId*; `None`: the subject of a certificate is its identity.
    pub x509_san_identity: Option<oxkeeper_keystore::SanIdentity>,
    /// authProvider.*.
    pub providers: AuthProviders,
    /// ensembleAuthName: the accepted names, separated by commas.
    pub ensemble_names: Option<String>,
    /// enforce.auth.schemes, if enforce.auth.enabled or sessionRequireClientSASLAuth is set.
    pub enforced_schemes: Option<Vec<String>>,
    /// oxkeeper.session.secretFile.
    pub session_secret_file: Option<PathBuf>,
    /// SASL for clients.
    pub sasl: SaslOptions,
    /// fips-mode.
    pub fips_mode: bool,
    /// ssl.*, ssl.quorum.* and metricsProvider.ssl.*, by their names in zoo.cfg.
    /// `oxkeeper_tls::Options` reads them.
    pub tls: EffectiveProperties,
    /// Security settings that are configured but not enforced.
    pub unenforced: Vec<security_settings::SecuritySetting>,
}

impl SecurityOptions {
    /// Whether a client port takes TLS.
    #[must_use]
    pub fn accepts_tls_clients(&self) -> bool {
        self.requires_client_tls() || self.secure_line_address.is_some()
    }

    /// Whether `secureClientPort` or `client.portUnification` is set. The server then does not
    /// start unless it can set up TLS. A TLS port in the `server.N` line does not count, because
    /// the server starts even if it cannot open that port.
    #[must_use]
    pub fn requires_client_tls(&self) -> bool {
        self.secure_client_address.is_some() || self.client_port_unification
    }
}

/// The options of a server, most of them set by the rows of [`table::rows`]. `Default` gives zeros
/// and empty values, not the defaults of the options; use [`load`] to get those.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ServerConfig {
    /// The zoo.cfg that was read.
    pub config_file: Option<PathBuf>,
    /// The text of zoo.cfg, for the AdminServer. Secrets are masked.
    pub initial_config: Option<Secret>,
    /// The number in `<dataDir>/myid`, if there is one.
    pub my_id: Option<i64>,
    /// Whether a reconfiguration, a dynamic file or `oxkeeper.autoReconfig` makes this server its
    /// only voter. It may then serve alone although it was a member of an ensemble.
    pub is_alone_on_purpose: bool,
    /// dataDir: the directory that holds `version-2` with snapshots.
    pub data_dir: PathBuf,
    /// dataLogDir: the directory that holds `version-2` with transaction logs.
    pub data_log_dir: PathBuf,
    /// java.net.preferIPv4Stack: wildcard listeners and host names use only IPv4.
    pub ipv4_only: bool,
    /// java.net.preferIPv6Addresses.
    pub address_order: AddressOrder,
    /// user.timezone.
    pub time_zone: Option<String>,
    /// tickTime, at least 1.
    pub tick_time_ms: u32,
    /// 4lw.commands.whitelist.
    pub four_letter_whitelist: Whitelist,
    /// readonlymode.enabled.
    pub read_only_mode_enabled: bool,
    /// reconfigEnabled.
    pub reconfig_enabled: bool,
    /// oxkeeper.compatibleWith; `None`: nothing is restricted.
    pub compatible_with: Option<ZooKeeperVersion>,
    /// jute.maxbuffer.
    pub jute_max_buffer_bytes: u32,
    /// jute.maxbuffer.extrasize, at least 1024.
    pub jute_max_buffer_extra_bytes: u32,
    /// The client port, sessions, and their limits.
    pub clients: ClientOptions,
    /// Logs and snapshots.
    pub storage: StorageOptions,
    /// Features of znodes.
    pub nodes: NodeOptions,
    /// Authentication and ACLs.
    pub access: AccessOptions,
    /// TLS and SASL.
    pub security: SecurityOptions,
    /// AdminServer, metrics and logs.
    pub operator: OperatorConfig,
    /// The configuration of a member; `None` on a standalone server.
    pub ensemble: Option<EnsembleConfig>,
    /// All properties that were set.
    pub properties: EffectiveProperties,
}

impl ServerConfig {
    /// Returns the id in `myid` if this is a standalone server on the data directory of an ensemble
    /// member. Such a directory is recognised by its `currentEpoch` file. `myid` is not enough,
    /// because container images also write it for standalone servers.
    #[must_use]
    pub fn former_member_id(&self) -> Option<i64> {
        let my_id = self.my_id?;
        let was_member = self.ensemble.is_none() && self.snap_dir().join("currentEpoch").exists();
        was_member.then_some(my_id)
    }

    /// Returns the address for clients; by default the IPv6 wildcard, which includes IPv4.
    #[must_use]
    pub fn client_address(&self) -> SocketAddr {
        let mut address = SocketAddr::new(
            self.clients.client_port_address.unwrap_or(IpAddr::V6(Ipv6Addr::UNSPECIFIED)),
            self.clients.client_port,
        );
        if let SocketAddr::V6(address) = &mut address {
            address.set_scope_id(self.clients.client_port_zone);
        }
        address
    }

    /// Returns `<dataDir>/version-2`, the directory of the snapshots.
    #[must_use]
    pub fn snap_dir(&self) -> PathBuf {
        self.data_dir.join("version-2")
    }

    /// Returns `<dataLogDir>/version-2`, the directory of the transaction logs.
    #[must_use]
    pub fn log_dir(&self) -> PathBuf {
        self.data_log_dir.join("version-2")
    }

    /// Returns the directories that [`Self::prepare_directories`] is going to make, children before
    /// their parents.
    #[must_use]
    pub fn missing_directories(&self) -> Vec<PathBuf> {
        let log = self.log_dir();
        let snap = self.snap_dir();

        let is_missing =
            |directory: &&Path| !directory.as_os_str().is_empty() && !directory.exists();
        let mut missing: Vec<PathBuf> = [&log, &snap]
            .into_iter()
            .flat_map(|directory| directory.ancestors().take_while(is_missing))
            .map(Path::to_owned)
            .collect();

        missing.sort_by_key(|directory| std::cmp::Reverse(directory.components().count()));
        missing.dedup();
        missing
    }

    /// Creates the directories if that is allowed, and checks them.
    ///
    /// # Errors
    /// As [`Self::check_directories`].
    pub fn prepare_directories(&self) -> Result<(), Failure> {
        for (option, directory) in self.named_directories() {
            if self.storage.data_dir_autocreate && !directory.exists() {
                RealDisk.create_directories(&directory).map_err(|error| {
                    unusable(&format!("cannot create {} ({option}): {error}", directory.display()))
                })?;
            }
        }
        self.check_directories()
    }

    /// Checks the directories as ZooKeeper does, and changes nothing. A missing one is accepted if
    /// the server can create it at startup.
    ///
    /// # Errors
    /// Exit code 3: a directory is missing, cannot be created or written to, or contains files that
    /// belong to the other one.
    pub fn check_directories(&self) -> Result<(), Failure> {
        for (option, directory) in self.named_directories() {
            let path = directory.display();
            if directory.is_dir() {
                probe_writable(&directory).map_err(|error| {
                    unusable(&format!("{path} ({option}) is not writable: {error}"))
                })?;
            } else if directory.exists() {
                return Err(unusable(&format!("{path} ({option}) is not a directory")));
            } else if !self.storage.data_dir_autocreate {
                return Err(unusable(&format!(
                    "{path} ({option}) is missing, and zookeeper.datadir.autocreate is false"
                )));
            } else if let Some(parent) = directory.ancestors().find(|parent| parent.exists()) {
                probe_writable(parent).map_err(|error| {
                    unusable(&format!(
                        "cannot create {path} ({option}) in {}: {error}",
                        parent.display()
                    ))
                })?;
            }
        }

        if self.data_dir != self.data_log_dir {
            self.check_not_swapped()?;
        }
        Ok(())
    }

    /// Rejects snapshots in `dataLogDir` and transaction logs in `dataDir`.
    fn check_not_swapped(&self) -> Result<(), Failure> {
        for (directory, prefix, kind, option) in [
            (self.log_dir(), "snapshot.", "snapshots", "dataLogDir"),
            (self.snap_dir(), "log.", "transaction logs", "dataDir"),
        ] {
            let path = directory.display();
            if directory.exists()
                && has_file_with_prefix(&directory, prefix)
                    .map_err(|error| unusable(&format!("{path} cannot be read: {error}")))?
            {
                return Err(unusable(&format!(
                    "{path} ({option}) contains {kind}; check whether dataDir and dataLogDir were \
                     changed or swapped, and move the files to the correct directory"
                )));
            }
        }
        Ok(())
    }

    /// Returns both `version-2` directories, each after the name of the option that sets it.
    fn named_directories(&self) -> [(&'static str, PathBuf); 2] {
        [("dataLogDir", self.log_dir()), ("dataDir", self.snap_dir())]
    }
}

/// Returns the failure for a data directory that cannot be used.
fn unusable(message: &str) -> Failure {
    Failure {
        exit_code: EXIT_UNABLE_TO_ACCESS_DATADIR,
        message: format!("Unable to access datadir: {message}"),
    }
}

/// Checks that this process is permitted to create files in the directory. It writes no test file,
/// because the server must be able to start and serve reads on a full disk.
fn probe_writable(directory: &Path) -> io::Result<()> {
    if !directory.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    rustix::fs::access(directory, Access::WRITE_OK | Access::EXEC_OK).map_err(|errno| {
        let error = io::Error::from(errno);
        match error.kind() {
            kind @ io::ErrorKind::ReadOnlyFilesystem => io::Error::new(
                kind,
                format!("{error}; under systemd, add it to ReadWritePaths= of the unit"),
            ),
            _ => error,
        }
    })
}

fn has_file_with_prefix(directory: &Path, prefix: &str) -> io::Result<bool> {
    for file in std::fs::read_dir(directory)? {
        if file?.file_name().to_string_lossy().starts_with(prefix) {
            return Ok(true);
        }
    }
    Ok(false)
}
