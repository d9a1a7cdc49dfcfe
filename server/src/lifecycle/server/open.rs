//! The first half of startup: loads the credentials, binds the client ports and recovers the data.

use super::{Opened, Process};
use crate::lifecycle::listeners::{Listeners, address_of};
use crate::lifecycle::reload::{InheritedState, RecoverySpeed, SignalRequests};
use log::{info, warn};
use oxkeeper_auth::Schemes;
use oxkeeper_config::{Failure, MetricsProvider, ServerConfig};
use oxkeeper_ledger::{Ledger, LedgerOptions, Started};
use oxkeeper_monitor::audit::AuditLog;
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_proto::Zxid;
use oxkeeper_replica::core::{Core, CoreOptions};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_node::disk::recovery::{self, Recovered};
use oxkeeper_server_node::disk::{session_key, session_log};
use oxkeeper_server_node::dispatch::secure_port::SecurePort;
use oxkeeper_server_node::dispatch::services::{Services, StartupState};
use oxkeeper_server_peers::socket::loopback::is_pseudo_cluster;
use oxkeeper_server_runtime::sasl::{self, SaslRegistry};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::tls::ClientContext;
use oxkeeper_store::Store;
use oxkeeper_tree::Tree;
use oxkeeper_zab::Peer;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::{Arc, Mutex};
use std::time::Instant;

const HOUR_MS: u64 = 3_600_000;

impl Opened {
    pub(super) fn open(
        mut config: ServerConfig,
        audit: Option<Arc<AuditLog>>,
        is_restored: bool,
        client_tls: &ClientContext,
        signal_requests: SignalRequests,
        process: &mut Process,
    ) -> Result<Self, Failure> {
        let started = Instant::now();
        raise_file_limit();
        log_options(&config);
        let now = clock::now();

        // Seed before any hash table exists: clients choose the tree's keys, and could force
        // collisions.
        oxkeeper_proto::collections::set_seed(u64::from_ne_bytes(oxkeeper_tls::random()));

        let metrics = Metrics::new();
        let (schemes, sasl_registry) = open_schemes(&config, &metrics)?;
        let listeners = Listeners::bind(&config, client_tls, &mut process.sockets)?;
        let mut inherited_state = process.inherited_state.take();
        if let Some(inherited_state) = &mut inherited_state {
            inherited_state.revalidate(&config, &schemes, &sasl_registry, &listeners, client_tls);
        }

        configure_metrics(&config, &metrics);
        let earlier_connections_end_ms = (config.ensemble.is_some() && inherited_state.is_none())
            .then(|| session_log::last_logged_ms(&config.log_dir()))
            .flatten();
        let (recovered, speed) =
            recover(&config, &metrics, now, inherited_state.as_ref(), is_restored)?;
        let Recovered { started: mut data, disk: locks, .. } = recovered;

        // Timers count from here: loading may have taken longer than any of them.
        let now = clock::now();
        let peer = open_peer(&mut config, &mut data, now);
        let Started { store, tree, snapshot_zxid, replayed, mismatch, tail, .. } = data;
        let store = Arc::new(Mutex::new(store));
        let ledger = open_ledger(&config, &store)?;
        let core_options = config.core_options();
        let reports = core_options.reports.clone();
        let mut core = new_core(&config, core_options, schemes.clone(), peer, &tree, now);

        let secure_address = address_of(listeners.secure.as_ref());
        let startup = StartupState {
            audit,
            reports,
            earlier_connections_end_ms,
            client_address: address_of(listeners.plain.as_ref()),
            secure_port: SecurePort::new(secure_address, listeners.secure_failure.clone()),
        };
        let services = Arc::new(Services::new(config, schemes, metrics, store, startup));
        session_key::load(&services, &mut core, &tree, now);
        if let Some(mismatch) = mismatch {
            services.health.replacements.record_mismatch(mismatch);
        }

        Ok(Self {
            started,
            now,
            signal_requests,
            services,
            listeners,
            core,
            tree,
            ledger,
            snapshot_zxid,
            replayed,
            inherited_state: inherited_state.map(|inherited_state| (inherited_state, tail)),
            locks,
            sasl_registry,
            speed,
        })
    }
}

/// Loads the authentication schemes for clients, and starts watching the Kerberos files.
fn open_schemes(
    config: &ServerConfig,
    metrics: &Metrics,
) -> Result<(Arc<Schemes>, Arc<SaslRegistry>), Failure> {
    let (options, sasl_registry) = sasl::scheme_options_with_registry(config, metrics)?;
    sasl::kerberos_watch::start()
        .map_err(Failure::with_context("cannot start the Kerberos threads"))?;
    let schemes = Schemes::new(&options).map_err(Failure::invalid)?;
    Ok((Arc::new(schemes), sasl_registry))
}

fn configure_metrics(config: &ServerConfig, metrics: &Metrics) {
    if matches!(config.operator.metrics, MetricsProvider::Prometheus { .. }) {
        metrics.keep_all_distributions();
    }
    if config.ensemble.is_some() {
        metrics.enable_ensemble_metrics();
    }
}

