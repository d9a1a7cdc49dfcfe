//! Gathers the state of the server for four-letter words, the AdminServer and `/metrics`. It takes
//! one lock at a time.

use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::services::Services;
use crate::dispatch::status::Status;
use crate::operator::health;
use crate::system::locks::unpoisoned;
use oxkeeper_config::MetricsProvider;
use oxkeeper_java_text::Zone;
use oxkeeper_monitor::four_letter::environment;
use oxkeeper_monitor::four_letter::{
    ConfigurationView, ConnectionBucket, ConnectionSession, ConnectionView, DigestView,
    MetricsView, Mode, Needs, ServerView, SessionBucket, SessionsView, Statistics,
};
use oxkeeper_monitor::metrics::{Family, Gauge, GaugeSet, GaugeValues, prometheus};
use oxkeeper_proto::{OpCode, SessionId, Zxid, path};
use oxkeeper_replica::front::ConnectionInfo;
use oxkeeper_replica::sessions::{SessionTracker, deadline};
use oxkeeper_zab::{LearnerView, Role};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

const BUSIEST_PATHS: usize = 100;

pub struct Views {
    dispatcher: Arc<Dispatcher>,
    services: Arc<Services>,
    version: String,
    zone: Zone,
}

impl Views {
    pub fn new(dispatcher: Arc<Dispatcher>) -> Self {
        let services = dispatcher.services.clone();
        Self {
            version: oxkeeper_monitor::version::full(),
            zone: Zone::local(),
            services,
            dispatcher,
        }
    }

