//! Renders an [`AdminView`] as the JSON response of an AdminServer command, with ZooKeeper's
//! fields.

use super::commands::{AdminCommand, AdminView, MemberView, ObserverView, QuorumView};
use crate::four_letter::{
    ConnectionView, DigestView, Entry, JavaAddress, Listing, Mode, ServerView, SessionsView,
};
use crate::json::pretty;
use crate::metrics::{
    JavaDouble, LifetimeCounter, ResponseSizes, Value, report, report_oxkeeper_keys,
};
use oxkeeper_admin_api::commands as api;
use oxkeeper_proto::Zxid;
use oxkeeper_proto::txn::DIGEST_VERSION;
use serde::ser::{Serialize, SerializeMap, Serializer};
use std::collections::BTreeMap;

/// Returns the response with these fields; `()` stands for none.
#[must_use]
pub fn success(command: &str, fields: impl Serialize) -> String {
    pretty(&api::Response { fields, command, error: None })
}

/// Returns the response to a request that is refused.
#[must_use]
pub fn failure(command: &str, error: &str) -> String {
    pretty(&api::Response { fields: (), command, error: Some(error) })
}

/// Returns the response of a command that ran and reports an error of its own.
#[must_use]
pub fn command_failure(command: &str, error: &str) -> String {
    pretty(&api::CommandError { error, command })
}

/// Returns the response of a command.
#[must_use]
pub fn render(command: AdminCommand, view: &AdminView<'_>) -> String {
    use AdminCommand as C;

    let name = command.name();
    let server = view.server;

    match command {
        C::ConnectionStatReset
        | C::ObserverConnectionStatReset
        | C::Ruok
        | C::StatReset
        | C::ShedConnections
        | C::Snapshot
        | C::Restore => success(name, ()),
        C::Configuration => success(name, configuration(server)),
        C::Connections => success(name, connections(server, true)),
        C::Dirs => success(
            name,
            api::Dirs {
                datadir_size: server.data_dir_size_bytes,
                logdir_size: server.log_dir_size_bytes,
            },
        ),
        C::Dump => success(name, dump(view)),
        C::Environment => success(name, Pairs(&server.environment)),
        C::GetTraceMask | C::SetTraceMask => {
            success(name, api::TraceMask { tracemask: server.trace_mask })
        }
        C::Hash => {
            success(name, api::Digests { digests: server.digests.iter().map(digest).collect() })
        }
        C::InitialConfiguration => success(
            name,
            api::InitialConfiguration { initial_configuration: view.initial_configuration },
        ),
        C::IsReadOnly => success(name, api::ReadOnly { read_only: server.mode == Mode::ReadOnly }),
        C::LastSnapshot => {
            let (zxid, timestamp) = view.last_snapshot.unwrap_or((Zxid(-1), -1));
            success(name, api::LastSnapshot { zxid: format!("{zxid:x}"), timestamp })
        }
        C::Leader => match view.quorum {
            Some(&QuorumView { is_leader, leader_id, ref leader_host, .. }) => {
                success(name, api::Leader { is_leader, leader_id, leader_ip: leader_host })
            }
            None => command_failure(name, "server is not initialized"),
        },
        C::Monitor => success(name, Monitor(server)),
        C::Observers => {
            let all = view.quorum.iter().flat_map(|quorum| &quorum.observers);
            let observers: Vec<_> = all.map(observer).collect();
            success(name, api::Observers { synced_observers: observers.len(), observers })
        }
        C::ServerStats => success(name, statistics(view, None)),
        C::Stats => success(name, statistics(view, Some(connections(server, false)))),
        C::SystemProperties => success(name, Pairs(view.properties)),
        C::VotingView => {
            let voters = view.quorum.iter().flat_map(|quorum| &quorum.voters);
            success(name, api::VotingView { current_config: voters.map(voter).collect() })
        }
        C::WatchSummary => success(
            name,
            api::WatchSummary {
                num_connections: server.watch_summary.connections as u64,
                num_paths: server.watch_summary.paths as u64,
                num_total_watches: server.watch_summary.watches as u64,
            },
        ),
        C::Watches => success(
            name,
            api::Watches { session_id_to_watched_paths: Lists(server.watches_by_session) },
        ),
        C::WatchesByPath => {
            success(name, api::WatchesByPath { path_to_session_ids: Lists(server.watches_by_path) })
        }
        C::ZabState => match view.quorum {
            Some(quorum) => success(name, zab_state(quorum, server.statistics.zxid)),
            None => success(name, api::NoZabState::default()),
        },
    }
}

fn configuration(server: &ServerView<'_>) -> api::Configuration {
    let config = &server.configuration;
    api::Configuration {
        client_port: Some(config.client_port),
        secure_client_port: Some(config.secure_client_port).filter(|port| *port > 0),
        data_dir: config.data_dir.clone(),
        data_log_dir: config.data_log_dir.clone(),
        tick_time: config.tick_time_ms,
        max_client_cnxns: config.max_client_connections,
        min_session_timeout: config.min_session_timeout_ms,
        max_session_timeout: config.max_session_timeout_ms,
        server_id: config.server_id,
        client_port_listen_backlog: config.client_port_listen_backlog,
    }
}

