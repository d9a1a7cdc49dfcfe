//! `/api/overview` and `/api/watches`: this server's statistics, connections, busiest paths and
//! most watched paths for the web console, filtered by the caller's permissions.

use crate::admin::{AttachedServer, authorization};
use crate::client_admin;
use crate::limits::bypasses_acls;
use oxkeeper_admin_api::console::{
    BusyPath, Connection, Elections, Latencies, Member, Namespace, Overview, Watches,
};
use oxkeeper_auth::Identity;
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::commands::QuorumView;
use oxkeeper_monitor::four_letter::{ConnectionView, ViewParts};
use oxkeeper_monitor::metrics::{Reading, Summary, SummaryReading, SummarySet};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Limits on the lists in answers.
const MAX_CONNECTIONS: usize = 500;
const MAX_WATCHED_PATHS: usize = 200;
const MAX_NAMESPACES: usize = 20;
const MAX_BUSY_PATHS: usize = 20;
/// Paths with less than this share of the requests of the busiest one are not listed.
const MIN_REQUEST_SHARE: f64 = 0.01;

pub(super) fn overview(
    attached: &AttachedServer,
    config: &AdminConfig,
    ids: &[Identity],
    peer: IpAddr,
) -> Overview {
    let dispatcher = &attached.dispatcher;
    let services = &attached.services;
    let only_from = (!client_admin::may_see_clients(dispatcher, ids)).then_some(peer);
    let parts = ViewParts {
        connections: true,
        statistics: true,
        directory_sizes: true,
        ..ViewParts::default()
    };

    let tree = dispatcher.tree();
    let sessions = tree.session_count();
    let ephemerals = tree.ephemeral_count();
    let data_bytes = tree.approximate_data_size();
    drop(tree);

    let counts = dispatcher.core().counts();
    let reading = services.metrics.read();
    let quorum = attached.quorum_view();
    let watches = attached.views.watch_count();
    let watched_paths = attached.views.watched_path_count();

    // Check the ACLs first, because `gather` takes locks of its own.
    let sees_all = bypasses_acls(&services.schemes, ids);
    let may_see = |path: &str| sees_all || authorization::may_see_existing(attached, ids, path);
    let mut busy_paths =
        services.busy_paths.busiest_visible(services.now().mono_ms, MAX_BUSY_PATHS, may_see);
    let min_rate =
        busy_paths.first().map_or(0.0, |busy| (busy.reads + busy.writes) * MIN_REQUEST_SHARE);
    busy_paths.retain(|busy| busy.reads + busy.writes >= min_rate);
    let busiest = busiest_namespaces(&reading, may_see);

    // If `dataDir` and `dataLogDir` are the same directory, both sizes measure it, so they must not
    // be added.
    let has_two_directories = services.config.data_dir != services.config.data_log_dir;
    attached.views.gather(parts, |view| Overview {
        version: view.version.to_owned(),
        serving: view.serving,
        mode: view.mode.as_str().to_owned(),
        edit: config.console_edit,
        ends_sessions: services.config.operator.end_session_enabled,
        commands: config.command_url.clone(),
        uptime_ms: services.uptime_ms(),
        zxid: view.statistics.zxid.to_string(),
        nodes: view.statistics.nodes,
        ephemerals,
        data_bytes,
        disk_bytes: view.data_dir_size_bytes
            + if has_two_directories { view.log_dir_size_bytes } else { 0 },
        snapshot_dir_bytes: view.data_dir_size_bytes,
        log_dir_bytes: view.log_dir_size_bytes,
        sessions,
        outstanding: view.statistics.outstanding,
        received: view.statistics.packets_received,
        sent: view.statistics.packets_sent,
        watches,
        watched_paths,
        reads: latencies(reading.summary(Summary::ReadLatency)),
        updates: latencies(reading.summary(Summary::UpdateLatency)),
        fsyncs: latencies(reading.summary(Summary::FsyncTime)),
        connection_count: view.connections.len(),
        connections: connections(&view.connections, only_from),
        busiest,
        busy_paths_on: services.busy_paths.is_enabled(),
        busy_paths: busy_paths
            .into_iter()
            .map(|busy| BusyPath { path: busy.path, reads: busy.reads, writes: busy.writes })
            .collect(),
        members: quorum.as_ref().map(members).unwrap_or_default(),
        elections: quorum.is_some().then_some(Elections {
            last_ms: counts.peer.last_election_ms,
            last_leaderless_ms: counts.peer.last_leaderless_ms,
            kept: counts.kept,
            handed_on: counts.resubmitted,
        }),
    })
}

