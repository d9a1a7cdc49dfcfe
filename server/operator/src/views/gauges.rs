//! Collects the gauges of `mntr` and `/metrics`.

use super::{Namespaces, Views};
use crate::slices;
use oxkeeper_kernel::resources;
use oxkeeper_monitor::four_letter::Mode;
use oxkeeper_monitor::metrics::{Gauge, GaugeSet, GaugeValues};
use oxkeeper_proto::path;
use oxkeeper_replica::core::sessions::SessionTracker;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_tree::path_visit_cost;
use oxkeeper_zab::{Config, LeaderView, LearnerView};
use std::sync::atomic::Ordering;

/// Reading a quota parses two znodes, which costs as much as copying this many paths.
const QUOTA_COST: usize = 16;

/// The ensemble as a member saw it at one moment.
struct Ensemble {
    config: Config,
    learners: Vec<LearnerView>,
    leading: Option<LeaderView>,
    is_observer_master: bool,
}

impl Views {
    pub(super) fn gauges(&self, mode: Mode, namespaces: Namespaces) -> GaugeValues {
        let Self { dispatcher, services, .. } = self;

        // The values that need other locks are read first, so that no other lock is taken while the
        // tree is locked.
        let connections = self.connection_count();
        let drop_chance = unpoisoned(dispatcher.reactors[0].front.lock()).connection_drop_chance();
        let watches = self.watch_count();

        let core = dispatcher.core();
        let outstanding = core.in_flight();
        let local_sessions = core.local_sessions().map_or(0, SessionTracker::len);
        drop(core);

        let ensemble = self.ensemble();
        let open_files = resources::descriptors().map_or(0, |share| share.used as i64);
        let max_open_files = max_open_files();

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
            .set(Gauge::MaxFileDescriptorCount, max_open_files)
            .set(
                Gauge::OutstandingTlsHandshake,
                services.tls_handshakes.load(Ordering::Relaxed) as i64,
            )
            .set_decimal(Gauge::ConnectionDropProbability, drop_chance);
        drop(tree);

        if let Some(ensemble) = &ensemble {
            self.add_ensemble(&mut gauges, ensemble, mode);
        }
        self.add_quotas(&mut gauges);
        if namespaces == Namespaces::Merged {
            gauges.merge_namespaces();
        }
        gauges
    }

    /// Returns `None` on a standalone server.
    fn ensemble(&self) -> Option<Ensemble> {
        self.dispatcher.links.as_ref()?;
        let core = self.dispatcher.core();
        let peer = core.peer();
        Some(Ensemble {
            config: peer.config().clone(),
            learners: peer.learners(),
            leading: peer.leading(),
            is_observer_master: peer.is_observer_master(),
        })
    }

    fn add_ensemble(&self, gauges: &mut GaugeValues, ensemble: &Ensemble, mode: Mode) {
        let Ensemble { config, learners, leading, is_observer_master } = ensemble;
        let count_synced = |is_counted: &dyn Fn(&LearnerView) -> bool| {
            learners.iter().filter(|learner| learner.is_synced && is_counted(learner)).count()
                as i64
        };

        if mode != Mode::ReadOnly {
            gauges.set(Gauge::QuorumSize, config.voters().count() as i64);
        }
        if *is_observer_master {
            gauges.set(Gauge::SyncedObservers, count_synced(&|_| true));
        }
        if mode != Mode::Leader {
            return;
        }

        let voting = count_synced(&|learner| !learner.is_observer && config.is_voter(learner.sid));
        let non_voting =
            count_synced(&|learner| !learner.is_observer && !config.is_voter(learner.sid));
        gauges
            .set(Gauge::Learners, learners.len() as i64)
            .set(Gauge::SyncedFollowers, voting)
            .set(Gauge::SyncedNonVotingFollowers, non_voting)
            .set(Gauge::SyncedObservers, count_synced(&|learner| learner.is_observer));

        if let Some(leading) = leading {
            let [last, min, max] =
                leading.proposal_sizes.map_or([-1; 3], |sizes| sizes.map(|size| size as i64));
            let uptime_ms = self.services.now().mono_ms.saturating_sub(leading.since_ms);
            gauges
                .set(Gauge::PendingSyncs, leading.pending_syncs as i64)
                .set(Gauge::LeaderUptime, uptime_ms as i64)
                .set(Gauge::LastProposalSize, last)
                .set(Gauge::MinProposalSize, min)
                .set(Gauge::MaxProposalSize, max);
        }
    }

    fn add_quotas(&self, gauges: &mut GaugeValues) {
        slices::walk(String::new(), |first, budget| {
            let tree = self.dispatcher.tree();
            for root in tree.quota_roots_from(&first) {
                if *budget == 0 {
                    return Some(root.to_owned());
                }
                *budget = budget.saturating_sub(QUOTA_COST * path_visit_cost(root));

                let (Some(quota), Some(name)) = (tree.quota(root), path::components(root).next())
                else {
                    continue;
                };
                gauges
                    .set_for_key(GaugeSet::QuotaCountLimitPerNamespace, name, quota.limit.count())
                    .set_for_key(GaugeSet::QuotaBytesLimitPerNamespace, name, quota.limit.bytes())
                    .set_for_key(GaugeSet::QuotaCountUsagePerNamespace, name, quota.usage.count())
                    .set_for_key(GaugeSet::QuotaBytesUsagePerNamespace, name, quota.usage.bytes());
            }
            None
        });
    }
}

fn max_open_files() -> i64 {
    rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .current
        .map_or(i64::MAX, |n| n as i64)
}
