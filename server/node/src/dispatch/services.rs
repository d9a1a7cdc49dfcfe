//! State that all threads share besides the core and the tree: configuration, status, metrics, logs
//! and files.

use crate::dispatch::log_work::LogGate;
use crate::dispatch::secure_port::SecurePort;
use crate::dispatch::status::{SharedStatus, Status};
use crate::observation::health::HealthObservations;
use oxkeeper_auth::Schemes;
use oxkeeper_config::ServerConfig;
use oxkeeper_monitor::audit::AuditLog;
use oxkeeper_monitor::four_letter::TRACE_MASK_DEFAULT;
use oxkeeper_monitor::metrics::{BusyPaths, Exporter, Metrics};
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::sessions::SessionReportCounter;
use oxkeeper_replica::limits::meter::PathSampler;
use oxkeeper_replica::wire::clickhouse::KeeperExtensions;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_store::Store;
use oxkeeper_store::disk::DataDirectories;
use oxkeeper_zab::membership::Membership;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// Returns the server lists with which a member starts.
pub(crate) fn start_membership(config: &ServerConfig) -> Option<oxkeeper_ledger::Membership> {
    let ensemble = config.ensemble.as_ref()?;
    Some(oxkeeper_ledger::Membership {
        me: ensemble.my_id,
        known: ensemble.known_configs(),
        reconfig_enabled: config.reconfig_enabled,
    })
}

pub struct Services {
    pub config: ServerConfig,
    pub status: SharedStatus,
    pub schemes: Arc<Schemes>,
    pub metrics: Metrics,
    pub exporter: Exporter,
    pub busy_paths: BusyPaths,
    /// The audit log, if `audit.enable` is set.
    pub audit: Option<Arc<AuditLog>>,
    pub store: Arc<Mutex<Store>>,
    /// Opens files in the data directories, even if those have been moved since startup.
    pub data: Arc<DataDirectories>,
    /// The queue of entries for `oxkeeper.sessions`, which `oxkeeper history` reads.
    pub session_notes: Arc<oxkeeper_store::session_log::Queue>,
    /// The time, in Unix milliseconds, at which the session log records the connections of the
    /// previous process as closed. `None` after a reload, which keeps those connections, and for a
    /// standalone server, whose sessions cannot move to another server.
    pub(crate) earlier_connections_end_ms: Option<i64>,
    /// Lets a file repair stop the transaction writer's appends, or roll its log.
    pub log_gate: LogGate,
    /// After a rollback, ZooKeeper would decode no transaction up to this one. `None` until the
    /// snapshot for that is complete.
    pub readable_after: Mutex<Option<Zxid>>,
    pub(crate) slow_sync: SlowSync,
    pub health: HealthObservations,
    /// The result of [`ServerConfig::former_member_id`] at startup. It is cached because that call
    /// reads files, and a health check must not wait for the disk.
    pub former_member_id: Option<i64>,
    /// The count of session reports, which the core increments and the fronts read.
    pub reports: Arc<SessionReportCounter>,
    /// Which flags of the ClickHouse Keeper extensions are offered.
    pub extensions: Arc<KeeperExtensions>,
    /// ZooKeeper's trace mask, which the four-letter command `stmk` sets and `gtmk` prints. It has
    /// no other effect.
    pub trace_mask: AtomicI64,
    /// The address of the plaintext client port, which a reconfiguration can move or close.
    client_address: Mutex<Option<SocketAddr>>,
    /// The TLS-only client port.
    pub secure_port: SecurePort,
    /// The state of `oxkeeper.autoReconfig`, if that is set.
    pub membership: Option<Arc<Mutex<Membership>>>,
    /// TLS handshakes of clients that are in progress.
    pub tls_handshakes: Arc<AtomicUsize>,
    /// Whether systemd has been notified of readiness. The health status is sent to systemd only
    /// after that, because the readiness notification has a status text that would replace it.
    pub is_ready_notified: AtomicBool,
    serving_since_ms: AtomicU64,
    is_draining: AtomicBool,
    is_reading_paused: AtomicBool,
}

/// The values that startup passes to [`Services::new`]. Each becomes the field with the same name.
#[derive(Default)]
pub struct StartupState {
    pub audit: Option<Arc<AuditLog>>,
    pub reports: Arc<SessionReportCounter>,
    pub earlier_connections_end_ms: Option<i64>,
    pub client_address: Option<SocketAddr>,
    pub secure_port: SecurePort,
}