fn connections(server: &ServerView<'_>, with_sessions: bool) -> api::Connections {
    let describe = |view: &ConnectionView| api::Connection {
        remote_socket_address: JavaAddress(view.address).to_string().trim_start_matches('/').into(),
        interest_ops: view.interest_ops,
        outstanding_requests: view.queued as i64,
        packets_received: view.received as i64,
        packets_sent: view.sent as i64,
        session: with_sessions.then(|| session(view)),
    };

    let list = |is_secure: bool| {
        let views = server.connections.iter();
        views.filter(|view| view.is_on_secure_port == is_secure).map(describe).collect()
    };
    api::Connections { connections: list(false), secure_connections: list(true) }
}

fn session(connection: &ConnectionView) -> api::ConnectionSession {
    let Some(session) = &connection.session else {
        return api::ConnectionSession {
            last_operation: "NA".to_owned(),
            last_cxid: -1,
            last_zxid: -1,
            ..Default::default()
        };
    };

    api::ConnectionSession {
        session_id: session.id.0,
        last_operation: session.last_operation.to_owned(),
        established: session.established_ms,
        session_timeout: session.timeout_ms,
        last_cxid: session.last_cxid,
        last_zxid: session.last_zxid,
        last_response_time: session.last_response_ms,
        last_latency: session.last_latency_ms,
        min_latency: session.min_latency_ms,
        avg_latency: session.average_latency_ms,
        max_latency: session.max_latency_ms,
    }
}

fn digest(view: &DigestView) -> api::Digest {
    api::Digest { zxid: view.zxid.0, digest: view.digest, digest_version: DIGEST_VERSION }
}

fn dump<'a>(view: &AdminView<'a>) -> api::Dump<Lists<'a>> {
    let mut buckets: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
    // A learner does not know when sessions expire, and prints none.
    if let SessionsView::Tracked { local, global } = &view.server.sessions {
        for bucket in local.iter().flatten().chain(global) {
            let ids = buckets.entry(bucket.expires_ms + view.monotonic_offset_ms).or_default();
            ids.extend(bucket.sessions.iter().map(|session| session.0));
        }
    }

    api::Dump {
        expiry_time_to_session_ids: buckets,
        session_id_to_ephemeral_paths: Lists(view.server.ephemerals),
    }
}

/// Takes the last, the smallest and the largest size.
fn buffer_sizes([last, min, max]: [i64; 3]) -> api::BufferSizes {
    api::BufferSizes { last_buffer_size: last, min_buffer_size: min, max_buffer_size: max }
}

fn statistics<'a>(view: &AdminView<'a>, connections: Option<api::Connections>) -> api::Stats<'a> {
    let server = view.server;
    let statistics = &server.statistics;
    let sizes =
        server.metrics.map_or(ResponseSizes::NONE, |metrics| metrics.reading.response_sizes);
    let sizes = buffer_sizes([sizes.last, sizes.min, sizes.max]);
    let lifetime_count =
        |counter| server.metrics.map_or(0, |metrics| metrics.reading.lifetime_counter(counter));

    api::Stats {
        version: server.version,
        read_only: server.mode == Mode::ReadOnly,
        server_stats: api::ServerStats {
            packets_sent: statistics.packets_sent,
            packets_received: statistics.packets_received,
            fsync_threshold_exceed_count: lifetime_count(LifetimeCounter::FsyncThresholdExceeded),
            client_response_stats: sizes.clone(),
            uptime: view.uptime_ms,
            data_dir_size: server.data_dir_size_bytes,
            log_dir_size: server.log_dir_size_bytes,
            provider_null: false,
            last_processed_zxid: statistics.zxid.0,
            outstanding_requests: statistics.outstanding,
            server_state: server.mode.as_str(),
            avg_latency: statistics.latency_average_ms,
            max_latency: statistics.latency_max_ms,
            min_latency: statistics.latency_min_ms,
            num_alive_client_connections: statistics.connections,
            auth_failed_count: lifetime_count(LifetimeCounter::AuthFailed),
            non_mtlsremote_conn_count: lifetime_count(LifetimeCounter::NonMtlsRemote),
            non_mtlslocal_conn_count: lifetime_count(LifetimeCounter::NonMtlsLocal),
        },
        client_response: sizes,
        proposal_stats: (server.mode == Mode::Leader)
            .then(|| buffer_sizes(statistics.proposal_sizes)),
        node_count: statistics.nodes,
        connections,
    }
}

fn observer(ObserverView { remote_address, sid, traffic }: &ObserverView) -> api::Observer<'_> {
    api::Observer {
        remote_socket_address: remote_address,
        sid: *sid,
        established: traffic.established_ms,
        queued_packets: traffic.queued_packets,
        queued_packets_size: traffic.queued_bytes,
        packets_received: traffic.received,
        packets_sent: traffic.sent,
        requests: traffic.requests,
        last_zxid: traffic.last_zxid.0,
    }
}

