//! Collects the server state that four-letter commands, the AdminServer and `/metrics` report.
//!
//! Lock hold times do not grow with the amount of data: totals come from counters, and lists are
//! read in [slices](super::slices). A list is therefore not an atomic snapshot. An item that exists
//! throughout appears exactly once; one that is added or removed meanwhile may be missing.
//!
//! A *view* is the collected state, which `oxkeeper-monitor` formats. [`ViewParts`] selects the
//! parts of the view that a command needs.

mod connections;
mod gauges;
mod listings;
mod sessions;
mod watches;

pub(super) use connections::connections_of;

use crate::health;
use oxkeeper_config::MetricsProvider;
use oxkeeper_java_text::Zone;
use oxkeeper_monitor::clients::RateTracker;
use oxkeeper_monitor::four_letter::environment;
use oxkeeper_monitor::four_letter::{
    ConfigurationView, DigestView, MetricsView, Mode, ServerView, Statistics, ViewParts,
};
use oxkeeper_monitor::metrics::{Family, GaugeValues, Reading, prometheus};
use oxkeeper_proto::Zxid;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_node::dispatch::status::Status;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::Role;
use std::cell::LazyCell;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// The number of most requested paths that a view lists.
const BUSIEST_PATHS: usize = 100;

/// Whether the metrics name the top-level znodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Namespaces {
    Named,
    Merged,
}

pub(super) struct Views {
    dispatcher: Arc<Dispatcher>,
    services: Arc<Services>,
    version: String,
    /// The local time zone, for the expiry times in `dump`.
    zone: Zone,
    /// Earlier samples of the clients' counters, from which their rates are computed.
    rates: Mutex<RateTracker>,
}

impl Views {
    pub(super) fn new(dispatcher: Arc<Dispatcher>) -> Self {
        let services = dispatcher.services.clone();
        Self {
            version: oxkeeper_monitor::version::full(),
            zone: Zone::local(),
            rates: Mutex::default(),
            services,
            dispatcher,
        }
    }