impl Services {
    pub fn new(
        config: ServerConfig,
        schemes: Arc<Schemes>,
        metrics: Metrics,
        store: Arc<Mutex<Store>>,
        startup: StartupState,
    ) -> Self {
        let now_ms = clock::now_ms();
        let data = unpoisoned(store.lock()).data_directories().clone();
        let status = if config.ensemble.is_some() { Status::Joining } else { Status::Serving };
        let membership = config.ensemble.as_ref().and_then(|ensemble| {
            let listed = ensemble.static_config.clone()?;
            Some(Arc::new(Mutex::new(Membership::new(ensemble.my_id, listed))))
        });

        Self {
            status: SharedStatus::new(status),
            exporter: Exporter::default(),
            busy_paths: BusyPaths::new(config.operator.busy_paths_enabled, now_ms),
            audit: startup.audit,
            session_notes: Arc::default(),
            earlier_connections_end_ms: startup.earlier_connections_end_ms,
            log_gate: LogGate::default(),
            readable_after: Mutex::default(),
            slow_sync: SlowSync::default(),
            health: HealthObservations::new(now_ms, config.ensemble.is_none()),
            former_member_id: config.former_member_id(),
            reports: startup.reports,
            extensions: Arc::new(KeeperExtensions::new(config.clients.clickhouse_enabled)),
            trace_mask: AtomicI64::new(TRACE_MASK_DEFAULT),
            client_address: Mutex::new(startup.client_address),
            secure_port: startup.secure_port,
            membership,
            tls_handshakes: Arc::default(),
            is_ready_notified: AtomicBool::new(false),
            serving_since_ms: AtomicU64::new(now_ms),
            is_draining: AtomicBool::new(false),
            is_reading_paused: AtomicBool::new(false),
            config,
            schemes,
            metrics,
            store,
            data,
        }
    }

    pub fn now(&self) -> Now {
        clock::now()
    }

    pub fn is_stopping(&self) -> bool {
        self.status.is_stopping()
    }

    /// Starts draining for shutdown: reactors stop reading requests, and close each connection once
    /// its replies are sent.
    pub(crate) fn start_draining(&self) {
        self.set_reading_paused(true);
        self.is_draining.store(true, Ordering::SeqCst);
    }

    /// Pauses or resumes reading requests.
    pub fn set_reading_paused(&self, is_paused: bool) {
        self.is_reading_paused.store(is_paused, Ordering::SeqCst);
    }

    pub(crate) fn is_reading_paused(&self) -> bool {
        self.is_reading_paused.load(Ordering::Relaxed)
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// Resets the uptime and the statistics when the server starts serving. ZooKeeper's are reset
    /// at the same point, because it creates a new server object after each election.
    pub(crate) fn begin_service(&self, now_ms: u64) {
        self.serving_since_ms.store(now_ms, Ordering::Relaxed);
        self.metrics.reset_server_stats();
    }

    /// Returns the time since the server last started serving.
    pub fn uptime_ms(&self) -> u64 {
        clock::now_ms().saturating_sub(self.serving_since_ms.load(Ordering::Relaxed))
    }

    /// Moves sampled paths into the statistics of the busiest ones.
    pub(crate) fn record_paths(&self, now: Now, paths: &mut PathSampler) {
        if !paths.is_empty() {
            self.busy_paths.record(now.mono_ms, |add_sample| paths.drain(add_sample));
        }
    }

    pub fn client_address(&self) -> Option<SocketAddr> {
        *unpoisoned(self.client_address.lock())
    }

    pub(crate) fn set_client_address(&self, address: Option<SocketAddr>) {
        *unpoisoned(self.client_address.lock()) = address;
    }

    /// Returns the plaintext port, also when the system has chosen it; 0 if there is none.
    pub fn client_port(&self) -> u16 {
        self.client_address().map_or(0, |address| address.port())
    }
}

/// The last slow fsync of the transaction log, to explain slow requests.
#[derive(Default)]
pub struct SlowSync {
    ended_ms: AtomicU64,
    duration_ms: AtomicU64,
}

impl SlowSync {
    pub(crate) fn record(&self, ended_ms: u64, duration_ms: u64) {
        self.ended_ms.store(ended_ms, Ordering::Relaxed);
        self.duration_ms.store(duration_ms, Ordering::Relaxed);
    }

    /// Returns the duration of the last slow fsync if it can explain a request that has just
    /// finished after `latency_ms`. That is so if the fsync ended while the request was waiting,
    /// and took at least half of the request's latency.
    pub(crate) fn delay_caused_ms(&self, now_ms: u64, latency_ms: u64) -> Option<u64> {
        let duration_ms = self.duration_ms.load(Ordering::Relaxed);
        let was_within = now_ms.saturating_sub(self.ended_ms.load(Ordering::Relaxed)) <= latency_ms;
        (was_within && duration_ms * 2 >= latency_ms).then_some(duration_ms)
    }
}