fn voter(member: &MemberView) -> (i64, api::Voter<'_>) {
    let voter = api::Voter {
        server_addresses: &member.server_addresses,
        election_addresses: &member.election_addresses,
        client_address: &member.client_address,
        learner_type: if member.is_observer { "observer" } else { "participant" },
    };
    (member.sid, voter)
}

fn zab_state(quorum: &QuorumView, zxid: Zxid) -> api::ZabState<'_> {
    api::ZabState {
        myid: quorum.my_id,
        is_leader: quorum.is_leader,
        quorum_address: addresses(&quorum.quorum_addresses),
        election_address: addresses(&quorum.election_addresses),
        client_address: &quorum.client_address,
        voting: quorum.is_voting,
        last_zxid: zxid.to_string(),
        zab_epoch: zxid.0 >> 32,
        zab_counter: zxid.counter().into(),
        zabstate: &quorum.zab_state,
    }
}

/// Describes addresses, given as `(host, port)`. None is probed: all are reported as reachable, as
/// ZooKeeper does for a server with a single address.
fn addresses(addresses: &[(String, u16)]) -> api::Addresses {
    let all: Vec<String> = addresses.iter().map(|(host, port)| format!("{host}:{port}")).collect();
    let one = all.first().cloned().unwrap_or_default();

    api::Addresses {
        empty: addresses.is_empty(),
        all_addresses: all.clone(),
        wildcard_addresses: addresses.iter().map(|(_, port)| format!("0.0.0.0:{port}")).collect(),
        all_ports: addresses.iter().map(|(_, port)| *port).collect(),
        all_host_strings: addresses.iter().map(|(host, _)| host.clone()).collect(),
        reachable_address: one.clone(),
        all_reachable_addresses: all.clone(),
        all_reachable_addresses_or_all: all,
        reachable_or_one: one.clone(),
        one,
    }
}

/// An object whose keys keep their order.
struct Pairs<'a, K>(&'a [(K, String)]);

impl<K: Serialize> Serialize for Pairs<'_, K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

/// Serialises a [`Listing`] as an object of arrays. Only one array is in memory at a time.
struct Lists<'a>(Option<&'a dyn Listing>);

/// A key of [`Lists`] with its array.
enum List {
    Sessions(String, Vec<i64>),
    Paths(i64, Vec<String>),
}

impl Serialize for Lists<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        let mut write = |list| match list {
            Some(List::Sessions(path, sessions)) => map.serialize_entry(&path, &sessions),
            Some(List::Paths(session, paths)) => map.serialize_entry(&session, &paths),
            None => Ok(()),
        };

        // A listing yields each key followed by its members, and keys and members differ in type:
        // one is a session, the other a path. So an entry of the members' type is added to the open
        // list. Any other entry is the next key: the open list is written, and a new one begins.
        let mut open = None;
        let mut result = Ok(());
        let mut each = |entry: Entry<'_>| {
            match (entry, &mut open) {
                (Entry::Session(id), Some(List::Sessions(_, sessions))) => sessions.push(id.0),
                (Entry::Path(path), Some(List::Paths(_, paths))) => paths.push(path.to_owned()),
                (Entry::Session(id), _) => result = write(open.replace(List::Paths(id.0, vec![]))),
                (Entry::Path(path), _) => {
                    result = write(open.replace(List::Sessions(path.to_owned(), vec![])))
                }
            }
            if result.is_ok() { Ok(()) } else { Err(std::fmt::Error) }
        };

        if let Some(listing) = self.0 {
            // A walk fails only if `each` does, whose error is in `result`.
            let _ = listing.walk(&mut each);
        }
        result?;

        write(open)?;
        map.end()
    }
}

/// The keys of `monitor`.
struct Monitor<'a>(&'a ServerView<'a>);

impl Serialize for Monitor<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let server = self.0;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("version", server.version)?;
        map.serialize_entry("server_state", server.mode.as_str())?;

        let Some(metrics) = server.metrics else { return map.end() };
        if let Some(peer_state) = metrics.peer_state {
            map.serialize_entry("peer_state", peer_state)?;
        }
        if let Some(id) = metrics.observer_master_id {
            map.serialize_entry("observer_master_id", &id)?;
        }

        if let Some(families) = metrics.families {
            let mut result = Ok(());
            for family in families.iter().filter(|family| !family.is_oxkeeper_only()) {
                family.for_each_key(|key, value| {
                    if result.is_ok() {
                        result = map.serialize_entry(key, &JavaDouble(value));
                    }
                });
            }
            result?;
        } else {
            report(metrics.reading, metrics.gauges, |key, value| match value {
                Value::Integer(number) => map.serialize_entry(key, &number),
                Value::Decimal(number) => map.serialize_entry(key, &JavaDouble(number)),
                Value::Text(text) => map.serialize_entry(key, text),
            })?;
        }

        if let Some(health) = &server.health {
            report_oxkeeper_keys(
                metrics.reading,
                health,
                server.elections.as_ref(),
                |key, value| map.serialize_entry(key, &value),
            )?;
        }
        map.end()
    }
}