/// Returns the configured members. `/api/health` tells whether they are up.
fn members(quorum: &QuorumView) -> Vec<Member> {
    let voters = quorum.voters.iter().map(|voter| Member {
        sid: voter.sid,
        address: voter.server_addresses.first().cloned().unwrap_or_default(),
        client: voter.client_address.clone(),
        role: if voter.sid == quorum.leader_id { "leader" } else { "follower" }.to_owned(),
        is_self: voter.sid == quorum.my_id,
    });
    let observers = quorum.observers.iter().map(|observer| Member {
        sid: observer.sid,
        address: observer.remote_address.clone(),
        client: String::new(),
        role: "observer".to_owned(),
        is_self: observer.sid == quorum.my_id,
    });
    voters.chain(observers).collect()
}

/// Returns the connections of this member, or only those from one address.
fn connections(all: &[ConnectionView], only_from: Option<IpAddr>) -> Vec<Connection> {
    let mut shown: Vec<_> = all.iter().collect();
    shown.retain(|view| only_from.is_none_or(|host| host == view.address.ip().to_canonical()));
    // If there are too many, show those with the most requests.
    if shown.len() > MAX_CONNECTIONS {
        shown.sort_by_key(|view| Reverse(view.received));
    }

    let connection = |view: &ConnectionView| {
        let session = view.session.as_ref();
        Connection {
            address: view.address.to_string(),
            queued: view.queued,
            received: view.received,
            sent: view.sent,
            session: session.map_or("none".to_owned(), |session| session.id.to_string()),
            last_operation: session.map_or("NA", |session| session.last_operation).to_owned(),
            timeout_ms: session.map_or(0, |session| session.timeout_ms),
            average_ms: session.map_or(0, |session| session.average_latency_ms),
            max_ms: session.map_or(0, |session| session.max_latency_ms),
        }
    };
    shown.into_iter().take(MAX_CONNECTIONS).map(connection).collect()
}

fn latencies(summary: &SummaryReading) -> Latencies {
    let [p50_ms, p95_ms, p99_ms, p999_ms] =
        summary.percentiles.map_or([None; 4], |all| all.map(Some));
    Latencies {
        count: summary.count,
        sum_ms: summary.sum,
        max_ms: summary.max,
        p50_ms,
        p95_ms,
        p99_ms,
        p999_ms,
    }
}

/// Returns the first components of paths by the number of their requests. Those that the caller
/// may not see are summed as `/*`.
fn busiest_namespaces(reading: &Reading, may_see: impl Fn(&str) -> bool) -> Vec<Namespace> {
    let shown_as = |name: &str| {
        Some(format!("/{name}")).filter(|path| may_see(path)).unwrap_or_else(|| "/*".to_owned())
    };
    let mut names: BTreeMap<String, Namespace> = BTreeMap::new();
    for (name, summary) in reading.summary_set(SummarySet::ReadPerNamespace) {
        let row = names.entry(shown_as(name)).or_default();
        row.reads += summary.count;
        row.read_bytes += summary.sum;
    }
    for (name, summary) in reading.summary_set(SummarySet::WritePerNamespace) {
        let row = names.entry(shown_as(name)).or_default();
        row.writes += summary.count;
        row.write_bytes += summary.sum;
    }

    let mut sorted: Vec<_> = names.into_iter().collect();
    sorted.sort_by_key(|(_, row)| Reverse(row.reads + row.writes));
    sorted.into_iter().take(MAX_NAMESPACES).map(|(path, row)| Namespace { path, ..row }).collect()
}

pub(super) fn watches(attached: &AttachedServer, ids: &[Identity]) -> Watches {
    // Fetch more than are shown, because ACLs may hide some from this caller.
    let rows = attached.views.most_watched(5 * MAX_WATCHED_PATHS);
    let visible = rows.into_iter().filter(|row| authorization::may_see(attached, ids, &row.path));
    Watches {
        paths: attached.views.watched_path_count(),
        watches: visible.take(MAX_WATCHED_PATHS).collect(),
    }
}
