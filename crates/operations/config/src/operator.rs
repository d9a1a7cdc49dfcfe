//! Typed options of the AdminServer, the metrics provider, the server log and the audit log.

use crate::Failure;
use oxkeeper_tls::ClientAuth;
use std::net::IpAddr;
use std::path::PathBuf;

/// The options of the AdminServer, metrics and logs. The fields' comments give the option names in
/// zoo.cfg, under which [`super::table::rows`] describes them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct OperatorConfig {
    /// admin.*; `None`: there is no AdminServer.
    pub admin: Option<AdminConfig>,
    /// metricsProvider.*.
    pub metrics: MetricsProvider,
    /// metricsProvider.httpsPort; `None`: no TLS.
    pub metrics_tls: Option<MetricsTls>,
    /// audit.enable.
    pub audit: bool,
    /// auditlog.file in log.dir; `None`: audit lines go to the server log.
    pub audit_file: Option<PathBuf>,
    /// oxkeeper.auditlog.maxfilesize.
    pub audit_file_bytes: u64,
    /// oxkeeper.auditlog.maxbackupindex.
    pub audit_file_backups: u32,
    /// log.file in log.dir.
    pub log_file: PathBuf,
    /// log.maxfilesize.
    pub log_file_bytes: u64,
    /// log.maxbackupindex.
    pub log_file_backups: u32,
    /// oxkeeper.log.format: true for `json`, false for `text`.
    pub log_json: bool,
    /// oxkeeper.slowRequestMs; `None`: off.
    pub slow_request_ms: Option<u32>,
    /// oxkeeper.busyPaths.enabled.
    pub busy_paths_enabled: bool,
    /// oxkeeper.endSession.enabled.
    pub end_session_enabled: bool,
}

impl OperatorConfig {
    /// Returns the AdminServer's options for a setter, and creates them if necessary. Setters run
    /// even if the AdminServer is disabled; the loader then resets `admin` to `None`.
    pub(super) fn admin_mut(&mut self) -> &mut AdminConfig {
        self.admin.get_or_insert_default()
    }
}

/// The AdminServer.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AdminConfig {
    /// admin.serverAddress; `None` means all addresses.
    pub address: Option<IpAddr>,
    /// Whether the AdminServer also listens on `::1`, as it does without a configuration.
    pub adds_ipv6_loopback: bool,
    /// admin.serverPort; 0 means any free one.
    pub port: u16,
    /// admin.idleTimeout, at least 1.
    pub idle_timeout_ms: u32,
    /// admin.portUnification.
    pub port_unification: bool,
    /// admin.forceHttps.
    pub force_https: bool,
    /// admin.needClientAuth.
    pub need_client_auth: bool,
    /// admin.commandURL: begins with a slash and does not end with one.
    pub command_url: String,
    /// admin.rateLimiterIntervalInMS. As in ZooKeeper, the unit is milliseconds for `restore`, but
    /// microseconds for `snapshot`.
    pub rate_limiter_interval: u64,
    /// admin.snapshot.enabled.
    pub snapshot: Exposure,
    /// oxkeeper.admin.snapshot.requireAuth.
    pub snapshot_requires_auth: bool,
    /// oxkeeper.admin.requireAuth.
    pub requires_auth: bool,
    /// admin.restore.enabled.
    pub restore: Exposure,
    /// oxkeeper.console.enabled.
    pub console: Exposure,
    /// oxkeeper.console.edit.
    pub console_edit: bool,
    /// oxkeeper.admin.moveLeader.enabled.
    pub move_leader_enabled: bool,
    /// oxkeeper.admin.logLevel.enabled.
    pub log_level_enabled: bool,
    /// oxkeeper.admin.shedConnections.enabled.
    pub shed_connections_enabled: bool,
    /// oxkeeper.admin.hostNames.
    pub host_names: Vec<String>,
}

/// The value of an option that is true by default, and admits more callers if it is explicitly true.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Exposure {
    Disabled,
    /// The option is not set.
    #[default]
    Implicit,
    Explicit,
}

impl Exposure {
    /// Returns whether the option is true, by default or explicitly.
    pub fn is_enabled(self) -> bool {
        self != Self::Disabled
    }
}

impl AdminConfig {
    /// Returns whether clients must show a certificate; `None` if the port has no TLS.
    ///
    /// # Errors
    /// Exit code 2: certificates are required on a port without TLS.
    pub fn tls_client_auth(&self) -> Result<Option<ClientAuth>, Failure> {
        match (self.force_https || self.port_unification, self.need_client_auth) {
            (true, true) => Ok(Some(ClientAuth::Need)),
            (true, false) => Ok(Some(ClientAuth::None)),
            (false, true) => Err(Failure::invalid(
                "admin.needClientAuth=true requires TLS on the AdminServer port; add \
                          admin.forceHttps=true",
            )),
            (false, false) => Ok(None),
        }
    }
}

/// The port for metrics with TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricsTls {
    /// metricsProvider.httpsPort; 0 means any free one.
    pub port: u16,
    /// Whether metricsProvider.httpPort is not set, so that this is the only port.
    pub is_only_port: bool,
    /// metricsProvider.ssl.need.client.auth and metricsProvider.ssl.want.client.auth.
    pub client_auth: ClientAuth,
}

/// metricsProvider.className and the options of that provider.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum MetricsProvider {
    /// Metrics are shown by `mntr` and the AdminServer.
    #[default]
    Default,
    /// No metrics are shown.
    Null,
    /// Metrics are also served to Prometheus, and `mntr` uses the same names.
    Prometheus {
        /// metricsProvider.httpHost; `None` means all addresses.
        address: Option<IpAddr>,
        /// metricsProvider.httpPort; 0 means any free one.
        port: u16,
        /// metricsProvider.exportJvmInfo: whether the `process_*` metrics are exported.
        process_info: bool,
    },
}