    /// Gathers what the AdminServer needs, under one lock at a time, and passes it to `with`. A
    /// leader without clients answers, too.
    pub fn gather<R>(&self, needs: Needs, with: impl FnOnce(&ServerView<'_>) -> R) -> R {
        self.gather_as(needs, Status::is_serving, with)
    }

    /// Whether requests are answered, at least reads.
    pub fn is_serving(&self) -> bool {
        self.mode_and_service(Status::is_serving).1
    }

    /// As [`Self::gather`]; `serves` decides whether the server counts as serving.
    pub fn gather_as<R>(
        &self,
        needs: Needs,
        serves: fn(Status) -> bool,
        with: impl FnOnce(&ServerView<'_>) -> R,
    ) -> R {
        let reading = self.services.metrics.read();
        let (mode, serving) = self.mode_and_service(serves);
        let gauges = match needs.metrics {
            true if !serving => GaugeValues::without_server(),
            true => self.gauges(mode),
            false => GaugeValues::default(),
        };
        let families = match &self.services.config.operator.metrics {
            MetricsProvider::Prometheus { process_info, .. } if needs.metrics => {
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
        view.health = needs.health.then(|| health::check(&self.dispatcher));
        view.elections = self.dispatcher.links.is_some().then(|| self.dispatcher.core().counts());
        self.fill(needs, &mut view);
        if needs.statistics {
            let mut statistics = Statistics::from_reading(&reading);
            statistics.connections =
                self.each_front(|front| front.connections().count()).into_iter().sum();
            let (leading, epoch) = {
                let core = self.dispatcher.core();
                statistics.outstanding = core.in_flight() as u64;
                (core.peer().leading(), core.peer().epoch())
            };
            if let Some([last, least, most]) = leading.and_then(|view| view.proposal_sizes) {
                statistics.proposal_sizes = [last, least, most].map(|size| size as i64);
            }
            let tree = self.dispatcher.tree();
            // As in Java, the beginning of its epoch counts as a zxid on a leader, and not on
            // learners.
            let begun = if mode == Mode::Leader { Zxid(epoch << 32) } else { Zxid::ZERO };
            statistics.zxid = tree.last_zxid().max(begun);
            statistics.nodes = tree.node_count() as u64;
            view.statistics = statistics;
        }
        if needs.metrics {
            view.metrics = Some(MetricsView {
                reading: &reading,
                gauges: &gauges,
                families: families.as_deref(),
                peer_state: self.peer_state(),
                observer_master_id: self.observer_master_id(mode),
            });
        }
        let by_path = if needs.watches_by_path { self.watches_by_path() } else { Vec::new() };
        let by_session =
            if needs.watches_by_session { self.watches_by_session() } else { Vec::new() };
        let ephemerals = if needs.sessions { self.ephemerals() } else { Vec::new() };
        view.watches_by_path = Some(&by_path);
        view.watches_by_session = Some(&by_session);
        view.ephemeral_sessions = ephemerals.len();
        view.ephemerals = Some(&ephemerals);
        with(&view)
    }

    /// Returns all metrics for Prometheus, whatever provider is configured.
    pub fn families(&self, process_info: bool) -> Vec<Family> {
        let Self { services, dispatcher, .. } = self;
        // From the first question on: the buckets cost memory.
        services.metrics.keep_all_distributions();
        let reading = services.metrics.read();
        let (mode, serving) = self.mode_and_service(Status::is_serving);
        let gauges = if serving { self.gauges(mode) } else { GaugeValues::without_server() };
        let mut families =
            services.exporter.families(&services.metrics, &reading, &gauges, Instant::now());
        families.extend(prometheus::health(&health::check(dispatcher), &self.version));
        if dispatcher.links.is_some() {
            families.extend(prometheus::elections(&dispatcher.core().counts()));
        }
        if process_info {
            families.extend(prometheus::process());
        }
        families
    }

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

    fn observer_master_id(&self, mode: Mode) -> Option<i64> {
        (mode == Mode::Observer)
            .then(|| self.dispatcher.core().peer().upstream().map_or(-1, |leader| leader.0))
    }

    /// Returns the mode, and whether the server serves in it: read-only, or with a status that
    /// `serves` accepts. Role and status change under the core's lock and are read under it, or a
    /// member that has just lost its role would pass for a serving follower.
    fn mode_and_service(&self, serves: fn(Status) -> bool) -> (Mode, bool) {
        let status = &self.services.status;
        if self.services.config.ensemble.is_none() {
            return (Mode::Standalone, serves(status.get()));
        }
        let core = self.dispatcher.core();
        let mode = match core.peer().role() {
            _ if core.is_read_only() => return (Mode::ReadOnly, true),
            Role::Leading => Mode::Leader,
            Role::Observing => Mode::Observer,
            Role::Following | Role::Looking => Mode::Follower,
        };
        (mode, serves(status.get()))
    }

    /// What `crst` does.
    pub fn reset_connections(&self) {
        self.each_front(|front| front.reset_connection_stats());
    }

    fn each_front<T>(&self, mut f: impl FnMut(&mut oxkeeper_replica::front::Front) -> T) -> Vec<T> {
        self.dispatcher.reactors.iter().map(|r| f(&mut unpoisoned(r.front.lock()))).collect()
    }

    fn connections(&self) -> Vec<ConnectionInfo> {
        self.each_front(|front| front.connections().collect::<Vec<_>>())
            .into_iter()
            .flatten()
            .collect()
    }

    fn fill<'v>(&'v self, needs: Needs, view: &mut ServerView<'v>) {
        let Self { dispatcher, services, .. } = self;
        view.trace_mask = services.trace_mask.load(Ordering::Relaxed);
        if needs.connections {
            view.connections = self.connections().iter().map(connection_view).collect();
        }
        if needs.busy_paths {
            view.busy_paths = services.busy_paths.busiest(services.now().mono_ms, BUSIEST_PATHS);
        }
        if needs.directory_sizes {
            (view.data_dir_size_bytes, view.log_dir_size_bytes) =
                unpoisoned(services.store.lock()).sizes().unwrap_or_default();
        }
        if needs.configuration {
            view.configuration = ConfigurationView::of(&services.config, services.client_port());
            view.configuration.secure_client_port =
                services.secure_client_port.map_or(-1, i32::from);
            if services.config.security.is_secure_only {
                view.configuration.client_port = -1;
            }
            if let Some(quorum) = &mut view.configuration.quorum {
                let core = dispatcher.core();
                quorum.show(core.peer());
                if core.is_read_only() {
                    quorum.membership = None;
                }
            }
        }
        if needs.sessions {
            let now = services.now();
            let wall = |mono_ms: u64| now.wall_ms + mono_ms as i64 - now.mono_ms as i64;
            let buckets = |tracker: &SessionTracker| {
                let bucket = |(at_ms, ids): (u64, &BTreeSet<SessionId>)| SessionBucket {
                    expires_ms: wall(at_ms),
                    sessions: ids.iter().copied().collect(),
                };
                tracker.buckets().map(bucket).collect()
            };
            let (is_learner, local, global) = {
                let core = dispatcher.core();
                let is_learner =
                    services.config.ensemble.is_some() && core.peer().role() != Role::Leading;
                (is_learner, core.local_sessions().map(buckets), buckets(core.sessions()))
            };
            view.sessions = match is_learner {
                true => {
                    SessionsView::Learner { local, global: dispatcher.tree().sessions().collect() }
                }
                false => SessionsView::Tracked { local, global },
            };
            view.connection_buckets = self.connection_buckets();
            view.zone = Some(&self.zone);
        }
        if needs.digests {
            let tree = dispatcher.tree();
            view.digests = tree
                .digest_history()
                .map(|(zxid, digest)| DigestView { zxid, digest: digest as i64 })
                .collect();
        }
        if needs.watch_summary {
            for reactor in &dispatcher.reactors {
                let summary = reactor.shared.watches().summary();
                view.watch_summary.connections += summary.connections;
                view.watch_summary.watches += summary.watches;
            }
            view.watch_summary.paths = self.watches_by_path().len();
        }
        if needs.environment {
            view.environment = environment::gather(&self.version);
        }
    }

    /// Returns the connections by the time at which silence closes them.
    fn connection_buckets(&self) -> Vec<ConnectionBucket> {
        let now = self.services.now();
        let tick_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms).max(1);
        let mut buckets: BTreeMap<i64, Vec<_>> = BTreeMap::new();
        for connection in self.connections() {
            let timeout_ms = if connection.session == SessionId::NONE {
                tick_ms as i32
            } else {
                connection.timeout_ms
            };
            let at_ms = deadline(tick_ms, now.mono_ms, timeout_ms) as i64 - now.mono_ms as i64
                + now.wall_ms;
            buckets.entry(at_ms).or_default().push((connection.peer, connection.session));
        }
        buckets
            .into_iter()
            .map(|(expires_ms, connections)| ConnectionBucket { expires_ms, connections })
            .collect()
    }

    fn ephemerals(&self) -> Vec<(SessionId, Vec<String>)> {
        let tree = self.dispatcher.tree();
        tree.ephemeral_owners()
            .map(|(session, _)| (session, tree.ephemerals(session).collect()))
            .collect()
    }

    fn watches_by_path(&self) -> Vec<(String, Vec<SessionId>)> {
        let mut paths: BTreeMap<String, Vec<SessionId>> = BTreeMap::new();
        for reactor in &self.dispatcher.reactors {
            let sessions = unpoisoned(reactor.front.lock()).sessions_by_slot();
            let mut unlimited = usize::MAX;
            reactor.shared.watches().visit_paths(0, &mut unlimited, |path, watchers| {
                let of_path = paths.entry(path.to_owned()).or_default();
                of_path.extend(watchers.iter().filter_map(|slot| sessions.get(*slot as usize)));
            });
        }
        paths.into_iter().collect()
    }

    fn watches_by_session(&self) -> Vec<(SessionId, Vec<String>)> {
        let mut by_session = Vec::new();
        for reactor in &self.dispatcher.reactors {
            let sessions = unpoisoned(reactor.front.lock()).sessions_by_slot();
            let watches = reactor.shared.watches();
            for (slot, session) in sessions.into_iter().enumerate() {
                let (mut paths, mut unlimited) = (Vec::new(), usize::MAX);
                watches.visit_paths_of(slot as u32, 0, &mut unlimited, |path| {
                    paths.push(path.to_owned())
                });
                if watches.is_listed(slot as u32) {
                    by_session.push((session, paths));
                }
            }
        }
        by_session
    }

    fn gauges(&self, mode: Mode) -> GaugeValues {
        let Self { dispatcher, services, .. } = self;
        // The other locks come before that of the tree.
        let fronts =
            self.each_front(|front| (front.connections().count(), front.connection_drop_chance()));
        let connections: usize = fronts.iter().map(|(connections, _)| connections).sum();
        let watches: usize =
            dispatcher.reactors.iter().map(|r| r.shared.watches().watch_count()).sum();
        let (outstanding, local_sessions) = {
            let core = dispatcher.core();
            (core.in_flight(), core.local_sessions().map_or(0, SessionTracker::len))
        };
        let (learners, leading, is_observer_master, members) = {
            let core = dispatcher.core();
            let members = dispatcher.links.is_some().then(|| core.peer().config().clone());
            (
                core.peer().learners(),
                core.peer().leading(),
                core.peer().is_observer_master(),
                members,
            )
        };
        let (open_files, most_files) = (open_files(), most_files());
        let tree = dispatcher.tree();
        let mut gauges = GaugeValues::default();
        gauges
            .set(Gauge::NumAliveConnections, connections as i64)
            .set(Gauge::OutstandingRequests, outstanding as i64)
            .set(Gauge::Uptime, services.uptime_ms() as i64)
            .set(Gauge::ZnodeCount, tree.node_count() as i64)
            .set(Gauge::WatchCount, watches as i64)
            .set(Gauge::EphemeralsCount, tree.ephemeral_count() as i64)
            .set(Gauge::ApproximateDataSize, tree.approximate_data_size())
            .set(Gauge::GlobalSessions, tree.session_count() as i64)
            .set(Gauge::LocalSessions, local_sessions as i64)
            .set(Gauge::OpenFileDescriptorCount, open_files)
            .set(Gauge::MaxFileDescriptorCount, most_files)
            .set(
                Gauge::OutstandingTlsHandshake,
                services.tls_handshakes.load(Ordering::Relaxed) as i64,
            )
            .set_decimal(Gauge::ConnectionDropProbability, fronts[0].1);
        if let Some(members) = &members {
            let count = |which: &dyn Fn(&LearnerView) -> bool| {
                learners.iter().filter(|learner| which(learner)).count() as i64
            };
            if mode != Mode::ReadOnly {
                gauges.set(Gauge::QuorumSize, members.voters().count() as i64);
            }
            if is_observer_master {
                gauges.set(Gauge::SyncedObservers, count(&|learner| learner.is_synced));
            }
            if mode == Mode::Leader {
                let votes = |learner: &LearnerView| members.is_voter(learner.sid);
                gauges
                    .set(Gauge::Learners, learners.len() as i64)
                    .set(
                        Gauge::SyncedFollowers,
                        count(&|learner| {
                            learner.is_synced && !learner.is_observer && votes(learner)
                        }),
                    )
                    .set(
                        Gauge::SyncedNonVotingFollowers,
                        count(&|learner| {
                            learner.is_synced && !learner.is_observer && !votes(learner)
                        }),
                    )
                    .set(
                        Gauge::SyncedObservers,
                        count(&|learner| learner.is_synced && learner.is_observer),
                    );
                if let Some(leading) = leading {
                    let sizes = leading
                        .proposal_sizes
                        .map_or([-1; 3], |sizes| sizes.map(|size| size as i64));
                    gauges
                        .set(Gauge::PendingSyncs, leading.pending_syncs as i64)
                        .set(
                            Gauge::LeaderUptime,
                            services.now().mono_ms.saturating_sub(leading.since_ms) as i64,
                        )
                        .set(Gauge::LastProposalSize, sizes[0])
                        .set(Gauge::MinProposalSize, sizes[1])
                        .set(Gauge::MaxProposalSize, sizes[2]);
                }
            }
        }
        for quota in tree.quotas() {
            let Some(namespace) = path::components(&quota.root).next() else { continue };
            gauges
                .set_for(GaugeSet::QuotaCountLimitPerNamespace, namespace, quota.limit.count())
                .set_for(GaugeSet::QuotaBytesLimitPerNamespace, namespace, quota.limit.bytes())
                .set_for(GaugeSet::QuotaCountUsagePerNamespace, namespace, quota.usage.count())
                .set_for(GaugeSet::QuotaBytesUsagePerNamespace, namespace, quota.usage.bytes());
        }
        gauges
    }
}

fn connection_view(info: &ConnectionInfo) -> ConnectionView {
    let stats = &info.stats;
    let session = (info.session != SessionId::NONE).then(|| ConnectionSession {
        id: info.session,
        last_operation: stats.last_op.map_or("NA", OpCode::short_name),
        established_ms: info.established_ms,
        timeout_ms: info.timeout_ms,
        last_cxid: stats.last_cxid,
        last_zxid: stats.last_zxid,
        last_response_ms: stats.last_response_ms as i64,
        last_latency_ms: stats.last_latency_ms as i64,
        min_latency_ms: stats.latency.min_ms as i64,
        average_latency_ms: stats.latency.total_ms.checked_div(stats.latency.count).unwrap_or(0)
            as i64,
        max_latency_ms: stats.latency.max_ms as i64,
    });
    ConnectionView {
        address: info.peer,
        interest_ops: u32::from(info.session != SessionId::NONE && info.reading),
        is_by_secure_port: info.is_by_secure_port,
        queued: info.queued as u64,
        received: stats.received,
        sent: stats.sent,
        session,
    }
}

fn open_files() -> i64 {
    match std::fs::read_dir("/proc/self/fd") {
        Ok(entries) => entries.count() as i64,
        // Counting them takes one more.
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error()) => {
            most_files()
        }
        Err(_) => 0,
    }
}

fn most_files() -> i64 {
    rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .current
        .map_or(i64::MAX, |n| n as i64)
}