    /// Collects the requested `parts`, holding one lock at a time, and passes the view to `render`.
    /// A leader counts as serving even if it accepts no clients.
    pub(super) fn gather<R>(
        &self,
        parts: ViewParts,
        render: impl FnOnce(&ServerView<'_>) -> R,
    ) -> R {
        self.gather_as(parts, Status::is_serving, Namespaces::Named, render)
    }

    /// Returns whether the server is serving, which includes read-only mode.
    pub(super) fn is_serving(&self) -> bool {
        let (_, is_serving) = self.mode_and_is_serving(Status::is_serving);
        is_serving
    }

    /// Works like [`Self::gather`], but the caller decides which statuses count as serving, and
    /// whether znodes are named.
    pub(super) fn gather_as<R>(
        &self,
        parts: ViewParts,
        counts_as_serving: fn(Status) -> bool,
        namespaces: Namespaces,
        render: impl FnOnce(&ServerView<'_>) -> R,
    ) -> R {
        let reading = LazyCell::new(|| self.reading(namespaces));
        let (mode, serving) = self.mode_and_is_serving(counts_as_serving);

        let gauges = match parts.metrics {
            true if !serving => GaugeValues::not_serving(),
            true => self.gauges(mode, namespaces),
            false => GaugeValues::default(),
        };
        let families = match &self.services.config.operator.metrics {
            MetricsProvider::Prometheus { process_info, .. } if parts.metrics => {
                let mut families = self.services.exporter.families(
                    &self.services.metrics,
                    &reading,
                    &gauges,
                    Instant::now(),
                );
                if *process_info {
                    families.extend(prometheus::process());
                }
                Some(families)
            }
            MetricsProvider::Null => Some(Vec::new()),
            _ => None,
        };

        let mut view =
            ServerView { serving, version: &self.version, mode, ..ServerView::default() };
        view.health = parts.health.then(|| health::check(&self.dispatcher));
        view.elections = self.dispatcher.links.is_some().then(|| self.dispatcher.core().counts());
        self.fill(parts, &mut view);
        if parts.statistics {
            view.statistics = self.statistics(&reading, mode);
        }
        if parts.metrics {
            view.metrics = Some(MetricsView {
                reading: &reading,
                gauges: &gauges,
                families: families.as_deref(),
                peer_state: self.peer_state(),
                observer_master_id: self.observer_master_id(mode),
            });
        }

        let by_path = listings::WatchesByPath(&self.dispatcher.reactors);
        let by_session = listings::WatchesBySession(&self.dispatcher.reactors);
        let ephemerals = parts.sessions.then(|| listings::Ephemerals::new(&self.dispatcher));
        view.watches_by_path = Some(&by_path);
        view.watches_by_session = Some(&by_session);
        if let Some(ephemerals) = &ephemerals {
            view.ephemeral_sessions = ephemerals.owner_count();
            view.ephemerals = Some(ephemerals);
        }
        render(&view)
    }

    fn reading(&self, namespaces: Namespaces) -> Reading {
        let mut reading = self.services.metrics.read();
        if namespaces == Namespaces::Merged {
            reading.merge_namespaces();
        }
        reading
    }

    /// Returns what `srvr` prints.
    fn statistics(&self, reading: &Reading, mode: Mode) -> Statistics {
        let mut statistics = Statistics::from_reading(reading);
        statistics.connections = self.connection_count();

        let core = self.dispatcher.core();
        statistics.outstanding = core.in_flight() as u64;
        let leading = core.peer().leading();
        let epoch = core.peer().epoch();
        drop(core);
        if let Some(sizes) = leading.and_then(|view| view.proposal_sizes) {
            statistics.proposal_sizes = sizes.map(|size| size as i64);
        }

        // As in ZooKeeper, a leader reports at least the first zxid of its epoch; a learner does
        // not.
        let epoch_start = if mode == Mode::Leader { Zxid(epoch << 32) } else { Zxid::ZERO };
        let tree = self.dispatcher.tree();
        statistics.zxid = tree.last_zxid().max(epoch_start);
        statistics.nodes = tree.node_count() as u64;
        statistics
    }

    /// Returns all metrics for Prometheus, whatever provider is configured.
    pub(super) fn families(&self, process_info: bool, namespaces: Namespaces) -> Vec<Family> {
        let Self { services, dispatcher, .. } = self;
        // Histograms cost memory, so they are enabled by the first scrape.
        services.metrics.keep_all_distributions();
        let reading = self.reading(namespaces);
        let (mode, serving) = self.mode_and_is_serving(Status::is_serving);
        let gauges =
            if serving { self.gauges(mode, namespaces) } else { GaugeValues::not_serving() };

        let mut families =
            services.exporter.families(&services.metrics, &reading, &gauges, Instant::now());
        families.extend(prometheus::health(&health::check(dispatcher), &self.version));
        families.extend(oxkeeper_server_node::clients::limit_metrics::families(
            &dispatcher.reactors[0].limits,
        ));
        if dispatcher.links.is_some() {
            families.extend(prometheus::elections(&dispatcher.core().counts()));
        }
        if process_info {
            families.extend(prometheus::process());
        }
        families
    }

    /// Returns the value of `zk_peer_state`; `None` on a standalone or read-only server.
    fn peer_state(&self) -> Option<&'static str> {
        self.services.config.ensemble.as_ref()?;
        if self.dispatcher.core().is_read_only() {
            return None;
        }
        Some(match self.dispatcher.core().peer().role() {
            Role::Leading => "leading - broadcast",
            Role::Following => "following - broadcast",
            Role::Observing => "observing - broadcast",
            Role::Looking => "looking - election",
        })
    }

    /// On an observer, returns the id of the server that it follows, or -1 if there is none.
    fn observer_master_id(&self, mode: Mode) -> Option<i64> {
        (mode == Mode::Observer)
            .then(|| self.dispatcher.core().peer().upstream().map_or(-1, |leader| leader.0))
    }

    /// Returns the mode, and whether the server is serving: it is in read-only mode, or
    /// `counts_as_serving` accepts its status.
    ///
    /// The role and the status change while the core is locked, so both are read under that lock.
    /// Otherwise a member that has just lost its role could combine the new role `Looking` with the
    /// old status, and be reported as a serving follower.
    fn mode_and_is_serving(&self, counts_as_serving: fn(Status) -> bool) -> (Mode, bool) {
        let status = &self.services.status;
        if self.services.config.ensemble.is_none() {
            return (Mode::Standalone, counts_as_serving(status.get()));
        }

        let core = self.dispatcher.core();
        let mode = match core.peer().role() {
            _ if core.is_read_only() => return (Mode::ReadOnly, true),
            Role::Leading => Mode::Leader,
            Role::Observing => Mode::Observer,
            Role::Following | Role::Looking => Mode::Follower,
        };
        (mode, counts_as_serving(status.get()))
    }

    /// Adds the requested parts that need no metrics.
    fn fill<'v>(&'v self, parts: ViewParts, view: &mut ServerView<'v>) {
        let Self { dispatcher, services, .. } = self;
        view.trace_mask = services.trace_mask.load(Ordering::Relaxed);
        if parts.connections {
            view.connections =
                self.connections().map(|info| connections::connection_view(&info)).collect();
        }
        if parts.busy_paths {
            view.busy_paths = services.busy_paths.busiest(services.now().mono_ms, BUSIEST_PATHS);
        }
        if parts.directory_sizes {
            (view.data_dir_size_bytes, view.log_dir_size_bytes) =
                unpoisoned(services.store.lock()).sizes().unwrap_or_default();
        }

        if parts.configuration {
            view.configuration = self.configuration();
        }
        if parts.sessions {
            view.sessions = self.sessions();
            view.connection_buckets = self.connection_buckets();
            view.zone = Some(&self.zone);
        }
        if parts.digests {
            let tree = dispatcher.tree();
            view.digests = tree
                .digest_history()
                .map(|(zxid, digest)| DigestView { zxid, digest: digest as i64 })
                .collect();
        }
        if parts.keeper_features {
            view.keeper_features = services.extensions.offer(&dispatcher.tree()).features;
        }
        if parts.watch_summary {
            view.watch_summary = self.watch_summary();
        }
        if parts.environment {
            view.environment = environment::gather(&self.version);
        }
    }

    /// Returns what `conf` prints, with the ports and members as they are now.
    fn configuration(&self) -> ConfigurationView {
        let services = &self.services;
        let mut view = ConfigurationView::from_config(&services.config, services.client_port());

        // `conf` prints -1 for a port that is not open.
        view.secure_client_port = services.secure_port.number().map_or(-1, i32::from);
        if services.client_port() == 0 {
            view.client_port = -1;
        }

        if let Some(quorum) = &mut view.quorum {
            let core = self.dispatcher.core();
            quorum.update_from(core.peer());
            if core.is_read_only() {
                quorum.membership = None;
            }
        }
        view
    }
}