/// Loads the tree from the data files. Also returns how fast that was, from which the pause of a
/// later reload is estimated.
fn recover(
    config: &ServerConfig,
    metrics: &Metrics,
    now: Now,
    inherited_state: Option<&InheritedState>,
    is_restored: bool,
) -> Result<(Recovered, RecoverySpeed), Failure> {
    let recover = || match inherited_state {
        Some(inherited) => recovery::recover_after_reload(
            config,
            metrics,
            now,
            inherited.locks(),
            inherited.applied(),
            inherited.logs(),
        ),
        None if is_restored => recovery::recover_after_restore(config, metrics, now),
        None => recovery::recover(config, metrics, now),
    };
    RecoverySpeed::measure(recover)
}

fn open_ledger(config: &ServerConfig, store: &Arc<Mutex<Store>>) -> Result<Ledger, Failure> {
    let options = LedgerOptions { tree: config.tree_options(), log: config.log_options() };
    Ledger::new(store.clone(), options)
        .map_err(Failure::with_context("cannot open the transaction log"))
}

/// Creates the core of an ensemble member, or of a standalone server if `peer` is `None`.
fn new_core(
    config: &ServerConfig,
    options: CoreOptions,
    schemes: Arc<Schemes>,
    peer: Option<Peer>,
    tree: &Tree,
    now: Now,
) -> Core {
    let Some(peer) = peer else { return Core::standalone(options, schemes, tree, now) };

    let mut core = Core::member(options, schemes, peer, tree, now);
    core.check_acls_eagerly(config.ensemble.as_ref().is_some_and(|it| it.options.eager_acl_check));
    core.keep_clients(now, config.keep_clients_ms());
    core
}

/// Creates the Zab peer from the recovered state; `None` when standalone. Also updates `config`
/// with a proposed reconfiguration found in the tree.
fn open_peer(config: &mut ServerConfig, started: &mut Started, now: Now) -> Option<Peer> {
    let durable = started.durable_state(now.wall_ms - now.mono_ms.cast_signed())?;
    let ensemble = config.ensemble.as_mut()?;
    ensemble.last_seen = started.last_seen.take();

    let ensemble = ensemble.clone();
    // Mix the server id into the high bits, so that servers which start in the same millisecond get
    // different random seeds.
    let seed = now.wall_ms as u64 ^ ((ensemble.my_id.0 as u64) << 48);
    let mut options = config.peer_options(&ensemble, seed);

    // Tutorials and test harnesses start two of three empty servers on one machine. A server with
    // data votes for no empty one, and so needs no lookup.
    let has_default_wait =
        ensemble.options.bootstrap_timeout_ms.is_none() && options.listed_voters.is_none();
    if has_default_wait && durable.last_zxid <= Zxid::ZERO && is_pseudo_cluster(&ensemble.config) {
        options.bootstrap_timeout_ms = Some(0);
    }
    Some(Peer::member(options, ensemble.config, durable, now.mono_ms))
}

/// Logs the same startup lines as ZooKeeper.
fn log_options(config: &ServerConfig) {
    info!("autopurge.snapRetainCount set to {}", config.storage.autopurge_snap_retain_count);
    match config.storage.autopurge_interval_ms {
        Some(interval_ms) if interval_ms % HOUR_MS == 0 => {
            info!("autopurge.purgeInterval set to {}", interval_ms / HOUR_MS)
        }
        Some(interval_ms) => info!("autopurge.purgeInterval set to {interval_ms} ms"),
        None => {
            info!("autopurge.purgeInterval set to 0");
            info!("Purge task is not scheduled.");
        }
    }

    info!("minSessionTimeout set to {} ms", config.clients.min_session_timeout_ms);
    info!("maxSessionTimeout set to {} ms", config.clients.max_session_timeout_ms);
    info!(
        "Created server with tickTime {} ms minSessionTimeout {} ms maxSessionTimeout {} ms \
         clientPortListenBacklog {} dataLogdir {} snapdir {}",
        config.tick_time_ms,
        config.clients.min_session_timeout_ms,
        config.clients.max_session_timeout_ms,
        config.clients.client_port_listen_backlog,
        config.log_dir().display(),
        config.snap_dir().display()
    );

    let reaping = &config.nodes.container_reaping;
    info!(
        "Using checkIntervalMs={} maxPerMinute={} maxNeverUsedIntervalMs={}",
        reaping.check_interval_ms,
        reaping.max_per_minute,
        reaping.max_never_used_interval_ms.unwrap_or(0)
    );
}

/// Raises the soft limit on open files as far as allowed. The usual 1024 is too low for many
/// clients.
fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let highest = oxkeeper_kernel::resources::max_open_file_limit();
    if limit.current == highest {
        return;
    }

    let format_limit =
        |files: Option<u64>| files.map_or("unlimited".to_owned(), |files| files.to_string());
    match setrlimit(Resource::Nofile, Rlimit { current: highest, ..limit }) {
        Ok(()) => {
            info!(
                "Raised the open file limit from {} to {}",
                format_limit(limit.current),
                format_limit(highest)
            )
        }
        Err(error) => warn!(
            "Cannot raise the open file limit from {} to {}: {error}",
            format_limit(limit.current),
            format_limit(highest)
        ),
    }
}
